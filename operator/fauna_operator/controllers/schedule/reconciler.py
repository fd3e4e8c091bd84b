"""The reconcile loop of a FaunaScheduledBackup: observe, plan, write the status, act."""

import logging
from functools import partial

import msgspec

from fauna_operator.controllers.schedule.observe import observe
from fauna_operator.controllers.schedule.plan import (
    SCHEDULE_KIND,
    Action,
    Schedule,
    SkipRuns,
    is_independent,
    plan,
    status,
)
from fauna_operator.model import Blocked
from fauna_operator.model.api.schedule import ScheduleStatus
from fauna_operator.model.api.units import epoch, iso
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Object
from fauna_operator.runtime.reconciler import Reconciler

log = logging.getLogger(__name__)

IDLE_S = 30.0  # limits how late a backup starts if the clock jumps
WAITING_S = 5.0  # poll interval while the previous backup is still running


class ScheduleReconciler(Reconciler):
    """Reconciles one FaunaScheduledBackup."""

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
        writer = self._writer_for(resource)
        status_with = partial(status, schedule, observed, now=now)
        updated = status_with(schedule.record, self._last_error or blocked, before=writer.status)
        await writer.set_status(updated)
        self._last_error = None

        async def perform(action: Action) -> None:
            log.info("%s %s/%s: %s", SCHEDULE_KIND, *self._key, action)
            if isinstance(action, SkipRuns):
                record = msgspec.structs.replace(
                    schedule.record,
                    last_schedule_time=iso(action.last),
                    missed_runs=schedule.record.missed_runs + action.missed,
                )
                await writer.replace_status(status_with(record, None, before=writer.status))
            else:
                await writer.perform(action)

        await self._perform_all(actions, perform, now, is_independent)
        delay_s = self._repeat_backoff_s(actions)
        return delay_s if actions else _idle_delay_s(updated, blocked, now)


def _idle_delay_s(stored: Object, blocked: Blocked | None, now: float) -> float:
    if blocked is not None and blocked.reason == Reason.WAITING:
        return WAITING_S
    upcoming = msgspec.convert(stored, ScheduleStatus).next_schedule_time
    due_in_s = epoch(upcoming) - now if upcoming else IDLE_S
    return max(0.05, min(IDLE_S, due_in_s))
