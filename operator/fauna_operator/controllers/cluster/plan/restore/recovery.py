"""Rules that carry out an accepted FaunaRestore, or bootstrap a new cluster from a backup.

    Accepted → Fencing → [Restoring] → (commit point) → Starting → ScalingUp → Completed

A Job restores the backup to a new volume. It is created just before the members stop, and the phase
is Restoring once they have. A recovery from a surviving member has no Job; see `survivors.py`.

The commit point is one write of the cluster identity. It increments the incarnation and records a
`RestoreOrigin`, which names the member that starts the new incarnation. Before that write, the
restore can be cancelled and the cluster resumes unchanged. After it, the restore continues even if
the FaunaRestore is deleted.

Invariants:
- These rules never delete a volume.
- The commit point follows the fencing of every member, and the Job's minimum timestamp exceeds any
  that they could issue until then.
"""

import msgspec

from fauna_operator.controllers.cluster.plan.fencing import (
    MICROS_PER_S,
    fail_restore,
    fence,
    is_running,
    latest_time,
    min_timestamp,
    quarantine,
    report,
    stop_pod,
    wait_for,
)
from fauna_operator.controllers.cluster.plan.identity_copies import persist
from fauna_operator.controllers.cluster.plan.resources import resize_pvcs
from fauna_operator.controllers.cluster.plan.restore.survivors import select_and_fence
from fauna_operator.controllers.cluster.plan.restore.total_loss import is_total_loss
from fauna_operator.controllers.cluster.plan.role.standby import may_reseed
from fauna_operator.controllers.cluster.plan.stores import await_bootstrap_source
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.cluster.volumes import new_volume_size
from fauna_operator.model import (
    Action,
    Annotate,
    Create,
    Delete,
    Desired,
    Job,
    PersistIdentity,
    Pvc,
)
from fauna_operator.model.api.cluster.status import RestoreOrigin
from fauna_operator.model.api.units import iso
from fauna_operator.model.conditions import out_of
from fauna_operator.model.consent import history_of
from fauna_operator.model.enums import Reason, RestorePhase
from fauna_operator.model.names import RESTORE
from fauna_operator.model.observed import stored_watermarks
from fauna_operator.model.problems import PERSISTENT_REASONS
from fauna_operator.model.restores import CLUSTER_OWNED_PHASES, RestoreChanges, RestoreRequest
from fauna_operator.model.results.jobs import RestoreResult, updated_warnings
from fauna_operator.render import pvc_annotations
from fauna_operator.render.customize import SUPERSEDED, supersedes
from fauna_operator.render.restores import (
    RestoreJobSpec,
    auto_restore_name,
    is_automatic,
    is_reseed,
    needs_consent,
    restore_job,
    restore_pvc,
    source_backups,
)

# A Job that starts while the members stop allows them this long. It adds to the cluster time.
STOPPING_S_MAX = 20
BOOTSTRAP_RETRY_S = 120  # the wait before the failed restore of a new cluster is repeated
SEED_RETRY_S = 10  # the same for a new standby, whose source may not have a backup yet
BOOTSTRAP_ADVICE = (
    f". The restore of status.bootstrapSource is repeated after {BOOTSTRAP_RETRY_S} s. To select "
    "other data or to start empty, delete the FaunaCluster, delete its PVCs with kubectl fauna "
    "volume delete, and create it again"
)


def recover(view: View) -> Outcome:
    """Continue a committed restore, or else advance the next accepted one."""
    request = _active_request(view)
    restore_origin = view.identity.restore_origin
    if view.identity.pending_restore is not None:
        return _start_incarnation(view, view.identity.pending_restore, request)
    abandoned = _quarantine_abandoned_pvcs(view, request)
    if abandoned:
        return Outcome(abandoned)
    if request is None:
        return NOTHING
    if restore_origin is not None and restore_origin.uid == request.uid:
        return _report_scale_up(view, request, _next_request(view, request))
    return _prepare(view, request)


def _active_request(view: View) -> RestoreRequest | None:
    """Return the restore that is in progress, or else the oldest accepted one."""
    return min(_accepted_requests(view), key=_queue_order, default=None)


def _next_request(view: View, request: RestoreRequest) -> RestoreRequest | None:
    """Return the restore that is queued after `request`."""
    others = [other for other in _accepted_requests(view) if other.uid != request.uid]
    return min(others, key=_queue_order, default=None)


