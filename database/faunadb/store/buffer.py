"""The write buffer and read set of one query, layered over a snapshot.

Invariants:
- Every read is recorded, including lookups that find nothing.
- A recorded range grows as its scan is consumed, so an unfinished scan depends only on the keys
  that it has returned.
- A scan sees the buffered writes from before it began. A query can therefore modify the set that it
  is iterating over.

Note: a buffered version has no timestamp yet, so its `ts` is None.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from sortedcontainers import SortedList

from faunadb.errors import QueryError
from faunadb.store.dead_ranges import DeadRanges, Range
from faunadb.store.effects import ReadSet
from faunadb.store.index_entries import Entry
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.keyspace.ports import Reader

TRANSACTION_BYTES_MAX = 16 * 1024 * 1024
PAIR_BYTES = 17  # Log overhead per key-value pair: the timestamp and three length fields.
DEAD_RUN_KEYS_MIN = 32  # A shorter run of dead versions is not worth remembering.
DEAD_RUNS_MAX = 64  # Per query.


class _Span:
    """The [start, end) range that a scan has consumed so far."""

    __slots__ = ("end", "start")

    def __init__(self, start: bytes, end: bytes) -> None:
        self.start, self.end = start, end


ReadState = tuple[set[bytes], list[_Span], int | None]  # Points, ranges and the earliest TTL.


class Buffer:
    """One query's reads and writes in the database `scope`, at the snapshot `ts` (microseconds).

    Scans skip the ranges in `known_dead`, and add the long dead runs they visit to `found_dead`.
    """

    def __init__(
        self,
        reader: Reader,
        scope: int,
        ts: int,
        read_state: ReadState | None = None,
        known_dead: DeadRanges | None = None,
    ) -> None:
        self._known_dead = known_dead
        self.found_dead: list[Range] = []
        self.reader = reader
        self.scope = scope
        self.ts = ts
        self.own: dict[bytes, Entry] = {}  # Buffered writes by prefix, in write order.
        self._points, self._spans, self.valid_before = read_state or (set(), [], None)
        self._points.add(keys.schema_prefix(scope))
        # The sorted keys of `own`, built by the first scan that needs them.
        self._order: SortedList[bytes] | None = None
        self.bytes_written = 0
        self.schema_changed = False  # True if the transaction must create a new schema version.
        self.is_audited = False  # True if a definition or key has been written.
        self.schema_growth_bytes = 0  # The change that the writes make to `Schema.size_bytes`.
        self.is_staging = False  # True while definitions are being written for a staged schema.

    def for_database(self, scope: int) -> "Buffer":
        """Return a buffer for another database at the same snapshot, before any write.

        The read set carries over, except for the dependency on this database's schema version.
        """
        assert not self.own, "a query can write to only one database"
        self._points.discard(keys.schema_prefix(self.scope))
        read_state = self._points, self._spans, self.valid_before
        return Buffer(self.reader, scope, self.ts, read_state, self._known_dead)

    def current(self, prefix: bytes) -> Version | None:
        """Return the latest version of `prefix`, even if it is a deletion or has expired."""
        own = self.own.get(prefix)
        if own is not None:
            return Version(prefix, None, own.raw)
        self._points.add(prefix)
        return mvcc.newest(self.reader, prefix, self.ts)

    def visible(self, prefix: bytes) -> Version | None:
        """Return the latest version of `prefix`, or None if it is missing, deleted or expired."""
        found = self.current(prefix)
        return found if found is not None and self._check_visible(found) else None

    def live(self, start: bytes, end: bytes, *, reverse: bool = False) -> Iterator[Version]:
        """Yield the visible versions in [start, end) and record the range as it is consumed.

        A buffered index entry whose key depends on the transaction's timestamp has only a
        provisional position. A scan that reaches such an entry depends on the whole range, because
        it is not known which keys will precede the final position.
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
        """Add [start, end) to the read set, for a read that bypasses this buffer."""
        if start < end:
            self._spans.append(_Span(start, end))

    def is_never_written(self, start: bytes, end: bytes) -> bool:
        """Return True if [start, end) contains no version of any age, stored or buffered."""
        if self.reader.first(start, end) is not None:
            return False  # No later write can change this result, so it is not recorded.
        self._spans.append(_Span(start, end))
        return not self._own_between(start, end)

    def write(self, entries: Iterable[tuple[bytes, Entry]]) -> None:
        """Buffer versions by prefix. Raises `invalid_request` if the transaction exceeds 16 MiB."""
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
        """Remove the buffered writes of `prefixes`."""
        for prefix in prefixes:
            self.bytes_written -= len(prefix) + len(self.own.pop(prefix).raw)
            if self._order is not None:
                self._order.remove(prefix)

    def reads(self) -> ReadSet:
        """Return the read set so far, including the consumed part of unfinished scans."""
        if not self._spans:
            return ReadSet(frozenset(self._points))
        ranges = [(span.start, span.end) for span in self._spans if span.start < span.end]
        ranges.sort()  # in the worker, so that validation need not sort on the event loop
        return ReadSet(frozenset(self._points), tuple(ranges))

    def _is_provisional(self, found: Version) -> bool:
        own = self.own.get(found.prefix) if found.ts is None else None
        return own is not None and own.deferred is not None

    def _merged(self, start: bytes, end: bytes, *, reverse: bool) -> Iterator[Version]:
        stored = self._stored_live(start, end, reverse=reverse)
        own = self._own_between(start, end)
        if not own:
            return stored
        if reverse:
            own.reverse()
        own_versions = [Version(prefix, None, self.own[prefix].raw) for prefix in own]
        return _merge(stored, own_versions, reverse=reverse)

    def _stored_live(self, start: bytes, end: bytes, *, reverse: bool) -> Iterator[Version]:
        """Yield the stored versions in [start, end) that are live in the snapshot."""
        ts, known = self.ts, self._known_dead
        gaps = known.gaps(start, end) if known else [(start, end)]
        last_live, last_dead, dead_count = b"", b"", 0

        def end_run() -> None:
            if dead_count < DEAD_RUN_KEYS_MIN or len(self.found_dead) >= DEAD_RUNS_MAX:
                return
            if reverse:
                self.found_dead.append((last_dead, last_live or end))
            else:
                low = keys.after(last_live) if last_live else start
                self.found_dead.append((low, keys.after(last_dead)))

        for low, high in reversed(gaps) if reverse else gaps:
            for found in mvcc.scan_newest(self.reader, low, high, ts, reverse=reverse):
                if mvcc.is_live(found.raw, ts):
                    if dead_count:
                        end_run()
                    last_live, dead_count = found.prefix, 0
                    yield found
                else:
                    last_dead, dead_count = found.prefix, dead_count + 1
        end_run()

    def _own_between(self, start: bytes, end: bytes) -> list[bytes]:
        if not self.own:
            return []
        if self._order is None:
            self._order = SortedList(self.own)
        return list(self._order.irange(start, end, (True, False)))

    def _check_visible(self, found: Version) -> bool:
        """Return True if the version is visible, and lower `valid_before` to its TTL if so."""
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
    """Merge two sorted sequences. A buffered version hides a stored one with the same prefix."""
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
