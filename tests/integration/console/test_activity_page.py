"""The console's page of query activity."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import expect

from support.browser import Tab
from support.console_pages import Database, screenshot
from support.process.cluster import TIMEOUT_S
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]
ENDLESS = "T.all().map(t => T.where(u => T.where(.n < u.n - t.n).count() > t.n).count()).toArray()"


def test_query_of_a_scoped_secret_is_shown_and_stopped(anonymous: Tab, database: Database) -> None:
    tab, shop = anonymous, Database(database.member, f"{database.secret}:shop:admin")
    database.query("Database.create({ name: 'shop' })")
    shop.query("Collection.create({ name: 'T' })")
    shop.query("Set.sequence(0, 3000).forEach(n => T.create({ n: n }))")
    for number in range(4):
        shop.query(f"/* query countByN */ T.where(.n == {number}).count()")
    tab.sign_in(shop.secret)
    expect(tab.page.get_by_label("Current database")).to_contain_text("/ shop")

    with ThreadPoolExecutor() as pool:
        headers = {"authorization": f"Bearer {shop.secret}"}
        tab.go_to("Activity")
        expect(tab.page.get_by_text(re.compile(r"As of \d\d:"))).to_have_count(2)
        call = pool.submit(shop.member.query, ENDLESS, TIMEOUT_S, headers)
        expect(tab.table("Query shapes")).to_contain_text("terms [.n]")
        named = tab.table("Query shapes").get_by_role("row").filter(has_text="countByN")
        expect(named).to_contain_text(re.compile(r"Per call: .* ms CPU, .* keys, [1-9].* evalu"))
        expect(tab.table("Queries in progress")).to_contain_text(ENDLESS)
        screenshot(tab, "activity")
        endless = tab.table("Queries in progress").get_by_role("row").filter(has_text=ENDLESS)
        endless.get_by_role("button", name="Stop").click()
        tab.confirm("Stop")
        assert "query_cancelled" == call.result().body["error"]["code"]
        expect(endless).to_have_count(0)
