"""List of all built-in functions and fields, for the program generator.

The list is read from the registry, so new built-ins are fuzzed automatically.

Note: result types come from `faunadb.fql.typecheck.signatures`. A member without a signature there
has the result type "Any".
"""

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

import faunadb.fql.compile  # noqa: F401 - registers the built-ins
from faunadb.fql.runtime import registry
from faunadb.fql.runtime.registry import Overload
from faunadb.fql.typecheck import signatures
from faunadb.fql.typecheck.signatures import Members


class Call(msgspec.Struct, frozen=True):
    """A method or field of the type or module `owner`. A field has no `overloads`."""

    owner: str  # "String#" for instances, "Math" for a module, "" for globals
    name: str  # "()" calls the owner itself
    overloads: tuple[Overload, ...]
    result_type: str


_DOCUMENTS = frozenset(
    {"Ref", "NamedRef", "NullDoc", *signatures.DEFINITION_TYPES.values(), *signatures.SECRET_TYPES}
)


def _calls() -> Iterator[Call]:
    for owner, kinds in registry.INSTANCES.items():
        match owner:
            case "Document#":
                signatures_by_name = signatures.document_members("Doc")
            case "Collection#":
                signatures_by_name = signatures.collection_members("Doc")
            case _:
                signatures_by_name = signatures.instance_members(owner[:-1]) or {}
        yield from _members(owner, registry.METHODS.get(kinds[0], {}), signatures_by_name)
        yield from _members(owner, registry.FIELDS.get(kinds[0], {}), signatures_by_name)
    for owner in {**registry.STATICS, **registry.STATIC_FIELDS, **registry.CONSTRUCTORS}:
        signatures_by_name = signatures.module_members(owner) or {}
        yield from _members(owner, registry.STATICS.get(owner, {}), signatures_by_name)
        yield from _members(owner, registry.STATIC_FIELDS.get(owner, {}), signatures_by_name)
        if owner in registry.CONSTRUCTORS:
            yield from _members(owner, {"()": registry.CONSTRUCTORS[owner]}, signatures_by_name)
    functions = {name: bound.method for name, bound in registry.GLOBALS.items()}
    yield from _members("", functions, signatures.global_members())
    for table in registry.SYSTEM_METHODS.values():
        yield from _members("Document#", table, {})


def _members(owner: str, table: Mapping[str, Any], signatures_by_name: Members) -> Iterator[Call]:
    for name, member in table.items():
        signature = signatures_by_name.get(name, ("Any",))[0]
        yield Call(owner, name, getattr(member, "overloads", ()), _result_type(signature))


def _result_type(signature: str) -> str:
    """Return the result type of a signature without its type arguments."""
    result = signature.rpartition("=> ")[2]
    if result[:1] in "[{":
        return "Array" if result[0] == "[" else "Struct"
    name = result.partition(" ")[0].partition("<")[0]
    return "Doc" if name in _DOCUMENTS else "Boolean" if name == "true" else name


CALLS = tuple(_calls())
