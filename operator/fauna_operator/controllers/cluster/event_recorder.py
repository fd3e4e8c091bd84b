"""The writer of a FaunaCluster's Events, whose content comes from `status/events.py`.

Events are best effort: a failed write is ignored, and each cluster emits at most
`EVENTS_PER_REASON_MAX` Events with the same reason in `WINDOW_S`.
"""

import time
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.cluster.status.events import (
    CA_REASONS,
    event_for_action,
    event_for_restore,
    events_for_transition,
)
from fauna_operator.errors import OperatorError
from fauna_operator.model import Action, Desired, RotateCa, UpdateRestoreStatus, names
from fauna_operator.model.actions import Event
from fauna_operator.model.objects import Manifest
from fauna_operator.runtime.events import event_manifest

EVENTS_PER_REASON_MAX = 10
WINDOW_S = 60.0


class EventRecorder:
    """Writes the Events of one FaunaCluster, with rate limiting."""

    def __init__(self, kube: Kubernetes) -> None:
        self._kube = kube
        self._emitted_at_s: dict[str, deque[float]] = {}
        self._leader = ""

    async def record_action(self, desired: Desired, action: Action) -> None:
        """Emit the Event for a completed action, if it has one."""
        match action:
            case UpdateRestoreStatus():
                event = event_for_restore(action)
            case RotateCa():
                event = Event(CA_REASONS[action.step], action.why)
            case _:
                event = event_for_action(desired, action)
        if event is not None:
            await self._emit(desired, event)

    async def record_transition(
        self, desired: Desired, before: Mapping[str, Any], after: Mapping[str, Any]
    ) -> None:
        """Emit the Events for a status change.

        A change of leader is reported even if there was a period without a leader in between.
        """
        for event in events_for_transition(before, after):
            await self._emit(desired, event)
        leader = str(after.get("leader", ""))
        if leader and self._leader and leader != self._leader:
            await self._emit(
                desired, Event("LeaderChanged", f"leader changed from {self._leader} to {leader}")
            )
        self._leader = leader or self._leader

    async def _emit(self, desired: Desired, event: Event) -> None:
        emitted_at_s, now_s = (
            self._emitted_at_s.setdefault(event.reason, deque(maxlen=EVENTS_PER_REASON_MAX)),
            time.monotonic(),
        )
        if len(emitted_at_s) == EVENTS_PER_REASON_MAX and now_s - emitted_at_s[0] < WINDOW_S:
            return
        emitted_at_s.append(now_s)
        with suppress(OperatorError):
            await self._kube.create(_cluster_event(desired, event, time.time()))


def _cluster_event(desired: Desired, event: Event, now: float) -> Manifest:
    return event_manifest(
        {"kind": names.KIND, "name": desired.name, "uid": desired.uid},
        desired.namespace,
        names.labels(desired),
        event,
        now,
    )
