"""The lookups of a subquery for all rows of a batch, which are planned and read together.

The sets of a subquery differ only in their terms and in the values that their filters capture. The
planner chooses the index for the first set, as it would without a batch. If equalities of the
filters and of the reader's role give all terms of that index, each set is one lookup in it, or one
for each first term of a skip scan. A set that needs anything else, or has many entries, is left to
be read by itself.

Invariants: only lookups whose documents are all readable are made here.
"""

from collections.abc import Sequence
from itertools import accumulate, chain, product
from math import prod
from operator import attrgetter, length_hint
from typing import Any, Protocol

import msgspec
from msgspec.structs import replace

from faunadb.fql.executor.batches.columns import owners, selected
from faunadb.fql.executor.batches.documents import Scanned
from faunadb.fql.executor.batches.operators import ALL, Demand, Unusual
from faunadb.fql.executor.scans import COUNTED_ENTRY_STEPS, INDEX_ROW_STEPS, IndexScan
from faunadb.fql.executor.sets import LOOKUP_STEPS, AllSet, IndexSet, OrderSet, WhereSet
from faunadb.fql.executor.subqueries import Groups, are_alike, filtered
from faunadb.fql.planner.choice import Ordering, direction
from faunadb.fql.planner.constraints import Between, Formula, OneOf, intersected, member_key
from faunadb.fql.planner.fields import Fields
from faunadb.fql.planner.merging import SortKeys, order_of
from faunadb.fql.planner.prepared.binding import FILTERS_MAX, Binding, Statements
from faunadb.fql.planner.prepared.plans import ANY_ELEMENT, ANY_ORDER, ID_ORDER, Goal
from faunadb.fql.planner.prepared.shapes import EQUALITIES
from faunadb.fql.planner.rewrites import without_order
from faunadb.fql.planner.stages import sorted_ties
from faunadb.fql.runtime.budget import STEP_BYTES
from faunadb.fql.runtime.state import Runtime, SetValue
from faunadb.fql.runtime.view import EntryBlock
from faunadb.model.schema import Bound, IndexDefinition, LookupRange, Path, TermKey
from faunadb.model.values import Date, Ref, Time

ENTRIES_MAX = 64  # A set with more entries is read by itself, in blocks.
LOOKUPS_PER_SET_MAX = 4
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
    ordered = sets[0] if type(sets[0]) is OrderSet else None
    order = [] if ordered is None else order_of(ordered)
    if ordered is not None and (not order or not are_alike(sets)):
        return None
    selections = sets if ordered is None else list(map(_source_of, sets))
    levels: list[Sequence[Any]] = [selections]
    while type(levels[-1][0]) is WhereSet and len(levels) <= FILTERS_MAX and are_alike(levels[-1]):
        levels.append(list(map(_source_of, levels[-1])))
    bases = levels.pop()
    base = bases[0]
    if type(base) not in (AllSet, IndexSet) or not are_alike(bases) or base.backward:
        return None
    if base.lower is not None or base.upper is not None or (order and type(base) is IndexSet):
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
    if plan is None or (order and direction(index.values, order) is None):
        return None
    filters = [] if plan.is_exact else levels[::-1]
    is_sorted_by_id = type(base) is AllSet and not order and bool(index.values)
    if demand is Demand.COUNT and (count == ALL or not filters):
        is_sorted_by_id = False  # The order decides only which documents a filter can fail on.
    reader = _Reader(rt, binding, _granted(rt, plan, base, fields), order, demand)
    groups = reader.read(count, is_sorted_by_id=is_sorted_by_id, has_filters=bool(filters))
    if groups is not None and rt.hints is not None and type(base) is IndexSet:
        for call, docs in zip(bases, groups.lists(), strict=True):
            call.on_results(rt, docs or ())
    return groups and filtered(rt, groups, filters, count)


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
    paths = {one.path for one in binding.plan.parameters}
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
    if not numbers or not numbers.keys() <= set(index.terms) <= numbers.keys() | given.keys():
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


