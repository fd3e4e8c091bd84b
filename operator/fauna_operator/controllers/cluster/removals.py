"""The record of why members were removed, in `status.internal.removals`.

The status is written before the removal that it describes. An entry never causes a removal. It
decides whether the volume needs a quarantine, and whether it counts as a failed attempt. Without
its entry, a volume is quarantined and counts.
"""

from fauna_operator.model import ChangeMembership, Desired, Observed, Plan
from fauna_operator.model.api.cluster.internal_records import Removal
from fauna_operator.model.api.cluster.status import ClusterStatus, internal
from fauna_operator.model.api.units import epoch, iso
from fauna_operator.model.limits import LIST_ITEMS_MAX

DAY_S = 86_400.0  # for which failed attempts count
READ_REPLICA = "ReadReplica"  # It is still a member, and is not a successor or a future voter.
SURPLUS = "Surplus"  # a read replica that scaling has removed from a healthy cluster
PLANNED = "Planned"  # any other member that was healthy when it left
UNSCHEDULABLE = "Unschedulable"  # the successor for a drain, which found no node


def surplus_replicas(observed: Observed) -> set[int]:
    """Return the IDs of the read replicas that scaling has removed from a healthy cluster."""
    return {key for key, entry in _stored(observed.status).items() if entry["state"] == SURPLUS}


def removed_as_planned(observed: Observed) -> set[int]:
    """Return the IDs of the members that were healthy when they were removed."""
    return {
        key
        for key, entry in _stored(observed.status).items()
        if entry["state"] in (SURPLUS, PLANNED)
    }


def unscheduled_successors(observed: Observed) -> dict[int, float]:
    """Return when each abandoned successor for a drain was created, in Unix seconds by its ID."""
    entries = _stored(observed.status).items()
    return {key: epoch(e["createdAt"]) for key, e in entries if e["state"] == UNSCHEDULABLE}


def removal_records(desired: Desired, observed: Observed, plan: Plan, now: float) -> list[Removal]:
    """Return the next `status.internal.removals`."""
    stored = _stored(observed.status)
    configuration = observed.configuration
    if configuration is None or configuration.pending:
        return list(stored.values())
    members = {peer.id for peer in configuration.members}
    records = {
        key: entry
        for key, entry in stored.items()
        if key not in members and entry["state"] != READ_REPLICA
        if now - epoch(entry["createdAt"]) < DAY_S
        or (entry["state"] == SURPLUS and observed.pvc(key))
    }
    learners = [peer.id for peer in configuration.learners]
    spec = desired.spec
    is_settled = len(configuration.voters) >= spec.voters and len(learners) <= spec.read_replicas
    known = {key for key, entry in stored.items() if entry["state"] in (READ_REPLICA, SURPLUS)}
    states = {key: READ_REPLICA for key in learners if is_settled or key in known}
    for action in plan.actions:
        if isinstance(action, ChangeMembership) and action.cause:
            is_surplus = action.cause == "surplus" and action.member_id in states
            state = UNSCHEDULABLE if action.cause == "unschedulable" else PLANNED
            states[action.member_id] = SURPLUS if is_surplus else state
    for key, state in states.items():
        if (pvc := observed.pvc(key)) is not None:
            records[key] = {"memberID": str(key), "state": state, "createdAt": iso(pvc.created)}
    return [records[key] for key in sorted(records)[-LIST_ITEMS_MAX:]]


def _stored(status: ClusterStatus) -> dict[int, Removal]:
    return {int(each["memberID"]): each for each in internal(status).get("removals") or ()}
