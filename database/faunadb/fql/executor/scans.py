"""Scans that decode only the fields that a query uses, and read covered fields from the index.

A document that has a scan is known to be readable for the scan's reader. Either that reader may
read every document that the scan finds (`may_read_all`), or a batch has applied the read
predicates. The plain evaluator decodes and authorizes any other document by itself.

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

from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter, itemgetter
from typing import Any

from faunadb.fql.runtime.authorization import current_read_grant, may_read_all
from faunadb.fql.runtime.budget import READ_STEPS, ROW_STEPS
from faunadb.fql.runtime.context import SERVER_ROLES, Context, ReadTime
from faunadb.fql.runtime.documents import computed_field_names, from_stored, read_at
from faunadb.fql.runtime.registry import METHODS
from faunadb.fql.runtime.state import FREE_READ_BYTES, READ, Runtime
from faunadb.fql.runtime.values import NOT_SCANNED, Doc
from faunadb.fql.runtime.view import Document, DocumentLookup, DocumentRows
from faunadb.model.schema import (
    SPECIAL_FIELDS,
    USER_COLLECTION_MIN,
    IndexDefinition,
    IndexStatus,
    Path,
)
from faunadb.model.values import Date, Ref, Time, Value

INDEX_ROW_STEPS = 2 * READ_STEPS  # An index entry and its document.
COUNTED_ENTRY_STEPS = 2
WHOLE_DOCUMENTS_MAX = 64  # A scan decodes this many in full before it builds a decoder for fields.
SELECTED_FIELDS_MAX = 8  # The fields that a scan decodes separately.
# A term of one of these types is identical to the field that it matches. An object need not have
# the same field order, and a Long is read back as an Int.
_EXACT_TERMS = frozenset({str, int, bool, Time, Date, Ref})
_EXACT_TERMS_AFTER_WRITE = _EXACT_TERMS - {Time}  # A time also matches a pending `TransactionTime`.
CONVERTED = frozenset({dict, list, Ref})  # The stored types that differ from run-time values.
_NO_FIELDS = IndexDefinition(0, "", (), (), IndexStatus.COMPLETE, queryable=False, collation=0)
_values_of = attrgetter("values")
_privileges_of = attrgetter("role", "roles", "function_role")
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


def uncovered_scan(rt: Runtime, reader: Context, coll: int, at: int | None) -> IndexScan:
    """Return a scan of entries that cover no field."""
    return IndexScan(rt, reader, coll, at, _NO_FIELDS, ())


class Scan:
    """The common part of both kinds of scan. It implements `state.Scan`."""

    __slots__ = (
        "_base_at",
        "_documents",
        "_slots",
        "at",
        "coll",
        "column_names",
        "epoch",
        "reader",
    )

    def __init__(self, rt: Runtime, reader: Context, coll: int, at: int | None) -> None:
        self.epoch, self.at = rt.epoch, at
        self.reader = reader
        self.coll = coll
        self._base_at = rt.base_at
        self._documents: DocumentLookup | None = None
        self.column_names: dict[str, None] = {}  # The fields that batches have used.
        self._slots: dict[str, int] = {}  # The position in `Doc.values` of each name used so far.

    def documents(self, rt: Runtime) -> DocumentLookup:
        """Return the reader of its documents by their IDs."""
        self._documents = self._documents or rt.view.documents(self.coll, at=self.at)
        return self._documents

    def serves(self, rt: Runtime, doc_at: int | None) -> bool:
        """Return whether a read now would find the same version of a document of this scan.

        `doc_at` is the read time that the document retains. Unlike `is_current`, this accepts
        another context that may read at least what `reader` may, as that of a computed field can.
        """
        at = rt.at if doc_at is None else doc_at
        if rt.epoch != self.epoch or at is not self.at or rt.base_at is not self._base_at:
            return False
        context = rt.context
        reader = self.reader
        if context is reader:
            return True
        if type(at) is ReadTime or rt.past_snapshot is not None:
            return False  # The context that chose the time must be able to read it too.
        return context.role in SERVER_ROLES or _privileges_of(context) == _privileges_of(reader)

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

    def column(
        self,
        rt: Runtime,  # noqa: ARG002
        block: Any,
        name: str,
        places: Sequence[int],
        terms: Sequence[Sequence[Value]] | None,  # noqa: ARG002
    ) -> list[Value] | None:
        """Return the stored field `name` for some rows of a block, or None if they are too large.

        `terms` has the terms of each row of the block, unless they are those of this scan.
        """
        self.column_names[name] = None
        found: list[Value] | None = block.field(name, places)
        return found

    def covers(self, name: str) -> bool:  # noqa: ARG002
        """Return whether the scan knows the stored field `name` without reading a document."""
        return False

    def covered(self, docs: Sequence[Doc], name: str) -> list[Value]:
        """Return a field that the scan `covers`, for some of its documents."""
        raise NotImplementedError

    def _find_slot(self, name: str) -> int:
        raise NotImplementedError

    def _decode_values(self, doc: Doc) -> Sequence[Value]:
        """Extend `doc.values` to all slots, and return it."""
        raise NotImplementedError


class CollectionScan(Scan):
    """A scan of documents. It learns which fields the query uses from its first documents."""

    __slots__ = ("_loaded_count", "_rows")

    def __init__(
        self, rt: Runtime, reader: Context, coll: int, at: int | None, rows: DocumentRows
    ) -> None:
        super().__init__(rt, reader, coll, at)
        self._rows = rows
        self._loaded_count = 0

    def elements(self, rt: Runtime, doc_at: int | None) -> Iterator[tuple[Doc, int]]:
        """Yield each document, which retains the read time `doc_at`, and its ID."""
        coll = self.coll
        view = rt.view
        for doc_id, row in self._rows:
            rt.steps_left -= ROW_STEPS
            if rt.steps_left < rt.checkpoint:
                rt.check_budget()
            if view.bytes_read - rt.bytes_charged > FREE_READ_BYTES:
                rt.charge_bytes_read()
            rt.reads += 1
            yield Doc(coll, doc_id, doc_at, rt.context, self, row), doc_id

    def load(self, rt: Runtime, doc: Doc) -> Document:  # noqa: ARG002 - part of `Scan`
        self._loaded_count += 1
        if self._loaded_count == WHOLE_DOCUMENTS_MAX:
            self._slots.clear()  # From now on, `_find_slot` selects the fields that are used.
        document = doc.version = self._rows.document(doc.row)
        doc.epoch, doc.version_at = self.epoch, self.at
        return document

    def _find_slot(self, name: str) -> int:
        if self._loaded_count < WHOLE_DOCUMENTS_MAX or len(self._slots) >= SELECTED_FIELDS_MAX:
            return _IN_DOCUMENT
        return self._rows.decoder.learn(name)

    def _decode_values(self, doc: Doc) -> Sequence[Value]:
        values = doc.values = self._rows.decoder.row(doc.row)
        return values


class IndexScan(Scan):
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
        for doc_id, values in rows:
            rt.steps_left -= INDEX_ROW_STEPS
            if rt.steps_left < rt.checkpoint:
                rt.check_budget()
            if view.bytes_read - rt.bytes_charged > FREE_READ_BYTES:
                rt.charge_bytes_read()
            rt.reads += 1
            yield Doc(coll, doc_id, doc_at, reader, self, None, values), [values, doc_id]

    def document(self, rt: Runtime, doc_id: int, values: list[Any], doc_at: int | None) -> Doc:
        """Return the document of one entry, and count its read. The caller has charged for it."""
        rt.reads += 1
        return Doc(self.coll, doc_id, doc_at, self.reader, self, None, values)

    def load(self, rt: Runtime, doc: Doc) -> Document | None:
        if doc.row is None:
            document = doc.version = rt.view.get(doc.coll, doc.id, at=self.at)
        else:
            self._rows = self._rows or rt.view.rows(self.coll)
            document = doc.version = self._rows.document(doc.row)
        doc.epoch, doc.version_at = self.epoch, self.at
        rt.charge_bytes_read()
        return document

    def column(
        self,
        rt: Runtime,
        block: Any,
        name: str,
        places: Sequence[int],
        terms: Sequence[Sequence[Value]] | None,
    ) -> list[Value] | None:
        self.column_names[name] = None
        slot = self._find_slot(name)
        count = len(self._index.values)
        if slot == _IN_DOCUMENT:
            found: list[Value] | None = block.field(self.documents(rt), name, places)
            return found
        if slot < count:
            return list(map(itemgetter(slot), block.values(places)))
        if terms is None:
            return [self._terms[slot - count]] * len(places)
        return [terms[place][slot - count] for place in places]

    def selecting_fields(self, rt: Runtime) -> dict[str, Value]:
        """Return fields that exactly its documents have, if it is in ID order, or else {}."""
        fields = {}
        for path, term in zip(self._index.terms, self._terms, strict=False):
            name = str(path.parts[0])
            if path != Path((name,)) or type(term) not in (str, int, bool, Ref):
                return {}
            if is_stored_field(rt, self.coll, name):
                fields[name] = term
        return fields if len(fields) == len(self._index.terms) and not self._index.values else {}

    def restrict_terms(self, lookups: Sequence[Sequence[Value]]) -> None:
        """Serve a field from the terms only if its type is the same in all of these lookups."""
        kinds = [set(map(type, column)) for column in zip(*lookups, strict=True)]
        mixed = set().union(*[one for one in kinds if len(one) > 1])
        self._exact_terms -= mixed

    def covers(self, name: str) -> bool:
        return self._find_slot(name) != _IN_DOCUMENT

    def covered(self, docs: Sequence[Doc], name: str) -> list[Value]:
        slot = self._find_slot(name)
        known = list(map(_values_of, docs))
        if slot >= min(map(len, known)):
            known = [
                doc.values if slot < len(doc.values) else self._decode_values(doc) for doc in docs
            ]
        return list(map(itemgetter(slot), known))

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


def is_stored_field(rt: Runtime, coll: int, name: str) -> bool:
    """Return whether `doc.name` is the stored field `name`, and not built in or computed."""
    return (
        name.isidentifier()
        and name not in SPECIAL_FIELDS
        and name not in METHODS[Doc]
        and name not in computed_field_names(rt, coll)
    )
