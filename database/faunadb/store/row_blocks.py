"""Blocks of documents and of index entries, whose fields are decoded a column at a time.

These classes implement `RowBlock` of `fql/runtime/view.py`.

Invariants: fetching a block has no effect. `read` adds its rows to the read set and to the bytes
that the query has read, and the document of an index entry is added when it is looked up.
"""

import struct
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import compress, filterfalse, repeat
from operator import add
from typing import Any, Protocol

from faunadb.model.schema import CollectionDefinition, Document
from faunadb.model.values import Value
from faunadb.store.cache_ports import CachedCollection, Run, weight_of
from faunadb.store.field_decoder import (
    FieldDecoder,
    document_ids,
    field_of,
    plain_payloads,
    uncompressed_sizes,
)
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import (
    BLOCK_PAIRS_MAX,
    Block,
    LiveBlock,
    Record,
    TaggedBlock,
    live_block,
    newest_blocks,
    prefix_of,
    take_block,
)
from faunadb.store.keyspace.keys import AFTER
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.meter import Meter, meter_of
from faunadb.store.writes.buffer import Buffer

DECODER_FROM_ROWS = 64  # A scan decodes this many rows in full before it selects fields.
FIRST_BLOCK_ROWS = 32  # Many ranges have fewer rows than their reader asks for.
DECODED_BLOCK_BYTES_MAX = 4 * 1024 * 1024  # Uncompressed.
ROWS_PER_SEEK = 4  # A seek costs about as much as scanning this many documents.
NEARBY_IDS_MIN = 24  # Fewer documents are always found by seeks.
CACHED_FROM_LOOKUPS = 256  # A read that finds fewer documents by ID does not try the cache.
RUN_WEIGHT_MIN = 64  # For shorter runs in a segment, the calls of NumPy cost more than they save.
RUNS_AVERAGED = 4
RUN_ROWS_MAX = 32_768
NEARBY_ROWS = 12  # The first block of such a scan, which shows whether it pays.
NEARBY_PAUSE_BLOCKS = 4  # The blocks that are found by seeks after a scan has not paid.
_pack_id, unpack_id = struct.Struct(">Q").pack, struct.Struct(">Q").unpack_from
Column = list[Value]


class ByteCounter(Protocol):
    bytes_read: int


def covered_values(block: Block, meter: Meter) -> list[list[Value]]:
    """Decode the values that live index entries cover."""
    meter.charge_decoding(b"".join(block.raws))
    found = plain_payloads(block, list)
    return found or [mvcc.decode_values(raw, mvcc.version_ts(key)) for key, raw in block]


def _selected[T](column: list[T], places: Sequence[int]) -> list[T]:
    if type(places) is range:
        return column[places.start : places.stop]
    return list(map(column.__getitem__, places))


class DocumentBlock:
    """Documents of one collection. `record` adds a part of them to the read set."""

    __slots__ = (
        "_block", "_columns", "_counter", "_decoder", "_documents", "_record", "read_count",
        "sizes",
    )  # fmt: skip

    def __init__(
        self, block: TaggedBlock, record: Record | None, counter: ByteCounter, decoder: FieldDecoder
    ) -> None:
        self._block = block
        self._record = record
        self._counter = counter
        self._decoder = decoder
        self._columns: dict[str, Column] = {}
        self._documents: list[Document] = []
        self.sizes = uncompressed_sizes(block)
        self.read_count = 0

    def __len__(self) -> int:
        return len(self.sizes)

    def ids(self, places: Sequence[int]) -> list[int]:
        return document_ids(_selected(self._block.keys, places))

    def rows(self, places: Sequence[int]) -> Iterable[Pair | None]:
        block = self._block
        return zip(_selected(block.keys, places), _selected(block.raws, places), strict=True)

    def versions(self, places: Sequence[int]) -> Iterable[Document | None]:
        if not self._documents:
            return repeat(None, len(places))
        return map(self._documents.__getitem__, places)

    def field(self, name: str, places: Sequence[int]) -> Column | None:
        if name not in self._columns:
            if len(self.sizes) > 1 and sum(self.sizes) > DECODED_BLOCK_BYTES_MAX:
                return None
            self._decode(name)
        return _selected(self._columns[name], places)

    def _decode(self, name: str) -> None:
        decoder = self._decoder
        decoder.learn(name)
        if not self._documents:
            decoder.row_count += len(self.sizes)
            if decoder.row_count > DECODER_FROM_ROWS and (found := decoder.columns(self._block)):
                self._columns = dict(zip(decoder.names, found, strict=True))
                return
            self._documents = decoder.documents(self._block)
        self._columns[name] = field_of(self._documents, name)

    def read(self, end: int) -> None:
        self._counter.bytes_read += sum(self.sizes[self.read_count : end])
        if self._record is not None:
            self._record(self.read_count, end)
        self.read_count = end


