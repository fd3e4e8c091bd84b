"""Cgroups for member processes. A memory limit covers the page cache as well as the heap."""

import contextlib
import os
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from devcluster.providers.local import cgroups
from support.process.cluster import PROGRAM

CPU_PERIOD_US = 100_000  # the kernel's default


@dataclass(frozen=True)
class Limit:
    """The directory of a cgroup with a limit, in cgroup v1 or v2."""

    path: Path

    @property
    def program(self) -> tuple[str, ...]:
        """The command that runs `faunadb` inside the cgroup."""
        return ("sh", "-c", 'echo $$ > "$0" && exec "$@"', f"{self.path}/cgroup.procs", *PROGRAM)

    def counter(self, name: str) -> int:
        """Return a counter such as `oom_kill` or `pgmajfault`."""
        files = [
            self.path / file for file in ("memory.stat", "memory.events", "memory.oom_control")
        ]
        lines = [line for file in files if file.exists() for line in file.read_text().splitlines()]
        return int(dict(line.split() for line in lines)[name])

    def anonymous_bytes(self) -> int:
        """Return the memory in use that the kernel cannot reclaim, unlike the page cache."""
        return self.counter("anon" if (self.path / "memory.max").exists() else "total_rss")


def memory_limit(limit_bytes: int) -> contextlib.AbstractContextManager[Limit]:
    return _limit(limit_bytes, "memory.max", "memory.limit_in_bytes")


def cpu_limit(cpus_count: int) -> contextlib.AbstractContextManager[Limit]:
    return _limit(cpus_count * CPU_PERIOD_US, "cpu.max", "cpu.cfs_quota_us")


@contextlib.contextmanager
def _limit(value: int, v2_file: str, v1_file: str) -> Iterator[Limit]:
    """Create a cgroup, and remove it once its processes have exited."""
    name = f"fauna-test-{uuid.uuid4().hex[:8]}"
    enabled = cgroups.make(name)
    try:
        (file,) = [
            file
            for tree in cgroups.hierarchies().all
            for file in (tree / name / v2_file, tree / name / v1_file)
            if file.exists()
        ]
        file.write_text(str(value))
        # In v2, a cgroup that delegates its controllers cannot contain processes itself.
        for control in file.parent.glob("cgroup.subtree_control"):
            for controller in control.read_text().split():
                control.write_text(f"-{controller}")
        yield Limit(file.parent)
    finally:
        cgroups.remove(name)
        cgroups.switch_off(enabled)


def drop_from_page_cache(folder: Path) -> None:
    """Evict the files of a folder. Pages that are already cached do not count toward a limit."""
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError), path.open("rb") as file:
            os.fsync(file.fileno())  # dirty pages would stay
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
