"""The mutation test runner. Applies each mutation to a copy of the product and runs its test.

    PYTHONPATH=tests python -m mutation [WORD ...]
        run the mutations whose name or file contains a WORD (default: all)
    PYTHONPATH=tests python -m mutation --survey tests/unit/faunadb/raft WORD ...
        list every test in that directory that detects them

A mutation is killed when its test fails with the exception that the catalogue specifies. The run
fails if the text to replace is not found, if the test passes or ends in any other way (including an
import error), or if a test fails without its mutation.

Invariants: the checkout is never modified. Each run is a fork of this process, which has imported
the shared third-party modules but never the product.

Note: a source file can change twice within the resolution of its modification time, so bytecode is
validated by the hash of its source.
"""

import argparse
import compileall
import contextlib
import gc
import importlib
import json
import os
import py_compile
import resource
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from itertools import batched
from pathlib import Path

import hypothesis
import msgspec
import pytest

from mutation import MUTATIONS, Mutation
from mutation.model import HANG, apply_mutation, copy_database

CHECKOUT = Path(__file__).parents[2]
# A run hangs if it exceeds either limit. Only the first is tight, because the machine may be busy.
RUN_CPU_S_MAX = 60  # the slowest test takes 5 s
RUN_S_MAX = 600.0
BASELINE_TESTS = 50  # in one run without a mutation
BASELINE_FACTOR = 5  # such a run has this multiple of the limits
EXCLUDED = ("e2e", "integration", "fauna_plugin", "devcluster", "mutation")
PRELOADED = (
    *("aiohttp.web", "asyncio", "click", "crc32c", "cryptography.x509", "httpx", "lmdb", "pdb"),
    *("greenlet", "pyuca", "sortedcontainers", "yaml", "_hypothesis_pytestplugin"),
)
OPTIONS = [
    *("-q", "-p", "no:cacheprovider"),
    # Only the type of an exception matters, and most of a run's time is its startup.
    *("--assert=plain", "--tb=line", "--disable-plugin-autoload", "-p", "_hypothesis_pytestplugin"),
    "--basetemp=tmp",  # in the slot, because concurrent runs collide when they clean a shared one
    "--hypothesis-seed=1",  # generate the same examples in every run
]


class Run(msgspec.Struct):
    """A forked process that runs `tests` in the source copy `slot`.

    `mutation` is None for a baseline run.
    """

    mutation: Mutation | None
    tests: tuple[str, ...]
    slot: Path
    mutated_file: Path | None = None
    original_text: str = ""
    pid: int = 0
    started_s: float = 0.0

    @property
    def limit_factor(self) -> int:
        """The multiple of the time limits that applies to this run."""
        return 1 if self.mutation else BASELINE_FACTOR


class RunResult(msgspec.Struct):
    """The outcome of each test in a run: "" if it passed, otherwise the name of its exception."""

    by_test: dict[str, str]
    seconds: float


class Recorder:
    """A pytest plugin that records the outcome of each test."""

    def __init__(self) -> None:
        self.by_test: dict[str, str] = {}

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Iterator[None]:
        yield
        if call.excinfo is not None and not self.by_test.get(item.nodeid):  # the first one counts
            self.by_test[item.nodeid] = _exception_name(call.excinfo.value)
        else:
            self.by_test.setdefault(item.nodeid, "")

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self.by_test[report.nodeid] = "cannot be collected"


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="mutation", description="Apply each mutation and check that its test fails."
    )
    parser.add_argument("words", nargs="*", help="select mutations by part of name or file")
    parser.add_argument("--survey", help="run all tests in this directory against each mutation")
    args = parser.parse_args()
    mutations = [
        b for b in MUTATIONS if not args.words or any(w in b.name + b.file for w in args.words)
    ]
    _check_catalogue()
    if not mutations:
        print("No mutation matches.")
        return
    for name in PRELOADED:
        importlib.import_module(name)
    gc.freeze()  # or the collector of each fork would visit, and thus copy, all of these pages
    started_s = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="mutation-") as directory:
        slots = _make_slots(Path(directory), os.cpu_count() or 1)
        if args.survey:
            _survey(mutations, args.survey, slots)
            return
        unexpected = _run_catalogue(mutations, slots)
    seconds = time.monotonic() - started_s
    print(f"{len(mutations)} mutations, {len(mutations) - len(unexpected)} killed, {seconds:.0f} s")
    if unexpected:
        sys.exit("\n".join(["Outcomes that differ from the catalogue:", *unexpected]))


