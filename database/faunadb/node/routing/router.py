"""Who answers a query: this member, the leader, or nobody yet (SAFETY 1, 6, 7).

Every query comes in here. A program that is proven read-only is evaluated by this member at a
read point that the leader issues; all others go to the leader, which may be this very member.
Nobody is ever redirected: a forwarded query carries its time left and a request id, so that
this member's own retry is applied once.

House rules: no asyncio, no I/O; everything happens in calls, answers in callbacks.
Trap: once a query was handed to a leader its outcome may be unknown; only `NotLeader` and a
refusal to take it say that nothing was proposed.
"""

from collections.abc import Callable
from typing import Protocol

import msgspec

from faunadb.errors import (
    DeadlineExceeded,
    FaunaError,
    Malformed,
    OutcomeUnknown,
    TooManyPending,
)
from faunadb.model.codec import RequestId
from faunadb.node.query.request import HOLD_WITHOUT_LEADER_S, NotReadOnly, Outcome, Query, Reply
from faunadb.node.routing.error_codec import decode_refusal
from faunadb.node.routing.messages import (
    Forward,
    Forwarded,
    NodeMessage,
    ReadPoint,
    ReadPointRequest,
)
from faunadb.ports import Clock, Random
from faunadb.raft.entries import MemberId
from faunadb.raft.state import NO_MEMBER

QUERIES_PENDING_MAX = 8192  # queries of clients that this member has taken and not answered
CALL_ID_BYTES = 7  # of the first number of a process: two processes never meet, none overflows
OUTCOME_GRACE_S = 0.25  # a leader answers 440 or 503 itself; wait that much longer for it


class NotLeader(Exception):
    """This member does not lead (any more) and has proposed nothing of the query."""


Done = Callable[[Outcome | NotLeader], None]
ReadDone = Callable[[Outcome | NotReadOnly], None]
PointDone = Callable[[ReadPoint], None]


class LocalMember(Protocol):
    """What the gateway asks of the member that it belongs to."""

    @property
    def leader(self) -> MemberId:
        """Return who leads as far as we know, 0 for nobody."""
        ...

    @property
    def own_id(self) -> MemberId: ...

    def is_read_only(self, query: Query) -> bool:
        """Return whether the program is proven to write nothing. Raises `InvalidRequest`."""
        ...

    def write(self, query: Query, deadline_s: float, done: Done) -> None:
        """Evaluate as leader; `done(NotLeader())` when this member is none."""
        ...

    def read_point(self, count: int, last_txn_ts: int, done: PointDone) -> None:
        """Issue read timestamps as leader; ts 0 when this member is none."""
        ...

    def read_at(self, query: Query, point: ReadPoint, deadline_s: float, done: ReadDone) -> None:
        """Evaluate a read-only program at `point` once its index is applied here."""
        ...

    def now_us(self) -> int:
        """Return the cluster's time, 0 while it is not known here."""
        ...

    def send(self, to: MemberId, message: NodeMessage) -> bool: ...


class _Pending(msgspec.Struct):
    """A query that this member has taken and must answer."""

    query: Query
    reply: Reply
    deadline_s: float
    read_only: bool
    hold_until_s: float  # without a leader: give up then with 429
    sent_to: MemberId = NO_MEMBER
    proposed: bool = False  # somebody may have proposed it: 440 and 429 are no longer true
    send_count: int = 0  # to leaders; what a later one refuses an earlier one may have proposed


class _ReadBatch(msgspec.Struct, frozen=True):
    """Reads that wait for the read points that `leader` was asked for."""

    leader: MemberId
    reads: list[int]


