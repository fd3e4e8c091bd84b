"""What `docs/tutorials/single-node.md` gives to `docker run` works in a container."""

import shlex

import pytest

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.paths import REPOSITORY

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

NAME = "alone"


def told() -> tuple[str, ...]:
    """The words after the name of the image."""
    page = (REPOSITORY / "docs/tutorials/single-node.md").read_text().replace("\\\n", "")
    [line] = [line for line in page.splitlines() if line.startswith("docker run ")]
    words = shlex.split(line)
    return tuple(words[words.index("dev") :])


def test_one_member_in_a_container(kubernetes: Cluster, namespace: str) -> None:
    """The image's own user may write where the page keeps the data, and others reach it."""
    container: Json = {
        "name": "faunadb",
        "image": kubernetes.images["faunadb"],
        "args": told(),
        "readinessProbe": {"httpGet": {"path": "/ping", "port": 8443}, "periodSeconds": 1},
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    security: Json = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    spec: Json = {"containers": [container], "securityContext": security}
    metadata: Json = {"name": NAME, "namespace": namespace}

    kubernetes.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})

    kubernetes.await_pod(namespace, NAME)
