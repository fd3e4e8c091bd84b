"""The limits on the time for which evaluations may hold the event loop.

A query of up to 50 ms is evaluated in one piece, because starting again in a worker costs
more than finishing it, and exposes a write to conflicts. With a CPU limit of 250m, that takes four
times as long. Two measures protect the rest of the member (safety rule 29 in
`docs/internals/safety.md`):

- The evaluation repeats the member's heartbeats while it runs.
- A cooldown follows it, in which `RunQueue` starts no other costly query. A small read needs
  several iterations of the loop, and would otherwise wait for a costly query in each of them.
"""

from collections.abc import Callable
from typing import NamedTuple

from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.call import Call
from faunadb.node.tenants.tenant import LIMITED, group_of
from faunadb.ports import Clock


class Allowance(NamedTuple):
    """The time for one evaluation.

    Its work is measured only after `unmeasured_s` of elapsed time, because that takes system calls.
    It may then use `work_s` of `Clock.working_s`, within `elapsed_s`.
    """

    unmeasured_s: float
    work_s: float
    elapsed_s: float
    cooldown_share: float = 0.0  # of the time by which the evaluation exceeds `SHORT`


FULL = Allowance(0.01, 0.05, 0.5, cooldown_share=0.25)
SHORT = Allowance(0.01, 0.01, 0.1)  # during a cooldown; the kernel throttles for up to 0.1 s
# A caller with a restricted role may be a visitor with many accounts.
LIMITED_FULL = Allowance(0.002, 0.058, 0.22, cooldown_share=0.5)
LIMITED_SHORT = Allowance(0.001, 0.002, 0.1)
COSTLY_WORK_S = 0.004  # A query that has needed this much might exceed `SHORT` next time.
MEASURE_INTERVAL_S = 0.002
HEARTBEAT_INTERVAL_S = 0.05
COOLDOWN_STEP_S = 0.01  # one tick, for which the member sleeps during a cooldown

assert LIMITED_FULL.elapsed_s >= FULL.work_s / 0.25, "a member with 250m must complete the work"


class TimeLimit:
    """The limit on work other than a request's evaluation. `now_s` is a monotonic clock.

    The operating system can preempt the process at any moment, and short work should not fail
    because of that. The first overrun therefore only restarts the limit.
    """

    __slots__ = ("_measured_from_s", "now_s", "until_s")

    def __init__(self, now_s: Callable[[], float]) -> None:
        self.now_s = now_s
        self.until_s = now_s() + SHORT.unmeasured_s
        self._measured_from_s: float | None = None

    def check(self) -> None:
        """Raise `OverBudget` if the time has run out."""
        if (now_s := self.now_s()) >= self.until_s:
            self.overrun(now_s)

    def overrun(self, now_s: float) -> None:
        """Postpone `until_s`, or raise `OverBudget` if no time is left."""
        if self._measured_from_s is not None:
            raise OverBudget("time")
        self._measured_from_s = now_s
        self.until_s = now_s + SHORT.work_s


class CoolingDown(OverBudget):
    """An evaluation did not get its full time, and may start again after the cooldown."""


class LoopGuard:
    """The cooldown of one member, and the functions that a costly evaluation calls.

    `repeat_heartbeats` queues messages, and `send_queued` writes them to the peers at once.
    `memory_bytes` returns the memory of the process, which a query needs to refill its steps.
    """

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.repeat_heartbeats: Callable[[], None] = lambda: None
        self.send_queued: Callable[[], None] = lambda: None
        self.memory_bytes: Callable[[], int] | None = None
        self.is_cooling_down = False
        self.cooldown_s_total = 0.0
        self._cooldown_s = 0.0  # The member cannot sleep for less than a step, so it accumulates.
        self._counted_s = 0.0

    def add_cooldown(self, held_s: float, share: float) -> None:
        """Record that a costly evaluation has held the event loop for `held_s`."""
        added_s = share * max(0.0, held_s - SHORT.unmeasured_s - SHORT.work_s)
        self.cooldown_s_total += added_s
        self._cooldown_s += added_s
        self._counted_s = self.clock.monotonic_s()
        self.is_cooling_down = self._cooldown_s >= COOLDOWN_STEP_S / 2

    def advance_cooldown(self) -> None:
        """Count the time since the last batch, except a long gap in which nothing could run."""
        now_s = self.clock.monotonic_s()
        self._cooldown_s -= min(now_s - self._counted_s, COOLDOWN_STEP_S)
        self._counted_s = now_s
        self.is_cooling_down = self._cooldown_s > 0


