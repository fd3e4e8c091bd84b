"""Adapters between snapshot files (`disk`) and the snapshot transfer protocol (`net`).

The two packages do not import each other. Disk I/O runs on an executor, so a slow disk never delays
a heartbeat.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import Executor, Future

from faunadb.disk.ports import CopyAborted
from faunadb.disk.snapshot_transfer import ChunkReader, Receiver
from faunadb.disk.snapshots import CHUNK_BYTES, Snapshot, Snapshots, decode_manifest
from faunadb.errors import Corrupt
from faunadb.ports import Files
from faunadb.raft.entries import MemberId
from faunadb.server.storage.transfer_log import TransferLog

ABANDONED_S = 120.0
READ_AHEAD_CHUNKS = 3  # without read-ahead, each chunk waits for two event loop iterations


class OutgoingSnapshot:
    """A `ChunkSource` that reads a retained snapshot.

    A snapshot that turns out to be corrupt is abandoned, so that the next request gets another one.
    Otherwise joins and backups would fail until the next snapshot became due.
    """

    def __init__(
        self, files: Files, snapshot: Snapshot, executor: Executor, snapshots: Snapshots
    ) -> None:
        self._source, self._executor = ChunkReader(files, snapshot), executor
        self._snapshot, self._snapshots = snapshot, snapshots
        snapshots.readers += 1
        self.digest = self._source.digest
        self.manifest_block = self._source.manifest_block
        self.data_bytes = self._source.data_bytes
        self._reads: dict[int, Future[bytes]] = {}  # by offset

    async def chunk(self, offset: int) -> bytes:
        """Return the chunk at `offset` and start reading the next ones. Raises `Corrupt`."""
        read_ahead = range(offset + CHUNK_BYTES, self.data_bytes, CHUNK_BYTES)[:READ_AHEAD_CHUNKS]
        self._reads = {
            position: self._reads.get(position) or self._executor.submit(self._read, position)
            for position in (offset, *read_ahead)
        }
        read = self._reads.pop(offset)
        return read.result() if read.done() else await asyncio.wrap_future(read)

    def _read(self, offset: int) -> bytes:
        try:
            return self._source.chunk(offset)
        except Corrupt:
            self._snapshots.discard(self._snapshot)
            raise

    async def chunks(self, offset: int) -> AsyncGenerator[bytes, None]:
        """Yield the data from `offset`, which need not be a chunk boundary, to the end."""
        chunk_number, skip = divmod(offset, 1024 * 1024)
        position = chunk_number * 1024 * 1024
        while position < self.data_bytes:
            data = await self.chunk(position)
            yield data[skip:]
            position, skip = position + len(data), 0
            await asyncio.sleep(0)  # neither a completed read nor a fast client suspends this task

    def close(self) -> None:
        """Close the file after any pending reads, which would otherwise report it as corrupt."""
        self._executor.submit(self._source.close)
        self._snapshots.readers -= 1


class IncomingSnapshots:
    """A `ChunkSink` that writes to disk and calls `on_received` for each complete snapshot."""

    def __init__(
        self,
        receiver: Receiver,
        executor: Executor,
        log: TransferLog,
        on_received: Callable[[MemberId, Snapshot], None],
    ) -> None:
        self._receiver, self._executor, self._on_received = receiver, executor, on_received
        self._log, self._step = log, log.start(MemberId(0), None)  # the latest transfer
        self._expiry: asyncio.TimerHandle | None = None
        self._postpone_expiry()  # an earlier process may have left a partial snapshot

    def _postpone_expiry(self) -> None:
        """Delete a partly received snapshot once no sender has continued it for a while."""
        if self._expiry is not None:
            self._expiry.cancel()
        loop = asyncio.get_running_loop()
        self._expiry = loop.call_later(ABANDONED_S, self._executor.submit, self._receiver.discard)

    async def begin(self, sender: MemberId, digest: bytes, manifest_block: bytes) -> int:
        self._step = self._log.start(sender, decode_manifest(manifest_block))
        self._postpone_expiry()
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(
            self._executor, self._receiver.begin, manifest_block, digest
        )

    async def add(self, offset: int, data: memoryview) -> int:
        self._postpone_expiry()
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._executor, self._receiver.add, offset, data)

    async def finish(self) -> bool:
        loop = asyncio.get_running_loop()
        try:
            snapshot = await loop.run_in_executor(self._executor, self._receiver.finish)
        except (Corrupt, CopyAborted) as error:
            self._log.failed("snapshot_receive_failed", self._step, repr(error))
            return False
        self._log.succeeded("snapshot_received", self._step)
        self._on_received(self._step.peer, snapshot)
        return True

    def interrupted(self, sender: MemberId, error: str) -> None:
        step = self._step if self._step.peer == sender else self._log.start(sender, None)
        self._log.failed("snapshot_receive_failed", step, error)
