"""The system calls that macOS, or some builds of Python, do not have.

Most of them only affect performance, and do nothing where they are missing. The others have a
weaker substitute, which is enough for `faunadb dev`. `missing_guarantees` lists those, and
`faunadb serve` does not start unless that list is empty.
"""

import ctypes
import errno
import fcntl
import os
import resource
import signal
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Literal

_WRITE_OUT = 1 | 2 | 4  # SYNC_FILE_RANGE: WAIT_BEFORE, WRITE, WAIT_AFTER
_KEEP_SIZE = 1  # FALLOC_FL_KEEP_SIZE
_EXCHANGE = 2  # RENAME_EXCHANGE
_WORKING_DIRECTORY = -100  # AT_FDCWD
_PR_SET_PDEATHSIG = 1
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_M_ARENA_MAX = -8
_MACOS_OPEN_FILES_MAX = 10_240  # OPEN_MAX, which applies although the hard limit is infinite
_PARENT_POLL_S = 0.2
_UNSUPPORTED = frozenset(
    (errno.ENOSYS, errno.EINVAL, errno.ESPIPE, errno.EPERM, errno.EOPNOTSUPP, errno.ENOTSUP)
)
_LIBC = ctypes.CDLL(None, use_errno=True)


def missing_guarantees() -> list[str]:
    """Return a phrase for each facility that a production member needs and this system lacks."""
    can_limit = _set_limit(resource.RLIMIT_DATA, *resource.getrlimit(resource.RLIMIT_DATA))
    available = {
        "a clock that runs during suspension (CLOCK_BOOTTIME)": hasattr(time, "CLOCK_BOOTTIME"),
        "a memory limit for query workers (RLIMIT_DATA)": can_limit and sys.platform == "linux",
        "a way to kill query workers with their member (prctl)": hasattr(_LIBC, "prctl"),
    }
    return [name for name, is_available in available.items() if not is_available]


# ---------------------------------------------------------------- files


def sync(fd: int) -> None:
    """Make a file or a directory durable. On macOS, `fsync` leaves it in the drive's cache."""
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    os.fsync(fd)


def sync_directory(path: os.PathLike[str]) -> None:
    """Make the names in a directory durable."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        sync(fd)
    finally:
        os.close(fd)


def sync_data(fd: int) -> None:
    """Make the contents and the size of a file durable."""
    getattr(os, "fdatasync", sync)(fd)


def write_out(fd: int, offset: int, length: int) -> None:
    """Wait until a range has been written to the device. This does not make it durable."""
    _call("sync_file_range", fd, ctypes.c_int64(offset), ctypes.c_int64(length), _WRITE_OUT)


def reserve(fd: int, offset: int, length: int) -> None:
    """Allocate the blocks of a range without changing the size of the file. Raises OSError."""
    _call("fallocate", fd, _KEEP_SIZE, ctypes.c_int64(offset), ctypes.c_int64(length))


def exchange(one: Path, other: Path) -> bool:
    """Swap two files atomically, or return False if the system cannot."""
    here = _WORKING_DIRECTORY
    return _call("renameat2", here, bytes(one), here, bytes(other), _EXCHANGE)


def advise(
    fd: int, offset: int, length: int, use: Literal["RANDOM", "WILLNEED", "DONTNEED"]
) -> None:
    """Announce the use of a range to the page cache. A length of 0 extends to the file's end."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(fd, offset, length, getattr(os, f"POSIX_FADV_{use}"))


def read_cached(fd: int, offset: int, length: int) -> bytes | None:
    """Return a range, or None if it is not in memory or the system cannot determine that."""
    if not hasattr(os, "RWF_NOWAIT"):
        return None
    buffer = bytearray(length)
    try:
        count = os.preadv(fd, [buffer], offset, os.RWF_NOWAIT)
    except OSError:
        return None
    return bytes(buffer) if count == length else None


def open_uncached(path: Path) -> int:
    """Open a file for reads that bypass the page cache. Raises EINVAL if that is not supported."""
    if not hasattr(os, "O_DIRECT"):
        raise OSError(errno.EINVAL, "this system has no O_DIRECT")
    return os.open(path, os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC)


