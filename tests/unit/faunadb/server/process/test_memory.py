"""Tests of the limits derived from the container's memory limit, and of the malloc settings."""

import subprocess
import sys
from pathlib import Path

import pytest

from faunadb.server.process.cgroups import Cgroups
from faunadb.server.process.memory import (
    MIB,
    WORKERS_COUNT_MAX,
    encrypted_connections_max,
    worker_limits,
)
from faunadb.store.keyspace.ids import SHARES

PAGE_FAULT_SCRIPT = """
import resource
from faunadb.server.process.memory import MIB, configure_malloc
configure_malloc()
before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
for _ in range(100):
    [b"x" * MIB for _ in range(4)]
print((resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before) * resource.getpagesize())
"""


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("memory.max", f"{512 * MIB}\n", 128),
        ("memory.max", f"{256 * MIB}\n", 96),
        ("memory.max", f"{64 * 1024 * MIB}\n", 768),
        ("memory.max", "max\n", 768),
        ("memory/memory.limit_in_bytes", f"{1024 * MIB}\n", 256),
        ("memory/memory.limit_in_bytes", "9223372036854771712\n", 768),
        ("another", "7\n", 768),
    ],
)
def test_worker_gets_a_quarter_of_the_memory_limit(
    tmp_path: Path, name: str, text: str, expected: int
) -> None:
    """The result is between 96 and 768 MiB. It is 768 MiB if no limit can be read."""
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text(text)

    assert expected * MIB == worker_limits(2, Cgroups(tmp_path)).bytes_max


V1_PERIOD = {"cpu/cpu.cfs_period_us": "100000"}


@pytest.mark.parametrize(
    ("cpus", "files", "expected"),
    [
        (1, {}, (2, 768)),
        (4, {}, (4, 768)),
        (64, {}, (8, 768)),
        (64, {"cpu.max": "max 100000"}, (8, 768)),
        (64, {"cpu.max": "25000 100000"}, (2, 768)),
        (64, {"cpu.max": "250000 100000"}, (3, 768)),
        (2, {"cpu.max": "400000 100000"}, (2, 768)),
        (64, {"pod/cpu.max": "200000 100000", "pod/db/cpu.max": "max 100000"}, (2, 768)),
        (64, {"other/cpu.max": "100000 100000"}, (8, 768)),
        (64, {"cpu/cpu.cfs_quota_us": "-1", **V1_PERIOD}, (8, 768)),
        (64, {"cpu/cpu.cfs_quota_us": "300000", **V1_PERIOD}, (3, 768)),
        (64, {"cpu/v1/cpu.cfs_quota_us": "5000", "cpu/v1/cpu.cfs_period_us": "5000"}, (2, 768)),
        (64, {"memory.max": 256 * MIB}, (1, 96)),
        (64, {"memory.max": 512 * MIB}, (2, 128)),
        (64, {"pod/db/memory.max": 2048 * MIB}, (4, 256)),
        (64, {"memory/v1/memory.limit_in_bytes": 1024 * MIB}, (2, 256)),
        (1, {"memory.max": 1024 * MIB}, (2, 256)),
    ],
)
def test_worker_count_follows_the_cpu_limit_and_fits_the_memory_limit(
    tmp_path: Path, cpus: int, files: dict[str, object], expected: tuple[int, int]
) -> None:
    membership = "4:memory:/v1\n2:cpu,cpuacct:/v1\n0::/pod/db"
    for name, content in {**files, "membership": membership}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{content}\n")

    limits = worker_limits(cpus, Cgroups(tmp_path, tmp_path / "membership"))

    assert expected == (limits.processes, limits.bytes_max // MIB)


def test_every_worker_has_its_own_share_of_document_ids() -> None:
    assert WORKERS_COUNT_MAX < SHARES


@pytest.mark.parametrize(("mib", "expected"), [(512, 256), (64, 64), (64 * 1024, 4096)])
def test_tls_connection_limit_scales_with_the_memory_limit(
    tmp_path: Path, mib: int, expected: int
) -> None:
    """Their buffers together stay within a quarter of the limit."""
    (tmp_path / "memory.max").write_text(f"{mib * MIB}\n")

    assert expected == encrypted_connections_max(Cgroups(tmp_path))


def test_large_buffers_are_reused() -> None:
    """Allocating and freeing 400 MiB in 1 MiB blocks faults in only a few MiB."""
    faulted_bytes = int(subprocess.check_output([sys.executable, "-c", PAGE_FAULT_SCRIPT]))

    assert faulted_bytes < 20 * MIB
