"""Evaluation of a simple function (`syntax/simple.py`) for a whole block of arguments.

Each term becomes one operation on a column. Ints and short strings are compared by Python itself.
All other values go through the operators and methods of the general evaluator.

Invariants:
- The results and the steps are those of calling the function for each argument.
- Nothing here reads a document or has another effect than spending steps. Where the general
  evaluator could, this module raises `Unusual`. The caller then discards the block's results and
  steps, as it does after a `QueryError`, and leaves the block to the general evaluator.
"""

import operator
from collections.abc import Callable, Sequence
from itertools import chain, compress, repeat
from typing import Any, NamedTuple

from faunadb.fql.executor.scans import CONVERTED
from faunadb.fql.runtime.arithmetic import NUMBERS
from faunadb.fql.runtime.budget import COPIED_ELEMENTS_PER_STEP, STEP_BYTES
from faunadb.fql.runtime.calls import call_value
from faunadb.fql.runtime.comparison import COMPARED_CHARS_PER_STEP
from faunadb.fql.runtime.documents import MODULES, from_stored
from faunadb.fql.runtime.operators import OPERATORS
from faunadb.fql.runtime.registry import FIELDS, METHODS, STATICS
from faunadb.fql.runtime.state import Doc, Lambda, Runtime
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.simple import (
    ArrayOf,
    Captured,
    Constant,
    FieldPath,
    Junction,
    MethodCall,
    Not,
    ObjectOf,
    Opaque,
    Operation,
    Term,
)
from faunadb.model.values import INT_MAX, INT_MIN, Date, Time

_EQUALITIES = {"==": operator.eq, "!=": operator.ne}
_COMPARISONS = _EQUALITIES | {
    "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge,
}  # fmt: skip
# Methods of strings and arrays that neither call a function nor read a document.
_METHODS = frozenset(
    {"includes", "startsWith", "endsWith", "toLowerCase", "toUpperCase", "isEmpty", "nonEmpty"}
)
_STRING_TESTS: dict[str, Callable[[str, str], bool]] = {
    "includes": operator.contains, "startsWith": str.startswith, "endsWith": str.endswith,
}  # fmt: skip
_NULL = type(None)
_WITHOUT_PARTS = NUMBERS | {str, bool, _NULL, Time, Date, Doc}  # `==` on these does not recurse.
_UNCONVERTED = NUMBERS | {str, bool, _NULL, Time, Date}
FieldReader = Callable[[str, list[Any]], list[Any] | None]


class Unusual(Exception):
    """The block needs the general evaluator."""


class Column(NamedTuple):
    """One value for each argument, and the set of their types.

    `element_kinds` are the types in those values if they are arrays, or None if that is not known.
    """

    values: list[Any]
    kinds: set[type]
    element_kinds: set[type] | None = None


def _column(values: list[Any]) -> Column:
    return Column(values, set(map(type, values)))


def _repeated(value: Any, count: int) -> Column:
    return Column([value] * count, {type(value)})


def _element_kinds(arrays: list[Any]) -> set[type]:
    return set(map(type, chain.from_iterable(arrays)))


def _sum_of_parts(values: list[Any], part_length: int) -> int:
    """Return how many whole parts of `part_length` the strings or arrays have in all."""
    return sum(map(operator.floordiv, map(len, values), repeat(part_length)))


def paths_of(term: Term) -> list[FieldPath] | None:
    """Return the paths that `term` reads from its argument, or None if it cannot be evaluated."""
    parts: Sequence[Term]
    match term:
        case FieldPath():
            return [term]
        case Constant() | Captured():
            parts = ()
        case Opaque() if _literal_time(term) is not None:
            parts = ()
        case ArrayOf(parts) | ObjectOf(_, parts) | Junction(_, parts):
            pass
        case Not(operand):
            parts = (operand,)
        case Operation(name, left, right) if name in _EQUALITIES:
            parts = [part for part in (left, right) if not _is_identity(part)]
        case Operation(name, left, right) if name in OPERATORS:
            parts = (left, right)
        case MethodCall(name, receiver, arguments) if name in _METHODS:
            parts = [receiver, *(part for part in arguments if not _is_identity(part))]
        case _:
            return None
    paths: list[FieldPath] = []
    for part in parts:
        if (found := paths_of(part)) is None:
            return None
        paths += found
    return paths


def _is_identity(term: Term) -> bool:
    """Return whether `term` is `Query.identity()`, which is only ever compared here."""
    match term:
        case Opaque(nodes.Chain(nodes.Variable("Query"), (nodes.Method() as call,)), True):
            return call.name == "identity" and not call.arguments
    return False


