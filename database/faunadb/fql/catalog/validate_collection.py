"""What the type of a collection's definition cannot say: names, bodies, paths, what repeats.

Each check yields the failures that a client sees under `constraint_failures`.

Trap: a status is told, never written, but a definition may be sent back as it was shown.
"""

import re
from collections.abc import Iterator
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.catalog.protection import destructive
from faunadb.fql.catalog.validate_source import (
    lambda_failure,
    parse_failure,
    signature_failure,
    some,
)
from faunadb.fql.documents.field_types import default_value
from faunadb.fql.fsl.to_definition import split_path
from faunadb.fql.runtime.documents import shown
from faunadb.fql.runtime.errors import Failure
from faunadb.fql.runtime.names import field_failure, index_failure, names_failures
from faunadb.fql.runtime.names import identifier_failure as identifier
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import Document
from faunadb.fql.syntax.parser import parse_expression, parse_schema_type, parse_type

Fields = dict[str, Any]
_CALLED = re.compile(r"\.\s*(\w+)")
_MATCHING = frozenset(
    ("includesRegex", "indexOfRegex", "matches", "matchIndexes", "replaceRegex", "replaceAllRegex",
     "splitRegex")
)  # fmt: skip


def check_collection(rt: Runtime, data: Fields, old: Document | None) -> list[Failure]:
    found = [*names_failures(rt, "Collection", data, old)]
    found += frozen_status(data, {} if old is None else shown(rt, old))
    found += _defined_fields(rt, data, {} if old is None else old.data.get("fields", {}))
    found += _computed_fields(data)
    if old is not None and rt.context.protected:
        found += destructive(old.data, data)
    if "wildcard" in data:
        found += some(signature_failure(parse_type, data["wildcard"], ("wildcard",), "*wildcard*"))
    found += _indexes(data.get("indexes", {}))
    found += _unbounded(data)
    found += _constraints(data.get("constraints", []))
    for field in ("history_days", "ttl_days"):
        if (data.get(field) or 0) < 0:
            found.append((((field,),), "Non-negative value required."))
    found += _migrations(data.get("migrations", []))
    return found


def _defined_fields(rt: Runtime, data: Fields, before: Any) -> Iterator[Failure]:
    for name, field in data.get("fields", {}).items():
        path = ("fields", name)
        yield from some(
            field_failure(name, "fields"),
            signature_failure(parse_schema_type, field["signature"], (*path, "signature")),
        )
        if "default" in field and field["default"] != before.get(name, {}).get("default"):
            yield from _default(rt, name, field["default"])


def _computed_fields(data: Fields) -> Iterator[Failure]:
    for name, field in data.get("computed_fields", {}).items():
        path = ("computed_fields", name)
        yield from some(
            field_failure(name, "computed_fields"),
            lambda_failure(field["body"], (1,), (*path, "body"), "*body*"),
        )
        if "signature" in field:
            yield from some(signature_failure(parse_type, field["signature"], (*path, "signature")))
        if name in data.get("fields", {}):
            text = f"Computed field '{name}' collides with a defined field"
            yield ((("computed_fields",),), text)


def _default(rt: Runtime, name: str, text: str) -> list[Failure]:
    """Try a default: one that fails would fail every document."""
    path = ("fields", name, "default")
    unparsed = parse_failure(parse_expression, text, path, "*default*")
    if unparsed is not None:
        return [unparsed]
    try:
        default_value(rt, text, f"*field:{name}*", (name,))
    except QueryError as error:
        return list(error.constraint_failures)
    return []


def _migrations(migrations: list[Fields]) -> Iterator[Failure]:
    """Check what the texts of migrations say by themselves; `migrations` checks their sense."""
    for number, migration in enumerate(migrations):
        for kind, parts in migration.items():
            if kind == "split" and len(parts["to"]) < 2:
                path = ("migrations", number, kind, "to")
                yield ((path,), "Expected at least two fields to split into")
            for name, text in parts.items():
                path = ("migrations", number, kind, name)
                if name == "value":
                    yield from some(parse_failure(parse_expression, text, path, "*backfill*"))
                    continue
                for one in text if isinstance(text, list) else [text]:
                    found = _path(one, path)
                    if _is_failure(found):
                        yield found  # type: ignore[misc]
                    elif any(isinstance(part, int) for part in found):
                        yield ((path,), "Cannot index into an item in a migration path")


def frozen_status(data: Fields, shown: Fields) -> Iterator[Failure]:
    """A status is told, never written; `shown` is what the definition showed before."""
    places = [(("indexes", name), index) for name, index in data.get("indexes", {}).items()]
    places += [(("constraints", n), item) for n, item in enumerate(data.get("constraints", []))]
    for (part, key), item in places:
        before = shown.get(part, ())
        known = before[key] if key in (before if part == "indexes" else range(len(before))) else {}
        if item.get("status") not in (None, known.get("status")):
            yield (((part, key, "status"),), "Failed to update field because it is readonly")


