"""The use of idle workers for ordinary reads, while the event loop has used up its core.

A read goes to a worker only if all of the following hold. Otherwise it runs on the event loop.

- The loop has recently used most of a core. It cannot do so on a crowded node, where a worker would
  only add the cost of the transfer.
- Other queries wait for the loop, and the read's shape costs several times as much as a transfer.
- A worker can start at once, without taking a core from a job that needs a worker.
"""

from collections.abc import Callable

from faunadb.node.call import Call
from faunadb.node.overload.utilization import Utilization
from faunadb.node.requests import Fql
from faunadb.node.run_queue import RunQueue
from faunadb.node.workers.jobs import Workers
from faunadb.ports import Clock

SATURATED_MIN = 0.7  # of a core
READ_S_MIN = 0.002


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

    def take_and_pause(self, read: Call, is_read_only: Callable[[Call], bool]) -> bool:
        """Return whether a read that has its turn goes to a worker. `release` must then follow.

        While any such read is in a worker, the run queue pauses after each read that qualifies. The
        pool needs iterations of the loop for its transfers, and would otherwise wait for a slice.
        """
        if not self._qualifies(read):
            return False
        if self._workers.has_spare(len(self._reads)) and is_read_only(read):
            self._reads.add(read)
            self.reads_total += 1
        if self._reads:
            self._run_queue.pause()
        return read in self._reads

    def release(self, read: Call) -> None:
        """Record that the job of a read has ended in any way. Other reads are ignored."""
        self._reads.discard(read)

    def _qualifies(self, read: Call) -> bool:
        costs = self._run_queue.costs
        return (
            self._run_queue.backlog.count > 1
            and costs.shortest_s(read) >= READ_S_MIN
            and isinstance(read.query.kind, Fql)
            and not costs.expects_worker(read)
        )
