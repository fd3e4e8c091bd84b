"""A snapshot arrives whole, from where it stopped, or not at all."""

import contextlib
import errno
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from random import Random

import msgspec
import pytest

from faunadb.disk.files import DirectoryFile, DirectoryFiles
from faunadb.disk.snapshot_transfer import RECEIVING, Receiver, Source
from faunadb.disk.snapshots import (
    BEHIND_BYTES,
    CHUNK_BYTES,
    RECEIVED,
    decode_manifest,
    digest_of,
    encode_manifest,
    write_paced,
)
from faunadb.disk.space import LAST_RESERVE_BYTES
from faunadb.errors import Corrupt, Malformed
from faunadb.ports import LogRestart
from faunadb.raft.entries import Index
from faunadb_sim.disk import PowerLoss, SimDisk, SimEngines
from support.disk.member import Logged, Storage, describe


def member(number: int) -> Storage:
    storage = Storage(SimDisk(Random(number)), Random(number), member_id=number)
    storage.open()
    return storage


@pytest.fixture
def sender() -> Storage:
    """A member with a snapshot of three chunks at entry 3."""
    storage = member(2)
    storage.append(3)
    storage.apply(3)
    with storage.opened.engine.write() as writer:
        writer.put_many([(b"big", Random(1).randbytes(2 * CHUNK_BYTES + 1000))])
    storage.snapshot()
    return storage


@pytest.fixture
def source(sender: Storage) -> Source:
    snapshot = sender.opened.snapshots.find(Index(3))
    assert snapshot is not None
    return Source(sender.disk, snapshot)


def receiver_of(storage: Storage) -> Receiver:
    directory = storage.opened
    return Receiver(
        storage.disk, SimEngines(storage.disk), directory.identity, directory.snapshots, describe
    )


def test_nothing_beyond_the_newest(sender: Storage) -> None:
    """A snapshot that does not reach the wanted index is not offered."""
    assert sender.opened.snapshots.find(Index(4)) is None


def test_a_transfer(source: Source) -> None:
    """Chunk by chunk; a repeated one is ignored; it is marked as received."""
    storage = member(1)
    receiver = receiver_of(storage)
    assert 0 == receiver.begin(source.manifest_block, source.digest)
    at = receiver.add(0, source.chunk(0))
    assert at == receiver.add(0, source.chunk(0))
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))

    snapshot = receiver.finish()

    assert source.digest == snapshot.meta.digest
    assert RECEIVED in storage.disk.list(snapshot.path)
    assert snapshot == storage.opened.snapshots.newest()


def test_an_end_before_the_last_chunk(source: Source) -> None:
    """Two leaders may send to one receiver: the end of the one is not the end of the other."""
    receiver = receiver_of(member(1))
    receiver.begin(source.manifest_block, source.digest)
    receiver.add(0, source.chunk(0))

    with pytest.raises(Malformed, match="chunks are missing"):
        receiver.finish()


def test_a_connection_is_lost(source: Source) -> None:
    """The same digest goes on where it stopped, also in a new process; another starts at 0."""
    storage = member(1)
    receiver = receiver_of(storage)
    receiver.begin(source.manifest_block, source.digest)
    receiver.add(0, source.chunk(0))
    assert CHUNK_BYTES == receiver.begin(source.manifest_block, source.digest)

    storage.disk.crash_process()
    assert CHUNK_BYTES == receiver_of(storage).begin(source.manifest_block, source.digest)

    other = member(3)
    other.append(1)
    other.apply(1)
    other.snapshot()
    newest = other.opened.snapshots.newest()
    assert newest is not None
    second = Source(other.disk, newest)
    assert 0 == receiver_of(storage).begin(second.manifest_block, second.digest)


def test_what_lost_power_is_received_again(source: Source) -> None:
    """Partial data were never synced: what does not verify is asked for again."""
    for seed in range(10):
        storage = member(seed)
        receiver = receiver_of(storage)
        receiver.begin(source.manifest_block, source.digest)
        at = receiver.add(0, source.chunk(0))
        receiver.add(at, source.chunk(at))
        storage.disk.lose_power()
        storage.open()
        receiver = receiver_of(storage)
        at = receiver.begin(source.manifest_block, source.digest)
        while at < source.data_bytes:
            at = receiver.add(at, source.chunk(at))
        assert source.digest == receiver.finish().meta.digest


