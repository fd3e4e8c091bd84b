"""Queries of up to 50 ms, which are evaluated once on the event loop (safety rules 1 and 29).

Each created or scanned document takes a fixed amount of virtual CPU time.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from unittest.mock import Mock

import pytest

from faunadb.fql.auth.credentials import decode_secret
from faunadb.fql.executor.scans import CollectionScan
from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.call import Call
from faunadb.node.overload.loop_guard import HEARTBEAT_INTERVAL_S, EvaluationLimit, LoopGuard
from faunadb.node.requests import Caller, Outcome
from faunadb.node.tenants.fair_queue import FairQueue
from faunadb.raft.messages import Heartbeat, HeartbeatResponse
from faunadb.store.transaction import QueryView
from support.node import Cluster
from support.node.cluster import Clock, query
from support.node.helpers import SECONDS, statuses, value

DOCUMENT_S = 0.0002
INVOICE = """let shop = Shop.byId(1)!
shop.update({next: shop.next + 1})
Array.sequence(0, %d).forEach(n => Line.create({invoice: shop.next}))
shop.next"""
SUM = "Item.all().fold(0, (sum, item) => sum + item.n)"  # 45 ms
SMALL = "Shop.byId(1)!.id"


class World:
    """Three members, each of which gets `share` of a CPU."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cluster = Cluster(3)
        self.share = 1.0
        self.cpu_s = 0.0
        for host in self.cluster.hosts:
            host.state.run_queue.guard.memory_bytes = lambda: 0
            monkeypatch.setattr(host.clock, "working_s", lambda: self.cpu_s)
        self.leader = leader = self.cluster.elect()
        leader.data('["Shop", "Line", "Item"].forEach(name => Collection.create({name: name}))')
        leader.data("Shop.create({id: 1, next: 0})")
        leader.data("Set.sequence(0, 225).forEach(id => Item.create({id: id, n: 1}))")
        leader.data("""Role.create({name: "user", membership: {resource: "Item"}, privileges:
            ["Shop", "Line", "Item"].map(name =>
              {resource: name, actions: {read: true, write: true, create: true}})})""")
        self._charge_documents(monkeypatch)

    def _charge_documents(self, monkeypatch: pytest.MonkeyPatch) -> None:
        put = QueryView.put
        elements = CollectionScan.elements

        def slow_put(*arguments: Any, **options: Any) -> Any:
            self._work()
            return put(*arguments, **options)

        def slow_elements(*arguments: Any) -> Iterator[Any]:
            for element in elements(*arguments):
                self._work()
                yield element

        monkeypatch.setattr(QueryView, "put", slow_put)
        monkeypatch.setattr(CollectionScan, "elements", slow_elements)

    def _work(self) -> None:
        self.cpu_s += DOCUMENT_S
        self.cluster.now_s += DOCUMENT_S / self.share

    def user(self, number: int) -> Caller:
        secret = self.leader.data(f"Token.create({{document: Item({number})}}).secret")
        return Caller("", claim=decode_secret(secret))

    def finish(self, sent: list[list[Outcome]]) -> list[Outcome]:
        for _ in range(10 * SECONDS):
            if not all(sent):
                self.cluster.tick()
        return [outcome for (outcome,) in sent]

    def evaluations(self, word: str) -> int:
        shapes = self.leader.engine.totals.snapshot(()).values()
        return sum(shape.evaluations for shape in shapes if word in shape.query)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


@pytest.mark.parametrize("is_user", [False, True])
@pytest.mark.parametrize("share", [1, 0.25])
@pytest.mark.parametrize("lines", [50, 100, 245])
def test_contended_write_is_evaluated_once(
    world: World, lines: int, share: float, is_user: bool
) -> None:
    caller = world.user(1) if is_user else Caller()
    world.share = share
    sent = [host.submit(query(INVOICE % lines, caller=caller)) for host in world.cluster.hosts * 3]

    assert set(range(1, 10)) == set(map(value, world.finish(sent)))
    assert 9 == world.evaluations("invoice")


def test_writes_of_many_users_are_evaluated_once(world: World) -> None:
    users = [world.user(number) for number in range(40)]
    world.share = 0.25
    world.finish([world.leader.submit(query(INVOICE % 150, caller=user)) for user in users])

    assert world.evaluations("invoice") <= 42


def test_work_after_the_last_check_is_followed_by_heartbeats_and_a_cooldown() -> None:
    now_s = 0.0
    guard = LoopGuard(Clock(lambda: now_s))
    guard.repeat_heartbeats = Mock()
    limit = EvaluationLimit(guard, Call(), lambda: now_s)
    now_s = 0.06
    limit.finish()

    assert guard.is_cooling_down
    guard.repeat_heartbeats.assert_called_once()


