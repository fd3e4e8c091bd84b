"""Validation of a collection definition beyond its type: names, bodies, paths and duplicates.

Each check yields the `constraint_failures` for the client, worded as in Fauna wherever Fauna has
the same rule.

Note: the `status` of an index or constraint is read-only. It is accepted if it is unchanged, so
that a client can write back a definition that it has read.
"""

from collections.abc import Iterator
from typing import Any

from faunadb.errors import ConstraintFailure, QueryError
from faunadb.fql.catalog.protection import destructive_changes
from faunadb.fql.catalog.validate_source import (
    lambda_failure,
    non_null,
    parse_failure,
    signature_failure,
)
from faunadb.fql.documents.field_types import default_value
from faunadb.fql.documents.write_plan import StoredCode
from faunadb.fql.fsl.to_definition import path_text, split_path
from faunadb.fql.runtime.compile_budget import (
    CHARS_ON_LOOP_MAX,
    PUNCTUATION_ON_LOOP_MAX,
    is_long,
)
from faunadb.fql.runtime.documents import definition_fields
from faunadb.fql.runtime.names import field_failure, index_failure, names_failures
from faunadb.fql.runtime.names import identifier_failure as identifier
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import Document
from faunadb.fql.syntax.parser import parse_expression, parse_schema_type, parse_type
from faunadb.model.field_paths import parse_path
from faunadb.model.schema import SPECIAL_FIELDS
from faunadb.model.values import nested_values
from faunadb.model.words import DEFAULT_LANGUAGE, LANGUAGES

Fields = dict[str, Any]
# Every member parses a definition on its event loop, without interruption.
DEFINITION_PARTS_MAX = 10_000
_BODY_CHARS_PER_PART = 100
AGGREGATES_MAX = 32  # For one index. The leader adds up the numbers of a total on its event loop.


def check_collection(rt: Runtime, data: Fields, old: Document | None) -> list[ConstraintFailure]:
    """Return all failures of a collection definition. `old` is None for a new collection."""
    if too_large := _check_size(data):
        return too_large
    failures = [*names_failures(rt, "Collection", data, old)]
    failures += _check_status_unchanged(data, {} if old is None else definition_fields(rt, old))
    failures += _check_defined_fields(rt, data, {} if old is None else old.data.get("fields", {}))
    failures += _check_computed_fields(data)
    if "wildcard" in data:
        failures += non_null(
            signature_failure(parse_type, data["wildcard"], ("wildcard",), "*wildcard*")
        )
    failures += _check_indexes(data.get("indexes", {}))
    failures += _check_aggregates(data)
    failures += _check_indexed_computed_fields(data)
    failures += _check_constraints(data.get("constraints", []))
    for field in ("history_days", "ttl_days"):
        if (data.get(field) or 0) < 0:
            failures.append((((field,),), "Non-negative value required."))
    failures += _check_migrations(data.get("migrations", []))
    if old is not None and rt.context.protected and not failures:
        failures += destructive_changes(old.data, data)
    return failures


