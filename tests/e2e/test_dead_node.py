"""The log archive and a running backup after the loss of their node."""

import time
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.deploy import Database
from fauna_client import fql
from fauna_operator.model.api.units import epoch
from support.e2e.backups import STORE_REF, BackupEnv, backup_store
from support.e2e.documents import assert_documents_intact, fill
from support.e2e.nodes import await_successor, dead_node, expendable_nodes, nodes_of
from support.e2e.restores import Restores, format_target_time
from support.e2e.sessions import connect
from support.e2e.topology import Topology

# The test cordons nodes and powers one off.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone]

ARCHIVER, BACKUP = "fauna.dev/component=archive", "fauna.dev/backup=interrupted"
MEGABYTES = 8  # at 1 MiB/s, the backup is still running when its node fails


def write(database: Database, text: str) -> int:
    """Run a query and return its transaction time in microseconds."""
    with connect(database) as client:
        return client.run(fql(text)).txn_ts


def start_on(node: str, env: BackupEnv) -> None:
    """Start the archiver and a slow backup while only `node` accepts pods."""
    topology = Topology(env.database)
    others = sorted(set(env.cluster.node_names) - {node})
    env.cluster.kubectl("cordon", *others)
    try:
        topology.edit(backup={**STORE_REF, "archive": {"enabled": True}})
        env.await_condition("Recoverable", "Archiving")
        env.backup("interrupted", bandwidthLimit="1Mi")
        topology.await_true("the backup's pod", lambda: bool(nodes_of(env.database, BACKUP)))
    finally:
        env.cluster.kubectl("uncordon", *others)
    assert {node} == nodes_of(env.database, ARCHIVER) == nodes_of(env.database, BACKUP)


def test_archive_and_backup_continue_without_their_node(
    installed: Database, tmp_path: Path
) -> None:
    cluster, topology, restores = installed.cluster, Topology(installed), Restores(installed)
    installed.create(deploy.manifest(cluster))
    topology.await_stable(3)
    fill(installed, MEGABYTES)
    write(installed, 'Collection.create({name: "Mark"})')
    members = {pod["spec"]["nodeName"]: pod["metadata"]["name"] for pod in installed.pods()}
    node = max(expendable_nodes(installed) & members.keys())
    with backup_store(cluster, installed.namespace, tmp_path) as server:
        env = BackupEnv(installed, server)
        start_on(node, env)
        base = installed.status()["backup"]["lastSuccessfulName"]

        with dead_node(cluster, node):
            began_s = time.monotonic()
            for selector in (ARCHIVER, BACKUP):
                await_successor(installed, selector, node)
                print(f"{selector}: started {time.monotonic() - began_s:.0f} s after NotReady")
            write(installed, "Mark.create({n: 1})")
            assert "Completed" == env.await_phase("interrupted", "Completed", "Failed")["phase"]

            topology.edit(replaceMembers=[deploy.member_id(members[node])])
            topology.await_true("the replacement", lambda: members[node] not in topology.voters())
            topology.await_stable(3)
            target_ts = write(installed, "Mark.create({n: 2})")
            last_s = write(installed, "Mark.create({n: 3})") / 1e6
            topology.await_true(
                "the last write to be recoverable",
                lambda: epoch(installed.status()["backup"]["lastRecoverableTime"]) >= last_s,
            )

        source = {"backupRef": {"name": base}, "targetTime": format_target_time(target_ts)}
        restores.create("then", source)
        status = restores.await_phase("then", "Completed", "Failed")

        assert "Completed" == status["phase"], status
        installed.await_ready()
        assert_documents_intact(installed, MEGABYTES)
        with connect(installed) as client:
            assert [1, 2] == sorted(client.query("Mark.all().map(.n).toArray()"))