def _accepted_requests(view: View) -> list[RestoreRequest]:
    return [
        request
        for request in view.observed.restore_requests
        if request.status.phase in CLUSTER_OWNED_PHASES
    ]


def _queue_order(request: RestoreRequest) -> tuple[bool, str, str]:
    return request.status.phase == RestorePhase.ACCEPTED, request.created, request.name


def _prepare(view: View, request: RestoreRequest) -> Outcome:
    """Take one step towards the commit point."""
    error = _precondition_error(view, request)
    if error:
        return fail_restore(view, request, error)
    if not request.from_survivor:
        return _restore_in_place(view, request)
    outcome = select_and_fence(view, request)
    return outcome if outcome != NOTHING else Outcome(_commit(view, request))


def _precondition_error(view: View, request: RestoreRequest) -> str:
    """Return why a restore must not proceed, or "". This is checked before every step."""
    status = request.status
    if status.cluster_uid != view.desired.uid:
        return f"FaunaCluster {request.cluster} was deleted and created again"
    if not view.identity.bootstrapped:
        return "the cluster has not been bootstrapped yet"
    if any(each.startswith(f"{request.name}/") for each in view.identity.applied_restores):
        return (
            "an earlier FaunaRestore of this name was already applied to this cluster; to restore "
            "again, use a different name"
        )
    if status.old_incarnation and status.old_incarnation != view.identity.incarnation:
        return f"another restore has moved the cluster to incarnation {view.identity.incarnation}"
    return _consent_error(view, request)


def _consent_error(view: View, request: RestoreRequest) -> str:
    """Return why the restore has no consent for the cluster as it is now, or ""."""
    phase = request.status.phase
    is_selecting = request.from_survivor and phase == RestorePhase.ACCEPTED
    if needs_consent(request) and not request.is_confirmed and not is_selecting:
        return "the restore was not confirmed; create another FaunaRestore"
    # A restore that has already stopped the cluster may wait for a dead node to be fenced.
    has_started = phase != RestorePhase.ACCEPTED and view.observed.leader is None
    error = request.consent_error(history_of(view.identity), view.role.confirmation_code)
    return error or ("" if has_started else request.deadline_error(view.now))


def _restore_in_place(view: View, request: RestoreRequest) -> Outcome:
    """Fence all members, restore the backup to a new volume, then commit the new incarnation."""
    status = request.status
    identity = view.identity
    if status.phase == RestorePhase.ACCEPTED and (why := _why_obsolete(view, request)):
        return fail_restore(view, request, f"cancelled: {why}")
    if status.phase == RestorePhase.ACCEPTED:
        return report(
            view,
            request,
            phase=RestorePhase.FENCING,
            message="stopping the members",
            old_cluster_id=identity.cluster_id,
            new_cluster_id=identity.cluster_id,
            old_incarnation=identity.incarnation,
            new_incarnation=identity.incarnation + 1,
        )
    fenced = fence(view, request)
    if fenced != NOTHING:
        return _start_early(view, request) or fenced
    if status.phase == RestorePhase.FENCING:
        lowest = min_timestamp(view)
        is_early_job_valid = status.member and lowest <= status.min_timestamp_micros
        job = _job_of(view, request)
        if not (is_early_job_valid and job is not None and job.state == "Complete"):
            changes = {} if is_early_job_valid else _new_volume(view, request, lowest)
            changes["phase"] = RestorePhase.RESTORING
            changes["message"] = "restoring the backup to a new volume"
            return report(view, request, **changes)
    return _start_job(view, request) or _await_job(view, request)


def _job_of(view: View, request: RestoreRequest) -> Job | None:
    return next((job for job in view.observed.jobs if job.name == f"{request.name}-restore"), None)


def _start_early(view: View, request: RestoreRequest) -> Outcome | None:
    """Take a step towards the Job before the members stop, or return None if there is none."""
    pods = view.observed.inventory.pods
    can_stop = all(view.observed.node_is_ready(p) and not view.holds_deleted_pvc(p) for p in pods)
    if request.status.phase != RestorePhase.FENCING or not can_stop:
        return None
    if view.observed.refusals:  # A quota may have room for the Job once the members are gone.
        return None
    if request.status.member:
        return _start_job(view, request)
    # A new operator process would check the result against the stored watermarks alone.
    lowest = min_timestamp(view, *stored_watermarks(view.observed.status).values())
    lowest = lowest and lowest + STOPPING_S_MAX * MICROS_PER_S
    reported = report(view, request, **_new_volume(view, request, lowest))
    return Outcome((*reported.actions, PersistIdentity(view.identity.with_member_ids(1))))


