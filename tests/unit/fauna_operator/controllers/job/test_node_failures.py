"""Tests of the Jobs and Deployments whose pod is on a node that has failed."""

import asyncio
import time
from typing import Any
from unittest.mock import AsyncMock

import pytest

from fauna_operator.clients.diagnosis import diagnose_deployment
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.job.observe import read_job
from fauna_operator.controllers.job.reconciler import JobReconciler
from fauna_operator.errors import Refused
from fauna_operator.model import names
from fauna_operator.model.api.units import iso
from fauna_operator.model.problems import TERMINATION_REPORT_S_MAX
from fauna_operator.render.workloads import NODE_FAILURE_TAINTS
from support.k8s import fake_jobs
from support.k8s.fake_jobs import CLUSTER, NAMESPACE, BackupEnvironment
from support.k8s.rendered_pods import every_workload, workloads
from support.k8s.stores import store_ref

Object = dict[str, Any]

REMEDY = "kubectl taint node n3 node.kubernetes.io/out-of-service"
WAITING = ("restore", "inspect", "release")
NOT_READY = [{"type": "Ready", "status": "False"}, {"type": "ContainersReady", "status": "True"}]
START_S = 20  # of the 60 s, this remains for the taint and for the start of the successor


WORKLOADS = every_workload()
JOBS = [kind for kind, each in WORKLOADS.items() if each["kind"] == "Job"]


def add_pod(env: BackupEnvironment, owner: Object, name: str = "old", **status: Any) -> Object:
    template = owner["spec"]["template"]
    labels = {**template["metadata"]["labels"], names.JOB_NAME: owner["metadata"]["name"]}
    owners = [{"uid": owner["metadata"]["uid"]}]
    env.put(
        {
            "kind": "Pod",
            "metadata": {"name": name, "labels": labels, "ownerReferences": owners},
            "spec": {**template["spec"], "nodeName": "n3"},
            "status": {"phase": "Running", **status},
        }
    )
    return env.objects["Pod", name]


def problem(env: BackupEnvironment, workload: Object) -> str:
    if workload["kind"] == "Deployment":
        return str(asyncio.run(diagnose_deployment(env, workload)))
    job = asyncio.run(read_job(env, NAMESPACE, workload["metadata"]["name"], CLUSTER))
    assert job is not None
    return str(job.problem)


@pytest.mark.parametrize("kind", sorted(WORKLOADS.keys() - WAITING))
def test_pod_leaves_a_failed_node_within_a_minute(kind: str) -> None:
    spec = WORKLOADS[kind]["spec"]
    pod = spec["template"]["spec"]
    tolerated_s = {each["key"]: each["tolerationSeconds"] for each in pod["tolerations"]}

    evicted_s = max(tolerated_s[key] for key in NODE_FAILURE_TAINTS)
    stranded_s = evicted_s + pod["terminationGracePeriodSeconds"] + TERMINATION_REPORT_S_MAX
    assert stranded_s + START_S <= 60
    assert "Recreate" != spec.get("strategy", {}).get("type")


@pytest.mark.parametrize("kind", JOBS)
def test_stranded_job_is_deleted_or_names_the_node(kind: str) -> None:
    env = BackupEnvironment()
    job = env.put(WORKLOADS[kind])
    pod, name = add_pod(env, job), job["metadata"]["name"]
    reconciler = JobReconciler(env, (NAMESPACE, name))
    assert asyncio.run(reconciler.reconcile()) is None

    pod["metadata"]["deletionTimestamp"] = iso(time.time() + 3600)
    assert (kind in WAITING) == (asyncio.run(reconciler.reconcile()) is None)
    assert [] == env.log
    assert REMEDY not in problem(env, job)

    pod["metadata"]["deletionTimestamp"] = iso(time.time() - 60)
    assert REMEDY in problem(env, job)
    asyncio.run(reconciler.reconcile())
    assert ([] if kind in WAITING else [f"delete Job {name}"]) == env.log


