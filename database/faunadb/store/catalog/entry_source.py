"""The index entries of all documents of a collection, for a build or a check.

It decodes as little of each document as it can.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import repeat

import msgspec

from faunadb.model.field_types import admits
from faunadb.model.schema import Document, IndexDefinition
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Value
from faunadb.store.field_decoder import (
    ID_OFFSET,
    SELECTED_FIELDS_MAX,
    FieldDecoder,
    uncompressed_sizes,
)
from faunadb.store.indexes.entries import Entry, IndexContext, compute_entries, entries_for
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import TaggedBlock, newest_blocks, prefix_of, tag_of
from faunadb.store.keyspace.ports import Reader
from faunadb.store.meter import UNMETERED

_KNOWN_FIELDS_BYTES_MAX = 256  # Longer fields rarely repeat, and would take too much memory.
_EMPTY_DOCUMENT = mvcc.encode_version({}, None)  # Is decoded in place of a deletion.


def id_of(row: mvcc.Pair) -> int:
    return keys.entry_doc_id(prefix_of(row[0]))


class _BytesRead(msgspec.Struct):
    bytes_read: int = 0


class EntrySource:
    """The documents of the time of `context` from the ID `first` on, and their entries.

    Documents with the same indexed fields and TTL have the same entries, apart from the ID at the
    end of each prefix. These entries are computed only once.
    """

    def __init__(
        self, reader: Reader, context: IndexContext, index: IndexDefinition, first: int
    ) -> None:
        start = keys.document_prefix(context.scope, context.coll.id, first)
        end = keys.successor(keys.collection_prefix(context.scope, context.coll.id))
        self._context = context
        self._index = index
        self._blocks = newest_blocks(reader, start, end, context.now_us)
        self.counter = _BytesRead()
        names = index.field_names or ()
        if index.fits and index.fits.rest and len(index.fits.fields) <= SELECTED_FIELDS_MAX:
            names = tuple(index.fits.fields)
        decodable = {name for name in names if name.isidentifier()}
        needs_document = index.has_marks or index.id in context.coll.computed_index_ids
        # The fields that determine the entries. It is empty if that takes the whole document.
        self._names = () if needs_document or len(decodable) < len(names) else names
        self._decoder = FieldDecoder(context.coll, UNMETERED, self._names)
        self._known: dict[bytes, list[tuple[bytes, Entry]]] = {}  # without the ID

    def rows(self) -> Iterator[tuple[mvcc.Pair, Sequence[Value] | None]]:
        """Yield every document, even a dead one, with its indexed fields if they are decoded."""
        can_decode = self._names and not self._index.is_aggregate
        for block in self._blocks:
            raws = block.raws
            if mvcc.DELETED in raws:
                raws = [_EMPTY_DOCUMENT if raw == mvcc.DELETED else raw for raw in raws]
            tagged = TaggedBlock(block.keys, raws, set(map(tag_of, raws)))
            self.counter.bytes_read += sum(uncompressed_sizes(tagged))
            fields: Iterable[Sequence[Value] | None] = repeat(None)
            is_small = max(tagged.tags) < mvcc.COMPRESSED
            if can_decode and is_small and (columns := self._decoder.columns(tagged)):
                fields = zip(*columns, strict=True)
            yield from zip(block, fields, strict=False)

    def document(self, row: mvcc.Pair) -> Document:
        return self._decoder.document(row)

    def entries(
        self, row: mvcc.Pair, fields: Sequence[Value] | None
    ) -> Iterable[tuple[bytes, Entry]]:
        """Return the entries by prefix for a result of `rows` that is live."""
        fits = self._index.fits
        if fits and fields and all(map(admits, fits.fields.values(), fields)):
            return ()
        if fits or not self._names:
            return compute_entries(self._context, self._index, self.document(row)).items()
        key, raw = row
        fields = fields or self._decoder.row(row)
        ttl = None if raw[0] == mvcc.LIVE else mvcc.decode_ttl(raw)
        if (known := self._known.get(encoded := encode_value([*fields, ttl]))) is not None:
            doc_id = key[ID_OFFSET : -keys.SUFFIX_BYTES]
            return [(head + doc_id, entry) for head, entry in known]
        found = entries_for(self._context, self._index, [*fields], id_of(row), ttl).items()
        if len(encoded) <= _KNOWN_FIELDS_BYTES_MAX:
            self._known[encoded] = [(prefix[: -keys.ID_BYTES], entry) for prefix, entry in found]
        return found
