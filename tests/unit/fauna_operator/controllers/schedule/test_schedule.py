"""Tests of FaunaScheduledBackup: cron schedules, retention and the controller."""

import asyncio
from datetime import UTC, datetime
from typing import Any
from unittest import mock
from zoneinfo import ZoneInfo

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cron import CronSchedule, InvalidSchedule
from fauna_operator.controllers.job import observe as job_observation
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.controllers.schedule.retention import ScheduledBackup, backups_to_delete
from fauna_operator.errors import OperatorError, Refused
from fauna_operator.model import names
from fauna_operator.model.api.schedule import Retention
from fauna_operator.model.api.units import iso
from fauna_operator.model.enums import Reason
from fauna_operator.model.problems import Problem
from support.effort import sample
from support.k8s.api_faults import Crash
from support.k8s.fake_jobs import CLUSTER, NAMESPACE, BackupEnvironment, backup, new_environment

HOUR = 3_600.0
DAY = 86_400.0
START = 1_800_000_000.0  # 2027-01-15 08:00 UTC


# -- cron -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("schedule", "zone", "after", "expected"),
    [
        ("0 3 * * *", "Etc/UTC", "2026-11-24T02:59:59", "2026-11-24T03:00:00"),
        ("0 3 * * *", "Europe/Zurich", "2026-07-01T00:00:00", "2026-07-01T01:00:00"),
        ("@daily", "Etc/UTC", "2026-12-31T12:00:00", "2027-01-01T00:00:00"),
        ("@weekly", "Etc/UTC", "2026-11-24T00:00:00", "2026-11-29T00:00:00"),
        ("*/15 8-17 * * 1-5", "Etc/UTC", "2026-11-27T17:45:00", "2026-11-30T08:00:00"),
        ("0 0 29 2 *", "Etc/UTC", "2026-01-01T00:00:00", "2028-02-29T00:00:00"),
        # Daylight saving time: 02:30 is skipped in March and occurs twice in October.
        ("30 2 * * *", "Europe/Zurich", "2026-03-28T12:00:00", "2026-03-29T01:00:00"),
        ("30 2 * * *", "Europe/Zurich", "2026-10-24T12:00:00", "2026-10-25T00:30:00"),
        ("30 2 * * *", "Europe/Zurich", "2026-10-25T00:30:00", "2026-10-26T01:30:00"),
    ],
)
def test_next_run_time(schedule: str, zone: str, after: str, expected: str) -> None:
    """Covers cron fields, aliases, time zones and daylight saving transitions."""
    start = datetime.fromisoformat(after).replace(tzinfo=UTC).timestamp()
    found = CronSchedule(schedule, zone).next(start)

    assert found is not None
    assert expected == datetime.fromtimestamp(found, UTC).replace(tzinfo=None).isoformat()


@pytest.mark.parametrize(
    ("schedule", "zone"),
    [
        ("61 * * * *", "Etc/UTC"),
        ("0 0 31 2 *", "Etc/UTC"),
        ("* * * * * *", "Etc/UTC"),
        ("@often", "Etc/UTC"),
        ("0 3 * * *", "Mars/Olympus"),
        ("0 3 * * *", "../../etc/passwd"),
    ],
)
def test_invalid_schedule_or_time_zone_raises_invalid_schedule(schedule: str, zone: str) -> None:
    with pytest.raises(InvalidSchedule):
        CronSchedule(schedule, zone)


@settings(deadline=None)
@given(
    schedule=st.sampled_from(["*/7 * * * *", "30 2 * * *", "0 */5 1,15 * *", "@hourly"]),
    zone=st.sampled_from(["Etc/UTC", "Europe/Zurich", "Australia/Lord_Howe"]),
    now=st.integers(1_760_000_000, 1_860_000_000),
)
def test_last_and_next_are_consecutive_runs_around_now(schedule: str, zone: str, now: int) -> None:
    cron = CronSchedule(schedule, zone)
    last, following = cron.last(now), cron.next(now)

    assert last is not None
    assert following is not None
    assert last <= now < following
    assert following == cron.next(last)
    assert 0 == cron.count(last, now, 10)
    assert 1 == cron.count(last, following, 10)


