"""The sets that replace a scan, a call of an index or a search when they have a plan.

`Lookups` reads a single index as ordinary index sets, which is faster than a race.
"""

import heapq
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, groupby
from operator import itemgetter
from typing import Any

from faunadb.fql.executor.batches.operators import AtIds, Chain, Rows, open_set
from faunadb.fql.executor.scans import INDEX_ROW_STEPS, IndexScan
from faunadb.fql.executor.sets import (
    LOOKUP_STEPS,
    AllSet,
    Elements,
    IndexSet,
    WhereSet,
    charge_lookup,
    first_entry,
    read_time,
)
from faunadb.fql.lookups.fields import Fields
from faunadb.fql.lookups.operators import PlanOperators, in_any_order, is_plain
from faunadb.fql.lookups.reading import ById, Reading, Source
from faunadb.fql.planner.choice import Plan, Race, is_in_id_order
from faunadb.fql.planner.constraints import EVERYTHING, OneOf, members_of
from faunadb.fql.runtime.budget import READ_STEPS, ROW_STEPS
from faunadb.fql.runtime.documents import from_stored
from faunadb.fql.runtime.reading import Demand, Operator
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import SetValue
from faunadb.model.schema import Bound, IndexDefinition
from faunadb.model.values import Date, Ref, Time

DISTINCT_SEEKS_MAX = 4_000  # A seek costs as much as scanning tens of documents.
# Two values of these types have the same index key only if they are the same. 1 and 1.0 are not.
_EXACT_KEYS = frozenset({str, bool, Time, Date, type(None)})
_EXACT_TERMS = _EXACT_KEYS | {int, Ref}  # Unlike a sort key, the hash of a term has its type.
_second = itemgetter(1)


def with_filters(source: SetValue, filters: Sequence[WhereSet]) -> SetValue:
    """Return `source` with the functions of `filters`, which are listed from the inside out."""
    for one in filters:
        source = WhereSet(source, one.function, one.at, one.size)
    return source


def lookups_of(scan: AllSet, plan: Plan | None) -> Lookups | None:
    """Return the lookups of `plan` in place of `scan`, or None if a call could not make them."""
    if plan is None or not is_plain(plan) or scan.lower is not None or scan.upper is not None:
        return None
    if plan.has_string_range or any(None in one.members.values() for one in plan.terms):
        return None
    ranges = [(one.terms, one.lower, one.upper) for one in plan.lookups()]
    return Lookups(scan, plan.index, ranges, is_in_id_order(plan), plan.may_repeat, plan)


def _index_set(
    scan: AllSet,
    index: IndexDefinition,
    terms: tuple[Any, ...],
    lower: Bound | None = None,
    upper: Bound | None = None,
) -> IndexSet:
    """Return one lookup as a set with the direction, the time and the privileges of `scan`."""
    return IndexSet(
        scan.coll, index.name, terms, lower, upper, scan.backward, scan.at, scan.size, scan.author,
        None, index,
    )  # fmt: skip


def _plan_key(plan: Plan | None) -> tuple[Any, ...] | None:
    """Return the paths and values that a plan looks up, or None unless it uses only equalities."""
    used = () if plan is None else plan.used
    key = [(one.path, *one.members) for one in used if type(one) is OneOf and not one.patterns]
    return tuple(key) if len(key) == len(used) else None


@dataclass(slots=True)
class Planned(SetValue):
    """The documents that `choice` finds. `start` returns their reading after a position."""

    start: Callable[[Any], Reading]
    choice: Race
    with_base: bool

    def elements(self, rt: Runtime, after: Any) -> Elements:  # noqa: ARG002 - `start` has it
        return self.start(after).elements(self.choice, with_base=self.with_base)

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        return PlanOperators(rt, self.start, after, self.choice, demand).in_its_order(
            with_base=self.with_base
        )


