"""Tests of the limits derived from the container's memory limit, and of the malloc settings."""

import subprocess
import sys
from pathlib import Path

import pytest

from faunadb.server.memory import MIB, encrypted_connections_max, worker_bytes_max

PAGE_FAULT_SCRIPT = """
import resource
from faunadb.server.memory import MIB, configure_malloc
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

    assert expected * MIB == worker_bytes_max(tmp_path)


@pytest.mark.parametrize(("mib", "expected"), [(512, 256), (64, 64), (64 * 1024, 4096)])
def test_tls_connection_limit_scales_with_the_memory_limit(
    tmp_path: Path, mib: int, expected: int
) -> None:
    """Their buffers together stay within a quarter of the limit."""
    (tmp_path / "memory.max").write_text(f"{mib * MIB}\n")

    assert expected == encrypted_connections_max(tmp_path)


def test_large_buffers_are_reused() -> None:
    """Allocating and freeing 400 MiB in 1 MiB blocks faults in only a few MiB."""
    faulted_bytes = int(subprocess.check_output([sys.executable, "-c", PAGE_FAULT_SCRIPT]))

    assert faulted_bytes < 20 * MIB
