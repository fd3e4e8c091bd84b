"""The planner for a FaunaRestore, up to the point where the cluster controller takes over.

    Pending → Validating → Completed                                      dry run
    Pending → Validating → AwaitingConsent → [SafetyBackup] → Accepted    in place, from a backup
    Pending → Accepted → AwaitingConsent → Accepted                       in place, from a survivor
    Pending → [Validating] → Creating → Completed                         into a new cluster
    Pending → [Validating → [AwaitingConsent]] → Loading → Completed      one database

`plan` is pure. Each step either writes a new status or creates one object, and the inputs of a step
are stored in the status before it runs.

No member is stopped until a Job has read the backup. Otherwise a wrong Secret or bucket name would
keep the cluster down until the restore timed out. That Job also selects the backup and the log
index for a source such as "latest". They are stored in the status, so every later Job restores the
same point even if the store changes.
"""

import re
from collections.abc import Callable
from functools import partial

import msgspec

from fauna_operator.controllers.restore import database, duration
from fauna_operator.controllers.restore.model import (
    Observation,
    Step,
    TargetCluster,
    fail,
    run_job,
    update_status,
    wait,
)
from fauna_operator.model import Desired, Job, names
from fauna_operator.model.api.cluster.data import Bootstrap
from fauna_operator.model.api.cluster.status import ClusterStatus, internal
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.api.sources import COPY_SUBPATH, BackupSource, ExternalBackup
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.api.units import epoch, iso
from fauna_operator.model.backups import Backup
from fauna_operator.model.conditions import archive_health, find_condition, ready_condition
from fauna_operator.model.consent import consent_request
from fauna_operator.model.enums import (
    BackupPhase,
    ConditionType,
    Reason,
    RecoveryReason,
    RestorePhase,
)
from fauna_operator.model.objects import Manifest
from fauna_operator.model.references import store_not_found
from fauna_operator.model.restores import (
    CLUSTER_OWNED_PHASES,
    LATEST,
    TERMINAL_PHASES,
    RestoreChanges,
    RestoreRequest,
    awaiting_consent,
)
from fauna_operator.model.results.jobs import ValidationResult, updated_warnings
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.restores import (
    RestoreJobSpec,
    is_automatic,
    is_reseed,
    needs_consent,
    trial_job,
)

UNUSED_CLUSTER_ID = "0" * 32  # for a validation Job, which creates no member
STALLED_S = 60.0  # a shorter fault of the archiver may only be its restart
START_S_MIN = 600  # the time to stop the members that is left after a long safety backup


def plan(
    request: RestoreRequest, observed: Observation, now: float, policy: OperatorPolicy
) -> Step:
    """Return the next step for a restore. `now` is Unix time in seconds."""
    phase = request.status.phase
    if phase in TERMINAL_PHASES:
        return Step()
    rejection = _rejection(request, observed)
    if phase == RestorePhase.LOADING:
        return database.load(request, observed, rejection, now)
    if (phase == RestorePhase.PENDING or rejection) and (
        step := _skip_if_applied(request, observed, now)
    ):
        return step
    if rejection:
        return fail(request, now, rejection)
    if phase in CLUSTER_OWNED_PHASES:
        return Step()
    steps: dict[RestorePhase, Callable[[RestoreRequest, Observation, float], Step]] = {
        RestorePhase.PENDING: partial(_start, policy=policy),
        RestorePhase.VALIDATING: partial(_validate, policy=policy),
        RestorePhase.AWAITING_CONSENT: _await_consent,
        RestorePhase.SAFETY_BACKUP: _await_safety_backup,
        RestorePhase.CREATING: _create_cluster,
    }
    return steps[phase](request, observed, now)


