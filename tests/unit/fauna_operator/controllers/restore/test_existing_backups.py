"""Scenario tests of a new cluster whose store may hold the backups of an earlier one."""

import asyncio

import pytest

from fauna_operator.model import names
from fauna_operator.model.objects import Manifest
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.fake_restore import PVC, Operator, RestoreEnvironment, new_environment

SOURCE = {"clusterID": "ab" * 16, "backupID": "b1", "index": 5, "time": "2026-01-01T00:00:00Z"}


def run(policy: str, namesake: Manifest) -> RestoreEnvironment:
    """Create a cluster, and reconcile it with an operator that restarts after every step."""
    backup = {"storage": {"pvc": {"claimName": "nas"}}}
    env = new_environment(replicas=1, backup=backup, bootstrap={"existingBackups": policy})
    env.namesake = namesake
    for _ in range(40):
        asyncio.run(Operator(env).tick())
    return env


@pytest.mark.parametrize(
    ("policy", "state", "reason"),
    [
        ("Stop", "absent", "AllMembersReady"),
        ("Restore", "absent", "AllMembersReady"),
        ("Ignore", "found", "AllMembersReady"),
        ("Stop", "found", "ExistingBackups"),
        ("Restore", "archiving", "SourceStillArchiving"),
        ("Restore", "failed", "BackupCheckFailed"),
        ("Restore", "", "CheckingBackups"),
    ],
)
def test_cluster_starts_empty_only_if_allowed(policy: str, state: str, reason: str) -> None:
    env = run(policy, {"state": state})
    assert reason == conditions(env)["Ready"][1]
    assert (reason == "AllMembersReady") == any(kind == PVC for kind, _ in env.objects)


def test_selected_point_is_restored() -> None:
    env = run("Restore", {"state": "restorable", "source": SOURCE})
    job = env.objects["Job", f"{NAME}-init-restore"]
    arguments = job["spec"]["template"]["spec"]["containers"][0]["args"]
    assert {"--backup-id=b1", "--target-index=5"} <= set(arguments)
    assert "b1" == env.objects[names.KIND, NAME]["status"]["restored"]["backupID"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
