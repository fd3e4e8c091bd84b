"""The chart's alerts and dashboard in a real Prometheus.

The operator runs in its own namespace and manages two clusters of the same name. `for` durations
are divided by SPEEDUP, but stay at a minute at the least. That makes a false alert more likely.
"""

import contextlib
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from devcluster import deploy
from devcluster.cluster import Cluster
from devcluster.deploy import Database
from devcluster.progress import say
from kind_test_helpers.faults import Faults
from support.chart import MONITORING, render
from support.e2e.backups import (
    STORE_REF,
    BackupEnv,
    backup_store,
    take_retained_backup,
)
from support.e2e.markers import local_provider_only
from support.e2e.prometheus import Prometheus, dashboard_queries, prometheus
from support.e2e.restores import Restores
from support.e2e.sessions import connect
from support.e2e.topology import FAST_UPDATES, Topology, pod_uids

# The test cordons a node.
pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.alone, local_provider_only]

SPEEDUP = 5
FIRING = 'ALERTS{alertstate="firing"}'


@pytest.fixture
def watched(kubernetes: Cluster, namespace: str) -> Iterator[tuple[str, str]]:
    """Two more namespaces, which the operator in `namespace` watches."""
    names = f"{namespace}-shop", f"{namespace}-bank"
    for name in names:
        kubernetes.make_namespace(name)
    deploy.install_operator(kubernetes, namespace, watch=names, replicas=1)
    yield names
    kubernetes.kubectl("delete", "namespace", *names, "--wait=false")


def test_alerts_and_dashboard_describe_the_right_cluster(
    kubernetes: Cluster, namespace: str, watched: tuple[str, str], tmp_path: Path
) -> None:
    shop, bank = (Database(kubernetes, name) for name in watched)
    settings = ("monitoring.scrapeInterval=2s", f"watchNamespaces={{{','.join(watched)}}}")
    release = render(*settings, apis=MONITORING, namespace=namespace)
    with (
        backup_store(kubernetes, shop.namespace, tmp_path / "s3") as store,
        prometheus(release, kubernetes.kubeconfig, tmp_path / "server", speedup=SPEEDUP) as server,
    ):
        backup = {**STORE_REF, "archive": {"enabled": True}, "recoveryTimeTarget": "15m"}
        shop.create(deploy.manifest(kubernetes, replicas=1, backup=backup))
        bank.create(deploy.manifest(kubernetes, replicas=1, updateStrategy=FAST_UPDATES))
        run_routine_operations(BackupEnv(shop, store), bank)
        server.await_series('fauna_cluster_condition_reason{reason="Hibernated"}')
        assert [] == server.ever(FIRING)
        say("routine operations fired no alert")

        with outage(shop):
            [alert] = server.await_series(FIRING)
        assert "FaunaClusterUnavailable" == alert["alertname"]
        assert (shop.namespace, shop.name) == (alert["namespace"], alert["name"])
        say("the outage fired its alert")

        assert [] == queries_without_data(server, shop)


def run_routine_operations(backups: BackupEnv, other: Database) -> None:
    """Back up and restore one cluster. Scale, restart and hibernate the other."""
    database, topology = backups.database, Topology(other)
    topology.await_stable(1)
    topology.scale(3)
    database.await_ready()
    backups.archive(True)
    with connect(database) as client:
        client.query('Collection.create({ name: "Item" })')
    restores = Restores(database)
    restores.create("back", {"backupRef": {"name": take_retained_backup(backups, "first")}})

    topology.await_stable(3)
    before = set(pod_uids(topology).values())
    topology.edit(restartRequestedAt=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"))
    assert "Completed" == restores.await_phase("back", "Completed", "Failed")["phase"]
    Topology(database).await_stable(1)
    topology.await_true("new pods", lambda: before.isdisjoint(pod_uids(topology).values()))
    topology.await_stable(3)
    topology.edit(hibernated=True)


@contextlib.contextmanager
def outage(database: Database) -> Iterator[None]:
    """Keep the only member off the node of its volume. The kubelet would restart a hung one."""
    [pod] = database.pods()
    node = pod["spec"]["nodeName"]
    database.cluster.kubectl("cordon", node)
    try:
        Faults.of(database.cluster).delete(database.namespace, pod["metadata"]["name"])
        yield
    finally:
        database.cluster.kubectl("uncordon", node)


def queries_without_data(server: Prometheus, database: Database) -> list[str]:
    """Return the dashboard's queries that have never yielded data for a cluster."""
    offered = server.now("fauna_cluster_replicas_desired")  # the source of both variables
    assert (database.namespace, database.name) in {(s["namespace"], s["name"]) for s in offered}
    queries = dashboard_queries(database.namespace, database.name)
    return [query for query in queries if not server.ever(query)]
