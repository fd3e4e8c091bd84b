"""A member's applied state, and the evaluation of reads against it.

`AppliedState` applies committed entries, evaluates read-only queries at a timestamp, and creates
the tip for a new leader.

Applied entries are already durable in the log, so writing them to the store can be deferred.
A flush starts within three ticks, after a change to the catalog, and before a query reads the
applied state. The response to an ordinary write does not wait for a store commit, and many share
one.

A flush that needs more than one time slice, because an entry is large or its pages are not in
memory, continues in later batches (safety rule 29 in `docs/internals/safety.md`). Until it ends,
reads wait, and properties such as `last_ts` describe the store and lag behind `applied`.

Note: installing a snapshot replaces the store. `reopen` must then rebuild everything derived from
the old one, such as the state machine and the schema caches.
"""

import contextlib
import math
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice

import msgspec

from faunadb.errors import DeadlineExceeded, InvalidRequest, TooManyPending, Unauthorized
from faunadb.fql.auth.database_scope import select_database
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.wire.request_body import check_nesting
from faunadb.model.codec import (
    FEATURE_LEVEL,
    IMPORT_FEATURE_LEVEL,
    Payload,
    QueryResponse,
    RaiseCeiling,
    Transaction,
    decode_payload,
    transactions_in,
)
from faunadb.model.schema import Document, Schema, database_path
from faunadb.node.audit import audited
from faunadb.node.leader.leader import Tip
from faunadb.node.leader.tip import LeaderTip, Workers
from faunadb.node.query.engine import EvaluationParams, QueryEngine
from faunadb.node.query.internal_error import INTERNAL_ERROR_RESPONSE, INTERNAL_ERRORS
from faunadb.node.query.metered_reader import MeteredReader, TimeLimit
from faunadb.node.query.program_cache import is_large
from faunadb.node.query.responses import fill_txn_time
from faunadb.node.requests import Caller, Cancel, NotReadOnly, Outcome, Query
from faunadb.node.routing.router import Read, tenant_path
from faunadb.node.run_queue import SLICE_S, RunQueue, Work
from faunadb.node.state.subscriptions import Subscriptions
from faunadb.node.state.tenant_directory import TenantDirectory
from faunadb.node.tenants.tenant import ROOT_TENANT, UNVERIFIED, Tenant, TenantPath
from faunadb.ports import Clock
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryKind,
    Index,
    Term,
    decode_configuration,
)
from faunadb.state_machine import Applied, Hashed, StateMachine
from faunadb.state_machine import Outcome as EntryOutcome
from faunadb.store.catalog.usage import usage_by_path
from faunadb.store.history.change_cache import KEYS_MAX, ChangeCache
from faunadb.store.history.changes import Change, EventPosition, KeyRange
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.keyspace.ports import KeyValue, Reader
from faunadb.store.replicated.metadata import Lease, StateMetadata
from faunadb.store.replicated.overlay import Overlay
from faunadb.store.schema import SchemaCache
from faunadb.store.transaction import QueryView
from faunadb.store.writes.effects import changes_schema

HASHES_KEPT_MAX = 64
DATABASES_REPORTED_MAX = 500
_IMPORT_NOT_ENABLED = (
    "The cluster does not support imports yet. Retry when all members run the same version."
)
# The limits of one store transaction. A larger entry gets a transaction of its own.
FLUSH_ENTRIES_MAX = 256
FLUSH_BYTES_MAX = 1024 * 1024
# With this much waiting behind the open store transaction, no further entries are applied.
BACKLOG_ENTRIES_MAX = 1024
BACKLOG_BYTES_MAX = 1024 * 1024


