"""The `status.operation` field, which reports the multi-step change that is in progress.

An operation, such as adding a member or a rollout, spans many reconciles. Its type comes from the
rule that produced the plan, and its step from the plan's last action or from what blocks the plan.
The field is only informational: no rule reads it.
"""

from typing import Any

from fauna_operator.model import (
    Action,
    Annotate,
    ChangeMembership,
    Delete,
    Desired,
    DrainMember,
    EnableWrites,
    InitializeCluster,
    Observed,
    PersistIdentity,
    Plan,
    TransferLeadership,
)
from fauna_operator.model.dates import iso

Operation = dict[str, Any]

WHOLE_CLUSTER_TYPES = ("Hibernate", "Rollout")  # one operation, whichever member it has reached
MEMBERSHIP_STEPS = {
    "add_learner": "AddLearner",
    "promote": "Promote",
    "remove": "Remove",
    "swap": "Swap",
}
# Blocking reasons that identify both the type and the step of the operation.
BLOCKED_OPERATIONS = {
    "Bootstrapping": ("Bootstrap", "FirstMember"),
    "Draining": ("RemoveMember", "Drain"),
    "Hibernating": ("Hibernate", "StopPod"),
    "RemoveBlocked": ("RemoveMember", "Remove"),
    "ReplaceBlocked": ("ReplaceMember", "AddLearner"),
    "RolloutStuck": ("Rollout", "Stuck"),
    "WaitingForMember": ("Rollout", "WaitForReady"),
}
# Blocking reasons that identify only the step. The type is that of the previous operation.
BLOCKED_STEPS = {
    "CatchingUp": "CatchUp",
    "ChangePending": "Commit",
    "Retiring": "StopPod",
    "Unschedulable": "CatchUp",
}
# Normal waits that need no intervention, and so are not reported in `blockedBy`.
TRANSIENT_REASONS = (
    "Bootstrapping",
    "CatchingUp",
    "ChangePending",
    "Draining",
    "Hibernating",
    "Retiring",
    "WaitingForMember",
)


def current_operation(desired: Desired, observed: Observed, plan: Plan, now: float) -> Operation:
    """Return the operation in progress with its start time, or {} if there is none.

    Routine maintenance (labelling or recreating a pod) and periods without a leader do not end the
    previous operation.
    """
    previous: Operation = observed.status.get("operation") or {}
    current = _from_actions(desired, plan) or _from_blockers(previous, plan)
    if current is None:
        busy = plan.actions or any(b.final and b.reason != "Hibernated" for b in plan.blocked)
        return previous if busy else {}
    if previous.get("type") == "ReplaceMember" and plan.rule == "retire_members":
        current["type"] = "ReplaceMember"  # retiring the old member is its last step
    identifying_keys = ("type",) if current["type"] in WHOLE_CLUSTER_TYPES else ("type", "member")
    if all(previous.get(key) == current.get(key) for key in identifying_keys):
        current["startedAt"] = previous.get("startedAt", iso(now))
    return {"startedAt": iso(now), **current}


def _from_actions(desired: Desired, plan: Plan) -> Operation | None:
    operation_type = plan.operation_type
    if not operation_type or not plan.actions:
        return None
    step, member = _step(desired, plan.actions[-1])  # earlier actions only prepare for the last
    if not step:
        return None
    if operation_type == "AddMember" and step in ("Drain", "Remove", "Transfer"):
        operation_type = "RemoveMember"
    return {"type": operation_type, "step": step, **({"member": member} if member else {})}


def _step(desired: Desired, action: Action) -> tuple[str, str]:
    """Return the step and the member name for an action; "" if it is not reported as a step."""
    step = "", ""
    match action:
        case InitializeCluster():
            step = "Initialize", ""
        case EnableWrites():
            step = "EnableWrites", ""
        case ChangeMembership():
            step = MEMBERSHIP_STEPS[action.op], desired.member(action.member_id)
        case DrainMember():
            step = "Drain", desired.member(action.member_id)
        case TransferLeadership():
            step = "Transfer", desired.member(action.leader)
        case PersistIdentity():
            step = "AllocateMemberID", desired.member(action.identity.next_member_id - 1)
        case Delete(kind="Pod"):
            step = "StopPod", action.name
        case Annotate():
            step = "QuarantineVolume", action.name.removeprefix("data-")
    return step


def _from_blockers(previous: Operation, plan: Plan) -> Operation | None:
    for blocker in reversed(plan.blocked):  # a final blocker is always last, and takes precedence
        if blocker.reason in BLOCKED_OPERATIONS:
            operation_type, step = BLOCKED_OPERATIONS[blocker.reason]
        elif blocker.reason in BLOCKED_STEPS:
            operation_type, step = previous.get("type", "AddMember"), BLOCKED_STEPS[blocker.reason]
            if operation_type == "Rollout" and not blocker.final:
                # The rollout has finished; only a new member is still pending.
                operation_type, previous = "AddMember", {}
        else:
            continue
        if blocker.final and plan.operation_type == "ReplaceMember":
            operation_type = plan.operation_type
        operation = {"type": operation_type, "step": step}
        if previous.get("member"):
            operation["member"] = previous["member"]
        if blocker.reason not in TRANSIENT_REASONS:
            operation["blockedBy"] = f"{blocker.reason}: {blocker.message}"[:500]
        return operation
    return None
