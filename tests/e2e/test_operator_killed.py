"""Cluster operations with an operator that is killed after every API write.

The members and volumes are real. `support.e2e.killer` kills the operator. The
tests share one cluster and can run in any order, because each leaves three members and the same
documents.

Note: no operator is running between tests.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from kind_test_helpers.gate import Gate
from support.e2e.documents import fill
from support.e2e.killer import OperatorKiller
from support.e2e.markers import local_provider_only
from support.e2e.nodes import drain, node_of
from support.e2e.topology import FAST_UPDATES, Topology, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended, local_provider_only]

NAMESPACE = "killed"
HEALING = {"maxReplacementsPerHour": 10}


@dataclass(frozen=True)
class CrashingOperator:
    """A database and its operator, which is killed at each write."""

    database: Database
    killer: OperatorKiller
    kubeconfig: Path

    @property
    def topology(self) -> Topology:
        return Topology(self.database)

    def until(self, what: str, predicate: Callable[[], object]) -> Counter[str]:
        """Restart the operator until `predicate` is true. Count created objects by resource."""
        kills, runs, writes = (
            self.killer.kills,
            len(self.killer.exit_codes),
            len(self.killer.writes),
        )
        self.killer.until(self.kubeconfig, NAMESPACE, what, predicate)
        print(
            f"\n{what}: {self.killer.kills - kills} kills, "
            f"{len(self.killer.exit_codes) - runs} runs, {len(self.killer.writes) - writes} writes"
        )
        created = [write.created for write in self.killer.writes[writes:] if write.created]
        return Counter(path.split("/")[-2] for path in created)

    def await_stable(self, count: int) -> Counter[str]:
        return self.until(f"{count} members", lambda: self.topology.stable_status(count))


@pytest.fixture(scope="module")
def crashing(
    kubernetes: Cluster, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[CrashingOperator]:
    """A three-member cluster with data."""
    folder = tmp_path_factory.mktemp("killed")
    kubernetes.make_namespace(NAMESPACE)
    database, killer, kubeconfig = (
        Database(kubernetes, NAMESPACE),
        OperatorKiller(),
        folder / "kubeconfig",
    )
    with Gate(kubernetes.api, killer.on_write).open(kubeconfig):
        database.create(
            deploy.manifest(kubernetes, updateStrategy=FAST_UPDATES, selfHealing=HEALING)
        )
        found = CrashingOperator(database, killer, kubeconfig)
        found.await_stable(3)
        fill(database)
        yield found
    kubernetes.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def test_replacement_survives_operator_kills(crashing: CrashingOperator) -> None:
    """A member whose PVC is deleted gets exactly one replacement."""
    topology = crashing.topology
    before = topology.voters()
    victim = min(before.keys() - {topology.status()["leader"]})
    with under_load(crashing.database, "killed-replace", is_paced=True):
        where = ("-n", NAMESPACE, f"pvc/data-{victim}")
        crashing.database.cluster.kubectl("delete", *where, "--wait=false")
        created = crashing.until(
            "a successor", lambda: topology.stable_status(3) and victim not in topology.voters()
        )
    assert [1, 1] == [created["pods"], created["persistentvolumeclaims"]]
    assert {victim} == before.keys() - topology.voters().keys()


@pytest.mark.alone  # It drains a node.
def test_drain_survives_operator_kills(crashing: CrashingOperator) -> None:
    """A leader that is evicted from its local volume gets exactly one successor."""
    topology, database = crashing.topology, crashing.database
    before = topology.voters()
    victim = topology.status()["leader"]
    node = node_of(database, victim)
    database.cluster.api.merge(
        database.path, {"spec": {"selfHealing": {"replaceOnDrain": {"enabled": True}}}}
    )
    try:
        with under_load(database, "killed-drain", is_paced=True):
            drain(database, node, seconds=100)
            created = crashing.until(
                "a successor", lambda: topology.stable_status(3) and victim not in topology.voters()
            )
    finally:
        database.cluster.kubectl("uncordon", node)
    assert 1 == created["persistentvolumeclaims"]
    assert {victim} == before.keys() - topology.voters().keys()
