"""An in-memory cache of the keys that recent transactions wrote, for event feeds.

A client that polls a feed needs the changes since its last poll. Without this cache, each poll
would scan the whole history of the collection. The cache starts recording at the first request, and
stops after `IDLE_TRANSACTIONS_MAX` transactions without one.

Note: the cache does not cover transactions from before it started or that it has evicted. `changes`
then returns None, and the caller must scan the history.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Collection
from itertools import islice
from operator import itemgetter

from faunadb.store.history.changes import (
    ORDINAL_MAX,
    Change,
    EventPosition,
    KeyRange,
    assign_ordinals,
)

KEYS_MAX = 100_000  # About 12 MB.
KEY_BYTES = 80  # The average key length that this estimate allows for.
BATCH_KEYS_MAX = 100  # Keys per call, rounded up to whole transactions. Feed pages are small.
IDLE_TRANSACTIONS_MAX = 100_000  # Transactions without a request before the cache is dropped.


def _weight(keys: list[bytes]) -> int:
    """Count the keys of a transaction. Long keys count more, and so does a transaction without."""
    return max(1, len(keys), sum(map(len, keys)) // KEY_BYTES)


class ChangeCache:
    """The written keys of every transaction after `_since`, oldest first."""

    def __init__(self, keys_max: int = KEYS_MAX) -> None:
        self._keys_max = keys_max
        self._written: deque[tuple[int, list[bytes]]] = deque()
        self._key_count = self._idle_transactions = 0
        self._since: int | None = None

    @property
    def is_active(self) -> bool:
        """Whether transactions are being recorded."""
        return self._since is not None

    def applied(self, ts: int, writes: Collection[tuple[bytes, bytes]]) -> None:
        """Record the transaction at `ts` microseconds, if the cache is active."""
        if self._since is None:
            return
        self._idle_transactions += 1
        if self._idle_transactions > IDLE_TRANSACTIONS_MAX:
            self.forget()
            return
        if len(writes) > self._keys_max:  # It would evict every transaction, including itself.
            self.forget()
            self._since = ts
            return
        keys = [key for key, _ in writes]
        self._written.append((ts, keys))
        self._key_count += _weight(keys)
        while self._key_count > self._keys_max:
            self._since, evicted = self._written.popleft()
            self._key_count -= _weight(evicted)

    def changes(
        self,
        key_range: KeyRange,
        after: EventPosition,
        last_ts: int,
        through_ts: int,
        charge: Callable[[int], None],
    ) -> tuple[list[Change], bool] | None:
        """Return a batch of changes in (after, through_ts], and whether it is the last batch.

        Return None if the cache does not reach back to `after`. An inactive cache starts recording
        after `last_ts`, the last applied transaction. `charge` is called with the number of steps
        spent, and must not pause the query.
        """
        self._idle_transactions = 0
        if self._since is None:
            self._since = last_ts
        if after < (self._since, ORDINAL_MAX):
            return None
        found: list[tuple[int, bytes]] = []
        later_keys = (
            # Keys of the transaction at `after` do not count, because they may all have been
            # delivered.
            0
        )
        first = bisect_left(self._written, after.ts, key=itemgetter(0))
        for ts, keys in islice(self._written, first, None):
            if ts > through_ts or later_keys >= BATCH_KEYS_MAX:
                return assign_ordinals(found, after), ts > through_ts
            charge(1 + len(keys))
            in_range = sorted((ts, key) for key in keys if key_range.start <= key < key_range.end)
            found += in_range
            later_keys += len(in_range) if ts > after.ts else 0
        return assign_ordinals(found, after), True

    def forget(self) -> None:
        """Clear and deactivate the cache, because it is idle or the state was replaced."""
        self._written.clear()
        self._key_count = self._idle_transactions = 0
        self._since = None
