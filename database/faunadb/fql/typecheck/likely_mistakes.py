"""Checks for code that runs without an error, but almost certainly not as its author intended.

The findings are warnings. One that is proven becomes an error in code that writes, grants access or
enforces a constraint. A comparison of a declared field with another kind of type becomes one in all
code (`proven_mistakes.py`).
"""

from collections.abc import Iterable
from itertools import islice
from typing import Any

from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.diagnostics import Hint, Span
from faunadb.fql.typecheck.compatibility import Problem, Use, error_text, find_mismatch
from faunadb.fql.typecheck.members import Members
from faunadb.fql.typecheck.reporter import (
    CALLED,
    LEADING_DOT,
    READ,
    Reporter,
    not_called,
    part_node,
)
from faunadb.fql.typecheck.schema_types import SchemaTypes, is_open
from faunadb.fql.typecheck.static_types import (
    ANY,
    DATE,
    ID,
    NEVER,
    NUMBER,
    STRING,
    TIME,
    Constant,
    Document,
    Function,
    Module,
    Overloads,
    Record,
    Scalar,
    Tuple,
    Type,
    Variable,
    element_of,
    members,
    type_text,
    widen,
    widen_deeply,
    without_null,
)

THIS = "this'"
"""The name of the variable that a leading dot refers to."""

_NOT_A_VALUE = "Expected a value, but this argument is a function"
_NAMED_PARAMETER = "To pass a function, name its parameter, as in `doc => doc.size`."
_DOCUMENT_AND_ID = (
    "A document equals only a document. Compare it with the result of `byId`, or compare one of "
    "its fields."
)
_DATE_AND_TIME = (
    "Convert one of them with `toDate()` or `toTime()`. The current date is `Date.today()`, and "
    "the current time is `Time.now()`."
)
_VARIABLES_MAX = 32  # The number of variables that are considered as the owner of a field.


