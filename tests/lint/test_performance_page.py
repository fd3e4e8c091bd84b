"""Checks that the README and the performance page show one valid run of the benchmark."""

import importlib
import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from statistics import fmean
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest

from qualification import RECORD
from support.yaml_text import load_yaml

ROOT = Path(__file__).parents[2]
FIGURE = re.compile(r"\d\s*(times|x\b|×|[mµ]s\b|MB/s|(\w+ )?(per|a) second)|(twice|times) as")  # noqa: RUF001
Parts = dict[str, dict[str, Any]]


@pytest.fixture
def report(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(ROOT)
    return importlib.import_module("bench.compare.report")


@pytest.fixture
def parts(report: ModuleType) -> Parts:
    """The results of a complete run, in which this database has twice the throughput of etcd."""
    return {
        name: {
            "date": f"2030-01-01T00:0{number}",
            "versions": dict.fromkeys(("faunadb", "etcd", "mongodb", "postgresql"), "abc"),
            "machine": {"processors": 2, "fdatasync_us": 1},
            "seconds": 5,
            "documents": 10,
            "large_documents": 100,
            "runs": [run("faunadb", 200), run("etcd", 100)] if name == "basic" else [],
            "failures": [],
            "is_finished": True,
        }
        for number, name in enumerate(report.publication.PARTS)
    }


def run(system: str, value: int, **fields: float) -> dict[str, Any]:
    figures = {"per_second": value, "cpu_us": value, "errors": 0, "other_cores": 0.05}
    return {"system": system, "workload": "create", "clients": 64, **figures, **fields}


def test_page_and_charts_are_generated_from_the_result_file(report: ModuleType) -> None:
    """If this fails, run `make bench NAME=compare.report`."""
    generated = report.Report(report.results.read(report.results.RESULTS))
    pages = [path.read_text() for path in (report.PAGE, report.README, report.DETAILS)]
    charts = report.PAGE.with_name(report.CHARTS).glob("*.svg")

    assert list(map(generated.page, pages)) == pages
    assert set(generated.sections) == {each[2] for each in report.SECTION.finditer("".join(pages))}
    assert generated.charts == {path.name: path.read_text() for path in charts}


def test_recorded_results_can_be_published(report: ModuleType) -> None:
    recorded = report.results.read(report.results.RESULTS)

    assert not recorded or {} == report.publication.objections(recorded)


def test_recorded_operations_can_be_published(report: ModuleType) -> None:
    recorded = report.results.read(report.operations_report.RESULTS)

    assert [] == list(report.operations_report.objections(recorded))


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda parts: parts.pop("move"), "it has not run"),
        (lambda parts: parts["move"].update(commit="def"), "`commit` was def"),
        (lambda parts: parts["move"].update(commit="abc (modified)"), "uncommitted"),
        (lambda parts: parts["move"].update(megabytes=1), "`megabytes` was 1"),
        (lambda parts: parts["move"].update(other_cores=1), "used 1 cores"),
    ],
)
def test_generator_refuses_operations_of_a_mixed_or_disturbed_run(
    report: ModuleType,
    tmp_path: Path,
    *,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    change: Callable[[Parts], object],
    reason: str,
) -> None:
    operations = report.operations_report
    monkeypatch.setattr(report, "PAGE", tmp_path / "missing.md")
    monkeypatch.setattr(operations, "RESULTS", tmp_path / "operations.json")
    conditions = {"date": "2030", "commit": "abc", "megabytes": 10, "processors": 2}
    figures = {"duration_s": 8.2, "pause_s": 0.44, "failed_writes": 0, "driver_failed_writes": 3}
    measured = {name: conditions | figures | {"other_cores": 0} for name in operations.TITLES}
    assert [] == list(operations.objections(measured))
    assert "| Kill the leader | 8 s | 0.44 s | 0 | 3 |" in operations.section(measured)
    change(measured)
    for name, part in measured.items():
        report.results.save(operations.RESULTS, name, part)

    assert 1 == report.main([])
    assert re.search(f"move cannot be published: .*{reason}", capsys.readouterr().err)


def test_comparison_and_scaling_were_measured_on_one_commit(report: ModuleType) -> None:
    scaling = importlib.import_module("bench.scaling_report").read()
    recorded = report.results.read(report.results.RESULTS)

    assert {scaling["commit"]} == set(map(report.publication.commit, recorded.values()))


