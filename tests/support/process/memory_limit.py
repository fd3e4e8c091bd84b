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
        return (*_joining(self.path), *PROGRAM)

    def program_with_cpu_weight(self, factor: float) -> tuple[str, ...]:
        """Like `program`, but its threads and workers share `factor` times the default weight."""
        cgroups.weigh(self.path.name, factor)
        return (*_joining(_cpu_hierarchy() / self.path.name), *self.program)

    def release_others(self, pid: int) -> None:
        """Move every process except `pid` out of a cgroup with a CPU limit."""
        for other in set((self.path / "cgroup.procs").read_text().split()) - {str(pid)}:
            with contextlib.suppress(ProcessLookupError):
                (self.path.parent / "cgroup.procs").write_text(other)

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


def cpu_limit(cpus_count: float) -> contextlib.AbstractContextManager[Limit]:
    return _limit(round(cpus_count * CPU_PERIOD_US), "cpu.max", "cpu.cfs_quota_us")


@contextlib.contextmanager
def own_cpu_weight(factor: float) -> Iterator[None]:
    """Make all threads of this process share `factor` times the default CPU weight."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    homes = {name: path.lstrip("/") for _, names, path in lines for name in names.split(",")}
    home = _cpu_hierarchy() / homes["cpu" if "cpu" in homes else ""]
    with cpu_limit(os.cpu_count() or 1) as unlimited:
        cgroups.weigh(unlimited.path.name, factor)
        (unlimited.path / "cgroup.procs").write_text(str(os.getpid()))
        try:
            yield
        finally:
            home = home if home.is_dir() else _cpu_hierarchy()  # in a container
            (home / "cgroup.procs").write_text(str(os.getpid()))


def _cpu_hierarchy() -> Path:
    trees = cgroups.hierarchies()
    return next((tree for tree in trees.all if (tree / "cpu.shares").exists()), trees.main)


def _joining(cgroup: Path) -> tuple[str, ...]:
    """Return the prefix of a command that runs inside `cgroup`."""
    return "sh", "-c", 'echo $$ > "$0" && exec "$@"', f"{cgroup}/cgroup.procs"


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
