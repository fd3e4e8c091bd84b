"""Rendering of the type errors of definitions at their location in the schema files.

A definition stores its code as text of its own, which a file may indent differently or give another
header. An error is therefore located by the text that it covers, counted from the end of the code.
"""

from collections.abc import Iterator, Mapping, Sequence

from faunadb.fql.fsl import nodes
from faunadb.fql.fsl.files import KINDS, ParsedSchema
from faunadb.fql.fsl.to_definition import path_text
from faunadb.fql.runtime.authorization import ADMIN_ONLY_COLLECTIONS
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, Span
from faunadb.fql.syntax.error_summary import SourceText, render_diagnostic
from faunadb.fql.syntax.nodes import Node
from faunadb.fql.typecheck.definitions import DefinitionError, Site
from faunadb.model.schema import SystemCollection
from faunadb.text import MESSAGE

_SNIPPET_CHARS_MAX = 200
_HIDDEN_ERROR = (
    "error: The change causes a type error in a definition that this secret cannot read. "
    "Repeat it with an admin secret to see the error."
)

# An error, and whether the change wrote the definition that has it.
Finding = tuple[DefinitionError, bool]


def render_findings(
    findings: Sequence[Finding], parsed: ParsedSchema, files: Mapping[str, str], role: str
) -> str:
    """Render type errors for a caller with the built-in `role`, which is "" for any other."""
    rendered = (_render(*finding, parsed, files, role) for finding in findings)
    return "\n".join(dict.fromkeys(MESSAGE.take(rendered)))


def warning_text(warning: DefinitionError) -> str:
    """Describe a likely mistake in a definition on one line."""
    site = warning.site
    diagnostic = warning.diagnostic
    subject = f"{KINDS[SystemCollection(warning.coll)]} `{warning.name}`"
    advice = [hint.message for hint in diagnostic.hints]
    if warning.coll in (SystemCollection.ROLE, SystemCollection.ACCESS_PROVIDER):
        place = f"the {site.kind} predicate for `{site.name}`"
    else:
        place = f"`{_snippet(warning)}`"
    text = f"Check {place} in {subject}: {diagnostic.message.removesuffix('.')}."
    return " ".join([text, *advice])


def _render(
    error: DefinitionError,
    is_written: bool,
    parsed: ParsedSchema,
    files: Mapping[str, str],
    role: str,
) -> str:
    key = (error.coll, error.name)
    location = parsed.locations.get(key)
    if location is None or (error.coll in ADMIN_ONLY_COLLECTIONS and role != "admin"):
        return _HIDDEN_ERROR
    text, item = files[location.file], parsed.items[key]
    spans = [node.span for node in _site_nodes(item, error.site)]  # type: ignore[attr-defined]
    if isinstance(item, nodes.Function) and error.site.kind == "signature":
        spans = [item.signature_span]
    found = (_find(error, text, span) for span in spans)
    span = next(filter(None, found), spans[0] if spans else item.name.span)
    subject = f"{KINDS[SystemCollection(error.coll)]} `{error.name}`"
    advice = [hint.message for hint in error.diagnostic.hints]
    if not is_written:
        advice = [f"This change breaks {subject}. Update or delete it in the same query or push."]
    advice = advice or [f"Correct {subject}, or change what it uses in the same query or push."]
    diagnostic = Diagnostic(error.diagnostic.message, span, hints=(Hint(" ".join(advice), span),))
    return render_diagnostic(diagnostic, SourceText(text, location.file))


def _snippet(error: DefinitionError) -> str:
    """Return the start of the code that an error covers, up to the end of its first line."""
    start, end = error.diagnostic.span
    return error.site.text[start:end][:_SNIPPET_CHARS_MAX].partition("\n")[0]


def _find(error: DefinitionError, file: str, code: Span) -> Span | None:
    """Return the span of an error within the part `code` of a file, or None if it is not there."""
    start, _ = error.diagnostic.span
    snippet = _snippet(error)
    if not snippet:
        return None
    position = code[1]
    for _ in range(error.site.text.count(snippet, start)):
        position = file.rfind(snippet, code[0], position)
        if position < 0:
            return None
    return position, position + len(snippet)


def _site_nodes(item: nodes.Item, site: Site) -> Iterator[Node]:
    """Yield the parts of an item that may hold the text of `site`."""
    match item:
        case nodes.Function():
            yield item.body
        case nodes.Collection():
            for member in item.members:
                yield from _member_nodes(member, site)
        case nodes.Role() if site.kind != "membership":
            for privileges in item.privileges:
                for action in privileges.actions if privileges.resource.text == site.name else ():
                    if action.name == site.kind and action.predicate is not None:
                        yield action.predicate
        case _:
            for entry in item.memberships if isinstance(item, nodes.Role) else item.roles:
                if entry.resource.text == site.name and entry.predicate is not None:
                    yield entry.predicate


def _member_nodes(member: nodes.Member, site: Site) -> Sequence[Node]:
    paths: Sequence[nodes.IndexedPath] = ()
    match member, site.kind:
        case nodes.DefinedField(), "field" | "default" if member.name.text == site.name:
            return [member.default if site.kind == "default" and member.default else member.type]
        case nodes.ComputedField(), "compute" | "result" if member.name.text == site.name:
            return [member.type if site.kind == "result" and member.type else member.body]
        case nodes.Check(), "check" if member.name.text == site.name:
            return [member.body]
        case nodes.Index(), "index" if member.name.text == site.name:
            paths = (*member.terms, *member.values, *(member.text or ()))
            paths += tuple(filter(None, member.aggregates or ()))
        case nodes.Unique(), "unique":
            paths = member.terms
    return [path for path in paths if path_text(path.path) == site.text]
