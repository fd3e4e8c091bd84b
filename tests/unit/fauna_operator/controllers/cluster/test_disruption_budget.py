"""The PodDisruptionBudget at every write of an operation, judged as the eviction API does."""

import random

import pytest

from fauna_operator.model import names
from support.effort import seeds
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.zoned_cluster import ZonedEnvironment, started


def evictions_allowed(env: ZonedEnvironment) -> tuple[int, set[int]]:
    """Return how many of the protected members can be evicted, and those members."""
    labels = (pod["metadata"]["labels"] for pod in env.of_kind("Pod"))
    protected = env.alive() & {
        int(each[names.MEMBER_ID])
        for each in labels
        if each.get(names.ROLE) in ("leader", "voter") and each[names.SERVING] == "true"
    }
    required = env.objects["PodDisruptionBudget", NAME]["spec"]["minAvailable"]
    return max(0, len(protected) - required), protected


@pytest.mark.parametrize("seed", seeds(1, 12, 100))
def test_scale_up_allows_the_evictions_that_the_voters_tolerate(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(seed)
    voters = (3, 5, 1)[seed % 3]
    env = started("a" * voters, replicas=voters, maxVoters=7)
    check = env._check_and_propose

    def check_budget() -> None:
        allowed, protected = evictions_allowed(env)
        assert not allowed or len(protected & {*env.voters}) - allowed > len(env.voters) // 2
        check()

    monkeypatch.setattr(env, "_check_and_propose", check_budget)
    env.edit(replicas=voters + rng.choice((2, 3, 4)))

    for _ in range(2):
        env.settle()
        assert env.tolerance() == env.status["faultTolerance"] == evictions_allowed(env)[0]
        env.add_nodes("a" * rng.choice((1, 2)))


@pytest.mark.slow
def test_drain_is_not_reported_as_blocked_by_a_scale_up_that_waits_for_nodes() -> None:
    env = started("abc", "zonal")
    env.edit(replicas=5)
    env.node_of(2)["spec"]["unschedulable"] = True

    env.settle()

    assert ("True", "VotersMissing") == conditions(env)["Degraded"]
