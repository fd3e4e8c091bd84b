"""Scenario tests of resources that are created again while their volumes exist."""

import asyncio
import contextlib
import copy
from typing import Any
from unittest.mock import patch

import pytest

from fauna_operator.model import names
from fauna_operator.model.api.cluster.status import merged
from fauna_operator.model.objects import Object
from support.effort import sample
from support.k8s.api_faults import Crash
from support.k8s.copies import built_once
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions, resource
from support.k8s.fake_restore import (
    EXTERNAL,
    PVC,
    RESTORE,
    Operator,
    RestoreEnvironment,
    converge,
    new_environment,
    restore_status,
    voters,
)
from support.k8s.stores import desired_of, store_ref

READY = ("True", "AllMembersReady")
FROM_BACKUP = {"source": EXTERNAL}


def run(env: RestoreEnvironment) -> None:
    asyncio.run(converge(env, Operator(env)))


@built_once
def ready_cluster(**spec: Any) -> RestoreEnvironment:
    env = new_environment(**spec)
    run(env)
    return env


def status(env: RestoreEnvironment) -> Object:
    found: Object = env.objects[names.KIND, NAME]["status"]
    return found


def ready_message(env: RestoreEnvironment) -> str:
    return str(next(c["message"] for c in status(env)["conditions"] if c["type"] == "Ready"))


def delete_cluster(env: RestoreEnvironment) -> str:
    """Delete the FaunaCluster and what it owns, and return its cluster ID."""
    old = env.objects.pop((names.KIND, NAME))
    env.collect_garbage(old["metadata"]["uid"])
    return str(old["status"]["clusterID"])


def recreate(env: RestoreEnvironment, key: tuple[str, str]) -> None:
    """Give an object a new UID and no status. A PVC gets a copy of its data."""
    old = env.objects[key]
    uid = env.put({k: v for k, v in old.items() if k != "status"})["metadata"]["uid"]
    if key[0] == PVC:
        env.disks[uid] = copy.copy(env.disks[old["metadata"]["uid"]])


def restore_namespace(env: RestoreEnvironment) -> None:
    """Recreate every object except the finished Jobs, which restore tools skip."""
    env.objects = {key: item for key, item in env.objects.items() if key[0] != "Job"}
    for key in [key for key in env.objects if key[0] != "Node"]:
        recreate(env, key)


def disk(env: RestoreEnvironment, member_id: int) -> Any:
    return env.disks[env.objects[PVC, f"data-{NAME}-{member_id}"]["metadata"]["uid"]]


def quarantined(env: RestoreEnvironment) -> list[int]:
    return [int(each["name"].rpartition("-")[2]) for each in status(env)["quarantinedVolumes"]]


def adoption_events(env: RestoreEnvironment) -> list[str]:
    return [note for reason, note in env.events if reason == "VolumesAdopted"]


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 3, 5])
@pytest.mark.parametrize("bootstrap", [{}, FROM_BACKUP], ids=["empty", "from-backup"])
def test_recreated_cluster_continues_with_its_data(replicas: int, bootstrap: Object) -> None:
    env = ready_cluster(bootstrap=bootstrap)
    secrets = [copy.deepcopy(env.objects["Secret", f"{NAME}-{each}"]) for each in ("root", "ca")]
    cluster_id, last = delete_cluster(env), env.groups[1].last

    env.put(resource(replicas=replicas, bootstrap=bootstrap))
    run(env)

    assert READY == conditions(env)["Ready"]
    assert (cluster_id, 1) == (status(env)["clusterID"], status(env)["incarnation"])
    assert (replicas, True) == (len(voters(env)), env.groups[1].last > last)
    assert secrets == [env.objects["Secret", f"{NAME}-{each}"] for each in ("root", "ca")]
    assert not [name for kind, name in env.objects if kind == "Job"]
    (event,) = adoption_events(env)
    assert bool(bootstrap) == ("spec.bootstrap.source is ignored" in event)


@pytest.mark.slow
def test_recreated_cluster_is_never_reported_as_new() -> None:
    env = ready_cluster()
    delete_cluster(env)
    env.put(resource())
    operator, messages = Operator(env), set()

    for _ in range(5):
        asyncio.run(operator.tick())
        messages |= {each["message"] for each in status(env).get("conditions", ())}

    assert "the cluster has not started from its existing volumes yet" in messages
    assert "the cluster has not been bootstrapped yet" not in messages


@pytest.mark.slow
def test_pod_of_deleted_cluster_on_dead_node_delays_only_its_own_member() -> None:
    env = ready_cluster()
    env.kubelet_down = {3}

    env.put(resource())
    run(env)

    assert "True" == conditions(env)["Available"][0]
    assert "orders-3 of the deleted FaunaCluster" in ready_message(env)


