"""The types of the values in a request.

The types omit the values themselves and the lengths of arrays. Requests that differ only in those
have equal `ArgumentTypes`, so they can share one result of the type checker.

The types are derived from an `ArgumentShapes`, which holds the same facts in plain tuples. It is
much cheaper to build and to hash, so it serves as the cache key of each request.

Values that are written into the text are masked instead, by `mask_literals`.
"""

import re
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from functools import partial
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
from faunadb.model.limits import NAME_CHARACTERS_MAX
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
_SCALAR_TYPES = frozenset(_SCALARS)
MASK = "987654321"
_MASKED_CHARS_MAX = 4096
_LITERAL = re.compile(
    r"""(?P<string> "[^"\\#]*" | (?<![\w'])'[^'\\#]*' ) (?P<key> \s*: )?
      | (?<![\w.\0]) (?<![eE][+-]) [0-9]{1,9} (?P<fraction> \.[0-9]{0,5}[1-9] )? (?![\w.])""",
    re.VERBOSE,
)
# Escapes, interpolations, comments and heredocs, which `_LITERAL` cannot read. Indexing and a `let`
# with a type, where the value of a literal selects a type.
_NOT_MASKABLE = re.compile(r"""[\\#]|//|/\*|<<|[\w)\]}!."'\0]\s*\[|\blet\s+[\w']+\s*:""")
ArgumentShapes = tuple[tuple[Hashable, ...], tuple[tuple[str, Hashable], ...]]


class ArgumentTypes(msgspec.Struct, frozen=True, gc=False):
    """The types of a request's placeholder values and named arguments. It is hashable."""

    placeholders: tuple[Type, ...] = ()
    variables: tuple[tuple[str, Type], ...] = ()


def argument_shapes(values: Sequence[Any], arguments: Mapping[str, Any]) -> ArgumentShapes:
    """Return the shapes of a request's placeholder values and named arguments."""
    variables = [(name, _shape(value, 0)) for name, value in arguments.items()] if arguments else ()
    return _shapes(values, 0), tuple(variables)


def argument_types(
    shapes: ArgumentShapes, check_time: Callable[[], None] | None = None
) -> ArgumentTypes:
    """Return the types of the values in a request. They do not depend on the schema.

    `check_time` is called for each object and array, and may raise `OverBudget`.
    """
    convert = partial(_type_of, check_time)
    placeholders, variables = shapes
    return ArgumentTypes(
        tuple(map(convert, placeholders)), tuple([(name, convert(one)) for name, one in variables])
    )


def _type_of(check_time: Callable[[], None] | None, shape: Any) -> Type:
    if not isinstance(shape, tuple):
        return shape if isinstance(shape, Type) else _SCALARS[shape]
    if check_time is not None:
        check_time()
    convert = partial(_type_of, check_time)
    if shape[0] is dict:
        return record(dict(zip(shape[1], map(convert, shape[2]), strict=True)), is_argument=True)
    elements = dict.fromkeys(map(convert, shape[1]))
    return container("Array", union(elements)) if elements else tuple_of(())


def mask_literals(text: str) -> str:
    """Replace string and number literals with `MASK` in the same type, or return `text` as it is.

    The mask is not among the allowed values of any field. If the masked query has no type errors or
    warnings, and its type does not contain the mask, the original therefore has the same verdict.

    >>> mask_literals('T.create({ "a": "tea", b: 3, c: 1.5 })')
    'T.create({ "a": "987654321", b: 987654321, c: 987654321.5 })'
    """
    if len(text) > _MASKED_CHARS_MAX:
        return text
    masked = _LITERAL.sub(_mask, text)
    return text if _NOT_MASKABLE.search(masked) else masked


def _mask(literal: re.Match[str]) -> str:
    if literal["string"]:
        return literal[0] if literal["key"] else f'"{MASK}"'
    return f"{MASK}.5" if literal["fraction"] else MASK


def _shapes(values: Collection[Any], depth: int) -> tuple[Hashable, ...]:
    if _SCALAR_TYPES.issuperset(kinds := tuple(map(type, values))):
        return kinds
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
    # `Type.size` does not count the name of a collection, so a longer one must not enter a type.
    if kind is ModuleArgument and len(value.name) <= NAME_CHARACTERS_MAX:
        found = built_in_global(value.name.removeprefix("FQL."))
        return found or Module(value.name, is_collection=True)
    if kind is DocumentArgument and len(value.coll) <= NAME_CHARACTERS_MAX:
        coll = value.coll
        name = "Credential" if coll == "Credentials" else DEFINITION_TYPES.get(coll, coll)
        return Document(name, Presence.EITHER)
    return kind if kind in _SCALARS else ANY
