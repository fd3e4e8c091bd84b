"""The types of the values in a request.

The types omit the values themselves and the lengths of arrays. Requests that differ only in those
have equal `ArgumentTypes`, so they can share one result of the type checker.

The types are derived from an `ArgumentShapes`, which holds the same facts in plain tuples. It is
much cheaper to build and to hash, so it serves as the cache key of each request.
"""

from collections.abc import Hashable, Iterable, Mapping, Sequence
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
ArgumentShapes = tuple[tuple[Hashable, ...], tuple[tuple[str, Hashable], ...]]


class ArgumentTypes(msgspec.Struct, frozen=True, gc=False):
    """The types of a request's placeholder values and named arguments. It is hashable."""

    placeholders: tuple[Type, ...] = ()
    variables: tuple[tuple[str, Type], ...] = ()


def argument_shapes(values: Sequence[Any], arguments: Mapping[str, Any]) -> ArgumentShapes:
    """Return the shapes of a request's placeholder values and named arguments."""
    variables = [(name, _shape(value, 0)) for name, value in arguments.items()] if arguments else ()
    return _shapes(values, 0), tuple(variables)


def argument_types(shapes: ArgumentShapes) -> ArgumentTypes:
    """Return the types of the values in a request. They do not depend on the schema."""
    placeholders, variables = shapes
    return ArgumentTypes(
        tuple(map(_type, placeholders)), tuple([(name, _type(shape)) for name, shape in variables])
    )


def _shapes(values: Iterable[Any], depth: int) -> tuple[Hashable, ...]:
    shapes: list[Any] = []
    for value in values:
        kind = type(value)
        shapes.append(kind if kind in _SCALARS else _shape(value, depth))
    return tuple(shapes)


def _shape(value: Any, depth: int) -> Any:
    """Return the Python type of a scalar, a tuple for a container, or else the FQL type."""
    kind = type(value)
    if kind is dict or kind is list:
        if depth >= DEPTH_MAX or len(value) >= SIZE_MAX:
            return ANY
        if kind is dict:
            return dict, tuple(value), _shapes(value.values(), depth + 1)
        return list, tuple(dict.fromkeys(_shapes(value, depth + 1)))
    if kind is float:
        return NUMBER if value.is_integer() else DOUBLE  # 2.0 is a valid argument for an Int.
    if kind is ModuleArgument:
        found = built_in_global(value.name.removeprefix("FQL."))
        return found or Module(value.name, is_collection=True)
    if kind is DocumentArgument:
        coll = value.coll
        name = "Credential" if coll == "Credentials" else DEFINITION_TYPES.get(coll, coll)
        return Document(name, Presence.EITHER)
    return kind if kind in _SCALARS else ANY


def _type(shape: Any) -> Type:
    if isinstance(shape, Type):
        return shape
    if not isinstance(shape, tuple):
        return _SCALARS[shape]
    if shape[0] is dict:
        return record(dict(zip(shape[1], map(_type, shape[2]), strict=True)))
    elements = dict.fromkeys(map(_type, shape[1]))
    return container("Array", union(elements)) if elements else tuple_of(())
