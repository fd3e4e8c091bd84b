"""The operators that reject elements: `where`, and the authorization of a scan.

An operator reads no more rows than its consumer is certain to take, so a selective filter would get
only a few at a time. It therefore looks ahead at rows that have not been read yet, and evaluates
its function for them without the right to read anything else.
"""

from collections.abc import Callable, Sequence
from itertools import compress, islice
from typing import Any

from faunadb.errors import Malformed, QueryError
from faunadb.fql.executor.batches import control
from faunadb.fql.executor.batches.calls import Memo, accepted
from faunadb.fql.executor.batches.columns import Column, Places, Repeated, places_of
from faunadb.fql.executor.batches.documents import Documents, readable
from faunadb.fql.executor.batches.operators import ALL, Batch, Demand, Operator, open_set, reported
from faunadb.fql.executor.scans import Scan
from faunadb.fql.runtime.budget import OverBudget
from faunadb.fql.runtime.calls import set_predicate_holds
from faunadb.fql.runtime.state import OBSERVATION, NeedsRows, Runtime, SetValue

LOOK_AHEAD_FROM_ROWS = 2  # A filter looks ahead if it expects to reject at least this many rows.
LOOK_AHEAD_STEPS_MAX = 256  # For each row, on average. It limits the work that may be wasted.
SEARCHED_ROWS_MAX = 32  # They are decoded before they are charged for.


class Filter(Operator):
    """The elements of `source` that pass `test`.

    `row_count` elements of the source have been read. The consumer may set `rows_max` to end the
    read there.
    """

    __slots__ = ("_ahead", "_pause_until", "_rejected", "memo", "row_count", "rows_max", "source")

    def __init__(self, source: Operator) -> None:
        self.source = source
        self.memo: Memo = {}
        self.row_count = 0
        self.rows_max = ALL
        self._rejected = 0
        self._pause_until = 0  # After a failure, it does not look ahead before this `row_count`.
        self._ahead: list[Any] = []  # The results of `test` for the next rows of the source.

    def test(self, rt: Runtime, column: Column) -> list[Any]:
        """Return whether to keep each row."""
        raise NotImplementedError

    def search(self, rt: Runtime, count: int) -> list[bool]:  # noqa: ARG002
        """Test at most `count` unread rows, up to the first that passes. The test may read."""
        return []

    def on_read(self, rt: Runtime, kept: int, rejected: int) -> None:
        """Account for rows of the source that have been read."""

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        while self.row_count < self.rows_max:
            if (batch := self._read(rt, wanted)) is None:
                return None
            if batch.column.size:
                return batch
        return None

    def _read(self, rt: Runtime, wanted: int) -> Batch | None:
        """Read rows up to the `wanted`-th one that passes, and return those that pass, if any."""
        count = wanted if rt.is_batched else 1
        if self._rejected and not self._ahead and wanted < control.BATCH_ROWS and rt.is_batched:
            expected = wanted * (self.row_count + 1) // (self.row_count - self._rejected + 1)
            is_selective = expected >= wanted + LOOK_AHEAD_FROM_ROWS
            if is_selective and not self._look_ahead(rt, expected) and wanted == 1:
                count_max = min(expected, SEARCHED_ROWS_MAX, self.rows_max - self.row_count)
                self._ahead = self.search(rt, count_max)
        if ahead := self._ahead:
            last = next(islice(compress(range(len(ahead)), ahead), wanted - 1, None), None)
            count = len(ahead) if last is None else last + 1
        if (batch := self.source.next(rt, min(count, self.rows_max - self.row_count))) is None:
            return None
        column, position = batch
        keep = ahead[: column.size] if column.size <= len(ahead) else self.test(rt, column)
        del ahead[: column.size]
        places = places_of(keep, column.size)
        self.row_count += column.size
        self._rejected += column.size - len(places)
        self.on_read(rt, len(places), column.size - len(places))
        if len(places) == column.size:
            return batch
        return _part_of(batch, places) if places else Batch(Column([]), position)

    def peek(self, rt: Runtime, count: int) -> Column | None:
        while self._ahead or self._look_ahead(rt, count):
            if places := places_of(self._ahead, len(self._ahead)):
                column = self.source.peek(rt, len(self._ahead))
                known = [place for place in places[:count] if column and place < column.size]
                return column.take(known) if column and known else None
            self._read(rt, 1)  # The consumer needs a later row, so it needs all of these.
        return None

    def _look_ahead(self, rt: Runtime, count: int) -> bool:
        """Test up to `count` unread rows, and return whether that worked without reading."""
        if self.row_count < self._pause_until:
            return False
        if (column := self.source.peek(rt, min(count, control.BATCH_ROWS))) is None:
            return False
        self._ahead = list(_without_reads(rt, self.test, column))
        if not self._ahead:
            self._pause_until = 2 * (self.row_count + column.size)
        return bool(self._ahead)


