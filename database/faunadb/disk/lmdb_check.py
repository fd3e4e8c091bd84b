"""Both sides of the subprocess that checks the integrity of an LMDB copy.

It is `python -m faunadb.disk.lmdb_engine PATH PARENT_PID`, and reports its progress on standard
error, with one percentage in each line. On success it prints the number of verified keys. On
corruption it prints a message to standard error and exits with 1. If a corrupt page crashes the
process, the parent sees the signal in the exit status.

Note: the process must not outlive its parent, so it sets a parent-death signal. Its priority is
low but not the lowest, because a starting member waits for it on a busy node.
"""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from faunadb.errors import Corrupt
from faunadb.orphans import die_with_parent

_NICENESS = 5


def check_in_subprocess(path: Path, on_percent: Callable[[int], None] = lambda _: None) -> int:
    """Run `check_integrity` in a subprocess and return the number of keys. Raises `Corrupt`.

    A corrupt page can crash the reader, and a subprocess holds none of this process's locks.
    """
    last = ""
    with subprocess.Popen(  # noqa: S603 - our own interpreter and module
        [sys.executable, "-P", "-m", "faunadb.disk.lmdb_engine", str(path), str(os.getpid())],
        env={"PYTHONPATH": os.pathsep.join(sys.path)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        errors="replace",
    ) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        try:
            for line in filter(None, map(str.strip, process.stderr)):
                if line.isdecimal():
                    on_percent(int(line))
                else:
                    last = line
            count = process.stdout.read()
        except BaseException:
            process.kill()
            raise
    if process.returncode != 0:
        raise Corrupt(
            "snapshot", f"integrity check of {path.name} exited with {process.returncode}: {last}"
        )
    return int(count)


def _report(percent: int) -> None:
    sys.stderr.write(f"{percent}\n")


def run_check(check: Callable[[Path, Callable[[int], None]], int], arguments: list[str]) -> int:
    """In the subprocess, run `check`, print its result and return the exit code."""
    path, parent = Path(arguments[0]), int(arguments[1])
    die_with_parent(parent)
    os.nice(_NICENESS)
    try:
        sys.stdout.write(f"{check(path, _report)}\n")
    except (Corrupt, OSError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    return 0
