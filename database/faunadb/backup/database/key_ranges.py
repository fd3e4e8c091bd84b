"""The key ranges that the restore of one database reads from a backup and from the log.

Invariant: they cover every key that `source.py` reads.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import groupby

from faunadb.model.schema import ROOT, SystemCollection
from faunadb.store.catalog.index_builds import builds_prefix
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.mvcc import Pair

_SCOPE_HEAD = slice(keys.SCOPE_HEAD_BYTES)


class KeyRanges:
    """All data of the `databases`, and the size and the children's definitions of each parent.

    Each of the `databases` is also one of the `parents`, and is never the root.
    """

    def __init__(self, parents: Iterable[int] = (), databases: Iterable[int] = ()) -> None:
        self.databases = frozenset(databases)
        self.parents = self.databases.union(parents)
        self._starts = sorted(self._prefixes())
        self._ends = [keys.successor(prefix) for prefix in self._starts]
        groups = groupby(self._starts, lambda prefix: prefix[_SCOPE_HEAD])
        self._by_head = {head: tuple(prefixes) for head, prefixes in groups}

    def includes(self, other: KeyRanges) -> bool:
        return self.parents >= other.parents and self.databases >= other.databases

    def between(self, first: bytes, last: bytes) -> list[bytes]:
        """Return the prefixes of the ranges that overlap the keys from `first` to `last`."""
        return self._starts[bisect_right(self._ends, first) : bisect_right(self._starts, last)]

    def select(self, pairs: Iterable[Pair]) -> list[Pair]:
        """Return the pairs that are in the ranges. They may be in any order."""
        by_head = self._by_head
        return [
            pair
            for pair in pairs
            if (head := pair[0][_SCOPE_HEAD]) in by_head and pair[0].startswith(by_head[head])
        ]

    def _prefixes(self) -> Iterator[bytes]:
        """Yield the common prefix of each range. The ranges do not overlap."""
        yield keys.collection_prefix(ROOT, SystemCollection.ACCESS_PROVIDER)  # for its audiences
        yield from map(keys.usage_key, self.parents)
        for number in self.parents - self.databases:
            yield keys.collection_prefix(number, SystemCollection.DATABASE)
        for number in self.databases:
            yield builds_prefix(number)
            for kind in (keys.DOCUMENTS, keys.INDEXES, keys.SCHEMA):
                yield kind + number.to_bytes(4)
