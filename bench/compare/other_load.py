"""The CPU time of the programs that run beside a benchmark.

The load average cannot show it, because the benchmark itself keeps every core busy. Kernel threads
do not count, because they do the benchmark's disk and network work. The time that a hypervisor
takes from a virtual machine does count, because it distorts the results in the same way.
"""

import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

KERNEL_THREAD = 0x00200000  # PF_KTHREAD, in the flags of /proc/PID/stat
STAT = Path("/proc/stat")
STEAL_COLUMN = 8


@dataclass(frozen=True)
class Process:
    """A process's parent, its CPU time, and that of its children that have ended."""

    parent: int
    own_s: float
    children_s: float


def processes() -> dict[int, Process]:
    """Return all processes except kernel threads, by their IDs."""
    found, tick_s = {}, 1 / os.sysconf("SC_CLK_TCK")
    for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
        with suppress(OSError, IndexError):  # the process has ended
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
            if not int(fields[6]) & KERNEL_THREAD:
                times_s = [int(field) * tick_s for field in fields[11:15]]
                found[int(pid)] = Process(int(fields[1]), sum(times_s[:2]), sum(times_s[2:]))
    return found


def others_cpu_s(table: Mapping[int, Process], benchmark: int) -> float:
    """Return the CPU time of all processes except `benchmark` and its descendants.

    The ended children of the benchmark's ancestors do not count, because an ancestor adopts the
    workers of a server that the benchmark has killed.
    """

    def lineage(pid: int) -> set[int]:
        found = set()
        while pid in table and pid not in found:
            found.add(pid)
            pid = table[pid].parent
        return found

    ancestors = lineage(benchmark)
    return sum(
        process.own_s + (0 if pid in ancestors else process.children_s)
        for pid, process in table.items()
        if benchmark not in lineage(pid)
    )


def stolen_s() -> float:
    """Return the time that a hypervisor has taken from all cores since the machine started."""
    return int(STAT.read_text().split()[STEAL_COLUMN]) / os.sysconf("SC_CLK_TCK")


@contextmanager
def recording_other_load(
    row: dict[str, Any], daemons: Callable[[], Iterable[int]] = tuple
) -> Iterator[None]:
    """Set `other_cores` in `row` to the mean number of cores that other programs use meanwhile.

    `daemons` returns the processes that belong to the benchmark without being its descendants.
    """

    def total_s() -> float:
        table = processes()
        for pid in daemons():
            table.pop(pid, None)
        return others_cpu_s(table, os.getpid()) + stolen_s()

    start_s, before_s = time.monotonic(), total_s()
    yield
    used_s = max(0.0, total_s() - before_s)
    row["other_cores"] = round(min(used_s / (time.monotonic() - start_s), os.cpu_count() or 1), 2)