class Router:
    """Takes queries, finds who can answer them, and answers exactly once."""

    def __init__(self, local: LocalMember, clock: Clock, random: Random) -> None:
        self._local, self._clock, self._random = local, clock, random
        self._pending: dict[int, _Pending] = {}
        # A leader may answer what an earlier process of this member asked: no number comes twice.
        self._calls = int.from_bytes(random.bytes(CALL_ID_BYTES), "big")
        self._unsent: list[int] = []  # no leader, or not connected to it
        self._reads: list[int] = []  # want a read point at the end of this turn
        self._read_batches: dict[int, _ReadBatch] = {}

    @property
    def pending_count(self) -> int:
        return len(self._pending)

    def submit(self, query: Query, reply: Reply) -> None:
        """Take a query and call `reply` once with its outcome."""
        if len(self._pending) >= QUERIES_PENDING_MAX:
            message = f"This member has {QUERIES_PENDING_MAX} queries in flight. Retry later."
            reply(TooManyPending(message, retry_after_s=1))
            return
        try:
            read_only = self._local.is_read_only(query)
        except FaunaError as error:
            reply(error)
            return
        now = self._clock.monotonic_s()
        deadline = now + query.timeout_ms / 1000
        call = self._next_call()
        self._pending[call] = _Pending(
            query,
            reply,
            deadline,
            read_only,
            min(deadline, now + HOLD_WITHOUT_LEADER_S),
        )
        self._dispatch(call)

    def flush_batch(self) -> None:
        """Ask for the read points of all reads that came in this turn, at once."""
        if not self._reads:
            return
        reads, self._reads = self._reads, []
        self._request_read_points(reads)

    def _request_read_points(self, reads: list[int]) -> None:
        reads = [read for read in reads if read in self._pending]
        if not reads:
            return
        highest = max(self._pending[read].query.last_txn_ts for read in reads)
        leader = self._local.leader
        call = self._next_call()
        self._read_batches[call] = _ReadBatch(leader, reads)
        if leader == self._local.own_id:
            self._local.read_point(len(reads), highest, lambda p: self._on_read_point(call, p))
            return
        request = ReadPointRequest(call, len(reads), highest)
        if not leader or not self._local.send(leader, request):
            del self._read_batches[call]
            self._unsent.extend(reads)

    def on_forwarded(self, answer: Forwarded) -> None:
        """The leader answered a query that this member forwarded."""
        if answer.answer is not None:
            self._finish(answer.call, answer.answer)
        elif answer.not_leader:
            self._retry(answer.call)
        else:
            self._finish(answer.call, _parse_refusal(answer.error))

    def on_read_point(self, point: ReadPoint) -> None:
        """The leader issued (or refused) a read point."""
        self._on_read_point(point.call, point)

    def leader_changed(self) -> None:
        """Send again what waited for a leader, and what an earlier leader did not answer.

        A request id makes the second sending harmless.
        """
        leader = self._local.leader
        self._requeue(lambda target: target != leader)
        if leader:
            self._resend()

    def disconnected(self, member: MemberId) -> None:
        """A link to or from `member` broke: what it was asked, or its answer, may be lost."""
        self._requeue(lambda target: target == member)

    def _requeue(self, is_lost: Callable[[MemberId], bool]) -> None:
        """Put what was handed to a member for whom `is_lost` holds back among what is unsent."""
        for call, batch in list(self._read_batches.items()):
            if is_lost(batch.leader):
                del self._read_batches[call]
                self._unsent.extend(batch.reads)
        for call, pending in list(self._pending.items()):
            if pending.sent_to and is_lost(pending.sent_to):
                self._retry(call)

    def tick(self) -> None:
        """Answer what is late, and try again what could not be sent."""
        now = self._clock.monotonic_s()
        self._unsent = [call for call in self._unsent if call in self._pending]
        unsent = set(self._unsent)
        for call, pending in list(self._pending.items()):
            if call in unsent and not pending.proposed:
                if now >= pending.hold_until_s:
                    self._finish(call, _unanswered_error(pending, now, "No leader is reachable."))
            elif now >= pending.deadline_s + OUTCOME_GRACE_S:
                self._finish(
                    call, _unanswered_error(pending, now, "The leader did not respond in time.")
                )
        if self._unsent and self._local.leader:
            self._resend()

    def close(self) -> None:
        """Answer all who wait: this member has left the cluster, or ends."""
        now = self._clock.monotonic_s()
        for call, pending in list(self._pending.items()):
            self._finish(call, _unanswered_error(pending, now, "This member has left the cluster."))

    def _dispatch(self, call: int) -> None:
        pending = self._pending[call]
        leader = self._local.leader
        if not leader:
            self._unsent.append(call)
        elif pending.read_only:
            self._reads.append(call)
        elif not self._ensure_request_id(pending):
            self._unsent.append(call)
        elif leader == self._local.own_id:
            pending.sent_to, pending.proposed = leader, True
            pending.send_count += 1
            self._local.write(
                pending.query, pending.deadline_s, lambda o: self._on_local_outcome(call, o)
            )
        else:
            self._forward(call, pending, leader)

    def _forward(self, call: int, pending: _Pending, leader: MemberId) -> None:
        remaining_ms = int((pending.deadline_s - self._clock.monotonic_s()) * 1000)
        if remaining_ms <= 0:
            self._finish(
                call,
                _unanswered_error(
                    pending, self._clock.monotonic_s(), "The deadline passed before forwarding."
                ),
            )
            return
        query = msgspec.structs.replace(pending.query, timeout_ms=remaining_ms)
        if self._local.send(leader, Forward(call, query)):
            pending.sent_to = leader
            pending.proposed = True
            pending.send_count += 1
        else:
            self._unsent.append(call)

    def _on_local_outcome(self, call: int, outcome: Outcome | NotLeader) -> None:
        if isinstance(outcome, NotLeader):
            self._retry(call)
        else:
            self._finish(call, outcome)

    def _on_read_point(self, call: int, point: ReadPoint) -> None:
        batch = self._read_batches.pop(call, None)
        reads = [read for read in batch.reads if read in self._pending] if batch else []
        if point.error and len(reads) > 1:
            middle = len(reads) // 2  # one of them asks for too much; the others are not to blame
            self._request_read_points(reads[:middle])
            self._request_read_points(reads[middle:])
        elif point.error:
            for read in reads:
                self._finish(read, _parse_refusal(point.error))
        elif not point.ts:
            for read in reads:
                self._retry(read)
        else:
            for nth, read in enumerate(reads):
                self._read_at(read, ReadPoint(point.call, point.ts + nth, point.index))

    def _read_at(self, call: int, point: ReadPoint) -> None:
        pending = self._pending[call]
        self._local.read_at(
            pending.query,
            point,
            pending.deadline_s,
            lambda outcome: self._on_read_outcome(call, outcome),
        )

    def _on_read_outcome(self, call: int, outcome: Outcome | NotReadOnly) -> None:
        if not isinstance(outcome, NotReadOnly):
            self._finish(call, outcome)
        elif call in self._pending:
            self._pending[call].read_only = False
            self._dispatch(call)

    def _retry(self, call: int) -> None:
        pending = self._pending.get(call)
        if pending is not None:
            if pending.sent_to:
                attempt = pending.query.attempt + 1
                pending.query = msgspec.structs.replace(pending.query, attempt=attempt)
                # What the earlier sending came to may be true no more when the later is applied.
                del self._pending[call]
                call = self._next_call()
                self._pending[call] = pending
            pending.sent_to = NO_MEMBER
            self._unsent.append(call)

    def _resend(self) -> None:
        unsent, self._unsent = self._unsent, []
        for call in dict.fromkeys(unsent):
            if call in self._pending:
                self._dispatch(call)

    def _finish(self, call: int, outcome: Outcome) -> None:
        pending = self._pending.pop(call, None)
        if pending is None:
            return
        if isinstance(outcome, FaunaError) and pending.send_count > 1:
            outcome = OutcomeUnknown(f"{outcome} An earlier leader may have applied it.")
        pending.reply(outcome)

    def _next_call(self) -> int:
        self._calls += 1
        return self._calls

    def _ensure_request_id(self, pending: _Pending) -> bool:
        """Give a write a request id of ours, so that our own retry of it is applied once.

        False while the cluster's time is not known: our own clock may be wrong.
        """
        if pending.query.request is None:
            now_us = self._local.now_us()
            if not now_us:
                return False
            request_id = RequestId(now_us, self._random.bytes(16))
            pending.query = msgspec.structs.replace(pending.query, request=request_id)
        return True


def _parse_refusal(data: bytes) -> FaunaError:
    try:
        return decode_refusal(data)
    except Malformed as error:
        return OutcomeUnknown(f"Cannot decode the leader's response: {error}")


def _unanswered_error(pending: _Pending, now_s: float, reason: str) -> FaunaError:
    """Say what is true: never applied, or unknown."""
    if not pending.read_only and (pending.proposed or pending.sent_to):
        return OutcomeUnknown(
            f"{reason} The outcome is unknown: check whether the write was applied."
        )
    if now_s >= pending.deadline_s:
        return DeadlineExceeded(f"{reason} Nothing was applied.")
    return TooManyPending(f"{reason} Nothing was applied.", retry_after_s=1)
