"""Tests of the per-collection document counts in a backup manifest."""

import pytest

from faunadb.backup import document_counts
from faunadb.backup.document_counts import DocumentCounts
from faunadb.model.schema import SystemCollection
from faunadb.store.transaction import QueryView
from support.store import LEADER_TERM, StoreHarness


def create_database(view: QueryView, name: str) -> None:
    number = view.catalog.next_definition_id(SystemCollection.DATABASE)
    view.catalog.put_definition(SystemCollection.DATABASE, number, {"name": name})


def test_documents_are_counted_by_database(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keys include the database path. A deleted collection is listed by its ID.

    The collections of a deleted database are omitted, and those beyond the limit are summed.
    """
    world = StoreHarness()

    def run(program: object, *path: str) -> None:
        view: QueryView | None = world.view()
        for name in path:
            view = None if view is None else view.child(name)
        assert view is not None
        assert callable(program)
        program(view)
        world.commit(view.effects(world.overlay.last, LEADER_TERM))

    def fill(view: QueryView) -> None:
        for doc_id in range(len(view.ancestors) + 1):
            view.put(view.schema.collections[1024], doc_id, {}, None)

    for path in ((), ("a",), ("a", "b"), ("c",)):
        if path:
            run(lambda view, name=path[-1]: create_database(view, name), *path[:-1])
        run(lambda view: view.catalog.put_definition(1, 1024, {"name": "Thing"}), *path)
        run(fill, *path)
    run(lambda view: view.catalog.delete_definition(SystemCollection.DATABASE, 3))
    run(lambda view: view.catalog.delete_definition(1, 1024))
    with world.kv.read() as reader:
        counts = DocumentCounts(reader, world.now_us)
        counts.add(list(reader.scan(b"", None)))
    assert {"1024": 1, "a/Thing": 2, "a/b/Thing": 3} == counts.documents()
    monkeypatch.setattr(document_counts, "NAME_CHARACTERS_MAX", 10)
    assert {"a/b/Thing": 3, "(other collections)": 3} == counts.documents()
