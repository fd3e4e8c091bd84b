"""How is an action of a backup done? Each takes effect only if the world is as it was observed."""

from contextlib import suppress
from dataclasses import dataclass
from typing import assert_never

from fauna_operator.clients.kube import Kubernetes, Object
from fauna_operator.controllers.backup.model import (
    COMPLETED,
    FAILED,
    FINALIZER,
    KIND,
    Action,
    AddFinalizer,
    Backup,
    PersistRecord,
    RemoveFinalizer,
)
from fauna_operator.controllers.backup.status import status
from fauna_operator.errors import OperatorError
from fauna_operator.model.actions import Create, Delete
from fauna_operator.render import names
from fauna_operator.runtime.events import Event, event_manifest


def told(action: Action) -> Event | None:
    """Return what people are told after an action was done; None for what nobody waits for."""
    match action:
        case PersistRecord(record=record) if record.phase == COMPLETED:
            how = f"verified: {record.verified}" if record.verified_at else "not verified"
            return Event(
                "BackupSucceeded", f"{record.size} at index {record.snapshot_index}, {how}"
            )
        case PersistRecord(record=record) if record.phase == FAILED:
            return Event("BackupFailed", record.error, warning=True)
        case RemoveFinalizer(why=why) if "stay" in why:
            return Event("BackupDataRetained", why, warning=True)
    return None


@dataclass
class Actor:
    """Carries out the plan of one pass; `resource` follows our own writes of it."""

    kube: Kubernetes
    backup: Backup
    resource: Object
    now: float

    async def perform(self, action: Action) -> None:
        """Do one action. Raises `Stale`, `Refused`, or `Unreachable`."""
        match action:
            case AddFinalizer():
                await self._finalizers([*self.backup.finalizers, FINALIZER])
            case RemoveFinalizer():
                await self._finalizers([f for f in self.backup.finalizers if f != FINALIZER])
            case PersistRecord():
                before = self.resource.get("status") or {}
                wanted = status(self.backup, action.record, None, before=before, now=self.now)
                self.resource = await self.kube.replace_status({**self.resource, "status": wanted})
            case Create():
                await self.kube.create(action.manifest)
            case Delete():
                seen = {"uid": action.uid, "resourceVersion": action.resource_version}
                await self.kube.delete(action.kind, self.backup.namespace, action.name, seen)
            case _:
                assert_never(action)
        note = told(action)
        if note is not None:
            await self._tell(note)

    async def _tell(self, note: Event) -> None:
        """Write an Event; one that cannot be written is forgotten."""
        about = {"kind": KIND, "name": self.backup.name, "uid": self.backup.uid}
        labels = {names.CLUSTER: self.backup.spec.cluster_ref.name}
        event = event_manifest(about, self.backup.namespace, labels, note, self.now)
        with suppress(OperatorError):
            await self.kube.create(event)

    async def _finalizers(self, wanted: list[str]) -> None:
        """Replace the finalizers of the very resource that was read."""
        metadata = self.resource["metadata"]
        manifest = {
            "apiVersion": self.resource["apiVersion"],
            "kind": self.resource["kind"],
            "metadata": {
                "name": metadata["name"],
                "namespace": metadata["namespace"],
                "uid": metadata["uid"],
                "resourceVersion": metadata["resourceVersion"],
                "finalizers": wanted,
            },
        }
        self.resource = await self.kube.patch(manifest, apply=False)
