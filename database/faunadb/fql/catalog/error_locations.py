"""Reporting of schema validation errors at their location in the FSL files.

`validate_schema` finds inconsistencies between definitions. This module finds the matching span in
the schema files and renders the error there. A definition that a query wrote is shown at the
location that it would have in the files if they were pulled afterwards.

Note: a definition that exists in the database but in none of the given files (`override=false`) has
no location. Its error is reported without a source excerpt.
"""

import re
from collections.abc import Iterator, Mapping, Sequence

from faunadb.errors import QueryError
from faunadb.fql.catalog.validate_schema import SchemaError, find_schema_errors
from faunadb.fql.fsl.files import (
    Files,
    InvalidSchemaFiles,
    ParsedSchema,
    current_files,
    parse_files,
    without_access_rules,
)
from faunadb.fql.fsl.nodes import Collection, DefinedField, Item
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax.diagnostics import Diagnostic
from faunadb.fql.syntax.error_summary import SourceText, render_diagnostic
from faunadb.fql.syntax.nodes import Span
from faunadb.text import MESSAGE

_QUOTED = re.compile("`([^`]+)`")


def run_deferred_checks(rt: Runtime) -> None:
    """Raise `constraint_failure` if a function or key refers to a missing role or database."""
    checks = rt.schema_edit.deferred_checks
    rt.schema_edit.deferred_checks = ()
    for check in checks:
        check(rt)


def check_schema(rt: Runtime) -> None:
    """Raise `invalid_schema` if the current query left the schema inconsistent."""
    run_deferred_checks(rt)
    errors = find_schema_errors(rt)
    if errors:
        files = visible_files(rt)
        raise invalid_update(render_errors(errors, parse_files(files), files))


def visible_files(rt: Runtime) -> Files:
    """Return the current schema files without the definitions that the caller cannot read."""
    # Locating the errors prints and parses every definition. Validation has just read them.
    rt.charge(rt.view.bytes_read // 4)
    files = current_files(rt) if rt.caller.sees_schema else {}
    return files if rt.caller.role == "admin" else without_access_rules(files)


def invalid_update(rendered_errors: str) -> QueryError:
    """Return the error of a query whose schema change is rejected."""
    lines = [f"    {line}" for line in rendered_errors.split("\n")]
    return QueryError("invalid_schema", "\n".join(["Invalid database schema update.", *lines]))


def check_files(rt: Runtime, parsed: ParsedSchema, files: Mapping[str, str]) -> None:
    """Raise `InvalidSchemaFiles` with every error if the pushed schema is inconsistent."""
    run_deferred_checks(rt)
    errors = find_schema_errors(rt)
    if errors:
        raise InvalidSchemaFiles(render_errors(errors, parsed, files))


def render_errors(
    errors: Sequence[SchemaError], parsed: ParsedSchema, files: Mapping[str, str]
) -> str:
    """Return the errors as text, each with an excerpt of its file."""
    return "\n".join(dict.fromkeys(MESSAGE.take(_rendered_errors(errors, parsed, files))))


def _rendered_errors(
    errors: Sequence[SchemaError], parsed: ParsedSchema, files: Mapping[str, str]
) -> Iterator[str]:
    for error in errors:
        location = parsed.locations.get(error.definition)
        if location is None:
            yield f"error: {error.text}"
            continue
        text = files[location.file]
        span = _field_span(parsed.items[error.definition], error) or _mention_span(
            text, location.span, error
        )
        yield render_diagnostic(Diagnostic(error.text, span), SourceText(text, location.file))


def _field_span(item: Item, error: SchemaError) -> Span | None:
    """Return the span of the field type or default value that the error concerns, if any."""
    for member in item.members if isinstance(item, Collection) else ():
        if isinstance(member, DefinedField) and member.name.text == error.field:
            return member.default.span if error.default and member.default else member.type.span
    return None


def _mention_span(text: str, item: Span, error: SchemaError) -> Span:
    """Return where the item's body mentions the name that the error quotes, or else the item."""
    mentioned = _QUOTED.search(error.text)
    body = text.find("{", *item)
    if mentioned is not None and body >= 0:
        found = re.compile(rf"(?<!\w){re.escape(mentioned[1])}(?!\w)").search(text, body, item[1])
        re.purge()  # the module's cache is bounded only in entries
        if found is not None:
            return found.span()
    return item
