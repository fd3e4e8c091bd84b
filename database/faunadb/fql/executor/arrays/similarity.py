"""`Math.similarity` of a stored field, and arithmetic on it: estimated, and exact for few rows."""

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
from faunadb.model.arrays.vectors import error_max, unit_rows

SCORED_ROWS = 8  # The vectors that are decoded at a time.
_ELEMENTS_PER_STEP = 2048
_ROUNDING = 2.0**-48  # Many times the relative error of an operation on Doubles.
_TINY = 1e-100  # A margin is never so small that it underflows.
_GATHERED_SHARE_MAX = 0.3  # For more of the rows, multiplying all is faster than copying those.


class Estimated(Wide):
    """Doubles within `margin` of their `estimates`. `exact` computes them from the `operands`."""

    __slots__ = ("_exact", "_operands", "estimates", "margin")

    def __init__(
        self,
        operands: Sequence[Operand],
        exact: Callable[..., list[float]],
        estimates: Array,
        margin: float,
    ) -> None:
        self._operands = operands
        self._exact = exact
        self.estimates = estimates
        self.margin = margin
        self.size = len(estimates)

    def select(self, index: Array) -> Wide:
        operands = [selected(one, index) for one in self._operands]
        return Estimated(operands, self._exact, self.estimates[index], self.margin)

    def take(self, places: Places) -> Column:
        scores: list[float] = []
        for start in range(0, len(places), SCORED_ROWS):
            some = places[start : start + SCORED_ROWS]
            scores += self._exact(*[one.take(some) for one in self._operands])
        return Column(scores, {float})

    def nulls(self) -> Mask | None:
        return np.zeros(self.size, bool)

    def compared(self, name: str, bound: float, *, is_left: bool) -> Mask:
        """Return the results of a comparison with a finite number."""
        scores = self.estimates.copy()
        for places in slices((np.abs(scores - bound) <= self.margin).nonzero()[0]):
            scores[places] = self.take(places).values()
        return COMPARISONS[name](*((scores, bound) if is_left else (bound, scores)))


def estimated(
    rt: Runtime, arguments: list[Operand], call: Callable[..., float]
) -> Estimated | None:
    """Return the results of `call(*arguments)`, or None unless none of them can be an error."""
    match arguments:
        case [Unread() as vectors, Repeated(value=query)]:
            return _estimated(rt, vectors, query, lambda vector: call(vector, query))
        case [Repeated(value=query), Unread() as vectors]:
            return _estimated(rt, vectors, query, lambda vector: call(query, vector))
    return None


def _estimated(
    rt: Runtime, vectors: Unread, query: Any, score: Callable[[Any], float]
) -> Estimated | None:
    matrix = vectors.array.matrix
    index = vectors.rows.index
    if matrix is None or vectors.array.nulls[index].any() or type(query) not in (list, bytes):
        return None
    dimensions = matrix.shape[1]
    if type(query) is list and (
        len(query) != dimensions or not NUMBERS.issuperset(map(type, query))
    ):
        return None
    if (unit := unit_rows([query], dimensions)) is None:
        return None
    if len(matrix) < len(vectors.array.nulls):
        index = vectors.array.matrix_rows()[index]
    rt.charge(1 + vectors.size * dimensions // _ELEMENTS_PER_STEP)
    with np.errstate(under="ignore"):
        if vectors.size > _GATHERED_SHARE_MAX * len(matrix):
            estimates = (matrix @ unit[0])[index]
        else:
            estimates = matrix[index] @ unit[0]

    def exact(some: Column) -> list[float]:
        return list(map(score, some.values()))

    return Estimated([vectors], exact, estimates.astype(np.float64), error_max(dimensions))


def combined(rt: Runtime, name: str, left: Operand, right: Operand) -> Estimated | None:
    """Return the sum, difference or product of an estimate and moderate numbers, or None."""
    if name not in ("+", "-", "*") or Estimated not in (type(left), type(right)):
        return None
    if (first := _bounded(left)) is None or (second := _bounded(right)) is None:
        return None
    (a, a_margin, a_max), (b, b_margin, b_max) = first, second
    if name == "*":
        margin, largest = a_max * b_margin + b_max * a_margin, a_max * b_max
    else:
        margin, largest = a_margin + b_margin, a_max + b_max
    with np.errstate(under="ignore"):
        estimates = ARITHMETIC[name](a, b, dtype=np.float64)

    def exact(one: Column, other: Column) -> list[float]:
        return operate(rt, name, one, other).values()

    return Estimated([left, right], exact, estimates, margin + _ROUNDING * (largest + margin))


def _bounded(column: Operand) -> tuple[Array, float, float] | None:
    """Return numbers, their margin, and a bound for their magnitude and that of the exact ones."""
    if type(column) is Estimated:
        numbers, margin = column.estimates, column.margin
    elif (scalars := operand(column)) is not None and is_number(scalars):
        numbers, margin = scalars.data.astype(np.float64), 0.0
    else:
        return None
    largest = float(np.abs(numbers).max()) + margin
    return (numbers, margin, max(largest, _TINY)) if largest < EXACT_MAX else None
