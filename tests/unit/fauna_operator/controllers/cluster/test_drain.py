"""Scenario tests of members on nodes that are being drained."""

import asyncio
import contextlib
import itertools
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache
from typing import Any, cast

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model import names
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.nodes import DRAIN_TAINTS
from fauna_operator.model.objects import Manifest
from support.effort import sample
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    resource,
)
from support.k8s.nodes import local_volume, node

PVC = "PersistentVolumeClaim"
READY = ("True", "AllMembersReady")
ON_DRAIN = {"replaceOnDrain": {"enabled": True}}


@dataclass
class NodeEnvironment(ClusterEnvironment):
    """An environment with a scheduler. A volume stays on the first node that uses it."""

    is_full: bool = False  # no node has room for a new member

    def run_kubelets(self) -> None:
        pods = [self.objects["Pod", name] for name in self.pods()]
        pending = [pod for pod in pods if not pod["spec"].get("nodeName") and not self._bind(pod)]
        with self._unscheduled(pending):
            super().run_kubelets()

    def node_of(self, member_id: int) -> Manifest:
        return self.objects["Node", self.objects["Pod", f"{NAME}-{member_id}"]["spec"]["nodeName"]]

    def _bind(self, pod: Manifest) -> bool:
        claim = self.objects[PVC, f"data-{pod['metadata']['name']}"]["spec"]
        used = {self.objects["Pod", name]["spec"].get("nodeName") for name in self.pods()}
        for (kind, name), item in self.objects.items():
            fits = claim.get("volumeName", None if self.is_full else name) == name
            if kind == "Node" and fits and not any(item["spec"].values()) and name not in used:
                pod["spec"]["nodeName"] = claim["volumeName"] = name
                self.put(local_volume(name, name))
                return True
        return False


def run(env: NodeEnvironment, *, step_s: float = 0.0) -> None:
    """Converge with a new operator process. With `step_s`, also let minutes of its time pass."""
    ticks = itertools.count()
    reconciler = ClusterReconciler(env, env, (NAMESPACE, NAME), clock=lambda: next(ticks) * step_s)
    for _ in range(6 if step_s else 1):
        asyncio.run(converge(env, reconciler))


@cache
def _converged(replicas: int) -> NodeEnvironment:
    env = NodeEnvironment()
    for number in range(1, 7):
        env.put(node(f"n{number}"))
    env.put(resource(replicas=replicas))
    run(env)
    return env


def draining(replicas: int, member_id: int, *, evict: bool = False, **spec: Any) -> NodeEnvironment:
    """Return a converged cluster whose spec then received `spec`, with one node cordoned."""
    env = cast(NodeEnvironment, _converged(replicas).copy())
    env.log.clear()
    env.objects[names.KIND, NAME]["spec"] |= spec
    env.node_of(member_id)["spec"]["unschedulable"] = True
    if evict:
        del env.objects["Pod", f"{NAME}-{member_id}"]
    return env


def degraded_message(env: NodeEnvironment) -> str:
    return str(find_condition(env.objects[names.KIND, NAME]["status"], "Degraded")["message"])


def age_volumes(env: NodeEnvironment, minutes: int) -> None:
    for metadata in (item["metadata"] for (kind, _), item in env.objects.items() if kind == PVC):
        created = datetime.fromisoformat(metadata["creationTimestamp"])
        metadata["creationTimestamp"] = (created - timedelta(minutes=minutes)).isoformat()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("evict", "expected"),
    [(False, ("False", "VolumeOnCordonedNode")), (True, ("True", "MemberDown"))],
)
def test_default_only_reports_and_names_the_command(evict: bool, expected: tuple[str, str]) -> None:
    env = draining(3, 2, evict=evict)

    run(env)

    assert expected == conditions(env)["Degraded"]
    assert f"kubectl fauna -n default member replace {NAME} {NAME}-2" in degraded_message(env)
    assert evict or "VolumeOnCordonedNode" in dict(env.events)
    assert 3 == env.highest_member_id


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("key", "effect", "is_drain"),
    [
        *((key, "NoSchedule", True) for key in DRAIN_TAINTS),
        ("DeletionCandidateOfClusterAutoscaler", "PreferNoSchedule", False),
        ("karpenter.sh/disrupted", "PreferNoSchedule", False),
        ("dedicated", "NoSchedule", False),
    ],
)
def test_taint_of_an_autoscaler_counts_as_a_cordon(key: str, effect: str, is_drain: bool) -> None:
    env = draining(1, 1)
    env.node_of(1)["spec"] = {"taints": [{"key": key, "effect": effect}]}

    run(env)

    assert is_drain == (conditions(env)["Degraded"][1] == "DrainBlocked")


