"""The asyncio driver of a `Member`, which delivers its events and timer ticks.

All events in one iteration of the event loop form a batch. The first event schedules its end in
the `Pipeline`, so batches grow under load and a single client sees no added latency.

A batch begins with the ticks that have passed, and ends by setting a timer for the member's next
deadline (`node/ticker.py`).

Note: an exception that no failure boundary has contained (`failures.py`) terminates the process,
because the member's later messages could not be trusted.
"""

import asyncio
from collections.abc import Callable

from faunadb.errors import TooManyPending
from faunadb.histogram import Histogram, RecentMaximum
from faunadb.node.call import Call
from faunadb.node.member import TICK_S, Member
from faunadb.node.pipeline import Pipeline
from faunadb.node.ticker import Ticker
from faunadb.ports import Clock

# An event loop that uses this much CPU time between two ticks is woken for every tick. That costs
# little in comparison, and lets `delays` record every long iteration.
BUSY_CPU_S = TICK_S / 2
BUSY_BATCHES = 6  # So is one with this many batches, because each would compute the deadline anew.
MEMORY_CHECK_CPU_S = 0.01  # The event loop can allocate only a few MiB in this much CPU time.
POLL_INTERVAL_S = 0.18  # just under two heartbeat intervals

_STOPPED_MESSAGE = "This member has left the cluster. Send the query to another member."


class MemberDriver:
    """Runs `member` on the current event loop. `fatal` must terminate the process.

    `cpu_time_s` returns the CPU time that the calling thread has used. `check_memory` is called
    after each `MEMORY_CHECK_CPU_S` of that time.
    """

    def __init__(
        self,
        member: Member,
        clock: Clock,
        fatal: Callable[[BaseException], None],
        cpu_time_s: Callable[[], float] = lambda: 0.0,
        pipeline: Pipeline | None = None,
        *,
        check_memory: Callable[[], None] = lambda: None,
    ) -> None:
        self._check_memory = check_memory
        self._checked_cpu_s = 0.0
        self._cpu_time_s = cpu_time_s
        self._pipeline = pipeline or Pipeline()
        self.member = member
        self._clock = clock
        self._fatal = fatal
        self._loop = asyncio.get_running_loop()
        self._is_end_scheduled = False
        self._is_ending_batch = False
        self._stopped = False
        self._ticker: Ticker | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._deadline_s = 0.0  # of the timer
        self._tick_cpu_s = 0.0  # the CPU time at the last tick
        self._was_busy = False  # between the last two ticks
        self._batches = 0  # since the last tick
        self._poll = asyncio.Event()
        self._polled_s = 0.0
        self.delays = Histogram()  # how late each deadline was met, in seconds
        self.longest_delay = RecentMaximum()
        self.longest_cpu_time = RecentMaximum()  # used by the event loop while a tick was due

    # ------------------------------------------------------------ events

    def submit(self, call: Call) -> None:
        if self._stopped:
            call.done(TooManyPending(_STOPPED_MESSAGE, retry_after_s=1))
        else:
            self.act(self.member.router.submit, call)

    def act[*Arguments, T](
        self, event: Callable[[*Arguments], T], *arguments: *Arguments
    ) -> T | None:
        """Call `event` as part of the current batch. Every change to the member must use this.

        Returns the result of `event`. Does nothing once the driver has stopped.
        """
        if self._stopped:
            return None
        try:
            if not self._is_end_scheduled:
                self._schedule_end()
                if not self._is_ending_batch:  # a reply can submit the next query of its connection
                    self._catch_up()
            return event(*arguments)
        except Exception as error:  # noqa: BLE001 - every exception is fatal
            self._crash(error)
            return None

    # ------------------------------------------------------------ time

    def start(self) -> None:
        """Start the member's timers, which run until the driver stops."""
        self._deadline_s = self._clock.monotonic_s()
        self._tick_cpu_s = self._cpu_time_s()
        self._ticker = Ticker(self.member, self._deadline_s)
        self._set_timer()

    async def next_poll(self) -> None:
        """Wait for the next time to inspect the member, about five times a second.

        Use this instead of sleeping. It shares a wake-up with a tick, and waking an idle process
        costs far more CPU time than an inspection. The last poll happens when the driver stops.
        """
        await self._poll.wait()

    def stop(self) -> None:
        """Stop accepting events, and fail all pending queries."""
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()
        self._begin_poll()
        self.member.router.close()
        self.member.state.run_queue.evaluations.close()
        self._pipeline.send_output()
        try:
            self.member.state.flush()  # for the last checkpoint, and to end an open transaction
        except Exception as error:  # noqa: BLE001 - every exception is fatal
            self._crash(error)

    def _catch_up(self) -> None:
        """Deliver the ticks that have passed, and record how late they are."""
        now_s = self._clock.monotonic_s()
        if self._ticker is None or not self._ticker.catch_up(now_s):
            return
        before_s = self._tick_cpu_s
        self._tick_cpu_s = self._cpu_time_s()
        cpu_s = self._tick_cpu_s - before_s
        delay_s = max(0.0, now_s - self._deadline_s)
        self._was_busy = cpu_s >= BUSY_CPU_S or self._batches >= BUSY_BATCHES
        self._batches = 0
        self._deadline_s = max(self._deadline_s, now_s)
        self.delays.add(delay_s)
        self.longest_delay.add(now_s, delay_s)
        self.longest_cpu_time.add(now_s, min(cpu_s, delay_s + TICK_S))
        if self._tick_cpu_s - self._checked_cpu_s >= MEMORY_CHECK_CPU_S:
            self._checked_cpu_s = self._tick_cpu_s
            self._check_memory()
        if now_s - self._polled_s >= POLL_INTERVAL_S:
            self._polled_s = now_s
            self._begin_poll()

    def _begin_poll(self) -> None:
        self._poll.set()
        self._poll.clear()

    def _set_timer(self) -> None:
        if self._ticker is None:
            return
        self._batches += 1
        next_tick_s = self._ticker.ticked_s + TICK_S
        deadline_s = next_tick_s if self._was_busy else self._ticker.deadline_s
        if deadline_s != next_tick_s and self._cpu_time_s() - self._tick_cpu_s >= BUSY_CPU_S:
            deadline_s = next_tick_s
        if self._timer is not None:
            if deadline_s == self._deadline_s:
                return
            self._timer.cancel()
        self._deadline_s = deadline_s
        self._timer = self._loop.call_later(deadline_s - self._clock.monotonic_s(), self._wake)

    def _wake(self) -> None:
        self._timer = None
        self.act(self._catch_up)

    # ------------------------------------------------------------ batches

    def _schedule_end(self) -> None:
        if not self._is_end_scheduled:
            self._is_end_scheduled = True
            self._pipeline.evaluate(self._end_batch)

    def _end_batch(self) -> None:
        self._is_end_scheduled = False
        if self._stopped:
            return
        self._is_ending_batch = True
        try:
            self.member.end_batch()
            self._pipeline.send_output()  # Peers and clients need not wait for the timer to be set.
            self._is_ending_batch = False
            self._set_timer()
            if self.member.has_backlog:
                self._schedule_end()
        except Exception as error:  # noqa: BLE001 - every exception is fatal
            self._crash(error)

    def _crash(self, error: BaseException) -> None:
        self._stopped = True
        self._fatal(error)
