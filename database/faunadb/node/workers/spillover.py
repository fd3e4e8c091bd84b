"""The use of idle workers for ordinary reads, while the event loop has used up its core.

A read goes to a worker only if all of the following hold. Otherwise it runs on the event loop.

- The loop has recently used most of a core. It cannot do so on a crowded node, where a worker would
  only add the cost of the transfer.
- Other queries wait for the loop, and the read's shape costs several times as much as a transfer.
- A worker can start at once, without taking a core from a job that needs a worker.
"""

from faunadb.node.call import Call
from faunadb.node.overload.utilization import Utilization
from faunadb.node.requests import Fql
from faunadb.node.run_queue import RunQueue
from faunadb.node.workers.jobs import Workers
from faunadb.ports import Clock

SATURATED_MIN = 0.7  # of a core
READ_S_MIN = 0.0015


class Spillover:
    """Chooses the reads that spill over to workers. `reads_total` counts them."""

    def __init__(self, run_queue: RunQueue, workers: Workers, clock: Clock) -> None:
        self._run_queue = run_queue
        self._workers = workers
        self._utilization = Utilization(clock.monotonic_s, clock.working_s)
        self._reads: set[Call] = set()  # those in workers
        self.is_saturated = False
        self.reads_total = 0

    def measure(self) -> None:
        """Update `is_saturated` from the time since the previous call."""
        self.is_saturated = self._utilization.sample() >= SATURATED_MIN

    def has_room_for(self, read: Call) -> bool:
        """Return whether a read that has its turn on a saturated loop should go to a worker.

        The pool needs iterations of the loop to send a job and to receive a result. The time slice
        therefore ends with this read, or the workers would be idle for most of it.
        """
        queue = self._run_queue
        if queue.backlog.count <= 1 or not isinstance(read.query.kind, Fql):
            return False
        if queue.costs.shortest_s(read) < READ_S_MIN or queue.costs.expects_worker(read):
            return False
        has_room = self._workers.has_spare(len(self._reads))
        if has_room or self._reads:
            queue.pause()
        return has_room

    def add(self, read: Call) -> None:
        """Count a read that goes to a worker, until `discard`."""
        self._reads.add(read)
        self.reads_total += 1

    def discard(self, read: Call) -> None:
        self._reads.discard(read)
