"""Tests for building a schema from definitions, and for numbering and building indexes."""

from itertools import product

import pytest

from faunadb.errors import QueryError
from faunadb.model.field_paths import parse_path
from faunadb.model.schema import (
    CheckDefinition,
    CollectionDefinition,
    ComputedField,
    Document,
    FieldDefinition,
    IndexStatus,
    Path,
    SystemCollection,
)
from faunadb.model.values import TRANSACTION_TIME, Fields, Time, Value
from faunadb.store.catalog import index_backfill
from faunadb.store.horizon import DAY_US
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.schema import SchemaCache, schema_version
from faunadb.store.transaction import QueryView
from support.store import LEADER_TERM, StoreHarness, next_build_step, next_index_id

NAME_INDEX: Fields = {"by_name": {"terms": [{"field": ".name"}]}}


def double_size(coll: CollectionDefinition, name: str, document: Document, now_us: int) -> Value:
    size = document.data.get("size")
    assert (coll.name, name) == ("Thing", "double")
    return 2 * size if isinstance(size, int) else None


def fill(harness: StoreHarness, count: int, *, first: int = 1) -> None:
    coll = harness.view().schema.collections[1024]

    def program(view: QueryView) -> None:
        for doc_id in range(first, first + count):
            view.put(coll, doc_id, {"name": f"n{doc_id}"}, None)

    harness.run(program)


def build(harness: StoreHarness) -> int:
    """Run index build steps until none is left, and return their number."""
    steps = 0
    while True:
        view = harness.view()
        if not next_build_step(view):
            return steps
        harness.commit(view.effects(harness.overlay.last, LEADER_TERM))
        steps += 1
        assert steps < 100


def lookup(harness: StoreHarness, name: str, *, index: str = "by_name") -> list[int]:
    view = harness.view()
    definition = view.schema.collections[1024].index(index)
    assert definition is not None
    return [entry.id for entry in view.scan_index(definition, 1024, [name])]


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        (".a.b", ("a", "b")),
        ("a", ("a",)),
        (".a[0].b", ("a", 0, "b")),
        ('["a b"]', ("a b",)),
        ('.x["a]\\"b"].c', ("x", 'a]"b', "c")),
        (".a['q']", ("a", "q")),
        (".data.ttl", ("data", "ttl")),
    ],
)
def test_parse_path_splits_dots_and_brackets(text: str, parts: tuple[str | int, ...]) -> None:
    assert parts == parse_path(text)


def test_schema_reflects_definition_documents() -> None:
    """Every part of a definition is parsed. Names and aliases share one namespace."""
    harness = StoreHarness()
    data: Fields = {
        "name": "Thing",
        "alias": "T",
        "fields": {"size": {"signature": "Int", "default": "1"}},
        "computed_fields": {"double": {"body": "d => d.size * 2", "signature": "Int"}},
        "wildcard": "Any",
        "history_days": None,
        "ttl_days": 3,
        "indexes": {
            "by_size": {
                "terms": [{"field": ".size", "mva": True}, "name"],
                "values": [{"field": ".double", "order": "desc"}, {"field": ".x", "order": "asc"}],
                "queryable": False,
            }
        },
        "constraints": [
            {"unique": [".name", {"field": ".tags", "mva": True}]},
            {"check": {"name": "positive", "body": "d => d.size > 0"}},
        ],
    }
    coll = harness.define(1024, data)
    harness.run(
        lambda view: view.catalog.put_definition(
            2, 1, {"name": "f", "body": "x => x", "alias": "g"}
        )
    )
    harness.run(
        lambda view: view.catalog.put_definition(3, 1, {"name": "reader", "privileges": []})
    )
    schema = harness.view().schema

    assert coll == schema.names["Thing"] == schema.names["T"]
    assert schema.functions[1] == schema.names["f"] == schema.names["g"]
    assert {"reader": {"name": "reader", "privileges": []}} == schema.roles
    assert (FieldDefinition("size", "Int", "1"),) == coll.fields
    assert (ComputedField("double", "d => d.size * 2", "Int"),) == coll.computed_fields
    assert (CheckDefinition("positive", "d => d.size > 0"),) == coll.checks
    assert ("Any", None, 3) == (coll.wildcard, coll.history_days, coll.ttl_days)
    by_size, unique = coll.indexes
    assert by_size == coll.index("by_size")
    assert (Path(("size",), mva=True), Path(("name",))) == by_size.terms
    assert [True, False] == [value.descending for value in by_size.values]
    assert (IndexStatus.COMPLETE, False) == (by_size.status, by_size.queryable)
    assert (Path(("name",)), Path(("tags",), mva=True)) == unique.terms
    assert (True, "") == (unique.unique, unique.name)
    assert data == getattr(harness.view().get(SystemCollection.COLLECTION, 1024), "data", None)
    assert [data] == [document.data for document in harness.view().scan(1)]


