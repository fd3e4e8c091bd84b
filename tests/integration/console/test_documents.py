"""Viewing and editing documents in the web console."""

import pytest
from playwright.sync_api import expect

from support.browser import Tab
from support.console_pages import (
    CODE,
    Database,
    open_collection,
    open_document,
    save,
    screenshot,
)
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

MARKUP = '<img src="http://evil.example/x" onerror="alert(1)"><script>alert(1)</script>'


def test_editing_preserves_the_type_of_every_value(tab: Tab, database: Database) -> None:
    values = [
        *({"@long": "9007199254740993"}, {"@int": "-1"}, {"@bytes": "AP8="}),
        *({"@double": "1.0"}, {"@double": "1.0E-7"}, {"@double": "NaN"}, {"@date": "2024-02-29"}),
        {"@time": "2024-02-29T01:02:03.123456789Z"},
        {"@ref": {"id": "9", "coll": {"@mod": "Thing"}}},
        {"@object": {"@int": "text", "__proto__": None, "a b": [True]}},
        *("\u202e\u2028\n😀", CODE),
    ]
    database.query(
        "Thing.create({ id: '1', values: values, nested: { gone: 1, kept: 2 },"
        "  ttl: Time('2999-01-01T00:00:00Z') })",
        values=[*values, "old"],
    )
    before = database.query("Thing.byId('1')")["@doc"]
    open_document(tab, "1")
    expect(tab.editor("Document fields")).to_contain_text("gone: 1")
    text = tab.editor("Document fields").inner_text()

    tab.write("Document fields", text.replace('"old"', '"new"').replace("gone: 1,", ""))
    save(tab)

    after = database.query("Thing.byId('1')")["@doc"]
    assert [*before["values"][:-1], "new"] == after["values"]
    assert ({"kept": {"@int": "2"}}, before["ttl"]) == (after["nested"], after["ttl"])


def test_concurrent_change_is_not_overwritten_silently(tab: Tab, database: Database) -> None:
    database.query("Thing.create({ id: '1', color: 'red' })")
    open_document(tab, "1")
    tab.write("Document fields", '{ color: "green" }')
    database.query("Thing.byId('1')!.update({ color: 'blue' })")

    tab.click("Save")
    expect(tab.page.locator(".diff .added")).to_contain_text("blue")
    assert "blue" == database.query("Thing.byId('1')!.color")
    screenshot(tab, "conflict")

    tab.click("Keep my values")
    save(tab)
    assert "green" == database.query("Thing.byId('1')!.color")
    tab.click("History")
    expect(tab.page.locator(".diff .added", has_text="color")).to_contain_text(
        ["green", "blue", "red"]
    )


def test_documents_are_created_paged_and_deleted(tab: Tab, database: Database) -> None:
    database.query("Array.sequence(1, 52).forEach(n => Thing.create({ id: ID(n) }))")
    tab.go_to("Collections")
    expect(tab.rows("Documents")).to_have_count(50)
    tab.click("Next")
    expect(tab.rows("Documents")).to_contain_text(["51"])

    tab.click("New document")
    tab.write("Document fields", "{ total: 1 + 1 }")
    tab.click("Create")
    expect(tab.marked_error).to_have_text("+")
    tab.write("Document fields", "{ total: 2 }")
    tab.click("Create")
    expect(tab.rows("Documents")).to_have_count(2)

    tab.click("Delete")
    tab.confirm("Cancel")
    assert {"@int": "52"} == database.query("Thing.all().count()")
    tab.click("Delete")
    tab.confirm("Delete")
    expect(tab.rows("Documents")).to_have_count(1)
    assert {"@int": "51"} == database.query("Thing.all().count()")


def test_template_of_a_new_document_is_valid(tab: Tab, database: Database) -> None:
    required = [
        *("String", "Int", "Long", "Double", "Number", "Boolean", "Time", "Date", "Bytes"),
        *("Array<Int | String>", '"a | b" | "c"', "[Int, String]", "1 | 2"),
        '{ a: Int, "b, c": { d: Time }, e: String?, *: Any }',
    ]
    fields = {f"f{number}": {"signature": each} for number, each in enumerate(required)}
    fields |= {"owner": {"signature": "Ref<Thing>?"}, "stock": {"signature": "Int", "default": "7"}}
    database.query("Collection.create({ name: 'Item', fields: fields })", fields=fields)
    open_collection(tab, "Item")

    tab.click("New document")
    expect(tab.editor("Document fields")).to_contain_text('// owner: Thing.byId(""),')
    screenshot(tab, "template")
    tab.click("Create")

    expect(tab.rows("Documents")).to_have_count(1)
    assert [{"@int": "7"}, "a | b"] == database.query(
        "let i = Item.all().first()!; [i.stock, i.f10]"
    )


