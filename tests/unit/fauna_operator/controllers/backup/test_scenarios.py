"""Scenario tests of the backup controller against fake Jobs and a fake object store."""

import asyncio
from functools import partial
from typing import Any

import pytest

from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.errors import OperatorError
from fauna_operator.model.conditions import find_condition
from support.k8s import fake_jobs
from support.k8s.api_faults import Crash, InvariantViolation
from support.k8s.fake_jobs import (
    CLUSTER,
    CLUSTER_ID,
    NAMESPACE,
    PARTS,
    BackupEnvironment,
    backup,
    has_finalizer,
    new_environment,
)
from support.k8s.stores import store_ref

FAULTY = (OperatorError, Crash)


def new_reconcilers(env: BackupEnvironment, *backup_names: str) -> dict[str, BackupReconciler]:
    locks = ClusterLocks()
    return {
        name: BackupReconciler(env, locks, (NAMESPACE, name), lambda: env.now)
        for name in backup_names
    }


async def converge(env: BackupEnvironment, *backup_names: str, steps: int = 120) -> None:
    """Run the reconcilers and Jobs until two consecutive rounds change nothing."""
    reconcilers, idle_count = new_reconcilers(env, *(backup_names or ("one",))), 0
    for _ in range(steps):
        before = (len(env.log), repr(env.objects))
        for reconciler in reconcilers.values():
            await reconcile(env, reconciler)
        env.step()
        idle_count = idle_count + 1 if before == (len(env.log), repr(env.objects)) else 0
        if idle_count == 2:
            return
    raise InvariantViolation(
        "the operator did not converge; last writes:\n" + "\n".join(env.log[-30:])
    )


async def reconcile(env: BackupEnvironment, reconciler: BackupReconciler) -> None:
    try:
        await reconciler.reconcile()
    except OperatorError:
        return


def with_backup(env: BackupEnvironment, name: str = "one", **spec: Any) -> BackupEnvironment:
    env.put(backup(name, **spec))
    return env


def run(env: BackupEnvironment, *backup_names: str) -> None:
    asyncio.run(converge(env, *backup_names))


def conditions(env: BackupEnvironment, name: str = "one") -> dict[str, tuple[str, str]]:
    found = env.status(name)["conditions"]
    return {entry["type"]: (entry["status"], entry["reason"]) for entry in found}


def stored_parts(env: BackupEnvironment, name: str = "one") -> int:
    """Return the number of stored parts: PARTS + 1 with the manifest, -1 if there is no data."""
    return env.store.get(env.status(name).get("backupID", ""), -1)


@pytest.mark.parametrize(
    ("verdict", "state"), [("Intact", "True"), ("Damaged", "False"), ("Incomplete", "Unknown")]
)
def test_archive_check_is_reported_and_the_backup_completes(
    monkeypatch: pytest.MonkeyPatch, verdict: str, state: str
) -> None:
    reported = partial(fake_jobs.result, archive=verdict, archive_detail="found")
    monkeypatch.setattr(fake_jobs, "result", reported)
    env = with_backup(new_environment())

    run(env)

    assert "Completed" == env.status("one")["phase"]
    assert "found" == find_condition(env.status("one"), "ArchiveVerified")["message"]
    assert (state, verdict) == conditions(env)["ArchiveVerified"]


def test_backup_completes_and_status_reports_job_result() -> None:
    env = with_backup(new_environment())

    run(env)

    status = env.status("one")
    assert "Completed" == status["phase"]
    assert {
        "Verified": ("True", "Checksum"),
        "Ready": ("True", "Completed"),
    } == conditions(env)
    assert (812, 3, "381.5Mi", 3376, 1) == tuple(
        status[key]
        for key in ("snapshotIndex", "snapshotTerm", "size", "documentCount", "attempts")
    )
    assert f"s3://backups/{CLUSTER_ID}/{status['backupID']}" == status["uri"]
    assert PARTS + 1 == stored_parts(env)


def test_finalizer_is_added_before_job_is_created() -> None:
    """Otherwise a Job could write data that is never cleaned up."""
    env = with_backup(new_environment(), deletionPolicy="Delete")

    run(env)

    first_indexes = [
        next(i for i, line in enumerate(env.log) if fragment in line)
        for fragment in ("patch FaunaBackup", "create Job one-backup")
    ]
    assert sorted(first_indexes) == first_indexes
    assert has_finalizer(env)


def test_completed_backup_is_not_written_again() -> None:
    env = with_backup(new_environment())
    run(env)
    written = len(env.log)

    run(env)

    assert written == len(env.log)


