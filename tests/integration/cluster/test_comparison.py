"""A run of every part of `bench.compare` at a tiny size, against real servers."""

import subprocess
import sys
from pathlib import Path

import pytest

from support.process.cluster import DIE_WITH_PARENT, ROOT

pytestmark = [pytest.mark.process, pytest.mark.extended]
TINY = ("--seconds=0.2", "--documents=200", "--large-documents=6400", "--catch-up-mib=8")


def run(module: str, *arguments: str) -> str:
    command = [*DIE_WITH_PARENT, sys.executable, "-m", module, *arguments]
    completed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert 0 == completed.returncode, completed.stdout[-3000:] + completed.stderr[-3000:]
    return completed.stdout


def test_every_section_of_the_page_is_measured(tmp_path: Path) -> None:
    results, page = tmp_path / "results.json", tmp_path / "page.md"

    output = run("bench.compare", *TINY, "--rounds=1", f"--output={results}")
    profile = run("bench.compare.layers", "create:8:http2", *TINY, "--seconds=2")
    run("bench.tables", f"--results={results}", f"--preview={page}")

    assert "not been measured" not in page.read_text()
    assert "Throughput against etcd" in output
    assert "The results cannot be published" in output
    assert "event loop" in profile
    assert str(ROOT) not in results.read_text()