@pytest.mark.slow
def test_discarding_applies_only_to_the_cluster_that_it_names() -> None:
    env = ready_cluster(replicas=1)
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)
    spec = resource(replicas=1, bootstrap={"discardVolumes": [delete_cluster(env)]})
    env.groups.clear()
    env.latest_writer = 0
    env.put(spec)
    run(env)
    assert (READY, [3], [1, 2]) == (conditions(env)["Ready"], voters(env), quarantined(env))

    cluster_id = delete_cluster(env)
    env.put(spec)
    run(env)

    assert (READY, cluster_id) == (conditions(env)["Ready"], status(env)["clusterID"])


@pytest.mark.slow
@pytest.mark.parametrize("copied", [False, True])
def test_quarantined_volume_is_not_adopted_even_if_it_is_the_only_one(copied: bool) -> None:
    env = ready_cluster(replicas=1)
    cluster_id, key = delete_cluster(env), (PVC, f"data-{NAME}-1")
    env.objects[key]["metadata"]["labels"][names.QUARANTINED] = "true"
    if copied:
        recreate(env, key)
    env.groups.clear()
    env.latest_writer = 0

    env.put(resource(replicas=1))
    run(env)

    assert READY == conditions(env)["Ready"]
    assert cluster_id != status(env)["clusterID"]
    assert ([2], [1]) == (voters(env), quarantined(env))
    assert [] == adoption_events(env)


@pytest.mark.slow
@pytest.mark.parametrize("copied", [False, True])
def test_volumes_of_two_clusters_wait_until_one_is_discarded(copied: bool) -> None:
    env = ready_cluster()
    cluster_id, other = delete_cluster(env), "f" * 32
    annotations = env.objects[PVC, f"data-{NAME}-3"]["metadata"]["annotations"]
    annotations[names.IDENTITY] = annotations[names.IDENTITY].replace(cluster_id, other)
    disk(env, 3).cluster_id = other
    env.put(resource())
    if copied:
        restore_namespace(env)
    run(env)
    assert (("False", "InconsistentVolumes"), []) == (conditions(env)["Ready"], env.pods())
    assert all(each in ready_message(env) for each in (other, "spec.bootstrap.discardVolumes"))

    env.objects[names.KIND, NAME]["spec"]["bootstrap"] = {"discardVolumes": [other]}
    run(env)

    assert (READY, cluster_id) == (conditions(env)["Ready"], status(env)["clusterID"])


def copies(what: str) -> RestoreEnvironment:
    """Return a cluster whose volumes were replaced by copies. That of member 2 is the newest."""
    spec = {"bootstrap": FROM_BACKUP, "backup": {"storeRef": store_ref({"s3": {"bucket": "b"}})}}
    env = ready_cluster(**spec)
    disk(env, 2).last += 10
    if what.startswith("namespace"):
        original = status(env)
        restore_namespace(env)
        if what == "namespace with status":
            env.objects[names.KIND, NAME]["status"] = original
        return env
    for key in list(env.objects):
        if key[0] == PVC:
            recreate(env, key)
            if what == "bare snapshots":
                env.objects[key]["metadata"] |= {"labels": {}, "annotations": {}}
        elif key[0] == "Pod" or (key[0] != "Node" and what != "under a living cluster"):
            del env.objects[key]
    if what != "under a living cluster":
        env.put(resource(**spec))
    return env


@pytest.mark.slow
@pytest.mark.parametrize(
    "what",
    ["namespace", "namespace with status", "PVCs", "bare snapshots", "under a living cluster"],
)
def test_copies_start_new_incarnation_from_most_complete_one(what: str) -> None:
    env = copies(what)
    cluster_id, original = disk(env, 2).cluster_id, copy.deepcopy(env.groups[1])

    run(env)

    assert READY == conditions(env)["Ready"]
    assert (cluster_id, 2) == (status(env)["clusterID"], status(env)["incarnation"])
    assert ([2, 4, 5], [1, 3]) == (voters(env), quarantined(env))
    assert original == env.groups[1], "a member ran in the original's incarnation"
    storage = desired_of(env.objects[names.KIND, NAME]).spec.backup.storage
    assert storage is not None
    assert storage.location.startswith("s3://b/copy-")
    assert 1 == len(adoption_events(env))

    delete_cluster(env)
    env.put(resource())
    run(env)

    assert (READY, 2) == (conditions(env)["Ready"], status(env)["incarnation"])
    assert storage.location.endswith(status(env)["backupSubpath"])


