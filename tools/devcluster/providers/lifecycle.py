"""How does a cluster come from its provider, and how does it go again?

`choice.py` says which provider it is.
"""

import os
from pathlib import Path

from devcluster.api import Api
from devcluster.cluster import Cluster, Machines
from devcluster.commands import run
from devcluster.failures import Unavailable
from devcluster.images import TARGETS, ensure_images
from devcluster.providers.kind import cluster
from devcluster.providers.local import cluster as local
from devcluster.providers.local.ledger import Ledger
from devcluster.providers.local.provisioner import CAPPED_CLASS, CLASS
from devcluster.select_provider import NAMED, Provider, provider
from devcluster.tool_versions import KUBECTL, KUBERNETES
from devcluster.tools import ensure

IMAGES = "FAUNA_TEST_IMAGES"  # "faunadb=REFERENCE,fauna-operator=REFERENCE"


def up(folder: Path, nodes: int) -> Cluster:
    """Return a cluster of that many nodes with our images in it, started if need be."""
    match provider():
        case Provider.NAMED:
            return named(folder)
        case Provider.KIND:
            return cluster.up(folder, nodes)
        case Provider.LOCAL:
            return started_here(folder, nodes)


def down(folder: Path) -> None:
    """Take away the cluster of a folder; a named one is left alone."""
    if Ledger.load(folder) is not None:
        local.down(folder)
    cluster.down(folder)
    (folder / "kubeconfig").unlink(missing_ok=True)


def is_whole(folder: Path) -> bool:
    """Whether what was started from a folder runs; a named cluster is its owner's affair."""
    if (ledger := Ledger.load(folder)) is not None:
        return local.is_whole(local.LocalCluster(ledger.layout))
    return cluster.told(folder) is None or cluster.is_whole(folder)


def started_here(folder: Path, nodes: int) -> Cluster:
    """The local cluster of a folder."""
    images = ensure_images()
    running = local.up(folder, nodes, [image.archive for image in images])
    kubeconfig = folder / "kubeconfig"
    kubeconfig.touch(mode=0o600)
    kubeconfig.write_text(running.kubeconfig.read_text())

    def control_daemon(daemon: str, wanted: bool) -> None:
        if wanted:
            running.control.start(daemon)
        else:
            running.control.machine.stop(daemon)

    by_name = {node.name: node for node in running.nodes}
    return Cluster(
        provider="local",
        kubeconfig=kubeconfig,
        kubectl_program=KUBERNETES.folder / "kubectl",
        images={image.target: image.reference for image in images},
        node_names=running.layout.node_names,
        storage_class=CLASS,
        capped_storage_class=CAPPED_CLASS,
        node_address=str(running.layout.address(running.layout.node_names[0])),
        machines=Machines(by_name, control_daemon),
        logs=running.layout.folder,
    )


def named(folder: Path) -> Cluster:
    """The cluster that the caller named; it has to have the images, or be able to fetch them."""
    pairs = [each.partition("=")[::2] for each in os.environ.get(IMAGES, "").split(",") if each]
    images = dict(pairs)
    if missing := [target for target in TARGETS if target not in images]:
        raise Unavailable(
            f"{NAMED} is set, but not where that cluster finds {' and '.join(missing)}: set"
            f" {IMAGES}={','.join(f'{target}=REFERENCE' for target in TARGETS)}."
        )
    kubectl = ensure(KUBECTL)
    folder.mkdir(parents=True, exist_ok=True)
    kubeconfig = folder / "kubeconfig"
    kubeconfig.touch(mode=0o600)
    view = ("config", "view", "--raw", "--flatten", "--minify", "-o", "json")
    kubeconfig.write_text(run(kubectl, f"--kubeconfig={os.environ[NAMED]}", *view))
    api = Api.from_file(kubeconfig)
    nodes = api.items("/api/v1/nodes")
    return Cluster(
        provider="named",
        kubeconfig=kubeconfig,
        kubectl_program=kubectl,
        images=images,
        node_names=tuple(node["metadata"]["name"] for node in nodes),
        storage_class=default_class(api),
        capped_storage_class=None,
        node_address=nodes[0]["status"]["addresses"][0]["address"],
        machines=None,
    )


def default_class(api: Api) -> str:
    """The storage class of claims that name none; raises `Unavailable` when there is none."""
    mark = "storageclass.kubernetes.io/is-default-class"
    for found in api.items("/apis/storage.k8s.io/v1/storageclasses"):
        if found["metadata"].get("annotations", {}).get(mark) == "true":
            return str(found["metadata"]["name"])
    raise Unavailable(f"The cluster has no default storage class: annotate one with {mark}=true.")
