"""The Events of a FaunaCluster, for completed actions and for status transitions.

An Event reports a change once and is not repeated while the state persists.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from fauna_operator.controllers.cluster.plan.restore.existing_backups import OBSTACLE_REASONS
from fauna_operator.controllers.cluster.role import REPLAYING, STOP_REASONS, stored_role
from fauna_operator.model import (
    Action,
    Annotate,
    ChangeMembership,
    CreateRootSecret,
    Delete,
    Desired,
    RecordTemplate,
    TransferLeadership,
    UpdateRestoreStatus,
)
from fauna_operator.model.actions import Event
from fauna_operator.model.conditions import find_condition, has_quorum
from fauna_operator.model.desired import quantity
from fauna_operator.model.names import PRIMARY, STANDBY
from fauna_operator.model.problems import PERSISTENT_REASONS
from fauna_operator.render.restores import is_automatic

OUTAGE_REASONS = ("QuorumLost", "NoLeader", "Unreachable")
MEMBERSHIP_REASONS = {
    "add_learner": "MemberAdded",
    "promote": "MemberPromoted",
    "remove": "MemberRemoved",
    "swap": "MemberReplaced",
}
CA_REASONS = {
    "begin": "CARotationStarted",
    "publish": "CAPublished",
    "switch": "CASwitched",
    "drop": "CADropped",
    "finish": "CARotationFinished",
}
RESTORE_REASONS = {
    "Fencing": "RestoreStarted",
    "Completed": "RestoreFinished",
    "Failed": "RestoreFailed",
}


def event_for_action(desired: Desired, action: Action) -> Event | None:
    """Return the Event for a completed action, or None if the action is routine."""
    match action:
        case ChangeMembership():
            replaced = f" for {desired.member(action.outgoing)}" if action.outgoing else ""
            return Event(
                MEMBERSHIP_REASONS[action.op],
                f"{action.op} {desired.member(action.member_id)}{replaced}",
            )
        case TransferLeadership():
            transfer = f"{desired.member(action.leader)} to {desired.member(action.to)}"
            return Event("LeaderTransferred", f"from {transfer}: {action.why}")
        case Annotate(notice=notice) | CreateRootSecret(notice=notice) if notice is not None:
            return notice
        case Delete(kind="PersistentVolumeClaim"):
            return Event("VolumeDeleted", f"{action.name}: {action.why}")

        case RecordTemplate(failed=True):
            return Event("RolloutPaused", action.why, warning=True)
    return None


def event_for_restore(action: UpdateRestoreStatus) -> Event | None:
    """Return the Event for a FaunaRestore that starts, completes or fails. Otherwise None."""
    status = action.status
    reason = RESTORE_REASONS.get(status.phase)
    if reason is None or status.phase == action.request.status.phase:
        return None
    message = f"{action.request.name}: {status.message}"
    if is_automatic(action.request.resource):  # even its success means that data may be lost
        return Event(f"Auto{reason}", f"every volume was gone; {message}", warning=True)
    return Event(reason, message, warning=reason != "RestoreFinished")


def events_for_transition(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[Event]:
    """Return the Events for a change of a FaunaCluster's status from `before` to `after`."""
    return [
        *_bootstrap_events(before, after),
        *_outage_events(before, after),
        *_lifecycle_events(before, after),
        *_operation_events(before, after),
        *_member_events(before, after),
        *_volume_events(before, after),
        *_root_secret_events(before, after),
        *_role_events(before, after),
    ]


