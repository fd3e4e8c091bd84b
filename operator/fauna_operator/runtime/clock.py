"""A wall clock that ignores short forward jumps.

The operator deletes backups and quarantined volumes when they reach a certain age. If it read the
wall clock directly, a clock that is wrong for a few seconds would delete them early.
"""

import logging
import time
from collections.abc import Callable

log = logging.getLogger(__name__)

STEP_MAX_S = 10.0  # a smaller step forward is an ordinary correction
HOLD_S = 600.0  # a larger one is followed after it has lasted this long


class SteadyClock:
    """Unix time that advances at the monotonic rate until a forward jump has lasted `HOLD_S`.

    Note: the clock trusts the wall clock when it is created, and follows steps back at once.
    """

    def __init__(
        self,
        wall: Callable[[], float] = time.time,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._wall = wall
        self._monotonic = monotonic
        self._offset_s = wall() - monotonic()
        self._jump: tuple[float, float] | None = None  # its offset, and the monotonic time it began

    def __call__(self) -> float:
        """Return Unix time in seconds."""
        monotonic = self._monotonic()
        offset_s = self._wall() - monotonic
        if offset_s > self._offset_s + STEP_MAX_S:
            if self._jump is None or abs(offset_s - self._jump[0]) > STEP_MAX_S:
                self._jump = offset_s, monotonic
                log.warning(
                    "the wall clock jumped %.0f s forward; the operator follows it in %.0f s "
                    "unless it is corrected",
                    offset_s - self._offset_s,
                    HOLD_S,
                )
            if monotonic - self._jump[1] < HOLD_S:
                return monotonic + self._offset_s
        self._offset_s = offset_s
        self._jump = None
        return monotonic + offset_s
