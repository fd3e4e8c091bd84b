"""The conditions and the phase of a FaunaCluster, derived from an observation and its plan.

Note: Ready pods do not prove that the cluster has a quorum. Only a configuration that the leader
has confirmed with a majority does.
"""

from collections import Counter
from collections.abc import Iterable, Sequence

from fauna_operator.controllers.cluster.ca_rotation import missing_name_message
from fauna_operator.controllers.cluster.role import replaying, role_status
from fauna_operator.controllers.cluster.status.effects import effect_of, needs_intervention
from fauna_operator.controllers.cluster.status.fencing_secrets import fencing_warnings
from fauna_operator.controllers.cluster.status.operation import current_operation
from fauna_operator.controllers.cluster.status.planned_work import (
    ELECTION_S_MAX,
    START_S_MAX,
    can_grow,
    has_missed_leader,
    restore_downtime,
    stopping_restore,
)
from fauna_operator.controllers.cluster.status.progress import describe_work
from fauna_operator.controllers.cluster.status.redundancy import (
    START_REASONS,
    degraded,
    is_reachable,
    lacks_only_new_members,
    member_names,
)
from fauna_operator.controllers.cluster.status.root_secret import root_secret_ready
from fauna_operator.controllers.cluster.volumes import (
    emptied_members,
    space_shortage,
    volumes_ready,
)
from fauna_operator.model import (
    Annotate,
    Apply,
    Blocked,
    Delete,
    Desired,
    IssueCertificate,
    MemberResponse,
    Observed,
    PersistIdentity,
    Plan,
    RecordTemplate,
    ResizePvc,
    RotateCa,
    UpdateRoleChangeStatus,
)
from fauna_operator.model.actions import IMAGE_RULE, LEADER_ZONE_RULE
from fauna_operator.model.api.common import Condition
from fauna_operator.model.api.units import iso
from fauna_operator.model.conditions import (
    ConditionState,
    ConditionStates,
    combined,
    find_condition,
    out_of,
    readiness,
    stored_state,
)
from fauna_operator.model.desired import quorum
from fauna_operator.model.enums import (
    AnyReason,
    ClusterPhase,
    ConditionType,
    OperationType,
    Reason,
)
from fauna_operator.model.enums.next_commands import CLUSTER_COMMANDS, with_next_command
from fauna_operator.model.names import ADMIN_PORT, KIND
from fauna_operator.model.observed import CONTACT_MS_MAX
from fauna_operator.model.problems import PEER_POLICY_HINT, PERSISTENT_REASONS, policy_hint

HIBERNATION_REASONS = (Reason.HIBERNATING, Reason.HIBERNATED, Reason.RESUMING)
# The reason of the Reconciling condition for each type of `status.operation`.
OPERATION_REASONS = {
    OperationType.ADD_MEMBER: Reason.SCALING,
    OperationType.BOOTSTRAP: Reason.BOOTSTRAPPING,
    OperationType.REMOVE_MEMBER: Reason.SCALING,
    OperationType.REPLACE_MEMBER: Reason.REPLACING,
    OperationType.ROLLOUT: Reason.UPDATING,
}
# The phase of a cluster that is not available, by the reason of Available. Any other is an outage.
UNAVAILABLE_PHASES: dict[AnyReason, ClusterPhase] = {
    Reason.BOOTSTRAPPING: ClusterPhase.STARTING,
    Reason.RESUMING: ClusterPhase.STARTING,
    Reason.RESTORING: ClusterPhase.RESTORING,
    Reason.RESTARTING: ClusterPhase.UPDATING,
    Reason.DISK_FULL: ClusterPhase.READ_ONLY,
    Reason.LEASE_EXPIRED: ClusterPhase.READ_ONLY,
    Reason.HIBERNATING: ClusterPhase.STOPPING,
    Reason.HIBERNATED: ClusterPhase.HIBERNATED,
    Reason.UNOBSERVED: ClusterPhase.UNKNOWN,
}
UPDATE_REASONS = (Reason.SCALING, Reason.UPDATING, Reason.REPLACING)
# The actions that disturb no member. So does the deletion of an object other than a pod.
MAINTENANCE = (
    Annotate,
    Apply,
    IssueCertificate,
    PersistIdentity,
    RecordTemplate,
    ResizePvc,
    RotateCa,
    UpdateRoleChangeStatus,
)


