"""The result file, which holds the measurements of each part of one run."""

import datetime as dt
import json
import os
import re
import subprocess
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
FOLDER = ROOT / "bench" / "results"
RESULTS = FOLDER / "comparison.json"
MODIFIED = " (modified)"
NOT_SOURCES = ("bench/results", "docs", "*.md")  # the files that a run and its tables change
Part = dict[str, Any]
Results = dict[str, Part]  # by the name of the part


def read(path: Path) -> Results:
    """Return the results in a file, which are empty if it does not exist."""
    parts: Results = json.loads(path.read_text())["parts"] if path.exists() else {}
    return parts


def save(path: Path, name: str, part: Part) -> None:
    """Replace one part in a file, atomically, and keep the others."""
    unfinished = path.with_suffix(".tmp")
    unfinished.write_text(json.dumps({"parts": read(path) | {name: part}}, indent=1) + "\n")
    unfinished.replace(path)


def origin() -> Part:
    """Return when and on what a measurement runs. The tables show the version and the cores."""
    return {
        "date": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "version": tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"],
        "commit": commit_of(ROOT),
        "processors": os.cpu_count(),
    }


def commit_of(checkout: Path) -> str:
    """Return a checkout's commit, followed by `MODIFIED` if its sources differ from it."""

    def git(*arguments: str) -> str:
        command = ["git", "-C", str(checkout), *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()

    commit = git("rev-parse", "--short=8", "HEAD")
    changes = git("status", "--porcelain", "--", ".", *(f":!{each}" for each in NOT_SOURCES))
    return commit if commit and not changes else f"{commit or 'unknown'}{MODIFIED}"


def without_paths(text: str) -> str:
    return re.sub(r"(?<![\w/:])(/[\w.@-]+){2,}", "PATH", text)
