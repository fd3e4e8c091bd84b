"""One request for live queries, whose subscriptions advance together in rounds.

1. A transaction writes to the read set of a subscription, or a version that it has read expires.
2. The session gets a read point, as a query does, but only once the client has read the previous
   output. A slow client therefore skips results, and none accumulate.
3. The outdated subscriptions are evaluated at that read point, one after another. Each evaluation
   is a request of the kind `LiveQuery`, with the limits and the privileges of any other request.
4. The results that differ from the previous ones are sent in one update.
5. The session rests for as long as the round took, so that it leaves time for other work.

If the request has `recover`, an error that follows from the data is watched like any other result,
and any other failure expires after a backoff. A change of the subscriptions takes effect before
step 2, so the update that confirms it includes every write that preceded it.

Invariants: a write that the caller may not see must not cause or alter a message (safety rule 39 in
`docs/internals/safety.md`). Heartbeats have a fixed schedule and no content. A query that reads the
clock would differ in every round, so it is first evaluated with the time of its previous result.
It gets the real time only in a round that sends an update anyway, or that follows a heartbeat.

Note: the member calls back while it applies entries, where an exception is fatal. Callbacks only
record their event, and `advance` does the work.
"""

import math
import random
import secrets
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Protocol

import msgspec

from faunadb.api.auth.gate import RevocationCheck
from faunadb.api.live import messages
from faunadb.api.ports import Database
from faunadb.api.responses import Sink
from faunadb.backoff import next_pause_s
from faunadb.errors import (
    FaunaError,
    InvalidRequest,
    Overloaded,
    QueryCancelled,
    RateLimited,
    TooManyPending,
    TooManyWrongPasswords,
)
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.auth.database_scope import unauthorized
from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.requests import Cancel, Fql, LiveQuery, LiveResult, Outcome, Query, Reply
from faunadb.node.state.read_watches import ReadWatches
from faunadb.node.tenants.tenant import TenantPath
from faunadb.node.workers.jobs import WorkerDied
from faunadb.store.writes.effects import ReadSet

HEARTBEAT_S = 5.0
REST_S_MIN = 0.01
REST_S_MAX = 1.0
ROUND_S_MAX = 300.0  # with the last evaluation, this is less than `mvcc_gc.QUERY_US_MAX`
ALARM_AHEAD_US = 2_000_000  # An expiry gets a timer once it is this near. Ticks are 1 s apart.
RETRIES_MAX = 5  # for consecutive evaluations that the member had no room for
BACKOFF_S_MIN = 1.0  # before a failed evaluation is repeated
BACKOFF_S_MAX = 30.0
# The memory of objects and index entries, apart from queries and keys.
SESSION_BYTES = 2048
SUBSCRIPTION_BYTES = 768
POINT_BYTES = 352
RANGE_BYTES = 704
_decode_result = msgspec.msgpack.Decoder(LiveResult).decode


@dataclass(slots=True)
class LiveStatistics:
    """The figures of a member's live queries, for its metrics."""

    sessions: int = 0
    subscriptions: int = 0
    held_bytes: int = 0
    evaluations_total: int = 0
    results_total: int = 0
    failures_total: int = 0


class Scheduler(Protocol):
    """The part of `scheduler.LiveQueries` that a session uses."""

    database: Database
    statistics: LiveStatistics

    def now_s(self) -> float: ...

    def ready(self, session: Session) -> None: ...

    def call_later(self, delay_s: float, callback: Callable[[], None], /) -> object: ...

    def read_point(self, done: Reply, *, is_probe: bool) -> None: ...

    def hold(self, tenant: TenantPath, size_bytes: int) -> TooManyPending | None: ...

    def remove(self, session: Session) -> None: ...


@dataclass(frozen=True, slots=True)
class LiveRequest:
    """A parsed request. Its evaluations use the envelope of `query`, which checks the secret.

    `count_passwords` reports the wrong passwords of an evaluation. With `recovers`, a subscription
    outlasts its errors.
    """

    query: Query
    subscriptions: dict[str, Fql]
    revocation: RevocationCheck
    count_passwords: Callable[[QueryResponse], None]
    recovers: bool


