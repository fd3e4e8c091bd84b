"""The leader's write path: evaluating writes, proposing them and releasing responses.

A `Leader` exists for one term. It evaluates a write at the tip (the applied state plus all later
log entries). If that ends in one turn, no other write can intervene, so it appends the result
without validation (safety rule 1). A longer evaluation pauses, and its result is validated (safety
rule 51). A query that exceeds its budget there runs in a worker process, and is validated in the
same way. No write waits for such a first attempt. After a conflict, a long write reserves what it
has read and is evaluated again, and only the conflicting writes wait (`reservations.py`).
A valid result from the member that forwarded the write replaces the evaluation (safety rule 54).

    write ─┬─ known request ID ─────────────► stored response, after ReadIndex
           ├─ offloaded ── conflict check ──► as at the tip, where it starts after a conflict
           ├─ at the tip ─┬─ no effects ────► response after ReadIndex (safety rule 4)
           │              ├─ effects ───────► log entry ──► response after commit
           │              └─ pauses ── conflict check ──► log entry
           └─ over budget ── worker ── conflict check ──► log entry

The writes of one batch are evaluated in turn. Each is added to the tip at once, so the next one
sees it, and together they become one log entry (`proposals.py`).

A transaction with many writes is added to the tip in steps, so that heartbeats continue (safety
rule 29). Its timestamp is already issued, so everything that needs a later one is held until then.
Reads continue with timestamps that were left unused before it (safety rule 8).

The safety rules are listed in `docs/internals/safety.md`.

Invariants: no asyncio and no I/O. `EffectRunner` proposes the collected payloads to Raft.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import partial

import msgspec

from faunadb.cache import SizedCache
from faunadb.errors import (
    Contended,
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    OutcomeUnknown,
    ResponseNotStored,
    TooManyPending,
    Unauthorized,
)
from faunadb.fql.runtime.budget import OverBudget
from faunadb.model.codec import (
    AuditedTransaction,
    Command,
    QueryResponse,
    RemoveVersions,
    RequestId,
    RoleEntry,
    Transaction,
    encode_writes,
)
from faunadb.node.call import Call, Repetition
from faunadb.node.cluster.clock import ClusterClock
from faunadb.node.cluster.disk_admission import DiskAdmission
from faunadb.node.cluster.feature_level import FeatureLevels
from faunadb.node.cluster.write_permit import (
    WritePermit,
    withheld_acknowledgement,
)
from faunadb.node.freeing import free_later
from faunadb.node.leader.index_builder import StepParts
from faunadb.node.leader.precedence import Precedence
from faunadb.node.leader.proposals import PROPOSALS_PENDING_MAX, Proposals, Share
from faunadb.node.leader.read_index import ReadIndexBatcher
from faunadb.node.leader.reservations import Attempt, Conflict, ReservationCounts, Reservations
from faunadb.node.leader.timestamps import LeaderTimestamps
from faunadb.node.leader.tip import LeaderTip
from faunadb.node.leader.write_costs import backlog_share, disk_cost, reads_during_staging
from faunadb.node.leader.write_errors import (
    CONTENDED,
    EXPIRED,
    NO_SPACE,
    NO_SPACE_LEFT,
    NOT_PROPOSED,
    NOW_WRITES,
    RECLAIMING,
    RESPONSE_NOT_STORED,
    RETRY_TOO_OLD,
    THROTTLED,
    TIME_STEPPED,
    TOO_MANY_WRITES,
    WRITE_TOO_SLOW,
    check_backlog,
    not_writable,
    request_id_out_of_range,
    response_error,
    too_large_for_disk,
)
from faunadb.node.overload.costs import ORDINARY_WRITE_S
from faunadb.node.overload.pauses import WRITE_TURN_S, Evaluation, Failure, NoPlace
from faunadb.node.query.responses import fill_txn_time
from faunadb.node.requests import NOT_BEGUN, Done, Evaluated, NotLeader, Outcome, Query
from faunadb.node.routing.messages import decode_offloaded
from faunadb.node.run_queue import RunQueue, Work
from faunadb.node.tenants.audit_budget import AuditBudget
from faunadb.node.tenants.budget import SMALL_BYTES, MemoryBudget
from faunadb.node.tenants.tenant import TenantPath, common_depth
from faunadb.ports import Clock, SpaceVerdict, WriteCost
from faunadb.raft.core import Core
from faunadb.raft.entries import Index
from faunadb.store.replicated.idempotency import (
    REQUEST_HORIZON_US,
    IdempotencyRecord,
    is_in_window,
    response_to_store,
    result_only,
)
from faunadb.store.writes.effects import PART_PAIRS_MAX, Writes
from faunadb.store.writes.increments import PART_INCREMENTS_MAX

UNLOGGED_RESPONSES_BYTES_MAX = 2 * 1024 * 1024
# A write that waits for space is answered this long before the sender reports an unknown outcome.
SPACE_WAIT_MARGIN_S = 0.25
UNSTAGED_BYTES_MAX = 4 * 1024 * 1024  # A larger transaction is encoded in a step of its own.


class _WriteWaitingForSpace(msgspec.Struct):
    write: Call
    cost: WriteCost
    only_deletes: bool


class Leader:
    """The state of a leader during one term.

    Writes wait until `has_worker_number` is true.
    """

    def __init__(
        self,
        *,
        core: Core,
        run_queue: RunQueue,
        timestamps: LeaderTimestamps,
        tip: LeaderTip,
        clock: Clock,
        cluster_clock: ClusterClock,
        disk_admission: DiskAdmission,
        memory: MemoryBudget,
        reservation_counts: ReservationCounts,
        permit: WritePermit,
        audit_budget: AuditBudget,
    ) -> None:
        self._core = core
        self._run_queue = run_queue
        self._memory = memory
        self.term = core.term
        self._permit = permit
        self._audit_budget = audit_budget
        self.read_index = ReadIndexBatcher()
        self.feature_levels = FeatureLevels()
        self.timestamps = timestamps
        self._tip = tip
        self._clock = clock
        self._cluster_clock = cluster_clock
        self._disk_admission = disk_admission
        self.proposals = Proposals(core, run_queue, disk_admission, memory.backlog)
        self.reservations = Reservations(reservation_counts)
        self._precedence = Precedence()
        self._step_parts = StepParts(tip, clock, memory.backlog)
        # Each tenant's work that waits for the worker number, or for the staged transaction.
        self._held: list[tuple[TenantPath, Work]] = []
        self.removal_index = Index(0)  # the entry of the latest removal step
        self.role = tip.role  # before the entry at `final_index`
        self.final_index = Index(0)  # the `RoleEntry` after which this object is replaced
        self._is_staging = False  # a large transaction, or that entry
        self._waiting_for_space: list[_WriteWaitingForSpace] = []
        # A client that fails over from a slow login must still get its token from the retry.
        self._unlogged_responses = SizedCache[RequestId, QueryResponse](
            UNLOGGED_RESPONSES_BYTES_MAX
        )
        self.has_worker_number = False  # the part of new document IDs that this process leases
        self._resigned = False
        self.successor: Callable[[Sequence[Call]], None] | None = None  # gets the held writes

    # -------------------------------------------------------------- an ordinary write, in order

    def write(self, writes: Iterable[Call]) -> None:
        """Evaluate and propose the writes that `RunQueue.in_slice` yields in this time slice."""
        now_us = self._cluster_clock.now_us()
        for write in writes:
            if self.successor is not None:
                self.successor([write])
            elif self._resigned or self._core.transferring_to:
                write.done(NotLeader())
            elif self._clock.monotonic_s() >= write.deadline_s:
                write.done(DeadlineExceeded(NOT_BEGUN))
            elif self.proposals.count + len(self._waiting_for_space) >= PROPOSALS_PENDING_MAX:
                write.done(TooManyPending(TOO_MANY_WRITES, retry_after_s=1))
            elif not self.has_worker_number or self._is_staging:
                self._hold(write, partial(self._write_in_turn, [write]))
            elif not self._handle_retry(write, now_us):
                self._evaluate(write, now_us, write.query.attempts_max)
        self.advance_reservations()  # The time between two reservations can be less than a tick.

    def _write_in_turn(self, writes: Sequence[Call]) -> None:
        """Resume writes that have waited."""
        self.write(self._run_queue.in_slice(writes, self._write_in_turn))

    def _evaluate(
        self, write: Call, now_us: int | None, attempts_left: int, conflict: Conflict | None = None
    ) -> None:
        """Make one attempt, at the tip if possible.

        An attempt after a `conflict` also starts here, but gets only one turn. The last attempt
        may have loaded the pages or found the dead ranges that made the query too slow.
        """
        try:
            if not self.timestamps.accepts_client_timestamp(write.query.last_txn_ts):
                write.done(NotLeader())
                return
        except InvalidRequest as error:
            write.done(error)
            return
        ts = self.timestamps.issue(now_us)
        outcome = self._take_offloaded(write, ts) or self._tip.evaluate(
            write, ts, may_pause=conflict is None
        )
        if isinstance(outcome, Evaluation):
            self.proposals.close_entry()  # Validation finds only the writes of later entries.
            now_s = self._clock.monotonic_s()
            is_pinned = write.query.attempt == 1  # A resent one needs a log entry (safety rule 5).
            attempt = Attempt(write, attempts_left, now_s, is_pinned, is_on_loop=True)
            outcome.done = partial(self._on_paused_result, attempt)
            self._precedence.began(write, now_s)
        elif not isinstance(outcome, Evaluated):
            self._on_failure(write, outcome, attempts_left, conflict)
        elif self.reservations.is_active and self.reservations.hold(
            write, outcome, ts, self._clock.monotonic_s()
        ):
            self.advance_reservations()
        else:
            evaluated = _with_retry_count(outcome, write.query.attempts_max - attempts_left)
            self._check_and_propose(write, evaluated, ts)

    def _take_offloaded(self, write: Call, ts: int) -> Evaluated | None:
        """Return the result that came with a write, if it is valid at `ts`. It serves only once."""
        if not write.offloaded:
            if write.is_offload_accepted:  # It had to wait after all.
                write.is_offload_accepted = False
            return None
        evaluated = decode_offloaded(write.offloaded)
        write.offloaded = b""
        is_valid = self._is_valid(evaluated, ts) and self._tip.has_replaced(evaluated.effects)
        write.is_offload_accepted = is_valid
        return evaluated if is_valid else None

    def _on_failure(
        self, write: Call, outcome: Failure, attempts_left: int, conflict: Conflict | None = None
    ) -> None:
        """End a write whose evaluation at the tip has failed, or let it start again."""
        if not isinstance(outcome, OverBudget):
            write.done(outcome)
        elif conflict is None and isinstance(outcome, NoPlace):
            self._run_queue.enqueue([write], self._write_in_turn)
        else:
            write.hashed = None  # A worker hashes the password itself.
            attempt = Attempt(write, attempts_left, self._clock.monotonic_s())
            if conflict is None:
                ts = self.timestamps.issue(self._cluster_clock.now_us())
                done = partial(self._on_worker_result, attempt)
                self._precedence.began(write, attempt.started_s)
                self._tip.evaluate_in_worker(write.query, ts, write.deadline_s, done)
            else:
                self.reservations.request(attempt, conflict)
                self.advance_reservations()

    def _check_and_propose(self, write: Call, evaluated: Evaluated, ts: int) -> None:
        query = write.query
        writes = evaluated.writes
        if evaluated.response.http_status == Unauthorized.http_status:
            # It reveals no timestamp, and must not cause a log entry (safety rule 10).
            self._done_when_confirmed(evaluated.response, write.done)
        elif error := response_error(self._memory, query, evaluated.response):
            write.done(error)
        elif write.is_recorded or not (writes or _needs_idempotency_record(query, evaluated)):
            if ceiling := self.timestamps.raise_ceiling_above(ts):
                self.propose(ceiling)
            response = NOW_WRITES if writes else evaluated.response
            self._done_when_confirmed(fill_txn_time(response, ts), write.done)
        elif (
            (obstacle := self._permit.obstacle(self.role)) or not self._tip.is_open
        ) and not write.is_preparation:
            write.done(not_writable(obstacle))
        elif self._clock.monotonic_s() >= write.deadline_s:
            write.done(DeadlineExceeded(NOT_PROPOSED))
        elif writes and evaluated.effects.pending is not None:
            self._propose_with_final_entries(write, evaluated, ts)
        elif refusal := check_backlog(
            self._memory,
            self._core.uncommitted_bytes + self.proposals.payload_bytes,
            share := backlog_share(query, evaluated),
        ):
            write.done(refusal)
        elif (
            writes
            and evaluated.effects.quotas
            and (over := self._tip.check_quotas(evaluated.effects))
        ):
            write.done(over)
        else:
            self._propose_checked(write, evaluated, ts, share)

    def _propose_checked(self, write: Call, evaluated: Evaluated, ts: int, share: Share) -> None:
        """Propose a write that has passed all checks but that of the disk space."""
        writes = evaluated.writes
        if writes and 0 < len(evaluated.effects.increments) <= PART_INCREMENTS_MAX:
            evaluated = self._tip.with_totals(evaluated, ts)
            share = backlog_share(write.query, evaluated)
        cost = disk_cost(evaluated)
        if writes and evaluated.effects.increments:  # They are resolved in steps.
            self._propose_alone(write, evaluated, ts, cost)
        elif not evaluated.effects.audit and self.proposals.reserve(cost):
            sealed = self._tip.seal(evaluated, ts) if writes else ()
            self._propose_write(write, evaluated, ts, cost, sealed, share=share)
        else:
            self._propose_alone(write, evaluated, ts, cost)

    def _propose_write(
        self,
        write: Call,
        evaluated: Evaluated,
        ts: int,
        cost: WriteCost,
        sealed: Writes,
        *,
        share: Share,
    ) -> None:
        query = write.query
        effects = evaluated.effects
        response = fill_txn_time(evaluated.response, ts)
        is_stored = query.request is not None and evaluated.writes
        stored_response, digest = response_to_store(response, effects) if is_stored else (None, b"")
        if digest and query.request is not None and len(response.data) <= SMALL_BYTES:
            kept = result_only(response)
            self._unlogged_responses.put(query.request, kept, len(kept.data) + len(kept.stats))
        fields = (
            ts,
            self.timestamps.ceiling_for(ts),
            sealed,
            query.request,
            stored_response,
            digest,
            self._tip.requests_end(ts),
            effects.replaces if sealed else (),
        )
        audit = effects.audit
        charge = effects.audit_charge
        if charge and not self._audit_budget.spend(charge, self._clock.monotonic_s()):
            audit = charge.summary
        kind = AuditedTransaction if audit else Transaction
        transaction = kind(*fields, audit, effects.loaded)
        index = self.proposals.add(transaction, cost, write, response, share)
        self._tip.add(index, transaction)
        if query.kind.yields_to_writes:
            self._precedence.proposed(write, effects, index)
        if sealed and effects.quotas:
            self._tip.claim_quotas(index, effects)

    # -------------------------------------------------------------- reads

    def read_point(
        self, count: int, last_txn_ts: int, done: Callable[[int, Index], object]
    ) -> None:
        """Issue `count` consecutive read timestamps.

        Calls `done(first_ts, index)` once leadership is confirmed. A `first_ts` of 0 means that the
        caller must retry. Raises `InvalidRequest` if `last_txn_ts` is too far in the future.
        With a `count` of 0, nothing is issued or proposed, and `first_ts` is the current time.
        """
        if not self.timestamps.accepts_client_timestamp(last_txn_ts) or self._resigned:
            done(0, Index(0))
            return
        if self._is_staging:
            first = self.timestamps.take_from_gap(count)
            if not first:
                self._held.append(((), partial(self.read_point, count, 0, done)))
                return
        elif count:
            first = self.timestamps.issue(self._cluster_clock.now_us(), count)
        else:
            first = self.timestamps.time_us
        if count and (ceiling := self.timestamps.raise_ceiling_above(first + count - 1)):
            self.propose(ceiling)
        self.proposals.close_entry()  # A write at this point is validated against later entries.
        index = self.proposals.last
        self.read_index.join(lambda ok: done(first, index) if ok else done(0, Index(0)))

    # -------------------------------------------------------------- called by `Leadership`

    def end_view(self) -> None:
        """Release the tip's store reader."""
        self._tip.end_view()

    def prune_tip(self) -> None:
        self._tip.prune()

    def propose(self, command: Command) -> None:
        """Add a command to the current batch and to the tip."""
        self._tip.append(self.proposals.append(command), command)

    def end_with(self, command_at: Callable[[int, int], RoleEntry]) -> bool:
        """Propose to change the cluster's role, and hold all further work.

        `command_at` gets a new timestamp, and that of the last transaction that a client wrote.
        Does nothing and returns False while a transaction is being staged.
        """
        if self._is_staging:
            return False
        ts = self.timestamps.issue(self._cluster_clock.now_us())
        self.propose(command_at(ts, self._tip.last_ts))
        self.final_index = self.proposals.last
        self._is_staging = True
        return True

    def worker_number_granted(self) -> None:
        """Record that the worker number is leased, and resume the writes that waited for it."""
        self.has_worker_number = True
        self._resume_held()

    def _hold(self, write: Call, resume: Work) -> None:
        self._held.append((write.query.tenant.path, resume))

    def _resume_held(self, after: TenantPath = ()) -> None:
        """Resume the held work in order, but last that which is closest to the tenant `after`.

        Otherwise one tenant could put any number of staged transactions before another's write.
        """
        held = sorted(self._held, key=lambda each: common_depth(each[0], after))
        self._held = []
        for _, resume in held:
            self._run_queue.defer(resume)

    def disk_measured(self) -> None:
        """Resume the writes that no longer have to wait for disk space."""
        waiting = self._waiting_for_space
        self._waiting_for_space = []
        for each in waiting:
            if (
                self._disk_admission.check(each.cost, only_deletes=each.only_deletes)
                is SpaceVerdict.WAIT
            ):
                self._wait_for_space(each)
            elif each.write.part is None:
                self._run_queue.run(partial(self.write, [each.write]))
            else:
                attempt = Attempt(each.write, 1, self._clock.monotonic_s())
                self._run_queue.run(partial(self._on_worker_result, attempt, each.write.part))

    def advance_reservations(self, *, expire: bool = False) -> None:
        """Carry out the reservations' decisions. `expire` also checks the deadlines of writes."""
        if not self.reservations.is_active:
            return
        now_s = self._clock.monotonic_s()
        defer = self._run_queue.defer
        if expire:
            self.reservations.expire(now_s)
        decided = self.reservations.advance(now_s)
        for write in decided.resumed:
            defer(partial(self._write_in_turn, [write]), write.query.tenant.path)
        for attempt in decided.started:
            defer(partial(self._retry, attempt), attempt.write.query.tenant.path)
        for write, error in decided.refused:
            write.done(error)

    def resume_steps(self) -> None:
        """Let the build steps that wait for long writes check again."""
        for resume in self._precedence.take_waiting():
            self._run_queue.defer(resume)

    def _end_attempt(self, write: Call) -> None:
        self.reservations.release(write)
        if not write.query.kind.yields_to_writes:
            self._precedence.ended(write)
            self.resume_steps()

    @property
    def is_open(self) -> bool:
        """Whether client writes are enabled at the end of the log (safety rule 26)."""
        return self._tip.is_open

    @property
    def may_build(self) -> bool:
        """Whether a step of an index build could be proposed now."""
        if not self.has_worker_number or self._is_staging or not self._tip.is_open:
            return False
        if self._permit.obstacle(self.role):
            return False
        self.proposals.close_entry()  # so that its disk space is claimed
        return self._disk_admission.check(WriteCost(), only_deletes=False) is SpaceVerdict.FITS

    @property
    def has_spare_space(self) -> bool:
        """Whether background work may take more disk space."""
        return self._disk_admission.has_spare_space()

    def run_removal_step(self) -> None:
        """Propose one step that removes expired history or idempotency records, if one is due."""
        if (
            not self.has_worker_number
            or self._is_staging
            or not self._cluster_clock.may_remove_data()
        ):
            return
        # A step that writes nothing uses no timestamp, so a provisional time can still be revoked.
        ts = self.timestamps.peek(self._cluster_clock.now_us())
        step = self._tip.removal_step(ts)
        if step is None:
            return
        if isinstance(step, RemoveVersions):
            self.propose(step)
        else:
            self.timestamps.issue(ts)
            ceiling = self.timestamps.ceiling_for(ts)
            requests_end = self._tip.requests_end(ts)
            transaction = Transaction(ts, ceiling, (), requests_end=requests_end)
            self._tip.add(self.proposals.append(transaction), transaction)
        self.removal_index = self.proposals.last

    def resign(self) -> None:
        """Fail all waiting requests after leadership is lost. The router may then resend them."""
        self._tip.close()
        for write in self.reservations.close():
            write.done(NotLeader())
        self.read_index.resign()
        self.proposals.resign()
        self._resigned = True
        self._is_staging = False
        waiting = self._waiting_for_space
        self._waiting_for_space = []
        for each in waiting:
            each.write.done(NotLeader())
        held = self._held
        self._held = []
        for resume in (*[resume for _, resume in held], *self._precedence.take_waiting()):
            resume()

    # -------------------------------------------------------------- writes that have paused

    def _on_paused_result(self, attempt: Attempt, outcome: Evaluated | Failure) -> None:
        if self._is_staging:
            self._hold(attempt.write, partial(self._on_paused_result, attempt, outcome))
            return
        write = attempt.write
        self._end_attempt(write)
        if self._resigned:
            self.write([write])
        elif self._core.transferring_to:
            write.done(NotLeader())
        elif isinstance(outcome, Evaluated):
            self._validate(attempt, outcome)
        elif not self._handle_retry(write, self._cluster_clock.now_us()):
            self._on_failure(write, outcome, attempt.attempts_left)
        self.advance_reservations()

    def _repeat_paused(self, attempt: Attempt, conflict: Conflict) -> bool:
        """Let a paused write start again on the event loop, or return False if it needs a worker.

        It gets the next `Repetition` that can help, which counts as no retry. No reservation can
        prevent an expiry. If only a reservation is in its way, it may wait like a short write.
        """
        write = attempt.write
        evaluated = conflict.evaluated
        ts = conflict.ts
        is_ordinary = write.cpu_s <= ORDINARY_WRITE_S
        may_skip_pauses = write.repetition is not Repetition.UNPAUSED and (
            write.cpu_s <= WRITE_TURN_S
            or (is_ordinary and (write.repetition or self._tip.expired(evaluated, ts)))
        )
        if may_skip_pauses:
            write.repetition = Repetition.UNPAUSED
        elif not write.repetition and (is_ordinary or write.query.tenant.is_trusted):
            write.repetition = Repetition.RESERVED
            self.reservations.request(attempt, conflict)
            return True
        now_s = self._clock.monotonic_s()
        if self._is_valid(evaluated, ts) and self.reservations.hold(write, evaluated, ts, now_s):
            return True
        if may_skip_pauses:
            self._run_queue.enqueue([write], self._write_in_turn)
        return bool(may_skip_pauses)

    def _is_valid(self, evaluated: Evaluated, ts: int) -> bool:
        return self._tip.still_valid(evaluated, self.term) and not self._tip.expired(evaluated, ts)

    # -------------------------------------------------------------- retries, workers, large writes

    def _handle_retry(self, write: Call, now_us: int | None) -> bool:
        """Handle a request whose ID is already known or is outside the deduplication window.

        Return False if the request must be evaluated, because it is new or has written nothing.
        """
        query = write.query
        if query.request is None:
            return False
        time_us = max(now_us or 0, self.timestamps.last_us)  # see `LeaderTimestamps.time_us`
        if not is_in_window(query.request, time_us, time_us) and not is_in_window(
            query.request, time_us, max(time_us, self._cluster_clock.latest_us() or 0)
        ):
            if now_us is None and query.request.created_us > time_us:
                # The ID may be current. The router retries once the cluster time is known.
                write.done(NotLeader())
                return True
            if query.attempt > 1 and query.request.created_us < time_us:
                write.done(OutcomeUnknown(RETRY_TOO_OLD))
            elif self._cluster_clock.has_just_stepped():
                write.done(TooManyPending(TIME_STEPPED, retry_after_s=1))
            else:
                write.done(request_id_out_of_range(query.request, time_us))
            return True
        known = self._tip.find(query)
        return known is not None and self._replay(write, known)

    def _replay(self, write: Call, known: IdempotencyRecord) -> bool:
        """Respond to a request that is in the log, or return False if it has written nothing."""
        if self.proposals.join(write):
            return True
        if known.wrote_nothing:
            write.is_recorded = True
            return False
        assert write.query.request is not None
        response = known.response or self._unlogged_responses.get(write.query.request)
        done = partial(self._acknowledge, write.done)
        if response is None:  # An inherited entry may not be committed yet.
            applied = ResponseNotStored(RESPONSE_NOT_STORED)
            self.read_index.join(
                lambda is_confirmed: done(applied if is_confirmed else NotLeader())
            )
        else:
            self._done_when_confirmed(response, done)
        return True

    def _acknowledge(self, done: Done, outcome: Outcome | NotLeader) -> None:
        """Repeat the response of an applied write, if fencing allows that (safety rule 38)."""
        is_withheld = not isinstance(outcome, NotLeader) and self._permit.obstacle(self.role)
        done(withheld_acknowledgement() if is_withheld else outcome)

    def _retry(self, attempt: Attempt) -> None:
        """Start an attempt that `reservations` has let through."""
        write = attempt.write
        if self._is_staging:
            self._hold(attempt.write, partial(self._retry, attempt))
        elif self._resigned:
            write.done(NotLeader())
        elif not attempt.is_on_loop:
            self._retry_in_worker(attempt)
        else:
            self.write([write])
            if not self._run_queue.evaluations.is_paused(write):
                self.reservations.release(write)
                self.advance_reservations()

    def _retry_in_worker(self, attempt: Attempt) -> None:
        """Start an attempt once every earlier write is applied, because workers cannot see the tip.

        Otherwise it would conflict with the writes that were in flight when its reservation began,
        and a pinned attempt would miss writes that precede its timestamp (safety rule 8).
        """
        write = attempt.write
        done = partial(self._on_worker_result, attempt)
        ts = self.timestamps.issue(self._cluster_clock.now_us())
        start = partial(
            self._tip.evaluate_in_worker,
            write.query,
            ts,
            write.deadline_s,
            done,
            is_pinned=attempt.is_pinned,
            after_conflict=True,
        )
        self._precedence.began(write, self._clock.monotonic_s())
        self.read_index.join(lambda is_applied: start() if is_applied else done(NotLeader()))

    def _on_worker_result(
        self, attempt: Attempt, outcome: Evaluated | FaunaError | NotLeader
    ) -> None:
        if self._is_staging:
            self._hold(attempt.write, partial(self._on_worker_result, attempt, outcome))
            return
        write = attempt.write
        self._end_attempt(write)
        if self._resigned:
            write.done(NotLeader())
        elif not isinstance(outcome, Evaluated):
            write.done(outcome)
        elif self._clock.monotonic_s() >= write.deadline_s:
            write.done(DeadlineExceeded("The deadline passed before the query finished."))
        elif not self._holds_step(attempt, outcome):
            self._validate(attempt, outcome)
        self.advance_reservations()

    def _holds_step(self, attempt: Attempt, outcome: Evaluated) -> bool:
        """Return whether the result is that of a build step, which now waits for a long write."""
        write = attempt.write
        resume = partial(self._on_worker_result, attempt, outcome)
        return write.query.kind.yields_to_writes and self._precedence.holds(
            write, outcome.effects, self._clock.monotonic_s(), resume
        )

    def _validate(self, attempt: Attempt, outcome: Evaluated) -> None:
        """Propose the result of a long write, or make another attempt if it has a conflict."""
        write = attempt.write
        query = write.query
        now_us = self._cluster_clock.now_us()
        ts = self.timestamps.issue_after_gap(now_us, reads_during_staging(outcome))
        retries = query.attempts_max - attempt.attempts_left
        if _is_request_id_expired(query, ts):
            write.done(DeadlineExceeded(WRITE_TOO_SLOW))
        elif self._handle_retry(write, now_us):
            return  # another attempt with this request ID finished first
        elif attempt.is_pinned and not outcome.writes:
            self._check_and_propose(
                write, _with_retry_count(outcome, retries), outcome.effects.snapshot_ts
            )
        elif not self.reservations.blocks(write, outcome, ts) and self._is_valid(outcome, ts):
            if query.kind.yields_to_writes:
                outcome = self._tip.without_overwritten(outcome)
            if outcome.effects.later_parts:
                write, outcome = self._step_parts.split(write, outcome, self._on_worker_result)
            self._check_and_propose(write, _with_retry_count(outcome, retries), ts)
        else:
            conflict = Conflict(outcome, self._clock.monotonic_s() - attempt.started_s, ts)
            if not attempt.is_on_loop:
                self._repeat_or_fail(attempt, conflict, now_us)
            elif not self._repeat_paused(attempt, conflict):
                is_trusted = query.tenant.is_trusted
                self._repeat_or_fail(
                    attempt, conflict if is_trusted else _unreserved(conflict), now_us
                )

    def _repeat_or_fail(self, attempt: Attempt, conflict: Conflict, now_us: int | None) -> None:
        write = attempt.write
        attempts_left = attempt.attempts_left
        evaluated = conflict.evaluated
        is_excused = self._precedence.excuses(
            write, evaluated.effects, is_in_window=self._tip.is_in_window(evaluated)
        )
        if is_excused or self.reservations.blocks(write, evaluated, conflict.ts):
            self._evaluate(write, now_us, attempts_left, conflict)  # waiting uses up no attempt
        elif attempts_left > 1:
            self._evaluate(write, now_us, attempts_left - 1, conflict)
        elif self._tip.expired(evaluated, conflict.ts):
            write.done(Contended(EXPIRED))
        else:
            write.done(Contended(CONTENDED.format(retries=write.query.attempts_max - 1)))

    def _propose_alone(self, write: Call, evaluated: Evaluated, ts: int, cost: WriteCost) -> None:
        """Propose a write in an entry of its own, or hold it back or refuse it (safety rule 21)."""
        self.proposals.close_entry()
        only_deletes = evaluated.effects.only_deletes or not evaluated.writes
        charge = evaluated.effects.audit_charge
        if refusal := self._audit_budget.refusal(
            charge, self._clock.monotonic_s(), write.query.tenant.path
        ):
            write.done(refusal)
            return
        verdict = self._disk_admission.check(cost, only_deletes=only_deletes)
        encoded = bytearray()  # the writes that have been staged

        def propose(writes: Writes) -> None:
            share = backlog_share(write.query, evaluated)
            self._propose_write(write, evaluated, ts, cost, writes, share=share)
            self.proposals.close_entry(encoded)

        def parts() -> Iterator[Writes]:
            nonlocal evaluated
            evaluated = yield from self._stage_parts(evaluated, ts, encoded)

        is_large = cost.pairs > PART_PAIRS_MAX or cost.stored > UNSTAGED_BYTES_MAX
        needs_steps = is_large or evaluated.effects.increments
        if verdict is SpaceVerdict.FITS and evaluated.writes and needs_steps:
            self._stage(parts(), propose, write, backlog_share(write.query, evaluated))
        elif verdict is SpaceVerdict.FITS:
            propose(self._tip.seal(evaluated, ts) if evaluated.writes else ())
        elif verdict is SpaceVerdict.WAIT:
            self._wait_for_space(_WriteWaitingForSpace(write, cost, only_deletes))
        elif verdict is SpaceVerdict.TOO_LARGE:
            write.done(too_large_for_disk(cost))
        elif verdict is SpaceVerdict.THROTTLED:
            write.done(TooManyPending(THROTTLED, retry_after_s=1))
        else:
            write.done(TooManyPending(NO_SPACE_LEFT if only_deletes else NO_SPACE))

    def _propose_with_final_entries(self, write: Call, evaluated: Evaluated, ts: int) -> None:
        """Compute the entries that depend on `ts`, and check the write again (safety rule 52)."""
        share = backlog_share(write.query, evaluated)
        outcome: Evaluated | FaunaError = evaluated

        def steps() -> Iterator[Writes]:
            nonlocal outcome
            try:
                outcome = yield from self._tip.with_final_entries(write, evaluated, ts)
            except (DeadlineExceeded, TooManyPending) as refusal:
                outcome = refusal.with_traceback(None)

        def propose(_: Writes) -> None:
            if isinstance(outcome, Evaluated):
                self._check_and_propose(write, outcome, ts)
            else:
                write.done(outcome)

        remaining = steps()
        if next(remaining, None) is None:
            propose(())
        else:
            self._stage(remaining, propose, write, share)

    def _stage_parts(
        self, evaluated: Evaluated, ts: int, encoded: bytearray
    ) -> Generator[Writes, None, Evaluated]:
        """Yield each part as it joins the tip and `encoded`. Return `evaluated` with its totals."""
        if evaluated.effects.increments:
            evaluated = yield from self._tip.with_totals_in_steps(evaluated, ts)
        for part in self._tip.stage(evaluated, ts):
            encoded += encode_writes(part)
            yield part
        effects = evaluated.effects
        for items in (effects.writes, effects.deferred, effects.reads.points, effects.reads.ranges):
            free_later(self._run_queue, items)
        return evaluated

    def _stage(
        self,
        parts: Iterator[Writes],
        propose: Callable[[Writes], None],
        write: Call,
        share: Share,
    ) -> None:
        """Add a large transaction to the tip, one part in each step, and then propose it."""

        def finish(writes: Writes) -> None:
            self._memory.backlog.release(*share)
            if self._resigned:
                write.done(NotLeader())
            else:
                self._is_staging = False
                propose(writes)
                self._resume_held(after=write.query.tenant.path)

        self._is_staging = True
        self._memory.backlog.take(*share)
        self._run_queue.defer(partial(self._stage_next, parts, [], finish))

    def _stage_next(
        self,
        parts: Iterator[Writes],
        staged: list[tuple[bytes, bytes]],
        finish: Callable[[Writes], None],
    ) -> None:
        """Stage one part. A closure that queued itself would keep them all in a cycle."""
        if not self._resigned and (part := next(parts, None)) is not None:
            staged += part
            self._run_queue.defer(partial(self._stage_next, parts, staged, finish))
        else:
            finish(tuple(staged))

    def _wait_for_space(self, waiting: _WriteWaitingForSpace) -> None:
        if self._clock.monotonic_s() + SPACE_WAIT_MARGIN_S >= waiting.write.deadline_s:
            waiting.write.done(TooManyPending(RECLAIMING, retry_after_s=1))
        else:
            self._waiting_for_space.append(waiting)

    def _done_when_confirmed(self, response: QueryResponse, done: Done) -> None:
        """End a write whose response has no log entry of its own (safety rule 4).

        It is delayed until leadership is confirmed and every entry that it could see is applied.
        """
        clients = self._memory.clients
        size_bytes = len(response.data)

        def on_confirmed(is_confirmed: bool) -> None:  # noqa: FBT001 - a callback
            clients.release((), size_bytes)
            done(response if is_confirmed else NotLeader())

        clients.take((), size_bytes)
        self.read_index.join(on_confirmed)