def test_lies_are_refused(source: Source) -> None:
    """Wrong digests, manifests, offsets, lengths and bytes: `Malformed`, and nothing is kept."""
    storage = member(1)
    receiver = receiver_of(storage)
    for offset, data in ((0, b""), (0, source.chunk(0))):
        with pytest.raises(Malformed):
            receiver.add(offset, data)
    with pytest.raises(Malformed):
        receiver.begin(source.manifest_block, b"x" * 32)
    with pytest.raises(Malformed):
        receiver.begin(b"nonsense", sha256(b"nonsense").digest())
    receiver.begin(source.manifest_block, source.digest)
    good = source.chunk(0)
    for offset, data in (
        (1, good),
        (CHUNK_BYTES, source.chunk(CHUNK_BYTES)),
        (0, good[:-1]),
        (0, good[:-1] + bytes([good[-1] ^ 1])),
        (1 << 40, good),
    ):
        with pytest.raises(Malformed):
            receiver.add(offset, data)
    assert len(good) == receiver.add(0, good)


def test_a_snapshot_of_another_cluster(sender: Storage) -> None:
    """Its manifest says so."""
    snapshot = sender.opened.snapshots.newest()
    assert snapshot is not None
    storage = member(1)
    directory = storage.opened
    foreign = type(directory.identity)(
        cluster_id=b"x" * 16,
        member_id=directory.identity.member_id,
        nonce=directory.identity.nonce,
        incarnation=1,
        incarnation_salt=b"s" * 16,
    )
    receiver = Receiver(
        storage.disk, SimEngines(storage.disk), foreign, directory.snapshots, describe
    )
    with pytest.raises(Malformed):
        receiver.begin(snapshot.manifest_block, snapshot.meta.digest)


def test_data_that_rot_before_they_are_kept(source: Source) -> None:
    """The whole is read again at the end; a difference starts the transfer over."""
    storage = member(1)
    receiver = receiver_of(storage)
    at = receiver.begin(source.manifest_block, source.digest)
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))
    storage.disk.flip_bit(f"{RECEIVING}/data.mdb", 100)

    with pytest.raises(Corrupt):
        receiver.finish()

    assert 0 == receiver.begin(source.manifest_block, source.digest)


def with_another_sha256(source: Source) -> bytes:
    """Return a manifest of which every checksum fits, and the digest of the whole does not."""
    manifest = decode_manifest(source.manifest_block)
    return encode_manifest(msgspec.structs.replace(manifest, data_sha256=bytes(32)))


def test_checksums_alone_are_not_believed(source: Source) -> None:
    """The whole must have its SHA-256, and the next transfer is hashed from its own beginning."""
    storage, block = member(1), with_another_sha256(source)
    receiver = receiver_of(storage)
    at = receiver.begin(block, digest_of(block))
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))

    with pytest.raises(Corrupt, match="its digest"):
        receiver.finish()

    assert () == storage.opened.snapshots.all()
    receive(receiver, source)
    assert source.digest == receiver.finish().meta.digest


def test_data_that_rot_before_they_are_installed(source: Source) -> None:
    """What was verified a moment ago is checked again on its way into a state."""
    storage = member(1)
    receiver = receiver_of(storage)
    receive(receiver, source)
    received = receiver.finish()
    storage.disk.flip_bit(received.data_path, CHUNK_BYTES + 5)

    with pytest.raises(Corrupt, match="chunk 1"):
        storage.opened.build_state(received.id)


def test_what_an_earlier_life_kept_is_hashed_again(sender: Storage, source: Source) -> None:
    """Only this process's own word saves the SHA-256 of a copy."""
    sender.disk.open(f"{source.path}/MANIFEST").pwrite(with_another_sha256(source), 0)
    sender.disk.crash_process()
    (snapshot,) = sender.open().snapshots.all()

    with pytest.raises(Corrupt, match="its digest"):
        sender.opened.build_state(snapshot.id)


