"""Extraction of the conditions that an index could answer from the operands of a predicate's `&&`.

    .a == x     .a == x || .a == y     [x, y].includes(.a)     .a.includes(x)     .a < x

An operand, such as `x`, is an expression that has the same value for every document.
"""

from typing import Literal

import msgspec

from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.simple import (
    ArrayOf,
    Captured,
    Constant,
    FieldPath,
    Junction,
    MethodCall,
    Opaque,
    Operation,
    Term,
    conjuncts,
)
from faunadb.model.schema import Path

CONDITIONS_MAX = 16  # For one predicate. The others only filter the documents that are found.
Relation = Literal["equals", "is in", "includes", "above", "below"]
_RELATIONS: dict[str, tuple[Relation, Relation]] = {  # With the field on the left and the right.
    "==": ("equals", "equals"),
    ">": ("above", "below"),
    ">=": ("above", "below"),
    "<": ("below", "above"),
    "<=": ("below", "above"),
}
# The calls that may be made once instead of for each document: they are cheap and have no effects.
_CONSTRUCTORS = frozenset({"Time", "Date", "ID"})
_METHODS = frozenset(
    {"add", "at", "byId", "concat", "epoch", "first", "fromString", "identity", "last", "now",
     "parseDouble", "parseInt", "parseLong", "parseNumber", "subtract", "toLowerCase", "toString",
     "toUpperCase", "today", "trim"}
)  # fmt: skip
_PLAIN_NODES = (
    nodes.Array, nodes.Bang, nodes.Binary, nodes.Call, nodes.Field, nodes.Index, nodes.Literal,
    nodes.Logical, nodes.Placeholder, nodes.Tuple, nodes.Unary,
)  # fmt: skip


class Condition(msgspec.Struct, frozen=True, gc=False):
    """A comparison of a field. Only "equals" can have several `operands`, which are alternatives.

    "above" and "below" include their bound, so they may accept more than the predicate does.
    """

    path: Path  # It is `mva` for "includes".
    relation: Relation
    operands: tuple[Term, ...]


class Conditions(msgspec.Struct, frozen=True, gc=False):
    """The conditions that a predicate implies. If `are_complete`, it tests nothing else."""

    items: tuple[Condition, ...]
    are_complete: bool


def conditions_of(term: Term, parameter: str) -> Conditions:
    """Return the conditions in `term`, the body of a function of `parameter`."""
    parts = conjuncts(term)
    found = [_condition(part, parameter) for part in parts[:CONDITIONS_MAX]]
    items = tuple(one for one in found if one is not None)
    return Conditions(items, len(items) == len(parts))


def _condition(term: Term, parameter: str) -> Condition | None:
    relation: Relation
    match term:
        case Operation(operator, FieldPath() as path, operand) if operator in _RELATIONS:
            relation = _RELATIONS[operator][0]
        case Operation(operator, operand, FieldPath() as path) if operator in _RELATIONS:
            relation = _RELATIONS[operator][1]
        case MethodCall("includes", FieldPath() as path, (operand,)):
            relation = "includes"
        case MethodCall("includes", operand, (FieldPath() as path,)):
            relation = "is in"
        case Junction("||", alternatives):
            return _any_of([_condition(one, parameter) for one in alternatives])
        case _:
            return None
    is_usable = bool(path.names) and _is_fixed(operand, parameter)
    stored = Path(path.names, mva=relation == "includes")
    return Condition(stored, relation, (operand,)) if is_usable else None


def _any_of(alternatives: list[Condition | None]) -> Condition | None:
    """Combine alternatives that all compare the same field with `==`."""
    first, operands = alternatives[0], list[Term]()
    for one in alternatives:
        if first is None or one is None or (one.path, one.relation) != (first.path, "equals"):
            return None
        operands += one.operands
    return first and Condition(first.path, "equals", tuple(operands))


def _is_fixed(term: Term, parameter: str) -> bool:
    """Return whether `term` has no effects and does not depend on the function's argument."""
    match term:
        case Constant() | Captured():
            return True
        case ArrayOf(parts):
            pass
        case Operation(_, left, right):
            parts = (left, right)
        case MethodCall(name, receiver, arguments, False) if name in _METHODS:
            parts = (receiver, *arguments)
        case Opaque(root):
            return all(_is_fixed_node(node, parameter) for node in walk_nodes(root))
        case _:
            return False
    return all(_is_fixed(part, parameter) for part in parts)


def _is_fixed_node(node: nodes.Node, parameter: str) -> bool:
    match node:
        case nodes.Variable(name):
            return name != parameter
        case nodes.Method(name=name):
            return name in _METHODS
        case nodes.Chain(base, links):
            is_constructor = isinstance(base, nodes.Variable) and base.name in _CONSTRUCTORS
            return not any(isinstance(link, nodes.Call) for link in links[is_constructor:])
    return isinstance(node, _PLAIN_NODES)
