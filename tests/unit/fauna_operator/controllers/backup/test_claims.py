"""Inherited and forged backup records, and every decision that could rely on one."""

import asyncio
import copy
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.restore import plan as restore_plan
from fauna_operator.controllers.restore.observe import observe as observe_restore
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.model import RestoreRequest, names
from fauna_operator.model.api.backup import Record
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Manifest
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.metrics import Metrics
from support.k8s.fake_archiver import no_report
from support.k8s.fake_jobs import (
    CLUSTER,
    CLUSTER_ID,
    LABELS,
    NAMESPACE,
    STORAGE,
    BackupEnvironment,
    backup,
    new_environment,
)
from support.k8s.stores import store_ref

DAY_MINUTES = 24 * 60
FUTURE = "2999-01-01T00:00:00Z"
ELSEWHERE = {"s3": {"bucket": "backups", "endpoint": "http://elsewhere:9000"}}


def run(env: BackupEnvironment, rounds: int = 12) -> None:
    async def main() -> None:
        locks = ClusterLocks()
        for _ in range(rounds):
            for name in backups(env):
                await BackupReconciler(env, locks, (NAMESPACE, name), lambda: env.now).reconcile()
            env.step()

    asyncio.run(main())


def backups(env: BackupEnvironment) -> list[str]:
    return sorted(name for kind, name in env.objects if kind == "FaunaBackup")


def take(env: BackupEnvironment, name: str, labels: Manifest | None = None, **spec: Any) -> None:
    manifest = backup(name, **spec)
    env.put({**manifest, "metadata": {"name": name, "labels": labels or {}}})
    run(env)
    assert "Completed" == env.status(name)["phase"]


def lose(env: BackupEnvironment, name: str) -> Manifest:
    """Remove a FaunaBackup but not its data, and return the record in its annotation."""
    text = env.objects.pop(("FaunaBackup", name))["metadata"]["annotations"][names.RECORD]
    env.step()
    record: Manifest = msgspec.json.decode(text)["record"]
    return record


def claim(
    env: BackupEnvironment, name: str, record: Manifest, labels: Manifest | None = None
) -> None:
    annotations = {names.RECORD: msgspec.json.encode({"name": name, "record": record}).decode()}
    metadata = {"name": name, "annotations": annotations, "labels": labels or {}}
    env.put({**backup(name, deletionPolicy="Delete"), "metadata": metadata})


@pytest.fixture(scope="module")
def lost() -> tuple[BackupEnvironment, Manifest]:
    """An environment with the data of the FaunaBackup `one`, and its record. Tests must copy it."""
    env = new_environment()
    take(env, "one")
    return env, lose(env, "one")


@pytest.mark.sampled(8)
@pytest.mark.parametrize("field", msgspec.structs.fields(Record), ids=lambda each: each.name)
def test_no_field_of_the_annotation_reaches_a_completed_status_or_a_job(
    lost: tuple[BackupEnvironment, Manifest], field: msgspec.structs.FieldInfo
) -> None:
    env, record = copy.deepcopy(lost)
    forged = {int: 424242, str: "424242" * 10 + "4242", bool: False}.get(field.type, ["424242"])
    claim(env, "one", {**record, field.encode_name: forged})

    run(env)

    is_checked = field.name in ("uri", "manifest_sha256", "error")
    assert is_checked != ("Completed" == env.status("one")["phase"])
    assert is_checked or "424242" not in str(env.status("one"))
    assert "424242" not in str([item for (kind, _), item in env.objects.items() if kind == "Job"])


def test_claim_is_verified_with_the_clusters_store_and_keys_while_it_has_no_members(
    lost: tuple[BackupEnvironment, Manifest],
) -> None:
    env, record = copy.deepcopy(lost)
    cluster = env.objects[names.KIND, CLUSTER]
    cluster["spec"]["backup"]["storeRef"] = store_ref(
        {**STORAGE, "encryption": {"secretName": "s3"}}
    )
    del cluster["status"], env.objects["Secret", f"{CLUSTER}-backup-tls"]
    uri = record["uri"].replace(CLUSTER_ID, f"copy-0a/{CLUSTER_ID}")
    claim(env, "one", {**record, "storage": ELSEWHERE, "uri": uri})

    run(env)

    args = env.objects["Job", "one-backup"]["spec"]["template"]["spec"]["containers"][0]["args"]
    assert ["backup", "verify"] == args[:2]
    assert "--store=s3://backups/copy-0a" in args
    assert "--encryption-key-dir=/etc/faunadb/backup-keys" in args
    assert ("Completed", uri) == (env.status("one")["phase"], env.status("one")["uri"])


