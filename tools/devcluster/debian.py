"""Installation of missing Debian packages.

The network is not used when nothing is missing, and no package is ever removed.

Note: Docker's packages conflict with Debian's containerd and runc. Without `--no-remove`, apt-get
would uninstall the user's Docker.
"""

import os
import shutil
from collections.abc import Mapping
from contextlib import chdir
from pathlib import Path

from devcluster.builders import BUILD_SECONDS_MAX, SYSTEM_PATH, environment
from devcluster.commands import run
from devcluster.failures import CommandFailed, Unavailable
from devcluster.locks import held
from devcluster.progress import stage
from devcluster.tool_versions import LOCAL_PACKAGES, TEST_PACKAGES

EVERYTHING = {**TEST_PACKAGES, **LOCAL_PACKAGES}
INSTALL = ("install", "--no-install-recommends", "--no-remove")
APT_GET = Path("/usr/bin/apt-get")
OPTIONAL = frozenset({"ca-certificates"})  # Other distributions have no such marker file.


def missing_packages(packages: Mapping[str, str]) -> list[str]:
    """Return the packages whose program or marker file cannot be found."""
    return sorted({name for marker, name in packages.items() if not _is_present(marker)})


def unobtainable_packages(packages: Mapping[str, str]) -> list[str]:
    """Return the required packages that are missing and that this process cannot install."""
    if _can_install():
        return []
    return [name for name in missing_packages(packages) if name not in OPTIONAL]


def packages_to_request(packages: Mapping[str, str]) -> str:
    """Return a phrase for the packages that the user must install, or "" if there are none."""
    missing = unobtainable_packages(packages)
    return f"{', '.join(missing)} ({install_advice(missing)})" if missing else ""


def install_advice(names: list[str]) -> str:
    """Return a phrase with the way to install Debian packages on this system."""
    if APT_GET.exists():
        return f"run `sudo apt-get install {' '.join(names)}`"
    return f"install this system's equivalent of Debian's {', '.join(names)}"


def install_missing(packages: Mapping[str, str] = EVERYTHING) -> None:
    """Install the missing packages. Raises `Unavailable`, naming the command, if that fails."""
    if missing := packages_to_request(packages):
        raise Unavailable(f"This command needs {missing}.")
    install_if_permitted(packages)


def install_if_permitted(packages: Mapping[str, str]) -> None:
    """Install the missing packages as root with apt-get. Do nothing on another machine."""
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


def _is_present(marker: str) -> bool:
    if marker.startswith("/"):
        return Path(marker).exists()
    return bool(shutil.which(marker) or shutil.which(marker, path=SYSTEM_PATH))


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
