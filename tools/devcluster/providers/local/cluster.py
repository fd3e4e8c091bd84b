"""Startup and complete removal of a local cluster.

The ledger is written before the first change to the host. `down` needs only the ledger, works after
any interruption and can be repeated.

Note: a machine's namespaces, mounts and veth link disappear with its init process, so `down` kills
the processes first.
"""

import contextlib
import secrets
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from devcluster import requirements
from devcluster.access import missing_access
from devcluster.api import Api
from devcluster.commands import wait_for
from devcluster.debian import install_missing
from devcluster.failures import Unavailable
from devcluster.locks import held
from devcluster.paths import LOCAL_CLUSTERS, PACKAGE
from devcluster.progress import say, stage
from devcluster.providers.local import cgroups, network, pki
from devcluster.providers.local.control import ControlPlane
from devcluster.providers.local.layout import CONTROL, Layout, free_octet
from devcluster.providers.local.ledger import Ledger
from devcluster.providers.local.machine import PRIVATE_FOLDERS, Machine
from devcluster.providers.local.node import Node
from devcluster.providers.local.provisioner import CAPPED_CLASS, CLASS, storage_class
from devcluster.select_provider import Provider
from devcluster.tool_versions import COREDNS, KUBE_ROUTER, KUBERNETES, PAUSE, POLICY_PACKAGES
from devcluster.tools import ensure, ensure_all

READY_SECONDS_MAX = 300.0
STARTS_AT_ONCE = 3  # more only take turns on two cores
PROVISIONER = "provisioner"
REMOVE_POLICY_RULES = (
    "for chain in INPUT FORWARD OUTPUT; do iptables -w -F KUBE-ROUTER-$chain || true; done"
)


@dataclass(frozen=True, slots=True)
class LocalCluster:
    """A local cluster, identified by its layout."""

    layout: Layout

    @property
    def control(self) -> ControlPlane:
        return ControlPlane(self._machine(CONTROL), KUBERNETES.folder, COREDNS.path)

    @property
    def nodes(self) -> tuple[Node, ...]:
        return tuple(
            Node(self._machine(name), KUBERNETES.folder) for name in self.layout.node_names
        )

    @property
    def kubeconfig(self) -> Path:
        return self.layout.folder / "pki/admin.conf"

    @property
    def api(self) -> Api:
        return Api.from_file(self.kubeconfig)

    def load(self, archives: Iterable[Path]) -> None:
        """Put images into every node."""
        wanted = tuple(archives)

        def load_all(node: Node) -> None:
            for archive in wanted:
                node.load(archive)

        each_of(self.nodes, load_all)

    def start_provisioner(self) -> None:
        """Start the volume provisioner on the host, unless it is running."""
        machine = self._machine(CONTROL)
        layout = self.layout
        machine.start_outside(
            PROVISIONER,
            *("env", f"PYTHONPATH={PACKAGE.parent}"),
            *(sys.executable, "-m", "devcluster.providers.local.provisioner"),
            *(layout.id, str(layout.octet), str(layout.nodes)),
        )

    @contextlib.contextmanager
    def kube_router(self) -> Iterator[None]:
        """Enforce NetworkPolicies during the block. Build kube-router if necessary.

        Its rules exist only in the network namespaces of the nodes.
        """
        install_missing(POLICY_PACKAGES)
        program = ensure(KUBE_ROUTER)
        try:
            for node in self.nodes:
                node.stop(KUBE_ROUTER.name)  # an interrupted test may have left it running
                arguments = (self.kubeconfig, node.name, str(self.layout.services))
                node.machine.start(KUBE_ROUTER.name, program, *arguments)
            yield
        finally:
            for node in self.nodes:
                node.stop(KUBE_ROUTER.name)
                node.run("sh", "-c", REMOVE_POLICY_RULES)

    def ready_nodes(self) -> list[str]:
        """Return the names of the Ready nodes."""
        return [
            node["metadata"]["name"]
            for node in self.api.items("/api/v1/nodes")
            for condition in node["status"].get("conditions", [])
            if condition["type"] == "Ready" and condition["status"] == "True"
        ]

    def _machine(self, name: str) -> Machine:
        return Machine(self.layout, name, PAUSE.path)


def up(folder: Path, nodes: int, archives: Iterable[Path] = ()) -> LocalCluster:
    """Start a cluster with its ledger in `folder`, or return the one that is already running."""
    if (ledger := Ledger.load(folder)) is not None:
        running = LocalCluster(ledger.layout)
        if ledger.layout.nodes == nodes and is_complete(running):
            say(f"the cluster {ledger.layout.id} is already running")
            running.load(archives)
            return running
        down(folder)
    requirements.require(missing_access(Provider.LOCAL))
    install_missing()
    ensure_all([PAUSE, COREDNS, KUBERNETES])
    with stage(f"starting a cluster of {nodes} nodes"):
        with held("network"):  # so that two clusters cannot choose the same addresses
            ledger = begin(folder, nodes)
        cluster = LocalCluster(ledger.layout)
        with cgroups.visiting(ledger.layout.starter_cgroup):
            start(cluster, [PAUSE.folder / "image.tar", *archives])
    return cluster


