"""Selection of the surviving member from which a cluster recovers after losing quorum.

The survivor is the member with the newest log among those that have a state. It is selected
before any member is stopped, because a stopped member cannot be queried. The first selection only
offers the consent, and the selection is repeated once that is given. If a leader appears before
the commit point (see `recovery.py`), the recovery fails and the cluster continues unchanged.
Afterwards, the new incarnation rejects members of the old one (safety rule 25 in
docs/internals/safety.md).

Note: unreachable does not mean stopped. A member that does not respond to the operator may still be
serving clients.
"""

from typing import assert_never

import msgspec

from fauna_operator.controllers.cluster.plan.fencing import (
    fail_restore,
    fence,
    latest_time,
    min_timestamp,
    report,
    stop_pod,
    wait_for,
)
from fauna_operator.controllers.cluster.plan.member_loss import EXIT_IDENTITY
from fauna_operator.controllers.cluster.plan.pods import new_pod
from fauna_operator.controllers.cluster.plan.view import Outcome, View
from fauna_operator.model import Action, Create, MemberResponse, Pod, Pvc
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.api.restore import DataLoss
from fauna_operator.model.api.units import epoch
from fauna_operator.model.consent import history_of
from fauna_operator.model.desired import quorum
from fauna_operator.model.enums import Reason, RestorePhase
from fauna_operator.model.restores import RestoreChanges, RestoreRequest, awaiting_consent

LEADERLESS_S_MIN = 15.0  # a shorter period without a leader may be an ordinary election


class Choice(msgspec.Struct, frozen=True):
    """The recovery can proceed from this member."""

    response: MemberResponse


class Wait(msgspec.Struct, frozen=True):
    """The recovery cannot proceed yet, and may need an administrator's intervention."""

    why: str


class Refuse(msgspec.Struct, frozen=True):
    """The recovery can never proceed with this request."""

    why: str


def select_and_fence(view: View, request: RestoreRequest) -> Outcome:
    """Select the survivor and fence the other members. Returns `NOTHING` when ready to commit."""
    match select_survivor(view, request):
        case Refuse(why):
            return fail_restore(view, request, why)
        case Wait(why):
            if _has_selection(request) and (
                restart := _restart_survivor(view, request.status.member)
            ):
                return Outcome((restart,))
            # Until a survivor is selected, let later rules recreate missing pods, so that those
            # members can be queried.
            outcome = wait_for(view, request, why)
            return (
                outcome
                if outcome.actions or _has_selection(request)
                else Outcome.note(Reason.WAITING, why)
            )
        case Choice(response):
            return _fence_others(view, request, response)
        case decision:
            assert_never(decision)


def _restart_survivor(view: View, member_id: int) -> Action | None:
    """Return an action that restores the survivor's pod, since no other rule runs meanwhile."""
    pod = view.observed.pod(member_id)
    pvc = view.observed.pvc(member_id)
    if pvc is None or pvc.deleting or pvc.quarantined:
        return None
    if pod is None:
        return Create(new_pod(view, member_id))
    ended = pod.phase in ("Failed", "Succeeded") and not pod.deleting
    return stop_pod(pod, pod.phase) if ended else None


def _has_selection(request: RestoreRequest) -> bool:
    return request.status.phase == RestorePhase.FENCING


def _fence_others(view: View, request: RestoreRequest, response: MemberResponse) -> Outcome:
    member_id = response.member_id
    status = request.status
    selection = (RestorePhase.FENCING, member_id, response.last)
    if (status.phase, status.member, status.restored_index) != selection:
        return _record_selection(view, request, response)
    return fence(view, request, except_member=member_id)


