"""Tests of demotions and promotions."""

import asyncio
from typing import Any

import pytest

from faunadb.errors import ReadOnlyStandby
from faunadb.model.codec import Demote, QueryResponse
from faunadb.node.admin.standby import REPLAYER_SILENT_S, REQUEST_LIFETIME_S
from support.node.cluster import query
from support.node.helpers import request, run_workers, statuses, value
from support.node.sites import Site, Sites, served

COUNT, CREATE = "A.all().count()", "A.create({}).id"
LARGE = "Set.sequence(0, 1500).forEach(n => A.create({n: n}))"


def count(site: Site) -> object:
    return value(served(site.leader, query(COUNT)))


def write(site: Site) -> int:
    response = served(site.leader, query(CREATE))
    assert [200] == statuses([response])
    return int(response.txn_ts)


def switch_over(source: Site, standby: Site) -> None:
    token = source.demote()
    source.archive()
    assert "" == standby.promote(token=token)


def test_writes_around_a_demotion_are_acknowledged_and_kept_or_plainly_refused(
    east: Site, west: Site
) -> None:
    leader, cluster = east.leader, east.cluster
    before = [host.submit(query(CREATE)) for host in cluster.hosts]
    cluster.others(leader)[0].member.flush_batch()
    leader.deliver()
    assert leader.member.leadership.leader is not None
    leader.member.leadership.leader.end_with(Demote)
    after = [host.submit(query(CREATE)) for host in cluster.hosts]
    cluster.pump()
    run_workers(leader)

    found = statuses([outcome for (outcome,) in before + after])
    assert {200, ReadOnlyStandby} == {*found}
    assert [ReadOnlyStandby] * 3 == found[3:]
    switch_over(east, west)
    assert 1 + found.count(200) == count(west)


@pytest.mark.parametrize("steps", range(4))
def test_long_write_commits_before_a_demotion_or_not_at_all(
    sites: Sites, east: Site, west: Site, steps: int
) -> None:
    """It is in a worker at first, and is then staged in several steps."""
    host, outcomes = east.leader, east.leader.submit(query(LARGE))
    east.cluster.pump()
    deliver = host.workers.evaluate()
    for step in (deliver, host.member.flush_batch, host.member.flush_batch)[:steps]:
        step()

    demotion = sites.loop.create_task(east.admin.demote(lambda: None))
    sites.loop.run_until_complete(asyncio.sleep(0))
    if not steps:
        deliver()
    sites.run(asyncio.wait([demotion]))
    switch_over(east, west)
    sites.tick(20)
    run_workers(host)

    (outcome,) = outcomes
    assert bool(steps) == isinstance(outcome, QueryResponse)
    assert 1 + 1500 * bool(steps) == count(west)


def test_write_that_committed_before_a_demotion_is_acknowledged_to_its_retry(east: Site) -> None:
    retried = query(CREATE, request=request(east.leader))
    first = served(east.leader, retried)

    east.demote()
    east.change_leader()

    assert value(first) == value(served(east.leader, retried))


def test_demotion_survives_leader_changes_and_is_undone_only_with_consent(east: Site) -> None:
    token = east.demote()
    east.change_leader()

    assert token == east.demote()
    assert [ReadOnlyStandby] == statuses([served(east.leader, query(CREATE))])
    assert east.promote(replays=False).startswith("promotion_refused")
    assert east.promote(replays=False, token=token).startswith("promotion_refused")
    assert "" == east.promote(replays=False, accept_data_loss=True)
    assert "" == east.promote(replays=False, accept_data_loss=True)
    assert write(east) > int(token.partition("-")[0])
    assert 2 == east.role_changes


def test_demotion_during_a_leadership_transfer_is_proposed_once(east: Site) -> None:
    target = east.cluster.others(east.leader)[0]
    east.cluster.isolate(target)
    east.leader.member.transfer_leadership(target.id)

    assert east.demote()
    assert 1 == east.role_changes


def test_token_waits_for_exactly_its_demotion(east: Site, west: Site) -> None:
    write(east)
    undone = east.demote()
    assert "has not reached the demotion" in west.promote(token=undone, force=True)

    east.promote(replays=False, accept_data_loss=True)
    write(east)
    token = east.demote()
    east.archive()

    assert f"with the token {token}" in west.promote(token=undone)
    assert "" == west.promote(token=token)
    assert 3 == count(west)
    assert 1 == west.role_changes


def test_promotion_first_applies_everything_in_the_store(sites: Sites, east: Site) -> None:
    delayed = sites.add(follows=east, delay_s=3600)
    delayed.replay()
    last_ts = write(east)
    east.archive()

    assert "" == delayed.promote(accept_data_loss=True)
    assert delayed.record.promotion is not None
    assert last_ts == delayed.record.promotion.last_ts


def test_promotion_without_the_store_needs_force(east: Site, west: Site) -> None:
    east.store.failing.add("read")

    assert "set force" in west.promote(accept_data_loss=True)
    assert "" == west.promote(accept_data_loss=True, force=True)
    write(west)


