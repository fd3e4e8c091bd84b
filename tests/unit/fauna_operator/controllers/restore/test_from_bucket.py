"""Scenario tests of restores without IDs, the base backup, and the restore after a total loss."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from fauna_operator.clients.lookups import scan_clusters
from fauna_operator.controllers.cluster.plan.restore.total_loss import ATTEMPTS_MAX
from fauna_operator.controllers.restore.observe import observe, observe_source
from fauna_operator.controllers.restore.plan import plan as plan_restore
from fauna_operator.controllers.schedule.plan import Observation, Schedule, plan
from fauna_operator.controllers.schedule.retention import ScheduledBackup
from fauna_operator.errors import Refused
from fauna_operator.model import Job, RestoreRequest, names
from fauna_operator.model.api.units import epoch
from fauna_operator.model.backups import store_hash
from fauna_operator.model.objects import ANY_LABELS, Labels, Object
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render.stores import store_access
from fauna_operator.runtime.metrics import Metrics
from support.k8s.copies import built_once
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions
from support.k8s.fake_restore import (
    AUTO,
    EXTERNAL,
    PVC,
    RESTORED_LAST,
    Operator,
    RestoreEnvironment,
    converge,
    new_environment,
    restore_status,
)
from support.k8s.stores import desired_of, store_ref

STORAGE = {"pvc": {"claimName": "nas"}}
AUTOMATIC = {"storeRef": store_ref(STORAGE), "autoRestore": {"enabled": True}}
LONG_AGO = "2020-01-01T00:00:00Z"


def run(env: RestoreEnvironment) -> None:
    asyncio.run(converge(env, Operator(env)))


def tick_until(env: RestoreEnvironment, reached: Callable[[], object], ticks: int = 200) -> bool:
    async def main() -> bool:
        operator = Operator(env)
        for _ in range(ticks):
            await operator.tick()
            if reached():
                return True
        return False

    return asyncio.run(main())


@built_once
def ready_cluster(**spec: Any) -> RestoreEnvironment:
    env = new_environment(**{"replicas": 1, **spec})
    run(env)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    return env


def job_flags(env: RestoreEnvironment, name: str) -> dict[str, str]:
    arguments = env.objects["Job", name]["spec"]["template"]["spec"]["containers"][0]["args"]
    return dict(each.split("=", 1) for each in arguments if "=" in each)


def of_kind(env: RestoreEnvironment, kind: str) -> list[Object]:
    return [item for (each, _), item in env.objects.items() if each == kind]


def ready_message(env: RestoreEnvironment) -> str:
    """Return the message of `Ready`, or that of `Suspended`, which takes its place."""
    found = env.objects[names.KIND, NAME]["status"]["conditions"]
    return str(next(each["message"] for each in found if each["type"] in ("Ready", "Suspended")))


@pytest.mark.slow
def test_latest_is_selected_once_and_every_job_restores_that_point() -> None:
    env = ready_cluster()
    env.request_restore({"storeRef": store_ref(STORAGE)}, "back", safetyBackup=False)
    assert tick_until(env, lambda: restore_status(env, "back").get("targetIndex"))
    env.newest_backup = "b2"
    run(env)

    assert {"back": "Completed"} == env.restores()
    assert f"{NAMESPACE}/{NAME}" == job_flags(env, "back-validate")["--from-cluster"]
    flags = job_flags(env, "back-restore")
    assert ("b1", str(RESTORED_LAST)) == (flags["--backup-id"], flags["--target-index"])


@pytest.mark.slow
def test_target_time_is_not_widened_to_the_end_of_its_log_entry() -> None:
    """The selected entry may also hold the transaction that the restore is meant to undo."""
    env = ready_cluster()
    source = {"storeRef": store_ref(STORAGE), "targetTime": LONG_AGO}
    env.request_restore(source, "back", safetyBackup=False)
    run(env)

    flags = job_flags(env, "back-restore")
    assert ("b1", LONG_AGO) == (flags["--backup-id"], flags.get("--target-time"))
    assert "--target-index" not in flags


@pytest.mark.slow
def test_restore_job_reads_the_subfolder_in_which_the_backup_was_found() -> None:
    env = ready_cluster()
    env.newest_subfolder = "copy-1"
    env.request_restore({"storeRef": store_ref(STORAGE)}, "back", safetyBackup=False)
    run(env)

    stores = [job_flags(env, f"back-{step}")["--store"] for step in ("validate", "restore")]
    assert ["file:///backups", "file:///backups/copy-1"] == stores


@pytest.mark.slow
def test_new_cluster_is_created_with_the_selected_point() -> None:
    env = RestoreEnvironment()
    source = {"storeRef": store_ref(STORAGE), "clusterName": "old", "targetTime": "latest"}
    target = {"newCluster": {"name": NAME, "spec": {"replicas": 1, "storage": {"size": "1Gi"}}}}
    metadata = {"name": "back", "namespace": NAMESPACE}
    env.put(
        {"kind": "FaunaRestore", "metadata": metadata, "spec": {"source": source, "target": target}}
    )
    assert tick_until(env, lambda: (names.KIND, NAME) in env.objects)
    run(env)

    assert {"back": "Completed"} == env.restores()
    assert {"source": {**EXTERNAL, "targetIndex": RESTORED_LAST}, "timeout": "12h"} == env.objects[
        names.KIND, NAME
    ]["spec"]["bootstrap"]


@pytest.mark.slow
def test_cluster_bootstraps_from_a_name_and_records_the_backup() -> None:
    env = ready_cluster(
        bootstrap={"source": {"storeRef": store_ref(STORAGE), "clusterName": "old"}}
    )

    flags = job_flags(env, f"{NAME}-init-restore")
    assert ("old", f"{NAMESPACE}/old") == (flags["--from-cluster"], flags["--prefer-cluster"])
    assert "b1" == env.objects[names.KIND, NAME]["status"]["restored"]["backupID"]


@pytest.mark.slow
@pytest.mark.parametrize("source", [EXTERNAL, AUTO], ids=["backup", "survivor"])
def test_writes_wait_for_the_base_backup_but_not_forever(
    source: Object, monkeypatch: pytest.MonkeyPatch
) -> None:
    env = ready_cluster(
        replicas=3, backup={"storeRef": store_ref(STORAGE), "archive": {"enabled": True}}
    )
    assert [] == of_kind(env, "FaunaBackup")
    monkeypatch.setattr("support.k8s.fake_restore.COMPLETED_BACKUP", {})
    if source is AUTO:
        env.destroy_volume(1)
        env.destroy_volume(3)
    env.request_restore(source, "back", safetyBackup=False)
    assert tick_until(env, lambda: "before enabling writes" in ready_message(env))
    run(env)

    [backup] = of_kind(env, "FaunaBackup")
    assert ({"back": "ScalingUp"}, False) == (env.restores(), env.groups[2].open)
    backup["metadata"]["creationTimestamp"] = LONG_AGO
    run(env)
    assert ({"back": "Completed"}, True) == (env.restores(), env.groups[2].open)


def test_base_backup_expires_with_the_schedule_and_displaces_nothing() -> None:
    metadata = {"name": "s", "namespace": NAMESPACE, "creationTimestamp": LONG_AGO}
    template = {"spec": {"clusterRef": {"name": NAME}}}
    spec = {"schedule": "@daily", "template": template, "retention": {"keepLast": 2}}
    schedule = Schedule.from_resource({"metadata": metadata, "spec": spec})
    old, first, new, second = (
        ScheduledBackup(name, name, "1", at, "Completed", LONG_AGO)
        for at, name in enumerate(("old-base", "s-1", "new-base", "s-2"))
    )

    actions = plan(schedule, Observation((first, second), others=(old, new)), 0.0)

    assert ["old-base"] == [action.name for action in actions]


def delete_volumes(env: RestoreEnvironment) -> None:
    for member_id in (1, 2, 3):
        env.destroy_volume(member_id)


def empty_volumes(env: RestoreEnvironment) -> None:
    for disk in env.disks.values():
        disk.incarnation, disk.last, disk.nonce = 0, 0, "f" * 32
    env.groups[1].voters.clear()


def delete_nodes(env: RestoreEnvironment) -> None:
    """Delete the nodes to which the volumes are pinned. Their PVCs stay bound."""
    for member_id in (1, 2, 3):
        pinned = {"key": "kubernetes.io/hostname", "operator": "In", "values": [f"n{member_id}"]}
        affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [pinned]}]}}
        metadata, spec = {"name": f"pv-{member_id}"}, {"nodeAffinity": affinity}
        env.put({"kind": "PersistentVolume", "metadata": metadata, "spec": spec})
        env.objects[PVC, f"data-{NAME}-{member_id}"]["spec"]["volumeName"] = metadata["name"]
        del env.objects["Node", f"n{member_id}"], env.objects["Pod", f"{NAME}-{member_id}"]
    env.unschedulable = {1, 2, 3}


@pytest.mark.slow
@pytest.mark.parametrize("lose", [delete_volumes, empty_volumes, delete_nodes])
def test_total_loss_restores_the_current_incarnation_and_reports_the_loss(
    lose: Callable[[RestoreEnvironment], None],
) -> None:
    env = ready_cluster(replicas=3, backup=AUTOMATIC)
    lose(env)
    assert tick_until(env, lambda: "Completed" in env.restores().values())
    run(env)

    [(name, phase)] = env.restores().items()
    assert ("Completed", "True") == (phase, conditions(env)["Ready"][0])
    flags, status = job_flags(env, f"{name}-validate"), env.objects[names.KIND, NAME]["status"]
    assert (status["clusterID"], "1") == (flags["--from-cluster-id"], flags["--from-incarnation"])
    message = restore_status(env, name)["message"]
    loss = restore_status(env, name)["possibleDataLoss"]
    assert f"(entry {RESTORED_LAST}); any writes between {loss['after']} and " in message
    metrics = Metrics()
    metrics.record_list("FaunaRestore", NAMESPACE, of_kind(env, "FaunaRestore"))
    labels = f'name="{NAME}",namespace="{NAMESPACE}"'
    exported = metrics.text().decode()
    assert f'fauna_auto_restore_start_timestamp_seconds{{{labels},phase="Completed"}}' in exported
    assert f"fauna_auto_restore_point_timestamp_seconds{{{labels}}}" in exported
    exported_s = exported.partition(f"_possible_loss_seconds{{{labels}}} ")[2].split()[0]
    assert epoch(loss["until"]) - epoch(loss["after"]) == float(exported_s)


def volume(env: RestoreEnvironment, member_id: int, policy: str) -> None:
    claim = {"namespace": NAMESPACE, "name": f"data-{NAME}-{member_id}", "uid": "gone"}
    spec = {"claimRef": claim, "persistentVolumeReclaimPolicy": policy}
    metadata = {"name": "pv-7"}
    env.put(
        {
            "kind": "PersistentVolume",
            "metadata": metadata,
            "spec": spec,
            "status": {"phase": "Released"},
        }
    )


def all_unreachable(env: RestoreEnvironment) -> None:
    env.unreachable = {1, 2, 3}


def one_unreachable(env: RestoreEnvironment) -> None:
    env.destroy_volume(1)
    env.destroy_volume(2)
    env.unreachable = {3}


def one_unschedulable(env: RestoreEnvironment) -> None:
    env.destroy_volume(1)
    env.destroy_volume(2)
    env.unschedulable = {3}


def one_running_without_pvc(env: RestoreEnvironment) -> None:
    env.kubelet_down = env.unreachable = {3}
    delete_volumes(env)


def one_retained(env: RestoreEnvironment) -> None:
    delete_volumes(env)
    volume(env, 2, "Retain")


def one_quarantined(env: RestoreEnvironment) -> None:
    kept = env.objects[PVC, f"data-{NAME}-2"]
    delete_volumes(env)
    kept["metadata"]["labels"][names.QUARANTINED] = "true"
    env.objects[PVC, f"data-{NAME}-2"] = kept


def not_enabled(env: RestoreEnvironment) -> None:
    del env.objects[names.KIND, NAME]["spec"]["backup"]["autoRestore"]
    delete_volumes(env)


def hibernated(env: RestoreEnvironment) -> None:
    env.objects[names.KIND, NAME]["spec"]["hibernated"] = True
    run(env)
    delete_volumes(env)


def volumes_not_listable(env: RestoreEnvironment) -> None:
    async def find(kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Object]:
        if kind == "PersistentVolume":
            raise Refused("forbidden")
        return await RestoreEnvironment.find(env, kind, namespace, labels)

    delete_volumes(env)
    env.find = find


@pytest.fixture(scope="module")
def automatic() -> RestoreEnvironment:
    """A converged cluster with automatic restores. Tests must copy it."""
    return ready_cluster(replicas=3, backup=AUTOMATIC)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "message"),
    [
        (all_unreachable, "unreachable members"),
        (one_unreachable, "unreachable members"),
        (one_unschedulable, ""),
        (one_running_without_pvc, "unreachable members"),
        (one_retained, "the retained PersistentVolume pv-7"),
        (one_quarantined, f"the quarantined PVC data-{NAME}-2"),
        (not_enabled, ""),
        (hibernated, ""),
        (volumes_not_listable, "cannot list PersistentVolumes"),
    ],
)
def test_nothing_is_restored_while_data_may_remain(
    automatic: RestoreEnvironment, fault: Callable[[RestoreEnvironment], None], message: str
) -> None:
    env = automatic.copy()
    fault(env)

    assert not tick_until(env, env.restores, ticks=110)  # longer than every timer
    assert message in ready_message(env)


@pytest.mark.slow
def test_volume_that_reappears_cancels_the_restore_until_it_is_gone(
    automatic: RestoreEnvironment,
) -> None:
    env = automatic.copy()
    delete_volumes(env)
    assert tick_until(env, env.restores)
    volume(env, 1, "Retain")
    run(env)

    [(name, phase)] = env.restores().items()
    assert ("Failed", 1) == (phase, env.current_incarnation())
    volume(env, 1, "Delete")
    assert tick_until(env, lambda: "will be retried" in ready_message(env))
    restore_status(env, name)["completedAt"] = LONG_AGO
    del env.objects["Job", f"{name}-validate"]  # as the garbage collector does
    assert tick_until(env, lambda: "Completed" in env.restores().values())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("steps", "restores"),
    [
        ("other lose", False),
        ("other run lose", False),
        ("other run outdated lose", False),
        ("other run current lose", True),
        ("ahead other run current lose", False),
        ("other run lose current", True),
        ("current other run lose", False),
        ("lose other run first", True),
        ("lose other run third run", False),
        ("other run lose first", False),
        ("other run current run first run outdated lose", False),
    ],
)
def test_automatic_restore_reads_only_a_store_that_has_the_newest_data(
    steps: str, *, restores: bool
) -> None:
    """A step changes the store, or reports that it is "current" or "outdated".

    With "ahead", the cluster time is later than both the clock and the time of a current store.
    """
    env = ready_cluster(backup=AUTOMATIC)
    for step in steps.split():
        cluster = env.objects[names.KIND, NAME]
        if step == "run":
            tick_until(env, env.restores, ticks=10)
        elif step == "lose":
            env.destroy_volume(1)
        elif step == "ahead":
            env.txn_ts = int(epoch("3000-01-01T00:00:00Z") * 1e6)
        elif step in ("current", "outdated"):
            status, storage = cluster["status"], desired_of(cluster).spec.backup.storage
            status["internal"]["store"] = {"hash": store_hash(status["clusterID"], storage)}
            time = "2999-01-01T00:00:00Z" if step == "current" else LONG_AGO
            status["backup"] = {"lastRecoverableTime": time}
        else:
            other = {**AUTOMATIC, "storeRef": store_ref({"pvc": {"claimName": step}})}
            cluster["spec"]["backup"] = AUTOMATIC if step == "first" else other
            cluster["metadata"]["generation"] += 1

    assert restores == tick_until(env, env.restores, ticks=40)
    assert restores or "the backup store was changed" in ready_message(env)


@pytest.mark.slow
def test_failing_restore_stops_before_it_fills_the_namespace_with_volumes() -> None:
    env = ready_cluster(backup=AUTOMATIC)
    env.job_fails = True
    env.destroy_volume(1)
    for _ in range(ATTEMPTS_MAX):
        assert tick_until(env, lambda: "Failed" in env.restores().values())
        [name] = env.restores()
        restore_status(env, name)["completedAt"] = LONG_AGO
        for step in ("validate", "restore"):
            del env.objects["Job", f"{name}-{step}"]  # as the garbage collector does
        tick_until(env, lambda: not env.restores(), ticks=3)
    run(env)

    assert ({name: "Failed"}, ATTEMPTS_MAX) == (env.restores(), len(of_kind(env, PVC)))
    assert "AutoRestoreBlocked" == conditions(env)["Ready"][1]
    assert f"delete the PVCs data-{NAME}-2, data-{NAME}-3, data-{NAME}-4" in ready_message(env)
    env.job_fails = False
    del env.objects[PVC, f"data-{NAME}-2"]
    assert tick_until(env, lambda: "Completed" in env.restores().values())


@pytest.mark.parametrize(
    ("storage", "url"),
    [
        ({"s3": {"bucket": "b", "prefix": "a#1/50%?"}}, "s3://b/a%231/50%25%3F"),
        ({"gcs": {"bucket": "b", "prefix": "/p/"}}, "gs://b/p"),
        ({"azure": {"account": "a", "container": "c"}}, "az://c?account=a"),
    ],
)
def test_job_mounts_only_the_ca_key_and_no_credentials(storage: Object, url: str) -> None:
    [store] = storage.values()
    store["endpointCA"] = {"name": "private", "key": "root.pem"}

    access = store_access(storage, writes=False)

    assert (
        f"--store={url}",
        f"--store-ca-file={access.mounts[0]['mountPath']}/ca.crt",
    ) == access.arguments
    assert [[{"key": "root.pem", "path": "ca.crt"}]] == [
        v["secret"]["items"] for v in access.volumes
    ]


@pytest.mark.parametrize(
    ("reason", "is_available", "consents", "is_refused"),
    [
        ("ArchiveLagging", True, False, True),
        ("StoreUnavailable", True, False, True),
        ("NotChecked", True, False, True),
        ("ArchiveLagging", True, True, False),
        ("ArchiveLagging", False, False, False),  # no later write is known
        ("ArchiveGap", True, False, False),  # the store shows this, so the Job decides
    ],
)
@pytest.mark.parametrize("namespace", [NAMESPACE, "shop"])
def test_latest_needs_consent_while_the_running_source_is_not_archived(
    namespace: str, reason: str, is_available: bool, consents: bool, is_refused: bool
) -> None:
    states = {"Available": str(is_available), "Recoverable": "False"}
    entries = [
        {"type": kind, "status": state, "reason": reason, "lastTransitionTime": LONG_AGO}
        for kind, state in states.items()
    ]
    stalled = {"conditions": entries, "backup": {"logArchiving": True}}
    clusters = {
        "unrelated": {"metadata": {}, "status": {**stalled, "clusterID": "b" * 32}},
        namespace: {"metadata": {}, "status": {**stalled, "clusterID": "a" * 32}},
    }

    async def scan(_kind: str, scanned: str) -> AsyncIterator[Object]:
        if scanned not in clusters:
            raise Refused("forbidden", code="403")
        yield clusters[scanned]

    spec: dict[str, Any] = {
        "source": {"storeRef": store_ref(STORAGE)},
        "target": {"newCluster": {"name": "copy", "spec": {"storage": {"size": "1Gi"}}}},
    }
    spec["target"]["newCluster"]["acceptDataLoss"] = consents
    status = {"phase": "Validating", "source": {"storage": STORAGE}}
    metadata = {"name": "back", "namespace": NAMESPACE, "uid": "r1"}
    request = RestoreRequest.from_resource({"metadata": metadata, "spec": spec, "status": status})
    kube = Mock(get=AsyncMock(return_value=None), scan=scan)
    result = {"from_cluster_id": "a" * 32, "backup_id": "b1", "index": 7, "txn_ts": 1}
    job = Job("back-validate", "j", "1", "r1", state="Complete", output=json.dumps(result))
    observed = replace(asyncio.run(observe(kube, request, DEFAULT_POLICY)), validation_job=job)
    watched = partial(scan_clusters, kube, (NAMESPACE, "deleted", "shop", "unrelated"))
    observed = asyncio.run(observe_source(watched, request, observed))

    step = plan_restore(request, observed, epoch(LONG_AGO) + 600, DEFAULT_POLICY)

    assert step.status is not None
    assert is_refused == (step.status.phase == "Failed")