def _check_catalogue() -> None:
    """Check that the catalogue has no duplicates."""
    names = [mutation.name for mutation in MUTATIONS]
    changes = [(mutation.file, mutation.old, mutation.new) for mutation in MUTATIONS]
    assert len(names) == len(set(names)), "two mutations have the same name"
    assert len(changes) == len(set(changes)), "two mutations make the same change"


def _make_slots(directory: Path, count: int) -> list[Path]:
    """Create `count` compiled copies of the product and its tests."""
    first = directory / "0"
    first.mkdir()
    copy_database(CHECKOUT, first)
    shutil.copy(CHECKOUT / "pyproject.toml", first)
    ignored = shutil.ignore_patterns("__pycache__", *EXCLUDED)
    for folder in ("operator", "tests"):
        shutil.copytree(CHECKOUT / folder, first / folder, ignore=ignored)
    compileall.compile_dir(
        first, quiet=2, invalidation_mode=py_compile.PycInvalidationMode.CHECKED_HASH
    )
    slots = [directory / str(number) for number in range(count)]
    for slot in slots[1:]:
        shutil.copytree(first, slot)
    return slots


def _run_catalogue(mutations: list[Mutation], slots: list[Path]) -> list[str]:
    """Run the baseline and every mutation. Return one line for each unexpected outcome."""
    tests = sorted({mutation.test for mutation in mutations})
    baselines = [(None, batch) for batch in batched(tests, BASELINE_TESTS, strict=False)]
    unexpected = []
    for run, result in _run_all(
        [*baselines, *((mutation, (mutation.test,)) for mutation in mutations)], slots
    ):
        if run.mutation is None:
            problems = _baseline_problems(run.tests, result)
            print(f"     {result.seconds:5.1f} s  {len(run.tests)} tests without a mutation")
        else:
            problems = _mutation_problems(run.mutation, result)
            flag = "FAIL" if problems else ""
            print(f"{flag:4} {result.seconds:5.1f} s  {run.mutation.name}", flush=True)
        unexpected += problems
    return unexpected


def _baseline_problems(tests: tuple[str, ...], result: RunResult) -> list[str]:
    failed = [
        f"  without a mutation: {test}: {outcome}"
        for test, outcome in result.by_test.items()
        if outcome
    ]
    ran = {test: _test_outcomes(test, result) for test in tests}
    return failed + [
        f"  without a mutation: {test} does not exist" for test in tests if not ran[test]
    ]


def _mutation_problems(mutation: Mutation, result: RunResult) -> list[str]:
    outcomes = _test_outcomes(mutation.test, result)
    if mutation.fails_with in outcomes:
        return []
    actual = ", ".join(sorted({outcome or "passes" for outcome in outcomes})) or "does not run"
    subject = f"{mutation.name} ({mutation.file})"
    return [f"  {subject}: {mutation.test} {actual}; expected {mutation.fails_with}"]


def _test_outcomes(test: str, result: RunResult) -> list[str]:
    """Return the outcome of `test` for each of its parameters."""
    return [
        outcome
        for name, outcome in result.by_test.items()
        if name == test or name.startswith(f"{test}[") or test.startswith(name)
    ]


