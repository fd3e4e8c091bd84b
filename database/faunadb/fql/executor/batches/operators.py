"""The operators of a plan. Each takes batches from its source, and returns batches.

The consumer of an operator says how many more elements it wants. An operator reads no more than
that requires, so the rows beyond a limit are neither evaluated nor in the read set. The exception
is a filter in a query that cannot write (`filters.py`).
"""

import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from itertools import islice, repeat
from typing import Any, cast

from faunadb.fql.executor.batches import control
from faunadb.fql.executor.batches.calls import Memo, mapped
from faunadb.fql.executor.batches.documents import Scanned
from faunadb.fql.executor.scans import COUNTED_ENTRY_STEPS, CollectionScan, IndexScan, Scan
from faunadb.fql.runtime.budget import ROW_STEPS
from faunadb.fql.runtime.columns import Column, Repeated, varying
from faunadb.fql.runtime.reading import Batch, Call, Demand, Evaluated, Operator, Wanted, WideBatch
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import SetValue
from faunadb.fql.runtime.view import CachedBlock, DocumentRows, IndexRows, RowBlock, Run
from faunadb.model.schema import IndexDefinition
lazy from faunadb.fql.executor.arrays.batch import gathered, objects, scanned

ALL = sys.maxsize  # The number of elements that a consumer of the whole set wants.
_UNCOUNTED = repeat(None)
Blocks = Callable[[Callable[[], int]], Iterator[RowBlock]]  # As `DocumentRows.blocks`.


class Unusual(Exception):
    """An operator has met data that it cannot handle. A `Fallback` continues without it."""


def open_set(rt: Runtime, source: SetValue, after: Any, demand: Demand) -> Operator:
    """Return the operator for the elements of `source` after the position `after`."""
    found = source.operator(rt, after, demand) if rt.is_batched else None
    return Rows(source.elements(rt, after)) if found is None else found


def batches_of(rt: Runtime, operator: Operator, count: int = ALL) -> Iterator[Batch]:
    """Yield the first `count` elements of `operator`, in batches that are not empty."""
    while count > 0 and (batch := operator.next(rt, count)) is not None:
        if batch.column.size:
            count -= batch.column.size
            yield batch


def first_from(rt: Runtime, operator: Operator) -> tuple[Any, Any] | None:
    """Return the next element of `operator` and its position, or None at the end."""
    batch = next(batches_of(rt, operator, 1), None)
    return None if batch is None else (batch.column.values()[0], batch.position(0))


def any_batches(rt: Runtime, operator: Operator) -> Iterator[Batch | WideBatch]:
    """Yield all elements of `operator` in batches that are not empty, and are wide if possible."""
    if not operator.may_be_wide:
        yield from batches_of(rt, operator)
        return
    while (batch := operator.next_wide(rt, ALL) or operator.next(rt, ALL)) is not None:
        if batch.size:
            yield batch


def evaluated(
    rt: Runtime, operator: Operator, functions: Sequence[Any], at: int | None
) -> Iterator[Evaluated | WideBatch]:
    """Apply the callbacks of a set with the time `at` to all elements. None is the identity."""
    calls: list[Call] = [(function, {}) for function in functions]
    for batch in any_batches(rt, operator):
        if isinstance(batch, WideBatch):
            yield batch.evaluated(rt, calls, at)
            continue
        column = batch.column
        results = [
            column if one is None else mapped(rt, Repeated(one, column.size), column, at, memo)
            for one, memo in calls
        ]
        yield Evaluated([result.values() for result in results], batch)


def narrowed(batches: Iterable[Evaluated | WideBatch]) -> Iterator[Evaluated]:
    for batch in batches:
        yield from batch.parts() if isinstance(batch, WideBatch) else (batch,)


class Rows(Operator):
    """The elements and positions that are yielded by row, collected into batches.

    It keeps `wanted` up to date, if the elements come from `elements_of` another operator.
    """

    __slots__ = ("_elements", "_wanted")
    SIZE_MAX = 256  # It determines which of several errors of a report is the first.

    def __init__(self, elements: Iterator[tuple[Any, Any]], wanted: Wanted | None = None) -> None:
        self._elements = elements
        self._wanted = wanted

    def next(self, rt: Runtime, wanted: int) -> Batch | None:  # noqa: ARG002
        if self._wanted is not None:
            self._wanted.count = wanted
        if not (found := list(islice(self._elements, min(wanted, self.SIZE_MAX)))):
            return None
        values, positions = zip(*found, strict=True)
        return Batch(Column(list(values)), positions.__getitem__)


