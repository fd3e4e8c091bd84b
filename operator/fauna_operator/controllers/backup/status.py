"""The status of a FaunaBackup: its record, its phase and its conditions.

The status is a pure function of its inputs, so the caller can skip the write if nothing changed.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from fauna_operator.model.actions import Blocked
from fauna_operator.model.api.backup import BackupStatus, Record
from fauna_operator.model.api.common import as_json
from fauna_operator.model.backups import ARCHIVE_VERDICTS, KIND, PENDING, Backup
from fauna_operator.model.conditions import (
    ConditionState,
    conditions,
    readiness,
    stored_conditions,
)
from fauna_operator.model.enums import BackupPhase, ConditionType, Reason
from fauna_operator.model.objects import Manifest
from fauna_operator.model.problems import PERSISTENT_REASONS

STALLED_REASONS = PERSISTENT_REASONS | {BackupPhase.FAILED, Reason.NO_STORAGE}
VERIFIED_MESSAGES = {
    Reason.CHECKSUM: "every part was read back and matches its checksum",
    Reason.RESTORE: "a test restore into a scratch directory produced the expected state hash",
}


def status(
    backup: Backup,
    record: Record,
    blocked: Blocked | None,
    *,
    before: Mapping[str, Any],
    now: float,
) -> Manifest:
    """Return the complete status. `blocked` is why the backup is waiting, or the last error."""
    ready = _outcome(record, blocked)
    if backup.deleted is not None:
        ready = (
            ("False", blocked.reason, blocked.message)
            if blocked
            else ("False", BackupPhase.DELETING, "")
        )
    states = {
        ConditionType.VERIFIED: _verified(backup, record),
        **readiness(
            ready,
            stalled=ready[1] in STALLED_REASONS,
            subject=(KIND, backup.namespace, backup.name),
        ),
    }
    if verdict := ARCHIVE_VERDICTS.get(record.archive_check):
        states[ConditionType.ARCHIVE_VERIFIED] = (
            verdict,
            Reason(record.archive_check),
            record.archive_check_message,
        )
    is_deleting = backup.deleted is not None and backup.has_finalizer
    complete = BackupStatus(
        **msgspec.structs.asdict(record),
        observed_generation=backup.generation,
        observed_uid=backup.uid,
        reported_phase=BackupPhase.DELETING if is_deleting else record.phase,
        conditions=tuple(conditions(states, stored_conditions(before), backup.generation, now)),
    )
    return as_json(complete)


def _outcome(record: Record, blocked: Blocked | None) -> ConditionState:
    if record.phase == BackupPhase.COMPLETED:
        message = f"{record.parts} parts, {record.size}, at {record.uri}"
        if blocked is not None and record.keep_marker == PENDING:
            message += f"; the change of spec.keep is waiting: {blocked.message}"
        return "True", BackupPhase.COMPLETED, message
    if record.phase == BackupPhase.FAILED:
        return "False", BackupPhase.FAILED, record.error
    if blocked is not None:
        return "False", blocked.reason, blocked.message
    return "False", record.phase, ""


def _verified(backup: Backup, record: Record) -> ConditionState:
    if record.phase == BackupPhase.COMPLETED and record.verified_at:
        level = Reason(record.verified)
        return "True", level, VERIFIED_MESSAGES[level]
    if backup.spec.verify == "None":
        return "False", Reason.VERIFICATION_DISABLED, "spec.verify is None"
    if record.phase == BackupPhase.FAILED:
        return "False", BackupPhase.FAILED, "the backup failed"
    return "False", BackupPhase.PENDING, ""
