"""The guides to restoring, copying and moving one database, run from the text of their pages."""

import base64
import contextlib
import json
import re
import textwrap
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from devcluster import deploy
from devcluster.api import Json
from devcluster.cluster import Cluster
from devcluster.commands import wait_for
from devcluster.deploy import API_PATH, Database
from fauna_client import QueryError, Unauthorized
from fauna_operator.model.api.units import iso
from fauna_operator.model.conditions import ready_condition
from fauna_operator.model.tenant_ownership import parent_name
from kind_test_helpers.faults import Faults
from support import manual
from support.e2e.backups import STORE_REF, TIMEOUT_S, BackupEnv, backup_store
from support.e2e.restores import format_target_time
from support.e2e.sessions import connect
from support.e2e.terminal import Terminal
from support.e2e.workload import Workload

pytestmark = pytest.mark.e2e

RESTORE_PAGE, MOVE_PAGE = "docs/how-to/restore.md", "docs/how-to/move-database.md"
EXAMPLE_TIME = "2026-11-22T10:00:00Z"
WRITES = 30
CUSTOMER = "collection Customer { name: String }\n"
ORDER = "collection Order { index byCustomer { terms [.customer] } }\n"
PRODUCT = "collection Product { name: String; %s }\n"
FILL = """
let ann = Customer.create({ id: 1, name: "Ann" })
Credential.create({ document: ann, password: "secret" })
Set.sequence(0, 200).forEach(n => Order.create({ customer: ann }))
"""
PROBE = """
let ann = Customer.byId(1)!
[Order.byCustomer(ann).count(), Credential.byDocument(ann)!.verify("secret")]
"""


@dataclass
class Site:
    """The cluster `orders`, which archives its log, and the namespace of the tenant `web`."""

    backups: BackupEnv
    web: str
    terminal: Terminal

    @property
    def orders(self) -> Database:
        return self.backups.database

    @property
    def kubernetes(self) -> Cluster:
        return self.orders.cluster

    def create_cluster(self, name: str, replicas: int, **spec: Any) -> Database:
        sharing = {"namespaces": [self.web], "limits": {"databases": 4}}
        manifest = deploy.manifest(
            self.kubernetes, name=name, replicas=replicas, sharing=sharing, **spec
        )
        cluster = Database(self.kubernetes, self.orders.namespace, name)
        cluster.create(manifest)
        return cluster

    def try_run(self, commands: str) -> tuple[int, str]:
        """Run commands of the manual in the namespaces of this test."""
        commands = re.sub(r"(?<=-n )databases|databases(?=/)", self.orders.namespace, commands)
        commands = commands.replace("-n web", f"-n {self.web}")
        commands = commands.replace("namespace_web", parent_name(self.web))
        return self.terminal.run(f"set -e\n{commands}")

    def run(self, commands: str) -> str:
        code, output = self.try_run(commands)
        assert 0 == code, output
        return output

    def apply(self, namespace: str, kind: str, name: str, **fields: Any) -> None:
        version = "v1" if kind == "ConfigMap" else "fauna.dev/v1beta1"
        metadata = {"name": name, "namespace": namespace}
        self.kubernetes.apply({"apiVersion": version, "kind": kind, "metadata": metadata, **fields})

    def declare(self, namespace: str, name: str, reason: str = "Applied", /, **spec: Any) -> None:
        cluster = "orders" if namespace != self.web else f"{self.orders.namespace}/orders"
        defaults = {
            "clusterRef": {"name": cluster},
            "name": name.replace("-", "_"),
            "keys": [{"name": "app", "role": "admin"}],
        }
        self.apply(namespace, "FaunaDatabase", name, spec=defaults | spec)
        self.await_reason(namespace, name, reason)

    def status(self, namespace: str, name: str) -> Json:
        path = f"{API_PATH}/namespaces/{namespace}/faunadatabases/{name}"
        resource = self.kubernetes.api.get(path)
        status: Json = resource.get("status", {})
        return (
            status if status.get("observedGeneration") == resource["metadata"]["generation"] else {}
        )

    def await_reason(self, namespace: str, name: str, reason: str) -> None:
        def has_reason() -> bool:
            return ready_condition(self.status(namespace, name)).get("reason") == reason

        wait_for(f"{name} to report {reason}", has_reason, seconds_max=TIMEOUT_S)

    def key(self, namespace: str, name: str, entry: str = "FAUNA_SECRET") -> str:
        secret = self.kubernetes.api.get(f"/api/v1/namespaces/{namespace}/secrets/{name}-app")
        return base64.b64decode(secret["data"][entry]).decode()

    def await_new_key(self, namespace: str, name: str, old: str) -> str:
        wait_for("a new key", lambda: self.key(namespace, name) != old, seconds_max=TIMEOUT_S)
        return self.key(namespace, name)

    def await_archive(self) -> None:
        """Wait until the archive has every write so far."""
        with connect(self.orders) as root:
            now = root.query("Key.create({ role: 'client' }).delete(); Time.now().toMicros()")

        def is_archived() -> bool:
            windows = self.backups.archive_status().get("recovery", {}).get("windows") or [(0, 0)]
            return bool(windows[-1][1] >= now)

        wait_for("the archive", is_archived, seconds_max=TIMEOUT_S)


