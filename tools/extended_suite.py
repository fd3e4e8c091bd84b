"""The parts of `make test-extended`, and the record of the commit on which each has passed.

A part is the extended tests of one end-to-end module, of one folder of process tests, or of all
unit tests. The parts are found in the source, so a new test needs no entry in a list.

The record is the tracked file `RECORD`, and is valid for one version. Until a part has passed,
`.run/extended/VERSION/PART.tests` lists those of its tests that have.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import fcntl
import subprocess
import tomllib
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from stage_runner import CLEANUP_S_MAX, ROOT

PART_S_MAX = 45 * 60 - CLEANUP_S_MAX  # A part has ended after 45 minutes, including its cleanup.
# Every file counts as shipped unless it is listed here.
NOT_SHIPPED = ("tests/*", "docs/*", "*.md", "bench/*", "releases.toml")
RECORD = "tests/extended_record.txt"
HEADER = "# Version {}: commit, seconds, part. Written by `make test-extended`. Do not edit."


def find_parts(root: Path = ROOT) -> dict[str, str]:
    """Return the path of each part's tests, relative to `root`, by the name of the part."""

    def modules(folder: str) -> list[Path]:
        found = sorted((root / folder).rglob("test_*.py"))
        return [each.relative_to(root) for each in found if "mark.extended" in each.read_text()]

    parts = {"unit": "tests/unit"}
    for module in modules("tests/integration"):
        parts[f"process-{module.parent.name}"] = str(module.parent)
    for module in modules("tests/e2e"):
        words = [*module.parent.relative_to("tests").parts, module.stem.removeprefix("test_")]
        parts["-".join(words).replace("_", "-")] = str(module)
    return parts


def _git(root: Path, *arguments: str) -> str | None:
    """Return the output of a Git command that is limited to shipped code, or None if it fails."""
    shipped = (".", *(f":!{pattern}" for pattern in NOT_SHIPPED))
    command = ("git", "--no-optional-locks", *arguments, "--", *shipped)
    try:
        return subprocess.check_output(command, cwd=root, text=True, stderr=subprocess.DEVNULL)
    except (OSError, subprocess.CalledProcessError):
        return None


def shipped_commit(root: Path) -> str:
    """Return the last commit that changed shipped code, or "" if that code is not committed."""
    if _git(root, "status", "--porcelain", "--untracked-files=all") != "":
        return ""
    return (_git(root, "rev-list", "-1", "HEAD") or "")[:12]


def _changes_since(root: Path, commit: str) -> list[str]:
    """Return the changed shipped folders, three levels deep, and the changed files above those."""
    changed = _git(root, "diff", "--name-only", "--no-renames", commit)
    if changed is None:
        return ["unknown, because this clone lacks the commit"]
    changed += _git(root, "ls-files", "--others", "--exclude-standard") or ""
    return sorted({"/".join(name.split("/")[:3]) for name in changed.splitlines()})


class Pass(NamedTuple):
    """The commit on which a part or a test has passed, and its duration."""

    commit: str
    seconds: float

    def line(self, name: str) -> str:
        """Return the line from which `read_passes` reads this result."""
        return f"{self.commit} {self.seconds:7.1f} {name}\n"


def read_passes(path: Path) -> dict[str, Pass]:
    """Return the results in a file, which may be missing, by name and in the file's order."""
    lines = path.read_text().splitlines() if path.exists() else []
    rows = (line.split(maxsplit=2) for line in lines if not line.startswith("#"))
    return {name: Pass(commit, float(seconds)) for commit, seconds, name in rows}


class Record:
    """The progress of the extended suite in the checkout `root`, which processes can share."""

    def __init__(self, root: Path) -> None:
        self._root, self._path = root, root / RECORD
        self._version = tomllib.loads((root / "pyproject.toml").read_text())["project"]["version"]
        self._began_on: dict[str, str] = {}  # the commit, by part

    def passed_tests(self, part: str) -> Path:
        """Return the file in which pytest lists the tests of a part that have passed."""
        return self._root / f".run/extended/{self._version}/{part}.tests"

    def passed_parts(self) -> dict[str, Pass]:
        """Return the results of this version by part."""
        with self._locked() as passed:
            return passed

    def forget(self, parts: Collection[str]) -> None:
        """Discard the results of some parts and of their tests."""
        with self._locked() as passed:
            for part in parts:
                passed.pop(part, None)
                self.passed_tests(part).unlink(missing_ok=True)

    def begin(self, part: str) -> None:
        """Note the commit on which a part starts."""
        self._began_on[part] = shipped_commit(self._root)

    def finish(self, part: str, is_success: bool, seconds: float) -> None:
        """Record a part that has passed. A resumed one gets the commit of its earliest test."""
        if not is_success:
            return
        commit = shipped_commit(self._root)
        if not commit or commit != self._began_on[part]:
            print(f"{part} is not recorded: shipped code is uncommitted, or changed while it ran.")
            return
        tests = list(read_passes(self.passed_tests(part)).values()) or [Pass(commit, seconds)]
        with self._locked() as passed:
            passed[part] = Pass(tests[0].commit, sum(test.seconds for test in tests))

    def report(self, parts: Collection[str]) -> str:
        """Return a table of the parts, and the shipped code that has changed since each commit."""
        passed = {part: result for part, result in self.passed_parts().items() if part in parts}
        lines = []
        for part in parts:
            if result := passed.get(part):
                lines.append(f"{part:28} passed on {result.commit} in {result.seconds:.0f} s")
            elif tests := read_passes(self.passed_tests(part)):
                lines.append(f"{part:28} to do; tests passed so far: {len(tests)}")
            else:
                lines.append(f"{part:28} to do")
        for commit in dict.fromkeys(result.commit for result in passed.values()):
            changes = ", ".join(_changes_since(self._root, commit)) or "none"
            lines.append(f"Changes to shipped code since {commit}: {changes}")
        lines.append(f"{len(passed)} of {len(parts)} parts have passed for {self._version}.")
        return "\n".join(lines)

    @contextmanager
    def _locked(self) -> Iterator[dict[str, Pass]]:
        """Yield the results of this version, and save them if the block changes them."""
        header = HEADER.format(self._version) + "\n"
        with self._path.open("a") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            before = read_passes(self._path) if self._path.read_text().startswith(header) else {}
            yield (passed := dict(before))
            if passed != before:
                file.truncate(0)
                file.writelines([header, *(passed[part].line(part) for part in sorted(passed))])
