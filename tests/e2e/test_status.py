"""What the status, the events and `kubectl fauna` report about faults on a real cluster."""

import json
import os
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.failures import CommandFailed
from support.e2e.markers import local_provider_only

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

TIMEOUT_S = 90.0
BALLAST = "/var/lib/faunadb/ballast"
# Runs in a member's container. It allocates until the given share of the volume is available.
# The reported bytes are those of a volume, of which data may fill 70 %.
FILL = f"""
import json, os, ssl, sys, time, urllib.request
context = ssl._create_unverified_context()
context.load_cert_chain("/etc/faunadb/tls/tls.crt", "/etc/faunadb/tls/tls.key")
file = os.open("{BALLAST}", os.O_CREAT | os.O_WRONLY)
while True:
    report = urllib.request.urlopen("https://localhost:8444/cluster", context=context)
    disk = json.load(report)["disk"]
    excess = disk["available_bytes"] - int(float(sys.argv[1]) * disk["total_bytes"])
    if excess <= 0:
        break
    os.posix_fallocate(file, os.fstat(file).st_size, excess * 7 // 10 + 2**21)
    time.sleep(3)
"""


def plugin(database: Database, *arguments: str) -> tuple[int, str]:
    """Run `kubectl fauna` and return its exit code and output."""
    cluster = database.cluster
    result = subprocess.run(
        [sys.executable, "-m", "fauna_plugin", "-n", database.namespace, *arguments],
        env=os.environ
        | {"KUBECONFIG": str(cluster.kubeconfig), "KUBECTL": str(cluster.kubectl_program)},
        capture_output=True,
        text=True,
        check=False,
    )
    print(result.stdout + result.stderr)
    return result.returncode, result.stdout + result.stderr


def await_condition(database: Database, path: str, kind: str, reason: str) -> str:
    """Wait until a condition of the resource at `path` has `reason`, and return its message."""

    def found() -> Json | None:
        conditions = database.cluster.api.get(path).get("status", {}).get("conditions", ())
        return next((c for c in conditions if (c["type"], c["reason"]) == (kind, reason)), None)

    message = str(wait_for(f"{kind} to be {reason}", found, seconds_max=TIMEOUT_S)["message"])
    print(f"{kind} {reason}: {message}")
    return message


def warnings(database: Database) -> dict[str, str]:
    """Return the message of each warning event of the FaunaCluster, by reason."""
    events = database.cluster.api.items(f"/api/v1/namespaces/{database.namespace}/events")
    return {
        each["reason"]: each["message"]
        for each in events
        if (each["involvedObject"]["kind"], each["type"]) == ("FaunaCluster", "Warning")
    }


def allow_expansion(cluster: Cluster, *, allowed: bool) -> None:
    patch = json.dumps({"allowVolumeExpansion": allowed})
    cluster.kubectl("patch", "storageclass", str(cluster.capped_storage_class), "-p", patch)


@pytest.fixture
def capped(installed: Database) -> Iterator[Database]:
    """A ready one-member cluster on a file system of 512Mi that may grow to 600Mi."""
    cluster = installed.cluster
    storage = {
        "size": "512Mi",
        "storageClassName": cluster.capped_storage_class,
        "autoGrow": {"limit": "600Mi"},
    }
    installed.create(deploy.manifest(cluster, "single", name=installed.name, storage=storage))
    installed.await_ready()
    yield installed
    allow_expansion(cluster, allowed=False)


@local_provider_only
@pytest.mark.alone  # It changes a StorageClass.
def test_full_volume_is_reported_and_expanded(capped: Database) -> None:
    """The capped file system cannot really grow, so deleting the ballast ends the shortage."""
    cluster, pvc = capped.cluster, f"data-{capped.name}-1"
    python = ("exec", "-n", capped.namespace, f"{capped.name}-1", "--", "python3", "-c")
    assert 0 == plugin(capped, "status", capped.name)[0]

    cluster.kubectl(*python, FILL, "0.1")
    assert "resize" in await_condition(capped, capped.path, "VolumesReady", "ResizeRefused")
    code, output = plugin(capped, "status", capped.name)
    assert (3, True) == (code, f"PVC {pvc} is nearly full" in output)

    cluster.kubectl(*python, FILL, "0")
    assert f"PVC {pvc} is full" in await_condition(capped, capped.path, "Available", "DiskFull")
    code, output = plugin(capped, "status", capped.name)
    assert (1, True) == (code, f"PVC {pvc} is full" in output)
    assert 0 != plugin(capped, "shell", capped.name, "-c", 'Collection.create({name: "T"})')[0]
    for reason in ("VolumeNearlyFull", "VolumeFull", "WritesRefused", "ResizeRefused"):
        assert pvc in warnings(capped)[reason]

    allow_expansion(cluster, allowed=True)
    wait_for("the expansion", lambda: capped.status()["volumeSize"] == "600Mi", seconds_max=120)
    assert "512Mi" == capped.resource()["spec"]["storage"]["size"]

    cluster.kubectl(*python, f"import os; os.remove('{BALLAST}')")
    await_condition(capped, capped.path, "VolumesReady", "SizeMatchesSpec")
    assert 0 == plugin(capped, "status", capped.name)[0]


