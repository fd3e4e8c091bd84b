"""Backup Jobs on a running cluster: creation, retries, corruption, deletion and schedules."""

import time
from collections.abc import Iterator
from datetime import datetime

import pytest

from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import exists
from kind_test_helpers.faults import Faults
from support.e2e.backups import BUCKET, POLL_INTERVAL_S, TIMEOUT_S, BackupEnv, backup_env
from support.e2e.documents import SMALL_MEGABYTES, fill
from support.e2e.lost_writes import Writers
from support.e2e.topology import under_load

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

NAMESPACE = "backups"
MEGABYTES = 120  # After compression, the second part has about 20 MiB.
BASELINE_S = 5.0
NODE_CPUS = 0.25  # four busy nodes share the host with clients, S3 and control plane


@pytest.fixture(scope="module")
def env(kubernetes: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupEnv]:
    """A three-member cluster with data, an operator and an S3 server, shared by this module."""
    kubernetes.make_namespace(NAMESPACE)
    with backup_env(kubernetes, NAMESPACE, tmp_path_factory.mktemp("s3")) as found:
        fill(found.database, SMALL_MEGABYTES)
        yield found
        kubernetes.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def duration_s(status: dict[str, str]) -> float:
    first, last = (datetime.fromisoformat(status[key]) for key in ("startedAt", "completedAt"))
    return (last - first).total_seconds()


def test_deletion_policy_controls_backup_data(env: BackupEnv) -> None:
    for name, policy in (("going", "Delete"), ("staying", "Retain")):
        env.backup(name, deletionPolicy=policy, verify="None")
    folders = {}
    for name in ("going", "staying"):
        assert "Completed" == env.await_phase(name, "Completed", "Failed")["phase"]
        folders[name] = env.folder(name)
        assert (folders[name] / "manifest.json").exists()
        env.cluster.kubectl("delete", "faunabackup", name, "-n", NAMESPACE, "--wait=false")
        env.await_gone(name)

    assert [False, True] == [
        (folders[name] / "manifest.json").exists() for name in ("going", "staying")
    ]
    assert not list(folders["going"].glob("*"))


def test_wrong_s3_credentials_fail_only_the_backup(env: BackupEnv) -> None:
    name = env.unique_name("refused")
    env.cluster.kubectl(
        *("create", "secret", "generic", name, "-n", NAMESPACE),
        *("--from-literal=access-key-id=nobody", "--from-literal=secret-access-key=nothing"),
    )
    storage = {
        "bucket": BUCKET,
        "endpoint": env.server.endpoint,
        "forcePathStyle": True,
        "credentials": {"secretName": name},
    }
    before = {pod["metadata"]["uid"] for pod in env.database.pods()}

    env.backup(name, storeRef=env.store(name, {"s3": storage}), backoffLimit=0)
    status = env.await_phase(name, "Completed", "Failed")

    assert "Failed" == status["phase"]
    assert before == {pod["metadata"]["uid"] for pod in env.database.pods()}
    print(f"\n{status['error']}")


def test_backup_to_pvc_completes_and_can_be_deleted(env: BackupEnv) -> None:
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "nas", "namespace": NAMESPACE},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }
    env.cluster.apply(claim)
    storage = {"pvc": {"claimName": "nas", "subPath": "orders"}}
    env.backup("filed", storeRef=env.store("nas", storage), deletionPolicy="Delete")
    status = env.await_phase("filed", "Completed", "Failed")

    assert "Completed" == status["phase"], status
    assert f"pvc://nas/orders/{status['clusterID']}/{status['backupID']}" == status["uri"]
    print(f"\non a volume: {status['size']} in {duration_s(status):.0f} s")
    env.cluster.kubectl("delete", "faunabackup", "filed", "-n", NAMESPACE, "--wait=false")
    env.await_gone("filed")


