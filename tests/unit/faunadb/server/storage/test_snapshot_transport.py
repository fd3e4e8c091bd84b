"""Tests of reading a snapshot for sending: read-ahead, cancellation and corruption."""

import asyncio
import errno
import threading
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from faunadb.disk.snapshots import CHUNK_BYTES, Snapshot
from faunadb.errors import Corrupt
from faunadb.server.storage.snapshot_transport import READ_AHEAD_CHUNKS, OutgoingSnapshot
from faunadb_sim.disk import SimDisk
from support.disk.member import Storage


def storage_with_snapshot() -> tuple[Storage, Snapshot]:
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


def flip_bit(storage: Storage, snapshot: Snapshot) -> None:
    storage.disk.flip_bit(snapshot.data_path, 9)


def fail_reads(storage: Storage, snapshot: Snapshot) -> None:
    def plan(_: int, operation: str, path: str) -> None:
        if (operation, path) == ("pread", snapshot.data_path):
            raise OSError(errno.EIO, "unreadable sector")

    storage.disk.plan = plan


@pytest.mark.parametrize("damage", [flip_bit, fail_reads], ids=["flipped bit", "read error"])
def test_snapshot_found_corrupt_while_sending_is_discarded(damage: object) -> None:
    """No data is sent, and a new snapshot can be taken at the same index."""
    assert callable(damage)
    storage, snapshot = storage_with_snapshot()
    damage(storage, snapshot)

    with pytest.raises(Corrupt, match="chunk 0"):
        asyncio.run(read(storage, snapshot))

    assert () == storage.opened.snapshots.all()
    storage.disk.plan = None
    storage.snapshot()
    (retaken,) = storage.opened.snapshots.all()
    assert snapshot.id == retaken.id
    assert retaken.manifest.data_bytes == len(asyncio.run(read(storage, retaken)))


def test_cancelled_read_does_not_discard_the_snapshot() -> None:
    """The receiver disconnects while a chunk is being read."""
    storage, snapshot = storage_with_snapshot()
    read_started, resume = threading.Event(), threading.Event()

    def plan(_: int, operation: str, path: str) -> None:
        if (operation, path) == ("pread", snapshot.data_path):
            read_started.set()
            resume.wait()

    storage.disk.plan = plan

    async def cancel_read() -> None:
        with ThreadPoolExecutor(1) as threads:
            snapshots = storage.opened.snapshots
            source = OutgoingSnapshot(storage.disk, snapshot, threads, snapshots)
            reading = asyncio.create_task(source.chunk(0))
            await asyncio.to_thread(read_started.wait)
            reading.cancel()
            source.close()
            resume.set()

    asyncio.run(cancel_read())
    assert (snapshot,) == storage.opened.snapshots.all()


@pytest.mark.parametrize(
    ("numbers", "reads"), [([0], 1 + READ_AHEAD_CHUNKS), (range(7), 7), ([6, 5], 3)]
)
def test_chunks_are_read_ahead(numbers: list[int], reads: int) -> None:
    """Sequential requests read each chunk once, and nothing is read beyond the end."""
    storage, _ = storage_with_snapshot()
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

    async def read_chunks() -> list[bytes]:
        with ThreadPoolExecutor(1) as threads:
            source = OutgoingSnapshot(storage.disk, snapshot, threads, storage.opened.snapshots)
            return [await source.chunk(number * CHUNK_BYTES) for number in numbers]

    assert expected == asyncio.run(read_chunks())
    assert reads == operations.count("pread")


def test_discarding_a_snapshot_twice_is_harmless() -> None:
    """A backup and a new member can both detect the corruption at the same time."""
    storage, snapshot = storage_with_snapshot()

    for _ in range(2):
        storage.opened.snapshots.discard(snapshot)

    assert () == storage.opened.snapshots.all()
