"""Comparison of the type of a value with the type that is expected in its place.

The comparison is optimistic. It finds a mismatch only if no value of the given type is acceptable,
so one fitting member of a union suffices. The exception is null: `String | Null` does not fit
`Int | Null`, because the value is not meant to be null every time.
"""

from collections.abc import Iterable
from enum import Enum, auto
from itertools import repeat
from typing import NamedTuple

from faunadb.fql.typecheck.schema_types import SchemaTypes
from faunadb.fql.typecheck.static_types import (
    DOUBLE,
    FLOAT,
    ID,
    INT,
    LONG,
    NEVER,
    NULL,
    NUMBER,
    STRING,
    TIME,
    Constant,
    Container,
    Document,
    Function,
    Module,
    Overloads,
    Presence,
    Record,
    Scalar,
    Tuple,
    Type,
    Unknown,
    members,
    type_text,
    widen,
)
from faunadb.fql.typecheck.work import PARTS_PER_UNIT

Path = tuple[str | int, ...]
# Pairs of distinct scalar types that have values in common or that are converted to each other.
_CONVERTIBLE = frozenset(
    frozenset(pair)
    for pair in (
        (ID, STRING),
        (ID, NUMBER),
        (Scalar("SetCursor"), STRING),
        (Scalar("TransactionTime"), TIME),
    )
)
_EMPTY = Record(())


class Use(Enum):
    """The use of a value, which determines how strictly it is compared."""

    # An object may have extra fields, and a document counts as an object. This is the only use that
    # distinguishes the numeric types. As in Fauna, a write checks them when it runs.
    PASSED = auto()
    LOOKED_UP = auto()  # As `PASSED`, and null is always valid.
    # As `LOOKED_UP`, but a document is not an object. Two constants from the code count as equal,
    # so that `mask_literals` does not change the answer.
    COMPARED = auto()
    STORED = auto()
    MERGED = auto()  # As `STORED`, but an object may omit fields or set them to null.


class Problem(Enum):
    """The kind of a mismatch. Each value is the template of its message."""

    WRONG_TYPE = "Type `{given}` is not a subtype of `{expected}`"
    MISSING_FIELD = "Type `{given}` does not have field `{field}`"
    EXTRA_FIELD = "Type `{given}` contains extra field `{field}`"


class Mismatch(NamedTuple):
    """A mismatch in the part of a value at `path`. `field` is missing or extra."""

    given: Type
    expected: Type
    problem: Problem = Problem.WRONG_TYPE
    field: str = ""
    path: Path = ()

    @property
    def is_detailed(self) -> bool:
        """Whether the value has the right form, and only a part of it is wrong."""
        return bool(self.path) or self.problem is not Problem.WRONG_TYPE

    @property
    def message(self) -> str:
        """Return the error message. It shows a constant's value only if constants are expected."""
        shows_value = any(isinstance(one, Constant) for one in members(self.expected))
        given = type_text(self.given) if shows_value else error_text(self.given)
        expected = type_text(self.expected)
        return self.problem.value.format(given=given, expected=expected, field=self.field)


def error_text(type_: Type) -> str:
    """Format a type for an error message, showing a constant's type instead of its value."""
    return type_text(type_.base if isinstance(type_, Constant) else type_)


