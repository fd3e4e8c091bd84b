"""What is taken, dropped, sent, installed and scrubbed, on a simulated disk and a real loop."""

import asyncio
import errno
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from faunadb.disk.flusher import Flusher
from faunadb.disk.ports import CopyAborted
from faunadb.disk.snapshot_transfer import Receiver, Source
from faunadb.disk.snapshots import TAKING, Snapshot
from faunadb.disk.space import (
    APPLY_RESERVE_BYTES,
    LAST_RESERVE_BYTES,
    MIB,
    SNAPSHOT_LOG_BYTES_MIN,
)
from faunadb.disk.wal.writer import LOG_MEMORY_BYTES, SEGMENT_BYTES, Sealed
from faunadb.errors import Corrupt
from faunadb.node.cluster.snapshot_scheduler import Stage
from faunadb.ports import LogRestart
from faunadb.raft.entries import Index, MemberId, SnapshotMeta
from faunadb.raft.events import SendSnapshot, Write
from faunadb.server.scrubber import Scrubber
from faunadb.server.snapshot_manager import SnapshotKeeper, Transfer
from faunadb.store.keyspace.ports import KeyValue
from faunadb_sim.disk import SimDisk, SimEngines
from support.disk.member import Storage, describe

HANG_S = 60.0
PLENTY_BYTES = 1 << 40
NEEDED_BYTES = 2 * SEGMENT_BYTES + APPLY_RESERVE_BYTES + LAST_RESERVE_BYTES
TWO = MemberId(2)


class Log:
    """Remembers what it was asked."""

    def __init__(self) -> None:
        self.restarts: list[LogRestart] = []
        self.cuts: list[Index] = []

    def submit(self, write: Write | LogRestart) -> None:
        assert isinstance(write, LogRestart)
        self.restarts.append(write)

    def cut(self, through: Index) -> None:
        self.cuts.append(through)

    def oldest_sync_age_s(self) -> float:
        return 0.0

    def close(self) -> None:
        """Nothing is open."""


class Kept:
    """A keeper over the storage of one member, and what it did to the member."""

    def __init__(
        self,
        *,
        sent: bool | None = None,
        arrives: asyncio.Event | None = None,
        left_bytes: int = 0,  # of log, by earlier lives
    ) -> None:
        self.disk = SimDisk(Random(1), capacity_bytes=PLENTY_BYTES)
        self.storage = Storage(self.disk, Random(2))
        self.directory = self.storage.open()
        self.work()
        if left_bytes:
            self.directory.wal._sealed.append(Sealed(1, 1 << 40, left_bytes))
        self.log = Log()
        self.swapped: list[KeyValue] = []
        self.went: list[tuple[MemberId, Snapshot]] = []
        self.events = 0
        self.fatal: list[BaseException] = []
        flusher = Flusher(
            lambda: self.directory.engine, self.directory.disown_state, self.fatal.append
        )
        self.flusher = flusher

        async def transfer(to: MemberId, snapshot: Snapshot) -> bool:
            assert to == self.keeper.sending
            self.went.append((to, snapshot))
            if arrives is not None:
                await arrives.wait()
            return bool(sent)

        chosen: Transfer | None = transfer
        self.keeper = SnapshotKeeper(
            self.directory,
            self.disk,
            self.log,
            flusher,
            transfer=None if sent is None else chosen,
            swapped=self.swapped.append,
            act=self._act,
            on_fatal=self.fatal.append,
        )

    def _act(self, event: Callable[[], None]) -> None:
        self.events += 1
        event()

    def work(self, count: int = 1) -> None:
        for _ in range(count):
            self.storage.append(1)
            self.storage.commit_and_apply()

    def has_room(self, free_bytes: int) -> None:
        self.disk.capacity_bytes = PLENTY_BYTES
        used = PLENTY_BYTES - self.disk.free_bytes()
        self.disk.capacity_bytes = used + free_bytes

    async def take(self) -> bool:
        """Ask for a snapshot of what is applied now."""
        self.keeper.tick(Index(1), has_turn=True)
        return await self.keeper.take_now()

    def receive(self, count: int = 9) -> SnapshotMeta:
        """Keep a snapshot that another member made of so many pieces of work."""
        other = Storage(SimDisk(Random(3)), Random(4), member_id=2)
        other.open()
        for _ in range(count):
            other.append(1)
            other.commit_and_apply()
        other.snapshot()
        taken = other.opened.snapshots.newest()
        assert taken is not None
        source = Source(other.disk, taken)
        receiver = Receiver(
            self.disk,
            SimEngines(self.disk),
            self.directory.identity,
            self.directory.snapshots,
            describe,
        )
        at = receiver.begin(source.manifest_block, source.digest)
        while at < source.data_bytes:
            at = receiver.add(at, source.chunk(at))
        return receiver.finish().meta

    @property
    def indexes(self) -> list[int]:
        return [kept.id.index for kept in self.directory.snapshots.all()]


