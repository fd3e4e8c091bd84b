"""Tests of the size limit of metric labels."""

from unittest.mock import Mock

import pytest
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.parser import text_string_to_metric_families

from faunadb.server import metrics


def test_long_labels_are_shortened_and_stay_distinct(monkeypatch: pytest.MonkeyPatch) -> None:
    family = GaugeMetricFamily("any", "", labels=["database"])
    for path in ("short", "a" * 3000 + "/b", "a" * 3000 + "/c"):
        family.add_metric([path], 1)
    for collector in ("_Collector", "_CertificateCollector", "_RootSecretCollector"):
        families = [family] if collector == "_Collector" else []
        monkeypatch.setattr(getattr(metrics, collector), "collect", Mock(return_value=families))

    text = metrics.render_metrics(None, Mock(), Mock(), Mock(), Mock()).decode()

    found = next(iter(text_string_to_metric_families(text)))
    labels = {sample.labels["database"] for sample in found.samples}
    assert [5, *[metrics.LABEL_CHARACTERS_MAX] * 2] == sorted(map(len, labels))
