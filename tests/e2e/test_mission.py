"""The product's main scenarios on a real Kubernetes cluster, with a small data set.

All tests share one Helm release and one FaunaCluster. Each test starts from three healthy members,
leaves three healthy members, and can run alone. Clients run during every scenario and their
history is checked. A restore discards writes on purpose, so those tests check exactly which writes
were kept, and then check linearizability on the restored cluster.

The extended suite runs the same operations with large data, more kinds of faults, and clients that
never pause.
"""

import json
import secrets
from collections.abc import Iterator
from contextlib import AbstractContextManager

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from kind_test_helpers.faults import Faults
from support.e2e.backups import (
    STORE_REF,
    BackupEnv,
    backup_store,
    take_retained_backup,
)
from support.e2e.documents import assert_documents_intact, fill, overflow_log
from support.e2e.lost_writes import Writers, presence_runs
from support.e2e.members import Members, assert_only_pods_recreated
from support.e2e.releases import NAME, Release, await_leader, installed_release
from support.e2e.restores import Restores, format_target_time
from support.e2e.topology import (
    FAST_UPDATES,
    Topology,
    assert_replaced,
    empty_directory,
    follower,
    pod_uids,
    under_load,
)
from support.e2e.workload import Workload
from support.effort import IS_SMALL

pytestmark = pytest.mark.e2e

MEGABYTES = 1
CLIENTS = 4
CLIENTS_DURING_FAULT = 12  # enough that a write is always in flight when the fault is injected
WRITES = 50  # acknowledged between two steps of a scenario
WRITES_BEFORE_LOSS = 100 if IS_SMALL else 500


