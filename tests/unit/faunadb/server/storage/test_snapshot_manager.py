"""Tests of taking, dropping, sending and installing snapshots, and of scrubbing the state.

They use a simulated disk and a real event loop. "Safety rule" refers to docs/internals/safety.md.
"""

import asyncio
import errno
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from functools import partial
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from faunadb.disk.ports import CopyAborted
from faunadb.disk.snapshots import TAKING
from faunadb.disk.space import MIB, SNAPSHOT_LOG_BYTES, admit, last_reserve_bytes
from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.sender import SenderLimits
from faunadb.disk.wal.writer import LOG_MEMORY_BYTES, SealedSegment
from faunadb.errors import Corrupt
from faunadb.node.cluster.snapshot_scheduler import SnapshotStage
from faunadb.ports import LogRestart, SpaceVerdict, WriteCost
from faunadb.raft.entries import Index, MemberId, SnapshotMeta
from faunadb.raft.events import SendSnapshot, Write
from faunadb.server.storage.scrubber import Scrubber
from faunadb.server.storage.snapshot_manager import SnapshotManager, Transfer
from faunadb.store.keyspace.ports import KeyValue
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage

HANG_S = 60.0
PLENTY_BYTES = 1 << 40
LAST_RESERVE_BYTES = last_reserve_bytes(0)
SHORT_BYTES = LAST_RESERVE_BYTES + 50_000  # free space that is enough only for a snapshot
TWO = MemberId(2)


class FakeLog:
    """A log that records restarts and compactions."""

    def __init__(self) -> None:
        self.restarts: list[LogRestart] = []
        self.compactions: list[Index] = []

    def submit(self, write: Write | LogRestart) -> None:
        assert isinstance(write, LogRestart)
        self.restarts.append(write)

    def compact(self, through: Index) -> None:
        self.compactions.append(through)

    def oldest_sync_age_s(self) -> float:
        return 0.0

    def close(self) -> None:
        """Do nothing."""


class Harness:
    """A `SnapshotManager` on one member's storage, with its callbacks recorded.

    `transfer_succeeds` is the result of every transfer, or None for a manager that cannot send.
    """

    def __init__(
        self,
        *,
        transfer_succeeds: bool | None = None,
        existing_log_bytes: int = 0,  # WAL written by earlier processes
    ) -> None:
        self.disk = SimDisk(Random(1), capacity_bytes=PLENTY_BYTES)
        self.storage = Storage(self.disk, Random(2))
        self.directory = self.storage.open()
        self.apply_writes()
        if existing_log_bytes:
            self.directory.wal._sealed.append(SealedSegment(1, 1 << 40, existing_log_bytes))
        self.log = FakeLog()
        self.swapped: list[KeyValue] = []
        self.transfers: list[SendSnapshot] = []
        self.events = 0
        self.fatal: list[BaseException] = []

        async def transfer(request: SendSnapshot) -> bool:
            assert request.to == self.manager.sending
            self.transfers.append(request)
            return bool(transfer_succeeds)

        chosen: Transfer | None = transfer
        self.manager = SnapshotManager(
            self.directory,
            self.disk,
            self.log,
            transfer=None if transfer_succeeds is None else chosen,
            swapped=self.swapped.append,
            verify_hash=lambda _start, _end: True,
            act=self._act,
            on_fatal=self.fatal.append,
        )

    def _act(self, event: Callable[[], None]) -> None:
        self.events += 1
        event()

    def apply_writes(self, count: int = 1) -> None:
        for _ in range(count):
            self.storage.append(1)
            self.storage.commit_and_apply()
        self.storage.checkpoint()

    def set_free_space(self, free_bytes: int) -> None:
        self.disk.capacity_bytes = PLENTY_BYTES
        used = PLENTY_BYTES - self.disk.free_bytes()
        self.disk.capacity_bytes = used + free_bytes

    def tick(self, *, may_start: bool) -> None:
        self.manager.tick(Index(self.storage.applied), may_start=may_start)

    def set_least_space_for_writes(self) -> None:
        """Shrink the volume until it has just enough space for ordinary writes."""
        self.manager.policy.admission, free_bytes = None, LAST_RESERVE_BYTES
        while True:
            self.set_free_space(free_bytes)
            if admit(self.manager.policy._measure(Index(self.storage.applied))).available:
                return
            free_bytes += 500

    async def take_snapshot(self) -> bool:
        """Request a snapshot of the current state and return whether it was taken."""
        self.tick(may_start=True)
        return await self.manager.take_now()

    def receive(self, count: int = 9) -> SnapshotMeta:
        """Receive the state that another member has after `count` rounds of writes."""
        other = Storage(SimDisk(Random(3)), Random(4), member_id=2)
        other.open()
        for _ in range(count):
            other.append(1)
            other.commit_and_apply()
        return self.storage.receive_from(other)

    @property
    def indexes(self) -> list[int]:
        return [snapshot.id.index for snapshot in self.directory.snapshots.all()]


