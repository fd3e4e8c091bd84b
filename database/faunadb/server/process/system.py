"""The operating system's clock and randomness, which implement `ports`, and CPU time."""

import os
import random
import time


def cpu_time_s(pid: int) -> float:
    """Return the CPU time of all threads of a process. Raises `OSError` if it does not exist."""
    return time.clock_gettime(~pid << 3 | 2)  # the result of clock_getcpuclockid(3)


class SystemClock:
    """Implements `ports.Clock`."""

    monotonic_s = staticmethod(time.monotonic)

    def uptime_us(self) -> int:
        return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1000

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
