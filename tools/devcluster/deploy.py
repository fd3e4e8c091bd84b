"""Deployment of the operator and of FaunaClusters onto a development cluster.

The operator is rendered from the Helm chart and applied with kubectl. A FaunaCluster is a manifest
from `examples/` with the image of the current source.
"""

import base64
import http.client
import json
import ssl
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import cast

from devcluster.api import Json, Refused
from devcluster.cluster import Cluster
from devcluster.commands import run, wait_for
from devcluster.failures import WaitTimeout
from devcluster.paths import REPOSITORY, run_folder, write_private
from devcluster.progress import stage
from devcluster.tool_versions import HELM, KUBERNETES_VERSION
from devcluster.tools import program

OPERATOR = "fauna-operator"
API_PATH = "/apis/fauna.dev/v1beta1"
CLIENT_PORT = 8443
REQUESTS = {"cpu": "100m", "memory": "256Mi"}  # of a member
CA_FOLDER = "certificates"  # in the run folder
IP_ADDRESSES_MAX = 32  # in spec.tls.extraIPAddresses
READY_SECONDS_MAX = 400.0  # twenty times the goal
ROLLOUT_SECONDS_MAX = 1200.0  # Kubernetes fails a rollout after 600 s without progress
REACHED_SECONDS_MAX = 300.0  # kube-proxy normally programs a Service within a second
POLL_SECONDS = 0.25
POLICY_HINT = (
    "kind enforces NetworkPolicies. If the pods run but cannot reach each other, set"
    " spec.networkPolicy.enabled to false in the FaunaCluster to rule out its policy."
)
SERVER_SIDE = ("apply", "--server-side", "--force-conflicts", "-f", "-")


def install_crds(cluster: Cluster, folder: Path = REPOSITORY / "crds") -> None:
    """Apply the CRDs in `folder`, and wait until the API server serves them.

    The field manager is Helm's, because Helm 4 refuses to change a field that another one has set.
    """
    files = ("-f", str(folder))
    cluster.kubectl("apply", "--server-side", "--force-conflicts", "--field-manager=helm", *files)
    cluster.kubectl("wait", "--for=condition=Established", "--timeout=110s", *files)


def install_operator(
    cluster: Cluster,
    namespace: str,
    *,
    watch: tuple[str, ...] = (),
    replicas: int = 2,
    values: Json | None = None,
) -> None:
    """Install the operator into a namespace, and wait until it is ready.

    The CRDs must exist. The admission policies are disabled, because tests delete PVCs and
    namespaces. `values` are further values for the chart.
    """
    repository, _, tag = cluster.images["fauna-operator"].rpartition(":")
    settings = [f"image.repository={repository}", f"replicas={replicas}"]
    settings += [f"watchNamespaces[{at}]={name}" for at, name in enumerate(watch)]
    settings += ["admissionPolicies.enabled=false", "crds.install=false"]
    rendered = run(
        program(HELM),
        *("template", OPERATOR, str(REPOSITORY / "charts" / OPERATOR), "--namespace", namespace),
        *("--kube-version", KUBERNETES_VERSION),
        *("--set-string", f"image.tag={tag}"),  # a tag may consist of digits
        *(word for each in settings for word in ("--set", each)),
        *(f"--set-json={key}={json.dumps(value)}" for key, value in (values or {}).items()),
    )
    cluster.kubectl(*SERVER_SIDE, stdin=rendered)
    with stage(f"starting the operator in namespace {namespace}"):
        where = ("-n", namespace, f"deployment/{OPERATOR}")
        cluster.kubectl("rollout", "status", *where, seconds_max=ROLLOUT_SECONDS_MAX)


def manifest(cluster: Cluster, example: str = "orders", *, name: str = "", **spec: object) -> Json:
    """Return an example FaunaCluster with the current image and with `spec` merged in.

    Its certificates are also valid for the addresses at which this machine reaches node ports.
    It requests less than the example, because all nodes share this machine.
    """
    repository, _, tag = cluster.images["faunadb"].rpartition(":")
    resources = cast("Json | None", spec.pop("resources", {}))
    if resources is not None:  # None selects the operator's defaults.
        resources = {**resources, "requests": REQUESTS | resources.get("requests", {})}
    patch = {
        "spec": {"image": {"repository": repository, "tag": tag}, "resources": resources, **spec}
    }
    path = REPOSITORY / "examples" / f"{example}.yaml"
    local = ("patch", "--local", "--type=merge", "-o", "json", "-f", str(path))
    found: Json = json.loads(cluster.kubectl(*local, "-p", json.dumps(patch)))
    found["metadata"]["name"] = name or found["metadata"]["name"]
    addresses = ["127.0.0.1", cluster.node_address, *_node_addresses(cluster).values()]
    addresses = list(dict.fromkeys(addresses))[:IP_ADDRESSES_MAX]
    found["spec"].setdefault("tls", {}).setdefault("extraIPAddresses", addresses)
    return found


