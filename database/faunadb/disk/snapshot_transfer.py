"""The disk side of a snapshot transfer: checksummed 1 MiB chunks, resumable by offset.

The sender starts with the manifest, whose SHA-256 identifies the transfer. The receiver replies
with the offset to send from: 0 for a new manifest, otherwise the length that it has already
verified.

    sender                         receiver
    ChunkReader(files, snapshot)   Receiver.begin(manifest, digest) -> offset
    chunk(offset) -> data          Receiver.add(offset, data)
    ...                            Receiver.finish() -> Snapshot, verified and durable

Invariants:
- All calls block, so they must not run on the event loop.
- Data from a peer is never trusted. The manifest is checked against its digest, and each chunk
  against the manifest. The SHA-256 is computed as data arrives. The file is then read back from
  disk and checked against the chunk checksums.

Note: a received snapshot proves nothing about the local log, so it is marked with a RECEIVED file.
"""

import errno
import hashlib

from crc32c import crc32c

from faunadb.disk.marker_files import read_small_file, write_synced
from faunadb.disk.ports import DATA_NAME, Describe, Description, Engines
from faunadb.disk.snapshots import (
    CHUNK_BYTES,
    MANIFEST,
    WRITEBACK_LAG_BYTES,
    Manifest,
    Snapshot,
    Snapshots,
    checked_chunks,
    decode_manifest,
    manifest_digest,
    matches_incarnation,
    write_paced,
)
from faunadb.disk.space import last_reserve_bytes
from faunadb.errors import Corrupt, Malformed, UnsupportedFormat
from faunadb.ports import File, Files, Identity

RECEIVING = "snap.receiving.tmp"


class ChunkReader:
    """Reads the chunks of a snapshot. It keeps working if the snapshot is removed meanwhile."""

    def __init__(self, files: Files, snapshot: Snapshot) -> None:
        self._file = files.open(snapshot.data_path)
        self._manifest = snapshot.manifest
        self.path = snapshot.path
        self.manifest_block = snapshot.manifest_block
        self.digest = manifest_digest(snapshot.manifest_block)
        self.data_bytes = snapshot.manifest.data_bytes

    def chunk(self, offset: int) -> bytes:
        """Return the chunk at `offset`, which must be a multiple of 1 MiB.

        Raises `Malformed` if it is not, and `Corrupt` on a read error or a checksum mismatch.
        """
        number, rest = divmod(offset, CHUNK_BYTES)
        if rest:
            raise Malformed(f"the peer requested offset {offset}, at which no chunk begins")
        try:
            data = self._file.pread(CHUNK_BYTES, offset)
            self._file.drop_cache(CHUNK_BYTES, offset)  # it would displace the live state
        except OSError as error:
            raise Corrupt("snapshot", f"{self.path}: chunk {number}: {error}") from error
        if crc32c(data) != self._manifest.chunk_crc(number):
            raise Corrupt("snapshot", f"{self.path}: chunk {number} does not match its checksum")
        return data

    def close(self) -> None:
        self._file.close()


