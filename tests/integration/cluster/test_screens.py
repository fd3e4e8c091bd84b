"""A run of every screen of `bench.screens` on a small amount of data."""

import json
import subprocess
import sys
from typing import Any

from fauna_client import Page
from fauna_client.tagged import decode
from support.process.cluster import DIE_WITH_PARENT, ROOT


def is_empty(value: Any) -> bool:
    return (value.data if isinstance(value, Page) else value) in (None, [], {})


def test_every_screen_returns_data() -> None:
    options = ("--scale=0.05", "--turns=1", "--show")
    command = [*DIE_WITH_PARENT, sys.executable, "-m", "bench.screens", *options]

    completed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert 0 == completed.returncode, completed.stderr[-3000:]
    _, *lines = completed.stdout.splitlines()
    assert 2 * 20 == len(lines)
    for row, text in zip(lines[::2], lines[1::2], strict=True):
        data = decode(json.loads(text))
        parts = data if isinstance(data, dict) else {"data": data}
        assert parts, row
        assert [] == [name for name, part in parts.items() if is_empty(part)], row
