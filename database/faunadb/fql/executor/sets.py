"""Lazy sets: their representation and iteration. `pages.py` divides them into pages.

A set is a small immutable tree, such as `WhereSet(AllSet(1024), f)`, which a cursor can store.
`elements(rt, after)` yields (element, position) pairs and resumes after a position from an earlier
iteration. The form of a position depends on the set:

    all()                              document ID
    index                              [values, document ID]
    array, sequence, distinct, groupBy offset
    order                              [offset, sort keys, the source's position]
    where, map, drop                   the source's position
    take                               [elements taken, the source's position]
    flatMap                            [outer position, inner position]
    concat                             [0 or 1 for the side, position in that side]

A set's `at` is the timestamp of the `at(t)` expression in which it was created. None means that it
uses the snapshot in effect when it is read. `size` is its page size. The sets that read documents
select them with the privileges of their `author` (see `Runtime.context_for`).

Note: as in Fauna, a second `reverse()` does not undo the first for `all()`, for index sets, or for
the inner sets of `flatMap`.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from operator import length_hint
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor import scans
from faunadb.fql.executor.aggregates import (
    Aggregate,
    Column,
    DistinctValues,
    Report,
    aggregate_groups,
)
from faunadb.fql.executor.blocks import (
    BlockScan,
    Stage,
    batches,
    block_scan,
    count_blocks,
    even_columns,
    fields_of,
    read_predicates,
)
from faunadb.fql.executor.scans import (
    COUNTED_ENTRY_STEPS,
    CollectionScan,
    IndexScan,
    authorized_entries,
    count_rows,
    is_unrestricted,
    report_authorized,
    uncovered_scan,
)
from faunadb.fql.executor.sorting import (
    BY_VALUE,
    ELEMENT,
    KEYS,
    POSITION,
    Batches,
    Cutoff,
    Orderings,
    first_rows,
    key_functions,
    keyed_rows,
    ordered,
    rows_after,
)
from faunadb.fql.runtime.authorization import ADMIN_ONLY_COLLECTIONS, may_read, may_read_any
from faunadb.fql.runtime.budget import COPIED_ELEMENTS_PER_STEP, ROW_STEPS, STEP_BYTES
from faunadb.fql.runtime.calls import add_callback_frame, call_set_callback
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.documents import document_value
from faunadb.fql.runtime.errors import invalid_cursor, invalid_effect, too_large, type_mismatch
from faunadb.fql.runtime.state import ELEMENTS_MAX, PAGE_SIZE, READ, Context, Runtime, SetValue
from faunadb.fql.runtime.view import Document, DocumentRows, EntryBlock, IndexRows, RowBlock
from faunadb.model.schema import Bound, IndexDefinition

LOOKUP_STEPS = 5  # Opening one of the index lookups of a plan.
Elements = Iterator[tuple[Any, Any]]


def read_time(rt: Runtime, pinned: int | None) -> int | None:
    """Return the time at which to read a set that was created with the time `pinned`."""
    if pinned is not None:
        return pinned
    return rt.base_at if rt.base_at is not None else rt.at


def charge_lookup(rt: Runtime, values: Iterable[Any]) -> None:
    """Charge for opening a lookup of `values` that the planner has chosen."""
    rt.charge(LOOKUP_STEPS + sum(map(length_hint, values)) // STEP_BYTES)


def _charge_row(rt: Runtime) -> None:
    rt.charge(ROW_STEPS)
    rt.charge_bytes_read()


def _scan_in_blocks(
    rt: Runtime, source: "AllSet | IndexSet", after: Any, stages: Sequence[Stage]
) -> BlockScan | None:
    """Return the block scan of a set that reads documents, unless a plan replaces that set."""
    role = read_predicates(rt, rt.context_for(source.author), source.coll, read_time(rt, source.at))
    if role and isinstance(source, IndexSet) and source.is_granted(rt):
        role = []
    if role is None or (fields := fields_of(rt, source.coll, [*role, *stages])) is None:
        return None
    if role and rt.planner.filtered(rt, source) is not source:
        return None
    if (opened := source.open_blocks(rt, after, fields, has_role=bool(role))) is None:
        return None
    scan, blocks = opened
    return BlockScan(scan, blocks, stages, doc_at=source.at, after=after, role=role)


@dataclass(frozen=True, slots=True)
class AllSet(SetValue):
    """The documents of one collection in ID order, from `lower` to `upper` inclusive."""

    tag = "all"
    coll: int
    lower: int | None
    upper: int | None
    backward: bool
    at: int | None
    size: int
    author: Context = field(compare=False)

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if rt.in_predicate and rt.predicates:
            return iter(rt.predicates.elements(rt, self, self._read, after))
        return self._read(rt, after)

    def _read(self, rt: Runtime, after: Any) -> Elements:
        opened = self._open(rt, after)
        if opened is None:
            return iter(())
        rows, reader, at = opened
        operation = "scan" if self.lower is None and self.upper is None else "id range"
        if is_unrestricted(rt, reader, self.coll, at):
            found = CollectionScan(rt, reader, self.coll, at, rows).elements(rt, self.at)
            return rt.report(operation, self, None, found)
        if (planned := rt.planner.filtered(rt, self)) is not self:
            return planned.elements(rt, after)
        read = partial(self._authorized, rt, rows.document, reader, at)
        return report_authorized(rt, operation, self, None, rows, read)

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> BlockScan | None:
        if (scan := _scan_in_blocks(rt, self, after, stages)) is not None:
            rt.report("block scan", self)
        return scan

    def open_blocks(
        self, rt: Runtime, after: Any, fields: Sequence[str], *, has_role: bool = False
    ) -> tuple[CollectionScan, Iterator[RowBlock]] | None:
        """Return a scan and its blocks with `fields`, or None if it cannot be read in blocks.

        The reader must be allowed to read every row, unless `has_role` promises that the caller
        applies its `read_predicates`.
        """
        if (opened := self._open(rt, after)) is None:
            return None
        rows, reader, at = opened
        is_allowed = has_role or is_unrestricted(rt, reader, self.coll, at)
        blocks = rows.blocks(fields) if is_allowed else None
        return None if blocks is None else (CollectionScan(rt, reader, self.coll, at, rows), blocks)

    def count(self, rt: Runtime) -> int:
        if (scan := block_scan(rt, self, None)) is not None:
            return count_blocks(rt, self, scan)
        opened = self._open(rt, None)
        if opened is None:
            return 0
        rows, reader, at = opened
        if rt.explained is None and is_unrestricted(rt, reader, self.coll, at):
            rt.report("scan", self)
            return count_rows(rt, reader, rows.counts(), ROW_STEPS + 1)
        return SetValue.count(self, rt)

    def _open(self, rt: Runtime, after: Any) -> tuple[DocumentRows, Context, int | None] | None:
        """Return the rows, their reader and the read time, or None if none can be readable."""
        if rt.effect_limit < READ:
            raise invalid_effect("Reading a set", READ, rt.effect_scope)
        if self.coll >= 1024 and self.coll not in rt.schema.collections:
            raise invalid_cursor()
        at = read_time(rt, self.at)
        reader = rt.context_for(self.author)
        if not rt.run_as(reader, may_read_any, rt, self.coll, at):
            return None
        if self.coll in ADMIN_ONLY_COLLECTIONS:
            rt.on_admin_data()
        lower = None if self.lower is None else Bound((), self.lower)
        upper = None if self.upper is None else Bound((), self.upper)
        if after is not None:
            resume_after = Bound((), after, exclusive=True)
            lower, upper = (lower, resume_after) if self.backward else (resume_after, upper)
        rows = rt.view.rows(self.coll, lower=lower, upper=upper, reverse=self.backward, at=at)
        return rows, reader, at

    def _authorized(
        self,
        rt: Runtime,
        decode: Callable[[Any], Document],
        reader: Context,
        at: int | None,
        rows: Iterable[tuple[int, Any]],
    ) -> Elements:
        """Decode each document and yield those that `reader` may read."""
        for doc_id, row in rows:
            document = decode(row)
            rt.charge(ROW_STEPS)
            rt.charge_bytes_read()
            doc = document_value(rt, document, self.at, at)
            if rt.run_as(reader, may_read, rt, doc, document, at):
                yield doc, doc_id

    def reverse(self) -> SetValue:
        return replace(self, backward=True)


@dataclass(frozen=True, slots=True)
class IndexSet(SetValue):
    """The documents that match `terms` in one index, in index order."""

    tag = "index"
    coll: int
    index: str
    terms: tuple[Any, ...]
    lower: Bound | None
    upper: Bound | None
    backward: bool
    at: int | None
    size: int
    author: Context = field(compare=False)
    origin: Any = field(default=None, compare=False)  # Used only for performance hints.
    # The index that the planner chose, which has no name if it belongs to a unique constraint.
    # If it is set, the planner has also chosen any bounds.
    backing: IndexDefinition | None = field(default=None, compare=False)

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if rt.in_predicate and rt.predicates:
            return iter(rt.predicates.elements(rt, self, self._read, after))
        return self._read(rt, after)

    def _read(self, rt: Runtime, after: Any) -> Elements:
        definition, rows, reader, at = self._open(rt, after)
        if is_unrestricted(rt, reader, self.coll, at) or self.is_granted(rt):
            scan = IndexScan(rt, reader, self.coll, at, definition, self.terms)
            found = rt.report("index", self, definition, scan.elements(rt, rows, self.at))
        elif (planned := rt.planner.filtered(rt, self)) is not self:
            found = planned.elements(rt, after)
        else:
            read = partial(
                authorized_entries, rt, coll=self.coll, doc_at=self.at, reader=reader, at=at
            )
            found = report_authorized(rt, "index", self, definition, rows, read)
        return found if rt.hints is None else self._with_hints(rt, found, reader)

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        if rt.in_predicate or not self._is_plain(rt):
            return SetValue.first_element(self, rt)
        definition, rows, reader, at = self._open(rt, None)
        rt.report("index", self, definition)
        if (entry := rows.first_entry()) is None:
            return None
        scan = IndexScan(rt, reader, self.coll, at, definition, self.terms)
        (element,) = scan.elements(rt, [entry], self.at)
        return element

    def leading(self, rt: Runtime, after: Any, count: int) -> list[tuple[Any, Any]]:
        if count < scans.BATCH_MIN or rt.in_predicate or not self._is_plain(rt):
            return SetValue.leading(self, rt, after, count)
        definition, rows, reader, at = self._open(rt, after)
        rt.report("index", self, definition)
        scan = IndexScan(rt, reader, self.coll, at, definition, self.terms)
        return scan.leading(rt, rows, self.at, count)

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> BlockScan | None:
        return _scan_in_blocks(rt, self, after, stages)

    def open_blocks(
        self, rt: Runtime, after: Any, fields: Sequence[str], *, has_role: bool = False
    ) -> tuple[IndexScan, Iterator[EntryBlock]] | None:
        """Return a scan and its blocks, as `AllSet.open_blocks` does."""
        if rt.in_predicate:
            return None  # Predicates share the results of `elements`.
        definition, rows, reader, at = self._open(rt, after)
        if has_role:  # A read predicate judges the document, and not its entry.
            scan = uncovered_scan(rt, reader, self.coll, at)
        elif is_unrestricted(rt, reader, self.coll, at) or self.is_granted(rt):
            scan = IndexScan(rt, reader, self.coll, at, definition, self.terms)
        else:
            return None
        documents = rt.view.rows(self.coll).lookup(scan.uncovered(fields))
        if documents is None or (blocks := rows.blocks(documents)) is None:
            return None
        rt.report("index", self, definition)
        return scan, blocks

    def count(self, rt: Runtime) -> int:
        if rt.in_predicate and rt.predicates:
            return int(rt.predicates.count(rt, self, partial(self._count, rt)))
        return self._count(rt)

    def _count(self, rt: Runtime) -> int:
        if not self._is_plain(rt):
            scan = block_scan(rt, self, None)
            return SetValue.count(self, rt) if scan is None else count_blocks(rt, self, scan)
        definition, rows, reader, _ = self._open(rt, None)
        rt.report("index", self, definition)
        return count_rows(rt, reader, rows.counts(), COUNTED_ENTRY_STEPS)

    def _is_plain(self, rt: Runtime) -> bool:
        """Return whether neither a read predicate nor a hint needs to see each document."""
        reader = rt.context_for(self.author)
        at = read_time(rt, self.at)
        return rt.hints is None and (
            is_unrestricted(rt, reader, self.coll, at) or self.is_granted(rt)
        )

    def is_granted(self, rt: Runtime) -> bool:
        """Return whether the terms prove a read predicate for every document of this lookup."""
        if rt.hints is not None and not rt.exact_stats:
            return False  # The plan would reveal whether the predicate accepts guessed terms.
        if rt.predicates is None or (index := self.definition(rt)) is None:
            return False
        return bool(rt.predicates.proves(rt, self, index, self.terms))

    def _open(
        self, rt: Runtime, after: Any
    ) -> tuple[IndexDefinition, IndexRows, Context, int | None]:
        """Return the index, its rows, their reader and the read time."""
        if rt.effect_limit < READ:
            raise invalid_effect("Reading a set", READ, rt.effect_scope)
        definition = self.definition(rt)
        if definition is None:
            raise invalid_cursor()
        if self.backing is not None:  # No call has paid for this lookup, which may find nothing.
            charge_lookup(rt, self.terms)
        at = read_time(rt, self.at)
        lower, upper = (self.lower, self.upper) if after is None else self.bounds_after(after)
        rows = rt.view.index_rows(
            definition, self.coll, self.terms,
            lower=lower, upper=upper, reverse=self.backward, at=at, charge=partial(_charge_row, rt),
        )  # fmt: skip
        return definition, rows, rt.context_for(self.author), at

    def bounds_after(self, after: Any) -> tuple[Bound | None, Bound | None]:
        """Return the bounds, in index order, of the entries that follow the position `after`."""
        if after is None:
            return self.lower, self.upper
        resume_after = Bound(tuple(after[0]), after[1], exclusive=True)
        return (self.lower, resume_after) if self.backward else (resume_after, self.upper)

    def _with_hints(self, rt: Runtime, found: Elements, reader: Context) -> Elements:
        reports_hints = rt.exact_stats or not reader.function_role
        for doc, position in found:
            if rt.hints is not None and reports_hints:
                rt.hints.on_index_result(self, doc)
            yield doc, position

    def definition(self, rt: Runtime) -> IndexDefinition | None:
        coll = rt.schema.collections.get(self.coll)
        return self.backing or (None if coll is None else coll.index(self.index))

    def reverse(self) -> SetValue:
        return replace(self, backward=True)


@dataclass(frozen=True, slots=True)
class ArraySet(SetValue):
    tag = "array"
    items: list[Any]
    size: int = PAGE_SIZE
    at: int | None = None

    def elements(self, rt: Runtime, after: Any) -> Elements:
        start = after[0] if type(after) is list else after  # See `cursors.freeze_order`.
        for offset in range(start or 0, len(self.items)):
            rt.charge(1)
            yield self.items[offset], offset + 1

    def reverse(self) -> SetValue:
        return replace(self, items=self.items[::-1])


@dataclass(frozen=True, slots=True)
class SingleSet(SetValue):
    """`Set.single(value)`. Unlike an `ArraySet`, it can be an event source."""

    tag = "single"
    value: Any
    size: int = PAGE_SIZE
    at: int | None = None

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if after is None:
            rt.charge(1)
            yield self.value, 1

    def reverse(self) -> SetValue:
        return self


@dataclass(frozen=True, slots=True)
class SequenceSet(SetValue):
    tag = "sequence"
    start: int
    until: int
    backward: bool = False
    size: int = PAGE_SIZE
    at: int | None = None

    def elements(self, rt: Runtime, after: Any) -> Elements:
        for offset in range(after or 0, max(0, self.until - self.start)):
            rt.charge(1)
            value = self.until - 1 - offset if self.backward else self.start + offset
            yield value, offset + 1

    def reverse(self) -> SetValue:
        return replace(self, backward=not self.backward)


@dataclass(frozen=True, slots=True)
class WhereSet(SetValue):
    tag = "where"
    source: SetValue
    function: Any
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        planned = rt.planner.filtered(rt, self)
        return self._matches(rt, after) if planned is self else planned.elements(rt, after)

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        planned = rt.planner.filtered(rt, self)
        return next(self._matches(rt, None), None) if planned is self else planned.first_element(rt)

    def _matches(self, rt: Runtime, after: Any) -> Elements:
        if (scan := block_scan(rt, self, after)) is not None:
            yield from scan.elements(rt)
            if scan.is_finished:
                return
            after = scan.position
        function = self.function
        at = self.at
        for element in self.source.elements(rt, after):
            found = call_set_callback(rt, function, (element[0],), at)
            if found is True:
                yield element
            elif found is not False and found is not None:
                raise add_callback_frame(type_mismatch("Boolean", type_name(found)), function)
            elif rt.hints is not None:
                rt.hints.on_rejection(function)

    def count(self, rt: Runtime) -> int:
        planned = rt.planner.filtered(rt, self, is_unordered=True)
        if planned is not self:
            return planned.count(rt)
        scan = block_scan(rt, self, None)
        return SetValue.count(self, rt) if scan is None else count_blocks(rt, self, scan)

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> Any:
        if (planned := rt.planner.filtered(rt, self)) is not self:
            return planned.block_scan(rt, after, stages)
        return block_scan(
            rt, self.source, after, [Stage(self.tag, self.function, self.at), *stages]
        )

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse())


@dataclass(frozen=True, slots=True)
class MapSet(SetValue):
    tag = "map"
    source: SetValue
    function: Any
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if (scan := block_scan(rt, self, after)) is not None:
            yield from scan.elements(rt)
            if scan.is_finished:
                return
            after = scan.position
        for value, position in self.source.elements(rt, after):
            yield call_set_callback(rt, self.function, (value,), self.at), position

    def block_scan(self, rt: Runtime, after: Any, stages: Sequence[Stage]) -> Any:
        return block_scan(
            rt, self.source, after, [Stage(self.tag, self.function, self.at), *stages]
        )

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse())


@dataclass(frozen=True, slots=True)
class FlatMapSet(SetValue):
    tag = "flatMap"
    source: SetValue
    function: Any
    backward: bool
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        outer, inner = (None, None) if after is None else after
        for value, position in self.source.elements(rt, outer):
            for item, inner_position in self.part(rt, value).elements(rt, inner):
                yield item, [outer, inner_position]
            outer = position
            inner = None

    def part(self, rt: Runtime, value: Any) -> SetValue:
        """Return the inner set for one element of the source."""
        part = call_set_callback(rt, self.function, (value,), self.at)
        if not isinstance(part, SetValue):
            raise add_callback_frame(type_mismatch("Set<Any>", type_name(part)), self.function)
        return reversed_set(rt, part) if self.backward else part

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse(), backward=True)


@dataclass(frozen=True, slots=True)
class ConcatSet(SetValue):
    tag = "concat"
    first: SetValue
    second: SetValue
    at: int | None = None
    size: int = PAGE_SIZE

    def elements(self, rt: Runtime, after: Any) -> Elements:
        rt.charge(1)
        side, inner = (0, None) if after is None else after
        for number, part in enumerate((self.first, self.second)):
            if number < side:
                continue
            for item, position in part.elements(rt, inner):
                yield item, [number, position]
            inner = None

    def reverse(self) -> SetValue:
        return replace(self, first=self.second.reverse(), second=self.first.reverse())


@dataclass(frozen=True, slots=True)
class TakeSet(SetValue):
    tag = "take"
    source: SetValue
    limit: int
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        taken, inner = (0, None) if after is None else after
        if taken >= self.limit:
            return
        for item, position in head(self.source, self.limit - taken, inner).elements(rt, inner):
            taken += 1
            yield item, [taken, position]
            if taken >= self.limit:
                return

    def leading(self, rt: Runtime, after: Any, count: int) -> list[tuple[Any, Any]]:
        taken, inner = (0, None) if after is None else after
        if (left := self.limit - taken) <= 0:
            return []
        found = head(self.source, left, inner).leading(rt, inner, min(count, left))
        return [(item, [n, position]) for n, (item, position) in enumerate(found, taken + 1)]

    def reverse(self) -> SetValue:
        return ReverseSet(self, self.at, self.size)


@dataclass(frozen=True, slots=True)
class DropSet(SetValue):
    tag = "drop"
    source: SetValue
    amount: int
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        left = self.amount if after is None else 0
        for item, position in self.source.elements(rt, after):
            if left > 0:
                left -= 1
            else:
                yield item, position

    def reverse(self) -> SetValue:
        return ReverseSet(self, self.at, self.size)


@dataclass(frozen=True, slots=True)
class ReverseSet(SetValue):
    """The reverse of a set that must be read in full to reverse it (at most 16,000 elements)."""

    tag = "reverse"
    source: SetValue
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        items = read_all(rt, self.source)[::-1]
        for offset in range(after or 0, len(items)):
            yield items[offset], offset + 1

    def reverse(self) -> SetValue:
        return self.source


@dataclass(frozen=True, slots=True)
class DistinctSet(SetValue):
    """The distinct elements of a set, sorted by the total order. `reverse` has no effect."""

    tag = "distinct"
    source: SetValue
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        return ArraySet(ordered(rt, self._unsorted(rt), BY_VALUE, None)).elements(rt, after)

    def count(self, rt: Runtime) -> int:
        return len(self._unsorted(rt))

    def _unsorted(self, rt: Runtime) -> list[Any]:
        found = DistinctValues()
        indexed = rt.planner.distinct_values(rt, self.source)
        for values in values_of(rt, self.source, None, None) if indexed is None else [indexed]:
            found.add(rt, values)
            if len(found.values) > ELEMENTS_MAX:
                raise _too_many_elements("Narrow the set with `where()` before `distinct()`.")
        return found.values

    def reverse(self) -> SetValue:
        return self


@dataclass(frozen=True, slots=True)
class GroupSet(SetValue):
    """An object for each result of the function `key`, sorted by that result."""

    tag = "groupBy"
    source: SetValue
    key: Any
    aggregates: tuple[Aggregate, ...]
    at: int | None
    size: int
    backward: bool = False

    def elements(self, rt: Runtime, after: Any) -> Elements:
        report = Report(self.tag, self.key, self.aggregates, self.at)
        columns = even_columns(batches(rt, self.source, report.functions, self.at))
        scan = partial(aggregate_groups, rt, self.key, self.aggregates, columns)
        groups = rt.planner.aggregated(rt, self.source, report, scan)
        return ArraySet(groups[::-1] if self.backward else groups).elements(rt, after)

    def reverse(self) -> SetValue:
        return replace(self, backward=not self.backward)


@dataclass(frozen=True, slots=True)
class OrderSet(SetValue):
    """A set that is sorted when it is read, with one pass over its source for each 16,000 elements.

    If the reader has announced that it stops after `needed` elements (see `head`), a pass keeps
    only those.
    """

    tag = "order"
    source: SetValue
    orderings: Orderings
    at: int | None
    size: int
    needed: int | None = field(default=None, compare=False)

    def elements(self, rt: Runtime, after: Any) -> Elements:
        is_finished, after = yield from rt.planner.sorted(rt, self, after)
        if is_finished:
            return
        orderings = self.orderings or BY_VALUE
        left = self.needed
        rt.report("sort", function=orderings[0][0])
        cutoff = Cutoff(orderings)

        def read(position: Any) -> Batches:
            found = batches(rt, self.source, key_functions(orderings), self.at, position)
            return keyed_rows(rt, found, cutoff)

        while left != 0:
            # The largest page reads one element ahead.
            count = ELEMENTS_MAX + 1 if left is None else min(left, ELEMENTS_MAX + 1)
            cutoff.count = count if after is None else None
            found = read(None) if after is None else rows_after(read, orderings, *after[1:])
            rows = first_rows(found, orderings, count, cutoff)
            for offset, row in enumerate(rows, 1 if after is None else after[0] + 1):
                after = [offset, row[KEYS], row[POSITION]]
                yield row[ELEMENT], after
            if len(rows) < count:
                return
            left = None if left is None else left - count

    def reverse(self) -> SetValue:
        flipped = tuple(
            (function, not descending) for function, descending in self.orderings or BY_VALUE
        )
        return replace(self, orderings=flipped)


SETS: dict[str, type[SetValue]] = {
    kind.tag: kind
    for kind in (
        AllSet, IndexSet, ArraySet, SingleSet, SequenceSet, WhereSet, MapSet, FlatMapSet,
        ConcatSet, TakeSet, DropSet, ReverseSet, DistinctSet, GroupSet, OrderSet,
    )
}  # fmt: skip

# ---------------------------------------------------------------- reading


def head(source: SetValue, count: int, after: Any = None) -> SetValue:
    """Return a set for reading at most `count` elements of `source` after the position `after`.

    A sorted set then keeps only those in memory. The result may end early, so do not store it.
    """
    if isinstance(source, OrderSet):
        needed = min(count, source.needed or count)
        return OrderSet(source.source, source.orderings, source.at, source.size, needed)
    if isinstance(source, MapSet):
        inner = head(source.source, count, after)
    elif isinstance(source, DropSet):
        inner = head(source.source, count + (max(0, source.amount) if after is None else 0), after)
    else:
        return source
    return source if inner is source.source else replace(source, source=inner)


def reversed_set(rt: Runtime, source: SetValue) -> SetValue:
    """Charge for copying the tree of `source`, whose branches may be shared, and reverse it."""
    pending = [source]
    while pending:
        part = pending.pop()
        rt.charge(1 + len(part.items) // COPIED_ELEMENTS_PER_STEP if type(part) is ArraySet else 1)
        pending += parts_of(part).values()
    return source.reverse()


def parts_of(source: SetValue) -> dict[str, SetValue]:
    """Return the sets from which `source` is derived, by the names of their fields."""
    names = ("source", "first", "second")
    return {name: getattr(source, name) for name in names if hasattr(source, name)}


def read_all(rt: Runtime, source: SetValue) -> list[Any]:
    """Return all elements. Raises `value_too_large` if there are more than 16,000."""
    if type(source).leading is SetValue.leading:  # Do not keep the positions, which can be large.
        items = [item for item, _ in islice(source.elements(rt, None), ELEMENTS_MAX + 1)]
    else:
        items = [item for item, _ in source.leading(rt, None, ELEMENTS_MAX + 1)]
    if len(items) > ELEMENTS_MAX:
        raise _too_many_elements(
            "Read the set in pages with `paginate()`, or narrow it with `where()` or `take()`."
        )
    rt.charge(len(items) >> 3)
    return items


def _too_many_elements(remedy: str) -> QueryError:
    return too_large(f"exceeded maximum number of elements (limit={ELEMENTS_MAX})", (remedy,))


def iterate(rt: Runtime, source: SetValue) -> Iterator[Any]:
    """Yield all elements, without a limit on their number."""
    for item, _ in source.elements(rt, None):
        rt.charge(1)
        yield item


def values_of(rt: Runtime, source: SetValue, function: Any, at: int | None) -> Iterator[Column]:
    """Yield the results of `function` in batches, or the elements themselves if it is None."""
    if function is None and type(source) is MapSet:
        return values_of(rt, source.source, source.function, source.at)
    return (values for (values,) in even_columns(batches(rt, source, (function,), at)))
