"""Other interpreters than the one that runs the tests."""

import subprocess
import sys
import sysconfig
from pathlib import Path

from support.process.cluster import ROOT

LIKE_MACOS = Path(__file__).with_name("like_macos")  # to be put on PYTHONPATH
INSTALL_S_MAX = 600.0


def installation_path(python: Path, name: str) -> Path:
    """Return one of the `sysconfig` paths of an interpreter."""
    code = f"import sysconfig; print(sysconfig.get_path({name!r}))"
    return Path(subprocess.check_output([python, "-c", code], text=True).strip())


def development_environment(base: Path, folder: Path) -> Path:
    """Install the locked packages and this checkout for `base`, and return the new interpreter."""
    subprocess.run([base, "-m", "venv", "--without-pip", folder], check=True)
    python = folder / "bin/python"
    install = sys.executable, ROOT / "tools/devcluster/run_uv.py", "install", "--quiet"
    locked = "--require-hashes", "-r", ROOT / "requirements/dev.txt"
    subprocess.run([*install, "--python", python, *locked], check=True, timeout=INSTALL_S_MAX)
    # Another editable installation would rebuild the console while other tests use it.
    for path in Path(sysconfig.get_path("purelib")).glob("*faunadb_kubernetes*"):
        (installation_path(python, "purelib") / path.name).symlink_to(path)
    return python
