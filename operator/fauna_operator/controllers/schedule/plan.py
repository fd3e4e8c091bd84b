"""The planner and the status of a FaunaScheduledBackup, as pure functions.

Each backup is named after its scheduled minute, so creating it twice is harmless. The last handled
run is the later of `status.lastScheduleTime` and the time in the newest backup's name. A crash
between creating a backup and writing the status therefore loses nothing.

Note: the backups have no owner reference to the schedule. Deleting a schedule must not delete
backup data.
"""

from collections.abc import Container, Mapping
from typing import Any

import msgspec

from fauna_operator.controllers.cron import MINUTE_S, CronSchedule, InvalidSchedule
from fauna_operator.controllers.schedule.retention import ScheduledBackup, backups_to_delete
from fauna_operator.model import names
from fauna_operator.model.actions import Blocked, Create, Delete, Expire, action_key
from fauna_operator.model.api.schedule import (
    Retention,
    ScheduleRecord,
    ScheduleSpec,
    ScheduleStatus,
)
from fauna_operator.model.api.units import epoch, iso, seconds
from fauna_operator.model.backups import KIND
from fauna_operator.model.conditions import (
    condition_status,
    conditions,
    readiness,
    stored_conditions,
)
from fauna_operator.model.enums import BackupPhase, Reason
from fauna_operator.model.problems import NOT_STARTED_REASONS

SCHEDULE_KIND = "FaunaScheduledBackup"
MISSED_MAX = 1_000  # the most missed runs that one reconcile counts
NOT_STARTED_MAX = 3  # this many backups whose Job cannot start do hold up the next run


class Schedule(msgspec.Struct, frozen=True):
    """A parsed FaunaScheduledBackup resource."""

    name: str
    namespace: str
    generation: int
    created: float
    spec: ScheduleSpec
    template: Mapping[str, Any]  # spec.template.spec, unparsed
    record: ScheduleRecord = ScheduleRecord()
    deleting: bool = False

    @classmethod
    def from_resource(cls, resource: Mapping[str, Any]) -> Schedule:
        """Parse a FaunaScheduledBackup. Raises `msgspec.ValidationError` if it is malformed."""
        metadata = resource["metadata"]
        return cls(
            name=metadata["name"],
            namespace=metadata["namespace"],
            generation=int(metadata.get("generation", 1)),
            created=epoch(metadata["creationTimestamp"]),
            spec=msgspec.convert(resource["spec"], ScheduleSpec, strict=True),
            template=resource["spec"]["template"]["spec"],
            record=msgspec.convert(resource.get("status") or {}, ScheduleRecord),
            deleting="deletionTimestamp" in metadata,
        )


class Observation(msgspec.Struct, frozen=True):
    """The schedule's backups, as read by one reconcile."""

    backups: tuple[ScheduledBackup, ...] = ()
    in_use: frozenset[str] = frozenset()  # names of the backups that a FaunaRestore is reading
    # The cluster's base backups, and inherited backups that failed verification.
    others: tuple[ScheduledBackup, ...] = ()
    cluster_hibernated: bool = False
    unverified_times: tuple[float, ...] = ()  # of the runs whose names inherited backups have taken
    cluster_id: str = ""  # "" if the cluster does not exist or has no identity yet
    automatic: tuple[ScheduledBackup, ...] = ()  # the backups for the recovery time target


class SkipRuns(msgspec.Struct, frozen=True, tag=True):
    """Advance `lastScheduleTime` to `last` without a backup, and add `missed` to `missedRuns`."""

    last: float
    missed: int
    why: str

    def __str__(self) -> str:
        return f"skip to {iso(self.last)}, {self.missed} missed ({self.why})"


Action = SkipRuns | Create | Delete | Expire
PlanResult = tuple[Action, ...] | Blocked


