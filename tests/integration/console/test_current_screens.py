"""The screens of the web console follow other clients, or are marked as out of date."""

import re

import pytest
from playwright.sync_api import Browser, Route, expect

from support.browser import Tab, console_tab
from support.console_pages import (
    Database,
    edit,
    expect_ids,
    open_collection,
    open_document,
    screenshot,
)
from support.process.cluster import SECRET, MemberProcess
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

PLAIN = "collection Thing {\n  history_days 1\n}\n"
UNIQUE = PLAIN.replace("}", "  unique [.n]\n}")


def test_lists_follow_another_client(tab: Tab, database: Database) -> None:
    database.query("Array.sequence(1, 52).forEach(n => Thing.create({ id: ID(n), v: 'old' }))")
    tab.go_to("Collections")
    tab.click("Next")
    expect_ids(tab, 51)
    database.query("Thing.byId('51')!.update({ v: 'new' }); Collection.create({ name: 'Apple' })")
    expect(tab.rows("Documents")).to_contain_text(["new"])
    expect(tab.page.get_by_role("link", name="Apple")).to_be_visible()
    expect(tab.page.get_by_role("heading", name="Thing")).to_be_visible()

    database.query("Thing.byId('51')!.delete()")
    expect(tab.page.get_by_label("Position")).to_have_text("Page 150 documents")
    database.query("Thing.definition.delete()")
    expect(tab.alert).to_contain_text(re.compile("out of date.*no collection named Thing"))
    tab.page.evaluate("location.hash = '#/data/Nothing'")
    expect(tab.alert).to_contain_text("no collection named Nothing")

    for title, table, query in [
        ("Databases", "Child databases", "Database.create({ name: 'theirs' })"),
        ("Keys and roles", "Keys", "Key.create({ role: 'server', data: { name: 'theirs' } })"),
    ]:
        tab.go_to(title)
        expect(tab.page.get_by_text("This database has none").first).to_be_visible()
        database.query(query)
        expect(tab.rows(table)).to_contain_text(["theirs"])


@pytest.mark.parametrize(
    ("title", "label"), [("Thing 1", "Document fields"), ("Schema", "Schema file")]
)
def test_draft_stays_while_the_server_is_away(
    tab: Tab, database: Database, title: str, label: str
) -> None:
    def fail(route: Route) -> None:
        route.fulfill(status=500, json={"error": {"code": "internal_error", "message": "Away."}})

    database.query("Thing.create({ id: '1', n: 1 })")
    open_document(tab, "1")
    if title == "Schema":
        tab.go_to(title)
    tab.write(label, "{ mine: 1 }")

    tab.page.route(re.compile("/(query|schema)/1"), fail)
    expect(tab.alert.last).to_contain_text("may be out of date. Away.")
    expect(tab.editor(label)).to_be_focused()
    screenshot(tab, f"away-{title.split(maxsplit=1)[0].lower()}")
    tab.go_to("Databases")
    tab.click("1 draft")
    tab.dialog.get_by_role("link", name=title).click()
    expect(tab.editor(label)).to_have_text("{ mine: 1 }")


def test_screen_is_marked_while_a_request_hangs_and_then_recovers(
    tab: Tab, database: Database
) -> None:
    database.query("Thing.create({ id: '1' })")
    open_collection(tab, "Thing")
    tab.page.route("**/query/1", lambda _: None)

    expect(tab.page.get_by_text("may be out of date")).to_be_visible()
    expect_ids(tab, 1)
    tab.page.unroute("**/query/1")  # It releases the requests.

    expect(tab.page.get_by_text("may be out of date")).to_be_hidden()


def test_events_and_loaded_rows_outlast_a_visit_elsewhere(tab: Tab, database: Database) -> None:
    tab.run("Set.sequence(0, 40)")
    tab.click("Load more")
    expect(tab.rows("Result")).to_have_count(32)
    open_collection(tab, "Thing")
    tab.click("Live events")
    expect(tab.page.get_by_text("Listening")).to_be_visible()
    database.query("Thing.create({ v: 'seen' })")
    expect(tab.rows("Events")).to_have_count(1)

    tab.go_to("Query")
    database.query("Thing.create({ v: 'missed' })")

    expect(tab.rows("Result")).to_have_count(32)
    open_collection(tab, "Thing")
    tab.click("Live events")
    expect(tab.rows("Events")).to_contain_text(["missed", "seen"])
    expect(tab.rows("Events")).to_have_count(2)


def test_result_that_is_too_old_to_continue_has_a_remedy(tab: Tab) -> None:
    tab.run("Set.sequence(0, 40)")
    error = {"code": "invalid_request", "message": "Requested timestamp is too old."}
    tab.page.route("**/query/1", lambda route: route.fulfill(status=400, json={"error": error}))

    tab.click("Load more")

    expect(tab.alert).to_contain_text("Run the query again")


def test_query_that_cannot_be_stored_stays_guarded_after_it_ran(tab: Tab) -> None:
    tab.run("{ hasPassword: false }")

    expect(tab.button("1 draft")).to_be_visible()


