"""Block scans: `where` and `map` over a collection or an index, for many documents at once.

A block scan is a faster way to read the beginning of a set, usually all of it. It stops at the
first block that `columns.py` cannot evaluate, and the general evaluator resumes after `position`.
Errors are therefore always raised by the general evaluator.

Invariants:
- Evaluating a block has no effect. Its rows enter the read set, the statistics and the budget only
  as far as the consumer takes its elements.
- A block scan applies only to stored fields. If the reader may not read every document, its read
  predicates are evaluated first, and neither the other functions nor `row_count` see a hidden row.

Note: a consumer that stops inside a block pays for each row the average steps of that block.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import compress, filterfalse, islice
from operator import add
from typing import Any, NamedTuple

from faunadb.errors import Malformed, QueryError
from faunadb.fql.executor.columns import (
    ColumnEvaluator,
    FieldReader,
    Unusual,
    paths_of,
    predicate_results,
)
from faunadb.fql.executor.scans import (
    INDEX_ROW_STEPS,
    CollectionScan,
    IndexScan,
    is_stored_field,
    is_unrestricted,
)
from faunadb.fql.runtime.authorization import as_predicate, counts_reads, read_grant
from faunadb.fql.runtime.budget import FRAMES_MAX, ROW_STEPS, OverBudget
from faunadb.fql.runtime.calls import call_set_callback
from faunadb.fql.runtime.state import Context, Doc, Lambda, Runtime, SetValue
from faunadb.fql.runtime.view import RowBlock
from faunadb.model.schema import USER_COLLECTION_MIN

# The average steps that the functions may take for one row. This limits the memory of a block's
# columns, and the work that is done ahead of the consumer.
ROW_STEPS_MAX = 256
FIELDS_MAX = 32
STAGES_MAX = 16
BATCH_ELEMENTS = 256  # The size of a batch of the general evaluator.


class Stage(NamedTuple):
    """A function that a set with the time `at` applies to each element.

    A "where" keeps or drops the element, a "map" replaces it, and a "column" leaves it unchanged.
    """

    kind: str
    function: Any
    at: int | None


class Batch(NamedTuple):
    """`size` consecutive elements of a set, with the results of each function as a column.

    `element(number)` returns one of the elements and its position in the set.
    """

    size: int
    columns: list[list[Any]]
    element: Callable[[int], tuple[Any, Any]]


def batches_of(
    rt: Runtime,
    elements: Iterator[tuple[Any, Any]],
    functions: Sequence[Any],
    at: int | None,
    skipped: int = 0,
) -> Iterator[Batch]:
    """Yield batches of `elements` with the general evaluator. A function of None is the identity.

    The batches end where they would if the `skipped` earlier elements of the set were included, so
    that the same function is the first to fail.
    """
    size = BATCH_ELEMENTS - skipped % BATCH_ELEMENTS
    while batch := list(islice(elements, size)):
        items = [item for item, _ in batch]
        columns = [
            items if f is None else [call_set_callback(rt, f, (item,), at) for item in items]
            for f in functions
        ]
        yield Batch(len(batch), columns, batch.__getitem__)
        size = BATCH_ELEMENTS


def even_columns(batches: Iterable[Batch]) -> Iterator[list[list[Any]]]:
    """Yield the columns of `batches`, of which there is at least one, as `batches_of` cuts them.

    The steps and the first error of a consumer then do not depend on the size of the blocks.
    """
    held: list[list[Any]] = []
    for batch in batches:
        held = list(map(add, held, batch.columns)) if held else batch.columns
        while len(held[0]) >= BATCH_ELEMENTS:
            yield [column[:BATCH_ELEMENTS] for column in held]
            held = [column[BATCH_ELEMENTS:] for column in held]
    if held and held[0]:
        yield held


def fields_of(rt: Runtime, coll: int, stages: Sequence[Stage]) -> list[str] | None:
    """Return the stored fields that `stages` use, or None if one needs the general evaluator."""
    if coll < USER_COLLECTION_MIN:
        return None
    fields: dict[str, None] = {}
    has_documents = True
    for kind, function, _ in stages:
        term = function.code.term if type(function) is Lambda else None
        if term is None or (paths := paths_of(term)) is None:
            return None
        if has_documents:
            fields |= {path.names[0] if path.names else "": None for path in paths}
        has_documents &= kind != "map"
    is_plain = len(fields) <= FIELDS_MAX and all(is_stored_field(rt, coll, x) for x in fields)
    return list(fields) if is_plain else None


def read_predicates(rt: Runtime, reader: Context, coll: int, at: int | None) -> list[Stage] | None:
    """Return the predicates of which one must accept each document that `reader` gets.

    The result is empty if it may read all documents. It is None if `may_read` must judge each one,
    because the privileges of another time or of another context also apply.
    """
    if is_unrestricted(rt, reader, coll, at):
        return []
    if coll < USER_COLLECTION_MIN or at is not None or rt.past or rt.past_snapshot is not None:
        return None
    codes = rt.run_as(reader, read_grant, rt, coll, at).predicates
    if not 0 < len(codes) <= STAGES_MAX:
        return None
    return [Stage("where", Lambda(code, []), None) for code in codes]


class _Evaluated(NamedTuple):
    """Of the `readable` rows of a block, those at `places` remain.

    `values` is None if their elements are documents.
    """

    readable: Sequence[int]
    places: Sequence[int]
    values: list[Any] | None
    columns: list[list[Any]]
    steps: int


class BlockScan:
    """One pass of `stages` over the `blocks` of `scan`, whose documents retain the time `doc_at`.

    `row_count` readable rows have been read, up to the set's `position`. The consumer may set
    `rows_max` to stop the scan there. Unless `is_finished`, the general evaluator must read the
    rest. `role` is the result of `read_predicates`.
    """

    def __init__(
        self,
        scan: CollectionScan | IndexScan,
        blocks: Iterator[RowBlock],
        stages: Sequence[Stage],
        *,
        doc_at: int | None,
        after: Any,
        role: Sequence[Stage] = (),
    ) -> None:
        self._scan = scan
        self._blocks = blocks
        self._stages = stages
        self._role = role
        self._doc_at = doc_at
        self._is_index = type(scan) is IndexScan
        self._counted = False
        self._after = after
        self.row_count = 0
        self.is_finished = False
        self._last: RowBlock | None = None  # The block of the last row that was read.
        self.rows_max: int | None = None

    @property
    def position(self) -> Any:
        if self._last is None:
            return self._after
        doc_id, _, values = self._last.row(self._last.read_count - 1)
        return [values, doc_id] if self._is_index else doc_id

    def batches(self, rt: Runtime) -> Iterator[Batch]:
        """Yield the elements of each block, for a consumer that reads the whole set."""
        for block, found in self._evaluated(rt):
            self._read(rt, block, found, len(block))
            if found.places:
                yield Batch(len(found.places), found.columns, self._elements_of(rt, block, found))

    def elements(self, rt: Runtime) -> Iterator[tuple[Any, Any]]:
        """Yield each element and its position."""
        for block, found in self._evaluated(rt):
            first = self.row_count
            element = self._elements_of(rt, block, found)
            for number, place in enumerate((*found.places, len(block))):
                left = None if self.rows_max is None else self.rows_max - first
                if left is not None and bisect_left(found.readable, place) >= left:
                    self._read(rt, block, found, found.readable[left - 1] + 1 if left > 0 else 0)
                    return
                self._read(rt, block, found, min(place + 1, len(block)))
                if place < len(block):
                    yield element(number)

    def _elements_of(
        self, rt: Runtime, block: RowBlock, found: _Evaluated
    ) -> Callable[[int], tuple[Any, Any]]:
        scan = self._scan
        at = self._doc_at
        is_index = self._is_index
        author = scan.reader if is_index else rt.context

        def element(number: int) -> tuple[Any, Any]:
            doc_id, row, values = block.row(found.places[number])
            position = [values, doc_id] if is_index else doc_id
            if found.values is not None:
                return found.values[number], position
            doc = Doc(scan.coll, doc_id, at, author, scan, self._counted, row, values)
            if self._role:  # The decision holds for this version only, as that of `may_read` does.
                document = scan.load(rt, doc)
                doc.scan = None
                doc.read_decision = (
                    None if document is None else (scan.reader.roles, document, True)
                )
            return doc, position

        return element

    def _read(self, rt: Runtime, block: RowBlock, found: _Evaluated, end: int) -> None:
        """Account for the rows of `block` before `end`, as reading them one by one would."""
        start = block.read_count
        if end > start:
            block.read(end)
            self._last = block
            readable = bisect_left(found.readable, end) - bisect_left(found.readable, start)
            self.row_count += readable
            rt.reads += end - start
            rt.own_reads += readable * self._counted
            steps = found.steps * end // len(block) - found.steps * start // len(block)
            rt.charge((end - start) * (INDEX_ROW_STEPS if self._is_index else ROW_STEPS) + steps)
            rt.charge_bytes_read()

    def _evaluated(self, rt: Runtime) -> Iterator[tuple[RowBlock, _Evaluated]]:
        self._counted = counts_reads(rt, self._scan.reader)
        with suppress(Unusual):
            for block in self._blocks:
                if not block.is_in_order or not self._is_current(rt):
                    return
                saved = rt.steps_left, rt.checkpoint, rt.refill
                rt.refill = None
                rt.steps_left = min(rt.steps_left, len(block) * ROW_STEPS_MAX)
                rt.checkpoint = 0
                try:
                    found = rt.run_as(self._scan.reader, self._evaluate, rt, block)
                except (QueryError, OverBudget, Malformed):
                    return
                finally:
                    rt.steps_left, rt.checkpoint, rt.refill = saved
                yield block, found
            self.is_finished = True

    def _is_current(self, rt: Runtime) -> bool:
        """Return whether each function would run with the privileges and the time of the scan."""
        scan = self._scan
        return (
            rt.epoch == scan.epoch
            and rt.depth < FRAMES_MAX
            and all(
                (rt.base_at if at is None else at) is scan.at
                and rt.context_for(function.author) is scan.reader
                for _, function, at in self._stages
            )
        )

    def _evaluate(self, rt: Runtime, block: RowBlock) -> _Evaluated:
        before = rt.steps_left
        places = list(range(len(block)))
        field = partial(self._scan.column, block)
        columns = []
        if self._role:
            places = as_predicate(rt, self._readable, rt, field, places)
        readable = places
        values: list[Any] | None = None
        for kind, function, _ in self._stages:
            evaluator = ColumnEvaluator(
                rt, function, field if values is None else None, self._doc_at
            )
            column = evaluator(places if values is None else values)
            if kind == "where":
                keep = predicate_results(column)
                places = list(compress(places, keep))
                values = values and list(compress(values, keep))
            elif kind == "map":
                values = column.values
            else:
                columns.append(column.values)
        return _Evaluated(readable, places, values, columns, before - rt.steps_left)

    def _readable(self, rt: Runtime, field: FieldReader, places: list[int]) -> list[int]:
        """Return the places that a read predicate accepts. Each sees those that are left."""
        accepted: list[int] = []
        for _, function, _ in self._role:
            results = ColumnEvaluator(rt, function, field, None)(places).values
            found = list(compress(places, [result is True for result in results]))
            places = list(filterfalse(set(found).__contains__, places))
            accepted += found
        return sorted(accepted)


def block_scan(
    rt: Runtime, source: SetValue, after: Any, stages: Sequence[Stage] = ()
) -> BlockScan | None:
    """Return a scan that applies `stages` to `source` after the position `after`, or None."""
    is_short = rt.is_on_loop and rt.refill is None  # It has too few steps to gain anything.
    if is_short or rt.hints is not None or len(stages) > STAGES_MAX:
        return None
    scan: BlockScan | None = source.block_scan(rt, after, stages)
    return scan


def count_blocks(rt: Runtime, source: SetValue, scan: BlockScan) -> int:
    """Return the number of elements of `source`, starting with those that `scan` finds."""
    count = 0
    for batch in scan.batches(rt):
        rt.charge(batch.size)
        count += batch.size
    for _ in () if scan.is_finished else source.elements(rt, scan.position):
        rt.charge(1)
        count += 1
    return count


def batches(
    rt: Runtime, source: SetValue, functions: Sequence[Any], at: int | None, after: Any = None
) -> Iterator[Batch]:
    """Yield the elements after the position `after` in batches, with a column for each function.

    The functions run as callbacks of a set with the time `at`. None selects the element itself.
    """
    stages = [Stage("column", function, at) for function in functions if function is not None]
    count = 0
    if (scan := block_scan(rt, source, after, stages)) is not None:
        for size, found, element in scan.batches(rt):
            count = count + size
            results = iter(found)
            columns = [
                [element(n)[0] for n in range(size)] if function is None else next(results)
                for function in functions
            ]
            yield Batch(size, columns, element)
        if scan.is_finished:
            return
        after = scan.position
    yield from batches_of(rt, source.elements(rt, after), functions, at, count)
