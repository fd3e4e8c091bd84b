"""Tests of the adapters between streamed snapshots and the transfer protocol."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager, closing
from pathlib import Path
from random import Random
from unittest.mock import AsyncMock, Mock

import pytest

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.stream import outrun
from faunadb.disk.stream.incoming import INCOMING
from faunadb.net.snapshot_transfer import Outcome
from faunadb.node.overload.pacer import Pacer
from faunadb.raft.entries import Index, MemberId, SnapshotMeta
from faunadb.raft.events import SendSnapshot
from faunadb.server.process.log import Logger
from faunadb.server.storage.manager import StorageManager
from faunadb.server.storage.snapshot_transport import IncomingSnapshots, OutgoingSnapshot
from faunadb.server.storage.transfer_log import TransferLog
from support.disk.member import StoredMember
from support.disk.streams import MemoryLog, pairs_of, write_metadata

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


class Side:
    """A member on real files, whose log records a restart at once."""

    def __init__(self, path: Path, *, wants_snapshot: bool = True) -> None:
        self.storage = StoredMember(DirectoryFiles(path), LmdbEngines(path), Random(1))
        self.directory, self._wants_snapshot = self.storage.open(), wants_snapshot
        self.manager: StorageManager = StorageManager(
            self.directory,
            self.storage.files,
            Mock(submit=lambda _: self.manager.end_install()),
            recent_log=MemoryLog(),
            pacer=Pacer(),
            transfer=None,
            swapped=lambda _: None,
            act=lambda event: event(),
            on_fatal=lambda error: pytest.fail(str(error)),
        )
        # The tests write around the state machine, which the scrub would report as damage.
        self.manager.scrubber.run = AsyncMock()  # type: ignore[method-assign]
        log = TransferLog(Logger("json", "m"))
        self.sink = IncomingSnapshots(self.directory, self.manager, log, self._on_received)

    def _on_received(self, _: MemberId, meta: SnapshotMeta) -> bool:
        if self._wants_snapshot:
            self.manager.install(meta, lambda: None, keeps_log=False)
        return self._wants_snapshot

    def write_large_values(self, count: int) -> None:
        if not self.storage.applied:
            self.storage.append(1)
            self.storage.commit_and_apply()
        with self.directory.state.write() as writer:
            value = self.storage.rng.randbytes(100_000)
            writer.put_many((b"d%03d" % number, value) for number in range(count))
            write_metadata(writer, (1, self.storage.applied))


@asynccontextmanager
async def running(*sides: Side) -> AsyncIterator[None]:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(side.manager.run()) for side in sides]
        yield
        for task in tasks:
            task.cancel()


async def transfer(leader: Side, follower: Side, blocks_max: int = -1) -> Outcome | None:
    """Run one connection, which breaks after `blocks_max` blocks."""
    request = SendSnapshot(MemberId(2), Index(1))
    with closing(OutgoingSnapshot(leader.manager, leader.directory.offer(0), request)) as source:
        writer = await follower.sink.begin(MemberId(1), source.offer)
        async with aclosing(source.blocks(writer.acceptance)) as blocks:
            async for block in blocks:
                if not blocks_max:
                    return None
                source.acknowledge(await writer.add(block))
                blocks_max -= 1
        return await writer.finish()


async def test_interrupted_transfer_is_resumed_and_installed(tmp_path: Path) -> None:
    leader, follower = Side(tmp_path / "leader"), Side(tmp_path / "follower")
    leader.write_large_values(48)
    async with running(leader, follower):
        assert await transfer(leader, follower, 2) is None
        assert Outcome.STORED is await transfer(leader, follower, 3)

    assert pairs_of(leader.directory.state) == pairs_of(follower.directory.state)


async def test_outrun_attempt_fails_and_its_reason_is_reported_until_the_snapshot_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, follower = Side(tmp_path / "leader"), Side(tmp_path / "follower")
    leader.write_large_values(48)
    async with running(leader, follower):
        with monkeypatch.context() as patched:
            error = outrun.CopyOutrun("both rates")
            patched.setattr(outrun.OutrunWatch, "observe", Mock(side_effect=[None, error]))
            with pytest.raises(ConnectionError, match="both rates"):
                await transfer(leader, follower)

        assert await transfer(leader, follower, 1) is None
        assert ["both rates"] == [copy.error for copy in follower.manager.copies()]
        assert Outcome.STORED is await transfer(leader, follower, 2)

        assert await transfer(leader, follower, 1) is None
        assert [""] == [copy.error for copy in follower.manager.copies()]


@pytest.mark.parametrize("outcome", Outcome)
async def test_snapshot_that_is_wrong_or_not_needed_is_deleted(
    tmp_path: Path, outcome: Outcome
) -> None:
    leader, follower = Side(tmp_path / "leader"), Side(tmp_path / "follower", wants_snapshot=False)
    leader.write_large_values(1)
    if outcome is Outcome.MISMATCH:
        with leader.directory.state.write() as writer:
            writer.delete_many([b"d000"])
    async with running(leader, follower):
        assert outcome is await transfer(leader, follower)

    assert INCOMING not in follower.storage.files.list("")
    assert {} == pairs_of(follower.directory.state)
