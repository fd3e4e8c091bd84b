"""The values of a prepared plan for one read, and the lookups that result from them."""

from collections.abc import Sequence
from itertools import chain, product
from math import prod
from operator import length_hint
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.executor.scans import is_unrestricted
from faunadb.fql.executor.sets import AllSet, IndexSet, WhereSet
from faunadb.fql.lookups.candidates import Lookups, with_filters
from faunadb.fql.lookups.fields import sees_index
from faunadb.fql.lookups.skipping import FirstTerms
from faunadb.fql.optimizer import totals
from faunadb.fql.optimizer.operands import (
    as_filter,
    evaluate_operand,
    is_lookup,
    range_of,
    stored_matches,
)
from faunadb.fql.optimizer.prepared.plans import Goal, Parameter, PreparedPlan, Total, plan_for
from faunadb.fql.planner.choice import EMPTY, MERGED_LOOKUPS_MAX, Plan, Race
from faunadb.fql.planner.conditions import Comparison
from faunadb.fql.planner.constraints import NOTHING, Formula, OneOf, intersected, members_of
from faunadb.fql.planner.shapes import conjunction_of
from faunadb.fql.runtime.budget import STEP_BYTES
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import exists
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import Doc, Lambda, SetValue
from faunadb.fql.wire.plans import Unprepared
from faunadb.model.schema import is_counted_term
from faunadb.model.values import Time, Value

FILTERS_MAX = 8  # The consecutive calls of `where` that are planned together.
STATEMENTS_MAX = 256  # A query with more places looks up the plans of the others for each read.


class Binding(msgspec.Struct, frozen=True):
    """One read of `base` and `filters`, which are listed from the inside out, at the time `at`.

    `arguments` has the stored values that satisfy each equality, and a `Between` for each range.
    """

    plan: PreparedPlan
    arguments: list[Any]
    base: AllSet | IndexSet
    filters: tuple[WhereSet, ...]
    reader: Context
    at: int | None

    def granted_lookups(self, rt: Runtime) -> list[tuple[Value, ...]] | None:
        """Return the terms of each lookup in `plan.index`.

        Returns None if they are not the whole read, or if one could find an unreadable document.
        """
        base = self.base
        index = self.plan.index
        if index is None or base.lower is not None or base.upper is not None:
            return None
        arguments = self.arguments
        if type(base) is IndexSet:
            arguments = [*arguments, *zip(base.terms)]
        lookups = list(product(*map(arguments.__getitem__, self.plan.terms)))
        if not is_unrestricted(rt, self.reader, base.coll, self.at):
            if rt.predicates is None or self.plan.has_lists:
                return None  # A proof for each value could cost more than the role's lookups.
            for terms in lookups:
                if not rt.predicates.proves(rt, base, index, terms):
                    return None
        return lookups

    def as_set(self, rt: Runtime) -> SetValue | None:
        """Return the documents of the `granted_lookups` that pass the filters, or None."""
        if (lookups := self.granted_lookups(rt)) is None:
            return None
        index = self.plan.index
        assert index is not None
        assert type(self.base) is AllSet
        found = Lookups(self.base, index, [*zip(lookups)], not index.values)
        return found if self.plan.is_exact else with_filters(found, self.filters)

    def total(self, rt: Runtime, goal: Total) -> tuple[int, int] | None:
        """Return `totals.added_up` for the `granted_lookups`, or None. Raises `NeedsScan`."""
        if (lookups := self.granted_lookups(rt)) is None:
            return None
        for term in chain(*lookups):
            if term is None or not is_counted_term(term):
                return None
        index = self.plan.index
        assert index is not None
        found = totals.read(rt, self.base, self.at, index, lookups)
        return totals.added_up(index, found, goal.field)

    def formula(self) -> Formula:
        """Return the formula of the filters."""
        constraints = intersected(
            [
                OneOf(one.path, members_of(argument)) if type(argument) is tuple else argument
                for one, argument in zip(self.plan.parameters, self.arguments, strict=True)
            ]
        )
        return NOTHING if constraints is None else Formula(constraints, (), self.plan.is_exact)

    def choice(self, formula: Formula) -> Race | None:
        """Return `plan.choice` with the constraints of `formula` in place of its placeholders."""
        if formula is NOTHING:
            return EMPTY
        if self.plan.choice is None:
            return None
        bound: dict[Any, Any] = {one.path: one for one in formula.constraints}
        options = []
        for plan in self.plan.choice.plans():
            terms = tuple([bound[one.path] for one in plan.terms])
            prefix = tuple([bound[one.path] for one in plan.prefix])
            options.append(Plan(plan.index, terms, prefix, plan.range and bound[plan.range.path]))
        return Race(tuple(options))


