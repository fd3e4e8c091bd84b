"""A Helm release of the operator chart, with access to its metrics and audit events.

Releases are managed with the helm executable, as a user would manage them.

Note: the fixture applies the CRDs with kubectl, so a release is installed with --take-ownership.
"""

import contextlib
import json
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import run, wait_for
from devcluster.deploy import Database
from devcluster.failures import Unavailable
from devcluster.paths import REPOSITORY
from devcluster.tool_versions import HELM
from devcluster.tools import program
from support.e2e.services import member_metrics

CHART = REPOSITORY / "charts/fauna-operator"
NAME = "fauna-operator"
TIMEOUT_S = 300.0
CLUSTER_SCOPED_KINDS = (
    *("validatingadmissionpolicybinding", "validatingadmissionpolicy"),
    *("clusterrolebinding", "clusterrole"),
)


@dataclass(frozen=True)
class Release:
    """A Helm release whose operator watches the release's own namespace."""

    cluster: Cluster
    namespace: str
    folder: Path  # for Helm's cache, configuration and data
    helm_program: Path | None = None  # None selects the developer's or the pinned one

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that point helm and kubectl at the cluster."""
        return {
            **os.environ,
            "KUBECONFIG": str(self.cluster.kubeconfig),
            "HELM_CACHE_HOME": str(self.folder / "cache"),
            "HELM_CONFIG_HOME": str(self.folder / "config"),
            "HELM_DATA_HOME": str(self.folder / "data"),
        }

    def helm(self, *arguments: str) -> str:
        command = (*arguments, "--namespace", self.namespace)
        helm = self.helm_program or program(HELM)
        return run(helm, *command, environment=self.environment, seconds_max=TIMEOUT_S)

    def upgrade(self, *settings: str, chart: Path = CHART, flags: Sequence[str] = ()) -> str:
        """Install or upgrade with the image built from this checkout, and return Helm's output."""
        repository, _, tag = self.cluster.images[NAME].rpartition(":")
        values = [f"image.repository={repository}", *settings]
        return self.helm(
            *("upgrade", "--install", NAME, str(chart), "--take-ownership", *flags),
            *("--wait", "--timeout", "240s", "--set-string", f"image.tag={tag}"),
            *(argument for each in values for argument in ("--set", each)),
        )

    def uninstall(self) -> str:
        return self.helm("uninstall", NAME, "--wait", "--timeout", "240s")

    def pods(self) -> list[str]:
        """Return the names of the operator pods that are not terminating."""
        selector = f"labelSelector=app.kubernetes.io/name={NAME}"
        found = self.cluster.api.items(f"/api/v1/namespaces/{self.namespace}/pods?{selector}")
        return [
            each["metadata"]["name"]
            for each in found
            if "deletionTimestamp" not in each["metadata"]
        ]

    def leader(self) -> str:
        """Return the name of the pod that holds the Lease, or "" if it is not held."""
        path = f"/apis/coordination.k8s.io/v1/namespaces/{self.namespace}/leases/{NAME}"
        spec: Json = self.cluster.api.get(path)["spec"]
        return str(spec.get("holderIdentity", ""))

    def scrape(self, pod: str, port: str = "8080") -> dict[str, float]:
        """Scrape a pod and return the sum of each metric family's samples (0 if it has none)."""
        if port == "8080":
            path = f"/api/v1/namespaces/{self.namespace}/pods/{pod}:{port}/proxy/metrics"
            text = self.cluster.api.text(path)
        else:
            text = member_metrics(Database(self.cluster, self.namespace), pod)
        return {
            sample_name(family.name, family.type): sum(each.value for each in family.samples)
            for family in text_string_to_metric_families(text)
        }

    def audit_events(self) -> list[Json]:
        """Return the audit log entries of this release's service account."""
        logs = [*self.cluster.logs.glob("*/audit*.log")] if self.cluster.logs else []
        if not logs:
            raise Unavailable("This cluster has no audit log. Set FAUNA_TEST_PROVIDER=local.")
        account = f"system:serviceaccount:{self.namespace}:{NAME}"
        # The API server may still be writing the last line.
        lines = (line for log in logs for line in log.read_text().split("\n")[:-1])
        events = (json.loads(line) for line in lines if account in line)
        return [each for each in events if each["user"]["username"] == account]

    def clean_up(self) -> None:
        """Uninstall the release and delete any cluster-scoped objects that remain."""
        with contextlib.suppress(Exception):
            self.uninstall()
        for kind in CLUSTER_SCOPED_KINDS:
            found = self.cluster.kubectl("get", kind, "-o", "name").split()
            for name in found:
                if name.rpartition("/")[2].startswith(f"{self.namespace}-{NAME}"):
                    self.cluster.kubectl("delete", name)


def sample_name(family: str, kind: str) -> str:
    """Return the name that PromQL uses for a metric family."""
    return f"{family}_total" if kind == "counter" and not family.endswith("_total") else family


@contextlib.contextmanager
def installed_release(
    cluster: Cluster, namespace: str, folder: Path, *settings: str
) -> Iterator[Release]:
    """Install a release for the duration of the block."""
    release = Release(cluster, namespace, folder)
    try:
        release.upgrade(*settings)
        yield release
    finally:
        release.clean_up()


def await_leader(release: Release, other_than: str = "") -> str:
    """Wait until a pod that exists holds the Lease; return its name."""

    def current_leader() -> str | None:
        name = release.leader()
        return name if name and name != other_than and name in release.pods() else None

    return wait_for("a leading operator", current_leader, seconds_max=TIMEOUT_S)


def await_metric(release: Release, pod: str, name: str, value: float) -> None:
    """Wait until the metric `name` of `pod` equals `value`."""
    # A new pod can hold the Lease before the kubelet has reported its address.
    ready = ("--for=condition=Ready", f"--timeout={TIMEOUT_S:g}s")
    release.cluster.kubectl("wait", f"pod/{pod}", "-n", release.namespace, *ready)
    scrape = partial(release.scrape, pod)
    wait_for(f"{name} of {pod}", lambda: scrape().get(name) == value, seconds_max=TIMEOUT_S)
