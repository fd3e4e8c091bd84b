"""The count of the duplicates under a unique constraint, from a push to their removal."""

import json
import re
from collections import Counter
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.catalog import definitions, duplicates
from faunadb.store.catalog.index_backfill import StepLimits
from faunadb.store.catalog.index_builds import BuildStep
from support.effort import examples
from support.fql.engine_store import EngineStore
from support.fql.pushes import push, push_and_commit, warnings_of
from support.store import LEADER_TERM

PLAIN = "collection C {}"
UNIQUE = "collection C { unique [.a] }"
SECRET = "ada@example.com"
DUPLICATE = f"C.create({{ a: '{SECRET}' }})"


@pytest.fixture
def large(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make every collection large, and let each step of a search read one entry."""
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    monkeypatch.setattr(duplicates, "STEP_VISITED_MAX", 1)


def filled(copies: int = 2, schema: str = PLAIN) -> EngineStore:
    store = EngineStore()
    push(store, schema)
    store.data(f"Set.sequence(0, {copies}).forEach(_ => {DUPLICATE})")
    return store


def build(store: EngineStore) -> int:
    steps = 0
    while store.build_step():
        steps += 1
    return steps


def status(store: EngineStore) -> dict[str, Any]:
    return dict(store.schema(SchemaRequest("status", details=True))["data"])


def counts(store: EngineStore) -> list[int]:
    return [item["count"] for item in status(store).get("duplicates", ())]


def constraint(store: EngineStore) -> dict[str, Any]:
    indexes = store.schema(SchemaRequest("indexes"))["data"]["indexes"]
    return next(index for index in indexes if not index["name"])


def start_search(store: EngineStore) -> None:
    while not constraint(store)["searching"]:
        assert store.build_step()


VALUE = st.sampled_from([None, 1, "1", "b", [], [1, "b"], [1, 1]])


@settings(max_examples=examples(25))
@given(
    rows=st.lists(st.tuples(VALUE, VALUE, st.sampled_from(["live", "live", "deleted", "expired"]))),
    terms=st.sampled_from([".a", "mva(.a)", ".a, .b"]),
    step_entries=st.sampled_from([None, 1, 2, 1000]),
    is_shared=st.booleans(),
    staged=st.booleans(),
)
def test_count_equals_the_number_of_shared_values(
    rows: list[tuple[Any, Any, str]],
    terms: str,
    step_entries: int | None,
    *,
    is_shared: bool,
    staged: bool,
) -> None:
    store = EngineStore()
    index = f"index i {{ terms [{terms}] }};" if is_shared else ""
    push(store, f"collection C {{ {index} }}")
    store.data("rows.forEach(row => C.create({ a: row[0], b: row[1], is: row[2] }))", rows=rows)
    store.data("C.where(.is == 'deleted').forEach(.delete())")
    store.data("C.where(.is == 'expired').forEach(.update({ ttl: Time.now().add(1, 'second') }))")
    holders = Counter[str]()
    for a, b, state in rows:
        elements = a if terms == "mva(.a)" and isinstance(a, list) else [a]
        keys = [[element, b if ".b" in terms else None] for element in elements]
        if state == "live":
            holders.update({json.dumps(key) for key in keys if key != [None, None]})

    with (
        patch.object(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1 if step_entries else 1000),
        patch.object(duplicates, "STEP_VISITED_MAX", step_entries),
    ):
        schema = f"collection C {{ {index} unique [{terms}] }}"
        if step_entries and not (staged or is_shared):
            push_and_commit(store, schema)
        else:
            push(store, schema, staged=staged)
        build(store)

    assert sum(count > 1 for count in holders.values()) == constraint(store)["duplicates"]
    assert "complete" == constraint(store)["status"]


def test_immediate_build_warns_with_the_count_and_enforces_the_constraint() -> None:
    store = filled(3)

    assert "1 duplicate value." in push(store, UNIQUE, "diff")["diff"]
    (warning,) = warnings_of(push(store, UNIQUE))

    assert "1 duplicate value." in warning
    assert [1] == counts(store)
    assert SECRET not in json.dumps([warning, status(store), constraint(store)])
    assert "constraint_failure" == store.error(DUPLICATE)
    assert [] == warnings_of(push(store, UNIQUE.replace("}", "; history_days 1 }")))


def test_decision_names_some_documents_of_some_values() -> None:
    store = filled(0)
    store.data("Set.sequence(0, 70).forEach(n => C.create({ id: ID(n + 1), a: n % 10 }))")
    store.data("C.create({}); C.create({})")

    (text,) = push(store, UNIQUE, "diff", details=True)["confirm"]

    assert "over 10 duplicate values (documents " in text
    assert 5 == text.count("and 2 more")
    for listed in re.findall(r"documents ([\d, ]+) and", text):
        assert 1 == len({int(each) % 10 for each in listed.split(", ")})


def test_duplicates_beyond_the_examples_still_need_consent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(duplicates, "EXAMPLE_ENTRIES_MAX", 1)

    confirm = push(filled(), UNIQUE, "diff", details=True)["confirm"]

    assert ["activate `unique [.a]` of collection `C` over 1 duplicate value"] == confirm


def test_query_warns_only_a_caller_that_can_read_every_document() -> None:
    store = filled(schema=PLAIN + "\nrole r { privileges Collection { read; write } }")
    query = "Collection.byName('C')!.update({ constraints: [{ unique: ['.a'] }] })"

    response = store.query(query, "server", commit=False, hints=False)
    assert "1 duplicate value." in response["summary"]
    response = store.query(query, "@role/r", commit=False, hints=False)
    assert (200, "") == (response["status"], response["summary"])


def test_migration_that_creates_duplicates_is_reported() -> None:
    store = filled(schema="collection C { a: String }")
    steps = "migrations { add .b; backfill .b = 1 }"

    (warning,) = warnings_of(
        push(store, f"collection C {{ a: String; b: Int; unique [.b]; {steps} }}")
    )

    assert "1 duplicate value." in warning


@pytest.mark.parametrize("documents_max", [0, 128])
def test_empty_update_counts_again(monkeypatch: pytest.MonkeyPatch, documents_max: int) -> None:
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", documents_max)
    store = filled()
    push_and_commit(store, UNIQUE)
    build(store)
    store.data("C.all().first()!.delete()")
    assert [1] == counts(store)

    store.data("C.definition.update({})")
    build(store)

    assert [] == counts(store)
    store.data("C.definition.update({})")
    assert 0 == build(store)


@pytest.mark.parametrize("documents_max", [0, 128])
@pytest.mark.parametrize("is_active", [False, True])
def test_empty_update_counts_again_while_a_schema_is_staged(
    monkeypatch: pytest.MonkeyPatch, documents_max: int, is_active: bool
) -> None:
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", documents_max)
    store = filled()
    if is_active:
        push_and_commit(store, UNIQUE)
    push(store, UNIQUE + "\ncollection D {}", staged=True)
    build(store)
    assert [1] == counts(store)
    store.data("C.all().first()!.delete()")

    store.data("C.definition.update({})")
    build(store)

    assert [] == store.schema(SchemaRequest("status"))["data"].get("duplicates", [])
    assert 200 == store.schema(SchemaRequest("commit"))["status"]


@pytest.mark.usefixtures("large")
def test_commit_finds_the_duplicates_that_were_added_while_it_was_staged() -> None:
    store = filled(1)
    push(store, UNIQUE, staged=True)
    build(store)
    assert [] == status(store)["warnings"]
    store.data(DUPLICATE)

    store.schema(SchemaRequest("commit"))
    build(store)

    assert [1] == counts(store)


@pytest.mark.usefixtures("large")
def test_search_with_the_same_result_keeps_the_schema_version() -> None:
    store = filled()
    push_and_commit(store, UNIQUE)
    build(store)
    store.data("C.definition.update({})")
    version = store.world.view().schema.version

    assert 0 < build(store)
    assert version == store.world.view().schema.version


@pytest.mark.usefixtures("large")
def test_search_skips_the_further_copies_of_a_value() -> None:
    stores = filled(3), filled(50)
    for store in stores:
        push(store, UNIQUE, staged=True)

    assert build(stores[0]) == build(stores[1])


@pytest.mark.usefixtures("large")
def test_value_that_moves_to_another_document_between_steps_is_no_duplicate() -> None:
    store = filled(2, "collection C { index i { terms [.a] } }")
    push(store, "collection C { index i { terms [.a] }; unique [.a] }")
    store.build_step()
    store.data("C.all().first()!.delete()")

    build(store)

    assert 0 == constraint(store)["duplicates"]


@pytest.mark.usefixtures("large")
def test_failed_search_completes_the_build_without_a_count() -> None:
    store = filled()
    push(store, UNIQUE, staged=True)
    start_search(store)
    store.world.now_us = store.now_us
    view = store.world.view()
    (index,) = view.schema.collections[1024].staged_constraints

    view.catalog.backfill(BuildStep(0, index.id, "The worker died."), StepLimits(lambda: False))
    store.world.commit(view.effects(store.world.overlay.last, LEADER_TERM))

    assert ("complete", None) == (constraint(store)["status"], constraint(store)["duplicates"])
    store.schema(SchemaRequest("commit"))
    assert "constraint_failure" == store.error(DUPLICATE)
    build(store)
    assert [1] == counts(store)


@pytest.mark.usefixtures("large")
@pytest.mark.parametrize("rest", ["", "index i { terms [.a] }"])
def test_search_ends_if_its_constraint_is_removed(rest: str) -> None:
    store = filled()
    push(store, UNIQUE, staged=True)
    start_search(store)

    push(store, f"collection C {{ {rest} }}")

    assert 1 == build(store)
    assert [] == counts(store)
    if rest:
        assert 2 == store.data(f"C.i('{SECRET}').count()")
