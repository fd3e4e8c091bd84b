"""The reconcile loop of a FaunaObjectStore, which only writes its status.

No controller reads that status. Each resolves the spec itself (see `model/references.py`), and the
operator never connects to a store.
"""

import time

import msgspec

from fauna_operator.clients.lookups import missing_mount
from fauna_operator.model.api.common import as_json, stored_status
from fauna_operator.model.api.stores import BackupStore, StoreStatus
from fauna_operator.model.conditions import ConditionState, conditions, readiness
from fauna_operator.model.enums import Reason
from fauna_operator.model.enums.next_commands import EDIT, with_command
from fauna_operator.model.references import STORE_KIND
from fauna_operator.runtime.reconciler import Reconciler

PREVIOUS_LOCATIONS_MAX = 10
# The Secrets and the PVC belong to the user and are not watched.
WAITING_S = 5.0
IDLE_S = 300.0


class StoreReconciler(Reconciler):
    """Reconciles one FaunaObjectStore."""

    async def reconcile(self) -> float | None:
        """Update the status. Returns the requeue delay in seconds, or None if the store is gone."""
        resource = await self._kube.get(STORE_KIND, self._namespace, self._name)
        if resource is None:
            return None
        store, before = (
            msgspec.convert(resource["spec"], BackupStore),
            stored_status(resource, StoreStatus),
        )
        ready = await self._ready(store)
        generation = resource["metadata"].get("generation", 1)
        states = readiness(ready, stalled=ready[1] == Reason.NOT_ALLOWED)
        known = (before.location, *before.previous_locations)
        previous = tuple(each for each in known if each not in ("", store.address))
        status = StoreStatus(
            observed_generation=generation,
            location=store.address,
            previous_locations=previous[:PREVIOUS_LOCATIONS_MAX],
            conditions=tuple(conditions(states, before.conditions, generation, time.time())),
        )
        await self._writer_for(resource).set_status(as_json(status))
        return WAITING_S if ready[1] == Reason.DEPENDENCY_MISSING else IDLE_S

    async def _ready(self, store: BackupStore) -> ConditionState:
        subject = STORE_KIND, self._namespace, self._name
        if forbidden := self._policy.restrictions.store_error(store):
            return "False", Reason.NOT_ALLOWED, with_command(subject, EDIT, forbidden)
        if missing := await missing_mount(self._kube, self._namespace, store):
            why = f"{missing}; create it, or correct the spec"
            return "False", Reason.DEPENDENCY_MISSING, with_command(subject, EDIT, why)
        return "True", Reason.CONFIGURED, "the endpoint is allowed, and its Secrets and PVC exist"
