"""One query is decoded once by the member that takes it."""

from typing import Any

import msgspec
import pytest

from faunadb.errors import InvalidRequest
from faunadb.fql.runtime.budget import STEPS_IN_WORKER, Budget, OverBudget
from faunadb.fql.schema_api.endpoints import SchemaAsked
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import EMPTY_SCHEMA
from faunadb.node.query.engine import PREPARED_KEPT_MAX, PreparedQuery, QueryEngine
from faunadb.node.query.request import Caller, Query
from support.fql.memory_view import MemoryDatabase
from support.node.cluster import raised

LATER_SCHEMA = msgspec.structs.replace(EMPTY_SCHEMA, version=7)


@pytest.fixture
def language() -> QueryEngine:
    return QueryEngine(b"k" * 32, b"i" * 24, bytes, raised)


def test_the_second_look_at_a_query_costs_nothing(language: QueryEngine) -> None:
    """The gateway adds a request id between the two looks; the body stays the same object."""
    query = Query(b'{"query":"1 + 1"}')
    named = msgspec.structs.replace(query, attempt=2)

    first = language.prepare(query, EMPTY_SCHEMA)

    assert isinstance(first, PreparedQuery)
    assert first is language.prepare(named, EMPTY_SCHEMA)


def test_what_waits_for_its_second_look_is_bounded(language: QueryEngine) -> None:
    """Reads of one turn all wait for their read point, the oldest of too many are not kept."""
    queries = [Query(b'{"query":"%d"}' % n) for n in range(PREPARED_KEPT_MAX + 1)]
    first = [language.prepare(query, EMPTY_SCHEMA) for query in queries]

    again = [language.prepare(query, EMPTY_SCHEMA) for query in queries[1:]]
    assert all(a is b for a, b in zip(first[1:], again, strict=True))
    assert first[-1] is not language.prepare(queries[-1], EMPTY_SCHEMA), "kept for one look"
    assert first[0] is not language.prepare(queries[0], EMPTY_SCHEMA)


def test_another_schema_or_format_is_another_look(language: QueryEngine) -> None:
    """The proof of reading only stands on one schema version."""
    query = Query(b'{"query":"1 + 1"}')
    first = language.prepare(query, EMPTY_SCHEMA)

    assert first is not language.prepare(query, LATER_SCHEMA)
    simple = language.prepare(msgspec.structs.replace(query, format="simple"), EMPTY_SCHEMA)
    assert isinstance(simple, PreparedQuery)
    assert "simple" == simple.format


def test_a_long_text_is_compiled_elsewhere(language: QueryEngine) -> None:
    """It would hold the event loop for a tenth of a second; a worker has the time."""
    query = Query(b'{"query":"[%s]"}' % b",".join([b"1"] * 10_000))

    with pytest.raises(OverBudget):
        language.prepare(query, EMPTY_SCHEMA)
    assert isinstance(language.prepare(query, EMPTY_SCHEMA, STEPS_IN_WORKER), PreparedQuery)


def test_equal_bodies_of_two_requests_are_two_looks(language: QueryEngine) -> None:
    """Only the same object is the same request."""
    body = '{"query":"1 + 1"}'
    first = language.prepare(Query(body.encode()), EMPTY_SCHEMA)

    assert first is not language.prepare(Query(body.encode()), EMPTY_SCHEMA)


def test_what_does_not_compile_is_an_answer(language: QueryEngine) -> None:
    """With the place in its summary; a body that is no request is refused instead."""
    answer = language.prepare(Query(b'{"query":"let x = "}'), EMPTY_SCHEMA)

    assert isinstance(answer, QueryResponse)
    assert 400 == answer.http_status
    assert "at *query*:1:8" in answer.summary
    with pytest.raises(InvalidRequest):
        language.prepare(Query(b"{"), EMPTY_SCHEMA)


def answered(language: QueryEngine, query: Query) -> QueryResponse:
    view: Any = MemoryDatabase().view()
    return language.answer(query, view, Budget(1_000_000))[0]


def test_an_argument_that_nobody_knows_is_no_request(language: QueryEngine) -> None:
    """The query never began: the answer has an error and nothing else."""
    with pytest.raises(InvalidRequest, match="Invalid argument 'a': no such module 'Zz'"):
        answered(language, Query(b'{"query":"a","arguments":{"a":{"@mod":"Zz"}}}'))


def test_a_checked_query_tells_its_static_type(language: QueryEngine) -> None:
    """Only when it is asked for; what cannot run is refused before it runs."""
    query = Query(b'{"query":"x => 1"}', typecheck=True)

    answer = answered(language, query)

    assert "Any => 1" == answer.static_type
    assert answer.summary.startswith("warning: Function is not called.")
    assert "" == answered(language, msgspec.structs.replace(query, typecheck=False)).static_type
    refused = answered(language, Query(b'{"query":"nope; 1"}', typecheck=True))
    assert (400, "") == (refused.http_status, refused.static_type)


def test_a_member_of_the_version_before_reads_a_query() -> None:
    """What was added since stands last: it is not looked at, and missing it is as before."""
    last = ("typecheck_unsaid",)
    names = [name for name in Query.__struct_fields__ if name not in last]
    query = Query(b"1", typecheck_unspecified=True)
    assert [*names, *last] == list(Query.__struct_fields__)
    told = msgspec.msgpack.decode(msgspec.msgpack.encode(query))
    before = msgspec.defstruct("Query", [(name, Any) for name in names], array_like=True)
    assert b"1" == msgspec.msgpack.decode(msgspec.msgpack.encode(told), type=before).body
    older = msgspec.msgpack.encode(told[: len(names)])
    assert not msgspec.msgpack.decode(older, type=Query).typecheck_unspecified


def test_the_environment_is_for_admins_and_servers(language: QueryEngine) -> None:
    """Editors ask for it with a key that may read the schema."""
    asked = Query(b"", schema=SchemaAsked("environment"))
    told = msgspec.json.decode(answered(language, asked).data)

    assert "TimeModule" == told["globals"]["Time"]
    assert "(amount: Number, unit: String) => Time" == told["types"]["Time"]["fields"]["add"]
    reader = msgspec.structs.replace(asked, caller=Caller("server-readonly"))
    assert 403 == answered(language, reader).http_status