def _check_size(data: Fields) -> list[ConstraintFailure]:
    """Limit the values outside `data`.

    Each step of an indexed path counts as another one. So does the body of a computed field, by its
    length, because the identity of an index repeats it for each path.
    """
    count = len(nested_values([value for key, value in data.items() if key != "data"]))
    paths = _indexed_paths(data)
    count += sum(1 + text.count(".", 1) + text.count("[") for text, _ in paths)
    if count <= DEFINITION_PARTS_MAX and (computed := data.get("computed_fields")):
        fields = (computed.get(_parse_path(*path)[0]) for path in paths)
        count += sum(len(field["body"]) // _BODY_CHARS_PER_PART for field in fields if field)
    if count <= DEFINITION_PARTS_MAX:
        return []
    text = (
        f"The definition has {count} parts, and the limit is {DEFINITION_PARTS_MAX}. Remove "
        "fields, indexes, constraints or migrations that have been applied, or shorten the "
        "indexed computed fields."
    )
    return [((), text)]


def with_stored_paths(data: Fields) -> Fields:
    """Return a valid definition with index and constraint paths that the store can parse."""
    stored = dict(data)
    if "indexes" in data:
        stored["indexes"] = {name: _with_paths(index) for name, index in data["indexes"].items()}
    if "constraints" in data:
        stored["constraints"] = [_with_paths(item) for item in data["constraints"]]
    return stored


def _with_paths(item: Fields) -> Fields:
    lists = ("terms", "values", "text", "aggregates", "unique")
    return {
        key: [*map(_stored_term, value)] if key in lists else value for key, value in item.items()
    }


def _stored_term(term: Any) -> Any:
    if term == {"kind": "count"}:
        return term
    text = _term_path(term)
    parts = split_path(text)
    if parse_path(text) == parts:
        return term
    return path_text(parts) if isinstance(term, str) else {**term, "field": path_text(parts)}


def _check_defined_fields(rt: Runtime, data: Fields, before: Any) -> Iterator[ConstraintFailure]:
    for name, field in data.get("fields", {}).items():
        path = ("fields", name)
        yield from non_null(
            field_failure(name, "fields"),
            signature_failure(parse_schema_type, field["signature"], (*path, "signature")),
        )
        if "default" in field and field["default"] != before.get(name, {}).get("default"):
            yield from _check_default(rt, name, field["default"])


def _check_computed_fields(data: Fields) -> Iterator[ConstraintFailure]:
    for name, field in data.get("computed_fields", {}).items():
        path = ("computed_fields", name)
        yield from non_null(
            field_failure(name, "computed_fields"),
            lambda_failure(field["body"], (1,), (*path, "body"), "*body*"),
        )
        if "signature" in field:
            yield from non_null(
                signature_failure(parse_type, field["signature"], (*path, "signature"))
            )
        if name in data.get("fields", {}):
            text = f"Computed field '{name}' collides with a defined field"
            yield ((("computed_fields",),), text)


def _check_default(rt: Runtime, name: str, text: str) -> list[ConstraintFailure]:
    """Evaluate a default once, because a failing default would fail every write that uses it."""
    path = ("fields", name, "default")
    syntax_failure = parse_failure(parse_expression, text, path, "*default*")
    if syntax_failure is not None:
        return [syntax_failure]
    try:
        default_value(rt, StoredCode(text, f"*field:{name}*"), (name,))
    except QueryError as error:
        return list(error.constraint_failures)
    return []


def _check_migrations(migrations: list[Fields]) -> Iterator[ConstraintFailure]:
    """Check the syntax of each migration. The `migrations` package checks their meaning."""
    for number, migration in enumerate(migrations):
        for kind, parts in migration.items():
            if kind == "split" and len(parts["to"]) < 2:
                path = ("migrations", number, kind, "to")
                yield ((path,), "Expected at least two fields to split into")
            for name, text in parts.items():
                path = ("migrations", number, kind, name)
                if name == "value":
                    yield from non_null(parse_failure(parse_expression, text, path, "*backfill*"))
                    continue
                for one in text if isinstance(text, list) else [text]:
                    parsed = _parse_path(one, path)
                    if _is_failure(parsed):
                        yield parsed  # type: ignore[misc]
                    elif any(isinstance(part, int) for part in parsed):
                        yield ((path,), "Cannot index into an item in a migration path")


def _check_status_unchanged(data: Fields, previous: Fields) -> Iterator[ConstraintFailure]:
    """Reject a `status` that differs from `previous`, the definition as a client would read it."""
    entries = [(("indexes", name), index) for name, index in data.get("indexes", {}).items()]
    entries += [(("constraints", n), item) for n, item in enumerate(data.get("constraints", []))]
    for (part, key), item in entries:
        before = previous.get(part, ())
        known = before[key] if key in (before if part == "indexes" else range(len(before))) else {}
        if item.get("status") not in (None, known.get("status")):
            yield (((part, key, "status"),), "Failed to update field because it is readonly")


def _check_indexes(indexes: Fields) -> Iterator[ConstraintFailure]:
    for name, index in indexes.items():
        path = ("indexes", name)
        yield from non_null(index_failure(name))
        terms = index.get("terms", [])
        values = index.get("values", [])
        if "text" in index or "language" in index:
            yield from _check_text_index(index, path)
        elif "terms" not in index and "values" not in index and not index.get("aggregates"):
            text = "Union requires fields [terms], [values], or [terms, values]"
            yield ((path,), text)
        for position, term in enumerate(terms):
            yield from non_null(
                _check_index_term(term["field"], (*path, "terms", position, "field"))
            )
        for position, value in enumerate(values):
            yield from non_null(
                _check_index_value(value["field"], (*path, "values", position, "field"))
            )


def _check_text_index(index: Fields, path: tuple[str | int, ...]) -> Iterator[ConstraintFailure]:
    if index.get("values"):
        yield ((path,), "A text index cannot have values. Sort its results with `order`.")
    if not index.get("text"):
        yield ((path,), "A text index needs at least one field in `text`.")
    if index.get("language", DEFAULT_LANGUAGE) not in LANGUAGES:
        yield (((*path, "language"),), f"Unknown language. Use one of: {', '.join(LANGUAGES)}.")
    for position, item in enumerate(index.get("text", [])):
        field_path = (*path, "text", position, "field")
        parts = _parse_path(item["field"], field_path)
        if _is_failure(parts):
            yield parts  # type: ignore[misc]
        elif parts[0] in ("id", "coll", "ts", "ttl"):
            yield ((field_path,), f"`{parts[0]}` is not a text field.")


def _check_aggregates(data: Fields) -> Iterator[ConstraintFailure]:
    not_stored = {*SPECIAL_FIELDS, *data.get("computed_fields", {})}
    for name, index in data.get("indexes", {}).items():
        path = ("indexes", name, "aggregates")
        if index.get("aggregates") and "text" in index:
            yield ((path,), "A text index cannot have aggregates. Declare them in another index.")
        if len(index.get("aggregates", [])) > AGGREGATES_MAX:
            yield ((path,), f"An index can have {AGGREGATES_MAX} aggregates. Use several indexes.")
        for position, item in enumerate(index.get("aggregates", [])):
            if ("field" in item) != (item["kind"] == "sum"):
                yield (((*path, position),), "A `sum` needs a `field`, and a `count` has none.")
            elif "field" in item:
                parts = _parse_path(item["field"], field_path := (*path, position, "field"))
                if _is_failure(parts):
                    yield parts  # type: ignore[misc]
                elif parts[0] in not_stored or int in map(type, parts):
                    text = (
                        f"`{item['field']}` cannot be summed, because it is a computed field, a "
                        "built-in field or an element of an array. Store the number in a field."
                    )
                    yield ((field_path,), text)


def _check_indexed_computed_fields(data: Fields) -> Iterator[ConstraintFailure]:
    """Reject indexed computed fields that are too long to compile on the event loop."""
    bodies = {name: field["body"] for name, field in data.get("computed_fields", {}).items()}
    if not bodies:
        return
    names = (_parse_path(*path)[0] for path in _indexed_paths(data))
    indexed: dict[Any, str] = {name: bodies[name] for name in names if name in bodies}
    if is_long("".join(indexed.values())):
        message = (
            f"The indexed computed fields ({', '.join(indexed)}) are too long. Their total length "
            f"is limited to {CHARS_ON_LOOP_MAX} characters and {PUNCTUATION_ON_LOOP_MAX} "
            "punctuation marks. Shorten them, or store the values in the document."
        )
        yield ((("computed_fields",),), message)


def _indexed_paths(data: Fields) -> list[tuple[str, tuple[str | int, ...]]]:
    """Return each path of an index or unique constraint, with its location in the definition."""
    covered: list[tuple[str, tuple[str | int, ...]]] = [
        (item["field"], ("indexes", name, part, position, "field"))
        for name, index in data.get("indexes", {}).items()
        for part in ("terms", "values", "text", "aggregates")
        for position, item in enumerate(index.get(part, []))
        if "field" in item
    ]
    covered += [
        (_term_path(term), ("constraints", number, "unique"))
        for number, item in enumerate(data.get("constraints", []))
        for term in item.get("unique", [])
    ]
    return covered


def _term_path(term: Any) -> str:
    return str(term if isinstance(term, str) else term["field"])


def _parse_path(
    text: str, path: tuple[str | int, ...]
) -> ConstraintFailure | tuple[str | int, ...]:
    if not text:
        return ((path,), "Value cannot be empty.")
    try:
        return split_path(text)
    except QueryError:
        return ((path,), f"Value `{text}` is not a valid FQL path expression.")


_UNSUPPORTED_TERMS = {
    "id": "`id` is not supported as an index term, use the native byId method to look up a "
    "document by its id.",
    "coll": "`coll` is not supported as an index term.",
    "ts": "`ts` may only be used as an index value, not as an index term.",
}


def _is_failure(found: Any) -> bool:
    return len(found) == 2 and isinstance(found[0], tuple)


def _check_index_term(text: str, path: tuple[str | int, ...]) -> ConstraintFailure | None:
    parts = _parse_path(text, path)
    if _is_failure(parts):
        return parts  # type: ignore[return-value]
    if len(parts) == 1 and parts[0] in _UNSUPPORTED_TERMS:
        return ((path,), _UNSUPPORTED_TERMS[str(parts[0])])
    return None


def _check_index_value(text: str, path: tuple[str | int, ...]) -> ConstraintFailure | None:
    parts = _parse_path(text, path)
    if _is_failure(parts):
        return parts  # type: ignore[return-value]
    if parts == ("coll",):
        return ((path,), "`coll` is not supported as a specified index value.")
    return None


def _check_constraints(constraints: list[Fields]) -> Iterator[ConstraintFailure]:
    checks: set[str] = set()
    uniques: set[frozenset[Any]] = set()
    for position, item in enumerate(constraints):
        if "check" in item:
            name = item["check"]["name"]
            body = item["check"]["body"]
            path = ("constraints", position, "check")
            yield from non_null(
                identifier(name, (*path, "name")),
                lambda_failure(body, (1,), (*path, "body"), "*body*"),
            )
            if name in checks:
                yield ((("constraints",),), f"Duplicate check constraint name '{name}'")
            checks.add(name)
            continue
        yield from _check_unique(item["unique"], ("constraints", position, "unique"), uniques)


def _check_unique(
    terms: list[Any], path: tuple[str | int, ...], seen: set[frozenset[Any]]
) -> Iterator[ConstraintFailure]:
    if not terms:
        yield ((("constraints",),), "Unique constraints must have at least one term")
    paths = []
    for term in terms:
        parts = _parse_path(_term_path(term), path)
        if _is_failure(parts):
            yield parts  # type: ignore[misc]
        elif len(parts) == 1 and parts[0] in ("id", "coll", "ts"):
            yield ((path,), f"`{parts[0]}` is not supported as a unique constraint value.")
        else:
            paths.append(parts)
    if paths and frozenset(paths) in seen:
        listed = ", ".join("." + ".".join(map(str, parts)) for parts in paths)
        yield ((("constraints",),), f"Duplicate unique constraint on path [{listed}]")
    seen.add(frozenset(paths))
