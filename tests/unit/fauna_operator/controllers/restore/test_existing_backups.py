"""Scenario tests of a new cluster whose store may hold the backups of an earlier one."""

import asyncio
from typing import Any

import pytest

from fauna_operator.model import names
from fauna_operator.model.api.units import epoch, iso
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Manifest
from support.k8s.fake_cluster import NAME, conditions, resource
from support.k8s.fake_restore import PVC, Operator, RestoreEnvironment, new_environment
from support.k8s.stores import store_ref

SOURCE = {"clusterID": "ab" * 16, "backupID": "b1", "index": 5, "time": "2026-01-01T00:00:00Z"}


def settle(env: RestoreEnvironment) -> str:
    """Reconcile with an operator that restarts after every step, and return the Ready reason."""
    for _ in range(40):
        asyncio.run(Operator(env).tick())
    return conditions(env)["Ready"][1]


def run(policy: str, namesake: Manifest | None, *, job_fails: bool = False) -> RestoreEnvironment:
    """Create a cluster and reconcile it."""
    backup = {"storeRef": store_ref({"pvc": {"claimName": "nas"}})}
    env = new_environment(replicas=1, backup=backup, bootstrap={"existingBackups": policy})
    env.namesake, env.job_fails = namesake, job_fails
    settle(env)
    return env


@pytest.mark.sampled(1)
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


@pytest.mark.slow
def test_selected_point_is_restored() -> None:
    env = run("Restore", {"state": "restorable", "source": SOURCE})
    job = env.objects["Job", f"{NAME}-init-restore"]
    arguments = job["spec"]["template"]["spec"]["containers"][0]["args"]
    assert {"--backup-id=b1", "--target-index=5"} <= set(arguments)
    assert "b1" == env.objects[names.KIND, NAME]["status"]["restored"]["backupID"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_store_that_the_predecessor_had_left_is_not_restored_without_consent() -> None:
    """The predecessor's ConfigMap has its latest role, but not its latest data."""
    env = run("Restore", {"state": "absent"})
    spec = env.objects[names.KIND, NAME]["spec"]
    env.destroy_volume(1)
    for key in [key for key in env.objects if key[0] in (names.KIND, PVC, "Pod", "Job")]:
        del env.objects[key]

    env.namesake = {"state": "restorable", "source": SOURCE, "has_moved": True}
    env.put(resource(**spec))

    assert "RoleNotConfirmed" == settle(env)
    assert not any(kind == PVC for kind, _ in env.objects)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("evidence", "reason"),
    [({}, "DataLossNotConfirmed"), ({"has_moved": True}, "RoleNotConfirmed")],
)
def test_writes_that_the_store_shows_are_left_out_only_with_consent(
    evidence: Manifest, reason: str
) -> None:
    """`spec.confirm` holds one code, so that code must also cover a doubt about the role."""
    found = {"state": "restorable", "source": SOURCE, "loss": "a gap", **evidence}
    env = run("Restore", found)
    assert reason == conditions(env)["Ready"][1]
    assert not any(kind == PVC for kind, _ in env.objects)
    cluster = env.objects[names.KIND, NAME]
    consent = cluster["status"]["consent"]
    assert {"after": SOURCE["time"]} == consent["loss"]
    assert "a gap" in consent["message"]

    cluster["spec"]["confirm"] = consent["code"]
    cluster["metadata"]["generation"] += 1
    env.namesake = found | {"source": SOURCE | {"time": "2025-01-01T00:00:00Z"}}
    assert reason == settle(env), "the code does not cover a greater loss"

    cluster = env.objects[names.KIND, NAME]
    cluster["spec"]["confirm"] = cluster["status"]["consent"]["code"]
    cluster["metadata"]["generation"] += 1
    settle(env)
    assert "b1" == env.objects[names.KIND, NAME]["status"]["restored"]["backupID"]


def expire(env: RestoreEnvironment, job: str) -> int:
    """Delete a finished Job as Kubernetes does, and return the seconds that Kubernetes waits."""
    return int(env.objects.pop(("Job", f"{NAME}-{job}"))["spec"]["ttlSecondsAfterFinished"])


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["Stop", "Restore"])
def test_check_is_repeated_with_a_backoff_until_the_store_can_be_read(policy: str) -> None:
    env, delays = run(policy, None), []
    for outage_s in (1_000, 100_000, 0):
        assert "BackupCheckFailed" == conditions(env)["Ready"][1]
        assert not any(kind == PVC for kind, _ in env.objects)
        delays.append(expire(env, "find-backups"))
        ready: Any = find_condition(env.objects[names.KIND, NAME]["status"], "Ready")
        ready["lastTransitionTime"] = iso(epoch(ready["lastTransitionTime"]) - outage_s)
        env.namesake = None if outage_s else {"state": "absent"}
        settle(env)

    assert 10 <= delays[0] < delays[1] < delays[2] == 600
    assert "AllMembersReady" == conditions(env)["Ready"][1]


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["Restore", "Ignore"])
def test_stopped_cluster_follows_a_changed_policy(policy: str) -> None:
    env = run("Stop", {"state": "found"})
    cluster = env.objects[names.KIND, NAME]
    cluster["spec"]["bootstrap"]["existingBackups"] = policy
    cluster["metadata"]["generation"] += 1
    env.namesake = {"state": "restorable", "source": SOURCE}

    assert "AllMembersReady" == settle(env)
    assert (policy == "Restore") == ("restored" in env.objects[names.KIND, NAME]["status"])


@pytest.mark.slow
def test_failed_restore_gives_advice_and_is_repeated() -> None:
    env = run("Restore", {"state": "restorable", "source": SOURCE}, job_fails=True)
    ready = find_condition(env.objects[names.KIND, NAME]["status"], "Ready")
    assert "RestoreFailed" == ready["reason"]
    assert "delete the FaunaCluster" in ready["message"]

    env.job_fails = False
    assert 120 == expire(env, "init-restore")
    assert "AllMembersReady" == settle(env)
