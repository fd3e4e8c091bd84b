"""Scans that leave their versions encoded, so that a query decodes only what it uses.

A row is the stored key and value of one visible document or index entry. FQL treats it as opaque
and passes it back to the scan that returned it. These classes implement the protocols of the same
names in `fql/runtime/view.py`.

Note: a scan can be consumed only once.
"""

import struct
import sys
from collections.abc import Callable, Iterator, Sequence
from itertools import islice, repeat

import msgspec

from faunadb.errors import Malformed
from faunadb.model.codec import fields_decoder
from faunadb.model.schema import CollectionDefinition, Document, IndexEntry
from faunadb.model.values import Value
from faunadb.store.documents import decode_version, decompress
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import (
    BLOCK_PAIRS_MAX,
    Block,
    BlockSource,
    LiveBlocks,
    live_block,
    take_block,
)
from faunadb.store.keyspace.mvcc import (
    COMPRESSED,
    LIVE,
    NO_VALUES,
    PAYLOAD_OFFSETS,
    Pair,
    uncompressed_bytes,
)
from faunadb.store.meter import UNMETERED, Meter, meter_of
from faunadb.store.row_blocks import (
    ID_OFFSET,
    ByteCounter,
    DocumentBlock,
    DocumentLookup,
    EntryBlock,
    FieldDecoder,
    covered_values,
    document_ids,
    newest_documents,
    plain_payloads,
    uncompressed_sizes,
    unpack_id,
)
from faunadb.store.writes.buffer import Buffer

BLOCK_ROWS = 64  # The rows that `counts` reads before the caller can check its budget.
FIRST_BLOCK_ENTRIES = 32  # For a count or a page. Many ranges have fewer entries than a page holds.
_unpack_document = struct.Struct(f">{keys.SCOPE_HEAD_BYTES}xIQ").unpack_from  # Collection and ID.
# The arguments of `Buffer.live_blocks` for a scan, or None if it cannot be read in blocks.
Span = tuple[Buffer, bytes, bytes, int | None] | None


def _live_blocks(span: Span) -> LiveBlocks | None:
    """Return the blocks of a block scan, or None if the span must be read pair by pair."""
    if span is None or not isinstance(span[0].reader, BlockSource):
        return None
    return Buffer.live_blocks(*span)


class DocumentRows:
    """The documents in a range of one collection. `coll` is None for a system collection."""

    __slots__ = ("_coll", "_counter", "_meter", "_pairs", "_span")

    def __init__(
        self,
        pairs: Iterator[Pair],
        coll: CollectionDefinition | None,
        counter: ByteCounter,
        meter: Meter = UNMETERED,
        span: Span = None,
    ) -> None:
        self._span = span
        self._pairs = pairs
        self._coll = coll
        self._counter = counter
        self._meter = meter

    def __iter__(self) -> Iterator[tuple[int, Pair]]:
        # This object lives as long as any row is in use, and must not keep the scan open.
        counter = self._counter
        pairs = self._pairs
        self._pairs = iter(())
        for pair in pairs:
            key, raw = pair
            counter.bytes_read += len(raw) if raw[0] < COMPRESSED else uncompressed_bytes(raw)
            yield unpack_id(key, ID_OFFSET)[0], pair

    def counts(self) -> Iterator[int]:
        while sizes := [
            len(raw) if raw[0] < COMPRESSED else uncompressed_bytes(raw)
            for _, raw in islice(self._pairs, BLOCK_ROWS)
        ]:
            self._counter.bytes_read += sum(sizes)
            yield len(sizes)

    def blocks(self, names: Sequence[str]) -> Iterator[DocumentBlock] | None:
        if (found := _live_blocks(self._span)) is None:
            return None
        decoder = FieldDecoder(names, self.document, self._migrated_before_us(), self._meter)
        return (DocumentBlock(block, record, self._counter, decoder) for block, record in found)

    def lookup(self, names: Sequence[str]) -> DocumentLookup | None:
        assert self._span is not None, "a lookup needs the rows of a whole collection"
        buffer, start, end, _ = self._span
        if not isinstance(buffer.reader, BlockSource) or buffer.own_between(start, end):
            return None
        decoder = FieldDecoder(names, self.document, self._migrated_before_us(), self._meter)
        return DocumentLookup(buffer, start, self._counter, decoder)

    def fetch(self, ids: Sequence[int]) -> Iterator[list[Document]]:
        assert self._span is not None, "a lookup needs the rows of a whole collection"
        buffer, start, end, _ = self._span
        if buffer.own_between(start, end):
            return
        pairs = newest_documents(buffer.reader, start, ids, buffer.ts)
        while found := take_block(pairs, BLOCK_PAIRS_MAX):
            if block := live_block(found, buffer.ts):
                buffer.record_point_reads(block.keys)
                self._counter.bytes_read += sum(uncompressed_sizes(block))
                yield self._documents(block)

    def _documents(self, rows: Block) -> list[Document]:
        coll = self._coll
        if coll is None or coll.migrations or not (data := plain_payloads(rows, dict, self._meter)):
            return list(map(self.document, rows))
        times = [keys.TS_MAX - unpack_id(key, -keys.SUFFIX_BYTES)[0] for key in rows.keys]
        return list(map(Document, repeat(coll.id), document_ids(rows.keys), times, data))

    def _migrated_before_us(self) -> int:
        migrations = () if self._coll is None else self._coll.migrations
        return max((migration.before_us for migration in migrations), default=0)

    def document(self, row: Pair) -> Document:
        key, raw = row
        number, doc_id = _unpack_document(key)
        return decode_version(
            raw, mvcc.version_ts(key), number, doc_id, self._coll, meter=self._meter
        )

    def decoder(self, names: Sequence[str]) -> Callable[[Pair], Sequence[Value]]:
        decode, migrated_before_us = fields_decoder(names), self._migrated_before_us()

        def decode_fields(row: Pair) -> Sequence[Value]:
            key, raw = row
            if not migrated_before_us or migrated_before_us <= keys.key_ts(key) < keys.TS_MAX:
                offset = 1
                if raw[0] != LIVE:
                    raw = raw if raw[0] < COMPRESSED else decompress(raw, self._meter)
                    offset = PAYLOAD_OFFSETS.get(raw[0], 0)
                self._meter.charge_decoding(raw)
                try:
                    return decode(raw[offset:])
                except Malformed:
                    pass  # Decoding the whole document resolves a placeholder or reports the error.
            data = self.document(row).data
            return [data.get(name) for name in names]

        return decode_fields


