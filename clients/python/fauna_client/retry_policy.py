"""The retry policy of the Python client and of the commands of `faunadb`. It performs no I/O.

    not sent       try the next endpoint
    no response    try the next endpoint; the request may have been applied
    502-504        back off, and try the next endpoint; the request may have been applied
    429            try the next endpoint within the `RetryBudget`; this attempt did nothing
    409            back off, and try the same endpoint; this attempt did nothing

After all endpoints have failed, a request pauses for a backoff or for `Retry-After`, with jitter.
The caller orders the endpoints and sets the deadline. It must also make the request safe to repeat,
for example with a request ID.

Note: `make references` copies this module from `fauna_client` to `faunadb.cli`, so that neither
wheel requires the other. It must therefore import only the standard library.
"""

import math
import threading
from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache

NOT_SENT, NO_RESPONSE = 0, 1000  # in place of an HTTP status, which has three digits
UNKNOWN_OUTCOME_STATUSES = frozenset({502, 503, 504, NO_RESPONSE})
RETRIED_STATUSES = frozenset({NOT_SENT, 409, 429, *UNKNOWN_OUTCOME_STATUSES})
# These error codes rule out a retry, whatever their status.
FINAL_CODES = frozenset({"query_cancelled", "response_not_stored", "too_many_wrong_passwords"})
RETRY_WINDOW_S = 100.0  # The cluster deduplicates request IDs for 120 s.
BACKOFF_S = 0.02
BACKOFF_MAX_S = 1.0
BUDGET_JITTER_S = 0.25
BUDGETS_MAX = 1024
TOKENS_MAX = 10.0
TOKENS_PER_S = 2.0
TOKENS_PER_SUCCESS = 0.1


class RetryBudget:
    """A token bucket that keeps retries from multiplying an overload. Threads may share it.

    Only a retry that is refused again costs a token. Without a token, retries wait and do not fail.
    Members also refuse requests during an election. After it, one token therefore admits every
    retry. `now` is the time of a monotonic clock in seconds.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tokens = TOKENS_MAX
        self._updated_at = -math.inf

    def delay_s(self, now: float) -> float:
        """Return the time until there is a token, or 0 if there is one."""
        return max(0.0, 1 - self._add(0, now)) / TOKENS_PER_S

    def record_success(self, now: float) -> None:
        self._add(TOKENS_PER_SUCCESS, now)

    def record_refused_retry(self, now: float) -> None:
        self._add(-1, now)

    def _add(self, tokens: float, now: float) -> float:
        with self._lock:
            refilled = min(TOKENS_MAX, self._tokens + (now - self._updated_at) * TOKENS_PER_S)
            self._tokens = max(0.0, refilled + tokens)
            self._updated_at = now
            return self._tokens


class Attempts:
    """The failed attempts of one request.

    Before each attempt, wait until `pause_s` returns 0, and choose an endpoint that is not in
    `tried`. `now` is a monotonic clock in seconds, and `jitter` returns a number from 0 to 1.
    """

    def __init__(
        self, budget: RetryBudget, now: Callable[[], float], jitter: Callable[[], float]
    ) -> None:
        self.tried: set[str] = set()  # the endpoints that have failed in this round
        self.maybe_applied = False  # the outcome of an attempt is unknown
        self._budget = budget
        self._now = now
        self._jitter = jitter
        self._was_refused = False
        self._must_back_off = False
        self._backoff_s = BACKOFF_S
        self._retry_after_s = 0.0  # the longest that a member has requested in this round

    def record_success(self) -> None:
        self._budget.record_success(self._now())

    def record_failure(self, endpoint: str, status: int, retry_after_s: float = 0.0) -> None:
        """Record a failure that will be retried. A status outside the table counts like 409."""
        self.maybe_applied |= status in UNKNOWN_OUTCOME_STATUSES
        self._must_back_off = status not in (NOT_SENT, NO_RESPONSE, 429)
        self._retry_after_s = max(self._retry_after_s, retry_after_s)
        if status in (NOT_SENT, 429, *UNKNOWN_OUTCOME_STATUSES):
            self.tried.add(endpoint)
        else:
            self.tried.clear()
        if status == 429:
            if self._was_refused:
                self._budget.record_refused_retry(self._now())
            self._was_refused = True

    def pause_s(self, endpoints: Iterable[str]) -> float:
        """Return the seconds to wait before the next call, or 0 if an attempt may be sent.

        An attempt that could resolve an unknown outcome does not wait for the budget.
        """
        must_back_off, self._must_back_off = self._must_back_off, False
        if self.tried.issuperset(endpoints):
            return self._end_round(self._jitter())
        if must_back_off:
            return max(self._back_off(self._jitter()), BACKOFF_S)
        if self._was_refused and not self.maybe_applied:
            delay_s = self._budget.delay_s(self._now())
            return delay_s and delay_s + BUDGET_JITTER_S * self._jitter()
        return 0.0

    def _end_round(self, jitter: float) -> float:
        retry_after_s, self._retry_after_s = self._retry_after_s, 0.0
        self.tried.clear()
        return max(self._back_off(jitter), retry_after_s * (1 + jitter / 2))

    def _back_off(self, jitter: float) -> float:
        seconds = self._backoff_s * (0.5 + jitter)
        self._backoff_s = min(BACKOFF_MAX_S, self._backoff_s * 2)
        return seconds


def budgets_by_secret() -> Callable[[int], RetryBudget]:
    """Return a function from the hash of a secret to its budget. It keeps the most recent ones.

    Each secret has its own budget, because a member may refuse one user and serve the rest.
    """
    return lru_cache(BUDGETS_MAX)(lambda _: RetryBudget())


def read_retry_after_s(headers: Mapping[str, str]) -> float:
    """Return the delay that a response requests, or 0 if it has none in seconds."""
    text = headers.get("retry-after", "")
    return float(text) if text.isdecimal() else 0.0
