"""The selection of the indexes for a set, which replaces the set when it is read.

A filter narrows a read only if its function would see each document as the index does: at the same
time and with the same privileges. The read predicates of the caller's roles narrow it too.

A caller is confined if indexes find its documents by values that a role takes from the caller, such
as its identity. Its reads then use those lookups, even if it calls another index. Only a lookup of
exact terms may take turns with them, because the cost of a range or a search would let the caller
spell out hidden values. See safety rule 31 in `docs/internals/safety.md`.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from faunadb.fql.executor.hints import LARGE_SCAN_DOCUMENTS
from faunadb.fql.executor.scans import is_stored_field
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import (
    AllSet,
    FlatMapSet,
    IndexSet,
    MapSet,
    OrderSet,
    WhereSet,
    read_time,
)
from faunadb.fql.executor.sorting import BY_VALUE, as_tuples
from faunadb.fql.lookups.candidates import (
    Candidates,
    Planned,
    first_index,
    leading_values,
    lookups_of,
    term_values,
    with_filters,
)
from faunadb.fql.lookups.fields import Fields, sees_index
from faunadb.fql.lookups.merging import (
    BELOW_NULL,
    IndexRead,
    Merge,
    Part,
    SortKeys,
    concatenated,
    order_of,
    seek_value,
)
from faunadb.fql.lookups.reading import ByIndex, ByScore, BySortKey, Source
from faunadb.fql.optimizer import totals
from faunadb.fql.optimizer.advisor import Advisor, Base, report_late_filter, report_scan
from faunadb.fql.optimizer.groups import read_groups
from faunadb.fql.optimizer.memberships import membership_formula
from faunadb.fql.optimizer.operands import filter_formulas, role_formula
from faunadb.fql.optimizer.prepared.binding import FILTERS_MAX, Binding, Statements
from faunadb.fql.optimizer.prepared.plans import (
    ANY_ELEMENT,
    ANY_ORDER,
    COUNT,
    ID_ORDER,
    Goal,
    total_of,
)
from faunadb.fql.optimizer.rewrites import with_selector
from faunadb.fql.planner.choice import (
    BY_ID,
    EMPTY,
    MERGED_LOOKUPS_MAX,
    Chooser,
    Lister,
    OrderColumns,
    Ordering,
    Plan,
    Race,
    beyond,
    choose_for_call,
    choose_for_count,
    direction,
    is_in_id_order,
    names_a_term,
    terms_of,
    usable_indexes,
    with_values,
)
from faunadb.fql.planner.constraints import (
    EVERYTHING,
    ID,
    NOTHING,
    Constraint,
    Formula,
    OneOf,
    all_of,
    as_own,
)
from faunadb.fql.runtime.authorization import read_grant
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.interfaces import HintCollector
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.runtime.reading import Demand, Groups, Report
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import SetValue
from faunadb.fql.syntax.simple import FieldPath
from faunadb.fql.wire.plans import Unprepared
from faunadb.model.schema import Bound, IndexDefinition, Path, are_all_null

BOUND_MAX = 16  # The sets and the formulas of roles whose values a query keeps.
VALUES_ON_LOOP_MAX = 50_000  # A choice may visit each value for every index and alternative.


class IndexPlanner(Planner):
    """The planner of one query, which uses the indexes of user collections."""

    def __init__(self) -> None:
        self.statements = Statements()
        self._roles: dict[tuple[Any, ...], Formula] = {}
        # The replacement of each recent set, so that its operands are evaluated only once. An entry
        # keeps the objects of its key alive.
        self._bound: dict[tuple[Any, ...], tuple[SetValue, SetValue, Context]] = {}

    def filtered(self, rt: Runtime, source: SetValue, *, is_unordered: bool = False) -> SetValue:
        return self._replacement(rt, source, ANY_ORDER if is_unordered else ID_ORDER)

    def groups(
        self, rt: Runtime, sets: Sequence[SetValue], count: int, demand: Demand
    ) -> Groups | None:
        return read_groups(rt, self, sets, count, demand)

    def preferred_index(self, rt: Runtime, source: SetValue, goal: Goal) -> IndexDefinition | None:
        """Plan `source`, and return the index that its read would try first, if there is one."""
        if type(source) is OrderSet:
            if (merge := self.sorted(rt, source, None)) is None:
                return None
            source, goal = merge.parts[0].source, ID_ORDER
        # A call that a filter has narrowed is planned again when it is read.
        while type(source) is WhereSet:
            if (planned := self._replacement(rt, source, goal)) is source:
                break
            source = planned
        return first_index(rt, source)

    def has_element(self, rt: Runtime, source: SetValue) -> bool:
        if type(source) is WhereSet:
            source = self._replacement(rt, source, ANY_ELEMENT)
        return source.first_element(rt) is not None

    def _replacement(self, rt: Runtime, source: SetValue, goal: Goal) -> SetValue:
        key = id(source), id(rt.context), rt.epoch, rt.at, rt.base_at, rt.effect_limit
        known = self._bound.get(key)
        if known is not None and (known[0] is source or goal != ANY_ORDER):
            return known[0]
        binding = self.statements.bind(rt, source, goal) if type(source) is WhereSet else None
        if binding is not None and (planned := binding.as_set(rt)) is not None:
            is_in_order = goal == ID_ORDER
            if rt.hints is not None:
                _advisor_of(rt, rt.hints, binding).on_index_chosen()
        elif (selection := self._selection(rt, source, binding)) is not None:
            planned = selection.planned(is_unordered=goal == ANY_ORDER) or source
            is_in_order = planned is source or goal != ANY_ORDER
        else:
            if rt.hints is not None:
                report_late_filter(rt.hints, source)
            return source
        if is_in_order:
            if len(self._bound) == BOUND_MAX:
                self._bound.clear()
            self._bound[key] = planned, source, rt.context
        return planned

    def sorted(self, rt: Runtime, source: SetValue, after: Any) -> Merge | None:
        assert isinstance(source, OrderSet)
        (key, descending), *others = source.orderings or BY_VALUE
        inner = source.source
        mapper = None
        if key is None and not others and type(inner) is MapSet:  # As in `map(.a).order()`.
            mapper = inner.function
            source = OrderSet(inner.source, ((mapper, descending),), inner.at, source.size)
        start = () if after is None else as_tuples(after[1])
        if (merge := self._merge(rt, source, "order", start, after and after[2])) is not None:
            merge.mapper = mapper
        return merge

    def _merge(
        self, rt: Runtime, source: OrderSet, method: str, start: tuple[Any, ...], start_id: Any
    ) -> Merge | None:
        """Return the read of `source` from indexes for `method`, or None. See `in_order`."""
        order = tuple(order_of(source))
        logged = len(rt.log)
        parts = self._ordered_parts(rt, source, order, start, start_id) if order else None
        if parts is None:
            del rt.log[logged:]  # The sort calls the functions of `flatMap` again.
            if rt.hints is not None and not order and isinstance(source.source, AllSet):
                report_scan(
                    rt,
                    rt.hints,
                    source.source,
                    "it is not sorted by a field",
                    [source.orderings[0][0]] if source.orderings else [],
                )
            return None
        if rt.hints is not None:
            rt.hints.on_index_chosen(rt, (method,), source.orderings[0][0].code.site)
        if len(parts) > 1:
            rt.report("merge")
        return Merge(rt, order, source.orderings, source.at, parts)

    def _extreme(
        self, rt: Runtime, source: SetValue, report: Report, scan: Callable[[], Any]
    ) -> Any:
        """Return the result of `min` or `max`, which is the first value in an order except null."""
        inner, report = with_selector(source, report)
        (function,), is_max = report.functions, report.method == "max"
        ordered = OrderSet(inner, ((function, is_max),), report.at, inner.size)
        merge = self._merge(rt, ordered, report.method, (BELOW_NULL,) * is_max, None)
        if merge is None:
            return scan()
        if rt.hints is not None:
            rt.hints.on_totals_chosen(rt, source, report.method)
        return merge.first_value(function, scan)

    def distinct_values(self, rt: Runtime, source: SetValue) -> list[Any] | None:
        if type(source) is not MapSet or (selection := self._selection(rt, source.source)) is None:
            return None
        parts = selection.led_by(source.function, source.at)
        found = None if parts is None else leading_values(rt, parts)
        return selection.terms(source.function, source.at) if found is None else found

    def aggregated(
        self, rt: Runtime, source: SetValue, report: Report, scan: Callable[[], Any]
    ) -> Any:
        if report.method in ("min", "max"):
            return self._extreme(rt, source, report, scan)
        base: Any = source
        while type(base) in (WhereSet, MapSet, FlatMapSet):
            base = base.source
        coll = rt.schema.collections.get(base.coll) if isinstance(base, Base) else None
        if coll is None or not (coll.aggregates or rt.hints) or report.method == "percentile":
            return scan()
        cause = ""
        if coll.aggregates:
            goal = total_of(rt, base.coll, report)
            selectors = [] if goal is COUNT else [(one, report.at) for one in report.functions]
            index = None
            try:
                binding = self.statements.bind(rt, source, goal, selectors)
                index = binding.plan.index if binding else None
                if goal and binding and (total := binding.total(rt, goal)) is not None:
                    if rt.hints is not None:
                        _advisor_of(rt, rt.hints, binding).on_totals_chosen(source, report)
                    return totals.result_of(report.method, *total)
                asking = self._question(rt, source, report, binding)
                if asking and (index := totals.choose_totals(rt, asking[1][0])):
                    selection, questions = asking
                    if selection.advisor:
                        selection.advisor.on_unprepared(
                            selection.cause if goal else "method", [index]
                        )
                    found = totals.answer(rt, questions)
                    if selection.advisor:
                        selection.advisor.on_totals_chosen(source, report)
                    return found
            except totals.NeedsScan as error:
                if index is not None:
                    cause = f"The aggregates of {index.name} were not used, because {error}."
        reads = rt.reads
        found = scan()
        if rt.hints is not None and rt.reads - reads >= LARGE_SCAN_DOCUMENTS:
            source, report = with_selector(source, report)
            if (scanned := self._selection(rt, source)) is not None:
                scanned.advise_totals(report, cause)
        return found

    def _question(
        self, rt: Runtime, source: SetValue, report: Report, binding: Binding | None
    ) -> tuple[_Selection, list[totals.Question]] | None:
        source, report = with_selector(source, report)
        selection = self._selection(rt, source, binding)
        if selection is None or not (questions := selection.questions(report)):
            return None
        return selection, questions

    def _ordered_parts(
        self,
        rt: Runtime,
        source: OrderSet,
        order: tuple[Ordering, ...],
        start: tuple[Any, ...],
        start_id: Any,
    ) -> list[Part] | None:
        """Return the reads to merge, or None if there are many or one has no index in `order`."""
        parts = []
        count = 0
        keys = [(function, source.at) for function, _ in source.orderings]
        for inner, outer in concatenated(rt, source.source, ()):
            binding = self.statements.bind(rt, inner, order, keys)
            found = None
            if selection := self._selection(rt, inner, binding):
                found = selection.in_order(source, order, start, None if outer else start_id)
            if not found or (count := count + found[1]) > MERGED_LOOKUPS_MAX:
                return None
            parts.append(found[0]._replace(outer=outer) if outer else found[0])
        return parts

    def _selection(
        self, rt: Runtime, source: SetValue, binding: Binding | None = None
    ) -> _Selection | None:
        """Return `source` as filters on a user collection or an index, or None if it is not."""
        filters: list[WhereSet] = []
        while type(source) is WhereSet and len(filters) < FILTERS_MAX:
            filters.append(source)
            source = source.source
        if not isinstance(source, Base) or rt.effect_limit < READ or rt.redefined:
            return None
        if (coll := rt.schema.collections.get(source.coll)) is None:
            return None
        fields = Fields(rt, coll, rt.context_for(source.author), read_time(rt, source.at))
        selection = _Selection(rt, source, filters[::-1], fields, self.role_formula, binding)
        if fields.is_free:
            selection.first_terms = partial(self.statements.first_terms.of, rt, coll.id, fields.at)
        if binding is None and (filters or fields.is_free):
            selection.cause = self.statements.cause
        return selection

    def role_formula(self, rt: Runtime, fields: Fields, derive: Any = role_formula) -> Formula:
        """Return the formula of the reader's privilege, which is evaluated once between writes."""
        if fields.is_free:
            return EVERYTHING
        grant = rt.run_as(fields.reader, read_grant, rt, fields.coll.id, fields.at)
        key = id(grant), derive, fields.coll.id, fields.at, rt.base_at, rt.epoch
        if (found := self._roles.get(key)) is None:
            if len(self._roles) == BOUND_MAX:
                self._roles.clear()
            found = self._roles[key] = derive(rt, grant, fields)
        return found


