"""Scenario tests of hibernation, restarts, requested replacements and storage class changes."""

import asyncio
import contextlib
import copy
import itertools
from functools import cache
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model import names
from fauna_operator.model.objects import Object
from support.effort import sample
from support.k8s import fake_restore
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import (
    MISSING_CLASS,
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)
from support.k8s.stores import store_ref

PVC = "PersistentVolumeClaim"
READY = ("True", "AllMembersReady")
REMOVE_FIRST = {"minReadyDuration": "0s", "allowRemoveFirst": True}


def run(env: ClusterEnvironment, *, step_s: float = 0.0) -> None:
    """Converge with a new operator process. With `step_s`, also let minutes of its time pass."""
    ticks = itertools.count()
    reconciler = ClusterReconciler(env, env, (NAMESPACE, NAME), clock=lambda: next(ticks) * step_s)
    for _ in range(12 if step_s else 1):
        asyncio.run(converge(env, reconciler))


@cache
def _converged(replicas: int) -> ClusterEnvironment:
    env = new_environment(replicas=replicas)
    run(env)
    return env


def ready_cluster(replicas: int = 3, **changes: Any) -> ClusterEnvironment:
    """Return a converged cluster whose spec then received `changes`."""
    env = _converged(replicas).copy()
    env.log.clear()
    edit(env, **changes)
    return env


def edit(env: ClusterEnvironment, **spec: Any) -> None:
    resource = env.objects[names.KIND, NAME]
    resource["spec"] |= spec
    resource["metadata"]["generation"] += 1
    env._bump_version(resource)


def recreate(env: ClusterEnvironment) -> None:
    """Delete the FaunaCluster and create it from its manifest, with a new UID and no status."""
    old = env.objects.pop((names.KIND, NAME))
    env.collect_garbage(old["metadata"]["uid"])
    env.put({key: value for key, value in old.items() if key != "status"})


def status(env: ClusterEnvironment) -> Object:
    found: Object = env.objects[names.KIND, NAME]["status"]
    return found


def storage(name: str) -> Object:
    return {"size": "1Gi", "storageClassName": name}


def members(env: ClusterEnvironment) -> list[int]:
    return sorted([*env.voters, *env.learners])


def classes(env: ClusterEnvironment) -> set[str | None]:
    pvcs = (env.objects[PVC, f"data-{NAME}-{member_id}"] for member_id in members(env))
    return {pvc["spec"].get("storageClassName") for pvc in pvcs}


def uids(env: ClusterEnvironment, kind: str) -> set[str]:
    return {item["metadata"]["uid"] for key, item in env.objects.items() if key[0] == kind}


def changes(env: ClusterEnvironment) -> list[str]:
    """Return the operation of each membership change, in order."""
    return [line.split('"')[3] for line in env.log if line.startswith("/cluster/membership")]


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 4])
def test_hibernated_cluster_keeps_its_volumes_across_recreation_and_resumes(replicas: int) -> None:
    env = ready_cluster(replicas, hibernated=True)
    volumes, before = uids(env, PVC), (dict(env.voters), dict(env.learners))

    for step in (run, recreate, run):
        step(env)

    assert ([], "Hibernated") == (env.pods(), status(env)["phase"])
    assert replicas == len(status(env)["members"])
    assert "operation" not in status(env)
    found = conditions(env)
    assert {("False", "Hibernated")} == {found[kind] for kind in ("Available", "Degraded")}
    assert ("True", "Hibernated") == found["Suspended"]
    assert not {"Stalled", "Reconciling"} & set(found)

    edit(env, hibernated=False)
    asyncio.run(ClusterReconciler(env, env, (NAMESPACE, NAME)).reconcile())
    assert "Starting" == status(env)["phase"]
    run(env)

    assert (READY, volumes) == (conditions(env)["Ready"], uids(env, PVC))
    assert before == (env.voters, env.learners)
    reasons = {reason for reason, _ in env.events}
    assert {"Hibernated", "Resumed"} == reasons & {"Hibernated", "Resumed", "QuorumLost"}


@pytest.mark.slow
def test_hibernation_at_any_step_of_a_replacement_reports_no_loss_and_resumes() -> None:
    replacing = ready_cluster(1, replaceMembers=[1])
    while 1 in members(replacing):
        asyncio.run(ClusterReconciler(replacing, replacing, (NAMESPACE, NAME)).reconcile())
        replacing.run_kubelets()
        env = replacing.copy()

        edit(env, hibernated=True)
        run(env)
        assert ("False", "Hibernated") == conditions(env)["Degraded"]

        edit(env, hibernated=False)
        run(env)
        assert ([2], READY) == (members(env), conditions(env)["Ready"])


def test_hibernation_waits_until_a_member_with_a_terminating_pvc_is_replaced() -> None:
    """Stopping the only member would delete the only copy of the data."""
    env = ready_cluster(1, hibernated=True)
    env.objects[PVC, f"data-{NAME}-1"]["metadata"]["deletionTimestamp"] = "now"

    run(env)

    assert ([2], "Hibernated") == (members(env), status(env)["phase"])


