"""Stable sorting in bounded memory.

A sort works on rows: tuples of an element's sort keys, the element and its position in the source.
A set of any size is sorted in passes over its source. Each pass keeps only the first rows that
follow the last row of the previous pass, so a cursor needs only that row's keys and position.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from operator import ge, itemgetter, le
from typing import Any

from faunadb.fql.runtime.calls import call_set_callback
from faunadb.fql.runtime.comparison import sort_key
from faunadb.fql.runtime.state import Runtime

SORT_BATCH = 256  # The elements that a sort reads before it discards those that it does not need.
KEY_STEPS = 8  # Computing and comparing one sort key.
Orderings = tuple[tuple[Any, bool], ...]  # Pairs of a key function or None, and "is descending".
BY_VALUE: Orderings = ((None, False),)  # The orderings of `order()` without arguments.
Row = tuple[Any, ...]
Batches = Iterable[list[Row]]


def ordered(rt: Runtime, items: list[Any], orderings: Orderings, at: int | None) -> list[Any]:
    """Return the items in stable sorted order. Without orderings, sort by the values themselves."""
    orderings = orderings or BY_VALUE
    batches = keyed_rows(rt, ((item, None) for item in items), orderings, at)
    return [row[-2] for row in first_rows(batches, orderings, len(items))]


def keyed_rows(
    rt: Runtime, elements: Iterator[tuple[Any, Any]], orderings: Orderings, at: int | None
) -> Batches:
    """Yield the rows for pairs of an element and its position."""
    while batch := list(islice(elements, SORT_BATCH)):
        rt.charge(len(batch) * KEY_STEPS * len(orderings))
        items, positions = zip(*batch, strict=True)
        keys = [
            [sort_key(rt, x if f is None else call_set_callback(rt, f, (x,), at)) for x in items]
            for f, _ in reversed(orderings)
        ]
        yield list(zip(*reversed(keys), items, positions, strict=True))


def first_rows(batches: Batches, orderings: Orderings, count: int) -> list[Row]:
    """Return the first `count` rows in stable sorted order, holding at most half as many more."""
    rows: list[Row] = []

    def sort_and_trim() -> None:
        for column, (_, descending) in reversed(list(enumerate(orderings))):
            rows.sort(key=itemgetter(column), reverse=descending)
        del rows[count:]

    worst, is_candidate = None, le if orderings[0][1] else ge
    for batch in batches:  # A row that sorts after the last one kept is never needed.
        rows += batch if worst is None else [row for row in batch if is_candidate(worst, row[0])]
        if len(rows) > count + count // 2:
            sort_and_trim()
            worst = rows[-1][0]
    sort_and_trim()
    return rows


def rows_after(
    read: Callable[[Any], Batches], orderings: Orderings, keys: Sequence[Any], position: Any
) -> Batches:
    """Yield the rows that sort after the row with `keys` and the source position `position`.

    `read` yields the rows after a position of the source, or all rows for None.
    """
    last, has_passed = _as_tuples(keys), False
    for batch in read(None):
        found = []
        for row in batch:
            for (_, descending), key, last_key in zip(orderings, row, last, strict=False):
                if key != last_key:
                    if key < last_key if descending else key > last_key:
                        found.append(row)
                    break
            else:  # Rows with equal keys keep the order of the source.
                if has_passed:
                    found.append(row)
            has_passed = has_passed or row[-1] == position
        yield found
    if not has_passed:  # The element has left the source, which still knows what follows it.
        for batch in read(position):
            yield [row for row in batch if row[:-2] == last]


def _as_tuples(key: Any) -> Any:
    """Restore a sort key from a cursor, which turns tuples into lists."""
    return tuple(map(_as_tuples, key)) if type(key) is list else key
