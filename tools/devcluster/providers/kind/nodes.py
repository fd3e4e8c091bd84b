"""Control of kind's nodes, which are Docker containers, for fault injection.

Each fault matches that of the local provider: a network outage does not affect traffic within the
node, and containers survive the death of the kubelet or containerd.

Note: by default `systemctl kill` signals a unit's whole cgroup, which for containerd includes every
container's shim.
"""

from dataclasses import dataclass
from pathlib import Path

from devcluster.commands import run, succeeds, wait_for
from devcluster.failures import Unavailable
from devcluster.paths import REPOSITORY

STOPPED_SECONDS_MAX = 120.0
STARTED_SECONDS_MAX = 300.0
INTERFACE = "eth0"
DAEMONS = ("kubelet", "containerd")
RUNNING, PARKED = "/etc/kubernetes/manifests", "/etc/kubernetes/parked"
MOVE = 'mkdir -p "$1" "$2"; test ! -e "$1/$3.yaml" || mv "$1/$3.yaml" "$2/"'
CONTAINERS = 'crictl ps --quiet --name "^$1$"'
STOP = f"{CONTAINERS} | xargs --no-run-if-empty crictl stop --timeout 0"


@dataclass(frozen=True, slots=True)
class KindNode:
    """A node that is a Docker container."""

    name: str  # the name of both the Node and the container
    image: str  # a product image, used to run Python helpers

    def run(self, *command: str | Path) -> str:
        return run("docker", "exec", "--privileged", self.name, *command)

    def launch(self, name: str, module: str, *arguments: str) -> None:
        """Start a helper in a container on the node's network. The node has no Python."""
        run(
            *("docker", "run", "--detach", "--name", self._helper_container(name)),
            *("--network", f"container:{self.name}", "--user", "root"),
            *("--volume", f"{REPOSITORY}/tests:/tests:ro", "--env", "PYTHONPATH=/tests"),
            *("--entrypoint", "python3", self.image, "-m", module, *arguments),
        )

    def freeze(self, *, frozen: bool) -> None:
        run("docker", "pause" if frozen else "unpause", self.name)

    def limit(self, cpus: float) -> None:
        run("docker", "update", f"--cpus={cpus}", self.name)

    def unplug(self, *, unplugged: bool) -> None:
        """Drop or allow all packets. Taking the interface down would delete its routes."""
        action = "-I" if unplugged else "-D"
        for table, hook, side in (("raw", "PREROUTING", "-i"), ("mangle", "POSTROUTING", "-o")):
            self.run("iptables", "-w", "-t", table, action, hook, side, INTERFACE, "-j", "DROP")

    def power_off(self) -> None:
        run("docker", "kill", self.name)

    def power_on(self) -> None:
        run("docker", "start", self.name)

    def stop(self, daemon: str) -> None:
        if daemon not in DAEMONS:
            run("docker", "rm", "--force", self._helper_container(daemon))
            return
        self.run("systemctl", "kill", "--kill-whom=main", "--signal=KILL", daemon)
        self.run("systemctl", "stop", daemon)

    def start(self, daemon: str) -> None:
        self.run("systemctl", "start", daemon)

    def _helper_container(self, name: str) -> str:
        return f"{self.name}-{name}"


@dataclass(frozen=True, slots=True)
class KindControl:
    """The control-plane node. Each daemon is a static pod that runs while its manifest exists."""

    node: KindNode

    def __call__(self, daemon: str, wanted: bool) -> None:
        """Start or stop a daemon and wait until that has taken effect."""
        if daemon == "coredns":
            raise Unavailable("kind runs CoreDNS as pods: delete those, or use the local cluster.")
        name = daemon if daemon == "etcd" else f"kube-{daemon}"
        source, target = (PARKED, RUNNING) if wanted else (RUNNING, PARKED)
        self._shell(MOVE, source, target, name)
        if wanted:
            wait_for(f"{name} to run", lambda: self.answers(name), seconds_max=STARTED_SECONDS_MAX)
            return
        self._shell(STOP, name)
        wait_for(
            f"{name} to end",
            lambda: not self._shell(CONTAINERS, name),
            seconds_max=STOPPED_SECONDS_MAX,
        )

    def answers(self, name: str = "kube-apiserver") -> bool:
        """Return whether a daemon is running or, for the API server, ready."""
        if name == "kube-apiserver":
            ready = ("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "get", "--raw=/readyz")
            return succeeds("docker", "exec", self.node.name, *ready)
        return bool(self._shell(CONTAINERS, name))

    def _shell(self, script: str, *arguments: str) -> str:
        return self.node.run("sh", "-c", script, "sh", *arguments)
