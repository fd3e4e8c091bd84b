"""The asyncio driver of a `Member`, which delivers its events and timer ticks.

All events in one iteration of the event loop form a batch. The first event schedules the flush with
`call_soon`, so batches grow under load and a single client sees no added latency. The flush ends
with one write to each peer, which carries all the messages of the batch.

Note: an exception from the member means that an invariant is broken. It terminates the process,
because the member's later messages could not be trusted.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import TypeVar, TypeVarTuple

from faunadb.errors import TooManyPending
from faunadb.histogram import Histogram, RecentMaximum
from faunadb.node.member import TICK_S, Member
from faunadb.node.requests import Cancel, Query, Reply
from faunadb.ports import Clock
from faunadb.raft.entries import MemberId
from faunadb.raft.events import Token
from faunadb.raft.messages import Message

Arguments = TypeVarTuple("Arguments")
T = TypeVar("T")

# The most ticks delivered at once after the event loop was blocked. It equals the heartbeat
# interval, so a leader that has missed a heartbeat sends it immediately.
CATCH_UP_TICKS_MAX = 10

_STOPPED_MESSAGE = "This member has left the cluster. Send the query to another member."


class MemberDriver:
    """Runs `member` on the current event loop. `fatal` must terminate the process.

    `cpu_time_s` returns the CPU time that the calling thread has used. `flush_peers` writes the
    messages that are queued for other members.
    """

    def __init__(
        self,
        member: Member,
        clock: Clock,
        fatal: Callable[[BaseException], None],
        cpu_time_s: Callable[[], float] = lambda: 0.0,
        flush_peers: Callable[[], None] = lambda: None,
    ) -> None:
        self._cpu_time_s, self._flush_peers = cpu_time_s, flush_peers
        self.member = member
        self._clock, self._fatal = clock, fatal
        self._loop = asyncio.get_running_loop()
        self._flush_scheduled = False
        self._stopped = False
        self.heartbeat_s = clock.monotonic_s()  # time of the last tick, for the liveness probe
        self.delays = Histogram()  # how late each tick was, in seconds
        self.longest_delay = RecentMaximum()
        self.longest_cpu_time = RecentMaximum()  # used by the event loop between two ticks

    # ------------------------------------------------------------ events

    def submit(self, query: Query, reply: Reply) -> Cancel | None:
        if self._stopped:
            reply(TooManyPending(_STOPPED_MESSAGE, retry_after_s=1))
            return None
        return self.act(self.member.submit, query, reply)

    def received(self, nonce: bytes, message: Message) -> None:
        self.act(self.member.received, nonce, message)

    def received_node_message(self, sender: MemberId, kind: int, body: bytes | memoryview) -> None:
        self.act(self.member.received_node_message, sender, kind, body)

    def peer_lost(self, member: MemberId) -> None:
        self.act(self.member.peer_lost, member)

    def disconnected(self, member: MemberId) -> None:
        self.act(self.member.disconnected, member)

    def persisted(self, tokens: Sequence[Token]) -> None:
        """Report synced log writes. Only the last token is passed on, as it implies the others."""
        self.act(self.member.persisted, tokens[-1])

    def act(self, event: Callable[[*Arguments], T], *arguments: *Arguments) -> T | None:
        """Call `event` as part of the current batch. Every change to the member must use this.

        Returns the result of `event`. Does nothing once the driver has stopped.
        """
        if self._stopped:
            return None
        if not self._flush_scheduled:  # first, to precede the writes that `event` schedules
            self._schedule_flush()
        try:
            return event(*arguments)
        except Exception as error:  # noqa: BLE001 - every exception is fatal
            self._crash(error)
            return None

    # ------------------------------------------------------------ time

    async def run_ticker(self) -> None:
        """Tick the member every `TICK_S` until the driver stops."""
        due_s = self.heartbeat_s = self._clock.monotonic_s()
        cpu_s = self._cpu_time_s()
        while not self._stopped:
            now_s = self._clock.monotonic_s()
            delay_s = max(0.0, now_s - self.heartbeat_s - TICK_S)
            cpu_before_s, cpu_s = cpu_s, self._cpu_time_s()
            self.delays.add(delay_s)
            self.longest_delay.add(now_s, delay_s)
            self.longest_cpu_time.add(now_s, cpu_s - cpu_before_s)
            ticks = min(int((now_s - due_s) / TICK_S), CATCH_UP_TICKS_MAX)
            for _ in range(ticks):
                self.act(self.member.tick)
            due_s = max(due_s + ticks * TICK_S, now_s - TICK_S)
            self.heartbeat_s = now_s
            await asyncio.sleep(max(0.001, due_s + TICK_S - self._clock.monotonic_s()))

    def stop(self) -> None:
        """Stop accepting events, and fail all pending queries."""
        self._stopped = True
        self.member.router.close()
        if self.member.state.is_flushing:
            self.member.state.flush()  # ends the open write transaction

    def _schedule_flush(self) -> None:
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush_batch)

    def _flush_batch(self) -> None:
        self._flush_scheduled = False
        if self._stopped:
            return
        try:
            self.member.flush_batch()
            self._flush_peers()
        except Exception as error:  # noqa: BLE001 - every exception is fatal
            self._crash(error)
            return
        if self.member.has_backlog:
            self._schedule_flush()

    def _crash(self, error: BaseException) -> None:
        self._stopped = True
        self._fatal(error)
