"""The images and the chart of another version of the product, on the cluster of the tests."""

import json
import os
import re
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from operator import methodcaller
from pathlib import Path

from devcluster.api import Json
from devcluster.builders import BUILD_SECONDS_MAX
from devcluster.cluster import Cluster
from devcluster.commands import run
from devcluster.failures import Unavailable
from devcluster.images import TARGETS, Image
from devcluster.providers.local.cluster import each_of
from devcluster.providers.local.node import Node
from support.e2e.releases import Release
from support.upgrade import Tree
from support.yaml_text import load_yaml


@dataclass(frozen=True)
class Version:
    """A source tree, and the Kubernetes cluster with that tree's images."""

    tree: Tree
    cluster: Cluster

    @property
    def member_image(self) -> str:
        return self.cluster.images["faunadb"]

    @property
    def crds(self) -> Path:
        return (self.tree.chart / "files/crds").resolve()

    def install(self, folder: Path, *namespaces: str) -> None:
        """Install or upgrade to this version's chart, with its CRDs, in the first namespace."""
        Release(self.cluster, namespaces[0], folder).upgrade(
            *("replicas=1", "admissionPolicies.enabled=false"),
            f"watchNamespaces={{{','.join(namespaces)}}}",
            chart=self.tree.chart,
        )
        for path in self.crds.glob("*.yaml"):
            served = json.loads(self.cluster.kubectl("get", "-f", str(path), "-o", "json"))
            assert schemas(load_yaml(path.read_text())) == schemas(served), path.name


def schemas(crd: Json) -> list[Json]:
    return [version["schema"] for version in crd["spec"]["versions"]]


def build_images(tree: Tree) -> list[Image]:
    """Build a tree's images with its own tools, so that they have its Debian and its Python."""
    environment = {**os.environ, "PYTHONPATH": str(tree.root / "tools")}
    build = (sys.executable, "-m", "devcluster.images")
    output = run(*build, environment=environment, seconds_max=BUILD_SECONDS_MAX)
    [tag] = set(re.findall(r"^docker\.io/\S+:(\w+) ", output, re.MULTILINE))
    return [Image(target, tag) for target in TARGETS]


def load_version(
    kubernetes: Cluster, tree: Tree, build: Callable[[Tree], list[Image]] = build_images
) -> Version:
    """Build a tree's images, and load them into every node."""
    machines = kubernetes.machines.nodes.values() if kubernetes.machines else ()
    nodes = [node for node in machines if isinstance(node, Node)]
    if not nodes:
        raise Unavailable("This cluster cannot load another image. Set FAUNA_TEST_PROVIDER=local.")
    images = build(tree)
    for image in images:
        each_of(nodes, methodcaller("load", image.archive))
    return Version(tree, replace(kubernetes, images={i.target: i.reference for i in images}))
