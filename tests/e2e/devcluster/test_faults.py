"""Tests that each injected fault has its intended effect, as seen from pods of a real cluster."""

import json
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

import pytest

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.failures import CommandFailed
from kind_test_helpers.faults import Faults
from support.e2e.markers import local_provider_only

# The faults affect whole nodes and the API server.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]

PORT = 7500
HANG_SECONDS = 120.0
# A TCP echo server that also records UDP datagrams and counts its starts in its volume.
ECHO = f"""
import os, socketserver, threading
with open("/data/starts", "a") as file:
    file.write("start\\n")
class Echo(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            self.wfile.write(line)
class Note(socketserver.BaseRequestHandler):
    def handle(self):
        with open("/data/heard", "ab") as file:
            file.write(self.request[0])
notes = socketserver.UDPServer(("0.0.0.0", {PORT}), Note)
threading.Thread(target=notes.serve_forever, daemon=True).start()
class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
Server(("0.0.0.0", {PORT}), Echo).serve_forever()
"""
PROBE = """
import socket, sys, time
began = time.monotonic()
with socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=float(sys.argv[3])) as peer:
    peer.sendall(b"hello\\n")
    assert peer.makefile("rb").readline() == b"hello\\n"
print(time.monotonic() - began)
"""
HELLO = 'exec 3<>"/dev/tcp/$1/$2" && echo hello >&3 && head -n 1 <&3'
STARTS = "print(len(open('/data/starts').read().split()))"
SAFE: Json = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "readOnlyRootFilesystem": True,
}


@dataclass(frozen=True)
class Pair:
    """Two echo servers on two nodes, each with a volume."""

    cluster: Cluster
    namespace: str

    def node(self, pod: str) -> str:
        return str(self.pod(pod)["spec"]["nodeName"])

    def pod(self, pod: str) -> Json:
        return self.cluster.get("pod", pod, self.namespace)

    def round_trip_s(self, source: str, target: str, seconds: float = 1.0) -> float | None:
        """Return the round-trip time from one pod to another, or None if there is no response."""
        address = self.pod(target)["status"].get("podIP")  # a pod that comes back has none at first
        return self.probe(source, str(address), PORT, seconds) if address else None

    def probe(self, source: str, host: str, port: int, seconds: float = 1.0) -> float | None:
        try:
            return float(self.python(source, PROBE, host, str(port), str(seconds)))
        except CommandFailed:
            return None

    def python(self, pod: str, program: str, *arguments: str) -> str:
        where = ("exec", "-n", self.namespace, pod, "--", "python3", "-c")
        return self.cluster.kubectl(*where, program, *arguments)

    def restarts(self, pod: str) -> int:
        [status] = self.pod(pod)["status"]["containerStatuses"]
        return int(status["restartCount"])

    def wait_until_reachable(self, source: str, target: str) -> None:
        wait_for(
            f"{source} to reach {target}",
            lambda: self.round_trip_s(source, target),
            seconds_max=HANG_SECONDS,
        )


@pytest.fixture(scope="module")
def pair(kubernetes: Cluster) -> Iterator[Pair]:
    namespace = "test-faults"
    kubernetes.make_namespace(namespace)
    capped = kubernetes.capped_storage_class or kubernetes.storage_class
    image = kubernetes.images["faunadb"]
    kubernetes.apply(*echo("a", namespace, image, capped))
    kubernetes.apply(*echo("b", namespace, image, kubernetes.storage_class))
    for name in ("a", "b"):
        kubernetes.await_pod(namespace, name)
    yield Pair(kubernetes, namespace)
    kubernetes.kubectl("delete", "namespace", namespace, "--wait=false")


def test_killed_container_restarts_in_the_same_pod(pair: Pair) -> None:
    before, uid = pair.restarts("a"), pair.pod("a")["metadata"]["uid"]

    Faults.of(pair.cluster).kill(pair.namespace, "a")

    wait_for("a restart", lambda: pair.restarts("a") == before + 1, seconds_max=HANG_SECONDS)
    pair.cluster.await_pod(pair.namespace, "a")
    assert uid == pair.pod("a")["metadata"]["uid"]