def test_the_device_lags_by_little(tmp_path: Path) -> None:
    """The sync at the end of a large file has little to do: it looks like no hanging disk."""

    class Watched(DirectoryFile):
        """Knows up to where the device has everything."""

        out_bytes = 0

        def write_out(self, length: int, offset: int) -> None:
            assert self.out_bytes == offset
            self.out_bytes += length

    with (
        contextlib.closing(DirectoryFiles(tmp_path)) as files,
        contextlib.closing(Watched(files.open("large", create=True).fd)) as file,
    ):
        for at in range(0, 3 * BEHIND_BYTES, CHUNK_BYTES):
            write_paced(file, bytes(CHUNK_BYTES), at)
            assert min(file.size(), BEHIND_BYTES) == file.size() - file.out_bytes


def test_a_sender_whose_disk_lies(sender: Storage, source: Source) -> None:
    """A damaged chunk never leaves."""
    snapshot = sender.opened.snapshots.newest()
    assert snapshot is not None
    sender.disk.flip_bit(snapshot.data_path, CHUNK_BYTES + 5)

    with pytest.raises(Corrupt):
        source.chunk(CHUNK_BYTES)


def test_a_digest_is_older_than_its_walk() -> None:
    """What rots under the walk does not match: a receiver of the same bytes need not walk them."""
    storage = member(2)

    class Rotting(SimEngines):
        """The disk flips a bit before the walk reads it."""

        def check(self, path: str, go_on: Callable[[], None]) -> int:
            storage.disk.flip_bit(f"{path}/data.mdb", CHUNK_BYTES)
            return super().check(path, go_on)

    storage.disk.crash_process()
    storage.engines = Rotting(storage.disk)
    storage.open()
    storage.append(1)
    storage.apply(1)
    with storage.opened.engine.write() as writer:
        writer.put_many([(b"big", Random(1).randbytes(2 * CHUNK_BYTES))])
    storage.snapshot()
    snapshot = storage.opened.snapshots.newest()
    assert snapshot is not None

    with pytest.raises(Corrupt):
        Source(storage.disk, snapshot).chunk(CHUNK_BYTES)


def test_a_broken_copy_is_a_broken_state() -> None:
    """What the walk finds in a copy is said of the state: it is built anew at the next start."""

    class Broken(SimEngines):
        """The walk finds something."""

        def check(self, path: str, go_on: Callable[[], None]) -> int:
            raise Corrupt("snapshot", f"{path} does not match")

    storage = member(2)
    storage.disk.crash_process()
    storage.engines = Broken(storage.disk)
    storage.open()
    storage.append(1)
    storage.apply(1)

    with pytest.raises(Corrupt) as caught:
        storage.snapshot()

    assert "state" == caught.value.reason


@pytest.mark.parametrize("recorded", [False, True])
def test_an_interrupted_installation_is_finished(source: Source, recorded: bool) -> None:
    """A crash before the log's record, or between record and swap: recovery goes on (SAFETY 16)."""
    storage = member(1)
    storage.vote()
    storage.append(1)
    receiver = receiver_of(storage)
    at = receiver.begin(source.manifest_block, source.digest)
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))
    received = receiver.finish()
    installed = Logged(received.id, (), storage.reported.hard_state)
    storage.pending = (installed,)
    if recorded:
        storage.write(LogRestart(storage.token(), received.id))
    storage.disk.lose_power()

    storage.open()

    assert received.id == storage.opened.recovered.state_applied
    assert () == storage.opened.recovered.entries


def test_what_a_failed_sync_left_is_written_again(source: Source) -> None:
    """After EIO the pages are clean and not on the disk: a later fsync alone would lie."""
    storage = member(1)
    storage.vote()
    receiver = receiver_of(storage)
    receive(receiver, source)

    def plan(_number: int, operation: str, path: str) -> None:
        if (operation, path) == ("fdatasync", f"{RECEIVING}/data.mdb"):
            raise OSError(errno.EIO, "no")

    storage.disk.plan = plan
    with pytest.raises(OSError, match="no"):
        receiver.finish()
    storage.disk.crash_process()
    storage.open()
    receiver = receiver_of(storage)
    receive(receiver, source)
    received = receiver.finish()
    storage.write(LogRestart(storage.token(), received.id))
    storage.disk.lose_power()

    storage.open()

    assert received.id == storage.opened.recovered.state_applied


