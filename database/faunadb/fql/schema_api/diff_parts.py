"""Decomposition of a definition into the parts that a semantic diff compares.

Note: bodies and predicates are compared in canonical form, printed from their syntax trees. A
change of whitespace or comments is therefore not a difference.
"""

from collections.abc import Iterator
from typing import Any

import msgspec

from faunadb.fql.fsl.printer import index_settings, name_text, print_index_paths, provider_roles
from faunadb.fql.fsl.to_definition import Fields
from faunadb.fql.runtime.authorization import as_object_list
from faunadb.fql.syntax.nodes import Lambda
from faunadb.fql.syntax.parser import parse_lambda
from faunadb.fql.syntax.unparse import quote, unparse
from faunadb.model.schema import SystemCollection

FIELDS_GROUP = "Defined fields"


class Part(msgspec.Struct, frozen=True):
    """One part of a definition, identified by `label`. `group` is its heading, or "" for none."""

    label: str
    group: str = ""
    value: str = ""  # Shown when the part is added, removed or changed.
    predicate: str = ""
    body: str = ""  # Compared, but never shown.
    aspect: str = ""  # Appended to the label when `body` changes.
    inner: dict[str, Part] = {}
    is_annotation: bool = False
    is_implied: bool = False  # True if the part has its default value.

    @property
    def description(self) -> str:
        """Return the text that names the part when it is added or removed."""
        return f"{self.label} set to {self.value}" if self.value else self.label


def definition_parts(coll: int, fields: Fields) -> dict[str, Part]:
    """Return the parts of a definition, by label."""
    match coll:
        case SystemCollection.COLLECTION:
            parts = _collection(fields)
        case SystemCollection.FUNCTION:
            parts = _function(fields)
        case SystemCollection.ROLE:
            parts = _role(fields)
        case _:
            parts = _access_provider(fields)
    return {part.label: part for part in parts}


def field_parts(fields: Fields) -> dict[str, Part]:
    """Return the declared fields and the wildcard of a collection, by label."""
    declared = dict(fields.get("fields") or {})
    if fields.get("wildcard"):
        declared["*"] = {"signature": fields["wildcard"]}
    parts = (
        Part(f"field `{name}`", FIELDS_GROUP, body=repr(sorted(field.items())))
        for name, field in declared.items()
    )
    return {part.label: part for part in parts}


def _collection(fields: Fields) -> Iterator[Part]:
    if fields.get("alias"):
        yield _annotation("alias", fields["alias"], "Configuration")
    for name, field in (fields.get("computed_fields") or {}).items():
        yield Part(f"computed field `{name}`", "Computed fields", body=_canonical(field["body"]))
    for name, index in (fields.get("indexes") or {}).items():
        inner = {key: Part(key, value=text) for key, text in index_settings(index).items()}
        yield Part(f"index `{name}`", "Indexes", inner=inner)
    for item in fields.get("constraints") or []:
        if "check" in item:
            check = item["check"]
            label = f"check constraint `{check['name']}`"
            body = _canonical(check["body"])
            yield Part(label, "Constraints", body=body, aspect=" body")
        else:
            yield Part(f"unique constraint on {print_index_paths(item['unique'])}", "Constraints")
    days = fields.get("history_days") or 0
    yield Part("history_days", "Configuration", value=str(days), is_implied=days == 0)
    for name in ("ttl_days", "document_ttls"):
        if fields.get(name) is not None:
            yield Part(name, "Configuration", value=str(fields[name]).lower())


def _function(fields: Fields) -> Iterator[Part]:
    for name in ("alias", "role"):
        if fields.get(name):
            yield _annotation(name, fields[name])
    names = ""
    body = fields["body"]
    code = parse_lambda(body)
    if isinstance(code, Lambda):
        names = " ".join([*(one.name for one in code.parameters), str(code.variadic)])
        body = unparse(code.body)
    yield Part("signature", body=f"{names} {fields.get('signature')}")
    yield Part("body", body=body)


def _role(fields: Fields) -> Iterator[Part]:
    for item in as_object_list(fields.get("privileges")):
        actions = {
            action: Part(action, predicate="" if allowed is True else _canonical(allowed))
            for action, allowed in (item.get("actions") or {}).items()
            if allowed
        }
        yield Part(f"privileges on `{item['resource']}`", inner=actions)
    for item in as_object_list(fields.get("membership")):
        yield _with_predicate(f"membership on `{item['resource']}`", item)


def _access_provider(fields: Fields) -> Iterator[Part]:
    for name in ("issuer", "jwks_uri"):
        yield Part(name, value=quote(str(fields.get(name, ""))))
    for role in provider_roles(fields):
        yield _with_predicate(f"role `{role['role']}`", role)


def _annotation(name: str, value: str, group: str = "") -> Part:
    return Part(name, group, value=name_text(value), is_annotation=True)


def _with_predicate(label: str, item: Any) -> Part:
    predicate = item.get("predicate")
    return Part(label, predicate="" if predicate is None else _canonical(predicate))


def _canonical(text: str) -> str:
    return unparse(parse_lambda(text))