class _Reader:
    """The read of the lookups of `plan`, in the `order` of a sort if there is one."""

    def __init__(
        self, rt: Runtime, binding: Binding, plan: _Plan, order: Sequence[Ordering], demand: Demand
    ) -> None:
        self._rt = rt
        self._binding = binding
        self._plan = plan
        self._order = order
        self._demand = demand
        self._is_backward = bool(order) and direction(plan.index.values, order) is True
        self._has_ties = bool(order) and (self._is_backward or len(order) < len(plan.index.values))

    def read(self, count: int, *, is_sorted_by_id: bool, has_filters: bool) -> Groups | None:
        """Return the first `count` documents of each set, before its filters."""
        rt = self._rt
        binding = self._binding
        plan = self._plan
        lookups = list(chain.from_iterable(filter(None, plan.lookups)))
        is_whole = is_sorted_by_id or count > ENTRIES_MAX
        limit = ENTRIES_MAX + 1 if is_whole else count + self._has_ties
        if not lookups:
            return None
        terms = [one[0] for one in lookups]
        length = sum(map(length_hint, chain.from_iterable(terms)))
        rt.charge(LOOKUP_STEPS * len(lookups) + length // STEP_BYTES)
        found = rt.view.lookups(
            plan.index, binding.base.coll, lookups, limit,
            reverse=self._is_backward, at=binding.at, is_whole=is_whole,
        )  # fmt: skip
        if found is None:
            return None
        block, sizes = found
        block.read(len(block))
        rt.charge_bytes_read()
        ranges = self._ranges(sizes, limit if is_whole else None)
        try:
            groups = self._arranged(block, ranges, count, is_sorted_by_id=is_sorted_by_id)
        except Unusual:
            return None
        places = list(chain.from_iterable(filter(None, groups)))
        is_counted = self._demand is Demand.COUNT and not has_filters
        for size in sizes:  # One charge for all could exceed the overdraft of the event loop.
            rt.charge(size * (COUNTED_ENTRY_STEPS if is_counted else INDEX_ROW_STEPS))
        scan = IndexScan(rt, binding.reader, binding.base.coll, binding.at, plan.index, terms[0])
        scan.restrict_terms(terms)
        rt.reads += len(places)
        column = Scanned(
            scan, block, places, binding.base.at, binding.reader, selected(terms, owners(sizes))
        )
        self._report(groups)
        return Groups(column, [None if one is None else len(one) for one in groups])

    def _ranges(self, sizes: list[int], overflow: int | None) -> list[range | None]:
        """Return the entries of each set, or None if several lookups or too many entries exist."""
        ends = [0, *accumulate(sizes)]
        found: list[range | None] = []
        last = 0
        for lookups in self._plan.lookups:
            first = last
            last += len(lookups or ())
            own = sizes[first:last]
            is_read = lookups and last <= len(sizes) and overflow not in own
            is_single = is_read and max(own) == sum(own)
            found.append(range(ends[first], ends[last]) if is_single else None)
        return found

    def _arranged(
        self, block: EntryBlock, ranges: list[range | None], count: int, *, is_sorted_by_id: bool
    ) -> list[Sequence[int] | None]:
        """Return the places of the first `count` elements of each set. Raises `Unusual`."""
        if not len(block) or not (self._order or is_sorted_by_id):
            return [one and one[:count] for one in ranges]
        ids = block.ids(range(len(block)))
        if is_sorted_by_id:
            return [one and sorted(one, key=ids.__getitem__)[:count] for one in ranges]
        sort_keys = SortKeys(self._rt, self._order, is_written=False)
        keys = sort_keys.tie_keys(block.values(range(len(block))), 0, by_code_unit=False)
        found: list[Sequence[int] | None] = []
        for one in ranges:
            if not one or not self._has_ties:
                found.append(one and one[:count])
            elif len(one) > count and keys[one[-1]] == keys[one[count - 1]]:
                found.append(None)  # Entries that have not been read may be tied with the last one.
            else:
                part = slice(one.start, one.stop)
                places = sorted_ties(keys[part], ids[part], is_backward=False)
                found.append(selected(one, places[:count]))
        return found

    def _report(self, groups: Sequence[Sequence[int] | None]) -> None:
        rt = self._rt
        report = "index", self._binding.base, self._plan.index
        if rt.hints is None:
            rt.report(*report)
            return
        for lookups, places in zip(self._plan.lookups, groups, strict=True):
            for number in range(0 if places is None else len(lookups or ())):
                list(rt.report(*report, iter(() if number else places or ())))