def _advisor_of(rt: Runtime, hints: HintCollector, binding: Binding) -> Advisor:
    fields = Fields(rt, rt.schema.collections[binding.base.coll], binding.reader, binding.at)
    return Advisor(rt, hints, binding.base, binding.filters, fields)


class _Selection:
    """The documents of `base` that pass `filters`, which are listed from the inside out.

    If the read has a prepared plan, `binding` supplies its formula and its choice. `advisor` is
    None unless the query has hints. `cause` is why a choice would be made with the values.
    `first_terms` is None unless the reader may read the whole collection.
    """

    __slots__ = (
        "_base", "_binding", "_fields", "_filters", "_role", "_rt", "advisor", "cause",
        "first_terms",
    )  # fmt: skip

    def __init__(
        self,
        rt: Runtime,
        base: Base,
        filters: Sequence[WhereSet],
        fields: Fields,
        role: Callable[..., Formula],
        binding: Binding | None,
    ) -> None:
        self._rt = rt
        self._base = base
        self._filters = filters
        self._fields = fields
        self._role = role
        self._binding = binding
        self.first_terms: Lister | None = None
        self.cause: Unprepared = "condition" if fields.is_free else "role"
        self.advisor = None if rt.hints is None else Advisor(rt, rt.hints, base, filters, fields)

    def planned(self, *, is_unordered: bool) -> SetValue | None:
        """Return an equivalent set that reads less, or None."""
        base = self._base
        if isinstance(base, AllSet):
            return self._instead_of_scan(base, is_unordered=is_unordered)
        if (index := base.definition(self._rt)) is None:
            return None
        if self.advisor:
            self.advisor.on_call(index)
        if isinstance(base, SearchSet):
            return self._instead_of_search(base, index)
        if not self._filters:
            return self._instead_of_call(base, index, Source(base, self._fields, EVERYTHING))
        source = self._source()
        narrowed = self._narrowed(base, index, source.formula)
        return narrowed or self._instead_of_call(base, index, source)

    def _instead_of_scan(self, scan: AllSet, *, is_unordered: bool) -> SetValue | None:
        if scan.lower is not None and scan.lower == scan.upper:
            return None
        source = self._source()
        is_free = self._fields.is_free
        if is_unordered and is_free and self._binding is None:
            indexes = self._indexes_for(EVERYTHING, source.formula)
            chooser = Chooser(indexes, is_in_id_order, first_terms=self.first_terms)
            choice = choose_for_count(chooser, source.formula)
            is_confined = False
        else:
            choice, is_confined = self._choose(source, is_in_id_order)
        if self.advisor:
            self._report_choice(self.advisor, choice)
            role = self._role(self._rt, self._fields)
            if choice is None:
                self.advisor.on_scan(role)
            else:
                self.advisor.on_choice(role, source.formula, choice, is_confined=is_confined)
        if choice is None:
            return None
        plan = choice.only_plan
        if is_free and plan and plan.index is BY_ID and plan.lookup_count == 1:
            (doc_id,) = next(plan.lookups()).terms
            if scan.lower is None and scan.upper is None:
                return self._filtered(replace(scan, lower=doc_id, upper=doc_id))
        # A skip scan makes many lookups for its first document, which the scan may find sooner.
        is_raced = plan and plan.is_skip_scan and self._rt.may_read_ahead and not is_unordered
        found = lookups_of(scan, plan) if is_free and not is_raced else None
        source = self._confined(source) if is_confined else source
        raced = Candidates(source, scan, choice, not is_confined, found)
        raced.is_unordered = is_unordered and plan is not None and not plan.may_repeat
        if found is None:
            return raced if source.is_tested_exactly else self._filtered(raced)
        if (found.is_in_id_order or raced.is_unordered) and _is_exact(plan, source.formula):
            return found
        return self._filtered(found if found.is_in_id_order else raced)

    def _narrowed(
        self, call: IndexSet, index: IndexDefinition, formula: Formula
    ) -> SetValue | None:
        """Return the filters on a range of the index that is called."""
        if not index.values or call.lower or call.upper:
            return None
        plan = with_values(index, (), formula.constraints, 1)
        if plan.has_string_range:
            plan = Plan(index, (), plan.prefix)
        if not plan.used or plan.has_patterns:
            return None
        if self.advisor:
            self.advisor.on_unprepared("method", [index])
        lookup = next(plan.in_values(call.terms))
        call = self._for_bounds(call, index)
        return self._filtered(replace(call, lower=lookup.lower, upper=lookup.upper))

    def _for_bounds(self, call: IndexSet, index: IndexDefinition | None) -> IndexSet:
        """Return `call` in a form that remains an exact lookup when the planner adds bounds."""
        is_needed = not (self._fields.is_free or call.lower or call.upper)
        return replace(call, backing=index) if is_needed else call

    def _instead_of_call(
        self, call: IndexSet, index: IndexDefinition, source: Source
    ) -> SetValue | None:
        """Return the entries of a call with the help of other indexes, or None."""
        rt = self._rt
        fields = self._fields
        formula = beyond(index, source.formula)
        if fields.is_free and (formula.is_open or call.backing):
            return None
        if are_all_null(call.terms) or not index.is_complete_at(self._ts()):
            return None
        role = self._role(rt, fields)
        given = terms_of(fields.coll, index, call.terms, role)
        is_own = any(one.is_own for one in given)
        if formula.is_open and (is_own or role.is_open):
            return None
        choice, is_confined = choose_for_call(
            call, index, given, indexes=self._indexes_for(role, formula), role=role, formula=formula
        )
        if choice is None:
            return None
        if self.advisor:
            self.advisor.on_unprepared("method", [one.index for one in choice.plans()])
            if is_confined and not is_own and choice is not EMPTY:
                self.advisor.suggest(role, given, index.values, [])
        start = partial(ByIndex, rt, self._confined(source) if is_confined else source)
        return self._filtered(Planned(start, choice, with_base=False))

    def _instead_of_search(self, search: SearchSet, index: IndexDefinition) -> SetValue | None:
        if not index.is_complete_at(self._ts()) or are_all_null(search.terms or ()):
            return None
        source = self._source()
        role = self._role(self._rt, self._fields)
        if names_a_term(role, index):
            role = as_own(role)  # A prefix search would spell out the words of hidden documents.
        given = terms_of(self._fields.coll, index, search.terms or (), role)
        indexes = [index, *self._indexes()] if search.terms is None else self._indexes()
        chooser = Chooser(
            indexes, lambda plan: plan.index is index and plan.is_mergeable, is_confined=True
        )
        with_base = search.terms is not None
        if any(one.is_own for one in given):
            choice = chooser.choose(source.formula, given)
        else:
            formula = all_of([role, source.formula])
            choice = None if role.is_open else chooser.choose(formula, given)
            with_base = with_base and choice is None
            choice = choice or chooser._replace(is_confined=False).choose(formula, given)
        if choice is None:
            if search.terms is None and self.advisor:
                self.advisor.on_search_without_terms(index)
            return None
        if self.advisor:
            self.advisor.on_unprepared("method", [one.index for one in choice.plans()])
        start = partial(ByScore, self._rt, source, choice)
        return self._filtered(Planned(start, choice, with_base))

    def in_order(
        self, ordered: OrderSet, order: Sequence[Ordering], start: tuple[Any, ...], start_id: Any
    ) -> tuple[Part, int] | None:
        """Return a read of these documents in `order` and the number of its lookups, or None.

        It may omit the documents before the sort keys `start`, and before `start_id` among those.
        """
        rt = self._rt
        base = self._base
        fields = self._fields
        functions = [function for function, _ in ordered.orderings]
        if not all(sees_index(rt, base, function, ordered.at) for function in functions):
            return None
        if isinstance(base, SearchSet) or not all(fields.is_stored(one.path) for one in order):
            if self.advisor:
                self.advisor.on_sort(fields.cause, functions)
            return None
        if isinstance(base, IndexSet):
            index = base.definition(rt)
            if (backward := None if index is None else direction(index.values, order)) is None:
                return None
            call = replace(self._for_bounds(base, index) if start else base, backward=backward)
            return self._index_part(call, order, start, is_reversed=backward != base.backward), 1
        if base.lower is not None or base.upper is not None:
            return None
        if self._binding is not None and not fields.is_free:
            fields.is_free = self._binding.granted_lookups(rt) is not None
        source, columns = self._source(), OrderColumns(order)
        choice, is_confined = self._choose(source, columns.is_ordered, allows_whole=True)
        source = self._confined(source) if is_confined else source
        plans = [] if choice is None else [*filter(columns.is_ordered, choice.plans())]
        if choice is None or not plans:
            only = choice and choice.only_plan
            if self.advisor and choice is not EMPTY and not (only and only.index.unique):
                constraints = self.advisor.outline().constraints
                self.advisor.suggest(self._role(rt, fields), constraints, order, functions)
                self.advisor.on_sort("no complete index has its order", functions)
            return None
        if self.advisor:
            self._report_choice(self.advisor, choice)
            self.advisor.on_index_chosen()
        is_exact = fields.is_free and _is_exact(choice.only_plan, source.formula)
        found = Planned(
            lambda _: BySortKey(rt, source, columns, start, start_id), choice, with_base=False
        )
        count = min(sum(plan.lookup_count for plan in plans), MERGED_LOOKUPS_MAX)
        return Part(found if is_exact or source.is_tested_exactly else self._filtered(found)), count

    def _index_part(
        self,
        lookup: IndexSet,
        order: Sequence[Ordering],
        start: tuple[Any, ...],
        *,
        is_reversed: bool,
    ) -> Part:
        """Return the filters on a call of an index, from the sort keys `start` on."""
        keys = SortKeys(self._rt, order, is_written=self._fields.is_written)
        value = seek_value(start[0], order[0], by_code_unit=False) if start else ()
        bound = None
        if (lookup.upper if lookup.backward else lookup.lower) is None:  # Its range may not widen.
            if value and not keys.is_late(value[0]):
                bound = Bound(value)
            elif start == (BELOW_NULL,):
                bound = Bound((None,), exclusive=True)
        if bound is not None:
            lookup = (
                replace(lookup, upper=bound) if lookup.backward else replace(lookup, lower=bound)
            )
        return Part(self._filtered(lookup), IndexRead(keys, is_reversed))

    def led_by(self, function: Any, at: int | None) -> list[IndexSet] | None:
        """Return lookups of exactly these documents, whose first value `function` returns."""
        base = self._base
        fields = self._fields
        if fields.is_written or isinstance(base, SearchSet):
            return None
        if not sees_index(self._rt, base, function, at):
            return None
        term = function.code.term
        if not isinstance(term, FieldPath) or not fields.is_stored(Path(term.names)):
            return None
        if not self._role(self._rt, fields).is_open:
            return None
        order = [Ordering(Path(term.names))]
        if isinstance(base, IndexSet):
            index = None if self._filters else base.definition(self._rt)
            return None if index is None or direction(index.values, order) is None else [base]
        source = self._source()
        columns = OrderColumns(order)
        choice, _ = self._choose(source, lambda plan: columns[plan] == 0, allows_whole=True)
        plan = None if choice is None else choice.only_plan
        if plan is None or columns[plan] != 0 or not _is_exact(plan, source.formula):
            return None
        if self.advisor:
            self.advisor.on_unprepared("method", [plan.index])
            self.advisor.on_index_chosen()
        return found.sets if (found := lookups_of(base, plan)) else None

    def questions(self, report: Report) -> list[totals.Question]:
        """Return a report on these documents in the terms of totals, or [] if that fails."""
        if not self._suits_totals(report):
            return []
        question = totals.question_of(self._rt, self._source(), report)
        if question is None or self._fields.is_free:
            return [question] if question else []
        return totals.authorized(self._rt, question, partial(self._role_for, question.source))

    def advise_totals(self, report: Report, cause: str) -> None:
        """Add the hint for a report that has scanned. `cause` is why its totals were not used."""
        if self.advisor and self._suits_totals(report):
            self.advisor.on_report_scanned(report, cause)

    def _suits_totals(self, report: Report) -> bool:
        rt = self._rt
        rt.charge(len(report.aggregates))
        is_additive = all(kind in totals.KINDS for _, kind, _ in report.aggregates)
        if not is_additive or not (self._fields.is_free or self._fields.coll.aggregates):
            return False
        return all(sees_index(rt, self._base, one, report.at) for one in report.functions)

    def terms(self, function: Any, at: int | None) -> list[Any] | None:
        """Return the results of `function` for a whole collection, if they are an index's terms."""
        rt = self._rt
        base = self._base
        fields = self._fields
        if not isinstance(base, AllSet) or base.lower is not None or base.upper is not None:
            return None
        if self._filters or not fields.is_free or fields.is_written or fields.at is not None:
            return None
        term = function.code.term if sees_index(rt, base, function, at) else None
        if not isinstance(term, FieldPath) or len(term.names) != 1:
            return None
        if is_stored_field(rt, base.coll, term.names[0]):
            for index in self._indexes():
                is_unique = index.unique and len(index.terms) == 1  # A scan is faster then.
                if index.terms[:1] == (Path(term.names),) and not is_unique:
                    return term_values(rt, base, fields, index)
        return None

    # ------------------------------------------------------------ constraints and indexes

    def _source(self) -> Source:
        """Return the base with a formula that admits every document which passes the filters."""
        if self._binding is not None:
            return Source(self._base, self._fields, self._binding.formula())
        formulas = filter_formulas(self._rt, self._base, self._filters, self._fields)
        return Source(self._base, self._fields, all_of(formulas))

    def _choose(
        self, source: Source, is_ordered: Callable[[Plan], bool], *, allows_whole: bool = False
    ) -> tuple[Race | None, bool]:
        """Return the ways to read `source`, and whether the caller is confined to them."""
        if self._binding is not None and self._fields.is_free:
            return self._binding.choice(source.formula), False
        role = self._role_for(source)
        formula = source.formula
        if role.is_open and formula.is_open and not allows_whole:
            return None, False
        indexes = self._indexes_for(role, formula)
        chooser = Chooser(
            indexes, is_ordered, allows_whole=allows_whole, first_terms=self.first_terms
        )
        if not role.is_open:
            formula = all_of([role, formula])
            # Memberships do not confine, so they take turns with any index of the filters.
            confines = role is self._role(self._rt, self._fields)
            confines = confines or not self._is_indexed(source.formula.walk())
            if confines and (choice := chooser.confine(role, formula)) is not None:
                return choice, True
        return chooser.choose(formula), False

    def _report_choice(self, advisor: Advisor, choice: Race | None) -> None:
        """Record the result of `_choose` for `stats.plans`, unless it is that of the binding."""
        if self._binding is None or not self._fields.is_free:
            indexes = [None] if choice is None else [one.index for one in choice.plans()]
            advisor.on_unprepared(self.cause, indexes)

    def _confined(self, source: Source) -> Source:
        return source._replace(confinement=self._role(self._rt, self._fields))

    def _indexes_for(self, role: Formula, formula: Formula) -> list[IndexDefinition]:
        """Return `_indexes`, and charge for choosing among them for these formulas."""
        indexes = self._indexes()
        if formula.choices or role.choices:
            constraints = [*formula.walk(), *role.walk()]
            self._rt.charge(pairs := len(indexes) * len(constraints))
            values = sum([len(one.members) for one in constraints if type(one) is OneOf])
            if pairs * values > VALUES_ON_LOOP_MAX:
                self._rt.require_worker()
        return indexes

    def _role_for(self, source: Source) -> Formula:
        """Return the formula of the reader's privilege, with its memberships if they can help."""
        rt = self._rt
        fields = self._fields
        role = self._role(rt, fields)
        if role is EVERYTHING or role is NOTHING or not isinstance(source.base, AllSet):
            return role
        if self._is_indexed(filter(_is_specific, role.walk())):
            return role
        indexes = self._indexes_for(EVERYTHING, source.formula)
        choice = Chooser(indexes, is_in_id_order).choose(source.formula)
        if choice and (choice.finds_one_document or rt.writes):  # Each write repeats the work.
            return role
        found = self._role(rt, fields, membership_formula)
        is_narrower = found is NOTHING or any(map(_is_specific, found.walk()))
        return all_of([role, found]) if is_narrower else role

    def _is_indexed(self, constraints: Iterator[Constraint]) -> bool:
        indexed = self._fields.coll.indexed_paths
        return any(one.path == ID or one.path.parts in indexed for one in constraints)

    def _indexes(self) -> list[IndexDefinition]:
        """Return the indexes without text that are complete at the time of the read."""
        coll = self._fields.coll
        self._rt.charge(len(coll.indexes) * (1 + len(self._filters)))
        return usable_indexes(coll, self._ts())

    def _ts(self) -> int:
        return self._rt.view.snapshot_ts if self._fields.at is None else self._fields.at

    def _filtered(self, source: SetValue) -> SetValue:
        return with_filters(source, self._filters)


def _is_specific(one: Constraint) -> bool:
    """Return whether a constraint of a role names the caller's own values, or document IDs."""
    return type(one) is OneOf and (one.is_own or one.path == ID)


def _is_exact(plan: Plan | None, formula: Formula) -> bool:
    """Return whether the filters accept every document that `plan` finds."""
    if plan is None or not formula.is_exact or formula.choices:
        return False
    pairs = zip(plan.terms, plan.index.terms, strict=False)
    is_same_path = all(one.path == path for one, path in pairs)
    return is_same_path and all(one in plan.terms for one in formula.constraints)
