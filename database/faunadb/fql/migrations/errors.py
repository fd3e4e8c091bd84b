"""Why does a definition not follow from the one before, and how is that said?

A problem points into the definition, not into a text: definitions come from queries and from
files. `Incompatible` says its problems as a query is told them; a push of files draws them again
over its own text (`drawn`).
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.fsl.nodes import Collection, DefinedField, Migrations
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, Span
from faunadb.fql.syntax.error_summary import Source, draw, draw_hint
from faunadb.fql.syntax.nodes import Type, TypeObject
from faunadb.fql.syntax.parser import parse_schema_type
from faunadb.model.migration_steps import Place

Pointer = tuple[str | int, ...]
"""("fields", name, ..), ("types", name, ..), ("migrations", number), ("paths", number) for its
first path, or () for the collection."""
_PATH = re.compile(r"""\.(?:[^\s,="']|"[^"]*"|'[^']*')+""")


class Advice(msgspec.Struct, frozen=True):
    """`text` goes behind what `at` points to, or `before` it; None only points, "" takes it away.

    With `steps` these lines are to be migrations: in the block of them, or in a new one there.
    """

    message: str
    at: Pointer = ()
    text: str | None = None
    steps: tuple[str, ...] = ()
    before: bool = False


class Problem(msgspec.Struct, frozen=True):
    message: str
    at: Pointer = ()
    advice: tuple[Advice, ...] = ()


class Incompatible(QueryError):
    """A definition does not fit the documents of its collection, or its migrations no sense.

    What a query defined has no text to point into, but for the signatures of its fields.
    """

    def __init__(self, definition: Mapping[str, Any], problems: Iterable[Problem]) -> None:
        self.name = str(definition["name"])
        self.problems = tuple(problems)
        lines = [line for problem in self.problems for line in _unplaced(problem, definition)]
        text = "\n".join(["Invalid database schema update.", *(f"    {line}" for line in lines)])
        super().__init__("invalid_schema", text)

    def drawn(self, item: Collection, source: Source) -> str:
        """Return all problems as they look in the text that `item` was read from."""
        assert source.text is not None
        return "\n".join(
            draw(_diagnostic(problem, item, source.text), source) for problem in self.problems
        )


def _unplaced(problem: Problem, definition: Mapping[str, Any]) -> Iterator[str]:
    source, span = _signature(problem.at, definition)
    yield from draw(Diagnostic(problem.message, span), source).split("\n")
    for advice in problem.advice:
        source, span = _signature(() if advice.steps else advice.at, definition)
        hint = Hint(advice.message, _edited(span, advice), advice.text)
        yield from draw_hint(hint, source).split("\n")


def _signature(at: Pointer, definition: Mapping[str, Any]) -> tuple[Source, Span]:
    match at:
        case ("types", str(name), *rest):
            text = definition["fields"][name]["signature"]
            kind = _type_at(parse_schema_type(text), [str(part) for part in rest])
            return Source(text, f"*field:{definition['name']}:{name}*"), kind.span
    return Source(None), (0, 0)


def _diagnostic(problem: Problem, item: Collection, text: str) -> Diagnostic:
    hints = tuple([_hint(advice, item, text) for advice in problem.advice])
    return Diagnostic(problem.message, _span(problem.at, item, text), hints=hints)


def _hint(advice: Advice, item: Collection, text: str) -> Hint:
    if not advice.steps:
        return Hint(advice.message, _edited(_span(advice.at, item, text), advice), advice.text)
    steps = "\n    ".join(advice.steps)
    for member in item.members:
        if isinstance(member, Migrations):
            end = member.span[1] - 1  # before the brace
            return Hint(advice.message, (end, end), f"  {steps}\n")
    start, end = _span(advice.at, item, text)
    place = start if advice.at else end - 1
    return Hint(advice.message, (place, place), f"migrations {{\n    {steps}\n  }}\n")


def _edited(span: Span, advice: Advice) -> Span:
    """Return where a text is to be put, or what is to be taken away or looked at."""
    place = span[0] if advice.before else span[1]
    return (place, place) if advice.text else span


def _span(at: Pointer, item: Collection, text: str) -> Span:
    match at:
        case ("migrations" | "paths" as what, int(number)):
            for member in item.members:
                if isinstance(member, Migrations):
                    span = member.steps[number].span
                    return _first_path(text, span) if what == "paths" else span
        case ("fields" | "types" as what, str(name), *rest):
            for member in item.members:
                if isinstance(member, DefinedField) and member.name.text == name:
                    if name == "*":
                        return member.name.span[0], member.type.span[1]
                    return _inside(member, [str(part) for part in rest], types=what == "types")
    return item.span


def _first_path(text: str, step: Span) -> Span:
    """Return where the first path of a migration is, itself when it has none."""
    found = _PATH.search(text, *step)
    return found.span() if found else step


def _inside(member: DefinedField, path: list[str], *, types: bool) -> Span:
    if types:
        return _type_at(member.type, path).span
    span, kind = member.name.span, member.type
    for name in path:
        found = _part(kind, name)
        if found is None:
            break
        span, kind = found
    return span


def _type_at(kind: Type, path: list[str]) -> Type:
    for name in path:
        found = _part(kind, name)
        if found is None:
            break
        kind = found[1]
    return kind


def _part(kind: Type, name: str) -> tuple[Span, Type] | None:
    if isinstance(kind, TypeObject):
        for field in kind.fields:
            if field.key == name:
                return field.span, field.type
    return None


def shown(path: Place) -> str:
    """Return a path as errors name it."""
    return "".join(f".{name}" for name in path)
