"""A query on which the language itself breaks is refused, and every member lives on."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import cast

import pytest

from faunadb.fql.runtime.budget import Budget
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import EMPTY_SCHEMA, Schema
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.request import Query
from faunadb.store.effects import Effects, ReadSet
from faunadb.store.index_entries import Compute
from faunadb.store.transaction import QueryView
from support.node import Cluster
from support.store.memory import MemoryKeyValue, MemoryTransaction

UNLUCKY = "7304123"
LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"


class _Brittle(MemoryTransaction):
    """Stands for a mistake that no other test has found: one document cannot be looked at."""

    def get(self, key: bytes) -> bytes | None:
        assert int(UNLUCKY).to_bytes(8, "big") not in key, "a mistake"
        return super().get(key)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        assert int(UNLUCKY).to_bytes(8, "big") not in start, "a mistake"
        return super().scan(start, end, reverse=reverse)


class _BrittleKeyValue(MemoryKeyValue):
    @contextmanager
    def read(self) -> Iterator[MemoryTransaction]:
        yield _Brittle(self.pairs)


@pytest.fixture
def faults() -> list[Exception]:
    return []


@pytest.fixture
def three(faults: list[Exception]) -> Cluster:
    cluster = Cluster(3, make_kv=lambda _: _BrittleKeyValue(), broke=faults.append)
    cluster.elect().data('Collection.create({name: "A"})')
    return cluster


@pytest.mark.parametrize(
    "text",
    [f"A.byId('{UNLUCKY}').exists()", f"A.create({{id: '{UNLUCKY}'}})"],
    ids=["read", "write"],
)
def test_the_members_live(three: Cluster, faults: list[Exception], text: str) -> None:
    """Whoever is asked says that it is the database's fault, and answers the next query."""
    for host in three.hosts:
        refused(host.ask(text))
        assert 2 == host.data("1 + 1")
        assert host.data("A.create({}).id").isdecimal()
    assert ["a mistake"] * 3 == [str(fault).splitlines()[0] for fault in faults]


def test_long_ones_too(three: Cluster, faults: list[Exception]) -> None:
    """A worker refuses it in the same words."""
    leader = three.leaders()[-1]
    answers = leader.submit(Query(json.dumps({"query": f"{LONG}\nA({UNLUCKY})!"}).encode()))
    three.pump()
    leader.workers.evaluate()()
    three.pump()
    refused(answers[0])
    assert 1 == len(faults)


def test_before_it_is_even_compiled(three: Cluster, faults: list[Exception]) -> None:
    """The member that takes a query looks whether it only reads, before anybody evaluates it."""
    host = three.hosts[0]
    answers = host.submit(Query(cast("bytes", ["what no decoder expects"])))
    three.pump()
    refused(answers[0])
    assert faults
    assert 2 == host.data("1 + 1")


def no_computer(_: Schema) -> Compute:
    raise AssertionError("no index has a computed field")


class _BrittleView(QueryView):
    """Stands for a mistake that shows only when a query is done."""

    def effects(self, base: tuple[int, int], leader_term: int) -> Effects:
        raise AssertionError("a mistake")


def test_what_a_query_leaves_behind(faults: list[Exception]) -> None:
    """Nothing, where it cannot be told: a leader has nothing to append."""
    language = QueryEngine(b"k" * 32, b"i" * 24, bytes, faults.append)
    with MemoryKeyValue().read() as reader:
        view = _BrittleView(
            reader, EMPTY_SCHEMA, snapshot_ts=7, generate_id=int, computer=no_computer
        )
        query = Query(b'{"query": "Role.create({ name: \'r\' }).name"}')
        answer, effects = language.execute_with_effects(query, view, Budget(10_000), (1, 2), 3)
    refused(answer)
    assert Effects((1, 2), 3, 7, ReadSet()) == effects
    assert ["a mistake"] == [str(fault) for fault in faults]


def refused(answer: object) -> None:
    assert isinstance(answer, QueryResponse)
    error = json.loads(answer.data)
    assert (500, "internal_error") == (answer.http_status, error["code"])
    assert "Nothing was applied" in error["message"]
