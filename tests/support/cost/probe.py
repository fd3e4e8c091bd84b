"""The Python interface of the preloaded library, for the processes of a measurement."""

import contextlib
import ctypes
import mmap
import os
import struct
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

SHARED_FILE_VARIABLE = "FAUNA_COST_FILE"
_HEADER, _COUNTER = struct.Struct("qq"), struct.Struct("q184s")  # see shared.h
_LIBRARY = ctypes.PyDLL(None)


def join() -> None:
    """Run this process and its children in lockstep. All but the first process are measured."""
    path = Path(os.environ[SHARED_FILE_VARIABLE])
    is_first = not path.stat().st_size
    _LIBRARY.join(bytes(path))
    start = subprocess.Popen.__init__

    def start_in_lockstep(process: Any, *arguments: Any, **options: Any) -> None:
        start(process, *arguments, **options)
        _LIBRARY.add_process(process.pid)

    subprocess.Popen.__init__ = start_in_lockstep  # type: ignore[assignment,method-assign]
    if not is_first:
        measure_process()


def measure_process() -> None:
    """Include this process in the counts, from its next wait during `counting`."""

    def trace_thread(*_: object) -> None:
        _LIBRARY.trace_thread(None)

    _LIBRARY.measure_process()
    threading.settrace(trace_thread)


@contextlib.contextmanager
def counting() -> Iterator[Counter[str]]:
    """Count the work of the measured processes. The result is filled in when the block ends.

    A key is a kind of count and a detail, such as "system_calls write".
    """
    counts: Counter[str] = Counter()
    path = Path(os.environ[SHARED_FILE_VARIABLE])
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        before = _read_counters(memory)
        memory[0] = True
        yield counts
        memory[0] = False
        counts.update(_read_counters(memory) - before)


def _read_counters(memory: mmap.mmap) -> Counter[str]:
    _, size = _HEADER.unpack_from(memory)
    counts: Counter[str] = Counter()
    for count, name in _COUNTER.iter_unpack(
        memory[_HEADER.size : _HEADER.size + size * _COUNTER.size]
    ):
        if count:
            counts[name.rstrip(b"\0").decode()] += count
    return counts
