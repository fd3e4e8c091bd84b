"""The FaunaDatabase controller against a real member and a fake Kubernetes."""

import copy
import itertools
from base64 import b64decode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import AsyncMock

import pytest

from fauna_operator.controllers.database import observe
from fauna_operator.controllers.database.model import RECORDS
from fauna_operator.errors import Refused, Stale, Unreachable
from fauna_operator.model.conditions import find_condition
from support.k8s.api_faults import Crash
from support.k8s.database_scenario import SCHEMA, Scenario
from support.k8s.fake_databases import PortClient
from support.k8s.fake_jobs import NAMESPACE
from support.process.cluster import SECRET, MemberProcess, cluster, wait_until

pytestmark = pytest.mark.process

ROTATED = "2026-01-01T00:00:00Z"


@pytest.fixture(scope="module")
def member() -> Iterator[MemberProcess]:
    with cluster(1) as members:
        yield members.leader()


@pytest.fixture
def new(member: MemberProcess) -> Scenario:
    """A FaunaDatabase that has not been reconciled."""
    return Scenario(member)


@pytest.fixture
def shop(new: Scenario) -> Scenario:
    """A FaunaDatabase that is ready and has one document."""
    assert "True" == new.converge()["status"]
    new.query('Product.create({ name: "tea", note: "green" })')
    return new


def test_secret_holds_a_key_with_the_declared_role(shop: Scenario) -> None:
    data = shop.kube.objects["Secret", "shop-app"]["data"]

    assert b"http://orders.default.svc:8443" == b64decode(data["FAUNA_ENDPOINT"])
    assert 1 == shop.query("Product.all().count()", shop.secret()).data
    denied = shop.query('Product.create({ name: "x" })', shop.secret())
    assert "permission_denied" == denied.body["error"]["code"]
    assert ["DatabaseApplied", "SchemaApplied", "KeyIssued"] == shop.kube.events


DELETE = 'Database.byName("NAME")!.delete()'
RENAME = 'Database.byName("NAME")!.update({ name: "old_NAME" })'


@pytest.mark.parametrize(
    ("fql", "also_lost"),
    [
        (DELETE, ""),
        (DELETE, "status"),
        (DELETE, "Secret"),
        (RENAME, ""),
        (DELETE + '; Database.create({ name: "NAME" })', ""),
    ],
)
def test_vanished_database_is_replaced_only_with_consent(
    shop: Scenario, fql: str, also_lost: str
) -> None:
    shop.query(fql.replace("NAME", shop.database), SECRET)
    if also_lost == "status":
        shop.spec = shop.declare("shop")["spec"]
    elif also_lost == "Secret":
        shop.kube.remove("Secret", "shop-app")
    secret = copy.deepcopy(shop.kube.objects.get(("Secret", "shop-app")))
    shop.kube.events.clear()

    assert ["DatabaseMissing"] * 2 == [shop.converge()["reason"] for _ in range(2)]
    assert ["DatabaseMissing"] == shop.kube.events
    assert secret == shop.kube.objects.get(("Secret", "shop-app"))
    assert ("create" in fql) == shop.database_exists()

    shop.confirm()
    assert "Applied" == shop.converge()["reason"]
    assert 0 == shop.query("Product.all().count()", shop.secret()).data
    shop.query(DELETE.replace("NAME", shop.database), SECRET)
    assert "DatabaseMissing" == shop.converge()["reason"]


def test_database_that_returns_needs_no_consent(shop: Scenario) -> None:
    secret = shop.secret()
    shop.query(RENAME.replace("NAME", shop.database), SECRET)
    shop.converge()

    undo = 'Database.byName("old_NAME")!.update({ name: "NAME" })'
    shop.query(undo.replace("NAME", shop.database), SECRET)

    assert "Applied" == shop.converge()["reason"]
    assert secret == shop.secret()
    assert "consent" not in shop.status()


