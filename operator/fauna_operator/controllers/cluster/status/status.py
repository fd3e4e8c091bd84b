"""Construction of the FaunaCluster status from an observation and its plan.

The same inputs always produce the same status, so the reconciler writes it only when it changes.
Values that change constantly, such as replication lag and the applied index, are exported as
metrics instead. See `conditions.py` for the conditions and `operation.py` for `status.operation`.
"""

import msgspec

from fauna_operator.controllers.cluster.ca_rotation import tls_status
from fauna_operator.controllers.cluster.placement import Placement
from fauna_operator.controllers.cluster.removals import removal_records
from fauna_operator.controllers.cluster.role import role_status
from fauna_operator.controllers.cluster.status.conditions import (
    condition_states,
    phase,
)
from fauna_operator.controllers.cluster.status.copies import copy_fields
from fauna_operator.controllers.cluster.status.operation import current_operation
from fauna_operator.controllers.cluster.status.planned_work import joined_members
from fauna_operator.controllers.cluster.status.redundancy import (
    fault_tolerance,
    is_reachable,
    members_with_volumes,
    with_finding,
)
from fauna_operator.controllers.cluster.status.releases import overlap_finding, release_fields
from fauna_operator.controllers.cluster.status.root_secret import root_secret_fields
from fauna_operator.controllers.cluster.volumes import (
    in_use,
    pending_replacements,
    state_bytes,
    volume_state,
)
from fauna_operator.model import Blocked, Desired, Observed, Plan, TransferLeadership
from fauna_operator.model.actions import LEADER_ZONE_RULE, MOVE
from fauna_operator.model.api.cluster.internal_records import WatermarkStatus
from fauna_operator.model.api.cluster.status import (
    ClusterStatus,
    Internal,
    MemberStatus,
    QuarantinedVolume,
    internal,
    merged,
    status_part,
    stored_consent,
    stored_fields,
    stored_internal_fields,
)
from fauna_operator.model.api.common import as_json
from fauna_operator.model.api.consent import Consent
from fauna_operator.model.api.units import iso, quantity
from fauna_operator.model.conditions import ConditionState, conditions, readiness
from fauna_operator.model.enums import ARCHIVE_CONDITIONS, ClusterPhase, ConditionType, Reason
from fauna_operator.model.limits import LIST_ITEMS_MAX
from fauna_operator.model.names import CLUSTER, COMPONENT
from fauna_operator.model.results.jobs import RestoreResult
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.render import template_hash

BEHIND_STATES = {"catching_up": "CatchingUp", "disk_stalled": "DiskStalled", "no_state": "NoState"}
WATERMARK_INTERVAL_S = 60.0  # limits status writes, since watermarks advance with every request
WATERMARK_INTERVAL_LEADERLESS_S = 5.0


def status(
    desired: Desired,
    observed: Observed,
    plan: Plan,
    *,
    now: float,
    last_error: Blocked | None = None,
    policy: OperatorPolicy = DEFAULT_POLICY,
) -> ClusterStatus:
    """Return the complete status. `last_error` is the failure of the previous reconcile, if any."""
    blocked = (*plan.blocked, *((last_error,) if last_error else ()))
    states = condition_states(desired, observed, plan, blocked, now)
    release = release_fields(observed, policy, now)
    states[ConditionType.DEGRADED] = with_finding(
        states[ConditionType.DEGRADED], overlap_finding(release)
    )
    operation = current_operation(desired, observed, plan, now)
    previous = observed.status.get("conditions", ())
    identity = observed.status_identity  # copied unchanged: only `PersistIdentity` modifies it
    result: ClusterStatus = {
        "observedGeneration": desired.generation,
        "phase": phase(desired, states),
        "image": desired.spec.image.reference,
        "selector": f"{CLUSTER}={desired.name},{COMPONENT}=member",
        **_counts(desired, observed),
        "members": _members(desired, observed, plan),
        **_staging_fields(plan),
        **_restore_fields(desired, observed),
        **root_secret_fields(observed),
        **tls_status(desired, observed, now),
        "volumeSize": max(
            (pvc.size for pvc in in_use(desired, observed)), key=quantity, default=""
        ),
        "quarantinedVolumes": _quarantined_volumes(observed),
        "conditions": [
            *conditions(states, previous, desired.generation, now),
            *(entry.copy() for entry in previous if entry.get("type") in ARCHIVE_CONDITIONS),
        ],
        "internal": _bookkeeping(desired, observed, plan, now),
    }
    if consent := _consent(observed, plan):
        result["consent"] = msgspec.to_builtins(consent)
    if desired.spec.restart_requested_at:
        result["restartRequestedAt"] = desired.spec.restart_requested_at
    if operation:
        result["operation"] = operation
    role = status_part(role_status(desired, observed))
    return merged(status_part(identity) if identity is not None else {}, role, release, result)