def _without_reads(
    rt: Runtime, evaluate: Callable[[Runtime, Column], list[Any]], column: Column
) -> list[Any]:
    """Evaluate rows that have not been read. Return [] if that reads, fails or is expensive."""
    saved = rt.steps_left, rt.refill, rt.effect_limit
    allowed = rt.steps_left = min(rt.steps_left, column.size * LOOK_AHEAD_STEPS_MAX)
    rt.checkpoint = 0
    rt.refill = None
    rt.effect_limit = OBSERVATION
    try:
        found = evaluate(rt, column)
    except (NeedsRows, QueryError, OverBudget, Malformed):
        found = []
    finally:
        used = allowed - max(0, rt.steps_left)
        rt.steps_left, rt.refill, rt.effect_limit = saved
        rt.checkpoint = rt.steps_left
    rt.charge(used)
    return found


class Where(Filter):
    """The elements that the `function` of a set with the time `at` accepts."""

    __slots__ = ("_at", "_function")

    def __init__(self, source: Operator, function: Any, at: int | None) -> None:
        super().__init__(source)
        self._function = function
        self._at = at

    def test(self, rt: Runtime, column: Column) -> list[Any]:
        predicate = Repeated(self._function, column.size)
        return accepted(rt, predicate, column, self._at, self.memo, rows_min=control.BATCH_ROWS_MIN)

    def search(self, rt: Runtime, count: int) -> list[bool]:
        column = self.source.peek(rt, count)
        values = column.values()[::-1] if column else []
        del column  # It would keep every decoded document.
        found: list[bool] = []
        try:
            while values and not (found and found[-1]):
                found.append(set_predicate_holds(rt, self._function, values.pop(), self._at))
        except QueryError:
            raise NeedsRows from None  # The row that has failed is not in the read set yet.
        return found

    def on_read(self, rt: Runtime, kept: int, rejected: int) -> None:  # noqa: ARG002
        if rt.hints is not None:
            for _ in range(rejected):
                rt.hints.on_rejection(self._function)


class Authorize(Filter):
    """The documents that the reader of `scan` may read. `on_hidden` gets the number of others."""

    __slots__ = ("_on_hidden", "_scan")

    def __init__(
        self, source: Operator, scan: Scan, on_hidden: Callable[[int], None] | None = None
    ) -> None:
        super().__init__(source)
        self._scan = scan
        self._on_hidden = on_hidden

    def test(self, rt: Runtime, column: Column) -> list[Any]:
        assert isinstance(column, Documents)
        return readable(rt, column, self._scan, self.memo)

    def on_read(self, rt: Runtime, kept: int, rejected: int) -> None:  # noqa: ARG002
        if self._on_hidden is not None:
            self._on_hidden(rejected)


def open_for_function(rt: Runtime, source: SetValue, after: Any, demand: Demand) -> Operator:
    """Return the result of `open_set` for a consumer that calls a function for each batch."""
    return open_set(rt, source, after, demand.with_values)


def _part_of(batch: Batch, places: Places) -> Batch:
    column, position = batch
    return Batch(column.take(places), lambda place: position(places[place]))


def authorized(
    rt: Runtime, operator: Operator, scan: Scan, report: Sequence[Any], *, is_readable: bool
) -> Operator:
    """Return the readable documents of a scan. `report` has the last arguments of `reported`."""
    operator = reported(rt, operator, *report)
    return operator if is_readable else Authorize(operator, scan)
