"""Tests of the disk side of snapshot transfers: resumption, verification and atomic completion.

"Safety rule" refers to docs/internals/safety.md.
"""

import contextlib
import errno
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from random import Random

import msgspec
import pytest

from faunadb.disk.files import DirectoryFile, DirectoryFiles
from faunadb.disk.snapshot_transfer import RECEIVING, ChunkReader, Receiver
from faunadb.disk.snapshots import (
    CHUNK_BYTES,
    RECEIVED,
    WRITEBACK_LAG_BYTES,
    decode_manifest,
    encode_manifest,
    manifest_digest,
    write_paced,
)
from faunadb.disk.space import last_reserve_bytes
from faunadb.errors import Corrupt, Malformed
from faunadb.ports import LogRestart
from faunadb.raft.entries import Index
from faunadb_sim.disk import PowerLoss, SimDisk, SimEngines, SimFile
from support.disk.member import LogModel, Storage, describe


def member(number: int) -> Storage:
    storage = Storage(SimDisk(Random(number)), Random(number), member_id=number)
    storage.open()
    return storage


@pytest.fixture
def sender() -> Storage:
    """Provide a member with a three-chunk snapshot at index 3."""
    storage = member(2)
    storage.append(3)
    storage.apply(3)
    with storage.opened.engine.write() as writer:
        writer.put_many([(b"big", Random(1).randbytes(2 * CHUNK_BYTES + 1000))])
    storage.snapshot()
    return storage


@pytest.fixture
def source(sender: Storage) -> ChunkReader:
    snapshot = sender.opened.snapshots.find(Index(3))
    assert snapshot is not None
    return ChunkReader(sender.disk, snapshot)


def make_receiver(storage: Storage) -> Receiver:
    directory = storage.opened
    return Receiver(
        storage.disk, SimEngines(storage.disk), directory.identity, directory.snapshots, describe
    )


def test_snapshot_before_requested_index_is_not_offered(sender: Storage) -> None:
    assert sender.opened.snapshots.find(Index(4)) is None


def test_transfer_stores_the_snapshot_as_received(source: ChunkReader) -> None:
    """A repeated chunk is ignored."""
    storage = member(1)
    receiver = make_receiver(storage)
    assert 0 == receiver.begin(source.manifest_block, source.digest)
    at = receiver.add(0, source.chunk(0))
    assert at == receiver.add(0, source.chunk(0))
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))

    snapshot = receiver.finish()

    assert source.digest == snapshot.meta.digest
    assert RECEIVED in storage.disk.list(snapshot.path)
    assert snapshot == storage.opened.snapshots.newest()


def test_request_for_an_offset_inside_a_chunk_is_rejected(source: ChunkReader) -> None:
    with pytest.raises(Malformed, match="no chunk begins"):
        source.chunk(1)


def test_finish_before_last_chunk_is_rejected(source: ChunkReader) -> None:
    """Two leaders may send to one receiver, and one of them may finish the other's transfer."""
    receiver = make_receiver(member(1))
    receiver.begin(source.manifest_block, source.digest)
    receiver.add(0, source.chunk(0))

    with pytest.raises(Malformed, match="chunks are missing"):
        receiver.finish()


def test_transfer_with_same_digest_resumes(source: ChunkReader) -> None:
    """It also resumes after a process restart. A different snapshot starts at offset 0."""
    storage = member(1)
    receiver = make_receiver(storage)
    receiver.begin(source.manifest_block, source.digest)
    receiver.add(0, source.chunk(0))
    assert CHUNK_BYTES == receiver.begin(source.manifest_block, source.digest)

    storage.disk.crash_process()
    assert CHUNK_BYTES == make_receiver(storage).begin(source.manifest_block, source.digest)

    other = member(3)
    other.append(1)
    other.apply(1)
    other.snapshot()
    newest = other.opened.snapshots.newest()
    assert newest is not None
    second = ChunkReader(other.disk, newest)
    assert 0 == make_receiver(storage).begin(second.manifest_block, second.digest)


