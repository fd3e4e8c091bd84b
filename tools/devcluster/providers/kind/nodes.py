"""What can be done to the nodes of kind, which are containers of Docker?

House rule: a fault is what it is in the local cluster: a cable that is out cuts nothing inside the
node, a killed daemon leaves its containers alone. The trap: `systemctl kill` takes a unit's whole
group, and containerd's holds the keepers of all containers.
"""

from dataclasses import dataclass
from pathlib import Path

from devcluster.commands import await_that, run, succeeds
from devcluster.failures import Unavailable
from devcluster.paths import REPOSITORY

STOPPED_SECONDS_MAX = 120.0
STARTED_SECONDS_MAX = 300.0
CABLE = "eth0"
DAEMONS = ("kubelet", "containerd")
RUNNING, PARKED = "/etc/kubernetes/manifests", "/etc/kubernetes/parked"
MOVE = 'mkdir -p "$1" "$2"; test ! -e "$1/$3.yaml" || mv "$1/$3.yaml" "$2/"'
CONTAINERS = 'crictl ps --quiet --name "^$1$"'
STOP = f"{CONTAINERS} | xargs --no-run-if-empty crictl stop --timeout 0"


@dataclass(frozen=True, slots=True)
class KindNode:
    """A node that is a container of Docker."""

    name: str  # as Kubernetes calls it, and Docker too
    image: str  # one of ours, with Python

    def run(self, *command: str | Path) -> str:
        return run("docker", "exec", "--privileged", self.name, *command)

    def launch(self, name: str, module: str, *arguments: str) -> None:
        """Start a program of ours beside the node, because there is no Python in it."""
        run(
            *("docker", "run", "--detach", "--name", self._beside(name)),
            *("--network", f"container:{self.name}", "--user", "root"),
            *("--volume", f"{REPOSITORY}/tests:/tests:ro", "--env", "PYTHONPATH=/tests"),
            *("--entrypoint", "python3", self.image, "-m", module, *arguments),
        )

    def freeze(self, *, frozen: bool) -> None:
        run("docker", "pause" if frozen else "unpause", self.name)

    def limit(self, processors: float) -> None:
        run("docker", "update", f"--cpus={processors}", self.name)

    def unplug(self, *, unplugged: bool) -> None:
        """Drop what comes and goes by the cable; down, it would forget its routes."""
        deed = "-I" if unplugged else "-D"
        for table, hook, side in (("raw", "PREROUTING", "-i"), ("mangle", "POSTROUTING", "-o")):
            self.run("iptables", "-w", "-t", table, deed, hook, side, CABLE, "-j", "DROP")

    def power_off(self) -> None:
        run("docker", "kill", self.name)

    def power_on(self) -> None:
        run("docker", "start", self.name)

    def stop(self, daemon: str) -> None:
        if daemon not in DAEMONS:
            run("docker", "rm", "--force", self._beside(daemon))
            return
        self.run("systemctl", "kill", "--kill-whom=main", "--signal=KILL", daemon)
        self.run("systemctl", "stop", daemon)

    def start(self, daemon: str) -> None:
        self.run("systemctl", "start", daemon)

    def _beside(self, name: str) -> str:
        return f"{self.name}-{name}"


@dataclass(frozen=True, slots=True)
class KindControl:
    """The node of the control plane: a daemon runs while the kubelet finds its manifest."""

    node: KindNode

    def __call__(self, daemon: str, wanted: bool) -> None:
        """Start or stop a daemon, and return when it is so."""
        if daemon == "coredns":
            raise Unavailable("kind runs CoreDNS as pods: delete those, or use the local cluster.")
        name = daemon if daemon == "etcd" else f"kube-{daemon}"
        here, there = (PARKED, RUNNING) if wanted else (RUNNING, PARKED)
        self._shell(MOVE, here, there, name)
        if wanted:
            await_that(
                f"{name} to run", lambda: self.answers(name), seconds_max=STARTED_SECONDS_MAX
            )
            return
        self._shell(STOP, name)
        await_that(
            f"{name} to end",
            lambda: not self._shell(CONTAINERS, name),
            seconds_max=STOPPED_SECONDS_MAX,
        )

    def answers(self, name: str = "kube-apiserver") -> bool:
        """Whether a daemon runs, and the API server says that it is ready."""
        if name == "kube-apiserver":
            ready = ("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "get", "--raw=/readyz")
            return succeeds("docker", "exec", self.node.name, *ready)
        return bool(self._shell(CONTAINERS, name))

    def _shell(self, script: str, *arguments: str) -> str:
        return self.node.run("sh", "-c", script, "sh", *arguments)