class DocumentLookup:
    """Reads the documents of `coll` by ID, at the time `past` or else in the query's snapshot.

    Reads at an earlier time enter the read set only if `is_recorded`.
    """

    def __init__(
        self,
        buffer: Buffer,
        coll: CollectionDefinition,
        counter: ByteCounter,
        past: int | None,
        open_cached: Callable[[], CachedCollection] | None,
        *,
        is_recorded: bool,
    ) -> None:
        self._open_cached = open_cached
        self._cached: CachedCollection | None = None
        self._found_count = 0
        self._is_large = False  # It finds at least `CACHED_FROM_LOOKUPS` documents.
        self._found_weight = 0
        self._run_surplus = RUN_WEIGHT_MIN * RUNS_AVERAGED
        self._buffer = buffer
        self._head = keys.collection_prefix(buffer.scope, coll.id)
        self._counter = counter
        self._decoder = FieldDecoder(coll, meter_of(buffer.reader))
        self._ts = buffer.ts if past is None else past
        self._own = buffer.own if past is None else {}
        self._is_past = past is not None
        self._is_recorded = is_recorded
        self._pause = 0  # The calls of `_nearby` that remain until it tries a scan again.

    def fetch(self, ids: Sequence[int]) -> Iterator[list[Document]]:
        prefixes = self._prefixes(ids)
        self._record(prefixes)
        for block in self._live_blocks(prefixes):
            if block.has_ttl and not self._is_past:
                self._buffer.record_expiry(block.raws)
            sizes = uncompressed_sizes(block)
            if sum(sizes) <= DECODED_BLOCK_BYTES_MAX:
                self._counter.bytes_read += sum(sizes)
                yield self._decoder.documents(block)
                continue
            for (key, raw), size_bytes in zip(block, sizes, strict=True):
                self._counter.bytes_read += size_bytes  # The caller charges for each in turn.
                yield self._decoder.documents(Block([key], [raw]))

    def blocks(
        self, ids: array[int], wanted: Callable[[], int]
    ) -> Iterator[DocumentBlock | LookupBlock]:
        start = 0
        count = min(wanted(), FIRST_BLOCK_ROWS)
        if self._open_cached and wanted() >= len(ids) >= CACHED_FROM_LOOKUPS:
            self._is_large = True
            self._cached = self._cached or self._open_cached()
            self._cached.expect(len(ids))
        while some := ids[start : start + count].tolist():
            count = min(2 * count, BLOCK_PAIRS_MAX)
            if self._open_cached and self._is_large:
                yield (block := LookupBlock(self, some, memoryview(ids)[start:]))
                start += block.read_count
            else:
                yield from self.find(some)
                start += len(some)

    def is_small_part(self, count: int) -> bool:
        assert self._open_cached is not None
        self._cached = self._cached or self._open_cached()
        return self._cached.is_small_part(count)

    def segment(self, doc_id: int, names: Iterable[str]) -> Any:
        return self._cached and self._cached.segment(doc_id, names)

    def cached_field(self, ids: Sequence[int], name: str) -> tuple[Column, list[int]] | None:
        """Return the result of `CachedCollection.find`, once the reader has shown to be large."""
        if self._open_cached is None or not self._is_large:
            return None
        self._cached = self._cached or self._open_cached()
        return self._cached.find(ids, name)

    def read_run(self, block: Any, count: int, names: Iterable[str]) -> Run | None:
        """Read the next documents of a block, up to `count`, as arrays with the fields `names`.

        Return None for good once the runs have been too short, as when the IDs are scattered.
        """
        if self._open_cached is None or self._run_surplus < 0:
            return None
        self._cached = self._cached or self._open_cached()
        if self._found_weight >= CACHED_FROM_LOOKUPS:
            self._cached.earn(self._found_weight)
        start = block.read_count
        if type(block) is LookupBlock:
            ids = block.following[start : start + min(count, RUN_ROWS_MAX)]
        else:
            ids = block.ids(range(start, min(len(block), start + count)))
        if (run := self._cached.first_run(ids, names)) is not None:
            block.read(block.read_count + len(run.rows))
            self._count_run(run, is_read=type(block) is DocumentBlock)
        return run

    def read_matching(
        self, first: int, count: int, names: Iterable[str], terms: dict[str, Value]
    ) -> Run | None:
        """Do what `read_run` does, for `CachedCollection.matching_run`."""
        if self._open_cached is None or self._run_surplus < 0:
            return None
        self._cached = self._cached or self._open_cached()
        if (run := self._cached.matching_run(first, count, names, terms)) is not None:
            self._count_run(run, is_read=False)
        return run

    def _count_found(self, count: int) -> None:
        self._found_count += count
        self._is_large |= self._found_count >= CACHED_FROM_LOOKUPS

    def _count_run(self, run: Run, *, is_read: bool) -> None:
        self._count_found(len(run.rows))
        self._run_surplus += weight_of(len(run.rows), run.size_bytes) - RUN_WEIGHT_MIN
        if not is_read:
            self._counter.bytes_read += run.size_bytes
            if self._is_recorded:
                self._buffer.record_many_reads(map(self._head.__add__, map(_pack_id, run.ids)))

    def count_read(self, ids: Sequence[int], size_bytes: int) -> None:
        """Record the read of documents that the cache has supplied."""
        self._counter.bytes_read += size_bytes
        self._record(self._prefixes(ids))

    def find(self, ids: Sequence[int]) -> Iterator[DocumentBlock]:
        """Yield the unread documents of live index entries, which have the same TTL as they."""
        self._count_found(len(ids))
        for block in self._live_blocks(self._prefixes(ids)):
            record = partial(self._record_part, block.keys)
            found = DocumentBlock(block, record, self._counter, self._decoder)
            self._found_weight += weight_of(len(found), sum(found.sizes))
            if self._cached is not None and self._is_large:
                self._cached.earn(self._found_weight)
            yield found

    def _prefixes(self, ids: Sequence[int]) -> list[bytes]:
        return list(map(self._head.__add__, map(_pack_id, ids)))

    def _live_blocks(self, prefixes: list[bytes]) -> Iterator[LiveBlock]:
        """Yield the documents that exist, in the order of `prefixes`, and record nothing."""
        first = self._buffer.reader.first
        newest = keys.suffix(self._ts)
        known = self._nearby(prefixes)
        for prefix in self._own.keys() & prefixes if self._own else ():
            known[prefix] = prefix + mvcc.BUFFERED, self._own[prefix].raw
        found: Iterable[Pair | None]
        if known:
            found = (known.get(one) or first(one + newest, one + AFTER) for one in prefixes)
        else:
            starts = map(add, prefixes, repeat(newest))
            found = map(first, starts, map(add, prefixes, repeat(AFTER)))
        pairs = filter(None, found)
        while (stored := take_block(pairs, BLOCK_PAIRS_MAX)).keys:
            if (block := live_block(stored, self._ts)).keys:
                yield block

    def _nearby(self, prefixes: list[bytes]) -> dict[bytes, Pair]:
        """Return the documents from the lowest of `prefixes` on, while a scan finds enough of them.

        If the documents lie close together, that is faster than a seek for each of them.
        """
        found: dict[bytes, Pair] = {}
        self._pause -= 1
        if len(prefixes) < NEARBY_IDS_MIN or self._pause > 0:
            return found
        wanted = set(prefixes)
        end = keys.after(max(prefixes))
        count = 0
        size_bytes = 0
        for block in newest_blocks(self._buffer.reader, min(prefixes), end, self._ts, NEARBY_ROWS):
            scanned = list(map(prefix_of, block.keys))
            found.update(
                compress(zip(scanned, block, strict=True), map(wanted.__contains__, scanned))
            )
            count += len(scanned)
            size_bytes += sum(map(len, block.raws))
            if count > ROWS_PER_SEEK * len(found) or size_bytes > DECODED_BLOCK_BYTES_MAX:
                self._pause = NEARBY_PAUSE_BLOCKS
                break
        return found

    def _record(self, prefixes: Iterable[bytes]) -> None:
        if self._is_recorded:
            stored = filterfalse(self._own.__contains__, prefixes) if self._own else prefixes
            self._buffer.record_point_reads(stored)

    def _record_part(self, version_keys: list[bytes], first: int, last: int) -> None:
        self._record(map(prefix_of, version_keys[first:last]))


