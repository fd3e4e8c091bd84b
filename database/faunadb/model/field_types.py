"""Field types as data, with checks for conformance of a value and for subtyping.

A `FieldType` is stored with the migration steps that use it, and may outlive the names in the
schema. It therefore refers to collections by ID. The tags and field names of these structs are part
of the stored format.

Note: a missing field is equivalent to null, and null fields of objects are never stored.
"""

from collections.abc import Callable, Mapping
from itertools import repeat
from typing import Any

import msgspec

from faunadb.model.values import (
    INT_MAX,
    INT_MIN,
    Date,
    Long,
    Ref,
    Time,
    TransactionTime,
    Uuid,
    Value,
)

SCALARS: Mapping[str, Callable[[Any], bool]] = {
    "Any": lambda _: True,
    "Null": lambda value: value is None,
    "Boolean": lambda value: type(value) is bool,
    "Int": lambda value: type(value) in (int, Long) and INT_MIN <= value <= INT_MAX,
    "Long": lambda value: type(value) in (int, Long),
    "Double": lambda value: type(value) is float,
    "Float": lambda value: type(value) is float,
    "Number": lambda value: type(value) in (int, Long, float),
    "String": lambda value: type(value) is str,
    "Bytes": lambda value: type(value) is bytes,
    "Time": lambda value: type(value) in (Time, TransactionTime),
    "TransactionTime": lambda value: type(value) is TransactionTime,
    "Date": lambda value: type(value) is Date,
    "UUID": lambda value: type(value) is Uuid,
    "Doc": lambda value: type(value) is Ref,
    "Never": lambda _: False,
}
_SUPERTYPES: Mapping[str, frozenset[str]] = {
    "Int": frozenset({"Long", "Number"}),
    "Long": frozenset({"Number"}),
    "Double": frozenset({"Float", "Number"}),
    "Float": frozenset({"Double", "Number"}),
    "TransactionTime": frozenset({"Time"}),
}


class Scalar(msgspec.Struct, frozen=True, tag="scalar"):
    """A built-in type. `name` is a key of `SCALARS`."""

    name: str


class Exactly(msgspec.Struct, frozen=True, tag="exactly"):
    """A literal type, which has a single value."""

    value: bool | int | float | str


class ReferenceTo(msgspec.Struct, frozen=True, tag="reference"):
    """A reference to a document in the collection with the ID `coll`. No reference has ID 0."""

    coll: int


class ArrayOf(msgspec.Struct, frozen=True, tag="array"):
    item: FieldType


class TupleOf(msgspec.Struct, frozen=True, tag="tuple"):
    items: tuple[FieldType, ...]


class ObjectOf(msgspec.Struct, frozen=True, tag="object"):
    """An object type. `rest` is the type of all other fields, or None if none are allowed."""

    fields: dict[str, FieldType]
    rest: FieldType | None = None


class OneOf(msgspec.Struct, frozen=True, tag="one"):
    """A union type."""

    members: tuple[FieldType, ...]


class AllOf(msgspec.Struct, frozen=True, tag="all"):
    """An intersection type."""

    members: tuple[FieldType, ...]


FieldType = Scalar | Exactly | ReferenceTo | ArrayOf | TupleOf | ObjectOf | OneOf | AllOf
CheckTime = Callable[[], None]
ANY, NULL = Scalar("Any"), Scalar("Null")


def admits(field_type: FieldType, value: Value, check_time: CheckTime = lambda: None) -> bool:
    """Return True if a stored value conforms to `field_type`. Pass None for a missing field.

    The work is the size of the type times that of the value. `check_time` may raise to end it.
    """
    check_time()
    match field_type:
        case Scalar(name=name):
            return SCALARS[name](value)
        case Exactly(value=expected):
            return type(expected) is type(value) and expected == value
        case ReferenceTo(coll=coll):
            return isinstance(value, Ref) and value.coll == coll
        case ArrayOf(item=item):
            return isinstance(value, list) and all(admits(item, one, check_time) for one in value)
        case TupleOf(items=items):
            if not isinstance(value, list) or len(value) != len(items):
                return False
            return all(map(admits, items, value, repeat(check_time)))
        case ObjectOf(fields=fields, rest=rest):
            if not isinstance(value, dict):
                return False
            known = all(
                admits(field, value.get(name), check_time) for name, field in fields.items()
            )
            others = [one for name, one in value.items() if name not in fields and one is not None]
            return known and all(
                rest is not None and admits(rest, item, check_time) for item in others
            )
        case OneOf(members=members):
            return any(admits(member, value, check_time) for member in members)
        case AllOf(members=members):
            return all(admits(member, value, check_time) for member in members)


def contains(supertype: FieldType, subtype: FieldType) -> bool:
    """Return True if every value of `subtype` conforms to `supertype`, and False if unsure."""
    if supertype in (subtype, ANY):
        return True
    match supertype, subtype:
        case _, OneOf(members=members):
            return all(contains(supertype, member) for member in members)
        case AllOf(members=members), _:
            return all(contains(member, subtype) for member in members)
        case OneOf(members=members), _:
            return any(contains(member, subtype) for member in members)
        case _, AllOf(members=members):
            return any(contains(supertype, member) for member in members)
        case Scalar(name=name), Scalar(name=other):
            return other == "Never" or name in _SUPERTYPES.get(other, ())
        case Scalar(name=name), Exactly(value=value):
            return SCALARS[name](value)
        case Scalar(name="Doc"), ReferenceTo():
            return True
        case ArrayOf(item=item), ArrayOf(item=other_item):
            return contains(item, other_item)
        case ArrayOf(item=item), TupleOf(items=items):
            return all(contains(item, one) for one in items)
        case TupleOf(items=items), TupleOf(items=others):
            return len(items) == len(others) and all(map(contains, items, others))
        case ObjectOf(), ObjectOf():
            return _contains_object(supertype, subtype)
    return False


def _contains_object(supertype: ObjectOf, subtype: ObjectOf) -> bool:
    absent = NULL if subtype.rest is None else OneOf((subtype.rest, NULL))
    for name, field in supertype.fields.items():
        if not contains(field, subtype.fields.get(name, absent)):
            return False
    extra = [field for name, field in subtype.fields.items() if name not in supertype.fields]
    if subtype.rest is not None:
        extra.append(subtype.rest)
    return all(_wildcard_accepts(supertype.rest, field) for field in extra)


def _wildcard_accepts(rest: FieldType | None, field: FieldType) -> bool:
    """Return True if the wildcard type `rest` covers `field`. A null field counts as absent."""
    return contains(NULL if rest is None else OneOf((rest, NULL)), field)
