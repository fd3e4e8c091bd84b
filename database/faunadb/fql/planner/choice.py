"""The choice of the index lookups that are worth trying for a formula. This module is pure.

An index is suitable if the constraints fix its first terms. If they fix all of them, they may fix
its leading values too. The next value may have a range. If no index is suitable, a skip scan
supplies the first term: it looks up each one that the index has (`skipping.py`).

There are no statistics about the data, so only plans that cannot be the best are discarded. The
others take turns when they are read (`racing.py`).
"""

import math
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice, product
from typing import Any, NamedTuple, Protocol

from faunadb.fql.planner.constraints import (
    ID,
    AnyTerm,
    Between,
    Constraint,
    Formula,
    Missing,
    OneOf,
    all_of,
    intersected,
    members_of,
)
from faunadb.model.collation import StringKey
from faunadb.model.schema import (
    LEADING_TERMS_MAX,
    Bound,
    CollectionDefinition,
    IndexDefinition,
    IndexStatus,
    IndexValue,
    Path,
)
from faunadb.model.values import Date, Ref, Time, Uuid, Value

MERGED_LOOKUPS_MAX = 256  # The lookups that are open at once. More are read one after the other.
LOOKUPS_MAX = 100_000
OPTIONS_MAX = 8  # The plans that take turns.
BY_ID = IndexDefinition(  # It stands for reading documents by their IDs.
    0, "", (ID,), (), IndexStatus.COMPLETE, queryable=True, collation=0, unique=True
)
_SCALAR_TERMS = frozenset({str, int, float, bool, bytes, Time, Date, Uuid, Ref})
_UNLISTED = AnyTerm(ID, {0: 0})  # It stands for the first terms until they are needed.
_REFERENCES = Ref(0, 0), Ref(2**32 - 1, -1)  # The first and the last one in an index.
# It returns the first terms of an index, or None if a skip scan may not or should not read it.
Lister = Callable[[IndexDefinition], AnyTerm | None]


class Ordering(IndexValue, frozen=True):
    """A field to sort by. If `is_collated`, its strings sort by their `collationKey`."""

    is_collated: bool = False


class Lookup(NamedTuple):
    """The entries with `terms` between two bounds, whose values start with `prefix`.

    If `is_partial`, they are in no useful order: `terms` are only leading ones, end with a pattern,
    or are followed by a pattern among the values.
    """

    terms: tuple[Any, ...]
    prefix: tuple[Value, ...] = ()
    lower: Bound | None = None
    upper: Bound | None = None
    is_partial: bool = False


