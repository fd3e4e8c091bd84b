"""Sending and receiving a snapshot: 1 MiB chunks with checksums, resumable by offset.

The manifest goes first; its SHA-256 names the transfer. The receiver answers with the offset
from which it wants data: 0 for a manifest that it does not know, else what it already verified.

    sender                         receiver
    Source(snapshot)               Receiver.begin(manifest, digest) -> offset
    chunk(offset) -> data          Receiver.add(offset, data)
    ...                            Receiver.finish() -> Snapshot, verified and durable

House rules: everything blocks; a thread of the node calls it. What a peer sent is never trusted:
each chunk is checked against the manifest, the manifest against its digest. The SHA-256 is of the
bytes as they come; what the disk made of them is read back and held against the checksums.
Trap: a snapshot that was received says nothing about our own log; it is marked so.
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
from faunadb.disk.space import LAST_RESERVE_BYTES
from faunadb.errors import Corrupt, Malformed
from faunadb.ports import File, Files, Identity

RECEIVING = "snap.receiving.tmp"


class ChunkReader:
    """Reads the chunks of one snapshot; it may be removed meanwhile."""

    def __init__(self, files: Files, snapshot: Snapshot) -> None:
        self._file = files.open(snapshot.data_path)
        self._manifest = snapshot.manifest
        self.path = snapshot.path
        self.manifest_block = snapshot.manifest_block
        self.digest = manifest_digest(snapshot.manifest_block)
        self.data_bytes = snapshot.manifest.data_bytes

    def chunk(self, offset: int) -> bytes:
        """Return the chunk at a multiple of 1 MiB. Raises `Corrupt` when the disk lies or fails."""
        number, rest = divmod(offset, CHUNK_BYTES)
        assert rest == 0
        try:
            data = self._file.pread(CHUNK_BYTES, offset)
        except OSError as error:
            raise Corrupt("snapshot", f"{self.path}: chunk {number}: {error}") from error
        if crc32c(data) != self._manifest.chunk_crc(number):
            raise Corrupt("snapshot", f"{self.path}: chunk {number} does not match")
        return data

    def close(self) -> None:
        self._file.close()


class Receiver:
    """Takes one snapshot at a time; what was verified survives a lost connection and a restart."""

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
        """Start or go on with the transfer named `digest`; return from where data are wanted.

        Raises `Malformed` when the manifest is not what it says, or not of our cluster, and OSError
        when the disk has no room for the data.
        """
        if manifest_digest(manifest_block) != digest:
            raise Malformed("the manifest does not match its digest")
        manifest = decode_manifest(manifest_block)
        if not matches_incarnation(manifest, self._identity):
            raise Malformed("the snapshot belongs to another cluster or incarnation")
        if self._manifest is None or digest != self._digest:
            self._close()
            self._manifest, self._digest, self._block = manifest, digest, manifest_block
            try:
                self._resume(manifest, manifest_block)
            except OSError:
                self._close()
                raise
            self._require_free_space(manifest.data_bytes - self._offset)
        return self._offset

    def _require_free_space(self, needed_bytes: int) -> None:
        """Leave the log its reserve: a member whose disk is full to the last byte cannot start."""
        free_bytes = self._files.free_bytes()
        if needed_bytes > free_bytes - LAST_RESERVE_BYTES:
            self._close()
            self._files.remove(RECEIVING)
            text = f"a snapshot of {needed_bytes} more bytes, and {free_bytes} are free"
            raise OSError(errno.ENOSPC, text)

    def add(self, offset: int, data: bytes) -> int:
        """Write a chunk; return the offset of the next. One that we have already is ignored.

        Raises `Malformed` when it does not match the manifest, OSError when the disk failed: then
        all that is there is written again, for a later sync would not hear of it.
        """
        manifest, file = self._manifest, self._file
        if manifest is None or file is None:
            raise Malformed("a chunk without a manifest")
        number, rest = divmod(offset, CHUNK_BYTES)
        length = min(CHUNK_BYTES, manifest.data_bytes - offset)
        if rest or offset > self._offset or len(data) != length or not length:
            raise Malformed(f"{len(data)} bytes at {offset}: that is not a chunk that we wait for")
        if crc32c(data) != manifest.chunk_crc(number):
            raise Malformed(f"chunk {number} does not match the manifest")
        if offset == self._offset:
            try:
                self._write(file, data)
            except OSError:
                self._close()
                raise
        return self._offset

    def _write(self, file: File, data: bytes) -> None:
        write_paced(file, data, self._offset)
        if self._offset >= WRITEBACK_LAG_BYTES:
            file.drop_cache(CHUNK_BYTES, self._offset - WRITEBACK_LAG_BYTES)
        self._hasher.update(data)
        self._offset += len(data)

    def finish(self) -> Snapshot:
        """Verify everything, make it durable and keep it.

        The caller then records it in the log and swaps the state. Raises `Corrupt` when the data
        are not what the manifest says, and the transfer starts at 0; OSError. The trees were walked
        by who took the snapshot; its digest says that these are the same bytes.
        """
        manifest, block, file = self._manifest, self._block, self._file
        if manifest is None or file is None or self._offset != manifest.data_bytes:
            raise Malformed("the end of a snapshot whose chunks are missing")
        sha256 = self._hasher.digest()
        try:
            file.fdatasync()  # short: the device has all but `WRITEBACK_LAG_BYTES`
            file.drop_cache(manifest.data_bytes, 0)
        finally:
            self._close()
        try:
            self._verify(manifest, sha256)
        except Corrupt:
            self._files.remove(RECEIVING)
            raise
        return self._snapshots.publish(RECEIVING, manifest, block, received=True)

    def _verify(self, manifest: Manifest, sha256: bytes) -> None:
        if sha256 != manifest.data_sha256:
            raise Corrupt("snapshot", f"{RECEIVING} does not match its digest")
        partial = Snapshot(RECEIVING, manifest, b"", received=True)
        for _ in checked_chunks(self._files, partial, forget=False):  # they are copied next
            pass
        expected = Description(manifest.id, manifest.configuration, manifest.configuration_id)
        found = self._engines.describe(RECEIVING, self._describe)
        if found != expected:
            raise Corrupt("snapshot", f"the data hold {found.applied}, not {manifest.id}")

    def _resume(self, manifest: Manifest, manifest_block: bytes) -> None:
        """Open the partial data, and take as much of them as verifies as if it came now."""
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
            self._write(self._file, data)  # the kernel may believe that it is on the disk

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
