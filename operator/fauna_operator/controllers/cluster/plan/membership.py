"""Rules for Raft membership: bootstrap, scaling and the replacement of lost members.

Each reconcile makes at most one change, conditional on the configuration that it observed. Voters
are handled before read replicas. The pods of all missing members start together. The missing voters
all join as learners, and are promoted one at a time. The other learners are read replicas, which do
not vote.

Invariants:
- A lost voter is not removed before its replacement is ready. The replacement joins as a learner
  and catches up, and then one joint-consensus change swaps the two.
- A member is drained before it leaves the committed configuration, and its pod is stopped last.
  Surplus members are drained together, and removed one at a time.
- A learner that is no longer needed is removed, whatever it was added for. An operation can
  therefore be cancelled until its promotion commits.
"""

from collections.abc import Iterable, Sequence

from fauna_operator.controllers.cluster import removals
from fauna_operator.controllers.cluster.plan import roster, zones
from fauna_operator.controllers.cluster.plan.member_loss import (
    absent_voters,
    loss_reason,
    lost_voters,
)
from fauna_operator.controllers.cluster.plan.scheduling import is_new, unschedulable_reason
from fauna_operator.controllers.cluster.plan.view import NOTHING, Outcome, View
from fauna_operator.controllers.cluster.volumes import emptied_members
from fauna_operator.model import Peer
from fauna_operator.model.actions import (
    ChangeMembership,
    DrainMember,
    EnableWrites,
    InitializeCluster,
    MembershipOp,
    PersistIdentity,
    RemovalCause,
    TransferLeadership,
)
from fauna_operator.model.desired import quorum
from fauna_operator.model.enums import Reason
from fauna_operator.model.problems import PEER_POLICY_HINT

HOUR_S = 3_600.0
ATTEMPTS_PER_DAY_MAX = 3  # each abandoned learner leaves a quarantined volume behind


def bootstrap(view: View) -> Outcome:
    """Initialize the cluster on the bootstrap member that the persisted identity names."""
    identity = view.identity
    if identity.bootstrapped:
        return NOTHING
    member_id = identity.bootstrap_member_id
    if member_id not in view.observed.responses:
        why = view.observed.query_errors.get(member_id, "it has no pod yet")
        pod, reason = view.observed.pod(member_id), Reason.BOOTSTRAPPING
        if pod and pod.avoided_zones and (for_zone := zones.explain_pending(view, member_id)):
            reason, why = Reason.UNSCHEDULABLE, for_zone
        return Outcome.stop(reason, f"waiting for member {member_id}: {why}").until_scheduled(pod)
    return Outcome((InitializeCluster(member_id, identity.cluster_id, identity.incarnation),))


def require_leader(view: View) -> Outcome:
    """End planning unless a leader has reported the committed configuration."""
    if view.observed.configuration is not None:
        return NOTHING
    if emptied := emptied_members(view.observed):
        return Outcome.stop(
            Reason.VOLUME_LOST,
            f"the volumes of members {emptied} are empty and quorum is lost; restore from a "
            "backup or recover from a surviving member",
        )
    members_by_error: dict[str, list[str]] = {}
    for member_id, why in view.observed.query_errors.items():
        members_by_error.setdefault(why, []).append(str(member_id))
    errors = " and ".join(f"{', '.join(ids)} ({why})" for why, ids in members_by_error.items())
    return Outcome.stop(
        Reason.NO_LEADER,
        "no member reports a committed Raft configuration"
        + (f"; unreachable members: {errors}" if errors else ""),
    ).until_scheduled(*view.observed.inventory.pods)


def await_pending_change(view: View) -> Outcome:
    """End planning while a membership change is uncommitted."""
    if view.configuration.pending or view.configuration.voters_outgoing:
        return Outcome.stop(Reason.CHANGE_PENDING, "a membership change is being committed")
    return NOTHING


def enable_writes(view: View) -> Outcome:
    """Enable client writes once a new cluster has reached the desired number of voters."""
    leader = view.observed.leader
    voters = len(view.configuration.voters)
    if leader is None or leader.open or voters < view.desired.spec.voters:
        return NOTHING
    is_restored = bool(view.identity.restore_origin or view.desired.spec.bootstrap.source)
    return Outcome((EnableWrites(leader.member_id, voters, is_restored),))


def remove_lost_learner(view: View) -> Outcome:
    """Remove a learner whose data is lost. A later rule adds a new member if one is needed."""
    for learner in view.configuration.learners:
        why = loss_reason(view, learner)
        awaits_pvc = view.observed.pvc(learner.id) is None and not _has_replicated(view, learner)
        if not why or awaits_pvc:
            continue
        blocker = self_healing_blocker(view)
        if blocker and learner.id not in view.desired.spec.replace_members:
            return Outcome.note(
                Reason.REPLACE_BLOCKED, f"cannot replace member {learner.id} ({why}): {blocker}"
            )
        return Outcome((change(view, "remove", learner.id),))
    return NOTHING


