"""Checks that this machine can run the development cluster.

The checks change nothing on the machine. The size limits are lower bounds: they reject a machine
that is clearly too small, and do not guarantee that every test fits.

Note: this module runs before the virtual environment exists, so it uses only the standard library.
"""

import math
import os
import shutil
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from devcluster.access import cgroup_mounts, missing_access
from devcluster.commands import run
from devcluster.failures import Unavailable
from devcluster.paths import LOCAL_CLUSTERS, REPOSITORY, cache, read_or_empty
from devcluster.progress import say
from devcluster.select_provider import Provider, provider
from devcluster.sizes import RUN, Size
from devcluster.tool_versions import PREBUILT
from devcluster.tools import FOR_TESTS, PROGRAMS, installed

GIB = 1 << 30
LOCAL_MEMORY_BYTES = 3 * GIB
KIND_WORKER_MEMORY_BYTES = 1 * GIB  # an estimate that includes a share of the control plane
CLIENT_MEMORY_BYTES = 1 * GIB  # A named cluster runs on other machines.
CLUSTER_DISK_BYTES = 3 * GIB
VENV_DISK_BYTES = 1 * GIB
TOOLS_DISK_BYTES = 3 * GIB
GO_BUILD_DISK_BYTES = 7 * GIB  # Go's module and build caches, deleted after the build.
DOCKER_DATA = Path("/var/lib/docker")
INOTIFY_LIMIT = Path("/proc/sys/fs/inotify/max_user_instances")
INOTIFY_PER_NODE = 32  # an estimate for a node of kind; a common limit is 128
INOTIFY_RECOMMENDED = 512  # by kind's page of known issues
RAISE_INOTIFY = f"run `sudo sysctl fs.inotify.max_user_instances={INOTIFY_RECOMMENDED}`"
USE_EXISTING = "follow docs/tutorials/kubernetes.md to install on an existing cluster"
ALTERNATIVES = f"Run `make demo` for a database without Kubernetes, or {USE_EXISTING}."


@dataclass(frozen=True)
class Disk:
    """The free and the required space on one file system, which contains `path`."""

    path: Path
    free_bytes: int
    required_bytes: int


@dataclass(frozen=True)
class Memory:
    """The memory that a cluster may use, and the words around its size in a message."""

    size_bytes: int
    source: str = "this machine has"
    advice: str = ""


def check() -> None:
    """Raise `Unavailable` with every requirement of `make run` that is missing."""
    chosen = provider()
    require(missing_requirements(chosen, RUN))
    if chosen is Provider.KIND and inotify_limit() < INOTIFY_RECOMMENDED:
        say(f"the inotify limit is low: if a node does not start, {RAISE_INOTIFY}")


def require(missing: Iterable[str]) -> None:
    """Raise `Unavailable` with a sentence that joins the phrases, unless there are none."""
    if phrases := " and ".join(missing):
        raise Unavailable(f"The development cluster needs {phrases}. {ALTERNATIVES}")


def missing_requirements(chosen: Provider, size: Size) -> Iterator[str]:
    """Yield a phrase for each requirement of the provider that this machine does not meet."""
    if denied := list(missing_access(chosen)):
        yield from denied
        return  # The remedy may lead to another provider, with other requirements.
    yield from missing_disk(disks(required_space(chosen, size)))
    if chosen is Provider.KIND:
        yield from missing_memory(size.nodes * KIND_WORKER_MEMORY_BYTES, docker_memory())
        if (limit := inotify_limit()) < (size.nodes + 1) * INOTIFY_PER_NODE:
            yield f"more than {limit} inotify instances ({RAISE_INOTIFY})"
    else:
        is_local = chosen is Provider.LOCAL
        yield from missing_memory(LOCAL_MEMORY_BYTES if is_local else CLIENT_MEMORY_BYTES, memory())


def inotify_limit() -> float:
    """Return the limit that applies to Docker's containers, or infinity if it cannot be read."""
    limit = read_or_empty(INOTIFY_LIMIT)
    return int(limit) if limit and not _is_docker_desktop() else math.inf


