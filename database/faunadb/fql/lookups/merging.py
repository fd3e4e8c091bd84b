"""The merge of ordered reads into the order of a stable sort, with the positions of an `OrderSet`.

An index and `order()` agree on the order of the types, and on the order of numbers, times, dates
and Booleans. They agree on strings if the sort uses `collationKey`, or if the entries are code unit
copies. They may disagree about other values, and about documents with equal values. Each run of
such entries is sorted in memory.
"""

import heapq
from collections.abc import Callable, Iterator, Sequence
from itertools import chain, groupby, islice, repeat
from operator import itemgetter
from typing import Any, NamedTuple

from faunadb.fql.executor.batches.operators import (
    Numbered,
    Unusual,
    elements_of,
    first_from,
    open_set,
)
from faunadb.fql.executor.sets import ConcatSet, FlatMapSet, OrderSet, WhereSet
from faunadb.fql.executor.sorting import KEY_STEPS, Orderings, as_tuples
from faunadb.fql.lookups.racing import Descending
from faunadb.fql.planner.choice import Ordering
from faunadb.fql.runtime.budget import COLLATED_CHAR_STEPS
from faunadb.fql.runtime.calls import call_set_callback
from faunadb.fql.runtime.comparison import sort_key
from faunadb.fql.runtime.documents import from_stored
from faunadb.fql.runtime.reading import Demand, Operator, SortedPrefix, Wanted
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc, Lambda, SetValue
from faunadb.fql.syntax.simple import FieldPath, MethodCall
from faunadb.model.collation import COLLATED_CHARS_MAX, StringKey, string_key
from faunadb.model.schema import Path
from faunadb.model.values import Date, Time, TransactionTime, Value

RUN_MAX = 4_000  # After a longer run in a call of an index, the ordinary sort takes over.
# A sort key between that of null and those of all other stored values. It starts a descending read.
BELOW_NULL = (17,)
_ORDERED_ALIKE = frozenset({int, float, Time, Date, bool, type(None)})
_BEFORE_STRINGS = frozenset({int, float, bytes})
_Row = tuple[tuple[Any, ...], Doc, Any]  # The sort keys, the document and its source position.


def order_of(source: OrderSet) -> list[Ordering]:
    """Return the fields by which a set is sorted, or [] if it is sorted by anything else."""
    order = []
    for function, descending in source.orderings:
        match function.code.term if type(function) is Lambda else None:
            case FieldPath(names):
                order.append(Ordering(Path(names), descending))
            case MethodCall("collationKey", FieldPath(names), ()):
                order.append(Ordering(Path(names), descending, is_collated=True))
            case _:
                return []
    return order


def concatenated(
    rt: Runtime, source: SetValue, outer: tuple[Any, ...]
) -> Iterator[tuple[SetValue, tuple[Any, ...]]]:
    """Yield the sets that `concat` and `flatMap` have joined, each with its `Part.outer`."""
    rt.charge(1 + len(outer))
    if isinstance(source, ConcatSet):
        yield from concatenated(rt, source.first, (0, *outer))
        yield from concatenated(rt, source.second, (1, *outer))
    elif isinstance(source, FlatMapSet):
        previous = None
        for value, position in source.source.elements(rt, None):
            yield from concatenated(rt, source.part(rt, value), (previous, *outer))
            previous = position
    else:
        yield source, outer


