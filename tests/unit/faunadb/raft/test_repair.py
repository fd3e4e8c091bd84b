"""Tests for members without a state, and for the permission to delete a state."""

import pytest

from faunadb.raft.entries import MemberId
from faunadb.raft.events import (
    ChangeOp,
    ChangeRequested,
    DiscardRequested,
    Proposed,
    Received,
    Role,
    TransferRequested,
)
from faunadb.raft.messages import Heartbeat, HeartbeatResponse, TimeoutNow
from support.raft.cluster import CONFIG, Cluster, cluster_with_leader, core, nonce_of, peer


def run(cluster: Cluster, ticks: int = 3 * CONFIG.heartbeat_ticks) -> None:
    for _ in range(ticks):
        cluster.tick_all()
        cluster.run_until_idle()


def write(cluster: Cluster, count: int = 1, leader: int = 1) -> None:
    for _ in range(count):
        cluster.step(leader, Proposed([b"data"]))
        cluster.run_until_idle()


def with_damaged_member(voters: int = 3, *, learners: tuple[int, ...] = ()) -> Cluster:
    """Return a cluster in which the last member has compacted its log and lost its state."""
    cluster = cluster_with_leader(voters, learners=learners)
    write(cluster, 3)
    cluster.take_snapshot(max(cluster.members))
    cluster.damage(max(cluster.members))
    run(cluster)
    return cluster


def repair(cluster: Cluster, member: int) -> None:
    """Wait for a leader, and check that its snapshot brings `member` up to date."""
    run(cluster, 5 * CONFIG.election_ticks)
    (leader,) = [m.id for m in cluster.members.values() if m.up and m.core.role is Role.LEADER]
    cluster.send_snapshot(leader)
    cluster.install(member)
    write(cluster, leader=leader)
    run(cluster)
    assert core(cluster, leader).commit == cluster.members[member].applied_through
    assert not cluster.members[leader].snapshot_requests


def change(cluster: Cluster, op: ChangeOp, member: int) -> str:
    expected = core(cluster, 1).committed_configuration.id
    cluster.step(1, ChangeRequested(1, op, peer(member), expected))
    cluster.run_until_idle()
    return cluster.members[1].changes.pop().error


def test_member_without_state_acknowledges_entries_but_does_not_apply_them() -> None:
    cluster = with_damaged_member()
    cluster.crash(2)
    applied = cluster.members[3].applied_through
    write(cluster, 2)
    assert applied + 2 == core(cluster, 1).commit == core(cluster, 3).commit
    assert applied == cluster.members[3].applied_through
    assert not core(cluster, 3).storage.may_compact


def test_leader_sends_one_snapshot_for_a_missing_state() -> None:
    cluster = with_damaged_member()
    assert [3] == [request.to for request in cluster.members[1].snapshot_requests]
    cluster.send_snapshot(1)
    run(cluster)  # The member is still installing.
    assert not cluster.members[1].snapshot_requests


def test_installation_keeps_the_acknowledged_entries_after_the_snapshot() -> None:
    cluster = with_damaged_member()
    cluster.take_snapshot(1, keep_count=9)
    cluster.crash(2)
    write(cluster, 8)
    cluster.evict(3)
    last = core(cluster, 3).last
    assert core(cluster, 3).base.index > cluster.members[3].applied_through
    cluster.send_snapshot(1)
    cluster.install(3)
    assert last == core(cluster, 3).last
    assert last.index == cluster.members[3].applied_through


def test_installation_waits_until_the_kept_log_is_durable() -> None:
    cluster = with_damaged_member()
    cluster.manual_sync.add(3)
    write(cluster)
    cluster.send_snapshot(1)
    assert not cluster.members[3].install
    cluster.sync(3)
    assert cluster.members[3].install


def test_snapshot_from_before_the_start_of_the_log_is_ignored() -> None:
    cluster = cluster_with_leader()
    old = cluster.snapshot_meta(1)
    write(cluster, 3)
    cluster.take_snapshot(3)
    cluster.damage(3)
    cluster.deliver_snapshot(old, cluster.members[1], 3)
    assert core(cluster, 3).installing is None


def test_next_leader_repairs_the_member_if_the_sender_dies() -> None:
    cluster = with_damaged_member()
    assert cluster.members[1].snapshot_requests
    cluster.crash(1)
    repair(cluster, 3)  # Member 2 needs the vote of member 3.


def test_member_is_repaired_after_a_crash_of_all_members() -> None:
    cluster = with_damaged_member()
    cluster.send_snapshot(1)
    for member in cluster.members:
        cluster.crash(member)
        cluster.restart(member)
    repair(cluster, 3)


def test_damaged_voter_with_the_newest_log_blocks_the_election_until_the_leader_returns() -> None:
    cluster = with_damaged_member()
    cluster.isolate(2)
    write(cluster)
    committed = core(cluster, 1).commit
    cluster.crash(1)
    cluster.heal()
    run(cluster, 10 * CONFIG.election_ticks)
    assert {2: 1} == cluster.leaders
    assert core(cluster, 3).storage.blocks_election
    cluster.restart(1)
    repair(cluster, 3)
    assert not core(cluster, 3).storage.blocks_election
    assert committed in cluster.members[2].applied


