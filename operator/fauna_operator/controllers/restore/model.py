"""The input of the planner for a FaunaRestore, and the steps that it returns."""

from collections.abc import Callable
from typing import Unpack

import msgspec

from fauna_operator.model import Blocked, Desired, Job
from fauna_operator.model.actions import IssueClientCertificate
from fauna_operator.model.api.cluster.members import Image
from fauna_operator.model.api.cluster.status import ClusterStatus, internal
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.api.units import format_size
from fauna_operator.model.backups import Backup
from fauna_operator.model.conditions import ready_condition
from fauna_operator.model.consent import History, reported_history
from fauna_operator.model.enums import AnyReason, Reason, RestorePhase
from fauna_operator.model.images import ImageRecord
from fauna_operator.model.objects import Manifest
from fauna_operator.model.references import NO_REFERENTS, Referents
from fauna_operator.model.restores import RestoreChanges, RestoreRequest, updated_restore_status
from fauna_operator.render.customize import supersedes, template_error
from fauna_operator.render.ownership import conflict_message


class TargetCluster(msgspec.Struct, frozen=True):
    """The FaunaCluster that a restore targets."""

    desired: Desired  # with the proven images
    status: ClusterStatus
    spec: Manifest = {}  # the stored spec, unparsed
    requested_image: Image = Image()  # `spec.image`, which may be unproven or too old

    @property
    def older_image(self) -> str:
        """The image of the spec if only a restore can go back to it, otherwise ""."""
        is_too_old = ImageRecord.from_status(self.status).is_too_old(self.requested_image)
        return self.requested_image.reference if is_too_old else ""

    @property
    def is_checking_image(self) -> bool:
        """Whether the cluster controller is about to find out if the spec's image is too old."""
        if self.older_image or self.requested_image.reference == self.desired.spec.image.reference:
            return False
        reasons = ready_condition(self.status), self.status.get("pendingUpdate", {})
        is_current = self.status.get("observedGeneration") == self.desired.generation
        return not is_current or any(e.get("reason") == Reason.CHECKING_IMAGE for e in reasons)

    @property
    def situation(self) -> tuple[History, str]:
        """Return the history and the role ID that a consent is bound to."""
        return reported_history(self.status), internal(self.status).get("confirmationCode", "")


class Destination(msgspec.Struct, frozen=True):
    """The target path of a restore of one database, as the running cluster has it."""

    missing_parent: str = ""  # the path of the first ancestor that does not exist, if any
    tenant_uid: str = ""  # of the namespace that owns the path; "" if it is no tenant's
    id: str = ""  # of the database that has the path; "" if there is none
    is_writable: bool = False  # that database has no mode
    operation: str = ""  # the UID of the FaunaRestore that has published it, if any
    moved_at: str = ""  # the `source.readOnlySince` of that restore, if it was a move


class Observation(msgspec.Struct, frozen=True):
    """The objects related to a restore. None means missing, or not needed in this phase."""

    target: TargetCluster | None = None
    backup: Backup | None = None  # the one named by spec.source.backupRef
    store: BackupStore | None = None  # the one named by spec.source.storeRef
    referents: Referents = NO_REFERENTS  # those of the target, even before it is created
    safety_backup: Backup | None = None
    validation_job: Job | None = None
    other_restores: tuple[str, ...] = ()  # in progress on the same cluster
    source_statuses: tuple[ClusterStatus, ...] = ()  # of the clusters with the selected backup's ID
    destination: Destination | Blocked | None = None  # `Blocked` if the cluster cannot be queried
    has_load_certificate: bool = False
    load_job: Job | None = None
    moved_at: dict[str, float] = {}  # the Unix time at which each FaunaDatabase left the target


class Step(msgspec.Struct, frozen=True):
    """A status to write, an object to create or a Job to delete. An empty step waits."""

    status: RestoreStatus | None = None
    create: Manifest | None = None
    delete: Job | None = None
    issue: IssueClientCertificate | None = None


def run_job(
    request: RestoreRequest,
    job: Job | None,
    desired: Desired,
    manifest: Callable[[], Manifest],
    now: float,
) -> Step:
    """Return the next step for the Job of the restore's phase, which has not completed."""
    if job is None:
        if error := template_error(desired.spec, "restore"):
            return wait(request, now, error, Reason.INVALID_POD_TEMPLATE)
        return Step(create=manifest())
    if job.pvc_uid != request.uid:
        why = f"Job {job.name} from an earlier restore with this name still exists; delete it"
        conflict = conflict_message("Job", job.name, request.cluster)
        return wait(request, now, why if job.pvc_uid else conflict)
    if job.state == "Failed":
        return _after_failure(request, job, manifest, now)
    if job.blocked_hash and supersedes(manifest(), job.blocked_hash):
        return Step(delete=job)
    is_loading = request.status.phase == RestorePhase.LOADING
    activity = f"loading {request.database_path}" if is_loading else "validating the backup"
    return wait(request, now, job.progress(activity), job.cause)


def _after_failure(
    request: RestoreRequest, job: Job, manifest: Callable[[], Manifest], now: float
) -> Step:
    """Fail the restore, unless the Job has asked for scratch space that another Job would have."""
    if job.needed_bytes > request.status.scratch_bytes:
        why = f"Job {job.name} starts again with {format_size(job.needed_bytes)} of scratch space"
        return update_status(request, now, message=why, scratch_bytes=job.needed_bytes)
    if job.needed_bytes and supersedes(manifest(), job.failed_hash):
        return Step() if job.deleting else Step(delete=job)
    return fail(request, now, f"Job {job.name} failed: {job.message}")


def wait(request: RestoreRequest, now: float, message: str, cause: AnyReason | None = None) -> Step:
    """Return a step that reports what the restore is waiting for."""
    return update_status(request, now, message=message, cause=cause)


def fail(request: RestoreRequest, now: float, message: str) -> Step:
    """Return a step that ends the restore as Failed."""
    return update_status(request, now, phase=RestorePhase.FAILED, message=message)


def update_status(request: RestoreRequest, now: float, **changes: Unpack[RestoreChanges]) -> Step:
    """Return a step that writes the changed status, or an empty step if nothing changes."""
    updated = updated_restore_status(request, now, **changes)
    return Step(updated) if updated != request.status else Step()
