"""Snapshot directories (`snap-{index}-{term}`): creation, verification and retention.

    MANIFEST   log position, configuration, size, SHA-256, and a CRC32C for each MiB
    data.mdb   a copy of the state
    RECEIVED   present if another member took the snapshot

The manifest is derived from the copy, never from the live state. Its SHA-256 identifies the
snapshot between members (safety rule 17, docs/internals/safety.md). A directory gets its final name
only after all its contents are synced. The two newest snapshots are retained.

Invariants:
- All I/O here blocks, so it must not run on the event loop.
- Only one `take` runs at a time.

Note: the log is compacted only up to a snapshot whose data has been read and verified. That is the
older of the two, unless disk space is short. A received snapshot proves nothing about the local
log.
"""

import hashlib
import re
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager

import msgspec
from crc32c import crc32c

from faunadb.disk.marker_files import decode_marker, encode_marker, read_small_file, write_synced
from faunadb.disk.ports import DATA_NAME, PACE_BYTES, CopyAborted, Describe, Engine, Engines
from faunadb.errors import Corrupt, Malformed
from faunadb.ports import File, Files, Identity
from faunadb.raft.entries import Configuration, EntryId, Index, SnapshotMeta

CHUNK_BYTES = 1024 * 1024
WRITEBACK_LAG_BYTES = 2 * CHUNK_BYTES  # limits the writeback that a WAL fsync can queue behind
RETAINED_COUNT = 2
MANIFEST, RECEIVED = "MANIFEST", "RECEIVED"
TAKING = "snap.taking.tmp"
_MAGIC = b"FaunaSNP"
_NAME = re.compile(r"snap-([0-9]{1,19})-([0-9]{1,19})")
_CRC_BYTES = 4


