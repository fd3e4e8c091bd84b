"""The interface of the storage engine: an ordered, transactional map from bytes to bytes.

LMDB implements it in production (`disk/lmdb_engine.py`). The simulator uses an in-memory map that
can revert to its last sync. Keys are limited to `KEY_BYTES_MAX`, and `keys.py` truncates and hashes
longer ones.

Note: an open reader prevents pages from being reused, so none may stay open longer than 1 s (safety
rule 19 in `docs/internals/safety.md`). Split long work into slices, and open a new reader for each
slice with the same snapshot timestamp.
"""

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager
from typing import Protocol

KEY_BYTES_MAX = 511  # LMDB's compiled-in limit


class Reader(Protocol):
    """A consistent, read-only view of the map."""

    def get(self, key: bytes) -> bytes | None: ...

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Return the first key-value pair in [start, end), or None."""
        ...

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield the pairs in [start, end) in key order, or reversed. None as `end` is unbounded."""
        ...


class Writer(Reader, Protocol):
    """A write transaction that sees its own writes. It commits when its context exits normally."""

    def put_many(self, pairs: Iterable[tuple[bytes, bytes]]) -> None: ...

    def delete_many(self, keys: Iterable[bytes]) -> None: ...


class KeyValue(Protocol):
    """A store with a single writer that never blocks readers.

    Commits are atomic, but not durable until `force_sync`.
    """

    def read(self) -> AbstractContextManager[Reader]: ...

    def write(self) -> AbstractContextManager[Writer]: ...

    def force_sync(self) -> None:
        """Make all commits durable. If this raises `OSError`, the caller must crash."""
        ...
