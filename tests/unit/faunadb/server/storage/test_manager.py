"""Tests of compacting, of sending and installing snapshots, and of scrubbing the state.

They use a simulated disk and a real event loop. "Safety rule" refers to docs/internals/safety.md.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from random import Random
from unittest.mock import AsyncMock, Mock, patch

import pytest

from faunadb.disk.ports import CAPACITY_BYTES_MAX
from faunadb.disk.space import MIB, last_reserve_bytes
from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.outgoing import Purpose
from faunadb.disk.stream.sender import SenderLimits
from faunadb.disk.wal.writer import LOG_MEMORY_BYTES
from faunadb.errors import Corrupt
from faunadb.failures import Boundary
from faunadb.node.cluster.compaction_scheduler import CompactionStage
from faunadb.node.overload.pacer import Pacer
from faunadb.ports import LogRestart, SpaceVerdict, WriteCost
from faunadb.raft.entries import Index, MemberId, SnapshotMeta
from faunadb.raft.events import SendSnapshot, Write
from faunadb.server.storage.backoff import Backoff
from faunadb.server.storage.manager import StorageManager, Transfer
from faunadb.server.storage.policy import COMPACTION_RETRY_TICKS, HELD_SEGMENTS_MIN
from faunadb.store.keyspace.ports import KeyValue
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage
from support.disk.streams import MemoryLog, next_block

HANG_S = 60.0
PLENTY_BYTES = 1 << 40
LAST_RESERVE_BYTES = last_reserve_bytes(0)
SHORT_BYTES = LAST_RESERVE_BYTES + 50_000  # free space that is enough only for deletes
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
    """A `StorageManager` on one member's storage, with its callbacks recorded.

    `transfer_succeeds` is the result of every transfer, or None for a manager that cannot send.
    """

    def __init__(
        self,
        *,
        transfer_succeeds: bool | None = None,
    ) -> None:
        self.disk = SimDisk(Random(1), capacity_bytes=PLENTY_BYTES)
        self.storage = Storage(self.disk, Random(2))
        self.directory = self.storage.open()
        self.apply_writes()
        self.log = FakeLog()
        self.swapped: list[KeyValue] = []
        self.transfers: list[SendSnapshot] = []
        self.may_finish = asyncio.Event()  # for the transfers
        self.may_finish.set()
        self.events = 0
        self.fatal: list[BaseException] = []

        async def transfer(request: SendSnapshot) -> bool:
            self.transfers.append(request)
            await self.may_finish.wait()
            return bool(transfer_succeeds)

        chosen: Transfer | None = transfer
        self.manager = StorageManager(
            self.directory,
            self.disk,
            self.log,
            recent_log=MemoryLog(),
            pacer=Pacer(),
            transfer=None if transfer_succeeds is None else chosen,
            swapped=self.swapped.append,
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

    def receive(self, count: int = 9) -> SnapshotMeta:
        """Receive the state that another member has after `count` rounds of writes."""
        other = Storage(SimDisk(Random(3)), Random(4), member_id=2)
        other.open()
        for _ in range(count):
            other.append(1)
            other.commit_and_apply()
        return self.storage.receive_from(other)


@asynccontextmanager
async def running(harness: Harness) -> AsyncIterator[Harness]:
    """Run the manager's tasks. If they crash, the test fails instead of waiting forever."""
    # The simulated engine is not thread-safe, and the tests write around the state machine.
    harness.manager.scrubber.run = AsyncMock()  # type: ignore[method-assign]
    try:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(harness.manager.run())
            yield harness
            task.cancel()
    finally:
        assert not harness.fatal


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(HANG_S):
        while not condition():  # noqa: ASYNC110 - other threads change the condition
            await asyncio.sleep(0.001)


def test_log_is_not_compacted_beyond_the_checkpoint() -> None:
    """A shortage of space asks for the next checkpoint at once (safety rule 17)."""
    harness, steps = Harness(), list[Callable[[], None]]()
    storage, durable = harness.storage, harness.storage.applied
    harness.directory.checkpoints.run = lambda work, done: steps.extend((work, done))
    for _ in range(20):
        storage.append(3)
    storage.commit_and_apply()
    harness.tick(may_start=False)
    assert [] == steps
    harness.set_free_space(LAST_RESERVE_BYTES)
    harness.tick(may_start=False)
    while steps:
        steps.pop(0)()
    harness.tick(may_start=False)

    assert [durable, durable, storage.applied] == harness.log.compactions


