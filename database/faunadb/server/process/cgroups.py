"""The CPU and memory limits of this process, read from cgroup v1 or v2.

A limit applies if it is set on the process's own cgroup or on any ancestor. In a container, the
mount point usually is the process's own cgroup, and the longer paths do not exist.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

import msgspec

UNLIMITED = 1 << 62


class Cgroups(msgspec.Struct, frozen=True):
    """The cgroups that the file `membership` lists, under the mount point `root`."""

    root: Path = Path("/sys/fs/cgroup")
    membership: Path = Path("/proc/self/cgroup")

    def memory_bytes(self) -> int:
        """Return the memory limit, or a very large number if there is none."""
        limits = [UNLIMITED]
        for directory in self._directories("memory"):
            limits += _numbers(directory, "memory.max", "memory.limit_in_bytes")
        return min(limits)

    def cpus_count(self) -> int:
        """Return the CPU limit, rounded up to whole CPUs, or `UNLIMITED`."""
        limits = [UNLIMITED]
        for directory in self._directories("cpu"):
            match _numbers(directory, "cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"):
                case [quota_us, period_us] if period_us:
                    limits.append(-(-quota_us // period_us))
        return min(limits)

    def _directories(self, controller: str) -> Iterator[Path]:
        """Yield the process's cgroup and its ancestors, in v2 and in the v1 `controller`."""
        paths = {"": "/", controller: "/"}  # v2 has an empty list of controllers
        with contextlib.suppress(OSError, ValueError):
            for line in self.membership.read_text().splitlines():
                _, controllers, path = line.split(":", 2)
                paths.update(dict.fromkeys(controllers.split(","), path))
        for mount in ("", controller):
            own = PurePosixPath(paths[mount].lstrip("/"))
            yield from (self.root / mount / each for each in (own, *own.parents))


def _numbers(directory: Path, *names: str) -> list[int]:
    """Return the numbers in those files that exist, without "max" and -1, which mean no limit."""
    words: list[str] = []
    for name in names:
        with contextlib.suppress(OSError):
            words += (directory / name).read_text().split()
    return [int(word) for word in words if word.isdigit()]
