"""Consistency of the alerts, dashboards, runbooks and metrics reference with each other."""

import json
import re
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from fauna_operator.runtime.metrics import Metrics
from support.chart import CHART, ROOT
from support.yaml_text import load_yaml

ALERTS = load_yaml((CHART / "files/alerts.yaml").read_text())["groups"][0]["rules"]
RUNBOOKS = ROOT / "docs/runbooks"
METRICS = (ROOT / "docs/reference/metrics.md").read_text()
MONITORING_GUIDE = (ROOT / "docs/how-to/monitor.md").read_text()
SECTIONS = ["Meaning", "Impact", "Diagnosis", "Mitigation"]
DOCUMENTED = set(re.findall(r"^\| `(\w+)`", METRICS, re.MULTILINE))
DASHBOARDS = sorted((CHART / "dashboards").glob("*.json"))


def metric_names(expression: str) -> set[str]:
    """Return the metrics in a PromQL expression, without the `_bucket` suffix of histograms."""
    found = set(re.findall(r"\b(?:fauna|faunadb)_[a-z_]+", expression)) - {"fauna_dev_cluster"}
    return {name.removesuffix("_bucket") for name in found}


def test_every_alert_has_a_runbook_and_is_listed() -> None:
    """The alerts, the runbook files and the list in the monitoring guide have the same names."""
    names = {alert["alert"] for alert in ALERTS}
    assert names == {path.stem for path in RUNBOOKS.glob("*.md")}
    assert names == set(re.findall(r"\(\.\./runbooks/(\w+)\.md\)", MONITORING_GUIDE))


@pytest.mark.parametrize("alert", ALERTS, ids=lambda alert: alert["alert"])
def test_alert_is_complete(alert: dict[str, dict[str, str]]) -> None:
    """An alert has a severity, a summary and a runbook URL, and uses only documented metrics."""
    assert alert["labels"]["severity"] in ("critical", "warning")
    assert alert["annotations"]["summary"]
    assert f"RUNBOOKS/{alert['alert']}.md" == alert["annotations"]["runbook_url"]
    assert metric_names(str(alert["expr"])) <= DOCUMENTED


@pytest.mark.sampled(26)
@pytest.mark.parametrize("page", sorted(RUNBOOKS.glob("*.md")), ids=lambda page: page.stem)
def test_runbook_has_title_sections_and_valid_links(page: Path) -> None:
    text = page.read_text()
    assert f"# {page.stem}" == text.splitlines()[0]
    assert SECTIONS == re.findall(r"^## (.+)", text, re.MULTILINE)
    links = re.findall(r"\]\(([^)#]+)[)#]", text)
    assert [] == [link for link in links if not (RUNBOOKS / link).exists()]


@pytest.mark.parametrize("dashboard", DASHBOARDS, ids=lambda dashboard: dashboard.stem)
def test_dashboard_panels_are_valid(dashboard: Path) -> None:
    """Panels have unique IDs and positions, and use only documented metrics."""
    panels = json.loads(dashboard.read_text())["panels"]
    assert len(panels) == len({panel["id"] for panel in panels})
    positions = [(panel["gridPos"]["x"], panel["gridPos"]["y"]) for panel in panels]
    assert len(positions) == len(set(positions))
    for panel in panels:
        for target in panel["targets"]:
            assert metric_names(target["expr"]) <= DOCUMENTED, panel["title"]


def test_documented_operator_metrics_match_a_scrape() -> None:
    """The reference lists exactly the operator's metric families, with their types."""
    found = {}
    for family in text_string_to_metric_families(Metrics().text().decode()):
        if family.name.endswith("_created"):
            continue  # added by prometheus_client; not documented
        is_counter = family.type == "counter"
        found[f"{family.name}_total" if is_counter else family.name] = family.type
    found = {name: kind for name, kind in found.items() if name.startswith("fauna_")}

    table = dict(re.findall(r"^\| `(fauna_\w+)` \| (\w+) ", METRICS, re.MULTILINE))
    assert found == table
