"""The implementation of `faunadb.ports.Files` on the real file system.

`DirectoryFiles` holds an exclusive lock on the LOCK file while it is open, because two processes
writing to one log would corrupt it.

Note: the `flock` lock is released when the process exits, even on SIGKILL. The LOCK file remains,
so its presence does not mean that the directory is in use.
"""

import contextlib
import errno
import fcntl
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from faunadb import syscalls
from faunadb.disk.ports import PACE_BYTES
from faunadb.errors import Unavailable

ZEROS = bytes(1024 * 1024)
# Larger files are truncated in steps: freeing 1 GiB at once stalled WAL fsyncs for 0.3 s.
FREED_AT_ONCE_BYTES_MAX = 64 * 1024 * 1024


class DirectoryInUse(Unavailable):
    """Another process has the data directory open."""

    code = "directory_in_use"
    http_status = 503


class DirectoryFile:
    """An open file. Implements `faunadb.ports.File`."""

    def __init__(self, fd: int) -> None:
        self.fd = fd

    def pread(self, length: int, offset: int) -> bytes:
        """Return up to `length` bytes; fewer only at the end of the file."""
        parts: list[bytes] = []
        while length > 0:
            part = os.pread(self.fd, length, offset)
            if not part:
                break
            parts.append(part)
            offset += len(part)
            length -= len(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def pwrite(self, data: bytes | memoryview, offset: int) -> None:
        view = memoryview(data)
        while view:
            written = os.pwrite(self.fd, view, offset)
            if written == 0:
                raise OSError(errno.EIO, "pwrite wrote 0 bytes")
            offset += written
            view = view[written:]

    def fdatasync(self) -> None:
        syscalls.sync_data(self.fd)

    def write_out(self, length: int, offset: int) -> None:
        """Wait until a range has been written to the device, to shorten a later fdatasync.

        This does not guarantee durability. It does nothing where `sync_file_range` is unavailable.
        """
        syscalls.write_out(self.fd, offset, length)

    def drop_cache(self, length: int, offset: int) -> None:
        """Let the page cache drop a range that is on the device."""
        syscalls.advise(self.fd, offset, length, "DONTNEED")

    def allocate(self, length: int) -> None:
        at = self.size()
        while at < length:
            part = memoryview(ZEROS)[: min(len(ZEROS), length - at)]
            self.pwrite(part, at)
            at += len(part)

    def reserve(self, length: int, offset: int) -> bool:
        try:
            syscalls.reserve(self.fd, offset, length)
        except OSError as error:
            if error.errno not in {errno.ENOSPC, errno.EDQUOT}:
                raise
            return False
        return True

    def truncate(self, length: int) -> None:
        os.ftruncate(self.fd, length)

    def size(self) -> int:
        return os.fstat(self.fd).st_size

    def close(self) -> None:
        if self.fd >= 0:
            os.close(self.fd)
            self.fd = -1


class DirectoryFiles:
    """The files of one data directory. Implements `faunadb.ports.Files`.

    Creates the directory if necessary, and raises `DirectoryInUse` if another process has locked
    it. With `read_only`, nothing is created, and the lock is taken only if LOCK already exists.
    """

    def __init__(self, root: Path, *, read_only: bool = False) -> None:
        self.root = root
        self._read_only = read_only
        self._lock = -1
        if read_only:
            if not (root / "LOCK").exists():
                return
            self._lock = os.open(root / "LOCK", os.O_RDONLY | os.O_CLOEXEC)
        else:
            root.mkdir(parents=True, exist_ok=True)
            self._lock = os.open(root / "LOCK", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(self._lock)
            raise DirectoryInUse(f"another process has {root} open") from None

    def open(self, path: str, *, create: bool = False) -> DirectoryFile:
        access = os.O_RDONLY if self._read_only else os.O_RDWR
        flags = access | os.O_CLOEXEC | (os.O_CREAT if create else 0)
        return DirectoryFile(os.open(self.root / path, flags, 0o600))

    def rename(self, old: str, new: str) -> None:
        (self.root / old).rename(self.root / new)

    def exchange(self, old: str, new: str) -> None:
        if not ((self.root / new).exists() and syscalls.exchange(self.root / old, self.root / new)):
            self.rename(old, new)

    def remove(self, path: str) -> None:
        """Remove a file or a directory. Large files in a directory are freed in steps."""
        target = self.root / path
        if not target.is_dir() or target.is_symlink():
            target.unlink()
            return
        with contextlib.ExitStack() as stack:
            large = [
                stack.enter_context(contextlib.closing(file)) for file in _open_large_files(target)
            ]
            shutil.rmtree(target)
            if large:
                # Make the removal durable first, or a crash could restore a truncated file.
                self.fsync_directory(path.rpartition("/")[0])
            for file in large:
                _shrink(file)

    def make_directory(self, path: str) -> None:
        (self.root / path).mkdir(exist_ok=True)

    def list(self, path: str) -> list[str]:
        try:
            return sorted(entry.name for entry in (self.root / path).iterdir())
        except FileNotFoundError:
            return []

    def fsync_directory(self, path: str) -> None:
        syscalls.sync_directory(self.root / path)

    def free_bytes(self) -> int:
        stat = os.statvfs(self.root)
        return stat.f_bavail * stat.f_frsize

    def total_bytes(self) -> int:
        stat = os.statvfs(self.root)
        return (stat.f_blocks - stat.f_bfree + stat.f_bavail) * stat.f_frsize

    def close(self) -> None:
        """Release the directory lock."""
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1


def _open_large_files(directory: Path) -> Iterator[DirectoryFile]:
    for path in directory.iterdir():
        is_large = path.is_file() and path.lstat().st_size > FREED_AT_ONCE_BYTES_MAX
        if is_large and os.access(path, os.W_OK):
            yield DirectoryFile(os.open(path, os.O_RDWR | os.O_CLOEXEC))


def _shrink(file: DirectoryFile) -> None:
    """Truncate an unlinked file in steps, unless it is still open or mapped elsewhere.

    Errors are ignored, because the last `close` frees the remaining space anyway.
    """
    if os.fstat(file.fd).st_nlink:
        return
    with contextlib.suppress(OSError):
        syscalls.take_write_lease(file.fd)
        for size in reversed(range(0, file.size(), PACE_BYTES)):
            file.truncate(size)
