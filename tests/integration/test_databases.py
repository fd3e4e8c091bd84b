"""Two tenants of one cluster, each with the official driver and a key for its own database."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fauna import fql

from integration.test_backup import backup_words, restore_words, result_of
from integration.test_schema_files import Editor
from integration.test_secrets import Door, Doors
from support.process.cluster import SECRET, Cluster, cluster, run_program, wait_until

pytestmark = pytest.mark.process
TENANTS = {"north": 3, "south": 5}
LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"  # for a worker process


class Tenants(Doors):
    """Keys that the root made for each child, and who uses them."""

    def __init__(self, members: Cluster) -> None:
        super().__init__(members)
        self.keys: dict[str, str] = {}
        self.of: dict[str, Door] = {}
        for name, count in TENANTS.items():
            self.root.ask("Database.create({ name: ${name} }).name", name=name)
            create = 'Key.create({ role: "admin", database: ${name} }).secret'
            self.keys[name] = self.root.ask(create, name=name)
            door = self.of[name] = self.open(self.keys[name])
            door.ask('Collection.create({ name: "Order", constraints: [{ unique: ["n"] }] }).name')
            fill = "Set.sequence(0, ${count}).forEach(n => Order.create({ n: n, of: ${name} }))"
            door.ask(fill, count=count, name=name)


@pytest.fixture(scope="module")
def tenants(three: Cluster) -> Iterator[Tenants]:
    tenants = Tenants(three)
    yield tenants
    for door in tenants.opened:
        for client in door.clients:
            client.close()


def as_(secret: str) -> dict[str, str]:
    return {"authorization": f"Bearer {secret}"}


def counts(tenants: Tenants) -> list[Any]:
    return [door.ask("Order.all().count()") for door in tenants.of.values()]


def test_each_sees_its_own_on_every_member(tenants: Tenants) -> None:
    """Pages, unique constraints and feeds."""
    for name, door in tenants.of.items():
        for client in door.clients:
            pages = client.paginate(fql("Order.all().pageSize(2).map(.of)"))
            assert [name] * TENANTS[name] == list(pages.flatten())
        assert "constraint_failure" == door.refused("Order.create({ n: 0 })")
        source = door.ask("Order.all().eventSource()")
        assert name == door.ask("Order.create({ n: 100, of: ${name} }).of", name=name)
        for client in door.clients:
            events = [event for page in client.feed(source) for event in page]
            assert [name] == [event["data"]["of"] for event in events]
        door.ask("Order.firstWhere(.n == 100)!.delete()")
    assert "unbound_variable" == tenants.root.refused("Order.all()")


def test_a_worker_process_evaluates_in_the_same_database(tenants: Tenants) -> None:
    """Long reads on the member that is asked, long writes at the leader."""
    for name, door in tenants.of.items():
        assert [199990000, TENANTS[name]] == door.ask(f"[{LONG}, Order.all().count()]")
        assert name == door.ask(f"{LONG}\nOrder.firstWhere(.n == 0)!.update({{ long: true }}).of")


def test_each_has_schema_files_of_its_own(tenants: Tenants, three: Cluster) -> None:
    """A push into one changes nothing in the other, nor above."""
    editor = Editor(three)
    status, told = editor.get("files/main.fsl", tenants.keys["north"])
    assert (200, True) == (status, "collection Order" in told["content"])
    more = {"main.fsl": told["content"] + "\ncollection Note { }\n"}
    assert 200 == editor.post("update", more, tenants.keys["north"])[0]
    names = "Collection.all().map(.name).toArray()"
    assert [["Order", "Note"], ["Order"]] == [door.ask(names) for door in tenants.of.values()]
    assert [] == tenants.root.ask(names)


def test_they_stay_apart_when_the_leader_dies(tenants: Tenants, three: Cluster) -> None:
    """Whoever leads next knows both, and a database that goes is gone everywhere."""
    leader = three.leader()
    leader.kill()
    three.leader()
    scoped = {name: f"{SECRET}:{name}:server" for name in TENANTS}
    for member in three.alive:
        for name, secret in scoped.items():
            assert TENANTS[name] == member.query("Order.all().count()", headers=as_(secret)).data
    leader.start()
    wait_until(lambda: leader.status().get("role"), "the member is back")
    three.wait_until_all_agree()
    assert list(TENANTS.values()) == counts(tenants)
    tenants.root.ask('Database.create({ name: "brief" }).name')
    door = tenants.open(f"{SECRET}:brief:admin")
    assert not door.is_shut()
    tenants.root.ask('Database.byName("brief")!.delete()')
    assert door.is_shut()


def test_they_come_back_from_a_backup(tenants: Tenants, three: Cluster, tmp_path: Path) -> None:
    """With their keys; the manifest counts each one's documents."""
    store = ["--store", f"file://{tmp_path}/backups"]
    result_of(run_program(*backup_words(three, "b1", *store)))
    manifest = tmp_path / "backups" / three.cluster_id / "b1" / "manifest.json"
    documents = json.loads(manifest.read_text())["documents"]
    assert {f"{name}/Order": count for name, count in TENANTS.items()} == documents
    with cluster(1, formed=False) as restored:
        first = restored[1]
        first.kill()
        result_of(run_program(*restore_words(three, "b1", first, *store)))
        first.start()
        wait_until(first.leads, "the restored member leads")
        for name, count in TENANTS.items():
            found = first.query("Order.all().count()", headers=as_(tenants.keys[name]))
            assert count == found.data, found.body
