"""How does a cluster of `kind` become ours, where Docker answers?

House rules: the cluster is named for the folder that it is started from, so that two checkouts do
not share one; what kind is told lies in the folder before the first container is made, so that
`down` finds what an interrupted `up` left. The trap: kind writes its kubeconfig last, and into the
caller's own file unless it is told another; that it is here means that the cluster was finished.
"""

import hashlib
import json
import os
import platform
from pathlib import Path

from devcluster.api import Api, Json
from devcluster.cluster import Cluster, Machines, is_ready
from devcluster.commands import await_that, run
from devcluster.failures import Unavailable
from devcluster.progress import say, stage
from devcluster.providers.kind import images as docker_images
from devcluster.providers.kind.nodes import KindControl, KindNode
from devcluster.select_provider import docker_answers
from devcluster.tool_versions import KIND, KUBECTL
from devcluster.tools import ensure

CREATE_SECONDS_MAX = 1800.0
ANSWERS_SECONDS_MAX = 300.0
NODE_IMAGE = "FAUNA_TEST_NODE_IMAGE"  # of another release of Kubernetes, or from a mirror
TOLD = "kind.json"
LABEL = "io.x-k8s.kind.cluster"  # kind's own
CONTROL = "control-plane"
WATCHERS = Path("/proc/sys/fs/inotify/max_user_instances")
WATCHERS_EACH = 64  # a node takes some thirty, each container more; many systems allow 128 in all
# As the local cluster is told: tests kill often, and wait for what a node's silence brings about.
KUBELET = {
    "kind": "KubeletConfiguration",
    "failCgroupV1": False,
    "nodeStatusUpdateFrequency": "4s",
    "featureGates": {"KubeletCrashLoopBackOffMax": True},
    "crashLoopBackOff": {"maxContainerRestartPeriod": "1s"},
}
CONTROLLERS = {
    "kind": "ClusterConfiguration",
    "controllerManager": {"extraArgs": {"node-monitor-grace-period": "20s"}},
}

NODE_PORTS = range(30_000, 30_032)  # a database of five takes six; each is a process of Docker
FEW_PORTS = {
    "kind": "ClusterConfiguration",
    "apiServer": {"extraArgs": {"service-node-port-range": f"{NODE_PORTS[0]}-{NODE_PORTS[-1]}"}},
}


def up(folder: Path, nodes: int) -> Cluster:
    """Start a cluster, or return the one that was started from this folder, with our images."""
    images = docker_images.ensure_images()
    kind, kubectl, name = ensure(KIND), ensure(KUBECTL), name_of(folder)
    image = os.environ.get(NODE_IMAGE, "")
    wanted = configuration(name, nodes, published=not reaches_containers(), image=image)
    if told(folder) == wanted and is_whole(folder):
        say(f"the cluster {name} is there already")
        run("docker", "start", *containers(name))
    else:
        down(folder)
        create(kind, folder, wanted)
    kubeconfig = folder / "kubeconfig"
    view = ("config", "view", "--raw", "-o", "json")
    kubeconfig.write_text(run(kubectl, f"--kubeconfig={kubeconfig}", *view))
    control = KindControl(KindNode(f"{name}-{CONTROL}", images[0].reference))
    await_that("the API server", control.answers, seconds_max=ANSWERS_SECONDS_MAX)
    with stage("loading the images into the nodes"):
        references = [image.reference for image in images]
        load = ("load", "docker-image", "--name", name, *references)
        run(kind, *load, seconds_max=CREATE_SECONDS_MAX)
    api = Api.from_file(kubeconfig)
    await_that(  # kind waits for the control plane only
        "all nodes to be ready",
        lambda: all(map(is_ready, api.items("/api/v1/nodes"))),
        seconds_max=ANSWERS_SECONDS_MAX,
    )
    addresses = {
        node["metadata"]["name"]: node["status"]["addresses"][0]["address"]
        for node in api.items("/api/v1/nodes")
        if not node["metadata"]["name"].endswith(CONTROL)
    }
    workers = tuple(sorted(addresses))
    doors = {
        (address, port): ("127.0.0.1", published)
        for node, address in addresses.items()
        for port, published in published_ports(run("docker", "port", node)).items()
    }
    return Cluster(
        provider="kind",
        kubeconfig=kubeconfig,
        kubectl_program=kubectl,
        images={image.target: image.reference for image in images},
        node_names=workers,
        storage_class="standard",
        capped_storage_class=None,
        node_address=addresses[workers[0]],
        machines=Machines({each: KindNode(each, images[0].reference) for each in workers}, control),
        doors=doors,
    )


