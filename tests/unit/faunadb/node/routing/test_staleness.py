"""Tests of bounded-staleness reads on an in-memory cluster with virtual time."""

import random

import pytest

from faunadb.errors import TooManyPending
from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.member import TICK_S
from faunadb.node.requests import Outcome
from faunadb.node.routing.staleness import RENEW_FOR_S
from support.effort import seeds
from support.node.cluster import Cluster, Host, query
from support.node.helpers import SECONDS, statuses, value

READ = "Counter.byId(1)!.n"


def start() -> tuple[Cluster, Host, Host]:
    cluster = Cluster(3)
    leader = cluster.elect()
    leader.data('Collection.create({name: "Counter"})')
    leader.data('Counter.create({id: "1", n: 0})')
    cluster.tick(10)
    return cluster, leader, cluster.others(leader)[0]


def response(host: Host, text: str, **options: int) -> QueryResponse:
    outcome = host.execute(text, **options)
    assert isinstance(outcome, QueryResponse), outcome
    return outcome


def test_isolated_member_serves_reads_until_the_bound_and_then_fails_them() -> None:
    cluster, leader, follower = start()
    follower.data(READ, max_staleness_ms=2000)
    cluster.isolate(follower)
    leader.data("Counter.byId(1)!.update({n: 1})")
    cluster.tick(SECONDS)

    assert 0 == follower.data(READ, max_staleness_ms=2000)
    refused = [follower.submit(query(READ, max_staleness_ms=ms)) for ms in (0, 500)]
    cluster.tick(SECONDS + 1)
    refused.append(follower.submit(query(READ, max_staleness_ms=2000)))
    cluster.tick(6 * SECONDS)

    assert [[TooManyPending]] * 3 == [statuses(outcomes) for outcomes in refused]
    assert "cannot prove that its data is at most 2000 ms old" in str(refused[2][0])


def test_age_of_a_read_point_counts_from_its_request() -> None:
    cluster, _, follower = start()
    first = follower.submit(query(READ, max_staleness_ms=1000))
    follower.member.end_batch()
    cluster.now_s += 0.9  # the leader's response is delayed
    for host in cluster.hosts:
        host.member.router.read_points.stale.is_renewing = False
    cluster.pump()
    cluster.isolate(follower)
    cluster.now_s += 0.2
    second = follower.submit(query(READ, max_staleness_ms=1000))
    cluster.pump()

    assert ([200], []) == (statuses(first), second)


def test_read_waits_for_the_clients_last_transaction() -> None:
    cluster, leader, follower = start()
    follower.data(READ, max_staleness_ms=60_000)
    cluster.isolate(follower)
    written = response(leader, "Counter.byId(1)!.update({n: 1})").txn_ts
    outcomes = follower.submit(query(READ, max_staleness_ms=60_000, last_txn_ts=written))
    cluster.tick(10)
    assert [] == outcomes
    cluster.heal()
    cluster.tick(SECONDS)

    assert [1] == [value(outcome) for outcome in outcomes]


@pytest.mark.slow
def test_client_that_alternates_between_members_never_waits_for_the_leader() -> None:
    cluster, leader, _ = start()
    followers = cluster.others(leader)
    for follower in followers:
        follower.data(READ, max_staleness_ms=1000)
        cluster.tick(13)
    seen = 0
    for step in range(300):
        ts = response(followers[step % 2], READ, max_staleness_ms=1000, last_txn_ts=seen).txn_ts
        assert ts >= seen
        seen = ts
        cluster.tick()

    assert [150, 150] == [each.member.router.read_points.stale.served_total for each in followers]


def test_renewal_ends_after_the_last_read() -> None:
    cluster, leader, follower = start()
    follower.data(READ, max_staleness_ms=4000)
    cluster.tick(10 * SECONDS)
    follower.data(READ, max_staleness_ms=4000)
    assert 1 == follower.member.router.read_points.stale.served_total
    cluster.now_s += RENEW_FOR_S
    cluster.tick(10)

    assert not follower.member.router.read_points.stale.is_renewing
    assert not leader.member.router.read_points.stale.is_renewing


def test_expired_document_disappears_within_the_bound_on_an_idle_cluster() -> None:
    cluster, leader, follower = start()
    leader.data('Counter.create({id: "2", ttl: Time.now().add(3, "seconds")})')
    exists = "Counter.byId(2).exists()"
    assert follower.data(exists, max_staleness_ms=1000)
    cluster.tick(4 * SECONDS + 1)

    assert not follower.data(exists, max_staleness_ms=1000)
    assert 1 == follower.member.router.read_points.stale.served_total


def test_write_with_a_bound_reads_current_data() -> None:
    _, leader, follower = start()
    follower.data(READ, max_staleness_ms=60_000)
    leader.data("Counter.byId(1)!.update({n: 1})")

    increment = f"Counter.byId(1)!.update({{n: {READ} + 1}}).n"
    assert 2 == follower.data(increment, max_staleness_ms=60_000)


@pytest.mark.parametrize("seed", seeds(1, 4))
def test_no_read_misses_a_write_older_than_its_bound_despite_partitions(seed: int) -> None:
    cluster, _, _ = start()
    rng = random.Random(seed)
    acknowledged = [(0.0, 0)]  # the time and the value of each write
    stale: list[bool] = []

    def on_write(outcome: Outcome) -> None:
        if isinstance(outcome, QueryResponse):
            acknowledged.append((cluster.now_s, int(outcome.data)))

    def read(host: Host, bound_ms: int) -> None:
        oldest_s = cluster.now_s - bound_ms / 1000 - TICK_S / 2
        required = max(n for at_s, n in acknowledged if at_s < oldest_s or not n)
        newest = max(n for _, n in acknowledged)

        def on_read(outcome: Outcome) -> None:
            if isinstance(outcome, QueryResponse):
                assert int(outcome.data) >= required
                stale.append(int(outcome.data) < newest)

        host.member.router.submit(Call(query(READ, max_staleness_ms=bound_ms), on_read))

    for step in range(240):
        if step % 40 == 0:
            cluster.heal()
        if step % 40 == 10:
            cluster.isolate(rng.choice(cluster.hosts))
        increment = query(f"Counter.byId(1)!.update({{n: {READ} + 1}}).n")
        rng.choice(cluster.hosts).member.router.submit(Call(increment, on_write))
        for host in cluster.hosts:
            read(host, rng.choice([100, 300, 1000]))
        cluster.tick(7)

    assert any(stale), "no read was stale, so the bound was not exercised"
