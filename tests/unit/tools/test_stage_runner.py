"""Tests of the execution of stages and of their summary."""

import os
import signal
import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from stage_runner import REPORT, ROOT, Stage, run_stages

SKIPPING_TESTS = """
import pytest

@pytest.mark.skip(reason="needs root")
@pytest.mark.parametrize("number", [1, 2])
def test_skipped(number): ...

@pytest.mark.xfail
def test_expected_failure(): assert False
"""


def summary(capfd: pytest.CaptureFixture[str]) -> list[str]:
    """Return the lines of the summary, without the columns that hold the name and the time."""
    return [line[33:] for line in capfd.readouterr().out.partition("== summary\n")[2].splitlines()]


@pytest.fixture
def skipping(tmp_path: Path) -> Stage:
    """A stage in which pytest skips two tests."""
    tests = tmp_path / "test_skipping.py"
    tests.write_text(SKIPPING_TESTS)
    pytest_command = ("env", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1", sys.executable, "-m", "pytest")
    return Stage([(*pytest_command, f"--junitxml={REPORT}", str(tests))])


@pytest.mark.slow
def test_failed_stage_does_not_hide_later_stages(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    plan = {
        "first": Stage([("false",), ("echo", "still ran")]),
        "second": Stage([("echo", "also ran")]),
    }

    assert not run_stages(plan, tmp_path)

    first, second, total = capfd.readouterr().out.partition("== summary\n")[2].splitlines()
    assert "FAILED" in first
    assert second.endswith("passed")
    assert total.endswith("FAILED: first")
    assert (tmp_path / "first.log").read_text().endswith("\nstill ran\n")
    assert "== second: echo 'also ran'\nalso ran\n" == (tmp_path / "second.log").read_text()


def test_run_succeeds_when_every_command_succeeds(tmp_path: Path) -> None:
    assert run_stages({"only": Stage([("true",)])}, tmp_path)


def test_missing_program_fails_its_stage(tmp_path: Path) -> None:
    assert not run_stages({"only": Stage([("no-such-program",)])}, tmp_path)


def test_stage_that_cannot_run_is_named_with_its_reason(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    plan = {"first": Stage([("false",)], lambda: "root"), "second": Stage([("true",)])}

    assert run_stages(plan, tmp_path)
    assert ["NOT RUN: needs root", "passed", "passed, but incomplete: first"] == summary(capfd)


def test_stages_that_cannot_run_are_named_first(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    impossible = Stage([("true",)], lambda: "root")

    run_stages({"first": Stage([("true",)]), "second": impossible, "third": impossible}, tmp_path)

    assert capfd.readouterr().out.startswith("== leaving out second, third: needs root\n")


def test_stage_that_cannot_run_fails_a_strict_run(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    plan = {"first": Stage([("true",)], lambda: "root"), "second": Stage([("true",)])}

    assert not run_stages(plan, tmp_path, strict=True)
    assert ["FAILED, not run: needs root", "passed", "FAILED: first"] == summary(capfd)


@pytest.mark.slow
def test_skipped_tests_are_counted_by_reason(
    skipping: Stage, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    assert run_stages({"only": skipping}, tmp_path)
    assert ["passed", "2 tests SKIPPED: needs root", "passed, but incomplete: only"] == summary(
        capfd
    )


@pytest.mark.slow
@pytest.mark.parametrize("may_skip", [False, True])
def test_skipped_tests_fail_a_strict_run_unless_the_stage_may_skip(
    skipping: Stage, tmp_path: Path, may_skip: bool
) -> None:
    stage = replace(skipping, may_skip=may_skip)

    assert may_skip == run_stages({"only": stage}, tmp_path, strict=True)


@pytest.mark.slow
def test_report_of_an_earlier_run_is_ignored(skipping: Stage, tmp_path: Path) -> None:
    run_stages({"only": skipping}, tmp_path)

    assert run_stages({"only": Stage([("true",)])}, tmp_path, strict=True)


@pytest.mark.slow
def test_stage_waits_for_the_stages_that_it_names_and_by_default_for_all(tmp_path: Path) -> None:
    started, ended = tmp_path / "started", tmp_path / "ended"
    script = f"until test -e {started}; do sleep 0.05; done; sleep 0.5; touch {ended}"
    plan = {
        "slow": Stage([("timeout", "120", "sh", "-c", script)]),
        "beside": Stage([("touch", str(started))], after=["absent"]),
        "after-slow": Stage([("test", "-e", str(ended))], after=["slow"]),
        "after-all": Stage([("test", "-e", str(ended))]),
    }

    assert run_stages(plan, tmp_path)


def test_output_of_concurrent_stages_is_shown_in_their_order(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    script = f"until test -e {tmp_path}/done; do sleep 0.05; done; echo $((6 * 7)) errors; false"
    plan = {
        "first": Stage([("timeout", "120", "sh", "-c", script)]),
        "second": Stage([("sh", "-c", f"echo $((3 * 3)) passed; touch {tmp_path}/done")], after=[]),
    }

    assert not run_stages(plan, tmp_path)
    output = capfd.readouterr().out
    assert output.index("42 errors") < output.index("9 passed")


@pytest.mark.slow
def test_command_is_interrupted_at_its_limit_and_can_clean_up(tmp_path: Path) -> None:
    script = f"trap 'touch {tmp_path}/cleaned; exit 0' INT; while true; do sleep 0.1; done"
    stage = Stage([("env", "--default-signal=INT", "sh", "-c", script)], command_s_max=2)

    assert not run_stages({"only": stage}, tmp_path)
    assert (tmp_path / "cleaned").exists()
    assert "interrupted at its limit of 2 s" in (tmp_path / "only.log").read_text()


@pytest.mark.slow
def test_success_is_reported_only_for_a_stage_that_ran_and_passed_completely(
    skipping: Stage, tmp_path: Path
) -> None:
    reported: list[str] = []
    plan = {
        "passing": Stage([("true",)]),
        "failing": Stage([("false",), ("true",)]),
        "not-run": Stage([("true",)], lambda: "root"),
        "skipping": skipping,
    }

    run_stages(
        {n: replace(s, on_success=partial(reported.append, n)) for n, s in plan.items()}, tmp_path
    )

    assert ["passing"] == reported


def test_no_command_starts_after_an_interrupt(tmp_path: Path) -> None:
    program = f"""
import pathlib, signal
from stage_runner import Stage, run_stages
signal.signal(signal.SIGINT, signal.default_int_handler)
later = ("touch", "{tmp_path}/started")
plan = {{"first": Stage([("sh", "-c", "kill -INT 0"), later]), "second": Stage([later])}}
run_stages(plan, pathlib.Path("{tmp_path}"))
"""

    result = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONPATH": str(ROOT / "tools")},
        start_new_session=True,
        check=False,
    )

    assert -signal.SIGINT == result.returncode
    assert not (tmp_path / "started").exists()
    assert b"" == (tmp_path / "second.log").read_bytes()


@pytest.mark.slow
def test_summary_shows_budgets_and_the_slowest_tests(
    skipping: Stage, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    plan = {"slow": replace(skipping, budget_s=0.001), "quick": Stage([("true",)], budget_s=900)}

    assert run_stages(plan, tmp_path)

    output = capfd.readouterr().out.partition("== slowest tests")[2]
    assert "::test_expected_failure" in output
    assert "passed (OVER budget 0.001 s)" in output
    assert "passed (budget 900 s)" in output
