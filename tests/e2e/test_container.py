"""The `docker run` arguments in `docs/tutorials/single-node.md`, run in a pod."""

import shlex

import pytest

from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.paths import REPOSITORY

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

NAME = "alone"


def documented_arguments() -> tuple[str, ...]:
    """Return the tutorial's arguments that follow the image name."""
    page = (REPOSITORY / "docs/tutorials/single-node.md").read_text().replace("\\\n", "")
    [line] = [line for line in page.splitlines() if line.startswith("docker run ")]
    arguments = shlex.split(line)
    return tuple(arguments[arguments.index("dev") :])


def test_single_member_container_becomes_ready(kubernetes: Cluster, namespace: str) -> None:
    """The image's user can write to the data directory, and the port is reachable."""
    container: Json = {
        "name": "faunadb",
        "image": kubernetes.images["faunadb"],
        "args": documented_arguments(),
        "readinessProbe": {"httpGet": {"path": "/ping", "port": 8443}, "periodSeconds": 1},
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    security: Json = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    spec: Json = {"containers": [container], "securityContext": security}
    metadata: Json = {"name": NAME, "namespace": namespace}

    kubernetes.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})

    kubernetes.await_pod(namespace, NAME)
