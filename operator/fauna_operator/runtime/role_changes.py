"""The write of a FaunaRoleChange's status together with its Event, which two controllers share."""

import msgspec

from fauna_operator.model import names
from fauna_operator.model.actions import Event
from fauna_operator.model.api.role_change import RoleChangeStatus
from fauna_operator.model.enums import EventReason, RoleChangePhase
from fauna_operator.model.role_changes.request import RoleChange
from fauna_operator.runtime.writer import ResourceWriter


async def write_status(
    writer: ResourceWriter, request: RoleChange, status: RoleChangeStatus, now: float
) -> None:
    """Store a request's status. Raises `Stale` if the request has changed since it was read."""
    writer = writer.for_resource(request.resource)
    await writer.replace_status({"phase": status.phase, **msgspec.to_builtins(status)})
    if event := _event(request.status, status):
        await writer.emit(event, {names.CLUSTER: request.cluster}, now)


def _event(before: RoleChangeStatus, after: RoleChangeStatus) -> Event | None:
    if after.too_late_to_cancel and not before.too_late_to_cancel:
        why = "the request was deleted after its point of no return, so it continues"
        return Event(EventReason.TOO_LATE_TO_CANCEL, why, warning=True)
    if before.deadline and after.phase == before.phase:
        return None
    if after.phase == RoleChangePhase.FAILED:
        return Event(EventReason.ROLE_CHANGE_FAILED, after.message, warning=True)
    if after.phase == RoleChangePhase.COMPLETED:
        return Event(EventReason.ROLE_CHANGE_COMPLETED, after.message)
    return Event(EventReason.ROLE_CHANGE_ADVANCED, f"{after.phase}: {after.message}")
