"""The write buffer and read set of one query, layered over a snapshot.

Invariants:
- Every read is recorded, including lookups that find nothing. The exceptions are the counts with
  which a text search estimates the rarity of a word, and the planner a size (`first_pairs`).
- A recorded range grows as its scan is consumed, so an unfinished scan depends only on the keys
  that it has returned.
- A scan sees the buffered writes from before it began. A query can therefore modify the set that it
  is iterating over.

Note: a buffered version has no timestamp yet, so its `ts` is None.
"""

import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import chain, compress

import msgspec
from sortedcontainers import SortedList

from faunadb.errors import QueryError
from faunadb.store.indexes.entries import Entry
from faunadb.store.indexes.totals import incremented
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import (
    Block,
    BlockReader,
    LiveBlock,
    LiveBlocks,
    growing_blocks,
    live_block,
    newest_blocks,
    prefix_of,
    take_block,
)
from faunadb.store.keyspace.mvcc import BUFFERED, NO_TTL, Pair, Version
from faunadb.store.keyspace.ports import Reader
from faunadb.store.writes.dead_ranges import DeadRanges, Range
from faunadb.store.writes.effects import ReadSet
from faunadb.store.writes.saved_view import SavedView

TRANSACTION_BYTES_MAX = 16 * 1024 * 1024
PAIR_BYTES = 17  # Log overhead per key-value pair: the timestamp and three length fields.
FOUND_BYTES_MAX = 16 * 1024  # The stored versions that a query keeps, besides the last one.
DEAD_RUN_KEYS_MIN = 32  # A shorter run of dead versions is not worth remembering.
DEAD_RUNS_MAX = 64  # Per query.
_FIRST_BLOCK_KEYS_MAX = 128
_REVERSE_BLOCK_BYTES = 16 * 1024  # Such a block is filled pair by pair, so its size gains little.
_DEFERRED_HINT = (
    "An index entry that contains `ts` or `TransactionTime()` is completed during the commit. It "
    "counts more if it is long, above all if the time is a term or is inside an array or an object."
)
_PENDING_HINT = (
    "An index entry that depends on `TransactionTime()` is computed during the commit. It counts "
    "8 KiB for each computed field, and 16 times the size of the values that it needs."
)
_HINTS = _PENDING_HINT, _DEFERRED_HINT


class TransactionTooLarge(QueryError):
    """The buffered writes exceed `TRANSACTION_BYTES_MAX`."""


class _Span:
    """A scan of [start, end), and the key of the `last` version that it has returned.

    `last` is empty before the first version, and None once the query depends on the whole range.
    `provisional` holds the prefixes in the range whose final position is not known yet.
    """

    __slots__ = ("end", "last", "provisional", "reverse", "start")

    def __init__(self, start: bytes, end: bytes, *, reverse: bool = False) -> None:
        self.start = start
        self.end = end
        self.reverse = reverse
        self.last: bytes | None = None
        self.provisional: Sequence[bytes] = ()

    def consumed(self) -> Range:
        """Return the range on which the scan's results so far depend."""
        if self.last is None:
            return self.start, self.end
        if not self.last:
            return self.start, self.start
        prefix = self.last[: -keys.SUFFIX_BYTES]
        low, high = (prefix, self.end) if self.reverse else (self.start, keys.after(prefix))
        if any(low <= entry < high for entry in self.provisional):
            return self.start, self.end
        return low, high