@pytest.mark.slow
def test_automatic_restore_of_a_copy_reads_its_own_subfolder() -> None:
    env = copies("PVCs")
    run(env)
    env.objects[names.KIND, NAME]["spec"]["backup"]["autoRestore"] = {"enabled": True}
    for member_id in voters(env):
        env.destroy_volume(member_id)
    for _ in range(3):
        run(env)

    [name] = env.restores()
    source = env.objects[RESTORE, name]["spec"]["source"]
    assert status(env)["backupSubpath"] == source["subfolder"]
    assert 2 == source["incarnation"]


@pytest.mark.slow
def test_restored_status_without_volumes_never_continues_the_original() -> None:
    """Otherwise the automatic restore would start a new incarnation in the original's archive."""
    backup = {"storeRef": store_ref({"s3": {"bucket": "b"}}), "autoRestore": {"enabled": True}}
    original, env = ready_cluster(replicas=1, backup=backup), RestoreEnvironment()
    metadata = {"name": NAME, "namespace": NAMESPACE}
    env.put({**resource(replicas=1, backup=backup), "metadata": metadata})
    env.objects[names.KIND, NAME]["status"] = merged(
        status(original), {"internal": {"observedUID": "the original"}}
    )

    run(env)

    assert (READY, {}) == (conditions(env)["Ready"], env.restores())
    assert status(original)["clusterID"] != status(env)["clusterID"]


def test_adoption_of_copies_survives_a_crash_at_any_write() -> None:
    template = copies("PVCs")
    for writes in sample(range(18), 2):
        env = template.copy()
        env.faults.crash_after = writes
        with contextlib.suppress(Crash):
            run(env)
        run(env)
        assert (writes, [2, 4, 5], 2) == (writes, voters(env), status(env)["incarnation"])


def test_copy_that_cannot_be_read_is_not_assumed_to_be_older() -> None:
    env = copies("PVCs")
    env.job_fails = True

    run(env)

    assert (("False", "InconsistentVolumes"), []) == (conditions(env)["Ready"], env.pods())


@pytest.mark.slow
def test_one_copy_in_a_running_cluster_is_replaced_and_never_started() -> None:
    env = ready_cluster()
    del env.objects["Pod", f"{NAME}-3"]
    recreate(env, (PVC, f"data-{NAME}-3"))
    last = disk(env, 3).last

    run(env)

    assert ([1, 2, 4], 1, last) == (voters(env), status(env)["incarnation"], disk(env, 3).last)


@pytest.mark.slow
@pytest.mark.parametrize("everything", [False, True])
def test_completed_restores_are_not_repeated(everything: bool) -> None:
    env = ready_cluster(replicas=1)
    for name in ("first", "second"):
        env.request_restore(EXTERNAL, name, safetyBackup=False)
        run(env)

    if everything:
        restore_namespace(env)
    else:
        recreate(env, (RESTORE, "first"))
    run(env)

    assert {"first": "Completed", "second": "Completed"} == env.restores()
    assert "was not repeated" in restore_status(env, "first")["message"]
    assert ([3], READY) == (voters(env), conditions(env)["Ready"])


def request_new_cluster(env: RestoreEnvironment, name: str) -> None:
    target = {"newCluster": {"name": NAME, "spec": resource(replicas=1)["spec"]}}
    metadata = {"name": name, "namespace": NAMESPACE}
    env.put({"kind": RESTORE, "metadata": metadata, "spec": {"source": EXTERNAL, "target": target}})


@pytest.mark.slow
@pytest.mark.parametrize(("name", "phase"), [("first", "Completed"), ("other", "Failed")])
def test_restore_to_new_cluster_never_replaces_retained_data(name: str, phase: str) -> None:
    env = new_environment()
    del env.objects[names.KIND, NAME]
    request_new_cluster(env, "first")
    run(env)
    assert {"first": "Completed"} == env.restores()
    cluster_id = delete_cluster(env)
    del env.objects[RESTORE, "first"]

    request_new_cluster(env, name)
    run(env)

    assert ({name: phase}, cluster_id) == (env.restores(), status(env)["clusterID"])
    assert [1] == voters(env)


def stray_copy(env: RestoreEnvironment, saved: Object, **annotations: str) -> None:
    """Create a PVC from `saved`, as a restore does that was taken of an earlier FaunaCluster."""
    stray = copy.deepcopy(saved)
    stray["metadata"]["annotations"] |= {names.CLUSTER_UID: "earlier", **annotations}
    uid = env.put(stray)["metadata"]["uid"]
    env.disks[uid] = copy.copy(env.disks[saved["metadata"]["uid"]])


