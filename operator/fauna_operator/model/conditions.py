"""Reading and building the `status.conditions` list of a Kubernetes resource."""

from collections.abc import Iterable, Mapping
from typing import Any, Literal, cast

from fauna_operator.model.api.cluster.status import ClusterStatus
from fauna_operator.model.api.common import Condition
from fauna_operator.model.api.units import iso
from fauna_operator.model.enums import (
    AnyReason,
    ConditionStatus,
    ConditionType,
    ExternalReason,
    Reason,
)
from fauna_operator.model.enums.next_commands import COMMANDS, Subject, with_next_command
from fauna_operator.model.limits import truncated
from fauna_operator.model.objects import Object

ConditionState = tuple[ConditionStatus, AnyReason, str]  # the last is the message
ConditionStates = dict[ConditionType, ConditionState]
# The conditions of pods, Jobs and Deployments that the operator reads, besides Ready.
KubernetesCondition = Literal[
    "Complete", "ContainersReady", "Failed", "PodScheduled", "Ready", "ReplicaFailure"
]


def condition_status(is_true: bool) -> ConditionStatus:  # noqa: FBT001 - a conversion
    """Return the status of a condition whose value is known."""
    return "True" if is_true else "False"


def conditions(
    states: Mapping[ConditionType, ConditionState],
    previous: Iterable[Condition],
    generation: int,
    now: float,
) -> list[Condition]:
    """Build the condition list from `states`, which is keyed by condition type.

    A condition keeps its previous `lastTransitionTime` unless its status has changed.
    """
    previous_by_type = {entry.get("type"): entry for entry in previous}
    entries: list[Condition] = []
    for condition_type, (status, reason, message) in states.items():
        old = previous_by_type.get(condition_type, {})
        since = old.get("lastTransitionTime") if old.get("status") == status else None
        entries.append(
            {
                "type": str(condition_type),
                "status": status,
                "reason": cast("AnyReason", str(reason)),
                "message": truncated(message),
                "observedGeneration": generation,
                "lastTransitionTime": since or iso(now),
            }
        )
    return entries


def out_of(count: int, desired: int, state: str) -> str:
    """Compare a count with the desired one, which it exceeds during a replacement or a scale-down.

    >>> out_of(2, 3, "members ready"), out_of(4, 3, "members ready")
    ('2 of 3 members ready', '4 members ready (3 desired)')
    """
    if count > desired:
        return f"{count} {state} ({desired} desired)"
    return f"{count} of {desired} {state}"


def combined(state: ConditionState, *findings: tuple[AnyReason, str] | None) -> ConditionState:
    """Append further findings to the message of a condition, each with its reason.

    >>> combined(("True", "MemberDown", "3 is down"), None, ("NodeShared", "1 and 2 are on n1"))
    ('True', 'MemberDown', '3 is down; NodeShared: 1 and 2 are on n1')
    """
    status, reason, message = state
    distinct = dict.fromkeys(each for each in findings if each and each[1] not in message)
    others = [f"{name}: {text}" for name, text in distinct]
    return status, reason, "; ".join(filter(None, (message, *others)))


def readiness(
    ready: ConditionState,
    *,
    stalled: bool,
    suspended: bool = False,
    subject: Subject | None = None,
) -> ConditionStates:
    """Return the conditions from which kstatus, and therefore Flux, computes a resource's health.

    A resource that is not ready is either `Stalled`, because it needs intervention, or
    `Reconciling`. By convention, these two conditions are present only while they are true.
    With `subject`, their message names the next command if a person is needed.

    A resource that is `suspended` on purpose has only `Suspended`. kstatus would wait forever for a
    Ready that is false, and one that is true would send clients to a cluster that has stopped.
    """
    status, reason, message = ready
    if suspended:
        return {ConditionType.SUSPENDED: ("True", reason, message)}
    if status == "True":
        return {ConditionType.READY: ready}
    if subject and (stalled or reason in COMMANDS):
        message = with_next_command(subject, reason, message)
    return {
        ConditionType.READY: ready,
        ConditionType.STALLED if stalled else ConditionType.RECONCILING: ("True", reason, message),
    }


def ready_condition(status: Mapping[str, Any]) -> Condition:
    """Return the condition Ready. For a suspended resource it is false, with that reason."""
    if suspended := find_condition(status, ConditionType.SUSPENDED):
        return {**suspended, "type": ConditionType.READY, "status": "False"}
    return find_condition(status, ConditionType.READY)


def has_quorum(status: ClusterStatus) -> bool:
    """Return whether a FaunaCluster serves reads, even if it lacks the space or lease to write."""
    available = find_condition(status, ConditionType.AVAILABLE)
    is_read_only = available.get("reason") in (Reason.DISK_FULL, Reason.LEASE_EXPIRED)
    return available.get("status") == "True" or is_read_only


def is_hibernated(status: ClusterStatus) -> bool:
    """Return whether all members of a FaunaCluster have stopped for hibernation."""
    return find_condition(status, ConditionType.AVAILABLE).get("reason") == Reason.HIBERNATED


def archive_health(status: ClusterStatus) -> Condition:
    """Return the condition Recoverable of a FaunaCluster that archives its log, otherwise {}."""
    recoverable = find_condition(status, ConditionType.RECOVERABLE)
    is_archiving = (status.get("backup") or {}).get("logArchiving")
    return recoverable if is_archiving or recoverable.get("reason") == Reason.ARCHIVING else {}


def stored_conditions(status: Object) -> list[Condition]:
    """Return the conditions in the status of a resource of any kind."""
    return status.get("conditions") or []


def find_condition(
    status: Mapping[str, Any],
    condition_type: ConditionType | KubernetesCondition,
    value: ConditionStatus | None = None,
) -> Condition:
    """Return the condition of this type from a resource's status, or {} if there is none.

    If `value` is given, the condition must also have that status, such as "True".
    """
    for entry in stored_conditions(status):
        if entry.get("type") == condition_type and value in (None, entry.get("status")):
            return entry
    return {}


def stored_state(status: Mapping[str, Any], condition_type: ConditionType) -> ConditionState | None:
    """Return the state of a condition in a resource's status, or None if there is none."""
    if not (found := find_condition(status, condition_type)):
        return None
    return found["status"], found.get("reason", ExternalReason("")), found.get("message", "")


def is_ready(item: Object) -> bool:
    """Return whether the Ready condition of a pod or node is True."""
    return find_condition(item.get("status", {}), ConditionType.READY).get("status") == "True"
