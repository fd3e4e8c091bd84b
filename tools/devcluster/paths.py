"""The locations of the tool cache and of the files of running clusters.

The environment is read at each call, so that a test can override a location.

Note: these locations must outlive the session, or `make down` could not find a cluster that an
interrupted run left behind.
"""

import os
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
