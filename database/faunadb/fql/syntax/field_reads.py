"""The fields that a function reads, as far as its text shows them."""

from collections.abc import Iterator
from typing import NamedTuple

from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.nodes import children

_PATH_METHODS = ("select", "hasPath")  # of `Object`
_LISTING_METHODS = ("keys", "values", "entries")  # Other types have these names too.


class FieldRead(NamedTuple):
    """A field or a subscript in a function. The variables are those that it captures."""

    name: str | None  # None if it is computed
    is_of_argument: bool = False
    variable: str | None = None  # from which it is read
    name_variable: str | None = None
    name_holder: str | None = None  # which is the name, or has it at a fixed path


def field_reads(function: nodes.Lambda | nodes.ShortLambda) -> frozenset[FieldRead]:
    """Return the reads in a function, including those of the functions inside it."""
    inner = (node for node, _ in _walk(function, set()) if node is not function)
    rebound = {name for node in inner for name in _bound_by(node)}
    arguments = _bound_by(function) - rebound

    def variable_of(node: nodes.Node) -> str | None:
        return node.name if isinstance(node, nodes.Variable) and node.name not in rebound else None

    def holder_of(node: nodes.Node) -> str | None:
        if isinstance(node, nodes.Chain) and all(map(_is_fixed, node.links)):
            return variable_of(node.base)
        return variable_of(node)

    reads = set[FieldRead]()
    for node, is_this in _walk(function, arguments):
        if not isinstance(node, nodes.Chain):
            continue
        variable = variable_of(node.base)
        is_argument = variable in arguments or (is_this and isinstance(node.base, nodes.This))
        for link in node.links:
            match link:
                case nodes.Field(name) | nodes.Index((nodes.Literal(str(name)),)):
                    reads.add(FieldRead(name, is_argument, variable))
                case nodes.Index((index,)) if not isinstance(index, nodes.Literal):
                    origin = variable_of(index), holder_of(index)
                    reads.add(FieldRead(None, is_argument, variable, *origin))
                case nodes.Method(name) if name in _PATH_METHODS:
                    reads.add(FieldRead(None))
                case nodes.Method(name) if name in _LISTING_METHODS and variable == "Object":
                    reads.add(FieldRead(None))
            if not isinstance(link, nodes.Bang):
                variable, is_argument = None, False
    return frozenset(reads)


def _is_fixed(link: nodes.Link) -> bool:
    if isinstance(link, nodes.Index):
        return all(isinstance(each, nodes.Literal) for each in link.arguments)
    return isinstance(link, nodes.Field | nodes.Bang)


def _bound_by(node: nodes.Node) -> set[str]:
    if isinstance(node, nodes.Lambda):
        return {one.name for one in (*node.parameters, node.variadic) if one}
    return {node.name} if isinstance(node, nodes.Let) else set()


def _walk(function: nodes.Node, arguments: set[str]) -> Iterator[tuple[nodes.Node, bool]]:
    """Yield each node of a function, and whether `This` is the function's argument there."""
    pending = [(function, False)]
    while pending:
        node, is_this = pending.pop()
        yield node, is_this
        for child in children(node):
            if isinstance(node, nodes.ShortLambda):
                pending.append((child, node is function))
            elif isinstance(node, nodes.Project) and child is not (base := node.base):
                pending.append((child, isinstance(base, nodes.Variable) and base.name in arguments))
            else:
                pending.append((child, is_this))
