"""Background tasks that send and install snapshots, and compact and scrub the state.

`StoragePolicy` makes the decisions. This module drives it with asyncio tasks and runs its blocking
steps (copying, receiving, verifying) on one dedicated thread, so they never overlap and never block
the event loop. Snapshots are sent to at most two members at a time.

Note: installing a snapshot closes the previous storage engine, which must have no readers by then.
The member has already closed its read views, and every other reader runs on the snapshot thread
or in the `BlockReader` or the `Scrubber`.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Protocol

from faunadb.disk.directory import DataDirectory
from faunadb.disk.scrub.batches import Scrub
from faunadb.disk.stream.outgoing import OutgoingTransfers, Purpose
from faunadb.disk.stream.progress import CopyProgress
from faunadb.disk.stream.sender import RecentLog
from faunadb.disk.wal.writer import LOG_MEMORY_BYTES
from faunadb.errors import Corrupt
from faunadb.node.admin.models import CopyKind, CopyReport
from faunadb.node.cluster.compaction_scheduler import CompactionStage
from faunadb.node.overload.pacer import COMPACTION_SHARE, Pacer
from faunadb.ports import Files, Log, SpaceVerdict, WriteCost
from faunadb.raft.entries import Index, MemberId, SnapshotMeta
from faunadb.raft.events import SendSnapshot
from faunadb.server.storage.block_reader import BlockReader
from faunadb.server.storage.compactor import Pause
from faunadb.server.storage.policy import SENDS_MAX, SENDS_QUEUED_MAX, StoragePolicy
from faunadb.server.storage.scrubber import Scrubber
from faunadb.store.keyspace.ports import KeyValue, Reader

COMPACTION_POLL_S = 0.005  # while a compaction has nothing to copy, and cannot switch yet
ABANDONED_S = 120.0  # a partly received state is deleted after one to two of these without a block
OLD_STATE_GRACE_S = 0.5  # for queries that were started on the old state file to open it
LOG_CHECK_S = 2.0  # the interval of the check that the log has not been deleted


class Transfer(Protocol):
    """Sends a snapshot over a dedicated connection and returns whether the peer stored it."""

    def __call__(self, request: SendSnapshot) -> Awaitable[bool]: ...


class StorageManager:
    """The server's implementation of `StorageService`. `run` must be running as a task.

    `transfer` is None for a member without peers. `swapped` receives the new state after an
    install. `act` runs a callback in the member's context. `on_fatal` must end the process.
    """

    def __init__(
        self,
        directory: DataDirectory,
        files: Files,
        log: Log,
        *,
        recent_log: RecentLog,
        pacer: Pacer,
        transfer: Transfer | None,
        swapped: Callable[[KeyValue], None],
        act: Callable[[Callable[[], None]], None],
        on_fatal: Callable[[BaseException], None],
        log_memory_bytes: int = LOG_MEMORY_BYTES,
    ) -> None:
        self.policy = StoragePolicy(
            directory,
            files,
            log,
            recent_log=recent_log,
            now_s=time.monotonic,
            memory_bytes=log_memory_bytes,
        )
        self.receiving: tuple[MemberId, CopyProgress] | None = None  # with its sender
        self._directory = directory
        self._transfer = transfer
        self._swapped = swapped
        self._act = act
        self._on_fatal = on_fatal
        self._executor = ThreadPoolExecutor(1, "snapshots")
        self._pacer = pacer
        self.block_reader = BlockReader(pacer)
        scrub = Scrub(directory.state, directory.checkpoints, time.time)
        self.scrubber = Scrubber(scrub, act, pacer)
        self._may_compact = asyncio.Event()
        self._sends = asyncio.Queue[tuple[SendSnapshot, Callable[[bool], None]]](SENDS_QUEUED_MAX)
        # Installs and discards, in order. Raft limits their number.
        self._replacements = asyncio.Queue[Callable[[], Awaitable[None]]]()
        self._install_ended = asyncio.Event()

    # ------------------------------------------------------------ StorageService

    @property
    def outgoing(self) -> OutgoingTransfers:
        return self.policy.outgoing

    def send(self, request: SendSnapshot, done: Callable[[bool], None]) -> None:
        """Queue a transfer. `done` is called once, with whether the peer stored the snapshot."""
        try:
            self._sends.put_nowait((request, done))
        except asyncio.QueueFull:
            done(False)  # noqa: FBT003 - the callback takes a positional flag

    def install(self, meta: SnapshotMeta, done: Callable[[], None], *, keeps_log: bool) -> None:
        """Start replacing the state with a received snapshot. `done` is called after the swap."""
        self.policy.begin_install(meta, done, keeps_log=keeps_log)
        self._replacements.put_nowait(self._install)

    @property
    def wants_discard(self) -> bool:
        return self.policy.replacement.wants_discard

    def discard(self) -> None:
        """Start deleting the state, which the leader has allowed."""
        self._replacements.put_nowait(self._discard)

    @property
    def is_confirmed(self) -> bool:
        return self._directory.checkpoints.is_confirmed

    def confirm(self) -> None:
        self._directory.checkpoints.confirm()

    def verify_first(
        self, prefixes: Iterable[bytes], done: Callable[[], None] | None = None
    ) -> None:
        self.scrubber.verify_first(prefixes, done)

    @property
    def stage(self) -> CompactionStage:
        return self.policy.stage

    def tick(self, applied: Index, *, may_start: bool) -> Index:
        """Start a due compaction. Return the last index that may leave the in-memory log."""
        result = self.policy.tick(applied, may_start=may_start)
        if result.may_compact:
            self._may_compact.set()
        return result.evict_through

    def may_write(self, *, only_deletes: bool) -> bool:
        return self.policy.may_write(only_deletes=only_deletes)

    def check(self, cost: WriteCost, *, only_deletes: bool) -> SpaceVerdict:
        return self.policy.check(cost, only_deletes=only_deletes)

    def has_room(self, cost: WriteCost) -> bool:
        return self.policy.has_room(cost)

    def has_spare_space(self, cost: WriteCost) -> bool:
        return self.policy.has_spare_space(cost)

    # ------------------------------------------------------------ for the server

    def copies(self) -> tuple[CopyReport, ...]:
        """Return the progress of the copies that this member sends or receives."""
        reports = [
            _copy_report(each.purpose.value, each.to or None, each.progress)
            for each in self.policy.outgoing.running
        ]
        if self.receiving is not None:
            reports.append(_copy_report("incoming", *self.receiving))
        return tuple(reports)

    def end_install(self) -> None:
        """End an install once the log continues the new state, as after a restart record."""
        self.policy.end_install(self._swapped)
        self._install_ended.set()
        self._install_ended.clear()

    async def wait_for_install(self) -> None:
        """Wait for the next end of an install."""
        await self._install_ended.wait()

    async def run_blocking[Result](self, work: Callable[[], Result]) -> Result:
        """Run `work` on the snapshot thread."""
        return await asyncio.get_running_loop().run_in_executor(self._executor, work)

    async def read_state(self, work: Callable[[Reader], None]) -> None:
        """Run `work` on the snapshot thread, where the state cannot be closed under it."""

        def read() -> None:
            with self._directory.engine.read() as reader:
                work(reader)

        await self.run_blocking(read)

    # ------------------------------------------------------------ background tasks

    async def run(self) -> None:
        """Run the background tasks until cancelled. An error that ends one of them is fatal."""
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.TaskGroup() as group:
                for work in (
                    self._compact_loop(loop),
                    *(self._send_loop() for _ in range(SENDS_MAX)),
                    self._replace_loop(loop),
                    self._expire_loop(),
                    self._check_log_loop(),
                    self.scrubber.run(),
                ):
                    group.create_task(self._report_fatal_errors(work))
        finally:
            self.policy.outgoing.close()
            self.block_reader.close()
            self.scrubber.close()
            self._executor.shutdown(wait=True)

    async def _compact_loop(self, loop: asyncio.AbstractEventLoop) -> None:
        while True:
            await self._may_compact.wait()
            await self._compact(loop)
            self._may_compact.clear()

    async def _compact(self, loop: asyncio.AbstractEventLoop) -> None:
        work_s = 0.0  # of the latest step
        for step in self.policy.compact():
            if step is Pause.YIELD:
                await asyncio.sleep(self._pacer.pause_s(work_s, COMPACTION_SHARE))
            elif step is Pause.WAIT:
                await asyncio.sleep(COMPACTION_POLL_S)
            elif step is Pause.SWITCHED:
                await asyncio.sleep(OLD_STATE_GRACE_S)
                await self._remove_old_state(loop)
            else:
                work_s = await loop.run_in_executor(self._executor, _cpu_time_s, step)

    async def _send_loop(self) -> None:
        while True:
            request, done = await self._sends.get()
            backoff = self.block_reader.backoffs[Purpose.MEMBER]
            is_stored = False
            try:
                if self._transfer is not None and not backoff.remaining_s:
                    is_stored = await self._transfer(request)
            except Exception as error:  # noqa: BLE001 - a failure boundary
                backoff.fail(error)
            if is_stored:
                backoff.reset()
            self._act(partial(done, is_stored))  # After a failure, the leader asks the next source.

    async def _replace_loop(self, loop: asyncio.AbstractEventLoop) -> None:
        while True:
            replace = await self._replacements.get()
            await replace()
            await self._remove_old_state(loop)

    async def _install(self) -> None:
        built = await self.run_blocking(self._directory.adopt_incoming)
        self._act(partial(self.policy.commit_install, built, self.end_install))
        if self.policy.installing is not None:
            await self.wait_for_install()

    async def _discard(self) -> None:
        empty = await self.run_blocking(self._directory.create_state)
        self._act(partial(self.policy.discard, empty, self._swapped))

    async def _expire_loop(self) -> None:
        while True:
            await asyncio.sleep(ABANDONED_S)
            await self.run_blocking(self._directory.incoming.discard_if_unused)

    async def _check_log_loop(self) -> None:
        while True:
            await asyncio.sleep(LOG_CHECK_S)
            # The check may lack a file descriptor. A failed disk is detected by the writes.
            with suppress(OSError):
                await self.run_blocking(self._directory.wal.check_not_deleted)

    async def _remove_old_state(self, loop: asyncio.AbstractEventLoop) -> None:
        is_durable = asyncio.Event()
        self._act(partial(self._directory.checkpoints.request, is_durable.set))
        await is_durable.wait()
        await self.block_reader.finish_reads()
        await self.scrubber.finish_read()
        await loop.run_in_executor(self._executor, self.policy.remove_old)

    async def _report_fatal_errors(self, work: Coroutine[None, None, None]) -> None:
        try:
            await work
        except (Corrupt, OSError) as error:
            self._on_fatal(error)


def _cpu_time_s(step: Callable[[], None]) -> float:
    """Run `step`, and return the CPU time that it took."""
    started_s = time.thread_time()
    step()
    return time.thread_time() - started_s


def _copy_report(kind: CopyKind, peer: int | None, progress: CopyProgress) -> CopyReport:
    return CopyReport(
        kind=kind,
        peer=peer,
        done_bytes=progress.position.done_bytes,
        total_bytes=progress.position.total_bytes,
        lag_entries=progress.lag_entries,
        restarts=progress.position.restarts,
        remaining_s=progress.remaining_s,
        error=progress.error,
    )