def test_completed_backup_is_not_requeued() -> None:
    env = with_backup(new_environment())
    run(env)
    reconciler = new_reconcilers(env, "one")["one"]

    assert None is asyncio.run(reconciler.reconcile())


def test_backup_completes_after_operator_crash_at_any_write() -> None:
    env = with_backup(new_environment())
    run(env)
    writes = len(env.log)

    for n in range(writes):
        env = with_backup(new_environment())
        env.faults.crash_after = n
        with pytest.raises(Crash):
            run(env)
        run(env)
        assert (n, "Completed", PARTS + 1) == (n, env.status("one")["phase"], stored_parts(env))


def test_backup_completes_after_lost_response_at_any_write() -> None:
    env = with_backup(new_environment())
    run(env)
    writes = len(env.log)

    async def run_with_lost_response(n: int) -> BackupEnvironment:
        env = with_backup(new_environment())
        reconciler = new_reconcilers(env, "one")["one"]
        for _ in range(60):
            env.faults.lose_response = len(env.log) == n
            await reconcile(env, reconciler)
            env.step()
        env.faults.lose_response = False
        await converge(env)
        return env

    for n in range(writes):
        env = asyncio.run(run_with_lost_response(n))
        assert (n, "Completed", PARTS + 1) == (n, env.status("one")["phase"], stored_parts(env))


@pytest.mark.parametrize("after", range(PARTS + 2))
def test_pod_killed_after_any_part_is_retried(after: int) -> None:
    """A partial backup is never reported as Completed."""
    env = with_backup(new_environment())

    async def scenario() -> None:
        reconciler = new_reconcilers(env, "one")["one"]
        while stored_parts(env) < after:
            await reconcile(env, reconciler)
            env.step()
            assert "Completed" != env.status("one").get("phase")
        assert env.kill_pod()
        await converge(env)

    asyncio.run(scenario())

    assert ("Completed", 2) == tuple(env.status("one")[key] for key in ("phase", "attempts"))
    assert PARTS + 1 == stored_parts(env)


def test_backup_fails_with_job_error_after_last_attempt() -> None:
    """The FaunaCluster is not modified."""
    env = with_backup(new_environment(), backoffLimit=1)
    before = repr(env.objects["FaunaCluster", CLUSTER])
    env.forced_exits = [(78, '{"reason": "checksum", "detail": "data-00002.zst"}')] * 2

    run(env)

    assert ("Failed", "checksum: data-00002.zst", 2) == tuple(
        env.status("one")[key] for key in ("phase", "error", "attempts")
    )
    assert ("False", "Failed") == conditions(env)["Ready"]
    assert ("True", "Failed") == conditions(env)["Stalled"]
    assert before == repr(env.objects["FaunaCluster", CLUSTER])


def test_backup_fails_when_job_deadline_is_exceeded() -> None:
    env = with_backup(new_environment(), timeout="1h")

    async def scenario() -> None:
        reconciler = new_reconcilers(env, "one")["one"]
        while stored_parts(env) < 1:
            await reconcile(env, reconciler)
            env.step()
        env.now += 3700
        await converge(env)

    asyncio.run(scenario())

    assert "Failed" == env.status("one")["phase"]
    assert "DeadlineExceeded" in env.status("one")["error"]


@pytest.mark.parametrize(
    ("missing", "reason"),
    [
        (("FaunaCluster", CLUSTER), "NoCluster"),
        (("Secret", "s3"), "DependencyMissing"),
        (("Secret", f"{CLUSTER}-backup-tls"), "DependencyMissing"),
    ],
)
def test_backup_is_pending_until_missing_dependency_exists(
    missing: tuple[str, str], reason: str
) -> None:
    env = with_backup(new_environment())
    removed = env.objects.pop(missing)
    run(env)
    assert ("Pending", reason) == (env.status("one")["phase"], conditions(env)["Ready"][1])

    env.objects[missing] = removed
    run(env)

    assert "Completed" == env.status("one")["phase"]


def test_backup_waits_for_unavailable_cluster_unless_allowed() -> None:
    env = with_backup(with_backup(new_environment()), "forced", allowUnhealthyCluster=True)
    env.objects["FaunaCluster", CLUSTER]["status"]["conditions"] = []

    run(env, "one", "forced")

    assert ("Pending", "Completed") == tuple(env.status(n)["phase"] for n in ("one", "forced"))