def pod_uids(env: RestoreEnvironment, *member_ids: int) -> list[str]:
    return [env.objects["Pod", f"{NAME}-{each}"]["metadata"]["uid"] for each in member_ids]


@pytest.mark.slow
@pytest.mark.parametrize("replaced", [False, True])
def test_copy_from_an_earlier_resource_never_stops_a_running_cluster(replaced: bool) -> None:
    env = ready_cluster()
    saved, saved_pod = env.objects[PVC, f"data-{NAME}-3"], env.objects["Pod", f"{NAME}-3"]
    pods = pod_uids(env, 1, 2)
    env.destroy_volume(3)
    if replaced:
        run(env)

    stray_copy(env, saved)
    env.put({**saved_pod, "metadata": {**saved_pod["metadata"], "ownerReferences": []}})
    last = disk(env, 3).last
    run(env)

    assert (READY, 1) == (conditions(env)["Ready"], status(env)["incarnation"])
    assert ([1, 2, 4], pods, last) == (voters(env), pod_uids(env, 1, 2), disk(env, 3).last)
    assert [{"name": f"data-{NAME}-3"}] == status(env)["quarantinedVolumes"], "it must not expire"


@pytest.mark.slow
def test_copy_that_arrives_after_an_empty_cluster_has_started_can_still_be_used() -> None:
    env = ready_cluster(replicas=1)
    saved, cluster_id = env.objects.pop((PVC, f"data-{NAME}-1")), delete_cluster(env)
    groups, env.groups = env.groups, {}
    env.put(resource(replicas=1))
    run(env)
    pods, empty = pod_uids(env, 2), status(env)["clusterID"]

    stray_copy(env, saved)
    run(env)
    assert (("False", "InconsistentVolumes"), pods) == (conditions(env)["Ready"], pod_uids(env, 2))
    assert f"create it again with {empty}" in ready_message(env)

    delete_cluster(env)
    env.groups = groups
    env.put(resource(replicas=1, bootstrap={"discardVolumes": [empty]}))
    run(env)
    assert (READY, cluster_id) == (conditions(env)["Ready"], status(env)["clusterID"])


@pytest.mark.slow
def test_copies_that_have_the_labels_of_a_cluster_with_another_name_are_adopted() -> None:
    env = copies("PVCs")
    for member_id in (1, 2, 3):
        env.objects[PVC, f"data-{NAME}-{member_id}"]["metadata"]["labels"][names.CLUSTER] = "prod"

    run(env)

    assert (READY, [2, 4, 5]) == (conditions(env)["Ready"], voters(env))


@pytest.mark.slow
def test_unlabelled_copies_replace_all_volumes_of_a_hibernated_cluster() -> None:
    env = ready_cluster()
    spec = env.objects[names.KIND, NAME]["spec"]
    for field in ("hibernated", "paused"):
        spec[field] = True
        run(env)
    disk(env, 2).last += 10
    for member_id in (1, 2, 3):
        key = PVC, f"data-{NAME}-{member_id}"
        recreate(env, key)
        env.objects[key]["metadata"] |= {"labels": {}, "annotations": {}}

    del spec["hibernated"], spec["paused"]
    run(env)

    assert (READY, [2, 4, 5]) == (conditions(env)["Ready"], voters(env))


@pytest.mark.slow
def test_namespace_restore_without_the_ca_generates_a_new_one() -> None:
    env = ready_cluster(replicas=1)
    restore_namespace(env)
    del env.objects["Secret", f"{NAME}-ca"]
    for item in env.objects.values():
        item["metadata"].pop("ownerReferences", None)

    run(env)

    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
def test_no_member_is_created_until_the_root_secret_is_restored() -> None:
    """Its pod would report that it cannot mount the operator's internal copy of the Secret."""
    env = ready_cluster(replicas=1)
    delete_cluster(env)
    env.put(resource(replicas=1, auth={"rootSecret": {"name": "mine"}}))
    run(env)
    assert (("False", "RootSecretMissing"), []) == (conditions(env)["Ready"], env.pods())

    env.put({**env.objects["Secret", f"{NAME}-root"], "metadata": {"name": "mine"}})
    run(env)

    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
def test_second_copy_from_the_same_snapshots_takes_its_own_base_backup() -> None:
    env = copies("bare snapshots")
    second = env.copy()
    run(env)
    second.objects |= {key: item for key, item in env.objects.items() if key[0] == "FaunaBackup"}

    run(second)

    assert 2 == sum(kind == "FaunaBackup" for kind, _ in second.objects)


