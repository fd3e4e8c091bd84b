"""Member replacement under load after the loss of a volume or a node."""

import contextlib
import time
from collections.abc import Callable, Iterator

import pytest

from devcluster import deploy
from devcluster.commands import wait_for
from devcluster.deploy import Database, condition
from devcluster.failures import CommandFailed
from kind_test_helpers.faults import Faults
from support.e2e.documents import overflow_log
from support.e2e.nodes import drain, node_of
from support.e2e.topology import (
    FAST_UPDATES,
    TIMEOUT_S,
    Topology,
    assert_replaced,
    empty_directory,
    follower,
    under_light_load,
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
    # After the delete, because a controller would otherwise restore the finalizers.
    api.merge(path, {"metadata": {"finalizers": None}})


def lose_log(topology: Topology, member: str) -> None:
    namespace, faults = topology.database.namespace, Faults.of(topology.database.cluster)
    faults.destroy_volume(namespace, f"data-{member}", "wal")


VOLUME_FAULTS: dict[str, Callable[[Topology, str], None]] = {
    "claim deleted": delete_claim,
    "volume lost": lose_volume,
    "directory emptied": empty_directory,
    "log corrupt": lose_log,
}


def test_member_is_replaced_after_each_kind_of_volume_loss(topology: Topology) -> None:
    """Each loss, including the leader's, results in exactly one new member."""
    overflow_log(topology.database)
    with under_light_load(topology.database, "replace") as workload:
        for fault_name, inject in VOLUME_FAULTS.items():
            assert_replaced(topology, workload, follower(topology), fault_name, inject)
        assert_replaced(
            topology, workload, topology.status()["leader"], "leader's claim deleted", delete_claim
        )
    assert "MemberReplaced" in topology.events()


def test_member_with_large_data_is_replaced(topology: Topology) -> None:
    with under_load(topology.database, "large", is_paced=True) as workload:
        assert_replaced(topology, workload, follower(topology), "claim deleted", delete_claim)


def follower_without_operator(topology: Topology) -> str:
    """Return a follower that does not share a node with the operator.

    The operator has one replica here, so the failure of its node would delay the replacement.
    """
    database = topology.database
    path = f"/api/v1/namespaces/{database.namespace}/pods"
    selector = "labelSelector=app.kubernetes.io/name=fauna-operator"
    operator_nodes = {
        pod["spec"]["nodeName"] for pod in database.cluster.api.items(f"{path}?{selector}")
    }
    followers = set(topology.voters()) - {topology.status()["leader"]}
    return min(name for name in followers if node_of(topology.database, name) not in operator_nodes)


@pytest.mark.alone  # It powers off a node.
def test_member_on_deleted_or_unreachable_node_is_replaced(topology: Topology) -> None:
    """Replacement on an unreachable node requires `selfHealing.unreachableAfter`."""
    overflow_log(topology.database)
    faults = Faults.of(topology.database.cluster)
    with (
        under_light_load(topology.database, "nodes") as workload,
        contextlib.ExitStack() as active_faults,
    ):
        victim = follower_without_operator(topology)
        node = node_of(topology.database, victim)

        def power_off(_: Topology, __: str) -> None:
            active_faults.enter_context(faults.powered_off(node))
            topology.database.cluster.kubectl("delete", "node", node)

        assert_replaced(topology, workload, victim, "node gone", power_off)

        victim = follower_without_operator(topology)
        isolated = node_of(topology.database, victim)

        def cut_off(_: Topology, __: str) -> None:
            topology.edit(selfHealing={**HEALING, "unreachableAfter": "20s"})
            active_faults.enter_context(faults.cut_off(isolated))

        assert_replaced(topology, workload, victim, "node cut off", cut_off)
    wait_for(
        "all nodes",
        lambda: all(ready(node) for node in topology.database.cluster.api.items("/api/v1/nodes")),
        seconds_max=TIMEOUT_S,
    )


def ready(node: dict[str, object]) -> bool:
    return condition(node["status"], "Ready") == "True"  # type: ignore[arg-type]


@pytest.mark.alone  # It closes the peer port of nodes.
def test_available_condition_reports_quorum_loss_while_pods_are_ready(topology: Topology) -> None:
    cluster = topology.database.cluster
    nodes = {node_of(topology.database, name) for name in topology.voters()}
    pods = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in topology.database.pods()}
    with contextlib.ExitStack() as active_faults:
        for node in nodes:
            active_faults.enter_context(Faults.of(cluster).closed(node, PEER_PORT))
        started = time.monotonic()
        topology.await_true(
            "Available=False", lambda: condition(topology.status(), "Available") == "False"
        )
        print(f"\nAvailable=False after {time.monotonic() - started:.1f} s")
        assert 3 == topology.status()["readyReplicas"]
    started = time.monotonic()
    topology.await_true(
        "Available=True", lambda: condition(topology.status(), "Available") == "True"
    )
    print(f"Available=True after {time.monotonic() - started:.1f} s")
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


@pytest.mark.alone  # It drains nodes.
def test_disruption_budget_limits_node_drains(topology: Topology) -> None:
    """With five members, two nodes can be drained but not a third. No member is replaced."""
    topology.scale(5)
    topology.await_stable(5)
    voters = topology.voters()
    with under_light_load(topology.database, "drain") as workload:
        first, second, third = (node_of(topology.database, name) for name in sorted(voters)[:3])
        with cordoned(topology, first, second, third):
            drain(topology.database, first, seconds=100)
            drain(topology.database, second, seconds=100)
            with pytest.raises(CommandFailed, match="disruption budget"):
                drain(topology.database, third, seconds=15)
            workload.run_until(writes=50)
            status = topology.status()
            assert "True" == condition(status, "Available")
            assert 0 == status["faultTolerance"]
        topology.await_stable(5)
        for node in sorted({node_of(topology.database, name) for name in voters}):
            with cordoned(topology, node):
                drain(topology.database, node, seconds=100)
            topology.await_stable(5)
    assert voters == topology.voters()
