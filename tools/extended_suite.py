"""The parts of `make test-extended`, and the record of which have passed on which revision.

A part is the extended tests of one end-to-end module, of one folder of process tests, or of all
unit tests. The parts are found in the source, so a new test needs no entry in a list.

A revision identifies the shipped code, so a correction of one test does not discard the results of
the others. The record is the folder `.run/extended/REVISION/`. In it, `PART.tests` lists the tests
that have passed, and `PART.passed` holds the duration in seconds of the run that completed the
part. Both also hold a digest of the test modules, and a result counts only while that is unchanged.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import hashlib
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from stage_runner import CLEANUP_S_MAX, ROOT

PART_S_MAX = 45 * 60 - CLEANUP_S_MAX  # A part has ended after 45 minutes, including its cleanup.
# Every file counts as shipped unless it is listed here. The benchmarks' results are only figures.
NOT_SHIPPED = ("tests/*", "docs/*", "*.md", "bench/results/*", "releases.toml")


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


def revision(root: Path = ROOT) -> str:
    """Return the last commit that changed shipped code, with a digest of uncommitted changes to it.

    The result is "" if `root` is not a Git checkout.
    """

    def git(*arguments: str) -> str:
        command = ("git", *arguments, "--", ".", *(f":!{pattern}" for pattern in NOT_SHIPPED))
        try:
            return subprocess.check_output(command, cwd=root, text=True, stderr=subprocess.DEVNULL)
        except (OSError, subprocess.CalledProcessError):
            return ""

    commit = git("rev-list", "-1", "HEAD")[:12]
    tracked = git("diff", "--name-only", "--no-renames", "-z", "HEAD")
    untracked = git("ls-files", "--others", "--exclude-standard", "-z")
    changed = sorted(set((tracked + untracked).split("\0")) - {""})
    if not commit or not changed:
        return commit
    return f"{commit}+{digest_of(root, changed)}"


def digest_of(root: Path, names: Iterable[str]) -> str:
    """Return a short digest of the names and contents of files, which may be missing."""
    digest = hashlib.sha256()
    for name in names:
        content = (root / name).read_bytes() if (root / name).is_file() else None
        digest.update(repr((name, content)).encode())
    return digest.hexdigest()[:8]


@dataclass(frozen=True)
class Record:
    """The progress of the extended suite on one revision of the checkout `root`."""

    root: Path
    revision: str

    @property
    def folder(self) -> Path:
        """The folder with the records of all revisions."""
        return self.root / ".run/extended"

    def passed_tests(self, part: str) -> Path:
        """Return the file in which pytest lists the tests of a part that have passed."""
        return self.folder / self.revision / f"{part}.tests"

    def has_passed(self, part: str) -> bool:
        """Return whether every test of a part has passed on this revision."""
        digest, result = self._digests.get(part), self._result(part)
        return result.exists() and result.read_text().split()[1:] == [digest]

    def finish(self, part: str, is_success: bool, seconds: float) -> None:
        """Record the end of a run of a part, or forget its tests if the checkout has changed."""
        if revision(self.root) != self.revision:
            self.passed_tests(part).unlink(missing_ok=True)
            print(f"The checkout changed while {part} ran, so its result is not recorded.")
        elif is_success:
            self._result(part).parent.mkdir(parents=True, exist_ok=True)
            self._result(part).write_text(f"{seconds:.0f} {self._digests[part]}")

    def report(self, parts: Iterable[str]) -> str:
        """Return a table of the parts, with the last revision on which each has passed."""
        names = list(parts)
        lines = [f"{part:28} {self._describe(part)}" for part in names]
        count = sum(map(self.has_passed, names))
        return "\n".join([*lines, f"{count} of {len(names)} parts have passed on {self.revision}."])

    @cached_property
    def _digests(self) -> dict[str, str]:
        """The digest of each part's test modules, as they were before any part ran."""
        found = {}
        for part, name in {"coverage": "tests/unit", **find_parts(self.root)}.items():
            modules = [self.root / name, *sorted((self.root / name).rglob("test_*.py"))]
            names = [str(each.relative_to(self.root)) for each in modules]
            found[part] = digest_of(self.root, names)
        return found

    def _describe(self, part: str) -> str:
        if self.has_passed(part):
            return f"passed in {self._result(part).read_text().split()[0]} s"
        text = "to do"
        if self.passed_tests(part).exists():
            text += (
                f"; tests passed so far: {len(self.passed_tests(part).read_text().splitlines())}"
            )
        if earlier := list(self.folder.glob(f"*/{part}.passed")):
            latest = max(earlier, key=lambda path: path.stat().st_mtime)
            text += f"; last passed on {latest.parent.name}"
        return text

    def _result(self, part: str) -> Path:
        return self.folder / self.revision / f"{part}.passed"