def _record_selection(view: View, request: RestoreRequest, response: MemberResponse) -> Outcome:
    """Record the survivor and the expected data loss in the status before stopping any member."""
    loss = DataLoss.between(response.txn_ts, latest_time(view))
    warnings = _newer_logs(view, response)
    fields: RestoreChanges = {
        "phase": RestorePhase.FENCING,
        "message": "stopping the other members",
        "survivor": view.desired.member(response.member_id),
        "member": response.member_id,
        "old_cluster_id": view.identity.cluster_id,
        "new_cluster_id": view.identity.cluster_id,
        "old_incarnation": view.identity.incarnation,
        "new_incarnation": view.identity.incarnation + 1,
        "min_timestamp_micros": min_timestamp(view),
        "restored_index": response.last,
        "possible_data_loss": loss,
        "warnings": warnings,
    }
    source = f"member {response.member_id} at log index {response.last}"
    if request.spec.dry_run:
        message = "; ".join((f"would recover from {source}", f"{loss} would be lost", *warnings))
        fields |= {"phase": RestorePhase.COMPLETED, "message": message}
    elif not request.is_confirmed:
        cluster = f"{request.namespace}/{request.cluster}"
        terms = f"Recovers from {source}. Writes to {cluster} after {loss.after} may be lost."
        subject = request.subject(history_of(view.identity), view.role.confirmation_code)
        fields |= awaiting_consent(subject, Loss(loss.after), terms, view.now)
    elif not _has_selection(request) and _exceeds_consent(request, response, loss):
        why = f"a recovery from {source} may lose more than was confirmed: {loss}"
        return fail_restore(view, request, f"{why}; create another FaunaRestore")
    return report(view, request, **fields)


def _exceeds_consent(request: RestoreRequest, survivor: MemberResponse, loss: DataLoss) -> bool:
    """Return whether the survivor may lack writes that the one named in the consent had.

    A member that has restarted can report an earlier transaction although its log is unchanged.
    """
    status = request.status
    assert status.consent is not None, "only called for a confirmed recovery"
    has_same_log = survivor.member_id == status.member and survivor.last >= status.restored_index
    return not has_same_log and epoch(loss.after) < epoch(status.consent.loss.after)


def _newer_logs(view: View, survivor: MemberResponse) -> tuple[str, ...]:
    """Return a warning for each member that was passed over only because it has no state."""
    return tuple(
        f"member {other.member_id} has a damaged state and a newer log than the survivor (last "
        f"term/index {other.last_term}/{other.last} versus {survivor.last_term}/{survivor.last}), "
        "and the recovery gives up the entries that only it has"
        for _, other in sorted(view.observed.responses.items())
        if not other.has_state and _log_position(other) > _log_position(survivor)
    )


def select_survivor(view: View, request: RestoreRequest) -> Choice | Wait | Refuse:
    """Decide whether the recovery can proceed now, and from which member."""
    observed = view.observed
    leader = next((a for a in observed.responses.values() if a.role == "leader"), None)
    if leader is not None and leader.configuration is not None:
        return Refuse(
            f"member {leader.member_id} is the leader and has a quorum, so there is nothing "
            "to recover"
        )
    follower = next((a for a in observed.responses.values() if a.leader is not None), None)
    if follower is not None and follower.leader is not None:
        return Wait(f"member {follower.member_id} still follows member {follower.leader.id}")
    if _leaderless_s(view) < LEADERLESS_S_MIN:
        return Wait(
            f"the cluster has had no leader for less than {LEADERLESS_S_MIN:.0f} s; an "
            "election may be in progress"
        )
    fencing = _has_selection(request)  # terminating pods are then awaited by `fence`
    pods = [pod for pod in observed.inventory.pods if not (fencing and pod.deleting)]
    possibly_serving = [pod.member_id for pod in pods if may_serve(view, pod)]
    voters = int(observed.status.get("voters", view.desired.spec.voters))
    if len(possibly_serving) >= quorum(voters):
        return Wait(
            f"members {possibly_serving} do not respond to the operator but may still be serving "
            "clients; delete their pods, or taint their nodes with "
            "node.kubernetes.io/out-of-service"
        )
    return _confirm_selection(view, request) or _best_survivor(view, request)


def _leaderless_s(view: View) -> float:
    """Return how long there has been no leader, as reported by members or observed here.

    The members' value survives restarts of the operator, which reset its own timer.
    """
    responses = view.observed.responses.values()
    leaderless_ms = [a.leader_silent_ms for a in responses if a.state == "member"]
    reported_ms = min((ms or 0 for ms in leaderless_ms), default=0)
    return max(view.observed.leaderless_s, reported_ms / 1000)


def may_serve(view: View, pod: Pod) -> bool:
    """Return whether a member that does not respond might nevertheless be running."""
    if pod.member_id in view.observed.responses or not pod.node or view.observed.node_is_gone(pod):
        return False
    ended = pod.phase in ("Failed", "Succeeded")
    return not (ended or pod.waiting or pod.exit_code == EXIT_IDENTITY)