def persistent_volume(env: RestoreEnvironment, policy: str = "Retain", **claim: str) -> str:
    """Create a PersistentVolume that is reserved for the PVC of member 1, and return its UID."""
    reference = {"namespace": NAMESPACE, "name": f"data-{NAME}-1", **claim}
    spec = {"claimRef": reference, "persistentVolumeReclaimPolicy": policy}
    stored = env.put({"kind": "PersistentVolume", "metadata": {"name": "pv-1"}, "spec": spec})
    return str(stored["metadata"]["uid"])


@pytest.mark.slow
@pytest.mark.parametrize("bootstrap", [{}, FROM_BACKUP], ids=["empty", "from-backup"])
@pytest.mark.parametrize("decision", ["bind", "discard"])
def test_cluster_waits_for_the_volumes_that_outlived_its_namespace(
    decision: str, bootstrap: Object
) -> None:
    env = ready_cluster(replicas=1)
    saved, cluster_id = env.objects[PVC, f"data-{NAME}-1"], status(env)["clusterID"]
    env.objects = {key: item for key, item in env.objects.items() if key[0] == "Node"}
    uid = persistent_volume(env, uid=saved["metadata"]["uid"])
    env.put(resource(replicas=1, bootstrap=bootstrap))
    run(env)
    assert ("True", "UnclaimedVolumes") == conditions(env)["Stalled"]
    assert all(each in ready_message(env) for each in ("pv-1", uid, f"data-{NAME}-1"))
    assert not [kind for kind, _ in env.objects if kind in (PVC, "Job")]

    if decision == "bind":
        stray_copy(env, saved)
    else:
        env.groups.clear()
        env.objects[names.KIND, NAME]["spec"]["bootstrap"] = {**bootstrap, "discardVolumes": [uid]}
    run(env)

    assert READY == conditions(env)["Ready"]
    assert (decision == "bind") == (cluster_id == status(env)["clusterID"])


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("policy", "claim"), [("Retain", {}), ("Delete", {"uid": "gone"})], ids=["static", "deleted"]
)
def test_volume_that_retains_no_data_does_not_delay_a_new_cluster(
    policy: str, claim: dict[str, str]
) -> None:
    env = new_environment(replicas=1)
    persistent_volume(env, policy, **claim)

    run(env)

    assert READY == conditions(env)["Ready"]


def tick_until(env: RestoreEnvironment, name: str, phase: str) -> None:
    operator = Operator(env)
    for _ in range(100):
        if env.restores()[name] == phase:
            return
        asyncio.run(operator.tick())
    raise AssertionError(f"FaunaRestore {name} never reached {phase}")


@pytest.mark.slow
def test_restore_that_is_created_again_continues_with_the_cluster_that_it_created() -> None:
    env = new_environment()
    del env.objects[names.KIND, NAME]
    request_new_cluster(env, "first")
    tick_until(env, "first", "Creating")
    asyncio.run(Operator(env).tick())

    recreate(env, (RESTORE, "first"))
    run(env)

    assert {"first": "Completed"} == env.restores()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("phase", "outcome", "incarnation"),
    [
        ("Fencing", "Failed", 1),
        ("Restoring", "Failed", 1),
        ("Starting", "Completed", 2),
        ("ScalingUp", "Completed", 2),
    ],
)
def test_restore_reports_its_true_outcome_if_the_cluster_is_replaced_meanwhile(
    phase: str, outcome: str, incarnation: int
) -> None:
    env = ready_cluster()
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    if phase == "Restoring":  # It lasts only while the Job runs.
        tick_until(env, "back", "Fencing")
        with patch.object(env, "_run_job"):
            tick_until(env, "back", phase)
    tick_until(env, "back", phase)

    delete_cluster(env)
    env.put(resource())
    run(env)

    assert (READY, incarnation) == (conditions(env)["Ready"], status(env)["incarnation"])
    assert {"back": outcome} == env.restores()


def test_restore_whose_cluster_is_deleted_after_the_point_of_no_return_says_so() -> None:
    env = ready_cluster(replicas=1)
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    tick_until(env, "back", "Starting")

    delete_cluster(env)
    run(env)

    assert "volumes hold the restored data" in restore_status(env, "back")["message"]


def test_lone_unlabelled_copy_of_a_newer_incarnation_is_not_preferred() -> None:
    """It may hold a restore that was cancelled before its point of no return."""
    env = copies("bare snapshots")
    disk(env, 2).incarnation += 1

    run(env)

    assert ("False", "InconsistentVolumes") == conditions(env)["Ready"]
