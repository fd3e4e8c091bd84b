"""Scenario tests of the cluster controller against fake Kubernetes and fake members."""

import asyncio
import contextlib
import random
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from fauna_operator.controllers.cluster.act import Actor
from fauna_operator.controllers.cluster.event_recorder import EventRecorder
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import Refused, Stale
from fauna_operator.model import (
    ChangeMembership,
    ConfigurationId,
    Desired,
    InitializeCluster,
    Inventory,
    Observed,
    Pod,
    names,
)
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.writer import ResourceWriter
from support.effort import by_effort, sample
from support.k8s.api_faults import Crash
from support.k8s.copies import built_once
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)


def new_reconciler(env: ClusterEnvironment) -> ClusterReconciler:
    return ClusterReconciler(env, env, (NAMESPACE, NAME))


def run(env: ClusterEnvironment) -> None:
    asyncio.run(converge(env, new_reconciler(env)))


@built_once
def ready_cluster(**spec: Any) -> ClusterEnvironment:
    env = new_environment(**spec)
    run(env)
    return env


def test_new_cluster_bootstraps_three_voters() -> None:
    env = new_environment()

    run(env)

    assert [1, 2, 3] == sorted(env.voters)
    assert env.open
    assert ("True", "QuorumHealthy") == conditions(env)["Available"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    assert 1 == env.objects[names.KIND, NAME]["status"]["faultTolerance"]


def test_identity_is_persisted_before_any_pod_is_created() -> None:
    """The order is status, ConfigMap, PVCs (which carry a copy), pods, and then initialization."""
    env = new_environment()

    run(env)

    first_indexes = [
        next(i for i, line in enumerate(env.log) if fragment in line)
        for fragment in ("status", "ConfigMap", "PersistentVolumeClaim", "'Pod'", "/cluster/init")
    ]
    assert sorted(first_indexes) == first_indexes


def test_converged_cluster_causes_no_writes() -> None:
    env = ready_cluster()
    written = len(env.log)

    run(env)

    assert written == len(env.log)


def test_cluster_bootstraps_once_despite_operator_crash_at_any_write() -> None:
    env = ready_cluster()
    writes = len(env.log)

    for n in sample(range(writes), 2):
        env = new_environment()
        env.faults.crash_after = n
        with pytest.raises(Crash):
            run(env)
        run(env)
        assert (n, 1, [1, 2, 3], True) == (n, env.bootstrap_count, sorted(env.voters), env.open)


def test_operator_with_stale_resource_cannot_initialize_cluster() -> None:
    """It fails on the resource version before it contacts a member."""
    env = new_environment()
    old = env.objects[names.KIND, NAME] | {}
    read = {**old, "metadata": dict(old["metadata"])}
    env._bump_version(env.objects[names.KIND, NAME])
    desired = Desired.from_resource(read)
    pods = (Pod(1, f"{NAME}-1", "p1", "1", ip="10.0.0.1"),)
    actor = Actor(
        env,
        ResourceWriter(env, DEFAULT_POLICY, read),
        env,
        desired,
        Observed("1", Inventory(pods=pods)),
        now=1.0,
        scan_databases=Mock(),
    )

    with pytest.raises(Stale):
        asyncio.run(actor.perform(InitializeCluster(1, "ab", 1)))

    assert [] == [line for line in env.log if "init" in line]


def test_cluster_bootstraps_once_despite_lost_response_at_any_write() -> None:
    env = ready_cluster()
    writes = len(env.log)

    async def run_with_lost_response(n: int) -> ClusterEnvironment:
        env = new_environment()
        reconciler = new_reconciler(env)
        for _ in range(200):
            env.faults.lose_response = len(env.log) == n
            if len(env.log) > n:
                break
            try:
                await reconciler.reconcile()
            except Exception:  # noqa: BLE001 - the work queue also catches every error
                continue
            finally:
                env.run_kubelets()
        env.faults.lose_response = False
        await converge(env, reconciler)
        return env

    for n in sample(range(writes), 2):
        env = asyncio.run(run_with_lost_response(n))
        assert (n, 1, [1, 2, 3]) == (n, env.bootstrap_count, sorted(env.voters))


@pytest.mark.slow
@pytest.mark.parametrize("victims", [[1], [2], [3], [1, 2], [1, 2, 3]])
def test_deleted_pods_are_recreated_on_their_volumes(victims: list[int]) -> None:
    env = ready_cluster()
    before = dict(env.voters)
    for member_id in victims:
        del env.objects["Pod", f"{NAME}-{member_id}"]

    run(env)

    assert before == env.voters
    assert [f"{NAME}-1", f"{NAME}-2", f"{NAME}-3"] == env.pods()
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.parametrize("phase", ["Failed", "Succeeded"])
def test_terminated_pod_is_recreated(phase: str) -> None:
    env = ready_cluster()
    pod = env.objects["Pod", f"{NAME}-2"]
    pod["status"] = {"phase": phase}

    run(env)

    assert pod["metadata"]["uid"] != env.objects["Pod", f"{NAME}-2"]["metadata"]["uid"]


@pytest.mark.parametrize("also_wiped", [[], ["map"], ["map", "pvcs"]])
def test_wiped_status_is_rebuilt(also_wiped: list[str]) -> None:
    """Without the ConfigMap and PVC annotations, the identity comes from the running members."""
    env = ready_cluster()
    before = env.objects[names.KIND, NAME].pop("status")
    if "map" in also_wiped:
        del env.objects["ConfigMap", f"{NAME}-identity"]
    if "pvcs" in also_wiped:
        for member_id in (1, 2, 3):
            pvc = env.objects["PersistentVolumeClaim", f"data-{NAME}-{member_id}"]
            del pvc["metadata"]["annotations"][names.IDENTITY]

    run(env)

    after = env.objects[names.KIND, NAME]["status"]
    for key in ("clusterID", "incarnation", "bootstrapped"):
        assert before[key] == after[key]
    assert before["internal"]["nextMemberID"] == after["internal"]["nextMemberID"]
    assert 1 == env.bootstrap_count


def test_identity_mismatch_blocks_all_actions() -> None:
    env = ready_cluster()
    identity = env.objects["ConfigMap", f"{NAME}-identity"]["data"]
    identity["identity"] = identity["identity"].replace('"clusterID":"', '"clusterID":"ff')
    del env.objects["Pod", f"{NAME}-2"]

    run(env)

    assert ("False", "IdentityMismatch") == conditions(env)["Ready"]
    assert f"{NAME}-2" not in env.pods()


def test_recreated_resource_adopts_retained_volumes() -> None:
    env = ready_cluster()
    env.put(env.objects[names.KIND, NAME] | {"status": {}})
    env.collect_garbage("uid-1")

    run(env)

    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    assert (1, [1, 2, 3]) == (env.bootstrap_count, sorted(env.voters))


@pytest.mark.slow
def test_member_ids_continue_after_those_of_deleted_cluster() -> None:
    """The identity ConfigMap outlives the cluster, so no member name is reused."""
    env = ready_cluster()
    old = env.objects[names.KIND, NAME]
    env.collect_garbage(old["metadata"]["uid"])
    for key in [k for k in env.objects if k[0] == "PersistentVolumeClaim"]:
        del env.objects[key]
    env.voters, env.learners, env.bootstrap_count, env.open = {}, {}, 0, False
    env.put({**old, "status": {}})

    run(env)

    assert [4, 5, 6] == sorted(env.voters)


def test_paused_cluster_takes_no_action_but_updates_status() -> None:
    env = ready_cluster()
    env.objects[names.KIND, NAME]["spec"]["paused"] = True
    del env.objects["Pod", f"{NAME}-2"]

    run(env)

    assert [f"{NAME}-1", f"{NAME}-3"] == env.pods()
    assert ("True", "Paused") == conditions(env)["Suspended"]
    assert ("True", "MemberDown") == conditions(env)["Degraded"]


@pytest.mark.slow
@pytest.mark.parametrize("loss", ["deleted", "emptied"])
def test_voter_with_lost_volume_is_swapped_for_new_member(loss: str) -> None:
    """The replacement joins as a learner under a new member ID."""
    env = ready_cluster()
    pvc = env.objects["PersistentVolumeClaim", f"data-{NAME}-2"]
    if loss == "deleted":
        del env.objects["PersistentVolumeClaim", f"data-{NAME}-2"]
        del env.objects["Pod", f"{NAME}-2"]
    else:
        del env.directories[pvc["metadata"]["uid"]]

    run(env)

    assert [1, 3, 4] == sorted(env.voters)
    assert [f"{NAME}-1", f"{NAME}-3", f"{NAME}-4"] == env.pods()
    assert any('"op":"swap"' in line for line in env.log)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    assert_only_members_have_certificates(env)


@pytest.mark.slow
@pytest.mark.parametrize("obstacle", ["finalizer", "admission policy"])
def test_certificate_that_cannot_be_deleted_does_not_stop_a_replacement(
    monkeypatch: pytest.MonkeyPatch, obstacle: str
) -> None:
    env = ready_cluster()
    delete, reconciler = env.delete, new_reconciler(env)

    async def keep_secrets(kind: str, namespace: str, name: str, *args: Any, **options: Any) -> Any:
        if kind != "Secret":
            return await delete(kind, namespace, name, *args, **options)
        if obstacle == "admission policy":
            raise Refused("an admission policy denied the request")
        env.objects[kind, name]["metadata"]["deletionTimestamp"] = "now"
        return None

    monkeypatch.setattr(env, "delete", keep_secrets)
    for member_id in (2, 3):
        del env.objects["PersistentVolumeClaim", f"data-{NAME}-{member_id}"]
        del env.objects["Pod", f"{NAME}-{member_id}"]
        for _ in range(40):
            with contextlib.suppress(Refused):
                asyncio.run(reconciler.reconcile())
            env.run_kubelets()

    assert [1, 4, 5] == sorted(env.voters)
    if obstacle == "finalizer":
        assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_lost_volume_is_only_reported_when_self_healing_is_disabled() -> None:
    env = ready_cluster(selfHealing={"enabled": False})
    del env.objects["PersistentVolumeClaim", f"data-{NAME}-2"]
    del env.objects["Pod", f"{NAME}-2"]

    run(env)

    assert [1, 2, 3] == sorted(env.voters)
    assert ("True", "ReplaceBlocked") == conditions(env)["Degraded"]


def test_loss_of_majority_is_reported_and_nothing_is_replaced() -> None:
    env = ready_cluster()
    for member_id in (2, 3):
        del env.objects["PersistentVolumeClaim", f"data-{NAME}-{member_id}"]
        del env.objects["Pod", f"{NAME}-{member_id}"]
    reconciler = new_reconciler(env)

    asyncio.run(converge(env, reconciler))

    assert [f"{NAME}-1"] == env.pods()
    assert "False" == conditions(env)["Available"][0]
    assert 1 == env.bootstrap_count


def edit_spec(env: ClusterEnvironment, **spec: object) -> None:
    """Update the spec as a user would."""
    resource = env.objects[names.KIND, NAME]
    resource["spec"] |= spec
    resource["metadata"]["generation"] += 1
    env._bump_version(resource)


def shape(env: ClusterEnvironment) -> tuple[int, int, int]:
    """Return the numbers of voters, read replicas and pods."""
    return len(env.voters), len(env.learners), len(env.pods())


def assert_only_members_have_certificates(env: ClusterEnvironment) -> None:
    secrets = {name for kind, name in env.objects if kind == "Secret" and "-member-tls-" in name}
    assert {names.member_secret(NAME, each) for each in (*env.voters, *env.learners)} == secrets


SHAPES = {1: (1, 0, 1), 3: (3, 0, 3), 4: (3, 1, 4), 5: (5, 0, 5), 6: (5, 1, 6), 7: (5, 2, 7)}


@pytest.mark.slow
@pytest.mark.parametrize(
    "counts", [[3, 5, 3, 1, 3, 4], [5, 4, 5], [4, 6, 5], [1, 4, 1], [3, 7, 3], [6, 4, 3]]
)
def test_scaling_keeps_odd_number_of_voters(counts: list[int]) -> None:
    env = ready_cluster()
    for count in counts:
        edit_spec(env, replicas=count)
        run(env)

        assert SHAPES[count] == shape(env)
        assert_only_members_have_certificates(env)
        assert ("True", "AllMembersReady") == conditions(env)["Ready"]
        assert "operation" not in env.objects[names.KIND, NAME]["status"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (5, 3),
        (4, 5),
        (3, 1),
        (1, 3),
        pytest.param(3, 5, marks=pytest.mark.extended),
        pytest.param(5, 4, marks=pytest.mark.extended),
    ],
)
def test_scaling_can_be_reverted_at_any_write(before: int, after: int) -> None:

    async def scale(env: ClusterEnvironment, stop_at: int) -> bool:
        """Scale until `stop_at` writes are made. Return False if scaling finishes first."""
        reconciler = new_reconciler(env)
        edit_spec(env, replicas=after)
        writes_before = len(env.log)
        for _ in range(200):
            written = len(env.log)
            await reconciler.reconcile()
            env.run_kubelets()
            if len(env.log) - writes_before >= stop_at:
                return True
            if len(env.log) == written:
                return False
        raise AssertionError("scaling did not finish")

    converged = ready_cluster(replicas=before)
    for writes in range(1, 200, by_effort(14, 1)):
        env = converged.copy()
        in_progress = asyncio.run(scale(env, writes))
        edit_spec(env, replicas=before)
        run(env)
        assert (writes, SHAPES[before]) == (writes, shape(env))
        assert_only_members_have_certificates(env)
        if not in_progress:
            break
    assert writes > 5


