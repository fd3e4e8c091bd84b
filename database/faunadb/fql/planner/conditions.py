"""Extraction of the conditions that an index could answer from the syntax of a predicate.

    .a == x     [x, y].includes(.a)     .a.includes(x)     .a < x     .a.startsWith(x)

A role can also test a field by itself, as in `.a`, and two lists for a common element, as in
`.a.any(e => x.includes(e))`. Conditions can be combined with `&&`, `||` and `if`, and can follow
`let`. An operand, such as `x`, is an expression that has the same value for every document. This
module is pure.
"""

from collections.abc import Sequence
from itertools import permutations
from typing import Literal

import msgspec

from faunadb.fql.runtime.operators import OPERATORS
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.values import LambdaCode
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.simple import (
    THIS,
    ArrayOf,
    Captured,
    Constant,
    FieldPath,
    Junction,
    MethodCall,
    Not,
    Opaque,
    Operation,
    Term,
    describe,
    placeholder_name,
)
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.schema import Path

PARTS_MAX = 64  # For one predicate. The others only filter the documents that are found.
Relation = Literal["equals", "is in", "includes", "above", "below", "starts with"]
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
    {"add", "at", "byId", "concat", "epoch", "first", "format", "fromString", "identity", "last",
     "now", "parseDouble", "parseInt", "parseLong", "parseNumber", "startOf", "subtract", "toDate",
     "toLowerCase", "toString", "toTime", "toUpperCase", "today", "token", "trim"}
)  # fmt: skip
_PLAIN_NODES = (
    nodes.Array, nodes.Bang, nodes.Binary, nodes.Call, nodes.Field, nodes.If, nodes.Index,
    nodes.Literal, nodes.Logical, nodes.Method, nodes.Placeholder, nodes.Template, nodes.Tuple,
    nodes.Unary,
)  # fmt: skip
Call = tuple[str, str]  # The names in `Book.byTitle(x)`, or a name and "" for `Book(x)`.


class Operand(msgspec.Struct, frozen=True, gc=False):
    """An expression that follows the statements `lets`. `text` is its source if it is `Opaque`.

    It can be used only if its `calls` are calls of collections or of their indexes.
    """

    term: Term
    text: str = ""
    lets: str = ""
    calls: frozenset[Call] = frozenset()

    @property
    def is_literal(self) -> bool:
        parts = self.term.elements if isinstance(self.term, ArrayOf) else (self.term,)
        return all(isinstance(part, Constant) for part in parts)


class Comparison(msgspec.Struct, frozen=True, gc=False):
    """A comparison of a field, or of the document itself if `path` is empty.

    "above" and "below" include their bound, so they may accept more than the predicate does.
    """

    path: Path  # It is `mva` if the relation applies to an element, as "includes" does.
    relation: Relation
    operand: Operand


class Guard(msgspec.Struct, frozen=True, gc=False):
    """A test that does not depend on the document: `operand` must be `expected`."""

    operand: Operand
    expected: bool = True


class AllOf(msgspec.Struct, frozen=True, gc=False):
    parts: tuple[Condition, ...]


class AnyOf(msgspec.Struct, frozen=True, gc=False):
    parts: tuple[Condition, ...]


Condition = Comparison | Guard | AllOf | AnyOf | None  # None stands for any other test.


def condition_of(code: LambdaCode, *, is_role: bool) -> Condition:
    """Return a condition that holds for every document for which `code` returns true.

    The operands of a role predicate can be any expression that does not use the document, because
    the predicate has no visible effects. The result is cached on `code`.
    """
    if code.conditions is None:
        scope = _Scope(code, is_role=is_role)
        code.conditions = (None if code.term is None else scope.condition(code.term),)
    found: Condition = code.conditions[0]
    return found