def _new_volume(view: View, request: RestoreRequest, min_timestamp_us: int) -> RestoreChanges:
    """Return the status fields that select an unused member ID for the restored volume."""
    member_id = max(view.identity.next_member_id, request.status.member + 1)
    while member_id in view.desired.spec.replace_members:
        member_id += 1
    return {
        "member": member_id,
        "survivor": view.desired.member(member_id),
        "min_timestamp_micros": min_timestamp_us,
    }


def _why_obsolete(view: View, request: RestoreRequest) -> str:
    """Return why a restore that the operator created must no longer start, or ""."""
    is_current = request.name == auto_restore_name(view.desired, view.identity)
    if is_automatic(request.resource) and not (is_current and is_total_loss(view)):
        return "a volume may still hold data, or spec.backup.autoRestore was disabled"
    if is_reseed(request.resource) and not may_reseed(view, request):
        return "neither spec.standby.autoReseed nor a FaunaRoleChange allows this reseed any longer"
    return ""


def _start_job(view: View, request: RestoreRequest) -> Outcome | None:
    """Allocate the member ID, and create the PVC and the Job. Returns None once the Job exists."""
    status = request.status
    source = request.status.source
    assert source is not None, "status.source is set before a restore is accepted"
    if view.identity.next_member_id <= status.member:
        allocated = msgspec.structs.replace(view.identity, next_member_id=status.member + 1)
        return Outcome((PersistIdentity(allocated),))
    pvc = view.observed.pvc(status.member)
    if pvc is None:
        return _create_pvc(view, request)
    if pvc.quarantined or pvc.deleting:
        return fail_restore(
            view, request, f"PVC {pvc.name} was deleted or quarantined during the restore"
        )
    job_spec = RestoreJobSpec(
        name=f"{request.name}-restore",
        pvc_uid=pvc.uid,
        member_id=status.member,
        cluster_id=view.identity.cluster_id,
        incarnation=status.new_incarnation,
        source=source,
        target_index=request.target_index,
        target_time=request.target_time,
        min_timestamp_micros=status.min_timestamp_micros,
        timeout=request.spec.timeout,
        owner=request,
        standby=request.spec.source.standby,
    )
    _, action = _ensure_job(view, job_spec)
    if action is None:
        return None
    why = view.observed.creation_refusal(job_spec.name)
    return wait_for(view, request, why, Reason.CREATE_REFUSED) if why else Outcome((action,))


def _await_job(view: View, request: RestoreRequest) -> Outcome:
    """Commit the new incarnation when the Job has completed."""
    status = request.status
    job = _job_of(view, request)
    assert job is not None, "_start_job has found it"
    if why := _job_error(job):
        return fail_restore(view, request, why)
    if job.state != "Complete":
        progress = job.progress(f"restoring the backup to {view.desired.pvc_name(status.member)}")
        return wait_for(view, request, progress, job.cause)
    result = job.result(RestoreResult)
    reported = report(
        view,
        request,
        phase=RestorePhase.RESTORING,
        message="the backup has been restored to the volume",
        restored_index=result.index,
        restored_time=iso(result.txn_ts / 1e6) if result.txn_ts else "",
        state_hash=result.state_hash,
        warnings=updated_warnings(status.warnings, result.warnings),
        possible_data_loss=request.possible_loss(result.txn_ts, latest_time(view)),
    )
    return Outcome((*reported.actions, *_commit(view, request)))


def _create_pvc(view: View, request: RestoreRequest) -> Outcome:
    """Create the PVC to restore to. If it is rejected, fail so that the old members restart."""
    member_id = request.status.member
    if why := view.observed.creation_refusal(view.desired.pvc_name(member_id)):
        return fail_restore(view, request, why)
    size = new_volume_size(view.desired, view.observed)
    manifest = restore_pvc(view.desired, view.identity, member_id, size, restore=request.uid)
    return Outcome((Create(manifest),))


