"""Zones and node pools under a checked load, with an operator that is killed after every write.

The six nodes form three zones. Each zone has one node of the pool "old" and one of the pool "new".
"""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from kind_test_helpers.gate import Gate
from support.e2e.killer import OperatorKiller
from support.e2e.markers import local_provider_only
from support.e2e.nodes import dead_node, node_of
from support.e2e.terminal import Terminal
from support.e2e.topology import FAST_UPDATES, Topology, under_light_load
from support.e2e.workload import Workload

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone, local_provider_only]

ZONE, POOL = "example.com/zone", "example.com/pool"
SPREAD = ["a", "b", "c"]


@dataclass(frozen=True)
class Site:
    """A FaunaCluster, and its operator on the test host."""

    database: Database
    killer: OperatorKiller
    folder: Path

    @property
    def topology(self) -> Topology:
        return Topology(self.database)

    def create(self, replicas: int, healing: object = None, **scheduling: object) -> None:
        spec: dict[str, Any] = {"updateStrategy": FAST_UPDATES, "selfHealing": healing or {}}
        rules = {"zoneKey": ZONE, **scheduling}
        cluster = self.database.cluster
        self.database.create(deploy.manifest(cluster, replicas=replicas, scheduling=rules, **spec))
        self.await_stable(replicas)

    def until(self, what: str, predicate: Callable[[], object]) -> None:
        self.killer.until(self.folder / "kubeconfig", self.database.namespace, what, predicate)
        print(f"\n{what}: {self.killer.kills} kills so far")

    def await_stable(self, count: int, without: str = "") -> None:
        topology = self.topology
        self.until(
            f"{count} members",
            lambda: topology.stable_status(count) and without not in topology.voters(),
        )

    def load(self) -> AbstractContextManager[Workload]:
        return under_light_load(self.database, "placement")

    def zones(self) -> dict[str, str]:
        """Return the zone of each voter. A removed member is listed while its pod is stuck."""
        voters = (m for m in self.database.status()["members"] if m["role"] in ("Leader", "Voter"))
        return {each["name"]: each.get("zone", "") for each in voters}

    def is_tainted(self, node: str) -> bool:
        return bool(self.database.cluster.api.get(f"/api/v1/nodes/{node}")["spec"].get("taints"))

    def message(self, kind: ConditionType) -> str:
        return str(find_condition(self.database.status(), kind).get("message", ""))

    def plan(self, **scheduling: object) -> tuple[int, str]:
        """Preview the cluster with other rules for scheduling."""
        resource = self.database.resource()
        resource["spec"]["scheduling"] |= scheduling
        manifest = {key: resource[key] for key in ("apiVersion", "kind", "spec")}
        path = self.folder / "orders.json"
        path.write_text(json.dumps({**manifest, "metadata": {"name": self.database.name}}))
        (programs := self.folder / f"bin-{time.monotonic_ns()}").mkdir()
        return Terminal(self.database, programs).run(f"kubectl fauna -n shop plan -f {path}")


@pytest.fixture
def site(kubernetes: Cluster, namespace: str, tmp_path: Path) -> Iterator[Site]:
    for number, node in enumerate(kubernetes.node_names):
        labels = f"{ZONE}={SPREAD[number // 2 % 3]}", f"{POOL}={('old', 'new')[number % 2]}"
        kubernetes.kubectl("label", "node", node, "--overwrite", *labels)
    killer = OperatorKiller()
    with Gate(kubernetes.api, killer.on_write).open(tmp_path / "kubeconfig"):
        yield Site(Database(kubernetes, namespace), killer, tmp_path)
    kubernetes.kubectl("uncordon", *kubernetes.node_names)
    kubernetes.kubectl("label", "nodes", "--all", f"{ZONE}-", f"{POOL}-")


@pytest.mark.parametrize("replicas", [1, 3])
def test_cluster_moves_to_another_pool_as_predicted(site: Site, replicas: int) -> None:
    site.create(replicas, zoneSpread="Required", nodeSelector={POOL: "old"})
    old = set(site.zones())
    assert 3 == site.plan(nodeSelector={POOL: "none"})[0]
    code, preview = site.plan(nodeSelector={POOL: "new"})
    assert 0 == code

    with site.load() as load:
        began = time.monotonic_ns()
        site.topology.edit(scheduling={"nodeSelector": {POOL: "none"}})
        site.until("the report", lambda: "revert the change" in site.message(ConditionType.READY))
        site.topology.edit(scheduling={"nodeSelector": {POOL: "new"}})
        site.await_stable(replicas)
        load.run_until(writes=20)
        assert 0 == load.failed_writes(began)[0]

    moves = dict(re.findall(r"Move +(\S+) +to (\S+)", preview))
    assert (old, set(site.zones())) == (set(moves), set(moves.values()))
    assert replicas == len(set(site.zones().values()))
    assert {node_of(site.database, each) for each in site.zones()} <= set(
        site.database.cluster.node_names[1::2]
    )


def test_each_member_is_replaced_within_its_zone_and_the_leader_returns(site: Site) -> None:
    site.create(3, zoneSpread="Required", preferredLeaderZones=["c"])
    members = sorted(site.zones())

    with site.load() as load:
        for count, member in enumerate(members, start=1):
            site.topology.edit(replaceMembers=[deploy.member_id(each) for each in members[:count]])
            site.await_stable(3, without=member)
            assert SPREAD == sorted(site.zones().values())
        site.until("the leader", lambda: site.zones().get(site.database.status()["leader"]) == "c")
        load.run_until(writes=20)


def test_cluster_heals_without_a_lost_zone_and_one_command_spreads_it_again(site: Site) -> None:
    site.create(3, {"unreachableAfter": "20s"})
    cluster = site.database.cluster
    (victim,) = (name for name, zone in site.zones().items() if zone == "c")
    first, second = cluster.node_names[4:6]

    with site.load() as load:
        with dead_node(cluster, first), dead_node(cluster, second):
            load.run_until(writes=20)
            site.await_stable(3, without=victim)
            assert "c" not in site.zones().values()
        site.until("the zone", lambda: not any(map(site.is_tainted, (first, second))))
        advice = site.message(ConditionType.DEGRADED)
        (member,) = re.findall(r"member replace orders (orders-\d+)", advice)
        site.topology.edit(replaceMembers=[deploy.member_id(member)])
        site.await_stable(3, without=member)
        load.run_until(writes=20)

    assert SPREAD == sorted(site.zones().values())


def test_only_member_that_the_scheduler_rejects_returns_and_moves(site: Site) -> None:
    """The operator has no model of a spread constraint, which excludes a node without the label."""
    site.create(1)
    cluster, rack = site.database.cluster, "example.com/rack"
    old = node_of(site.database, "orders-1")
    constraint = {"topologyKey": rack, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}

    site.topology.edit(
        podTemplates={"member": {"spec": {"topologySpreadConstraints": [constraint]}}}
    )
    site.until("the return", lambda: "revert the change" in site.message(ConditionType.READY))
    assert old == node_of(site.database, "orders-1")

    cluster.kubectl("label", "node", new := min(set(cluster.node_names) - {old}), f"{rack}=1")
    try:
        site.await_stable(1, without="orders-1")
    finally:
        cluster.kubectl("label", "node", new, f"{rack}-")
    assert new == node_of(site.database, "orders-2")