@dataclass(slots=True)
class Lookups(SetValue):
    """The documents of `scan` that lookups in `index` find. Its reader may read all of them.

    `ranges` has the terms of each lookup, and optionally its lower and its upper bound. Unless
    `is_in_id_order`, `elements` has no useful order and cannot resume. `may_repeat` means that
    several lookups can find the same document. Without a `plan`, they have only terms.
    """

    scan: AllSet
    index: IndexDefinition
    ranges: Sequence[tuple[Any, ...]]
    is_in_id_order: bool
    may_repeat: bool = False
    plan: Plan | None = None

    @property
    def sets(self) -> list[IndexSet]:
        return [_index_set(self.scan, self.index, *one) for one in self.ranges]

    def first_element(self, rt: Runtime) -> tuple[Any, Any] | None:
        scan = self.scan
        index = self.index
        has_bounds = index.values and len(self.ranges[0]) > 1
        if has_bounds or scan.backward or rt.in_predicate:
            return SetValue.first_element(self, rt)
        at = read_time(rt, scan.at)
        charge = partial(rt.charge, ROW_STEPS) if index.values else None
        first = None
        for one in self.ranges:
            terms = one[0]
            charge_lookup(rt, terms)
            rows = rt.view.index_rows(index, scan.coll, terms, at=at, charge=charge)
            entry = first_entry(rt, scan, index, rows)
            if entry is not None and (first is None or entry[0] < first[0][0]):
                first = entry, terms
        if first is None:
            return None
        entry, terms = first
        found = IndexScan(rt, rt.context_for(scan.author), scan.coll, at, index, terms)
        rt.charge(INDEX_ROW_STEPS)
        rt.charge_bytes_read()
        return found.document(rt, *entry, scan.at), entry[0]

    def elements(self, rt: Runtime, after: Any) -> Elements:
        return self._merged(rt, self.sets, after)

    def _merged(self, rt: Runtime, sets: Sequence[IndexSet], after: Any) -> Elements:
        streams = [map(_with_id, part.elements(rt, _resume(part, after))) for part in sets]
        if len(streams) == 1:
            return streams[0]
        if not self.is_in_id_order:
            return chain(*streams)
        merged = heapq.merge(*streams, key=_second, reverse=self.scan.backward)
        return _without_repeats(merged) if self.may_repeat else iter(merged)

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        if rt.in_predicate and demand is not Demand.COUNT:
            return None  # Predicates share the results of `elements`.
        sets = self.sets
        if not self.is_in_id_order or (demand is Demand.COUNT and not self.may_repeat):
            parts = (open_set(rt, replace(one, backward=False), None, demand) for one in sets)
            if demand is not Demand.COUNT or rt.in_predicate or self.may_repeat:
                return Chain(parts)
            return in_any_order(rt, Chain(parts), partial(self._described, rt))
        if len(sets) > 1:  # A number has two lookups, of which one is usually empty.
            sets = [one for one in sets if not one.is_empty(rt)]
        if len(sets) == 1:
            found = open_set(rt, sets[0], _resume(sets[0], after), demand)
            return AtIds(found)
        return Rows(self._merged(rt, sets, after))

    def _described(self, rt: Runtime) -> tuple[ById, Plan]:
        scan = self.scan
        coll = rt.schema.collections[scan.coll]
        fields = Fields(rt, coll, rt.context_for(scan.author), read_time(rt, scan.at))
        values = map(members_of, zip(*[one[0] for one in self.ranges], strict=True))
        plan = self.plan or Plan(self.index, tuple(map(OneOf, self.index.terms, values)))
        return ById(rt, Source(scan, fields, EVERYTHING), None), plan


