"""The checks for disk space that a command makes before it copies any data.

A scheduler can set two environment variables for the scratch directory. They are not options,
because the operator also starts the commands of the previous release, which would reject those.
"""

import errno
import os
import shutil
from pathlib import Path

RESERVED_VARIABLE = "FAUNADB_SCRATCH_RESERVED_BYTES"  # the scheduler can reserve more on request
LIMIT_VARIABLE = "FAUNADB_SCRATCH_LIMIT_BYTES"  # a limit that the file system does not show
# A state takes up to twice the size of its pairs, if each of them fills just over half a page.
PAGE_FACTOR = 2


class NotReserved(Exception):
    """The command must run again with a reservation of `needed_bytes`."""

    def __init__(self, needed_bytes: int, reserved_bytes: int) -> None:
        super().__init__(
            f"the command needs up to {needed_bytes} bytes of scratch space, but"
            f" only {reserved_bytes} are reserved; reserve more, and run it again"
        )
        self.needed_bytes = needed_bytes


def is_reserved(data_bytes: int) -> bool:
    """Return False if a scheduler has reserved less scratch space than `data_bytes`."""
    reserved_bytes = _bytes_in(RESERVED_VARIABLE)
    return reserved_bytes is None or data_bytes <= reserved_bytes


def require_reservation(data_bytes: int) -> None:
    """Raise `NotReserved` unless `is_reserved`."""
    if not is_reserved(data_bytes):
        raise NotReserved(PAGE_FACTOR * data_bytes, _bytes_in(RESERVED_VARIABLE) or 0)


def require_scratch_space(data_bytes: int, folder: Path) -> None:
    """Raise OSError if `data_bytes` do not fit into the scratch directory `folder`."""
    free_bytes = shutil.disk_usage(folder).free
    limit_bytes = _bytes_in(LIMIT_VARIABLE) or free_bytes
    require_space(data_bytes, min(free_bytes, limit_bytes), "the scratch directory (--scratch-dir)")


def require_space(data_bytes: int, free_bytes: int, place: str) -> None:
    """Raise OSError if `data_bytes` exceed the `free_bytes` of the directory called `place`."""
    if data_bytes > free_bytes:
        raise OSError(
            errno.ENOSPC,
            f"the data needs at least {data_bytes} bytes in {place}, but only {free_bytes} are"
            " free; give it a larger volume",
        )


def _bytes_in(variable: str) -> int | None:
    text = os.environ.get(variable, "")
    return int(text) if text.isdecimal() else None
