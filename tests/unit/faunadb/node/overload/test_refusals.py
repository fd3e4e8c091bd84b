"""The responses that clients get from a member that refuses their requests."""

import pytest

from faunadb.api.responses import error_headers
from faunadb.errors import FaunaError, Overloaded
from faunadb.node import admission
from support.node.cluster import Cluster, Host, query
from support.node.helpers import request, stall_log

REFUSAL = Overloaded("Overloaded.", retry_after_s=1)


@pytest.mark.parametrize("place", ["follower", "leader"])
def test_refused_write_has_a_retry_delay(monkeypatch: pytest.MonkeyPatch, place: str) -> None:
    leader = Cluster(3).elect()
    follower = leader.cluster.others(leader)[0]
    if place == "leader":
        monkeypatch.setattr(leader.member.forwarded, "_overload", lambda _: REFUSAL)
    else:
        monkeypatch.setattr(follower.member.admission, "overload", lambda _: REFUSAL)
    write = 'Collection.create({ name: "A" })'
    outcome = follower.execute(write)

    assert isinstance(outcome, FaunaError)
    assert 429 == outcome.http_status
    assert ("retry-after", "1") in error_headers(outcome)


def test_retry_gets_its_stored_result_while_the_workers_refuse(
    one: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    created = one.data("A.create({}).id", request=request(one))
    monkeypatch.setattr(type(one.workers), "waiting_count", 1)
    monkeypatch.setattr(one.workers, "refusal", lambda _: REFUSAL)
    monkeypatch.setattr(one.state.run_queue.costs, "expected_s", lambda *_: 1.0)

    assert REFUSAL is one.execute("A.create({}).id")
    assert created == one.data("A.create({}).id", request=request(one), attempt=2)


def test_pending_queries_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "REQUESTS_IN_FLIGHT_MAX", 8)
    leader = Cluster().elect()
    stall_log(leader)
    outcomes = [leader.submit(query('Collection.create({ name: "A" })')) for _ in range(9)]

    assert [[]] * 8 + [[429]] == [[each.http_status for each in some] for some in outcomes]