def test_transfer_completes_after_power_loss(source: ChunkReader) -> None:
    """Partial data is not synced, so chunks that fail verification are requested again."""
    for seed in range(10):
        storage = member(seed)
        receiver = make_receiver(storage)
        receiver.begin(source.manifest_block, source.digest)
        at = receiver.add(0, source.chunk(0))
        receiver.add(at, source.chunk(at))
        storage.disk.lose_power()
        storage.open()
        receiver = make_receiver(storage)
        at = receiver.begin(source.manifest_block, source.digest)
        while at < source.data_bytes:
            at = receiver.add(at, source.chunk(at))
        assert source.digest == receiver.finish().meta.digest


def test_invalid_transfer_input_is_rejected(source: ChunkReader) -> None:
    """A wrong digest, manifest, offset, length or content raises `Malformed` and stores nothing."""
    storage = member(1)
    receiver = make_receiver(storage)
    for offset, data in ((0, b""), (0, source.chunk(0))):
        with pytest.raises(Malformed):
            receiver.add(offset, data)
    with pytest.raises(Malformed):
        receiver.begin(source.manifest_block, b"x" * 32)
    with pytest.raises(Malformed):
        receiver.begin(b"nonsense", sha256(b"nonsense").digest())
    receiver.begin(source.manifest_block, source.digest)
    valid_chunk = source.chunk(0)
    for offset, data in (
        (1, valid_chunk),
        (CHUNK_BYTES, source.chunk(CHUNK_BYTES)),
        (0, valid_chunk[:-1]),
        (0, valid_chunk[:-1] + bytes([valid_chunk[-1] ^ 1])),
        (1 << 40, valid_chunk),
    ):
        with pytest.raises(Malformed):
            receiver.add(offset, data)
    assert len(valid_chunk) == receiver.add(0, valid_chunk)


def test_snapshot_of_another_cluster_is_rejected(sender: Storage) -> None:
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
        cursor_key=directory.identity.cursor_key,
    )
    receiver = Receiver(
        storage.disk, SimEngines(storage.disk), foreign, directory.snapshots, describe
    )
    with pytest.raises(Malformed):
        receiver.begin(snapshot.manifest_block, snapshot.meta.digest)


def test_corruption_before_finish_restarts_the_transfer(source: ChunkReader) -> None:
    """`finish` reads the complete file back from the disk."""
    storage = member(1)
    receiver = make_receiver(storage)
    at = receiver.begin(source.manifest_block, source.digest)
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))
    storage.disk.flip_bit(f"{RECEIVING}/data.mdb", 100)

    with pytest.raises(Corrupt):
        receiver.finish()

    assert 0 == receiver.begin(source.manifest_block, source.digest)


def with_another_sha256(source: ChunkReader) -> bytes:
    """Return a manifest with correct chunk checksums but a wrong SHA-256."""
    manifest = decode_manifest(source.manifest_block)
    return encode_manifest(msgspec.structs.replace(manifest, data_sha256=bytes(32)))


def test_wrong_sha256_is_rejected_despite_valid_chunks(source: ChunkReader) -> None:
    """The next transfer must start with a fresh hash."""
    storage, block = member(1), with_another_sha256(source)
    receiver = make_receiver(storage)
    at = receiver.begin(block, manifest_digest(block))
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))

    with pytest.raises(Corrupt, match="its digest"):
        receiver.finish()

    assert () == storage.opened.snapshots.all()
    receive(receiver, source)
    assert source.digest == receiver.finish().meta.digest


def test_corruption_after_transfer_is_detected_on_install(source: ChunkReader) -> None:
    """The chunks are verified again while they are copied into the new state."""
    storage = member(1)
    receiver = make_receiver(storage)
    receive(receiver, source)
    received = receiver.finish()
    storage.disk.flip_bit(received.data_path, CHUNK_BYTES + 5)

    with pytest.raises(Corrupt, match="chunk 1"):
        storage.opened.build_state(received.id)


