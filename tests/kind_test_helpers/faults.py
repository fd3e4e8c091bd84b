"""Fault injection for the processes, nodes, networks and disks of a Kubernetes cluster.

A lasting fault is a context manager and ends with its block. iptables rules go into dedicated
chains in the node's network namespace, never into the host's. A fault that cannot find its target
raises an error.

Note: the kernel may lack netem and device-mapper. Packet loss therefore uses iptables, bandwidth
limits use tbf, latency uses `relay.py`, and disk faults use `bad_disk.py`.
"""

import base64
import contextlib
import secrets
import signal
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from devcluster.api import Api, Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.failures import CommandFailed, Unavailable
from devcluster.nodes import FaultyNode
from devcluster.select_provider import NAMED

INTERFACE = "eth0"
INCOMING = ("raw", "PREROUTING", "-i")
OUTGOING = ("mangle", "POSTROUTING", "-o")
CONTROL_DAEMONS = ("etcd", "apiserver", "controller-manager", "scheduler", "coredns")  # as started
GONE_SECONDS_MAX = 60.0
Direction = tuple[str, str, str]

# Prints a container's PIDs in the node's PID namespace, for either cgroup version.
PIDS = 'find /sys/fs/cgroup -path "*$1*" -name cgroup.procs -exec cat {} + | sort -un'
# This succeeds if any process gets the signal, because workers exit with a killed member.
SIGNAL = f'pids=$({PIDS}); r=1; for p in $pids; do kill -"$2" $p && r=0; done; exit $r'
# Prints the anonymous memory in KiB and the file descriptors of each process that still exists.
USAGE = (
    f"for pid in $({PIDS}); do awk '/^RssAnon/ {{ print $2, fds }}'"
    ' fds="$(ls /proc/$pid/fd | wc -l)" /proc/$pid/status; done 2>/dev/null; true'
)
# Prints the CPU time of a container's cgroups in nanoseconds, with cgroup v1 or v2.
CPU_TIME = (
    'find /sys/fs/cgroup -path "*$1*" "(" -name cpuacct.usage -o -name cpu.stat ")" -exec awk'
    """ 'NF == 1; /^usage_usec/ { print $2 "000" }' {} + 2>/dev/null; true"""
)
# An attempt fails if the volume's user creates, renames or deletes a file at the same time.
ERASE = 'for attempt in 1 2 3 4 5; do find "$1" -mindepth 1 -delete && exit; done; exit 1'
FILL = 'dd if=/dev/zero of="$1" bs=64k 2>/dev/null; sync -f "$1"; truncate -s "-$2" "$1"'

# The library goes into the image's top layer, because the container's root is read-only.
LAYER = """awk '$5 == "/"' /proc/$1/mountinfo | sed -n 's/.*[,:]lowerdir=\\([^:,]*\\).*/\\1/p'"""
PRELOAD = (
    'mkdir -p "$1/etc" && echo "$2" | base64 -d > "$1/bad_disk.so" && chmod 755 "$1/bad_disk.so"'
    ' && echo /bad_disk.so > "$1/etc/ld.so.preload"'
)
ORDER = 'echo "$2" > "$1.tmp" && chmod 644 "$1.tmp" && mv "$1.tmp" "$1"'