class Receiver:
    """Receives one snapshot at a time. Verified chunks survive a disconnect or a restart."""

    def __init__(
        self,
        files: Files,
        engines: Engines,
        identity: Identity,
        snapshots: Snapshots,
        describe: Describe,
    ) -> None:
        self._files, self._engines, self._identity = files, engines, identity
        self._snapshots, self._describe = snapshots, describe
        self._manifest: Manifest | None = None
        self._block = b""
        self._digest = b""
        self._file: File | None = None
        self._offset = 0
        self._hasher = hashlib.sha256()  # of the data before `_offset`

    def begin(self, manifest_block: bytes, digest: bytes) -> int:
        """Start or resume the transfer identified by `digest`, and return the next offset.

        Raises `Malformed` if the manifest is invalid or belongs to another cluster or incarnation,
        and OSError if there is not enough disk space.
        """
        if manifest_digest(manifest_block) != digest:
            raise Malformed("the manifest does not match its digest")
        try:
            manifest = decode_manifest(manifest_block)
        except UnsupportedFormat as error:  # the sender's data, so this member keeps running
            raise Malformed(error.detail) from error
        if not matches_incarnation(manifest, self._identity):
            raise Malformed("the snapshot belongs to another cluster or incarnation")
        if self._manifest is None or digest != self._digest:
            self._close()
            self._snapshots.is_receiving = True
            self._manifest, self._digest, self._block = manifest, digest, manifest_block
            try:
                self._resume(manifest, manifest_block)
            except OSError:
                self._close()
                raise
            self._require_free_space(manifest.data_bytes - self._offset)
        return self._offset

    def _require_free_space(self, needed_bytes: int) -> None:
        """Refuse a snapshot that would use the last reserve. A full disk prevents startup."""
        free_bytes = self._files.free_bytes()
        if needed_bytes > free_bytes - last_reserve_bytes(self._files.total_bytes()):
            self.discard()
            self._snapshots.refused_bytes = needed_bytes  # make room for the next attempt
            text = f"the snapshot needs {needed_bytes} more bytes, but only {free_bytes} are free"
            raise OSError(errno.ENOSPC, text)

    def discard(self) -> None:
        """Delete a partly received snapshot, if there is one."""
        self._close()
        if RECEIVING in self._files.list(""):
            self._files.remove(RECEIVING)
        self._snapshots.is_receiving = False

    def add(self, offset: int, data: bytes | memoryview) -> int:
        """Write a chunk and return the next offset. A duplicate chunk is ignored.

        Raises `Malformed` if the chunk does not match the manifest. After an OSError, the next
        `begin` rewrites all received data, because a later fsync would not report the error again.
        """
        manifest, file = self._manifest, self._file
        if manifest is None or file is None:
            raise Malformed("received a chunk before the manifest")
        number, rest = divmod(offset, CHUNK_BYTES)
        length = min(CHUNK_BYTES, manifest.data_bytes - offset)
        if rest or offset > self._offset or len(data) != length or not length:
            raise Malformed(f"unexpected chunk of {len(data)} bytes at offset {offset}")
        if crc32c(data) != manifest.chunk_crc(number):
            raise Malformed(f"chunk {number} does not match the manifest")
        if offset == self._offset:
            try:
                self._write(file, data)
            except OSError:
                self._close()
                raise
        return self._offset

    def _write(self, file: File, data: bytes | memoryview) -> None:
        write_paced(file, data, self._offset)
        if self._offset >= WRITEBACK_LAG_BYTES:
            file.drop_cache(CHUNK_BYTES, self._offset - WRITEBACK_LAG_BYTES)
        self._hasher.update(data)
        self._offset += len(data)

    def finish(self) -> Snapshot:
        """Verify the received snapshot, make it durable and add it to the retained snapshots.

        The caller then records it in the log and swaps the state. The LMDB integrity check is not
        repeated: the sender ran it, and the digest proves that the bytes are the same.

        Raises OSError, or `Corrupt` if the data does not match the manifest. In that case the
        transfer restarts at offset 0.
        """
        manifest, block, file = self._manifest, self._block, self._file
        if manifest is None or file is None or self._offset != manifest.data_bytes:
            raise Malformed("the transfer ended while chunks are missing")
        sha256 = self._hasher.digest()
        try:
            file.fdatasync()  # fast: at most `WRITEBACK_LAG_BYTES` are still unwritten
            file.drop_cache(manifest.data_bytes, 0)
        finally:
            self._close()
        try:
            self._verify(manifest, sha256)
        except Corrupt:
            self.discard()
            raise
        snapshot = self._snapshots.publish(RECEIVING, manifest, block, received=True)
        self._snapshots.is_receiving = False
        return snapshot

    def _verify(self, manifest: Manifest, sha256: bytes) -> None:
        if sha256 != manifest.data_sha256:
            raise Corrupt("snapshot", f"{RECEIVING} does not match its digest")
        partial = Snapshot(RECEIVING, manifest, b"", received=True)
        for _ in checked_chunks(self._files, partial, forget=False):  # copied soon
            pass
        expected = Description(manifest.id, manifest.configuration, manifest.configuration_id)
        found = self._engines.describe(RECEIVING, self._describe)
        if found != expected:
            raise Corrupt("snapshot", f"the data is at {found.applied}, expected {manifest.id}")

    def _resume(self, manifest: Manifest, manifest_block: bytes) -> None:
        """Open the partial data file and keep its longest prefix of valid chunks."""
        is_same_transfer = self._manifest_block() == manifest_block
        if not is_same_transfer:
            if RECEIVING in self._files.list(""):
                self._files.remove(RECEIVING)
            self._files.make_directory(RECEIVING)
            write_synced(self._files, f"{RECEIVING}/{MANIFEST}", manifest_block)
        self._file = self._files.open(f"{RECEIVING}/{DATA_NAME}", create=True)
        for number in range(manifest.chunk_count()):
            at = number * CHUNK_BYTES
            length = min(CHUNK_BYTES, manifest.data_bytes - at)
            data = self._file.pread(length, at)
            if len(data) != length or crc32c(data) != manifest.chunk_crc(number):
                self._file.truncate(at)
                return
            # Rewrite the chunk: after an I/O error, its pages may be wrongly marked clean.
            self._write(self._file, data)

    def _manifest_block(self) -> bytes:
        try:
            return read_small_file(self._files, f"{RECEIVING}/{MANIFEST}")
        except (FileNotFoundError, Malformed):
            return b""

    def _close(self) -> None:
        if self._file is not None:
            self._file.close()
        self._file, self._manifest, self._digest, self._offset = None, None, b"", 0
        self._hasher = hashlib.sha256()