class LookupBlock:
    """The documents with `ids`, which exist. Each is read when one of its fields is needed.

    `following` begins with `ids`, and has those of later blocks too, which a run may also read.
    """

    __slots__ = (
        "_counted", "_fields", "_ids", "_lookup", "_parts", "_rows", "_size_bytes", "following",
        "read_count",
    )  # fmt: skip

    def __init__(
        self, lookup: DocumentLookup, ids: list[int], following: Sequence[int] = ()
    ) -> None:
        self.following = following
        self._lookup = lookup
        self._ids = ids
        # The documents that have been looked up, and their rows and fields by place.
        self._parts: list[tuple[Sequence[int], DocumentBlock]] = []
        self._rows: dict[int, Any] = {}
        self._fields: dict[str, dict[int, Value]] = {}
        self._size_bytes = 0  # Of those documents.
        self._counted: set[int] = set()  # The places that the cache has served.
        self.read_count = 0

    def __len__(self) -> int:
        return len(self._ids)

    def ids(self, places: Sequence[int]) -> list[int]:
        return _selected(self._ids, places)

    def rows(self, places: Sequence[int]) -> Iterable[Pair | None]:
        if missing := list(filterfalse(self._rows.__contains__, dict.fromkeys(places))):
            self._look_up(missing)
        return self.found_rows(places)

    def found_rows(self, places: Sequence[int]) -> Iterable[Pair | None]:
        return map(self._rows.get, places)

    def versions(self, places: Sequence[int]) -> Iterable[Document | None]:
        known: dict[int, Document | None] = {}
        for found, part in self._parts:
            known.update(zip(found, part.versions(range(len(found))), strict=True))
        return map(known.get, places)

    def field(self, name: str, places: Sequence[int]) -> Column | None:
        rows = self._rows
        missing = list(filterfalse(rows.__contains__, dict.fromkeys(places)))
        if missing and (cached := self._cached_field(name, places)) is not None:
            return cached
        if missing and not self._look_up(missing):
            return None
        known = self._fields.setdefault(name, {})
        for found, part in self._parts if len(known) < len(rows) else ():
            if found[0] not in known:
                column = part.field(name, range(len(found)))
                assert column is not None, "the whole block is within the limit"
                known.update(zip(found, column, strict=True))
        return list(map(known.__getitem__, places))

    def _cached_field(self, name: str, places: Sequence[int]) -> Column | None:
        if (found := self._lookup.cached_field(ids := self.ids(places), name)) is None:
            return None
        values, sizes = found
        if not self._counted.issuperset(places):
            is_new = [place not in self._counted for place in places]
            self._lookup.count_read(list(compress(ids, is_new)), sum(compress(sizes, is_new)))
            self._counted.update(places)
        return values

    def _look_up(self, places: list[int]) -> bool:
        """Read the documents at `places`. Return False if they are too large for one block."""
        size_bytes = self._size_bytes
        parts = []
        for part in self._lookup.find(self.ids(places)):
            if (size_bytes := size_bytes + sum(part.sizes)) > DECODED_BLOCK_BYTES_MAX:
                return False
            parts.append(part)
        assert sum(map(len, parts)) == len(places), "each live entry has a document"
        self._size_bytes = size_bytes
        for part in parts:
            found = places[: len(part)]
            places = places[len(part) :]
            self._parts.append((found, part))
            self._rows.update(zip(found, part.rows(range(len(found))), strict=True))
            part.read(len(part))
        return True

    def read(self, end: int) -> None:
        self.read_count = end


