"""Tests of the execution of stages and of their summary."""

import sys
from dataclasses import replace
from pathlib import Path

import pytest

from stage_runner import REPORT, Stage, run_stages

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
    assert "still ran\n" == (tmp_path / "first.log").read_text()
    assert "also ran\n" == (tmp_path / "second.log").read_text()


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


def test_stage_that_cannot_run_fails_a_strict_run(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    plan = {"first": Stage([("true",)], lambda: "root"), "second": Stage([("true",)])}

    assert not run_stages(plan, tmp_path, strict=True)
    assert ["FAILED, not run: needs root", "passed", "FAILED: first"] == summary(capfd)


def test_skipped_tests_are_counted_by_reason(
    skipping: Stage, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    assert run_stages({"only": skipping}, tmp_path)
    assert ["passed", "2 tests SKIPPED: needs root", "passed, but incomplete: only"] == summary(
        capfd
    )


@pytest.mark.parametrize("may_skip", [False, True])
def test_skipped_tests_fail_a_strict_run_unless_the_stage_may_skip(
    skipping: Stage, tmp_path: Path, may_skip: bool
) -> None:
    stage = replace(skipping, may_skip=may_skip)

    assert may_skip == run_stages({"only": stage}, tmp_path, strict=True)


def test_report_of_an_earlier_run_is_ignored(skipping: Stage, tmp_path: Path) -> None:
    run_stages({"only": skipping}, tmp_path)

    assert run_stages({"only": Stage([("true",)])}, tmp_path, strict=True)


def test_background_stage_runs_beside_the_next_and_ends_before_an_exclusive_one(
    tmp_path: Path,
) -> None:
    started, ended = tmp_path / "started", tmp_path / "ended"
    script = f"until test -e {started}; do sleep 0.05; done; sleep 0.5; touch {ended}"
    plan = {
        "background": Stage([("timeout", "120", "sh", "-c", script)], in_background=True),
        "next": Stage([("touch", str(started))]),
        "exclusive": Stage([("test", "-e", str(ended))], is_exclusive=True),
    }

    assert run_stages(plan, tmp_path)


def test_failed_background_stage_fails_the_run_and_shows_its_output(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    stage = Stage([("sh", "-c", "echo $((6 * 7)) errors; false")], in_background=True)

    assert not run_stages({"only": stage}, tmp_path)
    assert "42 errors" in capfd.readouterr().out
