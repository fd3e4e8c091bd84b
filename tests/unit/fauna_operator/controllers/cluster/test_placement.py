"""Scenario tests of where members run: zones, node pools and the volumes of CSI drivers."""

import contextlib
import random
import re
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.cluster.plan.zones import AUTOSCALER_S_MAX
from fauna_operator.errors import Refused
from fauna_operator.model import Node, names
from support.effort import sample, seeds
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.zoned_cluster import CLASSES, ZONE, ZonedEnvironment, started

READY = ("True", "AllMembersReady")
RULES = ("Required", "Preferred")
REQUIRED = {"zoneSpread": "Required"}
NEW_POOL = {"nodeSelector": {"pool": "new"}}
ON_DRAIN = {"replaceOnDrain": {"enabled": True}}
LOSS_S = 70.0  # longer than a deleted node takes to count as lost


def fill_zone(env: ZonedEnvironment, zone: str, how: str) -> None:
    """Leave no room on the free nodes of a zone, in a way that the operator sees or does not."""
    used = {pod["spec"].get("nodeName") for pod in env.of_kind("Pod")}
    for node in env.of_kind("Node"):
        if node["metadata"]["labels"][ZONE] == zone and node["metadata"]["name"] not in used:
            if how == "tainted":
                node["spec"]["taints"] = [{"key": "other", "effect": "NoSchedule"}]
            else:
                env.full_nodes.add(node["metadata"]["name"])


def cordoned(env: ZonedEnvironment, member_id: int) -> ZonedEnvironment:
    env.node_of(member_id)["spec"]["unschedulable"] = True
    return env


# -- Zones ---------------------------------------------------------------------------------------


def random_operation(env: ZonedEnvironment, rng: random.Random) -> str:
    members = sorted({*env.voters, *env.learners})
    victim = rng.choice(members)
    can_lose = len(env.voters) > 1
    other_class = rng.choice(sorted(CLASSES.keys() - {env.spec["storage"]["storageClassName"]}))
    pool = "old" if env.spec["scheduling"]["nodeSelector"]["pool"] == "new" else "new"
    operations: dict[str, Callable[[], object]] = {
        "scale": lambda: env.edit(replicas=rng.choice((1, 3, 4, 5, 6, 7))),
        "voters": lambda: env.edit(maxVoters=rng.choice((3, 5, 7))),
        "replace": lambda: env.edit(replaceMembers=rng.sample(members, min(2, len(members)))),
        "class": lambda: env.edit(storage={"storageClassName": other_class}),
        "pool": lambda: env.edit(scheduling={"nodeSelector": {"pool": pool}}),
        "restart": lambda: env.edit(
            restartRequestedAt=f"{2000 + rng.randrange(999)}-01-01T00:00:00Z"
        ),
        "affinity": lambda: env.edit(scheduling={"nodeAntiAffinity": rng.choice(RULES)}),
        "loss": lambda: can_lose and env.lose_volume(victim),
    }
    chosen = rng.sample(sorted(operations), rng.choice((1, 1, 2)))
    for name in chosen:
        operations[name]()
    return "+".join(chosen)


@pytest.mark.parametrize("seed", seeds(1, 16, 100))
def test_no_operation_leaves_a_majority_in_one_zone(seed: int) -> None:
    rng = random.Random(seed)
    scheduling = {
        "zoneSpread": rng.choice(RULES),
        "nodeAntiAffinity": rng.choice(RULES),
    }
    zones = rng.choice(("abc", "abcd")) * 8
    healing = {"maxReplacementsPerHour": 10}
    env = started(zones, rng.choice(sorted(CLASSES)), scheduling=scheduling, selfHealing=healing)
    env.add_nodes(zones, "new")
    env.rng = rng
    history = []

    for _ in sample(range(5), 1):
        history.append(random_operation(env, rng))
        env.settle()

        pools = {env.node_of(each)["metadata"]["labels"]["pool"] for each in env.alive()}
        assert READY == conditions(env)["Ready"], history
        assert not env.has_majority_zone(), (history, env.zones())
        assert {env.spec["scheduling"]["nodeSelector"]["pool"]} == pools, history
        assert not env.stuck, history


