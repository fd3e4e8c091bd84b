"""Scenario tests of FaunaRoleChanges, which are interrupted at every step in every way."""

import asyncio
import contextlib
import copy
import itertools
from collections.abc import Callable, Iterator

import pytest
from msgspec.structs import replace

from fauna_operator.controllers.role_change.reconciler import RoleChangeReconciler
from fauna_operator.errors import Stale, Unreachable
from fauna_operator.model import names
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.objects import Manifest
from fauna_operator.model.observed import ReplayReport
from fauna_operator.model.role_changes import KIND
from support.effort import by_effort, sample
from support.k8s.api_faults import Crash
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions
from support.k8s.fake_restore import EXTERNAL
from support.k8s.fake_standby import FOLLOWING, StandbyEnvironment, StandbyOperator
from support.k8s.role_changes import (
    BACKUP,
    SOURCE,
    confirmed,
    new_standby,
    outcome,
    resource,
    set_standby,
    settle,
    status,
    tick,
    tick_until,
)

FIELDS: dict[str, Manifest] = {
    "Demote": {},
    "Promote": {"token": "t"},
    "Failover": {},
    "UndoDemotion": {},
    "Reseed": {},
}
PHASES = ("Pending", "AwaitingConsent", "Preparing", "Committing", "Completed")
MONTH_S = 30 * 86_400
Starts = dict[str, StandbyEnvironment]
every_operation = pytest.mark.parametrize("operation", FIELDS)


@pytest.fixture(scope="module")
def starts() -> Starts:
    """A cluster that meets the requirements of each operation. Tests must copy it."""
    env = new_standby()
    settle(env)
    env.report_healthy_archive()
    found = dict.fromkeys(("Promote", "Failover", "Reseed"), copy.deepcopy(env))
    for done, possible in (("Failover", "Demote"), ("Demote", "UndoDemotion")):
        confirmed(env, done.lower(), done)
        settle(env)
        env.delete_change(done.lower())
        env.events.clear()
        found[possible] = copy.deepcopy(env)
    return found


def changes(env: StandbyEnvironment) -> int:
    """Return the number of times that the cluster's role or data has been changed."""
    return len(env.history) + env.current_incarnation()


def steps(start: StandbyEnvironment, operation: str) -> Iterator[StandbyEnvironment]:
    """Yield a copy of the environment before each tick of the request `r`, up to its commit."""
    env = copy.deepcopy(start)
    env.request_change("r", operation, **FIELDS[operation])
    operator = StandbyOperator(env)
    while changes(env) == changes(start) and "Fencing" not in env.restores().values():
        assert "Failed" != env.change_status("r").get("phase"), env.change_status("r")
        yield copy.deepcopy(env)
        if "consent" in env.change_status("r") and "confirm" not in env.objects[KIND, "r"]["spec"]:
            env.confirm_change("r")
        else:
            asyncio.run(operator.tick())


def phase(env: StandbyEnvironment) -> str:
    return str(env.change_status("r").get("phase", "Pending"))


@pytest.mark.slow
@every_operation
def test_request_runs_once_with_consent_and_reports_every_phase(
    starts: Starts, operation: str
) -> None:
    env = copy.deepcopy(starts[operation])
    env.request_change("r", operation, **FIELDS[operation])
    tick(env, 15)
    assert ("AwaitingConsent", changes(starts[operation])) == (phase(env), changes(env))
    loses_data = operation not in ("Demote", "Promote")
    assert loses_data == bool(env.change_status("r")["consent"]["loss"])

    env.confirm_change("r")
    settle(env)

    assert ("Applied", changes(starts[operation]) + 1) == (outcome(env, "r"), changes(env))
    assert env.is_writable == (env.change_status("r")["result"]["role"] == "Primary")
    assert env.is_writable == (operation not in ("Demote", "Reseed"))
    events = [note for reason, note in env.events if reason.startswith("RoleChange")]
    assert list(PHASES[:-1]) == [note.partition(":")[0] for note in events[:-1]]
    assert [] == env.objects[KIND, "r"]["metadata"]["finalizers"]