def _bootstrap_events(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    previous, current = (find_condition(status, "Ready") for status in (before, after))
    if current.get("reason") in OBSTACLE_REASONS and current["reason"] != previous.get("reason"):
        yield Event(current["reason"], current["message"], warning=True)
    source = after.get("bootstrapSource")
    if source and "restored" in after and "restored" not in before:
        message = (
            f"restored the data of cluster {source['clusterID']} up to {source['time']}; "
            "any writes between that time and the creation of this cluster are lost"
        )
        yield Event("ExistingBackupsRestored", message, warning=True)


def _outage_events(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    previous, current = find_condition(before, "Available"), find_condition(after, "Available")
    lost = current.get("status") == "False" and current.get("reason") in OUTAGE_REASONS
    if lost and (has_quorum(before) or previous.get("reason") == "Resuming"):
        yield Event(
            "QuorumLost", f"{current['reason']}: {current.get('message', '')}", warning=True
        )
    if has_quorum(after) and previous.get("reason") in OUTAGE_REASONS:
        yield Event("QuorumRestored", str(current.get("message", "")))
    if current.get("reason") == "DiskFull" != previous.get("reason"):
        yield Event("WritesRefused", current["message"], warning=True)
    if previous.get("reason") == "DiskFull" and current.get("status") == "True":
        yield Event("WritesResumed", "a majority of the voters has disk space again")


def _lifecycle_events(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    previous, current = (find_condition(status, "Hibernated") for status in (before, after))
    if current.get("reason") == "Hibernated" != previous.get("reason"):
        yield Event("Hibernated", current["message"])
    if previous.get("reason") == "Resuming" and has_quorum(after):
        yield Event("Resumed", "the cluster is available again after hibernation")
    blocked = find_condition(after, "DrainBlocked")
    if blocked and not find_condition(before, "DrainBlocked"):
        yield Event("DrainBlocked", blocked["message"], warning=True)


def _root_secret_events(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    previous, current = (find_condition(status, "RootSecretReady") for status in (before, after))
    reason = current.get("reason")
    if reason in ("RootSecretMissing", "RootSecretInvalid") and reason != previous.get("reason"):
        yield Event(reason, current["message"], warning=True)
    old, new = ((s.get("rootSecret") or {}).get("loadedGeneration") for s in (before, after))
    if old and new and new != old:
        ends_at = after["rootSecret"].get("overlapEndsAt")
        effect = f"works until {ends_at}" if ends_at else "no longer works"
        yield Event(
            "RootSecretRotating" if ends_at else "RootSecretRotated",
            f"all members have loaded generation {new}; the previous root secret {effect}",
        )


def _role_events(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    old, new = stored_role(before), stored_role(after)
    if (old.role, new.role) == (PRIMARY, STANDBY):
        yield Event("Demoted", "the cluster is a standby and refuses writes")
    if (old.role, new.role) == (STANDBY, PRIMARY) and new.promotion is not None:
        last = new.promotion.last_transaction_time
        yield Event("Promoted", f"the cluster accepts writes; its last transaction was at {last}")
    if new.standby and new.standby.demotion_token and old.standby != new.standby:
        yield Event("DemotionArchived", f"the demotion token is {new.standby.demotion_token}")
    previous, current = (find_condition(status, REPLAYING) for status in (before, after))
    if current.get("reason") in STOP_REASONS and current["reason"] != previous.get("reason"):
        yield Event("ReplayStopped", f"{current['reason']}: {current['message']}", warning=True)


def _volume_events(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    previous, current = (find_condition(status, "VolumesReady") for status in (before, after))
    states = {member["name"]: member.get("volumeState") for member in before.get("members") or ()}
    changed = {
        member.get("volumeState")
        for member in after.get("members") or ()
        if member.get("volumeState") != states.get(member["name"])
    }
    for state in ("NearlyFull", "Full"):
        if state in changed:
            yield Event(f"Volume{state}", current.get("message", ""), warning=True)
    if current.get("reason") == "ResizeRefused" != previous.get("reason"):
        yield Event("ResizeRefused", current["message"], warning=True)
    old_size, size = before.get("volumeSize", ""), after.get("volumeSize", "")
    if old_size and quantity(size) > quantity(old_size):
        yield Event("VolumeExpansionRequested", f"expanding the PVCs from {old_size} to {size}")


def _operation_events(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    previous, current = before.get("operation") or {}, after.get("operation") or {}
    was_rolling, is_rolling = previous.get("type") == "Rollout", current.get("type") == "Rollout"
    if is_rolling and not was_rolling and not current.get("blockedBy"):
        yield Event("RolloutStarted", "updating the members to a new pod template, one at a time")
    blocked = str(current.get("blockedBy", "")).partition(":")[0]
    # A new member that cannot be scheduled runs no template, so it does not delay the rollout's
    # end.
    only_unschedulable = blocked == "Unschedulable" and not is_rolling
    if was_rolling and (not current or only_unschedulable) and not previous.get("blockedBy"):
        yield Event("RolloutFinished", "all members run the current pod template")
    if blocked and blocked != str(previous.get("blockedBy", "")).partition(":")[0]:
        yield Event(
            "StepBlocked",
            f"{current['type']} {current['step']}: {current['blockedBy']}",
            warning=True,
        )


def _member_events(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    states = {member["name"]: member.get("state") for member in before.get("members") or ()}
    for member in after.get("members") or ():
        state = member.get("state")
        if state in PERSISTENT_REASONS and state != states.get(member["name"]):
            yield Event("MemberCannotStart", member["problem"], warning=True)
        if state == "Quarantined" and states.get(member["name"]) != "Quarantined":
            message = (
                f"{member['name']} exits at every start, because its data directory is damaged or "
                "is not the one that it joined with; see kubectl logs --previous for the cause"
            )
            yield Event("MemberQuarantined", message, warning=True)
