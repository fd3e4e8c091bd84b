"""Consistency of `docs/reference/conditions.md` with the values that the operator reports."""

import re
from enum import StrEnum
from pathlib import Path

import pytest

from fauna_operator.model import enums

DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "reference/conditions.md").read_text()
ENUMS = [each for each in vars(enums).values() if isinstance(each, type(StrEnum))]
# The page links to this table for the reasons of Replaying.
STANDBY_TABLE = (
    (DOCS / "how-to/disaster-recovery.md").read_text().partition("## Repair a standby")[2]
)
# Reasons that Kubernetes supplies, and that the operator only passes on.
EXTERNAL = {"ExternalProvisioning", "FailedAttachVolume", "ProvisioningFailed"}


def names(text: str) -> set[str]:
    return set(re.findall(r"`([A-Z][A-Za-z]+)`", text))


def section(title: str) -> str:
    return PAGE.partition(f"\n## {title}\n")[2].partition("\n## ")[0]


def explanation(enum: type[StrEnum]) -> str:
    """Return the part of the manual that must name every value of `enum`."""
    parts = {
        enums.ClusterPhase: section("FaunaCluster phases"),
        enums.BackupPhase: section("FaunaBackup"),
        enums.RestorePhase: section("FaunaRestore"),
        enums.RoleChangePhase: section("FaunaRoleChange"),
        enums.RoleChangeReason: section("FaunaRoleChange"),
        enums.OperationType: section("Operations"),
        enums.OperationStep: section("Operations"),
        enums.EventReason: section("Events") + section("FaunaDatabase"),
    }
    return parts.get(enum, PAGE.replace(section("Events"), "") + STANDBY_TABLE)


@pytest.mark.parametrize("enum", ENUMS)
def test_every_value_is_documented(enum: type[StrEnum]) -> None:
    assert set() == {str(each) for each in enum if each} - names(explanation(enum))


def test_tables_name_only_values_that_exist() -> None:
    """Cells with prose are skipped. The states of members are not an enum."""
    rows = re.findall(r"(?m)^\|.*\|$", PAGE.replace(section("Members"), ""))
    cells = [cell for row in rows for cell in row.split("|")]
    listed = {
        name for cell in cells if re.fullmatch(r"(`\w+`|[, ])+", cell) for name in names(cell)
    }

    assert EXTERNAL == listed - {str(each) for enum in ENUMS for each in enum}
