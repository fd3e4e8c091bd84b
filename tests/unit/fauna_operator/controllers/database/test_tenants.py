"""The checks on a reference to a shared cluster that need no member.

`tests/integration/operator/test_operator_tenants.py` covers the databases, keys and limits.
"""

import asyncio
import itertools
from collections.abc import Callable
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.controllers.database.reconciler import DatabaseReconciler
from fauna_operator.controllers.tenants.reconciler import POLL_S, TenantsReconciler
from fauna_operator.errors import NotAllowed, TooLarge, Unreachable
from fauna_operator.model.api.cluster.sharing import Sharing
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.names import NAME
from fauna_operator.model.objects import Object
from fauna_operator.model.tenant_ownership import Namespace, Owner, parent_name, tenant_state
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.runtime.tenant_gate import TENANTS_AT_ONCE_MAX, TenantGate
from support.k8s.fake_databases import Namespaces

CLUSTER = "databases", "orders"
ROOT_SECRET = "a-root-secret-4kP9zQ7m"


class Site:
    """The cluster `databases/orders`, and a FaunaDatabase in `web` that names it."""

    def __init__(self, **sharing: Any) -> None:
        self.kube: Any = Namespaces()
        self.namespace = self.kube.create_namespace("web", team="shop")
        self.cluster = self.kube.of["databases"].put_cluster("192.0.2.1", ROOT_SECRET, "databases")
        if sharing:
            self.cluster["spec"]["sharing"] = sharing
        spec = {"clusterRef": {"name": "databases/orders"}, "name": "shop"}
        self.resource = self.kube.put("FaunaDatabase", "web", "shop", spec=spec)
        self.client = Mock(query=AsyncMock(side_effect=Unreachable("no member")))

    def reconcile(self, policy: OperatorPolicy = DEFAULT_POLICY) -> float | None:
        key = "web", "shop"
        reconciler = DatabaseReconciler(self.kube, self.client, key, lambda: 0.0, policy=policy)
        return asyncio.run(reconciler.reconcile())

    @property
    def reason(self) -> str:
        return find_condition(self.resource["status"], "Ready")["reason"]


def expression(operator: str, *values: str, key: str = "team") -> Object:
    requirement = {"key": key, "operator": operator, "values": list(values)}
    return {"namespaceSelector": {"matchExpressions": [requirement]}}


@pytest.mark.parametrize(
    ("sharing", "is_allowed"),
    [
        ({}, False),
        ({"limits": {"databases": 1}}, False),
        ({"namespaces": []}, False),
        ({"namespaces": ["blog", "web-2"]}, False),
        ({"namespaces": ["blog", "web"]}, True),
        ({"namespaceSelector": {}}, True),
        ({"namespaceSelector": {"matchLabels": {"team": "shop"}}}, True),
        ({"namespaceSelector": {"matchLabels": {"team": "shop", "tier": "1"}}}, False),
        ({"namespaces": ["web"], "namespaceSelector": {"matchLabels": {"team": "blog"}}}, True),
        (expression("In", "blog", "shop"), True),
        (expression("In", "", key="tier"), False),
        (expression("NotIn", "shop"), False),
        (expression("NotIn", "1", key="tier"), True),
        (expression("Exists"), True),
        (expression("Exists", key="tier"), False),
        (expression("DoesNotExist"), False),
        (expression("DoesNotExist", key="tier"), True),
    ],
)
def test_only_a_listed_or_selected_namespace_reaches_the_cluster(
    sharing: Object, is_allowed: bool
) -> None:
    site = Site(**sharing)

    site.reconcile()

    assert is_allowed == site.client.query.called
    assert is_allowed == (("get", "Secret", "databases") in site.kube.requests)
    assert is_allowed == (site.reason != "NamespaceNotAllowed")
    assert {"web"} == {namespace for verb, _, namespace in site.kube.requests if verb == "write"}


REFUSALS: dict[str, Callable[[Site], object]] = {
    "forbidding": lambda _: None,
    "without sharing": lambda site: site.cluster["spec"].pop("sharing"),
    "hibernated": lambda site: site.cluster["spec"].update(hibernated=True),
    "protected": lambda site: site.cluster["spec"].update(deletionProtection=True),
    "standby": lambda site: site.cluster["status"].update(role="Standby"),
    "malformed": lambda site: site.cluster["spec"].update(replicas="many"),
    "being deleted": lambda site: site.cluster["metadata"].update(deletionTimestamp="now"),
    "oversized": lambda site: site.kube.failures.update(FaunaCluster=TooLarge("orders is large")),
}


@pytest.mark.sampled(7)
@pytest.mark.parametrize("policy", ["Retain", "Delete"])
@pytest.mark.parametrize("case", REFUSALS)
def test_refusal_does_not_reveal_whether_the_cluster_exists(case: str, policy: str) -> None:
    def visible(prepare: Callable[[Site], object]) -> object:
        site = Site(namespaces=["blog"])
        site.resource["spec"]["deletionPolicy"] = policy
        prepare(site)
        delays = [site.reconcile() for _ in range(3)]
        return site.resource, site.kube.of["web"].events, delays, site.kube.requests

    assert visible(lambda site: site.kube.of.pop("databases")) == visible(REFUSALS[case])


def test_failed_lookup_of_the_namespace_is_reported_before_the_cluster_is_read() -> None:
    site = Site(namespaces=["web"])
    site.kube.failures["Namespace"] = Unreachable("timed out")

    site.reconcile()

    assert "ReconcileFailed" == site.reason
    assert "databases" not in {namespace for *_, namespace in site.kube.requests}


