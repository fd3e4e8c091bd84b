"""A latency histogram with fixed buckets that also tracks the recent maximum.

Note: there is no locking. Only one thread may call `add`, and a reader on another thread can miss a
concurrent observation.
"""

from bisect import bisect_left
from collections import deque

RECENT_S = 300.0  # longer than any usual scrape interval
BUCKET_BOUNDS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)


class Histogram:
    """Observed durations. `counts` has one entry per bucket bound, plus one for larger values."""

    def __init__(self) -> None:
        self.counts = [0] * (len(BUCKET_BOUNDS_S) + 1)
        self.sum_s = 0.0
        self._max_s = 0.0

    def add(self, seconds: float) -> None:
        """Record one duration."""
        self.counts[bisect_left(BUCKET_BOUNDS_S, seconds)] += 1
        self.sum_s += seconds
        if seconds > self._max_s:  # noqa: PLR1730 - `max` is slower, and every request comes here
            self._max_s = seconds

    def take_max_s(self) -> float:
        """Return the maximum duration since the previous call, and reset it."""
        max_s = self._max_s
        self._max_s = 0.0
        return max_s


class RecentMaximum:
    """The largest value that was added within `RECENT_S` before the latest one."""

    def __init__(self) -> None:
        self._candidates: deque[tuple[float, float]] = deque()  # (time, value), values descending

    @property
    def value(self) -> float:
        """The maximum, or 0 if nothing has been added. Reading it does not reset it."""
        return self._candidates[0][1] if self._candidates else 0.0

    def add(self, now_s: float, value: float) -> None:
        """Record `value` at the monotonic time `now_s`."""
        candidates = self._candidates
        while candidates and candidates[-1][1] <= value:
            candidates.pop()
        candidates.append((now_s, value))
        while candidates[0][0] < now_s - RECENT_S:
            candidates.popleft()
