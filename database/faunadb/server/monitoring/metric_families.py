"""The constructors of a member's metrics. Each adds the prefix `faunadb_` to the name."""

from collections.abc import Mapping
from itertools import accumulate
from typing import Any

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)

from faunadb.histogram import BUCKET_BOUNDS_S, Histogram


def gauge(name: str, help_text: str, value: float | None) -> GaugeMetricFamily:
    """Return a gauge with one sample, or with none if `value` does not apply."""
    return GaugeMetricFamily(f"faunadb_{name}", help_text, None if value is None else float(value))


def counter(name: str, help_text: str, value: float | None) -> CounterMetricFamily:
    """Return a counter with one sample, or with none if `value` does not apply."""
    sample = None if value is None else float(value)
    return CounterMetricFamily(f"faunadb_{name}", help_text, value=sample)


def gauge_by(name: str, help_text: str, label: str, values: Mapping[Any, float]) -> Metric:
    """Return a gauge with a sample for each value of one label."""
    family = GaugeMetricFamily(f"faunadb_{name}", help_text, labels=[label])
    for key, value in values.items():
        family.add_metric([str(key)], float(value))
    return family


def counter_by(name: str, help_text: str, label: str, values: Mapping[Any, float]) -> Metric:
    """Return a counter with a sample for each value of one label."""
    family = CounterMetricFamily(f"faunadb_{name}", help_text, labels=[label])
    for key, value in values.items():
        family.add_metric([str(key)], float(value))
    return family


def duration_histogram(name: str, help_text: str, histogram: Histogram) -> Metric:
    counts = accumulate(histogram.counts)
    bounds = (*map(str, BUCKET_BOUNDS_S), "+Inf")
    return HistogramMetricFamily(
        f"faunadb_{name}_seconds",
        help_text,
        buckets=list(zip(bounds, map(float, counts), strict=True)),
        sum_value=histogram.sum_s,
    )
