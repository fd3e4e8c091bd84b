"""The backup-related parts of a FaunaCluster's status, as pure functions of an observation.

Invariants:
- Recoverable is true only on the basis of a recent check of the store.
- Recoverable times are shown only for the store and the cluster ID for which they were computed.
  They outlast a missing report, together with the time of their check.

Note: the status of a FaunaCluster has two writers. This controller writes only `status.backup`,
`status.internal.store` and `ARCHIVE_CONDITIONS`, by compare-and-set, and preserves everything else.
"""

from collections.abc import Container, Iterable, Iterator
from typing import Literal, cast, get_args

from fauna_operator.controllers.archive.base_backups import obstacle
from fauna_operator.controllers.archive.model import Observation, listed_windows
from fauna_operator.controllers.archive.recovery_time import (
    recovery_time_status,
    unreachable_target,
    updated_record,
)
from fauna_operator.model import names
from fauna_operator.model.actions import Event
from fauna_operator.model.api.cluster.internal_records import StoreRecord
from fauna_operator.model.api.cluster.status import (
    BackupSummary,
    ClusterStatus,
    RecoverableRange,
    RecoveryTime,
    internal,
)
from fauna_operator.model.api.units import epoch, exact_iso, iso, seconds
from fauna_operator.model.backups import TERMINAL_PHASES, Backup, Recovery
from fauna_operator.model.conditions import (
    ConditionState,
    ConditionStates,
    combined,
    conditions,
    find_condition,
)
from fauna_operator.model.enums import (
    ARCHIVE_CONDITIONS,
    BackupPhase,
    ConditionType,
    EventReason,
    Reason,
    RecoveryReason,
)
from fauna_operator.model.enums.next_commands import ARCHIVE_COMMANDS, EVENTS, with_command
from fauna_operator.model.limits import truncated
from fauna_operator.model.problems import PERSISTENT_REASONS

CheckField = Literal[
    "checkedTime", "firstRecoverableTime", "lastRecoverableTime", "recoverableRanges"
]
CHECK_FIELDS = get_args(CheckField)
CAUSE_BYTES_MAX = 700  # leaves room in a condition's message for the next step
HIBERNATED: ConditionState = (
    "Unknown",
    Reason.HIBERNATED,
    "the store is checked again after hibernation",
)
RESTORING: ConditionState = (
    "Unknown",
    Reason.RESTORING,
    "the restored data is about to be backed up and checked",
)
RESTORE_CHECK_S_MAX = 60.0  # for the archiver to find the base backup of a restore
ROUTINE_CHANGE_MAX = 0.1  # a larger change of the estimated recovery time is written at once


def updated_status(
    observed: Observation, now: float, *, attempted: Container[str] = ()
) -> ClusterStatus:
    """Return the cluster's whole status. `attempted` has the components of the planned backups."""
    before = observed.status
    states = _condition_states(observed, now)
    entries = before.get("conditions") or []
    others = [entry for entry in entries if entry["type"] not in ARCHIVE_CONDITIONS]
    positions = {entry["type"]: index for index, entry in enumerate(entries)}
    merged = sorted(
        [*others, *conditions(states, entries, observed.desired.generation, now)],
        key=lambda entry: positions.get(entry["type"], len(positions)),
    )
    backup = _without(before.get("backup") or {}, (*CHECK_FIELDS, "logArchiving", "recoveryTime"))
    own = ("", observed.source.cluster_id)  # a backup that never started has no cluster ID
    backup |= _latest_backups(each for each in observed.backups if each.record.cluster_id in own)
    if observed.archive_enabled:
        backup["logArchiving"] = True
    if recovery_time := recovery_time_status(observed):
        backup["recoveryTime"] = recovery_time
    record: StoreRecord = {}
    if observed.needs_archiver:
        backup |= _check_fields(observed)
        record = _store_record(observed, now, attempted=attempted)
    after = _with_store_record(before, record)
    if backup or before.get("backup") is not None:
        after["backup"] = backup
    if merged or entries:
        after["conditions"] = merged
    return after


def _with_store_record(status: ClusterStatus, record: StoreRecord) -> ClusterStatus:
    bookkeeping = internal(status).copy()
    bookkeeping.pop("store", None)
    if record:
        bookkeeping["store"] = record
    return {**status, "internal": bookkeeping} if bookkeeping != internal(status) else status.copy()


def _without(
    summary: BackupSummary, keys: Iterable[Literal[CheckField, "logArchiving", "recoveryTime"]]
) -> BackupSummary:
    remaining = summary.copy()
    for key in keys:
        remaining.pop(key, None)
    return remaining


