"""What can be called and operated on, read from the product: new functions are in it by themselves.

Trap: what a function gives is known from `signatures` only, so "Any" for those without one.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

import faunadb.fql.compile  # noqa: F401 - declares every function
from faunadb.fql.runtime import registry
from faunadb.fql.runtime.registry import Overload
from faunadb.fql.typecheck import signatures
from faunadb.fql.typecheck.signatures import Members


class Call(msgspec.Struct, frozen=True):
    """A member of values of the type `owner`, or of the module; no `overloads`: a field."""

    owner: str  # "String#", "Math", "" for globals
    name: str  # "()" calls the owner itself
    overloads: tuple[Overload, ...]
    gives: str


_DOCUMENTS = frozenset(
    {"Ref", "NamedRef", "NullDoc", *signatures.NAMED.values(), *signatures.SECRETS}
)


def _calls() -> Iterator[Call]:
    for owner, kinds in registry.INSTANCES.items():
        match owner:
            case "Document#":
                known = signatures.document_members("Doc")
            case "Collection#":
                known = signatures.collection_members("Doc")
            case _:
                known = signatures.instance_members(owner[:-1]) or {}
        yield from _members(owner, registry.METHODS.get(kinds[0], {}), known)
        yield from _members(owner, registry.FIELDS.get(kinds[0], {}), known)
    for owner in {**registry.STATICS, **registry.STATIC_FIELDS, **registry.CONSTRUCTORS}:
        known = signatures.module_members(owner) or {}
        yield from _members(owner, registry.STATICS.get(owner, {}), known)
        yield from _members(owner, registry.STATIC_FIELDS.get(owner, {}), known)
        if owner in registry.CONSTRUCTORS:
            yield from _members(owner, {"()": registry.CONSTRUCTORS[owner]}, known)
    functions = {name: bound.method for name, bound in registry.GLOBALS.items()}
    yield from _members("", functions, signatures.global_members())
    for table in registry.SYSTEM_METHODS.values():
        yield from _members("Document#", table, {})


def _members(owner: str, table: Mapping[str, Any], known: Members) -> Iterator[Call]:
    for name, made in table.items():
        said = known.get(name, ("Any",))[0]
        yield Call(owner, name, getattr(made, "overloads", ()), _kind(said))


def _kind(said: str) -> str:
    """Return the type that a signature ends in, without what it is made of."""
    result = said.rpartition("=> ")[2]
    if result[:1] in "[{":
        return "Array" if result[0] == "[" else "Struct"
    name = result.partition(" ")[0].partition("<")[0]
    return "Doc" if name in _DOCUMENTS else "Boolean" if name == "true" else name


CALLS = tuple(_calls())
