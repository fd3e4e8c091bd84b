"""The formulas of a `where` and of the caller's roles, which result from evaluating their operands.

An index matches terms by their encoding, and FQL has looser rules. `1 == 1.0`, so a number needs
two lookups, and zero a third for -0.0. A reference to a missing document equals null. An ID equals
a number and a string. A condition that cannot be translated is left to the predicate.
"""

import math
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.member_access import get_member, global_value, is_null, resolve_callee
from faunadb.fql.executor.sets import AllSet, WhereSet
from faunadb.fql.lookups.fields import Fields, sees_index
from faunadb.fql.optimizer.rewrites import is_listable
from faunadb.fql.planner.conditions import (
    AllOf,
    AnyOf,
    Call,
    Comparison,
    Condition,
    Guard,
    Operand,
    Relation,
    condition_of,
)
from faunadb.fql.planner.constraints import (
    EVERYTHING,
    ID,
    NOTHING,
    UNKNOWN,
    Between,
    Formula,
    Missing,
    OneOf,
    Pattern,
    all_of,
    any_of,
    members_of,
)
from faunadb.fql.runtime.authorization import Grant, as_predicate
from faunadb.fql.runtime.budget import STEP_BYTES
from faunadb.fql.runtime.calls import call_value
from faunadb.fql.runtime.comparison import as_id
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import exists, from_stored
from faunadb.fql.runtime.operators import OPERATORS
from faunadb.fql.runtime.state import READ, Runtime
from faunadb.fql.runtime.values import ELEMENTS_MAX, Collection, Doc, Id, Lambda, SetValue
from faunadb.fql.syntax.simple import (
    ArrayOf,
    Captured,
    Constant,
    Junction,
    MethodCall,
    Opaque,
    Operation,
    Term,
    placeholder_name,
)
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.collation import after_prefix, code_unit_key
from faunadb.model.schema import Path, TermPattern
from faunadb.model.values import (
    LONG_MAX,
    Date,
    Long,
    Ref,
    Time,
    Uuid,
    Value,
    equal_numbers,
    replace_surrogates,
)

LISTED_ELEMENTS_MAX = 1000  # Of a set in a filter. Reading a larger one in advance may be wasted.
_EXACT_DOUBLES_MAX = 2**53  # From here on, a Double is left to the predicate.
_NUMBER_RANGE = (-math.inf, math.nan)  # NaN is the greatest number.
_RANGES: dict[type, tuple[Value, Value]] = {
    int: _NUMBER_RANGE,
    float: _NUMBER_RANGE,
    str: (code_unit_key(""), after_prefix("")),
    Time: (Time(-(2**63) * 10**9), Time((2**63 - 1) * 10**9)),
    Date: (Date(-(2**63)), Date(2**63 - 1)),
}
_UNSUPPORTED = "an index cannot answer that form of condition"


