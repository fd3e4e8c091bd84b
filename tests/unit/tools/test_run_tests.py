"""Tests of the tiers and areas, and that every test belongs to them."""

import itertools
from pathlib import Path

import pytest

import run_tests
from qualification import STEPS
from run_tests import AREAS, SELECTIONS, Selection, named_stages, paths_of
from stage_runner import ROOT, Stage

MODULES = [str(path.relative_to(ROOT)) for path in ROOT.glob("tests/**/test_*.py")]
MARKERS = ("alone", "sim", "gate", "tools", "slow")
MARKER_SETS = [set(each) for size in range(6) for each in itertools.combinations(MARKERS, size)]


def count_runs(module: str, markers: set[str], selections: list[Selection]) -> int:
    return sum(
        module.startswith(each.paths)
        and module not in each.ignored
        and markers.issuperset(each.markers)
        and markers.isdisjoint(each.excluded)
        for each in selections
    )


def selections_of(names: str) -> list[Selection]:
    commands = [
        command for stage in named_stages(names.split()).values() for command in stage.commands
    ]
    return [
        each
        for each in SELECTIONS.values()
        if any(command[-len(each.arguments) :] == each.arguments for command in commands)
    ]


def test_full_tier_runs_every_test_once_whatever_its_markers() -> None:
    full = selections_of("test-full")

    for module, markers in itertools.product(MODULES, MARKER_SETS):
        assert 1 == count_runs(module, markers, full), (module, markers)


@pytest.mark.slow
def test_qualification_runs_every_extended_test_once() -> None:
    selections = [each for step in STEPS.values() for each in selections_of(step.stages)]

    for module, markers in itertools.product(MODULES, [(), ("alone",), ("generated", "sim")]):
        assert 1 == count_runs(module, {"extended", *markers}, selections), (module, markers)


def test_gate_runs_a_test_with_servers_only_if_it_is_marked() -> None:
    gate = selections_of("test")

    for module in ("tests/integration/disk/test_new.py", "tests/e2e/test_new.py"):
        assert 0 == count_runs(module, {"process", "e2e"}, gate)
        assert 1 == count_runs(module, {"gate"}, gate)


def test_every_module_is_in_an_area() -> None:
    paths = tuple(paths_of(list(AREAS)))

    assert [] == [module for module in MODULES if not module.startswith(paths)]


def test_area_limits_the_tests_and_the_mutations() -> None:
    stages = named_stages(["test-full"], ["query"])

    assert "e2e" not in stages
    assert "tests/unit/faunadb/fql" in stages["unit"].commands[0]
    assert "tests/unit" not in stages["unit"].commands[0]
    assert "fql/" in stages["mutation"].commands[0]
    assert "fauna_operator/" not in stages["mutation"].commands[0]
    assert "mutation" not in named_stages(["test-full"], ["docs"])


def test_each_full_run_has_new_simulator_seeds() -> None:
    first, second = (named_stages(["test-full"])["new-seeds"].commands for _ in range(2))

    assert first != second


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("ci", "status"), [("", 0), ("false", 0), ("true", 1)])
def test_stage_that_cannot_run_fails_only_in_ci(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, ci: str, status: int
) -> None:
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(run_tests, "ROOT", tmp_path)
    stages = {"e2e": Stage([("true",)], lambda: "root")}
    monkeypatch.setattr(run_tests, "all_stages", lambda _: stages)

    assert status == run_tests.main(["e2e"])


def test_stage_waits_only_for_earlier_stages() -> None:
    """The runner ignores any other name in `after`, so a misspelling would go unnoticed."""
    names = list(run_tests.all_stages())

    for position, stage in enumerate(run_tests.all_stages().values()):
        assert set(stage.after or ()) <= set(names[:position])


def test_stages_that_are_named_together_keep_the_order_of_the_suite() -> None:
    assert ["dev", "e2e", "e2e-alone"] == list(run_tests.named_stages(["e2e-alone", "dev", "e2e"]))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "arguments", [[], ["unti"], ["qualify", "nothing"], ["test-full", "nothing"]]
)
def test_unknown_name_is_a_usage_error(arguments: list[str]) -> None:
    assert 64 == run_tests.main(arguments)
