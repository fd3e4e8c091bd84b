"""A member's applied state: the committed log entries, written to the store.

Applied entries are already durable in the log, so writing them to the store can be deferred. Many
writes then share the pages of one store commit, and no response waits for it. Reads on the event
loop see the deferred entries through an overlay, which is filled only when a read needs it or
an event stream or a live query is open. These learn of a transaction when reads begin to show it.

The member starts a flush after half a second, or once the queue `is_due`. A flush starts at once
for an entry that changes the catalog or a setting, and before a worker reads the store.

A flush can pause (see `flush_queue.py`). The overlay is then filled in time slices of its own, so
that reads do not wait for the end of the flush (safety rule 8 in `docs/internals/safety.md`).
Properties such as `last_ts` may lag behind `applied` meanwhile.

Invariants: a read returns what it would return after a flush. The overlay continues the store
without a gap, and holds no change to a schema or to the metadata other than its times.

Note: installing a snapshot replaces the store. `reopen` must then rebuild everything derived from
the old one, such as the state machine and the schema caches.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from itertools import chain

from faunadb.failures import mark_fatal
from faunadb.model.codec import (
    FEATURE_LEVEL,
    HashPoint,
    Payload,
    Transaction,
    decode_payload,
    encode_payload,
    highest_us_in,
    is_routine,
    is_transaction,
    transactions_in,
)
from faunadb.model.schema import Schema
from faunadb.node.freeing import free_later
from faunadb.node.overload.pauses import SLICE_S
from faunadb.node.run_queue import RunQueue, Work
from faunadb.node.state.flush_queue import Decoded, FlushQueue, StoreSteps
from faunadb.node.state.read_watches import ReadWatches
from faunadb.node.state.recent_mismatches import RecentMismatches
from faunadb.node.state.subscriptions import Subscriptions
from faunadb.node.state.tenant_directory import TenantDirectory
from faunadb.node.tenants.tenant import TenantPath
from faunadb.ports import Clock
from faunadb.raft.entries import (
    Configuration,
    Entry,
    EntryKind,
    Index,
    decode_configuration,
)
from faunadb.state_machine import Applied, Hashed, HashListener, StateMachine
from faunadb.state_machine import Outcome as EntryOutcome
from faunadb.store.columns.cache import ColumnCache
from faunadb.store.history.change_cache import KEYS_MAX, ChangeCache
from faunadb.store.history.changes import Change, EventPosition, KeyRange
from faunadb.store.keyspace.blocks import key_of
from faunadb.store.keyspace.ids import IdSource
from faunadb.store.keyspace.pairs import SortedPairs
from faunadb.store.keyspace.ports import KeyValue, Reader
from faunadb.store.replicated.metadata import Lease, StateMetadata
from faunadb.store.replicated.mismatches import Mismatch
from faunadb.store.replicated.overlay import WINDOW_BYTES_MAX, Overlay
from faunadb.store.schema import SchemaCache
from faunadb.store.writes.dead_ranges import StoredDeadRanges
from faunadb.store.writes.effects import changes_schema

COLUMN_BYTES_DEFAULT = 96 * 1024 * 1024
_HASH_POINT = encode_payload(HashPoint())
_Waiting = deque[tuple[Index, Work, TenantPath]]  # work, and the entry that it waits for


class AppliedState:
    """The store `kv`, the applied entries that are still `unstored`, and the derived caches.

    `process` is 16 random bytes that identify this run of the program. `supported_feature_level` is
    the highest feature level that this version supports. All compilation and evaluation on the
    event loop passes through `run_queue`. No transaction begins while `is_disk_behind` returns
    True, except in `flush`.

    `revision` is replaced with a new object whenever `read` may begin to show other data.
    `generation` increases whenever the store is replaced.
    """

    def __init__(
        self,
        kv: KeyValue,
        clock: Clock,
        process: bytes,
        *,
        supported_feature_level: int = FEATURE_LEVEL,
        change_cache_keys: int = KEYS_MAX,
        column_bytes_max: Callable[[], int] = lambda: COLUMN_BYTES_DEFAULT,
        conflict_window_bytes: int = WINDOW_BYTES_MAX,
        is_disk_behind: Callable[[], bool] = lambda: False,
        on_hash_changes: HashListener = lambda _: None,
    ) -> None:
        self.supported_feature_level = supported_feature_level
        self.process = process
        self._on_hash_changes = on_hash_changes
        self.new_hashes: list[Hashed] = []  # until they are reported to the other members
        self.mismatches = RecentMismatches()
        self.transactions_total = 0  # stored since this process started
        self.loaded_pairs_total = 0  # likewise
        self.unstored = FlushQueue(self._store, self._on_stored, clock.monotonic_s, is_disk_behind)
        self._now_s = clock.monotonic_s
        self._waiting_for_store = _Waiting()
        self._waiting_for_overlay = _Waiting()
        self.run_queue = RunQueue(clock)
        self.subscriptions = Subscriptions(self)
        self.watches = ReadWatches(self, clock)
        self._change_cache = ChangeCache(change_cache_keys)
        self.columns = ColumnCache(lambda: self.notified_ts, column_bytes_max, clock.monotonic_s)
        self._conflict_window_bytes = conflict_window_bytes
        self._ids: IdSource | None = None
        self.generation = 0
        self.reopen(kv)

    def reopen(self, kv: KeyValue) -> None:
        """Switch to the store `kv`, for example after a snapshot was installed."""
        self.kv = kv
        self.generation += 1
        self.revision = object()
        self._machine = StateMachine(kv, self.supported_feature_level, self._on_hash_changes)
        # The last applied entry, which may not have reached the store yet.
        self.applied = Index(self._machine.record.applied_index)
        assert not self.unstored.entries, "flush before replacing the store"
        self.schemas = SchemaCache()
        self._overlay = Overlay(self.record, window_bytes=0)
        self.tenants = TenantDirectory(self.read, lambda: self.last_ts)
        self.dead_ranges = StoredDeadRanges(self._machine.record.last_ts)
        self.subscriptions.state_replaced()
        self.watches.state_replaced()
        self._change_cache.forget()
        self.columns.clear()

    @property
    def stored(self) -> Index:
        """The last applied entry that has reached the store."""
        return Index(self._machine.record.applied_index)

    @property
    def is_open(self) -> bool:
        """Whether client writes are enabled (safety rule 26)."""
        return self.record.open_for_clients

    @property
    def record(self) -> StateMetadata:
        """The metadata as of the last entry that has reached the store."""
        return self._machine.record

    @property
    def last_ts(self) -> int:
        """The timestamp of the last transaction that `read` shows, in microseconds."""
        return self._updated_overlay().last_ts

    @property
    def notified_ts(self) -> int:
        """The timestamp up to which subscribers have all changes. Reading it notifies none."""
        return self._overlay.last_ts

    @property
    def readable(self) -> Index:
        """The last applied entry that `read` shows."""
        return Index(self._updated_overlay().last_index)

    @property
    def ceiling_us(self) -> int:
        """The highest committed timestamp ceiling."""
        return self._updated_overlay().ceiling

    def apply(self, entries: tuple[Entry, ...]) -> None:
        """Apply committed entries. They reach the store with the next flush."""
        self.unstored.add(entries)
        self.applied = entries[-1].index
        # Routing, tenants and the admin API use the stored catalog and metadata.
        if self.unstored.is_full or not all(map(_is_deferrable, entries)):
            self.start_flush()
        elif self.subscriptions or self.watches.clients:
            self._updated_overlay()

    def flush(self) -> None:
        """Write all applied entries to the store, however long that takes."""
        self.unstored.flush_all()

    def start_flush(self) -> None:
        """Write applied entries to the store for one time slice, unless a flush has paused."""
        self.unstored.start_flush()

    def continue_flush(self) -> None:
        """Give a paused flush one time slice, unless the overlay is needed and uses that up."""
        is_late = False
        if self._waiting_for_overlay or self.subscriptions or self.watches.clients:
            until_s = self._now_s() + SLICE_S
            is_late = any(self._now_s() >= until_s for _ in self._fill_overlay())
            self._resume(self._waiting_for_overlay, self._overlay.last_index)
        if not is_late:
            self.unstored.continue_flush()

    def when_stored(self, work: Work, tenant: TenantPath = ()) -> None:
        """Run `work` once every entry applied so far is in the store."""
        self.start_flush()
        if self.unstored.entries:
            self._waiting_for_store.append((self.applied, work, tenant))
        else:
            work()

    def when_readable(self, work: Work, tenant: TenantPath = ()) -> None:
        """Run `work` once `read` shows every entry applied so far."""
        if self.readable == self.applied:
            work()
        else:  # A flush has paused.
            self._waiting_for_overlay.append((self.applied, work, tenant))

    def _resume(self, waiting: _Waiting, reached: int) -> None:
        while waiting and waiting[0][0] <= reached:
            self.run_queue.defer(*waiting.popleft()[1:])

    def read(self) -> AbstractContextManager[Reader]:
        """Open a reader of the store and the overlay.

        Call `when_readable` or read `last_ts` first, to bring the overlay up to date. Both may
        start a flush, so do not use them while a reader is open.
        """
        return self._read_overlay() if self._overlay else self.kv.read()

    @contextmanager
    def _read_overlay(self) -> Iterator[Reader]:
        with self.kv.read() as stored:
            yield self._overlay.over(stored)

    def _updated_overlay(self) -> Overlay:
        """Add the applied entries to the overlay, or start a flush if it cannot hold one."""
        while self._overlay.last_index < self.applied:
            entry = self.unstored.entries[self._overlay.last_index - self.stored]
            try:
                is_added = not self.unstored.is_due and self._add_to_overlay(entry)
            except Exception as error:
                mark_fatal(error)  # The caller can be a read.
                raise
            if not is_added:
                self.start_flush()
                break
        return self._overlay

    def _fill_overlay(self) -> Iterator[None]:
        """Add the applied entries that the overlay can hold, and yield after each short step."""
        while self._overlay.last_index < self.applied:
            entry = self.unstored.entries[self._overlay.last_index - self.stored]
            if (large := self.unstored.large.get(entry.index)) is not None:
                yield from large.decode()
            if not self._add_to_overlay(entry):
                return
            yield

    def _add_to_overlay(self, entry: Entry) -> bool:
        large = self.unstored.large.get(entry.index)
        if not _fits_overlay(entry) or (large and large.transaction is None):
            return False
        payload = large.transaction if large else _payload(entry)
        writes = _writes_of(transactions := transactions_in(payload))
        if changes_schema(writes):
            return False
        if any(each.loaded for each in transactions):  # A publication may follow (safety rule 49).
            return False
        if large:
            self._overlay.append_large((entry.term, entry.index), *transactions)
        else:
            self._overlay.append((entry.term, entry.index), payload)
        self._on_readable(writes, self._overlay.last_ts)
        self._notify(transactions)
        return True

    def _on_readable(self, writes: Sequence[tuple[bytes, bytes]], last_ts: int) -> None:
        """Invalidate the caches for the writes up to `last_ts`, which `read` has begun to show."""
        self.revision = object()
        self.tenants.applied(writes)
        if isinstance(writes, SortedPairs):
            self.dead_ranges.stored_large(writes, last_ts)
        else:
            self.dead_ranges.stored([*map(key_of, writes)], last_ts)

    def _notify(self, transactions: Sequence[Transaction]) -> None:
        """Pass the transactions that `read` has begun to show to all that follow the writes."""
        self.columns.applied(transactions)
        if self.watches.clients:
            for transaction in transactions:
                self.watches.applied(transaction.ts, transaction.writes)
        if self.subscriptions or self._change_cache.is_active:
            for transaction in transactions:
                self.subscriptions.applied(transaction.ts, transaction.writes)
                self._change_cache.applied(transaction.ts, transaction.writes)

    def _store(self, entries: Sequence[Entry], decoded: Decoded) -> StoreSteps:
        return self._machine.apply_in_steps(entries, decoded)  # `reopen` replaces the machine.

    def _on_stored(self, outcomes: Sequence[EntryOutcome]) -> None:
        self._resume(self._waiting_for_store, self.stored)
        self._resume(self._waiting_for_overlay, self.stored)
        transactions: list[Transaction] = []
        mismatches: list[Mismatch] = []
        for outcome in outcomes:
            if isinstance(outcome, Applied):
                transactions += outcome.transactions
            elif isinstance(outcome, Hashed):
                self.new_hashes.append(outcome)
            elif isinstance(outcome, Mismatch):
                mismatches.append(outcome)
        if mismatches:
            with self.kv.read() as reader:
                self.mismatches.add(mismatches, reader)
        self.transactions_total += len(transactions)
        self.loaded_pairs_total += sum([len(each.loaded) for each in transactions])
        self._prune_overlay(transactions)
        if transactions:  # A very large one is stored alone.
            free_later(self.run_queue, transactions[0].writes)

    def _prune_overlay(self, stored: Sequence[Transaction]) -> None:
        """Drop stored transactions from the overlay, and update the caches for those it lacked."""
        overlay = self._overlay
        writes = _writes_of(lacked := [each for each in stored if each.ts > overlay.last_ts])
        if changes_schema(writes):
            self.schemas.forget_latest()
        self._on_readable(writes, self.record.last_ts)
        if self.stored < overlay.last_index:
            overlay.prune(self.stored)
        else:
            self._overlay = Overlay(self.record, window_bytes=0)
        self._notify(lacked)

    def overlay(self, tail: tuple[Entry, ...]) -> Overlay:
        """Return the writes that the store lacks: those of the applied entries and of `tail`."""
        overlay = Overlay(self.record, self._conflict_window_bytes)
        tail = (*self.unstored.entries, *tail)
        overlay.load([((entry.term, entry.index), _payload(entry)) for entry in tail])
        return overlay

    def lacks_loaded_pairs(self, tail: tuple[Entry, ...]) -> bool:
        """Return whether the unstored entries or `tail` have a part of a load."""
        payloads = map(_payload, (*self.unstored.entries, *tail))
        return any(each.loaded for payload in payloads for each in transactions_in(payload))

    def highest_us(self, tail: tuple[Entry, ...]) -> int:
        """Return the highest timestamp or ceiling in the applied state and in `tail`."""
        record = self.record
        highest = max(record.last_ts, record.ceiling)
        for entry in (*self.unstored.entries, *tail):
            highest = max(highest, highest_us_in(_payload(entry)))
        return highest

    @property
    def configuration(self) -> Configuration | None:
        """The applied Raft configuration, or None if none has been applied yet."""
        raw = self.record.configuration
        return decode_configuration(raw) if raw else None

    @property
    def lease(self) -> Lease | None:
        """This process's lease of a worker number for document IDs, once it is in the store."""
        return next((each for each in self.record.leases if each.process == self.process), None)

    @property
    def worker_number(self) -> int:
        """The worker number that this process has leased for document IDs, or 0 if it has none."""
        return lease.worker if (lease := self.lease) is not None else 0

    def generate_id(self, now_us: int) -> int:
        """Return a new document ID. The process must have a `lease`."""
        if self._ids is None:
            assert self.lease is not None, "a member must lease a worker number before it evaluates"
            self._ids = IdSource(self.lease.worker)
        return self._ids.generate(now_us)

    def cached_changes(
        self,
        key_range: KeyRange,
        after: EventPosition,
        through_ts: int,
        spend: Callable[[int], None],
    ) -> tuple[list[Change], bool] | None:
        """Return recent changes from memory, or None. See `ChangeCache.changes`."""
        return self._change_cache.changes(key_range, after, self.notified_ts, through_ts, spend)

    def schema(self, reader: Reader, ts: int, scope: int) -> Schema:
        """Return a database's schema at `ts`. It is usually the latest one, which is cached."""
        return self.schemas.as_of(reader, self._machine.record.last_ts, ts, scope)


def _is_deferrable(entry: Entry) -> bool:
    return entry.kind is EntryKind.DATA and is_routine(entry.payload)


def _fits_overlay(entry: Entry) -> bool:
    """Return whether an entry leaves the metadata that reads use as it is, apart from its times."""
    payload = entry.payload
    return entry.kind is EntryKind.DATA and (
        is_routine(payload) or is_transaction(payload) or payload == _HASH_POINT
    )


def _writes_of(transactions: Sequence[Transaction]) -> Sequence[tuple[bytes, bytes]]:
    if len(transactions) == 1:
        return transactions[0].writes
    return [*chain.from_iterable([transaction.writes for transaction in transactions])]


def _payload(entry: Entry) -> Payload | None:
    return decode_payload(entry.payload) if entry.kind is EntryKind.DATA else None
