"""The retry budgets of a client, which keep its retries from multiplying an overload.

Only a retry that is refused again costs a token. Without a token, retries wait and do not fail.
Members also refuse requests during an election. After it, one token therefore admits every retry.

Each secret has its own budget, because a member may refuse one user and serve the rest.
"""

import math
import threading
from collections.abc import Callable
from functools import lru_cache

BUDGETS_MAX = 1024
TOKENS_MAX = 10.0
TOKENS_PER_S = 2.0
TOKENS_PER_SUCCESS = 0.1


class RetryBudget:
    """A token bucket that threads may share. `now` is the time of a monotonic clock in seconds."""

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


def budgets_by_secret() -> Callable[[int], RetryBudget]:
    """Return a function from the hash of a secret to its budget. It keeps the most recent ones."""
    return lru_cache(BUDGETS_MAX)(lambda _: RetryBudget())
