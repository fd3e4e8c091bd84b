"""The installation of the Python client's wheel into an empty virtual environment."""

import subprocess
import sys
import venv
from pathlib import Path

from support.process.cluster import ROOT

INSTALL_S_MAX = 600.0


def install_driver(folder: Path) -> list[str]:
    """Build and install the client in `folder`, and return the command of its driver.

    The command takes one more argument, `sync` or `asyncio`. The client gets the newest httpx, as
    it does for its users. The other tests have the older one that the official driver requires.
    """
    _run("hatchling", "build", "--target", "wheel", "--directory", folder)
    (wheel,) = folder.glob("*.whl")
    venv.create(folder / "venv", symlinks=True)
    python = folder / "venv/bin/python"
    _run(
        *("pip", "--python", python, "install", "--quiet", "--disable-pip-version-check"),
        *("--no-compile", "--ignore-installed", wheel),
    )
    # -I keeps the checkout off the module search path.
    return [str(python), "-I", "-W", "error", str(Path(__file__).with_name("python_driver.py"))]


def _run(module: str, *arguments: str | Path) -> None:
    completed = subprocess.run(
        [sys.executable, "-m", module, *arguments],
        cwd=ROOT / "clients/python",
        capture_output=True,
        text=True,
        timeout=INSTALL_S_MAX,
        check=False,
    )
    assert 0 == completed.returncode, completed.stdout + completed.stderr
