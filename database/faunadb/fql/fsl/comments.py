"""Preservation of the comments in an FSL item that a query has changed.

The item is printed again, and each comment is put back next to the member that it was written at.
The comments of a member that no longer exists are dropped. Bodies keep their own comments.
"""

import re
from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from typing import Any

from faunadb.fql.fsl import nodes
from faunadb.fql.fsl.parser import parse_schema
from faunadb.fql.syntax.lexer import Tokens
from faunadb.fql.syntax.nodes import Span

_END_OF_LINE_COMMENT = re.compile(r"[ \t]*//[^\n]*")
_Place = tuple[Hashable, ...]  # The keys of a member and of those that enclose it.


def with_comments(printed: str, original: str) -> str:
    """Return the item `printed` with the comments of `original`, an earlier text of that item."""
    tokens = Tokens(original)
    above = original[: tokens.starts[0]]
    gaps = [original[end:start] for end, start in zip(tokens.ends, tokens.starts[1:], strict=False)]
    if not any(map(str.strip, gaps)):
        return above + printed
    before, after = {}, {}  # The comments at a token, by its start and by its end.
    for position, gap in enumerate(gaps):
        same_line = _END_OF_LINE_COMMENT.match(gap)
        has_owner = same_line is not None and tokens.kinds[position] not in ("{", ";")
        after[tokens.ends[position]] = same_line[0] if same_line and has_owner else ""
        before[tokens.starts[position + 1]] = gap[len(after[tokens.ends[position]]) :].strip()
    old = dict(_spans(parse_schema(original)[0], ()))
    insertions = []
    for place, (start, end) in _spans(parse_schema(printed)[0], ()):
        if place in old:
            indent = printed[printed.rfind("\n", 0, start) + 1 : start]
            if comment := before.get(old[place][0]):
                inset = "  " if place[-1] == "}" else ""
                insertions.append((start, f"{inset}{comment}\n{indent}"))
            if place[-1] != "}":
                insertions.append((end, after.get(old[place][1], "")))
    for offset, text in sorted(insertions, reverse=True):
        printed = printed[:offset] + text + printed[offset:]
    return above + printed


def _spans(node: Any, place: _Place) -> Iterator[tuple[_Place, Span]]:
    """Yield the members of a block at any depth, and its closing brace."""
    members = _members(node)
    if members is None:
        return
    counts = Counter[object]()
    for member in members:
        key = type(member), _name(member)
        counts[key] += 1
        yield (*place, key, counts[key]), member.span
        yield from _spans(member, (*place, key))
    yield (*place, "}"), (node.span[1] - 1, node.span[1])


def _members(node: Any) -> Sequence[Any] | None:
    match node:
        case nodes.Collection():
            return node.members
        case nodes.Migrations():
            return node.steps
        case nodes.Role():
            return (*node.privileges, *node.memberships)
        case nodes.Privileges():
            return node.actions
        case nodes.AccessProvider():
            return node.roles
    return None


def _name(member: Any) -> Hashable:
    match member:
        case nodes.Migrations():
            return None
        case nodes.Migration():
            return member.kind, member.paths
        case nodes.Unique():
            return tuple([term.path for term in member.terms])
        case nodes.Privileges() | nodes.Membership():
            return member.resource.text
        case nodes.Setting() | nodes.Action():
            return member.name
    return str(member.name.text)
