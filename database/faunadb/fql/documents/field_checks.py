"""Field types compiled to functions that recognize valid values.

A write plan holds one check for each field. A check can only accept a value. Any other value goes
to `type_errors.find_mismatches`, which decides and explains.

Invariants: a check that accepts a value returns the steps that `find_mismatches` would charge.
"""

from collections.abc import Callable
from typing import Any

from faunadb.fql.documents.type_errors import union_variants
from faunadb.fql.syntax.nodes import Type, TypeApplication, TypeLiteral, TypeName
from faunadb.model.field_types import SCALARS

Check = Callable[[Any], int]  # Returns the steps for a valid value, and 0 if it is not known to be.
VARIANTS_MAX = 8  # Steps are charged after a check, so its work for each value must be bounded.


def compile_check(expected: Type) -> Check:
    """Return the check for scalars, literals, and arrays and unions of those."""
    if (single := _single_step_check(expected)) is not None:
        return single
    if variants := union_variants(expected):
        return _union_check(variants[:VARIANTS_MAX])
    match expected:
        case TypeApplication(name="Array", arguments=(element,)):
            return _array_check(compile_check(element))
    return SCALARS["Never"]


def _single_step_check(expected: Type) -> Check | None:
    """Return the check of a type that takes one step to accept or reject, and otherwise None."""
    match expected:
        case TypeName(name=name):
            return SCALARS.get(name)
        case TypeLiteral(value=literal):
            return lambda value: type(value) is type(literal) and value == literal
    return None


def _union_check(variants: tuple[Type, ...]) -> Check:
    checks = []
    for variant in variants:
        checks.append(compile_check(variant))
        if _single_step_check(variant) is None:
            break  # The steps for rejecting this variant are not known.

    def check(value: Any) -> int:
        for spent, check_variant in enumerate(checks, 1):
            if steps := check_variant(value):
                return spent + steps
        return 0

    return check


def _array_check(check_element: Check) -> Check:
    def check(value: Any) -> int:
        if type(value) is not list:
            return 0
        steps = [*map(check_element, value)]
        return 1 + sum(steps) if all(steps) else 0

    return check