def test_backups_of_one_cluster_run_one_at_a_time() -> None:
    """The fake environment raises if two of them overlap."""
    env = with_backup(with_backup(with_backup(new_environment()), "two"), "three")

    run(env, "one", "two", "three")

    assert {"Completed"} == {env.status(name)["phase"] for name in ("one", "two", "three")}


def test_job_is_rerun_when_its_result_is_lost() -> None:
    """The result is in the pod's termination message, and the pod has been deleted."""
    env = with_backup(new_environment())

    async def scenario() -> None:
        reconciler = new_reconcilers(env, "one")["one"]
        while ("Job", "one-backup") not in env.objects:
            await reconcile(env, reconciler)
        while not env.objects["Job", "one-backup"].get("status", {}).get("conditions"):
            env.step()
        for key in [key for key in env.objects if key[0] == "Pod"]:
            del env.objects[key]
        await converge(env)

    asyncio.run(scenario())

    assert "Completed" == env.status("one")["phase"]
    assert 2 == sum(line == "create Job one-backup" for line in env.log)


def test_backup_fails_if_verification_is_weaker_than_requested() -> None:
    env = with_backup(new_environment(), verify="Restore")

    async def scenario() -> None:
        reconciler = new_reconcilers(env, "one")["one"]
        while ("Job", "one-backup") not in env.objects:
            await reconcile(env, reconciler)
        backup_id = env.status("one")["backupID"]
        output = f'{{"backup_id":"{backup_id}","cluster_id":"{CLUSTER_ID}","verified":"checksum"}}'
        env.forced_exits = [(0, output)]
        await converge(env)

    asyncio.run(scenario())

    assert "Failed" == env.status("one")["phase"]
    assert "Checksum, not Restore" in env.status("one")["error"]


def test_deleting_backup_deletes_its_data_even_without_cluster() -> None:
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    env.remove("FaunaCluster", CLUSTER)

    env.remove("FaunaBackup", "one")
    run(env)

    assert ("FaunaBackup", "one") not in env.objects
    assert {} == env.store


@pytest.mark.parametrize("spec", [{}, {"deletionPolicy": "Delete", "keep": True}], ids=str)
def test_retained_backup_has_no_finalizer_and_keeps_its_data(spec: dict[str, Any]) -> None:
    env = with_backup(new_environment(), **spec)
    run(env)
    assert not has_finalizer(env)

    env.remove("FaunaBackup", "one")
    run(env)

    assert ("FaunaBackup", "one") not in env.objects
    assert [PARTS + 1] == list(env.store.values())


def test_deleting_running_backup_stops_its_job_first() -> None:
    """The fake environment raises if data is deleted while a pod is writing it."""
    env = with_backup(new_environment())

    async def scenario() -> None:
        reconciler = new_reconcilers(env, "one")["one"]
        while stored_parts(env) < 2:
            await reconcile(env, reconciler)
            env.step()
        env.remove("FaunaBackup", "one")
        await converge(env)

    asyncio.run(scenario())

    assert ("FaunaBackup", "one") not in env.objects
    assert {} == env.store


def test_deletion_without_credentials_removes_resource_and_keeps_data() -> None:
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    env.remove("Secret", "s3")

    env.remove("FaunaBackup", "one")
    run(env)

    assert ("FaunaBackup", "one") not in env.objects
    assert [PARTS + 1] == list(env.store.values())


@pytest.mark.parametrize("is_kept", [True, False])
def test_deleted_backup_waits_for_its_marker_until_keep_is_unset(*, is_kept: bool) -> None:
    env = with_backup(new_environment())
    run(env)
    secret, spec = env.objects.pop(("Secret", "s3")), env.objects["FaunaBackup", "one"]["spec"]
    spec["keep"] = True
    reconciler = new_reconcilers(env, "one")["one"]

    async def wait_for_a_day() -> None:
        for _ in range(4):
            await reconcile(env, reconciler)
            env.now += 6 * 3600

    asyncio.run(wait_for_a_day())
    env.remove("FaunaBackup", "one")
    asyncio.run(wait_for_a_day())
    assert "set spec.keep to false" in str(env.status("one"))

    env.objects["Secret", "s3"], spec["keep"] = secret, is_kept
    run(env)

    assert ("FaunaBackup", "one") not in env.objects
    assert is_kept == bool(env.kept)


