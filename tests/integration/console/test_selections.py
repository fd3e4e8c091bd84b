"""Filtering, sorting, counting and downloading documents in the web console."""

import csv
import io
import json
import re

import pytest
from playwright.sync_api import Browser, Locator, Route, expect

from support.browser import Tab, console_tab
from support.console_pages import (
    CODE,
    Database,
    download,
    expect_ids,
    new_database,
    open_collection,
    screenshot,
    search,
    set_filter,
)
from support.process.cluster import cluster
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

BUILD_TIMEOUT_MS = 1_200_000


def generated_query(tab: Tab) -> Locator:
    return tab.page.get_by_label("Generated query")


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


def test_fields_are_found_without_evaluating_a_computed_field(tab: Tab, database: Database) -> None:
    database.query("Thing.createData({ n: 1, id: 'old' }).id")
    database.query("Thing.definition.update({ computed_fields: { c: { body: 'x => abort(0)' } } })")

    open_collection(tab, "Thing")

    options = tab.page.locator("datalist#fields option")
    expect(options).to_have_count(5)
    assert ["id", "ts", "data.id", "n", "c"] == options.evaluate_all("all => all.map(o => o.value)")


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
        is_automatic_count = int(route.request.headers["x-query-timeout-ms"]) <= 2000
        if ".order(" in query or is_automatic_count:
            route.fulfill(status=440, json={"error": {"code": "time_out", "message": "Timeout"}})
        elif not query.endswith(".count()") and ".where(" not in query:
            route.continue_()

    database.query("Set.sequence(0, 200).forEach(n => Thing.create({ n: n, odd: n % 2 == 1 }))")
    tab.page.route("**/query/1", intercept)
    open_collection(tab, "Thing")
    expect(tab.rows("Documents")).to_have_count(50)
    tab.click("Count all")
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
    formulas = ["=1+1", "+1", "-1", "@SUM(A1)", "\t1", "\r1", " =1", "\uff1d1"]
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


@pytest.mark.extended
def test_large_collection_is_filtered_sorted_counted_and_indexed(browser: Browser) -> None:
    count = 110_000  # just over the limit of an export
    batch = 10_000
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

        exceed_next_time_limit(tab, ".drop(")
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
        exceed_next_time_limit(tab, "ticket")
        search(tab, f"ticket {newest[0]}")
        create_advised_index(tab, count)
        expect_ids(tab, newest[0])
        screenshot(tab, "search")


def exceed_next_time_limit(tab: Tab, part: str) -> None:
    """Give the next query with `part` 1 ms, so that it ends on a machine of any speed."""
    is_pending = True

    def hurry(route: Route) -> None:
        nonlocal is_pending
        hurried = {}
        if is_pending and part in route.request.post_data_json["query"]:
            hurried, is_pending = {"x-query-timeout-ms": "1"}, False
        route.continue_(headers=route.request.headers | hurried)

    tab.page.route("**/query/1", hurry)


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


def test_search_and_filters_find_what_the_table_shows(tab: Tab, database: Database) -> None:
    database.query("Set.sequence(100, 200).forEach(n => Thing.create({ id: ID(n), title: 'a' }))")
    database.query(
        "Thing.byId('125')!.update({ rare: 'Zebra', tags: ['Okapi'], deep: { all: [{ a: 'Gnu' }] },"
        "  price: 77.25, sold: true, at: Time('2021-03-04T05:06:07.123456Z'),"
        "  due: Date('1999-12-31'), owner: Thing.byId('9') });"
        "Thing.byId('126')!.update({ friend: Thing.byId('125') })"
    )
    database.query(
        "Thing.definition.update({ computed_fields: { code: { body: 't => \"c#{t.id}x\"' } } })"
    )
    open_collection(tab, "Thing")
    time = tab.rows("Documents").get_by_text("2021-03-04").inner_text()
    for words in ("zebr", "OKAPI", "gnu", "77.25", "true", time, "1999-12", "Thing 9", "c125x"):
        search(tab, words)
        expect(generated_query(tab)).to_contain_text(words.lower())
        expect_ids(tab, 125)
    screenshot(tab, "search-all")
    search(tab, "125")
    expect_ids(tab, 125, 126)
    search(tab, "title")
    expect(tab.page.get_by_text("No matches")).to_be_visible()

    search(tab, "")
    tab.click("Filter")
    set_filter(tab, "at", "is", time, "time")
    expect_ids(tab, 125)


def test_search_by_text_index_offers_the_other_fields(tab: Tab, database: Database) -> None:
    create_items(database, is_declared=True)
    database.query("Item.definition.update({ indexes: { words: { text: [{ field: '.name' }] } } })")
    open_collection(tab, "Item")

    search(tab, "oslo")
    tab.click("Search all fields")

    expect_ids(tab, 1)


def test_selection_keeps_the_focus_and_survives_a_reload(tab: Tab, database: Database) -> None:
    create_items(database, is_declared=True)
    open_collection(tab, "Item")
    search(tab, "pen")
    tab.click("Filter")
    set_filter(tab, "size", "is present")
    expect_ids(tab, 1, 2)

    tab.button("Sort by size").press("Enter")
    expect(generated_query(tab)).to_contain_text(".order(.size)")
    tab.page.keyboard.press("Enter")
    expect_ids(tab, 2, 1)
    expect(tab.button("Sort by size")).to_be_focused()

    tab.page.reload()
    expect_ids(tab, 2, 1)
    expect(tab.page.get_by_label("Search")).to_have_value("pen")
    expect(tab.page.get_by_label("Field")).to_have_value("size")
