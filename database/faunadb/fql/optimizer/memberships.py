"""Partial evaluation of a read predicate, which finds the values that its membership tests accept.

    d => Member.byUser(me).any(m => m.team == d.team)    implies    d.team == a || d.team == b

Everything that does not use the document is evaluated. Variables and functions are followed, and a
search in a set becomes one alternative for each element. This reads more than `conditions.py` does,
so the planner uses it only if that finds no lookup of the caller's own documents.

Invariants: the predicate implies the result. None, which admits every document, is always correct.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

from msgspec.structs import replace

from faunadb.errors import QueryError
from faunadb.fql.executor.member_access import resolve_callee
from faunadb.fql.executor.scans import is_stored_field
from faunadb.fql.lookups.fields import Fields
from faunadb.fql.optimizer.operands import Resolver
from faunadb.fql.optimizer.predicates import helper_text, syntax_of
from faunadb.fql.planner.conditions import (
    AllOf,
    AnyOf,
    Comparison,
    Condition,
    Operand,
    Relation,
    receiver_of,
)
from faunadb.fql.planner.constraints import UNKNOWN, Formula, any_of
from faunadb.fql.runtime.authorization import Grant, as_predicate
from faunadb.fql.runtime.calls import call_value
from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Collection, Lambda, LambdaCode, SetValue
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.nodes import Binary, Chain, Expr, Literal, Method
from faunadb.fql.syntax.simple import THIS, Captured, Constant, placeholder_name
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.schema import Path

ELEMENTS_MAX = 500  # For all sets of one predicate.
CALLS_MAX = 16
TESTS_MAX = 8 * ELEMENTS_MAX  # Each `let a = a && a` doubles the tests of a predicate.
Variables = Mapping[str, Any]  # Each is a value or a `_Dependent`.


class _Dependent(NamedTuple):
    """An expression that uses the document. `node` is None for the document itself."""

    node: Expr | None
    variables: Variables


class _Unsupported(Exception):
    """An expression implies no known condition."""


def membership_formula(rt: Runtime, grant: Grant, fields: Fields) -> Formula:
    """Return a formula that admits every version for which a predicate of `grant` holds."""
    run = partial(as_predicate, rt)
    before = rt.unique_values

    def formula(code: LambdaCode) -> Formula:
        evaluator = _Evaluator(rt)
        function = syntax_of(rt, code.text())
        found = run(evaluator.call, function, [_Dependent(None, {})], {})
        resolver = Resolver(rt, Lambda(code, evaluator.operands), fields, run, is_role=True)
        return resolver.formula(AllOf((found, None)), has_guards=True)

    result = UNKNOWN if grant.always else any_of(map(formula, grant.predicates))
    return result if rt.unique_values == before else UNKNOWN


class _Evaluator:
    """The evaluation of one predicate. Its conditions refer to the values in `operands`."""

    def __init__(self, rt: Runtime) -> None:
        self._rt = rt
        self._elements_left = ELEMENTS_MAX
        self._calls_left = CALLS_MAX
        self._tests_left = TESTS_MAX
        self.operands: list[Any] = []

    def call(self, function: Any, args: Sequence[Any], outer: Variables) -> Condition:
        """Return a condition for the syntax node `function` to return true."""
        if isinstance(function, nodes.ShortLambda):
            names = [THIS]
        elif isinstance(function, nodes.Lambda) and function.variadic is None:
            names = [one.name for one in function.parameters]
        else:
            return None
        if len(names) != len(args):
            return None
        return self._true(function.body, {**outer, **dict(zip(names, args, strict=True))})

    def _true(self, node: Expr, variables: Variables) -> Condition:
        self._rt.charge(1)
        self._tests_left -= 1
        if self._tests_left < 0:
            return None
        try:
            if type(value := self._value(node, variables)) is _Dependent:
                return self._logic(*value)
        except QueryError, _Unsupported:
            return None
        return None if value is True else AnyOf(())

    def _logic(self, node: Expr | None, variables: Variables) -> Condition:
        true = partial(self._true, variables=variables)
        match node:
            case nodes.Logical("&&" | "||" as operator, operands):
                return (AllOf if operator == "&&" else AnyOf)(tuple(map(true, operands)))
            case nodes.If(test, then, other):
                return AnyOf((AllOf((true(test), true(then))), true(other) if other else AnyOf(())))
            case nodes.Block((*statements, last)) if not isinstance(last, nodes.Let):
                for one in statements:
                    if isinstance(one, nodes.Let):
                        variables = {**variables, one.name: self._value(one.value, variables)}
                return self._true(last, variables)
            case Chain(nodes.Variable(name), (nodes.Call(args),)) if name not in variables:
                self._calls_left -= 1
                if self._calls_left >= 0 and (text := helper_text(self._rt, name)):
                    values = [self._value(one, variables) for one in args]
                    return self.call(syntax_of(self._rt, text), values, {})
        return self._test(node, variables)

    def _test(self, node: Expr | None, variables: Variables) -> Condition:
        value = partial(self._value, variables=variables)
        match node:
            case Binary("!=", _, left, Literal(None)):
                return self._found(value(left), ("first", "firstWhere"))
            case Binary(">", _, left, Literal(0)):
                return self._found(value(left), ("count",))
            case nodes.Unary("!", _, operand):
                return self._found(value(operand), ("isEmpty",))
            case Binary("==", _, left, Literal(constant)):
                return Comparison(self._path(value(left)), "equals", Operand(Constant(constant)))
            case Binary("==", _, left, right):
                return self._compared(value(left), value(right), "equals", "equals")
            case Chain(_, (*_, Method("includes", (item,)))):
                return self._compared(value(receiver_of(node)), value(item), "includes", "is in")
            case Chain(_, (*_, nodes.Field())):
                return Comparison(self._path(value(node)), "equals", Operand(Constant(value=True)))
        return self._found(_Dependent(node, variables), ("any", "nonEmpty"))

    def _compared(self, left: Any, right: Any, relation: Relation, swapped: Relation) -> Condition:
        if type(right) is _Dependent:
            left, right, relation = right, left, swapped
        if type(right) is _Dependent:
            return None
        path = Path(self._path(left).parts, mva=relation == "includes")
        self.operands.append(self._elements(right) if relation == "is in" else right)
        return Comparison(path, relation, Operand(Captured(len(self.operands) - 1)))

    def _path(self, value: Any) -> Path:
        match value:
            case _Dependent(None):
                return Path(())
            case _Dependent(Chain(_, (*_, nodes.Field() | nodes.Bang() as link)) as node, outer):
                parts = self._path(self._value(receiver_of(node), outer)).parts
                return Path((*parts, link.name) if isinstance(link, nodes.Field) else parts)
        raise _Unsupported

    def _found(self, source: Any, methods: Sequence[str]) -> Condition:
        """Return a condition for `source`, a call of one of `methods`, to find an element."""
        rt = self._rt
        tests = list[tuple[Expr, Variables]]()
        while type(source) is _Dependent:
            node, variables = source
            if not isinstance(node, Chain) or not isinstance(link := node.links[-1], Method):
                return None
            source = self._value(receiver_of(node), variables)
            if link.name in methods:
                tests += [(one, variables) for one in link.arguments]
            elif "where" in methods and type(source) is Collection:
                tests += self._terms(source, link, variables)
            else:
                return None
            methods = ("where",)
        if type(source) is Collection:
            for test in [self._value(part, outer) for one, outer in tests for part in _split(one)]:
                if type(test) is Lambda:
                    source = call_value(rt, resolve_callee(rt, source, "where"), [test])
            if type(source) is Collection or rt.planner.filtered(rt, source) is source:
                return None  # No index finds the memberships.
        alternatives = [
            AllOf(tuple([self.call(test, [element], outer) for test, outer in tests]))
            for element in self._elements(source)
        ]
        return AnyOf(tuple(alternatives))

    def _terms(
        self, coll: Collection, call: Method, variables: Variables
    ) -> list[tuple[Expr, Variables]]:
        """Return functions that accept every document which a call of an index finds."""
        index = self._rt.schema.collections[coll.id].index(call.name)
        if index is None or index.text:
            raise _Unsupported
        return [
            (syntax_of(self._rt, f'm => m["{name}"] == x'), {"x": self._value(term, variables)})
            for path, term in zip(index.terms, call.arguments, strict=False)
            if not path.can_be_irregular
            if is_stored_field(self._rt, coll.id, name := str(path.parts[0]))
        ]

    def _elements(self, source: Any) -> list[Any]:
        if isinstance(source, SetValue):
            found = islice(source.elements(self._rt, None), max(0, self._elements_left) + 1)
            source = [item for item, _ in found]
        if type(source) is list:
            self._elements_left -= len(source)
            if self._elements_left >= 0:
                return source
        raise _Unsupported

    def _value(self, node: Expr, variables: Variables) -> Any:
        """Evaluate `node`, or return a `_Dependent` if it may use the document."""
        match node:
            case nodes.Tuple((inner,)):
                return self._value(inner, variables)
            case nodes.This():
                return variables[THIS]
            case nodes.Variable(name) if name in variables:
                return variables[name]
        rt = self._rt
        used = {name: variables[name] for name in _names(rt, node) if name in variables}
        if _Dependent in map(type, used.values()):
            return _Dependent(node, variables)
        text = f"() => ({unparse(node, placeholder_name)})"
        rt.charge(len(text) >> 2)
        code = rt.compiler.closure(text, tuple(used), "*operand*")
        value = rt.call(Lambda(code, [*used.values()]), ())
        return call_value(rt, value, [used[THIS]]) if THIS in used else value  # `(.a)` is a lambda.


def _names(rt: Runtime, root: Expr) -> list[str]:
    """Return the names in an expression. `THIS` is among them if it belongs to an outer lambda."""
    tree = [*walk_nodes(root)]
    nested = [one.body for one in tree if isinstance(one, nodes.ShortLambda)]
    nested += [e.value for one in tree if isinstance(one, nodes.Project) for e in one.entries]
    rt.charge(len(tree) * (1 + len(nested)))
    inner = set(map(id, walk_nodes(tuple(nested))))
    names = [one.name for one in tree if isinstance(one, nodes.Variable)]
    return names + [THIS for one in tree if isinstance(one, nodes.This) and id(one) not in inner]


def _split(function: Expr) -> list[Expr]:
    """Return a function for each operand of the `&&` that is the body of `function`."""
    match function:
        case nodes.Lambda(body=body) | nodes.ShortLambda(body):
            if isinstance(body, nodes.Logical) and body.operator == "&&":
                return [replace(function, body=one) for one in body.operands]
    return [function]