@pytest.mark.slow
def test_due_compaction_waits_for_permission() -> None:
    async def run() -> None:
        async with running(Harness()) as harness:
            compactor = harness.manager.policy.compactor
            compactor.request()
            for _ in range(3):
                harness.tick(may_start=False)
                await harness.manager.run_blocking(int)
            assert (CompactionStage.DUE, "queued") == (harness.manager.stage, compactor.state)
            harness.tick(may_start=True)
            await until(lambda: compactor.completed)
            assert "state-1" not in harness.disk.list("")

    asyncio.run(run())


def test_low_space_refuses_ordinary_writes_before_deletes() -> None:
    harness = Harness()
    found = []
    for free_bytes in (SHORT_BYTES, LAST_RESERVE_BYTES // 2, PLENTY_BYTES // 2):
        harness.set_free_space(free_bytes)
        harness.tick(may_start=False)
        found.append([harness.manager.may_write(only_deletes=each) for each in (False, True)])

    assert [[False, True], [False, False], [True, True]] == found


def test_data_limit_of_a_huge_volume_stays_below_the_size_of_the_mapping() -> None:
    harness = Harness()
    harness.disk.capacity_bytes = 8 * CAPACITY_BYTES_MAX
    harness.tick(may_start=False)
    admission = harness.manager.policy.admission
    assert admission is not None
    assert admission.space.capacity == CAPACITY_BYTES_MAX
    assert 0 < admission.available < CAPACITY_BYTES_MAX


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
                "entries must leave memory whatever the disk holds"
            )

    asyncio.run(run())


def test_log_is_not_compacted_beyond_a_snapshot_being_sent() -> None:
    """Otherwise the receiver would need a newer snapshot after every transfer."""

    async def run() -> None:
        async with running(Harness()) as harness:
            transfer = harness.manager.policy.outgoing.open(Purpose.MEMBER, Position())
            assert [block async for block in harness.manager.block_reader.blocks(transfer)]
            harness.apply_writes(200)
            harness.storage.checkpoint()
            harness.tick(may_start=True)
            assert transfer.end_index >= max(harness.log.compactions, default=0)
            transfer.close()
            harness.tick(may_start=True)
            assert transfer.end_index < max(harness.log.compactions)

    asyncio.run(run())


@pytest.mark.parametrize("is_short", [False, True])
def test_log_that_a_backup_holds_is_bounded(is_short: bool) -> None:
    harness = Harness()
    wal = harness.directory.wal
    transfer = harness.manager.policy.outgoing.open(Purpose.BACKUP, Position(), 2**40)
    next_block(transfer)
    harness.apply_writes(200)
    if is_short:
        harness.set_free_space(SHORT_BYTES)

    harness.tick(may_start=False)

    wal.compact(harness.log.compactions[-1])
    held_segments = wal.removable_bytes(Index(harness.storage.applied)) / wal.segment_bytes
    assert held_segments <= HELD_SEGMENTS_MIN
    assert is_short == (0 == held_segments)


def test_slow_receiver_does_not_fill_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """While it installs a snapshot, writes wait until it has timed out."""

    async def run() -> None:
        async with running(Harness()) as harness:
            manager, cost = harness.manager, WriteCost(stored=50_000)
            transfer = manager.policy.outgoing.open(Purpose.MEMBER, Position())
            assert [block async for block in manager.block_reader.blocks(transfer)]
            harness.apply_writes(60)
            harness.set_free_space(SHORT_BYTES)
            for _ in range(2):
                harness.tick(may_start=True)
                assert SpaceVerdict.WAIT is manager.check(cost, only_deletes=True)
            assert transfer.end_index == max(harness.log.compactions)
            monkeypatch.setattr("faunadb.disk.stream.outgoing.RESUMABLE_S", 0.0)
            harness.tick(may_start=True)
            assert harness.storage.applied == max(harness.log.compactions)

    asyncio.run(run())


def test_writes_wait_while_they_outrun_a_transfer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("faunadb.server.storage.manager.time", Mock(monotonic=lambda: 0.0))
    harness, limits = Harness(), SenderLimits()
    manager, cost = harness.manager, WriteCost(stored=100)
    harness.tick(may_start=False)
    brakes = manager.outgoing.brakes
    brakes.pace({TWO: limits.pairs_bytes})
    assert SpaceVerdict.FITS is manager.check(cost, only_deletes=False)
    harness.directory.engine.end_write(limits.burst_bytes)  # type: ignore[attr-defined]
    assert SpaceVerdict.WAIT is manager.check(cost, only_deletes=False)
    assert not manager.has_room(cost)
    assert manager.policy.is_slowing_writes
    assert {TWO: limits.pairs_bytes / 3} == brakes.permitted_bytes_s
    brakes.pace({TWO: limits.pairs_bytes})
    assert SpaceVerdict.FITS is manager.check(cost, only_deletes=False)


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
            if transfer_succeeds is not None:
                assert [request] * 2 == harness.transfers

    asyncio.run(run())


