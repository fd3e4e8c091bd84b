"""The reconciler of one of the operator's Jobs. It runs whenever a pod of the Job changes."""

import logging

from fauna_operator.controllers.job.outcome import cleanup
from fauna_operator.model import names
from fauna_operator.render.ownership import has_operator_owner
from fauna_operator.runtime.reconciler import Reconciler

log = logging.getLogger(__name__)


class JobReconciler(Reconciler):
    """Ends the pods of a Job in which only sidecars are still running."""

    async def reconcile(self) -> float | None:
        """Apply the patches of `cleanup`. Returns None, because only pod events need a response."""
        job = await self._kube.get("Job", self._namespace, self._name)
        if job is None or not has_operator_owner(job):
            return None
        pods = await self._kube.find("Pod", self._namespace, {names.JOB_NAME: self._name})
        for patch in cleanup(job, pods):
            target = patch["kind"], self._namespace, patch["metadata"]["name"]
            log.info("%s %s/%s: the work has ended; stopping its sidecars", *target)
            await self._writer_for(job).patch(patch)
        return None
