"""Reads that wait until this member has applied the log up to their read point.

A read point is a timestamp and a log index issued by the leader. A member whose state is behind
that index must delay the read, or it would miss committed writes (safety rule 8 in
`docs/internals/safety.md`).
"""

from collections.abc import Callable

import msgspec

Resume = Callable[[], None]


class _PendingRead(msgspec.Struct):
    index: int
    deadline_s: float
    resume: Resume


class PendingReads:
    """The delayed reads of one member, in order of arrival. Deadlines are monotonic seconds."""

    def __init__(self) -> None:
        self._reads: list[_PendingRead] = []

    def __len__(self) -> int:
        return len(self._reads)

    def add(self, index: int, deadline_s: float, resume: Resume) -> None:
        """Delay a read until `index` is applied. Calling `resume` evaluates the read."""
        self._reads.append(_PendingRead(index, deadline_s, resume))

    def take_ready(self, applied: int) -> list[Resume]:
        """Remove and return the reads whose index is at most `applied`."""
        ready = [read.resume for read in self._reads if read.index <= applied]
        if ready:
            self._reads = [read for read in self._reads if read.index > applied]
        return ready

    def drop_expired(self, now_s: float) -> None:
        """Discard reads that are past their deadline, so that a stalled log cannot pile them up.

        The router sends the timeout error to the client.
        """
        self._reads = [read for read in self._reads if read.deadline_s > now_s]
