"""The fencing record and its lease, on in-memory clusters (safety rule 38)."""

from typing import Any

import msgspec
import pytest

from faunadb.errors import LeaseExpired, OutcomeUnknown, ReadOnlyStandby
from faunadb.model.codec import RequestId
from faunadb.model.fencing import DEFERRAL_US
from faunadb.node.admin.fencing import fencing_report
from faunadb.node.admin.models import FencingReport, FencingRequest, RoleRequest
from faunadb.ports import RecordProblem
from faunadb_sim.fencing.records import RecordBucket
from support.node.cluster import query
from support.node.fencing import FAILOVER, FORCED, SWITCHOVER, UNDO, FencedSite, World
from support.node.sites import served

LEASE_S = 20
WRITE = "Mark.create({}).id"
DEMOTE = RoleRequest()
OVERRIDE = FencingRequest(override_lease=True)


def enrolled(lease_s: int = 0, size: int = 1) -> tuple[World, FencedSite]:
    world = World()
    east = world.add("east", size=size)
    served(east.leader, query('Collection.create({name: "Mark"})'))
    assert "" == east.change(FencingRequest(lease_s=lease_s))
    assert east.role.fencing == world.record.fencing
    return world, east


def write(site: FencedSite) -> object:
    """Return 200, or the type of the error."""
    outcome = served(site.leader, query(WRITE))
    return type(outcome) if isinstance(outcome, Exception) else outcome.http_status


def report(site: FencedSite) -> FencingReport:
    found = fencing_report(site.leader.member)
    assert found is not None
    return found


def test_enrolment_and_changes_of_the_lease_never_stop_writes() -> None:
    world = World()
    east = world.add("east")
    stops: list[float] = []
    world.after_step = lambda: stops.extend([] if east.is_writable else [world.now_s])

    for lease_s in (LEASE_S, 60, 0, 30):
        assert "" == east.change(FencingRequest(lease_s=lease_s))
        assert lease_s == world.record.lease_s

    assert [] == stops
    assert 75 == world.record.wait_s, "the longest lease may still be in use"


def test_superseded_primary_stops_stays_stopped_and_reports_its_unreplicated_writes() -> None:
    world, east = enrolled()
    west, shared_ts = east.standby("west"), east.leader.state.last_ts
    east.cut()
    assert "" == west.change(FAILOVER)
    assert 200 == write(east), "without a lease, an unreachable record stops no writes"

    east.cut(is_cut=False)
    world.run(6)

    assert ReadOnlyStandby is write(east)
    assert (shared_ts, east.leader.state.last_ts) == msgspec.structs.astuple(
        report(east).unreplicated or pytest.fail("no range")
    )
    assert "" == east.leader.state.record.demotion_token
    world.bucket.records.clear()
    world.run(30)
    assert ["west"] == world.writable
    assert 1 == east.leader.data("Mark.all().count()")


def test_follower_that_finds_another_primary_stops_a_leader_without_access() -> None:
    world, east = enrolled(size=3)
    east.links[east.leader.id - 1].is_cut = True

    assert "" == east.standby("west").change(FAILOVER)
    world.run(6)

    assert east.role.is_fenced


def test_lease_expires_and_is_renewed_without_a_change_of_the_role() -> None:
    world, east = enrolled(LEASE_S)
    role = east.role
    east.cut()

    world.run(LEASE_S - 6)
    assert 200 == write(east)
    world.run(6)
    assert LeaseExpired is write(east)
    assert 1 == east.leader.data("Mark.all().count()")
    east.cut(is_cut=False)
    world.run(2)

    assert (200, role) == (write(east), east.role)


def test_write_that_commits_after_the_lease_is_not_acknowledged() -> None:
    world, east = enrolled(LEASE_S)
    east.cut()
    leader = east.leader
    request = RequestId(leader.member.leadership.now_us(), b"r" * 16)
    outcomes = leader.submit(query(WRITE, request=request, timeout_ms=60_000))
    leader.member.end_batch()

    east.cluster.now_s += LEASE_S
    east.cluster.pump()

    assert [OutcomeUnknown] == [type(each) for each in outcomes]
    assert isinstance(leader.execute(WRITE, request=request), OutcomeUnknown)
    east.cut(is_cut=False)
    world.run(2)
    assert leader.data(WRITE, request=request)


def test_lease_counts_from_the_start_of_a_slow_read() -> None:
    world, east = enrolled(LEASE_S)
    east.is_slow = True
    world.run(6)
    west = east.standby("west")
    assert "" == west.change(FAILOVER)
    seen = set()
    world.after_step = lambda: seen.update(world.writable)

    east.is_slow = False
    world.run(6)

    assert {"west"} == seen