def _confirm_selection(view: View, request: RestoreRequest) -> Choice | Wait | Refuse | None:
    """Recheck the recorded survivor. Returns None if there is none or a better one has appeared."""
    member_id = request.status.member
    if not _has_selection(request):
        return None
    pvc = view.observed.pvc(member_id)
    response = view.observed.responses.get(member_id)
    if pvc is None or pvc.deleting or pvc.quarantined or pvc.phase == "Lost":
        return Refuse(
            f"the volume of the selected survivor, member {member_id}, is no longer available"
        )
    if response is None:
        return Wait(f"the selected survivor, member {member_id}, does not respond")
    if not response.has_state:
        return Refuse(f"the state of the selected survivor, member {member_id}, is damaged")
    if response.state != "member":
        return Refuse(
            f"the selected survivor, member {member_id}, reports state {response.state} "
            "instead of member"
        )
    better = [a for a in candidates(view) if _log_position(a) > _log_position(response)]
    return Choice(response) if not better else None


def _best_survivor(view: View, request: RestoreRequest) -> Choice | Wait | Refuse:
    ranked = candidates(view)
    source = request.spec.source.surviving_member
    assert source is not None, "only called for a recovery from a surviving member"
    missing = [
        pvc.member_id
        for pvc in view.observed.inventory.pvcs
        if not (pvc.quarantined or pvc.deleting or pvc.copied) and pvc.phase != "Lost"
        if pvc.member_id not in view.observed.responses and not _cannot_respond(view, pvc)
    ]
    if source.auto and missing and not _has_selection(request):
        return Wait(f"members {missing} do not respond, but their volumes may hold newer data")
    if source.auto:
        return (
            Choice(ranked[0]) if ranked else Refuse("no responding member has data to recover from")
        )
    named = next((a for a in ranked if view.desired.member(a.member_id) == source.name), None)
    if named is None:
        return Wait(f"{source.name} does not respond or has no data to recover from")
    if _log_position(ranked[0]) > _log_position(named):
        return Refuse(
            f"member {ranked[0].member_id} has a newer log than {source.name} (last "
            f"term/index {ranked[0].last_term}/{ranked[0].last} versus "
            f"{named.last_term}/{named.last}); recover from that member instead"
        )
    return Choice(named)


def _cannot_respond(view: View, pvc: Pvc) -> bool:
    """Return whether the member of a PVC is unable to respond for a lasting reason."""
    if _is_on_fenced_node(view, pvc):
        return True
    pod = view.observed.pod(pvc.member_id)
    if pod is None:
        return False  # the pod will be recreated and can then be queried
    broken = pod.exit_code == EXIT_IDENTITY
    # A recovering node rejects pods for a few seconds, so only an overdue pod counts.
    unschedulable = bool(pod.unschedulable) and view.overdue(pod)
    return broken or unschedulable or view.observed.node_is_gone(pod)


def _is_on_fenced_node(view: View, pvc: Pvc) -> bool:
    """Return whether a volume is pinned to nodes that are all deleted or out of service.

    Kubernetes deletes the pods of such a node, and their successors are never scheduled.
    """
    inventory = view.observed.inventory
    in_service = (node for node in inventory.nodes or () if not node.out_of_service)
    return inventory.knows_nodes and pvc.is_pinned_outside(in_service)


def candidates(view: View) -> list[MemberResponse]:
    """Return the responding members with data of this incarnation, most up-to-date first."""
    identity = view.identity
    eligible = []
    for member_id, response in view.observed.responses.items():
        pvc = view.observed.pvc(member_id)
        usable = pvc is not None and not pvc.quarantined and not pvc.deleting
        same_incarnation = (response.cluster_id, response.incarnation) == (
            identity.cluster_id,
            identity.incarnation,
        )
        has_data = response.state == "member" and response.last and response.has_state
        if usable and same_incarnation and has_data:
            eligible.append(response)
    return sorted(eligible, key=lambda a: (*(-part for part in _log_position(a)), a.member_id))


def _log_position(response: MemberResponse) -> tuple[int, int]:
    """Return the key that orders logs by how up-to-date they are (Raft paper, section 5.4.1)."""
    return response.last_term, response.last
