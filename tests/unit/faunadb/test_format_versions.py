"""Data in an earlier or a later format is refused, and is left unchanged (safety rule 34)."""

import dataclasses
import itertools
import json
import shutil
import struct
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from random import Random
from typing import NamedTuple

import msgspec
import pytest
from crc32c import crc32c

from fauna_operator.controllers.cluster.plan.member_loss import CORRUPTION_REASONS
from faunadb.backup import manifest, replay
from faunadb.backup.catalog import read_catalog
from faunadb.backup.progress import Progress
from faunadb.backup.restore import RestoreOptions, Restorer
from faunadb.backup.stores.object_store import FolderObjectStore, ObjectStore
from faunadb.backup.verify import find_manifest
from faunadb.cli.inspect_data import summarize_directory
from faunadb.disk import marker_files
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.disk.wal import format as wal_format
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.model import codec
from faunadb.net import frames
from faunadb.ports import Identity
from faunadb.raft.entries import MemberId
from faunadb.server.bootstrap import DirectoryOpener
from faunadb.server.settings import Address, MemberSettings
from faunadb.store.replicated.metadata import StateMetadata, metadata_pair, read_metadata
from support.backup import CLUSTER_ID, apply_log, make_log, make_manifest, state_pairs
from support.backup.history import History, minute
from support.disk.edit import edited_state
from support.store import MemoryKeyValue

OPTIONS = RestoreOptions(CLUSTER_ID, "monday", b"C" * 16, 1, 4, "orders-4")
WAL_HEADER_CRC_OFFSET = 100
DATA_FILES = ("CHECKPOINT", "wal", "state-1")
METADATA_KEY, METADATA = metadata_pair(StateMetadata())

other_versions = pytest.mark.parametrize("step", [-1, 1], ids=["earlier", "later"])


def contents(folder: Path) -> dict[Path, bytes | None]:
    """Return every file and folder except LMDB's table of readers, which holds no data."""
    paths = (path for path in folder.rglob("*") if path.name != "lock.mdb")
    return {path: path.read_bytes() if path.is_file() else None for path in paths}


def assert_refused(folder: Path, read: Callable[[], object], supported: int, step: int) -> None:
    before = contents(folder)
    with pytest.raises(UnsupportedFormat) as caught:
        read()
    assert f"has format version {supported + step}," in caught.value.detail
    assert f"supports only format version {supported}." in caught.value.detail
    assert f"Use the {'later' if step > 0 else 'earlier'} version" in caught.value.detail
    assert caught.value.reason not in CORRUPTION_REASONS, "the operator would delete the volume"
    assert before == contents(folder)


# ---------------------------------------------------------------- the data directory


def restore(folder: Path, feature_level: int = codec.FEATURE_LEVEL) -> None:
    state = MemoryKeyValue()
    backup = make_manifest(apply_log(state, make_log(3)))
    with closing(DirectoryFiles(folder)) as files:
        restorer = Restorer(
            files,
            LmdbEngines(folder),
            OPTIONS,
            random_bytes=Random(1).randbytes,
            created_us=1,
        )
        if restorer.find_completed() is None:
            backup = msgspec.structs.replace(backup, feature_level=feature_level)
            restorer.run(backup, [state_pairs(state)])


def start_and_stop(folder: Path) -> None:
    listen = Address("127.0.0.1", 0)
    opener = DirectoryOpener(
        MemberSettings(
            data_dir=folder,
            cluster_id=OPTIONS.cluster_id,
            incarnation=OPTIONS.incarnation,
            member_id=MemberId(OPTIONS.member_id),
            name=OPTIONS.name,
            client_listen=listen,
        )
    )
    with closing(opener.files):
        opened = opener.open()
        assert opened is not None
        opened[0].close_cleanly()


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """The directory of a stopped member with a log and a state."""
    restore(tmp_path)
    start_and_stop(tmp_path)
    return tmp_path


def set_marker_version(path: Path, version: int) -> None:
    block = bytearray(path.read_bytes())
    struct.pack_into("<H", block, 8, version)
    (length,) = struct.unpack_from("<I", block, 12)
    struct.pack_into("<I", block, 16, crc32c(block[:16] + block[20 : 20 + length]))
    path.write_bytes(block)


def set_wal_version(path: Path, version: int) -> None:
    block = bytearray(path.read_bytes())
    struct.pack_into("<H", block, 8, version)
    struct.pack_into("<I", block, WAL_HEADER_CRC_OFFSET, crc32c(block[:WAL_HEADER_CRC_OFFSET]))
    path.write_bytes(block)


def rewrite_metadata(state: Path, change: Callable[[StateMetadata], bytes]) -> None:
    with edited_state(state.parent) as engine:
        with engine.read() as reader:
            metadata = read_metadata(reader)
        with engine.write() as writer:
            writer.put_many([(METADATA_KEY, change(metadata))])


def set_state_version(path: Path, version: int) -> None:
    rewrite_metadata(path, lambda metadata: bytes((version,)) + metadata_pair(metadata)[1][1:])


class VersionedFile(NamedTuple):
    name: str
    pattern: str
    version: int
    set_version: Callable[[Path, int], None]


VERSIONED_FILES = (
    VersionedFile("IDENTITY", "IDENTITY", marker_files.FORMAT_VERSION, set_marker_version),
    VersionedFile("CHECKPOINT", "CHECKPOINT", marker_files.FORMAT_VERSION, set_marker_version),
    VersionedFile("WAL", "wal/0*.wal", wal_format.FORMAT_VERSION, set_wal_version),
    VersionedFile("state", "state-*", METADATA[0], set_state_version),
)


