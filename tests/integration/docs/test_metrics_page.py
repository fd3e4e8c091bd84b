"""Comparison of a member's metrics, scraped without a client certificate, with their reference."""

import re
import ssl
import urllib.request

import pytest
from prometheus_client.parser import text_string_to_metric_families

from support.fql.workers import SUM_IN_WORKER
from support.process.cluster import ROOT, cluster

pytestmark = pytest.mark.process

PAGE = (ROOT / "docs/reference/metrics.md").read_text().partition("## Archiver metrics")[0]


def test_metrics_reference_matches_scrape() -> None:
    """`docs/reference/metrics.md` lists exactly the exported families, with their types."""
    with cluster(1) as members:
        members[1].query(SUM_IN_WORKER)  # runs in a worker
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        handler = urllib.request.HTTPSHandler(context=context)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), handler)
        with opener.open(f"{members[1].address.admin_endpoint}/metrics", timeout=20) as response:
            text = response.read().decode()

    families = [
        family
        for family in text_string_to_metric_families(text)
        if family.name.startswith("faunadb_")
    ]
    types = {
        f"{family.name}_total" if family.type == "counter" else family.name: family.type
        for family in families
    }
    assert dict(re.findall(r"^\| `(faunadb_\w+)` \| (\w+) ", PAGE, re.MULTILINE)) == types
    [is_leader] = [
        family.samples[0].value for family in families if family.name.endswith("is_leader")
    ]
    assert 1.0 == is_leader
    for histogram in (family for family in families if family.type == "histogram"):
        last = {sample.name.rpartition("_")[2]: sample.value for sample in histogram.samples}
        assert last["bucket"] == last["count"]  # the last bucket is +Inf
        if "event_loop_queue" not in histogram.name:  # A single query does not wait there.
            assert last["count"] >= 1.0
            assert last["sum"] > 0.0 or "delay" in histogram.name  # every tick may be on time