def condition_states(
    desired: Desired, observed: Observed, plan: Plan, blocked: Sequence[Blocked], now: float
) -> ConditionStates:
    """Return the state of each condition that the cluster controller owns, by condition type."""
    operation_type = current_operation(desired, observed, plan, now).get("type")
    operation = OPERATION_REASONS.get(operation_type) if operation_type else None
    if operation == Reason.BOOTSTRAPPING and _is_restored(observed):
        operation = Reason.RESTORING
    available = _hibernation(desired, observed, plan) or _available(desired, observed)
    ready = _with_problems(_ready(desired, observed, plan, blocked, available), observed)
    # An operation continues through routine steps, and through an election but not an outage.
    is_electing = plan.rule == "require_leader" and (
        available[0] == "True" or available[1] == Reason.RESTARTING
    )
    routine = (
        (operation or Reason.RECONCILING) if plan.actions else operation if is_electing else None
    )
    if available[1] in (Reason.RESTORING, Reason.RESUMING):
        routine = Reason(available[1])
    elif routine in (None, Reason.RECONCILING):
        routine = _awaiting_pods(observed) or routine
    is_stalled = needs_intervention(ready[1])
    if is_stalled or (ready[1] in CLUSTER_COMMANDS and not is_electing):
        ready = _advised(desired, ready)
    if available[1] == Reason.QUORUM_LOST != ready[1]:  # another problem must not hide the remedy
        available = _advised(desired, available)
    is_suspended = desired.spec.paused or ready[1] == Reason.HIBERNATED
    is_stuck = available[1] == Reason.UNREACHABLE and observed.podless_s >= START_S_MAX
    is_working = not (
        is_stalled or is_suspended or is_stuck or (ready[0] == "True" and plan.actions)
    )
    activity = _activity(plan, blocked, observed, operation, routine) if is_working else None
    is_growing = (
        is_working
        and lacks_only_new_members(desired, observed)
        and can_grow(observed, blocked, now)
    )
    work = _planned_work(desired, observed, available[1], activity, is_growing=is_growing)
    states: ConditionStates = {
        ConditionType.AVAILABLE: available,
        **readiness(ready, stalled=is_stalled, suspended=is_suspended),
        ConditionType.DEGRADED: degraded(
            desired, observed, blocked, available[1], work, drain_obstacle=plan.drain_obstacle
        ),
        ConditionType.CREDENTIALS_READY: _credentials_ready(desired, observed, blocked, now),
        ConditionType.VOLUMES_READY: volumes_ready(desired, observed),
    }
    if ConditionType.RECONCILING in states and activity and activity != Reason.RECONCILING:
        states[ConditionType.RECONCILING] = "True", activity, ready[2]
    if role_status(desired, observed).standby is not None:
        states[ConditionType.REPLAYING] = replaying(desired, observed)
    for kind in (
        ConditionType.CREDENTIALS_READY,
        ConditionType.VOLUMES_READY,
        ConditionType.REPLAYING,
    ):
        if kind in states and states[kind][0] == "False" and states[kind][1] in CLUSTER_COMMANDS:
            states[kind] = _advised(desired, states[kind])
    return states


