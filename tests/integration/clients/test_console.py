"""The web console in Chromium, against real members.

With FAUNA_SCREENSHOTS=FOLDER, the tour saves each page in light and in dark mode.
"""

import csv
import io
import json
import os
import re
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Route, expect

from devcluster.paths import REPOSITORY
from faunadb.cli.demo import load_demo
from support.browser import Tab, chromium, console_tab
from support.process.cluster import SECRET, MemberProcess, cluster, wait_until
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

MARKUP = '<img src="http://evil.example/x" onerror="alert(1)"><script>alert(1)</script>'
CODE = '"}); Thing.all().forEach(.delete()); #{abort(1)} \\'
BUILD_TIMEOUT_MS = 1_200_000


@dataclass(frozen=True)
class Database:
    """A child database with the collection Thing, accessed without the console."""

    member: MemberProcess
    secret: str

    def query(self, text: str, **arguments: Any) -> Any:
        body = json.dumps({"query": text, "arguments": arguments}).encode()
        headers = {"authorization": f"Bearer {self.secret}", "x-typecheck": "false"}
        return self.member.post(body, headers={**headers, "x-format": "tagged"}).data


def new_database(member: MemberProcess) -> Database:
    secret = Database(member, SECRET).query(
        "Database.create({ name: name }); Key.create({ role: 'admin', database: name }).secret",
        name=f"db{uuid.uuid4().hex}",
    )
    database = Database(member, secret)
    database.query("Collection.create({ name: 'Thing', history_days: 1 })")
    return database


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as started:
        yield started


@pytest.fixture(scope="module")
def member() -> Iterator[MemberProcess]:
    with cluster(1) as members:
        yield members[1]


@pytest.fixture
def database(member: MemberProcess) -> Database:
    return new_database(member)


@pytest.fixture
def anonymous(browser: Browser, database: Database) -> Iterator[Tab]:
    with console_tab(browser, database.member.address.endpoint) as tab:
        yield tab


@pytest.fixture
def tab(anonymous: Tab, database: Database) -> Tab:
    anonymous.sign_in(database.secret)
    return anonymous


def screenshot(tab: Tab, name: str) -> None:
    if folder := os.environ.get("FAUNA_SCREENSHOTS"):
        for mode in ("dark", "light"):
            tab.page.emulate_media(color_scheme=mode)
            expect(tab.page.locator("html")).to_have_attribute("data-theme", mode)
            tab.page.screenshot(path=Path(folder, f"{name}-{mode}.png"))


def open_document(tab: Tab, doc_id: str) -> None:
    tab.go_to("Collections")
    tab.follow(doc_id)
    expect(tab.editor("Document fields")).to_be_visible()


def save(tab: Tab) -> None:
    tab.click("Save")
    expect(tab.page.get_by_text("Unsaved changes")).to_be_hidden()


def test_tour_of_the_sample_database(anonymous: Tab, database: Database) -> None:
    tab, root = anonymous, Database(database.member, SECRET)
    assert "sample bookshop" in load_demo(database.member.address.endpoint, SECRET)
    root.query("Book.byId('201')!.update({ price: 11.5, stock: 9 })")
    screenshot(tab, "sign-in")
    tab.sign_in(SECRET)
    expect(tab.button("Book.all()")).to_be_visible()
    screenshot(tab, "start")

    tab.run('placeOrder("ada@example.com", "Frankenstein", 2).status')
    expect(tab.rows("Result")).to_contain_text(["placed"])
    tab.run('Order.byStatus("shipped").count()')
    expect(tab.rows("Result")).to_have_text(["12"])
    tab.run(
        '// Science fiction, by price\nBook.byGenre("science fiction").where(.stock > 0) {\n'
        "  title,\n  author: .author.name,\n  year, price, genres\n}"
    )
    expect(tab.rows("Result").first).to_contain_text("The Time Machine")
    tab.click("History")
    screenshot(tab, "query")

    tab.go_to("Collections")
    tab.follow("Book")
    tab.follow("201")
    expect(tab.editor("Document fields")).to_contain_text('author: Author.byId("101")')
    screenshot(tab, "document")
    tab.click("History")
    expect(tab.page.get_by_role("list", name="Versions")).to_contain_text("created")
    screenshot(tab, "history")

    tab.go_to("Keys and roles")
    expect(tab.table("Privileges of shopper")).to_contain_text("predicate")
    screenshot(tab, "access")
    tab.follow("Edit shopper")
    expect(tab.page.get_by_text("role shopper {")).to_be_in_viewport()
    screenshot(tab, "schema")

    tab.go_to("Cluster")
    expect(tab.rows("Members")).to_contain_text(["Up"])
    figures = tab.page.get_by_role("group", name=re.compile("Throughput|Latency")).locator("strong")

    def shows_activity() -> bool:
        root.query("Book.all().count()")
        return all(re.search("[1-9]", figure) for figure in figures.all_inner_texts())

    wait_until(shows_activity, "throughput and latency are above zero")
    screenshot(tab, "cluster")

    tab.go_to("Manual")
    for page in tab.table("Manual").locator("small").all_inner_texts():
        assert (REPOSITORY / page).exists()
    for example in filter(None, tab.table("Manual").locator("code").all_inner_texts()):
        root.query(example)
    screenshot(tab, "manual")