def unobserved_status(
    previous: ClusterStatus, generation: int, error: Blocked, now: float
) -> ClusterStatus:
    """Return the status of a cluster that `error` keeps the operator from observing.

    The fields other than the phase and the readiness conditions keep their last known values.
    """
    unknown: ConditionState = (
        "Unknown",
        Reason.UNOBSERVED,
        f"the operator cannot observe the cluster: {error.message}",
    )
    states = {ConditionType.AVAILABLE: unknown, **readiness(unknown, stalled=False)}
    entries = previous.get("conditions", ())
    replaced = (*states, ConditionType.STALLED, ConditionType.SUSPENDED)
    kept = [entry for entry in entries if entry["type"] not in replaced]
    return {
        **previous,
        "observedGeneration": generation,
        "phase": ClusterPhase.UNKNOWN,
        "conditions": [*conditions(states, entries, generation, now), *kept],
    }


def _consent(observed: Observed, plan: Plan) -> Consent | None:
    """Return the plan's offer. That of a new cluster stays while its store is checked again."""
    kept = stored_consent(observed.status) if observed.status_identity is None else None
    return next((blocked.consent for blocked in plan.blocked if blocked.consent), kept)


def _staging_fields(plan: Plan) -> ClusterStatus:
    """Return `pendingUpdate`, `upgrade` and `nextMaintenanceWindow`, if they apply."""
    fields: ClusterStatus = {}
    if plan.staging.reason:
        fields["pendingUpdate"] = {
            "reason": str(plan.staging.reason),
            "message": plan.staging.message,
        }
    if plan.staging.upgrade is not None:
        fields["upgrade"] = msgspec.to_builtins(plan.staging.upgrade)
    if plan.staging.next_window:
        fields["nextMaintenanceWindow"] = plan.staging.next_window
    return fields


def _restore_fields(desired: Desired, observed: Observed) -> ClusterStatus:
    """Return `recovery` (the restore in progress) and `restored` (the last restore Job's result).

    `recovery` is written before the restore stops any member; see `Actor._create`.
    """
    fields = stored_fields(observed.status, "restored")
    if observed.restore_requests:
        active = observed.restore_requests[0]
        fields["recovery"] = {"restore": active.name, "phase": active.status.phase}
        if expected := active.status.estimated_writable_time:
            fields["recovery"]["estimatedWritableTime"] = expected
    # The Job of a terminating PVC may belong to an earlier restore.
    pvcs = (pvc for pvc in observed.inventory.pvcs if not pvc.deleting)
    pvc_uids = {pvc.uid for pvc in pvcs if pvc.cluster_uid == desired.uid}
    results = (job.result(RestoreResult) for job in observed.jobs if job.pvc_uid in pvc_uids)
    try:
        result = next((each for each in results if each.index), None)
    except msgspec.ValidationError:  # A malformed result must not keep the status from changing.
        result = None
    if result is not None:
        fields["restored"] = {
            "index": result.index,
            "term": result.term,
            "stateHash": result.state_hash,
            "clusterID": result.from_cluster_id,
            "backupID": result.backup_id,
        }
        if result.warnings:
            fields["restored"]["warnings"] = list(result.warnings)
    return fields


