"""The configuration of a kind cluster. Each departure from kind's defaults has its reason here."""

import json
import random
import socket
from collections.abc import Iterable, Iterator

from devcluster.api import Json
from devcluster.sizes import RUN, Size
from devcluster.tool_versions import KIND_NODE_IMAGE

CONTROL = "control-plane"
LOOPBACK = "127.0.0.1"  # kind's default would publish the database to the whole network.
FIRST_NODE_PORT = 30_000
# These are below the ephemeral ports, so no outgoing connection takes one before Docker does.
HOST_PORTS = range(10_000, 20_000)
# Tests kill one container many times, and the default delay of a restart grows to five minutes.
QUICK_RESTARTS = {
    "kind": "KubeletConfiguration",
    "featureGates": {"KubeletCrashLoopBackOffMax": True},
    "crashLoopBackOff": {"maxContainerRestartPeriod": "1s"},
}


def configuration(name: str, size: Size, host_ports: Iterable[int], image: str = "") -> Json:
    """Return the configuration of a control plane and its workers.

    NodePorts are published on `host_ports`, because this machine cannot reach the nodes if Docker
    is rootless or in a VM. An empty `image` selects the pinned node image.

    Note: the host ports are explicit. kind would choose the same port for two nodes, and Docker
    would choose new ports whenever a node restarts.
    """
    roles = [CONTROL, *["worker"] * size.nodes]
    nodes: list[Json] = [{"role": role, "image": image or KIND_NODE_IMAGE} for role in roles]
    workers = nodes[1:]
    node_ports = range(FIRST_NODE_PORT, FIRST_NODE_PORT + size.node_ports)
    unused = iter(host_ports)
    # Tests connect through every worker, so that their clients survive the failure of a node.
    for worker in workers[:1] if size == RUN else workers:
        worker["extraPortMappings"] = [
            {"containerPort": port, "hostPort": host_port, "listenAddress": LOOPBACK}
            for port, host_port in zip(node_ports, unused, strict=False)
        ]
    for number, worker in enumerate(workers, start=1):  # The operator spreads members over zones.
        worker["labels"] = {"topology.kubernetes.io/zone": f"zone-{number}"}
    return {
        "kind": "Cluster",
        "apiVersion": "kind.x-k8s.io/v1alpha4",
        "name": name,
        "nodes": nodes,
        "kubeadmConfigPatches": [] if size == RUN else _patches_for_tests(node_ports),
    }


def _patches_for_tests(node_ports: range) -> list[str]:
    # Kubernetes assigns the NodePorts of the tests' Services, and must choose published ones.
    arguments = {"service-node-port-range": f"{node_ports[0]}-{node_ports[-1]}"}
    port_range = {"kind": "ClusterConfiguration", "apiServer": {"extraArgs": arguments}}
    return [json.dumps(QUICK_RESTARTS), json.dumps(port_range)]


def published_ports(config: Json) -> dict[tuple[str, int], int]:
    """Return the host port for each worker's name and published NodePort."""
    ports = {}
    for number, worker in enumerate(config["nodes"][1:], start=1):
        name = f"{config['name']}-worker{number if number > 1 else ''}"  # as kind names it
        for mapping in worker.get("extraPortMappings", ()):
            ports[name, mapping["containerPort"]] = mapping["hostPort"]
    return ports


def free_host_ports() -> Iterator[int]:
    """Yield unused ports. The start is random, because another cluster may be starting too."""
    start = random.randrange(len(HOST_PORTS))
    for port in (*HOST_PORTS[start:], *HOST_PORTS[:start]):
        with socket.socket() as probe:
            try:
                probe.bind((LOOPBACK, port))
            except OSError:
                continue
        yield port
