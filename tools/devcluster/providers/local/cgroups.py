"""The cgroups of a local cluster, for cgroup v1 and v2.

Every process of a cluster starts in the cluster's cgroup, so `down` can find all of them without
relying on PID files. Nothing outside the cluster's cgroups is changed, except that v2 controllers
are enabled at the root and disabled again afterwards.

Note: in v1, a frozen process cannot be killed until it is thawed. In v2, a cgroup with children
cannot contain processes, so they go into the leaf `daemons`.
"""

import contextlib
import os
import signal
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from devcluster.commands import wait_for

ROOT = Path("/sys/fs/cgroup")
EXIT_SECONDS_MAX = 60.0
DAEMONS = "daemons"
PERIOD_US = 10_000
WANTED = ("cpuset", "cpu", "io", "memory", "pids", "hugetlb")


@dataclass(frozen=True, slots=True)
class Hierarchies:
    """The mounted cgroup hierarchies. `main` is the one used to find and freeze processes."""

    main: Path
    all: tuple[Path, ...]
    version: int

    @classmethod
    def mounted(cls, mounts: str) -> Hierarchies:
        """Parse the text of /proc/mounts."""
        found = [line.split()[1:4] for line in mounts.splitlines()]
        first = {Path(at): options for at, kind, options in found if kind == "cgroup"}
        second = [Path(at) for at, kind, _ in found if kind == "cgroup2"]
        for path, options in first.items():
            if "freezer" in options.split(","):
                return cls(path, (*dict.fromkeys([*first, *second]),), 1)
        return cls(second[0] if second else ROOT, tuple(second) or (ROOT,), 2)

    def home(self, groups: str) -> Path:
        """Return a process's cgroup in the main hierarchy, given the text of /proc/PID/cgroup."""
        wanted = "freezer" if self.version == 1 else ""
        lines = (line.split(":", 2) for line in groups.splitlines())
        path = next(path for _, controllers, path in lines if wanted in controllers.split(","))
        home = self.main / path.lstrip("/")
        return home if home.is_dir() else self.main  # in a container, or removed when it was empty


def hierarchies() -> Hierarchies:
    """Return this machine's cgroup hierarchies."""
    return Hierarchies.mounted(Path("/proc/mounts").read_text())


def make(name: str) -> list[str]:
    """Create a cgroup in every hierarchy, and return the controllers newly enabled at the root."""
    trees = hierarchies()
    switched_on = _switch_on(trees.main) if trees.version == 2 else []
    for tree in trees.all:
        path = tree
        for part in Path(name).parts:
            path /= part
            path.mkdir(exist_ok=True)
            for setting in ("cpuset.cpus", "cpuset.mems"):  # version 1 leaves them empty
                file = path / setting
                if trees.version == 1 and file.exists() and not file.read_text().strip():
                    file.write_text((path.parent / setting).read_text())
            if trees.version == 2 and path.name != DAEMONS:
                _switch_on(path)
    return switched_on


def switch_off(controllers: list[str]) -> None:
    """Disable the root controllers that `make` enabled."""
    for name in controllers:
        with contextlib.suppress(OSError):
            (hierarchies().main / "cgroup.subtree_control").write_text(f"-{name}")


def entrance(name: str) -> Path:
    """Return the file to which a process writes its PID to join a cgroup."""
    return hierarchies().main / name / DAEMONS / "cgroup.procs"


@contextlib.contextmanager
def visiting(name: str) -> Iterator[None]:
    """Move this process into a cgroup for the block, so that its children start there."""
    groups = Path("/proc/self/cgroup").read_text()
    make(f"{name}/{DAEMONS}")
    entrance(name).write_text(str(os.getpid()))
    try:
        yield
    finally:
        (hierarchies().home(groups) / "cgroup.procs").write_text(str(os.getpid()))


