"""The reconcile loop of a FaunaScheduledBackup: observe, plan, write the status, act."""

import logging
import time
from collections.abc import Callable

import msgspec

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.schedule.act import Actor
from fauna_operator.controllers.schedule.observe import observe
from fauna_operator.controllers.schedule.plan import (
    SCHEDULE_KIND,
    Action,
    Schedule,
    is_independent,
    plan,
)
from fauna_operator.model import Blocked
from fauna_operator.model.api.schedule import ScheduleStatus
from fauna_operator.model.api.units import epoch
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Key, Object
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.runtime.reconciler import Reconciler

log = logging.getLogger(__name__)

IDLE_S = 30.0  # limits how late a backup starts if the clock jumps
WAITING_S = 5.0  # poll interval while the previous backup is still running


class ScheduleReconciler(Reconciler):
    """Reconciles one FaunaScheduledBackup."""

    def __init__(
        self,
        kube: Kubernetes,
        key: Key,
        clock: Callable[[], float] = time.time,
        *,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        super().__init__(kube, key, policy=policy)
        self._clock = clock

    async def reconcile(self) -> float | None:
        """Apply retention or start a due backup, and return the seconds until the next reconcile.

        Returns None if the schedule is gone.
        """
        resource = await self._kube.get(SCHEDULE_KIND, self._namespace, self._name)
        if resource is None:
            return None
        schedule, now = Schedule.from_resource(resource), self._clock()
        observed = await observe(self._kube, schedule)
        planned = plan(schedule, observed, now, self._refusals.current(now))
        blocked = planned if isinstance(planned, Blocked) else None
        actions = () if isinstance(planned, Blocked) else planned
        actor = Actor(self._writer_for(resource), schedule, observed, now)
        status = await actor.update_status(self._last_error or blocked)
        self._last_error = None

        async def perform(action: Action) -> None:
            log.info("%s %s/%s: %s", SCHEDULE_KIND, *self._key, action)
            await actor.perform(action)

        await self._perform_all(actions, perform, now, is_independent)
        delay_s = self._repeat_backoff_s(actions)
        return delay_s if actions else _idle_delay_s(status, blocked, now)


def _idle_delay_s(status: Object, blocked: Blocked | None, now: float) -> float:
    if blocked is not None and blocked.reason == Reason.WAITING:
        return WAITING_S
    upcoming = msgspec.convert(status, ScheduleStatus).next_schedule_time
    due_in_s = epoch(upcoming) - now if upcoming else IDLE_S
    return max(0.05, min(IDLE_S, due_in_s))
