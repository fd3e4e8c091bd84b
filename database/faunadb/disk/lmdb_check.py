"""The subprocess that checks the integrity of an LMDB copy.

Usage: `python -m faunadb.disk.lmdb_check PATH PARENT_PID`. It reports its progress on standard
error, with one percentage in each line. On success it prints the number of verified keys. On
corruption it prints a message to standard error and exits with 1. If a corrupt page crashes the
process, the parent sees the signal in the exit status.

Note: the process must not outlive its parent, so it sets a parent-death signal. Its priority is
low but not the lowest, because a starting member waits for it on a busy node.
"""

import ctypes
import os
import signal
import sys
from pathlib import Path

from faunadb.disk.lmdb_engine import check_integrity
from faunadb.errors import Corrupt

_PR_SET_PDEATHSIG = 1
_NICENESS = 5


def _report(percent: int) -> None:
    sys.stderr.write(f"{percent}\n")


def main(arguments: list[str]) -> int:
    """Run the check, print its result and return the exit code."""
    path, parent = Path(arguments[0]), int(arguments[1])
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    os.nice(_NICENESS)
    if os.getppid() != parent:
        return 1
    try:
        sys.stdout.write(f"{check_integrity(path, _report)}\n")
    except (Corrupt, OSError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
