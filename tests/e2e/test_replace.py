"""Volumes and nodes are lost, under load: what is lost is replaced, and nothing else."""

import contextlib
import time
from collections.abc import Callable, Iterator

import pytest

from devcluster import deploy
from devcluster.commands import wait_for
from devcluster.deploy import Database, condition
from devcluster.failures import CommandFailed
from kind_test_helpers.faults import Faults
from support.e2e.topology import (
    FAST_UPDATES,
    TIMEOUT_S,
    Topology,
    assert_replaced,
    empty_directory,
    follower,
    under_load,
)

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

HEALING = {"maxReplacementsPerHour": 10}
PEER_PORT = 7500


@pytest.fixture
def topology(installed: Database) -> Topology:
    resource = deploy.manifest(installed.cluster, updateStrategy=FAST_UPDATES, selfHealing=HEALING)
    installed.create(resource)
    installed.await_ready()
    return Topology(installed)


def delete_claim(topology: Topology, member: str) -> None:
    where = ("-n", topology.database.namespace, f"pvc/data-{member}")
    topology.database.cluster.kubectl("delete", *where, "--wait=false")


def lose_volume(topology: Topology, member: str) -> None:
    api, namespace = topology.database.cluster.api, topology.database.namespace
    claim = api.get(f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/data-{member}")
    path = f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}"
    api.delete(path)
    api.merge(path, {"metadata": {"finalizers": None}})  # before, they would be put there again


def lose_log(topology: Topology, member: str) -> None:
    namespace, faults = topology.database.namespace, Faults.of(topology.database.cluster)
    faults.destroy_volume(namespace, f"data-{member}", "wal")
    faults.kill(namespace, member)


WAYS: dict[str, Callable[[Topology, str], None]] = {
    "claim deleted": delete_claim,
    "volume lost": lose_volume,
    "directory emptied": empty_directory,
    "log corrupt": lose_log,
}


def test_every_way_of_losing_a_volume(topology: Topology) -> None:
    """Each leads to a new serial, swapped in by one change; also when it is the leader's."""
    with under_load(topology.database, "replace") as workload:
        for way, lose in WAYS.items():
            assert_replaced(topology, workload, follower(topology), way, lose)
        assert_replaced(
            topology, workload, topology.status()["leader"], "leader's claim deleted", delete_claim
        )
    assert "MemberReplaced" in topology.events()


def node_of(topology: Topology, member: str) -> str:
    [pod] = [p for p in topology.database.pods() if p["metadata"]["name"] == member]
    return str(pod["spec"]["nodeName"])


def follower_without_operator(topology: Topology) -> str:
    """A follower where the operator is not: there is one here, and its pod stays for 300 s."""
    database = topology.database
    path = f"/api/v1/namespaces/{database.namespace}/pods"
    selector = "labelSelector=app.kubernetes.io/name=fauna-operator"
    taken = {pod["spec"]["nodeName"] for pod in database.cluster.api.items(f"{path}?{selector}")}
    followers = set(topology.voters()) - {topology.status()["leader"]}
    return min(name for name in followers if node_of(topology, name) not in taken)


def test_a_node_that_is_gone_and_one_that_is_cut_off(topology: Topology) -> None:
    """With its node object gone, and on request when only unreachable, a member is replaced."""
    faults = Faults.of(topology.database.cluster)
    with (
        under_load(topology.database, "nodes") as workload,
        contextlib.ExitStack() as active_faults,
    ):
        victim = follower_without_operator(topology)
        node = node_of(topology, victim)

        def power_off(_: Topology, __: str) -> None:
            active_faults.enter_context(faults.powered_off(node))
            topology.database.cluster.kubectl("delete", "node", node)

        assert_replaced(topology, workload, victim, "node gone", power_off)

        victim = follower_without_operator(topology)
        cut = node_of(topology, victim)

        def cut_off(_: Topology, __: str) -> None:
            topology.edit(selfHealing={**HEALING, "unreachableAfter": "20s"})
            active_faults.enter_context(faults.cut_off(cut))

        assert_replaced(topology, workload, victim, "node cut off", cut_off)
    wait_for(
        "all nodes",
        lambda: all(ready(node) for node in topology.database.cluster.api.items("/api/v1/nodes")),
        seconds_max=TIMEOUT_S,
    )


def ready(node: dict[str, object]) -> bool:
    return condition(node["status"], "Ready") == "True"  # type: ignore[arg-type]


def test_a_quorum_that_is_cut_under_ready_pods(topology: Topology) -> None:
    """Pods stay Ready; Available says False within 30 s, and True again afterwards."""
    cluster = topology.database.cluster
    nodes = {node_of(topology, name) for name in topology.voters()}
    pods = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in topology.database.pods()}
    with contextlib.ExitStack() as active_faults:
        for node in nodes:
            active_faults.enter_context(Faults.of(cluster).closed(node, PEER_PORT))
        began = time.monotonic()
        topology.await_true(
            "Available=False", lambda: condition(topology.status(), "Available") == "False"
        )
        print(f"\nAvailable=False after {time.monotonic() - began:.1f} s")
        assert 3 == topology.status()["readyReplicas"]
    began = time.monotonic()
    topology.await_true(
        "Available=True", lambda: condition(topology.status(), "Available") == "True"
    )
    print(f"Available=True after {time.monotonic() - began:.1f} s")
    topology.await_stable(3)
    assert pods == {p["metadata"]["name"]: p["metadata"]["uid"] for p in topology.database.pods()}
    assert ["QuorumLost", "QuorumRestored"] == [r for r in topology.events() if "Quorum" in r]


@contextlib.contextmanager
def cordoned(topology: Topology, *nodes: str) -> Iterator[None]:
    try:
        yield
    finally:
        for node in nodes:
            topology.database.cluster.kubectl("uncordon", node)


def drain(topology: Topology, node: str, *, seconds: int) -> None:
    selector = f"--pod-selector=fauna.dev/cluster={topology.database.name}"
    flags = ("--ignore-daemonsets", "--delete-emptydir-data", selector, f"--timeout={seconds}s")
    topology.database.cluster.kubectl("drain", node, *flags, seconds_max=seconds + 60)


def test_nodes_are_drained(topology: Topology) -> None:
    """Five members on six nodes: two may be drained at once, a third waits; nobody is replaced."""
    topology.scale(5)
    topology.await_stable(5)
    voters = topology.voters()
    with under_load(topology.database, "drain") as workload:
        first, second, third = (node_of(topology, name) for name in sorted(voters)[:3])
        with cordoned(topology, first, second, third):
            drain(topology, first, seconds=100)
            drain(topology, second, seconds=100)
            with pytest.raises(CommandFailed, match="disruption budget"):
                drain(topology, third, seconds=15)
            workload.run_until(writes=50)
            status = topology.status()
            assert "True" == condition(status, "Available")
            assert "True" == condition(status, "QuorumAtRisk")
        topology.await_stable(5)
        for node in sorted({node_of(topology, name) for name in voters}):
            with cordoned(topology, node):
                drain(topology, node, seconds=100)
            topology.await_stable(5)
    assert voters == topology.voters()
