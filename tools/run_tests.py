"""The stages of every test tier, and the areas to which `make test-full` can be limited.

The Makefile calls this program and sets PYTHONPATH for it:

    run_tests.py NAME...                the named tiers and stages
    run_tests.py test-full [AREA...]    that tier, with only the tests of the named areas
    run_tests.py qualify [STEP...]      the required steps of a release's test, or the named ones

With `AGAIN=1`, `qualify` first discards the results of the named steps.

The exit status is 1 if any stage failed. With `CI=true`, a stage that cannot run or that skips a
test has failed. The output of a stage is saved in `.run/logs/STAGE.log`.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import itertools
import os
import random
import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from devcluster.paths import cache
from devcluster.select_provider import CHOSEN, NAMED
from devcluster.sizes import FULL, GATE, Size
from prerequisites import missing_cluster, missing_git, missing_linux, missing_programs
from qualification import REQUIRED, STEPS, Qualification, shipped_commit
from stage_runner import REPORT, ROOT, Command, Stage, run_stages

MAKE = ("make", "--no-print-directory")
PYTHON = ".venv/bin/python"
# The stages that only compute use the CPU time that the stages with timers and servers leave over.
NICE_PYTHON = ("nice", "-n", "10", PYTHON)
PYTEST = (
    "-m",
    "pytest",
    "-q",
    "-p",
    "no:cacheprovider",
    "-p",
    "resume_tests",
    f"--junitxml={REPORT}",
)
# A unit test that hangs prints every thread's stack and fails, instead of blocking later stages.
UNIT_OPTIONS = (
    *("-n", "auto", "--dist", "worksteal"),
    *("-o", "faulthandler_timeout=600", "-o", "faulthandler_exit_on_timeout=true"),
)
# The tests of a module share their members, so they stay in one worker.
BY_MODULE = ("--dist", "loadfile", "-n")
GATE_PYTHON = ("env", "FAUNA_TEST_EFFORT=small", PYTHON)  # See tests/support/effort.py.
SIMULATOR = (*NICE_PYTHON, "-m", "faunadb_sim")
COVERAGE_FILE = ".run/coverage.json"
WITH_COVERAGE = (
    *(PYTHON, "-m", "slipcover", "--branch", "--json", "--out", COVERAGE_FILE),
    # The paths are absolute, because some tests change directory.
    *("--source", f"{ROOT}/database,{ROOT}/operator,{ROOT}/clients/python"),
)


class UsageError(Exception):
    """The arguments select nothing. The message names the valid ones."""


@dataclass(frozen=True)
class Selection:
    """The tests under `paths` that have all the `markers` and none of the `excluded` markers.

    The modules in `ignored` are left out.
    """

    paths: tuple[str, ...]
    markers: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()
    ignored: tuple[str, ...] = ()

    @property
    def arguments(self) -> tuple[str, ...]:
        """The pytest arguments that select these tests."""
        terms = [*self.markers, *(f"not {marker}" for marker in self.excluded)]
        ignored = (f"--ignore={path}" for path in self.ignored)
        return ("-m", " and ".join(terms), *ignored, *self.paths)

    def within(self, paths: Sequence[str]) -> Selection:
        """Return the part of this selection that is under one of `paths`, which may be empty."""
        shared = [
            inner
            for pair in itertools.product(self.paths, paths)
            for inner, outer in (pair, pair[::-1])
            if Path(inner).is_relative_to(outer)
        ]
        return replace(self, paths=tuple(dict.fromkeys(shared)))


UNIT, PROCESS, E2E = ("tests/unit", "tests/lint"), ("tests/integration",), ("tests/e2e",)
RELEASE_FILES = ("tests/e2e/test_release.py",)
UPGRADES = (
    "tests/integration/backup/test_corpus.py",
    "tests/integration/cluster/test_upgrade.py",
    "tests/e2e/test_upgrade.py",
)
RELEASE = (*RELEASE_FILES, *UPGRADES)
# The tests of each stage. Those of `make test-full` include every test that is not extended.
SELECTIONS = {
    "unit-quick": Selection(UNIT, excluded=("extended", "alone", "sim", "tools", "slow")),
    "chart": Selection(("tests/unit/fauna_operator",), ("tools",), ("extended", "slow")),
    "process-gate": Selection(PROCESS, ("gate",), ("extended", "alone")),
    "e2e-gate": Selection(E2E, ("gate",), ("extended",)),
    "unit": Selection(UNIT, excluded=("extended", "alone", "sim")),
    "sim": Selection(UNIT, ("sim",), ("extended", "alone")),
    "e2e": Selection(E2E, excluded=("extended", "alone")),
    "e2e-alone": Selection(E2E, ("alone",), ("extended",)),
    "process": Selection(PROCESS, excluded=("extended", "alone")),
    "alone": Selection((*UNIT, *PROCESS), ("alone",), ("extended",)),
    "release-files": Selection(RELEASE_FILES, ("extended",)),
    "upgrades": Selection(UPGRADES, ("extended",)),
    "members": Selection(PROCESS, ("extended",), ("alone",), RELEASE),
    "members-alone": Selection(PROCESS, ("extended", "alone"), ignored=RELEASE),
    "generated": Selection(UNIT, ("generated",), ("extended", "alone", "sim")),
    "unit-extended": Selection(UNIT, ("extended",)),
    "scenarios": Selection(E2E, ("extended",), ("alone",), RELEASE),
    "scenarios-alone": Selection(E2E, ("extended", "alone"), ignored=RELEASE),
}
TIERS = {
    "setup": "venv dev tools",
    "test-fast": "dev check unit-quick",
    "test": "venv dev tools images check unit-quick chart seeds process-gate e2e-gate",
    "test-full": (
        "venv dev tools browser images check unit docs sim new-seeds mutation"
        " e2e e2e-alone process alone"
    ),
}
# Each area has the packages whose unit tests and mutations it runs, and patterns
# for its other tests.
AREAS = {
    "core": (
        "raft disk net node server store state_machine.py",
        (
            "unit/faunadb/test_* unit/faunadb_sim unit/corpus e2e/test_failures.py"
            " integration/cluster integration/disk integration/cost"
        ),
    ),
    "query": (
        "fql model store node",
        "unit/corpus integration/clients integration/docs integration/security integration/cost",
    ),
    "clients": (
        "api",
        "unit/fauna_client integration/clients integration/console integration/security",
    ),
    "backup": (
        "backup cli",
        "integration/backup integration/docs integration/operator e2e/test_bucket.py",
    ),
    "operator": (
        "fauna_operator",
        "unit/fauna_operator unit/fauna_plugin integration/operator e2e/test_*",
    ),
    "docs": ("", "integration/docs"),
    "tools": ("", "unit/tools unit/devcluster e2e/devcluster"),
}


def packages_of(areas: Sequence[str]) -> list[str]:
    """Return the packages that belong to some areas."""
    return [package for area in areas for package in AREAS[area][0].split()]


def paths_of(areas: Sequence[str]) -> list[str]:
    """Return the files and folders with the tests of some areas, relative to ROOT."""
    patterns = [
        *("lint", "unit/test_*"),
        *(f"unit/faunadb/{package}" for package in packages_of(areas)),
        *(pattern for area in areas for pattern in AREAS[area][1].split()),
    ]
    found = {path for pattern in patterns for path in ROOT.glob(f"tests/{pattern}")}
    return sorted(str(path.relative_to(ROOT)) for path in found)


def _pytest(selection: Selection, *options: str, python: Command = (PYTHON,)) -> list[Command]:
    return [(*python, *PYTEST, *options, *selection.arguments)] if selection.paths else []


def _e2e(commands: Sequence[Command], size: Size = FULL, **options: Any) -> Stage:
    # Some tests need the local provider. A user who chooses another one accepts their absence.
    may_skip = bool(os.environ.get(NAMED) or os.environ.get(CHOSEN) == "kind")
    is_chosen = bool(os.environ.get(NAMED) or os.environ.get(CHOSEN))
    missing = partial(missing_cluster, size)
    return Stage(commands, missing, may_skip=may_skip, is_required=is_chosen, **options)


def all_stages(areas: Sequence[str] = ()) -> dict[str, Stage]:
    """Return the stages of all tiers in order, with the tests of `areas` or, by default, all tests.

    In `make test`, nothing runs beside the servers, because load multiplies their waits. In
    `make test-full`, a chain of stages that only compute runs beside the chain that starts servers.
    """

    def tests(name: str, *options: str, python: Command = (PYTHON,)) -> list[Command]:
        if not areas:
            return _pytest(SELECTIONS[name], *options, python=python)
        selection = SELECTIONS[name].within(paths_of(areas))
        return _pytest(selection, "--allow-empty", *options, python=python)

    packages = [each if "." in each else f"{each}/" for each in packages_of(areas)]
    mutation = [(*NICE_PYTHON, "-m", "mutation", *packages)] if packages or not areas else []
    new_seeds = [(*SIMULATOR, "--first", str(random.randrange(100, 10**9)), "--seeds", "48")]
    checks = [
        (PYTHON, "-m", "ruff", "format", "--check", "."),
        (PYTHON, "-m", "ruff", "check", "."),
        (PYTHON, "-m", "mypy", f"--cache-dir={cache() / 'mypy'}"),
        (PYTHON, "console/hatch_build.py", "check"),
        (".venv/bin/lint-imports", "--no-cache"),
    ]
    build = [(PYTHON, "-m", "devcluster", "build")]
    quick = tests("unit-quick", *UNIT_OPTIONS, python=GATE_PYTHON)
    process_gate = tests("process-gate", *BY_MODULE, "2", python=GATE_PYTHON)
    return {
        "venv": Stage([(*MAKE, "venv")], budget_s=10),
        "dev": Stage([(*MAKE, "dev")], after=["venv"], budget_s=60),
        "tools": Stage([(PYTHON, "-m", "devcluster.tools")], after=["venv"], budget_s=60),
        "browser": Stage([(PYTHON, "tools/install_browser.py")], after=["venv", "tools"]),
        "images": Stage(build, missing_cluster, after=["venv"], budget_s=60),
        "check": Stage(checks, after=["dev"], budget_s=120),
        "unit-quick": Stage(quick, missing_git, is_required=True, after=["dev"], budget_s=150),
        "chart": Stage(tests("chart", python=GATE_PYTHON), after=["dev", "tools"], budget_s=60),
        "seeds": Stage([(*SIMULATOR, "--seeds", "8")], after=["dev"], budget_s=150),
        "process-gate": Stage(process_gate, missing_linux, budget_s=70),
        "e2e-gate": _e2e(tests("e2e-gate", python=GATE_PYTHON), GATE, budget_s=250),
        # `unit` does not run beside servers, because some of its tests have sockets and timeouts.
        "unit": Stage(
            tests("unit", *UNIT_OPTIONS), missing_git, is_required=True, after=["dev", "tools"]
        ),
        "docs": Stage([(*NICE_PYTHON, "-m", "mkdocs", "build", "--strict")]),
        "sim": Stage(tests("sim", "-n", "2", python=NICE_PYTHON)),
        "new-seeds": Stage(new_seeds if "core" in areas or not areas else [], runs_once=True),
        "mutation": Stage(mutation, runs_once=True),
        "e2e": _e2e(tests("e2e", *BY_MODULE, "3"), after=["dev", "tools", "images", "unit"]),
        "e2e-alone": _e2e(tests("e2e-alone"), after=["dev", "e2e"]),
        "process": Stage(
            tests("process", *BY_MODULE, "2"), missing_programs, ["browser", "unit", "e2e-alone"]
        ),
        "alone": Stage(tests("alone"), missing_programs),
        **_long_stages(),
    }


def _long_stages() -> dict[str, Stage]:
    """Return the stages that `make qualify` adds, and that of `make coverage`."""

    def tests(name: str, *options: str, python: Command = (PYTHON,)) -> list[Command]:
        return _pytest(SELECTIONS[name], *options, python=python)

    # Each candidate has new seeds, and a resumed run has the same ones.
    seed = int(shipped_commit(ROOT)[:7] or "0", 16)
    large = ("env", "FAUNA_TEST_EFFORT=large", f"FAUNA_TEST_SEED={seed}", PYTHON)
    coverage = [
        *tests("unit", *UNIT_OPTIONS, python=WITH_COVERAGE),
        (PYTHON, "tools/coverage_by_package.py", COVERAGE_FILE),
    ]
    return {
        "endurance": _e2e([(PYTHON, "-m", "soak.endurance")]),
        "release-files": _e2e(tests("release-files")),
        "upgrades": _e2e(tests("upgrades")),
        "members": Stage(tests("members", *BY_MODULE, "2"), missing_programs),
        "members-alone": Stage(tests("members-alone"), missing_programs),
        "generated": Stage(tests("generated", *UNIT_OPTIONS, python=large), missing_programs),
        "unit-extended": Stage(tests("unit-extended", *UNIT_OPTIONS), missing_programs),
        "more-seeds": Stage([(*SIMULATOR, "--first", str(seed), "--seeds", "96")], runs_once=True),
        "scenarios": _e2e(tests("scenarios", *BY_MODULE, "3")),
        "scenarios-alone": _e2e(tests("scenarios-alone")),
        "coverage": Stage(coverage),
    }


def named_stages(names: Sequence[str], areas: Sequence[str] = ()) -> dict[str, Stage]:
    """Return the named stages and those of the named tiers, if they have tests in `areas`."""
    if not AREAS.keys() >= set(areas):
        raise UsageError(f"Set AREAS to one or more of these: {', '.join(AREAS)}.")
    stages = all_stages(areas)
    wanted = {stage for name in names for stage in TIERS.get(name, name).split()}
    if not wanted or not wanted <= stages.keys():
        raise UsageError(f"Name one or more of these: {', '.join([*TIERS, *stages])}.")
    return {name: stage for name, stage in stages.items() if name in wanted and stage.commands}


def run(stages: dict[str, Stage]) -> int:
    """Run stages and return the exit status."""
    logs, strict = ROOT / ".run/logs", os.environ.get("CI") == "true"
    return 0 if not stages or run_stages(stages, logs, strict=strict) else 1


def qualify(names: Sequence[str]) -> int:
    """Run the due steps among `names` or `REQUIRED` until one fails. Return the exit status."""
    if not STEPS.keys() >= set(names):
        raise UsageError(f"Set STEPS to one or more of these: {', '.join(STEPS)}.")
    if not (commit := shipped_commit(ROOT)):
        raise UsageError("Shipped code is not committed, so no step can be recorded. Commit it.")
    qualification = Qualification(ROOT, commit, named_stages)
    if os.environ.get("AGAIN") == "1":
        if not names:
            raise UsageError("AGAIN=1 discards results, so it needs STEPS.")
        for name in names:
            qualification.forget(name)
    due = [name for name in qualification.due_steps() if name in (names or REQUIRED)]
    try:
        return 0 if all(map(qualification.run, due)) else 1
    finally:
        print(f"\n{qualification.report()}")


def main(arguments: list[str]) -> int:
    """Run the command in `arguments` and return the exit status."""
    try:
        match arguments:
            case ["qualify", *steps]:
                return qualify(steps)
            case ["test-full", *areas]:
                return run(named_stages(["test-full"], areas))
            case _:
                return run(named_stages(arguments))
    except UsageError as error:
        print(error, file=sys.stderr)
        return 64
    except KeyboardInterrupt:
        print("interrupted; `make down` removes any cluster that is left", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
