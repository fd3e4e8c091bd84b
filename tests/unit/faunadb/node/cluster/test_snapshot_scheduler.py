"""Voters take their snapshots one at a time, and nobody waits for ever (SAFETY 21)."""

import pytest

from faunadb.node.cluster.snapshot_scheduler import (
    COMPACT_EVERY_BYTES,
    GRANTED,
    PROPAGATION_S,
    WAIT_S_MAX,
    SnapshotScheduler,
    SnapshotStage,
)
from faunadb.raft.entries import MemberId
from support.node import Cluster, Host
from support.node.helpers import SECONDS


def all_due(size: int) -> Cluster:
    cluster = Cluster(size)
    cluster.elect()
    for host in cluster.hosts:
        host.snapshots.stage = SnapshotStage.DUE
    return cluster


def taking_soon(cluster: Cluster) -> list[Host]:
    cluster.tick(6 * SECONDS)
    return [host for host in cluster.hosts if host.snapshots.stage is SnapshotStage.TAKING]


@pytest.mark.parametrize("size", [1, 3, 5])
@pytest.mark.parametrize("afterwards", [SnapshotStage.IDLE, SnapshotStage.DUE])
def test_voters_take_snapshots_one_at_a_time(size: int, afterwards: SnapshotStage) -> None:
    """Whose copy failed, and is due again, comes after all who wait."""
    cluster, order = all_due(size), []
    for _ in range(size):
        taking = taking_soon(cluster)
        assert 1 == len(taking)
        order += taking
        taking[0].snapshots.stage = afterwards

    assert cluster.hosts == order


def test_the_turn_of_who_is_gone_passes_on() -> None:
    cluster = all_due(3)
    (first,) = taking_soon(cluster)
    cluster.isolate(first)

    assert cluster.hosts[:2] == taking_soon(cluster)


def test_nobody_waits_for_ever_behind_a_copy_that_hangs() -> None:
    turns, served = SnapshotScheduler(MemberId(1)), []
    for now_s in (0.0, PROPAGATION_S, WAIT_S_MAX - 1, WAIT_S_MAX):
        turns.record_ticket(MemberId(2), GRANTED, now_s)
        served.append(GRANTED == turns.ticket(SnapshotStage.DUE, now_s))

    assert [False, False, False, True] == served


def test_who_applies_much_does_not_wait_to_cut_its_log(one: Host) -> None:
    """It asks with the next tick what may leave memory, and once."""
    before = one.snapshots.ticks
    for _ in range(COMPACT_EVERY_BYTES // 60_000 + 1):
        one.data(f'A.create({{big: "{"y" * 60_000}"}}).id')
    one.cluster.tick(3)

    assert before + 1 == one.snapshots.ticks
