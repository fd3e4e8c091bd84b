"""The web console's protection of unsaved text, and of the outcomes of writes."""

import contextlib
from collections.abc import Iterator

import pytest
from playwright.sync_api import Route, expect

from support.browser import Tab
from support.console_pages import Database, open_collection, open_document, save, screenshot
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

FIELDS = "Document fields"
TEXT = '{ note: "unsaved" }'


@contextlib.contextmanager
def delayed(tab: Tab, part: str) -> Iterator[None]:
    """Hold back the queries that contain `part` until the end of the block."""
    held: list[Route] = []

    def hold(route: Route) -> None:
        if part in route.request.post_data_json["query"] and not is_released:
            held.append(route)
        else:
            route.continue_()

    is_released = False
    tab.page.route("**/query/1", hold)
    yield
    while not held:
        tab.page.wait_for_timeout(10)
    is_released = True
    for route in held:
        route.continue_()


def asks_before_unloading(tab: Tab) -> bool:
    return tab.page.evaluate("!dispatchEvent(new Event('beforeunload', { cancelable: true }))")


@pytest.fixture
def document(tab: Tab, database: Database) -> None:
    database.query("Thing.create({ id: '1', a: 1, b: 1, inner: { x: 1, y: 1 } })")
    open_document(tab, "1")


def stored(database: Database) -> str:
    return database.query("Object.toString(Thing.byId('1')!.data)")


def type_document(tab: Tab) -> tuple[str, str]:
    tab.write(FIELDS, TEXT)
    tab.click("History")
    return "Thing 1", FIELDS


def type_new_document(tab: Tab) -> tuple[str, str]:
    tab.click("New document")
    expect(tab.button("Create")).to_be_visible()
    tab.write(FIELDS, TEXT)
    return "New document in Thing", FIELDS


def type_schema(tab: Tab) -> tuple[str, str]:
    tab.go_to("Schema")
    tab.write("Schema file", TEXT)
    return "Schema change", "Schema file"


def type_query(tab: Tab) -> tuple[str, str]:
    tab.go_to("Query")
    tab.write("Query", TEXT)
    return "Query", "Query"


@pytest.mark.usefixtures("document")
@pytest.mark.parametrize("type_text", [type_document, type_new_document, type_schema, type_query])
def test_every_unsaved_text_is_guarded_on_every_page(tab: Tab, type_text) -> None:
    assert not asks_before_unloading(tab)
    title, editor = type_text(tab)
    assert asks_before_unloading(tab)
    tab.go_to("Databases")
    assert asks_before_unloading(tab)

    tab.click("Sign out")
    screenshot(tab, "sign-out")
    tab.dialog.get_by_role("link", name=title).click()
    expect(tab.editor(editor)).to_have_text(TEXT)

    tab.click("Sign out")
    tab.confirm("Discard and sign out")
    assert not asks_before_unloading(tab)


@pytest.mark.usefixtures("document")
def test_text_outlives_the_deletion_of_its_document(tab: Tab, database: Database) -> None:
    tab.write(FIELDS, TEXT)
    database.query("Thing.byId('1')!.delete()")
    expect(tab.page.get_by_text("It was deleted.")).to_be_visible()
    expect(tab.editor(FIELDS)).to_be_focused()
    screenshot(tab, "deleted")

    tab.click("Create it again")

    expect(tab.page.get_by_text("Unsaved changes")).to_be_hidden()
    assert TEXT == stored(database)


@pytest.mark.usefixtures("document")
def test_text_typed_during_a_save_stays_unsaved(tab: Tab, database: Database) -> None:
    tab.write(FIELDS, "{ a: 2 }")
    with delayed(tab, "updateData"):
        tab.click("Save")
        tab.write(FIELDS, "{ a: 3 }")
    expect(tab.button("Save")).to_be_enabled()
    assert "{ a: 2 }" == stored(database)

    save(tab)

    assert "{ a: 3 }" == stored(database)
    assert not asks_before_unloading(tab)


