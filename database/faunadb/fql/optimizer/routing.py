"""The equalities that a document must satisfy to matter to a subscriber of a set.

The result is a list of clauses, and each clause is a list of alternatives. A version that fails a
clause is either hidden from the caller, or rejected by a `where` without an error.

An error of a `where` is an event too. A condition therefore counts only if nothing that is
evaluated before it can fail. A role needs no such care, because its errors are denials.

Invariants: the clauses hold for as long as the keys that were read for them do not change or
expire. An operand that depends on anything else, such as the time, gives no clause.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, NamedTuple, NoReturn

from faunadb.fql.lookups.fields import Fields
from faunadb.fql.optimizer.operands import Resolver
from faunadb.fql.planner.conditions import AllOf, AnyOf, Comparison, Condition, Guard, condition_of
from faunadb.fql.planner.constraints import (
    EVERYTHING,
    ID,
    NOTHING,
    UNKNOWN,
    Formula,
    Missing,
    OneOf,
)
from faunadb.fql.runtime.authorization import as_predicate, read_grant
from faunadb.fql.runtime.documents import exists
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc, Lambda
from faunadb.fql.runtime.view import View
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.simple import (
    Captured,
    Constant,
    FieldPath,
    Junction,
    Opaque,
    Operation,
    Term,
)
from faunadb.model.schema import SPECIAL_FIELDS, IndexDefinition, Path, TermPattern

_EQUALITIES = frozenset({"equals", "is in", "includes"})
_INFALLIBLE_OPERATORS = frozenset({"==", "!=", "<", "<=", ">", ">="})


class Alternative(NamedTuple):
    """A constraint of a role or of a `where`. It has no pattern of the type `Missing`."""

    values: OneOf
    is_role: bool

    @property
    def compares_id(self) -> bool:
        """Whether the condition is on the ID of a reference, as in `.owner.id == x`."""
        return TermPattern("object") in self.values.patterns


Clause = tuple[Alternative, ...]


class _Untracked(Exception):
    """An operand has used an input that no read set records."""


class TrackedView:
    """A `View` that allows only reads of current versions, which its read set describes."""

    def __init__(self, view: View) -> None:
        self.schema = view.schema
        self.get = _current(view.get)
        self.rows = _current(view.rows)
        self.documents = _current(view.documents)
        self._index_rows = _current(view.index_rows)
        self._view = view

    def index_rows(self, index: IndexDefinition, *args: Any, **options: Any) -> Any:
        if not index.is_complete_at(self._view.snapshot_ts):  # No stored entries would be read.
            raise _Untracked("index_rows")
        return self._index_rows(index, *args, **options)

    @property
    def bytes_read(self) -> int:
        return self._view.bytes_read

    def __getattr__(self, name: str) -> NoReturn:
        raise _Untracked(name)


def _current(read: Callable[..., Any]) -> Callable[..., Any]:
    def read_current(*args: Any, **options: Any) -> Any:
        if options.get("at") is not None:
            raise _Untracked("at")
        return read(*args, **options)

    return read_current


def clauses_of(rt: Runtime, coll: int, filters: Sequence[Any]) -> list[Clause]:
    """Return the clauses of the caller's roles and of `filters`, the most selective one first.

    `filters` are the functions of consecutive calls of `where` on documents of `coll`. `rt` must be
    read-only and have a `TrackedView`. Raises `OverBudget`.
    """
    fields = _StoredFields(rt, rt.schema.collections[coll], rt.context, None)
    grant, found = read_grant(rt, coll, None), list[Clause]()
    if not grant.always:
        run = partial(as_predicate, rt)
        found += _either(
            _Router(rt, Lambda(code, []), fields, run, is_role=True).of_role(
                condition_of(code, is_role=True)
            )
            for code in grant.predicates
        )
    for function in filters:
        if type(function) is not Lambda or function.code.term is None:
            break
        run = partial(rt.run_as, rt.context_for(function.author))
        clauses, can_fail = _Router(rt, function, fields, run, is_role=False).of_filter(
            function.code.term, condition_of(function.code, is_role=False)
        )
        found += clauses
        if can_fail:
            break
    return sorted(found, key=_breadth)


def _either(branches: Iterable[list[Clause]]) -> list[Clause]:
    """Return a clause that holds if all clauses of one branch do, or none if a branch is open."""
    united: list[Alternative] = []
    for clauses in branches:
        if not clauses:
            return []
        narrowest = min(clauses, key=_breadth)
        united += narrowest
    return [tuple(united)]


def _breadth(clause: Clause) -> tuple[bool, int, int]:
    """Return a sort key that guesses how many documents satisfy a clause."""
    members = [member for one, _ in clause for member in one.members.values()]
    is_common = any(member is None or type(member) is bool for member in members)
    shared = [one for one, _ in clause if not one.is_own and not one.patterns]
    literals = sum(type(member) in (str, int) for one in shared for member in one.members.values())
    return is_common, literals, len(members)


class _StoredFields(Fields):
    """The stored fields, with or without an index. The user of a clause handles irregular ones."""

    __slots__ = ()

    def is_stored(self, path: Path) -> bool:
        name = path.parts[0] if path.parts else "id"
        return name not in SPECIAL_FIELDS and name not in self.coll.computed_field_names

    def is_usable(self, path: Path) -> bool:
        return self.is_stored(path)


class _Router(Resolver):
    """The translation of the conditions of one function into clauses."""

    __slots__ = ()

    def of_role(self, condition: Condition) -> list[Clause]:
        """Return clauses that hold for each version for which the predicate is true."""
        if isinstance(condition, AllOf):
            return [clause for part in condition.parts for clause in self.of_role(part)]
        if isinstance(condition, AnyOf):
            return _either(map(self.of_role, condition.parts))
        return self._clauses(self._leaf(condition))

    def of_filter(self, term: Term, condition: Condition) -> tuple[list[Clause], bool]:
        """Return clauses that hold unless `term` is false, and whether it can fail."""
        match term, condition:
            case Junction("&&", operands), AllOf(parts):
                found: list[Clause] = []
                for operand, part in zip(operands, parts, strict=False):
                    clauses, can_fail = self.of_filter(operand, part)
                    found += clauses
                    if can_fail:
                        return found, True
                return found, len(parts) < len(operands)
            case Junction("||", operands), AnyOf(parts) if len(parts) == len(operands):
                branches = [*map(self.of_filter, operands, parts)]
                return _either(one for one, _ in branches), any(fails for _, fails in branches)
            case Opaque(nodes.Chain()), AllOf((Comparison() as only, None)):  # It is `includes`.
                return self._of_comparison(only)[0], True
            case Operation(), Comparison() if self._is_infallible(term):
                return self._of_comparison(condition)[0], False
            case _, Comparison() if not isinstance(term, Opaque):
                return self._of_comparison(condition)
            case _, Guard() if not condition.operand.lets:
                formula = self._leaf(condition)
                return self._clauses(formula), formula not in (EVERYTHING, NOTHING)
        return [], not self._is_infallible(term)

    def _of_comparison(self, comparison: Comparison) -> tuple[list[Clause], bool]:
        formula = self._leaf(comparison)
        can_fail = comparison.path.can_be_irregular
        if formula.is_open or (can_fail and formula is NOTHING):
            return [], True
        return self._clauses(formula), can_fail

    def _is_infallible(self, term: Term) -> bool:
        """Return whether `term` compares top-level fields, constants and variables."""
        if not isinstance(term, Operation) or term.operator not in _INFALLIBLE_OPERATORS:
            return False
        return all(map(self._is_plain, (term.left, term.right)))

    def _is_plain(self, term: Term) -> bool:
        match term:
            case FieldPath((name,)):
                return Path((name,)) == ID or self._fields.is_stored(Path((name,)))
            case Constant() | Captured(_, ()):
                return True
        return False

    def _leaf(self, condition: Condition) -> Formula:
        if isinstance(condition, Comparison) and condition.relation not in _EQUALITIES:
            return UNKNOWN
        try:
            return self.formula(condition, has_guards=True)
        except _Untracked:
            return UNKNOWN

    def _clauses(self, formula: Formula) -> list[Clause]:
        if formula is NOTHING:
            return [()]
        return [
            (Alternative(one, self._is_role),)
            for one in formula.constraints
            if type(one) is OneOf and Missing not in map(type, one.patterns)
        ]

    def _exists(self, doc: Doc) -> bool:
        """Read the document even if it is the identity, so that the read set has it."""
        return bool(self._run(exists, self._rt, doc))
