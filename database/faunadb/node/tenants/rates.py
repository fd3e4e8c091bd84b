"""The request rate limits of databases, which hold for the cluster as a whole.

Each member keeps a token bucket for each limited database, in the form of the generic cell rate
algorithm: the time at which the bucket will be full again. Members report what they have used to
each other, and charge the reports to their own buckets. A burst can therefore get through on
several members at once, but it is paid back afterwards.

The more of the rate a caller and its group have used recently, the more they must leave in the
bucket, up to half of it. The busiest callers are therefore refused first. Keys with a server role
leave nothing.
"""

from collections.abc import Iterable
from math import sqrt

from faunadb.node.tenants.tenant import TenantPath, group_of

BURST_S = 1.0  # a bucket holds this much of its rate
DEBT_S_MAX = 60.0
_ROUNDING_S = 1e-6
Usage = tuple[tuple[int, float], ...]  # (database, seconds of its rate)


class RateLimiter:
    """The token buckets of one member. Times are in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._full_s: dict[int, float] = {}
        self._unreported_s: dict[int, float] = {}
        self._recent: dict[TenantPath, int] = {}  # admitted requests, halved every second
        self._second = 0

    def admit(
        self, rates: Iterable[tuple[int, int]], now_s: float, path: TenantPath = ()
    ) -> tuple[int, float] | None:
        """Charge one request to all (database, rate) pairs, or to none if one is used up.

        Return None if it was charged, and otherwise the exceeded rate and the seconds to wait.
        """
        if (age := int(now_s) - self._second) > 0:
            self._recent = {key: n >> age for key, n in self._recent.items() if n >> age}
            self._second += age
        parties = (path[:-1], path) if group_of(path) else ()
        for database, rate in rates:
            kept = sum([sqrt(min(1, self._recent.get(key, 0) / (2 * rate))) for key in parties]) / 4
            wait_s = self._full_s.get(database, now_s) - now_s - (BURST_S - 1 / rate) * (1 - kept)
            if wait_s > _ROUNDING_S:
                return rate, wait_s
        for database, rate in rates:
            self._charge(database, 1 / rate, now_s)
            self._unreported_s[database] = self._unreported_s.get(database, 0.0) + 1 / rate
        for key in parties:
            self._recent[key] = self._recent.get(key, 0) + 1
        return None

    def take_usage(self, now_s: float) -> Usage:
        """Return the usage since the last call, and forget the buckets that are full."""
        self._full_s = {key: full_s for key, full_s in self._full_s.items() if full_s > now_s}
        usage = self._unreported_s
        self._unreported_s = {}
        return tuple(usage.items())

    def add_usage(self, usage: Usage, now_s: float) -> None:
        """Charge the usage that another member has reported."""
        for database, seconds in usage:
            self._charge(database, seconds, now_s)

    def _charge(self, database: int, seconds: float, now_s: float) -> None:
        full_s = max(self._full_s.get(database, now_s), now_s) + seconds
        self._full_s[database] = min(full_s, now_s + DEBT_S_MAX)
