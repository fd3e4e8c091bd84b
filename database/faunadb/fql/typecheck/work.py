"""The limit on the work of checking one query or one piece of stored code.

A unit of work is about one syntax node or one comparison of types. The count does not depend on
any cache, so every member gives up at the same point. Code beyond that point is accepted.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

from faunadb.fql.typecheck.static_types import Type

WORK_MAX = 200_000
PARTS_PER_UNIT = 4  # Scanning this many parts of a type costs one unit.
NAMES_PER_UNIT = 8  # Copying this many variables costs one unit.
_REPORTED_UNITS = 32


class WorkExceeded(Exception):
    """The check has used `WORK_MAX` units."""


class Work:
    """Counts units of work.

    `on_work` regularly receives the units since its last call, and `on_parse` receives each stored
    text before it is parsed. Both may raise `OverBudget` to move the check off the event loop.
    `in_function` encloses the work for the type of a stored function.
    """

    def __init__(
        self,
        on_work: Callable[[int], None],
        on_parse: Callable[[str], None],
        in_function: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> None:
        self.in_function = in_function
        self._on_work = on_work
        self.on_parse = on_parse
        self._unreported = 0
        self.used = 0

    def charge(self, units: int) -> None:
        """Count `units`, and raise `WorkExceeded` if the limit has been reached."""
        self._unreported += units
        self.used += units
        if self._unreported >= _REPORTED_UNITS:
            units = self._unreported
            self._unreported = 0
            self._on_work(units)
        if self.used > WORK_MAX:
            raise WorkExceeded

    def charge_type(self, type_: Type) -> None:
        """Count one pass over the parts of a type.

        Note: a loop must charge in each iteration. Units that are charged in advance do not let
        the time limit interrupt it.
        """
        self.charge(1 + type_.size // PARTS_PER_UNIT)