def _skip_if_applied(request: RestoreRequest, observed: Observation, now: float) -> Step | None:
    """Complete a restore that took effect before it or its cluster was created again.

    Returns None for any other restore.
    """
    target = observed.target
    if target is None or request.spec.dry_run or request.database_path:
        return None
    if _was_applied(request, target):
        message = (
            f"this restore was already applied to FaunaCluster {request.cluster} and was not "
            "repeated; to restore again, use a different name"
        )
        return update_status(request, now, phase=RestorePhase.COMPLETED, message=message)
    is_in_place = request.spec.target.in_place is not None
    if not target.status.get("clusterID") and (is_in_place or _rejection(request, observed)):
        # The cluster may be about to adopt volumes that record this restore.
        return wait(request, now, f"FaunaCluster {request.cluster} has no identity yet")
    return None


def _was_applied(request: RestoreRequest, target: TargetCluster) -> bool:
    return request.fingerprint in internal(target.status).get("appliedRestores", ())


def _rejection(request: RestoreRequest, observed: Observation) -> str:
    """Return why the restore can never succeed, or "". This is checked before every step."""
    if request.spec.target.new_cluster is not None:
        return _new_cluster_rejection(request, observed)
    target = observed.target
    if target is None:
        phase = request.status.phase
        deleted = f"FaunaCluster {request.cluster} was deleted"
        if phase in (RestorePhase.STARTING, RestorePhase.SCALING_UP):
            deleted += " after the point of no return; its retained volumes hold the restored data"
        return deleted if phase != RestorePhase.PENDING else ""
    if request.status.cluster_uid not in ("", target.desired.uid):
        return f"FaunaCluster {request.cluster} was deleted and created again"
    if request.status.phase in CLUSTER_OWNED_PHASES:
        return ""  # the cluster controller checks the consent up to the point of no return
    unsuitable = database.cluster_error(request, target) if request.database_path else ""
    return unsuitable or request.consent_error(*target.situation)


def _new_cluster_rejection(request: RestoreRequest, observed: Observation) -> str:
    new_cluster = request.spec.target.new_cluster
    target = observed.target
    assert new_cluster is not None, "the CRD requires exactly one target"
    if "source" in new_cluster.spec.get("bootstrap", {}):
        return "target.newCluster.spec.bootstrap.source must be omitted because the restore sets it"
    source = request.status.source
    if target is None or request.spec.dry_run or _was_applied(request, target):
        return ""
    if target.desired.annotations.get(names.RESTORE) == request.fingerprint:
        return ""  # also if an earlier FaunaRestore from the same manifest created it
    created_by_request = source is not None and _parse_bootstrap(
        target.spec.get("bootstrap")
    ) == _parse_bootstrap(_bootstrap(request, source))
    return "" if created_by_request else f"FaunaCluster {request.cluster} already exists"


def _parse_bootstrap(bootstrap: Manifest | None) -> BackupSource | None:
    """Parse spec.bootstrap, so that specs with and without the API server's defaults are equal."""
    return msgspec.convert(bootstrap or {}, Bootstrap).source


def _start(
    request: RestoreRequest, observed: Observation, now: float, policy: OperatorPolicy
) -> Step:
    """Resolve the source, wait for the target and for other restores, then leave Pending."""
    source = _resolve_source(request, observed, now)
    if isinstance(source, Step):
        return source
    if source is not None and (forbidden := policy.restrictions.store_error(source.storage)):
        return wait(request, now, forbidden, Reason.NOT_ALLOWED)
    if step := _await_target(request, observed, now):
        return step
    changes = _first_phase(request, source) | {"source": source}
    changes["estimated_duration"] = duration.without_validation(request, observed)
    if request.spec.target.new_cluster is None and observed.target is not None:
        changes["cluster_uid"] = observed.target.desired.uid
        changes["image"] = observed.target.older_image if _may_go_back(request) else ""
    return update_status(request, now, **changes)