@pytest.mark.slow
def test_status_explains_why_a_replacement_does_not_begin() -> None:
    env = draining(1, 1, selfHealing=ON_DRAIN)
    env.objects = {
        key: item for key, item in env.objects.items() if key[0] != "Node" or key[1] == "n1"
    }

    run(env)
    age_volumes(env, 6)
    run(env)

    assert ("False", "DrainBlocked") == conditions(env)["Degraded"]
    assert "because no other node is eligible" in degraded_message(env)
    assert READY == conditions(env)["Ready"]


@pytest.mark.parametrize(
    ("replicas", "member_id", "evict"),
    [(1, 1, False), (3, 2, True), (3, 1, False), (4, 4, True)],
    ids=["only member", "evicted voter", "leader", "evicted read replica"],
)
@pytest.mark.sampled(1)
def test_member_is_replaced_once_despite_a_crash_at_any_write(
    replicas: int, member_id: int, evict: bool
) -> None:
    complete = draining(replicas, member_id, evict=evict, selfHealing=ON_DRAIN)
    run(complete)
    expected = {*range(1, replicas + 2)} - {member_id}
    assert expected == {*complete.voters, *complete.learners}
    assert "DrainBlocked" not in dict(complete.events)

    for writes in sample(range(len(complete.log)), 1):
        env = draining(replicas, member_id, evict=evict, selfHealing=ON_DRAIN)
        env.faults.crash_after = writes
        with contextlib.suppress(Crash):
            run(env)
        run(env)

        successor = env.objects[PVC, f"data-{NAME}-{replicas + 1}"]["metadata"]
        assert (writes, expected) == (writes, {*env.voters, *env.learners})
        assert (writes, complete.index) == (writes, env.index)  # counts membership changes
        assert (writes, "true") == (writes, successor["annotations"][names.FOR_DRAIN])
        assert (writes, READY) == (writes, conditions(env)["Ready"])


@pytest.mark.slow
@pytest.mark.parametrize("event", ["uncordoned", "deleted"])
def test_cluster_recovers_if_the_node_changes_at_any_write(event: str) -> None:
    complete = draining(3, 2, evict=True, selfHealing=ON_DRAIN)
    run(complete)

    for writes in sample(range(len(complete.log)), 2):
        env = draining(3, 2, evict=True, selfHealing=ON_DRAIN)
        env.faults.crash_after = writes
        with contextlib.suppress(Crash):
            run(env)
        if event == "deleted":
            del env.objects["Node", "n2"]
        else:
            env.objects["Node", "n2"]["spec"] = {}
        run(env, step_s=2)

        assert (writes, 3, {}) == (writes, len(env.voters), env.learners)
        assert (writes, READY) == (writes, conditions(env)["Ready"])


@pytest.mark.slow
def test_unschedulable_successors_are_abandoned_at_a_limited_rate() -> None:
    strategy = {"minReadyDuration": "0s", "allowRemoveFirst": True}
    env = draining(3, 2, selfHealing=ON_DRAIN, updateStrategy=strategy)
    env.is_full = True
    attempts = []

    for minutes in (0, 6, 6, 6, 60, 6, 60):
        age_volumes(env, minutes)
        run(env, step_s=5 if minutes == 0 else 0)
        attempts.append((env.highest_member_id - 3, len(env.learners)))
        assert [1, 2, 3] == sorted(env.voters)

    assert [(1, 1), (2, 1), (2, 0), (2, 0), (3, 1), (3, 0), (3, 0)] == attempts
    assert "3 successors were abandoned" in degraded_message(env)
    assert READY == conditions(env)["Ready"]


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "drained"), [(4, (2, 4)), (5, (2, 3))])
def test_members_that_were_evicted_together_are_all_replaced(
    replicas: int, drained: tuple[int, int]
) -> None:
    """The PodDisruptionBudget allows both evictions."""
    env = draining(replicas, drained[0], evict=True, selfHealing=ON_DRAIN)
    env.put(node("n7"))
    env.node_of(drained[1])["spec"]["unschedulable"] = True
    del env.objects["Pod", f"{NAME}-{drained[1]}"]

    run(env, step_s=5)

    assert {*env.voters, *env.learners}.isdisjoint(drained)
    assert READY == conditions(env)["Ready"]
