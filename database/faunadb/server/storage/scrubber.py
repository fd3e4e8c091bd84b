"""Background scrubbing: a slow scan that verifies every checksum and the state hash.

Values are verified whenever they are read. The scrubber finds corruption in data that is rarely
read, and pairs that are missing, stale or extra although every checksum is valid (safety rule 18 in
`docs/internals/safety.md`). It reads about 1,000 pairs or 4 MiB per second, or as much faster as is
necessary to finish within `SCAN_S_MAX`, and pauses for an hour between scans. Two scans and the
pause between them take less than a day, so no pair stays unverified for longer.

A batch is first verified on the snapshot thread, which brings its pages into memory. It is then
hashed on the event loop, where it is ordered with the application of log entries.

Note: each batch holds a read transaction, which prevents page reuse, so batches must be short.
"""

import asyncio
import contextlib
from collections.abc import Callable
from concurrent.futures import Executor

from faunadb.disk.lmdb_engine import SCRUB_BYTES_MAX, scrub
from faunadb.disk.ports import Engine, Usage

BATCH_PAIRS = 256
BATCH_INTERVAL_S = 0.25
HURRIED_BATCH_INTERVAL_S = 0.02
SCAN_INTERVAL_S = 3600.0
SCAN_S_MAX = 10 * 3600.0
VerifyHash = Callable[[bytes, bytes | None], bool]  # see `StateMachine.verify_hash`


class Scrubber:
    """Scans the state. `engine` returns the current engine, which a snapshot install replaces."""

    def __init__(
        self,
        engine: Callable[[], Engine],
        verify_hash: VerifyHash,
        *,
        batch_interval_s: float = BATCH_INTERVAL_S,
        scan_interval_s: float = SCAN_INTERVAL_S,
    ) -> None:
        self._engine, self._batch_interval_s, self._scan_interval_s = (
            engine,
            batch_interval_s,
            scan_interval_s,
        )
        self._verify_hash = verify_hash
        self.completed_scans = 0
        self.on_completed: Callable[[], None] = lambda: None
        self._hurried_scans = 0  # the next scans that run at a higher rate and without a pause
        self._is_scanning = False
        self._wake = asyncio.Event()

    def hurry(self) -> None:
        """Verify the whole state soon, because there is a sign of damage."""
        self._hurried_scans = 2 if self._is_scanning else 1  # this scan may have passed the damage
        self._wake.set()

    async def run(self, executor: Executor) -> None:
        """Scrub on `executor` until cancelled. Raises `Corrupt` if the state is damaged."""
        while True:
            self._is_scanning = True
            await self._scan(executor)
            self._is_scanning = False
            self.completed_scans += 1
            self.on_completed()
            self._hurried_scans = max(0, self._hurried_scans - 1)
            if not self._hurried_scans:
                self._wake.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self._scan_interval_s):
                        await self._wake.wait()

    async def _scan(self, executor: Executor) -> None:
        """Verify every pair. If the state is replaced, begin again but keep the deadline."""
        loop = asyncio.get_running_loop()
        deadline_s, start, batches = loop.time() + SCAN_S_MAX, b"", 0
        while True:
            engine, began_s = self._engine(), loop.time()
            end, usage = await loop.run_in_executor(executor, self._scrub_batch, start)
            if engine is not self._engine() or not self._verify_hash(start, end):
                start, batches = b"", 0
            elif end is None:
                return
            else:
                start, batches = end, batches + 1
            due_s = began_s + (deadline_s - began_s) / _batches_left(usage, batches)
            interval_s = HURRIED_BATCH_INTERVAL_S if self._hurried_scans else self._batch_interval_s
            await asyncio.sleep(min(interval_s, due_s - loop.time()))

    def _scrub_batch(self, start: bytes) -> tuple[bytes | None, Usage]:
        engine = self._engine()
        with engine.read() as reader:
            return scrub(reader, start, BATCH_PAIRS), engine.usage()


def _batches_left(usage: Usage, batches_done: int) -> float:
    """Estimate the rest of a scan. The minimum covers pairs that were deleted behind the scan."""
    total = 1 + usage.pairs / BATCH_PAIRS + usage.used_bytes / SCRUB_BYTES_MAX
    return max(total - batches_done, total / 8)