@pytest.mark.slow
def test_scaling_eleven_members_does_not_depend_on_list_order() -> None:
    env = new_environment(replicas=11)
    env.shuffle = random.Random(7)
    run(env)
    assert (5, 6, 11) == shape(env)

    edit_spec(env, replicas=3)
    run(env)

    assert [1, 2, 3] == sorted(env.voters)
    assert (3, 0, 3) == shape(env)
    quarantined_pvcs = {
        name
        for (kind, name), item in env.objects.items()
        if kind == "PersistentVolumeClaim"
        and item["metadata"]["labels"].get(names.QUARANTINED) == "true"
    }
    assert {f"data-{NAME}-4", f"data-{NAME}-5"} == quarantined_pvcs  # of the former voters
    assert 5 == sum(kind == "PersistentVolumeClaim" for kind, _ in env.objects)


def scaled(env: ClusterEnvironment) -> None:
    edit_spec(env, replicas=5)


def volume_lost(env: ClusterEnvironment, member_id: int = 2) -> None:
    del env.objects["PersistentVolumeClaim", f"data-{NAME}-{member_id}"]
    del env.objects["Pod", f"{NAME}-{member_id}"]


def image_changed(env: ClusterEnvironment) -> None:
    edit_spec(env, image={"tag": "next"})


