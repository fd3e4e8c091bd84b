"""Cluster time while the wall clocks jump (safety rule 11 in docs/internals/safety.md)."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from faunadb.errors import InvalidRequest, TooManyPending
from faunadb.model.clock_leads import JUMP_HOLD_US
from faunadb.model.codec import QueryResponse
from faunadb.node.cluster.clock import ClusterClock
from faunadb.node.cluster.steady_time import STEP_MAX_US, SteadyTime
from faunadb.store.keyspace import keys
from support.node import Cluster, Host
from support.node.cluster import START_US
from support.node.helpers import SECONDS, US_PER_HOUR, request, statuses

SECOND_US = 1_000_000
YEAR_US = 365 * 24 * US_PER_HOUR
EXISTS = "A.byId(2).exists()"


def with_session(size: int) -> tuple[Cluster, Host]:
    """Return a cluster and its leader, with a document that expires in 30 days."""
    cluster = Cluster(size)
    leader = cluster.elect()
    leader.data('Collection.create({name: "A", history_days: 0})')
    leader.data('A.create({id: 2, ttl: Time.now().add(30, "days")})')
    return cluster, leader


def set_clocks(hosts: list[Host], skew_us: int) -> None:
    for host in hosts:
        host.clock.skew_us = skew_us
    hosts[0].cluster.tick(2 * SECONDS)


def wait(cluster: Cluster, seconds: float) -> None:
    """Let `seconds` pass, and tick only through the last two."""
    cluster.now_s += seconds - 2
    cluster.tick(2 * SECONDS)


def lead_s(host: Host) -> float:
    """Return how far a query's timestamp is ahead of the true time."""
    response = host.execute("1")
    assert isinstance(response, QueryResponse)
    return (response.txn_ts - START_US) / SECOND_US - host.cluster.now_s


def reboot(hosts: list[Host], skew_us: int) -> None:
    """Make members lose the cluster time and come back with their clocks `skew_us` off."""
    for host in hosts:
        host.clock.skew_us = skew_us
        member = host.member
        ClusterClock.__init__(member.coordinator._cluster_clock, member.core, host.clock)


def stored_versions(host: Host) -> int:
    host.state.flush()
    with host.kv.read() as reader:
        return len(list(reader.scan(keys.DOCUMENTS, keys.successor(keys.DOCUMENTS))))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("skew_us", [YEAR_US, 30 * SECOND_US, -YEAR_US])
@pytest.mark.parametrize(("size", "wrong"), [(1, 1), (3, 1), (3, 2), (3, 3)])
def test_short_jump_does_not_move_cluster_time(size: int, wrong: int, skew_us: int) -> None:
    cluster, leader = with_session(size)
    set_clocks(cluster.hosts[:wrong], skew_us)
    wait(cluster, 590)
    assert lead_s(leader) == pytest.approx(0, abs=1.1)
    assert [200] * size == statuses([host.execute("A.create({})") for host in cluster.hosts])
    set_clocks(cluster.hosts, 0)
    wait(cluster, 600)

    assert lead_s(leader) == pytest.approx(0, abs=0.01)
    assert leader.data(EXISTS)


def test_jump_of_all_clocks_causes_no_election() -> None:
    cluster, leader = with_session(3)
    term = leader.member.core.term
    set_clocks(cluster.hosts, YEAR_US)
    cluster.tick(3 * SECONDS)

    assert term == leader.member.core.term
    for host in cluster.hosts:
        assert host.member.cluster_clock.estimate().offset_us == pytest.approx(
            -YEAR_US, abs=SECOND_US
        )


def test_jump_is_followed_after_ten_minutes_despite_an_election() -> None:
    cluster, old = with_session(3)
    set_clocks(cluster.hosts, US_PER_HOUR)
    wait(cluster, 300)
    cluster.isolate(old)
    new = cluster.elect(after=old)
    wait(cluster, 290)
    assert lead_s(new) == pytest.approx(0, abs=0.01)
    wait(cluster, 10)

    assert lead_s(new) == pytest.approx(3600, abs=0.01)


def test_confirmed_jump_is_followed_at_once() -> None:
    """Followers date new requests correctly, and a request from before the step can be retried."""
    cluster, leader = with_session(3)
    earlier = request(leader)
    set_clocks(cluster.hosts, US_PER_HOUR)
    leader.member.coordinator.confirm_clock()
    cluster.pump()

    assert lead_s(leader) == pytest.approx(3600, abs=0.01)
    assert [200] * 3 == statuses([host.execute("A.create({})") for host in cluster.hosts])
    assert [TooManyPending] == statuses([leader.execute("A.create({})", request=earlier)])


