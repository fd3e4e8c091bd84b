"""Tests of how `faunadb backup archive` exits when it cannot start."""

import json
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from faunadb.server.process.exit_codes import IO_ERROR


@pytest.mark.slow
def test_occupied_port_exits_with_io_error(tmp_path: Path) -> None:
    """The error is logged as one line of JSON, without an exception group's traceback."""
    occupied = socket.create_server(("127.0.0.1", 0))
    arguments = [
        *("backup", "archive", "--members", "127.0.0.1:1", "--cluster-id", "ab" * 16),
        *("--tls-dir", str(tmp_path), "--store", f"file://{tmp_path}/store"),
        *("--listen", f"127.0.0.1:{occupied.getsockname()[1]}"),
    ]

    process = subprocess.run(
        [sys.executable, "-P", "-m", "faunadb", *arguments],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )

    occupied.close()
    last = json.loads(process.stderr.rstrip().rpartition("\n")[2])
    assert (IO_ERROR, "io") == (process.returncode, last["reason"])
    assert "Traceback" not in process.stderr