class EvaluationLimit(TimeLimit):
    """The limit on the evaluation of `call`, whose CPU time so far `cpu_s` returns."""

    __slots__ = (
        "_allowance", "_began_s", "_call", "_cpu_s", "_guard", "_heartbeat_s", "_work_from_s",
        "memory_bytes",
    )  # fmt: skip

    def __init__(self, guard: LoopGuard, call: Call, cpu_s: Callable[[], float] = float) -> None:
        tenant = call.query.tenant.path
        if tenant and group_of(tenant) in LIMITED:
            self._allowance = LIMITED_SHORT if guard.is_cooling_down else LIMITED_FULL
        else:
            self._allowance = SHORT if guard.is_cooling_down else FULL
        # With a reserve of steps, a single operation could exceed the shortest allowance by far.
        self.memory_bytes = None if self._allowance is LIMITED_SHORT else guard.memory_bytes
        self._guard = guard
        self._call = call
        self._cpu_s = cpu_s
        self.now_s = guard.clock.monotonic_s
        self._began_s = self.now_s()
        self.until_s = self._began_s + self._allowance.unmeasured_s
        self._measured_from_s = None

    def overrun(self, now_s: float) -> None:
        work_s, elapsed_s = self._measure(now_s)
        if work_s >= self._allowance.work_s or elapsed_s >= self._allowance.elapsed_s:
            raise OverBudget("time")
        self.until_s = now_s + MEASURE_INTERVAL_S

    def may_wait(self, over: OverBudget) -> bool:
        """Return whether the query gets another attempt on the event loop, after the cooldown.

        A limited caller also gets one if workers have used up the CPU limit. Otherwise its query
        would join them, and so deprive the next query in turn.
        """
        if self._guard.is_cooling_down:
            return over.resource == "time" or self._allowance is LIMITED_SHORT
        if self._allowance is not LIMITED_FULL or self._call.is_costly:
            return False
        work_s, elapsed_s = self._measure(self.now_s())
        return work_s < LIMITED_FULL.work_s and elapsed_s >= LIMITED_FULL.elapsed_s

    def finish(self) -> None:
        """Mark the call if it was costly, and start a cooldown unless one is in progress."""
        held_s = self.now_s() - self._began_s
        if held_s < self._allowance.unmeasured_s:
            return
        work_s, elapsed_s = self._measure(self._began_s + held_s)
        if work_s >= COSTLY_WORK_S or elapsed_s >= self._allowance.elapsed_s:
            self._call.is_costly = True
            if not self._guard.is_cooling_down:
                self._guard.add_cooldown(held_s, self._allowance.cooldown_share)

    def _measure(self, now_s: float) -> tuple[float, float]:
        """Send the heartbeats that are due, and return the work and the elapsed time that count."""
        guard = self._guard
        working_s = guard.clock.working_s()
        if self._measured_from_s is None:
            excess_s = max(0.0, self._cpu_s() - self._allowance.unmeasured_s)  # of one operation
            self._measured_from_s = now_s - excess_s
            self._work_from_s = working_s - excess_s
            self._heartbeat_s = self._began_s
        if now_s - self._heartbeat_s >= HEARTBEAT_INTERVAL_S:
            self._heartbeat_s = now_s
            guard.repeat_heartbeats()
            guard.send_queued()
        elapsed_s = now_s - self._measured_from_s
        return min(working_s - self._work_from_s, elapsed_s), elapsed_s