class SavedWrites(msgspec.Struct):
    """The fields of a `Buffer` that its reads use, as they were earlier in the query."""

    own: dict[bytes, Entry]
    growth_bytes: int
    order: SortedList[bytes] | None = None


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
        self._later_points: list[Iterable[bytes]] = []  # Most queries never need their read set.
        # The sorted keys of `own`, built by the first scan that needs them.
        self._order: SortedList[bytes] | None = None
        # The beginnings of all keys that `own` has had, built by the first `lacks_terms`.
        self._heads: set[bytes] | None = None
        self._unused: Range = b"", b""  # Prefixes that are known to have no stored version.
        # A query reads its documents again after each write, and the snapshot does not change.
        self._found: dict[bytes, Version] = {}
        self._found_bytes = 0
        self.bytes_written = 0
        self.schema_changed = False  # True if the transaction must create a new schema version.
        self.growth_bytes = 0  # The sum for the entries of `own`. It is 0 without increments.
        self.reserved_bytes = 0  # Of the size limit, for what is not in `own`.
        self.deferred_bytes = 0  # Of the size limit, for the deferred keys in `own`.
        self.is_audited = False  # True if a definition or secret has been written.
        self.schema_growth_bytes = 0  # The change that the writes make to `Schema.size_bytes`.
        self.is_staging = False  # True while definitions are being written for a staged schema.

    def for_database(self, scope: int) -> Buffer:
        """Return a buffer for another database at the same snapshot, before any write.

        The read set carries over, except for the dependency on this database's schema version.
        """
        assert not self.own, "a query can write to only one database"
        self._points.discard(keys.schema_prefix(self.scope))
        return self.sharing_reads(scope)

    def sharing_reads(self, scope: int) -> Buffer:
        """Return a buffer for another database that records its reads in this read set."""
        read_state = self._points, self._spans, self.valid_before
        buffer = Buffer(self.reader, scope, self.ts, read_state, self._known_dead)
        buffer.found_dead, buffer._later_points = self.found_dead, self._later_points
        return buffer

    def current(self, prefix: bytes) -> Version | None:
        """Return the latest version of `prefix`, even if it is a deletion or has expired."""
        own = self.own.get(prefix)
        if own is not None:
            return Version(prefix, None, own.raw)
        self._points.add(prefix)
        found = self._found.get(prefix)
        if found is None and (found := mvcc.newest(self.reader, prefix, self.ts)) is not None:
            if self._found_bytes > FOUND_BYTES_MAX:
                self._found = {}
                self._found_bytes = 0
            self._found[prefix] = found
            self._found_bytes += len(prefix) + len(found.raw)
        return found

    def is_unused(self, prefix: bytes, end: bytes) -> bool:
        """Return True if `prefix` has no version, stored or buffered.

        One lookup, which stops at `end`, also answers for the prefixes up to the next stored key.
        """
        low, high = self._unused
        if not low <= prefix < high:
            found = self.reader.first(prefix, end)
            high = end if found is None else found[0][: -keys.SUFFIX_BYTES]
            self._unused = prefix, high
        self._points.add(prefix)  # Another transaction may create it.
        return prefix < high and prefix not in self.own

    def lacks_terms(self, head: bytes, end: bytes) -> bool:
        """Return True if no entry of any age begins with `head`, a `keys.terms_prefix`.

        This is much cheaper than a scan up to `end`, the successor of `head`, but False proves
        nothing.
        """
        if self._heads is None:
            self._heads = {prefix[: keys.TERMS_HEAD_BYTES] for prefix in self.own}
        if head[: keys.TERMS_HEAD_BYTES] in self._heads or self.reader.first(head, end) is not None:
            return False
        self._spans.append(_Span(head, end))
        return True

    def visible(self, prefix: bytes) -> Version | None:
        """Return the latest version of `prefix`, or None if it is missing, deleted or expired."""
        found = self.current(prefix)
        if found is None or found.raw[0] & NO_TTL or self._check_visible(found.raw):
            return found
        return None

    def live(self, start: bytes, end: bytes) -> Iterator[Version]:
        """Yield the result of `live_pairs` as versions."""
        return map(mvcc.as_version, self.live_pairs(start, end))

    def live_pairs(self, start: bytes, end: bytes, *, reverse: bool = False) -> Iterator[Pair]:
        """Yield the visible versions in [start, end) and record the range as it is consumed.

        A buffered index entry whose key depends on the transaction's timestamp has only a
        provisional position. A scan that reaches such an entry depends on the whole range, because
        it is not known which keys will precede the final position.
        """
        if start >= end:
            return
        span = _Span(start, end, reverse=reverse)
        span.last = b""
        self._spans.append(span)
        # A run of dead stored versions lies between `run_after` and `last_dead`. A buffered write
        # ends it, because it may hide a live stored version and may never commit.
        run_after = b""
        last_dead = b""
        dead_count = 0
        for pair in self._merged(span):
            key, raw = pair
            if raw[0] & NO_TTL or self._check_visible(raw):
                if dead_count:
                    self._record_dead_run(span, run_after, last_dead, dead_count)
                    dead_count = 0
                span.last = run_after = key
                yield pair
            elif key.endswith(BUFFERED):
                self._record_dead_run(span, run_after, last_dead, dead_count)
                run_after = key
                dead_count = 0
            else:
                last_dead = key
                dead_count = dead_count + 1
        if dead_count:
            self._record_dead_run(span, run_after, last_dead, dead_count)
        span.last = None

    def first_live(self, start: bytes, end: bytes) -> Pair | None:
        """Return the first result of `live_pairs`, usually with a lookup in place of a scan."""
        if start >= end or (self.own and self.own_between(start, end)):
            return next(self.live_pairs(start, end), None)
        if (pair := self.reader.first(start, end)) is None:
            self.record_range_read(start, end)
            return None
        if not pair[1][0] & NO_TTL or keys.key_ts(pair[0]) > self.ts:
            return next(self.live_pairs(start, end), None)
        self._spans.append(_Span(start, keys.after(prefix_of(pair[0]))))
        return pair

    def live_blocks(
        self, start: bytes, end: bytes, past: int | None, count: int, *, reverse: bool = False
    ) -> LiveBlocks | None:
        """Return the result of `live_pairs` in blocks, or None if it must be read pair by pair.

        With the time `past`, return the stored versions of that time, and record nothing. The first
        block has up to `count` pairs.
        """
        if past is not None:
            stored = _newest_blocks(self.reader, start, end, past, count, reverse=reverse)
            blocks = (live_block(block, past) for block in stored)
            return ((block, None) for block in blocks if block.keys)
        if self.own_between(start, end):
            return None
        return self._live_blocks(_Span(start, end, reverse=reverse), count)

    def _live_blocks(self, span: _Span, count: int) -> LiveBlocks:
        span.last = b""
        self._spans.append(span)

        def record(block: LiveBlock, first: int, last: int) -> None:
            span.last = block.keys[last - 1]
            if block.has_ttl:
                self.record_expiry(block.raws[first:last])

        # Dead runs are tracked as in `live_pairs`, but not inside a block.
        run_after = b""
        last_dead = b""
        dead_count = 0
        for newest in self._stored_blocks(span, count):
            block = live_block(newest, self.ts)
            if leading := newest.keys.index(block.keys[0]) if block.keys else len(newest):
                last_dead = newest.keys[leading - 1]
                dead_count = dead_count + leading
            if block.keys:
                self._record_dead_run(span, run_after, last_dead, dead_count)
                run_after = block.keys[-1]
                dead_count = 0
                yield block, partial(record, block)
        self._record_dead_run(span, run_after, last_dead, dead_count)
        span.last = None

    def first_pairs(
        self, start: bytes, end: bytes, past: int | None, count: int, *, is_recorded: bool = True
    ) -> Block:
        """Return the first `count` pairs of `live_blocks`. Only `is_recorded` makes them a read."""
        span_count = len(self._spans)
        valid_before = self.valid_before
        blocks = self.live_blocks(start, end, past, min(count, _FIRST_BLOCK_KEYS_MAX))
        found = Block([], [])
        if blocks is None:
            found = take_block(self.live_pairs(start, end), count, sys.maxsize)
        for block, record in blocks or ():
            taken = min(len(block.keys), count - len(found.keys))
            found.keys.extend(block.keys[:taken])
            found.raws.extend(block.raws[:taken])
            if record is not None:
                record(0, taken)
            if len(found.keys) == count:
                break
        if not is_recorded:
            del self._spans[span_count:]
            self.valid_before = valid_before
        return found

    def record_range_read(self, start: bytes, end: bytes) -> None:
        """Add [start, end) to the read set, for a read that bypasses this buffer."""
        if start < end:
            self._spans.append(_Span(start, end))

    def record_point_reads(self, prefixes: Iterable[bytes]) -> None:
        """Add `prefixes` to the read set, for lookups that bypass this buffer."""
        self._points.update(prefixes)

    def record_many_reads(self, prefixes: Iterable[bytes]) -> None:
        """Do what `record_point_reads` does, but consume `prefixes` only for `reads`."""
        self._later_points.append(prefixes)

    def record_expiry(self, raws: Iterable[bytes]) -> None:
        """Lower `valid_before` to the TTLs of live versions that were read without this buffer."""
        for raw in raws:
            self._check_visible(raw)

    def take_over_reads(self, saved: SavedView) -> None:
        """Add the reads of `saved` to the read set, as if this query had made them."""
        self._points |= saved.points
        for start, end in saved.ranges:
            self.record_range_read(start, end)
        if saved.valid_before is not None:
            self.valid_before = min(saved.valid_before, self.valid_before or saved.valid_before)

    def is_never_written(self, start: bytes, end: bytes) -> bool:
        """Return True if [start, end) contains no version of any age, stored or buffered."""
        if self.reader.first(start, end) is not None:
            return False  # No later write can change this result, so it is not recorded.
        self._spans.append(_Span(start, end))
        return not self.own_between(start, end)

    def write(self, entries: Iterable[tuple[bytes, Entry]]) -> None:
        """Buffer versions by prefix. Raises `TransactionTooLarge` after it has added them."""
        own = self.own
        size_bytes = self.bytes_written
        for prefix, entry in entries:
            if (former := own.get(prefix)) is not None:
                size_bytes -= len(prefix) + len(former.raw)
                self.deferred_bytes -= former.deferred.size_bytes if former.deferred else 0
            elif self._order is not None:
                self._order.add(prefix)
            size_bytes += len(prefix) + len(entry.raw)
            if entry.deferred is not None:
                self.deferred_bytes += entry.deferred.size_bytes
            own[prefix] = entry
            if self._heads is not None:
                self._heads.add(prefix[: keys.TERMS_HEAD_BYTES])
        self.bytes_written = size_bytes
        commit_bytes = self.reserved_bytes + self.deferred_bytes
        logged = size_bytes + PAIR_BYTES * len(own) + self.growth_bytes + commit_bytes
        if logged > TRANSACTION_BYTES_MAX:
            raise TransactionTooLarge(
                "invalid_request",
                f"Transaction exceeded limit: got {logged} bytes, "
                f"limit {TRANSACTION_BYTES_MAX} bytes. Split it into batches. The command "
                "`faunadb bulk` or `kubectl fauna bulk` does that for updates and deletes.",
                hints=tuple(compress(_HINTS, (self.reserved_bytes, self.deferred_bytes))),
            )

    def prepare_scans(self) -> None:
        """Keep the writes in order from now on, so that no later scan has to sort them at once."""
        assert not self.own
        self._order = SortedList()
        self._heads = set()

    def discard_writes(self, prefixes: Iterable[bytes]) -> None:
        """Remove the buffered writes of `prefixes`."""
        for prefix in prefixes:
            entry = self.own.pop(prefix)
            self.bytes_written -= len(prefix) + len(entry.raw)
            self.growth_bytes -= entry.growth_bytes
            self.deferred_bytes -= entry.deferred.size_bytes if entry.deferred else 0
            if self._order is not None:
                self._order.remove(prefix)

    def clear_writes(self) -> None:
        """Remove all buffered writes, and what is recorded about them."""
        self.discard_writes([*self.own])
        self.schema_changed = self.is_audited = False
        self.growth_bytes = self.reserved_bytes = self.schema_growth_bytes = 0

    @contextmanager
    def rewound(self, saved: SavedWrites) -> Iterator[None]:
        """Replace the buffered writes with `saved` inside the `with` block, which only reads."""
        present = self.own, self.growth_bytes, self._order
        self.own, self.growth_bytes, self._order = saved.own, saved.growth_bytes, saved.order
        try:
            yield
        finally:
            saved.order = self._order
            self.own, self.growth_bytes, self._order = present

    def reads(self) -> ReadSet:
        """Return the read set so far, including the consumed part of unfinished scans."""
        while self._later_points:
            self._points.update(self._later_points.pop())
        if not self._spans:
            return ReadSet(frozenset(self._points))
        ranges = [(low, high) for low, high in map(_Span.consumed, self._spans) if low < high]
        ranges.sort()  # in the worker, so that validation need not sort on the event loop
        return ReadSet(frozenset(self._points), tuple(ranges))

    def _stored_blocks(self, span: _Span, count: int) -> Iterator[Block]:
        """Yield the newest versions outside the known dead ranges."""
        known = self._known_dead
        gaps = known.gaps(span.start, span.end) if known else [(span.start, span.end)]
        for low, high in reversed(gaps) if span.reverse else gaps:
            yield from _newest_blocks(self.reader, low, high, self.ts, count, reverse=span.reverse)

    def _merged(self, span: _Span) -> Iterator[Pair]:
        """Return the newest stored or buffered version of each prefix, even if it is dead."""
        start = span.start
        end = span.end
        reverse = span.reverse
        known = self._known_dead
        if not reverse and isinstance(self.reader, BlockReader):
            blocks = self._stored_blocks(span, 1)
            stored: Iterator[Pair] = chain.from_iterable(map(_without_long_dead_run, blocks))
        elif known:
            gaps = known.gaps(start, end)
            stored = chain.from_iterable(
                mvcc.newest_pairs(self.reader, low, high, self.ts, reverse=reverse)
                for low, high in (reversed(gaps) if reverse else gaps)
            )
        else:
            stored = mvcc.newest_pairs(self.reader, start, end, self.ts, reverse=reverse)
        own = self.own_between(start, end)
        if not own:
            return stored
        if reverse:
            own.reverse()
        # If the scan reaches any provisional entry, it has reached the first one.
        span.provisional = [prefix for prefix in own if self.own[prefix].deferred is not None][:1]
        buffered = [(prefix + BUFFERED, self.own[prefix].raw) for prefix in own]
        if self.growth_bytes:
            buffered = [(key, self._own_version(key[: -keys.SUFFIX_BYTES])) for key, _ in buffered]
        return _merge(stored, buffered, reverse=reverse)

    def _own_version(self, prefix: bytes) -> bytes:
        """Return a buffered version, or the total that results from a buffered increment."""
        entry = self.own[prefix]
        total = mvcc.newest(self.reader, prefix, self.ts) if entry.growth_bytes else None
        return entry.raw if total is None or total.deleted else incremented(total.raw, entry.raw)

    def _record_dead_run(self, span: _Span, after: bytes, last: bytes, count: int) -> None:
        """Add the dead versions that follow the key `after`, up to `last`, to `found_dead`."""
        if count < DEAD_RUN_KEYS_MIN or len(self.found_dead) >= DEAD_RUNS_MAX:
            return
        after = after[: -keys.SUFFIX_BYTES]
        last = last[: -keys.SUFFIX_BYTES]
        if span.reverse:
            self.found_dead.append((last, after or span.end))
        else:
            self.found_dead.append((keys.after(after) if after else span.start, keys.after(last)))

    def own_between(self, start: bytes, end: bytes) -> list[bytes]:
        """Return the prefixes of the buffered writes in [start, end), in key order."""
        if not self.own:
            return []
        if self._order is None:
            self._order = SortedList(self.own)
        return list(self._order.irange(start, end, (True, False)))

    def _check_visible(self, raw: bytes) -> bool:
        """Return True if the version is visible, and lower `valid_before` to its TTL if so."""
        until = mvcc.expiry_us(raw)
        if until is None:
            return raw != mvcc.DELETED
        if until <= self.ts:
            return False
        if self.valid_before is None or until < self.valid_before:
            self.valid_before = min(until, keys.TS_MAX)  # A worker encodes it in 64 bits.
        return True