class Plan:
    """Lookups in `index`, one for each combination of the values in `terms` and in `prefix`.

    - `prefix` constrains the leading values of the index, and `range` the value after those.
    - `used` holds all of these constraints, except an `AnyTerm`.
    - `lookup_count` is an upper limit on the number of lookups.
    - `is_mergeable` means that there are lookups which are not partial, and that all can be open
      at once.
    """

    __slots__ = (
        "has_patterns", "has_string_range", "index", "is_mergeable", "lookup_count", "prefix",
        "range", "terms", "used",
    )  # fmt: skip

    def __init__(
        self,
        index: IndexDefinition,
        terms: tuple[OneOf, ...],
        prefix: tuple[OneOf, ...] = (),
        between: Between | None = None,
    ) -> None:
        self.index, self.terms, self.prefix, self.range = index, terms, prefix, between
        fixed = terms + prefix
        used = fixed[1:] if self.is_skip_scan else fixed
        self.used: tuple[Constraint, ...] = used if between is None else (*used, between)
        self.has_string_range = between is not None and type(between.low) is StringKey
        count = 1
        is_whole = len(terms) == len(index.terms)
        self.has_patterns = False
        for one in fixed:
            count *= len(one.members) + len(one.patterns)
            is_whole &= bool(one.members)
            self.has_patterns |= bool(one.patterns)
        self.lookup_count = count
        self.is_mergeable = is_whole and count <= MERGED_LOOKUPS_MAX

    @property
    def is_own(self) -> bool:
        """Whether it reads only index entries with values that a role takes from the caller."""
        return self.index is BY_ID or any(map(_is_own, self.used))

    @property
    def is_skip_scan(self) -> bool:
        return bool(self.terms) and type(self.terms[0]) is AnyTerm

    @property
    def may_repeat(self) -> bool:
        """Whether several of its lookups can find the same document."""
        return self.lookup_count > 1 and any(path.mva for path in self.index.terms)

    def lookups(self) -> Iterator[Lookup]:
        is_whole = len(self.terms) == len(self.index.terms)
        for number, one in enumerate(self.terms) if self.has_patterns else ():
            if one.patterns:
                for terms in product(*[each.members.values() for each in self.terms[:number]]):
                    yield from (Lookup((*terms, last), is_partial=True) for last in _distinct(one))
        for terms in product(*[one.members.values() for one in self.terms]):
            if not is_whole:
                yield Lookup(terms, is_partial=True)
            elif self.prefix or self.range:
                yield from self.in_values(terms)
            else:
                yield Lookup(terms)

    def in_values(self, terms: tuple[Value, ...]) -> Iterator[Lookup]:
        """Yield the lookups among the entries with `terms`, for a plan that constrains values."""
        columns = [_by_sort_key(one) for one in self.prefix]
        for number, one in enumerate(self.prefix):
            for prefix in product(*columns[:number]) if one.patterns else ():
                yield Lookup(terms, prefix, *self._bounds(prefix, *_REFERENCES), is_partial=True)
        for prefix in product(*columns):
            if self.range is None:
                yield Lookup(terms, prefix, Bound(prefix), Bound(prefix))
            else:
                yield Lookup(terms, prefix, *self._bounds(prefix, self.range.low, self.range.high))

    def _bounds(self, prefix: tuple[Value, ...], low: Value, high: Value) -> tuple[Bound, Bound]:
        first, last = (high, low) if self.index.values[len(prefix)].descending else (low, high)
        return Bound((*prefix, first)), Bound((*prefix, last))


class Union(NamedTuple):
    """The documents that any of `branches` finds."""

    branches: tuple[Race, ...]


class Race(NamedTuple):
    """Ways to read a set, each of which finds all of its documents. The preferred one is first."""

    options: tuple[Plan | Union, ...]

    def plans(self) -> Iterator[Plan]:
        for option in self.options:
            if isinstance(option, Plan):
                yield option
            else:
                for branch in option.branches:
                    yield from branch.plans()

    @property
    def only_plan(self) -> Plan | None:
        first = self.options[0]
        return first if len(self.options) == 1 and isinstance(first, Plan) else None

    @property
    def finds_one_document(self) -> bool:
        """Whether it finds at most one, so that no rival could be much cheaper."""
        plan = self.only_plan
        return self is EMPTY or (plan is not None and _finds_one_document(plan))


EMPTY = Race((Union(()),))