def _planned_work(
    desired: Desired,
    observed: Observed,
    availability: AnyReason,
    activity: Reason | None,
    *,
    is_growing: bool,
) -> AnyReason | None:
    """Return the planned work that explains missing members, or None if none does."""
    if stopping_restore(desired, observed):
        return Reason.RESTORING
    if availability == Reason.RESTORING and not is_growing:
        return None
    if availability in START_REASONS:
        return availability
    was_degraded = find_condition(observed.status, ConditionType.DEGRADED, "True")
    if activity == Reason.RESUMING and not (was_degraded or observed.members_without_state):
        return activity  # a majority has resumed, and the other pods are still starting
    return Reason.SCALING if is_growing else None


def _advised(desired: Desired, state: ConditionState) -> ConditionState:
    status, reason, message = state
    subject = KIND, desired.namespace, desired.name
    return status, reason, with_next_command(subject, reason, message)


def phase(desired: Desired, states: ConditionStates) -> ClusterPhase:
    """Summarize the conditions in one word for display. Automation should read the conditions."""
    available, available_reason, _ = states[ConditionType.AVAILABLE]
    _, activity, _ = states.get(ConditionType.RECONCILING, ("False", None, ""))
    if desired.deleting:
        return ClusterPhase.STOPPING
    if desired.spec.paused:
        return ClusterPhase.PAUSED
    if activity == Reason.RESTORING:
        return ClusterPhase.RESTORING
    if available != "True":
        return UNAVAILABLE_PHASES.get(available_reason, ClusterPhase.UNAVAILABLE)
    if activity in UPDATE_REASONS:
        return ClusterPhase.UPDATING
    is_degraded = states[ConditionType.DEGRADED][0] == "True"
    return ClusterPhase.DEGRADED if is_degraded else ClusterPhase.RUNNING


def _hibernation(desired: Desired, observed: Observed, plan: Plan) -> ConditionState | None:
    """Return the Available condition of a cluster that is stopped on purpose, otherwise None."""
    inventory = observed.inventory
    identity = observed.status_identity
    if desired.spec.hibernated and not observed.member_pods and not inventory.predecessor_pods:
        return "False", Reason.HIBERNATED, "the members are stopped and their volumes are kept"
    if plan.rule == "hibernate":
        return "False", Reason.HIBERNATING, "the members are stopping"
    previous = find_condition(observed.status, ConditionType.AVAILABLE)
    was_stopped = previous.get("reason") in HIBERNATION_REASONS
    has_data = identity is not None and identity.bootstrapped
    if was_stopped and has_data and not observed.leader and observed.leaderless_s < START_S_MAX:
        return "False", Reason.RESUMING, "the members are starting after hibernation"
    return None


def _available(desired: Desired, observed: Observed) -> ConditionState:
    """Report whether a majority has confirmed a leader and the cluster accepts writes."""
    leader = observed.leader
    config = observed.configuration
    if leader is not None and config is not None:
        voters = len(config.voters)
        if not leader.open:
            joined = out_of(voters, desired.spec.voters, "voters have joined")
            return "False", _start_reason(observed), joined
        if refusal := _writes_refused(desired, observed, leader):
            return refusal
        if down := [peer.id for peer in config.voters if not is_reachable(observed, peer.id)]:
            return (
                "True",
                Reason.QUORUM_DEGRADED,
                f"the leader cannot reach {member_names(desired, down)}",
            )
        return "True", Reason.QUORUM_HEALTHY, f"all {voters} voters are in contact with the leader"
    if not desired.spec.paused and (downtime := restore_downtime(desired, observed)):
        return "False", Reason.RESTORING, downtime
    return _starting(desired, observed) or _available_without_leader(desired, observed)


def _writes_refused(
    desired: Desired, observed: Observed, leader: MemberResponse
) -> ConditionState | None:
    """Return the Available condition of a primary that serves only reads, otherwise None."""
    if leader.writes not in ("all", None):
        refused = "all writes" if leader.writes == "none" else "writes other than deletions"
        _, cause = space_shortage(desired, observed) or ("", "a majority has no disk space")
        return "False", Reason.DISK_FULL, f"{refused} are refused: {cause}"
    if leader.standby is None and leader.fencing and leader.fencing.obstacle == "lease_expired":
        why = "writes are refused, because the leader has no lease from the fencing record"
        return "False", Reason.LEASE_EXPIRED, why
    return None


