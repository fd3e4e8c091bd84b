"""Recovery from only a bucket: automatically, from unchanged manifests, and by cluster name."""

import base64
import json
import re
from datetime import datetime
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import REPOSITORY
from fauna_client import fql
from fauna_operator.model.conditions import find_condition
from support.e2e.backups import (
    BUCKET,
    SECRET,
    STORE,
    STORE_REF,
    BackupEnv,
    backup_store,
    storage_spec,
)
from support.e2e.restores import TIMEOUT_S, Restores, format_target_time
from support.e2e.sessions import connect
from support.e2e.terminal import Terminal
from support.k8s.stores import object_store

pytestmark = pytest.mark.e2e

PAGE = (REPOSITORY / "docs/how-to/restore.md").read_text()
SECTION = PAGE.partition("## Restore from only a bucket")[2]
LIST, RESTORE = (each.strip() for each in re.findall(r"```sh\n(.*?)```", SECTION, re.DOTALL)[:2])
DOCUMENTED_STORE = "s3://backups/fauna?region=us-east-1"
VOLUMES = "/api/v1/persistentvolumes"
PRICES = "Product.all().order(.price).map(.price).toArray()"
SCHEDULE = {
    "apiVersion": "fauna.dev/v1beta1",
    "kind": "FaunaScheduledBackup",
    "metadata": {"name": "yearly"},
    "spec": {
        "schedule": "0 3 1 1 *",
        "immediate": True,
        "template": {"spec": {"clusterRef": {"name": "orders"}}},
    },
}


def apply(env: BackupEnv, *files: Path) -> None:
    env.cluster.kubectl("apply", "-n", env.namespace, *(f"--filename={file}" for file in files))


def save(path: Path, *manifests: Json) -> Path:
    path.write_text("\n".join(map(json.dumps, manifests)))
    return path


def application_secret(env: BackupEnv) -> str:
    """Wait for the FaunaDatabase of `examples/database.yaml`, and return the application's key."""
    ready = ("--for=condition=Ready", "faunadatabase/shop", f"--timeout={TIMEOUT_S}s")
    env.cluster.kubectl("wait", "-n", env.namespace, *ready, seconds_max=TIMEOUT_S + 10)
    secret = env.cluster.api.get(f"/api/v1/namespaces/{env.namespace}/secrets/shop-storefront")
    return base64.b64decode(secret["data"]["FAUNA_SECRET"]).decode()


def await_backups(env: BackupEnv) -> Json:
    """Wait until every FaunaBackup has completed, and return the status of the scheduled one."""
    [scheduled] = wait_for("a run", lambda: env.scheduled("yearly") or None, seconds_max=TIMEOUT_S)
    for backup in env.cluster.api.items(env.path("faunabackups")):
        status = env.await_phase(backup["metadata"]["name"], "Completed", "Failed")
        assert "Completed" == status["phase"], status
    return env.status(scheduled["metadata"]["name"])


def query(database: Database, secret: str, text: str) -> tuple[object, int]:
    """Return a query's result and its transaction time in microseconds since 1970."""
    with connect(database, secret) as client:
        result = client.run(fql(text))
        return result.value, result.txn_ts


def write_and_archive(env: BackupEnv, secret: str, *prices: int) -> list[int]:
    """Write one document for each price, and return the transaction times once archived."""
    writes = (f'Product.create({{name: "tea", price: {price}}}).price' for price in prices)
    times = [query(env.database, secret, text)[1] for text in writes]
    archived = lambda: env.archive_status().get("archived_ts", 0) >= times[-1]  # noqa: E731
    wait_for("the writes to be archived", archived, seconds_max=TIMEOUT_S)
    return times


def lose_every_volume(env: BackupEnv) -> None:
    """Delete the PVCs and the member's pod, and check that the operator restores the data."""
    database, restores = env.database, Restores(env.database)
    selector = "fauna.dev/component=member"
    env.cluster.kubectl("delete", "-n", env.namespace, "pvc,pod", "-l", selector, "--wait=false")
    find = lambda: env.cluster.api.items(restores.path) or None  # noqa: E731
    [restore] = wait_for("the automatic FaunaRestore", find, seconds_max=TIMEOUT_S)
    status = restores.await_phase(restore["metadata"]["name"], "Completed", "Failed")
    assert "Completed" == status["phase"], status
    point = f"restored to {status['restoredTime']} (entry {status['restoredIndex']})"
    loss = status["possibleDataLoss"]
    assert f"{point}; any writes between {loss['after']} and {loss['until']}" in status["message"]
    database.await_ready()
    events = env.cluster.kubectl("get", "events", "-n", env.namespace)
    assert re.search(f"Warning +AutoRestoreFinished .*{re.escape(point)}", events)