def _await_target(request: RestoreRequest, observed: Observation, now: float) -> Step | None:
    """Return the next step until the target is ready for the restore, and then None."""
    if request.spec.target.new_cluster is None and observed.target is None:
        return wait(request, now, f"FaunaCluster {request.cluster} not found")
    needs_members = request.from_survivor or not request.spec.dry_run
    if needs_members and observed.target is not None and observed.target.desired.spec.hibernated:
        why = f"FaunaCluster {request.cluster} is hibernated; resume it to continue"
        return wait(request, now, why, Reason.CLUSTER_HIBERNATED)
    if _may_go_back(request) and observed.target is not None and observed.target.is_checking_image:
        return wait(request, now, f"FaunaCluster {request.cluster} is checking its new image")
    if observed.other_restores:
        return wait(request, now, f"waiting for FaunaRestore {', '.join(observed.other_restores)}")
    return database.prepare(request, observed, now) if request.database_path else None


def _may_go_back(request: RestoreRequest) -> bool:
    """Return whether a restore may use an image that is too old for the data that it replaces."""
    is_own = is_automatic(request.resource) or is_reseed(request.resource)
    return request.spec.target.in_place is not None and not (request.from_survivor or is_own)


def _first_phase(request: RestoreRequest, source: ExternalBackup | None) -> RestoreChanges:
    """Return the status fields for the phase that follows Pending."""
    spec = request.spec
    replaces = spec.target.in_place is not None or request.replaced_id
    if source is not None and (spec.dry_run or replaces or _needs_selection(request, source)):
        return {
            "phase": RestorePhase.VALIDATING,
            "message": f"Job {names.validation_job(request.name)} is validating the backup",
        }
    return _phase_after_validation(request)


def _needs_selection(request: RestoreRequest, source: ExternalBackup) -> bool:
    """Return whether the point to restore depends on what the store holds.

    A standby needs no fixed point, because it continues from whichever point it is given.
    Neither does a move, because its source no longer changes.
    """
    if request.spec.source.standby or request.spec.source.read_only_since:
        return False
    return not (source.cluster_id and source.backup_id) or request.target_time == LATEST


def _store_selection(request: RestoreRequest, source: ExternalBackup, job: Job, now: float) -> Step:
    """Record the backup and the target that the validation Job selected.

    The Job reports no index for a time that the archive reaches. That time remains the target,
    because its log entry can also hold later transactions.
    """
    result = job.result(ValidationResult)
    if not (result.backup_id and result.from_cluster_id and result.index):
        why = f"the result of Job {job.name} is no longer available; create another FaunaRestore"
        return fail(request, now, why)
    keeps_time = request.target_time not in ("", LATEST) and not result.target_index
    storage = source.storage.below(result.subfolder)
    selected = ExternalBackup(
        storage,
        result.from_cluster_id,
        result.backup_id,
        manifest_sha256=source.manifest_sha256,
    )
    return update_status(
        request,
        now,
        message=f"selected backup {selected.backup_id} and entry {result.index}",
        source=selected,
        target_index=0 if keeps_time else result.index,
        restored_time=iso(result.txn_ts / 1e6) if result.txn_ts else "",
        warnings=result.warnings,
    )


def _phase_after_validation(request: RestoreRequest) -> RestoreChanges:
    """Return the status fields for the next phase of a restore that may proceed."""
    in_place = request.spec.target.in_place
    if request.database_path:
        return {"phase": RestorePhase.LOADING, "message": f"loading {request.database_path}"}
    if in_place is None:
        return {"phase": RestorePhase.CREATING, "message": "creating the cluster"}
    if request.from_survivor or not in_place.safety_backup:
        return {
            "phase": RestorePhase.ACCEPTED,
            "message": "waiting for the cluster controller to start the restore",
        }
    name = f"{request.name}-safety"
    return {
        "phase": RestorePhase.SAFETY_BACKUP,
        "message": f"creating FaunaBackup {name}",
        "safety_backup_name": name,
    }


