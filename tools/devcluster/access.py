"""The check that this user may start or reach a cluster, with the remedy for this system.

Note: this module runs before the virtual environment exists, so it uses only the standard library.
"""

import os
import platform
import shutil
from collections.abc import Iterator
from pathlib import Path

from devcluster.commands import run, succeeds
from devcluster.debian import EVERYTHING, install_advice, packages_to_request
from devcluster.failures import CommandFailed, WaitTimeout
from devcluster.paths import read_or_empty
from devcluster.select_provider import CHOSEN, DOCKER_SECONDS_MAX, NAMED, Provider, docker_answers
from devcluster.tool_versions import HOST_DEBIAN

# .github/workflows/debian.yml has the reason for each option.
CONTAINER_OPTIONS = "--privileged --cgroupns=host --init --volume /dev:/dev --volume /var/lib"
JOIN_GROUP = "run `sudo usermod -aG docker $USER` and log in again"


def missing_access(chosen: Provider) -> Iterator[str]:
    """Yield a phrase for the privilege or service that the provider lacks, if any.

    The local provider is tried on a system other than Debian 12 only if the user has chosen it.
    """
    if chosen is Provider.NAMED:
        if not os.access(os.environ[NAMED], os.R_OK):
            yield f"a readable kubeconfig at {os.environ[NAMED]} (correct or unset {NAMED})"
    elif chosen is Provider.KIND:
        if not docker_answers():
            yield _missing_docker()
    elif not os.environ.get(CHOSEN) and not (os.geteuid() == 0 and _is_supported_debian()):
        yield _missing_docker()
    elif platform.system() != "Linux" or os.geteuid() != 0:
        yield f"root on Linux (use sudo, or unset {CHOSEN} to use Docker)"
    elif not can_create_containers():
        yield (
            "permission to create namespaces and cgroups"
            f" (start this container with `docker run {CONTAINER_OPTIONS}`)"
        )
    elif packages := packages_to_request(EVERYTHING):
        yield packages


def can_create_containers() -> bool:
    """Return False where root is restricted, as it is in an unprivileged container."""
    unshare = ("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "true")
    if shutil.which("unshare") and not succeeds(*unshare):
        return False
    roots = (mount for _, _, mount in cgroup_mounts(Path("/proc")))
    return any(os.access(root, os.W_OK) and not _is_occupied_namespace(root) for root in roots)


def cgroup_mounts(proc: Path) -> Iterator[tuple[str, str, Path]]:
    """Yield the file system type, the mounted cgroup and the mount point of each cgroup mount."""
    for line in read_or_empty(proc / "self/mountinfo").splitlines():
        mount, _, source = line.partition(" - ")
        if (kind := source.partition(" ")[0]) in ("cgroup", "cgroup2"):
            root, point = mount.split()[3:5]
            yield kind, root, Path(point)


def _is_occupied_namespace(root: Path) -> bool:
    """Return whether cgroup v2 would refuse to enable controllers below `root`.

    Only the machine's root cgroup, which has no `cgroup.type`, may have processes at the same time.
    """
    return (root / "cgroup.type").exists() and bool((root / "cgroup.procs").read_text())


def _missing_docker() -> str:
    """Return a phrase for the reason why Docker does not respond, with the remedy."""
    is_macos = platform.system() == "Darwin"
    output = _docker_version().lower()
    if not shutil.which("docker") or "podman" in output:
        if is_macos:
            return "Docker (run `brew install --cask docker-desktop`, then `open -a Docker`)"
        return f"Docker ({install_advice(['docker.io'])}, then {JOIN_GROUP})"
    if is_macos:
        return "a running Docker daemon (run `open -a Docker`)"
    if "permission denied" in output:
        return f"access to Docker ({JOIN_GROUP})"
    return "a running Docker daemon (run `sudo systemctl start docker`)"


def _docker_version() -> str:
    try:
        return run("docker", "version", seconds_max=DOCKER_SECONDS_MAX)
    except (CommandFailed, WaitTimeout) as failed:
        return str(failed)


def _is_supported_debian() -> bool:
    try:
        return platform.freedesktop_os_release().get("VERSION_CODENAME") == HOST_DEBIAN
    except OSError:
        return False
