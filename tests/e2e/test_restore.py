"""Restores: a dry run, a point in time, and a backup of several parts into a new cluster."""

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
from fauna_client import fql
from faunadb.backup.manifest import decode_manifest
from support.e2e.backups import STORE_REF, BackupEnv, backup_env, take_retained_backup
from support.e2e.documents import SMALL_MEGABYTES, assert_documents_intact, fill
from support.e2e.lost_writes import Writers, presence_runs
from support.e2e.restores import POLL_INTERVAL_S, TIMEOUT_S, Restores, format_target_time
from support.e2e.sessions import connect
from support.e2e.topology import under_light_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

NAMESPACE = "restores"
EXTRA_MEGABYTES = 3  # written between the backup and the target time


@pytest.fixture(scope="module")
def env(kubernetes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupEnv]:
    """A three-member cluster with data, an operator and an S3 server, shared by this module."""
    kubernetes.make_namespace(NAMESPACE)
    with backup_env(kubernetes, NAMESPACE, tmp_path_factory.mktemp("s3")) as found:
        fill(found.database, SMALL_MEGABYTES)
        yield found
        kubernetes.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def query(database: Database, text: str) -> object:
    with connect(database) as client:
        return client.query(text)


def claims(env: BackupEnv) -> set[str]:
    path = f"/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims"
    return {claim["metadata"]["uid"] for claim in env.cluster.api.items(path)}


def test_dry_run_validates_backup_and_changes_nothing(env: BackupEnv) -> None:
    first_backup = take_retained_backup(env, "first")
    query(
        env.database, 'if (Collection.byName("Later") == null) Collection.create({name: "Later"})'
    )
    query(env.database, "Set.sequence(0, 50).forEach(n => Later.create({n: n}))")
    restores, pods = Restores(env.database), env.database.pods()
    index = env.status(first_backup)["snapshotIndex"]

    name = env.unique_name("try")
    restores.create(name, {"backupRef": {"name": first_backup}}, dryRun=True)
    status = restores.await_phase(name, "Completed", "Failed")

    assert ("Completed", index) == (status["phase"], status["restoredIndex"]), status
    print(f"\n{status['message']}")
    assert [p["metadata"]["uid"] for p in pods] == [
        p["metadata"]["uid"] for p in env.database.pods()
    ]


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"confirm": "yes"}, "spec.confirm"),
        ({"source": {}}, "source must set exactly one"),
        ({"target": {}}, "target must set exactly one"),
        (
            {"target": {"newCluster": {"name": "x", "spec": {}}}},
            "survivingMember requires target.inPlace",
        ),
    ],
)
def test_incomplete_restore_spec_is_rejected(env: BackupEnv, spec: Json, message: str) -> None:
    with pytest.raises(Refused, match=message):
        env.cluster.api.create(
            Restores(env.database).path,
            {
                "apiVersion": "fauna.dev/v1beta1",
                "kind": "FaunaRestore",
                "metadata": {"name": "refused"},
                "spec": {
                    "source": {"survivingMember": {"auto": True}},
                    "target": {"inPlace": {"clusterRef": {"name": "orders"}}},
                    **spec,
                },
            },
        )


