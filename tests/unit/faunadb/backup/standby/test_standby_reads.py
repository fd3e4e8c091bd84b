"""Tests of the queries that a standby serves and refuses."""

import json
from typing import Any

import pytest

from faunadb.errors import ReadOnlyStandby, TooManyPending
from faunadb.fql.auth.access_providers import AUDIENCE, global_id, jwt_secret_claim
from faunadb.fql.auth.credentials import decode_secret
from faunadb.node.requests import Caller, FeedRequest, Outcome, Query
from support.node.cluster import query
from support.node.helpers import request, run_workers, statuses, value
from support.node.sites import Site, Sites, served

READ, WRITE = 'A.byId("1")!.n', 'A.byId("1")!.update({n: 1}).n'
MAY_WRITE = f"if (false) {WRITE} else {READ}"
LONG = f"Set.sequence(0, 5000).fold(0, (a, b) => 0) + {READ}"
ROLE = """Role.create({name: "r", membership: [{resource: "A"}],
    privileges: [{resource: "A", actions: {read: true}}]})"""
PROVIDER = 'AccessProvider.create({name: "p", issuer: "i", jwks_uri: "https://id/k", roles: "r"})'
IN_A_MINUTE = 'Time.now().add(60, "seconds")'


def catch_up(source: Site, standby: Site) -> None:
    source.archive()
    assert "replaying" == standby.replay().state


def status_on_all(standby: Site, caller: Caller) -> set[object]:
    requests = [query(text, caller=caller) for text in (READ, MAY_WRITE, LONG)]
    return {*statuses([served(host, each) for host in standby.cluster.hosts for each in requests])}


def event_source(site: Site) -> str:
    return str(value(served(site.leader, query("A.all().eventSource()"))))


def jwt_caller(**claims: int) -> Caller:
    payload = json.dumps({"iss": "i", "aud": AUDIENCE + global_id(0, 0), **claims})
    return Caller("", claim=jwt_secret_claim(payload.encode(), "https://id/k", 0))


@pytest.mark.parametrize(
    "text", [WRITE, 'Collection.create({name: "B"})', 'Key.create({role: "admin"})']
)
def test_standby_refuses_writes_through_every_member(west: Site, text: str) -> None:
    before = west.record.state_hash

    outcomes = [served(host, query(text)) for host in west.cluster.hosts]

    assert [ReadOnlyStandby] * 3 == statuses(outcomes)
    assert before == west.record.state_hash


def test_reads_of_one_batch_share_the_replayed_timestamp(west: Site) -> None:
    """A later timestamp could belong to a transaction that has not been replayed yet."""
    outcomes: Any = west.leader.submit_all([query(READ)] * 3)
    west.cluster.pump()

    assert {west.record.replayed_us} == {response.txn_ts for (response,) in outcomes}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("options", [{}, {"max_staleness_ms": 60_000}])
@pytest.mark.parametrize("text", [READ, MAY_WRITE])
def test_client_that_has_seen_later_data_must_retry(
    east: Site, west: Site, text: str, options: dict[str, Any]
) -> None:
    follower = west.cluster.others(west.leader)[0]
    assert 0 == value(served(follower, query(text, **options)))
    ahead = query(text, last_txn_ts=served(east.leader, query(WRITE)).txn_ts, **options)

    assert [TooManyPending] == statuses([served(follower, ahead)])
    catch_up(east, west)
    assert 1 == value(served(follower, ahead))


