"""The budget for all work that the caller of a login controls.

Logins have a share of each member to themselves, and any visitor can send one. Decoding, compiling,
type checking and evaluating a login therefore draw on one small budget of steps. Only the first
function that it calls and the hashing of passwords are free. A request that exceeds the budget
starts again as an ordinary query of its key. See safety rule 46 in `docs/internals/safety.md`.

The budget counts work and not time, so neither a slow machine nor stored code that has yet to be
compiled costs a login its place.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from faunadb.errors import LoginOverBudget, QueryError
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, OverBudget
from faunadb.fql.runtime.compile_budget import punctuation_count
from faunadb.fql.runtime.sizes import charge_value
from faunadb.fql.runtime.state import Runtime

LOGIN_STEPS = 16_000  # less CPU time than one password hash
BODY_BYTE_STEPS = 2
PUNCTUATION_STEPS = 24  # A text is parsed up to four times, and compiled.
TYPE_UNIT_STEPS = 10  # for each unit of `typecheck.work`
ARGUMENT_STEPS_MAX = 128  # 8 KiB or 500 values. The work of the free call grows with them.


class LoginBudget:
    """The budget of one evaluation. Each charge can raise `LoginOverBudget`.

    `has_called` is set once the free call has begun.
    """

    def __init__(self) -> None:
        self.steps_left = LOGIN_STEPS
        self.has_called = False
        self._is_suspended = False

    def charge_request(self, body: bytes, text: str) -> None:
        """Charge the decoding of a body, and the compilation of its query."""
        self._charge(BODY_BYTE_STEPS * len(body))
        self._charge(PUNCTUATION_STEPS * punctuation_count(text))

    def charge_types(self, units: int) -> None:
        self._charge(TYPE_UNIT_STEPS * units)

    def begin_call(self, rt: Runtime, args: Sequence[object]) -> None:
        """Charge the arguments of the free call. A variable that they repeat counts each time."""
        self.has_called = True
        steps_left = rt.steps_left
        charge_value(rt, list(args))
        if steps_left - rt.steps_left > ARGUMENT_STEPS_MAX:
            raise LoginOverBudget

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Ignore the charges of the block."""
        was_suspended = self._is_suspended
        self._is_suspended = True
        try:
            yield
        finally:
            self._is_suspended = was_suspended

    @contextmanager
    def limiting(self, rt: Runtime) -> Iterator[None]:
        """Let the evaluation in the block use only the rest of this budget."""
        self._limit(rt)
        try:
            yield
        except OverBudget as over:
            if rt.login is not None and over.resource == "steps":
                raise LoginOverBudget from None
            raise
        finally:
            if rt.login is not None:
                self._lift(rt)

    @contextmanager
    def lifted(self, rt: Runtime) -> Iterator[None]:
        """Interrupt `limiting` for the block, and end it if `rt` exceeds its own budget there."""
        self._lift(rt)
        try:
            yield
        except QueryError:  # The evaluation continues after an error in a predicate.
            self._limit(rt)
            raise
        self._limit(rt)

    def _limit(self, rt: Runtime) -> None:
        """Hold back the steps of `rt` that the login lacks.

        It keeps no more than on the event loop, so work that cannot be interrupted never starts.
        """
        steps = min(self.steps_left, STEPS_ON_LOOP)
        self._held_steps = rt.steps_left - steps
        self._held_refill = rt.refill
        rt.steps_left = steps
        rt.checkpoint = max(0, steps)
        rt.refill = None
        rt.login = self

    def _lift(self, rt: Runtime) -> None:
        """Give `rt` its own budget again, less the steps that it has used since `_limit`."""
        self.steps_left = rt.steps_left
        rt.steps_left += self._held_steps
        rt.checkpoint = max(0, rt.steps_left)
        rt.refill = self._held_refill
        rt.login = None
        del self._held_refill  # It refers to the `Budget` that holds this object.

    def _charge(self, steps: int) -> None:
        if not self._is_suspended:
            self.steps_left -= steps
            if self.steps_left < 0:
                raise LoginOverBudget
