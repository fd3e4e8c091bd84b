"""Inter-process locks for the entries of the tool cache.

Each lock is an `flock` on a file under `locks/`. The kernel releases it when its holder exits, so a
lock is never stale.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager

from devcluster.paths import cache
from devcluster.progress import stage


@contextmanager
def held(name: str, *, shared: bool = False) -> Iterator[None]:
    """Hold the lock of one cache entry, and show progress while another process has it."""
    locks = cache() / "locks"
    locks.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(locks / name, os.O_CREAT | os.O_RDWR, 0o644)
    kind = fcntl.LOCK_SH if shared else fcntl.LOCK_EX
    try:
        try:
            fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
        except BlockingIOError:
            with stage(f"waiting for another process to release {name}"):
                fcntl.flock(descriptor, kind)
        yield
    finally:
        os.close(descriptor)
