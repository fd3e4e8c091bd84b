"""Tests that deleted documents change neither the cost nor the results of later queries."""

from collections.abc import Callable, Iterator
from contextlib import closing, nullcontext
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.query.sliced_reader import SlicedReader
from faunadb.node.requests import Outcome
from faunadb.node.state.reads import LocalReads
from faunadb.store.writes import buffer
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import run_workers, statuses, value
from support.store.memory import MemoryTransaction

# Each query, and its result for the sorted numbers of the live jobs.
READS: dict[str, Callable[[list[int]], object]] = {
    "Job.all().map(.n).toArray()": list,
    "Job.all().count()": len,
    "Job.where(.n % 2 == 0).sum(.n)": lambda live: sum(n for n in live if n % 2 == 0),
    "Job.byN().count()": len,
    "Job.byN().take(3).map(.n).toArray()": lambda live: live[:3],
    "Job.byN().reverse().map(.n).toArray()": lambda live: live[::-1],
}


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Host:
    """A leader whose workers read in blocks, as real ones do."""
    host = Cluster().elect()
    host.data('Collection.create({name: "Job", indexes: {byN: {values: [{field: "n"}]}}})')
    sliced = SimpleNamespace(read=lambda: closing(SlicedReader(host.kv, host.clock)))
    monkeypatch.setattr(host.workers, "_kv", sliced)
    return host


def submit(host: Host, text: str, *, in_worker: bool = False) -> list[Outcome]:
    """Submit a query. If it needs a worker, its job waits for `run_workers`."""
    with patch.object(LocalReads, "_read", side_effect=OverBudget) if in_worker else nullcontext():
        outcomes = host.submit(query(text))
        host.cluster.pump()
    return outcomes


def visited_keys(host: Host, text: str, *, in_worker: bool = False) -> int:
    """Run a query, and return the number of stored keys that were read for it."""
    visited, scan = [], MemoryTransaction.scan

    def counted(*arguments: Any, **options: Any) -> Iterator[tuple[bytes, bytes]]:
        for pair in scan(*arguments, **options):
            visited.append(pair)
            yield pair

    host.state.flush()
    with patch.object(MemoryTransaction, "scan", counted):
        outcomes = submit(host, text, in_worker=in_worker)
        run_workers(host)
    assert [200] == statuses([*outcomes])
    return len(visited)


@pytest.mark.parametrize("in_worker", [False, True])
@pytest.mark.parametrize("text", READS)
def test_cost_of_a_repeated_read_does_not_grow_with_deletions(
    host: Host, text: str, in_worker: bool
) -> None:
    costs = []
    for first, end in [(0, 150), (150, 500)]:
        visited_keys(
            host, f"Set.sequence({first}, {end}).forEach(n => Job.create({{id: n, n: n}}))"
        )
        visited_keys(host, f"Job.where(.n < {end - 50}).forEach(.delete())")
        costs.append(min(visited_keys(host, text, in_worker=in_worker) for _ in range(4)))

    assert costs[1] <= 1.3 * costs[0]


@pytest.mark.parametrize("seed", range(5))
def test_delayed_reads_return_their_own_snapshots(
    host: Host, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """Jobs wait while documents come and go, and while other reads find more dead ranges."""
    monkeypatch.setattr(buffer, "DEAD_RUN_KEYS_MIN", 1)
    random, live, reads = Random(seed), set[int](), []
    for _ in range(80):
        n = random.randrange(12)
        host.data(f"Job.byId({n})!.delete()" if n in live else f"Job.create({{id: {n}, n: {n}}})")
        live ^= {n}
        text = random.choice([*READS])
        reads.append((text, sorted(live), submit(host, text, in_worker=random.random() < 0.5)))
        if random.random() < 0.1:
            random.shuffle(host.workers.jobs)
            run_workers(host)
    run_workers(host)

    for text, snapshot, (outcome,) in reads:
        assert READS[text](snapshot) == value(outcome), text
