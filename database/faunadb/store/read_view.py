"""The reads of one query in one database: the reading part of the FQL `View`.

A read sees the snapshot with the query's own writes on top. A historical read (`at`) sees only
stored versions. Every read passes through a `Buffer`, which records it in the read set.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from types import NoneType
from typing import Any

from faunadb.model.schema import (
    Bound,
    CollectionDefinition,
    Document,
    IndexDefinition,
    IndexEntry,
    LookupRange,
    Schema,
    SystemCollection,
    are_all_null,
)
from faunadb.model.text_query import TextQuery
from faunadb.model.values import Time, TransactionTime, Value, resolved
from faunadb.store.cache_ports import CachedCollection, CacheSource
from faunadb.store.documents import DecodedVersions
from faunadb.store.horizon import HISTORY_MIN_US, check_readable, collection_horizon, system_horizon
from faunadb.store.indexes.commit_time import FieldEvaluator
from faunadb.store.indexes.entries import IndexContext, check_current, compute_entries
from faunadb.store.indexes.history import historical_entries, history_unavailable
from faunadb.store.indexes.text_search import TextSearch
from faunadb.store.indexes.totals import decode_total
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import Block, take_block
from faunadb.store.keyspace.mvcc import COMPRESSED, Pair
from faunadb.store.keyspace.ranges import (
    UNTRUNCATED_BYTES_MAX,
    collection_range,
    in_order,
    index_range,
    resolved_bound,
)
from faunadb.store.meter import meter_of
from faunadb.store.probe import IndexProbe, full_position
from faunadb.store.row_blocks import DocumentLookup, EntryBlock
from faunadb.store.rows import DocumentRows, EntrySpan, IndexRows
from faunadb.store.writes.buffer import Buffer
from faunadb.store.writes.constraints import equal_heads, terms_to_look_up
from faunadb.store.writes.effects import ReadSet

LOOKUPS_BYTES_MAX = 256 * 1024  # Of the covered values that one call of `lookups` returns.
ComputeFactory = Callable[[Schema], FieldEvaluator]
Ordered = Callable[[Iterable[Pair]], Iterator[Pair]]  # It sorts the entries with truncated keys.
_TYPES_WITH_PENDING_TIMES = frozenset({TransactionTime, dict, list})


class ReadView:
    """The documents and indexes of the database and the snapshot of `buffer`.

    - `computer` returns the evaluator of indexed computed fields for a schema.
    - `complete_through_us` is the time up to which the buffer's reader contains every transaction.
      Data at a later time can still change.

    The owner of a view of the applied state may set `cache`. `ancestors` name the tenant for it.
    """

    cache: CacheSource | None = None
    ancestors: tuple[Document, ...] = ()

    def __init__(
        self, buffer: Buffer, schema: Schema, computer: ComputeFactory, complete_through_us: int
    ) -> None:
        self._buffer = buffer
        self.schema = schema
        self.reader = buffer.reader  # Reads through it bypass the buffered writes and the read set.
        self.snapshot_ts = buffer.ts
        self.found_dead = buffer.found_dead  # Shared with the views of other databases.
        self.bytes_read = 0  # The uncompressed size of the versions returned so far.
        self.past_reads: dict[int, int] = {}  # See `View.past_reads`.
        self.cached_reads: dict[str, int] = {}  # The documents from `cache`, by collection.
        self._meter = meter_of(buffer.reader)
        self._decoded = DecodedVersions(self._meter)
        self._computer = computer
        self._complete_through_us = complete_through_us

    @property
    def before_writes_us(self) -> int:
        """A time that has the data of the snapshot, even after this query has committed writes.

        Only a query that cannot commit, as on a standby, shares its time with another transaction.
        """
        ts = self.snapshot_ts
        return ts if self._complete_through_us >= ts else ts - 1

    def reads(self) -> ReadSet:
        """Return the read set so far, including the consumed part of unfinished scans."""
        return self._buffer.reads()

    def collections_read(self) -> dict[int, bool]:
        """Return the user collections whose documents or indexes are in the read set so far.

        The value is True if the only read was that of one document by its ID.
        """
        reads = self.reads()
        points = _count_by_owner(reads.points)
        scans = _count_by_owner(start for start, _ in reads.ranges)
        found = {}
        for coll in self.schema.collections.values():
            owners = (coll.id, *(index.id for index in coll.backing_indexes))
            if count := sum(points[owner] + scans[owner] for owner in owners):
                found[coll.id] = count == points[coll.id] == 1
        return found

    def has_read_changes(self, since_us: int) -> bool:
        """Return whether a document or an index entry in the read set may differ at `since_us`.

        Tokens do not count, because the read set has that of the caller, which may be a new one.
        """
        if since_us < self.snapshot_ts - HISTORY_MIN_US:
            return True  # A deletion may have left no trace.
        reads = self.reads()
        spans = [*reads.ranges, *[(point, keys.after(point)) for point in reads.points]]
        return any(
            keys.key_ts(key) > since_us
            for start, end in spans
            if start[:1] in (keys.DOCUMENTS, keys.INDEXES) and start < end
            if keys.key_owner(start)[1] != SystemCollection.TOKEN
            for key, _ in self.reader.scan(start, end)
        )

    @property
    def valid_before(self) -> int | None:
        """The earliest TTL among the versions read, in microseconds, or None if none has one."""
        return self._buffer.valid_before

    def get(self, coll: int, doc_id: int, *, at: int | None = None) -> Document | None:
        """Return a document, or None if it is missing, deleted or expired."""
        prefix = keys.document_prefix(self.schema.scope, coll, doc_id)
        past = None if at is None else self._historical_ts(at, coll)
        if past is None:
            found = self._buffer.visible(prefix)
        else:
            self._record_historical_read(past, prefix, keys.after(prefix))
            found = mvcc.newest(self._buffer.reader, prefix, past)
            found = found if found is not None and found.live_at(past) else None
        if found is None:
            return None
        raw = found.raw
        self.bytes_read += len(raw) if raw[0] < COMPRESSED else mvcc.uncompressed_bytes(raw)
        return self._decoded.document(found, self.schema.collections.get(coll))

    def documents(self, coll: int, *, at: int | None) -> DocumentLookup:
        """Return a reader of many documents of a user collection by their IDs."""
        past = None if at is None else self._historical_ts(at, coll)
        is_recorded = past is None or self._is_recorded(past)
        definition = self.schema.collections[coll]
        cached = partial(self._cached, definition, past) if self.has_cache else None
        return DocumentLookup(self._buffer, definition, self, past, cached, is_recorded=is_recorded)

    @property
    def has_cache(self) -> bool:
        """Whether a read may now use the column cache."""
        return self.cache is not None and not self._buffer.own

    def _cached(self, coll: CollectionDefinition, past: int | None) -> CachedCollection:
        assert self.cache is not None
        return self.cache.collection(self, self._buffer, coll, past)

    def _cached_blocks(
        self, coll: CollectionDefinition, past: int | None, bounds: tuple[bytes, bytes], *args: Any
    ) -> Iterator[Any]:
        return self._cached(coll, past).blocks(bounds, *args)

    def is_empty(self, coll: int) -> bool:
        """Return True if the collection has no stored version, not even a deleted or old one."""
        start = keys.collection_prefix(self.schema.scope, coll)
        return self._buffer.is_never_written(start, keys.successor(start))

    def scan(
        self,
        coll: int,
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
    ) -> Iterator[Document]:
        """Yield the documents of a collection in ID order. Only the `id` of a bound is used."""
        rows = self.rows(coll, lower=lower, upper=upper, reverse=reverse, at=at)
        for _, row in rows:
            yield rows.document(row)

    def rows(
        self,
        coll: int,
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
    ) -> DocumentRows:
        """Return the documents that `scan` yields, without decoding them."""
        start, end = collection_range(self.schema.scope, coll, lower, upper)
        past = self._historical_ts(at, coll)
        pairs = self._live(start, end, reverse=reverse, past=past)
        blocks = partial(self._buffer.live_blocks, start, end, past, reverse=reverse)
        definition = self.schema.collections.get(coll)
        cached = None
        if definition is not None and not reverse and self.has_cache:
            cached = partial(self._cached_blocks, definition, past, (start, end))
        return DocumentRows(pairs, definition, self, self._meter, blocks, cached=cached)

    def scan_index(
        self, index: IndexDefinition, coll: int, terms: Sequence[Value], *, at: int | None = None
    ) -> Iterator[IndexEntry]:
        """Yield the index entries with exactly these terms, in index order."""
        yield from self.index_rows(index, coll, terms, at=at).entries(coll)

    def scan_constraint(
        self, index: IndexDefinition, coll: CollectionDefinition, terms: Sequence[Value]
    ) -> Iterator[IndexEntry]:
        """Yield the entries of a unique constraint whose terms equal these, as 1 equals 1.0."""
        terms = [resolved(term, Time.from_micros(self._buffer.ts)) for term in terms]
        for equal in terms_to_look_up(self._buffer, coll, index, terms):
            yield from self.scan_index(index, coll.id, equal)

    def former_holders(self, coll: CollectionDefinition, new: Document, at: int) -> Iterator[int]:
        """Yield the IDs of the documents that had the ID or a unique key of `new` at a time."""
        if self.get(coll.id, new.id, at=at) is not None:
            yield new.id
        past = self._historical_ts(at, coll.id)
        context = self._index_context(coll)
        for index in coll.constraints:
            entries = compute_entries(context, index, new) if index.is_complete_at(at) else {}
            for prefix, entry in entries.items():
                for head in equal_heads(self._buffer, coll, index, prefix, entry):
                    pairs = self._live(head, keys.successor(head), reverse=False, past=past)
                    yield from (holder.id for holder in IndexRows(pairs).entries(coll.id))

    def index_rows(
        self,
        index: IndexDefinition,
        coll: int,
        terms: Sequence[Value] | None,
        *,
        lower: Bound | None = None,
        upper: Bound | None = None,
        reverse: bool = False,
        at: int | None = None,
        charge: Callable[[], None] | None = None,
    ) -> IndexRows:
        """Return the index entries with exactly these terms, in index order or reversed.

        `charge` is called for each entry with a truncated key, which must be sorted in memory.
        If `terms` is None, return the marks of the index instead.
        """
        if terms is None:
            head = keys.marks_prefix(self.schema.scope, index.id)
            past = self._historical_ts(at, coll)
            return IndexRows(self._live(head, keys.successor(head), reverse=False, past=past))
        assert len(terms) == len(index.terms)
        check_current(index)
        kinds = set(map(type, terms))
        if NoneType in kinds and are_all_null(terms):
            return IndexRows(iter(()))
        if not _TYPES_WITH_PENDING_TIMES.isdisjoint(kinds):
            terms = [resolved(term, Time.from_micros(self._buffer.ts)) for term in terms]
        head = keys.terms_prefix(self.schema.scope, index.id, terms)
        bounds = index_range(
            head, index, lower and self._bound(lower), upper and self._bound(upper)
        )
        past = None if at is None else self._historical_ts(at, coll)
        if past is None and self.snapshot_ts < index.since_us:
            past = self.snapshot_ts  # The view of an event has a later schema than its snapshot.
        ordered: Ordered = iter
        if index.values:  # Otherwise no key is truncated.
            position = partial(full_position, index, self._buffer.ts, self._meter, charge)
            ordered = partial(
                in_order,
                bounds=bounds,
                full_position=position,
                head_bytes=len(head),
                reverse=reverse,
            )
        if past is None or past >= index.since_us:
            return self._entries(
                past, bounds.start, bounds.end, len(head), ordered, reverse=reverse
            )
        self._record_historical_read(past, bounds.start, bounds.end)
        context = self._index_context(self.schema.collections[coll], past)
        computed = historical_entries(self._buffer.reader, context, index, bounds.start, bounds.end)
        return IndexRows(ordered(map(self._counted, reversed(computed) if reverse else computed)))

    def _entries(
        self,
        past: int | None,
        start: bytes,
        end: bytes,
        head_bytes: int,
        ordered: Ordered,
        *,
        reverse: bool,
    ) -> IndexRows:
        """Return the stored entries in [start, end). Their keys share the first `head_bytes`."""

        def read(low: bytes, high: bytes) -> Iterator[Pair]:
            return ordered(map(self._counted, self._live(low, high, reverse=reverse, past=past)))

        key_bytes_max = head_bytes + UNTRUNCATED_BYTES_MAX
        span = EntrySpan(self._buffer, start, end, past, key_bytes_max, self, read, reverse)
        return IndexRows(read(start, end), span)

    def lookups(
        self,
        index: IndexDefinition,
        coll: int,
        lookups: Sequence[LookupRange],
        count: int,
        *,
        reverse: bool,
        at: int | None,
        is_whole: bool,
    ) -> tuple[EntryBlock, list[int]] | None:
        """Read the first `count` entries of each lookup. See `View.lookups`."""
        check_current(index)
        past = None if at is None else self._historical_ts(at, coll)
        kinds = {type(term) for terms, _, _ in lookups for term in terms}
        is_complete = (self.snapshot_ts if past is None else past) >= index.since_us
        if not is_complete or NoneType in kinds or not _TYPES_WITH_PENDING_TIMES.isdisjoint(kinds):
            return None
        found = Block([], [])
        sizes = []
        size_bytes = 0
        for terms, lower, upper in lookups:
            head = keys.terms_prefix(self.schema.scope, index.id, terms)
            if lower or upper:
                bounds = index_range(head, index, lower, upper)
                start, end = bounds.start, bounds.end
            else:
                start, end = keys.terms_range(head)
            if count == 1 and past is None and not reverse:
                pairs: Iterator[Pair] = filter(None, (self._buffer.first_live(start, end),))
            else:
                pairs = self._live(start, end, reverse=reverse, past=past)
            block = take_block(pairs, count, LOOKUPS_BYTES_MAX - size_bytes)
            if (size_bytes := size_bytes + sum(map(len, block.raws))) > LOOKUPS_BYTES_MAX:
                return None
            found.keys.extend(block.keys)
            found.raws.extend(block.raws)
            sizes.append(len(block.keys))
            if is_whole and sizes[-2:] == [count, count]:
                break
        if max(map(len, found.keys), default=0) > len(head) + UNTRUNCATED_BYTES_MAX:
            return None
        return EntryBlock(found, None, self, self._meter), sizes

    def totals(
        self, index: IndexDefinition, coll: int, terms: Sequence[Value], *, at: int | None
    ) -> Iterator[tuple[list[Value], list[int]]]:
        """Yield the totals with these leading terms. See `View.totals`."""
        head = keys.terms_prefix(self.schema.scope, index.id, terms)
        past = None if at is None else self._historical_ts(at, coll)
        for pair in self._live(head, keys.successor(head), reverse=False, past=past):
            yield decode_total(self._counted(pair)[1])

    def probe(
        self, index: IndexDefinition, coll: int, *, at: int | None, charge: Callable[[], None]
    ) -> IndexProbe:
        """Return the planner's reader of an index that is complete at `at`."""
        past = self._historical_ts(at, coll)

        def scan(start: bytes, end: bytes, *, reverse: bool = False) -> Iterator[Pair]:
            return map(self._counted, self._live(start, end, reverse=reverse, past=past))

        def first(start: bytes, end: bytes) -> Pair | None:
            if past is not None:
                return next(scan(start, end), None)
            pair = self._buffer.first_live(start, end)
            return pair and self._counted(pair)

        def count(start: bytes, end: bytes, limit: int) -> int:
            return len(self._buffer.first_pairs(start, end, past, limit, is_recorded=False).keys)

        context = self._index_context(self.schema.collections[coll], past)
        entries = partial(self._entries, past)
        record = self._buffer.record_range_read
        return IndexProbe(
            context, index, scan, first, charge, count=count, record=record, entries=entries
        )

    def search(
        self,
        index: IndexDefinition,
        coll: int,
        query: TextQuery,
        *,
        at: int | None,
        charge: Callable[[int], None],
        records_counts: bool,
    ) -> TextSearch:
        """Return a search in a text index. See `View.search`."""
        check_current(index)
        past = self._historical_ts(at, coll)
        if (self._buffer.ts if past is None else past) < index.since_us:
            raise history_unavailable(self.schema.collections[coll], index)

        def scan(start: bytes, end: bytes) -> Iterator[Pair]:
            return map(self._counted, self._live(start, end, reverse=False, past=past))

        def count(start: bytes, end: bytes, limit: int) -> int:
            block = self._buffer.first_pairs(start, end, past, limit, is_recorded=records_counts)
            found = block.keys
            self.bytes_read += sum(map(len, found)) - keys.SUFFIX_BYTES * len(found)
            return len(found)

        def get(key: bytes) -> bytes | None:
            if past is not None:
                return next((raw for _, raw in scan(key, keys.after(key))), None)
            if (found := self._buffer.visible(key)) is None:
                return None
            self.bytes_read += len(found.raw)
            self._meter.charge_decoding(found.raw)
            return found.raw

        numbers = self.schema.scope, index.id
        return TextSearch(numbers, query, scan=scan, count=count, get=get, charge=charge)

    def _bound(self, bound: Bound) -> Bound | None:
        """Charge for the sort key of a bound, and resolve its pending times."""
        self._meter.charge_sorting(bound.values)
        return resolved_bound(bound, Time.from_micros(self._buffer.ts))

    def _counted(self, entry: Pair) -> Pair:
        """Count an index entry as read, and return it."""
        key, raw = entry
        self.bytes_read += len(key) - keys.SUFFIX_BYTES + len(raw)
        self._meter.charge_decoding(raw)
        return entry

    def _live(self, start: bytes, end: bytes, *, reverse: bool, past: int | None) -> Iterator[Pair]:
        if past is None:
            return self._buffer.live_pairs(start, end, reverse=reverse)
        self._record_historical_read(past, start, end)
        found = mvcc.newest_pairs(self._buffer.reader, start, end, past, reverse=reverse)
        return (pair for pair in found if pair[1][0] == mvcc.LIVE or mvcc.is_live(pair[1], past))

    def _record_historical_read(self, past: int, start: bytes, end: bytes) -> None:
        if self._is_recorded(past):
            self._buffer.record_range_read(start, end)

    def _is_recorded(self, past: int) -> bool:
        """Return whether a write up to `past` may be in flight, or it stands for the snapshot."""
        return past > self._complete_through_us or past == self.snapshot_ts - 1

    def _historical_ts(self, at: int | None, coll: int) -> int | None:
        """Return `at` if it is a readable past time, or None for a read of the current snapshot."""
        now = self._buffer.ts
        if at is None or at == now:
            return None
        assert at < now, "cannot read at a future timestamp"
        definition = self.schema.collections.get(coll)
        check_readable(
            at,
            system_horizon(coll, now)
            if definition is None
            else collection_horizon(definition, now),
        )
        self.past_reads[coll] = min(at, self.past_reads.get(coll, at))
        return at

    def _index_context(self, coll: CollectionDefinition, past: int | None = None) -> IndexContext:
        """Return the context for the index entries of the time `past`, or of the snapshot."""
        ts = self.snapshot_ts if past is None else past
        return IndexContext(self.schema.scope, coll, self._compute, ts, self._meter)

    def _compute(
        self, coll: CollectionDefinition, name: str, document: Document, now_us: int
    ) -> Value:
        return self._computer(self.schema).compute(coll, name, document, now_us)


def _count_by_owner(found: Iterable[bytes]) -> Counter[int]:
    """Count the keys of documents and of index entries by the ID of their collection or index."""
    owned = (key for key in found if key[:1] in (keys.DOCUMENTS, keys.INDEXES))
    return Counter(keys.key_owner(key)[1] for key in owned)