def test_point_in_time_restore_reproduces_state_at_target(env: BackupEnv) -> None:
    database, restores = env.database, Restores(env.database)
    before = database.status()["incarnation"]
    env.archive(enabled=True)
    base = take_retained_backup(env, "base")
    with sample_archive_lag(env) as lags_s, Writers(database, is_paced=True) as writers:
        fill(database, SMALL_MEGABYTES + EXTRA_MEGABYTES)
        writers.run_until(writes=200)
    query(database, 'Collection.byName("Mark")?.delete()')
    query(database, 'Collection.create({name: "Mark"})')
    mark_ts = commit(database, 'Mark.create({id: "1"}).id')
    at_target, name = take_retained_backup(env, "same"), env.unique_name("then")
    # The leader commits transactions of its own, which remove the expired responses to writes.
    manifest = env.folder(at_target) / "manifest.json"
    target_ts = decode_manifest(manifest.read_bytes(), str(manifest)).last_ts
    assert mark_ts <= target_ts
    delete_ts = commit(database, 'Mark.byId("1")!.delete()')
    wait_for(
        "the delete to be archived",
        lambda: env.archive_status().get("archived_ts", 0) >= delete_ts,
        seconds_max=TIMEOUT_S,
        every=POLL_INTERVAL_S,
    )
    started = time.monotonic()

    restores.create(
        name, {"backupRef": {"name": base}, "targetTime": format_target_time(target_ts)}
    )
    status = restores.await_phase(name, "Completed", "Failed")

    assert "Completed" == status["phase"], status
    print(f"\n{time.monotonic() - started:.0f} s to restore; archive lag {max(lags_s):.1f} s")
    assert env.status(at_target)["stateHash"] == status["stateHash"]
    assert env.status(base)["snapshotIndex"] < status["restoredIndex"]
    database.await_ready()
    assert 1 == query(database, "Mark.all().count()")
    assert [True] == presence_runs(writers.acknowledged, writers.read_back())
    assert_documents_intact(database, SMALL_MEGABYTES + EXTRA_MEGABYTES)
    commit(database, 'Mark.create({id: "2"}).id')
    wait_for(
        "the archive of the new incarnation",
        lambda: env.segments(before + 1) or None,
        seconds_max=TIMEOUT_S,
        every=POLL_INTERVAL_S,
    )
    assert [] == env.archive_status()["gaps"]
    env.archive(enabled=False)


@contextmanager
def sample_archive_lag(env: BackupEnv) -> Iterator[list[float]]:
    """Collect samples of the archiver's lag, in seconds, during the block."""
    found, stopped = [0.0], threading.Event()

    def sample() -> None:
        while not stopped.wait(POLL_INTERVAL_S):
            found.append(env.archive_status().get("lag_s", 0.0))

    with ThreadPoolExecutor(1) as pool:
        sampler = pool.submit(sample)
        try:
            yield found
        finally:
            stopped.set()
        sampler.result()


def commit(database: Database, text: str) -> int:
    """Run a query and return its transaction time in microseconds since 1970."""
    with connect(database) as client:
        return client.run(fql(text)).txn_ts


def test_new_cluster_is_restored_from_object_store_alone(env: BackupEnv) -> None:
    """All Kubernetes resources are deleted first. The new cluster gets a new ID."""
    database, restores = env.database, Restores(env.database)
    fill(database)
    backup_status = env.status(take_retained_backup(env, "large"))
    assert backup_status["parts"] >= 2
    delete = ("delete", "-n", NAMESPACE, "--wait=false")
    env.cluster.kubectl(*delete, "faunabackup,faunarestore,faunacluster", "--all")
    wait_for(
        "the cluster to be gone",
        lambda: not exists(env.cluster, database.path) and not database.pods(),
        seconds_max=TIMEOUT_S,
        every=POLL_INTERVAL_S,
    )
    env.cluster.kubectl(*delete, "pvc", "--all")
    env.cluster.kubectl(*delete, "configmap/orders-identity", "secret/orders-root")
    wait_for("volumes to be gone", lambda: not claims(env), seconds_max=TIMEOUT_S)
    source = {
        **STORE_REF,
        "clusterID": backup_status["clusterID"],
        "backupID": backup_status["backupID"],
    }
    spec = deploy.manifest(env.cluster)["spec"]
    started = time.monotonic()

    restores.create("again", source, {"newCluster": {"name": "orders", "spec": spec}})
    status = restores.await_phase("again", "Completed", "Failed")

    assert "Completed" == status["phase"], status
    print(f"\n{time.monotonic() - started:.0f} s into a new cluster; {status}")
    assert backup_status["stateHash"] == status["stateHash"]
    cluster_status = database.status()
    assert backup_status["clusterID"] != cluster_status["clusterID"] == status["newClusterID"]
    assert "initAttempts" not in cluster_status["internal"]
    assert_documents_intact(database)
    with under_light_load(database, "new-cluster"):
        database.await_ready()