def is_routine(before: ClusterStatus, after: ClusterStatus) -> bool:
    """Return whether a change can wait, because only messages differ or times have advanced."""

    def essentials(status: ClusterStatus) -> object:
        backup = status.get("backup") or {}
        ends = [end for r in backup.get("recoverableRanges", ()) for end in (r["from"], r["to"])]
        fields = {key: key in CHECK_FIELDS or value for key, value in backup.items()}
        fields["recoveryTime"] = {**_recovery_time(status), "estimate": ""}
        states = [{**each, "message": ""} for each in status.get("conditions", ())]
        return fields, ends[:-1], states, internal(status).get("store")

    old, new = (
        (each.get("backup") or {}).get("lastRecoverableTime", "") for each in (before, after)
    )
    return essentials(before) == essentials(after) and old <= new and _is_similar(before, after)


def _is_similar(before: ClusterStatus, after: ClusterStatus) -> bool:
    old_s, new_s = (seconds(_recovery_time(each).get("estimate", "")) for each in (before, after))
    return abs(new_s - old_s) <= old_s * ROUTINE_CHANGE_MAX


def _recovery_time(status: ClusterStatus) -> RecoveryTime:
    return (status.get("backup") or {}).get("recoveryTime", {})


def events_for_transition(before: ClusterStatus, after: ClusterStatus) -> Iterator[Event]:
    """Yield an Event if the cluster has become recoverable, or is not for a new cause."""
    old = find_condition(before, ConditionType.RECOVERABLE)
    new = find_condition(after, ConditionType.RECOVERABLE)
    if new.get("reason") in (
        old.get("reason"),
        None,
        RecoveryReason.NOT_CHECKED,
        Reason.HIBERNATED,
        Reason.RESTORING,
        Reason.PENDING,  # the archiver's pod is starting
    ):
        return
    if new["status"] == "True":
        yield Event(EventReason.RECOVERABLE, new["message"])
        return
    summary = before.get("backup") or {}
    had_backup = summary.get("lastSuccessfulTime") or summary.get("lastRecoverableTime")
    # The lack of a backup is normal in a new cluster, and directly after a restore.
    is_new = not had_backup or old.get("reason") == Reason.RESTORING
    is_fault = not is_new or new["reason"] != RecoveryReason.NO_BACKUP
    yield Event(EventReason.NOT_RECOVERABLE, f"{new['reason']}: {new['message']}", warning=is_fault)


def _check_fields(observed: Observation) -> BackupSummary:
    """Return the result of the latest check of the current store, or {} if there was none."""
    if observed.report is None or not (found := observed.report.recovery).checked_us:
        stored = (observed.status.get("backup") or {}).items() if observed.store_record else ()
        return cast("BackupSummary", {key: value for key, value in stored if key in CHECK_FIELDS})
    fields: BackupSummary = {"checkedTime": iso(found.checked_us / 1e6)}
    ranges: list[RecoverableRange] = [
        {"from": exact_iso(a), "to": exact_iso(b)} for a, b in listed_windows(found)
    ]
    if ranges:
        fields["recoverableRanges"] = ranges
        fields["firstRecoverableTime"] = ranges[0]["from"]
        fields["lastRecoverableTime"] = ranges[-1]["to"]
    return fields


def _store_record(observed: Observation, now: float, *, attempted: Container[str]) -> StoreRecord:
    record: StoreRecord = {**observed.store_record, "hash": observed.store_hash}
    if names.BASE_BACKUP in attempted:
        record["baseBackupAttempts"] = record.get("baseBackupAttempts", 0) + 1
        record["lastBaseBackupTime"] = iso(now)
    elif not observed.recovery(now).reason:
        record.pop("baseBackupAttempts", None)
    return updated_record(record, observed, now, attempted=names.AUTOMATIC_BACKUP in attempted)


def _latest_backups(backups: Iterable[Backup]) -> BackupSummary:
    """Return the latest successful, failed and verified backups.

    A field without a matching backup is omitted, so that the caller keeps its previous value.
    """
    summary: BackupSummary = {}
    by_time = sorted(backups, key=lambda backup: (backup.record.completed_at, backup.name))
    for backup in by_time:
        if backup.record.phase == BackupPhase.COMPLETED:
            summary["lastSuccessfulName"] = backup.name
            summary["lastSuccessfulTime"] = backup.record.completed_at
        elif backup.record.phase == BackupPhase.FAILED:
            summary["lastFailedName"] = backup.name
            summary["lastFailedTime"] = backup.record.completed_at
    verified = [backup.record.verified_at for backup in by_time if backup.record.verified_at]
    return {**summary, "lastVerifiedTime": max(verified)} if verified else summary


def _condition_states(observed: Observation, now: float) -> ConditionStates:
    states: ConditionStates = {}
    recovery = observed.recovery(now)
    if observed.uses_backups:
        health = _with_expiry(_backup_health(observed, recovery, now), observed.expiry_error)
        states[ConditionType.BACKUP_HEALTHY] = _with_target(health, unreachable_target(observed))
    if observed.needs_archiver:
        states[ConditionType.RECOVERABLE] = _recoverable(observed, recovery, now)
    subject = names.KIND, observed.desired.namespace, observed.desired.name
    for kind, (status, reason, message) in states.items():
        if reason in ARCHIVE_COMMANDS or reason in PERSISTENT_REASONS:
            command = ARCHIVE_COMMANDS.get(reason, EVENTS)
            states[kind] = status, reason, with_command(subject, command, message)
    return states


