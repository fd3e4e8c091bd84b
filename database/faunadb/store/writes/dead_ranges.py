"""A cache of key ranges that contain no live version, which scans skip.

Deleted and expired documents stay in the store until their history is removed. A queue collects
them at its head, so every poll would visit all of them. That is too slow for the event loop, and
consumers that run in workers conflict with each other. With this cache, only the first poll visits
them.

Invariants: a range holds for every snapshot at or after the one that found it, provided that every
later write is passed to `written`. It does not hold for historical reads. Dropping a range is
always safe.
"""

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Iterable, Sequence

import msgspec

from faunadb.store.keyspace.keys import SUFFIX_BYTES, after
from faunadb.store.keyspace.pairs import SortedPairs

RANGES_MAX = 1024
RECENT_KEYS_MAX = 5_000  # Removing this many from the ranges takes about 2 ms.
Range = tuple[bytes, bytes]  # [start, end)


class DeadRanges(msgspec.Struct, array_like=True):
    """Sorted, disjoint key ranges in which every document or index entry is deleted or expired.

    The owner records for which snapshots they hold. `found_index` and `found_ts` are the highest
    log index and time at which a range was found. `last_write` is the leader's term and the time of
    the last transaction that was passed to `written`. Ranges for reads use only `found_ts`.
    """

    _starts: list[bytes] = msgspec.field(default_factory=list)
    _ends: list[bytes] = msgspec.field(default_factory=list)
    found_index: int = 0
    found_ts: int = 0
    last_write: tuple[int, int] = (0, 0)

    def __len__(self) -> int:
        return len(self._starts)

    def so_far(self) -> DeadRanges | None:
        """Return the ranges without those added later, which need not hold for this snapshot."""
        return DeadRanges(self._starts, self._ends) if self._starts else None

    def hold_for(self, applied: tuple[int, int], last_ts: int, ts: int) -> bool:
        """Return whether a leader's ranges hold for a snapshot of a stored state at the time `ts`.

        `applied` is the term and index of the state's last entry, and `last_ts` is the timestamp of
        its last transaction.
        """
        term, index = applied
        is_recent_enough = index >= self.found_index and ts >= self.found_ts
        return is_recent_enough and (term, last_ts) <= self.last_write

    def add(self, start: bytes, end: bytes) -> None:
        """Add [start, end) and merge it with the ranges it touches. A full cache starts again."""
        if start >= end:  # The keys of a forged backup can give such a range.
            return
        starts = self._starts
        ends = self._ends
        first = bisect_left(ends, start)
        last = bisect_right(starts, end)
        if first < last:
            start = min(start, starts[first])
            end = max(end, ends[last - 1])
        elif len(starts) >= RANGES_MAX:
            first = 0
            last = len(starts)
        self._starts = [*starts[:first], start, *starts[last:]]  # `so_far` shares the old lists.
        self._ends = [*ends[:first], end, *ends[last:]]

    def written(self, prefixes: Iterable[bytes]) -> None:
        """Remove the documents or index entries with these key prefixes from the ranges."""
        starts = self._starts
        ends = self._ends
        if not starts:
            return
        for prefix in prefixes:
            position = bisect_right(starts, prefix) - 1
            if position < 0 or prefix >= ends[position]:
                continue
            end = ends[position]
            ends[position] = prefix
            if after(prefix) < end and len(starts) < RANGES_MAX:
                starts.insert(position + 1, after(prefix))
                ends.insert(position + 1, end)

    def drop_written(self, writes: SortedPairs) -> None:
        """Drop each range that contains one of the writes, without visiting those."""
        for position in reversed(range(len(self))):
            if writes.has_between(self._starts[position], self._ends[position]):
                del self._starts[position], self._ends[position]

    def gaps(self, start: bytes, end: bytes) -> list[Range]:
        """Return the parts of [start, end) that may contain live versions, in key order."""
        starts = self._starts
        ends = self._ends
        found = []
        for position in range(bisect_right(ends, start), bisect_left(starts, end)):
            if start < starts[position]:
                found.append((start, starts[position]))
            start = ends[position]
        if start < end:
            found.append((start, end))
        return found


class StoredDeadRanges:
    """The dead ranges that reads have found in a store whose last transaction is at `last_ts`.

    The store advances while a read runs. This class therefore keeps the keys of the latest writes,
    and removes those that a read has not seen from its ranges.
    """

    def __init__(self, last_ts: int) -> None:
        self._ranges = DeadRanges()
        self._recent: deque[tuple[int, Sequence[bytes]]] = deque()
        self._recent_count = 0
        self._forgotten_ts = last_ts  # `_recent` has all writes after this time.

    def at(self, ts: int) -> DeadRanges | None:
        """Return the ranges for a read at `ts`, or None if they do not hold for that snapshot."""
        return self._ranges.so_far() if ts >= self._ranges.found_ts else None

    def add(self, ranges: Sequence[Range], ts: int) -> None:
        """Add the ranges that a read at `ts` has found, unless too much was written since then."""
        if ranges and ts >= self._forgotten_ts:
            self._ranges.found_ts = max(self._ranges.found_ts, ts)
            for start, end in ranges:
                self._ranges.add(start, end)
            for written_ts, keys in self._recent:
                if written_ts > ts:
                    self._remove(keys)

    def stored(self, keys: Sequence[bytes], last_ts: int) -> None:
        """Take note of the keys that the transactions up to `last_ts` have added to the store."""
        if keys:
            self._remove(keys)
            self._recent.append((last_ts, keys))
            self._recent_count += len(keys)
        while self._recent_count > RECENT_KEYS_MAX:
            self._forgotten_ts, forgotten = self._recent.popleft()
            self._recent_count -= len(forgotten)

    def stored_large(self, writes: SortedPairs, last_ts: int) -> None:
        """Like `stored`, for more writes than are worth keeping."""
        self._ranges.drop_written(writes)
        self._recent.clear()
        self._recent_count = 0
        self._forgotten_ts = last_ts

    def _remove(self, keys: Sequence[bytes]) -> None:
        self._ranges.written(key[:-SUFFIX_BYTES] for key in keys)
