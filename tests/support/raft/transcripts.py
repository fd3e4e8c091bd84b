"""Golden transcript files: blocks of a command, a line of dashes and the expected output.

Lines that start with # are comments. Set REWRITE=1 to replace the expected output with the actual
output. Commit the result only if you can explain every changed line.
"""

import os
from collections.abc import Callable
from pathlib import Path


def check_transcript(path: Path, handle: Callable[[str, list[str]], str]) -> None:
    """Run every command in `path` through `handle` and compare what it prints."""
    rewritten: list[str] = []
    for block in path.read_text().strip("\n").split("\n\n"):
        comments = [line for line in block.splitlines() if line.startswith("#")]
        rest = [line for line in block.splitlines() if not line.startswith("#")]
        if not rest:
            rewritten.append(block)
            continue
        command, *expected = rest
        assert "REWRITE" in os.environ or expected[:1] == ["----"], (
            f"{path.name}: no ---- {command}"
        )
        name, *args = command.split()
        actual = handle(name, args).strip("\n")
        if "REWRITE" not in os.environ:
            assert "\n".join(expected[1:]) == actual, f"{path.name}: {command}"
        rewritten.append("\n".join([*comments, command, "----", actual]).rstrip("\n"))
    if "REWRITE" in os.environ:
        path.write_text("\n\n".join(rewritten) + "\n")