def test_vanished_collection_is_created_again_only_with_consent(shop: Scenario) -> None:
    shop.set_schema(SCHEMA + "collection Review {}")
    shop.converge()
    assert 200 == shop.query("Review.definition.delete()").status
    shop.set_schema(SCHEMA + "collection Review {}\ncollection New {}")

    assert "DataLossNotConfirmed" == shop.converge()["reason"]
    expected = ["replace the missing collection Review with an empty one"]
    assert expected == shop.status()["consent"]["loss"]["items"]
    assert "restore the database" in shop.status()["consent"]["message"]

    shop.confirm()
    assert "Applied" == shop.converge()["reason"]


@pytest.mark.parametrize(("mode", "read_status"), [("ReadOnly", 200), ("Disabled", 401)])
def test_mode_holds_back_the_schema_but_no_rotation(
    shop: Scenario, mode: str, read_status: int
) -> None:
    leaked = shop.secret()
    shop.spec["mode"] = mode
    assert "Applied" == shop.converge()["reason"]
    changed = shop.query(f'Database.byName("{shop.database}")!.ts', SECRET).data
    del shop.spec["mode"]
    shop.spec["keys"][0] |= {"rotationRequestedAt": ROTATED, "overlap": "0s"}
    shop.set_schema(SCHEMA + "collection Review {}")

    assert "DatabaseNotWritable" == shop.converge()["reason"]
    assert (mode, changed) == (shop.status()["mode"], shop.status()["modeChangeTime"])
    assert read_status == shop.query("Product.all()", shop.secret()).status

    shop.spec["mode"] = "ReadWrite"
    assert "Applied" == shop.converge()["reason"]
    assert [401, 200] == [shop.query("1", each).status for each in (leaked, shop.secret())]


def test_idle_reconcile_writes_nothing(shop: Scenario) -> None:
    writes, version = len(shop.kube.log), shop.query("null").body["schema_version"]

    shop.converge()

    assert (writes, version) == (len(shop.kube.log), shop.query("null").body["schema_version"])


@pytest.mark.parametrize("others", [0, 200])
def test_duplicates_are_reported_until_they_are_counted_again(shop: Scenario, others: int) -> None:
    shop.query(f'Set.sequence(0, {others}).forEach(n => Product.create({{ name: "No. #{{n}}" }}))')
    shop.query('Product.create({ name: "tea" })')
    shop.set_schema(SCHEMA.replace("history_days 3", "history_days 3; unique [.name]"))

    assert "DataLossNotConfirmed" == shop.converge()["reason"]
    shop.confirm()
    assert "True" == shop.converge()["status"]

    expected = {"collection": "Product", "constraint": "unique [.name]", "count": 1}
    assert [expected] == shop.status()["duplicates"]
    shop.query('Product.firstWhere(.name == "tea")!.delete()')
    shop.query("Product.definition.update({})")
    wait_until(lambda: shop.converge() and "duplicates" not in shop.status(), "a count of 0")


@pytest.mark.parametrize("others", [0, 200])
def test_fatal_warning_holds_back_the_schema_until_its_cause_is_gone(
    shop: Scenario, others: int
) -> None:
    shop.query(f'Set.sequence(0, {others}).forEach(n => Product.create({{ name: "No. #{{n}}" }}))')
    shop.query('Product.create({ name: "tea" })')
    shop.spec["schema"]["failOnWarnings"] = True
    shop.set_schema(SCHEMA.replace("history_days 3", "history_days 3; unique [.name]"))

    ready = shop.converge()

    assert "SchemaWarnings" == ready["reason"]
    assert "1 duplicate value" in ready["message"]
    assert "set spec.schema.failOnWarnings to false" in ready["message"]
    assert "SchemaWarnings" == shop.kube.events[-1]
    assert 200 == shop.query('Product.create({ name: "tea" })').status
    shop.query('Product.where(.name == "tea").drop(1).forEach(.delete())')
    shop.query("Product.definition.update({})")
    assert "True" == shop.converge()["status"]
    assert 400 == shop.query('Product.create({ name: "tea" })').status