def lose_namespace(env: BackupEnv) -> None:
    """Delete the namespace with its operator and volumes. Create it again with only a Secret."""
    cluster, namespace = env.cluster, env.namespace
    credentials = cluster.api.get(f"/api/v1/namespaces/{namespace}/secrets/{SECRET}")
    cluster.kubectl("delete", "namespace", namespace, seconds_max=TIMEOUT_S)

    def volumes_are_gone() -> bool:
        claims = (each["spec"].get("claimRef", {}) for each in cluster.api.items(VOLUMES))
        return all(claim.get("namespace") != namespace for claim in claims)

    wait_for("the PersistentVolumes to be deleted", volumes_are_gone, seconds_max=TIMEOUT_S)
    cluster.make_namespace(namespace)
    cluster.apply({**credentials, "metadata": {"name": SECRET, "namespace": namespace}})
    deploy.install_operator(cluster, namespace, replicas=1)


def check_listing(env: BackupEnv, terminal: Terminal, backup: Json, times: list[int]) -> None:
    """Check that the store has `backup`, and that its latest range includes `times`."""
    code, listing = terminal.run(LIST.replace(DOCUMENTED_STORE, env.server.url(BUCKET)))
    assert 0 == code
    rows, name = [line.split() for line in listing.splitlines()], f"{env.namespace}/orders"
    [size] = (row[3] for row in rows if row[:2] == [name, backup["backupID"]])
    assert backup["size"] == size.removesuffix("B")  # A quantity below 1Ki has no unit.
    [latest] = [row for row in rows if "latest" in row]
    assert [name, "latest", f"{backup['clusterID']}/2"] == [latest[0], *latest[3:]]
    texts = (latest[1], *(format_target_time(t).removeprefix("cluster:") for t in times), latest[2])
    assert sorted(map(datetime.fromisoformat, texts)) == [*map(datetime.fromisoformat, texts)]


def test_cluster_is_recovered_from_its_bucket(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    deploy.install_operator(kubernetes, namespace, replicas=1)
    with backup_store(kubernetes, namespace, tmp_path) as server:
        database = Database(kubernetes, namespace)
        env, terminal = BackupEnv(database, server), Terminal(database, tmp_path)
        enabled, store = {"enabled": True}, object_store(STORE, storage_spec(server), namespace)
        backup = {**STORE_REF, "archive": enabled, "autoRestore": enabled}
        bootstrap = {"existingBackups": "Restore"}
        manifest = deploy.manifest(kubernetes, replicas=1, backup=backup, bootstrap=bootstrap)
        files = (
            save(tmp_path / "cluster.json", store, manifest),
            save(tmp_path / "schedule.json", SCHEDULE),
            REPOSITORY / "examples/database.yaml",
        )

        # On the first day the store is empty, and so is the cluster.
        apply(env, *files)
        database.await_ready()
        secret = application_secret(env)
        summary = env.await_condition("Recoverable", "Archiving")["backup"]
        output = terminal.run("kubectl fauna -n shop status orders")[1]
        assert summary["firstRecoverableTime"] in output
        first = await_backups(env)
        write_and_archive(env, secret, 1)

        # The automatic restore is an in-place restore of the backup and the archive.
        lose_every_volume(env)
        assert [1] == query(database, secret, PRICES)[0]
        times = write_and_archive(env, secret, 2, 3)
        names = (
            each["metadata"]["name"] for each in kubernetes.api.items(env.path("faunabackups"))
        )
        [base] = (env.await_phase(name, "Completed") for name in names if name.endswith("-2-base"))

        # Only the bucket and its credentials are left. By default, a new cluster stops.
        lose_namespace(env)
        plain = deploy.manifest(kubernetes, replicas=1, backup=STORE_REF)
        apply(env, save(tmp_path / "orders.json", store, plain))
        check_listing(env, terminal, first, times)
        stopped = env.await_condition("Ready", "ExistingBackups")
        assert first["clusterID"] in find_condition(stopped, "Ready")["message"]
        assert "" == kubernetes.kubectl("get", "pvc", "-n", namespace, "-o", "name").strip()

        # The files of the first day restore the latest point. Meanwhile, a second cluster is
        # restored to a time in the incarnation that the in-place restore started.
        apply(env, *files)
        command = RESTORE.replace("orders.yaml", f"{tmp_path}/orders.json")
        command = command.replace("--to orders", "--to earlier")
        code, output = terminal.run(f"{command} --target-time {format_target_time(times[0])}")
        assert (0, True) == (code, f"from backup {base['backupID']}" in output)
        assert [1, 2] == query(Database(kubernetes, namespace, "earlier"), secret, PRICES)[0]

        database.await_ready()
        assert [1, 2, 3] == query(database, application_secret(env), PRICES)[0]
        assert first["clusterID"] == database.status()["bootstrapSource"]["clusterID"]
        # The schedule has waited for the data.
        assert 3 == await_backups(env)["documentCount"]