def test_failover_waits_out_the_lease_of_a_slow_clock() -> None:
    world, east = enrolled(LEASE_S)
    west, east.rate = east.standby("west", rate=1.1), 0.9
    counts = set()
    world.after_step = lambda: counts.add(len(world.writable))
    watcher = east.leader.member.fencing.watcher
    assert watcher is not None
    before = watcher.latest
    world.run_until(lambda: watcher.latest is not before)
    east.cut()

    assert "" == west.change(FAILOVER)

    assert ({0, 1}, ["west"]) == (counts, world.writable)


def test_switchover_does_not_wait_and_only_one_of_its_claimants_wins() -> None:
    world, east = enrolled(60)
    assert "" == east.change(DEMOTE)
    west, north, began_s = east.standby("west"), east.standby("north"), world.now_s

    assert "" == west.change(SWITCHOVER)

    assert world.now_s - began_s < 5
    assert "west has claimed" in north.change(SWITCHOVER)
    assert "west has claimed" in east.change(UNDO)
    assert ["west"] == world.writable


def test_election_does_not_cost_the_lease() -> None:
    world, east = enrolled(LEASE_S, size=3)
    world.run(5)
    east.cut()
    old = east.leader

    east.cluster.isolate(old)
    world.run_until(lambda: east.cluster.leaders() and east.leader is not old)

    assert 200 == write(east)


def test_leader_without_access_hands_over_before_its_lease_ends() -> None:
    world, east = enrolled(LEASE_S, size=3)
    old, stops = east.leader, list[float]()
    east.links[old.id - 1].is_cut = True
    world.after_step = lambda: stops.extend([] if east.is_writable else [world.now_s])

    world.run(LEASE_S + 2)

    assert east.leader is not old
    assert len(stops) <= 1


def test_override_lasts_until_the_record_is_read_and_yields_to_another_holder() -> None:
    world, east = enrolled(LEASE_S)
    east.cut()
    world.run(LEASE_S)

    assert "" == east.change(OVERRIDE)
    assert 200 == write(east)
    east.cut(is_cut=False)
    world.run(2)
    assert world.record.fencing == east.role.fencing

    east.cut()
    assert "" == east.change(OVERRIDE)
    assert "" == east.standby("west").change(FAILOVER)
    east.cut(is_cut=False)
    world.run(2)
    assert ["west"] == world.writable


@pytest.mark.parametrize("is_in_time", [True, False])
def test_forced_failover_defers_its_claim_for_a_limited_time(*, is_in_time: bool) -> None:
    world, east = enrolled(LEASE_S)
    west = east.standby("west")
    west.cut()
    assert "unusable" in world.run_until(lambda: west.attempt(FAILOVER) * (world.now_s > 20))

    assert "" == west.change(FORCED)
    assert ["east", "west"] == world.writable
    if not is_in_time:
        world.run(DEFERRAL_US / 1e6, step_s=600)
    west.cut(is_cut=False)
    world.run(30)

    assert ["west" if is_in_time else "east"] == world.writable
    assert (world.record.fencing == west.role.fencing) == is_in_time


@pytest.mark.parametrize("fault", ["no store", "other store", "other record", "unsupported"])
def test_only_a_forced_failover_does_without_the_record_of_its_source(fault: str) -> None:
    world, east = enrolled(LEASE_S)
    west = east.standby("west", has_store=fault != "no store")
    if fault.startswith("other"):
        west.links[0].bucket = bucket = RecordBucket()
    if fault == "other record":
        (group,) = world.bucket.records
        bucket.put(group, msgspec.structs.replace(world.record, id="old"), bucket.get(group))
    if fault == "unsupported":
        west.links[0].probe_problem = RecordProblem("unsupported", "it ignores conditions")

    assert "" != west.change(FAILOVER)
    assert "ok" != report(west).access
    assert ["east"] == world.writable
    assert "" == west.change(FORCED)
    assert west.is_writable


def test_standby_that_has_not_replayed_the_enrolment_still_claims_the_record() -> None:
    world = World()
    east = world.add("east")
    west = east.standby("west")
    assert "" == east.change(FencingRequest(lease_s=LEASE_S))

    assert "" == west.change(FAILOVER)

    assert ["west"] == world.writable
    assert world.record.fencing == west.role.fencing


