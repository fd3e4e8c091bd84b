"""Tests for members that are woken only for their deadlines and for events, in virtual time."""

from collections import Counter
from collections.abc import Callable

import pytest

from faunadb.node.call import Call
from faunadb.node.member import SLEEP_TICKS_MAX, TICK_S
from faunadb.node.ticker import OVERDUE_TICKS_MAX, Ticker
from faunadb.raft.events import Role
from faunadb.raft.state import CoreConfig
from support.node.cluster import Cluster, Host, query

HEARTBEAT_TICKS, ELECTION_TICKS = CoreConfig().heartbeat_ticks, CoreConfig().election_ticks


class SleepingCluster:
    """Runs `cluster` as the driver does. `timer_wakeups` counts the expired timers by member."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.tickers = {host: Ticker(host.member, cluster.now_s) for host in cluster.hosts}
        self.timer_wakeups = Counter[Host]()

    def run(self, ticks: int, until: Callable[[], object] = lambda: False) -> int:
        """Let `ticks` pass, or fewer if `until` becomes true, and return how many did."""
        for passed in range(ticks):
            if until():
                return passed
            self.cluster.now_s += TICK_S
            now_s = self.cluster.now_s
            due = [
                h for h, ticker in self.tickers.items() if ticker.deadline_s < now_s + TICK_S / 2
            ]
            self.timer_wakeups.update(due)
            while due:
                for host in due:
                    self.tickers[host].catch_up(now_s)
                    host.deliver()
                    host.sync()
                    host.member.end_batch()
                due = [host for host in self.tickers if host.is_busy]
        return ticks


def test_idle_leader_wakes_for_heartbeats_and_followers_need_no_timer(three: Cluster) -> None:
    sleeping = SleepingCluster(three)
    sleeping.run(200)  # New members first compare their hashes.
    sleeping.timer_wakeups.clear()

    sleeping.run(100 * HEARTBEAT_TICKS)

    assert {three.leaders()[0]: 100} == sleeping.timer_wakeups


@pytest.mark.parametrize("phase", range(HEARTBEAT_TICKS))
def test_sleeping_followers_replace_a_silent_leader_within_the_timeout(
    three: Cluster, phase: int
) -> None:
    sleeping = SleepingCluster(three)
    sleeping.run(100 + phase)
    del sleeping.tickers[three.leaders()[0]]
    followers = [host.member.core for host in sleeping.tickers]

    ticks = sleeping.run(1000, lambda: any(core.role is not Role.FOLLOWER for core in followers))

    assert ELECTION_TICKS - HEARTBEAT_TICKS <= ticks <= 2 * ELECTION_TICKS


def test_write_is_stored_without_waiting_for_a_heartbeat(three: Cluster) -> None:
    leader = three.leaders()[0]
    sleeping = SleepingCluster(three)
    sleeping.run(100)
    leader.data('Collection.create({ name: "Item" })')

    sleeping.run(HEARTBEAT_TICKS // 2)

    assert leader.member.core.commit == leader.member.state.stored


@pytest.mark.parametrize("text", ["Item.create({})", "Item.byId(1)"])
def test_single_request_leaves_no_timer_behind(three: Cluster, text: str) -> None:
    leader = three.leaders()[0]
    leader.data('Collection.create({ name: "Item" })')
    SleepingCluster(three).run(200)
    while leader.member.ticks_until_due < HEARTBEAT_TICKS:
        for host in three.hosts:
            host.member.tick()
        three.pump()
    outcomes: list[object] = []

    leader.member.router.submit(Call(query(text), outcomes.append))
    leader.member.end_batch()
    assert leader.member.ticks_until_due > 1
    three.pump()

    assert outcomes
    assert 1 not in [host.member.ticks_until_due for host in three.hosts]


def test_member_does_not_sleep_while_a_query_waits_to_be_sent(three: Cluster) -> None:
    """Its retry would otherwise be late, which prolongs the pause of a leadership transfer."""
    SleepingCluster(three).run(200)
    leader = three.leaders()[0]
    follower = next(host for host in three.hosts if host is not leader).member
    follower.router.submit(Call(query("Collection.create({ name: 'Item' })"), lambda _: None))
    follower.end_batch()
    assert follower.ticks_until_due > 1

    follower.router.disconnected(leader.member.own_id)

    assert 1 == follower.ticks_until_due


def test_pause_of_a_follower_does_not_count_as_silence_of_the_leader(three: Cluster) -> None:
    host = next(host for host in three.hosts if host not in three.leaders())
    follower = host.member
    sleeping = SleepingCluster(three)
    sleeping.run(100)
    before = follower.core.leader_silent_ticks

    sleeping.tickers[host].catch_up(three.now_s + 60)

    assert follower.core.leader_silent_ticks - before < SLEEP_TICKS_MAX + OVERDUE_TICKS_MAX
    assert Role.FOLLOWER is follower.core.role
