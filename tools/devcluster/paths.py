"""The locations of the tool cache and of the files of running clusters.

The environment is read at each call, so that a test can override a location.

Note: these locations must outlive the session, or `make down` could not find a cluster that an
interrupted run left behind.
"""

import os
import tempfile
from pathlib import Path

PACKAGE = Path(__file__).parent
REPOSITORY = PACKAGE.parent.parent
LOCAL_CLUSTERS = Path("/var/lib/fauna-local")


def cache() -> Path:
    """Return the folder of cached tools and images. `make down` keeps it."""
    return Path(os.environ.get("FAUNA_TOOLS") or Path.home() / ".cache" / "fauna-tools")


def run_folder() -> Path:
    """Return the folder with the kubeconfig, ledger and logs of each running cluster."""
    return Path(os.environ.get("FAUNA_RUN") or REPOSITORY / ".run")


def cluster_folder() -> Path:
    """Return the folder of the cluster of `make run`."""
    return run_folder() / "run"


def is_on_overlay(folder: Path, mounts: Path = Path("/proc/mounts")) -> bool:
    """Return whether a folder is on an overlay file system, which cannot hold another one."""
    kinds = {line.split()[1]: line.split()[2] for line in mounts.read_text().splitlines()}
    nearest = max(filter(folder.resolve().is_relative_to, kinds), key=len, default="")
    return kinds.get(nearest) == "overlay"


def read_or_empty(path: Path) -> str:
    """Return the text of a file, or "" if this system lacks it or denies access."""
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""


def write_private(path: Path, text: str) -> None:
    """Replace a file atomically with one that only its owner can read.

    Another thread or process that reads the file meanwhile sees the old or the new text.
    """
    with tempfile.NamedTemporaryFile("w", dir=path.parent, delete=False) as file:
        file.write(text)
    Path(file.name).replace(path)
