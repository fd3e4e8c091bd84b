"""Scans that leave their versions encoded, so that a query decodes only what it uses.

A row is the stored key and value of one visible document or index entry. FQL treats it as opaque
and passes it back to the scan that returned it. These classes implement the protocols of the same
names in `fql/runtime/view.py`.

Note: a scan can be consumed only once.
"""

from collections.abc import Callable, Iterator
from itertools import chain
from typing import Any

import msgspec

from faunadb.model.schema import CollectionDefinition, Document, IndexEntry
from faunadb.model.values import Value
from faunadb.store.field_decoder import ID_OFFSET, FieldDecoder
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import (
    BLOCK_PAIRS_MAX,
    LiveBlocks,
    prefix_of,
    tagged_block,
    take_block,
)
from faunadb.store.keyspace.mvcc import (
    COMPRESSED,
    NO_VALUES,
    Pair,
    uncompressed_bytes,
)
from faunadb.store.meter import UNMETERED, Meter, meter_of
from faunadb.store.row_blocks import (
    FIRST_BLOCK_ROWS,
    ByteCounter,
    DocumentBlock,
    EntryBlock,
    unpack_id,
)
from faunadb.store.writes.buffer import Buffer

LiveBlocksOf = Callable[[int], LiveBlocks | None]  # `Buffer.live_blocks` for the range of a scan.
Wanted = Callable[[], int]  # It returns how many more rows the consumer wants.
CachedBlocks = Callable[[FieldDecoder, Wanted, Callable[[], bool]], Iterator[Any]]


class DocumentRows:
    """The documents in a range of one collection. `coll` is None for a system collection."""

    __slots__ = ("_cached", "_counter", "_live_blocks", "_pairs", "decoder")

    def __init__(
        self,
        pairs: Iterator[Pair],
        coll: CollectionDefinition | None,
        counter: ByteCounter,
        meter: Meter = UNMETERED,
        live_blocks: LiveBlocksOf = lambda _: None,
        *,
        cached: CachedBlocks | None = None,
    ) -> None:
        self._cached = cached
        self._live_blocks = live_blocks
        self._pairs = pairs
        self._counter = counter
        self.decoder = FieldDecoder(coll, meter)

    def __iter__(self) -> Iterator[tuple[int, Pair]]:
        # This object lives as long as any row is in use, and must not keep the scan open.
        counter = self._counter
        pairs = self._pairs
        self._pairs = iter(())
        for pair in pairs:
            key, raw = pair
            counter.bytes_read += len(raw) if raw[0] < COMPRESSED else uncompressed_bytes(raw)
            yield unpack_id(key, ID_OFFSET)[0], pair

    @property
    def may_be_cached(self) -> bool:
        return self._cached is not None

    def cached_blocks(self, wanted: Wanted, is_wide: Callable[[], bool]) -> Iterator[Any]:
        assert self._cached is not None
        self._pairs = iter(())
        return self._cached(self.decoder, wanted, is_wide)

    def blocks(self, wanted: Wanted) -> Iterator[DocumentBlock]:
        counter = self._counter
        decoder = self.decoder
        pairs = self._pairs
        self._pairs = iter(())
        if found := self._live_blocks(_first_size(wanted)):
            for block, record in found:
                yield DocumentBlock(block, record, counter, decoder)
        else:
            while (rest := take_block(pairs, min(wanted(), BLOCK_PAIRS_MAX))).keys:
                yield DocumentBlock(tagged_block(rest), None, counter, decoder)

    def document(self, row: Pair) -> Document:
        return self.decoder.document(row)


class EntrySpan(msgspec.Struct, frozen=True):
    """The keys [start, end) of a scan of an index, which may be read in blocks.

    `past` is their time, or None for the query's snapshot. A key longer than `key_bytes_max` is
    truncated. `pairs(start, end)` reads a part of the range pair by pair, and sorts such entries.
    """

    buffer: Buffer
    start: bytes
    end: bytes
    past: int | None
    key_bytes_max: int
    counter: ByteCounter
    pairs: Callable[[bytes, bytes], Iterator[Pair]]
    reverse: bool


class IndexRows:
    """The entries in a range of one index, in index order."""

    __slots__ = ("_pairs", "_span")

    def __init__(self, pairs: Iterator[Pair], span: EntrySpan | None = None) -> None:
        self._pairs = pairs
        self._span = span

    @property
    def can_skip(self) -> bool:
        span = self._span
        return span is not None and span.past is None and not span.reverse

    def skipped(self, block: EntryBlock, doc_id: int) -> IndexRows:
        """Count the entries up to that of `doc_id` as read, and return the others."""
        span = self._span
        assert span is not None
        start = block.key_after(doc_id)
        span.buffer.record_range_read(span.start, start)
        return IndexRows(span.pairs(start, span.end), msgspec.structs.replace(span, start=start))

    def blocks(self, wanted: Wanted) -> Iterator[EntryBlock]:
        pairs = self._pairs
        if (span := self._span) is not None:
            buffer = span.buffer
            rest_range = span.start, span.end
            size = _first_size(wanted)
            if found := buffer.live_blocks(*rest_range, span.past, size, reverse=span.reverse):
                for block, record in found:
                    if max(map(len, block.keys)) > span.key_bytes_max:
                        pairs = span.pairs(*rest_range)
                        break
                    yield EntryBlock(block, record, span.counter, meter_of(buffer.reader))
                    last = prefix_of(block.keys[-1])
                    rest_range = (
                        (span.start, last) if span.reverse else (keys.after(last), span.end)
                    )
                else:
                    return
        while (rest := take_block(pairs, min(wanted(), BLOCK_PAIRS_MAX))).keys:
            yield EntryBlock(rest, None, None, UNMETERED)  # The pairs have been charged for.

    def __iter__(self) -> Iterator[tuple[int, list[Value]]]:
        for key, raw in self._pairs:
            values = [] if raw == NO_VALUES else mvcc.decode_values(raw, mvcc.version_ts(key))
            yield unpack_id(key, ID_OFFSET)[0], values

    def first_entry(self) -> tuple[int, list[Value]] | None:
        if (span := self._span) is None or span.past is not None or span.reverse:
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


class ChainedRows(IndexRows):
    """The entries of several ranges of one index. Each range is opened when it is reached."""

    __slots__ = ("_parts",)

    def __init__(self, parts: Iterator[IndexRows]) -> None:
        super().__init__(chain.from_iterable(part._pairs for part in parts))  # noqa: SLF001
        self._parts = parts

    def blocks(self, wanted: Wanted) -> Iterator[EntryBlock]:
        for part in self._parts:
            yield from part.blocks(wanted)


def _first_size(wanted: Wanted) -> int:
    return min(wanted(), FIRST_BLOCK_ROWS)
