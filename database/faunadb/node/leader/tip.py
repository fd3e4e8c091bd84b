"""The leader's tip: the applied state plus every later log entry.

Writes are evaluated at the tip so that each one sees all earlier writes, whether or not they have
committed (safety rule 2 in `docs/internals/safety.md`). A view of the tip combines a store reader
with an overlay of the unapplied entries. The applied index is read through that same reader, so the
two always fit together. The reader is released when entries are applied or the batch ends.

Note: `append` and `add` are called only for this member's own proposals. Entries that Raft appends
itself (the first entry of a term, configuration changes) appear as gaps and contain no writes.
"""

from collections import Counter, deque
from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import cast

import msgspec

from faunadb.errors import DeadlineExceeded, FaunaError, QuotaExceeded, TooManyPending
from faunadb.fql.runtime.budget import OverBudget
from faunadb.model.codec import Command, QueryResponse, RemoveVersions, Standby, Transaction
from faunadb.model.role import Role
from faunadb.model.schema import Schema
from faunadb.node.call import Call
from faunadb.node.freeing import free_later
from faunadb.node.leader.final_entries import finalize
from faunadb.node.leader.write_errors import (
    NOT_PROPOSED,
    SCHEMA_LOADING,
    SLOW_COMMIT,
    STALLED_COMMIT,
)
from faunadb.node.overload.pauses import Evaluation, Failure
from faunadb.node.overload.stalls import Stage
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.requests import Evaluated, Query
from faunadb.node.state.applied import AppliedState
from faunadb.node.workers.jobs import Workers
from faunadb.ports import Clock
from faunadb.raft.entries import Entry, Index, Term
from faunadb.store.catalog.index_builds import BuildScanner, PendingBuild
from faunadb.store.catalog.index_survey import Survey, SurveyScanner
from faunadb.store.catalog.usage import exceeded_quota
from faunadb.store.history.mvcc_gc import RemovalPlanner, Verify
from faunadb.store.keyspace import mvcc
from faunadb.store.keyspace.ports import KeyValue, Reader
from faunadb.store.replicated.idempotency import (
    EvictionPlanner,
    IdempotencyRecord,
    RequestTable,
    is_eviction_overdue,
)
from faunadb.store.replicated.metadata import read_metadata
from faunadb.store.replicated.overlay import Overlay
from faunadb.store.schema import SchemaCache
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import (
    PART_PAIRS_MAX,
    Effects,
    ReadSet,
    Writes,
    changes_schema,
    seal,
    seal_in_parts,
)
from faunadb.store.writes.increments import with_totals, with_totals_in_steps

# The time limit of one scan for expired history or for index builds. A scan blocks the event loop,
# and each page may need a disk read.
BACKGROUND_STEP_S_MAX = 0.005
STEP_DOCUMENTS_MAX = 100  # The pending documents of one step, which has the same time limit.
# The backstop for work that counts too little against the size of its transaction. It fails only
# that write, because a user who could cause a refusal of all users would have a stronger attack.
COMMIT_CPU_S_MAX = 0.5
COMMIT_WRITE_CPU_S = 5e-6  # in addition, for each other write to the same indexes
SCHEMA_STEPS_MAX = 40  # in which a commit loads a large schema
SWEEP_STEP_PAUSE_S = 0.05  # after a step that found little history to remove
EMPTY_RESPONSE = QueryResponse(200, b"null", "", 0, 0)
EvaluationDone = Callable[[Evaluated | FaunaError], None]