def _node_addresses(cluster: Cluster) -> dict[str, str]:
    """Return the IP address of each node, by name."""
    return {
        node["metadata"]["name"]: node["status"]["addresses"][0]["address"]
        for node in cluster.api.items("/api/v1/nodes")
    }


@dataclass(frozen=True)
class Database:
    """A handle to one FaunaCluster."""

    cluster: Cluster
    namespace: str
    name: str = "orders"

    @property
    def path(self) -> str:
        """The path of the resource on the API server."""
        return f"{API_PATH}/namespaces/{self.namespace}/faunaclusters/{self.name}"

    def resource(self) -> Json:
        return self.cluster.api.get(self.path)

    def status(self) -> Json:
        """Return the status, or {} if the operator has not written one yet."""
        found: Json = self.resource().get("status", {})
        return found

    def progress(self) -> object:
        """Return the parts of the status that change as an operation advances, for `wait_for`.

        They have few possible values, so an operation that goes in circles makes no progress.
        """
        try:
            status = self.status()
        except Refused, OSError:  # the resource or the API server may be absent on purpose
            return None
        fields = ("phase", "voters", "learners", "readyReplicas", "updatedReplicas")
        reasons = [each.get("reason") for each in status.get("conditions", ())]
        return [*map(status.get, fields), status.get("operation", {}).get("step"), *reasons]

    def create(self, resource: Json) -> None:
        """Create the resource."""
        self.cluster.api.create(self.path.rpartition("/")[0], resource)

    def await_ready(self, seconds_max: float = READY_SECONDS_MAX) -> float:
        """Wait for the Ready condition and return the seconds that it took.

        Raises `WaitTimeout` with the last conditions after `seconds_max` without progress.
        """
        began = time.monotonic()
        resource: Json = {}
        with stage(self.name) as step:

            def ready() -> bool:
                nonlocal resource
                resource = self.resource()
                step.detail = summary(resource)
                return condition(resource.get("status", {}), "Ready") == "True"

            what = f"{self.namespace}/{self.name} to be ready"
            try:
                wait_for(
                    what, ready, seconds_max=seconds_max, every=POLL_SECONDS, progress=self.progress
                )
            except WaitTimeout as timeout:
                details = describe(resource.get("status", {}))
                if self.cluster.provider == "kind":
                    details += f"\n{POLICY_HINT}"
                raise WaitTimeout(f"{timeout}\n{details}") from None
        return time.monotonic() - began

    def secret(self) -> str:
        """Return the root secret that the operator generated."""
        return self.secret_entry(f"{self.name}-root", "secret")

    def secret_entry(self, secret: str, entry: str) -> str:
        """Return the text of an entry of a Secret in the cluster's namespace."""
        found = self.cluster.api.get(f"/api/v1/namespaces/{self.namespace}/secrets/{secret}")
        return base64.b64decode(found["data"][entry]).decode()

    def ca_file(self) -> str | None:
        """Save the published CA certificates and return the path, or None if TLS is disabled."""
        if self.resource()["spec"]["tls"]["mode"] == "Disabled":
            return None
        config_maps = f"/api/v1/namespaces/{self.namespace}/configmaps"
        [published] = wait_for(
            f"the ConfigMap {self.name}-ca",
            lambda: (
                self.cluster.api.items(f"{config_maps}?fieldSelector=metadata.name={self.name}-ca")
                or None
            ),
            seconds_max=REACHED_SECONDS_MAX,
        )
        path = run_folder() / CA_FOLDER / f"{self.namespace}.{self.name}.crt"
        path.parent.mkdir(parents=True, exist_ok=True)
        write_private(path, published["data"]["ca.crt"])
        return str(path)

    def await_url(self, host: str, port: int) -> str:
        """Wait until a member responds at an address, and return the URL for clients."""
        ca_file = self.ca_file()
        reached = partial(responds, host, port, ca_file)
        wait_for(f"{self.name} at {host}:{port}", reached, seconds_max=REACHED_SECONDS_MAX)
        return f"{'https' if ca_file else 'http'}://{host}:{port}"

    def pods(self) -> list[Json]:
        """Return the member pods, ordered by member ID."""
        selector = f"labelSelector=fauna.dev/cluster={self.name},fauna.dev/component=member"
        found = self.cluster.api.items(f"/api/v1/namespaces/{self.namespace}/pods?{selector}")
        return sorted(found, key=lambda pod: member_id(pod["metadata"]["name"]))

    def endpoint(self) -> str:
        """Return a NodePort URL that reaches any member from this machine."""
        return self._cluster_endpoint(self.cluster.node_address)

    def endpoints_via_nodes(self) -> list[str]:
        """Return NodePort URLs on three nodes, so that clients survive the failure of a node."""
        nodes = _node_addresses(self.cluster)
        addresses = [nodes[name] for name in nodes if name in self.cluster.node_names]
        return [self._cluster_endpoint(address) for address in addresses[:3]]

    def endpoints(self) -> list[str]:
        """Return a URL for each member that stays valid when its pod is recreated.

        Each URL uses the member's own node, so that a node failure affects only that member's URL.
        """
        addresses = _node_addresses(self.cluster)
        return [
            self._expose(
                f"{pod['metadata']['name']}-outside",
                {
                    "fauna.dev/cluster": self.name,
                    "fauna.dev/member-id": labels["fauna.dev/member-id"],
                },
                addresses[pod["spec"]["nodeName"]],
            )
            for pod in self.pods()
            for labels in [pod["metadata"]["labels"]]
        ]

    def _cluster_endpoint(self, address: str) -> str:
        selector = {"fauna.dev/cluster": self.name, "fauna.dev/component": "member"}
        return self._expose(f"{self.name}-outside", selector, address)

    def _expose(self, service: str, selector: dict[str, str], address: str) -> str:
        port = {"name": "client", "port": CLIENT_PORT}
        if self.cluster.only_node_port:
            port["nodePort"] = self.cluster.only_node_port
        wanted = {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": service},
            "spec": {
                "type": "NodePort",
                "selector": selector,
                "ports": [port],
            },
        }
        path = f"/api/v1/namespaces/{self.namespace}/services/{service}"
        made = self.cluster.api.apply(path, wanted, "kind-test-helpers")
        node_port = made["spec"]["ports"][0]["nodePort"]
        return self.await_url(*self.cluster.reachable_address(address, node_port))