@other_versions
@pytest.mark.parametrize("file", VERSIONED_FILES, ids=lambda file: file.name)
def test_member_refuses_a_file_in_another_format(
    directory: Path, file: VersionedFile, step: int
) -> None:
    file.set_version(max(directory.glob(file.pattern)), file.version + step)

    assert_refused(directory, lambda: start_and_stop(directory), file.version, step)


@other_versions
@pytest.mark.parametrize("command", [summarize_directory, restore])
def test_inspect_and_restore_refuse_a_directory_in_another_format(
    directory: Path, command: Callable[[Path], object], step: int
) -> None:
    set_marker_version(directory / "IDENTITY", marker_files.FORMAT_VERSION + step)

    assert_refused(directory, lambda: command(directory), marker_files.FORMAT_VERSION, step)


@pytest.mark.parametrize(
    ("pattern", "reason"), [("IDENTITY", "identity-file"), ("wal/0*", "header")]
)
def test_damaged_version_number_is_corruption(directory: Path, pattern: str, reason: str) -> None:
    path = max(directory.glob(pattern))
    block = bytearray(path.read_bytes())
    block[8] ^= 4
    path.write_bytes(block)

    with pytest.raises(Corrupt) as caught:
        start_and_stop(directory)
    assert reason == caught.value.reason


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    "erased",
    [
        names
        for count in (1, 2, 3)
        for names in itertools.combinations(("IDENTITY", *DATA_FILES), count)
        if names != DATA_FILES  # Only its peers can tell that member from a new one.
    ],
    ids="+".join,
)
def test_partly_erased_directory_is_corruption(directory: Path, erased: tuple[str, ...]) -> None:
    """A member whose volume is erased while it runs writes some of its files again."""
    for path in (directory / name for name in erased):
        shutil.rmtree(path) if path.is_dir() else path.unlink()

    with pytest.raises(Corrupt) as caught:
        start_and_stop(directory)
    assert caught.value.reason in {"state", *CORRUPTION_REASONS}


def test_member_refuses_a_state_with_a_higher_feature_level(directory: Path) -> None:
    def raise_level(metadata: StateMetadata) -> bytes:
        level = codec.FEATURE_LEVEL + 1
        return metadata_pair(msgspec.structs.replace(metadata, feature_level=level))[1]

    rewrite_metadata(max(directory.glob("state-*")), raise_level)
    before = contents(directory)

    with pytest.raises(UnsupportedFormat, match="too-new"):
        start_and_stop(directory)
    assert before == contents(directory)


# ---------------------------------------------------------------- backups and the log archive


@pytest.fixture
def objects(tmp_path: Path) -> ObjectStore:
    return FolderObjectStore(tmp_path)


def test_restore_refuses_a_backup_with_a_higher_feature_level(tmp_path: Path) -> None:
    with pytest.raises(UnsupportedFormat, match="too-new"):
        restore(tmp_path, codec.FEATURE_LEVEL + 1)
    assert [tmp_path / "LOCK"] == list(contents(tmp_path))


@other_versions
def test_backup_in_another_format_is_refused(
    objects: ObjectStore, tmp_path: Path, step: int
) -> None:
    History(objects).write(1).backup("monday", 2)
    (path,) = tmp_path.rglob(manifest.MANIFEST)
    path.write_text(json.dumps(json.loads(path.read_text()) | {"format": manifest.FORMAT + step}))

    assert_refused(
        tmp_path, lambda: find_manifest(objects, CLUSTER_ID, "monday"), manifest.FORMAT, step
    )
    (listed,) = read_catalog(objects, CLUSTER_ID).unusable
    assert listed.problem.startswith("unsupported: ")


@other_versions
@pytest.mark.parametrize(
    "target", [replay.Target(index=3), replay.Target(ts_us=minute(3))], ids=["index", "time"]
)
def test_archive_segment_in_another_format_is_refused(
    objects: ObjectStore, tmp_path: Path, target: replay.Target, step: int
) -> None:
    history = History(objects).write(1)
    history.backup("monday", 2)
    entry = history.write(3).log[-1]
    payload = bytes((codec.FORMAT_VERSION + step,)) + entry.payload[1:]
    history.log[-1] = dataclasses.replace(entry, payload=memoryview(payload))
    history.archive(1, 3)
    backup = find_manifest(objects, CLUSTER_ID, "monday")
    assert backup is not None

    def replay_archive() -> None:
        state = MemoryKeyValue()
        apply_log(state, history.log[:2])
        with Progress(lambda *_, **__: None) as progress:
            replay.apply(replay.make_plan(objects, backup, target), objects, state, progress)

    assert_refused(tmp_path, replay_archive, codec.FORMAT_VERSION, step)


# ---------------------------------------------------------------- peers


@other_versions
def test_peer_with_another_wire_version_is_rejected(step: int) -> None:
    own = Identity(b"c" * 16, MemberId(1), b"n" * 16, 1, b"s" * 16, b"k" * 32)
    hello = frames.make_hello(msgspec.structs.replace(own, member_id=MemberId(2)), "m2", "0")
    hello = msgspec.structs.replace(hello, wire_version=frames.WIRE_VERSION + step)

    rejection = frames.validate_hello(
        hello, own, None, removed=False, feature_level=codec.FEATURE_LEVEL
    )

    assert rejection is not None
    assert frames.RejectReason.WRONG_VERSION is rejection.reason
    assert f"wire version {frames.WIRE_VERSION + step}," in rejection.detail
    assert f"supports only {frames.WIRE_VERSION}." in rejection.detail