@dataclass(slots=True)
class Candidates(SetValue):
    """The documents of `scan` that `choice` finds, with the order and the positions of `scan`.

    If `with_scan`, the scan takes part in the race, and other documents may be included. `lookups`
    are those of the only plan, or None. `is_unordered` means that they may be read in their own
    order, as for a count.
    """

    source: Source
    scan: AllSet
    choice: Race
    with_scan: bool
    lookups: Lookups | None = None
    is_unordered: bool = False

    def elements(self, rt: Runtime, after: Any) -> Elements:
        if self.lookups is not None and self.is_unordered and after is None:
            return self.lookups.elements(rt, None)
        if rt.in_predicate and rt.predicates and (key := _plan_key(self.choice.only_plan)):
            return iter(rt.predicates.elements(rt, self.scan, self._race, after, key))
        return self._race(rt, after)

    def _race(self, rt: Runtime, after: Any) -> Elements:
        return ById(rt, self.source, after).elements(self.choice, with_base=self.with_scan)

    def operator(self, rt: Runtime, after: Any, demand: Demand) -> Operator | None:
        if rt.in_predicate:
            return None  # Predicates share the results of `elements`.
        operators = PlanOperators(rt, partial(ById, rt, self.source), after, self.choice, demand)
        is_unordered = self.is_unordered and after is None
        return operators.by_id(with_scan=self.with_scan, is_unordered=is_unordered)


def first_index(rt: Runtime, planned: SetValue) -> IndexDefinition | None:
    """Return the index that a planned set prefers, or None if it scans or unites several plans."""
    while type(planned) is WhereSet:
        planned = planned.source
    if isinstance(planned, Candidates | Planned):
        preferred = planned.choice.options[0]
        return preferred.index if isinstance(preferred, Plan) else None
    if type(planned) is IndexSet:
        return planned.definition(rt)
    return planned.index if type(planned) is Lookups else None


def _resume(part: IndexSet, after: int | None) -> Any:
    """Return the position of a document in a lookup that is in ID order."""
    return None if after is None else [part.lower.values if part.lower else (), after]


def leading_values(rt: Runtime, parts: Iterable[IndexSet]) -> list[Any] | None:
    """Return the first covered values of `parts`, by seeking past each one that is found.

    Return None if there are many, or if one could share its index key with another value.
    """
    found: list[Any] = []
    for part in parts:
        rest = replace(part, backward=False)
        while (entry := next(rest.elements(rt, None), None)) is not None:
            value = entry[1][0][0]
            if type(value) not in _EXACT_KEYS or len(found) == DISTINCT_SEEKS_MAX:
                return None
            found.append(value)
            rest = replace(rest, lower=Bound((value,), exclusive=True))
    return found


def term_values(
    rt: Runtime, scan: AllSet, fields: Fields, index: IndexDefinition
) -> list[Any] | None:
    """Return the values of the first term of `index`, which is a stored field of the top level.

    A key has only the hash of a term, so one document is read for each. Return None if there are
    many terms, or if one could equal another term.
    """
    coll = fields.coll.id
    (name,) = index.terms[0].parts
    probe = rt.view.probe(index, coll, at=None, charge=partial(rt.charge, ROW_STEPS))
    ids = []
    for doc_id in rt.report("index", scan, index, probe.representatives()):
        rt.charge(LOOKUP_STEPS + READ_STEPS)  # The entry is not decoded.
        ids.append(doc_id)
        if len(ids) > DISTINCT_SEEKS_MAX:
            return None
    rt.reads += len(ids)
    found = []
    for documents in rt.view.documents(coll, at=None).fetch(sorted(ids)):
        rt.charge_bytes_read()
        found += [document.data.get(str(name)) for document in documents]
    if len(found) < len(ids) or not _EXACT_TERMS.issuperset(map(type, found)):
        return None
    return [from_stored(one, rt, scan.at) if type(one) is Ref else one for one in found]


def _with_id(element: tuple[Any, Any]) -> tuple[Any, int]:
    return element[0], element[0].id


def _without_repeats(elements: Iterable[tuple[Any, Any]]) -> Elements:
    """Drop each element that has the same position as the one before it."""
    return (next(same) for _, same in groupby(elements, _second))
