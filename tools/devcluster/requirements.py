"""Checks that this machine can run the development cluster.

The checks change nothing on the machine. The size limits are lower bounds: they reject a machine
that is clearly too small, and do not guarantee that every test fits.

Note: this module runs before the virtual environment exists, so it uses only the standard library.
"""

import os
import platform
import shutil
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from devcluster.commands import run, succeeds
from devcluster.failures import Unavailable
from devcluster.paths import LOCAL_CLUSTERS, REPOSITORY, cache
from devcluster.select_provider import CHOSEN, NAMED, Provider, docker_answers, provider
from devcluster.tools import PROGRAMS, installed

GIB = 1 << 30
CLUSTER_MEMORY_BYTES = 3 * GIB
CLIENT_MEMORY_BYTES = 1 * GIB  # A named cluster runs on other machines.
CLUSTER_DISK_BYTES = 3 * GIB
VENV_DISK_BYTES = 1 * GIB
TOOLS_DISK_BYTES = 3 * GIB
GO_BUILD_DISK_BYTES = 7 * GIB  # Go's module and build caches, deleted after the build.
DOCKER_DATA = Path("/var/lib/docker")
USE_EXISTING = "follow docs/tutorials/kubernetes.md to install on an existing cluster"
ALTERNATIVES = f"start Docker, or {USE_EXISTING}"


@dataclass(frozen=True)
class Disk:
    """The free and the required space on one file system, which contains `path`."""

    path: Path
    free_bytes: int
    required_bytes: int


@dataclass(frozen=True)
class Memory:
    """The memory that a cluster may use, and the words that precede its size in a message."""

    size_bytes: int
    source: str = "this machine has"


def check() -> None:
    """Raise `Unavailable` with one sentence that lists every missing requirement."""
    require(missing_requirements(provider()))


def require(missing: Iterable[str]) -> None:
    """Raise `Unavailable` with one sentence that joins the phrases, unless there are none."""
    if phrases := " and ".join(missing):
        raise Unavailable(f"The development cluster needs {phrases}.")


def missing_requirements(chosen: Provider) -> Iterator[str]:
    """Yield a phrase for each requirement of the provider that this machine does not meet."""
    yield from missing_access(chosen)
    yield from missing_disk(disks(required_space(chosen)))
    in_docker = chosen is Provider.KIND and docker_answers()
    yield from missing_memory(chosen, docker_memory() if in_docker else memory())


def missing_access(chosen: Provider) -> Iterator[str]:
    """Yield a phrase for the privilege or service that the provider lacks, if any."""
    if chosen is Provider.NAMED:
        if not os.access(os.environ[NAMED], os.R_OK):
            yield f"a readable kubeconfig at {os.environ[NAMED]} (correct or unset {NAMED})"
    elif chosen is Provider.KIND:
        if not docker_answers():
            yield f"a running Docker daemon (start Docker, or unset {CHOSEN})"
    elif platform.system() != "Linux":
        yield f"Docker on {platform.system()} ({ALTERNATIVES})"
    elif os.geteuid() != 0:
        yield f"root or Docker (use sudo, {ALTERNATIVES})"
    elif not can_create_containers():
        yield (
            "permission to create namespaces and cgroups"
            f" (use a privileged container, {ALTERNATIVES})"
        )


def can_create_containers() -> bool:
    """Return False where root is restricted, as it is in an unprivileged container."""
    unshare = ("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "true")
    if shutil.which("unshare") and not succeeds(*unshare):
        return False
    return any(os.access(mount, os.W_OK) for _, _, mount in _cgroup_mounts(Path("/proc")))


def required_space(chosen: Provider) -> dict[Path, int]:
    """Return the bytes that each directory still needs. Installed parts need none."""
    required = {}
    if not _exists(REPOSITORY / ".venv"):
        required[REPOSITORY] = VENV_DISK_BYTES
    if not all(map(installed, PROGRAMS[chosen])):
        compiles = shutil.which("micromamba") is None and not _exists(cache() / "go-work")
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


def missing_memory(chosen: Provider, found: Memory) -> Iterator[str]:
    """Yield a phrase if there is too little memory for the provider."""
    required = CLIENT_MEMORY_BYTES if chosen is Provider.NAMED else CLUSTER_MEMORY_BYTES
    if found.size_bytes < required:
        yield f"{_gib(required)} of memory ({found.source} {_gib(found.size_bytes)})"


def memory(proc: Path = Path("/proc")) -> Memory:
    """Return the total memory, not the free memory: a running cluster must still pass."""
    physical = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limit = min(_cgroup_limits(proc), default=physical)
    return Memory(limit, "the cgroup limit is") if limit < physical else Memory(physical)


def docker_memory() -> Memory:
    """Return the memory of the Docker daemon's machine, which on a laptop is usually a VM."""
    return Memory(int(run("docker", "info", "--format", "{{.MemTotal}}")), "Docker has")


def _cgroup_limits(proc: Path) -> Iterator[int]:
    """Yield the memory limits of this process's cgroup and its ancestors, in cgroup v1 and v2."""
    for line in _read(proc / "self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        if controllers and "memory" not in controllers.split(","):
            continue
        kind, file = (
            ("cgroup", "memory.limit_in_bytes") if controllers else ("cgroup2", "memory.max")
        )
        for mount_kind, root, mount in _cgroup_mounts(proc):
            if mount_kind != kind or not PurePosixPath(name).is_relative_to(root):
                continue
            own = PurePosixPath(name).relative_to(root)
            for cgroup in (own, *own.parents):
                if (limit := _read(mount / cgroup / file).strip()).isdigit():
                    yield int(limit)


def _cgroup_mounts(proc: Path) -> Iterator[tuple[str, str, Path]]:
    """Yield the file system type, the mounted cgroup and the mount point of each cgroup mount."""
    for line in _read(proc / "self/mountinfo").splitlines():
        mount, _, source = line.partition(" - ")
        if (kind := source.partition(" ")[0]) in ("cgroup", "cgroup2"):
            root, point = mount.split()[3:5]
            yield kind, root, Path(point)


def _exists(path: Path) -> bool:
    return os.access(path, os.F_OK)  # `Path.exists` raises below an inaccessible directory.


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""


def _gib(size_bytes: int) -> str:
    # Round down, so that a shortage is never printed as equal to the requirement.
    return f"{size_bytes * 10 // GIB / 10:g} GiB"