@pytest.mark.parametrize("through_follower", [False, True])
@pytest.mark.parametrize(("text", "jobs"), [(SUM, 1), (INVOICE % 225, 0)], ids=["read", "write"])
def test_only_a_read_goes_straight_to_a_free_worker(
    world: World, text: str, jobs: int, through_follower: bool
) -> None:
    for each in world.cluster.hosts:
        each.state.run_queue.costs.suits_worker = lambda _: True
    host = world.cluster.others(world.leader)[0] if through_follower else world.leader
    for _ in range(3):
        world.finish([host.submit(query(text))])
    before_s = world.cpu_s
    host.submit(query(text))
    world.cluster.tick(5)

    assert jobs == sum(len(each.workers.jobs) for each in world.cluster.hosts)
    assert bool(jobs) == (world.cpu_s == before_s)


def test_longer_write_moves_to_a_worker(world: World) -> None:
    world.leader.submit(query(INVOICE % 1000))
    world.cluster.pump()

    assert 1 == len(world.leader.workers.jobs)
    assert world.cpu_s < 0.065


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


@pytest.mark.parametrize("is_leader", [True, False])
def test_heartbeats_leave_during_an_evaluation(world: World, is_leader: bool) -> None:
    follower = world.cluster.others(world.leader)[0]
    host, peer = (world.leader, follower) if is_leader else (follower, world.leader)
    world.cluster.tick(SECONDS)
    world.share = 0.1
    sent: list[type] = []

    def send_queued() -> None:
        assert peer.inbox
        sent.append(type(peer.inbox.pop()[1]))

    host.state.run_queue.guard.send_queued = send_queued

    assert 225 == host.data(SUM)
    assert {Heartbeat if is_leader else HeartbeatResponse} == set(sent)
    assert len(sent) >= 0.45 // (1.5 * HEARTBEAT_INTERVAL_S)


def test_former_leader_repeats_no_heartbeat(world: World) -> None:
    old = world.leader
    world.cluster.tick(SECONDS)
    old.member.transfer_leadership()
    world.cluster.elect(after=old)
    old.state.run_queue.guard.repeat_heartbeats()

    assert Heartbeat not in {type(each) for host in world.cluster.hosts for _, each in host.inbox}


@pytest.mark.parametrize("text", [SUM, INVOICE % 225], ids=["read", "write"])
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
    world.cluster.pump()
    began_s = world.cluster.now_s
    world.finish([world.leader.submit(query(SMALL, caller=user))])

    assert world.cluster.now_s - began_s < 0.25
    assert not all(hostile)
    assert [200] * 8 == statuses([*world.finish(hostile)])


def test_visitor_cannot_make_the_shape_of_another_user_wait(world: World) -> None:
    user, visitor = world.user(1), world.user(2)
    world.share = 0.25
    world.leader.data(f'Item.byId("#{{{SUM} - 1}}")!.n', caller=visitor)

    assert world.leader.state.run_queue.guard.is_cooling_down
    assert 1 == world.leader.data('Item.byId("7")!.n', caller=user)


@pytest.mark.parametrize("recovers", [True, False])
def test_throttled_user_gets_one_more_attempt_before_a_worker(world: World, recovers: bool) -> None:
    caller = world.user(1)
    world.share = 0.1
    outcomes = world.leader.submit(query(INVOICE % 225, caller=caller))
    world.share = 0.25 if recovers else 0.1
    world.cluster.tick(SECONDS)

    assert ([200] if recovers else []) == statuses([*outcomes])
    assert (0 if recovers else 1) == len(world.leader.workers.jobs)


def test_postponed_writes_move_to_the_next_leader(world: World) -> None:
    world.share = 0.25
    sent = [world.leader.submit(query(f"let v{n} = 1\n{INVOICE % 225}")) for n in range(4)]
    world.cluster.pump()
    assert not all(sent)
    world.leader.member.transfer_leadership()

    assert {1, 2, 3, 4} == set(map(value, world.finish(sent)))


@pytest.mark.parametrize(("share", "expected_ms"), [(1, 60), (0.25, 210), (0.01, 510)])
def test_preempted_query_gets_more_time_up_to_a_limit(
    share: float, expected_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    elapsed_ms = 0
    clock = Clock(lambda: elapsed_ms / 1000)
    monkeypatch.setattr(clock, "working_s", lambda: share * elapsed_ms / 1000)
    limit = EvaluationLimit(LoopGuard(clock), Call())

    with suppress(OverBudget):
        while (elapsed_ms := elapsed_ms + 1) < 1000:
            limit.check()

    assert pytest.approx(expected_ms, abs=3) == elapsed_ms


def test_tenant_with_one_long_item_at_a_time_gets_an_equal_share() -> None:
    queue = FairQueue[float]()
    spent_ms = Counter[int]()
    queue.push((1,), 0.05)
    queue.push((2,), 0.001)
    for _ in range(2000):
        tenant, cost_s = queue.pop()
        queue.charge(tenant, cost_s)
        queue.push(tenant, cost_s)
        spent_ms[tenant[0]] += round(1000 * cost_s)

    assert pytest.approx(spent_ms[1], rel=0.1) == spent_ms[2]