def image_missing(env: ClusterEnvironment) -> None:
    edit_spec(env, image={"tag": "broken"})


def image_broken(env: ClusterEnvironment) -> None:
    edit_spec(env, image={"tag": "crashing"})


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "change", [scaled, volume_lost, image_changed, image_missing, image_broken]
)
def test_operation_has_same_outcome_after_operator_crash_at_any_write(
    change: Callable[[ClusterEnvironment], None],
) -> None:

    converged = ready_cluster(updateStrategy={"minReadyDuration": "0s", "memberReadyTimeout": "0s"})

    def run_with_crash(crash_after: int) -> ClusterEnvironment:
        env = converged.copy()
        change(env)
        env.faults.crash_after = crash_after
        with contextlib.suppress(Crash):
            run(env)
        run(env)
        return env

    expected = run_with_crash(-1)
    for n in sample(range(len(expected.log) - len(converged.log)), 2):
        env = run_with_crash(n)
        assert (n, shape(expected)) == (n, shape(env))
        assert (n, conditions(expected)) == (n, conditions(env))


def test_rollout_restarts_followers_first_and_leader_last() -> None:
    env = ready_cluster()
    env.objects[names.KIND, NAME]["spec"]["image"] = {"tag": "next"}
    before = len(env.log)

    run(env)

    disruptions = [
        line for line in env.log[before:] if line.startswith(("delete Pod", "/cluster/tr"))
    ]
    assert [
        f"delete Pod {NAME}-2",
        f"delete Pod {NAME}-3",
        '/cluster/transfer {"to":2}',
        f"delete Pod {NAME}-1",
    ] == disruptions
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


