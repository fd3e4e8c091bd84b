"""Fixtures for the parser tests: syntax trees as S-expressions, and errors as one line each."""

from collections.abc import Callable
from typing import Any

import pytest

from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.nodes import Block, Literal, Node, This, TypeLiteral, Variable

SPAN_FIELDS = frozenset(("span", "name_span", "operator_span", "dot"))


def to_sexpr(part: Any) -> str:
    """Format a tree as an S-expression, omitting spans and fields that are None or False."""
    match part:
        case Literal(value=value) | TypeLiteral(value=value):
            return repr(value)
        case Variable(name=name):
            return name
        case This():
            return "this"
        case Node():
            names = [name for name in part.__struct_fields__ if name not in SPAN_FIELDS]
            values = [(name, getattr(part, name)) for name in names]
            shown = [
                name if value is True else to_sexpr(value)
                for name, value in values
                if value is not None and value is not False
            ]
            return f"({' '.join([type(part).__name__, *shown])})"
        case tuple():
            items = [repr(item) if isinstance(item, str) else to_sexpr(item) for item in part]
            return f"[{' '.join(items)}]"
        case _:
            return str(part) if isinstance(part, str) and part.isidentifier() else repr(part)


def format_diagnostics(text: str, error: InvalidQuery) -> list[str]:
    """Format each diagnostic as `line:column-length message; annotation`."""
    return [
        f"{text.count(chr(10), 0, start) + 1}:{start - text.rfind(chr(10), 0, start)}"
        f"-{end - start} {diagnostic.message}"
        + (f"; {diagnostic.annotation}" if diagnostic.annotation else "")
        for diagnostic in error.diagnostics
        for start, end in [diagnostic.span]
    ]


@pytest.fixture(scope="session")
def sexpr() -> Callable[[Node], str]:
    """Return a function that formats a tree. The statements of a block are joined by spaces."""

    def format_tree(tree: Node) -> str:
        nodes = tree.statements if isinstance(tree, Block) else (tree,)
        return " ".join(to_sexpr(item) for item in nodes)

    return format_tree


@pytest.fixture(scope="session")
def problems() -> Callable[[str, InvalidQuery], list[str]]:
    return format_diagnostics
