"""The execution of test stages, with a log for each stage and a summary at the end.

A stage starts as soon as the stages that it waits for have ended, so several can run at once. Their
output is still shown in the order of the stages, and the first unfinished stage is shown live.

Every stage that can run does run, even after an earlier one has failed. The stages that cannot run
are named before the first one starts. The summary names them again, with each reason for a skipped
test. A strict run counts both as failures.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import contextlib
import math
import os
import shlex
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Container, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from io import BufferedReader
from pathlib import Path
from typing import BinaryIO
from xml.etree import ElementTree as ET

ROOT = Path(__file__).parent.parent
REPORT = "{report}"  # In a command, this stands for the path of the stage's JUnit report.
POLL_S = 0.1
CLEANUP_S_MAX = 120.0  # between the interruption of a command and its forced end

Command = Sequence[str]


@dataclass(frozen=True)
class Stage:
    """Commands that run in order, and the conditions for running them."""

    commands: Sequence[Command]
    # Returns a phrase for what the machine lacks, or "" if the stage can run.
    missing: Callable[[], str] = lambda: ""
    # The earlier stages that must have ended, if they are part of the run. None means all of them.
    after: Sequence[str] | None = None
    # Whether a strict run accepts skipped tests, because the user has asked for fewer tests.
    may_skip: bool = False
    # Whether every run fails if the stage cannot run, and not only a strict one.
    is_required: bool = False
    # The summary shows this expected time on two cores. Exceeding it is not a failure.
    budget_s: float | None = None
    # A command that runs for longer is interrupted, as if by Ctrl-C, and fails.
    command_s_max: float = math.inf
    # Whether a resumed step of `make qualify` leaves the stage out if it has passed.
    runs_once: bool = False
    # Called if the stage has passed without skipping a test.
    on_success: Callable[[], None] = lambda: None


@dataclass(frozen=True)
class Outcome:
    """The result of a stage. `missing` is not empty if the stage did not run."""

    passed: bool
    seconds: float = 0.0
    missing: str = ""
    skipped: Mapping[str, int] = field(default_factory=dict)  # the number of tests by reason


def run_stages(stages: Mapping[str, Stage], logs: Path, *, strict: bool = False) -> bool:
    """Run the stages and print a summary. Return True if none has failed.

    One thread advances all stages in turn, so no command can start after Ctrl-C.
    """
    _print_left_out(stages)
    logs.mkdir(parents=True, exist_ok=True)
    began, names = time.monotonic(), list(stages)
    outcomes: dict[str, Outcome] = {}
    with contextlib.ExitStack() as stack:
        steps, unshown = {}, {}
        for name, stage in stages.items():
            log = logs / f"{name}.log"
            log.write_bytes(b"")
            unshown[name] = stack.enter_context(log.open("rb"))
            steps[name] = stack.enter_context(contextlib.closing(_run_stage(stage, log, strict)))
        while unshown:
            for position, (name, stage) in enumerate(stages.items()):
                awaited = (n for n in names[:position] if stage.after is None or n in stage.after)
                is_due = name not in outcomes and all(each in outcomes for each in awaited)
                if is_due and (outcome := next(steps[name])):
                    outcomes[name] = outcome
            _show_output(unshown, ended=outcomes)
            time.sleep(POLL_S)
    _print_slowest_tests([logs / f"{name}.xml" for name in stages])
    _print_summary(
        stages, {name: outcomes[name] for name in stages}, logs, time.monotonic() - began
    )
    return all(outcome.passed for outcome in outcomes.values())


def _print_left_out(stages: Mapping[str, Stage]) -> None:
    names_by_reason: dict[str, list[str]] = {}
    for name, stage in stages.items():
        if missing := stage.missing():
            names_by_reason.setdefault(missing, []).append(name)
    for missing, names in names_by_reason.items():
        print(f"== leaving out {', '.join(names)}: needs {missing}", flush=True)


def _show_output(unshown: dict[str, BufferedReader], ended: Container[str]) -> None:
    """Print the new output of the logs up to the first running stage, and drop those that ended."""
    for name, reader in list(unshown.items()):
        sys.stdout.buffer.write(reader.read())
        sys.stdout.flush()
        if name not in ended:
            return
        del unshown[name]


def _run_stage(stage: Stage, log: Path, strict: bool) -> Generator[Outcome | None]:
    """Yield None while the stage runs, and then its outcome."""
    began, report, results = time.monotonic(), log.with_suffix(".xml"), []
    report.unlink(missing_ok=True)
    if missing := stage.missing():
        log.write_text(f"== {log.stem}: not run, because it needs {missing}\n")
        yield Outcome(passed=not (strict or stage.is_required), missing=missing)
        return
    # The output goes to a file, not a pipe: a daemon that a test leaves would hold a pipe open.
    with log.open("ab", buffering=0) as output:
        for command in stage.commands:
            output.write(f"== {log.stem}: {shlex.join(command)[:100]}\n".encode())
            words = [word.replace(REPORT, str(report)) for word in command]
            results.append((yield from _run_command(words, output, stage.command_s_max)))
    skipped = _skipped_tests(report)
    if all(results) and not skipped:
        stage.on_success()
    is_complete = not skipped or not strict or stage.may_skip
    yield Outcome(all(results) and is_complete, time.monotonic() - began, skipped=skipped)


def _run_command(
    command: Command, output: BinaryIO, seconds_max: float
) -> Generator[None, None, bool]:
    """Run a command that appends to `output`, and yield while it runs. Return True on success."""
    environment = {**os.environ, "PYTHONUNBUFFERED": "1"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)  # or a member compiles itself at each start
    try:
        process = subprocess.Popen(
            command, cwd=ROOT, env=environment, stdout=output, stderr=subprocess.STDOUT
        )
    except FileNotFoundError:
        output.write(f"{command[0]} does not exist; run `make dev` first\n".encode())
        return False
    with process:  # After Ctrl-C, this waits for the command's own cleanup.
        if (yield from _ends_within(process, seconds_max)):
            return process.returncode == 0
        process.send_signal(signal.SIGINT)
        if not (yield from _ends_within(process, CLEANUP_S_MAX)):
            process.kill()
    output.write(f"\nThe command was interrupted at its limit of {seconds_max:.0f} s.\n".encode())
    return False


def _ends_within(process: subprocess.Popen[bytes], seconds: float) -> Generator[None, None, bool]:
    deadline = time.monotonic() + seconds
    while process.poll() is None and time.monotonic() < deadline:
        yield
    return process.returncode is not None


def _skipped_tests(report: Path) -> Counter[str]:
    """Count the skipped tests in pytest's JUnit report by reason. Expected failures have run."""
    if not report.exists():
        return Counter()
    skipped = ET.parse(report).iter("skipped")
    return Counter(
        each.get("message", "") for each in skipped if each.get("type") != "pytest.xfail"
    )


