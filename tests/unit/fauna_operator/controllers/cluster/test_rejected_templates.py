"""Updates for which the scheduler rejects a member's node, for reasons that the operator lacks."""

import contextlib
import random
from collections import Counter
from dataclasses import dataclass, field

import pytest

from fauna_operator.model.objects import Manifest
from support.effort import seeds
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME, conditions
from support.k8s.zoned_cluster import CLASSES, Autoscaler, ZonedEnvironment, started

READY = ("True", "AllMembersReady")
SANDBOX = {"member": {"spec": {"runtimeClassName": "sandbox"}}}
DOWN_S_MAX = 30.0


@dataclass
class Environment(ZonedEnvironment):
    """A cluster in which some nodes reject the pods with a RuntimeClass."""

    rejecting: set[str] = field(default_factory=set)
    down_s: Counter[int] = field(default_factory=Counter)  # by the ID of a member with data
    counted_at_s: float = 0.0

    def feasible(self, pod: Manifest, *future_nodes: Manifest) -> list[Manifest]:
        rejecting = self.rejecting if "runtimeClassName" in pod["spec"] else ()
        nodes = super().feasible(pod, *future_nodes)
        return [each for each in nodes if each["metadata"]["name"] not in rejecting]

    def run_kubelets(self) -> None:
        with_data = {key for key, nonce in (self.voters | self.learners).items() if nonce}
        for member_id in with_data - self.alive():
            self.down_s[member_id] += int(self.seconds - self.counted_at_s)
        self.counted_at_s = self.seconds
        super().run_kubelets()


def updated(storage: str = "local", **spec: object) -> Environment:
    """Return a cluster with a new template that all of its nodes reject."""
    env = Environment(**vars(started("aabbcc", storage, **spec)))
    env.counted_at_s = env.seconds
    env.rejecting = {each["metadata"]["name"] for each in env.of_kind("Node")}
    env.edit(podTemplates=SANDBOX)
    return env


@pytest.mark.parametrize("seed", seeds(1, 24, 200))
def test_rejected_member_returns_at_once_and_moves_with_a_successor(seed: int) -> None:
    rng = random.Random(seed)
    replicas = (1, 3, 4)[seed % 3]
    strategy = {"allowRemoveFirst": rng.random() < 0.5}
    env = updated(rng.choice(sorted(CLASSES)), replicas=replicas, updateStrategy=strategy)
    env.rng, env.autoscaler = rng, Autoscaler()
    if replicas > 1:  # only some nodes lack the RuntimeClass
        env.rejecting -= set(rng.sample(sorted(env.rejecting), rng.randrange(4)))
    env.faults.crash_after = rng.randrange(1, 40)

    with contextlib.suppress(Crash):
        env.settle()
    env.faults.crash_after = -1
    env.settle()

    assert READY == conditions(env)["Ready"]
    assert replicas == env.status["updatedReplicas"]
    assert max(env.down_s.values(), default=0) <= DOWN_S_MAX
    assert replicas == 1 or env.tolerance_min >= 0
    assert not env.has_majority_zone()


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 3])
def test_template_that_fits_nowhere_costs_one_short_restart(replicas: int) -> None:
    env = updated(replicas=replicas, updateStrategy={"allowRemoveFirst": True})

    env.settle(1000)
    assert 1 == len(env.restarts)
    assert env.down_s.total() <= DOWN_S_MAX
    assert set(range(1, replicas + 1)) == set(env.voters) == env.alive()
    assert "add a suitable node or revert the change" in env.condition("Ready")["message"]

    del env.objects["Pod", f"{NAME}-{env.restarts[0]}"]
    env.settle(0)
    assert set(env.voters) == env.alive()

    env.edit(podTemplates={"member": {}})
    env.settle()
    assert (READY, 1) == (conditions(env)["Ready"], len(env.restarts))


@pytest.mark.slow
def test_pod_of_the_last_good_template_stays_pending_if_its_node_was_filled() -> None:
    env = updated()
    env.full_nodes = set(env.rejecting)

    env.settle(60)  # It fails if the pod is deleted and created without end.
    env.full_nodes = set()
    env.settle()

    assert {1, 2, 3} == env.alive()


@pytest.mark.slow
def test_drain_during_an_update_moves_no_data() -> None:
    env = updated()
    env.rejecting = set()
    nodes = {each: env.node_of(each) for each in env.voters}
    while not env.restarts:
        env.faults.crash_after = 1
        with contextlib.suppress(Crash):
            env.settle()
    env.faults.crash_after = -1
    drained = nodes[env.restarts[0]]["spec"]

    drained["unschedulable"] = True
    env.settle(60)
    drained["unschedulable"] = False
    env.settle()

    assert (READY, 3) == (conditions(env)["Ready"], env.highest_member_id)
