"""Conversion of a parsed field type to a `FieldType`, the form that migrations store.

A `FieldType` refers to collections by ID, so it stays valid when a collection is renamed.

Note: an unknown collection name resolves to ID 0, which no reference matches.
"""

from collections.abc import Callable

from faunadb.fql.runtime.documents import find_definition
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax.nodes import (
    Type,
    TypeApplication,
    TypeIntersection,
    TypeLiteral,
    TypeName,
    TypeNullable,
    TypeObject,
    TypeTuple,
    TypeUnion,
)
from faunadb.model.field_types import (
    ANY,
    NULL,
    SCALARS,
    AllOf,
    ArrayOf,
    Exactly,
    FieldType,
    ObjectOf,
    OneOf,
    ReferenceTo,
    Scalar,
    TupleOf,
)
from faunadb.model.schema import SECRET_TYPES, CollectionDefinition, SystemCollection

CollectionResolver = Callable[[str], int]
"""Maps a type name to the ID of its collection, or to 0 if there is none."""


def collection_resolver(rt: Runtime) -> CollectionResolver:
    """Return a resolver that also finds the collections that the current query created."""

    def resolve(name: str) -> int:
        for candidate in (name, name.removeprefix("Null")):
            if candidate in SECRET_TYPES:
                return SECRET_TYPES[candidate]
            committed = rt.schema.names.get(candidate)
            if isinstance(committed, CollectionDefinition):
                return committed.id
            uncommitted = find_definition(rt, SystemCollection.COLLECTION, candidate)
            if uncommitted is not None:
                return uncommitted.id
        return 0

    return resolve


def to_field_type(resolve_collection: CollectionResolver, node: Type) -> FieldType:
    """Convert a type's syntax tree. A type whose values cannot be stored becomes `Never`."""

    def convert_all(parts: tuple[Type, ...]) -> tuple[FieldType, ...]:
        return tuple([to_field_type(resolve_collection, part) for part in parts])

    match node:
        case TypeName(name=name) if name in SCALARS:
            return Scalar(name)
        case (
            TypeName(name=name)
            | TypeApplication(name="Ref" | "EmptyRef", arguments=(TypeName(name=name),))
        ):
            return ReferenceTo(resolve_collection(name))
        case TypeLiteral(value=value):
            return Exactly(value)
        case TypeNullable(base=base):
            return OneOf((to_field_type(resolve_collection, base), NULL))
        case TypeUnion(members=members):
            return OneOf(convert_all(members))
        case TypeIntersection(members=members):
            return AllOf(convert_all(members))
        case TypeTuple(elements=elements):
            return TupleOf(convert_all(elements))
        case TypeApplication(name="Array", arguments=(element,)):
            return ArrayOf(to_field_type(resolve_collection, element))
        case TypeObject(fields=fields, wildcard=wildcard, open=is_open):
            rest = None if wildcard is None else to_field_type(resolve_collection, wildcard)
            known = {field.key: to_field_type(resolve_collection, field.type) for field in fields}
            return ObjectOf(known, ANY if is_open else rest)
    return Scalar("Never")
