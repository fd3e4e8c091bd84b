"""Volumes that were rolled back, and messages that no correct member sends (safety rule 22)."""

import contextlib
import copy
import random

import pytest

from faunadb.errors import Corrupt, Malformed
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryId,
    EntryKind,
    Index,
    MemberId,
    SnapshotMeta,
    Term,
    encode_configuration,
    join_entries,
)
from faunadb.raft.events import Persisted, Proposed, Received, Tick
from faunadb.raft.messages import (
    AppendEntries,
    AppendResponse,
    Heartbeat,
    InstallSnapshot,
    Message,
    TimeoutNow,
    VoteResponse,
    decode_message,
    encode_message,
)
from support.effort import examples
from support.raft.cluster import Cluster, Disk, cluster_with_leader, core, nonce_of, peer

ONE, TWO = MemberId(1), MemberId(2)


def write(cluster: Cluster, leader: int, count: int = 1) -> None:
    cluster.step(leader, Proposed([b"from %d" % leader] * count))
    cluster.run_until_idle()


def send_heartbeats(cluster: Cluster, leader: int) -> None:
    for _ in range(2 * cluster.config.heartbeat_ticks):
        cluster.tick(leader)
        cluster.run_until_idle()


def roll_back(cluster: Cluster, member: int, disk: Disk) -> None:
    cluster.members[member].disk = disk
    cluster.crash(member)
    cluster.restart(member)


@pytest.mark.parametrize("member", [3, 4], ids=["voter", "learner"])
def test_rolled_back_member_stops_at_the_next_heartbeat(member: int) -> None:
    cluster = cluster_with_leader(3, learners=(4,))
    old = copy.deepcopy(cluster.members[member].disk)
    write(cluster, 1)
    roll_back(cluster, member, old)

    with pytest.raises(Corrupt, match=r"^rolled-back: "):
        send_heartbeats(cluster, 1)


def test_rolled_back_member_does_not_commit_entries_that_had_been_replaced() -> None:
    """Its log is long enough, but ends with entries from its own time as leader."""
    cluster = cluster_with_leader()
    cluster.isolate(1)
    write(cluster, 1, count=10)
    old = copy.deepcopy(cluster.members[1].disk)
    cluster.elect(2)
    cluster.heal()
    send_heartbeats(cluster, 2)
    assert core(cluster, 2).commit == core(cluster, 1).commit
    roll_back(cluster, 1, old)
    send_heartbeats(cluster, 2)
    assert core(cluster, 1).commit < core(cluster, 2).commit

    with pytest.raises(Corrupt, match=r"^rolled-back: "):
        write(cluster, 2)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("seed", range(8))
def test_no_earlier_message_makes_a_healthy_member_stop(seed: int) -> None:
    """Every message may be delivered again at any later time, also after a power loss."""
    rng, cluster, leader = random.Random(seed), cluster_with_leader(), 1
    sent = []
    for _ in range(40):
        follower = rng.choice([member for member in (1, 2, 3) if member != leader])
        cluster.step(leader, Proposed([b"x"]))
        for _ in range(cluster.config.heartbeat_ticks):
            cluster.tick(leader)
        for _ in range(rng.randrange(30)):
            cluster.sync(rng.choice((1, 2, 3)), 1)
            if cluster.network:
                sent.append(cluster.network[position := rng.randrange(len(cluster.network))])
                cluster.deliver(position)
        cluster.crash(follower, rng.randrange(2))
        cluster.restart(follower)
        cluster.network += rng.sample(sent, min(len(sent), 20))
        if rng.random() < 0.2:
            send_heartbeats(cluster, leader)
            cluster.elect(leader := follower)

    assert core(cluster, leader).commit > 20


def test_heartbeat_for_a_replaced_directory_is_no_evidence() -> None:
    """A learner without a recorded nonce may come back empty, and a heartbeat may be late."""
    cluster = cluster_with_leader()
    cluster.add(4, generation=1)
    first = join_entries(cluster.members[1].disk.entries[:1])
    append = AppendEntries(ONE, Term(2), EntryId(Term(0), Index(0)), Index(0), first)
    cluster.step(4, Received(append, nonce_of(1)))
    cluster.sync(4)
    cluster.step(4, Received(Heartbeat(ONE, Term(2), Index(2), 1, 0), nonce_of(1)))

    assert 0 == core(cluster, 4).commit


def test_leader_that_lacks_committed_entries_stops_without_blaming_a_volume() -> None:
    """Two of three volumes were rolled back, and those two have elected a leader."""
    cluster = cluster_with_leader()
    acknowledgement = AppendResponse(TWO, Term(2), Index(99))

    with pytest.raises(Corrupt, match=r"^conflicting-log: "):
        core(cluster, 1).step(Received(acknowledgement, nonce_of(2)))


def test_follower_stops_if_the_leader_has_other_committed_entries() -> None:
    cluster = cluster_with_leader()
    entries = [Entry.make(Term(3), Index(index), EntryKind.NOOP, b"") for index in (2, 3)]
    append = AppendEntries(
        ONE, Term(3), EntryId(Term(1), Index(1)), Index(1), join_entries(entries)
    )

    with pytest.raises(Corrupt, match=r"^conflicting-log: "):
        core(cluster, 2).step(Received(append, nonce_of(1)))


def arbitrary_message(rng: random.Random, term: Term) -> Message:
    def entry_id() -> EntryId:
        return EntryId(Term(rng.randint(0, term)), Index(rng.randrange(6)))

    def configuration() -> Configuration:
        voters, outgoing = (rng.sample((1, 2, 3), rng.randrange(3)) for _ in range(2))
        return Configuration(tuple(map(peer, voters)), tuple(map(peer, outgoing)), (), MemberId(3))

    sender, index, prev = MemberId(rng.randint(1, 3)), Index(rng.randrange(8)), entry_id()
    terms = sorted(rng.randint(prev.term, term) for _ in range(rng.randrange(4)))
    kind, payload = rng.choice(
        [(EntryKind.DATA, b"x"), (EntryKind.CONFIGURATION, encode_configuration(configuration()))]
    )
    entries = [
        Entry.make(Term(each), Index(number), kind, payload)
        for number, each in enumerate(terms, prev.index + 1)
    ]
    messages: list[Message] = [
        AppendEntries(sender, term, prev, index, join_entries(entries)),
        AppendResponse(sender, term, index, rng.random() < 0.5, entry_id()),
        Heartbeat(sender, term, index, 1, 0),
        InstallSnapshot(sender, term, SnapshotMeta(prev, configuration(), entry_id())),
        TimeoutNow(sender, term),
        VoteResponse(sender, term, granted=True),
    ]
    return rng.choice(messages)


def test_no_message_from_a_peer_fails_an_assertion() -> None:
    rng = random.Random(1)
    for _ in range(examples(300)):
        target = core(cluster_with_leader(), rng.randint(1, 2))
        with contextlib.suppress(Corrupt):
            for _ in range(20):
                raw = encode_message(arbitrary_message(rng, Term(target.term + rng.randrange(2))))
                with contextlib.suppress(Malformed):
                    message = decode_message(raw)
                    for event in (Received(message, nonce_of(message.sender)), Tick(0.0)):
                        if (pending := target.step(event).write) is not None:
                            target.step(Persisted(pending.token))
