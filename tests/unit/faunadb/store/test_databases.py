"""Databases lie apart, are found by number and by name, and are gone with all below them."""

from faunadb.model.codec import RemoveVersions
from faunadb.model.schema import INDEX_MIN, ROOT, SystemCollection
from faunadb.model.values import Fields
from faunadb.store.databases import every_database, gone_since
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.keyspace import keys
from faunadb.store.mvcc_gc import QUERY_US_MAX, RemovalPlanner
from faunadb.store.transaction import QueryView
from support.store import LEADER_TERM, World
from support.store.harness import Program

DATABASE = SystemCollection.DATABASE
BY_NAME: Fields = {"byName": {"terms": [{"field": "name"}]}}


def inside(view: QueryView, path: str) -> QueryView | None:
    found: QueryView | None = view
    for name in path.split("/") if path else ():
        found = None if found is None else found.child(name)
    return found


def run(world: World, path: str, program: Program) -> None:
    """Run in the database at `path`, in a transaction of its own."""
    view = inside(world.view(), path)
    assert view is not None
    program(view)
    world.commit(view.effects(world.overlay.last, LEADER_TERM))


def make(world: World, path: str, name: str) -> int:
    """Make a database below `path` with a collection and a document; return its number."""
    numbers: list[int] = []

    def program(view: QueryView) -> None:
        numbers.append(view.next_definition_id(DATABASE))
        view.put_definition(DATABASE, numbers[0], {"name": name})

    run(world, path, program)
    below = f"{path}/{name}".strip("/")
    run(world, below, lambda view: view.put_definition(1, 1024, {"name": "Thing"}))
    run(world, below, lambda view: view.put(view.schema.collections[1024], 1, {"in": below}, None))
    return numbers[0]


def tree() -> tuple[World, dict[str, int]]:
    """a, a/b, a/b/c and d."""
    world = World()
    return world, {
        "a": make(world, "", "a"),
        "a/b": make(world, "a", "b"),
        "a/b/c": make(world, "a/b", "c"),
        "d": make(world, "", "d"),
    }


def delete(world: World, path: str, number: int) -> None:
    run(world, path, lambda view: view.delete_definition(DATABASE, number))


def seen(world: World, number: int) -> object:
    view = world.view().database(number)
    document = None if view is None else view.get(1024, 1)
    return None if document is None else document.data["in"]


def scopes(world: World) -> set[int]:
    """Return the numbers of all databases of which anything is left."""
    spaces = (keys.DOCUMENTS, keys.INDEXES, keys.SCHEMA)
    with world.kv.read() as reader:
        return {
            keys.owner_of(key)[0]
            for space in spaces
            for key, _ in reader.scan(space, keys.successor(space))
        }


def test_a_database_is_found_by_name_and_by_number() -> None:
    """Both ways lead to the same one, with the definitions on the way."""
    world, numbers = tree()
    for path, number in numbers.items():
        assert path == seen(world, number)
        by_name, by_number = inside(world.view(), path), world.view().database(number)
        assert by_name is not None
        assert by_number is not None
        names = [definition.data["name"] for definition in by_number.above]
        assert path.split("/") == names
        assert [d.id for d in by_name.above] == [d.id for d in by_number.above]
    assert inside(world.view(), "b") is None
    with world.kv.read() as reader:
        paths = dict(every_database(reader, world.now_us))
    assert {ROOT: ""} | {number: f"{path}/" for path, number in numbers.items()} == paths


def test_a_deletion_takes_all_below_out_of_reach_at_once() -> None:
    """In the transaction that deletes the definition, whatever lies below."""
    world, numbers = tree()
    delete(world, "", numbers["a"])
    deleted = world.now_us
    assert {None, "d"} == {seen(world, number) for number in numbers.values()}
    make(world, "", "a")
    assert [None] * 3 == [seen(world, numbers[path]) for path in ("a", "a/b", "a/b/c")]
    with world.kv.read() as reader:
        gone = {path: gone_since(reader, number) for path, number in numbers.items()}
    assert {"a": deleted, "a/b": deleted, "a/b/c": deleted, "d": None} == gone


