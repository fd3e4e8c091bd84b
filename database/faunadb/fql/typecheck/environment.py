"""What can a query name here, and of which type is it? For editors, at `/environment/1`.

    globals   name -> type                 "Math": "MathModule"
    types     type -> its members          "String": {"fields": {"length": "Number", ..}, ..}

Trap: at most `LISTED_MAX` collections and functions are told; the answer says what was cut.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Any, TypeVar

from faunadb.fql.typecheck.signatures import (
    ARITHMETIC,
    COMPARISONS,
    INSTANCES,
    MODULES,
    NAMED,
    SECRETS,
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
_COMPARED = dict.fromkeys(COMPARISONS, "(other: Any) => Boolean")
_OPERATORS = {
    "Number": dict.fromkeys(("+", *ARITHMETIC), "(other: Number) => Number"),
    "String": {"+": "(other: Any) => String"},
}
_GENERIC = frozenset(("Array", "Set", "EventSource"))
Named = TypeVar("Named", CollectionDefinition, FunctionDefinition)


def environment(schema: Schema) -> dict[str, Any]:
    """Return the names and types of a database."""
    collections = sorted(schema.collections.values(), key=lambda coll: coll.id)
    functions = sorted(schema.functions.values(), key=lambda function: function.id)
    names = {name: _shown(texts) for name, texts in global_members().items()}
    names |= {name: f"{name}Module" for name in MODULES}
    names |= {name: f"{name}Collection" for name in (*NAMED, *SECRETS)}
    names |= {name: f"{name}Collection" for name, _ in _called(collections[:LISTED_MAX])}
    names |= {
        name: f"UserFunction<{function.signature or 'Any'}>"
        for name, function in _called(functions[:LISTED_MAX])
    }
    types = dict([*_types_of_users(collections[:LISTED_MAX]), *_built_in_types()])
    told: dict[str, Any] = {
        "globals": dict(sorted(names.items())),
        "types": dict(sorted(types.items())),
    }
    cut = {"collection": len(collections), "function": len(functions)}
    truncated = [kind for kind, count in cut.items() if count > LISTED_MAX]
    return told | ({"truncated_resources": truncated} if truncated else {})


def _called(definitions: Iterable[Named]) -> Iterator[tuple[str, Named]]:
    """Yield each definition with its name, and again with its alias."""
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
    for name in (*NAMED, *SECRETS):
        of = f"{name}Collection"
        yield of, _shape(of, module_members(name) or {}, "server_collection")
        document = NAMED.get(name, name)
        yield document, _shape(document, document_members(name))
        yield _missing(document, of, "name: String" if name in NAMED else "id: ID")


def _types_of_users(
    collections: Iterable[CollectionDefinition],
) -> Iterator[tuple[str, dict[str, Any]]]:
    for name, coll in _called(collections):
        of = f"{name}Collection"
        members = {**collection_members(name), **index_members(name, coll)}
        yield of, _shape(of, members, "user_collection")
        own = {field.name: (field.signature,) for field in coll.fields}
        computed = {field.name: (field.signature or "Any",) for field in coll.computed_fields}
        yield name, _shape(name, {**document_members(name), **own, **computed})
        yield _missing(name, of, "id: ID")


def _missing(document: str, coll: str, known_by: str) -> tuple[str, dict[str, Any]]:
    """Return the type of a document that is not there: null, but for what it is known by."""
    name, kind = known_by.split(": ")
    fields = {"coll": coll, "exists": "() => false", name: kind, "toString": "() => String"}
    return f"Null{document}", {"self": f"Null{document}", "fields": fields, "alias": "Null"}


def _shape(name: str, members: Members, hint: str = "") -> Any:
    generic = name.startswith("<") or hint == "module"  # a collection may be called `A`
    shown = {key: _shown(texts, generic=generic) for key, texts in sorted(members.items())}
    calls = {"apply": shown.pop("()", ""), "access": shown.pop("[]", ""), "type_hint": hint}
    operators = dict(sorted((_COMPARED | _OPERATORS.get(name, {})).items()))
    shape = {"self": name, "fields": shown, "ops": operators, **calls}
    return {key: value for key, value in shape.items() if value}


def _shown(signatures: tuple[str, ...], *, generic: bool = True) -> str:
    """Write a type with its variables in front: `<A, B> (mapper: (A => B)) => Array<B>`."""
    text = signatures[0] if len(signatures) == 1 else " & ".join(f"({one})" for one in signatures)
    variables = sorted(set(_VARIABLE.findall(text))) if generic else []
    return f"<{', '.join(variables)}> {text}" if variables else text
