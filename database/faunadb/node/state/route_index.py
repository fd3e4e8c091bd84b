"""Indexes that find subscriptions by a written version, and by the inputs of their routes.

The work for one transaction depends on the subscriptions that it affects, and not on the others.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator
from functools import cache
from itertools import count
from typing import Any

from faunadb.model.schema import Document
from faunadb.node.query.routes import KeyClause, Probe, Route
from faunadb.node.state.read_set_index import ReadSetIndex


class ClauseIndex[T]:
    """Items with clauses. Each is filed under one of them, and tested against all."""

    def __init__(self) -> None:
        self._buckets: dict[Probe, dict[str, dict[T, None]]] = {}
        self._clauses: dict[T, tuple[KeyClause, tuple[KeyClause, ...]]] = {}
        self.tests_total = 0  # the fields read and the items tested

    def __bool__(self) -> bool:
        return bool(self._clauses)

    def add(self, item: T, clauses: tuple[KeyClause, ...]) -> None:
        """File `item` under the clause whose keys the fewest other items share."""
        filed = min(clauses, key=self._neighbors_count)
        self._clauses[item] = filed, clauses
        for probe, keys in filed:
            for key in keys:
                self._buckets.setdefault(probe, {}).setdefault(key, {})[item] = None

    def discard(self, item: T) -> None:
        filed, _ = self._clauses.pop(item, ((), ()))
        for probe, keys in filed:
            for key in keys:
                _discard(self._buckets, (probe, key, item))

    def matching(self, version: Document) -> Iterator[T]:
        """Yield each item whose clauses `version` satisfies, possibly more than once."""
        keys_in = cache(lambda probe: probe.keys_in(version))
        for probe, buckets in self._buckets.items():
            self.tests_total += len(keys_in(probe)) or 1
            for key in keys_in(probe):
                for item in buckets.get(key, ()):
                    self.tests_total += 1
                    if all(
                        any(not keys.isdisjoint(keys_in(other)) for other, keys in clause)
                        for clause in self._clauses[item][1]
                    ):
                        yield item

    def _neighbors_count(self, clause: KeyClause) -> int:
        buckets = self._buckets
        return sum(len(buckets.get(one, {}).get(key, ())) for one, keys in clause for key in keys)


class DependencyIndex[T]:
    """Items with routes, by the keys that those have read and by their expiry."""

    def __init__(self) -> None:
        self._routes: dict[T, tuple[Route, int]] = {}  # with a serial number
        self._serials = count()
        self._reads = ReadSetIndex[T]()
        self._expiries: list[tuple[int, int, T]] = []  # sorted
        self.size = 0  # the sum of `Route.size`

    def __bool__(self) -> bool:
        return bool(self._routes)

    def add(self, item: T, route: Route) -> None:
        self._routes[item] = route, (serial := next(self._serials))
        self.size += route.size
        self._reads.add(item, route.reads)
        if route.valid_before is not None:
            insort(self._expiries, (route.valid_before, serial, item))

    def discard(self, item: T) -> None:
        if item not in self._routes:
            return
        route, serial = self._routes.pop(item)
        self.size -= route.size
        self._reads.discard(item)
        if route.valid_before is not None:
            del self._expiries[bisect_left(self._expiries, (route.valid_before, serial))]

    def outdated_by(self, ts: int, writes: Iterable[tuple[bytes, bytes]]) -> Iterable[T]:
        """Return the items whose routes do not hold for the transaction with these writes."""
        expired = self._expiries[: bisect_left(self._expiries, (ts + 1,))]
        return dict.fromkeys(item for _, _, item in expired) | self._reads.affected_by(writes)


def _discard(nested: dict[Any, Any], path: tuple[Any, ...]) -> None:
    """Remove the entry at `path` if it exists, and the dictionaries that become empty."""
    if len(path) > 1 and (inner := nested.get(path[0])):
        _discard(inner, path[1:])
    if not nested.get(path[0]):
        nested.pop(path[0], None)
