"""What a manifest says of the databases in it."""

from faunadb.backup.document_counts import Census
from faunadb.model.schema import SystemCollection
from faunadb.store.keyspace import keys
from faunadb.store.transaction import QueryView
from support.store import LEADER_TERM, World


def make(view: QueryView, name: str) -> None:
    number = view.next_definition_id(SystemCollection.DATABASE)
    view.put_definition(SystemCollection.DATABASE, number, {"name": name})


def test_documents_are_counted_by_database() -> None:
    """With its path; a collection that is gone has its number, a database that is gone nothing."""
    world = World()

    def run(program: object, *path: str) -> None:
        view: QueryView | None = world.view()
        for name in path:
            view = None if view is None else view.child(name)
        assert view is not None
        assert callable(program)
        program(view)
        world.commit(view.effects(world.overlay.last, LEADER_TERM))

    def fill(view: QueryView) -> None:
        for doc_id in range(len(view.above) + 1):
            view.put(view.schema.collections[1024], doc_id, {}, None)

    for path in ((), ("a",), ("a", "b"), ("c",)):
        if path:
            run(lambda view, name=path[-1]: make(view, name), *path[:-1])
        run(lambda view: view.put_definition(1, 1024, {"name": "Thing"}), *path)
        run(fill, *path)
    run(lambda view: view.delete_definition(SystemCollection.DATABASE, 3))
    run(lambda view: view.delete_definition(1, 1024))
    with world.kv.read() as reader:
        census = Census(reader, world.now_us)
        census.add(reader.scan(keys.DOCUMENTS, keys.successor(keys.DOCUMENTS)))
    assert {"1024": 1, "a/Thing": 2, "a/b/Thing": 3} == census.documents()
