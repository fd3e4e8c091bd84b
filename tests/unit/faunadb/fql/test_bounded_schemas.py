"""A schema cannot multiply the work of a small query on the event loop (safety rule 29).

Each case is a setup that a worker could run, followed by one query. The clock advances with each
reading, so work that never looks at it stays on the event loop and fails the test.
"""

import json
import tracemalloc
from functools import partial
from itertools import count
from typing import Any

import pytest

from faunadb.fql.runtime.budget import OverBudget
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.requests import Caller, Fql, Query
from faunadb.store.schema import load_schema
from support.fql.engine_store import EngineStore

ALLOCATED_BYTES_MAX = 6 * 1024 * 1024
TICK_S = 0.00005
CREATE = "Collection.create(Object.assign({ name: 'C' }, definition)).name"
UPDATE = "C.definition.update(definition).name"
CONFLICTS = {"x": {"signature": "{ *: Any }?"}}
MOVE_CONFLICTS = [{"add": {"field": ".x"}}, {"move_conflicts": {"into": ".x"}}]


def index(part: str, *fields: str, mva: bool = False) -> dict[str, Any]:
    return {"indexes": {"i": {part: [{"field": field, "mva": mva} for field in fields]}}}


def run_on_loop(store: EngineStore, text: str, **arguments: Any) -> tuple[str, int]:
    """Return "worker" or "loop", depending on where a query ends, and its peak memory in bytes."""
    body = json.dumps({"query": text, "arguments": arguments}).encode()
    store.data("1")  # loads the schema
    with store.world.kv.read() as stored:
        reader, ts = MeteredReader(stored, partial(next, count(step=TICK_S))), store.now_us + 1
        schema_of = partial(store.world.schemas.at, stored, ts=ts)
        view = store.engine.view(reader, schema_of, ts, store.world.ids.generate)
        tracemalloc.start()
        try:
            store.engine.execute(
                Query(Fql(body, "simple"), caller=Caller("admin")), view, reader.budget
            )
        except OverBudget:
            return "worker", tracemalloc.get_traced_memory()[1]
        else:
            return "loop", tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()


def assert_moves_to_worker(store: EngineStore, text: str, **arguments: Any) -> None:
    place, peak_bytes = run_on_loop(store, text, **arguments)
    assert place == "worker"
    assert peak_bytes < ALLOCATED_BYTES_MAX


def store_with(definition: dict[str, Any], *documents: dict[str, Any]) -> EngineStore:
    store = EngineStore()
    store.data(CREATE, definition=definition)
    numbered = [{"id": number, **fields} for number, fields in enumerate(documents, 1)]
    store.data("documents.forEach(d => C.create(d))", documents=numbered)
    return store


BUILDS = {
    "decoding": ([{"many": [{}] * 100_000}], index("terms", "a")),
    "entries": (
        [{"a": [*range(50)], "b": [*range(50)]}] * 2,
        index("terms", "a", "b", mva=True),
    ),
    "computed field": (
        [{}] * 30,
        {"computed_fields": {"n": {"body": "d => 1"}}, **index("terms", *["n"] * 30)},
    ),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", BUILDS)
def test_costly_index_of_a_small_collection_is_built_in_a_worker(name: str) -> None:
    documents, definition = BUILDS[name]
    assert_moves_to_worker(store_with({}, *documents), UPDATE, definition=definition)


def test_cheap_index_of_a_small_collection_is_built_on_the_event_loop() -> None:
    store = store_with({}, *[{"a": 1}] * 20)
    assert run_on_loop(store, UPDATE, definition=index("terms", "a"))[0] == "loop"


@pytest.mark.sampled(1)
@pytest.mark.parametrize("part", ["terms", "values"])
@pytest.mark.parametrize("text", ["C.create({ s: s }).id", "C(1).update({ s: s }).id"])
def test_index_that_repeats_a_field_is_bounded(part: str, text: str) -> None:
    store = store_with(index(part, *["s"] * 500), {})
    assert_moves_to_worker(store, text, s="a" * 60_000)


def test_counting_the_entries_of_arrays_checks_the_time() -> None:
    store = store_with(index("terms", *["a"] * 500, mva=True))
    checks = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("faunadb.fql.documents.writes.flattened", lambda a: checks.append(a) or a)
        assert_moves_to_worker(store, "C.create({ a: [1] }).id")
    assert len(checks) < 500


MIGRATIONS = {
    "fields": (
        {f"f{number}": 1 for number in range(1000)},
        {"fields": CONFLICTS, "migrations": [*MOVE_CONFLICTS, {"move_wildcard": {"into": ".x"}}]},
    ),
    "type": (
        {"a": [1] * 100},
        {
            "wildcard": "Any",
            "fields": {"a": {"signature": "Array<9 | 8 | 7 | 6 | 5 | 1>?"}, **CONFLICTS},
            "migrations": [{"add": {"field": ".a"}}, *MOVE_CONFLICTS],
        },
    ),
}


@pytest.mark.parametrize("name", MIGRATIONS)
@pytest.mark.parametrize("text", ["C(1).exists()", "C.all().first()?.x == 1"])
def test_migration_of_a_document_checks_the_time(name: str, text: str) -> None:
    document, definition = MIGRATIONS[name]
    store = store_with({}, document)
    store.data(UPDATE, definition=definition)
    assert_moves_to_worker(store, text)


def test_migrations_of_a_collection_have_a_limited_number_of_values() -> None:
    value = "Array.sequence(0, 5).map(_ => Array.sequence(0, 10000))"
    definition = {
        "wildcard": "Any",
        "fields": {"a": {"signature": "Array<Any>"}, **CONFLICTS},
        "migrations": [
            {"add": {"field": ".a"}},
            *MOVE_CONFLICTS,
            {"backfill": {"field": ".a", "value": value}},
        ],
    }
    assert store_with({}, {}).error(UPDATE, definition=definition) == "value_too_large"


def test_loading_a_schema_with_the_most_repeated_bodies_is_bounded() -> None:
    indexes = {f"i{number}": {"terms": [{"field": "n"}] * 4} for number in range(4)}
    body = f"d => '{'a' * 60_000}'"
    store = store_with({"computed_fields": {"n": {"body": body}}, "indexes": indexes})
    with store.world.kv.read() as reader:
        tracemalloc.start()
        load_schema(reader, 0, store.now_us)
        peak_bytes = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
    assert peak_bytes < ALLOCATED_BYTES_MAX


@pytest.mark.parametrize(
    "definition",
    [
        {"constraints": [{"unique": ["a"] * 5001}]},
        index("terms", *[".a" * 1000] * 10),
        {"computed_fields": {f"f{number}": {"body": "d => 1"} for number in range(5001)}},
        {"computed_fields": {"n": {"body": f"d => '{'a' * 60_000}'"}}, **index("terms", *"n" * 17)},
    ],
    ids=["terms", "paths", "computed fields", "repeated body"],
)
def test_definition_of_a_collection_has_a_limited_number_of_parts(definition: Any) -> None:
    error = EngineStore().query(CREATE, definition=definition)["data"]
    assert "the limit is 10000" in error["constraint_failures"][0]["message"]
