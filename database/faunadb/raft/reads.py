"""The queue of linearizable reads that wait for a read index (ReadIndex, dissertation 6.4).

The leader confirms its leadership with numbered rounds of heartbeats. A read is assigned to the
first round that is sent after the read arrived, and is completed when a quorum has responded to
that round or a later one.

Note: if a round were resent under the same number, a delayed response could confirm reads that
arrived after the response was sent (the failure reported in etcd issue 20418). Each number is
therefore used for only one broadcast. A response to an earlier process is ignored because of its
term. As a second safeguard, each process starts from a random number.
"""

from collections import deque

import msgspec

START_ROUND_MAX = 2**52  # Limited by the precision of a random float in [0, 1).


class QueuedRead(msgspec.Struct, frozen=True, gc=False):
    """A read that waits for a read index.

    - `token` is the token of its `ReadRequested`.
    - `queued_at` is the tick at which it arrived.
    """

    token: int
    queued_at: int


class ReadQueue:
    """Reads in arrival order, batched by the round that will confirm them."""

    def __init__(self) -> None:
        self.round = 0  # The number of the latest round.
        self.waiting: list[QueuedRead] = []  # Reads that are not assigned to a round yet.
        self._batches: deque[tuple[int, list[QueuedRead]]] = deque()

    def randomize_round(self, random: float) -> None:
        """Choose a random starting round number. `random` is in [0, 1)."""
        assert not self.running, "a read round is already in flight"
        self.round = int(random * START_ROUND_MAX)

    def add(self, read: QueuedRead) -> None:
        self.waiting.append(read)

    def begin(self, *, cover: bool = True) -> int:
        """Start a new round and return its number. The caller must send its messages now.

        The waiting reads are assigned to the round unless `cover` is False.
        """
        self.round += 1
        if cover and self.waiting:
            self._batches.append((self.round, self.waiting))
            self.waiting = []
        return self.round

    @property
    def running(self) -> bool:
        """True if any reads are assigned to an unconfirmed round."""
        return bool(self._batches)

    def confirm(self, round_: int) -> list[QueuedRead]:
        """Remove and return the reads that a response to `round_` confirms."""
        served: list[QueuedRead] = []
        if round_ > self.round:
            return served  # This process never started that round.
        while self._batches and self._batches[0][0] <= round_:
            served.extend(self._batches.popleft()[1])
        return served

    def drop(self) -> list[QueuedRead]:
        """Remove and return all reads."""
        dropped = self.confirm(self.round) + self.waiting
        self.waiting = []
        return dropped

    def expire(self, queued_before: int) -> list[QueuedRead]:
        """Remove and return the reads that arrived before the tick `queued_before`."""
        expired: list[QueuedRead] = []
        for batch in [*(batch for _, batch in self._batches), self.waiting]:
            late_count = sum(1 for read in batch if read.queued_at < queued_before)
            expired.extend(batch[:late_count])
            del batch[:late_count]
            if batch:
                break
        while self._batches and not self._batches[0][1]:
            self._batches.popleft()
        return expired
