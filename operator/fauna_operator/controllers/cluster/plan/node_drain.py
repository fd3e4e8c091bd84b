"""The rule that begins and abandons the replacement of a member whose node is being drained.

With `spec.selfHealing.replaceOnDrain`, such a member is one of `View.replacements`. Once it has a
successor, `replacement.py` takes the remaining steps. The cordon is the only request, so removing
it cancels the replacement. The limits count the annotated PVCs of the successors and the records of
`removals.py`, and therefore survive a restart of the operator.

Invariant: the member never leaves before its successor holds the data, even with
`spec.updateStrategy.allowRemoveFirst`.
"""

from fauna_operator.controllers.cluster import removals
from fauna_operator.controllers.cluster.drains import NODE_DRAIN
from fauna_operator.controllers.cluster.placement import NEW_MEMBER
from fauna_operator.controllers.cluster.plan import membership, roster, zones
from fauna_operator.controllers.cluster.plan.replacement import drained_member
from fauna_operator.controllers.cluster.plan.scheduling import unschedulable_reason
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View


def replace_on_drain(view: View) -> Outcome:
    """Add a successor if nothing stands in the way, or remove one that cannot be scheduled."""
    if not drained_member(view):
        return NOTHING
    if view.successor is None:
        return NOTHING if obstacle(view) else membership.add_member(view)
    pvc, pod = view.observed.pvc(view.successor.id), view.observed.pod(view.successor.id)
    # It waits once for a preferred zone, and once for any zone.
    prefers_zone = bool(pod and pod.avoided_zones) and not view.placement.is_spread_required
    waits = 2 if prefers_zone or zones.has_given_up(view, view.successor.id) else 1
    is_overdue = pvc is not None and view.now - pvc.created > waits * zones.AUTOSCALER_S_MAX
    if is_overdue and unschedulable_reason(view, view.successor.id):
        removal = membership.change(view, "remove", view.successor.id, cause="unschedulable")
        return Outcome((removal,))
    return NOTHING


def obstacle(view: View) -> str:
    """Return why the next replacement for a drain cannot begin, or "" if it can or none is due."""
    outgoing = drained_member(view)
    if outgoing and view.desired.spec.paused:
        return "spec.paused is true"
    if not outgoing or view.successor is not None:
        return ""
    return (
        membership.self_healing_blocker(view)
        or _health_obstacle(view)
        or _rate_obstacle(view)
        or _node_obstacle(view, outgoing)
    )


def _node_obstacle(view: View, outgoing: int) -> str:
    """A pending successor asks an autoscaler for a node. If none came, ask once more after an hour.

    The last attempt of the day is kept for a node that exists.
    """
    placement = view.placement
    ages_s = _abandoned_ages_s(view)
    is_last = len(ages_s) == membership.ATTEMPTS_PER_DAY_MAX - 1
    if not is_last and all(age_s >= membership.HOUR_S for age_s in ages_s):
        return ""
    if not placement.nodes_for(NEW_MEMBER):
        return "no other node is eligible for a new member, and no autoscaler has added one"
    is_restricted = outgoing in roster.voter_ids(view) and placement.is_spread_required
    if is_restricted and not placement.nodes_for(NEW_MEMBER, full := zones.full_zones(view)):
        return (
            f"zoneSpread is Required, and no node outside {' and '.join(sorted(full))} is eligible"
        )
    return ""


def _health_obstacle(view: View) -> str:
    """The members on drained nodes are exempt, because they may have been evicted already."""
    for peer in view.configuration.members:
        pod = view.observed.pod(peer.id)
        is_serving = pod is not None and pod.is_in_service and view.healthy(peer.id)
        if view.replacements.get(peer.id) != NODE_DRAIN and not is_serving:
            return f"member {peer.id} is not healthy"
    if len(view.configuration.members) != view.desired.spec.replicas:
        return "the cluster is being scaled"
    return ""


def _abandoned_ages_s(view: View) -> list[float]:
    """Return the time since the creation of each abandoned successor of the last 24 hours."""
    pvcs = view.observed.inventory.pvcs
    abandoned = removals.unscheduled_successors(view.observed) | {
        p.member_id: p.created for p in pvcs if p.is_for_drain and p.quarantined and not p.nonce
    }
    return [age_s for each in abandoned.values() if (age_s := view.now - each) < removals.DAY_S]


def _rate_obstacle(view: View) -> str:
    if (count := len(_abandoned_ages_s(view))) >= membership.ATTEMPTS_PER_DAY_MAX:
        return f"{count} successors were abandoned in the last 24 hours"
    pvcs = view.observed.inventory.pvcs
    unscheduled = removals.unscheduled_successors(view.observed)
    began = unscheduled | {p.member_id: p.created for p in pvcs if p.replaces or p.is_for_drain}
    return membership.rate_limit_blocker(view, began.values())
