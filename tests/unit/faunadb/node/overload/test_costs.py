"""The estimate of a query's CPU time from earlier queries of its shape."""

import itertools
import json

import pytest

from faunadb.node.activity.totals import ShapeTotals
from faunadb.node.call import Call
from faunadb.node.overload.backlog import Lane
from faunadb.node.overload.costs import GENERATION_ESTIMATES_MAX, GENERATION_S, Costs
from faunadb.node.requests import Fql, Query
from faunadb.node.tenants.tenant import Tenant
from faunadb.node.workers.scheduler import Scheduled, WorkerScheduler
from support.node.cluster import query

shape_of = ShapeTotals().find


def call(text: str, secret: int = -2) -> Call:
    sent = query(text, tenant=Tenant((1, secret)))
    return Call(sent, deadline_s=0.0, on_done=lambda *_: None, shape=shape_of(sent))


def record(costs: Costs, measured: Call, cpu_s: float, *, is_complete: bool = True) -> None:
    assert measured.shape is not None
    costs.record(measured.query, measured.shape, cpu_s, is_complete=is_complete)


def expected_s(costs: Costs, asked: Call) -> float | None:
    return costs.expected_s(asked.query, asked.shape)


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


@pytest.mark.slow
def test_template_near_the_recursion_limit_has_a_shape() -> None:
    for depth in range(300, 800):
        assert shape_of(Query(Fql(b'{"query":' + b'{"fql":[' * depth + b"]}" * depth + b"}")))


@pytest.mark.parametrize(
    ("times_s", "lane"),
    [
        ((), Lane.CHEAP),
        ((0, 0.1), Lane.CHEAP),
        ((0.1, 0.1, 0), Lane.CHEAP),
        ((0.001, 0.1), Lane.MODERATE),
        ((0, 0.1, 0.1), Lane.COSTLY),
    ],
)
def test_shorter_of_the_last_two_times_selects_the_lane(
    times_s: tuple[float, ...], lane: Lane
) -> None:
    costs = Costs()
    for time_s in times_s:
        record(costs, call("f()"), time_s)

    assert lane is costs.place(call("f()"))[0]


def test_each_tenant_has_its_own_estimate() -> None:
    costs = Costs()
    record(costs, call("f(1)", secret=-2), 0.1)

    assert 0.1 == expected_s(costs, call("f(2)", secret=-2))
    assert expected_s(costs, call("f(1)", secret=-3)) is None


@pytest.mark.parametrize(
    ("earlier_s", "stopped_s", "result_s"),
    [(None, 0.001, None), (None, 0.3, 0.3), (0.001, 0.3, 0.3), (5.0, 0.3, 5.0)],
)
def test_abandoned_evaluation_only_raises_the_estimate(
    earlier_s: float | None, stopped_s: float, result_s: float | None
) -> None:
    costs = Costs()
    if earlier_s is not None:
        record(costs, call("f()"), earlier_s)
    record(costs, call("f()"), stopped_s, is_complete=False)

    assert result_s == expected_s(costs, call("f()"))


def test_each_slow_shape_has_its_own_branch() -> None:
    costs = Costs()
    for text in "fg":
        record(costs, call(text), 0.001)

    assert costs.place(call("f")) != costs.place(call("g"))


def test_shapes_keep_their_own_costs_when_there_is_no_time_to_learn_new_ones() -> None:
    totals, costs = ShapeTotals(float, itertools.count().__next__), Costs()

    def of(text: str) -> Call:
        return Call(query(text), shape=totals.find(query(text)))

    for number in range(5):  # The first lookup uses up the time.
        for name in ("known", "unknown"):
            record(costs, of(f"{name}({number})"), 0.01)

    assert Lane.MODERATE is costs.place(of("known(9)"))[0]
    assert Lane.CHEAP is costs.place(of("cheap(9)"))[0]


def test_estimate_expires_unless_it_is_measured_again() -> None:
    costs = Costs()
    record(costs, call("old"), 0.1)
    for now_s in (0, GENERATION_S):
        assert 0.1 == expected_s(costs, call("old"))
        record(costs, call("used"), 0.1)
        costs.expire(now_s)

    assert expected_s(costs, call("old")) is None
    assert 0.1 == expected_s(costs, call("used"))


def test_estimates_are_bounded() -> None:
    costs, first = Costs(), call("f()")
    record(costs, first, 0.1)
    for secret in range(2 * GENERATION_ESTIMATES_MAX):
        other = Query(first.query.kind, tenant=Tenant((1, -3 - secret)))
        record(costs, Call(other, shape=first.shape), 0.1)

    assert expected_s(costs, first) is None


@pytest.mark.parametrize(("arrival_s", "first"), [(1.0, Lane.CHEAP), (3.0, Lane.COSTLY)])
def test_short_job_overtakes_a_long_one_for_a_while(arrival_s: float, first: Lane) -> None:
    scheduler = WorkerScheduler[Scheduled](1)
    for lane, since_s in ((Lane.COSTLY, 0.0), (Lane.CHEAP, arrival_s)):
        scheduler.add(Scheduled(tenant=(), since_s=since_s, lane=lane))
    job = scheduler.next(arrival_s)

    assert job is not None
    assert first is job.lane
