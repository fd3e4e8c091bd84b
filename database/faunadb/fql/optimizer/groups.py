"""The lookups of a subquery for all rows of a batch, which are planned and read together.

The sets of a subquery differ only in their terms and in the values that their filters capture. The
planner chooses the index for the first set, as it would without a batch. If equalities of the
filters and of the reader's role give all terms of that index, each set is one lookup in it, or one
for each first term of a skip scan. A set that needs anything else, or has many entries, is left to
be read by itself.

Invariants: only lookups whose documents are all readable are made here.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import accumulate, chain, compress, pairwise, product
from math import prod
from operator import attrgetter, length_hint
from typing import Any, Protocol

import msgspec
from msgspec.structs import replace

from faunadb.fql.executor.batches.documents import Scanned
from faunadb.fql.executor.batches.filters import read_ahead
from faunadb.fql.executor.batches.operators import ALL, Unusual
from faunadb.fql.executor.scans import COUNTED_ENTRY_STEPS, INDEX_ROW_STEPS, IndexScan
from faunadb.fql.executor.sets import LOOKUP_STEPS, AllSet, IndexSet, OrderSet, WhereSet
from faunadb.fql.executor.subqueries import GROWTH, Test, are_alike, passing
from faunadb.fql.lookups.fields import Fields
from faunadb.fql.lookups.merging import SortKeys, order_of
from faunadb.fql.lookups.stages import sorted_ties
from faunadb.fql.optimizer.prepared.binding import FILTERS_MAX, Binding, Statements
from faunadb.fql.optimizer.prepared.plans import ANY_ELEMENT, ANY_ORDER, ID_ORDER, Goal
from faunadb.fql.optimizer.rewrites import without_order
from faunadb.fql.planner.choice import Ordering, direction
from faunadb.fql.planner.constraints import Between, Formula, OneOf, intersected, member_key
from faunadb.fql.planner.shapes import EQUALITIES
from faunadb.fql.runtime.budget import STEP_BYTES
from faunadb.fql.runtime.columns import Column, owners, selected
from faunadb.fql.runtime.reading import Demand, Groups
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import SetValue
from faunadb.fql.runtime.view import EntryBlock
from faunadb.model.schema import Bound, IndexDefinition, LookupRange, Path, TermKey
from faunadb.model.values import Date, Ref, Time

ENTRIES_MAX = 64  # A set with more entries is read by itself, in blocks.
LOOKUPS_PER_SET_MAX = 9  # Enough for two numbers, even if both are zero.
_TERM_TYPES = frozenset({str, int, float, bool, Time, Date, Ref, TermKey})
_source_of = attrgetter("source")


class SetPlanner(Protocol):
    """The planner of single sets, which makes the decisions for a batch too."""

    statements: Statements

    def preferred_index(self, rt: Runtime, source: SetValue, goal: Goal) -> IndexDefinition | None:
        """Plan `source`, and return the index that its read would try first, if there is one."""

    def role_formula(self, rt: Runtime, fields: Fields) -> Formula:
        """Return the formula of the reader's privilege."""


class _Plan(msgspec.Struct, frozen=True):
    """The `lookups` in `index` of each set, or None for a set that must be read by itself.

    `is_exact` means that the filters accept every document that they find.
    """

    index: IndexDefinition
    lookups: list[list[LookupRange] | None]
    is_exact: bool


