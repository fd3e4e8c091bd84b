"""Tests of the archive controller: the backup certificate, backup status and log archiving."""

import asyncio
from base64 import b64decode
from typing import Any

import pytest
from cryptography import x509

from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.manager.finalizers import remove_finalizers_in_terminating_namespaces
from fauna_operator.model.api.units import iso
from fauna_operator.model.backups import FINALIZER
from fauna_operator.model.certificates import RENEW_BEFORE_S
from fauna_operator.model.objects import Manifest
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.node_cache import NodeCache
from support.k8s.fake_archiver import no_report, with_ca
from support.k8s.fake_jobs import (
    CLUSTER,
    CLUSTER_ID,
    NAMESPACE,
    BackupEnvironment,
    backup,
    has_finalizer,
    new_environment,
)
from support.k8s.zoned_cluster import zoned_node

DAY = 86_400.0


def reconcile(env: BackupEnvironment, nodes: NodeCache | None = None) -> None:
    asyncio.run(
        ArchiveReconciler(
            env, (NAMESPACE, CLUSTER), lambda: env.now, read_report=no_report, nodes=nodes
        ).reconcile()
    )


def backup_certificate(env: BackupEnvironment) -> x509.Certificate:
    data = env.objects["Secret", f"{CLUSTER}-backup-tls"]["data"]
    return x509.load_pem_x509_certificate(b64decode(data["tls.crt"]))


def add_backup(env: BackupEnvironment, name: str, **status: Any) -> None:
    env.put({**backup(name), "status": {"startedAt": iso(env.now), **status}})


def scheduled(env: BackupEnvironment, pool: str, nodes: NodeCache | None = None) -> Manifest:
    """Select a pool and tolerate its taint, and return the resulting pod spec of the archiver."""
    rules = {"nodeSelector": {"pool": pool}, "tolerations": [{"key": pool, "operator": "Exists"}]}
    env.objects["FaunaCluster", CLUSTER]["spec"]["scheduling"] = rules
    for _ in range(3):
        reconcile(env, nodes)
    return dict(env.objects["Deployment", f"{CLUSTER}-archive"]["spec"]["template"]["spec"])


def archiving_in_old_pool() -> BackupEnvironment:
    env = with_ca(new_environment())
    env.objects["FaunaCluster", CLUSTER]["spec"]["backup"]["archive"] = {"enabled": True}
    env.put(zoned_node("n0", "a", "old"))
    scheduled(env, "old")
    return env


def test_archiver_keeps_its_node_selector_until_a_node_matches_the_new_one() -> None:
    env = archiving_in_old_pool()

    assert {"pool": "old"} == scheduled(env, "new")["nodeSelector"]
    assert 1 == sum("Deployment" in line for line in env.log)
    env.put(zoned_node("n1", "a", "new"))
    assert {"pool": "new"} == scheduled(env, "new")["nodeSelector"]


@pytest.mark.parametrize(
    "fields",
    [
        {"spec": {"unschedulable": True}},
        {"spec": {"taints": [{"key": "other", "effect": "NoSchedule"}]}},
        {"status": {"conditions": [{"type": "Ready", "status": "False"}]}},
        {"status": zoned_node("n1", "a", cpu="10m")["status"]},
    ],
    ids=["cordoned", "tainted", "not ready", "too small"],
)
def test_archiver_stays_while_no_matching_node_can_run_it(fields: Manifest) -> None:
    env = archiving_in_old_pool()
    before = scheduled(env, "old")
    env.put(zoned_node("n1", "a", "new") | fields)

    assert before == scheduled(env, "new")


def test_archiver_follows_the_spec_once_its_own_pool_is_gone() -> None:
    env = archiving_in_old_pool()
    env.remove("Node", "n0")

    assert {"pool": "new"} == scheduled(env, "new")["nodeSelector"]


def test_archiver_waits_by_the_shared_list_of_nodes_and_moves_by_a_fresh_one() -> None:
    env = archiving_in_old_pool()
    env.put(zoned_node("n1", "a", "new"))
    nodes = NodeCache(env)
    asyncio.run(nodes.refresh())
    env.remove("Node", "n1")

    assert {"pool": "old"} == scheduled(env, "new", nodes)["nodeSelector"]
    listed = nodes.latest
    scheduled(env, "new", nodes)
    assert listed is nodes.latest


