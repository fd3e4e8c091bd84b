"""Runs `lmdb_check` as a subprocess, and reads its progress and its result."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from faunadb.errors import Corrupt


def check_in_subprocess(path: Path, on_percent: Callable[[int], None] = lambda _: None) -> int:
    """Run `check_integrity` in a subprocess and return the number of keys. Raises `Corrupt`.

    A corrupt page can crash the reader, and a subprocess holds none of this process's locks.
    """
    last = ""
    with subprocess.Popen(  # noqa: S603 - our own interpreter and module
        [sys.executable, "-P", "-m", "faunadb.disk.lmdb_check", str(path), str(os.getpid())],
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
