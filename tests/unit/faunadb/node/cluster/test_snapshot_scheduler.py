"""Voters take their snapshots one at a time, and nobody waits for ever (SAFETY 21)."""

import pytest

from faunadb.node.cluster.snapshot_scheduler import NOTICE_S, SERVED, WAIT_S_MAX, Stage, Turns
from faunadb.raft.entries import MemberId
from support.node import Cluster, Host

SECONDS = 100  # in ticks


def all_due(size: int) -> Cluster:
    cluster = Cluster(size)
    cluster.elect()
    for host in cluster.hosts:
        host.snapshots.stage = Stage.DUE
    return cluster


def taking_soon(cluster: Cluster) -> list[Host]:
    cluster.tick(6 * SECONDS)
    return [host for host in cluster.hosts if host.snapshots.stage is Stage.TAKING]


@pytest.mark.parametrize("size", [1, 3, 5])
@pytest.mark.parametrize("afterwards", [Stage.IDLE, Stage.DUE])
def test_voters_take_snapshots_one_at_a_time(size: int, afterwards: Stage) -> None:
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
    turns, served = Turns(MemberId(1)), []
    for now_s in (0.0, NOTICE_S, WAIT_S_MAX - 1, WAIT_S_MAX):
        turns.shown(MemberId(2), SERVED, now_s)
        served.append(SERVED == turns.ticket(Stage.DUE, now_s))

    assert [False, False, False, True] == served
