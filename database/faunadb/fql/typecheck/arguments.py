"""The types of the values in a request.

The types omit the values themselves and the lengths of arrays. Requests that differ only in those
have equal `ArgumentTypes`, so they can share one result of the type checker.
"""

from typing import Any

import msgspec

from faunadb.fql.typecheck.library import built_in_global
from faunadb.fql.typecheck.signatures import DEFINITION_TYPES
from faunadb.fql.typecheck.static_types import (
    ANY,
    BOOLEAN,
    DATE,
    DEPTH_MAX,
    DOUBLE,
    INT,
    LONG,
    NULL,
    NUMBER,
    SIZE_MAX,
    STRING,
    TIME,
    Document,
    Module,
    Presence,
    Scalar,
    Type,
    container,
    record,
    tuple_of,
    union,
)
from faunadb.fql.wire.request_body import DecodedQuery
from faunadb.fql.wire.tagged import DocumentArgument, ModuleArgument
from faunadb.model.values import Date, Long, Time, Uuid

_SCALARS: dict[type, Type] = {
    type(None): NULL,
    bool: BOOLEAN,
    int: INT,
    Long: LONG,
    str: STRING,
    bytes: Scalar("Bytes"),
    Time: TIME,
    Date: DATE,
    Uuid: Scalar("UUID"),
}


class ArgumentTypes(msgspec.Struct, frozen=True, gc=False):
    """The types of a request's placeholder values and named arguments. It is hashable."""

    placeholders: tuple[Type, ...] = ()
    variables: tuple[tuple[str, Type], ...] = ()


def argument_types(request: DecodedQuery) -> ArgumentTypes:
    """Return the types of the values in a request. They do not depend on the schema."""
    return ArgumentTypes(
        tuple([_value_type(value, 0) for value in request.values]),
        tuple([(name, _value_type(value, 0)) for name, value in request.arguments.items()]),
    )


def _value_type(value: Any, depth: int) -> Type:
    scalar = _SCALARS.get(type(value))
    if scalar is not None:
        return scalar
    match value:
        case float():
            return NUMBER if value.is_integer() else DOUBLE  # 2.0 is a valid argument for an Int.
        case list() if depth < DEPTH_MAX and len(value) < SIZE_MAX:
            elements = dict.fromkeys([_value_type(item, depth + 1) for item in value])
            return container("Array", union(elements)) if elements else tuple_of(())
        case dict() if depth < DEPTH_MAX and len(value) < SIZE_MAX:
            return record({key: _value_type(item, depth + 1) for key, item in value.items()})
        case ModuleArgument(name=name):
            found = built_in_global(name.removeprefix("FQL."))
            return found or Module(name, is_collection=True)
        case DocumentArgument(coll=coll):
            name = "Credential" if coll == "Credentials" else DEFINITION_TYPES.get(coll, coll)
            return Document(name, Presence.EITHER)
    return ANY
