"""Checks that the performance page shows the recorded results, and judges them correctly."""

import importlib
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture
def report(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(ROOT)
    return importlib.import_module("bench.compare.report")


def test_page_and_charts_are_generated_from_the_result_file(report: ModuleType) -> None:
    """If this fails, run `make bench NAME=compare.report`."""
    generated = report.Report(report.results.read(report.results.RESULTS))
    page, charts = report.PAGE.read_text(), report.PAGE.with_name(report.CHARTS).glob("*.svg")
    readme = report.README.read_text()

    assert generated.page(page) == page
    assert generated.page(readme) == readme
    assert set(generated.sections) == {found[2] for found in report.SECTION.finditer(page + readme)}
    assert generated.charts == {path.name: path.read_text() for path in charts}


@pytest.mark.usefixtures("report")
def test_storage_tables_are_generated_from_the_result_files() -> None:
    """If this fails, run `make bench NAME=sizing_report`."""
    pages = importlib.import_module("bench.sizing_report").pages()

    assert pages == {path: path.read_text() for path in pages}


@pytest.mark.parametrize(
    ("workload", "ours", "errors", "expected"),
    [
        ("create", [150, 200, 900], 0, "| 2.00 | at least 2 | met |"),
        ("create", [150, 199, 900], 0, "| 1.99 | at least 2 | **missed** |"),
        ("create", [900], 1, "| at least 2 | not measured |"),
        ("index-page", [200], 0, "| 2.00 | at most 2 | met |"),
        ("index-page", [201], 0, "| 2.01 | at most 2 | **missed** |"),
    ],
)
def test_target_is_judged_by_the_median_of_runs_without_errors(
    report: ModuleType, workload: str, ours: list[int], errors: int, expected: str
) -> None:
    def run(system: str, value: int, errors: int = 0) -> dict[str, Any]:
        figures = {"per_second": value, "cpu_us": value, "errors": errors}
        return {"system": system, "workload": workload, "clients": 64, **figures}

    runs = [run("etcd", 100), run("postgresql", 100), *(run("faunadb", n, errors) for n in ours)]
    machine = {"processors": 2, "load_average_1_min": 0, "fdatasync_us": 1}
    part = {"date": "", "versions": {}, "machine": machine, "seconds": 1, "failures": []}
    parts = {name: part | {"runs": runs} for name in ("basic", "large")}
    title = "| Create, 64 clients" if workload == "create" else "| Index page"

    targets = report.Report({"parts": parts, "profiles": {}}).sections["targets"]

    (line,) = (line for line in targets.splitlines() if line.startswith(title))
    assert line.endswith(expected)
