"""A computed field that fails for some documents, on each screen of the web console."""

import json

import pytest
from playwright.sync_api import expect

from support.browser import Tab
from support.console_pages import (
    Database,
    download,
    edit,
    expect_ids,
    open_collection,
    save,
    screenshot,
    search,
    set_filter,
)
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser, pytest.mark.usefixtures("ratios")]

SCHEMA = """
collection Ratio {
  a: Int
  b: Int
  name: String
  compute ratio = (d => d.a / d.b)
  compute twice = (d => d.a * 2)
}
collection Owner {
  compute all = (_ => Ratio.all())
}
role reader { privileges Ratio { read } }
"""
FAILURE = "ratio fails for document 2: Attempted integer division by zero."


@pytest.fixture
def ratios(database: Database) -> None:
    database.push(SCHEMA)
    database.query(
        "Ratio.create({ id: '1', a: 777, b: 7, name: 'good' });"
        "Ratio.create({ id: '2', a: 444, b: 0, name: 'bad' });"
        "Ratio.create({ id: '3', a: 5, b: 1, name: 'fine' });"
        "Owner.create({ id: '9', note: 'old', inner: { list: [Ratio.byId('2')] } }).id"
    )


def test_table_search_filter_and_sort_lose_only_the_failing_cell(tab: Tab) -> None:
    open_collection(tab, "Ratio")
    expect(tab.rows("Documents")).to_contain_text(["111", "division by zero.888", "fine"])
    screenshot(tab, "failing-cell")
    for words, found in [("111", 1), ("888", 2), ("fine", 3)]:
        search(tab, words)
        expect_ids(tab, found)
        expect(tab.page.get_by_text(FAILURE)).to_be_visible()
    search(tab, "")
    tab.click("Sort by ratio")
    expect_ids(tab, 3, 1, 2)
    tab.click("Filter")
    set_filter(tab, "ratio", "is more than", "9", "number")
    expect_ids(tab, 1)


def test_download_has_every_value_but_the_failing_one(tab: Tab) -> None:
    open_collection(tab, "Ratio")

    rows = json.loads(download(tab, "JSON"))

    error = "Error: Attempted integer division by zero."
    found = [(row["id"], row["name"], row["ratio"], row["twice"]) for row in rows]
    assert [("1", "good", 111, 1554), ("2", "bad", error, 888), ("3", "fine", 5, 10)] == found
    expect(tab.dialog).to_contain_text(FAILURE)
    tab.confirm("Close")
    tab.follow("Owner")
    expect_ids(tab, 9)
    [owner] = json.loads(download(tab, "JSON"))
    assert ["1", "2", "3"] == [each["id"] for each in owner["all"]["data"]]


def test_role_without_access_to_the_schema_gets_the_same_cells(
    anonymous: Tab, database: Database
) -> None:
    tab = anonymous
    tab.sign_in(database.query("Key.create({ role: 'reader' }).secret"))

    tab.page.evaluate("location.hash = '#/data/Ratio'")

    expect(tab.rows("Documents")).to_contain_text(["111", "division by zero.888", "fine"])
    expect(tab.page.get_by_text(FAILURE)).to_be_visible()
    assert [1554, 888, 10] == [row["twice"] for row in json.loads(download(tab, "JSON"))]


def test_field_that_fails_in_many_documents_is_left_out(tab: Tab, database: Database) -> None:
    database.query(
        "Set.sequence(10, 110).forEach(n => Ratio.create({ id: ID(n), a: 1, b: 0, name: 'x' }))"
    )
    open_collection(tab, "Ratio")
    expect(tab.rows("Documents")).to_have_count(50)

    search(tab, "fine")

    expect_ids(tab, 3)
    expect(tab.page.get_by_text("and many more, so it is left out")).to_be_visible()


def test_referring_document_is_opened_edited_and_deleted(tab: Tab, database: Database) -> None:
    open_collection(tab, "Owner")
    tab.follow("9")
    edit(tab, "Document fields", "old", "new")
    save(tab)
    stored = database.query("let o = Owner.byId('9')!; [o.note, o.inner.list[0].name]")
    assert ["new", "bad"] == stored
    tab.click("History")
    expect(tab.page.get_by_label("Versions")).to_contain_text('Ratio.byId("2")')

    tab.click("Fields")
    tab.click("Delete")
    tab.confirm("Delete")

    assert [] == database.query("Owner.all().toArray()")


@pytest.mark.parametrize("role", ["admin", "reader"])
def test_events_continue_past_the_failing_field(
    anonymous: Tab, database: Database, role: str
) -> None:
    tab = anonymous
    tab.sign_in(database.query("Key.create({ role: role }).secret", role=role))
    tab.page.evaluate("location.hash = '#/data/Ratio'")
    tab.click("Live events")
    expect(tab.page.get_by_text("Listening")).to_be_visible()

    database.query("Ratio.byId('2')!.update({ name: 'worse' }).id")
    database.query("Ratio.byId('2')!.delete(); null")
    database.query("Ratio.create({ a: 1, b: 1, name: 'later' }).id")

    expect(tab.rows("Events")).to_contain_text(['+name: "later"', "remove", '+name: "worse"'])
