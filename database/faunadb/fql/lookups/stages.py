"""The operators that only a planned read needs. `PlanOperators` combines them."""

from array import array
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import accumulate, chain, islice
from operator import and_, eq, ne
from typing import Any, cast

from faunadb.fql.executor.batches.documents import Documents, Scanned, id_of
from faunadb.fql.executor.batches.filters import Filter
from faunadb.fql.executor.batches.operators import Rows, Unusual
from faunadb.fql.executor.scans import Scan
from faunadb.fql.lookups.merging import SortKeys
from faunadb.fql.lookups.reading import ENTRY_STEPS, Traversal
from faunadb.fql.planner.constraints import Constraint, Formula, OneOf, member_key
from faunadb.fql.planner.paths import is_derived
from faunadb.fql.runtime.columns import Column, Places, selected
from faunadb.fql.runtime.reading import Batch, Operator, WideBatch
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.model.schema import CollectionDefinition
lazy from faunadb.fql.lookups.cached import admitted

FIRST_TURN_ROWS = 8  # The entries that a plan reads in its first turn of a race.
TIES_MAX = 64  # A longer run of entries that sort alike is sorted by row.


class Found(Operator):
    """The documents that `source` has found by row, as those of `scan`."""

    def __init__(self, source: Operator, scan: Scan) -> None:
        self._source = source
        self._scan = scan

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if (batch := self._source.next(rt, wanted)) is None:
            return None
        scan = self._scan
        docs: list[Doc] = batch.column.values()
        for doc in docs:
            rt.reads += doc.version is None
            doc.scan = scan
        rt.charge(len(docs) * ENTRY_STEPS)
        return Batch(Documents(docs, {scan}), batch.position)


class Paced(Operator):
    """The entries of a call, in batches that double in size. Its `rivals` read as many IDs.

    It raises `Unusual` when one of them ends, because the rest of that plan is short.
    """

    def __init__(self, source: Operator, rivals: Sequence[Iterator[list[int]]]) -> None:
        self._source = source
        ids = zip(*map(chain.from_iterable, rivals), strict=False)
        self._rivals = chain.from_iterable(ids) if rivals else None
        self._count = 0
        self._turn_end = 0  # It is independent of the ends of blocks, which old versions shift.

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if self._count == self._turn_end:
            size = max(FIRST_TURN_ROWS, self._count)
            if self._rivals is not None and len(list(islice(self._rivals, size))) < size:
                raise Unusual
            self._turn_end += size
        if (batch := self._source.next(rt, min(wanted, self._turn_end - self._count))) is not None:
            self._count += batch.column.size
        return batch


class Overtaken(Operator):
    """The documents of `source` in any order, until `rest` returns an operator for the others.

    `rest` gets the IDs of the documents so far, and whether the entries have had all their fields.
    It is first called after `count` documents, or after eight times as many such entries.
    """

    may_be_wide = True

    def __init__(
        self, source: Operator, count: int, rest: Callable[[array[int], bool], Operator | None]
    ) -> None:
        self._source = source
        self._first_count = count
        self._rest: Callable[[array[int], bool], Operator | None] | None = rest
        self._count = 0
        self._columns: list[Any] = []  # The documents that are not in `_ids` yet.
        self._ids = array("q")

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        batch = self._source.next(rt, wanted)
        if batch is None or self._rest is None:
            return batch
        column: Any = batch.column
        self._columns.append(column)
        self._count += column.size
        (scan,) = column.scans
        is_covered = all(map(scan.covers, scan.column_names))
        if self._count >= self._first_count * (8 if is_covered else 1):
            while self._columns:
                self._ids.fromlist(self._columns.pop().ids())
            if (rest := self._rest(self._ids, is_covered)) is not None:
                self._source = rest
                self._rest = None
        return batch

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        return None if self._rest else self._source.next_wide(rt, wanted)


def is_on_column(coll: CollectionDefinition, one: Constraint) -> bool:
    """Return whether a constraint has no patterns, and is on a stored field of the top level."""
    name, *deeper = one.path.parts
    if deeper or one.path.mva or name == "ts" or is_derived(coll, one.path):
        return False
    return str(name).isidentifier() and not (type(one) is OneOf and one.patterns)