@asynccontextmanager
async def running(kept: Kept) -> AsyncIterator[Kept]:
    task = asyncio.create_task(kept.keeper.run())
    try:
        yield kept
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        kept.flusher.stop()
        assert not kept.fatal


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(HANG_S):
        while not condition():  # noqa: ASYNC110 - of threads, too
            await asyncio.sleep(0.001)


def test_a_snapshot_is_taken_when_much_was_written() -> None:
    """And the log is cut behind the older of two (SAFETY 17, 21)."""

    async def run() -> None:
        async with running(Kept()) as kept:
            kept.keeper.tick(Index(1), has_turn=True)
            assert [] == kept.indexes
            for number in (1, 2, 3):
                kept.work()
                kept.directory.engine.end_write(SNAPSHOT_LOG_BYTES_MIN + 1)  # type: ignore[attr-defined]
                kept.keeper.tick(Index(1), has_turn=True)
                await until(lambda n=number: len(kept.indexes) >= min(n, 2))  # type: ignore[misc]
                newest = kept.storage.applied
                await until(lambda i=newest: kept.indexes[-1] == i)  # type: ignore[misc]
            assert 2 == len(kept.indexes)
            kept.keeper.tick(Index(20_000), has_turn=True)
            assert kept.indexes[0] == kept.log.cuts[-1]
            assert kept.indexes[1] == kept.keeper.newest().id.index  # type: ignore[union-attr]

    asyncio.run(run())


def test_what_was_due_while_a_snapshot_was_taken_is_not_due_again() -> None:
    """Every tick beside a long copy sees the log that made it due; a second copy followed."""

    async def run() -> None:
        kept, loop = Kept(left_bytes=2 * SNAPSHOT_LOG_BYTES_MIN), asyncio.get_running_loop()
        copies: list[str] = []

        async def tick() -> None:
            kept.keeper.tick(Index(1), has_turn=True)

        def copy_to(path: str, go_on: Callable[[], None]) -> None:
            copies.append(path)
            asyncio.run_coroutine_threadsafe(tick(), loop).result()
            engine.copy_to(path, go_on)

        engine = kept.directory.engine
        slow: Any = SimpleNamespace(
            copy_to=copy_to,
            read=engine.read,
            data_bytes=engine.data_bytes,
            written_bytes=engine.written_bytes,
        )
        kept.directory.engine = slow
        async with running(kept):
            assert await kept.take()
            assert await kept.take()
        assert 2 == len(copies)

    asyncio.run(run())


def test_a_snapshot_waits_for_its_turn_and_says_when_it_is_taken() -> None:
    async def run() -> None:
        async with running(Kept(left_bytes=SNAPSHOT_LOG_BYTES_MIN + 1)) as kept:
            stages: set[Stage] = set()

            def look(_: int, operation: str, path: str) -> None:
                if (operation, path) == ("pwrite", f"{TAKING}/data.mdb"):
                    stages.add(kept.keeper.stage)

            kept.disk.plan = look
            for _ in range(3):
                kept.keeper.tick(Index(1), has_turn=False)
                await asyncio.wrap_future(kept.keeper._threads.submit(int))
            assert (Stage.DUE, []) == (kept.keeper.stage, kept.indexes)
            kept.keeper.tick(Index(1), has_turn=True)
            await until(lambda: kept.indexes and kept.keeper.stage is not Stage.TAKING)
            assert {Stage.TAKING} == stages

    asyncio.run(run())