class _Statement(msgspec.Struct, frozen=True):
    """The plan of one place in the code, or None, and the comparisons of each parameter."""

    plan: PreparedPlan | None = None
    operands: Sequence[tuple[Parameter, list[Comparison]]] = ()


class Statements:
    """The places at which one query reads sets. A place is identified by its compiled filters.

    `cause` is why the last call of `bind` that returned None did so.
    """

    __slots__ = ("_known", "_last", "cause", "first_terms")

    def __init__(self) -> None:
        self._known: dict[tuple[Any, ...], _Statement] = {}
        self._last = _Statement()  # That of the last binding.
        self.cause: Unprepared = "method"
        self.first_terms = FirstTerms()

    def bind(
        self, rt: Runtime, source: Any, goal: Goal, keys: Sequence[tuple[Any, int | None]] = ()
    ) -> Binding | None:
        """Evaluate the parameters of a read. Returns None if it must be planned with its values.

        `keys` are the functions of a sort or a report, each with the time of its set.
        Raises `NeedsScan` if `goal` is a total that no index declares.
        """
        if rt.effect_limit < READ or rt.redefined:
            return self._refuse("role")
        source, filters = _split_filters(source)
        if type(source) is not AllSet and type(source) is not IndexSet:
            return self._refuse("method")
        if isinstance(goal, tuple) and type(source) is IndexSet:
            return self._refuse("method")  # A sort reads a call as it is, and binds its filters.
        if source.at is None and rt.at != rt.base_at:
            return self._refuse("time")  # The functions would see another time than the index.
        at = rt.base_at if source.at is None else source.at
        reader = rt.context_for(source.author)
        place: tuple[Any, ...] = source.coll, type(source) is IndexSet and source.index, goal
        for one in filters:
            # The operands of all filters are evaluated together, at the time of `source`.
            if one.at is not source.at or not sees_index(rt, source, one.function, one.at):
                return self._refuse("function")
            place += (one.function.code,)
        for function, time in keys:
            if not sees_index(rt, source, function, time):
                return self._refuse("function")
        if (statement := self._known.get(place)) is None:
            statement = _statement(rt, source, filters, goal)
            if len(self._known) < STATEMENTS_MAX:
                self._known[place] = statement
        if (plan := statement.plan) is None:
            return self._refuse("condition")
        if plan.since_us and plan.since_us > (rt.view.snapshot_ts if at is None else at):
            return self._refuse("time")
        if plan.skippable and is_unrestricted(rt, reader, source.coll, at):
            for index in plan.skippable:
                if self.first_terms.of(rt, source.coll, at, index):
                    return self._refuse("condition")
        if type(goal) is Total and not plan.has_totals:
            raise totals.NeedsScan
        arguments = []
        if statement.operands:
            arguments = as_filter(rt, reader, at, _arguments, rt, statement, filters, source.coll)
        if arguments is None:
            return self._refuse("value")
        if plan.has_lists and prod(length_hint(one, 1) for one in arguments) > MERGED_LOOKUPS_MAX:
            return self._refuse("value")
        self._last = statement
        return Binding(plan, arguments, source, filters, reader, at)

    def bind_each(self, rt: Runtime, sets: Sequence[SetValue]) -> tuple[Binding, list[Any]] | None:
        """Return the binding of the first set for no goal, and the `arguments` of each set or None.

        The sets may differ only in the values that their filters capture, and in their terms.
        """
        if (first := self.bind(rt, sets[0], None)) is None:
            return None
        statement = self._last

        def arguments_of(source: Any) -> list[Any] | None:
            base, filters = _split_filters(source)
            return _arguments(rt, statement, filters, base.coll)

        rest = map(arguments_of, sets[1:]) if statement.operands else [[]] * (len(sets) - 1)
        return first, [first.arguments, *as_filter(rt, first.reader, first.at, list, rest)]

    def _refuse(self, cause: Unprepared) -> Binding | None:
        self.cause = cause
        return None


