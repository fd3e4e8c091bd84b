"""A handle to a running Kubernetes cluster, independent of the provider that created it.

Tests must not depend on the provider. An operation that a provider does not support raises
`Unavailable`.
"""

import contextlib
import json
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from devcluster.api import Api, Json
from devcluster.commands import COMMAND_SECONDS_MAX, run, wait_for
from devcluster.failures import CommandFailed
from devcluster.nodes import FaultyNode

READY_SECONDS_MAX = 300.0
RESTRICTED = {"pod-security.kubernetes.io/enforce": "restricted"}
FAUNA_KINDS = (
    "faunaclusters,faunadatabases,faunabackups,faunascheduledbackups,faunarestores,"
    "faunarolechanges,faunaobjectstores"
)
Address = tuple[str, int]  # address and port


@dataclass(frozen=True)
class Machines:
    """Direct access to a cluster's nodes and control plane, bypassing Kubernetes."""

    nodes: Mapping[str, FaultyNode]
    control: Callable[[str, bool], None]  # starts (True) or stops a control-plane daemon by name
    # Runs metrics-server during a block. None if the provider cannot.
    metrics_server: Callable[[], contextlib.AbstractContextManager[None]] | None = None
    # Enforces NetworkPolicies during a block. None if the provider has its own network plugin.
    kube_router: Callable[[], contextlib.AbstractContextManager[None]] | None = None


@dataclass(frozen=True)
class Cluster:
    """A running Kubernetes cluster. `logs` is the folder with its daemons' logs, or None."""

    provider: str
    kubeconfig: Path  # JSON, with certificates inside
    kubectl_program: Path
    images: Mapping[str, str]  # target of the Dockerfile -> complete reference
    node_names: tuple[str, ...]
    storage_class: str
    capped_storage_class: str | None  # a StorageClass whose volumes have a size limit
    node_address: str  # the address of one node
    machines: Machines | None  # None for an existing cluster, whose machines are not ours
    logs: Path | None = None
    # Maps a node's NodePort to a host address, where the two differ (kind).
    port_mappings: Mapping[Address, Address] = field(default_factory=dict)
    only_node_port: int | None = None  # set if this machine can reach no other NodePort

    def reachable_address(self, address: str, port: int) -> Address:
        """Return the address at which this machine can reach a NodePort of a node."""
        return self.port_mappings.get((address, port), (address, port))

    @cached_property
    def api(self) -> Api:
        """An API client with administrator credentials."""
        return Api.from_file(self.kubeconfig)

    def kubectl(
        self, *arguments: str, stdin: str | None = None, seconds_max: float = COMMAND_SECONDS_MAX
    ) -> str:
        """Run kubectl as administrator and return what it printed."""
        return run(
            self.kubectl_program,
            f"--kubeconfig={self.kubeconfig}",
            *arguments,
            stdin=stdin,
            seconds_max=seconds_max,
        )

    @contextlib.contextmanager
    def forwarded(self, namespace: str, pod: str, port: int) -> Iterator[Address]:
        """Forward a local port to a pod's port, and yield the local address."""
        command = (self.kubectl_program, f"--kubeconfig={self.kubeconfig}", "port-forward")
        options = ("--address=127.0.0.1", f"--namespace={namespace}", f"pod/{pod}", f":{port}")
        with subprocess.Popen([*command, *options], stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None
            try:
                line = process.stdout.readline()
                found = re.search(r" 127\.0\.0\.1:(\d+) ->", line)
                assert found, f"kubectl port-forward to {pod} printed: {line!r}"
                yield "127.0.0.1", int(found[1])
            finally:
                process.kill()

    def apply(self, *objects: Json) -> None:
        """Apply objects with server-side apply."""
        wrapped = {"apiVersion": "v1", "kind": "List", "items": list(objects)}
        arguments = ("apply", "--server-side", "--force-conflicts", "-f", "-")
        self.kubectl(*arguments, stdin=json.dumps(wrapped))

    def get(self, kind: str, name: str, namespace: str | None = None) -> Json:
        """Return one object from the API server."""
        options = ("--namespace", namespace) if namespace else ()
        found: Json = json.loads(self.kubectl("get", kind, name, *options, "-o", "json"))
        return found

    def make_namespace(self, name: str) -> None:
        """Create a namespace with restricted Pod Security and wait until it can run pods."""
        metadata = {"name": name, "labels": RESTRICTED}
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        accounts = f"/api/v1/namespaces/{name}/serviceaccounts?fieldSelector=metadata.name=default"
        wait_for(
            f"the service account of {name}",
            lambda: self.api.items(accounts) or None,
            seconds_max=READY_SECONDS_MAX,
        )

    def await_pod(self, namespace: str, pod: str, seconds_max: float = READY_SECONDS_MAX) -> Json:
        """Wait until a pod is ready and return it."""

        def ready() -> Json | None:
            found = self.api.items(
                f"/api/v1/namespaces/{namespace}/pods?fieldSelector=metadata.name={pod}"
            )
            return found[0] if found and is_ready(found[0]) else None

        return wait_for(f"{namespace}/{pod} to be ready", ready, seconds_max=seconds_max)

    def collect(self, folder: Path) -> None:
        """Save the cluster's objects, events and logs in `folder`, to help diagnose a failure."""
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        for name, arguments in {
            "objects.txt": ("get", "all,pv,pvc,cm,secret,lease,nodes", "-A", "-o", "wide"),
            "fauna.txt": ("get", FAUNA_KINDS, "-A", "-o", "wide"),
            "events.txt": ("get", "events", "-A", "--sort-by=.metadata.creationTimestamp"),
            "pods.yaml": ("get", "pods,pvc,services", "-A", "-o", "yaml"),
            "fauna.yaml": ("get", "faunaclusters.fauna.dev", "-A", "-o", "yaml"),
        }.items():
            (folder / name).write_text(self._output_or_error(*arguments))
        for pod in self._pods():
            namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
            common = ("logs", "-n", namespace, name, "--all-containers", "--timestamps")
            (folder / f"{namespace}.{name}.log").write_text(self._output_or_error(*common))
            (folder / f"{namespace}.{name}.before.log").write_text(
                self._output_or_error(*common, "-p")
            )
        if self.logs is not None:
            for log in self.logs.glob("*/log/*.log"):
                shutil.copy(log, folder / f"{log.parent.parent.name}.{log.name}")
        (folder / "when.txt").write_text(time.strftime("%F %T %Z\n"))

    def _pods(self) -> list[Json]:
        try:
            return self.api.items("/api/v1/pods")
        except OSError:
            return []

    def _output_or_error(self, *arguments: str) -> str:
        try:
            return self.kubectl(*arguments)
        except CommandFailed as failed:
            return str(failed)


def is_ready(found: Json) -> bool:
    """Return whether a pod or node is Ready and is not being deleted."""
    if "deletionTimestamp" in found["metadata"]:
        return False
    conditions = found["status"].get("conditions", [])
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)
