"""The entry point of the planner, which replaces a filtered or sorted set when it is read.

A plan applies only if the functions of the set would see each document as the index does: at the
same time and with the same privileges.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from faunadb.fql.executor.hints import SCAN_METHODS
from faunadb.fql.executor.sets import (
    AllSet,
    ConcatSet,
    FlatMapSet,
    IndexSet,
    MapSet,
    OrderSet,
    WhereSet,
    read_time,
)
from faunadb.fql.planner.advice import missing_index
from faunadb.fql.planner.choice import (
    LOOKUPS_MAX,
    Between,
    Constraint,
    OneOf,
    bounds,
    choose,
    direction,
)
from faunadb.fql.planner.conditions import Conditions, conditions_of
from faunadb.fql.planner.fields import Fields
from faunadb.fql.planner.merging import Merge, Part, Stream, first_value
from faunadb.fql.planner.operands import constraint_of, intersection, operand_values
from faunadb.fql.planner.reading import Candidates, leading_values, lookups, may_repeat
from faunadb.fql.runtime.authorization import may_read_any
from faunadb.fql.runtime.registry import MISMATCH, coerce_id
from faunadb.fql.runtime.state import (
    READ,
    Context,
    Lambda,
    LambdaCode,
    Planner,
    Runtime,
    SetValue,
    SortedPrefix,
)
from faunadb.fql.syntax.simple import FieldPath
from faunadb.model.schema import Bound, CollectionDefinition, IndexDefinition, IndexValue, Path
from faunadb.model.values import Time, Value

FILTERS_MAX = 8  # The consecutive calls of `where` that are planned together.
PLANS_KEPT_MAX = 16


class IndexPlanner(Planner):
    """The planner of one query, which uses the indexes of user collections."""

    def __init__(self) -> None:
        # One read asks about the same set several times. Each entry keeps its keys' objects alive.
        self._recent: dict[tuple[Any, ...], tuple[SetValue, SetValue, Context]] = {}

    def filtered(self, rt: Runtime, source: SetValue, *, is_unordered: bool = False) -> SetValue:
        key = id(source), id(rt.context), rt.epoch, rt.at, rt.base_at, rt.effect_limit
        known = self._recent.get(key)
        if known is not None and (known[0] is source or not is_unordered):
            return known[0]
        selection = _selection(rt, source)
        if selection is None:
            return source
        if isinstance(selection.base, IndexSet):
            planned = selection.narrowed_index(selection.base) or source
        else:
            planned = selection.through_index(selection.base, is_unordered=is_unordered) or source
        if planned is source or not is_unordered:
            if len(self._recent) == PLANS_KEPT_MAX:
                self._recent.clear()
            self._recent[key] = planned, source, rt.context
        return planned

    def sorted(self, rt: Runtime, source: SetValue, after: Any) -> SortedPrefix:
        assert isinstance(source, OrderSet)
        order, logged = _order_of(source), len(rt.log)
        parts = _ordered_parts(rt, source, order, first_value(after)) if order else None
        if parts is None:
            del rt.log[logged:]  # The sort calls the functions of `flatMap` again.
            return False, after
        if rt.hints is not None:
            rt.hints.on_index_chosen(rt, ("order",), source.orderings[0][0].code.site)
        if sum(len(part.streams) for part in parts) > 1:
            rt.report("merge", function=source.orderings[0][0])
        return (yield from Merge(rt, order).elements(parts, after))

    def distinct_values(self, rt: Runtime, source: SetValue) -> list[Any] | None:
        if type(source) is not MapSet or (selection := _selection(rt, source.source)) is None:
            return None
        parts = selection.led_by(source.function, source.at)
        return None if parts is None else leading_values(rt, parts)


def _ordered_parts(
    rt: Runtime, source: OrderSet, order: Sequence[IndexValue], start: tuple[Value, ...]
) -> list[Part] | None:
    """Return the lookups to merge, or None if a part has no index in `order` or there are many."""
    parts, count = [], 0
    for part, outer in _concatenated(rt, source.source, ()):
        selection = _selection(rt, part)
        streams = None if selection is None else selection.streams(source, order, start)
        if streams is None or (count := count + max(1, len(streams))) > LOOKUPS_MAX:
            return None
        parts.append(Part(streams, outer))
    return parts


def _starting_at(source: IndexSet, values: tuple[Value, ...]) -> IndexSet:
    """Return `source` with the bound `values` at the end from which it is read."""
    start = Bound(values)
    return replace(source, upper=start) if source.backward else replace(source, lower=start)


def _order_of(source: OrderSet) -> list[IndexValue]:
    """Return the fields by which a set is sorted, or [] if it is sorted by anything else."""
    order = []
    for function, descending in source.orderings:
        term = function.code.term if type(function) is Lambda else None
        if not isinstance(term, FieldPath):
            return []
        order.append(IndexValue(Path(term.names), descending))
    return order


def _concatenated(
    rt: Runtime, source: SetValue, outer: tuple[Any, ...]
) -> Iterator[tuple[SetValue, tuple[Any, ...]]]:
    """Yield the sets that `concat` and `flatMap` have joined, each with its `Part.outer`."""
    rt.charge(1 + len(outer))
    if isinstance(source, ConcatSet):
        yield from _concatenated(rt, source.first, (0, *outer))
        yield from _concatenated(rt, source.second, (1, *outer))
    elif isinstance(source, FlatMapSet):
        previous = None
        for value, position in source.source.elements(rt, None):
            yield from _concatenated(rt, source.part(rt, value), (previous, *outer))
            previous = position
    else:
        yield source, outer


def _selection(rt: Runtime, source: SetValue) -> "_Selection | None":
    """Return `source` as filters on a user collection or an index, or None if it is not."""
    filters: list[WhereSet] = []
    while type(source) is WhereSet and len(filters) < FILTERS_MAX:
        filters.append(source)
        source = source.source
    if not isinstance(source, AllSet | IndexSet) or rt.effect_limit < READ or rt.redefined:
        return None
    coll = rt.schema.collections.get(source.coll)
    return None if coll is None else _Selection(rt, coll, source, filters[::-1])


def _conditions(code: LambdaCode) -> Conditions:
    if code.conditions is None:
        assert code.term is not None
        code.conditions = conditions_of(code.term, code.parameter)
    found: Conditions = code.conditions
    return found


class _Selection:
    """The documents of `base` that pass `filters`, which are listed from the inside out."""

    __slots__ = (
        "_at", "_coll", "_fields", "_filters", "_id", "_is_complete", "_is_written", "_reader",
        "_rt", "_ts", "base",
    )  # fmt: skip

    def __init__(
        self,
        rt: Runtime,
        coll: CollectionDefinition,
        base: AllSet | IndexSet,
        filters: Sequence[WhereSet],
    ) -> None:
        self._rt, self._coll, self.base, self._filters = rt, coll, base, filters
        self._at, self._reader = read_time(rt, base.at), rt.context_for(base.author)
        self._ts = rt.view.snapshot_ts if self._at is None else self._at
        self._fields = Fields(rt, coll, self._reader, self._at)
        # An index holds a pending `TransactionTime` as a time, but it is not one in a query.
        self._is_written = ("documents", coll.id) in rt.changed
        self._is_complete = True  # Whether the constraints express all that the filters test.
        self._id: int | None = None  # The only ID that the filters accept.

    def through_index(self, scan: AllSet, *, is_unordered: bool) -> SetValue | None:
        """Return an equivalent set that does not scan the collection, or None."""
        if scan.lower is not None or scan.upper is not None:
            return None
        constraints = self._constraints()
        if self._id is not None:
            self._on_index_chosen()
            return self._filtered(replace(scan, lower=self._id, upper=self._id))
        plan = choose(self._indexes(), constraints) if constraints else None
        if plan is None:
            self._suggest(constraints, (), self._filters[0].function)
            return None
        self._on_index_chosen()
        is_unordered = is_unordered and not may_repeat(plan)
        found = Candidates(scan, plan, is_unordered)
        if self._is_complete and plan.is_exact and (plan.is_in_id_order or is_unordered):
            return found
        return self._filtered(found)

    def narrowed_index(self, source: IndexSet) -> SetValue | None:
        """Return an equivalent set that reads a range of the index, or None."""
        index = source.definition(self._rt)
        if index is None or not index.values or source.lower or source.upper:
            return None
        _, lower, upper = bounds(index, self._constraints())
        return None if lower is None else self._filtered(replace(source, lower=lower, upper=upper))

    def streams(
        self, ordered: OrderSet, order: Sequence[IndexValue], start: tuple[Value, ...]
    ) -> list[Stream] | None:
        """Return index lookups that hold these documents in `order`, or None.

        They may omit the documents whose first value sorts before that in `start`, if it has one.
        """
        base = self.base
        for function, _ in ordered.orderings:
            if not self._is_covered_alike(function, ordered.at):
                return None
        if isinstance(base, IndexSet):
            index = base.definition(self._rt)
            backward = None if index is None else direction(index.values, order)
            if backward is None:
                return None
            lookup = replace(base, backward=backward)
            if start and (base.upper if backward else base.lower) is None:
                lookup = _starting_at(lookup, start)
            source = self._filtered(lookup)
            is_same = backward == base.backward
            return [Stream(source, 0, 1 if is_same else -1, is_same, by_id=False)]
        if base.lower is not None or base.upper is not None:
            return None
        constraints = self._constraints()
        plan = choose(self._indexes(), constraints, order)
        if self._id is not None or (plan is not None and plan.index.unique):
            return None
        if plan is None or plan.backward is None:
            self._suggest(constraints, order, ordered.orderings[0][0])
            return None
        self._on_index_chosen()
        column = len(plan.prefix)
        in_order = plan.backward == base.backward and column + len(order) == len(plan.index.values)
        is_exact, sign = self._is_complete and plan.is_exact, -1 if base.backward else 1
        parts = lookups(base, plan, backward=plan.backward)
        if start:  # This may widen a range, which the filters also apply.
            parts = [_starting_at(part, plan.prefix + start) for part in parts]
        return [
            Stream(part if is_exact else self._filtered(part), column, sign, in_order, by_id=True)
            for part in parts
        ]

    def led_by(self, function: Any, at: int | None) -> list[IndexSet] | None:
        """Return lookups of exactly these documents, whose first value `function` returns."""
        base = self.base
        if not self._is_covered_alike(function, at):
            return None
        order = [IndexValue(Path(function.code.term.names), descending=False)]
        if isinstance(base, IndexSet):
            index = None if self._filters else base.definition(self._rt)
            return None if index is None or direction(index.values, order) is None else [base]
        if base.lower is not None or base.upper is not None:
            return None
        plan = choose(self._indexes(), self._constraints(), order)
        if plan is None or plan.backward is None or not (self._is_complete and plan.is_exact):
            return None
        self._on_index_chosen()
        return None if plan.prefix else lookups(base, plan, backward=False)

    def _is_covered_alike(self, function: Any, at: int | None) -> bool:
        """Return whether `function` returns a field as an index would hold it, and cannot fail."""
        if self._is_written or not self._sees_index(function, at):
            return False
        term = function.code.term
        return isinstance(term, FieldPath) and self._fields.is_stored(Path(term.names))

    def _on_index_chosen(self) -> None:
        if self._rt.hints is not None and self._filters:
            function = self._filters[0].function
            site = function.code.site if type(function) is Lambda else None
            self._rt.hints.on_index_chosen(self._rt, SCAN_METHODS, site)

    def _suggest(
        self, constraints: Sequence[Constraint], order: Sequence[IndexValue], function: Any
    ) -> None:
        """Add a hint with the index that is missing, at the call that received `function`."""
        rt = self._rt
        if rt.hints is None or type(function) is not Lambda or function.code.site is None:
            return
        functions = [function, *(one.function for one in self._filters)]
        if all(rt.may_explain(getattr(one, "author", None)) for one in functions):
            suits = self._fields.suits_new_index
            usable = [one for one in constraints if suits(one.path, is_term=type(one) is OneOf)]
            order = order if all(suits(one.path, is_term=False) for one in order) else ()
            definition = missing_index(self._coll.indexes, usable, order)
            if definition is not None:
                rt.hints.on_missing_index(
                    self.base,
                    self._coll.name,
                    definition,
                    function.code.site,
                    is_sorted=bool(order),
                )

    def _filtered(self, source: SetValue) -> SetValue:
        for one in self._filters:
            source = WhereSet(source, one.function, one.at, one.size)
        return source

    def _indexes(self) -> list[IndexDefinition]:
        """Return the indexes that are complete at the time of the read."""
        rt, coll = self._rt, self._coll
        rt.charge(len(coll.indexes) * (1 + len(self._filters)))
        if not rt.run_as(self._reader, may_read_any, rt, coll.id, self._at):
            return []
        return [
            index
            for index in coll.indexes
            if (index.queryable or index.unique) and index.is_complete_at(self._ts)
        ]

    def _sees_index(self, function: Any, at: int | None) -> bool:
        """Return whether a function of a set with the time `at` sees the indexed versions."""
        rt = self._rt
        if type(function) is not Lambda or function.code.term is None:
            return False
        if self.base.at is None and self._at != (rt.base_at if at is None else at):
            return False
        context = rt.context_for(function.author)
        return context is self._reader or context == self._reader

    def _constraints(self) -> list[Constraint]:
        """Return constraints that every document satisfies which passes the filters."""
        constraints: list[Constraint] = []
        ranges: dict[Path, Between] = {}
        for one in self._filters:
            for found in self._constraints_of(one):
                if found is None:
                    self._is_complete = False
                elif type(found) is Between:
                    ranges[found.path] = intersection(ranges.get(found.path, found), found)
                else:
                    constraints.append(found)
        return [*constraints, *ranges.values()]

    def _constraints_of(self, source: WhereSet) -> Iterator[Constraint | None]:
        """Yield the constraints of one filter, and None for each part that has none."""
        rt, function = self._rt, source.function
        if not self._sees_index(function, source.at):
            yield None
            return
        conditions = _conditions(function.code)
        if not conditions.are_complete:
            yield None
        for condition in conditions.items:
            is_id = condition.path.parts == ("id",) and condition.relation == "equals"
            values = None
            is_useful = condition.path.parts in self._coll.indexed_paths or rt.hints is not None
            if is_id or (is_useful and self._fields.is_stored(condition.path)):
                values = rt.run_as(self._reader, operand_values, rt, function, condition, source.at)
            if values is None or (self._is_written and Time in map(type, values[:LOOKUPS_MAX])):
                yield None
            elif is_id:
                doc_id: Any = coerce_id(values[0]) if len(values) == 1 else MISMATCH
                self._id = self._id if doc_id is MISMATCH else doc_id
                yield None
            else:
                yield constraint_of(rt, condition, values)
