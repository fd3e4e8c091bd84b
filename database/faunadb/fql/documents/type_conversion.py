"""What does the type of a field mean to stored values? From its text to a `Kind`.

Trap: a name that nothing has yet means a collection without documents: nothing refers to it.
"""

from collections.abc import Callable

from faunadb.fql.runtime.documents import by_name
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
    Kind,
    ObjectOf,
    OneOf,
    ReferenceTo,
    Scalar,
    TupleOf,
)
from faunadb.model.schema import CollectionDefinition, SystemCollection

Numbers = Callable[[str], int]
"""Gives the number of the collection that a type names, 0 for none."""


def numbers_of(rt: Runtime) -> Numbers:
    """Return how names of collections are looked up, those of this query included."""

    def number(name: str) -> int:
        for plain in (name, name.removeprefix("Null")):
            known = rt.schema.names.get(plain)
            if isinstance(known, CollectionDefinition):
                return known.id
            written = by_name(rt, SystemCollection.COLLECTION, plain)
            if written is not None:
                return written.id
        return 0

    return number


def kind_of(numbers: Numbers, node: Type) -> Kind:
    """Return what a type admits; what cannot be stored admits nothing."""

    def each(parts: tuple[Type, ...]) -> tuple[Kind, ...]:
        return tuple([kind_of(numbers, part) for part in parts])

    match node:
        case TypeName(name=name) if name in SCALARS:
            return Scalar(name)
        case TypeName(name=name) | TypeApplication(name="Ref", arguments=(TypeName(name=name),)):
            return ReferenceTo(numbers(name))
        case TypeLiteral(value=value):
            return Exactly(value)
        case TypeNullable(base=base):
            return OneOf((kind_of(numbers, base), NULL))
        case TypeUnion(members=members):
            return OneOf(each(members))
        case TypeIntersection(members=members):
            return AllOf(each(members))
        case TypeTuple(elements=elements):
            return TupleOf(each(elements))
        case TypeApplication(name="Array", arguments=(element,)):
            return ArrayOf(kind_of(numbers, element))
        case TypeObject(fields=fields, wildcard=wildcard, open=is_open):
            rest = None if wildcard is None else kind_of(numbers, wildcard)
            known = {field.key: kind_of(numbers, field.type) for field in fields}
            return ObjectOf(known, ANY if is_open else rest)
    return Scalar("Never")
