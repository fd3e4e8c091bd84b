"""Tests of the diagnosis of pods and Jobs that do not run, and of where it is reported."""

import asyncio
import time
from typing import Any

import pytest

from fauna_operator.clients.diagnosis import diagnose_deployment, diagnose_job, diagnose_pod
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model.api.units import iso
from fauna_operator.model.conditions import find_condition
from fauna_plugin import output
from support.k8s import fake_jobs
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)

Object = dict[str, Any]

QUOTA = "failed quota: q: must specify limits.cpu"
UNSCHEDULABLE = {"conditions": [{"type": "PodScheduled", "status": "False", "message": "no node"}]}


def metadata(name: str, age_s: float = 10) -> Object:
    created = iso(time.time() - age_s)
    return {"name": name, "namespace": NAMESPACE, "uid": name, "creationTimestamp": created}


def pod(status: Object, *, age_s: float = 10, node: str = "n1") -> Object:
    spec = {
        "nodeName": node,
        "containers": [{"name": "envoy", "image": "envoy:1"}, {"name": "faunadb", "image": "db:1"}],
        "volumes": [{"name": "tmp"}, {"persistentVolumeClaim": {"claimName": "data"}}],
    }
    return {
        "metadata": metadata("p", age_s),
        "spec": spec,
        "status": {"phase": "Pending", **status},
    }


def waiting(reason: str, name: str = "faunadb", **more: Any) -> Object:
    return {"name": name, "state": {"waiting": {"reason": reason, "message": "why"}}, **more}


def containers(*statuses: Object) -> Object:
    return {"containerStatuses": list(statuses)}


def event(uid: str, reason: str, note: str, *, age_s: float = 1, kind: str = "Warning") -> Object:
    about = {"regarding": {"uid": uid}, "reason": reason, "note": note, "type": kind}
    seen = iso(time.time() - age_s)
    return {"kind": "Event", "metadata": {"name": reason}, "deprecatedLastTimestamp": seen, **about}


def environment(*objects: Object) -> ClusterEnvironment:
    return ClusterEnvironment({(each["kind"], each["metadata"]["name"]): each for each in objects})


KILLED = {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}
CREATING = containers(waiting("ContainerCreating"))
PENDING_PVC = {
    "kind": "PersistentVolumeClaim",
    "metadata": metadata("data"),
    "status": {"phase": "Pending"},
}


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (UNSCHEDULABLE, "p: Unschedulable (no node)"),
        (CREATING, "None"),
        (containers(waiting("ErrImagePull")), "p: ImagePullBackOff db:1 (why)"),
        (
            containers(waiting("ImagePullBackOff", "envoy"), waiting("InvalidImageName")),
            "p: InvalidImageName db:1 (why)",
        ),
        (
            containers(waiting("CreateContainerConfigError")),
            "p: CreateContainerConfigError in container faunadb (why)",
        ),
        (
            containers({"name": "faunadb", "state": KILLED, "restartCount": 2}),
            "p: CrashLoopBackOff in container faunadb (exit code 137, OOMKilled)",
        ),
        (
            {
                **containers(waiting("PodInitializing")),
                "initContainerStatuses": [waiting("CrashLoopBackOff", "init", lastState=KILLED)],
            },
            "p: CrashLoopBackOff in container init (exit code 137, OOMKilled)",
        ),
        ({"phase": "Failed", "reason": "Evicted", "message": "why"}, "p: Evicted (why)"),
    ],
)
def test_problem_is_taken_from_the_pod_status(status: Object, expected: str) -> None:
    assert expected == str(asyncio.run(diagnose_pod(environment(), pod(status))))


