"""Tests of a cluster that needs more nodes than are available."""

import asyncio

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model import names
from support.effort import sample
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
)


def run(env: ClusterEnvironment) -> None:
    asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))


def edit_spec(env: ClusterEnvironment, **spec: object) -> None:
    resource = env.objects[names.KIND, NAME]
    resource["spec"] |= spec
    env._bump_version(resource)


def operation(env: ClusterEnvironment) -> tuple[str, str]:
    found = env.objects[names.KIND, NAME]["status"]["operation"]
    return found["type"], found["blockedBy"]


@pytest.fixture
def crowded() -> ClusterEnvironment:
    """Three members on three nodes, and a fourth member that is unschedulable."""
    env = new_environment()
    env.nodes = 3
    run(env)
    edit_spec(env, replicas=5)
    run(env)
    return env


def running(env: ClusterEnvironment) -> dict[str, str]:
    """Return the image of each member that has a node."""
    return {
        name: item["spec"]["containers"][0]["image"].rpartition(":")[2]
        for (kind, name), item in sorted(env.objects.items())
        if kind == "Pod" and item["status"]["phase"] == "Running"
    }


def test_unschedulable_new_member_is_reported(crowded: ClusterEnvironment) -> None:
    blocked_by = "Unschedulable: member 4: no node fits"

    assert ("True", "Unschedulable") == conditions(crowded)["Reconciling"]
    assert ("True", "QuorumHealthy") == conditions(crowded)["Available"]
    assert ("AddMember", blocked_by) == operation(crowded)


@pytest.mark.slow
def test_rollout_proceeds_despite_unschedulable_new_member(crowded: ClusterEnvironment) -> None:
    """Each restarted member gets its node back, although the fourth pod has waited longer."""
    edit_spec(crowded, image={"tag": "next"})
    run(crowded)

    assert {f"{NAME}-{member_id}": "next" for member_id in (1, 2, 3)} == running(crowded)
    assert {1, 2, 3} == crowded.voters.keys()
    assert ("AddMember", "Unschedulable: member 4: no node fits") == operation(crowded)
    assert ["RolloutStarted", "RolloutFinished"] == [r for r, _ in crowded.events if "Rollout" in r]


@pytest.mark.slow
def test_members_keep_their_nodes_after_operator_crash_during_rollout(
    crowded: ClusterEnvironment,
) -> None:
    edit_spec(crowded, image={"tag": "next"})
    reference = crowded.copy()
    run(reference)

    for n in sample(range(len(reference.log) - len(crowded.log)), 1):
        env = crowded.copy()
        env.faults.crash_after = n
        with pytest.raises(Crash):
            run(env)
        run(env)
        assert (n, running(reference)) == (n, running(env))


@pytest.mark.slow
def test_scale_up_resumes_when_nodes_are_added(crowded: ClusterEnvironment) -> None:
    crowded.nodes = 5
    run(crowded)

    assert {1, 2, 3, 4, 5} == crowded.voters.keys()
    assert ("True", "AllMembersReady") == conditions(crowded)["Ready"]


@pytest.mark.slow
def test_replacement_is_scheduled_after_user_deletes_lost_member() -> None:
    """The lost member occupies its node until its PVC and pod are deleted."""
    env = new_environment()
    env.nodes = 3
    run(env)
    pvc = f"data-{NAME}-2"
    env.directories.pop(env.objects["PersistentVolumeClaim", pvc]["metadata"]["uid"])
    run(env)
    assert ("False", "Unschedulable") == conditions(env)["Ready"]

    del env.objects["PersistentVolumeClaim", pvc]
    del env.objects["Pod", f"{NAME}-2"]
    run(env)

    assert {1, 3, 4} == env.voters.keys()
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]
