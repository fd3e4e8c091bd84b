"""Which fields does a collection have, and where did each come from, going back in time?

A `Shape` begins as what a definition says. Migrations are undone on it from the last to the
first (`rewinding`); `origin` tells which of them brought a field, or took it away.

Trap: a field that is not `present` stays in the shape, to say what happened to it.
"""

from collections.abc import Iterator, Mapping
from enum import Enum, auto
from typing import Any, Literal

import msgspec

from faunadb.fql.documents.field_types import parsed_type
from faunadb.fql.documents.type_conversion import CollectionResolver, to_field_type
from faunadb.fql.documents.type_errors import type_text
from faunadb.fql.syntax.nodes import Type, TypeObject
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.field_types import ANY, NULL, FieldType, ObjectOf, contains
from faunadb.model.migration_steps import FieldPath

Definition = Mapping[str, Any]


class FieldOrigin(Enum):
    SCHEMA = auto()  # the definition has it
    BACKFILL = auto()  # and a value for it was given, which an add or split must take
    SPLIT = auto()  # what was split, as it was before
    DROP = auto()  # what was dropped
    ADD = auto()  # from here on: not there before
    SPLIT_INTO = auto()
    MOVED_INTO = auto()


_ABSENT = frozenset((FieldOrigin.ADD, FieldOrigin.SPLIT_INTO, FieldOrigin.MOVED_INTO))


class Wildcard(Enum):
    IMPLICIT = auto()  # no fields are defined, so all are allowed
    SCHEMA = auto()
    MOVED = auto()  # by move_wildcard
    ADDED = auto()  # not there before


class Field(msgspec.Struct):
    """`inner` are the fields of an object type, else `plain` is its type; `text` shows it."""

    origin: FieldOrigin
    text: str = "Any"
    plain: FieldType = ANY
    inner: "dict[str, Field] | None" = None
    rest: FieldType | None = None  # wildcard of an object type
    default: str | None = None  # text of an expression: its default or what it is backfilled with
    step: int = -1  # which migration `origin` speaks of
    is_implicit: bool = False  # by moving a wildcard's fields into it, if it was not there before

    @property
    def is_present(self) -> bool:
        return self.origin not in _ABSENT

    @property
    def kind(self) -> FieldType:
        if self.inner is None:
            return self.plain
        return ObjectOf({n: f.kind for n, f in self.inner.items() if f.is_present}, self.rest)

    @property
    def is_required(self) -> bool:
        """Return whether a document cannot be without it."""
        if self.origin is FieldOrigin.DROP:
            return True
        has_default = self.origin is FieldOrigin.SCHEMA and self.default is not None
        return self.is_present and not has_default and not contains(self.kind, NULL)


class Shape(msgspec.Struct):
    fields: dict[str, Field]
    wildcard: Wildcard | None

    def get(self, path: FieldPath) -> Field | Literal["missing", "wildcard"]:
        """Return a field, or why there is none: `wildcard` when its object has one."""
        fields = self.fields
        for name in path[:-1]:
            parent = fields.get(name)
            if parent is None or parent.inner is None or parent.origin is not FieldOrigin.SCHEMA:
                return "missing"
            if parent.rest is not None:
                return "wildcard"
            fields = parent.inner
        return fields.get(path[-1], "missing")

    def put(self, path: FieldPath, field: Field) -> None:
        """Set a field; what lies in no object is left alone."""
        fields = self.fields
        for name in path[:-1]:
            parent = fields.get(name)
            if parent is None or parent.inner is None:
                return
            fields = parent.inner
        fields[path[-1]] = field


def build_shape(resolve_collection: CollectionResolver, definition: Definition) -> Shape:
    """Return the shape that a definition gives to documents."""
    fields = {
        name: _build_field(resolve_collection, parsed_type(item["signature"]), item.get("default"))
        for name, item in (definition.get("fields") or {}).items()
    }
    if definition.get("wildcard") is not None:
        return Shape(fields, Wildcard.SCHEMA)
    return Shape(fields, None if fields else Wildcard.IMPLICIT)


def _build_field(resolve_collection: CollectionResolver, node: Type, default: str | None) -> Field:
    if not isinstance(node, TypeObject):
        return Field(
            FieldOrigin.SCHEMA,
            type_text(node),
            to_field_type(resolve_collection, node),
            default=default,
        )
    object_type = to_field_type(resolve_collection, node)
    inner = {
        field.key: _build_field(
            resolve_collection,
            field.type,
            None if field.default is None else unparse(field.default),
        )
        for field in node.fields
    }
    assert isinstance(object_type, ObjectOf)
    return Field(
        FieldOrigin.SCHEMA, type_text(node), inner=inner, rest=object_type.rest, default=default
    )


def is_compatible(rewound: Shape, live: Shape) -> bool:
    """Return whether documents of `live` are what the migrations begin with."""
    for name in {**rewound.fields, **live.fields}:
        field, before = rewound.fields.get(name), live.fields.get(name)
        if field is None:
            return False
        if before is None:
            if not _may_be_new(field, rewound):
                return False
        elif not (
            field.is_present
            and field.origin is not FieldOrigin.BACKFILL
            and contains(field.kind, before.kind)
        ):
            return False
    if live.wildcard is None:
        return rewound.wildcard in (None, Wildcard.ADDED)
    return rewound.wildcard is not None


def _may_be_new(field: Field, shape: Shape) -> bool:
    if field.origin is FieldOrigin.SCHEMA:
        return shape.wildcard is None and all(
            part.origin is FieldOrigin.ADD for _, part in leaves(field)
        )
    return field.is_implicit or not field.is_present


def leaves(field: Field, path: FieldPath = ()) -> Iterator[tuple[FieldPath, Field]]:
    """Yield what an object without a wildcard is made of, itself when it is no such object."""
    if field.origin is FieldOrigin.SCHEMA and field.inner and field.rest is None:
        for name, part in field.inner.items():
            yield from leaves(part, (*path, name))
    else:
        yield path, field
