"""Isolation of two child databases, each accessed through the official driver with its own key."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fauna import fql

from integration.backup.test_backup import backup_args, parse_result, restore_args
from integration.clients.test_schema_files import SchemaClient
from integration.security.test_secrets import Session, Sessions
from support.fql.workers import SUM_IN_WORKER
from support.process.cluster import SECRET, Cluster, cluster, run_program, wait_until
from support.process.workers import using_workers

pytestmark = pytest.mark.process
TENANTS = {"north": 3, "south": 5}
# long enough to run in a worker process
LONG_QUERY = SUM_IN_WORKER


class Tenants(Sessions):
    """The child databases, with an admin key and a session for each."""

    def __init__(self, members: Cluster) -> None:
        super().__init__(members)
        self.keys: dict[str, str] = {}
        self.by_name: dict[str, Session] = {}
        for name, count in TENANTS.items():
            self.root.query("Database.create({ name: ${name} }).name", name=name)
            create = 'Key.create({ role: "admin", database: ${name} }).secret'
            self.keys[name] = self.root.query(create, name=name)
            session = self.by_name[name] = self.open(self.keys[name])
            session.query(
                'Collection.create({ name: "Order", constraints: [{ unique: ["n"] }] }).name'
            )
            fill = "Set.sequence(0, ${count}).forEach(n => Order.create({ n: n, of: ${name} }))"
            session.query(fill, count=count, name=name)


@pytest.fixture(scope="module")
def tenants(shared_cluster: Cluster) -> Iterator[Tenants]:
    tenants = Tenants(shared_cluster)
    yield tenants
    for session in tenants.opened:
        for client in session.clients:
            client.close()


def auth_header(secret: str) -> dict[str, str]:
    return {"authorization": f"Bearer {secret}"}


def counts(tenants: Tenants) -> list[Any]:
    return [session.query("Order.all().count()") for session in tenants.by_name.values()]


def test_tenant_sees_only_its_own_data_on_every_member(tenants: Tenants) -> None:
    """Covers pagination, unique constraints and event feeds."""
    for name, session in tenants.by_name.items():
        for client in session.clients:
            pages = client.paginate(fql("Order.all().pageSize(2).map(.of)"))
            assert [name] * TENANTS[name] == list(pages.flatten())
        assert "constraint_failure" == session.error_code("Order.create({ n: 0 })")
        source = session.query("Order.all().eventSource()")
        assert name == session.query("Order.create({ n: 100, of: ${name} }).of", name=name)
        for client in session.clients:
            events = [event for page in client.feed(source) for event in page]
            assert [name] == [event["data"]["of"] for event in events]
        session.query("Order.firstWhere(.n == 100)!.delete()")
    assert "invalid_query" == tenants.root.error_code("Order.all()")


def test_worker_process_evaluates_in_tenant_database(
    tenants: Tenants, shared_cluster: Cluster
) -> None:
    """Long reads run on the receiving member, and long writes on the leader."""
    for name, session in tenants.by_name.items():
        with using_workers(*shared_cluster.members):
            assert [199990000, TENANTS[name]] == session.query(
                f"[{LONG_QUERY}, Order.all().count()]"
            )
        with using_workers(shared_cluster.leader()):
            assert name == session.query(
                f"{LONG_QUERY}\nOrder.firstWhere(.n == 0)!.update({{ long: true }}).of"
            )


def test_schema_push_affects_only_one_database(tenants: Tenants, shared_cluster: Cluster) -> None:
    schema_client = SchemaClient(shared_cluster)
    status, body = schema_client.get("files/main.fsl", tenants.keys["north"])
    assert (200, True) == (status, "collection Order" in body["content"])
    more = {"main.fsl": body["content"] + "\ncollection Note { }\n"}
    assert 200 == schema_client.post("update", more, tenants.keys["north"])[0]
    names = "Collection.all().map(.name).toArray()"
    assert [["Order", "Note"], ["Order"]] == [
        session.query(names) for session in tenants.by_name.values()
    ]
    assert [] == tenants.root.query(names)


@pytest.mark.gate
def test_tenants_stay_isolated_after_failover(tenants: Tenants, shared_cluster: Cluster) -> None:
    """Deleting a database afterwards revokes access to it on every member."""
    leader = shared_cluster.leader()
    leader.kill()
    shared_cluster.leader()
    scoped = {name: f"{SECRET}:{name}:server" for name in TENANTS}
    for member in shared_cluster.alive:
        for name, secret in scoped.items():
            assert (
                TENANTS[name]
                == member.query("Order.all().count()", headers=auth_header(secret)).data
            )
    leader.start()
    wait_until(lambda: leader.status().get("role"), "the member is back")
    shared_cluster.wait_for_catch_up()
    assert list(TENANTS.values()) == counts(tenants)
    tenants.root.query('Database.create({ name: "brief" }).name')
    session = tenants.open(f"{SECRET}:brief:admin")
    assert not session.is_unauthorized()
    tenants.root.query('Database.byName("brief")!.delete()')
    assert session.is_unauthorized()


def test_backup_restores_tenants_and_their_keys(
    tenants: Tenants, shared_cluster: Cluster, tmp_path: Path
) -> None:
    """The manifest counts the documents of each database separately."""
    store = ["--store", f"file://{tmp_path}/backups"]
    parse_result(run_program(*backup_args(shared_cluster, "b1", *store)))
    manifest = tmp_path / "backups" / shared_cluster.cluster_id / "b1" / "manifest.json"
    documents = json.loads(manifest.read_text())["documents"]
    assert {f"{name}/Order": count for name, count in TENANTS.items()} == documents
    with cluster(1, formed=False) as restored:
        first = restored[1]
        first.kill()
        parse_result(run_program(*restore_args(shared_cluster, "b1", first, *store)))
        first.start()
        wait_until(first.is_leader, "the restored member is the leader")
        for name, count in TENANTS.items():
            found = first.query("Order.all().count()", headers=auth_header(tenants.keys[name]))
            assert count == found.data, found.body
