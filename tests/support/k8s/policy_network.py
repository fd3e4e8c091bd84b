"""Network namespaces that stand for pods, with kube-router between them and a real API server.

Run this module under `unshare --net`, whose namespace becomes the node. It reads a `Scenario` from
its standard input, and prints the connections that succeed once they equal the expected ones.
"""

import ctypes
import json
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import msgspec

from devcluster.commands import run, wait_for
from devcluster.tool_versions import KUBE_ROUTER
from support.k8s.apiserver import ApiServer, process, standalone_api_server
from support.k8s.network_policies import Endpoint

NODE_IP = "10.8.0.1"
SYNC_S_MAX = 240.0
Connection = tuple[str, str, int]  # the names of the source and the target, and the port


class Scenario(msgspec.Struct):
    """Endpoints by name, their policies, the ports that listen, and the connections to expect."""

    endpoints: dict[str, Endpoint]
    policies: list[dict[str, Any]]
    listeners: list[tuple[str, int]]
    expected: set[Connection]


def plug_in(stack: ExitStack, folder: Path, ip: str) -> Path:
    """Create a network namespace with a routed link to the node, and return its path."""
    command = ("unshare", "--net", "sleep", "infinity")
    pid = stack.enter_context(process(command, folder / "namespaces.log")).pid
    path = Path(f"/proc/{pid}/ns/net")
    own = Path("/proc/self/ns/net").readlink()
    wait_for("the namespace", lambda: path.readlink() != own, seconds_max=60)
    outside = f"""link add v{pid} type veth peer name eth0 netns {pid}
        address add {NODE_IP}/32 dev v{pid}
        link set v{pid} up
        route add {ip}/32 dev v{pid}"""
    inside = f"""link set lo up
        address add {ip}/32 dev eth0
        link set eth0 up
        route add default via {NODE_IP} dev eth0 onlink"""
    run("ip", "-batch", "-", stdin=outside)
    run("nsenter", f"--net={path}", "ip", "-batch", "-", stdin=inside)
    return path


def socket_in(namespace: Path) -> socket.socket:
    """Return a TCP socket in another network namespace. Only a temporary thread enters it."""

    def create() -> socket.socket:
        with namespace.open() as file:
            assert 0 == ctypes.CDLL(None).setns(file.fileno(), 0)
        return socket.socket()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(create).result()


def declare(api: ApiServer, scenario: Scenario) -> None:
    """Create the node, the namespaces, the pods and the policies."""
    addresses = [{"type": "InternalIP", "address": NODE_IP}]
    node = {"metadata": {"name": "node"}, "status": {"addresses": addresses}}
    api.call("POST", "/api/v1/nodes", node)
    pods = [each for each in scenario.endpoints.values() if each.namespace]
    for name in {each.namespace for each in pods}:
        namespace = {"apiVersion": "v1", "kind": "Namespace"}
        api.call("PATCH", f"/api/v1/namespaces/{name}?fieldManager=test", namespace)
    for number, pod in enumerate(pods):
        path = f"/api/v1/namespaces/{pod.namespace}/pods"
        metadata = {"name": f"pod-{number}", "labels": pod.labels}
        spec = {"nodeName": "node", "containers": [{"name": "none", "image": "none"}]}
        created = api.call("POST", path, {"metadata": metadata, "spec": spec})
        status = {"phase": "Running", "hostIP": NODE_IP, "podIP": pod.ip}
        api.call("PUT", f"{path}/pod-{number}/status", {**created, "status": status})
    for policy in scenario.policies:
        namespace_path = f"/apis/networking.k8s.io/v1/namespaces/{policy['metadata']['namespace']}"
        api.call("POST", f"{namespace_path}/networkpolicies", policy)


def observe(scenario: Scenario, namespaces: dict[str, Path]) -> set[Connection]:
    """Try every listener from every other endpoint, and return the connections that succeed."""

    def succeeds(connection: Connection) -> bool:
        source, target, port = connection
        with socket_in(namespaces[source]) as client:
            client.settimeout(2)
            return client.connect_ex((scenario.endpoints[target].ip, port)) == 0

    attempts = [
        (source, target, port)
        for source in namespaces
        for target, port in scenario.listeners
        if source != target
    ]
    with ThreadPoolExecutor(64) as pool:
        return {each for each, ok in zip(attempts, pool.map(succeeds, attempts), strict=True) if ok}


def main(folder: Path) -> None:
    scenario = msgspec.json.decode(sys.stdin.read(), type=Scenario)
    links = json.loads(subprocess.check_output(["ip", "-json", "route"]))
    assert not links, "refusing to add firewall rules to a network namespace that is in use"
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", NODE_IP, "dev", "lo")
    run("ip", "link", "add", "uplink", "up", "type", "veth", "peer", "name", "unused")
    run("ip", "address", "add", "10.7.0.1/24", "dev", "uplink")
    run("ip", "route", "add", "default", "dev", "uplink")  # the API server requires one
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    with ExitStack() as stack:
        api = stack.enter_context(standalone_api_server(folder))
        declare(api, scenario)
        namespaces = {
            name: plug_in(stack, folder, each.ip) for name, each in scenario.endpoints.items()
        }
        for name, port in scenario.listeners:
            listener = stack.enter_context(socket_in(namespaces[name]))
            listener.bind((scenario.endpoints[name].ip, port))
            listener.listen(4096)  # no connection is ever accepted
        command = (KUBE_ROUTER.path, api.kubeconfig("program"), "node", "10.96.0.0/16")
        stack.enter_context(process(command, folder / "kube-router.log"))
        deadline_s = time.monotonic() + SYNC_S_MAX
        found = observe(scenario, namespaces)
        while found != scenario.expected and time.monotonic() < deadline_s:
            time.sleep(2)
            found = observe(scenario, namespaces)
    print(json.dumps(sorted(found)))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
