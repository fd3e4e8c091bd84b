"""The aggregates of each group of a set.

Everything here consumes batches of values, and only the query's memory limits what it holds. The
results do not depend on where the batches end.

As in SQL, aggregates ignore null.
"""

from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import repeat
from operator import gt, lt
from typing import Any

from faunadb.fql.executor.groups import DistinctValues, Groups
from faunadb.fql.executor.percentiles import RUN_VALUES, Sample
from faunadb.fql.runtime.arithmetic import NUMBERS, narrow, to_double
from faunadb.fql.runtime.calls import add_callback_frame
from faunadb.fql.runtime.comparison import (
    sort_key,
)
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import type_mismatch
from faunadb.fql.runtime.reading import Aggregate, WideBatch
from faunadb.fql.runtime.state import Runtime
from faunadb.model.values import LONG_MAX, Date, Long, Time

GROUP_STEPS = 8  # Creating and sorting one field of a group.
# Python's `==` and `<` agree with the total order for two values of one of these types, unless they
# are NaN or zeros of different sign.
_ORDERED_TYPES = frozenset({int, Long, float, Time, Date})
_RESULT_GROUPS = 512  # The groups whose results are built at a time.
MANY_GROUPS = 512
JOINED_ROWS = 256 * 1024
_SUMMANDS = NUMBERS | {type(None)}
Column = Sequence[Any]


class Accumulator:
    """The state of one aggregate for all groups, which are numbered from 0."""

    def __init__(self, function: Any) -> None:
        self.function = function  # It selected the values, and is the location of errors.

    def extend(self, size: int) -> None:
        """Make room for `size` groups."""

    def add(self, rt: Runtime, groups: Sequence[int], values: Column) -> None:
        """Add each value to the group at the same position."""
        raise NotImplementedError

    def result(self, rt: Runtime, group: int) -> Any:
        raise NotImplementedError

    def results(self, rt: Runtime, groups: Sequence[int]) -> Iterable[Any]:
        return map(self.result, repeat(rt), groups)

    def require_numbers(self, values: Column) -> None:
        if not _SUMMANDS.issuperset(map(type, values)):
            found = next(value for value in values if type(value) not in _SUMMANDS)
            raise add_callback_frame(type_mismatch("Number", type_name(found)), self.function)


class Count(Accumulator):
    def __init__(self, function: Any) -> None:
        super().__init__(function)
        self.counts = array("q")

    def extend(self, size: int) -> None:
        self.counts.frombytes(bytes(self.counts.itemsize * (size - len(self.counts))))

    def add(self, rt: Runtime, groups: Sequence[int], values: Column) -> None:
        rt.charge(len(values))
        pairs = zip(groups, values, strict=True)
        self.add_rows([g for g, value in pairs if value is not None and value is not False])

    def add_rows(self, groups: Sequence[int]) -> None:
        counts = self.counts
        for group, count in Counter(groups).items():
            counts[group] += count

    def result(self, rt: Runtime, group: int) -> int:  # noqa: ARG002
        return self.counts[group]

    def results(self, rt: Runtime, groups: Sequence[int]) -> Iterable[int]:  # noqa: ARG002
        return map(self.counts.__getitem__, groups)


class Sum(Accumulator):
    def __init__(self, function: Any) -> None:
        super().__init__(function)
        self.totals: list[Any] = []

    def extend(self, size: int) -> None:
        self.totals += repeat(0, size - len(self.totals))

    def add(self, rt: Runtime, groups: Sequence[int], values: Column) -> None:
        rt.charge(len(values))
        self.require_numbers(values)
        totals = self.totals
        for group, value in zip(groups, values, strict=True):
            if value is not None:
                totals[group] += value

    def result(self, rt: Runtime, group: int) -> Any:  # noqa: ARG002
        total = self.totals[group]
        return total if type(total) is float else narrow(total)

    def results(self, rt: Runtime, groups: Sequence[int]) -> Iterable[Any]:
        totals = list(map(self.totals.__getitem__, groups))
        is_plain = type(self) is Sum and set(map(type, totals)) == {int}
        return (
            totals
            if is_plain and max(map(abs, totals)) <= LONG_MAX
            else super().results(rt, groups)
        )


class Average(Sum):
    def __init__(self, function: Any) -> None:
        super().__init__(function)
        self.count = Count(function)

    def extend(self, size: int) -> None:
        super().extend(size)
        self.count.extend(size)

    def add(self, rt: Runtime, groups: Sequence[int], values: Column) -> None:
        super().add(rt, groups, values)
        self.count.add(rt, groups, values)

    def result(self, rt: Runtime, group: int) -> float | None:
        count = self.count.result(rt, group)
        return to_double(self.totals[group] / count) if count else None


class Minimum(Accumulator):
    is_greatest = False

    def __init__(self, function: Any) -> None:
        super().__init__(function)
        self._best: dict[int, Any] = {}

    def add(self, rt: Runtime, groups: Sequence[int], values: Column) -> None:
        rt.charge(len(values))
        bests = self._best
        beats: Any = gt if self.is_greatest else lt
        for group, value in zip(groups, values, strict=True):
            best = bests.get(group)
            kind = type(value)
            if kind is type(best) and kind in _ORDERED_TYPES:
                if beats(best, value) or (value == best and (kind is not float or value)):
                    continue
                if beats(value, best):
                    bests[group] = value
                    continue
            if value is None:
                continue
            if best is None or beats(sort_key(rt, value), sort_key(rt, best)):
                bests[group] = value

    def result(self, rt: Runtime, group: int) -> Any:  # noqa: ARG002
        return self._best.get(group)