def test_schedule_creates_backups_and_applies_retention(env: BackupEnv) -> None:
    """Only the last two backups and their data are kept. Suspending stops the schedule."""
    spec = {"schedule": "* * * * *", "immediate": True, "retention": {"keepLast": 2}}
    env.schedule("minutely", spec)
    seen = set[str]()

    def existing() -> list[str]:
        names = [item["metadata"]["name"] for item in env.scheduled("minutely")]
        seen.update(names)
        return names

    def enough() -> bool:
        return len(seen.union(existing())) >= 4

    # If a backup takes more than a minute, one is always running until the schedule is paused.
    wait_for("four backups", enough, seconds_max=2 * TIMEOUT_S, every=POLL_INTERVAL_S)
    path = env.path("faunascheduledbackups", "minutely")
    env.cluster.api.merge(path, {"spec": {"paused": True}})

    def idle() -> bool:
        status = env.cluster.api.get(path)["status"]
        return "nextScheduleTime" not in status and not status["active"]

    wait_for("the schedule to stop", idle, seconds_max=TIMEOUT_S, every=POLL_INTERVAL_S)
    expired = lambda: len(existing()) <= 2  # noqa: E731
    wait_for("the old backups to go", expired, seconds_max=TIMEOUT_S, every=POLL_INTERVAL_S)
    status, retained = env.cluster.api.get(path)["status"], existing()
    print(f"\n{sorted(seen)}; left {retained}; missed {status['missedRuns']}")
    assert sorted(seen)[-2:] == retained
    assert ["Completed"] * 2 == [env.status(name)["phase"] for name in retained]
    root = env.folder(retained[-1]).parent
    stored = {manifest.parent.name for manifest in root.glob("minutely-*/manifest.json")}
    assert {env.status(name)["backupID"] for name in retained} == stored


def test_archiver_stores_new_log_segments(env: BackupEnv) -> None:
    """Disabling archiving removes `status.backup.logArchiving`."""
    env.archive(enabled=True)
    incarnation = env.database.status()["incarnation"]
    before = set(env.segments(incarnation))
    with Writers(env.database):
        stored = lambda: set(env.segments(incarnation)) - before or None  # noqa: E731
        segments = wait_for("a segment", stored, seconds_max=TIMEOUT_S, every=POLL_INTERVAL_S)
    print(f"\n{sorted(segments)}")
    env.archive(enabled=False)


