"""The operating system's clock and randomness, which implement `ports`, and process lifetime."""

import ctypes
import os
import random
import signal
import sys
import time

_PR_SET_PDEATHSIG = 1


def die_with_parent(parent: int) -> None:
    """Have the kernel kill this process when process `parent` exits. Exit if it already has."""
    ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        sys.exit()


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
