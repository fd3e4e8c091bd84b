"""The asyncio driver of a member: ticks, turns, and nothing else.

Everything that happens to the member in one turn of the event loop is one batch: the first
event of a turn schedules its end with `call_soon`, so a busy loop makes bigger batches and a
single client pays no delay (RAFT.md §6).

Trap: an exception of the member is a broken invariant. It ends the process: nothing that this
member would say afterwards can be believed.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import TypeVarTuple

from faunadb.errors import TooManyPending
from faunadb.histogram import Histogram
from faunadb.node.member import TICK_S, Member
from faunadb.node.query.request import Query, Reply
from faunadb.ports import Clock
from faunadb.raft.entries import MemberId
from faunadb.raft.events import Token
from faunadb.raft.messages import Message

Arguments = TypeVarTuple("Arguments")

CATCH_UP_TICKS_MAX = 5  # a loop that was blocked does not make up for all of the time it lost

_STOPPED_MESSAGE = "This member has left the cluster. Send the query to another member."


class MemberDriver:
    """Carries events to `member` on the running loop; `fatal` ends the process."""

    def __init__(
        self, member: Member, clock: Clock, fatal: Callable[[BaseException], None]
    ) -> None:
        self.member = member
        self._clock, self._fatal = clock, fatal
        self._loop = asyncio.get_running_loop()
        self._flush_scheduled = False
        self._stopped = False
        self.heartbeat_s = clock.monotonic_s()  # when the loop last ticked: liveness
        self.delays = Histogram()  # of ticks

    # ------------------------------------------------------------ events, each a callback

    def submit(self, query: Query, reply: Reply) -> None:
        if self._stopped:
            reply(TooManyPending(_STOPPED_MESSAGE, retry_after_s=1))
        else:
            self.act(self.member.submit, query, reply)

    def received(self, nonce: bytes, message: Message) -> None:
        self.act(self.member.received, nonce, message)

    def received_node_message(self, sender: MemberId, kind: int, body: bytes | memoryview) -> None:
        self.act(self.member.received_node_message, sender, kind, body)

    def peer_lost(self, member: MemberId) -> None:
        self.act(self.member.peer_lost, member)

    def disconnected(self, member: MemberId) -> None:
        self.act(self.member.disconnected, member)

    def persisted(self, tokens: Sequence[Token]) -> None:
        """The log synced these writes; the newest says it of all."""
        self.act(self.member.persisted, tokens[-1])

    def act(self, event: Callable[[*Arguments], None], *arguments: *Arguments) -> None:
        """Let `event` happen to the member within this turn."""
        if self._stopped:
            return
        try:
            event(*arguments)
        except Exception as error:  # noqa: BLE001 - whatever it is, it is fatal
            self._crash(error)
            return
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush_batch)

    # ------------------------------------------------------------ time

    async def run_ticker(self) -> None:
        """Tick every `TICK_S`; a loop that was blocked catches up by a few ticks only."""
        due_s = self.heartbeat_s = self._clock.monotonic_s()
        while not self._stopped:
            now_s = self._clock.monotonic_s()
            self.delays.add(max(0.0, now_s - self.heartbeat_s - TICK_S))
            ticks = min(int((now_s - due_s) / TICK_S), CATCH_UP_TICKS_MAX)
            for _ in range(ticks):
                self.act(self.member.tick)
            due_s = max(due_s + ticks * TICK_S, now_s - TICK_S)
            self.heartbeat_s = now_s
            await asyncio.sleep(max(0.001, due_s + TICK_S - self._clock.monotonic_s()))

    def stop(self) -> None:
        """Take no more events, and answer all who wait."""
        self._stopped = True
        self.member.router.close()

    def _flush_batch(self) -> None:
        self._flush_scheduled = False
        if self._stopped:
            return
        try:
            self.member.flush_batch()
        except Exception as error:  # noqa: BLE001 - whatever it is, it is fatal
            self._crash(error)

    def _crash(self, error: BaseException) -> None:
        self._stopped = True
        self._fatal(error)
