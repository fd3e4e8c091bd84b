"""Background scrubbing: a slow scan that verifies every checksum and the state hash.

Values are verified whenever they are read. The scrubber finds corruption in data that is rarely
read, and pairs that are missing, stale or extra although every checksum is valid (safety rule 18 in
`docs/internals/safety.md`). It reads at most about 1,000 pairs or 4 MiB per second and pauses for
an hour between scans.

A batch is first verified on the snapshot thread, which brings its pages into memory. It is then
hashed on the event loop, where it is ordered with the application of log entries.

Note: each batch holds a read transaction, which prevents page reuse, so batches must be short.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor

from faunadb.disk.lmdb_engine import scrub
from faunadb.disk.ports import Engine

BATCH_PAIRS = 256
BATCH_INTERVAL_S = 0.25
SCAN_INTERVAL_S = 3600.0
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

    async def run(self, executor: Executor) -> None:
        """Scrub on `executor` until cancelled. Raises `Corrupt` if the state is damaged."""
        loop = asyncio.get_running_loop()
        next_key: bytes | None = b""
        while True:
            start, engine = next_key or b"", self._engine()
            next_key = await loop.run_in_executor(executor, self._scrub_batch, start)
            if engine is not self._engine() or not self._verify_hash(start, next_key):
                next_key = b""  # the state was replaced
            elif next_key is None:
                self.completed_scans += 1
            await asyncio.sleep(
                self._scan_interval_s if next_key is None else self._batch_interval_s
            )

    def _scrub_batch(self, start: bytes) -> bytes | None:
        with self._engine().read() as reader:
            return scrub(reader, start, BATCH_PAIRS)
