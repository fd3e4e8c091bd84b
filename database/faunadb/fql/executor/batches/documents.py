"""Columns of documents: their stored fields, their loading and their authorization.

`Documents` are the rows of a column once all of them are known to exist and to be readable. The
rows of a scan are such documents from the start, and stay in their block. For any other column,
`documents_of` reads the versions together, applies the read predicates to all of them at once, and
gives each readable `Doc` a scan, which records that decision (`executor/scans.py`).
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from itertools import compress, repeat
from operator import add, attrgetter, not_
from typing import Any, cast

from faunadb.errors import QueryError
from faunadb.fql.executor.batches import control
from faunadb.fql.executor.batches.calls import Memo, call_each, within_memory
from faunadb.fql.executor.scans import CONVERTED, IndexScan, Scan, is_unrestricted, uncovered_scan
from faunadb.fql.runtime.authorization import (
    as_predicate,
    current_read_grant,
    is_granted,
    may_read,
    passed_by,
)
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.columns import Column, NeedsRows, Places, Repeated, places_of, selected
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import from_stored, lookup_at
from faunadb.fql.runtime.page_time import PageTime
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import Doc, Lambda, LambdaCode
from faunadb.fql.runtime.view import Document, EntryBlock, RowBlock
from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.model.values import Ref, Value

id_of, coll_of = attrgetter("id"), attrgetter("coll")
_scan_of, _version_of, _data_of = attrgetter("scan"), attrgetter("version"), attrgetter("data")
_origin_of = attrgetter("coll", "at", "cause")


class Documents(Column):
    """Existing documents of the collection `coll`, which retain the read time `at`.

    The readers of their `scans` may read them, unless an operator has yet to authorize them.
    """

    __slots__ = ("_fields", "at", "coll", "scans")

    def __init__(self, docs: list[Doc], scans: set[Scan]) -> None:
        super().__init__(docs, {Doc})
        self.coll = docs[0].coll
        self.at = docs[0].at
        self.scans = scans
        self._fields: dict[str, tuple[Context, Column]] = {}

    def take(self, places: Places) -> Documents:
        return Documents(selected(self._values, places), self.scans)

    def ids(self) -> list[int]:
        return list(map(id_of, self._values))

    def serves(self, rt: Runtime) -> bool:
        """Return whether `field` returns what a read now would.

        A read of a `Doc` at another time replaces its version, even by one that is unreadable. It
        then has another scan, or none.
        """
        is_intact = self.scans.issuperset(map(_scan_of, self._values))
        return is_intact and all(scan.serves(rt, self.at) for scan in self.scans)

    def field(self, rt: Runtime, name: str) -> Column | None:
        """Return the stored field `name` as FQL values, or None if it must be read by row."""
        known = self._fields.get(name)
        if known is not None and known[0] is rt.context:
            return known[1]
        if (stored := self.stored(rt, name)) is None:
            return None
        column = converted(rt, stored, self.at)
        self._fields[name] = rt.context, column
        return column

    def stored(self, rt: Runtime, name: str) -> list[Value] | None:
        """Return the stored form of `field`."""
        versions = list(map(_version_of, self._values))
        if not all(versions):
            covering = [scan for scan in self.scans if scan.covers(name)]
            if covering and len(self.scans) == 1:
                return covering[0].covered(self._values, name)
            if rt.effect_limit < READ:
                return None
            if covering:
                return [_stored_field(rt, doc, name) for doc in self._values]
            versions = self.versions(rt)
        return list(map(dict.get, map(_data_of, versions), repeat(name)))

    def versions(self, rt: Runtime) -> list[Document]:
        """Load and return the whole documents."""
        docs = self.values()
        unread = [doc for doc in docs if doc.version is None and doc.row is None]
        if len(unread) >= control.BATCH_ROWS_MIN:
            _load(rt, unread, unread[0].scan.at)
        return [doc.version or doc.scan.load(rt, doc) for doc in docs]

    def for_predicate(self, rt: Runtime) -> Documents:
        """Return the arguments of a read predicate, which no context has chosen."""
        docs = [
            Doc(doc.coll, doc.id, scan=doc.scan, values=doc.values, version=version, epoch=rt.epoch)
            for doc, version in zip(self._values, self.versions(rt), strict=True)
        ]
        return Documents(docs, self.scans)


class Scanned(Documents):
    """The rows at `places` of a `block` of `scan`. Their `Doc` values are created on demand.

    `terms` has the terms of each row of the block if it combines several lookups in an index.
    """

    __slots__ = ("_block", "_places", "_scan", "_terms", "author")

    def __init__(
        self,
        scan: Scan,
        block: RowBlock,
        places: Places,
        at: int | None,
        author: Context | None,
        terms: Sequence[Sequence[Value]] | None = None,
    ) -> None:
        self.size = len(places)
        self.coll = scan.coll
        self.at = at
        self.scans = {scan}
        self.documents = None
        self._values = []
        self._kinds = {Doc}
        self._fields = {}
        self._scan = scan
        self._block = block
        self._places = places
        self.author = author
        self._terms = terms

    def values(self) -> list[Any]:
        if not self._values:
            scan = self._scan
            block = self._block
            places = self._places
            covered: Any = repeat(())
            if type(scan) is IndexScan:
                covered = self.covered()
                if self._terms is not None:
                    covered = map(add, map(tuple, covered), selected(self._terms, places))
            self._values = list(map(
                Doc, repeat(self.coll), block.ids(places), repeat(self.at), repeat(self.author),
                repeat(scan), block.rows(places), covered,
            ))  # fmt: skip
            versions = list(block.versions(places))
            for doc, version in compress(zip(self._values, versions, strict=True), versions):
                doc.version, doc.epoch, doc.version_at = version, scan.epoch, scan.at
        return self._values

    def take(self, places: Places) -> Scanned:
        own = selected(self._places, places)
        part = Scanned(self._scan, self._block, own, self.at, self.author, self._terms)
        if self._values:
            part._values = selected(self._values, places)
        return part

    def ids(self) -> list[int]:
        return self._block.ids(self._places)

    def covered(self) -> list[list[Value]]:
        """Return the covered values of each index entry."""
        return cast("EntryBlock", self._block).values(self._places)

    def position(self, place: int) -> Any:
        """Return the position of a row in the set of its scan."""
        places = [self._places[place]]
        (doc_id,) = self._block.ids(places)
        if type(self._scan) is not IndexScan:
            return doc_id
        return [*cast("EntryBlock", self._block).values(places), doc_id]

    def stored(self, rt: Runtime, name: str) -> list[Value] | None:
        found = self._scan.column(rt, self._block, name, self._places, self._terms)
        rt.charge_bytes_read()
        return found

    def for_predicate(self, rt: Runtime) -> Documents:  # noqa: ARG002 - it overrides a method
        return Scanned(self._scan, self._block, self._places, None, None, self._terms)


def _stored_field(rt: Runtime, doc: Any, name: str) -> Any:
    if doc.scan.covers(name):
        return doc.scan.covered([doc], name)[0]
    return (doc.version or doc.scan.load(rt, doc)).data.get(name)


def converted(rt: Runtime, stored: list[Value], at: int | None) -> Column:
    """Return the results of `from_stored`. Equal references become one `Doc`."""
    kinds: set[type] = set(map(type, stored))
    if CONVERTED.isdisjoint(kinds):
        return Column(stored, kinds)
    colls = set(map(coll_of, stored)) if kinds == {Ref} else {0}
    if len(colls) > 1 or (coll := colls.pop()) < USER_COLLECTION_MIN:
        return Column(list(map(from_stored, stored, repeat(rt), repeat(at))))
    ids = list(map(id_of, stored))
    author = rt.context
    docs = {doc_id: Doc(coll, doc_id, at, author) for doc_id in set(ids)}
    return Column(list(map(docs.__getitem__, ids)), {Doc})


def documents_of(rt: Runtime, column: Column) -> Documents | None:
    """Read the values of `column` together, if they are documents of one user collection.

    Return None if they are not, or if one is missing or unreadable. Each must then be handled by
    row, which finds the versions that have been read here.
    """
    if rt.context.call is not None and _has_passed_documents(rt, column):
        return None
    known = column if isinstance(column, Documents) else column.documents
    if known is not None and known.serves(rt):
        return known
    if type(column) is Repeated or column.kinds() != {Doc}:
        return None
    docs: list[Doc] = column.values()
    (coll, at, cause), *others = set(map(_origin_of, docs))
    if others or cause or coll not in rt.schema.collections or min(map(id_of, docs)) < 0:
        return None
    if at is not None and any(doc.at is not at for doc in docs):
        return None  # Equal times can have different authors, each of which needs `history_read`.
    if type(at) is PageTime:  # Its privileges apply only while each document is read.
        unread = [doc for doc in docs if doc.version is None and doc.row is None]
        if len(unread) >= control.BATCH_ROWS_MIN and rt.effect_limit >= READ and at.applies(rt):
            rt.charge(READ_STEPS * len(unread))
            _load(rt, unread, at.micros)
        return None
    scans = set(map(_scan_of, docs))
    if not all(isinstance(scan, Scan) for scan in scans - {None}):
        return None  # The argument of a read predicate has only a stand-in for its fields.
    if stale := {scan for scan in scans if scan is None or not scan.serves(rt, at)}:
        distinct = {id(doc): doc for doc in docs if doc.scan in stale}
        if rt.effect_limit < READ or not _read(rt, list(distinct.values())):
            return None
        scans = set(map(_scan_of, docs))
    found = column.documents = Documents(docs, scans)
    return found


def _has_passed_documents(rt: Runtime, column: Column) -> bool:
    """Return whether the caller of a function must be able to read one of the values too."""
    if type(column) is Scanned:
        return passed_by(rt, column.coll, column.author) is not None
    docs = column.values() if column.kinds() == {Doc} else ()
    distinct = {(doc.coll, id(doc.author)): doc for doc in docs}
    return any(passed_by(rt, doc.coll, doc.author) for doc in distinct.values())


def _read(rt: Runtime, docs: list[Doc]) -> bool:
    """Give a scan to each of `docs` that `read` would find, and return whether that is all."""
    coll = docs[0].coll
    at = rt.at if docs[0].at is None else docs[0].at
    epoch = rt.epoch
    unread = [doc for doc in docs if doc.epoch != epoch or doc.version_at != at]
    if rt.in_predicate or len(unread) < control.BATCH_ROWS_MIN:
        for doc in unread:
            lookup_at(rt, doc, at)  # Predicates share their reads.
    else:
        rt.charge(READ_STEPS * len(unread))
        rt.reads += len(unread)
        _load(rt, unread, at)
    scan = uncovered_scan(rt, rt.context, coll, at)
    for doc in docs:
        doc.scan = doc.row = None
    found = [doc for doc in docs if doc.version is not None]
    if found and not is_unrestricted(rt, rt.context, coll, at):
        copies = [Doc(coll, doc.id, doc.at, scan=scan, version=doc.version) for doc in found]
        found = list(compress(found, readable(rt, Documents(copies, {scan}), scan, {})))
    for doc in found:
        doc.scan = scan
    return len(found) == len(docs)


def _load(rt: Runtime, docs: Sequence[Doc], at: int | None) -> None:
    """Cache the version at `at` on each of `docs`, which belong to one collection."""
    versions: dict[int, Document] = {}
    for found in rt.view.documents(docs[0].coll, at=at).fetch(sorted(set(map(id_of, docs)))):
        rt.charge_bytes_read()
        versions.update(zip(map(id_of, found), found, strict=True))
    epoch = rt.epoch
    for doc in docs:
        doc.version, doc.epoch, doc.version_at = versions.get(doc.id), epoch, at


def readable(rt: Runtime, documents: Documents, scan: Scan, memo: Memo) -> list[bool]:
    """Return the result of `may_read` for each of the `documents` that `scan` has found.

    The predicates run on columns if only the present privileges apply. A predicate that fails for
    one row denies only that row, so the batch is then decided by row. On a later page, documents
    with the same fields share one proof.
    """
    reader = scan.reader
    grant = current_read_grant(rt, reader, scan.coll, scan.at)
    if grant is not None and documents.size >= control.BATCH_ROWS_MIN:
        decide = _accepted_by_any, rt, grant.predicates, documents.for_predicate(rt), memo
        with suppress(QueryError, NeedsRows):
            found: list[bool] | None = within_memory(rt, memo, rt.run_as, reader, *decide)
            if found is not None:
                return found
    proven = None
    if grant is None and rt.predicates:

        def proves(value_of: Any) -> bool:
            return is_granted(rt, reader, scan.coll, scan.at, lambda _: value_of)

        proven = control.by_row(rt, rt.predicates.allows_each, rt, documents, proves)
    rows = zip(proven or repeat(0), documents.values(), documents.versions(rt), strict=False)
    decisions = (bool(known) or may_read(rt, doc, version, scan.at) for known, doc, version in rows)
    return control.by_row(rt, rt.run_as, reader, list, decisions)


def _accepted_by_any(
    rt: Runtime, predicates: Sequence[LambdaCode], documents: Documents, memo: Memo
) -> list[bool]:
    """Apply each predicate to the documents that the earlier ones have not accepted."""
    found: list[bool] = []
    for code in predicates:
        if not found:
            found = list(_accepted_by(rt, code, documents, memo.setdefault(code, {})))
        elif places := places_of(map(not_, found), documents.size):
            keep = _accepted_by(rt, code, documents.take(places), memo.setdefault(code, {}))
            for place in compress(places, keep):
                found[place] = True
    return found or [False] * documents.size


def is_costly(rt: Runtime, predicate: LambdaCode) -> bool:
    """Return whether a predicate may call a function or read a set."""
    return not rt.schema.names.keys().isdisjoint(predicate.columns.uses().names)


def _accepted_by(rt: Runtime, code: LambdaCode, documents: Documents, memo: Memo) -> list[bool]:
    """Apply one predicate. A costly one shares its decisions."""
    # An earlier predicate may have read the same documents at another time.
    if is_costly(rt, code) and rt.predicates and documents.serves(rt):
        decide = partial(rt.predicates.decide, rt, code, documents.coll, None)
        found = control.by_row(rt, rt.predicates.allows_each, rt, documents, decide)
        if found is not None:
            return found
    function = Repeated(Lambda(code, []), documents.size)
    results = as_predicate(rt, call_each, rt, function, [documents], memo)
    return (
        results.values() if results.kinds() == {bool} else [one is True for one in results.values()]
    )