def test_local_hour_is_kept_across_daylight_saving_time() -> None:
    cron, moment = CronSchedule("0 3 * * *", "Europe/Zurich"), START
    for _ in range(400):
        found = cron.next(moment)
        assert found is not None
        assert 3 == datetime.fromtimestamp(found, ZoneInfo("Europe/Zurich")).hour
        moment = found


# -- retention --------------------------------------------------------------------------------

CHILDREN = st.lists(
    st.tuples(
        st.sampled_from(["Completed", "Failed", "Running", "Pending"]), st.booleans(), st.booleans()
    ),
    max_size=12,
)


@settings(deadline=None)
@given(
    kinds=CHILDREN,
    keep=st.integers(1, 4),
    failed=st.integers(0, 3),
    age=st.sampled_from(["", "2h", "1000h"]),
    used=st.integers(0, 12),
)
@example(
    kinds=[("Completed", True, False), ("Completed", False, False)],
    keep=1,
    failed=0,
    age="",
    used=12,
)
def test_retention_keeps_protected_backups(
    kinds: list[tuple[str, bool, bool]], keep: int, failed: int, age: str, used: int
) -> None:
    """These are the newest backup, the newest verified one, and those in use or unfinished."""
    children = [child(number, *kind) for number, kind in enumerate(kinds)]
    in_use = frozenset({f"nightly-{used}"})

    deleted = {
        child.name
        for child, _ in backups_to_delete(
            children, Retention(keep, age, failed), in_use, START + 20 * HOUR
        )
    }

    completed = [c for c in children if c.phase == "Completed" and not c.deleting]
    verified = [c for c in completed if c.verified_at]
    assert not deleted & in_use
    assert not deleted & {c.name for c in children if c.phase in ("Running", "Pending")}
    assert not deleted & {c.name for c in completed[-1:] + verified[-1:]}
    left = [c for c in completed if c.name not in deleted]
    assert len(left) <= keep + 2  # plus the last verified backup and one that is in use
    failed_left = [
        c for c in children if c.phase == "Failed" and not c.deleting and c.name not in deleted
    ]
    assert len(failed_left) <= failed + 1


def test_backups_of_a_new_cluster_do_not_displace_the_last_ones_of_its_predecessor() -> None:
    backups = [
        msgspec.structs.replace(
            child(number, "Completed", number == 1, False),
            cluster_id="new" if number > 2 else "old",
        )
        for number in range(6)
    ]

    deleted = backups_to_delete(backups, Retention(1, "2h"), frozenset(), START + 20 * HOUR)

    assert {"nightly-0", "nightly-3", "nightly-4"} == {backup.name for backup, _ in deleted}


def child(number: int, phase: str, verified: bool, deleting: bool) -> ScheduledBackup:
    at = START + number * HOUR
    ended = iso(at + 60) if phase in ("Completed", "Failed") else ""
    return ScheduledBackup(
        name=f"nightly-{number}",
        uid=str(number),
        resource_version="1",
        at=at,
        phase=phase,
        completed_at=ended,
        verified_at=ended if verified and phase == "Completed" else "",
        deleting=deleting,
    )


# -- scenarios --------------------------------------------------------------------------------


def with_schedule(env: BackupEnvironment, **spec: Any) -> BackupEnvironment:
    env.now = START
    template = {"spec": {"clusterRef": {"name": CLUSTER}}, "metadata": {"labels": {"team": "shop"}}}
    env.put(
        {
            "apiVersion": names.API_VERSION,
            "kind": "FaunaScheduledBackup",
            "metadata": {"name": "nightly"},
            "spec": {"schedule": "0 * * * *", "template": template, **spec},
        }
    )
    return env


