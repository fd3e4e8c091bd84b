"""Scenario tests of restores, running the restore and cluster controllers together."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.errors import Refused, Stale
from fauna_operator.model import names
from fauna_operator.model.objects import Object
from fauna_operator.runtime.workqueue import ReconcileLoop
from support.effort import by_effort, sample
from support.k8s.api_faults import Crash
from support.k8s.copies import built_once
from support.k8s.fake_cluster import NAME, NAMESPACE, conditions, resource
from support.k8s.fake_restore import (
    AUTO,
    EXTERNAL,
    RESTORED_LAST,
    Operator,
    RestoreEnvironment,
    converge,
    new_environment,
    restore_status,
    voters,
)

LONG_AGO = "2020-01-01T00:00:00Z"


def run(env: RestoreEnvironment) -> None:
    asyncio.run(converge(env, Operator(env)))


@built_once
def ready_cluster(replicas: int = 3) -> RestoreEnvironment:
    env = new_environment(replicas=replicas)
    run(env)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    return env


def volumes(env: RestoreEnvironment) -> set[str]:
    return {name for kind, name in env.objects if kind == "PersistentVolumeClaim"}


def cluster_without_quorum() -> RestoreEnvironment:
    """Return a cluster that has permanently lost two volumes. Member 2 survives."""
    env = ready_cluster()
    for member_id in (1, 3):
        env.destroy_volume(member_id)
    run(env)
    return env


@pytest.mark.slow
def test_recovery_from_one_survivor_scales_back_to_three() -> None:
    env = cluster_without_quorum()
    assert ("False", "QuorumLost") == conditions(env)["Available"]
    last = env.groups[1].last

    env.request_restore(AUTO, "again")
    run(env)

    assert {"again": "Completed"} == env.restores()
    assert [2, 4, 5] == voters(env)
    assert env.groups[2].open
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    reported = restore_status(env, "again")
    assert ("orders-2", 1, 2, last) == (
        reported["survivor"],
        reported["oldIncarnation"],
        reported["newIncarnation"],
        reported["restoredIndex"],
    )


@pytest.mark.slow
def test_recovery_reports_possible_data_loss_as_a_time_range() -> None:
    env = ready_cluster()
    operator = Operator(env)
    asyncio.run(operator.tick())
    behind = env.running(2)
    assert behind is not None
    for member_id in (1, 3):
        env.destroy_volume(member_id)
    behind.last -= 4
    asyncio.run(converge(env, operator))

    env.request_restore(AUTO, "again")
    asyncio.run(converge(env, operator))

    reported = restore_status(env, "again")
    assert "Completed" == reported["phase"]
    loss = reported["possibleDataLoss"]
    assert loss["after"] < loss["until"] <= reported["completedAt"]
    assert f"any writes between {loss['after']} and {loss['until']} are lost" in reported["message"]


@pytest.mark.slow
def test_restore_assigns_no_id_that_is_listed_for_replacement() -> None:
    env = ready_cluster()
    env.objects["FaunaCluster", NAME]["spec"]["replaceMembers"] = [4, 6]

    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)

    assert ("orders-5", [5, 7, 8]) == (restore_status(env, "back")["survivor"], voters(env))
    assert [] == [line for line in env.log if '"remove"' in line]


def test_recovery_fails_while_cluster_has_a_leader() -> None:
    env = ready_cluster()

    env.request_restore(AUTO, "again")
    run(env)

    assert {"again": "Failed"} == env.restores()
    assert [1, 2, 3] == voters(env)
    assert 1 == env.current_incarnation()


def test_recovery_waits_while_unreachable_members_may_be_serving() -> None:
    env = ready_cluster()
    env.unreachable = {1, 2}

    env.request_restore(AUTO, "again")
    run(env)

    assert {"again": "Accepted"} == env.restores()
    assert env.leader_of(1) in (1, 2)
    assert ["orders-1", "orders-2", "orders-3"] == env.pods()


@pytest.mark.slow
def test_fencing_waits_for_pod_on_unresponsive_node() -> None:
    """The member may still be serving until its pod has certainly terminated."""
    env = ready_cluster(replicas=5)
    for member_id in (1, 2, 3):
        env.destroy_volume(member_id)
    env.kubelet_down = {5}
    env.request_restore(AUTO, "again")
    run(env)
    assert {"again": "Fencing"} == env.restores()
    assert 1 == env.current_incarnation()

    env.kubelet_down = set()
    run(env)

    assert {"again": "Completed"} == env.restores()
    assert 5 == len(voters(env))


@pytest.mark.slow
def test_in_place_restore_rebuilds_cluster_on_new_volumes() -> None:
    env = ready_cluster()
    before = volumes(env)

    env.request_restore(EXTERNAL, "back")
    run(env)

    assert {"back": "Completed"} == env.restores()
    assert [4, 5, 6] == voters(env)
    assert ("FaunaBackup", "back-safety") in env.objects
    reported = restore_status(env, "back")
    assert (RESTORED_LAST, 2) == (reported["restoredIndex"], reported["newIncarnation"])
    assert before <= volumes(env)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


def test_cluster_keeps_serving_while_backup_is_unreadable() -> None:
    """A mistyped Secret or bucket name must not cause downtime."""
    env = ready_cluster()
    env.unreadable = True

    env.request_restore(EXTERNAL, "back")
    run(env)

    assert {"back": "Validating"} == env.restores()
    assert 3 == len(env.pods())
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


async def ticks(operator: Operator, count: int) -> None:
    for _ in range(count):
        await operator.tick()


@pytest.mark.slow
def test_members_restart_when_quota_rejects_restore_volume() -> None:
    env = ready_cluster()

    async def create(manifest: Object) -> Object:
        if manifest["kind"] == "PersistentVolumeClaim":
            raise Refused("exceeded quota: three", code="403")
        return await RestoreEnvironment.create(env, manifest)

    env.create = create  # type: ignore[method-assign]
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)

    assert "exceeded quota" in restore_status(env, "back")["message"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_restore_job_ignores_image_changed_during_restore() -> None:
    """The members are stopped by then, and only their previous image is known to start."""
    env = ready_cluster()
    operator = Operator(env)
    env.request_restore(EXTERNAL, "back")
    while env.restores()["back"] != "SafetyBackup":
        asyncio.run(ticks(operator, 1))
    cluster = env.objects["FaunaCluster", NAME]
    cluster["spec"]["image"] = {"tag": env.bad_tag}
    env._bump_version(cluster)
    while ("Job", "back-restore") not in env.objects:
        asyncio.run(ticks(operator, 1))

    pod = env.objects["Job", "back-restore"]["spec"]["template"]["spec"]
    assert env.can_pull(pod["containers"][0])


@pytest.mark.slow
def test_survivor_pod_evicted_during_fencing_is_recreated() -> None:
    """Fencing can wait for hours until a dead node is confirmed dead."""
    env = ready_cluster(5)
    operator = Operator(env)
    for member_id in (1, 2, 3):
        env.destroy_volume(member_id)
    env.kubelet_down = {5}
    env.request_restore(AUTO, "again")
    asyncio.run(ticks(operator, 20))
    survivor = restore_status(env, "again")["survivor"]
    del env.objects["Pod", survivor]
    asyncio.run(ticks(operator, 10))
    env.kubelet_down = set()
    run(env)

    assert "Completed" == restore_status(env, "again")["phase"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("writes", [1, 2, 3])
def test_bootstrap_from_backup_survives_operator_crash(writes: int) -> None:
    """The operator crashes `writes` writes after creating the restore Job."""

    def begin() -> RestoreEnvironment:
        return new_environment(bootstrap={"source": EXTERNAL, "timeout": "1h"})

    env = begin()
    asyncio.run(ticks(Operator(env), 16))
    job = next(at for at, line in enumerate(env.log) if "'Job'" in line)
    env = begin()
    env.faults.crash_after = job + writes
    with pytest.raises(Crash):
        asyncio.run(ticks(Operator(env), 30))
    run(env)

    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_restore_rejects_safety_backup_of_earlier_restore_with_same_name() -> None:
    """That backup lacks everything written since the first attempt."""
    env = ready_cluster()
    env.job_fails = True
    env.request_restore(EXTERNAL, "back")
    run(env)
    env.job_fails = False
    for kind, name in (("FaunaRestore", "back"), ("Job", "back-restore"), ("Job", "back-validate")):
        del env.objects[kind, name]
    env.objects["FaunaBackup", "back-safety"]["metadata"]["creationTimestamp"] = LONG_AGO

    env.request_restore(EXTERNAL, "back")
    run(env)

    assert {"back": "Failed"} == env.restores()
    assert "back-safety" in restore_status(env, "back")["message"]
    assert 1 == env.current_incarnation()


@pytest.mark.slow
def test_recovery_waits_for_members_whose_nodes_are_rebooting() -> None:
    """Their volumes may hold more entries than the survivor's."""
    env = ready_cluster()
    operator = Operator(env)
    behind = env.running(1)
    assert behind is not None
    env.kubelet_down = env.unreachable = {2, 3}
    for member_id in (2, 3):
        env.objects["Pod", f"{NAME}-{member_id}"]["status"]["phase"] = "Unknown"
    env.request_restore(AUTO, "again")
    for _ in range(10):
        asyncio.run(operator.tick())
    behind.last -= 4

    env.unschedulable, env.kubelet_down, env.unreachable = {2, 3}, set(), set()
    for member_id in (2, 3):
        del env.objects["Pod", f"{NAME}-{member_id}"]
    for _ in range(10):
        asyncio.run(operator.tick())
    assert {"again": "Accepted"} == env.restores()
    env.unschedulable = set()
    asyncio.run(converge(env, operator))

    assert {"again": "Failed"} == env.restores()
    assert ([1, 2, 3], 1) == (voters(env), env.current_incarnation())


