"""An operator that dies right after each write that it makes, whatever it is at.

Members, volumes, Jobs and the store are real; `killer` says how it dies. All tests use one cluster,
in any order: each leaves three members and the same documents. The trap: between two tests there is
no operator at all.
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
from devcluster.paths import REPOSITORY
from kind_test_helpers.faults import Faults
from kind_test_helpers.gate import Gate
from support.e2e.backups import BackupEnv, backup_store, storage_spec
from support.e2e.documents import assert_documents_intact, fill
from support.e2e.killer import OperatorKiller
from support.e2e.markers import local_provider_only
from support.e2e.restores import Restores
from support.e2e.topology import FAST_UPDATES, Topology, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended, local_provider_only]

NAMESPACE = "killed"
HEALING = {"maxReplacementsPerHour": 10}


@dataclass(frozen=True)
class Doomed:
    """A database whose operator dies at each write."""

    backup_env: BackupEnv
    killer: OperatorKiller
    kubeconfig: Path

    @property
    def database(self) -> Database:
        return self.backup_env.database

    @property
    def topology(self) -> Topology:
        return Topology(self.database)

    def until(self, what: str, predicate: Callable[[], object]) -> Counter[str]:
        """Have one operator after the other until something holds; count what they newly made."""
        deaths, lives, writes = (
            self.killer.deaths,
            len(self.killer.ends),
            len(self.killer.writes),
        )
        self.killer.until(self.kubeconfig, NAMESPACE, what, predicate)
        print(
            f"\n{what}: {self.killer.deaths - deaths} deaths, "
            f"{len(self.killer.ends) - lives} lives, {len(self.killer.writes) - writes} writes"
        )
        made = [write.created for write in self.killer.writes[writes:] if write.created]
        return Counter(path.split("/")[-2] for path in made)

    def settle(self, count: int) -> Counter[str]:
        return self.until(f"{count} members", lambda: self.topology.stable_status(count))


@pytest.fixture(scope="module")
def doomed(kubernetes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Doomed]:
    """Three members with documents and a store."""
    folder = tmp_path_factory.mktemp("killed")
    kubernetes.make_namespace(NAMESPACE)
    kubernetes.kubectl("apply", "--server-side", "-f", str(REPOSITORY / "crds"))
    kubernetes.kubectl("wait", "--for=condition=Established", "crd/faunaclusters.fauna.dev")
    database, killer, kubeconfig = (
        Database(kubernetes, NAMESPACE),
        OperatorKiller(),
        folder / "kubeconfig",
    )
    with (
        backup_store(kubernetes, NAMESPACE, folder / "s3") as server,
        Gate(kubernetes.api, killer.told).open(kubeconfig),
    ):
        backup = {"storage": storage_spec(server)}
        database.create(
            deploy.manifest(
                kubernetes, updateStrategy=FAST_UPDATES, selfHealing=HEALING, backup=backup
            )
        )
        found = Doomed(BackupEnv(database, server), killer, kubeconfig)
        found.settle(3)
        fill(database)
        yield found
    kubernetes.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def test_scale(doomed: Doomed) -> None:
    """Two members come and two go, each serial once; no write is lost meanwhile."""
    with under_load(doomed.database, "killed-scale"):
        highest = doomed.topology.status()["nextMemberID"]
        doomed.topology.scale(5)
        made = doomed.settle(5)
        assert [2, 2] == [made["pods"], made["persistentvolumeclaims"]]
        joined = {member for member in doomed.topology.voters() if member_id(member) >= highest}
        assert 2 == len(joined)
        doomed.topology.scale(3)
        made = doomed.settle(3)
        assert [0, 0] == [made["pods"], made["persistentvolumeclaims"]]


def test_replace(doomed: Doomed) -> None:
    """A member whose claim is deleted gets one successor."""
    topology = doomed.topology
    before = topology.voters()
    victim = min(before.keys() - {topology.status()["leader"]})
    with under_load(doomed.database, "killed-replace"):
        where = ("-n", NAMESPACE, f"pvc/data-{victim}")
        doomed.database.cluster.kubectl("delete", *where, "--wait=false")
        made = doomed.until(
            "a successor", lambda: topology.stable_status(3) and victim not in topology.voters()
        )
    assert [1, 1] == [made["pods"], made["persistentvolumeclaims"]]
    assert {victim} == before.keys() - topology.voters().keys()


def test_rollout(doomed: Doomed) -> None:
    """Every pod is made again once, on the volume that it had; no client sees a failed write."""
    topology = doomed.topology
    volumes = topology.voters()
    before = uids(doomed.database.pods())
    with under_load(doomed.database, "killed-rollout") as workload:
        topology.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
        made = doomed.until(
            "other pods",
            lambda: topology.stable_status(3) and not before & uids(doomed.database.pods()),
        )
    assert [] == workload.client_failures()
    assert [3, 0] == [made["pods"], made["persistentvolumeclaims"]]
    assert volumes == topology.voters()


def test_backup_and_restore(doomed: Doomed) -> None:
    """One backup, one trial of it, and the same state again in place."""
    backup_env, restores = doomed.backup_env, Restores(doomed.database)
    before, saving, back = (
        doomed.topology.status(),
        backup_env.unique_name("saved"),
        backup_env.unique_name("back"),
    )
    backup_env.backup(saving, verify="Restore", deletionPolicy="Retain")
    made = doomed.until("the backup", lambda: ended(backup_env.status(saving)))
    known = backup_env.status(saving)
    assert ("Completed", "Restore", 1) == (known["phase"], known["verified"], known["attempts"])
    assert 1 == made["jobs"]

    restores.ask(back, {"backupName": saving})
    doomed.until("the restore", lambda: ended(restores.status(back)))
    told = restores.status(back)
    assert ("Completed", known["stateHash"]) == (told["phase"], told["stateHash"]), told
    doomed.settle(3)
    after = doomed.topology.status()
    assert before["clusterID"] == after["clusterID"]
    assert before["incarnation"] + 1 == after["incarnation"]
    assert_documents_intact(doomed.database)


def test_recovery(doomed: Doomed) -> None:
    """Two of three volumes are gone for ever: one member goes on, and two grow from it."""
    database, restores, back = (
        doomed.database,
        Restores(doomed.database),
        doomed.backup_env.unique_name("on"),
    )
    before, leader = doomed.topology.status(), doomed.topology.status()["leader"]
    survivor, *lost = sorted(doomed.topology.voters(), key=lambda name: name == leader)
    for member in lost:
        database.cluster.kubectl("delete", "-n", NAMESPACE, f"pvc/data-{member}", "--wait=false")
        Faults.of(database.cluster).destroy_volume(NAMESPACE, f"data-{member}")
        Faults.of(database.cluster).delete(NAMESPACE, member, force=True)

    restores.ask(back, {"survivingMember": {"auto": True}})
    doomed.until("the recovery", lambda: ended(restores.status(back)))

    told = restores.status(back)
    assert ("Completed", survivor) == (told["phase"], told["survivor"]), told
    doomed.settle(3)
    assert before["incarnation"] + 1 == doomed.topology.status()["incarnation"]
    assert_documents_intact(database)


def ended(status: Json) -> bool:
    return status.get("phase") in ("Completed", "Failed")


def uids(pods: list[Json]) -> set[str]:
    return {pod["metadata"]["uid"] for pod in pods}
