"""Indexes on computed fields, whose values may depend only on the document itself."""

from unittest.mock import Mock

import pytest

from faunadb.errors import QueryError
from faunadb.fql.catalog import validate_schema
from faunadb.fql.executor import computed_index
from faunadb.store.indexes import text
from support.fql.real_store import RealStore


def test_write_fails_if_an_indexed_computed_field_exceeds_its_budget(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Indexing null instead would hide the document and let duplicates past a unique constraint."""
    store = RealStore()
    store.schema(
        "update",
        """collection Text { body: String
          compute parts = (d => d.body.split(" ").map(part => part.replaceRegex("I", "i")))
          index byPart { terms [mva(.parts)] } }""",
    )
    store.data(f'Text.create({{ id: 1, body: "It{" is" * 1500}" }}).id')
    assert 1 == store.data('Text.byPart("it").count()')

    monkeypatch.setattr(computed_index, "STEPS_MAX", 100_000)
    with pytest.raises(QueryError, match="id 2: its computed field parts takes more than"):
        store.data(f'Text.create({{ id: 2, body: "a{" b" * 9500}" }}).id')
    store.data("Text(1).delete()")
    assert 0 == store.data('Text.byPart("it").count()')


def test_computed_field_with_a_regex_backs_an_index_and_a_unique_constraint() -> None:
    store = RealStore()
    store.schema(
        "update",
        """collection Post { title: String
          compute slug = (p => p.title.toLowerCase().replaceAllRegex("[^a-z0-9]+", "-"))
          unique [.slug]
          index bySlug { terms [.slug] } }""",
    )
    store.data('Post.create({ title: "Hello, World" })')

    assert ["Hello, World"] == store.data('Post.bySlug("hello-world").map(.title).toArray()')
    with pytest.raises(QueryError, match="unique constraint"):
        store.data('Post.create({ title: "hello world" })')


@pytest.mark.parametrize(
    ("write", "analyses"),
    [("create({ body: 'b' })", 1), ("byId(1)!.update({ n: 2 })", 0), ("byId(1)!.delete()", 1)],
)
def test_computed_field_causes_no_work_for_the_indexes_of_stored_fields(
    monkeypatch: pytest.MonkeyPatch, write: str, analyses: int
) -> None:
    store = RealStore()
    store.schema(
        "update",
        """collection T { compute twice = (d => d.n * 2)
          index byTwice { terms [.twice] }
          index search { text [.body] } }""",
    )
    store.data("T.create({ id: 1, body: 'a', n: 1 }).id")
    analyze = Mock(wraps=text.analyze)
    monkeypatch.setattr(text, "analyze", analyze)
    store.data(f"T.{write}; null")

    assert analyses == analyze.call_count
    assert store.data("T.where(.n == 2).count()") == store.data("T.byTwice(4).count()")


@pytest.mark.slow
def test_regular_expression_can_be_used_for_each_word_of_a_long_text() -> None:
    store = RealStore()
    store.schema(
        "update",
        """collection T {
          compute words = (d => d.body.split(" ").map(.replaceRegex("s$", "")).distinct())
          index byWord { terms [mva(.words)] } }""",
    )
    store.data(f'T.create({{ body: "{"cats " * 10_000}" }}).id')

    assert 1 == store.data('T.byWord("cat").count()')


NAMED = """collection User {{}}
  collection Like {{ compute kind = (d => {body})
    index byKind {{ terms [.kind] }} }}"""
RENAMINGS = {
    "rename": 'User.definition.update({ name: "Member" })',
    "rename of its own": 'Like.definition.update({ name: "Vote" })',
    "deletion": "User.definition.delete()",
}


@pytest.mark.parametrize("change", RENAMINGS.values(), ids=RENAMINGS)
@pytest.mark.parametrize("body", ["d.target.coll.toString()", '"#{d["target"]["coll"]}"'])
def test_entries_that_use_the_name_of_a_collection_stay_exact(body: str, change: str) -> None:
    store = RealStore()
    store.schema("update", NAMED.format(body=body))
    store.data('Like.create({ id: 1, target: User("1") }).id')
    assert 1 == store.data('Like.byKind("User").count()')

    with pytest.raises(QueryError, match="cannot be renamed or deleted"):
        store.data(f"{change}; null")
    store.data("Like.definition.update({ indexes: null }); null")
    store.data(f"{change}; null")


@pytest.mark.sampled(4)
@pytest.mark.parametrize("body", ["{name}.byId(d.key)", "d.target isa {name}", "{name}(d.key)"])
@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("User", RENAMINGS["rename"]),
        ("User", RENAMINGS["deletion"]),
        ("Member", RENAMINGS["rename"]),
        ("Member", 'User.definition.update({ alias: "Member" })'),
        ("Member", 'Collection.create({ name: "Member" })'),
        ("Member", 'Function.create({ name: "Member", body: "x => x" })'),
        ("known", 'Function.byName("known")!.delete()'),
    ],
)
def test_collection_that_an_indexed_field_names_stays_the_same(
    body: str, name: str, change: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only an earlier release has accepted a field that names a function."""
    monkeypatch.setattr(validate_schema, "violations", lambda *_: set())
    store = RealStore()
    store.schema("update", NAMED.format(body=body.format(name=name)) + "\nfunction known(x) { x }")
    store.data('Collection.create({ name: "Other" }); null')

    with pytest.raises(QueryError, match=f"{name} cannot be created, renamed or deleted"):
        store.data(f"{change}; null")
    store.data("Like.definition.update({ indexes: null }); null")
    store.data(f"{change}; null")


@pytest.mark.parametrize("body", ["Collection(d.of).byId(d.key)", "Function(d.of) != null"])
@pytest.mark.parametrize("name", ["User", "Missing"])
def test_write_fails_if_an_entry_looks_up_a_definition(
    name: str, body: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(validate_schema, "violations", lambda *_: set())
    store = RealStore()
    store.schema("update", NAMED.format(body=body))

    with pytest.raises(QueryError, match="kind looks up a"):
        store.data(f'Like.create({{ of: "{name}", key: "1" }}).id')


def test_entry_that_compares_stored_definitions_survives_their_deletion() -> None:
    store = RealStore()
    store.schema("update", NAMED.format(body="d.first == d.second") + "\ncollection Other {}")
    store.data("Like.create({ id: 1, first: User.definition, second: Other.definition }).id")

    store.data("User.definition.delete(); Other.definition.delete(); null")
    assert 1 == store.data("Like.byKind(false).count()")
    store.data("Like.byId(1)!.delete(); null")
    assert 0 == store.data("Like.byKind(false).count()")


def test_unknown_member_of_a_collection_is_null_in_an_entry() -> None:
    store = RealStore()
    store.schema("update", NAMED.format(body="d.target.coll.name ?? 1"))
    store.data('Like.create({ target: User("1") }).id')

    assert 1 == store.data("Like.byKind(1).count()")


@pytest.mark.parametrize("body", ["{ let sum = d.n; sum }", "[d.n].fold(0, (sum, n) => sum + n)"])
def test_variable_of_an_indexed_field_reserves_no_name(body: str) -> None:
    store = RealStore()
    store.schema("update", NAMED.format(body=body))

    store.data('Function.create({ name: "sum", body: "x => x" }); null')
    store.data('Function.byName("sum")!.delete(); null')


@pytest.mark.parametrize("use", [".byName", "?.byName", '.byName("x")', '.byName?.("x")'])
def test_write_fails_if_an_entry_depends_on_another_index(use: str) -> None:
    store = RealStore()
    store.schema("update", NAMED.format(body=f"d.target.coll{use} == null"))
    store.data('Like.create({ id: 1, target: User("1") }).id')
    store.data('User.definition.update({ indexes: { byName: { terms: [{ field: "n" }] } } }); null')

    with pytest.raises(QueryError, match="kind depends on whether the index `byName` exists"):
        store.data('Like.create({ target: User("1") }).id')
    store.data("Like.byId(1)!.delete(); null")
    assert "failed" == store.data("Like.definition.indexes.byKind.status")


def test_collection_with_an_index_on_names_can_be_deleted() -> None:
    store = RealStore()
    store.schema("update", NAMED.format(body="d.target.coll.toString()"))

    store.data("Like.definition.delete(); null")


def test_write_fails_if_an_entry_uses_the_name_of_a_collection_indirectly() -> None:
    store = RealStore()
    store.schema("update", NAMED.format(body="d.target[d.key].toString()"))

    with pytest.raises(QueryError, match="kind uses the name of a collection without"):
        store.data('Like.create({ target: User("1"), key: "coll" }).id')
