"""Tests for leader election: campaigning, voting, and messages that must be ignored.

Safety rules are numbered as in docs/internals/safety.md.
"""

import msgspec
import pytest

from faunadb.errors import Corrupt
from faunadb.raft import Core, bootstrap_cluster, restore
from faunadb.raft.entries import (
    Entry,
    EntryId,
    EntryKind,
    HardState,
    Index,
    MemberId,
    Term,
)
from faunadb.raft.events import (
    EMPTY,
    PeerLost,
    Proposed,
    ReadReady,
    ReadRequested,
    Received,
    Role,
    Tick,
)
from faunadb.raft.log import READY_ENTRIES_MAX
from faunadb.raft.messages import (
    AppendEntries,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    PreVoteRequest,
    PreVoteResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from support.raft.cluster import CONFIG, Cluster, cluster_with_leader, core, nonce_of, peer

ONE, TWO, THREE = MemberId(1), MemberId(2), MemberId(3)


def test_leader_without_quorum_contact_steps_down() -> None:
    """CheckQuorum: an isolated leader steps down and fails its pending reads."""
    cluster = cluster_with_leader()
    cluster.isolate(1)
    cluster.step(1, ReadRequested(7))

    for _ in range(CONFIG.election_ticks + 2 * CONFIG.heartbeat_ticks):
        cluster.tick(1)
        cluster.run_until_idle()

    assert core(cluster, 1).role is Role.FOLLOWER
    assert [ReadReady(7, None)] == cluster.members[1].reads


def test_leader_silent_ticks_counts_time_without_leader() -> None:
    """A former leader counts from stepping down, a follower from the leader's last message."""
    cluster = cluster_with_leader()
    for _ in range(1000):
        cluster.tick_all()
        cluster.run_until_idle()
    assert 0 == core(cluster, 1).leader_silent_ticks
    assert core(cluster, 2).leader_silent_ticks <= CONFIG.heartbeat_ticks

    cluster.isolate(1)
    while core(cluster, 1).role is Role.LEADER:
        cluster.tick(1)
        cluster.run_until_idle()
    before = core(cluster, 1).leader_silent_ticks
    for _ in range(10):
        cluster.tick(1)

    assert (0, 10) == (before, core(cluster, 1).leader_silent_ticks)


def test_sole_voter_with_slow_disk_is_elected() -> None:
    """Each sync takes several ticks. The candidate waits for it instead of campaigning again."""
    cluster = Cluster()
    cluster.bootstrap()
    cluster.tick(1)
    for _ in range(5):
        pending_count = len(cluster.members[1].disk.pending)  # the writes that this sync covers
        for _ in range(3):
            cluster.tick(1)
        cluster.sync(1, pending_count)

    assert core(cluster, 1).role is Role.LEADER
    assert Term(2) == core(cluster, 1).term


def test_candidate_counts_own_vote_only_after_sync() -> None:
    """The sync of an earlier write does not make the vote durable."""
    cluster = cluster_with_leader()
    cluster.step(1, Proposed((b"late",)))
    cluster.run_until_idle(sync=False)
    before = len(cluster.members[2].disk.pending)
    assert before

    cluster.step(2, Received(TimeoutNow(ONE, Term(2)), nonce_of(1)))
    cluster.step(2, Received(VoteResponse(THREE, Term(3), granted=True), nonce_of(3)))
    cluster.sync(2, before)
    assert Role.CANDIDATE is core(cluster, 2).role

    cluster.sync(2)
    assert Role.LEADER is core(cluster, 2).role


def test_member_in_contact_with_leader_ignores_vote_request() -> None:
    """It does not even adopt the term, unless the request is forced (dissertation 4.2.3)."""
    cluster = cluster_with_leader()
    request = VoteRequest(THREE, Term(9), EntryId(Term(2), Index(9)), forced=False)
    for member in (1, 2):
        assert EMPTY is cluster.step(member, Received(request, nonce_of(3)))
        assert core(cluster, member).term == 2

    cluster.step(2, Received(msgspec.structs.replace(request, forced=True), nonce_of(3)))
    assert core(cluster, 2).term == 9


@pytest.mark.parametrize(
    ("term", "index", "granted"), [(1, 9, False), (2, 1, False), (2, 2, True), (3, 1, True)]
)
def test_vote_requires_up_to_date_log(term: int, index: int, granted: bool) -> None:
    """Logs compare by last term, then by index (Raft 5.4.1). The voter's log ends at 2/2."""
    cluster = cluster_with_leader()
    last = EntryId(Term(term), Index(index))

    update = cluster.step(2, Received(VoteRequest(THREE, Term(5), last, forced=True), nonce_of(3)))

    assert granted == update.messages_after_sync[0].message.granted  # type: ignore[union-attr]


def test_pre_vote_changes_no_state() -> None:
    """The member responds without changing its term or writing to disk (etcd #8243)."""
    cluster = cluster_with_leader()
    request = PreVoteRequest(THREE, Term(8), EntryId(Term(8), Index(9)))

    update = cluster.step(2, Received(request, nonce_of(3)))

    assert update.write is None
    assert [PreVoteResponse(TWO, Term(2), Term(8), granted=False)] == [
        outgoing.message for outgoing in update.messages
    ]
    assert core(cluster, 2).term == 2


def test_empty_directory_neither_votes_nor_campaigns() -> None:
    """A member must first sync part of the log (safety rule 23)."""
    cluster = cluster_with_leader()
    cluster.add(4)
    last = EntryId(Term(2), Index(9))
    cluster.step(4, Received(PreVoteRequest(TWO, Term(2), last), nonce_of(2)))
    cluster.step(4, Received(VoteRequest(TWO, Term(3), last, forced=True), nonce_of(2)))
    cluster.step(4, Received(TimeoutNow(TWO, Term(3)), nonce_of(2)))
    cluster.tick_all(5 * CONFIG.election_ticks)
    cluster.sync(4)

    sent = [flight.message for flight in cluster.network if flight.sender == 4]
    assert [
        PreVoteResponse(MemberId(4), Term(0), Term(2), granted=False),
        VoteResponse(MemberId(4), Term(3), granted=False),
    ] == sent
    assert not core(cluster, 4).joined


def test_learner_votes_but_does_not_campaign() -> None:
    """Voting does not depend on the roles in the member's own configuration (safety rule 23)."""
    cluster = cluster_with_leader(2, learners=(3,))
    cluster.step(3, PeerLost(ONE, 0.0))
    cluster.tick_all(CONFIG.election_ticks)
    assert core(cluster, 3).role is Role.LEARNER

    request = VoteRequest(TWO, Term(9), core(cluster, 2).last, forced=False)
    update = cluster.step(3, Received(request, nonce_of(2)))

    assert VoteResponse(THREE, Term(9), granted=True) == update.messages_after_sync[0].message


def test_directory_with_wrong_nonce_does_not_campaign() -> None:
    """Another data directory under a voter's ID has a different log (safety rule 22)."""
    cluster = cluster_with_leader()
    disk = cluster.members[3].disk
    wrong_directory = Core(
        CONFIG,
        THREE,
        nonce_of(3, 9),
        restore(disk.hard_state, None, disk.entries, applied=Index(0)),
    )
    for _ in range(5 * CONFIG.election_ticks):
        wrong_directory.step(Tick(0.0))

    assert wrong_directory.role is Role.FOLLOWER


def test_message_with_wrong_nonce_is_ignored() -> None:
    """The acknowledgement would otherwise count for the lost disk (safety rule 22)."""
    cluster = cluster_with_leader()
    cluster.step(1, Proposed([b"x"]))
    cluster.sync(1)
    ack = AppendResponse(TWO, Term(2), Index(3))

    assert EMPTY is cluster.step(1, Received(ack, nonce_of(2, 1)))
    assert core(cluster, 1).commit == 2

    core(cluster, 1).step(Received(ack, nonce_of(2)))
    assert core(cluster, 1).commit == 3


def test_member_ignores_its_own_messages() -> None:
    cluster = cluster_with_leader()
    ack = AppendResponse(ONE, Term(9), Index(3))

    assert EMPTY is cluster.step(1, Received(ack, nonce_of(1)))


def test_two_leaders_in_one_term_stop() -> None:
    cluster = cluster_with_leader()
    for message in (
        Heartbeat(TWO, Term(2), Index(2), 1, 0),
        AppendEntries(TWO, Term(2), core(cluster, 1).last, Index(2), b""),
    ):
        with pytest.raises(Corrupt, match="both lead term 2"):
            core(cluster, 1).step(Received(message, nonce_of(2)))


def test_removed_member_cannot_depose_leader() -> None:
    """Its responses are ignored even if they carry a higher term."""
    cluster = cluster_with_leader()
    response = HeartbeatResponse(MemberId(9), Term(30), 1, 0)

    assert EMPTY is cluster.step(1, Received(response, nonce_of(9)))
    assert core(cluster, 1).role is Role.LEADER


def test_member_with_large_apply_backlog_does_not_campaign() -> None:
    """As leader, it would have to decode all unapplied entries and hold them in memory."""
    configuration = bootstrap_cluster(peer(1))[1]
    entries = [
        Entry.make(Term(1), Index(n + 2), EntryKind.DATA, b"")
        for n in range(50 * READY_ENTRIES_MAX)
    ]
    last = entries[-1].id
    restored = restore(
        HardState(Term(1), ONE, last.index),
        None,
        (*configuration, *entries),
        applied=Index(0),
        joined=True,
    )
    lagging = Core(CONFIG, ONE, nonce_of(1), restored)
    applied = 0
    while lagging.role is not Role.CANDIDATE:
        update = lagging.step(Tick(0.0))
        if update.committed:
            applied = update.committed[-1].index

    assert last.index - applied <= READY_ENTRIES_MAX


@pytest.mark.parametrize("survivors", [(2, 3), (3, 2), (2, 3, 4, 5), (5, 4, 3, 2), (4, 2, 5, 3)])
def test_simultaneous_campaigns_do_not_split_vote(survivors: tuple[int, ...]) -> None:
    """All pre-votes are sent before any arrives. One member wins without a further tick."""
    cluster = cluster_with_leader(len(survivors) + 1)
    term = core(cluster, 1).term
    cluster.isolate(1)
    for member in survivors:
        cluster.step(member, PeerLost(ONE, 0.0))
        cluster.tick(member)

    cluster.run_until_idle()

    assert (Role.LEADER, term + 1) == (core(cluster, 2).role, core(cluster, 2).term)


def test_yielding_to_candidate_that_cannot_win_costs_one_timeout() -> None:
    """Member 2 receives no messages, and sends a pre-vote whenever member 3 ticks."""
    cluster = cluster_with_leader(5)
    cluster.isolate(1)
    cluster.isolate(2)
    for member in (3, 4, 5):
        cluster.step(member, PeerLost(ONE, 0.0))
    cluster.tick(3)
    pre_vote = PreVoteRequest(TWO, core(cluster, 2).term, core(cluster, 2).last)
    cluster.step(3, Received(pre_vote, nonce_of(2)))
    cluster.run_until_idle()
    role_after_yielding = core(cluster, 3).role

    for _ in range(2 * CONFIG.election_ticks):
        cluster.tick(3)
        cluster.step(3, Received(pre_vote, nonce_of(2)))
        cluster.run_until_idle()

    assert (Role.FOLLOWER, Role.LEADER) == (role_after_yielding, core(cluster, 3).role)


def test_newer_log_without_majority_does_not_block_election() -> None:
    """Member 2 reaches only member 3, and counters each of its pre-votes with its own."""
    cluster = cluster_with_leader(5)
    for behind in ((4, 5), (3, 4, 5)):
        cluster.cut_links |= {(1, member) for member in behind}
        cluster.step(1, Proposed([b"x"]))
        cluster.run_until_idle()
    cluster.isolate(1)
    cluster.cut_links |= {(2, 4), (4, 2), (2, 5), (5, 2)}
    for member in (2, 3, 4, 5):
        cluster.step(member, PeerLost(ONE, 0.0))

    for member in (2, 3):
        cluster.tick(member)
        cluster.run_until_idle()

    assert Role.LEADER is core(cluster, 3).role


def test_losing_peer_other_than_leader_has_no_effect() -> None:
    """Only losing the leader ends a follower's lease. A leader has no lease."""
    cluster = cluster_with_leader()

    assert EMPTY is cluster.step(2, PeerLost(THREE, 0.0))
    assert EMPTY is cluster.step(1, PeerLost(TWO, 0.0))
