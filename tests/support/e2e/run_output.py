"""Checks of the output of `make run`, including the commands that it suggests."""

import subprocess
from pathlib import Path

from devcluster.__main__ import TRY_NEXT
from devcluster.paths import REPOSITORY

COMMAND_SECONDS_MAX = 200.0
COMMANDS = 6


def fake_checkout(folder: Path) -> Path:
    """Make `folder` usable in place of the checkout, and return its `.run` directory."""
    (folder / ".venv").symlink_to(REPOSITORY / ".venv")
    (folder / ".run").mkdir()
    return folder / ".run"


def assert_output_is_correct(output: str, folder: Path) -> None:
    """Check the query results and the resource listing, then run each suggested command."""
    assert "> Airport.all().count()\n3376\n" in output
    assert "'city': 'New York'" in output
    assert "s from apply to Ready" in output
    assert "faunacluster.fauna.dev/orders" in output
    assert 3 == sum(line.startswith("pod/orders-") for line in output.splitlines())
    commands = output.partition(f"{TRY_NEXT}\n")[2].strip().splitlines()[:COMMANDS]

    results = [run_shell(each, folder) for each in commands]

    assert [0] * COMMANDS == [result.returncode for result in results], results
    assert "3 209" == results[1].stdout.strip()


def run_shell(command: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """Run one shell command in `folder`."""
    return subprocess.run(
        ["sh", "-c", command],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=COMMAND_SECONDS_MAX,
        check=False,
    )