class SortKeys:
    """The sort keys of stored values. `is_written` means that some may be pending times."""

    def __init__(self, rt: Runtime, order: Sequence[Ordering], *, is_written: bool) -> None:
        self._rt = rt
        self._order = order
        self.count = len(order)
        self._now = Time.from_micros(rt.view.snapshot_ts) if is_written else None

    def of(self, values: Sequence[Value], *, is_copy: bool) -> tuple[tuple[Any, ...], Any]:
        """Return the keys of an entry, and the name of its run or None if it is in place."""
        rt = self._rt
        run = None
        keys: list[Any] = []
        rt.charge(KEY_STEPS * len(values))
        for value, ordering in zip(values, self._order):  # noqa: B905 - a keyword makes `zip` slow
            kind: Any = type(value)
            if ordering.is_collated:
                key = self._collated(value)
                is_alike = kind is str and not is_copy
                kind = str if kind is str else kind in _BEFORE_STRINGS
            elif self._now is not None and self.is_late(value):
                key = sort_key(rt, value)
                is_alike = False
                kind = TransactionTime
            elif kind in _ORDERED_ALIKE:
                key = sort_key(rt, value)
                is_alike = True
            else:
                key = sort_key(rt, from_stored(value, rt, None))
                is_alike = kind is str and is_copy
            if run is None and not is_alike:
                run = (*keys, kind)
            keys.append(key)
        return tuple(keys), run

    def tie_keys(self, entries: list[list[Value]], column: int, *, by_code_unit: bool) -> list[Any]:
        """Return keys that are equal for those consecutive index entries that sort alike.

        `column` is the first value to sort by. Raises `Unusual` unless all entries are in place.
        """
        end = column + len(self._order)
        columns = [list(map(itemgetter(number), entries)) for number in range(column, end)]
        kinds = set(map(type, chain.from_iterable(columns)))
        if by_code_unit and (end == 1 or all(type(values[0]) is str for values in entries)):
            kinds.discard(str)
        if self._now is not None or not kinds <= _ORDERED_ALIKE:
            raise Unusual
        if float in kinds or bool in kinds:  # Python has other rules for their equality.
            columns = [list(map(sort_key, repeat(self._rt), values)) for values in columns]
        return columns[0] if len(columns) == 1 else list(zip(*columns, strict=True))

    def is_late(self, value: Value) -> bool:
        """Return whether `value` is among the times where an index misplaces pending ones."""
        if self._now is None:
            return False
        return type(value) is TransactionTime or (type(value) is Time and value >= self._now)

    def directed(self, keys: Sequence[Any]) -> list[Any]:
        if len(keys) == 1:
            return [Descending(keys[0]) if self._order[0].descending else keys[0]]
        pairs = zip(keys, self._order, strict=True)
        return [Descending(key) if one.descending else key for key, one in pairs]

    def _collated(self, value: Value) -> Any:
        """Return the key of `value?.collationKey()`. `Merge` raises the error if that fails."""
        if type(value) is not str:
            return sort_key(self._rt, 0 if type(value) in _BEFORE_STRINGS else None)
        if not value.isascii():
            self._rt.charge(COLLATED_CHAR_STEPS * min(len(value), COLLATED_CHARS_MAX))
        return sort_key(self._rt, string_key(value))


def seek_value(key: Any, ordering: Ordering, *, by_code_unit: bool) -> tuple[Value, ...]:
    """Return the value with the sort key `key`, or () if an index cannot seek to it."""
    match key:
        case (1, bytes(raw)) if ordering.is_collated and not by_code_unit:
            return (StringKey(raw),)
        case _ if ordering.is_collated:
            return ()
        case (2, bytes(raw)) if by_code_unit:
            return (raw.decode("utf-16-be", "surrogatepass"),)
        case (_, (False, int(value) | float(value), _)):
            return (value if type(value) is float else int(value),)
        case (_, Time() | Date() | bool() as other):
            return (other,)
    return ()


class IndexRead(NamedTuple):
    """How to sort a set with the positions of an index, whose values follow a sort order.

    Documents that sort alike keep the order in which they are read, or the opposite one if
    `is_reversed`.
    """

    keys: SortKeys
    is_reversed: bool


class Part(NamedTuple):
    """One of the sets that are sorted together.

    Without `index_read`, `source` is in order, and its positions are those of `BySortKey`. `outer`
    holds the first halves of its positions in `concat` and `flatMap`, from the inside out.
    """

    source: SetValue
    index_read: IndexRead | None = None
    outer: tuple[Any, ...] = ()


class _RunTooLong(Exception):
    pass


