"""The response of `/environment/1`: the global names and types of a database, for editors.

`globals` maps each name to its type, as in `"Math": "MathModule"`. `types` maps each type to its
members, as in `"String": {"fields": {"length": "Number", ...}, ...}`.

Note: at most `LISTED_MAX` collections and `LISTED_MAX` functions are listed. The key
`truncated_resources` names the kinds that exceeded the limit.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Any

from faunadb.fql.typecheck.signatures import (
    ARITHMETIC,
    COMPARISONS,
    DEFINITION_TYPES,
    INSTANCES,
    MODULES,
    SECRET_TYPES,
    Members,
    collection_members,
    document_members,
    global_members,
    index_members,
    instance_members,
    module_members,
)
from faunadb.model.schema import CollectionDefinition, FunctionDefinition, Schema

LISTED_MAX = 1000
_VARIABLE = re.compile(r"\b[A-Z]\b")
_COMPARISON_TYPES = dict.fromkeys(COMPARISONS, "(other: Any) => Boolean")
_OPERATORS = {
    "Number": dict.fromkeys(("+", *ARITHMETIC), "(other: Number) => Number"),
    "String": {"+": "(other: Any) => String"},
}
_GENERIC = frozenset(("Array", "Set", "EventSource"))


def environment(schema: Schema) -> dict[str, Any]:
    """Return the JSON body that describes the built-in and user-defined names of `schema`."""
    collections = sorted(schema.collections.values(), key=lambda coll: coll.id)
    functions = sorted(schema.functions.values(), key=lambda function: function.id)
    names = {name: _format_type(texts) for name, texts in global_members().items()}
    names |= {name: f"{name}Module" for name in MODULES}
    names |= {name: f"{name}Collection" for name in (*DEFINITION_TYPES, *SECRET_TYPES)}
    names |= {name: f"{name}Collection" for name, _ in _by_name_and_alias(collections[:LISTED_MAX])}
    names |= {
        name: f"UserFunction<{function.signature or 'Any'}>"
        for name, function in _by_name_and_alias(functions[:LISTED_MAX])
    }
    types = dict([*_user_collection_types(collections[:LISTED_MAX]), *_built_in_types()])
    response: dict[str, Any] = {
        "globals": dict(sorted(names.items())),
        "types": dict(sorted(types.items())),
    }
    counts = {"collection": len(collections), "function": len(functions)}
    truncated = [kind for kind, count in counts.items() if count > LISTED_MAX]
    return response | ({"truncated_resources": truncated} if truncated else {})


def _by_name_and_alias[Definition: (CollectionDefinition, FunctionDefinition)](
    definitions: Iterable[Definition],
) -> Iterator[tuple[str, Definition]]:
    """Yield each definition under its name, and again under its alias if it has one."""
    for definition in definitions:
        yield definition.name, definition
        if definition.alias is not None:
            yield definition.alias, definition


def _built_in_types() -> Iterator[tuple[str, dict[str, Any]]]:
    for name in INSTANCES:
        members = instance_members(name) or {}
        yield name, _shape(f"<A> {name}<A>" if name in _GENERIC else name, members)
    for name in MODULES:
        yield f"{name}Module", _shape(f"{name}Module", module_members(name) or {}, "module")
    for name in (*DEFINITION_TYPES, *SECRET_TYPES):
        collection_type = f"{name}Collection"
        yield (
            collection_type,
            _shape(collection_type, module_members(name) or {}, "server_collection"),
        )
        document = DEFINITION_TYPES.get(name, name)
        yield document, _shape(document, document_members(name))
        yield _null_document_type(
            document, collection_type, "name: String" if name in DEFINITION_TYPES else "id: ID"
        )


def _user_collection_types(
    collections: Iterable[CollectionDefinition],
) -> Iterator[tuple[str, dict[str, Any]]]:
    for name, coll in _by_name_and_alias(collections):
        collection_type = f"{name}Collection"
        members = {**collection_members(name), **index_members(name, coll)}
        yield collection_type, _shape(collection_type, members, "user_collection")
        declared = {field.name: (field.signature,) for field in coll.fields}
        computed = {field.name: (field.signature or "Any",) for field in coll.computed_fields}
        yield name, _shape(name, {**document_members(name), **declared, **computed})
        yield _null_document_type(name, collection_type, "id: ID")


def _null_document_type(document: str, coll: str, key_field: str) -> tuple[str, dict[str, Any]]:
    """Return the name and shape of the type of a missing document.

    It is an alias of Null that retains `coll` and `key_field`, which is written as "name: Type".
    """
    name, kind = key_field.split(": ")
    fields = {"coll": coll, "exists": "() => false", name: kind, "toString": "() => String"}
    return f"Null{document}", {"self": f"Null{document}", "fields": fields, "alias": "Null"}


def _shape(name: str, members: Members, hint: str = "") -> Any:
    # A collection can be named `A`, so only built-in types have type variables.
    generic = name.startswith("<") or hint == "module"
    fields = {key: _format_type(texts, generic=generic) for key, texts in sorted(members.items())}
    calls = {"apply": fields.pop("()", ""), "access": fields.pop("[]", ""), "type_hint": hint}
    operators = dict(sorted((_COMPARISON_TYPES | _OPERATORS.get(name, {})).items()))
    shape = {"self": name, "fields": fields, "ops": operators, **calls}
    return {key: value for key, value in shape.items() if value}


def _format_type(signatures: tuple[str, ...], *, generic: bool = True) -> str:
    """Format a type with its type variables in front: `<A, B> (mapper: (A => B)) => Array<B>`."""
    text = signatures[0] if len(signatures) == 1 else " & ".join(f"({one})" for one in signatures)
    variables = sorted(set(_VARIABLE.findall(text))) if generic else []
    return f"<{', '.join(variables)}> {text}" if variables else text
