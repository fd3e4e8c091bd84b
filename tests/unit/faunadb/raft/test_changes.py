"""Tests for how a leader handles membership change requests.

Safety rules are numbered as in docs/internals/safety.md.
"""

from faunadb.raft.entries import (
    MemberId,
)
from faunadb.raft.events import (
    ChangeOp,
    ChangeRequested,
    PeerLost,
    Proposed,
    ReadRequested,
    Role,
    TransferRequested,
)
from support.raft.cluster import CONFIG, Cluster, cluster_with_leader, core, peer

ONE, TWO = MemberId(1), MemberId(2)


def change_request(
    cluster: Cluster, op: ChangeOp, member: int, outgoing: int = 0
) -> ChangeRequested:
    configuration_id, _ = core(cluster, 1).committed_configuration
    return ChangeRequested(1, op, peer(member), configuration_id, MemberId(outgoing))


def change_error(cluster: Cluster, member: int, event: ChangeRequested) -> str:
    cluster.step(member, event)
    return cluster.members[member].changes[-1].error


def test_new_leader_rejects_change_until_it_commits_in_its_term() -> None:
    """Prevents the known bug in single-server changes (Ongaro, raft-dev, July 2015)."""
    cluster = Cluster()
    cluster.bootstrap()
    cluster.tick(1)
    cluster.sync(1, 1)

    assert "retry shortly" in change_error(
        cluster, 1, change_request(cluster, ChangeOp.ADD_LEARNER, 2)
    )


def test_change_is_rejected_during_leadership_transfer() -> None:
    cluster = cluster_with_leader()
    cluster.step(1, TransferRequested(TWO))

    expected = "leadership is being transferred to member 2"
    assert expected == change_error(cluster, 1, change_request(cluster, ChangeOp.REMOVE, 3))


def test_follower_rejects_change_and_names_leader() -> None:
    cluster = cluster_with_leader()
    event = change_request(cluster, ChangeOp.REMOVE, 3)
    assert change_error(cluster, 2, event) == "member 1 is the leader; send the request to it"

    cluster.step(2, PeerLost(ONE, 0.0))
    assert change_error(cluster, 2, event) == "no leader is known; retry after the election"


def test_swap_rejects_lagging_learner() -> None:
    """A swap has the same catch-up requirement as a promotion (safety rule 22)."""
    cluster = cluster_with_leader(3, learners=(4,))
    cluster.isolate(4)
    cluster.step(1, Proposed([b"x"]))
    cluster.run_until_idle()
    for _ in range(CONFIG.election_ticks):
        cluster.tick(1)
        cluster.run_until_idle()

    expected = "member 4 has not caught up: it lacks 1 entries"
    assert expected == change_error(cluster, 1, change_request(cluster, ChangeOp.SWAP, 4, 3))


def test_change_that_would_lose_quorum_is_rejected() -> None:
    """With 3 down, removing 2 would leave no quorum to commit or to elect a leader."""
    cluster = cluster_with_leader(3)
    cluster.crash(3)
    for _ in range(CONFIG.election_ticks):
        cluster.tick(1)
        cluster.run_until_idle()

    expected = "1 of the 2 voters are unresponsive: [3]"
    assert expected == change_error(cluster, 1, change_request(cluster, ChangeOp.REMOVE, 2))
    cluster.step(1, change_request(cluster, ChangeOp.REMOVE, 3))
    cluster.run_until_idle()
    _, configuration = core(cluster, 1).committed_configuration
    assert (1, 2) == tuple(p.id for p in configuration.all_peers())


def test_reads_do_not_wait_for_removed_member() -> None:
    """The remaining voters confirm the running round, so the next round can start."""
    cluster = cluster_with_leader(2)
    cluster.step(1, ReadRequested(1))
    cluster.step(1, change_request(cluster, ChangeOp.REMOVE, 2))
    cluster.drop(to=2)
    cluster.run_until_idle()
    cluster.step(1, ReadRequested(2))
    cluster.run_until_idle()

    assert [1, 2] == [read.token for read in cluster.members[1].reads if read.index is not None]


def test_leader_outside_configuration_does_not_count_itself() -> None:
    """Committing needs both 2 and 3. The leader's own disk does not count."""
    cluster = cluster_with_leader()
    cluster.step(1, change_request(cluster, ChangeOp.REMOVE, 1))
    cluster.drop(to=3)
    cluster.run_until_idle()

    assert core(cluster, 1).role is Role.LEADER
    assert core(cluster, 1).commit == 2


def test_joint_commit_needs_the_outgoing_voters() -> None:
    """Members 1 and 4 are a majority of {1, 2, 4}, but not of the outgoing {1, 2, 3}."""
    cluster = cluster_with_leader(3, learners=(4,))
    cluster.tick_all(2)
    cluster.run_until_idle()
    before = core(cluster, 1).commit
    cluster.isolate(2)
    cluster.isolate(3)

    cluster.step(1, change_request(cluster, ChangeOp.SWAP, 4, 3))
    cluster.run_until_idle()

    assert before + 1 == core(cluster, 1).synced == core(cluster, 4).synced
    assert before == core(cluster, 1).commit


def test_next_leader_leaves_joint_configuration() -> None:
    """Any leader leaves a committed joint configuration automatically (safety rule 24)."""
    cluster = cluster_with_leader(3, learners=(4,))
    cluster.tick_all(2)
    cluster.run_until_idle()
    cluster.step(1, change_request(cluster, ChangeOp.SWAP, 4, 3))
    cluster.drop(to=3)
    cluster.deliver()  # to 2: joint
    cluster.sync(2)
    cluster.deliver()  # to 4: joint
    cluster.sync(4)
    cluster.crash(1)
    cluster.crash(3)
    cluster.network.clear()
    cluster.restart(3)
    cluster.elect(2)
    cluster.run_until_idle()

    _, configuration = core(cluster, 2).committed_configuration
    assert not configuration.voters_outgoing
    assert (1, 2, 4) == tuple(p.id for p in configuration.all_peers())
