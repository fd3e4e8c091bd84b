"""Node objects for the fake Kubernetes, about as large as those of a cloud provider."""

from fauna_operator.model.nodes import HOSTNAME_LABEL
from fauna_operator.model.objects import Manifest


def node(name: str, *, is_ready: bool = True) -> Manifest:
    """Return a Node with 18 labels and 30 images, whose hostname is its name."""
    labels = {f"example.com/label-{number}": "value" for number in range(17)}
    images = [
        {"names": [f"registry.example.com/team/image-{n}@sha256:{n:064}"] * 2, "sizeBytes": 10**8}
        for n in range(30)
    ]
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {**labels, HOSTNAME_LABEL: name}},
        "spec": {},
        "status": {"conditions": [{"type": "Ready", "status": str(is_ready)}], "images": images},
    }


def local_volume(name: str, hostname: str) -> Manifest:
    """Return a PersistentVolume that is pinned to one node."""
    host = {"key": HOSTNAME_LABEL, "operator": "In", "values": [hostname]}
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [host]}]}}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name},
        "spec": {"nodeAffinity": affinity},
    }
