"""The clock that ends the turns of evaluations, so that they pause at random points.

Note: it advances only with reads of the store. How often an evaluation looks at the clock also
depends on caches that outlive a run, so a jump at any other time would not be repeatable.
"""

from faunadb.node.overload.pauses import SLICE_S
from faunadb_sim.disk import SimDisk
from faunadb_sim.options import Options
from faunadb_sim.scheduler import Scheduler


class TurnClock:
    """A clock that jumps beyond any turn after a random share of the reads of `disk`."""

    def __init__(self, disk: SimDisk, scheduler: Scheduler, options: Options) -> None:
        self._disk = disk
        self._scheduler = scheduler
        self._probability = options.turn_ends
        self._reads_count = disk.reads_count
        self._now_s = 0.0

    def now_s(self) -> float:
        if self._probability and self._reads_count != self._disk.reads_count:
            self._reads_count = self._disk.reads_count
            self._now_s += SLICE_S * self._scheduler.occurs(self._probability)
        return self._now_s
