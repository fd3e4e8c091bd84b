"""Rules that replace working members: on request, or for a storage class, a drain or an update.

    add a learner → it catches up → promote it → transfer leadership → drain → remove the old member

These are the steps of scaling up and down by one member, so they also work for a cluster of one.
No request is recorded anywhere. Member IDs are never reused, so an entry of `spec.replaceMembers`
has no effect once its member has left the configuration. A listed ID is also never given to a new
member, so an entry cannot take effect later.

Invariant: a member leaves only after its successor holds the data, unless
`spec.updateStrategy.allowRemoveFirst` is set. A volume that cannot be provisioned therefore costs
no member.
"""

from fauna_operator.controllers.cluster.drains import NODE_DRAIN
from fauna_operator.controllers.cluster.plan import membership, roster, zones
from fauna_operator.controllers.cluster.plan.member_loss import lost_voters
from fauna_operator.controllers.cluster.plan.scheduling import is_displaced, is_new
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.cluster.volumes import has_wrong_class, has_wrong_size, in_use
from fauna_operator.model import Delete, Peer
from fauna_operator.model.enums import Reason

# Long enough for the provisioner to report a failure, which then replaces the scheduler's reason.
NO_NODE_S_MIN = 30.0
OUTDATED = "spec.storage changed before it had a volume"


def recreate_unbound_pvcs(view: View) -> Outcome:
    """Before bootstrap, delete the PVCs with the wrong class or size that never had a volume."""
    if view.identity.bootstrapped:
        return NOTHING
    actions = []
    for pvc in in_use(view.desired, view.observed):
        is_outdated = has_wrong_class(view.desired, pvc) or has_wrong_size(view.desired, pvc)
        if pvc.phase != "Pending" or pvc.deleting or not is_outdated:
            continue
        if pod := view.observed.pod(pvc.member_id):
            actions.append(Delete("Pod", pod.name, pod.uid, pod.resource_version, OUTDATED))
        kind = "PersistentVolumeClaim"
        actions.append(Delete(kind, pvc.name, pvc.uid, pvc.resource_version, OUTDATED))
    return Outcome(tuple(actions))


def remove_unwanted_learner(view: View) -> Outcome:
    """Remove a learner that is to be replaced before it has any data, or that can never start."""
    blocked = NOTHING
    for learner in view.configuration.learners:
        if learner.id in view.replacements and is_new(view, learner.id):
            return Outcome((membership.change(view, "remove", learner.id),))
        if not is_displaced(view, learner.id):
            continue
        is_wanted = learner.id not in view.replacements and not is_new(view, learner.id)
        if is_wanted and (blocker := membership.self_healing_blocker(view)):
            why = f"cannot replace member {learner.id} (a voter runs on its node): {blocker}"
            blocked = Outcome.note(Reason.REPLACE_BLOCKED, why)
        else:
            return Outcome((membership.change(view, "remove", learner.id),)).using_node_list()
    return blocked


def free_node(view: View) -> Outcome:
    """With `allowRemoveFirst`, remove the outgoing member if its successor has no node."""
    spec = view.desired.spec
    configuration = view.configuration
    if not spec.update_strategy.allow_remove_first or len(configuration.voters) != spec.voters:
        return NOTHING
    learners = sorted(configuration.learners, key=lambda peer: peer.id)
    if len(learners) <= spec.read_replicas or not _lacks_only_a_node(view, learners[-1]):
        return NOTHING
    victim = lost[0][0].id if (lost := lost_voters(view)) else roster.outgoing(view)
    pending = view.observed.pod(learners[-1].id)
    makes_room = view.placement.suits_own_node(victim, pending.avoided_zones if pending else ())
    may_leave = makes_room and victim != drained_member(view) and not view.was_rejected(victim)
    own = view.observed.pod(victim)
    if (
        not victim
        or not (lost or may_leave)
        or (own is not None and not view.observed.node_is_ready(own))
    ):
        return NOTHING
    if not _is_voter(view, victim):
        return membership.drain_and_remove(view, [victim])
    others = [peer.id for peer in configuration.voters if peer.id != victim]
    if not others or not all(view.healthy(member_id) for member_id in others):
        return NOTHING
    return membership.remove_voters(view, [victim])


def _lacks_only_a_node(view: View, learner: Peer) -> bool:
    pod = view.observed.pod(learner.id)
    stopping = (each for each in view.observed.inventory.pods if each.deleting)
    return (
        pod is not None
        and pod.problem is not None
        and pod.problem.reason == Reason.UNSCHEDULABLE
        and view.observed.unready_s.get(pod.uid, 0.0) > NO_NODE_S_MIN
        and not any(map(view.observed.node_is_ready, stopping))  # about to free a node
    )


def replace_members(view: View) -> Outcome:
    """Take one step in the replacement of one member. Scaling goes first."""
    outgoing = roster.outgoing(view)
    surplus = len(view.configuration.voters) - view.desired.spec.voters
    if not outgoing or surplus not in (0, 1):
        return NOTHING
    if surplus:  # Unless a successor has been promoted, `scale_voters` removes a voter.
        return membership.remove_surplus_voters(view) if roster.succeeded_voter(view) else NOTHING
    if view.successor:
        return _take_over(view, view.successor, outgoing)
    return NOTHING if drained_member(view) else _add_successor(view)  # see `node_drain.py`


def drained_member(view: View) -> int:
    """Return the ID of the member to replace next if only a drain requires that, or else 0."""
    configuration = view.observed.configuration
    if configuration is None or len(configuration.voters) != view.desired.spec.voters:
        return 0
    outgoing = roster.outgoing(view)
    return outgoing if view.replacements.get(outgoing) == NODE_DRAIN else 0


def _is_voter(view: View, member_id: int) -> bool:
    return any(peer.id == member_id for peer in view.configuration.voters)


def _add_successor(view: View) -> Outcome:
    """Add a learner, once a listed member no longer leads and earlier learners have joined."""
    leader = view.observed.leader
    listed = view.desired.spec.replace_members
    assert leader is not None, "require_leader runs first"
    if leader.member_id in listed:  # it may have diverged, and a new member copies the leader
        for peer in view.configuration.voters:
            if peer.id not in listed and view.healthy(peer.id):
                return membership.transfer_leadership(view, peer.id, "it is to be replaced")
    for learner in view.configuration.learners:
        if is_new(view, learner.id):
            message = f"the next replacement waits until member {learner.id} has joined"
            return Outcome.note(Reason.CATCHING_UP, message)
    return membership.add_member(view)


def _take_over(view: View, successor: Peer, outgoing: int) -> Outcome:
    """Once the successor can serve clients, promote it or remove the read replica it replaces."""
    if _is_voter(view, outgoing) and zones.is_misplaced(view, successor.id):
        return membership.drain_and_remove(view, [successor.id])
    progress = view.observed.progress(successor.id)
    pod = view.observed.pod(successor.id)
    if progress is not None and progress.caught_up and progress.nonce:
        if pod is None or not pod.ready:
            return Outcome.stop(Reason.CATCHING_UP, f"member {successor.id} is not Ready yet")
        if not _is_voter(view, outgoing):
            return membership.drain_and_remove(view, [outgoing])
    return membership.promote_when_ready(view, successor)