def images(env: ClusterEnvironment) -> list[str]:
    return [
        env.objects["Pod", name]["spec"]["containers"][0]["image"].partition(":")[2]
        for name in env.pods()
    ]


def test_broken_template_is_tried_on_one_member_and_rolled_back() -> None:
    env = ready_cluster(updateStrategy={"minReadyDuration": "0s", "memberReadyTimeout": "0s"})
    before = len(env.log)

    edit_spec(env, image={"tag": "crashing"})
    run(env)

    disruptions = [line for line in env.log[before:] if line.startswith("delete Pod")]
    assert [f"delete Pod {NAME}-2"] * 2 == disruptions
    assert ["latest"] * 3 == images(env)
    assert ("True", "RolloutStuck") == conditions(env)["Degraded"]
    assert ("True", "QuorumHealthy") == conditions(env)["Available"]
    operation = env.objects[names.KIND, NAME]["status"]["operation"]
    assert ("Rollout", "Stuck") == (operation["type"], operation["step"])
    assert f"kubectl fauna cluster restart {NAME}" in operation["blockedBy"]


@pytest.mark.slow
@pytest.mark.parametrize("next_tag", ["latest", "next"])
def test_stuck_rollout_resumes_when_spec_is_fixed_or_reverted(next_tag: str) -> None:
    env = ready_cluster(updateStrategy={"minReadyDuration": "0s", "memberReadyTimeout": "0s"})
    edit_spec(env, image={"tag": "crashing"})
    run(env)

    edit_spec(env, image={"tag": next_tag})
    run(env)

    assert [next_tag] * 3 == images(env)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