class Chooser(NamedTuple):
    """The `indexes` that can serve one read.

    `is_ordered` tests whether a plan yields the documents in the order that the read needs. With
    `is_confined`, every plan must be `is_own`. If `role` is set too, a plan may instead look up
    exact terms, unless one is another caller's value in a field of that role. With `allows_whole`,
    an ordered plan can read a whole index. `first_terms` allows skip scans.
    """

    indexes: Sequence[IndexDefinition]
    is_ordered: Callable[[Plan], bool]
    is_confined: bool = False
    allows_whole: bool = False
    role: Formula | None = None
    first_terms: Lister | None = None

    def confine(
        self, role: Formula, formula: Formula, given: Sequence[Constraint] = ()
    ) -> Race | None:
        """Return the caller's own lookups and their rivals, or None if the caller is not confined.

        `formula` includes `role`. The rivals are lookups of exact terms.
        """
        own = self._replace(is_confined=True).choose(formula, given)
        if own is None or own.finds_one_document or all(map(_is_own, formula.walk())):
            return own
        return self._replace(is_confined=True, role=role).choose(formula, given)

    def choose(self, formula: Formula, given: Sequence[Constraint] = ()) -> Race | None:
        """Return the ways to find the documents of `formula`, or None if no index narrows them.

        The constraints `given` also hold, but a plan that uses only those does not count.
        """
        constraints = intersected((*given, *formula.constraints)) if given else formula.constraints
        if constraints is None:
            return EMPTY
        paths = {one.path.parts for one in constraints}
        plans = [
            plan
            for index in (BY_ID, *self.indexes)
            if index.paths[0].parts in paths or (self.allows_whole and not index.terms)
            for plan in map(self._permitted, plans_for(index, constraints))
            if plan is not None and self._is_useful(plan, given)
        ]
        for plan in plans:
            if _finds_one_document(plan):
                return Race((plan,))
        first_terms = None if any(plan.used for plan in plans) else self.first_terms
        if first_terms is not None:
            plans += [
                plan
                for index in self.indexes
                if index.terms
                for plan in plans_for(index, constraints, _UNLISTED)
                if self._is_useful(plan, given)
            ]
        options: list[Plan | Union] = [*(self._best(plans) if first_terms or plans[1:] else plans)]
        for alternatives in formula.choices:
            nested = self._replace(allows_whole=False, first_terms=first_terms)
            branches = [nested.choose(one, constraints) for one in alternatives]
            if None not in branches:
                if not (found := tuple([one for one in branches if one and one is not EMPTY])):
                    return EMPTY
                options += found[0].options if len(found) == 1 else [Union(found)]
        return Race(tuple(options)) if options else None

    def _permitted(self, plan: Plan) -> Plan | None:
        """Return `plan`, or only its terms if the caller may not bound its values, or None."""
        if not self.is_confined or plan.is_own:
            return plan
        if self.role is None or not plan.terms:
            return None
        own = self.role.own_constraints()
        is_foreign = any(_is_foreign(term, own) for term in plan.terms)
        return None if is_foreign else Plan(plan.index, plan.terms)

    def _is_useful(self, plan: Plan, given: Sequence[Constraint]) -> bool:
        used = plan.used
        if plan.index.text is not None and (plan.has_patterns or not self.is_ordered(plan)):
            return False
        if not used:
            return self.allows_whole and self.is_ordered(plan)
        return any(one not in given for one in used)

    def _best(self, plans: Sequence[Plan]) -> list[Plan]:
        """Drop each plan that another one beats, by using its constraints and having its order."""
        rated = [(frozenset(plan.used), self.is_ordered(plan), plan) for plan in plans]
        rated.sort(key=lambda one: (len(one[0]), one[1], one[2].index.unique), reverse=True)
        kept: list[tuple[frozenset[Constraint], bool, Plan]] = []
        for used, is_ordered, plan in rated:
            is_beaten = any(used <= other and is_ordered <= order for other, order, _ in kept)
            if not is_beaten and len(kept) < OPTIONS_MAX and (listed := self._listed(plan)):
                kept.append((used, is_ordered, listed))
        return [plan for _, _, plan in kept]

    def _listed(self, plan: Plan) -> Plan | None:
        """Return `plan` with the first terms of a skip scan, or None if there are too many."""
        if self.first_terms is None or _UNLISTED not in plan.terms:
            return plan
        if (first := self.first_terms(plan.index)) is None:
            return None
        listed = Plan(plan.index, (first, *plan.terms[1:]), plan.prefix, plan.range)
        return listed if listed.lookup_count <= MERGED_LOOKUPS_MAX else None


def usable_indexes(coll: CollectionDefinition, ts: int) -> list[IndexDefinition]:
    """Return the indexes without text that are complete at the time `ts`."""
    return [
        index
        for index in coll.indexes
        if (index.queryable or index.unique) and not index.text and index.is_complete_at(ts)
    ]


def choose_for_count(chooser: Chooser, formula: Formula) -> Race | None:
    """Return the choice for a read that needs no order. It prefers one plan to a race."""
    choice = chooser.choose(formula)
    if choice is None or choice.only_plan:
        return choice
    other = chooser._replace(is_ordered=lambda plan: plan.is_mergeable).choose(formula)
    return other if other is not None and other.only_plan else choice


def plans_for(
    index: IndexDefinition, constraints: Sequence[Constraint], first: OneOf | None = None
) -> Iterator[Plan]:
    """Yield the plans for `index`. There are several if a term has several constraints.

    `first` replaces the constraints on the first term.
    """
    columns = []
    for number, path in enumerate(index.terms):
        found = _fixing(path, constraints) if number or first is None else [first]
        if number >= LEADING_TERMS_MAX:
            found = [one for one in found if not one.patterns]
        if not found:
            break
        columns.append(found)
    if (index.terms and not columns) or any(value.path.mva for value in index.values):
        return  # With such a value, a document would have several entries.
    for terms in islice(product(*columns), OPTIONS_MAX):
        count = len(terms)
        while count > 1 and _count(terms[:count]) > LOOKUPS_MAX:
            count -= 1
        if count == len(index.terms):
            yield with_values(
                index, terms, constraints, MERGED_LOOKUPS_MAX if terms else LOOKUPS_MAX
            )
        else:
            yield Plan(index, terms[: min(count, LEADING_TERMS_MAX)])


