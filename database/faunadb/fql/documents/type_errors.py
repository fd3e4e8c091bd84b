"""Where a stored value does not fit a type, and in which words.

The shape is that of the original's `SchemaType.validate`: what is given is looked at first, in its
order, then what is missing. A union that nothing fits is told by what its variants agree on
(`_union_failures`): inner failures where one variant is clearly meant, else the whole type.

Trap: "provided" is the precise type of the value, `[Int, String]`, or a text itself where the type
wants another text.
"""

from collections.abc import Mapping, Sequence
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
from faunadb.model.schema import CollectionDefinition
from faunadb.model.values import INT_MAX, INT_MIN, Date, Ref, Time, TransactionTime, Uuid

MISMATCH, MISSING, UNEXPECTED, OTHER = range(4)
Fields = dict[str, Any]


class Misfit(NamedTuple):
    """`about` is the provided type of a MISMATCH, the field's name of a MISSING."""

    path: Path
    text: str
    kind: int
    about: str = ""


_ANY = TypeName("Any", (0, 0))


def misfits(rt: Runtime, kind: Type, value: Any, path: Path) -> list[Misfit]:
    """Return the places at and below `path` that do not fit."""
    rt.tick(1)
    match kind:
        case TypeObject(fields=fields, wildcard=wildcard) if type(value) is dict:
            known = {field.key: field.type for field in fields}
            return struct_misfits(rt, known, _ANY if kind.open else wildcard, value, path)
        case TypeUnion() | TypeNullable() | TypeApplication(name="Ref"):
            return _union(rt, kind, value, path)
        case TypeIntersection(members=members):
            return [found for member in members for found in misfits(rt, member, value, path)]
        case TypeTuple(elements=elements) if type(value) is list:
            if len(value) != len(elements):
                return [Misfit(path, "Invalid tuple arity", OTHER)]
            return _array(rt, elements, value, path)
        case TypeApplication(name="Array", arguments=(element,)) if type(value) is list:
            return _array(rt, [element] * len(value), value, path)
        case TypeLiteral(value=literal):
            return _literal(kind, literal, value, path)
        case TypeName(name=name) if name in SCALARS:
            if SCALARS[name](value):
                return []
        case TypeName(name=name) if type(value) is Ref:
            return _reference(rt, name, value, path)
    return [mismatch(kind, value, path)]


def mismatch(kind: Type, value: Any, path: Path, provided: str | None = None) -> Misfit:
    provided = provided_type(value) if provided is None else provided
    return Misfit(path, f"Expected {type_text(kind)}, provided {provided}", MISMATCH, provided)


def struct_misfits(
    rt: Runtime, known: Mapping[str, Type], wildcard: Type | None, value: Fields, path: Path
) -> list[Misfit]:
    """Look at the fields of an object: the given ones first, then those that are missing."""
    found: list[Misfit] = []
    for key, item in value.items():
        expected = known.get(key, wildcard)
        if expected is not None:
            found += _field(rt, expected, item, (*path, key))
        else:
            found.append(Misfit((*path, key), "Unexpected field provided", UNEXPECTED))
    for key, expected in known.items():
        if key not in value:
            found += _field(rt, expected, None, (*path, key))
    return found


def _field(rt: Runtime, kind: Type, value: Any, path: Path) -> list[Misfit]:
    """A null that its type does not allow is a missing field."""
    found = misfits(rt, kind, value, path)
    if value is None and len(found) == 1 and found[0].kind == MISMATCH and found[0].path == path:
        text = f"Missing required field of type {type_text(kind)}"
        return [Misfit(path, text, MISSING, str(path[-1]))]
    return found


def _array(rt: Runtime, kinds: Sequence[Type], value: list[Any], path: Path) -> list[Misfit]:
    return [
        found
        for place, (kind, item) in enumerate(zip(kinds, value, strict=True))
        for found in misfits(rt, kind, item, (*path, place))
    ]


def _literal(kind: Type, literal: bool | float | str, value: Any, path: Path) -> list[Misfit]:
    if type(literal) is type(value) and literal == value:
        return []
    if type(literal) is type(value) and type(value) in (str, bool):
        shown = quote(value) if type(value) is str else str(value).lower()
        return [mismatch(kind, value, path, shown)]
    return [mismatch(kind, value, path)]


def _reference(rt: Runtime, name: str, value: Ref, path: Path) -> list[Misfit]:
    """A document of the wrong collection; whether it exists is never asked."""
    if wanted_collection(rt, name) == value.coll:
        return []
    text = f"Expected {name} document, provided document from another collection"
    return [Misfit(path, text, OTHER)]


def wanted_collection(rt: Runtime, name: str) -> int | None:
    """Return the number of the collection that `C` or `NullC` names."""
    for known in (name, name.removeprefix("Null")):
        found = rt.schema.names.get(known)
        if isinstance(found, CollectionDefinition):
            return found.id
    return None