@pytest.mark.slow
def test_recreated_resource_keeps_orphaned_pods_instead_of_restoring() -> None:
    """The backup in `spec.bootstrap` is older than the data of the running members."""
    bootstrap = {"source": EXTERNAL, "timeout": "1h"}
    env = new_environment(bootstrap=bootstrap)
    run(env)
    for item in env.objects.values():
        item["metadata"].pop("ownerReferences", None)
    pod = env.objects["Pod", "orders-1"]["metadata"]
    uid = env.put(resource(bootstrap=bootstrap))["metadata"]["uid"]

    run(env)

    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    assert ([1, 2, 3], 3) == (voters(env), len(volumes(env)))
    assert pod is env.objects["Pod", "orders-1"]["metadata"]
    assert [uid] == [owner["uid"] for owner in pod["ownerReferences"]]


@pytest.mark.slow
def test_failed_restore_job_leaves_cluster_unchanged() -> None:
    env = ready_cluster()
    env.job_fails = True

    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)

    assert {"back": "Failed"} == env.restores()
    assert [1, 2, 3] == voters(env)
    assert 1 == env.current_incarnation()
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_restore_job_is_deleted_when_its_pod_would_keep_a_deleted_pvc() -> None:
    env = ready_cluster()
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)
    env.request_restore(EXTERNAL, "again", safetyBackup=False)
    run(env)
    assert ("Job", "back-restore") in env.objects
    pvc = env.objects["PersistentVolumeClaim", f"data-{NAME}-4"]
    pvc["metadata"]["deletionTimestamp"] = LONG_AGO
    env._bump_version(pvc)

    run(env)

    assert ("Job", "back-restore") not in env.objects
    assert ("Job", "again-restore") in env.objects
    assert {"back": "Completed", "again": "Completed"} == env.restores()


