"""Memory cgroups for member processes, which limit the page cache as well as the heap."""

import contextlib
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from devcluster.providers.local import cgroups
from support.process.cluster import PROGRAM


@dataclass(frozen=True)
class MemoryLimit:
    """The directory of a cgroup with a memory limit, in cgroup v1 or v2."""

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


@contextlib.contextmanager
def memory_limit(limit_bytes: int) -> Iterator[MemoryLimit]:
    """Create a cgroup, and remove it once its processes have exited."""
    name = f"fauna-test-{uuid.uuid4().hex[:8]}"
    enabled = cgroups.make(name)
    try:
        (file,) = [
            file
            for tree in cgroups.hierarchies().all
            for file in (tree / name / "memory.max", tree / name / "memory.limit_in_bytes")
            if file.exists()
        ]
        file.write_text(str(limit_bytes))
        # In v2, a cgroup that delegates its controllers cannot contain processes itself.
        for control in file.parent.glob("cgroup.subtree_control"):
            for controller in control.read_text().split():
                control.write_text(f"-{controller}")
        yield MemoryLimit(file.parent)
    finally:
        cgroups.remove(name)
        cgroups.switch_off(enabled)
