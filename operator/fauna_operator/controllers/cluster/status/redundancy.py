"""The Degraded condition and the fault tolerance of a FaunaCluster.

Degraded is true when the cluster has lost redundancy. A cluster whose members are joining for the
first time has lost none, so a start or a scale-up that makes progress leaves it false. The reason
is the most important finding, and the message lists the others.
"""

from collections.abc import Iterable

from fauna_operator.controllers.cluster.status.drains import drain_finding
from fauna_operator.controllers.cluster.status.effects import effect_of
from fauna_operator.controllers.cluster.status.planned_work import has_missed_leader, joined_members
from fauna_operator.controllers.cluster.status.topology import (
    Finding,
    is_required,
    leader_finding,
    topology_findings,
)
from fauna_operator.controllers.cluster.volumes import members_refusing_snapshots, space_shortage
from fauna_operator.model import Blocked, Configuration, Desired, Observed
from fauna_operator.model.api.cluster.status import MemberStatus
from fauna_operator.model.api.units import seconds
from fauna_operator.model.conditions import (
    ConditionState,
    combined,
    stored_state,
)
from fauna_operator.model.desired import quorum
from fauna_operator.model.enums import AnyReason, ConditionType, Reason
from fauna_operator.model.observed import CONTACT_MS_MAX, NODE_GONE_S_MAX
from fauna_operator.model.problems import PEER_POLICY_HINT

START_REASONS = (Reason.BOOTSTRAPPING, Reason.RESTORING, Reason.RESUMING)  # of Available


def degraded(
    desired: Desired,
    observed: Observed,
    blocked: Iterable[Blocked],
    availability: AnyReason,
    work: AnyReason | None,
    *,
    drain_obstacle: str = "",
) -> ConditionState:
    """Return the Degraded condition.

    `availability` is the reason of Available. `work` is the planned work that explains why
    members are missing, or None if any shortfall is a loss. `drain_obstacle` is that of the plan.
    """
    if availability in (Reason.HIBERNATING, Reason.HIBERNATED):
        return _degraded_in_hibernation(observed)
    blocker = next((each for each in blocked if effect_of(each.reason).degrades), None)
    state: ConditionState | None = ("True", blocker.reason, blocker.message) if blocker else None
    config = observed.configuration
    if config is None and availability in START_REASONS:
        return state or ("False", availability, "")
    if has_missed_leader(observed):
        state = state or stored_state(observed.status, ConditionType.DEGRADED)
    if config is None:
        return state or ("Unknown", Reason.NO_LEADER, "the Raft configuration is unknown")
    topology = topology_findings(desired, observed, config)
    state = state or _redundancy(desired, observed, config, work, topology)
    state = with_finding(state, leader_finding(desired, observed, config))
    findings = [_quorum_risk(observed, config), *topology]
    drain = drain_finding(desired, observed, config, drain_obstacle)
    # A drain leaves the status unchanged. Only a blocked one hides the reason of a true status.
    if drain and (state[0] == "False" or drain[0] == Reason.DRAIN_BLOCKED):
        return combined((state[0], *drain), state[1:], *findings)
    return combined(state, drain, *findings)


def with_finding(state: ConditionState, finding: Finding | None) -> ConditionState:
    """Add a finding without changing the status. It becomes the reason of a healthy cluster."""
    if finding is None or finding[1] in state[2]:  # the stored state is kept during an election
        return state
    if state[1] == Reason.FULL_REDUNDANCY:
        return state[0], finding[0], "; ".join(filter(None, (finding[1], state[2])))
    return combined(state, finding)


def fault_tolerance(observed: Observed, config: Configuration) -> int:
    """Return how many more voters can fail without stopping the cluster."""
    return max(_healthy_voters(observed, config) - quorum(len(config.voters)), 0)


def is_reachable(observed: Observed, member_id: int) -> bool:
    """Return whether a member is the leader or was recently in contact with it."""
    if observed.leader is not None and observed.leader.member_id == member_id:
        return True
    progress = observed.progress(member_id)
    contact_ms = progress.last_contact_ms if progress is not None else None
    return contact_ms is not None and contact_ms <= CONTACT_MS_MAX


def member_names(desired: Desired, member_ids: Iterable[int]) -> str:
    """Return the names of members as a list for a message."""
    return ", ".join(map(desired.member, member_ids))


def members_with_volumes(observed: Observed) -> list[MemberStatus]:
    """Return the stored `status.members`, except a learner that was still waiting for its PVC."""
    entries = observed.status.get("members") or ()
    return [e for e in entries if (e.get("role"), e.get("state")) != ("Learner", "NoVolume")]


def _degraded_in_hibernation(observed: Observed) -> ConditionState:
    kept = {pvc.name for pvc in observed.inventory.pvcs if pvc.phase != "Lost"}
    members = members_with_volumes(observed)
    claims = [e.get("claimName", "") for e in members if not observed.has_left(int(e["memberID"]))]
    if lost := [name for name in claims if name not in kept]:
        return "True", Reason.VOLUME_LOST, f"the volumes of PVCs {', '.join(lost)} no longer exist"
    return "False", Reason.HIBERNATED, ""


