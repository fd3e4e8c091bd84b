"""The thread of the scrub, and its pace. `disk/scrub/batches.py` chooses and verifies the batches.

The scrub does not yield while there is a sign of damage. It uses the member's idle time while
ranges are due, and its minimum share for written ranges. In any case, it works as much as a pass
needs to end within `PASS_S_MAX`. The routine pass of a large state is spread over that time. Two
passes and the hour between them take less than a day.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from faunadb.disk.checkpoint import Callback
from faunadb.disk.scrub.batches import BATCH_BYTES, LARGE_STATE_BYTES, Batch, Queue, Scrub
from faunadb.node.overload.pacer import FULL_SHARE, SCRUB_SHARE_MIN, Pacer

PASS_S_MAX = 10 * 3600.0
POLL_S = 15.0  # while no range needs to be read


class Scrubber:
    """Drives `scrub`. `act` runs a callback in the member's context."""

    def __init__(self, scrub: Scrub, act: Callable[[Callback], None], pacer: Pacer) -> None:
        self._scrub = scrub
        self._act = act
        self._pacer = pacer
        self._executor = ThreadPoolExecutor(1, "scrub")
        self._wake = asyncio.Event()

    @property
    def age_s(self) -> float:
        """The time since the least recently verified range was read."""
        return self._scrub.age_s

    def hurry(self) -> None:
        """Verify the whole state soon, because there is a sign of damage."""
        self._scrub.verify_all()
        self._wake.set()

    def verify_first(self, prefixes: Iterable[bytes], done: Callback | None = None) -> None:
        """Verify the keys with these prefixes before all others, and then call `done`."""
        self._scrub.verify_first(prefixes, done)
        self._wake.set()

    async def run(self) -> None:
        """Scrub until cancelled. Raises `Corrupt` if the state is damaged."""
        loop = asyncio.get_running_loop()
        while True:
            self._wake.clear()
            began_s = loop.time()
            pause_s = POLL_S
            if (batch := self._scrub.begin_batch()) is not None:
                # A cancelled read must still run, because that ends its transaction.
                await asyncio.shield(loop.run_in_executor(self._executor, batch.read))
                self._act(partial(self._scrub.end_batch, batch))
                work_s = loop.time() - began_s
                pause_s = self._pause_s(batch, work_s)
                await asyncio.sleep(min(work_s, pause_s))  # `_wake` does not shorten this part
                pause_s -= work_s
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._wake.wait()

    async def finish_read(self) -> None:
        """Wait for the read that has begun, so that a replaced state can be closed."""
        await asyncio.get_running_loop().run_in_executor(self._executor, lambda: None)

    def close(self) -> None:
        """Stop the thread after the read that has begun."""
        self._executor.shutdown()

    def _pause_s(self, batch: Batch, work_s: float) -> float:
        share_min = FULL_SHARE if Queue.URGENT in batch.waiting else SCRUB_SHARE_MIN
        share_max = FULL_SHARE if Queue.DUE in batch.waiting else share_min
        pause_s = self._pacer.pause_s(work_s, share_min, share_max)
        period_s_max = PASS_S_MAX * BATCH_BYTES / max(BATCH_BYTES, batch.state_bytes)
        if batch.is_routine and batch.state_bytes >= LARGE_STATE_BYTES:
            pause_s = POLL_S
        else:
            period_s_max /= 2  # The due ranges may get only every second batch.
        return min(pause_s, period_s_max - work_s, POLL_S)
