"""The use of the column cache by one query, which also fills it and brings it up to date.

That work is exempt from the query's limits on the event loop (`Meter.caching`). The query would
otherwise start again in a worker, which has no cache.

A large read gets segments even where the cache lacks them or has no room. Such a segment serves
only that read, so a miss costs no more than reading its documents.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import nullcontext
from itertools import chain, repeat
from typing import cast

import numpy as np

from faunadb.model.arrays.fields import FieldArray, Omitted, Pooled, identical_rows
from faunadb.model.arrays.packed import CHUNK_BYTES
from faunadb.model.arrays.scalars import Array, Scalars
from faunadb.model.schema import CollectionDefinition, Document
from faunadb.model.value_codec import decode_value
from faunadb.model.values import LONG_MAX, Value
from faunadb.store.cache_ports import ROW_BYTES, CachingView, Run
from faunadb.store.columns import segments
from faunadb.store.columns.cache import ColumnCache, Slot, Table, distinct_ids
from faunadb.store.columns.segments import NEVER, Rows
from faunadb.store.field_decoder import SELECTED_FIELDS_MAX, FieldDecoder
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import (
    BLOCK_PAIRS_MAX,
    Block,
    LiveBlock,
    live_block,
    newest_blocks,
    take_block,
)
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.meter import meter_of
from faunadb.store.row_blocks import FIRST_BLOCK_ROWS, DocumentBlock
from faunadb.store.writes.buffer import Buffer

# A collection gets a table once one read has taken this much from the store.
LARGE_ROWS = 1024
LARGE_BYTES = 128 * 1024
SCANNED_PER_LOOKUP = 4  # A scan of this many documents costs as much as finding one by its ID.
FREE_PATCHED_ROWS = 256  # Lookups bring this many documents up to date, and one for each of theirs.
SMALL_PART = 128  # Lookups of less than one in this many documents are quicker than patches.
_PATCH_BLOCK_BYTES = 16 * 1024
VECTOR_RUN_MIN = 32  # Fewer vectors of a segment are quicker to read from the store, with the next.
_RUN_BYTES_MAX = 1024 * 1024  # of a segment for lookups, which several queries can build at once
_RESERVED_BYTES_MAX = 64 * 1024 * 1024  # Copying more would stall the event loop.
_NO_RANGE = 0, -1  # The bounds of a slot with only some documents, in the order of their lookups.
_TRANSIENT_BYTES_MAX = 128 * 1024


class CacheReads:
    """The access to `cache` for one query, whose reader shows the transactions so far."""

    __slots__ = ("cache", "last_ts")

    def __init__(self, cache: ColumnCache) -> None:
        self.cache = cache
        self.last_ts = cache.last_ts()

    def collection(
        self, view: CachingView, buffer: Buffer, coll: CollectionDefinition, past: int | None
    ) -> Collection:
        return Collection(self, view, buffer, coll, past)


class Collection:
    """One read of `coll` at the time `past`, or in the snapshot of a `buffer` without writes."""

    def __init__(
        self,
        source: CacheReads,
        view: CachingView,
        buffer: Buffer,
        coll: CollectionDefinition,
        past: int | None,
    ) -> None:
        self.cache = source.cache
        self.view = view
        self.coll = coll
        self.meter = meter_of(buffer.reader)
        self._buffer = buffer
        self._past = past
        self._ts = buffer.ts if past is None else past
        self._slot_ts = min(self._ts, source.last_ts)  # No later write is known to be absent.
        self._head = keys.collection_prefix(buffer.scope, coll.id)
        self._names: dict[str, None] = {}  # The fields that the query has used.
        self._found: dict[int, Slot] = {}  # The slots that lookups have used, by their `low`.
        self._advance = 0  # The documents that it may scan for the lookups that it has yet to make.
        self._expected = 0  # The lookups that it has announced.
        self._served = 0  # The documents that its runs have had.
        self._patched_for_lookups = 0
        self._decoders: dict[tuple[str, ...], FieldDecoder] = {}
        self._earned_for = 0
        self._version = max((one.before_us for one in coll.migrations), default=0)
        self._is_known = self.cache.find(self._head, self._version) is not None

    # ------------------------------------------------------------ scans

    def blocks(
        self,
        bounds: tuple[bytes, bytes],
        decoder: FieldDecoder,
        wanted: Callable[[], int],
        is_wide: Callable[[], bool],
    ) -> Iterator[DocumentBlock | CachedBlock]:
        start, end = bounds
        first, last = self._id_from(start), self._id_from(end) - 1
        is_due = True
        is_large = False
        while first <= last:
            slot = None
            if is_due and is_wide():
                slot = self._slot(first, decoder.names)
                if slot is None and is_large:
                    slot = self.with_names(self._built(first, last))
            if slot:
                high = min(slot.high, last)
                if block := self._scanned(slot, first, high):
                    yield block
                first = high + 1
                continue
            is_due = not is_wide()  # A failed attempt is repeated only after many documents.
            rows = size_bytes = 0
            size = min(wanted(), FIRST_BLOCK_ROWS)
            stored = self._buffer.live_blocks(self._key(first), end, self._past, size)
            assert stored is not None
            for pairs, record in stored:
                yield (found := DocumentBlock(pairs, record, self.view, decoder))
                rows += len(found)
                size_bytes += sum(found.sizes)
                is_large = rows >= LARGE_ROWS or size_bytes >= LARGE_BYTES
                if (is_large or (is_due and self._is_known)) and is_wide():
                    if is_large:
                        self._create_table()
                    first = found.ids([len(found) - 1])[0] + 1
                    is_due = True
                    break
            else:
                return

    def _scanned(self, slot: Slot, first: int, last: int) -> CachedBlock:
        """Return the documents of `slot` from the ID `first` to `last`, and record that read."""
        segment = slot.segment
        if self._past is None:
            self._buffer.record_range_read(self._key(first), self._key(last + 1))
            self._record_expiry(segment.valid_before)
        start, end = segment.ids.searchsorted(first), segment.ids.searchsorted(last, "right")
        return CachedBlock(self, slot, int(start), int(end))

    def _record_expiry(self, until: int) -> None:
        if until != NEVER:
            self._buffer.valid_before = min(until, self._buffer.valid_before or until)

    def _id_from(self, key: bytes) -> int:
        """Return the first ID whose versions are not before `key`, a bound of a scan."""
        if not key.startswith(self._head):
            return LONG_MAX + 1
        digits = key[keys.HEAD_BYTES :]
        return int.from_bytes(digits[: keys.ID_BYTES]) + (len(digits) > keys.ID_BYTES)

    def _key(self, doc_id: int) -> bytes:
        return self._head + doc_id.to_bytes(keys.ID_BYTES)

    # ------------------------------------------------------------ lookups

    def earn(self, total: int) -> None:
        """See `CachedCollection.earn`.

        A gap is filled only when the lookups that have missed it have cost as much as its scan. A
        report on a small part of a large collection therefore takes at most twice as long.
        """
        if total >= LARGE_ROWS > self._earned_for:
            self._create_table()
        self._add_credit(SCANNED_PER_LOOKUP * (total - self._earned_for))
        self._earned_for = total

    def _add_credit(self, weight: int) -> None:
        if (table := self._table()) is not None:
            table.credit = min(table.credit + weight, 2 * segments.ROWS_MAX)

    def is_small_part(self, count: int) -> bool:
        """See `CachedCollection.is_small_part`."""
        slots = table.slots if (table := self._table()) else ()
        return count * SMALL_PART < sum([len(slot.segment.ids) for slot in slots])

    def expect(self, count: int) -> None:
        """See `CachedCollection.expect`."""
        if count >= LARGE_ROWS:
            self._create_table()
            self._is_known = True
        self._expected = count
        self._advance = 2 * SCANNED_PER_LOOKUP * count

    def find(self, ids: Sequence[int], name: str) -> tuple[list[Value], list[int]] | None:
        """See `CachedCollection.find`."""
        wanted = np.array(ids)
        order = wanted.argsort(kind="stable")
        wanted = wanted[order]
        values: list[Value] = []
        sizes = []
        while len(values) < len(ids):
            slot = self._slot_with(int(wanted[len(values)]), [name])
            if slot is None or isinstance(slot.segment.fields[name], Omitted):
                return None
            rows = _rows_of(slot, wanted[len(values) : wanted.searchsorted(slot.high, "right")])
            values += self.values(slot.segment.fields[name], rows)
            sizes.append(slot.segment.sizes[rows])
        assert slot is not None
        self.count_served(len(ids), slot)
        places = order.argsort()
        return list(map(values.__getitem__, places.tolist())), np.concatenate(sizes)[
            places
        ].tolist()

    def first_run(self, ids: Sequence[int], names: Iterable[str]) -> Run | None:
        """See `CachedCollection.first_run`."""
        self._names.update(dict.fromkeys(names))
        wanted = np.array(ids)
        if (slot := self._slot_with(ids[0], ())) is not None:
            (others,) = ((wanted < slot.low) | (wanted > slot.high)).nonzero()
            count = int(others[0]) if len(others) else len(ids)
            if not (len(others) and self._is_too_short(slot, count)):
                return self._run(slot, _rows_of(slot, wanted[:count]))
        elif self._earned_for < LARGE_ROWS:
            return None
        with self.meter.caching():
            rows = self._rows(self._versions(wanted, []), self._names, _RUN_BYTES_MAX)
            segment = rows.segment(0, self.meter.check_time)
        assert np.array_equal(rows.ids, wanted[: len(rows.ids)]), "each live entry has a document"
        if slot is None:  # A seek costs more than a scan, but the bytes cost the same.
            self._add_credit(max(SCANNED_PER_LOOKUP * len(rows.ids), segment.weight))
        return self._run(Slot(*_NO_RANGE, self._slot_ts, segment), np.arange(len(rows.ids)))

    def matching_run(
        self, first: int, count: int, names: Iterable[str], terms: dict[str, Value]
    ) -> Run | None:
        """See `CachedCollection.matching_run`."""
        if (slot := self._slot_with(first, [*names, *terms])) is None:
            return None
        segment = slot.segment
        is_match = segment.ids >= first
        for name, term in terms.items():
            if (is_equal := identical_rows(segment.fields[name], term)) is None:
                return None
            is_match &= is_equal
        rows = is_match.nonzero()[0][:count]
        assert segment.ids[rows[:1]].tolist() == [first], "each live entry has a document"
        if self._is_too_short(slot, len(rows)):
            return None
        self.record_expiries(segment, rows)
        return self._run(slot, rows)

    def _is_too_short(self, slot: Slot, count: int) -> bool:
        used = map(slot.segment.fields.get, self._names)
        return count < VECTOR_RUN_MIN and any(
            type(one) is Omitted and one.matrix is not None for one in used
        )

    def record_expiries(self, segment: segments.Segment, rows: Array) -> None:
        if segment.expiries is not None and self._past is None:
            self._record_expiry(int(segment.expiries[rows].min(initial=NEVER)))

    def segment(self, doc_id: int, names: Iterable[str]) -> CachedBlock | None:
        """See `CachedCollection.segment`."""
        slot = self._slot_with(doc_id, names)
        return slot and CachedBlock(self, slot, 0, len(slot.segment.ids))

    def _run(self, slot: Slot, rows: Array) -> Run:
        segment = slot.segment
        self.count_served(len(rows), slot)
        self._served += len(rows)
        block = CachedBlock(self, slot, 0, len(segment.ids))
        return Run(block, rows, segment.ids[rows], int(segment.sizes[rows].sum()))

    def _slot_with(self, doc_id: int, names: Iterable[str]) -> Slot | None:
        """Return the slot of a document with all used fields, unless it has yet to be earned."""
        if not self._is_known or (table := self._table()) is None:
            return None
        self._names.update(dict.fromkeys(names))
        known = table.slot_of(doc_id)
        slot = known and self._found.get(known.low)
        if slot and doc_id <= slot.high and slot.segment.fields.keys() >= self._names.keys():
            return slot
        if not self._is_complete(known):
            lacking = (known.segment.weight if known else segments.ROWS_MAX) - table.credit
            if table.fills_count or lacking > max(0, self._advance):
                return None
            if known is None and not self.cache.make_room(table, table.slot_bytes):
                return None
            slot = self._slot(known.low if known else table.gap(doc_id)[0], ())
            if slot and lacking > 0:
                self._advance -= max(1, len(slot.segment.ids))
            elif slot:
                table.credit -= slot.segment.weight
        else:
            slot = self._slot(doc_id, ()) if known and self._may_patch(table, known) else None
        if slot is None or doc_id > slot.high:
            return None
        self._found[slot.low] = slot
        return slot

    def _may_patch(self, table: Table, known: Slot) -> bool:
        """Return whether its lookups justify reading what others have written, and count that."""
        count = len(distinct_ids(table.written(known, self._slot_ts)))
        if count and self._expected and self.is_small_part(self._expected):
            return False
        own = max(self._expected, self._earned_for + self._served)
        may_patch = self._patched_for_lookups + count <= FREE_PATCHED_ROWS + own
        self._patched_for_lookups += count if may_patch else 0
        return may_patch

    # ------------------------------------------------------------ segments

    def _table(self) -> Table | None:
        table = self.cache.find(self._head, self._version)
        return table if table is not None and self._slot_ts >= table.floor else None

    def _create_table(self) -> None:
        tenant = tuple([database.id for database in self.view.ancestors])
        self.cache.create(self._head, self._version, tenant)

    def _is_complete(self, slot: Slot | None) -> bool:
        return slot is not None and slot.segment.fields.keys() >= self._names.keys()

    def _after_fills(self, doc_id: int) -> Table | None:
        """Return the table once it has the used fields of `doc_id`, or no query is filling it."""
        while (table := self._table()) and table.fills_count:
            if self._is_complete(table.slot_of(doc_id)):
                break
            self.meter.wait_until(table.next_fill_end())
        return table

    def _slot(self, doc_id: int, names: Iterable[str]) -> Slot | None:
        """Return the slot with `doc_id` as it is at the time of the read, or None."""
        self._names.update(dict.fromkeys(names))
        if (table := self._after_fills(doc_id)) is None:
            return None
        table.used_s = self.cache.now_s()
        if (known := table.slot_of(doc_id)) is None:
            slot = self._filled(table, doc_id)
        elif self._ts < known.segment.valid_from:
            return None
        else:
            slot = self._patched(table, known)
            if slot is None or doc_id > slot.high:
                slot = self._filled(table, doc_id) if table.slot_of(doc_id) is None else None
        return slot and self.with_names(slot)

    def _filled(self, table: Table, low: int) -> Slot | None:
        """Read a new segment from the ID `low`, which is in a gap, and keep it if there is room."""
        _, high = table.gap(low)
        if self._slot_ts < table.floor:
            return None
        with table.filling():
            slot = self._built(low, high)
        table.slot_bytes = slot.size_bytes
        self.cache.store(table, slot)
        return slot

    def _built(self, low: int, high: int) -> Slot:
        """Read a segment from the ID `low` until it is full, or up to `high`."""
        expiries: list[int] = []
        names = list(self._names)[:SELECTED_FIELDS_MAX]
        with self.meter.caching():
            rows = self._rows(self._stored(low, high, expiries), names, segments.BYTES_MAX)
            segment = rows.segment(max(expiries, default=0), self.meter.check_time)
        return Slot(low, rows.ids[-1] if rows.is_full else high, self._slot_ts, segment)

    def _patched(self, table: Table, slot: Slot) -> Slot | None:
        """Bring `slot` to the time of the read, or remove it if it should be built again."""
        segment = slot.segment
        if segment.exceeds(1) and slot.high > segment.ids[-1] and slot.ts <= self._slot_ts:
            slot = slot._replace(high=int(segment.ids[-1]))  # Later documents get a new one.
        changed = table.written(slot, self._slot_ts)
        valid_from = 0
        if self._ts >= segment.valid_before:
            assert segment.expiries is not None
            changed = np.concatenate([changed, segment.ids[segment.expiries <= self._ts]])
        if len(changed):
            changed = distinct_ids(changed)
            if len(changed) > slot.patched_rows_max:
                self.cache.remove(table, slot)
                return None
            with self.meter.caching():
                expiries: list[int] = []
                rows = self._rows(
                    self._versions(changed, expiries), segment.fields, segments.BYTES_MAX
                )
                if rows.is_full or segment.exceeds(2):
                    self.cache.remove(table, slot)
                    return None
                valid_from = max(expiries, default=0)
                segment = rows.patched(segment, changed, valid_from, self.meter.check_time)
        slot = Slot(slot.low, slot.high, self._slot_ts, segment)
        self.cache.store(table, slot)
        return slot

    def with_names(self, slot: Slot, *names: str) -> Slot:
        """Return `slot` with all fields that the query has used, including `names`."""
        self._names.update(dict.fromkeys(names))
        if table := self._table():
            table.fields_used_s.update(dict.fromkeys(self._names, self.cache.now_s()))
        if self._is_complete(slot):
            return slot
        segment = slot.segment
        has_range = (slot.low, slot.high) != _NO_RANGE
        table = self._after_fills(slot.low) if has_range else None
        if table and (known := table.slot_of(slot.low)) and self._is_complete(known):
            # Another query has added the fields.
            known = self._patched(table, known) if self._ts >= known.segment.valid_from else None
            if (
                known
                and self._is_complete(known)
                and np.array_equal(known.segment.ids, segment.ids)
            ):
                return slot._replace(segment=segment.with_fields(known.segment.fields))
        missing = [name for name in self._names if name not in segment.fields]
        with table.filling() if table else nullcontext(), self.meter.caching():
            if has_range:
                blocks = self._stored(slot.low, slot.high, [])
            else:
                blocks = self._versions(segment.ids, [])
            rows = self._rows(blocks, missing, None)
            assert np.array_equal(rows.ids, segment.ids), "the cache has missed a write"
            fields = segment.fields | rows.fields(self.meter.check_time)
        slot = slot._replace(segment=segment.with_fields(fields))
        if table:
            table.slot_bytes = max(table.slot_bytes, slot.size_bytes)
            self.cache.store(table, slot)
        return slot

    def _rows(
        self, blocks: Iterable[LiveBlock], names: Iterable[str], bytes_max: int | None
    ) -> Rows:
        rows = Rows(self._decoder(tuple(names)), self._reserve)
        for block in blocks:
            if block.keys:
                rows.add(block)
            self.cache.decoded_total += len(block)
            self.meter.release()
            if bytes_max and (rows.is_full or rows.stored_bytes >= bytes_max):
                break
        return rows

    def _reserve(self, size_bytes: int) -> None:
        """Take unusually much memory from the cache's share, or else move the query to a worker."""
        table = self._table() if size_bytes <= _RESERVED_BYTES_MAX else None
        if not (table and self.cache.make_room(table, size_bytes)):
            self.meter.charge_memory(size_bytes)

    def _decoder(self, names: tuple[str, ...]) -> FieldDecoder:
        return self._decoders.setdefault(names, FieldDecoder(self.coll, self.meter, names))

    def _stored(self, low: int, high: int, expiries: list[int]) -> Iterator[LiveBlock]:
        """Like `_versions`, for a range of IDs. A block can be empty."""
        count = min(BLOCK_PAIRS_MAX, segments.ROWS_MAX)
        start, end = self._key(low), self._key(high + 1)
        for stored in newest_blocks(self._buffer.reader, start, end, self._ts, count):
            yield self._live(stored, expiries)

    def _versions(self, ids: Array, expiries: list[int]) -> Iterator[LiveBlock]:
        """Yield the visible ones of the documents `ids`. Add the last expiry of the others."""
        first = self._buffer.reader.first
        newest = keys.suffix(self._ts)
        prefixes = map(self._key, ids.tolist())
        pairs = filter(None, (first(prefix + newest, prefix + keys.AFTER) for prefix in prefixes))
        while (stored := take_block(pairs, BLOCK_PAIRS_MAX, _PATCH_BLOCK_BYTES)).keys:
            if (block := self._live(stored, expiries)).keys:
                yield block

    def _live(self, stored: Block, expiries: list[int]) -> LiveBlock:
        block = live_block(stored, self._ts)
        if block.has_ttl:
            ends = filter(None, map(mvcc.expiry_us, stored.raws))
            expiries += sorted(end for end in ends if end <= self._ts)[-1:]
        return block

    def decoded(self, array: bytes) -> list[Value]:
        if len(array) > CHUNK_BYTES:
            with self.meter.caching():
                self.meter.charge_decoding(array)
        return cast("list[Value]", decode_value(array))

    def values(self, array: FieldArray, rows: Array) -> list[Value]:
        """Return the values in some rows of a field that is not omitted."""
        if isinstance(array, Scalars):
            return array.select(rows).values()
        assert isinstance(array, Pooled)
        codes = array.codes[rows].tolist()
        unique = list(dict.fromkeys(codes))
        values = dict(zip(unique, self.decoded(array.pool.array_of(np.array(unique))), strict=True))
        return list(map(values.__getitem__, codes))

    def stored_rows(self, ids: Array) -> Iterator[Pair]:
        """Yield the stored version of each of some visible documents."""
        return chain.from_iterable(self._versions(ids, []))

    def stored_field(self, ids: Array, name: str, size_bytes: int, array: Omitted) -> list[Value]:
        """Read a field that the cache omits, for some visible documents of `size_bytes`.

        Only the growth of the process limits a small read, or a batch of embeddings as `Bytes`.
        """
        is_embedding = array.matrix is not None
        is_exempt = size_bytes <= (segments.BYTES_MAX if is_embedding else _TRANSIENT_BYTES_MAX)
        decoder = self._decoder((name,))
        values: list[Value] = []
        with self.meter.caching() if is_exempt else nullcontext():
            for block in self._versions(ids, []):
                values += (column := decoder.all_columns(block)[0])
                if is_exempt and is_embedding and set(map(type, column)) == {bytes}:
                    self.meter.release()
        self.meter.credit(size_bytes // ROW_BYTES if is_embedding else 0)  # for scoring them
        return values

    def has_used(self, name: str) -> bool:
        return name in self._names

    def count_served(self, count: int, slot: Slot) -> None:
        self.meter.credit(count)
        if (table := self._table()) and slot.low <= slot.high and table.slot_of(slot.low):
            self.cache.served_total += count
            counts = self.view.cached_reads
            counts[self.coll.name] = counts.get(self.coll.name, 0) + count


def _rows_of(slot: Slot, ids: Array) -> Array:
    rows = slot.segment.ids.searchsorted(ids)
    assert (slot.segment.ids[rows] == ids).all(), "each live entry has a document"
    return rows


class CachedBlock:
    """The documents of `slot` from the row `start` to `end`. It is a `view.CachedBlock`."""

    __slots__ = ("_collection", "_size", "read_count", "slot", "start")

    def __init__(self, collection: Collection, slot: Slot, start: int, end: int) -> None:
        self._collection = collection
        self._size = end - start
        self.slot = slot
        self.start = start
        self.read_count = 0

    def __len__(self) -> int:
        return self._size

    def read(self, end: int) -> None:
        segment = self.slot.segment
        count = end - self.read_count
        is_whole = count == len(segment.ids)
        sizes = segment.sizes[self.start + self.read_count : self.start + end]
        self._collection.view.bytes_read += segment.stored_bytes if is_whole else int(sizes.sum())
        self._collection.count_served(count, self.slot)
        self.read_count = end

    @property
    def last_id(self) -> int:
        return self.slot.high

    def record_expiry(self, rows: Array) -> None:
        self._collection.record_expiries(self.slot.segment, rows)

    def id_array(self) -> Array:
        return self.slot.segment.ids

    def array(self, name: str) -> FieldArray:
        if name not in self.slot.segment.fields or not self._collection.has_used(name):
            self.slot = self._collection.with_names(self.slot, name)
        return self.slot.segment.fields[name]

    def decoded(self, array: bytes) -> list[Value]:
        return self._collection.decoded(array)

    def ids(self, places: Sequence[int]) -> list[int]:
        found: list[int] = self.id_array()[self._rows_at(places)].tolist()
        return found

    def field(self, name: str, places: Sequence[int]) -> list[Value] | None:
        if not isinstance(array := self.array(name), Omitted):
            return self._collection.values(array, self._rows_at(places))
        rows = self._rows_at(places)
        size_bytes = int(self.slot.segment.sizes[rows].sum())
        return self._collection.stored_field(self.id_array()[rows], name, size_bytes, array)

    def rows(self, places: Sequence[int]) -> Iterable[Pair | None]:
        return self._collection.stored_rows(self.id_array()[self._rows_at(places)])

    def versions(self, places: Sequence[int]) -> Iterable[Document | None]:
        return repeat(None, len(places))

    def _rows_at(self, places: Sequence[int]) -> Array:
        return np.array(places, np.intp) + self.start