@pytest.mark.slow
@every_operation
def test_copy_never_runs_whatever_became_of_the_original(starts: Starts, operation: str) -> None:
    """The copy is that of Git, or that of a restore tool, which also brings back the status."""
    seen = set()
    for stage, keeps_status in itertools.product(steps(starts[operation], operation), (0, 1)):
        original = stage.objects[KIND, "r"]
        if "confirm" not in original["spec"] or (phase(stage), keeps_status) in seen:
            continue
        seen.add((phase(stage), keeps_status))
        env = copy.deepcopy(starts[operation])
        env.request_change("r", **original["spec"])
        env.objects[KIND, "r"]["metadata"]["uid"] = "another"
        env.objects[KIND, "r"] |= {"status": deep_copy(original["status"])} if keeps_status else {}
        tick(env, 5)

        assert ("ConsentInvalid", changes(starts[operation])) == (outcome(env, "r"), changes(env))
    assert 6 == len(seen)


@pytest.mark.slow
@every_operation
def test_deletion_cancels_exactly_until_the_point_of_no_return(
    starts: Starts, operation: str
) -> None:
    for env in steps(starts[operation], operation):
        is_too_late = phase(env) == "Committing"
        env.delete_change("r")
        settle(env)

        assert changes(starts[operation]) + is_too_late == changes(env)
        assert is_too_late == ("TooLateToCancel" in dict(env.events))
        assert (KIND, "r") not in env.objects


@pytest.mark.slow
@every_operation
def test_stale_read_cannot_commit_a_deleted_request(starts: Starts, operation: str) -> None:
    *_, env = (each for each in steps(starts[operation], operation) if phase(each) == "Preparing")
    env.save_stale_view()
    env.delete_change("r")
    env.faults.stale = True
    tick(env, 4)
    env.faults.stale = False
    settle(env)

    assert changes(starts[operation]) == changes(env)


@pytest.mark.slow
@every_operation
def test_request_does_not_run_when_the_operator_returns_after_a_month(
    starts: Starts, operation: str
) -> None:
    for env in steps(starts[operation], operation):
        expected = "NotCommitted" if phase(env) == "Committing" else "DeadlineExceeded"
        env.seconds += MONTH_S
        with contextlib.suppress(Stale):  # the cluster controller may come first
            asyncio.run(StandbyOperator(env).cluster.reconcile())
        tick(env, 8)

        assert (expected, changes(starts[operation])) == (outcome(env, "r"), changes(env))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("obstructed", "expected"), [("Preparing", "NoProgress"), ("Committing", "NotCommitted")]
)
@pytest.mark.parametrize("operation", ["Promote", "Failover", "UndoDemotion"])
def test_abandoned_promotion_does_not_run_when_the_store_returns(
    starts: Starts, operation: str, obstructed: str, expected: str
) -> None:
    env = copy.deepcopy(starts[operation])
    confirmed(env, "r", operation, **FIELDS[operation])
    if obstructed == "Committing":
        tick_until(env, "r", obstructed)
    env.promotion_obstacle = "promotion_pending"
    tick(env, 25)
    env.promotion_obstacle = ""
    settle(env)

    assert (expected, False) == (outcome(env, "r"), env.is_writable)


@pytest.mark.slow
def test_reseed_that_has_expired_does_not_run_when_the_store_returns(starts: Starts) -> None:
    env = copy.deepcopy(starts["Reseed"])
    env.unreadable = True
    confirmed(env, "r", "Reseed", timeout="1m")
    tick_until(env, "r", "Failed")
    env.unreadable = False
    settle(env)

    assert (["Failed"], 1) == (list(env.restores().values()), env.current_incarnation())


