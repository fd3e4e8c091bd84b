"""Scheduling priority: a member that has data gets a node before a new member does.

An unschedulable new member does not block other operations, but its pod stays in the scheduler's
queue. If nodes are scarce, it would take the node that is freed when another member's pod is
deleted, and the cluster would trade a voter for an empty member. A rule that deletes a member's pod
therefore also deletes the unschedulable pods of new members. They are recreated once all other
members have a node. If something else deletes a voter's pod, `reclaim_node` takes the node back.

An unschedulable member that has run before is treated differently. `Placement` cannot know every
reason for which the scheduler rejects a new template, so `record_rejections` takes the scheduler's
answer. That member returns to the last good template, and then moves with a successor.
"""

from fauna_operator.controllers.cluster.placement import Placement
from fauna_operator.controllers.cluster.plan.member_loss import loss_reason
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Pod
from fauna_operator.model.actions import Annotate, Delete
from fauna_operator.model.names import REJECTED_TEMPLATE
from fauna_operator.model.problems import QUOTA_EXCEEDED

RESCHEDULE_S_MAX = 120.0  # time allowed for a pod to terminate and be scheduled again
REJECTED_S_MIN = 10.0  # the scheduler's longest backoff, after which it has tried again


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
        # On a dead node, a pod never ends.
        is_ending = pod.deleting and view.observed.node_is_ready(pod)
        rescheduling = is_ending or (pod.phase == "Pending" and not pod.node)
        if not rescheduling or view.observed.unready_s.get(pod.uid, 0.0) > RESCHEDULE_S_MAX:
            return False
        if member_id in view.unfit_members:
            return False  # its pod fits no node
    return not view.placement.has_stranded_volume(member_id)


def record_rejections(view: View) -> Outcome:
    """Mark the PVC of a member that has data, but no node for a new template. Needs no leader."""
    observed = view.observed
    if any(pod.deleting and observed.node_is_ready(pod) for pod in observed.inventory.pods):
        return NOTHING  # a node is about to become free
    actions = []
    for pod in observed.member_pods:
        is_due = pod.unschedulable and observed.unready_s.get(pod.uid, 0.0) >= REJECTED_S_MIN
        if not is_due or is_new(view, pod.member_id) or view.was_rejected(pod.member_id):
            continue
        pvc, good = observed.pvc(pod.member_id), view.last_good
        if not (pvc and good and pod.template_hash == view.target_hash != view.hash_of(good)):
            continue
        # If no node suits the last good template either, as in a drain, it would not help.
        if pvc.affinity is None or Placement(good, observed).nodes_for(pod.member_id):
            target = ("PersistentVolumeClaim", pvc.name, pvc.uid, pvc.resource_version)
            why = f"unschedulable with the new template: {pod.unschedulable}"
            actions.append(Annotate(*target, {REJECTED_TEMPLATE: pod.template_hash}, why=why))
    return Outcome(tuple(actions))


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


def reclaim_node(view: View) -> Outcome:
    """Delete the pod of a learner that has taken the node of a pending voter. It needs no leader.

    A node that seems free may be filled by pods that the operator cannot see, so it does not help.
    The voter may also be pending for another reason, so one serving learner gives way at a time.
    """
    pods = view.observed.member_pods
    for waiting in pods:
        if not (waiting.unschedulable and _must_return(view, waiting)):
            continue
        learners = [pod for pod in pods if _is_learner(view, pod)]
        running = {pod.member_id for pod in pods if not pod.deleting}
        if any(_competes(view, each, waiting) for each in set(view.member_ids) - running):
            learners = [p for p in learners if not p.ready or not _has_joined(view, p.member_id)]
        member_ids = {pod.member_id for pod in learners}
        if occupants := view.placement.displaceable(waiting.member_id, member_ids):
            why = f"{waiting.name} needs its node"
            deletes = (Delete("Pod", p.name, p.uid, p.resource_version, why) for p in occupants)
            return Outcome((*evict_unschedulable_new_members(view, waiting), *deletes))
    return NOTHING


def _has_joined(view: View, member_id: int) -> bool:
    """The rule that records the nonce runs after `reclaim_node`."""
    pvc = view.observed.pvc(member_id)
    return pvc is not None and bool(pvc.nonce)


def would_take_node(view: View, member_id: int) -> bool:
    """Return whether a learner's next pod would compete with a pending voter for a node.

    The scheduler retries the voter after a backoff, so the new pod would get the node first.
    """
    waiting = (p for p in view.observed.member_pods if p.unschedulable and _must_return(view, p))
    return any(_competes(view, member_id, pod) for pod in waiting)


def _competes(view: View, member_id: int, waiting: Pod) -> bool:
    """Return whether a member is a learner that has had a node, and could take one of a pod's."""
    pvc = view.observed.pvc(member_id)
    if pvc is None or pvc.affinity is None:  # it has never had a node
        return False
    configuration = view.observed.configuration
    learners = () if configuration is None or configuration.pending else configuration.learners
    if not is_new(view, member_id) and all(each.id != member_id for each in learners):
        return False
    wanted = {n.name for n in view.placement.nodes_for(waiting.member_id, waiting.avoided_zones)}
    return any(node.name in wanted for node in view.placement.nodes_for(member_id))


def is_displaced(view: View, learner_id: int) -> bool:
    """Return whether a voter runs on the node of a pending learner's local volume."""
    pod = view.observed.pod(learner_id)
    pvc = view.observed.pvc(learner_id)
    if pod is None or not pod.unschedulable or pvc is None or not pvc.nodes:
        return False
    voters = [peer.id for peer in view.configuration.voters]
    return bool(view.placement.displaceable(learner_id, voters))


def _must_return(view: View, pod: Pod) -> bool:
    """Return whether a pod is that of a voter, unless a successor can take over from it."""
    configuration = view.observed.configuration
    if pod.deleting or configuration is None:
        return not pod.deleting and not is_new(view, pod.member_id)
    peer = next((each for each in configuration.voters if each.id == pod.member_id), None)
    return peer is not None and not loss_reason(view, peer) and peer.id not in view.replacements


def _is_learner(view: View, pod: Pod) -> bool:
    """Return whether the quorum is known not to need a pod, and its volume would outlive it."""
    configuration = view.observed.configuration
    learners = () if configuration is None or configuration.pending else configuration.learners
    is_learner = is_new(view, pod.member_id) or any(each.id == pod.member_id for each in learners)
    return is_learner and not view.holds_deleted_pvc(pod)
