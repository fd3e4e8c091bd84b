"""Child databases: which database a request runs in, and the isolation between databases.

The tests run on a single-member cluster. Scenarios are in `databases/scenarios.yaml`.
"""

import json
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.api.auth.header import Authenticator
from faunadb.errors import InvalidRequest, Unauthorized
from faunadb.fql.auth.database_scope import DATABASE_DEPTH_MAX
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import FeedRequest, Query
from support.effort import examples
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import identified
from support.yaml_text import load_yaml

AUTHENTICATOR = Authenticator("secret")


class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    query: str
    secret: str = msgspec.field(name="with", default="secret")
    result: Any = msgspec.field(name="is", default=msgspec.UNSET)
    fails: str | int = ""
    save_as: str = ""


class Scenario(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    fact: str
    steps: list[Step]


TABLE = load_yaml((Path(__file__).parent / "databases" / "scenarios.yaml").read_text())
SCENARIOS = [
    pytest.param(scenario, id=scenario.fact) for scenario in msgspec.convert(TABLE, list[Scenario])
]


def run_query(host: Host, secret: str, text: str) -> Any:
    """Return the result of a query, or "failed: CODE" with the error code or 401."""
    try:
        caller = AUTHENTICATOR.caller(f"Bearer {secret}")
    except Unauthorized:
        return "failed: 401"
    responses = host.submit(query(text, caller=caller))
    host.cluster.pump()
    if not responses:  # the query was handed to a worker
        host.workers.evaluate()()
        host.cluster.pump()
    (response,) = responses
    assert isinstance(response, QueryResponse), response
    body = json.loads(response.data)
    if response.http_status == 200:
        return body
    return f"failed: {401 if response.http_status == 401 else body['code']}"


@pytest.mark.sampled(2)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_scenario(scenario: Scenario) -> None:
    """Each step returns the expected result or error."""
    host = Cluster(1).elect()
    saved: dict[str, str] = {}
    for step in scenario.steps:
        secret, text = step.secret, step.query
        for name, value in saved.items():
            secret, text = (each.replace(f"{{{name}}}", value) for each in (secret, text))
        result = run_query(host, secret, text)
        if step.save_as:
            assert not str(result).startswith("failed: "), (step, result)
            saved[step.save_as] = result
        elif step.fails:
            assert f"failed: {step.fails}" == result, step
        else:
            assert step.result == result, step


def test_query_is_compiled_per_database() -> None:
    """The same request body can be read-only in one database and write in another."""
    host = Cluster(1).elect()
    run_query(host, "secret", 'Database.create({ name: "a" }).name')
    for secret, body in (("secret", "() => 1"), ("secret:a:admin", "() => A.create({}).exists()")):
        run_query(host, secret, 'Collection.create({ name: "A" }).name')
        run_query(host, secret, f'Function.create({{ name: "f", body: "{body}" }}).name')
    request = query("f()", caller=AUTHENTICATOR.caller("Bearer secret"))
    child_request = msgspec.structs.replace(
        request, caller=AUTHENTICATOR.caller("Bearer secret:a:admin")
    )
    assert [True, False] == [
        host.member.reads.is_read_only(identified(host, each)) for each in (request, child_request)
    ]


@pytest.mark.parametrize(
    ("secret", "typecheck", "static_type"),
    [
        ("secret", None, "Number"),
        ("secret:a:admin", None, "Number"),
        ("secret:a/b:admin", None, "Number"),
        ("secret:a/c:admin", None, ""),
        ("secret:a:admin", False, ""),
        ("secret:a/c:admin", True, "Number"),
    ],
)
def test_typechecked_setting_is_the_inherited_default(
    secret: str, typecheck: bool | None, static_type: str
) -> None:
    """It applies to requests without a preference, and to descendants that do not override it."""
    host = Cluster(1).elect()
    run_query(host, "secret", 'Database.create({ name: "a", typechecked: true }).name')
    run_query(host, "secret:a:admin", 'Database.create({ name: "b" }).name')
    run_query(host, "secret:a:admin", 'Database.create({ name: "c", typechecked: false }).name')
    request = query("1 + 2", caller=AUTHENTICATOR.caller(f"Bearer {secret}"), typecheck=typecheck)
    responses = host.submit(request)
    host.cluster.pump()
    (response,) = responses
    assert isinstance(response, QueryResponse)
    assert static_type == response.static_type


@pytest.mark.parametrize("body", ["d => Z.all().count()", "d => u()", "d => d.other", "(.ts)"])
def test_indexed_computed_field_may_depend_only_on_its_document(body: str) -> None:
    """Other fields are rejected, also without type checking."""
    host = Cluster(1).elect()
    run_query(host, "secret", 'Database.create({ name: "a", typechecked: false }).name')
    fields = f'{{ c: {{ body: "{body}" }}, other: {{ body: "d => 1" }} }}'
    text = f"""Function.create({{ name: "u", body: "() => 1" }})
        Collection.create({{ name: "Z", computed_fields: {fields},
            indexes: {{ i: {{ terms: [{{ field: ".FIELD" }}] }} }} }}).name"""

    assert "failed: invalid_schema" == run_query(host, "secret", text.replace("FIELD", "c"))
    assert "failed: invalid_schema" == run_query(host, "secret:a:admin", text.replace("FIELD", "c"))
    assert "Z" == run_query(host, "secret", text.replace("FIELD", "other"))


def test_database_nesting_is_limited() -> None:
    """The limit exists because each level adds work to every request below it."""
    host = Cluster(1).elect()
    path: list[str] = []
    for depth in range(DATABASE_DEPTH_MAX):
        secret = f"secret:{'/'.join(path)}:admin" if path else "secret"
        assert f"d{depth}" == run_query(
            host, secret, f'Database.create({{ name: "d{depth}" }}).name'
        )
        path.append(f"d{depth}")
    deepest = f"secret:{'/'.join(path)}:admin"
    assert 3 == run_query(host, deepest, "1 + 2")
    assert "failed: constraint_failure" == run_query(
        host, deepest, 'Database.create({ name: "x" })'
    )


ID, N = st.integers(1, 4), st.integers(0, 2)
OPERATIONS: st.SearchStrategy[str] = st.one_of(
    st.builds("A.create({{ id: {}, n: {} }}).n".format, ID, N),
    st.builds("A({})!.update({{ n: {} }}).n".format, ID, N),
    st.builds("A({})!.delete().exists()".format, ID),
    st.builds("A({}).exists()".format, ID),
    st.builds("A.byN({}).map(.id.toString()).toArray()".format, N),
    st.builds("f({})".format, N),
    st.sampled_from(
        [
            "A.all().map(a => [a.id.toString(), a.n]).toArray()",
            'A.definition.update({ indexes: { byN: { terms: [{ field: "n" }] } } }).name',
            'A.definition.update({ indexes: null, constraints: [{ unique: ["n"] }] }).name',
            "A.definition.update({ constraints: null }).name",
            'Collection.create({ name: "A" }).name',
            'Collection.byName("A")!.delete().exists()',
            'Function.create({ name: "f", body: "n => A.all().count() + n" }).name',
            'Function.byName("f")!.delete().exists()',
            "Collection.all().map(.name).toArray()",
        ]
    ),
)


@settings(max_examples=examples(25), deadline=None)
@given(st.lists(st.tuples(st.sampled_from(["", "a", "a/b", "c"]), OPERATIONS), max_size=40))
def test_databases_are_isolated(operations: list[tuple[str, str]]) -> None:
    """Each database responds as it would if it were the only one in the cluster."""
    host = Cluster(1).elect()
    for secret, name in (("secret", "a"), ("secret:a:admin", "b"), ("secret", "c")):
        run_query(host, secret, f'Database.create({{ name: "{name}" }}).name')
    isolated = {path: Cluster(1).elect() for path, _ in operations}
    for path, other in isolated.items():
        for each, secret in ((host, f"secret:{path}:admin"), (other, "secret")):
            run_query(each, secret if path else "secret", 'Collection.create({ name: "A" }).name')
    for path, operation in operations:
        secret = f"secret:{path}:admin" if path else "secret"
        assert run_query(isolated[path], "secret", operation) == run_query(
            host, secret, operation
        ), (path, operation)


def test_event_source_is_limited_to_its_database() -> None:
    """The token is valid only in its own database, and only while that database exists."""
    host = Cluster(1).elect()
    run_query(host, "secret", 'Database.create({ name: "a" }).name')
    for secret in ("secret", "secret:a:admin"):
        run_query(host, secret, 'Collection.create({ name: "A" }).name')
    token = run_query(host, "secret:a:admin", "A.all().eventSource()")
    run_query(host, "secret", "A.create({ n: 1 }).n")
    run_query(host, "secret:a:server", "A.create({ n: 2 }).n")

    def events(secret: str) -> Any:
        responses: list[Any] = []
        caller = AUTHENTICATOR.caller(f"Bearer {secret}")
        host.member.reads.read_here(Query(FeedRequest(token, 16), caller=caller), responses.append)
        (response,) = responses
        if not isinstance(response, QueryResponse):
            return type(response)
        if response.http_status != 200:
            return response.http_status
        return [event["data"]["@doc"]["n"] for event in json.loads(response.data)["events"]]

    assert [{"@int": "2"}] == events("secret:a:server")
    assert InvalidRequest is events("secret")
    run_query(host, "secret", 'Database.byName("a")!.delete().exists()')
    assert 401 == events("secret:a:server")  # a stream ends with `permission_loss`
