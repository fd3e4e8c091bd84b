"""The truth of the results and the downloads of the web console."""

import csv
import io
import json

import pytest
from playwright.sync_api import expect

from support.browser import Tab
from support.console_pages import Database, download, screenshot
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]


def download_csv(tab: Tab) -> list[dict[str, str]]:
    rows = list(csv.DictReader(io.StringIO(download(tab, "CSV"), newline="")))
    tab.confirm("Close")
    return rows


def download_json(tab: Tab):
    rows = json.loads(download(tab, "JSON"))
    tab.confirm("Close")
    return rows


def test_row_without_fields_leaves_the_columns_of_the_others(tab: Tab) -> None:
    tab.run("[{ a: 1, b: 2 }, null, { a: 3, b: 4 }]")

    expect(tab.table("Result").get_by_role("columnheader")).to_have_text(["a", "b"])
    expect(tab.rows("Result")).to_have_text(["12", "", "34"])
    assert [["1", "2"], ["", ""], ["3", "4"]] == [[*row.values()] for row in download_csv(tab)]


def test_csv_has_no_formula_with_any_separator(tab: Tab, database: Database) -> None:
    texts = [
        f"{start}{separator}{padding}{sign}1+1;b"
        for start in ("", "a")
        for separator in (";", "\t", "\n", "\r\n", ",")
        for padding in ("", " ", '"')
        for sign in "=+-@"
    ]
    database.query("texts.forEach(t => Thing.create({ text: t, list: [t] }))", texts=texts)
    tab.run("Thing.all() { id, text, list }")

    content = download(tab, "CSV")

    for separator in ",;\t":
        rows = csv.reader(io.StringIO(content, newline=""), delimiter=separator)
        assert [] == [cell for row in rows for cell in row if cell.lstrip().startswith((*"=+-@",))]
    rows = csv.DictReader(io.StringIO(content, newline=""))
    assert texts == [row["text"].replace("'", "") for row in rows]


def test_download_has_every_element_of_nested_sets(tab: Tab, database: Database) -> None:
    database.query("Set.sequence(0, 42).forEach(n => Thing.create({ n: n }))")
    tab.run("[{ all: Thing.all().map(t => { n: t.n, inner: [Thing.all().map(.n)] }) }]")

    [row] = download_json(tab)

    inner = [{"data": [*range(42)]}]
    assert {"all": {"data": [{"n": n, "inner": inner} for n in range(42)]}} == row
    assert row["all"] == json.loads(download_csv(tab)[0]["all"])


def test_download_has_only_the_reference_that_the_table_shows(tab: Tab, database: Database) -> None:
    database.query(
        "let ada = Thing.create({ id: '1', address: 'private' });"
        "Thing.create({ id: '2', customer: ada, all: [ada] })"
    )
    tab.run("Thing.where(.id == '2') { id, customer, all }")
    expect(tab.rows("Result")).to_contain_text(["Thing 1"])
    reference = {"id": "1", "coll": "Thing"}

    [row] = download_csv(tab)

    assert ("1", [reference]) == (row["customer"], json.loads(row["all"]))
    assert [{"id": "2", "customer": reference, "all": [reference]}] == download_json(tab)


def test_missing_and_forbidden_documents_say_so(tab: Tab, database: Database) -> None:
    database.query("Thing.create({ id: '1', n: 1 }); Role.create({ name: 'guest' })")
    tab.run("[Thing.byId('1'), Thing.byId('9'), { list: [Thing.byId('8')] }]")
    expect(tab.rows("Result")).to_contain_text(["1", "Thing 9 not found", '("8") (not found)'])
    expect(tab.table("Result").get_by_role("link")).to_have_text(["1"])
    screenshot(tab, "missing")
    assert "9 (not found)" == download_csv(tab)[1]["value"]
    assert (False, "not found") == tuple(download_json(tab)[1][key] for key in ("exists", "cause"))

    run_as(tab, "guest")
    tab.run("Thing.byId('1')")
    expect(tab.rows("Result")).to_have_text(["Thing 1 permission denied"])


def run_as(tab: Tab, role: str) -> None:
    tab.click("Run as")
    tab.dialog.get_by_label("Role or user").select_option(role)
    tab.confirm("Apply")


def test_result_is_cleared_when_the_caller_changes(tab: Tab, database: Database) -> None:
    database.query("Set.sequence(0, 20).forEach(n => Thing.create({})); Role.create({ name: 'a' })")
    tab.run("Thing.all()")
    expect(tab.button("Load more")).to_be_visible()

    run_as(tab, "a")

    expect(tab.page.get_by_text("Results appear here")).to_be_visible()


def test_load_more_shows_the_new_rows_of_a_long_result(tab: Tab) -> None:
    tab.run("Set.sequence(0, 500).pageSize(250)")
    expect(tab.rows("Result")).to_have_count(200)

    tab.click("Load more")

    expect(tab.rows("Result").nth(250)).to_have_text("250")


def test_later_pages_and_the_download_are_one_snapshot(tab: Tab, database: Database) -> None:
    database.query("Set.sequence(1, 41).forEach(n => Thing.create({ id: ID(n), state: 'open' }))")
    tab.run("Thing.where(.state == 'open')")
    database.query(
        "Thing.byId('20')!.update({ state: 'closed' }); Thing.byId('21')!.delete();"
        "Thing.create({ id: '99', state: 'open' })"
    )
    expected = [(str(number), "open") for number in range(1, 41)]

    assert expected == [(row["id"], row.get("state")) for row in download_json(tab)]
    tab.click("Load more")
    expect(tab.rows("Result")).to_contain_text([f"{doc_id}open" for doc_id, _ in expected[:32]])
