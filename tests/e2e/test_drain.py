"""The automatic replacement of members whose nodes are being drained, under load."""

from collections.abc import Iterator

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from devcluster.failures import CommandFailed
from fauna_operator.model.conditions import find_condition
from support.e2e.nodes import drain, node_of
from support.e2e.topology import FAST_UPDATES, Topology, under_light_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]  # They drain nodes.

ON_DRAIN = {"replaceOnDrain": {"enabled": True}}
TAINT = "karpenter.sh/disrupted:NoSchedule"


@pytest.fixture(autouse=True)
def uncordon(kubernetes: Cluster) -> Iterator[None]:
    yield
    kubernetes.kubectl("uncordon", *kubernetes.node_names)


def create(database: Database, **spec: object) -> Topology:
    database.create(deploy.manifest(database.cluster, updateStrategy=FAST_UPDATES, **spec))
    database.await_ready()
    return Topology(database)


def test_only_member_leaves_a_node_that_an_autoscaler_has_tainted(installed: Database) -> None:
    """The default reports the drain. With `replaceOnDrain`, the member moves and loses no write."""
    topology = create(installed, replicas=1)
    node = node_of(installed, "orders-1")
    installed.cluster.kubectl("taint", "node", node, TAINT)
    try:
        with under_light_load(installed, "tainted") as workload:
            topology.await_true(
                "the report",
                lambda: find_condition(topology.status(), "Degraded")["reason"] == "DrainBlocked",
            )
            assert ["orders-1"] == list(topology.voters())

            installed.cluster.api.merge(installed.path, {"spec": {"selfHealing": ON_DRAIN}})
            topology.await_true("the move", lambda: list(topology.voters()) == ["orders-2"])
            topology.await_stable(1)
            workload.run_until(writes=20)
    finally:
        installed.cluster.kubectl("taint", "node", node, f"{TAINT}-")
    assert node != node_of(installed, "orders-2")


def test_evicted_leader_on_a_local_volume_is_replaced_once(installed: Database) -> None:
    topology = create(installed, selfHealing=ON_DRAIN)
    before = topology.voters()
    leader = topology.status()["leader"]
    with under_light_load(installed, "drained") as workload:
        drain(installed, node_of(installed, leader), seconds=100)
        topology.await_true(f"{leader} to leave", lambda: leader not in topology.voters())
        topology.await_stable(3)
        workload.run_until(writes=20)
    assert {leader, "orders-4"} == before.keys() ^ topology.voters().keys()


def test_scale_up_that_waits_for_nodes_allows_one_drain(installed: Database) -> None:
    topology, cluster = create(installed), installed.cluster
    topology.await_stable(3)
    first, second = (
        node_of(installed, each)
        for each in topology.voters().keys() - {topology.status()["leader"]}
    )
    used = {node_of(installed, each) for each in topology.voters()}
    cluster.kubectl("cordon", *(set(cluster.node_names) - used))
    topology.scale(5)
    topology.await_true("the pending members", lambda: topology.status()["learners"] == 2)

    drain(installed, first, seconds=100)
    with pytest.raises(CommandFailed, match="disruption budget"):
        drain(installed, second, seconds=3)

    cluster.kubectl("uncordon", first)  # A pending member may get this node before the voter does.
    topology.await_true("the voter", lambda: topology.status()["healthyVoters"] == 3)
    assert ["orders-1", "orders-2", "orders-3"] == sorted(topology.voters())
