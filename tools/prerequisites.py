"""The checks that decide which test stages and tests can run on this machine.

Each function returns a phrase for what is missing, such as "root", or "" if nothing is. The checks
change nothing on the machine.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import functools
import os
import platform
import shutil

from devcluster import requirements
from devcluster.debian import EVERYTHING, unobtainable_packages
from devcluster.failures import Unavailable
from devcluster.select_provider import CHOSEN, Provider, provider
from devcluster.tool_versions import BROWSER_PACKAGES, DEBIAN, TEST_PACKAGES


def missing_root() -> str:
    """Check that tests can create namespaces, mounts and cgroups."""
    if os.geteuid() != 0:
        return "root"
    return "" if requirements.can_create_containers() else "a privileged container"


def missing_programs() -> str:
    """Check that the system programs of the process tests exist or can be installed."""
    return _to_install(unobtainable_packages(TEST_PACKAGES))


def missing_browser() -> str:
    """Check that a browser exists or can be installed."""
    return "" if installed_browser() else _to_install(unobtainable_packages(BROWSER_PACKAGES))


def missing_nginx() -> str:
    """Check that nginx exists or can be downloaded."""
    return "" if shutil.which("nginx") or shutil.which("apt-get") else "nginx"


def installed_browser() -> str | None:
    """Return the path of Chromium or Chrome, or None if neither is on the PATH."""
    return shutil.which("chromium") or shutil.which("google-chrome")


@functools.cache  # The answer must not change because an earlier stage has used disk space.
def missing_cluster() -> str:
    """Check that a Kubernetes cluster can be started or has been named.

    The local provider is tried on a system other than Debian 12 only if the user has chosen it.
    """
    try:
        chosen = provider()
    except Unavailable:
        return ""  # The stage runs and fails, because an invalid setting is an error.
    if missing := " and ".join(requirements.missing_requirements(chosen)):
        return missing
    if chosen is not Provider.LOCAL:
        return missing_programs()
    if not _is_supported_debian() and not os.environ.get(CHOSEN):
        return f"Debian 12 or Docker ({requirements.ALTERNATIVES})"
    return _to_install(unobtainable_packages(EVERYTHING))


def _is_supported_debian() -> bool:
    try:
        return platform.freedesktop_os_release().get("VERSION_CODENAME") == DEBIAN
    except OSError:
        return False


def _to_install(packages: list[str]) -> str:
    return f"the Debian packages {', '.join(packages)} or their equivalents" if packages else ""
