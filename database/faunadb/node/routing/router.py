"""Routing of each client query to the member that can evaluate it.

A read-only query is evaluated locally, at a read point issued by the leader. Every other query goes
to the leader, which may be this member. Clients are never redirected. A forwarded query carries its
remaining timeout and a request ID, so it is applied at most once even if the router resends it. See
safety rules 1, 6 and 7 in `docs/internals/safety.md`.

Queries are collected and routed in `flush_batch`. The writes of a batch get their request IDs
together and travel in one message, and its reads share one read point request.

Invariants: no asyncio and no I/O. Events arrive as method calls and results leave in callbacks.

Note: once a write has been sent to a leader, its outcome may be unknown. A refusal shows only that
this attempt was not applied. An earlier attempt may have been.
"""

from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Protocol

import msgspec

from faunadb.errors import (
    DeadlineExceeded,
    FaunaError,
    Malformed,
    OutcomeUnknown,
    ResponseNotStored,
    TooManyPending,
)
from faunadb.failures import FAILURES, Boundary
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE
from faunadb.node.requests import (
    CANCELLED,
    HOLD_WITHOUT_LEADER_S,
    Cancel,
    NotLeader,
    NotReadOnly,
    Outcome,
    Query,
    Read,
    Reply,
    Write,
)
from faunadb.node.routing.error_codec import decode_refusal
from faunadb.node.routing.messages import (
    CancelForward,
    Forward,
    Forwarded,
    ReadPoint,
    ReadPointRequest,
)
from faunadb.node.routing.messenger import Messenger
from faunadb.node.routing.reply_queue import RETRY_FOR_S
from faunadb.node.routing.staleness import StaleReads
from faunadb.node.run_queue import RunQueue
from faunadb.ports import Clock, Random
from faunadb.raft.entries import MemberId
from faunadb.raft.state import NO_MEMBER
from faunadb.store.replicated.idempotency import GROUP_NONCE_BYTES, GROUP_REQUESTS_MAX

# Size of the random first call ID: large enough that two processes do not collide, and small enough
# that the 64-bit counter cannot overflow.
CALL_ID_BYTES = 7
OUTCOME_GRACE_S = 0.25  # extra wait past the deadline for the leader's own 440 or 503 response
# A write that has outlived two leaders may be the cause, so the next leader gets it only after it
# has led for this long. The delay doubles with each further leader.
RESEND_DELAY_S = 1.0
RESEND_DOUBLINGS_MAX = 5
_BEHIND = "This member is behind the leader. Nothing was applied. Retry on a new connection."
_last_txn_ts, _is_probe = attrgetter("last_txn_ts"), attrgetter("is_probe")

PointDone = Callable[[ReadPoint], None]


class LeaderRole(Protocol):
    """The part of `leader.leadership.Leadership` that the router uses."""

    @property
    def own_id(self) -> MemberId: ...

    @property
    def leader_id(self) -> MemberId: ...

    def write(self, writes: Sequence[Write]) -> None: ...

    def cancel(self, query: Query) -> None: ...

    def read_point(self, request: ReadPointRequest, done: PointDone) -> None: ...

    def now_us(self) -> int: ...


class ReadEvaluator(Protocol):
    """The part of `state.reads.LocalReads` that the router uses."""

    @property
    def readable(self) -> tuple[int, int]: ...

    def is_read_only(self, query: Query) -> bool: ...

    def read_at(self, index: int, reads: Sequence[Read]) -> None: ...

    def cancel(self, query: Query) -> None: ...


class _KnownLeader(msgspec.Struct, frozen=True):
    """The leader that a router knows, or `NO_MEMBER`. `number` increases with every change."""

    id: MemberId = NO_MEMBER
    number: int = 0
    since_s: float = 0.0


