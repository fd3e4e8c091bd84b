"""Collection of the type errors of one text, with their locations and hints."""

import difflib
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any, NamedTuple

from msgspec.structs import replace

from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, Span
from faunadb.fql.typecheck.compatibility import Mismatch, Problem, Use, find_mismatch
from faunadb.fql.typecheck.schema_types import SchemaTypes
from faunadb.fql.typecheck.static_types import ANY, NULL, Function, Record, Type, Unknown
from faunadb.text import MESSAGE

_SUGGESTED_ERRORS_MAX = 8
_CANDIDATES_MAX = 256
_NAME_CHARS_MAX = 48
_LEADING_DOT = (
    "An argument that starts with a dot is a function, even in a projection. Name the value "
    "instead, as in `map(doc => { size: Math.abs(doc.size) })`."
)


class TypeProblem(NamedTuple):
    """A type error. `is_conditional` is true in code that a condition may skip."""

    diagnostic: Diagnostic
    is_conditional: bool


class Reporter:
    """Records errors and warnings. `conditions` counts the conditions around the current code."""

    def __init__(self, types: SchemaTypes) -> None:
        self._types = types
        self.errors: list[TypeProblem] = []
        self.warnings: list[Diagnostic] = []
        self.conditions = 0
        self.lambdas = 0  # The number of lambdas around the current code.
        # The types of both branches of each `if`, by the `id()` of its node.
        self.branches: dict[int, tuple[Type, Type]] = {}
        # By `id()`: the type of an undeclared parameter, the `_depth` of its lambda's body, and the
        # type that its first use at that depth requires. Deeper code may never run.
        self._parameters: dict[int, tuple[Type, int, Type | None]] = {}

    @property
    def _depth(self) -> int:
        return self.conditions + self.lambdas

    def parameter(self) -> Type:
        """Return a new unknown type for a parameter, whose uses `expect` then observes."""
        unknown = Unknown(ANY.name)
        self._parameters[id(unknown)] = unknown, self._depth, None
        return unknown

    def required(self, parameter: Type) -> Type:
        """Return the type that the uses of a `parameter` require, and stop observing them."""
        _, _, required = self._parameters.pop(id(parameter))
        return required or ANY

    def error(self, message: str, span: Span, *hints: Hint) -> Type:
        """Record an error and return `Any`, so that checking can continue."""
        characters = len(message) + sum(len(hint.message) for hint in hints)
        hints = tuple(replace(hint, message=MESSAGE.cut(hint.message)) for hint in hints)
        diagnostic = Diagnostic(MESSAGE.cut(message), span, hints=hints)
        self.errors.append(TypeProblem(diagnostic, self.conditions > 0))
        self._types.work.charge(4 + characters // 4)
        return ANY

    def suggestion(
        self, name: str, span: Span, candidates: Callable[[], Iterable[str]]
    ) -> tuple[Hint, ...]:
        """Return a hint with the candidate that `name` may be a misspelling of, or no hint."""
        if len(self.errors) >= _SUGGESTED_ERRORS_MAX or len(name) > _NAME_CHARS_MAX:
            return ()
        best, best_ratio = "", 0.7
        matcher = difflib.SequenceMatcher(b=name.lower())
        for candidate in islice(candidates(), _CANDIDATES_MAX):
            self._types.work.charge(8)
            matcher.set_seq1(candidate[: 2 * _NAME_CHARS_MAX].lower())
            if matcher.quick_ratio() > best_ratio and (ratio := matcher.ratio()) > best_ratio:
                best, best_ratio = candidate, ratio
        return (Hint(f"Did you mean `{best}`?", span),) if best else ()

    def expect(self, node: Any, given: Type, expected: Type, use: Use = Use.PASSED) -> None:
        """Report an error unless `node`, which has the type `given`, can be used as `expected`.

        Each branch of an `if` must fit on its own. One of them may be null, as in a union.
        """
        if expected == ANY:
            return
        node = _result_node(node)
        if isinstance(node, nodes.If) and id(node) in self.branches:
            then, otherwise = self.branches[id(node)]
            self.conditions += 1
            if then != NULL or otherwise == NULL:
                self.expect(node.then, then, expected, use)
            if otherwise != NULL:
                self.expect(node.otherwise, otherwise, expected, use)
            self.conditions -= 1
            return
        if use is Use.PASSED and self._parameters.get(id(given)) == (given, self._depth, None):
            self._parameters[id(given)] = given, self._depth, expected
        found = find_mismatch(self._types, given, expected, use)
        if found is not None:
            self.mismatch(node, found)

    def mismatch(self, node: Any, found: Mismatch) -> None:
        """Report a mismatch in the value of `node`, at the part concerned if it is written out."""
        span, hints = node.span, tuple[Hint, ...]()
        is_extra = found.problem is Problem.EXTRA_FIELD
        for part in (*found.path, found.field) if is_extra else found.path:
            inner = part_node(node, part)
            if inner is None:
                steps = (f"[{p}]" if isinstance(p, int) else f".{p}" for p in found.path)
                path = MESSAGE.join("", steps)
                hints = (Hint(f"The value is at `{path}`.", span),) if path else ()
                break
            node, span = inner, inner.span
        if is_extra and isinstance(expected := found.expected, Record):
            hints += self.suggestion(found.field, span, lambda: dict(expected.fields))
        if isinstance(node, nodes.ShortLambda) and not isinstance(found.expected, Function):
            hints += (Hint(_LEADING_DOT, span),)
        self.error(found.message, span, *hints)


def _result_node(node: Any) -> Any:
    """Return the expression that yields the value of a block or of parentheses."""
    while True:
        match node:
            case nodes.Block(statements=(*_, last)) | nodes.Tuple(elements=(last,)):
                node = last
            case _:
                return node


def part_node(node: Any, part: str | int) -> Any:
    """Return the expression of a field or element of a literal, or None if it is not written."""
    match _result_node(node), part:
        case nodes.Object(entries=entries), str():
            return next((entry.value for entry in reversed(entries) if entry.key == part), None)
        case nodes.Array(elements=elements), int(position) if position < len(elements):
            return elements[position]
    return None
