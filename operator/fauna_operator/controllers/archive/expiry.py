"""The hourly Job that applies retention to the stored backups whose FaunaBackup is gone.

Kubernetes removes the Job an hour after it has ended, and the operator then creates the next one.
The interval therefore survives a restart of the operator.
"""

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.clients.lookups import backups_being_restored
from fauna_operator.controllers.archive.model import Observation
from fauna_operator.controllers.job.observe import read_job
from fauna_operator.errors import OperatorError, Stale
from fauna_operator.model import names
from fauna_operator.model.actions import Event
from fauna_operator.model.dates import epoch
from fauna_operator.model.enums import BackupPhase, EventReason
from fauna_operator.render.backups import EXPIRY_INTERVAL_S, expiry_job, expiry_job_name
from fauna_operator.runtime.writer import ResourceWriter

CHECK_INTERVAL_S = 600.0


class BackupExpiry:
    """Runs the Job of one cluster, and reports its failures in Events."""

    def __init__(self, kube: KubernetesReader) -> None:
        self._kube = kube
        self._checked_at = 0.0  # Unix time

    async def reconcile(self, writer: ResourceWriter, observed: Observation, now: float) -> None:
        """Create the Job if it is due. `now` is Unix time."""
        is_new = now - epoch(writer.resource["metadata"]["creationTimestamp"]) < EXPIRY_INTERVAL_S
        if is_new or not _may_run(observed) or 0 <= now - self._checked_at < CHECK_INTERVAL_S:
            return
        try:
            error = await self._ensure_job(writer, observed)
        except Stale:
            return
        except OperatorError as failure:
            error = str(failure)
        self._checked_at = now
        if error:
            message = f"backups without a FaunaBackup do not expire: {error}"
            event = Event(EventReason.BACKUP_EXPIRY_FAILED, message, warning=True)
            await writer.emit(event, names.labels(observed.desired), now)

    async def _ensure_job(self, writer: ResourceWriter, observed: Observation) -> str:
        """Create the Job unless it exists. Return why an existing one has failed, or ""."""
        desired = observed.desired
        job = await read_job(self._kube, desired.namespace, expiry_job_name(desired), desired.name)
        if job is not None:
            return f"Job {job.name}: {job.message or job.reason}" if job.state == "Failed" else ""
        spared = {backup.stored_id for backup in observed.backups}
        spared |= await backups_being_restored(self._kube, desired.namespace)
        await writer.create(expiry_job(desired, observed.source, spared))
        return ""


def _may_run(observed: Observation) -> bool:
    """Return whether the cluster operates normally, and no backup holds the store's PVC."""
    source, spec = observed.source, observed.desired.spec
    is_backing_up = any(each.record.phase == BackupPhase.RUNNING for each in observed.backups)
    return (
        source.storage is not None
        and source.available
        and bool(source.cluster_id)
        and not (spec.paused or spec.hibernated or source.template_error)
        and observed.status.get("recovery") is None
        and not (observed.store_is_exclusive and is_backing_up)
    )