@pytest.mark.slow
def test_deleting_restore_before_new_incarnation_cancels_it() -> None:
    env = ready_cluster()
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    operator = Operator(env)
    while env.alive():
        asyncio.run(operator.tick())
    del env.objects["FaunaRestore", "back"]

    run(env)

    assert [1, 2, 3] == voters(env)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_restore_survives_temporary_403_on_list() -> None:
    """An API server that has just started has not loaded its RBAC rules yet."""
    env = ready_cluster()
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    operator = Operator(env)
    while "data-orders-4" not in volumes(env):
        asyncio.run(ticks(operator, 1))

    async def find(kind: str, *args: Any, **kwargs: Any) -> list[Object]:
        if kind == "FaunaRestore":
            raise Refused("not yet", code="403")
        return await RestoreEnvironment.find(env, kind, *args, **kwargs)

    env.find = find  # type: ignore[method-assign]
    asyncio.run(ticks(operator, 5))
    del env.find
    run(env)

    assert "Completed" == restore_status(env, "back")["phase"]


@pytest.mark.slow
def test_stale_operator_does_not_recreate_pods_of_old_incarnation() -> None:
    env = ready_cluster()
    for name in env.pods():
        del env.objects["Pod", name]
    env.faults.crash_after = 1  # Crash after the status update, before any pod is created.
    with pytest.raises(Crash):
        asyncio.run(Operator(env).tick())
    env.save_stale_view()
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)
    assert [4, 5, 6] == voters(env)

    env.faults.stale = True
    with pytest.raises(Stale):
        asyncio.run(Operator(env).cluster.reconcile())
    env.faults.stale = False

    assert ["orders-4", "orders-5", "orders-6"] == env.pods()
    env.run_kubelets()


