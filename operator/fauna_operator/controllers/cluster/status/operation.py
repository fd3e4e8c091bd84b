"""The `status.operation` field, which reports the multi-step change that is in progress.

An operation, such as adding a member or a rollout, spans many reconciles. Its type comes from the
rule that produced the plan, and its step from the plan's last action or from what blocks the plan.
The field is only informational: no rule reads it.
"""

from fauna_operator.controllers.cluster.status.effects import effect_of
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
from fauna_operator.model.api.cluster.status import Operation
from fauna_operator.model.api.units import iso
from fauna_operator.model.enums import OperationStep, OperationType, Reason

BLOCKER_CHARS_MAX = 500
# Each of these is one operation, whichever member it has reached.
WHOLE_CLUSTER_TYPES = (OperationType.HIBERNATE, OperationType.ROLLOUT)
REMOVAL_STEPS = (OperationStep.DRAIN, OperationStep.REMOVE, OperationStep.TRANSFER)
MEMBERSHIP_STEPS = {
    "add_learner": OperationStep.ADD_LEARNER,
    "promote": OperationStep.PROMOTE,
    "remove": OperationStep.REMOVE,
    "swap": OperationStep.SWAP,
}


def current_operation(desired: Desired, observed: Observed, plan: Plan, now: float) -> Operation:
    """Return the operation in progress with its start time, or {} if there is none.

    Routine maintenance (labelling or recreating a pod) and periods without a leader do not end the
    previous operation.
    """
    previous = observed.status.get("operation") or {}
    current = _from_actions(desired, plan) or _from_blockers(previous, plan)
    if current is None:
        busy = plan.actions or any(b.final and b.reason != Reason.HIBERNATED for b in plan.blocked)
        if "blockedBy" in previous and plan.blocked and plan.blocked[-1].final:
            previous = {**previous, "blockedBy": str(plan.blocked[-1])[:BLOCKER_CHARS_MAX]}
        return previous if busy else {}
    if previous.get("type") == OperationType.REPLACE_MEMBER and plan.rule == "retire_members":
        current["type"] = OperationType.REPLACE_MEMBER  # retiring the old member is its last step
    is_whole_cluster = current["type"] in WHOLE_CLUSTER_TYPES
    same_member = previous.get("member") == current.get("member")
    if previous.get("type") == current["type"] and (is_whole_cluster or same_member):
        current["startedAt"] = previous.get("startedAt", iso(now))
    return {"startedAt": iso(now), **current}


def _from_actions(desired: Desired, plan: Plan) -> Operation | None:
    operation_type = plan.operation_type
    if not operation_type or not plan.actions:
        return None
    step, member = _step(desired, plan.actions[-1])  # earlier actions only prepare for the last
    if not step:
        return None
    if operation_type == OperationType.ADD_MEMBER and step in REMOVAL_STEPS:
        operation_type = OperationType.REMOVE_MEMBER
    operation: Operation = {"type": operation_type, "step": step}
    return {**operation, "member": member} if member else operation


def _step(desired: Desired, action: Action) -> tuple[OperationStep | None, str]:
    """Return the step and the member name for an action. The step is None if it is not reported."""
    step: tuple[OperationStep | None, str] = None, ""
    match action:
        case InitializeCluster():
            step = OperationStep.INITIALIZE, ""
        case EnableWrites():
            step = OperationStep.ENABLE_WRITES, ""
        case ChangeMembership():
            step = MEMBERSHIP_STEPS[action.op], desired.member(action.member_id)
        case DrainMember():
            step = OperationStep.DRAIN, desired.member(action.member_id)
        case TransferLeadership():
            step = OperationStep.TRANSFER, desired.member(action.leader)
        case PersistIdentity():
            step = (
                OperationStep.ALLOCATE_MEMBER_ID,
                desired.member(action.identity.next_member_id - 1),
            )
        case Delete(kind="Pod"):
            step = OperationStep.STOP_POD, action.name
        case Annotate():
            step = OperationStep.QUARANTINE_VOLUME, action.name.removeprefix("data-")
    return step


def _from_blockers(previous: Operation, plan: Plan) -> Operation | None:
    for blocker in reversed(plan.blocked):  # a final blocker is always last, and takes precedence
        effect = effect_of(blocker.reason)
        if effect.step is None:
            continue
        operation_type = effect.operation or previous.get("type", OperationType.ADD_MEMBER)
        if not effect.operation and operation_type == OperationType.ROLLOUT and not blocker.final:
            # The rollout has finished; only a new member is still pending.
            operation_type = OperationType.ADD_MEMBER
            previous = {}
        if blocker.final and plan.operation_type == OperationType.REPLACE_MEMBER:
            operation_type = plan.operation_type
        operation: Operation = {"type": operation_type, "step": effect.step}
        if previous.get("member"):
            operation["member"] = previous["member"]
        if not effect.is_transient:
            operation["blockedBy"] = str(blocker)[:BLOCKER_CHARS_MAX]
        return operation
    return None