def test_snapshot_from_earlier_process_is_hashed_again(
    sender: Storage, source: ChunkReader
) -> None:
    """The SHA-256 check is skipped only for a snapshot that this process has verified."""
    sender.disk.open(f"{source.path}/MANIFEST").pwrite(with_another_sha256(source), 0)
    sender.disk.crash_process()
    (snapshot,) = sender.open().snapshots.all()

    with pytest.raises(Corrupt, match="its digest"):
        sender.opened.build_state(snapshot.id)


def test_paced_writes_limit_the_writeback_lag(tmp_path: Path) -> None:
    """Otherwise the final sync of a large file would take long enough to look like a hung disk."""

    class WritebackTracker(DirectoryFile):
        """A file that tracks how many bytes have been written out to the device."""

        out_bytes = 0

        def write_out(self, length: int, offset: int) -> None:
            assert self.out_bytes == offset
            self.out_bytes += length

    with (
        contextlib.closing(DirectoryFiles(tmp_path)) as files,
        contextlib.closing(WritebackTracker(files.open("large", create=True).fd)) as file,
    ):
        for at in range(0, 3 * WRITEBACK_LAG_BYTES, CHUNK_BYTES):
            write_paced(file, bytes(CHUNK_BYTES), at)
            assert min(file.size(), WRITEBACK_LAG_BYTES) == file.size() - file.out_bytes


def test_sender_does_not_keep_chunks_in_the_page_cache(
    source: ChunkReader, monkeypatch: pytest.MonkeyPatch
) -> None:
    dropped: list[tuple[int, int]] = []
    monkeypatch.setattr(SimFile, "drop_cache", lambda _, *span: dropped.append(span))

    source.chunk(CHUNK_BYTES)

    assert [(CHUNK_BYTES, CHUNK_BYTES)] == dropped


def test_sender_does_not_send_corrupt_chunk(sender: Storage, source: ChunkReader) -> None:
    snapshot = sender.opened.snapshots.newest()
    assert snapshot is not None
    sender.disk.flip_bit(snapshot.data_path, CHUNK_BYTES + 5)

    with pytest.raises(Corrupt):
        source.chunk(CHUNK_BYTES)


def test_checksums_are_computed_before_the_integrity_check() -> None:
    """Later corruption then fails a checksum, so a receiver can skip the integrity check."""
    storage = member(2)

    class BitFlippingEngines(SimEngines):
        """Engines that flip a bit just before the integrity check reads the copy."""

        def check(self, path: str, check_cancelled: Callable[[], None]) -> int:
            storage.disk.flip_bit(f"{path}/data.mdb", CHUNK_BYTES)
            return super().check(path, check_cancelled)

    storage.disk.crash_process()
    storage.engines = BitFlippingEngines(storage.disk)
    storage.open()
    storage.append(1)
    storage.apply(1)
    with storage.opened.engine.write() as writer:
        writer.put_many([(b"big", Random(1).randbytes(2 * CHUNK_BYTES))])
    storage.snapshot()
    snapshot = storage.opened.snapshots.newest()
    assert snapshot is not None

    with pytest.raises(Corrupt):
        ChunkReader(storage.disk, snapshot).chunk(CHUNK_BYTES)


def test_corrupt_copy_is_reported_as_corrupt_state() -> None:
    """The state is then rebuilt at the next start."""

    class FailingCheckEngines(SimEngines):
        """Engines whose integrity check always fails."""

        def check(self, path: str, check_cancelled: Callable[[], None]) -> int:
            raise Corrupt("snapshot", f"{path} does not match")

    storage = member(2)
    storage.disk.crash_process()
    storage.engines = FailingCheckEngines(storage.disk)
    storage.open()
    storage.append(1)
    storage.apply(1)

    with pytest.raises(Corrupt) as caught:
        storage.snapshot()

    assert "state" == caught.value.reason