def with_values(
    index: IndexDefinition,
    terms: tuple[OneOf, ...],
    constraints: Sequence[Constraint],
    lookups_max: int,
) -> Plan:
    """Return the plan for all `terms` of `index`, with the constraints on its leading values."""
    prefix: tuple[OneOf, ...] = ()
    for value in index.values:
        if value.path.mva:
            break
        found = [one for one in _fixing(value.path, constraints) if _suits_a_value(one)]
        if found and _count(terms) * math.prod(
            len(_by_sort_key(one)) + bool(one.patterns) for one in (*prefix, found[0])
        ) <= max(lookups_max, _count(terms)):
            prefix += (found[0],)
            continue
        ranges = [one for one in constraints if type(one) is Between and one.path == value.path]
        if ranges and (type(ranges[0].low) is not StringKey or begins_with_string(prefix)):
            return Plan(index, terms, prefix, ranges[0])
        break
    return Plan(index, terms, prefix)


def begins_with_string(prefix: Sequence[OneOf]) -> bool:
    """Return whether a string that follows these leading values has a code unit copy."""
    return not prefix or all(type(value) is str for value in prefix[0].members.values())


def direction(values: Sequence[IndexValue], order: Sequence[IndexValue]) -> bool | None:
    """Return whether to read `values` backward to get `order`, or None if that does not give it."""
    if not order or len(values) < len(order):
        return None
    is_backward = values[0].descending != order[0].descending
    for value, wanted in zip(values, order, strict=False):
        if value.path != wanted.path or (value.descending != wanted.descending) != is_backward:
            return None
    return is_backward


class OrderColumns(dict[Plan, int | None]):
    """For each plan, the value of its index from which its lookups follow `order`, or None."""

    def __init__(self, order: Sequence[Ordering]) -> None:
        self.order = order

    def __missing__(self, plan: Plan) -> int | None:
        self[plan] = None
        for column in range(len(plan.prefix) + 1 if plan.is_mergeable else 0):
            if direction(plan.index.values[column:], self.order) is not None:
                self[plan] = column
        return self[plan]

    def is_ordered(self, plan: Plan) -> bool:
        return self[plan] is not None


def names_a_term(formula: Formula, index: IndexDefinition) -> bool:
    """Return whether `formula` constrains a term of `index` anywhere."""
    return any(one.path.parts == path.parts for one in formula.walk() for path in index.terms)


def has_order_of(index: IndexDefinition, plan: Plan) -> bool:
    """Return whether calls could make the lookups of `plan`, and have the order of `index`."""
    if plan.terms and all(None in one.members.values() for one in plan.terms):
        return False
    is_alike = plan.index.values == index.values and plan.index is not BY_ID
    return is_alike and plan.is_mergeable and not plan.prefix


def is_in_id_order(plan: Plan) -> bool:
    return len(plan.prefix) == len(plan.index.values) and plan.is_mergeable


def _fixing(path: Path, constraints: Sequence[Constraint]) -> list[OneOf]:
    """Return the constraints that fix `path`, a role's first. An `mva` path also holds a scalar."""
    found = [
        one
        for one in constraints
        if type(one) is OneOf and one.path.parts == path.parts and one.path.mva <= path.mva
    ]
    return found if len(found) < 2 else sorted(found, key=_is_own, reverse=True)


def _is_own(constraint: Constraint) -> bool:
    return type(constraint) is OneOf and constraint.is_own


def _is_foreign(term: OneOf, own: Sequence[OneOf]) -> bool:
    """Return whether `term` is in a field of `own`, and may have a value of another caller."""
    same = [one for one in own if one.path.parts == term.path.parts]
    is_listed = any(term.members.keys() <= one.members.keys() for one in same)
    return bool(same) and (bool(term.patterns) or not is_listed)


