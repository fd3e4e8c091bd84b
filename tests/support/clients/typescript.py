"""The TypeScript client's npm package, installed into an empty folder as an application would.

Node.js comes from the PATH, and the compiler and React come from the web console.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from support.process.cluster import DIE_WITH_PARENT, ROOT

NODE = "node"
NPM = ("npm", "--engine-strict")  # It names the required version if Node.js is too old.
LIBRARIES = ROOT / "console/node_modules"
COMMAND_S_MAX = 600.0  # The first build may have to fetch the console's libraries.


def run(folder: Path, *command: str, environment: Mapping[str, str] | None = None) -> str:
    """Run a command with tsc, esbuild and faunadb on PATH, and return its output."""
    programs = (LIBRARIES / ".bin", Path(sys.executable).parent)
    path = os.pathsep.join([*map(str, programs), os.environ["PATH"]])
    completed = subprocess.run(
        [*DIE_WITH_PARENT, *command],
        cwd=folder,
        env={**os.environ, "PATH": path, **(environment or {})},
        capture_output=True,
        text=True,
        timeout=COMMAND_S_MAX,
        check=False,
    )
    assert completed.returncode == 0, completed.stdout[-8000:] + completed.stderr[-8000:]
    return completed.stdout


def install_package(folder: Path) -> None:
    """Build and pack the client, and install it into `folder` without a registry."""
    folder.mkdir(parents=True, exist_ok=True)
    run(folder, sys.executable, str(ROOT / "console/hatch_build.py"), "pack", "dist")
    (archive,) = folder.glob("dist/*.tgz")
    (folder / "package.json").write_text('{"private": true, "type": "module"}\n')
    options = ("--offline", "--no-audit", "--no-fund", "--no-update-notifier")
    run(folder, *NPM, "install", *options, str(archive))


def link_react(folder: Path) -> None:
    """Add React and its types to a folder in which the client is installed."""
    for name in ("react", "react-dom", "@types"):
        (folder / "node_modules" / name).symlink_to(LIBRARIES / name)


def install_driver(folder: Path) -> list[str]:
    """Install the client and its driver for the shared cases, and return the driver's command."""
    install_package(folder)
    return [NODE, shutil.copy(Path(__file__).with_name("driver.mjs"), str(folder))]
