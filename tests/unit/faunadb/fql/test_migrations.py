"""Migrations and staged schemas on the real store.

A migrated collection must be indistinguishable from one that was created with the new schema.
"""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.errors import QueryError
from support.effort import examples
from support.fql.real_store import RealStore

Documents = dict[int, dict[str, Any]]
TYPES = {"i": "Int", "s": "String?", "m": "Int | String"}
VALUES = {
    "i": st.integers(0, 2),
    "s": st.sampled_from(["x", "y", None]),
    "m": st.sampled_from([0, 1, "x", "y"]),
}


class MigrationModel:
    """Applies random writes and migrations to a collection and tracks the expected documents.

    `draw` is the `draw` function of Hypothesis.
    """

    def __init__(self, draw: Any) -> None:
        self.draw = draw
        self.store = RealStore()
        self.fields = {"a": "i", "b": "s", "c": "m"}
        self.documents: Documents = {}
        self.names = iter("defghijklmnopqrstuvwxyz")
        self.migrations: list[str] = []
        self.pushed = self.text("C")
        self.store.schema("update", self.pushed)

    def text(self, name: str, migrations: str = "") -> str:
        """Return the FSL of the collection, with an index on each field."""
        fields = "".join(f"  {field}: {TYPES[kind]}\n" for field, kind in self.fields.items())
        indexes = "".join(
            f"  index by_{field} {{ terms [.{field}]; values [.{next(iter(self.fields))}] }}\n"
            for field in self.fields
        )
        return f"collection {name} {{\n{fields}{indexes}{migrations}}}\n"

    def write(self) -> None:
        doc_id = self.draw(st.integers(1, 6))
        values = {field: self.draw(VALUES[kind]) for field, kind in self.fields.items()}
        exists = doc_id in self.documents
        self.documents[doc_id] = values
        assignments = ", ".join(f"{field}: {literal(value)}" for field, value in values.items())
        call = f"C({doc_id})!.replace({{" if exists else f"C.create({{ id: {doc_id}, "
        self.store.data(f"{call}{assignments} }}).id")

    def migrate(self) -> None:
        """Push a migration of one to three steps, each on a different field."""
        count = min(self.draw(st.integers(1, 3)), len(self.fields))
        fields = self.draw(st.permutations(sorted(self.fields)))[:count]
        steps = [step for field in fields for step in self.step(field)]
        if self.draw(st.booleans()):  # applied migrations may stay in the list
            self.migrations.extend(steps)
        else:
            self.migrations = steps
        block = "  migrations {\n" + "".join(f"    {s}\n" for s in self.migrations) + "  }\n"
        staged = self.draw(st.booleans())
        self.pushed = self.text("C", block)
        self.store.schema("update", self.pushed, staged=staged)
        if staged:
            self.store.schema("commit")

    def step(self, field: str) -> list[str]:
        new, kind = next(self.names), self.fields[field]
        action = self.draw(st.sampled_from(["add", "move", "split" if kind == "m" else "drop"]))
        if action == "add":
            self.fields[new] = "i"
            for document in self.documents.values():
                document[new] = 7
            return [f"add .{new}", f"backfill .{new} = 3 + 4"]
        if action == "split":
            self.fields |= {field: "i", new: "s"}
            for document in self.documents.values():
                value = document[field]
                document[new] = value if isinstance(value, str) else None
                document[field] = 9 if isinstance(value, str) else value
            return [f"split .{field} -> .{field}, .{new}", f"backfill .{field} = 9"]
        if action == "drop" and len(self.fields) > 1:
            del self.fields[field]
            for document in self.documents.values():
                del document[field]
            return [f"drop .{field}"]
        self.fields[new] = self.fields.pop(field)
        for document in self.documents.values():
            document[new] = document.pop(field)
        return [f"move .{field} -> .{new}"]

    def contents(self, name: str) -> list[Any]:
        """Return the documents of a collection and the results of lookups in all its indexes."""
        projection = ", ".join(self.fields)
        results = [
            self.store.data(f"{name}.all().map(d => [d.id, d {{ {projection} }}]).toArray()")
        ]
        for field in self.fields:
            for value in (0, 1, 2, 7, 9, "x", "y"):
                query = f"{name}.by_{field}({literal(value)}).map(.id).toArray()"
                results.append(self.store.data(query))
        return results


def literal(value: Any) -> str:
    return "null" if value is None else repr(value)


@settings(max_examples=examples(25), deadline=None)
@given(st.data())
def test_migrated_collection_equals_a_new_one(data: st.DataObject) -> None:
    """Both the documents and the index lookups match."""
    model = MigrationModel(data.draw)
    for _ in range(data.draw(st.integers(1, 4))):
        for _ in range(data.draw(st.integers(0, 3))):
            model.write()
        model.migrate()
    model.store.schema("update", model.pushed + model.text("New"))
    for doc_id, document in sorted(model.documents.items()):
        assignments = ", ".join(f"{field}: {literal(value)}" for field, value in document.items())
        model.store.data(f"New.create({{ id: {doc_id}, {assignments} }}).id")
    assert model.contents("New") == model.contents("C")


MANY = 300  # too many documents to index within the transaction
OLD = """collection C {
  a: Int | String
  b: Int
  index byA { terms [.a] }
  index byB { terms [.b] }
  unique [.a, .b]
}
"""
NEW = """collection C {
  a: Int
  s: String?
  c: Int
  index byA { terms [.a] }
  index byC { terms [.c] }
  unique [.a, .c]
  migrations {
    split .a -> .a, .s
    backfill .a = -1
    move .b -> .c
  }
}
"""


