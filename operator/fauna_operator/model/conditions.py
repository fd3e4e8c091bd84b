"""Reading and building the `status.conditions` list of a Kubernetes resource."""

from collections.abc import Iterable, Mapping
from typing import Any

from fauna_operator.model.dates import iso
from fauna_operator.model.limits import truncated
from fauna_operator.model.objects import Object

ConditionState = tuple[str, str, str]  # status ("True", "False" or "Unknown"), reason, message


def has_foreign_status(resource: Mapping[str, Any]) -> bool:
    """Return whether a resource's status was written for another UID, and then restored onto it.

    Such a status describes the original, which may still exist. Nothing must act on it.
    """
    observed_uid = (resource.get("status") or {}).get("observedUID")
    return bool(observed_uid) and observed_uid != resource["metadata"]["uid"]


def conditions(
    states: Mapping[str, ConditionState],
    previous: Iterable[Mapping[str, Any]],
    generation: int,
    now: float,
) -> list[dict[str, Any]]:
    """Build the condition list from `states`, which is keyed by condition type.

    A condition keeps its previous `lastTransitionTime` unless its status has changed.
    """
    previous_by_type = {entry.get("type"): entry for entry in previous}
    entries = []
    for condition_type, (status, reason, message) in states.items():
        old = previous_by_type.get(condition_type, {})
        since = old.get("lastTransitionTime") if old.get("status") == status else None
        entries.append(
            {
                "type": condition_type,
                "status": status,
                "reason": reason,
                "message": truncated(message),
                "observedGeneration": generation,
                "lastTransitionTime": since or iso(now),
            }
        )
    return entries


def readiness(ready: ConditionState, *, stalled: bool) -> dict[str, ConditionState]:
    """Return the conditions from which kstatus, and therefore Flux, computes a resource's health.

    A resource that is not ready is either `Stalled`, because it needs intervention, or
    `Reconciling`. By convention, these two conditions are present only while they are true.
    """
    status, reason, message = ready
    if status == "True":
        return {"Ready": ready}
    return {"Ready": ready, "Stalled" if stalled else "Reconciling": ("True", reason, message)}


def has_quorum(status: Mapping[str, Any]) -> bool:
    """Return whether a FaunaCluster serves reads, even if it has no disk space for writes."""
    available = find_condition(status, "Available")
    return available.get("status") == "True" or available.get("reason") == "DiskFull"


def find_condition(
    status: Mapping[str, Any], condition_type: str, value: str | None = None
) -> Mapping[str, Any]:
    """Return the condition of this type from a resource's status, or {} if there is none.

    If `value` is given, the condition must also have that status, such as "True".
    """
    for entry in status.get("conditions") or ():
        if entry.get("type") == condition_type and value in (None, entry.get("status")):
            condition: Mapping[str, Any] = entry
            return condition
    return {}


def is_ready(item: Object) -> bool:
    """Return whether the Ready condition of a pod or node is True."""
    return find_condition(item.get("status", {}), "Ready").get("status") == "True"
