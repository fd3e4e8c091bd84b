"""The reconcile loop of a FaunaBackup: observe, plan, write the status, act.

The backups of one cluster are reconciled under a shared lock. Of two backups that are created at
the same time, the second therefore sees that the first has started, and waits.
"""

import asyncio
import logging
import time
from collections.abc import Callable

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.backup.act import Actor
from fauna_operator.controllers.backup.model import Action
from fauna_operator.controllers.backup.observe import observe
from fauna_operator.controllers.backup.plan import plan
from fauna_operator.model.api.backup import BackupStatus
from fauna_operator.model.api.common import has_foreign_status, stored_status
from fauna_operator.model.backups import KIND, TERMINAL_PHASES, Backup
from fauna_operator.model.objects import Key, Object
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.runtime.reconciler import Reconciler

log = logging.getLogger(__name__)

WAITING_S = 3.0  # poll interval while a Job is running or the backup is blocked


class ClusterLocks:
    """One lock per cluster, held for a single reconcile of any of its backups."""

    def __init__(self) -> None:
        self._locks: dict[Key, asyncio.Lock] = {}

    def get(self, namespace: str, cluster: str) -> asyncio.Lock:
        """Return the cluster's lock, creating it on first use."""
        return self._locks.setdefault((namespace, cluster), asyncio.Lock())


class BackupReconciler(Reconciler):
    """Reconciles one FaunaBackup."""

    def __init__(
        self,
        kube: Kubernetes,
        locks: ClusterLocks,
        key: Key,
        clock: Callable[[], float] = time.time,
        *,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        super().__init__(kube, key, clock, policy=policy)
        self._locks = locks

    async def reconcile(self) -> float | None:
        """Take the next step of the backup, and return the seconds until the next reconcile.

        Returns None if the backup is gone or finished, so retained backups cause no polling.
        """
        resource = await self._read(KIND)
        if resource is None:
            return None
        backup = Backup.from_resource(resource)
        if is_finished(resource) and not backup.depends_on_protection:
            return None
        async with self._locks.get(backup.namespace, backup.spec.cluster_ref.name):
            now = self._clock()
            observed = await observe(self._kube, resource, self._policy)
            planned = plan(backup, observed, now, self._policy)
            actor = Actor(self._writer_for(resource), backup, now)
            await actor.update_status(self._last_error or planned.blocked)
            self._last_error = None

            async def perform(action: Action) -> None:
                log.info("%s %s/%s: %s: %s", KIND, *self._key, planned.rule, action)
                await actor.perform(action)

            await self._perform_all(planned.actions, perform, now)
        delay_s = self._repeat_backoff_s(planned)
        if planned.actions:
            return delay_s
        if planned.blocked is not None and planned.blocked.reason in TERMINAL_PHASES:
            return None
        # A namespace restore creates many claims at once, and they may wait for a long time.
        return max(WAITING_S, delay_s) if backup.claim is not None else WAITING_S


def is_finished(resource: Object) -> bool:
    """Return whether a FaunaBackup has completed or failed, and only an event can change it."""
    status = stored_status(resource, BackupStatus)
    if not status.completed_at or has_foreign_status(resource):
        return False
    backup = Backup.from_resource(resource)
    return (
        not backup.is_deleting
        and backup.is_marker_current
        and (backup.has_finalizer == backup.needs_finalizer or backup.depends_on_protection)
        and status.observed_generation == backup.generation
    )
