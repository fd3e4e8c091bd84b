"""Tests of the suites, and of the check that every test belongs to a suite."""

from pathlib import Path

import pytest

import run_tests
from stage_runner import Stage
from unselected_tests import is_selected, selections_in_use


@pytest.mark.parametrize(
    ("path", "markers", "expected"),
    [
        ("tests/unit/faunadb/test_x.py", set(), True),
        ("tests/e2e/test_x.py", {"e2e"}, True),
        ("tests/e2e/test_scale.py", {"e2e", "extended"}, True),
        ("tests/e2e/test_x.py", {"e2e", "extended"}, False),
        ("tests/e2e/test_x.py", {"e2e", "alone"}, True),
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
    assert expected == is_selected(Path(path), markers, selections_in_use())


def test_check_notices_a_stage_that_is_dropped_from_its_suite(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(run_tests.SUITES, "test", ["unit"])

    assert not is_selected(Path("tests/e2e/test_x.py"), {"e2e"}, selections_in_use())


@pytest.mark.parametrize(("ci", "status"), [("", 0), ("false", 0), ("true", 1)])
def test_stage_that_cannot_run_fails_only_in_ci(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, ci: str, status: int
) -> None:
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(run_tests, "ROOT", tmp_path)
    monkeypatch.setitem(run_tests.STAGES, "e2e", Stage([("true",)], lambda: "root"))

    assert status == run_tests.main(["e2e"])


def test_stage_waits_only_for_earlier_stages() -> None:
    """The runner ignores any other name in `after`, so a misspelling would go unnoticed."""
    names = list(run_tests.STAGES)

    for position, stage in enumerate(run_tests.STAGES.values()):
        assert set(stage.after or ()) <= set(names[:position])


def test_stages_that_are_named_together_keep_the_order_of_the_suite() -> None:
    assert ["dev", "e2e", "e2e-alone"] == list(run_tests.named_stages(["e2e-alone", "dev", "e2e"]))


@pytest.mark.parametrize(
    "arguments", [[], ["unti"], ["extended", "e2e-nothing"], ["changed", "no-such-commit"]]
)
def test_unknown_name_is_a_usage_error(arguments: list[str]) -> None:
    assert 64 == run_tests.main(arguments)
