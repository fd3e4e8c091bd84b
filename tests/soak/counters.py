"""The members' metrics, and the counts among them that explain a slow interval."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping

from prometheus_client.parser import text_string_to_metric_families

WORK = {
    "faunadb_worker_queue_wait_seconds_count": "jobs",
    "faunadb_reservations_total": "reservations",
}
_REFUSALS = re.compile(r"faunadb_(\w+_(?:refusals|refused|exceeded)|requests_over_\w+)_total")


def metric_totals(page: str) -> dict[str, float]:
    """Return each metric of one page, summed over its labels."""
    families = text_string_to_metric_families(page)
    return {family.name: sum(each.value for each in family.samples) for family in families}


def read_counters(pages: Iterable[str]) -> dict[str, int]:
    """Sum the members' pages of metrics. A refusal is named by its metric and its labels."""
    counts = Counter[str]()
    families = (family for page in pages for family in text_string_to_metric_families(page))
    for sample in (each for family in families for each in family.samples):
        if sample.name in WORK:
            counts[WORK[sample.name]] += int(sample.value)
        elif match := _REFUSALS.fullmatch(sample.name):
            counts["/".join((match[1], *sample.labels.values()))] += int(sample.value)
    return dict(counts)


def describe_increase(before: Mapping[str, int], now: Mapping[str, int]) -> str:
    """Describe an interval. A metric of `WORK` that no member reports appears as `?`."""
    added = {name: count - before.get(name, 0) for name, count in now.items()}
    work = "  ".join(f"{name} {added.pop(name, '?')}" for name in WORK.values())
    refusals = ", ".join(f"{name} {count}" for name, count in sorted(added.items()) if count)
    return f"{work}  refusals: {refusals or 'none'}"
