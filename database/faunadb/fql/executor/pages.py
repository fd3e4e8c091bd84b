"""Pagination of sets, with the page boundaries of Fauna. `sets.py` describes the positions.

The documents that one scan of an index has found are loaded and projected together. Only work that
cannot fail is done in that way, so the reads and the steps are those of handling them one by one.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import repeat
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.blocks import block_scan
from faunadb.fql.executor.scans import index_scan_of, is_stored_field
from faunadb.fql.executor.sets import (
    ConcatSet,
    DistinctSet,
    DropSet,
    FlatMapSet,
    GroupSet,
    MapSet,
    OrderSet,
    TakeSet,
    WhereSet,
    head,
    parts_of,
)
from faunadb.fql.runtime.budget import FRAMES_MAX
from faunadb.fql.runtime.calls import call_set_callback, set_predicate_holds
from faunadb.fql.runtime.documents import computed_field_names
from faunadb.fql.runtime.state import (
    ELEMENTS_MAX,
    PAGE_SIZE_MAX,
    WRITE,
    Id,
    Lambda,
    Runtime,
    SetValue,
)
from faunadb.fql.syntax.simple import FieldPath, ObjectOf

WHERE_BATCH_MIN = 16  # Elements. Gives the same page boundaries as Fauna.
PROJECTED_FIELDS_MAX = 32
Page = tuple[list[Any], Any]


def page(rt: Runtime, source: SetValue, size: int, after: Any) -> Page:
    """Return up to `size` elements and the position to resume after, or None at the end of the set.

    A `map` function runs only for the elements of the page, not for the lookahead element that
    shows whether more follow. For the same reason, a page that ends exactly with one part of a
    `concat` or `flatMap` does not examine the next part. The next page may then be empty, as in
    Fauna.
    """
    paginate = _PAGINATORS.get(type(source))
    if paginate is not None:
        return paginate(rt, source, size, after)
    found = head(source, size + 1, after).leading(rt, after, size + 1)
    return [item for item, _ in found[:size]], found[size - 1][1] if len(found) > size > 0 else None


def pages(rt: Runtime, source: SetValue, size: int = PAGE_SIZE_MAX) -> Iterator[list[Any]]:
    """Yield all elements in pages, so that a callback never writes while a scan is open.

    Each page of a sorted set sorts it again, so those pages grow. A callback could move elements
    between them, so a query that may write reads all of the largest ones in advance.
    """
    items, position = page(rt, source, size, None)
    is_sorted = position is not None and _has_sorted_part(rt, source)
    while position is not None:
        if not (is_sorted and size == PAGE_SIZE_MAX and rt.effect_limit == WRITE):
            yield items
            items = []
        size = min(4 * size, PAGE_SIZE_MAX) if is_sorted else size
        more, position = page(rt, source, size, position)
        items += more
    yield items


def load_documents(rt: Runtime, items: Sequence[Any]) -> None:
    """Read the documents among `items` ahead of a consumer that needs all their fields."""
    if (scan := index_scan_of(rt, items)) is not None and not computed_field_names(rt, scan.coll):
        scan.load_all(rt, items)


def projected(rt: Runtime, function: Any, items: Sequence[Any]) -> list[Any] | None:
    """Return the result of `function` for each item, or None if it must be called for each.

    The function must return a field, or an object of fields, such as `{ id, name }`.
    """
    if type(function) is not Lambda or function.author is not rt.context or rt.depth >= FRAMES_MAX:
        return None
    if (scan := index_scan_of(rt, items)) is None:
        return None
    term = function.code.term
    parts = term.values if isinstance(term, ObjectOf) else (term,)
    names = [one.names[0] for one in parts if isinstance(one, FieldPath) and len(one.names) == 1]
    stored = [name for name in names if name != "id"]
    if not 0 < len(names) == len(parts) <= PROJECTED_FIELDS_MAX:
        return None
    if not all(is_stored_field(rt, scan.coll, name) for name in stored):
        return None
    rt.charge(function.code.steps * len(items))
    if (found := scan.columns(rt, items, stored)) is None:
        return None
    fields = iter(found)
    columns = [[Id(doc.id) for doc in items] if name == "id" else next(fields) for name in names]
    if not isinstance(term, ObjectOf):
        return columns[0]
    return list(map(dict, map(zip, repeat(term.keys), zip(*columns, strict=True))))


def _has_sorted_part(rt: Runtime, source: SetValue) -> bool:
    rt.charge(1)
    return isinstance(source, OrderSet | GroupSet | DistinctSet) or any(
        _has_sorted_part(rt, part) for part in parts_of(source).values()
    )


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
    items: list[Any] = []
    next_after = None
    left = step = max(size, WHERE_BATCH_MIN)
    is_direct = not isinstance(source.source, WhereSet | MapSet)  # Its elements are the rows.
    if is_direct and planned is source and size and (scan := block_scan(rt, source, after)):
        for value, position in scan.elements(rt):
            if len(items) == size:
                return items, next_after
            items.append(value)
            next_after = position
            if len(items) == size:
                scan.rows_max = scan.row_count + _where_batch(step, scan.row_count)[0]
        if scan.is_finished:
            return items, None
        after = scan.position
        (left, step) = _where_batch(step, scan.row_count)
    for value, position in source.source.elements(rt, after):
        if left == 0:
            if len(items) == size:
                return items, next_after
            left = step = min(step * 4, ELEMENTS_MAX)
        left -= 1
        if set_predicate_holds(rt, source.function, value, source.at):
            if len(items) == size:
                return items, next_after
            items.append(value)
            next_after = position
        elif rt.hints is not None:
            rt.hints.on_rejection(source.function)
    return items, None


def _where_batch(step: int, count: int) -> tuple[int, int]:
    """Return the rest and the size of the batch after `count` elements. The first has `step`."""
    while count > step:
        count = count - step
        step = min(step * 4, ELEMENTS_MAX)
    return step - count, step


def _paginate_map(rt: Runtime, source: MapSet, size: int, after: Any) -> Page:
    items, next_after = page(rt, source.source, size, after)
    is_same_time = (rt.base_at if source.at is None else source.at) is rt.at
    if is_same_time and (found := projected(rt, source.function, items)):
        return found, next_after
    return [
        call_set_callback(rt, source.function, (item,), source.at) for item in items
    ], next_after


def _paginate_take(rt: Runtime, source: TakeSet, size: int, after: Any) -> Page:
    taken, inner = (0, None) if after is None else after
    left = source.limit - taken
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


_PAGINATORS: dict[type[SetValue], Callable[[Runtime, Any, int, Any], Page]] = {
    WhereSet: _paginate_where,
    MapSet: _paginate_map,
    TakeSet: _paginate_take,
    DropSet: _paginate_drop,
    ConcatSet: _paginate_concat,
    FlatMapSet: _paginate_flat_map,
}
