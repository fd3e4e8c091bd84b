"""The operators that reject elements: `where`, and the authorization of a scan.

A selective filter that asked its source only for the wanted rows would get a few at a time. In a
query that cannot write, it therefore reads ahead by up to twice the rows that it has read, and
keeps the surplus for its next call. In a query that may write, a surplus could cause conflicts.
"""

from collections.abc import Callable, Sequence
from functools import partial
from operator import not_
from typing import Any

from faunadb.fql.executor.batches import control
from faunadb.fql.executor.batches.calls import BATCH_STEPS_MAX, Memo, accepted
from faunadb.fql.executor.batches.documents import Documents, readable
from faunadb.fql.executor.batches.operators import ALL, reported
from faunadb.fql.executor.scans import Scan
from faunadb.fql.runtime.columns import Column, Places, Repeated, places_of
from faunadb.fql.runtime.comparison import structurally_equal
from faunadb.fql.runtime.reading import Batch, Operator, WideBatch
from faunadb.fql.runtime.state import Runtime

# A batch with a surplus may use this many steps for each of its rows, and for each document that
# has been read since the filter began. The wasted work is thus proportional to the needed work.
AHEAD_ROW_STEPS = 256
_EMPTY = Batch(Column([]), [].__getitem__)


def read_ahead[T](rt: Runtime, rows: int, read: Callable[[], T], batches: int = 1) -> T:
    """Return `read()`, which has a surplus, within the steps for that many `rows` and `batches`."""
    return control.with_surplus(rt, min(AHEAD_ROW_STEPS * rows, BATCH_STEPS_MAX * batches), read)


class Filter(Operator):
    """The elements of `source` that pass `test`.

    `row_count` elements of the source have been read. The last one that has been returned is the
    `last_row`-th. The consumer may set `rows_max`, beyond which no further element is read.
    `on_rejected` gets the number of rows that have not passed in each batch of the source.
    """

    __slots__ = (
        "_batch", "_first_reads", "_on_rejected", "_passed", "_pending", "_wide", "last_row",
        "may_be_wide", "memo", "row_count", "rows_max", "source",
    )  # fmt: skip

    def __init__(self, source: Operator, on_rejected: Callable[[int], None] | None = None) -> None:
        self.source = source
        self._on_rejected = on_rejected
        self.memo: Memo = {}
        self.row_count = 0
        self.last_row = 0
        self.rows_max = ALL
        self._passed = 0
        self._first_reads = 0  # `Runtime.reads` before the first row.
        self._batch = _EMPTY  # The latest batch of the source.
        self._wide: WideBatch | None = None  # It takes the place of `_batch` if it is wide.
        self._pending: Places = ()  # Its rows that have passed and have not been returned.
        self.may_be_wide = False  # A subclass with `test_wide` takes it from its source.

    def test(self, rt: Runtime, column: Column) -> list[Any]:
        """Return whether to keep each row."""
        raise NotImplementedError

    def test_wide(self, rt: Runtime, batch: WideBatch) -> Places:
        """Return the places of the rows to keep."""
        raise NotImplementedError

    def on_read(self, rt: Runtime, rejected: int) -> None:  # noqa: ARG002
        """Account for a batch of the source, of which `rejected` rows have not passed."""
        if self._on_rejected is not None:
            self._on_rejected(rejected)

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if not len(self._pending) and not self._fill(rt, wanted):
            return None
        if (wide := self._wide) is not None:
            some = self._take_wide(wide, min(wanted, control.BATCH_ROWS))
            return wide.narrow(some) if len(some) else _EMPTY
        if not (places := self._pending[:wanted]):
            return _EMPTY
        self._pending = self._pending[wanted:]
        column, position = self._batch
        self.last_row = self.row_count - column.size + places[-1] + 1
        if len(places) == column.size:
            return self._batch
        return Batch(column.take(places), lambda place: position(places[place]))

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        if not len(self._pending):
            self._wide = None
            self._pending = ()
            if self.may_be_wide and (left := self.rows_max - self.row_count) > 0:
                self._read_wide(rt, min(wanted, left))
        wide = self._wide
        return wide and wide.select(self._take_wide(wide, wanted))

    def _take_wide(self, wide: WideBatch, count: int) -> Places:
        places = self._pending[:count]
        self._pending = self._pending[count:]
        if len(places):
            self.last_row = self.row_count - wide.size + int(places[-1]) + 1
        return places

    def _fill(self, rt: Runtime, wanted: int) -> bool:
        """Read one batch, with a surplus if that is allowed. Return False at the end."""
        self._batch = _EMPTY  # It would keep its documents in memory.
        self._wide = None
        self._pending = ()
        if (left := self.rows_max - self.row_count) <= 0:
            return False
        if not self.row_count:
            self._first_reads = rt.reads
        if not rt.is_batched:
            return self._read(rt, 1)
        expected = wanted * (self.row_count + 1) // (self._passed + 1)
        count = min(expected, 2 * self.row_count, left)
        if self.may_be_wide and self._fill_wide(rt, min(wanted, left), count):
            return True
        count = min(count, control.BATCH_ROWS)
        if count <= wanted or not rt.may_read_ahead:
            return self._read(rt, min(wanted, left))
        return read_ahead(rt, count + rt.reads - self._first_reads, partial(self._read, rt, count))

    def _fill_wide(self, rt: Runtime, wanted: int, count: int) -> bool:
        """Read a wide batch of `wanted` rows, or of `count` with a surplus, if that is possible."""
        if count <= wanted or not rt.may_read_ahead:
            return wanted > control.BATCH_ROWS and self._read_wide(rt, wanted)
        if count <= control.BATCH_ROWS:
            return False
        rows = count + rt.reads - self._first_reads
        return read_ahead(
            rt, rows, partial(self._read_wide, rt, count), count // control.BATCH_ROWS
        )

    def _read_wide(self, rt: Runtime, count: int) -> bool:
        if (batch := self.source.next_wide(rt, count)) is None:
            return False
        places = self.test_wide(rt, batch) if batch.size else ()
        self.on_read(rt, batch.size - len(places))
        self.row_count += batch.size
        self._passed += len(places)
        self._wide = batch
        self._pending = places
        return True

    def _read(self, rt: Runtime, count: int) -> bool:
        """Read and test up to `count` rows. Return False at the end of the source."""
        if (batch := self.source.next(rt, count)) is None:
            return False
        if size := batch.column.size:
            places = places_of(self.test(rt, batch.column), size)
            self.on_read(rt, size - len(places))
            self.row_count += size
            self._passed += len(places)
            self._batch = batch
            self._pending = places
        return True


