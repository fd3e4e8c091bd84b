"""The planner for a FaunaBackup: a pure function from observed state to the next step.

The rules in `RULES` run in order, and the first that returns actions or a `Blocked` decides. A Job
is created only after the start of the backup is recorded in the status. A backup is marked
Completed only if the command reports that it verified the data at the requested level. A failure is
reported on the FaunaBackup and does not affect the cluster.

A resource with a `Claim` takes no new backup. Its Job verifies the claimed one, with the cluster's
store, credentials and keys, and the record is built from that Job's result.

Invariant: a complete backup is deleted only if it has expired or its FaunaBackup is deleted with
`deletionPolicy: Delete`, and never while `spec.keep` is true. Deletion protection overrides
`deletionPolicy`, by removing the finalizer, so it also holds if the cluster is deleted first.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass

import msgspec

from fauna_operator.controllers.backup.model import (
    Action,
    AddFinalizer,
    BackupPlan,
    Observation,
    PersistRecord,
    RemoveFinalizer,
)
from fauna_operator.model import Job, names
from fauna_operator.model.actions import Blocked, Create, Delete
from fauna_operator.model.api.backup import Record
from fauna_operator.model.api.sources import COPY_SUBPATH
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.api.units import epoch, format_size, iso, seconds
from fauna_operator.model.backups import (
    ARCHIVE_VERDICTS,
    KIND,
    PENDING,
    STORED,
    TERMINAL_PHASES,
    VERIFY_LEVELS,
    Backup,
    Claim,
    SourceCluster,
    with_pod_settings,
)
from fauna_operator.model.enums import AnyReason, BackupPhase, Reason
from fauna_operator.model.limits import truncated
from fauna_operator.model.problems import node_problem, stranded_at
from fauna_operator.model.references import store_not_found
from fauna_operator.model.results.jobs import BackupResult, KeepResult, recorded_measurements
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.backups import backup_job, delete_job, keep_job
from fauna_operator.render.customize import SUPERSEDED, supersedes

KEEP_ADVICE = "; to delete this FaunaBackup without keeping its data, set spec.keep to false"
DELETE_RETRY_S_MAX = 3_600.0  # once deletion has taken this long, a failed Job is not retried


@dataclass(frozen=True)
class View:
    """The inputs of the rules, with values derived from them."""

    backup: Backup
    observed: Observation
    now: float
    policy: OperatorPolicy

    @property
    def root_storage(self) -> BackupStore | None:
        """The store that the backup names, or else the cluster's. None if it does not exist."""
        if self.backup.spec.store_ref is not None:
            return self.observed.store
        return self.observed.cluster.root_storage if self.observed.cluster is not None else None

    @property
    def storage(self) -> BackupStore | None:
        """`root_storage` with the cluster's subfolder and keys. None without either of the two."""
        cluster = self.observed.cluster
        root = self.root_storage
        if cluster is None or root is None:
            return None
        return root.below(cluster.subpath).with_keys_of(cluster.storage)

    @property
    def owns_data(self) -> bool:
        """Whether the data may be deleted with this resource.

        A resource that was restored from elsewhere shares its data with the original. It owns the
        data only if it was verified, and its cluster is the one that writes to that location.
        """
        cluster = self.observed.cluster
        record = self.backup.record
        storage = self.storage
        if not record.inherited:
            return True
        return (
            record.phase == BackupPhase.COMPLETED
            and cluster is not None
            and storage is not None
            and record.storage is not None
            and (record.cluster_id, record.storage.without_keys)
            == (cluster.cluster_id, storage.without_keys)
        )

    @property
    def reason_to_retain(self) -> str:
        """Why a complete backup outlives this resource, or "" if it is deleted with it."""
        backup = self.backup
        cluster = self.observed.cluster
        record = self.backup.record
        if not backup.depends_on_protection:
            return backup.reason_to_retain
        name = backup.spec.cluster_ref.name
        if cluster is not None and cluster.protected:
            return f"FaunaCluster {name} has spec.deletionProtection"
        is_present = cluster is not None and cluster.cluster_id == record.cluster_id
        was_unprotected = record.phase == BackupPhase.COMPLETED and backup.has_finalizer
        return "" if is_present or was_unprotected else f"FaunaCluster {name} no longer exists"

    @property
    def is_retained(self) -> bool:
        """Whether the backup is complete and outlives this resource."""
        return self.backup.record.phase == BackupPhase.COMPLETED and bool(self.reason_to_retain)

    @property
    def with_current_pods(self) -> Backup:
        """The backup with the pod settings of its next Job.

        They are the cluster's. The recorded ones serve a finished backup that has outlived it.
        """
        backup = self.backup
        record = backup.record
        cluster = self.observed.cluster
        if cluster is None:
            return backup
        has_outlived = record.completed_at and cluster.cluster_id != record.cluster_id
        if has_outlived and not self.policy.restrictions.image_error(record.image, {}):
            return backup
        current = with_pod_settings(record, cluster)
        if cluster.template_error:
            current = msgspec.structs.replace(current, pod_template=record.pod_template)
        return msgspec.structs.replace(backup, record=current)

    @property
    def remaining_s(self) -> float:
        """The seconds until a started backup exceeds `spec.timeout`."""
        deadline = epoch(self.backup.record.started_at) + seconds(self.backup.spec.timeout)
        return deadline - self.now

    @property
    def deleted_s(self) -> float:
        """The seconds since the resource was deleted, or 0 if it has not been."""
        return 0.0 if self.backup.deleted is None else self.now - self.backup.deleted

    @property
    def location(self) -> str:
        """The location of the data, for messages."""
        return self.backup.record.uri or "(no location recorded)"


