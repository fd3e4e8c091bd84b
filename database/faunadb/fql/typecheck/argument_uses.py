"""The signs that a query is written for more than the values of one request.

A key that an argument lacks is null, as it is at run time, unless it looks misspelled. An argument
that the query compares with a literal of its present type can have another type in other requests,
as in `p == "" || t.priority == p`.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Sequence
from typing import Any, NamedTuple, TypeGuard

from msgspec.structs import replace

from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, Span
from faunadb.fql.typecheck.arguments import ArgumentTypes
from faunadb.fql.typecheck.compatibility import error_text
from faunadb.fql.typecheck.reporter import Reporter
from faunadb.fql.typecheck.static_types import (
    ANY,
    EMPTY_ARRAY,
    NULL,
    Constant,
    Document,
    Record,
    Type,
    members,
    union,
    widen,
)
from faunadb.fql.typecheck.work import Work

Operand = tuple[Any, Type]  # An expression, or None if it is not written out, and its type.
_OPTIONAL = "If the field is optional, give it a default, such as `?? null`."
_NOT_NULLABLE = "This request lacks the field. Send it, or give it a default with `??`."
_SEVERAL_TYPES = (
    "The types are those of this request's arguments. If they vary on purpose, test the argument "
    "first, as in `value isa Number && .size == value`."
)


class _AbsentKey(NamedTuple):
    """A read of the key `name`, which `owner` lacks."""

    owner: Type
    name: str
    span: Span
    is_conditional: bool


class ArgumentUses:
    """Observes how one text uses its values. Only a query can have any that are arguments."""

    def __init__(self, reporter: Reporter, work: Work) -> None:
        self._reporter = reporter
        self._work = work
        self.has_arguments = False
        self.decided_tests = 0  # The tests so far whose result follows from a type.
        self.is_present: dict[int, bool] = {}  # By `id()` of a test for null: it never finds null.
        self.spelled: set[str] = set()  # The keys of object literals, and the members that exist.
        self._absent: dict[Span, _AbsentKey] = {}
        self.tested: set[Hashable] = set()  # Paths, each with a type for which it is tested.
        self._tests: set[Span] = set()  # The comparisons with a literal.
        # The operands of all comparisons.
        self._compared: dict[Span, list[tuple[Hashable, Type]]] = {}

    # ------------------------------------------------------------ absent keys

    def is_absent(self, receiver: Type, name: str, span: Span) -> bool:
        """Return whether `receiver` is an object in the request that lacks a key, and note that."""
        options = [one for one in members(receiver) if one != NULL]
        if not options or not all(map(_is_argument, options)) or name in _keys(receiver):
            return False
        self._absent[span] = _AbsentKey(receiver, name, span, self._reporter.conditions > 0)
        return True

    def report_absent_keys(self) -> None:
        """Report the keys that look misspelled, and those whose null has caused an error."""
        reporter = self._reporter
        for owner, name, span, is_conditional in self._absent.values():
            self._work.charge(len(reporter.errors))
            self._work.charge_type(owner)
            # If the query uses both names elsewhere, such as `line1` and `line2`, both are right.
            right = self.spelled if name in self.spelled else ()
            similar = [key for key in _keys(owner) if key not in right]
            hints = () if is_conditional else reporter.suggestion(name, span, similar.copy)
            others = [one for one in reporter.errors if one.diagnostic.span[1] != span[1]]
            has_failed = len(others) < len(reporter.errors) and not is_conditional
            if hints or has_failed:
                reporter.errors[:] = others
                remedy = Hint(_NOT_NULLABLE if has_failed else _OPTIONAL, span)
                text = f"Type `{error_text(owner)}` does not have field `{name}`"
                reporter.error(text, span, *hints, remedy)

    # ------------------------------------------------------------ comparisons

    def note_test(self, operand: Operand) -> None:
        """Note that the query tests whether an operand has its present type."""
        self.tested.add(_key(operand))

    def note_comparison(self, left: Operand, right: Operand, span: Span) -> None:
        """Note the operands of a comparison whose warning would have `span`."""
        self._compared[span] = [_key(left), _key(right)]
        for operand, (_, other) in ((left, right), (right, left)):
            values = [one for one in members(other) if one != NULL]
            if values and all(map(_is_literal, values)):
                self._tests.add(span)
                if operand[0] is not None and widen(operand[1]) in map(widen, values):
                    self.note_test(operand)

    def for_this_request(self, warning: Diagnostic) -> Diagnostic | None:
        """Return a warning that only the types of the arguments cause, or None if it is false."""
        span = warning.span
        reporter = self._reporter
        is_guarded = not self.tested.isdisjoint(self._compared.get(span, ()))
        if is_guarded or span in self._tests or span in reporter.demoted:
            return None
        if span in self._compared and span in reporter.conditional and not warning.hints:
            return replace(warning, hints=(Hint(_SEVERAL_TYPES, span),))
        return warning

    def only_uses(self, spans: Collection[Span], tree: Any, arguments: ArgumentTypes) -> set[Span]:
        """Return the comparisons among `spans` of an argument that the query uses nowhere else.

        If all of them are mistaken, the type of the argument is meant for no other branch.
        """
        names = dict(arguments.variables)
        uses = Counter[Hashable]()
        for node in walk_nodes(tree):
            match node:
                case nodes.Variable(name) if name in names:
                    uses[name] += 1
                case nodes.Chain(nodes.Variable(name), (nodes.Field(key), *_)) if name in names:
                    uses[name, key] += 1
                case nodes.Placeholder(index=index):
                    uses[_key((node, arguments.placeholders[index]))] += 1
        operands = [
            (span, key if key[0] is nodes.Placeholder else key[0])
            for span in spans
            for key in self._compared.get(span, ())
        ]
        compared = Counter(path for _, path in operands)
        return {span for span, path in operands if uses[path] == compared[path]}


def after_filter(element: Type, *, is_decided: bool) -> Type:
    """Return the type of the elements that pass a filter, of which this request may have none.

    `is_decided` means that the types decide a test in the filter.
    """

    def opened(one: Record) -> Type:
        fields = tuple([(key, ANY if part == NULL else part) for key, part in one.fields])
        return replace(one, fields=fields, rest=ANY)

    options = members(element)
    if is_decided and not any(isinstance(one, Document) for one in options):
        return ANY
    if not any(map(_is_argument, options)):
        return element
    return union([opened(one) if _is_argument(one) else one for one in options])


def after_test(type_: Type, tested: Any) -> Type:
    """Return the type of a variable after a test of the path `tested` that the type decides.

    The code that relies on the test does not run, so the tested part becomes `Any`.
    """
    match type_, tested:
        case Record(fields=fields, is_argument=True), nodes.Chain(_, (nodes.Field(name), *_)):
            return replace(type_, fields=tuple((dict(fields) | {name: ANY}).items()))
    return ANY


def _is_argument(type_: Type) -> TypeGuard[Record]:
    return isinstance(type_, Record) and type_.is_argument


def _is_literal(type_: Type) -> bool:
    return type_ == EMPTY_ARRAY or (isinstance(type_, Constant) and not type_.is_declared)


def _keys(type_: Type) -> Sequence[str]:
    return [key for one in members(type_) if isinstance(one, Record) for key, _ in one.fields]


def _key(operand: Operand) -> tuple[Hashable, Type]:
    return _path(operand[0]), widen(operand[1])


def _path(node: Any) -> Hashable:
    """Return a key that is equal for two uses of a variable or a field of it.

    A template sends each use of a value as another placeholder, so they all count as one.
    """
    match node:
        case nodes.Variable(name):
            return name
        case nodes.This() | nodes.Placeholder():
            return type(node)
        case nodes.Tuple(elements=(inner,)):
            return _path(inner)
        case nodes.Chain(base, links) if all(isinstance(one, nodes.Field) for one in links):
            return _path(base), *[one.name for one in links if isinstance(one, nodes.Field)]
    return id(node)
