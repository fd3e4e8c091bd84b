"""Tests of the comparison between recorded and measured costs."""

import pytest

from support.cost.baseline import Baseline, describe_change, summarize, updated

FUNCTION = "bytecodes /src/database/faunadb/api/routes.py:Routes.handle"
OLD = summarize({FUNCTION: 1000}, "first")


@pytest.mark.parametrize("count", [971, 1000, 1029])
def test_change_within_the_tolerance_is_accepted(count: int) -> None:
    assert "" == describe_change(OLD, {FUNCTION: count})


def test_rise_is_reported_with_its_package_and_functions() -> None:
    assert [
        "bytecodes rose from 1000 to 1031 (+3.1%)",
        "  by package: api +31",
        "  the most expensive functions in api:",
        "     1031.00  /src/database/faunadb/api/routes.py:Routes.handle",
    ] == describe_change(OLD, {FUNCTION: 1031}).splitlines()


def test_fall_is_reported() -> None:
    assert "bytecodes fell from 1000 to 969" in describe_change(OLD, {FUNCTION: 969})


def test_first_sync_of_an_operation_is_reported() -> None:
    assert "syncs rose from 0 to 1" in describe_change(OLD, {FUNCTION: 1000, "syncs fsync": 1})


def test_update_records_only_the_operations_outside_the_tolerance() -> None:
    baseline = Baseline({"read": OLD, "create": OLD, "removed": OLD})

    new = updated(baseline, {"read": {FUNCTION: 1020}, "create": {FUNCTION: 1100}}, "second")

    assert {"read": OLD, "create": summarize({FUNCTION: 1100}, "second")} == new.operations
