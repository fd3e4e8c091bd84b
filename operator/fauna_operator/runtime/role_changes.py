"""The reads of FaunaRoleChanges, and the write of a status together with its Event."""

from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.errors import Refused, Stale
from fauna_operator.model import Desired, names
from fauna_operator.model.actions import Event
from fauna_operator.model.api.common import as_json, has_foreign_status
from fauna_operator.model.api.role_change import RoleChangeStatus
from fauna_operator.model.enums import EventReason, RoleChangePhase
from fauna_operator.model.role_changes import KIND, TERMINAL_PHASES, RoleChange
from fauna_operator.runtime.writer import ResourceWriter


async def read_role_changes(kube: KubernetesReader, desired: Desired) -> tuple[RoleChange, ...]:
    """Return the cluster's requests that their controller has admitted and that have not ended."""
    try:
        items = await kube.find(KIND, desired.namespace)
    except Refused, Stale:  # the CRD is not installed, or RBAC denies access
        # An API server that is starting up also denies requests briefly. An empty result would
        # then hide a request that may have promoted the cluster.
        if desired.spec.standby_source is not None:
            raise
        return ()
    requests = (RoleChange.from_resource(item) for item in items if not has_foreign_status(item))
    return tuple(
        request
        for request in requests
        if request.cluster == desired.name
        if request.status.deadline and request.status.phase not in TERMINAL_PHASES
    )


async def write_status(
    writer: ResourceWriter, request: RoleChange, status: RoleChangeStatus, now: float
) -> None:
    """Store a request's status. Raises `Stale` if the request has changed since it was read."""
    writer = writer.for_resource(request.resource)
    await writer.replace_status({"phase": status.phase, **as_json(status)})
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
