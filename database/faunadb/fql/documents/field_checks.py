"""Field types compiled to functions that recognize valid values.

A write plan holds one check for each field. A check can only accept a value. Any other value goes
to `type_errors.find_mismatches`, which decides and explains.

Invariants: a check that accepts a value returns the steps that `find_mismatches` would charge.
"""

from collections.abc import Callable
from typing import Any

from faunadb.fql.documents.type_errors import collection_id, union_variants, wildcard_of
from faunadb.fql.syntax.nodes import Type, TypeApplication, TypeLiteral, TypeName, TypeObject
from faunadb.model.field_types import SCALARS
from faunadb.model.schema import Schema
from faunadb.model.values import Fields, Ref

Check = Callable[[Any], int]  # Returns the steps for a valid value, and 0 if it is not known to be.
VARIANTS_MAX = 8  # Steps are charged after a check, so its work for each value must be bounded.
ABSENT_FIELDS_MAX = 2  # For each field that a nested object has, for the same reason.


def compile_check(expected: Type, schema: Schema) -> Check:
    """Return the check for scalars, literals, references, and their arrays, objects and unions."""
    if (single := _single_step_check(expected, schema)) is not None:
        return single
    if variants := union_variants(expected):
        return _union_check(variants[:VARIANTS_MAX], schema)
    match expected:
        case TypeApplication(name="Array", arguments=(element,)):
            return _array_check(compile_check(element, schema))
        case TypeObject():
            return _object_check(expected, schema)
    return SCALARS["Never"]


def run_checks(
    checks: dict[str, Check], wildcard: Check | None, fields: Fields
) -> tuple[int, list[str]]:
    """Return the steps for the fields that a check accepts, and the names of the others."""
    total = 0
    undecided = []
    for name in {**fields, **checks}:
        check = checks.get(name, wildcard)
        if check is not None and (steps := check(fields.get(name))):
            total += steps
        else:
            undecided.append(name)
    return total, undecided


def _single_step_check(expected: Type, schema: Schema) -> Check | None:
    """Return the check of a type that takes one step to accept or reject, and otherwise None."""
    match expected:
        case TypeName(name=name) if name in SCALARS:
            return SCALARS[name]
        case TypeName(name=name):
            coll = collection_id(schema, name)
            return lambda value: type(value) is Ref and value.coll == coll
        case TypeLiteral(value=literal):
            return lambda value: type(value) is type(literal) and value == literal
    return None


def _union_check(variants: tuple[Type, ...], schema: Schema) -> Check:
    checks = []
    for variant in variants:
        checks.append(compile_check(variant, schema))
        if _single_step_check(variant, schema) is None:
            break  # The steps for rejecting this variant are not known.

    def check(value: Any) -> int:
        for spent, check_variant in enumerate(checks, 1):
            if steps := check_variant(value):
                return spent + steps
        return 0

    return check


def _object_check(expected: TypeObject, schema: Schema) -> Check:
    checks = {field.key: compile_check(field.type, schema) for field in expected.fields}
    others = wildcard_of(expected)
    wildcard = None if others is None else compile_check(others, schema)

    def check(value: Any) -> int:
        if type(value) is not dict or len(checks) > (1 + ABSENT_FIELDS_MAX) * len(value):
            return 0
        steps, undecided = run_checks(checks, wildcard, value)
        return 0 if undecided else 1 + steps

    return check


def _array_check(check_element: Check) -> Check:
    def check(value: Any) -> int:
        if type(value) is not list:
            return 0
        steps = [*map(check_element, value)]
        return 1 + sum(steps) if all(steps) else 0

    return check