def test_pending_pod_is_explained_by_its_latest_event_or_else_by_its_age() -> None:
    failed = event("p", "FailedMount", "secret not found", age_s=5)
    pulling = event("p", "Pulling", "pulling", kind="Normal")

    def diagnose(age_s: float, *events: Object) -> str:
        return str(asyncio.run(diagnose_pod(environment(*events), pod(CREATING, age_s=age_s))))

    assert "None" == diagnose(0, failed)
    assert "p: FailedMount (secret not found)" == diagnose(10, failed)
    assert "None" == diagnose(10, failed, pulling)
    assert "p: Pending (ContainerCreating on node n1)" == diagnose(60, failed, pulling)


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        ("ProvisioningFailed", "p: ProvisioningFailed of PVC data (why)"),
        ("WaitForPodScheduled", "p: Unschedulable (no node)"),
    ],
)
def test_unbound_pvc_is_explained_by_its_provisioner(reason: str, expected: str) -> None:
    env = environment(PENDING_PVC, event("data", reason, "why"))
    assert expected == str(asyncio.run(diagnose_pod(env, pod(UNSCHEDULABLE, node=""))))


def test_pvc_that_a_quota_refuses_is_explained_by_the_event_of_its_pod() -> None:
    env = environment(event("p", "FailedBinding", "exceeded quota"))

    problem = asyncio.run(diagnose_pod(env, pod(UNSCHEDULABLE, node="")))

    assert "p: FailedBinding of PVC data (exceeded quota)" == str(problem)


def test_failed_create_is_reported_only_until_the_job_has_a_newer_pod() -> None:
    env, job = environment(event("j", "FailedCreate", QUOTA, age_s=8)), {"metadata": metadata("j")}

    def diagnose(*pods: Object) -> str:
        return str(asyncio.run(diagnose_job(env, job, pods)))

    assert (
        f"j: FailedCreate ({QUOTA})" == diagnose() == diagnose(pod({"phase": "Failed"}, age_s=30))
    )
    assert (
        "None" == diagnose(pod({"phase": "Running"})) == diagnose(pod({"phase": "Failed"}, age_s=1))
    )


def test_deployment_is_explained_by_its_condition_or_its_pod() -> None:
    broken = {"kind": "Pod", **pod(containers(waiting("ErrImagePull")))}
    broken["metadata"]["labels"] = labels = {"a": "1", "b": "2"}
    deployment: Object = {"metadata": metadata("d"), "spec": {"selector": {"matchLabels": labels}}}
    env = environment(broken)
    assert "p: ImagePullBackOff db:1 (why)" == str(
        asyncio.run(diagnose_deployment(env, deployment))
    )

    failure = {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "q"}
    deployment["status"] = {"conditions": [failure]}
    assert "d: FailedCreate (q)" == str(asyncio.run(diagnose_deployment(env, deployment)))


def test_member_that_cannot_pull_its_image_stalls_the_cluster_until_it_is_corrected() -> None:
    env = new_environment(replicas=1, image={"tag": "broken"})
    reconciler, resource = (
        ClusterReconciler(env, env, (NAMESPACE, NAME)),
        env.objects["FaunaCluster", NAME],
    )

    asyncio.run(converge(env, reconciler))

    assert ("True", "ImagePullBackOff") == conditions(env)["Stalled"]
    message = find_condition(resource["status"], "Ready", "False")["message"]
    assert message.startswith("orders-1: ImagePullBackOff faunadb:broken")
    cause, command = message.split(". To find the cause, run: ")
    assert ("MemberCannotStart", cause) in env.events
    assert command.startswith("kubectl ")
    assert "ImagePullBackOff" == resource["status"]["members"][0]["state"]

    resource["spec"]["image"]["tag"] = "next"
    asyncio.run(converge(env, reconciler))

    assert {"Ready"} == conditions(env).keys() & {"Ready", "Reconciling", "Stalled"}


def test_backup_reports_a_job_that_cannot_create_its_pod() -> None:
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup())
    reconciler = BackupReconciler(env, ClusterLocks(), (NAMESPACE, "one"), lambda: env.now)
    for _ in range(3):
        asyncio.run(reconciler.reconcile())
    job = env.objects["Job", "one-backup"]["metadata"]
    job["creationTimestamp"] = iso(time.time() - 10)
    env.put(event(job["uid"], "FailedCreate", QUOTA))

    asyncio.run(reconciler.reconcile())

    assert "FailedCreate" == find_condition(env.status("one"), "Stalled", "True")["reason"]
    progress = output.progress(env.objects["FaunaBackup", "one"])
    assert f"Running, one-backup: FailedCreate ({QUOTA})" == progress
