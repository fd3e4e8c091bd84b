"""The measurements of the soak test: memory, file descriptors, disk space and objects."""

import csv
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from devcluster.cluster import FAUNA_KINDS, is_ready
from devcluster.deploy import Database
from kind_test_helpers.faults import Faults
from soak.levelling import Trend, trend

MIB = 2**20
KINDS = (
    "pods,persistentvolumeclaims,secrets,configmaps,services,jobs,deployments,replicasets,"
    f"poddisruptionbudgets,networkpolicies,leases,{FAUNA_KINDS}"
)
# The growth that is always tolerated, by resource.
SLACK = {"memory_mib": 4, "descriptors": 4, "disk_mib": 16, "objects": 2}


class Series(NamedTuple):
    """One of the resources in `SLACK`, and the kind of pod or object that uses it."""

    resource: str
    subject: str


def measure(sites: Sequence[Database]) -> dict[Series, float]:
    """Return the highest usage among the pods of each kind, and the number of each object."""
    values: dict[Series, float] = defaultdict(float)

    def record(resource: str, subject: str, value: float) -> None:
        values[Series(resource, subject)] = max(values[Series(resource, subject)], value)

    for site in sites:
        cluster, faults = site.cluster, Faults.of(site.cluster)
        for name in cluster.kubectl("get", KINDS, "-n", site.namespace, "-o", "name").split():
            values[Series("objects", name.partition("/")[0].partition(".")[0])] += 1
        for pod in filter(is_ready, cluster.api.items(f"/api/v1/namespaces/{site.namespace}/pods")):
            labels = pod["metadata"]["labels"]
            kind = labels.get("fauna.dev/component", "operator")
            if "job-name" in labels or labels.get("fauna.dev/cluster", site.name) != site.name:
                continue
            memory_bytes, descriptors = faults.process_usage(pod)
            record("memory_mib", kind, memory_bytes / MIB)
            record("descriptors", kind, descriptors)
            if kind == "member":
                claim = f"data-{pod['metadata']['name']}"
                record("disk_mib", kind, faults.volume_usage(site.namespace, claim) / MIB)
    return values


class Samples:
    """The measurements of a run, each of which is also appended to the CSV file at `path`."""

    def __init__(self, path: Path) -> None:
        self._path, self._began_s = path, time.monotonic()
        self._samples: list[dict[Series, float]] = []
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("seconds,step,resource,subject,value\n")

    def add(self, step: str, values: dict[Series, float]) -> None:
        """Record the measurements that were taken after `step`."""
        self._samples.append(values)
        seconds = round(time.monotonic() - self._began_s)
        with self._path.open("a", newline="") as file:
            rows = ((seconds, step, *key, f"{value:.1f}") for key, value in values.items())
            csv.writer(file).writerows(rows)

    def trends(self) -> dict[Series, Trend]:
        """Judge every series. A sample that lacks a series counts as 0."""
        return {
            key: trend([each.get(key, 0) for each in self._samples], SLACK[key.resource])
            for key in sorted({key for each in self._samples for key in each})
        }