@pytest.mark.slow
def test_each_successive_restore_increments_incarnation_once() -> None:
    env = ready_cluster()
    env.request_restore(EXTERNAL, "one", safetyBackup=False)
    env.request_restore(EXTERNAL, "queued", safetyBackup=False)
    run(env)
    assert "the consent is void" in restore_status(env, "queued")["message"]
    env.request_restore(EXTERNAL, "two", safetyBackup=False)
    run(env)
    assert {"one": "Completed", "queued": "Failed", "two": "Completed"} == env.restores()
    assert 3 == env.current_incarnation()
    for member_id in voters(env)[:2]:
        env.destroy_volume(member_id)
    run(env)

    env.request_restore(AUTO, "three")
    run(env)

    assert "Completed" == env.restores()["three"]
    assert 4 == env.current_incarnation()
    assert 3 == len(voters(env))


STRIDE = by_effort(4, 4, 1)  # 1 tests every write
RESTARTS_MAX = 300
SCENARIOS: dict[str, Callable[[], RestoreEnvironment]] = {
    "recovery": cluster_without_quorum,
    "in place": ready_cluster,
}


def with_restore_request(scenario: str) -> RestoreEnvironment:
    env = SCENARIOS[scenario]()
    env.request_restore(AUTO if scenario == "recovery" else EXTERNAL, "it")
    env.log.clear()
    return env


@pytest.mark.sampled(1)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_restore_has_same_outcome_after_operator_crash_at_any_write(scenario: str) -> None:
    template = with_restore_request(scenario)
    env = template.copy()
    run(env)
    writes, outcome = len(env.log), (env.restores(), voters(env), env.current_incarnation())

    for n in sample(range(0, writes, STRIDE), 2):
        env = template.copy()
        env.faults.crash_after = n
        with pytest.raises(Crash):
            run(env)
        run(env)
        assert (n, outcome) == (n, (env.restores(), voters(env), env.current_incarnation()))


@pytest.mark.slow
@pytest.mark.sampled(1)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_restore_completes_when_operator_crashes_after_every_write(scenario: str) -> None:
    template = with_restore_request(scenario)
    env = template.copy()
    run(env)
    outcome = (env.restores(), voters(env), env.current_incarnation())

    env = template.copy()
    for _ in range(RESTARTS_MAX):
        env.faults.crash_after = 1
        try:
            run(env)
        except Crash:
            continue
        break

    assert outcome == (env.restores(), voters(env), env.current_incarnation())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_restore_has_same_outcome_after_lost_response_at_any_write(scenario: str) -> None:
    template = with_restore_request(scenario)
    env = template.copy()
    run(env)
    writes, outcome = len(env.log), (env.restores(), voters(env), env.current_incarnation())

    async def run_with_lost_response(n: int) -> RestoreEnvironment:
        env = template.copy()
        operator = Operator(env)
        while len(env.log) <= n:
            env.faults.lose_response = len(env.log) == n
            await operator.tick()
        env.faults.lose_response = False
        await converge(env, operator)
        return env

    for n in sample(range(0, writes, STRIDE), 2):
        env = asyncio.run(run_with_lost_response(n))
        assert (n, outcome) == (n, (env.restores(), voters(env), env.current_incarnation()))