def _ensure_job(view: View, job_spec: RestoreJobSpec) -> tuple[Job | None, Action | None]:
    """Return the existing Job, if any, and the action needed to get one for this PVC, if any."""
    job = next((job for job in view.observed.jobs if job.name == job_spec.name), None)
    wanted = restore_job(_job_template(view, job_spec.owner), job_spec)
    if job is None:
        return None, Create(wanted)
    # A corrected spec repeats the restore of a new cluster, but never one that replaces data.
    failed_hash = job.failed_hash if job_spec.owner is None else ""
    if supersedes(wanted, job.blocked_hash or failed_hash):
        return job, Delete("Job", job.name, job.uid, job.resource_version, SUPERSEDED)
    if job.pvc_uid and job.pvc_uid != job_spec.pvc_uid:
        why = "it targets a different PVC"
        return job, Delete("Job", job.name, job.uid, job.resource_version, why)
    return job, None


def _job_template(view: View, request: RestoreRequest | None) -> Desired:
    """Return the state for the Job, with the image of the member that will open its volume."""
    image = view.desired.spec.image
    if request is None or request.status.image != image.reference:
        image = view.effective_desired.spec.image
    spec = view.images.workloads.spec
    good = view.images.previous if "restore" in view.template_errors else None
    spec = msgspec.structs.replace(spec, image=image, pod_templates=(good or spec).pod_templates)
    return msgspec.structs.replace(view.desired, spec=spec)


def _job_error(job: Job) -> str:
    """Return why a Job will never restore the volume, or "" if it still can."""
    if not job.pvc_uid:
        return (
            f"Job {job.name} already exists and is not a restore Job; delete it or use another name"
        )
    return f"Job {job.name} failed: {job.message}" if job.state == "Failed" else ""


def _commit(view: View, request: RestoreRequest) -> tuple[Action, ...]:
    """Return the actions that persist the new incarnation. The first is the point of no return."""
    status = request.status
    restore_origin = RestoreOrigin(
        restore=request.name,
        uid=request.uid,
        member=status.member,
        from_incarnation=status.old_incarnation,
        from_survivor=request.from_survivor,
        min_timestamp_micros=status.min_timestamp_micros,
    )
    identity = msgspec.structs.replace(
        view.identity, incarnation=status.new_incarnation, restore_origin=restore_origin
    )
    if not request.from_survivor:  # the other members start beside the restored one
        identity = identity.with_member_ids(view.desired.spec.replicas - 1)
    return persist(view, identity.with_applied_restore(request.fingerprint))


def _start_incarnation(
    view: View, restore_origin: RestoreOrigin, request: RestoreRequest | None
) -> Outcome:
    """Stop all pods of the old incarnation and quarantine the PVCs that it leaves behind."""
    inventory, identity = view.observed.inventory, view.identity
    starting = {restore_origin.member}
    if not restore_origin.from_survivor:
        stale = {  # An old PVC with a high ID can reappear while the backup is being restored.
            pvc.member_id
            for pvc in inventory.pvcs
            if pvc.identity is None or pvc.identity.incarnation != identity.incarnation
        }
        starting.update(set(view.joining_member_ids) - stale)
    old = [
        p
        for p in inventory.pods
        if p.member_id not in starting or p.incarnation != identity.incarnation
    ]
    why = f"superseded incarnation {restore_origin.from_incarnation}"
    deletions = tuple(stop_pod(pod, why) for pod in old if is_running(pod))
    if deletions:
        return Outcome(deletions)
    unfenced = [pod.name for pod in old if not view.observed.node_is_gone(pod)]
    if unfenced:
        return Outcome.stop(
            Reason.RECOVERING, f"waiting for {', '.join(unfenced)} ({why}) to terminate"
        )
    quarantines = tuple(
        quarantine(pvc, why)
        for pvc in inventory.pvcs
        if pvc.member_id not in starting and not pvc.quarantined and not pvc.deleting
    )
    if request is None or request.uid != restore_origin.uid:
        return Outcome(quarantines)
    message = f"member {restore_origin.member} is starting incarnation {identity.incarnation}"
    reported = _report_progress(view, request, RestorePhase.STARTING, message)
    return Outcome((*quarantines, *reported.actions)) if quarantines else reported