@pytest.fixture
def large() -> RealStore:
    store = RealStore()
    store.schema("update", OLD)
    store.data(f"Set.sequence(0, {MANY}).forEach(i => C.create({{ a: i, b: i }}))")
    store.data('C.create({ a: "text", b: 1000 }).id')
    assert 0 == store.build()
    return store


def test_unstaged_push_cannot_rebuild_a_unique_index(large: RealStore) -> None:
    """The constraint would be unenforced during the build. The error suggests staging."""
    with pytest.raises(QueryError, match="Other tools can push with `staged=true`"):
        large.schema("update", NEW)
    large.schema("update", NEW.replace("  unique [.a, .c]\n", ""))
    assert 1 == large.data("C.byC(1000).count()"), "an index on a moved field stays available"
    with pytest.raises(QueryError, match="byA"):
        large.data("C.byA(-1).count()")
    large.build()
    assert ["text"] == large.data("C.byA(-1).map(.s).toArray()")


def test_staged_schema_takes_effect_only_on_commit(large: RealStore) -> None:
    """Staged indexes are built and track concurrent writes, so they are complete at the commit."""
    large.schema("update", NEW, staged=True)
    status = large.schema("status", diff="summary").body
    assert "pending" == status["status"]
    building = "  ~ index byA: building\n  ~ unique constraint on [.a, .c]: building\n"
    assert f"* Collection C:\n{building}" == status["pending_summary"]
    with pytest.raises(QueryError, match="before it is in the `ready` state"):
        large.schema("commit")
    large.data('C.create({ a: "late", b: 2000 }).id')
    large.data("C.byA(5).first()!.update({ a: 5000 }).a")
    large.data("C.byA(6).first()!.delete()")
    assert large.build() > 0
    assert "ready" == large.schema("status").body["status"]
    large.data('C.create({ a: "later", b: 2001 }).id')
    large.data("C.byA(7).first()!.update({ a: 7000 }).a")
    assert ["text"] == large.data('C.byA("text").map(.a).toArray()'), "the old schema is active"
    large.schema("commit")
    assert {"complete"} == {index["status"] for index in large.schema("indexes").body["indexes"]}
    assert 1 == large.build(), "only the constraint's search for duplicates is repeated"
    assert ["text", "late", "later"] == large.data("C.byA(-1).map(.s).toArray()")
    assert [0, 0, 0, 1, 1] == [
        large.data(f"C.byA({value}).count()") for value in (5, 6, 7, 5000, 7000)
    ]
    with pytest.raises(QueryError, match="Failed unique constraint"):
        large.data("C.create({ a: 8, c: 8 })")


def test_historical_reads_apply_later_migrations(large: RealStore) -> None:
    before = large.data("C.byB(3).first()!.ts")
    large.data("C.byB(3).first()!.update({ b: 33 }).b")
    large.schema("update", NEW.replace("  unique [.a, .c]\n", ""))
    query = f'at (Time("{before}")) C.where(.a == 3).map(.c).toArray()'
    assert [[33], [3]] == [large.data("C.where(.a == 3).map(.c).toArray()"), large.data(query)]


def test_new_index_serves_historical_reads_of_small_collections() -> None:
    """Entries are computed from the old documents. For a large collection the read fails."""
    store = RealStore()
    store.schema("update", "collection C { a: Int | String }")
    store.data("C.create({ id: 1, a: 5 }).id")
    store.data('C.create({ id: 2, a: "x" }).id')
    before = store.data("C(2)!.ts")
    store.data("C(1)!.update({ a: 6 }).id")
    store.schema(
        "update",
        NEW.replace("  c: Int\n", "")
        .replace("  index byC { terms [.c] }\n", "")
        .replace("  unique [.a, .c]\n", "")
        .replace("    move .b -> .c\n", ""),
    )
    past = f'at (Time("{before}")) '
    assert [[], ["1"]] == [store.data(f"{at}C.byA(5).map(.id).toArray()") for at in ("", past)]
    assert ["2"] == store.data(f"{past}C.byA(-1).map(.id).toArray()")
    store.data("Set.sequence(0, 1000).forEach(i => C.create({ a: i }))")
    with pytest.raises(QueryError, match="The index `byA` of `C` has no entries before"):
        store.data(f"{past}C.byA(5).count()")


@pytest.mark.parametrize("staged", [True, False])
def test_push_replaces_the_backfill_of_the_staged_schema(staged: bool) -> None:
    store = RealStore()
    store.schema("update", "collection C { a: Int }")
    store.data("C.create({ a: 1 }).id")
    text = """collection C { a: Int; b: Number; index byB { terms [.b] }
      migrations { add .b; backfill .b = VALUE } }"""
    store.schema("update", text.replace("VALUE", "1"), staged=True)
    store.schema("update", text.replace("VALUE", "2"), staged=staged)
    if staged:
        store.schema("commit")
    assert [0, [2]] == store.data("[C.byB(1).count(), C.byB(2).map(d => d.data.b).toArray()]")


def test_abandoning_a_staged_schema_removes_its_files_and_indexes(large: RealStore) -> None:
    """An unstaged push also abandons the staged schema."""
    for end in ("abandon", "update"):
        large.schema("update", NEW, staged=True)
        assert NEW == large.schema("file", name="main.fsl", staged=True).body["content"]
        large.schema(end, OLD if end == "update" else None)
        assert "none" == large.schema("status").body["status"]
        assert OLD == large.schema("file", name="main.fsl", staged=True).body["content"]
        assert [None] == [coll.staged for coll in large.view().schema.collections.values()]
        assert large.build() <= 2, "abandoned indexes are not built"
    with pytest.raises(QueryError, match="There is no staged schema to abandon"):
        large.schema("abandon")
