"""The rows of a wide batch that can be among the first of a sort. `sorting.py` sorts them."""

from collections.abc import Sequence

import numpy as np

from faunadb.fql.executor.arrays.columns import Typed, Wide, charge, distinct, slices
from faunadb.fql.executor.arrays.documents import Ids
from faunadb.fql.executor.arrays.similarity import Estimated
from faunadb.fql.runtime.comparison import sort_key
from faunadb.fql.runtime.state import Runtime
from faunadb.model.arrays.scalars import Array, Scalars
from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.model.values import LONG_MAX, Ref

RANKED_VALUES_MAX = 2048  # More distinct values that are not scalars are compared by row.


def leading(
    rt: Runtime, keys: Sequence[tuple[Wide, bool]], count: int, bound: float | None
) -> Array:
    """Return the places of at least the first `count` rows in a stable sort, in ascending order.

    `keys` are columns, each with whether it is descending. `bound` is a number after which no row
    with a number as its first key is needed, or None.
    """
    places = np.arange(keys[0][0].size)
    certain = []
    for column, is_descending in keys:
        part = column if len(places) == column.size else column.select(places)
        if type(part) is Estimated:
            own_bound = bound if column is keys[0][0] else None
            places = places[_within_margin(part, count, own_bound, is_descending=is_descending)]
            break
        if len(places) <= count or (ranks := _ranks(rt, part)) is None:
            break
        charge(rt, len(places))
        ranks = ~ranks if is_descending else ranks
        last = np.partition(ranks, count - 1)[count - 1]
        certain.append(places[ranks < last])
        count -= len(certain[-1])
        places = places[ranks == last]
    else:
        places = places[:count]  # Rows with equal keys keep their order.
    return np.sort(np.concatenate([*certain, places]))


def _within_margin(
    column: Estimated, count: int, bound: float | None, *, is_descending: bool
) -> Array:
    sign = -1.0 if is_descending else 1.0
    estimates = sign * column.estimates
    limit = np.inf if bound is None else sign * bound
    if len(estimates) > count:  # The exact values of that many rows are at most this.
        limit = min(limit, np.partition(estimates + column.margins, count - 1)[count - 1])
    may_lead: Array = estimates - column.margins <= limit
    return may_lead


def _ranks(rt: Runtime, column: Wide) -> Array | None:
    """Return integers that compare as the `sort_key` of the values does, or None."""
    if type(column) is Ids:
        return column.array
    if isinstance(column, Typed) and (found := scalar_ranks(column.array)) is not None:
        return found
    rows, codes = distinct(column.keys())
    if len(rows) > RANKED_VALUES_MAX:
        return None
    keys = []
    for places in slices(rows):
        rt.charge(2 * len(places))
        keys += [sort_key(rt, value) for value in column.take(places).values()]
    rank_of = {key: rank for rank, key in enumerate(sorted(set(keys)))}
    return np.array(list(map(rank_of.__getitem__, keys))).take(codes)


def scalar_ranks(array: Scalars) -> Array | None:
    """Return `_ranks` for scalars. Null is the greatest, and then NaN. -0.0 is below 0."""
    if array.kind is Ref and array.coll < USER_COLLECTION_MIN:
        return None
    if array.kind is float:
        bits = array.data.view(np.int64)
        ranks = bits ^ ((bits >> 63) & LONG_MAX)
        if (is_nan := np.isnan(array.data)).any():
            ranks[is_nan] = LONG_MAX - 1
    else:
        ranks = array.data.astype(np.int64, copy=False)
    if array.nulls is None:
        return ranks
    return np.where(array.nulls, LONG_MAX, ranks) if ranks.max() < LONG_MAX else None
