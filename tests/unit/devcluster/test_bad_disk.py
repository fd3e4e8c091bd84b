"""Tests of the disk fault library, preloaded into a small program."""

import errno
import os
import subprocess
import sys
from pathlib import Path

import pytest

from kind_test_helpers.bad_disk import BadDisk, Call, compile_shim, failing, slow
from support.process.markers import needs_compiler

pytestmark = needs_compiler

pytestmark = pytest.mark.alone  # It compares the durations of system calls.

SLOW_S = 0.3
PROGRAM = """
import os, pathlib, sys, time
folder = pathlib.Path(sys.argv[1])
for name in ("wal", "state"):
    (folder / name).mkdir(exist_ok=True)
    file = os.open(folder / name / "file", os.O_RDWR | os.O_CREAT)
    for call, act in {
        "write": lambda: os.pwrite(file, b"-", 0),
        "sync": lambda: os.fdatasync(file),
        "read": lambda: os.pread(file, 1, 0),
    }.items():
        began, code = time.monotonic(), 0
        try:
            act()
        except OSError as error:
            code = error.errno
        print(name, call, code, time.monotonic() - began)
"""
WELL = {(name, call): 0 for name in ("wal", "state") for call in ("write", "sync", "read")}


@pytest.fixture(scope="module")
def shim(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The library, compiled here."""
    return compile_shim(tmp_path_factory.mktemp("shim"))


@pytest.fixture
def disk(shim: Path, tmp_path: Path) -> BadDisk:
    """A disk that has no fault until the test applies a rule."""
    return BadDisk(shim, tmp_path / "order")


def measured(disk: BadDisk, folder: Path) -> dict[tuple[str, str], tuple[int, float]]:
    """Let a program write, sync and read two files; return errno and seconds of each call."""
    command = [sys.executable, "-c", PROGRAM, str(folder)]
    environment = {**os.environ, **disk.environment}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    lines = [line.split() for line in done.stdout.splitlines()]
    return {(name, call): (int(code), float(took)) for name, call, code, took in lines}


def codes(disk: BadDisk, folder: Path) -> dict[tuple[str, str], int]:
    return {which: code for which, (code, _) in measured(disk, folder).items()}


@pytest.mark.slow
@pytest.mark.parametrize("call", ["write", "sync", "read"])
def test_only_matching_calls_fail_and_only_while_the_rule_applies(
    disk: BadDisk, tmp_path: Path, call: Call
) -> None:
    with disk.obeys(failing(call, "/wal/")):
        hurt = codes(disk, tmp_path)

    assert {**WELL, ("wal", call): errno.EIO} == hurt
    assert codes(disk, tmp_path) == WELL


def test_rule_can_specify_any_errno(disk: BadDisk, tmp_path: Path) -> None:
    with disk.obeys(failing("write", "/state/", errno.ENOSPC)):
        assert {**WELL, ("state", "write"): errno.ENOSPC} == codes(disk, tmp_path)


@pytest.mark.slow
def test_slow_rule_delays_a_sync_that_still_succeeds(disk: BadDisk, tmp_path: Path) -> None:
    with disk.obeys(slow(SLOW_S, "/wal/")):
        found = measured(disk, tmp_path)

    assert WELL == {which: code for which, (code, _) in found.items()}
    assert found["wal", "sync"][1] >= SLOW_S
