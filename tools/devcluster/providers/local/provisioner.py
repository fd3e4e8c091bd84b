"""The volume provisioner of a local cluster, which runs as a process on the host.

When the scheduler has selected a node for a PVC, the provisioner creates a directory on that node
and a `local` PersistentVolume for it. There are two storage classes:

- `fauna-local`, the default, is a plain directory. Expansion only updates its reported capacity.
- `fauna-local-capped` is a loop-mounted ext4 file system of exactly the requested size.

The provisioner is level-triggered, so it can be killed at any time.

Note: the kubelet bind-mounts a volume when its pod starts, so a size-limited volume must already be
mounted in the node's mount namespace.
"""

import contextlib
import shutil
import signal
import sys
import time
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path

from devcluster.api import Api, Json, Refused
from devcluster.failures import CommandFailed
from devcluster.providers.local.capped import image_of, make_capped
from devcluster.providers.local.layout import Layout
from devcluster.providers.local.machine import Machine

DRIVER = "fauna.dev/local"
CLASS = "fauna-local"
CAPPED_CLASS = "fauna-local-capped"
RESYNC_SECONDS = 3  # for released volumes; PVC changes are watched
CLAIMS = "/api/v1/persistentvolumeclaims"
VOLUMES = "/api/v1/persistentvolumes"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
DECIMAL = {"k": 10**3, "M": 10**6, "G": 10**9, "T": 10**12}
BINARY = {"Ki": 2**10, "Mi": 2**20, "Gi": 2**30, "Ti": 2**40}


def storage_class(name: str) -> Json:
    """Return the manifest of one of the two storage classes."""
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {
            "name": name,
            "annotations": {
                "storageclass.kubernetes.io/is-default-class": str(name == CLASS).lower()
            },
        },
        "provisioner": DRIVER,
        "volumeBindingMode": "WaitForFirstConsumer",
        "reclaimPolicy": "Delete",
        "allowVolumeExpansion": name == CLASS,
    }


@dataclass(frozen=True, slots=True)
class Provisioner:
    """A reconciler of all PVCs and volumes in a cluster."""

    layout: Layout
    api: Api

    def reconcile(self) -> str | None:
        """Reconcile once. Return the resource version to watch from, or None after a change."""
        claims = self.api.get(CLAIMS)
        volumes = {
            each["metadata"]["name"]: each
            for each in self.api.items(VOLUMES)
            if each["metadata"].get("labels", {}).get(DRIVER)
        }
        ours = [each for each in claims["items"] if class_of(each) in (CLASS, CAPPED_CLASS)]
        done = [self._serve(claim, volumes.get(volume_name(claim))) for claim in ours]
        done += [self._clear(volume) for volume in volumes.values()]
        return None if any(done) else str(claims["metadata"]["resourceVersion"])

    def _serve(self, claim: Json, volume: Json | None) -> bool:
        """Take the next step for one PVC, and return whether there was one."""
        node = claim["metadata"].get("annotations", {}).get(SELECTED_NODE)
        if volume is None:
            if node and "volumeName" not in claim["spec"]:
                self._make(claim, node)
                return True
        elif bytes_of(requested_size(claim)) > bytes_of(capacity(volume)):
            self._grow(claim, volume)
            return True
        elif claim["status"].get("phase") == "Bound":
            return self._report(claim, volume)
        return False

    def _make(self, claim: Json, node: str) -> None:
        name, capped = volume_name(claim), claim["spec"]["storageClassName"] == CAPPED_CLASS
        folder = self.layout.folder / node / "volumes" / name
        folder.mkdir(parents=True, exist_ok=True)
        folder.chmod(0o777)
        if capped:
            make_capped(folder, bytes_of(requested_size(claim)), self._machine(node))
        with contextlib.suppress(Refused):  # already created by the previous reconcile
            self.api.create(VOLUMES, persistent_volume(claim, name, node, folder))
        log(f"made {name} on {node} for {claim['metadata']['name']}")

    def _grow(self, claim: Json, volume: Json) -> None:
        name, size = volume["metadata"]["name"], requested_size(claim)
        self.api.merge(f"{VOLUMES}/{name}", {"spec": {"capacity": {"storage": size}}})
        log(f"grew {name} to {size}")

    def _report(self, claim: Json, volume: Json) -> bool:
        """Update the PVC's status with its volume's capacity, if that has grown."""
        if bytes_of(claim["status"]["capacity"]["storage"]) >= bytes_of(capacity(volume)):
            return False
        at = claim["metadata"]
        path = f"/api/v1/namespaces/{at['namespace']}/persistentvolumeclaims/{at['name']}/status"
        status = {"capacity": {"storage": capacity(volume)}, "conditions": []}
        self.api.merge(path, {"status": status})
        return True

    def _clear(self, volume: Json) -> bool:
        """Remove a volume whose claim is gone, unless it is to be kept."""
        kept = volume["spec"]["persistentVolumeReclaimPolicy"] != "Delete"
        if kept or volume["status"].get("phase") != "Released":
            return False
        folder = Path(volume["spec"]["local"]["path"])
        node = volume["metadata"]["labels"][DRIVER]
        with contextlib.suppress(LookupError):
            self._machine(node).run("sh", "-c", f"! mountpoint -q {folder} || umount {folder}")
        shutil.rmtree(folder, ignore_errors=True)
        image_of(folder).unlink(missing_ok=True)
        with contextlib.suppress(Refused):
            self.api.delete(f"{VOLUMES}/{volume['metadata']['name']}")
        log(f"removed {volume['metadata']['name']} from {node}")
        return True

    def _machine(self, node: str) -> Machine:
        return Machine(self.layout, node, Path("/unused"))