@pytest.mark.parametrize("kind", WORKLOADS)
def test_node_is_named_before_the_pod_is_evicted(kind: str) -> None:
    env = BackupEnvironment()
    workload = env.put(WORKLOADS[kind])
    add_pod(env, workload, conditions=NOT_READY)

    assert REMEDY in problem(env, workload)


@pytest.mark.parametrize("mode", ["ReadWriteOnce", "ReadWriteMany"])
@pytest.mark.parametrize("kind", ["backup", "archive"])
def test_pod_that_waits_for_an_exclusive_volume_names_its_holder(kind: str, mode: str) -> None:
    env = BackupEnvironment()
    rendered = workloads(backup={"storeRef": store_ref({"pvc": {"claimName": "nas"}})})
    claim = {"metadata": {"name": "nas"}, "spec": {"accessModes": [mode]}}
    env.put({"kind": "PersistentVolumeClaim", **claim})
    add_pod(env, env.put(rendered["delete"]), conditions=NOT_READY)
    workload, unscheduled = env.put(rendered[kind]), {"type": "PodScheduled", "status": "False"}
    add_pod(env, workload, "new", phase="Pending", conditions=[unscheduled])

    assert (mode == "ReadWriteOnce") == (REMEDY in problem(env, workload))


def test_stranded_pod_delays_the_deletion_of_its_backup_but_not_the_next_job() -> None:
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup())
    reconciler = BackupReconciler(env, ClusterLocks(), (NAMESPACE, "one"), lambda: env.now)

    def jobs_after_reconciling() -> list[Object]:
        for _ in range(4):
            asyncio.run(reconciler.reconcile())
        return [each for (kind, _), each in env.objects.items() if kind == "Job"]

    [job] = jobs_after_reconciling()
    terminating = {"finalizers": ["kubelet"], "deletionTimestamp": iso(env.now)}
    add_pod(env, job)["metadata"] |= {"ownerReferences": [], **terminating}
    env.remove("Job", job["metadata"]["name"])
    assert [] == jobs_after_reconciling()

    env.now += TERMINATION_REPORT_S_MAX + 1
    assert 1 == len(jobs_after_reconciling())

    env.remove("FaunaBackup", "one")
    assert [] == jobs_after_reconciling()
    assert REMEDY in str(env.status("one")["conditions"])


@pytest.mark.parametrize("writer", ["backup", "keep"])
def test_keep_is_released_only_after_a_stranded_writer_has_gone(writer: str) -> None:
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup())
    reconciler = BackupReconciler(env, ClusterLocks(), (NAMESPACE, "one"), lambda: env.now)

    def is_releasing() -> bool:
        for _ in range(4):
            asyncio.run(reconciler.reconcile())
        return ("Job", "one-keep") in env.objects

    assert not is_releasing()
    env.objects["FaunaBackup", "one"]["status"] |= {
        "completedAt": iso(env.now),
        "keepMarker": "Stored",
    }
    pod = add_pod(env, env.objects["Job", "one-backup"])
    pod["metadata"] |= {"ownerReferences": [], "deletionTimestamp": iso(env.now - 60)}
    pod["metadata"]["labels"][names.COMPONENT] = writer
    pod["metadata"]["finalizers"] = ["kubelet"]

    assert not is_releasing()
    assert REMEDY in str(env.status("one")["conditions"])
    del env.objects["Pod", "old"]
    assert is_releasing()


def test_stranded_job_is_deleted_although_the_cleanup_of_a_pod_is_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    env = BackupEnvironment()
    job = env.put(WORKLOADS["backup"])
    failed = {"name": "faunadb", "state": {"terminated": {"exitCode": 1}}}
    add_pod(env, job, "failed", containerStatuses=[failed, {"name": "sidecar"}])
    add_pod(env, job)["metadata"]["deletionTimestamp"] = iso(time.time() - 60)
    monkeypatch.setattr(env, "patch", AsyncMock(side_effect=Refused("denied", code="403")))

    with pytest.raises(Refused, match="cannot update Pod failed"):
        asyncio.run(JobReconciler(env, (NAMESPACE, "one-backup")).reconcile())

    assert ["delete Job one-backup"] == env.log
