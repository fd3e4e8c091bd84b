"""Large and deleted documents in the web console."""

import pytest
from playwright.sync_api import expect

from support.browser import Tab
from support.console_pages import Database, edit, open_collection, open_document, save, screenshot
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

FIELDS = "Document fields"
CREATE = """Thing.create({
  id: '1', vector: Array.sequence(1000, 1384), text: long + 'first', title: 'end'
}).id"""
LONG = "word " * 200


def test_long_array_begins_folded_and_can_be_searched(tab: Tab, database: Database) -> None:
    database.query(CREATE, long=LONG)
    open_document(tab, "1")
    expect(tab.editor(FIELDS)).to_contain_text("vector: [384 lines]")
    database.query("Thing.byId('1')!.update({ title: 'changed' }).id")
    expect(tab.editor(FIELDS)).to_contain_text("changed")
    expect(tab.editor(FIELDS)).to_contain_text("vector: [384 lines]")
    tab.click("Find in the text")
    tab.page.keyboard.type("title")
    screenshot(tab, "folded")
    tab.page.keyboard.press("Escape")

    edit(tab, FIELDS, "1300", "7")
    expect(tab.editor(FIELDS).get_by_text("1301")).to_be_in_viewport()
    database.query("Thing.byId('1')!.update({ title: 'again' }).id")
    save(tab)

    expect(tab.editor(FIELDS).get_by_text("1301")).to_be_in_viewport()
    stored = database.query("Thing.byId('1')!.vector.map(.toString())")
    assert ["7" if number == 1300 else str(number) for number in range(1000, 1384)] == stored


def test_history_and_events_show_only_what_has_changed(tab: Tab, database: Database) -> None:
    open_collection(tab, "Thing")
    tab.click("Live events")
    expect(tab.page.get_by_text("Listening")).to_be_visible()
    database.query(CREATE, long=LONG)
    database.query(
        "let t = Thing.byId('1')!;"
        "t.update({ vector: t.vector.map(n => if (n == 1300) 7 else n), text: long + 'last' }).id",
        long=LONG,
    )
    changes = ["-vector[300]: 1300", "+vector[300]: 7", 'first"', 'last"']

    expect(tab.rows("Events")).to_have_count(2)
    expect(tab.rows("Events").first.locator(".diff div")).to_contain_text(changes)
    screenshot(tab, "event-changes")
    tab.follow("1")
    tab.click("History")
    versions = tab.page.get_by_label("Versions").get_by_role("listitem")
    expect(versions).to_have_count(2)
    expect(versions.first.locator(".diff div")).to_contain_text(changes)
    expect(versions.last).not_to_contain_text("1383")
    screenshot(tab, "history-changes")
    versions.last.get_by_role("button", name="Show 3 changes in full").click()
    expect(versions.last).to_contain_text("1383")


def test_history_of_a_deleted_document_opens(tab: Tab, database: Database) -> None:
    for query in (
        "create({ id: '1', n: 1 })",
        "byId('1')!.update({ n: 2 })",
        "byId('1')!.delete()",
    ):
        database.query(f"Thing.{query}")

    tab.page.evaluate("location.hash = '#/data/Thing/1'")
    expect(tab.page.get_by_text("Document not found")).to_be_visible()
    tab.click("History")

    versions = tab.page.get_by_label("Versions")
    expect(versions.locator(".badge")).to_have_text(["deleted", "updated", "created"])
    expect(versions.locator(".diff")).to_have_text(["-n: 2", "-n: 1+n: 2", "+n: 1"])
    screenshot(tab, "deleted-history")
    tab.page.evaluate("location.hash = '#/data/Thing/2'")
    tab.click("History")
    expect(tab.page.get_by_text("retains no version")).to_be_visible()


def test_user_chooses_the_columns(tab: Tab, database: Database) -> None:
    database.query("Thing.create(fields)", fields={f"f{number}": "x" for number in range(60)})
    open_collection(tab, "Thing")
    headings = tab.table("Documents").get_by_role("columnheader")
    expect(headings).to_have_count(40)

    tab.click("Columns")
    tab.click("Show all")
    screenshot(tab, "columns")
    tab.confirm("Close")
    expect(headings).to_have_count(62)
    tab.click("Columns")
    tab.click("Hide all")
    for name in ("id", "f59"):
        tab.dialog.get_by_label(name, exact=True).check()
    tab.confirm("Close")

    tab.go_to("Query")
    open_collection(tab, "Thing")
    expect(headings).to_have_text(["id", "f59"])
