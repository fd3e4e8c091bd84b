"""What does one query see and remember? A snapshot, its own writes on top, and all it looked at.

House rules: everything read goes into the read set, the absent too; ranges grow while they are
consumed, so that an unfinished scan depends on no more than it has seen. A scan sees the own
writes that were there when it began: a loop over a set may write what it runs over.

Trap: an own version has no time yet (`ts` is None).
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from sortedcontainers import SortedList

from faunadb.errors import QueryError
from faunadb.store.effects import ReadSet
from faunadb.store.index_entries import Entry
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.keyspace.ports import Reader

TRANSACTION_BYTES_MAX = 16 * 1024 * 1024
PAIR_BYTES = 17  # what an entry of the log holds for each pair beside it: its time, three lengths


class _Span:
    """A range that is being read: [start, end) grows as the scan consumes."""

    __slots__ = ("end", "start")

    def __init__(self, start: bytes, end: bytes) -> None:
        self.start, self.end = start, end


ReadState = tuple[set[bytes], list[_Span], int | None]  # points, ranges, first expiry


class Buffer:
    """One query's snapshot at `ts` microseconds in database `scope`."""

    def __init__(
        self, reader: Reader, scope: int, ts: int, read_state: ReadState | None = None
    ) -> None:
        self.reader = reader
        self.scope = scope
        self.ts = ts
        self.own: dict[bytes, Entry] = {}  # in the order of writing
        self._points, self._spans, self.valid_before = read_state or (set(), [], None)
        self._points.add(keys.schema_prefix(scope))
        self._order: SortedList[bytes] | None = None  # own prefixes, from the first scan on
        self.bytes_written = 0
        self.schema_changed = False  # True if the transaction must create a new schema version.
        self.is_staging = False  # True while definitions are being written for a staged schema.

    def for_database(self, scope: int) -> "Buffer":
        """Return the same snapshot of another database, before anything is written.

        What was read stays read; but what the schema of this one says matters to nobody there.
        """
        assert not self.own, "a query writes in one database"
        self._points.discard(keys.schema_prefix(self.scope))
        return Buffer(self.reader, scope, self.ts, (self._points, self._spans, self.valid_before))

    def current(self, prefix: bytes) -> Version | None:
        """Return what stands for `prefix` now, deletions and expired versions included."""
        own = self.own.get(prefix)
        if own is not None:
            return Version(prefix, None, own.raw)
        self._points.add(prefix)
        return mvcc.newest(self.reader, prefix, self.ts)

    def visible(self, prefix: bytes) -> Version | None:
        """Return the version that the query sees."""
        found = self.current(prefix)
        return found if found is not None and self._check_visible(found) else None

    def live(self, start: bytes, end: bytes, *, reverse: bool = False) -> Iterator[Version]:
        """Yield the versions that the query sees in [start, end).

        An own entry whose key holds the time of its transaction stands at a provisional place: what
        comes before its real one is not known yet. Who has seen one depends on the whole range.
        """
        if start >= end:
            return
        span = _Span(end, end) if reverse else _Span(start, start)
        self._spans.append(span)
        covers_whole_range = False
        for found in self._merged(start, end, reverse=reverse):
            if covers_whole_range or self._is_provisional(found):
                span.start, span.end, covers_whole_range = start, end, True
            elif reverse:
                span.start = found.prefix
            else:
                span.end = keys.after(found.prefix)
            if self._check_visible(found):
                yield found
        span.start, span.end = start, end

    def record_range_read(self, start: bytes, end: bytes) -> None:
        """Remember [start, end) as read; somebody else reads it."""
        if start < end:
            self._spans.append(_Span(start, end))

    def is_never_written(self, start: bytes, end: bytes) -> bool:
        """Return whether no version at all, however old, lies in [start, end)."""
        if self.reader.first(start, end) is not None:
            return False  # needs no record: what was written once stays written
        self._spans.append(_Span(start, end))
        return not self._own_between(start, end)

    def write(self, entries: Iterable[tuple[bytes, Entry]]) -> None:
        """Put own versions; refuses, as `invalid_request`, more than 16 MiB in the log."""
        for prefix, entry in entries:
            before = self.own.get(prefix)
            if before is not None:
                self.bytes_written -= len(prefix) + len(before.raw)
            elif self._order is not None:
                self._order.add(prefix)
            self.bytes_written += len(prefix) + len(entry.raw)
            self.own[prefix] = entry
        logged = self.bytes_written + PAIR_BYTES * len(self.own)
        if logged > TRANSACTION_BYTES_MAX:
            raise QueryError(
                "invalid_request",
                f"Transaction exceeded limit: got {logged} bytes, "
                f"limit {TRANSACTION_BYTES_MAX} bytes",
            )

    def discard_writes(self, prefixes: Iterable[bytes]) -> None:
        """Forget own versions."""
        for prefix in prefixes:
            self.bytes_written -= len(prefix) + len(self.own.pop(prefix).raw)
            if self._order is not None:
                self._order.remove(prefix)

    def reads(self) -> ReadSet:
        """Return what was read so far, also by scans that are not finished."""
        if not self._spans:
            return ReadSet(frozenset(self._points))
        ranges = tuple([(span.start, span.end) for span in self._spans if span.start < span.end])
        return ReadSet(frozenset(self._points), ranges)

    def _is_provisional(self, found: Version) -> bool:
        own = self.own.get(found.prefix) if found.ts is None else None
        return own is not None and own.deferred is not None

    def _merged(self, start: bytes, end: bytes, *, reverse: bool) -> Iterator[Version]:
        stored = mvcc.scan_newest(self.reader, start, end, self.ts, reverse=reverse)
        own = self._own_between(start, end)
        if not own:
            return stored
        if reverse:
            own.reverse()
        own_versions = [Version(prefix, None, self.own[prefix].raw) for prefix in own]
        return _merge(stored, own_versions, reverse=reverse)

    def _own_between(self, start: bytes, end: bytes) -> list[bytes]:
        if not self.own:
            return []
        if self._order is None:
            self._order = SortedList(self.own)
        return list(self._order.irange(start, end, (True, False)))

    def _check_visible(self, found: Version) -> bool:
        ttl = mvcc.decode_ttl(found.raw)
        if ttl is None:
            return found.raw != mvcc.DELETED
        if not found.live_at(self.ts):
            return False
        until = -(-ttl.nanos // 1000)
        self.valid_before = min(until, self.valid_before or until)
        return True


def _merge(
    stored: Iterator[Version], own: Sequence[Version], *, reverse: bool
) -> Iterator[Version]:
    """Yield both in order; of one prefix the own version only."""
    remaining = iter(own)
    own_version = next(remaining, None)
    for found in stored:
        while own_version is not None and (
            own_version.prefix > found.prefix if reverse else own_version.prefix < found.prefix
        ):
            yield own_version
            own_version = next(remaining, None)
        if own_version is not None and own_version.prefix == found.prefix:
            yield own_version
            own_version = next(remaining, None)
        else:
            yield found
    if own_version is not None:
        yield from chain((own_version,), remaining)
