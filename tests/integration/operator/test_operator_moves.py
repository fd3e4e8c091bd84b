"""Restores and moves of one database, with real members, Jobs and plugin, and a fake Kubernetes."""

import itertools
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from fauna_operator.model.conditions import ready_condition
from fauna_operator.model.objects import Object
from fauna_plugin import waiting
from support.k8s.api_faults import Crash
from support.k8s.two_clusters import SOURCE, TARGET, TwoClusters
from support.process.archive import ArchiveProcess, create_backup, running_archiver
from support.process.cluster import SECRET, Cluster, cluster

pytestmark = pytest.mark.process

NUMBERS = itertools.count()
NEW_CLUSTER = f"{TARGET}/orders"
SWITCH = {"clusterRef": {"name": NEW_CLUSTER}, "mode": "ReadWrite"}
Processes = tuple[dict[str, Cluster], Path, ArchiveProcess]


class Shop:
    """A ready FaunaDatabase with one note, of the tenant `web` or in its cluster's namespace."""

    def __init__(self, world: TwoClusters, namespace: str = "web", **fields: Any) -> None:
        self.world = world
        self.namespace = namespace
        self.name = f"shop{next(NUMBERS)}"
        self.path = f"namespace_web/{self.name}" if namespace == "web" else self.name
        self.notes = 0
        self.set_schema("collection Note {}")
        self.spec = {
            "clusterRef": {"name": f"{SOURCE}/orders" if namespace == "web" else "orders"},
            "name": self.name,
            "schema": {"configMapRef": {"name": "schema"}},
            "keys": [{"name": "app", "role": "server"}],
            **fields,
        }
        world.kube.put("FaunaDatabase", namespace, "shop", spec=self.spec)
        world.settle()
        self.first_key = self.key()
        self.check()

    def set_schema(self, text: str) -> None:
        self.world.kube.put("ConfigMap", self.namespace, "schema", data={"main.fsl": text})

    def change(self, **spec: Any) -> str:
        """Change the spec, let the operator settle, and return the reason of Ready."""
        self.world.patch("FaunaDatabase", self.namespace, "shop", {"spec": spec})
        self.world.settle()
        return self.reason()

    def status(self, name: str = "shop") -> Object:
        return dict(self.world.kube.of[self.namespace].objects["FaunaDatabase", name]["status"])

    def reason(self, name: str = "shop") -> str:
        return str(ready_condition(self.status(name))["reason"])

    def key(self) -> str:
        return str(self.world.kube.secret(self.namespace, "shop-app"))

    def location(self) -> str:
        """Return the namespace of the cluster in the application's Secret."""
        endpoint = self.world.kube.secret(self.namespace, "shop-app", "FAUNA_ENDPOINT")
        return str(endpoint.split(".")[1])

    def check(self) -> None:
        """Write wherever possible, and verify that the Secret leads to every acknowledged note."""
        paths = {SOURCE: self.path, TARGET: f"namespace_{self.namespace}/{self.name}"}
        accepted = [
            side
            for side, path in paths.items()
            if self.world.query(side, "Note.create({})", f"{SECRET}:{path}:admin").status == 200
        ]
        self.notes += len(accepted)
        assert accepted in ([], [self.location()])
        assert self.notes == self.query("Note.all().count()")

    def query(self, fql: str) -> Any:
        return self.world.query(self.location(), fql, self.key()).data

    def move(
        self, options: str = "--switch", before_write: Callable[[], None] = lambda: None
    ) -> Any:
        line = f"-n {self.namespace} backup move-database shop --to {NEW_CLUSTER} {options}"
        return self.world.plugin(line, before_write)

    def assert_moved(self) -> None:
        notes = self.notes
        self.check()
        assert ("Applied", TARGET, notes + 1) == (self.reason(), self.location(), self.notes)
        assert 401 == self.world.query(SOURCE, "1", self.first_key).status
        kept = self.world.query(SOURCE, "Note.all().count() > 0", f"{SECRET}:{self.path}:admin")
        assert kept.data is True


@pytest.fixture(scope="module")
def processes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Processes]:
    store, name = tmp_path_factory.mktemp("store"), f"--cluster-name={SOURCE}/orders"
    with (
        cluster(1) as source,
        cluster(1) as target,
        running_archiver(source, store, source.members, name) as archiver,
    ):
        archiver.wait_for(source.leader().status()["commit"])
        create_backup(source, store, name)
        yield {SOURCE: source, TARGET: target}, store, archiver