def test_secret_is_kept_only_in_the_session(anonymous: Tab, database: Database) -> None:
    tab = anonymous
    tab.page.get_by_label("Secret").fill("wrong")
    tab.page.keyboard.press("Enter")
    expect(tab.alert).to_contain_text("This secret is not valid")

    tab.sign_in(database.secret)
    for query in (f'"{database.secret}"', '{ password: "hunter2" }', "6 * 7"):
        tab.run(query)
    tab.page.reload()
    expect(tab.editor("Query")).to_have_text("6 * 7")
    tab.write("Query", database.secret)
    tab.page.reload()
    expect(tab.button("Run")).to_be_disabled()
    tab.click("History")
    entries = tab.page.get_by_label("Query history").locator("button code")
    expect(entries).to_have_text(["6 * 7"])
    entries.click()
    expect(tab.editor("Query")).to_have_text("6 * 7")
    assert database.secret not in tab.page.url + tab.page.evaluate("JSON.stringify(localStorage)")

    tab.click("Sign out")
    expect(tab.page.get_by_label("Secret")).to_be_visible()
    assert 0 == tab.page.evaluate("sessionStorage.length")
    assert "6 * 7" not in tab.page.evaluate("JSON.stringify(localStorage)")


def test_query_editor_completes_marks_errors_and_pages(tab: Tab, database: Database) -> None:
    database.query("Array.sequence(0, 20).forEach(n => Thing.create({ n: n }))")
    tab.run(
        "Collection.create({ name: 'Pet', fields: { nickname: { signature: 'String' },"
        " friend: { signature: 'Ref<Pet>?' } },"
        " indexes: { search: { text: [{ field: '.nickname' }] },"
        " byNickname: { terms: [{ field: '.nickname' }] } } })"
    )
    options = tab.page.get_by_role("option")

    tab.write("Query", "Thing.all()\n  .map(x => x + )")
    tab.page.keyboard.press("ControlOrMeta+Enter")
    expect(tab.alert).to_contain_text("Expected expression")
    expect(tab.marked_error).to_have_text(")")
    screenshot(tab, "error")

    tab.run("Thing.all()")
    expect(tab.marked_error).to_have_count(0)
    expect(tab.rows("Result")).to_have_count(16)
    tab.click("Load more")
    expect(tab.rows("Result")).to_have_count(20)

    tab.run("{ big: 9007199254740993, whole: 1.0 }")
    tab.click("JSON")
    expect(tab.editor("Result as JSON")).to_have_text('{ "big": 9007199254740993, "whole": 1.0}')

    for text, first in [
        ("Th", "Thing"),
        ("Pet.all().fir", "first"),
        ("Pet.where(.nic", "nickname"),
        ("Pet.all() { nic", "nickname"),
        ("Pet.all().first() { id, friend { id }, nic", "nickname"),
        ("Pet.all() { friend { nic", "nickname"),
        ("Pet.all() { name: .nic", "nickname"),
        ("Pet.all() { since: Tim", "Time"),
        ("Pet.create({ Tim", "Time"),
        ("Pet.ups", "upsert"),
        ("Pet.search('a').grou", "groupBy"),
        ("Pet.all().groupBy(.nickname, { a: Set.aver", "average"),
        ("UUID.random().padS", "padStart"),
        ("Pet.byNi", "byNickname"),
    ]:
        tab.write("Query", text)
        tab.page.keyboard.press("Control+Space")
        expect(options.first.locator(".cm-completionLabel")).to_have_text(first)
    expect(options.first).to_have_text("byNickname(nickname: String) => Set<Pet>")
    screenshot(tab, "completion")


