"""The state of nodes, and of the pods on them, during a node failure."""

import contextlib
from collections.abc import Iterator

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from fauna_operator.model.conditions import find_condition
from kind_test_helpers.faults import Faults

TIMEOUT_S = 240.0  # less than the 300 s for which a pod tolerates a failed node by default
OPERATOR = "app.kubernetes.io/name=fauna-operator"


def pods_of(site: Database, selector: str = "") -> list[Json]:
    """Return the pods in the namespace of `site` that match a label selector."""
    path = f"/api/v1/namespaces/{site.namespace}/pods"
    return site.cluster.api.items(f"{path}?labelSelector={selector}")


def nodes_of(site: Database, selector: str) -> set[str]:
    """Return the nodes of the running pods that match a label selector."""
    pods = pods_of(site, selector)
    return {pod["spec"]["nodeName"] for pod in pods if pod["status"]["phase"] == "Running"}


def node_of(site: Database, member: str) -> str:
    """Return the node of a member's pod."""
    [pod] = [pod for pod in site.pods() if pod["metadata"]["name"] == member]
    return str(pod["spec"]["nodeName"])


def drain(site: Database, node: str, *, seconds: int) -> None:
    """Cordon a node and evict the members of `site`. Raises `CommandFailed` after `seconds`."""
    selector = f"--pod-selector=fauna.dev/cluster={site.name}"
    flags = ("--ignore-daemonsets", selector, f"--timeout={seconds}s")
    site.cluster.kubectl("drain", node, *flags, seconds_max=seconds + 60)


def expendable_nodes(site: Database) -> set[str]:
    """Return the nodes that have neither the site's operator nor the endpoint of the tests."""
    cluster = site.cluster
    entry = {
        node["metadata"]["name"]
        for node in cluster.api.items("/api/v1/nodes")
        if node["status"]["addresses"][0]["address"] == cluster.node_address
    }
    return set(cluster.node_names) - entry - nodes_of(site, OPERATOR)


@contextlib.contextmanager
def dead_node(cluster: Cluster, node: str) -> Iterator[None]:
    """Power off a node. It is NotReady when the block begins, and Ready again afterwards."""

    def is_ready() -> bool:
        status = cluster.api.get(f"/api/v1/nodes/{node}")["status"]
        return bool(find_condition(status, "Ready", "True"))

    with Faults.of(cluster).powered_off(node):
        wait_for(f"{node} to be NotReady", lambda: not is_ready(), seconds_max=TIMEOUT_S, every=0.5)
        yield
    wait_for(f"{node} to be Ready", is_ready, seconds_max=TIMEOUT_S, every=0.5)


def await_successor(site: Database, selector: str, node: str) -> None:
    """Wait until a pod that matches a label selector has started on a node other than `node`."""
    wait_for(
        f"a pod with {selector} to leave {node}",
        lambda: any(
            pod["status"]["phase"] in ("Running", "Succeeded") and pod["spec"]["nodeName"] != node
            for pod in pods_of(site, selector)
        ),
        seconds_max=TIMEOUT_S,
        every=0.5,
    )