def _split_filters(source: Any) -> tuple[Any, tuple[WhereSet, ...]]:
    """Return the set below the last `FILTERS_MAX` filters, and those from the inside out."""
    filters: tuple[WhereSet, ...] = ()
    while type(source) is WhereSet and len(filters) < FILTERS_MAX:
        filters = source, *filters
        source = source.source
    return source, filters


def _statement(
    rt: Runtime, base: AllSet | IndexSet, filters: Sequence[WhereSet], goal: Goal
) -> _Statement:
    conjunctions = [conjunction_of(one.function.code) for one in filters]
    if (coll := rt.schema.collections.get(base.coll)) is None:
        return _Statement()
    for path in chain.from_iterable([one.others for one in conjunctions]):
        if goal is not None or path.parts in coll.indexed_paths or path.parts[-1:] in ((), ("id",)):
            return _Statement()
    plan = plan_for(rt, base, tuple([one.shape for one in conjunctions]), goal)
    operands = []
    for parameter in () if plan is None else plan.parameters:
        comparisons = conjunctions[parameter.filter].comparisons[parameter.position]
        for comparison in comparisons:
            for call in comparison.operand.calls:
                if not is_lookup(rt, filters[parameter.filter].function, call):
                    return _Statement()
        operands.append((parameter, comparisons))
    return _Statement(plan, operands)


def _arguments(
    rt: Runtime, statement: _Statement, filters: Sequence[WhereSet], coll: int
) -> list[Any] | None:
    """Return `Binding.arguments`, or None if a value needs another plan than its placeholder."""
    arguments = []
    for parameter, comparisons in statement.operands:
        function = filters[parameter.filter].function
        try:
            if parameter.relation == "is in":
                argument: Any = _listed_values(rt, function, comparisons, coll)
            else:
                operand = comparisons[0].operand
                value = evaluate_operand(rt, function, operand, operand.term)
                if parameter.relation == "equals":
                    argument = _equal_values(rt, value, coll, is_structural=False)
                elif type(value) is str:
                    return None  # Only some indexes serve a range of strings.
                else:
                    argument = range_of(parameter.path, parameter.relation, value)
        except QueryError:
            return None  # The function raises the error again if it is called.
        if not argument:
            return None
        arguments.append(argument)
    return arguments


def _listed_values(
    rt: Runtime, function: Lambda, comparisons: Sequence[Comparison], coll: int
) -> tuple[Value, ...]:
    """Return the distinct `_equal_values` of several equalities and lists, or ()."""
    found: list[Value] = []
    for one in comparisons:
        operand = evaluate_operand(rt, function, one.operand, one.operand.term)
        values = operand if one.relation == "is in" else [operand]
        if type(values) is not list or len(values) > MERGED_LOOKUPS_MAX:
            return ()
        rt.charge(len(values))
        for value in values:
            if not (equal := _equal_values(rt, value, coll, is_structural=one.relation == "is in")):
                return ()
            found += equal
    return tuple(members_of(found).values())


def _equal_values(rt: Runtime, value: Any, coll: int, *, is_structural: bool) -> tuple[Value, ...]:
    """Return the `stored_matches` of `value`, or () unless they are exactly the equal values."""
    kind = type(value)
    if kind is Doc:
        if not is_structural and value.name is None and not exists(rt, value):
            return ()  # A missing document also equals null.
    elif kind is str or kind is bytes:
        rt.charge(len(value) // STEP_BYTES)
    elif kind is Time and ("documents", coll) in rt.changed:
        return ()  # An index holds a pending `TransactionTime` as a time.
    return stored_matches(value)