class Scenario:
    """Runs the schedule and backup reconcilers on a simulated clock."""

    def __init__(self, env: BackupEnvironment) -> None:
        self.env, self.locks = env, ClusterLocks()
        self.restart()

    def restart(self) -> None:
        self.scheduler = ScheduleReconciler(self.env, (NAMESPACE, "nightly"), lambda: self.env.now)

    async def advance(self, seconds: float, *, step: float = 300.0, finish: bool = True) -> None:
        """Advance the clock in steps, running all reconcilers after each step."""
        end = self.env.now + seconds
        while self.env.now < end:
            self.env.now = min(end, self.env.now + step)
            await self.reconcile_all(finish=finish)

    async def reconcile_all(self, *, finish: bool = True) -> None:
        for _ in range(20 if finish else 3):
            before = repr(self.env.objects)
            await self.reconcile(self.scheduler)
            for name in self.backups():
                reconciler = BackupReconciler(
                    self.env, self.locks, (NAMESPACE, name), lambda: self.env.now
                )
                await self.reconcile(reconciler)
            if finish:
                self.env.step()
            if before == repr(self.env.objects):
                return

    async def reconcile(self, reconciler: ScheduleReconciler | BackupReconciler) -> None:
        try:
            await reconciler.reconcile()
        except OperatorError:
            return
        except Crash:
            self.restart()

    def backups(self) -> list[str]:
        return [name for kind, name in self.env.objects if kind == "FaunaBackup"]

    def created(self) -> list[str]:
        lines = self.env.log
        return [line.rpartition(" ")[2] for line in lines if line.startswith("create FaunaBackup")]

    def status(self) -> dict[str, Any]:
        found: dict[str, Any] = self.env.objects["FaunaScheduledBackup", "nightly"]["status"]
        return found


def backup_names(*hours: int) -> list[str]:
    return [f"nightly-{int(START + hour * HOUR) // 60}" for hour in hours]