class _Pending(msgspec.Struct):
    """An accepted query that has no response yet."""

    call: int
    query: Query
    reply: Reply
    deadline_s: float
    hold_until_s: float  # when to fail with HTTP 429 if there is still no leader
    read_only: bool = True
    sent_to: MemberId = NO_MEMBER
    proposed: bool = False  # a leader may have proposed it, which rules out HTTP 440 and 429
    send_count: int = 0  # attempts sent to a leader; above 1, a refusal is inconclusive
    leader_count: int = 0  # the leaders that it was sent to
    leader_number: int = -1  # the `_KnownLeader.number` of the last of them
    is_cancelled: bool = False  # the client has disconnected

    def cancel(self) -> None:
        self.is_cancelled = True

    def mark_sent(self, leader: _KnownLeader) -> None:
        self.sent_to, self.proposed = leader.id, True
        self.send_count += 1
        self.leader_count += leader.number != self.leader_number
        self.leader_number = leader.number

    def is_held_back(self, leader: _KnownLeader, now_s: float) -> bool:
        """Return whether this write has outlived two leaders and `leader` is still too new."""
        if self.leader_count < 2 or leader.number == self.leader_number:
            return False
        doublings = min(self.leader_count - 2, RESEND_DOUBLINGS_MAX)
        return now_s < leader.since_s + RESEND_DELAY_S * (1 << doublings)


class _ReadBatch(msgspec.Struct, frozen=True):
    """The call IDs of the reads that share one read point request to `leader`."""

    leader: MemberId
    reads: list[int]
    requested_s: float
    issues_timestamps: bool  # false if all the reads are probes


