"""The field definitions of a collection as a tree of types and default values.

Note: only a plain object type has members. A nullable object type such as `{ x: Int }?` is a union,
so migration statements cannot address the fields inside it.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from faunadb.fql.documents.type_errors import compound_type_text
from faunadb.fql.runtime.type_conversion import CollectionResolver, to_field_type
from faunadb.fql.syntax.nodes import (
    Type,
    TypeApplication,
    TypeIntersection,
    TypeName,
    TypeNullable,
    TypeObject,
    TypeUnion,
)
from faunadb.fql.syntax.parser import parse_schema_type
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.field_types import ANY, FieldType, ObjectOf, OneOf, admits
from faunadb.model.migration_steps import FieldPath


class Declaration(msgspec.Struct, frozen=True):
    """The definition of a field, or of the whole document.

    `type_text` is the type as error messages and schema diffs show it. `path` is the field's
    location in its schema. It is empty for the document, and for a temporary field whose type is
    inferred. `default` is the source text of the default value.
    """

    type: FieldType
    type_text: str
    path: FieldPath = ()
    default: str | None = None
    members: Mapping[str, Declaration] = {}

    @property
    def is_object(self) -> bool:
        return isinstance(self.type, ObjectOf)

    @property
    def has_wildcard(self) -> bool:
        return isinstance(self.type, ObjectOf) and self.type.rest is not None

    @property
    def is_nullable(self) -> bool:
        return admits(self.type, None)


def object_types(field_type: FieldType) -> list[ObjectOf]:
    """Return the type if it is an object type, or the object types in it if it is a union."""
    if isinstance(field_type, OneOf):
        return [found for member in field_type.members for found in object_types(member)]
    return [field_type] if isinstance(field_type, ObjectOf) else []


def declare_document(resolve: CollectionResolver, definition: Mapping[str, Any]) -> Declaration:
    """Return the declaration of a collection's documents. No fields implies a wildcard."""
    members = {
        name: _declare(
            resolve, (name,), parse_schema_type(field["signature"]), field.get("default")
        )
        for name, field in (definition.get("fields") or {}).items()
    }
    has_wildcard = definition.get("wildcard") is not None or not members
    types = {name: member.type for name, member in members.items()}
    return Declaration(ObjectOf(types, ANY if has_wildcard else None), "", members=members)


def _declare(
    resolve: CollectionResolver, path: FieldPath, node: Type, default: str | None
) -> Declaration:
    members = {}
    if isinstance(node, TypeObject):
        for field in node.fields:
            text = None if field.default is None else unparse(field.default)
            members[field.key] = _declare(resolve, (*path, field.key), field.type, text)
    return Declaration(to_field_type(resolve, node), _format_type(node), path, default, members)


def _format_type(node: Type) -> str:
    """Format a type with `T?` and `Ref<T>` written as unions, which are not simplified."""
    match node:
        case TypeNullable(base=base):
            return f"{_format_type(base)} | Null"
        case TypeUnion(members=members):
            return " | ".join(map(_format_type, members))
        case TypeIntersection(members=members):
            return " & ".join(
                f"({_format_type(one)})" if isinstance(one, TypeUnion) else _format_type(one)
                for one in members
            )
        case TypeApplication(name="Ref", arguments=(TypeName(name=name),)):
            return f"{name} | Null{name}"
    return compound_type_text(node, _format_type)
