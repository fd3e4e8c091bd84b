"""Starting and removing a cluster with the provider that `select_provider` chooses."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from devcluster.api import Api
from devcluster.cluster import Cluster, Machines
from devcluster.commands import run
from devcluster.failures import Unavailable
from devcluster.images import TARGETS, ensure_images
from devcluster.paths import write_private
from devcluster.providers.kind import cluster as kind
from devcluster.providers.kind import images as kind_images
from devcluster.providers.local import cgroups
from devcluster.providers.local import cluster as local
from devcluster.providers.local.ledger import Ledger
from devcluster.providers.local.provisioner import CAPPED_CLASS, CLASS
from devcluster.select_provider import NAMED, Provider, provider
from devcluster.sizes import Size
from devcluster.tool_versions import KUBECTL, KUBERNETES
from devcluster.tools import PROGRAMS, ensure_all, installed, program

IMAGES = "FAUNA_TEST_IMAGES"  # "faunadb=REFERENCE,fauna-operator=REFERENCE"
PRIORITY = 8  # about the number of processes that compete with the pods in `make test-full`


def up(folder: Path, size: Size) -> Cluster:
    """Return a cluster of that size with the product's images, starting it if necessary."""
    match provider():
        case Provider.NAMED:
            return named(folder)
        case Provider.KIND:
            return kind.up(folder, size)
        case Provider.LOCAL:
            return started_here(folder, size.nodes)


def prioritize(folder: Path) -> None:
    """Let the pods of a local cluster take precedence on a busy machine. Others are left alone.

    By default, all of its pods together have the share of one process, and a member can then wait
    for a CPU long enough to lose its leadership.
    """
    if (ledger := Ledger.load(folder)) is not None:
        cgroups.weigh(ledger.layout.cgroup, PRIORITY)


def build_images() -> None:
    """Build the product's images in advance, and meanwhile install the cluster's programs.

    An existing cluster must already have the images.
    """
    if (chosen := provider()) is Provider.NAMED:
        return
    build = kind_images.ensure_images if chosen is Provider.KIND else ensure_images
    with ThreadPoolExecutor(1) as pool:
        built = pool.submit(build)
        ensure_all(each for each in PROGRAMS[chosen] if not installed(each))
        built.result()


def down(folder: Path) -> None:
    """Remove the cluster that was started from `folder`. An existing cluster is left alone."""
    if Ledger.load(folder) is not None:
        local.down(folder)
    kind.down(folder)
    (folder / "kubeconfig").unlink(missing_ok=True)


def is_complete(folder: Path) -> bool:
    """Return whether the cluster of `folder` is running. An existing cluster always is."""
    if (ledger := Ledger.load(folder)) is not None:
        return local.is_complete(local.LocalCluster(ledger.layout))
    return kind.saved_configuration(folder) is None or kind.is_complete(folder)


def started_here(folder: Path, nodes: int) -> Cluster:
    """Start or reuse the local cluster of `folder`."""
    images = ensure_images()
    running = local.up(folder, nodes, [image.archive for image in images])
    kubeconfig = folder / "kubeconfig"
    write_private(kubeconfig, running.kubeconfig.read_text())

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
        machines=Machines(
            by_name, control_daemon, running.control.metrics_server, running.kube_router
        ),
        logs=running.layout.folder,
    )


def named(folder: Path) -> Cluster:
    """Return the cluster in `FAUNA_TEST_KUBECONFIG`, which must be able to pull the images."""
    pairs = [each.partition("=")[::2] for each in os.environ.get(IMAGES, "").split(",") if each]
    images = dict(pairs)
    if missing := [target for target in TARGETS if target not in images]:
        raise Unavailable(
            f"{NAMED} is set, but not where that cluster finds {' and '.join(missing)}: set"
            f" {IMAGES}={','.join(f'{target}=REFERENCE' for target in TARGETS)}."
        )
    kubectl = program(KUBECTL)
    folder.mkdir(parents=True, exist_ok=True)
    kubeconfig = folder / "kubeconfig"
    view = ("config", "view", "--raw", "--flatten", "--minify", "-o", "json")
    write_private(kubeconfig, run(kubectl, f"--kubeconfig={os.environ[NAMED]}", *view))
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
    """Return the default StorageClass. Raises `Unavailable` if there is none."""
    mark = "storageclass.kubernetes.io/is-default-class"
    for found in api.items("/apis/storage.k8s.io/v1/storageclasses"):
        if found["metadata"].get("annotations", {}).get(mark) == "true":
            return str(found["metadata"]["name"])
    raise Unavailable(f"The cluster has no default storage class: annotate one with {mark}=true.")
