"""The operating system's clock and randomness, as implementations of `ports`."""

import os
import random
import time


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