@pytest.mark.slow
def test_total_loss_in_hibernation_is_reported_and_restored_only_after_resuming() -> None:
    backup = {
        "storeRef": store_ref({"pvc": {"claimName": "nas"}}),
        "autoRestore": {"enabled": True},
    }
    env = fake_restore.new_environment(replicas=1, backup=backup)
    operator = fake_restore.Operator(env)
    for hibernated in (False, True):
        edit(env, hibernated=hibernated)
        asyncio.run(fake_restore.converge(env, operator))

    env.destroy_volume(1)
    asyncio.run(fake_restore.converge(env, operator))
    assert ({}, ("True", "VolumeLost")) == (env.restores(), conditions(env)["Degraded"])

    edit(env, hibernated=False)
    asyncio.run(fake_restore.converge(env, operator))
    assert ["Completed"] == list(env.restores().values())


@pytest.mark.slow
def test_recovery_requested_in_hibernation_waits_and_discards_no_member() -> None:
    env = fake_restore.new_environment()
    operator = fake_restore.Operator(env)
    for hibernated in (False, True):
        edit(env, hibernated=hibernated)
        asyncio.run(fake_restore.converge(env, operator))

    env.request_restore({"survivingMember": {"auto": True}}, "rescue")
    asyncio.run(fake_restore.converge(env, operator))
    assert "is hibernated" in fake_restore.restore_status(env, "rescue")["message"]

    edit(env, hibernated=False)
    asyncio.run(fake_restore.converge(env, operator))
    assert ({"rescue": "Failed"}, [1, 2, 3]) == (env.restores(), fake_restore.voters(env))


@pytest.mark.slow
def test_restart_deletes_each_pod_once() -> None:
    env = ready_cluster(restartRequestedAt="2026-01-01T00:00:00Z")

    for step in (run, run, recreate, run):
        step(env)

    deleted = [line for line in env.log if line.startswith("delete Pod")]
    assert [f"delete Pod {NAME}-{member_id}" for member_id in (2, 3, 1)] == deleted


def test_removing_the_restart_request_restarts_nothing() -> None:
    """A GitOps tool removes the field that the plugin has set."""
    env = ready_cluster(1, restartRequestedAt="2026-01-01T00:00:00Z")
    run(env)
    pods = uids(env, "Pod")

    del env.objects[names.KIND, NAME]["spec"]["restartRequestedAt"]
    edit(env)
    run(env)

    assert (pods, READY) == (uids(env, "Pod"), conditions(env)["Ready"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("replicas", "listed", "expected"),
    [(1, [1], [2]), (3, [1], [2, 3, 4]), (3, [1, 2, 3], [4, 5, 6]), (4, [4], [1, 2, 3, 5])],
)
def test_listed_member_is_replaced_once_and_adding_comes_first(
    replicas: int, listed: list[int], expected: list[int]
) -> None:
    env = ready_cluster(replicas, replaceMembers=listed, selfHealing={"enabled": False})

    for step in (run, recreate, run):
        step(env)

    assert (expected, READY) == (members(env), conditions(env)["Ready"])
    steps = [op for op in changes(env) if op != "promote"]
    assert ["add_learner", "remove"] * len(listed) == steps
    kept = [volume["name"] for volume in status(env)["quarantinedVolumes"]]
    assert [f"data-{NAME}-{member_id}" for member_id in listed] == kept


@pytest.mark.slow
def test_listed_leader_is_not_the_source_of_the_new_member() -> None:
    env = ready_cluster(replaceMembers=[1])

    run(env)

    assert next(line for line in env.log if line.startswith("/")).startswith("/cluster/transfer")


@pytest.mark.slow
def test_new_cluster_from_a_manifest_with_old_entries_replaces_nothing() -> None:
    env = new_environment(replaceMembers=[2])

    run(env)

    assert ([3, 4, 5], False) == (members(env), "remove" in changes(env))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("listed", "replicas", "expected"), [([2, 4], 3, [1, 3, 5]), ([1, 2], 1, [3])]
)
def test_listed_id_that_no_member_has_is_never_assigned(
    listed: list[int], replicas: int, expected: list[int]
) -> None:
    env = ready_cluster(1, replaceMembers=listed)
    edit(env, replicas=replicas)

    run(env)

    assert (expected, READY) == (members(env), conditions(env)["Ready"])
    assert listed.count(1) == changes(env).count("remove")


@pytest.mark.slow
def test_listed_lost_member_is_replaced_although_self_healing_is_off() -> None:
    env = ready_cluster(replaceMembers=[3], selfHealing={"enabled": False})
    del env.objects[PVC, f"data-{NAME}-3"], env.objects["Pod", f"{NAME}-3"]

    run(env)

    assert ([1, 2, 4], READY) == (members(env), conditions(env)["Ready"])


