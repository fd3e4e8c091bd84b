"""The decoding of stored documents a block at a time, and of only the fields that a reader uses."""

import struct
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from itertools import repeat
from operator import attrgetter, itemgetter
from typing import Any

from faunadb.errors import Malformed
from faunadb.model.field_migrations import FieldMigrations, migrated, migrations_of_fields
from faunadb.model.schema import CollectionDefinition, Document
from faunadb.model.value_codec import (
    Encoded,
    block_decoder,
    block_splitter,
    decode_value,
    encode_value,
    fields_decoder,
    joined_array,
)
from faunadb.model.values import Value
from faunadb.store.documents import decode_version, decompress
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import Block, TaggedBlock, suffix_of, tag_of, tagged_block
from faunadb.store.keyspace.mvcc import COMPRESSED, LIVE, PAYLOAD_OFFSETS, Pair
from faunadb.store.meter import UNMETERED, Meter
from faunadb.store.schema import UNCOMMITTED_US

SELECTED_FIELDS_MAX = 32  # A reader that uses more fields decodes whole documents.
ID_OFFSET = -keys.ID_BYTES - keys.SUFFIX_BYTES  # In the key of a document or an index entry.
_LONG_BYTES = 0xC5  # The first byte of the encoding of 256 to 65,535 `Bytes`.
_id_of = itemgetter(slice(ID_OFFSET, -keys.SUFFIX_BYTES))
_plain_payload = itemgetter(slice(PAYLOAD_OFFSETS[LIVE], None))
_unpack_document = struct.Struct(f">{keys.SCOPE_HEAD_BYTES}xIQ").unpack_from  # Collection and ID.
_data_of = attrgetter("data")
Column = list[Value]


class FieldDecoder:
    """The decoder of the live versions of `coll`, which is None for a system collection.

    It returns the fields `names`, which are identifiers, and None for a missing one. Only the
    migrations that concern them are applied. Its first use after `learn` costs as much as decoding
    tens of documents.
    """

    __slots__ = ("_coll", "_selection", "meter", "names", "row_count")

    def __init__(
        self, coll: CollectionDefinition | None, meter: Meter, names: Iterable[str] = ()
    ) -> None:
        self.meter = meter
        self.names = list(names)
        self.row_count = 0  # Its user may count the documents here.
        self._coll = coll
        self._selection: _Selection | None = None

    def learn(self, name: str) -> int:
        """Add `name` to `names` unless it is there, and return its position."""
        if name not in self.names:
            self.names.append(name)
            self._selection = None
        return self.names.index(name)

    def document(self, row: Pair) -> Document:
        return decode_row(row, self._coll, self.meter)

    def documents(self, block: Block) -> list[Document]:
        coll = self._coll
        if coll is not None:
            times = _times(block)
            is_current = not coll.migrations or min(times) >= _migrated_before_us(coll)
            is_plain = is_current and keys.TS_MAX not in times
            if is_plain and (data := plain_payloads(block, dict, self.meter)):
                return list(map(Document, repeat(coll.id), document_ids(block.keys), times, data))
        return [decode_row(row, coll, self.meter) for row in block]

    def row(self, row: Pair) -> Sequence[Value]:
        """Return the fields of one document."""
        key, raw = row
        selection = self._selection or self._select()
        if selection.before_us and _written_us(keys.key_ts(key)) < selection.before_us:
            return [value for (value,) in self.all_columns(tagged_block(Block([key], [raw])))]
        offset = 1
        if raw[0] != LIVE:
            raw = raw if raw[0] < COMPRESSED else decompress(raw, self.meter)
            offset = PAYLOAD_OFFSETS.get(raw[0], 0)
        self.meter.charge_decoding(raw)
        try:
            return selection.decode_row(raw[offset:])[: len(self.names)]
        except Malformed:  # The whole document resolves a placeholder or reports the error.
            return list(map(self.document(row).data.get, self.names))

    def columns(self, block: TaggedBlock) -> list[Column] | None:
        """Return each field for all documents, or None if they must be decoded whole."""
        selection = self._selection or self._select()
        fields = selection.fields
        times = _times(block) if selection.before_us else [0]
        if len(fields.sources) > SELECTED_FIELDS_MAX or _oldest(times) < fields.whole_before_us:
            return None
        payloads = self._payloads(block)
        if self.meter is not UNMETERED:  # As if all fields were decoded.
            self.meter.charge_decoding(b"".join(payloads))
        try:
            columns = selection.decode_block(payloads)
        except Malformed:  # A whole document resolves a placeholder or reports the error.
            return None
        if _oldest(times) < selection.before_us:
            columns = self._migrated(fields, columns, list(map(_written_us, times)))
        return columns[: len(self.names)]

    def all_columns(self, block: TaggedBlock) -> list[Column]:
        """Return each field for all documents, and decode them whole if necessary."""
        if (found := self.columns(block)) is not None:
            return found
        documents = self.documents(block)
        return [field_of(documents, name) for name in self.names]

    def encoded_columns(self, block: TaggedBlock) -> list[Sequence[Encoded]]:
        """Return the encoding of each value of `all_columns`. Usually, none is decoded for that."""
        selection = self._selection or self._select()
        if not selection.before_us or _oldest(_times(block)) >= selection.before_us:
            columns = selection.split_block(self._payloads(block))[: len(self.names)]
            if not any(map(_may_have_placeholder, columns)):
                return list(columns)
        return list(map(_encoded, self.all_columns(block)))

    def _select(self) -> _Selection:
        migrations = () if self._coll is None else self._coll.migrations
        fields = migrations_of_fields(self.names, migrations, self.meter.check_time)
        self._selection = _Selection(fields)
        return self._selection

    def _payloads(self, block: TaggedBlock) -> list[bytes]:
        """Return the encoded payload of each version, without its header and uncompressed."""
        if self.meter is not UNMETERED:
            self.meter.charge_memory(sum(uncompressed_sizes(block)))
        tag, *others = block.tags
        if tag in PAYLOAD_OFFSETS and not others:
            return list(map(itemgetter(slice(PAYLOAD_OFFSETS[tag], None)), block.raws))
        return [raw[PAYLOAD_OFFSETS.get(raw[0], 0) :] for raw in map(mvcc.uncompressed, block.raws)]

    def _migrated(
        self, fields: FieldMigrations, columns: list[Column], times: list[int]
    ) -> list[Column]:
        """Apply each migration to the rows that were written before it."""
        for before_us, steps in map(attrgetter("before_us", "steps"), fields.migrations):
            if old := [place for place, ts in enumerate(times) if ts < before_us]:
                is_all = len(old) == len(times)
                parts = columns if is_all else [[one[place] for place in old] for one in columns]
                named = dict(zip(fields.sources, parts, strict=True))
                parts = list(map(migrated(named, steps, self.meter.check_time).__getitem__, named))
                columns = parts if is_all else list(map(_replaced, columns, repeat(old), parts))
        return columns


