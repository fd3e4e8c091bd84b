"""Backups come back: in place, to a moment, and into a new cluster after all was deleted."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from devcluster import deploy
from devcluster.api import Json, Refused
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database, exists
from fauna_client import Client, fql
from support.e2e.backups import BackupEnv, backup_env, storage_spec, take_retained_backup
from support.e2e.documents import assert_documents_intact, fill
from support.e2e.lost_writes import Writers, presence_runs
from support.e2e.restores import POLL_INTERVAL_S, TIMEOUT_S, Restores, format_target_time
from support.e2e.topology import under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

NAMESPACE = "restores"
MEGABYTES = 140
MORE = 30  # written between a backup and the moment to go back to


@pytest.fixture(scope="module")
def here(kubernetes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupEnv]:
    """Three members with documents, an operator, and a store; for all tests of this file."""
    kubernetes.make_namespace(NAMESPACE)
    with backup_env(kubernetes, NAMESPACE, tmp_path_factory.mktemp("s3")) as found:
        fill(found.database, MEGABYTES)
        yield found
        kubernetes.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


@pytest.fixture(scope="module")
def first(here: BackupEnv) -> str:
    """The name of a backup of these documents."""
    return take_retained_backup(here, "first")


def ask(database: Database, text: str) -> object:
    with Client(endpoint=database.endpoint(), secret=database.secret(), query_timeout=60) as client:
        return client.query(text)


def claims(here: BackupEnv) -> set[str]:
    path = f"/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims"
    return {claim["metadata"]["uid"] for claim in here.cluster.api.items(path)}


def test_a_dry_run_says_what_would_be_lost(here: BackupEnv, first: str) -> None:
    """It reads the backup, counts what came after it, and changes nothing."""
    ask(here.database, 'if (Collection.byName("Later") == null) Collection.create({name: "Later"})')
    ask(here.database, "Set.sequence(0, 50).forEach(n => Later.create({n: n}))")
    restores, pods = Restores(here.database), here.database.pods()
    index = here.status(first)["snapshotIndex"]

    name = here.unique_name("try")
    restores.ask(name, {"backupName": first}, dryRun=True)
    told = restores.await_phase(name, "Completed", "Failed")

    assert ("Completed", index) == (told["phase"], told["restoredIndex"]), told
    print(f"\n{told['message']}")
    assert [p["metadata"]["uid"] for p in pods] == [
        p["metadata"]["uid"] for p in here.database.pods()
    ]


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"confirm": {}}, "in-place restore requires confirm.clusterUID"),
        ({"source": {}}, "source must set exactly one"),
        ({"target": {}}, "target must set exactly one"),
        (
            {"target": {"newCluster": {"name": "x", "spec": {}}}},
            "survivingMember requires target.inPlace",
        ),
    ],
)
def test_a_request_that_says_too_little_is_refused(here: BackupEnv, spec: Json, words: str) -> None:
    """The API server refuses what names no source, no target, or was not confirmed."""
    with pytest.raises(Refused, match=words):
        here.cluster.api.create(
            Restores(here.database).path,
            {
                "apiVersion": "fauna.dev/v1alpha1",
                "kind": "FaunaRestore",
                "metadata": {"name": "refused"},
                "spec": {
                    "source": {"survivingMember": {"auto": True}},
                    "target": {"inPlace": {"clusterName": "orders"}},
                    "confirm": {"clusterUID": "a", "acceptDataLoss": True},
                    **spec,
                },
            },
        )


def test_back_to_a_moment(here: BackupEnv) -> None:
    """Backup and archive together bring back what was at that time, and nothing later."""
    database, restores = here.database, Restores(here.database)
    before = database.status()["incarnation"]
    here.archive(enabled=True)
    base = take_retained_backup(here, "base")
    with lags(here) as seen, Writers(database) as writers:
        fill(database, MEGABYTES + MORE)
        writers.run_until(writes=200)
    ask(database, 'Collection.byName("Mark")?.delete()')
    ask(database, 'Collection.create({name: "Mark"})')
    moment = written(database, 'Mark.create({id: "1"}).id')
    same, name = take_retained_backup(here, "same"), here.unique_name("then")
    mistake = written(database, 'Mark.byId("1")!.delete()')
    wait_for(
        "the mistake to be archived",
        lambda: here.archive_status().get("archived_ts", 0) >= mistake,
        seconds_max=TIMEOUT_S,
        every=POLL_INTERVAL_S,
    )
    began = time.monotonic()

    restores.ask(name, {"backupName": base, "targetTime": format_target_time(moment)})
    told = restores.await_phase(name, "Completed", "Failed")

    assert "Completed" == told["phase"], told
    print(f"\n{time.monotonic() - began:.0f} s to a moment; the archive {max(seen):.1f} s behind")
    assert here.status(same)["stateHash"] == told["stateHash"]
    assert here.status(base)["snapshotIndex"] < told["restoredIndex"]
    database.await_ready()
    assert 1 == ask(database, "Mark.all().count()")
    assert [True] == presence_runs(writers.acknowledged, writers.there())
    assert_documents_intact(database, MEGABYTES + MORE)
    written(database, 'Mark.create({id: "2"}).id')
    wait_for(
        "the archive of the new incarnation",
        lambda: here.segments(before + 1),
        seconds_max=TIMEOUT_S,
        every=POLL_INTERVAL_S,
    )
    assert [] == here.archive_status()["gaps"]
    here.archive(enabled=False)


@contextmanager
def lags(here: BackupEnv) -> Iterator[list[float]]:
    """Ask the archive all the time how many seconds it is behind."""
    found, stopped = [0.0], threading.Event()

    def look() -> None:
        while not stopped.wait(POLL_INTERVAL_S):
            found.append(here.archive_status().get("lag_s", 0.0))

    with ThreadPoolExecutor(1) as beside:
        looking = beside.submit(look)
        try:
            yield found
        finally:
            stopped.set()
        looking.result()


def written(database: Database, text: str) -> int:
    """Ask, and return the time of the transaction in microseconds since 1970."""
    with Client(endpoint=database.endpoint(), secret=database.secret(), query_timeout=60) as client:
        return client.run(fql(text)).txn_ts


def test_in_place(here: BackupEnv) -> None:
    """The cluster keeps its id, has what the backup had, and no volume is gone.

    Clients write all along: what came after the backup is lost, what comes after the restore stays.
    """
    database, restores = here.database, Restores(here.database)
    before, volumes = database.status(), claims(here)
    with Writers(database) as writers:
        writers.run_until(writes=200)
        saving = take_retained_backup(here, "loaded")
        writers.run_until(writes=200)
        known, began = here.status(saving), time.monotonic()

        name = here.unique_name("back")
        restores.ask(name, {"backupName": saving})
        told = restores.await_phase(name, "Completed", "Failed")

        assert "Completed" == told["phase"], told
        print(f"\n{time.monotonic() - began:.0f} s for {MEGABYTES} MB in place; {told}")
        database.await_ready()
        writers.run_until(writes=50)
    there = writers.there()
    assert [True, False, True] == presence_runs(writers.acknowledged, there)
    lost = writers.acknowledged.keys() - there
    print(f"{len(lost)} of {len(writers.acknowledged)} acknowledged writes came after the backup")
    assert known["stateHash"] == told["stateHash"]
    assert "Completed" == here.status(f"{name}-safety")["phase"]
    after = database.status()
    assert before["clusterID"] == after["clusterID"]
    assert before["incarnation"] + 1 == after["incarnation"] == told["newIncarnation"]
    assert volumes <= claims(here)
    assert_documents_intact(database, MEGABYTES)


def test_a_new_cluster_from_nothing_but_the_store(here: BackupEnv, first: str) -> None:
    """Everything in Kubernetes is deleted; the documents come back under another cluster id."""
    database, restores = here.database, Restores(here.database)
    known = here.status(first)
    delete = ("delete", "-n", NAMESPACE, "--wait=false")
    here.cluster.kubectl(*delete, "faunabackup,faunarestore,faunacluster", "--all")
    wait_for(
        "the cluster to be gone",
        lambda: not exists(here.cluster, database.path) and not database.pods(),
        seconds_max=TIMEOUT_S,
        every=POLL_INTERVAL_S,
    )
    here.cluster.kubectl(*delete, "pvc", "--all")
    here.cluster.kubectl(*delete, "configmap/orders-identity", "secret/orders-root")
    wait_for("volumes to be gone", lambda: not claims(here), seconds_max=TIMEOUT_S)
    source = {
        "storage": storage_spec(here.server),
        "clusterID": known["clusterID"],
        "backupID": known["backupID"],
    }
    spec = deploy.manifest(here.cluster)["spec"]
    began = time.monotonic()

    restores.ask("again", {"external": source}, {"newCluster": {"name": "orders", "spec": spec}})
    told = restores.await_phase("again", "Completed", "Failed")

    assert "Completed" == told["phase"], told
    print(f"\n{time.monotonic() - began:.0f} s into a new cluster; {told}")
    assert known["stateHash"] == told["stateHash"]
    status = database.status()
    assert known["clusterID"] != status["clusterID"] == told["newClusterID"]
    assert "initAttempts" not in status
    assert_documents_intact(database, MEGABYTES)
    with under_load(database, "new-cluster", megabytes=MEGABYTES):
        database.await_ready()