def required_space(chosen: Provider, size: Size) -> dict[Path, int]:
    """Return the bytes that each directory still needs. Installed parts need none."""
    required = {}
    if not _exists(REPOSITORY / ".venv"):
        required[REPOSITORY] = VENV_DISK_BYTES
    recipes = PROGRAMS[chosen] if size == RUN else (*PROGRAMS[chosen], *FOR_TESTS)
    if pending := {recipe for recipe in recipes if not installed(recipe)}:
        # The large Go programs are those for which there is a prebuilt alternative.
        compiles = pending & PREBUILT.keys() and not _exists(cache() / "go-work")
        required[cache()] = TOOLS_DISK_BYTES + (GO_BUILD_DISK_BYTES if compiles else 0)
    if chosen is Provider.LOCAL:
        required[LOCAL_CLUSTERS] = CLUSTER_DISK_BYTES
    elif chosen is Provider.KIND and _exists(DOCKER_DATA):  # Docker Desktop has a disk of its own.
        required[DOCKER_DATA] = CLUSTER_DISK_BYTES
    return required


def disks(required: Mapping[Path, int]) -> list[Disk]:
    """Add up the required bytes for each file system. The directories need not exist."""
    by_device: dict[int, Disk] = {}
    for path, size_bytes in required.items():
        candidates = (path.absolute(), *path.absolute().parents)
        existing = next(each for each in candidates if _exists(each))
        device = existing.stat().st_dev
        disk = by_device.get(device) or Disk(path, shutil.disk_usage(existing).free, 0)
        by_device[device] = Disk(disk.path, disk.free_bytes, disk.required_bytes + size_bytes)
    return list(by_device.values())


def missing_disk(found: list[Disk]) -> Iterator[str]:
    """Yield a phrase for each file system that has too little free space."""
    for disk in found:
        if disk.free_bytes < disk.required_bytes:
            yield (
                f"{_gib(disk.required_bytes)} of free disk space for {disk.path}"
                f" (only {_gib(disk.free_bytes)} is free)"
            )


def missing_memory(required_bytes: int, found: Memory) -> Iterator[str]:
    """Yield a phrase if there is too little memory."""
    if found.size_bytes < required_bytes:
        details = f"{found.source} {_gib(found.size_bytes)}{found.advice}"
        yield f"{_gib(required_bytes)} of memory ({details})"


def memory(proc: Path = Path("/proc")) -> Memory:
    """Return the total memory, not the free memory: a running cluster must still pass."""
    physical = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limit = min(_cgroup_limits(proc), default=physical)
    return Memory(limit, "the cgroup limit is") if limit < physical else Memory(physical)


def docker_memory() -> Memory:
    """Return the memory of the Docker daemon's machine, which on a laptop is usually a VM."""
    size_bytes = int(run("docker", "info", "--format", "{{.MemTotal}}"))
    where = "under Settings > Resources" if _is_docker_desktop() else "for its machine or VM"
    return Memory(size_bytes, "Docker has", f", so raise the memory {where}")


def _is_docker_desktop() -> bool:
    return "Docker Desktop" in run("docker", "info", "--format", "{{.OperatingSystem}}")


def _cgroup_limits(proc: Path) -> Iterator[int]:
    """Yield the memory limits of this process's cgroup and its ancestors, in cgroup v1 and v2."""
    for line in read_or_empty(proc / "self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        if controllers and "memory" not in controllers.split(","):
            continue
        kind, file = (
            ("cgroup", "memory.limit_in_bytes") if controllers else ("cgroup2", "memory.max")
        )
        for mount_kind, root, mount in cgroup_mounts(proc):
            if mount_kind != kind or not PurePosixPath(name).is_relative_to(root):
                continue
            own = PurePosixPath(name).relative_to(root)
            for cgroup in (own, *own.parents):
                if (limit := read_or_empty(mount / cgroup / file).strip()).isdigit():
                    yield int(limit)


def _exists(path: Path) -> bool:
    return os.access(path, os.F_OK)  # `Path.exists` raises below an inaccessible directory.


def _gib(size_bytes: int) -> str:
    # Round down, so that a shortage is never printed as equal to the requirement.
    return f"{size_bytes * 10 // GIB / 10:g} GiB"