def read_groups(
    rt: Runtime, planner: SetPlanner, sets: Sequence[SetValue], count: int, demand: Demand
) -> Groups | None:
    """Return the result of `Planner.groups`."""
    goal = _goal_of(count, demand)
    if goal == ANY_ORDER and type(sets[0]) is OrderSet:
        sets = [without_order(rt, one) for one in sets]
    late, inner = _below_filters(sets)  # A plan does not include the filters after a sort.
    late, sets = (late, inner) if type(inner[0]) is OrderSet else ([], sets)
    order = order_of(sets[0]) if type(sets[0]) is OrderSet and are_alike(sets) else []
    selections = list(map(_source_of, sets)) if order else sets
    filters, bases = _below_filters(selections)
    base = bases[0]
    if type(base) not in (AllSet, IndexSet) or not are_alike(bases):
        return None
    if base.lower is not None or base.upper is not None:
        return None
    if (bound := planner.statements.bind_each(rt, selections)) is None:
        return None
    binding, arguments = bound
    fields = Fields(rt, rt.schema.collections[base.coll], binding.reader, binding.at)
    if fields.is_written or any(one.is_collated for one in order):
        return None
    if (index := planner.preferred_index(rt, sets[0], goal)) is None:
        return None
    if type(base) is IndexSet:
        plan = _plan_of_calls(rt, index, bases, binding, arguments)
    else:
        given = _given_terms(rt, planner, fields, index, binding)
        plan = _plan_of_filters(index, binding, arguments, given)
        is_skip_scan = any(len(terms) > 1 for terms in given.values())
        if plan is not None and is_skip_scan and _is_scattered(rt, plan, binding):
            return None
    if plan is None or (order and direction(index.values, order) is None):
        return None
    if type(base) is IndexSet and 0 < len(order) < len(index.values):
        return None  # Its ties are in the order of the other values, and not of the IDs.
    tests = late if plan.is_exact else filters + late
    is_sorted_by_id = type(base) is AllSet and not order and bool(index.values)
    if demand is Demand.COUNT and (count == ALL or not tests):
        is_sorted_by_id = False  # The order decides only which documents a filter can fail on.
    steps = COUNTED_ENTRY_STEPS if demand is Demand.COUNT and not tests else INDEX_ROW_STEPS
    reader = _Reader(rt, binding, _granted(rt, plan, base, fields), order, is_sorted_by_id, steps)
    groups = passing(rt, reader.window, len(sets), tests, count)
    if rt.hints is not None and type(base) is IndexSet:
        for call, docs in zip(bases, groups.lists(), strict=True):
            call.on_results(rt, docs or ())
    return groups


def _below_filters(sets: Sequence[Any]) -> tuple[list[Test], Sequence[Any]]:
    """Return the last filters of `sets` from the inside out, and the sets to which they apply."""
    tests: list[Test] = []
    while type(sets[0]) is WhereSet and len(tests) < FILTERS_MAX and are_alike(sets):
        tests.insert(0, Test([one.function for one in sets], sets[0].at))
        sets = list(map(_source_of, sets))
    return tests, sets


def _goal_of(count: int, demand: Demand) -> Goal:
    """Return the goal with which the same method plans a single set that is not sorted."""
    if demand is not Demand.COUNT:
        return ID_ORDER
    return ANY_ORDER if count == ALL else ANY_ELEMENT


def _plan_of_calls(
    rt: Runtime,
    index: IndexDefinition,
    calls: Sequence[IndexSet],
    binding: Binding,
    arguments: Sequence[Any],
) -> _Plan | None:
    """Return the lookups of `calls`, or None if the planner prefers another `index` to theirs."""
    if index is not calls[0].definition(rt):
        return None
    lookups = [
        None if values is None else [(call.terms, *_bounds(index, values))]
        for call, values in zip(calls, arguments, strict=True)
    ]
    return _Plan(index, lookups, not binding.filters)


def _given_terms(
    rt: Runtime, planner: SetPlanner, fields: Fields, index: IndexDefinition, binding: Binding
) -> dict[Path, tuple[Any, ...]]:
    """Return the terms that all sets share: those of the reader's role, or of a skip scan."""
    paths = {one.path for one in binding.plan.parameters}.union(index.terms[1:])
    if fields.is_free and index.terms and index.terms[0] not in paths:
        first = planner.statements.first_terms.of(rt, fields.coll.id, fields.at, index)
        return {} if first is None else {first.path: tuple(first.members.values())}
    return {
        one.path: tuple(one.members.values())
        for one in planner.role_formula(rt, fields).constraints
        if type(one) is OneOf and not one.patterns and len(one.members) == 1
    }


