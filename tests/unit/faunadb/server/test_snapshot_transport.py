"""What becomes of a snapshot whose data turn out to be broken while they are sent."""

import asyncio
import errno
import threading
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from faunadb.disk.snapshots import CHUNK_BYTES, Snapshot
from faunadb.errors import Corrupt
from faunadb.server.snapshot_transport import CHUNKS_AHEAD_MAX, OutgoingSnapshot
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage


def with_a_snapshot() -> tuple[Storage, Snapshot]:
    """Return a member that has applied three entries, and its only snapshot."""
    storage = Storage(SimDisk(Random(1)), Random(2))
    storage.open()
    storage.append(3)
    storage.apply(3)
    storage.snapshot()
    (snapshot,) = storage.opened.snapshots.all()
    return storage, snapshot


async def read(storage: Storage, snapshot: Snapshot) -> bytes:
    with ThreadPoolExecutor(1) as threads:
        source = OutgoingSnapshot(storage.disk, snapshot, threads, storage.opened.snapshots)
        return b"".join([chunk async for chunk in source.chunks(0)])


def rot(storage: Storage, snapshot: Snapshot) -> None:
    storage.disk.flip_bit(snapshot.data_path, 9)


def fail(storage: Storage, snapshot: Snapshot) -> None:
    def plan(_: int, operation: str, path: str) -> None:
        if (operation, path) == ("pread", snapshot.data_path):
            raise OSError(errno.EIO, "a sector is gone")

    storage.disk.plan = plan


@pytest.mark.parametrize("hurt", [rot, fail], ids=["a bit", "a sector"])
def test_a_snapshot_that_rotted_is_given_up(hurt: object) -> None:
    """Nothing is sent of it, and the next who asks gets a new one, though nothing was written."""
    assert callable(hurt)
    storage, snapshot = with_a_snapshot()
    hurt(storage, snapshot)

    with pytest.raises(Corrupt, match="chunk 0"):
        asyncio.run(read(storage, snapshot))

    assert () == storage.opened.snapshots.all()
    storage.disk.plan = None
    storage.snapshot()
    (again,) = storage.opened.snapshots.all()
    assert snapshot.id == again.id
    assert again.manifest.data_bytes == len(asyncio.run(read(storage, again)))


def test_a_read_that_nobody_waits_for_does_not_make_it_broken() -> None:
    """The member that it went to has left in the middle of a chunk."""
    storage, snapshot = with_a_snapshot()
    begun, go_on = threading.Event(), threading.Event()

    def plan(_: int, operation: str, path: str) -> None:
        if (operation, path) == ("pread", snapshot.data_path):
            begun.set()
            go_on.wait()

    storage.disk.plan = plan

    async def leave() -> None:
        with ThreadPoolExecutor(1) as threads:
            kept = storage.opened.snapshots
            source = OutgoingSnapshot(storage.disk, snapshot, threads, kept)
            reading = asyncio.create_task(source.chunk(0))
            await asyncio.to_thread(begun.wait)
            reading.cancel()
            source.close()
            go_on.set()

    asyncio.run(leave())
    assert (snapshot,) == storage.opened.snapshots.all()


@pytest.mark.parametrize(
    ("numbers", "reads"), [([0], 1 + CHUNKS_AHEAD_MAX), (range(7), 7), ([6, 5], 3)]
)
def test_a_few_chunks_are_read_ahead(numbers: list[int], reads: int) -> None:
    """Each once while they are asked for in order, and none beyond the end."""
    storage, _ = with_a_snapshot()
    storage.append(1)
    storage.apply(4)
    with storage.opened.engine.write() as writer:
        writer.put_many([(b"big", Random(1).randbytes(6 * CHUNK_BYTES))])
    storage.snapshot()
    snapshot = storage.opened.snapshots.all()[-1]
    file = storage.disk.open(snapshot.data_path)
    expected = [file.pread(CHUNK_BYTES, number * CHUNK_BYTES) for number in numbers]
    operations: list[str] = []
    storage.disk.plan = lambda _number, operation, _path: operations.append(operation)

    async def ask() -> list[bytes]:
        with ThreadPoolExecutor(1) as threads:
            source = OutgoingSnapshot(storage.disk, snapshot, threads, storage.opened.snapshots)
            return [await source.chunk(number * CHUNK_BYTES) for number in numbers]

    assert expected == asyncio.run(ask())
    assert reads == operations.count("pread")


def test_two_may_find_it_broken() -> None:
    """A backup and a new member read at the same time; the second word changes nothing."""
    storage, snapshot = with_a_snapshot()

    for _ in range(2):
        storage.opened.snapshots.give_up(snapshot)

    assert () == storage.opened.snapshots.all()