def _resolve_source(
    request: RestoreRequest, observed: Observation, now: float
) -> ExternalBackup | Step | None:
    """Return the location of the backup, or None if the source is a surviving member.

    Returns a `Step` if the restore has to wait for its source, or fails because that is unusable.
    """
    requested = request.spec.source
    if request.from_survivor:
        return None
    if requested.store_ref is None:
        return _resolve_backup(request, observed.backup, now)
    if (storage := _store(request, observed)) is None:
        why = store_not_found("spec.source.storeRef", requested.store_ref.name)
        return wait(request, now, why, Reason.STORE_NOT_FOUND)
    return _with_default_name(request, requested.in_store(storage))


def _resolve_backup(
    request: RestoreRequest, backup: Backup | None, now: float
) -> ExternalBackup | Step:
    subject = f"FaunaBackup {request.spec.source.backup_name}"
    if backup is None:
        return wait(request, now, f"{subject} not found")
    if backup.is_deleting or backup.record.phase == BackupPhase.FAILED:
        why = f"{subject} {'is being deleted' if backup.is_deleting else 'failed'}"
        return fail(request, now, why)
    if (data := backup.record.as_source) is None:
        return wait(request, now, f"{subject} is {backup.progress}")
    return request.spec.source.in_backup(data)


def _store(request: RestoreRequest, observed: Observation) -> BackupStore | None:
    """Return the store of `spec.source.storeRef`, or None if it does not exist.

    A restore that the operator created needs no consent of its own, so it reads only the store that
    is in effect for the cluster. That may be an earlier definition.
    """
    if not (is_automatic(request.resource) or is_reseed(request.resource)):
        return observed.store
    if observed.target is None:
        return None
    source = request.spec.source
    spec = observed.target.desired.spec
    block = spec.standby_source if source.standby else spec.backup
    return block.storage if block is not None and block.store_ref == source.store_ref else None


def _with_default_name(request: RestoreRequest, source: ExternalBackup) -> ExternalBackup:
    """Never let a restore that names no source give an existing cluster the data of another."""
    is_named = source.cluster_name or source.cluster_id or source.backup_id
    if is_named or request.spec.target.new_cluster is not None:
        return source
    return msgspec.structs.replace(source, cluster_name=f"{request.namespace}/{request.cluster}")


def _validate(
    request: RestoreRequest, observed: Observation, now: float, policy: OperatorPolicy
) -> Step:
    """Run a Job that reads the backup. A dry run then reports the restore point and data loss."""
    job = observed.validation_job
    desired = _desired(request, observed, policy)
    if job is not None and job.pvc_uid == request.uid and job.state == "Complete":
        return _after_validation(request, observed, job, now)
    return run_job(request, job, desired, partial(_trial_job, request, observed, desired), now)


def _trial_job(request: RestoreRequest, observed: Observation, desired: Desired) -> Manifest:
    if request.database_path:
        return database.job_manifest(
            request, observed, names.validation_job(request.name), dry_run=True
        )
    source = request.status.source
    assert source is not None, "the source is stored when the restore leaves Pending"
    # The Job for a standby ignores the backups that have the ID of the cluster to be seeded.
    source_id = "" if request.spec.source.standby else source.cluster_id
    job_spec = RestoreJobSpec(
        name=names.validation_job(request.name),
        pvc_uid=request.uid,
        member_id=1,
        cluster_id=source_id or UNUSED_CLUSTER_ID,
        incarnation=1,
        source=source,
        target_index=request.spec.source.target_index,
        target_time=request.spec.source.target_time,
        min_timestamp_micros=0,
        timeout=request.spec.timeout,
        owner=request,
        accept_data_loss=request.accepts_data_loss,
        standby=request.spec.source.standby,
    )
    return trial_job(desired, job_spec)


