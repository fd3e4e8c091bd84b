"""Operations on clusters without a spare node, with and without an autoscaler."""

import random
from collections.abc import Callable

import pytest

from support.effort import seeds
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.zoned_cluster import CLASSES, Autoscaler, ZonedEnvironment, started

READY = ("True", "AllMembersReady")
NEW_POOL = {"nodeSelector": {"pool": "new"}}
HEALING = {"replaceOnDrain": {"enabled": True}, "maxReplacementsPerHour": 10}
GIVEN_UP_S = 310.0  # longer than the wait for an autoscaler


def drain(env: ZonedEnvironment, member_id: int, *, is_evicted: bool = False) -> None:
    env.node_of(member_id)["spec"]["unschedulable"] = True
    if is_evicted:
        del env.objects["Pod", f"{NAME}-{member_id}"]


def drain_and_delete(env: ZonedEnvironment, member_id: int) -> None:
    node, autoscaler = env.node_of(member_id), env.autoscaler
    drain(env, member_id, is_evicted=True)
    env.autoscaler = None
    env.settle()
    env.autoscaler = autoscaler
    env.delete_node(node)


def move(env: ZonedEnvironment) -> None:
    assert env.autoscaler is not None
    env.autoscaler.pool = "new"
    env.edit(scheduling=NEW_POOL)


OPERATIONS: dict[str, Callable[[ZonedEnvironment, int], None]] = {
    "move": lambda env, _: move(env),
    "replace": lambda env, voter: env.edit(replaceMembers=[voter]),
    "class": lambda env, _: env.edit(storage={"storageClassName": "driver"}),
    "scale": lambda env, _: env.edit(replicas=5),
    "cordon": drain,
    "evict": lambda env, voter: drain(env, voter, is_evicted=True),
    "delete": drain_and_delete,
}


@pytest.mark.parametrize("seed", seeds(1, 21, 280))
def test_planned_operation_waits_for_a_node_in_the_right_zone(seed: int) -> None:
    rng = random.Random(seed)
    operation = list(OPERATIONS)[(seed + 1) % len(OPERATIONS)]
    is_drain = operation in ("cordon", "evict", "delete")
    storage = "local" if is_drain else rng.choice(sorted(CLASSES.keys() - {"driver"}))
    env = started("abc", storage, selfHealing=HEALING)
    env.rng, env.is_hostile = rng, rng.random() < 0.5
    env.autoscaler = Autoscaler(boot_s=rng.choice((20, 90, 280)))
    before = set(env.voters)
    # Some zones have room at once, and some have a node that other pods fill.
    env.add_nodes(rng.choice(("", "a", "bc")), "new" if operation == "move" else "old")
    env.full_nodes = {n["metadata"]["name"] for n in env.of_kind("Node")[3:] if rng.random() < 0.3}

    OPERATIONS[operation](env, rng.choice(sorted(env.voters)))
    env.settle()

    assert READY == conditions(env)["Ready"], operation
    assert not env.has_majority_zone(), (operation, env.zones())
    assert env.restarts or before != set(env.voters), operation
    assert env.tolerance_min >= 0


@pytest.mark.slow
@pytest.mark.parametrize("free_nodes", [0, 2])
def test_new_cluster_waits_for_a_node_in_each_zone(free_nodes: int) -> None:
    env = started("aabc", hibernated=True)
    env.full_nodes = {node["metadata"]["name"] for node in env.of_kind("Node")[free_nodes:]}

    env.edit(hibernated=False)
    env.settle()
    assert "up to 5 minutes for a node outside" in env.condition("Ready")["message"]
    env.autoscaler = Autoscaler()
    env.settle()

    assert "abc" == env.zones()


@pytest.mark.slow
def test_read_replica_in_a_full_zone_makes_way_for_a_voter_on_a_new_node() -> None:
    env = started("aaabc", replicas=5, maxVoters=3)
    env.autoscaler = Autoscaler()

    env.edit(maxVoters=5)
    env.settle()

    assert (5, False) == (len(env.voters), env.has_majority_zone())


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["replace", "cordon"])
@pytest.mark.parametrize("has_autoscaler", [False, True])
def test_zone_without_a_node_is_given_up_after_minutes(
    operation: str, has_autoscaler: bool
) -> None:
    env = started("abc" if has_autoscaler else "abca", selfHealing=HEALING)
    env.autoscaler = Autoscaler(zones="a") if has_autoscaler else None
    operator = env.operator()

    OPERATIONS[operation](env, env.voter_in("c"))
    env.settle(280, operator)
    assert [1, 2, 3] == sorted(env.voters)
    assert ("False", "Unschedulable") == conditions(env)["Ready"]
    assert "up to 5 minutes for a node outside a and b" in env.condition("Ready")["message"]

    env.settle(30, operator)
    assert ("aab", 4) == (env.zones(), env.highest_member_id)
    assert ("False", "ZoneHoldsMajority") == conditions(env)["Degraded"]


@pytest.mark.slow
@pytest.mark.parametrize("failure", ["volume", "node"])
def test_repair_does_not_wait_for_an_autoscaler(failure: str) -> None:
    env = started("abca")
    env.autoscaler = Autoscaler(boot_s=10_000)
    failed = env.voter_in("c")
    env.fail_node(env.node_of(failed))
    began_s = env.seconds

    env.lose_volume(failed) if failure == "volume" else env.edit(replaceMembers=[failed])
    env.settle()

    assert "aab" == env.zones()
    assert env.seconds - began_s <= 30


@pytest.mark.slow
@pytest.mark.parametrize("remedy", ["nodes", "selector"])
def test_zone_that_was_given_up_counts_again_when_a_node_can_be_had(remedy: str) -> None:
    env = started("abc", "zonal")
    env.edit(scheduling={"nodeSelector": {"pool": "typo" if remedy == "selector" else "new"}})
    env.settle(GIVEN_UP_S)

    if remedy == "selector":
        env.autoscaler = Autoscaler(boot_s=20)
        move(env)
    else:
        env.add_nodes("aabbcc", "new")
    env.settle()

    assert ("abc", READY) == (env.zones(), conditions(env)["Ready"])


@pytest.mark.slow
def test_drain_without_an_autoscaler_keeps_an_attempt_for_a_node_that_is_added() -> None:
    env = started("abc", selfHealing={"replaceOnDrain": {"enabled": True}})
    drain(env, drained := env.voter_in("c"))
    attempts = []

    for _ in range(3):
        env.settle(GIVEN_UP_S)
        attempts.append(env.highest_member_id - 3)
        env.seconds += 3600
    assert ([1, 2, 2], {}) == (attempts, env.learners)
    assert "no autoscaler has added one" in env.condition("Degraded")["message"]

    env.add_nodes("c")
    env.settle()
    assert drained not in env.voters
