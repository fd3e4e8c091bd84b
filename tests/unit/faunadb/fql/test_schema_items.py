"""The schema API endpoints that get, put, validate and delete a single item."""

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


def item_request(store: RealStore, action: str, name: str, text: str | None = None) -> Any:
    response = store.schema(action, text, name=name, kind="collections")
    return response.status, response.body


def test_get_item_returns_its_text_span_and_definition(store: RealStore) -> None:
    """The text includes the comment above the item."""
    status, item = item_request(store, "item", "A")
    span = item["span"]
    assert 200 == status
    assert FILE[: FILE.index("\n\nrole")] == item["content"]
    assert FILE[span["start"] : span["end"]] == item["content"]
    assert b'"signature":"Int"' in bytes(item["definition"])
    assert (404, {"message": "Not found"}) == item_request(store, "item", "B")


def test_put_check_and_delete_item(store: RealStore) -> None:
    """A put replaces the item in place or appends it. A check returns a diff and saves nothing."""
    text = "collection A { a: Int; b: Int; index i { terms [.a] } }"
    response = store.schema("check", text, name="A", kind="collections", diff="semantic")
    title = "* Modifying collection `A` at main.fsl:1:1:"
    fields = "  * Defined fields:\n  + add field `b`\n"
    assert f"{title}\n{fields}\n  * Indexes:\n  + add index `i`\n\n" == response.body["diff"]
    response = store.schema("check_delete", name="r", kind="roles", diff="summary")
    assert "* Removing role `r`" in response.body["diff"]
    assert FILE == store.schema("file", name="main.fsl").body["content"]
    assert 200 == item_request(store, "put", "A", "collection A { a: Int; b: Int }")[0]
    assert 200 == item_request(store, "put", "", "collection B { }")[0]
    assert "main.fsl" == item_request(store, "item", "B")[1]["filename"]
    assert 404 == item_request(store, "put", "C", "collection C { }")[0]
    status, deleted = item_request(store, "delete", "B")
    assert (200, "collection B { }", None) == (status, deleted["content"], deleted["definition"])
    assert 404 == item_request(store, "delete", "B")[0]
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
def test_snippet_must_be_one_item_of_the_requested_kind(
    store: RealStore, text: str, message: str
) -> None:
    with pytest.raises(QueryError, match=message):
        item_request(store, "put", "A", text)


def test_snippet_with_a_different_name_renames_the_item(store: RealStore) -> None:
    """The renamed collection keeps its documents."""
    store.schema("update", "collection A { a: Int }\n")
    store.data("A.create({ id: 1, a: 5 }).a")
    text = "collection B { a: Int; b: Int; migrations { add .b; backfill .b = 1 } }"
    response = store.schema("check", text, name="A", kind="collections", diff="semantic")
    assert [
        "* Modifying collection `A` at main.fsl:1:1:",
        "  * Defined fields:",
        "  + add field `.b` with backfill `1`",
        "",
        "  * Configuration:",
        "  ~ rename to `B`",
        "",
    ] == response.body["diff"].splitlines()
    assert 200 == item_request(store, "put", "A", "collection B { a: Int }")[0]
    assert [["B"], 5] == store.data("[Collection.all().map(.name).toArray(), B(1)!.a]")
    assert "collection B { a: Int }\n" == store.schema("file", name="main.fsl").body["content"]


UNUSUAL_SYNTAX = """collection A {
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


def test_definitions_are_normalized(store: RealStore) -> None:
    """Types and paths are reformatted, and defaults are made explicit."""
    store.schema("update", UNUSUAL_SYNTAX)
    term = {"field": '.["c d"]', "mva": False}
    definition = store.data("A.definition { fields, indexes, constraints }")
    assert {
        "a": {"signature": "(Int | String)?"},
        "b": {"signature": "{ c: Int = 1, *: Any }"},
        "d": {"signature": '"x" | "y"', "default": '"x"'},
    } == definition["fields"]
    assert [term, {"field": ".a", "mva": True}] == definition["indexes"]["odd"]["terms"]
    values = [{"field": ".b", "order": "desc", "mva": False}]
    assert values == definition["indexes"]["odd"]["values"]
    assert [term] == definition["constraints"][0]["unique"]
    assert "(x: (Int | String)?, y: ...Int) => Int" == store.data('Function.byName("f")!.signature')
    roles = ["r", {"role": "r2", "predicate": "j => true"}]
    assert roles == store.data('AccessProvider.byName("P")!.roles')


def test_definitions_created_by_queries_print_as_valid_fsl(store: RealStore) -> None:
    """A path that starts with a quoted name keeps its dot, so the file can be pushed again."""
    paths = '{ terms: [{ field: ".[\\"c d\\"]" }] }'
    store.data(f'Collection.create({{ name: "B", indexes: {{ i: {paths} }} }}).name')
    store.data(
        'Function.create({ name: "g", body: "x => x", signature: "(x: (Int | A)?) => Int" }).name'
    )
    text = store.schema("file", name="main.fsl").body["content"]
    assert '    terms [.["c d"]]\n' in text
    assert "function g(x: (Int | A)?): Int {" in text
    store.schema("update", text)
