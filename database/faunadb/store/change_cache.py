"""What did the latest transactions write? The keys, while somebody asks for them.

A feed that is asked again and again wants what happened since it was last asked. This spares it
the look through the whole history of its collection: the keys of the latest transactions are
kept in memory from the first feed on, until nobody has asked for long.

Trap: this knows nothing of what was applied before it began; `changes` says None then, and
history has to be looked through.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterable
from itertools import islice
from operator import itemgetter

from faunadb.store.changes import ORDINAL_MAX, Change, EventPosition, KeyRange, assign_ordinals

KEYS_MAX = 100_000  # about 12 MB
BATCH_KEYS_MAX = 100  # keys that one look brings, or one transaction: a page of a feed is small
IDLE_TRANSACTIONS_MAX = 100_000  # transactions after which nobody seems to ask any more


class ChangeCache:
    """Keys of transactions, oldest first; everything behind `_since` is here."""

    def __init__(self) -> None:
        self._written: deque[tuple[int, list[bytes]]] = deque()
        self._key_count = self._idle_transactions = 0
        self._since: int | None = None

    def applied(self, ts: int, writes: Iterable[tuple[bytes, bytes | None]]) -> None:
        """Remember the transaction at `ts` microseconds, if anybody wants to know."""
        if self._since is None:
            return
        self._idle_transactions += 1
        if self._idle_transactions > IDLE_TRANSACTIONS_MAX:
            self.forget()
            return
        keys = [key for key, raw in writes if raw is not None]
        self._written.append((ts, keys))
        self._key_count += len(keys)
        while self._key_count > KEYS_MAX:
            self._since, evicted = self._written.popleft()
            self._key_count -= len(evicted)

    def changes(
        self,
        key_range: KeyRange,
        after: EventPosition,
        last_ts: int,
        through_ts: int,
        charge: Callable[[int], None],
    ) -> tuple[list[Change], bool] | None:
        """Return what was written behind `after` up to `through_ts`, and whether that is all of it.

        None when it is not known. The work is that of what is returned, however old `after` is.
        `last_ts` is the last transaction that was applied: from there on all will be known.
        """
        self._idle_transactions = 0
        if self._since is None:
            self._since = last_ts
        if after < (self._since, ORDINAL_MAX):
            return None
        found: list[tuple[int, bytes]] = []
        later_keys = (
            0  # keys of later transactions: those of `after` itself may all be told already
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
        """Nobody asks, or the state was replaced: begin anew with the next question."""
        self._written.clear()
        self._key_count = self._idle_transactions = 0
        self._since = None
