"""Which database does a request act in, and what does it see there? Stories over one member."""

import json
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.api.auth.header import Authenticator
from faunadb.errors import InvalidRequest, Unauthorized
from faunadb.fql.auth.database_scope import DATABASES_DEEP_MAX
from faunadb.model.codec import Answer
from faunadb.node.query.feed_request import FeedAsked
from faunadb.node.query.request import Query
from support.node import Cluster, Host
from support.node.cluster import query

DOOR = Authenticator("secret")


class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    ask: str
    secret: str = msgspec.field(name="with", default="secret")
    result: Any = msgspec.field(name="is", default=msgspec.UNSET)
    fails: str | int = ""
    keep: str = ""


class Story(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    fact: str
    steps: list[Step]


FOUND = yaml.safe_load((Path(__file__).parent / "databases" / "stories.yaml").read_text())
STORIES = [pytest.param(one, id=one.fact) for one in msgspec.convert(FOUND, list[Story])]


def ask(host: Host, secret: str, text: str) -> Any:
    """Return the result, 401, or the code of an error as `failed: code`."""
    try:
        caller = DOOR.caller(f"Bearer {secret}")
    except Unauthorized:
        return "failed: 401"
    answers = host.submit(query(text, caller=caller))
    host.cluster.pump()
    if not answers:  # it takes long: a worker does it
        host.workers.evaluate()()
        host.cluster.pump()
    (answer,) = answers
    assert isinstance(answer, Answer), answer
    found = json.loads(answer.data)
    if answer.http_status == 200:
        return found
    return f"failed: {401 if answer.http_status == 401 else found['code']}"


@pytest.mark.parametrize("story", STORIES)
def test_story(story: Story) -> None:
    """Each step is told what the story says."""
    host = Cluster(1).elect()
    kept: dict[str, str] = {}
    for step in story.steps:
        secret, text = step.secret, step.ask
        for name, value in kept.items():
            secret, text = (each.replace(f"{{{name}}}", value) for each in (secret, text))
        found = ask(host, secret, text)
        if step.keep:
            assert not str(found).startswith("failed: "), (step, found)
            kept[step.keep] = found
        elif step.fails:
            assert f"failed: {step.fails}" == found, step
        else:
            assert step.result == found, step


def test_a_body_is_compiled_for_its_database() -> None:
    """One client's buffer may come again with another secret: what only reads in one database
    writes in the other."""
    host = Cluster(1).elect()
    ask(host, "secret", 'Database.create({ name: "a" }).name')
    for secret, body in (("secret", "() => 1"), ("secret:a:admin", "() => A.create({}).exists()")):
        ask(host, secret, 'Collection.create({ name: "A" }).name')
        ask(host, secret, f'Function.create({{ name: "f", body: "{body}" }}).name')
    asked = query("f()", caller=DOOR.caller("Bearer secret"))
    below = msgspec.structs.replace(asked, caller=DOOR.caller("Bearer secret:a:admin"))
    assert [True, False] == [host.member.is_read_only(each) for each in (asked, below)]


@pytest.mark.parametrize(
    ("secret", "said", "static_type"),
    [
        ("secret", None, ""),
        ("secret:a:admin", None, "Number"),
        ("secret:a/b:admin", None, "Number"),
        ("secret:a/c:admin", None, ""),
        ("secret:a:admin", False, ""),
        ("secret:a/c:admin", True, "Number"),
    ],
)
def test_a_database_says_whether_types_are_checked(
    secret: str, said: bool | None, static_type: str
) -> None:
    """It counts for a query that says nothing, and below it until another database says."""
    host = Cluster(1).elect()
    ask(host, "secret", 'Database.create({ name: "a", typechecked: true }).name')
    ask(host, "secret:a:admin", 'Database.create({ name: "b" }).name')
    ask(host, "secret:a:admin", 'Database.create({ name: "c", typechecked: false }).name')
    asked = query("1 + 2", caller=DOOR.caller(f"Bearer {secret}"))
    asked = msgspec.structs.replace(asked, typecheck=said is True, typecheck_unsaid=said is None)
    answers = host.submit(asked)
    host.cluster.pump()
    (answer,) = answers
    assert isinstance(answer, Answer)
    assert static_type == answer.static_type


@pytest.mark.parametrize("body", ["d => Z.all().count()", "d => u()", "d => d.other", "(.ts)"])
def test_what_is_indexed_stands_on_its_document_alone(body: str) -> None:
    """A database that checks types says so; elsewhere the field is null in the index."""
    host = Cluster(1).elect()
    ask(host, "secret", 'Database.create({ name: "a", typechecked: true }).name')
    fields = f'{{ c: {{ body: "{body}" }}, other: {{ body: "d => 1" }} }}'
    text = f"""Function.create({{ name: "u", body: "() => 1" }})
        Collection.create({{ name: "Z", computed_fields: {fields},
            indexes: {{ i: {{ terms: [{{ field: ".FIELD" }}] }} }} }}).name"""

    assert "failed: invalid_schema" == ask(host, "secret:a:admin", text.replace("FIELD", "c"))
    assert "Z" == ask(host, "secret:a:admin", text.replace("FIELD", "other"))
    assert "Z" == ask(host, "secret", text.replace("FIELD", "c"))


def test_databases_nest_ten_deep() -> None:
    """Not deeper: each level costs every request below it."""
    host = Cluster(1).elect()
    path: list[str] = []
    for depth in range(DATABASES_DEEP_MAX):
        secret = f"secret:{'/'.join(path)}:admin" if path else "secret"
        assert f"d{depth}" == ask(host, secret, f'Database.create({{ name: "d{depth}" }}).name')
        path.append(f"d{depth}")
    deepest = f"secret:{'/'.join(path)}:admin"
    assert 3 == ask(host, deepest, "1 + 2")
    assert "failed: constraint_failure" == ask(host, deepest, 'Database.create({ name: "x" })')


ID, N = st.integers(1, 4), st.integers(0, 2)
DEEDS: st.SearchStrategy[str] = st.one_of(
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


@settings(max_examples=25, deadline=None)
@given(st.lists(st.tuples(st.sampled_from(["", "a", "a/b", "c"]), DEEDS), max_size=40))
def test_a_database_is_as_if_it_were_alone(deeds: list[tuple[str, str]]) -> None:
    """Whatever happens in others, it answers as the only one of a cluster would."""
    host = Cluster(1).elect()
    for secret, name in (("secret", "a"), ("secret:a:admin", "b"), ("secret", "c")):
        ask(host, secret, f'Database.create({{ name: "{name}" }}).name')
    alone = {path: Cluster(1).elect() for path, _ in deeds}
    for path, other in alone.items():
        for each, secret in ((host, f"secret:{path}:admin"), (other, "secret")):
            ask(each, secret if path else "secret", 'Collection.create({ name: "A" }).name')
    for path, deed in deeds:
        secret = f"secret:{path}:admin" if path else "secret"
        assert ask(alone[path], "secret", deed) == ask(host, secret, deed), (path, deed)


def test_events_of_one_database_are_for_nobody_else() -> None:
    """A source opens in its own database, and tells what happened there, as long as that exists."""
    host = Cluster(1).elect()
    ask(host, "secret", 'Database.create({ name: "a" }).name')
    for secret in ("secret", "secret:a:admin"):
        ask(host, secret, 'Collection.create({ name: "A" }).name')
    token = ask(host, "secret:a:admin", "A.all().eventSource()")
    ask(host, "secret", "A.create({ n: 1 }).n")
    ask(host, "secret:a:server", "A.create({ n: 2 }).n")

    def events(secret: str) -> Any:
        found: list[Any] = []
        caller = DOOR.caller(f"Bearer {secret}")
        host.state.read_here(Query(b"", caller=caller, feed=FeedAsked(token, 16)), found.append)
        (answer,) = found
        if not isinstance(answer, Answer):
            return type(answer)
        if answer.http_status != 200:
            return answer.http_status
        return [event["data"]["@doc"]["n"] for event in json.loads(answer.data)["events"]]

    assert [{"@int": "2"}] == events("secret:a:server")
    assert InvalidRequest is events("secret")
    ask(host, "secret", 'Database.byName("a")!.delete().exists()')
    assert 401 == events("secret:a:server")  # a stream ends with `permission_loss`
