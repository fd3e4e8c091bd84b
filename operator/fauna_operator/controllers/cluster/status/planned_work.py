"""The evidence that distinguishes planned work and a missed observation from a fault.

It comes from the members, their pods and the records of the work. It does not depend on the step
that the planner has chosen, because any routine step can interrupt the work.
"""

from collections.abc import Sequence

from fauna_operator.controllers.cluster.status.effects import effect_of
from fauna_operator.controllers.cluster.volumes import emptied_members
from fauna_operator.model import Blocked, Desired, Observed
from fauna_operator.model.api.cluster.internal_records import JoinedMembers
from fauna_operator.model.api.cluster.status import MemberStatus, internal
from fauna_operator.model.api.units import epoch
from fauna_operator.model.conditions import find_condition, has_quorum
from fauna_operator.model.enums import ConditionType, OperationType, Reason, RestorePhase
from fauna_operator.model.problems import PERSISTENT_REASONS

ELECTION_S_MAX = 15.0  # a longer period without a leader is an outage, not an election
DELETION_S_MAX = 60.0  # a restore that takes longer than this to delete the next pod is stuck
START_S_MAX = 300.0  # members that take longer to start than this have an outage


def has_missed_leader(observed: Observed) -> bool:
    """Return whether the leader's status is briefly missing, without any other sign of a fault."""
    if observed.unconfirmed_s is None or observed.unconfirmed_s >= ELECTION_S_MAX:
        return False
    status = observed.status
    reason = find_condition(status, ConditionType.AVAILABLE).get("reason")
    if not has_quorum(status) and reason != Reason.RESTORING:
        return False
    if emptied_members(observed) or observed.members_without_state:
        return False
    operation = status.get("operation") or {}
    leaving = (
        operation.get("member") if operation.get("type") == OperationType.REMOVE_MEMBER else ""
    )
    staying = [each for each in status.get("members") or () if each["name"] != leaving]
    is_running = any(pod.phase == "Running" and not pod.deleting for pod in observed.inventory.pods)
    return is_running and not any(_has_stopped_serving(observed, each) for each in staying)


def _has_stopped_serving(observed: Observed, member: MemberStatus) -> bool:
    if not member.get("ready"):
        return False
    pod = observed.pod(int(member["memberID"]))
    if pod is None or not pod.is_in_service:
        return True
    response = observed.responses.get(pod.member_id)
    return response is not None and response.serving == "no_leader"


def restore_downtime(desired: Desired, observed: Observed) -> str:
    """Describe the restore that explains the lack of a leader, or return "" if none does."""
    identity = observed.status_identity
    if identity is not None and (origin := identity.pending_restore) is not None:
        is_starting = _is_starting(observed, origin.member)
        return f"incarnation {identity.incarnation} is starting" if is_starting else ""
    name = stopping_restore(desired, observed)
    verb = "has stopped" if _has_deleted_all_pods(observed) else "is stopping"
    return name and f"the operator {verb} the members for the FaunaRestore {name}"


def stopping_restore(desired: Desired, observed: Observed) -> str:
    """Return the name of the FaunaRestore that is stopping or has stopped all members, or "".

    A restore that has run nothing for `START_S_MAX` is stuck, and no longer explains anything.
    """
    if observed.podless_s >= START_S_MAX:
        return ""
    has_deleted_all = _has_deleted_all_pods(observed)
    for request in observed.restore_requests:
        if request.status.phase == RestorePhase.FENCING:
            is_stopping = has_deleted_all or _can_delete_pods(desired, observed)
        else:
            is_stopping = has_deleted_all and request.status.phase == RestorePhase.RESTORING
        if is_stopping and not request.from_survivor:
            return request.name
    return ""


def _has_deleted_all_pods(observed: Observed) -> bool:
    return all(pod.deleting for pod in observed.inventory.pods)


def _can_delete_pods(desired: Desired, observed: Observed) -> bool:
    """Return whether a restore is about to delete the remaining pods, which can take two steps.

    It deletes none while a node is unreachable, so that the other members keep serving.
    """
    pods = observed.inventory.pods
    refused = {each.deleted for each in observed.refusals.values()}
    is_refused = any(pod.uid in refused and not pod.deleting for pod in pods)
    if desired.spec.paused or is_refused or observed.fencing_s >= DELETION_S_MAX:
        return False
    return all(observed.node_is_ready(pod) or observed.node_is_gone(pod) for pod in pods)


def _is_starting(observed: Observed, member_id: int) -> bool:
    """Return whether the first member of an incarnation can still become its leader in time."""
    pod = observed.pod(member_id)
    if pod is None:
        can_start = observed.pvc(member_id) is not None and not observed.refusals
        return can_start and observed.podless_s < START_S_MAX
    if pod.problem is not None and pod.problem.reason in PERSISTENT_REASONS:
        return False
    return (
        observed.unready_s.get(pod.uid, 0.0) < START_S_MAX
        and observed.ready_s.get(pod.uid, 0.0) < ELECTION_S_MAX
    )


def joined_members(desired: Desired, observed: Observed) -> JoinedMembers:
    """Return `status.internal.joined`. A restore starts the counts again."""
    spec = desired.spec
    leader = observed.leader
    recorded = internal(observed.status).get("joined") or {}
    if leader is None or leader.configuration is None:
        return recorded
    if not leader.open:
        recorded = {}
    elif not recorded:  # a lost status must not hide the loss of a member
        recorded = {"voters": spec.voters, "readReplicas": spec.read_replicas}
    voters = max(recorded.get("voters", 0), len(leader.configuration.voters))
    if voters < spec.voters:  # the read replicas are the first to be promoted
        return {"voters": voters, "readReplicas": 0}
    pods = (observed.pod(peer.id) for peer in leader.configuration.learners)
    serving = sum(pod is not None and pod.is_in_service for pod in pods)
    read_replicas = max(recorded.get("readReplicas", 0), serving)
    return {"voters": spec.voters, "readReplicas": min(read_replicas, spec.read_replicas)}


def can_grow(observed: Observed, blocked: Sequence[Blocked], now: float) -> bool:
    """Return whether nothing keeps new members from joining. One failed reconcile does not."""
    reasons = {each.reason for each in blocked}
    since = find_condition(observed.status, ConditionType.READY, "False").get("lastTransitionTime")
    if not since or now - epoch(since) < START_S_MAX:
        reasons.discard(Reason.RECONCILE_FAILED)
    return not (
        any(effect_of(reason).halts for reason in reasons)
        or any(each.final and not effect_of(each.reason).progress for each in blocked)
        or any(pod.unschedulable for pod in observed.inventory.pods)
        or any(seconds >= START_S_MAX for seconds in observed.learner_stalled_s.values())
    )
