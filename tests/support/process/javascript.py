"""Runs scripts with the official JavaScript driver. The driver is in the tool cache."""

import os
import subprocess
from pathlib import Path

from devcluster.builders import BUILDERS
from devcluster.commands import run
from devcluster.tool_versions import Recipe
from devcluster.tools import ensure
from support.process.cluster import SECRET

INSTALL = ("install", "--no-package-lock", "--save-exact", "--no-audit", "--no-fund")
INSTALL_S_MAX = 600.0


def npm_package(name: str, package: str, version: str) -> Recipe:
    """Return the recipe of an npm package, which the tool cache keeps under `name`."""
    command = (*INSTALL, f"{package}@{version}")
    return Recipe(name, version, command, result="node_modules")


DRIVER = npm_package("fauna-js", "fauna", "2.5.0")


def install_with_npm(recipe: Recipe, folder: Path) -> None:
    """Install a recipe's npm package into `folder`. npm uses the system's CA certificates."""
    (folder / "package.json").write_text('{"private": true}\n')
    environment = {**os.environ, "NODE_USE_SYSTEM_CA": "1"}
    run(
        "npm",
        *recipe.ingredients,
        folder=folder,
        environment=environment,
        seconds_max=INSTALL_S_MAX,
    )


def run_script(
    script: Path, *args: str, timeout_s: float, ca_file: str | None = None, package: Recipe = DRIVER
) -> subprocess.CompletedProcess[str]:
    """Run a script that may require `package`. It also trusts the CAs in `ca_file`."""
    trust = {"NODE_EXTRA_CA_CERTS": ca_file} if ca_file else {}
    modules = ensure(package, {**BUILDERS, package: install_with_npm})
    return subprocess.run(
        ["node", str(script), *args],
        capture_output=True,
        text=True,
        timeout=timeout_s,
        check=False,
        env={**os.environ, **trust, "NODE_PATH": str(modules), "FAUNA_SECRET": SECRET},
    )
