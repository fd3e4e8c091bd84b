"""Extension of a large array or object in time proportional to the addition.

Values are immutable, so `append`, `concat` and `Object.assign` need a copy of the value that they
extend. In a `fold`, making that copy for each element would take quadratic time. But by then the
query has usually dropped the previous version of the value, which lacks only the last addition.
That version is kept as a spare, brought up to date, and used as the copy.

Invariants: a spare is changed only if its reference count shows that nothing else refers to it. No
value that the query can reach is ever changed. If no spare is free, the value is copied.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from sys import getrefcount
from typing import Any

from faunadb.fql.runtime.budget import COPIED_ELEMENTS_PER_STEP
from faunadb.fql.runtime.state import Runtime

LENGTH_MIN = 256  # Copying a shorter value is faster than tracking it.
SPARES_MAX = 4  # For one value. Each extension within one step of a fold needs a spare.
MISSING_MAX = 64  # The additions that a spare may lack before it is given up.
RECENT_MAX = 8


def extended(rt: Runtime, value: Any, addition: Any) -> Any:
    """Return the concatenation of two arrays or the union of two objects, and charge for it."""
    if len(value) < max(LENGTH_MIN, len(addition) * SPARES_MAX):
        rt.charge((len(value) + len(addition)) // COPIED_ELEMENTS_PER_STEP)
        return value + addition if type(value) is list else value | addition
    if rt.spare_copies is None:
        rt.spare_copies = SpareCopies()
    return rt.spare_copies.extended(value, addition, rt.charge)


@dataclass(slots=True)
class _Version:
    """An array or object, and the additions that later versions have."""

    value: Any
    missing: list[Any]

    def references(self) -> int:
        return getrefcount(self.value)


_UNSHARED = _Version([], []).references()  # The count depends on the version of Python.


@dataclass(slots=True)
class _Lineage:
    """The latest version of a value, and its earlier versions from oldest to newest."""

    latest: _Version
    spares: list[_Version]

    def update_spares(self) -> None:
        for spare in self.spares:
            if spare.missing and spare.references() == _UNSHARED:
                for addition in spare.missing:
                    _add(spare.value, addition)
                spare.missing.clear()

    def take_copy(self) -> _Version | None:
        """Remove and return a spare that equals the latest version, if there is one."""
        self.update_spares()
        for number, spare in enumerate(self.spares):
            if not spare.missing:
                return self.spares.pop(number)
        return None


def _add(value: Any, addition: Any) -> None:
    if type(value) is list:
        value.extend(addition)
    else:
        value.update(addition)


class SpareCopies:
    """The spares of one query."""

    def __init__(self) -> None:
        self._lineages: dict[int, _Lineage] = {}  # By the `id` of the latest version.
        self._recent = deque[_Lineage](maxlen=RECENT_MAX)  # Those extended last, newest first.
        self._copies_since_sweep = 0

    def extended(self, value: Any, addition: Any, charge: Callable[[int], None]) -> Any:
        """Return `value` with `addition` added. `charge` receives the steps in advance."""
        lineage = self._lineages.pop(id(value), None) or _Lineage(_Version(value, []), [])
        charge(len(addition) * (2 + len(lineage.spares)) // COPIED_ELEMENTS_PER_STEP)
        result = lineage.take_copy() or self._take_nested_copy(lineage)
        if result is None:
            charge(len(value) // COPIED_ELEMENTS_PER_STEP)
            result = _Version(value.copy(), [])
            self._sweep()
        _add(result.value, addition)
        kept = [spare for spare in lineage.spares if len(spare.missing) < MISSING_MAX]
        lineage.spares = [*kept, lineage.latest][-SPARES_MAX:]
        for spare in lineage.spares:
            spare.missing.append(addition)
        lineage.latest = result
        self._lineages[id(result.value)] = lineage
        self._recent.appendleft(lineage)
        return result.value

    def _take_nested_copy(self, lineage: _Lineage) -> _Version | None:
        """Free a spare that only the outdated spare of an enclosing object refers to."""
        for enclosing in self._recent:
            enclosing.update_spares()
        return lineage.take_copy()

    def _sweep(self) -> None:
        """Forget the values that the query has dropped, as often as the copies have paid for."""
        self._copies_since_sweep += 1
        if self._copies_since_sweep * COPIED_ELEMENTS_PER_STEP >= len(self._lineages):
            self._copies_since_sweep = 0
            self._lineages = {
                key: lineage
                for key, lineage in self._lineages.items()
                if lineage.latest.references() > _UNSHARED
            }
