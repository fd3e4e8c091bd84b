"""Static types of the built-in members, derived from the registry of the standard library.

Each function returns `Members`: a map from a member's name to its type, or to one function type
per overload, in FQL's type notation. The name `()` stands for a call of the value itself and `[]`
for indexing. `A` and `B` are type variables. In the members of `Array<T>`, `Set<T>` and
`EventSource<T>`, `A` is `T`. All numeric types have the static type `Number`.

The type checker and the `/environment/1` endpoint use these types. To change one, edit the
member's declaration in `stdlib`.
"""

from collections.abc import Mapping
from functools import cache
from string import Template

from faunadb.cache import memoized, text_bytes
from faunadb.fql.runtime.registry import DECLARATIONS
from faunadb.fql.stdlib import STANDARD_LIBRARY
from faunadb.model.schema import CollectionDefinition, ComputedField, FieldDefinition, Path

assert STANDARD_LIBRARY  # Importing the library fills `DECLARATIONS`.

Members = Mapping[str, tuple[str, ...]]

DEFINITION_TYPES = {
    "Collection": "CollectionDef",
    "Function": "FunctionDef",
    "Role": "Role",
    "Database": "Database",
    "AccessProvider": "AccessProvider",
}
"""The document type of each system collection whose documents are identified by name."""

SECRET_TYPES = ("Key", "Token", "Credential")
"""The system collections whose documents are identified by ID, and their document types."""

INSTANCES = (
    "String", "Number", "Boolean", "Bytes", "Time", "TransactionTime", "Date", "UUID", "ID",
    "Array", "Set", "EventSource", "Null", "SetCursor",
)  # fmt: skip
"""The built-in value types that have members."""

MODULES = (
    *INSTANCES,
    "Int",
    "Long",
    "Double",
    "Float",
    "Object",
    "Struct",
    "Doc",
    "Math",
    "Query",
    "FQL",
)
"""The built-in modules other than the system collections."""

COMPARISONS = ("==", "!=", "<", "<=", ">", ">=")
ARITHMETIC = ("-", "*", "/", "%", "**", "&", "|", "^")
# Members of `Document#` that the documents of system collections do not inherit.
_USER_DOCUMENT_ONLY = frozenset({"ttl", "data", "updateData", "replaceData"})


def _members(owner: str, coll: str = "") -> Members:
    """Return the members of a registry owner, with `$coll` and `$doc` filled in for `coll`."""
    doc = coll if owner == "Collection#" else DEFINITION_TYPES.get(coll, coll)
    return {
        name: tuple(Template(text).substitute(coll=coll, doc=doc) for text in declaration.types)
        for name, declaration in DECLARATIONS.get(owner, {}).items()
        if not declaration.hidden
    }


def _members_bytes(name: str) -> int:
    return 64 * text_bytes(name)  # each signature may repeat the name


@memoized(_members_bytes)
def instance_members(name: str) -> Members | None:
    """Return the members of a value of a built-in type, or None if `name` is not such a type."""
    return _members(f"{name}#") if name in INSTANCES else None


@cache
def global_members() -> Members:
    """Return the global functions."""
    return _members("")


@memoized(_members_bytes)
def module_members(name: str) -> Members | None:
    """Return the members of a built-in module or system collection, or None for other names."""
    if name in MODULES or name in DEFINITION_TYPES or name in SECRET_TYPES:
        return _members(name, name)
    return None


@memoized(_members_bytes)
def collection_members(name: str) -> Members:
    """Return the members of the user collection `name`, not including its indexes."""
    return _members("Collection#", name)


def index_members(name: str, coll: CollectionDefinition) -> Members:
    """Return the lookup method of each index of `coll`, using `name` as the document type."""
    found: dict[str, tuple[str, ...]] = {}
    for index in coll.indexes:
        terms = [_parameter(coll, path, number) for number, path in enumerate(index.terms, 1)]
        overloads = [terms, [*terms, "range: { *: Any }"]]
        if index.text is not None:
            required = [[*terms, "text: String"], ["text: String"]][: 1 + bool(terms)]
            options = "options: { prefix: Boolean?, anyWord: Boolean? }"
            overloads = [each for one in required for each in (one, [*one, options])]
        found[index.name] = tuple(
            f"({', '.join(overload)}) => Set<{name}>" for overload in overloads
        )
    found.pop("", None)
    return found


def _parameter(coll: CollectionDefinition, term: Path, number: int) -> str:
    """Name an index term after its field, with the field's type if it is declared."""
    name = str(term.parts[-1])
    kind = "Any"
    if len(term.parts) == 1 and not term.mva:
        fields: list[FieldDefinition | ComputedField] = [*coll.fields, *coll.computed_fields]
        kind = next((field.signature for field in fields if field.name == name), None) or kind
    return f"{name if name.isidentifier() else f'term{number}'}: {kind}"


@memoized(_members_bytes)
def document_members(coll: str) -> Members:
    """Return the built-in members of a document of the user or system collection `coll`."""
    members = _members("Document#", coll)
    if coll not in DEFINITION_TYPES and coll not in SECRET_TYPES:
        return members
    shared = {name: types for name, types in members.items() if name not in _USER_DOCUMENT_ONLY}
    if coll in SECRET_TYPES:
        return {**shared, **_members(f"{coll}#", coll)}
    del shared["id"]
    return {**shared, **_members("Definition#", coll)}
