"""The operating system's clock and randomness, which implement `ports`."""

import os
import random
import time

from faunadb import syscalls
from faunadb.disk.lmdb_pages import major_faults

PAGE_FAULT_S = 0.01  # The kernel reports only their number, so each counts as a slow read.


class SystemClock:
    """Implements `ports.Clock`."""

    monotonic_s = staticmethod(time.monotonic)
    uptime_us = staticmethod(syscalls.uptime_us)

    def working_s(self) -> float:
        return time.thread_time() + PAGE_FAULT_S * major_faults()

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
