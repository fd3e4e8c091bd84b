"""FaunaDatabases in other namespaces, against a real member and a fake Kubernetes."""

import asyncio
import itertools
import secrets
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import msgspec
import pytest

from fauna_operator.clients.admin_api import AdminSession
from fauna_operator.clients.decoding import outline
from fauna_operator.controllers.database.model import MANAGER, RECORDS
from fauna_operator.controllers.database.plan import SUPERSEDED_KEYS_MAX
from fauna_operator.controllers.database.reconciler import IDLE_S, DatabaseReconciler
from fauna_operator.controllers.tenants import purge, store
from fauna_operator.controllers.tenants.reconciler import TenantsReconciler
from fauna_operator.errors import OperatorError, Refused, Unreachable
from fauna_operator.manager.event_handler import EventHandler
from fauna_operator.model.conditions import ready_condition
from fauna_operator.model.objects import Object
from fauna_operator.model.tenant_ownership import OWNER
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.runtime.change_tracker import ChangeTracker
from fauna_operator.runtime.read_cache import KEY_SECRETS_AGE_S_MAX, ReadCache
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.tenant_gate import TenantGate
from fauna_operator.runtime.workqueue import ReconcileLoop, WorkQueue
from faunadb.cli.connection import Connection
from faunadb.cli.schema.client import SchemaClient
from support.k8s.fake_databases import Namespaces, PortClient
from support.process.cluster import SECRET, MemberProcess, Response, cluster

pytestmark = pytest.mark.process

RECONCILES = 8
KEYS = [{"name": "app", "role": "server"}, {"name": "admin", "role": "admin"}]
SELECTOR = {"matchLabels": {"tenant": "yes"}}


class Site:
    """The cluster `databases/orders`, which allows `web` by its name and `blog` by its label."""

    def __init__(self, member: MemberProcess) -> None:
        self.member = member
        self.kube: Any = Namespaces()
        self.changes = ChangeTracker()
        self.now = 1.0  # 0 in a record means that the key is not superseded
        self.web = self.kube.create_namespace("web")
        self.blog = self.kube.create_namespace("blog", tenant="yes")
        owner = self.kube.of["databases"]
        self.cluster = owner.put_cluster(member.address.host, SECRET, "databases")
        self.sharing: Object = {"namespaces": ["web"], "namespaceSelector": SELECTOR}
        self.cluster["spec"]["sharing"] = self.sharing

    def declare(self, namespace: str, resource: str = "shop", **fields: Any) -> Object:
        """Create a FaunaDatabase, and return its spec."""
        spec = {
            "clusterRef": {"name": "databases/orders"},
            "name": resource,
            "keys": KEYS,
            **fields,
        }
        stored: Object = self.kube.put("FaunaDatabase", namespace, resource, spec=spec)["spec"]
        return stored

    def delete(self, namespace: str, resource: str = "shop") -> None:
        """Delete a FaunaDatabase, and pass its outline to the operator as the watch does."""
        objects = self.kube.of[namespace].objects
        last = objects["FaunaDatabase", resource]
        self.kube.of[namespace].remove("FaunaDatabase", resource)
        assert ("FaunaDatabase", resource) not in objects, "a finalizer holds the resource"
        handler = EventHandler(WorkQueue({}), self.changes)
        handler.enqueue("FaunaDatabase", outline(msgspec.json.encode(last)), deleted=True)

    def converge(
        self, namespace: str, resource: str = "shop", step_s: float = 0, times: int = RECONCILES
    ) -> str:
        """Reconcile a FaunaDatabase, and return the reason of Ready, or "" if it is gone."""

        def clock() -> float:
            self.now += step_s
            return self.now

        key = namespace, resource
        tombstones = self.changes.tombstones
        self._run(
            lambda client: DatabaseReconciler(self.kube, client, key, clock, tombstones=tombstones),
            times,
        )
        return str(self.ready(namespace, resource).get("reason", ""))

    def ready(self, namespace: str, resource: str = "shop") -> Object:
        found = self.kube.of[namespace].objects.get(("FaunaDatabase", resource), {})
        return dict(ready_condition(found.get("status", {})))

    def tenants(self, times: int = 2) -> dict[str, str]:
        """Run the tenants controller, and return the state of each namespace."""
        gate = TenantGate(self.kube, DEFAULT_POLICY)
        key = "databases", "orders"
        self._run(lambda client: TenantsReconciler(self.kube, client, gate, key), times)
        return {each["namespace"]: each["state"] for each in self.cluster["status"]["tenants"]}

    def tenant(self, namespace: str) -> Object:
        [found] = [e for e in self.cluster["status"]["tenants"] if e["namespace"] == namespace]
        return dict(found)

    def _run(self, create: Callable[[PortClient], Reconciler], times: int) -> None:
        async def run() -> None:
            async with AdminSession() as session:
                client = PortClient(session)
                client.port = self.member.address.client_port
                loop = ReconcileLoop(create(client), "test")
                for _ in range(times):
                    if await loop._try_reconcile() is None:
                        return

        asyncio.run(run())

    def key(self, namespace: str, name: str = "shop-admin") -> str:
        return str(self.kube.secret(namespace, name))

    def query(self, fql: str, secret: str = SECRET) -> Response:
        return self.member.query(fql, headers={"authorization": f"Bearer {secret}"})

    def works(self, secret: str) -> bool:
        return self.query("1", secret).status != 401

    def notes(self, namespace: str) -> object:
        """Return the documents of a namespace's database, or None if it does not exist."""
        secret = f"{SECRET}:namespace_{namespace}/shop:admin"
        return self.query("Note.all().map(.by).toArray()", secret).body.get("data")


