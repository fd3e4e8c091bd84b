"""A FaunaDatabase whose former cluster is restored to a time before the move."""

import asyncio
from typing import Any

import pytest

from fauna_operator.clients.database_api import Connection
from fauna_operator.controllers.database.act import DISABLE_SOURCE
from fauna_operator.controllers.database.observe import SETTINGS_QUERY
from fauna_operator.controllers.database.parents import OWNER_QUERY
from fauna_operator.controllers.database.reconciler import WAITING_S, DatabaseReconciler
from fauna_operator.errors import Unreachable
from fauna_operator.model import names
from fauna_operator.model.conditions import ready_condition
from fauna_operator.model.objects import Manifest
from support.k8s.fake_databases import Namespaces

ROOT_SECRET = "a-root-secret-4kP9zQ7m"
OLD, NEW = "127.0.0.2", "127.0.0.3"
CLOSED_AT, MOVED_AT, LATER = (f"2030-01-01T00:00:0{second}.5Z" for second in "123")
READ_ONLY = {"mode": "read_only", "mode_ts": CLOSED_AT}


class Moved:
    """The tenant's database `shop` after its move from `old/orders`, and a client for both."""

    def __init__(self) -> None:
        self.kube: Any = Namespaces()
        self.time = MOVED_AT
        self.unreachable = ""
        self.owner = {"namespace": "web", "uid": self.kube.create_namespace("web")["uid"]}
        for namespace, host in (("old", OLD), ("new", NEW)):
            cluster = self.kube.of[namespace].put_cluster(host, ROOT_SECRET, namespace)
            cluster["spec"]["sharing"] = {"namespaces": ["web"]}
        restored = {"source": "a", "moved_at": CLOSED_AT}
        self.databases: dict[str, Manifest] = {
            OLD: {"id": "a", **READ_ONLY},
            NEW: {"id": "b", "restored": restored},
        }
        spec = {"clusterRef": {"name": "new/orders"}, "name": "shop"}
        status = {"cluster": "old/orders", "databaseID": "a"}
        self.kube.put("FaunaDatabase", "web", "shop", spec=spec, status=status)
        self.reconciler = DatabaseReconciler(self.kube, self, ("web", "shop"))  # type: ignore[arg-type]
        self.settle()
        assert "disabled" == self.databases[OLD]["mode"]
        assert "new/orders" == self.status["cluster"]
        self.time = LATER

    @property
    def status(self) -> Manifest:
        return dict(self.kube.of["web"].objects["FaunaDatabase", "shop"]["status"])

    def settle(self) -> float | None:
        return [asyncio.run(self.reconciler.reconcile()) for _ in range(4)][-1]

    async def query(self, connection: Connection, _database: str, fql: str, **values: Any) -> Any:
        if connection.ip == self.unreachable:
            raise Unreachable("connection refused")
        database = self.databases[connection.ip]
        if fql == DISABLE_SOURCE:
            assert (database["id"], database.get("mode_ts")) == (values["id"], values["mode_ts"])
            departure = {"cluster": values["cluster"], "id": values["target_id"], "time": self.time}
            database |= {"mode": "disabled", "mode_ts": self.time, "moved_to": departure}
        results = {SETTINGS_QUERY: dict(database), OWNER_QUERY: {"owner": self.owner}}
        return {"data": results.get(fql, {"keys": [], "roles": []}), "schema_version": 1}


@pytest.mark.parametrize("restored", [{}, READ_ONLY], ids=["writable", "read-only"])
def test_source_is_disabled_again(restored: Manifest) -> None:
    moved = Moved()
    moved.databases[OLD] = {"id": "a", **restored}

    moved.settle()

    assert "disabled" == moved.databases[OLD].get("mode")
    assert {"cluster": "new/orders", "id": "b", "time": LATER} == moved.databases[OLD]["moved_to"]
    assert 1 == moved.kube.of["web"].events.count("SourceReopened")
    assert "True" == ready_condition(moved.status)["status"]


@pytest.mark.parametrize(
    "found", [{"id": "a", "mode_ts": LATER}, {"id": "c"}], ids=["opened by its owner", "another"]
)
def test_database_that_no_restore_has_reopened_is_left_alone(found: Manifest) -> None:
    moved = Moved()
    moved.databases[OLD] = dict(found)

    moved.settle()

    assert found == moved.databases[OLD]


def test_reopened_source_is_reported_and_polled_until_its_cluster_accepts_writes() -> None:
    moved = Moved()
    moved.databases[OLD] = {"id": "a"}
    (available,) = moved.kube.of["old"].objects[names.KIND, "orders"]["status"]["conditions"]
    available["status"] = "False"

    assert WAITING_S == moved.settle()
    assert "reopened the former database in old/orders" in ready_condition(moved.status)["message"]

    available["status"] = "True"
    moved.settle()
    assert "disabled" == moved.databases[OLD].get("mode")


def test_unreachable_source_is_remembered_and_does_not_affect_the_database() -> None:
    moved = Moved()
    moved.unreachable = OLD

    moved.settle()

    assert "True" == ready_condition(moved.status)["status"]
    expected = {"cluster": "old/orders", "databaseID": "a", "disabledAt": MOVED_AT}
    assert [expected] == moved.status["movedFrom"]
