"""Tests of the hourly Job that expires the backups whose FaunaBackup is gone."""

from collections.abc import Callable

import pytest

from fauna_operator.controllers.archive.expiry import CHECK_INTERVAL_S
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.objects import Object
from fauna_operator.render.backups import EXPIRY_INTERVAL_S
from support.k8s.fake_archiver import POD, ArchivedCluster
from support.k8s.fake_jobs import CLUSTER, CLUSTER_ID, backup

JOB = "Job", f"{CLUSTER}-expire-backups"
OBSTACLES: dict[str, Callable[[ArchivedCluster], object]] = {
    "paused": lambda cluster: cluster.spec.update(paused=True),
    "hibernated": lambda cluster: cluster.spec.update(hibernated=True),
    "no storage": lambda cluster: cluster.spec.pop("backup"),
    "unavailable": lambda cluster: cluster.status.update(conditions=[]),
    "being restored": lambda cluster: cluster.status.update(recovery={}),
}


def an_hour_later() -> ArchivedCluster:
    cluster = ArchivedCluster()
    assert JOB not in cluster.env.objects
    cluster.env.now += EXPIRY_INTERVAL_S
    return cluster


def test_job_spares_the_backups_that_have_an_object_or_a_reader() -> None:
    cluster = an_hour_later()
    cluster.env.put({**backup(), "status": {"backupID": "has-object"}})
    for name, phase in (("read", "Restoring"), ("was-read", "Completed")):
        status = {"phase": phase, "source": {"backupID": name}}
        cluster.env.put(
            {"kind": "FaunaRestore", "metadata": {"name": name}, "spec": {}, "status": status}
        )
    spec = {"bootstrap": {"source": {"backupID": "seed"}}}
    cluster.env.put({"kind": "FaunaCluster", "metadata": {"name": "new"}, "spec": spec})

    cluster.reconcile()

    job = cluster.env.objects[JOB]["spec"]
    assert EXPIRY_INTERVAL_S == job["ttlSecondsAfterFinished"]
    assert [
        *("backup", "expire", f"--cluster-id={CLUSTER_ID}"),
        *("--spare=has-object", "--spare=read", "--spare=seed"),
        *("--store=s3://backups", "--credentials-dir=/etc/faunadb/store"),
    ] == job["template"]["spec"]["containers"][0]["args"]


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_job_runs_only_in_normal_operation(obstacle: str) -> None:
    cluster = an_hour_later()
    OBSTACLES[obstacle](cluster)

    cluster.reconcile()

    assert JOB not in cluster.env.objects


def run_job(cluster: ArchivedCluster, *, fails: bool) -> None:
    """Let the Job end, and the operator check it."""
    cluster.env.forced_exits = [(74, '{"reason": "store", "detail": "HTTP 403"}')] * 10 * fails
    for _ in range(10):
        cluster.env.step()
    cluster.env.now += CHECK_INTERVAL_S
    cluster.reconcile()


def test_failure_is_in_the_status_until_a_later_job_succeeds() -> None:
    cluster = an_hour_later()
    del cluster.env.objects[POD]
    cluster.reconcile()

    def health() -> Object:
        return find_condition(cluster.status, ConditionType.BACKUP_HEALTHY)

    run_job(cluster, fails=True)
    assert ("False", "ExpiryFailed") == (health()["status"], health()["reason"])
    assert f"Job {JOB[1]}" in health()["message"]

    cluster.env.remove(*JOB)
    cluster.env.now += CHECK_INTERVAL_S
    cluster.reconcile()
    assert "ExpiryFailed" == health()["reason"]

    run_job(cluster, fails=False)
    assert "ExpiryFailed" != health()["reason"]


def test_unfinished_job_that_is_deleted_is_created_again_at_once() -> None:
    cluster = an_hour_later()
    cluster.reconcile()
    cluster.env.remove(*JOB)

    cluster.reconcile()

    assert JOB in cluster.env.objects
