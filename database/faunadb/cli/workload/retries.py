"""The pacing of the workloads' retries, which is that of the Python and TypeScript clients.

The database does not depend on `fauna_client`, so a test checks that both send at the same times.
"""

import math
from collections.abc import Callable, Iterator

BACKOFF_S = 0.02
BACKOFF_MAX_S = 1.0
BUDGET_JITTER_S = 0.25
TOKENS_MAX = 10.0
TOKENS_PER_S = 2.0
TOKENS_PER_SUCCESS = 0.1


class RetryBudget:
    """The token bucket of one secret. A retry that is refused again costs a token."""

    def __init__(self) -> None:
        self._tokens = TOKENS_MAX
        self._updated_s = -math.inf

    def delay_s(self, now_s: float, jitter: float) -> float:
        """Return a time after which there is a token, or 0 if there is one."""
        self.add(0, now_s)
        missing = 1 - self._tokens
        return missing / TOKENS_PER_S + BUDGET_JITTER_S * jitter if missing > 0 else 0.0

    def add(self, tokens: float, now_s: float) -> None:
        refilled = min(TOKENS_MAX, self._tokens + (now_s - self._updated_s) * TOKENS_PER_S)
        self._tokens = max(0.0, refilled + tokens)
        self._updated_s = now_s


class Attempts:
    """The failed attempts of one request. `jitter` returns a random number from 0 to 1."""

    def __init__(
        self, budget: RetryBudget, now_s: Callable[[], float], jitter: Callable[[], float]
    ) -> None:
        self.tried: set[str] = set()  # the endpoints that have failed in this round
        self.maybe_applied = False
        self._budget = budget
        self._now_s = now_s
        self._jitter = jitter
        self._was_refused = False
        self._retry_after_s = 0.0  # the longest that a member has requested in this round
        self._backoff_s = BACKOFF_S

    def add(self, endpoint: str, status: int, retry_after_s: float) -> None:
        self.tried.add(endpoint)
        self.maybe_applied |= status >= 500
        self._retry_after_s = max(self._retry_after_s, retry_after_s)
        if status == 429:
            if self._was_refused:
                self._budget.add(-1, self._now_s())
            self._was_refused = True

    def pauses(self, status: int, endpoints_count: int) -> Iterator[float]:
        """Yield at least one pause in seconds, after an attempt that has ended with `status`."""
        yield self._back_off() if status in (409, 502, 503, 504) else 0.0
        if status == 409:  # The endpoint is not at fault.
            self.tried.clear()
        if len(self.tried) >= endpoints_count:
            yield max(self._back_off(), self._retry_after_s * (1 + self._jitter() / 2))
            self.tried.clear()
            self._retry_after_s = 0.0
        if self._was_refused and not self.maybe_applied:
            while delay_s := self._budget.delay_s(self._now_s(), self._jitter()):
                yield delay_s

    def _back_off(self) -> float:
        seconds = self._backoff_s * (0.5 + self._jitter())
        self._backoff_s = min(2 * self._backoff_s, BACKOFF_MAX_S)
        return seconds
