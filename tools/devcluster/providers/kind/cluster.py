"""Creation and removal of a kind cluster.

The cluster is named after its folder, so two checkouts never share one. The kind configuration is
saved before the first container is created, so that `down` can find what an interrupted `up` left
behind.

Note: kind writes the kubeconfig last, so its presence shows that the cluster is complete.
"""

import hashlib
import json
import os
from itertools import chain
from pathlib import Path

from devcluster.api import Api, Json
from devcluster.cluster import Cluster, Machines, is_ready
from devcluster.commands import run, wait_for
from devcluster.failures import Unavailable
from devcluster.paths import write_private
from devcluster.progress import say, stage
from devcluster.providers.kind import images as docker_images
from devcluster.providers.kind.config import (
    CONTROL,
    FIRST_NODE_PORT,
    LOOPBACK,
    configuration,
    free_host_ports,
    published_ports,
)
from devcluster.providers.kind.nodes import KindControl, KindNode
from devcluster.select_provider import docker_answers
from devcluster.sizes import RUN, Size
from devcluster.tool_versions import KIND, KUBECTL
from devcluster.tools import program

CREATE_SECONDS_MAX = 1800.0
ANSWERS_SECONDS_MAX = 300.0
NODE_IMAGE = "FAUNA_TEST_NODE_IMAGE"  # selects another Kubernetes version or a mirror
CONFIG_FILE = "kind.json"
LABEL = "io.x-k8s.kind.cluster"  # kind's own


def up(folder: Path, size: Size) -> Cluster:
    """Start or reuse the cluster of `folder`, and load the product's images into it."""
    images = docker_images.ensure_images()
    kubectl = program(KUBECTL)
    config = start(folder, size)
    name = config["name"]
    kubeconfig = folder / "kubeconfig"
    view = ("config", "view", "--raw", "-o", "json")
    write_private(kubeconfig, run(kubectl, f"--kubeconfig={kubeconfig}", *view))
    control = KindControl(KindNode(f"{name}-{CONTROL}", images[0].reference))
    wait_for("the API server", control.answers, seconds_max=ANSWERS_SECONDS_MAX)
    with stage("loading the images into the nodes"):
        references = [image.reference for image in images]
        load = ("load", "docker-image", "--name", name, *references)
        environment = {**os.environ, "TMPDIR": str(folder)}  # Docker's snap has its own /tmp.
        run(program(KIND), *load, environment=environment, seconds_max=CREATE_SECONDS_MAX)
    api = Api.from_file(kubeconfig)
    wait_for(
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
        (addresses[node], port): (LOOPBACK, host_port)
        for (node, port), host_port in published_ports(config).items()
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
        only_node_port=FIRST_NODE_PORT if size == RUN else None,
    )


def start(folder: Path, size: Size) -> Json:
    """Start the nodes and return their configuration. A cluster with other settings is replaced."""
    name = name_of(folder)
    image = os.environ.get(NODE_IMAGE, "")
    if saved := saved_configuration(folder):
        host_ports = chain(published_ports(saved).values(), free_host_ports())
        if saved == configuration(name, size, host_ports, image) and is_complete(folder):
            say(f"reusing the cluster {name}")
            run("docker", "start", *containers(name))
            return saved
        down(folder)
    config = configuration(name, size, free_host_ports(), image)
    create(folder, config)
    return config


def create(folder: Path, config: Json) -> None:
    """Create the cluster of `folder`. kind cleans up after a failure."""
    kind = program(KIND)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / CONFIG_FILE).write_text(json.dumps(config, indent=1))
    (folder / "kubeconfig").unlink(missing_ok=True)  # kind would add to it
    with stage(f"kind create cluster {config['name']}"):
        run(
            *(kind, "create", "cluster", "--name", config["name"]),  # overrides KIND_CLUSTER_NAME
            *("--config", folder / CONFIG_FILE, "--kubeconfig", folder / "kubeconfig"),
            seconds_max=CREATE_SECONDS_MAX,
        )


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
