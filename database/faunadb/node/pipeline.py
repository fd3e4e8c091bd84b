"""The order in which one iteration of the event loop runs the stages of its batch.

    receive    parse the input of every client connection that was readable
    evaluate   admit, route, evaluate and propose its queries (`Member.end_batch`)
    respond    encode the outcomes that are ready, and then send them
    replicate  write once to each peer, and hand the new entries to the WAL thread

The loop reads all sockets before the first stage. Code that runs for many requests in a row stays
in the processor's caches, and a batch of one request needs no further iteration.
"""

import asyncio
from collections import deque
from collections.abc import Callable

Work = Callable[[], None]


class Pipeline:
    """Queues work for a stage. Work that a stage adds for itself waits for its next run."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._is_scheduled = False
        self._inputs = deque[Work]()
        self._evaluations = deque[Work]()
        self._responses = deque[Work]()
        self._replications = deque[Work]()

    def receive(self, work: Work) -> None:
        """Queue the parsing of the input of client connections."""
        self._add(self._inputs, work)

    def evaluate(self, work: Work) -> None:
        """Queue the end of a member's batch."""
        self._add(self._evaluations, work)

    def respond(self, work: Work) -> None:
        """Queue the encoding or the sending of responses."""
        self._add(self._responses, work)

    def replicate(self, work: Work) -> None:
        """Queue a write to a peer or to the WAL thread."""
        self._add(self._replications, work)

    def send_output(self) -> None:
        """Run the last two stages now.

        The last one writes in reverse order, because Raft submits an entry before it sends it. The
        WAL thread then wakes when the loop is about to sleep and to release the interpreter lock.
        """
        if self._responses:
            self._run_stage(self._responses)
        if self._responses:  # An HTTP/2 connection writes all its responses together.
            self._run_stage(self._responses)
        while self._replications:
            self._replications.pop()()

    def _add(self, stage: deque[Work], work: Work) -> None:
        stage.append(work)
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._run)

    def _run(self) -> None:
        try:
            if self._responses:  # A commit that has just arrived is acknowledged first.
                self._run_stage(self._responses)
            if self._inputs:
                self._run_stage(self._inputs)
            if self._evaluations:  # A member has at most one.
                self._evaluations.popleft()()
            if self._responses or self._replications:
                self.send_output()
        finally:
            if self._inputs or self._evaluations or self._responses or self._replications:
                self._loop.call_soon(self._run)
            else:
                self._is_scheduled = False

    def _run_stage(self, stage: deque[Work]) -> None:
        """Run the queued work of client connections, whose failures must not stop the member."""
        count = len(stage)
        while count and stage:
            count -= 1
            try:
                stage.popleft()()
            except Exception as error:  # noqa: BLE001 - reported like that of any other callback
                self._loop.call_exception_handler({"message": "stage failed", "exception": error})
