"""Snapshots between disk and network: neither knows the other.

Disk work happens on a thread of its own, so that a slow disk never delays a heartbeat.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import Executor, Future

from faunadb.disk.ports import CopyAborted
from faunadb.disk.snapshot_transfer import Receiver, Source
from faunadb.disk.snapshots import CHUNK_BYTES, Snapshot, Snapshots
from faunadb.errors import Corrupt
from faunadb.ports import Files
from faunadb.raft.entries import MemberId

CHUNKS_AHEAD_MAX = 3  # else each read costs its sender two turns of a busy event loop


class OutgoingSnapshot:
    """Implements `net.transfer.Source`. A snapshot whose data are broken is given up.

    Whoever asks next gets another one; else no member could join, and no backup be made, until
    so much was written that a new snapshot is due.
    """

    def __init__(
        self, files: Files, snapshot: Snapshot, threads: Executor, kept: Snapshots
    ) -> None:
        self._source, self._threads = Source(files, snapshot), threads
        self._snapshot, self._kept = snapshot, kept
        self.digest = self._source.digest
        self.manifest_block = self._source.manifest_block
        self.data_bytes = self._source.data_bytes
        self._reads: dict[int, Future[bytes]] = {}  # by offset

    async def chunk(self, offset: int) -> bytes:
        """Return a chunk, and begin to read the next ones. Raises `Corrupt`."""
        following = range(offset + CHUNK_BYTES, self.data_bytes, CHUNK_BYTES)[:CHUNKS_AHEAD_MAX]
        self._reads = {
            at: self._reads.get(at) or self._threads.submit(self._read, at)
            for at in (offset, *following)
        }
        read = self._reads.pop(offset)
        return read.result() if read.done() else await asyncio.wrap_future(read)

    def _read(self, offset: int) -> bytes:
        try:
            return self._source.chunk(offset)
        except Corrupt:
            self._kept.give_up(self._snapshot)
            raise

    async def chunks(self, offset: int) -> AsyncGenerator[bytes, None]:
        """Yield all data from `offset` on."""
        whole, rest = divmod(offset, 1024 * 1024)
        at = whole * 1024 * 1024
        while at < self.data_bytes:
            data = await self.chunk(at)
            yield data[rest:]
            at, rest = at + len(data), 0

    def close(self) -> None:
        """Close the file behind a read that nobody waits for any more: it would seem damaged."""
        self._threads.submit(self._source.close)


class IncomingSnapshots:
    """Implements `net.transfer.Sink`; `received` is told of each that is durable and whole."""

    def __init__(
        self,
        receiver: Receiver,
        threads: Executor,
        received: Callable[[MemberId, Snapshot], None],
    ) -> None:
        self._receiver, self._threads, self._received = receiver, threads, received
        self._sender = MemberId(0)

    async def begin(self, sender: MemberId, digest: bytes, manifest_block: bytes) -> int:
        self._sender = sender
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(
            self._threads, self._receiver.begin, manifest_block, digest
        )

    async def add(self, offset: int, data: bytes) -> int:
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._threads, self._receiver.add, offset, data)

    async def finish(self) -> bool:
        loop = asyncio.get_running_loop()
        try:
            snapshot = await loop.run_in_executor(self._threads, self._receiver.finish)
        except (Corrupt, CopyAborted):
            return False
        self._received(self._sender, snapshot)
        return True