def plan(
    schedule: Schedule, observed: Observation, now: float, refused: Container[str] = ()
) -> PlanResult:
    """Return the next actions, or why the schedule is blocked.

    `now` is Unix time in seconds. `refused` has the keys of the recently refused actions.
    """
    if schedule.deleting:
        return Blocked(Reason.DELETING, "the schedule is being deleted; its backups are retained")
    try:
        cron = CronSchedule(schedule.spec.schedule, schedule.spec.time_zone)
    except InvalidSchedule as error:
        return Blocked(Reason.INVALID_SCHEDULE, str(error))
    expiries = tuple(
        Expire(backup.name, backup.uid, backup.resource_version, why)
        for backup, why in _expired(schedule.spec.retention, observed, cron, now)
    )
    if any(action_key(each) not in refused for each in expiries):
        return expiries
    run = _next_run(schedule, observed, cron, now)
    return (expiries or run) if isinstance(run, Blocked) else (*expiries, *run)


def is_independent(_action: Action, refused: Action) -> bool:
    """Return whether an action may follow a refused one. Nothing depends on an expiry."""
    return isinstance(refused, Expire)


def _expired(
    retention: Retention, observed: Observation, cron: CronSchedule, now: float
) -> list[tuple[ScheduledBackup, str]]:
    """Apply the retention to three ranks of backups. A backup displaces none of a higher rank.

    Anyone who may create a FaunaBackup can give it the labels and the name of a run. Only backups
    that are named after a time of the schedule have the highest rank, so such a user cannot push
    the schedule's history out with many recent backups.

    An automatic backup displaces no other. It expires once the runs alone would displace it,
    because it would otherwise keep the log archive from being pruned.

    Backups of another cluster ID never expire. They may be all that is left of that cluster.
    """
    backups, others, automatic = (
        [backup for backup in group if backup.cluster_id in ("", observed.cluster_id)]
        for group in (observed.backups, observed.others, observed.automatic)
    )
    on_time = [backup for backup in backups if cron.last(backup.at) == backup.at]
    regular = {backup.name for backup in on_time}
    off_time = [backup for backup in backups if backup.name not in regular]
    expired: list[tuple[ScheduledBackup, str]] = []
    counted: list[ScheduledBackup] = []
    for rank in (on_time, off_time, others):
        counted += rank
        candidates = backups_to_delete(counted, retention, observed.in_use, now)
        expired += (each for each in candidates if each[0] in rank)
    for backup in automatic:
        candidates = backups_to_delete([*on_time, backup], retention, observed.in_use, now)
        expired += (each for each in candidates if each[0] is backup)
    return expired


def _next_run(
    schedule: Schedule, observed: Observation, cron: CronSchedule, now: float
) -> PlanResult:
    spec = schedule.spec
    last = last_handled_time(schedule, observed)
    suspension = _suspension(spec, observed)
    if spec.immediate and last is None and not suspension:
        return (Create(backup_manifest(schedule, schedule.created)),)
    since = schedule.created if last is None else last
    due = cron.last(now)
    if due is None or due <= since:
        return Blocked(Reason.SUSPENDED, suspension) if suspension else ()
    if suspension:
        return (SkipRuns(due, 0, "suspended"),)
    due_count = cron.count(since, due, MISSED_MAX)
    if now - due > seconds(spec.starting_deadline):
        return (SkipRuns(due, due_count, f"could not start within {spec.starting_deadline}"),)
    return _due_run(schedule, observed, cron, due=due, due_count=due_count)


def _suspension(spec: ScheduleSpec, observed: Observation) -> str:
    """Return why runs are skipped without counting as missed, or "" if they are not."""
    if spec.paused:
        return "spec.paused is true"
    name = spec.template.spec.cluster_ref.name
    return f"FaunaCluster {name} is hibernated" if observed.cluster_hibernated else ""


