"""The execution of test stages, with a log for each stage and a summary at the end.

Every stage that can run does run, even after an earlier one has failed. The summary names each
stage that did not run and each reason for a skipped test. A strict run counts both as failures.

This module uses only the standard library, because it runs before the virtual environment exists.
"""

import os
import shlex
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from multiprocessing.pool import AsyncResult, ThreadPool
from pathlib import Path
from xml.etree import ElementTree as ET

ROOT = Path(__file__).parent.parent
REPORT = "{report}"  # In a command, this stands for the path of the stage's JUnit report.

Command = Sequence[str]


@dataclass(frozen=True)
class Stage:
    """Commands that run in order, and the conditions for running them."""

    commands: Sequence[Command]
    # Returns a phrase for what the machine lacks, or "" if the stage can run.
    missing: Callable[[], str] = lambda: ""
    # A background stage runs beside the stages that follow it. Its output is shown afterwards.
    in_background: bool = False
    # An exclusive stage starts only when all background stages have ended.
    is_exclusive: bool = False
    # Whether a strict run accepts skipped tests, because the user has asked for fewer tests.
    may_skip: bool = False


@dataclass(frozen=True)
class Outcome:
    """The result of a stage. `missing` is not empty if the stage did not run."""

    passed: bool
    seconds: float = 0.0
    missing: str = ""
    skipped: Mapping[str, int] = field(default_factory=dict)  # the number of tests by reason


def run_stages(stages: Mapping[str, Stage], logs: Path, *, strict: bool = False) -> bool:
    """Run the stages and print a summary. Return True if none has failed."""
    logs.mkdir(parents=True, exist_ok=True)
    began = time.monotonic()
    outcomes: dict[str, Outcome] = {}
    background: dict[str, AsyncResult[Outcome]] = {}

    def finish_background() -> None:
        while background:
            name, result = background.popitem()
            print(f"== {name}: waiting for the background stage to end", flush=True)
            outcomes[name] = result.get()
            print((logs / f"{name}.log").read_text(errors="replace"), end="", flush=True)

    with ThreadPool(len(stages)) as pool:  # Its threads do not delay the exit after Ctrl-C.
        for name, stage in stages.items():
            log = logs / f"{name}.log"
            log.write_bytes(b"")
            if missing := stage.missing():
                print(f"== {name}: not run, because it needs {missing}", flush=True)
                outcomes[name] = Outcome(passed=not strict, missing=missing)
            elif stage.in_background:
                print(f"== {name}: started in the background", flush=True)
                background[name] = pool.apply_async(_run_stage, (stage, log, strict))
            else:
                if stage.is_exclusive:
                    finish_background()
                outcomes[name] = _run_stage(stage, log, strict)
        finish_background()
    _print_summary({name: outcomes[name] for name in stages}, logs, time.monotonic() - began)
    return all(outcome.passed for outcome in outcomes.values())


def _run_stage(stage: Stage, log: Path, strict: bool) -> Outcome:
    began, report, results = time.monotonic(), log.with_suffix(".xml"), []
    report.unlink(missing_ok=True)
    environment = {**os.environ, "PYTHONUNBUFFERED": "1"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)  # or a member compiles itself at each start
    for command in stage.commands:
        if not stage.in_background:
            print(f"== {log.stem}: {shlex.join(command)[:100]}", flush=True)
        words = [word.replace(REPORT, str(report)) for word in command]
        results.append(_run_command(words, environment, log, echo=not stage.in_background))
    skipped = _skipped_tests(report)
    is_complete = not skipped or not strict or stage.may_skip
    return Outcome(all(results) and is_complete, time.monotonic() - began, skipped=skipped)


def _run_command(
    command: Command, environment: Mapping[str, str], log: Path, *, echo: bool
) -> bool:
    """Run a command and append its output to `log`. Return True on success."""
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
                if echo:
                    sys.stdout.buffer.write(reader.read())
                    sys.stdout.flush()
                if status is not None:
                    return status == 0
                time.sleep(0.1)


def _skipped_tests(report: Path) -> Counter[str]:
    """Count the skipped tests in pytest's JUnit report by reason. Expected failures have run."""
    if not report.exists():
        return Counter()
    skipped = ET.parse(report).iter("skipped")
    return Counter(
        each.get("message", "") for each in skipped if each.get("type") != "pytest.xfail"
    )


def _print_summary(outcomes: Mapping[str, Outcome], logs: Path, total_s: float) -> None:
    print("\n== summary")
    for name, outcome in outcomes.items():
        if outcome.missing:
            verdict = "NOT RUN" if outcome.passed else "FAILED, not run"
            verdict += f": needs {outcome.missing}"
        else:
            log = os.path.relpath(logs / f"{name}.log")
            verdict = "passed" if outcome.passed else f"FAILED, see {log}"
        print(f"{name:22} {outcome.seconds:6.0f} s  {verdict}")
        for reason, count in outcome.skipped.items():
            print(f"{'':33}{count} {'test' if count == 1 else 'tests'} SKIPPED: {reason}")
    failed = [name for name, outcome in outcomes.items() if not outcome.passed]
    incomplete = [name for name, outcome in outcomes.items() if outcome.missing or outcome.skipped]
    verdict = f"FAILED: {', '.join(failed)}" if failed else "passed"
    if incomplete and not failed:
        verdict += f", but incomplete: {', '.join(incomplete)}"
    print(f"{'total':22} {total_s:6.0f} s  {verdict}")
