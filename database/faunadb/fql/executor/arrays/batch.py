"""The batches of a scan that reads the column cache."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import numpy as np

from faunadb.errors import QueryError
from faunadb.fql.executor.arrays import aggregation, ordering
from faunadb.fql.executor.arrays.columns import (
    Coded,
    Composite,
    Results,
    Typed,
    Wide,
    by_slices,
    charge,
    distinct,
    joined_columns,
    slices,
    truth,
)
from faunadb.fql.executor.arrays.documents import Ids, Rows
from faunadb.fql.executor.arrays.expressions import called
from faunadb.fql.executor.batches.calls import Memo, as_callback, mapped
from faunadb.fql.executor.batches.documents import is_costly, readable
from faunadb.fql.executor.scans import Scan
from faunadb.fql.runtime.authorization import as_predicate, current_read_grant
from faunadb.fql.runtime.columns import Column, NeedsRows, Places, Repeated
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.reading import Batch, Call, Evaluated, WideBatch
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Lambda, LambdaCode
from faunadb.fql.runtime.view import CachedBlock
from faunadb.model.arrays.scalars import Array


def scanned(
    rt: Runtime, scan: Scan, block: CachedBlock, places: range, at: int | None, author: Context
) -> WideBatch:
    """Return the documents at `places` of a block."""
    charge(rt, len(places))
    index = slice(block.start + places.start, block.start + places.stop)
    rows = Rows(scan, block, index, at, author)
    return _Batch(rows, rows, int)


def gathered(
    rt: Runtime, scan: Scan, block: CachedBlock, index: Array, at: int | None, author: Context
) -> WideBatch:
    """Return the documents in the rows `index` of a block's arrays."""
    charge(rt, len(index))
    rows = Rows(scan, block, index, at, author)
    return _Batch(rows, rows, int)


def objects(rt: Runtime, columns: dict[str, list[Any]]) -> WideBatch:
    """Return the objects with these fields, at the positions from 1."""
    rows = np.arange(len(next(iter(columns.values()))))
    parts: list[Wide] = []
    for values in columns.values():
        rt.charge(len(values) >> 3)
        pool = Results(Column(values))
        parts.append(Typed(array) if (array := pool.scalars()) else Coded(pool, rows))
    return _Batch(Composite(parts, list(columns)), Ids(rows + 1), int)


