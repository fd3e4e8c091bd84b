"""Changing the schema in the web console."""

import pytest
from playwright.sync_api import expect

from support.browser import Tab
from support.console_pages import Database, open_collection, screenshot
from support.process.cluster import wait_until
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

PLAIN = "collection Thing {\n  history_days 1\n}\n"
STALE = "The schema has changed since you opened it"
FAILING = "compute all = (t => Array.sequence(0, 15000))\n  index byAll { terms [mva(.all)] }"


def with_member(member: str) -> str:
    return PLAIN.replace("}", f"  {member}\n}}")


def fill(database: Database, count: int = 200) -> None:
    database.push(PLAIN)
    database.query(f"Set.sequence(0, {count}).forEach(n => Thing.create({{ id: ID(n), n: n }}))")


def test_staged_schema_that_cannot_be_committed_shows_why(tab: Tab, database: Database) -> None:
    database.query("Thing.definition.delete(); Role.create({ name: 'clerk' })")
    tab.go_to("Schema")
    tab.write("Schema file", "collection Pet {}")
    tab.click("Review and push")
    tab.dialog.get_by_role("checkbox").check()
    tab.dialog.get_by_label("to confirm").fill("confirm")
    tab.confirm("Stage")
    database.query("Key.create({ role: 'clerk' })")

    tab.page.reload()

    expect(tab.page.get_by_text("Failed to delete Role `clerk`")).to_be_visible()
    expect(tab.button("Commit")).to_be_hidden()
    screenshot(tab, "staged-failure")


def test_schema_is_validated_and_reviewed_before_a_push(tab: Tab, database: Database) -> None:
    names = "Collection.all().map(.name).toArray()"
    tab.go_to("Schema")
    tab.write("Schema file", "collection Pet {\n  name: Strng\n}")
    tab.click("Review and push")
    expect(tab.marked_error).to_have_text("Strng")

    tab.write("Schema file", "collection Pet {\n  name: String\n}")
    tab.click("Review and push")
    expect(tab.dialog).to_contain_text("delete collection `Thing` and its documents")
    expect(tab.dialog).to_contain_text("+collection Pet {")
    expect(tab.button("Push")).to_be_disabled()
    screenshot(tab, "review")
    assert ["Thing"] == database.query(names)
    tab.dialog.get_by_label("to confirm").fill("confirm")
    tab.confirm("Push")
    assert ["Pet"] == database.query(names)

    tab.page.reload()
    tab.write("Schema file", "collection Pet {\n  name: String\n}\ncollection Toy {}")
    tab.click("Review and push")
    tab.dialog.get_by_role("checkbox").check()
    tab.confirm("Stage")
    with pytest.raises(AssertionError, match="Unbound variable `Toy`"):
        database.query("Toy.all()")
    tab.click("Commit")
    tab.confirm("Commit")
    expect(tab.button("Abandon")).to_be_hidden()
    assert [] == database.query("Toy.all().toArray()")

    tab.write("Schema file", "collection Pet {\n  name: String\n}")
    database.query("Collection.create({ name: 'Vet' })")
    expect(tab.page.get_by_text("The schema has changed since you opened it")).to_be_visible()


def test_undo_does_not_bring_back_a_discarded_stale_text(tab: Tab, database: Database) -> None:
    database.push(PLAIN)
    tab.go_to("Schema")
    tab.write("Schema file", PLAIN + "collection Mine {}")
    database.push(PLAIN + "function theirs() { 1 }\n")
    expect(tab.page.get_by_text(STALE)).to_be_visible()
    expect(tab.button("Review and push")).to_be_disabled()
    screenshot(tab, "stale")

    tab.click("Discard changes")
    tab.confirm("Discard")
    tab.editor("Schema file").press("ControlOrMeta+z")
    tab.editor("Schema file").press("ControlOrMeta+End")
    tab.page.keyboard.insert_text("// typed")

    expect(tab.editor("Schema file")).to_contain_text("// typed")
    expect(tab.editor("Schema file")).to_contain_text("function theirs")


def test_edit_is_applied_to_a_colleagues_change(tab: Tab, database: Database) -> None:
    rest = "".join(f"function f{number}() {{ 1 }}\n" for number in range(9))
    database.push(PLAIN + rest)
    tab.go_to("Schema")
    tab.write("Schema file", with_member("n: Int?\n  *: Any") + rest)
    database.push(PLAIN + rest + "function theirs() { 1 }\n")

    tab.click("Keep both changes")
    tab.click("Review and push")
    tab.confirm("Push")

    merged = with_member("n: Int?\n  *: Any") + rest + "function theirs() { 1 }\n"
    assert {"main.fsl": merged} == database.files()
    expect(tab.button("1 draft")).to_be_hidden()


