"""A check that each example of a single test in CONTRIBUTING.md selects a test."""

import re
import shlex
import subprocess
import sys

import pytest

from stage_runner import ROOT

EXAMPLES = re.findall(r"`\.venv/bin/pytest (.*?)`", (ROOT / "CONTRIBUTING.md").read_text())


@pytest.mark.extended
@pytest.mark.parametrize("arguments", EXAMPLES)
def test_example_selects_a_test(arguments: str) -> None:
    command = (sys.executable, "-m", "pytest", "--collect-only", "-q", *shlex.split(arguments))

    assert 0 == subprocess.run(command, cwd=ROOT, check=False).returncode