def persistent_volume(claim: Json, name: str, node: str, folder: Path) -> Json:
    """A volume reserved for the claim and tied to the node that has its folder."""
    at = claim["metadata"]
    on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "labels": {DRIVER: node},
            "annotations": {"pv.kubernetes.io/provisioned-by": DRIVER},
        },
        "spec": {
            "capacity": {"storage": requested_size(claim)},
            "accessModes": claim["spec"]["accessModes"],
            "storageClassName": claim["spec"]["storageClassName"],
            "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "namespace": at["namespace"],
                "name": at["name"],
                "uid": at["uid"],
            },
            "local": {"path": str(folder)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        },
    }


def volume_name(claim: Json) -> str:
    return f"pvc-{claim['metadata']['uid']}"


def class_of(claim: Json) -> str | None:
    name: str | None = claim["spec"].get("storageClassName")
    return name


def requested_size(claim: Json) -> str:
    return str(claim["spec"]["resources"]["requests"]["storage"])


def capacity(volume: Json) -> str:
    return str(volume["spec"]["capacity"]["storage"])


def bytes_of(quantity: str) -> int:
    """A Kubernetes quantity in bytes.

    >>> bytes_of("64Mi"), bytes_of("1G"), bytes_of("7")
    (67108864, 1000000000, 7)
    """
    number = quantity.rstrip("kKMGTi")
    scale = {**DECIMAL, **BINARY}.get(quantity[len(number) :], 1)
    return int(float(number) * scale)


def log(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def main(layout: Layout) -> None:
    """Reconcile until killed, logging and retrying failures."""
    api = Api.from_file(layout.folder / "pki/admin.conf")
    provisioner = Provisioner(layout, api)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    while True:
        try:
            if version := provisioner.reconcile():
                api.await_change(CLAIMS, version, RESYNC_SECONDS)
        except (OSError, HTTPException, Refused, CommandFailed, LookupError) as failed:
            log(f"reconcile failed and will be retried: {failed}")
            time.sleep(1)


if __name__ == "__main__":
    main(Layout(sys.argv[1], int(sys.argv[2]), int(sys.argv[3])))
