"""The compiled form of a query, and the static analysis that proves a query read-only.

A query is read-only if it accesses no member that is named like a writing method, refers only to
user-defined functions that are read-only themselves, and uses no computed keys (`doc[x]` can select
a method). The analysis is conservative: any other query is treated as a write (safety rule 1 in
`docs/internals/safety.md`). Computed keys nearly always select data, so a query that has no other
way to write is first evaluated as a read, which ends with `WriteAttempted` before any write.

Note: the result holds for one schema version only, because creating a function changes what a name
refers to.
"""

from collections.abc import Callable, Container, Iterator
from typing import Any

import msgspec

from faunadb.fql.runtime.state import Compiler
from faunadb.fql.runtime.values import Code
from faunadb.fql.syntax.nodes import (
    Chain,
    Field,
    Index,
    Lambda,
    Literal,
    Method,
    Node,
    ShortLambda,
    Variable,
)
from faunadb.model.schema import FunctionDefinition, Schema

WRITE_NAMES = frozenset(
    {"create", "createData", "update", "updateData", "replace", "replaceData", "delete",
     "login", "evalV4", "eventSource", "toStream", "eventsOn", "changesOn"}
)  # fmt: skip
_MAY_WRITE_GLOBALS = frozenset({"Function", "newId", "FQL"})


class Program(msgspec.Struct, frozen=True):
    """A compiled query.

    The frame of `body` holds the placeholder values, then the request's arguments in the order of
    `names`, then `slots` local variables. `span` covers the entire query. Unless it
    `names_a_write`, it is `read_only` or could write only through a computed key.
    """

    body: Code
    slots: int
    span: tuple[int, int]
    placeholder_spans: tuple[tuple[int, int], ...]
    names: tuple[str, ...]
    read_only: bool
    names_a_write: bool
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


class Uses(msgspec.Struct, frozen=True):
    """Whether a piece of code names a write and, if not, what it refers to and contains."""

    names_a_write: bool
    names: tuple[str, ...] = ()
    has_lambdas: bool = False
    has_computed_keys: bool = False


def reachable_uses(
    root: Any, global_names: Container[str], schema: Schema, uses_of_function: Callable[[str], Uses]
) -> Uses:
    """Return whether the tree `root` or a function that it can call names a write or computes keys.

    `uses_of_function` analyses the body of a user-defined function. It is called at most once for
    each function. Of the names in `root`, only its `global_names` can refer to a function.
    """
    own = uses_of(root)
    pending = [Uses(own.names_a_write, tuple([name for name in own.names if name in global_names]))]
    seen = set[int]()
    has_computed_keys = own.has_computed_keys
    while pending:
        uses = pending.pop()
        if uses.names_a_write:
            return uses
        has_computed_keys |= uses.has_computed_keys
        for name in uses.names:
            definition = schema.names.get(name)
            if isinstance(definition, FunctionDefinition) and definition.id not in seen:
                seen.add(definition.id)
                pending.append(uses_of_function(definition.body))
    return Uses(names_a_write=False, has_computed_keys=has_computed_keys)


def uses_of(root: Any) -> Uses:
    """Analyse the tree `root` without looking into the functions that it calls."""
    member_accesses: set[int] = set()
    variables: list[Variable] = []
    has_lambdas = has_computed_keys = False
    for node in walk_nodes(root):
        match node:
            case Lambda() | ShortLambda():
                has_lambdas = True
            case Variable():
                variables.append(node)
            case Chain(base=Variable(name="Function") as base, links=(Field() | Method(), *_)):
                member_accesses.add(id(base))
            case Method(name="upsert"):  # An extension can only be called directly.
                return Uses(names_a_write=True)
            case Field(name=name) | Method(name=name):
                if name in WRITE_NAMES or name == "Function":
                    return Uses(names_a_write=True)
            case Index(arguments=arguments):
                keys = [key.value for key in arguments if isinstance(key, Literal)]
                has_computed_keys |= len(keys) < len(arguments)
                if any(isinstance(key, str) and key in WRITE_NAMES for key in keys):
                    return Uses(names_a_write=True)
    if any(v.name in _MAY_WRITE_GLOBALS and id(v) not in member_accesses for v in variables):
        return Uses(names_a_write=True)
    names = tuple(dict.fromkeys(v.name for v in variables))
    return Uses(
        names_a_write=False,
        names=names,
        has_lambdas=has_lambdas,
        has_computed_keys=has_computed_keys,
    )