class _Batch(WideBatch):
    """The elements `column`, each at the `position` of its ID in `rows`."""

    __slots__ = ("_column", "_position", "_results", "_rows")

    def __init__(
        self,
        column: Wide,
        rows: Rows | Ids,
        position: Callable[[int], Any],
        results: Sequence[Wide] = (),
    ) -> None:
        self._column = column
        self._rows = rows
        self._position = position
        self._results = results
        self.size = column.size

    def select(self, places: Any) -> WideBatch:
        if len(places) == self.size:
            return self
        rows = self._rows.select(places)
        column = rows if self._column is self._rows else self._column.select(places)
        return _Batch(column, rows, self._position)

    def positioned(self, position: Callable[[int], Any]) -> WideBatch:
        return _Batch(self._column, self._rows, position)

    def cached_rows(self) -> tuple[Any, Any]:
        assert type(self._rows) is Rows
        return self._rows.block, self._rows.rows_at(range(self.size))

    def passing(self, test: Callable[[Any], list[Any]]) -> Any:
        decided = by_slices(self.size, lambda places: Column(test(self._rows.take(places))))
        return truth(decided).nonzero()[0]

    def narrow(self, places: Any) -> Batch:
        own = places if type(places) is list else places.tolist()
        ids = self._rows.ids_at(own)
        position = self._position
        return Batch(self._column.take(own), lambda place: position(ids[place]))

    def accepted(self, rt: Runtime, call: Call, at: int | None, *, outcome: bool) -> Any:
        mask = truth(self._call(rt, call, at), allows_null=True)
        return (mask if outcome else ~mask).nonzero()[0]

    def readable(self, rt: Runtime, scan: Any, memo: Memo) -> Any:
        rows = self._rows
        assert type(rows) is Rows
        grant = current_read_grant(rt, scan.reader, scan.coll, scan.at)
        if grant is not None and not any(is_costly(rt, code) for code in grant.predicates):
            with suppress(QueryError, NeedsRows):  # A predicate that fails denies only its row.
                return rt.run_as(scan.reader, _granted, rt, grant.predicates, rows, memo)
        return self.passing(lambda documents: readable(rt, documents, scan, memo))

    def mapped(self, rt: Runtime, call: Call, at: int | None) -> WideBatch:
        function, _ = call
        # A closure that outlives the batch explains a null with the last row that had one.
        is_plain = type(function) is Lambda and not function.code.columns.functions
        column = self._call(rt, call, at) if is_plain else self._call_by_slices(rt, call, at)
        return _Batch(column, self._rows, self._position)

    def evaluated(self, rt: Runtime, calls: Sequence[Call], at: int | None) -> WideBatch:
        results = [self._column if call[0] is None else self._call(rt, call, at) for call in calls]
        return _Batch(self._column, self._rows, self._position, results)

    def parts(self, places: Any = None) -> Iterator[Evaluated]:
        for some in slices(np.arange(self.size) if places is None else places):
            yield Evaluated(
                [result.take(some).values() for result in self._results], self.narrow(some)
            )

    def leading(
        self, rt: Runtime, descending: Sequence[bool], count: int, bound: float | None
    ) -> Any:
        keys = list(zip(reversed(self._results), descending, strict=True))
        return ordering.leading(rt, keys, count, bound)

    def first_of_each(self, rt: Runtime) -> Iterator[list[Any]]:
        (column,) = self._results
        charge(rt, self.size)
        for places in slices(distinct(column.keys()).rows):
            yield column.take(places).values()

    def joined(self, rt: Runtime, later: Sequence[Any]) -> WideBatch | None:
        batches = [self, *later]
        charge(rt, sum(one.size for one in batches))
        results = joined_columns([one._results for one in batches])  # noqa: SLF001
        return _Batch(results[0], Ids(np.arange(0)), int, results) if results else None

    def aggregate(self, rt: Runtime, groups: Any, accumulators: Sequence[Any]) -> None:
        aggregation.aggregate(rt, groups, accumulators, self._results)

    def _call(self, rt: Runtime, call: Call, at: int | None) -> Wide:
        function, memo = call
        found = None
        if type(function) is Lambda:
            context = rt.context_for(function.author)
            arguments = function.code, context, function.captured, self._column, memo
            found = as_callback(rt, at, called, rt, *arguments)
        return found or self._call_by_slices(rt, call, at)

    def _call_by_slices(self, rt: Runtime, call: Call, at: int | None) -> Wide:
        function, memo = call

        def apply(places: Places) -> Column:
            return mapped(rt, Repeated(function, len(places)), self._column.take(places), at, memo)

        return by_slices(self.size, apply)


def _granted(rt: Runtime, predicates: Sequence[LambdaCode], rows: Rows, memo: Memo) -> Array:
    """Return the places of the documents that a predicate accepts. Each sees only the others."""
    is_granted = np.zeros(rows.size, bool)
    for number, code in enumerate(predicates):
        places = (~is_granted).nonzero()[0] if number else None
        if places is not None and not len(places):
            break
        documents = (rows if places is None else rows.select(places)).for_predicate()
        accepts = partial(_accepts, rt, code, documents, memo.setdefault(code, {}))
        is_granted[slice(None) if places is None else places] = as_predicate(rt, accepts)
    return is_granted.nonzero()[0]


def _accepts(rt: Runtime, code: LambdaCode, documents: Rows, memo: Memo) -> Array:
    if (found := called(rt, code, rt.context, (), documents, memo)) is None:
        raise NeedsRows
    return truth(found, allows_null=True)