class Resolver:
    """The translation of the conditions of `function`. `run` calls code as that function runs."""

    __slots__ = ("_fields", "_function", "_is_role", "_rt", "_run", "lists_sets")

    def __init__(
        self,
        rt: Runtime,
        function: Lambda,
        fields: Fields,
        run: Callable[..., Any],
        *,
        is_role: bool,
    ) -> None:
        self._rt = rt
        self._function = function
        self._fields = fields
        self._run = run
        self._is_role = is_role
        self.lists_sets = False  # of a filter; those of a role are always listed

    def formula(self, condition: Condition, *, has_guards: bool) -> Formula:
        """Translate `condition`. Guards are evaluated only where they can select an alternative."""
        if isinstance(condition, AllOf):
            return all_of([self.formula(part, has_guards=has_guards) for part in condition.parts])
        if isinstance(condition, AnyOf):
            return any_of(self.formula(part, has_guards=True) for part in condition.parts)
        if condition is None or not all(
            is_lookup(self._rt, self._function, call) for call in condition.operand.calls
        ):
            return self._fields.unusable(_UNSUPPORTED)
        try:
            if isinstance(condition, Guard):
                return self._guard(condition) if has_guards else UNKNOWN
            return self._comparison(condition)
        except QueryError as error:
            # The function raises the error again when it is called. For a role, that is a denial.
            return NOTHING if self._is_role and error.code != "stack_overflow" else UNKNOWN

    def _value(self, operand: Operand) -> Any:
        return self._run(self._evaluate, operand)

    def _evaluate(self, operand: Operand) -> Any:
        return evaluate_operand(self._rt, self._function, operand, operand.term)

    def _guard(self, guard: Guard) -> Formula:
        value = self._value(guard.operand)
        if value is guard.expected:
            return EVERYTHING
        return NOTHING if type(value) is bool or self._is_role else UNKNOWN

    def _comparison(self, comparison: Comparison) -> Formula:
        path = comparison.path
        relation = comparison.relation
        fields = self._fields
        is_equality = relation in ("equals", "is in")
        is_id = is_equality and path.parts in ((), ID.parts)
        parent = Path(path.parts[:-1])
        is_reference = is_equality and not is_id and path.parts[-1] == "id"
        is_reference = is_reference and fields.is_usable(parent)
        is_plain = not is_id and (not is_reference or path.parts in fields.coll.indexed_paths)
        # For a role, it is harmless that an index finds more elements than `includes` does.
        is_flat = self._is_role and len(path.parts) == 1
        is_plain = is_plain and fields.is_usable(Path(path.parts) if is_flat else path)
        if not (is_id or is_reference or is_plain):
            return UNKNOWN
        if relation in ("above", "below", "starts with"):
            return self._range(path, relation, self._value(comparison.operand))
        if relation == "is in":
            values = self._run(self._elements, comparison.operand)
        else:
            values = [self._value(comparison.operand)]
        if values is None:
            return fields.unusable(_UNSUPPORTED)
        self._rt.charge(len(values))
        is_own = self._is_role and not comparison.operand.is_literal
        if is_id:
            return self._ids(values, is_document=not path.parts)
        found = [self._references(parent, values, is_own=is_own)] if is_reference else []
        if is_plain:
            found.append(self._one_of(path, values, relation == "equals", is_own=is_own))
        return all_of(found)

    def _elements(self, operand: Operand) -> list[Any] | None:
        """Return the values that `operand.includes` finds, or None if they cannot be listed.

        A set must be read in the same `run` that created it, or it loses its privileges.
        """
        value = self._evaluate(operand)
        if isinstance(value, SetValue) and (
            self._is_role or (self.lists_sets and is_listable(self._rt, value))
        ):
            return self._listed(value)
        if self._is_role and value is None:
            return []
        return value if type(value) is list else None

    def _listed(self, source: SetValue) -> list[Any] | None:
        count_max = ELEMENTS_MAX if self._is_role else LISTED_ELEMENTS_MAX
        try:
            elements = [*islice(source.elements(self._rt, None), count_max + 1)]
        except QueryError:
            return None  # The predicate may find its value before the error.
        return [item for item, _ in elements] if len(elements) <= count_max else None

    def _range(self, path: Path, relation: Relation, value: Any) -> Formula:
        if type(value) is str:  # The key of a character can have six bytes.
            self._rt.charge(len(value) * (1 if value.isascii() else 6) // STEP_BYTES)
        if (between := range_of(path, relation, value)) is None:
            return self._fields.unusable(
                "a range must have a number, a string, a time or a date", path
            )
        return Formula((between,))

    def _ids(self, values: Sequence[Any], *, is_document: bool) -> Formula:
        if is_document:
            if any(type(value) is not Doc for value in values):
                return UNKNOWN
            ids = [value.id for value in values if value.coll == self._fields.coll.id]
        elif (listed := _ids_of(values)) is None:
            return UNKNOWN
        else:
            ids = listed
        return _formula(OneOf(ID, members_of(ids)), is_exact=False)

    def _references(self, path: Path, values: Sequence[Any], *, is_own: bool) -> Formula:
        """Return the formula for the field `path` of a condition such as `.path.id == value`."""
        if (ids := _ids_of(values)) is None:
            return self._fields.unusable("an ID must be compared with an ID or a string", path)
        patterns = [TermPattern("reference", one) for one in ids]
        return Formula((OneOf(path, {}, (*patterns, TermPattern("object")), is_own),))

    def _one_of(
        self, path: Path, values: Sequence[Any], is_loose: bool, *, is_own: bool
    ) -> Formula:
        """Return the formula for equality with one of `values`. `is_loose` selects that of `==`."""
        members: list[Value] = []
        patterns: list[Pattern] = []
        for value in values:
            kind = type(value)
            if kind is str or kind is bytes:
                self._rt.charge(len(value) // STEP_BYTES)
            if (
                path.mva
                and self._is_role
                and kind in (str, Id)
                and not self._fields.is_stored(path)
            ):
                return UNKNOWN  # It also matches a substring.
            if value is None and not path.mva:
                members.append(None)
                patterns += [Missing(self._is_missing)] if is_loose else []
            elif kind is Id:
                members += [str(value.value), *_equal_numbers(value.value)]
                patterns.append(TermPattern("numeral", value.value))
            elif matches := stored_matches(value):
                members += matches
                if kind is Doc and is_loose and not self._exists(value):
                    members.append(None)
            else:
                return self._fields.unusable("an index cannot look up that value", path)
        # An index holds a pending `TransactionTime` as a time, but it is not one in a query.
        is_pending = self._fields.is_written and Time in map(type, members)
        is_exact = not (patterns or is_pending or None in members)
        return _formula(
            OneOf(path, members_of(members), tuple(patterns), is_own), is_exact=is_exact
        )

    def _exists(self, doc: Doc) -> bool:
        rt = self._rt
        is_caller = doc.at is None and Ref(doc.coll, doc.id) == rt.caller.identity
        if self._is_role and is_caller and not (rt.writes or rt.past or rt.past_snapshot):
            return True  # The authentication has read it.
        try:
            return bool(self._run(exists, rt, doc))
        except QueryError:  # It is a hidden argument, so only a comparison with null fails.
            return False

    def _is_missing(self, ref: Ref) -> bool:
        """Return whether a reference in a document equals null. It may come from a hidden one."""
        rt = self._rt
        at = self._fields.at
        at = None if at == rt.base_at else at
        try:
            return not self._run(lambda: exists(rt, from_stored(ref, rt, at)))
        except QueryError:
            return True


def filter_formulas(
    rt: Runtime,
    base: Any,
    filters: Sequence[WhereSet],
    fields: Fields,
    kind: type[Resolver] = Resolver,
) -> list[Formula]:
    """Return the formula of each of the `filters` on the set `base`.

    A set is read in advance only for a single comparison on a whole collection, because the
    alternative is then a scan.
    """
    is_alone = type(base) is AllSet and len(filters) == 1

    def formula(one: WhereSet) -> Formula:
        if not sees_index(rt, base, one.function, one.at):
            return fields.unusable("its function is not a lambda, or has another time or role")
        run = partial(as_filter, rt, fields.reader, one.at)
        resolver = kind(rt, one.function, fields, run, is_role=False)
        condition = condition_of(one.function.code, is_role=False)
        resolver.lists_sets = is_alone and isinstance(condition, Comparison)
        return resolver.formula(condition, has_guards=False)

    return list(map(formula, filters))


def as_filter(
    rt: Runtime, reader: Context, at: int | None, action: Callable[..., Any], *args: Any
) -> Any:
    """Call `action` as a `where` function of a set with the time `at` runs, without a log."""
    saved = rt.context, rt.at, rt.effect_limit, rt.hints
    logged = len(rt.log)
    rt.context = reader
    rt.at = rt.base_at if at is None else at
    rt.effect_limit = READ
    rt.hints = None
    try:
        return action(*args)
    finally:
        rt.context, rt.at, rt.effect_limit, rt.hints = saved
        del rt.log[logged:]


def role_formula(
    rt: Runtime, grant: Grant, fields: Fields, kind: type[Resolver] = Resolver
) -> Formula:
    """Return a formula that admits every version for which a predicate of `grant` holds."""
    if grant.always:
        return EVERYTHING
    run = partial(as_predicate, rt)
    return any_of(
        kind(rt, Lambda(code, []), fields, run, is_role=True).formula(
            condition_of(code, is_role=True), has_guards=True
        )
        for code in grant.predicates
    )


def is_lookup(rt: Runtime, function: Lambda, call: Call) -> bool:
    """Return whether `call` names a collection, and one of its indexes if it has a method."""
    name, index = call
    found = None if name in function.code.captures else global_value(rt, name)
    if type(found) is not Collection:
        return False
    return not index or rt.schema.collections[found.id].index(index) is not None


def range_of(path: Path, relation: Relation, value: Any) -> Between | None:
    """Return the range of a comparison other than equality, or None if no index can serve it."""
    bound = int(value) if type(value) is Long else value
    ends = _RANGES.get(type(bound))
    if type(bound) is str:
        ends = ends if _is_storable(bound) else None
        bound = code_unit_key(bound)
    elif relation == "starts with":
        ends = None
    if ends is None:
        return None
    if relation == "starts with":
        return Between(path, bound, after_prefix(value))
    if ends is _NUMBER_RANGE and not bound:  # An index has -0.0 before the other zeros.
        bound = -0.0 if relation == "above" else 0
    return Between(path, bound, ends[1]) if relation == "above" else Between(path, ends[0], bound)


def _formula(constraint: OneOf, *, is_exact: bool) -> Formula:
    is_possible = constraint.members or constraint.patterns
    return Formula((constraint,), (), is_exact) if is_possible else NOTHING


def evaluate_operand(rt: Runtime, function: Lambda, operand: Operand, term: Term) -> Any:
    """Return the value of `term`, a part of `operand`."""
    rt.charge(1)
    if type(term) is Captured:  # This runs for each row, and `match` is several times slower.
        found = function.captured[term.slot]
        for name in term.names:
            found = get_member(rt, found, name)
        return found
    if type(term) is Constant:
        return term.value
    if type(term) is Opaque:
        source = operand.text if term is operand.term else unparse(term.node, placeholder_name)
        text = f"() => {{ {operand.lets}({source}) }}"
        rt.charge(len(text) >> 2)
        code = rt.compiler.closure(text, function.code.captures, "*operand*")
        return rt.call(Lambda(code, function.captured), ())
    part = partial(evaluate_operand, rt, function, operand)
    match term:
        case ArrayOf(elements):
            return [*map(part, elements)]
        case Junction(_, alternatives):
            for alternative in alternatives:
                if not is_null(rt, found := part(alternative)):
                    break
            return found
        case Operation(operator, left, right):
            return OPERATORS[operator](rt, part(left), part(right))
        case MethodCall(name, receiver, arguments):
            return call_value(rt, resolve_callee(rt, part(receiver), name), [*map(part, arguments)])
    raise AssertionError(f"{term} is not an operand")


def _ids_of(values: Sequence[Any]) -> list[int] | None:
    """Return the document IDs that may equal one of `values`, or None if others could too."""
    if not {Id, str, int, Long}.issuperset(map(type, values)):
        return None
    ids = [int(value) if type(value) in (int, Long) else as_id(value) for value in values]
    return [one for one in dict.fromkeys(ids) if one is not None and abs(one) <= LONG_MAX]


def _is_storable(text: str) -> bool:
    return text.isascii() or replace_surrogates(text) == text


def stored_matches(value: Any) -> tuple[Value, ...]:
    """Return the stored values other than null that equal `value`, or () if they are not known."""
    kind = type(value)
    if kind is Doc:
        return (Ref(value.coll, value.id),) if value.name is None else ()
    if kind is str:
        return (value,) if _is_storable(value) else ()
    if kind in (int, Long, float):
        return _equal_numbers(value)
    return (value,) if kind in (bool, bytes, Time, Date, Uuid) else ()


def _equal_numbers(value: float) -> tuple[Value, ...]:
    if type(value) is float and not abs(value) < _EXACT_DOUBLES_MAX:  # Also NaN.
        return ()
    return equal_numbers(value)