class LeaderTip:
    """The tip during one term. `tail` holds the log entries that `state` has not applied yet."""

    def __init__(
        self,
        *,
        term: Term,
        state: AppliedState,
        tail: tuple[Entry, ...],
        engine: QueryEngine,
        workers: Workers,
        clock: Clock,
        verify: Verify,
    ) -> None:
        self._term = term
        self._state = state
        self._overlay = state.overlay(tail)
        self._engine = engine
        self._workers = workers
        self._clock = clock
        schemas = SchemaCache()
        self._schemas = schemas
        self._removals = RemovalPlanner(  # A function that used `self` would form a cycle.
            lambda tip, scope, ts: schemas.at(MeteredReader(tip, clock.monotonic_s), scope, ts),
            verify,
        )
        self._next_sweep_s = 0.0
        self._builds = BuildScanner()
        self._evictions = EvictionPlanner()
        self._eviction_index = 0  # of the last empty transaction that evicts idempotency records
        self._open_view: _TipView | None = None
        self._is_closed = False
        # The writes that count against a storage quota and are not in the store yet.
        self._claims: deque[tuple[int, int, int]] = deque()  # (log index, database, bytes)
        self._claimed_bytes = Counter[int]()

    def evaluate(
        self, write: Call, ts: int, *, may_pause: bool = True
    ) -> Evaluated | Failure | Evaluation[Evaluated]:
        """Start to evaluate a write on the event loop. If it pauses, set the result's `done`."""
        evaluations = self._state.run_queue.evaluations
        tip = self._view().tip
        outcome = evaluations.start(write, tip, self._evaluate, ts, may_pause=may_pause)
        if isinstance(outcome, Evaluation):
            outcome.open_store = self._open_store
        return outcome

    def _evaluate(self, evaluation: Evaluation[Evaluated], ts: int) -> Evaluated:
        engine = self._engine
        root_of = partial(self._root, ts=ts)
        (response, effects), _ = engine.metered(
            evaluation, root_of, engine.execute_with_effects, self._overlay.last, self._term
        )
        self._overlay.add_dead_ranges(effects)
        return Evaluated(response, effects)

    def _open_store(self) -> AbstractContextManager[Reader]:
        if self._is_closed:  # The entries that the paused write has seen may never commit.
            raise OverBudget("time")
        return nullcontext(self._view().tip)

    def pending_builds(self) -> list[PendingBuild]:
        """Return the next slice of the queue of index builds."""
        return self._builds.next(self._view().tip, _is_late(self._clock))

    def survey_step(self, scanner: SurveyScanner) -> Survey | None:
        """Return the result of the next slice of a survey of all indexes."""
        return scanner.next(self._view().tip, _is_late(self._clock))

    def removal_step(self, ts: int) -> Evaluated | RemoveVersions | None:
        """Return the next step that removes expired data, or None if none is due."""
        if self._removals.is_behind or self._eviction_index > self._state.stored:
            self.end_view()
            self._state.start_flush()  # so that the store sets the pace of these steps
        try:
            return self._evict_requests(ts) or self._remove_history(ts)
        except OverBudget:
            return None  # A large schema is being loaded. The next step continues that.

    def _remove_history(self, ts: int) -> RemoveVersions | None:
        """Plan the next slice of the sweep. It pauses between slices unless it is behind."""
        if self._clock.monotonic_s() < self._next_sweep_s:
            return None
        command = self._removals.next(self._view().tip, ts, _is_late(self._clock))
        if not self._removals.is_behind:
            self._next_sweep_s = self._clock.monotonic_s() + SWEEP_STEP_PAUSE_S
        return command

    def _evict_requests(self, ts: int) -> Evaluated | None:
        """Return an empty transaction if expired idempotency records are waiting for one.

        Only transactions evict them, and clients may have stopped writing.
        """
        view = self._view()
        if self._eviction_index > view.stored_index or not is_eviction_overdue(view.reader, ts):
            return None
        self._eviction_index = self._overlay.last_index + 1
        return Evaluated(EMPTY_RESPONSE, Effects(self._overlay.last, self._term, ts, ReadSet()))

    def requests_end(self, ts: int) -> bytes:
        """Return the `requests_end` for the transaction that is about to be proposed at `ts`."""
        if ts < self._evictions.due_us:
            return b""
        return self._evictions.next_end(self._view().reader, ts)

    def evaluate_in_worker(
        self,
        query: Query,
        ts: int,
        deadline_s: float,
        done: EvaluationDone,
        *,
        is_pinned: bool = False,
        after_conflict: bool = False,
    ) -> None:
        """Evaluate a long query in a worker process, against the stored state (see `Job`)."""

        def on_result(outcome: Evaluated | FaunaError) -> None:
            if isinstance(outcome, Evaluated):
                self._overlay.add_dead_ranges(outcome.effects)
            done(outcome)

        def start() -> None:
            # A refusal after a conflict would waste the earlier attempts.
            if not after_conflict and (refusal := self._workers.refusal(query)):
                done(refusal)
            else:
                self._workers.write(
                    query,
                    ts,
                    self._term,
                    deadline_s,
                    on_result,
                    is_pinned=is_pinned,
                    known_dead=self._overlay.dead_ranges,  # They stay current while the job waits.
                )

        self._state.when_stored(start)  # Workers see only what is in the store.

    def when_stored(self, work: Callable[[], None]) -> None:
        """Run `work` from the run queue, once every entry applied so far is in the store."""
        self._state.run_queue.defer(partial(self._state.when_stored, work))

    def still_valid(self, evaluated: Evaluated, term: Term) -> bool:
        """Return whether no entry appended since the evaluation conflicts with what it read."""
        effects = evaluated.effects
        base = effects.base_index
        window = self._overlay.window
        return (
            effects.leader_term == term
            and window.covers(base)
            and not window.conflicts(effects.reads, base)
        )

    def has_replaced(self, effects: Effects) -> bool:
        """Return whether the tip has the versions that valid effects replace (safety rule 18)."""
        tip = self._view().tip
        ts = effects.snapshot_ts
        for position, replaced_ts in effects.replaces:
            found = mvcc.newest(tip, effects.writes[position][0], ts)
            if replaced_ts != (found.ts if found and mvcc.is_live(found.raw, ts) else 0):
                return False
        return True

    def is_in_window(self, evaluated: Evaluated) -> bool:
        """Return whether all writes since the evaluation are still known."""
        return self._overlay.window.covers(evaluated.effects.base_index)

    def without_overwritten(self, step: Evaluated) -> Evaluated:
        """Drop the entries of a valid build step that writes have replaced (safety rule 13)."""
        effects = step.effects
        if effects.increments:
            return step  # It has no entries, and an increment is right whatever precedes it.
        own = dict(effects.writes)
        for prefix in own.keys() & self._overlay.window.written_after(effects.base_index):
            del own[prefix]
        kept = msgspec.structs.replace(effects, writes=tuple(own.items()), replaces=())
        return Evaluated(step.response, kept)

    def expired(self, evaluated: Evaluated, ts: int) -> bool:
        """Return whether data that the query read has expired by `ts` (safety rule 12)."""
        valid_before = evaluated.effects.valid_before
        return valid_before is not None and ts >= valid_before

    def check_quotas(self, effects: Effects) -> QuotaExceeded | None:
        """Return the error for writes that would exceed a storage quota, or None if they fit."""
        view = self._view()
        while self._claims and self._claims[0][0] <= view.stored_index:
            _, database, size_bytes = self._claims.popleft()
            self._claimed_bytes[database] -= size_bytes
            if not self._claimed_bytes[database]:
                del self._claimed_bytes[database]
        exceeded = exceeded_quota(view.reader, effects, self._claimed_bytes)
        if exceeded is None:
            return None
        return QuotaExceeded(
            f"The write of {effects.stored_bytes} bytes was rejected, because {exceeded[1]} bytes"
            f" of the storage quota of {exceeded[0]} bytes are in use. Delete data and wait until"
            " its history has expired, or ask an administrator to raise the quota."
        )

    def claim_quotas(self, index: Index, effects: Effects) -> None:
        """Count the writes proposed at `index` against their quotas until they are stored."""
        size_bytes = effects.stored_bytes
        for database, _ in effects.quotas:
            self._claims.append((index, database, size_bytes))
            self._claimed_bytes[database] += size_bytes

    def with_final_entries(
        self, write: Call, evaluated: Evaluated, ts: int
    ) -> Generator[Writes, None, Evaluated]:
        """Compute the pending entries of the transaction that is proposed next (safety rule 52).

        Yield an empty part after each step. A small transaction needs only one, and yields nothing.
        Raises `TooManyPending` or `DeadlineExceeded` instead of holding other writes for too long.
        """
        query = write.query
        stalls = self._state.run_queue.evaluations.stalls
        schema = yield from self._schema_in_steps(evaluated.effects.database, ts)
        pieces = finalize(
            query,
            evaluated,
            ts,
            schema=schema,
            tip=lambda: self._view().tip,
            on_internal_error=self._engine.on_internal_error,
        )
        assert evaluated.effects.pending is not None
        cpu_left_s = COMMIT_CPU_S_MAX + COMMIT_WRITE_CPU_S * len(evaluated.effects.pending.writes)
        while not stalls.is_barred(query, Stage.COMMIT):
            if self._clock.monotonic_s() >= write.deadline_s:
                raise DeadlineExceeded(NOT_PROPOSED)
            is_late = _is_late(self._clock)
            stalls.begin_turn()
            began_cpu_s = stalls.cpu_s()
            try:
                for _ in range(STEP_DOCUMENTS_MAX):
                    next(pieces)
                    if is_late():
                        break
            except StopIteration as end:
                return cast("Evaluated", end.value)
            finally:
                stalls.end_turn(query, Stage.COMMIT)
            cpu_left_s -= stalls.cpu_s() - began_cpu_s
            if cpu_left_s <= 0:
                raise DeadlineExceeded(SLOW_COMMIT)
            yield ()
        raise TooManyPending(STALLED_COMMIT, retry_after_s=60)

    def _schema_in_steps(self, scope: int, ts: int) -> Generator[Writes, None, Schema]:
        for _ in range(SCHEMA_STEPS_MAX):
            with suppress(OverBudget):
                reader = MeteredReader(self._view().tip, self._clock.monotonic_s)
                return self._schema(reader, ts, scope)
            yield ()
        raise TooManyPending(SCHEMA_LOADING, retry_after_s=1)  # A retry continues the load.

    def with_totals(self, evaluated: Evaluated, ts: int) -> Evaluated:
        """Resolve the increments of the transaction that is proposed next (safety rule 40)."""
        return Evaluated(evaluated.response, with_totals(evaluated.effects, self._view().tip, ts))

    def with_totals_in_steps(
        self, evaluated: Evaluated, ts: int
    ) -> Generator[Writes, None, Evaluated]:
        """Return the result of `with_totals`, and yield an empty part after each step."""
        effects = yield from with_totals_in_steps(evaluated.effects, lambda: self._view().tip, ts)
        return Evaluated(evaluated.response, effects)

    def seal(self, evaluated: Evaluated, ts: int) -> Writes:
        """Return the key-value writes with the timestamp filled in."""
        return seal(evaluated.effects, ts)

    def stage(self, evaluated: Evaluated, ts: int) -> Iterator[Writes]:
        """Yield the result of `seal` in parts, and add each part to the tip.

        Until the transaction has been appended, only a paused write may read the tip, because its
        snapshot is earlier.
        """
        has_schema_change = False
        for part in seal_in_parts(evaluated.effects, ts):
            self._overlay.stage(part)
            has_schema_change |= changes_schema(part)
            yield part
        if has_schema_change:  # A paused write may have cached the replaced schema.
            self._schemas.forget_latest()

    def append(self, index: Index, payload: Command | None) -> None:
        """Add a proposed command to the tip."""
        while self._overlay.last_index + 1 < index:
            self._overlay.append((self._term, self._overlay.last_index + 1), None)
        self._overlay.append((self._term, index), payload)

    def add(self, index: Index, transaction: Transaction) -> None:
        """Add a transaction to the tip. It belongs to the last proposed entry or to a new one."""
        if index != self._overlay.last_index:
            self.append(index, None)
        self._overlay.extend(transaction)
        is_staged = len(transaction.writes) > PART_PAIRS_MAX
        if not is_staged and changes_schema(transaction.writes):
            self._schemas.forget_latest()

    def find(self, query: Query) -> IdempotencyRecord | None:
        """Look up the query's request ID in the tip. Return None if the ID is new."""
        assert query.request is not None
        return self._overlay.find_request(self._view().requests, query.request)

    @property
    def is_open(self) -> bool:
        """Whether client writes are enabled (safety rule 26)."""
        return self._overlay.open_for_clients

    @property
    def role(self) -> Role:
        return self._overlay.role

    @property
    def last_ts(self) -> int:
        """The timestamp of the last transaction."""
        return self._overlay.last_ts

    @property
    def standby(self) -> Standby | None:
        """The position of the cluster if it is a standby."""
        return self._overlay.standby

    def end_view(self) -> None:
        """Release the store reader. Called when entries are applied and when a batch ends."""
        if self._open_view is not None:
            self._open_view.close()
            self._open_view = None

    def prune(self) -> None:
        """Begin to free the stored writes now, instead of at the next read."""
        self.end_view()
        self._view()

    def close(self) -> None:
        """Discard everything derived from uncommitted entries, after leadership is lost.

        Running jobs keep this object alive, so it drops its writes here.
        """
        self.end_view()
        self._is_closed = True
        self._overlay = Overlay(self._state.record, window_bytes=0)
        self._engine.forget_uncommitted()

    def _root(self, reader: Reader, ts: int) -> QueryView:
        """Return a view of the root database. `reader` must read the tip."""
        schema_of = partial(self._schema, reader, ts)
        known_dead = self._overlay.dead_ranges.so_far()
        generate_id = self._state.generate_id
        return self._engine.view(reader, schema_of, ts, generate_id, known_dead=known_dead)

    def _schema(self, reader: Reader, ts: int, scope: int) -> Schema:
        return self._schemas.as_of(reader, max(ts, self._overlay.last_ts), ts, scope)

    def _view(self) -> _TipView:
        if self._open_view is None:
            self._open_view = _TipView(self._state.kv, self._overlay)
            for writes in self._overlay.prune(self._open_view.stored_index):
                free_later(self._state.run_queue, writes)
        return self._open_view


def _is_late(clock: Clock) -> Callable[[], bool]:
    """Return a function that reports whether a background step that begins now should end."""
    until_s = clock.monotonic_s() + BACKGROUND_STEP_S_MAX
    return lambda: clock.monotonic_s() >= until_s


class _TipView:
    """An open store reader (`reader`) and the overlay on top of it (`tip`)."""

    def __init__(self, kv: KeyValue, overlay: Overlay) -> None:
        self._context = kv.read()
        self.reader: Reader = self._context.__enter__()
        self.tip = overlay.over(self.reader)
        self.requests = RequestTable(self.reader)
        self.stored_index = read_metadata(self.reader).applied_index

    def close(self) -> None:
        self._context.__exit__(None, None, None)