def test_condition_that_was_chosen_first_stays(tab: Tab, database: Database) -> None:
    database.query("Thing.create({ id: '1', n: 1 }); Thing.create({ id: '2', n: 5 })")
    open_collection(tab, "Thing")
    tab.click("Filter")

    tab.page.get_by_label("Condition").select_option("is more than")
    tab.page.get_by_label("Field").press_sequentially("n")
    tab.page.get_by_label("Value").fill("1")
    tab.click("Apply")

    expect_ids(tab, 2)


def test_staged_schema_that_stops_being_ready_is_noticed(tab: Tab, database: Database) -> None:
    database.push(PLAIN + "role clerk {}")
    database.push(PLAIN, staged=True)
    tab.go_to("Schema")
    expect(tab.button("Commit")).to_be_visible()

    database.query("Key.create({ role: 'clerk' })")

    expect(tab.page.get_by_text("Failed to delete Role `clerk`")).to_be_visible()
    expect(tab.button("Commit")).to_be_hidden()


@pytest.mark.parametrize("documents", [3, 300])
def test_commit_asks_about_the_duplicates_of_now(
    tab: Tab, database: Database, documents: int
) -> None:
    database.query(f"Set.sequence(0, {documents}).forEach(n => Thing.create({{ n: n }}))")
    database.push(UNIQUE, staged=True)
    tab.go_to("Schema")
    expect(tab.button("Commit")).to_be_visible()
    database.query("Thing.create({ n: 0 }); Thing.create({ n: 1 })")

    tab.click("Commit")

    expect(tab.dialog).to_contain_text("over 2 duplicate values")
    tab.dialog.get_by_label("to confirm").fill("confirm")
    if documents == 3:
        database.query("Thing.create({ n: 2 })")
        tab.dialog.get_by_role("button", name="Commit").click()
        expect(tab.dialog).to_contain_text("over 3 duplicate values")
    tab.confirm("Commit")
    assert {"main.fsl": UNIQUE} == database.files()


@pytest.mark.parametrize("is_included", [True, False])
def test_commit_ends_the_draft_only_if_it_has_its_change(
    tab: Tab, database: Database, *, is_included: bool
) -> None:
    database.push(PLAIN)
    tab.go_to("Schema")
    edit(tab, "Schema file", "history_days 1", "history_days 2")
    tab.click("Review and push")
    tab.dialog.get_by_role("checkbox").check()
    tab.confirm("Stage")
    days = "history_days 2" if is_included else "history_days 1"
    added = PLAIN.replace("history_days 1", f"{days}\n  index byN {{ terms [.n] }}")
    database.push(added, staged=True)

    tab.click("Commit")
    tab.confirm("Commit")

    expect(tab.page.get_by_role("main")).to_contain_text("index byN")
    expect(tab.button("1 draft")).to_have_count(int(not is_included))


def test_server_key_learns_at_once_that_it_cannot_push(anonymous: Tab, database: Database) -> None:
    anonymous.sign_in(database.query("Key.create({ role: 'server' }).secret"))

    anonymous.go_to("Schema")

    expect(anonymous.page.get_by_text("Only an admin secret can change")).to_be_visible()
    expect(anonymous.editor("Schema file")).to_have_attribute("aria-readonly", "true")


def test_hidden_file_name_is_refused(tab: Tab) -> None:
    tab.go_to("Schema")
    tab.click("New file")
    tab.dialog.get_by_label("Name").fill(".hidden.fsl")

    tab.click("Create")

    expect(tab.alert).to_contain_text("no part of it starts with a dot")


def test_each_new_key_keeps_its_secret_until_it_is_dismissed(tab: Tab) -> None:
    tab.go_to("Keys and roles")
    for name in ("first", "second"):
        tab.click("New key")
        tab.dialog.get_by_label("Name").fill(name)
        tab.dialog.get_by_label("Lifetime in days").fill("1.5")
        tab.click("Create")
        expect(tab.alert).to_contain_text("whole number of days from 1 to 99999")
        tab.dialog.get_by_label("Lifetime in days").fill("")
        tab.confirm("Create")

    expect(tab.page.locator(".secret")).to_have_count(2)
    tab.button("Done").first.click()
    expect(tab.page.get_by_text("the new key second")).to_be_visible()


def test_database_is_named_and_left_behind_on_signing_out(
    browser: Browser, member: MemberProcess
) -> None:
    key = Database(member, SECRET).query(
        "Database.create({ name: 'eu' }); Key.create({ role: 'admin', database: 'eu' }).secret"
    )
    with console_tab(browser, member.address.endpoint) as tab:
        tab.sign_in(SECRET)
        expect(tab.page).to_have_title("Query · (root) · FaunaDB console")
        tab.page.evaluate("location.hash = '#/schema?db=eu'")
        expect(tab.page).to_have_title("Schema · eu · FaunaDB console")
        tab.write("Schema file", PLAIN)
        tab.click("1 draft")
        expect(tab.dialog.get_by_role("listitem")).to_have_text("Schema change eu")
        tab.confirm("Close")
        tab.click("Review and push")
        tab.confirm("Push")
        expect(tab.page.get_by_text("The schema was pushed. eu")).to_be_visible()
        screenshot(tab, "pushed")

        tab.click("Sign out")
        tab.sign_in(key)

        open_collection(tab, "Thing")
        expect(tab.page.get_by_label("Current database")).to_contain_text("your secret's database")
