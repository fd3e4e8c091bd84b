"""Validation of the names of collections, functions, roles, fields and indexes.

Each `..._failure` function returns the constraint failure to report, or None if the name is valid.

Note: collections and functions share one namespace, which includes their aliases.
"""

import re
from collections.abc import Iterator
from functools import cache
from typing import Any

from faunadb.errors import ConstraintFailure
from faunadb.fql.runtime.documents import MODULES, SYSTEM_BY_NAME
from faunadb.fql.runtime.registry import FIELDS, GLOBALS, METHODS, is_extension
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Collection
from faunadb.fql.runtime.view import Document
from faunadb.fql.syntax.lexer import KEYWORDS
from faunadb.model.schema import RESERVED_FIELDS, SystemCollection

_IDENTIFIER = re.compile(r"[A-Za-z_][A-Za-z0-9_]*", re.ASCII)
_LEGACY_NAME = re.compile(r"[a-zA-Z0-9;@+$\-_.!~%]+")
_RESERVED_NAMES = frozenset(
    ("Any", "Never", "struct", "interface", "type", "function", "collection", "FQL", "_",
     "Credentials")
)  # fmt: skip
_DEFINITIONS = frozenset({"Collection", "Database", "Function"})
_BUILT_IN_ROLES = frozenset({"admin", "server"})


def is_identifier(name: str) -> bool:
    """Return whether `name` can be written in FQL without quotes."""
    return _IDENTIFIER.fullmatch(name) is not None and name not in KEYWORDS


def is_legacy_name(name: str) -> bool:
    """Return whether FQL v4 allowed `name` for a collection, role or access provider."""
    return _LEGACY_NAME.fullmatch(name) is not None


def is_accepted_as_is(rt: Runtime, name: str, old: Document | None) -> bool:
    """Return whether `name` need not be an identifier, because it is imported or unchanged."""
    return (old is not None and old.data["name"] == name) or (
        rt.schema_edit.is_importing and is_legacy_name(name)
    )


@cache
def type_names() -> frozenset[str]:
    """Return the built-in type names that are not also module names."""
    found = {"Ref", "EmptyRef", "NamedRef", "EmptyNamedRef", "Stream", "UserFunction"}
    for module in MODULES:
        if module in SYSTEM_BY_NAME:
            document = f"{module}Def" if module in _DEFINITIONS else module
            found |= {document, f"Null{document}", f"{module}Collection"}
        else:
            found.add(f"{module}Module")
    return frozenset(found)


def identifier_failure(name: str, path: tuple[str | int, ...]) -> ConstraintFailure | None:
    return None if is_identifier(name) and name != "_" else ((path,), "Invalid identifier.")


def global_failure(
    rt: Runtime, name: str, field: str, own_id: int | None
) -> ConstraintFailure | None:
    """Check the name or alias of a collection or function.

    `own_id` is the ID of the definition that is being updated, or None for a new one.
    """
    if any(
        name in reserved for reserved in (KEYWORDS, _RESERVED_NAMES, MODULES, GLOBALS, type_names())
    ):
        return (((field,),), f"The identifier `{name}` is reserved.")
    return identifier_failure(name, (field,)) or duplicate_name_failure(rt, name, field, own_id)


def names_failures(
    rt: Runtime, kind: str, data: dict[str, Any], old: Document | None
) -> Iterator[ConstraintFailure]:
    """Yield the failures of a collection's or function's name and alias, if they have changed."""
    for field in ("name", "alias"):
        name = data.get(field)
        if name is None or (old is not None and old.data.get(field) == name):
            continue
        is_legacy = rt.schema_edit.is_importing and (kind, field) == ("Collection", "name")
        # Privileges name collections, so none may ever have the name of a system collection.
        is_legacy = is_legacy and is_legacy_name(name) and name not in SYSTEM_BY_NAME
        check = duplicate_name_failure if is_legacy else global_failure
        failure = check(rt, name, field, None if old is None else old.id)
        if failure is not None:
            yield failure
    if data.get("alias") == data["name"] and data.get("alias") is not None:
        yield ((("alias",),), f"A {kind} already exists with the name `{data['name']}`")


def duplicate_name_failure(
    rt: Runtime, name: str, field: str, own_id: int | None
) -> ConstraintFailure | None:
    """Check that no other collection or function uses `name`, including this query's writes."""
    for coll, kind in (
        (SystemCollection.COLLECTION, "Collection"),
        (SystemCollection.FUNCTION, "Function"),
    ):
        for document in rt.view.scan(coll):
            rt.charge(1)
            if document.id == own_id:
                continue
            for attribute in ("name", "alias"):
                if document.data.get(attribute) == name:
                    return (((field,),), f"A {kind} already exists with the {attribute} `{name}`")
    return None


def role_failure(name: str) -> ConstraintFailure | None:
    if name in _BUILT_IN_ROLES:
        return ((("name",),), f"The identifier `{name}` is reserved.")
    return identifier_failure(name, ("name",))


def field_failure(name: str, section: str) -> ConstraintFailure | None:
    """Check the name of a field that is declared under the key `section` of a collection."""
    return _member_failure(name, section, reserved=name in RESERVED_FIELDS or name == "ttl")


def index_failure(name: str) -> ConstraintFailure | None:
    """Check the name of an index, which may shadow an extension but no other built-in member."""
    reserved = name in METHODS[Collection] or name in FIELDS[Collection] or name == "createAll"
    reserved = reserved and not is_extension("Collection#", name)
    return _member_failure(name, "indexes", reserved=reserved)


def _member_failure(name: str, section: str, *, reserved: bool) -> ConstraintFailure | None:
    if not is_identifier(name):
        return (((section,),), "Invalid identifier.")
    return (((section,),), f"The name '{name}' is reserved.") if reserved else None
