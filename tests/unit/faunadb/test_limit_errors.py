"""The error for each limit that one request can exceed: its status, code, value and remedy.

The memory limit and the timeout of a worker need a real process. `test_careless_built_in.py` and
`test_workers.py` in `tests/integration` check their errors.
"""

import json
from collections.abc import Callable
from functools import partial
from typing import Any
from unittest.mock import patch

import httpx
import pytest

from faunadb.api.limits import Limits
from faunadb.api.responses import query_response
from faunadb.fql.syntax.nodes import DEPTH_MAX
from faunadb.fql.wire.tagged import Format
from faunadb.node.requests import Query
from support.fql.deep_stack import on_deep_stack
from support.fql.requests import fql_query
from support.http_client import HANG_S
from support.http_server import running_server
from support.node import Cluster
from support.node.helpers import run_workers

Reply = tuple[int, dict[str, Any]]
Trigger = Callable[[], Reply]
TWICE = "let twice = (f, x, n) => if (n == 0) x else f(f, x.concat(x), n - 1)\n"
WRAP = "let wrap = n => Set.sequence(0, n).fold(0, (inner, _) => [inner])\n"
INDEXED = 'Collection.create({name: "A", indexes: {by: {terms: [{field: ".a", mva: true}]}}})'


def text_of(power: int) -> str:
    """Return FQL that binds `text` to a string of 2**`power` characters."""
    return f'{TWICE}let text = twice(twice, "a", {power})\n'


def evaluate(*queries: Query) -> Reply:
    """Run the queries on a new member and its workers, and return the response to the last."""
    host = Cluster(1).elect()
    for query in queries:
        outcomes = host.submit(query)
        host.cluster.pump()
        on_deep_stack(partial(run_workers, host))
    response = query_response(outcomes[0], Format.SIMPLE, "")
    return response.status, json.loads(response.body)


def fql(*queries: object, form: str = "simple") -> Trigger:
    bodies = [json.dumps({"query": query}).encode() for query in queries]
    return lambda: evaluate(*(fql_query(body, format=form) for body in bodies))


def post(path: str = "/query/1", *, limits: Limits | None = None, **request: Any) -> Trigger:
    """Return a trigger for a limit that the client port enforces. `request` is passed to httpx."""
    headers = {"authorization": "Bearer secret", **request.pop("headers", {})}

    def send() -> Reply:
        with (
            running_server(limits) as server,
            httpx.Client(timeout=HANG_S, verify=False) as client,  # loads no certificates
        ):
            response = client.post(server.url + path, headers=headers, **request)
        return response.status_code, response.json()

    return send


def tags(value: str) -> Trigger:
    return post(headers={"x-query-tags": value}, json={"query": "1"})


def lowered(constant: str, value: int, trigger: Trigger) -> Trigger:
    """Return `trigger` with a lower value for a limit that is expensive to reach."""
    return patch(f"faunadb.{constant}", value)(trigger)


def nested(levels: int, wrap: Callable[[Any], Any]) -> Any:
    value: Any = "1"
    for _ in range(levels):
        value = wrap(value)
    return value


