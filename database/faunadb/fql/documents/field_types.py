"""Do a document's fields have the types of their collection, and what are they by default?

`misfits` finds the places that do not fit; here they become failures (schema.md §2, types).

Trap: a missing field is null to its type; nulls in stored objects do not exist.
"""

from functools import lru_cache
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.documents.type_errors import misfits, struct_misfits
from faunadb.fql.runtime.budget import MISFIT_STEPS
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import Failure, constraint
from faunadb.fql.runtime.state import OBSERVATION, Lambda, Runtime
from faunadb.fql.runtime.storable import Path, to_stored
from faunadb.fql.syntax.error_summary import Source, summary
from faunadb.fql.syntax.nodes import Type, TypeObject
from faunadb.fql.syntax.parser import parse_schema_type
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.schema import CollectionDefinition

Fields = dict[str, Any]
TYPES_CACHED_MAX = 4096


@lru_cache(TYPES_CACHED_MAX)
def parsed_type(text: str) -> Type:
    """Parse the type of a field; it was checked when the definition was written."""
    return parse_schema_type(text)


def check_fields(rt: Runtime, definition: CollectionDefinition, stored: Fields) -> list[Failure]:
    """Return what is wrong with the fields; nothing for a collection without a schema."""
    if not definition.fields:
        return []
    known = {field.name: parsed_type(field.signature) for field in definition.fields}
    wildcard = None if definition.wildcard is None else parsed_type(definition.wildcard)
    found = struct_misfits(rt, known, wildcard, stored, ())
    rt.tick(MISFIT_STEPS * len(found))
    return [
        ((("data", *one.path) if one.path[0] in _META else one.path,), one.text) for one in found
    ]


_META = ("id", "ts", "ttl")  # of the user, by `createData`: told as `data.id`


def check(rt: Runtime, kind: Type, value: Any, path: Path) -> list[Failure]:
    """Return the places at and below `path` that do not fit."""
    found = misfits(rt, kind, value, path)
    rt.tick(MISFIT_STEPS * len(found))
    return [((one.path,), one.text) for one in found]


# ---------------------------------------------------------------- defaults


def with_defaults(rt: Runtime, definition: CollectionDefinition, given: Fields) -> Fields:
    """Fill in absent fields; a null that was given stays one, an absent object comes to be."""
    filled = dict(given)
    for field in definition.fields:
        place = (field.name,)
        kind = parsed_type(field.signature)
        if field.name not in given and field.default is not None:
            source = f"*field:{definition.name}:{field.name}*"
            filled[field.name] = default_value(rt, field.default, source, place)
        elif isinstance(kind, TypeObject):
            filled[field.name] = _inner_defaults(rt, kind, filled.get(field.name, {}), place)
    return filled


def _inner_defaults(rt: Runtime, kind: TypeObject, value: Any, path: Path) -> Any:
    if type(value) is not dict:
        return value
    filled = dict(value)
    for field in kind.fields:
        place = (*path, field.key)
        if field.key not in filled and field.default is not None:
            text = unparse(field.default)
            filled[field.key] = default_value(rt, text, f"*field:{field.key}*", place)
        elif isinstance(field.type, TypeObject):
            filled[field.key] = _inner_defaults(rt, field.type, filled.get(field.key, {}), place)
    return filled


def default_value(rt: Runtime, text: str, source: str, path: Path) -> Any:
    """Evaluate a default: it may observe (`Time.now()`), not read, and has nobody's rights."""
    limit, place, context = rt.limit, rt.place, rt.context
    rt.context = msgspec.structs.replace(context, role="", roles=(), identity=None, token=None)
    rt.limit, rt.place = min(rt.limit, OBSERVATION), "default values"
    try:
        value = rt.call(Lambda(rt.compiler.expression(text, source), []), [])
        return to_stored(rt, value, path)
    except QueryError as error:
        if error.code == "invalid_type":
            reason = f"Value has type {type_name(value)}, which cannot be persisted"
        else:
            reason = summary(error, Source(text, source))
        message = f"Default field evaluation failed.\n{reason}"
        raise constraint("create", "document", [((path,), message)]) from None
    finally:
        rt.limit, rt.place, rt.context = limit, place, context
