"""An index of read sets, which finds those that a transaction has written to.

Every key in a range begins with the common prefix of the range's two bounds, its stem. Ranges are
filed under their stems, so a written key needs one lookup for each distinct length of a stem. The
ranges of one stem are sorted by both bounds, and only those on the shorter side are compared.

Invariants: a range lies within one collection or index.
"""

from bisect import bisect_left, bisect_right, insort
from collections import Counter
from collections.abc import Iterable, Iterator
from operator import itemgetter

from faunadb.store.keyspace.keys import HEAD_BYTES, SUFFIX_BYTES, after
from faunadb.store.keyspace.pairs import SortedPairs
from faunadb.store.writes.dead_ranges import Range
from faunadb.store.writes.effects import ReadSet

_start = itemgetter(0)
_end = itemgetter(1)


def _stem(span: Range) -> bytes:
    """Return the common prefix of the bounds."""
    start, end = span
    size = min(len(start), len(end))
    difference = int.from_bytes(start[:size]) ^ int.from_bytes(end[:size])
    return start[: size - (difference.bit_length() + 7) // 8]


def _end_first(span: Range) -> Range:
    return span[1], span[0]


class _Ranges:
    """The distinct ranges in one collection or index."""

    def __init__(self) -> None:
        self._by_stem: dict[bytes, tuple[list[Range], list[Range]]] = {}  # by start, and by end
        self._lengths = Counter[int]()  # of the stems

    def __bool__(self) -> bool:
        return bool(self._by_stem)

    def add(self, span: Range) -> None:
        stem = _stem(span)
        if stem not in self._by_stem:
            self._by_stem[stem] = [], []
            self._lengths[len(stem)] += 1
        by_start, by_end = self._by_stem[stem]
        insort(by_start, span)
        insort(by_end, span, key=_end_first)

    def remove(self, span: Range) -> None:
        stem = _stem(span)
        by_start, by_end = self._by_stem[stem]
        del by_start[bisect_left(by_start, span)]
        del by_end[bisect_left(by_end, _end_first(span), key=_end_first)]
        if not by_start:
            del self._by_stem[stem]
            self._lengths[len(stem)] -= 1
            if not self._lengths[len(stem)]:
                del self._lengths[len(stem)]

    def containing(self, prefixes: list[bytes]) -> Iterator[Range]:
        """Yield each range that contains one of the sorted `prefixes`."""
        stems: Iterable[bytes] = self._by_stem
        if len(prefixes) * len(self._lengths) < len(self._by_stem):
            possible = {prefix[:length] for length in self._lengths for prefix in prefixes}
            stems = possible & self._by_stem.keys()
        for stem in stems:
            by_start, by_end = self._by_stem[stem]
            started = bisect_right(by_start, prefixes[-1], key=_start)
            ended = bisect_right(by_end, prefixes[0], key=_end)
            for span in by_start[:started] if started < len(by_end) - ended else by_end[ended:]:
                if bisect_left(prefixes, span[0]) < bisect_left(prefixes, span[1]):
                    yield span


class ReadSetIndex[T]:
    """Items with one read set each."""

    def __init__(self) -> None:
        self._reads: dict[T, ReadSet] = {}
        self._items: dict[bytes | Range, dict[T, None]] = {}  # by point and by range
        self._ranges: dict[bytes, _Ranges] = {}  # by key head

    def get(self, item: T) -> ReadSet | None:
        return self._reads.get(item)

    def add(self, item: T, reads: ReadSet) -> None:
        """Add an item, or replace its read set."""
        self.discard(item)
        self._reads[item] = reads
        for point in reads.points:
            self._items.setdefault(point, {})[item] = None
        for span in reads.ranges:
            if span not in self._items:
                if (head := span[0][:HEAD_BYTES]) not in self._ranges:
                    self._ranges[head] = _Ranges()
                self._ranges[head].add(span)
            self._items.setdefault(span, {})[item] = None

    def discard(self, item: T) -> None:
        if (reads := self._reads.pop(item, None)) is None:
            return
        for point in reads.points:
            self._release(point, item)
        for span in set(reads.ranges):
            if self._release(span, item):
                self._ranges[head := span[0][:HEAD_BYTES]].remove(span)
                if not self._ranges[head]:
                    del self._ranges[head]

    def _release(self, read: bytes | Range, item: T) -> bool:
        """Remove a reader of a point or range, and return whether it was the last one."""
        items = self._items[read]
        del items[item]
        if not items:
            del self._items[read]
        return not items

    def affected_by(self, writes: Iterable[tuple[bytes, bytes]]) -> dict[T, None]:
        """Return the items that have read one of the versioned keys of these key-value pairs."""
        found: dict[T, None] = {}
        if isinstance(writes, SortedPairs) and len(writes) > len(self._items):
            for read, items in self._items.items():
                if writes.has_between(*((read, after(read)) if isinstance(read, bytes) else read)):
                    found |= items
            return found
        by_head: dict[bytes, list[bytes]] = {}
        for key, _ in writes:
            if (prefix := key[:-SUFFIX_BYTES]) in self._items:
                found |= self._items[prefix]
            if key[:HEAD_BYTES] in self._ranges:
                by_head.setdefault(key[:HEAD_BYTES], []).append(prefix)
        for head, prefixes in by_head.items():
            prefixes.sort()
            for span in self._ranges[head].containing(prefixes):
                found |= self._items[span]
        return found
