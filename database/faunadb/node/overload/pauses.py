"""Evaluations that pause, so that the event loop can do other work between their turns.

Each evaluation runs on a greenlet. The query engine only calls `TimeLimit.check`, which switches
back to the event loop when the turn is over. Most queries end in their first turn. A paused one
holds no reader of the store: it opens a new one in each turn, and reads at its original timestamp.
See safety rules 29 and 51 in `docs/internals/safety.md`.

Note: anything can happen during a pause. An evaluation must not change state that it shares with
others across a check, nor iterate over such state.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from typing import Any, NoReturn, cast

from greenlet import getcurrent, greenlet

from faunadb.errors import DeadlineExceeded, FaunaError, InvalidRequest, TooManyPending
from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.call import Call, Repetition
from faunadb.node.overload.costs import CEILING_S, ORDINARY_WRITE_S, Costs
from faunadb.node.overload.places import Places
from faunadb.node.overload.stalls import Stalls
from faunadb.node.requests import CANCELLED, Query
from faunadb.node.tenants.fair_queue import FairQueue, Path
from faunadb.ports import Clock
from faunadb.store.keyspace.ports import Reader

SLICE_S = 0.01  # the time for one kind of work in an iteration of the event loop
FIRST_TURN_S = 0.005
TURN_S = 0.002
# A write that ends in its first turn cannot conflict. Its turn is therefore measured in CPU time,
# and is longer once it has written. On a throttled member, heartbeats limit the elapsed time.
WRITE_TURN_S = 0.022
FIRST_TURN_ELAPSED_S_MAX = 0.25
EXTRA_S_MAX = 10.0  # beyond the ceiling, for a read that fills or uses the column cache
# The growth of the whole process since no evaluation was paused. Their own memory cannot be
# measured, because the process does not grow when they reuse what other work has freed.
PAUSED_BYTES_MAX = 16 * 1024 * 1024
UNRELEASED_BYTES_MAX = PAUSED_BYTES_MAX // 4  # of that growth, when the next measurement begins
# Python keeps a freed arena while one object in it lives. Queries could refill such arenas without
# any growth and then add more each time, so the growth in objects is limited too.
PAUSED_OBJECTS_MAX = 400_000  # about 12 MiB of the smallest objects
PAUSE_FRAMES = 30  # of the stack, which is about twice what a pause needs
_TOO_SLOW = (
    "The query did not finish within its timeout. Nothing was applied. Process less data per "
    "query, or raise the query timeout and any `query_timeout_ms` of the database."
)
Failure = OverBudget | FaunaError


class TimeLimit:
    """The limit on work that cannot pause. `now_s` is a monotonic clock.

    The operating system can preempt the process at any moment, and short work should not fail
    because of that. The first overrun therefore only restarts the limit.
    """

    __slots__ = ("_has_restarted", "extra_s", "has_written", "now_s", "until_s")

    def __init__(self, now_s: Callable[[], float]) -> None:
        self.now_s = now_s
        self.until_s = now_s() + SLICE_S
        self.has_written = False
        self.extra_s = 0.0
        self._has_restarted = False

    def uncounted(self) -> AbstractContextManager[None]:
        """Add a block's CPU time to `extra_s`, which raises the ceiling, and ignore its waits."""
        return nullcontext()

    def wait_until(self, is_ready: Callable[[], bool]) -> None:  # noqa: ARG002
        """Pause until `is_ready` returns true. Raises as `overrun` does."""
        raise OverBudget("time")

    def check(self) -> None:
        """Call `overrun` if the time has run out."""
        if self.now_s() >= self.until_s:
            self.overrun()

    def overrun(self) -> None:
        """Postpone `until_s`, or raise `OverBudget` if no time is left."""
        if self._has_restarted:
            raise OverBudget("time")
        self._has_restarted = True
        self.until_s = self.now_s() + SLICE_S


class NoPlace(OverBudget):
    """An evaluation could not pause. Its call should wait in the queue, and start again."""


class _NoReader:
    """The reader of a stopped evaluation, whose code may catch `OverBudget` and try another way."""

    def __getattr__(self, _: str) -> NoReturn:
        raise OverBudget("time")


