"""The division of the container's memory limit into shares, and glibc allocator tuning.

Kubernetes kills the whole container when it runs out of memory, so a retried burst could kill one
member after another. Each holder of memory therefore belongs to a row of `SHARES`, and gets its
limit from `MemoryPlan`. `docs/how-to/size.md` lists the holders.

glibc retains memory after large messages are freed (measured: 32 of 210 MiB after a member joined).
The heap is trimmed every ten seconds, which takes up to 6 ms on a thread. It is not trimmed on
every free: by default glibc does that for each MiB of a snapshot, and the resulting page faults
are half of the event loop's cost of sending it.
"""

import gc
import mmap
import threading
import time
from io import FileIO
from typing import NamedTuple
lazy import asyncio

from faunadb.api.limits import Limits
from faunadb.disk.wal.writer import LOG_MEMORY_BYTES
from faunadb.node.tenants.budget import BACKLOG_BYTES_MAX, BACKLOG_BYTES_MIN, MemoryBudget
from faunadb.server.process.cgroups import Cgroups
from faunadb.store.replicated.overlay import WINDOW_BYTES_MAX
from faunadb.syscalls import allowed_cpus, set_malloc_thresholds, trim_heap

MIB = 1024 * 1024
LIMIT_BYTES_MIN = 512 * MIB  # the smallest supported limit
WORKER_BYTES_MIN = 96 * MIB  # an idle worker uses 42 MiB
WORKER_BYTES_MAX = 768 * MIB
EXTRA_WORKER_BYTES = 256 * MIB  # there are more than two workers only if each gets about this much
WORKERS_COUNT_MAX = 8
CACHE_BYTES_MAX = 128 * MIB
TLS_CONNECTION_BYTES = 64 * 1024  # with HTTP/2, which needs more than HTTP/1.1
# For each MiB of the share. With 1 GiB, any one secret can then have 2,000 subscribers.
TLS_CONNECTIONS_PER_MIB = 25
STREAM_CHANGE_BYTES = 24
TRIM_INTERVAL_S = 10.0
MMAP_THRESHOLD_BYTES = 4 * MIB  # larger allocations get their own mapping
TRIM_THRESHOLD_BYTES = 8 * MIB  # free heap to retain: enough for a few snapshot blocks
# Garbage collector thresholds, far above the number of objects that in-flight requests hold.
# Requests create almost no cycles, and Python's default of 700 costs a fifth of a write's CPU time.
GC_THRESHOLDS = (50_000, 20, 50)
GROWTH_BYTES_MAX = 16 * MIB  # of the process between two collections of its young objects
_OWN_CGROUPS = Cgroups()


class Share(NamedTuple):
    """A part of the limit: `mib_min`, plus `growth` of the limit above `LIMIT_BYTES_MIN`."""

    mib_min: int
    growth: float
    mib_max: int


