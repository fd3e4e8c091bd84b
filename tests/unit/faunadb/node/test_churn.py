"""Tests that deleted documents change neither the cost nor the results of later queries."""

from collections.abc import Callable, Iterator
from contextlib import closing, nullcontext
from copy import deepcopy
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import msgspec
import pytest

from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.query.sliced_reader import SlicedReader
from faunadb.node.requests import Outcome
from faunadb.node.state.reads import LocalReads
from faunadb.store.writes import buffer
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, run_workers, statuses, value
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
LONG_WRITE = "Set.sequence(0, 5000).count()\nLog.create({})\n"  # It always needs a worker.


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Host:
    """A leader whose workers read in blocks, as real ones do."""
    host = Cluster().elect()
    host.data('Collection.create({name: "Job", indexes: {byN: {values: [{field: "n"}]}}})')
    host.data('Collection.create({name: "Log"})')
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


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("start", "in_worker"),
    [("", False), ("", True), ("Log.create({})\n", False), (LONG_WRITE, True)],
    ids=["short read", "long read", "short write", "long write"],
)
@pytest.mark.parametrize("text", READS)
def test_cost_of_a_repeated_query_does_not_grow_with_deletions(
    host: Host, start: str, text: str, in_worker: bool
) -> None:
    costs = []
    for first, end in [(0, 150), (150, 500)]:
        visited_keys(
            host, f"Set.sequence({first}, {end}).forEach(n => Job.create({{id: n, n: n}}))"
        )
        visited_keys(host, f"Job.where(.n < {end - 50}).forEach(.delete())")
        costs.append(min(visited_keys(host, start + text, in_worker=in_worker) for _ in range(4)))

    assert costs[1] <= 1.3 * costs[0]


def test_new_leader_skips_deletions_before_its_first_write() -> None:
    """Consumers that poll an empty queue write nothing."""
    cluster = Cluster(3)
    old = cluster.elect()
    old.data('Collection.create({name: "Job"})')
    visited_keys(old, "Set.sequence(0, 200).forEach(n => Job.create({id: n}))")
    visited_keys(old, "Job.all().forEach(.delete())")
    cluster.isolate(old)
    new, poll = (
        cluster.elect(after=old),
        "Set.sequence(0, 5000).count()\nJob.all().first()?.delete()",
    )

    first, second = (visited_keys(new, poll, in_worker=True) for _ in range(2))

    assert second < first / 10


@pytest.mark.sampled(1)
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


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(5))
def test_dead_ranges_never_change_what_a_long_write_sees(
    host: Host, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """A worker's snapshot can be older or newer than the ranges that were sent with its job."""
    monkeypatch.setattr(buffer, "DEAD_RUN_KEYS_MIN", 1)
    random, scan = Random(seed), "Job.all().map(.id).toArray()"

    def change() -> None:
        n, ttl = random.randrange(4), random.choice(["null", 'Time.now().add(1, "second")'])
        if random.random() < 0.5:
            create = f"Job.create({{id: {n}, ttl: {ttl}}})"
            submit(host, f"if (Job.byId({n}).exists()) Job.byId({n})!.delete() else {create}")
        elif not host.log.stalled:
            host.cluster.tick(SECONDS)
        submit(host, f"if (false) Log.create({{}})\n{scan}")  # It finds ranges at the tip.

    def stall(*, is_stalled: bool) -> None:
        for each in host.cluster.hosts:
            each.log.stalled = is_stalled
        host.cluster.pump()

    for _ in range(40):
        stall(is_stalled=random.random() < 0.5)
        change()
        submit(host, LONG_WRITE + scan)
        job, done = host.workers.jobs.pop()
        if random.random() < 0.5:
            change()
        sent = deepcopy(job.known_dead)
        change()
        host.state.flush()
        results: list[Any] = []
        for known in (None, sent):
            host.workers.jobs.append(
                (msgspec.structs.replace(job, known_dead=known), results.append)
            )
        run_workers(host)

        assert results[0].response.data == results[1].response.data
        done(results[1])
        stall(is_stalled=False)
        run_workers(host)