@pytest.fixture(scope="module")
def member() -> Iterator[MemberProcess]:
    with cluster(1) as members:
        yield members.leader()


@pytest.fixture
def new(member: MemberProcess) -> Site:
    """A cluster without databases."""
    site = Site(member)
    assert 200 == site.query("Database.all().forEach(.delete())").status
    return site


@pytest.fixture
def site(new: Site) -> Site:
    """Both namespaces have a database `shop` with one document."""
    for namespace in ("web", "blog"):
        new.declare(namespace)
        assert "Applied" == new.converge(namespace)
        new.query('Collection.create({ name: "Note" })', new.key(namespace))
        new.query(f'Note.create({{ by: "{namespace}" }})', new.key(namespace))
    assert {"web": "Active", "blog": "Active"} == new.tenants()
    return new


def test_each_namespace_gets_its_own_database_and_keys(site: Site) -> None:
    for namespace in ("web", "blog"):
        found = site.query("Note.all().map(.by).toArray()", site.key(namespace, "shop-app"))
        assert [namespace] == found.data
    endpoint = site.kube.secret("web", "shop-app", "FAUNA_ENDPOINT")
    assert "http://orders.databases.svc:8443" == endpoint


def test_idle_controllers_write_nothing(site: Site) -> None:
    site.kube.requests.clear()
    definitions = 'Database.byName("namespace_web")!.ts'
    before = site.query(definitions).data

    site.converge("web")
    site.tenants()

    assert "write" not in {verb for verb, *_ in site.kube.requests}
    assert before == site.query(definitions).data


def test_idle_database_makes_few_reads_and_still_notices_changes(new: Site) -> None:
    files = new.kube.put("ConfigMap", "web", "schema", data={"main.fsl": "collection Note {}"})
    spec = new.declare("web", schema={"configMapRef": {"name": "schema"}})
    new.changes.expect([("Pod", "")])
    new.changes.record_list("Pod", "", ())
    owner = "databases", "orders"
    for kind, name in new.kube.of["databases"].objects:
        new.changes.record((kind, "databases", name), "1", owner)
    cache = ReadCache(new.kube, new.changes, lambda: new.now)

    async def scenario(reconciler: DatabaseReconciler) -> None:
        async def run_for(seconds: float) -> None:
            end = new.now + seconds
            while new.now < end:
                version = str(new.kube.of["web"].objects["FaunaDatabase", "shop"])
                new.changes.record(("FaunaDatabase", "web", "shop"), version, owner)
                new.now += await reconciler.reconcile() or 0

        await run_for(60)
        new.kube.requests.clear()
        await run_for(15 * 60)
        assert len(new.kube.requests) <= 15 * 6

        files["data"]["main.fsl"] += "\ncollection Other {}"
        await run_for(IDLE_S)
        assert 2 == new.query("Collection.all().count()", new.key("web")).data
        new.kube.of["web"].remove("Secret", "shop-app")
        await run_for(KEY_SECRETS_AGE_S_MAX + IDLE_S)
        assert new.works(new.key("web", "shop-app"))

        new.sharing["namespaces"] = []  # No watch reports this, so only a fresh read finds it.
        spec["mode"] = "Disabled"
        await run_for(IDLE_S)
        assert "NamespaceNotAllowed" == new.ready("web")["reason"]
        assert new.works(new.key("web"))

    async def main() -> None:
        async with AdminSession() as session:
            client = PortClient(session)
            client.port = new.member.address.client_port
            await scenario(DatabaseReconciler(new.kube, client, ("web", "shop"), cache=cache))

    asyncio.run(main())


