"""The pacing of test clients, which would otherwise use all the CPU time that a machine has."""

import math
import time

FULL_SPEED_S = 3.0  # after the test has last needed the clients, which covers a fault's injection
PAUSE_S = 0.1


class Pacing:
    """Clients run at full speed while the test waits for their writes or injects a fault.

    With `is_paced`, each pauses between its requests at other times, such as while the test waits
    for the operator. Without it, they never pause.
    """

    def __init__(self, *, is_paced: bool) -> None:
        self._full_speed_until_s = -math.inf if is_paced else math.inf

    def hurry(self) -> None:
        """Let the clients run at full speed for the next `FULL_SPEED_S`."""
        self._full_speed_until_s = max(self._full_speed_until_s, time.monotonic() + FULL_SPEED_S)

    def pause(self) -> None:
        """Wait before a client's next request, unless the clients run at full speed."""
        if time.monotonic() > self._full_speed_until_s:
            time.sleep(PAUSE_S)
