"""Hints for common mistakes: JavaScript habits in a query, and a renamed field in a schema."""

import re

import pytest

from faunadb.errors import QueryError
from support.fql.engine_store import EngineStore
from support.fql.real_store import RealStore
from support.fql.typed_library import ADMIN, library

ID_HINT = 'A string is accepted as an ID only if it holds a 64-bit integer, as in "123".'


@pytest.fixture(scope="module")
def books() -> EngineStore:
    return library()


def summary_of(books: EngineStore, text: str, *, typecheck: bool = False) -> str:
    return str(books.query(text, ADMIN, commit=False, typecheck=typecheck)["summary"])


@pytest.mark.parametrize(
    ("text", "message", "corrected"),
    [
        ('Book.where(b => b.title === "T")', "expression", 'Book.where(b => b.title == "T")'),
        ('Book.where(.title!=="T")', "expression", 'Book.where(.title!="T")'),
        ("const x = 1; x", "end-of-input", "let x = 1; x"),
        ("var x = 1; x", "end-of-input", "let x = 1; x"),
        ("if (true) { const x = 1; x }", "`}`", "if (true) { let x = 1; x }"),
    ],
)
def test_javascript_syntax_gets_a_correction(
    books: EngineStore, text: str, message: str, corrected: str
) -> None:
    error, hint = summary_of(books, text).split("\nhint: ")

    assert error.startswith(f"error: Expected {message}\n")
    assert f"\n1 | {corrected}\n" in hint
    assert 200 == books.query(corrected, ADMIN, commit=False)["status"]


@pytest.mark.parametrize("text", ["1 == = 1", "1 ==", "1 >== 1", "const 1", "constant x = 1"])
def test_other_syntax_error_gets_no_hint(books: EngineStore, text: str) -> None:
    summary = summary_of(books, text)

    assert summary.startswith("error: Expected ")
    assert "hint:" not in summary


@pytest.mark.parametrize("typecheck", [False, True])
def test_filter_on_a_set_suggests_where(books: EngineStore, *, typecheck: bool) -> None:
    summary = summary_of(books, "Book.all().filter(b => true)", typecheck=typecheck)
    assert "\nhint: Use `where()` to filter a set." in summary


@pytest.mark.parametrize(
    ("text", "action"),
    [
        ("Book.create({})", "create"),
        ("Book.create({ id: 2 })", "create_with_id"),
        ("Book.byId(1).update({})", "write"),
        ("Book.byId(1).delete()", "delete"),
    ],
)
def test_denied_write_names_the_privilege(books: EngineStore, text: str, action: str) -> None:
    summary = books.query(text, "library:server-readonly", commit=False)["summary"]
    assert f"\nhint: This needs the `{action}` privilege" in summary


@pytest.mark.parametrize(
    ("text", "message", "hint"),
    [
        ('Book.byId("abc")', "expected value for `id` of type ID, received String", ID_HINT),
        ('Book("abc")', "expected value for `id` of type ID, received String", ID_HINT),
        ('Set.paginate("abc")', "Cursor cursor is invalid or expired.", "Pass a cursor exactly"),
    ],
)
def test_malformed_string_keeps_its_message_and_gets_a_hint(
    books: EngineStore, text: str, message: str, hint: str
) -> None:
    response = books.query(text, ADMIN, commit=False)

    assert message == response["data"]["message"]
    assert f"\nhint: {hint}" in response["summary"]


@pytest.fixture
def tickets() -> RealStore:
    store = RealStore()
    store.schema("update", "collection Ticket { title: String; body: String }")
    store.data('Ticket.create({ title: "T", body: "B" }).id')
    return store


def first_hint(store: RealStore, members: str) -> str:
    """Push `Ticket` with `members`, and return the first hint of the error."""
    with pytest.raises(QueryError) as caught:
        store.schema("update", f"collection Ticket {{ {members} }}")
    return caught.value.message.split("\nhint: ")[1]


@pytest.mark.parametrize(
    ("members", "target"),
    [
        ("title: String; text: String", "text"),
        ("title: String; text: String?; migrations { add .text }", "text"),
        ("name: String; text: String; migrations { move .title -> .name }", "text"),
        ("title: String; text: String; other: Int?", "<new_name>"),
        ("title: String", "<new_name>"),
    ],
)
def test_missing_field_suggests_a_move_first(tickets: RealStore, members: str, target: str) -> None:
    assert f"`move .body -> .{target}`" in first_hint(tickets, members)


def test_suggested_move_keeps_the_data(tickets: RealStore) -> None:
    members = "title: String; text: String"
    step = re.findall(r"`(move .*?)`", first_hint(tickets, members))[0]

    tickets.schema("update", f"collection Ticket {{ {members}; migrations {{ {step} }} }}")

    assert "B" == tickets.data("Ticket.all().first()!.text")
