"""A node of a local cluster: containerd, the kubelet and kube-proxy, with their configuration."""

import json
import shutil
import signal
import sys
import tarfile
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path

from devcluster.commands import run, succeeds, wait_for
from devcluster.paths import REPOSITORY, is_on_overlay
from devcluster.providers.local import cgroups
from devcluster.providers.local.capped import mount_capped
from devcluster.providers.local.layout import CONTROL, number_of
from devcluster.providers.local.machine import Machine

START_SECONDS_MAX = 120.0
IMPORT_SECONDS_MAX = 600.0
PAUSE_IMAGE = "docker.io/fauna-local/pause:1"
CONTAINERD = """\
version = 2
root = "{folder}/containerd"
state = "/run/containerd"
disabled_plugins = [
  "io.containerd.snapshotter.v1.aufs",
  "io.containerd.snapshotter.v1.btrfs",
  "io.containerd.snapshotter.v1.devmapper",
  "io.containerd.snapshotter.v1.zfs",
]
[grpc]
  address = "/run/containerd/containerd.sock"
[plugins."io.containerd.internal.v1.opt"]
  path = "{folder}/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{pause}"
  netns_mounts_under_state_dir = true
  restrict_oom_score_adj = true  # without CAP_SYS_RESOURCE runc dies of a lowered score
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "{folder}/cni"
  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "{snapshotter}"
"""