def test_settings_and_endpoint_are_updated(shop: Scenario) -> None:
    secret = shop.secret()
    shop.spec |= {"schemaProtection": True, "endpoint": "https://db.example"}

    assert "True" == shop.converge()["status"]

    data = shop.kube.objects["Secret", "shop-app"]["data"]
    assert (b"https://db.example", secret) == (b64decode(data["FAUNA_ENDPOINT"]), shop.secret())
    assert shop.query(f'Database.byName("{shop.database}")!.protected', SECRET).data is True


def test_limits_are_applied_and_do_not_stop_the_operator(new: Scenario) -> None:
    """The schema and the key exceed the quota, and the reconcile exceeds the rate."""
    new.spec["limits"] = {"requestsPerSecond": 1, "storage": "1Ki", "queryTimeout": "5s"}
    read = f'Database.byName("{new.database}")!.limits'

    assert "True" == new.converge()["status"]

    expected = {"requests_per_second": 1, "storage_bytes": 1024, "query_timeout_ms": 5000}
    assert expected == new.query(read, SECRET).data
    new.spec["limits"] = {"storage": "1Gi"}
    assert "True" == new.converge()["status"]
    assert {"storage_bytes": 2**30} == new.query(read, SECRET).data


@pytest.mark.parametrize(
    "addition",
    [
        "collection Bad { name String }",
        "collection Bad { owner: Ref<Missing> }",
        "collection Time { }",
        "role bad { privileges Missing { read } }",
        "@role(missing) function bad() { 1 }",
    ],
)
def test_schema_error_names_file_and_line(shop: Scenario, addition: str) -> None:
    shop.set_schema(SCHEMA + addition)

    ready = shop.converge()

    assert "InvalidSchema" == ready["reason"]
    assert "main.fsl:7:" in ready["message"]
    assert "True" == find_condition(shop.status(), "Stalled")["status"]


@pytest.mark.parametrize(
    ("old", "new_text", "change"),
    [
        ("Product", "Item", "delete collection `Product` and its documents"),
        (
            "note: String?",
            "migrations { drop .note }",
            "drop field `.note` from collection `Product`",
        ),
        ("history_days 3", "history_days 1", "shorten the history of collection `Product`"),
        (
            "history_days 3",
            "history_days 3\nttl_days 9",
            "make documents of collection `Product` expire sooner",
        ),
    ],
)
def test_data_loss_needs_confirmation(shop: Scenario, old: str, new_text: str, change: str) -> None:
    shop.set_schema(SCHEMA.replace(old, new_text))
    shop.spec["confirm"] = "schema-0123456789"

    assert "DataLossNotConfirmed" == shop.converge()["reason"]
    assert [change] == shop.status()["consent"]["loss"]["items"]
    assert "green" == shop.query("Product.all().first()!.note").data

    shop.confirm()
    assert "True" == shop.converge()["status"]
    assert "consent" not in shop.status()


def test_old_confirmation_does_not_cover_a_new_collection(shop: Scenario) -> None:
    shop.query('Collection.create({ name: "Manual" })')
    shop.converge()
    shop.confirm()
    assert "True" == shop.converge()["status"]

    shop.query('Collection.create({ name: "Manual" })')

    assert "DataLossNotConfirmed" == shop.converge()["reason"]


def test_old_confirmation_does_not_survive_a_restore(shop: Scenario) -> None:
    shop.set_schema(SCHEMA.replace("Product", "Item"))
    shop.converge()
    shop.confirm()

    shop.kube.objects["FaunaCluster", "orders"]["status"]["incarnation"] = 2

    assert "DataLossNotConfirmed" == shop.converge()["reason"]


def test_new_index_is_built_before_the_schema_is_active(shop: Scenario) -> None:
    shop.query('Set.sequence(0, 400).forEach(n => Product.create({ name: "p#{n}" }))')
    shop.set_schema(
        SCHEMA.replace("history_days 3", "history_days 3\nindex byName { terms [.name] }")
    )

    assert "True" == shop.converge()["status"]
    assert 1 == shop.query('Product.byName("p399").count()').data


