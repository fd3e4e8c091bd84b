"""The DIVERGED file, which records that a member's state differs from that of a majority.

Such a member may hold the only copy of some writes, and its log may hold another history. It is
therefore neither repaired nor started again. Only `--recover-single` removes the marker. See safety
rule 18 in `docs/internals/safety.md`.
"""

from contextlib import suppress

from faunadb.errors import Corrupt
from faunadb.ports import Files

DIVERGED = "DIVERGED"
ADVICE = (
    "The data directory is kept, because it may hold writes that the other members lack. Replace"
    " this member, and do not delete the directory before you have examined it"
)


def record_divergence(files: Files) -> None:
    """Create the marker, which is empty and so needs no free space.

    Errors are ignored, because the process is about to exit and the next one compares again.
    """
    with suppress(OSError):
        files.open(DIVERGED, create=True).close()
        files.fsync_directory("")


def check_not_diverged(files: Files) -> None:
    """Raise `Corrupt` if an earlier process has found that this member has diverged."""
    if DIVERGED in files.list(""):
        raise Corrupt("diverged", f"the state differs from that of a majority. {ADVICE}")


def clear_divergence(files: Files) -> None:
    """Remove the marker, because this state is about to begin a new incarnation."""
    if DIVERGED in files.list(""):
        files.remove(DIVERGED)
        files.fsync_directory("")
