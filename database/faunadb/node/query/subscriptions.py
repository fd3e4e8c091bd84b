"""Who is to be told that a commit wrote what he watches?

A follower watches one stretch of keys. Of each transaction that is applied here he gets the
changes in it, computed once for all who watch the same; nobody else is woken.

Trap: a follower is told inside of the application of entries. He notes it and looks later.
"""

from collections.abc import Iterable, Sequence
from typing import Protocol

from faunadb.store.changes import Change, KeyRange, changes_in
from faunadb.store.keyspace.keys import HEAD_BYTES


class Subscriber(Protocol):
    def on_changes(self, changes: Sequence[Change]) -> None:
        """One transaction wrote these documents; must only take note of it."""
        ...

    def on_state_replaced(self) -> None:
        """The state is another one from here on: what was missed is not known."""
        ...


class Subscriptions:
    """All who follow at one member, by what they watch."""

    def __init__(self) -> None:
        self._by_prefix: dict[bytes, dict[KeyRange, dict[Subscriber, None]]] = {}

    def __bool__(self) -> bool:
        """Return whether anybody follows."""
        return bool(self._by_prefix)

    def add(self, key_range: KeyRange, subscriber: Subscriber) -> None:
        """Tell `subscriber` of all transactions that are applied from now on."""
        self._by_prefix.setdefault(key_range.head, {}).setdefault(key_range, {})[subscriber] = None

    def remove(self, key_range: KeyRange, subscriber: Subscriber) -> None:
        """Tell him no more; nothing when he was not there."""
        key_ranges = self._by_prefix.get(key_range.head, {})
        subscribers = key_ranges.get(key_range, {})
        subscribers.pop(subscriber, None)
        if not subscribers:
            key_ranges.pop(key_range, None)
        if not key_ranges:
            self._by_prefix.pop(key_range.head, None)

    def applied(self, ts: int, writes: Iterable[tuple[bytes, bytes | None]]) -> None:
        """The transaction at `ts` microseconds is in the state."""
        if not self._by_prefix:
            return
        written: dict[bytes, list[bytes]] = {}
        for key, raw in writes:
            if raw is not None and key[:HEAD_BYTES] in self._by_prefix:
                written.setdefault(key[:HEAD_BYTES], []).append(key)
        for head, keys in written.items():
            for key_range, subscribers in self._by_prefix[head].items():
                changes = changes_in(ts, keys, key_range)
                if changes:
                    for subscriber in subscribers:
                        subscriber.on_changes(changes)

    def state_replaced(self) -> None:
        """The whole state was replaced."""
        by_prefix, self._by_prefix = self._by_prefix, {}
        for key_ranges in by_prefix.values():
            for subscribers in key_ranges.values():
                for subscriber in subscribers:
                    subscriber.on_state_replaced()
