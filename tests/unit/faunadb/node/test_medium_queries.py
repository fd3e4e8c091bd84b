"""Queries of up to 350 ms, which take turns on the event loop (safety rules 29 and 51)."""

from collections import Counter

import pytest

from faunadb.errors import DeadlineExceeded, Overloaded
from faunadb.node.call import Call
from faunadb.node.overload.costs import CEILING_S
from faunadb.node.overload.pauses import (
    FIRST_TURN_S,
    PAUSED_BYTES_MAX,
    PAUSED_OBJECTS_MAX,
    SLICE_S,
    WRITE_TURN_S,
)
from faunadb.node.overload.places import CALLER_PLACES
from faunadb.node.requests import Caller, Outcome
from faunadb.node.tenants.fair_queue import FairQueue
from faunadb.node.tenants.shares import Shares
from support.node.cluster import query
from support.node.helpers import statuses, value
from support.node.timed_world import DOCUMENT_S, INVOICE, LINES, SMALL, SUM, VISIT, World


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("share", [1, 0.25])
@pytest.mark.parametrize(("lines", "is_user"), [(30, False), (250, False), (50, True)])
def test_contended_write_is_evaluated_at_most_twice(
    world: World, lines: int, share: float, is_user: bool
) -> None:
    options = {"caller": world.user(1) if is_user else Caller(), "timeout_ms": 60_000}
    world.latency_s(INVOICE % lines, **options)
    before = world.evaluations("invoice")
    world.share = share
    sent = [host.submit(query(INVOICE % lines, **options)) for host in world.cluster.hosts * 2]

    assert set(range(2, 8)) == set(map(value, world.finish(sent)))
    assert 6 < world.evaluations("invoice") - before <= 2 * 6


@pytest.mark.slow
def test_contended_writes_of_many_users_take_twice_their_time(world: World) -> None:
    users = [world.user(number) for number in range(40)]
    world.cpu_s = 0.0
    sent = [world.leader.submit(query(INVOICE % 30, caller=user)) for user in users]

    assert [200] * 40 == statuses([*world.finish(sent)])
    assert world.pauses_total > 40
    assert world.cpu_s <= 40 * (2 * 31 * DOCUMENT_S + FIRST_TURN_S)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [SUM, INVOICE], ids=["read", "write"])
@pytest.mark.parametrize("is_user", [False, True])
def test_longer_query_moves_to_a_worker(world: World, text: str, is_user: bool) -> None:
    caller = world.user(1) if is_user else Caller()
    world.cpu_s = 0.0
    world.leader.submit(query(text % 400, caller=caller))
    world.cluster.pump()

    assert 1 == len(world.leader.workers.jobs)
    assert pytest.approx(CEILING_S, abs=0.01) == world.cpu_s


@pytest.mark.sampled(1)
@pytest.mark.parametrize("costly", [25, 400])
def test_cheap_call_of_a_costly_shape_runs_on_the_event_loop(world: World, costly: int) -> None:
    for _ in range(6):
        world.leader.submit(query(SUM % costly))
        world.cluster.pump()
    world.leader.workers.jobs.clear()

    assert [7] * 4 == list(map(value, world.finish(world.send(SUM % 7, 4))))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "text",
    [
        "Set.sequence(0, 50000).fold(0, (a, b) => a + 1)",
        "Array.sequence(0, 1000).fold('', (text, n) => text + 'one line of a table')",
        "Array.sequence(0, 16000).map(n => n * 2).order().length",
        "Array.sequence(0, 3000).map(n => {n: n, text: 'x'.padEnd(200, 'y')})",
        "Array.sequence(0, 5000).map(n => Item.byId(n % 225)!.n).length",
    ],
)
def test_steps_do_not_end_a_query_that_has_time(world: World, text: str) -> None:
    assert world.leader.data(text)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [SUM, INVOICE], ids=["read", "write"])
