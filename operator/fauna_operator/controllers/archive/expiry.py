"""The hourly Job that applies retention to the stored backups whose FaunaBackup is gone.

Kubernetes removes the Job an hour after it has ended, and the operator then creates the next one.
The interval therefore survives a restart of the operator.
"""

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import backups_being_restored
from fauna_operator.controllers.archive.model import Observation
from fauna_operator.controllers.job.observe import read_job
from fauna_operator.errors import OperatorError, Refused
from fauna_operator.model.api.units import epoch
from fauna_operator.model.enums import BackupPhase, PodReason
from fauna_operator.model.objects import Manifest
from fauna_operator.render.backups import EXPIRY_INTERVAL_S, expiry_job, expiry_job_name
from fauna_operator.render.customize import supersedes
from fauna_operator.runtime.writer import ResourceWriter

CHECK_INTERVAL_S = 600.0  # An unfinished Job is checked in every reconcile, as it may be stranded.


class BackupExpiry:
    """Runs the Job of one cluster, and remembers its failure until a later Job has succeeded."""

    def __init__(self, kube: KubernetesReader) -> None:
        self._kube = kube
        self._checked_at = 0.0  # Unix time
        self._error = ""

    async def reconcile(self, writer: ResourceWriter, observed: Observation, now: float) -> str:
        """Create the Job if it is due, and return why the last one failed, or "".

        `now` is Unix time.
        """
        is_new = now - epoch(writer.resource["metadata"]["creationTimestamp"]) < EXPIRY_INTERVAL_S
        if is_new or observed.source.storage is None:
            self._error = ""
        elif _may_run(observed) and not 0 <= now - self._checked_at < CHECK_INTERVAL_S:
            try:
                if not await self._ensure_job(writer, observed):
                    return self._error
            except Refused as refused:
                self._error = str(refused)
            except OperatorError:  # The next reconcile tries again.
                return self._error
            self._checked_at = now
        return self._error

    async def _ensure_job(self, writer: ResourceWriter, observed: Observation) -> bool:
        """Create the Job, or record the outcome of an existing one. Return whether it has ended."""
        desired = observed.desired
        job = await read_job(self._kube, desired.namespace, expiry_job_name(desired), desired.name)
        if job is None:
            await writer.create(await self._manifest(observed))
        elif job.blocked_hash and supersedes(await self._manifest(observed), job.blocked_hash):
            await writer.delete("Job", job)
        elif job.state == "Failed":
            self._error = f"Job {job.name}: {job.message or job.reason}"
        elif job.state == "Complete":
            self._error = ""
        elif job.cause == PodReason.NODE_UNREACHABLE:
            self._error = str(job.problem)
        return job is not None and job.state != "Running"

    async def _manifest(self, observed: Observation) -> Manifest:
        spared = {backup.stored_id for backup in observed.backups}
        spared |= await backups_being_restored(self._kube, observed.desired.namespace)
        return expiry_job(observed.desired, observed.source, spared)


def _may_run(observed: Observation) -> bool:
    """Return whether the cluster operates normally, and no backup holds the store's PVC."""
    source = observed.source
    spec = observed.desired.spec
    is_backing_up = any(each.record.phase == BackupPhase.RUNNING for each in observed.backups)
    return (
        source.available
        and bool(source.cluster_id)
        and not (spec.paused or spec.hibernated or source.template_error)
        and observed.status.get("recovery") is None
        and not (observed.store_is_exclusive and is_backing_up)
    )
