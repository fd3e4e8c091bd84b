"""Extraction of the conditions that an index could answer from the operands of a predicate's `&&`.

    .a == x     .a == x || .a == y     [x, y].includes(.a)     .a.includes(x)     .a < x

An operand, such as `x`, is an expression that has the same value for every document.
"""

from typing import Literal

import msgspec

from faunadb.fql.runtime.operators import OPERATORS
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
    nodes.Array, nodes.Bang, nodes.Binary, nodes.Call, nodes.Field, nodes.If, nodes.Index,
    nodes.Literal, nodes.Logical, nodes.Method, nodes.Placeholder, nodes.Template, nodes.Tuple,
    nodes.Unary,
)  # fmt: skip
Lookup = tuple[str, str]  # The names in `Book.byTitle(x)`, or a name and "" for `Book(x)`.


class Condition(msgspec.Struct, frozen=True, gc=False):
    """A comparison of a field. Only "equals" can have several `operands`, which are alternatives.

    "above" and "below" include their bound, so they may accept more than the predicate does.
    It can be used only if the `lookups` in its operands are calls of collections or their indexes.
    """

    path: Path  # It is `mva` for "includes".
    relation: Relation
    operands: tuple[Term, ...]
    lookups: frozenset[Lookup]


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
    lookups = set[Lookup]()
    if not path.names or not _is_fixed(operand, parameter, lookups):
        return None
    stored = Path(path.names, mva=relation == "includes")
    return Condition(stored, relation, (operand,), frozenset(lookups))


def _any_of(alternatives: list[Condition | None]) -> Condition | None:
    """Combine alternatives that all compare the same field with `==`."""
    first, operands, lookups = alternatives[0], list[Term](), set[Lookup]()
    for one in alternatives:
        if first is None or one is None or (one.path, one.relation) != (first.path, "equals"):
            return None
        operands += one.operands
        lookups |= one.lookups
    return first and Condition(first.path, "equals", tuple(operands), frozenset(lookups))


def _is_fixed(term: Term, parameter: str, lookups: set[Lookup]) -> bool:
    """Return whether `term` has no effects and does not depend on the function's argument.

    That also depends on the calls that are added to `lookups`.
    """
    match term:
        case Constant() | Captured():
            return True
        case ArrayOf(parts) | Junction("??", parts):
            pass
        case Operation(name, left, right) if name in OPERATORS:
            parts = (left, right)
        case MethodCall(name, receiver, arguments, False) if name in _METHODS:
            parts = (receiver, *arguments)
        case Opaque(root):
            return all(_is_fixed_node(node, parameter, lookups) for node in walk_nodes(root))
        case _:
            return False
    return all(_is_fixed(part, parameter, lookups) for part in parts)


def _is_fixed_node(node: nodes.Node, parameter: str, lookups: set[Lookup]) -> bool:
    match node:
        case nodes.Variable(name):
            return name != parameter
        case nodes.Chain(nodes.Variable(name), (first, *links)):
            method = first.name if isinstance(first, nodes.Method) else ""
            if not _is_cheap(first) and (method or name not in _CONSTRUCTORS):
                lookups.add((name, method))
            return all(map(_is_cheap, links))
        case nodes.Chain(_, others):
            return all(map(_is_cheap, others))
    return isinstance(node, _PLAIN_NODES)


def _is_cheap(link: nodes.Link) -> bool:
    return link.name in _METHODS if isinstance(link, nodes.Method) else type(link) is not nodes.Call