def test_rotation_keeps_the_old_key_for_the_overlap(shop: Scenario) -> None:
    old = shop.secret()
    shop.spec["keys"][0]["rotationRequestedAt"] = ROTATED

    shop.converge()

    assert old != shop.secret()
    assert [200, 200] == [shop.query("1", each).status for each in (old, shop.secret())]
    assert 1 == shop.query("Key.all().where(.ttl != null).count()").data

    shop.spec["keys"][0]["overlap"] = "0s"
    shop.converge()
    assert [401, 200] == [shop.query("1", each).status for each in (old, shop.secret())]


def test_rotation_fails_no_query_of_a_client_that_follows_the_secret(shop: Scenario) -> None:
    old, statuses = shop.secret(), list[int]()
    shop.spec["keys"][0]["rotationRequestedAt"] = ROTATED

    with ThreadPoolExecutor(1) as operator:
        rotation = operator.submit(shop.converge)
        while not rotation.done() or len(statuses) < 5:
            statuses.append(shop.query("Product.all().count()", shop.secret()).status)

    assert "True" == rotation.result()["status"]
    assert {200} == set(statuses)
    assert old != shop.secret()
    assert 401 == shop.query("1", shop.secret()[:-4] + "typo").status


def test_removing_the_rotation_request_keeps_the_key(shop: Scenario) -> None:
    shop.spec["keys"][0]["rotationRequestedAt"] = ROTATED
    shop.converge()
    rotated = shop.secret()

    del shop.spec["keys"][0]["rotationRequestedAt"]
    shop.converge()

    assert rotated == shop.secret()


def test_key_is_rotated_while_the_schema_is_invalid(shop: Scenario) -> None:
    old = shop.secret()
    shop.set_schema("not FSL")
    shop.spec["keys"][0] |= {"rotationRequestedAt": ROTATED, "overlap": "0s"}

    assert "InvalidSchema" == shop.converge()["reason"]
    assert [401, 200] == [shop.query("1", each).status for each in (old, shop.secret())]