def test_cluster_in_a_namespace_that_the_operator_does_not_manage_is_not_read() -> None:
    site = Site(namespaces=["web"])

    site.reconcile(OperatorPolicy(watched_namespaces=("web",)))

    assert "NamespaceNotAllowed" == site.reason
    assert "databases" not in {namespace for *_, namespace in site.kube.requests}


def test_grant_reads_only_the_namespace_of_its_cluster() -> None:
    async def read(namespace: str) -> None:
        async with TenantGate(site.kube, DEFAULT_POLICY).enter("web", CLUSTER) as grant:
            assert grant is not None
            await grant.kube.get("Secret", namespace, "any")

    site = Site(namespaces=["web"])

    asyncio.run(read("databases"))
    with pytest.raises(NotAllowed):
        asyncio.run(read("blog"))


def test_flood_of_one_tenant_takes_one_turn_in_the_namespace_of_the_cluster() -> None:
    async def enter(namespace: str) -> None:
        async with gate.enter(namespace, CLUSTER):
            inside.append(namespace)
            await asyncio.Event().wait()

    async def main() -> None:
        tasks = [asyncio.create_task(enter(each)) for each in (*["web"] * 100, *"abcdefgh")]
        await asyncio.sleep(0)
        for task in tasks:
            task.cancel()

    inside: list[str] = []
    gate = TenantGate(Site().kube, DEFAULT_POLICY)

    asyncio.run(main())

    assert ["web", *"abcdefgh"][:TENANTS_AT_ONCE_MAX] == inside


def test_reference_is_no_valid_name_so_that_version_0_2_finds_no_local_cluster() -> None:
    assert not NAME.fullmatch(Site().resource["spec"]["clusterRef"]["name"])


def test_each_namespace_has_its_own_parent() -> None:
    namespaces = {
        "".join(each) for size in range(1, 6) for each in itertools.product("a-", repeat=size)
    }

    assert len(namespaces) == len(set(map(parent_name, namespaces)))


@pytest.mark.parametrize("database", ["", "shop", "../other", "/", "a:admin", "namespace_blog"])
def test_confined_connection_never_selects_a_database_outside_its_parent(database: str) -> None:
    session = Mock(request=AsyncMock(return_value=(200, b"{}")))
    session.database_slots.hold.return_value = AsyncMock()
    connection = Connection("192.0.2.1", "secret", parent="namespace_web")

    asyncio.run(DatabaseClient(session).query(connection, database, "1"))

    path = session.request.call_args.args[2]["Authorization"].split(":")[1]
    assert "namespace_web" == path.split("/")[0]


@pytest.mark.parametrize(
    ("uid", "approved", "state"),
    [
        ("current", (), "Active"),
        ("new", (), "NotApproved"),
        ("new", ("current", "other"), "NotApproved"),
        ("new", ("new",), "Approved"),
        ("former", (), "Approved"),
    ],
)
def test_approval_is_needed_for_a_new_uid_and_replaces_no_permission(
    uid: str, approved: tuple[str, ...], state: str
) -> None:
    owner = Owner("web", "former").transferred_to("current")
    sharing = Sharing(namespaces=("web",), approved_namespace_uids=approved)
    withdrawn = msgspec.structs.replace(sharing, namespaces=())

    assert state == tenant_state(sharing, owner, Namespace("web", uid))
    assert "NotAllowed" == tenant_state(withdrawn, owner, Namespace("web", uid))


def tenants_reconciler(site: Site) -> TenantsReconciler:
    return TenantsReconciler(site.kube, site.client, TenantGate(site.kube, DEFAULT_POLICY), CLUSTER)


def test_unshared_cluster_is_searched_once_for_each_restore(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    site = Site()
    site.client.query = AsyncMock(return_value={"data": []})
    site.cluster["status"]["conditions"] = [{"type": "Available", "status": "True"}]
    connect = AsyncMock(return_value=(Connection("192.0.2.1", ROOT_SECRET), ""))
    monkeypatch.setattr("fauna_operator.controllers.tenants.reconciler.connect", connect)
    reconciler = tenants_reconciler(site)

    def searches() -> int:
        site.client.query.reset_mock()
        for _ in range(3):
            assert POLL_S < (asyncio.run(reconciler.reconcile()) or 0)
        return int(site.client.query.call_count)

    assert 0 == searches()  # the root secret is not sent without TLS
    site.cluster["spec"]["tls"]["mode"] = "SelfSigned"
    assert 1 == searches()
    assert 0 == searches()
    site.cluster["status"]["internal"]["confirmationCode"] = "primary-restored"
    assert 1 == searches()


def test_tenants_of_an_unreachable_cluster_are_unknown_in_the_status_and_the_metrics() -> None:
    site = Site()
    revoked = {"state": "NotAllowed", "keysRevoked": True}
    site.cluster["status"]["tenants"] = [
        {"namespace": "web", "database": "namespace_web", **revoked}
    ]
    metrics = Metrics()

    assert POLL_S == asyncio.run(tenants_reconciler(site).reconcile())
    metrics.record_resource(site.cluster)

    [tenant] = site.cluster["status"]["tenants"]
    assert ("Unknown", None) == (tenant["state"], tenant.get("keysRevoked"))
    labels = 'name="orders",namespace="databases",state="Unknown"'
    assert f"fauna_cluster_tenants{{{labels}}} 1.0" in metrics.text().decode()
