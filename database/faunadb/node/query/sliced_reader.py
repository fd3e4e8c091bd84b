"""A store reader for long queries that reopens its read transaction every half second.

While a read transaction is open, LMDB cannot reuse freed pages and its file grows (safety rule 19
in `docs/internals/safety.md`). This reader reopens the transaction and resumes scans after the last
key. Versions at or before an applied timestamp never change, so a read still sees one consistent
snapshot. The effects of a write are validated by the leader in any case.

Note: a query may compute for minutes between two reads, so another thread must call
`release_if_expired` periodically. That thread must not call any other method.
"""

import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager
from itertools import chain

from faunadb.ports import Clock
from faunadb.store.keyspace.blocks import (
    BLOCK_BYTES_MAX,
    Block,
    BlockReader,
    blocks_of,
    growing_blocks,
)
from faunadb.store.keyspace.ports import KeyValue, Reader

SLICE_S = 0.5


class Interrupted(BaseException):
    """The job has to give up its worker. No handler of a query's errors may catch this."""


class SlicedReader(BlockReader):
    """A `Reader` whose underlying read transactions last about `SLICE_S` each.

    Any thread may set `is_interrupted`, after which every read raises `Interrupted`.
    """

    def __init__(self, kv: KeyValue, clock: Clock) -> None:
        self._kv = kv
        self._clock = clock
        self._lock = threading.Lock()  # held for each operation on the open transaction
        self._context: AbstractContextManager[Reader] | None = None
        self._reader: Reader | None = None
        self._opened_s = 0.0
        self.keys_read = 0
        self.moves = 0
        self.is_interrupted = False

    def get(self, key: bytes) -> bytes | None:
        self.keys_read += 1
        with self._lock:
            return self._current_reader().get(key)

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        self.keys_read += 1
        with self._lock:
            return self._current_reader().first(start, end)

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        return chain.from_iterable(self.scan_blocks(start, end, 1, reverse=reverse))

    def scan_blocks(
        self,
        start: bytes,
        end: bytes | None,
        count: int,
        bytes_max: int = BLOCK_BYTES_MAX,
        *,
        reverse: bool = False,
    ) -> Iterator[Block]:
        """Yield the pairs in blocks that double in size, so that a short scan reads few keys.

        A scan takes the lock and reads the clock once for each block.
        """
        reader: Reader | None = None
        blocks: Iterator[Block] = iter(())
        while True:
            with self._lock:
                current = self._current_reader()
                if current is not reader:
                    reader = current
                    if reverse:
                        pairs = reader.scan(start, end, reverse=True)
                        blocks = growing_blocks(pairs, count, bytes_max)
                    else:
                        blocks = blocks_of(reader, start, end, count, bytes_max)
                block = next(blocks, None)
            if block is None:
                return
            count = len(block)
            self.keys_read += count
            yield block
            if reverse:
                end = block.keys[-1]
            else:
                start = block.keys[-1] + b"\0"

    def release_if_expired(self) -> None:
        """Close the read transaction if it is older than `SLICE_S`. Any thread may call this."""
        with self._lock:
            if self._is_expired():
                self._close()

    def close(self) -> None:
        """Close the read transaction, if one is open."""
        with self._lock:
            self._close()

    def _close(self) -> None:
        if self._context is not None:
            self._context.__exit__(None, None, None)
            self._context = None
            self._reader = None
            self.moves += 1

    def _current_reader(self) -> Reader:
        if self.is_interrupted:
            raise Interrupted
        if self._is_expired():
            self._close()
        if self._reader is None:
            context = self._kv.read()
            self._reader = context.__enter__()
            self._context = context
            self._opened_s = self._clock.monotonic_s()
        return self._reader

    def _is_expired(self) -> bool:
        return self._clock.monotonic_s() - self._opened_s >= SLICE_S
