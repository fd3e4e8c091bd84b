"""A run of every part of `bench.compare` at a tiny size, against real servers."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from support.process.cluster import DIE_WITH_PARENT, ROOT

pytestmark = [pytest.mark.process, pytest.mark.extended]
TINY = ("--seconds=0.2", "--documents=200", "--large-documents=6400", "--catch-up-mib=8")


def run(module: str, *arguments: str) -> None:
    command = [*DIE_WITH_PARENT, sys.executable, "-m", module, *arguments]
    completed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert 0 == completed.returncode, completed.stdout[-3000:] + completed.stderr[-3000:]


def test_every_section_and_target_of_the_page_is_measured(tmp_path: Path) -> None:
    results, page = tmp_path / "results.json", tmp_path / "page.md"

    run("bench.compare", *TINY, "--rounds=1", f"--output={results}")
    run("bench.compare.layers", "create:8:http2", *TINY, "--seconds=2", f"--output={results}")
    run("bench.compare.report", f"--results={results}", f"--page={page}")

    assert "not measured" not in page.read_text()
    assert "not been measured" not in page.read_text()
    assert json.loads(results.read_text())["profiles"]["create:8:http2"]["layers"]
    assert str(ROOT) not in results.read_text()