def find_mismatch(types: SchemaTypes, given: Type, expected: Type, use: Use) -> Mismatch | None:
    """Return why no value of the type `given` can be used as `expected`, or None if one can."""
    if isinstance(given, Unknown) or isinstance(expected, Unknown) or given == NEVER:
        return None
    if given == NULL and use in (Use.LOOKED_UP, Use.COMPARED, Use.MERGED):
        return None
    types.work.charge(len(members(given)) // PARTS_PER_UNIT)
    if expected == NULL and any(map(_may_be_null, members(given))):
        return None
    detailed = None
    for one in [member for member in members(given) if member != NULL] or [NULL]:
        for wanted in members(expected):
            types.work.charge(1)
            found = _compare(types, one, wanted, use)
            if found is None:
                return None
            if detailed is None and found.is_detailed:
                detailed = found
    return detailed or Mismatch(given, expected)


def find_field_mismatch(
    types: SchemaTypes, given: Record, name: str, expected: Type, use: Use
) -> Mismatch | None:
    """Return the mismatch that results from `given` lacking the field `name`, or None."""
    if use is Use.MERGED or given.rest is not None:
        return None
    # A write creates a missing object, and fills in its defaults.
    absent = _EMPTY if use is Use.STORED and isinstance(expected, Record) else NULL
    if find_mismatch(types, absent, expected, use) is None:
        return None
    return Mismatch(given, expected, Problem.MISSING_FIELD, name)


def _compare(types: SchemaTypes, given: Type, expected: Type, use: Use) -> Mismatch | None:
    if isinstance(given, Record) and isinstance(expected, Record):
        return _compare_records(types, given, expected, use)
    if isinstance(given, Tuple | Container) and isinstance(expected, Tuple | Container):
        return _compare_sequences(types, given, expected, use)
    return None if _may_fit(types, given, expected, use) else Mismatch(given, expected)


def _may_fit(types: SchemaTypes, given: Type, expected: Type, use: Use) -> bool:
    is_stored = use in (Use.STORED, Use.MERGED)
    match given, expected:
        case Scalar() | Constant(), Scalar() | Constant():
            return _scalar_may_fit(given, expected, use)
        case Document(), Document():
            one = types.identity(given)
            other = types.identity(expected)
            return one is None or other is None or one == other
        case Document() | Module(), Record(rest=rest):
            return rest is not None or use in (Use.PASSED, Use.LOOKED_UP)
        case Record(rest=rest), Document() | Module():
            return rest is not None  # `Query.identity()` has such a type.
        case Function() | Overloads() | Module(), Function() | Overloads() | Module():
            return _function_may_fit(types, given, expected)
    if isinstance(given, Document):
        return expected == NULL and given.presence is Presence.MISSING
    return given == NULL and _may_be_null(expected) and not is_stored


def _may_be_null(type_: Type) -> bool:
    return type_ == NULL or (isinstance(type_, Document) and type_.presence is not Presence.PRESENT)


def _scalar_may_fit(given: Type, expected: Type, use: Use) -> bool:
    one = widen(given)
    other = widen(expected)
    if one != other:
        return frozenset((one, other)) in _CONVERTIBLE
    if isinstance(given, Constant) and isinstance(expected, Constant):
        is_declared = given.is_declared or expected.is_declared
        return given.value == expected.value or (use is Use.COMPARED and not is_declared)
    if expected not in (INT, LONG) or use is not Use.PASSED:
        return True
    if not isinstance(given, Constant):
        return given not in (DOUBLE, FLOAT)
    if isinstance(given.value, float):
        return given.value.is_integer()
    return expected in (LONG, given.base)


def _function_may_fit(types: SchemaTypes, given: Type, expected: Type) -> bool:
    if not (isinstance(given, Function) and isinstance(expected, Function)):
        return True
    if expected.variadic is None and not given.accepts(len(expected.parameters)):
        return False
    return find_mismatch(types, given.result, expected.result, Use.PASSED) is None


def _compare_sequences(
    types: SchemaTypes, given: Tuple | Container, expected: Tuple | Container, use: Use
) -> Mismatch | None:
    names = {one.name if isinstance(one, Container) else "Array" for one in (given, expected)}
    lengths = {len(one.elements) for one in (given, expected) if isinstance(one, Tuple)}
    if len(names) > 1 or len(lengths) > 1:
        return Mismatch(given, expected)
    use = Use.STORED if use is Use.MERGED else use  # An update replaces an array as a whole.
    # An element type combines all positions, so it cannot be held against one of them.
    one_suffices = isinstance(given, Container) and isinstance(expected, Tuple)
    first = None
    for position, one, wanted in zip(
        range(max(lengths, default=1)), _elements(given), _elements(expected), strict=False
    ):
        found = find_mismatch(types, one, wanted, use)
        if found is None and one_suffices:
            return None
        if found is not None and first is None:
            first = found._replace(path=(position, *found.path))
            if not one_suffices:
                break
    return first


def _elements(sequence: Tuple | Container) -> Iterable[Type]:
    return sequence.elements if isinstance(sequence, Tuple) else repeat(sequence.element)


def _compare_records(
    types: SchemaTypes, given: Record, expected: Record, use: Use
) -> Mismatch | None:
    wanted = dict(expected.fields)
    types.work.charge(len(given.fields) + len(wanted))
    for name, one in given.fields:
        field_type = wanted.pop(name, expected.rest)
        if field_type is None:
            if use in (Use.STORED, Use.MERGED) and one != NULL:
                return Mismatch(given, expected, Problem.EXTRA_FIELD, name)
        elif one != NULL or field_type is not expected.rest:  # Null stands for an absent field.
            found = find_mismatch(types, one, field_type, use)
            if found is not None:
                return found._replace(path=(name, *found.path))
    for name, field_type in wanted.items():
        if name not in expected.defaulted:
            found = find_field_mismatch(types, given, name, field_type, use)
            if found is not None:
                return found
    return None