def test_backup_certificate_contains_cluster_and_role() -> None:
    """Members use the role to restrict the holder to read-only access."""
    env = with_ca(new_environment())

    reconcile(env)

    names = (
        backup_certificate(env)
        .extensions.get_extension_for_class(x509.SubjectAlternativeName)
        .value
    )
    assert [f"fauna://cluster/{CLUSTER_ID}", "fauna://role/backup"] == names.get_values_for_type(
        x509.UniformResourceIdentifier
    )
    assert [] == names.get_values_for_type(x509.DNSName)


def test_backup_certificate_is_reissued_only_near_expiry_or_for_new_ca() -> None:
    env = with_ca(new_environment())
    for _ in range(2):
        reconcile(env)
    first = backup_certificate(env).serial_number
    assert 1 == sum("backup-tls" in line for line in env.log)

    env.now = backup_certificate(env).not_valid_after_utc.timestamp() - RENEW_BEFORE_S + 60
    reconcile(env)
    second = backup_certificate(env).serial_number
    env.remove("Secret", f"{CLUSTER}-ca")
    with_ca(env)
    reconcile(env)

    assert 3 == len({first, second, backup_certificate(env).serial_number})


@pytest.mark.parametrize("situation", ["no backups", "no CA", "paused", "deleted"])
def test_backup_certificate_is_not_issued_when_unneeded_or_impossible(situation: str) -> None:
    env = with_ca(new_environment())
    resource = env.objects["FaunaCluster", CLUSTER]
    match situation:
        case "no backups":
            resource["spec"].pop("backup")
        case "no CA":
            env.remove("Secret", f"{CLUSTER}-ca")
        case "paused":
            resource["spec"]["paused"] = True
        case _:
            resource["metadata"]["deletionTimestamp"] = iso(env.now)

    reconcile(env)

    assert ("Secret", f"{CLUSTER}-backup-tls") not in env.objects


def test_status_reports_last_success_failure_and_verification() -> None:
    """Other status fields are left unchanged."""
    env = with_ca(new_environment())
    status = env.objects["FaunaCluster", CLUSTER]["status"]
    times = [iso(env.now + number * 60) for number in range(4)]
    add_backup(env, "one", completedAt=times[0], verifiedAt=times[0])
    add_backup(env, "two", completedAt=times[1])
    add_backup(env, "three", completedAt=times[2], error="full")
    add_backup(env, "four")

    for _ in range(2):
        reconcile(env)

    after = env.objects["FaunaCluster", CLUSTER]["status"]
    assert {
        "lastSuccessfulName": "two",
        "lastSuccessfulTime": times[1],
        "lastFailedName": "three",
        "lastFailedTime": times[2],
        "lastVerifiedTime": times[0],
    } == after["backup"]
    conditions = {entry["type"]: entry for entry in after["conditions"]}
    assert ("False", "LastBackupFailed") == tuple(
        conditions["BackupHealthy"][key] for key in ("status", "reason")
    )
    assert status["conditions"][0] == conditions["Available"]
    assert status["members"] == after["members"]
    assert 1 == env.log.count(f"status {CLUSTER}")


def test_backup_of_an_earlier_cluster_with_the_same_name_is_not_in_the_status() -> None:
    env = with_ca(new_environment())
    add_backup(env, "old", clusterID="0" * 32, completedAt=iso(env.now), verifiedAt=iso(env.now))

    reconcile(env)

    assert {} == env.objects["FaunaCluster", CLUSTER]["status"].get("backup", {})


def test_last_success_stays_in_status_after_backup_is_deleted() -> None:
    env = with_ca(new_environment())
    add_backup(env, "one", completedAt=iso(env.now), verifiedAt=iso(env.now))
    reconcile(env)
    env.remove("FaunaBackup", "one")

    reconcile(env)

    status = env.objects["FaunaCluster", CLUSTER]["status"]
    assert "one" == status["backup"]["lastSuccessfulName"]


@pytest.mark.parametrize("terminating", [False, True])
def test_shutdown_removes_finalizers_only_in_terminating_namespace(terminating: bool) -> None:
    """Other controllers' finalizers are kept."""
    env = new_environment()
    env.put({**backup(), "metadata": {"name": "one", "finalizers": [FINALIZER, "other"]}})
    if terminating:
        env.end_namespace()

    asyncio.run(remove_finalizers_in_terminating_namespaces(env, DEFAULT_POLICY, ("",)))

    assert terminating is not has_finalizer(env)
    assert ("FaunaBackup", "one") in env.objects


