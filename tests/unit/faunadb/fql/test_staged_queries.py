"""Queries while a schema is staged. They read the active definitions, and cannot change them."""

import re
from typing import Any

import pytest

from faunadb.fql.catalog.system_collections import update
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.schema_api import staging
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore

ACTIVE = """collection Dock { size: Int }
function fee() { 1 }
collection Shed {}
role clerk { privileges Dock { read } }
access provider Port { issuer "old"; jwks_uri "https://keys" }
"""
STAGED = ACTIVE + "collection Pier {}\n"
DEFINITIONS = """[Collection, Function, Role, AccessProvider].map(kind => kind.all()
  .map(one => Object.assign(Object.fromEntries(Object.entries(one)), { ts: null }))
  .toArray())"""


def schema(store: EngineStore, action: str, text: str | None = None, **options: Any) -> Any:
    files = () if text is None else (("main.fsl", text),)
    response = store.schema(SchemaRequest(action, files, **options))
    assert 200 == response["status"], response
    return response["data"]


def outcome(store: EngineStore, query: str, who: str = "admin") -> Any:
    """Return the data or the error code of a query, without keeping its writes."""
    response = store.query(query, who, commit=False)
    return response["data"] if response["status"] == 200 else response["data"]["code"]


@pytest.fixture
def store() -> EngineStore:
    store = EngineStore()
    schema(store, "update", ACTIVE)
    store.data("Dock.create({ id: 1, size: 5 }).id")
    schema(store, "update", STAGED, staged=True)
    return store


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    "change",
    [
        'Dock.definition.update({ name: "Quay" })',
        "Dock.definition.update({ data: { a: 1 } })",
        'Dock.definition.update({ fields: { size: { signature: "String" } } })',
        "Shed.definition.replace({})",
        "Shed.definition.delete()",
        'Collection.create({ name: "Yard" })',
        'Collection.create({ name: "Pier" })',
        "fee.definition.update({})",
    ],
)
@pytest.mark.parametrize("who", ["admin", "server"])
def test_change_is_refused_with_a_remedy(store: EngineStore, change: str, who: str) -> None:
    response = store.query(change, who)

    assert "invalid_schema" == response["data"]["code"]
    assert "`faunadb schema commit` or `faunadb schema abandon`" in response["data"]["message"]


def test_caller_without_the_privilege_does_not_learn_that_a_schema_is_staged(
    store: EngineStore,
) -> None:
    assert "permission_denied" == outcome(store, 'Collection.create({ name: "A" })', "@role/clerk")


def test_queries_read_the_active_definitions() -> None:
    store = EngineStore()
    schema(store, "update", ACTIVE)
    active = store.data(DEFINITIONS)

    schema(store, "update", "collection Dock { size: Int; index i { terms [.size] } }", staged=True)

    assert active == store.data(DEFINITIONS)
    assert active == store.data(f"Dock.create({{ size: 1 }}); {DEFINITIONS}")


def test_commit_migrates_to_a_reference_to_a_new_collection() -> None:
    store = EngineStore()
    schema(store, "update", "collection Dock { pier: String? }")
    text = """collection Pier {}
    collection Dock { pier: String?; berth: Ref<Pier>?
      migrations { split .pier -> .berth, .pier } }"""
    schema(store, "update", text, staged=True)
    store.data("Dock.create({ id: 1, pier: 'north' }).id")

    schema(store, "commit")

    assert ["north", None] == store.data("[Dock(1)!.pier, Dock(1)!.berth]")
    assert "1" == store.data("Dock(1)!.update({ berth: Pier(1) }).berth.id")


def test_commit_keeps_a_rename_that_an_earlier_version_has_staged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    store = EngineStore()
    schema(store, "update", "collection Dock {}\ncollection Ship { berth: Ref<Dock> }")
    store.data("Ship.create({ id: 1, berth: Dock.create({ id: 1, size: 5 }) }).id")

    def rename(rt: Runtime, _: Any) -> None:
        field = {"berth": {"signature": "Ref<Quay>"}}
        update(rt, Doc(1, 0, name="Dock"), {"name": "Quay"}, replace=False)
        update(rt, Doc(1, 0, name="Ship"), {"fields": field}, replace=False)

    monkeypatch.setattr(staging, "apply_files", rename)
    schema(store, "update", schema(store, "file", name="main.fsl")["content"], staged=True)

    diff = schema(store, "status", diff="semantic")["diff"]
    assert "rename to `Quay`" in diff
    assert "Removing" not in diff
    schema(store, "commit")
    assert [5, "Quay"] == store.data("[Ship(1)!.berth!.size, Ship(1)!.berth.coll]")


def test_keys_and_documents_are_written_at_once(store: EngineStore) -> None:
    secret = store.data('Dock.create({ size: 6 }); Key.create({ role: "clerk" }).secret')
    assert 2 == outcome(store, "Dock.all().count()", secret)


def test_commit_cannot_delete_a_role_that_a_key_has_received_meanwhile(store: EngineStore) -> None:
    schema(store, "update", re.sub("role clerk.*", "", STAGED), staged=True)
    store.data('Key.create({ role: "clerk" }).id')
    assert 400 == store.schema(SchemaRequest("commit"))["status"]


def test_server_key_cannot_use_a_staged_role_to_gain_privileges(store: EngineStore) -> None:
    schema(store, "update", STAGED + "role smith { privileges Key { create } }", staged=True)
    create = 'Function.create({ name: "forge", body: "() => 1", role: "smith" })'
    assert "invalid_schema" == outcome(store, create, "server")


@pytest.mark.parametrize("title", ["5", "null"])
def test_status_is_failed_if_a_later_document_prevents_the_commit(title: str) -> None:
    store = EngineStore()
    schema(store, "update", "collection Job {}")
    schema(store, "update", "collection Job { title: String }", staged=True)
    for _ in range(2):  # The trial commit of the first request has no effect.
        assert "ready" == schema(store, "status")["status"]

    store.data(f"Job.create({{ id: 1, title: {title} }}).id")
    status = schema(store, "status", diff="summary")
    refusal = store.schema(SchemaRequest("commit"))["data"]["message"]
    limited = store.schema(SchemaRequest("status", diff="summary"), "server")["data"]
    assert "failed" == status["status"] == limited["status"]
    assert refusal in status["pending_summary"]
    assert "title" not in limited["pending_summary"]

    migrated = "title: String?; rest: { *: Any }?; migrations { add .title; add .rest; "
    migrated += "move_conflicts .rest; move_wildcard .rest }"
    schema(store, "update", f"collection Job {{ {migrated} }}", staged=True)
    assert "ready" == schema(store, "status")["status"]
    schema(store, "commit")


@pytest.mark.parametrize("index", ["{ terms: [] }", "{ values: [] }", "{ terms: [], values: [] }"])
def test_index_without_fields_has_all_documents_and_survives_a_pull(index: str) -> None:
    store = EngineStore()
    store.data(f"Collection.create({{ name: 'Kite', indexes: {{ whole: {index} }} }}).name")
    store.data("[1, 2].forEach(id => Kite.create({ id: id }))")
    pulled = schema(store, "file", name="main.fsl")["content"]

    assert "" == schema(store, "diff", pulled)["diff"]
    schema(store, "update", pulled.replace("whole", "entire"))
    assert ["1", "2"] == store.data("Kite.entire().map(.id).toArray()", typecheck=True)
