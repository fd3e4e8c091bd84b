"""Tests for ReadIndex: the leader confirms its leadership, and followers request an index."""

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
)
from faunadb.raft.messages import (
    Heartbeat,
    HeartbeatResponse,
    PreVoteResponse,
    ReadRequest,
    ReadResponse,
    VoteResponse,
)
from support.raft.cluster import (
    CONFIG,
    Cluster,
    cluster_with_leader,
    core,
    nonce_of,
    own_term_committed,
)

ONE, TWO, THREE = MemberId(1), MemberId(2), MemberId(3)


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


def test_follower_read_fails_after_election_timeout() -> None:
    cluster = cluster_with_leader()
    cluster.tick(2)
    cluster.step(2, ReadRequested(5))
    heartbeat = Heartbeat(ONE, Term(2), Index(2), 1, 0)
    for _ in range(CONFIG.election_ticks + 2 * CONFIG.heartbeat_ticks):
        cluster.step(2, Received(heartbeat, nonce_of(1)))
        cluster.tick(2)

    assert [ReadReady(5, None)] == cluster.members[2].reads
    attempts = [f.message for f in cluster.network if isinstance(f.message, ReadRequest)]
    rounds = [attempt.round for attempt in attempts]
    assert rounds == sorted(set(rounds)), "each attempt has a fresh number"
    assert len(rounds) > 2


def test_response_to_previous_process_confirms_nothing() -> None:
    """Each process starts numbering its requests at a random value."""
    cluster = cluster_with_leader()
    heartbeat = Heartbeat(ONE, Term(2), Index(2), 0, 0)
    rounds = []
    for jitter in (0.1, 0.2):
        cluster.crash(2)
        cluster.restart(2)
        cluster.tick(2, jitter)
        cluster.step(2, Received(heartbeat, nonce_of(1)))
        update = cluster.step(2, ReadRequested(1))
        request = update.messages[0].message
        assert isinstance(request, ReadRequest)
        rounds.append(request.round)

    late = ReadResponse(ONE, Term(2), rounds[0], Index(1))
    cluster.step(2, Received(late, nonce_of(1)))
    assert not cluster.members[2].reads

    response = ReadResponse(ONE, Term(2), rounds[1], Index(2))
    cluster.step(2, Received(response, nonce_of(1)))
    assert [ReadReady(1, Index(2))] == cluster.members[2].reads


def test_follower_batches_concurrent_reads() -> None:
    cluster = cluster_with_leader()
    cluster.tick(2)
    for token in (1, 2, 3):
        cluster.step(2, ReadRequested(token))
    assert len(cluster.network) == 1

    cluster.run_until_idle()

    assert [ReadReady(token, Index(2)) for token in (1, 2, 3)] == cluster.members[2].reads


@pytest.mark.parametrize("term", [1, 2])
def test_non_leader_rejects_read_request(term: int) -> None:
    """A sender from an earlier term gets the rejection too, so it can look for the leader."""
    cluster = cluster_with_leader()

    update = cluster.step(3, Received(ReadRequest(TWO, Term(term), 7), nonce_of(2)))

    assert ReadResponse(THREE, Term(2), 7, None) == update.messages[0].message


def test_read_response_from_non_leader_is_ignored() -> None:
    cluster = cluster_with_leader()
    cluster.tick(2)
    cluster.step(2, ReadRequested(1))

    cluster.step(2, Received(ReadResponse(THREE, Term(2), 1, Index(1)), nonce_of(3)))

    assert not cluster.members[2].reads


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