def trusting(ca_file: str | None) -> ssl.SSLContext:
    """Return a client's TLS context that trusts the CAs in `ca_file`, or no CA for None."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if ca_file:
        context.load_verify_locations(ca_file)
    return context


def responds(host: str, port: int, ca_file: str | None, timeout_s: float = 2) -> bool:
    """Return whether a member responds. A published port accepts connections even without one."""
    connection = (
        http.client.HTTPSConnection(host, port, timeout=timeout_s, context=trusting(ca_file))
        if ca_file
        else http.client.HTTPConnection(host, port, timeout=timeout_s)
    )
    try:
        connection.request("GET", "/ping")
        connection.getresponse()
    except OSError, http.client.HTTPException:
        return False
    finally:
        connection.close()
    return True


def member_id(member: str) -> int:
    """Return the member ID at the end of a pod name."""
    return int(member.rpartition("-")[2])


def condition(status: Json, kind: str) -> str:
    """Return the status of a condition, or "" if it is absent."""
    found = [each["status"] for each in status.get("conditions", ()) if each["type"] == kind]
    return found[0] if found else ""


def summary(resource: Json) -> str:
    """Return the phase and the number of ready members of a FaunaCluster, for a progress line."""
    status = resource.get("status", {})
    if "phase" not in status:
        return "waiting for the operator"
    ready, wanted = status.get("readyReplicas", 0), resource["spec"]["replicas"]
    return f"{status['phase']}, {ready} members ready ({wanted} desired)"


def describe(status: Json) -> str:
    """Return the phase and every condition in full, one on each line, for an error message."""
    conditions = [
        f"{each['type']}={each['status']} {each.get('reason', '')}: {each.get('message', '')}"
        for each in status.get("conditions", ())
    ]
    return "\n".join([f"phase: {status.get('phase', 'not reported')}", *conditions])


def exists(cluster: Cluster, path: str) -> bool:
    """Whether the API server has an object."""
    try:
        cluster.api.get(path)
    except Refused as refused:
        if refused.status == 404:
            return False
        raise
    return True
