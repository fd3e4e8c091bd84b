"""The division of input into queries and backslash commands.

A script is parsed as a whole, so a line continues a query exactly when FQL says that it does. Each
top-level expression is then a query of its own, with two exceptions. Statements on one line stay
together. A `let` stays with all statements up to the last one that uses its variable.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.lexer import Tokens
from faunadb.fql.syntax.nodes import Block, Lambda, Let, Node, Variable
from faunadb.fql.syntax.parser import parse_query
from faunadb.fql.syntax.parser_operators import LINE_CONTINUATIONS

_COMMAND_LINE = re.compile(r"^[ \t]*\\.*$", re.MULTILINE)
_CONTINUATIONS = frozenset((".", "?.", "else", *LINE_CONTINUATIONS))


class Piece(NamedTuple):
    """A query or a backslash command, and the number of its first line in the script."""

    line: int
    text: str


def is_command(text: str) -> bool:
    return text.lstrip().startswith("\\")


def is_blank(text: str) -> bool:
    """Return whether `text` has only whitespace and complete comments."""
    return Tokens(text, partial=True).kinds == ["end"]


def is_incomplete(text: str) -> bool:
    """Return whether `text` is the beginning of a query, so that further lines may complete it."""
    if is_command(text) or is_blank(text):
        return False
    try:
        parse_query(text + "\n")
    except InvalidQuery as error:
        return error.diagnostics[0].span[0] > len(text)
    return False


def continues_query(text: str) -> bool:
    """Return whether `text` starts with a token that continues the previous line's expression."""
    return not _CONTINUATIONS.isdisjoint(Tokens(text, partial=True).kinds[:1])


def split_script(script: str) -> Iterator[Piece]:
    """Yield the queries and commands of `script`.

    If the text between two commands has a syntax error, it is one piece. The server then reports
    the error, and none of that text runs.
    """
    line = 1
    counted = 0
    for start, end in _spans(script):
        text = script[start:end]
        first = end - len(text.lstrip())
        line = line + script.count("\n", counted, first)
        counted = first
        yield Piece(line, text.strip())


def _spans(script: str) -> Iterator[tuple[int, int]]:
    start = 0
    for command in _COMMAND_LINE.finditer(script):
        if not is_incomplete(script[start : command.start()]):  # otherwise it may be in a string
            yield from _query_spans(script[start : command.start()], start)
            yield command.span()
            start = command.end()
    yield from _query_spans(script[start:], start)


def _query_spans(text: str, offset: int) -> Iterator[tuple[int, int]]:
    if is_blank(text):
        return
    try:
        statements = parse_query(text).statements
    except InvalidQuery:
        yield offset, offset + len(text)
        return
    # Statement n must be in the same query as all statements up to reach[n].
    reach = list(range(len(statements)))
    bound_at: dict[str, int] = {}
    for index, statement in enumerate(statements):
        for name in _free_names(statement) & bound_at.keys():
            reach[bound_at[name]] = index
        if isinstance(statement, Let):
            bound_at[statement.name], reach[index] = index, index + 1
    start = last = 0
    for index, statement in enumerate(statements[:-1]):
        last = max(last, reach[index])
        following = statements[index + 1].span[0]
        if last == index and "\n" in text[statement.span[1] : following]:
            yield offset + start, offset + following
            start = following
    yield offset + start, offset + len(text)


def _free_names(statement: Node) -> set[str]:
    """Return the variables that `statement` uses and that no lambda or block in it declares."""
    names: set[str] = set()
    pending: list[tuple[object, frozenset[str]]] = [(statement, frozenset())]
    while pending:
        node, bound = pending.pop()
        match node:
            case Variable(name=name) if name not in bound:
                names.add(name)
            case Lambda():
                parameters = filter(None, (*node.parameters, node.variadic))
                pending.append((node.body, bound | {each.name for each in parameters}))
            case Block():
                for inner in node.statements:
                    pending.append((inner, bound))
                    bound |= {inner.name} if isinstance(inner, Let) else set()
            case Node():
                pending.extend((getattr(node, field), bound) for field in node.__struct_fields__)
            case tuple():
                pending.extend((element, bound) for element in node)
    return names