def test_retry_of_a_replayed_write_gets_its_response(east: Site, west: Site) -> None:
    write = query("A.create({n: 7}).id", request=request(east.leader))
    first = served(east.leader, write)
    catch_up(east, west)

    assert value(first) == value(served(west.leader, write))
    assert "" == west.promote(accept_data_loss=True)
    assert value(first) == value(served(west.leader, write))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "create",
    [
        f'Key.create({{role: "server", ttl: {IN_A_MINUTE}}})',
        f'Token.create({{document: A.byId("1")!, ttl: {IN_A_MINUTE}}})',
        f"Token.create({{document: A.create({{ttl: {IN_A_MINUTE}}})}})",
    ],
)
def test_secret_expires_by_the_current_time_while_the_replay_is_stopped(
    sites: Sites, east: Site, west: Site, create: str
) -> None:
    east.leader.data(ROLE)
    caller = Caller("", claim=decode_secret(east.leader.data(f"{create}.secret")))
    catch_up(east, west)
    assert {200} == status_on_all(west, caller)

    sites.skip(61)

    assert {401} == status_on_all(west, caller)


def test_jwt_is_valid_between_its_times_by_the_current_time(
    sites: Sites, east: Site, west: Site
) -> None:
    east.leader.data(ROLE)
    east.leader.data(PROVIDER)
    catch_up(east, west)
    now_s = east.leader.clock.wall_us() // 1_000_000
    caller, found = jwt_caller(nbf=now_s + 50, exp=now_s + 150), []

    for _ in range(3):
        found.append(status_on_all(west, caller))
        sites.skip(100)

    assert [{401}, {200}, {401}] == found


def test_open_stream_loses_access_when_its_key_expires(
    sites: Sites, east: Site, west: Site
) -> None:
    secret = east.leader.data(f'Key.create({{role: "server", ttl: {IN_A_MINUTE}}}).secret')
    catch_up(east, west)
    feed = FeedRequest(event_source(west), 1, stream=True, changes=())
    status_check = Query(feed, caller=Caller("", claim=decode_secret(secret)))
    outcomes: list[Any] = []

    for _ in range(2):
        west.leader.member.reads.read_here(status_check, outcomes.append)
        sites.skip(61)

    assert [200, 401] == statuses(outcomes)


def overwrite_and_remove_history(sites: Sites, source: Site) -> int:
    ts: int = served(source.leader, query(WRITE)).txn_ts
    sites.skip(200)
    sites.tick(110)  # The last transaction evicts the idempotency records.
    sites.skip(3600)
    sites.tick(110)
    return ts


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [LONG, MAY_WRITE])
def test_query_in_a_worker_never_reads_a_snapshot_whose_history_was_removed(
    sites: Sites, east: Site, west: Site, text: str
) -> None:
    overwrite_and_remove_history(sites, east)
    outcomes: Any = west.leader.submit(query(text))
    west.cluster.pump()

    catch_up(east, west)
    run_workers(west.leader)

    assert [TooManyPending] == statuses(outcomes)
    assert 1 == value(served(west.leader, query(text)))


def test_slow_follower_never_reads_a_snapshot_whose_history_was_removed(
    sites: Sites, east: Site, west: Site
) -> None:
    overwrite_and_remove_history(sites, east)
    follower = west.cluster.others(west.leader)[0]
    outcomes: Any = follower.submit(query(READ))
    follower.member.end_batch()
    for host in west.leader, *west.cluster.others(west.leader), west.leader:
        host.deliver()
        host.member.end_batch()
    (read_point,) = (each for each in follower.inbox if isinstance(each[1], tuple))
    follower.inbox.remove(read_point)

    catch_up(east, west)
    sites.tick(15)
    follower.inbox.append(read_point)
    west.cluster.pump()

    assert [TooManyPending] == statuses(outcomes)


def test_stream_fails_rather_than_misreport_a_change_whose_history_was_removed(
    sites: Sites, east: Site, west: Site
) -> None:
    """Without the earlier version, the update would be reported as an addition."""
    token = event_source(west)
    ts = overwrite_and_remove_history(sites, east)
    catch_up(east, west)
    outcomes: list[Outcome] = []

    feed = FeedRequest(token, 1, stream=True, changes=((ts, 0, 1),))
    west.leader.member.reads.read_here(Query(feed), outcomes.append)

    page: Any = value(outcomes[0])
    assert ["stream_overflow"] == [event.get("error", {}).get("code") for event in page["events"]]