@pytest.mark.parametrize("recorded", [False, True])
def test_recovery_completes_interrupted_installation(source: ChunkReader, recorded: bool) -> None:
    """The crash is before the WAL record, or between it and the state swap (safety rule 16)."""
    storage = member(1)
    storage.vote()
    storage.append(1)
    receiver = make_receiver(storage)
    at = receiver.begin(source.manifest_block, source.digest)
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))
    received = receiver.finish()
    installed = LogModel(received.id, (), storage.reported.hard_state)
    storage.pending = (installed,)
    if recorded:
        storage.write(LogRestart(storage.token(), received.id))
    storage.disk.lose_power()

    storage.open()

    assert received.id == storage.opened.recovered.state_applied
    assert () == storage.opened.recovered.entries


def test_data_is_rewritten_after_failed_sync(source: ChunkReader) -> None:
    """After EIO the pages are marked clean but are not on the disk, so fsync alone is not
    enough.
    """
    storage = member(1)
    storage.vote()
    receiver = make_receiver(storage)
    receive(receiver, source)

    def plan(_number: int, operation: str, path: str) -> None:
        if (operation, path) == ("fdatasync", f"{RECEIVING}/data.mdb"):
            raise OSError(errno.EIO, "no")

    storage.disk.plan = plan
    with pytest.raises(OSError, match="no"):
        receiver.finish()
    storage.disk.crash_process()
    storage.open()
    receiver = make_receiver(storage)
    receive(receiver, source)
    received = receiver.finish()
    storage.write(LogRestart(storage.token(), received.id))
    storage.disk.lose_power()

    storage.open()

    assert received.id == storage.opened.recovered.state_applied


def test_data_is_rewritten_after_failed_write(source: ChunkReader) -> None:
    """After EIO the cached pages may not be on the disk, and no later sync reports that."""
    storage = member(1)
    receiver = make_receiver(storage)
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


def test_rewrite_starts_over_after_failed_resume(source: ChunkReader) -> None:
    """The write fails while the chunks that were already received are being rewritten."""
    storage = member(1)
    receive(make_receiver(storage), source)
    receiver, written = make_receiver(storage), []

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


def test_transfer_is_refused_without_enough_free_space(source: ChunkReader) -> None:
    """The last reserve is kept for the log, because a member with a full disk cannot restart."""
    storage = member(1)
    receiver = make_receiver(storage)
    used = storage.disk.capacity_bytes - storage.disk.free_bytes()
    storage.disk.capacity_bytes = used + last_reserve_bytes(0) + 2 * CHUNK_BYTES

    for _ in range(2):
        with pytest.raises(OSError, match="are free"):
            receiver.begin(source.manifest_block, source.digest)
        assert RECEIVING not in storage.disk.list("")

    storage.disk.capacity_bytes += 2 * CHUNK_BYTES
    receive(receiver, source)
    receiver.finish()


def test_partial_transfer_is_removed_at_startup_if_disk_is_full(source: ChunkReader) -> None:
    """With enough free space it is kept, so that the transfer can resume."""
    storage = member(1)
    receiver = make_receiver(storage)
    receiver.add(receiver.begin(source.manifest_block, source.digest), source.chunk(0))
    storage.disk.crash_process()
    storage.open()
    assert RECEIVING in storage.disk.list("")

    storage.disk.crash_process()
    storage.disk.capacity_bytes -= storage.disk.free_bytes()
    storage.open()

    assert RECEIVING not in storage.disk.list("")


def test_duplicate_snapshot_does_not_replace_the_existing_one(source: ChunkReader) -> None:
    """A crash during the replacement could leave the member with neither copy."""
    for seed in range(10):
        storage = member(seed)
        storage.vote()
        receiver = make_receiver(storage)
        receive(receiver, source)
        received = receiver.finish()
        storage.write(LogRestart(storage.token(), received.id))
        storage.disk.crash_process()
        storage.open()
        receiver = make_receiver(storage)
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


def receive(receiver: Receiver, source: ChunkReader) -> None:
    at = receiver.begin(source.manifest_block, source.digest)
    while at < source.data_bytes:
        at = receiver.add(at, source.chunk(at))
