"""The warning about the names that a push removes, and the hint for requiring a field."""

import re

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore
from support.fql.pushes import push, warnings_of

SCHEMA = """
@alias(Article) collection Post {
  title: String
  author: { name: String, age: Int }?
  items: Array<{ sku: String, count: Int }>
  compute loud = (_ => 1)
  index byId2 { values [.id] }
  *: Any
}
collection Tag {}
@alias(hi) function hello() { 1 }
function bye() { 1 }
"""


def removed(response: dict[str, object]) -> str:
    return "".join(re.findall(r"removes (.*)\. Running code", " ".join(warnings_of(response))))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("title: String", "", "field `title` of collection `Post`"),
        (
            "title: String",
            "compute title = (_ => 1)",
            "write access to field `title` of collection `Post`",
        ),
        (", age: Int", "", "field `author.age` of collection `Post`"),
        (", count: Int", "", "field `items[].count` of collection `Post`"),
        ("compute loud = (_ => 1)", "", "computed field `loud` of collection `Post`"),
        ("byId2", "byId3", "index `byId2` of collection `Post`"),
        ("*: Any", "", "the undefined fields of collection `Post`"),
        ("@alias(Article)", "", "alias `Article` of collection `Post`"),
        ("@alias(hi)", "", "alias `hi` of function `hello`"),
        ("collection Tag {}", "", "collection `Tag`"),
        ("function bye() { 1 }", "", "function `bye`"),
        ("function bye() { 1 }", "collection bye {}", "function `bye`"),
        ("function bye()", "@alias(bye) function ciao()", ""),
        ("compute loud = (_ => 1)", "loud: String", ""),
        ("{ name: String, age: Int }?", "Any", ""),
        ("title: String", "title: String?; more: Int?", ""),
    ],
)
def test_diff_push_and_commit_name_what_they_remove(old: str, new: str, expected: str) -> None:
    store = EngineStore()
    assert [] == warnings_of(push(store, SCHEMA))
    changed = SCHEMA.replace(old, new)

    assert expected in push(store, changed, "diff")["diff"]
    assert expected == removed(push(store, changed, "diff", details=True))
    assert expected == removed(push(store, changed, staged=True))
    assert expected == removed(store.schema(SchemaRequest("status", details=True))["data"])
    assert expected == removed(store.schema(SchemaRequest("commit"))["data"])
    store = EngineStore()
    push(store, SCHEMA)
    assert expected == removed(push(store, changed))


def test_deletion_of_an_item_warns_and_a_query_does_not() -> None:
    store = EngineStore()
    push(store, SCHEMA)

    response = store.schema(SchemaRequest("delete", name="bye", kind="functions"))

    assert "function `bye`" == removed(response["data"])
    assert "" == store.query("Tag.definition.delete()")["summary"]


@pytest.mark.parametrize(
    ("before", "after", "document", "expected"),
    [
        ("a: Int?", "a: Int", "{}", {"a": 0}),
        ("a: Int?", "a: Number = 5", "{}", {"a": 5}),
        ("a: Int?; b: Int?", "a: Int; b: Int", "{ b: 3 }", {"a": 0, "b": 3}),
        ("a: Int?; tmp: Int", "a: Int; tmp: Int", "{ tmp: 3 }", {"a": 0, "tmp": 3}),
        ("a: Int?; *: Any", "a: Int; *: Any", "{ tmp: 3 }", {"a": 0, "tmp": 3}),
        ("o: { a: Int?, b: Int }", "o: { a: Int, b: Int }", "{o: {b: 3}}", {"o": {"a": 0, "b": 3}}),
    ],
)
def test_hinted_correction_makes_a_field_required_and_keeps_all_values(
    before: str, after: str, document: str, expected: dict[str, object]
) -> None:
    store = EngineStore()
    push(store, f"collection C {{ {before} }}")
    store.data(f"C.create(Object.assign({document}, {{ id: 7 }}))")
    request = SchemaRequest("update", (("main.fsl", f"collection C {{ {after} }}"),))
    message = store.schema(request)["data"]["message"]
    assert "IDs 7 " in message
    assert "drop" not in message

    store.data("C(7)!.update(data).id", data=expected)
    push(store, f"collection C {{ {after} }}")

    assert expected == store.data("C.all().first()!.data")
