"""API writes for a FaunaBackup: its status, its finalizer, its Jobs and its Events.

Updates and deletes carry the observed resourceVersion, so they fail if the object has changed.
"""

from contextlib import suppress
from dataclasses import dataclass
from typing import assert_never

import msgspec

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.backup.model import (
    Action,
    AddFinalizer,
    PersistRecord,
    RemoveFinalizer,
)
from fauna_operator.controllers.backup.status import status
from fauna_operator.errors import OperatorError
from fauna_operator.model import names
from fauna_operator.model.actions import Blocked, Create, Delete, Event
from fauna_operator.model.backups import (
    COMPLETED,
    FAILED,
    FINALIZER,
    KIND,
    Backup,
    Record,
    SavedRecord,
    with_pod_settings,
)
from fauna_operator.model.objects import Object
from fauna_operator.runtime.events import event_manifest


def event_for_action(action: Action) -> Event | None:
    """Return the Event for a completed action, or None if the action is routine."""
    match action:
        case PersistRecord(record=record) if record.phase == COMPLETED:
            verification = f"verified: {record.verified}" if record.verified_at else "not verified"
            return Event(
                "BackupSucceeded", f"{record.size} at index {record.snapshot_index}, {verification}"
            )
        case PersistRecord(record=record) if record.phase == FAILED:
            return Event("BackupFailed", record.error, warning=True)
        case RemoveFinalizer(why=why, data_retained=True):
            return Event("BackupDataRetained", why, warning=True)
    return None


@dataclass
class Actor:
    """Performs the writes of one reconcile. `resource` is updated after each write to it."""

    kube: Kubernetes
    backup: Backup
    resource: Object
    now: float

    async def update_status(self, blocked: Blocked | None) -> None:
        """Write the status if it has changed.

        Raises `Stale` on a conflict, which stops a reconcile that read an outdated resource.
        """
        before = self.resource.get("status") or {}
        updated = status(self.backup, self.backup.record, blocked, before=before, now=self.now)
        if updated != before:
            self.resource = await self.kube.replace_status({**self.resource, "status": updated})

    async def perform(self, action: Action) -> None:
        """Perform one action. Raises `Stale`, `Refused` or `Unreachable`."""
        match action:
            case AddFinalizer():
                await self._patch_metadata(finalizers=[*self.backup.finalizers, FINALIZER])
            case RemoveFinalizer():
                others = [each for each in self.backup.finalizers if each != FINALIZER]
                await self._patch_metadata(finalizers=others)
            case PersistRecord():
                if action.record.completed_at:
                    record = with_pod_settings(action.record, Record())
                    saved = SavedRecord(self.backup.name, self.backup.uid, record)
                    text = msgspec.json.encode(saved).decode()
                    await self._patch_metadata(annotations={names.RECORD: text})
                before = self.resource.get("status") or {}
                updated = status(self.backup, action.record, None, before=before, now=self.now)
                self.resource = await self.kube.replace_status({**self.resource, "status": updated})
            case Create():
                await self.kube.create(action.manifest)
            case Delete():
                preconditions = {"uid": action.uid, "resourceVersion": action.resource_version}
                await self.kube.delete(
                    action.kind, self.backup.namespace, action.name, preconditions
                )
            case _:
                assert_never(action)
        event = event_for_action(action)
        if event is not None:
            await self._emit(event)

    async def _emit(self, event: Event) -> None:
        """Write an Event, ignoring any failure."""
        regarding = {"kind": KIND, "name": self.backup.name, "uid": self.backup.uid}
        labels = {names.CLUSTER: self.backup.spec.cluster_ref.name}
        manifest = event_manifest(regarding, self.backup.namespace, labels, event, self.now)
        with suppress(OperatorError):
            await self.kube.create(manifest)

    async def _patch_metadata(self, **fields: object) -> None:
        """Set fields of the metadata, unless the resource has changed since it was read."""
        metadata = self.resource["metadata"]
        manifest = {
            "apiVersion": self.resource["apiVersion"],
            "kind": self.resource["kind"],
            "metadata": {
                "name": metadata["name"],
                "namespace": metadata["namespace"],
                "uid": metadata["uid"],
                "resourceVersion": metadata["resourceVersion"],
                **fields,
            },
        }
        self.resource = await self.kube.patch(manifest, apply=False)