SHARES = {
    "process": Share(48, 0, 48),  # the interpreter, its modules and its threads
    "workers": Share(224, 16 / 32, WORKERS_COUNT_MAX * WORKER_BYTES_MAX // MIB),
    "raft": Share(96, 2 / 32, 144),  # the backlog, the log in memory and copies of one entry
    "clients": Share(75, 4 / 32, 384),  # see `MemoryBudget`
    "caches": Share(20, 2 / 32, 384),
    "connections": Share(32, 6 / 32, 272),
    "recent_writes": Share(16, 2 / 32, 112),  # the conflict window, and changes queued for streams
}


class MemoryPlan:
    """The limits of a member whose container has `limit_bytes` and may use `cpus_count` CPUs.

    Below `LIMIT_BYTES_MIN`, only the workers shrink, so the shares exceed the limit.
    """

    def __init__(self, limit_bytes: int, cpus_count: int) -> None:
        self.limit_bytes = limit_bytes
        spare_bytes = max(0, limit_bytes - LIMIT_BYTES_MIN)
        shares = {
            name: min(share.mib_min * MIB + int(share.growth * spare_bytes), share.mib_max * MIB)
            for name, share in SHARES.items()
        }
        self.shares = shares
        self.workers_count = _workers_count(limit_bytes, cpus_count)
        each_bytes = shares["workers"] // max(2, self.workers_count)
        self.worker_bytes_max = max(
            WORKER_BYTES_MIN, min(each_bytes, limit_bytes // 4, WORKER_BYTES_MAX)
        )
        shares["workers"] = self.workers_count * self.worker_bytes_max

        # The leader holds each byte of the backlog twice, in the log and in the tip.
        raft_bytes = shares["raft"] - SHARES["raft"].mib_min * MIB
        self.backlog_bytes = min(BACKLOG_BYTES_MIN + raft_bytes // 8, BACKLOG_BYTES_MAX)
        self.log_memory_bytes = min(8 * MIB + raft_bytes // 2, LOG_MEMORY_BYTES)
        self.cache_bytes_max = min(shares["caches"] * 2 // 3, CACHE_BYTES_MAX)  # of each one
        self.tls_connections_max = min(
            shares["connections"] // MIB * TLS_CONNECTIONS_PER_MIB, Limits.connections_max
        )
        self.anonymous_bytes_max = min(shares["connections"] // 4, Limits.anonymous_bytes_max)
        self.conflict_window_bytes = min(shares["recent_writes"] * 4 // 5, WINDOW_BYTES_MAX)
        stream_bytes = shares["recent_writes"] - self.conflict_window_bytes
        self.stream_changes_max = stream_bytes // STREAM_CHANGE_BYTES

    def borrowed_bytes(self, tls_connections_count: int) -> int:
        """Return the memory that connections need beyond their share, and take from `clients`."""
        own_bytes = self.shares["connections"] - self.anonymous_bytes_max
        return max(0, tls_connections_count * TLS_CONNECTION_BYTES - own_bytes)

    def column_bytes_max(self, connections_count: int) -> int:
        """Return the limit of the column cache, which gives way to connections as they open.

        It has what they leave of their share, and half of the memory that belongs to no share.
        """
        own_bytes = self.shares["connections"] - self.anonymous_bytes_max
        idle_bytes = max(0, own_bytes - connections_count * TLS_CONNECTION_BYTES)
        return idle_bytes + max(0, self.limit_bytes - sum(self.shares.values())) // 2

    def budget(self) -> MemoryBudget:
        """Return a new budget for requests in flight. A member needs exactly one."""
        return MemoryBudget(self.shares["clients"] * 2 // 3, self.backlog_bytes)


def _workers_count(limit_bytes: int, cpus_count: int) -> int:
    """Allow one worker for each CPU, as far as half of the limit permits.

    A single CPU gets two workers, because one could not be shared between tenants.
    """
    half_bytes = limit_bytes // 2
    fitting = max(min(2, half_bytes // WORKER_BYTES_MIN), half_bytes // EXTRA_WORKER_BYTES)
    return max(1, min(max(2, cpus_count), fitting, WORKERS_COUNT_MAX))


def current_plan(pid: int = 0, cgroups: Cgroups = _OWN_CGROUPS) -> MemoryPlan:
    """Return the plan of the member `pid`, which is this process or is in its cgroup."""
    cpus_count = min(len(allowed_cpus(pid)), cgroups.cpus_count())
    return MemoryPlan(cgroups.memory_bytes(), cpus_count)


def configure_collector() -> None:
    """Make Python's garbage collector run rarely, and skip the objects that exist already."""
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)


class WorkClock:
    """The CPU time of the thread that creates it, without garbage collection.

    A collection takes time in proportion to the whole heap, whichever allocation triggers it.
    """

    def __init__(self) -> None:
        self._thread = threading.get_ident()
        self._began_s = 0.0
        self._collected_s = 0.0
        gc.callbacks.append(self._on_collection)

    def cpu_s(self) -> float:
        return time.thread_time() - self._collected_s

    def close(self) -> None:
        gc.callbacks.remove(self._on_collection)

    def _on_collection(self, phase: str, _details: object) -> None:
        if threading.get_ident() != self._thread:
            return
        if phase == "start":
            self._began_s = time.thread_time()
        else:
            self._collected_s += time.thread_time() - self._began_s


class GrowthCollector:
    """Collects young reference cycles whenever the process has grown by `GROWTH_BYTES_MAX`.

    Python's collector counts objects, not bytes. A failed query can leave a cycle of a hundred
    objects that holds megabytes, and hundreds of those would accumulate before it runs.
    """

    def __init__(self) -> None:
        self._lowest_bytes = anonymous_bytes()  # since the last collection

    def check(self) -> None:
        size_bytes = anonymous_bytes()
        if size_bytes < self._lowest_bytes + GROWTH_BYTES_MAX:
            self._lowest_bytes = min(self._lowest_bytes, size_bytes)
            return
        gc.collect(1)
        trim_heap()  # Otherwise the next cycles or queries could fill the free heap unnoticed.
        self._lowest_bytes = anonymous_bytes()


def anonymous_bytes(pid: int | str = "self") -> int:
    """Return the resident memory of a process without mapped files, or 0 if it is unknown."""
    try:
        with FileIO(f"/proc/{pid}/statm") as file:  # Queries call this, and a `Path` is slow.
            _, resident, shared, *_ = file.read(256).split()
    except OSError:  # for example, because no file descriptor is free
        return 0
    return (int(resident) - int(shared)) * mmap.PAGESIZE


def configure_malloc() -> None:
    """Make glibc reuse large buffers."""
    set_malloc_thresholds(mmap_bytes=MMAP_THRESHOLD_BYTES, trim_bytes=TRIM_THRESHOLD_BYTES)


async def trim_heap_periodically() -> None:
    """Release free heap memory until cancelled."""
    while True:
        await asyncio.sleep(TRIM_INTERVAL_S)
        await asyncio.to_thread(trim_heap)