@pytest.mark.parametrize("spread", ["Required", "Preferred"])
@pytest.mark.parametrize(("voters", "lost_zones"), [(3, "a"), (3, "c"), (5, "ab"), (5, "bc")])
@pytest.mark.slow
def test_voters_that_are_lost_during_a_scale_up_are_replaced_in_other_zones(
    spread: str, voters: int, lost_zones: str
) -> None:
    env = started(
        "abc" * 8,
        replicas=voters,
        maxVoters=voters,
        scheduling={"zoneSpread": spread},
        selfHealing={"maxReplacementsPerHour": 10},
    )
    lost = [env.voter_in(zone) for zone in lost_zones]

    env.edit(replicas=voters + 3)
    for member_id in lost:
        env.lose_volume(member_id)
    env.settle()

    assert not env.has_majority_zone(), env.zones()
    assert set(range(1, voters + 4 + len(lost))) - set(lost) == env.alive()  # none was discarded


@pytest.mark.parametrize("spread", ["Required", "Preferred"])
@pytest.mark.slow
def test_successor_stays_in_the_zone_of_its_predecessor(spread: str) -> None:
    env = started("abc", scheduling={"zoneSpread": spread, "nodeAntiAffinity": "Preferred"})

    env.edit(replaceMembers=[1])
    env.settle()

    assert [2, 3, 4] == sorted(env.voters)
    assert "abc" == env.zones()


@pytest.mark.slow
def test_anti_affinity_of_the_running_pods_rules_their_nodes_out() -> None:
    env = started("abc", scheduling=REQUIRED)

    env.delete_node(env.node_of(env.voter_in("c")))
    env.edit(scheduling={"nodeAntiAffinity": "Preferred"})
    env.settle(LOSS_S)

    message = env.condition("Ready")["message"]
    assert "add a node in another zone" in message
    assert "zoneSpread to Preferred" not in message


@pytest.mark.parametrize("how", ["tainted", "full"])
@pytest.mark.slow
def test_required_spread_waits_for_a_zone_and_says_why(how: str) -> None:
    env = started(scheduling=REQUIRED)
    fill_zone(env, "c", how)
    env.edit(replaceMembers=[env.voter_in("c")])

    env.settle()
    assert [1, 2, 3] == sorted(env.voters)
    assert ("False", "Unschedulable") == conditions(env)["Ready"]
    assert "it must not run in a or b" in env.condition("Ready")["message"]
    assert "zoneSpread to Preferred" in env.condition("Ready")["message"]

    env.add_nodes("c")
    env.settle()
    assert 4 in env.voters
    assert "abc" == env.zones()


@pytest.mark.slow
def test_preferred_spread_is_not_suggested_if_no_zone_has_a_node() -> None:
    env = started("abc", scheduling=REQUIRED)

    env.edit(replaceMembers=[1])
    env.settle()

    assert "add a node in another zone" in env.condition("Ready")["message"]
    assert "Preferred" not in env.condition("Ready")["message"]


@pytest.mark.slow
@pytest.mark.parametrize(("how", "wait_s"), [("tainted", 0), ("full", 5)])
def test_healing_does_not_wait_for_a_preferred_zone_and_reports_the_repair(
    how: str, wait_s: int
) -> None:
    env = started()
    fill_zone(env, "c", how)
    lost = env.voter_in("c")
    env.full_nodes.add(env.node_of(lost)["metadata"]["name"]) if how == "full" else cordoned(
        env, lost
    )
    env.lose_volume(lost)
    began_s = env.seconds

    env.settle(quiet_s=wait_s + 5)
    assert env.seconds - began_s <= 2 * wait_s + 15
    assert READY == conditions(env)["Ready"]
    assert ("False", "ZoneHoldsMajority") == conditions(env)["Degraded"]

    env.add_nodes("c")
    env.settle()
    assert env.has_majority_zone()  # Nothing copies the data again without a request.
    (member,) = re.findall(
        rf"member replace {NAME} {NAME}-(\d+)", env.condition("Degraded")["message"]
    )
    env.edit(replaceMembers=[int(member)])
    env.settle()
    assert "abc" == env.zones()


