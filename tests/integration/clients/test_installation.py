"""The wheel, installed and used by an ordinary user on conda-forge's Python."""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from devcluster.run_uv import DEFAULTS, pip_settings, uv_variables
from support.process.cluster import ROOT
from support.process.dev_server import free_listen_address
from support.process.interpreters import INSTALL_S_MAX, LIKE_MACOS

pytestmark = [
    pytest.mark.process,
    pytest.mark.skipif(not shutil.which("micromamba"), reason="needs micromamba, for Python 3.15"),
]
NOBODY = 65534
USER = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.geteuid() == 0 else {}
COMMANDS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]


def run(home: Path, script: str, *, status: int = 0) -> str:
    """Run a shell script as the user, who cannot import the checkout, and return its output."""
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "FAUNA"))}
    environment |= {"HOME": str(home), "PATH": f"{home}/venv/bin:/usr/bin:/bin"}
    with subprocess.Popen(
        ["bash", "-ec", script],
        cwd=home,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        process_group=0,
        **USER,
    ) as shell:
        try:
            output, _ = shell.communicate(timeout=INSTALL_S_MAX)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
    assert status == shell.returncode, output
    assert "Traceback" not in output, output
    return output


@pytest.fixture(scope="module")
def home() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as name:  # Only its owner can enter pytest's folder.
        home = Path(name)
        os.chown(home, USER.get("user", -1), -1)
        channel = "--override-channels", "--channel=conda-forge"
        for command in (
            ("micromamba", "create", "-qy", *channel, "--prefix", home / "python", "python=3.15"),
            (sys.executable, "-m", "hatchling", "build", "--target=wheel", "--directory", home),
        ):
            subprocess.run(command, cwd=ROOT, check=True, timeout=INSTALL_S_MAX)
        shutil.copy(ROOT / "constraints.txt", home)
        shutil.copy(Path(__file__).with_name("first_hour.sh"), home)
        shutil.copytree(LIKE_MACOS, home / "like_macos")
        run(home, "python/bin/python -m venv venv")
        run(home, "pip install --quiet --no-compile -c constraints.txt ./*.whl")
        yield home


@pytest.mark.parametrize("system", ["linux", "like_macos"])
def test_workload_backup_compaction_and_restore(home: Path, system: str) -> None:
    address = free_listen_address().replace(":", " ")

    run(home, f"cd $(mktemp -dp .); PYTHONPATH=~/{system} bash ../first_hour.sh {address}")


def test_every_command_works_or_names_what_is_missing(home: Path) -> None:
    for name in COMMANDS.keys() - {"fauna-operator"}:
        run(home, f"{name} --help")

    assert "[operator]" in run(home, "fauna-operator --help", status=1)
    assert "absent" in run(home, "KUBECTL=absent kubectl-fauna status orders", status=1)


def test_isolated_tool_works_beside_another_package_named_faunadb(home: Path) -> None:
    page = (ROOT / "docs/how-to/install.md").read_text()
    [install] = re.findall(r"^uv tool install .*", page, re.MULTILINE)
    shutil.copy(Path(sys.executable).with_name("uv"), home / "venv/bin")
    run(home, "python/bin/python -m venv --without-pip application")
    [packages] = home.glob("application/lib/python3.15/site-packages")
    (packages / "faunadb.py").write_text("raise SystemExit('the driver was imported')")

    with pytest.MonkeyPatch.context() as patch:
        for name, value in (DEFAULTS | uv_variables(pip_settings())).items():
            patch.setenv(name, value)
        patch.setenv("UV_PYTHON_DOWNLOADS", "never")  # It finds an installed one on the PATH.
        run(home, f". application/bin/activate; PATH=$PATH:$HOME/python/bin; {install}")

    run(home, ". application/bin/activate; .local/bin/faunadb --version")
    run(home, ". application/bin/activate; .local/bin/kubectl-fauna --version")


def test_every_module_of_the_commands_can_be_imported(home: Path) -> None:
    """Most subcommands import their implementation only when they run."""
    code = """
import importlib, pkgutil, faunadb, fauna_plugin
for package in (faunadb, fauna_plugin):
    for module in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
"""
    run(home, f"PYTHONPATH=like_macos python -W error -c '{code}'")
