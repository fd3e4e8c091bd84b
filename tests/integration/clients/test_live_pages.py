"""Live queries of a React page in Chromium, behind nginx with TLS and HTTP/1.1."""

import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from playwright.sync_api import BrowserContext, Page, expect

from support.browser import TIMEOUT_MS, chromium
from support.clients.nginx import nginx
from support.clients.typescript import install_package, link_react, run
from support.process.cluster import ROOT, SECRET, MemberProcess, cluster
from support.process.markers import needs_browser, needs_nginx

pytestmark = [pytest.mark.process, needs_browser, needs_nginx]

SETUP = (
    "Collection.create({ name: 'User' }); Collection.create({ name: 'Item' })",
    """Role.create({ name: 'user', membership: { resource: 'User' }, privileges: {
      resource: 'Item', actions: { read: 'item => item.owner == Query.identity()' } } })""",
    "User.create({ id: '1' }); User.create({ id: '2' })",
)
COUNT = "Item.all().count()"


@dataclass
class Site:
    member: MemberProcess
    browser: BrowserContext

    def query(self, text: str) -> Any:
        response = self.member.query(text)
        assert 200 == response.status, response
        return response.data

    def token(self, user: int) -> Any:
        return self.query(f"Token.create({{ document: User('{user}') }}).secret")

    def open(self, secret: str = SECRET) -> Page:
        page = self.browser.new_page()
        page.goto("/app/")
        page.evaluate("secret => window.token = secret", secret)
        return page


@pytest.fixture(scope="module")
def deployed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("site")
    install_package(folder)
    link_react(folder)
    shutil.copy(ROOT / "tests/support/clients/live_page.jsx", folder)
    run(folder, "esbuild", "live_page.jsx", "--bundle", "--jsx=automatic", "--outdir=app")
    (folder / "app/index.html").write_text('<main></main><script src="live_page.js"></script>')
    with (
        cluster(1) as members,
        nginx(folder, members[1].address.endpoint, members.folder / "tls/m1") as origin,
        chromium() as browser,
    ):
        site = Site(
            members.leader(), browser.new_context(base_url=origin, ignore_https_errors=True)
        )
        site.browser.set_default_timeout(TIMEOUT_MS)
        for text in SETUP:
            site.query(text)
        yield site


@pytest.fixture
def site(deployed: Site) -> Iterator[Site]:
    yield deployed
    for page in deployed.browser.pages:
        page.close()
    deployed.query("Item.all().forEach(.delete()); Token.all().forEach(.delete())")


def show(page: Page, *texts: str | None) -> None:
    page.evaluate("texts => show(texts)", texts)


def await_texts(page: Page, *texts: object) -> None:
    expect(page.locator("p")).to_have_text([str(text) for text in texts])


def test_component_recovers_when_its_user_regains_access(site: Site) -> None:
    page = site.open(site.token(1))
    show(page, "Item('1')?.n ?? abort('no access')", None)
    await_texts(page, "abort", "none")

    site.query("Item.create({ id: '1', n: 7, owner: User('1') })")
    await_texts(page, 7, "none")
    site.query("Item('1')!.update({ owner: User('2') })")
    await_texts(page, "abort", "none")
    site.query("Item('1')!.update({ owner: User('1') })")
    await_texts(page, 7, "none")


def test_growing_list_has_no_gap_and_never_disappears(site: Site) -> None:
    site.query("Array.sequence(0, 30).forEach(n => Item.create({ n: n }))")
    page = site.open()
    for step in range(5):
        size, newest = 3 * step + 3, 30 + step
        show(page, f"Item.all().order(desc(.n)).map(.n).paginate({size}).data")
        site.query(f"Item.create({{ n: {newest} }})")
        await_texts(page, ",".join(map(str, range(newest, newest - size, -1))))

    for text in page.evaluate("commits")[1:]:
        rows = [int(row) for row in text.split(",")]
        assert list(range(rows[0], rows[-1] - 1, -1)) == rows


def test_keystroke_sends_one_subscription_beside_many_rows(site: Site) -> None:
    page, rows, bodies = site.open(), [str(row) for row in range(120)], list[str]()
    show(page, "0", *rows)
    await_texts(page, 0, *rows)
    page.on("request", lambda request: bodies.append(request.post_data or ""))

    for typed in range(1, 11):
        show(page, str(typed), *rows)
        await_texts(page, typed, *rows)

    assert 10 == "".join(bodies).count('"query"')


def test_renewal_keeps_the_data_and_another_user_or_a_revocation_clears_it(site: Site) -> None:
    site.query("Item.create({ owner: User('1') })")
    page, renew = site.open(), "token => window.token = { token, user: '1' }"
    page.evaluate(renew, site.token(1))
    show(page, COUNT)
    await_texts(page, 1)

    old = site.query("Token.all().first()!.id")
    page.evaluate(renew, site.token(1))
    site.query(f"Token.byId('{old}')!.delete(); Item.create({{ owner: User('1') }})")
    await_texts(page, 2)
    page.evaluate("secret => void (client = client.withSecret(() => secret))", site.token(2))
    show(page, COUNT)
    await_texts(page, 0)
    site.query("Token.all().forEach(.delete())")
    await_texts(page, "Unauthorized")

    assert ["none", "1", "2", "none", "0", "Unauthorized"] == page.evaluate("commits")


@pytest.mark.parametrize("visibility", ["visible", "hidden"])
def test_caller_can_wait_for_its_own_write(site: Site, visibility: str) -> None:
    script = """async ([count, visibility]) => {
      setVisibility(visibility);
      const [live, seen] = [client.live(Query.from(count)), []];
      live.subscribe(() => {});
      for (let step = 0; step < 20; step++) {
        await client.query(Query.from(step % 2 ? "Item.create({})" : "User('1')!.update({})"));
        await client.catchUp();
        seen.push(live.state.data);
      }
      return seen;
    }"""

    assert [(step + 1) // 2 for step in range(20)] == site.open().evaluate(
        script, [COUNT, visibility]
    )


def test_ten_tabs_stay_current_and_hidden_ones_release_their_connections(site: Site) -> None:
    pages = []
    for _ in range(10):
        pages.append(page := site.open())
        show(page, COUNT)
        await_texts(page, 0)

    pages[-1].evaluate("client.query(Query.from('Item.create({}).id'))")
    for page in pages:
        await_texts(page, 1)
    with pages[0].expect_event("requestfailed", lambda request: request.url.endswith("/live/1")):
        pages[0].evaluate("setVisibility('hidden')")
    site.query("Item.create({})")
    await_texts(pages[1], 2)
    pages[0].evaluate("setVisibility('visible')")
    await_texts(pages[0], 2)
    assert ["none", "0", "1", "2"] == pages[0].evaluate("commits")