def test_failing_data_deletion_is_abandoned_after_an_hour() -> None:
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    env.forced_exits = [(74, '{"reason": "store", "detail": "refused"}')] * 1000

    async def scenario() -> None:
        env.remove("FaunaBackup", "one")
        reconciler = new_reconcilers(env, "one")["one"]
        for _ in range(50):
            await reconcile(env, reconciler)
            env.step()
        assert has_finalizer(env)
        env.now += 3700
        await converge(env)

    asyncio.run(scenario())

    assert ("FaunaBackup", "one") not in env.objects


@pytest.mark.parametrize("parts", [0, 2, PARTS + 2])
def test_backup_does_not_block_namespace_deletion(parts: int) -> None:
    """A terminating namespace accepts no deletion Job, so the data is retained."""
    env = with_backup(new_environment(), deletionPolicy="Delete")

    async def scenario() -> None:
        reconciler = new_reconcilers(env, "one")["one"]
        for _ in range(40):
            if stored_parts(env) >= parts:
                break
            await reconcile(env, reconciler)
            env.step()
        env.end_namespace()
        await converge(env)

    asyncio.run(scenario())

    assert ("FaunaBackup", "one") not in env.objects


def test_data_deletion_waits_for_running_restore() -> None:
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    restore = {
        "kind": "FaunaRestore",
        "metadata": {"name": "back"},
        "spec": {"source": {"backupRef": {"name": "one"}}},
        "status": {"phase": "Restoring"},
    }
    env.put(restore)
    env.remove("FaunaBackup", "one")
    run(env)
    assert has_finalizer(env)
    assert [PARTS + 1] == list(env.store.values())

    env.objects["FaunaRestore", "back"]["status"]["phase"] = "Completed"
    run(env)

    assert {} == env.store


@pytest.mark.parametrize(
    "reader", ["selecting", "selected", "selected another", "explicit", "restore by name"]
)
def test_data_deletion_waits_for_a_restore_from_the_store(reader: str) -> None:
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    backup_id = env.objects["FaunaBackup", "one"]["status"]["backupID"]
    source = {"clusterID": CLUSTER_ID, "backupID": backup_id, "index": 1, "time": ""}
    item = env.objects["FaunaCluster", CLUSTER]
    item["spec"]["bootstrap"], item["status"] = {"existingBackups": "Restore"}, {}
    if reader != "selecting":
        item["status"]["clusterID"] = "0b" * 16
    if reader == "selected":
        item["status"]["bootstrapSource"] = source
    elif reader == "selected another":
        item["status"]["bootstrapSource"] = {**source, "backupID": "another"}
    elif reader == "explicit":
        item["spec"]["bootstrap"]["source"] = source
    elif reader == "restore by name":
        spec, status = {"source": {}}, {"phase": "Restoring", "source": source}
        env.put({"kind": "FaunaRestore", "metadata": {"name": "r"}, "spec": spec, "status": status})
        item = env.objects["FaunaRestore", "r"]

    env.remove("FaunaBackup", "one")
    run(env)
    assert ([] if reader == "selected another" else [PARTS + 1]) == list(env.store.values())

    item["status"] |= {"bootstrapped": True, "phase": "Completed"}
    run(env)
    assert {} == env.store


def events(env: BackupEnvironment) -> list[tuple[str, str]]:
    found = [item for (kind, _), item in env.objects.items() if kind == "Event"]
    return [(item["reason"], item["regarding"]["name"]) for item in found]


def test_each_event_is_recorded_once() -> None:
    """There is one Event per finished backup, and one when data is retained."""
    env = with_backup(with_backup(new_environment()), "two", deletionPolicy="Delete")
    env.forced_exits = [(74, '{"reason": "store", "detail": "full"}')]
    run(env, "one")
    run(env, "one", "two")
    assert {("BackupSucceeded", "one"), ("BackupSucceeded", "two")} == set(events(env))

    env.remove("Secret", "s3")
    env.remove("FaunaBackup", "two")
    run(env, "one", "two")

    assert ("BackupDataRetained", "two") == events(env)[-1]
    assert 3 == len(events(env))


def recreate(env: BackupEnvironment, *, annotations: bool) -> None:
    """Replace the FaunaBackup by one with a new UID, no status and no finalizer."""
    old = env.objects.pop(("FaunaBackup", "one"))
    metadata = {"name": "one", "annotations": old["metadata"]["annotations"] if annotations else {}}
    env.put({**backup(**old["spec"]), "metadata": metadata})
    env.step()