def _due_run(
    schedule: Schedule, observed: Observation, cron: CronSchedule, *, due: float, due_count: int
) -> PlanResult:
    """Create the backup that is due, after applying the concurrency policy and skipping runs."""
    active = [backup for backup in observed.backups if backup.active]
    if schedule.spec.concurrency_policy == "Forbid":
        running = [backup for backup in active if backup.reason not in NOT_STARTED_REASONS]
        if running or len(active) >= NOT_STARTED_MAX:
            return Blocked(
                Reason.WAITING, f"FaunaBackup {(running or active)[0].name} is still running"
            )
    elif active:
        return tuple(
            Delete(
                KIND, backup.name, backup.uid, backup.resource_version, "replaced by the next run"
            )
            for backup in active
        )
    before = cron.last(due - MINUTE_S)
    if due_count > 1 and before is not None:
        return (SkipRuns(before, due_count - 1, "a later run is due"),)
    return (Create(backup_manifest(schedule, due)),)


def last_handled_time(schedule: Schedule, observed: Observation) -> float | None:
    """Return the latest scheduled time that was run or skipped, or None if there is none."""
    recorded = schedule.record.last_schedule_time
    times = [backup.at for backup in observed.backups] + ([epoch(recorded)] if recorded else [])
    return max((*times, *observed.unverified_times), default=None)


def backup_manifest(schedule: Schedule, at: float) -> dict[str, Any]:
    """Return the FaunaBackup for the run at `at`. Its name ends with the Unix time in minutes."""
    template = schedule.spec.template
    return {
        "apiVersion": names.API_VERSION,
        "kind": KIND,
        "metadata": {
            "name": f"{schedule.name}-{int(at) // MINUTE_S}",
            "namespace": schedule.namespace,
            "labels": {
                **template.metadata.labels,
                names.MANAGED_BY: names.OPERATOR,
                names.SCHEDULE: schedule.name,
                names.CLUSTER: template.spec.cluster_ref.name,
            },
            "annotations": dict(template.metadata.annotations),
        },
        "spec": dict(schedule.template),
    }


def status(
    schedule: Schedule,
    observed: Observation,
    record: ScheduleRecord,
    blocked: Blocked | None,
    *,
    before: Mapping[str, Any],
    now: float,
) -> dict[str, Any]:
    """Return the complete status. `blocked` is why the schedule is waiting, or the last error."""
    spec = schedule.spec
    backups = sorted(observed.backups, key=lambda backup: backup.at)
    last = last_handled_time(msgspec.structs.replace(schedule, record=record), observed)
    completed = [backup.completed_at for backup in backups if backup.phase == BackupPhase.COMPLETED]
    stopped = _suspension(spec, observed) or schedule.deleting
    upcoming = None if stopped else _upcoming(spec, last, now)
    reason, message = (blocked.reason, blocked.message) if blocked else (Reason.SCHEDULED, "")
    held_up = [
        backup for backup in backups if backup.active and backup.reason not in (None, backup.phase)
    ]
    if held_up and reason in (Reason.SCHEDULED, Reason.WAITING):
        message = f"FaunaBackup {held_up[0].name} is {held_up[0].progress}"
    # A suspended or waiting schedule does what its spec says, so it must not fail a health check.
    ready = (
        condition_status(reason in (Reason.SCHEDULED, Reason.SUSPENDED, Reason.WAITING)),
        reason,
        message,
    )
    states = readiness(
        ready,
        subject=(SCHEDULE_KIND, schedule.namespace, schedule.name),
        stalled=reason
        in (
            Reason.CHANGE_REFUSED,
            Reason.CREATE_REFUSED,
            Reason.INVALID_SCHEDULE,
            Reason.NAME_CONFLICT,
        ),
    )
    return ScheduleStatus(
        last_schedule_time=iso(last) if last is not None else "",
        last_successful_time=max([*completed, record.last_successful_time]),
        last_backup_name=backups[-1].name if backups else record.last_backup_name,
        missed_runs=record.missed_runs,
        observed_generation=schedule.generation,
        next_schedule_time=iso(upcoming) if upcoming is not None else "",
        active=tuple(backup.name for backup in backups if backup.active),
        conditions=tuple(conditions(states, stored_conditions(before), schedule.generation, now)),
    ).as_dict


def _upcoming(spec: ScheduleSpec, last: float | None, now: float) -> float | None:
    try:
        return CronSchedule(spec.schedule, spec.time_zone).next(max(now, last or 0.0))
    except InvalidSchedule:
        return None
