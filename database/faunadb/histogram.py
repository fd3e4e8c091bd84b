"""How long did something take that happens again and again? A histogram, and the longest of late.

Trap: no lock. One thread adds; who reads on another one may miss what is added in that moment.
"""

from bisect import bisect_left

BUCKET_BOUNDS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)


class Histogram:
    """`counts` has one number for each of `BUCKET_BOUNDS_S`, and one for what is longer."""

    def __init__(self) -> None:
        self.counts = [0] * (len(BUCKET_BOUNDS_S) + 1)
        self.sum_s = 0.0
        self._max_s = 0.0

    def add(self, seconds: float) -> None:
        self.counts[bisect_left(BUCKET_BOUNDS_S, seconds)] += 1
        self.sum_s += seconds
        self._max_s = max(self._max_s, seconds)

    def take_max_s(self) -> float:
        """Return the longest since the last call."""
        max_s, self._max_s = self._max_s, 0.0
        return max_s