class AppliedState:
    """The implementation of `member.State`. `process` identifies this run of the program."""

    def __init__(
        self,
        kv: KeyValue,
        engine: QueryEngine,
        workers: Workers,
        clock: Clock,
        process: bytes,
        *,
        supported_feature_level: int = FEATURE_LEVEL,
        change_cache_keys: int = KEYS_MAX,
    ) -> None:
        self.supported_feature_level = supported_feature_level
        self._engine, self._workers = engine, workers
        self._clock, self._process = clock, process
        self._hashes: dict[Index, bytes] = {}
        self._new_hashes: list[tuple[Index, bytes]] = []
        self.transactions_total = 0  # stored since this process started
        self._ids: IdSource | None = None
        self._unflushed: list[Entry] = []
        self._waiting_bytes = 0  # the size of the unflushed entries outside the open transaction
        self._flush_steps: Iterator[None] | None = None  # a flush that has run out of time
        self._waiting_for_store: deque[tuple[Index, Work, TenantPath]] = deque()
        self.run_queue = RunQueue(clock.monotonic_s)
        self.subscriptions = Subscriptions()
        self._change_cache = ChangeCache(change_cache_keys)
        self.reopen(kv)

    def reopen(self, kv: KeyValue) -> None:
        """Switch to the store `kv`, for example after a snapshot was installed."""
        self._kv = kv
        self._machine = StateMachine(kv, self.supported_feature_level)
        self._applied = Index(self._machine.record.applied[1])
        assert not self._unflushed, "flush before replacing the store"
        self._schemas = SchemaCache()
        self._tenants = TenantDirectory(kv)
        self.subscriptions.state_replaced()
        self._change_cache.forget()

    @property
    def applied(self) -> Index:
        return self._applied

    @property
    def stored(self) -> Index:
        return Index(self._machine.record.applied[1])

    @property
    def is_open(self) -> bool:
        return self._metadata.open_for_clients

    @property
    def feature_level(self) -> int:
        return self._machine.record.feature_level

    @property
    def last_ts(self) -> int:
        return self._metadata.last_ts

    @property
    def ceiling_us(self) -> int:
        return self._metadata.ceiling

    @property
    def is_flushing(self) -> bool:
        return self._flush_steps is not None

    @property
    def unstored_bytes(self) -> int:
        return sum(len(entry.raw) for entry in self._unflushed)

    @property
    def is_backlogged(self) -> bool:
        return self.is_flushing and (
            len(self._unflushed) >= BACKLOG_ENTRIES_MAX or self._waiting_bytes >= BACKLOG_BYTES_MAX
        )

    @property
    def _metadata(self) -> StateMetadata:
        """The store's metadata. Reading it starts a flush, so do not read it with a reader open."""
        self.start_flush()
        return self._machine.record

    def apply(self, entries: tuple[Entry, ...]) -> None:
        self._unflushed.extend(entries)
        self._applied = entries[-1].index
        self._waiting_bytes += sum(len(entry.raw) for entry in entries)
        is_full = (
            len(self._unflushed) >= FLUSH_ENTRIES_MAX or self._waiting_bytes >= FLUSH_BYTES_MAX
        )
        # Routing and tenants use the stored catalog, so a change to it is stored at once.
        if is_full or self.subscriptions or audited(entries):
            self.start_flush()

    def flush(self) -> None:
        self._flush_for(math.inf)

    def start_flush(self) -> None:
        if self._unflushed and not self.is_flushing:
            self._flush_for(SLICE_S)

    def continue_flush(self) -> None:
        if self.is_flushing:
            self._flush_for(SLICE_S)

    def when_stored(self, work: Work, tenant: TenantPath = ()) -> None:
        """Run `work` once every entry applied so far is in the store."""
        self.start_flush()
        if self._unflushed:
            self._waiting_for_store.append((self._applied, work, tenant))
        else:
            work()

    def _flush_for(self, seconds: float) -> None:
        """Flush for about `seconds`. A failure is fatal, and leaves the entries unflushed."""
        now_s = self._clock.monotonic_s
        until_s = now_s() + seconds
        steps, self._flush_steps = self._flush_steps or self._store_entries(), None
        for _ in steps:
            if now_s() >= until_s:
                self._flush_steps = steps
                return

    def _store_entries(self) -> Iterator[None]:
        """Write the unflushed entries to the store, and yield wherever the flush can pause."""
        while self._unflushed:
            count = size = 0
            for entry in self._unflushed[:FLUSH_ENTRIES_MAX]:
                if count and size + len(entry.raw) > FLUSH_BYTES_MAX:
                    break
                count, size = count + 1, size + len(entry.raw)
            self._waiting_bytes -= size
            outcomes = yield from self._machine.apply_in_steps(self._unflushed[:count])
            del self._unflushed[:count]
            self._on_stored(outcomes)

    def _on_stored(self, outcomes: Sequence[EntryOutcome]) -> None:
        waiting, stored = self._waiting_for_store, self._machine.record.applied[1]
        while waiting and waiting[0][0] <= stored:
            self.run_queue.defer(*waiting.popleft()[1:])
        transactions: list[Transaction] = []
        for outcome in outcomes:
            if isinstance(outcome, Applied):
                transactions += outcome.transactions
            elif isinstance(outcome, Hashed):
                self._hashes[Index(outcome.index)] = outcome.state_hash
                self._new_hashes.append((Index(outcome.index), outcome.state_hash))
                if len(self._hashes) > HASHES_KEPT_MAX:
                    del self._hashes[next(iter(self._hashes))]
        self.transactions_total += len(transactions)
        writes = [pair for transaction in transactions for pair in transaction.writes]
        if changes_schema(writes):
            self._schemas.forget_latest()
        self._tenants.applied(writes)
        if self.subscriptions or self._change_cache.is_active:
            for transaction in transactions:
                self.subscriptions.applied(transaction.ts, transaction.writes)
                self._change_cache.applied(transaction.ts, transaction.writes)

    def tip(self, term: Term, tail: tuple[Entry, ...]) -> Tip:
        overlay = Overlay(self._metadata)
        tail = (*self._unflushed, *tail)
        overlay.load([((entry.term, entry.index), _payload(entry)) for entry in tail])
        return LeaderTip(
            term=term,
            kv=self._kv,
            overlay=overlay,
            engine=self._engine,
            workers=self._workers,
            clock=self._clock,
            when_stored=self.when_stored,
            generate_id=self._generate_id,
        )

    def highest_us(self, tail: tuple[Entry, ...]) -> int:
        record = self._metadata
        highest = max(record.last_ts, record.ceiling)
        for entry in (*self._unflushed, *tail):
            payload = _payload(entry)
            if isinstance(payload, RaiseCeiling):
                highest = max(highest, payload.ceiling)
            for transaction in transactions_in(payload):
                highest = max(highest, transaction.ts, transaction.ceiling)
        return highest

    def has_lease(self, process: bytes) -> bool:
        return self._lease(process) is not None

    @property
    def configuration(self) -> Configuration | None:
        """The applied Raft configuration, or None if none has been applied yet."""
        raw = self._metadata.configuration
        return decode_configuration(raw) if raw else None

    @property
    def worker_number(self) -> int:
        """The worker number that this process has leased for document IDs, or 0 if it has none."""
        lease = self._lease(self._process)
        return lease.worker if lease is not None else 0

    def accepts(self, caller: Caller, now_us: int) -> bool:
        ts = max(self.last_ts, now_us)
        try:
            with self._kv.read() as stored:
                reader = MeteredReader(stored, self._clock.monotonic_s)
                schema_of = partial(self._schema, reader, ts)
                root = self._engine.view(reader, schema_of, ts, _defer_id_to_worker)
                entered = self._engine.enter(Query(b"", caller=caller), root, reader.budget)
                return not isinstance(entered, QueryResponse)
        except OverBudget:
            pass  # The role predicates are too expensive here, so check only the secret.
        except INTERNAL_ERRORS as error:
            self._engine.on_internal_error(error)
            return False
        try:
            return self._schema_at(caller, ts) is not None
        except OverBudget:
            return False

    def is_root_admin_key(self, caller: Caller, now_us: int) -> bool:
        """Return whether `caller` is an admin key of the root database, by the stored state."""
        claim, is_scoped = caller.claim, caller.path or caller.requested_role not in ("", "admin")
        if claim is None or claim.kind != "key" or is_scoped:
            return False
        path, key = self.locate(caller, now_us)
        return path == database_path(()) and key is not None and key.data.get("role") == "admin"

    def locate(self, caller: Caller, now_us: int = 0) -> tuple[str | None, Document | None]:
        """Return the path of the caller's database and its key or token, by the stored state.

        The path is None if the state does not accept the caller. A JWT is not verified.
        """
        ts, claim = max(self.last_ts, now_us), caller.claim
        try:
            with self._kv.read() as reader:
                root = self._engine.view(reader, _no_schema, ts, _defer_id_to_worker)
                if claim is not None and claim.kind == "jwt":
                    view, secret = root.database(claim.database), None
                else:
                    view, secret = select_database(root, claim, caller.path)
                return None if view is None else database_path(view.ancestors), secret
        except Unauthorized:
            pass
        except INTERNAL_ERRORS as error:
            self._engine.on_internal_error(error)
        return None, None

    def tenant_of(self, caller: Caller) -> Tenant:
        if caller.claim is None and not caller.path:
            return ROOT_TENANT
        try:
            return self._tenants.find(caller, lambda: self.last_ts)
        except INTERNAL_ERRORS as error:
            self._engine.on_internal_error(error)
            return UNVERIFIED

    def with_tenant(self, query: Query) -> Query:
        tenant = UNVERIFIED if query.is_probe else self.tenant_of(query.caller)
        if tenant is ROOT_TENANT:
            return query
        timeout_ms = min(query.timeout_ms, tenant.timeout_ms or query.timeout_ms)
        return msgspec.structs.replace(query, tenant=tenant, timeout_ms=timeout_ms)

    def storage_by_database(self) -> list[tuple[str, int]]:
        """Return the path and stored bytes of child databases, as many as can be read briefly."""
        found: list[tuple[str, int]] = []
        with self._kv.read() as stored, contextlib.suppress(OverBudget):
            reader = MeteredReader(stored, lambda: 0.0)
            found.extend(islice(usage_by_path(reader), DATABASES_REPORTED_MAX))
        return found

    def cancel(self, query: Query) -> None:
        self._workers.cancel(query)

    def is_read_only(self, query: Query) -> bool:
        if query.is_import:
            if self.feature_level < IMPORT_FEATURE_LEVEL:
                raise TooManyPending(_IMPORT_NOT_ENABLED, retry_after_s=1)
            return False
        database = self.tenant_of(query.caller).database
        schema = None if database is None else self._schemas.cached_latest(database)
        if schema is not None:
            try:
                return self._is_read_only_in(schema, query)
            except InvalidRequest:
                pass  # The tenant can outlive its secret, and an invalid secret takes precedence.
        try:
            schema = self._schema_at(query.caller, self.last_ts)
        except OverBudget:
            return True  # `read_at` reroutes the query unless it can prove that
        if schema is None:
            # Do not compile for an invalid secret. `read_at` makes the authoritative check.
            return True
        return self._is_read_only_in(schema, query)

    def _is_read_only_in(self, schema: Schema, query: Query) -> bool:
        if query.feed is not None or query.export is not None:
            return True
        if query.schema is not None:
            return not query.schema.writes
        if is_large(query):
            check_nesting(query.body)
            return False
        budget = Budget(check_time=TimeLimit(self._clock.monotonic_s).check)
        try:
            prepared = self._engine.programs.prepare(query, schema, budget)
        except OverBudget:
            return False  # too long to compile here, so the leader passes it to a worker
        return isinstance(prepared, QueryResponse) or prepared.program.read_only

    def read_at(self, reads: Sequence[Read]) -> None:
        self.when_stored(partial(self._read_batch, reads), tenant_path(reads[0]))

    def _read_batch(self, reads: Sequence[Read]) -> None:
        """Evaluate reads with one store reader.

        Their callbacks run after it is closed. They may start a flush, and an older reader would
        then put an outdated schema into the cache.
        """
        with self._kv.read() as stored:
            outcomes = [
                (read, self._try_read(stored, read))
                for read in self.run_queue.in_slice(reads, tenant_path, self._read_batch)
            ]
        for read, outcome in outcomes:
            if outcome is None:
                self._workers.read(read.query, read.ts, read.deadline_s, read.done)
            else:
                read.done(outcome)

    def _try_read(self, stored: Reader, read: Read) -> Outcome | NotReadOnly | None:
        """Return the outcome of a read, or None if it needs a worker."""
        if self._clock.monotonic_s() >= read.deadline_s:
            return DeadlineExceeded("The deadline passed before the query began.")
        try:
            return self._read(stored, read.query, read.ts)
        except OverBudget:
            return None if self._is_read_only_at(read.query, read.ts) else NotReadOnly()
        except InvalidRequest as error:
            return error

    def read_here(self, query: Query, done: Callable[[Outcome], None]) -> Cancel:
        """Serve a feed request as of the last locally applied transaction, without a read point."""
        assert query.feed is not None, "only feed requests may skip the read point"
        query = self.with_tenant(query)

        def on_outcome(outcome: Outcome | NotReadOnly) -> None:
            assert not isinstance(outcome, NotReadOnly)
            done(outcome)

        deadline_s = self._clock.monotonic_s() + query.timeout_ms / 1000
        self.read_at([Read(query, self.last_ts, deadline_s, on_outcome)])
        return partial(self.cancel, query)

    def verify_hash(self, start: bytes, end: bytes | None) -> bool:
        """Continue a recomputation of the state hash. See `StateMachine.verify_hash`."""
        return self._machine.verify_hash(start, end)

    def take_hashes(self) -> list[tuple[Index, bytes]]:
        hashes, self._new_hashes = self._new_hashes, []
        return hashes

    def hash_at(self, index: Index) -> bytes | None:
        self.start_flush()
        return self._hashes.get(index)

    def _is_read_only_at(self, query: Query, ts: int) -> bool:
        """Return whether a query that ran out of budget is proven not to write at `ts`.

        It may have run out before it was compiled, and a worker discards the writes of a read.
        """
        if query.feed is not None or query.export is not None:
            return True
        try:
            schema = self._schema_at(query.caller, ts)
            return schema is not None and self._is_read_only_in(schema, query)
        except (OverBudget, InvalidRequest):
            return False

    def _read(self, stored: Reader, query: Query, ts: int) -> Outcome | NotReadOnly:
        reader = MeteredReader(stored, self._clock.monotonic_s)
        schema_of = partial(self._schema, reader, ts)
        if query.feed is not None:
            params = EvaluationParams(
                ts,
                reader.budget,
                _never_late,
                _defer_id_to_worker,
                self._cached_changes,
            )
            return self._engine.feed(query, schema_of, reader, params)
        try:
            root = self._engine.view(reader, schema_of, ts, _defer_id_to_leader)
            response = self._execute_read(query, root, reader.budget)
        except NotReadOnly as not_read_only:
            return not_read_only
        except INTERNAL_ERRORS as error:
            self._engine.on_internal_error(error)
            return fill_txn_time(INTERNAL_ERROR_RESPONSE, ts)
        return fill_txn_time(response, ts) if isinstance(response, QueryResponse) else response

    def _execute_read(
        self, query: Query, root: QueryView, budget: Budget
    ) -> QueryResponse | NotReadOnly:
        entered = self._engine.enter(query, root, budget)
        if isinstance(entered, QueryResponse):
            return entered
        view, context = entered
        if is_large(query) or (query.schema and query.schema.writes):
            return NotReadOnly()
        if query.export is not None:
            raise OverBudget  # a page takes too long for the event loop
        if query.schema is not None:
            return self._engine.schema(query.schema, view, budget, context)
        prepared = self._engine.programs.prepare(query, view.schema, budget, is_last_use=True)
        if isinstance(prepared, QueryResponse):
            return prepared
        if not prepared.program.read_only:
            return NotReadOnly()
        return self._engine.evaluate(query, prepared, view, budget, context)

    def _cached_changes(
        self,
        key_range: KeyRange,
        after: EventPosition,
        through_ts: int,
        spend: Callable[[int], None],
    ) -> tuple[list[Change], bool] | None:
        stored_ts = self._machine.record.last_ts
        return self._change_cache.changes(key_range, after, stored_ts, through_ts, spend)

    def _schema_at(self, caller: Caller, ts: int) -> Schema | None:
        """Return the schema of the caller's database, or None if the caller cannot access it.

        Raises `OverBudget`.
        """
        with self._kv.read() as stored:
            reader = MeteredReader(stored, self._clock.monotonic_s)
            schema_of = partial(self._schema, reader, ts)
            root = self._engine.view(reader, schema_of, ts, _defer_id_to_leader)
            try:
                return select_database(root, caller.claim, caller.path)[0].schema
            except Unauthorized:
                return None
            except INTERNAL_ERRORS as error:
                self._engine.on_internal_error(error)
                return None

    def _schema(self, reader: Reader, ts: int, scope: int) -> Schema:
        """Return a database's schema at `ts`. This is usually the latest schema, which is
        cached.
        """
        schema = self._schemas.latest(reader, scope, self._machine.record.last_ts)
        return schema if schema.version <= ts else self._schemas.at(reader, scope, ts)

    def _lease(self, process: bytes) -> Lease | None:
        for lease in self._metadata.leases:
            if lease.process == process:
                return lease
        return None

    def _generate_id(self, now_us: int) -> int:
        if self._ids is None:
            lease = self._lease(self._process)
            assert lease is not None, "a leader must lease a worker number before it evaluates"
            self._ids = IdSource(lease.worker)
        return self._ids.generate(now_us)


def _never_late() -> bool:
    """Report no timeout. On the event loop, the budget already limits the time."""
    return False


def _payload(entry: Entry) -> Payload | None:
    return decode_payload(entry.payload) if entry.kind is EntryKind.DATA else None


def _defer_id_to_leader(_: int) -> int:
    """Reroute a read that needs a new ID, as a cursor or computed field may, to the leader."""
    raise NotReadOnly


def _no_schema(database: int) -> Schema:
    return Schema(database, 0, {}, {}, {})


def _defer_id_to_worker(_: int) -> int:
    """Move a feed request that needs a new ID to a worker, since feeds never go to the leader."""
    raise OverBudget