def begin(folder: Path, nodes: int) -> Ledger:
    """Choose names and addresses, write the ledger, and create the cgroup and the bridge."""
    chosen = secrets.token_hex(3)
    octet = free_octet(network.taken_networks(), first=int(chosen, 16))
    if octet is None:
        raise Unavailable("No free 10.x network is left: run `make down` where clusters still run.")
    ledger = Ledger(Layout(chosen, octet, nodes))
    ledger.folders_made = [path for path in folders_needed() if not Path(path).exists()]
    ledger.firewall = network.firewall_needed()
    ledger.save(folder)
    for path in ledger.folders_made:
        Path(path).mkdir(exist_ok=True)
    ledger.controllers_made = cgroups.make(ledger.layout.cgroup)
    ledger.save(folder)
    with cgroups.visiting(ledger.layout.starter_cgroup):
        network.build_bridge(ledger.layout)
        if ledger.firewall:
            network.open_firewall(ledger.layout)
    return ledger


def start(cluster: LocalCluster, archives: list[Path]) -> None:
    """Start control plane and nodes side by side and wait until all are ready."""
    layout = cluster.layout
    layout.folder.mkdir(parents=True, exist_ok=True)
    pki.issue_all(layout)

    def start_control() -> None:
        cgroups.make(f"{cluster.control.machine.cgroup}/{cgroups.DAEMONS}")
        cluster.control.machine.power_on()
        cluster.control.start()
        cluster.start_provisioner()
        for name in (CLASS, CAPPED_CLASS):
            cluster.api.apply(
                f"/apis/storage.k8s.io/v1/storageclasses/{name}",
                storage_class(name),
                manager="kind-test-helpers",
            )
        say("the control plane is ready")

    def start_nodes() -> None:
        first, *others = cluster.nodes
        prepare(first)
        first.preload_images(archives)
        say("the images are unpacked")

        def start_other(node: Node) -> None:
            prepare(node)
            node.copy_images(first)
            node.start("containerd")

        each_of(others, start_other)
        first.start("containerd")

    def prepare(node: Node) -> None:
        node.prepare()
        node.machine.power_on()

    with ThreadPoolExecutor(2) as pool:
        for each in [pool.submit(start_control), pool.submit(start_nodes)]:
            each.result()
    each_of(cluster.nodes, lambda node: node.start("kubelet", "proxy"))
    wait_for(
        "every node to be ready",
        lambda: len(cluster.ready_nodes()) == layout.nodes,
        seconds_max=READY_SECONDS_MAX,
        every=0.2,
    )


def down(folder: Path) -> None:
    """Undo everything in the ledger of `folder`. Do nothing if there is no ledger."""
    ledger = Ledger.load(folder)
    if ledger is None:
        say(f"nothing runs from {folder}")
        return
    layout = ledger.layout
    with stage(f"taking down the cluster {layout.id}"):
        cgroups.kill_all(layout.starter_cgroup)  # first, because these processes start the others
        cgroups.kill_all(layout.cgroup)
        cgroups.remove(layout.cgroup)
        cgroups.switch_off(ledger.controllers_made)
        network.remove_bridge(layout)
        if ledger.firewall:
            network.close_firewall(layout)
        shutil.rmtree(layout.folder, ignore_errors=True)
        for path in reversed(ledger.folders_made):
            with contextlib.suppress(OSError):  # another program uses it now
                Path(path).rmdir()
        (folder / "ledger.json").unlink()


def is_complete(cluster: LocalCluster) -> bool:
    """Return whether every machine is running and the API server is ready."""
    machines = [cluster.control.machine, *(node.machine for node in cluster.nodes)]
    return all(machine.is_on for machine in machines) and cluster.control.answers()


def folders_needed() -> list[str]:
    """Return the host folders that must exist, parents first."""
    paths = [path for path in PRIVATE_FOLDERS if path != "/run"]
    return [str(LOCAL_CLUSTERS), *paths]


def each_of(nodes: Iterable[Node], act: Callable[[Node], object]) -> None:
    """Call `act` on several nodes concurrently, and raise the first failure."""
    with ThreadPoolExecutor(STARTS_AT_ONCE) as pool:
        for done in [pool.submit(act, node) for node in nodes]:
            done.result()
