"""Other installations of Python than the one that runs the tests."""

import os
import re
import subprocess
import sys
from pathlib import Path

from devcluster.run_uv import DEFAULTS
from support.process.cluster import ROOT

LIKE_MACOS = Path(__file__).with_name("like_macos")  # to be put on PYTHONPATH
INSTALL_S_MAX = 600.0


def environment_of_image(source: Path, folder: Path) -> Path:
    """Install the Python and the packages of a tree's database image, and return its path."""
    dockerfile = (source / "Dockerfile").read_text()
    [version] = re.findall(r"^ARG BASE_IMAGE=\S+/python:(\d+\.\d+)", dockerfile, re.MULTILINE)
    uv, python = Path(sys.executable).with_name("uv"), folder / "bin/python"
    install = sys.executable, ROOT / "tools/devcluster/run_uv.py", "install", "--compile-bytecode"
    for command in (
        (uv, "venv", "--no-project", "--python", version, folder),
        (*install, "--python", python, "-r", source / "requirements/faunadb.txt"),
    ):
        environment = DEFAULTS | dict(os.environ)
        subprocess.run([*command, "--quiet"], env=environment, check=True, timeout=INSTALL_S_MAX)
    return python