def elements_of(rt: Runtime, operator: Operator, wanted: Wanted) -> Iterator[tuple[Any, Any]]:
    """Yield the elements of `operator` and their positions, for code that works by row."""
    while (batch := operator.next(rt, max(1, wanted.count))) is not None:
        wanted.count -= batch.column.size
        positions = map(batch.position, range(batch.column.size))
        yield from zip(batch.column.values(), positions, strict=True)


class BlockScan(Operator):
    """The documents in the `blocks` of `scan`, which retain the read time `at`.

    Unless the reader may read all of them, they must pass `Authorize` before a function sees them.
    """

    __slots__ = ("_at", "_author", "_block", "_blocks", "_row_steps", "_scan", "_wanted")

    def __init__(
        self,
        rt: Runtime,
        scan: Scan,
        blocks: Blocks,
        at: int | None,
        demand: Demand,
    ) -> None:
        is_index = type(scan) is IndexScan
        self._scan = scan
        self._wanted = Wanted()
        self._blocks = blocks(self._wanted)
        self._block: RowBlock | None = None
        self._at = at
        self._author = scan.reader if is_index else rt.context
        self._row_steps = COUNTED_ENTRY_STEPS if is_index and demand is Demand.COUNT else ROW_STEPS

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if (block := self._unread(wanted)) is None:
            return None
        end = min(len(block), block.read_count + min(wanted, control.BATCH_ROWS))
        column = Scanned(self._scan, block, range(block.read_count, end), self._at, self._author)
        block.read(end)
        rt.reads += column.size
        rt.charge(column.size * self._row_steps)
        rt.charge_bytes_read()
        return Batch(column, column.position)

    def _unread(self, wanted: int) -> RowBlock | None:
        block = self._block
        if block is None or block.read_count >= len(block):
            self._wanted.count = wanted
            block = self._block = next(self._blocks, None)
        return block


class CachedScan(BlockScan):
    """A scan of `rows`, which takes its blocks from the column cache while it is read wide."""

    __slots__ = ("_is_wide",)
    may_be_wide = True

    def __init__(
        self, rt: Runtime, scan: Scan, rows: DocumentRows, at: int | None, demand: Demand
    ) -> None:
        is_wide = self._is_wide = Wanted()
        is_wide.count = 0
        super().__init__(
            rt,
            scan,
            lambda wanted: rows.cached_blocks(wanted, lambda: is_wide.count > 0),
            at,
            demand,
        )

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        self._is_wide.count = 1
        block = cast("CachedBlock | None", self._unread(wanted))
        self._is_wide.count = 0
        if block is None or not hasattr(block, "array"):
            return None
        places = range(block.read_count, min(len(block), block.read_count + wanted))
        before = rt.view.bytes_read
        block.read(places.stop)
        rt.bytes_charged += rt.view.bytes_read - before  # They take no work and no memory.
        rt.reads += len(places)
        return scanned(rt, self._scan, block, places, self._at, self._author)


