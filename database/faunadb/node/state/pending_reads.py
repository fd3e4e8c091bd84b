"""Reads that wait until this member has applied the log up to their read point.

A read point is a timestamp and a log index issued by the leader. A member whose state is behind
that index must delay the read, or it would miss committed writes (safety rule 8 in
`docs/internals/safety.md`).
"""

from collections.abc import Iterable
from typing import Generic, Protocol, TypeVar


class _HasDeadline(Protocol):
    deadline_s: float  # on the monotonic clock


R = TypeVar("R", bound=_HasDeadline)


class PendingReads(Generic[R]):
    """The delayed reads of one member, in order of arrival."""

    def __init__(self) -> None:
        self._reads: list[tuple[int, R]] = []

    def __len__(self) -> int:
        return len(self._reads)

    def add(self, index: int, reads: Iterable[R]) -> None:
        """Delay reads until `index` is applied."""
        self._reads += [(index, read) for read in reads]

    def take_ready(self, applied: int) -> list[R]:
        """Remove and return the reads whose index is at most `applied`."""
        ready = [read for index, read in self._reads if index <= applied]
        if ready:
            self._reads = [waiting for waiting in self._reads if waiting[0] > applied]
        return ready

    def drop_expired(self, now_s: float) -> None:
        """Discard the reads that are past their deadline. The router responds to them."""
        self._reads = [waiting for waiting in self._reads if waiting[1].deadline_s > now_s]
