"""How does a leader see what is appended but not applied? As a layer over the applied state.

The tip is one pair: a reader whose applied index A is read from inside it, and the writes of
every entry in (A, last], committed or not (SAFETY 2). The layer may hold more than that,
because an entry that is in both parts says the same twice; so it is pruned only below the
oldest open view.

House rules: exists only while the member leads; a new leader loads its inherited tail before
it evaluates or issues a timestamp. Removal of history is not in it: nobody who may read misses
what goes.

Trap: `ConflictWindow` forgets by bytes. Effects whose base lies below it are evaluated again, not
validated (SAFETY 3).
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, takewhile

from sortedcontainers import SortedList

from faunadb.model.codec import (
    DisableWrites,
    EnableWrites,
    Payload,
    RaiseCeiling,
    RequestId,
    Transaction,
)
from faunadb.store.effects import ReadSet, conflicts
from faunadb.store.idempotency import IdempotencyRecord, find_request, idempotency_record
from faunadb.store.keyspace.keys import SUFFIX_BYTES
from faunadb.store.keyspace.ports import Reader
from faunadb.store.metadata import StateMetadata

WINDOW_BYTES_MAX = 64 * 1024 * 1024
_PREFIX_OVERHEAD_BYTES = 150  # at most: the object, and its share of what holds it

_Pairs = dict[bytes, tuple[int, bytes | None]]  # by key: the index of its entry, and its value


class Overlay:
    """The log's tail of a leader. Pairs are (term, index), times microseconds."""

    def __init__(self, applied: StateMetadata) -> None:
        self.last = applied.applied
        self.last_ts = applied.last_ts
        self.ceiling = applied.ceiling
        self.open_for_clients = applied.open_for_clients
        self.window = ConflictWindow(applied.applied[1])
        self._pairs: _Pairs = {}
        self._keys: SortedList[bytes] = SortedList()  # those of `_pairs`
        self._requests: dict[RequestId, Transaction] = {}
        self._entries: deque[tuple[int, Transaction]] = deque()

    def load(self, tail: Iterable[tuple[tuple[int, int], Payload | None]]) -> None:
        """Take in an inherited tail; `None` stands for entries that are no payloads."""
        for entry, payload in tail:
            self.append(entry, payload)
        self.window = ConflictWindow(self.last[1])

    def append(self, entry: tuple[int, int], payload: Payload | None) -> None:
        """Take in the entry that was appended to the log; consecutive (assertion)."""
        assert entry[1] == self.last[1] + 1, "the log has no gaps"
        assert entry[0] >= self.last[0], "terms never fall"
        self.last = entry
        match payload:
            case Transaction():
                self._append_transaction(entry[1], payload)
            case RaiseCeiling(ceiling):
                self.ceiling = max(self.ceiling, ceiling)
            case EnableWrites():
                self.open_for_clients = True
            case DisableWrites():
                self.open_for_clients = False

    def _append_transaction(self, index: int, transaction: Transaction) -> None:
        assert transaction.ts > self.last_ts, "the order of the log is the order of timestamps"
        self.last_ts = transaction.ts
        self.ceiling = max(self.ceiling, transaction.ceiling)
        pairs, prefixes = self._pairs, []
        for key, raw in transaction.writes:
            if key not in pairs:
                self._keys.add(key)
            pairs[key] = index, raw
            if raw is not None:  # removals of old versions change nothing that is seen
                prefixes.append(key[:-SUFFIX_BYTES])
        if transaction.request is not None:
            assert transaction.request not in self._requests, "a request is appended once"
            self._requests[transaction.request] = transaction
        self._entries.append((index, transaction))
        self.window.record(index, prefixes)

    def prune(self, through: int) -> None:
        """Forget entries up to index `through`: every open view's state has applied them."""
        pairs, entries, removed = self._pairs, self._entries, []
        while entries and entries[0][0] <= through:
            index, transaction = entries.popleft()
            for key, _ in transaction.writes:
                kept = pairs.get(key)
                if kept is not None and kept[0] == index:
                    del pairs[key]
                    removed.append(key)
            if transaction.request is not None:
                del self._requests[transaction.request]
        if len(pairs) < 4 * len(removed):  # to sort a key again costs a fraction of removing one
            self._keys.clear()
            self._keys.update(pairs)
        else:
            for key in removed:
                self._keys.remove(key)

    def over(self, reader: Reader) -> "TipReader":
        """Return a reader of the tip; a scan of it is valid until the next `append` or `prune`."""
        return TipReader(reader, self._pairs, self._keys)

    def find_request(self, reader: Reader, request: RequestId) -> IdempotencyRecord | None:
        """Return how a request was answered, in the tail or in the state (SAFETY 5)."""
        found = self._requests.get(request)
        return idempotency_record(found) if found is not None else find_request(reader, request)

    def __len__(self) -> int:
        """Return how many transactions it holds."""
        return len(self._entries)


class TipReader:
    """A `Reader` of the applied state and the tail on top."""

    def __init__(self, base: Reader, pairs: _Pairs, keys: "SortedList[bytes]") -> None:
        self._base, self._pairs, self._keys = base, pairs, keys

    def get(self, key: bytes) -> bytes | None:
        found = self._pairs.get(key)
        return self._base.get(key) if found is None else found[1]

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        if next(self._keys.irange(start, end, (True, False)), None) is None:
            return self._base.first(start, end)
        return next(self.scan(start, end), None)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield pairs with start <= key < end, descending if `reverse`."""
        stored = self._base.scan(start, end, reverse=reverse)
        overlay_keys = self._keys.irange(start, end, (True, False), reverse)
        first = next(overlay_keys, None)
        if first is None:
            return stored
        return self._merged(stored, first, overlay_keys, reverse=reverse)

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
                raw = self._pairs[overlay_key][1]
                if raw is not None:
                    yield overlay_key, raw
                overlay_key = next(overlay_keys, None)
            if overlay_key != key:
                yield pair
        while overlay_key is not None:
            raw = self._pairs[overlay_key][1]
            if raw is not None:
                yield overlay_key, raw
            overlay_key = next(overlay_keys, None)


class ConflictWindow:
    """What was written lately, by prefix: covers the entries in (`start`, last]."""

    def __init__(self, start: int, bytes_max: int = WINDOW_BYTES_MAX) -> None:
        self.start = start
        self._bytes_max = bytes_max
        self._bytes = 0
        # Tuples of bytes: the collector looks at them once, and at lists each time.
        self._entries: deque[tuple[int, tuple[bytes, ...], int]] = deque()

    def record(self, index: int, prefixes: Sequence[bytes]) -> None:
        """Remember what the entry at `index` wrote; forget the oldest beyond the limit."""
        size = sum(map(len, prefixes)) + _PREFIX_OVERHEAD_BYTES * len(prefixes)
        if size:
            self._entries.append((index, tuple(prefixes), size))
            self._bytes += size
        while self._bytes > self._bytes_max:
            self.start, _, size = self._entries.popleft()
            self._bytes -= size

    def covers(self, base: int) -> bool:
        """Return whether effects computed at index `base` can be validated here."""
        return base >= self.start

    def conflicts(self, reads: ReadSet, base: int) -> bool:
        """Return whether anything read at `base` was written since; needs `covers(base)`."""
        assert self.covers(base)
        later = takewhile(lambda entry: entry[0] > base, reversed(self._entries))
        return conflicts(reads, chain.from_iterable(entry[1] for entry in later))