def test_stopped_process_does_not_respond_until_resumed(pair: Pair) -> None:
    before = pair.restarts("a")

    with Faults.of(pair.cluster).stopped(pair.namespace, "a"):
        assert pair.round_trip_s("b", "a") is None

    pair.wait_until_reachable("b", "a")
    assert before == pair.restarts("a")


def test_frozen_node_does_not_respond_until_thawed(pair: Pair) -> None:
    with Faults.of(pair.cluster).frozen(pair.node("a")):
        assert pair.round_trip_s("b", "a") is None

    pair.wait_until_reachable("b", "a")


def test_disconnected_node_is_unreachable(pair: Pair) -> None:
    with Faults.of(pair.cluster).cut_off(pair.node("a")):
        assert pair.round_trip_s("b", "a") is None

    pair.wait_until_reachable("b", "a")


def test_partitioned_nodes_still_reach_the_api_server(pair: Pair) -> None:
    with Faults.of(pair.cluster).parted(pair.node("a"), pair.node("b")):
        assert (None, None) == (pair.round_trip_s("a", "b"), pair.round_trip_s("b", "a"))
        assert pair.python("a", "print('reached')") == "reached\n"

    pair.wait_until_reachable("a", "b")


def test_node_that_drops_incoming_packets_can_still_send(pair: Pair) -> None:
    send = "import socket, sys; socket.socket(type=socket.SOCK_DGRAM).sendto(*eval(sys.argv[1]))"
    datagram = (b"one way", (pair.pod("b")["status"]["podIP"], PORT))

    with Faults.of(pair.cluster).deaf(pair.node("a"), to=pair.node("b")):
        assert pair.round_trip_s("a", "b") is None
        pair.python("a", send, repr(datagram))

    assert "b'one way'\n" == pair.python("b", "print(open('/data/heard', 'rb').read())")


def test_node_that_drops_outgoing_packets_does_not_respond(pair: Pair) -> None:
    with Faults.of(pair.cluster).mute(pair.node("a")):
        assert pair.round_trip_s("b", "a") is None

    pair.wait_until_reachable("b", "a")


def test_total_packet_loss_blocks_tcp_and_partial_loss_does_not(pair: Pair) -> None:
    with Faults.of(pair.cluster).lossy(pair.node("a"), 1.0):
        assert pair.round_trip_s("b", "a") is None
    with Faults.of(pair.cluster).lossy(pair.node("a"), 0.1):
        pair.wait_until_reachable("b", "a")


def test_bandwidth_limit_slows_a_transfer(pair: Pair) -> None:
    """A megabyte takes at least four times as long at 4 Mbit/s as without a limit."""
    receive = """
import socket, sys, time
began = time.monotonic()
with socket.create_connection((sys.argv[1], 7500), timeout=60) as peer:
    line = b"x" * 1_000_000 + b"\\n"
    peer.sendall(line)
    assert peer.makefile("rb").readline() == line
print(time.monotonic() - began)
"""
    address = str(pair.pod("a")["status"]["podIP"])
    free = float(pair.python("b", receive, address))

    with Faults.of(pair.cluster).narrow(pair.node("a"), "4mbit"):
        limited = float(pair.python("b", receive, address))

    assert limited > 4 * free


def test_latency_is_added_in_both_directions(pair: Pair) -> None:
    with Faults.of(pair.cluster).delayed(pair.node("a"), PORT, seconds=0.3):
        delayed = pair.round_trip_s("b", "a", seconds=30)
        assert delayed is not None
        assert delayed >= 0.6

    direct = pair.round_trip_s("b", "a", seconds=30)
    assert direct is not None
    assert direct < delayed


def test_full_volume_returns_enospc_until_space_is_freed(pair: Pair) -> None:
    write = "import os; f = open('/data/more', 'wb'); f.write(bytes(1 << 20)); os.fsync(f.fileno())"

    with (
        Faults.of(pair.cluster).full(pair.namespace, "data-a"),
        pytest.raises(CommandFailed, match="No space left"),
    ):
        pair.python("a", write)

    pair.python("a", write)


