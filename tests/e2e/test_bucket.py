"""Recovery from only a bucket: the automatic restore, the listing, and restores by cluster name."""

import json
import re
from datetime import datetime
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import REPOSITORY
from fauna_client import fql
from support.e2e.backups import BUCKET, BackupEnv, backup_store, storage_spec
from support.e2e.restores import TIMEOUT_S, Restores, format_target_time
from support.e2e.sessions import connect
from support.e2e.terminal import Terminal

pytestmark = pytest.mark.e2e

PAGE = (REPOSITORY / "docs/how-to/restore.md").read_text()
SECTION = PAGE.partition("## Restore from only a bucket")[2]
LIST, RESTORE = (each.strip() for each in re.findall(r"```sh\n(.*?)```", SECTION, re.DOTALL)[:2])
DOCUMENTED_STORE = "s3://backups/fauna?region=us-east-1"


def query(database: Database, text: str) -> tuple[object, int]:
    """Return a query's result and its transaction time in microseconds since 1970."""
    with connect(database) as client:
        result = client.run(fql(text))
        return result.value, result.txn_ts


def write_and_archive(env: BackupEnv, *numbers: int) -> list[int]:
    """Write one document for each number, and return the transaction times once archived."""
    times = [query(env.database, f"T.create({{n: {number}}}).n")[1] for number in numbers]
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


def delete_everything(env: BackupEnv) -> str:
    """Delete the cluster's objects but no backup data, and return the ID of the base backup."""
    api, delete = env.cluster.api, ("delete", "-n", env.namespace)
    bases = api.items(f"{env.path('faunabackups')}?labelSelector=fauna.dev/component=base-backup")
    names = [each["metadata"]["name"] for each in bases]
    [restored] = [name for name in names if name.endswith("-2-base")]
    backup_id: str = env.await_phase(restored, "Completed")["backupID"]
    for name in names:
        api.merge(env.path("faunabackups", name), {"metadata": {"finalizers": None}})
    env.cluster.kubectl(*delete, "faunacluster,faunabackup,faunarestore", "--all")
    env.cluster.kubectl(*delete, "pvc,configmap,secret", "-l", "fauna.dev/cluster=orders")
    return backup_id


def test_cluster_is_recovered_from_its_bucket(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    deploy.install_operator(kubernetes, namespace, replicas=1)
    with backup_store(kubernetes, namespace, tmp_path) as server:
        database = Database(kubernetes, namespace)
        env, terminal = BackupEnv(database, server), Terminal(database, tmp_path)
        enabled = {"enabled": True}
        backup = {"storage": storage_spec(server), "archive": enabled, "autoRestore": enabled}
        database.create(deploy.manifest(kubernetes, replicas=1, backup=backup))
        database.await_ready()
        query(database, 'Collection.create({name: "T"})')
        # The operator takes the first backup, because the archive has none to start from.
        summary = env.await_condition("Recoverable", "Archiving")["backup"]
        assert (
            summary["firstRecoverableTime"]
            in terminal.run("kubectl fauna -n shop status orders")[1]
        )
        [base] = kubernetes.api.items(env.path("faunabackups"))
        first = env.await_phase(base["metadata"]["name"], "Completed")
        write_and_archive(env, 1)

        # The automatic restore is an in-place restore of the backup and the archive.
        lose_every_volume(env)
        assert [1] == query(database, "T.all().map(.n).toArray()")[0]
        target_ts, last_ts = write_and_archive(env, 2, 3)

        # Only the bucket and its credentials are left.
        base_backup_id = delete_everything(env)

        code, listing = terminal.run(LIST.replace(DOCUMENTED_STORE, server.url(BUCKET)))
        rows = [line.split() for line in listing.splitlines()]
        name, ids = f"{namespace}/orders", f"{first['clusterID']}/2"
        assert (0, [name, first["backupID"]], first["size"]) == (code, rows[1][:2], rows[1][3])
        [latest] = [row for row in rows if "latest" in row]
        assert [name, "latest", ids] == [latest[0], *latest[3:]]
        times = (latest[1], format_target_time(target_ts), format_target_time(last_ts), latest[2])
        assert sorted(map(datetime.fromisoformat, times)) == [*map(datetime.fromisoformat, times)]

        # The target time is in the incarnation that the in-place restore has just started.
        manifest = deploy.manifest(kubernetes, replicas=1, backup={"storage": backup["storage"]})
        (tmp_path / "orders.json").write_text(json.dumps(manifest))
        command = RESTORE.replace("orders.yaml", f"{tmp_path}/orders.json")
        code, output = terminal.run(f"{command} --target-time {format_target_time(target_ts)}")
        assert (0, True) == (code, f"from backup {base_backup_id}" in output)
        assert [1, 2] == query(database, "T.all().order(.n).map(.n).toArray()")[0]
