"""The queue that spreads query evaluation over iterations of the event loop.

Thousands of evaluations can become ready at once: a read point releases all reads of its batch, and
a new leader receives all writes that waited for it. Work runs immediately until the current batch
has used its time slice. The rest waits for later batches, so that ticks and Raft messages are
handled in between (safety rule 29 in `docs/internals/safety.md`). Waiting tenants get equal time.
A call that is expected to pause also waits for a place (`overload/places.py`). A read or write that
would wait too long is refused (`overload/backlog.py`). Other work is never refused.

Note: anything can happen while work waits, including the loss of leadership. Work must check its
preconditions when it runs.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from faunadb.errors import DeadlineExceeded, FaunaError, Overloaded
from faunadb.node.call import Call
from faunadb.node.overload.backlog import TARGET_S, Backlog, Lane
from faunadb.node.overload.costs import Costs, lane_of_kind, routing_path
from faunadb.node.overload.pauses import SLICE_S, Evaluations
from faunadb.node.requests import NOT_BEGUN
from faunadb.node.tenants.fair_queue import QUANTUM_S, FairQueue, Path
from faunadb.node.tenants.tenant import TenantPath
from faunadb.ports import Clock

Work = Callable[[], None]
Stage = Callable[[Sequence[Call]], None]


class _Turn(list[Call]):
    """Calls of one lane and tenant that have waited together."""

    def __init__(
        self, lane: Lane, tenant: TenantPath, path: Path, since_s: float, *, may_refuse: bool
    ) -> None:
        self.may_refuse = may_refuse
        self.lane = lane
        self.tenant = tenant
        self.since_s = since_s
        self.path = path  # in the `FairQueue`
        self.rest: Sequence[Call] = ()  # those that did not fit into the turn


class RunQueue:
    """Runs work for about `SLICE_S` in each batch."""

    def __init__(self, clock: Clock) -> None:
        self._now_s = clock.monotonic_s
        self._waiting = FairQueue[Work]()
        self._turns: dict[int, _Turn] = {}  # those in `_waiting`, by `id`
        self.backlog = Backlog("the event loop")
        self.costs = Costs()
        self.evaluations = Evaluations(clock, self.costs)
        self._places = self.evaluations.places
        self.freeing_count = 0  # the collections that `freeing.py` still holds
        self._left_s = SLICE_S
        self._until_s: float | None = None  # the end of the slice, while work is running

    def __len__(self) -> int:
        """Return the number of waiting items and paused evaluations."""
        return self._waiting.count + len(self.evaluations.paused)

    def run(self, work: Work, tenant: TenantPath = ()) -> None:
        """Run `work` now if the slice has time left, and otherwise in a later batch.

        Work that continues the running work does not wait behind the queue a second time.
        """
        if self._until_s is None:
            if self._has_ready() or self._left_s <= 0:
                self.defer(work, tenant)
            else:
                self._run(work)
        elif self._now_s() < self._until_s:
            work()
        else:
            self._waiting.push(tenant, work, first=True)

    def refusal(self, call: Call) -> Overloaded | None:
        """Return the error for a query whose evaluation would wait too long, or None."""
        return self.backlog.refusal(*self.costs.place(call), call.query, self._now_s())

    def in_slice(
        self, calls: Sequence[Call], resume: Stage, *, may_refuse: bool = True
    ) -> Iterator[Call]:
        """Yield the calls that the caller may process now. The caller must take them all.

        The others wait in one group for each lane and tenant, which `resume` gets in its turn.
        With `may_refuse`, a call can be refused instead, through its `done` in a later slice.
        """
        now_s = self._now_s
        awaited = self._places.awaited
        outer_until_s = self._until_s
        count = 0
        is_continuation = outer_until_s is not None and (len(calls) == 1 or type(calls) is _Turn)
        if is_continuation or not self._has_ready():
            started_s = now_s()
            at_s = started_s
            until_s = outer_until_s or started_s + self._left_s
            self._until_s = until_s
            if is_continuation:
                until_s = min(until_s, started_s + QUANTUM_S)
            try:
                for call in calls:
                    if at_s >= until_s:
                        break
                    if not (awaited and may_refuse and self._lacks_place(call)):
                        yield call
                    elif type(calls) is _Turn and self._places.must_wait(calls.path):
                        break
                    else:
                        self.enqueue([call], resume)
                    count = count + 1
                    at_s = now_s()
            finally:
                self._until_s = outer_until_s
            if outer_until_s is None:
                self._left_s -= at_s - started_s
        if type(calls) is _Turn:
            calls.rest = calls[count:]
        elif count < len(calls):
            self.enqueue(calls[count:], resume, may_refuse=may_refuse, first=is_continuation)

    def enqueue(
        self, calls: Sequence[Call], resume: Stage, *, may_refuse: bool = True, first: bool = False
    ) -> None:
        """Let calls wait for their turn, as in `in_slice`. See `FairQueue.push` for `first`."""
        for turn in self._admit(calls, may_refuse=may_refuse):
            self._turns[id(turn)] = turn
            self._waiting.push(turn.path, partial(self._take_turn, turn, resume), first=first)

    def defer(self, work: Work, tenant: TenantPath = ()) -> None:
        """Queue `work` without running it."""
        self._waiting.push(tenant, work)

    def next_slice(self) -> None:
        """Continue the paused evaluations, and run the waiting work that fits into a new slice."""
        self._left_s = SLICE_S
        if self.evaluations.paused:
            self.evaluations.take_turns(self._charge_if_contended)
        while self._left_s > 0 and self._has_ready():
            path, work = self._waiting.pop(self._places.awaited)
            before_s = self._left_s
            self._run(work)
            self._waiting.charge(path, before_s - self._left_s)

    def expire(self) -> None:
        """End the waiting calls whose turn would come too late, because a place can take long.

        The router would end them after their deadline, and a write with an unknown outcome.
        """
        ahead = Counter[Path]()
        for turn in list(self._turns.values()):
            if turn and turn.may_refuse and (errors := self._late(turn, turn, ahead[turn.path])):
                turn[:] = [call for call in turn if call not in errors]
                self.backlog.leave(turn.lane, turn.tenant, len(errors))
                for call, error in errors.items():
                    call.done(error)
            ahead[turn.path] += len(turn)

    def _has_ready(self) -> bool:
        return self._waiting.count > 0 and self._waiting.has_ready(self._places.awaited)

    def _lacks_place(self, call: Call) -> bool:
        return self._places.must_wait(self.costs.path(call, *self.costs.place(call)))

    def _charge_if_contended(self, path: Path, seconds: float) -> None:
        """Let a turn delay the next calls of its tenant, unless no other work was waiting."""
        if self._waiting.count:
            self._waiting.charge(path, seconds)

    def _admit(self, calls: Sequence[Call], *, may_refuse: bool) -> list[_Turn]:
        turns: dict[Path, _Turn] = {}
        now_s = self._now_s()
        for call in calls:
            query = call.query
            if may_refuse:
                lane, tenant = self.costs.place(call)
                if refusal := self.backlog.refusal(lane, tenant, query, now_s):
                    self.defer(partial(call.done, refusal), (Lane.RESERVED,))
                    continue
                path = self.costs.path(call, lane, tenant)
            else:
                lane = lane_of_kind(query)
                tenant = query.tenant.path
                path = routing_path(query, lane)
                if self.costs.place(call)[0] is not lane:
                    # Admission watches the other lane, so such calls must not pile up in this one.
                    path += ("routing",)
            if (turn := turns.get(path)) is None:
                turn = _Turn(lane, tenant, path, now_s, may_refuse=may_refuse)
                turns[path] = turn
            turn.append(call)
            self.backlog.enter(lane, tenant, now_s)
        return list(turns.values())

    def _take_turn(self, turn: _Turn, resume: Stage) -> None:
        if turn:
            self._serve(turn, resume)
        if turn:
            self._waiting.push(turn.path, partial(self._take_turn, turn, resume), first=True)
        else:
            del self._turns[id(turn)]

    def _serve(self, turn: _Turn, resume: Stage) -> None:
        count = len(turn)
        waited_s = self._now_s() - turn.since_s
        if turn.may_refuse and waited_s > TARGET_S and (late := self._late(turn, turn[:1], 0)):
            turn[0].done(late[turn[0]])
            turn.rest = turn[1:]
        else:
            resume(turn)
            if served := count - len(turn.rest):
                self.backlog.serve(turn.lane, turn.tenant, self._now_s(), served)
                self.backlog.waits.add(waited_s)
        turn[:], turn.rest = turn.rest, ()
        self.backlog.leave(turn.lane, turn.tenant, count - len(turn))

    def _late(self, turn: _Turn, calls: Sequence[Call], ahead: int) -> dict[Call, FaunaError]:
        """Return the errors for those `calls` that would end too late, behind `ahead` others."""
        now_s = self._now_s()
        waited_s = now_s - turn.since_s
        interval_s = self.backlog.interval_s(turn.lane)
        if turn.lane is Lane.COSTLY:  # In a burst it is unknown, but these calls have one shape.
            interval_s = max(interval_s, self.costs.expected_s(turn[0].query, turn[0].shape) or 0)
        # The paused evaluations of a group share its time, so each lasts for that many intervals.
        ahead += self._places.taken_count(turn.path)
        errors: dict[Call, FaunaError] = {}
        for count, call in enumerate(calls, ahead + 1):
            spare_s = call.deadline_s - now_s - (count - len(errors)) * interval_s
            if refusal := self.backlog.late_refusal(turn.lane, call.query, waited_s, spare_s):
                errors[call] = refusal
            elif now_s >= call.deadline_s:
                errors[call] = DeadlineExceeded(NOT_BEGUN)
        return errors

    def _run(self, work: Work) -> None:
        until_s = self._now_s() + self._left_s
        self._until_s = until_s
        try:
            work()
        finally:
            self._until_s = None
        self._left_s = until_s - self._now_s()