def test_after_a_failed_write_everything_is_written_again(source: Source) -> None:
    """After EIO what is in memory is not on the disk, and no later sync says so."""
    storage = member(1)
    receiver = receiver_of(storage)
    at = receiver.begin(source.manifest_block, source.digest)
    at = receiver.add(at, source.chunk(at))
    data, written = f"{RECEIVING}/data.mdb", []

    def fail(_number: int, operation: str, path: str) -> None:
        if (operation, path) == ("pwrite", data):
            raise OSError(errno.EIO, "no")

    def count(number: int, operation: str, path: str) -> None:
        if (operation, path) == ("pwrite", data):
            written.append(number)

    storage.disk.plan = fail
    with pytest.raises(OSError, match="no"):
        receiver.add(at, source.chunk(at))
    storage.disk.plan = count

    assert at == receiver.begin(source.manifest_block, source.digest)
    assert 1 == len(written)


def test_a_resumption_that_failed_begins_anew(source: Source) -> None:
    """The same holds for a write that fails while what is there is written again."""
    storage = member(1)
    receive(receiver_of(storage), source)
    receiver, written = receiver_of(storage), []

    def fail_the_second(number: int, operation: str, _path: str) -> None:
        if operation == "pwrite":
            written.append(number)
            if len(written) == 2:
                raise OSError(errno.EIO, "no")

    storage.disk.plan = fail_the_second
    with pytest.raises(OSError, match="no"):
        receiver.begin(source.manifest_block, source.digest)

    assert source.data_bytes == receiver.begin(source.manifest_block, source.digest)
    assert 2 + 3 == len(written)
    assert source.digest == receiver.finish().meta.digest


def test_a_snapshot_without_room_is_not_begun(source: Source) -> None:
    """The last reserve is the log's: a member without a free byte could not start again."""
    storage = member(1)
    receiver = receiver_of(storage)
    used = storage.disk.capacity_bytes - storage.disk.free_bytes()
    storage.disk.capacity_bytes = used + LAST_RESERVE_BYTES + 2 * CHUNK_BYTES

    for _ in range(2):
        with pytest.raises(OSError, match="are free"):
            receiver.begin(source.manifest_block, source.digest)
        assert RECEIVING not in storage.disk.list("")

    storage.disk.capacity_bytes += 2 * CHUNK_BYTES
    receive(receiver, source)
    receiver.finish()


def test_what_was_begun_goes_when_there_is_no_room(source: Source) -> None:
    """At the next start; a part that hinders nobody stays, and the transfer goes on."""
    storage = member(1)
    receiver = receiver_of(storage)
    receiver.add(receiver.begin(source.manifest_block, source.digest), source.chunk(0))
    storage.disk.crash_process()
    storage.open()
    assert RECEIVING in storage.disk.list("")

    storage.disk.crash_process()
    storage.disk.capacity_bytes -= storage.disk.free_bytes()
    storage.open()

    assert RECEIVING not in storage.disk.list("")


def test_a_snapshot_that_comes_twice(source: Source) -> None:
    """The one that is there stays: between two names there would be a moment without any."""
    for seed in range(10):
        storage = member(seed)
        storage.vote()
        receiver = receiver_of(storage)
        receive(receiver, source)
        received = receiver.finish()
        storage.write(LogRestart(storage.token(), received.id))
        storage.disk.crash_process()
        storage.open()
        receiver = receiver_of(storage)
        receive(receiver, source)

        def fail(_number: int, operation: str, path: str) -> None:
            if (operation, path) == ("rename", RECEIVING):
                raise PowerLoss

        storage.disk.plan = fail
        with contextlib.suppress(PowerLoss):
            assert received.id == receiver.finish().id
        storage.disk.lose_power()
        storage.open()

        assert received.id == storage.opened.recovered.state_applied


def receive(receiver: Receiver, source: Source) -> None:
    at = receiver.begin(source.manifest_block, source.digest)
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))