class Merge:
    """One read of `parts`, sorted by `orderings`, which have the time `at`."""

    def __init__(
        self,
        rt: Runtime,
        order: Sequence[Ordering],
        orderings: Orderings,
        at: int | None,
        parts: Sequence[Part],
    ) -> None:
        self.mapper: Any = None  # If set, the elements are its results for the documents.
        self._rt = rt
        self._keys = SortKeys(rt, order, is_written=False)
        self._at = at
        self.parts = parts
        self._descending = order[0].descending
        self._collated = [(n, orderings[n][0]) for n, one in enumerate(order) if one.is_collated]

    def first_value(self, function: Any, scan: Callable[[], Any]) -> Any:
        """Return the first result of the sort's `function` except null. `scan` is the fallback."""
        try:
            for _, doc, _ in self._merged(None):
                value = call_set_callback(self._rt, function, (doc,), self._at)
                if value is not None or not self._descending:
                    return value
        except _RunTooLong:
            return scan()
        return None

    def operator(self, after: Any, demand: Demand) -> Operator | None:
        rt = self._rt
        if len(self.parts) != 1 or self.mapper or self._collated:
            return None
        ((source, index_read, outer),) = self.parts
        if index_read or outer:
            return None
        found = open_set(rt, source, None, demand.with_values)
        offset = 0
        if after is not None:
            first = first_from(rt, found)
            if first is None or first[1] != (as_tuples(after[1]), after[2]):
                return None
            offset = after[0]
        return Numbered(found, lambda number, position: [offset + number, *position])

    def elements(self, after: Any, wanted: Wanted | None) -> SortedPrefix:
        rt = self._rt
        mapper = self.mapper
        rows = self._merged(wanted)
        try:
            if after is not None and not self._skip_to(rows, after):
                return False, after
            for offset, (keys, doc, position) in enumerate(rows, after[0] + 1 if after else 1):
                for number, function in self._collated:
                    if keys[number][0] != 1:  # The field is not a string, so this may fail.
                        call_set_callback(rt, function, (doc,), self._at)
                after = [offset, keys, position]
                yield call_set_callback(rt, mapper, (doc,), self._at) if mapper else doc, after
        except _RunTooLong:
            return False, after
        return True, after

    def _merged(self, wanted: Wanted | None) -> Iterator[_Row]:
        is_alone = len(self.parts) == 1
        merged = [self._rows(part, wanted if is_alone else None) for part in self.parts]
        return merged[0] if len(merged) == 1 else iter(heapq.merge(*merged, key=self._directed))

    def _skip_to(self, rows: Iterator[_Row], after: Any) -> bool:
        """Consume the rows up to the one at `after`. Return False if it is no longer there."""
        keys = as_tuples(after[1])
        last = self._keys.directed(keys)
        for row in rows:
            if row[0] == keys and row[2] == after[2]:
                return True
            if last < self._directed(row):
                break
        return False

    def _rows(self, part: Part, wanted: Wanted | None) -> Iterator[_Row]:
        rt = self._rt
        if wanted is not None and rt.is_batched and type(part.source) is WhereSet:
            elements = elements_of(rt, open_set(rt, part.source, None, Demand.SOME), wanted)
        else:
            elements = part.source.elements(rt, None)
        rows: Iterator[_Row]
        if part.index_read is None:
            rows = ((keys, doc, doc_id) for doc, (keys, doc_id) in elements)
        else:
            rows = self._sorted(elements, part.index_read)
        for keys, doc, position in rows:
            for half in part.outer:
                position = [half, position]  # noqa: PLW2901
            yield keys, doc, position

    def _sorted(self, elements: Iterator[tuple[Doc, Any]], read: IndexRead) -> Iterator[_Row]:
        def named(element: tuple[Doc, Any]) -> tuple[Any, _Row]:
            doc, position = element
            keys, run = read.keys.of(position[0][: read.keys.count], is_copy=False)
            row = keys, doc, position
            return run or (keys if read.is_reversed else None), row

        for name, pairs in groupby(map(named, elements), lambda pair: pair[0]):
            rows = (row for _, row in pairs)
            if name is None:
                yield from rows
                continue
            run = list(islice(rows, RUN_MAX + 1))
            if len(run) > RUN_MAX:
                raise _RunTooLong
            yield from sorted(run[::-1] if read.is_reversed else run, key=self._directed)

    def _directed(self, row: _Row) -> list[Any]:
        return self._keys.directed(row[0])
