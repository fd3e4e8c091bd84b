"""Scheduling priority: a member that has data gets a node before a new member does.

An unschedulable new member does not block other operations, but its pod stays in the scheduler's
queue. If nodes are scarce, it would take the node that is freed when another member's pod is
deleted, and the cluster would trade a voter for an empty member. A rule that deletes a member's pod
therefore also deletes the unschedulable pods of new members. They are recreated once all other
members have a node.

Note: an unschedulable member that has run before is treated differently. The new template may be
unsatisfiable, and continuing the rollout would take down another voter.
"""

from fauna_operator.controllers.cluster.plan.member_loss import loss_reason
from fauna_operator.controllers.cluster.plan.view import View
from fauna_operator.model import Pod
from fauna_operator.model.actions import Delete
from fauna_operator.model.problems import QUOTA_EXCEEDED

RESCHEDULE_S_MAX = 120.0  # time allowed for a pod to terminate and be scheduled again


def is_new(view: View, member_id: int) -> bool:
    """Return whether there is no evidence that a member has ever held data."""
    configuration = view.observed.configuration
    pvc = view.observed.pvc(member_id)
    progress = view.observed.progress(member_id)
    origin = view.identity.restore_origin
    if origin is not None and origin.member == member_id:
        return False
    is_voter = configuration is not None and member_id in {
        p.id for p in (*configuration.voters, *configuration.voters_outgoing)
    }
    has_replicated = progress is not None and progress.match > 0
    return not is_voter and not has_replicated and (pvc is None or not pvc.nonce)


def unschedulable_reason(view: View, member_id: int) -> str:
    """Return why a new member has no node or exceeds a quota, or "" if neither or it is not new."""
    pod = view.observed.pod(member_id)
    if not is_new(view, member_id):
        return ""
    if pod is not None:
        return pod.unschedulable
    for name in (view.desired.member(member_id), view.desired.pvc_name(member_id)):
        if QUOTA_EXCEEDED in (why := view.observed.creation_refusal(name)):
            return why
    waiting = members_awaiting_node(view)
    return f"members {waiting} must be scheduled first" if waiting else ""


def members_awaiting_node(view: View) -> list[int]:
    """Return the members with data that need a node now or shortly, excluding lost voters."""
    configuration = view.observed.configuration
    lost = (
        {peer.id for peer in configuration.voters if loss_reason(view, peer)}
        if configuration is not None
        else ()
    )
    return [
        member_id
        for member_id in view.member_ids
        if member_id not in lost and _needs_node(view, member_id)
    ]


def _needs_node(view: View, member_id: int) -> bool:
    pod = view.observed.pod(member_id)
    pvc = view.observed.pvc(member_id)
    if is_new(view, member_id) or pvc is None or pvc.deleting or pvc.quarantined or pvc.copied:
        return False
    if pod is not None:
        is_ending = pod.deleting and view.node_is_ready(pod)  # On a dead node, it never ends.
        rescheduling = is_ending or (pod.phase == "Pending" and not pod.node)
        if not rescheduling or view.observed.unready_s.get(pod.uid, 0.0) > RESCHEDULE_S_MAX:
            return False
        if member_id in view.unfit_members:
            return False  # its pod fits no node
    return not view.placement.has_stranded_volume(member_id)


def evict_unschedulable_new_members(view: View, victim: Pod) -> tuple[Delete, ...]:
    """Return actions that delete the pending pods that could take the node of `victim`."""
    return tuple(
        Delete(
            "Pod",
            pod.name,
            pod.uid,
            pod.resource_version,
            f"unschedulable, and must not take the node of {victim.name}",
        )
        for pod in view.observed.inventory.pods
        if pod.unschedulable and not pod.deleting and is_new(view, pod.member_id)
    )
