"""Fencing of members before a restore, data loss estimates, and reports to the FaunaRestore.

A member is fenced once its pod is observed to be gone, or its node has been deleted for a minute or
has the out-of-service taint. A pod that is terminating or unresponsive is not fenced, because it
may still be running.
"""

from typing import Unpack

from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Action, Annotate, Delete, Pod, Pvc, UpdateRestoreStatus
from fauna_operator.model.enums import AnyReason, Reason, RestorePhase
from fauna_operator.model.names import QUARANTINED
from fauna_operator.model.observed import Watermark
from fauna_operator.model.restores import RestoreChanges, RestoreRequest, updated_restore_status

# The allowance for steps of cluster time, and for a ceiling that was already old when it was
# observed (safety rules 9 and 11 in docs/internals/safety.md).
TIMESTAMP_MARGIN_S = 60.0
MICROS_PER_S = 1_000_000
# The members of a restore have no peer left to hand their clients to, so they need not wait out
# their shutdown delay. One that is killed loses nothing (safety rule 16).
GRACE_S = 3


def fence(view: View, request: RestoreRequest, *, except_member: int = 0) -> Outcome:
    """Stop all members other than `except_member`. Returns `NOTHING` once they are fenced.

    No pod is stopped while any of them is on an unreachable node. The others can keep serving until
    an administrator marks that node as out of service.
    """
    others = [pod for pod in view.observed.inventory.pods if pod.member_id != except_member]
    alive = [pod for pod in others if is_running(pod)]
    at_risk = [pod.name for pod in alive if view.holds_deleted_pvc(pod)]
    if at_risk:
        return fail_restore(
            view,
            request,
            f"the PVCs of {', '.join(at_risk)} are being deleted, so stopping these pods would "
            "destroy their data; delete the pods yourself if that is acceptable, then "
            "create a new FaunaRestore",
        )
    unfenced = [pod for pod in others if not view.observed.node_is_gone(pod)]
    unreachable = [pod for pod in unfenced if not view.observed.node_is_ready(pod)]
    if alive and not unreachable:
        return Outcome(
            tuple(stop_pod(pod, f"FaunaRestore {request.name}", GRACE_S) for pod in alive)
        )
    if unfenced and not unreachable and view.observed.inventory.knows_nodes:
        stopping = ", ".join(pod.name for pod in unfenced)
        return wait_for(view, request, f"waiting for {stopping} to terminate")
    if unfenced:
        return wait_for(
            view,
            request,
            f"{', '.join(pod.name for pod in unreachable or unfenced)} may still be running; "
            "wait for termination or, if the node is permanently down, taint it with "
            "node.kubernetes.io/out-of-service",
        )
    return NOTHING


def is_running(pod: Pod) -> bool:
    """Return whether the pod has not been marked for deletion."""
    return not pod.deleting


def stop_pod(pod: Pod, why: str, grace_s: int | None = None) -> Action:
    """Return the action that deletes a pod."""
    return Delete("Pod", pod.name, pod.uid, pod.resource_version, why, grace_s)


def quarantine(pvc: Pvc, why: str) -> Action:
    """Return the action that quarantines a PVC indefinitely, so that it is kept but never used."""
    labels: dict[str, str | None] = {QUARANTINED: "true"}
    kind = "PersistentVolumeClaim"
    return Annotate(kind, pvc.name, pvc.uid, pvc.resource_version, labels=labels, why=why)


def min_timestamp(view: View, *others: Watermark) -> int:
    """Return an upper bound in microseconds for the timestamps of the current incarnation.

    It covers the observed watermarks and `others`. It is 0 if none has a timestamp ceiling.
    """
    watermarks = (*view.observed.watermarks.values(), *others)
    ahead_s = (max(0.0, view.now - watermark.at) + TIMESTAMP_MARGIN_S for watermark in watermarks)
    ceilings = (watermark.ts_ceiling for watermark in watermarks)
    return max(
        (
            ceiling + int(ahead * MICROS_PER_S)
            for ceiling, ahead in zip(ceilings, ahead_s, strict=True)
            if ceiling
        ),
        default=0,
    )


def latest_time(view: View) -> float:
    """Return the Unix time that bounds the members' writes. Their time may be ahead of ours."""
    ceilings_s = (each.ts_ceiling / MICROS_PER_S for each in view.observed.watermarks.values())
    return max((view.now, *ceilings_s))


def wait_for(
    view: View, request: RestoreRequest, why: str, cause: AnyReason | None = None
) -> Outcome:
    """Record what a restore is waiting for in its status, and end planning."""
    if request.status.message != why:
        return report(view, request, message=why, cause=cause)
    return Outcome.stop(Reason.RECOVERING, f"FaunaRestore {request.name}: {why}")


def fail_restore(view: View, request: RestoreRequest, why: str) -> Outcome:
    """Fail a restore that has not reached the point of no return. The cluster resumes unchanged."""
    return report(view, request, phase=RestorePhase.FAILED, message=why)


def report(view: View, request: RestoreRequest, **changes: Unpack[RestoreChanges]) -> Outcome:
    """Return an outcome that applies `changes` to a FaunaRestore's status, if they change it."""
    updated = updated_restore_status(request, view.now, **changes)
    return (
        Outcome((UpdateRestoreStatus(request, updated),)) if updated != request.status else NOTHING
    )