RuleResult = tuple[Action, ...] | Blocked | None


def stop_when_namespace_terminates(view: View) -> RuleResult:
    """Remove the finalizer and retain the data, because the namespace accepts no new Jobs."""
    if not view.observed.namespace_terminating:
        return None
    if view.backup.has_finalizer:
        return (_retain(view, "the namespace is terminating"),)
    return _wait(Reason.NAMESPACE_TERMINATING, "the namespace is being deleted")


def delete_orphaned_jobs(view: View) -> RuleResult:
    """Delete the Jobs that an orphaning deletion or a namespace restore left under our names."""
    why = "it belongs to an earlier FaunaBackup of this name"
    return tuple(_delete(job, why) for job in view.observed.orphaned_jobs)


def stop_job_when_deleted(view: View) -> RuleResult:
    """Stop the Job of a deleted backup, and wait for its pods before any data is deleted."""
    if view.backup.deleted is None:
        return None
    job = view.observed.job
    if job is not None and not job.deleting and job.state == "Running":
        return (_delete(job, "the backup is being deleted"),)
    return _wait_for_pods(view, Reason.DELETING) if view.observed.active_pods else None


def ensure_finalizer(view: View) -> RuleResult:
    """Hold the finalizer exactly while deleting the resource leaves work to do in the store."""
    backup = view.backup
    is_needed = backup.needs_finalizer and (backup.is_storing_keep or not view.is_retained)
    if backup.deleted is not None or is_needed == backup.has_finalizer:
        return None
    return (AddFinalizer() if is_needed else RemoveFinalizer("no data to delete"),)


def store_keep(view: View) -> RuleResult:
    """Record a change of `spec.keep` in the store, where it outlasts the resource.

    The Job exists only while the marker is pending, so no result of an earlier change is trusted.
    """
    backup = view.backup
    job = view.observed.keep_job
    if backup.is_marker_current or not view.owns_data or _abandons_marker(backup):
        return None
    if backup.record.keep_marker != PENDING:
        return (_with_marker(backup, PENDING),)
    advice = "" if backup.deleted is None else KEEP_ADVICE
    if job is None:
        return _start_keep_job(view, advice)
    is_corrected = supersedes(keep_job(view.with_current_pods), job.blocked_hash or job.failed_hash)
    if job.deleting or (job.state == "Running" and not is_corrected):
        return _wait_for_job(job, Reason.WAITING, f"recording spec.keep in the store{advice}")
    if job.has_failed_permanently and not is_corrected:
        why = f"Job {job.name} failed: {job.message}; correct the cause and delete the Job"
        return _wait(Reason.WAITING, why + advice)
    is_done = job.state == "Complete" and job.result(KeepResult).kept == backup.spec.keep
    done = (_with_marker(backup, STORED if backup.spec.keep else ""),) if is_done else ()
    return (_delete(job, SUPERSEDED if job.blocked_hash else job.message or "it has ended"), *done)


def _start_keep_job(view: View, advice: str) -> RuleResult:
    if view.observed.missing:
        return _wait(Reason.DEPENDENCY_MISSING, view.observed.missing + advice)
    if view.observed.active_pods and not view.backup.spec.keep:
        return _wait_for_pods(view, Reason.WAITING)  # They could write the marker again.
    return (Create(keep_job(view.with_current_pods)),)