@pytest.mark.usefixtures("document")
def test_changes_of_different_fields_are_both_kept(tab: Tab, database: Database) -> None:
    tab.write(FIELDS, "{ a: 2, b: 1, inner: { x: 2, y: 1 } }")

    with delayed(tab, "updateData"):
        tab.click("Save")
        database.query("Thing.byId('1')!.update({ b: null, c: 3, inner: { y: 3 } })")

    expect(tab.page.get_by_text("Unsaved changes")).to_be_hidden()
    assert "{ a: 2, inner: { x: 2, y: 3 }, c: 3 }" == stored(database)


@pytest.mark.usefixtures("document")
@pytest.mark.parametrize(("choice", "kept"), [("Keep my values", 2), ("Keep their values", 3)])
def test_conflict_concerns_only_the_field_that_both_changed(
    tab: Tab, database: Database, choice: str, kept: int
) -> None:
    tab.write(FIELDS, "{ a: 2, b: 1, inner: { x: 2, y: 1 } }")
    database.query("Thing.byId('1')!.update({ b: 3, inner: { x: 3 } })")
    expect(tab.page.get_by_text("You both changed inner.x.")).to_be_visible()

    tab.click(choice)
    save(tab)

    assert f"{{ a: 2, b: 3, inner: {{ x: {kept}, y: 1 }} }}" == stored(database)


@pytest.mark.parametrize(
    ("rest", "outcome"), [("", "succeeded, with 1 write op"), ("; abort(7)", "aborted with 7")]
)
def test_outcome_of_a_query_is_shown_after_leaving_its_page(
    tab: Tab, rest: str, outcome: str
) -> None:
    tab.write("Query", "Thing.create({ n: 1 })" + rest)
    with delayed(tab, "Thing.create"):
        tab.click("Run")
        tab.go_to("Databases")
        assert asks_before_unloading(tab)
        tab.go_to("Query")
        expect(tab.button("Run")).to_be_disabled()
        tab.go_to("Databases")

    expect(tab.page.get_by_text(outcome)).to_be_visible()
    screenshot(tab, "outcome")
    tab.go_to("Query")
    output = tab.page.get_by_label("Output")
    expect(output).to_contain_text("Aborted with 7" if rest else "1 write op")
    tab.run("abort(8)")
    expect(tab.page.get_by_text(outcome)).to_be_hidden()


def test_outcome_of_a_new_document_is_shown_without_leaving_the_next_page(tab: Tab) -> None:
    open_collection(tab, "Thing")
    type_new_document(tab)
    with delayed(tab, "createData"):
        tab.click("Create")
        tab.go_to("Databases")

    expect(tab.page.get_by_text("was created")).to_be_visible()
    expect(tab.page.get_by_role("heading", name="Child databases")).to_be_visible()
    assert not asks_before_unloading(tab)


def test_result_does_not_reach_the_next_user(tab: Tab, database: Database) -> None:
    tab.write("Query", "'private'")
    response = tab.page.expect_response(lambda each: "private" in (each.request.post_data or ""))
    with response, delayed(tab, "private"):
        tab.click("Run")
        tab.click("Sign out")
        tab.confirm("Discard and sign out")
        tab.sign_in(f"{database.secret}:server-readonly")

    tab.go_to("Databases")
    tab.go_to("Query")
    expect(tab.page.get_by_text("Results appear here")).to_be_visible()


def test_enter_never_replaces_what_was_typed(tab: Tab) -> None:
    options = tab.page.get_by_role("option")
    tab.write("Query", "let n = 1; ")
    tab.page.keyboard.type("n")
    expect(options.first).to_be_visible()
    tab.page.wait_for_timeout(100)  # The editor ignores keys just after it opens the list.
    tab.page.keyboard.press("Enter")
    tab.page.keyboard.type("Thin")
    expect(options.first).to_contain_text("Thing")
    tab.page.wait_for_timeout(100)
    tab.page.keyboard.press("Tab")

    expect(tab.editor("Query").locator(".cm-line")).to_have_text(["let n = 1; n", "Thing"])