def _is_ahead_of_archive(status: ClusterStatus, now: float) -> bool:
    """Return whether a cluster accepts writes of which its store may show no trace."""
    archive = archive_health(status)
    if archive.get("status") != "False" or not find_condition(
        status, ConditionType.AVAILABLE, "True"
    ):
        return False
    is_lasting = now - epoch(archive["lastTransitionTime"]) > STALLED_S
    is_traced = archive["reason"] in (
        RecoveryReason.NO_BACKUP,
        RecoveryReason.BACKUP_DAMAGED,
        RecoveryReason.ARCHIVE_GAP,
        RecoveryReason.ARCHIVE_DAMAGED,
    )
    return archive["reason"] == RecoveryReason.ARCHIVE_LAGGING or (is_lasting and not is_traced)


def _missing_consent(request: RestoreRequest, observed: Observation, job: Job, now: float) -> str:
    """Return why the latest point that the Job selected needs consent, or ""."""
    source = request.status.source
    assert source is not None, "the source is stored when the restore leaves Pending"
    implies_latest = not (request.target_time or request.target_index or source.backup_id)
    if request.target_time != LATEST and not implies_latest:
        return ""
    if not any(_is_ahead_of_archive(status, now) for status in observed.source_statuses):
        return ""
    last = iso(job.result(ValidationResult).txn_ts / 1e6)
    return (
        "the source cluster is running but its log is not being archived, so its writes "
        f"after {last} would be left out; correct its Recoverable condition, or add "
        "--accept-data-loss (acceptDataLoss in the target of a manifest)"
    )


def _after_validation(request: RestoreRequest, observed: Observation, job: Job, now: float) -> Step:
    """Store the selected point, then move on or, in a dry run, report the result."""
    source = request.status.source
    assert source is not None, "the source is stored when the restore leaves Pending"
    if _needs_selection(request, source):
        if why := _missing_consent(request, observed, job, now):
            return fail(request, now, why)
        return _store_selection(request, source, job, now)
    if request.database_path and (step := database.report(request, observed, job, now)):
        return step
    result = job.result(ValidationResult)
    warnings = _warnings(request, observed, result)
    estimate = duration.after_validation(request, observed, result)
    findings: RestoreChanges = {"warnings": warnings, "estimated_duration": estimate}
    if needs_consent(request):
        consent = _consent_offer(request, observed, result, estimate, now)
        return update_status(request, now, **(consent | findings))
    if not request.spec.dry_run:
        changes = _phase_after_validation(request)
        return update_status(request, now, **(changes | findings))
    index = result.index
    micros = result.txn_ts
    loss = request.possible_loss(micros, now)
    return update_status(
        request,
        now,
        phase=RestorePhase.COMPLETED,
        message=f"entry {index} would be restored; {loss or 'nothing'} would be lost",
        restored_index=index,
        restored_time=iso(micros / 1e6) if micros else "",
        possible_data_loss=loss,
        estimated_duration=estimate,
        warnings=warnings,
    )


def _consent_offer(
    request: RestoreRequest,
    observed: Observation,
    result: ValidationResult,
    estimate: str,
    now: float,
) -> RestoreChanges:
    """Return the status fields that state what would be replaced, and the code that allows it."""
    target = observed.target
    source = request.status.source
    assert target is not None, "an in-place restore has a target after Pending"
    assert source is not None, "the source is stored when the restore leaves Pending"
    cluster = f"{request.namespace}/{request.cluster}"
    if source.cluster_id == target.status.get("clusterID") and not request.spec.source.standby:
        loss = Loss(after=iso(result.txn_ts / 1e6))
        terms = f"Writes to {cluster} after {loss.after} will be lost."
        # A restore or a reseed since the backup may have brought in writes that are older than it.
        if result.from_incarnation not in (0, target.status.get("incarnation", 1)):
            older = f"earlier writes that incarnation {result.from_incarnation} did not have"
            loss = Loss(loss.after, (older,))
            terms = f"{terms} So will any {older}."
    else:
        loss = Loss(items=(f"all data of {cluster}",))
        terms = f"All data of {cluster} will be replaced with that of another cluster."
    if request.spec.source.standby:
        terms += " It will be a read-only standby."
    if request.status.image:
        terms += f" The members will go back to the image {request.status.image}."
    elif (image := target.requested_image.reference) != target.desired.spec.image.reference:
        terms += f" The members will not get the unproven image {image}."
    if estimate:
        terms += f" The cluster will be down for about {estimate}."
    subject = request.subject(*target.situation)
    return awaiting_consent(subject, loss, terms, now, _warnings(request, observed, result))


