"""Constraints on the stored fields of a document, and formulas that combine them.

A formula describes a superset of the documents that a predicate accepts. It does not refer to any
index: `choice.py` finds the lookups for one, and `admits` tests a single document.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec

from faunadb.fql.runtime.comparison import as_id
from faunadb.model.collation import StringKey, code_unit_key
from faunadb.model.schema import Document, Path, TermPattern, document_ts
from faunadb.model.values import Ref, Value

ID, TS = Path(("id",)), Path(("ts",))
_KINDS: dict[type, type] = {int: float, str: StringKey}  # The types that share a range.
_MATCHES_MAX = 10_000  # Intersecting two lists matches each member with each pattern.


class Missing(msgspec.Struct, frozen=True, eq=False):
    """The references for which `test` is true: their document is missing, so they equal null."""

    test: Callable[[Ref], bool]


Pattern = TermPattern | Missing


class OneOf(msgspec.Struct, frozen=True, eq=False):
    """A field that holds one of `members` or matches one of `patterns`.

    If `path.mva`, the field is an array with such an element. `members` is from `members_of`.
    `is_own` means that a role requires these values, and that they are specific to the caller.
    """

    path: Path
    members: Mapping[Any, Value]
    patterns: tuple[Pattern, ...] = ()
    is_own: bool = False

    def admits(self, value: Value) -> bool:
        if type(value) not in (list, dict) and member_key(value) in self.members:
            return True
        return any(_matches(pattern, value) for pattern in self.patterns)


class AnyTerm(OneOf, frozen=True, eq=False):
    """Every first term of one index, as a `TermKey`. It is part of a plan, never of a formula."""


class Between(msgspec.Struct, frozen=True, eq=False):
    """A field from `low` to `high` inclusive. They are numbers, times, dates or `StringKey`s."""

    path: Path
    low: Value
    high: Value

    def admits(self, value: Value) -> bool:
        if _kind(value) is not _kind(self.low):
            return False
        return bool(_rank(self.low) <= _rank(value) <= _rank(self.high))


Constraint = OneOf | Between


class Formula(msgspec.Struct, frozen=True, eq=False):
    """All `constraints`, and one alternative of each of `choices`.

    If `is_exact`, the predicate accepts every document that the formula does.
    """

    constraints: tuple[Constraint, ...] = ()
    choices: tuple[tuple[Formula, ...], ...] = ()
    is_exact: bool = False

    @property
    def is_open(self) -> bool:
        """Whether it admits every document."""
        return not self.constraints and not self.choices

    def walk(self) -> Iterator[Constraint]:
        """Yield the constraints at any depth."""
        yield from self.constraints
        for alternatives in self.choices:
            for one in alternatives:
                yield from one.walk()

    def own_constraints(self) -> list[OneOf]:
        """Return the constraints at any depth that are specific to the caller."""
        return [one for one in self.walk() if type(one) is OneOf and one.is_own]

    def admits(self, document: Document) -> bool:
        """Return whether a version satisfies the formula, or could if it is irregular."""
        for constraint in self.constraints:
            if not _admits(constraint, document):
                return False
        return not self.choices or all(
            any(one.admits(document) for one in alternatives) for alternatives in self.choices
        )


UNKNOWN, EVERYTHING, NOTHING = Formula(), Formula(is_exact=True), Formula((), ((),), is_exact=True)


def members_of(values: Iterable[Value]) -> dict[Any, Value]:
    """Return scalar values by their `member_key`."""
    return {member_key(value): value for value in values}


def all_of(formulas: Sequence[Formula]) -> Formula:
    """Return the conjunction of `formulas`, which is `NOTHING` if they contradict each other."""
    if len(formulas) == 1:
        return formulas[0]
    constraints = intersected([one for formula in formulas for one in formula.constraints])
    if constraints is None or NOTHING in formulas:
        return NOTHING
    choices = tuple([one for formula in formulas for one in formula.choices])
    return Formula(constraints, choices, all(formula.is_exact for formula in formulas))


def any_of(formulas: Iterable[Formula]) -> Formula:
    """Return the disjunction of `formulas`. Alternative values of one field become one `OneOf`."""
    alternatives: dict[Any, Formula] = {}
    for formula in formulas:
        if formula.is_open:
            return formula if formula.is_exact and not alternatives else UNKNOWN
        match formula:
            case Formula((OneOf() as one,), ()):
                key = one.path, one.is_own
                if (known := alternatives.get(key)) is None:
                    alternatives[key] = formula
                    continue
                other: Any = known.constraints[0]
                members = {**other.members, **one.members}
                patterns = other.patterns + one.patterns
                united = OneOf(one.path, members, patterns, one.is_own)
                alternatives[key] = Formula((united,), (), known.is_exact and formula.is_exact)
            case _ if formula is not NOTHING:
                alternatives[formula] = formula
    found = tuple(alternatives.values())
    return Formula((), (found,)) if len(found) > 1 else found[0] if found else NOTHING


def as_own(formula: Formula) -> Formula:
    """Return `formula` with `is_own` set on each `OneOf`."""
    constraints = [
        OneOf(one.path, one.members, one.patterns, is_own=True) if type(one) is OneOf else one
        for one in formula.constraints
    ]
    choices = [tuple(map(as_own, alternatives)) for alternatives in formula.choices]
    return Formula(tuple(constraints), tuple(choices), formula.is_exact)


def intersected(constraints: Iterable[Constraint]) -> tuple[Constraint, ...] | None:
    """Combine the constraints on the same field, or return None if no value satisfies them."""
    found: dict[Any, Constraint] = {}
    for one in constraints:
        key = one if one.path.mva else (one.path, type(one))
        other: Any = found.get(key)
        if other is None:
            found[key] = one
        elif type(one) is Between:
            if _kind(one.low) is _kind(other.low):
                low = max(one.low, other.low, key=_rank)
                high = min(one.high, other.high, key=_rank)
                found[key] = Between(one.path, low, high)
            elif not one.path.can_be_irregular:  # An ID compares with numbers and with strings.
                return None
        elif isinstance(one, OneOf) and (members := _common_members(one, other)) is not None:
            if not members:
                return None
            found[key] = OneOf(one.path, members, (), one.is_own or other.is_own)
        else:
            found[one] = one
    return tuple(found.values())


def _common_members(one: OneOf, other: OneOf) -> dict[Any, Value] | None:
    """Return the values that both admit, or None if they cannot be listed cheaply."""
    listed, test = (other, one) if one.patterns else (one, other)
    if listed.patterns or len(listed.members) * len(test.patterns) > _MATCHES_MAX:
        return None
    return members_of(filter(test.admits, listed.members.values()))


def stored_value(document: Document, path: Path) -> Any:
    """Return the value that an index holds for a regular `path`, ignoring `mva`."""
    if path in (ID, TS):
        return document.id if path == ID else document_ts(document)
    value: Any = document.data
    for name in path.parts:
        value = value.get(name) if type(value) is dict else None
    return value


def _admits(constraint: Constraint, document: Document) -> bool:
    path = constraint.path
    if path.can_be_irregular and not path.is_regular_in(document.data, is_term=True):
        return True
    value = stored_value(document, path)
    return any(map(constraint.admits, value or ())) if path.mva else constraint.admits(value)


def _matches(pattern: Pattern, value: Value) -> bool:
    if isinstance(pattern, Missing):
        return type(value) is Ref and pattern.test(value)
    if pattern.kind == "reference":
        return type(value) is Ref and value.id == pattern.id
    if pattern.kind == "numeral":
        return type(value) is str and as_id(value) == pattern.id
    return type(value) is dict


def member_key(value: Value) -> tuple[object, ...]:
    """Return a key that scalar values share only if their encodings are equal."""
    if type(value) is Ref:
        return Ref, value.coll, value.id  # It is hashed and compared without a Python call.
    return type(value), repr(value) if type(value) is float else value


def _kind(value: Value) -> type:
    return _KINDS.get(type(value), type(value))


def _rank(value: Any) -> Any:
    """Return a key that sorts values of one `_kind` as an index and `<` do."""
    if type(value) is str:
        return code_unit_key(value)
    if type(value) in (int, float):
        return (True, 0, 0) if math.isnan(value) else (False, value, math.copysign(1, value))
    return value