def _indexes(indexes: Fields) -> Iterator[Failure]:
    for name, index in indexes.items():
        path = ("indexes", name)
        yield from some(index_failure(name))
        terms, values = index.get("terms", []), index.get("values", [])
        if not terms and not values:
            text = "Union requires fields [terms], [values], or [terms, values]"
            yield ((path,), text)
        for place, term in enumerate(terms):
            yield from some(_term(term["field"], (*path, "terms", place, "field")))
        for place, value in enumerate(values):
            yield from some(_value(value["field"], (*path, "values", place, "field")))


def _unbounded(data: Fields) -> Iterator[Failure]:
    """Refuse indexes of what no write can wait for: a regular expression may never end."""
    matching = {
        name
        for name, field in data.get("computed_fields", {}).items()
        if not _MATCHING.isdisjoint(_CALLED.findall(field["body"]))
    }
    if not matching:
        return
    covered: list[tuple[str, tuple[str | int, ...]]] = [
        (item["field"], ("indexes", name, part, place, "field"))
        for name, index in data.get("indexes", {}).items()
        for part in ("terms", "values")
        for place, item in enumerate(index.get(part, []))
    ]
    covered += [
        (_field(term), ("constraints", number, "unique", place))
        for number, item in enumerate(data.get("constraints", []))
        for place, term in enumerate(item.get("unique", []))
    ]
    for text, at in covered:
        if _path(text, at)[0] in matching:
            yield ((at,), "A computed field that matches regular expressions has no index.")


def _field(term: Any) -> str:
    return str(term if isinstance(term, str) else term["field"])


def _path(text: str, path: tuple[str | int, ...]) -> Failure | tuple[str | int, ...]:
    if not text:
        return ((path,), "Value cannot be empty.")
    try:
        return split_path(text)
    except QueryError:
        return ((path,), f"Value `{text}` is not a valid FQL path expression.")


_TERM_REFUSED = {
    "id": "`id` is not supported as an index term, use the native byId method to look up a "
    "document by its id.",
    "coll": "`coll` is not supported as an index term.",
    "ts": "`ts` may only be used as an index value, not as an index term.",
}


def _is_failure(found: Any) -> bool:
    return len(found) == 2 and isinstance(found[0], tuple)


def _term(text: str, path: tuple[str | int, ...]) -> Failure | None:
    parts = _path(text, path)
    if _is_failure(parts):
        return parts  # type: ignore[return-value]
    if len(parts) == 1 and parts[0] in _TERM_REFUSED:
        return ((path,), _TERM_REFUSED[str(parts[0])])
    return None


def _value(text: str, path: tuple[str | int, ...]) -> Failure | None:
    parts = _path(text, path)
    if _is_failure(parts):
        return parts  # type: ignore[return-value]
    if parts == ("coll",):
        return ((path,), "`coll` is not supported as a specified index value.")
    return None


def _constraints(constraints: list[Fields]) -> Iterator[Failure]:
    checks: set[str] = set()
    uniques: set[frozenset[Any]] = set()
    for place, item in enumerate(constraints):
        if "check" in item:
            name, body = item["check"]["name"], item["check"]["body"]
            path = ("constraints", place, "check")
            yield from some(
                identifier(name, (*path, "name")),
                lambda_failure(body, (1,), (*path, "body"), "*body*"),
            )
            if name in checks:
                yield ((("constraints",),), f"Duplicate check constraint name '{name}'")
            checks.add(name)
            continue
        yield from _unique(item["unique"], ("constraints", place, "unique"), uniques)


def _unique(
    terms: list[Any], path: tuple[str | int, ...], seen: set[frozenset[Any]]
) -> Iterator[Failure]:
    if not terms:
        yield ((("constraints",),), "Unique constraints must have at least one term")
    paths = []
    for number, term in enumerate(terms):
        parts = _path(_field(term), (*path, number))
        if _is_failure(parts):
            yield parts  # type: ignore[misc]
        elif len(parts) == 1 and parts[0] in ("id", "coll", "ts"):
            yield (
                ((*path, number),), f"`{parts[0]}` is not supported as a unique constraint value."
            )  # fmt: skip
        else:
            paths.append(parts)
    if paths and frozenset(paths) in seen:
        listed = ", ".join("." + ".".join(map(str, parts)) for parts in paths)
        yield ((("constraints",),), f"Duplicate unique constraint on path [{listed}]")
    seen.add(frozenset(paths))