def _with_retry_count(evaluated: Evaluated, retries: int) -> Evaluated:
    """Return `evaluated` with `contention_retries` set in the statistics of its response."""
    if not retries:
        return evaluated
    old = b'"contention_retries":0'
    new = b'"contention_retries":%d' % retries
    response = evaluated.response
    response = msgspec.structs.replace(response, stats=response.stats.replace(old, new))
    return msgspec.structs.replace(evaluated, response=response)


def _unreserved(conflict: Conflict) -> Conflict:
    """Return `conflict` without the right to reserve anything. Only a worker determines that."""
    replace = msgspec.structs.replace
    effects = replace(conflict.evaluated.effects, reservable=frozenset())
    return replace(conflict, evaluated=replace(conflict.evaluated, effects=effects))


def _is_request_id_expired(query: Query, now_us: int) -> bool:
    """Return whether a first attempt ran for so long that its ID can no longer be deduplicated."""
    request = query.request
    return (
        request is not None
        and query.attempt == 1
        and request.created_us < now_us - REQUEST_HORIZON_US
    )


def _needs_idempotency_record(query: Query, evaluated: Evaluated) -> bool:
    """Return whether a query without writes still needs a log entry to record its request ID.

    An earlier attempt of a retried request may still arrive. Without the record it would be
    evaluated, and could write after the client received a response saying that nothing was written.
    A caller without a privilege to write needs no record, and must not be able to fill the log.
    The record holds no response, which could quote the query or store text beyond a quota.
    """
    return query.request is not None and query.attempt > 1 and evaluated.effects.may_write
