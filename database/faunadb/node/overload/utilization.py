"""The utilization of the event loop, which is the share of time in which it has work.

The loop also counts as busy while it waits for a CPU. A utilization near 1 therefore means that it
is saturated, whether the limit is one core, a CPU quota or a crowded node.
"""

from collections.abc import Callable


class Utilization:
    """A meter. `now_s` is a monotonic clock, and `busy_s` advances while the loop is busy."""

    def __init__(self, now_s: Callable[[], float], busy_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._busy_s = busy_s
        self._sampled_s = now_s()
        self._sampled_busy_s = busy_s()
        self.busy_s_total = 0.0  # up to the last sample

    def sample(self) -> float:
        """Return the utilization since the previous sample, from 0 to 1."""
        now_s = self._now_s()
        busy_s = self._busy_s()
        elapsed_s = now_s - self._sampled_s
        added_s = min(max(0.0, busy_s - self._sampled_busy_s), elapsed_s)
        self._sampled_s = now_s
        self._sampled_busy_s = busy_s
        self.busy_s_total += added_s
        return added_s / elapsed_s if elapsed_s else 0.0