class EntrySpan(msgspec.Struct, frozen=True):
    """The keys [start, end) of a forward scan of an index, which may be read in blocks.

    A key longer than `key_bytes_max` is truncated. `pairs_from(key)` reads the rest of the range
    pair by pair, and sorts such entries.
    """

    buffer: Buffer
    start: bytes
    end: bytes
    key_bytes_max: int
    counter: ByteCounter
    pairs_from: Callable[[bytes], Iterator[Pair]]


class IndexRows:
    """The entries in a range of one index, in index order."""

    __slots__ = ("_pairs", "_span")

    def __init__(self, pairs: Iterator[Pair], span: EntrySpan | None = None) -> None:
        self._pairs = pairs
        self._span = span

    def blocks(self, documents: DocumentLookup) -> Iterator[EntryBlock] | None:
        span = self._span
        if span is None or not (found := _live_blocks((span.buffer, span.start, span.end, None))):
            return None
        return (EntryBlock(block, record, documents, span.key_bytes_max) for block, record in found)

    def __iter__(self) -> Iterator[tuple[int, list[Value]]]:
        for key, raw in self._pairs:
            values = [] if raw == NO_VALUES else mvcc.decode_values(raw, mvcc.version_ts(key))
            yield unpack_id(key, ID_OFFSET)[0], values

    def first_entry(self) -> tuple[int, list[Value]] | None:
        if (span := self._span) is None:
            return next(iter(self), None)
        if (pair := span.buffer.first_live(span.start, span.end)) is None:
            return None
        key, raw = pair
        if len(key) > span.key_bytes_max:
            return next(iter(self), None)
        span.counter.bytes_read += len(key) - keys.SUFFIX_BYTES + len(raw)
        values = []
        if raw != NO_VALUES:
            meter_of(span.buffer.reader).charge_decoding(raw)
            values = mvcc.decode_values(raw, mvcc.version_ts(key))
        return unpack_id(key, ID_OFFSET)[0], values

    def entries(self, coll: int) -> Iterator[IndexEntry]:
        """Consume the scan as entries of the collection `coll`."""
        for key, raw in self._pairs:
            ts = mvcc.version_ts(key)
            doc_id = unpack_id(key, ID_OFFSET)[0]
            yield IndexEntry(tuple(mvcc.decode_values(raw, ts)), coll, doc_id, ts)

    def counts(self) -> Iterator[int]:
        return map(len, self._batches(sys.maxsize))

    def first(self, count: int) -> Iterator[tuple[list[int], list[list[Value]]]]:
        return ((document_ids(one.keys), covered_values(one)) for one in self._batches(count))

    def _batches(self, count: int) -> Iterator[Block]:
        """Yield the first `count` entries in blocks, with the effects of `__iter__`."""
        span = self._span
        rest = self._pairs
        size = min(count, FIRST_BLOCK_ENTRIES)
        if span and (blocks := span.buffer.live_blocks(span.start, span.end, None, size)):
            start = span.start
            meter = meter_of(span.buffer.reader)
            for block, record in blocks:
                pairs = Block(block.keys[:count], block.raws[:count])
                key_sizes = list(map(len, pairs.keys))
                if max(key_sizes) > span.key_bytes_max:
                    rest = span.pairs_from(start)
                    break
                assert record is not None, "only a historical read records nothing"
                record(0, taken := len(key_sizes))
                meter.charge_decoding(raws := b"".join(pairs.raws))
                span.counter.bytes_read += sum(key_sizes) + len(raws) - keys.SUFFIX_BYTES * taken
                yield pairs
                if not (count := count - taken):
                    return
                start = keys.after(pairs.keys[-1][: -keys.SUFFIX_BYTES])
            else:
                return
        while pairs := take_block(rest, min(count, BLOCK_ROWS)):
            count -= len(pairs)
            yield pairs