def test_lost_record_is_created_again_only_by_force() -> None:
    world, east = enrolled(LEASE_S)
    world.bucket.records.clear()
    world.run(LEASE_S)
    assert (True, LeaseExpired, "missing") == (
        east.role.is_primary,
        write(east),
        report(east).access,
    )

    assert "set force" in east.change(FencingRequest(lease_s=LEASE_S))
    assert "" == east.change(FencingRequest(lease_s=LEASE_S, force=True))
    world.run(30)

    assert (200, world.record.fencing) == (write(east), east.role.fencing)


def test_earlier_version_of_the_record_removes_no_role() -> None:
    world, east = enrolled()
    earlier, west = dict(world.bucket.records), east.standby("west")
    assert "" == west.change(FAILOVER)
    world.run(6)

    world.bucket.records.update(earlier)
    world.run(6)

    assert ["west"] == world.writable
    assert not report(west).is_holder


def test_removal_ends_the_lease() -> None:
    world, east = enrolled(LEASE_S)
    east.cut()
    world.run(LEASE_S)

    assert "unusable" in east.change(FencingRequest(remove=True))
    assert "" == east.change(FencingRequest(remove=True, force=True))

    assert 200 == write(east)


@pytest.mark.parametrize("lease_s", [0, LEASE_S])
def test_rebuilt_cluster_writes_only_after_it_has_taken_over_the_record(lease_s: int) -> None:
    world, old = enrolled(lease_s)
    old.cut()
    new = old.rebuilt()
    new.cut()
    world.run(10)
    assert "unconfirmed" == report(new).obstacle

    new.cut(is_cut=False)
    world.run_until(lambda: new.is_writable)

    assert old.is_writable == (not lease_s)
    assert old.role.epoch == world.record.epoch
    old.cut(is_cut=False)
    world.run(6)
    assert (False, True) == (old.is_writable, new.is_writable)


def test_rebuilt_cluster_never_outranks_a_failover() -> None:
    world, old = enrolled()
    old.cut()
    assert "" == old.standby("west").change(FAILOVER)
    world.sites.remove(old)
    new, seen = old.rebuilt(), set()
    world.after_step = lambda: seen.update(world.writable)

    world.run(6)

    assert ({"west"}, True) == (seen, new.role.is_fenced)


def test_copy_in_another_site_does_not_take_the_record() -> None:
    world, east = enrolled()
    copy = east.rebuilt("east/copy")

    world.run(6)

    assert (["east"], True) == (world.writable, copy.role.is_fenced)


def test_independent_cluster_with_the_same_store_has_a_record_of_its_own() -> None:
    world, _ = enrolled(LEASE_S)

    assert "" == world.add("clone").change(FencingRequest(lease_s=LEASE_S))
    world.run(6)

    assert ["east", "clone"] == world.writable


def test_known_demotion_stops_only_an_earlier_primary() -> None:
    east = World().add("east")
    served(east.leader, query('Collection.create({name: "Mark"})'))
    east.leader.member.fencing.permit.standby_since_us = east.leader.state.last_ts

    assert ReadOnlyStandby is write(east)
    assert "" == east.change(DEMOTE) == east.change(UNDO)
    assert 200 == write(east)


def mark_record(world: World, **fields: bool) -> None:
    """Set fields of every read until the next write."""
    ((group, found),) = world.bucket.records.items()
    world.bucket.records[group] = msgspec.structs.replace(found, **fields)


def test_holder_writes_the_record_again_once_for_other_keys() -> None:
    world, east = enrolled(LEASE_S)
    (before,) = world.bucket.records.values()
    mark_record(world, has_other_keys=True)

    world.run(LEASE_S + 5)

    (after,) = world.bucket.records.values()
    assert (before.record, False) == (after.record, after.has_other_keys)
    assert 200 == write(east)


def test_late_write_for_other_keys_does_not_undo_a_failover(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world, east = enrolled(LEASE_S)
    west, link, delayed = east.standby("west"), east.links[0], list[Any]()
    monkeypatch.setattr(link, "write", lambda *request: delayed.append(request))
    mark_record(world, has_other_keys=True)
    world.run_until(lambda: delayed)
    assert "" == west.change(FAILOVER)
    assert ["west"] == world.writable

    monkeypatch.undo()
    link.write(*delayed[0])
    world.run(LEASE_S + 5)

    assert ["west"] == world.writable


@pytest.mark.parametrize("lease_s", [0, LEASE_S])
def test_failover_whose_claim_the_primary_cannot_read_needs_a_lease(lease_s: int) -> None:
    world, east = enrolled(lease_s)
    mark_record(world, lacks_writer_key=True)

    assert bool(lease_s) == (east.standby("west").change(FAILOVER) == "")
    assert ["west" if lease_s else "east"] == world.writable
