"""Tests for leadership transfer."""

from faunadb.raft.entries import (
    MemberId,
)
from faunadb.raft.events import (
    EMPTY,
    DiskState,
    Proposed,
    Role,
    TransferRequested,
)
from faunadb.raft.messages import (
    TimeoutNow,
)
from support.raft.cluster import CONFIG, Cluster, cluster_with_leader, core

TWO = MemberId(2)


def test_transfer_requires_another_voter() -> None:
    """A transfer to a learner, a non-member or the leader itself has no effect."""
    cluster = cluster_with_leader(2, learners=(3,))
    for to in (1, 3, 9):
        assert EMPTY is cluster.step(1, TransferRequested(MemberId(to)))
    assert EMPTY is cluster.step(2, TransferRequested())
    assert core(cluster, 1).transferring_to == 0

    single = Cluster()
    single.bootstrap()
    single.tick(1)
    single.run_until_idle()
    assert EMPTY is single.step(1, TransferRequested())


def test_transfer_waits_until_target_has_caught_up() -> None:
    cluster = cluster_with_leader()
    cluster.step(1, Proposed([b"x"]))
    cluster.step(1, TransferRequested(TWO))
    assert not [f for f in cluster.network if isinstance(f.message, TimeoutNow)]

    cluster.run_until_idle()

    assert core(cluster, 2).role is Role.LEADER
    assert core(cluster, 2).term == 3


def test_transfer_skips_stalled_and_unresponsive_voters() -> None:
    cluster = cluster_with_leader(5)
    cluster.isolate(2)
    cluster.step(3, DiskState(99))
    for _ in range(CONFIG.election_ticks):
        cluster.tick(1)
        cluster.run_until_idle()

    cluster.step(1, TransferRequested())

    assert core(cluster, 1).transferring_to == 4