def _starting(desired: Desired, observed: Observed) -> ConditionState | None:
    """Return the Available condition of a cluster that is starting as planned, otherwise None."""
    identity = observed.status_identity
    if identity is None or not identity.bootstrapped:
        return "False", Reason.BOOTSTRAPPING, _bootstrap_message(desired, observed)
    if any(seconds >= START_S_MAX for seconds in observed.unready_s.values()):
        return None
    previous = find_condition(observed.status, ConditionType.AVAILABLE)
    # A restored cluster is bootstrapped before its first pod exists.
    if previous.get("reason") == Reason.BOOTSTRAPPING:
        is_due = any(seconds >= ELECTION_S_MAX for seconds in observed.ready_s.values())
        return None if is_due else ("False", _start_reason(observed), "the members are starting")
    if _restarts_only_voter(observed, previous):
        return "False", Reason.RESTARTING, "a rolling update is restarting the only voter"
    return None


def _restarts_only_voter(observed: Observed, available: Condition) -> bool:
    """Return whether a rollout that has not failed explains the lack of a leader."""
    status = observed.status
    operation = observed.status.get("operation") or {}
    problems = {pod.problem.reason for pod in observed.inventory.pods if pod.problem}
    if operation.get("type") != OperationType.ROLLOUT or operation.get("blockedBy"):
        return False
    if problems & PERSISTENT_REASONS or observed.leaderless_s >= START_S_MAX:
        return False
    stops_leader = available.get("status") == "True" and operation.get("member") == status.get(
        "leader"
    )
    return status.get("voters") == 1 and (
        stops_leader or available.get("reason") == Reason.RESTARTING
    )


def _start_reason(observed: Observed) -> Reason:
    return Reason.RESTORING if _is_restored(observed) else Reason.BOOTSTRAPPING


def _is_restored(observed: Observed) -> bool:
    """Return whether the current incarnation started from a backup, a survivor or a copy."""
    identity = observed.status_identity
    return identity is not None and identity.restore_origin is not None


def _bootstrap_message(desired: Desired, observed: Observed) -> str:
    """Distinguish a new cluster from one that is being created over existing data."""
    for pvc in observed.inventory.pvcs:
        holds_data = pvc.identity is not None and pvc.identity.bootstrapped
        if not pvc.quarantined and (holds_data or pvc.copied or pvc.cluster_uid != desired.uid):
            return "the cluster has not started from its existing volumes yet"
    return "the cluster has not been bootstrapped yet"


def _available_without_leader(desired: Desired, observed: Observed) -> ConditionState:
    """Report the cause of an outage, but keep the previous state while an election can succeed."""
    previous = stored_state(observed.status, ConditionType.AVAILABLE)
    elapsed_s = observed.since_leader_s
    voters = int(observed.status.get("voters", desired.spec.voters))
    members = {key for key, response in observed.responses.items() if response.state == "member"}
    members -= set(emptied_members(observed))
    running = members | {pod.member_id for pod in observed.inventory.pods if pod.ready}
    electing = elapsed_s is not None and elapsed_s < ELECTION_S_MAX
    if previous and (has_missed_leader(observed) or (electing and len(running) >= quorum(voters))):
        return previous
    if previous and previous[0] == "True" and (leader_id := _silent_leader(observed, voters)):
        message = (
            f"the leader {desired.member(leader_id)} has not reported to the operator in time and"
            " may be overloaded, but a majority of the voters is in contact with it"
        )
        return "True", Reason.QUORUM_DEGRADED, message
    if not observed.responses:
        hint = policy_hint("the operator", ADMIN_PORT)
        if observed.podless_s >= START_S_MAX:
            hint = "none has a pod, and the condition Ready has the cause"
        return "False", Reason.UNREACHABLE, f"the operator cannot reach any member; {hint}"
    if damage := _damage_without_leader(desired, observed, members):
        return "False", Reason.QUORUM_LOST, damage
    if len(members) < quorum(voters):
        message = f"{len(members)} of {voters} voters respond; a quorum requires {quorum(voters)}"
        return "False", Reason.QUORUM_LOST, message
    message = f"members respond, but none of them can reach a majority; {PEER_POLICY_HINT}"
    return "False", Reason.NO_LEADER, message