def test_promotion_without_a_replayer_needs_force_and_waits_for_one(
    sites: Sites, west: Site
) -> None:
    west.change_leader()
    fields: dict[str, Any] = {"replays": False, "accept_data_loss": True, "force": True}

    assert "No replayer is running" in west.promote(**fields)
    sites.skip(REPLAYER_SILENT_S)
    assert "" == west.promote(**fields)


@pytest.mark.parametrize("is_demoted", [False, True])
def test_withdrawn_promotion_takes_no_effect_and_keeps_the_delay(
    sites: Sites, east: Site, *, is_demoted: bool
) -> None:
    delayed = sites.add(follows=east, delay_s=3600)
    assert "pending" in delayed.promote(replays=False, accept_data_loss=True)

    if is_demoted:
        delayed.demote()
    else:
        sites.skip(REQUEST_LIFETIME_S)

    assert "replaying" == delayed.replay().state
    assert 0 == delayed.record.last_ts


def test_delayed_standby_applies_only_old_transactions(sites: Sites, east: Site) -> None:
    delayed, counts = sites.add(follows=east, delay_s=100), []
    sites.skip(60)
    write(east)
    east.archive()

    for _ in range(2):
        sites.skip(50)
        delayed.replay()
        counts.append(count(delayed))

    assert [1, 2] == counts


@pytest.mark.parametrize("kept", range(4))
def test_promotion_to_a_time_ends_within_an_entry(sites: Sites, east: Site, kept: int) -> None:
    delayed = sites.add(follows=east, delay_s=3600)
    outcomes: Any = east.leader.submit_all([query(CREATE)] * 3)
    east.cluster.pump()
    times = [response.txn_ts for (response,) in outcomes]
    east.archive()

    target_ts = [times[0] - 1, *times][kept]
    assert "" == delayed.promote(accept_data_loss=True, target_ts=target_ts)

    assert 1 + kept == count(delayed)
    assert write(delayed) > times[-1]


def test_replay_continues_within_an_entry_after_a_withdrawn_promotion(
    sites: Sites, east: Site
) -> None:
    delayed = sites.add(follows=east, delay_s=60)
    outcomes: Any = east.leader.submit_all([query(CREATE)] * 3)
    east.cluster.pump()
    east.archive()
    delayed.promote(replays=False, accept_data_loss=True, target_ts=outcomes[0][0].txn_ts)
    delayed.replay()
    assert 2 == count(delayed)

    sites.skip(61)

    assert "replaying" == delayed.replay().state
    assert 4 == count(delayed)


def test_promotion_to_a_time_that_the_standby_has_passed_is_refused(east: Site, west: Site) -> None:
    ts = write(east)
    east.archive()
    west.replay()

    assert "after the target time" in west.promote(accept_data_loss=True, target_ts=ts - 1)


def test_promotion_to_a_time_waits_for_the_archive(east: Site, west: Site) -> None:
    ts = write(east)

    assert "before the target" in west.promote(accept_data_loss=True, target_ts=ts)
    east.archive()
    assert "" == west.promote(accept_data_loss=True, target_ts=ts)
    assert 2 == count(west)


def test_timestamps_rise_after_a_promotion_although_the_clocks_are_behind(
    sites: Sites, east: Site, west: Site
) -> None:
    for host in east.cluster.hosts:
        host.clock.skew_us = 3_600_000_000
    sites.tick(110)
    east.leader.member.coordinator.confirm_clock()
    read_ts = served(east.leader, query(COUNT)).txn_ts
    east.archive()
    assert read_ts > west.leader.clock.wall_us()

    assert "" == west.promote(accept_data_loss=True)

    assert write(west) > read_ts


def test_old_source_follows_the_new_one_and_takes_over_again(east: Site, west: Site) -> None:
    token = east.demote()
    east.archive()
    west.replay()
    west.archive()
    east.follow(west.store)
    assert "waiting_for_source" == east.replay().state

    assert "" == west.promote(token=token)
    write(west)
    switch_over(west, east)

    assert 2 == count(east)
    write(east)


def test_old_source_with_writes_of_its_own_never_follows(east: Site, west: Site) -> None:
    write(east)
    east.demote()
    assert "" == west.promote(accept_data_loss=True)
    west.archive()
    east.follow(west.store)

    report = east.replay()

    assert "diverged" == report.state
    assert "discards any writes" in report.message
    assert 2 == count(east)


def test_standby_of_a_standby_can_be_promoted_with_the_token(
    sites: Sites, east: Site, west: Site
) -> None:
    north = sites.add(follows=west)
    write(east)
    token = east.demote()
    east.archive()
    west.replay()
    west.archive()

    assert "" == north.promote(token=token)
    assert 2 == count(north)


def test_second_standby_changes_to_the_promoted_one(sites: Sites, east: Site, west: Site) -> None:
    north = sites.add(follows=east)
    switch_over(east, west)
    north.replay()
    write(west)
    west.archive()

    north.follow(west.store)

    assert "replaying" == north.replay().state
    assert 2 == count(north)
