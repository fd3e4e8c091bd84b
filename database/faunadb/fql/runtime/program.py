"""The compiled form of a query, and the static analysis that proves a query read-only.

A query is read-only if it accesses no member that is named like a writing method, refers only to
user-defined functions that are read-only themselves, and uses no computed keys (`doc[x]` can select
a method). The analysis is conservative: any other query is treated as a write (safety rule 1 in
`docs/internals/safety.md`).

Note: the result holds for one schema version only, because creating a function changes what a name
refers to.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from faunadb.fql.runtime.state import Code, Compiler
from faunadb.fql.syntax.nodes import Chain, Field, Index, Literal, Method, Node, Variable
from faunadb.model.schema import FunctionDefinition, Schema

WRITE_NAMES = frozenset(
    {"create", "createData", "update", "updateData", "replace", "replaceData", "delete",
     "login", "evalV4", "eventSource", "toStream", "eventsOn", "changesOn"}
)  # fmt: skip
_MAY_WRITE_GLOBALS = frozenset({"Function", "newId", "FQL"})


class Program(msgspec.Struct, frozen=True):
    """A compiled query.

    The frame of `body` holds the placeholder values, then the request's arguments in the order of
    `names`, then `slots` local variables. `span` covers the entire query.
    """

    body: Code
    slots: int
    span: tuple[int, int]
    placeholder_spans: tuple[tuple[int, int], ...]
    names: tuple[str, ...]
    read_only: bool
    compiler: Compiler


def walk_nodes(root: Any) -> Iterator[Node]:
    """Yield every node of a syntax tree, in no particular order."""
    pending: list[Any] = [root]
    while pending:
        node = pending.pop()
        if isinstance(node, Node):
            yield node
            pending.extend(getattr(node, name) for name in node.__struct_fields__)
        elif isinstance(node, tuple):
            pending.extend(node)


def is_read_only(root: Any, schema: Schema, parse: Any, seen: frozenset[int] = frozenset()) -> bool:
    """Return whether the tree `root` provably performs no writes.

    `parse` parses the body of a user-defined function. `seen` holds the IDs of the functions that
    are already being analysed, to stop recursion.
    """
    member_accesses: set[int] = set()
    for node in walk_nodes(root):
        match node:
            case Chain(base=Variable(name="Function") as base, links=(Field() | Method(), *_)):
                member_accesses.add(id(base))
            case Field(name=name) | Method(name=name):
                if name in WRITE_NAMES or name == "Function":
                    return False
            case Index(arguments=arguments):
                if not all(_is_read_only_key(key) for key in arguments):
                    return False
    for node in walk_nodes(root):
        if isinstance(node, Variable):
            if node.name in _MAY_WRITE_GLOBALS and id(node) not in member_accesses:
                return False
            if not _is_read_only_name(node.name, schema.names, schema, parse, seen):
                return False
    return True


def _is_read_only_key(key: Any) -> bool:
    if not isinstance(key, Literal):
        return False
    return not isinstance(key.value, str) or key.value not in WRITE_NAMES


def _is_read_only_name(
    name: str, names: Mapping[str, Any], schema: Schema, parse: Any, seen: frozenset[int]
) -> bool:
    definition = names.get(name)
    if not isinstance(definition, FunctionDefinition) or definition.id in seen:
        return True
    return is_read_only(parse(definition.body), schema, parse, seen | {definition.id})
