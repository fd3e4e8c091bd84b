"""Migration errors and their rendering.

A definition can come from a query or from a file, so a `Problem` points to a part of the definition
rather than to an offset in a text. The message of a `MigrationError` is written for a query. A push
of schema files renders the same problems against the file's text with `MigrationError.render`.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.fsl.nodes import Collection, DefinedField, Migrations
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, Span
from faunadb.fql.syntax.error_summary import SourceText, render_diagnostic, render_hint
from faunadb.fql.syntax.nodes import Type, TypeObject
from faunadb.fql.syntax.parser import parse_schema_type
from faunadb.model.migration_steps import FieldPath
from faunadb.text import MESSAGE

Pointer = tuple[str | int, ...]
"""A part of a collection definition.

    ("fields", name, ...)    the name of a field, which may be nested
    ("types", name, ...)     the type of that field
    ("migrations", number)   a migration statement
    ("paths", number)        the first path in that statement
    ()                       the collection itself
"""
_PATH = re.compile(r"""\.(?:[^\s,="']|"[^"]*"|'[^']*')+""")


class Suggestion(msgspec.Struct, frozen=True):
    """A hint attached to a problem, usually with an edit that would fix it.

    `text` is inserted after the part that `at` points to, or in front of it if `before` is true.
    None only highlights the part, and "" removes it. `steps` holds migration statements to append
    to the `migrations` block. If there is no such block, one is inserted at `at`.
    """

    message: str
    at: Pointer = ()
    text: str | None = None
    steps: tuple[str, ...] = ()
    before: bool = False


class Problem(msgspec.Struct, frozen=True):
    """One migration error and the part of the definition that it concerns.

    `narrows` is set if it is no error once all documents fit the new type of that top-level field.
    It is "*" if they must have no undefined field.
    """

    message: str
    at: Pointer = ()
    suggestions: tuple[Suggestion, ...] = ()
    narrows: str | None = None


class MigrationError(QueryError):
    """A collection's migrations are invalid, or do not lead from its live schema to the new one.

    A definition from a query has no source file, so the message shows excerpts of field signatures
    only.
    """

    def __init__(self, definition: Mapping[str, Any], problems: Iterable[Problem]) -> None:
        self.name = str(definition["name"])
        self.problems = tuple(problems)
        lines = MESSAGE.take(
            line for problem in self.problems for line in _render_without_file(problem, definition)
        )
        text = "\n".join(["Invalid database schema update.", *(f"    {line}" for line in lines)])
        super().__init__("invalid_schema", text)

    def render(self, item: Collection, source: SourceText) -> str:
        """Render all problems against the file from which `item` was parsed."""
        assert source.text is not None
        diagnostics = (_diagnostic(problem, item, source.text) for problem in self.problems)
        return MESSAGE.join("\n", (render_diagnostic(one, source) for one in diagnostics))


class SharedFillValue(QueryError):
    """A migration would give all documents one value that is meant to differ for each."""

    def __init__(self, path: FieldPath) -> None:
        name = format_path(path)
        super().__init__(
            "invalid_schema",
            f"The default or backfill of `{name}` generates an ID or a UUID, but a migration "
            "computes one value for all existing documents. Add the field as optional and without "
            "a default, fill it with `faunadb bulk update`, and then add the default.",
        )


def _render_without_file(problem: Problem, definition: Mapping[str, Any]) -> Iterator[str]:
    source, span = _signature_location(problem.at, definition)
    yield from render_diagnostic(Diagnostic(problem.message, span), source).split("\n")
    for suggestion in problem.suggestions:
        source, span = _signature_location(() if suggestion.steps else suggestion.at, definition)
        hint = Hint(suggestion.message, _edit_span(span, suggestion), suggestion.text)
        yield from render_hint(hint, source).split("\n")


def _signature_location(at: Pointer, definition: Mapping[str, Any]) -> tuple[SourceText, Span]:
    match at:
        case ("types", str(name), *rest):
            text = definition["fields"][name]["signature"]
            node = _type_at(parse_schema_type(text), [str(part) for part in rest])
            return SourceText(text, f"*field:{definition['name']}:{name}*"), node.span
    return SourceText(None), (0, 0)


def _diagnostic(problem: Problem, item: Collection, text: str) -> Diagnostic:
    hints = tuple([_hint(suggestion, item, text) for suggestion in problem.suggestions])
    return Diagnostic(problem.message, _span(problem.at, item, text), hints=hints)


def _hint(suggestion: Suggestion, item: Collection, text: str) -> Hint:
    if not suggestion.steps:
        return Hint(
            suggestion.message,
            _edit_span(_span(suggestion.at, item, text), suggestion),
            suggestion.text,
        )
    steps = "\n    ".join(suggestion.steps)
    for member in item.members:
        if isinstance(member, Migrations):
            end = member.span[1] - 1  # Just before the closing brace.
            return Hint(suggestion.message, (end, end), f"  {steps}\n")
    start, end = _span(suggestion.at, item, text)
    offset = start if suggestion.at else end - 1
    return Hint(suggestion.message, (offset, offset), f"migrations {{\n    {steps}\n  }}\n")


def _edit_span(span: Span, suggestion: Suggestion) -> Span:
    """Return the insertion point of a suggestion, or else the span to remove or highlight."""
    offset = span[0] if suggestion.before else span[1]
    return (offset, offset) if suggestion.text else span


def _span(at: Pointer, item: Collection, text: str) -> Span:
    match at:
        case ("migrations" | "paths" as target, int(number)):
            for member in item.members:
                if isinstance(member, Migrations):
                    span = member.steps[number].span
                    return _first_path(text, span) if target == "paths" else span
        case ("fields" | "types" as target, str(name), *rest):
            for member in item.members:
                if isinstance(member, DefinedField) and member.name.text == name:
                    if name == "*":
                        return member.name.span[0], member.type.span[1]
                    return _nested_span(
                        member, [str(part) for part in rest], types=target == "types"
                    )
    return item.span


def _first_path(text: str, step: Span) -> Span:
    """Return the span of a statement's first path, or of the statement if it has no path."""
    found = _PATH.search(text, *step)
    return found.span() if found else step


def _nested_span(member: DefinedField, path: list[str], *, types: bool) -> Span:
    if types:
        return _type_at(member.type, path).span
    span = member.name.span
    node = member.type
    for name in path:
        found = _object_field(node, name)
        if found is None:
            break
        span, node = found
    return span


def _type_at(node: Type, path: list[str]) -> Type:
    for name in path:
        found = _object_field(node, name)
        if found is None:
            break
        node = found[1]
    return node


def _object_field(node: Type, name: str) -> tuple[Span, Type] | None:
    if isinstance(node, TypeObject):
        for field in node.fields:
            if field.key == name:
                return field.span, field.type
    return None


def format_path(path: FieldPath) -> str:
    """Format a path for an error message, such as `.a.b`."""
    return "".join(f".{name}" for name in path)
