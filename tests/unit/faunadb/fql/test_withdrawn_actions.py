"""An action that a role does not grant cannot be performed in another way."""

from itertools import product

import pytest

from faunadb.fql.catalog import system_collections
from support.fql.engine_store import EngineStore

CLERK = "@role/clerk"
DAYS = (None, 0, 1, 2)


def store_with(privileges):
    store = EngineStore(typechecked=False)
    store.data("['Draft', 'Invoice'].forEach(name => Collection.create({ name: name }))")
    store.data(f"Role.create({{ name: 'clerk', privileges: {privileges} }})")
    return store


def expiry(days):
    return "null" if days is None else f"Time('2100-01-01T00:00:00Z').add({days}, 'days')"


@pytest.mark.parametrize("resource", ["Draft", "Invoice"])
def test_update_of_a_role_withdraws_the_actions_that_it_omits(resource):
    store = store_with("{ resource: 'Draft', actions: { read: true, delete: true } }")
    store.data(f"{resource}.create({{ id: 1 }})")

    privileges = f"{{ resource: '{resource}', actions: {{ read: true }} }}"
    store.data(f"Role.byName('clerk')!.update({{ privileges: {privileges} }})")

    assert store.data(f"{resource}(1).exists()", CLERK) is True
    assert store.error(f"{resource}(1).delete()", CLERK) == "permission_denied"


def test_update_without_a_resource_changes_single_actions():
    store = store_with("{ resource: 'Draft', actions: { read: true, delete: true } }")
    store.data("Role.byName('clerk')!.update({ privileges: { actions: { delete: false } } })")

    assert store.data("Role.byName('clerk')!.privileges.actions") == {"read": True, "delete": False}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("write", ["update", "replace"])
@pytest.mark.parametrize("delete", ["false", "'d => d.isOpen'", "true"])
def test_shorter_life_needs_the_privilege_to_delete(write, delete):
    actions = f"{{ read: true, write: true, delete: {delete} }}"
    store = store_with(f"{{ resource: 'Draft', actions: {actions} }}")
    for number, (before, after, is_open) in enumerate(product(DAYS, DAYS, ("true", "false"))):
        store.data(f"Draft.create({{ id: {number}, isOpen: {is_open}, ttl: {expiry(before)} }})")

        text = f"Draft({number}).{write}({{ isOpen: true, ttl: {expiry(after)} }}).id"
        is_allowed = store.query(text, CLERK)["status"] == 200

        is_shorter = after is not None and (before is None or after < before)
        may_delete = "true" in (delete, is_open) and delete != "false"
        assert is_allowed == (may_delete or not is_shorter), text


@pytest.mark.parametrize("delete", ["false", "true"])
def test_shorter_life_of_a_token_needs_the_privilege_to_delete(delete):
    token = f"{{ resource: 'Token', actions: {{ read: true, write: true, delete: {delete} }} }}"
    store = store_with(f"[{token}, {{ resource: 'Draft', actions: {{ read: true }} }}]")
    for number, (before, after) in enumerate(product(DAYS, DAYS), 1):
        fields = f"id: {number}, document: Draft.create({{}}), ttl: {expiry(before)}"
        store.data(f"Token.create({{ {fields} }})")

        text = f"Token({number}).update({{ ttl: {expiry(after)} }}).id"
        is_allowed = store.query(text, CLERK)["status"] == 200

        is_shorter = after is not None and (before is None or after < before)
        assert is_allowed == (delete == "true" or not is_shorter), text


@pytest.mark.parametrize(
    "create",
    ["Draft.create({ FIELDS })", "Key.create({ role: 'server', FIELDS })",
     "Token.create({ document: Draft.create({}), FIELDS })"],
)  # fmt: skip
def test_transaction_time_is_refused_as_an_expiry(create):
    store = store_with("[]")
    name = create.partition(".")[0]
    store.data(create.replace("FIELDS", f"id: 1, ttl: {expiry(1)}"))

    for write in (create, f"{name}(1).update({{ FIELDS }})"):
        response = store.query(write.replace("FIELDS", "ttl: TransactionTime()"))
        [failure] = response["data"]["constraint_failures"]
        assert "`Time.now()`" in failure["message"]
    assert store.data(f"{name}(1).ttl == {expiry(1)}") is True


@pytest.mark.parametrize(
    "create",
    ["Key.create({ role: 'server', ttl: TTL })",
     "Token.create({ document: Draft.create({}), ttl: TTL })"],
)  # fmt: skip
def test_secret_that_was_stored_with_the_transaction_time_has_expired(monkeypatch, create):
    store = store_with("[]")
    monkeypatch.setattr(system_collections, "ttl_failures", lambda _: [])  # as in 0.5.0

    secrets = [
        store.data(f"{create.replace('TTL', ttl)}.secret")
        for ttl in ("TransactionTime()", "null", expiry(1))
    ]

    assert [401, 200, 200] == [store.query("1", secret)["status"] for secret in secrets]