def _silent_leader(observed: Observed, voters: int) -> int | None:
    """Return the ID of a leader that forms a majority with the followers that it has contacted."""
    followers = Counter(
        response.leader.id
        for response in observed.responses.values()
        if response.role == "follower"
        and response.leader is not None
        and response.leader_silent_ms is not None
        and response.leader_silent_ms <= CONTACT_MS_MAX
    )
    return next((each for each, count in followers.items() if count + 1 >= quorum(voters)), None)


def _damage_without_leader(desired: Desired, observed: Observed, members: set[int]) -> str:
    """Describe the damaged states that prevent an election among `members`, or return ""."""
    damaged = observed.members_without_state
    if damaged and members <= set(damaged):
        return (
            f"members {member_names(desired, damaged)} have damaged states, and no member with an"
            " intact one responds; bring such a member back, delete these pods so that their states"
            " are verified again, or restore a backup"
        )
    if blocking := [key for key in damaged if observed.responses[key].blocks_election]:
        return (
            f"members {member_names(desired, blocking)} have the newest log but a damaged state,"
            " so no leader can be elected; bring the previous leader back, or recover from a"
            " surviving member, which gives up the entries that it lacks"
        )
    return ""


def _ready(
    desired: Desired,
    observed: Observed,
    plan: Plan,
    blocked: Sequence[Blocked],
    available: ConditionState,
) -> ConditionState:
    lacks_only_leader = all(blocker.reason == Reason.NO_LEADER for blocker in blocked)
    is_unconfirmed = lacks_only_leader and available[0] == "True" and has_missed_leader(observed)
    if is_unconfirmed and _stays_ready(desired, observed, plan):
        return "True", Reason.ALL_MEMBERS_READY, ""
    for blocker in blocked:
        if blocker.reason != Reason.NO_LEADER or available[0] == "True":
            hint = "; an election may be in progress" if blocker.reason == Reason.NO_LEADER else ""
            return "False", blocker.reason, blocker.message + hint
        # Available has the more specific reason for a missing leader.
        available = "False", available[1], f"{available[2]}; {blocker.message}"
        break
    if available[0] != "True":
        return "False", available[1], available[2]
    if plan.actions and not _stays_ready(desired, observed, plan):
        return "False", Reason.RECONCILING, describe_work(desired, plan)
    return _pods_ready(desired, observed)


def _pods_ready(desired: Desired, observed: Observed) -> ConditionState:
    # Only current members count, because the pod of a removed member may be stuck terminating.
    members = observed.configuration.members if observed.configuration else ()
    pods = [pod for peer in members if (pod := observed.pod(peer.id)) is not None]
    unready = [pod.name for pod in pods if not pod.is_in_service]
    if unready:
        return "False", Reason.MEMBERS_NOT_READY, f"pods not ready: {', '.join(unready)}"
    if len(pods) < desired.spec.replicas:
        return "False", Reason.MEMBERS_NOT_READY, "a member pod is missing"
    return "True", Reason.ALL_MEMBERS_READY, ""


def _stays_ready(desired: Desired, observed: Observed, plan: Plan) -> bool:
    """Return whether a cluster that has already reached its spec only gets routine maintenance."""
    previous = find_condition(observed.status, ConditionType.READY, "True")
    if plan.rule == LEADER_ZONE_RULE:
        return bool(previous)
    is_routine = plan.rule == IMAGE_RULE or all(
        action.kind != "Pod" if isinstance(action, Delete) else isinstance(action, MAINTENANCE)
        for action in plan.actions
    )
    return previous.get("observedGeneration") == desired.generation and is_routine


