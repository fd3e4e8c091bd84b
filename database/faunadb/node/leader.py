"""What a member does while it leads: evaluate at the tip, issue timestamps, hold answers.

One `Leader` exists for one term and is dropped with it. It evaluates and appends in one turn of
the event loop: nothing can have changed in between, nothing is validated (SAFETY 1). What needs
more than the step budget goes to a worker; its effects are validated against the conflict
window, or evaluated again, five times in all.

    write ── retry of a known id ──────────────► held answer
      │
      ├── at the tip ── no effects ────────────► held until round and view are proven (SAFETY 4)
      │        └─────── effects ── seal ───────► payload of this turn ── committed ──► answer
      └── over budget ── worker ── validated ──► payload of this turn

House rules: no asyncio, no I/O of its own; `Member` proposes the payloads at the end of a turn.
Trap: `payloads` holds entries that the log does not know yet; `last` counts them.
"""

from collections.abc import Callable
from typing import Protocol

import msgspec

from faunadb.errors import (
    Contended,
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    OutcomeUnknown,
    TooManyPending,
)
from faunadb.fql.runtime.budget import OverBudget
from faunadb.model.codec import (
    LeaseWorker,
    Payload,
    QueryResponse,
    RaiseCeiling,
    RemoveVersions,
    RequestId,
    Transaction,
    encode_payload,
)
from faunadb.node.cluster.clock import CEILING_AHEAD_US, ClusterClock, TimestampCounter
from faunadb.node.cluster.disk_admission import DiskAdmission
from faunadb.node.cluster.read_index import ReadIndexBatcher
from faunadb.node.query.request import Query
from faunadb.node.routing.router import Done, NotLeader
from faunadb.ports import Clock
from faunadb.raft.entries import Index, Term
from faunadb.store.effects import Effects
from faunadb.store.idempotency import REQUEST_HORIZON_US, is_in_window, response_to_store

PROPOSALS_PENDING_MAX = 8192
RESPONSE_BYTES_MAX = 16 * 1024 * 1024  # it travels in one message, if another member was asked
BACKLOG_BYTES_MAX = 32 * 1024 * 1024  # half of what the core takes: it refuses a whole turn

NO_SPACE = (
    "The write was rejected because a member's disk is nearly full; only deletes are accepted. "
    "Expand the members' volumes. Deleting documents does not shrink the data files."
)
NO_SPACE_LEFT = (
    "The write was rejected because a member's disk is full; even deletes are not accepted. "
    "Expand the members' volumes."
)
BACKLOG_FULL = (
    f"The leader has more than {BACKLOG_BYTES_MAX >> 20} MiB of uncommitted writes. Retry later."
)
_TOO_MANY_WRITES = f"The leader has {PROPOSALS_PENDING_MAX} writes in flight. Retry later."
_WRITES_NOT_ENABLED = "The cluster is not open for writes yet. Retry when all voters have joined."
_RESPONSE_TOO_LARGE = (
    f"The result of a query that writes is limited to {RESPONSE_BYTES_MAX >> 20} MiB. "
    "Nothing was written. Return less data."
)
_WRITE_TOO_SLOW = (
    f"The write exceeded the {REQUEST_HORIZON_US // 1_000_000} s limit and was not applied. "
    "Split it into smaller transactions."
)
_COMMIT_TIMED_OUT = (
    "The write was proposed but did not commit before its deadline, so its outcome is unknown. "
    "Check whether it was applied before you send it again."
)
_RETRY_TOO_OLD = (
    "The outcome of this request is unknown: it is a retry, and its request ID is older than the "
    f"{REQUEST_HORIZON_US // 1_000_000} s deduplication window. "
    "Check whether the write was applied before you send it again."
)
_RESPONSE_NOT_STORED = (
    "This request was already applied, but its response was not stored. "
    "Do not send it again; read the data to see the result."
)


class Evaluated(msgspec.Struct, frozen=True):
    """What an evaluation came to. `answer.txn_ts` is 0 and its transaction time a placeholder."""

    answer: QueryResponse
    effects: Effects

    @property
    def writes(self) -> bool:
        """Return whether it needs an entry: an error writes nothing, whatever came before it."""
        return self.answer.http_status == 200 and not self.effects.read_only