@contextlib.contextmanager
def started(kubernetes: Cluster, namespace: str, folder: Path, replicas: int) -> Iterator[Site]:
    web, orders = f"{namespace}-web", Database(kubernetes, namespace)
    kubernetes.make_namespace(web)
    try:
        deploy.install_operator(kubernetes, namespace, watch=(namespace, web), replicas=1)
        with backup_store(kubernetes, namespace, folder) as server:
            site = Site(BackupEnv(orders, server), web, Terminal(orders, folder))
            site.create_cluster(
                "orders", replicas, backup={**STORE_REF, "archive": {"enabled": True}}
            )
            orders.await_ready()
            site.backups.await_condition("Recoverable", "Archiving")
            yield site
    finally:
        kubernetes.kubectl("delete", "namespace", web, "--wait=false", "--ignore-not-found")


def steps(page: str, heading: str) -> list[str]:
    return [textwrap.dedent(block) for block in manual.commands(page, heading)]


def query(cluster: Database, secret: str, fql: str) -> Any:
    """Return the result of a query, or the code of its error."""
    try:
        with connect(cluster, secret) as client:
            return client.query(fql)
    except Unauthorized:
        return "unauthorized"
    except QueryError as error:
        return error.code


def checked_load(cluster: Database, secret: str, *refusals: str) -> Workload:
    endpoints, ca_file = cluster.endpoints(), cluster.ca_file()
    return Workload(endpoints, secret, ca_file=ca_file, clients=2, is_paced=True, refusals=refusals)