def test_tenant_chooses_no_address_and_never_sees_the_root_secret(new: Site) -> None:
    new.declare("web", endpoint="http://192.0.2.1:1")

    assert "Applied" == new.converge("web")

    entries = new.kube.of["web"].objects["Secret", "shop-admin"]["data"]
    texts = [new.kube.secret("web", "shop-admin", entry) for entry in entries]
    assert {"FAUNA_ENDPOINT", "FAUNA_SECRET"} == set(entries)
    assert [] == [text for text in texts if text.partition(":")[0] == SECRET]
    assert "write" not in {verb for verb, _, where in new.kube.requests if where != "web"}


# ---------------------------------------------------------------- a hostile tenant


@pytest.mark.parametrize(
    "name",
    [
        *("billing", "namespace_blog", "namespace_web"),
        # The CRD rejects the remaining names.
        *("", "..", "../billing", "/billing", "namespace_blog/shop", "x:admin", '") ?? abort("'),
    ],
)
def test_no_name_adopts_or_deletes_a_database_of_others(site: Site, name: str) -> None:
    site.query('Database.create({ name: "billing" })')
    snapshot = "[Database.all().map(.ts).toArray(), Key.all().count()]"
    scopes = [SECRET, *(f"{SECRET}:{each}:admin" for each in ("billing", "namespace_blog"))]
    before = [site.query(snapshot, each).data for each in scopes]

    site.declare("web", "attack", name=name, deletionPolicy="Delete")
    site.converge("web", "attack")
    assert before == [site.query(snapshot, each).data for each in scopes]
    assert 0 == site.query("Key.all().count()", f"{SECRET}:namespace_web:admin").data
    site.delete("web", "attack")
    site.converge("web", "attack")

    assert before == [site.query(snapshot, each).data for each in scopes]
    assert (["web"], ["blog"]) == (site.notes("web"), site.notes("blog"))


def test_admin_key_reaches_nothing_outside_its_database(site: Site) -> None:
    admin = site.key("web")

    assert [] == site.query("Database.all().toArray()", admin).data
    for path in ("..", "namespace_web", "namespace_blog/shop", "/namespace_blog"):
        assert not site.works(f"{admin}:{path}:admin")
        created = site.query(f'Key.create({{ role: "admin", database: "{path}" }})', admin)
        assert 400 == created.status
    assert not site.works(f"{admin}:@unlimited")


def test_record_that_a_tenant_forges_is_ignored(site: Site) -> None:
    forged = f'{{ {OWNER}: {{ namespace: "blog", uid: "{site.web["uid"]}" }} }}'

    created = site.query(
        f'Database.create({{ name: "namespace_blog", data: {forged} }})', site.key("web")
    )

    assert 200 == created.status
    assert {"web": "Active", "blog": "Active"} == site.tenants()


def test_local_database_and_parent_never_take_each_other_over(site: Site) -> None:
    local = {"clusterRef": {"name": "orders"}, "deletionPolicy": "Delete"}
    site.declare("databases", "parent", name="namespace_web", **local)
    site.declare("databases", "first", name="namespace_late", **local)
    site.kube.create_namespace("late", tenant="yes")
    site.declare("late")

    assert "DuplicateDatabase" == site.converge("databases", "parent")
    assert "Applied" == site.converge("databases", "first")
    assert "DuplicateDatabase" == site.converge("late")

    site.delete("databases", "parent")
    site.converge("databases", "parent")
    assert ["web"] == site.notes("web")


