"""The limit on the write rate that lets a member catch up, and a compaction end.

A write can cost a transfer twice: as an entry, and when the cursor passes its pairs. Writes get a
third of the bytes that the transfer handles, so the cursor passes two bytes for each one written.
The transfer therefore ends before the writes exceed its initial size and three bursts. A member
that catches up from the log gets the same share, so its lag shrinks at two thirds of its rate.
"""

from collections.abc import Callable, Mapping

from faunadb.disk.stream.progress import RateMeter
from faunadb.disk.stream.sender import SenderLimits
from faunadb.raft.entries import MemberId

COMPACTION = MemberId(0)  # stands for this member's compaction among the receivers
SHARE_DIVISOR = 3
RATE_WINDOW_S = 10.0
RESPONSIVE_S = 3.0  # writes do not wait for a receiver that has done no work for this long


class WriteBrake:
    """A token bucket that a receiver fills, and that the writes drain and may overdraw.

    `written_bytes` returns the total that the state has stored.
    """

    def __init__(
        self, limits: SenderLimits, written_bytes: Callable[[], int], now_s: Callable[[], float]
    ) -> None:
        self._limits = limits
        self._written_bytes = written_bytes
        self._now_s = now_s
        self._written_bytes_max = written_bytes() + limits.burst_bytes
        self._counted_s = now_s()
        self._work_bytes = 0
        self._work = RateMeter(RATE_WINDOW_S, self._counted_s)

    @property
    def permitted_bytes_s(self) -> float | None:
        """The write rate that is admitted, or None if the receiver is too slow or has stalled."""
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
        """Admit the writes' share of the entries and pairs that a receiver has handled."""
        written_bytes = self._written_bytes()
        credit_bytes = self._written_bytes_max - written_bytes
        if self.permitted_bytes_s is None:  # The writes of that time are not paid for later.
            credit_bytes = max(0, credit_bytes)
        credit_bytes += work_bytes // SHARE_DIVISOR
        self._written_bytes_max = written_bytes + min(credit_bytes, self._limits.burst_bytes)
        self._counted_s, self._work_bytes = self._now_s(), self._work_bytes + work_bytes
        self._work.record(self._counted_s, self._work_bytes)


class WriteBrakes:
    """A `WriteBrake` for each member that is catching up, and one for a `COMPACTION`."""

    def __init__(
        self, limits: SenderLimits, written_bytes: Callable[[], int], now_s: Callable[[], float]
    ) -> None:
        self._limits = limits
        self._written_bytes = written_bytes
        self._now_s = now_s
        self._brakes: dict[MemberId, WriteBrake] = {}

    @property
    def are_engaged(self) -> bool:
        """Whether writes must wait for any of the receivers."""
        return any(brake.is_engaged for brake in self._brakes.values())

    @property
    def permitted_bytes_s(self) -> dict[MemberId, float]:
        """The write rate that each receiver admits, unless it is too slow or has stalled."""
        rates = {receiver: brake.permitted_bytes_s for receiver, brake in self._brakes.items()}
        return {receiver: rate for receiver, rate in rates.items() if rate is not None}

    def count(self, receiver: MemberId, work_bytes: int) -> None:
        """Admit the writes' share of a receiver's work. Its first work starts its brake."""
        if work_bytes:
            if receiver not in self._brakes:
                self._brakes[receiver] = WriteBrake(self._limits, self._written_bytes, self._now_s)
            self._brakes[receiver].count(work_bytes)

    def release(self, receiver: MemberId) -> None:
        self._brakes.pop(receiver, None)

    def pace(self, work_bytes: Mapping[MemberId, int]) -> None:
        """Count the work of the members that writes must wait for, and release all others."""
        for member in self._brakes.keys() - {COMPACTION, *work_bytes}:
            self.release(member)
        for member, size_bytes in work_bytes.items():
            self.count(member, size_bytes)