def test_backup_finalizer_does_not_block_namespace_deletion(
    kubernetes: Cluster, namespace: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """The operator runs in the deleted namespace. The backup data is retained."""
    with backup_env(kubernetes, namespace, tmp_path_factory.mktemp("gone"), replicas=1) as found:
        found.backup("last", deletionPolicy="Delete")
        assert "Completed" == found.await_phase("last", "Completed", "Failed")["phase"]
        folder = found.folder("last")
        kubernetes.kubectl("delete", "namespace", namespace, "--wait=false")
        path = f"/api/v1/namespaces/{namespace}"
        wait_for(
            f"namespace {namespace} to be gone",
            lambda: not exists(kubernetes, path),
            seconds_max=TIMEOUT_S,
            every=POLL_INTERVAL_S,
        )
        assert (folder / "manifest.json").exists()
        kubernetes.make_namespace(namespace)  # the fixture deletes it


@pytest.fixture(scope="module")
def several_parts(env: BackupEnv) -> None:
    """Enlarge the shared cluster's data. The tests that need this come last."""
    fill(env.database, MEGABYTES)


@pytest.mark.usefixtures("several_parts")
def test_backup_is_taken_verified_and_reported(env: BackupEnv) -> None:
    """The Job reads from a follower, and no member pod mounts the S3 credentials."""
    name = env.unique_name("counted")
    env.backup(name, verify="Restore")
    status = env.await_phase(name, "Completed", "Failed")

    assert "Completed" == status["phase"], status
    assert ("Restore", 1) == (status["verified"], status["attempts"])
    assert status["parts"] >= 2
    assert status["parts"] + 1 == len(env.objects(name))
    leader = env.database.status()["leader"]
    assert not status["member"].startswith(f"{leader}.")
    row = env.cluster.kubectl("get", "faunabackup", name, "-n", NAMESPACE, "--no-headers").split()
    assert [name, "orders", "Completed", status["size"], "Restore"] == row[:5]
    print(f"\n{row}")
    print(f"{status['size']} in {status['parts']} parts, {duration_s(status):.0f} s with Restore")
    mounted = {
        volume["secret"]["secretName"]
        for pod in env.database.pods()
        for volume in pod["spec"]["volumes"]
        if "secret" in volume
    }
    assert "s3" not in mounted

    def summarized() -> bool:
        summary = env.database.status().get("backup", {})
        reported = (summary.get("lastSuccessfulName"), summary.get("lastVerifiedTime"))
        return reported == (name, status["verifiedAt"])

    what = "status.backup of the cluster"
    wait_for(what, summarized, seconds_max=TIMEOUT_S, every=POLL_INTERVAL_S)


@pytest.mark.usefixtures("several_parts")
@pytest.mark.parametrize("fault", ["kill -9", "deleted"])
def test_interrupted_backup_completes_on_retry(env: BackupEnv, fault: str) -> None:
    """The Job's pod and the operator are killed after the first part is written."""
    name = env.unique_name(f"killed-{fault[0]}")
    env.backup(name, bandwidthLimit="5Mi")  # The second part takes 4 s.
    first_parts = lambda: env.objects(name) or None  # noqa: E731
    wait_for("a part", first_parts, seconds_max=TIMEOUT_S, every=POLL_INTERVAL_S)
    assert "manifest.json" not in env.objects(name)
    [pod] = env.pods(name)
    if fault == "kill -9":
        Faults.of(env.cluster).kill(NAMESPACE, pod["metadata"]["name"])
    else:
        Faults.of(env.cluster).delete(NAMESPACE, pod["metadata"]["name"])
    selector = ("-l", "app.kubernetes.io/name=fauna-operator", "--wait=false")
    env.cluster.kubectl("delete", "pod", "-n", NAMESPACE, *selector)

    def final_phase() -> str | None:
        phase, has_manifest = env.status(name)["phase"], "manifest.json" in env.objects(name)
        assert phase != "Completed" or has_manifest
        return phase if phase in ("Completed", "Failed") else None

    phase = wait_for("the retry", final_phase, seconds_max=TIMEOUT_S, every=POLL_INTERVAL_S)

    status = env.status(name)
    assert "Completed" == phase, status
    assert 2 == status["attempts"]
    assert 0 == env.cli("verify", name).returncode
    print(f"\n{fault}: completed on attempt {status['attempts']} after {duration_s(status):.0f} s")


@pytest.mark.usefixtures("several_parts")
def test_verify_reports_corrupt_part(env: BackupEnv) -> None:
    name = env.unique_name("damaged")
    env.backup(name)
    assert "Completed" == env.await_phase(name, "Completed", "Failed")["phase"]
    part = sorted(env.folder(name).glob("data-*"))[1]
    block = bytearray(part.read_bytes())
    block[len(block) // 2] ^= 1
    part.write_bytes(block)

    found = env.cli("verify", name)

    assert 78 == found.returncode
    assert part.name in found.stderr
    print(f"\n{found.stderr.strip().splitlines()[-1]}")


@pytest.mark.usefixtures("several_parts")
@pytest.mark.parametrize("mib_s", [0, 4])
@pytest.mark.alone  # It limits the CPU of every node.
def test_writes_continue_during_backup(env: BackupEnv, mib_s: int) -> None:
    """The test also prints the leader's write throughput with and without a backup.

    Each node gets a CPU limit because all nodes share one host. Otherwise the Job would take CPU
    from the members, which it could not do from a separate machine.
    """
    nodes = [item["metadata"]["name"] for item in env.cluster.api.items("/api/v1/nodes")]
    leader = env.database.status()["leader"]
    members = [pod["metadata"]["name"] for pod in env.database.pods()]
    endpoint = env.database.endpoints()[members.index(leader)]
    with (
        under_load(env.database, "backup", megabytes=MEGABYTES, endpoints=[endpoint]) as workload,
        Faults.of(env.cluster).limited(*nodes, cpus=NODE_CPUS),
    ):
        idle_since = time.monotonic_ns()
        time.sleep(BASELINE_S)
        baseline = workload.writes_per_s(idle_since, time.monotonic_ns())
        name = env.unique_name("beside")
        env.backup(name, bandwidthLimit=f"{mib_s}Mi" if mib_s else None)
        env.await_phase(name, "Running", "Verifying", "Completed")
        started = time.monotonic_ns()
        # Poll slowly, because polling also uses CPU.
        ended = env.await_phase(name, "Completed", "Failed", every_s=1.0)
        assert "Completed" == ended["phase"]
        during_backup = workload.writes_per_s(started, time.monotonic_ns())
    assert during_backup > 0
    assert leader == env.database.status()["leader"]
    print(f"{baseline:.0f} writes/s before and {during_backup:.0f} during the backup")
