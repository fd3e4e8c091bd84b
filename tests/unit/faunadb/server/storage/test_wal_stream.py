"""Tests of `GET /log`, which streams committed entries from the disk and from memory as one log."""

from collections.abc import Sequence
from random import Random
from types import SimpleNamespace
from typing import cast

import pytest

from faunadb.node.admin.models import AdminError
from faunadb.node.driver import MemberDriver
from faunadb.raft.core import Core
from faunadb.raft.entries import NO_ENTRY, Entry, EntryId, HardState, Index, MemberId, Term
from faunadb.raft.events import Applied, EvictionAllowed, Tick
from faunadb.raft.records import decode_records
from faunadb.raft.state import CoreConfig, Restored
from faunadb.server.storage.wal_stream import open_wal_stream
from faunadb_sim.disk import SimDisk
from support.disk.member import CONFIGURATION, Storage

pytestmark = pytest.mark.anyio
NONCE = b"n" * 16


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture
def storage() -> Storage:
    """Provide a log of 60 committed entries in several segments."""
    storage = Storage(SimDisk(Random(3)), Random(3))
    storage.open()
    for _ in range(6):
        storage.append(10, commit=storage.reported.last_index + 10)
    return storage


def member(storage: Storage, *, compacted: int, commit: int = 60) -> MemberDriver:
    """Return a driver whose in-memory log starts after index `compacted`."""
    storage.stop()
    entries = storage.open().recovered.entries
    base = NO_ENTRY if entries[0].index == 1 else EntryId(Term(1), Index(entries[0].index - 1))
    restored = Restored(
        hard_state=HardState(Term(1), MemberId(0), Index(commit)),
        base=base,
        applied=base.index,
        entries=tuple(entries),
        configuration=CONFIGURATION,
        configuration_id=EntryId(Term(1), Index(0)),
    )
    core = Core(CoreConfig(), MemberId(1), NONCE, restored)
    applied = core.step(Tick(0.5)).committed
    assert applied[-1].index == commit
    core.step(Applied(Index(commit)))
    core.step(EvictionAllowed(Index(compacted)))
    assert compacted == core.base.index
    fake_member = SimpleNamespace(core=core, identity=storage.identity())
    return cast(MemberDriver, SimpleNamespace(member=fake_member))


async def streamed_entries(node: MemberDriver, storage: Storage, start: int) -> list[Entry]:
    stream = await open_wal_stream(node, storage.disk, start)
    assert (1, storage.identity().incarnation_salt.hex()) == (
        stream.incarnation,
        stream.incarnation_salt,
    )
    return decode_records(b"".join([chunk async for chunk in stream.chunks]))


def indexes(entries: Sequence[Entry]) -> list[int]:
    return [entry.index for entry in entries]


@pytest.mark.parametrize("compacted", [0, 1, 30, 59, 60])
async def test_stream_is_contiguous_across_disk_and_memory(
    storage: Storage, compacted: int
) -> None:
    node = member(storage, compacted=compacted)
    for start in (1, 2, compacted, compacted + 1, compacted + 2, 60, 61, 99):
        if start:
            assert [*range(start, 61)] == indexes(await streamed_entries(node, storage, start))


async def test_uncommitted_entries_are_not_streamed(storage: Storage) -> None:
    """They may still be truncated."""
    assert [*range(5, 21)] == indexes(
        await streamed_entries(member(storage, compacted=9, commit=20), storage, 5)
    )


async def test_compacted_entries_give_log_gone(storage: Storage) -> None:
    """The error includes the first index that is still available on disk or in memory."""
    storage.apply(40)
    storage.compact_log()
    storage.apply(60)
    node = member(storage, compacted=55)
    with pytest.raises(AdminError) as caught:
        await open_wal_stream(node, storage.disk, 1)
    first = caught.value.first
    assert ("log_gone", True) == (caught.value.code, first is not None and 1 < first <= 41)
    assert first is not None
    assert [*range(first, 61)] == indexes(await streamed_entries(node, storage, first))
    for name in storage.disk.list("wal"):
        storage.disk.remove(f"wal/{name}")
    with pytest.raises(AdminError) as caught:
        await open_wal_stream(node, storage.disk, 50)
    assert 56 == caught.value.first


async def test_member_that_has_not_joined_has_no_log(storage: Storage) -> None:
    with pytest.raises(AdminError, match="the data directory is empty"):
        await open_wal_stream(None, storage.disk, 1)