class KnownRequest(msgspec.Struct, frozen=True):
    """A request id that was seen before, with the answer if it was kept."""

    answer: QueryResponse | None


class Tip(Protocol):
    """The applied state plus every later entry of the log (SAFETY 2)."""

    def evaluate(self, query: Query, ts: int) -> Evaluated:
        """Evaluate within the step budget. Raises `fql.budget.OverBudget`."""
        ...

    def evaluate_in_worker(
        self,
        query: Query,
        ts: int,
        deadline_s: float,
        done: Callable[[Evaluated | FaunaError], None],
    ) -> None:
        """Evaluate against the applied state in a worker process, which may take long."""
        ...

    def still_valid(self, evaluated: Evaluated, term: Term) -> bool:
        """Return whether nothing after the base of its effects touched what they read."""
        ...

    def seal(self, evaluated: Evaluated, ts: int) -> tuple[tuple[bytes, bytes | None], ...]:
        """Fill the transaction time in and return the physical writes."""
        ...

    def expired(self, evaluated: Evaluated, ts: int) -> bool:
        """Return whether something that was seen has expired by `ts` (SAFETY 12)."""
        ...

    def append(self, index: Index, payload: Payload) -> None:
        """Make an entry of this turn part of the tip."""
        ...

    def end_view(self) -> None:
        """Something was applied, or the turn ends: the next view is a new one."""
        ...

    def close(self) -> None:
        """Leadership is lost: forget what only this view has seen."""
        ...

    def background_step(self, ts: int, *, may_grow: bool) -> Evaluated | RemoveVersions | None:
        """Return the next step of building an index or of removing history, if one is due."""
        ...

    def find(self, query: Query) -> KnownRequest | None: ...

    def fill_txn_time(self, answer: QueryResponse, ts: int) -> QueryResponse:
        """Fill the transaction time into an answer."""
        ...

    @property
    def is_open(self) -> bool:
        """Return whether clients may write (SAFETY 26)."""
        ...


class _Proposal(msgspec.Struct):
    term: Term
    request: RequestId | None
    answer: QueryResponse
    waiting: list[Done]
    deadline_s: float


