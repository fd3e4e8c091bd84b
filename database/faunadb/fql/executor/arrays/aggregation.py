"""The addition of a wide batch to the accumulators of `executor/aggregates.py`.

A kernel leaves an accumulator exactly as adding each row in turn would. It sums Doubles in the
order of the rows, because their sum depends on it.
"""

from array import array
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import repeat
from operator import add, is_
from types import NoneType
from typing import Any, NamedTuple

import numpy as np

from faunadb.fql.executor.aggregates import (
    Accumulator,
    Average,
    Count,
    DistinctCount,
    Minimum,
    Percentile,
    Sum,
)
from faunadb.fql.executor.arrays.columns import (
    ROWS_PER_STEP,
    Typed,
    Wide,
    charge,
    distinct,
    results_of,
    slices,
)
from faunadb.fql.executor.arrays.ordering import scalar_ranks
from faunadb.fql.executor.arrays.similarity import Estimated
from faunadb.fql.executor.groups import Groups
from faunadb.fql.runtime.columns import Column
from faunadb.fql.runtime.state import Runtime
from faunadb.model.arrays.scalars import EXACT_MAX, Array, Scalars, magnitude
from faunadb.model.values import LONG_MAX, LONG_MIN

_RUN_ROWS_MIN = 16  # With fewer rows for each group, adding them by row is faster.


class Grouped(NamedTuple):
    """The group of each row is the one of `numbers` at its code. `counts` are those of the rows."""

    numbers: Array
    codes: Array
    counts: Array

    def counts_of(self, keep: Array) -> Array:
        """Count the rows of each group that `keep` selects."""
        if len(self.numbers) == 1:
            return np.array([np.count_nonzero(keep)])
        return np.bincount(self.codes[keep], minlength=len(self.numbers))

    def runs(self, rows: Array) -> Iterator[tuple[int, Array]]:
        """Yield the number of each group, and those of `rows` that belong to it, in their order."""
        codes = self.codes.take(rows)
        if len(self.numbers) > 1:
            small = codes.astype(np.min_scalar_type(len(self.numbers)))  # These sort much faster.
            rows = rows.take(small.argsort(kind="stable"))
        ends = np.bincount(codes, minlength=len(self.numbers)).cumsum().tolist()
        for number, start, end in zip(self.numbers.tolist(), [0, *ends], ends, strict=False):
            if start < end:
                yield number, rows[start:end]


def aggregate(
    rt: Runtime, groups: Groups | None, accumulators: Sequence[Accumulator], columns: Sequence[Wide]
) -> None:
    """Add a column to each accumulator. With `groups`, the first counts the rows of each key."""
    size = columns[0].size
    if groups is None:
        grouped = Grouped(np.zeros(1, np.intp), np.zeros(size, np.intp), np.array([size]))
    else:
        grouped = _grouped(rt, groups, columns[0])
        for accumulator in accumulators:
            accumulator.extend(len(groups.keys))
        sizes, *accumulators = accumulators
        assert isinstance(sizes, Count)
        _add_counts(sizes, grouped, grouped.counts)
        columns = columns[1:]
    for accumulator, column in zip(accumulators, columns, strict=True):
        charge(rt, size)
        rt.charge(len(grouped.numbers) >> 3)
        _add(rt, accumulator, grouped, column)


def _grouped(rt: Runtime, groups: Groups, keys: Wide) -> Grouped:
    charge(rt, keys.size)
    rows, codes = distinct(keys.keys())

    def numbers_of(places: list[int]) -> Column:
        return Column(groups.numbers_of(rt, keys.take(places).values()))

    is_plain = type(keys) is Typed and keys.array.kind is int
    numbers = np.array(results_of(rt, keys, rows, numbers_of, None if is_plain else groups.known))
    unique = distinct([numbers])
    if len(unique.rows) < len(numbers):  # Different values can be one group, as 1 and 1.0 are.
        numbers, codes = numbers[unique.rows], unique.codes.take(codes)
    return Grouped(numbers, codes, np.bincount(codes))


def _add(rt: Runtime, accumulator: Accumulator, grouped: Grouped, column: Wide) -> None:
    scalars = column.scalars()
    rows = None
    match accumulator:
        case Count() if scalars:
            return _count(accumulator, grouped, scalars)
        case Sum() if scalars and _sum(accumulator, grouped, scalars):
            if type(accumulator) is Average:
                _count(accumulator.count, grouped, scalars)
            return None
        case Percentile() if scalars and scalars.kind in (int, float):
            return _collect(rt, accumulator, grouped, scalars)
        case Minimum() if isinstance(column, Typed):
            rows = _best_rows(accumulator, grouped, column.array)
        case Minimum() if isinstance(column, Estimated):
            rows = column.may_be_best(grouped.codes, is_greatest=accumulator.is_greatest)
        case DistinctCount() if len(grouped.numbers) * _RUN_ROWS_MIN <= column.size:
            return _collect_distinct(rt, accumulator, grouped, column)
    if rows is None and isinstance(accumulator, Minimum | DistinctCount):
        rows, _ = distinct([grouped.codes, *column.keys()])  # A repeated value changes nothing.
    for places in slices(np.arange(column.size) if rows is None else rows):
        numbers = grouped.numbers[grouped.codes[places]].tolist()
        accumulator.add(rt, numbers, column.take(places).values())
    return None