def test_no_performance_figure_is_typed_by_hand(report: ModuleType) -> None:
    overload = importlib.import_module("bench.overload")
    results = json.loads(overload.RESULTS.read_text()) if overload.RESULTS.exists() else {}
    assert overload.page(results) == report.PAGE.read_text()
    tables = importlib.import_module("bench.sizing_report").performance_tables()
    generated = {f"| {' | '.join(row)} |" for table in tables for row in table}
    for path in report.README, report.PAGE, report.DETAILS:
        lines = report.SECTION.sub("", overload.SECTION.sub("", path.read_text())).splitlines()

        assert [] == [line for line in lines if FIGURE.search(line) and line not in generated]


@pytest.mark.usefixtures("report")
def test_storage_tables_are_generated_from_the_result_files() -> None:
    """If this fails, run `make bench NAME=sizing_report`."""
    pages = importlib.import_module("bench.sizing_report").pages()

    assert pages == {path: path.read_text() for path in pages}


@pytest.mark.usefixtures("report")
def test_chart_requests_the_cpu_that_was_measured_for_ten_clusters() -> None:
    sizing = importlib.import_module("bench.operator_report")
    values = load_yaml((ROOT / "charts/fauna-operator/values.yaml").read_text())

    needed = sizing.request_millicores(sizing.results.read(sizing.RESULTS), 10)

    assert needed <= int(values["resources"]["requests"]["cpu"].removesuffix("m"))


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda parts: parts.pop("large"), "it has not run"),
        (lambda parts: parts["large"].update(is_finished=False), "it was interrupted"),
        (lambda parts: parts["large"]["versions"].update(faunadb="def"), "the commit def"),
        (lambda parts: parts["large"]["versions"].update(faunadb="abc (modified)"), "uncommitted"),
        (
            lambda parts: parts["large"].update(failures=[{"system": "etcd", "error": "x"}]),
            "failed",
        ),
        (lambda parts: parts["large"].update(seconds=0.5), "took 0.5 s"),
        (lambda parts: parts["large"].update(runs=[run("etcd", 1, other_cores=1)]), "1.00 cores"),
    ],
)
def test_generator_refuses_results_and_names_the_part_to_repeat(
    report: ModuleType,
    parts: Parts,
    tmp_path: Path,
    *,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    change: Callable[[Parts], object],
    reason: str,
) -> None:
    monkeypatch.setattr(report, "PAGE", tmp_path / "missing.md")
    change(parts)
    for name, part in parts.items():
        report.results.save(tmp_path / "results.json", name, part)

    assert 1 == report.main([f"--results={tmp_path / 'results.json'}"])
    message = capsys.readouterr().err
    assert reason in message
    assert message.endswith('make bench ARGS="large"\n')


def test_baseline_is_neither_required_nor_shown(report: ModuleType, parts: Parts) -> None:
    without = report.Report(parts).sections
    parts["basic"]["versions"]["baseline"] = "def"
    parts["basic"]["runs"].append(run("baseline", 400))
    parts["basic"]["failures"].append({"system": "baseline", "error": "x"})

    assert {} == report.publication.objections(parts)
    assert without == report.Report(parts).sections
    ratios = importlib.import_module("bench.compare.ratios").describe(parts)
    assert re.search(r"against baseline\n +0.5  Create, 64 clients", ratios)


@pytest.mark.parametrize(
    ("ours", "errors", "expected"),
    [
        ([150, 200, 900], 0, "| Durable writes, 64 clients | 2.0 times faster |"),
        ([5], 0, "| Durable writes, 64 clients | 20 times slower |"),
        ([95], 0, "| Durable writes, 64 clients | about the same |"),
        ([900], 1, "This has not been measured yet."),
    ],
)
def test_summary_compares_the_medians_of_runs_without_errors(
    report: ModuleType, parts: Parts, ours: list[int], errors: int, expected: str
) -> None:
    parts["basic"]["runs"] = [run("etcd", 100), *(run("faunadb", n, errors=errors) for n in ours)]

    assert expected in report.Report(parts).sections["summary"].splitlines()


