"""The thread of the scrub, and its pace. `disk/scrub/batches.py` chooses and verifies the batches.

The thread shares the GIL with the event loop and the disk with the log, so it pauses after each
batch. It works half of the time while there is a sign of damage, or while ranges are due and the
event loop is idle. Otherwise it works 2% of the time, or as much more as a pass needs to end within
`PASS_S_MAX`. Two passes and the hour between them take less than a day.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from faunadb.disk.checkpoint import Callback
from faunadb.disk.scrub.batches import BATCH_BYTES, Batch, Queue, Scrub

BACKGROUND_SHARE = 0.02
PASS_S_MAX = 10 * 3600.0
POLL_S = 15.0  # while no range needs to be read
IDLE_CPU_SHARE = 0.15  # an event loop that uses less of a core is idle
LOAD_WINDOW_S = 1.0


class Scrubber:
    """Drives `scrub`. `act` runs a callback in the member's context.

    `cpu_time_s` returns the CPU time that the calling thread has used.
    """

    def __init__(
        self,
        scrub: Scrub,
        act: Callable[[Callback], None],
        cpu_time_s: Callable[[], float] = time.thread_time,
    ) -> None:
        self._scrub = scrub
        self._act = act
        self._cpu_time_s = cpu_time_s
        self._executor = ThreadPoolExecutor(1, "scrub")
        self._wake = asyncio.Event()
        self._is_loop_idle = True
        self._load_sample = 0.0, 0.0  # the time, and the CPU time of the event loop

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
        self._load_sample = loop.time(), self._cpu_time_s()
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
            self._measure_load(loop.time())

    async def finish_read(self) -> None:
        """Wait for the read that has begun, so that a replaced state can be closed."""
        await asyncio.get_running_loop().run_in_executor(self._executor, lambda: None)

    def close(self) -> None:
        """Stop the thread after the read that has begun."""
        self._executor.shutdown()

    def _pause_s(self, batch: Batch, work_s: float) -> float:
        is_due = Queue.DUE in batch.waiting
        is_fast = Queue.URGENT in batch.waiting or (is_due and self._is_loop_idle)
        period_s = 2 * work_s if is_fast else work_s / BACKGROUND_SHARE
        # The due ranges may get only every second batch.
        period_s_max = PASS_S_MAX / 2 * BATCH_BYTES / max(BATCH_BYTES, batch.state_bytes)
        return min(period_s, period_s_max, POLL_S + work_s) - work_s

    def _measure_load(self, now_s: float) -> None:
        sampled_s, sampled_cpu_s = self._load_sample
        if now_s - sampled_s >= LOAD_WINDOW_S:
            cpu_s = self._cpu_time_s()
            self._is_loop_idle = cpu_s - sampled_cpu_s < IDLE_CPU_SHARE * (now_s - sampled_s)
            self._load_sample = now_s, cpu_s
