"""Cursors come back from clients: only ours are believed, and they give no rights."""

import base64
from typing import Any

import msgspec
import pytest

from faunadb.errors import QueryError
from faunadb.fql.auth.authenticate import authenticate
from faunadb.fql.compile import compile_query, compiler_of
from faunadb.fql.evaluate import run
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.state import Context
from faunadb.fql.wire.result import PageResult
from support.fql.memory_view import MemoryDatabase

KEY = b"k" * 32
OURS = Context(cursor_key=KEY, incarnation=b"one")


@pytest.fixture(name="database")
def _database() -> MemoryDatabase:
    database = MemoryDatabase()
    for text in (
        'Collection.create({ name: "N" })',
        "Array.sequence(0, 5).forEach(i => N.create({ id: i, n: i }))",
    ):
        ask(database, text)
    return database


def ask(database: MemoryDatabase, text: str, context: Context = OURS) -> Any:
    view: Any = database.view()
    found = run(compile_query(text, view.schema), [], view, context, Budget(1_000_000))
    view.commit()
    return found.result


def first_cursor(database: MemoryDatabase) -> str:
    page = ask(database, "N.all().pageSize(2).map(.n)")
    assert isinstance(page, PageResult)
    assert page.after is not None
    return page.after.text


def first_cursor_of_documents(database: MemoryDatabase) -> str:
    page = ask(database, "N.all().pageSize(2)")
    assert isinstance(page, PageResult)
    assert page.after is not None
    return page.after.text


def resume(database: MemoryDatabase, cursor: str, context: Context = OURS) -> Any:
    return ask(database, f'Set.paginate("{cursor}")', context)["data"]


def test_the_next_page_is_of_the_first_pages_time(database: MemoryDatabase) -> None:
    """What is written between two pages is not seen by the second."""
    cursor = first_cursor(database)
    ask(database, "N(2)!.update({ n: 100 })")
    assert [2, 3] == resume(database, cursor)


def test_what_a_page_is_joined_with_is_readable_on_every_page(database: MemoryDatabase) -> None:
    """The page's time asks for no right to the past of what its documents lead to."""
    ask(database, 'Collection.create({ name: "Owner" })')
    ask(database, "Owner.create({ id: 1, n: 9 })")
    ask(database, "N.all().forEach(n => n.update({ owner: Owner(1) }))")
    ask(
        database,
        """Role.create({ name: "reader", privileges: [
          { resource: "N", actions: { read: true } },
          { resource: "Owner", actions: { read: true } }] })""",
    )
    view: Any = database.view()
    compiler = compiler_of(view.schema)
    reader = authenticate(view, OURS, compiler, None, "@role/reader", 1_000_000)
    page = ask(database, "N.all().pageSize(2).map(n => n.owner?.n)", reader)
    assert [9, 9] == page.data
    assert [9, 9] == resume(database, page.after.text, reader)


def test_a_document_of_a_later_page_is_written_as_it_is_now(database: MemoryDatabase) -> None:
    """The page's time chooses the documents; what is done to them counts from today."""
    cursor = first_cursor_of_documents(database)
    add = f'Set.paginate("{cursor}").data.forEach(d => d.update({{ n: d.n + 10, z: 1 }}))'
    for _ in range(3):
        ask(database, add)
    assert [32, 33] == ask(database, "[N(2)!.n, N(3)!.n]")
    seen = f'Set.paginate("{cursor}").data.map(d => {{ d.update({{ z: 5 }})\n d.z }})'
    assert [5, 5] == ask(database, seen)


def test_pages_of_a_writing_query_see_its_writes(database: MemoryDatabase) -> None:
    """A cursor that was made before its transaction had a time is fixed by its first use."""
    page = ask(database, "N.create({ id: 7, n: 7 })\nN.all().pageSize(5).map(.n)")
    assert [7] == resume(database, page.after.text)


def test_what_a_writing_query_sorted_stays_sorted(database: MemoryDatabase) -> None:
    """A document that changes its place between two pages is neither lost nor shown twice."""
    ordered = "N.all().order(desc(.n)).map(.id.toString())"
    page = ask(database, f"N(0)!.update({{ n: 0 }})\n{ordered}.concat([9].toSet()).pageSize(2)")
    ask(database, "N(0)!.update({ n: 100 })")
    assert ["2", "1"] == resume(database, page.after.text)


@pytest.mark.parametrize("at", range(0, 90, 7))
def test_a_changed_cursor_is_refused(database: MemoryDatabase, at: int) -> None:
    """One other bit anywhere makes it somebody else's."""
    raw = bytearray(base64.b64decode(first_cursor(database)))
    raw[at % len(raw)] ^= 1
    with pytest.raises(QueryError) as caught:
        resume(database, base64.b64encode(bytes(raw)).decode())
    assert "invalid_cursor" == caught.value.code


@pytest.mark.parametrize(
    "context",
    [
        Context(cursor_key=b"other" * 7, incarnation=b"one"),
        Context(cursor_key=KEY, incarnation=b"two"),
    ],
)
def test_another_cluster_refuses_it(database: MemoryDatabase, context: Context) -> None:
    """Another key or another incarnation does not know the cursor (SAFETY 25)."""
    with pytest.raises(QueryError) as caught:
        resume(database, first_cursor(database), context)
    assert "invalid_cursor" == caught.value.code


def test_a_cursor_gives_no_rights(database: MemoryDatabase) -> None:
    """The next page is read with the rights of who asks for it."""
    client = Context(role="client", cursor_key=KEY, incarnation=b"one")
    assert [] == resume(database, first_cursor(database), client)


@pytest.mark.parametrize("shape", ["", ".map(.n)", ".concat(N.all())", ".where(.n > 0).take(9)"])
def test_a_cursor_opens_no_index(database: MemoryDatabase, shape: str) -> None:
    """Who may read nothing of a collection is refused as when he asks its index."""
    ask(database, 'N.definition.update({ indexes: { all2: { values: [{ field: "n" }] } } })')
    page = ask(database, f"N.all2(){shape}.pageSize(2)")
    with pytest.raises(QueryError, match=r"Insufficient privileges to read from collection N\."):
        resume(database, page.after.text, msgspec.structs.replace(OURS, role="client"))


def test_a_size_is_looked_at_before_the_cursor(database: MemoryDatabase) -> None:
    """So both wrong are a wrong size."""
    with pytest.raises(QueryError, match="expected `size` to be between 1 and 16000"):
        ask(database, 'Set.paginate("x", 0)')


def test_an_event_source_is_no_cursor(database: MemoryDatabase) -> None:
    """Tokens of one kind are not taken for the other."""
    token = ask(database, "N.all().eventSource()").token
    with pytest.raises(QueryError) as caught:
        resume(database, token)
    assert "invalid_cursor" == caught.value.code
