"""Tests that a member syncs state before reporting it, and tests for stalled disks."""

from itertools import combinations_with_replacement

import msgspec
import pytest

from faunadb.raft.entries import (
    EntryId,
    HardState,
    Index,
    MemberId,
    Term,
)
from faunadb.raft.events import (
    EMPTY,
    DiskState,
    Persisted,
    Proposed,
    Received,
    Role,
    Token,
)
from faunadb.raft.messages import (
    VoteRequest,
    VoteResponse,
)
from faunadb.raft.timing import LARGE_WRITE_BYTES
from support.raft.cluster import CONFIG, Cluster, cluster_with_leader, core, nonce_of

ONE, TWO, THREE = MemberId(1), MemberId(2), MemberId(3)


def test_term_and_vote_are_written_together_before_response() -> None:
    """With separate writes, a crash between them allows a second vote (hashicorp/raft #661)."""
    cluster = Cluster.with_voters(3)
    request = VoteRequest(TWO, Term(2), EntryId(Term(1), Index(1)), forced=False)

    update = core(cluster, 1).step(Received(request, nonce_of(2)))

    assert update.write is not None
    assert HardState(Term(2), TWO, Index(1)) == update.write.hard_state
    assert not update.messages
    assert VoteResponse(ONE, Term(2), granted=True) == update.messages_after_sync[0].message


def test_vote_survives_restart() -> None:
    """A vote that is not persisted can be granted twice (PySyncObj #84, #201)."""
    cluster = Cluster.with_voters(3)
    last = EntryId(Term(1), Index(1))
    two = VoteRequest(TWO, Term(2), last, forced=False)
    cluster.step(1, Received(two, nonce_of(2)))
    cluster.sync(1)
    cluster.crash(1)
    cluster.restart(1)
    cluster.network.clear()

    three = msgspec.structs.replace(two, sender=THREE)
    cluster.step(1, Received(three, nonce_of(3)))
    cluster.step(1, Received(two, nonce_of(2)))

    sent = [(flight.to, flight.message) for flight in cluster.network]
    assert [
        (THREE, VoteResponse(ONE, Term(2), granted=False)),
        (TWO, VoteResponse(ONE, Term(2), granted=True)),
    ] == sent


def test_repeated_full_cluster_restarts_lose_no_committed_entry() -> None:
    cluster = cluster_with_leader()
    for round_ in range(100):
        for member in (1, 2, 3):
            if core(cluster, member).role is Role.LEADER:
                cluster.step(member, Proposed([b"%d" % round_]))
        for _ in range(round_ % 7):
            if cluster.network:
                cluster.deliver()
            cluster.sync(1 + round_ % 3)
        for member in (1, 2, 3):
            cluster.crash(member, survived_count=round_ % 2)
            cluster.restart(member)
        cluster.network.clear()
        while not any(m.core.role is Role.LEADER for m in cluster.members.values()):
            cluster.tick_all()
            cluster.run_until_idle()

    assert len(cluster.applied_entries) > 100


def test_single_member_commits_only_after_its_own_sync() -> None:
    """Acknowledging before the sync loses writes (etcd #14370)."""
    cluster = Cluster()
    cluster.bootstrap()
    cluster.tick(1)
    cluster.run_until_idle()

    update = cluster.step(1, Proposed([b"x"]))
    assert update.write is not None
    assert not update.committed
    assert core(cluster, 1).commit == 2

    cluster.sync(1)
    assert core(cluster, 1).commit == 3


def test_completion_with_unknown_token_is_ignored() -> None:
    """A token from an earlier process or another term matches no pending write."""
    cluster = cluster_with_leader()
    cluster.step(1, Proposed([b"x"]))
    token = cluster.members[1].disk.pending[0][0].token

    for unknown_token in (Token(Term(1), token.sequence), Token(token.term, token.sequence + 9)):
        assert EMPTY is core(cluster, 1).step(Persisted(unknown_token))

    assert core(cluster, 1).synced == 2


