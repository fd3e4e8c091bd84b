"""Routing of each client query to the member that can evaluate it.

A read-only query is evaluated locally, at a read point issued by the leader. Every other query goes
to the leader, which may be this member, and can take a local result along. Clients are never
redirected. A forwarded query carries its remaining timeout and a request ID, so it is applied at
most once even if the router resends it. See safety rules 1, 6 and 7 in `docs/internals/safety.md`.

`submit` adds a `Call` to the batch. `route_batch` takes the calls of a batch through each
stage together: admit, classify, send the writes to the leader, and get a read point for the reads
(`read_points.py`). The writes travel in one message. Every result returns to `_on_done`.

Invariants: no asyncio and no I/O. Events arrive as method calls and results leave in callbacks.

Note: once a write has been sent to a leader, its outcome may be unknown. A refusal shows only that
this attempt was not applied. An earlier attempt may have been.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Protocol

import msgspec
from msgspec.structs import replace

from faunadb.errors import (
    DeadlineExceeded,
    FaunaError,
    LoginOverBudget,
    OutcomeUnknown,
    ResponseNotStored,
    TooManyPending,
)
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.runtime.budget import OverBudget
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.activity.totals import ShapeEntry
from faunadb.node.call import Call, Result, unanswered
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE
from faunadb.node.requests import (
    CANCELLED,
    HOLD_WITHOUT_LEADER_S,
    Caller,
    Fql,
    NotLeader,
    NotReadOnly,
)
from faunadb.node.routing.error_codec import parse_refusal
from faunadb.node.routing.messages import CancelForward, Forward, Forwarded
from faunadb.node.routing.messenger import Messenger
from faunadb.node.routing.read_points import LeaderRole, ReadEvaluator, ReadPoints
from faunadb.node.routing.running import count_outcome
from faunadb.node.run_queue import RunQueue
from faunadb.ports import Clock, Random
from faunadb.raft.entries import MemberId
from faunadb.raft.state import NO_MEMBER
from faunadb.store.replicated.idempotency import GROUP_NONCE_BYTES, GROUP_REQUESTS_MAX

# Size of the random first call ID: large enough that two processes do not collide, and small enough
# that the 64-bit counter cannot overflow.
CALL_ID_BYTES = 7
# Admission has no time slice. A larger batch is admitted in parts while it arrives, and so within
# the time slice of the connections (safety rule 29).
ARRIVED_MAX = 16
OUTCOME_GRACE_S = 0.25  # extra wait past the deadline for the leader's own 440 or 503 response
# A write that has outlived two leaders may be the cause, so the next leader gets it only after it
# has led for this long. The delay doubles with each further leader.
RESEND_DELAY_S = 1.0
RESEND_DOUBLINGS_MAX = 5
_SENT_BEFORE = (
    "The outcome is unknown, because an earlier leader may have applied the write. Check that "
    "before you send it again."
)
_NO_LEADER = "No leader is reachable."
_BEHIND = "This member is behind the leader. Nothing was applied. Retry on a new connection."


class Admitter(Protocol):
    """The part of `admission.Admission` that the router uses."""

    def admit(self, calls: Sequence[Call]) -> None: ...

    def is_login(self, call: Call) -> bool: ...

    def readmit(self, call: Call) -> bool: ...

    def release(self, call: Call) -> None: ...


class PasswordHasher(Protocol):
    """The part of `state.password_offload.PasswordOffload` that the router uses."""

    def start(self, write: Call, forward: Callable[[Call], None]) -> bool: ...

    def on_response(self, write: Call, *, is_accepted: bool) -> None: ...


class WriteEvaluator(Protocol):
    """The part of `state.write_offload.WriteOffload` that the router uses."""

    version: str

    def start(self, write: Call, forward: Callable[[Call], None]) -> Call | None: ...

    def on_response(self, write: Call, response: Forwarded) -> None: ...


class _KnownLeader(msgspec.Struct, frozen=True):
    """The leader that a router knows, or `NO_MEMBER`. `number` increases with every change."""

    id: MemberId = NO_MEMBER
    number: int = 0
    since_s: float = 0.0

    def mark_sent(self, write: Call) -> None:
        write.peer = self.id
        write.send_count += 1
        write.leader_count += self.number != write.leader_number
        write.leader_number = self.number

    def is_too_new(self, write: Call, now_s: float) -> bool:
        """Return whether `write` has outlived two leaders, and must still wait for this one."""
        if write.leader_count < 2 or self.number == write.leader_number:
            return False
        doublings = min(write.leader_count - 2, RESEND_DOUBLINGS_MAX)
        return now_s < self.since_s + RESEND_DELAY_S * (1 << doublings)


class Router:
    """Routes queries, retries them across leader changes, and responds to each exactly once.

    Routing may compile the query, so it must take its turn in `run_queue`.
    """

    def __init__(
        self,
        *,
        admission: Admitter,
        leadership: LeaderRole,
        reads: ReadEvaluator,
        passwords: PasswordHasher,
        offload: WriteEvaluator,
        messenger: Messenger,
        clock: Clock,
        random: Random,
        run_queue: RunQueue,
    ) -> None:
        self._leadership = leadership
        self._local_reads = reads
        self._messenger = messenger
        self._clock = clock
        self._random = random
        self._run_queue = run_queue
        self._admission = admission
        self._leader = _KnownLeader()
        self._has_no_leader = False  # as of the last tick, although it may still know of one
        self._passwords = passwords
        self._offload = offload
        # Start at a random ID, because a leader may still respond to this member's last process.
        self._ids = count(int.from_bytes(random.bytes(CALL_ID_BYTES), "big") + 1)
        self.read_points = ReadPoints(leadership, reads, messenger, clock, self._ids)
        self._calls: dict[int, Call] = {}  # the current attempts, by `id` and oldest first
        self._forwarded: dict[int, Call] = {}  # by `forward_id`
        # The input of each stage.
        self._arrived: list[Call] = []
        self._admitted: list[Call] = []
        self._writes: list[Call] = []
        self._reads: list[Call] = []
        self._unsent: list[Call] = []  # These wait for a reachable leader.

    @property
    def pending_count(self) -> int:
        return len(self._calls)

    @property
    def has_backlog(self) -> bool:
        """Whether queries are waiting for `route_batch`."""
        return bool(self._arrived or self._admitted or self._writes or self._reads)

    @property
    def has_unsent(self) -> bool:
        """Whether queries are waiting for `tick` to send them again."""
        return bool(self._unsent)

    def admitted(self) -> Iterable[Call]:
        """Admit the queries that have arrived, and return all that are in progress."""
        self.admit()
        return self._calls.values()

    def shapes_in_use(self) -> set[ShapeEntry | None]:
        return {call.shape for call in self._calls.values()}

    # ------------------------------------------------------------ the stages, in order

    def submit(self, call: Call) -> None:
        """Add a call to the current batch. Its `reply` gets the outcome exactly once."""
        call.id = next(self._ids)
        call.on_done = self._on_done
        now_s = self._clock.monotonic_s()
        call.began_s = now_s
        call.deadline_s = now_s - call.queued_s + call.query.timeout_ms / 1000
        self._calls[call.id] = call
        self._arrived.append(call)
        if len(self._arrived) >= ARRIVED_MAX:
            self.admit()

    def route_batch(self) -> None:
        """Route the queries of the current batch, and request one read point for its reads."""
        if self._arrived or self._admitted or self._writes:
            self.route()
        if self._reads:
            reads = self._reads
            self._reads = []
            self.read_points.route(reads)
        stale = self.read_points.stale
        if stale.is_renewing and stale.is_renewal_due(self._clock.monotonic_s()):
            self.read_points.request([])

    def admit(self) -> None:
        """Admit or refuse the queries that have arrived."""
        if self._arrived:
            arrived = unanswered(self._arrived)
            self._arrived = []
            self._admission.admit(arrived)
            self._admitted += unanswered(arrived)

    def route(self) -> None:
        """Classify the queries that have arrived, and pass the writes to the leader."""
        self.admit()
        if self._admitted:
            admitted = self._admitted
            self._admitted = []
            self._classify(admitted)
        if self._writes:
            writes = unanswered(self._writes)
            self._writes = []
            self._send_writes(writes)

    def _classify(self, calls: Sequence[Call]) -> None:
        """Decide which calls are reads. A caller's writes of one shape share that decision."""
        writers: set[tuple[ShapeEntry | None, Caller]] = set()
        for call in self._run_queue.in_slice(calls, self._classify, may_refuse=False):
            if call.reply is None:
                continue
            try:
                if call.key_tenant is not None and not self._stays_login(call):
                    continue
                if writers and (call.shape, call.query.caller) in writers and _is_plain(call):
                    call.is_read_only = False  # If it only reads, the leader evaluates it anyway.
                elif not (call.is_cancelled or self._local_reads.is_read_only(call)):
                    call.is_read_only = False
                    if self._passwords.start(call, self._dispatch):
                        continue
                    writers.add((call.shape, call.query.caller))
            except FaunaError as error:
                call.done(error)
            except Exception as error:  # noqa: BLE001 - a failure boundary
                FAILURES.contain(Boundary.QUERY, error)
                call.done(INTERNAL_ERROR_RESPONSE)
            else:
                self._begin(call)

    def _begin(self, call: Call) -> None:
        """Route the first attempt of a call. A write may be evaluated here first, like a read."""
        if call.is_read_only or not (trial := self._offload.start(call, self._dispatch)):
            self._dispatch(call)
        else:
            self._reads.append(trial)

    def _stays_login(self, call: Call) -> bool:
        """Return whether a call that was admitted as a login is one. If not, route it again.

        It keeps its place while its schema is being loaded, for up to half of its timeout.
        """
        try:
            if self._admission.is_login(call):
                return True
        except OverBudget:
            if (
                not call.is_cancelled
                and self._clock.monotonic_s() < (call.began_s + call.deadline_s) / 2
            ):
                self._run_queue.enqueue([call], self._classify, may_refuse=False)
                return False
        if self._admission.readmit(call):
            self._admitted.append(call)
        return False

    def _dispatch(self, call: Call) -> None:
        if call.is_cancelled and not call.send_count:
            call.done(DeadlineExceeded(CANCELLED))
        elif not call.is_read_only:
            self._writes.append(call)
        elif ts := call.query.kind.read_ts:
            call.ts = ts
            self._local_reads.read_at(0, [call])
        else:
            self._reads.append(call)

    def _send_writes(self, writes: list[Call]) -> None:
        """Send writes to the leader, each with a request ID, so that resending it is safe.

        A new ID must wait for the cluster time, because the local clock may be wrong.
        """
        if self._has_no_leader:
            self._unsent += writes
            return
        leader = self._observe_leader()
        now_s = self._clock.monotonic_s()
        now_us = self._leadership.now_us()
        ready = []
        group = b""
        id_count = 0
        for write in writes:
            needs_id = write.query.request is None
            if not leader.id or (needs_id and not now_us) or leader.is_too_new(write, now_s):
                self._unsent.append(write)
                continue
            if needs_id:
                if not (position := id_count % GROUP_REQUESTS_MAX):
                    group = self._random.bytes(GROUP_NONCE_BYTES)
                request = RequestId(now_us, group + position.to_bytes())
                id_count = id_count + 1
                write.query = replace(write.query, request=request)
            ready.append(write)
        if ready and leader.id == self._leadership.own_id:
            for write in ready:
                leader.mark_sent(write)
            self._leadership.write(ready)
        elif ready:
            self._forward(ready, leader, now_s)

    def _forward(self, writes: list[Call], leader: _KnownLeader, now_s: float) -> None:
        timely = []
        forwards = []
        for write in writes:
            if (left_ms := int((write.deadline_s - now_s) * 1000)) > 0:
                write.forward_id = next(self._ids)
                query = replace(write.query, timeout_ms=left_ms)
                result = (write.offloaded, self._offload.version) if write.offloaded else ()
                write.offloaded = b""
                forwards.append(Forward(write.forward_id, query, write.hashed, *result))
                timely.append(write)
            else:
                write.done(_abandoned(write, now_s, "The deadline passed before forwarding."))
        sent_count = self._messenger.send_all(leader.id, forwards)
        for write in timely[:sent_count]:
            self._forwarded[write.forward_id] = write
            leader.mark_sent(write)
        self._unsent += timely[sent_count:]

    def on_forwarded(self, message: Forwarded) -> None:
        """Handle the leader's response to a forwarded query."""
        if (write := self._forwarded.get(message.call)) is None:
            return
        self._offload.on_response(write, message)
        if message.response is not None:
            if write.hashed is not None:
                self._passwords.on_response(write, is_accepted=message.is_hash_accepted)
            write.done(message.response)
        elif message.not_leader:
            write.done(NotLeader())
        else:
            write.done(parse_refusal(message.error))

    def _on_done(self, call: Call, result: Result) -> None:
        """Reply to the client or route the query again, unless this attempt has already ended."""
        if (reply := call.reply) is None:
            return
        if call.forward_id:
            self._forwarded.pop(call.forward_id, None)
        if not isinstance(result, QueryResponse):
            if isinstance(result, NotLeader | NotReadOnly):
                self._reroute(call, result)
                return
            if isinstance(result, LoginOverBudget):
                self._continue_as_query(call)
                return
            if call.send_count > 1 and not isinstance(result, ResponseNotStored):
                result = OutcomeUnknown(f'{_SENT_BEFORE} The last attempt failed with: "{result}"')
        call.reply = None
        call.first = None
        del self._calls[call.id]
        if call.charged_bytes:
            self._admission.release(call)
        try:
            if call.shape is not None:
                result = count_outcome(call, call.shape.shape, result, self._clock.monotonic_s())
            reply(result)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.REQUEST, error)

    # ------------------------------------------------------------ retries and timeouts

    def _reroute(self, call: Call, reason: NotLeader | NotReadOnly) -> None:
        if isinstance(reason, NotReadOnly):
            call.is_read_only = False
            if call.shape is not None:
                call.shape.is_read_only = False
            self._dispatch(call)
        elif call.peer:
            retry = call.next_attempt()
            self._calls[call.id] = retry
            self._unsent.append(retry)
        else:
            self._unsent.append(call)

    def _continue_as_query(self, login: Call) -> None:
        """Route a login that has exceeded its budget as an ordinary query of its key."""
        if login.peer:  # The leader has refused this attempt, so its outcome is known.
            login.peer = NO_MEMBER
            login.send_count -= 1
        if self._admission.readmit(login):
            self._dispatch(login)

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
        self.read_points.abandon(is_lost)
        for call in list(self._calls.values()):
            if call.peer and is_lost(call.peer):
                call.done(NotLeader())

    def _resend(self) -> None:
        unsent = unanswered(self._unsent)
        self._unsent = []
        for call in unsent:
            self._dispatch(call)

    def tick(self, *, is_behind: bool = False, has_no_leader: bool = False) -> None:
        """Fail the queries that timed out, stop the cancelled ones, and retry the unsent ones.

        If this member `is_behind`, a read that timed out gets an error that drivers retry. If it
        `has_no_leader`, every query that waits for one fails.
        """
        now_s = self._clock.monotonic_s()
        self._has_no_leader = has_no_leader
        if has_no_leader:
            self._fail_waiting(now_s)
        unsent = set(self._unsent)
        for call in list(self._calls.values()):
            if call in unsent and not call.send_count:
                if now_s >= min(call.deadline_s, call.began_s + HOLD_WITHOUT_LEADER_S):
                    call.done(_abandoned(call, now_s, _NO_LEADER))
            elif now_s >= call.deadline_s + OUTCOME_GRACE_S:
                if is_behind and call.is_read_only:
                    call.done(TooManyPending(_BEHIND, retry_after_s=1))
                else:
                    call.done(_abandoned(call, now_s, "The leader did not respond in time."))
            elif call.is_cancelled:
                self._stop(call)  # again, because it may not have reached a worker's queue yet
        self.read_points.forget_old(now_s)
        self._unsent = unanswered(self._unsent)
        if self._unsent and self._leadership.leader_id:
            self._resend()

    def _stop(self, call: Call) -> None:
        if call.peer == NO_MEMBER:
            self._local_reads.cancel(call.query)
        elif call.peer == self._leadership.own_id:
            self._leadership.cancel(call.query)
        else:
            self._messenger.send(call.peer, CancelForward(call.forward_id))

    def _fail_waiting(self, now_s: float) -> None:
        """Fail the queries that wait for a leader, its response or its log entries.

        They get no `Retry-After`, because a load balancer may pass a retry to a member that serves.
        """
        self._local_reads.abandon_waiting()
        self._requeue(lambda _: True)
        for call in unanswered(self._unsent):
            call.done(_abandoned(call, now_s, _NO_LEADER, retry_after_s=None))

    def close(self) -> None:
        """Fail all pending queries, because this member was removed or is shutting down."""
        now_s = self._clock.monotonic_s()
        for call in list(self._calls.values()):
            call.done(_abandoned(call, now_s, "This member has left the cluster."))


def _is_plain(call: Call) -> bool:
    """Return whether a call is an FQL query of a known shape, which needs the leader either way."""
    query = call.query
    is_known = call.shape is not None and call.shape.is_complete
    return is_known and isinstance(query.kind, Fql) and not query.max_staleness_ms


def _abandoned(
    call: Call, now_s: float, reason: str, retry_after_s: float | None = 1
) -> FaunaError:
    """Return the error for an abandoned query: outcome unknown, or definitely not applied."""
    if call.send_count:
        return OutcomeUnknown(
            f"{reason} The outcome is unknown: check whether the write was applied."
        )
    if call.is_read_only and (bound_ms := call.query.max_staleness_ms):
        reason += f" This member cannot prove that its data is at most {bound_ms} ms old."
    if now_s >= call.deadline_s:
        return DeadlineExceeded(f"{reason} Nothing was applied.")
    return TooManyPending(f"{reason} Nothing was applied.", retry_after_s=retry_after_s)
