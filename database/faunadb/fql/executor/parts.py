"""The visit of a whole set by a callback that may write, as in `forEach` and `fold`.

The set is read in parts, so that a callback never writes while a scan is open, and the memory does
not grow with the set. Every part is read without the writes of the callbacks. The visit therefore
has exactly the elements that `toArray` would have returned at its start.
"""

from collections.abc import Iterator
from typing import Any

from faunadb.fql.executor.batches.control import batched
from faunadb.fql.executor.pagination.pages import Page
from faunadb.fql.executor.sets import (
    DistinctSet,
    GroupSet,
    OrderSet,
    ReverseSet,
    open_head,
    parts_of,
)
from faunadb.fql.runtime.state import WRITE, Runtime
from faunadb.fql.runtime.values import SetValue

PART_ELEMENTS_MAX = 16_000
PART_BYTES_MAX = 2 * 1024 * 1024  # Read for one part. Its last batch can double that.
_FIRST_BATCH_ROWS = 32
_COPIED_BYTES_PER_STEP = 1024


def each_part(rt: Runtime, source: SetValue, first_size: int | None = None) -> Iterator[list[Any]]:
    """Yield all elements in lists that are not empty, and grow fourfold from `first_size`."""
    size = min(first_size or PART_ELEMENTS_MAX, PART_ELEMENTS_MAX)
    items, position = batched(rt, _part, rt, source, size, None)
    writes = rt.writes
    saved = None
    if position is not None and rt.effect_limit == WRITE:
        rt.charge(rt.view.bytes_written // _COPIED_BYTES_PER_STEP)
        saved = rt.view.saved_writes()
    while items:
        yield items
        if position is None:
            return
        size = min(4 * size, PART_ELEMENTS_MAX)
        if saved is None or rt.writes == writes:
            items, position = batched(rt, _part, rt, source, size, position)
        else:
            rt.epoch += 1  # The versions that are cached in documents belong to the other state.
            with rt.view.rewound(saved):
                items, position = batched(rt, _part, rt, source, size, position)
            rt.epoch += 1


def each_element(rt: Runtime, source: SetValue) -> Iterator[Any]:
    """Yield all elements, and keep none that has been yielded, nor the version that it has read."""
    for items in each_part(rt, source):
        items.reverse()
        while items:
            yield items.pop()


def _part(rt: Runtime, source: SetValue, size: int, after: Any) -> Page:
    """Return up to `size` elements after a position, and the last position or None at the end."""
    operator = open_head(rt, source, size, after)
    end_bytes = rt.view.bytes_read + PART_BYTES_MAX
    items: list[Any] = []
    while batch := operator.next(rt, min(size - len(items), _FIRST_BATCH_ROWS + len(items))):
        if not batch.column.size:
            continue
        items += batch.column.values()
        is_large = rt.view.bytes_read > end_bytes
        if len(items) == size or (is_large and not _is_read_again(rt, source)):
            return items, batch.position(batch.column.size - 1)
    return items, None


def _is_read_again(rt: Runtime, source: SetValue) -> bool:
    """Return whether each part would read a whole source, so that smaller ones save nothing."""
    rt.charge(1)
    return isinstance(source, OrderSet | GroupSet | DistinctSet | ReverseSet) or any(
        _is_read_again(rt, part) for part in parts_of(source).values()
    )
