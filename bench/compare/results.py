"""The result file, which holds the measurements of each part of one run."""

import datetime as dt
import json
import re
import subprocess
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
RESULTS = ROOT / "bench" / "results" / "comparison.json"
MODIFIED = " (modified)"
# The files that a run, its report and `make qualify` write
NOT_SOURCES = ("bench/results", "docs", "*.md", "tests/qualification.txt")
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


def save_dated(result: Part, name: str) -> None:
    """Print a result that no page shows, and save it in a file with its `date` and `name`."""
    path = RESULTS.with_name(f"{result['date'].replace(':', '')[:15]}-{name}.json")
    path.write_text(json.dumps(result, indent=1) + "\n")
    print(json.dumps(result, indent=1))
    print(f"written to {path.relative_to(ROOT)}")


def now() -> str:
    return dt.datetime.now(dt.UTC).isoformat(timespec="seconds")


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
