"""Variants of a query or a schema, each of which has one planted mistake.

A mistake of nesting or type is planted only in an operand: an argument, a condition, or a side of
an operator. In the result of a query, it would only yield another correct query.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from faunadb.fql.fsl import nodes as fsl
from faunadb.fql.fsl.parser import parse_schema
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.parser import parse_query

HELPER = "function card(user) { { name: user.name } }"
"""A function without a signature, which the schema must have."""

_LISTED_VALUE = re.compile(r'"(\w+)" \||\| "(\w+)"')
_CONTEXT_CHARS = 24

# The kind of a mistake, the span that it replaces, and the new text.
Edit = tuple[str, nodes.Span, str]


class Variant(NamedTuple):
    """A text with a mistake. `label` has its kind and its surroundings."""

    label: str
    text: str


def query_variants(text: str, schema: str) -> Iterator[Variant]:
    return _variants(text, [parse_query(text)], schema)


def schema_variants(text: str) -> Iterator[Variant]:
    return _variants(text, parse_schema(text), text)


def _variants(text: str, roots: Sequence[nodes.Node], schema: str) -> Iterator[Variant]:
    listed = {first or later for first, later in _LISTED_VALUE.findall(schema)}
    tree = [node for root in roots for node in _walk(root)]
    edits = [edit for node in tree for edit in _edits(node, text, listed)]
    for kind, (start, end), new in dict.fromkeys(edits):
        before = text[max(0, start - _CONTEXT_CHARS) : start].rpartition("\n")[2]
        after = text[end : end + _CONTEXT_CHARS // 2].partition("\n")[0]
        label = " ".join(f"{kind}: {before}«{new}»{after}".split())
        yield Variant(label, text[:start] + new + text[end:])


def _walk(node: nodes.Node) -> Iterator[nodes.Node]:
    yield node
    for child in nodes.children(node):
        yield from _walk(child)


def _edits(node: Any, text: str, listed: set[str]) -> Iterator[Edit]:
    yield from _names(node, text, listed)
    yield from _calls(node, text)
    yield from _projections(node)
    yield from _paths(node, text)
    for operand in _operands(node):
        yield from _operand(operand, text)


def _misspelled(span: nodes.Span, text: str, kind: str = "name") -> Edit:
    return kind, span, text[slice(*span)] + "x"


def _names(node: Any, text: str, listed: set[str]) -> Iterator[Edit]:
    match node:
        case nodes.Field() | nodes.Variable() | nodes.TypeName():
            yield _misspelled(node.span, text)
        case nodes.Method():
            yield _misspelled(node.name_span, text)
        case fsl.Privileges() | fsl.Membership():
            yield _misspelled(node.resource.span, text)
        case nodes.Literal(str(value)) if value in listed:
            yield "value", node.span, f'"{value}x"'


def _calls(node: Any, text: str) -> Iterator[Edit]:
    if not isinstance(node, nodes.Method | nodes.Call):
        return
    _, end = node.span
    if not node.arguments:
        yield "no call", node.span, ""
        yield "extra argument", (end - 1, end - 1), "1"
        return
    *others, last = node.arguments
    yield "extra argument", (last.span[1], last.span[1]), ", 1"
    yield "missing argument", (others[-1].span[1] if others else last.span[0], last.span[1]), ""
    for argument in node.arguments:
        for entry in _entries(argument):
            if text[slice(*entry.span)] == entry.key:
                yield _misspelled(entry.span, text, "key")
        match argument:
            case nodes.Chain(
                nodes.Variable(), (nodes.Field() as field,) | (nodes.Bang(), nodes.Field() as field)
            ):
                yield "shorthand", argument.span, f".{field.name}"


def _projections(node: Any) -> Iterator[Edit]:
    for entry in node.entries if isinstance(node, nodes.Project) else ():
        value = entry.value
        if value.span[0] == entry.span[0]:  # The entry is only a name, or a nested projection.
            yield "shorthand", value.span, f"{entry.key}: card(.{entry.key})"
            if isinstance(value, nodes.Chain):
                yield "too deep", value.span, f"{entry.key} {{ name }}"


def _paths(node: Any, text: str) -> Iterator[Edit]:
    if isinstance(node, fsl.IndexedPath):
        written = text[slice(*node.span)]
        path = re.search(r"(\.\w+)+", written)
        assert path is not None
        yield "indexed name", node.span, written.replace(path[0], f"{path[0]}x")
        yield "indexed too deep", node.span, written.replace(path[0], f"{path[0]}.name")
        if node.mva:
            yield "indexed without mva", node.span, path[0]


def _entries(node: Any) -> Iterator[nodes.Entry]:
    """Yield the entries of an object literal, and of the object literals in it."""
    for entry in node.entries if isinstance(node, nodes.Object) else ():
        yield entry
        yield from _entries(entry.value)


def _operands(node: Any) -> list[Any]:
    match node:
        case nodes.Binary(operator, _, left, right) if operator != "isa":
            return [left, right]
        case nodes.If(condition) | nodes.Unary(operand=condition):
            return [condition]
        case nodes.Method(arguments=arguments) | nodes.Call(arguments=arguments):
            return [*arguments, *[entry.value for one in arguments for entry in _entries(one)]]
    return []


def _operand(node: Any, text: str) -> Iterator[Edit]:
    written = text[slice(*node.span)]
    match node:
        case nodes.Literal(bool() | int() | float()):
            yield "type", node.span, f'"{written}"'
        case nodes.Literal(str(value)):
            yield "type", node.span, value if value.isdigit() else "7"
        case nodes.Variable():
            yield "too deep", node.span, f"{written}.id"
        case nodes.Chain(base, (*links, last)):
            yield "too deep", node.span, f"{written}.id"
            if isinstance(last, nodes.Field) and (links or isinstance(base, nodes.Variable)):
                yield "too shallow", node.span, text[node.span[0] : last.dot].rstrip("?")
