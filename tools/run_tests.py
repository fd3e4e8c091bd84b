"""The stages of `make test-fast`, `make test` and `make test-extended`.

The Makefile calls `python tools/run_tests.py NAME...`, where a name is a suite or a stage, and sets
PYTHONPATH for it. The exit status is 1 if any stage failed. With `CI=true`, a stage that cannot run
or that skips a test has failed. The output of a stage is saved in `.run/logs/STAGE.log`.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import os
import sys
from dataclasses import dataclass
from pathlib import Path

from devcluster.select_provider import CHOSEN, NAMED
from prerequisites import missing_cluster, missing_programs
from stage_runner import REPORT, ROOT, Command, Stage, run_stages

MAKE = ("make", "--no-print-directory")
PYTHON = ".venv/bin/python"
PYTEST = ("-m", "pytest", "-q", "-p", "no:cacheprovider", "--durations=10", f"--junitxml={REPORT}")
# A unit test that hangs prints every thread's stack and fails, instead of blocking later stages.
UNIT_OPTIONS = (
    *("-n", "auto"),
    *("-o", "faulthandler_timeout=600", "-o", "faulthandler_exit_on_timeout=true"),
)
NEW_EXAMPLES = "--hypothesis-profile=random"
COVERAGE_FILE = ".run/coverage.json"
WITH_COVERAGE = (
    *("-m", "slipcover", "--branch", "--json", "--out", COVERAGE_FILE),
    *("--source", f"{ROOT}/database,{ROOT}/operator"),  # absolute: some tests change directory
)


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
    "process": Selection(("tests/integration",), ("process",), ("extended", "alone")),
    "process-alone": Selection(("tests/integration",), ("process", "alone"), ("extended",)),
    "e2e": Selection(("tests/e2e",), ("e2e",), ("extended",)),
    "extended-unit": Selection(("tests/unit",), ("extended",)),
    "extended-process": Selection(("tests/integration",), ("process", "extended")),
    "extended-e2e-devcluster": Selection(("tests/e2e/devcluster",), ("e2e", "extended")),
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
        *("backup", "backup_encryption", "deletion", "recoverability", "recovery", "restore"),
        *("status", "examples", "registry", "standby"),
    ),
    "extended-e2e-platform": _extended_e2e(
        *("autoscaling", "chart", "container", "encryption", "make_run", "platform"),
        *("ca_rotation", "monitoring", "plugin", "rbac", "run", "tutorial"),
    ),
}
EXTENDED = [name for name in SELECTIONS if name.startswith("extended-")]


def _pytest(stage: str, *options: str, wrapper: Command = ()) -> Command:
    return (PYTHON, *wrapper, *PYTEST, *options, *SELECTIONS[stage].arguments)


def _process(stage: str, *options: str) -> Stage:
    return Stage([_pytest(stage, *options)], missing_programs, is_exclusive=True)


def _e2e(stage: str, *options: str) -> Stage:
    # Some tests need the local provider. A user who chooses another one accepts their absence.
    may_skip = bool(os.environ.get(NAMED) or os.environ.get(CHOSEN) == "kind")
    return Stage([_pytest(stage, *options)], missing_cluster, is_exclusive=True, may_skip=may_skip)


STAGES = {
    "venv": Stage([(*MAKE, "venv")]),
    "dev": Stage([(*MAKE, "dev")]),
    # These two need only the standard library and pip, so they start before `dev`.
    "tools": Stage(
        [(*MAKE, "tools"), (PYTHON, "tools/install_browser.py")],
        missing_cluster,
        in_background=True,
    ),
    "images": Stage([(PYTHON, "-m", "devcluster", "build")], missing_cluster, in_background=True),
    "check": Stage(
        [
            (PYTHON, "-m", "ruff", "format", "--check", "."),
            (PYTHON, "-m", "ruff", "check", "."),
            (PYTHON, "-m", "mypy"),
            (PYTHON, "console/hatch_build.py", "check"),
            (".venv/bin/lint-imports", "--no-cache"),
            (PYTHON, "tools/unselected_tests.py"),
        ]
    ),
    "docs": Stage([(PYTHON, "-m", "mkdocs", "build", "--strict")]),
    "unit": Stage([_pytest("unit", *UNIT_OPTIONS)]),
    "unit-coverage": Stage(
        [
            _pytest("unit", *UNIT_OPTIONS, wrapper=WITH_COVERAGE),
            (PYTHON, "tools/coverage_by_package.py", COVERAGE_FILE),
        ],
        is_exclusive=True,
    ),
    "sim": Stage([_pytest("sim", "-n", "2")]),
    "mutation": Stage([(PYTHON, "-m", "mutation")]),
    # The tests of a module share their members, so they stay in one worker.
    "process": _process("process", "-n", "2", "--dist", "loadfile"),
    "process-alone": _process("process-alone"),
    "e2e": _e2e("e2e"),
    "extended-unit": Stage([_pytest("extended-unit", NEW_EXAMPLES)], is_exclusive=True),
    "extended-process": _process("extended-process", NEW_EXAMPLES),
    **{name: _e2e(name, NEW_EXAMPLES) for name in EXTENDED if name.startswith("extended-e2e")},
}
SUITES = {
    "test-fast": ["dev", "check", "unit"],
    "test": [
        *("venv", "tools", "images", "dev", "check", "docs", "sim", "mutation"),
        *("unit-coverage", "process", "process-alone", "e2e"),
    ],
    "test-extended": ["dev", "tools", *EXTENDED],
}


def main(arguments: list[str]) -> int:
    """Run the named suites and stages and return the exit status."""
    names = [stage for name in arguments for stage in SUITES.get(name, [name])]
    if not names or not set(names) <= STAGES.keys():
        print(
            f"usage: run_tests.py NAME...\nnames: {', '.join([*SUITES, *STAGES])}", file=sys.stderr
        )
        return 64
    stages, strict = {name: STAGES[name] for name in names}, os.environ.get("CI") == "true"
    try:
        return 0 if run_stages(stages, ROOT / ".run/logs", strict=strict) else 1
    except KeyboardInterrupt:
        print("interrupted; `make down` removes any cluster that is left", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
