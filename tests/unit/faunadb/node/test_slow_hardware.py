"""Tests in virtual time that slow disks and networks make a cluster slow, but not unavailable."""

from collections.abc import Callable, Sequence
from itertools import product

import pytest

from faunadb.node.call import Call
from faunadb.raft.events import Role
from faunadb.raft.state import CoreConfig
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, statuses
from support.raft.cluster import own_term_committed

MINIMUM = CoreConfig().election_ticks
DRIVER_TIMEOUT_MS = 5000
FOREVER = 10**9
WRITE, READ = "A.create({}).id", "A.byId(1)!.left"


def ticks_until(cluster: Cluster, condition: Callable[[], object], ticks_max: int) -> int:
    for ticks in range(ticks_max):
        if condition():
            return ticks
        cluster.tick()
    raise AssertionError(f"the condition did not hold within {ticks_max} ticks")


def run_queries(cluster: Cluster, hosts: Sequence[Host], rounds: int) -> list[object]:
    """Send each host a write and a read at intervals, and return the status of every query."""
    outcomes: list[object] = []
    for _ in range(rounds):
        for host, text in product(hosts, (WRITE, READ)):
            host.member.router.submit(
                Call(query(text, timeout_ms=DRIVER_TIMEOUT_MS), outcomes.append)
            )
        cluster.tick(70)
    ticks_until(cluster, lambda: len(outcomes) == 2 * rounds * len(hosts), 6 * SECONDS)
    return statuses(outcomes)


def ticks_until_write(cluster: Cluster, host: Host, ticks_max: int) -> int:
    """Send a write, and another one whenever it fails, and return the ticks until one succeeds."""
    outcomes: list[object] = [None]

    def has_succeeded() -> bool:
        if outcomes and statuses(outcomes) != [200]:
            outcomes.clear()
            host.member.router.submit(Call(query(WRITE), outcomes.append))
            cluster.pump()
        return bool(outcomes) and statuses(outcomes) == [200]

    return ticks_until(cluster, has_succeeded, ticks_max)


def slow_down(cluster: Cluster, sync_ticks: Sequence[int]) -> list[Host]:
    """Set the sync times of the leader and the followers, and return the hosts in that order."""
    leader = cluster.leaders()[-1]
    hosts = [leader, *cluster.others(leader)]
    for host, ticks in zip(hosts, sync_ticks, strict=True):
        host.log.sync_ticks = ticks
    return hosts


def term(cluster: Cluster) -> int:
    return max(host.member.core.term for host in cluster.hosts)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("delay_ticks", [0, 15])
@pytest.mark.parametrize("sync_ticks", [60, 200])
@pytest.mark.parametrize("is_slow", ["100", "010", "110", "011", "111"])
def test_queries_succeed_and_leader_changes_only_for_a_faster_quorum(
    three: Cluster, is_slow: str, sync_ticks: int, delay_ticks: int
) -> None:
    """`is_slow` has a digit for the disk of the leader and of each follower."""
    three.delay_ticks, before = delay_ticks, term(three)
    three.tick(SECONDS)
    hosts = slow_down(three, [sync_ticks * int(digit) for digit in is_slow])
    if is_slow == "100":  # The deposed leader needs three syncs to catch up with its successor.
        assert {200} == set(run_queries(three, hosts[1:], rounds=3))

    assert {200} == set(run_queries(three, hosts, rounds=6))
    assert (is_slow == "100") == term(three) - before


@pytest.mark.sampled(1)
@pytest.mark.parametrize("delay_ticks", [15, 40, 60])
def test_leader_is_elected_and_stays_despite_long_delays(delay_ticks: int) -> None:
    """With the longer delays, a round trip exceeds the minimum election timeout."""
    cluster = Cluster(3, delay_ticks=delay_ticks)
    ticks_until(
        cluster, lambda: any(own_term_committed(h.member.core) for h in cluster.hosts), 30 * SECONDS
    )
    (leader,), before = cluster.leaders(), term(cluster)
    cluster.tick(5 * SECONDS)
    outcomes = cluster.others(leader)[0].submit(query("1"))
    ticks_until(cluster, lambda: outcomes, 8 * delay_ticks)

    assert [200] == statuses(list(outcomes))
    assert before == term(cluster)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "sync_ticks", [(200,), (200, 200, 200), (0, 200, 200), (0, 0, 200, 200, 200), (0, 600, 600)]
)
def test_members_that_start_on_slow_disks_elect_a_leader(sync_ticks: tuple[int, ...]) -> None:
    cluster = Cluster(len(sync_ticks))
    for host, ticks in zip(cluster.hosts, sync_ticks, strict=True):
        host.log.sync_ticks = ticks

    ticks_until(
        cluster,
        lambda: any(own_term_committed(host.member.core) for host in cluster.hosts),
        8 * max(sync_ticks),
    )