def test_schema_version_is_timestamp_of_last_schema_write() -> None:
    """It is 0 before the first write, can be read in the past, and is not changed by secrets."""
    harness, cache = StoreHarness(), SchemaCache()
    before = harness.view()
    assert 0 == before.schema.version
    harness.define(1024, {"name": "Thing"})
    first = harness.view().schema.version
    harness.run(
        lambda view: view.catalog.put_definition(SystemCollection.KEY, 5, {"role": "admin"})
    )
    assert first == harness.view().schema.version
    harness.run(lambda view: view.catalog.delete_definition(SystemCollection.COLLECTION, 1024))
    with harness.kv.read() as reader:
        assert 0 == schema_version(reader, 0, before.snapshot_ts)
        assert first == schema_version(reader, 0, first)
        assert {1024} == set(cache.at(reader, 0, first).collections)
        cache.clear()
        assert {} == cache.at(reader, 0, harness.now_us).collections


def test_unapplied_schema_change_is_visible_at_tip() -> None:
    harness = StoreHarness()
    harness.run(lambda view: view.catalog.put_definition(1, 1024, {"name": "Thing"}), apply=False)
    assert {1024} == set(harness.view().schema.collections)


def test_schema_cache_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty schema takes memory too."""
    monkeypatch.setattr("faunadb.store.schema.SCHEMAS_CACHED_BYTES_MAX", 128 * 1024)
    harness, cache = StoreHarness(), SchemaCache()
    with harness.kv.read() as reader:
        for scope in range(300):
            assert {} == cache.at(reader, scope, 1).collections
        assert len(cache._schemas) <= 256


def test_index_on_small_collection_is_built_synchronously() -> None:
    """The index covers existing documents and keeps its ID when the definition changes."""
    harness = StoreHarness()
    harness.define(1024, {"name": "Thing"})
    fill(harness, 128)
    coll = harness.define(1024, {"name": "Thing", "indexes": NAME_INDEX})
    (index,) = coll.indexes
    assert (IndexStatus.COMPLETE, True) == (index.status, index.queryable)
    assert [7] == lookup(harness, "n7")
    again = harness.define(1024, {"name": "Renamed", "indexes": NAME_INDEX})
    assert index == again.indexes[0]
    assert not next_build_step(harness.view())


def test_index_on_large_collection_is_built_in_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Concurrent writes maintain the index during the build, so it misses nothing."""
    monkeypatch.setattr(index_backfill, "STEP_ENTRIES_MAX", 100)
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing"})
    for first in range(1, 301, 100):
        fill(harness, 100, first=first)
    coll = harness.define(1024, {"name": "Thing", "indexes": NAME_INDEX})
    (index,) = coll.indexes
    assert (IndexStatus.BUILDING, False) == (index.status, index.queryable)
    view = harness.view()
    assert next_build_step(view)
    harness.commit(view.effects(harness.overlay.last, LEADER_TERM))
    harness.run(lambda view: view.put(coll, 5, {"name": "moved"}, None))
    harness.run(lambda view: view.put(coll, 250, {"name": "moved"}, None))
    harness.run(lambda view: view.delete(coll, 251))
    harness.run(lambda view: view.delete(coll, 6))
    assert 2 == build(harness)
    (index,) = harness.view().schema.collections[1024].indexes
    assert (IndexStatus.COMPLETE, True) == (index.status, index.queryable)
    names = {f"n{doc_id}": [doc_id] for doc_id in range(1, 301)}
    names |= {"moved": [5, 250], "n5": [], "n250": [], "n251": [], "n6": []}
    assert names == {name: lookup(harness, name) for name in names}


