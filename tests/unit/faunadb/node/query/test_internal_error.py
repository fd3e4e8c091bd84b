"""Tests that a bug in the query engine fails only the query, and that every member keeps
running.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import cast

import pytest

from faunadb.fql.runtime.budget import Budget
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import Schema
from faunadb.node.query.engine import QueryEngine
from faunadb.node.requests import Fql, Query
from faunadb.store.indexes.entries import Compute
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import Effects, ReadSet
from support.fql.schemas import EMPTY_SCHEMA
from support.node import Cluster
from support.store.memory import MemoryKeyValue, MemoryTransaction

FAILING_ID = "7304123"
LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"


class _FailingTransaction(MemoryTransaction):
    """A transaction that simulates a bug: reading one particular document fails an assertion."""

    def get(self, key: bytes) -> bytes | None:
        assert int(FAILING_ID).to_bytes(8, "big") not in key, "simulated bug"
        return super().get(key)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        assert int(FAILING_ID).to_bytes(8, "big") not in start, "simulated bug"
        return super().scan(start, end, reverse=reverse)


class _FailingKeyValue(MemoryKeyValue):
    @contextmanager
    def read(self) -> Iterator[MemoryTransaction]:
        yield _FailingTransaction(self.pairs)


@pytest.fixture
def errors() -> list[Exception]:
    return []


@pytest.fixture
def three(errors: list[Exception]) -> Cluster:
    cluster = Cluster(3, make_kv=lambda _: _FailingKeyValue(), on_internal_error=errors.append)
    cluster.elect().data('Collection.create({name: "A"})')
    return cluster


@pytest.mark.parametrize(
    "text",
    [f"A.byId('{FAILING_ID}').exists()", f"A.create({{id: '{FAILING_ID}'}})"],
    ids=["read", "write"],
)
def test_members_survive_internal_error(three: Cluster, errors: list[Exception], text: str) -> None:
    """Each member responds with `internal_error` and serves the next query."""
    for host in three.hosts:
        assert_internal_error(host.execute(text))
        assert 2 == host.data("1 + 1")
        assert host.data("A.create({}).id").isdecimal()
    assert ["simulated bug"] * 3 == [str(error).splitlines()[0] for error in errors]


def test_worker_reports_internal_error(three: Cluster, errors: list[Exception]) -> None:
    leader = three.leaders()[-1]
    responses = leader.submit(
        Query(Fql(json.dumps({"query": f"{LONG}\nA({FAILING_ID})!"}).encode()))
    )
    three.pump()
    leader.workers.evaluate()()
    three.pump()
    assert_internal_error(responses[0])
    assert 1 == len(errors)


@pytest.mark.injects("query")
def test_internal_error_before_compilation_is_reported(
    three: Cluster, errors: list[Exception]
) -> None:
    """The receiving member checks whether a query is read-only before it is evaluated."""
    host = three.hosts[0]
    responses = host.submit(Query(Fql(cast("bytes", ["not bytes"]))))
    three.pump()
    assert_internal_error(responses[0])
    assert errors
    assert 2 == host.data("1 + 1")


def no_computer(_: Schema) -> Compute:
    raise AssertionError("no index has a computed field")


class _FailingView(QueryView):
    """A view that simulates a bug that appears only after the query has been evaluated."""

    def effects(self, base: tuple[int, int], leader_term: int) -> Effects:
        raise AssertionError("simulated bug")


def test_internal_error_while_collecting_effects_leaves_no_writes(errors: list[Exception]) -> None:
    engine = QueryEngine(b"k" * 32, b"i" * 24, bytes, errors.append)
    with MemoryKeyValue().read() as reader:
        view = _FailingView(
            reader, EMPTY_SCHEMA, snapshot_ts=7, generate_id=int, computer=no_computer
        )
        query = Query(Fql(b'{"query": "Role.create({ name: \'r\' }).name"}'))
        response, effects = engine.execute_with_effects(query, view, Budget(10_000), (1, 2), 3)
    assert_internal_error(response)
    assert Effects((1, 2), 3, 7, ReadSet()) == effects
    assert ["simulated bug"] == [str(error) for error in errors]


def assert_internal_error(response: object) -> None:
    assert isinstance(response, QueryResponse)
    error = json.loads(response.data)
    assert (500, "internal_error") == (response.http_status, error["code"])
    assert "Nothing was applied" in error["message"]