@pytest.mark.slow
@pytest.mark.parametrize(
    "forgery",
    [
        {"uri": f"s3://other/{CLUSTER_ID}/ONE"},
        {"uri": f"s3://backups/../{CLUSTER_ID}/ONE"},
        {"uri": f"s3://backups/{CLUSTER_ID}/KEPT"},  # another FaunaBackup's data
        {"uri": f"s3://backups/{'0' * 32}/ONE"},  # no such data
        {"manifestSHA256": "0" * 64},
        {"manifestSHA256": ""},
        {"error": "forged"},
    ],
    ids=str,
)
def test_forged_claim_is_not_restored_reported_or_deleted(
    lost: tuple[BackupEnvironment, Manifest], forgery: Manifest
) -> None:
    env, record = copy.deepcopy(lost)
    take(env, "kept")
    ids = {"ONE": record["backupID"], "KEPT": env.status("kept")["backupID"]}
    if "uri" in forgery:
        folder, _, backup_id = forgery["uri"].rpartition("/")
        forgery = {"uri": f"{folder}/{ids[backup_id]}"}
    stored, env.now = dict(env.store), env.now + 60
    claim(env, "one", {**record, "completedAt": FUTURE, "verifiedAt": FUTURE, **forgery})
    spec = {
        "source": {"backupRef": {"name": "one"}},
        "target": {"inPlace": {"clusterRef": {"name": CLUSTER}}},
    }
    restore = {"kind": "FaunaRestore", "metadata": {"name": "r", "namespace": NAMESPACE, "uid": ""}}
    request = RestoreRequest.from_resource({**restore, "spec": {**spec, "dryRun": True}})

    for _ in range(12):
        observed = asyncio.run(observe_restore(env, request, DEFAULT_POLICY))
        status = restore_plan.plan(request, observed, env.now, DEFAULT_POLICY).status
        assert status is not None
        assert status.source is None
        asyncio.run(
            ArchiveReconciler(
                env, (NAMESPACE, CLUSTER), lambda: env.now, read_report=no_report
            ).reconcile()
        )
        health = find_condition(env.objects[names.KIND, CLUSTER]["status"], "BackupHealthy")
        assert health["message"].startswith("FaunaBackup kept is complete and verified")
        metrics = Metrics()
        metrics.record_resource(env.objects["FaunaBackup", "one"])
        assert b'name="orders"' not in metrics.text()
        run(env, 1)
    env.remove("FaunaBackup", "one")
    run(env)

    assert (["kept"], stored) == (backups(env), env.store)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("planted", ["claims", "failed claims", "real backups", "leading zeros"])
def test_backups_with_a_schedules_labels_do_not_displace_its_history(planted: str) -> None:
    env, labels = new_environment(), {**LABELS, names.SCHEDULE: "nightly"}
    today = int(env.now) // 60 // DAY_MINUTES * DAY_MINUTES
    history = [f"nightly-{today - days * DAY_MINUTES}" for days in (3, 2)]
    for name in history:
        take(env, name, labels)
    record = {"uri": "s3://other", "startedAt": FUTURE, "completedAt": FUTURE}
    if planted == "real backups":
        for minute in (1, 2):
            take(env, f"nightly-{today + minute}", labels)
    elif planted == "leading zeros":
        for zeros in ("0", "00"):
            take(env, f"nightly-{zeros}{today - DAY_MINUTES}", labels)
    else:
        for days in (1, 0):
            error = "forged" if planted == "failed claims" else ""
            claim(env, f"nightly-{today - days * DAY_MINUTES}", {**record, "error": error}, labels)
    spec = {
        "schedule": "@daily",
        "paused": planted == "leading zeros",
        "retention": {"keepLast": 2},
        "template": {"spec": backup()["spec"]},
    }
    env.put({"kind": "FaunaScheduledBackup", "metadata": {"name": "nightly"}, "spec": spec})

    for _ in range(4):
        asyncio.run(ScheduleReconciler(env, (NAMESPACE, "nightly"), lambda: env.now).reconcile())
        run(env, 3)

    assert ["Completed", "Completed"] == [env.status(name)["phase"] for name in history]
    status = env.objects["FaunaScheduledBackup", "nightly"]["status"]
    assert [] == status["active"]
    assert FUTURE not in str(status)


def test_verifications_queue_but_delay_neither_a_new_backup_nor_a_restore() -> None:
    env = new_environment()
    for name in ("a", "b", "c"):
        take(env, name)
    for name in ("a", "b", "c"):
        claim(env, name, lose(env, name))
    env.put(backup("new"))
    restore = {"kind": "FaunaRestore", "metadata": {"name": "r"}}
    env.put({**restore, "spec": {"source": {"backupRef": {"name": "c"}}}})

    run(env, 2)

    phases = [env.status(name)["phase"] for name in ("a", "b", "c", "new")]
    assert ["Running", "Pending", "Running", "Running"] == phases
