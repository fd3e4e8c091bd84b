"""The merge of index lookups into the order of a stable sort, with the positions of an `OrderSet`.

An index and `order()` agree on the order of the types, and on the order of numbers, times, dates
and Booleans. They disagree about strings, and may disagree about documents with equal values. Each
run of such entries is sorted in memory. If a run is too long, the ordinary sort takes over.
"""

import heapq
from collections.abc import Iterator, Sequence
from itertools import groupby, islice
from typing import Any, NamedTuple

from faunadb.fql.executor.sorting import KEY_STEPS, as_tuples
from faunadb.fql.runtime.comparison import sort_key
from faunadb.fql.runtime.documents import from_stored
from faunadb.fql.runtime.state import Doc, Runtime, SetValue, SortedPrefix
from faunadb.model.schema import IndexValue
from faunadb.model.values import Date, Time, Value

RUN_MAX = 4_000
_ORDERED_ALIKE = frozenset({int, float, Time, Date, bool, type(None)})


class Stream(NamedTuple):
    """A set with the positions of an index, whose values from `column` on follow a sort order.

    Documents that sort alike must come in the order of their IDs if `by_id`, and otherwise in the
    order in which they are read. `sign` is -1 for the opposite. If `has_ties_in_order`, they do.
    """

    source: SetValue
    column: int
    sign: int
    has_ties_in_order: bool
    by_id: bool


class Part(NamedTuple):
    """The lookups for one of the sets that are sorted together.

    `outer` holds the first halves of its positions in `concat` and `flatMap`, from the inside out.
    """

    streams: Sequence[Stream]
    outer: tuple[Any, ...]


_Row = tuple[tuple[Any, ...], int, Doc, Any]  # Sort keys, tie-breaker, document, source position.


class _RunTooLong(Exception):
    pass


class _Descending:
    __slots__ = ("key",)

    def __init__(self, key: Any) -> None:
        self.key = key

    def __lt__(self, other: "_Descending") -> bool:
        return bool(other.key < self.key)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Descending) and self.key == other.key

    def __hash__(self) -> int:
        return hash(self.key)


def first_value(after: Any) -> tuple[Value, ...]:
    """Return the first sort value of a position, or () if an index cannot seek to it."""
    match after and after[1][0]:
        case (_, (False, int(value) | float(value), _)):
            return (value if type(value) is float else int(value),)
        case (_, Time() | Date() | bool() as other):
            return (other,)
    return ()


class Merge:
    """One read of a sorted set."""

    def __init__(self, rt: Runtime, order: Sequence[IndexValue]) -> None:
        self._rt, self._descending = rt, [one.descending for one in order]

    def elements(self, parts: Sequence[Part], after: Any) -> SortedPrefix:
        merged = [self._union(part) for part in parts]
        rows = merged[0] if len(merged) == 1 else iter(heapq.merge(*merged, key=self._directed))
        try:
            if after is not None and not self._skip_to(rows, after):
                return False, after
            for offset, (keys, _, doc, position) in enumerate(rows, after[0] + 1 if after else 1):
                after = [offset, keys, position]
                yield doc, after
        except _RunTooLong:
            return False, after
        return True, after

    def _skip_to(self, rows: Iterator[_Row], after: Any) -> bool:
        """Consume the rows up to the one at `after`. Return False if it is no longer there."""
        keys = as_tuples(after[1])
        last = self._directed((keys,))
        for row in rows:
            if row[0] == keys and row[3] == after[2]:
                return True
            if last < self._directed(row):
                break
        return False

    def _union(self, part: Part) -> Iterator[_Row]:
        streams = [self._sorted(stream, part.outer) for stream in part.streams]
        if len(streams) == 1:
            return streams[0]
        merged = heapq.merge(*streams, key=self._with_tie_breaker)
        return (next(same) for _, same in groupby(merged, lambda row: row[1]))

    def _sorted(self, stream: Stream, outer: tuple[Any, ...]) -> Iterator[_Row]:
        for key, entries in groupby(self._entries(stream, outer), lambda entry: entry[0]):
            rows = (row for _, row in entries)
            if key is None:
                yield from rows
                continue
            run = list(islice(rows, RUN_MAX + 1))
            if len(run) > RUN_MAX:
                raise _RunTooLong
            yield from run if len(run) == 1 else sorted(run, key=self._with_tie_breaker)

    def _entries(self, stream: Stream, outer: tuple[Any, ...]) -> Iterator[tuple[Any, _Row]]:
        """Yield each row with a key that it shares with its run, or None if it is in place."""
        rt, columns = self._rt, slice(stream.column, stream.column + len(self._descending))
        for number, (doc, position) in enumerate(stream.source.elements(rt, None)):
            values = position[0][columns]
            rt.charge(KEY_STEPS * len(values))
            if _ORDERED_ALIKE.issuperset(map(type, values)):
                keys = tuple([sort_key(rt, value) for value in values])
                run = None if stream.has_ties_in_order else keys
            else:
                keys = tuple([sort_key(rt, from_stored(value, rt, None)) for value in values])
                alike = [type(value) in _ORDERED_ALIKE for value in values].index(False)
                run = (*keys[:alike], type(values[alike]))
            located = doc.id if stream.by_id else position
            for half in outer:
                located = [half, located]
            yield run, (keys, stream.sign * (doc.id if stream.by_id else number), doc, located)

    def _directed(self, row: Sequence[Any]) -> list[Any]:
        pairs = zip(row[0], self._descending, strict=True)
        return [_Descending(key) if down else key for key, down in pairs]

    def _with_tie_breaker(self, row: _Row) -> list[Any]:
        return [*self._directed(row), row[1]]
