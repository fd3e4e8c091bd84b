"""The checks that decide which test stages and tests can run on this machine.

Each function returns a phrase for what is missing, such as "root", or "" if nothing is. The checks
change nothing on the machine.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import functools
import os
import platform
import shutil

from devcluster import access, requirements, sizes
from devcluster.debian import install_advice, packages_to_request
from devcluster.failures import Unavailable
from devcluster.select_provider import provider
from devcluster.tool_versions import BROWSER_PACKAGES, COMPILER_PACKAGES, TEST_PACKAGES


def missing_root() -> str:
    """Check that tests can create namespaces, mounts and cgroups."""
    if os.geteuid() != 0:
        return "root"
    return "" if access.can_create_containers() else "a privileged container"


def missing_linux() -> str:
    """Check for /proc, and for the loopback addresses that give each member process its own."""
    return "" if platform.system() == "Linux" else "Linux"


def missing_git() -> str:
    """Check for the program with which the lint tests list the files."""
    return "" if shutil.which("git") else f"git ({install_advice(['git'])})"


def missing_compiler() -> str:
    """Check that tests can compile a C library and preload it into a process."""
    return missing_linux() or packages_to_request(COMPILER_PACKAGES)


def missing_programs() -> str:
    """Check that the system programs of the process tests exist or can be installed."""
    return missing_linux() or packages_to_request(TEST_PACKAGES)


def missing_browser() -> str:
    """Check that a browser exists or can be installed."""
    return "" if installed_browser() else packages_to_request(BROWSER_PACKAGES)


def missing_nginx() -> str:
    """Check that nginx exists or can be downloaded."""
    return "" if shutil.which("nginx") or shutil.which("apt-get") else "nginx"


def installed_browser() -> str | None:
    """Return the path of Chromium or Chrome, or None if neither is on the PATH."""
    return shutil.which("chromium") or shutil.which("google-chrome")


@functools.cache  # The answer must not change because an earlier stage has used disk space.
def missing_cluster(size: sizes.Size = sizes.GATE) -> str:
    """Check that a Kubernetes cluster can be started or has been named."""
    try:
        chosen = provider()
    except Unavailable:
        return ""  # The stage runs and fails, because an invalid setting is an error.
    return " and ".join(requirements.missing_requirements(chosen, size))