def _newest_blocks(
    reader: Reader, start: bytes, end: bytes, ts: int, count: int, *, reverse: bool
) -> Iterator[Block]:
    if not reverse:
        return newest_blocks(reader, start, end, ts, count)
    pairs = mvcc.newest_pairs(reader, start, end, ts, reverse=True)
    return growing_blocks(pairs, count, _REVERSE_BLOCK_BYTES)


def _without_long_dead_run(block: Block) -> Block:
    """Shorten a block of deletions to the pairs that `live_pairs` needs to record a dead run."""
    if len(block.keys) > DEAD_RUN_KEYS_MIN and all(map(mvcc.DELETED.__eq__, block.raws)):
        return Block(block.keys[-DEAD_RUN_KEYS_MIN:], block.raws[-DEAD_RUN_KEYS_MIN:])
    return block


def _merge(stored: Iterator[Pair], own: Sequence[Pair], *, reverse: bool) -> Iterator[Pair]:
    """Merge two sorted sequences. A buffered version hides a stored one with the same prefix."""
    remaining = iter(own)
    buffered = next(remaining, None)
    for pair in stored:
        if buffered is None:
            yield pair
            continue
        key = pair[0][: -keys.SUFFIX_BYTES] + BUFFERED
        while buffered is not None and (buffered[0] > key if reverse else buffered[0] < key):
            yield buffered
            buffered = next(remaining, None)
        if buffered is not None and buffered[0] == key:
            yield buffered
            buffered = next(remaining, None)
        else:
            yield pair
    if buffered is not None:
        yield from chain((buffered,), remaining)