@dataclass(slots=True, eq=False)
class _Subscription:
    """One live query. Implements `Watcher`. Times are in microseconds."""

    session: Session
    name: str
    fql: Fql
    digest: bytes = b""  # of the last result that was sent
    evaluated_us: int = 0
    written_us: int = 1  # the last write to its read set
    expires_us: float = math.inf  # the first expiry of a version or secret that it has read
    clock_us: int = 0  # the time in its last result, or 0 if it has not read the clock
    reads_bytes: int = 0
    backoff_s: float = 0.0  # 0 unless its last evaluation failed without a result
    # Whether `expires_us` has passed. A standby's secrets expire before its read point gets there.
    is_expiring: bool = False

    def on_written(self, ts: int) -> None:
        was_current = self.written_us <= self.evaluated_us
        self.written_us = ts
        if was_current:
            self.session.wake()

    def on_failed(self) -> None:
        self.session.fail()

    def back_off(self, now_us: int, took_s: float) -> None:
        """Become outdated only after a delay, which grows with each failure and its duration."""
        self.backoff_s = next_pause_s(self.backoff_s, max(took_s, BACKOFF_S_MIN), BACKOFF_S_MAX)
        jitter = random.uniform(0.5, 1)  # noqa: S311 - not used for security
        self.expires_us = now_us + self.backoff_s * jitter * 1_000_000
        self.is_expiring = False
        self.written_us = 0
        self.clock_us = 0

    def is_outdated(self, ts: int) -> bool:
        return self.written_us > self.evaluated_us or self.expires_us <= ts or self.is_expiring


@dataclass(slots=True)
class _Round:
    """The evaluation of the outdated subscriptions at the read point `ts`."""

    ts: int
    began_s: float
    queue: deque[_Subscription]
    uses_real_time: bool  # whether the queries that read the clock advance to `ts`
    entries: list[bytes] = field(default_factory=list)  # of its update
    held_bytes: int = 0
    retries: int = 0

    def frozen_us(self, subscription: _Subscription) -> int:
        """Return the time to show to a subscription, or 0 for the real one."""
        is_frozen = not self.uses_real_time and subscription.clock_us < self.ts
        return subscription.clock_us if is_frozen else 0


