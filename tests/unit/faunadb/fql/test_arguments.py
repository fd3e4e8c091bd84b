"""Documents and modules that a request brings are judged by the schema."""

from typing import Any

import pytest

from faunadb.fql.syntax.diagnostics import InvalidQuery
from support.fql.memory_view import MemoryDatabase
from support.fql.specification import evaluate

P = {"@mod": "P"}
ROLE = {"@mod": "Role"}
MATH = {"@mod": "Math"}


class _Committing(MemoryDatabase):
    def commit(self, view: Any) -> None:
        view.commit()


@pytest.fixture(scope="module")
def database() -> _Committing:
    made = _Committing()
    evaluate(made, 'Collection.create({ name: "P" })', "admin", bytes)
    return made


@pytest.mark.parametrize(
    "value",
    [
        {"@doc": "P:7"},
        {"@ref": "P:7"},
        {"@ref": {"coll": P, "id": "7"}},
        {"@doc": {"coll": P, "id": "7", "name": "Ada"}},
    ],
)
def test_a_document_has_several_forms(database: _Committing, value: Any) -> None:
    """Drivers send back what they were given, old ones as text."""
    text = "let d = $0\nd.id.toString() + d.coll"
    found = evaluate(database, text, "admin", bytes, [value])
    assert "7P" == found[0]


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
def test_what_the_schema_lacks_is_refused(database: _Committing, value: Any, text: str) -> None:
    """At the placeholder, in the words of the original."""
    with pytest.raises(InvalidQuery) as refused:
        evaluate(database, "$0", "admin", bytes, [value])
    assert [text] == [problem.message for problem in refused.value.diagnostics]
