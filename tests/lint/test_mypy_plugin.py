"""Checks that mypy, as the project configures it, finds a misspelled field of a status."""

import subprocess
import sys
from pathlib import Path

import pytest

CONFIG = Path(__file__).parents[2] / "pyproject.toml"
PROGRAM = """
from typing import TypedDict
import msgspec

class Record(msgspec.Struct):
    size: int

class Tls(TypedDict, total=False):
    phase: str

class Status(TypedDict, total=False):
    voters: int
    tls: Tls

def read(status: Status) -> int:
    print(status.get("voter"))
    print(status.get("tls", {}).get("fase"), status.get("tls", {}).get("phase"))
    print(msgspec.structs.replace(Record(1), size=2, sise=3))
    return status.get("voters", 0)
"""


@pytest.mark.slow
def test_unknown_fields_are_reported_and_known_fields_keep_their_types(tmp_path: Path) -> None:
    module = tmp_path / "reader.py"
    module.write_text(PROGRAM)
    options = f"--config-file={CONFIG}", f"--cache-dir={tmp_path}/cache", "--no-error-summary"

    result = subprocess.run(
        [sys.executable, "-m", "mypy", *options, str(module)],
        capture_output=True,
        text=True,
        check=False,
    )

    assert ["voter", "fase", "sise"] == [line.split('"')[-2] for line in result.stdout.splitlines()]
