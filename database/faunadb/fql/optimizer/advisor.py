"""The hints that result from planning a read. `executor/hints.py` collects them.

Invariants: the advisor works on outlines (`outlines.py`), so it changes no plan and no read count.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from faunadb.fql.executor.hints import SCAN_METHODS, reads_database
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.executor.sets import AllSet, IndexSet, WhereSet
from faunadb.fql.lookups.fields import Fields
from faunadb.fql.lookups.reading import Source
from faunadb.fql.optimizer import totals
from faunadb.fql.optimizer.operands import filter_formulas, role_formula
from faunadb.fql.optimizer.outlines import OutlineFields, Outliner, joined
from faunadb.fql.optimizer.prepared.binding import FILTERS_MAX
from faunadb.fql.planner.advice import field_list, missing_index
from faunadb.fql.planner.choice import BY_ID, Race
from faunadb.fql.planner.constraints import EVERYTHING, Constraint, Formula, OneOf
from faunadb.fql.runtime.authorization import read_grant
from faunadb.fql.runtime.interfaces import HintCollector
from faunadb.fql.runtime.reading import Report
from faunadb.fql.runtime.stack_traces import Site
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Lambda, SetValue
from faunadb.fql.wire.plans import Unprepared, index_name
from faunadb.model.schema import IndexDefinition
from faunadb.text import MESSAGE

Base = AllSet | IndexSet | SearchSet
_OTHER_FORM = (
    "The aggregates of {index} can answer this report in another form. Replace a range with a list "
    "of values, as in `days.includes(e.day)`. Group by one term, and then combine those groups."
)


def report_late_filter(hints: HintCollector, source: SetValue) -> None:
    """Record the cause of a read whose `where` follows another method."""
    if isinstance(source, WhereSet):
        inner = source.source
        for _ in range(FILTERS_MAX):
            inner = inner.source if type(inner) is WhereSet else inner
        if not isinstance(inner, Base | WhereSet) and reads_database(inner):
            cause = "`where` follows a method such as `map` or `order`"
            _report_filter(hints, source, cause)


def report_scan(
    rt: Runtime, hints: HintCollector, scan: AllSet, cause: str, functions: Sequence[Any]
) -> None:
    """Record why `scan` may be read in full, at the call that received `functions`."""
    coll = rt.schema.collections.get(scan.coll)
    if coll is not None:
        hints.on_scan(scan, coll.name, cause, _site(hints, functions))


def _report_filter(hints: HintCollector, one: WhereSet, cause: str) -> None:
    if type(one.function) is Lambda:
        hints.on_filter(one.function, cause, _site(hints, [one.function]))


def _site(hints: HintCollector, functions: Sequence[Any]) -> Site:
    """Return the call that received the first of `functions`, or else the whole query."""
    site = functions[0].code.site if functions and type(functions[0]) is Lambda else None
    return site or hints.site


class Advisor:
    """The hints for one read of `base` and `filters`, which are listed from the inside out."""

    __slots__ = ("_base", "_fields", "_filters", "_functions", "_hints", "_rt")

    def __init__(
        self,
        rt: Runtime,
        hints: HintCollector,
        base: Base,
        filters: Sequence[WhereSet],
        fields: Fields,
    ) -> None:
        self._rt = rt
        self._hints = hints
        self._base = base
        self._filters = filters
        self._functions = [one.function for one in filters]
        self._fields = OutlineFields(rt, fields.coll, fields.reader, fields.at)
        if not self._fields.is_free:
            rt.on_admin_data()  # The plan and the hints describe the predicates of a role.

    def outline(self) -> Formula:
        """Return the outline of the filters."""
        return joined(filter_formulas(self._rt, self._base, self._filters, self._fields, Outliner))

    def on_choice(
        self, role: Formula, formula: Formula, choice: Race, *, is_confined: bool
    ) -> None:
        """Add the hints for a read in ID order that uses indexes."""
        self.on_index_chosen()
        self._report_scan("its conditions match many documents", self._functions)
        used = {one.path for plan in choice.plans() for one in plan.used}
        unused = [one.path.parts for one in formula.constraints if one.path not in used]
        if is_confined and used and any(one in self._fields.coll.indexed_paths for one in unused):
            self.suggest(role, self.outline().constraints, (), self._functions)

    def on_scan(self, role: Formula) -> None:
        """Add the hints for a read in ID order that no index serves."""
        fields = self._fields
        functions = self._functions
        if not (role.is_open and role.is_exact):
            cause = f"No index serves the caller's read predicates on {fields.coll.name}."
            self._hints.on_any_scan(cause, _site(self._hints, functions))
        if functions:
            formula = self.outline()
            self.suggest(EVERYTHING, formula.constraints, (), functions)
            cause = fields.cause or "its condition names no field"
            if not formula.is_open:
                cause = f"no complete index serves its conditions on {field_list(formula, ', ')}"
            self._report_scan(cause, functions)

    def on_unprepared(self, cause: Unprepared, indexes: Iterable[IndexDefinition | None]) -> None:
        """Record for `stats.plans` why `indexes` were chosen with the values. None is a scan."""
        rt = self._rt
        if rt.unprepared is not None:
            for index in indexes:
                name = "" if index is BY_ID else index_name(index)
                rt.unprepared.setdefault((self._fields.coll.name, name), cause)

    def on_call(self, index: IndexDefinition) -> None:
        """Record that the filters follow a call of `index`."""
        self._report_filters(f"`where` filters the results of the index {index.name}")

    def on_search_without_terms(self, index: IndexDefinition) -> None:
        cause = f"Neither `where` nor a role gives the terms of the index {index.name}."
        self._hints.on_any_scan(cause, self._hints.site)

    def on_sort(self, cause: str, keys: Sequence[Any]) -> None:
        """Record why a whole collection is sorted in memory by the functions `keys`."""
        if not self._filters:
            self._report_scan(cause, keys)

    def on_index_chosen(self) -> None:
        """Withdraw the hint that the filters can cause a scan."""
        if self._filters:
            function = self._functions[0]
            site = function.code.site if type(function) is Lambda else None
            self._hints.on_index_chosen(self._rt, SCAN_METHODS, site)
            self._report_filters("no index serves all of its conditions")

    def on_totals_chosen(self, source: SetValue, report: Report) -> None:
        """Withdraw the hints for `report` on `source`, which totals have answered."""
        self.on_index_chosen()
        self._hints.on_totals_chosen(self._rt, source, report.method)

    def on_report_scanned(self, report: Report, cause: str) -> None:
        """Add the hint for a report that was scanned. `cause` is why its totals were not used."""
        question = None
        if not cause and self._fields.is_free:
            source = Source(self._base, self._fields, self.outline())
            question = totals.question_of(self._rt, source, report)
            found = totals.totals_for_another_form(self._rt, source, self._functions, report)
            if found and not question:
                self._hints.withdraw_missing_index(self._base)  # It would still read each document.
                cause = _OTHER_FORM.format(index=found.name)
        if question and (definition := totals.missing_aggregates(question)) is not None:
            name = self._fields.coll.name
            cause = f"This report can avoid its scan if collection {name} has `{definition}`."
        if cause:
            site = _site(self._hints, [*report.functions, *self._functions])
            self._hints.on_missing_aggregates(cause, site)

    def suggest(
        self,
        role: Formula,
        constraints: Sequence[Constraint],
        order: Sequence[Any],
        functions: Sequence[Any],
    ) -> None:
        """Add a hint with the indexes that are missing, at the call that received `functions`.

        Each alternative of `role` needs an index of its own.
        """
        coll = self._fields.coll
        if not (role.is_open and role.is_exact):
            role = self._role_outline()
        suits = self._fields.suits_new_index
        order = order if all(suits(one.path, is_term=False) for one in order) else ()
        missing = []
        for alternative in role.choices[0] if role.choices else [EVERYTHING]:
            wanted = (*role.constraints, *alternative.constraints, *constraints)
            self._rt.charge(len(wanted) + len(coll.indexes))
            usable = [one for one in wanted if suits(one.path, is_term=type(one) is OneOf)]
            missing.append(missing_index(coll.indexes, usable, order))
        if text := MESSAGE.join("; ", filter(None, dict.fromkeys(missing))):
            site = _site(self._hints, [*functions, *self._functions])
            self._hints.on_missing_index(self._base, coll.name, text, site)

    def _role_outline(self) -> Formula:
        rt = self._rt
        fields = self._fields
        grant = rt.run_as(fields.reader, read_grant, rt, fields.coll.id, fields.at)
        return role_formula(rt, grant, fields, Outliner)

    def _report_scan(self, cause: str, functions: Sequence[Any]) -> None:
        if isinstance(self._base, AllSet):
            report_scan(self._rt, self._hints, self._base, cause, functions)

    def _report_filters(self, cause: str) -> None:
        for one in self._filters:
            _report_filter(self._hints, one, cause)