def _plan_of_filters(
    index: IndexDefinition,
    binding: Binding,
    arguments: Sequence[Any],
    given: dict[Path, tuple[Any, ...]],
) -> _Plan | None:
    """Return the lookups in `index`, or None unless they serve all parameters and fix all terms."""
    parameters = binding.plan.parameters
    numbers = {one.path: n for n, one in enumerate(parameters) if one.relation in EQUALITIES}
    ranges = {one.path for one in parameters} - numbers.keys()
    if not parameters or not numbers.keys() <= set(index.terms) <= numbers.keys() | given.keys():
        return None
    if not ranges <= {value.path for value in index.values[:1]}:
        return None
    if any(path.can_be_irregular for path in index.paths):
        return None

    def lookups_of(values: Sequence[Any]) -> list[LookupRange] | None:
        terms = [values[numbers[path]] if path in numbers else given[path] for path in index.terms]
        if prod(len(values[number]) for number in numbers.values()) > LOOKUPS_PER_SET_MAX:
            return None
        bounds = _bounds(index, values) if ranges else (None, None)
        return [(one, *bounds) for one in product(*terms)]

    return _Plan(index, [one and lookups_of(one) for one in arguments], binding.plan.is_exact)


def _is_scattered(rt: Runtime, plan: _Plan, binding: Binding) -> bool:
    """Return whether the first set has entries in several of its lookups.

    Such a set is read by itself, so the lookups of a batch of similar sets would be wasted.
    """
    if not (lookups := plan.lookups[0]):
        return False
    rt.charge(LOOKUP_STEPS * len(lookups))
    found = rt.view.lookups(
        plan.index, binding.base.coll, lookups, 1, reverse=False, at=binding.at, is_whole=False
    )
    return found is None or sum(found[1]) > 1


def _bounds(index: IndexDefinition, arguments: Sequence[Any]) -> tuple[Bound | None, Bound | None]:
    """Return the bounds that the ranges among `arguments` put on the first value of `index`."""
    first = index.values[0] if index.values else None
    ranges = [one for one in arguments if type(one) is Between and first and one.path == first.path]
    common = next(iter(intersected(ranges) or ()), None)
    if first is None or type(common) is not Between:
        return None, None
    low = Bound((common.low,))
    high = Bound((common.high,))
    return (high, low) if first.descending else (low, high)


def _granted(rt: Runtime, plan: _Plan, base: Any, fields: Fields) -> _Plan:
    """Return `plan` with only the sets whose terms are plain and prove a read predicate."""
    known: dict[Any, bool] = {}
    used: list[int] = []  # The terms on which the proofs depend.

    def is_granted(lookup: LookupRange) -> bool:
        terms = lookup[0]
        if not _TERM_TYPES.issuperset(map(type, terms)):
            return False
        if fields.is_free:
            return True
        key = tuple([member_key(terms[number]) for number in used])
        if (found := known.get(key)) is None:
            assert rt.predicates is not None
            count = len(used)
            found = rt.predicates.proves(rt, base, plan.index, terms, used)
            if len(used) == count:
                known[key] = found
            else:
                known.clear()
        return found

    if not fields.is_free and rt.predicates is None:
        return replace(plan, lookups=[None] * len(plan.lookups))
    lookups = [one if one and all(map(is_granted, one)) else None for one in plan.lookups]
    return replace(plan, lookups=lookups)


def _ranges(sets: Sequence[Sequence[LookupRange]], sizes: list[int]) -> Iterator[range | None]:
    """Yield the entries of each set, or None if it is unread or several lookups have entries."""
    ends = [0, *accumulate(sizes)]
    for first, last in pairwise([0, *accumulate(map(len, sets))]):
        own = sizes[first:last]
        is_single = first < last <= len(sizes) and max(own) == sum(own)
        yield range(ends[first], ends[last]) if is_single else None