class Router:
    """Routes queries, retries them across leader changes, and responds to each exactly once.

    Routing compiles the query, so it must take its turn in `run_queue`.
    """

    def __init__(
        self,
        *,
        leadership: LeaderRole,
        reads: ReadEvaluator,
        messenger: Messenger,
        clock: Clock,
        random: Random,
        run_queue: RunQueue,
    ) -> None:
        self._leadership, self._local_reads, self._messenger = leadership, reads, messenger
        self._clock, self._random, self._run_queue = clock, random, run_queue
        self._pending: dict[int, _Pending] = {}
        # Start at a random call ID, because a leader may still respond to calls from this member's
        # previous process.
        self._calls = int.from_bytes(random.bytes(CALL_ID_BYTES), "big")
        self._unsent: list[int] = []  # calls waiting for a reachable leader
        self._arrived: list[_Pending] = []  # queries that are not classified yet
        self._writes: list[int] = []  # calls that go to the leader at the end of this batch
        self._reads: list[int] = []  # calls that need a read point at the end of this batch
        self._bounded_reads: list[int] = []  # calls that may do without one
        self._read_batches: dict[int, _ReadBatch] = {}
        self._leader = _KnownLeader()
        self.stale_reads = StaleReads()

    @property
    def pending_count(self) -> int:
        return len(self._pending)

    @property
    def has_backlog(self) -> bool:
        """Whether queries are waiting for `flush_batch`."""
        return bool(self._arrived or self._writes or self._reads or self._bounded_reads)

    @property
    def has_unsent(self) -> bool:
        """Whether queries are waiting for `tick` to send them again."""
        return bool(self._unsent)

    def submit(self, query: Query, reply: Reply) -> Cancel:
        """Accept a query, and call `reply` exactly once with its outcome.

        The result cancels the query. That takes effect when the query is routed, or on a tick.
        """
        now = self._clock.monotonic_s()
        deadline = now + query.timeout_ms / 1000
        hold_until_s = min(deadline, now + HOLD_WITHOUT_LEADER_S)
        pending = _Pending(self._next_call(), query, reply, deadline, hold_until_s)
        self._pending[pending.call] = pending
        self._arrived.append(pending)
        return pending.cancel

    def flush_batch(self) -> None:
        """Route the queries of the current batch, and request one read point for its reads."""
        if self._arrived or self._writes:
            self.route()
        if self._bounded_reads:
            reads, self._bounded_reads = self._bounded_reads, []
            unproven = self._serve_stale(reads)
            self._reads += unproven
        if self._reads:
            reads, self._reads = self._reads, []
            self._request_read_points(reads)
        stale_reads = self.stale_reads
        if stale_reads.is_renewing and stale_reads.is_renewal_due(self._clock.monotonic_s()):
            self._request_timestamps([], count=1, highest=0)

    def route(self) -> None:
        """Classify the queries that have arrived, and pass the writes to the leader."""
        if self._arrived:
            arrived, self._arrived = self._arrived, []
            self._classify(arrived)
        if self._writes:
            writes, self._writes = self._writes, []
            self._send_writes([self._pending[call] for call in writes if call in self._pending])

    def _classify(self, arrived: Sequence[_Pending]) -> None:
        for pending in self._run_queue.in_slice(arrived, self._classify):
            if pending.is_cancelled:
                self._finish(pending.call, DeadlineExceeded(CANCELLED))
            elif pending.call in self._pending:
                try:
                    pending.read_only = self._local_reads.is_read_only(pending.query)
                except FaunaError as error:
                    self._finish(pending.call, error)
                except Exception as error:  # noqa: BLE001 - a failure boundary
                    FAILURES.contain(Boundary.QUERY, error)
                    self._finish(pending.call, INTERNAL_ERROR_RESPONSE)
                else:
                    self._dispatch(pending)

    def _serve_stale(self, reads: list[int]) -> list[int]:
        """Evaluate the reads whose staleness bound can be proven, and return the others."""
        pending = [self._pending[call] for call in reads if call in self._pending]
        (index, last_ts), now_s = self._local_reads.readable, self._clock.monotonic_s()
        proven, others = [], []
        for each in pending:
            ts = self.stale_reads.timestamp(each.query, now_s, index, last_ts)
            if ts is None:
                others.append(each.call)
            else:
                proven.append(self._read(each, ts))
        if proven:
            self._local_reads.read_at(index, proven)
        return others

    def _request_read_points(self, reads: list[int]) -> None:
        reads = [*filter(self._pending.__contains__, reads)]
        if reads:
            queries = [self._pending[read].query for read in reads]
            highest = max(map(_last_txn_ts, queries))
            count = len(queries) - sum(map(_is_probe, queries))
            self._request_timestamps(reads, count, highest)

    def _request_timestamps(self, reads: list[int], count: int, highest: int) -> None:
        leader, now_s = self._leadership.leader_id, self._clock.monotonic_s()
        call = self._next_call()
        self._read_batches[call] = _ReadBatch(leader, reads, now_s, count > 0)
        if count:
            self.stale_reads.requested(now_s)
        request = ReadPointRequest(call, count, highest)
        if leader == self._leadership.own_id:
            self._leadership.read_point(request, self.on_read_point)
        elif not leader or not self._messenger.send(leader, request):
            del self._read_batches[call]
            self._unsent.extend(reads)

    def on_forwarded(self, response: Forwarded) -> None:
        """Handle the leader's response to a forwarded query."""
        if response.response is not None:
            self._finish(response.call, response.response)
        elif response.not_leader:
            self._retry(response.call)
        else:
            self._finish(response.call, _parse_refusal(response.error))

    def on_read_point(self, point: ReadPoint) -> None:
        """Handle the leader's response to a read point request."""
        batch = self._read_batches.pop(point.call, None)
        reads = [*filter(self._pending.__contains__, batch.reads)] if batch else []
        if point.error and len(reads) > 1:
            # One read has an invalid `last_txn_ts`. Bisect the batch so that only that read fails.
            middle = len(reads) // 2
            self._request_read_points(reads[:middle])
            self._request_read_points(reads[middle:])
        elif point.error:
            for read in reads:
                self._finish(read, _parse_refusal(point.error))
        elif not point.ts:
            for read in reads:
                self._retry(read)
        else:
            if batch and batch.issues_timestamps:
                readable, _ = self._local_reads.readable
                self.stale_reads.confirmed(batch.requested_s, point.ts, point.index, readable)
            ts, evaluations = point.ts, []
            for read in reads:
                pending = self._pending[read]
                is_probe = pending.query.is_probe
                evaluations.append(self._read(pending, point.ts if is_probe else ts))
                ts += not (is_probe or point.is_shared)
            if evaluations:
                self._local_reads.read_at(point.index, evaluations)

    def leader_changed(self) -> None:
        """Resend the queries that waited for a leader or that went to a previous leader.

        Request IDs make it safe to resend writes.
        """
        leader = self._observe_leader().id
        self._requeue(lambda target: target != leader)
        if leader:
            self._resend()

    def _observe_leader(self) -> _KnownLeader:
        if (leader_id := self._leadership.leader_id) != self._leader.id:
            now_s = self._clock.monotonic_s()
            self._leader = _KnownLeader(leader_id, self._leader.number + 1, now_s)
        return self._leader

    def disconnected(self, member: MemberId) -> None:
        """Requeue the requests sent to `member`, because they or their responses may be lost."""
        self._requeue(lambda target: target == member)

    def _requeue(self, is_lost: Callable[[MemberId], bool]) -> None:
        """Mark as unsent every request that went to a member for which `is_lost` is true."""
        for call, batch in list(self._read_batches.items()):
            if is_lost(batch.leader):
                del self._read_batches[call]
                self._unsent.extend(batch.reads)
        for call, pending in list(self._pending.items()):
            if pending.sent_to and is_lost(pending.sent_to):
                self._retry(call)

    def tick(self, *, is_behind: bool = False) -> None:
        """Fail the queries that timed out, stop the cancelled ones, and retry the unsent ones.

        If this member `is_behind`, a read that timed out gets an error that drivers retry.
        """
        now = self._clock.monotonic_s()
        self._unsent = [call for call in self._unsent if call in self._pending]
        self._read_batches = {  # A response can be lost without a disconnect.
            call: batch
            for call, batch in self._read_batches.items()
            if now < batch.requested_s + RETRY_FOR_S or any(r in self._pending for r in batch.reads)
        }
        unsent = set(self._unsent)
        for call, pending in list(self._pending.items()):
            if call in unsent and not pending.proposed:
                if now >= pending.hold_until_s:
                    self._finish(call, _unanswered_error(pending, now, "No leader is reachable."))
            elif now >= pending.deadline_s + OUTCOME_GRACE_S:
                error = _unanswered_error(pending, now, "The leader did not respond in time.")
                if is_behind and pending.read_only:
                    error = TooManyPending(_BEHIND, retry_after_s=1)
                self._finish(call, error)
            elif pending.is_cancelled:
                # This is repeated, because the query may not have reached a worker's queue yet.
                if pending.sent_to == NO_MEMBER:
                    self._local_reads.cancel(pending.query)
                elif pending.sent_to == self._leadership.own_id:
                    self._leadership.cancel(pending.query)
                else:
                    self._messenger.send(pending.sent_to, CancelForward(call))
        if self._unsent and self._leadership.leader_id:
            self._resend()

    def close(self) -> None:
        """Fail all pending queries, because this member was removed or is shutting down."""
        now = self._clock.monotonic_s()
        for call, pending in list(self._pending.items()):
            self._finish(call, _unanswered_error(pending, now, "This member has left the cluster."))

    def _dispatch(self, pending: _Pending) -> None:
        call = pending.call
        if pending.is_cancelled and not pending.proposed:
            self._finish(call, DeadlineExceeded(CANCELLED))
        elif not pending.read_only:
            self._writes.append(call)
        elif ts := pending.query.kind.read_ts:
            self._local_reads.read_at(0, [self._read(pending, ts)])
        elif pending.query.max_staleness_ms:
            self._bounded_reads.append(call)
        else:
            self._reads.append(call)

    def _send_writes(self, writes: list[_Pending]) -> None:
        leader, now_s, ready = self._observe_leader(), self._clock.monotonic_s(), []
        for pending in writes:
            if not leader.id or pending.is_held_back(leader, now_s):
                self._unsent.append(pending.call)
            else:
                ready.append(pending)
        if not ready:
            return
        writes = self._with_request_ids(ready)
        if leader.id != self._leadership.own_id:
            self._forward(writes, leader)
            return
        for pending in writes:
            pending.mark_sent(leader)
        done = self._on_local_outcome
        self._leadership.write(
            [Write(p.query, p.deadline_s, partial(done, p.call)) for p in writes]
        )

    def _with_request_ids(self, writes: list[_Pending]) -> list[_Pending]:
        """Give an ID to each write that has none, so that resending it is safe.

        Return the writes that have one. The others wait until the cluster time is known. The local
        clock is not used for the IDs because it may be wrong.
        """
        without = [pending for pending in writes if pending.query.request is None]
        now_us = self._leadership.now_us() if without else 0
        if not now_us:
            self._unsent += [pending.call for pending in without]
            return [pending for pending in writes if pending.query.request is not None]
        for start in range(0, len(without), GROUP_REQUESTS_MAX):
            group = self._random.bytes(GROUP_NONCE_BYTES)
            for position, pending in enumerate(without[start : start + GROUP_REQUESTS_MAX]):
                request = RequestId(now_us, group + position.to_bytes())
                pending.query = msgspec.structs.replace(pending.query, request=request)
        return writes

    def _forward(self, writes: list[_Pending], leader: _KnownLeader) -> None:
        now_s, forwards, late = self._clock.monotonic_s(), [], []
        for pending in writes:
            if (remaining_ms := int((pending.deadline_s - now_s) * 1000)) > 0:
                query = msgspec.structs.replace(pending.query, timeout_ms=remaining_ms)
                forwards.append(Forward(pending.call, query))
            else:
                late.append(pending)
        sent_count = self._messenger.send_all(leader.id, forwards)
        for forward in forwards[:sent_count]:
            self._pending[forward.call].mark_sent(leader)
        self._unsent += [forward.call for forward in forwards[sent_count:]]
        for pending in late:
            error = _unanswered_error(pending, now_s, "The deadline passed before forwarding.")
            self._finish(pending.call, error)

    def _on_local_outcome(self, call: int, outcome: Outcome | NotLeader) -> None:
        if isinstance(outcome, NotLeader):
            self._retry(call)
        else:
            self._finish(call, outcome)

    def _read(self, pending: _Pending, ts: int) -> Read:
        done = partial(self._on_read_outcome, pending.call)
        return Read(pending.query, ts, pending.deadline_s, done)

    def _on_read_outcome(self, call: int, outcome: Outcome | NotReadOnly) -> None:
        if not isinstance(outcome, NotReadOnly):
            self._finish(call, outcome)
        elif (pending := self._pending.get(call)) is not None:
            pending.read_only = False
            self._dispatch(pending)

    def _retry(self, call: int) -> None:
        pending = self._pending.get(call)
        if pending is not None:
            if pending.sent_to:
                attempt = pending.query.attempt + 1
                pending.query = msgspec.structs.replace(pending.query, attempt=attempt)
                # Use a new call ID so that a late response to the earlier attempt is ignored. It
                # may no longer be true once the new attempt is applied.
                del self._pending[call]
                call = pending.call = self._next_call()
                self._pending[call] = pending
            pending.sent_to = NO_MEMBER
            self._unsent.append(call)

    def _resend(self) -> None:
        unsent, self._unsent = self._unsent, []
        for call in dict.fromkeys(unsent):
            if call in self._pending:
                self._dispatch(self._pending[call])

    def _finish(self, call: int, outcome: Outcome) -> None:
        pending = self._pending.pop(call, None)
        if pending is None:
            return
        if pending.send_count > 1 and not isinstance(outcome, QueryResponse | ResponseNotStored):
            outcome = OutcomeUnknown(f"{outcome} An earlier leader may have applied it.")
        # A caller that keeps `pending.cancel` would otherwise be in a reference cycle.
        reply, pending.reply = pending.reply, _ignore
        reply(outcome)

    def _next_call(self) -> int:
        self._calls += 1
        return self._calls


def _ignore(_: Outcome) -> None:
    """Replace the callback of a query that has its response."""


def _parse_refusal(data: bytes) -> FaunaError:
    try:
        return decode_refusal(data)
    except Malformed as error:
        return OutcomeUnknown(f"Cannot decode the leader's response: {error}")


def _unanswered_error(pending: _Pending, now_s: float, reason: str) -> FaunaError:
    """Return the error for an abandoned query: outcome unknown, or definitely not applied."""
    if not pending.read_only and (pending.proposed or pending.sent_to):
        return OutcomeUnknown(
            f"{reason} The outcome is unknown: check whether the write was applied."
        )
    if pending.read_only and (bound_ms := pending.query.max_staleness_ms):
        reason += f" This member cannot prove that its data is at most {bound_ms} ms old."
    if now_s >= pending.deadline_s:
        return DeadlineExceeded(f"{reason} Nothing was applied.")
    return TooManyPending(f"{reason} Nothing was applied.", retry_after_s=1)
