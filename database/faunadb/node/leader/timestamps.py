"""The timestamps that a leader issues during one term, and the ceiling that bounds them.

The safety rules are listed in `docs/internals/safety.md`.
"""

from faunadb.model.codec import RaiseCeiling
from faunadb.node.cluster.clock import (
    CEILING_AHEAD_US,
    ClusterClock,
    TimestampCounter,
    check_client_timestamp,
)


class LeaderTimestamps(TimestampCounter):
    """A counter whose timestamps are covered by a ceiling in the log. Times are in microseconds.

    `ceiling_us` is the highest timestamp or ceiling that the leader inherited. `last_us` is an
    upper bound on the timestamps that this leader and all earlier ones have issued.
    """

    def __init__(self, start_above: int, ceiling_us: int, cluster_clock: ClusterClock) -> None:
        super().__init__(start_above)
        self._ceiling_us = ceiling_us  # the highest ceiling inherited or proposed
        self._cluster_clock = cluster_clock
        self._gap = range(0)  # the unused timestamps that `issue_after_gap` has skipped

    @property
    def time_us(self) -> int:
        """The time used to check the age of request IDs. It is never below an issued timestamp.

        Idempotency records expire by transaction timestamp. A clock behind those timestamps would
        accept an ID whose record has expired, and would reject a new ID (safety rules 5 and 11).
        """
        return max(self._cluster_clock.now_us() or 0, self.last_us)

    def issue_after_gap(self, now_us: int | None, count: int) -> int:
        """Issue a timestamp, and leave the `count` timestamps before it for `take_from_gap`."""
        first = self.issue(now_us, count + 1)
        self._gap = range(first, self.last_us)
        return self.last_us

    def take_from_gap(self, count: int) -> int:
        """Issue `count` timestamps before the last one, and return the first, or 0 if too few fit.

        The transaction with the last timestamp must not be in the log yet (safety rule 8).
        """
        if self._gap.stop != self.last_us or len(self._gap) < max(1, count):
            return 0
        first = self._gap.start
        self._gap = self._gap[count:]
        return first

    def ceiling_for(self, ts: int) -> int:
        """Return the ceiling that a transaction at `ts` carries. The caller must propose it."""
        self._ceiling_us = max(self._ceiling_us, ts + CEILING_AHEAD_US)
        return self._ceiling_us

    def raise_ceiling_above(self, ts: int) -> RaiseCeiling | None:
        """Return the command to commit before `ts` is used, or None if there is no need.

        The caller must propose it (safety rule 9).
        """
        if ts >= self._ceiling_us:
            return RaiseCeiling(self.ceiling_for(ts))
        return None

    def accepts_client_timestamp(self, last_txn_ts: int) -> bool:
        """Validate `last_txn_ts`, the latest timestamp that a client claims to have seen.

        Return False if it cannot be validated because the cluster time is still unknown. The
        timestamp may be legitimate, and may even come from a newer leader. Raises `InvalidRequest`
        if it is too far in the future.
        """
        if last_txn_ts > self.last_us:
            now_us = self._cluster_clock.now_us()
            if now_us is None:
                return False
            check_client_timestamp(last_txn_ts, now_us)
        return True
