"""Tests that a failed Job is repeated if that can help, and only then."""

import asyncio
import json
import time
from typing import Any

import pytest

from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cluster.plan.restore.recovery import BOOTSTRAP_RETRY_S
from fauna_operator.model import names
from fauna_operator.model.api.units import iso
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Object, container_spec
from fauna_operator.render.scratch import node_disk
from fauna_operator.render.workloads import PERMANENT_CODE_ENV, PERMANENT_EXIT_CODE
from support.job_results import example
from support.k8s import fake_jobs, fake_restore
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.rendered_pods import workloads

PERMANENT, TRANSIENT = "PodFailurePolicy", "BackoffLimitExceeded"
REJECTION = PERMANENT_EXIT_CODE, json.dumps({"reason": "no_backup", "detail": "it is gone"})
INIT_JOB = f"create ('Job', '{NAME}-init-restore')"


@pytest.mark.parametrize("name", ["backup", "delete", "restore", "validate"])
def test_job_asks_for_the_exit_code_that_ends_it(name: str) -> None:
    spec = workloads()[name]["spec"]

    assert PERMANENT_CODE_ENV in container_spec(spec["template"])["env"]
    assert PERMANENT_EXIT_CODE in spec["podFailurePolicy"]["rules"][0]["onExitCodes"]["values"]


def settle_backup(env: fake_jobs.BackupEnvironment) -> None:
    key = fake_jobs.NAMESPACE, "one"
    reconciler = BackupReconciler(env, ClusterLocks(), key, lambda: env.now)
    for _ in range(25):
        asyncio.run(reconciler.reconcile())
        env.step()


def completed_backup() -> fake_jobs.BackupEnvironment:
    """Return a completed backup, whose later Jobs all fail permanently."""
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup("one", deletionPolicy="Delete"))
    settle_backup(env)
    env.forced_exits = [REJECTION] * 20
    return env


def test_backup_fails_at_its_first_permanent_failure() -> None:
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup("one"))
    env.forced_exits = [REJECTION]

    settle_backup(env)

    status = env.status("one")
    assert ("Failed", 1) == (status["phase"], status["attempts"])
    assert "no_backup: it is gone" == status["error"]


def test_deletion_that_fails_permanently_retains_the_data_at_once() -> None:
    env = completed_backup()

    env.remove("FaunaBackup", "one")
    settle_backup(env)

    assert ("FaunaBackup", "one") not in env.objects
    assert 1 == env.log.count("create Job one-delete")
    assert env.store


@pytest.mark.slow
def test_keep_that_fails_permanently_is_reported_until_the_spec_changes() -> None:
    env = completed_backup()
    spec = env.objects["FaunaBackup", "one"]["spec"]

    spec["keep"] = True
    settle_backup(env)

    assert 1 == env.log.count("create Job one-keep")
    assert "no_backup: it is gone" in find_condition(env.status("one"), "Ready")["message"]
    env.forced_exits.clear()
    spec["keep"] = False
    settle_backup(env)
    assert "keepMarker" not in env.status("one")


class Restores(fake_restore.RestoreEnvironment):
    failure = ""  # the reason with which every Job fails, except for a dry run

    def _run_job(self, job: Object) -> None:
        if not self.failure or "--dry-run" in container_spec(job["spec"]["template"])["args"]:
            super()._run_job(job)
            return
        failed = {"type": "Failed", "status": "True", "reason": self.failure}
        job["status"] = {"conditions": [{**failed, "lastTransitionTime": iso(time.time())}]}

    def settle(self, **spec: Any) -> str:
        """Change the cluster's spec, and return the reason of Ready at which it ends up."""
        self.objects[names.KIND, NAME]["spec"] |= spec
        asyncio.run(fake_restore.converge(self, fake_restore.Operator(self)))
        return conditions(self)["Ready"][1]


def restores(**spec: Any) -> Restores:
    return Restores(**vars(fake_restore.new_environment(replicas=1, **spec)))