class Evaluation[T](TimeLimit):
    """One evaluation of `call` on the event loop. `stored` is the reader of its current turn.

    The engine sets `around_pause`, which must call its argument to pause and to get the next
    reader. The owner of a paused evaluation sets two functions. `open_store` opens that reader, or
    raises `OverBudget` or `TooManyPending` if the snapshot is gone. `done` gets the outcome.
    """

    around_pause: Callable[[Callable[[], Reader]], None] | None = None
    open_store: Callable[[], AbstractContextManager[Reader]]
    done: Callable[[T | Failure], None]
    stack: greenlet
    path: Path  # in the queues, once it has paused
    stop: Failure | None = None  # the outcome, once it must not continue
    is_ready: Callable[[], bool] | None = None  # It gets no turn while this is false.
    size_bytes = 0  # by which the process has grown in its turns; the largest is stopped first
    _outcome: T | Failure | None = None
    _opened: ExitStack | None = None
    _work_s = 0.0
    _has_paused = False
    _uncounted_from_s: tuple[float, float] | None = None  # the CPU time and the disk waits
    _uncounted_disk_s = 0.0  # Only the deadline limits it, because a worker would wait as long.
    # These measurements of the whole thread move forward by what others use during the pauses.
    _disk_from_s: float | None = None
    _others_bytes = 0

    def __init__(self, owner: Evaluations, call: Call, stored: Reader) -> None:
        self.owner = owner
        self.call = call
        self.stored = stored
        self.now_s = owner.now_s
        self._began_s = self.now_s()
        self.until_s = self._began_s + FIRST_TURN_S
        self.has_written = False
        self.extra_s = 0.0
        self._cpu_from_s = owner.clock.cpu_s()
        # Measuring the memory before every evaluation would slow the short ones.
        self._first_bytes = self.memory_bytes() if owner.paused else 0

    def cpu_s(self) -> float:
        """Return the CPU time of its turns so far."""
        return self.owner.clock.cpu_s() - self._cpu_from_s

    @contextmanager
    def uncounted(self) -> Iterator[None]:
        self._uncounted_from_s = self.cpu_s(), self._disk_s()
        before_s = self.extra_s
        try:
            yield
        finally:
            self._add_uncounted()
            self._uncounted_from_s = None
        # Long work leaves free memory between what it keeps, which would count as the query's.
        is_long = self.extra_s - before_s > FIRST_TURN_S
        if is_long and self.memory_bytes() - self._first_bytes > UNRELEASED_BYTES_MAX:
            self.owner.release_memory()

    def _add_uncounted(self) -> None:
        if self._uncounted_from_s is not None:
            cpu_from_s, disk_from_s = self._uncounted_from_s
            cpu_s = self.cpu_s()
            disk_s = self._disk_s()
            self._uncounted_from_s = cpu_s, disk_s
            self.extra_s += cpu_s - cpu_from_s
            self._uncounted_disk_s += disk_s - disk_from_s

    def memory_bytes(self) -> int:
        """Return the memory of the process, without its growth during the pauses."""
        measure = self.owner.memory_bytes
        return measure() - self._others_bytes if measure else 0

    def overrun(self) -> None:
        """Pause until the next turn. Raises `OverBudget` after a `stop`, and at the ceiling."""
        if self.stop is None:
            if not (self.call.is_read_only or self._has_paused) and self._extend_first_turn():
                return
            assert self.around_pause is not None
            _require_stack(PAUSE_FRAMES)
            self.around_pause(self._pause)
        is_limited = self.call.repetition and not self.call.query.tenant.is_trusted
        self._add_uncounted()
        ceiling_s = ORDINARY_WRITE_S if is_limited else CEILING_S + min(self.extra_s, EXTRA_S_MAX)
        if self.stop is not None or self._work_s - self._uncounted_disk_s >= ceiling_s:
            self.until_s = 0.0
            raise OverBudget("time")

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        self.is_ready = is_ready
        try:
            while not is_ready():
                self.overrun()
        finally:
            self.is_ready = None

    def _extend_first_turn(self) -> bool:
        """Postpone `until_s` and return True if a write has not used up its first turn."""
        repetition = self.call.repetition
        turn_s = WRITE_TURN_S if self.has_written and not repetition else FIRST_TURN_S
        if repetition is Repetition.UNPAUSED:
            turn_s = ORDINARY_WRITE_S
        now_s = self.now_s()
        left_s = turn_s - self.cpu_s() - self._disk_s()
        self.until_s = min(now_s + left_s, self._began_s + FIRST_TURN_ELAPSED_S_MAX)
        return self.until_s > now_s

    def _disk_s(self) -> float:
        """Return its waits for the disk since this was first called."""
        total_s = self.owner.clock.disk_wait_s()
        if self._disk_from_s is None:
            self._disk_from_s = total_s
        return total_s - self._disk_from_s

    def run(self, work: Callable[..., T], arguments: tuple[Any, ...]) -> None:
        """Do all of `work`. This runs on `stack`."""
        try:
            result = work(self, *arguments)
            self._outcome = self.stop or result
        except (OverBudget, InvalidRequest, TooManyPending) as error:
            error.__context__ = None  # Its frames refer to the objects that keep this outcome.
            self._outcome = self.stop or error.with_traceback(None)
        finally:
            self.around_pause = None  # It refers to this object.
            if self._opened is not None:
                self._opened.close()

    def switch(self, *arguments: object) -> T | Failure | Evaluation[T]:
        """Run one turn. Return the outcome, or this object if it has paused."""
        self.owner.stalls.begin_turn()
        self.stack.switch(*arguments)
        self.owner.stalls.end_turn(self.call.query)
        outcome = self._outcome
        self._outcome = None
        return self if outcome is None else outcome

    def _pause(self) -> Reader:
        self._opened = self._opened or ExitStack()
        self._opened.close()
        self.stored = cast("Reader", _NoReader())
        self._wait_for_turn()
        if self.stop is None:
            try:
                self.stored = self._opened.enter_context(self.open_store())
            except (OverBudget, TooManyPending) as error:
                self.stop = error.with_traceback(None)
        return self.stored

    def _wait_for_turn(self) -> None:
        """Switch to the event loop, and leave what it uses meanwhile out of the measurements."""
        clock = self.owner.clock
        cpu_s = self.cpu_s()
        disk_s = self._disk_s()
        self._has_paused = True
        own_bytes = self.memory_bytes()
        self._work_s = cpu_s + disk_s
        self._first_bytes = self._first_bytes or own_bytes
        self.size_bytes = max(0, own_bytes - self._first_bytes)
        _switch_back()
        self.until_s = self.now_s() + TURN_S
        self._cpu_from_s = clock.cpu_s() - cpu_s
        self._disk_from_s = clock.disk_wait_s() - disk_s
        self._others_bytes += self.memory_bytes() - own_bytes
        if self.extra_s:
            # Each fill releases the temporary arrays of all queries, which they then allocate
            # again. That must not add up to more than the growth of the whole process.
            self._others_bytes = max(0, self._others_bytes)


