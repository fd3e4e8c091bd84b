"""A test database for the web console, and the steps on its pages that several tests take.

With FAUNA_SCREENSHOTS=FOLDER, `screenshot` saves a page in light and in dark mode.
"""

import json
import os
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
from playwright.sync_api import expect

from support.browser import Tab
from support.process.cluster import SECRET, TIMEOUT_S, MemberProcess

CODE = '"}); Thing.all().forEach(.delete()); #{abort(1)} \\'


@dataclass(frozen=True)
class Database:
    """A child database with the collection Thing, accessed without the console."""

    member: MemberProcess
    secret: str

    def query(self, text: str, **arguments: Any) -> Any:
        body = json.dumps({"query": text, "arguments": arguments}).encode()
        headers = {"authorization": f"Bearer {self.secret}", "x-typecheck": "false"}
        return self.member.post(body, headers={**headers, "x-format": "tagged"}).data

    def schema(self, path: str, text: str | None = None) -> Any:
        """Call a schema endpoint. With `text`, post it as the file main.fsl."""
        response = httpx.request(
            "GET" if text is None else "POST",
            f"{self.member.address.endpoint}/schema/1/{path}",
            files=None if text is None else {"main.fsl": (None, text)},
            headers={"authorization": f"Bearer {self.secret}"},
            timeout=TIMEOUT_S,
            trust_env=False,
        )
        assert response.is_success, response.text
        return response.json()

    def push(self, text: str, *, staged: bool = False) -> None:
        self.schema(f"update?staged={staged}", text)

    def files(self, *, staged: bool = False) -> Any:
        return self.schema(f"files?details=true&staged={staged}")["contents"]


def new_database(member: MemberProcess) -> Database:
    secret = Database(member, SECRET).query(
        "Database.create({ name: name }); Key.create({ role: 'admin', database: name }).secret",
        name=f"db{uuid.uuid4().hex}",
    )
    database = Database(member, secret)
    database.query("Collection.create({ name: 'Thing', history_days: 1 })")
    return database


def screenshot(tab: Tab, name: str) -> None:
    if folder := os.environ.get("FAUNA_SCREENSHOTS"):
        for mode in ("dark", "light"):
            tab.page.emulate_media(color_scheme=mode)
            expect(tab.page.locator("html")).to_have_attribute("data-theme", mode)
            tab.page.screenshot(path=Path(folder, f"{name}-{mode}.png"))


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


def expect_ids(tab: Tab, *ids: int) -> None:
    expect(tab.rows("Documents").locator("td:first-child")).to_have_text([*map(str, ids)])


def open_document(tab: Tab, doc_id: str) -> None:
    tab.go_to("Collections")
    tab.follow(doc_id)
    expect(tab.editor("Document fields")).to_be_visible()


def save(tab: Tab) -> None:
    tab.click("Save")
    expect(tab.page.get_by_text("Unsaved changes")).to_be_hidden()


def search(tab: Tab, words: str) -> None:
    tab.page.get_by_label("Search").fill(words)
    tab.click("Apply")


def download(tab: Tab, kind: str) -> str:
    tab.click("Download")
    with tab.page.expect_download() as started:
        tab.dialog.get_by_role("button", name=kind).click()
    return started.value.path().read_bytes().decode("utf-8-sig")


def edit(tab: Tab, label: str, old: str, new: str) -> None:
    """Select the first `old` of an editor by searching for it, and type `new` in its place."""
    select(tab, label, old)
    tab.page.keyboard.insert_text(new)


def select(tab: Tab, label: str, text: str) -> None:
    tab.editor(label).press("ControlOrMeta+Home")
    tab.editor(label).press("ControlOrMeta+f")
    tab.page.keyboard.press("ControlOrMeta+a")
    tab.page.keyboard.type(text)
    tab.page.keyboard.press("Enter")
    tab.page.keyboard.press("Escape")
    expect(tab.editor(label)).to_be_focused()