def _redundancy(
    desired: Desired,
    observed: Observed,
    config: Configuration,
    work: AnyReason | None,
    topology: list[Finding],
) -> ConditionState:
    shortage = space_shortage(desired, observed)
    shortfall = _shortfall(desired, observed, config)
    if shortage and members_refusing_snapshots(observed):  # waiting would not restore redundancy
        return "True", *shortage
    otherwise: ConditionState = "False", Reason.FULL_REDUNDANCY, ""
    if shortfall:
        if work is None:
            return "True", *shortfall
        otherwise = "False", work, shortfall[1]
    elif topology and topology[0][0] != Reason.TOPOLOGY_UNKNOWN:
        if is_required(desired, topology[0]):
            return "True", *topology[0]
        otherwise = "False", *topology[0]
    return ("True", *shortage) if shortage else otherwise


def lacks_only_new_members(desired: Desired, observed: Observed) -> bool:
    """Return whether the members fall short of the spec only by some that it has never had."""
    config = observed.configuration
    shortfall = _shortfall(desired, observed, config) if config else None
    if not config or not shortfall or shortfall[0] in (Reason.MEMBER_DOWN, Reason.STATE_MISSING):
        return False
    joined = joined_members(desired, observed)
    learners = sum(is_reachable(observed, peer.id) for peer in config.learners)
    return len(config.voters) >= joined["voters"] and learners >= joined["readReplicas"]


def _shortfall(desired: Desired, observed: Observed, config: Configuration) -> Finding | None:
    """Return the first way in which the members fall short of the spec, or None."""
    spec = desired.spec
    voters = len(config.voters)
    learners = len(config.learners)
    voters_down = [peer.id for peer in config.voters if not is_reachable(observed, peer.id)]
    learners_down = [peer.id for peer in config.learners if not is_reachable(observed, peer.id)]
    if voters_down:
        return Reason.MEMBER_DOWN, _unreachable(desired, observed, voters_down)
    if damaged := observed.members_without_state:
        return (
            Reason.STATE_MISSING,
            f"members {member_names(desired, damaged)} are waiting for a new state from the leader",
        )
    if voters < spec.voters:
        return Reason.VOTERS_MISSING, f"{voters} of {spec.voters} voters have joined"
    if learners < spec.read_replicas:
        joined = f"{learners} of {spec.read_replicas} read replicas have joined"
        return Reason.READ_REPLICAS_MISSING, joined
    if learners - len(learners_down) < spec.read_replicas:
        return Reason.READ_REPLICA_DOWN, _unreachable(desired, observed, learners_down)
    return None


def _unreachable(desired: Desired, observed: Observed, member_ids: list[int]) -> str:
    """Name unreachable members, with the remedy for the first one whose node is NotReady."""
    message = f"the leader cannot reach {member_names(desired, member_ids)}"
    if gone := [each for each in member_ids if each in observed.node_gone_s]:
        delay = f"once it has been missing for {NODE_GONE_S_MAX:.0f} s"
        remedy = f"self-healing, if enabled, replaces the member {delay}"
        name = desired.member(gone[0])
        return f"{message}; the node of the local volume of {name} no longer exists, and {remedy}"
    failed = {node.name for node in observed.inventory.nodes or () if not node.ready}
    pods = (observed.pod(each) for each in member_ids if each not in desired.spec.replace_members)
    pod = next((pod for pod in pods if pod and pod.node in failed), None)
    if pod is None:
        is_running = any(each in observed.responses for each in member_ids)
        return f"{message}; {PEER_POLICY_HINT}" if is_running else message
    healing = desired.spec.self_healing
    after = healing.unreachable_after if healing.enabled else ""
    if after and observed.no_contact_s.get(pod.member_id, 0.0) > seconds(after):
        return f"{message}; node {pod.node} is NotReady, and the member is due to be replaced"
    wait = "until spec.selfHealing.unreachableAfter has passed" if after else "indefinitely"
    return (
        f"{message}; node {pod.node} is NotReady, and the operator waits for it {wait}. If the "
        f"node will not return, run `kubectl fauna -n {desired.namespace} member replace "
        f"{desired.name} {pod.name}`"
    )


def _healthy_voters(observed: Observed, config: Configuration) -> int:
    intact = {peer.id for peer in config.voters}.difference(observed.members_without_state)
    return sum(is_reachable(observed, member_id) for member_id in intact)


def _quorum_risk(observed: Observed, config: Configuration) -> Finding | None:
    if fault_tolerance(observed, config):
        return None
    healthy = f"{_healthy_voters(observed, config)} of {len(config.voters)} voters are healthy"
    return Reason.FAULT_TOLERANCE_ZERO, f"{healthy}, so one more failure stops the cluster"
