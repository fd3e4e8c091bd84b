"""The writer of a FaunaCluster's Events, whose content comes from `status/events.py`.

Events are best effort: a failed write is ignored, and each cluster emits at most
`EVENTS_PER_REASON_MAX` Events with the same reason in `WINDOW_S`.
"""

import time
from collections import deque
from importlib.metadata import version

from fauna_operator.controllers.cluster.status.events import (
    CA_REASONS,
    event_for_action,
    event_for_restore,
    events_for_transition,
)
from fauna_operator.model import Action, CreateCa, Desired, RotateCa, UpdateRestoreStatus, names
from fauna_operator.model.actions import Event
from fauna_operator.model.api.cluster.status import ClusterStatus
from fauna_operator.model.api.cluster.versions import unsupported_versions
from fauna_operator.model.enums import EventReason
from fauna_operator.runtime.writer import ResourceWriter

EVENTS_PER_REASON_MAX = 10
WINDOW_S = 60.0
OPERATOR_VERSION = version("faunadb-kubernetes")


class EventRecorder:
    """Writes the Events of one FaunaCluster, with rate limiting."""

    def __init__(self) -> None:
        self._emitted_at_s: dict[EventReason, deque[float]] = {}
        self._leader = ""
        self._unsupported: list[str] = []  # the versions in the last warning

    async def record_action(self, writer: ResourceWriter, desired: Desired, action: Action) -> None:
        """Emit the Event for a completed action, if it has one."""
        match action:
            case UpdateRestoreStatus():
                event = event_for_restore(action)
            case RotateCa():
                event = Event(CA_REASONS[action.step], action.why)
            case CreateCa(is_replacement=True):
                event = Event(CA_REASONS["switch"], "the lost CA was replaced, as requested")
            case _:
                event = event_for_action(desired, action)
        if event is not None:
            await self._emit(writer, desired, event)

    async def record_transition(
        self,
        writer: ResourceWriter,
        desired: Desired,
        before: ClusterStatus,
        after: ClusterStatus,
    ) -> None:
        """Emit the Events for a status change.

        A change of leader is reported even if there was a period without a leader in between.
        """
        for event in events_for_transition(before, after):
            await self._emit(writer, desired, event)
        unsupported = unsupported_versions(after, OPERATOR_VERSION)
        if unsupported and unsupported != self._unsupported:
            self._unsupported = unsupported
            message = (
                f"members run version {', '.join(unsupported)}, but operator {OPERATOR_VERSION} "
                "supports only its own minor version and the previous one; upgrade the older of "
                "the two"
            )
            event = Event(EventReason.UNSUPPORTED_VERSION, message, warning=True)
            await self._emit(writer, desired, event)
        leader = str(after.get("leader", ""))
        if leader and self._leader and leader != self._leader:
            await self._emit(
                writer,
                desired,
                Event(
                    EventReason.LEADER_CHANGED, f"leader changed from {self._leader} to {leader}"
                ),
            )
        self._leader = leader or self._leader

    async def _emit(self, writer: ResourceWriter, desired: Desired, event: Event) -> None:
        emitted_at_s = self._emitted_at_s.setdefault(
            event.reason, deque(maxlen=EVENTS_PER_REASON_MAX)
        )
        now_s = time.monotonic()
        if len(emitted_at_s) == EVENTS_PER_REASON_MAX and now_s - emitted_at_s[0] < WINDOW_S:
            return
        emitted_at_s.append(now_s)
        await writer.emit(event, names.labels(desired), time.time())
