"""Tests of demotions and promotions."""

import asyncio
from typing import Any

import pytest

from faunadb.backup.replay import stored_read_point
from faunadb.backup.role_records import has_moved, mark_moved, record_role, recorded_role
from faunadb.errors import ReadOnlyStandby
from faunadb.model.codec import Demote, DisableWrites, QueryResponse
from faunadb.model.role import HISTORY_MAX, Fencing, Role, seeded
from faunadb.node.admin.models import AdminError, RoleRequest
from faunadb.node.admin.standby import REPLAYER_SILENT_S, REQUEST_LIFETIME_S
from support.node.cluster import query
from support.node.helpers import SECONDS, request, run_workers, statuses, value
from support.node.sites import Site, Sites, served

COUNT, CREATE = "A.all().count()", "A.create({}).id"
LARGE = "Set.sequence(0, 1500).forEach(n => A.create({n: n}))"
UNDO: dict[str, Any] = {"replays": False, "undo_demotion": True, "force": True}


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
    cluster.others(leader)[0].member.end_batch()
    leader.deliver()
    assert leader.member.leadership.leader is not None
    leader.member.leadership.leader.end_with(lambda ts, _: Demote(ts, seeded(ts)))
    after = [host.submit(query(CREATE)) for host in cluster.hosts]
    cluster.pump()
    run_workers(leader)

    found = statuses([outcome for (outcome,) in before + after])
    assert {200, ReadOnlyStandby} == {*found}
    assert [ReadOnlyStandby] * 3 == found[3:]
    switch_over(east, west)
    assert 1 + found.count(200) == count(west)


@pytest.mark.slow
@pytest.mark.parametrize("steps", range(4))
def test_long_write_commits_before_a_demotion_or_not_at_all(
    sites: Sites, east: Site, west: Site, steps: int
) -> None:
    """It is in a worker at first, and is then staged in several steps."""
    host, outcomes = east.leader, east.leader.submit(query(LARGE))
    east.cluster.pump()
    deliver = host.workers.evaluate()
    for step in (deliver, host.member.end_batch, host.member.end_batch)[:steps]:
        step()

    demotion = sites.loop.create_task(east.admin.demote(RoleRequest(), lambda: None))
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
    assert "No replayer is running" in east.promote(replays=False, accept_data_loss=True)
    assert "No replayer is running" in east.promote(replays=False, undo_demotion=True)
    assert "" == east.promote(**UNDO)
    assert "" == east.promote(**UNDO)
    assert write(east) > int(token.partition("-")[0])
    assert 2 == east.role_changes


def test_demotion_during_a_leadership_transfer_is_proposed_once(east: Site) -> None:
    target = east.cluster.others(east.leader)[0]
    east.cluster.isolate(target)
    east.leader.member.transfer_leadership(target.id)

    assert east.demote()
    assert 1 == east.role_changes


@pytest.mark.slow
def test_token_waits_for_exactly_its_demotion(east: Site, west: Site) -> None:
    write(east)
    undone = east.demote()
    assert "has not reached the demotion" in west.promote(token=undone, force=True)

    east.promote(**UNDO)
    write(east)
    token = east.demote()
    east.archive()

    assert "the token is outdated" in west.promote(token=undone)
    assert "" == west.promote(token=token)
    assert 3 == count(west)
    assert 1 == west.role_changes


def test_token_of_an_undone_demotion_is_refused_at_once(east: Site, west: Site) -> None:
    """It would otherwise wait for as long as the source writes, and keep other requests out."""
    undone = east.demote()
    east.promote(**UNDO)
    write(east)
    east.archive()
    west.replay()

    assert "the token is outdated" in west.promote(replays=False, token=undone)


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


@pytest.mark.slow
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


def set_clocks_back(sites: Sites, site: Site, seconds: int) -> None:
    """Give a site's cluster time a lead over its wall clocks."""
    for host in site.cluster.hosts:
        host.clock.skew_us = -seconds * 1_000_000
    sites.tick(110)  # The members report their clocks once a second.


def write_slowly(sites: Sites, site: Site) -> int:
    """Write, and archive some seconds before and after. Return the timestamp."""
    site.archive()
    ts = write(site)
    for _ in range(8):
        sites.skip(0.5)
    site.archive()
    return ts