@pytest.mark.parametrize(
    "index",
    [
        {"terms": [{"field": ".a"}], "values": [{"field": ".b", "order": "desc"}]},
        {"terms": [{"field": ".a", "mva": True}], "values": [{"field": ".b", "mva": True}]},
        {"terms": [{"field": ".a"}], "values": [{"field": ".a"}]},
        {"terms": [{"field": '.["a \\"b"]'}]},
        {"values": [{"field": ".a.x"}, {"field": ".ttl"}, {"field": ".id"}]},
    ],
)
def test_built_index_has_the_entries_of_one_that_writes_maintained(index: Fields) -> None:
    """A build decodes only the indexed fields where it can, whereas a write has the document."""
    values: list[Value] = [None, 1, 1.5, "x", [2, 1, 2], [], {"x": 3}, Time(5), [TRANSACTION_TIME]]
    found = []
    for is_built in (False, True):
        harness = StoreHarness()
        coll = harness.define(1024, {"name": "Thing", "indexes": {} if is_built else {"i": index}})
        view, ttl = harness.view(), Time.from_micros(harness.now_us + DAY_US)
        for doc_id, (a, b, expiry) in enumerate(product(values[:-1], values, (None, ttl))):
            view.put(coll, doc_id, {"other": "x", "a": a, "b": b, 'a "b': a}, expiry)
        harness.commit(view.effects(harness.overlay.last, LEADER_TERM))
        harness.define(1024, {"name": "Thing", "indexes": {"i": index}})
        assert is_built == bool(build(harness))
        harness.apply()
        with harness.kv.read() as reader:
            entries = mvcc.scan_newest(reader, keys.INDEXES, b"j", harness.now_us)
            found.append([(e.prefix, e.ttl, mvcc.decode_values(e.raw, e.ts)) for e in entries])

    assert len(found[0]) > 100
    assert found[0] == found[1]


@pytest.mark.slow
def test_index_build_step_writes_bounded_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    """The leader keeps a step in memory until its last part is proposed."""
    monkeypatch.setattr(index_backfill, "STEP_BYTES_MAX", step_bytes := 100_000)
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing"})
    tags: list[Value] = [f"tag {number}" for number in range(100)]
    for first in range(1, 181, 20):
        for doc_id in range(first, first + 20):
            harness.run(lambda view, i=doc_id: view.put(coll, i, {"tags": tags}, None))  # type: ignore[misc]
    terms: Fields = {"by_tag": {"terms": [{"field": ".tags", "mva": True}]}}
    harness.define(1024, {"name": "Thing", "indexes": terms})
    sizes = []
    while True:
        view = harness.view()
        if not next_build_step(view):
            break
        sizes.append(view.bytes_written)
        harness.commit(view.effects(harness.overlay.last, LEADER_TERM))

    assert len(sizes) > 2
    assert max(sizes) < 2 * step_bytes
    assert list(range(1, 181)) == lookup(harness, "tag 7", index="by_tag")


def test_unindexable_document_fails_index_build() -> None:
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing"})
    fill(harness, 200)
    harness.run(lambda view: view.put(coll, 50, {"name": "x" * 65_000}, None))
    harness.define(1024, {"name": "Thing", "indexes": NAME_INDEX})
    assert 1 == build(harness)
    (index,) = harness.view().schema.collections[1024].indexes
    assert (IndexStatus.FAILED, False) == (index.status, index.queryable)
    assert index.failure.startswith("The document with id 50 cannot be indexed. Key bytes")


def test_document_with_oversized_index_entries_fails_index_build() -> None:
    """The entries already written must leave space in the transaction to record the failure."""
    harness = StoreHarness()
    coll = harness.define(1024, {"name": "Thing"})
    fill(harness, 200)
    tags: list[Value] = [f"tag {number}" for number in range(400)]
    harness.run(lambda view: view.put(coll, 1, {"tags": tags, "text": "x" * 50_000}, None))
    index: Fields = {"terms": [{"field": ".tags", "mva": True}], "values": [{"field": ".text"}]}
    harness.define(1024, {"name": "Thing", "indexes": {"by_tag": index}})
    assert 1 == build(harness)
    (built,) = harness.view().schema.collections[1024].indexes
    assert (IndexStatus.FAILED, False) == (built.status, built.queryable)


