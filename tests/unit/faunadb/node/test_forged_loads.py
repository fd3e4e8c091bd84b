"""Loads of forged backups, which must affect no other database (safety rule 50)."""

from collections import Counter
from functools import cache
from typing import Any

import pytest

from faunadb.backup.document_counts import DocumentCounts
from faunadb.fql.auth.access_providers import AUDIENCE
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.loads import Load, LoadRefused
from faunadb.model.schema import DATABASES, INDEX_MIN, ROOT, SystemCollection
from faunadb.node.query.load import definitions
from faunadb.node.query.metered_reader import BYTES_PER_KEY, KEYS_ON_LOOP
from faunadb.node.requests import Caller, Query, SchemaCall
from faunadb.store import schema
from faunadb.store.catalog.usage import usage_by_path
from faunadb.store.history import mvcc_gc
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.key_encoding import DEPTH_MAX
from support.effort import seeds
from support.node import Cluster
from support.node.forgeries import SOURCE, Forgery, forgeries, valid_state
from support.node.helpers import SECONDS
from support.node.loads import Backup, Site

SHARDS = 1201  # A prime number, so that a shard has all kinds of forgery.
HISTORY_S = 1800
NOTES = "Collection.create({ name: 'Note', indexes: { by: { terms: [{ field: '.n' }] } } })"
NOTE = keys.document_prefix(1, SystemCollection.COLLECTION, 1024)
# Each use of a definition, an entry, a total and a reference. A forged ID redirects their writes.
TENANT_QUERIES = (
    "Note.all().toArray()",
    "[Note.byN(1).count(), Note.sorted().toArray(), Note.words('one').toArray(), total()]",
    "Note.create({ id: 0, n: 1, size: 1, text: 'up' })",
    "Note.byId(1)!.link.update({ above: [] })",
    "Note.byId(1)!.link.delete()",
    "Note.all().forEach(each => each.update({ n: 2 }))",
    "Credential.all().map(.verify('guess')).toArray()",
    "Database.all().toArray()",
    "Collection.all().toArray()",
    "Note.byId(2)!.delete()",
)
LATER_QUERIES = ("New.create({ id: 0, name: 'up', global_id: 'x' })", "Note.all().count()")

source_state = cache(valid_state)


@cache
def every_forgery() -> list[Forgery]:
    return list(forgeries(source_state()))


class SharedCluster(Site):
    """A cluster with another tenant, `bank`. `errors` are the internal errors of queries."""

    def __init__(self) -> None:
        self.errors: list[Exception] = []
        super().__init__(Cluster(1, now_s=60, on_internal_error=self.errors.append))
        self.cluster_id = "shared"
        self.add_tenant("bank")

    def add_tenant(self, name: str) -> None:
        self.run(f"Database.create({{ name: '{name}' }})")
        self.run(NOTES, name)
        self.run("Note.create({ id: 1, n: 1 })", name)

    def load(self, state: dict[bytes, bytes], **target: Any) -> Load:
        return Backup(state).to(self, SOURCE, "team", **target).run()

    def pairs_of_bank(self) -> dict[bytes, bytes]:
        return {key: raw for key, raw in self.pairs().items() if key[1:5] == (1).to_bytes(4)}

    def use_as_tenant(self) -> list[Any]:
        """Run the queries of the loaded database's admin, and commit its staged schema."""
        tenant = Caller(path=("team",))
        results = [self.run(text, tenant) for text in TENANT_QUERIES]
        self.outcome(Query(SchemaCall(SchemaRequest("commit")), tenant))
        return results + [self.run(text, tenant) for text in LATER_QUERIES]

    def assert_unharmed(self, sweep_s: int = 0) -> None:
        """Check the work that every member, the root's administrator and other tenants do."""
        self.errors.clear()
        assert "unauthorized" == self.run("1", "team/up")
        assert ["bank", "team"] == [each["name"] for each in self.run("Database.all().toArray()")]
        self.add_tenant("later")
        self.run("Note.byId(1)!.delete()", "later")
        number = max(int.from_bytes(key[1:5]) for key in self.pairs() if key[:1] == keys.SCHEMA)
        self.advance(HISTORY_S)
        self.advance(120)
        self.cluster.tick(sweep_s * SECONDS)
        entries = keys.index_prefix(number, INDEX_MIN)
        assert [] == [key for key in self.pairs() if key.startswith(entries)]
        state = self.leader.state
        with self.leader.kv.read() as reader:
            DocumentCounts(reader, state.last_ts).add(list(reader.scan(b"", None)))
            assert {"bank", "team", "later"} <= dict(usage_by_path(reader)).keys()
        assert [] == list(state.mismatches.latest)
        assert [] == self.errors


