"""Where in the files is it that a schema does not hold together?

`wholeschema` finds what is wrong between definitions; a file has a place for each of them, also
for what a query wrote: the place that it would have in the files that are pulled afterwards.

Trap: a definition of the database that no file has (`override=false`) has no place either.
"""

import re
from collections.abc import Mapping, Sequence

from faunadb.errors import QueryError
from faunadb.fql.catalog.validate_schema import Fault, faults_of_schema
from faunadb.fql.fsl.files import BadFiles, Parsed, current_files, parse_files
from faunadb.fql.fsl.nodes import Collection, DefinedField, Item
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.syntax.diagnostics import Diagnostic
from faunadb.fql.syntax.error_summary import Source, draw
from faunadb.fql.syntax.nodes import Span

_QUOTED = re.compile("`([^`]+)`")


def check_schema(rt: Runtime) -> None:
    """Raise `invalid_schema` when this query left the schema in pieces."""
    faults = faults_of_schema(rt)
    if faults:
        files = current_files(rt)
        shown = [f"    {line}" for line in _drawn(faults, parse_files(files), files).split("\n")]
        text = "\n".join(["Invalid database schema update.", *shown])
        raise QueryError("invalid_schema", text)


def check_files(rt: Runtime, wanted: Parsed, files: Mapping[str, str]) -> None:
    """Raise `BadFiles` that shows every place that names what does not exist."""
    faults = faults_of_schema(rt)
    if faults:
        raise BadFiles(_drawn(faults, wanted, files))


def _drawn(faults: Sequence[Fault], wanted: Parsed, files: Mapping[str, str]) -> str:
    drawn = []
    for fault in faults:
        place = wanted.places.get(fault.definition)
        if place is None:
            drawn.append(f"error: {fault.text}")
            continue
        text = files[place.file]
        span = _of_field(wanted.items[fault.definition], fault) or _named(text, place.span, fault)
        drawn.append(draw(Diagnostic(fault.text, span), Source(text, place.file)))
    return "\n".join(dict.fromkeys(drawn))


def _of_field(item: Item, fault: Fault) -> Span | None:
    """Return where the type or the default stands that the fault is about."""
    for member in item.members if isinstance(item, Collection) else ():
        if isinstance(member, DefinedField) and member.name.text == fault.field:
            return member.default.span if fault.default and member.default else member.type.span
    return None


def _named(text: str, item: Span, fault: Fault) -> Span:
    """Return where the item mentions what the fault is about, behind its own name."""
    mentioned = _QUOTED.search(fault.text)
    body = text.find("{", *item)
    if mentioned is not None and body >= 0:
        found = re.compile(rf"(?<!\w){re.escape(mentioned[1])}(?!\w)").search(text, body, item[1])
        if found is not None:
            return found.span()
    return item