def test_volume_that_is_too_small_is_rejected_at_apply(installed: Database) -> None:
    spec = {"replicas": 1, "storage": {"size": "100Mi"}}
    target = {"newCluster": {"name": "copy", "spec": spec}}
    restore = {"source": {"backupRef": {"name": "first"}}, "target": target}
    for kind, body in (("FaunaCluster", spec), ("FaunaRestore", restore)):
        metadata = {"name": "small", "namespace": installed.namespace}
        manifest = {"apiVersion": "fauna.dev/v1beta1", "kind": kind, "metadata": metadata}
        with pytest.raises(CommandFailed, match=r"size.*must be at least 128Mi"):
            installed.cluster.apply({**manifest, "spec": body})


def test_pods_and_jobs_that_cannot_run_are_reported(installed: Database, tmp_path: Path) -> None:
    """Each cause appears in the resource that the user created, and the bundle has no secret."""
    cluster, namespace = installed.cluster, installed.namespace
    base = f"{deploy.API_PATH}/namespaces/{namespace}"
    store = {"s3": {"bucket": "backups", "endpoint": "http://127.0.0.1:9"}}
    missing = {"repository": "localhost:9/faunadb", "tag": "missing"}

    def create(kind: str, name: str, spec: Json) -> str:
        metadata = {"name": name, "namespace": namespace}
        manifest = {"apiVersion": "fauna.dev/v1beta1", "kind": kind, "metadata": metadata}
        cluster.apply({**manifest, "spec": spec})
        return f"{base}/{kind.lower()}s/{name}"

    spec = deploy.manifest(cluster, "single")["spec"]
    create("FaunaCluster", installed.name, spec)
    typo = create("FaunaCluster", "typo", {**spec, "image": missing})
    storage = {"size": "1Gi", "storageClassName": "missing"}
    unbound = create("FaunaCluster", "unbound", {**spec, "storage": storage})
    create("FaunaObjectStore", "unreachable", store)
    reference = {"storeRef": {"name": "unreachable"}}
    source = {**reference, "clusterID": "0" * 32, "backupID": "first"}
    target = {"newCluster": {"name": "copy", "spec": {**spec, "image": missing}}}
    restore = create("FaunaRestore", "copy", {"source": source, "target": target})

    message = await_condition(installed, typo, "Stalled", "ImagePullBackOff")
    assert message.startswith("typo-1: ImagePullBackOff localhost:9/faunadb:missing")
    assert "typo-1: ImagePullBackOff" in plugin(installed, "status", "typo")[1]
    assert "data-unbound-1" in await_condition(installed, unbound, "Ready", "ProvisioningFailed")
    wait_for(
        "the restore to name its pod",
        lambda: "ImagePullBackOff" in cluster.api.get(restore)["status"].get("message", ""),
        seconds_max=TIMEOUT_S,
    )
    print(cluster.kubectl("get", "-n", namespace, "fauna,faunarestores", "-o", "wide"))

    cluster.kubectl(
        "wait", "-n", namespace, "--for=condition=Ready", "fauna/orders", "--timeout=100s"
    )
    # A new cluster would wait until it can read the store.
    cluster.api.merge(installed.path, {"spec": {"backup": reference}})
    cluster.kubectl("create", "quota", "none", "-n", namespace, "--hard=pods=1")
    backup = create("FaunaBackup", "first", {"clusterRef": {"name": installed.name}})
    cluster.api.merge(installed.path, {"spec": {"backup": {"archive": {"enabled": True}}}})
    assert "quota" in await_condition(installed, backup, "Stalled", "FailedCreate")
    assert "quota" in await_condition(installed, installed.path, "Recoverable", "FailedCreate")

    assert (
        0 == plugin(installed, "report", installed.name, "--file", str(tmp_path / "report.zip"))[0]
    )
    with zipfile.ZipFile(tmp_path / "report.zip") as archive:
        files = {name: archive.read(name).decode() for name in archive.namelist()}
    print(sorted(files), files.get("errors.txt"))
    assert "logs/orders-1.log" in files
    assert "quota" in files["events.json"]
    assert any(name.startswith("logs/fauna-operator") for name in files)
    assert installed.secret() not in "".join(files.values())


def test_viewer_of_one_namespace_learns_that_the_status_is_stale(
    installed: Database, tmp_path: Path
) -> None:
    cluster, where = installed.cluster, ("-n", installed.namespace)
    installed.create(deploy.manifest(cluster, replicas=1))
    installed.await_ready()
    role = f"--clusterrole={installed.namespace}-fauna-operator-viewer"
    cluster.kubectl("create", "rolebinding", "viewer", role, "--user=viewer", *where)
    as_viewer = tmp_path / "kubectl"
    as_viewer.write_text(f'#!/bin/sh\nexec {cluster.kubectl_program} --as viewer "$@"\n')
    as_viewer.chmod(0o755)

    def status() -> tuple[int, str]:
        return plugin(installed, "--kubectl", str(as_viewer), "status", "orders")

    assert 0 == status()[0]
    cluster.kubectl("scale", "deployment/fauna-operator", "--replicas=0", *where)
    wait_for("the warning", lambda: "is not running" in status()[1], seconds_max=TIMEOUT_S)
    assert 1 == status()[0]
    cluster.kubectl("scale", "deployment/fauna-operator", "--replicas=1", *where)
    wait_for("the operator", lambda: status()[0] == 0, seconds_max=TIMEOUT_S)
