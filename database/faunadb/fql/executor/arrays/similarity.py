"""`Math.similarity` for many rows: exact for a batch, and estimated for a cached field."""

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from faunadb.fql.executor.arrays.columns import Operand, Wide, selected, slices
from faunadb.fql.executor.arrays.documents import Unread
from faunadb.fql.executor.arrays.kernels import ARITHMETIC, COMPARISONS, is_number, operand
from faunadb.fql.executor.column_functions import operate
from faunadb.fql.runtime.arithmetic import NUMBERS
from faunadb.fql.runtime.columns import Column, Places, Repeated
from faunadb.fql.runtime.state import Runtime
from faunadb.model.arrays.scalars import EXACT_MAX, Array, Mask
from faunadb.model.arrays.vectors import (
    DIMENSIONS_MAX,
    DIMENSIONS_MIN,
    HEADER_BYTES,
    cosines,
    dimensions_of,
    direction,
    estimates,
    float_rows,
)

SCORED_ELEMENTS = 12_288  # Of the vectors that are decoded or scored at a time.
_ESTIMATED_PER_STEP = 2048  # elements
_SCORED_PER_STEP = 64
_ROUNDING = 2.0**-48  # Many times the relative error of an operation on Doubles.
_DIGITS_MAX = 15
_TINY = 1e-100  # A margin is never so small that it underflows.
_GATHERED_SHARE_MAX = 0.7  # For more of the rows, multiplying all is faster than copying those.


class Estimated(Wide):
    """Doubles within their `margins` of their `estimates`.

    `exact` computes them from the `operands`.
    """

    __slots__ = ("_exact", "_operands", "estimates", "margins")

    def __init__(
        self,
        operands: Sequence[Operand],
        exact: Callable[..., list[float]],
        estimates: Array,
        margins: Array,
    ) -> None:
        self._operands = operands
        self._exact = exact
        self.estimates = estimates
        self.margins = margins
        self.size = len(estimates)

    def select(self, index: Array) -> Wide:
        operands = [selected(one, index) for one in self._operands]
        return Estimated(operands, self._exact, self.estimates[index], self.margins[index])

    def take(self, places: Places) -> Column:
        return Column(self._exact(places, *self._operands), {float})

    def nulls(self) -> Mask | None:
        return np.zeros(self.size, bool)

    def may_be_best(self, groups: Array, *, is_greatest: bool) -> Array:
        """Return the rows that can have the least or the greatest value of their group."""
        numbers = -self.estimates if is_greatest else self.estimates
        limits = np.full(groups.max() + 1, np.inf)
        np.minimum.at(limits, groups, numbers + self.margins)
        return (numbers - self.margins <= limits[groups]).nonzero()[0]

    def compared(self, name: str, bound: float, *, is_left: bool) -> Mask:
        """Return the results of a comparison with a finite number."""
        scores = self.estimates.copy()
        for places in slices((np.abs(scores - bound) <= self.margins).nonzero()[0]):
            scores[places] = self.take(places).values()
        return COMPARISONS[name](*((scores, bound) if is_left else (bound, scores)))


def scored(rt: Runtime, arguments: Sequence[Column]) -> Column | None:
    """Return the exact results for ordinary columns, or None if a row needs the plain function."""
    match arguments:
        case [vectors, Repeated(value=query)] | [Repeated(value=query), vectors]:
            row = _query_row(query)
            if row is not None and (found := _scores(rt, vectors.values(), row)):
                return Column(found, {float})
    return None


def _query_row(query: Any) -> Array | None:
    if type(query) not in (list, bytes):
        return None
    is_embedding = DIMENSIONS_MIN <= dimensions_of(query) <= DIMENSIONS_MAX
    rows = _rows([query], dimensions_of(query)) if is_embedding else None
    return None if rows is None else rows[0]


def _rows(vectors: Sequence[Any], dimensions: int) -> Array | None:
    for one in vectors:
        is_array = type(one) is list and len(one) == dimensions
        if not (type(one) is bytes or (is_array and NUMBERS.issuperset(map(type, one)))):
            return None
    return float_rows(vectors, dimensions)


