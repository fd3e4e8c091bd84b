"""The requests that a queue with a standing backlog refuses."""

from collections.abc import Sequence
from itertools import zip_longest

import pytest
from msgspec.structs import replace

from faunadb.api.live.scheduler import NULL_QUERY
from faunadb.node.overload.backlog import CALM_S, CROWD, SHEDDING_S_MAX, Backlog, Lane
from faunadb.node.requests import FeedRequest, Query
from faunadb.node.tenants.tenant import Tenant, TenantPath
from support.node.cluster import query

KEY = (1, -2)
QUERY = query("0", timeout_ms=5000, tenant=Tenant(KEY))


def refuses(backlog: Backlog, lane: Lane, request: Query, now_s: float) -> bool:
    return backlog.refusal(lane, request.tenant.path, request, now_s) is not None


def measured(
    tenants: Sequence[TenantPath], served_s: Sequence[float] = (0.5, 1.0), initial: int = 1
) -> Backlog:
    """Return a queue that has `initial` requests when it is first served, and then the rest."""
    backlog = Backlog("a test")
    for now_s, arrivals in zip_longest(served_s, (tenants[:initial], tenants[initial:])):
        for tenant in arrivals or ():
            backlog.enter(Lane.COSTLY, tenant, 0.0)
        if now_s is not None:
            backlog.serve(Lane.COSTLY, tenants[0], now_s)
    return backlog


@pytest.mark.parametrize("culprit", [(), KEY, (1, -3), (2, -2), (1, 5, -2)])
@pytest.mark.parametrize("caller", [(), KEY, (1, 5, -2)])
def test_only_the_lane_and_tenant_with_the_backlog_are_refused(
    culprit: TenantPath, caller: TenantPath
) -> None:
    backlog, request = measured([culprit] * 100), replace(QUERY, tenant=Tenant(caller))
    assert refuses(backlog, Lane.COSTLY, replace(QUERY, tenant=Tenant(culprit)), 1.0)

    refused = [lane for lane in Lane if refuses(backlog, lane, request, 1.0)]
    assert ([Lane.COSTLY] if caller == culprit else []) == refused


def test_many_secrets_with_one_request_each_overload_only_their_database() -> None:
    backlog = measured([(1, -10 - number) for number in range(100)])

    assert refuses(backlog, Lane.COSTLY, QUERY, 1.0)
    assert not refuses(backlog, Lane.COSTLY, replace(QUERY, tenant=Tenant((2, -2))), 1.0)


@pytest.mark.parametrize(
    ("count", "served_s", "timeout_ms", "is_refused"),
    [
        pytest.param(1000, [0.0], 5000, False, id="burst"),
        pytest.param(100, [n / 100 for n in range(26)] + [4.0], 5000, False, id="one stall"),
        pytest.param(CROWD - 1, [60.0, 120.0], 5000, False, id="a few long queries"),
        pytest.param(50, [1.0, 2.0], 120_000, False, id="long timeouts"),
        pytest.param(100, [0.5, 1.0], 600_000, True, id="too many for any timeout"),
    ],
)
def test_overload_needs_a_crowd_and_a_lasting_wait(
    count: int, served_s: list[float], timeout_ms: int, *, is_refused: bool
) -> None:
    backlog, request = measured([KEY] * count, served_s), replace(QUERY, timeout_ms=timeout_ms)

    assert is_refused == bool(refuses(backlog, Lane.COSTLY, request, served_s[-1]))


@pytest.mark.parametrize(("every_s", "end_s"), [(1.0, SHEDDING_S_MAX), (CALM_S, CALM_S)])
def test_shedding_keeps_the_queue_short_and_then_ends(every_s: float, end_s: float) -> None:
    backlog, now_s = measured([KEY] * 20), 1.0
    assert refuses(backlog, Lane.COSTLY, QUERY, now_s)
    backlog.leave(Lane.COSTLY, KEY, 16)
    while now_s < 100 and refuses(backlog, Lane.COSTLY, QUERY, now_s):
        now_s += every_s

    assert 1.0 + end_s == now_s


def test_queue_of_a_fixed_number_of_clients_is_not_overloaded() -> None:
    assert not refuses(measured([KEY] * 60, initial=60), Lane.COSTLY, QUERY, 1.0)
    assert refuses(measured([KEY] * 60, initial=40), Lane.COSTLY, QUERY, 1.0)


def test_requests_that_keep_subscriptions_open_are_never_refused() -> None:
    backlog = measured([()] * 100)

    assert not refuses(backlog, Lane.COSTLY, Query(NULL_QUERY), 1.0)
    assert not refuses(backlog, Lane.COSTLY, Query(FeedRequest("", 1, stream=True)), 1.0)
    assert refuses(backlog, Lane.COSTLY, Query(NULL_QUERY, source="10.0.0.1"), 1.0)


def test_late_request_is_refused_only_if_it_has_waited_and_others_wait() -> None:
    assert measured([KEY] * 2).late_refusal(Lane.COSTLY, QUERY, 3.0, 0.0)
    assert not measured([KEY] * 2).late_refusal(Lane.COSTLY, QUERY, 3.0, 1.0)
    assert not measured([KEY] * 2).late_refusal(Lane.COSTLY, QUERY, 0.3, 0.0)
    assert not measured([KEY]).late_refusal(Lane.COSTLY, QUERY, 3.0, 0.0)
