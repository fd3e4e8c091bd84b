"""Tests for ReadIndex: the leader confirms its leadership, and other members fail a read."""

import pytest

from faunadb.raft.entries import (
    Index,
    MemberId,
    Term,
)
from faunadb.raft.events import (
    ReadReady,
    ReadRequested,
    Received,
    Role,
    Update,
)
from faunadb.raft.messages import (
    Heartbeat,
    HeartbeatResponse,
    PreVoteResponse,
    VoteResponse,
)
from faunadb.raft.reads import START_ROUND_MAX
from support.raft.cluster import (
    CONFIG,
    Cluster,
    cluster_with_leader,
    core,
    nonce_of,
    own_term_committed,
)

TWO = MemberId(2)


def start_read(cluster: Cluster, token: int) -> int:
    """Request a read on member 1, and return the number of the round that it starts."""
    sent = [outgoing.message for outgoing in cluster.step(1, ReadRequested(token)).messages]
    rounds = {message.round for message in sent if isinstance(message, Heartbeat)}
    assert 1 == len(rounds), "the read must start one round"
    return rounds.pop()


def respond(cluster: Cluster, term: int, round_: int) -> None:
    """Deliver a heartbeat response from member 2 to member 1."""
    cluster.step(1, Received(HeartbeatResponse(TWO, Term(term), round_, 0), nonce_of(2)))


def restart_leader(cluster: Cluster, jitter: float) -> None:
    """Restart member 1 and elect it again. `jitter` is the random number of its first tick."""
    cluster.crash(1)
    cluster.restart(1)
    cluster.tick(1, jitter)
    cluster.elect(1)
    cluster.run_until_idle()


def test_rounds_go_to_one_quorum_until_the_next_heartbeat() -> None:
    cluster = cluster_with_leader()
    sent_counts = []
    for token in range(3 * CONFIG.heartbeat_ticks):
        sent_counts.append(len(cluster.step(1, ReadRequested(token)).messages))
        cluster.run_until_idle()
        cluster.tick(1)
        cluster.run_until_idle()

    assert [2, *[1] * (CONFIG.heartbeat_ticks - 1)] * 3 == sent_counts


def test_late_or_duplicate_response_does_not_confirm_later_read() -> None:
    """Every attempt has its own number (etcd #20418)."""
    cluster = cluster_with_leader()
    cluster.step(1, ReadRequested(1))
    response = HeartbeatResponse(TWO, Term(2), 1, 0)
    cluster.step(1, Received(response, nonce_of(2)))
    assert [ReadReady(1, Index(2))] == cluster.members[1].reads

    cluster.step(1, ReadRequested(2))
    for _ in range(3):
        cluster.step(1, Received(response, nonce_of(2)))

    assert [ReadReady(1, Index(2))] == cluster.members[1].reads


def test_each_round_has_a_new_number() -> None:
    cluster = cluster_with_leader()
    rounds = []
    for token in (1, 2, 3):
        rounds.append(start_read(cluster, token))
        respond(cluster, 2, rounds[-1])

    assert sorted(set(rounds)) == rounds
    assert [ReadReady(token, Index(2)) for token in (1, 2, 3)] == cluster.members[1].reads


def test_response_to_previous_process_confirms_nothing() -> None:
    """The response is from an earlier term, even if both processes use the same round number."""
    cluster = cluster_with_leader()
    previous_round = start_read(cluster, 1)
    cluster.network.clear()
    restart_leader(cluster, 0.0)
    assert previous_round == start_read(cluster, 2)

    respond(cluster, 2, previous_round)
    assert not cluster.members[1].reads

    respond(cluster, 3, previous_round)
    assert [ReadReady(2, Index(3))] == cluster.members[1].reads


def test_process_starts_from_a_random_round() -> None:
    cluster = cluster_with_leader()

    restart_leader(cluster, 0.5)

    assert start_read(cluster, 1) > START_ROUND_MAX // 2


@pytest.mark.parametrize("member", [2, 4], ids=["follower", "learner"])
def test_read_fails_immediately_on_a_member_that_is_not_the_leader(member: int) -> None:
    cluster = cluster_with_leader(learners=(4,))
    assert 1 == core(cluster, member).leader

    update = cluster.step(member, ReadRequested(5))

    assert Update(reads_ready=(ReadReady(5, None),)) == update


def test_deposed_leader_fails_running_waiting_and_later_reads() -> None:
    cluster = cluster_with_leader()
    round_ = start_read(cluster, 1)
    cluster.step(1, ReadRequested(2))

    cluster.step(1, Received(Heartbeat(TWO, Term(3), Index(2), 0, 0), nonce_of(2)))
    cluster.step(1, ReadRequested(3))
    respond(cluster, 2, round_)

    assert [ReadReady(token, None) for token in (1, 2, 3)] == cluster.members[1].reads


def test_leader_expires_reads_it_cannot_serve() -> None:
    """The leader is in contact with a quorum, but its first entry does not commit."""
    cluster = Cluster.with_voters(3)
    while core(cluster, 1).role is not Role.PRE_CANDIDATE:
        cluster.tick(1)
    pre_vote = PreVoteResponse(TWO, Term(1), Term(1), granted=True)
    cluster.step(1, Received(pre_vote, nonce_of(2)))
    cluster.sync(1)
    cluster.step(1, Received(VoteResponse(TWO, Term(2), granted=True), nonce_of(2)))
    cluster.step(1, ReadRequested(1))
    for _ in range(2 * CONFIG.election_ticks):
        cluster.network.clear()
        cluster.tick(1)
        for flight in list(cluster.network):
            if isinstance(flight.message, Heartbeat):
                response = HeartbeatResponse(flight.to, Term(2), flight.message.round, 0)
                cluster.step(1, Received(response, nonce_of(flight.to)))

    assert core(cluster, 1).role is Role.LEADER
    assert not own_term_committed(core(cluster, 1))
    assert [ReadReady(1, None)] == cluster.members[1].reads