def test_changed_index_answers_until_its_successor_is_built(tab: Tab, database: Database) -> None:
    database.push(with_member("index byN { terms [.n] }"))
    database.query("Set.sequence(0, 5000).forEach(n => Thing.create({ n: n }))")
    changed = with_member("index byN { terms [.n]; values [.m] }")
    tab.go_to("Schema")
    tab.write("Schema file", changed)
    tab.click("Review and push")
    expect(tab.dialog).to_contain_text("index byN of Thing")
    screenshot(tab, "review-build")
    tab.confirm("Push")
    tab.go_to("Databases")

    def is_active() -> bool:
        assert {"@int": "1"} == database.query("Thing.byN(7).count()")
        return {"main.fsl": changed} == database.files()

    wait_until(is_active, "the new index is active")
    tab.go_to("Schema")
    expect(tab.editor("Schema file")).to_contain_text("values [.m]")
    expect(tab.button("1 draft")).to_be_hidden()
    expect(tab.button("Abandon")).to_be_hidden()


def test_build_of_another_client_does_not_make_an_edit_stale(tab: Tab, database: Database) -> None:
    fill(database)
    tab.go_to("Schema")
    tab.write("Schema file", PLAIN + "collection Mine {}")
    database.push(with_member("index byN { terms [.n] }"), staged=True)
    expect(tab.page.get_by_text("A staged schema is ready")).to_be_visible()
    database.schema("staged/abandon", "")
    expect(tab.button("Abandon")).to_be_hidden()

    tab.click("Review and push")
    tab.confirm("Push")

    expect(tab.page.get_by_text("The schema was pushed.")).to_be_visible()


def test_failed_build_of_a_push_is_shown_and_keeps_the_edit(tab: Tab, database: Database) -> None:
    fill(database)
    tab.go_to("Schema")
    tab.write("Schema file", with_member(FAILING))
    tab.click("Review and push")
    tab.confirm("Push")

    expect(tab.alert).to_contain_text("index byAll: failed")
    expect(tab.editor("Schema file")).to_contain_text("index byAll")
    assert {"main.fsl": PLAIN} == database.files()
    assert "none" == database.schema("staged/status")["status"]
    screenshot(tab, "failed-push")


def test_failures_and_duplicates_of_the_active_schema_appear(tab: Tab, database: Database) -> None:
    fill(database, 2)
    database.query("Thing.create({ id: '9', n: 1 })")
    tab.go_to("Schema")
    expect(tab.editor("Schema file")).to_be_visible()

    database.push(with_member("unique [.n]"))
    expect(tab.page.get_by_text("1 duplicate value (documents 1, 9)")).to_be_visible()
    database.query("Set.sequence(10, 210).forEach(n => Thing.create({ n: n }))")
    database.push(with_member(f"unique [.n]\n  {FAILING}"))

    expect(tab.alert).to_contain_text("index byAll")
    screenshot(tab, "failed-build")


def test_staged_definitions_are_not_shown_as_active(tab: Tab, database: Database) -> None:
    database.push(PLAIN + "role clerk { privileges Thing { read } }")
    staged = "collection Next {}\nrole clerk { privileges Next { delete } }\nrole later {}"
    database.push(staged, staged=True)

    tab.click("Run as")
    expect(tab.dialog.get_by_role("option", name="clerk")).to_have_count(1)
    expect(tab.dialog.get_by_role("option", name="later")).to_have_count(0)
    tab.confirm("Cancel")
    tab.go_to("Keys and roles")
    expect(tab.rows("Privileges of clerk")).to_have_text(["Thingalways" + 6 * "\N{EN DASH}"])
    expect(tab.table("Privileges of later")).to_have_count(0)
    tab.click("New key")
    expect(tab.dialog.get_by_role("option").last).to_have_text("clerk")
    tab.confirm("Cancel")
    open_collection(tab, "Thing")
    expect(tab.page.get_by_text("No documents")).to_be_visible()
    expect(tab.page.get_by_role("link", name="Next")).to_have_count(0)
    tab.click("New collection")
    tab.dialog.get_by_label("Name").fill("Other")
    tab.click("Create")
    expect(tab.alert).to_contain_text("A schema is staged")


def test_check_of_a_narrower_type_is_reported_in_the_servers_words(
    tab: Tab, database: Database
) -> None:
    database.push(with_member("n: Int?"))
    database.query("Set.sequence(0, 300).forEach(n => Thing.create({ n: if (n != 299) n }))")
    tab.go_to("Schema")
    tab.write("Schema file", with_member("n: Int"))
    tab.click("Review and push")
    tab.confirm("Push")
    expect(tab.alert).to_contain_text("failed and was abandoned")
    screenshot(tab, "narrower-type")

    database.query("Thing.where(.n == null).forEach(.delete())")
    tab.click("Review and push")
    tab.confirm("Push")

    expect(tab.page.get_by_text("The schema was pushed.")).to_be_visible()
    assert {"main.fsl": with_member("n: Int")} == database.files()