def failed_bootstrap(failure: str, annotations: Object | None = None) -> Restores:
    """Return a new cluster whose restore has failed, and whose next Job will succeed."""
    env = restores(bootstrap={"source": fake_restore.EXTERNAL})
    env.objects[names.KIND, NAME]["metadata"]["annotations"] = annotations or {}
    env.failure = failure
    assert "RestoreFailed" == env.settle()
    env.failure = ""
    return env


@pytest.mark.slow
@pytest.mark.parametrize(
    "correction",
    [
        {"bootstrap": {"source": fake_restore.EXTERNAL, "acceptDataLoss": True}},
        {"bootstrap": {"source": {**fake_restore.EXTERNAL, "targetTime": "2026-01-01T00:00:00Z"}}},
        {"resources": {"limits": {"memory": "4Gi"}}},
    ],
)
def test_corrected_spec_repeats_the_restore_of_a_new_cluster(correction: Object) -> None:
    assert "AllMembersReady" == failed_bootstrap(PERMANENT).settle(**correction)


@pytest.mark.slow
def test_volume_of_a_failed_bootstrap_can_be_expanded() -> None:
    env = failed_bootstrap(TRANSIENT)

    env.settle(storage={"size": "9Gi"})

    pvc = env.objects["PersistentVolumeClaim", f"data-{NAME}-1"]
    assert "9Gi" == pvc["spec"]["resources"]["requests"]["storage"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("failure", "annotations", "reason", "jobs"),
    [
        (TRANSIENT, {}, "AllMembersReady", 2),
        (PERMANENT, {}, "RestoreFailed", 1),
        (TRANSIENT, {names.RESTORE: "copy/0123"}, "RestoreFailed", 1),
    ],
)
def test_only_a_transient_failure_of_a_declared_source_is_retried(
    failure: str, annotations: Object, reason: str, jobs: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    env = failed_bootstrap(failure, annotations)
    assert "RestoreFailed" == env.settle()

    later = time.time() + BOOTSTRAP_RETRY_S + 1
    monkeypatch.setattr(time, "time", lambda: later)

    assert (reason, jobs) == (env.settle(), env.log.count(INIT_JOB))


def test_corrected_spec_never_repeats_a_restore_in_place() -> None:
    """The spec changes before the operator has seen the failure."""
    env = restores()
    env.settle()
    env.failure = PERMANENT
    env.request_restore(fake_restore.EXTERNAL, "back", safetyBackup=False)
    operator = fake_restore.Operator(env)
    while "status" not in env.objects.get(("Job", "back-restore"), {}):
        asyncio.run(operator.tick())
    env.failure = ""

    env.settle(resources={"limits": {"memory": "4Gi"}})

    assert {"back": "Failed"} == env.restores()
    assert 1 == env.log.count("create ('Job', 'back-restore')")


@pytest.mark.parametrize(("refusals", "phase"), [(1, "Completed"), (20, "Failed")])
def test_backup_job_that_asks_for_space_is_replaced_once(refusals: int, phase: str) -> None:
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup("one"))
    failure = example("failure for lack of space", needed_bytes=10 * 2**30)
    env.forced_exits = [(PERMANENT_EXIT_CODE, json.dumps(failure))] * refusals

    settle_backup(env)

    assert phase == env.status("one")["phase"]
    assert 2 == env.log.count("create Job one-backup")
    assert "10432Mi" == node_disk(env.objects["Job", "one-backup"]["spec"]["template"], "requests")


def test_running_backup_job_is_not_replaced_when_the_data_grows() -> None:
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup("one"))
    status = env.objects["FaunaCluster", fake_jobs.CLUSTER]["status"]
    key = fake_jobs.NAMESPACE, "one"
    reconciler = BackupReconciler(env, ClusterLocks(), key, lambda: env.now)

    for size_gib in range(25):
        status["internal"] = {"stateBytes": size_gib * 2**30}
        asyncio.run(reconciler.reconcile())
        env.step()

    assert "Completed" == env.status("one")["phase"]
    assert 1 == env.log.count("create Job one-backup")
