"""The time slices in which connections take turns on the event loop.

Thousands of sockets can become readable in one iteration, and heartbeats must not wait for all of
them (safety rule 29 in `docs/internals/safety.md`).
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Hashable
from time import monotonic

TURN_S = 0.001
AUTHENTICATED_SLICE_S = 0.02
ANONYMOUS_SLICE_S = 0.005
REST_S_MAX = 0.05

Turn = Callable[[], bool]  # does a short piece of work, and returns whether its peer is anonymous


class TurnQueue:
    """A queue of turns that share `slice_s` seconds of each iteration of the event loop.

    Each turn belongs to a group, and the groups alternate, however many turns each has queued.
    After a full slice, the queue rests for as long as it has worked for anonymous peers. They
    therefore get at most half of the time. `defer` schedules the next slice, as `call_soon` does.
    """

    def __init__(
        self, slice_s: float, defer: Callable[[Callable[[], None]], object] | None = None
    ) -> None:
        self._slice_s = slice_s
        self._loop = asyncio.get_running_loop()
        self._defer = defer or self._loop.call_soon
        self._waiting = OrderedDict[Hashable, OrderedDict[Turn, None]]()
        self._spent_s = self._anonymous_s = 0.0
        self._is_running = self._is_scheduled = False

    def add(self, group: Hashable, turn: Turn, *, is_first: bool = False) -> None:
        """Queue `turn` after the others of its group, or before them if `is_first`."""
        if (turns := self._waiting.get(group)) is None:
            turns = self._waiting[group] = OrderedDict()
        turns[turn] = None
        turns.move_to_end(turn, last=not is_first)
        self._schedule_end()

    def offer(self, group: Hashable, turn: Turn) -> None:
        """Run `turn` at once if no other is waiting and the slice has room, or else queue it."""
        if self._waiting or self._is_running or self._spent_s >= self._slice_s:
            self.add(group, turn)
        else:
            self._run_turn(turn)
            if self._spent_s > TURN_S:  # less is carried over, which saves an iteration
                self._schedule_end()
        if self._waiting:
            self.run()

    def discard(self, group: Hashable, turn: Turn) -> None:
        """Remove `turn` if it is queued."""
        if turn in self._waiting.get(group, ()):
            del self._waiting[group][turn]
            if not self._waiting[group]:
                del self._waiting[group]

    def run(self) -> None:
        """Run the waiting turns that fit into the current slice."""
        while self._waiting and self._spent_s < self._slice_s and not self._is_running:
            group, turns = self._waiting.popitem(last=False)
            turn, _ = turns.popitem(last=False)
            if turns:
                self._waiting[group] = turns
            self._run_turn(turn)

    def _run_turn(self, turn: Turn) -> None:
        self._is_running, began_s = True, monotonic()
        try:
            is_anonymous = turn()
        finally:
            self._is_running = False
        took_s = monotonic() - began_s
        self._spent_s += took_s
        if is_anonymous:
            self._anonymous_s += took_s

    def _schedule_end(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._defer(self._end_slice)

    def _end_slice(self) -> None:
        if self._anonymous_s and self._spent_s >= self._slice_s:
            self._loop.call_later(min(self._anonymous_s, REST_S_MAX), self._begin_slice)
        else:
            self._begin_slice()

    def _begin_slice(self) -> None:
        self._spent_s = self._anonymous_s = 0.0
        try:
            self.run()
        finally:
            self._is_scheduled = False
            if self._waiting or self._spent_s > TURN_S:
                self._schedule_end()
