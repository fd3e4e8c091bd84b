"""The real file system under one data directory, behind the port `Files`.

One process at a time: `DirectoryFiles` holds an exclusive lock on `LOCK` for its life, because
two writers would each believe their own log.

Trap: a lock of `flock` ends with the process, also by kill -9; the file LOCK stays and says
nothing by itself.
"""

import contextlib
import ctypes
import errno
import fcntl
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

from faunadb.disk.ports import PACE_BYTES
from faunadb.errors import Unavailable

ZEROS = bytes(1024 * 1024)
FREED_AT_ONCE_BYTES_MAX = 64 * 1024 * 1024  # a GiB at once held the log's syncs for 0.3 s
_WRITE_OUT = 1 | 2 | 4  # SYNC_FILE_RANGE: WAIT_BEFORE, WRITE, WAIT_AFTER
_BEGIN_WRITE_OUT = 2  # WRITE alone: an error is kept for who waits
_LIBC = ctypes.CDLL(None, use_errno=True)


class DirectoryInUse(Unavailable):
    """Another process has the data directory open."""

    code = "directory_in_use"
    http_status = 503


class DirectoryFile:
    """An open file; see `node.ports.File`."""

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
                raise OSError(errno.EIO, "wrote nothing")
            offset += written
            view = view[written:]

    def fdatasync(self) -> None:
        os.fdatasync(self.fd)

    def begin_write_out(self, length: int, offset: int) -> None:
        self._sync_range(length, offset, _BEGIN_WRITE_OUT)

    def write_out(self, length: int, offset: int) -> None:
        """Wait until a range was handed to the device: paces a later fdatasync, promises nothing.

        Does nothing where the system cannot.
        """
        self._sync_range(length, offset, _WRITE_OUT)

    def _sync_range(self, length: int, offset: int, flags: int) -> None:
        if not hasattr(_LIBC, "sync_file_range"):
            return
        if _LIBC.sync_file_range(self.fd, ctypes.c_int64(offset), ctypes.c_int64(length), flags):
            code = ctypes.get_errno()
            if code not in {errno.ENOSYS, errno.EINVAL, errno.ESPIPE, errno.EPERM}:
                raise OSError(code, os.strerror(code))

    def drop_cache(self, length: int, offset: int) -> None:
        """Let the page cache drop a range that is on the device."""
        os.posix_fadvise(self.fd, offset, length, os.POSIX_FADV_DONTNEED)

    def allocate(self, length: int) -> None:
        at = self.size()
        while at < length:
            part = memoryview(ZEROS)[: min(len(ZEROS), length - at)]
            self.pwrite(part, at)
            at += len(part)

    def truncate(self, length: int) -> None:
        os.ftruncate(self.fd, length)

    def size(self) -> int:
        return os.fstat(self.fd).st_size

    def close(self) -> None:
        if self.fd >= 0:
            os.close(self.fd)
            self.fd = -1


class DirectoryFiles:
    """See `node.ports.Files`. Creates the directory; raises `DirectoryInUse` when it is taken.

    `read_only` creates nothing, and takes the lock only where a member left the file.
    """

    def __init__(self, root: Path, *, read_only: bool = False) -> None:
        self.root, self._read_only = root, read_only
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

    def remove(self, path: str) -> None:
        """Remove a file or a directory; large files in a directory are freed piece by piece."""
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
                self.fsync_directory(path.rpartition("/")[0])  # no crash brings back half a file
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
        fd = os.open(self.root / path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)

    def free_bytes(self) -> int:
        stat = os.statvfs(self.root)
        return stat.f_bavail * stat.f_frsize

    def close(self) -> None:
        """Give the directory back."""
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1


def _open_large_files(directory: Path) -> Iterator[DirectoryFile]:
    for path in directory.iterdir():
        is_large = path.is_file() and path.lstat().st_size > FREED_AT_ONCE_BYTES_MAX
        if is_large and os.access(path, os.W_OK):
            yield DirectoryFile(os.open(path, os.O_RDWR | os.O_CLOEXEC))


def _shrink(file: DirectoryFile) -> None:
    """Free a removed file from its end, unless somebody may still read it.

    The kernel grants a write lease only to the one who has a file open or mapped (fcntl(2)).
    Whatever fails here, the last `close` frees the rest.
    """
    if os.fstat(file.fd).st_nlink or not hasattr(fcntl, "F_SETLEASE"):
        return
    with contextlib.suppress(OSError):
        fcntl.fcntl(file.fd, fcntl.F_SETSIG, signal.SIGURG)  # a broken lease says SIGIO: fatal
        fcntl.fcntl(file.fd, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        for size in reversed(range(0, file.size(), PACE_BYTES)):
            file.truncate(size)