class _Selection:
    """The decoders of the `sources` of some `fields`. Each is built when it is first used."""

    def __init__(self, fields: FieldMigrations) -> None:
        self.fields = fields
        self.before_us = fields.before_us

    @cached_property
    def decode_row(self) -> Callable[[bytes], Sequence[Value]]:
        return fields_decoder(self.fields.sources)

    @cached_property
    def decode_block(self) -> Callable[[list[bytes]], list[Column]]:
        return block_decoder(self.fields.sources)

    @cached_property
    def split_block(self) -> Callable[[list[bytes]], list[list[Encoded]]]:
        return block_splitter(self.fields.sources)


def _may_have_placeholder(column: Sequence[Encoded]) -> bool:
    if memoryview(column[0])[0] == _LONG_BYTES:  # Embeddings are slow to search, and often match.
        column = [one for one in column if memoryview(one)[0] != _LONG_BYTES]
    return mvcc.PLACEHOLDER in b"".join(column)


def _encoded(column: Column) -> Sequence[Encoded]:
    """Encode each object once, because a migration can add a large value to every document."""
    distinct = dict(zip(map(id, column), column, strict=True))
    encoded = dict(zip(distinct, map(encode_value, distinct.values()), strict=True))
    return list(map(encoded.__getitem__, map(id, column)))


def _replaced(column: Column, places: list[int], values: Column) -> Column:
    found = column.copy()
    for place, value in zip(places, values, strict=True):
        found[place] = value
    return found


def _migrated_before_us(coll: CollectionDefinition) -> int:
    return max(migration.before_us for migration in coll.migrations)


def _times(block: Block) -> list[int]:
    """Return the timestamp of each version. That of a buffered write is `keys.TS_MAX`."""
    return list(map(keys.TS_MAX.__sub__, map(int.from_bytes, map(suffix_of, block.keys))))


def _written_us(ts: int) -> int:
    """Return the time that decides which migrations a version needs."""
    return min(ts, UNCOMMITTED_US - 1)


def _oldest(times: list[int]) -> int:
    return _written_us(min(times))


def field_of(documents: Iterable[Document], name: str) -> Column:
    return list(map(dict.get, map(_data_of, documents), repeat(name)))


def decode_row(row: Pair, coll: CollectionDefinition | None, meter: Meter) -> Document:
    """Decode and migrate the live version of a document."""
    key, raw = row
    number, doc_id = _unpack_document(key)
    return decode_version(raw, mvcc.version_ts(key), number, doc_id, coll, meter=meter)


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


def uncompressed_sizes(block: TaggedBlock) -> list[int]:
    return list(map(len if max(block.tags) < COMPRESSED else mvcc.uncompressed_bytes, block.raws))