@pytest.fixture
def world(processes: Processes, monkeypatch: pytest.MonkeyPatch) -> TwoClusters:
    monkeypatch.setattr(waiting, "POLL_S", 0)
    world = TwoClusters(*processes)
    for side in world.clusters:
        world.query(side, "Database.all().forEach(.delete())")
    return world


def crash_at(number: int, check: Callable[[], None]) -> Callable[[], None]:
    """Return a function that calls `check`, and raises `Crash` at its call with this number."""
    calls = itertools.count()

    def before_write() -> None:
        check()
        if next(calls) == number:
            raise Crash

    return before_write


@pytest.mark.parametrize("namespace", ["web", SOURCE])
def test_command_moves_a_database_and_deletes_nothing(world: TwoClusters, namespace: str) -> None:
    world.kube.put("Namespace", "", SOURCE)
    world.kube.of[TARGET].objects["FaunaCluster", "orders"]["spec"]["sharing"] = {
        "namespaces": [namespace]
    }
    shop = Shop(world, namespace, deletionPolicy="Delete")
    world.before_write = shop.check

    result = shop.move()

    assert 0 == result.exit_code, (result.output, result.exception)
    assert ": progress stage=load_database percent=40" in result.output
    assert "Secrets: shop-app" in result.output
    world.settle()
    shop.assert_moved()
    assert (0, 1) == (shop.move("--switch --accept-data-loss").exit_code, world.loads)
    metadata = world.kube.of[namespace].objects["FaunaDatabase", "shop"]["metadata"]
    assert not metadata.get("finalizers")


@pytest.mark.parametrize("write", range(5))
def test_interrupted_command_continues(world: TwoClusters, write: int) -> None:
    shop = Shop(world)
    with pytest.raises(Crash):
        shop.move(before_write=crash_at(write, shop.check))
    if write == 4:  # The published target must also survive the loss of its FaunaRestore.
        for kind, name in list(world.kube.of[TARGET].objects):
            if kind == "FaunaRestore":
                world.kube.of[TARGET].remove(kind, name)

    result = shop.move("--switch --accept-data-loss", shop.check)

    assert (0, 1) == (result.exit_code, world.loads), (result.output, result.exception)
    world.settle()
    shop.assert_moved()


def test_operator_that_crashes_at_any_write_completes_the_switch(world: TwoClusters) -> None:
    """Each attempt gets one write further than the one before it."""
    shop = Shop(world)
    assert "--switch" in shop.move("").output
    assert (SOURCE, shop.first_key) == (shop.location(), shop.key())
    world.patch("FaunaDatabase", "web", "shop", {"spec": SWITCH})

    for writes in range(8):
        for _ in range(3):
            world.before_write = crash_at(writes, shop.check)
            world.step()

    shop.assert_moved()
    lasting_keys = "Key.where(.ttl == null).count()"
    assert 1 == world.query(TARGET, lasting_keys, f"{SECRET}:{shop.path}:admin").data


def test_change_of_the_cluster_waits_for_the_moved_database(world: TwoClusters) -> None:
    shop = Shop(world, deletionPolicy="Delete")
    assert "MoveBlocked" == shop.change(**SWITCH)
    assert 0 == world.query(TARGET, "Database.all().count()", f"{SECRET}:namespace_web:admin").data
    shop.check()

    assert 0 == shop.move().exit_code

    world.settle()
    shop.assert_moved()


def test_copy_of_an_abandoned_move_is_never_adopted(world: TwoClusters) -> None:
    shop = Shop(world)
    shop.move("")
    assert "Applied" == shop.change(mode="ReadWrite")
    shop.check()
    shop.change(mode="ReadOnly")

    assert "MoveBlocked" == shop.change(**SWITCH)
    assert "add --accept-data-loss" in str(shop.move().exception)
    assert shop.first_key == shop.key()

    assert 0 == shop.move("--switch --accept-data-loss").exit_code
    world.settle()
    shop.assert_moved()


def test_disabled_database_stays_disabled_throughout_its_move(world: TwoClusters) -> None:
    shop = Shop(world)
    shop.change(mode="Disabled")
    modes = "Database.all().map(.mode).toArray()"

    for options in ("", "--switch"):
        assert 0 == shop.move(options).exit_code
        assert ["disabled"] == world.query(TARGET, modes, f"{SECRET}:namespace_web:admin").data

    shop.change(mode="ReadWrite")
    shop.assert_moved()