def _abandons_marker(backup: Backup) -> bool:
    """Return whether a backup that is being deleted goes without updating its marker.

    One with `spec.keep` waits for as long as it takes, because retention could delete its data.
    """
    if backup.deleted is None:
        return backup.record.expired and not backup.spec.keep
    return not (backup.spec.keep and backup.has_finalizer)


def _with_marker(backup: Backup, marker: str) -> PersistRecord:
    record = msgspec.structs.replace(backup.record, keep_marker=marker)
    return PersistRecord(record, f"set keepMarker to {marker or 'none'}")


def _final_deletion_error(view: View, job: Job | None) -> str:
    """Return why the data cannot be deleted, or "" if another attempt is worthwhile."""
    if job is None or job.state != "Failed":
        return ""
    is_final = job.has_failed_permanently or view.deleted_s > DELETE_RETRY_S_MAX
    return f"deleting the data failed ({job.message or job.reason})" if is_final else ""


def remove_finalizer(view: View) -> RuleResult:
    """Release a deleted backup once its data is gone, is to be retained, or cannot be deleted."""
    if view.backup.deleted is None:
        return None
    if not view.backup.has_finalizer:
        return _wait(Reason.DELETING, "waiting for the finalizers of other controllers")
    backup = view.backup
    job = view.observed.delete_job
    error = _final_deletion_error(view, job)
    reasons = (
        (not backup.record.started_at, RemoveFinalizer("the backup never started")),
        (job is not None and job.state == "Complete", RemoveFinalizer("the data was deleted")),
        (view.is_retained, _retain(view, view.reason_to_retain)),
        (not view.owns_data, _retain(view, "the data belongs to the cluster that was copied")),
        (bool(error), _retain(view, error)),
        (bool(view.observed.missing), _retain(view, view.observed.missing)),
    )
    return next(((action,) for applies, action in reasons if applies), None)


def delete_data(view: View) -> RuleResult:
    """Run a Job that deletes the data of a deleted backup, and recreate the Job if it fails.

    A running or failed backup may have written its manifest. Unless it has expired, the Job
    therefore deletes only an incomplete upload.
    """
    if view.backup.deleted is None:
        return None
    job = view.observed.delete_job
    if view.observed.restores:
        return _wait(Reason.IN_USE, f"{view.observed.restores[0]} is reading this backup")
    backup = view.with_current_pods
    is_decided = backup.record.phase == BackupPhase.COMPLETED or backup.record.expired
    wanted = delete_job(backup, only_incomplete=backup.spec.keep or not is_decided)
    if job is None:
        return (Create(wanted),)
    if job.blocked_hash and supersedes(wanted, job.blocked_hash):
        return (_delete(job, SUPERSEDED),)
    if job.state == "Failed" and not job.deleting:
        return (_delete(job, f"the Job failed: {job.message or job.reason}"),)
    return _wait_for_job(job, Reason.DELETING, "deleting the data")


def delete_when_expired(view: View) -> RuleResult:
    """Delete a resource that retention has selected, unless `spec.keep` has been set since."""
    backup = view.backup
    if not backup.record.expired:
        return None
    if backup.spec.keep:
        kept = msgspec.structs.replace(backup.record, expired=False)
        return (PersistRecord(kept, "cancel the expiry (spec.keep is true)"),)
    return (Delete(KIND, backup.name, backup.uid, backup.resource_version, "it has expired"),)


def stop_when_finished(view: View) -> RuleResult:
    """Leave a completed or failed backup unchanged."""
    record = view.backup.record
    return _wait(record.phase, record.error) if record.phase in TERMINAL_PHASES else None


def record_claim(view: View) -> RuleResult:
    """Record where a Job is to look for the claimed backup, once the cluster allows that place.

    The wait has no timeout, because a namespace restore may create the cluster much later.
    """
    backup = view.backup
    claim = view.backup.claim
    cluster = view.observed.cluster
    if claim is None:
        return None
    if claim.error:
        return (_failed(view, f"the annotation {names.RECORD} describes a backup that failed"),)
    name = backup.spec.cluster_ref.name
    advice = "or restore from it with spec.source.storeRef"
    if cluster is None:
        why = f"FaunaCluster {name} not found; create it to have this backup verified, {advice}"
        return _wait(Reason.NO_CLUSTER, why)
    place = _claimed_place(view, claim, cluster)
    if place is None:
        return _store_blocker(view, cluster) or _wait(
            Reason.NOT_ALLOWED,
            f"the annotation {names.RECORD} does not describe a backup of this name in the storage "
            f"of FaunaCluster {name}; delete this FaunaBackup, {advice}",
        )
    storage, cluster_id = place
    # A restore is waiting for this verification, so it does not queue behind the others.
    if blocked := _job_blocker(view, cluster, storage, queues=not view.observed.restores):
        return blocked
    started = _started(view, cluster, storage, cluster_id)
    started = msgspec.structs.replace(
        started, inherited=True, manifest_sha256=claim.manifest_sha256
    )
    return (PersistRecord(started, f"verify {started.backup_id} at {started.uri}"),)