def attempt(state: dict[bytes, bytes]) -> str:
    """Load a state and use it. Return "refused" or "loaded"."""
    shared = SharedCluster()
    bank = shared.pairs_of_bank()
    try:
        shared.load(state)
    except LoadRefused as refused:
        if refused.reason in ("invalid_load", "quota_exceeded"):
            return "refused"
        raise
    shared.use_as_tenant()
    shared.assert_unharmed()
    assert bank == shared.pairs_of_bank()
    return "loaded"


def changed(prefix: bytes, **fields: Any) -> dict[bytes, bytes]:
    """Return the valid state with further fields in the newest version of one document."""
    state = source_state()
    key = min(key for key in state if key.startswith(prefix))
    return state | {key: mvcc.encode_version(mvcc.decode_fields(state[key], None) | fields, None)}


def test_valid_backup_serves_all_queries_of_the_tenant() -> None:
    shared = SharedCluster()
    shared.load(source_state())

    results = shared.use_as_tenant()

    assert [] == shared.errors
    assert 2 == results[1][0]
    assert "up" == results[-2]["name"]
    shared.assert_unharmed()


@pytest.mark.injects("query")
@pytest.mark.parametrize("seed", seeds(1, 10, 50))
def test_forged_backup_is_refused_or_harms_only_its_own_database(seed: int) -> None:
    outcomes = Counter[str]()
    for forgery in every_forgery()[seed % SHARDS :: SHARDS]:
        print(forgery.name)
        outcomes[attempt(forgery.apply(source_state()))] += 1

    assert {"refused", "loaded"} == outcomes.keys()


def with_door() -> dict[bytes, bytes]:
    """Return a state whose collection `Door` has the IDs of `Database` and of its index."""
    door: Any = {"name": "Door", "indexes": {"by": {"terms": [{"field": ".name"}]}}}
    (shape,) = schema.shapes(door)
    door[schema.BACKING] = [
        {"id": DATABASES.id, "shape": shape.key, "status": "complete", "collation": 0}
    ]
    key = keys.document_prefix(1, SystemCollection.COLLECTION, DATABASES.id)
    version = min(key for key in source_state() if key.startswith(keys.schema_prefix(1)))
    return source_state() | {key + version[-keys.SUFFIX_BYTES :]: mvcc.encode_version(door, None)}


def test_collection_with_the_id_of_a_system_collection_is_refused() -> None:
    with pytest.raises(LoadRefused, match="the collection with the ID 5 is not valid"):
        SharedCluster().load(with_door())


