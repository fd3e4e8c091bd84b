"""The interface through which a set is read in batches. The executor and `lookups` implement it."""

from collections.abc import Callable, Generator, Iterator, Sequence
from enum import Enum
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from faunadb.fql.runtime.columns import (
    Column,
    owners,
    shared,
    split,
)

if TYPE_CHECKING:
    from faunadb.fql.runtime.state import Runtime


class Demand(Enum):
    """How much of a set its consumer reads. A `COUNT` needs all elements, but not their values."""

    SOME = 1
    WHOLE = 2
    COUNT = 3

    @property
    def with_values(self) -> Demand:
        return Demand.WHOLE if self is Demand.COUNT else self


class Batch(NamedTuple):
    """Consecutive elements of a set. `position(place)` returns the position of one of them."""

    column: Column
    position: Callable[[int], Any]

    @property
    def size(self) -> int:
        return self.column.size


class Evaluated(NamedTuple):
    """A batch, and the results of some functions for its elements."""

    columns: list[list[Any]]
    batch: Batch


Call = tuple[Any, dict[Any, Any]]  # A callback of a set, or None for the identity, and its memo.


class WideBatch:
    """Up to tens of thousands of consecutive elements from the column cache (`executor/arrays/`).

    Its places are ascending, and are a NumPy array. `at` is the time of the set of a callback.
    """

    __slots__ = ("size",)
    size: int

    def select(self, places: Any) -> WideBatch:
        raise NotImplementedError

    def positioned(self, position: Callable[[int], Any]) -> WideBatch:
        """Return this batch with the `position` of each document's ID as that of its element."""
        raise NotImplementedError

    def cached_rows(self) -> tuple[Any, Any]:
        """Return the `CachedBlock` of its documents, and the row of each in the block's arrays."""
        raise NotImplementedError

    def passing(self, test: Callable[[Any], list[Any]]) -> Any:
        """Return the places of the documents that pass a `test` of ordinary columns."""
        raise NotImplementedError

    def narrow(self, places: Any) -> Batch:
        """Return a few elements as an ordinary batch."""
        raise NotImplementedError

    def accepted(self, rt: Runtime, call: Call, at: int | None, *, outcome: bool) -> Any:
        """Return the places at which a predicate has this `outcome`."""
        raise NotImplementedError

    def readable(self, rt: Runtime, scan: Any, memo: dict[Any, Any]) -> Any:
        """Return the places of the documents that the reader of `scan` may read."""
        raise NotImplementedError

    def mapped(self, rt: Runtime, call: Call, at: int | None) -> WideBatch:
        raise NotImplementedError

    def evaluated(self, rt: Runtime, calls: Sequence[Call], at: int | None) -> WideBatch:
        """Return this batch with the results of `calls`, which the following methods use."""
        raise NotImplementedError

    def parts(self, places: Any = None) -> Iterator[Evaluated]:
        """Yield the elements at `places`, or all, in ordinary batches."""
        raise NotImplementedError

    def leading(
        self, rt: Runtime, descending: Sequence[bool], count: int, bound: float | None
    ) -> Any:
        """Return the places of at least those of the first `count` in a sort that are needed.

        The last result is the first key. If it is a number beyond `bound`, its row is not needed.
        """
        raise NotImplementedError

    def first_of_each(self, rt: Runtime) -> Iterator[list[Any]]:
        """Yield the only result in lists, without most values that repeat an earlier one."""
        raise NotImplementedError

    def joined(self, rt: Runtime, later: Sequence[WideBatch]) -> WideBatch | None:
        """Return the results of this batch and of `later` ones as plain arrays, if they allow that.

        The new batch keeps no segment in memory, and can only be joined and aggregated.
        """
        raise NotImplementedError

    def aggregate(self, rt: Runtime, groups: Any, accumulators: Sequence[Any]) -> None:
        """Add a result to each accumulator. With `groups`, the first counts the keys."""
        raise NotImplementedError


class Operator:
    """One read of a set. `next_wide` can return a batch only if it `may_be_wide`."""

    __slots__ = ()
    may_be_wide = False

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:  # noqa: ARG002
        """Do what `next` does if the cache has the next elements. Otherwise `next` must follow."""
        return None

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        """Read and return up to `wanted` elements, or return None at the end.

        The batch is empty if a filter has rejected all its rows, so each call does limited work.
        """
        raise NotImplementedError


class Wanted:
    """The number of further elements that a consumer wants, for an iterator to see."""

    __slots__ = ("count",)

    def __init__(self) -> None:
        self.count = 1

    def __call__(self) -> int:
        return self.count


# Elements and their positions. It returns whether the set has ended, and the last position.
SortedPrefix = Generator[tuple[Any, Any], None, tuple[bool, Any]]


class SortedRead(Protocol):
    """One read of a sorted set from indexes."""

    def elements(self, after: Any, wanted: Wanted | None) -> SortedPrefix:
        """Yield the elements after a position, for as long as they need not be sorted.

        With `wanted`, its filters may run in batches.
        """
        ...

    def operator(self, after: Any, demand: Demand) -> Operator | None:
        """Return an operator for all elements after a position, or None to merge them by row."""
        ...


class Groups(NamedTuple):
    """The first elements of several sets in one `column`, and the number that each set has there.

    The size of a set that has not been read is None.
    """

    column: Column
    sizes: list[int | None]

    @property
    def counts(self) -> list[int]:
        return [size or 0 for size in self.sizes]

    def lists(self, values: list[Any] | None = None) -> list[list[Any] | None]:
        """Return the elements of each set, or its part of other `values` for all elements."""
        if values is None:
            values = self.column.values() if self.column.size else []
        parts = zip(split(values, self.counts), self.sizes, strict=True)
        return [None if size is None else part for part, size in parts]

    def callbacks(self, functions: Sequence[Any]) -> Column:
        """Return the function of its set for each element."""
        return shared(list(functions)).take(owners(self.counts))


# A field name, a key of `ACCUMULATORS` with any argument, as in "percentile 0.5", and a function.
Aggregate = tuple[str, str, Any]


class Report(NamedTuple):
    """A call of the set method `method`, whose functions are callbacks of a set with the time `at`.

    Without a `key`, its result is that of its only aggregate, or the count if it has none. If
    `is_flattened`, the key function returns a set, and each element of that set is a key.
    """

    method: str
    key: Any = None
    aggregates: Sequence[Aggregate] = ()
    at: int | None = None
    is_flattened: bool = False

    @property
    def functions(self) -> list[Any]:
        """The key, if there is one, and the function of each aggregate."""
        selectors = [function for _, _, function in self.aggregates]
        return selectors if self.key is None else [self.key, *selectors]