def test_client_cannot_make_cluster_follow_a_jump() -> None:
    cluster, leader = with_session(1)
    set_clocks(cluster.hosts, YEAR_US)

    assert isinstance(leader.execute("1", last_txn_ts=leader.clock.wall_us()), InvalidRequest)


def test_rebooted_majority_gets_the_time_from_the_remaining_member() -> None:
    """That member's report arrives only after the wrong clocks have formed a majority."""
    cluster, leader = with_session(3)
    rebooted, remaining = cluster.others(leader)
    reboot([leader, rebooted], YEAR_US)
    for host in (leader, rebooted, remaining):
        host.member.coordinator.report_status()
        cluster.pump()

    assert lead_s(leader) == pytest.approx(0, abs=0.01)


def test_clock_of_failed_member_stops_counting() -> None:
    """Otherwise it would form a majority with a clock that goes wrong later."""
    cluster, leader = with_session(3)
    failed, other = cluster.others(leader)
    set_clocks([failed], YEAR_US)
    cluster.isolate(failed)
    set_clocks([other], YEAR_US)
    wait(cluster, 100)
    wait(cluster, 600)

    assert lead_s(leader) == pytest.approx(0, abs=0.01)


def test_long_stop_is_followed_at_once_but_nothing_is_removed_for_ten_minutes() -> None:
    cluster, leader = with_session(1)
    versions = stored_versions(leader)
    cluster.now_s += YEAR_US / SECOND_US
    reboot([leader], 0)
    wait(cluster, 2)
    assert lead_s(leader) == pytest.approx(0, abs=0.01)
    assert not leader.data(EXISTS)
    wait(cluster, 590)
    assert versions == stored_versions(leader)
    wait(cluster, 100)
    wait(cluster, 100)

    assert versions > stored_versions(leader)


def test_wrong_time_after_reboot_is_revoked_if_no_query_saw_it() -> None:
    cluster, leader = with_session(3)
    reboot(cluster.hosts, YEAR_US)
    wait(cluster, 300)
    assert leader.member.cluster_clock.estimate().is_provisional
    set_clocks(cluster.hosts, 0)

    assert lead_s(leader) == pytest.approx(0, abs=0.01)
    assert leader.data(EXISTS)


def test_cluster_time_that_is_ahead_keeps_running_and_converges() -> None:
    cluster, leader = with_session(1)
    set_clocks([leader], US_PER_HOUR)
    leader.member.coordinator.confirm_clock()
    leader.data("1")
    reboot([leader], 0)
    wait(cluster, 2)
    leader.data('A.create({id: 3, ttl: Time.now().add(2, "seconds")})')
    wait(cluster, 3)
    assert not leader.data("A.byId(3).exists()")
    assert leader.member.cluster_clock.estimate().offset_us == pytest.approx(US_PER_HOUR, rel=0.01)
    wait(cluster, 600)
    wait(cluster, 10 * 3600)
    assert lead_s(leader) == pytest.approx(1800, abs=5)
    wait(cluster, 10 * 3600)

    assert lead_s(leader) == pytest.approx(0, abs=0.01)


def test_repeated_small_jumps_do_not_add_up() -> None:
    time = SteadyTime(START_US)
    for second in range(1, 600):
        time = time.after(SECOND_US).steered(START_US + second * 6 * SECOND_US, 0)

    assert time.now_us - (START_US + 599 * SECOND_US) <= STEP_MAX_US


def test_only_the_part_of_a_jump_that_lasted_is_followed() -> None:
    time = SteadyTime(START_US).steered(START_US + US_PER_HOUR, 0).after(JUMP_HOLD_US)
    time = time.steered(time.now_us + YEAR_US, 0)

    assert START_US + JUMP_HOLD_US + US_PER_HOUR == time.now_us
    assert JUMP_HOLD_US == time.hold_remaining_us


@given(
    st.lists(
        st.tuples(
            st.integers(0, 30 * SECOND_US),
            st.integers(-YEAR_US, YEAR_US) | st.integers(-STEP_MAX_US, 3 * STEP_MAX_US),
        ),
        max_size=19,
    )
)
def test_time_keeps_near_the_monotonic_rate_for_ten_minutes(steps: list[tuple[int, int]]) -> None:
    """It never decreases or stands still, whatever the wall clocks show."""
    time, true_us, times = SteadyTime(START_US), START_US, [(START_US, START_US)]
    for elapsed_us, error_us in steps:
        true_us += elapsed_us
        time = time.after(elapsed_us).steered(true_us + error_us, 0)
        times.append((true_us, time.now_us))

    assert time.now_us - true_us <= STEP_MAX_US + (true_us - START_US) // 100
    assert all(b[1] - a[1] >= 0.94 * (b[0] - a[0]) for a, b in pairwise(times))