def _claimed_place(
    view: View, claim: Claim, cluster: SourceCluster
) -> tuple[BackupStore, str] | None:
    """Return the store and the cluster ID to verify, or None if the claim points elsewhere.

    The claim selects the cluster ID, the subfolder of a copy and a backup of the resource's name.
    It must have the manifest's digest, so knowing a name is not enough to take over retained data.
    """
    root = view.root_storage
    if root is None or not claim.manifest_sha256:
        return None
    folders = rf"(?:/({COPY_SUBPATH}))?/([0-9a-f]{{32}})/"
    pattern = re.escape(root.location) + folders + re.escape(view.backup.name) + "-[0-9a-f]{8}"
    match = re.fullmatch(pattern, claim.uri)
    return (root.below(match[1] or "").with_keys_of(cluster.storage), match[2]) if match else None


def record_start(view: View) -> RuleResult:
    """Record the backup's ID, source and destination once nothing blocks it from starting."""
    backup = view.backup
    record = view.backup.record
    if record.started_at:
        return None
    blocked = _start_blocker(view)
    if blocked is not None:
        if view.now - backup.created > seconds(backup.spec.timeout):
            why = f"could not start within {backup.spec.timeout}: {blocked.message}"
            return (_failed(view, why),)
        return blocked
    cluster = view.observed.cluster
    storage = view.storage
    assert cluster is not None, "checked by _start_blocker"
    assert storage is not None, "checked by _start_blocker"
    started = _started(view, cluster, storage, cluster.cluster_id)
    started = msgspec.structs.replace(
        started,
        incarnation=cluster.incarnation,
        retention=view.observed.retention,
        keep_marker=PENDING if backup.spec.keep else "",
    )
    return (PersistRecord(started, f"start {started.backup_id} at {started.uri}"),)


def _started(view: View, cluster: SourceCluster, storage: BackupStore, cluster_id: str) -> Record:
    record = Record(
        backup_id=view.backup.stored_id,
        cluster_id=cluster_id,
        storage=storage,
        uri=f"{storage.location}/{cluster_id}/{view.backup.stored_id}",
        started_at=iso(view.now),
    )
    return with_pod_settings(record, cluster)


def _start_blocker(view: View) -> Blocked | None:
    """Return why the backup cannot start yet, or None if it can."""
    name = view.backup.spec.cluster_ref.name
    cluster = view.observed.cluster
    if cluster is None:
        return _wait(Reason.NO_CLUSTER, f"FaunaCluster {name} not found")
    unavailable = not cluster.available and not view.backup.spec.allow_unhealthy_cluster
    return (
        _first_blocker(
            (
                cluster.hibernated,
                Reason.CLUSTER_HIBERNATED,
                f"FaunaCluster {name} is hibernated; resume it",
            ),
            (not cluster.cluster_id, Reason.NO_MEMBERS, f"FaunaCluster {name} has no identity yet"),
            (not cluster.hosts, Reason.NO_MEMBERS, f"FaunaCluster {name} has no members yet"),
        )
        or _store_blocker(view, cluster)
        or _job_blocker(view, cluster, view.storage, unavailable=unavailable)
    )


def _store_blocker(view: View, cluster: SourceCluster) -> Blocked | None:
    """Return why the backup has no store, or None if it has one."""
    if view.root_storage is not None:
        return None
    if (reference := view.backup.spec.store_ref) is not None:
        return _wait(Reason.STORE_NOT_FOUND, store_not_found("spec.storeRef", reference.name))
    advice = cluster.store_problem or "set its spec.backup.storeRef"
    return _wait(Reason.NO_STORAGE, f"FaunaCluster {cluster.name} has no store: {advice}")