class _Scope:
    """The variables of one predicate, at the point that the extraction has reached."""

    def __init__(self, code: LambdaCode, *, is_role: bool) -> None:
        self._parameter = code.parameter
        self._captures = code.captures
        self._field_names = code.field_names
        self._is_role = is_role
        self._bound: frozenset[str] = frozenset()  # The names that `_lets` defines.
        self._lets = ""
        self._let_calls = frozenset[Call]()
        self._parts_left = PARTS_MAX

    def condition(self, term: Term) -> Condition:
        self._parts_left -= 1
        if self._parts_left < 0:
            return None
        match term:
            case Junction("&&" | "||" as operator, operands):
                parts = tuple(map(self.condition, operands[: PARTS_MAX + 1]))
                return AllOf(parts) if operator == "&&" else AnyOf(parts)
            case Not(Operation("!=", left, right)):
                term = Operation("==", left, right)
            case Opaque(nodes.If(test, then, otherwise)):
                return self._branches(test, then, otherwise)
            case Opaque(nodes.Block((*lets, last))) if not isinstance(last, nodes.Let):
                return self._after(lets, last)
        found = self._comparison(term)
        if found is None and (operand := self._operand(term)) is not None:
            return Guard(operand)
        return found

    def _branches(self, test: nodes.Expr, then: nodes.Expr, other: nodes.Expr | None) -> Condition:
        operand = self._operand(Opaque(test))
        passed = self.condition(self._term(test)) if operand is None else Guard(operand)
        failed = None if operand is None else Guard(operand, expected=False)
        branches = [AllOf((passed, self.condition(self._term(then))))]
        if other is not None:
            branches.append(AllOf((failed, self.condition(self._term(other)))))
        return AnyOf(tuple(branches))

    def _after(self, statements: Sequence[nodes.Let | nodes.Expr], last: nodes.Expr) -> Condition:
        """Return the condition of `last`, if the `statements` before it only name operands."""
        outer = self._bound, self._lets, self._let_calls
        found = None
        for let in statements[:PARTS_MAX]:
            if not isinstance(let, nodes.Let) or let.name == self._parameter:
                break
            if (value := self._operand(Opaque(let.value))) is None:
                break
            self._bound |= {let.name}
            self._lets += f"let {let.name} = ({value.text});\n"
            self._let_calls = value.calls
        else:
            found = self.condition(self._term(last)) if len(statements) <= PARTS_MAX else None
        self._bound, self._lets, self._let_calls = outer
        return found

    def _term(self, node: nodes.Expr) -> Term:
        captures = ["" if name in self._bound else name for name in self._captures]
        return describe(node, self._parameter, captures, self._field_names)

    def _comparison(self, term: Term) -> Condition:
        match self._without_assertions(term):
            case Operation(operator, left, right) if operator in _RELATIONS:
                on_left, on_right = _RELATIONS[operator]
                return self._compared(left, on_left, right) or self._compared(right, on_right, left)
            case MethodCall("includes", left, (right,)):
                found = self._compared(left, "includes", right)
                found = found or self._compared(right, "is in", left)
            case MethodCall("startsWith", left, (right,)):
                found = self._compared(left, "starts with", right)
            case Opaque(nodes.Chain(_, (*_, nodes.Method("includes", (item,)))) as call):
                found = self._compared(self._term(item), "is in", Opaque(receiver_of(call)))
            case MethodCall("any", left, (Opaque(test),)) if self._is_role:
                found = self._overlap(left, test)
            case Opaque(nodes.Chain(_, (*_, nodes.Method("any", (test,)))) as call) if (
                self._is_role
            ):
                found = self._overlap(self._term(receiver_of(call)), test)
            case FieldPath() as field if field.names and self._is_role:  # In `where`, it can fail.
                found = self._compared(field, "equals", Constant(value=True))
            case _:
                return None
        return AllOf((found, None)) if found and isinstance(term, Opaque) else found

    def _overlap(self, items: Term, test: nodes.Expr) -> Condition:
        """Return the condition of `items.any(e => others.includes(e))` if one list is a field."""
        match test:
            case nodes.Lambda(
                parameters=(element,),
                body=nodes.Chain(
                    _, (*_, nodes.Method("includes", (nodes.Variable(name),)))
                ) as call,
            ) if name == element.name and test.variadic is None:
                others = receiver_of(call)
            case _:
                return None
        if any(isinstance(one, nodes.Variable) and one.name == name for one in walk_nodes(others)):
            return None
        for one, other in permutations((items, self._term(others))):
            match self._without_assertions(one):
                case FieldPath((field,)) if field != "id" and (operand := self._operand(other)):
                    return AllOf((Comparison(Path((field,), mva=True), "is in", operand), None))
        return None

    def _compared(self, term: Term, relation: Relation, other: Term) -> Condition:
        field = self._without_assertions(term)
        if not isinstance(field, FieldPath) or (operand := self._operand(other)) is None:
            return None
        found = Comparison(Path(field.names, mva=relation == "includes"), relation, operand)
        return found if field is term else AllOf((found, None))

    def _without_assertions(self, term: Term) -> Term:
        """Return a path such as `.a!.b` as `.a.b`. It differs only where the first one fails."""
        match term:
            case Opaque(nodes.Chain(base, links, span)) if self._term(base) == FieldPath():
                rest = tuple([link for link in links if not isinstance(link, nodes.Bang)])
                return self._term(nodes.Chain(base, rest, span) if rest else base)
        return term

    def _operand(self, term: Term) -> Operand | None:
        calls = set(self._let_calls)
        if not self._is_fixed(term, calls) or any(name in self._bound for name, _ in calls):
            return None
        text = unparse(term.node, placeholder_name) if isinstance(term, Opaque) else ""
        return Operand(term, text, self._lets, frozenset(calls))

    def _is_fixed(self, term: Term, calls: set[Call]) -> bool:
        """Return whether `term` has no effects and does not depend on the document.

        That also depends on the calls that are added to `calls`.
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
                return all(self._is_fixed_node(node, calls) for node in walk_nodes(root))
            case _:
                return False
        return all(self._is_fixed(part, calls) for part in parts)

    def _is_fixed_node(self, node: nodes.Node, calls: set[Call]) -> bool:
        match node:
            case nodes.Variable(name):
                return name != self._parameter
            case _ if self._is_role:
                return not isinstance(node, nodes.This) or self._parameter != THIS
            case nodes.Chain(nodes.Variable(name), (first, *links)):
                method = first.name if isinstance(first, nodes.Method) else ""
                if not _is_cheap(first) and (method or name not in _CONSTRUCTORS):
                    calls.add((name, method))
                return all(map(_is_cheap, links))
            case nodes.Chain(_, others):
                return all(map(_is_cheap, others))
        return isinstance(node, _PLAIN_NODES)


def receiver_of(chain: nodes.Chain) -> nodes.Expr:
    """Return `chain` without its last link."""
    return nodes.Chain(chain.base, chain.links[:-1], chain.span) if chain.links[1:] else chain.base


def _is_cheap(link: nodes.Link) -> bool:
    return link.name in _METHODS if isinstance(link, nodes.Method) else type(link) is not nodes.Call