def _has_replicated(view: View, learner: Peer) -> bool:
    progress = view.observed.progress(learner.id)
    return progress is not None and progress.match > 0


def replace_lost_voter(view: View) -> Outcome:
    """Replace one lost voter at a time, subject to the self-healing limits."""
    too_many = len(view.configuration.voters) > view.desired.spec.voters
    # With surplus voters, `scale_voters` removes the lost one.
    if not lost_voters(view) or too_many:
        return NOTHING
    replacement = roster.replacement_learner(view)
    lost, why = _voter_to_replace(view, replacement)
    earlier = (p.created for p in view.observed.inventory.pvcs if p.replaces and not p.is_for_drain)
    over_limit = "" if replacement else rate_limit_blocker(view, earlier)
    blocker = _replacement_blocker(view, lost) or over_limit
    if blocker and lost.id in view.desired.spec.replace_members:
        return NOTHING  # the limits do not apply to `replace_members`
    if blocker:
        return Outcome.note(
            Reason.REPLACE_BLOCKED, f"cannot replace member {lost.id} ({why}): {blocker}"
        )
    return add_member(view) if replacement is None else _swap_in(view, replacement, lost)


def _swap_in(view: View, replacement: Peer, lost: Peer) -> Outcome:
    """Take one step with a replacement. A preferred zone never undoes a repair that has begun."""
    pvc = view.observed.pvc(replacement.id)
    is_own = pvc is not None and pvc.replaces == lost.id
    is_zone_binding = not is_own or view.placement.is_spread_required
    if is_zone_binding and zones.is_misplaced(view, replacement.id):
        return drain_and_remove(view, [replacement.id])
    leader = view.observed.leader
    assert leader is not None, "require_leader runs first"
    candidates = [p.id for p in view.configuration.voters if p.id != lost.id and view.healthy(p.id)]
    if lost.id == leader.member_id and candidates and roster.caught_up(view, replacement):
        return transfer_leadership(view, candidates[0], "its volume is lost")
    return promote_when_ready(view, replacement, lost)


def _voter_to_replace(view: View, replacement: Peer | None) -> tuple[Peer, str]:
    """Return the lost voter that `replacement` was added for (else the first), and the reason."""
    pvc = view.observed.pvc(replacement.id) if replacement is not None else None
    intended = [entry for entry in lost_voters(view) if pvc and entry[0].id == pvc.replaces]
    return (intended or lost_voters(view))[0]


def _replacement_blocker(view: View, lost: Peer) -> str:
    """Return why a lost voter cannot be replaced now, or "" if it can."""
    voters = len(view.configuration.voters)
    others = [peer for peer in view.configuration.voters if peer.id != lost.id]
    # A voter whose PVC is terminating still has its data, and counts while it is healthy.
    healthy = sum(view.healthy(peer.id) for peer in others) + view.healthy(lost.id)
    if blocker := self_healing_blocker(view):
        return blocker
    return "" if healthy >= quorum(voters) else f"fewer than {quorum(voters)} voters are healthy"


def self_healing_blocker(view: View) -> str:
    """Return why all replacements are suspended, or "" if they are allowed."""
    if not view.desired.spec.self_healing.enabled:
        return "spec.selfHealing.enabled is false"
    return "more than half of the nodes are NotReady" if view.most_nodes_down() else ""


def rate_limit_blocker(view: View, began: Iterable[float]) -> str:
    """Return why the replacements that began at these times allow no further one now, or ""."""
    recent = [each for each in began if view.now - each < HOUR_S]
    if len(recent) >= view.desired.spec.self_healing.max_replacements_per_hour:
        return (
            f"{len(recent)} members were replaced in the last hour, which is the limit set "
            "by spec.selfHealing.maxReplacementsPerHour"
        )
    return ""


def remove_surplus_learner(view: View) -> Outcome:
    """Take one step towards removing the learners that are not needed."""
    if not (surplus := surplus_learners(view)):
        return NOTHING
    is_expendable = surplus[0] not in view.replacements and _is_intact(view)
    return drain_and_remove(view, surplus, "surplus" if is_expendable else "")


