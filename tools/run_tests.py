"""The stages of every test tier, and the areas to which `make test-full` can be limited.

The Makefile calls this program and sets PYTHONPATH for it:

    run_tests.py NAME...                the named tiers and stages
    run_tests.py test-full [AREA...]    that tier, with only the tests of the named areas
    run_tests.py extended [PATTERN...]  the matching parts that have not passed for this version
    run_tests.py extended-status        the commit on which each part has passed

`extended` also reads the variables `AGAIN` and `JOBS`, which `docs/internals/testing.md` describes.

The exit status is 1 if any stage failed. With `CI=true`, a stage that cannot run or that skips a
test has failed. The output of a stage is saved in `.run/logs/STAGE.log`.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import fnmatch
import itertools
import math
import os
import random
import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import extended_suite
from devcluster.paths import cache
from devcluster.select_provider import CHOSEN, NAMED
from devcluster.sizes import FULL, GATE, Size
from extended_suite import PART_S_MAX, Record
from prerequisites import missing_cluster, missing_git, missing_linux, missing_programs
from stage_runner import REPORT, ROOT, Command, Stage, run_stages

MAKE = ("make", "--no-print-directory")
PYTHON = ".venv/bin/python"
# The stages that only compute use the CPU time that the stages with timers and servers leave over.
NICE_PYTHON = ("nice", "-n", "10", PYTHON)
PYTEST = ("-m", "pytest", "-q", "-p", "no:cacheprovider", f"--junitxml={REPORT}")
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
    """The tests under `paths` that have all the `markers` and none of the `excluded` markers."""

    paths: tuple[str, ...]
    markers: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()

    @property
    def arguments(self) -> tuple[str, ...]:
        """The pytest arguments that select these tests."""
        terms = [*self.markers, *(f"not {marker}" for marker in self.excluded)]
        return ("-m", " and ".join(terms), *self.paths)

    def within(self, paths: Sequence[str]) -> "Selection":
        """Return the part of this selection that is under one of `paths`, which may be empty."""
        shared = [
            inner
            for pair in itertools.product(self.paths, paths)
            for inner, outer in (pair, pair[::-1])
            if Path(inner).is_relative_to(outer)
        ]
        return replace(self, paths=tuple(dict.fromkeys(shared)))


UNIT, PROCESS, E2E = ("tests/unit", "tests/lint"), ("tests/integration",), ("tests/e2e",)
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
}
PARTS = {
    name: Selection((path,), ("extended",)) for name, path in extended_suite.find_parts().items()
}
# No part runs beside these. The first uses every core, and the others need clusters of their own.
SERIAL_PARTS = ("coverage", "e2e-devcluster-leftovers", "e2e-make-run", "e2e-release", "e2e-run")
TIERS = {
    "test-fast": "dev check unit-quick",
    "test": "venv dev tools images check unit-quick chart seeds process-gate e2e-gate",
    "test-full": (
        "venv dev tools browser images check unit docs sim new-seeds mutation"
        " e2e e2e-alone process alone"
    ),
}
# Each area has the packages of the database whose unit tests and mutations it runs, and patterns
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
    "operator": ("", "unit/fauna_operator unit/fauna_plugin integration/operator e2e/test_*"),
    "docs": ("", "integration/docs"),
    "tools": ("", "unit/tools unit/devcluster e2e/devcluster"),
}


def packages_of(areas: Sequence[str]) -> list[str]:
    """Return the database's packages that belong to some areas."""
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
        return _pytest(selection, "-p", "resume_tests", "--allow-empty", *options, python=python)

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
    quick = tests("unit-quick", "-p", "slow_tests", *UNIT_OPTIONS, python=GATE_PYTHON)
    process_gate = tests("process-gate", *BY_MODULE, "2", python=GATE_PYTHON)
    return {
        "venv": Stage([(*MAKE, "venv")], budget_s=10),
        "dev": Stage([(*MAKE, "dev")], after=["venv"], budget_s=60),
        "tools": Stage([(PYTHON, "-m", "devcluster.tools")], after=["venv"], budget_s=60),
        "browser": Stage([(PYTHON, "tools/install_browser.py")], after=["venv", "tools"]),
        "images": Stage(build, missing_cluster, after=["venv"], budget_s=60),
        "check": Stage(checks, after=["dev"], budget_s=120),
        "unit-quick": Stage(
            quick, missing_git, is_required=True, after=["dev", "tools", "images"], budget_s=200
        ),
        "chart": Stage(tests("chart"), budget_s=30),
        "seeds": Stage([(*SIMULATOR, "--seeds", "8")], after=["dev", "unit-quick"], budget_s=30),
        "process-gate": Stage(process_gate, missing_linux, budget_s=180),
        "e2e-gate": _e2e(
            tests("e2e-gate", *BY_MODULE, "2", python=GATE_PYTHON), GATE, budget_s=420
        ),
        # `unit` does not run beside servers, because some of its tests have sockets and timeouts.
        "unit": Stage(
            tests("unit", *UNIT_OPTIONS), missing_git, is_required=True, after=["dev", "tools"]
        ),
        "docs": Stage([(*NICE_PYTHON, "-m", "mkdocs", "build", "--strict")]),
        "sim": Stage(tests("sim", "-n", "2", python=NICE_PYTHON)),
        "new-seeds": Stage(new_seeds if "core" in areas or not areas else []),
        "mutation": Stage(mutation),
        "e2e": _e2e(tests("e2e", *BY_MODULE, "3"), after=["dev", "tools", "images", "unit"]),
        "e2e-alone": _e2e(tests("e2e-alone"), after=["dev", "e2e"]),
        "process": Stage(
            tests("process", *BY_MODULE, "2"), missing_programs, ["browser", "unit", "e2e-alone"]
        ),
        "alone": Stage(tests("alone"), missing_programs),
    }