@pytest.mark.parametrize("number", [ROOT, 1, 2, 2**40], ids=["root", "bank", "itself", "none"])
def test_query_does_not_enter_a_database_that_is_not_a_child(
    monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    monkeypatch.setattr(definitions.DefinitionChecker, "check_part", lambda *_: None)
    shared = SharedCluster()
    shared.load(with_door())

    created = shared.run(f"Door.create({{ id: {number}, name: 'up', global_id: 'x' }}); 0", "team")

    assert 0 == created
    assert "unauthorized" == shared.run("1", "team/up")
    assert 1 == shared.run("1", "team/eu")


def test_index_of_two_collections_is_refused() -> None:
    state = source_state()
    key = min(key for key in state if key.startswith(NOTE))
    other = keys.document_prefix(1, SystemCollection.COLLECTION, 2000) + key[-keys.SUFFIX_BYTES :]

    with pytest.raises(LoadRefused, match="several collections have the index"):
        SharedCluster().load(state | {other: changed(NOTE, name="Other")[key]})


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("lives", "expected"),
    [
        ([(1, 2), (2, None)], "loaded"),
        ([(1, 2), (3, 4), (5, 6)], "loaded"),
        ([(1, None), (2, None)], "refused"),
        ([(1, 3), (2, 4)], "refused"),
        ([(1, 2), (1, 2)], "refused"),
    ],
)
def test_schema_that_was_too_large_at_any_time_is_refused(
    monkeypatch: pytest.MonkeyPatch, lives: list[tuple[int, int | None]], expected: str
) -> None:
    """Each role has the times of its creation and its deletion. Only one fits at a time."""
    monkeypatch.setattr(definitions, "STAGED_SCHEMA_BYTES_MAX", 300_000)
    state = source_state()
    for number, (created, deleted) in enumerate(lives, 9):
        prefix = keys.document_prefix(1, SystemCollection.ROLE, number)
        role: Any = {"name": f"r{number}", "data": {"a": "x" * 10_000}}
        state = state | {prefix + keys.suffix(created): mvcc.encode_version(role, None)}
        if deleted is not None:
            state[prefix + keys.suffix(deleted)] = mvcc.DELETED

    assert expected == attempt(state)


@pytest.mark.slow
def test_definition_with_a_repeated_field_is_refused() -> None:
    key = keys.document_prefix(1, SystemCollection.ROLE, 9) + keys.suffix(1)
    name = b"\xa4name\xa1r"

    assert "loaded" == attempt(source_state() | {key: b"\x01\x81" + name})
    assert "refused" == attempt(source_state() | {key: b"\x01\x82" + name * 2})


@pytest.mark.slow
def test_history_removal_passes_a_database_whose_schema_it_cannot_load() -> None:
    marker = min(key for key in source_state() if key.startswith(keys.schema_prefix(1)))
    huge = mvcc.encode_version(bytes(KEYS_ON_LOOP * BYTES_PER_KEY), None)
    shared = SharedCluster()
    shared.load(source_state() | {marker: huge})

    shared.assert_unharmed(sweep_s=60)


def test_copy_of_a_copy_with_a_renamed_role_of_an_access_provider_is_loaded() -> None:
    shared = SharedCluster()
    shared.run(
        "Role.create({ name: 'x' }); Role.create({ name: 'y' }); AccessProvider.create({ name: "
        "'p', issuer: 'https://i.example', jwks_uri: 'https://i.example/k', roles: ['x', 'y'] })",
        "bank",
    )
    shared.run("Role.byName('y')!.delete(); Role.byName('x')!.update({ name: 'y' })", "bank")

    shared.backup().to(shared, "bank", "first").run()
    shared.backup().to(shared, "first", "second").run()

    assert ["y", "y"] == shared.run("AccessProvider.byName('p')!.roles", "second")


@pytest.mark.parametrize(("depth", "outcome"), [(DEPTH_MAX, 0), (DEPTH_MAX + 1, "invalid_request")])
def test_index_entry_with_the_commit_time_is_no_deeper_than_a_document(
    depth: int, outcome: Any
) -> None:
    shared = SharedCluster()
    body = f"x => Array.sequence(0, {depth}).fold(1, (inner, _) => [inner])"
    shared.run(
        f"Collection.create({{ name: 'Deep', computed_fields: {{ deep: {{ body: '{body}' }} }}, "
        "indexes: { by: { values: [{ field: '.deep' }, { field: '.ts' }] } } })",
        "bank",
    )

    assert outcome == shared.run("Deep.create({}); 0", "bank")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("ending", [bytes(1), b"\xff" * 8], ids=["first", "last"])