class LookupScan(BlockScan):
    """A scan of documents that an index finds. It is read wide where the column cache has them.

    Its first batch is ordinary, and shows whether the query needs the documents at all. `entries`
    is the source of `blocks`, if that has no upper bound. Where a segment has the fields of the
    terms, they then select its documents, and their entries are skipped.
    """

    __slots__ = ("_entries", "_wide_scan", "may_be_wide")

    def __init__(
        self,
        rt: Runtime,
        scan: Scan,
        blocks: Blocks,
        at: int | None,
        demand: Demand,
        entries: IndexRows | None = None,
    ) -> None:
        super().__init__(rt, scan, blocks, at, demand)
        self._entries = entries
        self._wide_scan: Scan | None = None  # It takes no field from an entry.
        self.may_be_wide = rt.view.has_cache

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        scan = self._scan
        if not self.may_be_wide or all(map(scan.covers, scan.column_names)):
            return None
        if (block := self._unread(wanted)) is None:
            return None
        if self._wide_scan is None:
            if not scan.is_current(rt):
                return None
            rows = rt.view.rows(scan.coll, at=scan.at)
            self._wide_scan = CollectionScan(rt, scan.reader, scan.coll, scan.at, rows)
        start = block.read_count
        position: Callable[[int], Any] = int
        if run := self._matching(rt, block, wanted):
            position = _position_without_values
        else:
            if (run := scan.documents(rt).read_run(block, wanted, scan.column_names)) is None:
                return None
            if type(scan) is IndexScan:
                places = range(start, block.read_count)
                rt.charge(len(places) * COUNTED_ENTRY_STEPS)
                position = _position_by_id(Scanned(scan, block, places, self._at, self._author))
        cached, index, _, size_bytes = run
        rt.bytes_charged += size_bytes  # They take no work and no memory.
        rt.reads += len(index)
        batch = gathered(rt, self._wide_scan, cached, index, self._at, self._author)
        return batch.positioned(position)

    def _matching(self, rt: Runtime, block: RowBlock, wanted: int) -> Run | None:
        scan, entries = self._scan, self._entries
        if entries is None or not entries.can_skip or not isinstance(scan, IndexScan):
            return None
        if not (terms := scan.selecting_fields(rt)):
            return None
        (first,) = block.ids([block.read_count])
        if run := scan.documents(rt).read_matching(first, wanted, scan.column_names, terms):
            self._entries = entries.skipped(block, int(run[2][-1]))
            self._blocks, self._block = self._entries.blocks(self._wanted), None
        return run


def index_scan(
    rt: Runtime,
    scan: Scan,
    index: IndexDefinition,
    rows: IndexRows,
    at: int | None,
    demand: Demand,
    *,
    is_bounded: bool,
) -> Operator:
    """Return the documents of the entries `rows`, which have an upper bound if `is_bounded`.

    A wide batch takes positions from IDs, so it cannot have several entries of one document.
    """
    if not rt.view.has_cache or any(value.path.mva for value in index.values):
        return BlockScan(rt, scan, rows.blocks, at, demand)
    return LookupScan(rt, scan, rows.blocks, at, demand, None if is_bounded else rows)


def _position_without_values(doc_id: int) -> Any:
    return [[], doc_id]


def _position_by_id(entries: Scanned) -> Callable[[int], Any]:
    places = cache(lambda: {doc_id: place for place, doc_id in enumerate(entries.ids())})
    return lambda doc_id: entries.position(places()[doc_id])


class AtIds(Operator):
    """The documents of a lookup that is in ID order, with their IDs as positions."""

    __slots__ = ("_source", "may_be_wide")

    def __init__(self, source: Operator) -> None:
        self._source = source
        self.may_be_wide = source.may_be_wide

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if (batch := self._source.next(rt, wanted)) is None:
            return None
        position = batch.position
        return Batch(batch.column, lambda place: position(place)[1])

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        batch = self._source.next_wide(rt, wanted)
        return batch and batch.positioned(int)


class Objects(Operator):
    """The objects with the fields `columns`, as one wide batch or else as their `elements`."""

    __slots__ = ("_columns", "_rows")
    may_be_wide = True

    def __init__(self, columns: dict[str, list[Any]], elements: Iterator[tuple[Any, Any]]) -> None:
        self._columns = columns  # It is empty once the read has begun.
        self._rows = Rows(elements)

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        self._columns = {}
        return self._rows.next(rt, wanted)

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        columns = self._columns
        if not columns or wanted < max(map(len, columns.values())):
            return None
        self._columns = {}
        self._rows = Rows(iter(()))
        return objects(rt, columns)


class Map(Operator):
    """The results of the `function` of a set with the time `at`."""

    __slots__ = ("_at", "_function", "_memo", "_source", "may_be_wide")

    def __init__(self, source: Operator, function: Any, at: int | None) -> None:
        self._source = source
        self._function = function
        self._at = at
        self._memo: Memo = {}
        self.may_be_wide = source.may_be_wide

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        batch = self._source.next_wide(rt, wanted)
        if batch is None or not batch.size:
            return batch
        return batch.mapped(rt, (self._function, self._memo), self._at)

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if (batch := self._source.next(rt, wanted)) is None:
            return None
        function = Repeated(self._function, batch.column.size)
        found = mapped(rt, function, batch.column, self._at, self._memo)
        return Batch(varying(found), batch.position)


