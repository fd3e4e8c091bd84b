"""Tests for child databases: isolation, lookup by name and number, and recursive deletion."""

import pytest

from faunadb.model.codec import RemoveVersions
from faunadb.model.schema import INDEX_MIN, ROOT, SystemCollection
from faunadb.model.values import Fields
from faunadb.store.catalog import index_backfill
from faunadb.store.catalog.databases import all_databases, deleted_at
from faunadb.store.history.mvcc_gc import QUERY_US_MAX, RemovalPlanner
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.keyspace import keys
from faunadb.store.transaction import QueryView
from support.store import LEADER_TERM, StoreHarness, next_build_step
from support.store.harness import Program

DATABASE = SystemCollection.DATABASE
STEP_ENTRIES = 900
BY_NAME: Fields = {"byName": {"terms": [{"field": "name"}]}}


def view_at_path(view: QueryView, path: str) -> QueryView | None:
    found: QueryView | None = view
    for name in path.split("/") if path else ():
        found = None if found is None else found.child(name)
    return found


def run(harness: StoreHarness, path: str, program: Program) -> None:
    """Run a program in its own transaction in the database at `path`."""
    view = view_at_path(harness.view(), path)
    assert view is not None
    program(view)
    harness.commit(view.effects(harness.overlay.last, LEADER_TERM))


def create_database(harness: StoreHarness, path: str, name: str) -> int:
    """Create a database under `path` with one collection and document, and return its number."""
    numbers: list[int] = []

    def program(view: QueryView) -> None:
        numbers.append(view.catalog.next_definition_id(DATABASE))
        view.catalog.put_definition(DATABASE, numbers[0], {"name": name})

    run(harness, path, program)
    child_path = f"{path}/{name}".strip("/")
    run(harness, child_path, lambda view: view.catalog.put_definition(1, 1024, {"name": "Thing"}))
    run(
        harness,
        child_path,
        lambda view: view.put(view.schema.collections[1024], 1, {"in": child_path}, None),
    )
    return numbers[0]


def tree() -> tuple[StoreHarness, dict[str, int]]:
    """Create the databases a, a/b, a/b/c and d, and return their numbers by path."""
    harness = StoreHarness()
    return harness, {
        "a": create_database(harness, "", "a"),
        "a/b": create_database(harness, "a", "b"),
        "a/b/c": create_database(harness, "a/b", "c"),
        "d": create_database(harness, "", "d"),
    }


def delete(harness: StoreHarness, path: str, number: int) -> None:
    run(harness, path, lambda view: view.catalog.delete_definition(DATABASE, number))


def stored_path(harness: StoreHarness, number: int) -> object:
    view = harness.view().database(number)
    document = None if view is None else view.get(1024, 1)
    return None if document is None else document.data["in"]


def scopes(harness: StoreHarness) -> set[int]:
    """Return the numbers of all databases that still have stored keys."""
    spaces = (keys.DOCUMENTS, keys.INDEXES, keys.SCHEMA)
    with harness.kv.read() as reader:
        return {
            keys.key_owner(key)[0]
            for space in spaces
            for key, _ in reader.scan(space, keys.successor(space))
        }


def test_database_is_found_by_name_and_by_number() -> None:
    """Both lookups return the same database with the same ancestors."""
    harness, numbers = tree()
    for path, number in numbers.items():
        assert path == stored_path(harness, number)
        by_name, by_number = view_at_path(harness.view(), path), harness.view().database(number)
        assert by_name is not None
        assert by_number is not None
        names = [definition.data["name"] for definition in by_number.ancestors]
        assert path.split("/") == names
        assert [d.id for d in by_name.ancestors] == [d.id for d in by_number.ancestors]
    assert view_at_path(harness.view(), "b") is None
    with harness.kv.read() as reader:
        paths = dict(all_databases(reader, harness.now_us))
    assert {ROOT: ""} | {number: f"{path}/" for path, number in numbers.items()} == paths


def test_deleting_database_makes_descendants_unreachable_immediately() -> None:
    harness, numbers = tree()
    delete(harness, "", numbers["a"])
    deleted = harness.now_us
    assert {None, "d"} == {stored_path(harness, number) for number in numbers.values()}
    create_database(harness, "", "a")
    assert [None] * 3 == [stored_path(harness, numbers[path]) for path in ("a", "a/b", "a/b/c")]
    with harness.kv.read() as reader:
        deletion_times = {path: deleted_at(reader, number) for path, number in numbers.items()}
    assert {"a": deleted, "a/b": deleted, "a/b/c": deleted, "d": None} == deletion_times