def take_write_lease(fd: int) -> None:
    """Raise OSError unless the kernel confirms that a file is not open or mapped elsewhere."""
    if not hasattr(fcntl, "F_SETLEASE"):
        raise OSError(errno.EINVAL, "this system has no file leases")
    # A lease break sends SIGIO by default, which would kill the process.
    fcntl.fcntl(fd, fcntl.F_SETSIG, signal.SIGURG)
    fcntl.fcntl(fd, fcntl.F_SETLEASE, fcntl.F_WRLCK)


# ---------------------------------------------------------------- processes


def die_with_parent(parent: int) -> None:
    """Have this process killed when process `parent` exits. Exit if it already has.

    Without `prctl`, a thread does this, and a long call that holds the GIL delays it.
    """

    def watch() -> None:
        while os.getppid() == parent:
            time.sleep(_PARENT_POLL_S)
        os.kill(os.getpid(), signal.SIGKILL)

    if not _call("prctl", _PR_SET_PDEATHSIG, signal.SIGKILL):
        threading.Thread(target=watch, daemon=True).start()
    if os.getppid() != parent:
        sys.exit()


def allowed_cpus(pid: int = 0) -> set[int]:
    """Return the CPUs on which a process may run. 0 is this process."""
    if hasattr(os, "sched_getaffinity"):
        return os.sched_getaffinity(pid)
    return set(range(os.cpu_count() or 1))


def restrict_cpus(pid: int, cpus: set[int]) -> None:
    """Let a process run only on `cpus`. Raises OSError."""
    if hasattr(os, "sched_setaffinity"):
        os.sched_setaffinity(pid, cpus)


def cpu_time_s(pid: int) -> float:
    """Return the CPU time of all threads of a process, or 0 on a system without such clocks.

    Raises OSError if the process does not exist.
    """
    try:
        return time.clock_gettime(~pid << 3 | 2)  # the result of clock_getcpuclockid(3)
    except OSError:
        if pid and cpu_time_s(0):  # The clock of this process works.
            raise
        return 0.0


def runnable_time_s() -> float:
    """Return the time for which this thread has run or waited for a CPU, as under a CPU quota.

    The wait is left out on a system that does not report it.
    """
    waited_ns = 0
    with suppress(OSError):
        waited_ns = int(Path("/proc/thread-self/schedstat").read_bytes().split()[1])
    return time.thread_time() + waited_ns / 1e9


def uptime_us() -> int:
    """Return the time since the machine started, including any suspension if that is known."""
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)) // 1000


def raise_open_files_limit() -> int:
    """Raise the soft limit on open files as far as the system permits, and return it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for wanted in (hard, _MACOS_OPEN_FILES_MAX):
        if wanted > soft and _set_limit(resource.RLIMIT_NOFILE, wanted, hard):
            return wanted
    return soft


# ---------------------------------------------------------------- memory


def limit_memory(bytes_max: int) -> None:
    """Limit the heap and stacks of this process, and make it the first victim of the OOM killer.

    On Linux, the limit is refused only if a lower one is already in force. Later threads share the
    main heap, because glibc never unmaps a thread's own heap, and the limit counts what is mapped.
    """
    if hasattr(_LIBC, "mallopt"):
        _LIBC.mallopt(_M_ARENA_MAX, 1)
    _set_limit(resource.RLIMIT_DATA, bytes_max, bytes_max)
    with suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("1000")


def set_malloc_thresholds(*, mmap_bytes: int, trim_bytes: int) -> None:
    """Set the size from which glibc maps an allocation, and the free heap that it retains."""
    if hasattr(_LIBC, "mallopt"):
        _LIBC.mallopt(_M_MMAP_THRESHOLD, mmap_bytes)
        _LIBC.mallopt(_M_TRIM_THRESHOLD, trim_bytes)


def trim_heap() -> None:
    """Return free heap memory to the system."""
    if hasattr(_LIBC, "malloc_trim"):
        _LIBC.malloc_trim(0)


def _set_limit(kind: int, soft: int, hard: int) -> bool:
    try:
        resource.setrlimit(kind, (soft, hard))
    except OSError, ValueError:
        return False
    return True


def _call(name: str, *arguments: object) -> bool:
    """Call a function of the C library, or return False if the system lacks it. Raises OSError."""
    if not hasattr(_LIBC, name):
        return False
    while getattr(_LIBC, name)(*arguments):
        code = ctypes.get_errno()
        if code in _UNSUPPORTED:
            return False
        if code != errno.EINTR:
            raise OSError(code, os.strerror(code))
    return True