INVALID, TOO_LARGE = "400 invalid_request", "400 value_too_large"
BUSY, SYNTAX = "429 limit_exceeded", "400 invalid_query"
# For each limit: the trigger, the status and code, the text with the value, and the remedy.
CASES: dict[str, tuple[Trigger, str, str, str]] = {
    "request body": (
        post(limits=Limits(request_bytes_max=1000), content=b"x" * 1001),
        "413 request_size_exceeded", "Request entity is too large. The limit is 1000 bytes",
        "several requests",
    ),
    "request headers": (
        post(headers={"x-padding": "x" * 33_000}), "400", "32768 bytes", "remove or shorten",
    ),
    "requests in flight": (
        post(limits=Limits(requests_in_flight_max=0), json={"query": "1"}),
        BUSY, "Too many pending requests. The limit is 0", "retry later",
    ),
    "open streams": (
        post("/stream/1", limits=Limits(streams_max=0), json={"token": "t"}),
        BUSY, "share 0", "close some",
    ),
    "number of tags": (
        tags(",".join(f"k{n}=v" for n in range(26))), INVALID, "25", "Send at most",
    ),
    "length of tags": (tags("a=" + "b" * 3000), INVALID, "3000 bytes", "Shorten"),
    "tag key": (tags("a" * 41 + "=b"), INVALID, "40 characters", "Shorten"),
    "tag value": (tags("a=" + "b" * 81), INVALID, "80 characters", "Shorten"),
    "live request": (
        post("/live/1", content=b" " * (2**20 + 1)), INVALID, "is 1048576", "several requests",
    ),
    "live subscriptions": (
        post("/live/1", json={"subscriptions": [{}] * 1001}), INVALID, "is 1000",
        "several requests",
    ),
    "parts of a schema push": (
        post("/schema/1/update?force=true", files={f"{n}.fsl": b"" for n in range(1101)}),
        "400", "at most 1024", "Merge",
    ),
    "JSON nesting": (post(content=b"[" * 100_000), INVALID, "250 levels", "Flatten"),
    "template nesting": (
        fql(nested(260, lambda inner: {"fql": [inner]})), INVALID, "250 levels", "Flatten",
    ),
    "value nesting": (
        fql({"value": nested(260, lambda inner: [inner])}), SYNTAX, "250 levels", "Flatten",
    ),
    "expression nesting": (fql("[" * 101), SYNTAX, "100 levels", "`let` bindings"),
    "operator sequence": (fql("1" + "+1" * 1000), SYNTAX, f"{DEPTH_MAX} levels", "`let` bindings"),
    "function nesting": (
        fql("x => " * 30 + f"[{'x, ' * 1000}]"),
        "400 stack_overflow", "10000 syntax nodes", "`let` bindings",
    ),
    "call depth": (
        fql("let f = g => g(g)\nf(f)"), "400 stack_overflow", "of 2048", "hint: Check that the",
    ),
    "steps": (
        fql(text_of(20) + 'Set.sequence(0, 10000).forEach(_ => text.includes("a"))'),
        INVALID, "100000000 execution steps", "several queries",
    ),
    "log lines": (
        fql("Set.sequence(0, 10001).forEach(n => log(n))"), INVALID, "10000 log", "less often",
    ),
    "formatted result": (
        lowered(
            "fql.runtime.budget.VALUE_BYTES_MAX", 1000, fql(WRAP + "wrap(200)", form="decorated")
        ),
        INVALID, "128 MiB", "Return less data",
    ),
    "expanded value": (
        fql(text_of(20) + "Array.sequence(0, 200).map(_ => text)"),
        TOO_LARGE, "128 MiB", "smaller parts",
    ),
    "result of a read": (
        lowered("node.workers.jobs.RESULT_BYTES_MAX", 2**20, fql(text_of(21) + "text")),
        INVALID, "is 1 MiB", "smaller page size",
    ),
    "string": (fql(text_of(25) + "0"), TOO_LARGE, "limit 16777216", "hint: Keep the text in"),
    "regular expression": (
        fql(text_of(13) + '"".matches(text)'), "400 invalid_argument", "4096", "shorter patterns",
    ),
    "Array.sequence": (
        fql("Array.sequence(0, 16001)"), TOO_LARGE, "limit 16000", "hint: Use `Set.sequence()`",
    ),
    "toArray": (
        fql("Set.sequence(0, 16001).toArray()"), TOO_LARGE, "limit=16000", "hint: Read the set in",
    ),
    "distinct": (
        fql("Set.sequence(0, 16001).distinct().toArray()"), TOO_LARGE, "limit=16000", "narrow it",
    ),
    "page size": (
        fql("Set.single(1).pageSize(16001)"), "400 invalid_bounds", "16000", "hint: Use a size",
    ),
    "document size": (
        fql(INDEXED, text_of(23) + "A.create({b: text})"),
        INVALID, "threshold (8388608)", "several documents",
    ),
    "document nesting": (
        fql(INDEXED, WRAP + "A.create({b: wrap(251)})"), INVALID, "250 levels", "Flatten",
    ),
    "transaction size": (
        lowered(
            "store.writes.buffer.TRANSACTION_BYTES_MAX", 10_000,
            fql(INDEXED, "Set.sequence(0, 500).forEach(n => A.create({a: n}))"),
        ),
        INVALID, "limit 10000 bytes", "into batches",
    ),
    "index entry size": (
        fql(INDEXED, text_of(16) + "A.create({a: text})"), INVALID, "(64000)", "Shorten",
    ),
    "index entries": (
        fql(INDEXED, "A.create({a: Array.sequence(0, 10001)})"), INVALID, "of 10000", "Index fewer",
    ),
    "name": (
        fql(text_of(8) + "Collection.create({name: text})"),
        "400 constraint_failure", "is 255", "Shorten",
    ),
    "roles of a collection": (
        lowered(
            "fql.catalog.validate.ROLES_MAX", 0,
            fql(INDEXED, 'Role.create({name: "r", membership: {resource: "A"}})'),
        ),
        "400 constraint_failure", "resource (0)", "Merge or delete",
    ),
    "database nesting": (
        lowered("fql.catalog.validate.DATABASE_DEPTH_MAX", 0, fql('Database.create({name: "d"})')),
        "400 constraint_failure", "0 levels", "closer to the root",
    ),
}  # fmt: skip


@pytest.mark.sampled(3)
@pytest.mark.parametrize(("trigger", "kind", "value", "remedy"), CASES.values(), ids=list(CASES))
def test_error_states_the_limit_and_a_remedy(
    trigger: Trigger, kind: str, value: str, remedy: str
) -> None:
    status, body = trigger()

    error = body["error"]
    if isinstance(error, str):  # An error of the HTTP layer has no code.
        error = {"message": error}
    text = f"{error['message']}\n{body.get('summary', '')}"
    assert kind == f"{status} {error.get('code', '')}".strip(), text
    assert value in text
    assert remedy in text
