"""Injection of disk latency and I/O errors into one program, without device-mapper.

`bad_disk.c` is compiled into a library and preloaded into the program. The library applies the rule
in a control file for as long as that file exists. `slow` and `failing` build such rules. On
Kubernetes, `Faults.shimmed` preloads the library into a pod and `Faults.bad_disk` writes the
control file into its volume.

Note: data that was written but not synced before a rule took effect stays in the page cache.
"""

import contextlib
import errno
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from devcluster.commands import run

Call = Literal["sync", "write", "read"]
SOURCE = Path(__file__).with_name("bad_disk.c")


def slow(seconds: float, part: str = "/") -> str:
    """Return a rule that delays each sync of a file whose path contains `part`.

    >>> slow(0.5, "/wal/")
    'sync-slow 500 /wal/'
    """
    return f"sync-slow {round(seconds * 1000)} {part}"


def failing(call: Call, part: str = "/", code: int = errno.EIO, nth: int = 1) -> str:
    """Return a rule that fails calls on files whose path contains `part`, from the `nth` call on.

    >>> failing("sync")
    'sync-fails 5 / 1'
    """
    return f"{call}-fails {code} {part} {nth}"


def compile_shim(folder: Path) -> Path:
    """Compile the library into a folder."""
    library = folder / "bad_disk.so"
    flags = ("-shared", "-fPIC", "-O2", "-Wall", "-Wextra", "-Werror", "-pthread")
    run("gcc", *flags, "-o", library, SOURCE, "-ldl")
    return library


@dataclass(frozen=True, slots=True)
class BadDisk:
    """The compiled library and its control file, for a program on this machine."""

    library: Path
    order: Path

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that preload the library."""
        return {"LD_PRELOAD": str(self.library), "BAD_DISK": str(self.order)}

    @contextlib.contextmanager
    def obeys(self, order: str) -> Iterator[None]:
        """Apply a rule for the duration of the block. The control file is replaced atomically."""
        fresh = self.order.with_suffix(".tmp")
        fresh.write_text(order)
        fresh.rename(self.order)
        try:
            yield
        finally:
            self.order.unlink()
