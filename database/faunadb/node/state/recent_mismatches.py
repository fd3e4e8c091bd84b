"""The latest transactions that did not fit this member's state when it applied them."""

from collections import deque

from faunadb.state_machine import Mismatch

MISMATCHES_KEPT_MAX = 16


class RecentMismatches:
    """The last `MISMATCHES_KEPT_MAX` mismatches, and their `total` since this process started."""

    def __init__(self) -> None:
        self.latest: deque[Mismatch] = deque(maxlen=MISMATCHES_KEPT_MAX)
        self.total = 0

    def add(self, mismatch: Mismatch) -> None:
        self.latest.append(mismatch)
        self.total += 1

    def since(self, total: int) -> list[Mismatch]:
        """Return those that are still kept of the mismatches after the first `total`."""
        return list(self.latest)[total - self.total :] if total < self.total else []