def test_two_members_get_a_snapshot_at_the_same_time_and_a_third_waits() -> None:
    async def run() -> None:
        async with running(Harness(transfer_succeeds=True)) as harness:
            harness.may_finish.clear()
            results: list[bool] = []
            for member in (2, 3, 4):
                harness.manager.send(SendSnapshot(MemberId(member), Index(1)), results.append)
            await until(lambda: harness.transfers)
            assert [2, 3] == [each.to for each in harness.transfers]
            harness.may_finish.set()
            await until(lambda: 3 == len(results))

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
            harness.manager.install(meta, lambda: results.append("installed"), keeps_log=False)
            await until(lambda: harness.log.restarts)
            assert meta.id == directory.checkpoints.durable.description.applied
            assert directory.checkpoints.durable.is_received
            assert ([], old) == (results, directory.engine)
            harness.manager.end_install()
            assert (["installed"], [directory.state]) == (results, harness.swapped)
            with directory.engine.read() as reader:
                assert reader.get(b"k%06d" % meta.id.index)
            await until(lambda: "state-1" not in harness.disk.list(""))
            assert not directory.checkpoints.durable.is_received

    asyncio.run(run())


def test_event_loop_runs_while_a_snapshot_is_installed() -> None:
    """A slow disk must not delay heartbeats, and the old state serves reads meanwhile."""

    async def run() -> None:
        async with running(Harness()) as harness:
            meta, old = harness.receive(), harness.directory.engine
            renaming, resume, installed = threading.Event(), threading.Event(), threading.Event()

            def slow(_: int, operation: str, _path: str) -> None:
                if operation == "rename" and not renaming.is_set():
                    renaming.set()
                    assert threading.current_thread() is not threading.main_thread()
                    assert resume.wait(HANG_S)

            harness.disk.plan = slow
            harness.manager.install(meta, installed.set, keeps_log=True)
            await until(renaming.is_set)
            harness.tick(may_start=True)
            with old.read() as reader:
                assert reader.get(b"k000001")
            assert old is harness.directory.engine
            resume.set()
            await until(installed.is_set)
            await until(lambda: "state-1" not in harness.disk.list(""))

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


def test_checksum_mismatch_in_the_state_is_fatal() -> None:
    """The member exits and rebuilds the state at its next start (safety rule 18)."""

    class CorruptEngine:
        def read_for_scrub(self) -> object:
            raise Corrupt("state", "the value of key 00 does not match its checksum")

    async def run() -> None:
        harness = Harness()
        harness.directory.state.engine = CorruptEngine()  # type: ignore[assignment]
        task = asyncio.create_task(harness.manager.run())
        await until(lambda: harness.fatal)
        task.cancel()
        assert ["state"] == [getattr(error, "reason", "") for error in harness.fatal]

    asyncio.run(run())


@pytest.mark.injects("snapshot")
def test_failed_snapshot_is_not_sent_again_before_a_pause() -> None:
    async def run() -> None:
        async with running(Harness()) as harness:
            manager, results, clock = harness.manager, asyncio.Queue[bool](), Mock()
            manager.block_reader.backoffs[Purpose.MEMBER] = Backoff(Boundary.SNAPSHOT, clock)
            manager._transfer = AsyncMock(side_effect=[KeyError, True])
            for clock.return_value, is_stored in (0, False), (1, False), (2, True):
                manager.send(Mock(), results.put_nowait)
                assert is_stored == await results.get()

    asyncio.run(run())


@pytest.mark.injects("compaction")
def test_failed_compaction_does_not_start_by_itself_before_a_pause() -> None:
    harness, allowed = Harness(), list[bool]()
    policy = harness.manager.policy
    with patch.object(harness.directory, "create_state", side_effect=KeyError):
        for step in policy.compact():
            assert callable(step)
            step()
    for _ in range(COMPACTION_RETRY_TICKS + 1):
        harness.tick(may_start=True)
        assert policy.admission is not None
        allowed.append(policy.admission.space.may_compact)

    assert COMPACTION_RETRY_TICKS == allowed.index(True)
