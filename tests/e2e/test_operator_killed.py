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
from devcluster.deploy import Database, serial
from devcluster.paths import REPOSITORY
from kind_test_helpers.faults import Faults
from kind_test_helpers.gate import Gate
from support.e2e.backups import Backed, storage, store
from support.e2e.documents import assert_whole, fill
from support.e2e.killer import Killer
from support.e2e.markers import of_our_own
from support.e2e.restores import Restores
from support.e2e.topology import QUICK, Shape, under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended, of_our_own]

SPACE = "killed"
HEALING = {"maxReplacementsPerHour": 10}


@dataclass(frozen=True)
class Doomed:
    """A database whose operator dies at each write."""

    backed: Backed
    killer: Killer
    kubeconfig: Path

    @property
    def database(self) -> Database:
        return self.backed.database

    @property
    def shape(self) -> Shape:
        return Shape(self.database)

    def until(self, what: str, holds: Callable[[], object]) -> Counter[str]:
        """Have one operator after the other until something holds; count what they newly made."""
        deaths, lives, writes = (
            self.killer.deaths,
            len(self.killer.ends),
            len(self.killer.writes),
        )
        self.killer.until(self.kubeconfig, SPACE, what, holds)
        print(
            f"\n{what}: {self.killer.deaths - deaths} deaths, "
            f"{len(self.killer.ends) - lives} lives, {len(self.killer.writes) - writes} writes"
        )
        made = [write.created for write in self.killer.writes[writes:] if write.created]
        return Counter(path.split("/")[-2] for path in made)

    def settle(self, count: int) -> Counter[str]:
        return self.until(f"{count} members", lambda: self.shape.settled(count))


@pytest.fixture(scope="module")
def doomed(kubernetes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Doomed]:
    """Three members with documents and a store."""
    folder = tmp_path_factory.mktemp("killed")
    kubernetes.make_namespace(SPACE)
    kubernetes.kubectl("apply", "--server-side", "-f", str(REPOSITORY / "crds"))
    kubernetes.kubectl("wait", "--for=condition=Established", "crd/faunaclusters.fauna.dev")
    database, killer, kubeconfig = Database(kubernetes, SPACE), Killer(), folder / "kubeconfig"
    with (
        store(kubernetes, SPACE, folder / "s3") as server,
        Gate(kubernetes.api, killer.told).open(kubeconfig),
    ):
        backup = {"storage": storage(server)}
        database.create(
            deploy.manifest(kubernetes, updateStrategy=QUICK, selfHealing=HEALING, backup=backup)
        )
        found = Doomed(Backed(database, server), killer, kubeconfig)
        found.settle(3)
        fill(database)
        yield found
    kubernetes.kubectl("delete", "namespace", SPACE, "--wait=false")


def test_scale(doomed: Doomed) -> None:
    """Two members come and two go, each serial once; no write is lost meanwhile."""
    with under_load(doomed.database, "killed-scale"):
        highest = doomed.shape.status()["nextMemberSerial"]
        doomed.shape.scale(5)
        made = doomed.settle(5)
        assert [2, 2] == [made["pods"], made["persistentvolumeclaims"]]
        joined = {member for member in doomed.shape.voters() if serial(member) >= highest}
        assert 2 == len(joined)
        doomed.shape.scale(3)
        made = doomed.settle(3)
        assert [0, 0] == [made["pods"], made["persistentvolumeclaims"]]


def test_replace(doomed: Doomed) -> None:
    """A member whose claim is deleted gets one successor."""
    shape = doomed.shape
    before = shape.voters()
    victim = min(before.keys() - {shape.status()["leader"]})
    with under_load(doomed.database, "killed-replace"):
        where = ("-n", SPACE, f"pvc/data-{victim}")
        doomed.database.cluster.kubectl("delete", *where, "--wait=false")
        made = doomed.until(
            "a successor", lambda: shape.settled(3) and victim not in shape.voters()
        )
    assert [1, 1] == [made["pods"], made["persistentvolumeclaims"]]
    assert {victim} == before.keys() - shape.voters().keys()


def test_rollout(doomed: Doomed) -> None:
    """Every pod is made again once, on the volume that it had; no client sees a failed write."""
    shape = doomed.shape
    volumes = shape.voters()
    before = uids(doomed.database.pods())
    with under_load(doomed.database, "killed-rollout") as workload:
        shape.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
        made = doomed.until(
            "other pods", lambda: shape.settled(3) and not before & uids(doomed.database.pods())
        )
    assert [] == workload.failed_for_the_client()
    assert [3, 0] == [made["pods"], made["persistentvolumeclaims"]]
    assert volumes == shape.voters()


def test_backup_and_restore(doomed: Doomed) -> None:
    """One backup, one trial of it, and the same state again in place."""
    backed, restores = doomed.backed, Restores(doomed.database)
    before, saving, back = doomed.shape.status(), backed.fresh("saved"), backed.fresh("back")
    backed.backup(saving, verify="Restore", deletionPolicy="Retain")
    made = doomed.until("the backup", lambda: ended(backed.status(saving)))
    known = backed.status(saving)
    assert ("Completed", "Restore", 1) == (known["phase"], known["verified"], known["attempts"])
    assert 1 == made["jobs"]

    restores.ask(back, {"backupName": saving})
    doomed.until("the restore", lambda: ended(restores.status(back)))
    told = restores.status(back)
    assert ("Completed", known["stateHash"]) == (told["phase"], told["stateHash"]), told
    doomed.settle(3)
    after = doomed.shape.status()
    assert before["clusterID"] == after["clusterID"]
    assert before["incarnation"] + 1 == after["incarnation"]
    assert_whole(doomed.database)


def test_recovery(doomed: Doomed) -> None:
    """Two of three volumes are gone for ever: one member goes on, and two grow from it."""
    database, restores, back = doomed.database, Restores(doomed.database), doomed.backed.fresh("on")
    before, leader = doomed.shape.status(), doomed.shape.status()["leader"]
    survivor, *lost = sorted(doomed.shape.voters(), key=lambda name: name == leader)
    for member in lost:
        database.cluster.kubectl("delete", "-n", SPACE, f"pvc/data-{member}", "--wait=false")
        Faults.of(database.cluster).destroy_volume(SPACE, f"data-{member}")
        Faults.of(database.cluster).delete(SPACE, member, force=True)

    restores.ask(back, {"survivingMember": {"auto": True}})
    doomed.until("the recovery", lambda: ended(restores.status(back)))

    told = restores.status(back)
    assert ("Completed", survivor) == (told["phase"], told["survivor"]), told
    doomed.settle(3)
    assert before["incarnation"] + 1 == doomed.shape.status()["incarnation"]
    assert_whole(database)


def ended(status: Json) -> bool:
    return status.get("phase") in ("Completed", "Failed")


def uids(pods: list[Json]) -> set[str]:
    return {pod["metadata"]["uid"] for pod in pods}