def test_number_of_databases_covers_resources_and_admin_keys(site: Site) -> None:
    site.sharing["limits"] = {"databases": 2}
    site.tenants()
    create = 'Database.create({{ name: "{}" }})'
    assert 200 == site.query(create.format("one"), site.key("web")).status
    site.declare("web", "more")

    assert 400 == site.query(create.format("two"), site.key("web")).status
    assert "DatabaseRefused" == site.converge("web", "more")
    assert "limit of 2 databases" in site.ready("web", "more")["message"]
    assert 200 == site.query(create.format("one"), site.key("blog")).status

    del site.sharing["limits"]
    site.tenants()
    assert "Applied" == site.converge("web", "more")


def test_quota_covers_the_total_from_the_start_whatever_the_tenant_declares(new: Site) -> None:
    new.sharing["limits"] = {"storage": "64Ki"}
    for resource in ("shop", "more"):
        new.declare("web", resource, limits={"storage": "1Ti"})
        new.converge("web", resource)
        new.query('Collection.create({ name: "Note" })', new.key("web", f"{resource}-admin"))
    write = "Note.create({ ids: Array.sequence(0, 200).map(n => newId().toString()) }).id"

    assert any(new.query(write, new.key("web")).status != 200 for _ in range(200))

    larger = f"Set.sequence(0, 3).forEach(n => {write})"
    refused = new.query(larger, new.key("web", "more-admin"))
    assert "storage_quota_exceeded" == refused.body["error"]["code"]


def test_schema_counts_against_the_quota_but_keys_are_still_issued(new: Site) -> None:
    new.sharing["limits"] = {"storage": "1Ki"}
    files = {"main.fsl": "".join(f"collection C{number} {{}}\n" for number in range(50))}
    new.kube.put("ConfigMap", "web", "schema", data=files)
    new.declare("web", schema={"configMapRef": {"name": "schema"}})

    new.converge("web")

    assert "quota" in new.ready("web")["message"]
    assert 0 == new.query("Collection.all().count()", new.key("web")).data


