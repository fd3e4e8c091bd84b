"""What should people be told, once for each change? Kubernetes Events with fixed reasons.

Told are deeds, after they were done, and turns of status; never that something still is so. An
Event is a courtesy: one that cannot be written is forgotten, and `REASON_MAX` of one reason in
`WINDOW_S` are enough, because whoever reads them has seen it by then.
"""

import secrets
import time
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

import msgspec

from fauna_operator.model.conditions import find_condition
from fauna_operator.clients.kube import Kubernetes, Object
from fauna_operator.errors import OperatorError
from fauna_operator.model import (
    Action,
    Annotate,
    ChangeMembership,
    Delete,
    Desired,
    RecordTemplate,
    TransferLeadership,
    UpdateRestoreStatus,
)
from fauna_operator.model.dates import iso
from fauna_operator.render import names

CONTROLLER = "fauna.dev/fauna-operator"
REASON_MAX = 10
WINDOW_S = 60.0
NOTE_LETTERS_MAX = 1000
OUTAGES = ("QuorumLost", "NoLeader", "Unreachable")
CHANGES = {
    "add_learner": "MemberAdded",
    "promote": "MemberPromoted",
    "remove": "MemberRemoved",
    "swap": "MemberReplaced",
}

RESTORES = {"Fencing": "RestoreStarted", "Completed": "RestoreFinished", "Failed": "RestoreFailed"}


class Event(msgspec.Struct, frozen=True):
    """One thing to tell."""

    reason: str
    message: str
    warning: bool = False


def event_for_action(desired: Desired, action: Action) -> Event | None:
    """Return what to tell after an action was done; None for what nobody waits for."""
    match action:
        case ChangeMembership():
            out = f" for {desired.member(action.outgoing)}" if action.outgoing else ""
            return Event(CHANGES[action.op], f"{action.op} {desired.member(action.member_id)}{out}")
        case TransferLeadership():
            who = f"{desired.member(action.leader)} to {desired.member(action.to)}"
            return Event("LeaderTransferred", f"from {who}: {action.why}")
        case Annotate() if names.DELETE_AFTER in action.annotations:
            until = iso(float(action.annotations.get(names.DELETE_AFTER) or 0))
            return Event("VolumeQuarantined", f"{action.name} is kept until {until}")
        case Delete(kind="PersistentVolumeClaim"):
            return Event("VolumeDeleted", f"{action.name}: {action.why}")
        case RecordTemplate(failed=True):
            return Event("RolloutPaused", action.why, warning=True)
    return None


def event_for_restore(action: UpdateRestoreStatus) -> Event | None:
    """Return what to tell when a FaunaRestore enters a phase that people wait for, or fear."""
    told = action.status
    reason = RESTORES.get(told.phase)
    if reason is None or told.phase == action.request.status.phase:
        return None
    message = f"{action.request.name}: {told.message}"
    return Event(reason, message, warning=reason != "RestoreFinished")


def events_for_transition(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[Event]:
    """Return what to tell when status turns from one to the other."""
    return [*_outage(before, after), *_operation(before, after), *_members(before, after)]


def _outage(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    was, now = find_condition(before, "Available"), find_condition(after, "Available")
    lost = now.get("status") == "False" and now.get("reason") in OUTAGES
    if lost and was.get("status") == "True":
        yield Event("QuorumLost", f"{now['reason']}: {now.get('message', '')}", warning=True)
    if now.get("status") == "True" and was.get("reason") in OUTAGES:
        yield Event("QuorumRestored", str(now.get("message", "")))


def _operation(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    was, now = before.get("operation") or {}, after.get("operation") or {}
    rolled, rolls = was.get("type") == "Rollout", now.get("type") == "Rollout"
    if rolls and not rolled and not now.get("blockedBy"):
        yield Event("RolloutStarted", "members get another template, one after the other")
    blocked = str(now.get("blockedBy", "")).partition(":")[0]
    alone = blocked == "Unschedulable" and not rolls  # a new member without a node runs nothing yet
    if rolled and (not now or alone) and not was.get("blockedBy"):
        yield Event("RolloutFinished", "all members have the template that the spec asks for")
    if blocked and blocked != str(was.get("blockedBy", "")).partition(":")[0]:
        yield Event("StepBlocked", f"{now['type']} {now['step']}: {now['blockedBy']}", warning=True)


def _members(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Event]:
    states = {member["name"]: member.get("state") for member in before.get("members") or ()}
    for member in after.get("members") or ():
        if member.get("state") == "Quarantined" and states.get(member["name"]) != "Quarantined":
            message = f"{member['name']} stopped for good: kubectl logs tells why"
            yield Event("MemberQuarantined", message, warning=True)


class EventRecorder:
    """Writes the Events of one FaunaCluster."""

    def __init__(self, kube: Kubernetes) -> None:
        self._kube = kube
        self._told: dict[str, deque[float]] = {}
        self._leader = ""

    async def record_action(self, desired: Desired, action: Action) -> None:
        """Tell that an action was done."""
        event = (
            event_for_restore(action)
            if isinstance(action, UpdateRestoreStatus)
            else event_for_action(desired, action)
        )
        if event is not None:
            await self._tell(desired, event)

    async def turn(
        self, desired: Desired, before: Mapping[str, Any], after: Mapping[str, Any]
    ) -> None:
        """Tell how status turned; also who leads, across the time in which nobody did."""
        for event in events_for_transition(before, after):
            await self._tell(desired, event)
        leader = str(after.get("leader", ""))
        if leader and self._leader and leader != self._leader:
            await self._tell(desired, Event("LeaderChanged", f"{self._leader} to {leader}"))
        self._leader = leader or self._leader

    async def _tell(self, desired: Desired, event: Event) -> None:
        told, now_s = (
            self._told.setdefault(event.reason, deque(maxlen=REASON_MAX)),
            time.monotonic(),
        )
        if len(told) == REASON_MAX and now_s - told[0] < WINDOW_S:
            return
        told.append(now_s)
        with suppress(OperatorError):
            await self._kube.create(_event(desired, event, time.time()))


def _event(desired: Desired, event: Event, now: float) -> Object:
    return event_manifest(
        {"kind": names.KIND, "name": desired.name, "uid": desired.uid},
        desired.namespace,
        names.labels(desired),
        event,
        now,
    )


def event_manifest(
    regarding: Mapping[str, str],
    namespace: str,
    labels: Mapping[str, str],
    event: Event,
    now: float,
) -> Object:
    """Return an Event about an object of ours: its `kind`, `name` and `uid`."""
    stamp = datetime.fromtimestamp(now, UTC).isoformat(timespec="microseconds")
    return {
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {
            "name": f"{regarding['name']}.{secrets.token_hex(8)}",
            "namespace": namespace,
            "labels": dict(labels),
        },
        "eventTime": stamp.replace("+00:00", "Z"),
        "reportingController": CONTROLLER,
        "reportingInstance": CONTROLLER,
        "action": "Reconcile",
        "reason": event.reason,
        "type": "Warning" if event.warning else "Normal",
        "note": event.message[:NOTE_LETTERS_MAX],
        "regarding": {"apiVersion": names.API_VERSION, "namespace": namespace, **regarding},
    }
