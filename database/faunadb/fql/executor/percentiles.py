"""Percentiles of numbers that arrive in parts, without one long sort of all of them."""

import math
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import chain, filterfalse

from faunadb.fql.runtime.state import Runtime

RUN_VALUES = 2048  # Sorting this many takes less than a millisecond.
_SHORT_RUN_VALUES = 32


class Sample:
    """Doubles in sorted runs, which take 8 bytes each. NaN is the greatest, and is only counted."""

    __slots__ = ("_nan_count", "_runs", "unsorted")

    def __init__(self) -> None:
        self.unsorted = array("d")
        self._runs: list[Sequence[float]] = []
        self._nan_count = 0

    def add_run(self, run: array[float], nan_count: int) -> None:
        """Add sorted numbers, and that many NaNs."""
        self._nan_count += nan_count
        if len(run) > _SHORT_RUN_VALUES:
            self._runs.append(run)
        else:
            self.unsorted += run
            if len(self.unsorted) >= RUN_VALUES:
                self.end_run()

    def end_run(self) -> None:
        """Sort the numbers that have been appended to `unsorted`."""
        run = array("d", sorted(filterfalse(math.isnan, self.unsorted)))
        self._nan_count += len(self.unsorted) - len(run)
        self._runs.append(run)
        self.unsorted = array("d")

    def percentile(self, rt: Runtime, fraction: float) -> float | None:
        """Interpolate linearly between the two nearest numbers. Return None if there is none."""
        rt.charge(len(self.unsorted) >> 2)
        self.end_run()
        ordered = sum(map(len, self._runs))
        if not (count := ordered + self._nan_count):
            return None
        position = (count - 1) * fraction
        rank = int(position)
        if math.ceil(position) >= ordered:
            return math.nan
        low = self._at(rt, rank)
        if position == rank or (high := self._at(rt, rank + 1)) == low:
            return low
        share = position - rank
        if math.isinf(high - low):
            return low * (1 - share) + high * share
        return low + (high - low) * share

    def _at(self, rt: Runtime, rank: int) -> float:
        """Return the number at `rank`, by narrowing a window on each run around a pivot."""
        windows = [(run, 0, len(run)) for run in self._runs if run]
        while len(windows) > 1 and sum(end - start for _, start, end in windows) > RUN_VALUES:
            rt.charge(4 * len(windows))
            middles = sorted(run[(start + end) // 2] for run, start, end in windows)
            pivot = middles[len(middles) // 2]
            below = [
                (run, start, bisect_left(run, pivot, start, end)) for run, start, end in windows
            ]
            if rank < sum(end - start for _, start, end in below):
                windows = below
            else:
                above = [
                    (run, bisect_right(run, pivot, start, end), end) for run, start, end in windows
                ]
                rank -= sum(new[1] - old[1] for new, old in zip(above, windows, strict=True))
                if rank < 0:
                    return pivot
                windows = above
            windows = [window for window in windows if window[1] < window[2]]
        if len(windows) == 1:
            ((run, start, _),) = windows
            return run[start + rank]
        rest = list(chain.from_iterable(run[start:end] for run, start, end in windows))
        rt.charge(len(rest) >> 2)
        return sorted(rest)[rank]