@asynccontextmanager
async def running(harness: Harness) -> AsyncIterator[Harness]:
    """Run the manager's tasks. If they crash, the test fails instead of waiting forever."""
    try:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(harness.manager.run())
            # The simulated engine is not thread-safe, so the scrubber's initial scan on the
            # snapshot thread must finish before the test writes.
            await until(lambda: harness.manager.scrubber.completed_scans)
            yield harness
            task.cancel()
    finally:
        assert not harness.fatal


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(HANG_S):
        while not condition():  # noqa: ASYNC110 - other threads change the condition
            await asyncio.sleep(0.001)


def test_snapshot_is_taken_after_enough_writes() -> None:
    """The log is compacted up to the older of the two snapshots (safety rules 17 and 21)."""

    def tick_until_snapshot(harness: Harness) -> bool:
        if harness.indexes[-1:] == [harness.storage.applied]:
            return harness.manager.stage is not SnapshotStage.TAKING
        harness.tick(may_start=True)  # repeated, because a tick during earlier work is ignored
        return False

    async def run() -> None:
        async with running(Harness()) as harness:
            harness.tick(may_start=True)
            assert [] == harness.indexes
            for number in (1, 2, 3):
                harness.apply_writes()
                harness.directory.engine.end_write(SNAPSHOT_LOG_BYTES + 1)  # type: ignore[attr-defined]
                await until(partial(tick_until_snapshot, harness))
                assert min(number, 2) <= len(harness.indexes)
            assert 2 == len(harness.indexes)
            harness.manager.tick(Index(20_000), may_start=True)
            assert harness.indexes[0] == harness.log.compactions[-1]
            assert harness.indexes[1] == harness.manager.newest().id.index  # type: ignore[union-attr]

    asyncio.run(run())


def test_log_is_not_compacted_beyond_the_checkpoint() -> None:
    """A restart replays the log from there (safety rule 16)."""
    harness, steps = Harness(), list[Callable[[], None]]()
    checkpoints, durable = harness.directory.checkpoints, harness.storage.applied
    checkpoints.run = lambda work, done: steps.extend((work, done))
    for _ in range(2):
        harness.apply_writes()
        harness.manager.policy.take()
    harness.tick(may_start=False)
    while steps:
        steps.pop(0)()
    harness.tick(may_start=False)

    assert [durable, harness.indexes[0]] == harness.log.compactions


def test_tick_during_a_snapshot_does_not_schedule_another() -> None:
    """Such a tick still sees the log size that made the running snapshot due."""

    async def run() -> None:
        harness, loop = (
            Harness(existing_log_bytes=2 * SNAPSHOT_LOG_BYTES),
            asyncio.get_running_loop(),
        )
        copies: list[str] = []

        async def tick() -> None:
            harness.tick(may_start=True)

        def copy_to(path: str, check_cancelled: Callable[[], None]) -> None:
            copies.append(path)
            asyncio.run_coroutine_threadsafe(tick(), loop).result()
            engine.copy_to(path, check_cancelled)

        engine = harness.directory.engine
        slow: Any = SimpleNamespace(
            copy_to=copy_to,
            read=engine.read,
            usage=engine.usage,
            written_bytes=engine.written_bytes,
            page_bytes=engine.page_bytes,
        )
        harness.directory.state.engine = slow
        async with running(harness):
            assert await harness.take_snapshot()
            assert await harness.take_snapshot()
        assert 2 == len(copies)

    asyncio.run(run())