def _print_slowest_tests(reports: Sequence[Path]) -> None:
    cases = [c.attrib for each in reports if each.exists() for c in ET.parse(each).iter("testcase")]
    timed = [(float(c["time"]), f"{c['classname']}::{c['name']}") for c in cases if "name" in c]
    if timed:
        print("\n== slowest tests")
    for seconds, name in sorted(timed, reverse=True)[:10]:
        print(f"{seconds:6.1f} s  {name}")


def _print_summary(
    stages: Mapping[str, Stage], outcomes: Mapping[str, Outcome], logs: Path, total_s: float
) -> None:
    print("\n== summary")
    for name, outcome in outcomes.items():
        if outcome.missing:
            verdict = "NOT RUN" if outcome.passed else "FAILED, not run"
            verdict += f": needs {outcome.missing}"
        else:
            log = os.path.relpath(logs / f"{name}.log")
            verdict = "passed" if outcome.passed else f"FAILED, see {log}"
            if budget_s := stages[name].budget_s:
                verdict += f" ({'OVER ' if outcome.seconds > budget_s else ''}budget {budget_s} s)"
        print(f"{name:22} {outcome.seconds:6.0f} s  {verdict}")
        for reason, count in outcome.skipped.items():
            print(f"{'':33}{count} {'test' if count == 1 else 'tests'} SKIPPED: {reason}")
    failed = [name for name, outcome in outcomes.items() if not outcome.passed]
    incomplete = [name for name, outcome in outcomes.items() if outcome.missing or outcome.skipped]
    verdict = f"FAILED: {', '.join(failed)}" if failed else "passed"
    if incomplete and not failed:
        verdict += f", but incomplete: {', '.join(incomplete)}"
    print(f"{'total':22} {total_s:6.0f} s  {verdict}")