class Drop(Operator):
    """The elements of `source` after the first `count`."""

    __slots__ = ("_count", "_source")

    def __init__(self, source: Operator, count: int) -> None:
        self._source = source
        self._count = count

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        deque(batches_of(rt, self._source, self._count), maxlen=0)
        self._count = 0
        return self._source.next(rt, wanted)


class Numbered(Operator):
    """At most `limit` elements. `position(number, inner)` is the position of each.

    `number` counts the elements from 1, and `inner` is the position in `source`.
    """

    __slots__ = ("_count", "_limit", "_position", "_source")

    def __init__(
        self, source: Operator, position: Callable[[int, Any], Any], limit: int = ALL
    ) -> None:
        self._source = source
        self._position = position
        self._limit = limit
        self._count = 0

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        before = self._count
        if before >= self._limit:
            return None
        if (batch := self._source.next(rt, min(wanted, self._limit - before))) is None:
            return None
        self._count += batch.column.size
        position = self._position
        inner = batch.position
        return Batch(batch.column, lambda place: position(before + place + 1, inner(place)))


class Chain(Operator):
    """The elements of several operators, each of which is opened when it is reached."""

    __slots__ = ("_current", "_rest")

    def __init__(self, operators: Iterator[Operator]) -> None:
        self._rest = operators
        self._current: Operator | None = None

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        while self._current is None or (batch := self._current.next(rt, wanted)) is None:
            self._current = next(self._rest, None)
            if self._current is None:
                return None
        return batch


class Fallback(Operator):
    """The elements of `source` until it raises `Unusual`, and then those of `rest`.

    `rest` gets the number of elements so far, and the position of the last one or None.
    """

    __slots__ = ("_count", "_last", "_rest", "_source", "may_be_wide")

    def __init__(
        self, source: Operator, rest: Callable[[int, Any], Iterator[tuple[Any, Any]]]
    ) -> None:
        self._source = source
        self._rest = rest
        self._count = 0
        self._last: Batch | WideBatch | None = None
        self.may_be_wide = source.may_be_wide

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        try:
            return self._returned(self._source.next(rt, wanted))
        except Unusual:
            self._give_up()
            return self._returned(self._source.next(rt, wanted))

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        try:
            return self._returned(self._source.next_wide(rt, wanted))
        except Unusual:
            self._give_up()
            return None

    def _returned[T: Batch | WideBatch](self, batch: T | None) -> T | None:
        if batch is not None and batch.size:
            self._count += batch.size
            self._last = batch
        return batch

    def _give_up(self) -> None:
        last = self._last
        if isinstance(last, WideBatch):
            last = last.narrow([last.size - 1])
        position = None if last is None else last.position(last.size - 1)
        self._source = Rows(self._rest(self._count, position))


class Observed(Operator):
    """The elements of `source`. `observe` gets each batch of them, for hints and plans."""

    __slots__ = ("_observe", "_source")

    def __init__(self, source: Operator, observe: Callable[[Column], Any]) -> None:
        self._source = source
        self._observe = observe

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if (batch := self._source.next(rt, wanted)) is not None:
            self._observe(batch.column)
        return batch


def reported(
    rt: Runtime, operator: Operator, operation: str, source: Any, index: IndexDefinition | None
) -> Operator:
    """Add a read to the plan of the query, as `Runtime.report` does."""
    counter = rt.report(operation, source, index, _UNCOUNTED)
    return operator if counter is _UNCOUNTED else _Counted(operator, counter)


class _Counted(Operator):
    """The elements of `source`, for each of which `counter` advances."""

    __slots__ = ("_counter", "_source", "may_be_wide")

    def __init__(self, source: Operator, counter: Iterator[None]) -> None:
        self._source = source
        self._counter = counter
        self.may_be_wide = source.may_be_wide

    def next(self, rt: Runtime, wanted: int) -> Batch | None:
        if (batch := self._source.next(rt, wanted)) is not None:
            deque(islice(self._counter, batch.size), maxlen=0)
        return batch

    def next_wide(self, rt: Runtime, wanted: int) -> WideBatch | None:
        if (batch := self._source.next_wide(rt, wanted)) is not None:
            deque(islice(self._counter, batch.size), maxlen=0)
        return batch
