"""Validation of the documents and modules in a request against the schema."""

from typing import Any

import pytest

from faunadb.fql.syntax.diagnostics import InvalidQuery
from support.fql.real_store import RealStore
from support.fql.specification import evaluate

P = {"@mod": "P"}
ROLE = {"@mod": "Role"}
MATH = {"@mod": "Math"}


@pytest.fixture(scope="module")
def database() -> RealStore:
    database = RealStore()
    evaluate(database, 'Collection.create({ name: "P" })', "admin", bytes)
    return database


@pytest.mark.parametrize(
    "value",
    [
        {"@doc": "P:7"},
        {"@ref": "P:7"},
        {"@ref": {"coll": P, "id": "7"}},
        {"@doc": {"coll": P, "id": "7", "name": "Ada"}},
    ],
)
def test_document_is_accepted_in_every_tagged_form(database: RealStore, value: Any) -> None:
    """Drivers send documents back as they received them. Old drivers use the string form."""
    text = "let d = $0\nd.id.toString() + d.coll"
    result = evaluate(database, text, "admin", bytes, [value])
    assert "7P" == result[0]


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ({"@mod": "Nope"}, "no such module 'Nope'"),
        ({"@doc": "P:x"}, "invalid document id 'x'"),
        ({"@doc": "Nope:7"}, "no such collection 'Nope'"),
        ({"@doc": "Role:r"}, "no such schema definition document 'r'"),
        ({"@ref": {"coll": P}}, "@ref field 'id' is required"),
        ({"@ref": {"coll": ROLE}}, "@ref field 'name' is required"),
        ({"@ref": {"coll": ROLE, "name": "r"}}, "no such schema object 'r'"),
        ({"@ref": {"coll": {"@mod": "Nope"}, "id": "7"}}, "no such module 'Nope'"),
        (
            {"@ref": {"coll": {"@mod": "Key"}, "id": "7", "x": {"@mod": "No"}}},
            "no such module 'No'",
        ),
        ({"@ref": {"coll": MATH, "id": "7"}}, "@ref field 'coll' requires a module value"),
    ],
)
def test_value_that_is_not_in_the_schema_is_rejected(
    database: RealStore, value: Any, text: str
) -> None:
    """The messages match Fauna's."""
    with pytest.raises(InvalidQuery) as caught:
        evaluate(database, "$0", "admin", bytes, [value])
    assert [text] == [diagnostic.message for diagnostic in caught.value.diagnostics]
