"""The operating system's clock and randomness, which implement `ports`."""

import os
import random
import resource
import time

from faunadb import syscalls

PAGE_FAULT_S = 0.002  # The kernel reports only their number, so each counts as a slow read.
# The page faults of other threads, such as those of a backup, do not delay this one.
_THREAD = getattr(resource, "RUSAGE_THREAD", resource.RUSAGE_SELF)


class SystemClock:
    """Implements `ports.Clock`."""

    monotonic_s = staticmethod(time.monotonic)
    cpu_s = staticmethod(time.thread_time)
    uptime_us = staticmethod(syscalls.uptime_us)

    def disk_wait_s(self) -> float:
        return PAGE_FAULT_S * resource.getrusage(_THREAD).ru_majflt

    def wall_us(self) -> int:
        return time.time_ns() // 1000


class SystemRandom:
    """Implements `ports.Random`. `bytes` is cryptographically secure."""

    def __init__(self) -> None:
        self._random = random.SystemRandom().random

    def random(self) -> float:
        return self._random()

    def bytes(self, count: int) -> bytes:
        return os.urandom(count)