def _bookkeeping(desired: Desired, observed: Observed, plan: Plan, now: float) -> Internal:
    """Return the fields of `status.internal` that are neither the identity nor the role."""
    fields: Internal = {
        "observedUID": desired.uid,
        **stored_internal_fields(observed.status, "configuration"),
        **_watermarks(observed, now),
        **_leader_transfer(observed, plan, now),
    }
    if records := removal_records(desired, observed, plan, now):
        fields["removals"] = records
    if joined := joined_members(desired, observed):
        fields["joined"] = joined
    if size_bytes := state_bytes(observed):
        fields["stateBytes"] = size_bytes
    if images := as_json(plan.images):
        fields["images"] = images
    if accepted := msgspec.to_builtins(desired.accepted):
        fields["accepted"] = accepted
    if observed.leader is not None and (config := observed.configuration) is not None:
        fields["configuration"] = {
            "incarnation": config.id.incarnation,
            "term": config.id.term,
            "index": config.id.index,
            "highestMemberID": config.highest_member_id,
            "voters": [p.id for p in (*config.voters, *config.voters_outgoing)][:LIST_ITEMS_MAX],
            "learners": [peer.id for peer in config.learners][:LIST_ITEMS_MAX],
        }
    return fields


def _leader_transfer(observed: Observed, plan: Plan, now: float) -> Internal:
    """Return `leaderTransfer`, which is the plan's transfer to a preferred zone or the last one."""
    leader = observed.leader
    for action in plan.actions if plan.rule == LEADER_ZONE_RULE else ():
        if isinstance(action, TransferLeadership) and leader and (pod := observed.pod(action.to)):
            return {"leaderTransfer": {"podUID": pod.uid, "term": leader.term, "time": iso(now)}}
    return stored_internal_fields(observed.status, "leaderTransfer")


def _watermarks(observed: Observed, now: float) -> Internal:
    """Return `memberWatermarks`, from which a later recovery takes its minimum timestamp.

    The field is refreshed once a minute, and more often while there is no leader.
    """
    has_leader = observed.leader is not None

    def progress(entry: WatermarkStatus) -> tuple[int | None, int | None]:
        # The leader of an idle cluster keeps appending entries that hold no user data, so its log
        # index is ignored. Every client read or write advances the timestamp ceiling.
        return entry.get("timestampCeilingMicros"), None if has_leader else entry.get("index")

    previous = internal(observed.status).get("memberWatermarks") or ()
    stored = {entry["memberID"]: entry for entry in previous}
    current: dict[str, WatermarkStatus] = {
        str(member_id): {
            "memberID": str(member_id),
            "observedAt": iso(watermark.at),
            "index": watermark.index,
            "timestampCeilingMicros": watermark.ts_ceiling,
        }
        for member_id, watermark in sorted(observed.watermarks.items())[-LIST_ITEMS_MAX:]
    }
    outdated_since = [
        str(stored.get(key, {}).get("observedAt", ""))
        for key, entry in current.items()
        if progress(stored.get(key, {})) != progress(entry)
    ]
    interval_s = WATERMARK_INTERVAL_S if has_leader else WATERMARK_INTERVAL_LEADERLESS_S
    member_removed = bool(stored.keys() - current.keys())
    due = member_removed or any(at <= iso(now - interval_s) for at in outdated_since)
    entries = list(current.values() if due else previous)
    return {"memberWatermarks": entries} if entries else {}