class Leader:
    """The leadership of one term."""

    def __init__(
        self,
        *,
        term: Term,
        log_last: Callable[[], Index],
        backlog_bytes: Callable[[], int],
        counter: TimestampCounter,
        ceiling_us: int,
        tip: Tip,
        clock: Clock,
        cluster_clock: ClusterClock,
        admission: DiskAdmission,
    ) -> None:
        self.term = term
        self.read_index = ReadIndexBatcher()
        self._counter, self._tip, self._clock = counter, tip, clock
        self._cluster_clock, self._admission = cluster_clock, admission
        self._ceiling_us = ceiling_us  # the highest that is proposed in this term
        self._log_last, self._backlog_bytes = log_last, backlog_bytes
        self._payloads: list[bytes] = []
        self._payload_bytes = 0
        self._proposals: dict[Index, _Proposal] = {}
        self._requests: dict[RequestId, Index] = {}  # of the proposals
        self._waiting_for_lease: list[Callable[[], None]] = []
        self._has_lease = False
        self._resigned = False

    # -------------------------------------------------------------- what clients want

    def write(self, query: Query, deadline_s: float, done: Done) -> None:
        """Evaluate `query` at the tip and propose its effects; `done` is called once."""
        if self._resigned:
            done(NotLeader())
        elif self._clock.monotonic_s() >= deadline_s:
            done(DeadlineExceeded("The deadline passed before the query began."))
        elif len(self._proposals) >= PROPOSALS_PENDING_MAX:
            done(TooManyPending(_TOO_MANY_WRITES, retry_after_s=1))
        elif not self._has_lease:
            self._waiting_for_lease.append(lambda: self.write(query, deadline_s, done))
        elif not self._handle_retry(query, deadline_s, done):
            self._evaluate(query, deadline_s, done)

    def read_point(
        self, count: int, last_txn_ts: int, done: Callable[[int, Index], object]
    ) -> None:
        """Issue `count` timestamps; `done(first, index)` once proven, ts 0 to ask again.

        Raises `InvalidRequest` for a `last_txn_ts` from the future.
        """
        if not self._advance_past(last_txn_ts):
            done(0, Index(0))
            return
        first = self._issue_read_timestamps(count)
        index = self.last
        self.read_index.join(
            lambda confirmed: self._finish_read_point(done, first, index, confirmed=confirmed)
        )

    # -------------------------------------------------------------- what the member drives

    def propose(self, payload: Payload) -> Index:
        """Append a payload to this turn's entries and to the tip; return its index."""
        encoded = encode_payload(payload)
        self._payloads.append(encoded)
        self._payload_bytes += len(encoded)
        index = self.last
        self._tip.append(index, payload)
        return index

    def lease(self, member: int, process: bytes) -> None:
        """Ask, through the log, for the worker number that document ids carry (SAFETY 27)."""
        self.propose(LeaseWorker(member, process))

    def lease_granted(self) -> None:
        """The number is applied: evaluation may draw ids from now on."""
        self._has_lease = True
        waiting, self._waiting_for_lease = self._waiting_for_lease, []
        for resume in waiting:
            resume()

    def run_background_step(self) -> None:
        """Propose one step of what keeps the state in order."""
        if not self._has_lease:
            return
        ts = self._counter.issue(self._cluster_clock.now_us())
        step = self._tip.background_step(ts, may_grow=self._admission.may_write(only_deletes=False))
        if isinstance(step, RemoveVersions):
            self.propose(step)
        elif step is not None:
            self._ceiling_us = max(self._ceiling_us, ts + CEILING_AHEAD_US)
            self.propose(Transaction(ts, self._ceiling_us, self._tip.seal(step, ts)))

    @property
    def has_lease(self) -> bool:
        return self._has_lease

    @property
    def time_us(self) -> int:
        """Return what time it is for request ids: never before a timestamp that was issued.

        The table of requests forgets by timestamps; a clock that is behind must not let in what
        was forgotten, nor refuse what is new (SAFETY 5, 11).
        """
        return max(self._cluster_clock.now_us() or 0, self._counter.last_us)

    @property
    def last(self) -> Index:
        """Return the last index of log and this turn together."""
        return Index(self._log_last() + len(self._payloads))

    def take_payloads(self) -> list[bytes]:
        """Hand over what this turn appends."""
        payloads, self._payloads, self._payload_bytes = self._payloads, [], 0
        return payloads

    def committed(self, index: Index, term: Term) -> None:
        """The entry at `index` is applied here."""
        proposal = self._proposals.pop(index, None)
        if proposal is None:
            return
        if proposal.request is not None:
            del self._requests[proposal.request]
        for done in proposal.waiting:
            done(proposal.answer if proposal.term == term else NotLeader())

    def end_view(self) -> None:
        """The next evaluation sees what was applied meanwhile."""
        self._tip.end_view()

    def tick(self) -> None:
        """Say "unknown" to those whose deadline passed after their write was proposed."""
        now = self._clock.monotonic_s()
        for proposal in self._proposals.values():
            if proposal.waiting and now >= proposal.deadline_s:
                waiting, proposal.waiting = proposal.waiting, []
                for done in waiting:
                    done(OutcomeUnknown(_COMMIT_TIMED_OUT))

    def resign(self) -> None:
        """Leadership is lost: all that waits is told, and may be sent again under its id."""
        self._tip.close()
        self.read_index.resign()
        proposals, self._proposals = self._proposals, {}
        for proposal in proposals.values():
            for done in proposal.waiting:
                done(NotLeader())
        self._resigned = True
        waiting, self._waiting_for_lease = self._waiting_for_lease, []
        for resume in waiting:
            resume()

    @staticmethod
    def _finish_read_point(
        done: Callable[[int, Index], object], first: int, index: Index, *, confirmed: bool
    ) -> None:
        if confirmed:
            done(first, index)
        else:
            done(0, Index(0))

    # -------------------------------------------------------------- evaluation

    def _handle_retry(self, query: Query, deadline_s: float, done: Done) -> bool:
        """Answer a request id that is old or known; look in the state and in the tail."""
        if query.request is None:
            return False
        time_us = self.time_us
        if not is_in_window(query.request, time_us, time_us) and not is_in_window(
            query.request, time_us, max(time_us, self._cluster_clock.latest_us() or 0)
        ):
            if self._cluster_clock.now_us() is None and query.request.created_us > time_us:
                done(NotLeader())  # it may be of today; ask again when the clocks were heard
                return True
            if query.attempt > 1 and query.request.created_us < time_us:
                done(OutcomeUnknown(_RETRY_TOO_OLD))
            else:
                done(_request_id_out_of_range(query.request, time_us))
            return True
        known = self._tip.find(query)
        if known is None:
            return False
        proposal = self._proposals.get(self._requests.get(query.request, Index(0)))
        if proposal is not None:
            proposal.waiting.append(done)
            proposal.deadline_s = max(proposal.deadline_s, deadline_s)
        elif known.answer is None:
            done(OutcomeUnknown(_RESPONSE_NOT_STORED))
        else:
            self._reply_when_confirmed(known.answer, done)
        return True

    def _evaluate(self, query: Query, deadline_s: float, done: Done) -> None:
        try:
            if not self._advance_past(query.last_txn_ts):
                done(NotLeader())
                return
            ts = self._counter.issue(self._cluster_clock.now_us())
            evaluated = self._tip.evaluate(query, ts)
        except InvalidRequest as error:
            done(error)
        except OverBudget:
            self._evaluate_in_worker(query, deadline_s, done, query.attempts_max)
        else:
            self._finish_write(query, evaluated, ts, deadline_s, done)

    def _evaluate_in_worker(
        self, query: Query, deadline_s: float, done: Done, attempts_left: int
    ) -> None:
        if not attempts_left:
            done(Contended("Transaction was aborted due to detection of concurrent modification."))
            return
        ts = self._counter.issue(self._cluster_clock.now_us())

        def on_result(outcome: Evaluated | FaunaError) -> None:
            if self._resigned:
                done(NotLeader())
            elif isinstance(outcome, FaunaError):
                done(outcome)
            elif self._clock.monotonic_s() >= deadline_s:
                done(DeadlineExceeded("The deadline passed before the query finished."))
            else:
                now = self._counter.issue(self._cluster_clock.now_us())
                if _is_request_id_expired(query, now):
                    done(DeadlineExceeded(_WRITE_TOO_SLOW))
                    return
                if self._handle_retry(query, deadline_s, done):
                    return  # another sending of it was faster
                if self._tip.still_valid(outcome, self.term) and not self._tip.expired(
                    outcome, now
                ):
                    retries = query.attempts_max - attempts_left
                    self._finish_write(
                        query, _with_retry_count(outcome, retries), now, deadline_s, done
                    )
                else:
                    self._evaluate_in_worker(query, deadline_s, done, attempts_left - 1)

        self._tip.evaluate_in_worker(query, ts, deadline_s, on_result)

    def _finish_write(
        self, query: Query, evaluated: Evaluated, ts: int, deadline_s: float, done: Done
    ) -> None:
        if not evaluated.writes and not _needs_idempotency_record(query):
            self._ensure_ceiling_above(ts)
            self._reply_when_confirmed(self._tip.fill_txn_time(evaluated.answer, ts), done)
        elif _is_too_large(evaluated.answer):
            done(InvalidRequest(_RESPONSE_TOO_LARGE))
        elif not self._tip.is_open:
            done(TooManyPending(_WRITES_NOT_ENABLED, retry_after_s=1))
        elif self._clock.monotonic_s() >= deadline_s:
            done(DeadlineExceeded("The deadline passed before the write was proposed."))
        elif (refusal := self._admission_error(evaluated)) is not None:
            done(refusal)
        else:
            self._propose_write(query, evaluated, ts, deadline_s, done)

    def _admission_error(self, evaluated: Evaluated) -> TooManyPending | None:
        """Return why log or disk cannot take a write now; nothing of it is proposed."""
        if self._backlog_bytes() + self._payload_bytes > BACKLOG_BYTES_MAX:
            return TooManyPending(BACKLOG_FULL, retry_after_s=1)
        if self._admission.may_write(only_deletes=False):
            return None
        if evaluated.effects.only_deletes and self._admission.may_write(only_deletes=True):
            return None
        return TooManyPending(NO_SPACE_LEFT if evaluated.effects.only_deletes else NO_SPACE)

    def _propose_write(
        self, query: Query, evaluated: Evaluated, ts: int, deadline_s: float, done: Done
    ) -> None:
        writes = self._tip.seal(evaluated, ts) if evaluated.writes else ()
        answer = self._tip.fill_txn_time(evaluated.answer, ts)
        self._ceiling_us = max(self._ceiling_us, ts + CEILING_AHEAD_US)
        stored_answer, digest = (
            (None, b"") if query.request is None else response_to_store(answer, evaluated.effects)
        )
        index = self.propose(
            Transaction(
                ts=ts,
                ceiling=self._ceiling_us,
                writes=writes,
                request=query.request,
                response=stored_answer,
                response_digest=digest,
            )
        )
        self._proposals[index] = _Proposal(self.term, query.request, answer, [done], deadline_s)
        if query.request is not None:
            self._requests[query.request] = index

    def _reply_when_confirmed(self, answer: QueryResponse, done: Done) -> None:
        """Release an answer without an entry of its own once its view is proven (SAFETY 4)."""
        self.read_index.join(lambda confirmed: done(answer if confirmed else NotLeader()))

    # -------------------------------------------------------------- time

    def _issue_read_timestamps(self, count: int) -> int:
        first = self._counter.issue(self._cluster_clock.now_us(), count)
        self._ensure_ceiling_above(first + count - 1)
        return first

    def _ensure_ceiling_above(self, ts: int) -> None:
        """Have a ceiling above `ts` committed before anybody hears of `ts` (SAFETY 9)."""
        if ts >= self._ceiling_us:
            self._ceiling_us = ts + CEILING_AHEAD_US
            self.propose(RaiseCeiling(self._ceiling_us))

    def _advance_past(self, last_txn_ts: int) -> bool:
        """Let all later timestamps follow one that a client knows.

        False while no majority of the clocks was heard: the time may be of today, and even of the
        next leader, of which this one has not heard. Raises `InvalidRequest` for the future.
        """
        if last_txn_ts > self._counter.last_us:
            now_us = self._cluster_clock.now_us()
            if now_us is None:
                return False
            self._counter.raise_to(last_txn_ts, now_us)
        return True


