"""Scans that leave their versions encoded, so that a query decodes only what it uses.

A row is the stored key and value of one visible document or index entry. FQL treats it as opaque
and passes it back to the scan that returned it. These classes implement the protocols of the same
names in `fql/runtime/view.py`.

Note: a scan can be consumed only once.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from operator import itemgetter
from typing import Any, Protocol

from faunadb.errors import Malformed
from faunadb.model.codec import block_decoder, fields_decoder
from faunadb.model.schema import CollectionDefinition, Document, IndexEntry
from faunadb.model.values import Value
from faunadb.store.documents import decode_version, decompress
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import LiveBlock, LiveBlocks, key_of
from faunadb.store.keyspace.mvcc import (
    COMPRESSED,
    LIVE,
    NO_VALUES,
    PAYLOAD_OFFSETS,
    Pair,
    uncompressed_bytes,
)
from faunadb.store.meter import UNMETERED, Meter

BLOCK_ROWS = 64  # The rows that `counts` reads before the caller can check its budget.
DECODER_FROM_ROWS = 64  # A scan decodes this many rows in full before it builds a block decoder.
DECODED_BLOCK_BYTES_MAX = 4 * 1024 * 1024  # Uncompressed.
_ID_OFFSET = -keys.ID_BYTES - keys.SUFFIX_BYTES  # In the key of a document or an index entry.
_unpack_id = struct.Struct(">Q").unpack_from
_unpack_document = struct.Struct(f">{keys.SCOPE_HEAD_BYTES}xIQ").unpack_from  # Collection and ID.


class ByteCounter(Protocol):
    bytes_read: int


class DocumentRows:
    """The documents in a range of one collection. `coll` is None for a system collection."""

    __slots__ = ("_blocks", "_coll", "_counter", "_meter", "_pairs")

    def __init__(
        self,
        pairs: Iterator[Pair],
        coll: CollectionDefinition | None,
        counter: ByteCounter,
        meter: Meter = UNMETERED,
        blocks: Callable[[], LiveBlocks | None] | None = None,
    ) -> None:
        self._blocks = blocks
        self._pairs, self._coll, self._counter, self._meter = pairs, coll, counter, meter

    def __iter__(self) -> Iterator[tuple[int, Pair]]:
        # This object lives as long as any row is in use, and must not keep the scan open.
        counter, pairs, self._pairs = self._counter, self._pairs, iter(())
        for pair in pairs:
            key, raw = pair
            counter.bytes_read += len(raw) if raw[0] < COMPRESSED else uncompressed_bytes(raw)
            yield _unpack_id(key, _ID_OFFSET)[0], pair

    def counts(self) -> Iterator[int]:
        while sizes := [
            len(raw) if raw[0] < COMPRESSED else uncompressed_bytes(raw)
            for _, raw in islice(self._pairs, BLOCK_ROWS)
        ]:
            self._counter.bytes_read += sum(sizes)
            yield len(sizes)

    def blocks(self) -> "Iterator[RowBlock] | None":
        found = None if self._blocks is None else self._blocks()
        if found is None:
            return None
        decoder = _BlockDecoder(self, self._migrated_before_us())
        return (RowBlock(block, record, self._counter, decoder) for block, record in found)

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


class _BlockDecoder:
    """The decoder of the same fields for all blocks of one scan."""

    def __init__(self, rows: DocumentRows, migrated_before_us: int) -> None:
        self._rows, self._migrated_before_us = rows, migrated_before_us
        self._row_count = 0
        self._decode: Callable[[list[bytes]], list[Any]] | None = None

    def __call__(self, block: LiveBlock, names: Sequence[str]) -> list[Any]:
        self._row_count += len(block.pairs)
        if self._row_count > DECODER_FROM_ROWS and not self._needs_migration(block):
            self._decode = self._decode or block_decoder(names)
            with suppress(Malformed):  # A whole document resolves a placeholder or reports it.
                return self._decode(_payloads(block))
        return [tuple(map(self._rows.document(row).data.get, names)) for row in block.pairs]

    def _needs_migration(self, block: LiveBlock) -> bool:
        before_us = self._migrated_before_us
        return before_us > 0 and min(map(keys.key_ts, map(key_of, block.pairs))) < before_us


def _payloads(block: LiveBlock) -> list[bytes]:
    tag, *others = block.tags
    if tag in PAYLOAD_OFFSETS and not others:
        return list(map(itemgetter(slice(PAYLOAD_OFFSETS[tag], None)), block.raws))
    return [raw[PAYLOAD_OFFSETS.get(raw[0], 0) :] for raw in map(mvcc.uncompressed, block.raws)]


class RowBlock:
    """Consecutive rows of a collection. `record` adds a part of them to the read set."""

    __slots__ = ("_block", "_counter", "_decoder", "_record", "_sizes", "read_count")

    def __init__(
        self,
        block: LiveBlock,
        record: Callable[[int, int], None] | None,
        counter: ByteCounter,
        decoder: _BlockDecoder,
    ) -> None:
        self._block, self._record, self._counter, self._decoder = block, record, counter, decoder
        self._sizes = list(
            map(len if max(block.tags) < COMPRESSED else uncompressed_bytes, block.raws)
        )
        self.read_count = 0

    def __len__(self) -> int:
        return len(self._sizes)

    def row(self, place: int) -> tuple[int, Pair]:
        pair = self._block.pairs[place]
        return _unpack_id(pair[0], _ID_OFFSET)[0], pair

    def fields(self, names: Sequence[str]) -> list[Any] | None:
        if len(self._sizes) > 1 and sum(self._sizes) > DECODED_BLOCK_BYTES_MAX:
            return None
        return self._decoder(self._block, names)

    def read(self, end: int) -> None:
        self._counter.bytes_read += sum(self._sizes[self.read_count : end])
        if self._record is not None:
            self._record(self.read_count, end)
        self.read_count = end


class IndexRows:
    """The entries in a range of one index, in index order."""

    __slots__ = ("_pairs",)

    def __init__(self, pairs: Iterator[Pair]) -> None:
        self._pairs = pairs

    def __iter__(self) -> Iterator[tuple[int, list[Value]]]:
        for key, raw in self._pairs:
            values = [] if raw == NO_VALUES else mvcc.decode_values(raw, mvcc.version_ts(key))
            yield _unpack_id(key, _ID_OFFSET)[0], values

    def entries(self, coll: int) -> Iterator[IndexEntry]:
        """Consume the scan as entries of the collection `coll`."""
        for key, raw in self._pairs:
            ts, doc_id = mvcc.version_ts(key), _unpack_id(key, _ID_OFFSET)[0]
            yield IndexEntry(tuple(mvcc.decode_values(raw, ts)), coll, doc_id, ts)

    def counts(self) -> Iterator[int]:
        while count := len(list(islice(self._pairs, BLOCK_ROWS))):
            yield count