def remove(world: World, rounds: int = 60) -> int:
    """Let the leader tidy up for a while; return how many steps removed anything."""
    planner = RemovalPlanner(world.schemas.at)
    steps = 0
    for _ in range(rounds):
        with world.kv.read() as reader:
            command = planner.next(reader, world.now_us)
        if isinstance(command, RemoveVersions):
            steps += 1
            world.append(command)
            world.apply()
    return steps


def test_its_pairs_go_when_no_query_can_need_them() -> None:
    """One that began before the deletion still reads; 15 minutes later nothing is left."""
    world, numbers = tree()
    world.now_us += 2 * (HISTORY_MIN_US + QUERY_US_MAX)
    delete(world, "", numbers["a"])
    remove(world)
    assert {ROOT, *numbers.values()} == scopes(world)
    world.now_us += (HISTORY_MIN_US + QUERY_US_MAX) + 1
    assert remove(world)
    assert {ROOT, numbers["d"]} == scopes(world)
    assert "d" == seen(world, numbers["d"])


def test_many_pairs_go_in_many_steps() -> None:
    """None of which looks at more than its limit; the rest stays what it is meanwhile: gone."""
    world, numbers = tree()
    for first in range(2, 2502, 500):
        run(world, "a", lambda view, first=first: many(view, first))  # type: ignore[misc]
    delete(world, "", numbers["a"])
    world.now_us += (HISTORY_MIN_US + QUERY_US_MAX) + 1
    assert remove(world, 3)
    assert numbers["a"] in scopes(world)
    assert seen(world, numbers["a"]) is None
    assert 2 <= remove(world)
    assert {ROOT, numbers["d"]} == scopes(world)


def many(view: QueryView, first: int) -> None:
    for doc_id in range(first, first + 500):
        view.put(view.schema.collections[1024], doc_id, {}, None)


def test_an_index_of_a_child_is_built() -> None:
    """The leader finds it without a look into each database; that of a deleted one it forgets."""
    world, numbers = tree()
    for path in ("a/b", "d"):
        run(world, path, lambda view: many(view, 2))
        fields: Fields = {"name": "Thing", "indexes": BY_NAME}
        run(world, path, lambda view, fields=fields: view.put_definition(1, 1024, fields))  # type: ignore[misc]
    delete(world, "", numbers["d"])
    steps = 0
    while (view := world.view().fill_index()) is not None:
        world.commit(view.effects(world.overlay.last, LEADER_TERM))
        steps += 1
    assert 6 + 1 == steps
    built = inside(world.view(), "a/b")
    assert built is not None
    (index,) = built.schema.collections[1024].indexes
    assert (INDEX_MIN, True) == (index.id, index.queryable)


def test_databases_conflict_with_nobody_else() -> None:
    """What one reads another may write; its definition and those above it are in what it read."""
    world, numbers = tree()

    def conflicts(path: str, program: Program) -> bool:
        reader = world.view().database(numbers["a/b"])
        assert reader is not None
        assert reader.get(1024, 1) is not None
        effects = reader.effects(world.overlay.last, LEADER_TERM)
        run(world, path, program)
        return world.overlay.window.conflicts(effects.reads, effects.base[1])

    def rename(number: int, name: str) -> Program:
        return lambda view: view.put_definition(DATABASE, number, {"name": name})

    def write(view: QueryView) -> None:
        view.put(view.schema.collections[1024], 1, {"in": "new"}, None)

    assert not conflicts("", lambda view: view.put_definition(1, 1024, {"name": "Thing"}))
    assert not conflicts("a", lambda view: view.put_definition(1, 1025, {"name": "Other"}))
    assert not conflicts("d", write)
    assert not conflicts("a/b/c", write)
    assert not conflicts("", rename(numbers["d"], "e"))
    assert conflicts("a/b", write)
    assert conflicts("a/b", lambda view: view.put_definition(1, 1025, {"name": "Other"}))
    assert conflicts("a", rename(numbers["a/b"], "x"))
    assert conflicts("", rename(numbers["a"], "x"))
