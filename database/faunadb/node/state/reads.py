"""The evaluation of read-only queries against a member's applied state.

A read waits until the member has applied the log entry of its read point. It then runs on the event
loop, where it can pause. If it exceeds its budget there, it runs in a worker once the store has
that entry. An offloaded write takes the same path, but never to a worker (`write_offload.py`). The
safety rules are listed in `docs/internals/safety.md`.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from itertools import islice

from faunadb.errors import DeadlineExceeded, InvalidRequest, TooManyPending
from faunadb.failures import FAILURES, Boundary
from faunadb.fql.executor.arrays import batch  # noqa: F401 - a query would stall to import it
from faunadb.fql.lookups import cached  # noqa: F401 - the same
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.model.codec import QueryResponse
from faunadb.model.schema import Schema
from faunadb.node.call import Call
from faunadb.node.overload.pauses import Evaluation, Failure, NoPlace, TimeLimit
from faunadb.node.overload.stalls import Stage
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.handlers import may_run_as_read
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE, INTERNAL_ERRORS
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.query.responses import fill_txn_time
from faunadb.node.requests import (
    NOT_BEGUN,
    Access,
    Cancel,
    Evaluated,
    FeedRequest,
    Fql,
    NotLeader,
    NotReadOnly,
    Outcome,
    Query,
)
from faunadb.node.routing.read_points import ReadEvaluator
from faunadb.node.state.applied import AppliedState
from faunadb.node.state.callers import Callers, defer_id_to_leader, defer_id_to_worker
from faunadb.node.tenants.budget import MemoryBudget, Refusal
from faunadb.node.workers.jobs import Workers, check_snapshot_is_kept
from faunadb.ports import Clock
from faunadb.raft.core import Core
from faunadb.store.catalog.usage import usage_by_path
from faunadb.store.columns.reading import CacheReads
from faunadb.store.keyspace.ports import Reader
from faunadb.store.replicated.metadata import read_metadata
from faunadb.store.transaction import QueryView

DATABASES_REPORTED_MAX = 500
_STATE_REPLACED = "This member replaced its state while the query ran. Nothing was applied. Retry."
_Result = QueryResponse | NotReadOnly | Evaluated


def no_state_error() -> TooManyPending:
    """Return the error for a query on a member that waits for a new state."""
    message = "This member is being repaired. Nothing was applied. Retry on a new connection."
    return TooManyPending(message, retry_after_s=1)


class LocalReads(ReadEvaluator):
    """Decides which queries are read-only, and evaluates them. `pending` holds the waiting ones."""

    def __init__(
        self,
        state: AppliedState,
        callers: Callers,
        engine: QueryEngine,
        workers: Workers,
        clock: Clock,
        *,
        core: Core,
        memory: MemoryBudget,
    ) -> None:
        self._state = state
        self._callers = callers
        self._clock = clock
        self._core = core
        self._engine = engine
        self._workers = workers
        self._memory = memory
        self.pending = list[tuple[int, Call]]()  # with the index that each one waits for
        self.is_suspended = False
        self._suspensions = 0
        self._probed_failures = FAILURES.total

    def probe(self) -> None:
        """After a contained failure, raise an exception if the state cannot be read at all.

        The probe reads only the metadata, so no query, schema or document can make it fail.
        """
        if self._probed_failures != FAILURES.total:
            self._probed_failures = FAILURES.total
            with self._state.read() as reader:
                read_metadata(reader)

    def suspend(self) -> None:
        """Fail the reads that have begun, because an empty store is about to replace the state."""
        self.is_suspended = True
        self._suspensions += 1

    @property
    def readable(self) -> tuple[int, int]:
        """The last log index that reads see, and the latest time that this member can serve."""
        state = self._state
        return state.readable, max(state.last_ts, state.record.replayed_us)

    def is_read_only(self, call: Call) -> bool:
        """Return whether an admitted query is expected not to write. Raises `InvalidRequest`."""
        query = call.query
        shape = call.shape
        if shape and shape.is_read_only and query.attempt == 1:
            return True
        database = query.tenant.database
        schema = None if database is None else self._state.schemas.cached_latest(database)
        if schema is not None:
            try:
                return self._is_read_only_in(schema, call)
            except InvalidRequest:
                pass  # The tenant can outlive its secret, and an invalid secret takes precedence.
        try:
            schema = self._callers.schema_at(query.caller, self._state.last_ts)
        except OverBudget:
            return True  # `read_at` reroutes the query unless it can prove that
        if schema is None:
            # Do not compile for an invalid secret. `read_at` makes the authoritative check.
            return True
        return self._is_read_only_in(schema, call)

    def cancel(self, query: Query) -> None:
        """Stop a read if it is in a worker or waits for one. A paused read stops by itself."""
        self._workers.cancel(query)

    def read_at(self, index: int, reads: Sequence[Call]) -> None:
        """Evaluate one or more read-only queries once the log entry `index` is applied."""
        if index <= self._state.applied:
            self._read_applied(reads)
        else:
            self.pending += [(index, read) for read in reads]  # safety rule 8

    def resume(self) -> None:
        """Evaluate the waiting reads whose log entry has been applied."""
        applied = self._state.applied
        if self.pending and (reads := [read for index, read in self.pending if index <= applied]):
            self.pending = [each for each in self.pending if each[0] > applied]
            self._read_applied(reads)

    def abandon_waiting(self) -> None:
        """End the reads that wait for a log entry with `NotLeader`."""
        pending = self.pending
        self.pending = []
        for _, read in pending:
            read.done(NotLeader())

    def drop_expired(self, now_s: float) -> None:
        """Discard the waiting reads that are past their deadline. The router responds to them."""
        self.pending = [each for each in self.pending if each[1].deadline_s > now_s]

    def read_here(self, query: Query, done: Callable[[Outcome], None]) -> Cancel:
        """Serve a feed request as of the last locally applied transaction, without a read point.

        The query's `last_txn_ts` must be a read point that this member has reached. If that is
        later, it is the time of the read, because a JWT or a role may not have been valid before.
        """
        assert isinstance(query.kind, FeedRequest), "only feed requests may skip the read point"
        now_s = self._clock.monotonic_s()
        read = Call(query, done, now_s + query.timeout_ms / 1000, began_s=now_s)
        self._callers.identify([read])
        read.ts = max(self.readable[1], query.last_txn_ts)
        self._read_applied([read])
        return partial(self.cancel, read.query)

    def storage_by_database(self) -> list[tuple[str, int]]:
        """Return the path and stored bytes of child databases, as many as can be read briefly."""
        found: list[tuple[str, int]] = []
        self._state.start_flush()  # The overlay has no usage counters.
        with self._state.kv.read() as stored, suppress(OverBudget):
            reader = MeteredReader(stored, lambda: 0.0)
            found.extend(islice(usage_by_path(reader), DATABASES_REPORTED_MAX))
        return found

    def _is_read_only_in(self, schema: Schema, call: Call, *, needs_proof: bool = False) -> bool:
        kind = call.query.kind
        if not isinstance(kind, Fql):
            return kind.access is Access.READ
        stalls = self._state.run_queue.evaluations.stalls
        if stalls.is_barred(call.query, Stage.COMPILATION):
            return False
        budget = Budget(check_time=TimeLimit(self._clock.monotonic_s).check)
        stalls.begin_turn()
        try:
            prepared = self._engine.programs.prepare(kind, schema, budget)
        except OverBudget:
            return False  # too costly to prepare here, so the leader passes it to a worker
        finally:
            stalls.end_turn(call.query, Stage.COMPILATION)
        is_read_only = isinstance(prepared, QueryResponse) or (
            prepared.program.read_only
            if needs_proof
            else may_run_as_read(prepared.program, call.query)
        )
        if call.shape and call.shape.is_complete and not isinstance(prepared, QueryResponse):
            call.shape.is_read_only = is_read_only
        if is_read_only or self._state.lease:  # Without one, it evaluates no write.
            self._engine.programs.keep(kind, schema, prepared)
        return is_read_only

    def _is_read_only_at(self, call: Call) -> bool:
        """Return whether a query that ran out of budget is proven not to write at its `ts`.

        It may have run out before it was compiled, and a worker discards the writes of a read.
        """
        if call.query.kind.access is Access.READ:
            return True
        try:
            schema = self._callers.schema_at(call.query.caller, call.ts)
            return schema is not None and self._is_read_only_in(schema, call, needs_proof=True)
        except OverBudget, InvalidRequest:
            return False
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
            return False

    def _read_applied(self, reads: Sequence[Call]) -> None:
        self._state.when_readable(partial(self._read_batch, reads), reads[0].query.tenant.path)

    def _read_batch(self, reads: Sequence[Call]) -> None:
        """Evaluate reads with one store reader.

        Their callbacks run after it is closed. They may start a flush, and an older reader would
        then put an outdated schema into the cache.
        """
        if self.is_suspended:
            for read in reads:
                read.done(no_state_error())
            return
        revision = self._state.revision
        due = self._state.run_queue.in_slice(reads, self._read_batch)
        outcomes: list[tuple[Call, _Result | Failure | Evaluation[_Result]]] = []
        try:
            with self._state.read() as stored:
                for read in due:
                    outcomes.append((read, self._start(read, stored, revision)))  # noqa: PERF401
        except Exception as error:  # noqa: BLE001 - the shared reader has failed
            FAILURES.contain(Boundary.QUERY, error)
            outcomes += [(read, INTERNAL_ERROR_RESPONSE) for read in due]
        for read, outcome in outcomes:
            if not isinstance(outcome, Evaluation):
                self._on_outcome(read, outcome)

    def _start(
        self, read: Call, stored: Reader, revision: object
    ) -> _Result | Failure | Evaluation[_Result]:
        if self._clock.monotonic_s() >= read.deadline_s:
            return DeadlineExceeded(NOT_BEGUN)
        outcome = self._state.run_queue.evaluations.start(read, stored, self._read, revision)
        if isinstance(outcome, Evaluation):
            outcome.open_store = partial(self._open_store, read, self._state.generation)
            outcome.done = partial(self._on_outcome, read)
        return outcome

    def _open_store(self, read: Call, generation: int) -> AbstractContextManager[Reader]:
        """Open a reader for a paused read. Another state may lack the history of its snapshot."""
        if self.is_suspended or generation != self._state.generation:
            raise TooManyPending(_STATE_REPLACED, retry_after_s=1)
        check_snapshot_is_kept(self._state.record, read.ts)
        return self._state.read()

    def _on_outcome(self, read: Call, outcome: _Result | Failure) -> None:
        if isinstance(outcome, NoPlace):
            self._state.run_queue.enqueue([read], self._read_batch)
        elif isinstance(outcome, Evaluated) or not read.is_read_only:
            read.on_done(read, outcome)
        elif not isinstance(outcome, OverBudget):
            fits = self._fits(read.query, outcome)
            read.done(outcome if fits else self._memory.refuse(Refusal.RESULT))
        elif self._is_read_only_at(read):
            self._read_in_worker(read)
        else:
            read.done(NotReadOnly())

    def _read_in_worker(self, read: Call) -> None:
        done = partial(self._on_worker_outcome, read, self._suspensions)
        dead_ranges = self._state.dead_ranges
        start = partial(self._workers.read, read.query, read.ts, read.deadline_s, done, dead_ranges)
        self._state.when_stored(start, read.query.tenant.path)  # Workers see only the store.

    def _on_worker_outcome(
        self, read: Call, suspensions: int, outcome: Outcome | NotReadOnly
    ) -> None:
        read.done(outcome if suspensions == self._suspensions else no_state_error())

    def _fits(self, query: Query, outcome: Outcome | NotReadOnly) -> bool:
        """Return whether there is memory for a response. Streams have their own backpressure."""
        if not isinstance(outcome, QueryResponse) or query.kind.has_backpressure:
            return True
        return self._memory.fits_result(query.tenant.path, len(outcome.data))

    def _read(self, evaluation: Evaluation[_Result], revision: object) -> _Result:
        """Evaluate a read. Raises `OverBudget`, `InvalidRequest` and `TooManyPending`."""
        state = self._state
        engine = self._engine
        read = evaluation.call
        root_of = partial(self._root, read)
        try:
            check_snapshot_is_kept(state.record, read.ts)
            if not read.is_read_only:
                term = self._core.term
                run = engine.execute_with_effects
                (response, effects), _ = engine.metered(
                    evaluation, root_of, run, (term, read.index), term
                )
                state.dead_ranges.add(effects.dead_ranges, read.ts)
                return Evaluated(response, effects)
            response, root = engine.metered(
                evaluation, root_of, engine.read, state.cached_changes, revision
            )
            if root.found_dead:
                state.dead_ranges.add(root.found_dead, read.ts)
            return fill_txn_time(response, read.ts) if read.query.kind.has_txn_time else response
        except NotReadOnly:
            return NotReadOnly()
        except OverBudget, InvalidRequest, TooManyPending:
            raise
        except INTERNAL_ERRORS as error:
            engine.on_internal_error(error)
        except Exception as error:  # noqa: BLE001 - a failure boundary
            FAILURES.contain(Boundary.QUERY, error)
        return INTERNAL_ERROR_RESPONSE

    def _root(self, read: Call, reader: Reader) -> QueryView:
        ts = read.ts
        is_local = read.query.kind.access is Access.READ
        schema_of = partial(self._state.schema, reader, ts)
        dead = self._state.dead_ranges.at(ts)
        if not read.is_read_only:
            return self._engine.view(
                reader, schema_of, ts, self._state.generate_id, known_dead=dead
            )
        defer_id = defer_id_to_worker if is_local else defer_id_to_leader
        view = self._engine.view(reader, schema_of, ts, defer_id, known_dead=dead)
        view.cache = CacheReads(self._state.columns)
        return view
