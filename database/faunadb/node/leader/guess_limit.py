"""The limit that keeps the guessing of passwords from becoming faster with more members.

The cost of hashing is the only limit for an attacker who guesses on many connections. The leader
therefore accepts the hashes of other members only while a database has few wrong passwords. Beyond
that rate it hashes every password itself, as a single member does. See safety rule 44 in
`docs/internals/safety.md`.

Invariants: the decision about a hash does not depend on its outcome. Otherwise a right password
would overtake the wrong ones, and an attacker would not need to wait for those.
"""

from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.requests import Query

FAILURES_PER_SECOND = 5  # fewer than a member with a CPU limit of 250m hashes by itself
BURST_S = 2.0  # The failures of this long a time may arrive at once.


class GuessLimit:
    """A leaky bucket of wrong passwords for each database. Times are monotonic.

    With a `failures_per_second` of 0, no hash of another member is accepted.
    """

    def __init__(self) -> None:
        self.failures_per_second = FAILURES_PER_SECOND
        self._empty_at_s: dict[int | None, float] = {}

    def screen(self, write: Call, now_s: float) -> None:
        """Discard or count the supplied hash of a write that is about to be evaluated."""
        assert write.hashed is not None
        level_s = self._empty_at_s.get(write.query.tenant.database, now_s) - now_s
        if level_s >= BURST_S or not self.failures_per_second:
            write.hashed = None
        elif not write.hashed.matched:
            self._add_failure(write.query, now_s)

    def count(self, query: Query, response: QueryResponse, now_s: float) -> None:
        """Count the wrong passwords that a worker of the leader has found."""
        for check in response.password_checks:
            if not check.matched and self.failures_per_second:
                self._add_failure(query, now_s)

    def forget_old(self, now_s: float) -> None:
        """Drop the buckets that are empty."""
        self._empty_at_s = {key: at_s for key, at_s in self._empty_at_s.items() if at_s > now_s}

    def _add_failure(self, query: Query, now_s: float) -> None:
        database = query.tenant.database
        from_s = max(now_s, self._empty_at_s.get(database, now_s))
        self._empty_at_s[database] = min(from_s + 1 / self.failures_per_second, now_s + 2 * BURST_S)
