"""One item of the schema's files can be seen, written, checked and taken away."""

from typing import Any

import pytest

from faunadb.errors import QueryError
from support.fql.real_store import RealStore

FILE = """// The first.
collection A { a: Int }

role r { privileges A { read } }
"""


@pytest.fixture
def store() -> RealStore:
    store = RealStore()
    store.schema("update", FILE)
    return store


def ask(store: RealStore, action: str, name: str, text: str | None = None) -> Any:
    told = store.schema(action, text, name=name, kind="collections")
    return told.status, told.body


def test_an_item_is_shown_with_its_place_and_definition(store: RealStore) -> None:
    """Its text begins with the comment above it."""
    status, found = ask(store, "item", "A")
    span = found["span"]
    assert 200 == status
    assert FILE[: FILE.index("\n\nrole")] == found["content"]
    assert FILE[span["start"] : span["end"]] == found["content"]
    assert b'"signature":"Int"' in bytes(found["definition"])
    assert (404, {"message": "Not found"}) == ask(store, "item", "B")


def test_an_item_is_written_in_its_place(store: RealStore) -> None:
    """A new one stands at the end; a check tells the difference and keeps nothing."""
    text = "collection A { a: Int; b: Int; index i { terms [.a] } }"
    told = store.schema("check", text, name="A", kind="collections", diff="semantic")
    title = "* Modifying collection `A` at main.fsl:1:1:"
    assert f"{title}\n  * Indexes:\n  + add index `i`\n\n" == told.body["diff"]
    told = store.schema("check_delete", name="r", kind="roles", diff="summary")
    assert "* Removing role `r`" in told.body["diff"]
    assert FILE == store.schema("file", name="main.fsl").body["content"]
    assert 200 == ask(store, "put", "A", "collection A { a: Int; b: Int }")[0]
    assert 200 == ask(store, "put", "", "collection B { }")[0]
    assert "main.fsl" == ask(store, "item", "B")[1]["filename"]
    assert 404 == ask(store, "put", "C", "collection C { }")[0]
    status, gone = ask(store, "delete", "B")
    assert (200, "collection B { }", None) == (status, gone["content"], gone["definition"])
    assert 404 == ask(store, "delete", "B")[0]
    text = store.schema("file", name="main.fsl").body["content"]
    assert text.startswith("collection A { a: Int; b: Int }\n\nrole r {")
    assert ["A"] == store.data("Collection.all().map(.name).toArray()")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (" ", "No FSL snippet provided"),
        ("collection A {}; collection B {}", "Expected a single schema item, got: 2"),
        ("role r {}", "Wrong FSL snippet. Expected a collection"),
        ("collection A { a: }", "at \\*fsl\\*:1:19"),
    ],
)
def test_a_snippet_that_is_refused(store: RealStore, text: str, message: str) -> None:
    """It is one item, of that kind."""
    with pytest.raises(QueryError, match=message):
        ask(store, "put", "A", text)


def test_a_snippet_with_another_name_renames(store: RealStore) -> None:
    """The documents stay: it is the same collection."""
    store.schema("update", "collection A { a: Int }\n")
    store.data("A.create({ id: 1, a: 5 }).a")
    text = "collection B { a: Int; b: Int; migrations { add .b; backfill .b = 1 } }"
    told = store.schema("check", text, name="A", kind="collections", diff="semantic")
    assert [
        "* Modifying collection `A` at main.fsl:1:1:",
        "  * Defined fields:",
        "  + add field `.b` with backfill `1`",
        "",
        "  * Configuration:",
        "  ~ rename to `B`",
        "",
    ] == told.body["diff"].splitlines()
    assert 200 == ask(store, "put", "A", "collection B { a: Int }")[0]
    assert [["B"], 5] == store.data("[Collection.all().map(.name).toArray(), B(1)!.a]")
    assert "collection B { a: Int }\n" == store.schema("file", name="main.fsl").body["content"]


ODD = """collection A {
  a: (Int|String)?
  b: { c: (Int)=1, *: Any } ; d: 'x' | "y" = 'x'
  index odd { terms [.["c d"], mva(.a)]; values [desc(.b)] }
  unique [.["c d"]]
}
function f(x: (Int | String)?, ...y: (Int)): (Int) { 1 }
access provider P {
  issuer "i"
  jwks_uri "https://j"
  role r
  role r2 { predicate (j => true) }
}
role r { }
role r2 { }
"""


def test_definitions_are_shown_in_one_way(store: RealStore) -> None:
    """However they were written: types and paths anew, what stands by itself in full."""
    store.schema("update", ODD)
    term = {"field": '.["c d"]', "mva": False}
    shown = store.data("A.definition { fields, indexes, constraints }")
    assert {
        "a": {"signature": "(Int | String)?"},
        "b": {"signature": "{ c: Int = 1, *: Any }"},
        "d": {"signature": '"x" | "y"', "default": '"x"'},
    } == shown["fields"]
    assert [term, {"field": ".a", "mva": True}] == shown["indexes"]["odd"]["terms"]
    values = [{"field": ".b", "order": "desc", "mva": False}]
    assert values == shown["indexes"]["odd"]["values"]
    assert [term] == shown["constraints"][0]["unique"]
    assert "(x: (Int | String)?, y: ...Int) => Int" == store.data('Function.byName("f")!.signature')
    roles = ["r", {"role": "r2", "predicate": "j => true"}]
    assert roles == store.data('AccessProvider.byName("P")!.roles')


def test_files_can_say_what_queries_defined(store: RealStore) -> None:
    """A path that begins with a quoted name has its dot; the next push needs to read it."""
    paths = '{ terms: [{ field: ".[\\"c d\\"]" }] }'
    store.data(f'Collection.create({{ name: "B", indexes: {{ i: {paths} }} }}).name')
    store.data(
        'Function.create({ name: "g", body: "x => x", signature: "(x: (Int | A)?) => Int" }).name'
    )
    text = store.schema("file", name="main.fsl").body["content"]
    assert '    terms [.["c d"]]\n' in text
    assert "function g(x: (Int | A)?): Int {" in text
    store.schema("update", text)
