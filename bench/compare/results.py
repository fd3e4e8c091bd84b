"""The result file, which holds the newest measurements of each part and the CPU profiles."""

import datetime as dt
import json
import re
import subprocess
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
RESULTS = ROOT / "bench" / "results" / "comparison.json"
Results = dict[str, Any]


def read(path: Path) -> Results:
    """Return the results in a file, which are empty if it does not exist."""
    results: Results = json.loads(path.read_text()) if path.exists() else {}
    return {"parts": {}, "profiles": {}} | results


def save(path: Path, section: str, name: str, value: dict[str, Any]) -> None:
    """Replace one part or profile in a file, atomically, and keep the others."""
    results = read(path)
    results[section][name] = value
    unfinished = path.with_suffix(".tmp")
    unfinished.write_text(json.dumps(results, indent=1) + "\n")
    unfinished.replace(path)


def now() -> str:
    return dt.datetime.now(dt.UTC).isoformat(timespec="seconds")


def commit_of(checkout: Path) -> str:
    """Return a checkout's commit, with a remark if the database's source differs from it."""

    def git(*arguments: str) -> str:
        command = ["git", "-C", str(checkout), *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()

    commit = git("rev-parse", "--short", "HEAD") or "unknown"
    return f"{commit} (modified)" if git("status", "--porcelain", "database") else commit


def without_paths(text: str) -> str:
    return re.sub(r"(?<![\w/:])(/[\w.@-]+){2,}", "PATH", text)
