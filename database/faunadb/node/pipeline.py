"""The order in which one iteration of the event loop runs the stages of its batch.

    receive    parse the input of every client connection that was readable
    process    admit, route, evaluate and propose its queries (`Member.flush_batch`)
    respond    encode the outcomes that are ready, and then send them
    replicate  write once to each peer, and hand the new entries to the WAL thread

The loop reads all sockets before the first stage. Code that runs for many requests in a row stays
in the processor's caches, and a batch of one request needs no further iteration.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial

Work = Callable[[], None]


class Pipeline:
    """Queues work for a stage. Work that a stage adds for itself waits for its next run."""

    def __init__(self) -> None:
        self._loop, self._is_scheduled = asyncio.get_running_loop(), False
        self._inputs, self._flushes = deque[Work](), deque[Work]()
        self._responses, self._writes = deque[Work](), deque[Work]()
        self.receive = partial(self._add, self._inputs)
        self.process = partial(self._add, self._flushes)
        self.respond = partial(self._add, self._responses)
        self.replicate = partial(self._add, self._writes)
        self.on_write_error: Callable[[Exception], None] = _raise

    def finish(self) -> None:
        """Run the last two stages now.

        The writes are made in reverse order, because Raft submits an entry before it sends it. The
        WAL thread then wakes when the loop is about to sleep and to release the interpreter lock.
        """
        if self._responses:
            _run_stage(self._responses)
            _run_stage(self._responses)  # An HTTP/2 connection writes all its responses together.
        try:
            while self._writes:
                self._writes.pop()()
        except Exception as error:  # noqa: BLE001 - the member treats it as fatal
            self.on_write_error(error)

    def _add(self, stage: deque[Work], work: Work) -> None:
        stage.append(work)
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._run)

    def _run(self) -> None:
        try:
            # A commit that has just arrived is acknowledged before any new work.
            for stage in filter(None, (self._responses, self._inputs, self._flushes)):
                _run_stage(stage)
            self.finish()
        finally:
            if self._inputs or self._flushes or self._responses or self._writes:
                self._loop.call_soon(self._run)
            else:
                self._is_scheduled = False


def _raise(error: Exception) -> None:
    raise error


def _run_stage(stage: deque[Work]) -> None:
    count = len(stage)
    while count and stage:
        count -= 1
        stage.popleft()()