@pytest.mark.parametrize("own_versions", [1, 25])
def test_history_removal_passes_keys_that_begin_with_another_prefix(
    monkeypatch: pytest.MonkeyPatch, ending: bytes, own_versions: int
) -> None:
    monkeypatch.setattr(mvcc_gc, "VISITED_KEYS_MAX", 10)
    spans: list[int] = []
    shared = SharedCluster()
    credentials = keys.index_prefix(1, SystemCollection.CREDENTIAL) + bytes(24)
    versions = [credentials + keys.suffix(1000 * (1 + n)) for n in range(own_versions)]
    nested = [key + ending + keys.suffix(n) for key in versions for n in range(1, 19)]
    nested += [credentials + b"\xff" * 8 + keys.suffix(n) for n in range(1, 40)]
    shared.load(source_state() | dict.fromkeys([*versions, *nested], mvcc.DELETED))
    removed_spans = mvcc_gc.removed_spans

    def count_keys(command: Any) -> Any:
        with shared.leader.kv.read() as reader:
            spans.extend(len([*reader.scan(*span)]) for span in removed_spans(command))
        return removed_spans(command)

    monkeypatch.setattr("faunadb.state_machine.removed_spans", count_keys)

    shared.assert_unharmed()

    assert max(spans) <= 10


def test_forged_password_hash_does_not_choose_the_cost_of_a_login(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delattr("faunadb.fql.auth.passwords.Argon2id")
    costly = "$argon2id$v=19$m=4000000,t=9000,p=1$" + "A" * 22 + "$" + "A" * 43
    shared = SharedCluster()
    shared.load(
        changed(keys.collection_prefix(1, SystemCollection.CREDENTIAL), password_hash=costly)
    )

    assert [False] == shared.run("Credential.all().map(.verify('guess')).toArray()", "team")


@pytest.mark.parametrize("numbers", [["x"], [1e308] * 4, ["9" * 4000] * 4, 5])
def test_forged_total_counts_as_zero(numbers: Any) -> None:
    totals = keys.index_prefix(1, INDEX_MIN + 1)
    state = source_state()
    forged = [key for key, raw in state.items() if key.startswith(totals) and raw[0] == mvcc.LIVE]
    shared = SharedCluster()
    shared.load(state | dict.fromkeys(forged, mvcc.encode_version([[1], numbers], None)))

    shared.run("Note.create({ n: 1, size: 1 })", "team")

    assert forged
    assert 2 == shared.run("Note.byN(1).count()", "team")  # The other document has a TTL.


@pytest.mark.sampled(4)
@pytest.mark.parametrize("mode", ["null", "'read_only'", "'disabled'"])
@pytest.mark.parametrize("prefix", [(ROOT, 1), (1, 2)], ids=["itself", "its child"])
@pytest.mark.parametrize("cluster_id", ["", "shared"], ids=["claims this cluster", "another"])
def test_backup_cannot_claim_the_audience_of_another_tenant(
    mode: str, prefix: tuple[int, int], cluster_id: str
) -> None:
    shared = SharedCluster()
    shared.cluster_id = cluster_id
    audience = AUDIENCE + shared.run(
        f"Database.byName('bank')!.update({{ mode: {mode} }}).global_id"
    )
    state = changed(keys.document_prefix(prefix[0], DATABASES.id, prefix[1]), audience=audience)

    with pytest.raises(LoadRefused, match="belongs to database /bank"):
        shared.load(state, keeps_audiences=True)


def test_refusal_does_not_reveal_the_fields_of_another_database() -> None:
    shared = SharedCluster()
    shared.run("Database.byName('bank')!.update({ data: { code: 'secret' } })")

    with pytest.raises(LoadRefused, match="has another `data`") as refused:
        shared.load(source_state(), expected={"bank": {"name": "bank", "data": 1}})

    assert "secret" not in refused.value.detail