def _report_progress(
    view: View, request: RestoreRequest, phase: RestorePhase, message: str
) -> Outcome:
    """Report a phase, with a message and a cause that name the members that cannot start."""
    pods = view.observed.inventory.pods
    refusals = view.observed.refusals.values()
    reasons = {str(pod.problem): pod.problem.reason for pod in pods if pod.problem}
    reasons |= {
        each.message: each.reason for each in refusals if each.reason == Reason.CREATE_REFUSED
    }
    reported = report(
        view,
        request,
        phase=phase,
        message="; ".join([message, *sorted(reasons)]),
        cause=min(PERSISTENT_REASONS.intersection(reasons.values()), default=None),
    )
    return Outcome(reported.actions, can_wait=view.pauses_writes and request.status.phase == phase)


def complete_restore(view: View) -> Outcome:
    """Mark the restore origin as completed once the new incarnation has a leader."""
    restore_origin = view.identity.pending_restore
    if restore_origin is None:
        return NOTHING
    if view.configuration.id.incarnation != view.identity.incarnation:
        return Outcome.stop(Reason.RECOVERING, "waiting for a leader of the new incarnation")
    completed = msgspec.structs.replace(restore_origin, completed=True)
    identity = msgspec.structs.replace(view.identity, restore_origin=completed)
    actions = persist(view, identity)
    pvc = view.observed.pvc(restore_origin.member)
    if pvc is None or not pvc.restore:
        return Outcome(actions)
    # This write comes first, and also has the PVC's copy, because it changes the PVC's version.
    target = ("PersistentVolumeClaim", pvc.name, pvc.uid, pvc.resource_version)
    annotations = {**pvc_annotations(view.desired, identity), RESTORE: None}
    others = (each for each in actions if not (isinstance(each, Annotate) and each.uid == pvc.uid))
    return Outcome((Annotate(*target, annotations, why="restored"), *others))


def _report_scale_up(
    view: View, request: RestoreRequest, next_request: RestoreRequest | None
) -> Outcome:
    """Report progress while the cluster scales back up. This does not block later rules.

    If quorum is lost again in this phase, the restore fails so that `next_request` can run.
    """
    leader = view.observed.leader
    desired_voters = view.desired.spec.voters
    voters = len(leader.configuration.voters) if leader and leader.configuration else 0
    if leader is not None and leader.open and voters == desired_voters:
        message = f"all {voters} voters have joined{_loss_report(request)}"
        return report(view, request, phase=RestorePhase.COMPLETED, message=message)
    message = out_of(voters, desired_voters, "voters have joined")
    if (
        next_request is not None
        and leader is None
        and request.status.phase == RestorePhase.SCALING_UP
    ):
        message = (
            f"{message}; quorum was lost again, and FaunaRestore {next_request.name} takes over"
        )
        return report(view, request, phase=RestorePhase.FAILED, message=message)
    return _report_progress(view, request, RestorePhase.SCALING_UP, message)


def _loss_report(request: RestoreRequest) -> str:
    """Return the end of the final message: the restored point and the writes that may be lost."""
    status = request.status
    loss = request.status.possible_data_loss
    text = f"; {loss} are lost" if loss else ""
    if status.target_index:  # the user did not specify the point
        point = f"{status.restored_time or 'the beginning'} (entry {status.restored_index})"
        text = f"; restored to {point}{text}"
    return "; ".join((text, *status.warnings))


def _quarantine_abandoned_pvcs(view: View, request: RestoreRequest | None) -> tuple[Action, ...]:
    """Quarantine the PVCs of cancelled restores, so that no member ever starts from one.

    The annotation alone never takes away the volume of a member that has joined the cluster.
    """
    restore_origin = view.identity.restore_origin
    configuration = view.observed.configuration
    joined = {peer.id for peer in configuration.members} if configuration else set()
    in_use = {restore_origin.uid if restore_origin else "", request.uid if request else ""}
    return tuple(
        quarantine(pvc, "its restore was cancelled")
        for pvc in view.observed.inventory.pvcs
        if pvc.restore and pvc.restore not in in_use
        if not pvc.quarantined and not pvc.deleting
        if not pvc.nonce and pvc.member_id not in joined
    )