@pytest.mark.slow
def test_one_replacement_spreads_a_cluster_that_began_in_one_zone() -> None:
    env = started("a", scheduling={**REQUIRED, "nodeAntiAffinity": "Preferred"})
    env.add_nodes("bc")
    env.settle()
    assert ("True", "ZoneHoldsMajority") == conditions(env)["Degraded"]
    assert "NodeShared" in env.condition("Degraded")["message"]

    env.edit(restartRequestedAt="2030-01-01T00:00:00Z")
    env.settle()
    assert not env.stuck

    env.edit(replaceMembers=[3])
    env.settle()
    assert "abc" == env.zones()


@pytest.mark.slow
@pytest.mark.parametrize("zones", ["aaaa", "aabb"])
def test_required_spread_does_not_wait_for_a_third_zone_that_never_existed(zones: str) -> None:
    env = started(zones, "driver", scheduling=REQUIRED)

    env.delete_node(env.node_of(3))
    env.settle(LOSS_S)

    assert [1, 2, 4] == sorted(env.voters)


@pytest.mark.slow
@pytest.mark.parametrize(("spread", "voters"), [("Required", 3), ("Preferred", 4)])
def test_zone_whose_nodes_were_deleted_is_awaited_only_if_required(
    spread: str, voters: int
) -> None:
    env = started(scheduling={"zoneSpread": spread})
    for node in env.of_kind("Node"):
        if node["metadata"]["labels"][ZONE] == "c":
            env.delete_node(node)

    env.settle(LOSS_S)

    assert voters == max(env.voters)


@pytest.mark.slow
def test_read_replicas_in_a_full_zone_are_not_promoted() -> None:
    env = started("aaabc", replicas=5, maxVoters=3)
    assert ("abc", 2) == (env.zones(), len(env.learners))
    env.add_nodes("b")

    env.edit(maxVoters=5)
    env.settle()

    assert "aabbc" == env.zones()


@pytest.mark.slow
def test_scaling_down_replaces_the_lost_voter_that_was_alone_in_its_zone() -> None:
    env = started("aabbc", replicas=5)

    env.lose_volume(env.voter_in("c"))
    env.edit(replicas=3)
    env.settle()

    assert "abc" == env.zones()


@pytest.mark.slow
@pytest.mark.parametrize(("spread", "voters"), [("Preferred", 3), ("Required", 5)])
def test_scaling_down_waits_for_a_zone_that_others_fill_only_if_required(
    spread: str, voters: int
) -> None:
    env = started("aaabbc", replicas=5, scheduling={"zoneSpread": spread})
    env.full_nodes.add(env.node_of(env.voter_in("c"))["metadata"]["name"])

    env.lose_volume(env.voter_in("c"))
    env.edit(replicas=3)
    env.settle()

    assert (voters, 6) == (len(env.voters), env.highest_member_id)


@pytest.mark.slow
def test_spread_none_leaves_the_choice_to_the_scheduler() -> None:
    assert started("aaabbbccc", scheduling={"zoneSpread": "None"}).has_majority_zone()


# -- Updates -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("replicas", "storage", "is_copied"),
    [
        (3, "local", True),
        (3, "driver", True),
        (1, "zonal", True),
        (1, "local", True),
        (1, "network", True),
        (3, "zonal", False),
        (3, "network", False),
    ],
)
@pytest.mark.slow
def test_new_selector_moves_the_cluster_without_an_outage(
    replicas: int, storage: str, is_copied: bool
) -> None:
    env = started(storage=storage, replicas=replicas)
    env.add_nodes("abc", "new")

    env.edit(scheduling=NEW_POOL)
    env.settle()

    assert {"new"} == {env.node_of(each)["metadata"]["labels"]["pool"] for each in env.voters}
    assert is_copied == (min(env.voters) > replicas)
    assert (replicas // 2 if is_copied else 0) == env.tolerance_min
    assert not env.has_majority_zone()
    assert READY == conditions(env)["Ready"]


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        ({"scheduling": NEW_POOL}, "6 nodes are not matching the node selector"),
        ({"resources": {"requests": {"cpu": "5"}}}, "6 nodes are too small for the cpu request"),
    ],
)
@pytest.mark.parametrize(("replicas", "storage"), [(1, "local"), (3, "network")])
@pytest.mark.slow
def test_pod_stays_until_an_autoscaler_has_added_a_node_for_its_successor(
    replicas: int, storage: str, change: dict[str, Any], cause: str
) -> None:
    env = started(storage=storage, replicas=replicas, updateStrategy={"allowRemoveFirst": True})

    env.edit(**change)
    env.settle(quiet_s=40)
    assert [] == env.restarts
    assert replicas == len(env.voters)
    assert cause in env.condition("Ready")["message"]
    assert "add a suitable node or revert the change" in env.condition("Ready")["message"]
    assert "Scheduling" == env.status["members"][0]["pendingReplacement"]

    for zone in "abc":
        if pending := [pod for pod in env.of_kind("Pod") if "nodeName" not in pod["spec"]]:
            assert 1 == len(pending)
            env.add_nodes(zone, "new" if "scheduling" in change else "old", cpu="8")
            env.settle()
    assert READY == conditions(env)["Ready"]
    assert env.tolerance_min >= 0