class Where(Filter):
    """The elements for which the `function` of a set with the time `at` has this `outcome`."""

    __slots__ = ("_at", "_function", "_outcome")

    def __init__(
        self, source: Operator, function: Any, at: int | None, *, outcome: bool = True
    ) -> None:
        super().__init__(source)
        self._function = function
        self._at = at
        self._outcome = outcome
        self.may_be_wide = source.may_be_wide

    def test_wide(self, rt: Runtime, batch: WideBatch) -> Places:
        found: Places = batch.accepted(
            rt, (self._function, self.memo), self._at, outcome=self._outcome
        )
        return found

    def test(self, rt: Runtime, column: Column) -> list[Any]:
        predicate = Repeated(self._function, column.size)
        found = accepted(rt, predicate, column, self._at, self.memo)
        return found if self._outcome else list(map(not_, found))

    def on_read(self, rt: Runtime, rejected: int) -> None:
        if rt.hints is not None and rejected:
            rt.hints.on_rejection(self._function, rejected)


class Equal(Filter):
    """The elements that are equal to `value`."""

    __slots__ = ("_value",)

    def __init__(self, source: Operator, value: Any) -> None:
        super().__init__(source)
        self._value = value

    def test(self, rt: Runtime, column: Column) -> list[Any]:
        rt.charge(column.size)
        return [structurally_equal(rt, item, self._value) for item in column.values()]


class Authorize(Filter):
    """The documents that the reader of `scan` may read. `on_hidden` gets the number of others."""

    __slots__ = ("_scan",)

    def __init__(
        self, source: Operator, scan: Scan, on_hidden: Callable[[int], None] | None = None
    ) -> None:
        super().__init__(source, on_hidden)
        self._scan = scan
        self.may_be_wide = source.may_be_wide

    def test_wide(self, rt: Runtime, batch: WideBatch) -> Places:
        found: Places = batch.readable(rt, self._scan, self.memo)
        return found

    def test(self, rt: Runtime, column: Column) -> list[Any]:
        assert isinstance(column, Documents)
        return readable(rt, column, self._scan, self.memo)


def authorized(
    rt: Runtime, operator: Operator, scan: Scan, report: Sequence[Any], *, is_readable: bool
) -> Operator:
    """Return the readable documents of a scan. `report` has the last arguments of `reported`."""
    operator = reported(rt, operator, *report)
    return operator if is_readable else Authorize(operator, scan)
