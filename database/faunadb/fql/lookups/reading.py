"""The documents that the lookups of a `Race` find, in the order of the set that they replace.

A lookup that has this order is read as a stream. Any other is read to its end, and then sorted.
Each subclass of `Reading` is one order: that of a scan, a sort, an index or a search.

Invariants: which lookup leads depends on entries that the reader may not be allowed to see. Such a
reader therefore gets exactly the readable documents that the formula admits, whichever lookup
found them. Its response then reveals nothing.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, groupby, repeat, takewhile
from operator import is_
from typing import Any, NamedTuple

from faunadb.fql.executor.scans import INDEX_ROW_STEPS, CollectionScan, IndexScan, uncovered_scan
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import AllSet, Elements, IndexSet, charge_lookup
from faunadb.fql.executor.sorting import KEY_STEPS
from faunadb.fql.lookups.fields import Fields
from faunadb.fql.lookups.merging import BELOW_NULL, SortKeys, seek_value
from faunadb.fql.lookups.racing import WON, Descending, Entry, Steps, in_order, race, union
from faunadb.fql.planner.choice import (
    BY_ID,
    Lookup,
    OrderColumns,
    Plan,
    Race,
    Union,
    begins_with_string,
    direction,
    has_order_of,
    is_in_id_order,
)
from faunadb.fql.planner.constraints import Formula, Missing, stored_value
from faunadb.fql.runtime.authorization import may_read
from faunadb.fql.runtime.budget import ROW_STEPS
from faunadb.fql.runtime.documents import document_value, lookup_at
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.runtime.view import Document, IndexProbe
from faunadb.model.schema import Bound, IndexDefinition, TermPattern
from faunadb.model.values import Value

FIRST_ENTRIES = 64  # A plan with fewer entries is sorted before any scan begins.
ENTRIES_PER_TURN = 2  # The plans of a race share them.
ENTRIES_PER_TURN_MIN = 0.5  # For each such plan, so that the others read few documents meanwhile.
SORTED_IDS_MAX = 200_000  # The IDs that one pass over such a plan keeps.
ENTRY_STEPS = 4  # Reading an index entry without its document.
Row = tuple[int, Sequence[Value]]  # The document ID and the covered values of an entry.
Ids = Callable[[], Iterator[int | None]]  # Starts to read IDs. None is a lookup that was made.


class Source(NamedTuple):
    """The documents of `base` that `formula`, which comes from its filters, admits.

    `confinement` is the formula of the reader's roles if the reader is confined.
    """

    base: AllSet | IndexSet | SearchSet
    fields: Fields
    formula: Formula
    confinement: Formula | None = None

    @property
    def is_tested_exactly(self) -> bool:
        """Whether a `Reading` yields only documents that the filters accept."""
        formula = self.formula
        if self.fields.is_free or not formula.is_exact:
            return False
        return not any(one.path.can_be_irregular for one in formula.walk())


class Pace(NamedTuple):
    """The entries that a plan which is not in order reads in its first turn, and in each other."""

    first: float
    later: float


class Traversal(NamedTuple):
    """The read of an index in the order of a sort, whose first key is the value at `column`.

    `has_ties_in_order` means that entries with equal keys have the order of the scan.
    """

    column: int
    is_backward: bool
    by_code_unit: bool
    has_ties_in_order: bool


def _lowest(
    read: Ids, pace: Pace, sign: int, floor: int | None
) -> Generator[None, None, tuple[list[int], bool]]:
    """Return the lowest products of `sign` and an ID above `floor`, and whether that is all."""
    found: list[int] = []
    quota = pace.first
    is_whole = True
    for doc_id in read():
        if doc_id is not None and (floor is None or floor < sign * doc_id):
            found.append(sign * doc_id)
            if len(found) > SORTED_IDS_MAX + SORTED_IDS_MAX // 2:
                found = sorted(found)[:SORTED_IDS_MAX]
                is_whole = False
        quota -= 1
        while quota <= 0:
            quota += pace.later
            yield None
    found = sorted(found)[: None if is_whole else SORTED_IDS_MAX]
    return [key for key, _ in groupby(found)], is_whole


class Reading:
    """One read of a `Source`. It yields only the entries whose keys are above `floor`.

    If `skips_yielded`, a plan that wins and must be sorted omits the documents that its rivals have
    yielded. That saves reading them again, and requires that each has only one entry.
    """

    floor: Any = None
    skips_yielded = False

    def __init__(self, rt: Runtime, source: Source) -> None:
        self._rt = rt
        self.source = source
        self._fields = source.fields
        self._yielded: set[int] = set()
        self._has_rivals = False

    def elements(self, choice: Race, *, with_base: bool) -> Elements:
        """Yield the readable documents and their positions. The base can take part in the race."""
        entries = self.entries(choice, with_base=with_base)
        return ((doc, position) for _, doc, position in entries if self._accepts(doc))

    def entries(self, choice: Race, *, with_base: bool) -> Iterator[Entry]:
        """Yield the entries of the race once each, without reading their documents."""
        self._has_rivals = len(choice.options) > 1
        options = self._options(choice)
        last = None
        may_sort = self.skips_yielded and not all(map(self.is_ordered, choice.plans()))
        for step in self._with_base(options) if with_base else race(options):
            if isinstance(step, tuple) and (last is None or last[0] < step[0]):
                last = step
                if may_sort and len(self._yielded) < SORTED_IDS_MAX:
                    self._yielded.add(step[1].id)
                yield step

    def is_ordered(self, plan: Plan) -> bool:
        raise NotImplementedError

    def _with_base(self, options: list[Steps]) -> Steps:
        raise NotImplementedError

    def _stream(self, plan: Plan, lookup: Lookup) -> Steps:
        """Read a lookup of a plan that `is_ordered`."""
        raise NotImplementedError

    def _locate(self, doc: Doc) -> Iterable[Entry]:
        """Return the entries of a document that a lookup in another order has found."""
        raise NotImplementedError

    # ------------------------------------------------------------ plans

    def _options(self, choice: Race) -> list[Steps]:
        """Return the reads of a race. Those that must be sorted are first, for their head start."""
        ordered = [one for one in choice.options if isinstance(one, Plan) and self.is_ordered(one)]
        others = [one for one in choice.options if one not in ordered]
        has_rival = any(plan.used and not plan.has_patterns for plan in ordered)
        has_rival |= self.source.confinement is not None and self._has_rivals
        shared = ENTRIES_PER_TURN - has_rival  # An ordered rival reads one entry in each turn.
        per_turn = max(shared / max(1, len(others)), ENTRIES_PER_TURN_MIN)
        pace = Pace(per_turn if has_rival else FIRST_ENTRIES, per_turn)
        return [self._steps(one, pace) for one in (*others, *ordered)]

    def _steps(self, option: Plan | Union, pace: Pace) -> Steps:
        if isinstance(option, Union):
            return union([race(self._options(branch)) for branch in option.branches])
        if not self.is_ordered(option):
            return self._sorted(partial(self.ids, option, option.lookups), pace)
        self._rt.charge(option.lookup_count >> 2)  # All are prepared before the first is made.
        lookups = list(option.lookups())
        reads = [self._stream(option, one) for one in lookups if not one.is_partial]
        if rest := [one for one in lookups if one.is_partial]:
            reads.append(self._sorted(partial(self.ids, option, rest.copy), pace))
        has_memberships = self._has_rivals and not self._fields.is_free
        if has_memberships or (option.is_skip_scan and self._rt.may_read_ahead):
            # A merge opens a lookup for each membership or tenant at once, so its rivals begin.
            return chain(repeat(None, (len(reads) - 1) // 2), union(reads))
        return union(reads)

    def _sorted(self, read: Ids, pace: Pace) -> Steps:
        """Read IDs to their end, and then yield the entries of their documents in order."""
        ids, is_whole = yield from _lowest(read, pace, 1, None)
        if is_whole:
            yield WON
        else:
            ids.clear()

        def located() -> Iterator[tuple[Any, Entry]]:
            for doc_id in ids if is_whole else read():
                if doc_id is not None and doc_id not in self._yielded:
                    yield from ((0, entry) for entry in self._locate(self._doc(doc_id)))

        yield from in_order(located, self.floor)

    # ------------------------------------------------------------ lookups

    def ids(self, plan: Plan, lookups: Callable[[], Iterable[Lookup]]) -> Iterator[int | None]:
        """Yield the document ID of each entry, and None for each lookup that finds nothing."""
        index = plan.index
        for lookup in lookups():
            terms = lookup.terms
            ids = iter(tuple[int, ...]())
            if terms and type(terms[-1]) is Missing:
                probe = self.probe(index, terms[:-1])
                for ref in self._counted(index, probe.references(terms[:-1])):
                    yield None
                    if terms[-1].test(ref):
                        yield from self._counted(index, probe.ids((*terms[:-1], ref)))
            elif len(terms) < len(index.terms) or (terms and type(terms[-1]) is TermPattern):
                ids = self._counted(index, self.probe(index, terms).ids(terms))
            else:
                rows = self._rows(plan, lookup, reverse=False, by_code_unit=plan.has_string_range)
                ids = (doc_id for doc_id, _ in rows)
            yield next(ids, None)
            yield from ids

    def _rows(
        self, plan: Plan, lookup: Lookup, *, reverse: bool, by_code_unit: bool
    ) -> Iterator[Row]:
        if plan.index is BY_ID:
            return self._counted(BY_ID, iter([(lookup.terms[0], ())]))
        rows = self.probe(plan.index, (*lookup.terms, *lookup.prefix)).rows(
            lookup.terms, lookup.lower, lookup.upper, reverse=reverse, by_code_unit=by_code_unit
        )
        return self._counted(plan.index, iter(rows))

    def probe(self, index: IndexDefinition, values: Sequence[Any]) -> IndexProbe:
        """Charge for a lookup of `values`, and return the reader of `index`."""
        rt = self._rt
        fields = self._fields
        charge_lookup(rt, values)
        return rt.view.probe(
            index, fields.coll.id, at=fields.at, charge=partial(rt.charge, ROW_STEPS)
        )

    def _counted(self, index: IndexDefinition | None, items: Iterator[Any]) -> Iterator[Any]:
        """Report a read of `index`, or a scan if it is None, and charge for its items."""
        rt = self._rt
        for item in rt.report(*self.operation(index), items):
            rt.charge(ENTRY_STEPS)
            rt.charge_bytes_read()
            yield item

    def operation(self, index: IndexDefinition | None) -> tuple[str, Any, IndexDefinition | None]:
        base = self.source.base
        if index is None or index is BY_ID:
            return "scan" if index is None else "id range", base, None
        return "text search" if index.text else "index", base, index

    # ------------------------------------------------------------ documents

    def _doc(self, doc_id: int, scan: Any = None, row: Any = None, values: Any = ()) -> Doc:
        """Return a document that `scan` serves. Without one, it may be missing or unreadable."""
        fields = self._fields
        at = self.source.base.at
        return Doc(fields.coll.id, doc_id, at, fields.reader, scan, row, values)

    def _scan_of(self, plan: Plan, lookup: Lookup) -> IndexScan | None:
        """Return the scan that serves the fields which the entries of `lookup` cover."""
        fields = self._fields
        if not fields.is_free or plan.index is BY_ID:
            return None
        return IndexScan(
            self._rt, fields.reader, fields.coll.id, fields.at, plan.index, lookup.terms
        )

    def _version(self, doc: Doc) -> Document | None:
        """Return the version of `doc`, or None if it is missing or belongs to another caller.

        The work for another caller's document must not depend on the conditions of the query.
        """
        document = lookup_at(self._rt, doc, self._fields.at)
        role = self.source.confinement
        return document if document is None or role is None or role.admits(document) else None

    def _accepts(self, doc: Doc) -> bool:
        rt = self._rt
        fields = self._fields
        formula = self.source.formula
        if doc.scan is not None:
            rt.charge(INDEX_ROW_STEPS - ENTRY_STEPS)
            rt.reads += 1
            return True
        if (document := self._version(doc)) is None:
            return False
        if not fields.is_free and not formula.is_open:
            rt.charge(len(document.data) >> 2)
            if not formula.admits(document):
                return False
        return rt.run_as(fields.reader, may_read, rt, doc, document, fields.at)


class ById(Reading):
    """The order of a scan, after the document with the ID `after`."""

    def __init__(self, rt: Runtime, source: Source, after: int | None) -> None:
        super().__init__(rt, source)
        base = source.base
        assert isinstance(base, AllSet)
        self._backward, self._sign = base.backward, -1 if base.backward else 1
        first, self._last = (base.upper, base.lower) if base.backward else (base.lower, base.upper)
        if after is not None:
            self.floor = self._sign * after
        elif first is not None:
            self.floor = self._sign * first - 1

    def entries(self, choice: Race, *, with_base: bool) -> Iterator[Entry]:
        found = super().entries(choice, with_base=with_base)
        last = self._last
        return found if last is None else takewhile(lambda e: e[0] <= self._sign * last, found)

    def is_ordered(self, plan: Plan) -> bool:
        return is_in_id_order(plan)

    def _with_base(self, options: list[Steps]) -> Steps:
        return race(options, self._scan())

    def bounds(self, prefix: tuple[Value, ...]) -> tuple[Bound | None, Bound | None]:
        """Return the bounds in index order of the entries with the values `prefix`."""
        start = end = Bound(prefix) if prefix else None
        if self.floor is not None and 0 <= (after := self._sign * self.floor) < 2**63:
            start = Bound(prefix, after, exclusive=True)
        return (end, start) if self._backward else (start, end)

    def _scan(self) -> Steps:
        rt = self._rt
        fields = self._fields
        (lower, upper) = self.bounds(())
        coll = fields.coll.id
        at = fields.at
        rows = rt.view.rows(coll, lower=lower, upper=upper, reverse=self._backward, at=at)
        scan = CollectionScan(rt, fields.reader, coll, at, rows) if fields.is_free else None
        for doc_id, row in self._counted(None, iter(rows)):
            if scan is None:
                rt.charge(ROW_STEPS - ENTRY_STEPS)
                yield self._entry(document_value(rt, rows.document(row), self.source.base.at, at))
            else:
                yield self._entry(self._doc(doc_id, scan, row))

    def _stream(self, plan: Plan, lookup: Lookup) -> Steps:
        lower, upper = self.bounds(lookup.prefix)
        lookup, scan = lookup._replace(lower=lower, upper=upper), self._scan_of(plan, lookup)
        for doc_id, values in self._rows(plan, lookup, reverse=self._backward, by_code_unit=False):
            yield self._entry(self._doc(doc_id, scan, None, values))

    def _entry(self, doc: Doc) -> Entry | None:
        key = self._sign * doc.id
        return (key, doc, doc.id) if self.floor is None or self.floor < key else None

    def _steps(self, option: Plan | Union, pace: Pace) -> Steps:
        if isinstance(option, Plan) and option.index is BY_ID:  # The documents may be missing.
            ids = sorted([one.terms[0] for one in option.lookups()], reverse=self._backward)
            return (self._entry(self._doc(one)) for one in self._counted(BY_ID, iter(ids)))
        return super()._steps(option, pace)

    def _sorted(self, read: Ids, pace: Pace) -> Steps:
        fields = self._fields
        floor = self.floor
        is_whole = False
        scan = None
        if fields.is_free:
            scan = uncovered_scan(self._rt, fields.reader, fields.coll.id, fields.at)
        while not is_whole:
            keys, is_whole = yield from _lowest(read, pace, self._sign, floor)
            if is_whole:
                yield WON
            for floor in keys:
                yield self._entry(self._doc(self._sign * floor, scan))


class BySortKey(Reading):
    """The order of a stable sort of a scan. A position is the sort keys and the document ID.

    It begins with the documents that have the sort keys `start`, from any `start_id` on.
    """

    skips_yielded = True

    def __init__(
        self,
        rt: Runtime,
        source: Source,
        columns: OrderColumns,
        start: tuple[Any, ...],
        start_id: int | None,
    ) -> None:
        super().__init__(rt, source)
        assert isinstance(source.base, AllSet)
        self._columns = columns
        self._order = columns.order
        self.is_collated = any(one.is_collated for one in columns.order)
        self._start, self._backward = start, source.base.backward
        self._sign = -1 if self._backward else 1
        self.keys = SortKeys(rt, columns.order, is_written=source.fields.is_written)
        if start:
            tie = [] if start_id is None else [self._sign * start_id - 1]
            self.floor = [*self.keys.directed(start), *tie]

    def is_ordered(self, plan: Plan) -> bool:
        return self._columns[plan] is not None

    def traversal(self, plan: Plan) -> Traversal:
        """Return how to read the lookups of a plan that `is_ordered`."""
        order = self._order
        column = self._columns[plan]
        assert column is not None
        backward = direction(plan.index.values[column:], order) is True
        is_complete = column + len(order) == len(plan.index.values)
        by_code_unit = plan.has_string_range or (
            not order[0].is_collated and begins_with_string(plan.prefix)
        )
        return Traversal(column, backward, by_code_unit, is_complete and backward == self._backward)

    def _stream(self, plan: Plan, lookup: Lookup) -> Steps:
        order = self._order
        column, backward, by_code_unit, has_ties_in_order = self.traversal(plan)
        if self._start and column == len(plan.prefix):
            value = seek_value(self._start[0], order[0], by_code_unit=by_code_unit)
            bound = None
            if value and not self.keys.is_late(value[0]):
                bound = Bound((*lookup.prefix, *value))  # This may widen a range.
            elif self._start[0] is BELOW_NULL and plan.range is None:
                bound = Bound((*lookup.prefix, None), exclusive=True)
            if bound is not None:
                lookup = lookup._replace(upper=bound) if backward else lookup._replace(lower=bound)
        scan, columns = self._scan_of(plan, lookup), slice(column, column + len(order))

        def read() -> Iterator[tuple[Any, Entry]]:
            for doc_id, values in self._rows(
                plan, lookup, reverse=backward, by_code_unit=by_code_unit
            ):
                is_copy = by_code_unit and type(values[0]) is str
                keys, run = self.keys.of(values[columns], is_copy=is_copy)
                doc = self._doc(doc_id, scan, None, values)
                yield run or (None if has_ties_in_order else keys), self._entry(keys, doc)

        return in_order(read, self.floor)

    def _locate(self, doc: Doc) -> Iterable[Entry]:
        if (document := self._version(doc)) is None:
            return ()
        values = [stored_value(document, one.path) for one in self._order]
        return (self._entry(self.keys.of(values, is_copy=False)[0], doc),)

    def _sorted(self, read: Ids, pace: Pace) -> Steps:
        for step in super()._sorted(read, pace):
            if step is WON:
                self._rt.report("sort")
            yield step

    def _entry(self, keys: tuple[Any, ...], doc: Doc) -> Entry:
        return [*self.keys.directed(keys), self._sign * doc.id], doc, (keys, doc.id)


class ByIndex(Reading):
    """The order of a call of an index.

    The document of an entry in another index shows whether the call has it too.
    """

    def __init__(self, rt: Runtime, source: Source, after: Any) -> None:
        super().__init__(rt, source)
        base = source.base
        assert isinstance(base, IndexSet)
        index = base.definition(rt)
        assert index is not None
        self._base, self._index, self._called = base, index, self.probe(index, base.terms)
        self._bounds = self._shared_bounds = base.bounds_after(after)
        if source.confinement is not None and index.values:
            self._shared_bounds = replace(base, lower=None, upper=None).bounds_after(after)
        self._proven: Doc | None = None  # The last document that the call itself has found.

    def is_ordered(self, plan: Plan) -> bool:
        return has_order_of(self._index, plan)

    def _stream(self, plan: Plan, lookup: Lookup) -> Steps:
        rt = self._rt
        fields = self._fields
        base = self._base
        lower, upper = bounds = self._bounds if plan.is_own else self._shared_bounds
        is_call = plan.index is self._index and all(map(is_, lookup.terms, base.terms))
        is_call = is_call and bounds == self._bounds
        scan = self._scan_of(plan, lookup) if is_call else None
        charge_lookup(rt, lookup.terms)
        rows = rt.view.index_rows(
            plan.index, fields.coll.id, lookup.terms, lower=lower, upper=upper,
            reverse=base.backward, at=fields.at, charge=partial(rt.charge, ROW_STEPS),
        )  # fmt: skip
        for doc_id, values in self._counted(plan.index, iter(rows)):
            doc = self._doc(doc_id, scan, None, values)
            self._proven = doc if is_call else self._proven
            yield self._entry(self._called.sort_key(values, doc_id), doc, values)

    def _accepts(self, doc: Doc) -> bool:
        return (doc is self._proven or any(self._locate(doc))) and super()._accepts(doc)

    def _entry(self, key: bytes, doc: Doc, values: list[Value]) -> Entry:
        return Descending(key) if self._base.backward else key, doc, [values, doc.id]

    def _locate(self, doc: Doc) -> Iterator[Entry]:
        self._rt.charge(KEY_STEPS)
        if (document := self._version(doc)) is not None:
            for key, values in self._called.entries_of(document, self._base.terms, *self._bounds):
                yield self._entry(key, doc, values)


class ByScore(Reading):
    """The order of a search. If it omits its terms, words are counted in those of `choice`."""

    skips_yielded = True

    def __init__(self, rt: Runtime, source: Source, choice: Race, after: Any) -> None:
        super().__init__(rt, source)
        base = source.base
        assert isinstance(base, SearchSet)
        self._terms, (self._index, self._search) = base.terms, base.open(rt)
        self.floor = after and (after[0][0], after[1])
        plans = filter(self.is_ordered, choice.plans())
        planned = (one.terms for plan in plans for one in plan.lookups())
        lookups = planned if base.terms is None else [base.terms]
        self._rarities = base.weigh(rt, self._search, after, lookups)

    def is_ordered(self, plan: Plan) -> bool:
        return plan.index.text is not None and plan.is_mergeable

    def _with_base(self, options: list[Steps]) -> Steps:
        return race([*options, self._matches(self._terms)])

    def _stream(self, plan: Plan, lookup: Lookup) -> Steps:  # noqa: ARG002 - it overrides a method
        return self._matches(lookup.terms)

    def _matches(self, terms: Sequence[Value] | None) -> Steps:
        charge_lookup(self._rt, terms or ())
        for match in self._counted(self._index, self._search.matches(terms, self.floor)):
            yield self._entry(match, self._doc(match[1]))

    def _locate(self, doc: Doc) -> Iterable[Entry]:
        match = self._search.match(doc.id, self._terms)
        return () if match is None else (self._entry(match, doc),)

    def _entry(self, match: tuple[int, int], doc: Doc) -> Entry:
        return match, doc, [[match[0], *self._rarities], doc.id]
