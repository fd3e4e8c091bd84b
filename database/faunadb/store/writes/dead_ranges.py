"""A cache of key ranges that contain no live version, which scans at the tip skip.

Deleted and expired documents stay in the store until their history is removed. A queue collects
them at its head, so every poll would visit all of them. That is too slow for the event loop, and
consumers that run in workers conflict with each other. With this cache, only the first poll visits
them.

Invariants: a range holds for every snapshot at or after the one that found it, provided that every
later write is passed to `written`. It does not hold for historical reads. Dropping a range is
always safe.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable

from faunadb.store.keyspace.keys import after

RANGES_MAX = 1024
Range = tuple[bytes, bytes]  # [start, end)


class DeadRanges:
    """Sorted, disjoint key ranges in which every document or index entry is deleted or expired."""

    def __init__(self) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes] = []

    def __len__(self) -> int:
        return len(self._starts)

    def add(self, start: bytes, end: bytes) -> None:
        """Add [start, end) and merge it with the ranges it touches. A full cache starts again."""
        starts, ends = self._starts, self._ends
        first, last = bisect_left(ends, start), bisect_right(starts, end)
        if first < last:
            start, end = min(start, starts[first]), max(end, ends[last - 1])
        elif len(starts) >= RANGES_MAX:
            first, last = 0, len(starts)
        starts[first:last], ends[first:last] = [start], [end]

    def written(self, prefixes: Iterable[bytes]) -> None:
        """Remove the documents or index entries with these key prefixes from the ranges."""
        starts, ends = self._starts, self._ends
        if not starts:
            return
        for prefix in prefixes:
            position = bisect_right(starts, prefix) - 1
            if position < 0 or prefix >= ends[position]:
                continue
            end, ends[position] = ends[position], prefix
            if after(prefix) < end and len(starts) < RANGES_MAX:
                starts.insert(position + 1, after(prefix))
                ends.insert(position + 1, end)

    def gaps(self, start: bytes, end: bytes) -> list[Range]:
        """Return the parts of [start, end) that may contain live versions, in key order."""
        starts, ends = self._starts, self._ends
        found = []
        for position in range(bisect_right(ends, start), bisect_left(starts, end)):
            if start < starts[position]:
                found.append((start, starts[position]))
            start = ends[position]
        if start < end:
            found.append((start, end))
        return found