def test_hostile_content_is_shown_as_text(tab: Tab, database: Database) -> None:
    tab.go_to("Collections")
    tab.click("Live events")
    expect(tab.page.get_by_text("Listening")).to_be_visible()
    fields = {MARKUP: MARKUP, "link": "javascript:alert(1)", "constructor": CODE}
    database.query("Thing.create(Object.assign({ id: '1' }, fields))", fields=fields)
    injected = tab.page.locator("main img, main script, a[href^=javascript]")

    expect(tab.table("Events")).to_contain_text("<script>alert(1)</script>")
    expect(injected).to_have_count(0)
    screenshot(tab, "events")
    tab.click("Documents")
    expect(tab.table("Documents").get_by_text(MARKUP)).to_have_count(2)
    tab.follow("1")
    expect(tab.editor("Document fields")).to_contain_text("<script>alert(1)</script>")
    expect(injected).to_have_count(0)

    tab.page.evaluate("name => location.hash = `#/data/${encodeURIComponent(name)}`", CODE)
    expect(tab.alert).to_be_visible()
    assert {"@int": "1"} == database.query("Thing.all().count()")


def test_id_and_ttl_of_a_new_document_are_its_own(tab: Tab, database: Database) -> None:
    open_collection(tab, "Thing")
    tab.click("New document")
    tab.write("Document fields", '{ id: "7", ttl: Time("2999-01-01T00:00:00Z"), n: 1 }')
    tab.click("Create")
    expect(tab.page.get_by_text("Expires 2999-01-01")).to_be_visible()
    assert {"n": {"@int": "1"}} == database.query("Thing.byId('7')!.data")

    tab.write("Document fields", "{ n: 1, ttl: null }")
    tab.click("Save")
    expect(tab.alert).to_contain_text("To change a document's ttl, use a query")


def test_refused_value_is_named_with_its_rule(tab: Tab) -> None:
    open_collection(tab, "Thing")
    tab.click("New document")
    for fields, message in [
        ('a: { b: [1, Date("2025-02-30")] }', 'a.b[1] cannot be Date("2025-02-30"). Write a date'),
        ('ok: Date("2025-02-03"), at: Time("noon")', 'field at cannot be Time("noon")'),
        ('owner: Thing.byId("")', "field owner cannot be"),
        ("color: red", "field color cannot be red. Write text in double quotes."),
        ("n: 99999999999999999999", "at most 64 bits"),
        ("n: Long(1)", "Write only the number"),
        ("ts: 1", "name ts is reserved"),
    ]:
        tab.write("Document fields", f"{{ {fields} }}")
        tab.click("Create")
        expect(tab.alert).to_contain_text(message)


def test_open_document_and_its_history_follow_other_clients(tab: Tab, database: Database) -> None:
    database.query("Thing.create({ id: '1', n: 1 })")
    open_document(tab, "1")
    database.query("Thing.byId('1')!.update({ n: 2 })")
    expect(tab.editor("Document fields")).to_contain_text("n: 2")

    tab.click("History")
    for number in (3, 4):
        database.query(f"Thing.byId('1')!.update({{ n: {number} }})")
    versions = tab.page.locator(".diff .added", has_text="n:")
    expect(versions).to_contain_text(["n: 4", "n: 3", "n: 2", "n: 1"])

    database.query("Thing.byId('1')!.delete()")
    expect(tab.page.get_by_text("Document not found")).to_be_visible()


def test_forbidden_document_and_history_say_so(anonymous: Tab, database: Database) -> None:
    tab = anonymous
    database.query(
        "Role.create({ name: 'reader', privileges: [{ resource: 'Thing',"
        "  actions: { read: 'thing => thing.n > 0' } }] });"
        "Thing.create({ id: '1', n: 1 }); Thing.create({ id: '2', n: 0 })"
    )
    database.query("Thing.byId('1')!.update({ n: 2 })")
    tab.sign_in(database.query("Key.create({ role: 'reader' }).secret"))

    tab.page.evaluate("location.hash = '#/data/Thing/2'")
    expect(tab.page.get_by_text("No permission")).to_be_visible()
    tab.follow("1")
    tab.click("History")
    expect(tab.page.get_by_text("may not read earlier versions")).to_be_visible()
    expect(tab.page.get_by_role("list", name="Versions")).not_to_contain_text("created")


def test_failing_computed_field_names_its_document(tab: Tab, database: Database) -> None:
    database.query("Thing.create({ id: '1', n: 1 }); Thing.create({ id: '2', note: 'no n' })")
    database.query(
        "Thing.definition.update({ computed_fields: { next: { body: 't => t.n + 41' } } })"
    )
    open_collection(tab, "Thing")

    expect(tab.rows("Documents")).to_contain_text(["42", "no n"])
    expect(tab.page.get_by_text("next fails for document 2:")).to_be_visible()
    screenshot(tab, "computed")
    tab.follow("2")
    expect(tab.editor("Document fields")).to_contain_text("no n")
