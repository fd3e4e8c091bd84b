"""The subscriptions of a member, and the routing of each applied transaction to them.

Each subscriber watches one key range and is notified when an applied transaction writes to it. The
changes are computed once for all subscribers of the same range.

A subscriber with a `Route` gets only the changes whose old or new version matches the route. A
route ends just before the first transaction for which it may not hold. The subscriber then gets
every change until it sets another route. All subscribers get a transaction that is too large to
route on the event loop.

Note: subscribers are called while log entries are being applied. They must only record the
notification and process it later.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from faunadb.failures import FAILURES, Boundary
from faunadb.model.schema import Schema
from faunadb.node.query.routes import Route, next_write_us
from faunadb.node.state.route_index import ClauseIndex, DependencyIndex
from faunadb.store.documents import decode_document
from faunadb.store.history.changes import Change, KeyRange, changes_in
from faunadb.store.horizon import collection_horizon
from faunadb.store.keyspace import mvcc
from faunadb.store.keyspace.blocks import key_of
from faunadb.store.keyspace.keys import HEAD_BYTES, document_prefix
from faunadb.store.keyspace.pairs import SortedPairs
from faunadb.store.keyspace.ports import Reader

# The limits on routing one transaction.
ROUTED_KEYS_MAX = 4096
ROUTED_BYTES_MAX = 1024 * 1024
ROUTED_VERSION_BYTES_MAX = 128 * 1024
ROUTING_TESTS_MAX = 32_768
# A route above the first size is used only while all routes together stay below the second.
SMALL_ROUTE_SIZE = 24
ROUTES_SIZE_MAX = 65_536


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
        """Handle the end of the subscription: it failed or the state was replaced."""
        ...


class NotifiedState(Protocol):
    """The state that shows every transaction up to `notified_ts`."""

    @property
    def notified_ts(self) -> int: ...

    def read(self) -> AbstractContextManager[Reader]: ...

    def schema(self, reader: Reader, ts: int, scope: int) -> Schema: ...


class _Group:
    """The subscribers of one key range. Each is either `unrouted` or `routed`."""

    def __init__(self) -> None:
        self.subscribers: dict[Subscriber, Callable[[], None] | None] = {}  # with `on_ended`
        self.unrouted: dict[Subscriber, None] = {}
        self.routed = ClauseIndex[Subscriber]()
        self.scope = 0  # set with the first route
        self.coll = 0  # set with the first route


class Subscriptions:
    """The subscribers on one member, indexed by key range and by route. Routes need a `state`."""

    def __init__(self, state: NotifiedState | None = None) -> None:
        self._state = state
        self._by_prefix: dict[bytes, dict[KeyRange, _Group]] = {}
        self._dependencies = DependencyIndex[tuple[_Group, Subscriber]]()
        self._keys_left = 0  # for the current transaction
        self._bytes_left = 0
        self._tests_left = 0
        self._failed: list[tuple[KeyRange, Subscriber]] = []  # in the current transaction

    def __bool__(self) -> bool:
        """Return whether there are any subscribers."""
        return bool(self._by_prefix)

    def add(self, key_range: KeyRange, subscriber: Subscriber) -> None:
        """Notify `subscriber` of writes to `key_range` that are applied from now on."""
        group = self._by_prefix.setdefault(key_range.head, {}).setdefault(key_range, _Group())
        self._end_route(group, subscriber)

    def remove(self, key_range: KeyRange, subscriber: Subscriber) -> None:
        """Cancel a subscription. Does nothing if it does not exist."""
        groups = self._by_prefix.get(key_range.head, {})
        if (group := groups.get(key_range)) is None:
            return
        self._end_route(group, subscriber)
        del group.subscribers[subscriber], group.unrouted[subscriber]
        if not group.subscribers:
            del groups[key_range]
        if not groups:
            del self._by_prefix[key_range.head]

    def set_route(
        self,
        key_range: KeyRange,
        subscriber: Subscriber,
        route: Route,
        on_ended: Callable[[], None],
    ) -> None:
        """Narrow an existing subscription to `route`, and call `on_ended` once when that ends."""
        group = self._by_prefix.get(key_range.head, {}).get(key_range)
        if group is None or subscriber not in group.subscribers:
            return
        self._end_route(group, subscriber)
        if route.size > max(SMALL_ROUTE_SIZE, ROUTES_SIZE_MAX - self._dependencies.size):
            route = route.open()
        if self._is_outdated(route):
            on_ended()
            return
        group.subscribers[subscriber] = on_ended
        self._dependencies.add((group, subscriber), route)
        if route.clauses:
            group.scope = route.scope
            group.coll = route.coll
            group.routed.add(subscriber, route.clauses)
            del group.unrouted[subscriber]

    def _is_outdated(self, route: Route) -> bool:
        """Return whether an input of `route` has been written since it was planned."""
        assert self._state is not None
        if self._state.notified_ts <= route.ts:
            return False
        with self._state.read() as reader:
            return next_write_us(reader, route.reads, route.ts) is not None

    def _end_route(self, group: _Group, subscriber: Subscriber) -> None:
        self._dependencies.discard((group, subscriber))
        group.routed.discard(subscriber)
        group.subscribers[subscriber] = None
        group.unrouted[subscriber] = None

    def applied(self, ts: int, writes: Sequence[tuple[bytes, bytes]]) -> None:
        """Notify the subscribers affected by the transaction applied at `ts` microseconds."""
        if not self._by_prefix:
            return
        try:
            self._notify_groups(ts, writes)
        except Exception as error:  # noqa: BLE001 - any subscriber may have missed the transaction
            FAILURES.contain(Boundary.SUBSCRIPTION, error)
            self.state_replaced()
        while self._failed:
            key_range, subscriber = self._failed.pop()
            self.remove(key_range, subscriber)
            subscriber.on_state_replaced()

    def _notify_groups(self, ts: int, writes: Sequence[tuple[bytes, bytes]]) -> None:
        if self._dependencies:
            for group, subscriber in self._dependencies.outdated_by(ts, writes):
                on_ended = group.subscribers[subscriber]
                assert on_ended is not None
                self._end_route(group, subscriber)
                on_ended()
        self._keys_left = ROUTED_KEYS_MAX
        self._bytes_left = ROUTED_BYTES_MAX
        self._tests_left = ROUTING_TESTS_MAX
        for head, pairs in self._by_head(writes).items():
            for key_range, group in self._by_prefix[head].items():
                if pairs.has_between(key_range.start, key_range.end):
                    try:
                        self._notify(group, ts, pairs, key_range)
                    except Exception as error:  # noqa: BLE001 - a failure boundary
                        self._fail(key_range, group.subscribers, error)

    def _by_head(self, writes: Sequence[tuple[bytes, bytes]]) -> dict[bytes, SortedPairs]:
        """Return pairs that include the writes to each collection or index with subscribers."""
        if isinstance(writes, SortedPairs):
            return dict.fromkeys(self._by_prefix, writes)
        written: dict[bytes, list[tuple[bytes, bytes]]] = {}
        for pair in writes:
            if pair[0][:HEAD_BYTES] in self._by_prefix:
                written.setdefault(pair[0][:HEAD_BYTES], []).append(pair)
        return {head: SortedPairs(sorted(pairs)) for head, pairs in written.items()}

    def _fail(self, key_range: KeyRange, failed: Iterable[Subscriber], error: Exception) -> None:
        FAILURES.contain(Boundary.SUBSCRIPTION, error)
        self._failed += [(key_range, subscriber) for subscriber in failed]

    def _notify(self, group: _Group, ts: int, pairs: SortedPairs, key_range: KeyRange) -> None:
        everyone: Iterable[Subscriber] = group.subscribers
        positions = pairs.positions(key_range.start, key_range.end)
        keys = map(key_of, map(pairs.__getitem__, positions))
        if group.routed and len(positions) <= self._keys_left:
            self._keys_left -= len(positions)
            changes = changes_in(ts, keys)
            if (routed := self._route(group, ts, changes)) is not None:
                everyone = group.unrouted
                for subscriber, own in routed.items():
                    self._deliver(key_range, (subscriber,), list(own))
        else:
            count_max = 1 + max(subscriber.changes_max for subscriber in everyone)
            changes = changes_in(ts, keys, count_max=count_max)
        self._deliver(key_range, everyone, changes)

    def _deliver(
        self, key_range: KeyRange, subscribers: Iterable[Subscriber], changes: Sequence[Change]
    ) -> None:
        for subscriber in subscribers:
            try:
                subscriber.on_changes(changes)
            except Exception as error:  # noqa: BLE001 - a failure boundary
                self._fail(key_range, (subscriber,), error)

    def _route(
        self, group: _Group, ts: int, changes: Sequence[Change]
    ) -> dict[Subscriber, dict[Change, None]] | None:
        """Return the changes of each routed subscriber, or None if all must get every change."""
        assert self._state is not None
        found: dict[Subscriber, dict[Change, None]] = {}
        index = group.routed
        with self._state.read() as reader:
            coll = self._state.schema(reader, ts, group.scope).collections.get(group.coll)
            if coll is None or ts <= collection_horizon(coll, self._state.notified_ts):
                return None  # The old versions may have been removed.
            for change in changes:
                prefix = document_prefix(group.scope, group.coll, change.doc_id)
                for at in (ts - 1, ts):
                    version = mvcc.newest(reader, prefix, at)
                    if version is None or not version.live_at(at):
                        continue
                    size = mvcc.uncompressed_bytes(version.raw)
                    self._bytes_left -= size
                    if (
                        size > ROUTED_VERSION_BYTES_MAX
                        or min(self._bytes_left, self._tests_left) < 0
                    ):
                        return None
                    tests_before = index.tests_total
                    for subscriber in index.matching(decode_document(version, coll)):
                        found.setdefault(subscriber, {})[change] = None
                    self._tests_left -= index.tests_total - tests_before
        return found

    def state_replaced(self) -> None:
        """Notify and remove all subscribers, after a snapshot replaced the state."""
        by_prefix = self._by_prefix
        self._by_prefix = {}
        self._dependencies = DependencyIndex()
        for groups in by_prefix.values():
            for group in groups.values():
                for subscriber in group.subscribers:
                    subscriber.on_state_replaced()
