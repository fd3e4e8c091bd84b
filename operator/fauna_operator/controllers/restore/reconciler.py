"""The reconcile loop of a FaunaRestore: observe, plan, then write the status or create an object.

Note: from the phase `Accepted` on, the cluster controller writes the restore's status. This loop
then only fails the restore if its cluster is deleted or replaced.
"""

import logging
import time
from collections.abc import Callable
from functools import partial

from fauna_operator.clients import lookups
from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.restore.destination import ReadDestination
from fauna_operator.controllers.restore.model import Observation, Step
from fauna_operator.controllers.restore.observe import (
    Scan,
    observe,
    observe_database,
    observe_moves,
    observe_source,
)
from fauna_operator.controllers.restore.plan import plan
from fauna_operator.errors import Stale
from fauna_operator.model import RestoreRequest, names
from fauna_operator.model.actions import Event
from fauna_operator.model.enums import EventReason, RestorePhase
from fauna_operator.model.objects import Key
from fauna_operator.model.restores import (
    CLUSTER_OWNED_PHASES,
    TERMINAL_PHASES,
    updated_restore_status,
)
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.runtime.client_certificates import issue_certificate
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.writer import ResourceWriter

log = logging.getLogger(__name__)

WAITING_S = 1.0  # poll interval while the restore is in progress
FINISHED_S = 600.0
# The Events of a restore of one database. The cluster controller emits those of other restores.
PHASE_EVENTS = {
    RestorePhase.LOADING: EventReason.RESTORE_STARTED,
    RestorePhase.COMPLETED: EventReason.RESTORE_FINISHED,
    RestorePhase.FAILED: EventReason.RESTORE_FAILED,
}

WakeCallback = Callable[[str, str, str], None]  # kind, namespace, name


class RestoreReconciler(Reconciler):
    """Reconciles one FaunaRestore. Only a restore of one database needs `read_destination`.

    `scan_clusters` yields the clusters that may be the source, by default those of the restore's
    namespace. Only the cluster whose backup the restore could read affects its status.
    `scan_databases` yields the FaunaDatabases of the same namespaces.
    """

    def __init__(
        self,
        kube: Kubernetes,
        key: Key,
        wake: WakeCallback,
        *,
        read_destination: ReadDestination | None = None,
        scan_clusters: Scan | None = None,
        scan_databases: Scan | None = None,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        super().__init__(kube, key, policy=policy)
        self._wake = wake
        self._read_destination = read_destination
        self._scan_clusters = scan_clusters or partial(lookups.scan_clusters, self._kube, key[:1])
        self._scan_databases = scan_databases or partial(self._kube.scan, "FaunaDatabase", key[0])

    async def reconcile(self) -> float | None:
        """Take the next step of the restore, and return the seconds until the next reconcile.

        Returns None if the restore is gone.
        """
        resource = await self._kube.get("FaunaRestore", self._namespace, self._name)
        if resource is None:
            return None
        now = time.time()
        request = RestoreRequest.from_resource(resource)
        if request.status.phase in TERMINAL_PHASES:
            await self._observe_generation(resource)
            return FINISHED_S
        writer = self._writer_for(resource)
        if await self._report_last_error(writer, request, now):
            return 0.0
        observed = await observe(self._kube, request, self._policy)
        observed = await observe_source(self._scan_clusters, request, observed)
        observed = await observe_moves(self._scan_databases, request, observed)
        if request.database_path and self._read_destination is not None:
            observed = await observe_database(self._kube, self._read_destination, request, observed)
        step = plan(request, observed, now, self._policy)
        await self._perform(writer, observed, step)
        if request.database_path and (event := _event(request, step)):
            await writer.emit(event, {names.CLUSTER: request.cluster}, now)
        if step.status is not None and step.status.phase in CLUSTER_OWNED_PHASES:
            self._wake("FaunaCluster", self._namespace, request.cluster)
        acted = step != Step()
        return 0.0 if acted and request.status.phase not in CLUSTER_OWNED_PHASES else WAITING_S

    async def _perform(self, writer: ResourceWriter, observed: Observation, step: Step) -> None:
        """Perform one step. Raises `Stale`, `Refused` or `Unreachable`."""
        if step.issue is not None and observed.target is not None:
            log.info("%s/%s: %s", *self._key, step.issue)
            desired = observed.target.desired
            await issue_certificate(self._kube, writer, desired, step.issue, self._clock())
        if step.create is not None:
            kind = step.create["kind"]
            name = step.create["metadata"]["name"]
            log.info("%s/%s: create %s %s", *self._key, kind, name)
            try:
                await writer.create(step.create)
            except Stale as error:
                raise Stale(f"{kind} {name}: {error}") from error
        if (job := step.delete) is not None:
            log.info("%s/%s: delete Job %s, which is outdated", *self._key, job.name)
            await writer.delete("Job", job)
        if step.status is not None:
            log.info("%s/%s: %s: %s", *self._key, step.status.phase, step.status.message)
            await writer.replace_status(step.status.as_dict)

    async def _report_last_error(
        self, writer: ResourceWriter, request: RestoreRequest, now: float
    ) -> bool:
        """Put the previous reconcile's error in the status, and return whether that changed it.

        This comes first because the rest of this reconcile may fail in the same way.
        """
        error = self._last_error
        self._last_error = None
        if error is None or request.status.phase in CLUSTER_OWNED_PHASES:
            return False
        updated = updated_restore_status(request, now, message=error.message, cause=error.reason)
        if updated == request.status:
            return False
        await writer.replace_status(updated.as_dict)
        return True


def _event(request: RestoreRequest, step: Step) -> Event | None:
    status = step.status
    if status is None or status.phase == request.status.phase or status.phase not in PHASE_EVENTS:
        return None
    is_failure = status.phase == RestorePhase.FAILED
    return Event(PHASE_EVENTS[status.phase], status.message, warning=is_failure)