@pytest.mark.slow
def test_refused_expiry_delays_no_run(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = Scenario(with_schedule(new_environment(), retention={"keepLast": 1}))
    replace_status = scenario.env.replace_status

    async def admit(resource: dict[str, Any]) -> Any:
        if resource["status"].get("expired"):
            raise Refused("denied by policy", code="403")
        return await replace_status(resource)

    monkeypatch.setattr(scenario.env, "replace_status", admit)
    for _ in range(4):
        asyncio.run(scenario.advance(HOUR, step=HOUR))
        asyncio.run(scenario.reconcile_all())  # the work queue's retry

    assert backup_names(1, 2, 3, 4) == scenario.backups()


@pytest.mark.slow
def test_hourly_backups_are_created_and_pruned() -> None:
    scenario = Scenario(with_schedule(new_environment(), retention={"keepLast": 3}))

    asyncio.run(scenario.advance(6 * HOUR + 60))

    assert backup_names(1, 2, 3, 4, 5, 6) == scenario.created()
    assert backup_names(4, 5, 6) == sorted(scenario.backups())
    status = scenario.status()
    assert (iso(START + 6 * HOUR), iso(START + 7 * HOUR)) == (
        status["lastScheduleTime"],
        status["nextScheduleTime"],
    )
    assert (backup_names(6)[0], 0, []) == (
        status["lastBackupName"],
        status["missedRuns"],
        status["active"],
    )
    assert 3 == len(scenario.env.store)
    labels = scenario.env.objects["FaunaBackup", backup_names(6)[0]]["metadata"]["labels"]
    assert ("shop", "nightly") == (labels["team"], labels[names.SCHEDULE])


def test_schedule_is_suspended_while_its_cluster_is_hibernated() -> None:
    scenario = Scenario(with_schedule(new_environment()))
    spec = scenario.env.objects["FaunaCluster", CLUSTER]["spec"]

    spec["hibernated"] = True
    asyncio.run(scenario.advance(2.5 * HOUR))
    assert "Suspended" == scenario.status()["conditions"][0]["reason"]
    spec["hibernated"] = False
    asyncio.run(scenario.advance(HOUR))

    assert (backup_names(3), 0) == (scenario.created(), scenario.status()["missedRuns"])


def test_immediate_creates_exactly_one_initial_backup() -> None:
    """An operator restart does not create a second one."""
    scenario = Scenario(with_schedule(new_environment(), immediate=True))

    async def main() -> None:
        await scenario.reconcile_all()
        scenario.restart()
        await scenario.advance(HOUR + 60)

    asyncio.run(main())

    assert backup_names(0, 1) == scenario.created()


def test_late_run_starts_within_deadline_and_is_missed_after_it() -> None:
    scenario = Scenario(
        with_schedule(new_environment(), schedule="0 0 * * *", startingDeadline="45m")
    )
    first = 57_600.0  # to midnight

    async def main() -> None:
        await scenario.reconcile_all()
        # Two runs are missed, and the third is 30 minutes late.
        scenario.env.now = START + first + 2 * DAY + 1800
        await scenario.reconcile_all()
        assert 1 == len(scenario.created())
        scenario.env.now = START + first + 3 * DAY + 2 * HOUR  # too late
        await scenario.reconcile_all()

    asyncio.run(main())

    assert 1 == len(scenario.created())
    assert 3 == scenario.status()["missedRuns"]


def test_runs_during_suspension_are_neither_started_nor_counted() -> None:
    scenario = Scenario(with_schedule(new_environment(), paused=True))
    resource = scenario.env.objects["FaunaScheduledBackup", "nightly"]

    async def main() -> None:
        await scenario.advance(3 * HOUR + 60)
        assert [] == scenario.created()
        assert "nextScheduleTime" not in scenario.status()
        resource["spec"]["paused"] = False
        await scenario.advance(HOUR)

    asyncio.run(main())

    assert backup_names(4) == scenario.created()
    assert 0 == scenario.status()["missedRuns"]


def test_forbid_policy_waits_for_running_backup() -> None:
    scenario = Scenario(with_schedule(new_environment()))

    async def main() -> None:
        await scenario.advance(HOUR * 2 + 60, finish=False)
        assert 1 == len(scenario.created())
        assert "Waiting" == scenario.status()["conditions"][0]["reason"]
        await scenario.reconcile_all()

    asyncio.run(main())

    assert backup_names(1, 2) == scenario.created()


def test_forbid_policy_passes_a_few_backups_that_cannot_start(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    scenario = Scenario(with_schedule(new_environment()))
    problem = Problem("job", Reason.UNSCHEDULABLE)
    monkeypatch.setattr(job_observation, "diagnose_job", mock.AsyncMock(return_value=problem))
    monkeypatch.setattr(scenario.env, "_check_job", lambda _: None)  # none of them runs

    asyncio.run(scenario.advance(HOUR * 5, step=HOUR / 2, finish=False))

    assert backup_names(1, 2, 3) == scenario.created()


def test_replace_policy_deletes_running_backup() -> None:
    scenario = Scenario(with_schedule(new_environment(), concurrencyPolicy="Replace"))

    async def main() -> None:
        await scenario.advance(2 * HOUR + 60, finish=False)
        await scenario.reconcile_all()

    asyncio.run(main())

    assert backup_names(1, 2) == scenario.created()
    assert backup_names(2) == scenario.backups()


@pytest.mark.slow
def test_failed_backups_are_pruned_and_last_verified_is_kept() -> None:
    scenario = Scenario(
        with_schedule(new_environment(), retention={"keepLast": 1, "failedHistoryLimit": 2})
    )

    async def main() -> None:
        await scenario.advance(HOUR + 60)
        scenario.env.forced_exits = [(64, "")] * 1000
        spec = scenario.env.objects["FaunaScheduledBackup", "nightly"]["spec"]["template"]["spec"]
        spec["backoffLimit"] = 0
        await scenario.advance(6 * HOUR)
        scenario.env.forced_exits = []  # they also fail the Jobs that delete the data
        await scenario.reconcile_all()

    asyncio.run(main())

    assert backup_names(1, 6, 7) == sorted(scenario.backups())
    assert "Completed" == scenario.env.status(backup_names(1)[0])["phase"]


def test_each_run_is_created_once_despite_operator_crash() -> None:

    def run_with_crash(crash: int) -> Scenario:
        scenario = Scenario(
            with_schedule(new_environment(), immediate=True, retention={"keepLast": 2})
        )
        scenario.env.faults.crash_after = crash
        asyncio.run(scenario.advance(4 * HOUR + 60, step=900.0))
        return scenario

    reference = run_with_crash(-1)
    for n in sample(range(0, len(reference.env.log), 3), 2):
        scenario = run_with_crash(n)
        assert (n, sorted(reference.backups())) == (n, sorted(scenario.backups()))
        assert (n, 5) == (n, len(set(scenario.created())))


def test_deleting_schedule_keeps_its_backups() -> None:
    scenario = Scenario(with_schedule(new_environment()))
    asyncio.run(scenario.advance(HOUR + 60))
    scenario.env.remove("FaunaScheduledBackup", "nightly")

    assert backup_names(1) == scenario.backups()


def test_invalid_schedule_is_reported_in_condition() -> None:
    scenario = Scenario(with_schedule(new_environment(), timeZone="Mars/Olympus"))
    asyncio.run(scenario.advance(2 * HOUR))

    assert [] == scenario.created()
    condition, stalled = scenario.status()["conditions"]
    assert ("Stalled", "True") == (stalled["type"], stalled["status"])
    assert ("False", "InvalidSchedule") == (condition["status"], condition["reason"])
    assert "Mars/Olympus" in condition["message"]


@pytest.mark.slow
@pytest.mark.parametrize("with_backups", [False, True], ids=["schedule", "namespace"])
def test_recreated_schedule_repeats_no_run_and_expires_its_earlier_backups(
    with_backups: bool,
) -> None:
    """It is created again with a new UID and no status, within the deadline of its last run."""
    env = with_schedule(new_environment(), immediate=True, retention={"keepLast": 2})
    scenario = Scenario(env)
    asyncio.run(scenario.advance(2 * HOUR + 600))
    kinds = ("FaunaScheduledBackup", "FaunaBackup") if with_backups else ("FaunaScheduledBackup",)
    for key in [key for key in env.objects if key[0] in kinds]:
        env.put({k: v for k, v in env.objects[key].items() if k != "status"})
    scenario.restart()

    asyncio.run(scenario.advance(600))
    assert backup_names(0, 1, 2) == scenario.created()
    assert (iso(START + 2 * HOUR), 0) == tuple(
        scenario.status()[key] for key in ("lastScheduleTime", "missedRuns")
    )
    asyncio.run(scenario.advance(2 * HOUR))

    assert backup_names(0, 1, 2, 3, 4) == scenario.created()
    assert backup_names(3, 4) == sorted(scenario.backups())
    assert backup_names(3, 4) == sorted(each.rpartition("-")[0] for each in env.store)


@pytest.mark.slow
def test_recreated_base_backup_keeps_its_place_in_the_retention_order() -> None:
    env = with_schedule(new_environment(), retention={"keepLast": 2})
    labels = {names.CLUSTER: CLUSTER, names.MANAGED_BY: names.OPERATOR}
    labels[names.COMPONENT] = names.BASE_BACKUP
    env.put({**backup(), "metadata": {"name": "old-base", "labels": labels}})
    scenario = Scenario(env)
    asyncio.run(scenario.advance(HOUR + 600))
    env.put({k: v for k, v in env.objects["FaunaBackup", "old-base"].items() if k != "status"})

    asyncio.run(scenario.advance(HOUR))

    assert backup_names(1, 2) == sorted(scenario.backups())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("protection", ["other cluster ID", "keep"])
def test_retention_never_deletes_protected_data(protection: str) -> None:
    env = with_schedule(new_environment(), immediate=True, retention={"keepLast": 3})
    scenario = Scenario(env)
    asyncio.run(scenario.advance(2 * HOUR + 600))
    protected = set(env.store)
    for (kind, *_), item in env.objects.items():
        if kind == "FaunaBackup" and protection == "keep":
            item["spec"]["keep"] = True
        elif kind == "FaunaBackup":
            item["status"]["clusterID"] = "0a" * 16

    asyncio.run(scenario.advance(4 * HOUR))

    assert protected <= set(env.store)
    assert (3, 6) == (len(protected), len(env.store))


@pytest.mark.slow
def test_automatic_backups_displace_no_run_and_expire_with_the_retained_period() -> None:
    scenario = Scenario(with_schedule(new_environment(), retention={"keepLast": 2}))
    labels = {names.MANAGED_BY: names.OPERATOR, names.COMPONENT: names.AUTOMATIC_BACKUP}
    automatic = ["orders-auto-1", "orders-auto-2"]
    asyncio.run(scenario.advance(HOUR, step=HOUR))
    for name in automatic:
        metadata = {"name": name, "labels": {**labels, names.CLUSTER: CLUSTER}}
        scenario.env.put({**backup(), "metadata": metadata})
        asyncio.run(scenario.advance(60))

    asyncio.run(scenario.advance(HOUR, step=HOUR))
    assert [*backup_names(1, 2), *automatic] == sorted(scenario.backups())

    asyncio.run(scenario.advance(HOUR, step=HOUR))
    asyncio.run(scenario.reconcile_all())
    assert backup_names(2, 3) == sorted(scenario.backups())
