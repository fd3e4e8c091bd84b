"""API writes for a FaunaBackup: its status, its finalizer, its Jobs and its Events.

Updates and deletes carry the observed resourceVersion, so they fail if the object has changed.
"""

from dataclasses import dataclass
from typing import assert_never

from fauna_operator.controllers.backup.model import (
    Action,
    AddFinalizer,
    PersistRecord,
    RemoveFinalizer,
)
from fauna_operator.controllers.backup.status import status
from fauna_operator.model import names
from fauna_operator.model.actions import Blocked, Create, Delete, Event
from fauna_operator.model.api.backup import Record
from fauna_operator.model.backups import FINALIZER, KIND, Backup, record_annotation
from fauna_operator.model.enums import BackupPhase, EventReason
from fauna_operator.model.objects import Object
from fauna_operator.runtime.writer import ResourceWriter


def event_for_action(action: Action, before: Record) -> Event | None:
    """Return the Event for a completed action, or None if the action is routine."""
    match action:
        case PersistRecord() if before.completed_at:
            return None
        case PersistRecord(record=record) if record.phase == BackupPhase.COMPLETED:
            verification = f"verified: {record.verified}" if record.verified_at else "not verified"
            return Event(
                EventReason.BACKUP_SUCCEEDED,
                f"{record.size} at index {record.snapshot_index}, {verification}",
            )
        case PersistRecord(record=record) if record.phase == BackupPhase.FAILED:
            return Event(EventReason.BACKUP_FAILED, record.error, warning=True)
        case RemoveFinalizer(why=why, data_retained=True):
            return Event(EventReason.BACKUP_DATA_RETAINED, why, warning=True)
    return None


@dataclass
class Actor:
    """Performs the writes of one reconcile."""

    writer: ResourceWriter
    backup: Backup
    now: float

    async def update_status(self, blocked: Blocked | None) -> None:
        """Write the status if it has changed.

        Raises `Stale` on a conflict, which stops a reconcile that read an outdated resource.
        """
        await self.writer.set_status(self._status(self.backup.record, blocked))

    async def perform(self, action: Action) -> None:
        """Perform one action. Raises `Stale`, `Refused` or `Unreachable`."""
        match action:
            case AddFinalizer():
                await self.writer.set_finalizer(FINALIZER, present=True)
            case RemoveFinalizer():
                await self.writer.set_finalizer(FINALIZER, present=False)
            case PersistRecord():
                # An inherited annotation is kept, so that its verification can be repeated.
                has_ended = action.record.completed_at and not self.backup.record.completed_at
                if has_ended and not action.record.inherited:
                    saved = record_annotation(self.backup.name, action.record)
                    await self.writer.annotate({names.RECORD: saved})
                await self.writer.replace_status(self._status(action.record, None))
            case Create():
                await self.writer.create(action.manifest)
            case Delete() if action.kind == KIND:  # the status write may have changed its version
                await self.writer.delete(KIND, Backup.from_resource(self.writer.resource))
            case Delete():
                await self.writer.delete(action.kind, action)
            case _:
                assert_never(action)
        event = event_for_action(action, self.backup.record)
        if event is not None:
            labels = {names.CLUSTER: self.backup.spec.cluster_ref.name}
            await self.writer.emit(event, labels, self.now)

    def _status(self, record: Record, blocked: Blocked | None) -> Object:
        return status(self.backup, record, blocked, before=self.writer.status, now=self.now)