def test_replacement_happens_once_despite_a_crash_and_recreation_at_any_write() -> None:
    complete = ready_cluster(1, replaceMembers=[1])
    run(complete)
    for writes in sample(range(len(complete.log)), 2):
        env = ready_cluster(1, replaceMembers=[1])
        env.faults.crash_after = writes
        with contextlib.suppress(Crash):
            run(env)

        recreate(env)
        run(env)

        assert (writes, complete.index) == (writes, env.index)  # counts membership changes
        assert (writes, 1, READY) == (writes, len(members(env)), conditions(env)["Ready"])


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 4])
def test_storage_class_change_replaces_every_member(replicas: int) -> None:
    env = ready_cluster(replicas, storage=storage("fast"))

    run(env)

    assert ({"fast"}, READY) == (classes(env), conditions(env)["Ready"])
    assert list(range(replicas + 1, 2 * replicas + 1)) == members(env)


@pytest.mark.slow
def test_storage_class_change_does_not_use_up_the_healing_limit() -> None:
    env = ready_cluster(storage=storage("fast"))
    run(env)

    del env.objects[PVC, f"data-{NAME}-6"], env.objects["Pod", f"{NAME}-6"]
    run(env)

    assert [4, 5, 7] == members(env)


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 4])
@pytest.mark.parametrize("correction", [{"size": "1Gi"}, storage("fast")], ids=["revert", "fast"])
def test_missing_storage_class_costs_no_member(replicas: int, correction: Object) -> None:
    env = ready_cluster(replicas, storage=storage(MISSING_CLASS))
    pods = uids(env, "Pod")

    run(env, step_s=5)

    assert (["add_learner"], True) == (changes(env), pods < uids(env, "Pod"))
    found = conditions(env)
    assert ("False", "True", "False") == tuple(
        found[kind][0] for kind in ("Ready", "Available", "Degraded")
    )
    assert "StorageClass" == status(env)["members"][0]["pendingReplacement"]

    edit(env, storage=correction)
    run(env)

    assert ({correction.get("storageClassName")}, READY) == (classes(env), conditions(env)["Ready"])
    assert replicas == len(members(env))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("correction", [{"size": "1Gi"}, storage("fast")], ids=["default", "fast"])
def test_new_cluster_starts_once_its_storage_class_is_corrected(correction: Object) -> None:
    env = new_environment(replicas=1, storage=storage(MISSING_CLASS))
    run(env)

    edit(env, storage=correction)
    run(env)

    assert ([1], READY) == (members(env), conditions(env)["Ready"])


@pytest.mark.slow
def test_class_that_a_webhook_substitutes_causes_no_replacement() -> None:
    env = ready_cluster(1, storage=storage("fast"))
    run(env)

    env.objects[PVC, f"data-{NAME}-2"]["spec"]["storageClassName"] = "fast-encrypted"
    run(env)

    assert [2] == members(env)


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "expected"), [(1, [1]), (3, [1, 3, 4])])
def test_member_is_removed_first_only_if_allowed_and_never_the_last(
    replicas: int, expected: list[int]
) -> None:
    env = ready_cluster(replicas, replaceMembers=[min(2, replicas)])
    env.nodes = replicas
    run(env, step_s=5)
    assert (["add_learner"], "Unschedulable") == (changes(env), conditions(env)["Ready"][1])

    edit(env, updateStrategy=REMOVE_FIRST)
    run(env, step_s=5)

    assert expected == sorted(env.voters)


@pytest.mark.slow
def test_member_is_not_removed_first_for_a_volume_that_cannot_be_provisioned() -> None:
    env = ready_cluster(storage=storage(MISSING_CLASS), updateStrategy=REMOVE_FIRST)
    run(env)
    env.objects["Pod", f"{NAME}-4"]["metadata"]["creationTimestamp"] = "2020-01-01T00:00:00Z"
    regarding = copy.deepcopy(env.objects[PVC, f"data-{NAME}-4"]["metadata"])
    event = {"reason": "ProvisioningFailed", "type": "Warning", "regarding": regarding}
    env.put({"kind": "Event", "metadata": {"name": "event"}, **event})

    run(env, step_s=5)

    assert [1, 2, 3] == sorted(env.voters)


def test_blocked_drain_is_explained_and_disabling_the_budget_deletes_it() -> None:
    env = ready_cluster(1)
    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    node = {"metadata": {"name": "n1"}, "spec": {"unschedulable": True}, "status": ready}
    env.put({"kind": "Node", **node})
    env.objects["Pod", f"{NAME}-1"]["spec"]["nodeName"] = "n1"
    run(env)
    assert ("False", "DrainBlocked") == conditions(env)["Degraded"]
    assert f"kubectl fauna member replace {NAME} {NAME}-1" in dict(env.events)["DrainBlocked"]

    edit(env, podDisruptionBudget={"enabled": False})
    run(env)

    assert ("False", "FullRedundancy") == conditions(env)["Degraded"]
    assert ("PodDisruptionBudget", NAME) not in env.objects