def create(kind: Path, folder: Path, wanted: Json) -> None:
    """Create the cluster of a folder; kind takes away what it could not finish."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / TOLD).write_text(json.dumps(wanted, indent=1))
    (folder / "kubeconfig").unlink(missing_ok=True)  # kind would add to it
    if (hint := watchers_hint(WATCHERS, len(wanted["nodes"]))) is not None:
        say(hint)
    with stage(f"kind create cluster {wanted['name']}"):
        run(
            *(kind, "create", "cluster", "--config", folder / TOLD, "--wait", "5m"),
            *("--kubeconfig", folder / "kubeconfig"),
            seconds_max=CREATE_SECONDS_MAX,
        )


def watchers_hint(setting: Path, machines: int) -> str | None:
    """What to do where the kernel lets root watch too few files for that many machines."""
    needed = machines * WATCHERS_EACH
    if not setting.exists() or int(setting.read_text()) >= needed:
        return None
    return (
        f"the nodes may fail with `too many open files`: `sudo sysctl"
        f" fs.inotify.max_user_instances={needed}` prevents it"
    )


def configuration(name: str, nodes: int, *, published: bool, image: str = "") -> Json:
    """What kind is told: a control plane, and that many nodes in as many zones.

    With `published`, NodePorts are few and each of every node has a port of this machine. Without
    an image, kind takes the one of its release.
    """
    workers: list[Json] = [
        {"role": "worker", "labels": {"topology.kubernetes.io/zone": f"zone-{number}"}}
        for number in range(1, nodes + 1)
    ]
    patches = [KUBELET, CONTROLLERS]
    if published:
        patches.append(FEW_PORTS)
        for worker in workers:
            worker["extraPortMappings"] = [
                {"containerPort": port, "hostPort": 0, "listenAddress": "127.0.0.1"}
                for port in NODE_PORTS
            ]
    machines = [{"role": CONTROL}, *workers]
    return {
        "kind": "Cluster",
        "apiVersion": "kind.x-k8s.io/v1alpha4",
        "name": name,
        "nodes": [{**each, "image": image} for each in machines] if image else machines,
        "kubeadmConfigPatches": [json.dumps(each) for each in patches],
    }


def reaches_containers() -> bool:
    """Whether containers have addresses that this machine reaches: not from outside their VM."""
    system = run("docker", "info", "--format", "{{.OperatingSystem}}").strip()
    return platform.system() == "Linux" and system != "Docker Desktop"


def published_ports(listed: str) -> dict[int, int]:
    """The ports of this machine by those of a container, from what `docker port` prints."""
    pairs = [line.split("/tcp -> 127.0.0.1:") for line in listed.splitlines()]
    return {int(inside): int(outside) for inside, outside in pairs}


def told(folder: Path) -> Json | None:
    """What kind was told for the cluster of a folder; None when there is none."""
    try:
        found: Json = json.loads((folder / TOLD).read_text())
    except FileNotFoundError:
        return None
    return found


def is_whole(folder: Path) -> bool:
    """Whether the cluster of a folder was finished and still has all its containers."""
    known = told(folder)
    return (
        known is not None
        and (folder / "kubeconfig").exists()
        and len(containers(known["name"])) == len(known["nodes"])
    )


def down(folder: Path) -> None:
    """Remove the cluster of a folder, finished or not; does nothing when there is none."""
    known = told(folder)
    if known is None:
        return
    if not docker_answers():
        raise Unavailable(
            f"The cluster of {folder} is one of Docker's, which does not answer: start it, then"
            " `make down` again."
        )
    if found := containers(known["name"], f"name=^{known['name']}-"):  # also a test's own
        with stage(f"removing the cluster {known['name']}"):
            run("docker", "rm", "--force", "--volumes", *found, seconds_max=CREATE_SECONDS_MAX)
    for file in ("kubeconfig", "kubeconfig.lock", TOLD):
        (folder / file).unlink(missing_ok=True)


def containers(name: str, narrowed: str = "") -> list[str]:
    """The containers of a cluster, running or not: its nodes, or what another filter finds."""
    listed = ("docker", "ps", "--all", "--filter", narrowed or f"label={LABEL}={name}")
    return run(*listed, "--format", "{{.Names}}").split()


def name_of(folder: Path) -> str:
    """A name of Docker's kind, the same for the same folder."""
    return f"fauna-{hashlib.sha256(str(folder.resolve()).encode()).hexdigest()[:6]}"