def _warnings(
    request: RestoreRequest, observed: Observation, result: ValidationResult
) -> tuple[str, ...]:
    """Return the warnings of a validated restore, with the moves that it undoes at their source."""
    warnings = updated_warnings(request.status.warnings, result.warnings)
    undone = sorted(name for name, at in observed.moved_at.items() if at > result.txn_ts / 1e6)
    if not undone:
        return warnings
    reopened = (
        "moved_databases: the restore does not undo the moves of databases to other clusters, "
        f"and their sources stay disabled (FaunaDatabase {', '.join(undone)})"
    )
    return updated_warnings(warnings, [reopened])


def _await_consent(request: RestoreRequest, observed: Observation, now: float) -> Step:
    """Move on once the restore is confirmed, unless its occasion has passed."""
    assert observed.target is not None, "an in-place restore has a target after Pending"
    why = request.deadline_error(now)
    is_available = find_condition(observed.target.status, ConditionType.AVAILABLE, "True")
    if request.from_survivor and is_available:
        why = f"FaunaCluster {request.cluster} is available again, so there is nothing to recover"
    if why:
        return fail(request, now, why)
    if not request.is_confirmed:
        assert request.status.consent is not None, "it is stored together with the phase"
        return wait(request, now, consent_request(request.status.consent))
    return update_status(request, now, **_phase_after_validation(request))


def _desired(request: RestoreRequest, observed: Observation, policy: OperatorPolicy) -> Desired:
    """Return the cluster spec that provides the validation Job's image and scheduling."""
    if (target := observed.target) is not None:
        if request.status.image != target.requested_image.reference:
            return target.desired
        spec = msgspec.structs.replace(target.desired.spec, image=target.requested_image)
        return msgspec.structs.replace(target.desired, spec=spec)
    metadata = {"name": request.cluster, "namespace": request.namespace, "uid": ""}
    new_cluster = request.spec.target.new_cluster
    assert new_cluster is not None, "an in-place restore has a target after Pending"
    return Desired.from_resource(
        {"metadata": metadata, "spec": new_cluster.spec}, policy.member_image, observed.referents
    )


def _await_safety_backup(request: RestoreRequest, observed: Observation, now: float) -> Step:
    """Back up the data that the restore will overwrite, and wait for that backup."""
    name = request.status.safety_backup_name
    safety_backup = observed.safety_backup
    has_started = safety_backup is not None and safety_backup.record.phase != BackupPhase.PENDING
    if not has_started and (why := request.deadline_error(now)):
        return fail(request, now, why)
    if safety_backup is None:
        return Step(create=_safety_backup_manifest(request, observed))
    if (
        safety_backup.created < epoch(request.created)
        or safety_backup.restore != request.uid
        or safety_backup.inherited
        or safety_backup.spec.cluster_ref.name != request.cluster
    ):
        why = f"FaunaBackup {name} is not from this restore; use another restore name"
        return fail(request, now, why)
    record = safety_backup.record
    if record.phase == BackupPhase.FAILED:
        why = f"FaunaBackup {name} failed: {record.error}; safetyBackup: false skips it"
        return fail(request, now, why)
    if record.phase != BackupPhase.COMPLETED:
        message = f"FaunaBackup {name} is {safety_backup.progress}"
        return wait(request, now, message, safety_backup.reason)
    return update_status(
        request,
        now,
        phase=RestorePhase.ACCEPTED,
        message="waiting for the cluster controller to start the restore",
        start_by=max(request.status.start_by, iso(epoch(record.completed_at) + START_S_MIN)),
    )


