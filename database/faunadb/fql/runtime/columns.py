"""Columns: the values of one expression for all rows of a batch.

A place is the number of a row in its batch. Columns are immutable, and never empty.
"""

from collections.abc import Iterable, Sequence
from itertools import accumulate, chain, compress, repeat
from operator import is_
from typing import Any

NULL = type(None)
Places = Sequence[int]


class Column:
    """One FQL value for each of `size` rows. A subclass may create the values on demand."""

    __slots__ = ("_kinds", "_values", "documents", "size")

    def __init__(self, values: list[Any], kinds: set[type] | None = None) -> None:
        self.size = len(values)
        self._values = values
        self._kinds = kinds
        self.documents: Any = None  # The last result of `documents.documents_of`.

    def values(self) -> list[Any]:
        return self._values

    def kinds(self) -> set[type]:
        """Return the types of the values."""
        if self._kinds is None:
            self._kinds = set(map(type, self._values))
        return self._kinds

    def take(self, places: Places) -> Column:
        """Return the rows at `places`, which may repeat and may have any order."""
        kinds = self._kinds
        return Column(selected(self._values, places), kinds if kinds and len(kinds) == 1 else None)


class Repeated(Column):
    """A `value` that does not depend on the row, and is therefore the same in later batches."""

    __slots__ = ("value",)

    def __init__(self, value: Any, size: int) -> None:
        self.value = value
        self.size = size
        self.documents = None

    def values(self) -> list[Any]:
        return [self.value] * self.size

    def kinds(self) -> set[type]:
        return {type(self.value)}

    def take(self, places: Places) -> Column:
        return Repeated(self.value, len(places))


def selected(values: Sequence[Any], places: Places) -> list[Any]:
    return list(map(values.__getitem__, places))


def places_of(keep: Iterable[Any], size: int) -> list[int]:
    """Return the places at which `keep` is true."""
    return list(compress(range(size), keep))


def varying(column: Column) -> Column:
    """Return `column` without the promise that later batches have the same value."""
    return Column(column.values(), column.kinds()) if type(column) is Repeated else column


def shared(values: list[Any]) -> Column:
    """Return a column that is `Repeated` if it can be. No other batch may follow it."""
    is_same = all(map(is_, values, repeat(values[0])))
    return Repeated(values[0], len(values)) if is_same else Column(values)


def only(column: Column, *kinds: type) -> list[Any]:
    """Return the values of `column`. Any type but `kinds` is an error."""
    if not column.kinds().issubset(kinds):
        raise NeedsRows
    return column.values()


def rows_of(columns: Sequence[Column], size: int) -> Iterable[tuple[Any, ...]]:
    """Return the values of `columns` for each of `size` rows."""
    if not columns:
        return repeat((), size)
    return zip(*[column.values() for column in columns], strict=True)


def merged(size: int, parts: Iterable[tuple[Places, Column]]) -> Column:
    """Return a column that has each part at its places, and null in all other rows."""
    values: list[Any] = [None] * size
    for places, part in parts:
        if len(places) == size:
            return varying(part)
        for place, value in zip(places, part.values(), strict=True):
            values[place] = value
    return Column(values)


def owners(sizes: Sequence[int]) -> list[int]:
    """Return the number of its group for each element of consecutive groups.

    >>> owners([2, 0, 1])
    [0, 0, 2]
    """
    return list(chain.from_iterable(map(repeat, range(len(sizes)), sizes)))


def split(values: list[Any], sizes: Sequence[int]) -> list[list[Any]]:
    """Divide `values` into consecutive groups.

    >>> split(["a", "b", "c"], [2, 0, 1])
    [['a', 'b'], [], ['c']]
    """
    ends = list(accumulate(sizes))
    return list(map(values.__getitem__, map(slice, [0, *ends], ends)))


class NeedsRows(Exception):
    """A read in batches must be repeated by the plain evaluator. The text gives the reason."""
