"""What `x-performance-hints: true` tells about a query (errors.yaml, performance_hints)."""

from typing import Any

import pytest

from faunadb.errors import QueryError
from faunadb.fql.compile import compile_query
from faunadb.fql.evaluate import run
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.state import Context, LogLine
from faunadb.fql.runtime.summary import explain, notes
from support.fql.memory_view import MemoryDatabase

LINK = "https://docs.fauna.com/performance_hint/"
SETUP = (
    """Collection.create({ name: "Book", alias: "Tome",
         computed_fields: { long: { body: "b => b.pages > 500" } },
         indexes: { byAuthor: { terms: [{ field: "author" }], values: [{ field: "title" }] },
                    byYear: { terms: [{ field: "year" }] } } })
       Role.create({ name: "reader", privileges: { resource: "Book", actions: {
         read: "b => Book.where(.year == 1).toArray().length == 0" } } })""",
    """Book.create({ id: 1, author: "Ann", title: "A", year: 1990, pages: 90, at: { page: 1 } })
       Book.create({ id: 2, author: "Ann", title: "B", year: 1991, pages: 91, at: { page: 2 } })""",
)


def whole(name: str) -> str:
    return (
        f"full_set_read - Using {name}() causes the full set to be read. See {LINK}full_set_read."
    )


def scan(name: str, coll: str = "Book") -> str:
    return (
        f"collection_scan - Using {name}() on collection {coll} can cause a read of every document."
        f" See {LINK}collection_scan."
    )


def uncovered(said: str) -> str:
    return f"non_covered_document_read - {said} See {LINK}non_covered_document_read."


def field(name: str, index: str = "Book.byAuthor") -> str:
    return uncovered(f".{name} is not covered by the {index} index.")


def ask(text: str, *, hints: bool = True, role: str = "admin") -> tuple[LogLine, ...]:
    database = MemoryDatabase()
    for setup in SETUP:
        _run(database, setup, Context())
    roles = () if role == "admin" else (role,)
    context = Context(role="" if roles else role, roles=roles, hints=hints)
    return _run(database, text, context)


def _run(database: MemoryDatabase, text: str, context: Context) -> tuple[LogLine, ...]:
    view: Any = database.view()
    found = run(compile_query(text, view.schema), [], view, context, Budget(100_000))
    view.commit()
    return found.log


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("Book.all().toArray().length", [(whole("toArray"), "()")]),
        ("Book.byYear(1990).map(.id).order(desc(x => x)).first()",
         [(whole("order"), "(desc(x => x))")]),
        ("Book.all().take(99).count()", []),
        ("Book.all().take(100).count()", [(whole("count"), "()")]),
        ("[1, 2].toSet().concat(Set.single(3)).count()", []),
        ("[1, 2].toSet().concat(Book.all().map(.id)).count()", [(whole("count"), "()")]),
        ("Book.where(.year == 1990).map(.id)", [(scan("where"), "(.year == 1990)")]),
        ("Tome.firstWhere(.year == 1990)!.id", [(scan("firstWhere", "Tome"), "(.year == 1990)")]),
        ('Key.where(.role == "admin").isEmpty()',
         [(scan("where", "Key"), '(.role == "admin")')]),
        ("Book.all().where(.year == 1990).map(.id)", []),
        # what the index has is not read from the document, whatever else is
        ('Book.byAuthor("Ann").map(b => [b.title, b.author, b.id])', []),
        ('Book.byAuthor("Ann").map(b => b.title + b.pages)', [(field("pages"), "pages")]),
        ('Book.byAuthor("Ann") { title, pages }', [(field("pages"), "pages")]),
        ('Book.byAuthor("Ann").map(b => b["pages"])', [(field("pages"), '["pages"]')]),
        ("Tome.byYear(1990)", [(uncovered("Full documents returned from Tome.byYear."), "(1990)")]),
        ("Book.byYear(1990).pageSize(5).reverse().map(b => [b])",
         [(uncovered("Full documents returned from Book.byYear."), "(1990)")]),
        (('let a = Book.byAuthor("Ann").first()!\nlet b = Book.byYear(1990).first()!\n'
          "[a.title, b.year, b.title, a.pages]"),
         [(uncovered("`.pages` is not covered by the following indexes: "
                     "[Book.byAuthor,Book.byYear]."), "pages")]),
        ("Book.byId(1)!.pages + Book.all().first()!.pages", []),
        ("Book.byId(1)", []),
    ],
)  # fmt: skip
def test_hints(text: str, told: list[tuple[str, str]]) -> None:
    """Each is told once, at the call or the field that reads more than it needs."""
    own = [line for line in ask(text) if line.source == "*query*"]
    assert told == [(line.text, text[slice(*line.span)]) for line in own]
    assert () == ask(text, hints=False)


def test_a_computed_field_reads_for_itself() -> None:
    """It is no field that an index could have; what its function reads is."""
    (line,) = ask('Book.byAuthor("Ann").first()!.long')
    assert (field("pages"), "*computed_field:Book:long*") == (line.text, line.source)


def test_hints_come_behind_the_log() -> None:
    """They are drawn like `dbg`, under a word of their own."""
    text = "let n = Book.all().count()\nlog(n)\nn"
    drawn = notes(ask(text), text, MemoryDatabase().view().schema)

    assert drawn == (
        f"info at *query*:2: 2\n\nperformance_hint: {whole('count')}\nat *query*:1:25\n  |\n"
        "1 | let n = Book.all().count()\n  |                         ^^\n  |"
    )


def test_an_error_has_its_hints_too() -> None:
    """What was found until then stands behind the error."""
    with pytest.raises(QueryError) as caught:
        ask("Book.all().count() / 0")
    said = explain(caught.value, "Book.all().count() / 0", MemoryDatabase().view().schema)
    assert whole("count") in said


def test_rights_give_no_hints() -> None:
    """What a role's predicate reads is not the query's doing."""
    assert () == ask("Book.all().first()!.id", role="reader")
