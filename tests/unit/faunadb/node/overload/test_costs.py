"""The prediction of a query's cost from earlier queries of its shape."""

import contextlib
import itertools
import json

import pytest

from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.activity.totals import ShapeTotals
from faunadb.node.call import Call
from faunadb.node.overload.backlog import Lane
from faunadb.node.overload.costs import (
    REMEMBER_S,
    SAME_OVERRUNS,
    SKIPS_MAX,
    VARIED_OVERRUNS,
    JobCosts,
    LoopCosts,
)
from faunadb.node.requests import Fql, Query
from faunadb.node.tenants.tenant import Tenant
from faunadb.node.workers.scheduler import Scheduled, WorkerScheduler
from faunadb.store.schema import SchemaCache
from support.node.cluster import Host, query
from support.node.helpers import run_workers, value

shape_of = ShapeTotals().find


def call(text: str, secret: int = -2) -> Call:
    sent = query(text, tenant=Tenant((1, secret)))
    return Call(sent, deadline_s=0.0, on_done=lambda *_: None, shape=shape_of(sent))


def is_tried(costs: LoopCosts, argument: int, *, secret: int = -2, fits: bool = False) -> bool:
    tried = []

    def evaluate() -> None:
        tried.append(True)
        if not fits:
            raise OverBudget

    with contextlib.suppress(OverBudget):
        costs.attempt(call(f"f({argument})", secret), SchemaCache(), evaluate)
    return bool(tried)


def test_shape_ignores_values_and_literals() -> None:
    def shapes(function: str, text: str) -> set[object]:
        bodies = [
            {"query": f"{function}({len(text)}, \"{text}\", '{text}')"},
            {"query": f"{function}(a)", "arguments": {"a": text}},
            {"query": {"fql": [{"fql": [function, "("]}, {"value": text}, ")"]}},
        ]
        return {shape_of(Query(Fql(json.dumps(body).encode()))) for body in bodies}

    assert shapes("f", "one") == shapes("f", "another")
    assert 6 == len(shapes("f", "one") | shapes("g", "one"))


@pytest.mark.parametrize(
    "body",
    [b"[]", b'{"query":"\xff"}', b'{"a":' + b"[" * 8000, b'{"query":' + b'{"fql":[' * 1000],
    ids=len,
)
def test_invalid_body_has_a_shape(body: bytes) -> None:
    assert shape_of(Query(Fql(b""))) == shape_of(Query(Fql(body)))


def test_template_near_the_recursion_limit_has_a_shape() -> None:
    for depth in range(300, 800):
        assert shape_of(Query(Fql(b'{"query":' + b'{"fql":[' * depth + b"]}" * depth + b"}")))


@pytest.mark.parametrize(("step", "count"), [(0, SAME_OVERRUNS), (1, VARIED_OVERRUNS)])
def test_query_that_keeps_overrunning_is_tried_only_occasionally(step: int, count: int) -> None:
    costs = LoopCosts(lambda: 0.0)
    expected = [True] * count + [False] * SKIPS_MAX + [True, False]

    assert expected == [is_tried(costs, step * n) for n in range(len(expected))]
    assert is_tried(costs, 0, secret=-3, fits=True)


def test_expensive_values_do_not_move_cheap_ones_to_a_worker() -> None:
    costs = LoopCosts(lambda: 0.0)
    for step in (0, 1):
        for number in range(20):
            is_tried(costs, step * number)
        assert is_tried(costs, 100 + step, fits=True)


@pytest.mark.parametrize(
    ("times_s", "lane"),
    [((0, 0.1, 0), Lane.CHEAP), ((0.001, 0.1), Lane.MODERATE), ((0.01, 0.01, 0), Lane.MODERATE)],
)
def test_usual_time_selects_the_lane(times_s: tuple[float, ...], lane: Lane) -> None:
    spent_s: list[float] = []
    costs = LoopCosts(lambda: sum(spent_s))
    for time_s in times_s:
        costs.attempt(call("f()"), SchemaCache(), spent_s.append, time_s)

    assert lane is costs.place(call("f()"))[0]


def test_each_slow_shape_has_its_own_branch() -> None:
    spent_s: list[float] = []
    costs = LoopCosts(lambda: sum(spent_s))
    for text in "fgfg":
        costs.attempt(call(text), SchemaCache(), spent_s.append, 0.001)

    assert costs.place(call("f")) != costs.place(call("g"))


def test_shapes_keep_their_own_costs_when_there_is_no_time_to_learn_new_ones() -> None:
    spent_s: list[float] = []
    totals, costs = ShapeTotals(float, itertools.count().__next__), LoopCosts(lambda: sum(spent_s))

    def of(text: str) -> Call:
        return Call(
            query(text), deadline_s=0.0, on_done=lambda *_: None, shape=totals.find(query(text))
        )

    for number in range(5):  # The first lookup uses up the time.
        for name in ("known", "unknown"):
            costs.attempt(of(f"{name}({number})"), SchemaCache(), spent_s.append, 0.01)

    assert Lane.MODERATE is costs.place(of("known(9)"))[0]
    assert Lane.CHEAP is costs.place(of("cheap(9)"))[0]


def test_overruns_are_forgotten() -> None:
    now_s = [0.0]
    costs = LoopCosts(lambda: now_s[0])
    assert not all(is_tried(costs, 0) for _ in range(10))
    now_s[0] = REMEMBER_S
    costs.forget_old()

    assert is_tried(costs, 0)


@pytest.mark.parametrize("prefix", ["", "A.create({}); "])
def test_member_passes_a_known_long_query_straight_to_a_worker(one: Host, prefix: str) -> None:
    for _ in range(SAME_OVERRUNS + 1):
        outcomes = one.submit(query(prefix + "Set.sequence(0, 5000).count()"))
        one.cluster.pump()
        run_workers(one)
        assert 5000 == value(*outcomes)

    assert 1 == one.state.run_queue.costs.skips_total


@pytest.mark.parametrize(("arrival_s", "first"), [(1.0, Lane.CHEAP), (3.0, Lane.COSTLY)])
def test_short_job_overtakes_a_long_one_for_a_while(arrival_s: float, first: Lane) -> None:
    costs, scheduler = JobCosts(ShapeTotals()), WorkerScheduler[Scheduled](1)
    for text, run_s, since_s in (("long", 0.1, 0.0), ("short", 0.001, arrival_s)):
        costs.record(costs.key(query(text)), run_s)
        scheduler.add(Scheduled(tenant=(), since_s=since_s, lane=costs.lane(query(text))))
    job = scheduler.next(arrival_s)

    assert job is not None
    assert first is job.lane