@pytest.mark.slow
@pytest.mark.parametrize("fault", [Crash, Unreachable])
@pytest.mark.parametrize(
    ("operation", "stride"),
    [
        *(
            (operation, 7 if operation == "Reseed" else by_effort(3, 1))
            for operation in sample(FIELDS, 1)
        ),
        pytest.param("Reseed", 1, marks=pytest.mark.extended),
    ],
)
def test_request_takes_effect_once_if_the_operator_dies_or_loses_the_response_after_any_write(
    starts: Starts, operation: str, stride: int, fault: type[BaseException]
) -> None:
    start = copy.deepcopy(starts[operation])
    confirmed(start, "r", operation, **FIELDS[operation])

    async def run(env: StandbyEnvironment, faulty_write: int) -> bool:
        """Run the request to its end, and return whether the fault occurred."""
        operator, until_s, writes = StandbyOperator(env), env.seconds + 300, itertools.count()

        def finish_write() -> None:
            if next(writes) == faulty_write:
                raise fault("injected")

        vars(env)["_check_and_propose"] = finish_write
        while phase(env) not in ("Completed", "Failed") and env.seconds < until_s:
            try:
                await operator.tick()
            except Crash:
                operator = StandbyOperator(env)
        return next(writes) > faulty_write

    for write in itertools.count(0, stride):
        env = copy.deepcopy(start)
        has_failed = asyncio.run(run(env, write))
        assert ("Applied", changes(start) + 1) == (outcome(env, "r"), changes(env)), write
        if not has_failed:
            break
    assert write > 5


@pytest.mark.slow
def test_replay_that_advances_may_take_longer_and_does_not_hold_up_scaling(starts: Starts) -> None:
    env = copy.deepcopy(starts["Failover"])
    env.promotion_obstacle = "promotion_pending"
    confirmed(env, "r", "Failover", targetTime="cluster:2026-01-01T01:00:00.000001+01:00")
    resource(env)["spec"]["replicas"] = 3

    async def main() -> None:
        operator = StandbyOperator(env)
        for index in range(30):
            env.standbys[1] = replace(FOLLOWING, index=index)
            await operator.tick()
            await operator.cluster.reconcile()  # an action is followed by a reconcile at once

    asyncio.run(main())

    assert (3, "ChangingRole") == (status(env)["voters"], conditions(env)["Ready"][1])
    assert "Preparing" == phase(env)
    assert {True} == {body["prepare"] for body in env.promotion_requests}
    assert 1_767_225_600_000_001 == env.promotion_requests[0]["target_ts"]
    assert env.promotion_requests[0]["is_cluster_time"]


