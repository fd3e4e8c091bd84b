"""The leader's in-memory overlay of writes that are appended to the log but not yet applied.

The tip is the applied state at some index A plus the writes of all entries after A, committed or
not (safety rule 2 in `docs/internals/safety.md`). A is read from the state itself. The overlay may
also hold entries that are already applied, because both copies are identical. It is pruned only up
to the applied index of the oldest open reader.

Every member has a second overlay, of the entries that it has applied and not stored yet
(`node/state/applied.py`). That one keeps the writes of a large transaction as a sorted layer, which
is added and dropped in one short step.

Invariants: a new leader loads the unapplied entries that it inherits before it evaluates a query or
issues a timestamp. `RemoveVersions` commands are not included, because they remove nothing that a
valid snapshot can see. Neither are loaded pairs, which are stored before a query can reach them
(safety rule 49).

Note: `ConflictWindow` has a size limit. Effects whose base is older than the window cannot be
validated and must be evaluated again (safety rule 3).
"""

from bisect import bisect_left, insort
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain, takewhile

import msgspec
from sortedcontainers import SortedList

from faunadb.model.codec import (
    DisableWrites,
    EnableWrites,
    Payload,
    RequestId,
    Transaction,
    highest_us_in,
    role_after,
    standby_after,
    transactions_in,
)
from faunadb.store.keyspace.blocks import (
    BLOCK_BYTES_MAX,
    Block,
    BlockSource,
    blocks_of,
    growing_blocks,
    key_of,
    prefix_of,
)
from faunadb.store.keyspace.pairs import SortedPairs
from faunadb.store.keyspace.ports import Reader
from faunadb.store.replicated.idempotency import IdempotencyRecord, RequestTable, idempotency_record
from faunadb.store.replicated.metadata import StateMetadata
from faunadb.store.writes.dead_ranges import DeadRanges
from faunadb.store.writes.effects import Effects, ReadSet, Writes, conflicts

WINDOW_BYTES_MAX = 64 * 1024 * 1024
RECENT_KEYS_MAX = 2048
_INSERTED_KEYS_MAX = 200  # Sorting the whole list is faster than inserting more keys one by one.
_PREFIX_OVERHEAD_BYTES = 150  # An upper bound on the object and container overhead.

_Pairs = dict[bytes, bytes]


