"""Tests of the tiers and areas, and that every test belongs to them."""

import itertools
from pathlib import Path
from types import SimpleNamespace

import pytest

import run_tests
import slow_tests
from run_tests import AREAS, PARTS, SELECTIONS, Selection, named_stages, paths_of
from stage_runner import ROOT, Stage

MODULES = [str(path.relative_to(ROOT)) for path in ROOT.glob("tests/**/test_*.py")]
MARKERS = ("alone", "sim", "gate", "tools")
MARKER_SETS = [set(each) for size in range(5) for each in itertools.combinations(MARKERS, size)]


def count_runs(module: str, markers: set[str], selections: list[Selection]) -> int:
    return sum(
        module.startswith(each.paths)
        and markers.issuperset(each.markers)
        and markers.isdisjoint(each.excluded)
        for each in selections
    )


def selections_of(tier: str) -> list[Selection]:
    commands = [command for stage in named_stages([tier]).values() for command in stage.commands]
    return [
        each
        for each in SELECTIONS.values()
        if any(command[-len(each.arguments) :] == each.arguments for command in commands)
    ]


def test_full_tier_runs_every_test_once_whatever_its_markers() -> None:
    full = selections_of("test-full")

    for module, markers in itertools.product(MODULES, MARKER_SETS):
        assert 1 == count_runs(module, markers, full), (module, markers)


def test_every_extended_test_is_in_a_part() -> None:
    """Parts are found by the marker's text, so a helper module must not apply it."""
    for path in ROOT.glob("tests/**/*.py"):
        if "mark.extended" in path.read_text():
            assert count_runs(str(path.relative_to(ROOT)), {"extended"}, [*PARTS.values()]), path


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
    assert "mutation" not in named_stages(["test-full"], ["operator"])


def test_each_full_run_has_new_simulator_seeds() -> None:
    first, second = (named_stages(["test-full"])["new-seeds"].commands for _ in range(2))

    assert first != second


@pytest.mark.parametrize("speed", [1, 10])
def test_slow_functions_keep_the_cases_that_fit_on_any_machine(speed: int) -> None:
    seconds = {"slow": [980.0], "seeds": [0.125] * 80, "table": [0.01] * 1000, "quick": [0.1]}

    scaled = {name: [each / speed for each in cases] for name, cases in seconds.items()}

    assert {"slow": 0, "seeds": 2} == slow_tests.cases_to_run(scaled)


def test_only_listed_functions_lose_cases(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(slow_tests, "LIST", tmp_path / "list")
    slow_tests.LIST.write_text("# header\n0 slow\n2 seeds\n1 removed\n")
    names = ["slow", "new", *(f"seeds[{number}]" for number in range(6))]
    items = [type("Item", (), {"nodeid": name}) for name in names]
    config = SimpleNamespace(hook=SimpleNamespace(pytest_deselected=lambda **_: None))

    slow_tests.pytest_collection_modifyitems(config, items)

    assert ["new", "seeds[0]", "seeds[3]"] == [item.nodeid for item in items]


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


@pytest.mark.parametrize(
    "arguments", [[], ["unti"], ["extended", "e2e-nothing"], ["test-full", "nothing"]]
)
def test_unknown_name_is_a_usage_error(arguments: list[str]) -> None:
    assert 64 == run_tests.main(arguments)