def test_leader_with_stalled_disk_is_replaced() -> None:
    """Otherwise it keeps leading while nothing commits (hashicorp/raft #503, etcd #13527)."""
    cluster = cluster_with_leader()
    cluster.manual_sync.add(1)
    cluster.step(1, Proposed([b"x"]))

    for tick in range(2 * CONFIG.election_ticks):
        cluster.step(1, DiskState(tick))
        cluster.tick_all()
        cluster.run_until_idle()

    assert core(cluster, 1).role is Role.FOLLOWER
    leaders = [m for m in (2, 3) if core(cluster, m).role is Role.LEADER]
    assert len(leaders) == 1
    cluster.step(leaders[0], Proposed([b"y"]))
    cluster.run_until_idle()
    assert core(cluster, leaders[0]).commit == core(cluster, leaders[0]).last.index


@pytest.mark.parametrize("voters", [2, 3, 4, 5])
def test_leader_steps_down_for_its_disk_only_if_a_quorum_is_faster(voters: int) -> None:
    """Each follower's disk is fast or as slow as the leader's, or the follower is down."""
    for states in combinations_with_replacement(("fast", "slow", "down"), voters - 1):
        cluster = cluster_with_leader(voters)
        for member, state in enumerate(states, 2):
            if state == "down":
                cluster.crash(member)
        if 2 * states.count("down") >= voters:
            continue  # CheckQuorum deposes this leader.
        slow = [1, *(member for member, state in enumerate(states, 2) if state == "slow")]

        for tick in range(3 * CONFIG.election_ticks):
            for member in slow:
                cluster.step(member, DiskState(tick))
            cluster.tick_all()
            cluster.run_until_idle()

        has_faster_quorum = 2 * states.count("fast") > voters
        assert has_faster_quorum == (core(cluster, 1).role is Role.FOLLOWER), states


@pytest.mark.parametrize(("slow", "timeouts"), [({1}, 1), ({1, 2}, 4), ({1, 2, 3}, 4)])
def test_leader_gets_longer_for_a_large_entry_until_a_quorum_has_synced_it(
    slow: set[int], timeouts: int
) -> None:
    """The followers report no stall, as when they are still receiving the entry."""
    cluster = cluster_with_leader()
    cluster.manual_sync.update(slow)
    cluster.step(1, Proposed([bytes(LARGE_WRITE_BYTES)]))

    for tick in range(timeouts * CONFIG.election_ticks):
        cluster.step(1, DiskState(tick))
        cluster.tick_all()
        cluster.run_until_idle()
    assert core(cluster, 1).role is Role.LEADER
    cluster.step(1, DiskState(timeouts * CONFIG.election_ticks))

    assert core(cluster, 1).role is Role.FOLLOWER


@pytest.mark.parametrize(("size", "timeouts"), [(1, 1), (LARGE_WRITE_BYTES, 3)])
def test_leader_waits_longer_for_followers_that_apply_a_large_entry(
    size: int, timeouts: int
) -> None:
    cluster = cluster_with_leader()
    cluster.step(1, Proposed([bytes(size)]))
    cluster.run_until_idle()
    cluster.isolate(1)

    cluster.tick_all(timeouts * CONFIG.election_ticks - CONFIG.heartbeat_ticks)
    assert core(cluster, 1).role is Role.LEADER
    cluster.tick_all(3 * CONFIG.heartbeat_ticks)

    assert core(cluster, 1).role is not Role.LEADER


def test_candidate_does_not_time_out_while_it_syncs_its_vote() -> None:
    cluster = Cluster.with_voters(3)
    cluster.manual_sync.add(1)

    for _ in range(10 * CONFIG.election_ticks):
        cluster.tick(1)
        cluster.run_until_idle()
    cluster.manual_sync.clear()
    cluster.run_until_idle()

    assert (Role.LEADER, 2) == (core(cluster, 1).role, core(cluster, 1).term)


def test_member_whose_disk_hangs_grants_no_pre_vote() -> None:
    """Otherwise it lets a second candidate split the votes of the members that can sync."""
    cluster = Cluster.with_voters(3)
    cluster.crash(3)
    cluster.step(2, DiskState(CONFIG.election_ticks))

    for _ in range(3 * CONFIG.election_ticks):
        cluster.tick(1)
        cluster.run_until_idle()

    assert 1 == core(cluster, 1).term


def test_sole_voter_keeps_leading_with_stalled_disk() -> None:
    cluster = Cluster()
    cluster.bootstrap()
    cluster.tick(1)
    cluster.run_until_idle()

    cluster.step(1, DiskState(1000))

    assert core(cluster, 1).role is Role.LEADER