class Evaluations:
    """Starts the evaluations of one member, and gives turns to those that have `paused`.

    `now_s` is the clock that ends turns. `memory_bytes` returns the memory of the process. Without
    it, a query has no reserve of steps. `release_memory` returns free memory to the system.
    `count_objects` returns the number of objects in the process.
    """

    def __init__(self, clock: Clock, costs: Costs) -> None:
        self.clock = clock
        self.costs = costs
        self.stalls = Stalls(clock.monotonic_s)
        self.now_s = clock.monotonic_s
        self.memory_bytes: Callable[[], int] | None = None
        self.release_memory: Callable[[], None] = lambda: None
        self.count_objects: Callable[[], int] = lambda: 0
        self.paused: list[Evaluation[Any]] = []
        self.places = Places()
        self.pauses_total = 0
        self._turns = FairQueue[Evaluation[Any]]()
        self._idle: greenlet | None = None
        self._idle_since_s = 0.0  # the end of the last turn
        self._base_bytes = 0  # the memory of the process when the first evaluation paused
        self._base_objects = 0

    def start[*Arguments, T](
        self,
        call: Call,
        stored: Reader,
        work: Callable[[Evaluation[T], *Arguments], T],
        *arguments: *Arguments,
        may_pause: bool = True,
    ) -> T | Failure | Evaluation[T]:
        """Give `work` its first turn. Return its outcome, or the evaluation if it has paused."""
        if self.stalls.is_moved(call.query):
            return OverBudget("time")
        evaluation: Evaluation[T] = Evaluation(self, call, stored)
        evaluation.stack = self._idle or _new_stack()
        self._idle = None
        outcome = evaluation.switch(evaluation, work, arguments)
        if outcome is evaluation:
            evaluation.path = self.costs.path(call, *self.costs.place(call))
            may_pause &= self.places.has_share(call.query)
            may_pause &= not (self.paused and (self._exceeds_objects() or self._exceeds_bytes()))
            if may_pause and self.places.is_free(call.query, evaluation.path):
                self._add(evaluation)
                return outcome
            call.lacked_place |= may_pause
            evaluation.stop = NoPlace("time") if may_pause else OverBudget("time")
            outcome = evaluation.switch()
        self._idle = evaluation.stack
        return outcome

    def is_paused(self, call: Call) -> bool:
        return any(evaluation.call is call for evaluation in self.paused)

    def take_turns(self, charge: Callable[[Path, float], None]) -> None:
        """Continue the paused evaluations, and `charge` each turn to its path.

        They get one turn, or as much time as other work has had since their last one. A paused
        write therefore ends soon even if the member is saturated. While they exceed their memory,
        the largest moves to a worker instead.
        """
        self._stop_overdue()
        if self.paused and self._exceeds_memory():
            largest = max(self.paused, key=lambda each: each.size_bytes)
            largest.stop = OverBudget("memory")
            self._take_turn(largest)
            self.release_memory()
            return
        now_s = self.now_s()
        until_s = now_s + min(now_s - self._idle_since_s, SLICE_S)
        waiting = list[Evaluation[Any]]()
        while len(self.paused) > len(waiting):
            path, evaluation = self._turns.pop()
            if evaluation not in self.paused:
                continue
            if evaluation.is_ready and not evaluation.is_ready():
                waiting.append(evaluation)
                continue
            self._take_turn(evaluation)
            self._idle_since_s = self.now_s()
            self._turns.charge(path, self._idle_since_s - now_s)
            charge(path, self._idle_since_s - now_s)
            now_s = self._idle_since_s
            if now_s + TURN_S > until_s:
                break
        for evaluation in waiting:
            self._turns.push(evaluation.path, evaluation)

    def cancel(self, query: Query) -> None:
        """Stop the paused evaluation of this very `query` object, if there is one."""
        for evaluation in self.paused:
            evaluation.call.is_cancelled |= evaluation.call.query is query

    def close(self) -> None:
        """Unwind all paused evaluations without an outcome, because the member has stopped."""
        for evaluation in list(self.paused):
            evaluation.stop = OverBudget("time")
            evaluation.switch()
            self._remove(evaluation)

    def _add(self, evaluation: Evaluation[Any]) -> None:
        if not self.paused:
            self._reset_growth()
            self._idle_since_s = self.now_s()
        self.paused.append(evaluation)
        self.places.take(evaluation.call.query, evaluation.path)
        self._turns.push(evaluation.path, evaluation)
        self.pauses_total += 1

    def _remove(self, evaluation: Evaluation[Any]) -> None:
        self.paused.remove(evaluation)
        self.places.release(evaluation.call.query, evaluation.path)
        self._idle = evaluation.stack
        if not self.paused:
            self._turns = FairQueue()

    def _growth_bytes(self) -> int:
        return self.memory_bytes() - self._base_bytes if self.memory_bytes else 0

    def _reset_growth(self) -> None:
        """Measure from the current size. Free memory in it would let the growth accumulate."""
        self._base_objects = self.count_objects()
        growth_bytes = self._growth_bytes()
        if growth_bytes > UNRELEASED_BYTES_MAX:
            self.release_memory()
            self._base_bytes += self._growth_bytes()
        elif growth_bytes < 0:
            self._base_bytes += growth_bytes

    def _exceeds_objects(self) -> bool:
        return self.count_objects() - self._base_objects > PAUSED_OBJECTS_MAX

    def _exceeds_bytes(self) -> bool:
        return self._growth_bytes() > PAUSED_BYTES_MAX

    def _exceeds_memory(self) -> bool:
        """The bytes of a single evaluation have their own limit (`Budget.refill`)."""
        if self._exceeds_objects():
            return True
        if len(self.paused) == 1 or not self._exceeds_bytes():
            return False
        self.release_memory()
        return self._exceeds_bytes()

    def _stop_overdue(self) -> None:
        """End the evaluations that must not continue, without waiting for their turns."""
        now_s = self.clock.monotonic_s()
        for evaluation in list(self.paused):
            if evaluation.call.is_cancelled:
                evaluation.stop = DeadlineExceeded(CANCELLED)
            elif now_s >= evaluation.call.deadline_s:
                evaluation.stop = DeadlineExceeded(_TOO_SLOW)
            elif self.stalls.is_moved(evaluation.call.query):
                evaluation.stop = OverBudget("time")
            if evaluation.stop is not None:
                self._take_turn(evaluation)

    def _take_turn(self, evaluation: Evaluation[Any]) -> None:
        outcome = evaluation.switch()
        if outcome is evaluation:
            self._turns.push(evaluation.path, evaluation)
        else:
            self._remove(evaluation)
            evaluation.done(outcome)


def _require_stack(frames: int) -> bool:
    """Return True if `frames` further calls fit on the stack, and otherwise raise `OverBudget`.

    A pause runs on the query's stack. An overflow in it would leave the query with a closed reader,
    or interrupt an update of the leader's tip. `map` makes the calls count for the C stack too.
    """
    try:
        return not frames or all(map(_require_stack, [frames - 1]))
    except RecursionError:
        raise OverBudget("stack") from None


def _new_stack() -> greenlet:
    stack = greenlet(_serve)
    stack.switch()
    return stack


def _serve() -> None:
    """Run one evaluation after another. An idle greenlet refers to none of their objects."""
    while True:
        Evaluation.run(*_switch_back())


def _switch_back() -> Any:
    parent = getcurrent().parent
    assert parent is not None
    return parent.switch()
