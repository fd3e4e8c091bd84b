"""Calibration of the machine's current disk and CPU speed, so that runs can be compared.

Benchmarks store these measurements in their result files under keys that start with `yardstick`.
"""

import os
import statistics
import tempfile
import time
from pathlib import Path
from typing import Any

SYNCS_COUNT = 200
LOOP_COUNT = 3_000_000
WRITTEN_MIB = 512


def measure(folder: Path) -> dict[str, Any]:
    """Measure a 4 KiB fdatasync in `folder`, a Python loop iteration, and the load average."""
    return {
        "fdatasync_us": round(statistics.median(fdatasync_times_us(folder))),
        "loop_ns": round(loop_ns(), 1),
        "processors": os.cpu_count(),
        "load_average_1_min": round(os.getloadavg()[0], 2),
    }


def fdatasync_times_us(folder: Path) -> list[float]:
    """Time 4 KiB overwrites of allocated blocks, each followed by an fdatasync."""
    times, block = [], bytes(4096)
    with tempfile.NamedTemporaryFile(dir=folder) as file:
        descriptor = file.fileno()
        os.pwrite(descriptor, bytes(4096 * SYNCS_COUNT), 0)
        os.fsync(descriptor)
        for number in range(SYNCS_COUNT):
            start_s = time.perf_counter()
            os.pwrite(descriptor, block, number * 4096)
            os.fdatasync(descriptor)
            times.append((time.perf_counter() - start_s) * 1e6)
    return times


def written_bytes_per_s(folder: Path) -> float:
    """Measure the throughput of writing one large new file sequentially and syncing it."""
    block = os.urandom(1024 * 1024)
    with tempfile.NamedTemporaryFile(dir=folder) as file:
        start_s = time.perf_counter()
        written = sum(os.write(file.fileno(), block) for _ in range(WRITTEN_MIB))
        os.fdatasync(file.fileno())
        return written / (time.perf_counter() - start_s)


def loop_ns() -> float:
    """Return the time of one iteration of an empty Python loop, as the best of five runs."""
    best = float("inf")
    for _ in range(5):
        start_s = time.perf_counter()
        for _ in range(LOOP_COUNT):
            pass
        best = min(best, time.perf_counter() - start_s)
    return best * 1e9 / LOOP_COUNT
