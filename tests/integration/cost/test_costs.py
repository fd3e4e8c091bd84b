"""Tests that no operation costs more or less than `costs.yaml` records.

With REWRITE=1 and REASON set, the file is updated first. `make costs` does that.
"""

import os
from pathlib import Path

import pytest

from support.cost.baseline import (
    HOW_TO_UPDATE,
    Baseline,
    describe_change,
    read_baseline,
    summarize,
    updated,
    write_baseline,
)
from support.cost.measurement import Profile, measure
from support.process.markers import needs_compiler

pytestmark = pytest.mark.process

COSTS = Path(__file__).with_name("costs.yaml")
REWRITE = "REWRITE" in os.environ


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("costs")


@pytest.fixture(scope="module")
def profiles(folder: Path) -> dict[str, Profile]:
    if REWRITE and not os.environ.get("REASON"):
        pytest.fail(f"REASON is not set. {HOW_TO_UPDATE}")
    return measure(folder)


@needs_compiler
@pytest.mark.gate
def test_each_operation_costs_what_is_recorded(profiles: dict[str, Profile]) -> None:
    if REWRITE:
        old = read_baseline(COSTS) if COSTS.exists() else Baseline({})
        write_baseline(COSTS, updated(old, profiles, os.environ["REASON"]))
    recorded = read_baseline(COSTS).operations

    assert recorded.keys() == profiles.keys(), HOW_TO_UPDATE
    reports = [
        f"{name}:\n{change}"
        for name, profile in profiles.items()
        if (change := describe_change(recorded[name], profile))
    ]
    if reports:
        pytest.fail("\n\n".join([*reports, HOW_TO_UPDATE]), pytrace=False)


def test_planted_slowdown_of_five_percent_is_reported(
    profiles: dict[str, Profile], folder: Path
) -> None:
    before = summarize(profiles["read by ID"])

    slower = measure(folder, round(0.05 * before.counts["bytecodes"]))["read by ID"]

    ratio = summarize(slower).counts["bytecodes"] / before.counts["bytecodes"]
    assert ratio == pytest.approx(1.05, abs=0.005)
    report = describe_change(before, slower)
    assert "bytecodes rose" in report
    assert "submit_slowly" in report