def _literal_time(term: Opaque) -> tuple[str, str] | None:
    """Return the module and the argument of `Time("...")` or `Date("...")`, and otherwise None."""
    match term.node:
        case nodes.Chain(
            nodes.Variable("Time" | "Date" as name), (nodes.Call((nodes.Literal(str(text)),)),)
        ) if term.starts_with_global:
            return name, text
    return None


class ColumnEvaluator:
    """The evaluator of one function for which `paths_of` succeeds.

    With `field`, each argument stands for a document. `field(name, arguments)` returns the stored
    values of a field, or None if that needs the general evaluator. The references in them retain
    the read time `at`. Otherwise the arguments are FQL values.
    """

    def __init__(
        self, rt: Runtime, function: Lambda, field: FieldReader | None, at: int | None
    ) -> None:
        self._rt = rt
        self._function = function
        self._field = field
        self._at = at

    def __call__(self, arguments: list[Any]) -> Column:
        code = self._function.code
        assert code.term is not None
        self._rt.charge(code.steps * len(arguments))
        return self._evaluate(code.term, arguments)

    def _evaluate(self, term: Term, rows: list[Any]) -> Column:
        if not rows:
            return Column([], set())
        match term:
            case FieldPath():
                column = self._path(term, rows)
            case Constant(value):
                column = _repeated(value, len(rows))
            case Captured(slot, names):
                column = self._members(_repeated(self._function.captured[slot], len(rows)), names)
            case Operation(name, left, right):
                column = self._operate(
                    name, self._evaluate(left, rows), self._evaluate(right, rows)
                )
            case Junction(name, operands):
                column = self._junction(name, operands, rows)
            case Not(operand):
                found = _only({bool}, self._evaluate(operand, rows))
                column = Column(list(map(operator.not_, found)), {bool})
            case MethodCall():
                column = self._method(term, rows)
            case ArrayOf(elements):
                column = Column(list(map(list, self._tuples(elements, rows))), {list})
            case ObjectOf(keys, values):
                entries = map(zip, repeat(keys), self._tuples(values, rows))
                column = Column(list(map(dict, entries)), {dict})
            case _:
                column = self._constant_call(term, len(rows))
        return column

    def _tuples(self, terms: Sequence[Term], rows: list[Any]) -> list[tuple[Any, ...]]:
        columns = [self._evaluate(term, rows).values for term in terms]
        return list(zip(*columns, strict=True)) if columns else [()] * len(rows)

    def _constant_call(self, term: Opaque, count: int) -> Column:
        rt = self._rt
        time = _literal_time(term)
        before = rt.steps_left
        if time is None:
            value = STATICS["Query"]["identity"](rt, MODULES["Query"], ())
        else:
            value = call_value(rt, MODULES[time[0]], (time[1],))
        rt.charge((before - rt.steps_left) * (count - 1))
        return _repeated(value, count)

    def _path(self, path: FieldPath, rows: list[Any]) -> Column:
        if self._field is None:
            return self._members(_column(rows), path.names, path.optional)
        if (stored := self._field(path.names[0], rows)) is None:
            raise Unusual
        column = _column(stored)
        if column.kinds == {list} and (kinds := _element_kinds(stored)) <= _UNCONVERTED:
            column = Column(stored, column.kinds, kinds)
            self._rt.charge(len(stored) + _sum_of_parts(stored, 4))  # As `from_stored` does.
        elif not CONVERTED.isdisjoint(column.kinds):
            column = _column([from_stored(value, self._rt, self._at) for value in column.values])
        return self._members(column, path.names[1:], [place - 1 for place in path.optional])

    def _members(
        self, column: Column, names: Sequence[str], optional: Sequence[int] = ()
    ) -> Column:
        """Follow `names` through objects. A null before an `optional` position ends the path."""

        def follow(value: Any) -> Any:
            for place, name in enumerate(names):
                kind = type(value)
                if kind is dict:
                    value = value.get(name)
                elif value is None and place in optional and name != "toString":
                    break
                elif name == "length" and kind in (str, list):
                    value = FIELDS[kind][name](self._rt, value)
                else:
                    raise Unusual
            return value

        return _column(list(map(follow, column.values))) if names else column

    def _operate(self, name: str, left: Column, right: Column) -> Column:
        kinds = left.kinds | right.kinds
        if name not in _COMPARISONS:
            if not kinds <= NUMBERS | {str}:
                raise Unusual
        elif kinds == {int} or (
            name in _EQUALITIES
            and kinds == {str}
            and max(map(len, left.values)) < COMPARED_CHARS_PER_STEP
        ):
            return Column(list(map(_COMPARISONS[name], left.values, right.values)), {bool})
        elif name in _EQUALITIES and (_may_read(left, right) or _may_read(right, left)):
            raise Unusual
        values = list(map(OPERATORS[name], repeat(self._rt), left.values, right.values))
        has_free = not left.kinds.isdisjoint(right.kinds & {int, str})
        free = (
            sum(map(_is_free, repeat(name), left.values, right.values, values)) if has_free else 0
        )
        self._rt.charge(len(values) - free)
        return _column(values)

    def _junction(self, name: str, operands: Sequence[Term], rows: list[Any]) -> Column:
        """Evaluate each operand for only the rows that the earlier ones have left undecided."""
        results: list[Any] = [{"&&": False, "||": True}.get(name)] * len(rows)
        places: Sequence[int] = range(len(rows))
        for number, operand in enumerate(operands, 1):
            column = self._evaluate(operand, rows)
            if name != "??":
                values = _only({bool}, column)
                undecided = values if name == "&&" else list(map(operator.not_, values))
            elif Doc in column.kinds and number < len(operands):
                raise Unusual  # A missing document counts as null.
            else:
                undecided = [value is None for value in column.values]
                for place, value in zip(places, column.values, strict=True):
                    results[place] = value
            places = list(compress(places, undecided))
            rows = list(compress(rows, undecided))
        if name == "??":
            return _column(results)
        for place in places:
            results[place] = name == "&&"
        return Column(results, {bool})

    def _method(self, call: MethodCall, rows: list[Any]) -> Column:
        receivers = self._evaluate(call.receiver, rows)
        values = _only({str, list, _NULL} if call.optional else {str, list}, receivers)
        methods: dict[type, Callable[..., Any]] = {}
        for kind in receivers.kinds - {_NULL}:
            if call.name not in METHODS[kind]:
                raise Unusual
            methods[kind] = METHODS[kind][call.name]
        if _NULL in receivers.kinds:
            rows = list(compress(rows, map(operator.is_not, values, repeat(None))))
        columns = [self._evaluate(term, rows) for term in call.arguments]
        if len(columns) == 1 and (found := self._search(call.name, receivers, *columns)):
            return Column(found, {bool})
        rt = self._rt
        arguments = zip(*(one.values for one in columns), strict=True) if columns else repeat(())
        return _column(
            [None if x is None else methods[type(x)](rt, x, next(arguments)) for x in values]
        )

    def _search(self, name: str, receivers: Column, wanted: Column) -> list[bool] | None:
        """Return the results of a search that Python can do, with the steps of the built-in."""
        values = receivers.values
        rt = self._rt
        if receivers.kinds == wanted.kinds == {str} and name in _STRING_TESTS:
            steps = _sum_of_parts(values, STEP_BYTES) if name == "includes" else 0
            rt.charge(len(values) + steps + _sum_of_parts(wanted.values, STEP_BYTES))
            return list(map(_STRING_TESTS[name], values, wanted.values))
        if name != "includes" or receivers.kinds != {list} or wanted.kinds not in ({int}, {str}):
            return None
        lengths = list(map(len, values))
        if max(lengths) >= COPIED_ELEMENTS_PER_STEP:
            return None  # The built-in charges for the length of such an array, and may hash it.
        if not wanted.kinds >= (receivers.element_kinds or _element_kinds(values)):
            return None
        strings = chain.from_iterable(values) if str in wanted.kinds else ()
        if max(map(len, strings), default=0) >= COMPARED_CHARS_PER_STEP:
            return None
        found = list(map(operator.contains, values, wanted.values))
        places = list(map(list.index, compress(values, found), compress(wanted.values, found)))
        skipped = sum(compress(lengths, found)) - sum(places) - len(places)  # After each match.
        rt.charge(len(values) + sum(lengths) - skipped)
        return found


def _only(kinds: set[type], column: Column) -> list[Any]:
    if not column.kinds <= kinds:
        raise Unusual
    return column.values


def predicate_results(column: Column) -> list[bool | None]:
    """Return the results of a predicate, which must be Booleans or null."""
    return _only({bool, _NULL}, column)


def _may_read(left: Column, right: Column) -> bool:
    """Return whether `==` may compare a document with null, which reads the document."""
    if Doc in left.kinds and _NULL in right.kinds:
        return True
    return not (left.kinds & right.kinds) <= _WITHOUT_PARTS


def _is_free(name: str, left: Any, right: Any, result: Any) -> bool:
    """Return whether `compiler/lower_operators.py` handles an operation inline, without a step."""
    kind = type(left)
    if kind is not type(right):
        return False
    if kind is int:
        return name in _COMPARISONS or (name in ("+", "-") and INT_MIN <= result <= INT_MAX)
    return kind is str and name in _EQUALITIES and len(left) < COMPARED_CHARS_PER_STEP
