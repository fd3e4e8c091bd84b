"""An in-memory implementation of the `KeyValue` port, with atomic commits and injected crashes."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from sortedcontainers import SortedDict

from faunadb.store.keyspace.ports import AFTER_ALL_KEYS


class Crash(Exception):
    """A simulated process crash during a write transaction."""


class MemoryTransaction:
    """A transaction over one version of the data. A write transaction uses a private copy."""

    moves = 0

    def __init__(self, pairs: SortedDict[bytes, bytes]) -> None:
        self.pairs = pairs

    def get(self, key: bytes) -> bytes | None:
        found: bytes | None = self.pairs.get(key)
        return found

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        return next(self.scan(start, end), None)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        for key in self.pairs.irange(start, end, (True, False), reverse):
            yield key, self.pairs[key]

    def put_many(self, pairs: Iterable[tuple[bytes, bytes]]) -> dict[bytes, bytes]:
        written = dict(pairs)
        for key, value in written.items():
            assert len(key) <= 511
            assert isinstance(value, bytes)
            self.pairs[key] = value
        return {
            key: next(self.pairs.irange(key, None, (False, False)), AFTER_ALL_KEYS)
            for key in sorted(written)
        }

    def put_sorted(self, pairs: Sequence[tuple[bytes, bytes]]) -> None:
        stored = self.put_many(pairs)
        assert list(stored) == [key for key, _ in pairs], "the keys are distinct and in order"

    def put_unverified(self, pairs: Sequence[tuple[bytes, bytes]]) -> None:
        self.put_many(pairs)

    def delete_many(self, keys: Iterable[bytes]) -> None:
        for key in keys:
            self.pairs.pop(key, None)


class MemoryKeyValue:
    """An in-memory store. After `commits_left` commits, the next one raises `Crash` instead."""

    def __init__(self) -> None:
        self.pairs: SortedDict[bytes, bytes] = SortedDict()
        self.commits_left: int | None = None

    @contextmanager
    def read(self) -> Iterator[MemoryTransaction]:
        yield MemoryTransaction(self.pairs)

    @contextmanager
    def write(self) -> Iterator[MemoryTransaction]:
        transaction = MemoryTransaction(self.pairs.copy())
        yield transaction
        if self.commits_left is not None:
            if self.commits_left == 0:
                raise Crash
            self.commits_left -= 1
        self.pairs = transaction.pairs

    def force_sync(self) -> None:
        """Do nothing, because there is no disk."""
