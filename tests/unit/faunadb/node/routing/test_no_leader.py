"""Tests, in virtual time, of the queries on a member that is cut off from the leader."""

import pytest

from faunadb.errors import OutcomeUnknown, TooManyPending
from faunadb.node.cluster.readiness import LEADER_SILENT_S_MAX
from faunadb.raft.messages import AppendEntries
from support.node.cluster import Cluster, query
from support.node.helpers import SECONDS, statuses

READ, WRITE = "A.all().count()", "A.create({}).id"
AT_ONCE = SECONDS // 10


@pytest.fixture
def cluster():
    cluster = Cluster(3)
    cluster.elect().data("Collection.create({ name: 'A' })")
    cluster.tick(SECONDS)
    return cluster


def tick_until_no_leader(host):
    """Return the seconds until the member is in the state `no_leader`."""
    began_s = host.cluster.now_s
    for _ in range(5 * SECONDS):
        host.cluster.tick()
        if host.member.readiness.state == "no_leader":
            return host.cluster.now_s - began_s
    raise AssertionError("the member still waits for a leader")


def lose_messages(monkeypatch, host, direction):
    """Drop the member's messages silently, as a partition does."""
    if direction != "inbound":
        monkeypatch.setattr(host, "_send", lambda *_: True)
    if direction != "outbound":
        monkeypatch.setattr(host, "deliver", host.inbox.clear)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("direction", ["inbound", "outbound", "both"])
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_isolated_member_ends_its_queries_and_refuses_new_ones(
    cluster, monkeypatch, role, direction
):
    (leader,) = cluster.leaders()
    victim = leader if role == "leader" else cluster.others(leader)[0]
    lose_messages(monkeypatch, victim, direction)
    write, read = (victim.submit(query(text, timeout_ms=60_000)) for text in (WRITE, READ))

    assert LEADER_SILENT_S_MAX - 0.3 < tick_until_no_leader(victim) < LEADER_SILENT_S_MAX + 1.2
    assert [OutcomeUnknown, TooManyPending] == statuses(write + read)

    write, read = (victim.submit(query(text)) for text in (WRITE, READ))
    cluster.tick(AT_ONCE)
    assert [TooManyPending, TooManyPending] == statuses(write + read)
    assert [None, None] == [refusal.retry_after_s for refusal in write + read]
    assert 0 == victim.member.router.pending_count

    monkeypatch.undo()
    cluster.tick(2 * SECONDS)
    assert victim.data(WRITE)


def test_read_that_waits_for_a_log_entry_ends_too(cluster, monkeypatch):
    (leader,) = cluster.leaders()
    victim = cluster.others(leader)[0]
    receive = victim.member.received

    def drop_entries(nonce, message):
        if not isinstance(message, AppendEntries):
            receive(nonce, message)

    monkeypatch.setattr(victim.member, "received", drop_entries)
    leader.data(WRITE)
    read = victim.submit(query(READ, timeout_ms=60_000))
    cluster.pump()
    assert victim.member.reads.pending

    cluster.isolate(victim)
    tick_until_no_leader(victim)

    assert [TooManyPending] == statuses(read)


def test_isolated_member_serves_reads_within_their_staleness_bound(cluster):
    victim = cluster.others(cluster.leaders()[0])[0]
    assert 0 == victim.data(READ, max_staleness_ms=10_000)
    cluster.isolate(victim)
    tick_until_no_leader(victim)

    within, beyond = (victim.submit(query(READ, max_staleness_ms=ms)) for ms in (10_000, 1000))
    cluster.tick(AT_ONCE)

    assert [200, TooManyPending] == statuses(within + beyond)


def test_queries_are_held_through_an_ordinary_election(cluster):
    (leader,) = cluster.leaders()
    cluster.isolate(leader)
    outcomes = [
        host.submit(query(text)) for host in cluster.others(leader) for text in (WRITE, READ)
    ]

    cluster.elect(after=leader)
    cluster.tick(SECONDS)

    assert [[200]] * 4 == [statuses(each) for each in outcomes]
