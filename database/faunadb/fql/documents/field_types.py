"""Enforcement of a collection's field types, and evaluation of default values.

The fields of a collection are compiled once into a `FieldPlan`. For a value that the plan does not
accept, `type_errors` finds the mismatches, and this module turns them into `constraint_failures`.

Note: a missing field is checked as null. Stored objects never contain null fields.
"""

from typing import Any

import msgspec

from faunadb.cache import MEMO, code_bytes, memoized, text_bytes
from faunadb.errors import ConstraintFailure, QueryError
from faunadb.fql.documents.field_checks import Check, compile_check
from faunadb.fql.documents.type_errors import TypeMismatch, check_parts, find_mismatches
from faunadb.fql.runtime.budget import TYPE_ERROR_STEPS
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import constraint_error
from faunadb.fql.runtime.sizes import charge_value
from faunadb.fql.runtime.state import OBSERVATION, Lambda, Runtime
from faunadb.fql.runtime.storable import Path, to_stored
from faunadb.fql.syntax.error_summary import SourceText, summary
from faunadb.fql.syntax.nodes import Type, TypeObject
from faunadb.fql.syntax.parser import parse_schema_type
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.schema import CollectionDefinition, FieldDefinition

Fields = dict[str, Any]


@memoized(code_bytes)
def parsed_type(text: str) -> Type:
    """Parse a field's type, with caching. It was validated when the definition was written."""
    return parse_schema_type(text)


def _stored_type(rt: Runtime, text: str) -> Type:
    rt.compiler.check(text)
    return parsed_type(text)


class FieldPlan(msgspec.Struct, frozen=True):
    """The defined fields of a collection, compiled for writes."""

    types: dict[str, Type]
    checks: dict[str, Check]
    with_defaults: tuple[FieldDefinition, ...]  # Those that have a default or may contain one.

    def undecided(self, rt: Runtime, stored: Fields, wildcard: Check | None) -> list[str]:
        """Return the names of the fields that no check accepts, and charge for the others."""
        total, checks, names = 0, self.checks, []
        for name in {**stored, **checks}:
            check = checks.get(name, wildcard)
            if check is not None and (steps := check(stored.get(name))):
                total += steps
            else:
                names.append(name)
        rt.charge(total)
        return names


def _field_plan(rt: Runtime, definition: CollectionDefinition) -> FieldPlan:
    """Return the plan of a collection with fields. A query looks it up once for each definition."""
    known = rt.field_plans.get(definition.id)
    if known is None or known[0] is not definition:
        known = rt.field_plans[definition.id] = definition, _compiled_fields(rt, definition.fields)
    plan: FieldPlan = known[1]
    return plan


def _compiled_fields(rt: Runtime, fields: tuple[FieldDefinition, ...]) -> FieldPlan:
    """Compile `fields`, with caching between queries."""
    key = _compiled_fields, rt.schema.scope, fields
    plan: FieldPlan | None = MEMO.get(key)
    if plan is None:
        types = {field.name: _stored_type(rt, field.signature) for field in fields}
        plan = FieldPlan(
            types,
            {field.name: _compiled_check(field.signature) for field in fields},
            tuple(f for f in fields if f.default is not None or type(types[f.name]) is TypeObject),
        )
        size_bytes = sum(code_bytes(f.signature) + text_bytes(f.name, f.default) for f in fields)
        if size_bytes < MEMO.bytes_max // 16:  # otherwise it would evict too many others
            MEMO.put(key, plan, size_bytes)
    return plan


@memoized(code_bytes)
def _compiled_check(text: str) -> Check:
    return compile_check(parsed_type(text))


def check_fields(
    rt: Runtime, definition: CollectionDefinition, stored: Fields
) -> list[ConstraintFailure]:
    """Return a document's type errors. A collection without defined fields accepts anything."""
    if not definition.fields:
        return []
    plan = _field_plan(rt, definition)
    wildcard = check_others = None
    if definition.wildcard is not None:
        wildcard = _stored_type(rt, definition.wildcard)
        check_others = _compiled_check(definition.wildcard)
    if not (names := plan.undecided(rt, stored, check_others)):
        return []
    parts = ((name, plan.types.get(name, wildcard), stored.get(name)) for name in names)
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
    filled = dict(provided)
    plan = _field_plan(rt, definition)
    for field in plan.with_defaults:
        field_path = (field.name,)
        field_type = plan.types[field.name]
        if field.name not in provided and field.default is not None:
            source = f"*field:{definition.name}:{field.name}*"
            filled[field.name] = default_value(rt, field.default, source, field_path)
        elif isinstance(field_type, TypeObject):
            filled[field.name] = _nested_defaults(
                rt, field_type, filled.get(field.name, {}), field_path
            )
    return filled


def _nested_defaults(rt: Runtime, object_type: TypeObject, value: Any, path: Path) -> Any:
    if type(value) is not dict:
        return value
    filled = dict(value)
    for field in object_type.fields:
        field_path = (*path, field.key)
        if field.key not in filled and field.default is not None:
            text = unparse(field.default)
            filled[field.key] = default_value(rt, text, f"*field:{field.key}*", field_path)
        elif isinstance(field.type, TypeObject):
            filled[field.key] = _nested_defaults(
                rt, field.type, filled.get(field.key, {}), field_path
            )
    return filled


def default_value(rt: Runtime, text: str, source: str, path: Path) -> Any:
    """Evaluate a default value without any privileges. It may call `Time.now()` but may not read.

    Raises `constraint_failure` if the evaluation fails or the result cannot be stored.
    """
    limit, place, context = rt.effect_limit, rt.effect_scope, rt.context
    rt.context = context.child(role="", roles=(), identity=None, token=None)
    rt.effect_limit, rt.effect_scope = min(rt.effect_limit, OBSERVATION), "default values"
    try:
        value = rt.call(Lambda(rt.compiler.expression(text, source), []), [])
        return to_stored(rt, value, path)
    except QueryError as error:
        if error.code == "invalid_type":
            reason = f"Value has type {type_name(value)}, which cannot be persisted"
        else:
            reason = summary(error, SourceText(text, source))
        message = f"Default field evaluation failed.\n{reason}"
        raise constraint_error("create", "document", [((path,), message)]) from None
    finally:
        rt.effect_limit, rt.effect_scope, rt.context = limit, place, context