class Manifest(msgspec.Struct, frozen=True):
    """The metadata and checksums of a snapshot, as stored in its MANIFEST file."""

    cluster_id: bytes
    incarnation: int
    incarnation_salt: bytes
    id: EntryId
    configuration: Configuration
    configuration_id: EntryId
    data_bytes: int
    data_sha256: bytes
    chunk_crcs: bytes  # a little-endian u32 for each `CHUNK_BYTES` of data

    def chunk_count(self) -> int:
        return -(-self.data_bytes // CHUNK_BYTES)

    def chunk_crc(self, number: int) -> int:
        at = number * _CRC_BYTES
        return int.from_bytes(self.chunk_crcs[at : at + _CRC_BYTES], "little")


class Snapshot(msgspec.Struct, frozen=True):
    """A snapshot directory with a valid manifest. Its data may not have been verified yet."""

    path: str
    manifest: Manifest
    manifest_block: bytes
    received: bool

    @property
    def id(self) -> EntryId:
        return self.manifest.id

    @property
    def meta(self) -> SnapshotMeta:
        return SnapshotMeta(
            id=self.manifest.id,
            configuration=self.manifest.configuration,
            digest=manifest_digest(self.manifest_block),
            configuration_id=self.manifest.configuration_id,
        )

    @property
    def data_path(self) -> str:
        return f"{self.path}/{DATA_NAME}"


def encode_manifest(manifest: Manifest) -> bytes:
    """Return the contents of a MANIFEST file."""
    return encode_marker(_MAGIC, manifest)


def decode_manifest(block: bytes) -> Manifest:
    """Decode a MANIFEST file. Raises `Malformed` if it is invalid, or `UnsupportedFormat`."""
    manifest = decode_marker(_MAGIC, Manifest, block)
    if manifest.data_bytes < 0 or manifest.id.index < 1:
        raise Malformed("the manifest has an invalid size or index")
    if len(manifest.chunk_crcs) != manifest.chunk_count() * _CRC_BYTES:
        raise Malformed("the manifest does not have one checksum for each chunk")
    return manifest


def manifest_digest(manifest_block: bytes) -> bytes:
    """Return the SHA-256 that identifies a snapshot between members."""
    return hashlib.sha256(manifest_block).digest()


def matches_incarnation(manifest: Manifest, identity: Identity) -> bool:
    """Return whether a snapshot was taken in the cluster and incarnation of `identity`."""
    ours = (identity.cluster_id, identity.incarnation, identity.incarnation_salt)
    return (manifest.cluster_id, manifest.incarnation, manifest.incarnation_salt) == ours


def snapshot_path(id_: EntryId) -> str:
    """Return the path of a snapshot, relative to the data directory."""
    return f"snap-{id_.index}-{id_.term}"


def is_snapshot_name(name: str) -> bool:
    """Return whether `name` has the form of a snapshot directory name."""
    return _NAME.fullmatch(name) is not None


def list_snapshots(files: Files, identity: Identity) -> tuple[list[Snapshot], list[str]]:
    """Return the usable snapshots in index order, and a message for each unusable one."""
    found: list[Snapshot] = []
    problems: list[str] = []
    for name in files.list(""):
        if not is_snapshot_name(name):
            continue
        try:
            block = read_small_file(files, f"{name}/{MANIFEST}")
            manifest = decode_manifest(block)
        except (FileNotFoundError, Malformed) as error:
            problems.append(f"{name}: {error}")
            continue
        if manifest.cluster_id != identity.cluster_id or snapshot_path(manifest.id) != name:
            problems.append(f"{name}: the manifest is for another cluster or log entry")
            continue
        if (
            not matches_incarnation(manifest, identity)
            and manifest.incarnation >= identity.incarnation
        ):
            problems.append(f"{name}: belongs to incarnation {manifest.incarnation}")
            continue
        found.append(Snapshot(name, manifest, block, RECEIVED in files.list(name)))
    return sorted(found, key=lambda snapshot: snapshot.id.index), problems


def copy_verified(files: Files, snapshot: Snapshot, target: str) -> None:
    """Copy a snapshot's data to `target` without syncing. Raises `Corrupt` on a mismatch."""
    _copy(files, verified_chunks(files, snapshot), target)


def _copy(files: Files, chunks: Iterable[bytes], target: str) -> None:
    file = files.open(target, create=True)
    try:
        file.truncate(0)
        for number, chunk in enumerate(chunks):
            write_paced(file, chunk, number * CHUNK_BYTES)
    finally:
        file.close()


def write_paced(file: File, chunk: bytes | memoryview, offset: int) -> None:
    """Write the next chunk of a large file, limiting unwritten data to `WRITEBACK_LAG_BYTES`."""
    file.pwrite(chunk, offset)
    file.begin_write_out(len(chunk), offset)
    if offset >= WRITEBACK_LAG_BYTES:
        file.write_out(CHUNK_BYTES, offset - WRITEBACK_LAG_BYTES)


def verified_chunks(files: Files, snapshot: Snapshot) -> Iterator[bytes]:
    """Yield a snapshot's data, checking each CRC32C and finally the SHA-256. Raises `Corrupt`."""
    hasher = hashlib.sha256()
    for chunk in checked_chunks(files, snapshot):
        hasher.update(chunk)
        yield chunk
    if hasher.digest() != snapshot.manifest.data_sha256:
        raise Corrupt("snapshot", f"{snapshot.path} does not match its digest")


def checked_chunks(files: Files, snapshot: Snapshot, *, forget: bool = True) -> Iterator[bytes]:
    """Yield a snapshot's data, checking each CRC32C but not the SHA-256. Raises `Corrupt`.

    By default each chunk is evicted from the page cache after it is read.
    """
    try:
        file = files.open(snapshot.data_path)
    except FileNotFoundError:
        raise Corrupt("snapshot", f"{snapshot.path} has no data") from None
    manifest = snapshot.manifest
    try:
        if file.size() != manifest.data_bytes:
            raise Corrupt(
                "snapshot",
                f"{snapshot.path} has {file.size()} bytes of data, expected {manifest.data_bytes}",
            )
        for number in range(manifest.chunk_count()):
            try:
                chunk = file.pread(CHUNK_BYTES, number * CHUNK_BYTES)
            except OSError as error:
                detail = f"{snapshot.path}: chunk {number}: {error}"
                raise Corrupt("snapshot", detail) from error
            if forget:
                file.drop_cache(CHUNK_BYTES, number * CHUNK_BYTES)
            if crc32c(chunk) != manifest.chunk_crc(number):
                raise Corrupt(
                    "snapshot", f"{snapshot.path}: chunk {number} does not match its checksum"
                )
            yield chunk
    finally:
        file.close()


@contextmanager
def _attribute_corruption_to_state() -> Iterator[None]:
    """Report corruption in a fresh copy as corruption of the state it was copied from."""
    try:
        yield
    except Corrupt as error:
        raise Corrupt("state", f"a fresh copy of the state is corrupt: {error.detail}") from error


class Snapshots:
    """The retained snapshots of a data directory. `pause` is called to pace long I/O."""

    def __init__(
        self,
        files: Files,
        engines: Engines,
        identity: Identity,
        *,
        describe: Describe,
        retained: list[Snapshot],
        pause: Callable[[], None],
    ) -> None:
        self._files, self._engines, self._identity = files, engines, identity
        self._describe, self._pause = describe, pause
        self._retained = tuple(retained)
        self._verified: set[str] = set()
        self._removing_bytes = 0  # size of discarded snapshots that are still being deleted
        self._lock = threading.Lock()
        self.is_stopping = False

    def stop(self) -> None:
        """Make a running copy or verification raise `CopyAborted` soon. Safe on any thread.

        Copying gigabytes takes longer than a member's shutdown grace period.
        """
        self.is_stopping = True

    def _check_cancelled(self) -> None:
        if self.is_stopping:
            raise CopyAborted("the member is shutting down")

    def all(self) -> tuple[Snapshot, ...]:
        """Return the retained snapshots in index order."""
        return self._retained

    def newest(self) -> Snapshot | None:
        return self._retained[-1] if self._retained else None

    def older_bytes(self) -> int:
        """Return the bytes that would be freed by keeping only the newest snapshot."""
        with self._lock:
            return self._removing_bytes + sum(
                older.manifest.data_bytes for older in self._retained[:-1]
            )

    def copied_bytes(self) -> int:
        """Return the current size of the copy in progress, or 0 if there is none."""
        try:
            with closing(self._files.open(f"{TAKING}/{DATA_NAME}")) as file:
                return file.size()
        except OSError:
            return 0  # no copy is in progress, or `take` will report the error

    def compaction_index(self, *, keep_fallback: bool = True) -> Index:
        """Return the index up to which the log may be compacted.

        This is the index of the older of two verified snapshots, or 0 if there are not two.
        Without `keep_fallback`, a single verified snapshot is enough.
        """
        retained = self._retained[-RETAINED_COUNT:]
        if len(retained) < (RETAINED_COUNT if keep_fallback else 1) or any(
            s.path not in self._verified for s in retained
        ):
            return Index(0)
        return retained[0].id.index

    def verify_all(self) -> list[str]:
        """Verify all unverified snapshots, and return a message for each corrupt one.

        A corrupt snapshot is discarded so that compaction never relies on it.
        """
        problems: list[str] = []
        for snapshot in self._retained:
            try:
                self._verify(snapshot)
            except Corrupt as error:
                problems.append(str(error))
                self.discard(snapshot)
        return problems

    def _verify(self, snapshot: Snapshot) -> None:
        """Read and verify a snapshot, at most once per process. Raises `Corrupt`."""
        if snapshot.path not in self._verified:
            for _ in verified_chunks(self._files, snapshot):
                self._check_cancelled()
                self._pause()
            self._verified.add(snapshot.path)

    def take(self, engine: Engine) -> Snapshot | None:
        """Take, verify and retain a snapshot. Return None if nothing new has been applied.

        Raises `CopyAborted` or OSError. Raises `Corrupt` if the copy fails verification, in which
        case the live state must be rebuilt.
        """
        self.discard_partial()
        self._files.make_directory(TAKING)
        data = f"{TAKING}/{DATA_NAME}"
        engine.copy_to(data, self._check_cancelled)
        with _attribute_corruption_to_state():
            description = self._engines.describe(TAKING, self._describe)
        newest = self.newest()
        if description.configuration is None or (
            newest is not None and newest.id.index >= description.applied.index
        ):
            self._files.remove(TAKING)
            return None
        self._sync_paced(data)
        size, sha256, crcs = self._digest(data)
        with (
            _attribute_corruption_to_state()
        ):  # Check after hashing, so that any file with this digest has passed the integrity check.
            self._engines.check(TAKING, self._check_cancelled)
        manifest = Manifest(
            cluster_id=self._identity.cluster_id,
            incarnation=self._identity.incarnation,
            incarnation_salt=self._identity.incarnation_salt,
            id=description.applied,
            configuration=description.configuration,
            configuration_id=description.configuration_id,
            data_bytes=size,
            data_sha256=sha256,
            chunk_crcs=crcs,
        )
        snapshot = self.publish(TAKING, manifest, encode_manifest(manifest), received=False)
        self.prune()
        return snapshot

    def publish(self, path: str, manifest: Manifest, block: bytes, *, received: bool) -> Snapshot:
        """Rename the verified and synced directory `path` into place. Durable on return.

        If an intact snapshot of the same entry exists, return it and delete `path`. The existing
        one may be the only snapshot, so it must not be absent even briefly.
        """
        target = snapshot_path(manifest.id)
        for retained in self._retained:
            if retained.path == target and self._is_intact(retained):
                self._files.remove(path)
                return retained
        write_synced(self._files, f"{path}/{MANIFEST}", block)
        if received:
            write_synced(self._files, f"{path}/{RECEIVED}", b"")
        self._files.fsync_directory(path)
        if target in self._files.list(""):
            self._files.remove(target)
            self._files.fsync_directory("")
        self._files.rename(path, target)
        self._files.fsync_directory("")
        snapshot = Snapshot(target, manifest, block, received)
        with self._lock:
            others = [retained for retained in self._retained if retained.path != target]
            self._retained = tuple(
                sorted([*others, snapshot], key=lambda retained: retained.id.index)
            )
            self._verified.add(target)
        return snapshot

    def _is_intact(self, snapshot: Snapshot) -> bool:
        try:
            self._verify(snapshot)
        except Corrupt:
            return False
        return True

    def prune(self) -> None:
        """Remove all but the two newest snapshots."""
        for snapshot in self._retained[:-RETAINED_COUNT]:
            self.discard(snapshot)

    def drop_older(self, than: Index | None = None) -> bool:
        """Delete the snapshots before index `than` to free space. Return whether there were any.

        The default keeps only the newest. The snapshots are verified first, so that one is deleted
        only if an intact later one remains.
        """
        self.verify_all()
        retained = self._retained
        older = [s for s in retained[:-1] if than is None or s.id.index < than]
        for snapshot in older:
            self.discard(snapshot)
        return bool(older)

    def discard(self, snapshot: Snapshot) -> None:
        """Delete a snapshot. This is idempotent and safe on any thread."""
        with self._lock:
            if snapshot not in self._retained:
                return
            self._retained = tuple(
                retained for retained in self._retained if retained.path != snapshot.path
            )
            self._verified.discard(snapshot.path)
            self._removing_bytes += snapshot.manifest.data_bytes
        try:
            self._files.remove(snapshot.path)
        finally:
            with self._lock:
                self._removing_bytes -= snapshot.manifest.data_bytes
        self._files.fsync_directory("")

    def discard_partial(self) -> None:
        """Remove the files of an interrupted `take`."""
        if TAKING in self._files.list(""):
            self._files.remove(TAKING)

    def _sync_paced(self, path: str) -> None:
        """Sync a large file in steps, because one long fsync would look like a stalled disk."""
        file = self._files.open(path)
        try:
            for at in range(0, file.size(), PACE_BYTES):
                file.write_out(PACE_BYTES, at)
                file.drop_cache(PACE_BYTES, at)
                self._check_cancelled()
                self._pause()
            file.fdatasync()
        finally:
            file.close()

    def _digest(self, path: str) -> tuple[int, bytes, bytes]:
        file = self._files.open(path)
        hasher = hashlib.sha256()
        crcs: list[bytes] = []
        try:
            size = file.size()
            for at in range(0, size, CHUNK_BYTES):
                chunk = file.pread(CHUNK_BYTES, at)
                file.drop_cache(CHUNK_BYTES, at)
                hasher.update(chunk)
                crcs.append(crc32c(chunk).to_bytes(_CRC_BYTES, "little"))
                self._check_cancelled()
        finally:
            file.close()
        return size, hasher.digest(), b"".join(crcs)
