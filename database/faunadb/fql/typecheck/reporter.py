"""Collection of the type errors of one text, with their locations and hints."""

import difflib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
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
LEADING_DOT = (
    "An argument that starts with a dot is a function, even in a projection. Name the value "
    "instead, as in `map(doc => { size: Math.abs(doc.size) })`."
)
# The types of an undeclared parameter that its function calls, and of one whose members it reads.
# Both equal `Any`, so compare them with `is`.
CALLED = Unknown(ANY.name)
READ = Unknown(ANY.name)


class TypeProblem(NamedTuple):
    """A type error. `is_conditional` is true in code that a condition may skip.

    An error that `is_allowed_in_schema` rejects a query, but is only a warning in a definition.
    """

    diagnostic: Diagnostic
    is_conditional: bool
    is_allowed_in_schema: bool = False


class Reporter:
    """Records errors and warnings.

    `conditions` counts the conditions around the current code, and `data_conditions` those among
    them that documents decide, so that the arguments of a request cannot rule the code out.
    """

    def __init__(self, types: SchemaTypes) -> None:
        self._types = types
        self.errors: list[TypeProblem] = []
        self.warnings: list[Diagnostic] = []
        self.conditional: set[Span] = set()  # The warnings in code that a condition may skip.
        self.demoted: set[Span] = set()  # The warnings that `checking_again` has made of errors.
        # The findings that prove a field to be missing, or a comparison never to match.
        self.proven: set[Diagnostic] = set()
        self.other_kinds: set[Diagnostic] = set()  # The comparisons of different kinds of type.
        self.skippable: set[Span] = set()  # The warnings in code that arguments may rule out.
        # The conditional warnings of the first `checking_again` of each lambda, by its `id()`.
        self._first_checks: dict[int, set[Span]] = {}
        self._withdrawn: set[Span] = set()
        self.conditions = 0
        self.data_conditions = 0
        self.lambdas = 0  # The number of lambdas around the current code.
        # The types of both branches of each `if`, by the `id()` of its node.
        self.branches: dict[int, tuple[Type, Type]] = {}
        # By `id()`: the type of an undeclared parameter, the `_depth` of its lambda's body, and the
        # type that its first use at that depth requires. Deeper code may never run.
        self._parameters: dict[int, tuple[Type, int, Type | None]] = {}
        self._uses: dict[int, Type] = {}  # `CALLED` or `READ`, with the same keys.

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
        use = self._uses.pop(id(parameter), ANY)
        return required or use

    def observe(self, value: Type, use: Type) -> None:
        """Note that a value is `CALLED` or `READ`, if it is a `parameter`. A call prevails."""
        is_first_read = use is READ and id(value) not in self._uses
        if id(value) in self._parameters and (use is CALLED or is_first_read):
            self._uses[id(value)] = use

    def error(
        self,
        message: str,
        span: Span,
        *hints: Hint,
        is_allowed_in_schema: bool = False,
        is_proven: bool = False,
    ) -> Type:
        """Record an error and return `Any`, so that checking can continue."""
        diagnostic = self._diagnostic(message, span, hints)
        self.errors.append(TypeProblem(diagnostic, self.conditions > 0, is_allowed_in_schema))
        if is_proven:
            self.proven.add(diagnostic)
        return ANY

    def warn(self, message: str, span: Span, *hints: Hint, is_proven: bool = False) -> Diagnostic:
        diagnostic = self._diagnostic(message, span, hints)
        self.warnings.append(diagnostic)
        if is_proven:
            self.proven.add(diagnostic)
        if self.conditions:
            self.conditional.add(span)
        if self.conditions > self.data_conditions:
            self.skippable.add(span)
        return diagnostic

    def final_warnings(self) -> list[Diagnostic]:
        """Return each warning once, except those that a later check has shown to be false."""
        return [one for one in dict.fromkeys(self.warnings) if one.span not in self._withdrawn]

    def _diagnostic(self, message: str, span: Span, hints: tuple[Hint, ...]) -> Diagnostic:
        characters = len(message) + sum(len(hint.message) for hint in hints)
        self._types.work.charge(4 + characters // 4)
        hints = tuple(replace(hint, message=MESSAGE.cut(hint.message)) for hint in hints)
        return Diagnostic(MESSAGE.cut(message), span, hints=hints)

    @contextmanager
    def checking_again(self, node: Any) -> Iterator[None]:
        """Enclose another check of a lambda, with the types that one of its calls passes.

        The lambda may be written for several types, so an error in its conditional code is only a
        warning, and proves nothing. A warning there is withdrawn if the code suits another call.
        """
        start = len(self.errors)
        first_warning = len(self.warnings)
        outer, outer_data = self.conditions, self.data_conditions
        self.conditions = self.data_conditions = 0
        yield
        self.conditions, self.data_conditions = outer, outer_data
        found = self.errors[start:]
        del self.errors[start:]
        for diagnostic, is_conditional, _ in found:
            if is_conditional:
                self.warnings.append(diagnostic)
                self.conditional.add(diagnostic.span)
                self.demoted.add(diagnostic.span)
            else:
                self.errors.append(TypeProblem(diagnostic, outer > 0, is_allowed_in_schema=True))
        spans = {one.span for one in self.warnings[first_warning:]} & self.conditional
        self.proven -= {one for one in self.warnings[first_warning:] if one.span in spans}
        differing = spans ^ self._first_checks.setdefault(id(node), spans)
        self._types.work.charge(len(differing))
        self._withdrawn |= differing

    def suggestion(
        self, name: str, span: Span, candidates: Callable[[], Iterable[str]]
    ) -> tuple[Hint, ...]:
        """Return a hint with the candidate that `name` may be a misspelling of, or no hint."""
        reported = len(self.errors) + len(self.warnings)
        if reported >= _SUGGESTED_ERRORS_MAX or len(name) > _NAME_CHARS_MAX:
            return ()
        best = ""
        best_ratio = 0.7
        matcher = difflib.SequenceMatcher(b=name.lower())
        for candidate in islice(candidates(), _CANDIDATES_MAX):
            self._types.work.charge(8)
            matcher.set_seq1(candidate[: 2 * _NAME_CHARS_MAX].lower())
            if matcher.quick_ratio() > best_ratio and (ratio := matcher.ratio()) > best_ratio:
                best = candidate
                best_ratio = ratio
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
        span = node.span
        hints = tuple[Hint, ...]()
        is_extra = found.problem is Problem.EXTRA_FIELD
        for part in (*found.path, found.field) if is_extra else found.path:
            inner = part_node(node, part)
            if inner is None:
                steps = (f"[{p}]" if isinstance(p, int) else f".{p}" for p in found.path)
                path = MESSAGE.join("", steps)
                hints = (Hint(f"The value is at `{path}`.", span),) if path else ()
                break
            node = inner
            span = inner.span
        if is_extra and isinstance(expected := found.expected, Record):
            hints += self.suggestion(found.field, span, lambda: dict(expected.fields))
        if isinstance(node, nodes.ShortLambda) and not isinstance(found.expected, Function):
            hints += (Hint(LEADING_DOT, span),)
        self.error(found.message, span, *hints)


def not_called(span: Span) -> Diagnostic:
    """Return the warning for a function that is used as a value."""
    call = Hint("Call the function.", (span[1], span[1]), "()")
    return Diagnostic("Function is not called.", span, hints=(call,))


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
