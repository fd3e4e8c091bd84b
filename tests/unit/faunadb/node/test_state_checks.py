"""Tests of how members react to mismatches and to different state hashes (safety rule 18)."""

import pytest
from msgspec.structs import replace

from faunadb.errors import Corrupt
from faunadb.model.codec import HashPoint
from faunadb.node.coordinator import HASH_EVERY_TICKS
from faunadb.node.requests import Caller
from faunadb.node.state.recent_mismatches import DocumentReport
from faunadb.store.keyspace import keys
from faunadb.store.replicated.metadata import metadata_pair
from support.node import Cluster, Host
from support.node.helpers import SECONDS

SHOP = Caller(path=("shop",))
WITHDRAW = "let a = Account(500)!\na.update({balance: a.balance - 30}).balance"
ACCOUNT = keys.document_prefix(1, 1024, 500)


def start(size: int = 3) -> Host:
    leader = Cluster(size).elect()
    leader.cluster.tick(3 * SECONDS)
    return leader


def diverge(host: Host) -> None:
    """Give a member the state hash of another history."""
    host.state.flush()
    with host.kv.write() as writer:
        writer.put_many([metadata_pair(replace(host.state.record, state_hash=b"x" * 16))])
    host.state.reopen(host.kv)


def compare(leader: Host) -> None:
    leader.member.leadership.propose(HashPoint())
    leader.cluster.tick(SECONDS)


def differing(host: Host) -> set[int]:
    return {*host.member.coordinator.checks.differing}


def test_new_members_are_confirmed_promptly_and_then_leave_the_log_alone() -> None:
    leader = start()
    last = leader.member.core.last

    leader.cluster.tick(10 * SECONDS)

    assert all(host.snapshots.is_confirmed for host in leader.cluster.hosts)
    assert last == leader.member.core.last
    assert 13 * SECONDS < HASH_EVERY_TICKS


@pytest.mark.parametrize("is_leader_stale", [True, False])
def test_write_on_a_stale_document_is_reported_and_scrubbed_everywhere(
    *, is_leader_stale: bool
) -> None:
    leader = start()
    cluster, followers = leader.cluster, leader.cluster.others(leader)
    leader.data('Database.create({name: "shop"})')
    leader.data('Collection.create({name: "Account"})', caller=SHOP)
    leader.data("Account.create({id: 500, balance: 100})", caller=SHOP)
    leader.data("Account(500)!.update({balance: 0})", caller=SHOP)
    cluster.tick(SECONDS)
    with (leader if is_leader_stale else followers[0]).kv.write() as writer:
        new, old = [key for key, _ in writer.scan(ACCOUNT, keys.after(ACCOUNT))]
        writer.delete_many([new])

    assert (70 if is_leader_stale else -30) == leader.data(WITHDRAW, caller=SHOP)
    written = leader.member.core.last.index
    cluster.tick(SECONDS)

    versions = map(keys.key_ts, (old, new) if is_leader_stale else (new, old))
    expected = (DocumentReport("shop/Account(500)", *versions),)
    reported = {
        host.id: [each.documents for each in host.state.mismatches.latest]
        for host in cluster.hosts
        if host.state.mismatches.total
    }
    assert {host.id: [expected] for host in followers[: 1 + is_leader_stale]} == reported
    assert all(ACCOUNT in host.snapshots.verified for host in cluster.hosts)
    assert written + 1 == leader.member.core.last.index, "one hash point"


@pytest.mark.parametrize("is_leader", [True, False])
def test_member_that_differs_from_the_majority_stops_after_the_others_have_noticed(
    *, is_leader: bool
) -> None:
    leader = start()
    odd = leader if is_leader else leader.cluster.others(leader)[0]
    diverge(odd)
    healthy = leader.cluster.others(odd)

    with pytest.raises(Corrupt, match=f"diverged: .* {healthy[0].id}, {healthy[1].id} agree"):
        compare(leader)

    for host in healthy:
        host.deliver()
        host.member.coordinator.checks.tick()
        assert {odd.id} == differing(host)


def test_diverged_member_and_its_copies_never_stop_a_healthy_one() -> None:
    leader = start()
    healthy, copy = leader.cluster.others(leader)
    diverge(leader)
    diverge(copy)
    copy.snapshots.is_confirmed = False

    compare(leader)
    compare(leader)

    assert not copy.snapshots.is_confirmed
    assert {leader.id, copy.id} == differing(healthy)
    assert {healthy.id} == differing(leader)


def test_two_members_that_differ_only_alert() -> None:
    leader = start(2)
    (follower,) = leader.cluster.others(leader)
    diverge(follower)

    compare(leader)

    assert ({follower.id}, {leader.id}) == (differing(leader), differing(follower))