@pytest.mark.slow
def test_failed_template_is_retried_by_a_restart() -> None:
    env = ready_cluster(updateStrategy={"minReadyDuration": "0s", "memberReadyTimeout": "0s"})
    edit_spec(env, image={"tag": "crashing"})
    run(env)
    env.crashing_tag = ""

    edit_spec(env, restartRequestedAt="2026-01-01T00:00:00Z")
    run(env)

    assert ["crashing"] * 3 == images(env)


@pytest.mark.slow
def test_single_member_is_rolled_back_without_a_leader() -> None:
    env = ready_cluster(
        replicas=1, updateStrategy={"minReadyDuration": "0s", "memberReadyTimeout": "0s"}
    )

    edit_spec(env, image={"tag": "crashing"})
    run(env)

    assert ["latest"] == images(env)
    assert ("True", "QuorumHealthy") == conditions(env)["Available"]


@pytest.mark.slow
def test_scaling_during_rollout_completes_both() -> None:
    env = ready_cluster()
    edit_spec(env, image={"tag": "next"})
    reconciler = new_reconciler(env)
    for _ in range(6):
        asyncio.run(reconciler.reconcile())
        env.run_kubelets()

    edit_spec(env, replicas=5)
    run(env)

    assert (5, 0, 5) == shape(env)
    assert ["next"] * 5 == images(env)