def _recoverable(observed: Observation, recovery: Recovery, now: float) -> ConditionState:
    if observed.members_stopped:
        return HIBERNATED
    if not recovery.reason and observed.archive_enabled:
        return (
            "True",
            Reason.ARCHIVING,
            "the store holds a backup and the log up to the last minute",
        )
    if not recovery.reason:
        return "True", Reason.BACKUP_AVAILABLE, "the store holds the newest backup"
    if _is_due_to_restore(observed, recovery, now):
        return RESTORING
    message = truncated(recovery.message, CAUSE_BYTES_MAX)
    if recovery.needs_backup:
        message += f"; {obstacle(observed, now) or 'the operator is taking a backup'}"
    if problem := observed.archiver_problem:
        finding = (recovery.reason, message) if observed.report is not None else None
        return combined(("False", problem.reason, str(problem)), finding)
    return "False", recovery.reason, message


def _is_due_to_restore(observed: Observation, recovery: Recovery, now: float) -> bool:
    """Return whether a restore explains the finding of an archiver that works.

    Once the cluster accepts writes, a missing backup puts them at risk, whatever its cause is.
    """
    if observed.report is None or observed.archiver_problem:
        return False
    if recovery.reason == RecoveryReason.NOT_CHECKED:
        return _awaits_restore_backup(observed, now)
    expected = (RecoveryReason.NO_BACKUP, RecoveryReason.ARCHIVE_LAGGING)
    return observed.is_down_for_restore and recovery.reason in expected


def _awaits_restore_backup(observed: Observation, now: float) -> bool:
    """Return whether the store is not expected to confirm a backup of the restored data yet."""
    backup = observed.restore_backup
    if backup is None or observed.is_down_for_restore:
        return observed.is_down_for_restore
    if backup.record.phase == BackupPhase.RUNNING:  # its timeout ends the wait
        return True
    changed = epoch(backup.record.completed_at) if backup.record.completed_at else backup.created
    return backup.record.phase != BackupPhase.FAILED and now - changed < RESTORE_CHECK_S_MAX


def _backup_health(observed: Observation, recovery: Recovery, now: float) -> ConditionState:
    """Return BackupHealthy: the outcome of the latest backup, unless the store contradicts it."""
    if problem := observed.certificate_problem:
        return "False", problem.reason, str(problem)
    state = _latest_outcome(observed.backups)
    if state[0] != "True" or not observed.needs_archiver:
        return state
    if observed.members_stopped:
        return HIBERNATED
    if recovery.reason == RecoveryReason.NOT_CHECKED:
        return "Unknown", recovery.reason, f"{state[2]}, but {recovery.message}"
    if recovery.reason == RecoveryReason.NO_BACKUP and _awaits_restore_backup(observed, now):
        return RESTORING
    is_contradicted = recovery.reason in (
        RecoveryReason.NO_BACKUP,
        RecoveryReason.BACKUP_DAMAGED,
        RecoveryReason.STORE_UNAVAILABLE,
    )
    return ("False", recovery.reason, recovery.message) if is_contradicted else state


def _with_expiry(health: ConditionState, error: str) -> ConditionState:
    """Report a failed expiry, unless the backups themselves have a problem."""
    if not error or (health[0] == "False" and health[1] != Reason.NOT_VERIFIED):
        return health
    why = f"backups without a FaunaBackup do not expire: {truncated(error, CAUSE_BYTES_MAX)}"
    return "False", Reason.EXPIRY_FAILED, why


def _with_target(health: ConditionState, finding: tuple[Reason, str] | None) -> ConditionState:
    """Report an unreachable recovery time target, after any problem of the backups themselves."""
    return ("False", *finding) if finding and health[0] != "False" else combined(health, finding)


def _latest_outcome(backups: Iterable[Backup]) -> ConditionState:
    ended = [backup for backup in backups if backup.record.phase in TERMINAL_PHASES]
    if not ended:
        return "Unknown", RecoveryReason.NO_BACKUP, "no backup has finished yet"
    last = max(ended, key=lambda backup: (epoch(backup.record.completed_at), backup.name))
    if last.record.phase == BackupPhase.FAILED:
        return (
            "False",
            Reason.LAST_BACKUP_FAILED,
            f"FaunaBackup {last.name} failed: {last.record.error}",
        )
    if not last.record.verified_at:
        return "False", Reason.NOT_VERIFIED, f"FaunaBackup {last.name} was not verified"
    return "True", Reason.LAST_BACKUP_VERIFIED, f"FaunaBackup {last.name} is complete and verified"
