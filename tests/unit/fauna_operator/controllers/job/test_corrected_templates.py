"""Tests that a Job which cannot start is created again once the spec is corrected."""

import asyncio
from typing import Any

import pytest

from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.model import names
from fauna_operator.model.objects import Object, container_spec
from fauna_operator.render.backups import EXPIRY_INTERVAL_S
from support.k8s import fake_jobs, fake_restore
from support.k8s.fake_archiver import ArchivedCluster
from support.k8s.fake_cluster import NAME, conditions

LONG_AGO = "2020-01-01T00:00:00Z"
CPU_LIMIT = {"resources": {"limits": {"cpu": "1"}}}


def is_rejected(env: Any, job: Object) -> bool:
    """Act as a ResourceQuota on limits.cpu, and return whether it rejects the Job's pod."""
    if "cpu" in container_spec(job["spec"]["template"])["resources"]["limits"]:
        return False
    metadata = job["metadata"]
    metadata["creationTimestamp"] = LONG_AGO
    event = {"reason": "FailedCreate", "note": "must specify limits.cpu", "regarding": metadata}
    env.objects["Event", metadata["uid"]] = {"kind": "Event", "metadata": {}, **event}
    return True


class Backups(fake_jobs.BackupEnvironment):
    def _sync_job(self, name: str, job: Object) -> None:
        if not is_rejected(self, job):
            super()._sync_job(name, job)

    def settle(self, steps: int = 20, **spec: Any) -> None:
        self.objects[names.KIND, fake_jobs.CLUSTER]["spec"] |= spec
        key = fake_jobs.NAMESPACE, "one"
        reconciler = BackupReconciler(self, ClusterLocks(), key, lambda: self.now)
        for _ in range(steps):
            asyncio.run(reconciler.reconcile())
            self.step()


class Restores(fake_restore.RestoreEnvironment):
    spared = ""  # Jobs with this argument are admitted

    def _run_job(self, job: Object) -> None:
        arguments = container_spec(job["spec"]["template"])["args"]
        if self.spared in arguments or not is_rejected(self, job):
            super()._run_job(job)

    def settle(self, **spec: Any) -> None:
        self.objects[names.KIND, NAME]["spec"] |= spec
        asyncio.run(fake_restore.converge(self, fake_restore.Operator(self)))


def backups() -> Backups:
    env = fake_jobs.new_environment()
    env.put(fake_jobs.backup("one", deletionPolicy="Delete"))
    env.__class__ = Backups
    assert isinstance(env, Backups)
    return env


def restores(**spec: Any) -> Restores:
    env = fake_restore.new_environment(replicas=1, **spec)
    env.__class__ = Restores
    assert isinstance(env, Restores)
    env.settle()
    return env


def test_backup_and_its_deletion_start_after_the_correction() -> None:
    env = backups()
    env.settle()
    assert 1 == env.log.count("create Job one-backup")

    env.settle(**CPU_LIMIT)
    assert "Completed" == env.status("one")["phase"]

    env.remove("FaunaBackup", "one")
    env.settle(resources={})
    assert env.store
    env.settle(**CPU_LIMIT)
    assert not env.store


def test_running_backup_is_not_restarted_by_a_new_template() -> None:
    env = backups()
    while not env.store:
        env.settle(1, **CPU_LIMIT)

    env.settle(resources={"limits": {"cpu": "2"}})

    assert ("Completed", 1) == (env.status("one")["phase"], env.log.count("create Job one-backup"))


@pytest.mark.slow
@pytest.mark.parametrize(("spared", "phase"), [("", "Validating"), ("--dry-run", "Restoring")])
def test_restore_continues_after_the_correction(spared: str, phase: str) -> None:
    env = restores()
    env.spared = spared
    env.request_restore(fake_restore.EXTERNAL, "back", safetyBackup=False)
    env.settle()
    assert {"back": phase} == env.restores()

    env.settle(**CPU_LIMIT)

    assert {"back": "Completed"} == env.restores()


@pytest.mark.slow
def test_bootstrap_from_a_backup_continues_after_the_correction() -> None:
    env = restores(bootstrap={"source": fake_restore.EXTERNAL})
    assert "FailedCreate" == conditions(env)["Ready"][1]

    env.settle(**CPU_LIMIT)

    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_inspection_of_a_copied_volume_continues_after_the_correction() -> None:
    env = restores()
    old = env.objects.pop((names.KIND, NAME))
    env.collect_garbage(old["metadata"]["uid"])
    env.put({key: value for key, value in old.items() if key != "status"})
    pvc = env.objects["PersistentVolumeClaim", f"data-{NAME}-1"]
    pvc["metadata"]["annotations"][names.PVC_UID] = "the original"
    env.settle()
    assert [] == env.pods()

    env.settle(**CPU_LIMIT)

    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


def test_job_that_records_keep_starts_after_the_correction() -> None:
    env = backups()
    env.settle(**CPU_LIMIT)
    env.objects["FaunaBackup", "one"]["spec"]["keep"] = True
    env.settle(resources={})
    assert not env.kept

    env.settle(**CPU_LIMIT)

    assert {env.status("one")["backupID"]} == env.kept


def test_expiry_job_follows_a_corrected_image() -> None:
    cluster = ArchivedCluster()
    cluster.env.now += EXPIRY_INTERVAL_S
    cluster.reconcile()
    key = "Job", f"{NAME}-expire-backups"
    assert is_rejected(cluster.env, cluster.env.objects[key])

    cluster.spec["image"] = {"tag": "corrected"}
    cluster.reconcile()
    cluster.reconcile()

    pod = cluster.env.objects[key]["spec"]["template"]
    assert "faunadb:corrected" == container_spec(pod)["image"]
