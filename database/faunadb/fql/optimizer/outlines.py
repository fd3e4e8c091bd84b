"""The outlines of conditions, from which hints suggest indexes.

A plan needs only the conditions on indexed fields, and a hint needs the others too. An outline is a
formula of all of them, with an arbitrary value for each operand that would have to read.

Invariants: an outline reads no document and selects no plan, so hints change neither.
"""

from itertools import chain
from typing import Any

from faunadb.errors import QueryError
from faunadb.fql.lookups.fields import Fields
from faunadb.fql.optimizer.operands import Resolver
from faunadb.fql.planner.conditions import AllOf, Condition, Guard, Operand
from faunadb.fql.planner.constraints import NOTHING, UNKNOWN, Formula
from faunadb.fql.runtime.state import PURE
from faunadb.fql.runtime.values import Doc, SetValue
from faunadb.model.schema import IndexDefinition, Path

_ANY_VALUE = "0"  # It suits every comparison: an equality, a range, a prefix and an ID.


class OutlineFields(Fields):
    """The fields of an outline, which need no index."""

    __slots__ = ()

    def is_usable(self, path: Path) -> bool:
        return self.is_stored(path)

    def _has_no_marks(self, index: IndexDefinition) -> bool:
        """Count every mark, because it takes a read to know whether its document is readable."""
        rows = self._rt.view.index_rows(index, self.coll.id, None, at=self.at)
        return index.has_marks and rows.first_entry() is None


class Outliner(Resolver):
    """A resolver whose formulas are outlines."""

    __slots__ = ()

    def formula(self, condition: Condition, *, has_guards: bool) -> Formula:
        if not isinstance(condition, AllOf):
            return super().formula(condition, has_guards=has_guards)
        # A guard that would have to read must not rule out the conditions beside it.
        return joined(
            [
                UNKNOWN if isinstance(part, Guard) else self.formula(part, has_guards=has_guards)
                for part in condition.parts
            ]
        )

    def _evaluate(self, operand: Operand) -> Any:
        self._rt.effect_limit = PURE  # `run` restores it.
        return super()._evaluate(operand)

    def _value(self, operand: Operand) -> Any:
        try:
            return super()._value(operand)
        except QueryError:
            return _ANY_VALUE

    def _elements(self, operand: Operand) -> list[Any] | None:
        try:
            return super()._elements(operand)
        except QueryError:
            return [_ANY_VALUE]

    def _listed(self, source: SetValue) -> list[Any]:  # noqa: ARG002 - it overrides a method
        return [_ANY_VALUE]

    def _exists(self, doc: Doc) -> bool:  # noqa: ARG002 - it overrides a method
        return True


def joined(outlines: list[Formula]) -> Formula:
    """Return the conjunction of `outlines`. Unlike `all_of`, it does not compare their values."""
    if NOTHING in outlines:
        return NOTHING
    return Formula(
        tuple(chain.from_iterable(one.constraints for one in outlines)),
        tuple(chain.from_iterable(one.choices for one in outlines)),
        all(one.is_exact for one in outlines),
    )
