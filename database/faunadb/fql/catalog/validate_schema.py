"""Validation of the references between definitions, at the end of a query that changed them.

For example, a field type may name only existing collections, and a role only existing resources.
The check runs once at the end, so that one query can create definitions that refer to each other,
in any order.

Note: only two kinds of error are reported: those in a definition that this query wrote, and
references to a name that it removed. An error that the schema already had must not block unrelated
changes.
"""

from collections.abc import Container, Iterator
from typing import Any, NamedTuple

from faunadb.fql.documents.field_types import parsed_type
from faunadb.fql.documents.type_errors import find_mismatches, type_text
from faunadb.fql.runtime.authorization import BUILT_IN_ROLES, as_object_list
from faunadb.fql.runtime.budget import ROW_STEPS, STEPS_OFF_LOOP
from faunadb.fql.runtime.documents import MODULES, SYSTEM_BY_NAME
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import Document
from faunadb.fql.syntax.nodes import (
    Chain,
    Field,
    Lambda,
    Literal,
    This,
    TypeApplication,
    TypeFunction,
    TypeLiteral,
    TypeName,
    Variable,
)
from faunadb.fql.syntax.parser import parse_expression, parse_type
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.field_types import SCALARS
from faunadb.model.schema import SystemCollection

_PERSISTABLE = frozenset(SCALARS) - {"Never", "UUID", "TransactionTime", "Doc"}
_APPLICABLE = frozenset({"Array", "Ref"})
_SCHEMA_COLLECTIONS = frozenset(
    {
        SystemCollection.COLLECTION,
        SystemCollection.FUNCTION,
        SystemCollection.ROLE,
        SystemCollection.ACCESS_PROVIDER,
    }
)
_SECRET_TYPES = frozenset({"Key", "Token", "Credential"})
_SCHEMA_BYTES_ON_LOOP_MAX = 128 * 1024  # in the units of `Schema.size_bytes`
_CHECK_STEPS = 200  # The cost of walking the field types of one definition.


class SchemaError(NamedTuple):
    """An error in one definition, which is identified by (system collection, name).

    `field` names the field concerned, or is "" if there is none. `default` is true if the error is
    in that field's default value rather than in its type.
    """

    definition: tuple[int, str]
    text: str
    field: str = ""
    default: bool = False


Problem = tuple[str, str] | tuple[str, str, str] | tuple[str, str, str, bool]
"""The unresolved name ("" if none), then the `text`, `field` and `default` of a `SchemaError`."""


def charge_schema_change(rt: Runtime) -> None:
    """Move a change of a large schema to a worker, because it parses the existing definitions."""
    if rt.schema.size_bytes > _SCHEMA_BYTES_ON_LOOP_MAX:
        rt.charge(STEPS_OFF_LOOP)


def find_schema_errors(rt: Runtime) -> list[SchemaError]:
    """Return the inconsistencies that the current query introduced."""
    if not any(coll in _SCHEMA_COLLECTIONS for coll, _ in rt.redefined):
        return []  # A query that wrote only secrets, such as a login, skips the scan.
    charge_schema_change(rt)
    collections = _definitions(rt, SystemCollection.COLLECTION)
    types = _names(collections) | _SECRET_TYPES
    functions = _names(_definitions(rt, SystemCollection.FUNCTION))
    roles = _definitions(rt, SystemCollection.ROLE)
    providers = _definitions(rt, SystemCollection.ACCESS_PROVIDER)
    resources = types | SYSTEM_BY_NAME.keys()
    before = rt.schema.names.keys() | rt.schema.roles.keys()
    removed = frozenset(before - types - functions - _names(roles))
    return [
        *_type_name_conflicts(rt, collections),
        *_new_errors(rt, collections, removed, types, _type_problems),
        *_new_errors(rt, collections, frozenset(), (rt, types), _default_problems),
        *_new_errors(rt, collections, frozenset(), (rt, types, functions), _index_problems),
        *_new_errors(rt, roles, removed, resources, _membership_problems),
        *_new_errors(rt, roles, removed, resources | functions, _privilege_problems),
        *_new_errors(rt, providers, removed, _names(roles), _provider_problems),
    ]