@pytest.mark.parametrize("kind", ["clock", "cluster", "unmarked"])
def test_promotion_to_a_time_within_a_lead_of_the_source(sites: Sites, kind: str) -> None:
    source = sites.add()
    set_clocks_back(sites, source, 70)
    delayed = sites.add(follows=source, delay_s=3600)
    source.leader.data('Collection.create({name: "A"})')
    ts, _ = write_slowly(sites, source), write_slowly(sites, source)
    wall_us = (ts // 1_000_000 - 70 + 2) * 1_000_000
    target_ts = {"clock": wall_us, "cluster": ts, "unmarked": wall_us + 1}[kind]

    error = delayed.promote(
        accept_data_loss=True, target_ts=target_ts, is_cluster_time=kind == "cluster"
    )

    if kind == "unmarked":
        assert error.startswith("promotion_refused: cluster time was ahead")
        assert 0 == delayed.record.last_ts
    else:
        assert ("", 1) == (error, count(delayed))


def test_standby_archives_the_lead_of_its_source(sites: Sites, east: Site, west: Site) -> None:
    set_clocks_back(sites, east, 70)
    write_slowly(sites, east)
    west.replay()

    west.archive()

    assert 70 == round(stored_read_point(west.store, west.folder).clocks[-1].lead_us / 1e6)


def test_lead_of_a_standby_does_not_shorten_its_delay(sites: Sites, east: Site) -> None:
    delayed = sites.add(follows=east, delay_s=60)
    set_clocks_back(sites, delayed, 70)

    sites.skip(61)
    delayed.replay()

    assert 0 == delayed.record.last_ts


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


def test_old_source_does_not_follow_a_successor_with_a_higher_feature_level(
    east: Site, west: Site
) -> None:
    """It joins the archive at the promotion, after the entry that raised the level."""
    token = east.demote()
    east.archive()
    west.replay()
    for host in west.cluster.hosts:
        host.upgrade()
    west.cluster.tick(2 * SECONDS)
    assert "" == west.promote(token=token)
    west.archive()
    east.follow(west.store)

    assert "unsupported_feature_level" == east.replay().state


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


def test_failover_to_a_demoted_cluster_applies_the_writes_of_its_successor(
    east: Site, west: Site
) -> None:
    switch_over(east, west)
    write(west)
    west.archive()
    east.follow(west.store)

    assert "" == east.promote(accept_data_loss=True)
    assert 2 == count(east)
    assert ["Demote", "Failover"] == [each.operation for each in east.record.role.history]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("operation", ["accept_data_loss", "undo_demotion"])
@pytest.mark.parametrize("source", ["empty", "standby", "successor", "other data", "unreadable"])
def test_demotion_is_undone_only_on_request_and_only_without_a_successor(
    east: Site, west: Site, source: str, operation: str
) -> None:
    write(east)
    east.follow(west.store)
    token = east.demote()
    east.replay()  # It lists the store before the source has written to it.
    if source != "other data":
        east.archive()
    west.replay()
    if source in ("successor", "other data"):
        assert "" == west.promote(
            token=token if source == "successor" else "", accept_data_loss=True
        )
    if source != "empty":
        west.archive()
    if source == "unreadable":
        west.store.failing.add("read")

    error = east.promote(**{operation: True})

    allowed = ("empty", "standby") if operation == "undo_demotion" else ("successor",)
    assert (source in allowed) == east.record.role.is_primary == (not error)


def test_prepared_promotion_drains_the_archive_and_changes_no_role(
    sites: Sites, east: Site
) -> None:
    delayed = sites.add(follows=east, delay_s=3600)

    assert "" == delayed.promote(accept_data_loss=True, prepare=True, code="a")
    assert (seeded(0), east.record.last_ts) == (delayed.record.role, delayed.record.last_ts)

    not_after = delayed.leader.member.leadership.now_us() + 60_000_000
    assert "" == delayed.promote(
        replays=False, accept_data_loss=True, code="a", not_after=not_after
    )


@pytest.mark.sampled(2)
@pytest.mark.parametrize("is_demotion", [True, False])
@pytest.mark.parametrize(
    ("condition", "code"),
    [
        ({"expected_role_id": "other"}, "role_changed"),
        ({"expected_incarnation": 2}, "role_changed"),
        ({"not_after": 1}, "request_expired"),
    ],
)
def test_request_whose_condition_fails_has_no_effect(
    east: Site, west: Site, condition: dict[str, Any], code: str, *, is_demotion: bool
) -> None:
    if is_demotion:
        error = east.demote(**condition)
    else:
        error = west.promote(accept_data_loss=True, **condition)

    assert error.startswith(code)
    assert 0 == east.role_changes + west.role_changes


def test_request_takes_effect_once_whatever_happens_before_its_repetition(east: Site) -> None:
    first = {"code": "a", "expected_role_id": "initial", "expected_incarnation": 1}
    last_ts = write(east)
    east.demote(**first)
    assert east.demote(code="b").startswith("role_changed")
    assert "" == east.promote(**UNDO, expected_role_id=east.record.role.id)
    east.change_leader()

    assert "" == east.demote(**first, not_after=1)

    role = east.record.role
    assert role.is_primary
    assert [("a", last_ts), ("", last_ts)] == [(each.code, each.last_ts) for each in role.history]


def test_leader_without_a_quorum_does_not_report_a_request_as_expired(east: Site) -> None:
    east.cluster.isolate(east.leader)

    assert east.demote(not_after=1).startswith("outcome_unknown")


def test_history_is_bounded_and_every_change_has_a_new_id_and_a_later_time(sites: Sites) -> None:
    site, roles = sites.add(), []
    for _ in range(HISTORY_MAX):
        site.demote()
        roles.append(site.record.role)
        site.promote(**UNDO)
        roles.append(site.record.role)

    assert HISTORY_MAX == len(roles[-1].history)
    assert len(roles) == len({role.id for role in roles})
    assert sorted({role.changed_us for role in roles}) == [role.changed_us for role in roles]
    assert sorted({role.epoch for role in roles[1:]}) == [role.epoch for role in roles[1::2]]


@pytest.mark.parametrize("is_newer", [True, False])
@pytest.mark.parametrize("to_primary", [True, False])
@pytest.mark.parametrize("is_primary", [True, False])
def test_closed_cluster_takes_a_role_only_if_it_is_newer(
    sites: Sites, *, is_primary: bool, to_primary: bool, is_newer: bool
) -> None:
    site = sites.add()
    site.demote()
    if is_primary:
        site.promote(**UNDO)
    site.leader.member.leadership.propose(DisableWrites())
    sites.tick(5)
    before = site.record
    known = Role("known", to_primary, before.role.changed_us + (1 if is_newer else -1))

    site.settle(known)
    site.archive()

    expected = known if is_newer else before.role
    assert expected == site.record.role == recorded_role(site.store, [site.cluster_id])
    assert expected.is_primary == (site.record.standby is None)
    assert ("" if expected.is_primary else before.demotion_token) == site.record.demotion_token


def test_newer_role_stops_an_open_primary_but_never_promotes_an_open_standby(east: Site) -> None:
    east.settle(seeded(1))
    assert [ReadOnlyStandby] == statuses([served(east.leader, query(CREATE))])

    with pytest.raises(AdminError, match="only by a promotion"):
        east.settle(Role(changed_us=2))


def test_demotion_is_recorded_before_its_token_can_be_used(east: Site) -> None:
    east.demote()
    before = {*east.store.data}
    east.archive()

    names = [key.rpartition("/")[2] for key in east.store.data if key not in before]
    assert names[0].startswith("role-")
    assert east.record.role == recorded_role(east.store, [east.cluster_id])


@pytest.mark.parametrize("is_primary", [True, False])
def test_failover_needs_the_record_that_only_the_role_record_of_its_source_names(
    east: Site, west: Site, *, is_primary: bool
) -> None:
    east.archive()
    enrolled = Role("enrolled", is_primary, changed_us=1, fencing=Fencing("record", lease_s=20))
    record_role(east.store, east.cluster_id, enrolled)

    outcome = west.promote(accept_data_loss=True)

    assert is_primary == outcome.startswith("promotion_refused: the members have no access")
    assert "" == west.promote(accept_data_loss=True, force=True)
    assert is_primary == (west.record.role.fencing is not None), "it claims the record later"


def test_failover_past_an_unreadable_role_record_needs_force(east: Site, west: Site) -> None:
    east.archive()
    east.store.put(f"{east.cluster_id}/log/role-{1:020d}.json", b"damaged")

    assert "role record is unreadable" in west.promote(accept_data_loss=True)
    assert "" == west.promote(accept_data_loss=True, force=True)


def test_archiver_that_returns_to_a_store_removes_its_mark(east: Site) -> None:
    mark_moved(east.store, east.cluster_id)
    assert has_moved(east.store, east.cluster_id)

    east.archive()

    assert not has_moved(east.store, east.cluster_id)
