"""Blocks of documents and of index entries, whose fields are decoded a column at a time.

These classes implement `RowBlock` of `fql/runtime/view.py`.

Invariants: looking at a block has no effect. Only `read` adds rows to the read set and to the bytes
that the query has read.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice, repeat
from operator import add, itemgetter
from typing import Any, Protocol

from faunadb.errors import Malformed
from faunadb.model.codec import block_decoder, decode_value, joined_array
from faunadb.model.schema import Document
from faunadb.model.values import Value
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
    tag_of,
    take_block,
)
from faunadb.store.keyspace.keys import AFTER
from faunadb.store.keyspace.mvcc import COMPRESSED, LIVE, NO_VALUES, PAYLOAD_OFFSETS, Pair
from faunadb.store.keyspace.ports import Reader
from faunadb.store.meter import UNMETERED, Meter
from faunadb.store.writes.buffer import Buffer

DECODER_FROM_ROWS = 64  # A scan decodes this many rows in full before it builds a block decoder.
DECODED_BLOCK_BYTES_MAX = 4 * 1024 * 1024  # Uncompressed.
ROWS_PER_SEEK = 4  # A seek costs about as much as scanning this many documents.
NEARBY_IDS_MIN = 32  # Fewer documents are always found by seeks.
NEARBY_PAUSE_BLOCKS = 16  # The blocks that are found by seeks after a scan has not paid.
ID_OFFSET = -keys.ID_BYTES - keys.SUFFIX_BYTES  # In the key of a document or an index entry.
_pack_id, unpack_id = struct.Struct(">Q").pack, struct.Struct(">Q").unpack_from
_id_of = itemgetter(slice(ID_OFFSET, -keys.SUFFIX_BYTES))
_plain_payload = itemgetter(slice(PAYLOAD_OFFSETS[LIVE], None))
Column = list[Value]


class ByteCounter(Protocol):
    bytes_read: int


class FieldDecoder:
    """The decoder of the fields `names` for all blocks of one scan.

    `document` decodes a whole row. It must migrate those from before `migrated_before_us`.
    """

    def __init__(
        self,
        names: Sequence[str],
        document: Callable[[Pair], Document],
        migrated_before_us: int,
        meter: Meter,
    ) -> None:
        self.meter = meter
        self._names = names
        self._document = document
        self._migrated_before_us = migrated_before_us
        self._row_count = 0
        self._decode: Callable[[list[bytes]], list[Column]] | None = None

    def __call__(self, block: LiveBlock) -> dict[str, Column]:
        names = self._names
        self._row_count += len(block)
        if self._row_count > DECODER_FROM_ROWS and not self._needs_migration(block):
            self._decode = self._decode or block_decoder(names)
            payloads = self._payloads(block)
            with suppress(Malformed):  # A whole document resolves a placeholder or reports it.
                return dict(zip(names, self._decode(payloads), strict=True))
        documents = [self._document(row).data for row in block]
        return {name: [data.get(name) for data in documents] for name in names}

    def _payloads(self, block: LiveBlock) -> list[bytes]:
        """Return `block_payloads`, and charge as if all their fields were decoded."""
        if self.meter is UNMETERED:
            return block_payloads(block)
        self.meter.charge_memory(sum(uncompressed_sizes(block)))
        payloads = block_payloads(block)
        self.meter.charge_decoding(b"".join(payloads))
        return payloads

    def _needs_migration(self, block: LiveBlock) -> bool:
        before_us = self._migrated_before_us
        return before_us > 0 and min(map(keys.key_ts, block.keys)) < before_us


def block_payloads(block: TaggedBlock) -> list[bytes]:
    """Return the encoded payload of each version, without its header and uncompressed."""
    tag, *others = block.tags
    if tag in PAYLOAD_OFFSETS and not others:
        return list(map(itemgetter(slice(PAYLOAD_OFFSETS[tag], None)), block.raws))
    return [raw[PAYLOAD_OFFSETS.get(raw[0], 0) :] for raw in map(mvcc.uncompressed, block.raws)]


def covered_values(block: Block) -> list[list[Value]]:
    """Decode the values that live index entries cover."""
    found = plain_payloads(block, list)
    return found or [mvcc.decode_values(raw, mvcc.version_ts(key)) for key, raw in block]


def plain_payloads(block: Block, kind: type, meter: Meter = UNMETERED) -> list[Any] | None:
    """Decode payloads of type `kind` with one call, or return None if one of them needs more.

    That is so for a version that is compressed, imported or invalid, or has a TTL or a placeholder.
    """
    if set(map(tag_of, block.raws)) != {LIVE}:
        return None
    array = joined_array(list(map(_plain_payload, block.raws)))
    if array.find(mvcc.PLACEHOLDER) >= 0:
        return None
    meter.charge_decoding(array)
    try:
        payloads: Any = decode_value(array)
    except Malformed:
        return None
    return payloads if set(map(type, payloads)) == {kind} else None


def document_ids(version_keys: Iterable[bytes]) -> list[int]:
    """Return the ID in the key of each document or index entry."""
    return list(map(int.from_bytes, map(_id_of, version_keys)))


def newest_documents(reader: Reader, head: bytes, ids: Iterable[int], ts: int) -> Iterator[Pair]:
    """Yield the newest version at `ts` of each document that has one. `head` begins their keys."""
    prefixes = list(map(head.__add__, map(_pack_id, ids)))
    starts = map(add, prefixes, repeat(keys.suffix(ts)))
    ends = map(add, prefixes, repeat(AFTER))
    return filter(None, map(reader.first, starts, ends))


def uncompressed_sizes(block: TaggedBlock) -> list[int]:
    return list(map(len if max(block.tags) < COMPRESSED else mvcc.uncompressed_bytes, block.raws))


def _selected(column: Column, places: Sequence[int]) -> Column:
    return column if len(places) == len(column) else list(map(column.__getitem__, places))


class DocumentBlock:
    """Documents of one collection. `record` adds a part of them to the read set."""

    __slots__ = ("_block", "_columns", "_counter", "_decoder", "_record", "_sizes", "read_count")
    is_in_order = True

    def __init__(
        self, block: LiveBlock, record: Record | None, counter: ByteCounter, decoder: FieldDecoder
    ) -> None:
        self._block = block
        self._record = record
        self._counter = counter
        self._decoder = decoder
        self._sizes = uncompressed_sizes(block)
        self._columns: dict[str, Column] = {}
        self.read_count = 0

    def __len__(self) -> int:
        return len(self._sizes)

    def row(self, place: int) -> tuple[int, Pair, Sequence[Value]]:
        key = self._block.keys[place]
        return unpack_id(key, ID_OFFSET)[0], (key, self._block.raws[place]), ()

    def field(self, name: str, places: Sequence[int]) -> Column | None:
        if not self._columns:
            if len(self._sizes) > 1 and sum(self._sizes) > DECODED_BLOCK_BYTES_MAX:
                return None
            self._columns = self._decoder(self._block)
        return _selected(self._columns[name], places)

    def read(self, end: int) -> None:
        self._counter.bytes_read += sum(self._sizes[self.read_count : end])
        if self._record is not None:
            self._record(self.read_count, end)
        self.read_count = end


class DocumentLookup:
    """Reads stored documents by ID at the snapshot of `buffer`. `head` begins their keys."""

    def __init__(
        self, buffer: Buffer, head: bytes, counter: ByteCounter, decoder: FieldDecoder
    ) -> None:
        self._buffer = buffer
        self._head = head
        self.counter = counter
        self.decoder = decoder
        self._reader = buffer.reader
        self._pause = 0  # The calls of `_nearby` that remain until it tries a scan again.

    def blocks(self, ids: Iterable[int]) -> Iterator[DocumentBlock]:
        """Yield the documents of live index entries, in blocks that double in size."""
        rest = iter(ids)
        count = 1
        while some := list(islice(rest, count)):
            count = min(2 * count, BLOCK_PAIRS_MAX)
            for block in self.find(some):
                record = partial(self._record_part, block.keys)
                yield DocumentBlock(block, record, self.counter, self.decoder)

    def find(self, ids: list[int]) -> Iterator[LiveBlock]:
        """Yield the documents of live index entries in the order of `ids`, and record nothing."""
        prefixes = list(map(self._head.__add__, map(_pack_id, ids)))
        found = self._nearby(prefixes)
        first = self._reader.first
        ts = self._buffer.ts
        newest = keys.suffix(ts)
        pairs: Iterator[Any] = (
            found.get(prefix) or first(prefix + newest, prefix + AFTER) for prefix in prefixes
        )
        while block := take_block(pairs, len(prefixes)):
            yield live_block(block, ts)

    def _nearby(self, prefixes: list[bytes]) -> dict[bytes, Pair]:
        """Return the documents from the lowest of `prefixes` on, as far as a short scan gets.

        If the documents lie close together, that is faster than a seek for each of them.
        """
        found: dict[bytes, Pair] = {}
        self._pause -= 1
        if len(prefixes) < NEARBY_IDS_MIN or self._pause > 0:
            return found
        start = min(prefixes)
        end = keys.after(max(prefixes))
        size_bytes = 0
        for block in newest_blocks(self._reader, start, end, self._buffer.ts, len(prefixes)):
            found.update(zip(map(prefix_of, block.keys), block, strict=True))
            size_bytes += sum(map(len, block.raws))
            if len(found) > ROWS_PER_SEEK * len(prefixes) or size_bytes > DECODED_BLOCK_BYTES_MAX:
                self._pause = NEARBY_PAUSE_BLOCKS
                break
        return found

    def record(self, version_keys: Iterable[bytes]) -> None:
        """Add documents to the read set. Their index entries have the same TTL."""
        self._buffer.record_point_reads(version_keys)

    def _record_part(self, version_keys: list[bytes], first: int, last: int) -> None:
        self.record(version_keys[first:last])


class EntryBlock:
    """Consecutive entries of an index. A document is looked up when a field of it is needed."""

    def __init__(
        self, block: LiveBlock, record: Record | None, documents: DocumentLookup, key_bytes_max: int
    ) -> None:
        self._block = block
        self._record = record
        self._documents = documents
        documents.decoder.meter.charge_decoding(b"".join(block.raws))
        self._keys = block.keys
        self.is_in_order = max(map(len, self._keys)) <= key_bytes_max  # No key is truncated.
        self._values: list[list[Value]] = []
        # The documents that have been looked up, their sizes and their fields, each by place.
        self._rows: dict[int, Pair] = {}
        self._sizes: dict[int, int] = {}
        self._fields: dict[str, dict[int, Value]] = {}
        self.read_count = 0

    def __len__(self) -> int:
        return len(self._keys)

    def ids(self, places: Iterable[int]) -> list[int]:
        return document_ids(map(self._keys.__getitem__, places))

    def row(self, place: int) -> tuple[int, Pair | None, Sequence[Value]]:
        key = self._keys[place]
        raw = self._block.raws[place]
        values = [] if raw == NO_VALUES else mvcc.decode_values(raw, mvcc.version_ts(key))
        return unpack_id(key, ID_OFFSET)[0], self._rows.get(place), values

    def covered(self, number: int, places: Sequence[int]) -> Column:
        self._values = self._values or covered_values(self._block)
        return _selected(list(map(itemgetter(number), self._values)), places)

    def field(self, name: str, places: Sequence[int]) -> Column | None:
        missing = [place for place in places if place not in self._rows]
        for block in self._documents.find(self.ids(missing)):
            found = missing[: len(block)]
            missing = missing[len(block) :]
            self._rows.update(zip(found, block, strict=True))
            self._sizes.update(zip(found, uncompressed_sizes(block), strict=True))
            if sum(self._sizes.values()) > DECODED_BLOCK_BYTES_MAX:
                return None
            for each, column in self._documents.decoder(block).items():
                self._fields.setdefault(each, {}).update(zip(found, column, strict=True))
        return list(map(self._fields[name].__getitem__, places))

    def read(self, end: int) -> None:
        start = self.read_count
        self.read_count = end
        size_bytes = sum(map(len, self._keys[start:end] + self._block.raws[start:end]))
        size_bytes -= (end - start) * keys.SUFFIX_BYTES
        if self._rows:
            places = list(filter(self._rows.__contains__, range(start, end)))
            size_bytes += sum(map(self._sizes.__getitem__, places))
            self._documents.record([self._rows[place][0] for place in places])
        self._documents.counter.bytes_read += size_bytes
        if self._record is not None:
            self._record(start, end)
