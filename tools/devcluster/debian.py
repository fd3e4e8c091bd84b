"""Installation of missing Debian packages.

The network is not used when nothing is missing, and no package is ever removed.

Note: Docker's packages conflict with Debian's containerd and runc. Without `--no-remove`, apt-get
would uninstall the user's Docker.
"""

import os
from collections.abc import Mapping
from contextlib import chdir
from pathlib import Path

from devcluster.builders import BUILD_SECONDS_MAX, environment
from devcluster.commands import run
from devcluster.failures import CommandFailed, Unavailable
from devcluster.locks import held
from devcluster.progress import stage
from devcluster.tool_versions import LOCAL_PACKAGES, TEST_PACKAGES

EVERYTHING = {**TEST_PACKAGES, **LOCAL_PACKAGES}
INSTALL = ("install", "--no-install-recommends", "--no-remove")
APT_GET = Path("/usr/bin/apt-get")
# Other distributions and other builds of Python provide these without Debian's marker files.
OPTIONAL = frozenset({"ca-certificates", "python3-dev", "python3-pip", "python3-venv"})


def missing_packages(packages: Mapping[str, str]) -> list[str]:
    """Return the packages whose marker file does not exist."""
    return sorted({name for path, name in packages.items() if not Path(path).exists()})


def unobtainable_packages(packages: Mapping[str, str]) -> list[str]:
    """Return the required packages that are missing and that this process cannot install."""
    if _can_install():
        return []
    return [name for name in missing_packages(packages) if name not in OPTIONAL]


def install_missing(packages: Mapping[str, str] = EVERYTHING) -> None:
    """Install the missing packages. Raises `Unavailable`, naming the command, if that fails."""
    if missing := unobtainable_packages(packages):
        if not APT_GET.exists():
            raise Unavailable(
                f"These programs are missing and there is no apt-get: install {', '.join(missing)}."
            )
        command = " ".join(("apt-get", *INSTALL, *missing))
        raise Unavailable(f"Debian packages are missing: run `{command}` as root, then again.")
    if _can_install():
        # The marker files of a package appear before another process has finished installing it.
        with held("apt"):
            _install(packages)


def unpack(name: str, folder: Path) -> None:
    """Extract a package into `folder`. Unlike an installation, this starts no service."""
    folder.mkdir(parents=True, exist_ok=True)
    with held("apt"), chdir(folder):
        try:
            _apt("download", name)
        except CommandFailed:
            _apt("update")
            _apt("download", name)
        run("dpkg-deb", "--extract", str(max(folder.glob(f"{name}_*.deb"))), str(folder))


def _can_install() -> bool:
    return os.geteuid() == 0 and APT_GET.exists()


def _install(packages: Mapping[str, str]) -> None:
    missing = missing_packages(packages)
    if not missing:
        return
    command = " ".join(("apt-get", *INSTALL, *missing))
    try:
        with stage("updating the Debian package index"):
            _apt("update")
        with stage(f"installing Debian packages: {' '.join(missing)}"):
            _apt(*INSTALL, "--yes", *missing)
    except CommandFailed as failed:
        raise Unavailable(f"`{command}` failed; run it by hand and see why.\n{failed}") from failed
    if still := missing_packages(packages):
        raise Unavailable(f"apt-get left {', '.join(still)} missing: install them by hand.")


def _apt(*arguments: str) -> None:
    run(
        "apt-get",
        "--quiet",
        "-o",
        "DPkg::Lock::Timeout=600",
        *arguments,
        environment=environment(),
        seconds_max=BUILD_SECONDS_MAX,
    )