def _job_blocker(
    view: View,
    cluster: SourceCluster,
    storage: BackupStore | None,
    *,
    unavailable: bool = False,
    queues: bool = True,
) -> Blocked | None:
    """Return why no Job can be created for `storage` yet, or None if one can."""
    restrictions = view.policy.restrictions
    running = view.observed.running_backups
    forbidden = restrictions.store_error(storage) or restrictions.image_error(
        cluster.image, cluster.pod_template.get("spec", {})
    )
    return _first_blocker(
        (bool(forbidden), Reason.NOT_ALLOWED, forbidden),
        (bool(cluster.template_error), Reason.INVALID_POD_TEMPLATE, cluster.template_error),
        (unavailable, Reason.CLUSTER_UNAVAILABLE, f"FaunaCluster {cluster.name} is not Available"),
        (bool(view.observed.missing), Reason.DEPENDENCY_MISSING, view.observed.missing),
        (queues and bool(running), Reason.WAITING, f"FaunaBackup {', '.join(running)} is running"),
    )


def _first_blocker(*reasons: tuple[bool, Reason, str]) -> Blocked | None:
    return next((_wait(reason, message) for applies, reason, message in reasons if applies), None)


def ensure_job(view: View) -> RuleResult:
    """Create the Job of a started backup. Fail the backup if it timed out or has no cluster."""
    observed = view.observed
    spec = view.backup.spec
    if observed.job is not None:
        return None
    if view.remaining_s <= 0:
        return (_failed(view, f"did not finish within {spec.timeout}"),)
    if observed.cluster is None:
        return (_failed(view, f"FaunaCluster {spec.cluster_ref.name} was deleted"),)
    if any(view.now < stranded_at(pod) for pod in observed.active_pods):  # of a deleted Job
        return _wait_for_pods(view, BackupPhase.RUNNING)
    if observed.running_backups:  # They started while an earlier Job of this backup could not.
        return _wait(
            Reason.WAITING, f"FaunaBackup {', '.join(observed.running_backups)} is running"
        )
    return (Create(backup_job(view.with_current_pods, observed.cluster, view.remaining_s)),)


def record_outcome(view: View) -> RuleResult:
    """Wait for the Job, then record its failure or its result."""
    job = view.observed.job
    if job is None:
        return None
    cluster = view.observed.cluster
    if job.blocked_hash and cluster is not None:
        wanted = backup_job(view.with_current_pods, cluster, view.remaining_s)
        if supersedes(wanted, job.blocked_hash):
            return (_delete(job, SUPERSEDED),)
    if job.state == "Running" or job.deleting:
        verb = "verifying" if view.backup.inherited else "taking"
        return _wait_for_job(job, BackupPhase.RUNNING, f"{verb} the backup")
    if job.state == "Failed":
        return _reserve_more(view, job) or (_failed(view, job.message or job.reason),)
    result = job.result(BackupResult)
    if result.backup_id is None:
        return (_delete(job, "its result is no longer available; running it again"),)
    outcome = _check_result(view, job, result)
    # The finalizer goes first. On a completed backup, it shows that the cluster was unprotected.
    is_released = view.reason_to_retain and view.backup.has_finalizer and not outcome.record.error
    return (RemoveFinalizer("no data to delete"), outcome) if is_released else (outcome,)


def _reserve_more(view: View, job: Job) -> RuleResult:
    """Record the scratch space that a failed Job has asked for, and then replace the Job."""
    record = view.backup.record
    cluster = view.observed.cluster
    if not job.needed_bytes or cluster is None:
        return None
    why = f"reserve {format_size(job.needed_bytes)} of scratch space"
    if job.needed_bytes > record.scratch_bytes:
        larger = msgspec.structs.replace(record, scratch_bytes=job.needed_bytes)
        return (PersistRecord(larger, why),)
    wanted = backup_job(view.with_current_pods, cluster, view.remaining_s)
    return (_delete(job, why),) if supersedes(wanted, job.failed_hash) else None


