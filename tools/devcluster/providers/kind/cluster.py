"""Creation and removal of a kind cluster.

The cluster is named after its folder, so two checkouts never share one. The kind configuration is
saved before the first container is created, so that `down` can find what an interrupted `up` left
behind.

Note: kind writes the kubeconfig last, so its presence shows that the cluster is complete.
"""

import hashlib
import json
import os
from pathlib import Path

from devcluster.api import Api, Json
from devcluster.cluster import Cluster, Machines, is_ready
from devcluster.commands import run, wait_for
from devcluster.failures import Unavailable
from devcluster.paths import write_private
from devcluster.progress import say, stage
from devcluster.providers.kind import images as docker_images
from devcluster.providers.kind.nodes import KindControl, KindNode
from devcluster.select_provider import docker_answers
from devcluster.tool_versions import KIND, KUBECTL
from devcluster.tools import program

CREATE_SECONDS_MAX = 1800.0
ANSWERS_SECONDS_MAX = 300.0
NODE_IMAGE = "FAUNA_TEST_NODE_IMAGE"  # selects another Kubernetes version or a mirror
CONFIG_FILE = "kind.json"
LABEL = "io.x-k8s.kind.cluster"  # kind's own
CONTROL = "control-plane"
WATCHERS = Path("/proc/sys/fs/inotify/max_user_instances")
WATCHERS_EACH = 64  # a node uses about 30, plus its containers; a common limit is 128
# Short restart and node-failure delays, as in the local cluster, because tests inject many faults.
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

NODE_PORTS = range(30_000, 30_064)  # for all parallel tests; each port costs a Docker process
FEW_PORTS = {
    "kind": "ClusterConfiguration",
    "apiServer": {"extraArgs": {"service-node-port-range": f"{NODE_PORTS[0]}-{NODE_PORTS[-1]}"}},
}


def up(folder: Path, nodes: int) -> Cluster:
    """Start or reuse the cluster of `folder`, and load the product's images into it."""
    images = docker_images.ensure_images()
    kind, kubectl, name = program(KIND), program(KUBECTL), name_of(folder)
    image = os.environ.get(NODE_IMAGE, "")
    wanted = configuration(name, nodes, image=image)
    if saved_configuration(folder) == wanted and is_complete(folder):
        say(f"the cluster {name} is there already")
        run("docker", "start", *containers(name))
    else:
        down(folder)
        create(kind, folder, wanted)
    kubeconfig = folder / "kubeconfig"
    view = ("config", "view", "--raw", "-o", "json")
    write_private(kubeconfig, run(kubectl, f"--kubeconfig={kubeconfig}", *view))
    control = KindControl(KindNode(f"{name}-{CONTROL}", images[0].reference))
    wait_for("the API server", control.answers, seconds_max=ANSWERS_SECONDS_MAX)
    with stage("loading the images into the nodes"):
        references = [image.reference for image in images]
        load = ("load", "docker-image", "--name", name, *references)
        run(kind, *load, seconds_max=CREATE_SECONDS_MAX)
    api = Api.from_file(kubeconfig)
    wait_for(  # kind waits for the control plane only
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
    port_mappings = {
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
        port_mappings=port_mappings,
    )


def create(kind: Path, folder: Path, wanted: Json) -> None:
    """Create the cluster of `folder`. kind cleans up after a failure."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / CONFIG_FILE).write_text(json.dumps(wanted, indent=1))
    (folder / "kubeconfig").unlink(missing_ok=True)  # kind would add to it
    if (hint := watchers_hint(WATCHERS, len(wanted["nodes"]))) is not None:
        say(hint)
    with stage(f"kind create cluster {wanted['name']}"):
        run(
            *(kind, "create", "cluster", "--config", folder / CONFIG_FILE, "--wait", "5m"),
            *("--kubeconfig", folder / "kubeconfig"),
            seconds_max=CREATE_SECONDS_MAX,
        )


def watchers_hint(setting: Path, machines: int) -> str | None:
    """Return advice if the inotify instance limit is too low for that many nodes, or else None."""
    needed = machines * WATCHERS_EACH
    if not setting.exists() or int(setting.read_text()) >= needed:
        return None
    return (
        f"the nodes may fail with `too many open files`: `sudo sysctl"
        f" fs.inotify.max_user_instances={needed}` prevents it"
    )


def configuration(name: str, nodes: int, *, image: str = "") -> Json:
    """Return the kind configuration for a control plane and `nodes` workers, each in its own zone.

    A small range of NodePorts is mapped to ports of this machine, which cannot reach the nodes if
    Docker is rootless or in a VM. An empty `image` selects kind's default node image.
    """
    ports = [
        {"containerPort": port, "hostPort": 0, "listenAddress": "127.0.0.1"} for port in NODE_PORTS
    ]
    workers: list[Json] = [
        {
            "role": "worker",
            "labels": {"topology.kubernetes.io/zone": f"zone-{number}"},
            "extraPortMappings": ports,
        }
        for number in range(1, nodes + 1)
    ]
    machines = [{"role": CONTROL}, *workers]
    return {
        "kind": "Cluster",
        "apiVersion": "kind.x-k8s.io/v1alpha4",
        "name": name,
        "nodes": [{**each, "image": image} for each in machines] if image else machines,
        "kubeadmConfigPatches": [json.dumps(each) for each in (KUBELET, CONTROLLERS, FEW_PORTS)],
    }


def published_ports(listed: str) -> dict[int, int]:
    """Parse the output of `docker port` into a map from container port to host port."""
    pairs = [line.split("/tcp -> 127.0.0.1:") for line in listed.splitlines()]
    return {int(inside): int(outside) for inside, outside in pairs}


def saved_configuration(folder: Path) -> Json | None:
    """Return the kind configuration saved in `folder`, or None if there is no cluster."""
    try:
        found: Json = json.loads((folder / CONFIG_FILE).read_text())
    except FileNotFoundError:
        return None
    return found


def is_complete(folder: Path) -> bool:
    """Return whether the cluster was fully created and still has all its containers."""
    known = saved_configuration(folder)
    return (
        known is not None
        and (folder / "kubeconfig").exists()
        and len(containers(known["name"])) == len(known["nodes"])
    )


def down(folder: Path) -> None:
    """Remove the cluster of `folder`, even if it is incomplete. Do nothing if there is none."""
    known = saved_configuration(folder)
    if known is None:
        return
    if not docker_answers():
        raise Unavailable(
            f"The cluster of {folder} runs in Docker, which does not respond: start it, then"
            " `make down` again."
        )
    # including containers that tests launched
    if found := containers(known["name"], f"name=^{known['name']}-"):
        with stage(f"removing the cluster {known['name']}"):
            run("docker", "rm", "--force", "--volumes", *found, seconds_max=CREATE_SECONDS_MAX)
    for file in ("kubeconfig", "kubeconfig.lock", CONFIG_FILE):
        (folder / file).unlink(missing_ok=True)


def containers(name: str, narrowed: str = "") -> list[str]:
    """Return the names of a cluster's node containers that match the filter `narrowed`."""
    listed = ("docker", "ps", "--all", "--filter", narrowed or f"label={LABEL}={name}")
    return run(*listed, "--format", "{{.Names}}").split()


def name_of(folder: Path) -> str:
    """Return a cluster name that is derived from the folder's path."""
    return f"fauna-{hashlib.sha256(str(folder.resolve()).encode()).hexdigest()[:6]}"