def test_no_iteration_is_long_beside_costly_queries(world: World, text: str) -> None:
    world.share = 0.25
    sent = world.send(text % 100, 6)
    times_s = []
    while not all(sent):
        times_s.append(world.iterate())

    first_turn_s = (text is INVOICE) * WRITE_TURN_S / world.share
    assert max(times_s) < 5 * SLICE_S + first_turn_s
    assert sorted(times_s)[-7] < 5 * SLICE_S


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [SUM, INVOICE], ids=["read", "write"])
def test_small_read_waits_for_only_a_few_turns(world: World, text: str) -> None:
    sent = world.send(text % 100, 4)
    latencies_s = []
    while not all(sent):
        latencies_s.append(world.latency_s(SMALL))

    assert sorted(latencies_s)[len(latencies_s) // 2] <= 0.015


@pytest.mark.slow
@pytest.mark.parametrize("has_new_shapes", [False, True])
def test_small_write_waits_for_one_long_write(world: World, has_new_shapes: bool) -> None:
    world.latency_s(VISIT)
    world.latency_s("let v0 = 1\n" + INVOICE % 100)
    texts = [f"let v{number * has_new_shapes} = 1\n{INVOICE % 100}" for number in range(1, 7)]
    sent = world.leader.submit_all([*map(query, texts)])
    latencies_s = []
    while not all(sent):
        latencies_s.append(world.latency_s(VISIT))

    # The write that has reserved the shop shares the CPU with the first attempts of the others.
    assert max(latencies_s) <= 2 * 0.1 + SLICE_S
    assert [200] * 6 == statuses([*world.finish(sent)])


@pytest.mark.slow
def test_small_writes_do_not_starve_a_long_one(world: World) -> None:
    world.latency_s(INVOICE % 100)
    world.latency_s(VISIT)
    small = world.send(VISIT, 1000)
    world.latency_s(INVOICE % 100)

    assert sum(map(bool, small)) < 200


def test_paused_write_delays_no_write_of_another_database(world: World) -> None:
    other = Caller(path=("other",))
    world.leader.data('Database.create({name: "other"}).name')
    world.leader.data('Collection.create({name: "Note"}).name', caller=other)
    sent = world.send(INVOICE % 250, 2)
    while world.pauses_total < 2:
        world.iterate()

    assert world.latency_s("Note.create({}).id", caller=other) <= 0.02
    assert not any(sent)


@pytest.mark.slow
def test_paused_write_gets_half_of_a_saturated_member(world: World) -> None:
    (sent,) = world.send(INVOICE % 100, 1)
    began_s = world.cluster.now_s
    world.send(SUM % 2, 1000)
    while not sent:
        world.iterate()

    assert world.cluster.now_s - began_s <= 0.3


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [SUM % 50, INVOICE % 50], ids=["read", "write"])
@pytest.mark.parametrize("has_new_shapes", [False, True])
def test_small_read_does_not_wait_for_the_queued_queries_of_visitors(
    world: World, text: str, has_new_shapes: bool
) -> None:
    user, *accounts = [world.user(number) for number in range(9)]
    world.share = 0.25
    hostile = [
        world.leader.submit(query(f"let v{number * has_new_shapes} = 1\n{text}", caller=account))
        for number, account in enumerate(accounts)
    ]

    assert world.latency_s(SMALL, caller=user) < 0.25
    assert not all(hostile)
    assert [200] * 8 == statuses([*world.finish(hostile)])


@pytest.mark.slow
def test_visitors_together_get_the_share_of_one_key(world: World) -> None:
    users = [world.user(number) for number in range(8)]
    hostile = [each for user in users for each in world.send(INVOICE % 40, 4, caller=user)]
    world.latency_s(INVOICE % 40)
    before = sum(map(bool, hostile))
    sent = world.send(INVOICE % 40, 8)
    while not all(sent):
        world.iterate()

    assert sum(map(bool, hostile)) - before <= 2 * 8 + 2


def test_waiting_writes_move_to_the_next_leader(world: World) -> None:
    sent = world.send(INVOICE % 100, 4)
    world.iterate()
    assert not any(sent)
    world.leader.member.transfer_leadership()

    assert {1, 2, 3, 4} == set(map(value, world.finish(sent)))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("paused_max", [3, 64])
def test_paused_evaluations_are_bounded(world: World, paused_max: int) -> None:
    world.leader.state.run_queue.evaluations.places._shares = Shares(paused_max)
    sent = world.send(SUM % 100, 20)
    counts = []
    while not all(sent):
        world.iterate()
        counts.append(len(world.leader.state.run_queue.evaluations.paused))
        if world.leader.workers.jobs:
            world.leader.workers.evaluate()()

    assert min(paused_max, CALLER_PLACES) <= max(counts) <= min(paused_max, 2 * CALLER_PLACES)
    assert [100] * 20 == [value(outcome) for (outcome,) in sent]


def test_small_write_does_not_wait_for_a_member_that_is_full_of_paused_reads(world: World) -> None:
    world.leader.state.run_queue.evaluations.places._shares = Shares(2)
    sent = world.send(SUM % 250, 2)
    world.iterate()

    assert world.latency_s(VISIT) < 0.05
    assert not any(sent)


def test_queries_that_are_expected_to_pause_wait_before_they_start(world: World) -> None:
    world.latency_s(SUM % 50)
    before = world.evaluations("fold")
    world.finish(world.send(SUM % 50, 20))

    assert 20 == world.evaluations("fold") - before


@pytest.mark.parametrize(("count", "jobs"), [(1, 0), (2, 1)])
def test_memory_of_paused_evaluations_is_bounded(world: World, count: int, jobs: int) -> None:
    bytes_per_s = 0.6 * PAUSED_BYTES_MAX / 0.1
    world.leader.state.run_queue.evaluations.memory_bytes = lambda: int(world.cpu_s * bytes_per_s)
    world.send(SUM % 100, count)
    world.cluster.pump()

    assert jobs == len(world.leader.workers.jobs)


