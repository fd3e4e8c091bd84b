"""The conversion of numbers to their fields' declared types, for writes and for index calls.

Both convert alike, so an index finds a document by the number with which it was written.
"""

import re
from collections.abc import Container, Iterator
from typing import Any, NamedTuple

from faunadb.fql.runtime.sizes import charge_value
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.type_conversion import collection_resolver, to_field_type
from faunadb.fql.syntax.parser import parse_schema_type
from faunadb.model.exact_numbers import with_exact_numbers
from faunadb.model.field_types import ANY, ArrayOf, FieldType, ObjectOf, OneOf, TupleOf, admits
from faunadb.model.schema import CollectionDefinition, Path
from faunadb.model.values import LONG_MAX

_WHOLE = re.compile(r"Int|Long|\d")
_DOUBLE = re.compile(r"Double|Float|\d[.eE]")


class _Numeric(NamedTuple):
    """The type of a field, and the Python types of the values that may need a conversion."""

    field_type: FieldType
    kinds: frozenset[type]


def with_declared_numbers(
    rt: Runtime, coll: CollectionDefinition, fields: dict[str, Any], names: Container[str]
) -> dict[str, Any]:
    """Return the stored `fields` with the numbers in the fields `names` converted."""
    for name, (field_type, kinds) in _numeric_fields(rt, coll).items():
        if type(value := fields.get(name)) in kinds and name in names:
            charge_value(rt, value)
            converted = with_exact_numbers(field_type, value, rt.compiler.check_time)
            fields = fields if converted is value else {**fields, name: converted}
    return fields


def as_indexed(rt: Runtime, coll: CollectionDefinition, path: Path, value: Any) -> Any:
    """Return a term or a bound as a write would store it at `path`."""
    if type(value) not in (int, float, list, dict):
        return value
    numeric = _numeric_fields(rt, coll).get(str(path.parts[0]))
    if numeric is None or (
        type(value) not in numeric.kinds and len(path.parts) == 1 and not path.mva
    ):
        return value
    indexed = _type_at(numeric.field_type, path)
    converted = with_exact_numbers(indexed, value, rt.compiler.check_time)
    if converted is value or rt.at is None or rt.at >= rt.schema.version:
        return converted
    return value if _was_admitted(rt, rt.at, coll, path, value) else converted


def _was_admitted(rt: Runtime, at: int, coll: CollectionDefinition, path: Path, value: Any) -> bool:
    """Return whether a document of the time `at` may have `value`, before a narrower type."""
    schema = rt.view.with_schema_at(at).schema
    rt.charge(schema.size_bytes >> 8)
    if (then := schema.collections.get(coll.id)) is None:
        return False
    for field in then.fields:
        if field.name == path.parts[0]:
            return admits(_type_at(_parsed(rt, field.signature), path), value)
    return then.wildcard is not None or not then.fields


def _numeric_fields(rt: Runtime, coll: CollectionDefinition) -> dict[str, _Numeric]:
    found: dict[str, _Numeric] | None = rt.schema.bindings.get(key := (_Numeric, coll.id))
    if found is None:
        found = {}
        for field in coll.fields:
            has_doubles = _DOUBLE.search(field.signature)
            if has_doubles or _WHOLE.search(field.signature):
                field_type = _parsed(rt, field.signature)
                kinds: set[type] = {list, dict} if admits(field_type, 0.5) else {list, dict, float}
                if has_doubles and not admits(field_type, LONG_MAX):
                    kinds.add(int)
                found[field.name] = _Numeric(field_type, frozenset(kinds))
        rt.schema.bindings[key] = found
    return found


def _parsed(rt: Runtime, signature: str) -> FieldType:
    rt.compiler.check(signature)
    return to_field_type(collection_resolver(rt), parse_schema_type(signature))


def _type_at(field_type: FieldType, path: Path) -> FieldType:
    """Return the type of what an index holds for a path into a top-level field of `field_type`."""
    return OneOf(tuple(_types_at(field_type, path.parts[1:], mva=path.mva)))


def _types_at(outer: FieldType, parts: tuple[str | int, ...], *, mva: bool) -> Iterator[FieldType]:
    inner: list[FieldType] = []
    rest = parts[1:]
    match outer, parts[:1]:
        case OneOf(members), _:
            inner, rest = [*members], parts
        case ObjectOf(fields, others), (str(name),) if member := fields.get(name, others):
            inner = [member]
        case ArrayOf(item), (int(),):
            inner = [item]
        case TupleOf(items), (int(position),):
            inner = [*items[position : position + 1]]
        case ArrayOf(item), () if mva:
            inner = [item]
        case TupleOf(items), () if mva:
            inner = [*items]
        case _ if not parts or outer == ANY:
            yield outer
    for one in inner:
        yield from _types_at(one, rest, mva=mva)
