"""Tests of the measurements, and of the timeouts that are derived from them."""

import pytest

from faunadb.raft.events import Role
from faunadb.raft.messages import VoteRequest
from faunadb.raft.timing import GROWTH_MAX, RoundTrip, Timing
from support.raft.cluster import CONFIG, Cluster, core

MINIMUM = 50


def timing_after(durations: list[int], *, pause: int = 0) -> Timing:
    timing, now = Timing(MINIMUM), 0
    for duration in durations:
        timing.start_sync(now)
        timing.finish_sync(now + duration)
        now += duration + pause
    return timing


@pytest.mark.parametrize(
    ("durations", "expected"),
    [
        ([0, 0, 200], 200),
        ([0, 900, 1], 1),
        ([200, 20, 180, 10], 180),
        ([200] * 4 + [0] * 7, 0),
    ],
)
def test_sync_time_rises_at_once_and_ignores_a_past_outlier(
    durations: list[int], expected: int
) -> None:
    assert expected == timing_after(durations).sync


def test_old_syncs_are_forgotten() -> None:
    assert 0 == timing_after([200, 200, 0], pause=3000).sync


def test_slow_disk_extends_only_the_wait_for_an_election() -> None:
    timing = timing_after([200])
    assert MINIMUM == timing.random_timeout(0.0)

    timing.start_election()

    assert MINIMUM + 600 == timing.random_timeout(0.0)


def test_campaign_is_deferred_once_per_term_and_only_on_slow_disks() -> None:
    fast, slow = timing_after([0]), timing_after([200])
    for now in (1000, 1500):
        fast.defer_campaign(7, now)
        slow.defer_campaign(7, now)

    assert (1000, 1600) == (fast.deferred_until, slow.deferred_until)


def test_timeouts_are_capped() -> None:
    timing = timing_after([10**6])
    timing.round_trip = 2**62
    for _ in range(1000):
        timing.start_election()

    assert GROWTH_MAX * MINIMUM == timing.contact_timeout
    assert 2 * GROWTH_MAX * MINIMUM == timing.random_timeout(0.0)


def test_round_trip_ignores_one_late_response_and_lost_heartbeats() -> None:
    round_trip, measured = RoundTrip(0), []
    for round_, (answered, ticks) in enumerate([(1, 500), (2, 3), (9, 700), (4, 30), (5, 31)], 1):
        round_trip.on_sent(round_, 1000 * round_)
        round_trip.on_response(answered, 1000 * round_ + ticks)
        measured.append(round_trip.ticks)

    assert [0, 3, 3, 3, 30] == measured


def test_timeout_doubles_with_each_failed_election_until_a_commit() -> None:
    cluster, timeouts = Cluster.with_voters(3), dict[int, int]()
    while len(timeouts) < 7:
        cluster.tick(1)
        while cluster.network:
            cluster.deliver()
        cluster.sync(1)
        cluster.drop(kind=VoteRequest)
        if core(cluster, 1).role is Role.CANDIDATE:
            timeouts[core(cluster, 1).term] = core(cluster, 1).election_timeout_ticks
    assert [1, 2, 4, 8, 16, 16, 16] == [t // CONFIG.election_ticks for t in timeouts.values()]

    for _ in range(2 * GROWTH_MAX * CONFIG.election_ticks):
        cluster.tick(1)
        cluster.run_until_idle()

    assert Role.LEADER is core(cluster, 1).role
    assert CONFIG.election_ticks == core(cluster, 1).election_timeout_ticks
