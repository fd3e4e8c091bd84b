"""Updates and replacements while nodes are dead, so that their pods never finish terminating."""

import contextlib
from collections.abc import Callable
from typing import Any

import pytest

from fauna_operator.model.nodes import OUT_OF_SERVICE_TAINT
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.zoned_cluster import PVC, ZONE, ZonedEnvironment, started

READY = ("True", "AllMembersReady")
UPDATE = {"tag": "next"}
HEALING = {"unreachableAfter": "30s"}
HEALED_S = 130.0  # also covers the time for which a member with data has precedence for a node


def run_until(env: ZonedEnvironment, has_happened: Callable[[], object]) -> None:
    for _ in range(100):
        if has_happened():
            return
        env.faults.crash_after = 1
        with contextlib.suppress(Crash):
            env.settle()
    raise AssertionError(env.log)


def with_stuck_pod(**spec: Any) -> ZonedEnvironment:
    """Return a cluster without a spare node, which has replaced a member on a dead node."""
    env = started("abc", **spec)
    env.add_nodes("c")
    lost = env.voter_in("c")
    env.fail_node(env.node_of(lost))
    env.edit(replaceMembers=[lost])
    env.settle()
    assert 1 == len(env.stranded_pods())
    return env


@pytest.mark.parametrize("storage", ["zonal", "local"])
@pytest.mark.slow
def test_lost_zone_is_not_blamed_on_the_change_that_gives_it_up(storage: str) -> None:
    env = started(
        storage=storage,
        scheduling={"zoneSpread": "Required"},
        selfHealing=HEALING,
        updateStrategy={"memberReadyTimeout": "60s"},
    )
    for node in env.of_kind("Node"):
        if node["metadata"]["labels"][ZONE] == "c":
            env.fail_node(node)
            node["spec"]["taints"].append({"key": OUT_OF_SERVICE_TAINT, "effect": "NoExecute"})
    env.evict_stranded_pods()
    env.settle()

    env.edit(scheduling={"zoneSpread": "Preferred"}, image=UPDATE)
    env.settle(HEALED_S)

    assert READY == conditions(env)["Ready"]
    assert 3 == env.status["updatedReplicas"]
    assert 0 == env.tolerance_min


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["local", "driver"])
def test_deleted_node_counts_as_gone_while_its_pod_is_still_ready(storage: str) -> None:
    env = started(storage=storage)
    name = env.node_of(3)["metadata"]["name"]
    del env.objects["Node", name]
    env.dead_nodes.add(name)
    operator = env.operator()

    env.settle(50, operator)
    assert "local volume of orders-3 no longer exists" in env.condition("Degraded")["message"]
    assert 3 == env.highest_member_id

    env.settle(15, operator)
    assert [1, 2, 4] == sorted(env.voters)


@pytest.mark.slow
def test_voter_whose_node_dies_after_its_update_is_replaced() -> None:
    env = started(selfHealing=HEALING)
    env.edit(image=UPDATE)
    run_until(env, lambda: env.restarts and ("Pod", f"{NAME}-{env.restarts[0]}") in env.objects)
    env.run_kubelets()
    (updated,) = env.restarts

    env.fail_node(env.node_of(updated))
    env.settle(HEALED_S)

    assert updated not in env.voters
    assert READY == conditions(env)["Ready"]
    assert 0 == env.tolerance_min


@pytest.mark.slow
def test_successor_whose_node_dies_before_it_starts_is_replaced() -> None:
    env = started("aaabbbccc", selfHealing=HEALING)
    env.edit(replaceMembers=[3])
    run_until(env, lambda: ("Pod", f"{NAME}-4") in env.objects)
    env.run_kubelets()
    env.objects["Pod", f"{NAME}-4"]["status"]["phase"] = "Pending"
    env.learners[4] = ""

    env.fail_node(env.node_of(4))
    env.settle(HEALED_S)

    assert [1, 2, 5] == sorted(env.voters)


@pytest.mark.slow
def test_read_replica_on_a_dead_node_does_not_delay_the_update_of_the_voters() -> None:
    env = started(replicas=4)
    env.fail_node(env.node_of(4))

    env.edit(image=UPDATE)
    env.settle()

    assert [1, 2, 3] == sorted(env.restarts)
    assert 0 == env.tolerance_min
    assert ("False", "WaitingForMember") == conditions(env)["Ready"]


@pytest.mark.slow
def test_stuck_pod_of_a_removed_member_is_no_member_and_awaits_no_update() -> None:
    env = with_stuck_pod()
    env.edit(image=UPDATE)
    env.settle()

    env.edit(maintenanceWindow={"schedule": "0 0 29 2 *", "duration": "1m"})
    env.settle()

    assert "pendingUpdate" not in env.status
    assert (3, 3) == (env.status["replicas"], env.status["updatedReplicas"])


@pytest.mark.slow
@pytest.mark.parametrize("is_pvc_deleted", [False, True])
def test_stuck_pod_of_a_removed_member_does_not_prevent_hibernation(is_pvc_deleted: bool) -> None:
    env = with_stuck_pod()
    (stuck,) = env.stranded_pods()
    if is_pvc_deleted:
        env._terminate(env.objects[PVC, f"data-{stuck['metadata']['name']}"])

    env.edit(hibernated=True)
    env.settle()
    assert ("Hibernated", 0) == (env.status["phase"], env.status["replicas"])
    assert ("False", "Hibernated") == conditions(env)["Degraded"]

    env.edit(hibernated=False)
    env.settle()
    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
@pytest.mark.parametrize("member_id", [3, 4], ids=["voter", "read replica"])
def test_hibernation_waits_for_a_member_that_may_still_run(member_id: int) -> None:
    env = started(replicas=4)
    env.fail_node(env.node_of(member_id))

    env.edit(hibernated=True)
    env.settle()

    assert "Stopping" == env.status["phase"]


@pytest.mark.slow
def test_stuck_pod_of_a_removed_member_does_not_prevent_removing_first() -> None:
    env = with_stuck_pod(updateStrategy={"allowRemoveFirst": True})

    env.edit(replaceMembers=[outgoing := min(env.voters)])
    env.settle(60)

    assert outgoing not in env.voters
    assert READY == conditions(env)["Ready"]


@pytest.mark.parametrize("is_evicted", [False, True])
@pytest.mark.slow
def test_voter_on_a_dead_node_is_not_removed_to_make_room(*, is_evicted: bool) -> None:
    env = started("abc", selfHealing=HEALING, updateStrategy={"allowRemoveFirst": True})
    env.fail_node(env.node_of(3))
    if is_evicted:
        env.evict_stranded_pods()

    env.settle(HEALED_S)

    assert [1, 2, 3] == sorted(env.voters)