@pytest.mark.parametrize(
    ("log_bytes", "free_bytes"),
    [
        (2 * SNAPSHOT_LOG_BYTES_MIN + 1, PLENTY_BYTES // 2),
        (SNAPSHOT_LOG_BYTES_MIN + 1, NEEDED_BYTES + SNAPSHOT_LOG_BYTES_MIN),
    ],
)
def test_a_long_log_or_a_small_disk_waits_for_no_turn(log_bytes: int, free_bytes: int) -> None:
    async def run() -> None:
        async with running(Kept(left_bytes=log_bytes)) as kept:
            kept.has_room(free_bytes)
            kept.keeper.tick(Index(1), has_turn=False)
            await until(lambda: kept.indexes)

    asyncio.run(run())


def test_the_log_of_earlier_lives_counts() -> None:
    """A member that is often restarted has a snapshot due all the same, and cuts its log."""

    async def run() -> None:
        async with running(Kept(left_bytes=SNAPSHOT_LOG_BYTES_MIN + 1)) as kept:
            kept.keeper.tick(Index(1), has_turn=True)
            await until(lambda: kept.indexes)

    asyncio.run(run())


def test_a_short_absence_costs_no_reading() -> None:
    """The last 50,000 entries stay in memory; of large ones only 32 MiB."""

    async def run() -> None:
        async with running(Kept()) as kept:
            kept.directory.engine.end_write(MIB)  # type: ignore[attr-defined]
            assert 0 == kept.keeper.tick(Index(100), has_turn=True), "not so many entries yet"
            kept.directory.engine.end_write(LOG_MEMORY_BYTES - MIB)  # type: ignore[attr-defined]
            assert 0 == kept.keeper.tick(Index(110), has_turn=True), "nor so large ones"
            kept.directory.engine.end_write(MIB)  # type: ignore[attr-defined]
            assert 100 == kept.keeper.tick(Index(115), has_turn=True)
            assert 10_000 == kept.keeper.tick(Index(60_000), has_turn=True), (
                "no snapshot is waited for"
            )

    asyncio.run(run())


def test_the_log_goes_on_from_a_snapshot_that_is_being_sent() -> None:
    """However many are taken meanwhile: else its receiver would need the next one for ever."""
    arrived = asyncio.Event()

    async def run() -> None:
        kept = Kept(sent=True, arrives=arrived)
        async with running(kept):
            assert await kept.take()
            ends: list[bool] = []
            kept.keeper.send(SendSnapshot(TWO, Index(1)), ends.append)
            await until(lambda: kept.went)
            (_, sent), *_ = kept.went
            for _ in range(3):
                kept.work()
                assert await kept.take()
            kept.keeper.tick(Index(1), has_turn=True)
            assert sent.id.index == max(kept.log.cuts)
            arrived.set()
            await until(lambda: ends)
            kept.keeper.tick(Index(1), has_turn=True)
            assert sent.id.index < max(kept.log.cuts)

    asyncio.run(run())


def test_a_slow_receiver_does_not_fill_the_disk() -> None:
    """Clients come first: when writes would be refused the log is cut in front of it."""
    never = asyncio.Event()

    async def run() -> None:
        kept = Kept(sent=True, arrives=never)
        async with running(kept):
            assert await kept.take()
            kept.keeper.send(SendSnapshot(TWO, Index(1)), lambda _: None)
            await until(lambda: kept.went)
            (_, sent), *_ = kept.went
            for _ in range(3):
                kept.work()
                assert await kept.take()
            kept.has_room(NEEDED_BYTES - 10_000)
            kept.keeper.tick(Index(1), has_turn=True)
            assert sent.id.index < max(kept.log.cuts)
            never.set()

    asyncio.run(run())


def test_when_space_is_short_the_older_snapshot_goes() -> None:
    """Then writes are refused, then deletes; a copy is not begun (SAFETY 21)."""

    async def run() -> None:
        async with running(Kept()) as kept:
            assert kept.keeper.may_write(only_deletes=False), "before the first tick"
            for _ in range(2):
                kept.work()
                assert await kept.take()
            assert 2 == len(kept.indexes)
            kept.has_room(NEEDED_BYTES - 10_000)
            kept.keeper.tick(Index(1), has_turn=True)
            assert not kept.keeper.may_write(only_deletes=False)
            assert kept.keeper.may_write(only_deletes=True)
            await until(lambda: 1 == len(kept.indexes))
            assert not await kept.take()
            kept.has_room(LAST_RESERVE_BYTES - 1)
            kept.keeper.tick(Index(1), has_turn=True)
            assert not kept.keeper.may_write(only_deletes=True)
            kept.has_room(PLENTY_BYTES // 2)
            kept.keeper.tick(Index(1), has_turn=True)
            assert kept.keeper.may_write(only_deletes=False)

    asyncio.run(run())


def test_a_snapshot_that_is_being_removed_counts_as_room() -> None:
    """Freeing gigabytes takes seconds, in which writes were refused."""

    async def run() -> None:
        async with running(Kept()) as kept:
            for _ in range(2):
                kept.work(20)
                assert await kept.take()
            older, _ = kept.directory.snapshots.all()
            assert kept.keeper._admission is not None
            kept.has_room(kept.keeper._admission.needed - 1)
            may_write: list[bool] = []

            def tick(_: int, operation: str, path: str) -> None:
                if (operation, path) == ("remove", older.path):
                    kept.keeper.tick(Index(1), has_turn=False)
                    may_write.append(kept.keeper.may_write(only_deletes=False))

            kept.disk.plan = tick
            kept.directory.snapshots.drop_older()
            assert [True] == may_write

    asyncio.run(run())


def test_a_copy_under_way_uses_the_room_that_was_kept_for_it() -> None:
    async def run() -> None:
        async with running(Kept()) as kept:
            kept.work(20)
            kept.keeper.tick(Index(1), has_turn=False)
            assert kept.keeper._admission is not None
            kept.has_room(kept.keeper._admission.needed)
            loop, may_write = asyncio.get_running_loop(), list[bool]()

            async def tick() -> None:
                kept.keeper.tick(Index(1), has_turn=False)
                may_write.append(kept.keeper.may_write(only_deletes=False))

            def when_copied(_: int, operation: str, path: str) -> None:
                if (operation, path) == ("fdatasync", f"{TAKING}/data.mdb"):
                    asyncio.run_coroutine_threadsafe(tick(), loop).result()

            kept.disk.plan = when_copied
            assert await kept.take()
            assert [True] == may_write

    asyncio.run(run())


@pytest.mark.parametrize("problem", [CopyAborted("grew"), OSError(errno.ENOSPC, "full")])
def test_a_copy_that_fails_harms_nobody(problem: Exception) -> None:
    """The state grew too fast, or the disk was full in the end; nothing is left of it."""

    async def run() -> None:
        async with running(Kept()) as kept:
            kept.work()
            kept.disk.plan = failing("pwrite", f"{TAKING}/data.mdb", problem)
            assert not await kept.take()
            kept.disk.plan = None
            assert not any(name.endswith(".tmp") for name in kept.disk.list(""))
            assert await kept.take()

    asyncio.run(run())


def failing(operation: str, path: str, problem: Exception) -> Callable[[int, str, str], None]:
    def plan(_: int, happening: str, where: str) -> None:
        if (happening, where) == (operation, path):
            raise problem

    return plan


@pytest.mark.parametrize(("sent", "said"), [(True, True), (False, False), (None, False)])
def test_a_snapshot_is_sent_to_who_needs_it(sent: bool | None, said: bool) -> None:
    """A new one is taken when the newest does not reach; the core hears of the end."""

    async def run() -> None:
        async with running(Kept(sent=sent)) as kept:
            kept.work(3)
            ends: list[bool] = []
            wanted = SendSnapshot(TWO, Index(kept.storage.applied))
            kept.keeper.send(wanted, ends.append)
            kept.keeper.send(wanted, ends.append)
            await until(lambda: 2 == len(ends))
            assert [said] * 2 == ends
            assert 0 == kept.keeper.sending
            if sent is not None:
                assert [kept.storage.applied] * 2 == [found.id.index for _, found in kept.went]

    asyncio.run(run())


def test_so_many_wait_to_be_sent() -> None:
    """One more is told that it failed, and its leader asks again."""

    async def run() -> None:
        kept = Kept()
        ends: list[bool] = []
        for _ in range(65):
            kept.keeper.send(SendSnapshot(TWO, Index(1)), ends.append)
        assert [False] == ends
        kept.flusher.stop()

    asyncio.run(run())


def test_the_loop_goes_on_while_a_state_is_built() -> None:
    """The copy takes as long as it takes; heartbeats do not wait for it."""

    async def run() -> None:
        async with running(Kept()) as kept:
            meta, old = kept.receive(), kept.directory.engine
            copying, go_on = threading.Event(), threading.Event()

            def slow(_: int, operation: str, path: str) -> None:
                if (operation, path) == ("pwrite", "state-2/data.mdb"):
                    copying.set()
                    assert go_on.wait(HANG_S)

            kept.disk.plan = slow
            ends: list[str] = []
            kept.keeper.install(meta, lambda: ends.append("installed"))
            (restart,) = kept.log.restarts
            assert [] == ends, "the log has not recorded it"
            kept.keeper.restart_recorded(restart.token)
            await until(copying.is_set)
            for _ in range(20):  # the loop turns, and the old state answers
                await asyncio.sleep(0)
                kept.keeper.tick(Index(1), has_turn=True)
                with old.read() as reader:
                    assert reader.get(b"k000001")
            assert [] == ends
            assert old is kept.directory.engine
            go_on.set()
            await until(lambda: ends)
            assert ["installed"] == ends
            assert [kept.directory.engine] == kept.swapped
            with kept.directory.engine.read() as reader:
                assert reader.get(b"k%06d" % meta.id.index)
            await until(lambda: "state-1" not in kept.disk.list(""))

    asyncio.run(run())


def test_the_snapshot_that_was_asked_for_is_installed() -> None:
    """Another one that has come meanwhile waits for its own turn; none is taken between."""

    async def run() -> None:
        async with running(Kept()) as kept:
            first, second = kept.receive(9), kept.receive(12)
            assert first.id.index < second.id.index
            ends: list[int] = []
            kept.keeper.install(first, lambda: ends.append(first.id.index))
            assert not await kept.take(), "what is applied is about to be replaced"
            kept.keeper.restart_recorded(kept.log.restarts[0].token)
            await until(lambda: ends)
            with kept.directory.engine.read() as reader:
                assert reader.get(b"k%06d" % first.id.index)
                assert reader.get(b"k%06d" % (first.id.index + 1)) is None
            assert await kept.take()

    asyncio.run(run())


def test_a_scrub_walks_over_everything_and_rests() -> None:
    """Slice after slice; the next pass begins when it has rested."""

    async def run() -> None:
        kept = Kept()
        kept.work(300)
        scrubber = Scrubber(lambda: kept.directory.engine, every_s=0.0, rest_s=0.001)
        with_threads = kept.keeper._threads
        task = asyncio.create_task(scrubber.run(with_threads))
        await until(lambda: scrubber.passes >= 3)
        task.cancel()
        kept.flusher.stop()

    asyncio.run(run())


def test_a_state_that_does_not_match_is_fatal() -> None:
    """The member ends, and builds it anew at its next start (SAFETY 18)."""

    class Broken:
        def read(self) -> object:
            raise Corrupt("state", "the value of key 00 does not match its checksum")

    async def run() -> None:
        kept = Kept()
        kept.flusher.stop()
        kept.directory.engine = Broken()  # type: ignore[assignment]
        task = asyncio.create_task(kept.keeper.run())
        await until(lambda: kept.fatal)
        task.cancel()
        assert ["state"] == [getattr(problem, "reason", "") for problem in kept.fatal]

    asyncio.run(run())
