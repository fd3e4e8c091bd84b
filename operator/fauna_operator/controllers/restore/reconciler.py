"""What is one pass over a FaunaRestore? Look, decide, write status or make one object.

Trap: from `Accepted` on the loop of the FaunaCluster writes the status; this one only sees to it
that a restore of a cluster that is gone ends.
"""

import logging
import time
from collections.abc import Callable

from fauna_operator.clients.kube import Kubernetes, Object
from fauna_operator.controllers.backup.model import Backup
from fauna_operator.controllers.cluster.observe import read_job
from fauna_operator.controllers.cluster.plan.fencing import updated_restore_status
from fauna_operator.controllers.restore.plan import (
    Observation,
    Step,
    TargetCluster,
    plan,
    validation_job_name,
)
from fauna_operator.errors import Stale
from fauna_operator.model import Blocked, Desired, RestoreRequest
from fauna_operator.model.restores import (
    CLUSTER_OWNED_PHASES,
    PENDING,
    SAFETY_BACKUP,
    SCALING_UP,
    TERMINAL_PHASES,
    VALIDATING,
)
from fauna_operator.runtime.workqueue import Key

log = logging.getLogger(__name__)

WAITING_S = 1.0
ENDED_S = 600.0

Waker = Callable[[str, str, str], None]  # kind, namespace, name


class RestoreReconciler:
    """The passes of one FaunaRestore."""

    def __init__(self, kube: Kubernetes, key: Key, wake: Waker) -> None:
        self._kube = kube
        self._namespace, self._name = key
        self._wake = wake
        self._trouble: Blocked | None = None

    def on_error(self, trouble: Blocked) -> None:
        """Hear why the last pass failed, to say so in status."""
        self._trouble = trouble

    def record_duration(self, seconds: float, error: str) -> None:
        """Nobody counts these passes."""

    async def close(self) -> None:
        """There is nothing to let go of."""

    async def reconcile(self) -> float | None:
        """Look, decide, act. Returns seconds to the next look, None when it is gone."""
        resource = await self._kube.get("FaunaRestore", self._namespace, self._name)
        if resource is None:
            return None
        now = time.time()
        request = RestoreRequest.from_resource(resource)
        if request.status.phase in TERMINAL_PHASES:
            return ENDED_S
        if await self._told_trouble(request, now):
            return 0.0
        step = plan(request, await facts_of(self._kube, request), now)
        await self._act(request, step)
        acted = step.status is not None or step.create is not None
        return 0.0 if acted and request.status.phase not in CLUSTER_OWNED_PHASES else WAITING_S

    async def _told_trouble(self, request: RestoreRequest, now: float) -> bool:
        """Say why the last pass failed, before this one may fail in the same way."""
        trouble, self._trouble = self._trouble, None
        if trouble is None or request.status.phase in CLUSTER_OWNED_PHASES:
            return False
        said = updated_restore_status(request, now, message=trouble.message)
        if said == request.status:
            return False
        await self._kube.replace_status({**request.resource, "status": said.as_dict})
        return True

    async def _act(self, request: RestoreRequest, step: Step) -> None:
        status = step.status
        if step.create is not None:
            kind, metadata = step.create["kind"], step.create["metadata"]
            log.info("%s/%s: create %s %s", *self._key, kind, metadata["name"])
            try:
                await self._kube.create(step.create)
            except Stale as error:
                raise Stale(f"{kind} {metadata['name']}: {error}") from error
        if status is not None:
            log.info("%s/%s: %s: %s", *self._key, status.phase, status.message)
            await self._kube.replace_status({**request.resource, "status": status.as_dict})
        if status is not None and status.phase in CLUSTER_OWNED_PHASES:
            self._wake("FaunaCluster", self._namespace, request.cluster)

    @property
    def _key(self) -> Key:
        return self._namespace, self._name


async def facts_of(kube: Kubernetes, request: RestoreRequest) -> Observation:
    """Look at everything that a restore stands on. Raises `OperatorError` when it cannot."""
    space, asked, known = request.namespace, request.spec.source, request.status

    async def backup(name: str) -> Backup | None:
        found = await kube.get("FaunaBackup", space, name) if name else None
        return Backup.from_resource(found) if found is not None else None

    cluster = await kube.get("FaunaCluster", space, request.cluster)
    return Observation(
        target=_target(cluster) if cluster is not None else None,
        backup=await backup(asked.backup_name if known.phase == PENDING else ""),
        safety_backup=await backup(
            known.safety_backup_name if known.phase == SAFETY_BACKUP else ""
        ),
        validation_job=await read_job(kube, space, validation_job_name(request))
        if known.phase == VALIDATING
        else None,
        other_restores=await _others(kube, request, cluster or {})
        if known.phase == PENDING
        else (),
    )


def _target(resource: Object) -> TargetCluster:
    return TargetCluster(
        Desired.from_resource(resource),
        resource.get("status") or {},
        resource["spec"],
    )


async def _others(kube: Kubernetes, request: RestoreRequest, cluster: Object) -> tuple[str, ...]:
    """Return the restores that were handed over to the same cluster and still hinder another.

    One that regrows does not where the majority is lost again: it could not end without another.
    """
    conditions = (cluster.get("status") or {}).get("conditions") or ()
    unavailable = {"type": "Available", "status": "False"}.items()
    lost = any(unavailable <= condition.items() for condition in conditions)
    hindering = CLUSTER_OWNED_PHASES - {SCALING_UP} if lost else CLUSTER_OWNED_PHASES
    found = []
    for item in await kube.find("FaunaRestore", request.namespace):
        other = RestoreRequest.from_resource(item)
        same = other.cluster == request.cluster and other.uid != request.uid
        if same and other.spec.target.in_place and other.status.phase in hindering:
            found.append(other.name)
    return tuple(sorted(found))