@pytest.mark.slow
def test_reverting_a_selector_that_no_node_matches_leaves_nothing_behind() -> None:
    env = started(replicas=1)
    env.edit(scheduling=NEW_POOL)
    env.settle()

    env.edit(scheduling={"nodeSelector": {"pool": "old"}})
    env.settle()

    assert ([1], []) == (env.claims(quarantined=False), env.claims(quarantined=True))
    assert [] == env.restarts
    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 3])
def test_member_that_loses_its_pod_before_its_move_returns_with_its_old_template(
    replicas: int,
) -> None:
    env = started(replicas=replicas)
    env.edit(scheduling=NEW_POOL)
    env.settle()

    del env.objects["Pod", f"{NAME}-1"]
    env.settle(quiet_s=1000)

    assert 1 in env.alive()
    assert not env.stuck


@pytest.mark.slow
def test_requiring_a_node_for_each_member_moves_those_that_share_one() -> None:
    env = started("a", scheduling={"nodeAntiAffinity": "Preferred"})
    env.add_nodes("aa")

    env.edit(scheduling={"nodeAntiAffinity": "Required"})
    env.settle()

    assert (5, 1) == (env.highest_member_id, len({*env.restarts} & {*env.voters}))
    assert not env.stuck
    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
def test_restart_moves_a_member_whose_node_is_cordoned() -> None:
    env = cordoned(started(), 2)

    env.edit(restartRequestedAt="2030-01-01T00:00:00Z")
    env.settle()

    assert [1, 3, 4] == sorted(env.voters)
    assert not env.stuck


@pytest.mark.slow
@pytest.mark.parametrize(("source", "voter"), [("admission", 1), ("spec", 2)])
def test_only_a_toleration_of_the_spec_is_lost_with_it(source: str, voter: int) -> None:
    tolerations = [{"key": "dedicated", "operator": "Exists"}]
    env = started(replicas=1, scheduling={"tolerations": tolerations if source == "spec" else []})
    env.objects["Pod", f"{NAME}-1"]["spec"]["tolerations"] = tolerations
    env.node_of(1)["spec"]["taints"] = [{"key": "dedicated", "effect": "NoSchedule"}]

    env.edit(scheduling={"tolerations": []}, image={"tag": "next"})
    env.settle()

    assert voter == env.highest_member_id


@pytest.mark.sampled(1)
@pytest.mark.parametrize("waits", [False, True])
def test_healthy_reconcile_visits_no_other_node(waits: bool) -> None:
    class Unlisted(dict[str, Node]):
        def values(self) -> Any:
            raise AssertionError("every node was visited")

    env = started(storage="zonal", scheduling={**REQUIRED, "preferredLeaderZones": ["a", "b", "c"]})
    if waits:
        env.edit(maintenanceWindow={"schedule": "0 0 29 2 *", "duration": "1m"}, image={"tag": "2"})
    operator = env.operator()
    env.settle(0, operator)
    listed = operator._nodes.latest
    assert listed is not None
    operator._nodes.latest = msgspec.structs.replace(listed, by_name=Unlisted(listed.by_name))

    env.settle(0, operator)

    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
