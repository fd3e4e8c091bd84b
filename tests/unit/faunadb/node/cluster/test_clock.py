"""Tests for the cluster clock: a timestamp counter driven by the median of the voters' clocks.

These cover safety rules 8 to 11 in docs/internals/safety.md.
"""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from faunadb.errors import InvalidRequest
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.cluster.clock import (
    CLOCK_SKEW_MAX_US,
    LAST_TXN_TS_AHEAD_MAX_US,
    ClockMedian,
    TimestampCounter,
    check_client_timestamp,
)
from support.node import Cluster
from support.node.cluster import START_US, query
from support.node.helpers import SECONDS, US_PER_HOUR, request, statuses

VOTERS = (1, 2, 3)


def median(clocks: dict[int, int]) -> ClockMedian:
    clock_median = ClockMedian()
    for member, wall_us in clocks.items():
        clock_median.record(member, wall_us, 0)
    return clock_median


@given(
    right=st.lists(st.integers(-CLOCK_SKEW_MAX_US // 2, CLOCK_SKEW_MAX_US // 2), min_size=2),
    wrong=st.integers(-US_PER_HOUR, US_PER_HOUR),
)
def test_skewed_minority_does_not_move_median(right: list[int], wrong: int) -> None:
    """The lower median lies among the correct clocks as long as they are a majority."""
    right = right[:3]
    clocks = {n: US_PER_HOUR + skewed for n, skewed in enumerate(right)} | {9: US_PER_HOUR + wrong}
    now_us = median(clocks).now_us(clocks, 0)

    assert now_us is not None
    assert now_us <= US_PER_HOUR + max(right)
    if len(clocks) % 2:
        assert US_PER_HOUR + min(right) <= now_us


def test_median_requires_reports_from_majority_of_voters() -> None:
    assert median({1: 5, 7: 5, 8: 5}).now_us(VOTERS, 0) is None
    assert 5 == median({1: 5, 3: 9}).now_us(VOTERS, 0)
    assert 9 == median({1: 5, 2: 11, 3: 9}).now_us(VOTERS, 0)


def test_median_advances_between_reports() -> None:
    """It advances with the local monotonic clock. A reset for a new term discards the reports."""
    clock_median = median({1: 100, 2: 100, 3: 100})
    assert 150 == clock_median.now_us(VOTERS, 50)
    clock_median.reset()
    assert clock_median.now_us(VOTERS, 50) is None


@pytest.mark.parametrize("skew_us", [US_PER_HOUR, -US_PER_HOUR])
def test_only_skewed_member_is_reported_as_skewed(skew_us: int) -> None:
    clock_median = median({1: US_PER_HOUR, 2: US_PER_HOUR + skew_us, 3: US_PER_HOUR})

    assert {2} == clock_median.skewed(VOTERS)


@given(st.lists(st.one_of(st.none(), st.integers(0, 10_000)), max_size=50), st.integers(1, 9))
def test_timestamps_increase_strictly_whatever_the_clock(
    clocks: list[int | None], count: int
) -> None:
    counter = TimestampCounter(1000)
    firsts = [counter.issue(now_us, count) for now_us in clocks]

    assert all(first > 1000 for first in firsts)
    assert all(b - a >= count for a, b in pairwise(firsts))


def test_client_timestamp_may_be_at_most_one_minute_ahead() -> None:
    latest = 2000 + LAST_TXN_TS_AHEAD_MAX_US
    check_client_timestamp(latest, 2000)
    with pytest.raises(InvalidRequest, match="too far in the future"):
        check_client_timestamp(latest + 1, 2000)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("skew_us", [US_PER_HOUR, -US_PER_HOUR])
@pytest.mark.parametrize("skewed_index", [0, 1, 2])
def test_one_skewed_clock_does_not_affect_timestamps(skewed_index: int, skew_us: int) -> None:
    """The member with the skewed clock also does not remain the leader (safety rule 11)."""
    cluster = Cluster(3)
    cluster.hosts[skewed_index].clock.skew_us = skew_us
    cluster.elect()
    cluster.tick(3 * SECONDS)
    (leader,) = cluster.leaders()
    leader.data('Collection.create({name: "A"})')
    responses = [host.execute("A.create({})") for host in cluster.hosts]
    now_us = START_US + int(cluster.now_s * 1_000_000)

    assert cluster.hosts[skewed_index] is not leader
    assert [200, 200, 200] == statuses([*responses])
    assert all(
        abs(a.txn_ts - now_us) < 2_000_000 for a in responses if isinstance(a, QueryResponse)
    )


@pytest.mark.sampled(1)
@pytest.mark.parametrize("skew_us", [US_PER_HOUR, -US_PER_HOUR])
def test_leadership_moves_to_member_with_correct_clock(skew_us: int) -> None:
    """Two skewed members do not transfer leadership back and forth (safety rule 11)."""
    cluster = Cluster(5)
    skewed_hosts = cluster.hosts[:2]
    cluster.elect()
    cluster.leaders()[-1].member.transfer_leadership(skewed_hosts[0].id)
    cluster.tick(SECONDS)
    assert [skewed_hosts[0]] == cluster.leaders()
    for host in skewed_hosts:
        host.clock.skew_us = skew_us
    cluster.tick(5 * SECONDS)  # the skewed clocks are reported one at a time
    leader_ids = set()
    for _ in range(5 * SECONDS):
        cluster.tick()
        leader_ids.update(host.id for host in cluster.leaders())

    assert 1 == len(leader_ids)
    assert set() == leader_ids & {host.id for host in skewed_hosts}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", ["1 + 1", "A.create({}).id"])
def test_last_txn_ts_never_advances_cluster_time(three: Cluster, text: str) -> None:
    """It may be up to a minute ahead, as after a restore, but has no effect (safety rule 10)."""
    three.tick(30 * SECONDS)
    for host in three.hosts:
        last = host.execute(text)
        assert isinstance(last, QueryResponse)
        near = host.execute(text, last_txn_ts=last.txn_ts + 58_000_000)
        far = host.execute(text, last_txn_ts=last.txn_ts + US_PER_HOUR)

        assert [200, InvalidRequest] == statuses([near, far])
        assert isinstance(near, QueryResponse)
        assert last.txn_ts < near.txn_ts < last.txn_ts + 1_000_000


def test_new_leader_starts_above_all_issued_timestamps(three: Cluster) -> None:
    """Reads log only a ceiling, and all clocks may have moved backwards (safety rule 9)."""
    old = three.leaders()[-1]
    assert old.member.leadership.leader is not None
    old.member.leadership.leader.read_point(
        30_000_000, 0, lambda *_: None
    )  # 30 s ahead of the clocks
    earlier = [old.execute("A.byId(1)!.left") for _ in range(5)][-1]
    three.isolate(old)
    for host in three.hosts:
        host.clock.skew_us = -US_PER_HOUR
    new = three.elect(after=old)
    later = new.execute("A.byId(1)!.left")

    assert isinstance(earlier, QueryResponse)
    assert isinstance(later, QueryResponse)
    assert later.txn_ts > earlier.txn_ts


@pytest.mark.slow
@pytest.mark.parametrize("skew_us", [US_PER_HOUR, -US_PER_HOUR])
@pytest.mark.parametrize(("skewed_host", "down"), [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)])
def test_writes_succeed_with_one_clock_skewed_and_one_member_down(
    skewed_host: int, down: int, skew_us: int
) -> None:
    """With two clocks the lower one counts, but a current request ID must still be accepted."""
    cluster = Cluster(3)
    cluster.hosts[skewed_host].clock.skew_us = skew_us
    cluster.elect()
    cluster.tick(3 * SECONDS)
    cluster.leaders()[-1].data('Collection.create({name: "A"})')
    cluster.isolate(cluster.hosts[down])
    cluster.tick(3 * SECONDS)
    cluster.tick(90 * SECONDS)  # idle
    alive = [host for host in cluster.hosts if host is not cluster.hosts[down]]
    current_id = RequestId(START_US + int(cluster.now_s * 1_000_000), b"1" * 16)
    responses = [
        host.submit(
            query(
                f"A.create({{id: {host.id}}})",
                request=RequestId(current_id.created_us, bytes([host.id]) * 16),
            )
        )
        for host in alive
    ]
    cluster.tick(2 * SECONDS)

    assert [200, 200] == statuses([outcomes[0] for outcomes in responses])


def test_leader_waits_for_clock_reports_before_validating_request_id() -> None:
    """After a long idle period the counter is stale, so a current ID would look like a future
    one.
    """
    cluster = Cluster(3)
    cluster.elect()
    cluster.now_s += 7200
    leader = cluster.leaders()[-1]
    leader.member.coordinator._cluster_clock.reset()
    responses = leader.submit(query('Collection.create({name: "A"})', request=request(leader)))
    cluster.pump()
    assert [] == responses
    cluster.tick(3 * SECONDS)

    assert [200] == statuses([*responses])