class Maximum(Minimum):
    is_greatest = True


class DistinctCount(Accumulator):
    def __init__(self, function: Any) -> None:
        super().__init__(function)
        self.found = defaultdict[int, DistinctValues](DistinctValues)

    def add(self, rt: Runtime, groups: Sequence[int], values: Column) -> None:
        rt.charge(len(values))
        parts = defaultdict[int, list[Any]](list)
        for group, value in zip(groups, values, strict=True):
            if value is not None:
                parts[group].append(value)
        for group, part in parts.items():
            rt.charge(GROUP_STEPS)
            self.found[group].add(rt, part)

    def result(self, rt: Runtime, group: int) -> int:  # noqa: ARG002
        return len(self.found[group].values)


class Percentile(Accumulator):
    def __init__(self, function: Any, fraction: str) -> None:
        super().__init__(function)
        self._fraction = float(fraction)
        self.samples = defaultdict[int, Sample](Sample)

    def add(self, rt: Runtime, groups: Sequence[int], values: Column) -> None:
        rt.charge(len(values))
        self.require_numbers(values)
        samples = self.samples
        for group, value in zip(groups, values, strict=True):
            if value is not None:
                samples[group].unsorted.append(value + 0.0)  # -0.0 becomes 0.0.
        for group in set(groups):
            if len(samples[group].unsorted) >= RUN_VALUES:
                rt.charge(RUN_VALUES >> 2)
                samples[group].end_run()

    def result(self, rt: Runtime, group: int) -> float | None:
        return self.samples[group].percentile(rt, self._fraction)


ACCUMULATORS: dict[str, Callable[..., Accumulator]] = {
    "count": Count, "sum": Sum, "min": Minimum, "max": Maximum, "average": Average,
    "countDistinct": DistinctCount, "percentile": Percentile,
}  # fmt: skip
Results = Sequence[Column] | WideBatch  # The results of some functions for one batch.


def _accumulator(kind: str, function: Any) -> Accumulator:
    name, *arguments = kind.split()
    return ACCUMULATORS[name](function, *arguments)


def aggregate_all(rt: Runtime, kind: str, function: Any, batches: Iterable[Results]) -> Any:
    """Return one aggregate of all values. A batch has one column."""
    accumulator = _accumulator(kind, function)
    accumulator.extend(1)
    for batch in batches:
        if isinstance(batch, WideBatch):
            batch.aggregate(rt, None, [accumulator])
        else:
            accumulator.add(rt, bytes(len(batch[0])), batch[0])
    return accumulator.result(rt, 0)


class GroupTable:
    """The objects of groups, as `columns` by field. It creates each one on demand."""

    def __init__(self, columns: dict[str, list[Any]]) -> None:
        self.columns = columns

    def __len__(self) -> int:
        return len(self.columns["key"])

    def __getitem__(self, place: int) -> dict[str, Any]:
        return {name: values[place] for name, values in self.columns.items()}

    def objects(self) -> list[dict[str, Any]]:
        return list(map(self.__getitem__, range(len(self))))


def _joined(
    rt: Runtime, batches: Iterable[Results], is_due: Callable[[], bool]
) -> Iterator[Results]:
    """Join wide batches while that `is_due`, so that each value is looked up less often."""
    held: list[WideBatch] = []

    def release() -> Iterator[WideBatch]:
        whole = held[0].joined(rt, held[1:]) if len(held) > 1 else None
        yield from held if whole is None else [whole]
        held.clear()

    for batch in batches:
        arrays = batch.joined(rt, ()) if isinstance(batch, WideBatch) and is_due() else None
        if arrays is not None:
            held.append(arrays)
        if arrays is None or sum(one.size for one in held) >= JOINED_ROWS:
            yield from release()
        if arrays is None:
            yield batch
    yield from release()


def aggregate_groups(
    rt: Runtime, key: Any, aggregates: Sequence[Aggregate], batches: Iterable[Results]
) -> GroupTable:
    """Return an object for each group, sorted by key.

    A batch has the column of the function `key`, followed by one for each aggregate.
    """
    groups = Groups(key, GROUP_STEPS * (1 + len(aggregates)))
    sizes = Count(key)
    accumulators = [_accumulator(kind, function) for _, kind, function in aggregates]

    def has_many_values() -> bool:
        count = len(groups.keys)  # Nearly all of the first keys differ if there are many groups.
        is_counted = DistinctCount in map(type, accumulators)
        return is_counted or count >= MANY_GROUPS or count > 0.9 * sum(sizes.counts)

    for batch in _joined(rt, batches, has_many_values):
        if isinstance(batch, WideBatch):
            batch.aggregate(rt, groups, [sizes, *accumulators])
            continue
        keys, *columns = batch
        numbers = groups.numbers_of(rt, keys)
        sizes.extend(len(groups.keys))
        sizes.add_rows(numbers)
        for accumulator, values in zip(accumulators, columns, strict=True):
            accumulator.extend(len(groups.keys))
            accumulator.add(rt, numbers, values)
    names = "key", "count", *[name for name, _, _ in aggregates]
    order = groups.in_order(rt)
    found: list[list[Any]] = [[] for _ in names]
    for start in range(0, len(order), _RESULT_GROUPS):
        some = order[start : start + _RESULT_GROUPS]
        rt.charge(len(some) * len(names))
        results = [one.results(rt, some) for one in (sizes, *accumulators)]
        for column, added in zip(
            found, [map(groups.keys.__getitem__, some), *results], strict=True
        ):
            column.extend(added)
    return GroupTable(dict(zip(names, found, strict=True)))