def test_reused_name_takes_a_new_backup_and_never_deletes_the_earlier_one() -> None:
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    earlier = dict(env.store)

    recreate(env, annotations=False)
    run(env)

    assert {**earlier, env.status("one")["backupID"]: PARTS + 1} == env.store != earlier
    env.remove("FaunaBackup", "one")
    run(env)
    assert earlier == env.store


def test_backup_recreated_with_its_annotation_is_the_same_backup_and_owns_its_data() -> None:
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    before = env.status("one")

    recreate(env, annotations=True)
    run(env)

    assert ("Completed", before["uri"]) == (env.status("one")["phase"], env.status("one")["uri"])
    assert {before["backupID"]: PARTS + 1} == env.store
    env.remove("FaunaBackup", "one")
    run(env)
    assert {} == env.store


@pytest.mark.parametrize("cluster", ["a copy", "missing"])
def test_restored_backup_never_deletes_the_data_of_the_original(cluster: str) -> None:
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    stored = dict(env.store)
    env.objects["FaunaCluster", CLUSTER]["status"]["backupSubpath"] = "copy-1"
    if cluster == "missing":
        env.remove("FaunaCluster", CLUSTER)
    recreate(env, annotations=True)
    run(env)
    assert ("Pending" if cluster == "missing" else "Completed") == env.status("one")["phase"]

    env.remove("FaunaBackup", "one")
    run(env)

    assert ("FaunaBackup", "one") not in env.objects
    assert stored == env.store


def test_backup_of_a_copy_with_its_own_storage_goes_to_the_subfolder() -> None:
    env = with_backup(new_environment(), storeRef=store_ref({"s3": {"bucket": "other"}}))
    env.objects["FaunaCluster", CLUSTER]["status"]["backupSubpath"] = "copy-1"

    run(env)

    assert env.status("one")["uri"].startswith(f"s3://other/copy-1/{CLUSTER_ID}/")


@pytest.mark.parametrize("finished", [False, True])
def test_backup_with_a_restored_status_never_touches_the_data_of_the_original(
    finished: bool,
) -> None:
    """The cluster has its original's status too, until it has adopted the copied volumes."""
    env = with_backup(new_environment(), deletionPolicy="Delete")
    run(env)
    restored, cluster = env.objects["FaunaBackup", "one"], env.objects["FaunaCluster", CLUSTER]
    if not finished:
        del restored["metadata"]["annotations"], restored["status"]["completedAt"]
    cluster["status"]["internal"] = {"observedUID": "the original"}
    env.put(restored)
    env.step()
    env.log.clear()
    stored = dict(env.store)

    run(env)
    assert finished == env.status("one").get("inherited", False)  # so its Job only reads
    env.remove("FaunaBackup", "one")
    run(env)

    assert ("FaunaBackup", "one") not in env.objects
    assert ["create Job one-backup"] * finished == [
        line for line in env.log if "create Job" in line
    ]
    assert stored == env.store


def test_job_that_an_earlier_backup_of_this_name_left_without_an_owner_is_replaced() -> None:
    """An orphaning deletion and a namespace restore both leave such a Job."""
    env = with_backup(new_environment())
    run(env)
    del env.objects["Job", "one-backup"]["metadata"]["ownerReferences"]

    recreate(env, annotations=False)
    run(env)

    assert "Completed" == env.status("one")["phase"]


@pytest.mark.parametrize(("verify", "size"), [("Checksum", "3072Mi"), ("Restore", "6144Mi")])
def test_scratch_volume_follows_the_volumes_of_the_members(verify: str, size: str) -> None:
    env = with_backup(new_environment(), verify=verify)
    cluster = env.objects["FaunaCluster", CLUSTER]
    classes = {"storageClassName": "encrypted", "volumeAttributesClassName": "gold"}
    cluster["spec"]["storage"] = {"size": "1Gi", **classes}
    cluster["spec"]["backup"]["scratchVolume"] = "StorageClass"
    cluster["spec"]["inheritedMetadata"] = {"labels": {"team": "shop"}}
    cluster["status"]["volumeSize"] = "3Gi"

    run(env)

    job = env.objects["Job", "one-backup"]["spec"]
    [scratch] = [each for each in job["template"]["spec"]["volumes"] if each["name"] == "scratch"]
    claim = scratch["ephemeral"]["volumeClaimTemplate"]
    assert classes.items() <= claim["spec"].items()
    assert size == claim["spec"]["resources"]["requests"]["storage"]
    assert {"fauna.dev/component": "scratch", "team": "shop"} == claim["metadata"]["labels"]
    assert 300 == job["ttlSecondsAfterFinished"]
