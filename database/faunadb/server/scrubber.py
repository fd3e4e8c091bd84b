"""Is what lies on the disk still what was written? A slow walk over all pairs of the state.

Every value is checked when it is read; what nobody reads for a year is read here (SAFETY 18). A
slice is a few milliseconds of a thread that also copies snapshots, then it rests: a thousand
pairs or four MiB in a second, and an hour after the last pair.

Trap: a slice is a reader, and a reader stops the reuse of pages: it must end soon.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor

from faunadb.disk.lmdb_engine import scrub
from faunadb.disk.ports import Engine

BATCH_PAIRS = 256
BATCH_INTERVAL_S = 0.25
SCAN_INTERVAL_S = 3600.0


class Scrubber:
    """Walks over the present `engine`; `run` raises `Corrupt` when something does not match."""

    def __init__(
        self,
        engine: Callable[[], Engine],
        *,
        batch_interval_s: float = BATCH_INTERVAL_S,
        scan_interval_s: float = SCAN_INTERVAL_S,
    ) -> None:
        self._engine, self._batch_interval_s, self._scan_interval_s = (
            engine,
            batch_interval_s,
            scan_interval_s,
        )
        self.completed_scans = 0

    async def run(self, executor: Executor) -> None:
        """Scrub until cancelled, on one of `executor`."""
        loop = asyncio.get_running_loop()
        next_key: bytes | None = b""
        while True:
            next_key = await loop.run_in_executor(executor, self._scrub_batch, next_key or b"")
            if next_key is None:
                self.completed_scans += 1
            await asyncio.sleep(
                self._scan_interval_s if next_key is None else self._batch_interval_s
            )

    def _scrub_batch(self, start: bytes) -> bytes | None:
        with self._engine().read() as reader:
            return scrub(reader, start, BATCH_PAIRS)
