"""The alert rules, evaluated by promtool on the series in `alert_cases.yaml`."""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from devcluster.failures import Unavailable
from devcluster.tool_versions import PROMTOOL
from devcluster.tools import ensure
from support.chart import CHART, ROOT
from support.yaml_text import load_yaml

RULES_FILE = CHART / "files/alerts.yaml"
RULES = {rule["alert"]: rule for rule in load_yaml(RULES_FILE.read_text())["groups"][0]["rules"]}
CASES = load_yaml(Path(__file__).with_name("alert_cases.yaml").read_text())
METRICS = (ROOT / "docs/reference/metrics.md").read_text()
ABBREVIATIONS = {
    "SHOP": {"namespace": "shop", "name": "orders"},
    "BANK": {"namespace": "bank", "name": "orders"},
    "MEMBER": {"namespace": "shop", "fauna_dev_cluster": "orders", "pod": "orders-1"},
}


def expanded(series: str) -> str:
    """Replace the abbreviations that `alert_cases.yaml` describes."""
    series = re.sub(
        r"^(\w+) (\w+)=(\w+)$", r'fauna_cluster_condition{\1, condition="\2", status="\3"}', series
    )
    series = re.sub(
        r"^(\w+) (\w+)/(\w+)$",
        r'fauna_cluster_condition_reason{\1, condition="\2", reason="\3"}',
        series,
    )
    for word, labels in ABBREVIATIONS.items():
        series = series.replace(word, ", ".join(f'{k}="{v}"' for k, v in labels.items()))
    return series


def promtool_test(alert: str, case: dict[str, Any]) -> dict[str, Any]:
    """Return a case in promtool's format. It counts the firing alerts with the expected labels."""
    labels = f'alertname="{alert}", alertstate="firing"'
    queries = [f"ALERTS{{{labels}}}"]
    if "fires" in case:
        queries.append(f"ALERTS{{{labels}, {expanded(case['fires'])}}}")
    samples = [{"labels": "{}", "value": 1}] if "fires" in case else []
    at = f"{case['at']}m"
    return {
        "name": f"{alert}: {case.get('name', 'fires')}",
        "interval": "1m",
        "input_series": [
            {
                "series": expanded(series),
                "values": v if isinstance(v, str) else f"{v}+0x{case['at']}",
            }
            for series, v in case["series"].items()
        ],
        "promql_expr_test": [
            {"expr": f"count({query})", "eval_time": at, "exp_samples": samples}
            for query in queries
        ],
    }


@pytest.mark.parametrize("alert", sorted({*RULES, *CASES}))
def test_alert_has_a_case_that_fires_and_one_that_does_not(alert: str) -> None:
    """A case shorter than the rule's `for` could not fire, so it does not count."""
    duration = RULES[alert]["for"]
    minutes = int(duration[:-1]) * {"s": 1 / 60, "m": 1, "h": 60}[duration[-1]]
    cases = [case for case in CASES.get(alert, ()) if case["series"] and case["at"] >= minutes]
    assert {True, False} == {"fires" in case for case in cases}


@pytest.mark.sampled(21)
@pytest.mark.parametrize("alert", CASES)
def test_cases_use_documented_metrics_and_labels(alert: str) -> None:
    documented = dict(re.findall(r"^\| `(\w+)` \| \w+ \| (.*?) \|", METRICS, re.MULTILINE))
    documented |= {f"{name}_bucket": "le" for name in re.findall(r"`(\w+)` \| histogram", METRICS)}
    for series in (expanded(each) for case in CASES[alert] for each in case["series"]):
        labels = set(re.findall(r"(\w+)=", series)) - {*ABBREVIATIONS["MEMBER"]}
        assert labels <= set(documented[series.partition("{")[0]].split(", ")), series


@pytest.fixture
def promtool() -> Path:
    try:
        return ensure(PROMTOOL)
    except Unavailable as reason:  # The system has no package index or no such package.
        pytest.skip(f"needs promtool, but {reason}")


@pytest.mark.tools
@pytest.mark.skipif(not shutil.which("apt-get"), reason="promtool is downloaded with apt-get")
def test_alerts_fire_exactly_in_the_cases_that_expect_it(promtool: Path, tmp_path: Path) -> None:
    """Each rule has its own file, because promtool evaluates every loaded rule in every case."""
    for alert, cases in CASES.items():
        rules = tmp_path / f"{alert}.rules"
        rules.write_text(json.dumps({"groups": [{"name": alert, "rules": [RULES[alert]]}]}))
        tests = {"rule_files": [str(rules)], "tests": [promtool_test(alert, c) for c in cases]}
        (tmp_path / f"{alert}.test").write_text(json.dumps(tests))

    command = [promtool, "test", "rules", *tmp_path.glob("*.test")]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)

    assert 0 == result.returncode, result.stdout + result.stderr
