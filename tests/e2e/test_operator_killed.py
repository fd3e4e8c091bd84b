"""Cluster operations with an operator that is killed after every API write.

The members, volumes, Jobs and S3 server are real. `support.e2e.killer` kills the operator. The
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
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.deploy import Database, member_id
from kind_test_helpers.faults import Faults
from kind_test_helpers.gate import Gate
from support.e2e.backups import STORE_REF, BackupEnv, backup_store
from support.e2e.documents import assert_documents_intact, fill
from support.e2e.killer import OperatorKiller
from support.e2e.markers import local_provider_only
from support.e2e.nodes import drain, node_of
from support.e2e.restores import Restores
from support.e2e.topology import FAST_UPDATES, Topology, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended, local_provider_only]

NAMESPACE = "killed"
HEALING = {"maxReplacementsPerHour": 10}


@dataclass(frozen=True)
class CrashingOperator:
    """A database and its operator, which is killed at each write."""

    env: BackupEnv
    killer: OperatorKiller
    kubeconfig: Path

    @property
    def database(self) -> Database:
        return self.env.database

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
    """A three-member cluster with data and an S3 server."""
    folder = tmp_path_factory.mktemp("killed")
    kubernetes.make_namespace(NAMESPACE)
    database, killer, kubeconfig = (
        Database(kubernetes, NAMESPACE),
        OperatorKiller(),
        folder / "kubeconfig",
    )
    with (
        backup_store(kubernetes, NAMESPACE, folder / "s3") as server,
        Gate(kubernetes.api, killer.on_write).open(kubeconfig),
    ):
        backup = STORE_REF
        database.create(
            deploy.manifest(
                kubernetes, updateStrategy=FAST_UPDATES, selfHealing=HEALING, backup=backup
            )
        )
        found = CrashingOperator(BackupEnv(database, server), killer, kubeconfig)
        found.await_stable(3)
        fill(database)
        yield found
    kubernetes.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


@pytest.mark.on_demand
def test_scaling_survives_operator_kills(crashing: CrashingOperator) -> None:
    """Exactly two members are created and two are removed, and no write is lost."""
    with under_load(crashing.database, "killed-scale", is_paced=True):
        first_new_id = crashing.topology.status()["internal"]["nextMemberID"]
        crashing.topology.scale(5)
        created = crashing.await_stable(5)
        assert [2, 2] == [created["pods"], created["persistentvolumeclaims"]]
        joined = {
            member for member in crashing.topology.voters() if member_id(member) >= first_new_id
        }
        assert 2 == len(joined)
        crashing.topology.scale(3)
        created = crashing.await_stable(3)
        assert [0, 0] == [created["pods"], created["persistentvolumeclaims"]]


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


@pytest.mark.on_demand
def test_rollout_survives_operator_kills(crashing: CrashingOperator) -> None:
    """Each pod is recreated once on its existing volume, and no request fails."""
    topology = crashing.topology
    volumes = topology.voters()
    before = uids(crashing.database.pods())
    with under_load(crashing.database, "killed-rollout") as workload:
        topology.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
        created = crashing.until(
            "other pods",
            lambda: topology.stable_status(3) and not before & uids(crashing.database.pods()),
        )
    assert [] == workload.client_failures()
    assert [3, 0] == [created["pods"], created["persistentvolumeclaims"]]
    assert volumes == topology.voters()


@pytest.mark.on_demand
def test_backup_and_restore_survive_operator_kills(crashing: CrashingOperator) -> None:
    """One Job takes and verifies the backup, and an in-place restore reproduces its state."""
    env, restores = crashing.env, Restores(crashing.database)
    before, backup_name, restore_name = (
        crashing.topology.status(),
        env.unique_name("saved"),
        env.unique_name("back"),
    )
    env.backup(backup_name, verify="Restore", deletionPolicy="Retain")
    created = crashing.until("the backup", lambda: is_finished(env.status(backup_name)))
    backup_status = env.status(backup_name)
    assert ("Completed", "Restore", 1) == (
        backup_status["phase"],
        backup_status["verified"],
        backup_status["attempts"],
    )
    assert 1 == created["jobs"]

    restores.create(restore_name, {"backupRef": {"name": backup_name}})
    crashing.until("the restore", lambda: is_finished(restores.status(restore_name)))
    status = restores.status(restore_name)
    assert ("Completed", backup_status["stateHash"]) == (status["phase"], status["stateHash"]), (
        status
    )
    crashing.await_stable(3)
    after = crashing.topology.status()
    assert before["clusterID"] == after["clusterID"]
    assert before["incarnation"] + 1 == after["incarnation"]
    assert_documents_intact(crashing.database)


@pytest.mark.on_demand
def test_recovery_survives_operator_kills(crashing: CrashingOperator) -> None:
    """After two of three volumes are lost, the cluster is rebuilt from the survivor."""
    database, restores, restore_name = (
        crashing.database,
        Restores(crashing.database),
        crashing.env.unique_name("on"),
    )
    before, leader = crashing.topology.status(), crashing.topology.status()["leader"]
    survivor, *lost = sorted(crashing.topology.voters(), key=lambda name: name == leader)
    for member in lost:
        database.cluster.kubectl("delete", "-n", NAMESPACE, f"pvc/data-{member}", "--wait=false")
        Faults.of(database.cluster).destroy_volume(NAMESPACE, f"data-{member}")
        Faults.of(database.cluster).delete(NAMESPACE, member, force=True)

    restores.create(restore_name, {"survivingMember": {"auto": True}})
    crashing.until("the recovery", lambda: is_finished(restores.status(restore_name)))

    status = restores.status(restore_name)
    assert ("Completed", survivor) == (status["phase"], status["survivor"]), status
    crashing.await_stable(3)
    assert before["incarnation"] + 1 == crashing.topology.status()["incarnation"]
    assert_documents_intact(database)


def is_finished(status: Json) -> bool:
    return status.get("phase") in ("Completed", "Failed")


def uids(pods: list[Json]) -> set[str]:
    return {pod["metadata"]["uid"] for pod in pods}
