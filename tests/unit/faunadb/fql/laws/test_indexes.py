"""An index on a computed field finds what a query reads in that field, or it is refused."""

import json

import pytest

from support.fql.engine_store import EngineStore

# Expressions on the document `u`. The second group needs more than its stored fields.
OWN = (
    "u.email.toLowerCase()",
    "Math.round(u.score, 1)",
    "u.org",
    "u.org?.id.toString()",
    "u.tags.map(.length).fold(0, (a, b) => a + b)",
    "u.nick ?? u.email",
    "u.nick.length",
    "abort('no')",
)
FOREIGN = (
    "u.org?.name",
    '"#{u.org!.id}/#{u.email}"',
    "u.org != null",
    "(u.org ?? u.email) == u.email",
    "u.org.exists()",
    "u.org { name }",
    "u.peers.map(.name)",
    "u.home.org.name",
    '"#{u.org}"',
    "u.id",
    "[u.org.id]",
    "u.ts > Time.epoch(0, 'seconds')",
    "u['t' + 's'] != null",
    "u.other",
    "twice(u.score)",
    "Org.all().count()",
    "Time.now().year",
    "Date.today().year",
    "TransactionTime() != null",
    "newId() != null",
    "UUID.random().length",
    "Query.identity() == null",
    "Query.token() == null",
    "Query.isEnvTypechecked()",
)
# The declared types do not show these faults.
HIDDEN = ('"#{u.org}"', "u['t' + 's'] != null")
TYPES = {
    "email": "String",
    "nick": "String?",
    "score": "Number",
    "tags": "Array<String>",
    "org": "Ref<Org>?",
    "peers": "Array<Ref<Org>>",
    "home": "{ org: Ref<Org> }",
}
USER = """User.create({ email: "Ann", score: -1.25, tags: ["a", "bc"], org: Org(1),
                        peers: [Org(1)], home: { org: Org(1) } }).id"""
INDEX = "indexes: { byKey: { terms: [{ field: '.key', mva: false }] } }"


def create(store, expression, *, is_typed=False, index=INDEX):
    store.data("Collection.create({ name: 'Org' })")
    store.data("Function.create({ name: 'twice', body: 'x => x' })")
    store.data("Org.create({ id: 1, name: 'acme' })")
    fields = {name: {"signature": text} for name, text in TYPES.items()} if is_typed else {}
    computed = {"key": {"body": f"u => {expression}"}, "other": {"body": "u => 1"}}
    return store.query(
        f"Collection.create({{ name: 'User', fields: types, computed_fields: code, {index} }})",
        types=fields,
        code=computed,
    )


@pytest.mark.parametrize("typechecked", [True, False])
@pytest.mark.parametrize("expression", OWN)
def test_index_finds_the_value_that_a_query_reads(expression, typechecked):
    store = EngineStore(typechecked=typechecked)
    sorted_index = "indexes: { byKey: { values: [{ field: '.key', mva: false }] } }"
    assert 200 == create(store, expression, is_typed=True, index=sorted_index)["status"]
    store.data(USER)
    value = "User.all().first()!.key"
    if store.query(value)["status"] != 200:
        value = "null"
    assert 1 == store.data(f"User.byKey({{ from: {value}, to: {value} }}).count()")


@pytest.mark.sampled(11)
@pytest.mark.parametrize("typechecked", [True, False])
@pytest.mark.parametrize("expression", [one for one in FOREIGN if one not in HIDDEN])
def test_schema_is_refused_if_the_types_show_the_fault(expression, typechecked):
    response = create(EngineStore(typechecked=typechecked), expression, is_typed=True)
    assert "in indexes or constraints cannot" in response["data"]["message"]


def test_reference_can_be_formed_from_a_field_without_type_checking():
    store = EngineStore(typechecked=False)
    assert 200 == create(store, "Org.byId(u.tags.length)")["status"]
    store.data(USER)
    assert 1 == store.data("User.byKey(Org(2)).count()")


@pytest.mark.sampled(10)
@pytest.mark.parametrize("expression", FOREIGN)
def test_write_is_refused_if_the_schema_has_been_accepted(expression, monkeypatch):
    monkeypatch.setattr("faunadb.fql.catalog.validate_schema.violations", lambda *_: set())
    store = EngineStore(typechecked=False)
    assert 200 == create(store, expression)["status"]
    assert "its computed field key" in store.query(USER)["data"]["message"]
    assert 0 == store.data("User.all().count()")


@pytest.mark.parametrize("count", [1, 200])
def test_index_cannot_be_built_over_such_a_document(count):
    store = EngineStore(typechecked=False)
    create(store, "u.org?.name", index="")
    store.data(f"Set.sequence(0, {count}).forEach(_ => {USER})")
    response = store.query(f"User.definition.update({{ {INDEX} }})")
    while store.build_step():
        pass
    if count > 1:
        response = store.query("User.byKey('acme').count()")
    assert "reads another document" in response["data"]["message"]
    assert count == store.data("User.where(.key == 'acme').count()")


def test_only_a_new_or_changed_definition_is_refused(monkeypatch):
    store = EngineStore()
    with monkeypatch.context() as patch:
        patch.setattr("faunadb.fql.catalog.validate_schema.violations", lambda *_: set())
        create(store, "u.org?.name", is_typed=True)
    store.data("User.definition.update({ history_days: 3 })")
    for change in (
        {"computed_fields": {"key": {"body": "u => u.org?.title"}}},
        {"constraints": [{"unique": [".key", ".email"]}]},
    ):
        assert "invalid_schema" == store.error(f"User.definition.update({json.dumps(change)})")
