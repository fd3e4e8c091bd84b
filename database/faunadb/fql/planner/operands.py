"""Evaluation of the operands of conditions, and their translation into stored values.

An index matches terms by their encoding, and FQL has looser rules. `1 == 1.0`, so a number needs
two lookups. A reference to a missing document equals null, so neither can be looked up. `<`
compares strings by code unit, and an index sorts them by collation, so strings have no range. A
condition that cannot be translated exactly is left to the predicate.
"""

import math
from collections.abc import Sequence
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.executor.member_access import get_member, global_value, is_null, resolve_callee
from faunadb.fql.planner.choice import LOOKUPS_MAX, Between, Constraint, OneOf
from faunadb.fql.planner.conditions import Condition
from faunadb.fql.runtime.budget import STEP_BYTES
from faunadb.fql.runtime.calls import call_value
from faunadb.fql.runtime.documents import exists
from faunadb.fql.runtime.operators import OPERATORS
from faunadb.fql.runtime.state import READ, Collection, Doc, Lambda, Runtime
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
from faunadb.model.values import Date, Long, Ref, Time, Uuid, Value, replace_surrogates

_EXACT_DOUBLES_MAX = 2**53  # From here on, several integers equal the same Double.
_NUMBER_RANGE = (-math.inf, math.nan)  # NaN is the greatest number.
_RANGES: dict[type, tuple[Value, Value]] = {
    int: _NUMBER_RANGE,
    float: _NUMBER_RANGE,
    Time: (Time(-(2**63) * 10**9), Time((2**63 - 1) * 10**9)),
    Date: (Date(-(2**63)), Date(2**63 - 1)),
}


def operand_values(rt: Runtime, function: Lambda, condition: Condition, at: int | None) -> Any:
    """Return the values that a condition of `function` compares with, or None if that fails.

    `at` is the time of the predicate's set. The predicate raises any error again when it is called.
    """
    if not all(_is_lookup(rt, function, *names) for names in condition.lookups):
        return None
    saved, logged = (rt.at, rt.effect_limit, rt.hints), len(rt.log)
    rt.at, rt.effect_limit, rt.hints = rt.base_at if at is None else at, READ, None
    try:
        values = [_evaluate(rt, function, operand) for operand in condition.operands]
        if condition.relation == "is in":
            return values[0] if type(values[0]) is list else None
        if condition.relation == "equals":
            for value in values:
                if type(value) is Doc and not exists(rt, value):
                    return None
    except QueryError:
        return None
    finally:
        rt.at, rt.effect_limit, rt.hints = saved
        del rt.log[logged:]
    return values


def _is_lookup(rt: Runtime, function: Lambda, name: str, index: str) -> bool:
    """Return whether `name` is a collection in `function`, and has the `index` if it is set."""
    found = None if name in function.code.captures else global_value(rt, name)
    if type(found) is not Collection:
        return False
    return not index or rt.schema.collections[found.id].index(index) is not None


def _evaluate(rt: Runtime, function: Lambda, term: Term) -> Any:
    rt.charge(1)
    match term:
        case Constant(value):
            return value
        case Captured(slot, names):
            found = function.captured[slot]
            for name in names:
                found = get_member(rt, found, name)
            return found
        case ArrayOf(elements):
            return [_evaluate(rt, function, element) for element in elements]
        case Junction(_, alternatives):
            for alternative in alternatives:
                if not is_null(rt, found := _evaluate(rt, function, alternative)):
                    break
            return found
        case Operation(operator, left, right):
            operands = _evaluate(rt, function, left), _evaluate(rt, function, right)
            return OPERATORS[operator](rt, *operands)
        case MethodCall(name, receiver, arguments):
            callee = resolve_callee(rt, _evaluate(rt, function, receiver), name)
            return call_value(rt, callee, [_evaluate(rt, function, one) for one in arguments])
        case Opaque(node):
            text = f"() => ({unparse(node, placeholder_name)})"
            rt.charge(len(text) >> 2)
            code = rt.compiler.closure(text, function.code.captures, "*operand*")
            return rt.call(Lambda(code, function.captured), ())
    return None


def constraint_of(rt: Runtime, condition: Condition, values: Sequence[Any]) -> Constraint | None:
    """Return the constraint on stored values that `condition` implies, or None."""
    path, relation = condition.path, condition.relation
    if relation in ("above", "below"):
        bound = int(values[0]) if type(values[0]) is Long else values[0]
        if (ends := _RANGES.get(type(bound))) is None:
            return None
        low, high = (bound, ends[1]) if relation == "above" else (ends[0], bound)
        return Between(path, low, high)
    if len(values) > LOOKUPS_MAX:
        return None
    stored: dict[Any, Value] = {}
    for value in values:
        rt.charge(1 + len(value) // STEP_BYTES if type(value) in (str, bytes) else 1)
        matches = stored_matches(value, is_structural=relation != "equals")
        if not matches:
            return None
        for match in matches:
            stored[type(match), repr(match) if type(match) is float else match] = match
    return OneOf(path, tuple(stored.values()))


def stored_matches(value: Any, *, is_structural: bool) -> tuple[Value, ...]:
    """Return all stored values that equal `value`, or () if they cannot be listed.

    `is_structural` selects the equality of `includes` instead of that of `==`.
    """
    kind = type(value)
    if kind is str:
        return (value,) if value.isascii() or replace_surrogates(value) == value else ()
    if kind in (int, Long, float):
        return _equal_numbers(value, is_structural=is_structural)
    if kind is Doc:
        return (Ref(value.coll, value.id),) if value.name is None else ()
    return (value,) if kind in (bool, bytes, Time, Date, Uuid) else ()


def _equal_numbers(value: float, *, is_structural: bool) -> tuple[Value, ...]:
    if type(value) is not float:
        if is_structural and float(value) != value:
            return (int(value),)
    elif not abs(value) < _EXACT_DOUBLES_MAX:  # Also NaN, which has many encodings.
        return ()
    elif not value.is_integer() or (repr(value) == "-0.0" and not is_structural):
        return (value,)
    return (0, 0.0, -0.0) if is_structural and value == 0 else (int(value), float(value))


def intersection(one: Between, other: Between) -> Between:
    """Return a range within both ranges. If their types differ, no value is in both."""
    if _RANGES[type(one.low)] is not _RANGES[type(other.low)]:
        return one
    low: Any = max(one.low, other.low, key=_nan_last)
    return Between(one.path, low, min(one.high, other.high, key=_nan_last))


def _nan_last(value: Any) -> tuple[bool, Any]:
    return type(value) is float and math.isnan(value), value
