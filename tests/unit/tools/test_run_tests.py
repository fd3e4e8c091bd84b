"""Tests of the suites, and of the check that every test belongs to a suite."""

from pathlib import Path

import pytest

import run_tests
from stage_runner import Stage
from unselected_tests import is_selected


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
        ("tests/integration/disk/test_x.py", {"process", "alone"}, True),
        ("tests/integration/disk/test_x.py", {"process", "alone", "extended"}, True),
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


@pytest.mark.parametrize(("ci", "status"), [("", 0), ("false", 0), ("true", 1)])
def test_stage_that_cannot_run_fails_only_in_ci(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, ci: str, status: int
) -> None:
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(run_tests, "ROOT", tmp_path)
    monkeypatch.setitem(run_tests.STAGES, "e2e", Stage([("true",)], lambda: "root"))

    assert status == run_tests.main(["e2e"])