def _definitions(rt: Runtime, coll: int) -> list[Document]:
    found = list(rt.view.scan(coll))
    rt.charge(len(found) * ROW_STEPS)
    return found


def _names(definitions: list[Document]) -> frozenset[str]:
    names = (document.data.get(key) for document in definitions for key in ("name", "alias"))
    return frozenset(name for name in names if isinstance(name, str))


def _new_errors(
    rt: Runtime, definitions: list[Document], removed: frozenset[str], known: Any, find: Any
) -> Iterator[SchemaError]:
    """Yield the errors that `find` reports for written definitions and for removed names."""
    for document in definitions:
        written = (document.coll, document.id) in rt.redefined
        if written or removed:
            rt.charge(_CHECK_STEPS)
            rt.compiler.check(str(document.data))  # `find` parses its signatures and bodies
            for name, *problem in find(document.data, known):
                if written or name in removed:
                    yield SchemaError((document.coll, str(document.data["name"])), *problem)


def _type_name_conflicts(rt: Runtime, collections: list[Document]) -> Iterator[SchemaError]:
    """Yield conflicts among the types `C`, `NullC` and `CCollection` of each name or alias `C`."""
    names = [
        (document, key, name)
        for document in collections
        for key in ("name", "alias")
        if isinstance(name := document.data.get(key), str)
    ]
    owners: dict[str, set[int]] = {}
    for document, _, name in names:
        for type_name in _generated_types(name):
            owners.setdefault(type_name, set()).add(document.id)
    for document, key, name in names:
        conflicts = [
            type_name for type_name in _generated_types(name) if owners[type_name] != {document.id}
        ]
        if conflicts and (document.coll, document.id) in rt.redefined:
            yield SchemaError(
                (document.coll, str(document.data["name"])),
                f"The collection {key} `{name}` generates types that conflict with the following "
                f"existing types: {', '.join(conflicts)}",
            )


def _generated_types(name: str) -> tuple[str, str, str]:
    return name, f"Null{name}", f"{name}Collection"


def _type_problems(data: dict[str, Any], known: frozenset[str]) -> Iterator[Problem]:
    for name, field in data.get("fields", {}).items():
        unstorable = f"Field `{name}` in collection {data['name']} is not persistable"
        for node in walk_nodes(parsed_type(field["signature"])):
            match node:
                case TypeFunction():
                    yield "", unstorable, name
                case TypeApplication(name=applied) if applied not in _APPLICABLE:
                    yield "", unstorable, name
                case TypeApplication(name="Ref", arguments=(TypeName(),)):
                    pass
                case TypeApplication(name="Ref"):  # the argument must be one collection name
                    yield "", unstorable, name
                case TypeName(name=named) if named in SCALARS:
                    if named not in _PERSISTABLE:
                        yield "", unstorable, name
                case TypeName(name=named) if not {named, named.removeprefix("Null")} & known:
                    yield named.removeprefix("Null"), f"Unknown type `{named}`"
    for field in data.get("computed_fields", {}).values():
        for node in walk_nodes(parse_type(field.get("signature", "Any"))):
            if isinstance(node, TypeName) and node.name not in MODULES and node.name not in SCALARS:
                plain = node.name.removeprefix("Null").removesuffix("Collection")
                if not {node.name, plain} & known:
                    yield plain, f"Unknown type `{node.name}`"
    if data.get("wildcard", "Any") != "Any":
        yield "", "Top-level wildcard must have type `Any`", "*"


