"""Tests for the cache of decoded and compiled queries."""

import msgspec
import pytest

from faunadb.cache import SPARED_MAX
from faunadb.errors import InvalidRequest, OutcomeUnknown
from faunadb.fql.runtime.budget import STEPS_IN_WORKER, Budget, OverBudget
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import Schema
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


def kept(programs: ProgramCache, fql: Fql) -> PreparedQuery | QueryResponse:
    prepared = programs.prepare(fql, EMPTY_SCHEMA, ON_LOOP)
    programs.keep(fql, EMPTY_SCHEMA, prepared)
    return prepared


def test_second_prepare_of_same_request_is_cached(programs: ProgramCache) -> None:
    """The router adds a request ID between the two calls, but the kind is the same object."""
    fql = Fql(b'{"query":"1 + 1"}')
    with_attempt = msgspec.structs.replace(Query(fql), attempt=2)

    first = kept(programs, fql)

    assert isinstance(first, PreparedQuery)
    assert first is programs.prepare(with_attempt.kind, EMPTY_SCHEMA, ON_LOOP)


def test_prepared_query_cache_is_bounded(programs: ProgramCache) -> None:
    """All reads of a batch wait for their read point. Beyond the limit, an old one is evicted."""
    queries = [Fql(b'{"query":"%d"}' % n) for n in range(PREPARED_KEPT_MAX + 1)]
    first = [kept(programs, query) for query in queries]

    again = [programs.prepare(query, EMPTY_SCHEMA, ON_LOOP) for query in reversed(queries)]
    is_kept = [a is b for a, b in zip(first, reversed(again), strict=True)]
    assert 1 == is_kept.count(False)
    assert is_kept.index(False) <= SPARED_MAX
    assert first[-1] is not programs.prepare(queries[-1], EMPTY_SCHEMA, ON_LOOP), (
        "cached for one lookup"
    )


@pytest.mark.parametrize("schema", [LATER_SCHEMA, msgspec.structs.replace(EMPTY_SCHEMA, scope=7)])
def test_kept_query_is_prepared_again_for_another_schema(
    programs: ProgramCache, schema: Schema
) -> None:
    """The read-only classification is valid for one schema version of one database only."""
    query = Fql(b'{"query":"1 + 1"}')

    assert kept(programs, query) is not programs.prepare(query, schema, ON_LOOP)


def test_kept_query_is_prepared_again_for_another_format(programs: ProgramCache) -> None:
    query = Fql(b'{"query":"1 + 1"}')
    kept(programs, query)

    simple = programs.prepare(
        msgspec.structs.replace(query, format="simple"), EMPTY_SCHEMA, ON_LOOP
    )

    assert isinstance(simple, PreparedQuery)
    assert "simple" == simple.format


def test_each_of_512_concurrent_writes_is_decoded_once_on_the_leader(three: Cluster) -> None:
    leader = three.leaders()[-1]
    leader.data('Collection.create({name: "Note"})')
    body = b'{"query":{"fql":["Note.create(",{"value":{"text":"%b"}},")"]}}' % (b"t" * 250)
    before = leader.engine.programs.program_lookups.hits

    leader.submit_all([Query(Fql(body)) for _ in range(512)])
    three.pump()

    assert 511 == leader.engine.programs.program_lookups.hits - before


def test_follower_keeps_no_write_that_it_forwards(three: Cluster) -> None:
    follower = three.others(three.leaders()[-1])[0]

    follower.data('Collection.create({name: "Note"})')

    assert 0 == len(follower.engine.programs._prepared)


@pytest.mark.slow
def test_long_query_is_compiled_in_worker(programs: ProgramCache) -> None:
    """Compiling it would block the event loop for about 100 ms."""
    query = Query(Fql(b'{"query":"[%s]"}' % b",".join([b"1"] * 10_000)))

    with pytest.raises(OverBudget):
        programs.prepare(query.kind, EMPTY_SCHEMA, ON_LOOP)
    assert isinstance(
        programs.prepare(query.kind, EMPTY_SCHEMA, Budget(STEPS_IN_WORKER)), PreparedQuery
    )


def test_equal_bodies_of_different_requests_are_prepared_separately(programs: ProgramCache) -> None:
    """The cache compares queries by identity."""
    body = '{"query":"1 + 1"}'
    first = kept(programs, Fql(body.encode()))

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
