"""The limit on the write rate that lets a member's snapshot or a compaction end.

A write can cost a transfer twice: as an entry, and when the cursor passes its pairs. Writes get a
third of the bytes that the transfer handles, so the cursor passes two bytes for each one written.
The transfer therefore ends before the writes exceed its initial size and three bursts.
"""

from collections.abc import Callable

from faunadb.disk.stream.progress import RateMeter
from faunadb.disk.stream.sender import SenderLimits

SHARE_DIVISOR = 3
RATE_WINDOW_S = 10.0
RESPONSIVE_S = 3.0  # writes do not wait for a receiver that has taken no block for this long


class WriteBrake:
    """A token bucket that a transfer fills, and that the writes drain and may overdraw.

    `written_bytes` returns the total that the state has stored.
    """

    def __init__(
        self, limits: SenderLimits, written_bytes: Callable[[], int], now_s: Callable[[], float]
    ) -> None:
        self._limits, self._written_bytes, self._now_s = limits, written_bytes, now_s
        self._written_bytes_max = written_bytes() + limits.burst_bytes
        self._counted_s, self._work_bytes = now_s(), 0
        self._work = RateMeter(RATE_WINDOW_S, self._counted_s)

    @property
    def permitted_bytes_s(self) -> float | None:
        """The write rate that is admitted, or None if the transfer is too slow or has stalled."""
        now_s = self._now_s()
        bytes_s = self._work.per_s(now_s) / SHARE_DIVISOR
        is_responsive = now_s - self._counted_s < RESPONSIVE_S
        return bytes_s if is_responsive and bytes_s >= self._limits.floor_bytes_s else None

    @property
    def is_engaged(self) -> bool:
        """Whether writes must wait."""
        is_drained = self._written_bytes() >= self._written_bytes_max
        return is_drained and self.permitted_bytes_s is not None

    def count(self, work_bytes: int) -> None:
        """Admit the writes' share of a block's entries and passed pairs."""
        written_bytes = self._written_bytes()
        credit_bytes = self._written_bytes_max - written_bytes
        if self.permitted_bytes_s is None:  # The writes of that time are not paid for later.
            credit_bytes = max(0, credit_bytes)
        credit_bytes += work_bytes // SHARE_DIVISOR
        self._written_bytes_max = written_bytes + min(credit_bytes, self._limits.burst_bytes)
        self._counted_s, self._work_bytes = self._now_s(), self._work_bytes + work_bytes
        self._work.record(self._counted_s, self._work_bytes)