def _survey(mutations: list[Mutation], directory: str, slots: list[Path]) -> None:
    for run, result in _run_all([(mutation, (directory,)) for mutation in mutations], slots):
        assert run.mutation is not None
        print(f"{run.mutation.name} ({result.seconds:.0f} s)", flush=True)
        for test, outcome in result.by_test.items():
            if outcome:
                print(f"    {outcome} {test}", flush=True)


# -------------------------------------------------------------------- forks


def _run_all(
    jobs: list[tuple[Mutation | None, tuple[str, ...]]], slots: list[Path]
) -> Iterator[tuple[Run, RunResult]]:
    """Run the jobs, one per slot at a time, and yield each as it ends."""
    free, running, waiting = list(slots), dict[int, Run](), list(jobs)
    while waiting or running:
        while waiting and free:
            mutation, tests = waiting.pop(0)
            run = _start(mutation, tests, free.pop())
            running[run.pid] = run
        for run in list(running.values()):
            result = _poll(run)
            if result is not None:
                del running[run.pid]
                free.append(run.slot)
                yield run, result
        time.sleep(0.02)


def _start(mutation: Mutation | None, tests: tuple[str, ...], slot: Path) -> Run:
    run = Run(mutation, tests, slot)
    if mutation is not None:
        run.original_text = (slot / "database/faunadb" / mutation.file).read_text()
        run.mutated_file = apply_mutation(mutation, slot / "database")
    (slot / "result.json").unlink(missing_ok=True)
    sys.stdout.flush()
    run.started_s = time.monotonic()
    run.pid = os.fork()
    if run.pid == 0:
        try:
            _child(run)
        except BaseException:  # noqa: BLE001 - the top of the forked process
            traceback.print_exc()
        finally:
            os._exit(1)  # never run the cleanup handlers inherited from the parent
    return run


def _child(run: Run) -> None:
    """Run the tests in the run's slot and write their outcomes to a file."""
    os.setpgid(0, 0)  # not a new session, in which the scheduler may ignore `nice`
    cpu_s_max = RUN_CPU_S_MAX * run.limit_factor
    resource.setrlimit(resource.RLIMIT_CPU, (cpu_s_max, cpu_s_max))  # ends with SIGKILL
    os.chdir(run.slot)
    output_fd = os.open("output.txt", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    os.dup2(output_fd, 1)
    os.dup2(output_fd, 2)
    sys.dont_write_bytecode = True
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    os.environ["PYTHONPATH"] = f"{run.slot}/database:{run.slot}/operator:{run.slot}/tests"
    sys.path[:] = [path for path in sys.path if not path.startswith(str(CHECKOUT / "tests"))]
    hypothesis.settings.register_profile(
        "mutation", phases=[hypothesis.Phase.explicit, hypothesis.Phase.generate]
    )
    hypothesis.settings.load_profile("mutation")  # skip shrinking
    recorder = Recorder()
    pytest.main([*OPTIONS, *run.tests], plugins=[recorder])
    Path("result.json").write_text(json.dumps(recorder.by_test))


def _poll(run: Run) -> RunResult | None:
    """Return the result of a run, or None if it is still running. Kill it at its time limit."""
    seconds = time.monotonic() - run.started_s
    if seconds > RUN_S_MAX * run.limit_factor:
        os.killpg(run.pid, signal.SIGKILL)
    pid, status = os.waitpid(run.pid, os.WNOHANG)
    if not pid:
        return None
    result_file = run.slot / "result.json"
    if os.waitstatus_to_exitcode(status) == -signal.SIGKILL:
        by_test = dict.fromkeys(run.tests, HANG)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(run.pid, signal.SIGKILL)  # the processes that the test has started
    elif not (by_test := json.loads(result_file.read_text()) if result_file.exists() else {}):
        print((run.slot / "output.txt").read_text()[-2000:])
    if run.mutated_file is not None:
        run.mutated_file.write_text(run.original_text)
    return RunResult(by_test, seconds)


def _exception_name(error: BaseException) -> str:
    """Return the type name of an exception, or of the first exception in a group."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return type(error).__name__


if __name__ == "__main__":
    main()