@dataclass(frozen=True, slots=True)
class Faults:
    """The faults of one cluster. `control` starts (True) or stops a control-plane daemon."""

    api: Api
    nodes: Mapping[str, FaultyNode]
    control: Callable[[str, bool], None]

    @classmethod
    def of(cls, cluster: Cluster) -> Self:
        """Return the faults of a cluster. Raises `Unavailable` if its machines are not ours."""
        if cluster.machines is None:
            raise Unavailable(f"Cannot inject faults into an existing cluster: unset {NAMED}.")
        return cls(cluster.api, cluster.machines.nodes, cluster.machines.control)

    # Processes.

    def kill(self, namespace: str, pod: str, sent: signal.Signals = signal.SIGKILL) -> None:
        """Send a signal to every process of a pod's only container, bypassing the kubelet."""
        found = self._pod(namespace, pod)
        [status] = found["status"]["containerStatuses"]
        container = status["containerID"].rpartition("/")[2]
        node = self._node(found["spec"]["nodeName"])
        node.run("sh", "-c", SIGNAL, "sh", container, sent.name.removeprefix("SIG"))

    @contextlib.contextmanager
    def stopped(self, namespace: str, pod: str) -> Iterator[None]:
        """Suspend a pod's processes with SIGSTOP. Its connections stay open but get no response."""
        self.kill(namespace, pod, signal.SIGSTOP)
        try:
            yield
        finally:
            with contextlib.suppress(CommandFailed, KeyError, ValueError):  # it may be gone
                self.kill(namespace, pod, signal.SIGCONT)

    def delete(self, namespace: str, pod: str, *, force: bool = False) -> None:
        """Delete a pod. With `force`, the object is removed at once, whatever its node does."""
        options: Json = {"gracePeriodSeconds": 0} if force else {}
        self.api.delete(f"/api/v1/namespaces/{namespace}/pods/{pod}", options)

    # Nodes.

    @contextlib.contextmanager
    def frozen(self, node: str) -> Iterator[None]:
        """Freeze every process of a node, its kubelet too."""
        self._node(node).freeze(frozen=True)
        try:
            yield
        finally:
            self._node(node).freeze(frozen=False)

    @contextlib.contextmanager
    def limited(self, *nodes: str, cpus: float) -> Iterator[None]:
        """Limit each node to `cpus` CPUs, so that no node can use up another's share."""
        for node in nodes:
            self._node(node).limit(cpus)
        try:
            yield
        finally:
            for node in nodes:
                self._node(node).limit(0)

    @contextlib.contextmanager
    def without(self, node: str, daemon: str) -> Iterator[None]:
        """Stop a node's `kubelet` or `containerd`. Its containers keep running."""
        self._node(node).stop(daemon)
        try:
            yield
        finally:
            self._node(node).start(daemon)

    @contextlib.contextmanager
    def powered_off(self, *nodes: str) -> Iterator[None]:
        """Power off nodes. They restart with their existing disks when the block ends."""
        for node in nodes:
            self._node(node).power_off()
        try:
            yield
        finally:
            for node in nodes:
                self._node(node).power_on()

    @contextlib.contextmanager
    def without_control(self, *daemons: str) -> Iterator[None]:
        """Keep `apiserver`, `etcd`, `scheduler`, `controller-manager` or `coredns` down."""
        ordered = sorted(daemons, key=CONTROL_DAEMONS.index)
        for daemon in reversed(ordered):
            self.control(daemon, False)
        try:
            yield
        finally:
            for daemon in ordered:
                self.control(daemon, True)

    # Network.

    @contextlib.contextmanager
    def cut_off(self, node: str) -> Iterator[None]:
        """Disconnect a node and its pods from the network."""
        self._node(node).unplug(unplugged=True)
        try:
            yield
        finally:
            self._node(node).unplug(unplugged=False)

    @contextlib.contextmanager
    def deaf(self, node: str, *, to: str | None = None) -> Iterator[None]:
        """Drop a node's incoming packets, or only those from the node `to`."""
        with contextlib.ExitStack() as stack:
            for network in self._networks(to):
                stack.enter_context(self._rule(node, INCOMING, *network, "-j", "DROP"))
            yield

    @contextlib.contextmanager
    def mute(self, node: str) -> Iterator[None]:
        """Drop a node's outgoing packets."""
        with self._rule(node, OUTGOING, "-j", "DROP"):
            yield

    @contextlib.contextmanager
    def closed(self, node: str, port: int) -> Iterator[None]:
        """Drop the traffic of one TCP port of a node's pods."""
        tcp = ("-p", "tcp", "-m", "multiport", "--ports", str(port), "-j", "DROP")
        with self._rule(node, INCOMING, *tcp), self._rule(node, OUTGOING, *tcp):
            yield

    @contextlib.contextmanager
    def blocked(self, pod: Json, port: int) -> Iterator[None]:
        """Drop the packets that one pod sends to a TCP port outside its node."""
        tcp = ("-s", pod["status"]["podIP"], "-p", "tcp", "--dport", str(port), "-j", "DROP")
        with self._rule(pod["spec"]["nodeName"], OUTGOING, *tcp):
            yield

    @contextlib.contextmanager
    def without_dns(self) -> Iterator[None]:
        """Drop the DNS queries that leave any node. The DNS server runs on the control plane."""
        with contextlib.ExitStack() as stack:
            for node in self.nodes:
                for protocol in ("udp", "tcp"):
                    query = ("-p", protocol, "--dport", "53", "-j", "DROP")
                    stack.enter_context(self._rule(node, OUTGOING, *query))
            yield

    @contextlib.contextmanager
    def parted(self, one: str, other: str) -> Iterator[None]:
        """Partition two nodes from each other. Both can still reach all other nodes."""
        with self.deaf(one, to=other), self.deaf(other, to=one):
            yield

    @contextlib.contextmanager
    def lossy(self, node: str, probability: float) -> Iterator[None]:
        """Drop each packet to and from a node with the given probability."""
        sampled = ("-m", "statistic", "--mode", "random", "--probability", f"{probability:.4f}")
        with (
            self._rule(node, INCOMING, *sampled, "-j", "DROP"),
            self._rule(node, OUTGOING, *sampled, "-j", "DROP"),
        ):
            yield

    @contextlib.contextmanager
    def narrow(self, node: str, rate: str) -> Iterator[None]:
        """Limit a node's outgoing bandwidth to a tc rate, such as `1mbit`."""
        limit = ("rate", rate, "burst", "32k", "latency", "400ms")
        self._node(node).run("tc", "qdisc", "add", "dev", INTERFACE, "root", "tbf", *limit)
        try:
            yield
        finally:
            self._node(node).run("tc", "qdisc", "del", "dev", INTERFACE, "root")

    @contextlib.contextmanager
    def delayed(self, node: str, port: int, seconds: float) -> Iterator[None]:
        """Add latency in both directions to TCP connections to one port of a node's pods.

        Existing connections are reset, so that none bypasses the delay.
        """
        relay_port = 20_000 + secrets.randbelow(10_000)
        name = f"relay-{port}"
        module = "kind_test_helpers.relay"
        self._node(node).launch(name, module, f"0.0.0.0:{relay_port}", str(seconds))
        listening = f"ss -Hltn sport = :{relay_port} | grep -q ."
        wait_for(
            "the relay",
            lambda: self._succeeds(node, listening),
            seconds_max=GONE_SECONDS_MAX,
        )
        redirected = ("-p", "tcp", "--dport", str(port), "-j", "REDIRECT")
        try:
            with self._rule(
                node, ("nat", "PREROUTING", "-i"), *redirected, "--to-ports", str(relay_port)
            ):
                self._forget_connections(node, port)
                yield
        finally:
            self._node(node).stop(name)

    # Disks.

    def destroy_volume(self, namespace: str, claim: str, folder: str = "") -> None:
        """Delete every file in a PVC's volume, or in one folder of it, even while a pod uses it."""
        node, path = self._volume(namespace, claim)
        node.run("sh", "-c", ERASE, "sh", f"{path}/{folder}")

    def found(self, namespace: str, claim: str, pattern: str) -> list[str]:
        """Return the paths in a PVC's volume that match a `find -path` pattern."""
        node, path = self._volume(namespace, claim)
        return node.run("find", path, "-path", f"{path}/{pattern}").split()

    @contextlib.contextmanager
    def full(self, namespace: str, claim: str, *, leave_bytes: int = 0) -> Iterator[None]:
        """Fill the volume of a PVC, except for `leave_bytes`.

        Raises `Unavailable` unless the volume has a size limit, because it would fill the host's
        disk.
        """
        node, path = self._volume(namespace, claim)
        if node.run("stat", "-c", "%m", path).strip() != path:
            raise Unavailable(
                f"The volume of {claim} has no disk of its own that could be full: set"
                " FAUNA_TEST_PROVIDER=local and run as root."
            )
        filler = f"{path}/.filler"
        node.run("sh", "-c", FILL, "sh", filler, str(leave_bytes))
        try:
            yield
        finally:
            node.run("rm", "-f", filler)

    @contextlib.contextmanager
    def shimmed(self, namespace: str, pod: str, library: Path) -> Iterator[None]:
        """Restart a pod's container with the `bad_disk` library, and without it after the block.

        Any container of the same image that starts on this node meanwhile also loads the library,
        which has no effect until `bad_disk` is called. Raises `CommandFailed` unless the
        snapshotter is overlayfs.
        """
        node = self._node(self._pod(namespace, pod)["spec"]["nodeName"])
        layer = node.run("sh", "-c", LAYER, "sh", self._main_process(namespace, pod)).strip()
        if not layer:
            raise CommandFailed(["lowerdir"], 1, f"{pod} does not stand on an overlay")
        content = base64.b64encode(library.read_bytes()).decode()
        node.run("sh", "-c", PRELOAD, "sh", layer, content)
        try:
            self.kill(namespace, pod)
            wait_for(
                f"{pod} to start with {library.name}",
                lambda: self._has_loaded(namespace, pod, "bad_disk.so"),
                seconds_max=GONE_SECONDS_MAX,
            )
            yield
        finally:
            node.run("rm", "-f", f"{layer}/etc/ld.so.preload", f"{layer}/bad_disk.so")
            with contextlib.suppress(CommandFailed, KeyError, ValueError):  # it may be gone
                self.kill(namespace, pod)

    @contextlib.contextmanager
    def bad_disk(self, namespace: str, claim: str, order: str) -> Iterator[None]:
        """Apply a rule from `bad_disk.py` to the `shimmed` pod that uses a PVC."""
        node, path = self._volume(namespace, claim)
        node.run("sh", "-c", ORDER, "sh", f"{path}/.bad-disk", order)
        try:
            yield
        finally:
            node.run("rm", "-f", f"{path}/.bad-disk")

    # Measurements.

    def process_usage(self, pod: Json) -> tuple[int, int]:
        """Return the bytes of anonymous memory and the file descriptors of a pod's only container.

        Both are 0 if it has no process.
        """
        numbers = self._measure(pod, USAGE)
        return sum(numbers[::2]) * 1024, sum(numbers[1::2])

    def cpu_time_s(self, pod: Json) -> float:
        """Return the CPU time of a pod's only container, including processes that have exited."""
        return max(self._measure(pod, CPU_TIME)) / 1e9

    def volume_usage(self, namespace: str, claim: str) -> int:
        """Return the bytes that the files in a PVC's volume take."""
        node, path = self._volume(namespace, claim)
        # `du` fails if a file disappears meanwhile, but still prints the total.
        output = node.run("sh", "-c", 'du -sk "$1" 2>/dev/null; true', "sh", path)
        return int(output.split()[0]) * 1024

    def _measure(self, pod: Json, script: str) -> list[int]:
        """Return the numbers that `script` prints for the ID of a pod's only container."""
        [status] = pod["status"]["containerStatuses"]
        container = status["containerID"].rpartition("/")[2]
        output = self._node(pod["spec"]["nodeName"]).run("sh", "-c", script, "sh", container)
        return [int(word) for word in output.split()]

    def _main_process(self, namespace: str, pod: str) -> str:
        """Return the PID, on its node, of the first process of a pod's only container."""
        found = self._pod(namespace, pod)
        [status] = found["status"]["containerStatuses"]
        container = status["containerID"].rpartition("/")[2]
        node = self._node(found["spec"]["nodeName"])
        return node.run("sh", "-c", PIDS, "sh", container).split()[0]

    def _has_loaded(self, namespace: str, pod: str, library: str) -> bool:
        try:
            process = self._main_process(namespace, pod)
            node = self._pod(namespace, pod)["spec"]["nodeName"]
        except CommandFailed, KeyError, ValueError, IndexError:  # it is just starting
            return False
        return self._succeeds(node, f"grep -q {library} /proc/{process}/maps")

    def _pod(self, namespace: str, pod: str) -> Json:
        return self.api.get(f"/api/v1/namespaces/{namespace}/pods/{pod}")

    def _node(self, name: str) -> FaultyNode:
        return self.nodes[name]

    def _volume(self, namespace: str, claim: str) -> tuple[FaultyNode, str]:
        found = self.api.get(f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{claim}")
        volume = self.api.get(f"/api/v1/persistentvolumes/{found['spec']['volumeName']}")
        [term] = volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
        [on_node] = term["matchExpressions"]
        spec = volume["spec"]
        path = spec["local"]["path"] if "local" in spec else spec["hostPath"]["path"]
        return self._node(on_node["values"][0]), path

    def _networks(self, node: str | None) -> list[tuple[str, ...]]:
        """Return iptables source matches for a node's own address and those of its pods."""
        if node is None:
            return [()]
        addresses = self._node(node).run("ip", "-4", "-o", "address", "show", "dev", INTERFACE)
        own = addresses.split()[3].partition("/")[0]
        found = self.api.items(f"/api/v1/pods?fieldSelector=spec.nodeName={node}")
        pods = {each["status"].get("podIP", own) for each in found}
        return [("-s", f"{address}/32") for address in sorted({own, *pods})]

    @contextlib.contextmanager
    def _rule(self, node: str, direction: Direction, *rule: str) -> Iterator[None]:
        """Add one iptables rule in its own chain for the duration of the block."""
        table, hook, side = direction
        chain = f"FAUNA-FAULT-{secrets.token_hex(4)}"
        tables = ("iptables", "-w", "-t", table)
        jump = (hook, side, INTERFACE, "-m", "comment", "--comment", "fauna: a fault", "-j", chain)
        run = self._node(node).run
        run(*tables, "-N", chain)
        run(*tables, "-A", chain, *rule)
        run(*tables, "-I", *jump)
        try:
            yield
        finally:
            run(*tables, "-D", *jump)
            run(*tables, "-D", chain, "1")
            run(*tables, "-X", chain)

    def _forget_connections(self, node: str, port: int) -> None:
        """Reset the connections to a port, so that new ones are subject to the rules.

        One second is ten Raft heartbeats, which is enough for every peer to send and be reset.
        """
        reset = ("-p", "tcp", "--dport", str(port), "-j", "REJECT", "--reject-with", "tcp-reset")
        with self._rule(node, ("filter", "FORWARD", "-i"), *reset):
            time.sleep(1)

    def _succeeds(self, node: str, script: str) -> bool:
        try:
            self._node(node).run("sh", "-c", script)
        except CommandFailed:
            return False
        return True
