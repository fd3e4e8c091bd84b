"""The search for stored code that may still read a field which a schema change takes away.

Such code would find null, which can make a role grant access. The type checker refuses it only
where it knows the type, and not in a function without a signature or beside a wildcard.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any, NamedTuple

from faunadb.fql.fsl.files import KINDS, Change, Definitions, live_definitions
from faunadb.fql.fsl.to_definition import Fields, split_path
from faunadb.fql.runtime.authorization import ADMIN_ONLY_COLLECTIONS, as_object_list
from faunadb.fql.runtime.reached_code import reached_words
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.field_reads import field_reads
from faunadb.fql.syntax.parser import parse_lambda
from faunadb.model.migration_steps import FieldPath
from faunadb.model.schema import SystemCollection

_RULES = (SystemCollection.ROLE, SystemCollection.ACCESS_PROVIDER)


class _Reader(NamedTuple):
    label: str
    collection: str | None  # set if it reads the field from a document of this collection
    decides_access: bool
    named: frozenset[str]  # the collections that its text names


class FieldReaders:
    """The code of the active definitions, as it is after `changes`."""

    def __init__(self, rt: Runtime, changes: Sequence[Change]) -> None:
        self._rt = rt
        self._changes = changes

    def of(self, collection: Fields, path: FieldPath) -> list[str]:
        """Describe the definitions that may read `path` of a collection after the changes.

        A name that is declared anywhere counts only if it is read from this collection, or from
        an unknown value in code that decides about access or names this collection. A computed
        name can be any name.
        """
        name = str(path[-1])
        own = {collection["name"], collection.get("alias")} - {None}
        labels = {
            each.label
            for each in self._readers.get(name, ())
            if name not in self._declared
            or (each.collection in own and len(path) == 1)
            or (each.collection is None and (each.decides_access or own & each.named))
        }
        labels |= {
            each.label
            for each in self._readers.get(None, ())
            if each.collection in {*own, None} or each.decides_access
        }
        return sorted(labels)

    @cached_property
    def earlier(self) -> FieldReaders:
        """The code as it is before the changes."""
        undone = [Change(each.key, each.after, each.before) for each in self._changes]
        return FieldReaders(self._rt, undone)

    @cached_property
    def _definitions(self) -> Definitions:
        found = live_definitions(self._rt) | {each.key: each.after for each in self._changes}
        return {key: fields for key, fields in found.items() if fields is not None}

    @cached_property
    def _declared(self) -> set[str]:
        return {name for fields in self._definitions.values() for name in _declared_names(fields)}

    @cached_property
    def _readers(self) -> dict[str | None, set[_Reader]]:
        readers: dict[str | None, set[_Reader]] = {}
        called = self._called_by_rules()
        collections = {
            name
            for (coll, _), fields in self._definitions.items()
            if coll == SystemCollection.COLLECTION
            for name in (fields["name"], fields.get("alias"))
        }
        for (coll, name), fields in self._definitions.items():
            kind = KINDS[SystemCollection(coll)]
            is_hidden = coll in ADMIN_ONLY_COLLECTIONS and self._rt.caller.role != "admin"
            label = "an access rule" if is_hidden else f"{kind} `{name}`"
            for text, argument in _lambdas(fields):
                named = frozenset(re.findall(r"\w+", text)) & collections
                decides_access = text in called or coll in _RULES
                with suppress(InvalidQuery):  # The push reports it.
                    for read in field_reads(parse_lambda(text)):
                        is_known = read.is_of_argument and argument in collections
                        source = argument if is_known else None
                        reader = _Reader(label, source, decides_access, named)
                        readers.setdefault(read.name, set()).add(reader)
                self._rt.charge(len(text))
        return readers

    def _called_by_rules(self) -> set[str]:
        """Return the bodies of the functions and computed fields that access rules may reach."""
        bodies: dict[str, list[str]] = {}
        for fields in self._definitions.values():
            for name, body in _named_bodies(fields):
                bodies.setdefault(name, []).append(body)
        rules = [fields for (coll, _), fields in self._definitions.items() if coll in _RULES]
        texts = [text for rule in rules for text, _ in _lambdas(rule)]
        words = reached_words(self._rt, texts, bodies)
        return {body for word in words for body in bodies.get(word, ())}


def indexes_of(collection: Fields, path: FieldPath) -> list[str]:
    """Describe the indexes and unique constraints of a collection that hold `path` or a part."""
    lists = [
        (f"index `{name}`", index.get(part))
        for name, index in (collection.get("indexes") or {}).items()
        for part in ("terms", "values", "text", "aggregates")
    ]
    constraints = as_object_list(collection.get("constraints"))
    lists += [("a unique constraint", each.get("unique")) for each in constraints]
    labels = set()
    for label, entries in lists:
        texts = [each.get("field") if isinstance(each, dict) else each for each in entries or ()]
        if any(split_path(text)[: len(path)] == path for text in texts if text):
            labels.add(label)
    return sorted(labels)


def _named_bodies(definition: Fields) -> Iterator[tuple[str, str]]:
    if "body" in definition:
        names = definition["name"], definition.get("alias")
        yield from ((name, definition["body"]) for name in names if name)
    for name, field in (definition.get("computed_fields") or {}).items():
        yield name, field["body"]


def _declared_names(definition: Fields) -> set[str]:
    """Return the names of a collection's fields, and the words in their types."""
    fields = (definition.get("fields") or {}) | (definition.get("computed_fields") or {})
    types = " ".join(field.get("signature") or "" for field in fields.values())
    return {*fields, *re.findall(r"\w+", types)}


def _lambdas(definition: Fields) -> list[tuple[str, str | None]]:
    """Return the text of each lambda, and the collection of its arguments if that is known."""
    return [(text, coll) for text, coll in _code_slots(definition) if isinstance(text, str)]


def _code_slots(definition: dict[str, Any]) -> Iterator[tuple[object, str | None]]:
    yield definition.get("body"), None
    for field in (definition.get("computed_fields") or {}).values():
        yield field.get("body"), definition["name"]
    for constraint in as_object_list(definition.get("constraints")):
        yield (constraint.get("check") or {}).get("body"), definition["name"]
    for membership in as_object_list(definition.get("membership")):
        yield membership.get("predicate"), membership.get("resource")
    for privilege in as_object_list(definition.get("privileges")):
        for predicate in (privilege.get("actions") or {}).values():
            yield predicate, privilege.get("resource")
    for role in as_object_list(definition.get("roles")):
        yield role.get("predicate"), None