def test_move_waits_for_the_maintenance_window() -> None:
    env = started(replicas=1, maintenanceWindow={"schedule": "0 0 29 2 *", "duration": "1m"})
    env.add_nodes("a", "new")

    env.edit(scheduling=NEW_POOL)
    env.settle()

    assert 1 == env.highest_member_id
    assert "OutsideMaintenanceWindow" == env.status["pendingUpdate"]["reason"]


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 3])
def test_move_survives_a_crash_at_any_write(replicas: int) -> None:
    def moving() -> ZonedEnvironment:
        env = started(replicas=replicas, scheduling=REQUIRED)
        env.add_nodes("aabbcc", "new")
        env.edit(scheduling=NEW_POOL)
        return env

    (complete := moving()).settle()

    for writes in range(0, len(complete.log), replicas**2):
        env = moving()
        env.faults.crash_after = writes
        with contextlib.suppress(Crash):
            env.settle()
        env.settle()

        assert (writes, sorted(complete.voters)) == (writes, sorted(env.voters))
        assert (writes, replicas // 2) == (writes, env.tolerance_min)
        assert not env.has_majority_zone()


@pytest.mark.slow
def test_without_access_to_nodes_pods_are_rendered_and_restarted_as_the_spec_says() -> None:
    env = started(replicas=1, scheduling=REQUIRED)
    find = env.find

    async def find_except_nodes(kind: str, *arguments: Any) -> Any:
        if kind == "Node":
            raise Refused("nodes is forbidden", code="403")
        return await find(kind, *arguments)

    env.find = find_except_nodes  # type: ignore[method-assign,assignment]
    env.edit(replicas=3, restartRequestedAt="2030-01-01T00:00:00Z")
    env.settle()

    assert [1] == env.restarts
    assert READY == conditions(env)["Ready"]
    for pod in env.of_kind("Pod"):
        assert names.AVOIDED_ZONES not in pod["metadata"]["annotations"]
        assert "DoNotSchedule" == pod["spec"]["topologySpreadConstraints"][0]["whenUnsatisfiable"]


# -- Volumes and drains --------------------------------------------------------------------------


@pytest.mark.parametrize("event", ["drained", "deleted"])
@pytest.mark.parametrize(("storage", "is_replaced"), [("zonal", False), ("driver", True)])
@pytest.mark.slow
def test_volume_of_a_csi_driver_is_local_unless_it_belongs_to_a_zone(
    event: str, storage: str, is_replaced: bool
) -> None:
    """Each zone has one node, so the affinity of either kind of volume admits one node."""
    healing = ON_DRAIN if event == "drained" else {}
    env = started("abc", storage, selfHealing=healing, scheduling={"nodeAntiAffinity": "Preferred"})
    if event == "drained":
        del cordoned(env, 2).objects["Pod", f"{NAME}-2"]
    else:
        env.delete_node(env.node_of(2))

    env.settle(AUTOSCALER_S_MAX + 10 if is_replaced and healing else LOSS_S)

    assert is_replaced == (2 not in env.voters)


@pytest.mark.slow
def test_replacement_continues_at_once_if_the_drained_node_is_deleted_at_any_write() -> None:
    def draining() -> ZonedEnvironment:
        env = cordoned(started(storage="driver", selfHealing=ON_DRAIN), 2)
        del env.objects["Pod", f"{NAME}-2"]
        return env

    (complete := draining()).settle(quiet_s=5)

    for writes in range(len(complete.log)):
        env = draining()
        env.faults.crash_after = writes
        with contextlib.suppress(Crash):
            env.settle()
        env.delete_node(next(n for n in env.of_kind("Node") if n["spec"].get("unschedulable")))
        env.settle(quiet_s=5)

        assert (writes, [1, 3, 4]) == (writes, sorted(env.voters))
        assert "abc" == env.zones()


@pytest.mark.slow
def test_successors_that_never_had_a_volume_are_still_limited() -> None:
    env = cordoned(started(selfHealing=ON_DRAIN), 2)
    env.full_nodes = {node["metadata"]["name"] for node in env.of_kind("Node")}

    for _ in range(8):
        env.settle()
        env.seconds += 1900

    assert (6, {}) == (env.highest_member_id, env.learners)
    assert [] == env.claims(quarantined=True)
    assert "3 successors were abandoned" in env.condition("Degraded")["message"]