@pytest.mark.parametrize(("count", "jobs"), [(1, 0), (2, 1)])
def test_objects_of_paused_evaluations_are_bounded(world: World, count: int, jobs: int) -> None:
    """They reuse arenas that the process cannot return, so its size does not change."""
    evaluations = world.leader.state.run_queue.evaluations
    held = Counter[object]()
    evaluations.count_objects = lambda: sum(held[each] for each in evaluations.paused)
    sent = world.send(SUM % 100, count)
    while not (all(sent) or world.leader.workers.jobs):
        world.iterate()
        held = Counter(dict.fromkeys(evaluations.paused, PAUSED_OBJECTS_MAX * 3 // 5))

    assert jobs == len(world.leader.workers.jobs)


def test_freed_memory_does_not_raise_the_limit_of_paused_evaluations(world: World) -> None:
    """The process keeps freed memory until it is released, and evaluations reuse it."""
    evaluations = world.leader.state.run_queue.evaluations
    iteration_bytes = PAUSED_BYTES_MAX // 20  # that each paused evaluation allocates
    held_bytes = Counter[object]()
    size_bytes = 0

    def used_bytes() -> int:
        return sum(held_bytes[each] for each in evaluations.paused)

    def measure() -> int:
        nonlocal size_bytes
        size_bytes = max(size_bytes, used_bytes())
        return size_bytes

    def release() -> None:
        nonlocal size_bytes
        size_bytes = used_bytes()

    evaluations.memory_bytes = measure
    evaluations.release_memory = release
    peak_bytes = 0
    for _ in range(6):
        sent = world.send(SUM % 25, CALLER_PLACES)
        while not all(sent):
            world.iterate()
            held_bytes.update(dict.fromkeys(evaluations.paused, iteration_bytes))
            if len(evaluations.paused) > 1:
                peak_bytes = max(peak_bytes, measure())
            if world.leader.workers.jobs:
                world.leader.workers.evaluate()()
        size_bytes = max(size_bytes, peak_bytes)  # Other work has left as much free memory.

    assert PAUSED_BYTES_MAX < peak_bytes < 1.5 * PAUSED_BYTES_MAX


def test_memory_of_other_work_does_not_stop_a_paused_evaluation(world: World) -> None:
    sizes_bytes = [0]
    world.leader.state.run_queue.evaluations.memory_bytes = lambda: sizes_bytes[0]
    (sent,) = world.send(SUM % 250, 1)
    while not (sent or world.leader.workers.jobs):
        world.iterate()
        sizes_bytes[0] += PAUSED_BYTES_MAX

    assert [200] == statuses([*sent])


def test_tenant_with_one_long_item_at_a_time_gets_an_equal_share() -> None:
    queue = FairQueue[float]()
    spent_ms = Counter[object]()
    queue.push((1,), 0.05)
    queue.push((2,), 0.001)
    for _ in range(2000):
        tenant, cost_s = queue.pop()
        queue.charge(tenant, cost_s)
        queue.push(tenant, cost_s)
        spent_ms[tenant[0]] += round(1000 * cost_s)

    assert pytest.approx(spent_ms[1], rel=0.1) == spent_ms[2]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [SUM % 50, LINES % 50], ids=["read", "write"])
def test_query_that_would_time_out_in_its_turns_is_refused(world: World, text: str) -> None:
    world.share = 0.25
    world.latency_s(text)

    outcomes = world.finish(world.send(text, 40, timeout_ms=4700))

    assert {200, Overloaded} == set(statuses([*outcomes]))


def test_timeout_includes_the_wait_before_a_request_was_parsed(world: World) -> None:
    outcomes: list[Outcome] = []
    began_s = world.cluster.now_s
    call = Call(query(SUM % 300, timeout_ms=5000), outcomes.append, queued_s=4.9)
    world.leader.member.router.submit(call)
    while not outcomes:
        world.iterate()

    assert [DeadlineExceeded] == statuses([*outcomes])
    assert world.pauses_total
    assert pytest.approx(0.1, abs=SLICE_S) == world.cluster.now_s - began_s


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [SUM, LINES], ids=["read", "write"])
def test_query_that_waits_for_a_place_ends_at_its_timeout(world: World, text: str) -> None:
    world.latency_s(text % 50)
    running = world.send(text % 300, CALLER_PLACES)
    world.iterate()
    began_s = world.cluster.now_s
    (waiting,) = world.send(text % 300, 1, timeout_ms=200)
    while not waiting:
        world.iterate()
        world.leader.member.tick()

    assert [DeadlineExceeded] == statuses([*waiting])
    assert world.cluster.now_s - began_s < 0.35
    assert CALLER_PLACES == len(world.leader.state.run_queue.evaluations.paused)
    assert [200] * CALLER_PLACES == statuses([*world.finish(running)])
    assert not world.leader.state.run_queue


@pytest.mark.slow
@pytest.mark.parametrize("text", [SUM, LINES], ids=["read", "write"])
def test_burst_is_refused_long_before_its_timeout(world: World, text: str) -> None:
    """A client that has sent a burst is busy too, and needs time to spare."""
    world.latency_s(text % 100)
    began_s = world.cluster.now_s
    sent = world.send(text % 100, 130, timeout_ms=5000)
    while not sent[-1]:
        world.iterate()
        world.leader.member.tick()

    assert world.cluster.now_s - began_s < 2
    assert [Overloaded] == statuses([*sent[-1]])
    assert statuses([*world.finish(sent)]).count(200) >= 40
