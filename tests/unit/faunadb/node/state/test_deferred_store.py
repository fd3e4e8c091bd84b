"""Tests of applied entries that have not reached the store, and of the reads that see them."""

import errno
from random import Random
from unittest.mock import Mock

import pytest

from faunadb.node.member import FLUSH_AFTER_TICKS
from faunadb.node.state.flush_queue import DEFERRED_BYTES_MAX
from faunadb.store.replicated.metadata import read_metadata
from support.effort import seeds
from support.node.cluster import Cluster, Host, query
from support.node.helpers import run_workers, value

LONG_SUM = "Set.sequence(0, 30000).fold(0, (sum, n) => sum + 0)"  # It needs a worker.
INDEXED = (
    'Collection.create({name: "B", history_days: 1, indexes: {byN: {terms: [{field: ".n"}]},'
    ' sorted: {values: [{field: ".n", order: "desc"}]}}}).name'
)
READS = (
    "B.all().map(doc => [doc.id, doc.n]).toArray()",
    "B.all().reverse().take(3).map(.id).toArray()",
    "B.all().first()?.id",
    "B.byN(1).map(.id).toArray()",
    "B.sorted().map(.n).toArray()",
    "B.byId(7)?.n",
    'Collection.byName("B")!.history_days',
)


def stored_index(host: Host) -> int:
    with host.kv.read() as reader:
        return read_metadata(reader).applied_index


def settled(host: Host) -> int:
    """Wait until the store has every entry, and return its index."""
    host.data("A.create({n: 0}).n")
    host.cluster.tick(FLUSH_AFTER_TICKS)
    assert host.state.applied == stored_index(host)
    return stored_index(host)


@pytest.mark.slow
def test_reads_after_each_write_cause_no_store_transaction(three: Cluster) -> None:
    (leader,) = three.leaders()
    leader.data("A.create({id: 77, n: 0}).n")
    stored: list[set[int]] = [set() for _ in three.hosts]
    for n in range(2 * FLUSH_AFTER_TICKS):
        leader.data(f"A.byId(77)!.update({{n: {n}}}).n")
        three.tick(2)
        for host, indexes in zip(three.hosts, stored, strict=True):
            assert n == host.data("A.byId(77)!.n")
            indexes.add(stored_index(host))

    assert all(4 <= len(indexes) <= 6 for indexes in stored), stored


def test_failed_flush_is_not_retried_although_its_caller_survives(
    one: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A status request can start a flush outside the driver."""
    before = settled(one)
    one.data("A.create({n: 1}).n")
    with monkeypatch.context() as patch:
        patch.setattr(one.kv, "write", Mock(side_effect=OSError(errno.EIO, "the commit failed")))
        with pytest.raises(OSError, match="the commit failed"):
            one.state.start_flush()

    with pytest.raises(OSError, match="the commit failed"):
        one.cluster.tick(FLUSH_AFTER_TICKS)

    assert before == stored_index(one)


def test_sleeping_member_stores_a_write_after_the_delay(one: Host) -> None:
    before = settled(one)
    one.data("A.create({n: 1}).n")
    sleeps = []
    while stored_index(one) == before:
        sleeps.append(one.member.ticks_until_due)
        one.member.tick(sleeps[-1])
        one.cluster.pump()

    assert FLUSH_AFTER_TICKS == sum(sleeps)
    assert len(sleeps) < FLUSH_AFTER_TICKS // 2


@pytest.mark.parametrize("is_read", [False, True])
def test_large_backlog_is_not_deferred(one: Host, *, is_read: bool) -> None:
    settled(one)
    for _ in range(2):
        text = Random(0).randbytes(DEFERRED_BYTES_MAX // 2).hex()[: DEFERRED_BYTES_MAX - 9000]
        one.data(f'A.create({{text: "{text}", more: "{text[::-1][:8000]}"}}).id')
    assert one.state.unstored.is_due

    if is_read:
        one.data("A.byId(1).exists()")
    else:
        one.member.tick()

    assert one.state.applied == stored_index(one)


def test_worker_sees_entries_that_were_deferred(one: Host) -> None:
    settled(one)
    one.data("A.create({id: 1, n: 7}).n")
    outcomes = one.submit(query(f"{LONG_SUM} + (A.byId(1)?.n ?? 0)"))
    one.cluster.pump()
    assert one.workers.jobs

    run_workers(one)

    assert [7] == [value(outcome) for outcome in outcomes]


def test_store_waits_for_a_slow_checkpoint_without_spinning(one: Host) -> None:
    """Writes are still acknowledged, and only a worker waits for them (safety rule 16)."""
    before, one.is_disk_behind = settled(one), True
    one.data("A.create({id: 1, n: 7}).n")
    outcomes = one.submit(query(f"{LONG_SUM} + A.byId(1)!.n"))
    one.cluster.tick(3 * FLUSH_AFTER_TICKS)
    one.data("A.create({id: 2, n: 8}).n")

    assert 8 == one.data("A.byId(2)!.n")
    assert (before, False) == (stored_index(one), one.member.has_backlog)
    assert not one.workers.jobs
    one.is_disk_behind = False
    one.cluster.tick()
    run_workers(one)
    assert [7] == [value(outcome) for outcome in outcomes]


def test_deferred_write_into_a_dead_range_is_found(one: Host) -> None:
    one.data("Set.sequence(1, 60).forEach(n => A.create({id: n.toString()}))")
    one.data("A.all().forEach(doc => doc.delete())")
    one.cluster.tick(FLUSH_AFTER_TICKS)
    assert 0 == one.data("A.all().count()")
    assert one.state.dead_ranges.at(2**62)

    one.data("A.create({id: 30}).id")

    assert 1 == one.data("A.all().count()")
    assert one.state.applied > stored_index(one)


def test_schema_change_without_an_audit_record_is_stored_before_a_read(
    one: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The step that completes an index build is such a change."""
    one.data("A.all().count()")
    monkeypatch.setattr("faunadb.node.state.applied.is_routine", lambda _: True)
    one.data(INDEXED)

    assert 0 == one.data("B.byN(1).count()")


def random_write(rng: Random) -> str:
    doc_id, n = rng.randrange(1, 12), rng.randrange(3)
    return rng.choice(
        [
            f"B.byId({doc_id})?.update({{n: {n}}}) ?? B.create({{id: {doc_id}, n: {n}}})",
            f"B.byId({doc_id})?.replace({{n: {n}}}) ?? B.create({{id: {doc_id}, n: {n}}})",
            f"B.byId({doc_id})?.delete()",
            f"B.byN({n}).forEach(doc => doc.update({{n: {(n + 1) % 3}}}))",
        ]
        * 4
        + [f"B.definition.update({{history_days: {n + 1}}}).name"]
    )


@pytest.mark.parametrize("seed", seeds(1, 4))
def test_reads_agree_with_and_without_a_flush(three: Cluster, seed: int) -> None:
    rng, (leader,) = Random(seed), three.leaders()
    flushing, deferring = three.others(leader)
    leader.data(INDEXED)
    deferred_count = 0
    for _ in range(60):
        leader.data(random_write(rng))
        three.tick(rng.choice((1, 1, 1, 20)))
        flushing.state.flush()
        for read in rng.sample(READS, rng.randrange(3)):
            assert flushing.data(read) == deferring.data(read), read
            deferred_count += deferring.state.applied > stored_index(deferring)

    assert deferred_count > 20