class Session:
    """The subscriptions of one request. Implements `StreamProducer` and `WatchClient`."""

    def __init__(self, scheduler: Scheduler, watches: ReadWatches, request: LiveRequest) -> None:
        self.id = secrets.token_hex(8)
        self.tenant = scheduler.database.tenant(request.query.caller)
        self._scheduler = scheduler
        self._watches = watches
        self._request = request
        self.caller = request.query.caller
        self._subscriptions: list[_Subscription] = []
        self._change: tuple[dict[str, Fql], set[str]] | None = None  # added, removed
        self._revision = 0  # the number of changes that are applied
        self._sent_revision = 0  # the number of changes that are confirmed
        self._ts = request.query.last_txn_ts  # no update may have a lower one
        self._sink: Sink | None = None
        self._round: _Round | None = None
        self._outcome: Outcome | None = None  # of the read point or evaluation that was awaited
        self._error: FaunaError | None = None  # ends the session
        self._cancel: Cancel | None = None
        self._heartbeat_s = scheduler.now_s() + HEARTBEAT_S
        self._alarm_us = math.inf  # the last expiry that got a timer
        self._held_bytes = 0
        self._is_waiting = False
        self._has_ended = False
        self._is_heartbeat_due = False
        self._is_clock_due = False

    def open(self, done: Callable[[Outcome | None], None]) -> Call | None:
        """Check the secret and get the first read point. Call `done` with a failure, or None."""
        self._watches.clients[self] = None
        sizes = map(_query_bytes, self._request.subscriptions.values())

        def on_outcome(outcome: Outcome) -> None:
            failure = self._error or _unusable(outcome, self._ts)
            if failure is None:
                self._outcome = outcome
            else:
                self.lost()
            done(failure)

        if (refusal := self._hold(SESSION_BYTES + sum(sizes))) is not None:
            on_outcome(refusal)
            return None
        self._add(self._request.subscriptions)
        self._scheduler.database.submit(call := Call(self._request.query, on_outcome))
        return call

    def change(self, revision: int, added: dict[str, Fql], removed: frozenset[str]) -> None:
        """Add and remove subscriptions before the next round. An added one replaces its namesake.

        Raises `InvalidRequest`, or `TooManyPending` if there is no memory for them.
        """
        if self._change is not None or not self._revision == self._sent_revision == revision - 1:
            raise InvalidRequest(
                f"Revision {revision} is out of turn. Number the changes from 1, and send each "
                "after the update that confirms the previous one."
            )
        kept = {each.name: each.fql for each in self._subscriptions if each.name not in removed}
        messages.check_limits([fql.body for fql in (kept | added).values()])
        if refusal := self._hold(sum(map(_query_bytes, added.values()))):
            raise refusal
        self._change = added, {each.name for each in self._subscriptions if each.name in removed}
        self.wake()

    # ------------------------------------------------------------ events

    def begin(self, sink: Sink) -> None:
        """Send the first message to `sink`, and start the first round."""
        self._sink = sink
        sink.write(messages.start_line(HEARTBEAT_S, self.id if self._request.recovers else ""))
        self.wake()

    def wake(self) -> None:
        self._scheduler.ready(self)

    drained = wake

    def lost(self) -> None:
        """Release everything that the session holds."""
        if self._has_ended:
            return
        self._has_ended = True
        self._round = None
        self._outcome = None
        for subscription in list(self._subscriptions):
            self._remove(subscription)
        self._hold(-self._held_bytes)
        del self._watches.clients[self]
        self._scheduler.remove(self)
        if self._cancel is not None:
            self._cancel()

    def close(self, error: FaunaError) -> None:
        """End the response with `error` in an upcoming time slice."""
        self._error = self._error or error
        self.wake()

    def contain(self, step: Callable[..., None], *arguments: object) -> None:
        """Call `step`. After a failure the session ends, so that it never sends only heartbeats."""
        try:
            step(*arguments)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.SUBSCRIPTION, error)
            if self._sink is None or (self._error is None and not self._has_ended):
                self.fail()
            else:  # The session was already ending, and another attempt could fail forever.
                self.lost()
                self._sink.abort()

    def fail(self) -> None:
        """End the response after a contained failure."""
        self.close(TooManyPending("The live queries ended with an internal error. Reconnect."))

    def on_state_replaced(self) -> None:
        self.close(TooManyPending("This member has replaced its state. Reconnect."))

    def tick(self, now_s: float, now_us: int) -> None:
        """Confirm the read point if a heartbeat is due, and notice expiries and revocations."""
        if (error := self._request.revocation()) is not None:
            self.close(error)
        if now_s >= self._heartbeat_s:
            self._heartbeat_s = max(self._heartbeat_s + HEARTBEAT_S, now_s)
            self._scheduler.read_point(self._on_confirmed, is_probe=True)
        self._expire(now_us)
        self._set_alarm(now_us)

    def _set_alarm(self, now_us: int) -> None:
        """Handle the next expiry on time, so that a hidden write cannot be what reports it."""
        next_us = min((each.expires_us for each in self._subscriptions), default=math.inf)
        if next_us != self._alarm_us and next_us < now_us + ALARM_AHEAD_US:
            self._alarm_us = next_us
            delay_s = max(next_us - now_us, 0) / 1_000_000
            self._scheduler.call_later(delay_s, partial(self._expire, next_us))

    def _expire(self, now_us: float) -> None:
        for subscription in self._subscriptions:
            if subscription.expires_us <= now_us:
                subscription.is_expiring = True
                if self._round is not None:  # Its read point may precede the expiry.
                    self._alarm_us = math.inf
                self.wake()

    def _on_confirmed(self, outcome: Outcome) -> None:
        if isinstance(outcome, QueryResponse) and outcome.http_status == HTTPStatus.OK:
            self._is_heartbeat_due = True
            self.wake()
        else:
            self.close(_unconfirmed(outcome))

    def _on_outcome(self, outcome: Outcome) -> None:
        if isinstance(outcome, QueryResponse):
            self._request.count_passwords(outcome)
        self._resume(outcome)

    def _resume(self, outcome: Outcome | None = None) -> None:
        self._is_waiting = False
        self._outcome = outcome
        self.wake()

    # ------------------------------------------------------------ rounds

    def advance(self) -> None:
        """Take the next step. It starts at most one evaluation."""
        sink = self._sink
        if self._has_ended or sink is None:
            return
        self._error = self._request.revocation() or self._error
        outcome = self._outcome
        self._outcome = None
        if outcome is not None and self._error is None:
            if self._round is None:
                self._begin_round(outcome)
            else:
                self._record(self._round, outcome)
        if self._error is not None:
            self._end(sink, messages.error_line(self._error))
            return
        if self._is_heartbeat_due:
            self._send_heartbeat(sink)
        if self._is_waiting:
            return
        if self._round is not None:
            self._continue_round(self._round, sink)
        elif not sink.full and (
            self._change or self._is_clock_due or _outdated(self._subscriptions, self._ts)
        ):
            self._apply_change()
            self._is_waiting = True
            self._scheduler.read_point(self._resume, is_probe=False)

    def _apply_change(self) -> None:
        if self._change is None:
            return
        added, removed = self._change
        for subscription in list(self._subscriptions):
            if subscription.name in removed or subscription.name in added:
                self._remove(subscription)
        self._add(added)
        self._change = None
        self._revision = self._revision + 1

    def _send_heartbeat(self, sink: Sink) -> None:
        self._is_heartbeat_due = False
        self._is_clock_due = any(each.clock_us for each in self._subscriptions)
        if not sink.full:
            sink.write(messages.HEARTBEAT)

    def _begin_round(self, point: Outcome) -> None:
        if (failure := _unusable(point, self._ts)) is not None:
            self._error = _unconfirmed(failure)
            return
        assert isinstance(point, QueryResponse)
        ts = point.txn_ts
        self._ts = ts
        uses_real_time = self._is_clock_due or self._revision > self._sent_revision
        self._round = _Round(
            ts, self._scheduler.now_s(), _outdated(self._subscriptions, ts), uses_real_time
        )
        self._is_clock_due = False

    def _continue_round(self, round_: _Round, sink: Sink) -> None:
        took_s = self._scheduler.now_s() - round_.began_s
        if not round_.queue and round_.uses_real_time:
            round_.queue += (each for each in self._subscriptions if 0 < each.clock_us < round_.ts)
        if not round_.queue:
            self._finish_round(round_, sink, took_s)
        elif took_s > ROUND_S_MAX:
            message = f"The live queries took more than {ROUND_S_MAX:.0f} s. Use fewer of them."
            self.close(TooManyPending(message))
        else:
            first = round_.queue[0]
            kind = LiveQuery(first.fql, round_.ts, first.digest, round_.frozen_us(first))
            self._is_waiting = True
            self._scheduler.statistics.evaluations_total += 1
            query = msgspec.structs.replace(self._request.query, kind=kind)
            call = Call(query, partial(self.contain, self._on_outcome))
            self._cancel = call.cancel
            self._scheduler.database.submit(call)

    def _record(self, round_: _Round, outcome: Outcome) -> None:
        """Handle the outcome for the first subscription in the queue."""
        self._cancel = None
        subscription = round_.queue[0]
        failure: Outcome | None = outcome
        if isinstance(outcome, QueryResponse) and outcome.http_status == HTTPStatus.OK:
            failure = self._accept(round_, subscription, _decode_result(outcome.data))
        is_caused_by_query = isinstance(failure, WorkerDied | TooManyWrongPasswords)
        if isinstance(failure, TooManyPending) and not is_caused_by_query:
            must_slow_down = isinstance(failure, RateLimited | Overloaded)
            round_.retries += not must_slow_down
            retries_max = 0 if failure.lacks_memory and subscription.backoff_s else RETRIES_MAX
            if must_slow_down or round_.retries <= retries_max:
                self._wait(failure.retry_after_s or 1.0)
                return
            if not failure.lacks_memory:  # The member is the cause, and not the query.
                self._error = failure
                return
        round_.queue.popleft()
        if failure is None:
            round_.retries = 0
            return
        if failure.http_status == HTTPStatus.UNAUTHORIZED:
            self._error = unauthorized()
        elif not round_.frozen_us(subscription) or isinstance(failure, QueryCancelled):
            self._fail(round_, subscription, failure)  # Otherwise the real time decides.
        round_.uses_real_time = True

    def _accept(
        self, round_: _Round, subscription: _Subscription, result: LiveResult
    ) -> TooManyPending | None:
        """Watch a result and add it to the update if it is new, or return why it does not fit."""
        frozen_us = round_.frozen_us(subscription)
        reads_bytes = _size_bytes(result.reads)
        if frozen_us and result.data:
            round_.uses_real_time = True
            return None
        recovers = self._request.recovers
        has_failed = result.http_status != HTTPStatus.OK
        entry = messages.entry(subscription.name, result, recovers=recovers) if result.data else b""
        if refusal := self._hold(len(entry) + reads_bytes - subscription.reads_bytes):
            return refusal
        subscription.digest = result.digest
        subscription.reads_bytes = reads_bytes
        subscription.evaluated_us = round_.ts
        subscription.is_expiring = False
        subscription.expires_us = result.valid_before or math.inf
        subscription.clock_us = frozen_us or (round_.ts if result.has_read_clock else 0)
        subscription.backoff_s = 0.0
        if has_failed and not recovers:
            self._remove(subscription)
        else:
            self._watches.watch(subscription, result.reads, round_.ts)
        if entry:
            round_.entries.append(entry)
            round_.held_bytes += len(entry)
            round_.uses_real_time = True
            self._scheduler.statistics.results_total += not has_failed
            self._scheduler.statistics.failures_total += has_failed
        return None

    def _fail(self, round_: _Round, subscription: _Subscription, failure: Outcome) -> None:
        """Report a failure that has no read set, unless it repeats the previous one."""
        recovers = self._request.recovers and not isinstance(failure, InvalidRequest)
        if recovers:
            self._watches.unwatch(subscription)
            took_s = self._scheduler.now_s() - round_.began_s
            subscription.back_off(self._scheduler.database.now_us(), took_s)
        else:
            self._remove(subscription)
        previous = subscription.digest
        subscription.digest = b"%d" % failure.http_status
        if recovers and previous == subscription.digest:
            return
        self._scheduler.statistics.failures_total += 1
        entry = messages.entry(subscription.name, failure, recovers=recovers)
        if (refusal := self._hold(len(entry))) is None:
            round_.held_bytes += len(entry)
        else:
            entry = messages.entry(subscription.name, refusal, recovers=recovers)
        round_.entries.append(entry)

    def _finish_round(self, round_: _Round, sink: Sink, took_s: float) -> None:
        self._round = None
        self._hold(-round_.held_bytes)  # The connection counts the unread output.
        if not self._subscriptions:
            self._end(sink, messages.update_line(round_.ts, round_.entries, self._revision))
            return
        if round_.entries or self._revision > self._sent_revision:
            self._sent_revision = self._revision
            sink.write(messages.update_line(round_.ts, round_.entries, self._revision))
        self._set_alarm(self._scheduler.database.now_us())
        self._wait(min(max(took_s, REST_S_MIN), REST_S_MAX))

    def _wait(self, delay_s: float) -> None:
        self._is_waiting = True
        self._scheduler.call_later(delay_s, self._resume)

    def _hold(self, size_bytes: int) -> TooManyPending | None:
        """Take more memory, or return the error if there is none. A negative size releases it."""
        refusal = self._scheduler.hold(self.tenant, size_bytes)
        if refusal is None:
            self._held_bytes += size_bytes
        return refusal

    def _add(self, queries: dict[str, Fql]) -> None:
        self._subscriptions += (_Subscription(self, name, fql) for name, fql in queries.items())
        self._scheduler.statistics.subscriptions += len(queries)

    def _remove(self, subscription: _Subscription) -> None:
        self._subscriptions.remove(subscription)
        self._watches.unwatch(subscription)
        self._request.subscriptions.pop(subscription.name, None)  # Its text is no longer charged.
        self._hold(-subscription.reads_bytes - _query_bytes(subscription.fql))
        self._scheduler.statistics.subscriptions -= 1

    def _end(self, sink: Sink, line: bytes) -> None:
        self.lost()
        sink.write(line)
        sink.end()


def _outdated(subscriptions: list[_Subscription], ts: int) -> deque[_Subscription]:
    return deque(each for each in subscriptions if each.is_outdated(ts))


def _unusable(point: Outcome, ts: int) -> Outcome | None:
    """Return the reason why the outcome of a query gives no read point, if there is one."""
    if not isinstance(point, QueryResponse) or point.http_status != HTTPStatus.OK:
        return point
    if point.txn_ts < ts:
        message = f"This cluster is at {point.txn_ts}, before the timestamp {ts}. Retry."
        return TooManyPending(message, retry_after_s=1)
    return None


def _unconfirmed(outcome: Outcome) -> TooManyPending:
    reason = f" {outcome}" if isinstance(outcome, FaunaError) else ""
    return TooManyPending(
        f"This member cannot confirm that it is current.{reason} Reconnect to another member."
    )


def _query_bytes(fql: Fql) -> int:
    return SUBSCRIPTION_BYTES + len(fql.body)


def _size_bytes(reads: ReadSet) -> int:
    ranges_bytes = sum(RANGE_BYTES + 2 * len(start) + len(end) for start, end in reads.ranges)
    return ranges_bytes + sum(POINT_BYTES + len(point) for point in reads.points)
