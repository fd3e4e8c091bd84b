"""Checks that the published figures, and the defaults that rest on them, agree with the results."""

import importlib
import json
import re
from pathlib import Path
from statistics import fmean
from types import ModuleType
from typing import Any

import pytest

from support.yaml_text import load_yaml

ROOT = Path(__file__).parents[2]
FIGURE = re.compile(r"\d\s*(times|x\b|×|[mµ]s\b|MB/s|(\w+ )?(per|a) second)|(twice|times) as")  # noqa: RUF001


@pytest.fixture
def tables(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(ROOT)
    return importlib.import_module("bench.tables.__main__")


def test_pages_are_generated_from_the_result_files(tables: ModuleType) -> None:
    """If this fails, run `make bench NAME=tables`."""
    read = tables.results.read
    compared = read(tables.results.RESULTS)

    assert {} == tables.publication.objections(compared)
    assert [] == list(tables.operations.objections(read(tables.operations.RESULTS)))
    assert tables.pages(compared) == {path: path.read_text() for path in tables.PAGES}


@pytest.mark.parametrize(
    "page", ["README.md", "docs/explanation/performance.md", "bench/results/README.md"]
)
def test_no_performance_figure_is_typed_by_hand(tables: ModuleType, page: str) -> None:
    lines = tables.SECTION.sub("", (ROOT / page).read_text()).splitlines()

    assert [] == list(filter(FIGURE.search, lines))


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"is_finished": False}, "it was interrupted"),
        ({"failures": [{"system": "etcd", "error": "x"}]}, "etcd failed"),
        ({"runs": [{"other_cores": 1}]}, "1.00 cores"),
    ],
)
def test_failed_or_disturbed_run_is_not_published(
    tables: ModuleType, change: dict[str, Any], reason: str
) -> None:
    parts = tables.results.read(tables.results.RESULTS)
    parts["large"] |= change

    message = tables.publication.explain(tables.publication.objections(parts))

    assert reason in message
    assert message.endswith('make bench ARGS="large"')


def test_chart_requests_the_cpu_that_was_measured_for_ten_clusters(tables: ModuleType) -> None:
    values = load_yaml((ROOT / "charts/fauna-operator/values.yaml").read_text())

    needed = tables.sizing.request_millicores(
        tables.results.read(tables.sizing.OPERATOR_RESULTS), 10
    )

    assert needed <= int(values["resources"]["requests"]["cpu"].removesuffix("m"))


def test_example_autoscaler_adds_members_for_reads_and_not_for_writes(tables: ModuleType) -> None:
    """Each recorded run is scaled so that its busiest member uses one core."""
    example = load_yaml((ROOT / "examples/autoscale.yaml").read_text())["spec"]
    target = example["metrics"][0]["resource"]["target"]["averageValue"]
    threshold_cores = 1.1 * int(target.removesuffix("m")) / 1000  # with Kubernetes' tolerance
    scaling = json.loads(tables.scaling.RESULTS.read_text())["runs"]
    basic = tables.results.read(tables.results.RESULTS)["basic"]["runs"]
    usages = [(run["workload"], run["member_cores"]) for run in scaling if run["members"] > 1]
    usages += [
        (run["workload"], run["member_cpu_us"]) for run in basic if run["system"] == "faunadb"
    ]

    scaled = {name for name, used in usages if fmean(used) / max(used) > threshold_cores}

    assert "pages" in scaled
    assert set() == scaled & {"create", "orders-high"}
