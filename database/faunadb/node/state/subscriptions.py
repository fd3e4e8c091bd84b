"""Event stream subscriptions.

Each subscriber watches one key range and is notified when an applied transaction writes to it. The
changes are computed once for all subscribers of the same range.

Note: subscribers are called while log entries are being applied. They must only record the
notification and process it later.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from typing import Protocol

from faunadb.store.history.changes import Change, KeyRange, changes_in
from faunadb.store.keyspace.keys import HEAD_BYTES


class Subscriber(Protocol):
    """The receiver of notifications for one event stream."""

    @property
    def changes_max(self) -> int:
        """The most changes that the subscriber can queue. If it gets more, it must drop them all.

        Changes beyond the first excess one may be omitted, so that a large transaction does not
        block the event loop.
        """
        ...

    def on_changes(self, changes: Sequence[Change]) -> None:
        """Record the changes that one transaction made in the key range."""
        ...

    def on_state_replaced(self) -> None:
        """Handle the end of the subscription: the state was replaced and changes may be missing."""
        ...


class Subscriptions:
    """The subscribers on one member, indexed by key prefix and key range."""

    def __init__(self) -> None:
        self._by_prefix: dict[bytes, dict[KeyRange, dict[Subscriber, None]]] = {}

    def __bool__(self) -> bool:
        """Return whether there are any subscribers."""
        return bool(self._by_prefix)

    def add(self, key_range: KeyRange, subscriber: Subscriber) -> None:
        """Notify `subscriber` of writes to `key_range` that are applied from now on."""
        self._by_prefix.setdefault(key_range.head, {}).setdefault(key_range, {})[subscriber] = None

    def remove(self, key_range: KeyRange, subscriber: Subscriber) -> None:
        """Cancel a subscription. Does nothing if it does not exist."""
        key_ranges = self._by_prefix.get(key_range.head, {})
        subscribers = key_ranges.get(key_range, {})
        subscribers.pop(subscriber, None)
        if not subscribers:
            key_ranges.pop(key_range, None)
        if not key_ranges:
            self._by_prefix.pop(key_range.head, None)

    def applied(self, ts: int, writes: Iterable[tuple[bytes, bytes]]) -> None:
        """Notify the subscribers affected by the transaction applied at `ts` microseconds."""
        if not self._by_prefix:
            return
        written: dict[bytes, list[bytes]] = {}
        for key, _ in writes:
            if key[:HEAD_BYTES] in self._by_prefix:
                written.setdefault(key[:HEAD_BYTES], []).append(key)
        for head, keys in written.items():
            keys.sort()
            for key_range, subscribers in self._by_prefix[head].items():
                first, last = bisect_left(keys, key_range.start), bisect_left(keys, key_range.end)
                if first < last:
                    count_max = 1 + max(subscriber.changes_max for subscriber in subscribers)
                    changes = changes_in(ts, keys[first:last], key_range, count_max=count_max)
                    for subscriber in subscribers:
                        subscriber.on_changes(changes)

    def state_replaced(self) -> None:
        """Notify and remove all subscribers, after a snapshot replaced the state."""
        by_prefix, self._by_prefix = self._by_prefix, {}
        for key_ranges in by_prefix.values():
            for subscribers in key_ranges.values():
                for subscriber in subscribers:
                    subscriber.on_state_replaced()