def collect_garbage(harness: StoreHarness, rounds: int = 60) -> int:
    """Run garbage collection for `rounds` rounds and return the number of removal steps."""
    planner = RemovalPlanner(harness.schemas.at)
    steps = 0
    for _ in range(rounds):
        with harness.kv.read() as reader:
            command = planner.next(reader, harness.now_us)
        if isinstance(command, RemoveVersions):
            steps += 1
            harness.append(command)
            harness.apply()
    return steps


def test_deleted_database_is_collected_after_retention_period() -> None:
    """Its keys stay as long as a query that started before the deletion could read them."""
    harness, numbers = tree()
    harness.now_us += 2 * (HISTORY_MIN_US + QUERY_US_MAX)
    delete(harness, "", numbers["a"])
    collect_garbage(harness)
    assert {ROOT, *numbers.values()} == scopes(harness)
    harness.now_us += (HISTORY_MIN_US + QUERY_US_MAX) + 1
    assert collect_garbage(harness)
    assert {ROOT, numbers["d"]} == scopes(harness)
    assert "d" == stored_path(harness, numbers["d"])


def test_large_deleted_database_is_collected_in_steps() -> None:
    """Each step is bounded, and the database stays unreachable in between."""
    harness, numbers = tree()
    for first in range(2, 2502, 500):
        run(harness, "a", lambda view, first=first: write_documents(view, first))  # type: ignore[misc]
    delete(harness, "", numbers["a"])
    harness.now_us += (HISTORY_MIN_US + QUERY_US_MAX) + 1
    assert collect_garbage(harness, 3)
    assert numbers["a"] in scopes(harness)
    assert stored_path(harness, numbers["a"]) is None
    assert 2 <= collect_garbage(harness)
    assert {ROOT, numbers["d"]} == scopes(harness)


def write_documents(view: QueryView, first: int) -> None:
    for doc_id in range(first, first + STEP_ENTRIES + 1):
        view.put(view.schema.collections[1024], doc_id, {"name": "n"}, None)


def test_index_in_child_database_is_built(monkeypatch: pytest.MonkeyPatch) -> None:
    """The leader finds the build without scanning every database, and drops that of a deleted
    one.
    """
    monkeypatch.setattr(index_backfill, "STEP_ENTRIES_MAX", STEP_ENTRIES)
    harness, numbers = tree()
    for path in ("a/b", "d"):
        run(harness, path, lambda view: write_documents(view, 2))
        fields: Fields = {"name": "Thing", "indexes": BY_NAME}
        run(harness, path, lambda view, fields=fields: view.catalog.put_definition(1, 1024, fields))  # type: ignore[misc]
    delete(harness, "", numbers["d"])
    steps = 0
    while (view := next_build_step(harness.view())) is not None:
        harness.commit(view.effects(harness.overlay.last, LEADER_TERM))
        steps += 1
    assert 2 + 1 == steps
    built = view_at_path(harness.view(), "a/b")
    assert built is not None
    (index,) = built.schema.collections[1024].indexes
    assert (INDEX_MIN, True) == (index.id, index.queryable)


def test_query_conflicts_only_with_its_database_and_ancestor_definitions() -> None:
    harness, numbers = tree()

    def conflicts(path: str, program: Program) -> bool:
        reader = harness.view().database(numbers["a/b"])
        assert reader is not None
        assert reader.get(1024, 1) is not None
        effects = reader.effects(harness.overlay.last, LEADER_TERM)
        run(harness, path, program)
        return harness.overlay.window.conflicts(effects.reads, effects.base[1])

    def rename(number: int, name: str) -> Program:
        return lambda view: view.catalog.put_definition(DATABASE, number, {"name": name})

    def write(view: QueryView) -> None:
        view.put(view.schema.collections[1024], 1, {"in": "new"}, None)

    assert not conflicts("", lambda view: view.catalog.put_definition(1, 1024, {"name": "Thing"}))
    assert not conflicts("a", lambda view: view.catalog.put_definition(1, 1025, {"name": "Other"}))
    assert not conflicts("d", write)
    assert not conflicts("a/b/c", write)
    assert not conflicts("", rename(numbers["d"], "e"))
    assert conflicts("a/b", write)
    assert conflicts("a/b", lambda view: view.catalog.put_definition(1, 1025, {"name": "Other"}))
    assert conflicts("a", rename(numbers["a/b"], "x"))
    assert conflicts("", rename(numbers["a"], "x"))
