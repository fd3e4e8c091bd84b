"""Enforcement of a collection's field types, and evaluation of default values.

The fields of a collection are compiled once into a `WritePlan`. For a value that the plan does not
accept, `type_errors` finds the mismatches, and this module turns them into `constraint_failures`.

Note: a missing field is checked as null. Stored objects never contain null fields.
"""

from typing import Any

from faunadb.errors import ConstraintFailure, QueryError
from faunadb.fql.documents.field_checks import run_checks
from faunadb.fql.documents.type_errors import TypeMismatch, check_parts, find_mismatches
from faunadb.fql.documents.write_plan import Default, StoredCode, write_plan
from faunadb.fql.runtime.budget import TYPE_ERROR_STEPS
from faunadb.fql.runtime.declared_numbers import with_declared_numbers
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import constraint_error
from faunadb.fql.runtime.sizes import charge_value
from faunadb.fql.runtime.state import OBSERVATION, Runtime
from faunadb.fql.runtime.storable import Path, to_stored
from faunadb.fql.syntax.error_summary import SourceText, summary
from faunadb.fql.syntax.nodes import Type
from faunadb.model.schema import CollectionDefinition

Fields = dict[str, Any]


def check_fields(
    rt: Runtime, definition: CollectionDefinition, stored: Fields
) -> list[ConstraintFailure]:
    """Return a document's type errors. A collection without defined fields accepts anything."""
    if not definition.fields:
        return []
    plan = write_plan(rt, definition)
    steps, undecided = run_checks(plan.checks, plan.wildcard_check, stored)
    rt.charge(steps)
    if not undecided:
        return []
    parts = ((name, plan.types.get(name, plan.wildcard), stored.get(name)) for name in undecided)
    mismatches = check_parts(rt, parts, ())
    return [
        (
            (("data", *mismatch.path) if mismatch.path[0] in _METADATA_FIELDS else mismatch.path,),
            _message(rt, mismatch),
        )
        for mismatch in mismatches
    ]


# User fields with these names, which only `createData` and similar methods can write, are reported
# as `data.id` and so on.
_METADATA_FIELDS = ("id", "ts", "ttl")


def check_value(rt: Runtime, expected: Type, value: Any, path: Path) -> list[ConstraintFailure]:
    """Return the type errors of `value`, which is located at `path`."""
    mismatches = find_mismatches(rt, expected, value, path)
    return [((mismatch.path,), _message(rt, mismatch)) for mismatch in mismatches]


def _message(rt: Runtime, mismatch: TypeMismatch) -> str:
    """Charge for reporting `mismatch`, and return its message, which may show a large value."""
    rt.charge(TYPE_ERROR_STEPS)
    charge_value(rt, mismatch.value)
    message = mismatch.message
    charge_value(rt, message)
    return message


# ---------------------------------------------------------------- defaults


def with_defaults(rt: Runtime, definition: CollectionDefinition, provided: Fields) -> Fields:
    """Return the fields with defaults filled in for absent ones.

    An explicit null is kept. An absent field of an object type is created, with its nested
    defaults.
    """
    filled = _filled(rt, write_plan(rt, definition).defaults, provided, ())
    if names := {name for name, value in filled.items() if value is not provided.get(name)}:
        return with_declared_numbers(rt, definition, filled, names)
    return filled


def _filled(rt: Runtime, defaults: tuple[Default, ...], provided: Fields, path: Path) -> Fields:
    filled = dict(provided)
    for name, code, nested in defaults:
        if name not in filled and code is not None:
            filled[name] = default_value(rt, code, (*path, name))
        elif nested is not None and type(inner := filled.get(name, {})) is dict:
            filled[name] = _filled(rt, nested, inner, (*path, name))
    return filled


def default_value(rt: Runtime, code: StoredCode, path: Path) -> Any:
    """Evaluate a default value without any privileges. It may call `Time.now()` but may not read.

    Raises `constraint_failure` if the evaluation fails or the result cannot be stored.
    """
    limit = rt.effect_limit
    place = rt.effect_scope
    context = rt.context
    rt.context = context.child(role="", roles=(), identity=None, token=None)
    rt.effect_limit = min(rt.effect_limit, OBSERVATION)
    rt.effect_scope = "default values"
    try:
        value = rt.call(code.compiled(rt.compiler.expression), [])
        return to_stored(rt, value, path)
    except QueryError as error:
        if error.code == "invalid_type":
            reason = f"Value has type {type_name(value)}, which cannot be persisted"
        else:
            reason = summary(error, SourceText(code.text, code.source))
        message = f"Default field evaluation failed.\n{reason}"
        raise constraint_error("create", "document", [((path,), message)]) from None
    finally:
        rt.effect_limit = limit
        rt.effect_scope = place
        rt.context = context