def restore_bootstrap_volume(view: View) -> Outcome:
    """Fill the bootstrap member's volume from a backup before any pod starts.

    The backup is that of `spec.bootstrap.source`, or else of `spec.standby.source`. The restored
    volume already holds an initialized cluster, so `bootstrap` is skipped.
    """
    spec = view.desired.spec
    identity = view.identity
    is_restored = spec.bootstrap.source is not None
    if identity.bootstrap_source and not (identity.bootstrapped or is_restored):
        why = "spec.backup.storeRef was removed before the restore finished; set it again"
        return Outcome.stop(Reason.RESTORE_FAILED, why)
    pvc = view.observed.pvc(identity.bootstrap_member_id)
    if identity.bootstrapped or pvc is None or not (is_restored or spec.standby_source):
        return NOTHING
    if (waiting := await_bootstrap_source(view)) != NOTHING:
        return waiting
    if view.observed.inventory.pods:
        deletions = (
            stop_pod(pod, "the backup must be restored first")
            for pod in view.observed.inventory.pods
        )
        return Outcome(tuple(deletions))
    return _run_bootstrap_job(view, pvc)


def _run_bootstrap_job(view: View, pvc: Pvc) -> Outcome:
    identity = view.identity
    job_spec = _bootstrap_job(view, pvc.uid)
    job, action = _ensure_job(view, job_spec)
    if action is not None:
        return Outcome((action,))
    assert job is not None, "_ensure_job returns a Job or an action"
    if why := _job_error(job):
        # The volume may have been too small, and the rule that expands it comes after this one.
        failure = _bootstrap_failure(view, job, why, is_seed=job_spec.standby)
        return Outcome(resize_pvcs(view).actions or failure.actions, failure.blocked)
    if job.state != "Complete":
        return Outcome.stop(Reason.RESTORING, job.progress(f"restoring the backup to {pvc.name}"))
    identity = identity.with_applied_restore(view.desired.annotations.get(RESTORE, ""))
    return Outcome((PersistIdentity(msgspec.structs.replace(identity, bootstrapped=True)),))


def _bootstrap_failure(view: View, job: Job, why: str, *, is_seed: bool) -> Outcome:
    """Report the failed Job of a new cluster, or delete it if another attempt is due.

    Kubernetes deletes the Jobs that `_bootstrap_job` gives a time to live. The Job of a cluster
    that a FaunaRestore has created is not repeated, because that request has failed with it.
    """
    if is_seed:
        return Outcome.stop(Reason.SEED_FAILED, f"{why}. The Job is repeated until it succeeds")
    if view.identity.bootstrap_source:
        return Outcome.stop(Reason.RESTORE_FAILED, why + BOOTSTRAP_ADVICE)
    if job.state != "Failed":
        return Outcome.stop(Reason.RESTORE_FAILED, why)
    if job.has_failed_permanently or RESTORE in view.desired.annotations:
        advice = "Correct spec.bootstrap, or correct another cause and delete the Job"
        return Outcome.stop(Reason.RESTORE_FAILED, f"{why}. {advice}")
    if view.now < job.failed_at + BOOTSTRAP_RETRY_S:
        advice = f"The Job is repeated after {BOOTSTRAP_RETRY_S} s"
        return Outcome.stop(Reason.RESTORE_FAILED, f"{why}. {advice}")
    return Outcome((Delete("Job", job.name, job.uid, job.resource_version, "retrying"),))


def _bootstrap_job(view: View, pvc_uid: str) -> RestoreJobSpec:
    spec = view.desired.spec
    identity = view.identity
    source = spec.bootstrap.source
    standby = spec.standby_source
    backup = source.backup if source else source_backups(standby) if standby else None
    assert backup is not None, "checked by restore_bootstrap_volume"
    job_spec = RestoreJobSpec(
        name=f"{view.desired.name}-init-restore",
        pvc_uid=pvc_uid,
        member_id=identity.bootstrap_member_id,
        cluster_id=identity.cluster_id,
        incarnation=identity.incarnation,
        source=backup,
        target_index=source.target_index if source else None,
        target_time=source.target_time if source else "",
        min_timestamp_micros=0,
        timeout=spec.bootstrap.timeout,
        owner=None,
        accept_data_loss=spec.bootstrap.accept_data_loss,
        finished_ttl_s=BOOTSTRAP_RETRY_S if identity.bootstrap_source else None,
        # Another site's cluster can have the same name in another store.
        is_named=identity.bootstrap_source is not None or identity.cluster_role is None,
    )
    if source is not None:
        return job_spec
    return msgspec.structs.replace(job_spec, standby=True, finished_ttl_s=SEED_RETRY_S)