def test_archiver_deployment_follows_spec() -> None:
    """It is updated when the members change, and only checks the store without archiving."""
    env = with_ca(new_environment())
    resource = env.objects["FaunaCluster", CLUSTER]
    resource["spec"]["backup"]["archive"] = {"enabled": True}

    for _ in range(3):
        reconcile(env)

    deployment = env.objects["Deployment", f"{CLUSTER}-archive"]
    assert 1 == sum("Deployment" in line for line in env.log)
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    assert ["backup", "archive"] == container["args"][:2]
    assert "member-id" not in str(deployment["spec"]["template"]["metadata"]["labels"])
    assert "False" == condition(env, "Recoverable")

    deployment["status"] = {"readyReplicas": 1}
    reconcile(env)
    assert "False" == condition(env, "Recoverable")  # readiness says nothing about the store

    env.objects["FaunaCluster", CLUSTER]["status"]["members"].pop()
    reconcile(env)
    assert 1 == sum("patch Deployment" in line for line in env.log)

    env.objects["FaunaCluster", CLUSTER]["spec"]["backup"]["archive"] = {"enabled": False}
    for _ in range(2):
        reconcile(env)
    assert "--check-only" not in container["args"]
    assert "--check-only" in deployment["spec"]["template"]["spec"]["containers"][0]["args"]
    assert "logArchiving" not in env.objects["FaunaCluster", CLUSTER]["status"]["backup"]

    del env.objects["FaunaCluster", CLUSTER]["spec"]["backup"]
    reconcile(env)
    assert ("Deployment", f"{CLUSTER}-archive") not in env.objects


def test_archiver_stops_after_the_members_in_hibernation_and_starts_again() -> None:
    env = with_ca(new_environment())
    key, resource = ("Deployment", f"{CLUSTER}-archive"), env.objects["FaunaCluster", CLUSTER]
    resource["spec"]["backup"]["archive"] = {"enabled": True}

    def has_archiver(*, hibernated: bool, stopped: bool) -> bool:
        cluster = env.objects["FaunaCluster", CLUSTER]
        cluster["spec"]["hibernated"] = hibernated
        reason = "Hibernated" if stopped else "Hibernating"
        cluster["status"]["conditions"] = [
            {"type": "Available", "status": "False", "reason": reason}
        ]
        for _ in range(2):
            reconcile(env)
        return key in env.objects

    assert has_archiver(hibernated=False, stopped=False)
    assert has_archiver(hibernated=True, stopped=False)
    assert not has_archiver(hibernated=True, stopped=True)
    assert "Unknown" == condition(env, "Recoverable")
    assert has_archiver(hibernated=False, stopped=False)


def condition(env: BackupEnvironment, kind: str) -> str:
    entries = env.objects["FaunaCluster", CLUSTER]["status"]["conditions"]
    return next((entry["status"] for entry in entries if entry["type"] == kind), "")


def test_copy_with_a_restored_status_runs_no_archiver_on_the_original_archive() -> None:
    """A restore tool has re-created the FaunaCluster with its status, and the Deployment."""
    env, key = with_ca(new_environment()), ("Deployment", f"{CLUSTER}-archive")
    original = env.objects["FaunaCluster", CLUSTER]
    original["spec"]["backup"]["archive"] = {"enabled": True}
    original["status"]["internal"] = {"observedUID": original["metadata"]["uid"]}
    for _ in range(2):
        reconcile(env)
    del env.objects[key]["metadata"]["ownerReferences"]
    uid = env.put(env.objects["FaunaCluster", CLUSTER])["metadata"]["uid"]

    for _ in range(3):
        reconcile(env)
        assert key not in env.objects

    env.objects["FaunaCluster", CLUSTER]["status"] |= {
        "internal": {"observedUID": uid},
        "backupSubpath": "copy-1",
    }
    for _ in range(2):
        reconcile(env)
    (container,) = env.objects[key]["spec"]["template"]["spec"]["containers"]
    assert any(each.startswith("--store=s3://backups/copy-1") for each in container["args"])