@pytest.mark.parametrize(
    ("fields", "after"),
    [
        ({}, "1970-01-01T00:01:00.000000Z"),
        ({"targetTime": "2026-01-01T00:00:00Z"}, "2026-01-01T00:00:00.000000Z"),
        ({"targetTime": "2026-01-01T00:00:00Z", "force": True}, "1970-01-01T00:01:00.000000Z"),
    ],
)
def test_failover_bounds_its_loss_and_replay_does_not_void_the_code(
    starts: Starts, fields: Manifest, after: str
) -> None:
    env = copy.deepcopy(starts["Failover"])
    confirmed(env, "r", "Failover", **fields)
    env.standbys[1] = replace(FOLLOWING, index=9, read_ts=2 * FOLLOWING.read_ts)
    tick_until(env, "r", "Completed")

    assert {"after": after} == env.change_status("r")["consent"]["loss"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("force", [False, True])
def test_delayed_standby_applies_everything_only_if_the_failover_asks_for_it(
    starts: Starts, *, force: bool
) -> None:
    env = copy.deepcopy(starts["Failover"])
    resource(env)["spec"]["standby"]["delay"] = "1h"
    env.request_change("implicit", "Failover", force=force)
    tick(env, 3)
    assert "Failed" == env.change_status("implicit")["phase"]
    assert "set targetTime" in env.change_status("implicit")["message"]
    assert [] == env.promotion_requests

    confirmed(env, "explicit", "Failover", targetTime="latest", force=force)
    tick_until(env, "explicit", "Completed")

    assert {0} == {body["target_ts"] for body in env.promotion_requests}


def change_source(env: StandbyEnvironment) -> None:
    set_standby(env, {"source": {**SOURCE, "clusterName": "north/orders"}})


def change_role_and_back(env: StandbyEnvironment) -> None:
    for operation in ("Failover", "Demote"):
        confirmed(env, operation.lower(), operation)
        tick_until(env, operation.lower(), "Completed")


def restore(env: StandbyEnvironment) -> None:
    env.request_restore(EXTERNAL, "by-hand", safetyBackup=False)
    settle(env)


@pytest.mark.slow
@pytest.mark.parametrize("event", [change_source, change_role_and_back, restore])
def test_code_is_void_in_other_circumstances(
    starts: Starts, event: Callable[[StandbyEnvironment], None]
) -> None:
    """The request is hidden meanwhile, as if the operator had not got to it."""
    env = copy.deepcopy(starts["Failover"])
    confirmed(env, "r", "Failover")
    hidden = env.objects.pop((KIND, "r"))
    event(env)
    env.objects[KIND, "r"] = hidden
    settle(env)

    assert ("ConsentInvalid", False) == (outcome(env, "r"), env.is_writable)


@pytest.mark.slow
def test_wrong_code_fails_the_request(starts: Starts) -> None:
    env = copy.deepcopy(starts["Failover"])
    env.request_change("r", "Failover")
    tick_until(env, "r", "AwaitingConsent")
    env.confirm_change("r", "failover-0123456789")
    settle(env)

    assert ("ConsentInvalid", False) == (outcome(env, "r"), env.is_writable)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("offered", "confirmed_with", "expected"),
    [("", "t", "Applied"), ("", "", "ConsentInvalid"), ("t", "other", "ConsentInvalid")],
)
def test_promotion_may_get_its_token_with_the_confirmation(
    starts: Starts, offered: str, confirmed_with: str, expected: str
) -> None:
    env = copy.deepcopy(starts["Promote"])
    env.request_change("r", "Promote", **({"token": offered} if offered else {}))
    tick_until(env, "r", "AwaitingConsent")
    assert [] == env.promotion_requests
    env.objects[KIND, "r"]["spec"] |= {"token": confirmed_with} if confirmed_with else {}
    env.confirm_change("r")
    tick(env, 6)

    assert (expected, expected == "Applied") == (outcome(env, "r"), env.is_writable)


@pytest.mark.parametrize(
    "report", [None, ReplayReport("replaying", age_ms=3_000), ReplayReport("archive_gap")], ids=str
)
def test_promotion_without_a_token_is_offered_only_while_the_standby_replays(
    starts: Starts, report: ReplayReport | None
) -> None:
    env = copy.deepcopy(starts["Promote"])
    env.standbys[1] = replace(FOLLOWING, replay=report)
    env.request_change("r", "Promote")
    tick(env, 3)
    assert "Pending" == phase(env)
    assert "waiting for the replay" in env.change_status("r")["message"]

    env.standbys[1] = FOLLOWING
    tick_until(env, "r", "AwaitingConsent")


def test_request_that_has_taken_effect_is_no_rival_of_the_next(starts: Starts) -> None:
    env = copy.deepcopy(starts["Promote"])
    confirmed(env, "r", "Promote", token="t")
    tick_until(env, "r", "Committing")
    tick(env, 1)
    assert (True, "Committing") == (env.is_writable, phase(env))
    env.request_change("next", "Demote")
    tick(env, 4)

    assert ("Applied", "AwaitingConsent") == (outcome(env, "r"), outcome(env, "next"))


def test_only_one_of_two_confirmed_requests_runs(starts: Starts) -> None:
    env = copy.deepcopy(starts["Failover"])
    for name, operation in (("a", "Failover"), ("b", "Reseed")):
        env.request_change(name, operation)
    tick(env, 4)
    for name in "ab":
        env.confirm_change(name)
    settle(env)

    assert ["Applied", "Conflict"] == [outcome(env, name) for name in "ab"]
    assert changes(starts["Failover"]) + 1 == changes(env)