def _check_result(view: View, job: Job, result: BackupResult) -> PersistRecord:
    """Complete the backup if the result is for this backup and was verified as requested."""
    record = view.with_current_pods.record
    requested = view.backup.spec.verify
    reported = (result.backup_id, result.cluster_id)
    if reported != (record.backup_id, record.cluster_id):
        why = f"Job {job.name} reported a different backup: {reported[0]} of cluster {reported[1]}"
        return _failed(view, why)
    if record.manifest_sha256 not in ("", result.manifest_sha256):
        why = f"the manifest at {record.uri} does not have the digest in the annotation"
        return _failed(view, f"{why} {names.RECORD}; the backup was replaced, so use another one")
    verified = result.verified.capitalize()
    if VERIFY_LEVELS.get(verified, -1) < VERIFY_LEVELS[requested]:
        return _failed(view, f"Job {job.name} verified at level {verified}, not {requested}")
    # An inherited backup keeps its time, and never passes as recent.
    taken_s = min(epoch(result.created), view.now) if record.inherited and result.created else 0.0
    finished = msgspec.structs.replace(
        record,
        attempts=job.failed + 1,
        started_at=iso(taken_s) if taken_s else record.started_at,
        completed_at=iso(taken_s or view.now),
        incarnation=result.incarnation or record.incarnation,
        member=result.member,
        snapshot_index=result.index,
        snapshot_term=result.term,
        snapshot_time=iso(result.txn_ts / 1e6) if result.txn_ts else "",
        data_size=format_size(result.size_bytes),
        size=format_size(result.stored_bytes),
        parts=result.parts,
        document_count=result.documents,
        state_hash=result.state_hash,
        manifest_sha256=result.manifest_sha256,
        verified=verified,
        verified_at=iso(view.now) if verified != "None" else "",
        measurements=recorded_measurements(result.measurements),
        archive_check=result.archive if result.archive in ARCHIVE_VERDICTS else "",
        keep_marker=STORED if record.keep_marker else "",
        archive_check_message=truncated(result.archive_detail),
    )
    return PersistRecord(
        finished, f"complete {record.backup_id} at index {finished.snapshot_index}"
    )


class Rule(msgspec.Struct, frozen=True):
    """One planning rule."""

    name: str  # appears in logs
    apply: Callable[[View], RuleResult]


RULES = (
    Rule("stop_when_namespace_terminates", stop_when_namespace_terminates),
    Rule("delete_orphaned_jobs", delete_orphaned_jobs),
    Rule("stop_job_when_deleted", stop_job_when_deleted),
    Rule("ensure_finalizer", ensure_finalizer),
    Rule("store_keep", store_keep),
    Rule("remove_finalizer", remove_finalizer),
    Rule("delete_data", delete_data),
    Rule("delete_when_expired", delete_when_expired),
    Rule("stop_when_finished", stop_when_finished),
    Rule("record_claim", record_claim),
    Rule("record_start", record_start),
    Rule("ensure_job", ensure_job),
    Rule("record_outcome", record_outcome),
)


def plan(backup: Backup, observed: Observation, now: float, policy: OperatorPolicy) -> BackupPlan:
    """Return the next step for a backup. `now` is Unix time in seconds."""
    view = View(backup, observed, now, policy)
    for rule in RULES:
        result = rule.apply(view)
        if isinstance(result, Blocked):
            return BackupPlan(rule=rule.name, blocked=result)
        if result:
            return BackupPlan(result, rule.name)
    raise AssertionError("ensure_job or record_outcome always returns a result")


def _retain(view: View, why: str) -> RemoveFinalizer:
    return RemoveFinalizer(f"{why}; the data is retained at {view.location}", data_retained=True)


def _wait(reason: AnyReason, message: str) -> Blocked:
    return Blocked(reason, message, final=True)


def _wait_for_job(job: Job, reason: AnyReason, activity: str) -> Blocked:
    if job.problem is not None:
        return _wait(job.problem.reason, str(job.problem))
    return _wait(reason, f"Job {job.name} is {activity}")


def _wait_for_pods(view: View, reason: AnyReason) -> Blocked:
    pods = view.observed.active_pods
    for pod in pods:
        if problem := node_problem(pod, view.now):
            return _wait(problem.reason, str(problem))
    return _wait(reason, f"{len(pods)} pods of {view.backup.backup_job_name} are terminating")


def _failed(view: View, why: str) -> PersistRecord:
    record = (view.with_current_pods if view.backup.record.started_at else view.backup).record
    job = view.observed.job
    error = truncated(why or "the Job failed without an error message")
    attempts = job.failed if job is not None else record.attempts
    finished = msgspec.structs.replace(
        record,
        attempts=attempts,
        completed_at=iso(view.now),
        error=error,
        inherited=view.backup.inherited,
    )
    return PersistRecord(finished, f"fail ({error})")


def _delete(job: Job, why: str) -> Delete:
    return Delete("Job", job.name, job.uid, job.resource_version, why)


__all__ = ["RULES", "format_size", "plan"]
