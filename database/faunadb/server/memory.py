"""How is a container's memory shared out, so that who wants too much of it ends alone?

Kubernetes kills a whole container when its memory is used up, the member with the worker: a query
that is sent again would take one member after the other with it. So a worker stops at a quarter of
what the container may have; there are two of them, and the rest is the member's.

An encrypted connection keeps buffers as large as what it has carried: half a megabyte after a
request of 100 KiB (measured). All of them together may take a quarter.

What large messages took stays with glibc after they are gone: 32 MiB of 210 after a member had
joined. It is given back every ten seconds, which takes up to 6 ms of a thread. Not at once: left to
itself glibc does that with each MiB of a snapshot, and half of what sending costs the event loop is
page faults (measured).
"""

import asyncio
import ctypes
from pathlib import Path

MIB = 1024 * 1024
WORKER_BYTES_MIN = 96 * MIB  # an idle one has 40
WORKER_BYTES_MAX = 768 * MIB
TLS_CONNECTION_BYTES = 512 * 1024
CONNECTIONS_MIN, CONNECTIONS_MAX = 64, 4096
TRIM_INTERVAL_S = 10.0
MMAP_THRESHOLD_BYTES = 4 * MIB  # a larger buffer is mapped by itself
TRIM_THRESHOLD_BYTES = 8 * MIB  # free at the end of a heap: the copies of a few chunks
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_CGROUP_LIMIT_FILES = ("memory.max", "memory/memory.limit_in_bytes")  # of cgroup v2 and v1


def worker_bytes_max(cgroups: Path = Path("/sys/fs/cgroup")) -> int:
    """Return what a worker's data may take; `cgroups` is where the container's limits stand."""
    return max(WORKER_BYTES_MIN, min(WORKER_BYTES_MAX, _container_bytes(cgroups) // 4))


def encrypted_connections_max(cgroups: Path = Path("/sys/fs/cgroup")) -> int:
    """Return how many clients may be connected by TLS."""
    count = _container_bytes(cgroups) // 4 // TLS_CONNECTION_BYTES
    return max(CONNECTIONS_MIN, min(CONNECTIONS_MAX, count))


def configure_malloc() -> None:
    """Let the next message have the memory of the last; nothing where the C library cannot."""
    libc = ctypes.CDLL(None)
    if hasattr(libc, "mallopt"):
        libc.mallopt(_M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES)
        libc.mallopt(_M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES)


async def trim_heap_periodically() -> None:
    """Return free memory to the system again and again; nothing where the C library cannot."""
    libc = ctypes.CDLL(None)
    while hasattr(libc, "malloc_trim"):
        await asyncio.sleep(TRIM_INTERVAL_S)
        await asyncio.to_thread(libc.malloc_trim, 0)


def _container_bytes(cgroups: Path) -> int:
    """Return the container's limit, a huge number when it has none."""
    for name in _CGROUP_LIMIT_FILES:
        try:
            text = (cgroups / name).read_text().strip()
        except OSError:
            continue
        if text.isdigit():
            return int(text)
    return 1 << 62