@pytest.mark.slow
def test_restore_supersedes_a_request_that_is_committing(starts: Starts) -> None:
    env = copy.deepcopy(starts["Failover"])
    confirmed(env, "r", "Failover")
    tick_until(env, "r", "Committing")
    hidden = env.objects.pop((KIND, "r"))
    restore(env)
    env.objects[KIND, "r"] = hidden
    settle(env)

    assert ("Superseded", False) == (outcome(env, "r"), env.is_writable)


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("start", "operation", "spec", "fields", "message"),
    [
        ("Demote", "Failover", {}, {"force": True}, "requires a standby"),
        ("Demote", "Reseed", {}, {}, "requires a standby"),
        (
            "Demote",
            "Demote",
            {"backup": {"storeRef": BACKUP["storeRef"]}},
            {},
            "enable spec.backup",
        ),
        ("Demote", "Demote", {"paused": True}, {}, "is paused"),
        ("Demote", "Demote", {}, {"clusterRef": {"name": "other"}}, "does not exist"),
        ("Failover", "Demote", {}, {}, "already a standby"),
        ("Failover", "UndoDemotion", {}, {}, "follows another cluster"),
        ("Failover", "Failover", {}, {"targetTime": "2026-13-01T00:00:00Z"}, "not a valid time"),
        ("UndoDemotion", "Failover", {"standby": {}}, {}, "undo the demotion"),
    ],
)
def test_request_that_cannot_run_now_is_refused(
    starts: Starts, *, start: str, operation: str, spec: Manifest, fields: Manifest, message: str
) -> None:
    env = copy.deepcopy(starts[start])
    resource(env)["spec"] |= spec
    env.request_change("r", operation, **fields)
    tick(env, 3)

    assert "Refused" == outcome(env, "r")
    assert message in env.change_status("r")["message"]


@pytest.mark.slow
@pytest.mark.parametrize("force", [True, False])
def test_demotion_needs_a_working_archive_or_force(starts: Starts, *, force: bool) -> None:
    env = copy.deepcopy(starts["Demote"])
    for entry in status(env)["conditions"]:
        if entry["type"] == "Recoverable":
            entry |= {"status": "False", "reason": "StoreUnavailable"}
    confirmed(env, "r", "Demote", force=force)
    tick(env, 20)

    assert ("Applied" if force else "NoProgress", not force) == (outcome(env, "r"), env.is_writable)


@pytest.mark.parametrize("has_source", [True, False])
def test_undo_skips_the_check_of_the_store_only_without_a_source(
    starts: Starts, *, has_source: bool
) -> None:
    env = copy.deepcopy(starts["UndoDemotion"])
    set_standby(env, {"source": SOURCE} if has_source else None)
    confirmed(env, "r", "UndoDemotion")
    tick_until(env, "r", "Completed")

    assert has_source != env.promotion_requests[-1]["force"]


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["UndoDemotion", "Failover"])
def test_source_whose_store_is_missing_does_not_count_as_no_source(
    starts: Starts, operation: str
) -> None:
    env = copy.deepcopy(starts["UndoDemotion"])
    set_standby(env, None)
    settle(env)
    set_standby(env, {"source": {**SOURCE, "storeRef": {"name": "gone"}}})
    settle(env)

    env.request_change("r", operation)
    tick(env, 5)

    assert "Refused" == outcome(env, "r")
    assert "FaunaObjectStore gone not found" in env.change_status("r")["message"]
    assert "gone not found" in find_condition(status(env), ConditionType.REPLAYING)["message"]


def test_deleted_cluster_releases_a_request_that_is_committing(starts: Starts) -> None:
    env = copy.deepcopy(starts["Failover"])
    confirmed(env, "r", "Failover")
    tick_until(env, "r", "Committing")
    del env.objects[names.KIND, NAME]
    for _ in range(2):
        asyncio.run(RoleChangeReconciler(env, (NAMESPACE, "r"), env.now).reconcile())

    assert "OutcomeUnknown" == outcome(env, "r")
    assert [] == env.objects[KIND, "r"]["metadata"]["finalizers"]