@pytest.fixture(scope="module")
def release(kubernetes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    """The chart, installed with its default values in a new namespace."""
    namespace = f"mission-{secrets.token_hex(3)}"
    kubernetes.make_namespace(namespace)
    try:
        with installed_release(kubernetes, namespace, tmp_path_factory.mktemp("helm")) as installed:
            yield installed
    finally:
        kubernetes.kubectl("delete", "namespace", namespace, "--wait=false")


@pytest.fixture(scope="module")
def backups(release: Release, tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupEnv]:
    """A FaunaCluster with a few documents, and the S3 server for its backups."""
    cluster, namespace = release.cluster, release.namespace
    database = Database(cluster, namespace)
    with backup_store(cluster, namespace, tmp_path_factory.mktemp("s3")) as server:
        backup = STORE_REF
        try:
            database.create(deploy.manifest(cluster, updateStrategy=FAST_UPDATES, backup=backup))
            database.await_ready()
            fill(database, MEGABYTES)
            yield BackupEnv(database, server)
        finally:
            # Finalizers need the operator and the S3 server, so these resources go first.
            for kind in ("faunarestore", "faunabackup", "faunacluster"):
                cluster.kubectl("delete", kind, "--all", "-n", namespace)


@pytest.fixture
def topology(backups: BackupEnv) -> Topology:
    """The shared FaunaCluster, with three healthy members."""
    found = Topology(backups.database, poll_interval_s=0.25)
    found.await_stable(3)
    return found


@pytest.fixture(scope="module")
def truncated_log(backups: BackupEnv) -> None:
    """Make the leader send a snapshot, instead of the whole log, to every new member."""
    overflow_log(backups.database)


def checked_clients(
    database: Database, name: str, clients: int = CLIENTS
) -> AbstractContextManager[Workload]:
    """Run clients during a block, then check their history and the documents."""
    return under_load(
        database, f"mission-{name}", clients=clients, megabytes=MEGABYTES, is_paced=True
    )


def assert_serves_clients(database: Database, name: str) -> None:
    """Check that a cluster has all documents and produces a linearizable history."""
    assert_documents_intact(
        database, MEGABYTES
    )  # first, because `under_load` rewrites missing documents
    with checked_clients(database, name):
        Topology(database).await_stable(3)


def restore(database: Database, name: str, source: Json, target: Json | None = None) -> Json:
    """Run a FaunaRestore to completion and return its status. The default target is in place."""
    restores = Restores(database)
    restores.create(name, source, target)
    status = restores.await_phase(name, "Completed", "Failed")
    assert "Completed" == status["phase"], status
    return status


@pytest.mark.gate
def test_helm_install_starts_the_operator(release: Release) -> None:
    status = json.loads(release.helm("status", NAME, "--output", "json"))

    assert "deployed" == status["info"]["status"]
    assert 2 == len(release.pods())
    assert await_leader(release) in release.pods()


@pytest.mark.gate
def test_applied_cluster_becomes_ready(topology: Topology) -> None:
    status, pods = topology.status(), topology.database.pods()

    assert ("Running", 3, 3) == (status["phase"], status["voters"], status["readyReplicas"])
    assert 3 == len({pod["spec"]["nodeName"] for pod in pods})
    assert_serves_clients(topology.database, "ready")


@pytest.mark.gate
def test_killed_leader_loses_no_write(topology: Topology) -> None:
    database, members, voters = topology.database, Members(topology.database), topology.voters()
    with checked_clients(database, "killed-leader", CLIENTS_DURING_FAULT) as workload:
        leader, restarts = members.leader(), members.restarts()
        with workload.fault(f"kill -9 of {leader}") as fault:
            Faults.of(database.cluster).kill(database.namespace, leader)
        workload.await_recovery(fault)
        topology.await_true(f"{leader} to restart", lambda: members.restarts() != restarts)
        members.await_healthy()

    assert {**restarts, leader: restarts[leader] + 1} == members.restarts()
    assert voters == topology.voters()


@pytest.mark.gate
def test_deleting_all_pods_at_once_loses_no_write(topology: Topology) -> None:
    database, members = topology.database, Members(topology.database)
    members.await_healthy()
    before = members.uids()
    with checked_clients(database, "all-at-once", CLIENTS_DURING_FAULT) as workload:
        workload.run_until(writes=WRITES_BEFORE_LOSS)
        with workload.fault("forced deletion of all pods") as fault:
            for pod in pod_uids(topology):
                Faults.of(database.cluster).delete(database.namespace, pod, force=True)
        workload.await_recovery(fault)
        members.await_healthy()

    assert_only_pods_recreated(before, members.uids())


@pytest.mark.gate
def test_rolling_update_fails_no_request(topology: Topology) -> None:
    topology.await_template()
    pods, voters = pod_uids(topology), topology.voters()
    with checked_clients(topology.database, "rolling-update") as workload:
        topology.edit(resources={"requests": {"cpu": "90m", "memory": "256Mi"}})
        topology.await_true("new pods", lambda: not pods.items() & pod_uids(topology).items())
        topology.await_stable(3)

    assert [] == workload.client_failures()
    assert voters == topology.voters()
    containers = [pod["spec"]["containers"][0] for pod in topology.database.pods()]
    assert ["90m"] * 3 == [each["resources"]["requests"]["cpu"] for each in containers]


@pytest.mark.usefixtures("truncated_log")
@pytest.mark.gate
def test_scale_from_three_to_five_and_back(topology: Topology) -> None:
    three = topology.voters()
    with checked_clients(topology.database, "scale") as workload:
        topology.edit(replicas=5)
        topology.await_stable(5)
        five = topology.voters()
        added = five.keys() - three.keys()
        assert [True, True] == [topology.received_snapshot(name) for name in added]
        workload.run_until(writes=WRITES)

        topology.edit(replicas=3)
        topology.await_stable(3)

    removed = five.keys() - topology.voters().keys()
    quarantined = {claim["metadata"]["name"] for claim in topology.claims(quarantined=True)}
    assert 2 == len(removed)
    assert {f"data-{name}" for name in removed} <= quarantined


@pytest.mark.usefixtures("truncated_log")
@pytest.mark.gate
def test_member_with_lost_volume_is_replaced(topology: Topology) -> None:
    with checked_clients(topology.database, "lost-volume", CLIENTS_DURING_FAULT) as workload:
        assert_replaced(topology, workload, follower(topology), "lost volume", empty_directory)

    assert "MemberReplaced" in topology.events()


@pytest.mark.gate
def test_backup_to_s3(topology: Topology, backups: BackupEnv) -> None:
    name = backups.unique_name("backup")
    with checked_clients(topology.database, "backup"):
        backups.backup(name, verify="Restore")
        status = backups.await_phase(name, "Completed", "Failed")

    assert ("Completed", "Restore") == (status["phase"], status.get("verified")), status
    assert "manifest.json" in backups.objects(name)
    assert status["parts"] + 1 == len(backups.objects(name))


def test_restore_in_place(topology: Topology, backups: BackupEnv) -> None:
    """Only the writes between the backup and the restore are discarded."""
    database, before = topology.database, topology.status()
    with Writers(database, is_paced=True) as writers:
        writers.run_until(writes=WRITES)
        before_backup = set(writers.acknowledged)
        backup = take_retained_backup(backups, "in-place")
        writers.run_until(writes=WRITES)

        status = restore(database, backups.unique_name("in-place"), {"backupRef": {"name": backup}})

        after = topology.await_stable(3)
        writers.run_until(writes=WRITES)

    present = writers.read_back()
    assert before_backup <= present
    assert [True, False, True] == presence_runs(writers.acknowledged, present)
    assert backups.status(backup)["stateHash"] == status["stateHash"]
    assert before["clusterID"] == after["clusterID"]
    assert before["incarnation"] + 1 == after["incarnation"]
    assert_serves_clients(database, "in-place")


def test_restore_to_a_point_in_time(topology: Topology, backups: BackupEnv) -> None:
    """The archived log adds the writes between the backup and the target time, and no others."""
    database = topology.database
    backups.archive(enabled=True)
    with Writers(database, is_paced=True) as writers:
        backup = take_retained_backup(backups, "base")
        writers.run_until(writes=WRITES)
        target = max(writers.acknowledged.copy().values())
        writers.run_until(writes=WRITES)
        before_restore = writers.acknowledged.copy()
        topology.await_true(
            "the archive to pass the target time",
            lambda: backups.archive_status().get("archived_ts", 0) >= max(before_restore.values()),
        )

        source = {"backupRef": {"name": backup}, "targetTime": format_target_time(target)}
        status = restore(database, backups.unique_name("point-in-time"), source)

        topology.await_stable(3)
        writers.run_until(writes=WRITES)
    backups.archive(enabled=False)

    present = writers.read_back()
    up_to_target = {number for number, ts in before_restore.items() if ts <= target}
    assert up_to_target == before_restore.keys() & present
    assert [True, False, True] == presence_runs(writers.acknowledged, present)
    assert backups.status(backup)["snapshotIndex"] < status["restoredIndex"]
    assert_serves_clients(database, "point-in-time")


def test_restore_to_a_new_cluster(topology: Topology, backups: BackupEnv) -> None:
    """The new cluster has the writes up to the backup, and the source cluster keeps all writes."""
    source = topology.database
    copy = Database(source.cluster, source.namespace, "copy")
    target = {"newCluster": {"name": copy.name, "spec": deploy.manifest(source.cluster)["spec"]}}
    try:
        with Writers(source, is_paced=True) as writers:
            writers.run_until(writes=WRITES)
            before_backup = set(writers.acknowledged)
            backup = take_retained_backup(backups, "new-cluster")
            writers.run_until(writes=WRITES)

            status = restore(
                source, backups.unique_name("new-cluster"), {"backupRef": {"name": backup}}, target
            )

        copy.await_ready()
        present = writers.read_back(copy)
        assert before_backup <= present
        assert [True, False] == presence_runs(writers.acknowledged, present)
        assert [True] == presence_runs(writers.acknowledged, writers.read_back())
        assert backups.status(backup)["stateHash"] == status["stateHash"]
        assert source.status()["clusterID"] != copy.status()["clusterID"] == status["newClusterID"]
        assert_serves_clients(copy, "new-cluster")
    finally:
        where = ("-n", copy.namespace, "--ignore-not-found", "--wait=false")
        copy.cluster.kubectl("delete", "faunacluster", copy.name, *where)


@pytest.mark.gate
def test_recovery_from_a_lost_majority(topology: Topology, backups: BackupEnv) -> None:
    """Two of three volumes are lost. Only writes that the survivor never received may be lost."""
    database, before, survivor = topology.database, topology.status(), follower(topology)
    faults, lost = Faults.of(database.cluster), topology.voters().keys() - {survivor}
    with Writers(database, is_paced=True) as writers:
        writers.run_until(writes=WRITES_BEFORE_LOSS)
        for member in lost:
            faults.destroy_volume(database.namespace, f"data-{member}")
        for member in lost:
            faults.delete(database.namespace, member, force=True)
        topology.await_true(
            "Available=False", lambda: deploy.condition(topology.status(), "Available") == "False"
        )
        before_recovery = writers.acknowledged.copy()

        status = restore(
            database, backups.unique_name("recovery"), {"survivingMember": {"auto": True}}
        )

        topology.await_stable(3)
        writers.run_until(writes=WRITES)

    assert (survivor, before["incarnation"] + 1) == (status["survivor"], status["newIncarnation"])
    assert survivor in topology.voters()
    assert not lost & topology.voters().keys()
    present = writers.read_back()
    assert presence_runs(before_recovery, present) in ([True], [True, False])
    assert writers.acknowledged.keys() - before_recovery.keys() <= present
    assert_serves_clients(database, "recovery")
