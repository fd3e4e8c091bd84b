"""Performance hints, which a client enables with `x-performance-hints: true`."""

import pytest

from faunadb.errors import QueryError
from faunadb.fql.compile import compile_query
from faunadb.fql.evaluate import run
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.state import LogLine
from faunadb.fql.runtime.summary import summarize_error, summarize_log
from support.fql.engine_store import EngineStore
from support.fql.real_store import RealStore

LINK = '"Make queries use indexes" in the manual (docs/how-to/query-plans.md#'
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


def full_set_read(name: str) -> str:
    return (
        f"full_set_read - Using {name}() causes the full set to be read. See {LINK}full_set_read)."
    )


def collection_scan(name: str, coll: str = "Book") -> str:
    return (
        f"collection_scan - Using {name}() on collection {coll} can cause a read of every document."
        f" See {LINK}collection_scan)."
    )


def missing_index(value: str) -> str:
    return (
        "missing_index - This read can use an index if collection Book has "
        f"`index byPages {{ values [{value}] }}`. See {LINK}missing_index)."
    )


def uncovered(detail: str) -> str:
    return f"non_covered_document_read - {detail} See {LINK}non_covered_document_read)."


def uncovered_field(name: str, index: str = "Book.byAuthor") -> str:
    return uncovered(f".{name} is not covered by the {index} index.")


def log_lines(text: str, *, hints: bool = True) -> tuple[LogLine, ...]:
    database = RealStore()
    for setup in SETUP:
        _run(database, setup, Context())
    return _run(database, text, Context(hints=hints))


def _run(database: RealStore, text: str, context: Context) -> tuple[LogLine, ...]:
    view = database.view()
    evaluation = run(compile_query(text, view.schema), [], view, context, Budget(100_000))
    database.commit(view)
    return evaluation.log


@pytest.mark.sampled(6)
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Book.all().toArray().length", [(full_set_read("toArray"), "()")]),
        ("Book.byYear(1990).map(.id).order(desc(x => x)).first()",
         [(full_set_read("order"), "(desc(x => x))")]),
        *((f"Book.all().{name}(.pages)", [(full_set_read(name), "(.pages)")])
          for name in ("sum", "average", "groupBy")),
        *((f"Book.all().{name}(.pages)",
           [(full_set_read(name), "(.pages)"), (missing_index(value), "(.pages)")])
          for name, value in (("min", ".pages"), ("max", "desc(.pages)"))),
        ("Book.all().take(99).count()", []),
        ("Book.all().take(100).count()", [(full_set_read("count"), "()")]),
        ("[1, 2].toSet().concat(Set.single(3)).count()", []),
        ("[1, 2].toSet().concat(Book.all().map(.id)).count()", [(full_set_read("count"), "()")]),
        ("Book.where(.year == 1990).map(.id)", []),
        ("Book.where(.year != 1990).map(.id)", [(collection_scan("where"), "(.year != 1990)")]),
        ("Tome.firstWhere(.year != 1990)!.id",
         [(collection_scan("firstWhere", "Tome"), "(.year != 1990)")]),
        ('Key.where(.role == "admin").isEmpty()',
         [(collection_scan("where", "Key"), '(.role == "admin")')]),
        ("Book.all().where(.year == 1990).map(.id)", []),
        # Fields that the index covers are not read from the document.
        ('Book.byAuthor("Ann").map(b => [b.title, b.author, b.id])', []),
        ('Book.byAuthor("Ann").map(b => b.title + b.pages)', [(uncovered_field("pages"), "pages")]),
        ('Book.byAuthor("Ann") { title, pages }', [(uncovered_field("pages"), "pages")]),
        ('Book.byAuthor("Ann").map(b => b["pages"])', [(uncovered_field("pages"), '["pages"]')]),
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
def test_query_produces_expected_hints(text: str, expected: list[tuple[str, str]]) -> None:
    """Each hint appears once, at the call or field access that causes the extra reads."""
    query_lines = [line for line in log_lines(text) if line.source == "*query*"]
    assert expected == [(line.text, text[slice(*line.span)]) for line in query_lines]
    assert () == log_lines(text, hints=False)


def test_hint_for_a_computed_field_points_into_its_body() -> None:
    """An index cannot cover the computed field itself, only the fields that it reads."""
    (line,) = log_lines('Book.byAuthor("Ann").first()!.long')
    assert (uncovered_field("pages"), "*computed_field:Book:long*") == (line.text, line.source)


def test_hints_follow_the_log_in_the_summary() -> None:
    """They are rendered like `dbg` output, with the prefix `performance_hint`."""
    text = "let n = Book.all().count()\nlog(n)\nn"
    rendered = summarize_log(log_lines(text), text, RealStore().view().schema)

    assert rendered == (
        f"info at *query*:2: 2\n\nperformance_hint: {full_set_read('count')}\n"
        "at *query*:1:25\n  |\n"
        "1 | let n = Book.all().count()\n  |                         ^^\n  |"
    )


def test_error_summary_includes_hints() -> None:
    with pytest.raises(QueryError) as caught:
        log_lines("Book.all().count() / 0")
    summary = summarize_error(caught.value, "Book.all().count() / 0", RealStore().view().schema)
    assert full_set_read("count") in summary


def test_role_predicates_produce_no_hints() -> None:
    """The author of the query has no control over what a predicate reads."""
    store = EngineStore()
    for text in SETUP:
        store.data(text)

    summary = store.query("Book(1)!.title", "@role/reader", explain=True)["summary"]

    assert "" == summary
