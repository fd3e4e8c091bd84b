"""Tests of the stage runner and of the check that every test belongs to a suite."""

from pathlib import Path

import pytest

import run_tests
from unselected_tests import is_selected


def test_failed_stage_does_not_hide_later_stages(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    plan = {"first": [("false",), ("echo", "still ran")], "second": [("echo", "also ran")]}

    assert not run_tests.run_stages(plan, tmp_path)

    first, second, total = capfd.readouterr().out.partition("== summary\n")[2].splitlines()
    assert "FAILED" in first
    assert second.endswith("passed")
    assert total.endswith("FAILED: first")
    assert "still ran\n" == (tmp_path / "first.log").read_text()
    assert "also ran\n" == (tmp_path / "second.log").read_text()


def test_run_succeeds_when_every_command_succeeds(tmp_path: Path) -> None:
    assert run_tests.run_stages({"only": [("true",)]}, tmp_path)


def test_missing_program_fails_its_stage(tmp_path: Path) -> None:
    assert not run_tests.run_stages({"only": [("no-such-program",)]}, tmp_path)


@pytest.mark.parametrize(
    ("path", "markers", "expected"),
    [
        ("tests/unit/faunadb/test_x.py", set(), True),
        ("tests/e2e/test_x.py", {"e2e"}, True),
        ("tests/e2e/test_scale.py", {"e2e", "extended"}, True),
        ("tests/e2e/test_x.py", {"e2e", "extended"}, False),
        ("tests/e2e/test_x.py", set(), False),
        ("tests/unit/faunadb/test_x.py", {"process"}, False),
        ("tests/unit/faunadb/test_x.py", {"extended"}, True),
        ("tests/lint/test_x.py", {"extended"}, False),
        ("tests/unlisted/test_x.py", set(), False),
    ],
)
def test_check_finds_tests_outside_both_suites(
    path: str, markers: set[str], expected: bool
) -> None:
    assert expected == is_selected(Path(path), markers)


def test_check_notices_a_stage_that_is_dropped_from_its_suite(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(run_tests.SUITES, "test", ["unit"])

    assert not is_selected(Path("tests/e2e/test_x.py"), {"e2e"})
