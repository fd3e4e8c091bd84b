"""Caching of decoded and compiled queries."""

import msgspec
import pytest

from faunadb.errors import InvalidRequest, OutcomeUnknown
from faunadb.fql.runtime.budget import STEPS_IN_WORKER, OverBudget
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import EMPTY_SCHEMA
from faunadb.node.query.program_cache import PREPARED_KEPT_MAX, PreparedQuery, ProgramCache
from faunadb.node.query.request import Query
from support.node import Cluster
from support.node.cluster import query, raised
from support.node.helpers import SECONDS, statuses

LATER_SCHEMA = msgspec.structs.replace(EMPTY_SCHEMA, version=7)


@pytest.fixture
def programs() -> ProgramCache:
    return ProgramCache(raised)


def test_the_second_look_at_a_query_costs_nothing(programs: ProgramCache) -> None:
    """The gateway adds a request id between the two looks; the body stays the same object."""
    query = Query(b'{"query":"1 + 1"}')
    named = msgspec.structs.replace(query, attempt=2)

    first = programs.prepare(query, EMPTY_SCHEMA)

    assert isinstance(first, PreparedQuery)
    assert first is programs.prepare(named, EMPTY_SCHEMA)


def test_what_waits_for_its_second_look_is_bounded(programs: ProgramCache) -> None:
    """Reads of one turn all wait for their read point, the oldest of too many are not kept."""
    queries = [Query(b'{"query":"%d"}' % n) for n in range(PREPARED_KEPT_MAX + 1)]
    first = [programs.prepare(query, EMPTY_SCHEMA) for query in queries]

    again = [programs.prepare(query, EMPTY_SCHEMA) for query in queries[1:]]
    assert all(a is b for a, b in zip(first[1:], again, strict=True))
    assert first[-1] is not programs.prepare(queries[-1], EMPTY_SCHEMA), "kept for one look"
    assert first[0] is not programs.prepare(queries[0], EMPTY_SCHEMA)


def test_another_schema_or_format_is_another_look(programs: ProgramCache) -> None:
    """The proof of reading only stands on one schema version."""
    query = Query(b'{"query":"1 + 1"}')
    first = programs.prepare(query, EMPTY_SCHEMA)

    assert first is not programs.prepare(query, LATER_SCHEMA)
    simple = programs.prepare(msgspec.structs.replace(query, format="simple"), EMPTY_SCHEMA)
    assert isinstance(simple, PreparedQuery)
    assert "simple" == simple.format


def test_a_long_text_is_compiled_elsewhere(programs: ProgramCache) -> None:
    """It would hold the event loop for a tenth of a second; a worker has the time."""
    query = Query(b'{"query":"[%s]"}' % b",".join([b"1"] * 10_000))

    with pytest.raises(OverBudget):
        programs.prepare(query, EMPTY_SCHEMA)
    assert isinstance(programs.prepare(query, EMPTY_SCHEMA, STEPS_IN_WORKER), PreparedQuery)


def test_equal_bodies_of_two_requests_are_two_looks(programs: ProgramCache) -> None:
    """Only the same object is the same request."""
    body = '{"query":"1 + 1"}'
    first = programs.prepare(Query(body.encode()), EMPTY_SCHEMA)

    assert first is not programs.prepare(Query(body.encode()), EMPTY_SCHEMA)


def test_what_does_not_compile_is_an_answer(programs: ProgramCache) -> None:
    """With the place in its summary; a body that is no request is refused instead."""
    answer = programs.prepare(Query(b'{"query":"let x = "}'), EMPTY_SCHEMA)

    assert isinstance(answer, QueryResponse)
    assert 400 == answer.http_status
    assert "at *query*:1:8" in answer.summary
    with pytest.raises(InvalidRequest):
        programs.prepare(Query(b"{"), EMPTY_SCHEMA)


def test_a_program_of_a_schema_that_never_committed_is_forgotten(three: Cluster) -> None:
    """Two leaders may give one version to two schemas: their counters know only their logs."""
    old = three.leaders()[-1]
    three.isolate(old)
    lost = old.submit(query('Function.create({name: "f", body: "() => 1"})', timeout_ms=1000))
    assert [] == old.submit(query("f()", timeout_ms=1000))
    assert old.language.programs._compile.cache_info().currsize > 0
    three.tick(3 * SECONDS)

    assert [OutcomeUnknown] == statuses([*lost])
    assert old.member.leadership is None
    assert 0 == old.language.programs._compile.cache_info().currsize