@pytest.mark.slow
def test_second_recovery_supersedes_first_after_quorum_loss_during_scale_up() -> None:
    env = cluster_without_quorum()
    env.request_restore(AUTO, "first")
    operator = Operator(env)

    async def grow() -> None:
        for _ in range(200):
            await operator.tick()
            env.run_kubelets()
            if len(voters(env)) == 2:
                return
        raise AssertionError(f"the cluster did not scale up: {env.restores()}")

    asyncio.run(grow())
    assert {"first": "ScalingUp"} == env.restores()
    env.destroy_volume(voters(env)[0])
    run(env)
    assert {"first": "ScalingUp"} == env.restores()

    env.request_restore(AUTO, "second")
    run(env)

    assert {"first": "Failed", "second": "Completed"} == env.restores()
    assert "FaunaRestore second takes over" in restore_status(env, "first")["message"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    assert 3 == len(voters(env))


@pytest.mark.slow
def test_new_cluster_ignores_pods_and_certificates_of_deleted_one() -> None:
    """They still exist until the garbage collector removes them."""
    env = ready_cluster()
    former = env.objects[names.KIND, NAME]
    discarded = [former["status"]["clusterID"]]
    env.put(resource(bootstrap={"source": EXTERNAL, "discardVolumes": discarded}))

    async def replaced() -> None:
        operator = Operator(env)
        for _ in range(5):
            await operator.tick()
        env.collect_garbage(former["metadata"]["uid"])
        await converge(env, operator)

    asyncio.run(replaced())

    status = env.objects[names.KIND, NAME]["status"]
    assert former["status"]["clusterID"] != status["clusterID"]
    assert [4, 5, 6] == voters(env)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    assert ("True", "Current") == conditions(env)["CredentialsReady"]


def test_reapplied_restore_does_not_run_again() -> None:
    """A GitOps tool may recreate a deleted FaunaRestore, which must not discard newer data."""
    env = ready_cluster()
    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)
    assert 2 == env.current_incarnation()
    for kind, name in (("FaunaRestore", "back"), ("Job", "back-restore"), ("Job", "back-validate")):
        env.objects.pop((kind, name), None)

    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)

    assert 2 == env.current_incarnation()
    assert "use a different name" in restore_status(env, "back")["message"]


@pytest.mark.slow
def test_unrelated_job_with_same_name_fails_restore_and_is_kept() -> None:
    env = ready_cluster()
    metadata = {"name": "nightly-restore", "namespace": "default", "labels": {"app": "warehouse"}}
    env.put({"kind": "Job", "metadata": metadata, "spec": {}, "status": {"active": 1}})
    before = env.objects["Job", "nightly-restore"]["metadata"]["uid"]

    env.request_restore(EXTERNAL, "nightly", safetyBackup=False)
    run(env)

    assert before == env.objects["Job", "nightly-restore"]["metadata"]["uid"]
    assert "is not a restore Job" in restore_status(env, "nightly")["message"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


def test_restore_stops_no_member_until_dead_node_is_out_of_service() -> None:
    """The other two members keep serving in the meantime."""
    env = ready_cluster()
    env.kubelet_down, env.unreachable = {3}, {3}
    env.objects["Pod", f"{NAME}-3"]["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
    env.objects["Node", "n3"]["status"]["conditions"][0]["status"] = "False"
    run(env)

    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)

    assert "True" == conditions(env)["Available"][0]
    assert "out-of-service" in restore_status(env, "back")["message"]


def test_restore_keeps_pods_whose_pvcs_are_being_deleted() -> None:
    """The data of a deleted PVC exists only as long as its pod does."""
    env = ready_cluster()
    env.objects[names.KIND, NAME]["spec"]["selfHealing"] = {"enabled": False}
    for (kind, _), pvc in env.objects.items():
        if kind == "PersistentVolumeClaim":
            pvc["metadata"]["deletionTimestamp"] = LONG_AGO

    env.request_restore(EXTERNAL, "back", safetyBackup=False)
    run(env)

    assert {f"{NAME}-1", f"{NAME}-2", f"{NAME}-3"} <= set(env.pods())
    assert "are being deleted, so stopping" in restore_status(env, "back")["message"]


class RejectingEnvironment(RestoreEnvironment):
    """An environment whose API server rejects every new FaunaCluster."""

    async def create(self, manifest: Object) -> Object:
        if manifest["kind"] == names.KIND:
            raise Refused('unknown field "spec.replcas"')
        return await super().create(manifest)


def test_rejected_new_cluster_is_reported_in_restore_status() -> None:
    env = RejectingEnvironment()
    target = {"newCluster": {"name": "copy", "spec": {"storage": {"size": "1Gi"}, "replcas": 5}}}
    env.put(
        {
            "apiVersion": names.API_VERSION,
            "kind": "FaunaRestore",
            "metadata": {"name": "back", "namespace": NAMESPACE},
            "spec": {"source": EXTERNAL, "target": target},
        }
    )
    loop = ReconcileLoop(RestoreReconciler(env, (NAMESPACE, "back"), lambda *_: None), "back")

    async def reconcile_repeatedly() -> None:
        for _ in range(6):
            await loop._try_reconcile()

    asyncio.run(reconcile_repeatedly())

    assert 'unknown field "spec.replcas"' in restore_status(env, "back")["message"]