def processes(name: str) -> list[int]:
    """Return the PIDs in a cgroup and its descendants."""
    return [pid for procs in _files(name, "cgroup.procs") for pid in _pids(procs)]


def freeze(name: str, *, frozen: bool) -> None:
    """Suspend or resume every process in a cgroup and its descendants."""
    trees = hierarchies()
    path = trees.main / name
    if trees.version == 1:
        (path / "freezer.state").write_text("FROZEN" if frozen else "THAWED")
        wanted = "FROZEN" if frozen else "THAWED"
        wait_for(
            f"{name} {wanted.lower()}",
            lambda: (path / "freezer.state").read_text().strip() == wanted,
            seconds_max=EXIT_SECONDS_MAX,
        )
    else:
        (path / "cgroup.freeze").write_text("1" if frozen else "0")
        line = f"frozen {int(frozen)}"
        wait_for(
            f"{name} {line}",
            lambda: line in (path / "cgroup.events").read_text(),
            seconds_max=EXIT_SECONDS_MAX,
        )


def limit(name: str, cpus: float) -> None:
    """Limit a cgroup to `cpus` CPUs, with a period of 10 ms. 0 removes the limit."""
    trees = hierarchies()
    quota_us = round(PERIOD_US * cpus)
    if trees.version == 2:
        (trees.main / name / "cpu.max").write_text(f"{quota_us or 'max'} {PERIOD_US}")
        return
    for tree in trees.all:
        if (tree / name / "cpu.cfs_quota_us").exists():
            (tree / name / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (tree / name / "cpu.cfs_quota_us").write_text(str(quota_us or -1))


def weigh(name: str, factor: float) -> None:
    """Give a cgroup `factor` times the default share of the CPUs while they are busy."""
    trees = hierarchies()
    file, default = ("cpu.weight", 100) if trees.version == 2 else ("cpu.shares", 1024)
    for tree in trees.all:
        if (tree / name / file).exists():
            (tree / name / file).write_text(str(round(default * factor)))


def kill_all(name: str) -> None:
    """Kill every process in a cgroup and below, frozen ones too, and wait until they are gone."""
    trees = hierarchies()
    if not (trees.main / name).exists():
        return
    for state in _files(name, "freezer.state" if trees.version == 1 else "cgroup.freeze"):
        with contextlib.suppress(OSError):
            state.write_text("THAWED" if trees.version == 1 else "0")

    def none_left() -> bool:
        left = processes(name)
        for pid in left:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        return not left

    wait_for(f"the processes of {name} to die", none_left, seconds_max=EXIT_SECONDS_MAX)


def remove(name: str) -> None:
    """Remove a cgroup and its descendants from every hierarchy. They must have no processes."""
    for tree in hierarchies().all:
        if (tree / name).is_dir():
            for folder, _, _ in os.walk(tree / name, topdown=False):
                wait_for(
                    f"{folder} to be empty",
                    partial(_removed, Path(folder)),
                    seconds_max=EXIT_SECONDS_MAX,
                )


def _removed(folder: Path) -> bool:
    try:
        folder.rmdir()
    except FileNotFoundError:
        return True
    except OSError:  # a process is still exiting
        return False
    return True


def _switch_on(path: Path) -> list[str]:
    """Enable a v2 cgroup's controllers for its children, and return those newly enabled."""
    available = (path / "cgroup.controllers").read_text().split()
    before = (path / "cgroup.subtree_control").read_text().split()
    fresh = [name for name in WANTED if name in available and name not in before]
    for name in fresh:
        (path / "cgroup.subtree_control").write_text(f"+{name}")
    return fresh


def _files(name: str, file: str) -> Iterator[Path]:
    for folder, _, files in os.walk(hierarchies().main / name):
        if file in files:
            yield Path(folder) / file


def _pids(procs: Path) -> list[int]:
    try:
        return [int(line) for line in procs.read_text().split()]
    except OSError:  # the cgroup went away while it was read
        return []