def surplus_learners(view: View) -> list[int]:
    """Return the IDs of the learners that are not needed: unhealthy ones first, then the newest."""
    spec = view.desired.spec
    configuration = view.configuration
    replacements = set[int]()
    if len(configuration.voters) <= spec.voters and spec.self_healing.enabled:
        replacement = roster.replacement_learner(view) if lost_voters(view) else None
        replacements = {replacement.id} if replacement is not None else _standby_learners(view)
    if not replacements and view.successor and len(configuration.voters) <= spec.voters:
        replacements = {view.successor.id}
    missing = max(0, spec.voters - len(configuration.voters))
    needed = spec.read_replicas + max(missing, len(replacements))
    if len(configuration.learners) <= needed:
        return []
    lacks_voter = zones.lacks_voter(view)
    awaits_voter = bool(missing) or lacks_voter
    ordered = sorted(
        configuration.learners,
        key=lambda p: (
            p.id in replacements,
            awaits_voter and not zones.is_in_full_zone(view, p.id),
            view.healthy(p.id),
            p.id not in view.replacements,
            -p.id,
        ),
    )
    surplus = [peer.id for peer in ordered[: len(ordered) - needed - lacks_voter]]
    if len(configuration.voters) > spec.voters:  # Without this evidence, it would be added again.
        return [each for each in surplus if not zones.has_given_up(view, each)]
    return surplus


def _is_intact(view: View) -> bool:
    """Return whether every member that has joined is healthy, and none is lost."""
    joined = [peer for peer in view.configuration.members if not is_new(view, peer.id)]
    return all(view.healthy(peer.id) and not loss_reason(view, peer) for peer in joined)


def _standby_learners(view: View) -> set[int]:
    """Return the learners that replace a voter which is neither known to be lost nor back.

    The evidence of a loss can lapse, for example each time that Kubernetes restarts a corrupt
    member. Removing the replacement then would discard everything that it has copied.
    """
    absent = absent_voters(view)
    pvcs = (view.observed.pvc(peer.id) for peer in view.configuration.learners)
    return {pvc.member_id for pvc in pvcs if pvc is not None and pvc.replaces in absent}


def scale_voters(view: View) -> Outcome:
    """Add or remove one voter to approach the desired count. An even count is only transitional."""
    voters = len(view.configuration.voters)
    desired_voters = view.desired.spec.voters
    if voters > desired_voters:
        return remove_surplus_voters(view)
    return _add_voter(view) if voters < desired_voters else NOTHING


def remove_surplus_voters(view: View) -> Outcome:
    """Take one step towards the desired number of voters, without a majority in one zone."""
    is_crowded = view.placement.excess(roster.staying_voters(view)) > 0
    if zones.lacks_voter(view):
        return _add_voter(view).using_node_list()
    return remove_voters(view, roster.surplus_voters(view)).using_node_list(condition=is_crowded)


def _add_voter(view: View) -> Outcome:
    """Promote a learner. One in a full zone is the last choice, or makes way for a new member."""
    spec = view.desired.spec
    learners = view.configuration.learners
    members = len(view.configuration.members)
    crowding = [peer for peer in learners if zones.is_in_full_zone(view, peer.id)]
    learner = roster.readiest(view, (peer for peer in learners if peer not in crowding))
    if crowding and (learner is None or unschedulable_reason(view, learner.id)):
        is_due = members < spec.replicas
        usable = (peer for peer in crowding if not zones.is_misplaced(view, peer.id))
        if not is_due and (last_choice := roster.readiest(view, usable)):
            return promote_when_ready(view, last_choice).using_node_list()
        if not is_due and learner is None and len(learners) > spec.read_replicas:
            return drain_and_remove(view, [max(peer.id for peer in crowding)]).using_node_list()
    if learner is None:
        return add_member(view)
    if members < spec.voters and (view.pauses_writes or not roster.caught_up(view, learner)):
        return add_member(view)  # so that the new voters copy at the same time
    return promote_when_ready(view, learner)


def scale_read_replicas(view: View) -> Outcome:
    """Add one missing read replica. Later steps do not wait for it to catch up."""
    if len(view.configuration.members) < view.desired.spec.replicas:
        return add_member(view)
    return NOTHING


def promote_when_ready(view: View, learner: Peer, lost: Peer | None = None) -> Outcome:
    """Promote a caught-up learner, swapping out `lost` if given; otherwise wait or abandon it."""
    progress = view.observed.progress(learner.id)
    if progress is not None and progress.caught_up and progress.nonce:
        if lost is None:
            return Outcome((change(view, "promote", learner.id, nonce=progress.nonce),))
        return Outcome((change(view, "swap", learner.id, nonce=progress.nonce, outgoing=lost.id),))
    if roster.stalled(view, learner):
        return _abandon_learner(view, learner)
    no_node = unschedulable_reason(view, learner.id)
    pod = view.observed.pod(learner.id)
    if why := no_node or (pod.unschedulable if pod is not None else ""):
        message = f"member {learner.id}: {zones.explain_pending(view, learner.id) or why}"
        # If it replaces no voter, later rules may run.
        report = Outcome.note if no_node and lost is None else Outcome.stop
        return report(Reason.UNSCHEDULABLE, message).until_scheduled(pod)
    behind = (
        f"{progress.lag} entries behind"
        if progress is not None
        else "not yet in contact with the leader"
    )
    failure = _snapshot_failure(view, learner)
    if not failure and learner.id in view.observed.responses and not view.in_contact(learner.id):
        failure = f"; {PEER_POLICY_HINT}"
    return Outcome.stop(Reason.CATCHING_UP, f"member {learner.id} is {behind}{failure}")


