"""Conversion of written types to static types: annotations, field types and signatures."""

from collections.abc import Callable

from faunadb.fql.syntax import nodes
from faunadb.fql.typecheck.signatures import DEFINITION_TYPES, SECRET_TYPES
from faunadb.fql.typecheck.static_types import (
    ANY,
    DEPTH_MAX,
    NULL,
    Document,
    Presence,
    Scalar,
    Type,
    Unknown,
    constant,
    container,
    function,
    members,
    overloads,
    record,
    tuple_of,
    union,
)

SYSTEM_DOCUMENTS = {name: coll for coll, name in DEFINITION_TYPES.items()} | {
    name: name for name in SECRET_TYPES
}
"""The system collection of each built-in document type."""

_SCALARS = (
    "Never", "Null", "Boolean", "String", "Number", "Int", "Long", "Double", "Float", "Bytes",
    "Time", "TransactionTime", "Date", "UUID", "ID", "SetCursor",
)  # fmt: skip
_CONTAINERS = ("Array", "Set", "EventSource")
_REFERENCES = {
    "Ref": Presence.EITHER,
    "NamedRef": Presence.EITHER_NAMED,
    "EmptyRef": Presence.MISSING,
}
GENERIC_TYPES = frozenset((*_CONTAINERS, *_REFERENCES))
_BUILT_IN: dict[str, Type] = {
    "Any": ANY,
    **{name: Scalar(name) for name in _SCALARS},
    **{name: container(name, ANY) for name in _CONTAINERS},
    **{name: Document(name) for name in SYSTEM_DOCUMENTS},
    "Credentials": Document("Credential"),
    **{f"Null{name}": Document(name, Presence.MISSING) for name in SYSTEM_DOCUMENTS},
}

Resolver = Callable[[nodes.TypeName | nodes.TypeApplication], Type]
"""Returns the type for a name that is not built in. It also receives each invalid application."""


def static_type(
    node: nodes.Type,
    resolve: Resolver,
    depth: int = 0,
    *,
    keeps_variants: bool = False,
    on_part: Callable[[Type], None] = lambda _: None,
) -> Type:
    """Return the static type that `node` denotes, or `Any` where it cannot be represented.

    `keeps_variants` is passed to `union`. `on_part` receives each part after its conversion.
    """

    def convert(part: nodes.Type) -> Type:
        if depth >= DEPTH_MAX:
            return ANY
        found = static_type(
            part, resolve, depth + 1, keeps_variants=keeps_variants, on_part=on_part
        )
        on_part(found)
        return found

    match node:
        case nodes.TypeName(name=name):
            return _BUILT_IN.get(name) or resolve(node)
        case nodes.TypeLiteral(value=value):
            return constant(value, is_declared=True)
        case nodes.TypeNullable(base=base):
            return union([convert(base), NULL], keeps_variants=keeps_variants)
        case nodes.TypeUnion(members=parts):
            return union([convert(part) for part in parts], keeps_variants=keeps_variants)
    return _compound_type(node, convert, resolve)


def _compound_type(
    node: nodes.Type, convert: Callable[[nodes.Type], Type], resolve: Resolver
) -> Type:
    match node:
        case nodes.TypeApplication(arguments=parts):
            return _applied(node, [convert(part) for part in parts], resolve)
        case nodes.TypeIntersection(members=parts):
            return overloads([convert(part) for part in parts])
        case nodes.TypeTuple(elements=parts):
            return tuple_of([convert(part) for part in parts])
        case nodes.TypeObject(fields=fields, wildcard=wildcard):
            rest = ANY if node.open else None if wildcard is None else convert(wildcard)
            defaulted = [field.key for field in fields if field.default is not None]
            return record({field.key: convert(field.type) for field in fields}, rest, defaulted)
    assert isinstance(node, nodes.TypeFunction)
    variadic = node.variadic
    return function(
        [convert(parameter.type) for parameter in node.parameters],
        None if variadic is None else convert(variadic.type),
        convert(node.result),
        [parameter.name for parameter in (*node.parameters, variadic) if parameter is not None],
    )


def _applied(node: nodes.TypeApplication, arguments: list[Type], resolve: Resolver) -> Type:
    match arguments:
        case [element] if node.name in _CONTAINERS:
            return container(node.name, element)
        case [Unknown()] if node.name in _REFERENCES:
            return ANY
        case [target] if node.name in _REFERENCES:
            documents = [one for one in members(target) if isinstance(one, Document)]
            if len(documents) == len(members(target)):
                return union([Document(one.name, _REFERENCES[node.name]) for one in documents])
    if node.name not in _BUILT_IN or node.name in GENERIC_TYPES:
        resolve(node)
    return ANY
