"""The types that a database's schema declares: its global names, documents and index paths.

A limited caller, which may not read definitions, sees only the declared types of the collections
and functions on which one of its roles has a privilege. Of the others, only the names, the names of
the indexes and the number of their terms are known, because running a query reveals those to every
caller. See "What type checking reveals" in `docs/explanation/threat-model.md`.

Invariant: nothing that is hidden from a caller affects its check, not even the count of the work.
"""

from collections.abc import Callable, Iterator, Sequence
from copy import copy
from typing import Any

from faunadb.cache import code_bytes, memoized
from faunadb.fql.documents.write_plan import parsed_type
from faunadb.fql.runtime.documents import MODULES
from faunadb.fql.runtime.names import type_names
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.parser import parse_lambda
from faunadb.fql.typecheck.annotations import GENERIC_TYPES, SYSTEM_DOCUMENTS, static_type
from faunadb.fql.typecheck.signatures import DEFINITION_TYPES
from faunadb.fql.typecheck.static_types import (
    ANY,
    Document,
    Module,
    Presence,
    Type,
    unknown,
)
from faunadb.fql.typecheck.work import Work
from faunadb.model.schema import CollectionDefinition, FunctionDefinition, Schema

_UNCHECKED_TYPES = frozenset({"_", "Document", "NullDoc", "NullDocument", "Uuid"})
_CHARS_PER_UNIT = 8


class SchemaTypes:
    """Looks up the types that one schema declares, and parses each stored text at most once.

    `roles` are the user-defined roles of a limited caller, or None if everything is visible.
    """

    keeps_variants = False
    """Whether similar members of a written union, such as objects with equal keys, stay apart."""

    hides_fields = False
    """Whether the fields of all documents are `Any`. See `without_fields`."""

    def __init__(self, schema: Schema, work: Work, roles: tuple[str, ...] | None = None) -> None:
        self.schema = schema
        self.work = work
        self.is_restricted = roles is not None
        self._roles = roles or ()
        self._types: dict[str, Type] = {}
        self._fields: dict[int, dict[str, str]] = {}
        # The types of functions and computed fields that have no signature, by (ID, field name).
        self.inferred: dict[tuple[int, str], Type] = {}

    def without_fields(self) -> SchemaTypes:
        """Return these types as if no collection declared anything about its documents."""
        types = copy(self)
        types.hides_fields = True
        types.inferred = {}
        return types

    def collection(self, name: str) -> CollectionDefinition | None:
        """Return the user collection with this name or alias, or None."""
        found = self.schema.names.get(name)
        return found if isinstance(found, CollectionDefinition) else None

    def visible_collection(self, name: str) -> CollectionDefinition | None:
        """Return the collection if the caller may learn about its fields, or None."""
        coll = self.collection(name)
        return coll if coll is not None and self.is_visible(coll) else None

    def is_visible(self, definition: CollectionDefinition | FunctionDefinition) -> bool:
        """Return whether the caller may learn the types that a definition declares.

        A privilege with a predicate counts, even if the predicate never passes.
        """
        is_function = isinstance(definition, FunctionDefinition)
        if self.hides_fields and not is_function:
            return False
        if not self.is_restricted:
            return True
        self.work.charge(len(self._roles) // 4)
        return any(
            allowed and (action == "call") == is_function
            for role in self._roles
            for name in (definition.name, definition.alias or "")
            for actions in self.schema.privileges(role).get(name, ())
            for action, allowed in actions.items()
        )

    def visible_names(self) -> Iterator[str]:
        """Yield the names of collections and functions that may be suggested to the caller."""
        if not self.is_restricted:
            yield from self.schema.names
        for role in self._roles:
            for name in self.schema.privileges(role):
                if name in self.schema.names and self.is_visible(self.schema.names[name]):
                    yield name

    def function(self, name: str) -> FunctionDefinition | None:
        """Return the user-defined function with this name or alias, or None."""
        found = self.schema.names.get(name)
        return found if isinstance(found, FunctionDefinition) else None

    def identity(self, document: Document) -> int | str | None:
        """Return a value that identifies a document's collection, or None if it is unknown."""
        name = "Credential" if document.name == "Credentials" else document.name
        name = DEFINITION_TYPES.get(name, name)
        if name in SYSTEM_DOCUMENTS:
            return name
        coll = self.collection(name)
        return None if coll is None else coll.id

    def named_type(self, name: str) -> Type | None:
        """Return the type that is called `name`, or None if there is none."""
        if self.collection(name) is not None:
            return Document(name)
        if self.collection(name.removeprefix("Null")) is not None:
            return Document(name.removeprefix("Null"), Presence.MISSING)
        if self.collection(name.removesuffix("Collection")) is not None:
            return Module(name.removesuffix("Collection"), is_collection=True)
        is_built_in = name in MODULES or name in type_names() or name in _UNCHECKED_TYPES
        return unknown(name) if is_built_in or "." in name else None

    def written_type(self, node: nodes.Type, on_unknown: Callable[[Any], object]) -> Type:
        """Convert a written type. `on_unknown` receives the node of each invalid part."""
        self.work.charge(1)

        def resolve(named: nodes.TypeName | nodes.TypeApplication) -> Type:
            is_misapplied = isinstance(named, nodes.TypeApplication) and named.name in GENERIC_TYPES
            found = None if is_misapplied else self.named_type(named.name)
            if found is None:
                on_unknown(named)
            return found or ANY

        return static_type(
            node, resolve, keeps_variants=self.keeps_variants, on_part=self.work.charge_type
        )

    def parsed_type(self, text: str) -> nodes.Type:
        """Parse a stored field type or signature."""
        self.work.on_parse(text)
        return parsed_type(text)

    def stored_type(self, text: str) -> Type:
        """Return the type of a stored field type or signature. An unknown name is `Any`."""
        if text not in self._types:
            self._types[text] = self.written_type(self.parsed_type(text), lambda _: None)
        return self._types[text]

    def parsed_lambda(self, text: str) -> nodes.Lambda | nodes.ShortLambda:
        """Parse the stored body of a function, predicate or computed field."""
        self.work.on_parse(text)
        self.work.charge(1 + len(text) // _CHARS_PER_UNIT**2)
        return _parsed_lambda(self.schema.scope, text)

    def field_signatures(self, coll: CollectionDefinition) -> dict[str, str]:
        """Return the written type of each defined field."""
        if coll.id not in self._fields:
            self.work.charge(len(coll.fields) // _CHARS_PER_UNIT)
            self._fields[coll.id] = {field.name: field.signature for field in coll.fields}
        return self._fields[coll.id]

    def field_names(self, coll: CollectionDefinition) -> Sequence[str]:
        """Return the names of the defined and the computed fields."""
        return [*self.field_signatures(coll), *[field.name for field in coll.computed_fields]]


def is_open(coll: CollectionDefinition) -> bool:
    """Return whether the collection's documents can have fields that it does not define."""
    return coll.wildcard is not None or not coll.fields


@memoized(lambda _, text: code_bytes(text))
def _parsed_lambda(database: int, text: str) -> nodes.Lambda | nodes.ShortLambda:
    return parse_lambda(text)