class LikelyMistakes:
    """Reports likely mistakes to `reporter`."""

    def __init__(self, types: SchemaTypes, finder: Members, reporter: Reporter) -> None:
        self._types = types
        self._members = finder
        self._reporter = reporter

    def check_comparison(self, left: Type, right: Type, span: Span) -> None:
        """Warn if two types have no value in common other than null."""
        left = without_null(left)
        right = without_null(right)
        if find_mismatch(self._types, left, right, Use.COMPARED) is None:
            return
        if find_mismatch(self._types, right, left, Use.COMPARED) is None:
            return
        is_same_kind = widen(members(left)[0]) == widen(members(right)[0])
        show = type_text if is_same_kind else error_text
        text = f"This compares `{show(left)}` with `{show(right)}`, which have no value in common"
        hints = self._comparison_hints(left, right, span)
        hints = hints or self._comparison_hints(right, left, span)
        warning = self._reporter.warn(text, span, *hints, is_proven=True)
        if self._is_other_kind(left, right) and self._is_other_kind(right, left):
            self._reporter.other_kinds.add(warning)

    def _is_other_kind(self, one: Type, other: Type) -> bool:
        """Return whether two types differ in more than their listed values, keys or lengths."""
        found = find_mismatch(self._types, widen_deeply(one), widen_deeply(other), Use.COMPARED)
        if found is None or found.problem is not Problem.WRONG_TYPE:
            return False
        return not (isinstance(found.given, Tuple) and isinstance(found.expected, Tuple))

    def _comparison_hints(self, one: Type, other: Type, span: Span) -> tuple[Hint, ...]:
        match other:
            case Constant(value=str(text), is_declared=False) if allowed := _strings(one):
                return self._reporter.suggestion(text, span, lambda: allowed)
        if isinstance(one, Document) and widen(other) in (ID, STRING, NUMBER):
            return (Hint(_DOCUMENT_AND_ID, span),)
        return (Hint(_DATE_AND_TIME, span),) if (one, other) == (DATE, TIME) else ()

    def check_called(self, receiver: Type, member: Type, span: Span) -> None:
        """Warn if a method that needs no arguments is used without parentheses.

        A function in an object may be passed on, and so may a variadic one such as `Math.max`.
        """
        if isinstance(receiver, Record):
            return
        for one in member.signatures if isinstance(member, Overloads) else (member,):
            if not isinstance(one, Function) or one.parameters:
                continue
            if one.variadic is None or not isinstance(receiver, Module):
                self._reporter.warnings.append(not_called(span))

    def check_projection(self, node: nodes.Project, base: Type) -> None:
        """Warn about the projection of scalars. One is returned unchanged, and elements as null."""
        element = element_of(base)
        this = without_null(element or base)
        kinds = Scalar | Constant | Function | Overloads
        if this == NEVER or not all(isinstance(one, kinds) for one in members(this)):
            return
        fields = filter(None, (_leading_field(entry.value) for entry in node.entries))
        if element is None or not all(self._members.find(this, name) for name in fields):
            text = f"The projection expects an object or a document, but gets `{error_text(this)}`"
            self._reporter.warn(text, node.span)

    def check_stored_field(self, owner: Type, link: nodes.Field) -> None:
        """Warn if `link` reads a field that the `data` of the document `owner` cannot have."""
        owner = without_null(owner)
        coll = self._types.visible_collection(owner.name) if isinstance(owner, Document) else None
        if coll is None or is_open(coll) or self._members.schema_may_change:
            return
        stored = self._types.field_signatures(coll)
        if link.name not in stored:
            hints = self._reporter.suggestion(link.name, link.span, lambda: stored)
            text = f"The `data` of `{error_text(owner)}` does not have field `{link.name}`"
            self._reporter.warn(text, link.span, *hints, is_proven=True)

    def check_keys(self, node: Any, expected: Type, *, is_proven: bool = False) -> None:
        """Warn about each key of an object literal that the parameter's type does not have.

        That proves nothing about a function that may use the object as a whole.
        """
        match node, without_null(expected):
            case nodes.Object(entries=entries), Record(fields=fields, rest=None):
                known = dict(fields)
                self._types.work.charge(len(entries) + len(known))
                for entry in entries:
                    if entry.key in known:
                        self.check_keys(entry.value, known[entry.key])
                    else:
                        self.warn_unknown_key(node, entry.key, known, is_proven=is_proven)

    def warn_unknown_key(
        self, node: Any, key: str, known: Iterable[str], *, is_proven: bool
    ) -> None:
        """Warn about a field of the object `node` that is not among the `known` ones."""
        span = (part_node(node, key) or node).span
        hints = self._reporter.suggestion(key, span, lambda: known)
        text = f"The expected type does not have field `{key}`"
        self._reporter.warn(text, span, *hints, is_proven=is_proven)

    def check_argument(self, node: Any, expected: Type, names: dict[str, Type]) -> None:
        """Report a function that is passed to a parameter of unknown type in place of a value.

        That is certain if the callee reads a field of the parameter. Otherwise a shorthand function
        is suspected if its field belongs to the value of an enclosing projection or shorthand, or
        to a document in a variable.
        """
        is_unknown = expected == ANY or isinstance(expected, Variable)
        if not is_unknown or expected is CALLED:
            return
        span = node.span
        if isinstance(node, nodes.Lambda) and expected is READ:
            self._reporter.error(_NOT_A_VALUE, span, is_allowed_in_schema=True)
        if not isinstance(node, nodes.ShortLambda):
            return
        field = _leading_field(node)
        hint = Hint(f"{LEADING_DOT} {_NAMED_PARAMETER}", span)
        if expected is READ or (THIS in names and self._members.find(names[THIS], field)):
            self._reporter.error(_NOT_A_VALUE, span, hint, is_allowed_in_schema=True)
        elif owner := self._owner(field, names):
            text = "An argument that starts with a dot is a function"
            hint = Hint(f"Did you mean `{owner}.{field}`? {_NAMED_PARAMETER}", span)
            self._reporter.warn(text, span, hint)

    def _owner(self, field: str, names: dict[str, Type]) -> str:
        """Return the innermost variable with a document that can have `field`, or ""."""
        for name in islice(reversed(names), _VARIABLES_MAX):
            self._types.work.charge_type(names[name])
            found = without_null(names[name])
            if isinstance(found, Document) and self._members.find(found, field):
                return name
        return ""


def is_identity_id(node: Any) -> bool:
    """Return whether `node` is `Query.identity()!.id`, an `ID` whose inferred type is `Any`."""
    match node:
        case nodes.Chain(
            nodes.Variable("Query"), (nodes.Method("identity"), *between, nodes.Field("id"))
        ):
            return all(isinstance(link, nodes.Bang) for link in between)
    return False


def _strings(type_: Type) -> list[str]:
    """Return the strings that a type lists as its values."""
    values = [one.value for one in members(type_) if isinstance(one, Constant)]
    return [value for value in values if isinstance(value, str)]


def _leading_field(node: nodes.Node) -> str:
    """Return the name after the dot with which a shorthand function starts, or ""."""
    match node:
        case nodes.Chain(nodes.This(), (nodes.Field(name) | nodes.Method(name), *_)):
            return name
    first = next(nodes.children(node), None)
    return "" if first is None else _leading_field(first)
