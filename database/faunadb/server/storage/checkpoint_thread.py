"""The thread that syncs checkpoints, and their timer. `disk/checkpoint.py` has the steps.

Note: the thread does nothing else, because commits wait for it when the disk is slow.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from faunadb.disk.checkpoint import INTERVAL_S, Callback, Checkpointer


class CheckpointThread:
    """Moves the blocking steps of `checkpoints` off the running event loop.

    `act` runs a callback in the member's context. `on_fatal` is called on the thread that failed
    and must end the process.
    """

    def __init__(
        self,
        checkpoints: Checkpointer,
        act: Callable[[Callback], None],
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self._checkpoints = checkpoints
        self._act = act
        self._on_fatal = on_fatal
        self._loop = asyncio.get_running_loop()
        self._executor = ThreadPoolExecutor(1, "checkpoints")
        checkpoints.run = self._submit

    async def run(self) -> None:
        """Take a checkpoint of a changed state periodically, until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            self._act(self._checkpoints.request_if_changed)

    def close(self) -> None:
        """Stop the thread, waiting for a sync in progress."""
        self._executor.shutdown()

    def _submit(self, work: Callback, done: Callback) -> None:
        self._executor.submit(self._work, work, done)

    def _work(self, work: Callback, done: Callback) -> None:
        try:
            work()
        except BaseException as error:  # noqa: BLE001 - every failure must reach on_fatal
            self._on_fatal(error)
        else:
            self._loop.call_soon_threadsafe(self._act, done)