def _count(accumulator: Count, grouped: Grouped, values: Scalars) -> None:
    if values.kind is bool:
        counts = grouped.counts_of(values.data)
    else:
        counts = grouped.counts if values.nulls is None else grouped.counts_of(~values.nulls)
    _add_counts(accumulator, grouped, counts)


def _add_counts(accumulator: Count, grouped: Grouped, counts: Array) -> None:
    np.frombuffer(accumulator.counts, np.int64)[grouped.numbers] += counts


def _sum(accumulator: Sum, grouped: Grouped, values: Scalars) -> bool:
    """Add numbers to their totals, or return False if that takes more than 64 bits."""
    if values.kind not in (int, float):
        return values.kind is NoneType
    codes = grouped.codes
    numbers = grouped.numbers.tolist()
    before = list(map(accumulator.totals.__getitem__, numbers))
    kinds = set(map(type, before))
    if values.kind is int and float not in kinds:
        if magnitude(values.data) * len(codes) > LONG_MAX:
            return False
        sums = np.zeros(len(numbers), np.int64)
        np.add.at(sums, codes, values.data.astype(np.int64, copy=False))
        after: Any = map(add, before, sums.tolist())
    elif (after := _double_totals(grouped, values, before, has_integers=int in kinds)) is None:
        return False
    deque(map(accumulator.totals.__setitem__, numbers, after), maxlen=0)
    return True


def _double_totals(
    grouped: Grouped, values: Scalars, before: list[Any], *, has_integers: bool
) -> list[Any] | None:
    """Return the new totals, each of which is an integer until it meets a Double."""
    totals = np.array(before, np.float64)
    stay_integers = np.zeros(len(before), bool)
    if has_integers:  # Below `EXACT_MAX`, their sums as Doubles are the same.
        stay_integers = np.fromiter(map(is_, map(type, before), repeat(int)), bool, len(before))
        largest = magnitude(totals[stay_integers])
        if values.kind is int or values.ints is not None:
            integers = values.data if values.ints is None else values.data[values.ints]
            largest += magnitude(integers) * len(integers)
        if largest >= EXACT_MAX / 2:
            return None
        if values.kind is float:
            masks = [mask for mask in (values.nulls, values.ints) if mask is not None]
            doubles = grouped.counts_of(~np.logical_or.reduce(masks)) if masks else grouped.counts
            stay_integers &= doubles == 0
    with np.errstate(all="ignore"):  # A null adds 0.0, and no total is -0.0.
        np.add.at(totals, grouped.codes, values.data.astype(np.float64, copy=False))
    if np.isnan(totals).any():  # Its sign depends on the processor.
        return None
    return Scalars(float, totals, None, stay_integers).values()


def _best_rows(accumulator: Minimum, grouped: Grouped, values: Scalars) -> Array | None:
    """Return the first row with the least or the greatest value of each group."""
    if (ranks := scalar_ranks(values)) is None:
        return None
    if accumulator.is_greatest:
        if values.nulls is not None and ranks.min() == LONG_MIN:
            return None
        ranks = ~ranks if values.nulls is None else np.where(values.nulls, LONG_MAX, ~ranks)
    if len(grouped.numbers) == 1:
        return np.array([ranks.argmin()])
    best = np.full(len(grouped.numbers), LONG_MAX)
    np.minimum.at(best, grouped.codes, ranks)
    rows: Array = (ranks == best.take(grouped.codes)).nonzero()[0]
    return rows[distinct([grouped.codes[rows]]).rows]


def _collect(rt: Runtime, accumulator: Percentile, grouped: Grouped, values: Scalars) -> None:
    with np.errstate(all="ignore"):
        data = values.data + 0.0  # as in `Percentile.add`
    present = np.arange(len(data)) if values.nulls is None else (~values.nulls).nonzero()[0]
    for number, rows in grouped.runs(present):
        rt.charge(4 + len(rows) // ROWS_PER_STEP)
        run = np.sort(data.take(rows))
        ordered = int(run.searchsorted(np.inf, "right"))  # NaN is last.
        accumulator.samples[number].add_run(array("d", run[:ordered].tobytes()), len(run) - ordered)


def _collect_distinct(
    rt: Runtime, accumulator: DistinctCount, grouped: Grouped, column: Wide
) -> None:
    for number, rows in grouped.runs(distinct([grouped.codes, *column.keys()]).rows):
        for places in slices(rows):
            values = column.take(places).values()
            accumulator.found[number].add(rt, [value for value in values if value is not None])
