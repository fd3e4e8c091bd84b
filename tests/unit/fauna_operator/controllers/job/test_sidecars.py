"""Tests that containers which others add to a pod do not hide the operator's container."""

import asyncio
from typing import Any

import pytest

from fauna_operator.controllers.backup.observe import describe_backup_failure
from fauna_operator.controllers.cluster.observe import parse
from fauna_operator.controllers.job.observe import parse_job
from fauna_operator.controllers.job.outcome import cleanup
from fauna_operator.controllers.job.reconciler import JobReconciler
from fauna_operator.model import names
from fauna_operator.model.results.jobs import BackupResult, RestoreResult
from support.k8s.fake_jobs import BackupEnvironment

Object = dict[str, Any]

RUNNING: Object = {"running": {}}
RESULT = '{"backup_id": "b", "index": 7}'
JOB: Object = {
    "kind": "Job",
    "metadata": {
        "name": "one",
        "namespace": "default",
        "uid": "job",
        "resourceVersion": "1",
        "labels": {names.MANAGED_BY: names.OPERATOR},
        "ownerReferences": [{"apiVersion": names.API_VERSION, "uid": "owner"}],
    },
    "spec": {},
}


def exited(code: int, message: str = "") -> Object:
    return {"terminated": {"exitCode": code, "message": message}}


def waiting(reason: str) -> Object:
    return {"waiting": {"reason": reason}}


def pod(own: Object, sidecar: Object, *, native: bool = False, phase: str = "Running") -> Object:
    """Return a pod with the sidecar `envoy`, which the kubelet sorts before `faunadb`."""
    ours, theirs = {"name": "faunadb", "state": own}, {"name": "envoy", "state": sidecar}
    return {
        "kind": "Pod",
        "metadata": {
            "name": "one-x",
            "namespace": "default",
            "uid": "pod",
            "resourceVersion": "1",
            "labels": {names.MEMBER_ID: "1", names.JOB_NAME: "one"},
            "ownerReferences": [{"uid": "job"}],
        },
        "spec": {
            "containers": [
                {"name": "envoy", "args": ["--incarnation=x"]},
                {"name": "faunadb", "args": ["--incarnation=3"]},
            ]
        },
        "status": {
            "phase": phase,
            "initContainerStatuses": [theirs] if native else [],
            "containerStatuses": [ours] if native else [theirs, ours],
        },
    }


def outcomes(job: Object, pods: list[Object]) -> set[tuple[str, int | None]]:
    """Return the state and the result's index, as the backup and restore controllers see them."""
    backup, restore = parse_job(job, pods, describe_backup_failure), parse_job(job, pods)
    return {
        (backup.state, backup.result(BackupResult).index or None),
        (restore.state, restore.result(RestoreResult).index or None),
    }


@pytest.mark.parametrize("native", [False, True])
@pytest.mark.parametrize(
    ("own", "sidecar", "reason", "exit_code"),
    [
        (waiting("ImagePullBackOff"), RUNNING, "ImagePullBackOff", None),
        (waiting("PodInitializing"), waiting("CrashLoopBackOff"), "CrashLoopBackOff", None),
        (exited(78), RUNNING, "", 78),
        (RUNNING, exited(78), "", None),
    ],
)
def test_member_is_judged_by_its_own_container(
    own: Object, sidecar: Object, reason: str, exit_code: int | None, *, native: bool
) -> None:
    member = parse.pod(pod(own, sidecar, native=native))

    assert member is not None
    assert (reason, exit_code, 3) == (member.waiting, member.exit_code, member.incarnation)


@pytest.mark.parametrize("sidecar", [RUNNING, exited(1)])
def test_successful_job_is_suspended_and_keeps_its_result_without_the_pod(sidecar: Object) -> None:
    pods = [pod(exited(0, RESULT), sidecar)]
    assert {("Complete", 7)} == outcomes(JOB, pods)

    (patch,) = cleanup(JOB, pods)
    patched = {**patch, "metadata": {**JOB["metadata"], **patch["metadata"]}}

    assert ("Job", {"suspend": True}) == (patch["kind"], patch["spec"])
    assert {("Complete", 7)} == outcomes(patched, [])
    assert [] == cleanup(patched, pods)


def test_failed_pod_is_ended_once_so_that_the_job_can_retry() -> None:
    env = BackupEnvironment()
    env.objects = {("Job", "one"): JOB, ("Pod", "one-x"): pod(exited(69), RUNNING)}
    env.objects["FaunaBackup", "one"] = {"metadata": {"uid": "owner"}}

    for _ in range(2):
        asyncio.run(JobReconciler(env, ("default", "one")).reconcile())

    assert ["patch Pod one-x"] == env.log
    assert 1 == env.objects["Pod", "one-x"]["spec"]["activeDeadlineSeconds"]


@pytest.mark.parametrize(
    "untouched",
    [
        pod(RUNNING, exited(0, RESULT)),
        pod(exited(0, RESULT), RUNNING, native=True),
        pod(exited(0, RESULT), exited(0), phase="Succeeded"),
        pod(exited(69), exited(143), phase="Failed"),
    ],
)
def test_pod_that_kubernetes_ends_is_left_alone(untouched: Object) -> None:
    assert [] == cleanup(JOB, [untouched])


def test_exit_of_a_sidecar_or_of_another_jobs_pod_does_not_complete_the_job() -> None:
    former = pod(exited(0, RESULT), RUNNING)
    former["metadata"]["ownerReferences"] = [{"uid": "former-job"}]
    pods = [former, pod(RUNNING, exited(0, RESULT))]

    assert {("Running", None)} == outcomes(JOB, pods)
    assert [] == cleanup(JOB, pods)