def _with_problems(ready: ConditionState, observed: Observed) -> ConditionState:
    """Put the pods and Jobs that are not running at the start of a false Ready condition."""
    status, reason, message = ready
    pods = sorted(observed.inventory.pods, key=lambda pod: pod.member_id)
    problems = [pod.problem for pod in pods if pod.problem]
    problems += [job.problem for job in observed.jobs if job.problem]
    if status == "True" or not problems:
        return ready
    if effect_of(reason).awaits_pod:
        worst = min(problems, key=lambda problem: problem.reason not in PERSISTENT_REASONS)
        return status, worst.reason, "; ".join(map(str, problems))
    unmentioned = [str(problem) for problem in problems if str(problem) not in message]
    return status, reason, "; ".join([*unmentioned, message])


def _awaiting_pods(observed: Observed) -> Reason | None:
    """Return the work that has taken its last step, if its pods are still starting in time."""
    previous = find_condition(observed.status, ConditionType.RECONCILING).get("reason")
    is_starting = max(observed.unready_s.values(), default=START_S_MAX) < START_S_MAX
    starts_pods = (Reason.RESUMING, Reason.SCALING, Reason.UPDATING)
    return next((reason for reason in starts_pods if is_starting and reason == previous), None)


def _activity(
    plan: Plan,
    blocked: Iterable[Blocked],
    observed: Observed,
    operation: Reason | None,
    routine: Reason | None,
) -> Reason | None:
    """Return the work that is making progress, or None if there is none.

    `operation` is the reason for the operation in progress, if there is one. `routine` is the
    result if nothing more specific applies.
    """
    effects = [effect_of(blocker.reason) for blocker in blocked]
    if awaited := next((effect.progress for effect in effects if effect.progress), None):
        is_replacing = Reason.REPLACING in (operation, plan.progress_reason)
        return Reason.REPLACING if awaited == Reason.SCALING and is_replacing else awaited
    if plan.actions and plan.progress_reason:  # one operation proceeds even if another is halted
        is_step = plan.progress_reason in OPERATION_REASONS.values()
        return operation if operation and is_step else plan.progress_reason
    is_halted = any(effect.halts for effect in effects)
    return None if is_halted or any(p.unschedulable for p in observed.inventory.pods) else routine


def _credentials_ready(
    desired: Desired, observed: Observed, blocked: Iterable[Blocked], now: float
) -> ConditionState:
    """Report whether the certificates, the root secret and the fencing Secrets are usable."""
    root_secret = root_secret_ready(desired, observed)
    problem = _tls_problem(observed, blocked, now)
    warnings = list(fencing_warnings(desired, observed))
    if warnings and root_secret[0] == "True":
        problem = problem or warnings[0]
    if observed.inventory.lacks_service_name:  # not a fault, because no public CA signs that name
        warnings.append((Reason.SERVICE_NAME_MISSING, missing_name_message(desired.service_host)))
    return combined(("False", *problem) if problem else root_secret, root_secret[1:], *warnings)


def _tls_problem(
    observed: Observed, blocked: Iterable[Blocked], now: float
) -> tuple[AnyReason, str] | None:
    for blocker in blocked:
        if blocker.reason in (Reason.CA_SECRET_MISSING, Reason.SERVER_SECRET_UNUSABLE):
            return blocker.reason, blocker.message
    ca = observed.inventory.ca
    if ca is None:
        return Reason.CA_NOT_READY, "the CA has not been created yet"
    if now >= ca.not_after:
        return Reason.CA_EXPIRED, (
            f"the CA expired at {iso(ca.not_after)}; the operator replaces it unless the cluster "
            "is paused or hibernated, and clients must then load the new CA"
        )
    return None
