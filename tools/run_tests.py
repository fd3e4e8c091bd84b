"""The stage runner behind `make test-fast`, `make test` and `make test-extended`.

Usage: `python tools/run_tests.py NAME...`, where a name is a suite or a stage. Every stage
runs, even
after an earlier one has failed, and a summary follows. The exit status is 1 if any stage failed.
Output is shown as it arrives and is also saved in `.run/logs/STAGE.log`.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import os
import shlex
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parent.parent
PYTHON = ".venv/bin/python"
PYTEST = ("-m", "pytest", "-q", "-p", "no:cacheprovider", "--durations=10")
# A unit test that hangs prints every thread's stack and fails, instead of blocking later stages.
UNIT_OPTIONS = (
    *("-n", "auto"),
    *("-o", "faulthandler_timeout=600", "-o", "faulthandler_exit_on_timeout=true"),
)
COVERAGE_FILE = ".run/coverage.json"
WITH_COVERAGE = (
    *("-m", "slipcover", "--branch", "--json", "--out", COVERAGE_FILE),
    *("--source", f"{ROOT}/database,{ROOT}/operator"),  # absolute: some tests change directory
)

Command = Sequence[str]


@dataclass(frozen=True)
class Selection:
    """The tests under `paths` that have all the `markers` and none of the `excluded` markers."""

    paths: tuple[str, ...]
    markers: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()

    @property
    def arguments(self) -> tuple[str, ...]:
        """The pytest arguments that select these tests."""
        terms = [*self.markers, *(f"not {marker}" for marker in self.excluded)]
        return ("-m", " and ".join(terms), *self.paths)

    def includes(self, path: Path, markers: set[str]) -> bool:
        """Return whether a test is selected, given its file (relative to ROOT) and its markers."""
        return (
            any(path.is_relative_to(each) for each in self.paths)
            and markers.issuperset(self.markers)
            and markers.isdisjoint(self.excluded)
        )


def _extended_e2e(*names: str) -> Selection:
    return Selection(tuple(f"tests/e2e/test_{name}.py" for name in names), ("e2e", "extended"))


# The tests of each stage, by stage name. `unselected_tests.py` checks that no test is left out.
SELECTIONS = {
    "unit": Selection(("tests/unit", "tests/lint"), excluded=("process", "e2e", "sim", "extended")),
    "sim": Selection(("tests/unit/faunadb_sim",), ("sim",)),
    "process": Selection(("tests/integration",), ("process",), ("extended",)),
    "e2e": Selection(("tests/e2e",), ("e2e",), ("extended",)),
    "extended-unit": Selection(("tests/unit",), ("extended",)),
    "extended-process": Selection(("tests/integration",), ("process", "extended")),
    "extended-e2e-operator": _extended_e2e(
        "bootstrap",
        "failures",
        "lifecycle",
        "operator_killed",
        "replace",
        "rollout",
        "root_secret",
        "scale",
        "upgrade",
        "volumes",
    ),
    "extended-e2e-data": _extended_e2e(
        "backup", "backup_encryption", "recovery", "restore", "status", "examples", "registry"
    ),
    "extended-e2e-platform": _extended_e2e(
        *("autoscaling", "chart", "container", "encryption", "make_run", "platform"),
        *("ca_rotation", "plugin", "rbac", "run", "tutorial"),
    ),
}
EXTENDED = [name for name in SELECTIONS if name.startswith("extended-")]


def _pytest(stage: str, *options: str, wrapper: Command = ()) -> Command:
    return (PYTHON, *wrapper, *PYTEST, *options, *SELECTIONS[stage].arguments)


STAGES: dict[str, list[Command]] = {
    "dev": [("make", "--no-print-directory", "dev")],
    "tools": [("make", "--no-print-directory", "tools")],
    "check": [
        (PYTHON, "-m", "ruff", "format", "--check", "."),
        (PYTHON, "-m", "ruff", "check", "."),
        (PYTHON, "-m", "mypy"),
        (PYTHON, "console/hatch_build.py", "check"),
        (".venv/bin/lint-imports", "--no-cache"),
        (PYTHON, "tools/unselected_tests.py"),
    ],
    "docs": [(PYTHON, "-m", "mkdocs", "build", "--strict")],
    "unit": [_pytest("unit", *UNIT_OPTIONS)],
    "unit-coverage": [
        _pytest("unit", *UNIT_OPTIONS, wrapper=WITH_COVERAGE),
        (PYTHON, "tools/coverage_by_package.py", COVERAGE_FILE),
    ],
    "sim": [
        (PYTHON, "-m", "faunadb_sim", "--jobs", "2", "--seeds", os.environ.get("SEEDS", "40")),
        _pytest("sim", "-n", "2"),
    ],
    "mutation": [(PYTHON, "-m", "mutation")],
    **{name: [_pytest(name)] for name in ("process", "e2e")},
    **{name: [_pytest(name, "--hypothesis-profile=random")] for name in EXTENDED},
}
SUITES = {
    "test-fast": ["dev", "check", "unit"],
    "test": ["dev", "check", "docs", "tools", "unit-coverage", "sim", "mutation", "process", "e2e"],
    "test-extended": ["dev", "tools", *EXTENDED],
}


def run_command(command: Command, log: Path) -> bool:
    """Run a command, copy its output to stdout and append it to `log`. Return True on success."""
    environment = {
        **os.environ,
        "PYTHONPATH": f"{ROOT}/database:{ROOT}/operator:{ROOT}/tools:{ROOT}/tests",
        "PYTHONUNBUFFERED": "1",
    }
    environment.pop("PYTHONDONTWRITEBYTECODE", None)  # or a member compiles itself at each start
    # The output goes to a file, not a pipe: a daemon that a test leaves would hold a pipe open.
    with log.open("ab") as output, log.open("rb") as reader:
        reader.seek(0, os.SEEK_END)
        try:
            process = subprocess.Popen(
                command, cwd=ROOT, env=environment, stdout=output, stderr=subprocess.STDOUT
            )
        except FileNotFoundError:
            print(f"{command[0]} does not exist; run `make dev` first", flush=True)
            return False
        with process:
            while True:
                status = process.poll()
                sys.stdout.buffer.write(reader.read())
                sys.stdout.flush()
                if status is not None:
                    return status == 0
                time.sleep(0.1)


def run_stages(stages: Mapping[str, Sequence[Command]], logs: Path) -> bool:
    """Run every command of every stage and print a summary. Return True if all succeeded."""
    logs.mkdir(parents=True, exist_ok=True)
    summary, failed, total_s = [], [], 0.0
    for name, commands in stages.items():
        began, log, results = time.monotonic(), logs / f"{name}.log", []
        log.write_bytes(b"")
        for command in commands:
            print(f"== {name}: {shlex.join(command)[:100]}", flush=True)
            results.append(run_command(command, log))
        seconds = time.monotonic() - began
        total_s += seconds
        outcome = "passed" if all(results) else f"FAILED, see {os.path.relpath(log)}"
        summary.append(f"{name:22} {seconds:6.0f} s  {outcome}")
        if not all(results):
            failed.append(name)
    outcome = f"FAILED: {', '.join(failed)}" if failed else "passed"
    print("\n== summary", *summary, f"{'total':22} {total_s:6.0f} s  {outcome}", sep="\n")
    return not failed


def main(arguments: list[str]) -> int:
    """Run the named suites and stages and return the exit status."""
    names = [stage for name in arguments for stage in SUITES.get(name, [name])]
    if not names or not set(names) <= STAGES.keys():
        print(
            f"usage: run_tests.py NAME...\nnames: {', '.join([*SUITES, *STAGES])}", file=sys.stderr
        )
        return 64
    try:
        return 0 if run_stages({name: STAGES[name] for name in names}, ROOT / ".run/logs") else 1
    except KeyboardInterrupt:
        print("interrupted; `make down` removes any cluster that is left", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