# ---------------------------------------------------------------- unions


def _members(kind: Type) -> tuple[Type, ...]:
    """Take a union apart as far as the original sees one: `T?` and `Ref<C>` are unions too."""
    match kind:
        case TypeUnion(members=members):
            return members
        case TypeNullable(base=base, span=span):
            return (*(_members(base) if _is_union(base) else (base,)), TypeName("Null", span))
        case TypeApplication(name="Ref", arguments=(TypeName(name=name),), span=span):
            return (TypeName(name, span), TypeName(f"Null{name}", span))
    return (kind,)


def _is_union(kind: Type) -> bool:
    return isinstance(kind, TypeUnion | TypeNullable) or (
        isinstance(kind, TypeApplication) and kind.name == "Ref"
    )


def _union(rt: Runtime, kind: Type, value: Any, path: Path) -> list[Misfit]:
    members = _members(kind)
    checks = []
    for member in members:
        found = misfits(rt, member, value, path)
        if not found:
            return []
        checks.append(found)
    inner = _inner_failures(checks, path)
    if inner:
        return inner
    first = checks[0][0]
    told = first.about if first.kind == MISMATCH and first.path == path else None
    return [mismatch(kind, value, path, told)]


def _inner_failures(checks: list[list[Misfit]], path: Path) -> list[Misfit]:
    """Return what to say of the inside of a value, nothing when only the whole can be blamed.

    A field that every variant refuses is unexpected; a field that one variant lacks is missing;
    fields that several lack are told together.
    """
    inside = [found for found in checks if all(one.path != path for one in found)]
    refused: dict[Path, list[Misfit]] = {}
    for one in (one for found in inside for one in found if one.kind == UNEXPECTED):
        refused.setdefault(one.path, []).append(one)
    told = [group[0] for group in refused.values() if len(group) == len(checks)]
    lacking: dict[tuple[Path, ...], list[Misfit]] = {}
    for found in inside:
        missing = [one for one in found if one.kind == MISSING]
        lacking.setdefault(tuple(one.path for one in missing), missing)
    if lacking and all(lacking.values()):
        told += _missing_together(list(lacking.values()), path)
    if told:
        return told
    if len(inside) == 1:
        return inside[0]
    typed = [found for found in inside if all(o.kind in (MISMATCH, OTHER) for o in found)]
    return typed[0] if len(typed) == 1 else []


def _missing_together(lacking: list[list[Misfit]], path: Path) -> list[Misfit]:
    if len(lacking) == 1 and len(lacking[0]) == 1:
        return lacking[0]
    listed = [f"[{', '.join(one.about for one in missing)}]" for missing in lacking]
    text = listed[0]
    if len(listed) == 2:
        text = f"{listed[0]} or {listed[1]}"
    elif len(listed) > 2:
        text = f"{', '.join(listed[:-1])}, or {listed[-1]}"
    return [Misfit(path, f"Union requires fields {text}", OTHER)]


# ---------------------------------------------------------------- texts


def type_text(kind: Type) -> str:
    """Write a type as errors show it."""
    match kind:
        case TypeUnion() | TypeNullable() | TypeApplication(name="Ref"):
            return " | ".join(type_text(member) for member in _members(kind))
        case TypeApplication(name=name, arguments=arguments):
            return f"{name}<{', '.join(map(type_text, arguments))}>"
        case TypeTuple(elements=elements):
            return f"[{', '.join(map(type_text, elements))}]"
        case TypeObject(fields=fields, wildcard=wildcard):
            parts = [f"{_key(field.key)}: {type_text(field.type)}" for field in fields]
            if wildcard is not None:
                parts.append(f"*: {type_text(wildcard)}")
            return f"{{ {', '.join(parts)} }}" if parts else "{}"
    return unparse(kind)


def _key(key: str) -> str:
    return key if key.isidentifier() and key.isascii() else quote(key)


def provided_type(value: Any) -> str:
    """Return the precise type of a stored value."""
    match value:
        case None:
            return "Null"
        case list():
            return f"[{', '.join(map(provided_type, value))}]"
        case dict():
            parts = [f"{_key(key)}: {provided_type(item)}" for key, item in value.items()]
            return f"{{ {', '.join(parts)} }}" if parts else "{}"
        case Ref():
            return "Document"
        case int() if type(value) is not bool:
            return "Int" if INT_MIN <= value <= INT_MAX else "Long"
    return _NAMES[type(value)]


_NAMES: dict[type, str] = {
    bool: "Boolean", float: "Double", str: "String", bytes: "Bytes", Time: "Time",
    TransactionTime: "Time", Date: "Date", Uuid: "UUID",
}  # fmt: skip