class Overlay:
    """The unapplied tail of the leader's log. Entry IDs are (term, index).

    `last`, `last_ts`, `ceiling`, `open_for_clients`, `role` and `standby` are the values that the
    state metadata will have once the whole tail is applied. `dead_ranges` holds for snapshots after
    it.
    """

    def __init__(self, applied: StateMetadata, window_bytes: int = WINDOW_BYTES_MAX) -> None:
        self.last = applied.applied
        self.last_ts = applied.last_ts
        self.ceiling = applied.ceiling
        self.open_for_clients = applied.open_for_clients
        self.role, self.standby = applied.role, applied.standby
        self._window_bytes = window_bytes
        self.window = ConflictWindow(applied.applied_index, window_bytes)
        self.dead_ranges = DeadRanges()
        self._pairs: _Pairs = {}
        self._keys = _SortedKeys()  # The keys of `_pairs`.
        self._requests: dict[RequestId, Transaction] = {}
        self._entries: deque[tuple[int, Transaction]] = deque()
        self._layers: deque[tuple[int, _Layer]] = deque()  # with the index of each one's entry
        self._staged_count = 0  # The writes of the next transaction that `stage` has added.
        self._staged_prefixes: list[bytes] = []

    @property
    def last_index(self) -> int:
        return self.last[1]

    def load(self, tail: Iterable[tuple[tuple[int, int], Payload | None]]) -> None:
        """Load the unapplied entries that a new leader inherits, as in `append`."""
        for entry, payload in tail:
            self.append(entry, payload)
        self.window = ConflictWindow(self.last_index, self._window_bytes)

    def append(self, entry: tuple[int, int], payload: Payload | None) -> None:
        """Add the next log entry. `payload` is None unless it is a DATA entry."""
        (term, index), (last_term, last_index) = entry, self.last
        assert index == last_index + 1, "entries must be consecutive"
        assert term >= last_term, "the term must not decrease"
        self.last = entry
        for transaction in transactions_in(payload):
            self.extend(transaction)
        match payload:
            case None:
                pass
            case EnableWrites():
                self.open_for_clients = True
            case DisableWrites():
                self.open_for_clients = False
            case _:
                self.ceiling = max(self.ceiling, highest_us_in(payload))
                self.role = role_after(self.role, payload)
                self.standby = standby_after(self.standby, entry, payload)

    def append_large(self, entry: tuple[int, int], transaction: Transaction) -> None:
        """Add an entry without visiting its sorted writes, which only `over` takes into account."""
        assert isinstance(transaction.writes, SortedPairs)
        self.append(entry, msgspec.structs.replace(transaction, writes=()))
        self._layers.append((self.last_index, _Layer(transaction.writes)))

    def stage(self, writes: Writes) -> None:
        """Add the next part of a transaction's writes, so that its `append` has less to do.

        That transaction must be the next one appended, and the tip must not be read until then.
        """
        added = dict(writes)
        self._pairs |= added
        self._keys.add(added)
        prefixes = [*map(prefix_of, added)]
        self.dead_ranges.written(prefixes)
        self._staged_prefixes += prefixes
        self._staged_count += len(writes)

    def extend(self, transaction: Transaction) -> None:
        """Add a transaction to the last entry, which must not be in the log yet."""
        term, index = self.last
        assert transaction.ts > self.last_ts, "timestamps must increase in log order"
        self.last_ts = transaction.ts
        self.ceiling = max(self.ceiling, transaction.ceiling)
        self.stage(transaction.writes[self._staged_count :])
        self.dead_ranges.last_write = term, transaction.ts
        if transaction.request is not None:
            self._requests[transaction.request] = transaction
        self._entries.append((index, transaction))
        self.window.record(index, self._staged_prefixes)
        self._staged_count = 0
        self._staged_prefixes = []

    def add_dead_ranges(self, effects: Effects) -> None:
        """Remember the dead ranges that a query found, except the keys written since its base."""
        base = effects.base_index
        if self._staged_count:
            return  # The staged writes are not in the window yet, so a range could hide them.
        if effects.dead_ranges and self.window.covers(base):
            for start, end in effects.dead_ranges:
                self.dead_ranges.add(start, end)
            self.dead_ranges.written(self.window.written_after(base))
            self.dead_ranges.found_index = max(self.dead_ranges.found_index, base)
            self.dead_ranges.found_ts = max(self.dead_ranges.found_ts, effects.snapshot_ts)
            self.dead_ranges.last_write = effects.leader_term, self.last_ts

    def prune(self, through: int) -> list[Writes]:
        """Drop the entries up to index `through`, which every open reader must already contain.

        If they have many writes, return those of each, so that the caller can free them in steps.
        """
        while self._layers and self._layers[0][0] <= through:
            self._layers.popleft()
        pairs = self._pairs
        entries = self._entries
        dropped = []
        while entries and entries[0][0] <= through:
            _, transaction = entries.popleft()
            dropped.append(transaction.writes)
            if transaction.request is not None:
                self._requests.pop(transaction.request, None)  # A stale leader may repeat it.
        count = sum(map(len, dropped))
        if count > RECENT_KEYS_MAX and len(pairs) < 2 * count and not self._staged_count:
            self._rebuild()
            return dropped
        if count:
            # A replayed transaction may repeat a key.
            removed = [key for writes in dropped for key in dict(writes)]
            for key in removed:
                del pairs[key]
            self._keys.remove(removed, pairs)
        return []

    def _rebuild(self) -> None:
        """Keep only the writes of `_entries`, without visiting the keys of a large dropped one."""
        self._pairs.clear()
        self._keys.clear()
        for _, transaction in self._entries:
            self._pairs.update(transaction.writes)
        self._keys.add(self._pairs)

    def over(self, reader: Reader) -> TipReader:
        """Return a reader of the tip. Its scans are valid until the next `append` or `prune`."""
        if self._layers:
            for _, layer in self._layers:
                reader = TipReader(reader, layer, layer)
        return TipReader(reader, self._pairs, self._keys)

    def find_request(self, stored: RequestTable, request: RequestId) -> IdempotencyRecord | None:
        """Return the outcome of a request in the overlay or the state, or None (safety rule 5)."""
        found = self._requests.get(request)
        return idempotency_record(found) if found is not None else stored.find(request)

    def __len__(self) -> int:
        """Return the number of transactions in the overlay."""
        return len(self._entries)


class _SortedKeys:
    """A sorted set of keys. New keys stay in a plain list, which is much cheaper while it is short.

    They move to a `SortedList` when there are many.
    """

    def __init__(self) -> None:
        self._recent: list[bytes] = []
        self._older: SortedList[bytes] = SortedList()
        self._has_older = False

    def add(self, keys: Collection[bytes]) -> None:
        """Add keys that are not in the set."""
        if len(keys) > _INSERTED_KEYS_MAX:
            self._recent = sorted([*self._recent, *keys])
        else:
            for key in keys:
                insort(self._recent, key)
        if len(self._recent) > RECENT_KEYS_MAX:
            self._older.update(self._recent)
            self._recent = []
            self._has_older = True

    def remove(self, removed: Sequence[bytes], kept: _Pairs) -> None:
        """Remove keys. `kept` holds all the others."""
        self._recent = list(filter(kept.__contains__, self._recent))
        if not self._has_older:
            return
        if len(kept) < 4 * len(removed):  # Copying a key is much cheaper than removing one.
            self._older = SortedList(filter(kept.__contains__, self._older))
        else:
            for key in removed:
                self._older.discard(key)
        self._has_older = bool(self._older)

    def clear(self) -> None:
        self._recent, self._older, self._has_older = [], SortedList(), False

    def has_between(self, start: bytes, end: bytes) -> bool:
        """Return whether there is a key in [start, end)."""
        recent = self._recent
        first = bisect_left(recent, start)
        if first < len(recent) and recent[first] < end:
            return True
        return self._has_older and any(self._older.irange(start, end, (True, False)))

    def between(self, start: bytes, end: bytes | None, *, reverse: bool) -> Iterator[bytes] | None:
        """Return the keys in [start, end), or None if there are certainly none."""
        recent = self._recent
        first = bisect_left(recent, start)
        last = len(recent) if end is None else bisect_left(recent, end, first)
        found = recent[first:last]
        if reverse:
            found.reverse()
        if not self._has_older:
            return iter(found) if found else None
        older: Iterator[bytes] = self._older.irange(start, end, (True, False), reverse)
        return merge(older, found, reverse=reverse) if found else older


