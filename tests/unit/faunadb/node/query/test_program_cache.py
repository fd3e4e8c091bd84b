"""Tests for the cache of decoded and compiled queries."""

import msgspec
import pytest

from faunadb.cache import SPARED_MAX
from faunadb.errors import InvalidRequest, OutcomeUnknown
from faunadb.fql.runtime.budget import STEPS_IN_WORKER, Budget, OverBudget
from faunadb.model.codec import QueryResponse
from faunadb.node.query.program_cache import PREPARED_KEPT_MAX, PreparedQuery, ProgramCache
from faunadb.node.requests import Fql, Query
from support.fql.schemas import EMPTY_SCHEMA
from support.node import Cluster
from support.node.cluster import query, reraise
from support.node.helpers import SECONDS, statuses

LATER_SCHEMA = msgspec.structs.replace(EMPTY_SCHEMA, version=7)
ON_LOOP = Budget(check_time=lambda: None)


@pytest.fixture
def programs() -> ProgramCache:
    return ProgramCache(reraise)


def test_second_prepare_of_same_request_is_cached(programs: ProgramCache) -> None:
    """The router adds a request ID between the two calls, but the body is the same object."""
    query = Query(Fql(b'{"query":"1 + 1"}'))
    with_attempt = msgspec.structs.replace(query, attempt=2)

    first = programs.prepare(query.kind, EMPTY_SCHEMA, ON_LOOP)

    assert isinstance(first, PreparedQuery)
    assert first is programs.prepare(with_attempt.kind, EMPTY_SCHEMA, ON_LOOP)


def test_prepared_query_cache_is_bounded(programs: ProgramCache) -> None:
    """All reads of a batch wait for their read point. Beyond the limit, an old one is evicted."""
    queries = [Query(Fql(b'{"query":"%d"}' % n)) for n in range(PREPARED_KEPT_MAX + 1)]
    first = [programs.prepare(query.kind, EMPTY_SCHEMA, ON_LOOP) for query in queries]

    again = [programs.prepare(query.kind, EMPTY_SCHEMA, ON_LOOP) for query in reversed(queries)]
    kept = [a is b for a, b in zip(first, reversed(again), strict=True)]
    assert 1 == kept.count(False)
    assert kept.index(False) <= SPARED_MAX
    assert first[-1] is not programs.prepare(queries[-1].kind, EMPTY_SCHEMA, ON_LOOP), (
        "cached for one lookup"
    )


def test_different_schema_or_format_misses_cache(programs: ProgramCache) -> None:
    """The read-only classification is valid for one schema version only."""
    query = Query(Fql(b'{"query":"1 + 1"}'))
    first = programs.prepare(query.kind, EMPTY_SCHEMA, ON_LOOP)

    assert first is not programs.prepare(query.kind, LATER_SCHEMA, ON_LOOP)
    simple = programs.prepare(
        msgspec.structs.replace(query.kind, format="simple"), EMPTY_SCHEMA, ON_LOOP
    )
    assert isinstance(simple, PreparedQuery)
    assert "simple" == simple.format


def test_long_query_is_compiled_in_worker(programs: ProgramCache) -> None:
    """Compiling it would block the event loop for about 100 ms."""
    query = Query(Fql(b'{"query":"[%s]"}' % b",".join([b"1"] * 10_000)))

    with pytest.raises(OverBudget):
        programs.prepare(query.kind, EMPTY_SCHEMA, ON_LOOP)
    assert isinstance(
        programs.prepare(query.kind, EMPTY_SCHEMA, Budget(STEPS_IN_WORKER)), PreparedQuery
    )


def test_equal_bodies_of_different_requests_are_prepared_separately(programs: ProgramCache) -> None:
    """The cache compares bodies by identity."""
    body = '{"query":"1 + 1"}'
    first = programs.prepare(Fql(body.encode()), EMPTY_SCHEMA, ON_LOOP)

    assert first is not programs.prepare(Fql(body.encode()), EMPTY_SCHEMA, ON_LOOP)


def test_compile_error_is_response_with_location(programs: ProgramCache) -> None:
    """A body that is not a valid request raises `InvalidRequest` instead."""
    response = programs.prepare(Fql(b'{"query":"let x = "}'), EMPTY_SCHEMA, ON_LOOP)

    assert isinstance(response, QueryResponse)
    assert 400 == response.http_status
    assert "at *query*:1:8" in response.summary
    with pytest.raises(InvalidRequest):
        programs.prepare(Fql(b"{"), EMPTY_SCHEMA, ON_LOOP)


def test_programs_of_uncommitted_schema_are_evicted(three: Cluster) -> None:
    """Two leaders can assign the same version to different schemas."""
    old = three.leaders()[-1]
    three.isolate(old)
    lost = old.submit(query('Function.create({name: "f", body: "() => 1"})', timeout_ms=1000))
    assert [] == old.submit(query("f()", timeout_ms=1000))
    assert len(old.engine.programs._programs) > 0
    three.tick(3 * SECONDS)

    assert [OutcomeUnknown] == statuses([*lost])
    assert old.member.leadership.leader is None
    assert 0 == len(old.engine.programs._programs)
