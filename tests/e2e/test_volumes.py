"""Volume expansion, attributes classes and scratch volumes on a real API server."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.providers.local.provisioner import DRIVER
from support.e2e.backups import STORE_REF, BackupEnv, backup_store, take_retained_backup
from support.e2e.markers import local_provider_only
from support.e2e.topology import Topology, pod_uids

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

TIMEOUT_S = 60.0


def volumes_ready(database: Database) -> tuple[str, str]:
    """Return the reason and the message of the VolumesReady condition."""
    conditions: list[Json] = database.status()["conditions"]
    (found,) = [each for each in conditions if each["type"] == "VolumesReady"]
    return found["reason"], found["message"]


def grow(database: Database, size: str) -> None:
    database.cluster.api.merge(database.path, {"spec": {"storage": {"size": size}}})


@pytest.fixture
def allow_expansion(installed: Database) -> Iterator[Callable[[], None]]:
    """Disable volume expansion, and yield a function that enables it."""
    kubectl, name = installed.cluster.kubectl, "fauna-local"

    def allow(*, expansion: bool) -> None:
        patch = json.dumps({"allowVolumeExpansion": expansion})
        kubectl("patch", "storageclass", name, "--type=merge", "-p", patch)

    allow(expansion=False)
    yield lambda: allow(expansion=True)
    allow(expansion=True)


@pytest.mark.alone  # It changes a StorageClass.
def test_volume_expands_only_if_storage_class_allows_it(
    installed: Database, allow_expansion: Callable[[], None]
) -> None:
    """The condition includes the API server's error, and a new size is attempted again."""
    installed.create(deploy.manifest(installed.cluster, "single", name=installed.name))
    installed.await_ready()
    claims = f"/api/v1/namespaces/{installed.namespace}/persistentvolumeclaims"
    assert ("SizeMatchesSpec", "") == volumes_ready(installed)

    grow(installed, "2Gi")
    wait_for(
        "the refusal",
        lambda: volumes_ready(installed)[0] == "ResizeRefused",
        seconds_max=TIMEOUT_S,
    )
    assert "must support resize" in volumes_ready(installed)[1]

    allow_expansion()
    grow(installed, "3Gi")
    wait_for(
        "the larger volume",
        lambda: volumes_ready(installed)[0] == "SizeMatchesSpec",
        seconds_max=TIMEOUT_S,
    )
    claim = installed.cluster.api.get(f"{claims}/data-{installed.name}-1")
    assert "3Gi" == claim["status"]["capacity"]["storage"]


@local_provider_only
def test_failed_expansion_is_reported_and_can_be_corrected(installed: Database) -> None:
    """The test hides the volume from the provisioner, and writes the status of a CSI resizer."""
    cluster = installed.cluster
    installed.create(deploy.manifest(cluster, "single", name=installed.name))
    installed.await_ready()
    claim = f"/api/v1/namespaces/{installed.namespace}/persistentvolumeclaims/data-orders-1"
    volume = f"/api/v1/persistentvolumes/{cluster.api.get(claim)['spec']['volumeName']}"
    labels = cluster.api.get(volume)["metadata"]["labels"]
    cluster.api.merge(volume, {"metadata": {"labels": {DRIVER: None}}})

    def await_request(size: str) -> None:
        wait_for(
            f"a request for {size}",
            lambda: cluster.api.get(claim)["spec"]["resources"]["requests"]["storage"] == size,
            seconds_max=TIMEOUT_S,
        )

    def await_reason(reason: str) -> None:
        wait_for(reason, lambda: volumes_ready(installed)[0] == reason, seconds_max=TIMEOUT_S)

    grow(installed, "20Ti")
    await_request("20Ti")
    failure = {
        "allocatedResourceStatuses": {"storage": "ControllerResizeInfeasible"},
        "conditions": [{"type": "ControllerResizeError", "status": "True", "message": "too large"}],
    }
    cluster.api.merge(f"{claim}/status", {"status": failure})
    await_reason("ResizeFailed")
    assert "ControllerResizeInfeasible: too large" in volumes_ready(installed)[1]

    grow(installed, "2Gi")
    await_request("2Gi")
    grow(installed, "1Gi")
    await_request("1025Mi")
    cluster.api.merge(volume, {"metadata": {"labels": labels}})
    cluster.api.merge(f"{claim}/status", {"status": {"allocatedResourceStatuses": None}})
    await_reason("SizeMatchesSpec")


def test_scratch_and_member_volumes_get_the_classes_of_the_spec(
    installed: Database, tmp_path: Path
) -> None:
    """The test cluster has no CSI driver, so an attributes class never takes effect."""
    cluster, topology = installed.cluster, Topology(installed)
    claims = f"/api/v1/namespaces/{installed.namespace}/persistentvolumeclaims"

    def scratch(backup: str) -> list[Json]:
        found = cluster.api.items(f"{claims}?labelSelector=fauna.dev/component=scratch")
        return [each["spec"] for each in found if each["metadata"]["name"].startswith(backup)]

    with backup_store(cluster, installed.namespace, tmp_path) as server:
        storage_class = cluster.capped_storage_class or cluster.storage_class
        storage = {"size": "256Mi", "storageClassName": storage_class}
        backup = {**STORE_REF, "scratchVolume": "StorageClass"}
        installed.create(deploy.manifest(cluster, replicas=1, storage=storage, backup=backup))
        installed.await_ready()
        env, pods = BackupEnv(installed, server), pod_uids(topology)

        name = take_retained_backup(env, "first")
        assert [storage_class] == [each["storageClassName"] for each in scratch(name)]
        cluster.kubectl("delete", "job", f"{name}-backup", "-n", installed.namespace)
        topology.await_true("the PVC to go with its Job", lambda: not scratch(name))
        topology.await_true(
            "any base backup to end",
            lambda: all(
                "completedAt" in each.get("status", {})
                for each in cluster.api.items(env.path("faunabackups"))
            ),
        )

        topology.edit(storage={"volumeAttributesClassName": "gold"})
        topology.await_true("the change", lambda: volumes_ready(installed)[0] == "Modifying")
        env.backup("second")
        topology.await_true("the next PVC", lambda: bool(scratch("second")))

        specs = [cluster.api.get(f"{claims}/data-{installed.name}-1")["spec"], *scratch("second")]
        assert ["gold", "gold"] == [each["volumeAttributesClassName"] for each in specs]
        assert pods == pod_uids(topology)