class Admit(Filter):
    """The documents that a formula admits."""

    def __init__(
        self,
        source: Operator,
        coll: CollectionDefinition,
        formula: Formula,
        on_rejected: Callable[[int], None] | None,
    ) -> None:
        super().__init__(source, on_rejected)
        self._has_columns = not formula.choices and all(
            is_on_column(coll, one) for one in formula.constraints
        )
        self._formula = formula
        self.may_be_wide = source.may_be_wide

    def test_wide(self, rt: Runtime, batch: WideBatch) -> Places:
        if self._has_columns:
            found: Any = admitted(rt, *batch.cached_rows(), self._formula.constraints)
        else:
            found = batch.passing(partial(self.test, rt))
        return cast("Places", found)

    def test(self, rt: Runtime, column: Column) -> list[Any]:
        assert isinstance(column, Documents)
        formula = self._formula
        rt.charge(column.size)
        if self._has_columns and (found := self._by_column(rt, column)) is not None:
            return found
        return list(map(formula.admits, column.versions(rt)))

    def _by_column(self, rt: Runtime, documents: Documents) -> list[bool] | None:
        found = [True] * documents.size
        for one in self._formula.constraints:
            if (values := documents.stored(rt, str(one.path.parts[0]))) is None:
                return None
            if type(one) is OneOf and {list, dict}.isdisjoint(map(type, values)):
                results = map(one.members.__contains__, map(member_key, values))
            else:
                results = map(one.admits, values)
            found = list(map(and_, found, results))
        return found


class InOrder(Operator):
    """The entries of one lookup in the order of a sort, with the positions of `BySortKey`."""

    def __init__(
        self, source: Operator, keys: SortKeys, how: Traversal, *, is_backward: bool
    ) -> None:
        self._source = source
        self._keys = keys
        self._how = how
        self._is_backward = is_backward
        self._ready: list[Doc] = []  # Documents that have been read and sorted.
        self._run: list[Doc] = []  # The last ones, with which later entries may be tied.

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if not self._how.has_ties_in_order:
            return self._with_sorted_ties(rt, wanted)
        if (batch := self._source.next(rt, wanted)) is None:
            return None
        column, position = batch
        assert isinstance(column, Scanned)
        self._tie_keys(column.covered())
        return Batch(column, lambda place: self._position(*position(place)))

    def _with_sorted_ties(self, rt: Runtime, wanted: int) -> Batch | None:
        ready = self._ready
        while len(ready) < min(wanted, Rows.SIZE_MAX):
            batch = self._source.next(rt, max(1, wanted + 1 - len(ready) - len(self._run)))
            docs = self._run + ([] if batch is None else batch.column.values())
            if not docs:
                break
            keys = self._tie_keys([doc.values for doc in docs])
            places = sorted_ties(keys, list(map(id_of, docs)), is_backward=self._is_backward)
            end = len(docs) if batch is None else keys.index(keys[-1])
            ready += selected(docs, places[:end])
            self._run = docs[end:]
            if any(map(eq, keys, keys[TIES_MAX:])):
                raise Unusual
        docs = ready[:wanted]
        del ready[:wanted]
        if not docs:
            return None
        column = Documents(docs, {doc.scan for doc in docs[:1] if isinstance(doc.scan, Scan)})
        return Batch(column, lambda place: self._position(docs[place].values, docs[place].id))

    def _tie_keys(self, entries: list[Any]) -> list[Any]:
        return self._keys.tie_keys(entries, self._how.column, by_code_unit=self._how.by_code_unit)

    def _position(self, values: Sequence[Any], doc_id: int) -> Any:
        start = self._how.column
        return self._keys.of(values[start : start + self._keys.count], is_copy=True)[0], doc_id


def sorted_ties(keys: Sequence[Any], ids: list[int], *, is_backward: bool) -> list[int]:
    """Return the places of consecutive entries, with those that have equal keys sorted by ID.

    >>> sorted_ties(["b", "b", "a"], [9, 7, 1], is_backward=False)
    [1, 0, 2]
    """
    runs = accumulate(chain([0], map(ne, keys[1:], keys)))
    ranks = list(zip(runs, [-one for one in ids] if is_backward else ids, strict=True))
    return sorted(range(len(ids)), key=ranks.__getitem__)
