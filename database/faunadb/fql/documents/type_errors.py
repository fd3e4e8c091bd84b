"""Validation of stored values against field types, and the text of the resulting errors.

A check splits an object or an array into its parts and compares each part with its own type.
It returns `TypeMismatch` records, which hold data only. The message is formatted on demand, so
the union variants that a valid value does not match cost no formatting.

Clients see the errors as `constraint_failures`. Their wording and order match Fauna v10 and are
specified by the cases in `tests/unit/faunadb/fql/cases/types.yaml`:

- The fields that an object contains are reported first, in the object's order, and the fields
  that it lacks after them. A null field counts as missing.
- "provided" names the exact type of the value, such as `[Int, String]`. If a different string or
  Boolean literal was expected, it shows the value itself.
- A value that matches no variant of a union is reported as described in `_explain_union`.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum
from itertools import repeat
from typing import Any, NamedTuple

from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.storable import Path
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
from faunadb.fql.syntax.unparse import quote, unparse
from faunadb.model.field_types import SCALARS
from faunadb.model.schema import SECRET_TYPES, CollectionDefinition, Schema
from faunadb.model.values import INT_MAX, INT_MIN, Date, Ref, Time, TransactionTime, Uuid

_ANY = TypeName("Any", (0, 0))
_TYPE_NAMES: dict[type, str] = {
    type(None): "Null", bool: "Boolean", float: "Double", str: "String", bytes: "Bytes",
    Time: "Time", TransactionTime: "Time", Date: "Date", Uuid: "UUID", Ref: "Document",
}  # fmt: skip


class Reason(Enum):
    """The kind of a mismatch. Each value is the template of its error message."""

    WRONG_TYPE = "Expected {expected}, provided {provided}"
    WRONG_LITERAL = "Expected {expected}, provided {literal}"
    WRONG_COLLECTION = "Expected {expected} document, provided document from another collection"
    WRONG_LENGTH = "Invalid tuple arity"
    MISSING_FIELD = "Missing required field of type {expected}"
    MISSING_FIELD_SETS = "Union requires fields {field_sets}"
    UNEXPECTED_FIELD = "Unexpected field provided"


class TypeMismatch(NamedTuple):
    """One location in a value that violates its type."""

    path: Path
    reason: Reason
    expected: Type = _ANY
    value: Any = None
    # For MISSING_FIELD_SETS: the names of the fields that each variant of the union lacks.
    field_sets: tuple[tuple[str, ...], ...] = ()

    @property
    def message(self) -> str:
        """Return the error message for the client."""
        is_literal = self.reason is Reason.WRONG_LITERAL
        return self.reason.value.format(
            expected=type_text(self.expected),
            provided=provided_type(self.value),
            literal=_literal_text(self.value) if is_literal else "",
            field_sets=_alternatives([f"[{', '.join(names)}]" for names in self.field_sets]),
        )


# A part of a value that remains to be checked: its key or position, its type and the part itself.
# The type is None for a field that the object's type does not allow.
_Part = tuple[str | int, Type | None, Any]


def find_mismatches(rt: Runtime, expected: Type, value: Any, path: Path) -> list[TypeMismatch]:
    """Return the mismatches in `value`, which is located at `path`. Empty means valid.

    Each comparison of a value with a type costs one step of the query's budget.
    """
    rt.charge(1)
    if type(expected) is TypeName and _compare(rt, expected, value) is None:
        return []
    if variants := union_variants(expected):
        attempts = []
        for variant in variants:
            attempts.append(find_mismatches(rt, variant, value, path))
            if not attempts[-1]:
                return []
        return _explain_union(attempts, TypeMismatch(path, Reason.WRONG_TYPE, expected, value))
    if isinstance(expected, TypeIntersection):
        results = [find_mismatches(rt, member, value, path) for member in expected.members]
        return [mismatch for result in results for mismatch in result]
    parts = _split(expected, value)
    if parts is not None:
        return check_parts(rt, parts, path)
    reason = _compare(rt, expected, value)
    return [] if reason is None else [TypeMismatch(path, reason, expected, value)]


def _split(expected: Type, value: Any) -> Iterable[_Part] | None:
    """Pair the parts of a container with their types. Return None if the shapes differ."""
    if type(value) is dict and isinstance(expected, TypeObject):
        field_types = {field.key: field.type for field in expected.fields}
        return _object_parts(field_types, wildcard_of(expected), value)
    if type(value) is list:
        match expected:
            case TypeApplication(name="Array", arguments=(element,)):
                return zip(range(len(value)), repeat(element), value)
            case TypeTuple(elements=elements) if len(elements) == len(value):
                return zip(range(len(value)), elements, value, strict=True)
    return None


def wildcard_of(expected: TypeObject) -> Type | None:
    """Return the type of the fields that `expected` does not list, or None if it allows none."""
    return _ANY if expected.open else expected.wildcard


def _object_parts(
    field_types: Mapping[str, Type], wildcard: Type | None, fields: dict[str, Any]
) -> Iterator[_Part]:
    for name in {**fields, **field_types}:
        yield name, field_types.get(name, wildcard), fields.get(name)


def check_parts(rt: Runtime, parts: Iterable[_Part], parent: Path) -> list[TypeMismatch]:
    """Return the mismatches in some parts of the container at `parent`."""
    mismatches: list[TypeMismatch] = []
    for key, expected, value in parts:
        path = (*parent, key)
        if expected is None:
            rt.charge(1)
            mismatches.append(TypeMismatch(path, Reason.UNEXPECTED_FIELD))
            continue
        result = find_mismatches(rt, expected, value, path)
        if len(result) == 1 and value is None and isinstance(key, str):
            result = [TypeMismatch(path, Reason.MISSING_FIELD, expected)]
        mismatches += result
    return mismatches


def _compare(rt: Runtime, expected: Type, value: Any) -> Reason | None:
    """Compare a value that has no parts to check with its type. Return None if it is valid."""
    match expected:
        case TypeName(name=name) if name in SCALARS:
            return None if SCALARS[name](value) else Reason.WRONG_TYPE
        case TypeName(name=name) if type(value) is Ref:
            # Only the collection is checked. The referenced document need not exist.
            return None if collection_id(rt.schema, name) == value.coll else Reason.WRONG_COLLECTION
        case TypeLiteral(value=literal) if type(literal) is type(value):
            if literal == value:
                return None
            return Reason.WRONG_LITERAL if isinstance(value, str | bool) else Reason.WRONG_TYPE
        case TypeTuple() if type(value) is list:
            return Reason.WRONG_LENGTH
    return Reason.WRONG_TYPE


def collection_id(schema: Schema, type_name: str) -> int | None:
    """Return the ID of the collection whose document type is `C` or `NullC`."""
    for name in (type_name, type_name.removeprefix("Null")):
        if isinstance(definition := schema.names.get(name), CollectionDefinition):
            return definition.id
        if name in SECRET_TYPES:
            return SECRET_TYPES[name]
    return None


# ---------------------------------------------------------------- unions


def union_variants(node: Type) -> tuple[Type, ...]:
    """Return the variants of a union, or () for any other type.

    `T?` is short for `T | Null`, `Ref<C>` for `C | NullC`, and `EmptyRef<C>` for `NullC`.
    """
    if isinstance(node, TypeUnion):
        return node.members
    if isinstance(node, TypeNullable):
        return (*(union_variants(node.base) or (node.base,)), TypeName("Null", node.span))
    match node:
        case TypeApplication(name="Ref", arguments=(TypeName() as collection,)):
            return (collection, TypeName(f"Null{collection.name}", node.span))
        case TypeApplication(name="EmptyRef", arguments=(TypeName() as collection,)):
            return (TypeName(f"Null{collection.name}", node.span),)
    return ()


def _explain_union(attempts: list[list[TypeMismatch]], generic: TypeMismatch) -> list[TypeMismatch]:
    """Choose the most specific errors for a value that matches no variant of a union.

    `attempts` holds the mismatches of each variant. A variant is a candidate if it accepts the
    outer shape of the value, so that all its mismatches lie inside the value. The first of these
    rules that yields an error applies:

    1. Report the fields that no variant allows. If every candidate lacks fields, report them too.
    2. If there is only one candidate, report its mismatches.
    3. If only one candidate has the right set of fields, report its mismatches.
    4. Report `generic`, which names the entire union.
    """
    path = generic.path
    candidates = [result for result in attempts if path not in {each.path for each in result}]
    shared = _rejected_by_all(candidates, len(attempts)) + _required_fields(candidates, path)
    if shared:
        return shared
    if len(candidates) > 1:
        wrong_fields = {Reason.MISSING_FIELD, Reason.UNEXPECTED_FIELD}
        candidates = [
            result for result in candidates if wrong_fields.isdisjoint(m.reason for m in result)
        ]
    if len(candidates) == 1:
        return candidates[0]
    first = attempts[0][0]
    if (first.path, first.reason) == (path, Reason.WRONG_LITERAL):
        return [generic._replace(reason=Reason.WRONG_LITERAL)]
    return [generic]


def _rejected_by_all(candidates: list[list[TypeMismatch]], variants: int) -> list[TypeMismatch]:
    rejections = Counter(
        mismatch.path
        for result in candidates
        for mismatch in result
        if mismatch.reason is Reason.UNEXPECTED_FIELD
    )
    return [
        TypeMismatch(path, Reason.UNEXPECTED_FIELD)
        for path, count in rejections.items()
        if count == variants
    ]


def _required_fields(candidates: list[list[TypeMismatch]], path: Path) -> list[TypeMismatch]:
    """Return one error that lists what each candidate lacks, or none if one lacks nothing."""
    missing = [[m for m in result if m.reason is Reason.MISSING_FIELD] for result in candidates]
    if not missing or not all(missing):
        return []
    path_sets = list(dict.fromkeys(tuple(m.path for m in result) for result in missing))
    if len(path_sets) == len(missing[0]) == 1:
        return missing[0]
    names = tuple(tuple(str(field[-1]) for field in paths) for paths in path_sets)
    return [TypeMismatch(path, Reason.MISSING_FIELD_SETS, field_sets=names)]


# ---------------------------------------------------------------- formatting


def type_text(node: Type) -> str:
    """Format a type for an error message: without defaults, and with `T?` written out."""
    if variants := union_variants(node):
        return " | ".join(map(type_text, variants))
    return compound_type_text(node, type_text)


def compound_type_text(node: Type, part_text: Callable[[Type], str]) -> str:
    """Format a type, with `part_text` for the parts of an object, a tuple or an application."""
    if isinstance(node, TypeObject):
        entries = [(_key_text(field.key), part_text(field.type)) for field in node.fields]
        wildcard = [] if node.wildcard is None else [("*", part_text(node.wildcard))]
        return _object_text(entries + wildcard)
    if isinstance(node, TypeTuple):
        return f"[{', '.join(map(part_text, node.elements))}]"
    if isinstance(node, TypeApplication):
        return f"{node.name}<{', '.join(map(part_text, node.arguments))}>"
    return unparse(node)


def provided_type(value: Any) -> str:
    """Format the exact type of a stored value, such as `{ a: [Int, String] }`."""
    if isinstance(value, dict):
        return _object_text([(_key_text(key), provided_type(item)) for key, item in value.items()])
    if isinstance(value, list):
        return f"[{', '.join(map(provided_type, value))}]"
    if type(value) in _TYPE_NAMES:
        return _TYPE_NAMES[type(value)]
    return "Int" if INT_MIN <= value <= INT_MAX else "Long"


def _object_text(entries: list[tuple[str, str]]) -> str:
    body = ", ".join(f"{key}: {text}" for key, text in entries)
    return f"{{ {body} }}" if body else "{}"


def _key_text(key: str) -> str:
    return key if key.isascii() and key.isidentifier() else quote(key)


def _literal_text(value: str | bool) -> str:
    return quote(value) if isinstance(value, str) else str(value).lower()


def _alternatives(options: list[str]) -> str:
    """Join options as `a`, `a or b`, or `a, b, or c`."""
    if len(options) <= 2:
        return " or ".join(options)
    return f"{', '.join(options[:-1])}, or {options[-1]}"
