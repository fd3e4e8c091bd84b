"""The conversion of a number to the equal one that a field type admits.

JavaScript sends 1.0 as 1, and `Math.round` returns a Double, so a writer cannot always choose.
"""

from itertools import repeat
from operator import is_

from faunadb.model.field_types import (
    SCALARS,
    AllOf,
    ArrayOf,
    CheckTime,
    FieldType,
    ObjectOf,
    OneOf,
    Scalar,
    TupleOf,
    admits,
)
from faunadb.model.values import Value

WHOLE_DOUBLE_MAX = 2**53  # A larger Double may be another integer that has been rounded.


def with_exact_numbers(
    field_type: FieldType, value: Value, check_time: CheckTime = lambda: None
) -> Value:
    """Return a stored value in which each number has the type for its place, if that is exact.

    The result is `value` itself if nothing is converted. It need not have the type.
    """
    if type(value) is int or type(value) is float:
        if admits(field_type, value, check_time):
            return value
        other = _other_kind(value)
        return other if other is not None and admits(field_type, other, check_time) else value
    check_time()
    match field_type, value:
        case ArrayOf(Scalar(name)), list() if all(map(SCALARS[name], value)):
            return value
        case ArrayOf(item), list():
            items = list(map(with_exact_numbers, repeat(item), value, repeat(check_time)))
            return value if all(map(is_, items, value)) else items
        case TupleOf(types), list() if len(types) == len(value):
            items = list(map(with_exact_numbers, types, value, repeat(check_time)))
            return value if all(map(is_, items, value)) else items
        case ObjectOf(fields, rest), dict():
            changed = {
                name: converted
                for name, item in value.items()
                if (member := fields.get(name, rest)) is not None
                if (converted := with_exact_numbers(member, item, check_time)) is not item
            }
            return value | changed if changed else value
        case OneOf(members) | AllOf(members), list() | dict():
            results = [with_exact_numbers(one, value, check_time) for one in members]
            if not all(map(is_, results, repeat(value))):
                fitting = (one for one in (value, *results) if admits(field_type, one, check_time))
                return next(fitting, value)
    return value


def _other_kind(number: float) -> float | None:
    """Return the Double that equals an integer, the integer that equals a Double, or None."""
    if isinstance(number, int):
        return float(number) if float(number) == number else None
    return int(number) if number.is_integer() and abs(number) <= WHOLE_DOUBLE_MAX else None