@pytest.mark.parametrize("error", [Refused("too large"), Stale("changed"), Unreachable("slow")])
def test_key_is_rotated_however_the_comparison_of_the_schema_fails(
    shop: Scenario, error: Exception, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = shop.secret()
    monkeypatch.setattr(PortClient, "post_schema", AsyncMock(side_effect=error))
    shop.spec["keys"][0] |= {"rotationRequestedAt": ROTATED, "overlap": "0s"}

    for _ in range(3):
        shop.reconcile_once()

    assert [401, 200] == [shop.query("1", each).status for each in (old, shop.secret())]
    assert "False" == find_condition(shop.status(), "Ready")["status"]


def test_key_is_rotated_among_large_and_malformed_keys_that_claim_to_be_the_operators(
    shop: Scenario, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(observe, "OTHER_KEYS_MAX", 2)
    old = shop.secret()
    for name in (*[f'"{"a" * 250_000}"'] * 9, "[1]", "null", *['"app"'] * 3):
        data = f'{{ managedBy: "fauna-operator", name: {name} }}'
        assert 200 == shop.query(f'Key.create({{ role: "server", data: {data} }}).id').status
    shop.spec["keys"][0] |= {"rotationRequestedAt": ROTATED, "overlap": "0s"}

    assert "True" == shop.converge()["status"]
    assert [401, 200] == [shop.query("1", each).status for each in (old, shop.secret())]
    assert 1 == shop.query("Key.all().count()").data


def test_key_is_rotated_while_the_secret_of_another_key_is_refused(
    shop: Scenario, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = shop.secret()
    monkeypatch.setattr(shop.kube, "create", AsyncMock(side_effect=Refused("exceeded quota")))
    shop.spec["keys"][0] |= {"rotationRequestedAt": ROTATED, "overlap": "0s"}
    shop.spec["keys"].insert(0, {"name": "first", "role": "server"})

    for _ in range(2):
        with pytest.raises(Refused, match="exceeded quota"):
            shop.reconcile_once()

    assert [401, 200] == [shop.query("1", each).status for each in (old, shop.secret())]


def test_role_change_keeps_the_secret(shop: Scenario) -> None:
    secret = shop.secret()
    shop.spec["keys"][0]["role"] = "server"

    shop.converge()

    assert secret == shop.secret()
    assert 200 == shop.query('Product.create({ name: "x" })', secret).status


def test_removed_key_is_revoked_and_other_keys_are_untouched(shop: Scenario) -> None:
    managed, manual = shop.secret(), shop.query('Key.create({ role: "server" }).secret').data
    shop.spec["keys"] = []

    shop.converge()

    assert [401, 200] == [shop.query("1", each).status for each in (managed, manual)]
    assert ("Secret", "shop-app") not in shop.kube.objects


def test_key_that_no_longer_exists_is_issued_again(shop: Scenario) -> None:
    shop.query("Key.all().forEach(.delete())")

    shop.converge()

    assert 200 == shop.query("1", shop.secret()).status


def test_key_that_a_restore_brings_back_gets_no_overlap(shop: Scenario) -> None:
    old, old_id = shop.secret(), shop.query("Key.all().first()!.id").data
    shop.spec["keys"][0]["rotationRequestedAt"] = ROTATED
    shop.converge()
    # Return the keys and their records to the state before the rotation.
    shop.query("Key.all().forEach(k => if (k.ttl == null) k.delete() else k.update({ ttl: null }))")
    records = f'{{ data: {{ {RECORDS}: {{ "{old_id}": {{ name: "app" }} }} }} }}'
    database = f'Database.byName("{shop.database}")!'
    shop.query(f"{database}.update({{ data: null }}).update({records})", SECRET)
    assert 200 == shop.query("1", old).status

    shop.converge()

    assert [401, 200] == [shop.query("1", each).status for each in (old, shop.secret())]


def test_foreign_secret_is_not_overwritten(new: Scenario) -> None:
    before = copy.deepcopy(new.put("Secret", "shop-app", data={"password": "cGFzcw=="}))

    assert "SecretConflict" == new.converge()["reason"]
    assert before == new.kube.objects["Secret", "shop-app"]


def test_keys_cannot_share_a_secret(shop: Scenario) -> None:
    secret = shop.secret()
    shop.spec["keys"].append({"name": "other", "role": "admin", "secretName": "shop-app"})

    assert "SecretConflict" == shop.converge()["reason"]
    assert secret == shop.secret()


def test_refused_secret_leaves_no_key_behind(new: Scenario) -> None:
    new.kube.terminating = True

    with pytest.raises(Refused):
        new.converge()

    assert 0 == new.query("Key.all().count()").data


def test_operator_crash_before_any_write_leaves_one_permanent_key(member: MemberProcess) -> None:
    for writes in itertools.count():
        scenario = Scenario(member)
        scenario.kube.faults.crash_after = writes
        try:
            scenario.converge()
        except Crash:
            assert "True" == scenario.converge()["status"]
        else:
            break
        assert 200 == scenario.query("Product.all().count()", scenario.secret()).status
        assert 1 == scenario.query("Key.all().where(.ttl == null).count()").data
    assert writes > 3


def test_recreated_resource_keeps_data_and_keys(shop: Scenario) -> None:
    secret = shop.secret()
    shop.kube.remove("FaunaDatabase", "shop")
    assert {} == shop.converge()
    shop.declare("shop")

    assert "True" == shop.converge()["status"]

    assert secret == shop.secret()
    assert 1 == shop.query("Product.all().count()", secret).data


def test_delete_policy_removes_database_and_secrets(shop: Scenario) -> None:
    shop.spec["deletionPolicy"] = "Delete"
    shop.converge()
    shop.kube.remove("FaunaDatabase", "shop")

    assert {} == shop.converge()

    assert not shop.database_exists()
    assert ("Secret", "shop-app") not in shop.kube.objects


def test_deletion_waits_for_the_cluster_unless_it_is_gone(shop: Scenario) -> None:
    shop.spec["deletionPolicy"] = "Delete"
    shop.converge()
    shop.kube.remove("Pod", "orders-1")
    shop.kube.remove("FaunaDatabase", "shop")
    assert "ClusterUnavailable" == shop.converge()["reason"]

    shop.kube.remove("FaunaCluster", "orders")

    assert {} == shop.converge()
    assert shop.database_exists()


def test_deleting_the_namespace_keeps_the_database_even_while_the_cluster_runs(
    shop: Scenario,
) -> None:
    """Kubernetes deletes the resources in any order, and the volumes may be retained."""
    shop.spec["deletionPolicy"] = "Delete"
    shop.converge()
    shop.put("Namespace", NAMESPACE)["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"

    shop.kube.remove("FaunaDatabase", "shop")

    assert {} == shop.converge()
    assert shop.database_exists()


def test_database_waits_for_a_hibernated_cluster_and_keeps_its_secrets(shop: Scenario) -> None:
    shop.converge()
    shop.kube.objects["FaunaCluster", "orders"]["spec"]["hibernated"] = True

    assert "ClusterHibernated" == shop.converge()["reason"]
    assert ("Secret", "shop-app") in shop.kube.objects


def test_only_the_address_in_the_secrets_is_updated_on_a_standby(shop: Scenario) -> None:
    shop.converge()
    before = dict(shop.kube.objects["Secret", "shop-app"]["data"])
    shop.kube.objects["FaunaCluster", "orders"].setdefault("status", {})["role"] = "Standby"
    shop.spec["endpoint"] = "https://west.example"
    shop.spec["keys"][0]["rotationRequestedAt"] = ROTATED

    assert "ClusterIsStandby" == shop.converge()["reason"]
    after = shop.kube.objects["Secret", "shop-app"]["data"]
    assert ["FAUNA_ENDPOINT"] == [entry for entry in before if before[entry] != after[entry]]


def test_duplicate_resource_neither_changes_nor_deletes_the_database(shop: Scenario) -> None:
    shop.declare("another")["spec"]["deletionPolicy"] = "Delete"

    assert "DuplicateDatabase" == shop.converge("another")["reason"]

    shop.kube.remove("FaunaDatabase", "another")
    assert {} == shop.converge("another")
    assert 1 == shop.query("Product.all().count()", shop.secret()).data


def test_database_is_kept_while_another_resource_declares_it(shop: Scenario) -> None:
    """A GitOps tool renames a resource by creating the new one and pruning the old one."""
    shop.spec["deletionPolicy"] = "Delete"
    shop.converge()
    shop.declare("renamed")

    shop.kube.remove("FaunaDatabase", "shop")

    assert {} == shop.converge()
    assert "True" == shop.converge("renamed")["status"]
    assert 1 == shop.query("Product.all().count()").data


def test_duplicate_that_is_deleted_with_the_original_keeps_the_database(shop: Scenario) -> None:
    shop.declare("another")["spec"]["deletionPolicy"] = "Delete"
    shop.converge("another")

    shop.kube.remove("FaunaDatabase", "shop")
    shop.kube.remove("FaunaDatabase", "another")

    assert {} == shop.converge("another")
    assert shop.database_exists()


@pytest.mark.parametrize(
    ("old", "destructive", "restored"),
    [
        ("note: String?", "migrations { drop .note }", "note: String?\nmigrations { add .note }"),
        ("history_days 3", "history_days 1", "history_days 3"),
    ],
)
def test_old_confirmation_does_not_cover_the_same_change_again(
    shop: Scenario, old: str, destructive: str, restored: str
) -> None:
    shop.set_schema(SCHEMA.replace(old, destructive))
    shop.converge()
    shop.confirm()
    assert "True" == shop.converge()["status"]
    shop.set_schema(SCHEMA.replace(old, restored))
    assert "True" == shop.converge()["status"]

    shop.set_schema(SCHEMA.replace(old, destructive))

    assert "DataLossNotConfirmed" == shop.converge()["reason"]


def test_withdrawn_schema_does_not_stay_staged(shop: Scenario) -> None:
    shop.set_schema(SCHEMA + "collection Review {}")
    shop.reconcile_once()
    assert 400 == shop.query('Collection.create({ name: "Manual" })').status

    shop.set_schema(SCHEMA)

    assert "True" == shop.converge()["status"]
    assert 1 == shop.query("Collection.all().count()").data
    assert 200 == shop.query('Collection.create({ name: "Manual" })').status


def test_own_staged_schema_is_replaced_without_consent(shop: Scenario) -> None:
    for name in ("Review", "Rating"):
        shop.set_schema(SCHEMA + f"collection {name} {{}}")
        shop.reconcile_once()
    shop.set_schema(SCHEMA + "collection Remark {}")

    assert "True" == shop.converge()["status"]
    assert ["Product", "Remark"] == shop.query("Collection.all().map(.name).toArray()").data
    assert "internal" not in shop.status()


def test_query_cannot_change_its_staged_schema(shop: Scenario) -> None:
    shop.set_schema(SCHEMA + "collection Review {}")
    shop.reconcile_once()

    assert 400 == shop.query('Collection.create({ name: "Manual" })').status

    assert "True" == shop.converge()["status"]
    assert ["Product", "Review"] == shop.query("Collection.all().map(.name).toArray()").data


def test_key_gets_a_new_role_only_after_the_role_is_active(shop: Scenario) -> None:
    shop.set_schema(SCHEMA + "role seller { privileges Product {\nread\ncreate\n} }")
    shop.spec["keys"][0]["role"] = "seller"

    assert "True" == shop.converge()["status"]

    assert ["SchemaApplied", "KeyRoleChanged"] == shop.kube.events[-2:]
    assert 200 == shop.query('Product.create({ name: "x" })', shop.secret()).status


def test_key_is_rotated_while_a_setting_waits_for_a_valid_schema(new: Scenario) -> None:
    new.spec["typechecked"] = False
    new.converge()
    old = new.secret()
    new.set_schema("not FSL")
    new.spec["typechecked"] = True
    new.spec["keys"][0] |= {"rotationRequestedAt": ROTATED, "overlap": "0s"}

    assert "InvalidSchema" == new.converge()["reason"]
    assert [401, 200] == [new.query("1", each).status for each in (old, new.secret())]


def test_secret_gets_a_new_address_while_its_role_is_unknown(shop: Scenario) -> None:
    shop.spec["endpoint"] = "https://db.example"
    shop.spec["keys"][0]["role"] = "typo"

    assert "RoleNotFound" == shop.converge()["reason"]

    data = shop.kube.objects["Secret", "shop-app"]["data"]
    assert b"https://db.example" == b64decode(data["FAUNA_ENDPOINT"])


def test_secret_is_deleted_only_after_its_successor_is_written(shop: Scenario) -> None:
    shop.put("Secret", "taken", data={})
    shop.spec["keys"][0]["secretName"] = "taken"
    assert "SecretConflict" == shop.converge()["reason"]
    assert ("Secret", "shop-app") in shop.kube.objects

    shop.spec["keys"][0]["secretName"] = "free"

    assert "True" == shop.converge()["status"]
    assert ("Secret", "shop-app") not in shop.kube.objects


def test_file_that_is_not_utf8_is_not_treated_as_removed(shop: Scenario) -> None:
    """`kubectl create configmap --from-file` puts such a file into `binaryData`."""
    shop.kube.objects["ConfigMap", "schema"]["binaryData"] = {"roles.fsl": "/w=="}

    ready = shop.converge()

    assert ("InvalidSchema", True) == (ready["reason"], "roles.fsl" in ready["message"])


# ---------------------------------------------------------------- a hostile holder of a key

ROTATION = {"rotationRequestedAt": "2026-02-01T00:00:00Z"}
DISGUISES = [
    "{ data: null }",
    '{ data: { managedBy: "fauna-operator", name: "other" } }',
    '{ data: null, ttl: Time("9999-01-01T00:00:00Z") }',
]


@pytest.fixture
def admin(new: Scenario) -> Scenario:
    """A FaunaDatabase that is ready and whose key is an admin."""
    del new.spec["schema"]
    new.spec["keys"][0]["role"] = "admin"
    new.converge()
    return new


@pytest.mark.parametrize("revocation", ["rotation", "deleted Secret", "removed entry"])
@pytest.mark.parametrize("disguise", DISGUISES)
def test_disguised_key_is_revoked(admin: Scenario, disguise: str, revocation: str) -> None:
    leaked = admin.secret()
    assert 200 == admin.query(f"Key.all().forEach(.update({disguise}))", leaked).status
    admin.spec["keys"][0] |= {"overlap": "0s", **(ROTATION if revocation == "rotation" else {})}
    if revocation != "rotation":
        admin.kube.remove("Secret", "shop-app")
    if revocation == "removed entry":
        admin.spec["keys"] = []

    assert "True" == admin.converge()["status"]
    assert 401 == admin.query("1", leaked).status


@pytest.mark.parametrize(
    "sabotage",
    ["update({ data: null, ttl: null })", "update({ ttl: Time.now().add(1, 'day') })", "delete()"],
)
def test_overlap_ends_on_time_whatever_the_old_key_does(admin: Scenario, sabotage: str) -> None:
    leaked = admin.secret()
    own_id = admin.query("Key.all().first()!.id").data
    spared = f'.where(.id != ID("{own_id}"))' if sabotage == "delete()" else ""
    admin.spec["keys"][0] |= {**ROTATION, "overlap": "100s"}

    for _ in range(4):
        admin.reconcile_once()
        assert 200 == admin.query(f"Key.all(){spared}.forEach(.{sabotage})", leaked).status
        admin.kube.now += 34
    admin.reconcile_once()

    assert 401 == admin.query("1", leaked).status


def test_key_is_revoked_while_the_other_keys_cannot_be_listed(
    admin: Scenario, monkeypatch: pytest.MonkeyPatch
) -> None:
    leaked = admin.secret()
    monkeypatch.setattr(observe, "OTHER_KEYS_QUERY", "abort(0)")
    admin.spec["keys"][0] |= {**ROTATION, "overlap": "0s"}

    assert "cannot list the other keys" in admin.converge()["message"]
    assert 401 == admin.query("1", leaked).status


def test_key_without_its_record_is_recognized_by_its_secret(admin: Scenario) -> None:
    secret, database = admin.secret(), f'Database.byName("{admin.database}")!'
    admin.query(f"{database}.update({{ data: null }})", SECRET)

    assert "True" == admin.converge()["status"]
    assert secret == admin.secret()
    assert [{"name": "app"}] == [*admin.query(f"{database}.data", SECRET).data[RECORDS].values()]


def test_admin_keys_that_the_operator_did_not_issue_are_reported(admin: Scenario) -> None:
    admin.query('Key.create({ role: "server" })', admin.secret())
    key_id = admin.query('Key.create({ role: "admin" }).id', admin.secret()).data

    assert key_id in admin.converge()["message"]
    assert [key_id] == admin.status()["unmanagedAdminKeys"]
    admin.converge()
    assert 1 == admin.kube.events.count("UnmanagedAdminKeys")

    admin.query(f'Key.byId("{key_id}")!.delete()')
    admin.converge()
    assert "unmanagedAdminKeys" not in admin.status()


def test_role_with_an_impossible_name_is_reported_as_missing(admin: Scenario) -> None:
    admin.spec["keys"][0]["role"] = "no such role!"

    assert "RoleNotFound" == admin.converge()["reason"]


@pytest.mark.parametrize("reason", ["Restoring", "DiskFull", "LeaseExpired"])
def test_database_is_ready_only_while_its_cluster_accepts_writes(
    shop: Scenario, reason: str
) -> None:
    (available,) = shop.kube.objects["FaunaCluster", "orders"]["status"]["conditions"]
    available.update(status="False", reason=reason)
    refusing = shop.converge()
    available.update(status="True", reason="QuorumHealthy")

    assert ("False", "ClusterUnavailable") == (refusing["status"], refusing["reason"])
    assert reason in refusing["message"]
    assert "True" == shop.converge()["status"]
