"""Memory limits derived from the container's cgroup, and glibc allocator tuning.

Kubernetes kills the whole container when it runs out of memory, so a retried query that exhausts a
worker could kill one member after another. The workers are therefore limited to half of the
container's memory together, and to a quarter each.

A TLS connection keeps buffers that grow with its traffic (measured: 512 KiB after a 100 KiB
request). The number of connections is limited so that together they use at most a quarter.

glibc retains memory after large messages are freed (measured: 32 of 210 MiB after a member joined).
The heap is trimmed every ten seconds, which takes up to 6 ms on a thread. It is not trimmed on
every free: by default glibc does that for each MiB of a snapshot, and the resulting page faults
were half of the event loop's cost of sending it.
"""

import asyncio
import ctypes
import gc
from typing import NamedTuple

from faunadb.server.process.cgroups import Cgroups

MIB = 1024 * 1024
WORKER_BYTES_MIN = 96 * MIB  # an idle worker uses 40 MiB
WORKER_BYTES_MAX = 768 * MIB
EXTRA_WORKER_BYTES = 256 * MIB  # there are more than two workers only if each gets this much
WORKERS_COUNT_MAX = 8
CACHE_BYTES_MAX = 128 * MIB
TLS_CONNECTION_BYTES = 512 * 1024
CONNECTIONS_MIN, CONNECTIONS_MAX = 64, 4096
TRIM_INTERVAL_S = 10.0
MMAP_THRESHOLD_BYTES = 4 * MIB  # larger allocations get their own mapping
TRIM_THRESHOLD_BYTES = 8 * MIB  # free heap to retain: enough for a few snapshot chunks
# Garbage collector thresholds, far above the number of objects that in-flight requests hold.
# Requests create almost no cycles, and Python's default of 700 costs a fifth of a write's CPU time.
GC_THRESHOLDS = (50_000, 20, 50)
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_OWN_CGROUPS = Cgroups()


class WorkerLimits(NamedTuple):
    """The maximum number of query workers, and the memory limit of each."""

    processes: int
    bytes_max: int


def worker_limits(cpus_count: int, cgroups: Cgroups = _OWN_CGROUPS) -> WorkerLimits:
    """Allow one worker for each usable CPU, as far as the memory limit permits.

    `cpus_count` is the number of CPUs on which the member may run. A single CPU gets two workers,
    because one could not be shared between tenants.
    """
    total_bytes = cgroups.memory_bytes() // 2
    fitting = max(min(2, total_bytes // WORKER_BYTES_MIN), total_bytes // EXTRA_WORKER_BYTES)
    usable_cpus = min(cpus_count, cgroups.cpus_count())
    count = max(1, min(max(2, usable_cpus), fitting, WORKERS_COUNT_MAX))
    each_bytes = total_bytes // max(2, count)
    return WorkerLimits(count, max(WORKER_BYTES_MIN, min(WORKER_BYTES_MAX, each_bytes)))


def cache_bytes_max(cgroups: Cgroups = _OWN_CGROUPS) -> int:
    """Return the size of the member's cache of callers and of each cache of compiled code."""
    return min(CACHE_BYTES_MAX, cgroups.memory_bytes() // 32)


def unsent_bytes_max(default_bytes: int, cgroups: Cgroups = _OWN_CGROUPS) -> int:
    """Return the limit on the responses that clients have not read."""
    return min(default_bytes, cgroups.memory_bytes() // 8)


def encrypted_connections_max(cgroups: Cgroups = _OWN_CGROUPS) -> int:
    """Return the maximum number of client connections when the client API uses TLS."""
    count = cgroups.memory_bytes() // 4 // TLS_CONNECTION_BYTES
    return max(CONNECTIONS_MIN, min(CONNECTIONS_MAX, count))


def configure_collector() -> None:
    """Make Python's garbage collector run rarely, and skip the objects that exist already."""
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)


def configure_malloc() -> None:
    """Make glibc reuse large buffers. This does nothing if the C library lacks `mallopt`."""
    libc = ctypes.CDLL(None)
    if hasattr(libc, "mallopt"):
        libc.mallopt(_M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES)
        libc.mallopt(_M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES)


async def trim_heap_periodically() -> None:
    """Release free heap memory until cancelled. Return if the C library lacks `malloc_trim`."""
    libc = ctypes.CDLL(None)
    while hasattr(libc, "malloc_trim"):
        await asyncio.sleep(TRIM_INTERVAL_S)
        await asyncio.to_thread(libc.malloc_trim, 0)