def test_api_server_outage_causes_no_writes() -> None:
    env = ready_cluster()
    written = len(env.log)
    env.faults.refuse_reads = 50

    run(env)

    assert written == len(env.log)


def reasons(env: ClusterEnvironment) -> list[str]:
    return [reason for reason, _ in env.events]


@pytest.mark.slow
def test_each_membership_change_records_one_event() -> None:
    env = ready_cluster()
    assert ["MemberAdded", "MemberPromoted"] * 2 == reasons(env)

    env.events.clear()
    edit_spec(env, replicas=4)
    run(env)
    edit_spec(env, replicas=1)
    run(env)
    quarantined = ["MemberRemoved", "VolumeQuarantined"] * 2
    assert ["MemberAdded", "MemberRemoved", "VolumeDeleted", *quarantined] == reasons(env)

    env.events.clear()
    edit_spec(env, replicas=3)
    run(env)
    env.events.clear()
    volume_lost(env, member_id=min(set(env.voters) - {1}))
    run(env)
    assert ["MemberAdded", "MemberReplaced"] == reasons(env)


@pytest.mark.slow
def test_rollout_records_start_finish_and_pause_events() -> None:
    env = ready_cluster(updateStrategy={"minReadyDuration": "0s", "memberReadyTimeout": "0s"})
    env.events.clear()
    image_changed(env)
    run(env)
    assert ["RolloutStarted", "LeaderTransferred", "LeaderChanged", "RolloutFinished"] == reasons(
        env
    )

    env.events.clear()
    image_broken(env)
    run(env)
    assert ["RolloutStarted", "MemberCannotStart", "RolloutPaused", "StepBlocked"] == reasons(env)


def test_quorum_loss_records_one_event() -> None:
    env = ready_cluster()
    env.events.clear()
    for member_id in (2, 3):
        del env.objects["PersistentVolumeClaim", f"data-{NAME}-{member_id}"]
        del env.objects["Pod", f"{NAME}-{member_id}"]
    run(env)
    run(env)

    assert ["QuorumLost"] == reasons(env)


def test_events_with_same_reason_are_rate_limited() -> None:
    env = new_environment()
    writer = ResourceWriter(env, DEFAULT_POLICY, env.objects[names.KIND, NAME])
    recorder, desired = EventRecorder(), Desired.from_resource(writer.resource)

    async def record_many() -> None:
        for member_id in range(50):
            change = ChangeMembership("promote", 1, member_id, ConfigurationId(1, 1, 1))
            await recorder.record_action(writer, desired, change)

    asyncio.run(record_many())

    assert 10 == len(env.events)


def test_unsupported_version_records_one_event() -> None:
    env = new_environment()
    writer = ResourceWriter(env, DEFAULT_POLICY, env.objects[names.KIND, NAME])
    recorder, desired = EventRecorder(), Desired.from_resource(writer.resource)
    status: Any = {"members": [{"name": "orders-1", "version": "99.0.0"}]}

    for _ in range(2):
        asyncio.run(recorder.record_transition(writer, desired, status, status))

    assert ["UnsupportedVersion"] == reasons(env)


@pytest.mark.parametrize("refuse_resize", [False, True])
def test_volume_resize_succeeds_or_is_reported_without_restarts(refuse_resize: bool) -> None:
    env = ready_cluster()
    pods, env.refuse_resize, before = env.pods(), refuse_resize, len(env.log)
    edit_spec(env, storage={"size": "2Gi"})

    run(env)

    expected = ("False", "ResizeRefused") if refuse_resize else ("True", "SizeMatchesSpec")
    assert expected == conditions(env)["VolumesReady"]
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
    assert pods == env.pods()
    assert not [line for line in env.log[before:] if "Pod" in line]
