"""A worker gets a part of what its container has."""

import subprocess
import sys
from pathlib import Path

import pytest

from faunadb.server.memory import MIB, encrypted_connections_max, worker_bytes_max

FAULTS = """
import resource
from faunadb.server.memory import MIB, reuse_buffers
reuse_buffers()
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
def test_a_quarter_of_the_container(tmp_path: Path, name: str, text: str, expected: int) -> None:
    """In MiB; without a limit, or with none that can be read, it is 768."""
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text(text)

    assert expected * MIB == worker_bytes_max(tmp_path)


@pytest.mark.parametrize(("mib", "expected"), [(512, 256), (64, 64), (64 * 1024, 4096)])
def test_connections_that_keep_buffers(tmp_path: Path, mib: int, expected: int) -> None:
    """All of them together stay within a quarter of the container."""
    (tmp_path / "memory.max").write_text(f"{mib * MIB}\n")

    assert expected == encrypted_connections_max(tmp_path)


def test_large_buffers_are_used_again() -> None:
    """400 MiB that come and go in pieces take a few from the system, once."""
    faulted_bytes = int(subprocess.check_output([sys.executable, "-c", FAULTS]))

    assert faulted_bytes < 20 * MIB
