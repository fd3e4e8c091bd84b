"""The interface of the storage engine: an ordered, transactional map from bytes to bytes.

LMDB implements it in production (`disk/lmdb_engine.py`). The simulator uses an in-memory map that
can revert to its last sync. Keys are limited to `KEY_BYTES_MAX`, and `keys.py` truncates and hashes
longer ones.

Note: an open reader prevents pages from being reused, so none may stay open longer than 1 s (safety
rule 19 in `docs/internals/safety.md`). Split long work into slices, and open a new reader for each
slice with the same snapshot timestamp.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

KEY_BYTES_MAX = 511  # LMDB's compiled-in limit
AFTER_ALL_KEYS = b"\xff" * (KEY_BYTES_MAX + 1)
PAGE_BYTES = 4096
_PAGE_PAYLOAD_BYTES = PAGE_BYTES - 16
_SHARED_PAIR_BYTES_MAX = _PAGE_PAYLOAD_BYTES // 2
_PAIR_OVERHEAD_BYTES = 15  # the node header, its pointer, padding and the checksum
_OVERFLOW_OVERHEAD_BYTES = 20  # the page header and the checksum
_SHARE_OF_PAGE = [  # by the length of a key and its value
    PAGE_BYTES // (_PAGE_PAYLOAD_BYTES // size)
    for size in range(_PAIR_OVERHEAD_BYTES, _SHARED_PAIR_BYTES_MAX + 1)
]


def stored_bytes(pairs: Iterable[tuple[bytes, bytes]]) -> int:
    """Return the space that `pairs` take in a compacted state file.

    A pair shares a page with as many others as fit. A value of more than half a page gets whole
    pages of its own.

    >>> [stored_bytes([(bytes(25), bytes(size))]) for size in (100, 1500, 2100, 100_000)]
    [141, 2048, 4136, 102440]
    """
    total = 0
    for key, value in pairs:
        try:
            total += _SHARE_OF_PAGE[len(key) + len(value)]
        except IndexError:
            pages = -(-(len(value) + _OVERFLOW_OVERHEAD_BYTES) // PAGE_BYTES)
            total += pages * PAGE_BYTES + len(key) + _PAIR_OVERHEAD_BYTES
    return total


class Reader(Protocol):
    """A consistent, read-only view of the map."""

    @property
    def moves(self) -> int:
        """How often this reader has moved to a later state of the store. Most readers never do."""
        ...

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
    """A write transaction that sees its own writes. It commits when its context exits normally.

    A scan must not be continued after a write.
    """

    def put_many(self, pairs: Iterable[tuple[bytes, bytes]]) -> dict[bytes, bytes]:
        """Store pairs, and return for each key the one that now follows it, or `AFTER_ALL_KEYS`."""
        ...

    def put_sorted(self, pairs: Sequence[tuple[bytes, bytes]]) -> None:
        """Store pairs whose keys are distinct and in order. This is faster than `put_many`."""
        ...

    def put_unverified(self, pairs: Sequence[tuple[bytes, bytes]]) -> None:
        """Store pairs without verifying their neighbours, in a state that no member serves yet."""
        ...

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