def _suits_a_value(constraint: OneOf) -> bool:
    return all(type(pattern) is Missing for pattern in constraint.patterns)


def _finds_one_document(plan: Plan) -> bool:
    """Return whether each of a few lookups finds at most one document. A number needs two."""
    if not plan.index.unique or len(plan.terms) < len(plan.index.terms) or plan.has_patterns:
        return False
    return all(len(one.members) <= 2 and None not in one.members.values() for one in plan.terms)


def _count(constraints: Sequence[OneOf]) -> int:
    return math.prod([len(one.members) + len(one.patterns) for one in constraints])


def _distinct(constraint: OneOf) -> list[Any]:
    """Return the patterns that have different key ranges."""
    patterns = constraint.patterns
    keys = [one if getattr(one, "kind", "") != "numeral" else "numeral" for one in patterns]
    return list(dict(zip(keys, patterns, strict=True)).values())


def _by_sort_key(constraint: OneOf) -> list[Value]:
    """Return one member for each sort key. An integer and a Double share one."""
    found = {
        (value, math.copysign(1, value)) if type(value) in (int, float) else key: value  # type: ignore[arg-type]
        for key, value in constraint.members.items()
    }
    return list(found.values())


# ---------------------------------------------------------------- calls of an index


def terms_of(
    coll: CollectionDefinition, index: IndexDefinition, terms: Sequence[Any], role: Formula
) -> list[OneOf]:
    """Return the terms of a call as constraints. One is own if an own one of `role` admits it.

    Computed fields are omitted, because an index that begins with one has no code unit copies.
    """
    own = role.own_constraints()
    return [
        OneOf(
            path,
            members_of([term]),
            is_own=any(one.path.parts == path.parts and one.admits(term) for one in own),
        )
        for path, term in zip(index.terms, terms, strict=False)
        if type(term) in _SCALAR_TERMS and path != ID
        if path.parts[0] not in coll.computed_field_names
    ]


def beyond(index: IndexDefinition, formula: Formula) -> Formula:
    """Return `formula` without the constraints that bounds on a call of `index` serve."""
    served = [value.path for value in index.values[:1] if not value.path.mva]
    rest = [one for one in formula.constraints if one.path not in served]
    return Formula(tuple(rest), formula.choices)


class IndexCall(Protocol):
    """A call of an index. See `IndexSet` for its fields."""

    @property
    def terms(self) -> Sequence[Value]: ...
    @property
    def lower(self) -> object: ...
    @property
    def upper(self) -> object: ...
    @property
    def backing(self) -> object: ...


def choose_for_call(
    call: IndexCall,
    index: IndexDefinition,
    given: Sequence[OneOf],
    *,
    indexes: Sequence[IndexDefinition],
    role: Formula,
    formula: Formula,
) -> tuple[Race | None, bool]:
    """Return the ways to read a call, or None for the call alone, and whether they are confined.

    `given` are its `terms_of`, and `formula` comes from its filters.
    """
    chooser = Chooser(indexes, partial(has_order_of, index))
    is_own = any(one.is_own for one in given)
    choice = None
    if is_own:
        choice = chooser._replace(is_confined=True, role=role).choose(formula, given)
    elif not role.is_open:
        choice = chooser.confine(role, all_of([role, formula]), given)
    is_confined = is_own or choice is not None
    if not is_confined:
        choice = chooser.choose(formula, given)
    if choice is None or choice.finds_one_document:
        return choice, is_confined
    if is_confined and not is_own and not _is_exact_lookup(call, index, role):
        return choice, True
    pairs = zip(index.terms, call.terms, strict=True)
    called = Plan(index, tuple([OneOf(path, {0: term}, is_own=is_own) for path, term in pairs]))
    return Race((called, *choice.options)), is_confined


def _is_exact_lookup(call: IndexCall, index: IndexDefinition, role: Formula) -> bool:
    """Return whether a call has terms, none in a field of `role`, and no bounds on its values.

    With `backing`, the bounds are the planner's, and `ByIndex` reads the index without them.
    """
    has_range = index.values and (call.lower or call.upper) and call.backing is None
    is_foreign = names_a_term(Formula(tuple(role.own_constraints())), index)
    return bool(index.terms) and not has_range and not is_foreign
