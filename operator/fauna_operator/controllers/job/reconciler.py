"""The reconciler of one of the operator's Jobs. It runs whenever a pod of the Job changes."""

import logging
import math
import time

from fauna_operator.controllers.job.observe import parse_job
from fauna_operator.controllers.job.outcome import cleanup, replacement_time
from fauna_operator.model import Job, names
from fauna_operator.model.objects import Manifest
from fauna_operator.render.ownership import has_operator_owner
from fauna_operator.runtime.reconciler import Reconciler

log = logging.getLogger(__name__)


class JobReconciler(Reconciler):
    """Ends the pods of a Job in which only sidecars are still running, and stranded Jobs."""

    async def reconcile(self) -> float | None:
        """Return the seconds until a terminating pod counts as stranded, or None if none will."""
        job = await self._kube.get("Job", self._namespace, self._name)
        if job is None or not has_operator_owner(job):
            return None
        pods = await self._kube.find("Pod", self._namespace, {names.JOB_NAME: self._name})
        writer, now = self._writer_for(job), time.time()

        async def perform(action: Manifest | Job) -> None:
            if isinstance(action, Job):
                log.warning("Job %s/%s: its pod's node is unreachable; replacing it", *self._key)
                await writer.delete("Job", action)
            else:
                target = action["kind"], self._namespace, action["metadata"]["name"]
                log.info("%s %s/%s: the work has ended; stopping its sidecars", *target)
                await writer.patch(action)

        remaining_s = replacement_time(job, pods) - now
        stranded = [parse_job(job, pods)] if remaining_s <= 0 else []
        actions: list[Manifest | Job] = [*cleanup(job, pods), *stranded]
        await self._perform_all(actions, perform, now, lambda *_: True)
        return remaining_s if 0 < remaining_s < math.inf else None
