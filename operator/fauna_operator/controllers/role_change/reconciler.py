"""The reconcile loop of a FaunaRoleChange: observe, plan, then write its status or finalizer."""

import logging

from fauna_operator.clients.lookups import is_terminating
from fauna_operator.controllers.role_change.plan import Observation, Step, plan
from fauna_operator.model import names
from fauna_operator.model.actions import action_key
from fauna_operator.model.api.common import as_json
from fauna_operator.model.role_changes import (
    FINALIZER,
    KIND,
    TERMINAL_PHASES,
    RoleChange,
)
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.role_changes import write_status

log = logging.getLogger(__name__)

WAITING_S = 2.0  # poll interval until the request has ended
FINISHED_S = 600.0


class RoleChangeReconciler(Reconciler):
    """Reconciles one FaunaRoleChange."""

    async def reconcile(self) -> float | None:
        """Take the next step. Returns the requeue delay in seconds, or None if it is gone."""
        resource = await self._read(KIND)
        if resource is None:
            return None
        request = RoleChange.from_resource(resource)
        has_ended = request.status.phase in TERMINAL_PHASES
        observed = Observation(None) if has_ended else await self._observe(request)
        now = self._clock()
        step, writer = plan(request, observed, now), self._writer_for(resource)
        if step.finalizer is not None:
            refusal = self._refusals.current(now).get(action_key(step))
            if refusal and not has_ended:
                await writer.set_status(as_json(request.held_by(refusal, now)))
            await self._perform_all(
                [step], lambda _: writer.set_finalizer(FINALIZER, present=bool(step.finalizer)), now
            )
        if step.status is not None:
            log.info("%s/%s: %s: %s", *self._key, step.status.phase, step.status.message)
            await write_status(writer, request, step.status, now)
        if step != Step():
            return 0.0
        if not has_ended:
            return WAITING_S
        await self._observe_generation(resource)
        return FINISHED_S

    async def _observe(self, request: RoleChange) -> Observation:
        cluster = await self._kube.get(names.KIND, self._namespace, request.cluster)
        return Observation(
            cluster if cluster and "deletionTimestamp" not in cluster["metadata"] else None,
            request.is_deleted and await is_terminating(self._kube, self._namespace),
        )