def test_member_without_state_does_not_accept_leadership() -> None:
    cluster = with_damaged_member(2)
    for target in (0, 2):
        cluster.step(1, TransferRequested(MemberId(target)))
        assert not core(cluster, 1).transferring_to
    cluster.step(2, Received(TimeoutNow(MemberId(1), core(cluster, 1).term), nonce_of(1)))
    assert Role.FOLLOWER is core(cluster, 2).role


def test_learner_without_state_is_not_promoted() -> None:
    cluster = with_damaged_member(learners=(4,))
    assert "has no intact state" in change(cluster, ChangeOp.PROMOTE, 4)
    repair(cluster, 4)
    assert "" == change(cluster, ChangeOp.PROMOTE, 4)


def test_intact_voter_is_not_removed_if_a_majority_needs_its_state() -> None:
    cluster = with_damaged_member()
    assert "have no intact state: [3]" in change(cluster, ChangeOp.REMOVE, 2)
    assert "" == change(cluster, ChangeOp.REMOVE, 3)


# ---------------------------------------------------------------- deleting the old state first


@pytest.mark.parametrize(
    ("voters", "down", "damaged", "is_granted"),
    [
        (2, (), (), False),
        (3, (), (), True),
        (3, (), (2,), True),
        (3, (3,), (), False),
        (3, (), (3,), False),
        (5, (3,), (), True),
        (5, (3,), (4,), False),
    ],
)
def test_discard_needs_a_majority_of_other_intact_states(
    voters: int, down: tuple[int, ...], damaged: tuple[int, ...], *, is_granted: bool
) -> None:
    cluster = cluster_with_leader(voters)
    run(cluster)  # These reports precede the request, so they do not count.
    for member in down:
        cluster.crash(member)
    for member in damaged:
        cluster.damage(member)
    cluster.step(2, DiscardRequested(7))
    run(cluster, 2 * CONFIG.election_ticks)
    assert ([2] if is_granted else []) == cluster.discards


def test_simultaneous_requests_are_granted_one_after_the_other() -> None:
    cluster = cluster_with_leader()
    for member in (2, 3):
        cluster.step(member, DiscardRequested(7))
    run(cluster, 2 * CONFIG.election_ticks)
    assert [2] == cluster.discards
    cluster.send_snapshot(1)
    cluster.install(2)
    run(cluster)
    assert [2, 3] == cluster.discards


def test_discard_waits_until_the_other_logs_reach_the_state() -> None:
    cluster = cluster_with_leader()
    cluster.manual_sync.add(3)
    write(cluster)
    cluster.step(2, DiscardRequested(7))
    run(cluster, 2 * CONFIG.election_ticks)
    assert not cluster.discards
    cluster.manual_sync.clear()
    run(cluster)
    assert [2] == cluster.discards


def grant_in_flight(cluster: Cluster) -> Heartbeat:
    """Run until the leader sends a grant to member 2, and drop all messages."""
    while True:
        cluster.tick(1)
        for flight in cluster.network:
            if isinstance(flight.message, Heartbeat) and flight.message.discard_granted:
                cluster.drop()
                return flight.message
        cluster.run_until_idle()


@pytest.mark.parametrize("event", ["restart", "election"])
def test_grant_is_void_in_another_process_or_term(event: str) -> None:
    cluster = cluster_with_leader()
    cluster.step(2, DiscardRequested(7))
    grant = grant_in_flight(cluster)
    if event == "restart":
        cluster.crash(2)
        cluster.restart(2)
        cluster.step(2, DiscardRequested(8))
    else:
        cluster.crash(1)
        cluster.elect(3)
    cluster.step(2, Received(grant, nonce_of(1)))
    assert not cluster.discards


def test_report_from_before_the_request_does_not_end_a_grant() -> None:
    cluster = cluster_with_leader()
    term, state = core(cluster, 1).term, core(cluster, 1)._s
    early, late = state.reads.begin(), state.reads.begin()
    # The member received the later heartbeat first, and made its request between the two.
    request = HeartbeatResponse(MemberId(2), term, early, 0, discard_request=7)
    cluster.step(1, Received(request, nonce_of(2)))
    cluster.cut_links.add((1, 2))
    grant_in_flight(cluster)
    cluster.step(1, Received(HeartbeatResponse(MemberId(2), term, late, 0), nonce_of(2)))
    assert not core(cluster, 1).progress()[0].has_state


# ---------------------------------------------------------------- the log that others need


def test_all_members_learn_which_entries_an_absent_member_needs() -> None:
    cluster = cluster_with_leader(5)
    acknowledged = core(cluster, 5).last.index
    cluster.crash(5)
    write(cluster, 3)
    run(cluster)
    assert (
        acknowledged
        == core(cluster, 1).storage.log_needed_after
        == core(cluster, 2).storage.log_needed_after
    )
    cluster.crash(1)
    cluster.elect(2)
    run(cluster)
    assert (
        acknowledged
        == core(cluster, 2).storage.log_needed_after
        == core(cluster, 3).storage.log_needed_after
    )
    cluster.restart(1)
    cluster.restart(5)
    run(cluster)
    assert core(cluster, 2).commit == core(cluster, 3).storage.log_needed_after


def test_all_members_keep_the_log_until_a_snapshot_has_arrived() -> None:
    """The next leader needs it to continue that snapshot."""
    cluster = with_damaged_member()
    started = core(cluster, 1).commit
    write(cluster, 3)
    run(cluster)
    assert core(cluster, 2).storage.log_needed_after <= started

    repair(cluster, 3)

    assert core(cluster, 2).commit == core(cluster, 2).storage.log_needed_after
