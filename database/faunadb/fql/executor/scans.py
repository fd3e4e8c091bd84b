"""Scans that decode only the fields that a query uses, and read covered fields from the index.

They apply if the reader may read every document of a user collection (`may_read_all`). Otherwise a
predicate must see each version, and `sets.py` decodes and authorizes the documents one by one.

A scan yields a `Doc` without a version. `doc.name` then takes the field from the index entry, or
decodes it from the stored row. Any other use loads the whole version.

Invariants:
- A field is served only while `is_current`: with the privileges, read time and writes of the scan.
  A document that reaches a function with a role, an `at` or a write is read in the ordinary way.
- A row costs the same steps and `read_ops` whether or not it is decoded. They are charged when the
  row is found, so a page that is too large for the event loop leaves it before any decoding. Only
  the count of an index range costs fewer steps, because it creates no value for an entry.

Note: a covered read depends on the index entry and not on the document. That is enough for
validation, because a write that changes a covered field or the TTL also writes the entry.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import repeat
from operator import attrgetter, itemgetter
from typing import Any

from faunadb.fql.runtime.authorization import counts_reads, current_read_grant, may_read_all
from faunadb.fql.runtime.budget import READ_STEPS, ROW_STEPS
from faunadb.fql.runtime.documents import SPECIAL_FIELDS, computed_field_names, from_stored, read_at
from faunadb.fql.runtime.registry import METHODS
from faunadb.fql.runtime.state import (
    FREE_READ_BYTES,
    NOT_SCANNED,
    READ,
    Context,
    Doc,
    Runtime,
    SetValue,
)
from faunadb.fql.runtime.view import Document, DocumentRows, IndexRows, RowBlock
from faunadb.model.schema import USER_COLLECTION_MIN, IndexDefinition, IndexStatus, Path
from faunadb.model.values import Date, Ref, Time, Value

INDEX_ROW_STEPS = 2 * READ_STEPS  # An index entry and its document.
COUNTED_ENTRY_STEPS = 2
BATCH_MIN = 8  # Fewer entries or documents are cheaper to read one by one.
WHOLE_DOCUMENTS_MAX = 64  # A scan decodes this many in full before it builds a decoder for fields.
SELECTED_FIELDS_MAX = 8  # The fields that a scan decodes separately.
# A term of one of these types is identical to the field that it matches. An object need not have
# the same field order, and a Long is read back as an Int.
_EXACT_TERMS = frozenset({str, int, bool, Time, Date, Ref})
_EXACT_TERMS_AFTER_WRITE = _EXACT_TERMS - {Time}  # A time also matches a pending `TransactionTime`.
CONVERTED = frozenset({dict, list, Ref})  # The stored types that differ from run-time values.
_NO_FIELDS = IndexDefinition(0, "", (), (), IndexStatus.COMPLETE, queryable=False, collation=0)
_data_of, _values_of, _time_of, _scan_of = map(attrgetter, ("data", "values", "at", "scan"))
_IN_DOCUMENT, _NOT_STORED = -1, -2  # The slots of names that are not in `Doc.values`.


def is_unrestricted(rt: Runtime, reader: Context, coll: int, at: int | None) -> bool:
    """Return whether the scans of this module apply."""
    if (grant := current_read_grant(rt, reader, coll, at)) is not None:
        return grant.always
    return coll >= USER_COLLECTION_MIN and rt.run_as(reader, may_read_all, rt, coll, at)


def authorized_entries(
    rt: Runtime,
    rows: Iterable[tuple[int, list[Any]]],
    coll: int,
    doc_at: int | None,
    reader: Context,
    at: int | None,
) -> Iterator[tuple[Doc, list[Any]]]:
    """Read the document of each index entry at `at`, and yield those that `reader` may read."""
    for doc_id, values in rows:
        rt.charge(READ_STEPS)
        doc = Doc(coll, doc_id, doc_at, author=reader)
        # The entry belongs to the version at `at`, so that version decides.
        if rt.run_as(reader, read_at, rt, doc, at) is not None:
            yield doc, [values, doc_id]


def report_authorized(
    rt: Runtime,
    operation: str,
    source: SetValue,
    index: IndexDefinition | None,
    rows: Iterable[Any],
    authorized: Callable[[Iterable[Any]], Iterator[Any]],
) -> Iterator[Any]:
    """Report a read and return its `authorized` rows. The others count only for an admin."""
    if rt.exact_stats:
        return authorized(rt.report(operation, source, index, iter(rows)))
    return rt.report(operation, source, index, authorized(rows))


def uncovered_scan(rt: Runtime, reader: Context, coll: int, at: int | None) -> "IndexScan":
    """Return a scan of entries that cover no field."""
    return IndexScan(rt, reader, coll, at, _NO_FIELDS, ())


def count_rows(rt: Runtime, reader: Context, blocks: Iterator[int], row_steps: int) -> int:
    """Return the total size of `blocks`, and charge `row_steps` for each of their rows."""
    total = 0
    counted = counts_reads(rt, reader)
    for count in blocks:
        total += count
        rt.reads += count
        rt.own_reads += count * counted
        rt.charge(count * row_steps)
        rt.charge_bytes_read()
    return total


class _Scan:
    """The common part of both kinds of scan. It implements `state.Scan`."""

    __slots__ = ("_base_at", "_slots", "at", "coll", "epoch", "reader")

    def __init__(self, rt: Runtime, reader: Context, coll: int, at: int | None) -> None:
        self.epoch, self.at = rt.epoch, at
        self.reader = reader
        self.coll = coll
        self._base_at = rt.base_at
        self._slots: dict[str, int] = {}  # The position in `Doc.values` of each name used so far.

    def is_current(self, rt: Runtime) -> bool:
        return (
            rt.context is self.reader
            and rt.epoch == self.epoch
            and rt.at is self.at
            and rt.base_at is self._base_at
            and rt.effect_limit >= READ
        )

    def field(self, rt: Runtime, doc: Doc, name: str) -> Any:
        if not self.is_current(rt):
            return NOT_SCANNED
        slot = self._slots.get(name)
        if slot is None:
            is_stored = is_stored_field(rt, self.coll, name)
            slot = self._slots[name] = self._find_slot(name) if is_stored else _NOT_STORED
        if slot >= 0:
            values = doc.values
            value = values[slot] if slot < len(values) else self._decode_values(doc)[slot]
        elif slot == _NOT_STORED:
            return NOT_SCANNED
        elif (document := doc.version or self.load(rt, doc)) is not None:
            value = document.data.get(name)
        else:
            return NOT_SCANNED
        return from_stored(value, rt, doc.at) if type(value) in CONVERTED else value

    def load(self, rt: Runtime, doc: Doc) -> Document | None:
        raise NotImplementedError

    def column(self, block: RowBlock, name: str, places: Sequence[int]) -> list[Value] | None:
        """Return the stored field `name` for some rows of a block, as `RowBlock.field` does."""
        return block.field(name, places)

    def _find_slot(self, name: str) -> int:
        raise NotImplementedError

    def _decode_values(self, doc: Doc) -> Sequence[Value]:
        """Extend `doc.values` to all slots, and return it."""
        raise NotImplementedError


class CollectionScan(_Scan):
    """A scan of documents. It learns which fields the query uses from its first documents."""

    __slots__ = ("_decode", "_loaded_count", "_names", "_rows")

    def __init__(
        self, rt: Runtime, reader: Context, coll: int, at: int | None, rows: DocumentRows
    ) -> None:
        super().__init__(rt, reader, coll, at)
        self._rows = rows
        self._loaded_count = 0
        self._names: tuple[str, ...] = ()
        self._decode: Callable[[Any], Sequence[Value]] | None = None

    def elements(self, rt: Runtime, doc_at: int | None) -> Iterator[tuple[Doc, int]]:
        """Yield each document, which retains the read time `doc_at`, and its ID."""
        coll = self.coll
        view = rt.view
        counted = counts_reads(rt, self.reader)
        for doc_id, row in self._rows:
            rt.steps_left -= ROW_STEPS
            if rt.steps_left < rt.checkpoint:
                rt.check_budget()
            if view.bytes_read - rt.bytes_charged > FREE_READ_BYTES:
                rt.charge_bytes_read()
            rt.reads += 1
            rt.own_reads += counted
            yield Doc(coll, doc_id, doc_at, rt.context, self, counted, row), doc_id

    def load(self, rt: Runtime, doc: Doc) -> Document:  # noqa: ARG002 - part of `Scan`
        self._loaded_count += 1
        if self._loaded_count == WHOLE_DOCUMENTS_MAX:
            self._slots.clear()  # From now on, `_find_slot` selects the fields that are used.
        document = doc.version = self._rows.document(doc.row)
        doc.epoch, doc.version_at = self.epoch, self.at
        return document

    def _find_slot(self, name: str) -> int:
        if self._loaded_count < WHOLE_DOCUMENTS_MAX or len(self._names) >= SELECTED_FIELDS_MAX:
            return _IN_DOCUMENT
        self._names = (*self._names, name)
        self._decode = None
        return len(self._names) - 1

    def _decode_values(self, doc: Doc) -> Sequence[Value]:
        if self._decode is None:
            self._decode = self._rows.decoder(self._names)
        values = doc.values = self._decode(doc.row)
        return values


class IndexScan(_Scan):
    """A scan of an index. It reads a document only for a field that the index does not cover."""

    __slots__ = ("_exact_terms", "_index", "_rows", "_terms")

    def __init__(
        self,
        rt: Runtime,
        reader: Context,
        coll: int,
        at: int | None,
        index: IndexDefinition,
        terms: Sequence[Value],
    ) -> None:
        super().__init__(rt, reader, coll, at)
        self._index = index
        self._terms = terms
        self._exact_terms = _EXACT_TERMS_AFTER_WRITE if rt.writes else _EXACT_TERMS
        self._rows: DocumentRows | None = None  # It decodes the rows that a block has read.

    def elements(
        self, rt: Runtime, rows: Iterable[tuple[int, list[Any]]], doc_at: int | None
    ) -> Iterator[tuple[Doc, list[Any]]]:
        """Yield each document, which retains the read time `doc_at`, and its position."""
        coll = self.coll
        view = rt.view
        reader = self.reader
        counted = counts_reads(rt, reader)
        for doc_id, values in rows:
            rt.steps_left -= INDEX_ROW_STEPS
            if rt.steps_left < rt.checkpoint:
                rt.check_budget()
            if view.bytes_read - rt.bytes_charged > FREE_READ_BYTES:
                rt.charge_bytes_read()
            rt.reads += 1
            rt.own_reads += counted
            yield Doc(coll, doc_id, doc_at, reader, self, counted, None, values), [values, doc_id]

    def document(self, rt: Runtime, doc_id: int, values: list[Any], doc_at: int | None) -> Doc:
        """Return the document of one entry, and count its read. The caller has charged for it."""
        counted = counts_reads(rt, self.reader)
        rt.reads += 1
        rt.own_reads += counted
        return Doc(self.coll, doc_id, doc_at, self.reader, self, counted, None, values)

    def leading(
        self, rt: Runtime, rows: IndexRows, doc_at: int | None, count: int
    ) -> list[tuple[Doc, list[Any]]]:
        """Return the first `count` results of `elements`, which are read in blocks."""
        coll = self.coll
        reader = self.reader
        found = list[tuple[Doc, list[Any]]]()
        counted = counts_reads(rt, reader)
        for ids, covered in rows.first(count):
            rt.charge(len(ids) * INDEX_ROW_STEPS)
            rt.charge_bytes_read()
            rt.reads += len(ids)
            rt.own_reads += len(ids) * counted
            found += [
                (Doc(coll, doc_id, doc_at, reader, self, counted, None, values), [values, doc_id])
                for doc_id, values in zip(ids, covered, strict=True)
            ]
        return found

    def load_all(self, rt: Runtime, docs: Sequence[Doc]) -> None:
        """Do what `load` does for most of `docs`, in blocks."""
        unread = {doc.id: doc for doc in docs if doc.version is None and doc.row is None}
        if len(unread) < BATCH_MIN or self.at is not None:
            return
        for documents in rt.view.rows(self.coll).fetch(list(unread)):
            rt.charge_bytes_read()
            for document in documents:
                doc = unread[document.id]
                doc.version, doc.epoch, doc.version_at = document, self.epoch, None

    def columns(
        self, rt: Runtime, docs: Sequence[Doc], names: Sequence[str]
    ) -> list[list[Any]] | None:
        """Return the result of `field` for each of the stored fields `names` and each document."""
        slots = list(map(self._find_slot, names))
        count = len(self._index.values)
        if _IN_DOCUMENT in slots:
            self.load_all(rt, docs)
            versions: list[Any] = [doc.version or self.load(rt, doc) for doc in docs]
            if not all(versions):
                return None
        columns = []
        for name, slot in zip(names, slots, strict=True):
            column: list[Any]
            if slot == _IN_DOCUMENT:
                column = list(map(dict.get, map(_data_of, versions), repeat(name)))
            elif slot < count:
                column = list(map(itemgetter(slot), map(_values_of, docs)))
            else:
                column = [self._terms[slot - count]] * len(docs)
            if not CONVERTED.isdisjoint(map(type, column)):
                column = list(map(from_stored, column, repeat(rt), map(_time_of, docs)))
            columns.append(column)
        return columns

    def load(self, rt: Runtime, doc: Doc) -> Document | None:
        if doc.row is None:
            document = doc.version = rt.view.get(doc.coll, doc.id, at=self.at)
        else:
            self._rows = self._rows or rt.view.rows(self.coll)
            document = doc.version = self._rows.document(doc.row)
        doc.epoch, doc.version_at = self.epoch, self.at
        rt.charge_bytes_read()
        return document

    def uncovered(self, names: Sequence[str]) -> list[str]:
        """Return the stored fields among `names` that only a document has."""
        return [name for name in names if self._find_slot(name) == _IN_DOCUMENT]

    def column(self, block: Any, name: str, places: Sequence[int]) -> list[Value] | None:
        slot = self._find_slot(name)
        count = len(self._index.values)
        if slot == _IN_DOCUMENT:
            return super().column(block, name, places)
        return (
            block.covered(slot, places)
            if slot < count
            else [self._terms[slot - count]] * len(places)
        )

    def _find_slot(self, name: str) -> int:
        path = Path((name,))
        values = self._index.values
        for slot, value in enumerate(values):
            if value.path == path:
                return slot
        for number, term in enumerate(self._index.terms):
            if term == path and type(self._terms[number]) in self._exact_terms:
                return len(values) + number
        return _IN_DOCUMENT

    def _decode_values(self, doc: Doc) -> Sequence[Value]:
        values = doc.values = (*doc.values, *self._terms)
        return values


def index_scan_of(rt: Runtime, items: Sequence[Any]) -> IndexScan | None:
    """Return the current scan that has found all `items`, if they are worth reading together."""
    if len(items) < BATCH_MIN or rt.hints is not None or set(map(type, items)) != {Doc}:
        return None
    scan, *others = set(map(_scan_of, items))
    return scan if type(scan) is IndexScan and not others and scan.is_current(rt) else None


def is_stored_field(rt: Runtime, coll: int, name: str) -> bool:
    """Return whether `doc.name` is the stored field `name`, and not built in or computed."""
    return (
        name.isidentifier()
        and name not in SPECIAL_FIELDS
        and name not in METHODS[Doc]
        and name not in computed_field_names(rt, coll)
    )