def test_undo_and_two_refreshes_leave_another_database_undisturbed(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    with started(kubernetes, namespace, tmp_path, replicas=1) as site:
        site.declare(site.web, "other")
        with checked_load(site.orders, site.key(site.web, "other")) as load:
            undo_a_deleted_collection(site)
            load.run_until(writes=WRITES)
            refresh_a_staging_copy_twice(site)
            load.run_until(writes=WRITES)
        load.assert_linearizable(2 * WRITES)
        assert [] == load.client_failures()


def undo_a_deleted_collection(site: Site) -> None:
    orders, namespace = site.orders, site.orders.namespace
    dry_run, replace, await_keys, clean_up = steps(RESTORE_PAGE, "Undo a mistake")
    site.apply(namespace, "ConfigMap", "schema", data={"main.fsl": CUSTOMER + ORDER})
    schema = {"configMapRef": {"name": "schema"}}
    site.declare(namespace, "shop", schema=schema)
    old_key = site.key(namespace, "shop")
    query(orders, old_key, FILL)
    before = format_target_time(query(orders, old_key, "Time.now().toMicros()"))
    site.apply(namespace, "ConfigMap", "schema", data={"main.fsl": ORDER})
    site.await_reason(namespace, "shop", "DataLossNotConfirmed")
    code = site.status(namespace, "shop")["consent"]["code"]
    site.declare(namespace, "shop", schema=schema, confirm=code)
    assert "invalid_query" == query(orders, old_key, PROBE)
    site.await_archive()

    assert "would be disabled and kept" in site.run(dry_run.replace(EXAMPLE_TIME, before))
    assert 200 == query(orders, old_key, "Order.all().count()")
    site.run(replace.replace(EXAMPLE_TIME, before) + await_keys)

    key = site.await_new_key(namespace, "shop", old_key)
    site.await_reason(namespace, "shop", "DataLossNotConfirmed")
    assert [200, True] == query(orders, key, PROBE)
    assert "unauthorized" == query(orders, old_key, "1")
    site.apply(namespace, "ConfigMap", "schema", data={"main.fsl": CUSTOMER + ORDER})
    site.await_reason(namespace, "shop", "Applied")
    site.run(clean_up)


def refresh_a_staging_copy_twice(site: Site) -> None:
    orders, namespace = site.orders, site.orders.namespace
    refresh, clean_up = steps(RESTORE_PAGE, "Refresh a staging copy")
    [manifest] = manual.manifests(RESTORE_PAGE, "Refresh a staging copy")
    site.await_archive()
    site.apply(namespace, "FaunaRestore", "staging-monday", spec=manifest["spec"])
    site.run("kubectl -n shop wait faunarestore/staging-monday --for=condition=Ready --timeout=5m")
    site.declare(namespace, "shop-staging")

    for count in (201, 202):
        old_key = site.key(namespace, "shop-staging")
        query(orders, old_key, "Order.all().forEach(.delete())")
        query(orders, site.key(namespace, "shop"), "Order.create({ customer: Customer.byId(1) })")
        site.await_archive()
        site.run(refresh + clean_up)

        key = site.await_new_key(namespace, "shop-staging", old_key)
        assert [count, True] == query(orders, key, PROBE)
        assert "unauthorized" == query(orders, old_key, "1")
    names = query(orders, orders.secret(), "Database.all().map(.name).order().toArray()")
    assert [parent_name(site.web), "shop", "shop_staging"] == names


@pytest.mark.extended
def test_migration_is_undone_and_two_restores_follow_the_clock(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    with started(kubernetes, namespace, tmp_path, replicas=3) as site:
        confirm_a_bad_migration(site)
        undo_the_migration(site)
        restore_twice_by_the_clock(site)


def confirm_a_bad_migration(site: Site) -> None:
    namespace = site.orders.namespace
    schema = {"configMapRef": {"name": "schema"}}
    site.apply(namespace, "ConfigMap", "schema", data={"main.fsl": PRODUCT % "note: String?"})
    site.declare(namespace, "shop", schema=schema)
    tea = '{ id: n, name: "Tea", note: "No. #{n}" }'
    in_shop(site, f"Set.sequence(1, 501).forEach(n => Product.create({tea}))")
    dropped = PRODUCT % "migrations { drop .note }"
    site.apply(namespace, "ConfigMap", "schema", data={"main.fsl": dropped})
    site.await_reason(namespace, "shop", "DataLossNotConfirmed")
    code = site.status(namespace, "shop")["consent"]["code"]
    site.declare(namespace, "shop", schema=schema, confirm=code)
    in_shop(site, 'Set.sequence(501, 551).forEach(n => Product.create({ id: n, name: "Coffee" }))')
    in_shop(site, 'Product.byId(1)!.update({ name: "Green tea" }); Product.byId(2)!.delete(); null')
    site.await_archive()


def undo_the_migration(site: Site) -> None:
    namespace = site.orders.namespace
    find, copy, fill = steps(RESTORE_PAGE, "Undo a migration")
    section = manual.read_page("how-to/restore.md#undo-a-migration")
    [clean_up] = re.findall(r"Delete the copy: `(.*)`", section)

    site.run(find + copy)
    site.apply(namespace, "ConfigMap", "schema", data={"main.fsl": PRODUCT % "note: String?"})
    has_field = lambda: in_shop(site, "Product.definition.fields?.note != null")  # noqa: E731
    wait_for("the field", has_field, seconds_max=TIMEOUT_S)
    output = site.run(fill + clean_up)

    assert "Filled 499 of 500 documents" in output
    assert ["Green tea", "No. 1"] == in_shop(site, "let p = Product.byId(1)!; [p.name, p.note]")
    assert 549 == in_shop(site, "Product.all().count()")
    assert 499 == in_shop(site, 'Product.where(p => p.note == "No. #{p.id}").count()')


def restore_twice_by_the_clock(site: Site) -> None:
    [command] = steps(RESTORE_PAGE, "Restore to a point in time")
    command = command.replace("--to orders-copy", "--in-place orders --accept-data-loss")
    kept = []
    for name in ("first", "second"):
        kept.append(in_shop(site, f'Product.create({{ name: "{name}" }}).name'))
        time.sleep(2)  # The target has whole seconds, and the result is accurate to one.
        target = iso(time.time())
        time.sleep(2)
        in_shop(site, 'Product.create({ name: "mistake" }).name')
        site.await_archive()

        site.run(command.replace(EXAMPLE_TIME, target))

        site.orders.await_ready()
        site.backups.await_condition("Recoverable", "Archiving")
        assert kept == in_shop(site, "Product.where(.id > ID(550)).map(.name).toArray()")


def in_shop(site: Site, fql: str) -> Any:
    with connect(site.orders, site.key(site.orders.namespace, "shop")) as client:
        return client.query(fql)


def test_move_loses_no_write_while_the_leaders_and_the_operator_are_killed(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    dry_run, move = steps(MOVE_PAGE, "Move it with the plugin")
    faults = Faults.of(kubernetes)

    def kill_when(phase: str, cluster: Database) -> None:
        def has_phase() -> bool:
            restores = kubernetes.api.items(f"{API_PATH}/namespaces/{namespace}/faunarestores")
            return any(each.get("status", {}).get("phase") == phase for each in restores)

        wait_for(f"the phase {phase}", has_phase, seconds_max=TIMEOUT_S, every=0.1)
        faults.delete(namespace, cluster.status()["leader"], force=True)
        selector = "app.kubernetes.io/name=fauna-operator"
        pods = f"/api/v1/namespaces/{namespace}/pods?labelSelector={selector}"
        faults.delete(namespace, kubernetes.api.items(pods)[0]["metadata"]["name"], force=True)

    with started(kubernetes, namespace, tmp_path, replicas=3) as site:
        east = site.create_cluster("east", 3)
        site.declare(site.web, "shop", deletionPolicy="Delete")
        old_key = site.key(site.web, "shop")
        east.await_ready()
        load = checked_load(site.orders, old_key, "read_only_database", "unauthorized")
        with load, ThreadPoolExecutor() as pool:
            site.await_archive()
            assert "Nothing was changed" in site.run(dry_run)
            load.run_until(writes=WRITES)
            moved = pool.submit(site.run, move)
            kill_when("Validating", site.orders)
            kill_when("Loading", east)
            assert "read_only_database" == query(site.orders, old_key, "Transfer.create({})")
            assert 4 == query(site.orders, old_key, "Account.all().count()")

            assert "shop-app" in moved.result()
            load.move(east.endpoints(), site.key(site.web, "shop"), east.ca_file())
            load.run_until(writes=WRITES)
        load.assert_linearizable(2 * WRITES)

        assert "//east." in site.key(site.web, "shop", "FAUNA_ENDPOINT")
        assert "unauthorized" == query(site.orders, old_key, "1")
        assert "FaunaRestore" not in site.run(move)
        site.run(*steps(MOVE_PAGE, "Delete the source"))


def test_tenant_cannot_misuse_a_move_with_manifests(
    kubernetes: Cluster, namespace: str, tmp_path: Path
) -> None:
    close, restore, switch = steps(MOVE_PAGE, "Move it with manifests")
    reopen, clean_up = steps(MOVE_PAGE, "Abandon a move")
    with started(kubernetes, namespace, tmp_path, replicas=1) as site:
        east, web = site.create_cluster("east", 1), site.web
        in_east = {"name": f"{namespace}/east"}
        site.declare(namespace, "payroll")
        site.declare(web, "shop", deletionPolicy="Delete")
        key = site.key(web, "shop")
        query(site.orders, key, "Collection.create({ name: 'Note' })")
        east.await_ready()
        try_to_restore_as_a_tenant(site)

        site.run(close + restore)
        site.declare(web, "early", "MoveBlocked", clusterRef=in_east, name="shop", mode="ReadWrite")
        site.run("kubectl -n web delete faunadatabase/early\n" + reopen)
        assert "late" == query(site.orders, key, "Note.create({ text: 'late' }).text")
        site.run(switch.partition("\nkubectl")[0])
        site.await_reason(web, "shop", "MoveBlocked")
        assert key == site.key(web, "shop")

        site.run(reopen + clean_up + close + restore + switch)

        site.declare(web, "again", "DatabaseMoved", name="shop", mode="ReadWrite")
        assert "unauthorized" == query(site.orders, key, "1")
        new_key = site.key(web, "shop")
        assert 2 == query(east, new_key, "Note.create({}); Note.all().count()")


def try_to_restore_as_a_tenant(site: Site) -> None:
    """A FaunaRestore in the tenant's namespace reaches neither the cluster nor its store."""
    source = {**STORE_REF, "database": "payroll"}
    metadata = {"name": "theft", "namespace": site.web}
    for cluster, error in ((f"{site.orders.namespace}/orders", "should match"), ("orders", "")):
        target = {"database": {"clusterRef": {"name": cluster}, "path": "namespace_web/loot"}}
        kind = {"apiVersion": "fauna.dev/v1beta1", "kind": "FaunaRestore"}
        manifest = {**kind, "metadata": metadata, "spec": {"source": source, "target": target}}
        code, output = site.try_run(f"echo '{json.dumps(manifest)}' | kubectl create -f -")
        assert (bool(error), True) == (bool(code), error in output)
    message = "FaunaObjectStore backups not found; create it, or correct spec.source.storeRef"
    site.run(
        f"kubectl -n web wait faunarestore/theft '--for=jsonpath={{.status.message}}={message}'"
    )