def _scores(rt: Runtime, vectors: Sequence[Any], query: Array) -> list[float] | None:
    scores: list[float] = []
    count = SCORED_ELEMENTS // len(query)
    for start in range(0, len(vectors), count):
        some = vectors[start : start + count]
        rt.charge(len(some) * (1 + len(query) // _SCORED_PER_STEP))
        if (rows := _rows(some, len(query))) is None or (found := cosines(rows, query)) is None:
            return None
        scores += found
    return scores


def estimated(
    rt: Runtime, arguments: list[Operand], call: Callable[..., float], memo: dict[Any, Any]
) -> Estimated | None:
    """Return the results of `call(*arguments)`, or None unless none of them can be an error."""
    match arguments:
        case [Unread() as vectors, Repeated(value=query)] | [
            Repeated(value=query),
            Unread() as vectors,
        ]:
            if memo.get("query", memo) is not query:
                row = _query_row(query)
                memo.update(query=query, row=row, unit=None if row is None else direction(row))
        case _:
            return None
    row, unit = memo["row"], memo["unit"]
    matrix = vectors.array.matrix
    index = vectors.rows.index
    if unit is None or matrix is None or matrix.shape[1] != HEADER_BYTES + len(unit):
        return None
    if len(matrix) < len(vectors.array.nulls):
        if vectors.array.nulls[index].any():
            return None
        index = vectors.array.matrix_rows()[index]
    rt.charge(1 + vectors.size * len(unit) // _ESTIMATED_PER_STEP)
    if vectors.size < _GATHERED_SHARE_MAX * len(matrix):
        matrix, index = matrix[index], slice(None)
    numbers, margins = estimates(matrix, unit)

    def exact(places: Places, column: Operand) -> list[float]:
        scores = []
        count = SCORED_ELEMENTS // len(row)
        for start in range(0, len(places), count):
            some = column.take(places[start : start + count]).values()
            scores += _scores(rt, some, row) or [call(vector, query) for vector in some]
        return scores

    return Estimated([vectors], exact, numbers[index], margins[index])


def combined(rt: Runtime, name: str, left: Operand, right: Operand) -> Estimated | None:
    """Return the result of arithmetic on an estimate and moderate numbers, or None."""
    if name not in ("+", "-", "*", "/") or Estimated not in (type(left), type(right)):
        return None
    if (first := _bounded(left)) is None or (second := _bounded(right)) is None:
        return None
    (a, a_margin, a_max), (b, b_margin, b_max) = first, second
    if name == "*":
        margin, largest = a_max * b_margin + b_max * a_margin, a_max * b_max
    elif name != "/":
        margin, largest = a_margin + b_margin, a_max + b_max
    elif type(right) is not Estimated and (b_min := np.abs(b).min()) > _TINY:
        margin, largest = a_margin / b_min, a_max / b_min
    else:
        return None
    with np.errstate(under="ignore"):
        results = a / b if name == "/" else ARITHMETIC[name](a, b, dtype=np.float64)

    def exact(places: Places, one: Operand, other: Operand) -> list[float]:
        return operate(rt, name, one.take(places), other.take(places)).values()

    return Estimated([left, right], exact, results, margin + _ROUNDING * (largest + margin))


def rounded(arguments: list[Operand], call: Callable[..., float]) -> Estimated | None:
    """Return the results of `call`, which is `Math.round`, for an estimate, or None."""
    match arguments:
        case [Estimated() as column, Repeated(value=digits)] if (
            type(digits) is int and 0 <= digits <= _DIGITS_MAX
        ):

            def exact(places: Places, one: Operand) -> list[float]:
                return [call(number, digits) for number in one.take(places).values()]

            margins = column.margins + 10.0**-digits + _ROUNDING * np.abs(column.estimates)
            return Estimated([column], exact, column.estimates, margins)
    return None


def _bounded(column: Operand) -> tuple[Array, Any, float] | None:
    """Return numbers, their margins, and a bound for their magnitude and that of the exact ones."""
    margin: Any
    if type(column) is Estimated:
        numbers, margin = column.estimates, column.margins
    elif (scalars := operand(column)) is not None and is_number(scalars):
        numbers, margin = scalars.data.astype(np.float64), 0.0
    else:
        return None
    largest = float((np.abs(numbers) + margin).max())
    return (numbers, margin, max(largest, _TINY)) if largest < EXACT_MAX else None
