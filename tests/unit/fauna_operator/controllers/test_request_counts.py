"""Tests of what a reconcile reads from Kubernetes: how much, and how fresh before a write."""

import asyncio
from collections import Counter
from dataclasses import dataclass, field
from functools import cache
from unittest.mock import Mock

import pytest

from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.cluster.reconciler import IDLE_S, WAITING_S, ClusterReconciler
from fauna_operator.controllers.tenants.reconciler import TenantsReconciler
from fauna_operator.manager.event_handler import EventHandler
from fauna_operator.model import names
from fauna_operator.model.nodes import HOSTNAME_LABEL
from fauna_operator.model.objects import ANY_LABELS, Labels, Manifest
from fauna_operator.runtime.change_tracker import LIST_AGE_S_MAX, ChangeTracker
from fauna_operator.runtime.node_cache import NodeCache
from support.k8s.copies import deep_copy
from support.k8s.fake_archiver import no_report
from support.k8s.fake_cluster import (
    MISSING_CLASS,
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    resource,
)
from support.k8s.nodes import local_volume, node

KEY = (NAMESPACE, NAME)
PVC = "PersistentVolumeClaim"


@dataclass
class CountingEnvironment(ClusterEnvironment):
    """An environment that counts the reads, and the objects that they return, by kind."""

    reads: Counter[str] = field(default_factory=Counter)
    returned: Counter[str] = field(default_factory=Counter)

    async def get(self, kind: str, namespace: str, name: str) -> Manifest | None:
        found = await super().get(kind, namespace, name)
        self.reads[kind] += 1
        self.returned[kind] += found is not None
        return found

    async def find(self, kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Manifest]:
        found = await super().find(kind, namespace, labels)
        self.reads[kind] += 1
        self.returned[kind] += len(found)
        return found


class Operator:
    """The three reconcilers of one FaunaCluster, with a resync and a virtual clock."""

    def __init__(self, env: CountingEnvironment) -> None:
        self.env = env
        self.now_s = 0.0
        self.changes = ChangeTracker(self.clock)
        self.changes.expect([("Pod", "")])
        self.nodes = NodeCache(env, self.clock)
        self.cluster = ClusterReconciler(
            env, env, KEY, clock=self.clock, changes=self.changes, nodes=self.nodes
        )
        self.archive = ArchiveReconciler(env, KEY, changes=self.changes, read_report=no_report)
        self.tenants = TenantsReconciler(env, Mock(), Mock(), KEY)
        self.tenants._needs_search = lambda *_: False  # type: ignore[method-assign]
        self.resync()

    def clock(self) -> float:
        return self.now_s

    def resync(self, *, with_nodes: bool = True) -> None:
        self.changes.record_list("Pod", "", {("Pod", NAMESPACE, name) for name in self.env.pods()})
        if with_nodes:
            asyncio.run(self.nodes.refresh())

    def change(self, kind: str, name: str) -> None:
        """Give an object a new version, and deliver its watch event."""
        item = self.env._bump_version(self.env.objects[kind, name])
        EventHandler(Mock(), self.changes).enqueue(kind, item)

    def reconcile_all(self) -> None:
        """Run each reconciler once, with new counts."""
        self.env.reads.clear()
        self.env.returned.clear()
        for reconciler in (self.cluster, self.archive, self.tenants):
            asyncio.run(reconciler.reconcile())

    def run_for(self, seconds: float, step_s_min: float = 0.1) -> None:
        """Run the cluster's reconciler when it asks to, with new counts."""
        self.env.reads.clear()
        end_s = self.now_s + seconds
        while self.now_s < end_s:
            self.resync(with_nodes=False)
            self.now_s += max(asyncio.run(self.cluster.reconcile()) or 0, step_s_min)
            self.env.run_kubelets()


@cache
def _converged(capacity: int) -> CountingEnvironment:
    env = CountingEnvironment(nodes=capacity)
    env.put(resource())
    asyncio.run(converge(env, ClusterReconciler(env, env, KEY)))
    return env


def started(nodes: int = 6, capacity: int = 100) -> Operator:
    """Return an idle operator. Member N has a local volume on node nN."""
    env = deep_copy(_converged(capacity))
    for number in range(1, nodes + 1):
        env.put(node(f"n{number}"))
    for number in range(1, min(3, capacity) + 1):
        env.objects["Pod", f"{NAME}-{number}"]["spec"]["nodeName"] = f"n{number}"
        env.objects[PVC, f"data-{NAME}-{number}"]["spec"]["volumeName"] = f"pv-{number}"
        env.put(local_volume(f"pv-{number}", f"n{number}"))
    operator = Operator(env)
    for _ in range(2):
        operator.reconcile_all()
    return operator


@pytest.mark.slow
def test_change_of_a_healthy_cluster_takes_at_most_15_requests() -> None:
    operator = started()
    written = len(operator.env.log)

    operator.change(names.KIND, NAME)
    operator.reconcile_all()

    assert operator.env.reads.total() <= 15, operator.env.reads
    assert operator.env.reads["Node"] == 3
    assert [] == operator.env.log[written:]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_member_down", [False, True])