@pytest.mark.parametrize("field", ["role", "overlap"])
def test_operator_does_not_copy_the_data_of_a_key_beyond_the_quota(new: Site, field: str) -> None:
    """Each change of the field makes the operator store the tenant's large key again."""
    quota_bytes = 150_000
    new.sharing["limits"] = {"storage": str(quota_bytes)}
    keys = [{"name": "app", "role": "server", "overlap": "9h"}, KEYS[1]]
    app = new.declare("web", keys=keys)["keys"][0]
    new.converge("web")
    large = new.key("web", "shop-app")
    text = secrets.token_urlsafe(quota_bytes // 2)
    inflate = f'Key.firstWhere(.role == "server")!.update({{ data: {{ text: "{text}" }} }}).id'
    assert 200 == new.query(inflate, new.key("web")).status
    app["rotationRequestedAt"] = "2026-01-01T00:00:00Z"

    for value in {"role": ["server-readonly", "server"], "overlap": ["8h", "7h"]}[field]:
        app[field] = value
        assert "Applied" == new.converge("web")

    assert new.works(large)
    assert 200 == new.query('Collection.create({ name: "Note" })', new.key("web")).status
    data = new.query('Key.all().where(.role != "admin").map(.data).toArray()', new.key("web")).data
    assert [{"managedBy": MANAGER, "name": "app"}] * 2 == data


def test_deleting_each_new_secret_does_not_accumulate_records(new: Site) -> None:
    """The records are exempt from the quota, and too many would make the revocation fail."""
    new.declare("web", keys=KEYS[:1])
    new.converge("web")

    for _ in range(2 * SUPERSEDED_KEYS_MAX):
        new.kube.of["web"].remove("Secret", "shop-app")
        new.converge("web", times=1)

    records = new.query(f'Database.byName("shop")!.data.{RECORDS}', f"{SECRET}:namespace_web:admin")
    assert len(records.data) <= SUPERSEDED_KEYS_MAX + 3
    assert "Applied" == new.converge("web")
    assert new.works(new.key("web", "shop-app"))


def test_secret_that_names_the_key_of_another_namespace_does_not_affect_it(site: Site) -> None:
    victim = site.kube.of["blog"].objects["Secret", "shop-admin"]["metadata"]["annotations"]
    site.kube.of["web"].objects["Secret", "shop-app"]["metadata"]["annotations"] |= victim

    assert "Applied" == site.converge("web")
    site.sharing["namespaces"] = []
    site.tenants()

    assert site.works(site.key("blog"))


def test_schema_of_a_tenant_is_applied(new: Site) -> None:
    new.kube.put("ConfigMap", "web", "schema", data={"main.fsl": "collection Note {}"})
    new.declare("web", schema={"configMapRef": {"name": "schema"}})

    assert "Applied" == new.converge("web")
    assert [] == new.notes("web")


# ---------------------------------------------------------------- withdrawal


def own_secrets(site: Site, admin: str) -> list[str]:
    """Create a key and a token as a tenant."""
    key = 'Key.create({ role: "admin" }).secret'
    token = "Token.create({ document: Note.all().first() ?? Note.create({}) }).secret"
    return list(site.query(f"[{key}, {token}]", admin).data)


WITHDRAWALS: dict[str, tuple[str, str, Callable[[Site], object]]] = {
    "name removed": ("web", "NotAllowed", lambda site: site.sharing.pop("namespaces")),
    "name removed while paused": (
        "web",
        "NotAllowed",
        lambda site: (site.cluster["spec"].update(paused=True), site.sharing.pop("namespaces")),
    ),
    "label removed": ("blog", "NotAllowed", lambda site: site.blog["labels"].clear()),
    "selector removed": ("blog", "NotAllowed", lambda site: site.sharing.pop("namespaceSelector")),
    "deleted": ("web", "NamespaceDeleted", lambda site: site.kube.delete_namespace("web")),
    "ending": ("web", "NamespaceDeleted", lambda site: site.web.update(deletionTimestamp="now")),
    "re-created": ("web", "NotApproved", lambda site: site.kube.create_namespace("web")),
    "parent renamed": (
        "web",
        "Detached",
        lambda site: site.query(
            'Database.byName("namespace_web")!.update({ name: "namespace_x" })'
        ),
    ),
}


@pytest.mark.parametrize("case", WITHDRAWALS)
def test_withdrawal_revokes_the_issued_keys_and_keeps_the_data(site: Site, case: str) -> None:
    namespace, state, withdraw = WITHDRAWALS[case]
    [other] = {"web", "blog"} - {namespace}
    site.query("Key.all().forEach(.update({ data: null }))", site.key(namespace))
    site.declare(namespace, "retained")
    site.converge(namespace, "retained")
    site.delete(namespace, "retained")
    issued = [site.key(namespace, each) for each in ("shop-app", "shop-admin", "retained-app")]
    issued += own_secrets(site, site.key(namespace))

    withdraw(site)

    assert {namespace: state, other: "Active"} == site.tenants()
    assert not any(map(site.works, issued))
    assert site.tenant(namespace)["disabled"]
    assert site.tenant(namespace)["keysRevoked"]
    assert ["TenantDisabled", "TenantKeysRevoked"] == site.kube.of["databases"].events
    assert [namespace] == site.notes("x" if state == "Detached" else namespace)
    assert site.works(site.key(other))


def test_nothing_in_its_database_lets_a_tenant_keep_an_issued_key(site: Site) -> None:
    """It redefines the names in the operator's queries, stages a schema and lowers its limits."""
    admin = site.key("web")
    for name in ("Key", "Database", "Object", "Time", "id", "name"):
        site.query(f'Function.create({{ name: "{name}", body: "() => abort(0)" }})', admin)
        site.query(f'Collection.create({{ name: "For{name}", alias: "{name}" }})', admin)
    hide = 'Key.all().forEach(.update({ data: { managedBy: 1, name: ["x"] } }))'
    assert 200 == site.query(hide, admin).status
    spec = site.kube.of["web"].objects["FaunaDatabase", "shop"]["spec"]
    spec |= {"schema": {"configMapRef": {"name": "schema"}}}
    site.kube.put("ConfigMap", "web", "schema", data={"main.fsl": "collection Note {}"})
    site.converge("web", times=1)
    shop = site.kube.of["web"].objects["FaunaDatabase", "shop"]
    spec["confirm"] = shop["status"]["consent"]["code"]  # The files delete the functions.
    site.converge("web", times=1)
    assert "stage main.fsl" in site.ready("web")["message"]
    spec |= {"protected": True, "limits": {"storage": "1", "queryTimeout": "1ms"}}
    site.converge("web", times=1)
    assert "settings" in site.ready("web")["message"]
    site.sharing["namespaces"] = []

    site.tenants()

    assert [False, False] == [site.works(each) for each in (admin, site.key("web", "shop-app"))]
    assert site.tenant("web")["keysRevoked"]


def test_removing_all_sharing_revokes_the_keys_and_keeps_the_limits(site: Site) -> None:
    site.sharing["limits"] = {"storage": "1Gi"}
    site.tenants()

    del site.cluster["spec"]["sharing"]
    site.kube.failures["Namespace"] = Refused("forbidden", code="403")

    assert {"web": "NotAllowed", "blog": "NotAllowed"} == site.tenants()
    assert not site.works(site.key("web"))
    limits = site.query('Database.byName("namespace_web")!.limits').data
    assert {"storage_bytes": 2**30} == limits


def test_withdrawn_tenant_gets_no_key_until_it_is_allowed_again(site: Site) -> None:
    revoked = site.key("web")
    own = own_secrets(site, revoked)
    site.sharing["namespaces"] = []
    site.tenants()

    assert "NamespaceNotAllowed" == site.converge("web")
    assert revoked == site.key("web")

    site.sharing["namespaces"] = ["web"]
    assert "Applying" == site.converge("web")
    site.tenants()
    assert all(map(site.works, own))
    assert "Applied" == site.converge("web")
    assert (False, True) == (site.works(revoked), site.works(site.key("web")))


@pytest.mark.parametrize("error", [Refused("forbidden", code="403"), Unreachable("timed out")])
def test_failed_lookup_is_not_a_withdrawal(site: Site, error: OperatorError) -> None:
    site.kube.failures["Namespace"] = error

    assert {"web": "Unknown", "blog": "Unknown"} == site.tenants()
    assert "ReconcileFailed" == site.converge("blog")
    assert [True, True] == [site.works(site.key(each)) for each in ("web", "blog")]


@pytest.mark.parametrize("obstacle", ["no leader", "standby"])
def test_keys_are_revoked_once_the_cluster_can_be_written(site: Site, obstacle: str) -> None:
    key = site.key("web")
    pod = site.kube.of["databases"].objects["Pod", "orders-1"]
    obstacles: dict[str, tuple[Any, str, object]] = {
        "no leader": (pod["status"], "conditions", []),
        "standby": (site.cluster["status"], "role", "Standby"),
    }
    fields, name, value = obstacles[obstacle]
    before = fields[name]
    fields[name] = value
    site.kube.delete_namespace("web")
    site.tenants()
    assert site.works(key)
    assert "keysRevoked" not in site.tenant("web")

    fields = site.cluster["status"] if obstacle == "standby" else fields  # it was replaced
    fields[name] = before
    site.tenants()

    assert not site.works(key)


def test_keys_that_return_after_a_revocation_are_revoked_again(site: Site) -> None:
    """A restore has this effect, and so has a reconcile that began before the withdrawal."""
    site.sharing["namespaces"] = []
    site.tenants()
    site.sharing["namespaces"] = ["web"]
    site.tenants()
    site.converge("web")
    assert site.works(site.key("web"))
    site.sharing["namespaces"] = []

    site.tenants()

    assert not site.works(site.key("web"))


def test_every_page_of_keys_is_revoked_although_no_record_can_be_removed(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    resources = ["shop", "second", "third"]
    for resource in resources[1:]:
        site.declare("web", resource)
        site.converge("web", resource)
    monkeypatch.setattr(store, "PAGE_SIZE", 1)
    monkeypatch.setattr(store, "UPDATE_DATABASE", "abort(0)")
    site.sharing["namespaces"] = []

    site.tenants()

    assert [False] * 3 == [site.works(site.key("web", f"{each}-app")) for each in resources]
    for each in resources:
        assert 0 == site.query("Key.all().count()", f"{SECRET}:namespace_web/{each}:admin").data
    assert "cannot revoke" in site.tenant("web")["message"]


# ---------------------------------------------------------------- another UID


def test_recreated_namespace_gets_the_data_only_with_approval_and_new_keys(site: Site) -> None:
    former_key = site.key("web")
    uid = site.kube.create_namespace("web")["uid"]
    site.declare("web", deletionPolicy="Delete")
    assert "NamespaceNotApproved" == site.converge("web")
    assert uid in site.ready("web")["message"]
    site.delete("web")
    site.converge("web")
    site.declare("web")

    site.sharing["approvedNamespaceUIDs"] = [uid]
    assert "Applying" == site.converge("web")
    assert ("Secret", "shop-app") not in site.kube.of["web"].objects
    assert "Active" == site.tenants()["web"]

    assert not site.works(former_key)
    assert "Applied" == site.converge("web")
    assert ["web"] == site.query("Note.all().map(.by).toArray()", site.key("web")).data


@pytest.mark.parametrize("mode", ["read_only", "disabled"])
def test_mode_that_the_owner_has_set_outlasts_a_withdrawal(site: Site, mode: str) -> None:
    site.query(f'Database.byName("namespace_web")!.update({{ mode: "{mode}" }})')

    for namespaces in ([], ["web"]):
        site.sharing["namespaces"] = namespaces
        site.tenants()

    assert mode == site.query('Database.byName("namespace_web")!.mode').data


def test_successor_inherits_no_access_whatever_the_tenant_has_prepared(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each child hides its provider behind a staged schema, and has a restriction."""
    notes = "collection Note {}\n"
    provider = 'access provider id { issuer "https://a.example"\njwks_uri "https://a.example/k" }'
    children = {
        "a": '{ mode: "read_only" }',
        "b": '{ mode: "disabled" }',
        "c": "{ limits: { query_timeout_ms: 1, requests_per_second: 1, storage_bytes: 1 } }",
    }
    admin = site.key("web")
    own = own_secrets(site, admin)
    for name, settings in children.items():
        site.query(f'Database.create({{ name: "{name}" }})', admin)
        connection = Connection(site.member.address.endpoint, f"{admin}:{name}:admin")
        with closing(SchemaClient(connection, patience_s=0)) as schema:
            schema.update({"main.fsl": notes + provider}, schema.staged().version, staged=False)
            own += own_secrets(site, connection.secret)
            schema.update({"main.fsl": notes}, schema.staged().version, staged=True)
        assert 200 == site.query(f'Database.byName("{name}")!.update({settings})', admin).status
    monkeypatch.setattr(purge, "BATCH_SIZE", 8)
    monkeypatch.setattr(purge, "STEPS_MAX", 2)
    monkeypatch.setattr(purge, "DELETE_ACCESS", "if (size > 2) abort(0)" + purge.DELETE_ACCESS)
    site.sharing["approvedNamespaceUIDs"] = [site.kube.create_namespace("web")["uid"]]

    assert "Approved" == site.tenants()["web"]
    assert not any(map(site.works, own))
    assert "Active" == site.tenants(times=10)["web"]

    assert not any(map(site.works, own))
    counts = "[Key, Token, AccessProvider, Note].map(each => each.all().count())"
    for name in children:
        secret = f"{SECRET}:namespace_web/shop/{name}:@unlimited"
        with closing(SchemaClient(Connection(connection.endpoint, secret), patience_s=0)) as schema:
            assert "none" == schema.staged().status
        assert [0, 0, 0, 1] == site.query(counts, secret).data
    assert site.works(site.key("blog"))


def test_switchover_to_another_kubernetes_cluster_and_back(site: Site) -> None:
    """Both sites use one member, which stands for the replicated data."""
    own = own_secrets(site, site.key("web"))
    west = Site(site.member)
    uid = west.kube.create_namespace("web")["uid"]
    west.declare("web")
    west.cluster["status"]["role"] = "Standby"
    assert "NamespaceNotApproved" == west.converge("web")
    assert "NotApproved" == west.tenants()["web"]
    assert uid in west.tenant("web")["message"]
    west.sharing["approvedNamespaceUIDs"] = [uid]
    assert "ClusterIsStandby" == west.converge("web")
    assert "Approved" == west.tenants()["web"]
    assert site.works(site.key("web"))

    west.kube.failures["Pod"] = Unreachable("timed out")
    assert "Unknown" == west.tenants()["web"]
    west.kube.failures.clear()

    for primary, standby in itertools.permutations((west, site)):
        primary.cluster["status"]["role"] = "Primary"
        standby.cluster["status"]["role"] = "Standby"

        assert "Active" == primary.tenants()["web"]
        assert "Applied" == primary.converge("web")
        assert "ClusterIsStandby" == standby.converge("web")
        assert 1 == primary.query("Note.all().count()", primary.key("web")).data
        assert all(map(site.works, own))


def test_standby_creates_no_parent(new: Site) -> None:
    new.cluster["status"]["role"] = "Standby"
    new.declare("web")

    assert "ClusterIsStandby" == new.converge("web")
    assert 0 == new.query("Database.all().count()").data


# ---------------------------------------------------------------- deletion


@pytest.fixture
def deletable(site: Site) -> Site:
    """The resource in `web` has `deletionPolicy: Delete`."""
    site.kube.of["web"].objects["FaunaDatabase", "shop"]["spec"]["deletionPolicy"] = "Delete"
    assert "Applied" == site.converge("web")
    return site


def test_delete_policy_removes_the_database_without_a_finalizer(deletable: Site) -> None:
    deletable.delete("web")

    deletable.converge("web")

    assert (None, ["blog"]) == (deletable.notes("web"), deletable.notes("blog"))
    assert {} == deletable.kube.of["web"].objects
    assert {} == deletable.changes.tombstones


def test_policy_that_changed_just_before_the_deletion_counts(deletable: Site) -> None:
    deletable.kube.of["web"].objects["FaunaDatabase", "shop"]["spec"]["deletionPolicy"] = "Retain"
    deletable.delete("web")

    deletable.converge("web")

    assert ["web"] == deletable.notes("web")


def test_delete_policy_spares_another_database_with_the_same_name(deletable: Site) -> None:
    parent = f"{SECRET}:namespace_web:admin"
    deletable.query('Database.byName("shop")!.delete(); Database.create({ name: "shop" })', parent)
    deletable.delete("web")

    deletable.converge("web")

    assert 1 == deletable.query("Database.all().count()", parent).data


def recreate_and_approve(site: Site) -> None:
    site.sharing["approvedNamespaceUIDs"] = [site.kube.create_namespace("web")["uid"]]
    assert "Active" == site.tenants()["web"]


OBSTACLES: dict[str, Callable[[Site], object]] = {
    "namespace ending": lambda site: site.web.update(deletionTimestamp="now"),
    "namespace gone": lambda site: site.kube.delete_namespace("web"),
    "namespace re-created": lambda site: site.kube.create_namespace("web"),
    "namespace re-created and approved": recreate_and_approve,
    "lookup failing": lambda site: site.kube.failures.update(Namespace=Unreachable("timed out")),
    "withdrawn": lambda site: site.sharing.pop("namespaces"),
    "protected": lambda site: site.cluster["spec"].update(deletionProtection=True),
    "hibernated": lambda site: site.cluster["spec"].update(hibernated=True),
    "standby": lambda site: site.cluster["status"].update(role="Standby"),
    "restored": lambda site: site.cluster["status"].update(incarnation=2),
    "resource re-created": lambda site: site.declare("web"),
    "resource renamed": lambda site: site.declare("web", "renamed", name="shop"),
    "operator restarted": lambda site: site.changes.tombstones.clear(),
}


@pytest.mark.parametrize("case", OBSTACLES)
def test_database_is_kept_despite_the_delete_policy(deletable: Site, case: str) -> None:
    deletable.delete("web")
    OBSTACLES[case](deletable)

    deletable.converge("web", step_s=60)

    assert ["web"] == deletable.notes("web")