@dataclass(frozen=True, slots=True)
class Node:
    """The daemons of one node, which tests can stop and start by name."""

    machine: Machine
    programs: Path  # the folder with kubelet and kube-proxy

    @property
    def name(self) -> str:
        return self.machine.name

    @property
    def socket(self) -> Path:
        """The host path of containerd's socket."""
        return self.machine.folder / "private/run/containerd/containerd.sock"

    @property
    def volumes(self) -> Path:
        """The folder of this node's volumes, the same path inside and outside."""
        return self.machine.folder / "volumes"

    @property
    def daemons(self) -> dict[str, list[str | Path]]:
        """The command line of each daemon, in startup order."""
        layout, folder = self.machine.layout, self.machine.folder
        pki = layout.folder / "pki"
        return {
            "containerd": ["/usr/bin/containerd", "-c", folder / "containerd.toml"],
            "kubelet": [
                *(self.programs / "kubelet", f"--config={folder}/kubelet.json"),
                f"--kubeconfig={pki}/{self.name}.conf",
                f"--hostname-override={self.name}",
                f"--node-ip={layout.address(self.name)}",
                f"--root-dir={folder}/kubelet",
                f"--cert-dir={folder}/kubelet-pki",
                f"--node-labels=topology.kubernetes.io/zone=zone-{number_of(self.name)}",
            ],
            "proxy": [self.programs / "kube-proxy", f"--config={folder}/proxy.json"],
        }

    def run(self, *command: str | Path) -> str:
        """Run a command on the node and return what it printed."""
        return self.machine.run(*command)

    def launch(self, name: str, module: str, *arguments: str) -> None:
        """Start a module of `tests/` on the node's network, in the background."""
        python = ("env", f"PYTHONPATH={REPOSITORY}/tests", sys.executable)
        self.machine.start_on_network(name, *python, "-m", module, *arguments)

    def freeze(self, *, frozen: bool) -> None:
        """Suspend or resume every process on the node."""
        cgroups.freeze(self.machine.cgroup, frozen=frozen)

    def limit(self, cpus: float) -> None:
        """Limit the node to `cpus` CPUs. 0 removes the limit."""
        cgroups.limit(self.machine.cgroup, cpus)

    def unplug(self, *, unplugged: bool) -> None:
        """Disconnect the node from the network, or reconnect it."""
        veth = self.machine.layout.veth(self.name)
        run("ip", "link", "set", veth, "down" if unplugged else "up")

    def power_off(self) -> None:
        """Kill every process on the node at once."""
        self.machine.power_off()

    def power_on(self) -> None:
        """Start the node again with its existing disks."""
        self.machine.power_on()
        for image in self.volumes.glob("*.ext4"):
            mount_capped(image.with_suffix(""), self.machine)
        self.start()

    def stop(self, daemon: str) -> None:
        """Kill containerd, the kubelet or a launched module. Containers keep running."""
        self.machine.stop(daemon)

    def prepare(self) -> None:
        """Write the configuration files; the machine need not be on."""
        folder = self.machine.folder
        for path in ("cni", "kubelet", "pods", "volumes", "volume-plugins"):
            (folder / path).mkdir(parents=True, exist_ok=True)
        cgroups.make(f"{self.machine.cgroup}/{cgroups.DAEMONS}")
        (folder / "containerd.toml").write_text(
            CONTAINERD.format(folder=folder, pause=PAUSE_IMAGE, snapshotter=snapshotter(folder))
        )
        (folder / "cni/10-fauna.conflist").write_text(
            json.dumps(network(folder, self.machine.layout.pods_of(self.name)))
        )
        (folder / "kubelet.json").write_text(json.dumps(self._kubelet()))
        (folder / "proxy.json").write_text(json.dumps(self._proxy()))

    def start(self, *names: str) -> None:
        """Start the named daemons, or all of them, and wait for containerd."""
        for name in names or self.daemons:
            if not self.machine.is_running(name):
                self.machine.start(name, *self.daemons[name])
            if name == "containerd":
                wait_for(f"containerd on {self.name}", self.answers, seconds_max=START_SECONDS_MAX)

    def answers(self) -> bool:
        """Whether containerd answers."""
        return self.socket.exists() and succeeds("ctr", "-a", self.socket, "version")

    def load(self, archive: Path) -> None:
        """Import the image in a docker-archive into containerd, unless it is already there."""
        if reference_in(archive) not in self._ctr("images", "ls", "-q").split():
            self._ctr(
                *("images", "import", "--snapshotter", snapshotter(self.machine.folder), archive)
            )

    def preload_images(self, archives: list[Path]) -> None:
        """Import images and then stop containerd, so that its folder can be copied."""
        self.start("containerd")
        for archive in archives:
            self.load(archive)
        self.machine.stop("containerd", signal.SIGTERM)

    def copy_images(self, source: Node) -> None:
        """Copy the images of another node, whose containerd must be stopped.

        Layers and blobs are immutable, so they are hard-linked, which is much faster than an
        import. containerd's databases are mutable and are copied.
        """
        run("cp", "-a", "--link", source.machine.folder / "containerd", self.machine.folder)
        for database in (self.machine.folder / "containerd").rglob("*.db"):
            original = source.machine.folder / database.relative_to(self.machine.folder)
            database.unlink()
            shutil.copy(original, database)

    def _ctr(self, *arguments: str | Path) -> str:
        return run(
            *("ctr", "-a", self.socket, "-n", "k8s.io", *arguments), seconds_max=IMPORT_SECONDS_MAX
        )

    def _kubelet(self) -> dict[str, object]:
        layout, folder = self.machine.layout, self.machine.folder
        pki = layout.folder / "pki"
        return {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {
                "anonymous": {"enabled": False},
                "webhook": {"enabled": True},
                "x509": {"clientCAFile": f"{pki}/ca.crt"},
            },
            "authorization": {"mode": "Webhook"},
            "tlsCertFile": f"{pki}/{self.name}.crt",
            "tlsPrivateKeyFile": f"{pki}/{self.name}.key",
            "cgroupDriver": "cgroupfs",
            "cgroupRoot": f"/{self.machine.cgroup}",  # or one kubelet would delete another's pods
            "failCgroupV1": False,
            "failSwapOn": False,
            "clusterDNS": [str(layout.address(CONTROL))],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "podLogsDir": f"{folder}/pods",
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "enforceNodeAllocatable": ["pods"],
            "evictionHard": {
                "memory.available": "100Mi",
                "nodefs.available": "1%",
                "imagefs.available": "1%",
            },
            "imageGCHighThresholdPercent": 100,
            "imageGCLowThresholdPercent": 99,
            "nodeStatusUpdateFrequency": "4s",
            "serializeImagePulls": False,
            "registryPullQPS": 0,
            "volumePluginDir": f"{folder}/volume-plugins",
            "featureGates": {"KubeletCrashLoopBackOffMax": True},
            "crashLoopBackOff": {"maxContainerRestartPeriod": "1s"},  # a test may kill ten times
        }

    def _proxy(self) -> dict[str, object]:
        layout = self.machine.layout
        return {
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
            "kind": "KubeProxyConfiguration",
            "clientConnection": {"kubeconfig": f"{layout.folder}/pki/admin.conf"},
            "hostnameOverride": self.name,
            "clusterCIDR": str(layout.pods),
            "mode": "iptables",
            "healthzBindAddress": "127.0.0.1:10256",
            "metricsBindAddress": "127.0.0.1:10249",
            "conntrack": {  # leave the host's conntrack settings unchanged
                "maxPerCore": 0,
                "min": 0,
                "tcpEstablishedTimeout": "0s",
                "tcpCloseWaitTimeout": "0s",
            },
            "iptables": {"minSyncPeriod": "0s"},
        }


def network(folder: Path, pods: IPv4Network) -> dict[str, object]:
    """Return the CNI configuration, which gives each pod a routed point-to-point link.

    With a bridge, replies from a Service's pod on the same node would bypass the node's iptables.
    There is no masquerading, so tests see real source addresses.
    """
    addresses = {
        "type": "host-local",
        "ranges": [[{"subnet": str(pods)}]],
        "dataDir": f"{folder}/addresses",
        "routes": [{"dst": "0.0.0.0/0"}],
    }
    return {
        "cniVersion": "0.4.0",
        "name": "fauna",
        "plugins": [
            {"type": "ptp", "ipMasq": False, "ipam": addresses},
            {"type": "portmap", "capabilities": {"portMappings": True}},
        ],
    }


def reference_in(archive: Path) -> str:
    """The name of the only image in a docker-archive."""
    with tarfile.open(archive) as tar:
        manifest = tar.extractfile("manifest.json")
        assert manifest is not None
        [image] = json.load(manifest)
    [reference] = image["RepoTags"]
    return str(reference)


def snapshotter(folder: Path) -> str:
    """Return "overlayfs", or "native" if the folder is itself on an overlay file system."""
    return "native" if is_on_overlay(folder) else "overlayfs"