def test_explain_shows_the_plan_and_the_hints(tab: Tab, database: Database) -> None:
    database.query("Array.sequence(0, 20).forEach(n => Thing.create({ n: n }))")
    tab.write("Query", "Thing.where(.n > 16).order(.n) { n }")
    tab.click("Run and explain")
    expect(tab.rows("Plan")).to_have_text([re.compile("^sort"), re.compile("^scanThing.*20$")])
    expect(tab.rows("Plan").last).to_be_in_viewport()
    expect(tab.page.get_by_text("`index byN { values [.n] }`")).to_be_visible()
    screenshot(tab, "explain")
    tab.click("Table")
    expect(tab.rows("Result")).to_have_text(["17", "18", "19"])

    tab.run("Thing.where(.n == 1) { n }")
    expect(tab.rows("Result")).to_have_text(["1"])
    expect(tab.button("Plan")).to_have_count(0)


def test_editing_preserves_the_type_of_every_value(tab: Tab, database: Database) -> None:
    values = [
        *({"@long": "1"}, {"@long": "9007199254740993"}, {"@int": "-1"}, {"@bytes": "AP8="}),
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

    tab.click("Keep my text instead")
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


def open_collection(tab: Tab, name: str) -> None:
    tab.go_to("Collections")
    tab.follow(name)
    expect(tab.page.get_by_role("heading", name=name)).to_be_visible()
    expect(tab.button("Refresh")).to_be_visible()


def set_filter(tab: Tab, field: str, condition: str, value: str = "", kind: str = "") -> None:
    """Change the last filter, and apply it."""
    row = tab.page.get_by_role("group", name="Filter").last
    row.get_by_label("Field").fill(field)
    row.get_by_label("Condition").select_option(condition)
    if value:
        row.get_by_label("Value").fill(value)
    if kind:
        row.get_by_label("Type").select_option(kind)
    tab.click("Apply")


def search(tab: Tab, words: str) -> None:
    tab.page.get_by_label("Search").fill(words)
    tab.click("Apply")


def generated_query(tab: Tab) -> Locator:
    return tab.page.get_by_label("Generated query")


def expect_ids(tab: Tab, *ids: int) -> None:
    expect(tab.rows("Documents").locator("td:first-child")).to_have_text([*map(str, ids)])


def download(tab: Tab, kind: str) -> str:
    tab.click("Download")
    with tab.page.expect_download() as started:
        tab.dialog.get_by_role("button", name=kind).click()
    return started.value.path().read_bytes().decode("utf-8-sig")


ITEM_TYPES = {
    "name": "String",
    "size": "Number?",
    "isNew": "Boolean",
    "made": "Time",
    "due": "Date?",
    "tags": "Array<String>?",
    "owner": "Ref<Thing>?",
    "place": '{ city: String, "post code": Int }?',
}
ITEMS = """
Thing.create({ id: "7" })
Item.create({
  id: "1", name: "Red pen", size: 1.5, isNew: true, made: Time("2025-01-01T10:00:00Z"),
  due: Date("2025-03-01"), tags: ["a", "b"], owner: Thing.byId("7"),
  place: { city: "Oslo", "post code": 150 }
})
Item.create({ id: "2", name: "blue pens", size: 10, isNew: false, made: Time.now(), tags: ["b"] })
Item.create({ id: "3", name: "Ink", isNew: false, made: Time("2020-01-01T00:00:00Z") })
"""
FILTERS = [
    ("name", "is", "Ink", [3]),
    ("name", "is not", "Ink", [1, 2]),
    ("name", "contains", "PEN", [1, 2]),
    ("name", "starts with", "red", [1]),
    ("size", "is more than", "1.5", [2]),
    ("size", "is at most", "0.15e1", [1]),
    ("size", "is missing", "", [3]),
    ("size", "is present", "", [1, 2]),
    ("isNew", "is", "false", [2, 3]),
    ("made", "is less than", "2025-01-01 10:00", [3]),
    ("due", "is at least", "2025-03-01", [1]),
    ("tags", "has the element", "b", [1, 2]),
    ("owner", "is", "7", [1]),
    ("id", "is more than", "1", [2, 3]),
    ("place.post code", "is", "0150", [1]),
    ("place.city", "is missing", "", [2, 3]),
]


def create_items(database: Database, *, is_declared: bool) -> None:
    fields = {name: {"signature": each} for name, each in ITEM_TYPES.items() if is_declared}
    database.query("Collection.create({ name: 'Item', fields: fields })", fields=fields or None)
    database.query(ITEMS)


@pytest.mark.parametrize("is_declared", [True, pytest.param(False, marks=pytest.mark.extended)])
def test_every_filter_passes_type_checking_and_finds_its_documents(
    tab: Tab, database: Database, *, is_declared: bool
) -> None:
    create_items(database, is_declared=is_declared)
    open_collection(tab, "Item")
    tab.click("Filter")
    for field, condition, value, ids in FILTERS:
        set_filter(tab, field, condition, value)
        expect_ids(tab, *ids)

    search(tab, "INK")
    expect_ids(tab, 3)
    set_filter(tab, "owner", "is", "Thing 8")
    expect(tab.page.get_by_text("No matches")).to_be_visible()
    set_filter(tab, "size", "is", "1) || abort(1")
    expect(tab.alert).to_contain_text("is not a valid number for size")
    set_filter(tab, "nmae", "is", "Ink")
    shown = (
        tab.alert.filter(has_text="`nmae`") if is_declared else tab.page.get_by_text("No matches")
    )
    expect(shown).to_be_visible()


def test_names_and_values_in_a_selection_never_become_code(tab: Tab, database: Database) -> None:
    texts = [CODE, "a.b", "if", "ts", "'\u202e😀\\u0041"]
    database.query("all.forEach(s => Thing.createData(Object.fromEntries([[s, s]])))", all=texts)
    open_collection(tab, "Thing")
    search(tab, CODE)
    expect(tab.rows("Documents")).to_have_count(1)
    tab.click(f"Sort by {CODE}")
    search(tab, "")
    tab.click("Filter")
    for text in reversed(texts):
        set_filter(tab, "data.ts" if text == "ts" else text, "is", text)
        expect(tab.rows("Documents")).to_contain_text([text])
        expect(tab.rows("Documents")).to_have_count(1)

    tab.click("Open in editor")
    tab.click("Run")
    expect(tab.rows("Result")).to_contain_text([CODE])
    assert {"@int": "5"} == database.query("Thing.all().count()")


def test_search_and_sort_use_indexes_and_open_in_the_editor(tab: Tab, database: Database) -> None:
    create_items(database, is_declared=True)
    database.query(
        "Item.definition.update({ computed_fields: { code: { body: 'x => x.name.slice(0, 1)' } },"
        " indexes: { words: { text: [{ field: '.name' }] },"
        " byName: { values: [{ field: '.name' }] },"
        " byCode: { terms: [{ field: '.code' }] }, bySize: { values: [{ field: '.size' }] } } })"
    )
    open_collection(tab, "Item")
    for column, query, ids in [
        ("id", "Item.all()", [1, 2, 3]),
        ("id", "Item.all().reverse()", [3, 2, 1]),
        ("name", "Item.byName()", [2, 3, 1]),
        ("name", "Item.byName().reverse()", [1, 3, 2]),
        ("name", "Item.all()", [1, 2, 3]),
        ("made", "Item.all() .order(.made)", [3, 1, 2]),
    ]:
        tab.click(f"Sort by {column}")
        expect(generated_query(tab)).to_have_text(query)
        expect_ids(tab, *ids)
    search(tab, "pe")
    expect(generated_query(tab)).to_contain_text('Item.words("pe", { prefix: true })')
    expect_ids(tab, 1, 2)
    search(tab, "")
    tab.click("Filter")
    set_filter(tab, "code", "is", "I")
    expect(generated_query(tab)).to_contain_text('Item.byCode("I")')
    expect_ids(tab, 3)
    tab.click("Clear the sort")
    set_filter(tab, "size", "is at least", "2")

    tab.click("Open in editor")
    tab.click("Run and explain")
    expect(tab.rows("Plan")).to_contain_text(["indexItembySize"])
    tab.go_to("Collections")
    tab.follow("Item")
    expect_ids(tab, 2)


def test_slow_query_can_be_cancelled_and_names_its_index(tab: Tab, database: Database) -> None:
    def intercept(route: Route) -> None:
        query = route.request.post_data_json["query"]
        if ".order(" in query:
            route.fulfill(status=440, json={"error": {"code": "time_out", "message": "Timeout"}})
        elif not query.endswith(".count()") and ".where(" not in query:
            route.continue_()

    database.query("Set.sequence(0, 200).forEach(n => Thing.create({ n: n, odd: n % 2 == 1 }))")
    tab.page.route("**/query/1", intercept)
    open_collection(tab, "Thing")
    expect(tab.rows("Documents")).to_have_count(50)
    with tab.page.expect_event("requestfailed"):
        tab.click("Stop counting")
    expect(tab.button("Count all")).to_be_visible()
    tab.click("Sort by n")
    expect(tab.alert).to_contain_text("exceeded its time limit")
    expect(tab.page.get_by_text("index byN { values [.n] }")).to_be_visible()
    tab.click("Clear the sort")
    tab.click("Filter")
    set_filter(tab, "odd", "is", "true")
    with tab.page.expect_event("requestfailed", lambda sent: ".where(" in sent.post_data):
        tab.click("Cancel")
    expect(tab.page.get_by_text("index byOdd { terms [.odd] }")).to_be_visible()
    screenshot(tab, "advice")

    tab.click("Open in editor")
    tab.click("Run")
    tab.click("Cancel")
    expect(tab.page.get_by_text("If it writes, it may have been applied")).to_be_visible()
    tab.go_to("Collections")
    tab.click("Cancel")
    tab.page.unroute("**/query/1")
    tab.click("Create the index")
    tab.confirm("Create")
    expect(tab.rows("Indexes")).to_have_text(["index byOdd { terms [.odd] }complete"])
    tab.click("Documents")
    expect_count(tab, 100)


def test_index_view_follows_a_build(tab: Tab, database: Database) -> None:
    def still_building(route: Route) -> None:
        body = route.fetch().json()
        body["indexes"][0] |= {"status": "building", "documents_indexed": 1}
        route.fulfill(json=body)

    database.query("Thing.definition.update({ constraints: [{ unique: ['.n'] }] })")
    database.query("Set.sequence(0, 3).forEach(n => Thing.create({ n: n }))")
    open_collection(tab, "Thing")
    tab.page.route("**/schema/1/indexes", still_building)
    tab.click("Indexes")
    expect(tab.rows("Indexes")).to_have_text(["unique [.n]building1 of 3 documents"])
    tab.page.unroute_all(behavior="wait")
    expect(tab.rows("Indexes")).to_have_text(["unique [.n]complete"])


def test_download_has_all_pages_and_no_formulas(tab: Tab, database: Database) -> None:
    formulas = ["=1+1", "+1", "-1", "@SUM(A1)", "\t=1", "\r=1", " =1", "\uff1d1"]
    texts = [*formulas, 'a,"b"\nç', *["plain"] * 50]
    database.query("texts.forEach(text => Thing.create({ '=text': text, n: -1 }))", texts=texts)
    open_collection(tab, "Thing")

    rows = list(csv.DictReader(io.StringIO(download(tab, "CSV"), newline="")))
    expect(tab.dialog).to_contain_text("Saved 59 rows as Thing.csv")
    screenshot(tab, "download")
    tab.confirm("Close")
    assert [f"'{text}" if text in formulas else text for text in texts] == [
        row["'=text"] for row in rows
    ]
    assert {"-1"} == {row["n"] for row in rows}

    tab.go_to("Query")
    tab.run('Thing.create({}).id; Thing.all().map(.["=text"])')
    assert [*texts, None] == json.loads(download(tab, "JSON"))
    assert {"@int": "60"} == database.query("Thing.all().count()")


def test_query_runs_as_a_role_or_a_user(tab: Tab, database: Database) -> None:
    def run_as(choice: str) -> None:
        tab.page.get_by_role("button", name=re.compile("^(Run as|As )")).click()
        tab.dialog.get_by_label("Role or user").select_option(choice)

    database.query(
        "Set.sequence(1, 41).forEach(n => Thing.create({ id: ID(n), n: n }));"
        "Role.create({ name: 'even', privileges: [{ resource: 'Thing',"
        "  actions: { read: 'thing => thing.n % 2 == 0' } }] });"
        "Role.create({ name: 'own', membership: [{ resource: 'Thing' }], privileges: [{"
        "  resource: 'Thing', actions: { read: 'thing => thing == Query.identity()' } }] })"
    )
    run_as("even")
    tab.confirm("Apply")
    tab.run("Thing.all().map(.n)")
    tab.click("Load more")
    expect(tab.rows("Result")).to_have_text([str(n) for n in range(2, 41, 2)])

    run_as("A user")
    tab.dialog.get_by_label("Collection").fill("Missing")
    tab.dialog.get_by_label("Document ID").fill("7")
    tab.click("Apply")
    expect(tab.alert).to_contain_text("Check that the role or the document exists")
    tab.dialog.get_by_label("Collection").fill("Thing")
    screenshot(tab, "run-as")
    tab.confirm("Apply")
    tab.page.reload()
    expect(tab.button("As Thing 7")).to_be_visible()
    tab.click("Run")
    expect(tab.rows("Result")).to_have_text(["7"])

    run_as("Your own secret")
    tab.confirm("Apply")
    tab.run("Thing.all().count()")
    expect(tab.rows("Result")).to_have_text(["40"])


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


def test_phone_gives_the_content_the_whole_width(tab: Tab, database: Database) -> None:
    create_items(database, is_declared=True)
    tab.page.set_viewport_size({"width": 390, "height": 760})
    open_collection(tab, "Item")
    tab.click("Filter")
    set_filter(tab, "size", "is at least", "1")
    expect_ids(tab, 1, 2)
    expect(tab.table("Documents").locator("..")).to_have_js_property("clientWidth", 390)
    screenshot(tab, "phone-documents")

    tab.click("Open in editor")
    tab.click("Run")
    figures = tab.page.get_by_role("status").locator("span")
    expect(figures).to_have_count(4)
    assert 1 == len(set(figures.evaluate_all("all => all.map(each => each.offsetTop)")))
    for title in ("Query", "Schema", "Keys and roles", "Databases", "Manual"):
        tab.go_to(title)
        expect(tab.page.get_by_role("progressbar")).to_have_count(0)
        expect(tab.page.get_by_role("main")).to_have_js_property("scrollWidth", 390)
        screenshot(tab, f"phone-{title.split()[0].lower()}")


@pytest.mark.extended
def test_large_collection_is_filtered_sorted_counted_and_indexed(browser: Browser) -> None:
    count, batch = int(os.environ.get("FAUNA_CONSOLE_DOCUMENTS", "1000000")), 10_000
    with cluster(1) as members, console_tab(browser, members[1].address.endpoint) as tab:
        database = new_database(members[1])
        for start in range(0, count, batch):
            database.query(
                f"Set.sequence({start}, {start + batch}).forEach(n =>"
                " Thing.create({ id: ID(n), n: n, group: n % 100, title: 'Ticket ' + n }))"
            )
        tab.sign_in(database.secret)
        open_collection(tab, "Thing")
        expect_ids(tab, *range(50))
        expect_count(tab, count)
        assert 100_000 == len(json.loads(download(tab, "JSON")))
        expect(tab.dialog).to_contain_text("exceed the limit")
        tab.confirm("Close")

        tab.click("Filter")
        set_filter(tab, "group", "is", "7")
        expect_ids(tab, *range(7, 5000, 100))
        expect_count(tab, count // 100)
        tab.click("Sort by n")
        newest = range(count - 93, 0, -100)
        expect_ids(tab, *range(7, 5000, 100))
        tab.click("Sort by n")
        expect_ids(tab, *newest[:50])

        exceed_next_time_limit(tab)
        tab.click("Next")
        create_advised_index(tab, count)
        tab.click("Next")
        expect_ids(tab, *newest[50:100])
        screenshot(tab, "large")
        tab.click("Open in editor")
        tab.click("Run and explain")
        expect(tab.rows("Plan").last).to_contain_text("indexThingbyGroupN")

        # A scan of this many texts can exceed the time limit, so the search needs an index too.
        tab.go_to("Collections")
        expect_ids(tab, *newest[:50])
        exceed_next_time_limit(tab)
        search(tab, f"ticket {newest[0]}")
        create_advised_index(tab, count)
        expect_ids(tab, newest[0])
        screenshot(tab, "search")


def exceed_next_time_limit(tab: Tab) -> None:
    """Give the next query 1 ms, so that the server ends it on a machine of any speed."""
    hurried = {"x-query-timeout-ms": "1"}
    tab.page.route(
        "**/query/1",
        lambda route: route.continue_(headers=route.request.headers | hurried),
        times=1,
    )


def create_advised_index(tab: Tab, count: int) -> None:
    """Follow the advice after a timeout, watch the build, and return to the documents."""
    expect(tab.alert).to_contain_text("exceeded its time limit")
    tab.click("Create the index")
    tab.confirm("Create")
    building = tab.rows("Indexes").filter(has_text="building")
    expect(building).to_contain_text([re.compile(rf"[1-9][\d,]* of {count:,} documents")])
    screenshot(tab, "indexes")
    expect(building).to_have_count(0, timeout=BUILD_TIMEOUT_MS)
    expect(tab.rows("Indexes").filter(has_not_text="complete")).to_have_count(0)
    tab.click("Documents")


def expect_count(tab: Tab, count: int) -> None:
    counted = tab.page.get_by_label("Position").get_by_text(f"{count:,} documents")
    expect(counted.or_(tab.button("Count all"))).to_be_visible()
    if not counted.is_visible():
        tab.click("Count all")
    expect(counted).to_be_visible()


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


def test_write_with_an_unknown_outcome_is_reported_and_sent_once(
    tab: Tab, database: Database
) -> None:
    def lose_response(route: Route) -> None:
        assert route.fetch().ok
        route.fetch()  # as a browser does by itself if a reused connection breaks
        sent.append(route.request.url)
        route.abort()

    sent: list[str] = []
    tab.page.route("**/query/1", lose_response)
    tab.run("Thing.create({})")

    expect(tab.alert).to_contain_text("The outcome is unknown")
    assert (1, {"@int": "1"}) == (len(sent), database.query("Thing.all().count()"))


def test_staged_schema_that_cannot_be_committed_shows_why(tab: Tab, database: Database) -> None:
    database.query("Thing.definition.delete(); Role.create({ name: 'clerk' })")
    tab.go_to("Schema")
    tab.write("Schema file", "collection Pet {}")
    tab.click("Review and push")
    tab.dialog.get_by_role("checkbox").check()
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
    tab.dialog.get_by_label("to confirm").fill("delete data")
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
    tab.click("Review and push")
    expect(tab.page.get_by_text("The schema has changed since you opened it")).to_be_visible()


def test_databases_and_keys_are_created_and_deleted(tab: Tab, database: Database) -> None:
    tab.go_to("Databases")
    tab.click("New database")
    tab.dialog.get_by_label("Name").fill("shop")
    tab.confirm("Create")
    tab.follow("shop")
    expect(tab.page.get_by_text("No collections")).to_be_visible()

    tab.go_to("Keys and roles")
    tab.click("New key")
    tab.dialog.get_by_label("Name").fill("reports")
    tab.dialog.get_by_label("Lifetime in days").fill("30")
    tab.confirm("Create")
    key = Database(database.member, tab.page.locator(".secret").inner_text())
    assert [] == key.query("Collection.all().toArray()")  # it belongs to the child
    expect(tab.rows("Keys")).to_contain_text(["server-readonly"])
    screenshot(tab, "key")
    tab.click("Delete reports")
    tab.confirm("Delete")
    with pytest.raises(AssertionError, match="401"):
        key.query("1")

    tab.page.get_by_label("Current database").get_by_role("link").first.click()
    tab.go_to("Databases")
    tab.click("Delete shop")
    tab.dialog.get_by_label("to confirm").fill("shop")
    tab.confirm("Delete")
    assert [] == database.query("Database.all().toArray()")


def test_limited_key_has_only_its_own_privileges(anonymous: Tab, database: Database) -> None:
    tab = anonymous
    database.query(
        "Role.create({ name: 'reader', privileges: [{ resource: 'Thing',"
        "  actions: { read: 'thing => thing.isPublic' } }] })"
    )
    database.query("Thing.create({ id: '1', isPublic: true }); Thing.create({ isPublic: false })")
    tab.sign_in(database.query("Key.create({ role: 'reader' }).secret"))

    tab.go_to("Collections")
    tab.click("Open one by name")
    tab.dialog.get_by_label("Name").fill("Thing")
    tab.confirm("Open")
    expect(tab.rows("Documents")).to_have_count(1)
    tab.follow("1")
    tab.write("Document fields", "{ isPublic: false }")
    tab.click("Save")
    expect(tab.alert).to_contain_text("does not have permission")

    tab.go_to("Schema")
    expect(tab.alert).to_contain_text("does not have permission")
    tab.go_to("Cluster")
    expect(tab.page.get_by_text("needs an admin secret of the root database")).to_be_visible()


def test_console_works_over_tls_and_http2(browser: Browser) -> None:
    with cluster(1, https=True) as members:
        endpoint = members[1].address.endpoint.replace("http:", "https:")
        with console_tab(browser, endpoint) as tab:
            tab.sign_in(SECRET)
            tab.page.reload()
            tab.run("6 * 7")

            expect(tab.rows("Result")).to_have_text(["42"])
            assert "h2" == tab.page.evaluate(
                "performance.getEntriesByType('navigation')[0].nextHopProtocol"
            )


def test_console_stays_usable_through_a_failover(browser: Browser) -> None:
    """One tab streams events and another watches the cluster, while members are killed."""
    with cluster(3) as members, console_tab(browser, members[2].address.endpoint) as tab:
        old_leader, serving = members[1], members[2]
        database, watcher = new_database(serving), Tab(tab.page.context.new_page())
        tab.sign_in(database.secret)
        tab.go_to("Collections")
        tab.click("Live events")
        expect(tab.page.get_by_text("Listening")).to_be_visible()
        watcher.page.goto(f"{serving.address.endpoint}/console/#/cluster")
        watcher.sign_in(SECRET)
        rows = watcher.rows("Members")
        expect(rows).to_contain_text(["Up"] * 3)
        members.move_leadership(old_leader)

        old_leader.kill()
        expect(rows.filter(has_text="member 1")).to_contain_text("Unreachable")
        expect(rows.filter(has_text="leader")).to_contain_text(["Up"])
        screenshot(watcher, "failover")
        watcher.go_to("Query")
        watcher.run("6 * 7")
        expect(watcher.rows("Result")).to_have_text(["42"])
        database.query("Thing.create({ note: 'after the failover' })")
        expect(tab.rows("Events")).to_contain_text(["after the failover"])

        old_leader.start()
        watcher.go_to("Cluster")
        expect(rows).to_contain_text(["Up"] * 3)
        members.wait_for_catch_up()
        serving.kill()
        expect(watcher.page.get_by_text("The status is unknown")).to_be_visible()
        expect(watcher.table("Members")).to_be_hidden()
        Database(members.leader(), database.secret).query("Thing.create({ note: 'missed' })")

        serving.start()
        expect(tab.rows("Events")).to_contain_text(["missed", "after the failover"])
        expect(tab.rows("Events")).to_have_count(2)
        expect(rows).to_contain_text(["Up"] * 3)
