"""The model of a collection's fields on which migrations are undone.

A `Shape` starts as the fields of the submitted definition. `reverse` then undoes the migration
statements on it, from the last to the first. Each field's `origin` records the kind of statement
that was most recently undone for it. Like `reverse`, this was modelled on Fauna's implementation.

Note: a field that does not exist at the current point stays in the shape, with `is_present` false,
so that errors can name the statement that creates it.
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
    """The reason why a field exists, or does not exist, before the statements undone so far."""

    SCHEMA = auto()  # Declared in the definition.
    BACKFILL = auto()  # Has a backfill, which an earlier `add` or `split` must consume.
    SPLIT = auto()  # The source of a `split`.
    DROP = auto()  # Removed by a `drop`.
    ADD = auto()  # This and the following origins mean that the field does not exist yet.
    SPLIT_INTO = auto()
    MOVED_INTO = auto()


_ABSENT = frozenset((FieldOrigin.ADD, FieldOrigin.SPLIT_INTO, FieldOrigin.MOVED_INTO))


class Wildcard(Enum):
    """The origin of a collection's top-level wildcard."""

    IMPLICIT = auto()  # No fields are defined, so all fields are allowed.
    SCHEMA = auto()
    MOVED = auto()  # Removed by `move_wildcard`.
    ADDED = auto()  # Created by `add_wildcard`, so it does not exist yet.


class Field(msgspec.Struct):
    """One field of a `Shape`.

    For an object type, `inner` holds the nested fields. For any other type, `inner` is None and
    `plain` holds the type. `text` is the type as error messages show it.
    """

    origin: FieldOrigin
    text: str = "Any"
    plain: FieldType = ANY
    inner: "dict[str, Field] | None" = None
    rest: FieldType | None = None  # The wildcard of an object type.
    default: str | None = None  # The source text of its default or backfill.
    step: int = -1  # The index of the statement that set `origin`.
    is_implicit: bool = False  # A catch-all field that need not exist in the live schema.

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
        """Return whether existing documents must already have the field."""
        if self.origin is FieldOrigin.DROP:
            return True
        has_default = self.origin is FieldOrigin.SCHEMA and self.default is not None
        return self.is_present and not has_default and not contains(self.kind, NULL)


class Shape(msgspec.Struct):
    """The top-level fields of a collection, and its wildcard (None if it has none)."""

    fields: dict[str, Field]
    wildcard: Wildcard | None

    def get(self, path: FieldPath) -> Field | Literal["missing", "wildcard"]:
        """Return the field at `path`, "wildcard" if an enclosing object has one, or "missing"."""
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
        """Set the field at `path`. Do nothing if its parent is missing or is not an object."""
        fields = self.fields
        for name in path[:-1]:
            parent = fields.get(name)
            if parent is None or parent.inner is None:
                return
            fields = parent.inner
        fields[path[-1]] = field


def build_shape(resolve_collection: CollectionResolver, definition: Definition) -> Shape:
    """Return the shape that a collection definition declares."""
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
    """Return whether documents of the `live` shape are valid input for the migrations."""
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
    """Yield (path, field) for each leaf, descending into declared objects without a wildcard."""
    if field.origin is FieldOrigin.SCHEMA and field.inner and field.rest is None:
        for name, part in field.inner.items():
            yield from leaves(part, (*path, name))
    else:
        yield path, field
