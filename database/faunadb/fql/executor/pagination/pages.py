"""Pagination of sets, with the page boundaries of Fauna. `sets.py` describes the positions."""

from collections.abc import Callable
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.batches.calls import mapped
from faunadb.fql.executor.batches.control import batched
from faunadb.fql.executor.batches.operators import batches_of, first_from
from faunadb.fql.executor.sets import (
    ConcatSet,
    DropSet,
    FlatMapSet,
    MapSet,
    TakeSet,
    WhereSet,
    head,
    open_head,
)
from faunadb.fql.runtime.columns import Column, Repeated
from faunadb.fql.runtime.page_time import PinnedSet, on_page, pinned
from faunadb.fql.runtime.reading import Demand, Operator
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import ELEMENTS_MAX, SetValue

WHERE_BATCH_MIN = 16  # Elements. Gives the same page boundaries as Fauna.
Page = tuple[list[Any], Any]


def page(rt: Runtime, source: SetValue, size: int, after: Any) -> Page:
    """Return up to `size` elements and the position to resume after, or None at the end of the set.

    A `map` function runs only for the elements of the page, not for the lookahead element that
    shows whether more follow. For the same reason, a page that ends exactly with one part of a
    `concat` or `flatMap` does not examine the next part. The next page may then be empty, as in
    Fauna.
    """
    return batched(rt, _page, rt, source, size, after)


def _page(rt: Runtime, source: SetValue, size: int, after: Any) -> Page:
    paginate = _PAGINATORS.get(type(source))
    if paginate is not None:
        return paginate(rt, source, size, after)
    items, position = _first(rt, open_head(rt, source, size + 1, after), size, ahead=1)
    return items[:size], position if len(items) > size else None


def _first(rt: Runtime, operator: Operator, size: int, *, ahead: int = 0) -> Page:
    """Return up to `size + ahead` elements, and the position of the `size`-th one or None."""
    items: list[Any] = []
    position = None
    for batch in batches_of(rt, operator, size + ahead):
        if len(items) < size <= len(items) + batch.column.size:
            position = batch.position(size - len(items) - 1)
        items += batch.column.values()
    return items, position


def _paginate_where(rt: Runtime, source: WhereSet, size: int, after: Any) -> Page:
    """Scan the source in batches that start at the page size (at least 16) and grow fourfold.

    A page that is full at the end of a batch ends there. This avoids scanning an entire collection
    only to learn that nothing else matches. The next page may then be empty, as in Fauna.

    The batch of a plan reaches further than that of a scan, so only a scan may fail the page.
    """
    planned = rt.planner.filtered(rt, source)
    logged = len(rt.log)
    if planned is not source:
        try:
            return page(rt, planned, size, after)
        except QueryError:
            del rt.log[logged:]
    matches = source.matches(rt, after, Demand.SOME)
    items, position = _first(rt, matches, size)
    if len(items) < size:
        return items, None
    end = matches.rows_max = _end_of_batch(max(size, WHERE_BATCH_MIN), matches.last_row)
    has_more = (
        first_from(rt, matches) is not None
        or matches.row_count > end
        or (matches.row_count == end and first_from(rt, matches.source) is not None)
    )
    return items, position if has_more else None


def _end_of_batch(step: int, count: int) -> int:
    """Return where the batch with the `count`-th element ends, if the first has `step` elements."""
    end = step
    while end < count:
        step = min(step * 4, ELEMENTS_MAX)
        end += step
    return end


def _paginate_map(rt: Runtime, source: MapSet, size: int, after: Any) -> Page:
    items, next_after = page(rt, source.source, size, after)
    function = Repeated(source.function, len(items))
    return mapped(rt, function, Column(items), source.at, {}).values(), next_after


def _paginate_take(rt: Runtime, source: TakeSet, size: int, after: Any) -> Page:
    taken, inner = (0, None) if after is None else after
    left = source.limit - taken
    if left <= size and _PAGINATORS.get(type(source.source)) in (None, _paginate_where):
        # No page follows, so the rows beyond the limit need not be examined.
        return _first(rt, open_head(rt, source.source, left, inner), left)[0], None
    # Within the limit, a sorted source need not find the element that shows whether more follow.
    items, next_after = page(rt, head(source.source, left, inner), min(size, left), inner)
    taken += len(items)
    return items, None if next_after is None or taken >= source.limit else [taken, next_after]


def _paginate_drop(rt: Runtime, source: DropSet, size: int, after: Any) -> Page:
    dropped = max(0, source.amount) if after is None else 0
    while dropped > ELEMENTS_MAX:
        items, after = page(rt, source.source, ELEMENTS_MAX, after)
        if after is None:
            return [], None
        dropped -= len(items)
    items, next_after = page(rt, source.source, dropped + size, after)
    return items[dropped:], next_after


def _paginate_concat(rt: Runtime, source: ConcatSet, size: int, after: Any) -> Page:
    rt.charge(1)
    side, inner = (0, None) if after is None else after
    items: list[Any] = []
    if side == 0:
        items, next_after = page(rt, source.first, size, inner)
        if next_after is not None or len(items) == size:
            return items, [1, None] if next_after is None else [0, next_after]
        inner = None
    more, next_after = page(rt, source.second, size - len(items), inner)
    return items + more, None if next_after is None else [1, next_after]


def _paginate_flat_map(rt: Runtime, source: FlatMapSet, size: int, after: Any) -> Page:
    outer, inner = (None, None) if after is None else after
    items: list[Any] = []
    for value, position in source.source.elements(rt, outer):
        if len(items) == size:
            return items, [outer, None]
        more, next_after = page(rt, source.part(rt, value), size - len(items), inner)
        items += more
        if next_after is not None:
            return items, [outer, next_after]
        outer = position
        inner = None
    return items, None


def _paginate_pinned(rt: Runtime, source: PinnedSet, size: int, after: Any) -> Page:
    items, next_after = on_page(rt, source.time, page, rt, source.source, size, after)
    return pinned(rt, items, source.time), next_after


_PAGINATORS: dict[type[SetValue], Callable[[Runtime, Any, int, Any], Page]] = {
    WhereSet: _paginate_where,
    MapSet: _paginate_map,
    TakeSet: _paginate_take,
    DropSet: _paginate_drop,
    ConcatSet: _paginate_concat,
    FlatMapSet: _paginate_flat_map,
    PinnedSet: _paginate_pinned,
}