def test_due_snapshot_waits_for_permission_and_reports_its_stage() -> None:
    async def run() -> None:
        async with running(Harness(existing_log_bytes=SNAPSHOT_LOG_BYTES + 1)) as harness:
            stages: set[SnapshotStage] = set()

            def record_stage(_: int, operation: str, path: str) -> None:
                if (operation, path) == ("pwrite", f"{TAKING}/data.mdb"):
                    stages.add(harness.manager.stage)

            harness.disk.plan = record_stage
            for _ in range(3):
                harness.tick(may_start=False)
                await asyncio.wrap_future(harness.manager._executor.submit(int))
            assert (SnapshotStage.DUE, []) == (harness.manager.stage, harness.indexes)
            harness.tick(may_start=True)
            await until(
                lambda: harness.indexes and harness.manager.stage is not SnapshotStage.TAKING
            )
            assert {SnapshotStage.TAKING} == stages

    asyncio.run(run())


@pytest.mark.parametrize(
    ("log_bytes", "free_bytes"),
    [
        (2 * SNAPSHOT_LOG_BYTES + 1, PLENTY_BYTES // 2),
        (SNAPSHOT_LOG_BYTES + 1, 8 * MIB),
    ],
)
def test_long_log_or_low_space_starts_snapshot_without_permission(
    log_bytes: int, free_bytes: int
) -> None:
    async def run() -> None:
        async with running(Harness(existing_log_bytes=log_bytes)) as harness:
            harness.set_free_space(free_bytes)
            harness.tick(may_start=False)
            await until(lambda: harness.indexes)

    asyncio.run(run())


def test_log_written_before_restart_counts_toward_a_snapshot() -> None:
    """Otherwise a member that restarts often would never compact its log."""

    async def run() -> None:
        async with running(Harness(existing_log_bytes=SNAPSHOT_LOG_BYTES + 1)) as harness:
            harness.tick(may_start=True)
            await until(lambda: harness.indexes)

    asyncio.run(run())


def test_recent_entries_stay_in_memory() -> None:
    """Up to 50,000 entries or 32 MiB are kept, so a briefly absent follower needs no disk reads."""

    async def run() -> None:
        async with running(Harness()) as harness:
            harness.directory.engine.end_write(MIB)  # type: ignore[attr-defined]
            assert 0 == harness.manager.tick(Index(100), may_start=True), "below the count limit"
            harness.directory.engine.end_write(LOG_MEMORY_BYTES - MIB)  # type: ignore[attr-defined]
            assert 0 == harness.manager.tick(Index(110), may_start=True), "within the size limit"
            harness.directory.engine.end_write(MIB)  # type: ignore[attr-defined]
            assert 100 == harness.manager.tick(Index(115), may_start=True)
            assert 10_000 == harness.manager.tick(Index(60_000), may_start=True), (
                "entries must leave memory even without a snapshot"
            )

    asyncio.run(run())


def test_log_is_not_compacted_beyond_a_snapshot_being_sent() -> None:
    """Otherwise the receiver would need a newer snapshot after every transfer."""

    async def run() -> None:
        async with running(Harness()) as harness:
            transfer = harness.manager.policy.outgoing.open(Position(), is_for_peer=True)
            assert [block async for block in harness.manager.block_reader.blocks(transfer)]
            for _ in range(3):
                harness.apply_writes()
                assert await harness.take_snapshot()
            harness.storage.checkpoint()
            harness.tick(may_start=True)
            assert transfer.end_index == max(harness.log.compactions)
            transfer.close()
            harness.tick(may_start=True)
            assert transfer.end_index < max(harness.log.compactions)

    asyncio.run(run())


def test_writes_wait_while_they_outrun_a_transfer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("faunadb.disk.stream.outgoing.RESPONSIVE_S", HANG_S)

    async def run() -> None:
        async with running(Harness()) as harness:
            manager, cost = harness.manager, WriteCost(stored=100)
            harness.tick(may_start=False)
            transfer = manager.policy.outgoing.open(Position(), 2**40, is_for_peer=True)
            async with aclosing(manager.block_reader.blocks(transfer)) as blocks:
                await anext(blocks)
                assert SpaceVerdict.FITS is manager.check(cost, only_deletes=False)
                transfer.sender.record([(b"k", bytes(SenderLimits().backlog_bytes))])
                assert SpaceVerdict.WAIT is manager.check(cost, only_deletes=False)
                assert not manager.has_room(cost)
                await anext(blocks)
                assert SpaceVerdict.FITS is manager.check(cost, only_deletes=False)

    asyncio.run(run())


def test_low_space_drops_the_older_snapshot_and_refuses_writes() -> None:
    """Ordinary writes are refused before deletes, and backups still work (safety rule 21)."""

    async def run() -> None:
        async with running(Harness()) as harness:
            assert harness.manager.may_write(only_deletes=False), "before the first tick"
            for _ in range(2):
                harness.apply_writes()
                assert await harness.take_snapshot()
            assert 2 == len(harness.indexes)
            harness.set_free_space(SHORT_BYTES)
            harness.tick(may_start=True)
            assert not harness.manager.may_write(only_deletes=False)
            assert harness.manager.may_write(only_deletes=True)
            await until(lambda: 1 == len(harness.indexes))
            harness.apply_writes()
            assert await harness.take_snapshot()
            await asyncio.wrap_future(harness.manager._executor.submit(int))
            harness.directory.snapshots.drop_older()
            harness.set_free_space(LAST_RESERVE_BYTES - 1)
            harness.tick(may_start=True)
            assert not harness.manager.may_write(only_deletes=True)
            harness.set_free_space(PLENTY_BYTES // 2)
            harness.tick(may_start=True)
            assert harness.manager.may_write(only_deletes=False)

    asyncio.run(run())


def test_snapshot_being_removed_counts_as_free_space() -> None:
    """Freeing gigabytes takes seconds, and writes must not be refused during that time."""

    async def run() -> None:
        async with running(Harness()) as harness:
            for _ in range(2):
                harness.apply_writes(20)
                assert await harness.take_snapshot()
            older, _ = harness.directory.snapshots.all()
            harness.set_least_space_for_writes()
            may_write: list[bool] = []

            def tick(_: int, operation: str, path: str) -> None:
                if (operation, path) == ("remove", older.path):
                    harness.tick(may_start=False)
                    may_write.append(harness.manager.may_write(only_deletes=False))

            harness.disk.plan = tick
            harness.directory.snapshots.drop_older()
            assert [True] == may_write

    asyncio.run(run())


def test_snapshot_in_progress_uses_its_reserved_space() -> None:
    async def run() -> None:
        async with running(Harness()) as harness:
            harness.apply_writes(20)
            harness.tick(may_start=False)
            harness.set_least_space_for_writes()
            loop, may_write = asyncio.get_running_loop(), list[bool]()

            async def tick() -> None:
                harness.tick(may_start=False)
                may_write.append(harness.manager.may_write(only_deletes=False))

            def when_copied(_: int, operation: str, path: str) -> None:
                if (operation, path) == ("fdatasync", f"{TAKING}/data.mdb"):
                    asyncio.run_coroutine_threadsafe(tick(), loop).result()

            harness.disk.plan = when_copied
            assert await harness.take_snapshot()
            assert [True] == may_write

    asyncio.run(run())


@pytest.mark.parametrize("error", [CopyAborted("grew"), OSError(errno.ENOSPC, "full")])
def test_failed_snapshot_is_cleaned_up_and_can_be_retried(error: Exception) -> None:
    """The copy fails because the state grew too fast or the disk filled up."""

    async def run() -> None:
        async with running(Harness()) as harness:
            harness.apply_writes()
            harness.disk.plan = failing("pwrite", f"{TAKING}/data.mdb", error)
            assert not await harness.take_snapshot()
            harness.disk.plan = None
            assert not any(name.endswith(".tmp") for name in harness.disk.list(""))
            assert await harness.take_snapshot()

    asyncio.run(run())


def failing(operation: str, path: str, error: Exception) -> Callable[[int, str, str], None]:
    def plan(_: int, actual_operation: str, actual_path: str) -> None:
        if (actual_operation, actual_path) == (operation, path):
            raise error

    return plan


@pytest.mark.parametrize(
    ("transfer_succeeds", "expected"), [(True, True), (False, False), (None, False)]
)
def test_requested_snapshot_is_sent_and_its_result_reported(
    transfer_succeeds: bool | None, expected: bool
) -> None:
    async def run() -> None:
        async with running(Harness(transfer_succeeds=transfer_succeeds)) as harness:
            harness.apply_writes(3)
            results: list[bool] = []
            request = SendSnapshot(TWO, Index(harness.storage.applied))
            harness.manager.send(request, results.append)
            harness.manager.send(request, results.append)
            await until(lambda: 2 == len(results))
            assert [expected] * 2 == results
            assert 0 == harness.manager.sending
            if transfer_succeeds is not None:
                assert [request] * 2 == harness.transfers

    asyncio.run(run())


def test_send_fails_when_the_queue_is_full() -> None:
    """The leader retries the request later."""

    async def run() -> None:
        harness = Harness()
        results: list[bool] = []
        for _ in range(65):
            harness.manager.send(SendSnapshot(TWO, Index(1)), results.append)
        assert [False] == results

    asyncio.run(run())


def test_state_is_swapped_after_its_checkpoint_and_the_restart_of_the_log() -> None:
    async def run() -> None:
        async with running(Harness()) as harness:
            directory, results = harness.directory, list[str]()
            meta, old = harness.receive(), directory.engine
            transfer = harness.manager.policy.outgoing.open(Position(), is_for_peer=False)
            harness.manager.install(meta, lambda: results.append("installed"), keeps_log=False)
            await until(lambda: harness.log.restarts)
            assert meta.id == directory.checkpoints.durable.description.applied
            assert directory.checkpoints.durable.is_received
            assert not await harness.take_snapshot(), "the state is about to be replaced"
            assert ([], old) == (results, directory.engine)
            harness.manager.end_install()
            assert (["installed"], [directory.state]) == (results, harness.swapped)
            assert transfer.sender.error
            with directory.engine.read() as reader:
                assert reader.get(b"k%06d" % meta.id.index)
            await until(lambda: "state-1" not in harness.disk.list(""))
            assert not directory.checkpoints.durable.is_received

    asyncio.run(run())


def test_install_can_keep_the_log() -> None:
    async def run() -> None:
        async with running(Harness()) as harness:
            meta, marks = harness.receive(), list[bool]()
            checkpoints = harness.directory.checkpoints
            harness.manager.install(
                meta, lambda: marks.append(checkpoints.durable.is_received), keeps_log=True
            )
            await until(lambda: "state-1" not in harness.disk.list(""))
            assert ([False], []) == (marks, harness.log.restarts)

    asyncio.run(run())


def test_scrubber_scans_the_state_repeatedly() -> None:

    async def run() -> None:
        harness = Harness()
        harness.apply_writes(300)
        scrubber = Scrubber(
            lambda: harness.directory.engine,
            lambda _start, _end: True,
            batch_interval_s=0.0,
            scan_interval_s=0.001,
        )
        executor = harness.manager._executor
        task = asyncio.create_task(scrubber.run(executor))
        await until(lambda: scrubber.completed_scans >= 3)
        task.cancel()

    asyncio.run(run())


def test_checksum_mismatch_in_the_state_is_fatal() -> None:
    """The member exits and rebuilds the state at its next start (safety rule 18)."""

    class CorruptEngine:
        def read(self) -> object:
            raise Corrupt("state", "the value of key 00 does not match its checksum")

    async def run() -> None:
        harness = Harness()
        harness.directory.state.engine = CorruptEngine()  # type: ignore[assignment]
        task = asyncio.create_task(harness.manager.run())
        await until(lambda: harness.fatal)
        task.cancel()
        assert ["state"] == [getattr(error, "reason", "") for error in harness.fatal]

    asyncio.run(run())