def _default_problems(
    data: dict[str, Any], known: tuple[Runtime, frozenset[str]]
) -> Iterator[Problem]:
    """Check that literal defaults have their field's type. Others are checked when they are
    used.
    """
    rt, types = known
    if next(_type_problems(data, types), None) is not None:
        return
    for name, field in data.get("fields", {}).items():
        match parse_expression(field.get("default", "{}")):
            case Literal(value=value) as literal:
                field_type = parsed_type(field["signature"])
                widened = float(value) if type(value) is int else value  # 1 is also a valid Double.
                if find_mismatches(rt, field_type, value, ()) and find_mismatches(
                    rt, field_type, widened, ()
                ):
                    literal_text = "Null" if value is None else unparse(literal)
                    relation = (
                        "the value" if isinstance(field_type, TypeLiteral) else "a subtype of"
                    )
                    subject = (
                        f"`{literal_text}`"
                        if isinstance(field_type, TypeLiteral)
                        else f"Type `{literal_text}`"
                    )
                    yield "", f"{subject} is not {relation} `{type_text(field_type)}`", name, True


def _index_problems(
    data: dict[str, Any], known: tuple[Runtime, frozenset[str], frozenset[str]]
) -> Iterator[Problem]:
    """Check that indexed computed fields depend only on their document, if type checking is on."""
    rt, types, functions = known
    computed = data.get("computed_fields", {})
    if not (rt.context.typechecked and computed):
        return
    for name in sorted(_indexed_fields(data) & computed.keys()):
        body = parse_expression(computed[name]["body"])
        for operation in sorted(
            set(_forbidden_operations(body, computed.keys(), types, functions))
        ):
            yield "", f"Computed fields used in indexes or constraints cannot {operation}", name


def _indexed_fields(data: dict[str, Any]) -> frozenset[str]:
    """Return the top-level fields that indexes and unique constraints use."""
    parts: list[Any] = []
    for index in data.get("indexes", {}).values():
        parts += [*(index.get("terms") or ()), *(index.get("values") or ())]
    for constraint in data.get("constraints", ()):
        parts += constraint.get("unique") or ()
    paths = (part["field"] if isinstance(part, dict) else part for part in parts)
    return frozenset(str(path).lstrip(".").split(".")[0] for path in paths)


def _forbidden_operations(
    body: Any, computed: Container[str], types: frozenset[str], functions: frozenset[str]
) -> Iterator[str]:
    """Yield a phrase for each operation in `body` that an indexed computed field may not use."""
    parameters = {each.name for each in body.parameters} if isinstance(body, Lambda) else set()
    for node in walk_nodes(body):
        match node:
            case Variable(name=name) if name in parameters:
                pass
            case Variable(name=name) if name in functions:
                yield "call UDFs"
            case Variable(name=name) if name in types or name in SYSTEM_BY_NAME:
                yield "access collections"
            case Chain(base=Variable(name=name), links=(Field(name=field), *_)) if (
                name in parameters
            ):
                yield from _forbidden_field_access(field, computed)
            case Chain(base=This(), links=(Field(name=field), *_)):
                yield from _forbidden_field_access(field, computed)


def _forbidden_field_access(name: str, computed: Container[str]) -> Iterator[str]:
    if name == "ts":
        yield "use a doc's ts field"
    elif name in computed:
        yield "use computed fields"


def _membership_problems(data: dict[str, Any], known: frozenset[str]) -> Iterator[tuple[str, str]]:
    return _resource_problems(as_object_list(data.get("membership")), known)


def _privilege_problems(data: dict[str, Any], known: frozenset[str]) -> Iterator[tuple[str, str]]:
    return _resource_problems(as_object_list(data.get("privileges")), known)


def _resource_problems(
    items: list[dict[str, Any]], known: frozenset[str]
) -> Iterator[tuple[str, str]]:
    for item in items:
        resource = str(item.get("resource"))
        if resource not in known:
            yield resource, f"Resource `{resource}` does not exist"


def _provider_problems(data: dict[str, Any], known: frozenset[str]) -> Iterator[tuple[str, str]]:
    roles = data.get("roles") or []
    for item in roles if isinstance(roles, list) else [roles]:
        role = str(item["role"] if isinstance(item, dict) else item)
        if role in BUILT_IN_ROLES:
            yield role, f"Builtin role `{role}` is not allowed"
        elif role not in known:
            yield role, f"Role `{role}` does not exist"
