"""The thread that reads the blocks of outgoing snapshots, and their throttle.

The thread keeps disk reads off the event loop, but it shares the GIL with the loop. After each
block with pairs, a transfer therefore pauses as the `Pacer` decides. Delaying a block of entries
would make the transfer longer without making it cheaper.

A snapshot for a member restores redundancy, so it does not yield to queries. A backup does, but
only while its cursor passes two bytes for each one written, so that yielding cannot make it fail.
"""

import asyncio
import time
from collections.abc import AsyncGenerator
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing

from faunadb.disk.stream.blocks import LENGTH, encode
from faunadb.disk.stream.outgoing import Purpose, StreamAborted, Transfer
from faunadb.disk.stream.sender import BlockRead
from faunadb.failures import Boundary
from faunadb.node.overload.pacer import BACKUP_SHARE_MIN, FULL_SHARE, Pacer
from faunadb.server.storage.backoff import Backoff

EMPTY_BLOCK_PAUSE_S = 0.02  # while the state has not reached the index that the receiver needs
PASSED_PER_WRITTEN_MIN = 2


class BlockReader:
    """Reads blocks. A transfer may begin only when the pause in `backoffs` has ended.

    `sent_bytes` is the total size of the blocks that it has yielded.
    """

    def __init__(self, pacer: Pacer) -> None:
        self._pacer = pacer
        self.sent_bytes = 0
        self.backoffs = {
            Purpose.BACKUP: Backoff(Boundary.BACKUP, time.monotonic),
            Purpose.MEMBER: Backoff(Boundary.SNAPSHOT, time.monotonic),
        }
        self._executor = ThreadPoolExecutor(1, "blocks")

    async def blocks(self, transfer: Transfer) -> AsyncGenerator[bytes]:
        """Yield the remaining blocks, encoded. Raises ConnectionError if the transfer fails."""
        loop = asyncio.get_running_loop()
        behind_bytes = 0
        try:
            while transfer.end_index is None:
                read = transfer.begin_block()
                # A cancelled read must still run, because that ends its transaction.
                data, cpu_s = await asyncio.shield(loop.run_in_executor(self._executor, _run, read))
                transfer.end_block(read)
                self.sent_bytes += len(data)
                yield data
                behind_bytes += PASSED_PER_WRITTEN_MIN * read.entries_bytes
                behind_bytes = max(0, behind_bytes - read.passed_bytes)
                if read.passed_bytes:
                    may_yield = transfer.purpose is Purpose.BACKUP and not behind_bytes
                    share_min = BACKUP_SHARE_MIN if may_yield else FULL_SHARE
                    await asyncio.sleep(self._pacer.pause_s(cpu_s, share_min))
                elif not (read.entries_bytes or read.is_last):
                    await asyncio.sleep(EMPTY_BLOCK_PAUSE_S)
        except StreamAborted as error:
            raise ConnectionError(str(error)) from error
        except Exception as error:
            self.backoffs[transfer.purpose].fail(error)
            raise ConnectionError(f"cannot read the state: {error!r}") from error

    async def download(self, transfer: Transfer) -> AsyncGenerator[bytes]:
        """Yield each block after its length."""
        async with aclosing(self.blocks(transfer)) as blocks:
            async for data in blocks:
                yield LENGTH.pack(len(data)) + data
        self.backoffs[transfer.purpose].reset()

    async def finish_reads(self) -> None:
        """Wait for the reads that have begun, so that a replaced state can be closed."""
        await asyncio.get_running_loop().run_in_executor(self._executor, lambda: None)

    def close(self) -> None:
        """Stop the thread after the reads that have begun. No further block may begin."""
        self._executor.shutdown()


def _run(read: BlockRead) -> tuple[bytes, float]:
    """Return the encoded block and the CPU time that it took."""
    started_s = time.thread_time()
    return encode(read.run()), time.thread_time() - started_s