@pytest.mark.usefixtures("report")
def test_load_excludes_the_benchmark_and_the_orphans_of_its_servers() -> None:
    other_load = importlib.import_module("bench.compare.other_load")
    init, shell, benchmark, server, worker, compiler = range(1, 7)
    table = {
        init: other_load.Process(0, own_s=1, children_s=1000),
        shell: other_load.Process(init, own_s=2, children_s=1000),
        benchmark: other_load.Process(shell, own_s=1000, children_s=1000),
        server: other_load.Process(benchmark, own_s=1000, children_s=1000),
        worker: other_load.Process(server, own_s=1000, children_s=0),
        compiler: other_load.Process(shell, own_s=4, children_s=8),
    }

    assert 1 + 2 + 4 + 8 == other_load.others_cpu_s(table, benchmark)


@pytest.mark.usefixtures("report")
def test_load_includes_the_time_that_a_hypervisor_takes(tmp_path, monkeypatch):
    other_load = importlib.import_module("bench.compare.other_load")
    stat, row = tmp_path / "stat", {}
    monkeypatch.setattr(other_load, "STAT", stat)
    monkeypatch.setattr(other_load, "processes", dict)
    monkeypatch.setattr(other_load, "time", SimpleNamespace(monotonic=iter([0, 10]).__next__))

    stat.write_text("cpu  1 1 1 1 1 1 1 300 1 1\ncpu0 1 1 1 1 1 1 1 1 1 1\n")
    with other_load.recording_other_load(row):
        stat.write_text("cpu  9 9 9 9 9 9 9 800 9 9\ncpu0 9 9 9 9 9 9 9 9 9 9\n")

    assert {"other_cores": 0.5} == row


@pytest.mark.parametrize(
    ("path", "is_modified"),
    [
        ("database/new.py", True),
        ("bench/results/comparison.json", False),
        ("README.md", False),
        (RECORD, False),
    ],
)
def test_only_a_change_to_the_sources_marks_a_commit_as_modified(
    report: ModuleType, tmp_path: Path, path: str, is_modified: bool
) -> None:
    git = ["git", "-C", str(tmp_path), "-c", "user.name=test", "-c", "user.email=test@example.org"]
    subprocess.run([*git, "init", "--quiet"], check=True)
    subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--message=start"], check=True)
    (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / path).write_text("")

    assert is_modified == report.results.commit_of(tmp_path).endswith("(modified)")


def test_example_autoscaler_adds_members_for_reads_and_not_for_writes(report: ModuleType) -> None:
    """Each recorded run is scaled so that its busiest member uses one core."""
    example = load_yaml((ROOT / "examples/autoscale.yaml").read_text())["spec"]
    target = example["metrics"][0]["resource"]["target"]["averageValue"]
    threshold_cores = 1.1 * int(target.removesuffix("m")) / 1000  # with Kubernetes' tolerance
    scaling = importlib.import_module("bench.scaling_report").read()["runs"]
    basic = report.results.read(report.results.RESULTS)["basic"]["runs"]
    usages = [(run["workload"], run["member_cores"]) for run in scaling if run["members"] > 1]
    usages += [
        (run["workload"], run["member_cpu_us"]) for run in basic if run["system"] == "faunadb"
    ]

    scaled = {name for name, used in usages if fmean(used) / max(used) > threshold_cores}

    assert "pages" in scaled
    assert set() == scaled & {"create", "orders-high", "replication"}


def test_front_page_has_the_worst_loss_and_the_times_of_a_backup(
    report: ModuleType, parts: Parts
) -> None:
    scan = {"workload": "index-page"}  # not a row of the summary
    backup = {"workload": "backup-small"}
    parts["large"]["runs"] = [run("faunadb", 1) | scan, run("postgresql", 50) | scan]
    parts["catch-up"]["runs"] = [
        run("faunadb", 0, seconds=6) | backup,
        run("postgresql", 0, seconds=2) | backup,
    ]

    assert [
        "| Durable writes, 64 clients | 2.0 times faster |  |",
        "| Backup of small documents |  | 3.0 times slower |",
        "| Index page of 64 (the worst of this comparison) |  | 50 times slower |",
    ] == report.Report(parts).sections["front-page"].splitlines()[2:5]
