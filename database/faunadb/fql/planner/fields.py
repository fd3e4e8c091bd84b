"""The field paths for which an index holds exactly the value that a query would read.

An index holds null for a computed field that fails or reads a document, so the planner uses stored
fields only. It uses a nested field or the elements of an array only if no document is irregular
there (`store/indexes/marks.py`).

Invariants: only the marks of readable documents count, so a plan does not reveal the others.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any

from faunadb.fql.executor.scans import authorized_entries
from faunadb.fql.runtime.documents import SPECIAL_FIELDS, read_at
from faunadb.fql.runtime.state import Context, Runtime
from faunadb.model.schema import CollectionDefinition, IndexDefinition, Path

SAMPLE_SIZE = 16


class Fields:
    """The fields of the documents of a collection that `reader` may read at the time `at`."""

    __slots__ = ("_at", "_coll", "_reader", "_rt")

    def __init__(
        self, rt: Runtime, coll: CollectionDefinition, reader: Context, at: int | None
    ) -> None:
        self._rt, self._coll, self._reader, self._at = rt, coll, reader, at

    def is_stored(self, path: Path) -> bool:
        """Return whether the indexes on `path` agree with a query. It is true if there are none."""
        rt, coll, parts = self._rt, self._coll, path.parts
        if not parts or parts[0] in SPECIAL_FIELDS or parts[0] in coll.computed_field_names:
            return path == Path(("ts",))
        if not path.can_be_irregular:
            return True
        rt.charge(sum([len(index.paths) for index in coll.indexes]))
        ts = rt.view.snapshot_ts if self._at is None else self._at
        covering = [index for index in coll.indexes if not index.text and _covers(index, path)]
        complete = [index for index in covering if index.is_complete_at(ts)]
        return all(map(self._has_no_marks, complete)) if complete else not covering

    def suits_new_index(self, path: Path, *, is_term: bool) -> bool:
        """Return whether the first readable documents would have no mark in an index on `path`."""
        if not path.can_be_irregular:
            return True
        rt, coll, at = self._rt, self._coll.id, self._at
        rows: Iterator[tuple[int, list[Any]]] = ((one.id, []) for one in rt.view.scan(coll, at=at))
        sample = islice(authorized_entries(rt, rows, coll, None, self._reader, at), SAMPLE_SIZE)
        versions = (rt.run_as(self._reader, read_at, rt, doc, at) for doc, _ in sample)
        return all(path.is_regular_in(one.data, is_term=is_term) for one in versions if one)

    def _has_no_marks(self, index: IndexDefinition) -> bool:
        if not index.has_marks:
            return False
        rt, coll, at = self._rt, self._coll.id, self._at
        rows = rt.view.index_rows(index, coll, None, at=at)
        return next(authorized_entries(rt, rows, coll, None, self._reader, at), None) is None


def _covers(index: IndexDefinition, path: Path) -> bool:
    return any(one.parts == path.parts and one.mva >= path.mva for one in index.paths)