@pytest.mark.sampled(1)
@pytest.mark.parametrize("sync_ticks", [(200, 200, 200), (0, 0, 200), (0, 200, 0), (60, 60, 200)])
def test_dead_leader_is_replaced_in_one_election_on_slow_disks(
    three: Cluster, sync_ticks: tuple[int, ...]
) -> None:
    hosts = slow_down(three, sync_ticks)
    run_queries(three, hosts, rounds=1)
    before = term(three)

    three.isolate(hosts[0])

    ticks_until_write(three, hosts[1], 4 * MINIMUM + 6 * max(sync_ticks))
    assert before + 1 == term(three)


def test_members_wait_for_a_candidate_that_syncs_its_vote() -> None:
    """Among five members, the other three could grant each other the pre-vote meanwhile."""
    cluster = Cluster(5)
    cluster.elect().data('Collection.create({name: "A"})')
    hosts = slow_down(cluster, [200] * 5)
    ticks_until_write(cluster, hosts[0], 5 * SECONDS)
    cluster.isolate(hosts[0])

    cluster.tick(2 * MINIMUM + 150)

    assert 1 == [host.member.core.role for host in hosts].count(Role.CANDIDATE)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("was_slow", [False, True])
@pytest.mark.parametrize(("fault", "ticks_max"), [("dies", 2 * MINIMUM), ("hangs", MINIMUM + 2)])
def test_failover_on_fast_hardware_takes_the_minimum_timeout(
    three: Cluster, fault: str, ticks_max: int, *, was_slow: bool
) -> None:
    """The timeouts come back down after a period of slow disks and long delays."""
    if was_slow:
        three.delay_ticks = 15
        run_queries(three, slow_down(three, [200] * 3), rounds=3)
        three.delay_ticks = 0
        run_queries(three, slow_down(three, [0] * 3), rounds=8)
    leader, follower, _ = slow_down(three, [FOREVER if fault == "hangs" else 0, 0, 0])
    assert [MINIMUM] * 3 == [host.member.core.election_timeout_ticks for host in three.hosts]

    if fault == "dies":
        three.isolate(leader)

    ticks_until_write(three, follower, ticks_max + 1)


def test_earlier_stall_of_a_follower_does_not_delay_the_next_failover(three: Cluster) -> None:
    first, follower, _ = slow_down(three, [FOREVER, 0, 0])
    ticks_until_write(three, follower, 2 * MINIMUM)
    three.tick(5 * SECONDS)
    first.log.sync_ticks = 0
    three.tick(MINIMUM)
    slow_down(three, [FOREVER, 0, 0])

    ticks_until_write(three, first, MINIMUM + 3)


def test_leader_whose_disk_hangs_is_replaced_by_slow_voters(three: Cluster) -> None:
    leader, follower, _ = slow_down(three, [FOREVER, 60, 60])

    ticks_until_write(three, follower, 10 * 60)

    assert leader not in three.leaders()


def test_leadership_can_be_transferred_between_slow_disks(three: Cluster) -> None:
    hosts = slow_down(three, [200] * 3)
    run_queries(three, hosts, rounds=1)
    before = term(three)
    hosts[0].submit(query(WRITE))
    three.tick(SECONDS)

    hosts[0].member.transfer_leadership()

    ticks_until(three, lambda: three.leaders() and hosts[0] not in three.leaders(), 4 * 200)
    assert before + 1 == term(three)


def test_voters_on_slow_disks_count_as_responsive_and_caught_up(three: Cluster) -> None:
    hosts = slow_down(three, [200] * 3)
    run_queries(three, hosts, rounds=6)
    for _ in range(10):
        hosts[0].submit(query(WRITE))
        three.tick(60)

        views = hosts[0].member.core.progress()
        assert [True, True] == [view.is_responsive for view in views]
        assert [True, True] == [view.caught_up for view in views]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("later_sync_ticks", "is_working"),
    [((200, 200, 200), True), ((200, FOREVER, FOREVER), False), ((FOREVER, FOREVER, 200), False)],
)
def test_slow_leader_is_confirmed_before_its_entries_commit_unless_disks_hang(
    three: Cluster, later_sync_ticks: tuple[int, ...], *, is_working: bool
) -> None:
    """The admin API relies on this, so that the operator does not report a lost quorum."""
    run_queries(three, slow_down(three, [200] * 3), rounds=1)
    leader = slow_down(three, later_sync_ticks)[0]
    ticks = 1 if is_working else 10 * SECONDS
    leader.submit(query(WRITE))
    three.tick(ticks)
    events: list[object] = []
    assert leader.member.leadership.leader is not None

    leader.member.leadership.leader.read_index.join(events.append, lambda: events.append("quorum"))
    three.tick(SECONDS)

    assert ["quorum"] == events
    assert is_working == leader.member.core.is_working_leader
