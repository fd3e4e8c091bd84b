"""What a push is told about files that name what does not exist."""

from typing import Any

import pytest

from faunadb.errors import QueryError
from faunadb.fql.compile import compiler_of
from faunadb.fql.runtime.state import Context
from faunadb.fql.schema_api.endpoints import SchemaAsked, answer_schema
from support.fql.memory_view import MemoryDatabase

FILES = {
    "access.fsl": "role clerk {\n  privileges Gone { read }\n  membership hello\n}\n",
    "main.fsl": "collection A {\n  b: Ref<Nope>?\n}\n\nfunction hello() { 1 }\n",
}
SAID = """\
error: Unknown type `Nope`
at main.fsl:2:10
  |
2 |   b: Ref<Nope>?
  |          ^^^^
  |
error: Resource `hello` does not exist
at access.fsl:3:14
  |
3 |   membership hello
  |              ^^^^^
  |
error: Resource `Gone` does not exist
at access.fsl:2:14
  |
2 |   privileges Gone { read }
  |              ^^^^
  |"""


def push(files: dict[str, str]) -> None:
    view: Any = MemoryDatabase().view()
    asked = SchemaAsked("validate", tuple(files.items()))
    answer_schema(asked, view, Context(), compiler_of(view.schema), 1_000_000)


def test_every_name_that_does_not_exist_is_shown() -> None:
    """In the file where it stands, all of them at once."""
    with pytest.raises(QueryError) as caught:
        push(FILES)
    assert SAID == caught.value.message


@pytest.mark.parametrize(
    ("field", "place"),
    [("*: Int", "2:6"), ("x: (Int) => Int", "2:6"), ("y: Int = null", "2:12")],
)
def test_a_type_or_default_is_shown_where_it_stands(field: str, place: str) -> None:
    """Not the name of its field, nor the whole collection."""
    with pytest.raises(QueryError) as caught:
        push({"main.fsl": f"collection A {{\n  {field}\n}}"})
    assert f"at main.fsl:{place}" == caught.value.message.split("\n")[1]


def test_files_may_name_each_other_in_any_order() -> None:
    """Names are looked for when all files were read."""
    roles = "role r {\n  privileges f { call }\n  membership A\n}"
    others = "collection A {\n  b: B?\n}\ncollection B {}\nfunction f() { 1 }"
    push({"a.fsl": roles, "b.fsl": others})