def _safety_backup_manifest(request: RestoreRequest, observed: Observation) -> Manifest:
    """Return the safety backup. It uses the cluster's store, or else that of the source."""
    assert observed.target is not None, "an in-place restore has a target after Pending"
    spec: Manifest = {"clusterRef": {"name": request.cluster}, "keep": True}
    reference = (observed.backup.spec if observed.backup else request.spec.source).store_ref
    if observed.target.desired.spec.backup.storage is None and reference is not None:
        spec["storeRef"] = {"name": reference.name}
    return {
        "apiVersion": names.API_VERSION,
        "kind": "FaunaBackup",
        "metadata": {
            "name": request.status.safety_backup_name,
            "namespace": request.namespace,
            "labels": {names.CLUSTER: request.cluster, names.MANAGED_BY: names.OPERATOR},
            "annotations": {names.RESTORE: request.uid},
        },
        "spec": spec,
    }


def _create_cluster(request: RestoreRequest, observed: Observation, now: float) -> Step:
    """Create the cluster and track it. The cluster controller restores its first volume."""
    source = request.status.source
    target = observed.target
    new_cluster = request.spec.target.new_cluster
    assert source is not None, "the source is stored when the restore leaves Pending"
    assert new_cluster is not None, "only a new cluster is created"
    if target is None:
        bootstrap = {**new_cluster.spec.get("bootstrap", {}), **_bootstrap(request, source)}
        spec = {**new_cluster.spec, "bootstrap": bootstrap}
        metadata = {
            "name": new_cluster.name,
            "namespace": request.namespace,
            "annotations": {names.RESTORE: request.fingerprint},
        }
        kind = {"apiVersion": names.API_VERSION, "kind": names.KIND}
        return Step(create={**kind, "metadata": metadata, "spec": spec})
    ready = ready_condition(target.status)
    if ready.get("reason") == Reason.RESTORE_FAILED:
        return fail(request, now, str(ready.get("message", "")))
    restored = target.status.get("restored") or {}
    if target.status.get("bootstrapped") and not restored and not _was_applied(request, target):
        message = (
            f"the backup was not restored, because FaunaCluster {request.cluster} adopted existing "
            "volumes with data; restore in place to replace that data, or use another cluster name"
        )
        return fail(request, now, message)
    changes: RestoreChanges = {
        "new_cluster_id": str(target.status.get("clusterID", "")),
        "old_cluster_id": source.cluster_id,
        "survivor": target.desired.member(internal(target.status).get("bootstrapMemberID", 1)),
        "new_incarnation": int(target.status.get("incarnation", 1)),
        "restored_index": int(restored.get("index", 0)),
        "state_hash": str(restored.get("stateHash", "")),
        "warnings": updated_warnings(request.status.warnings, restored.get("warnings", ())),
    }
    if ready.get("status") == "True":
        changes |= {"phase": RestorePhase.COMPLETED, "message": "the cluster is ready"}
    else:
        parts = target.status.get("phase", "Pending"), ready.get("message")
        message = ": ".join(filter(None, parts))
        changes |= {"message": message, "cause": ready.get("reason")}
    return update_status(request, now, **changes)


def _bootstrap(request: RestoreRequest, source: ExternalBackup) -> Manifest:
    """Return the fields of `spec.bootstrap` that restore the selected point."""
    requested = request.spec.source
    point = BackupSource(
        backup_ref=requested.backup_ref,
        manifest_sha256=source.manifest_sha256,
        target_time=request.target_time,
        target_index=request.target_index,
    )
    if requested.store_ref is not None:
        folder = source.storage.location.rpartition("/")[2]
        point = msgspec.structs.replace(
            point,
            store_ref=requested.store_ref,
            subfolder=folder if re.fullmatch(COPY_SUBPATH, folder) else "",
            cluster_id=source.cluster_id,
            backup_id=source.backup_id,
        )
    return {"source": msgspec.to_builtins(point), "timeout": request.spec.timeout}
