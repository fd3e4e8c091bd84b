"""Bounded-staleness reads, which reuse an earlier read point instead of asking the leader.

A read point covers every write that was acknowledged before it was requested. Its age therefore
counts from the request, on this member's monotonic clock, and the proof needs no synchronized
clocks (safety rule 8 in `docs/internals/safety.md`). While clients use this mode, the member renews
its read point in the background, so the leader's cost does not depend on the number of reads.
"""

import math

import msgspec

from faunadb.node.requests import Query

RENEW_INTERVAL_MIN_S = 0.05
RENEW_FOR_S = 60.0  # renewal ends this long after the last read, so that an idle log stays idle


class _Proof(msgspec.Struct, frozen=True):
    """A confirmed read point, and the time at which this member requested it."""

    requested_s: float
    ts: int
    index: int


class StaleReads:
    """The newest read point that this member's state covers. Times are monotonic seconds.

    `served_total` counts the reads that needed no read point of their own.
    """

    def __init__(self) -> None:
        self.served_total = 0
        self.is_renewing = False
        self._covered = _Proof(-math.inf, 0, 0)
        self._awaited: _Proof | None = None  # a newer one, whose index is not readable yet
        self._last_request_s = -math.inf
        self._bound_s = math.inf  # the smallest bound that a client has used recently
        self._bound_used_s = -math.inf

    def requested(self, now_s: float) -> None:
        """Record that a read point was requested, for any kind of read."""
        self._last_request_s = now_s

    def confirmed(self, requested_s: float, ts: int, index: int, readable: int) -> None:
        """Record a read point whose timestamp was issued. Reads see the log up to `readable`."""
        self._advance(readable)
        # The awaited point is not replaced, or a member that always lags would never reach one.
        if self._awaited is None and requested_s > self._covered.requested_s:
            self._awaited = _Proof(requested_s, ts, index)

    def timestamp(self, query: Query, now_s: float, readable: int, last_ts: int) -> int | None:
        """Return the timestamp at which to read locally, or None if the leader must be asked.

        `last_ts` is the last transaction up to the index `readable`, or a standby's read timestamp.
        """
        bound_s = query.max_staleness_ms / 1000
        if bound_s <= self._bound_s:
            self._bound_s = bound_s
            self._bound_used_s = now_s
            self.is_renewing = True
        self._advance(readable)
        proof = self._covered
        slack_s = bound_s - (now_s - proof.requested_s)
        if slack_s < 0 or query.last_txn_ts > max(proof.ts, last_ts):
            return None
        self.served_total += 1
        # Every timestamp from `last_ts` to the proof's shows the same writes. The oldest one within
        # the bound is used because the client sends it back as `last_txn_ts`. A newer one would
        # force the next replica to ask the leader.
        return max(last_ts, query.last_txn_ts, proof.ts - int(slack_s * 1_000_000))

    def is_renewal_due(self, now_s: float) -> bool:
        """Return whether to request a read point although no read is waiting for one."""
        if now_s - self._bound_used_s > RENEW_FOR_S:
            self._bound_s = math.inf
            self.is_renewing = False
            return False
        return now_s - self._last_request_s >= max(self._bound_s / 4, RENEW_INTERVAL_MIN_S)

    def _advance(self, readable: int) -> None:
        if self._awaited is not None and self._awaited.index <= readable:
            self._covered = self._awaited
            self._awaited = None
