"""The field paths for which an index holds exactly the value that a query would read.

An index holds null for a computed field that fails or reads a document, so the planner uses stored
fields only. It uses a nested field or the elements of an array only if no document is irregular
there (`store/indexes/marks.py`).

Invariants: only the marks of readable documents count, so a plan does not reveal the others.
"""

from collections.abc import Sequence
from functools import partial
from itertools import islice
from typing import Any

from faunadb.fql.executor.scans import authorized_entries, is_unrestricted
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import AllSet, IndexSet, read_time
from faunadb.fql.fsl.index_text import path_text
from faunadb.fql.planner.constraints import UNKNOWN, Formula
from faunadb.fql.planner.paths import follows_reference, is_derived
from faunadb.fql.runtime.budget import ROW_STEPS
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import read_at
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc, Lambda
from faunadb.fql.syntax.simple import ArrayField
from faunadb.model.schema import CollectionDefinition, IndexDefinition, Path
from faunadb.model.values import Value

SAMPLE_SIZE = 16


class Fields:
    """The fields of the documents of `coll` that `reader` may read at the time `at`.

    `is_free` means that it may read all of them, or all that its only lookup can find.
    `is_written` means that the query has changed some.
    `cause` describes, for a hint, the first condition that no index could serve.
    """

    __slots__ = ("_rt", "at", "cause", "coll", "is_free", "is_written", "reader")

    def __init__(
        self, rt: Runtime, coll: CollectionDefinition, reader: Context, at: int | None
    ) -> None:
        self._rt = rt
        self.coll = coll
        self.reader = reader
        self.at = at
        self.is_free = is_unrestricted(rt, reader, coll.id, at)
        self.is_written = ("documents", coll.id) in rt.changed
        self.cause = ""

    def unusable(self, cause: str, path: Path | None = None) -> Formula:
        """Record why a condition, on `path` if that is known, has no constraint."""
        if not self.cause and self._rt.hints is not None:
            self.cause = cause if path is None else f"{cause} (`{path_text(path)}`)"
        return UNKNOWN

    def is_usable(self, path: Path) -> bool:
        """Return whether a constraint on `path` can lead to a lookup."""
        return path.parts in self.coll.indexed_paths and self.is_stored(path)

    def is_stored(self, path: Path) -> bool:
        """Return whether the indexes on `path` agree with a query. It is true if there are none."""
        rt = self._rt
        coll = self.coll
        if is_derived(coll, path):
            self.unusable("the planner uses no index for a computed or built-in field", path)
            return False
        if not path.can_be_irregular:
            return True
        rt.charge(sum([len(index.paths) for index in coll.indexes]))
        ts = rt.view.snapshot_ts if self.at is None else self.at
        covering = [index for index in coll.indexes if _covers(index, path)]
        complete = [index for index in covering if index.is_complete_at(ts)]
        if all(map(self._has_no_marks, complete)) if complete else not covering:
            return True
        irregular = "a document has a value of another type on the way to an indexed field"
        self.unusable(irregular if complete else "an index is not built yet", path)
        return False

    def suits_new_index(self, path: Path, *, is_term: bool) -> bool:
        """Return whether the first documents would have no mark in an index on `path`."""
        if follows_reference(self.coll, path):
            return False
        if not path.can_be_irregular or not self.is_free:  # A sample would read hidden documents.
            return True
        for document in islice(self._rt.view.scan(self.coll.id, at=self.at), SAMPLE_SIZE):
            self._rt.charge(ROW_STEPS)
            self._rt.charge_bytes_read()
            if not path.is_regular_in(document.data, is_term=is_term):
                return False
        return True

    def is_empty_in(self, array: ArrayField, index_name: str, terms: Sequence[Value]) -> bool:
        """Return True if `array` is empty in every document that has these `terms` in an index."""
        rt = self._rt
        index = self.coll.index(index_name)
        ts = rt.view.snapshot_ts if self.at is None else self.at
        if index is None or not index.is_complete_at(ts):
            return False
        missing: Value = [] if array.is_optional else None
        probe = rt.view.probe(index, self.coll.id, at=self.at, charge=partial(rt.charge, 1))
        for doc_id in probe.ids(terms):
            document = rt.run_as(self.reader, read_at, rt, Doc(self.coll.id, doc_id), self.at)
            if document is None or document.data.get(array.name, missing) != []:
                return False
        return True

    def _has_no_marks(self, index: IndexDefinition) -> bool:
        if not index.has_marks:
            return False
        rt = self._rt
        coll = self.coll.id
        at = self.at
        rows = rt.view.index_rows(index, coll, None, at=at)
        return next(authorized_entries(rt, rows, coll, None, self.reader, at), None) is None


def sees_index(
    rt: Runtime, base: AllSet | IndexSet | SearchSet, function: Any, at: int | None
) -> bool:
    """Return whether a function of a set with the time `at` sees documents as `base` reads them.

    It must be a lambda with a term, and have the same read time and the same privileges. The
    documents of a `base` with a time of its own retain that time in any function.
    """
    if type(function) is not Lambda or function.code.term is None:
        return False
    if base.at is None and read_time(rt, None) != (rt.base_at if at is None else at):
        return False
    author = function.author
    return author is base.author or rt.context_for(author) == rt.context_for(base.author)


def _covers(index: IndexDefinition, path: Path) -> bool:
    return any(one.parts == path.parts and one.mva >= path.mva for one in index.compared_paths)
