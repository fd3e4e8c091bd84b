"""The limits on the store reads, their memory and the time of one evaluation on the event loop.

Steps count the work that a query asks for. They do not count the keys that a scan visits only to
skip them, such as deleted, expired and superseded versions, nor the time spent waiting for a page
that is not in the page cache. `MeteredReader` lies below all of that code, so no read can bypass
it. Any read can pause the evaluation, or raise `OverBudget`, which moves the query to a worker
(safety rule 29 in `docs/internals/safety.md`).
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from faunadb.fql.runtime.budget import ROW_STEPS, STEPS_ON_LOOP, Budget, OverBudget
from faunadb.model.values import Value
from faunadb.node.overload.pauses import Evaluation, TimeLimit
from faunadb.store.keyspace.blocks import Block, BlockSource, blocks_of
from faunadb.store.keyspace.ports import Reader
from faunadb.store.meter import (
    EXPANSION_MAX,
    TEXT_EXPANSION,
    Meter,
    decoded_bytes,
    overestimated_bytes,
    sorting_bytes,
)

KEYS_ON_LOOP = 2_000  # Skipping this many takes about 5 ms.
BYTES_PER_KEY = 4096  # A value counts as one more key for each page that it fills.
BLOCK_BYTES_ON_LOOP = 16 * 1024  # A block is read without checking the time, so it has few pages.
FILL_BLOCK_BYTES = 64 * 1024  # For the column cache, whose scans read ahead.
MEMORY_ON_LOOP_BYTES = 4 * 1024 * 1024  # For decoded documents and computed index entries.
# The evaluation of a request has more time than other work, and higher limits to match.
EVALUATION_KEYS_MAX = 200_000
EVALUATION_BYTES_MAX = 16 * 1024 * 1024
# Finding the tenant of a request that is not admitted yet has the lowest limits.
ADMISSION_KEYS_MAX = 500
ADMISSION_BYTES_MAX = 256 * 1024
CACHED_ROW_S = 3e-6  # A worker would need about as long merely to read a document.
_SMALL_VALUE_BYTES = 64  # The limits on keys and steps suffice for values up to this size.


class MeteredReader(Meter, BlockSource):
    """A `Reader` for one evaluation. It raises `OverBudget` after too many keys or too long.

    `budget` is the step budget of the same evaluation. It shares the time limit. As a `Meter`, it
    also limits the memory for documents and index entries. A value to decode is charged with an
    upper bound, which is refined to an estimate only once the memory seems to have run out.
    Without `limit`, the reader has the short limits.
    """

    __slots__ = (
        "_block_bytes",
        "_bytes_max",
        "_keys_max",
        "_limit",
        "_memory_left",
        "_now_s",
        "_overestimated",
        "_reader",
        "_unestimated",
        "budget",
        "keys_read",
        "moves",
    )

    def __init__(
        self,
        reader: Reader,
        now_s: Callable[[], float],
        limit: Evaluation[Any] | None = None,
    ) -> None:
        self._reader = reader
        self.moves = 0
        self._now_s = now_s
        self._limit = limit or TimeLimit(now_s)
        self._keys_max = EVALUATION_KEYS_MAX if limit else KEYS_ON_LOOP
        self._bytes_max = EVALUATION_BYTES_MAX if limit else MEMORY_ON_LOOP_BYTES
        self._block_bytes = BLOCK_BYTES_ON_LOOP
        self._memory_left = self._bytes_max
        self._unestimated: list[bytes] = []
        self._overestimated: list[bytes] = []  # These may have text that is not ASCII.
        self.keys_read = 0
        self.budget = Budget(STEPS_ON_LOOP, check_time=self._limit.check)
        if limit and limit.owner.memory_bytes:
            self.budget.memory_bytes = limit.memory_bytes

    def move_to(self, reader: Reader) -> None:
        """Continue with `reader` after a pause. Scans resume after their last key."""
        self._reader = reader
        self.moves += 1

    def get(self, key: bytes) -> bytes | None:
        found = self._reader.get(key)
        self._charge(found or b"")
        return found

    def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        found = self._reader.first(start, end)
        self._charge(b"" if found is None else found[1])
        return found

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        while True:
            moves = self.moves
            for pair in self._reader.scan(start, end, reverse=reverse):
                self._charge(pair[1])
                yield pair
                if moves != self.moves:
                    break
            else:
                self._charge(b"")  # The key that ended the scan.
                return
            start, end = (start, pair[0]) if reverse else (pair[0] + b"\0", end)

    def scan_blocks(
        self, start: bytes, end: bytes | None, count: int, bytes_max: int = FILL_BLOCK_BYTES
    ) -> Iterator[Block]:
        bytes_max = min(bytes_max, self._block_bytes)
        while True:
            moves = self.moves
            for block in blocks_of(self._reader, start, end, count, bytes_max):
                self.keys_read += len(block.keys) + sum(map(len, block.raws)) // BYTES_PER_KEY - 1
                self._charge(b"")
                yield block
                if moves != self.moves:
                    break
            else:
                self._charge(b"")
                return
            start = block.keys[-1] + b"\0"
            count = max(count, len(block.keys))

    def check_time(self) -> None:
        self._limit.check()

    def note_write(self) -> None:
        self._limit.has_written = True

    @contextmanager
    def caching(self) -> Iterator[None]:
        keys_left = self._keys_max - self.keys_read
        memory = self._memory_left, self._unestimated, self._overestimated
        self.release()
        self._block_bytes = FILL_BLOCK_BYTES
        try:
            with self._limit.uncounted():
                yield
        finally:
            self._block_bytes = BLOCK_BYTES_ON_LOOP
            self._keys_max = self.keys_read + keys_left
            self._memory_left, self._unestimated, self._overestimated = memory

    def release(self) -> None:
        self._keys_max = self.keys_read + EVALUATION_KEYS_MAX
        self._memory_left = MEMORY_ON_LOOP_BYTES
        self._unestimated = []
        self._overestimated = []

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        self._limit.wait_until(is_ready)

    def credit(self, rows: int) -> None:
        self._limit.extra_s += rows * CACHED_ROW_S
        self.budget.reserve_steps += rows * ROW_STEPS
        self._keys_max += rows  # for their index entries

    def charge_memory(self, size_bytes: int) -> None:
        if size_bytes > MEMORY_ON_LOOP_BYTES:  # The work for one charge cannot be interrupted.
            raise OverBudget("memory")
        self._memory_left -= size_bytes
        if self._memory_left < 0:
            self._check_memory()
        self._limit.check()

    def charge_decoding(self, raw: bytes) -> None:
        if len(raw) > _SMALL_VALUE_BYTES:
            self._unestimated.append(raw)
            self._memory_left -= EXPANSION_MAX * len(raw)
            if self._memory_left < 0:
                self._check_memory()

    def charge_sorting(self, values: Sequence[Value]) -> None:
        self.charge_memory(sorting_bytes(values))

    def _check_memory(self) -> None:
        """Replace the upper bounds with estimates, and raise `OverBudget` if they do not fit."""
        for raw in self._unestimated:
            start = raw[: self._bytes_max // 4]  # The estimate for this much exceeds the limit.
            estimate = decoded_bytes(start)
            self._memory_left += EXPANSION_MAX * len(raw) - estimate
            if estimate > 2 * TEXT_EXPANSION * len(start):
                self._overestimated.append(start)
        self._unestimated.clear()
        while self._memory_left < 0:
            if not self._overestimated:
                raise OverBudget("memory")
            self._limit.check()
            self._memory_left += overestimated_bytes(self._overestimated.pop())

    def _charge(self, value: bytes) -> None:
        self.keys_read += 1 + len(value) // BYTES_PER_KEY
        if self.keys_read > self._keys_max:
            raise OverBudget("keys")
        if self._now_s() >= self._limit.until_s:
            self._limit.overrun()


class AdmissionReader(MeteredReader):
    """A reader for the work before admission. Its limits do not depend on the load."""

    __slots__ = ()

    def __init__(self, reader: Reader) -> None:
        super().__init__(reader, lambda: 0.0)
        self._keys_max = ADMISSION_KEYS_MAX
        self._bytes_max = ADMISSION_BYTES_MAX
        self._memory_left = ADMISSION_BYTES_MAX
