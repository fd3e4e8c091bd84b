"""Scope analysis and traversal of a syntax tree: free variables and child nodes.

An unbound name is not a syntax error. The type checker reports it if the client requested type
checking. Otherwise the query runs, and fails with `unbound_variable` if it reaches the name.

Note: a `let` binding is in scope only after its statement, so `let f = (n) => f(n - 1)` is not
recursive.
"""

from collections.abc import Iterator

from faunadb.fql.syntax.nodes import Block, Expr, Lambda, Let, Node, Variable

Scope = frozenset[str]


def free_references(tree: Expr) -> Iterator[Variable]:
    """Yield every use of a name that `tree` does not bind, in no particular order."""
    pending: list[tuple[Node, Scope]] = [(tree, frozenset())]
    while pending:
        node, bound = pending.pop()
        if isinstance(node, Variable):
            if node.name not in bound:
                yield node
        elif isinstance(node, Lambda):
            every = (*node.parameters, *((node.variadic,) if node.variadic else ()))
            pending.append((node.body, bound | {one.name for one in every}))
        elif isinstance(node, Block):
            pending += _statements(node, bound)
        else:
            pending += [(child, bound) for child in children(node)]


def _statements(block: Block, bound: Scope) -> Iterator[tuple[Node, Scope]]:
    for statement in block.statements:
        if not isinstance(statement, Let):
            yield statement, bound
            continue
        yield statement.value, bound
        bound |= {statement.name}


def children(node: Node) -> Iterator[Node]:
    """Yield the direct children of a node."""
    for name in node.__struct_fields__:
        part = getattr(node, name)
        if isinstance(part, Node):
            yield part
        elif isinstance(part, tuple):
            yield from (one for one in part if isinstance(one, Node))
