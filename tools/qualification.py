"""The steps of `make qualify`, and the record of the commit on which each has passed.

The record is the tracked file `RECORD`, so another clone continues after the recorded steps. It is
valid for one version. The progress within a step is in `.run/qualify/`. It outlasts a repair of
shipped code, except in a step that every repair repeats.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import shutil
import subprocess
import time
import tomllib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from stage_runner import Stage, run_stages

# Git pathspecs. Every file counts as shipped unless it is excluded here.
SHIPPED = (".", ":!tests/*", ":!docs/*", ":!*.md", ":!bench/*", ":!releases.toml")
RECORD = "tests/qualification.txt"
HEADER = "# Version {}: step, commit, seconds. Written by `make qualify`. Do not edit."
BUDGETS_PER_COMMAND_MAX = 4  # A command that takes this multiple of its step's budget hangs.


class Step(NamedTuple):
    """Stages that are recorded together."""

    stages: str  # the names of tiers and stages of `run_tests.py`
    budget_minutes: int  # on two cores
    is_repeated: bool = False  # whether a change to shipped code voids its result


STEPS = {
    "full": Step("test-full", 95),
    "generated": Step("setup generated unit-extended more-seeds", 55),
    "release": Step("setup release-files upgrades", 25, is_repeated=True),
    "endurance": Step("setup endurance", 50),
    "members": Step("setup browser members members-alone", 70),
    "kubernetes": Step("setup scenarios scenarios-alone", 155),
}
REQUIRED = ("full", "generated", "release")  # of every release. The others run if they are named.


class Pass(NamedTuple):
    """The commit on which a step has passed, and the duration of all its attempts."""

    commit: str
    seconds: int


def _git(root: Path, *arguments: str) -> str | None:
    """Return the output of a Git command, or None if it fails."""
    command = ("git", "--no-optional-locks", *arguments)
    try:
        return subprocess.check_output(command, cwd=root, text=True, stderr=subprocess.DEVNULL)
    except OSError, subprocess.CalledProcessError:
        return None


def shipped_commit(root: Path) -> str:
    """Return the last commit that changed shipped code, or "" if that code is not committed."""
    if _git(root, "status", "--porcelain", "--untracked-files=all", "--", *SHIPPED) != "":
        return ""
    return (_git(root, "rev-list", "-1", "HEAD", "--", *SHIPPED) or "")[:12]


class Qualification:
    """The test of the release candidate `commit` in the checkout `root`.

    `stages_of` returns the stages for a list of names.
    """

    def __init__(
        self, root: Path, commit: str, stages_of: Callable[[list[str]], dict[str, Stage]]
    ) -> None:
        self._root = root
        self._commit = commit
        self._stages_of = stages_of
        self._version = tomllib.loads((root / "pyproject.toml").read_text())["project"]["version"]
        self._passed = self._read_record()

    def due_steps(self) -> list[str]:
        """Return the steps that have not passed, or whose code has changed since, in order."""
        return [name for name in STEPS if not self._is_valid(name)]

    def forget(self, name: str) -> None:
        """Discard the result and the progress of a step."""
        shutil.rmtree(self._progress(name), ignore_errors=True)
        if self._passed.pop(name, None):
            self._write_record()

    def run(self, name: str) -> bool:
        """Run the rest of a step. Record it and return True if it passes and skips no test."""
        print(f"\n== step {name} on {self._commit}", flush=True)
        attempts = self._progress(name) / "seconds"
        attempts.parent.mkdir(parents=True, exist_ok=True)
        began_s = time.monotonic()
        try:
            has_passed = run_stages(self._remaining(name), self._root / ".run/logs", strict=True)
        finally:
            with attempts.open("a") as file:
                print(round(time.monotonic() - began_s), file=file)
            if shipped_commit(self._root) != self._commit:
                print(f"The step {name} does not count: shipped code changed while it ran.")
                self.forget(name)
                has_passed = False
        if has_passed:
            self._passed[name] = Pass(self._commit, sum(map(int, attempts.read_text().split())))
            self._write_record()
        return has_passed

    def report(self) -> str:
        """Return a table of the steps with their commits, times and budgets."""
        due = self.due_steps()
        lines = []
        for name, step in STEPS.items():
            state = "to do" if name in REQUIRED else "runs only if STEPS names it"
            if name not in due:
                commit, seconds = self._passed[name]
                state = f"passed on {commit} in {seconds / 60:.0f} min"
            lines.append(f"{name:12} {state} (budget {step.budget_minutes} min)")
        passed = f"{len(set(REQUIRED) - set(due))} of {len(REQUIRED)}"
        lines.append(f"{passed} required steps have passed for {self._version}.")
        return "\n".join(lines)

    def _is_valid(self, name: str) -> bool:
        """If the clone lacks the recorded commit, every file counts as changed."""
        if name not in self._passed:
            return False
        changes = ("diff", "--name-only", self._passed[name].commit, "--", *SHIPPED)
        return not STEPS[name].is_repeated or _git(self._root, *changes) == ""

    def _progress(self, name: str) -> Path:
        scope = self._commit if STEPS[name].is_repeated else self._version
        return self._root / ".run/qualify" / scope / name

    def _remaining(self, name: str) -> dict[str, Stage]:
        """Return the stages of a step, which skip the work that has passed and note their own."""
        step = STEPS[name]
        progress = self._progress(name)
        resume = f"--passed-tests={progress / 'tests'}"
        return {
            stage_name: replace(
                stage,
                commands=[(*each, resume) if "pytest" in each else each for each in stage.commands],
                may_skip=False,
                command_s_max=BUDGETS_PER_COMMAND_MAX * 60 * step.budget_minutes,
                on_success=(progress / stage_name).touch,
            )
            for stage_name, stage in self._stages_of(step.stages.split()).items()
            if not (stage.runs_once and (progress / stage_name).exists())
        }

    def _read_record(self) -> dict[str, Pass]:
        path = self._root / RECORD
        lines = path.read_text().splitlines() if path.exists() else []
        if lines[:1] != [HEADER.format(self._version)]:
            return {}
        rows = map(str.split, lines[1:])
        return {name: Pass(commit, int(seconds)) for name, commit, seconds in rows}

    def _write_record(self) -> None:
        rows = [f"{name:12} {each.commit} {each.seconds:5}" for name, each in self._passed.items()]
        (self._root / RECORD).write_text("\n".join([HEADER.format(self._version), *rows, ""]))
