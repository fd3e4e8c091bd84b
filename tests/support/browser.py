"""Chromium, and a tab with the web console in it.

Every tab is checked when it closes. A script error, a violation of the Content-Security-Policy or a
request to another origin fails the test.
"""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass

from playwright.sync_api import Browser, ConsoleMessage, Locator, Page, expect, sync_playwright

from install_browser import ensure_browser

TIMEOUT_MS = 60_000
LOOPBACK_ONLY = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*"


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    """Start a headless browser.

    Note: Playwright runs an event loop in this thread, so `asyncio.run` fails inside the context.
    """
    program = ensure_browser()
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        arguments = [LOOPBACK_ONLY, "--disable-gpu", "--disable-quic"]
        with playwright.chromium.launch(executable_path=program, args=arguments) as browser:
            yield browser


@dataclass(frozen=True)
class Tab:
    """The console in one tab. Controls are found by their accessible names."""

    page: Page

    def sign_in(self, secret: str) -> None:
        self.page.get_by_label("Secret").fill(secret)
        self.click("Connect")
        expect(self.page.get_by_role("navigation", name="Pages")).to_be_visible()

    def go_to(self, title: str) -> None:
        link = self.page.get_by_role("navigation", name="Pages").get_by_role("link", name=title)
        link.click()
        expect(link).to_have_attribute("aria-current", "page")

    def follow(self, link: str) -> None:
        self.page.get_by_role("link", name=link, exact=True).first.click()

    def button(self, name: str) -> Locator:
        return self.page.get_by_role("button", name=name, exact=True)

    def click(self, name: str) -> None:
        self.button(name).click()

    @property
    def dialog(self) -> Locator:
        return self.page.get_by_role("dialog")

    def confirm(self, name: str) -> None:
        """Press a button of the open dialog, and wait for the dialog to close."""
        self.dialog.get_by_role("button", name=name, exact=True).click()
        expect(self.page.locator("dialog")).to_have_count(0)

    def editor(self, label: str) -> Locator:
        return self.page.get_by_role("textbox", name=label, exact=True)

    def write(self, label: str, text: str) -> None:
        """Replace the text of an editor."""
        self.editor(label).press("ControlOrMeta+a")
        self.page.keyboard.insert_text(text)
        expect(self.editor(label)).to_have_text(text, use_inner_text=True)

    def run(self, query: str) -> None:
        """Run a query on the query page, and wait for its outcome."""
        self.write("Query", query)
        with self.page.expect_request("**/query/1"):
            self.click("Run")
        expect(self.button("Run")).to_be_enabled()

    def table(self, name: str) -> Locator:
        return self.page.get_by_role("table", name=name, exact=True)

    def rows(self, table: str) -> Locator:
        return self.table(table).locator("tbody tr")

    @property
    def alert(self) -> Locator:
        return self.page.get_by_role("alert")

    @property
    def marked_error(self) -> Locator:
        """The text that an editor underlines."""
        return self.page.locator(".cm-lintRange-error")


@contextlib.contextmanager
def console_tab(browser: Browser, endpoint: str) -> Iterator[Tab]:
    """Open the console of the member at `endpoint`, in a profile of its own."""
    problems: list[str] = []
    requested: list[str] = []

    def record(message: ConsoleMessage) -> None:
        is_failed_request = message.text.startswith("Failed to load resource")
        if message.type == "error" and not is_failed_request:
            problems.append(message.text)

    with browser.new_context(
        viewport={"width": 1360, "height": 800}, locale="en-US", ignore_https_errors=True
    ) as context:
        context.set_default_timeout(TIMEOUT_MS)
        context.on("request", lambda request: requested.append(request.url))
        page = context.new_page()
        context.on("console", record)
        context.on("weberror", lambda failure: problems.append(str(failure.error)))
        response = page.goto(f"{endpoint}/console/")
        assert response is not None
        assert response.ok, response.text()
        yield Tab(page)
    assert not problems, problems
    assert all(url.startswith(f"{endpoint}/") for url in requested), requested
