"""The CRASHED file, which records that a process found damage or was killed by a fatal signal.

LMDB memory-maps its file, so a corrupt page raises a signal rather than an exception: SIGBUS beyond
a truncated end, SIGABRT from an assertion, or SIGSEGV. Without a record, the member would crash
again after every restart. `faulthandler` writes a traceback to CRASHED on these signals. If
recovery finds the file non-empty, it verifies the whole checkpoint. The durability of the log does
not depend on this file.

Note: SIGKILL and power loss leave CRASHED empty. This is intended, because they are no evidence of
corruption.
"""

import faulthandler
from contextlib import closing, suppress
from pathlib import Path

from faunadb.disk.marker_files import MARKER_BYTES_MAX, write_synced
from faunadb.ports import Files

CRASHED = "CRASHED"


def enable_crash_marker(root: Path) -> None:
    """Record fatal signals such as SIGBUS in the data directory `root`.

    The file stays open for the rest of the process's lifetime.
    """
    faulthandler.enable((root / CRASHED).open("ab"))


def record_damage(files: Files) -> None:
    """Make the marker non-empty, in a way that needs no free space.

    Errors are ignored, because this is called on a failing disk just before the process exits.
    """
    with suppress(OSError), closing(files.open(CRASHED, create=True)) as file:
        file.truncate(file.size() + 1)
        file.fdatasync()
        files.fsync_directory("")


def has_crashed(files: Files) -> bool:
    """Return whether an earlier process found damage or was killed by a fatal signal."""
    if CRASHED not in files.list(""):
        return False
    file = files.open(CRASHED)
    try:
        return file.size() > 0
    finally:
        file.close()


def has_found_damage(files: Files) -> bool:
    """Return whether `record_damage` was called. A traceback contains no zero byte."""
    if not has_crashed(files):
        return False
    with closing(files.open(CRASHED)) as file:
        return b"\0" in file.pread(min(file.size(), MARKER_BYTES_MAX), 0)


def clear_crash_marker(files: Files) -> None:
    """Empty the marker. Call this only after a checkpoint has recorded the suspicion."""
    write_synced(files, CRASHED, b"")
