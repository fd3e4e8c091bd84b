"""Lazy sets: their representation and iteration. `pages.py` divides them into pages.

A set is a small immutable tree, such as `WhereSet(AllSet(1024), f)`, which a cursor can store.
`elements(rt, after)` yields (element, position) pairs and resumes after a position from an earlier
iteration. The form of a position depends on the set:

    all()                              document ID
    index                              [values, document ID]
    array, sequence, distinct, groupBy offset, as for a reverse that reads its whole source
    order                              [offset, sort keys, the source's position]
    where, map, drop                   the source's position
    take                               [elements taken, the source's position]
    flatMap                            [outer position, inner position]
    concat                             [0 or 1 for the side, position in that side]

A set's `at` is the timestamp of the `at(t)` expression in which it was created. None means that it
uses the snapshot in effect when it is read. `size` is its page size. The sets that read documents
select them with the privileges of their `author` (see `Runtime.context_for`).

A set is never changed. Its class is not frozen, because that would triple the time to create it.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from operator import length_hint
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.aggregates import GroupTable, Results, aggregate_groups
from faunadb.fql.executor.batches import control
from faunadb.fql.executor.batches.control import batched
from faunadb.fql.executor.batches.filters import Where, authorized
from faunadb.fql.executor.batches.operators import (
    ALL,
    BlockScan,
    CachedScan,
    Chain,
    Drop,
    Map,
    Numbered,
    Objects,
    Observed,
    Rows,
    batches_of,
    evaluated,
    first_from,
    index_scan,
    narrowed,
    open_set,
)
from faunadb.fql.executor.groups import DistinctValues
from faunadb.fql.executor.scans import (
    CollectionScan,
    IndexScan,
    authorized_entries,
    is_unrestricted,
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
    Row,
    first_rows,
    key_functions,
    keyed_rows,
    ordered,
    rows_after,
)
from faunadb.fql.runtime.authorization import ADMIN_ONLY_COLLECTIONS, may_read, may_read_any
from faunadb.fql.runtime.budget import COPIED_ELEMENTS_PER_STEP, ROW_STEPS, STEP_BYTES
from faunadb.fql.runtime.calls import (
    add_callback_frame,
    call_set_callback,
)
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.documents import document_value
from faunadb.fql.runtime.errors import invalid_cursor, invalid_effect, too_large, type_mismatch
from faunadb.fql.runtime.page_time import PinnedSet
from faunadb.fql.runtime.reading import (
    Aggregate,
    Demand,
    Evaluated,
    Operator,
    Report,
    SortedRead,
    Wanted,
    WideBatch,
)
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import ELEMENTS_MAX, PAGE_SIZE, Doc, SetValue
from faunadb.fql.runtime.view import Document, DocumentRows, IndexRows
from faunadb.model.schema import USER_COLLECTION_MIN, Bound, IndexDefinition

LOOKUP_STEPS = 5  # Opening one of the index lookups of a plan.
Elements = Iterator[tuple[Any, Any]]


def read_time(rt: Runtime, pinned: int | None) -> int | None:
    """Return the time at which to read a set that was created with the time `pinned`."""
    if pinned is not None:
        return pinned
    return rt.base_at if rt.base_at is not None else rt.at


def first_entry(
    rt: Runtime, source: SetValue, index: IndexDefinition, rows: IndexRows
) -> tuple[int, list[Any]] | None:
    """Return the first of `rows`, and add that lookup for `source` to the plan of the query."""
    entry = rows.first_entry()
    return next(rt.report("index", source, index, iter([entry] if entry else ())), None)


def charge_lookup(rt: Runtime, values: Iterable[Any]) -> None:
    """Charge for opening a lookup of `values` that the planner has chosen."""
    rt.charge(LOOKUP_STEPS + sum(map(length_hint, values)) // STEP_BYTES)


def _charge_row(rt: Runtime) -> None:
    rt.charge(ROW_STEPS)
    rt.charge_bytes_read()


@dataclass(slots=True, unsafe_hash=True)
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
        operation = self._operation
        if is_unrestricted(rt, reader, self.coll, at):
            found = CollectionScan(rt, reader, self.coll, at, rows).elements(rt, self.at)
            return rt.report(operation, self, None, found)
        if (planned := rt.planner.filtered(rt, self)) is not self:
            return planned.elements(rt, after)
        scanned = rt.report(operation, self, None, iter(rows))
        return self._authorized(rt, rows.document, reader, at, scanned)

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        if self.coll < USER_COLLECTION_MIN or (opened := self._open(rt, after)) is None:
            return None
        rows, reader, at = opened
        is_readable = is_unrestricted(rt, reader, self.coll, at)
        if not is_readable and (planned := rt.planner.filtered(rt, self)) is not self:
            return open_set(rt, planned, after, demand)
        scan = CollectionScan(rt, reader, self.coll, at, rows)
        if rows.may_be_cached:
            found: Operator = CachedScan(rt, scan, rows, self.at, demand)
        else:
            found = BlockScan(rt, scan, rows.blocks, self.at, demand)
        return authorized(rt, found, scan, (self._operation, self, None), is_readable=is_readable)

    @property
    def _operation(self) -> str:
        return "scan" if self.lower is None and self.upper is None else "id range"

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
            _charge_row(rt)
            doc = document_value(rt, document, self.at, at)
            if rt.run_as(reader, may_read, rt, doc, document, at):
                yield doc, doc_id

    def reverse(self) -> SetValue:
        backward = not self.backward
        return AllSet(self.coll, self.lower, self.upper, backward, self.at, self.size, self.author)


@dataclass(slots=True, unsafe_hash=True)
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
            entries = rt.report("index", self, definition, iter(rows))
            found = authorized_entries(
                rt, entries, coll=self.coll, doc_at=self.at, reader=reader, at=at
            )
        return found if rt.hints is None else self._recorded(rt, found)

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        if rt.in_predicate or not (_is_unfiltered(rt, self) or self.is_granted(rt)):
            return SetValue.first_element(self, rt)
        definition, rows, reader, at = self._open(rt, None)
        if (entry := first_entry(rt, self, definition, rows)) is None:
            return None
        scan = IndexScan(rt, reader, self.coll, at, definition, self.terms)
        (element,) = scan.elements(rt, [entry], self.at)
        self.on_results(rt, element[:1])
        return element

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        if self.coll < USER_COLLECTION_MIN or (rt.in_predicate and demand is not Demand.COUNT):
            return None  # Predicates share the results of `elements`.
        definition, rows, reader, at = self._open(rt, after)
        is_readable = is_unrestricted(rt, reader, self.coll, at) or self.is_granted(rt)
        if is_readable:
            scan = IndexScan(rt, reader, self.coll, at, definition, self.terms)
        elif (planned := rt.planner.filtered(rt, self)) is not self:
            return self.with_hints(rt, open_set(rt, planned, after, demand))
        else:
            scan = uncovered_scan(rt, reader, self.coll, at)  # A predicate judges the document.
        is_bounded = self.upper is not None
        found = index_scan(rt, scan, definition, rows, self.at, demand, is_bounded=is_bounded)
        report = "index", self, definition
        return self.with_hints(rt, authorized(rt, found, scan, report, is_readable=is_readable))

    def is_empty(self, rt: Runtime) -> bool:
        """Return whether a lookup that its reader may read in full has no entry."""
        definition, rows, _, _ = self._open(rt, None)
        if is_empty := rows.first_entry() is None:
            rt.report("index", self, definition)
        return is_empty

    def with_hints(self, rt: Runtime, found: Operator) -> Operator:
        """Record the documents that this set returns, if the caller has asked for hints."""
        if rt.hints is None or self.origin is None:
            return found
        return Observed(found, lambda column: self.on_results(rt, column.values()))

    def on_results(self, rt: Runtime, docs: Iterable[Doc]) -> None:
        if rt.hints is not None:
            for doc in docs:
                rt.hints.on_index_result(self, doc)

    def is_granted(self, rt: Runtime) -> bool:
        """Return whether the terms prove a read predicate for every document of this lookup."""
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

    def _recorded(self, rt: Runtime, found: Elements) -> Elements:
        for element in found:
            self.on_results(rt, element[:1])
            yield element

    def definition(self, rt: Runtime) -> IndexDefinition | None:
        coll = rt.schema.collections.get(self.coll)
        return self.backing or (None if coll is None else coll.index(self.index))

    def reverse(self) -> SetValue:
        return IndexSet(
            self.coll, self.index, self.terms, self.lower, self.upper, not self.backward,
            self.at, self.size, self.author, self.origin, self.backing,
        )  # fmt: skip


@dataclass(slots=True, unsafe_hash=True)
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


@dataclass(slots=True, unsafe_hash=True)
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


@dataclass(slots=True, unsafe_hash=True)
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


@dataclass(slots=True, unsafe_hash=True)
class WhereSet(SetValue):
    tag = "where"
    source: SetValue
    function: Any
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        planned = rt.planner.filtered(rt, self)
        if planned is not self:
            return planned.elements(rt, after)
        return self._matches(rt, after)

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        planned = rt.planner.filtered(rt, self)
        if planned is not self:
            return planned.first_element(rt)
        if not rt.may_read_ahead:  # Batches of one row are slower than the plain evaluator.
            return next(self._matches(rt, None), None)
        return batched(rt, lambda: first_from(rt, self.matches(rt, None, Demand.SOME)))

    def _matches(self, rt: Runtime, after: Any) -> Elements:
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

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        planned = rt.planner.filtered(rt, self)
        if planned is not self:
            return open_set(rt, planned, after, demand)
        return self.matches(rt, after, demand)

    def matches(self, rt: Runtime, after: Any, demand: Demand) -> Where:
        """Return the operator that tests each element of the source."""
        return Where(open_set(rt, self.source, after, demand.with_values), self.function, self.at)

    def reverse(self) -> SetValue:
        return WhereSet(self.source.reverse(), self.function, self.at, self.size)


@dataclass(slots=True, unsafe_hash=True)
class MapSet(SetValue):
    tag = "map"
    source: SetValue
    function: Any
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        for value, position in self.source.elements(rt, after):
            yield call_set_callback(rt, self.function, (value,), self.at), position

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        if (element := self.source.first_element(rt)) is None:
            return None
        return call_set_callback(rt, self.function, element[:1], self.at), element[1]

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        return Map(open_set(rt, self.source, after, demand.with_values), self.function, self.at)

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse())


@dataclass(slots=True, unsafe_hash=True)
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

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        if demand is Demand.SOME or after is not None:
            return None  # One inner set may be enough, so the source is read by row.
        return Rows(self._whole(rt))

    def _whole(self, rt: Runtime) -> Elements:
        outer = None
        for (parts,), batch in narrowed(_evaluated(rt, self.source, (self.function,), self.at)):
            for place, part in enumerate(parts):
                for item, position in self._checked(rt, part).elements(rt, None):
                    yield item, [outer, position]
                outer = batch.position(place)

    def part(self, rt: Runtime, value: Any) -> SetValue:
        """Return the inner set for one element of the source."""
        return self._checked(rt, call_set_callback(rt, self.function, (value,), self.at))

    def _checked(self, rt: Runtime, part: Any) -> SetValue:
        if not isinstance(part, SetValue):
            raise add_callback_frame(type_mismatch("Set<Any>", type_name(part)), self.function)
        return reversed_set(rt, part) if self.backward else part

    def reverse(self) -> SetValue:
        return replace(self, source=self.source.reverse(), backward=not self.backward)


@dataclass(slots=True, unsafe_hash=True)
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

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        rt.charge(1)
        side, inner = (0, None) if after is None else after

        def part(number: int) -> Operator:
            source = self.second if number else self.first
            found = open_set(rt, source, inner if number == side else None, demand.with_values)
            return Numbered(found, lambda _, position: [number, position])

        return Chain(map(part, range(side, 2)))

    def reverse(self) -> SetValue:
        return replace(self, first=self.second.reverse(), second=self.first.reverse())


@dataclass(slots=True, unsafe_hash=True)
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

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:  # noqa: ARG002
        taken, inner = (0, None) if after is None else after
        if (left := self.limit - taken) <= 0:
            return None
        found = open_head(rt, self.source, left, inner)
        return Numbered(found, lambda number, position: [taken + number, position], left)

    def reverse(self) -> SetValue:
        return ReverseSet(self, self.at, self.size)


@dataclass(slots=True, unsafe_hash=True)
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

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        found = open_set(rt, self.source, after, demand.with_values)
        return Drop(found, self.amount if after is None else 0)

    def reverse(self) -> SetValue:
        return ReverseSet(self, self.at, self.size)


@dataclass(slots=True, unsafe_hash=True)
class ReverseSet(SetValue):
    """The reverse of a set that can only be read forward, once for each 16,000 elements."""

    tag = "reverse"
    source: SetValue
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        items, total = batched(rt, self._last, rt, ALL)
        start = 0
        for offset in range(after or 0, total):
            if offset >= start + len(items):
                items, _ = batched(rt, self._last, rt, total - offset)
                start = offset
            yield items[offset - start], offset + 1

    def _last(self, rt: Runtime, limit: int) -> tuple[list[Any], int]:
        """Return the last of the first `limit` elements of the source reversed, and their count."""
        items = deque[Any](maxlen=ELEMENTS_MAX)
        count = 0
        for batch in batches_of(rt, open_set(rt, self.source, None, Demand.WHOLE), limit):
            rt.charge(batch.column.size >> 3)
            items += batch.column.values()
            count += batch.column.size
        return [*reversed(items)], count

    def reverse(self) -> SetValue:
        return replace(self.source, size=self.size)  # type: ignore[type-var]


@dataclass(slots=True, unsafe_hash=True)
class DistinctSet(SetValue):
    """The distinct elements of a set, in its order if `order` has set that, or else by value."""

    tag = "distinct"
    source: SetValue
    at: int | None
    size: int

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if _has_chosen_order(rt, self.source):
            return ArraySet(batched(rt, self._in_order, rt)).elements(rt, after)
        return ArraySet(ordered(rt, self.unsorted(rt), BY_VALUE, None)).elements(rt, after)

    def _in_order(self, rt: Runtime) -> list[Any]:
        found = DistinctValues()
        for batch in batches_of(rt, open_set(rt, self.source, None, Demand.WHOLE)):
            found.add(rt, batch.column.values())
        return found.values

    def unsorted(self, rt: Runtime) -> list[Any]:
        return batched(rt, self._unsorted, rt)

    def _unsorted(self, rt: Runtime) -> list[Any]:
        found = DistinctValues()
        if (indexed := rt.planner.distinct_values(rt, self.source)) is not None:
            found.add(rt, indexed)
            return found.values
        for batch in values_of(rt, self.source, None, None):
            for values in batch.first_of_each(rt) if isinstance(batch, WideBatch) else batch:
                found.add(rt, values)
        return found.values

    def reverse(self) -> SetValue:
        return ReverseSet(self, self.at, self.size)


@dataclass(slots=True, unsafe_hash=True)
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
        return ArraySet(self._groups(rt)).elements(rt, after)

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:  # noqa: ARG002
        groups = self._groups(rt)
        elements = ArraySet(groups).elements(rt, after)
        is_large = type(groups) is GroupTable and len(groups) > control.BATCH_ROWS
        if is_large and after is None and rt.view.has_cache:
            return Objects(groups.columns, elements)
        return Rows(elements)

    def _groups(self, rt: Runtime) -> Any:
        report = Report(self.tag, self.key, self.aggregates, self.at)
        scan = partial(batched, rt, self._scan, rt, report)
        groups = rt.planner.aggregated(rt, self.source, report, scan)
        if self.backward and type(groups) is GroupTable:
            return GroupTable({name: values[::-1] for name, values in groups.columns.items()})
        return groups[::-1] if self.backward else groups

    def _scan(self, rt: Runtime, report: Report) -> GroupTable:
        found = _evaluated(rt, self.source, report.functions, self.at)
        return aggregate_groups(rt, self.key, self.aggregates, map(_results, found))

    def reverse(self) -> SetValue:
        return replace(self, backward=not self.backward)


@dataclass(slots=True, unsafe_hash=True)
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
        yield from self._from(rt, rt.planner.sorted(rt, self, after), after, None)

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        def read() -> tuple[Any, Any] | None:
            return next(self._from(rt, rt.planner.sorted(rt, self, None), None, Wanted()), None)

        return batched(rt, read) if rt.may_read_ahead else SetValue.first_element(self, rt)

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        planned = rt.planner.sorted(rt, self, after)
        found = planned and planned.operator(after, demand)
        wanted = Wanted()
        return found or Rows(self._from(rt, planned, after, wanted), wanted)

    def _from(
        self, rt: Runtime, planned: SortedRead | None, after: Any, wanted: Wanted | None
    ) -> Elements:
        """Yield the elements of `planned` for as long as they are in order, and sort the rest."""
        if planned is not None:
            is_finished, after = yield from planned.elements(after, wanted)
            if is_finished:
                return
        left = self.needed
        rt.report("sort")
        while left != 0:
            # The largest page reads one element ahead.
            count = ELEMENTS_MAX + 1 if left is None else min(left, ELEMENTS_MAX + 1)
            rows = batched(rt, self._first_rows, rt, count, after)
            for offset, row in enumerate(rows, 1 if after is None else after[0] + 1):
                after = [offset, row[KEYS], row[POSITION]]
                yield row[ELEMENT], after
            if len(rows) < count:
                return
            left = None if left is None else left - count

    def _first_rows(self, rt: Runtime, count: int, after: Any) -> list[Row]:
        """Return the `count` rows that follow `after`, from one pass over the source."""
        orderings = self.orderings or BY_VALUE
        cutoff = Cutoff(orderings)
        cutoff.count = count if after is None else None

        def read(position: Any) -> Batches:
            found = _evaluated(rt, self.source, key_functions(orderings), self.at, position)
            return keyed_rows(rt, found, cutoff)

        found = read(None) if after is None else rows_after(read, orderings, *after[1:])
        return first_rows(found, orderings, count, cutoff)

    def reverse(self) -> SetValue:
        flipped = tuple(
            (function, not descending) for function, descending in self.orderings or BY_VALUE
        )
        # Elements with equal keys keep the order of the source.
        return OrderSet(self.source.reverse(), flipped, self.at, self.size, self.needed)


SETS: dict[str, type[SetValue]] = {
    kind.tag: kind
    for kind in (
        AllSet, IndexSet, ArraySet, SingleSet, SequenceSet, WhereSet, MapSet, FlatMapSet,
        ConcatSet, TakeSet, DropSet, ReverseSet, DistinctSet, GroupSet, OrderSet, PinnedSet,
    )
}  # fmt: skip


def too_many_elements(remedy: str) -> QueryError:
    return too_large(f"exceeded maximum number of elements (limit={ELEMENTS_MAX})", (remedy,))


def iterate(rt: Runtime, source: SetValue) -> Iterator[Any]:
    """Yield all elements, without a limit on their number."""
    for item, _ in source.elements(rt, None):
        rt.charge(1)
        yield item


def values_of(rt: Runtime, source: SetValue, function: Any, at: int | None) -> Iterator[Results]:
    """Yield the results of `function` in batches, or the elements themselves if it is None."""
    if function is None and type(source) is MapSet:
        return values_of(rt, source.source, source.function, source.at)
    return map(_results, _evaluated(rt, source, (function,), at))


def _results(batch: Evaluated | WideBatch) -> Results:
    return batch if isinstance(batch, WideBatch) else batch.columns


def _evaluated(
    rt: Runtime, source: SetValue, functions: Sequence[Any], at: int | None, after: Any = None
) -> Iterator[Evaluated | WideBatch]:
    return evaluated(rt, open_set(rt, source, after, Demand.WHOLE), functions, at)


def _has_chosen_order(rt: Runtime, source: SetValue) -> bool:
    """Return whether `order` determines the order of a set, or of one of its parts."""
    if isinstance(source, OrderSet | GroupSet):
        return isinstance(source, OrderSet)
    rt.charge(1)
    return any(_has_chosen_order(rt, part) for part in parts_of(source).values())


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


def open_head(rt: Runtime, source: SetValue, count: int, after: Any) -> Operator:
    """Return the operator for reading at most `count` elements after the position `after`.

    A few elements are read by row, unless a filter could read ahead to find them.
    """
    source = head(source, count, after)
    is_few = count < control.BATCH_ROWS_MIN
    if is_few and (not rt.may_read_ahead or _is_unfiltered(rt, source)):
        return Rows(source.elements(rt, after))
    return open_set(rt, source, after, Demand.SOME)


def _is_unfiltered(rt: Runtime, source: SetValue) -> bool:
    """Return whether `source` is a scan of which its reader may read every document."""
    if not isinstance(source, AllSet | IndexSet):
        return False
    return is_unrestricted(rt, rt.context_for(source.author), source.coll, read_time(rt, source.at))


def reversed_set(rt: Runtime, source: SetValue) -> SetValue:
    """Charge for copying the tree of `source`, whose branches may be shared, and reverse it."""
    parts = [source]
    for part in parts:
        rt.charge(1)
        parts += parts_of(part).values()
    # Nothing checks the memory during the copy, so it is one operation with one charge.
    copied = sum(len(part.items) for part in parts if type(part) is ArraySet)
    rt.charge(len(parts) // 4 + copied // COPIED_ELEMENTS_PER_STEP)
    return source.reverse()


def parts_of(source: SetValue) -> dict[str, SetValue]:
    """Return the sets from which `source` is derived, by the names of their fields."""
    if type(source) is ConcatSet:
        return {"first": source.first, "second": source.second}
    inner = getattr(source, "source", None)
    return {} if inner is None else {"source": inner}
