"""One counter, moved by the middle of the voters' clocks (SAFETY 8 to 11)."""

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
)
from support.node import Cluster
from support.node.cluster import BEGAN_US, query
from support.node.helpers import SECONDS, US_PER_HOUR, request, statuses

VOTERS = (1, 2, 3)


def median(clocks: dict[int, int]) -> ClockMedian:
    found = ClockMedian()
    for member, wall_us in clocks.items():
        found.record(member, wall_us, 0)
    return found


@given(
    right=st.lists(st.integers(-CLOCK_SKEW_MAX_US // 2, CLOCK_SKEW_MAX_US // 2), min_size=2),
    wrong=st.integers(-US_PER_HOUR, US_PER_HOUR),
)
def test_a_minority_of_clocks_moves_nothing(right: list[int], wrong: int) -> None:
    """The lower median lies among the right clocks while they are the majority."""
    right = right[:3]
    clocks = {n: US_PER_HOUR + skewed for n, skewed in enumerate(right)} | {9: US_PER_HOUR + wrong}
    now_us = median(clocks).now_us(clocks, 0)

    assert now_us is not None
    assert now_us <= US_PER_HOUR + max(right)
    if len(clocks) % 2:
        assert US_PER_HOUR + min(right) <= now_us


def test_no_time_before_a_majority_was_heard() -> None:
    """One of three is not enough, and who is no voter does not count."""
    assert median({1: 5, 7: 5, 8: 5}).now_us(VOTERS, 0) is None
    assert 5 == median({1: 5, 3: 9}).now_us(VOTERS, 0)
    assert 9 == median({1: 5, 2: 11, 3: 9}).now_us(VOTERS, 0)


def test_time_goes_on_between_what_is_heard() -> None:
    """By the monotonic clock of this member; a new term hears anew."""
    found = median({1: 100, 2: 100, 3: 100})
    assert 150 == found.now_us(VOTERS, 50)
    found.reset()
    assert found.now_us(VOTERS, 50) is None


@pytest.mark.parametrize("off_us", [US_PER_HOUR, -US_PER_HOUR])
def test_who_is_off_is_known(off_us: int) -> None:
    """And nobody else."""
    found = median({1: US_PER_HOUR, 2: US_PER_HOUR + off_us, 3: US_PER_HOUR})

    assert {2} == found.skewed(VOTERS)


@given(st.lists(st.one_of(st.none(), st.integers(0, 10_000)), max_size=50), st.integers(1, 9))
def test_no_timestamp_comes_twice(clocks: list[int | None], count: int) -> None:
    """Whatever the clock does, timestamps only grow."""
    counter = TimestampCounter(1000)
    firsts = [counter.issue(now_us, count) for now_us in clocks]

    assert all(first > 1000 for first in firsts)
    assert all(b - a >= count for a, b in pairwise(firsts))


def test_a_client_s_time_is_believed_for_a_minute() -> None:
    """Beyond the clocks, however often it is said; it never lowers anything."""
    counter = TimestampCounter(1000)
    counter.raise_to(500, 0)
    assert 1001 == counter.issue(None)
    latest = 2000 + LAST_TXN_TS_AHEAD_MAX_US
    counter.raise_to(latest, 2000)
    assert latest + 1 == counter.issue(None)
    counter.raise_to(latest + 1, 0)
    for now_us in (2000, 0):
        with pytest.raises(InvalidRequest, match="too far in the future"):
            counter.raise_to(latest + 2, now_us)


@pytest.mark.parametrize("off_us", [US_PER_HOUR, -US_PER_HOUR])
@pytest.mark.parametrize("who", [0, 1, 2])
def test_one_clock_an_hour_off_moves_nothing(who: int, off_us: int) -> None:
    """And its owner does not lead for long (SAFETY 11)."""
    cluster = Cluster(3)
    cluster.hosts[who].clock.off_us = off_us
    cluster.elect()
    cluster.tick(3 * SECONDS)
    (leader,) = cluster.leaders()
    leader.data('Collection.create({name: "A"})')
    found = [host.ask("A.create({})") for host in cluster.hosts]
    now_us = BEGAN_US + int(cluster.now_s * 1_000_000)

    assert cluster.hosts[who] is not leader
    assert [200, 200, 200] == statuses([*found])
    assert all(abs(a.txn_ts - now_us) < 2_000_000 for a in found if isinstance(a, QueryResponse))


@pytest.mark.parametrize("off_us", [US_PER_HOUR, -US_PER_HOUR])
def test_leadership_goes_to_a_clock_that_is_right(off_us: int) -> None:
    """Two that are off do not hand it to each other (SAFETY 11)."""
    cluster = Cluster(5)
    off = cluster.hosts[:2]
    cluster.elect()
    cluster.leaders()[-1].member.transfer_leadership(off[0].id)
    cluster.tick(SECONDS)
    assert [off[0]] == cluster.leaders()
    for host in off:
        host.clock.off_us = off_us
    cluster.tick(5 * SECONDS)  # the new times are heard one after the other
    led = set()
    for _ in range(5 * SECONDS):
        cluster.tick()
        led.update(host.id for host in cluster.leaders())

    assert 1 == len(led)
    assert set() == led & {host.id for host in off}


def test_a_time_from_the_future_is_refused_and_a_near_one_is_kept(three: Cluster) -> None:
    """`x-last-txn-ts` up to a minute beyond what was issued, on an idle cluster (SAFETY 10)."""
    follower = three.others(three.leaders()[-1])[0]
    three.tick(30 * SECONDS)
    last = follower.ask("1 + 1")
    assert isinstance(last, QueryResponse)
    near = follower.ask("1 + 1", last_txn_ts=last.txn_ts + 30_000_000)
    assert isinstance(near, QueryResponse)

    assert near.txn_ts > last.txn_ts + 30_000_000
    assert isinstance(follower.ask("1 + 1", last_txn_ts=near.txn_ts + US_PER_HOUR), InvalidRequest)


def test_a_new_leader_begins_above_all_that_was_told(three: Cluster) -> None:
    """Reads leave no entry but their ceiling, and all clocks may have gone back (SAFETY 9)."""
    old = three.leaders()[-1]
    told = [old.ask("A.byId(1)!.left", last_txn_ts=0) for _ in range(5)][-1]
    three.isolate(old)
    for host in three.hosts:
        host.clock.off_us = -US_PER_HOUR
    new = three.elect(after=old)
    later = new.ask("A.byId(1)!.left")

    assert isinstance(told, QueryResponse)
    assert isinstance(later, QueryResponse)
    assert later.txn_ts > told.txn_ts


@pytest.mark.parametrize("off_us", [US_PER_HOUR, -US_PER_HOUR])
@pytest.mark.parametrize(("off", "down"), [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)])
def test_one_clock_off_and_one_member_down_refuses_nobody(off: int, down: int, off_us: int) -> None:
    """Of two clocks the lower counts; a client's id of today must be good nevertheless."""
    cluster = Cluster(3)
    cluster.hosts[off].clock.off_us = off_us
    cluster.elect()
    cluster.tick(3 * SECONDS)
    cluster.leaders()[-1].data('Collection.create({name: "A"})')
    cluster.isolate(cluster.hosts[down])
    cluster.tick(3 * SECONDS)
    cluster.tick(90 * SECONDS)  # idle
    alive = [host for host in cluster.hosts if host is not cluster.hosts[down]]
    born = RequestId(BEGAN_US + int(cluster.now_s * 1_000_000), b"1" * 16)
    answers = [
        host.submit(
            query(
                f"A.create({{id: {host.id}}})",
                request=RequestId(born.created_us, bytes([host.id]) * 16),
            )
        )
        for host in alive
    ]
    cluster.tick(2 * SECONDS)

    assert [200, 200] == statuses([found[0] for found in answers])


def test_a_leader_without_clocks_does_not_judge_ids_by_an_old_counter() -> None:
    """After a long idle time its counter is old; ids of today are not from the future."""
    cluster = Cluster(3)
    cluster.elect()
    cluster.now_s += 7200
    leader = cluster.leaders()[-1]
    leader.member._cluster_clock.reset()
    answers = leader.submit(query('Collection.create({name: "A"})', request=request(leader)))
    cluster.pump()
    assert [] == answers
    cluster.tick(3 * SECONDS)

    assert [200] == statuses([*answers])
