"""Operations on lists of key-value pairs, for the work that passes over a whole state.

A call of a Python function costs more than copying a small pair does. These operations therefore
take whole lists, and divide a list that is in key order by bisection.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter, lt

from faunadb.store.keyspace.blocks import key_of
from faunadb.store.keyspace.keys import successor
from faunadb.store.keyspace.mvcc import Pair

value_of = itemgetter(1)


class SortedPairs(tuple[Pair, ...]):
    """Pairs in key order, such as the writes of a large transaction, which are searched by key.

    An `end` of None is unbounded.
    """

    __slots__ = ()

    def positions(self, start: bytes, end: bytes | None) -> range:
        """Return the positions of the pairs whose keys are in [start, end)."""
        first = bisect_left(self, start, key=key_of)
        return range(first, len(self) if end is None else bisect_left(self, end, first, key=key_of))

    def between(self, start: bytes, end: bytes | None) -> Iterator[Pair]:
        """Return the pairs whose keys are in [start, end)."""
        return map(self.__getitem__, self.positions(start, end))

    def has_between(self, start: bytes, end: bytes) -> bool:
        """Return whether there is a key in [start, end)."""
        first = bisect_left(self, start, key=key_of)
        return first < len(self) and self[first][0] < end


def pairs_bytes(pairs: Iterable[Pair]) -> int:
    """Return the total length of the keys and values."""
    return sum([len(key) + len(value) for key, value in pairs])


def is_ascending(keys: Sequence[bytes]) -> bool:
    """Return whether each key is greater than the one before it."""
    return all(map(lt, keys, keys[1:]))


def before(pairs: list[Pair], end: bytes) -> list[Pair]:
    """Return those of the sorted `pairs` whose keys are less than `end`."""
    return pairs[: bisect_left(pairs, end, key=key_of)]


def between(pairs: list[Pair], start: bytes, end: bytes) -> list[Pair]:
    """Return those of the sorted `pairs` whose keys are in [start, end)."""
    return pairs[_positions(pairs, start, end)]


def blocks_before(blocks: Iterable[list[Pair]], end: bytes) -> Iterator[list[Pair]]:
    """Yield sorted blocks as far as their keys are less than `end`. The last one may be empty."""
    for pairs in blocks:
        if pairs[-1][0] >= end:
            yield before(pairs, end)
            return
        yield pairs


def with_prefix(pairs: list[Pair], prefix: bytes) -> list[Pair]:
    """Return those of the sorted `pairs` whose keys begin with `prefix`."""
    return between(pairs, prefix, successor(prefix))


def without_prefixes(pairs: list[Pair], *prefixes: bytes) -> list[Pair]:
    """Return those of the sorted `pairs` whose keys begin with none of the `prefixes`."""
    rest = pairs
    for prefix in prefixes:
        if rest and rest[0][0][: len(prefix)] <= prefix <= rest[-1][0]:
            found = _positions(rest, prefix, successor(prefix))
            rest = rest[: found.start] + rest[found.stop :]
    return rest


def take_pairs(
    blocks: Iterable[list[Pair]], bytes_max: int, overhead_bytes: int
) -> tuple[list[Pair], int, bytes | None]:
    """Return the pairs up to the one that reaches `bytes_max`, their size, and the next key.

    Each pair counts `overhead_bytes` more than its length. The key is None if no pair is left.

    >>> take_pairs([[(b"a", b"1")], [(b"b", b"2"), (b"c", b"3")]], 20, 10)
    ([(b'a', b'1'), (b'b', b'2')], 24, b'c')
    """
    taken: list[Pair] = []
    taken_bytes = 0
    for pairs in blocks:
        size_bytes = pairs_bytes(pairs) + overhead_bytes * len(pairs)
        if taken_bytes + size_bytes < bytes_max:
            taken += pairs
            taken_bytes += size_bytes
            continue
        for key, value in pairs:
            if taken_bytes >= bytes_max:
                return taken, taken_bytes, key
            taken.append((key, value))
            taken_bytes += len(key) + len(value) + overhead_bytes
    return taken, taken_bytes, None


def _positions(pairs: list[Pair], start: bytes, end: bytes) -> slice:
    first = bisect_left(pairs, start, key=key_of)
    return slice(first, bisect_left(pairs, end, first, key=key_of))
