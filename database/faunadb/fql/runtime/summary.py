"""What the summary of an answer says: an error with its trace, and what a query logged.

`log` is one line, `dbg` the long form with its place; entries are joined by an empty line
(errors.yaml, summary).

Trap: callers without a role of the server see only the places in their own text, not those in
functions of the schema.
"""

from collections.abc import Sequence

from faunadb.errors import QueryError
from faunadb.fql.runtime.state import LogLine
from faunadb.fql.syntax.diagnostics import Diagnostic
from faunadb.fql.syntax.error_summary import (
    RENDERED_CHARS_MAX,
    Frame,
    SourceText,
    log_line,
    render_diagnostic,
    summary,
)
from faunadb.model.schema import Schema
from faunadb.model.values import replace_surrogates

QUERY = "*query*"
DECODED = "*decoded_set*"
"""What a cursor carries: the caller's own, but nobody has its text any more."""


def summarize_error(
    error: QueryError, text: str, schema: Schema, *, include_stored: bool = True
) -> str:
    """Return the summary of an error, with the calls that it left and the lines that it logged.

    `text` is the query's; `include_stored` shows also what happened in functions of the schema.
    """
    sites = [
        site
        for site in ((error.source, error.span), *error.frames)
        if site[0] == QUERY or (include_stored and site[0] != DECODED)
    ]
    locations = [Frame(_source(name, text, schema), span) for name, span in sites]
    location, *frames = locations or [Frame(SourceText(None), (0, 0))]
    error.span = location.span
    null = None
    if error.null is not None and (include_stored or error.null[0] == QUERY):
        null = Frame(_source(error.null[0], text, schema), error.null[1])
    rendered = summary(error, location.source, (), frames, null)
    logged = summarize_log(error.log, text, schema, include_stored=include_stored)
    return replace_surrogates(f"{rendered}\n\n{logged}" if logged else rendered)


def summarize_log(
    log: Sequence[LogLine], text: str, schema: Schema, *, include_stored: bool = True
) -> str:
    """Return the summary of a log; `text` is the query's, `include_stored` shows functions' too."""
    if not log:
        return ""
    entries, chars = list[str](), 0
    for line in log:
        if line.source != QUERY and not include_stored:
            continue
        source = _source(line.source, text, schema)
        if line.long and chars <= RENDERED_CHARS_MAX:
            entries.append(
                render_diagnostic(Diagnostic(line.text, line.span), source, line.severity)
            )
            chars += len(entries[-1]) - len(line.text)
        else:
            entries.append(log_line(line.text, source, line.span))
    return replace_surrogates("\n\n".join(entries))


def _source(name: str, text: str, schema: Schema) -> SourceText:
    """Find the text that a source names; predicates have none that is shown."""
    if name == QUERY:
        return SourceText(text)
    kind, *names = name.strip("*").split(":")
    return SourceText(_stored_text(kind, names, schema), name)


def _stored_text(kind: str, names: list[str], schema: Schema) -> str | None:
    found: list[str | None] = []
    colls = schema.collections.values()
    match kind, *names:
        case "udf", name:
            found = [f.body for f in schema.functions.values() if f.name == name]
        case "check_constraint", name:
            found = [check.body for c in colls for check in c.checks if check.name == name]
        case "computed_field", collection, name:
            found = [
                f.body
                for c in colls
                if c.name == collection
                for f in c.computed_fields
                if f.name == name
            ]
        case "field", collection, name:
            found = [
                f.default for c in colls if c.name == collection for f in c.fields if f.name == name
            ]
    return found[0] if found else None
