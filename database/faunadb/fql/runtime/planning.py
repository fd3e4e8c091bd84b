"""The interface through which a set asks for a faster way to be read."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from faunadb.fql.runtime.reading import Demand, Groups, Report, SortedRead
from faunadb.fql.runtime.values import SetValue

if TYPE_CHECKING:
    from faunadb.fql.runtime.state import Runtime


class Planner:
    """The choice of how to read a set. This one always scans, and `fql.optimizer` uses indexes."""

    def filtered(self, rt: Runtime, source: SetValue, *, is_unordered: bool = False) -> SetValue:  # noqa: ARG002
        """Return `source` or a set with the same elements and positions.

        `source` is a result of `where`, or reads documents that a role predicate must allow.
        With `is_unordered`, the result is only counted, and may have another order.
        """
        return source

    def groups(
        self,
        rt: Runtime,  # noqa: ARG002
        sets: Sequence[SetValue],  # noqa: ARG002
        count: int,  # noqa: ARG002
        demand: Demand,  # noqa: ARG002
    ) -> Groups | None:
        """Return up to `count` elements of each set, or None if that fails."""
        return None

    def has_element(self, rt: Runtime, source: SetValue) -> bool:
        """Return whether `source` has an element, which need not be its first one."""
        return source.first_element(rt) is not None

    def sorted(self, rt: Runtime, source: SetValue, after: Any) -> SortedRead | None:  # noqa: ARG002
        """Return a read of a result of `order` from indexes, or None if it must be sorted."""
        return None

    def distinct_values(self, rt: Runtime, source: SetValue) -> list[Any] | None:  # noqa: ARG002
        """Return each element of `source` at least once, or None if the set must be read."""
        return None

    def aggregated(
        self,
        rt: Runtime,  # noqa: ARG002
        source: SetValue,  # noqa: ARG002
        report: Report,  # noqa: ARG002
        scan: Callable[[], Any],
    ) -> Any:
        """Return the result of a report on `source`. `scan` reads the set for it."""
        return scan()
