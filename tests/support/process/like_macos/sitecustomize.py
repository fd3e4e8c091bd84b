"""The removal of the system calls that macOS lacks, in each process with this folder on its path.

It does not imitate 16 KiB pages or APFS.
"""

import builtins
import ctypes
import errno
import fcntl
import io
import os
import resource
import time
from collections.abc import Callable
from typing import Any

ABSENT = {
    os: ("fdatasync", "posix_f", "POSIX_FADV", "RWF_", "sched_get", "sched_set", "pidfd"),
    time: ("CLOCK_BOOTTIME",),
    fcntl: ("F_SETLEASE", "F_SETSIG"),
}
LINUX_FUNCTIONS = ("prctl", "sync_file_range", "fallocate", "renameat2", "mallopt", "malloc_trim")


def refuse(owner: object, name: str, applies: Callable[..., bool], error: type[Exception]) -> None:
    original = getattr(owner, name)

    def call(*arguments: Any, **options: Any) -> Any:
        if applies(*arguments):
            raise error(errno.EINVAL, f"{name}{arguments} is not available")
        return original(*arguments, **options)

    setattr(owner, name, call)


for module, prefixes in ABSENT.items():
    for attribute in dir(module):
        if attribute.startswith(prefixes) or attribute == "O_DIRECT":
            delattr(module, attribute)
vars(os)["process_cpu_count"] = os.cpu_count
refuse(ctypes.CDLL, "__getitem__", lambda _, name: name in LINUX_FUNCTIONS, AttributeError)
refuse(time, "clock_gettime", lambda clock: clock < 0, OSError)
refuse(resource, "setrlimit", lambda kind, _: kind == resource.RLIMIT_DATA, ValueError)
for module in (io, builtins):
    refuse(module, "open", lambda path, *_: str(path).startswith(("/proc/", "/sys/")), OSError)
