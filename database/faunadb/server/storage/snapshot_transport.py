"""Adapters between streamed snapshots (`disk`) and the snapshot transfer protocol (`net`).

The two packages do not import each other. Disk I/O runs on other threads, so a slow disk never
delays a heartbeat.
"""

import time
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from functools import partial

from faunadb.disk.directory import DataDirectory
from faunadb.disk.stream.blocks import Acceptance, Block, Offer, Position, decode, encode
from faunadb.disk.stream.outgoing import Purpose, Transfer
from faunadb.disk.stream.outrun import CopyOutrun, OutrunWatch
from faunadb.disk.stream.progress import CopyProgress
from faunadb.errors import Corrupt
from faunadb.net.snapshot_transfer import Outcome
from faunadb.raft.entries import MemberId, SnapshotMeta
from faunadb.raft.events import SendSnapshot
from faunadb.server.storage.manager import StorageManager
from faunadb.server.storage.transfer_log import TransferLog, TransferStep


class OutgoingSnapshot:
    """A `BlockSource` for the snapshot that Raft has requested. The caller must call `close`."""

    def __init__(self, manager: StorageManager, offer: Offer, request: SendSnapshot) -> None:
        self._manager = manager
        self._request = request
        self.offer = encode(offer)
        self._transfer: Transfer | None = None

    @property
    def index(self) -> int:
        """The index of the snapshot, or 0 until its last block has been read."""
        return (self._transfer and self._transfer.end_index) or 0

    async def blocks(self, acceptance: bytes) -> AsyncGenerator[bytes]:
        accepted = decode(acceptance, Acceptance)
        manager = self._manager
        index_min = max(self._request.index_min, accepted.index_min)
        to = self._request.to
        self._transfer = manager.outgoing.open(Purpose.MEMBER, accepted.after, index_min, to)
        async with aclosing(manager.block_reader.blocks(self._transfer)) as blocks:
            async for data in blocks:
                yield data

    def acknowledge(self, body: bytes) -> None:
        assert self._transfer is not None, "only blocks are acknowledged"
        self._transfer.acknowledge(decode(body, Position))

    def close(self) -> None:
        if self._transfer is not None:
            self._transfer.close()


class IncomingSnapshots:
    """A `BlockSink`. `on_received` offers a snapshot to Raft and returns whether it is wanted.

    A connection that the writes outrun fails, and the leader has the snapshot resumed from its next
    source. `outrun_error` keeps the reason for the later connections of the same snapshot.
    """

    def __init__(
        self,
        directory: DataDirectory,
        manager: StorageManager,
        log: TransferLog,
        on_received: Callable[[MemberId, SnapshotMeta], bool],
    ) -> None:
        self.directory = directory
        self.manager = manager
        self.log = log
        self.on_received = on_received
        self._step = log.start(MemberId(0))  # the latest transfer
        self.outrun_error = ""

    async def begin(self, sender: MemberId, offer: bytes) -> _Writer:
        offered = decode(offer, Offer)
        step = self.log.start(sender, offered.size_bytes)
        self._step = step
        index_min = self.directory.snapshot_index_min
        begin = partial(self.directory.incoming.begin, offered, index_min)
        session, after = await self.manager.run_blocking(begin)
        if after == Position():
            self.outrun_error = ""
        progress = CopyProgress(after, time.monotonic)
        progress.error = self.outrun_error
        self.manager.receiving = sender, progress
        return _Writer(self, session, step, progress, encode(Acceptance(after, index_min)))

    def interrupted(self, sender: MemberId, error: str) -> None:
        step = self._step if self._step.peer == sender else self.log.start(sender)
        if step is self._step:
            self.manager.receiving = None
        self.log.failed("snapshot_receive_failed", step, error)


class _Writer:
    """The `BlockWriter` of one connection."""

    def __init__(
        self,
        sink: IncomingSnapshots,
        session: int,
        step: TransferStep,
        progress: CopyProgress,
        acceptance: bytes,
    ) -> None:
        self._sink = sink
        self._incoming = sink.directory.incoming
        self._session = session
        self._step = step
        self.acceptance = acceptance
        self._progress = progress
        self._mismatch = ""
        self._watch = OutrunWatch(progress.position)

    async def add(self, block: bytes) -> bytes:
        try:
            position, source_index = await self._sink.manager.run_blocking(
                partial(self._add, block)
            )
        except CopyOutrun as error:
            self._sink.outrun_error = str(error)
            raise ConnectionError(str(error)) from error
        self._progress.record(position, source_index)
        self._sink.manager.receiving = self._step.peer, self._progress
        self._sink.log.progressed(self._step, self._progress)
        return encode(position)

    def _add(self, data: bytes) -> tuple[Position, int]:
        block = decode(data, Block)
        try:
            self._incoming.add(self._session, block)
        except Corrupt as error:
            if error.reason != "snapshot":
                raise
            self._mismatch = error.detail  # The sender must learn of it, so keep the connection.
        if not block.metadata:
            self._watch.observe(block, self._incoming.parked_bytes, time.monotonic())
        return block.position, block.source_index

    async def finish(self) -> Outcome:
        manager = self._sink.manager
        log = self._sink.log
        step = self._step
        manager.receiving = None
        if self._mismatch:
            log.failed("snapshot_receive_failed", step, self._mismatch)
            return Outcome.MISMATCH
        meta = await manager.run_blocking(partial(self._incoming.finish, self._session))
        log.succeeded("snapshot_received", step, meta.id.index)
        step = log.start(step.peer, step.size_bytes)
        if self._sink.on_received(step.peer, meta):
            await manager.wait_for_install()
            log.succeeded("snapshot_installed", step, meta.id.index)
        else:
            await manager.run_blocking(self._incoming.discard)
        return Outcome.STORED
