"""The speed of the machine, and a `faunadb workload` whose rate follows it.

    python -m soak.pace CALIBRATION_MS workload run --rate=N ...

The rate is N while the calibration loop takes CALIBRATION_MS, and half of that while it takes twice
as long. The load thus remains the same share of the capacity of a shared host, whose speed drifts.

Invariants: only the CPU time of the loop sets the pace. Neither busy cores nor slow responses lower
the load, so a database that becomes slower still falls behind.
"""

import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from random import Random
from statistics import mean
from unittest.mock import patch

from faunadb.cli.main import main as faunadb
from faunadb.cli.workload import generator

PERIOD_S = 0.5
RECENT = 20  # timings, whose mean is the present speed


def calibration_ms() -> float:
    """Return the CPU time of a fixed amount of work that allocates and hashes, as queries do."""
    began_s = time.thread_time()
    sorted({str(number): number / 2 for number in range(10_000)})
    return 1000 * (time.thread_time() - began_s)


def calibrate_until(is_done: Callable[[], bool]) -> float:
    """Return the mean of `calibration_ms`, which is sampled twice a second until `is_done`."""
    timings = [calibration_ms()]
    while not is_done():
        time.sleep(PERIOD_S)
        timings.append(calibration_ms())
    return mean(timings)


class Pace:
    """The machine's present speed, relative to one at which the loop takes `reference_ms`."""

    def __init__(self, reference_ms: float) -> None:
        self.factor = 1.0
        self._reference_ms = reference_ms
        self._timings = deque([reference_ms] * RECENT, RECENT)

    def record(self, timing_ms: float) -> None:
        self._timings.append(timing_ms)
        self.factor = self._reference_ms / mean(self._timings)

    def follow_machine(self) -> None:
        while True:
            time.sleep(PERIOD_S)
            self.record(calibration_ms())

    def random(self, seed: str) -> Random:
        """Return a replacement for the generator's `Random` that scales the rate of arrivals."""
        pace = self

        class Paced(Random):
            def expovariate(self, lambd: float = 1.0) -> float:
                return super().expovariate(lambd * pace.factor)

        return Paced(seed)


def program(reference_ms: float) -> tuple[str, ...]:
    """Return the command that takes the place of `faunadb`."""
    return sys.executable, "-P", "-m", "soak.pace", str(reference_ms)


def main() -> None:
    pace = Pace(float(sys.argv.pop(1)))
    threading.Thread(target=pace.follow_machine, daemon=True).start()
    with patch.object(generator, "Random", pace.random):
        faunadb()


if __name__ == "__main__":
    main()