def _counts(desired: Desired, observed: Observed) -> ClusterStatus:
    """Return the pod and member counts. Without a leader, the last known member counts remain."""
    pods, leader, config = observed.member_pods, observed.leader, observed.configuration
    desired_hash = template_hash(desired)
    counts: ClusterStatus = {
        "replicas": len(pods),
        "readyReplicas": sum(pod.is_in_service for pod in pods),
        "updatedReplicas": sum(pod.template_hash == desired_hash for pod in pods),
    }
    if config is None or leader is None:
        counts |= stored_fields(observed.status, "voters", "learners", "term")
        return {**counts, "healthyVoters": 0, "leader": ""}
    return {
        **counts,
        "voters": len(config.voters),
        "healthyVoters": sum(is_reachable(observed, peer.id) for peer in config.voters),
        "faultTolerance": fault_tolerance(observed, config),
        "learners": len(config.learners),
        "leader": desired.member(leader.member_id),
        "term": leader.term,
    }


def _members(desired: Desired, observed: Observed, plan: Plan) -> list[MemberStatus]:
    config = observed.configuration
    voters = {peer.id for peer in config.voters} if config else set()
    learners = {peer.id for peer in config.learners} if config else set()
    member_ids = {pod.member_id for pod in observed.inventory.pods} | voters | learners
    if config is None:  # a member stays listed during an outage, even without a pod and a PVC
        listed = observed.status.get("members") or ()
        listed = members_with_volumes(observed) if desired.spec.hibernated else listed
        member_ids |= {int(entry["memberID"]) for entry in listed}
    if config is None and desired.spec.hibernated:  # also if the status has been lost
        member_ids |= {pvc.member_id for pvc in in_use(desired, observed)}
    entries: list[MemberStatus] = []
    replacements = dict.fromkeys(plan.moves, MOVE) | pending_replacements(desired, observed)
    placement = Placement(desired, observed)
    for member_id in sorted(member_ids):
        pod = observed.pod(member_id)
        response = observed.responses.get(member_id)
        role = "Voter" if member_id in voters else "Learner" if member_id in learners else "Unknown"
        if response is not None and response.role == "leader" and response is observed.leader:
            role = "Leader"
        entry: MemberStatus = {
            "name": desired.member(member_id),
            "memberID": str(member_id),
            "claimName": desired.pvc_name(member_id),
            "volumeState": volume_state(observed, member_id),
            "node": pod.node if pod else "",
            "role": role,
            "state": _member_state(observed, member_id),
            "ready": bool(pod and pod.is_in_service),
            "version": response.version if response else "",
        }
        if zone := placement.zone(member_id):
            entry["zone"] = zone
        if pod and pod.problem:
            entry["problem"] = str(pod.problem)
        if why := replacements.get(member_id):
            entry["pendingReplacement"] = why
        entries.append(entry | copy_fields(observed, member_id))
    return entries


def _member_state(observed: Observed, member_id: int) -> str:
    pod = observed.pod(member_id)
    response = observed.responses.get(member_id)
    if pod is None:
        return "NoPod" if observed.pvc(member_id) else "NoVolume"
    if response is not None:
        member = "Isolated" if pod.serving == "false" and pod.ready else "Member"
        member = BEHIND_STATES.get(response.serving or "", member)
        return {"waiting": "Waiting", "member": member, "removed": "Removed"}.get(
            response.state, response.state
        )
    if pod.exit_code == 78:  # EX_CONFIG: the data directory is corrupt or has the wrong identity
        return "Quarantined"
    if pod.unschedulable:
        return "Unschedulable"
    otherwise = "Starting" if pod.phase == "Pending" else "Unreachable"
    return pod.problem.reason if pod.problem else otherwise


def _quarantined_volumes(observed: Observed) -> list[QuarantinedVolume]:
    return [
        {"name": pvc.name, "deleteAfter": iso(pvc.delete_after)}
        if pvc.delete_after
        else {"name": pvc.name}
        for pvc in sorted(observed.inventory.pvcs, key=lambda pvc: pvc.member_id)
        if pvc.quarantined
    ]
