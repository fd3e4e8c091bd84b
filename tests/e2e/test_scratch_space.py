"""The scratch space of Jobs, with the real scheduler, quotas and commands."""

from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from fauna_operator.model.api.units import quantity
from fauna_operator.model.conditions import ready_condition
from support.e2e.backups import BackupEnv, backup_env
from support.e2e.documents import fill
from support.e2e.sessions import connect

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

TIMEOUT_S = 120.0
MEGABYTES = 250  # more than a Job reserves for a small database


def reserved_bytes(env: BackupEnv, job: str) -> int:
    found = env.cluster.api.get(f"/apis/batch/v1/namespaces/{env.namespace}/jobs/{job}")
    (container,) = found["spec"]["template"]["spec"]["containers"]
    return int(quantity(container["resources"]["requests"]["ephemeral-storage"]))


def set_quota(env: BackupEnv, hard: Json) -> None:
    metadata = {"name": "disk", "namespace": env.namespace}
    kind = {"apiVersion": "v1", "kind": "ResourceQuota"}
    env.cluster.apply({**kind, "metadata": metadata, "spec": {"hard": hard}})


def set_scratch_volume(env: BackupEnv, kind: str) -> None:
    env.cluster.api.merge(env.database.path, {"spec": {"backup": {"scratchVolume": kind}}})


def await_message(env: BackupEnv, backup: str, *parts: str) -> None:
    def has_parts() -> bool:
        message = ready_condition(env.status(backup)).get("message", "")
        return all(part in message for part in parts)

    wait_for(f"FaunaBackup {backup} to report {parts}", has_parts, seconds_max=TIMEOUT_S)
    print(ready_condition(env.status(backup))["message"])


def test_jobs_reserve_their_data_and_report_a_lack_of_room(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    with backup_env(kubernetes, namespace, tmp_path, replicas=1, storage={"size": "1Gi"}) as env:
        east = Database(kubernetes, namespace, "east")
        east.create(deploy.manifest(kubernetes, name="east", replicas=1))
        with connect(env.database) as root:
            root.query("Database.create({ name: 'shop' })")
        fill(env.database, MEGABYTES)
        east.await_ready()

        back_up_despite_quotas(env)
        kubernetes.kubectl("delete", "faunacluster", env.database.name, "-n", namespace)
        restore_without_the_source(env)


def back_up_despite_quotas(env: BackupEnv) -> None:
    set_quota(env, {"requests.ephemeral-storage": "400Mi", "persistentvolumeclaims": "2"})
    env.backup("large")
    await_message(env, "large", "exceeded quota", "of its node's disk", "scratchVolume")
    set_scratch_volume(env, "StorageClass")
    await_message(env, "large", "exceeded quota", "persistentvolumeclaims")
    assert [] == env.objects("large")

    env.cluster.kubectl("delete", "resourcequota", "disk", "-n", env.namespace)
    set_scratch_volume(env, "EmptyDir")
    status = env.await_phase("large", "Completed", "Failed")
    assert "Completed" == status["phase"], status
    env.backup("next")
    status = env.await_phase("next", "Completed", "Failed")
    assert quantity(status["dataSize"]) < reserved_bytes(env, "next-backup")


def restore_without_the_source(env: BackupEnv) -> None:
    source = {"backupRef": {"name": "next"}, "database": "shop"}
    spec = {"source": source, "target": {"database": {"clusterRef": {"name": "east"}}}}
    kind = {"apiVersion": "fauna.dev/v1beta1", "kind": "FaunaRestore"}
    env.cluster.api.create(
        env.path("faunarestores"), {**kind, "metadata": {"name": "back"}, "spec": spec}
    )

    def outcome() -> Json | None:
        status: Json = env.cluster.api.get(env.path("faunarestores", "back")).get("status", {})
        return status if "completedAt" in status else None

    status = wait_for("the restore to end", outcome, seconds_max=TIMEOUT_S)
    assert "Completed" == status["phase"], status
    assert reserved_bytes(env, "back-load") < quantity(env.status("next")["dataSize"])
