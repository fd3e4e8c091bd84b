"""API writes for a FaunaScheduledBackup: its status, and creating and deleting backups."""

from dataclasses import dataclass
from typing import assert_never

import msgspec

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.schedule.plan import Action, Observation, Schedule, SkipRuns, status
from fauna_operator.model.actions import Blocked, Create, Delete
from fauna_operator.model.dates import iso
from fauna_operator.model.objects import Object


@dataclass
class Actor:
    """Performs the writes of one reconcile. `resource` is updated after each status write."""

    kube: Kubernetes
    schedule: Schedule
    observed: Observation
    resource: Object
    now: float

    async def update_status(self, blocked: Blocked | None) -> Object:
        """Write the status if it has changed, and return it. Raises `Stale` on a conflict."""
        before = self.resource.get("status") or {}
        record = self.schedule.record
        updated = status(self.schedule, self.observed, record, blocked, before=before, now=self.now)
        if updated != before:
            self.resource = await self.kube.replace_status({**self.resource, "status": updated})
        return updated

    async def perform(self, action: Action) -> None:
        """Perform one action. Raises `Stale`, `Refused` or `Unreachable`."""
        match action:
            case SkipRuns():
                await self._skip_runs(action)
            case Create():
                await self.kube.create(action.manifest)
            case Delete():
                preconditions = {"uid": action.uid, "resourceVersion": action.resource_version}
                namespace = self.schedule.namespace
                await self.kube.delete(action.kind, namespace, action.name, preconditions)
            case _:
                assert_never(action)

    async def _skip_runs(self, action: SkipRuns) -> None:
        record = msgspec.structs.replace(
            self.schedule.record,
            last_schedule_time=iso(action.last),
            missed_runs=self.schedule.record.missed_runs + action.missed,
        )
        before = self.resource.get("status") or {}
        updated = status(self.schedule, self.observed, record, None, before=before, now=self.now)
        self.resource = await self.kube.replace_status({**self.resource, "status": updated})
