"""How `faunadb archive` ends when it cannot begin."""

import json
import subprocess
import sys
from pathlib import Path

from faunadb.server.exit_codes import IO_ERROR


def test_a_store_that_cannot_be_read(tmp_path: Path) -> None:
    """One line of JSON and the exit code for it; the trace of a group helps nobody."""
    (tmp_path / "store").write_text("no folder")
    words = [
        *("archive", "--members", "127.0.0.1:1", "--cluster-id", "ab" * 16),
        *("--tls-dir", str(tmp_path), "--store", f"file://{tmp_path}/store"),
        *("--listen", "127.0.0.1:0"),
    ]

    done = subprocess.run(
        [sys.executable, "-P", "-m", "faunadb", *words],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )

    last = json.loads(done.stderr.rstrip().rpartition("\n")[2])
    assert (IO_ERROR, "store") == (done.returncode, last["reason"])
    assert "Traceback" not in done.stderr
