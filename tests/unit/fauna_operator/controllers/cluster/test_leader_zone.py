"""Scenario tests of `spec.scheduling.preferredLeaderZones`."""

import pytest

from fauna_operator.controllers.cluster.plan.leader_zone import RETURN_S
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.zoned_cluster import ZonedEnvironment, started


def preferring(member_id: int) -> ZonedEnvironment:
    env = started()
    env.edit(scheduling={"preferredLeaderZones": [env.zone_of(member_id)]})
    return env


@pytest.mark.slow
def test_leadership_moves_once_and_returns_only_after_a_long_time() -> None:
    env = preferring(3)

    env.settle()
    assert (3, 1, []) == (env.leader(), env.transfers, env.restarts)
    assert ("True", "AllMembersReady") == conditions(env)["Ready"]

    env.preferred_leader, env.term = 1, env.term + 1  # an election
    env.seconds += RETURN_S / 2
    env.settle()
    assert (1, 1) == (env.leader(), env.transfers)

    env.seconds += RETURN_S / 2
    env.settle()
    assert (3, 2) == (env.leader(), env.transfers)


@pytest.mark.parametrize("obstacle", ["down", "cordoned", "draining", "new"])
@pytest.mark.sampled(1)
def test_voter_that_is_not_stable_does_not_get_the_leadership(obstacle: str) -> None:
    env = preferring(3)
    if obstacle == "down":
        env.objects["Pod", f"{NAME}-3"]["status"] = {"phase": "Unknown"}
        env.run_kubelets = lambda: None  # type: ignore[method-assign]
    elif obstacle == "cordoned":
        env.node_of(3)["spec"]["unschedulable"] = True
    elif obstacle == "draining":
        env.drained_at_s[3] = env.seconds
    else:
        env.edit(updateStrategy={"minReadyDuration": "1m"})

    env.settle()

    assert 0 == env.transfers


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["restart", "replace"])
def test_leadership_leaves_and_returns_once_in_an_operation(operation: str) -> None:
    env = preferring(3)
    env.settle()
    env = env.copy()
    zone = env.zone_of(3)

    if operation == "restart":
        env.edit(restartRequestedAt="2030-01-01T00:00:00Z")
    else:
        env.edit(replaceMembers=[3])
    env.settle()

    assert (zone, 2) == (env.zone_of(env.leader() or 0), env.transfers)


def test_zone_without_a_voter_is_reported() -> None:
    env = started()

    env.edit(scheduling={"preferredLeaderZones": ["typo"]})
    env.settle()

    assert "the zones of the voters are a, b, c" in env.condition("Degraded")["message"]
    assert ("False", "NoVoterInLeaderZones") == conditions(env)["Degraded"]