def _snapshot_failure(view: View, learner: Peer) -> str:
    """Return a clause with the reason why an attempt of the learner's snapshot failed, or ""."""
    response = view.observed.responses.get(learner.id)
    error = next((copy.error for copy in response.copies if copy.error), "") if response else ""
    return error and f", and an attempt of its snapshot has failed: {error}"


def _abandon_learner(view: View, learner: Peer) -> Outcome:
    """Remove a stalled learner, unless too many others have been abandoned in the last day."""
    pvcs = view.observed.inventory.pvcs
    recent = {c.member_id for c in pvcs if c.quarantined and view.now - c.created < removals.DAY_S}
    abandoned = len(recent - removals.removed_as_planned(view.observed))
    if abandoned < ATTEMPTS_PER_DAY_MAX:
        return Outcome((change(view, "remove", learner.id),))
    why = (
        f"member {learner.id} is not catching up, and {abandoned} other new members were "
        "quarantined in the last 24 hours"
    )
    return Outcome.note(Reason.CATCHING_UP, f"{why}; check its log for the cause")


def add_member(view: View) -> Outcome:
    """Add the lowest unused member ID as a learner, once every missing member has an ID."""
    free = view.joining_member_ids
    missing = max(1, view.desired.spec.replicas - len(view.configuration.members))
    if len(free) < missing:
        return Outcome((PersistIdentity(view.identity.with_member_ids(missing - len(free))),))
    return Outcome((change(view, "add_learner", free[0], host=view.desired.host(free[0])),))


def remove_voters(view: View, member_ids: Sequence[int]) -> Outcome:
    """Take one step towards removing voters in turn, unless the others would lack a quorum."""
    leader = view.observed.leader
    voters = view.configuration.voters
    member_id = member_ids[0]
    assert leader is not None, "require_leader runs first"
    if not view.has_quorum_without(member_id, voters_after=len(voters) - 1):
        return Outcome.stop(
            Reason.REMOVE_BLOCKED,
            f"cannot remove member {member_id}: the remaining healthy voters would not form "
            "a quorum",
        )
    staying = [peer.id for peer in voters if peer.id not in member_ids]
    if sum(map(view.healthy, staying)) < quorum(len(staying)):
        member_ids = [member_id]  # the others may have to stay, and must keep their clients
    if leader.member_id in member_ids:
        others = [p.id for p in voters if p.id not in member_ids and view.healthy(p.id)]
        new_leader = min(
            others, key=lambda each: (each in view.replacements, not view.may_lead(each))
        )
        return transfer_leadership(view, new_leader, "the leader is about to be removed")
    return drain_and_remove(view, member_ids)


def transfer_leadership(view: View, to: int, why: str) -> Outcome:
    """Make the voter `to` the leader."""
    leader = view.observed.leader
    assert leader is not None, "require_leader runs first"
    return Outcome((TransferLeadership(leader.member_id, to, why),))


def drain_and_remove(view: View, member_ids: Sequence[int], cause: RemovalCause = "") -> Outcome:
    """Drain members together, and remove the first once its clients have left."""

    def drain_state(member_id: int) -> str | None:
        response, pod = view.observed.responses.get(member_id), view.observed.pod(member_id)
        state = response.drain if response is not None else None
        return None if state == "serving" and not (pod and pod.ready) else state

    if serving := [each for each in member_ids if drain_state(each) == "serving"]:
        return Outcome(tuple(map(DrainMember, serving)))
    first = member_ids[0]
    if drain_state(first) == "draining":
        return Outcome.stop(Reason.DRAINING, f"the clients of member {first} are moving to others")
    cause = cause or ("planned" if view.healthy(first) else "")
    return Outcome((change(view, "remove", first, cause=cause),))


def change(
    view: View,
    op: MembershipOp,
    member_id: int,
    *,
    host: str = "",
    nonce: str = "",
    outgoing: int = 0,
    cause: RemovalCause = "",
) -> ChangeMembership:
    """Return a membership change that is conditional on the observed configuration."""
    leader = view.observed.leader
    assert leader is not None, "require_leader runs first"
    return ChangeMembership(
        op,
        leader.member_id,
        member_id,
        view.configuration.id,
        host=host,
        nonce=nonce,
        outgoing=outgoing,
        cause=cause,
    )