def test_identical_index_definitions_share_one_index() -> None:
    """A unique constraint on the same terms shares it too."""
    harness = StoreHarness()
    indexes: Fields = {"one": {"terms": ["name"]}, "two": {"terms": [{"field": ".name"}]}}
    coll = harness.define(
        1024, {"name": "Thing", "indexes": indexes, "constraints": [{"unique": ["name"]}]}
    )
    assert [32768] * 3 == [index.id for index in coll.indexes]
    fill(harness, 2)
    assert [[2], [2]] == [lookup(harness, "n2", index=name) for name in ("one", "two")]
    with pytest.raises(QueryError, match="unique"):
        harness.view().put(coll, 9, {"name": "n2"}, None)


def test_computed_field_can_be_index_term() -> None:
    """The field's body is part of the index definition, so changing it creates a new index."""
    harness = StoreHarness(compute=double_size)
    data: Fields = {
        "name": "Thing",
        "computed_fields": {"double": {"body": "d => d.size * 2"}},
        "indexes": {"by_double": {"terms": ["double"], "values": [{"field": ".double.x"}]}},
    }
    coll = harness.define(1024, data)
    harness.run(lambda view: view.put(coll, 1, {"size": 21}, None))
    assert 1 == len(list(harness.view().scan_index(coll.indexes[0], 1024, [42])))
    changed = harness.define(1024, {**data, "computed_fields": {"double": {"body": "d => 2"}}})
    assert coll.indexes[0].id != changed.indexes[0].id


def test_new_indexes_of_one_definition_get_distinct_ids() -> None:
    indexes: Fields = {"one": {"terms": ["a"]}, "two": {"terms": ["b"]}, "three": {"values": ["c"]}}
    coll = StoreHarness().define(1024, {"name": "Thing", "indexes": indexes})
    assert [32768, 32769, 32770] == [index.id for index in coll.indexes]


def test_ids_of_dropped_collection_and_index_are_not_reused_while_data_remains() -> None:
    harness = StoreHarness()
    harness.define(1024, {"name": "Thing", "indexes": NAME_INDEX})
    fill(harness, 1)
    harness.run(lambda view: view.catalog.delete_definition(1, 1024))
    view = harness.view()
    assert (1025, 1, 32769) == (
        view.catalog.next_definition_id(1),
        view.catalog.next_definition_id(2),
        next_index_id(view),
    )
    view.catalog.put_definition(1, 1025, {"name": "Other", "indexes": NAME_INDEX})
    assert (1026, 32770) == (view.catalog.next_definition_id(1), next_index_id(view))
    with pytest.raises(AssertionError, match="generated"):
        view.catalog.next_definition_id(SystemCollection.KEY)


def test_database_numbers_are_unique_across_parents() -> None:
    harness = StoreHarness()
    numbers = []
    for scope in (0, 1, 0):
        view = harness.view(scope=scope)
        numbers.append(view.catalog.next_definition_id(SystemCollection.DATABASE))
        harness.commit(view.effects(harness.overlay.last, LEADER_TERM))
    assert [1, 2, 3] == numbers


def test_raising_history_days_does_not_restore_history() -> None:
    """The history floor stays where the previous setting put it."""
    harness = StoreHarness()
    harness.define(1024, {"name": "Thing", "history_days": 1})
    now = harness.now_us
    coll = harness.define(1024, {"name": "Thing", "history_days": 10})
    assert now - DAY_US < coll.history_floor_us <= now - DAY_US + 10
    with pytest.raises(QueryError, match="less than minimum"):
        harness.view().get(1024, 1, at=now - 2 * DAY_US)


def test_deleted_definition_leaves_schema() -> None:
    harness = StoreHarness()
    harness.run(lambda view: view.catalog.put_definition(2, 1, {"name": "f", "body": "x => x"}))
    view = harness.view()
    view.catalog.delete_definition(2, 1)
    view.catalog.delete_definition(2, 9)
    assert view.get(2, 1) is None
    harness.commit(view.effects(harness.overlay.last, LEADER_TERM))
    assert {} == harness.view().schema.functions