class EntryBlock:
    """Entries of an index. A document is looked up when a field of it is needed.

    `record` adds a part of the entries to the read set, and `counter` gets their size. Each is None
    if that is not needed, or has been done already.
    """

    __slots__ = ("_block", "_counter", "_documents", "_meter", "_record", "_values", "read_count")

    def __init__(
        self, block: Block, record: Record | None, counter: ByteCounter | None, meter: Meter
    ) -> None:
        self._block = block
        self._record = record
        self._counter = counter
        self._meter = meter
        self._values: list[list[Value]] = []
        self._documents: LookupBlock | None = None
        self.read_count = 0

    def __len__(self) -> int:
        return len(self._block.keys)

    def ids(self, places: Sequence[int]) -> list[int]:
        return document_ids(_selected(self._block.keys, places))

    def rows(self, places: Sequence[int]) -> Iterable[Pair | None]:
        return self._documents.found_rows(places) if self._documents else repeat(None, len(places))

    def versions(self, places: Sequence[int]) -> Iterable[Document | None]:
        return self._documents.versions(places) if self._documents else repeat(None, len(places))

    def key_after(self, doc_id: int) -> bytes:
        """Return the key after the entry of a document, if all entries differ only in their IDs."""
        return keys.after(prefix_of(self._block.keys[0])[: -keys.ID_BYTES] + _pack_id(doc_id))

    def values(self, places: Sequence[int]) -> list[list[Value]]:
        self._values = self._values or covered_values(self._block, self._meter)
        return _selected(self._values, places)

    def field(self, documents: DocumentLookup, name: str, places: Sequence[int]) -> Column | None:
        if self._documents is None:
            self._documents = LookupBlock(documents, document_ids(self._block.keys))
        return self._documents.field(name, places)

    def read(self, end: int) -> None:
        start = self.read_count
        self.read_count = end
        if self._counter is not None:
            parts = self._block.keys[start:end] + self._block.raws[start:end]
            self._counter.bytes_read += sum(map(len, parts)) - (end - start) * keys.SUFFIX_BYTES
        if self._record is not None:
            self._record(start, end)
