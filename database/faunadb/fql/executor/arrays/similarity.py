"""`Math.similarity` of a stored field and one vector: estimated for all rows, exact for a few."""

from collections.abc import Callable
from typing import Any

import numpy as np

from faunadb.fql.executor.arrays.columns import Operand, Wide, slices
from faunadb.fql.executor.arrays.documents import Unread
from faunadb.fql.executor.arrays.kernels import COMPARISONS
from faunadb.fql.runtime.arithmetic import NUMBERS
from faunadb.fql.runtime.columns import Column, Places, Repeated
from faunadb.fql.runtime.state import Runtime
from faunadb.model.arrays.scalars import Array, Mask
from faunadb.model.arrays.vectors import error_max, unit_rows

SCORED_ROWS = 8  # The vectors that are decoded at a time.
_ELEMENTS_PER_STEP = 2048
_GATHERED_SHARE_MAX = 0.3  # For more of the rows, multiplying all is faster than copying those.


class Estimated(Wide):
    """The result of `score` for each of `vectors`, which is within `margin` of its estimate."""

    __slots__ = ("_score", "_vectors", "estimates", "margin")

    def __init__(
        self, vectors: Unread, score: Callable[[Any], float], estimates: Array, margin: float
    ) -> None:
        self._vectors = vectors
        self._score = score
        self.estimates = estimates
        self.margin = margin
        self.size = vectors.size

    def select(self, index: Array) -> Wide:
        vectors = self._vectors.select(index)
        return Estimated(vectors, self._score, self.estimates[index], self.margin)

    def take(self, places: Places) -> Column:
        scores: list[float] = []
        for start in range(0, len(places), SCORED_ROWS):
            scores += map(
                self._score, self._vectors.take(places[start : start + SCORED_ROWS]).values()
            )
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
    return Estimated(vectors, score, estimates.astype(np.float64), error_max(dimensions))