def _with_retry_count(evaluated: Evaluated, retries: int) -> Evaluated:
    """Return an evaluation whose answer tells how many before it met conflicting writes."""
    if not retries:
        return evaluated
    old, new = b'"contention_retries":0', b'"contention_retries":%d' % retries
    answer = evaluated.answer
    answer = msgspec.structs.replace(answer, stats=answer.stats.replace(old, new))
    return msgspec.structs.replace(evaluated, answer=answer)


def _is_too_large(answer: QueryResponse) -> bool:
    return len(answer.data) + 4 * len(answer.summary) > RESPONSE_BYTES_MAX


def _is_request_id_expired(query: Query, now_us: int) -> bool:
    """Return whether nobody can say any more that this first sending was applied just once."""
    request = query.request
    return (
        request is not None
        and query.attempt == 1
        and request.created_us < now_us - REQUEST_HORIZON_US
    )


def _request_id_out_of_range(request: RequestId, time_us: int) -> InvalidRequest:
    offset_s = (request.created_us - time_us) // 1_000_000
    return InvalidRequest(
        f"The request ID is dated {abs(offset_s)} s {'after' if offset_s > 0 else 'before'} the"
        " cluster's time. Generate a new ID for each query, and check the client's clock."
    )


def _needs_idempotency_record(query: Query) -> bool:
    """Return whether an answer without effects needs an entry nevertheless.

    An earlier sending of this request may still arrive: without an entry it would be evaluated
    again, and might write what the client was told has not happened.
    """
    return query.request is not None and query.attempt > 1