@dataclass
class _Reader:
    """The read of the lookups of `plan`, in the `order` of a sort if there is one."""

    rt: Runtime
    binding: Binding
    plan: _Plan
    order: Sequence[Ordering]
    is_sorted_by_id: bool
    entry_steps: int

    def __post_init__(self) -> None:
        values = self.plan.index.values
        order = self.order
        is_reversed = self.binding.base.backward
        self._is_backward = bool(direction(values, order) if order else is_reversed)
        self._has_ties = bool(order) and (
            self._is_backward != is_reversed or len(order) < len(values)
        )
        self._limit = 0  # The entries of each lookup that `_column` has at most.
        self._column = Column([])
        # For each set, the places of its first elements in `_column`, and whether more may follow.
        self._found: list[tuple[Sequence[int], bool]] = [((), True)] * len(self.plan.lookups)

    def window(self, start: int, end: int, is_open: Sequence[bool]) -> Groups:
        """Return a `Window` of the documents of each set, before its filters."""
        rt = self.rt
        pairs = zip(self.plan.lookups, is_open, strict=True)
        sets = [one if one and is_wanted else [] for one, is_wanted in pairs]
        if not self._limit and any(sets):
            self._read(sets, end)
        while rt.may_read_ahead and self._limit <= ENTRIES_MAX:
            if not any(more and len(places) < end for places, more in compress(self._found, sets)):
                break
            read_ahead(rt, ENTRIES_MAX * sum(is_open), partial(self._read, sets, end))
        groups = [
            places[start:end] if one and (len(places) >= end or not has_more) else None
            for one, (places, has_more) in zip(sets, self._found, strict=True)
        ]
        self._report(groups)
        column = self._column.take(list(chain.from_iterable(filter(None, groups))))
        rt.reads += column.size
        return Groups(column, [None if one is None else len(one) for one in groups])

    def _read(self, sets: list[list[LookupRange]], count: int) -> None:
        """Read more entries of `sets` than before, and at least `count` if that is possible."""
        rt = self.rt
        index = self.plan.index
        base, reader, at = self.binding.base, self.binding.reader, self.binding.at
        lookups = list(chain.from_iterable(sets))
        is_whole = self.is_sorted_by_id or count > ENTRIES_MAX
        wanted = ALL if is_whole else max(count + self._has_ties, GROWTH * self._limit)
        limit = min(wanted, ENTRIES_MAX + 1)
        self._limit = ALL  # If this read fails, no other follows.
        terms = [one[0] for one in lookups]
        length = sum(map(length_hint, chain.from_iterable(terms)))
        rt.charge(LOOKUP_STEPS * len(lookups) + length // STEP_BYTES)
        found = rt.view.lookups(
            index, base.coll, lookups, limit, reverse=self._is_backward, at=at, is_whole=is_whole
        )
        if found is None:
            return
        block, sizes = found
        block.read(len(block))
        rt.charge_bytes_read()
        try:
            self._found = list(self._arranged(block, _ranges(sets, sizes), limit))
        except Unusual:
            return
        for size in sizes:  # One charge for all could exceed the overdraft of the event loop.
            rt.charge(size * self.entry_steps)
        scan = IndexScan(rt, reader, base.coll, at, index, terms[0])
        scan.restrict_terms(terms)
        terms = selected(terms, owners(sizes))
        self._column = Scanned(scan, block, range(len(block)), base.at, reader, terms)
        self._limit = limit

    def _arranged(
        self, block: EntryBlock, ranges: Iterator[range | None], limit: int
    ) -> Iterator[tuple[Sequence[int], bool]]:
        """Yield the new items of `_found`. Raises `Unusual`."""
        every = range(len(block))
        ids = block.ids(every) if every and (self.order or self.is_sorted_by_id) else []
        keys = []
        if every and self.order:
            sort_keys = SortKeys(self.rt, self.order, is_written=False)
            keys = sort_keys.tie_keys(block.values(every), 0, by_code_unit=False)
        for one in ranges:
            has_more = one is None or len(one) == limit
            places: Sequence[int] = one or ()
            if self.is_sorted_by_id:
                places = sorted(() if has_more else places, key=ids.__getitem__)
                places = places[::-1] if self._is_backward else places
            elif one and self._has_ties:
                # Entries that have not been read may be tied with the last one.
                end = keys.index(keys[one[-1]], one.start) if has_more else one.stop
                part = slice(one.start, end)
                is_reversed = self.binding.base.backward
                ranks = ids[part] and sorted_ties(keys[part], ids[part], is_backward=is_reversed)
                places = selected(one, ranks)
            yield places, has_more

    def _report(self, groups: Sequence[Sequence[int] | None]) -> None:
        report = "index", self.binding.base, self.plan.index
        for lookups, places in zip(self.plan.lookups, groups, strict=True):
            for number in range(0 if places is None else len(lookups or ())):
                list(self.rt.report(*report, iter(() if number else places or ())))
                if self.rt.hints is None:
                    return