COVERAGE = Stage(
    [
        *_pytest(SELECTIONS["unit"], *UNIT_OPTIONS, python=WITH_COVERAGE),
        (PYTHON, "tools/coverage_by_package.py", COVERAGE_FILE),
    ]
)


def named_stages(names: Sequence[str], areas: Sequence[str] = ()) -> dict[str, Stage]:
    """Return the named stages and those of the named tiers, if they have tests in `areas`."""
    if not AREAS.keys() >= set(areas):
        raise UsageError(f"Set AREAS to one or more of these: {', '.join(AREAS)}.")
    stages = all_stages(areas)
    wanted = {stage for name in names for stage in TIERS.get(name, name).split()}
    if not wanted or not wanted <= stages.keys():
        raise UsageError(f"Name one or more of these: {', '.join([*TIERS, *stages])}.")
    return {name: stage for name, stage in stages.items() if name in wanted and stage.commands}


def extended_parts(record: Record, jobs: int = 0) -> dict[str, Stage]:
    """Return every part of the extended suite as a stage that adds its progress to `record`.

    `jobs` parts run at a time and keep their cluster for the next. With 0, each starts its own.
    """
    stages = {"coverage": COVERAGE}
    for name, selection in PARTS.items():
        resume = ("-p", "resume_tests", f"--passed-tests={record.passed_tests(name)}")
        options = ("--hypothesis-profile=random", *resume)
        if name.startswith("e2e-"):
            keep = ("env", "FAUNA_KEEP_CLUSTER=1") if jobs and name not in SERIAL_PARTS else ()
            stages[name] = _e2e(_pytest(selection, *options, python=(*keep, PYTHON)))
        else:
            stages[name] = Stage(_pytest(selection, *options), missing_programs)
    return {
        name: replace(
            stage,
            command_s_max=PART_S_MAX * max(1, jobs),  # It may wait for the others' tests.
            on_start=partial(record.begin, name),
            on_end=partial(record.finish, name),
        )
        for name, stage in stages.items()
    }


def extended_stages(
    patterns: Sequence[str], record: Record, *, jobs: int = 0, again: bool = False
) -> dict[str, Stage]:
    """Return the setup, and the parts that match a pattern and have not passed for this version.

    With `again`, the results of the matching parts are discarded first.
    """
    parts = extended_parts(record, jobs)
    for pattern in patterns:
        if not fnmatch.filter(parts, pattern):
            raise UsageError(f"No part matches {pattern}. The parts are: {', '.join(parts)}.")
    if again and not patterns:
        raise UsageError("AGAIN=1 discards results, so it needs PARTS. PARTS='*' selects all.")
    chosen = [name for pattern in patterns or ["*"] for name in fnmatch.filter(parts, pattern)]
    if again:
        record.forget(chosen)
    passed = record.passed_parts()
    if not (pending := [name for name in chosen if name not in passed]):
        return {}
    first, last = named_stages(["venv", "dev", "tools", "browser"]), {}
    if jobs and fnmatch.filter(pending, "e2e-*"):
        remove = Stage([(PYTHON, "-m", "kind_test_helpers.fixture")])
        first["remove-old-cluster"] = last["remove-cluster"] = remove
    first |= {f"extended-{name}": parts[name] for name in pending if name in SERIAL_PARTS}
    parallel = {
        f"extended-{name}": replace(parts[name], after=list(first))
        for name in pending
        if name not in SERIAL_PARTS
    }
    return first | parallel | last


def run(stages: dict[str, Stage], jobs_max: float = math.inf) -> int:
    """Run stages and return the exit status."""
    logs, strict = ROOT / ".run/logs", os.environ.get("CI") == "true"
    return 0 if not stages or run_stages(stages, logs, strict=strict, jobs_max=jobs_max) else 1


def run_extended(patterns: Sequence[str] | None) -> int:
    """Run the matching parts, or none for None. Print the record and return the exit status."""
    record, status, jobs = Record(ROOT), 0, os.environ.get("JOBS") or "0"
    if not jobs.isdecimal():
        raise UsageError(f"Set JOBS to a number of parts, not {jobs!r}.")
    if not extended_suite.shipped_commit(ROOT):
        print("Shipped code is not committed, so no result can be recorded.", flush=True)
    if patterns is not None:
        again = os.environ.get("AGAIN") == "1"
        stages = extended_stages(patterns, record, jobs=int(jobs), again=again)
        status = run(stages, jobs_max=max(1, int(jobs)))
    print(f"\n{record.report(extended_parts(record))}")
    return status


def main(arguments: list[str]) -> int:
    """Run the command in `arguments` and return the exit status."""
    try:
        match arguments:
            case ["extended", *patterns]:
                return run_extended(patterns)
            case ["extended-status"]:
                return run_extended(None)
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
