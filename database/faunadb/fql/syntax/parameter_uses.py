"""The ways in which the body of a function uses one of its parameters.

Note: a variable that hides the parameter counts as the parameter, which only adds uses.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from faunadb.fql.syntax import nodes


class ParameterUses(NamedTuple):
    """The uses of a parameter of which the function itself only accesses fields.

    `calls` are the global names to which it is passed, each with the position of the argument.
    `optional_fields` occur only as in `doc.field == x || ...`. If the function returns true when
    they equal nothing, it returns true for all their values.
    """

    calls: frozenset[tuple[str, int]]
    fields: frozenset[str]
    optional_fields: frozenset[str]


def parameter_uses(
    function: nodes.Lambda | nodes.ShortLambda, tree: Sequence[nodes.Node], position: int
) -> ParameterUses | None:
    """Return the uses of a parameter, or None if it has others. `tree` has all nodes."""
    if isinstance(function, nodes.ShortLambda):
        uses = {id(node) for node in tree if isinstance(node, nodes.This)}
    elif position < len(function.parameters):
        name = function.parameters[position].name
        uses = {id(node) for node in tree if isinstance(node, nodes.Variable) and node.name == name}
    else:
        return None
    local = {node.name for node in tree if isinstance(node, nodes.Let | nodes.Parameter)}
    fields: dict[int, str] = {}
    calls: dict[int, tuple[str, int]] = {}
    for node in tree:
        match node:
            case nodes.Chain(
                base, (nodes.Field(field), *_) | (nodes.Bang(), nodes.Field(field), *_)
            ) if id(base) in uses:
                fields[id(base)] = field
            case nodes.Chain(nodes.Variable(callee), (nodes.Call(args), *_)) if callee not in local:
                calls |= {id(one): (callee, n) for n, one in enumerate(args) if id(one) in uses}
    if uses != {*fields, *calls}:
        return None
    compared = set(map(id, _compared_in_alternatives(function.body)))
    required = {field for use, field in fields.items() if calls or use not in compared}
    names = frozenset(fields.values())
    return ParameterUses(frozenset(calls.values()), names, names - required)


def _compared_in_alternatives(node: nodes.Node | None) -> Iterator[nodes.Expr]:
    """Yield each `x` of an `x.field == y` in an `||` that must be true for `node` to be true."""
    parts: Sequence[nodes.Node | None] = ()
    match node:
        case nodes.Block((*_, last)) | nodes.Tuple((last,)):
            parts = (last,)
        case nodes.If(_, then, otherwise):
            parts = (then, otherwise)
        case nodes.Logical("&&", operands):
            parts = operands
        case nodes.Logical("||", operands):
            for one in operands:
                if isinstance(one, nodes.Binary) and one.operator == "==":
                    for side in (one.left, one.right):
                        if isinstance(side, nodes.Chain) and len(side.links) == 1:
                            yield side.base
    for part in parts:
        yield from _compared_in_alternatives(part)
