"""The rules for the status of every kind, and the references to it outside the operator."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from fauna_operator.model import enums
from fauna_operator.model.api.markers import Column, CustomResource
from generate_crds import RESOURCES, root_schema

Schema = dict[str, Any]

ROOT = Path(__file__).parents[2]
SCHEMAS = {resource.kind: root_schema(resource) for resource in RESOURCES}
PAGES = [
    ROOT / "README.md",
    *sorted((ROOT / "docs").rglob("*.md")),
    *sorted(ROOT.glob("charts/*/templates/*")),
    *sorted((ROOT / "examples").rglob("*.yaml")),
]
ALERTS = ROOT / "charts/fauna-operator/files/alerts.yaml"
DASHBOARDS = sorted((ROOT / "charts/fauna-operator/dashboards").iterdir())
CONDITIONS_MAX, TERMINAL_COLUMNS, GAP = 10, 100, 3
BACKUP_CONDITIONS = {enums.ConditionType.VERIFIED, enums.ConditionType.ARCHIVE_VERIFIED}
REASONS = [*enums.Reason, *enums.PodReason, *enums.RecoveryReason, *enums.ReplayReason]
CLUSTER_NAME = "orders-production-eu"
# The name of each kind, where it is longer. The operator generates the first two.
NAMES = {
    "FaunaBackup": f"{CLUSTER_NAME}-6956a2f0-base",
    "FaunaRestore": f"{CLUSTER_NAME}-reseed-0123456789",
    "FaunaRoleChange": f"{CLUSTER_NAME}-failover-x7k2",
    "FaunaScheduledBackup": f"{CLUSTER_NAME}-nightly",
}
# The longest value of a column that the schema does not bound, by the last field of its path.
LONGEST_VALUES = {
    "location": f"s3://example-backups/databases/{CLUSTER_NAME}",
    "name": CLUSTER_NAME,
    "phase": max(enums.ClusterPhase, key=len),
    "reason": max(REASONS, key=len),
    "role": "Standby",
    "schedule": "*/15 1-5 * * 1-5",
    "size": "1023.9Mi",
}
LONGEST_OF_TYPE = {"date": "2y345d", "integer": "999", "boolean": "false"}


def lookup(schema: Schema, path: str) -> Schema | None:
    """Return the schema at a JSON path, or None. Anything exists within a free-form object."""
    for name in re.sub(r"\[.*?\]", "", path).strip(".").split("."):
        schema = schema.get("items", schema)
        if "properties" not in schema and schema.get("type") == "object":
            return {}
        if name not in schema.get("properties", {}):
            return None
        schema = schema["properties"][name]
    return schema


def width(resource: CustomResource, column: Column) -> int:
    values = (lookup(SCHEMAS[resource.kind], column.json_path) or {}).get("enum")
    field = column.json_path.rpartition(".")[2]
    values = values or [LONGEST_OF_TYPE.get(column.type) or LONGEST_VALUES[field]]
    return max(map(len, (column.name, *values)))


def field_names(schema: Schema) -> Iterator[str]:
    for name, field in schema.get("items", schema).get("properties", {}).items():
        yield name
        yield from field_names(field)


def test_cluster_has_at_most_ten_conditions() -> None:
    """`Suspended` does not add to the number, because it replaces `Ready`."""
    simultaneous = set(enums.ConditionType) - BACKUP_CONDITIONS - {enums.ConditionType.SUSPENDED}

    assert len(simultaneous) <= CONDITIONS_MAX


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda resource: resource.kind)
def test_kubectl_get_fits_in_a_terminal(resource: CustomResource) -> None:
    """A column whose values have no bound, such as a message, must be `wide`."""
    widths = [GAP + width(resource, column) for column in resource.columns if not column.wide]

    assert len(NAMES.get(resource.kind, CLUSTER_NAME)) + sum(widths) <= TERMINAL_COLUMNS


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda resource: resource.kind)
def test_columns_show_public_fields_and_existing_conditions(resource: CustomResource) -> None:
    for path in (column.json_path for column in resource.columns):
        assert "internal" not in path
        assert lookup(SCHEMAS[resource.kind], path.partition("..")[0]) is not None, path
        assert set(re.findall(r'type=="(\w+)"', path)) <= set(enums.ConditionType)


@pytest.mark.parametrize("kind", SCHEMAS)
def test_status_has_durations_and_quantities_and_hides_its_bookkeeping(kind: str) -> None:
    status = SCHEMAS[kind]["properties"]["status"]

    assert [] == [name for name in field_names(status) if re.search("Seconds|Micros|Bytes", name)]
    if internal := status["properties"].get("internal"):
        assert "unstable" in internal["description"]
        assert "properties" not in internal


def test_manual_and_chart_name_only_public_status_fields() -> None:
    kubernetes = {"status.capacity", "status.capacity.storage", "status.podIP"}
    unknown = [
        f"{page.name}: {path}"
        for page in PAGES
        for path in re.findall(r"(?:[{:]\.|`)(status(?:\.\w+|\[.*?\])+)", page.read_text())
        if path not in kubernetes and not path.endswith(".py")
        if all(lookup(schema, path) is None for schema in SCHEMAS.values())
        or (path.startswith("status.internal") and page.parent.name != "internals")
    ]

    assert [] == unknown


def test_commands_and_queries_name_only_conditions_and_reasons_that_exist() -> None:
    text = "".join(page.read_text() for page in (*PAGES, ALERTS, *DASHBOARDS))
    types = re.findall(r'(?:--for=condition=|@\.type=="|\bcondition=~?\\?")([\w|]+)', text)
    reasons = re.findall(r'\breason[=!]~?"([\w|]+)', ALERTS.read_text())

    assert set("|".join(types).split("|")) - {"Established"} <= set(enums.ConditionType)
    assert set("|".join(reasons).split("|")) <= set(REASONS)