@local_provider_only
def test_pvc_expands_while_in_use(pair: Pair) -> None:
    patch = {"spec": {"resources": {"requests": {"storage": "128Mi"}}}}
    pair.cluster.kubectl(*("patch", "pvc", "data-b", "-n", pair.namespace, "-p", json.dumps(patch)))

    def is_resized() -> bool:
        claim = pair.cluster.get("pvc", "data-b", pair.namespace)
        return bool(claim["status"]["capacity"]["storage"] == "128Mi")

    wait_for("the PVC to report its new size", is_resized, seconds_max=HANG_SECONDS)


def test_containers_survive_without_kubelet_or_containerd(pair: Pair) -> None:
    node, before = pair.node("a"), pair.restarts("a")

    for daemon in ("kubelet", "containerd"):
        with Faults.of(pair.cluster).without(node, daemon):
            assert pair.round_trip_s("b", "a", seconds=30) is not None

    pair.cluster.await_pod(pair.namespace, "a")
    assert before == pair.restarts("a")


def test_pods_keep_running_without_the_api_server(pair: Pair) -> None:
    address = str(pair.pod("a")["status"]["podIP"])
    other = Faults.of(pair.cluster).nodes[pair.node("b")]

    with Faults.of(pair.cluster).without_control("etcd", "apiserver"):
        with pytest.raises(CommandFailed):
            pair.cluster.kubectl("get", "nodes")
        assert "hello\n" == other.run("bash", "-c", HELLO, "bash", address, str(PORT))

    wait_for("the API server", lambda: pair.pod("a"), seconds_max=HANG_SECONDS)
    pair.wait_until_reachable("b", "a")


def test_forced_deletion_does_not_wait_for_the_node(pair: Pair) -> None:
    capped = pair.cluster.capped_storage_class or pair.cluster.storage_class
    with Faults.of(pair.cluster).frozen(pair.node("a")):
        Faults.of(pair.cluster).delete(pair.namespace, "a", force=True)
        names = pair.cluster.kubectl("get", "pods", "-n", pair.namespace, "-o", "name").split()
        assert ["pod/b"] == names

    pair.cluster.apply(*echo("a", pair.namespace, pair.cluster.images["faunadb"], capped))
    pair.cluster.await_pod(pair.namespace, "a")


def test_pods_restart_with_their_data_after_a_power_failure(pair: Pair) -> None:
    before = {name: int(pair.python(name, STARTS)) for name in ("a", "b")}

    with Faults.of(pair.cluster).powered_off(*pair.cluster.node_names):
        time.sleep(0.5)

    for name, count in before.items():
        wait_for(
            f"{name} to start again",
            partial(started_again, pair, name, count),
            seconds_max=HANG_SECONDS,
        )
    pair.wait_until_reachable("a", "b")


def test_destroyed_volume_is_empty(pair: Pair) -> None:
    Faults.of(pair.cluster).destroy_volume(pair.namespace, "data-b")

    assert "[]\n" == pair.python("b", "import os; print(os.listdir('/data'))")


def started_again(pair: Pair, pod: str, before: int) -> bool:
    """Return whether the server has recorded another start in its volume."""
    try:
        return int(pair.python(pod, STARTS)) > before
    except CommandFailed:
        return False


def echo(name: str, namespace: str, image: str, storage_class: str) -> tuple[Json, Json]:
    """Return a PVC and an echo server pod that avoids the other pod's node."""
    apart: Json = {
        "labelSelector": {"matchLabels": {"app": "echo"}},
        "topologyKey": "kubernetes.io/hostname",
    }
    claim: Json = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": f"data-{name}", "namespace": namespace},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": storage_class,
            "resources": {"requests": {"storage": "64Mi"}},
        },
    }
    pod: Json = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": namespace, "labels": {"app": "echo"}},
        "spec": {
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 1,
            "securityContext": {
                "runAsNonRoot": True,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "affinity": {
                "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}
            },
            "containers": [
                {
                    "name": "echo",
                    "image": image,
                    "imagePullPolicy": "IfNotPresent",
                    "command": ["python3", "-c", ECHO],
                    "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
                    "securityContext": SAFE,
                    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
                }
            ],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": f"data-{name}"}}],
        },
    }
    return claim, pod
