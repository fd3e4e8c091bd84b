"""The spread of the voters over zones, such that no zone holds a majority of them.

The scheduler's own constraint counts pods, among them read replicas and the members that are about
to leave. The operator therefore rules out the full zones for the pod of each future voter, and
checks the zone of a learner again before it promotes it.

With `zoneSpread: Preferred`, the restriction ends if the scheduler finds no node: the member's PVC
is annotated, and its pod is created again. A planned operation first gives an autoscaler
`AUTOSCALER_S_MAX` to add a node. A repair rules a zone out only while another one has room.
"""

from collections import Counter

from fauna_operator.controllers.cluster.drains import NODE_DRAIN
from fauna_operator.controllers.cluster.placement import NEW_MEMBER
from fauna_operator.controllers.cluster.plan import roster
from fauna_operator.controllers.cluster.plan.member_loss import lost_voters
from fauna_operator.controllers.cluster.plan.scheduling import is_new
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.model import Action, Annotate, Delete, Pod
from fauna_operator.model.names import ANY_ZONE, NO_NODE_ADDED

NO_ROOM_S_MIN = 5.0  # The scheduler's first verdict can precede its knowledge of the PVC.
TERMINATION_S_MAX = 60.0  # the wait for the node of a member that is stopping
AUTOSCALER_S_MAX = 300.0  # long enough for an autoscaler to add a node


def avoided_zones(view: View) -> dict[int, tuple[str, ...]]:
    """Return the zones to rule out for each present or future voter that needs a node.

    Members that start together share out the free places, so that no choice of the scheduler
    overfills a zone. A member is absent if the spread puts no demand on it.
    """
    if not view.placement.wants_spread:
        return {}
    placed, unplaced = _future_voters(view)
    if not unplaced or not view.placement.has_three_zones:
        return {}
    avoided = _share_out(view, placed, unplaced)
    voters = roster.voter_ids(view) if view.observed.configuration is not None else []
    if len(voters) >= view.desired.spec.voters:
        return avoided
    # During a scale-up, no place is kept from a voter for a member that may join later.
    own = _share_out(view, *([e for e in ids if e in voters] for ids in (placed, unplaced)))
    return {key: zones for key, zones in avoided.items() if key not in voters} | own


def _share_out(view: View, placed: list[int], unplaced: list[int]) -> dict[int, tuple[str, ...]]:
    placement = view.placement
    counts = placement.counts(placed)
    room = Counter(map(placement.zone_of, placement.nodes_for(NEW_MEMBER)))
    places = sorted(
        (room[zone] <= (taken - counts[zone] if placement.is_exclusive else 0), taken, zone)
        for zone in placement.all_zones
        for taken in range(counts[zone], placement.share)
    )
    avoided = {}
    for position, member_id in enumerate(unplaced):
        own = places[position :: len(unplaced)]
        zones = {*placement.all_zones, *counts} - {zone for _, _, zone in own}
        has_room = not _found_no_room(view, member_id) and placement.nodes_for(member_id, zones)
        if has_room or placement.is_spread_required or _awaits_autoscaler(view, member_id):
            avoided[member_id] = tuple(sorted(zones))
    return avoided


def _awaits_autoscaler(view: View, member_id: int) -> bool:
    """Return whether a member keeps to its zones although none of them has room yet."""
    return is_new(view, member_id) and not has_given_up(view, member_id) and _is_planned(view)


def _is_planned(view: View) -> bool:
    """Return False while new voters are needed for a restore, or in place of a failed voter."""
    leader = view.observed.leader
    if view.identity.restore_origin is not None and not (leader and leader.open):
        return False
    if leader is None:
        return not view.identity.bootstrapped
    lost = {peer.id for peer, _ in lost_voters(view)}
    leaving = set(roster.voter_ids(view)).difference(roster.staying_voters(view))
    return all(
        view.replacements.get(each) == NODE_DRAIN or (view.healthy(each) and each not in lost)
        for each in leaving
    )


def _future_voters(view: View) -> tuple[list[int], list[int]]:
    """Return the members that are to be the voters: those whose zone is settled, and the others."""
    placement = view.placement
    spec = view.desired.spec
    if view.observed.configuration is not None:
        voters = roster.staying_voters(view)
        candidates = _candidates(view)
    elif view.identity.bootstrapped and view.identity.pending_restore is None:
        return [], []  # the voters are unknown
    else:
        voters, candidates = [], list(view.member_ids)

    def is_placed(member_id: int) -> bool:
        pod = view.observed.pod(member_id)
        return bool(pod and pod.node) or not placement.can_change_zone(member_id)

    wanted = spec.voters + (placement.excess(voters) if _is_shrinking(view) else 0)
    for member_id in sorted(candidates, key=lambda each: not is_placed(each)):
        fits = placement.zone(member_id) not in placement.full_zones(filter(is_placed, voters))
        if len(voters) < wanted and (fits or not is_placed(member_id)):
            voters.append(member_id)
    return list(filter(is_placed, voters)), [each for each in voters if not is_placed(each)]


def _candidates(view: View) -> list[int]:
    """Return the members that the operation in progress may promote."""
    voters = roster.voter_ids(view)
    if len(voters) != view.desired.spec.voters:
        return [each for each in view.member_ids if each not in voters]
    learner = (roster.replacement_learner(view) if lost_voters(view) else None) or view.successor
    if learner is not None:
        return [learner.id]
    # During a scale-up, the replacement of a lost voter gets its pod before it joins.
    pvcs = map(view.observed.pvc, view.joining_member_ids)
    return [pvc.member_id for pvc in pvcs if pvc is not None and pvc.replaces]