def test_reads_do_not_depend_on_the_number_of_nodes_or_clusters(is_member_down: bool) -> None:
    alone, crowded = started(nodes=6), started(nodes=100)
    for (kind, name), item in list(crowded.env.objects.items()):
        for number in range(10) if NAME in name else ():
            copy = deep_copy(item)
            copy["metadata"]["name"] = name.replace(NAME, f"other{number}")
            copy["metadata"].setdefault("labels", {})[names.CLUSTER] = f"other{number}"
            crowded.env.objects[kind, copy["metadata"]["name"]] = copy

    for operator in (alone, crowded):
        if is_member_down:
            operator.env.objects["Pod", f"{NAME}-2"]["status"] = {"phase": "Unknown"}
            del operator.env.objects["Node", "n2"]
        operator.change(names.KIND, NAME)
        operator.change("Secret", names.ca(NAME))
        operator.reconcile_all()

    assert alone.env.reads == crowded.env.reads
    assert alone.env.returned == crowded.env.returned


@pytest.mark.parametrize(("name", "is_read"), [("n1", True), ("n5", False)])
def test_change_of_a_node_concerns_only_the_clusters_on_it(name: str, is_read: bool) -> None:
    operator = started()
    operator.env.objects["Node", name]["spec"]["unschedulable"] = True
    operator.resync()

    operator.run_for(2 * IDLE_S)

    assert is_read == (operator.env.reads.total() > 0)


def test_nodes_are_listed_again_when_the_resync_is_overdue() -> None:
    operator = started()
    operator.now_s += LIST_AGE_S_MAX + 1

    operator.reconcile_all()

    assert 6 + 3 == operator.env.returned["Node"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("in_list", "now", "is_replaced"),
    [(None, "n2", False), (None, "renamed", False), ("n2", None, True)],
    ids=["returned", "returned with only its hostname", "deleted"],
)
def test_only_a_fresh_read_shows_that_a_node_is_gone(
    in_list: str | None, now: str | None, is_replaced: bool
) -> None:
    operator = started()
    env = operator.env
    env.objects["Pod", f"{NAME}-2"]["status"] = {"phase": "Unknown"}
    env.run_kubelets = lambda: None  # type: ignore[method-assign]
    del env.objects["Node", "n2"]
    if in_list is None:
        operator.resync()
    if now is not None:
        returned = node(now)
        returned["metadata"]["labels"][HOSTNAME_LABEL] = "n2"
        env.put(returned)
    operator.change("Pod", f"{NAME}-2")

    operator.run_for(130, step_s_min=10)

    assert is_replaced == (4 in env.learners)


def test_replacement_counts_the_failed_nodes_afresh() -> None:
    operator = started()
    for name in ("n3", "n4", "n5", "n6"):
        operator.env.put(node(name, is_ready=False))
    operator.change(PVC, f"data-{NAME}-2")
    del operator.env.objects[PVC, f"data-{NAME}-2"]

    operator.run_for(2)

    assert ("False", "ReplaceBlocked") == conditions(operator.env)["Ready"]
    assert 4 == operator.env.objects[names.KIND, NAME]["status"]["internal"]["nextMemberID"]
    assert {} == operator.env.learners


def test_archive_controller_reads_everything_again_before_it_writes() -> None:
    operator = started()
    env = operator.env
    env.objects[names.KIND, NAME]["status"]["backup"] = {"logArchiving": True}
    operator.change(names.KIND, NAME)
    env.reads.clear()

    asyncio.run(operator.archive.reconcile())

    assert {} == env.objects[names.KIND, NAME]["status"]["backup"]
    assert {names.KIND, "Secret", "Deployment", "FaunaBackup"} == env.reads.keys()


def unschedulable(situation: str) -> Operator:
    """Return an operator whose cluster cannot continue until a pod gets a node."""
    operator = started(capacity=0 if situation == "new" else 3)
    env = operator.env
    if situation == "resumed":
        env.nodes = 0
        env.objects = {key: item for key, item in env.objects.items() if key[0] != "Pod"}
    elif situation == "replacing":
        del env.objects[PVC, f"data-{NAME}-2"]
    elif situation == "growing":
        env.objects[names.KIND, NAME]["spec"]["replicas"] = 5
    operator.change(names.KIND, NAME)
    operator.run_for(3 * IDLE_S, step_s_min=1)
    return operator


@pytest.mark.slow
@pytest.mark.parametrize("situation", ["new", "resumed", "replacing", "growing"])
def test_cluster_that_waits_for_the_scheduler_is_idle_until_a_pod_changes(situation: str) -> None:
    operator = unschedulable(situation)

    operator.run_for(120)
    assert {} == operator.env.reads
    assert (asyncio.run(operator.cluster.reconcile()) or 0) > WAITING_S

    operator.env.nodes = 100
    operator.env.run_kubelets()
    operator.change("Pod", operator.env.pods()[-1])
    operator.run_for(5)
    assert ("True", "AllMembersReady") == conditions(operator.env)["Ready"]


@pytest.mark.slow
def test_late_error_of_the_provisioner_is_reported_without_a_change_of_the_pod() -> None:
    operator = started()
    env = operator.env
    env.objects[names.KIND, NAME]["spec"]["storage"]["storageClassName"] = MISSING_CLASS
    operator.change(names.KIND, NAME)
    operator.run_for(3 * IDLE_S, step_s_min=1)
    operator.run_for(100)
    assert {"Event"} == env.reads.keys()

    env.objects["Pod", f"{NAME}-4"]["metadata"]["creationTimestamp"] = "2020-01-01T00:00:00Z"
    regarding = env.objects[PVC, f"data-{NAME}-4"]["metadata"]
    event = {"reason": "ProvisioningFailed", "type": "Warning", "regarding": deep_copy(regarding)}
    env.put({"kind": "Event", "metadata": {"name": "event"}, **event})
    operator.run_for(300)

    assert "ProvisioningFailed" in env.objects[names.KIND, NAME]["status"]["members"][3]["problem"]