def test_repeated_command_loads_a_deleted_copy_again(world: TwoClusters) -> None:
    shop = Shop(world)
    shop.move("")
    parent = f"{SECRET}:namespace_web:admin"
    world.query(TARGET, "Database.all().forEach(.delete())", parent)

    assert "has a complete, read-only copy" in shop.move("").output

    assert 1 == world.query(TARGET, "Database.all().count()", parent).data
    shop.change(**SWITCH)
    shop.assert_moved()


def test_tenant_cannot_reopen_a_replaced_database(world: TwoClusters) -> None:
    shop = Shop(world)
    kept = f"{shop.name}_replaced_{shop.status()['databaseID']}"
    undo = f"-n {SOURCE} backup restore-database orders --from-database {shop.path}"
    assert kept in world.plugin(f"{undo} --accept-data-loss").output

    spec = {**shop.spec, "name": kept, "mode": "ReadWrite"}
    world.kube.put("FaunaDatabase", "web", "kept", spec=spec)
    world.settle()

    assert 401 == world.query(SOURCE, "1", shop.first_key).status
    assert "DatabaseRefused" == shop.reason("kept")


def test_tenant_cannot_open_both_sides(world: TwoClusters) -> None:
    shop = Shop(world)
    shop.move("")
    world.kube.put("FaunaDatabase", "web", "early", spec={"name": shop.name, **SWITCH})
    world.settle()
    assert "MoveBlocked" == shop.reason("early")
    world.kube.of["web"].remove("FaunaDatabase", "early")
    shop.change(**SWITCH)

    late = {**shop.spec, "keys": [], "mode": "ReadWrite", "deletionPolicy": "Delete"}
    world.kube.put("FaunaDatabase", "web", "late", spec=late)
    world.settle()

    assert "DatabaseMoved" == shop.reason("late")
    world.kube.of["web"].remove("FaunaDatabase", "late")
    assert "MoveBlocked" == shop.change(clusterRef=shop.spec["clusterRef"])
    assert "Applied" == shop.change(**SWITCH)
    shop.assert_moved()


def test_source_as_a_restore_leaves_it_is_disabled_again(world: TwoClusters) -> None:
    """No query can remove `mode_ts`, so a new database stands in for the restored source."""
    shop = Shop(world)
    shop.move()
    parent = f"{SECRET}:namespace_web:admin"
    world.query(SOURCE, f'Database.byName("{shop.name}")!.delete()', parent)
    restored = world.query(SOURCE, f'Database.create({{name: "{shop.name}"}}).global_id', parent)
    shop.status()["movedFrom"][0]["databaseID"] = restored.data

    world.settle()

    assert "disabled" == world.query(SOURCE, f'Database.byName("{shop.name}")!.mode', parent).data
    assert 1 == world.kube.of["web"].events.count("SourceReopened")
    assert "Applied" == shop.reason()


def test_undo_gives_new_keys_and_does_not_repeat_the_mistake(world: TwoClusters) -> None:
    shop = Shop(world)
    before = shop.query("Time.now()")
    shop.set_schema("collection Other {}")
    shop.change()
    assert "Applied" == shop.change(confirm=shop.status()["consent"]["code"])
    undo = f"-n {SOURCE} backup restore-database orders --from-database {shop.path}"
    undo += f" --target-time {before}"
    assert "add --accept-data-loss" in str(world.plugin(undo).exception)

    result = world.plugin(f"{undo} --accept-data-loss")

    assert f"was disabled and kept as {shop.name}_replaced_" in result.output, result.exception
    assert "DataLossNotConfirmed" == shop.change()
    assert 401 == world.query(SOURCE, "1", shop.first_key).status
    shop.check()
    shop.set_schema("collection Note {}")
    assert "Applied" == shop.change()
    assert "schemaHeld" not in shop.status()


def test_successor_gets_the_data_only_if_the_owner_names_its_predecessor(
    world: TwoClusters,
) -> None:
    shop = Shop(world)
    before, former = shop.query("Time.now()"), world.web["uid"]
    world.query(SOURCE, 'Database.byName("namespace_web")!.delete()')
    world.kube.create_namespace("web")
    restore = f"-n {SOURCE} backup restore-database orders --from-database {shop.path}"
    restore += f" --target-time {before} --accept-data-loss"

    refused = world.plugin(restore)

    assert "source_mismatch" in refused.output
    assert former in refused.output
    assert 0 == world.loads
    world.kube.of[SOURCE].objects = {
        key: each for key, each in world.kube.of[SOURCE].objects.items() if key[0] != "FaunaRestore"
    }
    assert 0 == world.plugin(f"{restore} --tenant-uid {former}").exit_code