def _is_shrinking(view: View) -> bool:
    configuration = view.observed.configuration
    return configuration is not None and len(configuration.voters) > view.desired.spec.voters


def full_zones(view: View) -> set[str]:
    """Return the zones in which one more voter would be a majority after the operation."""
    if not view.placement.wants_spread:
        return set()
    return view.placement.full_zones(roster.staying_voters(view))


def is_in_full_zone(view: View, member_id: int) -> bool:
    """Return whether a learner's promotion would leave a majority in its zone."""
    return view.placement.zone(member_id) in full_zones(view) and view.placement.has_three_zones


def is_misplaced(view: View, member_id: int) -> bool:
    """Return whether a learner must not be promoted, because a voter belongs in another zone."""
    pod = view.observed.pod(member_id)
    # Something has overridden the restriction, and would do so for the next member too.
    is_forced = pod is not None and view.placement.zone(member_id) in pod.avoided_zones
    return is_in_full_zone(view, member_id) and not is_forced and _can_use_other_zone(view)


def lacks_voter(view: View) -> bool:
    """Return whether the surplus voters must wait for one more, to keep the others spread."""
    placement = view.placement
    if not _is_shrinking(view) or not placement.excess(roster.staying_voters(view)):
        return False
    learners = [peer.id for peer in view.configuration.learners]
    has_candidate = not set(placement.counts(learners)) <= full_zones(view)
    return placement.has_three_zones and (has_candidate or _can_use_other_zone(view))


def has_given_up(view: View, member_id: int) -> bool:
    """Return whether the scheduler has found no node for a member outside the full zones."""
    pvc = view.observed.pvc(member_id)
    return pvc is not None and (pvc.any_zone or pvc.no_node_added == view.target_hash)


def _found_no_room(view: View, member_id: int) -> bool:
    """Return whether the scheduler has rejected nodes that `Placement` admits for a member."""
    pvc = view.observed.pvc(member_id)
    return pvc is not None and pvc.any_zone


def _can_use_other_zone(view: View) -> bool:
    """Return whether a new member would get a node outside the full zones, or must wait for one."""
    placement = view.placement
    if placement.is_spread_required:
        return True
    if any(_found_no_room(view, each) for each in view.member_ids):
        return False
    may_wait = _is_planned(view) and not any(has_given_up(view, each) for each in view.member_ids)
    return may_wait or bool(placement.nodes_for(NEW_MEMBER, full_zones(view)))


def redirect_pending_pods(view: View) -> Outcome:
    """Delete an unschedulable pod whose zones are outdated, or give up a preferred zone."""
    pods = view.observed.inventory.pods
    pending = [pod for pod in pods if pod.avoided_zones and pod.unschedulable and not pod.deleting]
    avoided = avoided_zones(view) if pending else {}
    actions: list[Action] = []
    for pod in pending:
        pvc = view.observed.pvc(pod.member_id)
        if pvc is None or view.holds_deleted_pvc(pod):
            continue
        if not set(pod.avoided_zones) <= set(avoided.get(pod.member_id, ())):
            why = "unschedulable, and may now use other zones"
            actions.append(Delete("Pod", pod.name, pod.uid, pod.resource_version, why))
        elif not view.placement.is_spread_required and _has_waited(view, pod):
            target = ("PersistentVolumeClaim", pvc.name, pvc.uid, pvc.resource_version)
            # If no node was in sight, one that appears later makes the zone binding again.
            has_nodes = view.placement.nodes_for(pod.member_id, avoided[pod.member_id])
            evidence = {ANY_ZONE: "true"} if has_nodes else {NO_NODE_ADDED: view.target_hash}
            actions.append(Annotate(*target, {**evidence}, why="no room in other zones"))
    return Outcome(tuple(actions)) if actions else NOTHING


def _has_waited(view: View, pod: Pod) -> bool:
    stopping = (each for each in view.observed.inventory.pods if each.deleting)
    frees_node = any(each.node and view.observed.node_is_ready(each) for each in stopping)
    limit_s = TERMINATION_S_MAX if frees_node else NO_ROOM_S_MIN
    if _awaits_autoscaler(view, pod.member_id):
        limit_s = AUTOSCALER_S_MAX
    return view.observed.unready_s.get(pod.uid, 0.0) >= limit_s


def explain_pending(view: View, member_id: int) -> str:
    """Return the cause and the remedy for an unschedulable member, or "" if neither is known."""
    pod = view.observed.pod(member_id)
    if pod is None or not pod.unschedulable:
        return ""
    is_required = view.placement.is_spread_required
    avoided = pod.avoided_zones if is_required or _awaits_autoscaler(view, member_id) else ()
    shortage = view.placement.shortage(member_id, avoided)
    clauses = [f"no node fits, because {shortage}"] if shortage else []
    if avoided and not is_required:
        clauses.append(
            f"it waits up to {AUTOSCALER_S_MAX / 60:.0f} minutes for a node outside "
            f"{' and '.join(avoided)}, which an autoscaler can add, and then accepts any zone"
        )
    elif avoided:
        fits_full_zone = not view.placement.shortage(member_id)
        alternative = " or set spec.scheduling.zoneSpread to Preferred" if fits_full_zone else ""
        clauses.append(
            f"it must not run in {' or '.join(avoided)}, where it could complete a majority of the "
            f"voters, so add a node in another zone{alternative}"
        )
    if view.moves:
        kept = ", ".join(map(view.desired.member, view.moves))
        clauses.append(
            f"the update keeps {kept} on the previous template, so add a suitable node or revert "
            "the change"
        )
    return "; ".join(clauses)