class _Layer:
    """The sorted writes of a large transaction, which serve as both `_Pairs` and `_SortedKeys`."""

    def __init__(self, writes: SortedPairs) -> None:
        self._writes = writes
        self.has_between = writes.has_between

    def get(self, key: bytes) -> bytes | None:
        return next((raw for _, raw in self._writes.between(key, key + b"\0")), None)

    def __getitem__(self, key: bytes) -> bytes:
        return self._writes[bisect_left(self._writes, key, key=key_of)][1]

    def between(self, start: bytes, end: bytes | None, *, reverse: bool) -> Iterator[bytes]:
        positions = self._writes.positions(start, end)
        return (self._writes[at][0] for at in (reversed(positions) if reverse else positions))


class TipReader(BlockSource):
    """A `Reader` that merges the applied state with the overlay."""

    moves = 0

    def __init__(self, base: Reader, pairs: _Pairs | _Layer, keys: _SortedKeys | _Layer) -> None:
        self._base = base
        self._pairs = pairs
        self._keys = keys

    def get(self, key: bytes) -> bytes | None:
        found = self._pairs.get(key)
        return self._base.get(key) if found is None else found

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        if self._keys.has_between(start, end):
            return next(self.scan(start, end), None)
        return self._base.first(start, end)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield pairs with start <= key < end, descending if `reverse`."""
        stored = self._base.scan(start, end, reverse=reverse)
        overlay_keys = self._keys.between(start, end, reverse=reverse)
        if overlay_keys is None or (first := next(overlay_keys, None)) is None:
            return stored
        return self._merged(stored, first, overlay_keys, reverse=reverse)

    def scan_blocks(
        self, start: bytes, end: bytes | None, count: int, bytes_max: int = BLOCK_BYTES_MAX
    ) -> Iterator[Block]:
        if end is None or self._keys.has_between(start, end):
            return growing_blocks(self.scan(start, end), count, bytes_max)
        return blocks_of(self._base, start, end, count, bytes_max)

    def _merged(
        self,
        stored: Iterator[tuple[bytes, bytes]],
        first: bytes,
        overlay_keys: Iterator[bytes],
        *,
        reverse: bool,
    ) -> Iterator[tuple[bytes, bytes]]:
        overlay_key: bytes | None = first
        for pair in stored:
            key = pair[0]
            while overlay_key is not None and (overlay_key > key if reverse else overlay_key < key):
                yield overlay_key, self._pairs[overlay_key]
                overlay_key = next(overlay_keys, None)
            if overlay_key != key:
                yield pair
        while overlay_key is not None:
            yield overlay_key, self._pairs[overlay_key]
            overlay_key = next(overlay_keys, None)


class ConflictWindow:
    """The key prefixes written by the log entries after index `start`, for validating read sets."""

    def __init__(self, start: int, bytes_max: int = WINDOW_BYTES_MAX) -> None:
        self.start = start
        self._bytes_max = bytes_max
        self._bytes = 0
        # Python's garbage collector stops tracking a tuple of bytes, but would rescan a list.
        self._entries: deque[tuple[int, tuple[bytes, ...], int]] = deque()

    def record(self, index: int, prefixes: Sequence[bytes]) -> None:
        """Record the writes of the entry at `index`, evicting the oldest beyond the size limit."""
        size = sum(map(len, prefixes)) + _PREFIX_OVERHEAD_BYTES * len(prefixes)
        if size:
            self._entries.append((index, tuple(prefixes), size))
            self._bytes += size
        while self._bytes > self._bytes_max:
            self.start, _, size = self._entries.popleft()
            self._bytes -= size

    def covers(self, base: int) -> bool:
        """Return True if the window is old enough to validate effects computed at index `base`."""
        return base >= self.start

    def conflicts(self, reads: ReadSet, base: int) -> bool:
        """Return True if an entry after `base` wrote to the read set. Requires `covers(base)`."""
        return conflicts(reads, self.written_after(base))

    def written_after(self, base: int) -> Iterator[bytes]:
        """Yield the prefixes that the entries after `base` wrote. Requires `covers(base)`."""
        assert self.covers(base)
        later = takewhile(lambda entry: entry[0] > base, reversed(self._entries))
        return chain.from_iterable(entry[1] for entry in later)
