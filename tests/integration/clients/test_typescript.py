"""The TypeScript client as an installed package: its own tests, its manual and its example."""

import json
import os
import re
import shutil
import threading
import tomllib
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, Request, expect

from support.browser import TIMEOUT_MS, chromium
from support.clients.typescript import NODE, NPM, install_package, link_react, run
from support.process.cluster import ROOT, SECRET, Cluster, cluster
from support.process.markers import needs_browser

pytestmark = pytest.mark.process

CLIENT, EXAMPLE = ROOT / "clients/typescript", ROOT / "examples/todo"
LOCAL = "http://localhost:8443"
TSC = ("tsc", "--strict", "--target", "es2022", "--module", "nodenext", "--jsx", "react-jsx")
PASSWORD = "a long password"


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder into which the package was installed. React is added afterwards."""
    folder = tmp_path_factory.mktemp("project")
    install_package(folder)
    assert ["faunadb-client"] == [path.name for path in folder.glob("node_modules/[!.]*")]
    link_react(folder)
    shutil.copytree(CLIENT / "test", folder / "test")
    return folder


@pytest.fixture(scope="module")
def secure() -> Iterator[dict[str, str]]:
    """The environment for a client of a member that serves TLS."""
    with cluster(1, https=True) as members:
        yield {
            "FAUNA_ENDPOINT": members[1].address.endpoint.replace("http:", "https:"),
            "FAUNA_SECRET": SECRET,
            "FAUNA_CA_FILE": str(members.folder / "tls/ca.crt"),
        }


def read_json(path: Path) -> Any:
    return json.loads(path.read_text())


def blocks(page: Path, language: str) -> str:
    return "\n".join(re.findall(rf"```{language}\n(.*?)```", page.read_text(), re.DOTALL))


def test_versions_match_those_of_the_server_and_of_the_tested_libraries() -> None:
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    console, example = (read_json(each / "package.json") for each in (ROOT / "console", EXAMPLE))
    archive = f"dist/faunadb-client-{version}.tgz"
    tested = console["dependencies"] | console["devDependencies"]
    tested["faunadb-client"] = f"file:../../{archive}"

    assert (example["dependencies"] | example["devDependencies"]).items() <= tested.items()
    prepare = read_json(CLIENT / "package.json")["scripts"]["prepare"]
    assert f"typescript@{tested['typescript']} " in prepare


@pytest.mark.parametrize("options", [(), ("--install-links",)])
def test_folder_installs_with_npm_alone(project: Path, tmp_path: Path, options) -> None:
    source, application = tmp_path / "checkout/client", tmp_path / "application"
    shutil.copytree(CLIENT, source, ignore=shutil.ignore_patterns("dist"))
    application.mkdir()
    for name in ("node", "npm"):
        (tmp_path / name).symlink_to(shutil.which(name))
    command = ("install", "--no-audit", "--prefix", "application", *options, "./checkout/client")

    run(tmp_path, *NPM, *command, environment={"PATH": f"{tmp_path}:{os.defpath}"})

    installed, released = (
        each / "node_modules/faunadb-client/dist" for each in (application, project)
    )
    for path in released.iterdir():
        assert path.read_text() == (installed / path.name).read_text()
    script = "import('faunadb-client').then(({ Client }) => console.log(typeof Client))"
    assert "function\n" == run(application, NODE, "--eval", script)


@pytest.mark.parametrize("name", sorted(path.name for path in CLIENT.glob("test/*.test.js")))
def test_tests_of_the_package_pass(project: Path, secure: dict[str, str], name: str) -> None:
    """Each file must also end by itself, which shows that no timer or socket is left behind."""
    environment = secure if name == "cluster.test.js" else {}
    output = run(project, NODE, "--test-reporter=spec", f"test/{name}", environment=environment)

    assert re.search(r"pass [1-9]", output)


@pytest.mark.parametrize(
    "name",
    [
        "docs/tutorials/clients.md",
        "docs/reference/typescript-client.md",
        "clients/typescript/README.md",
    ],
)
def test_examples_of_a_page_are_well_typed_and_print_what_it_shows(
    project: Path, secure: dict[str, str], name: str
) -> None:
    page = ROOT / name
    code = blocks(page, "typescript").replace(LOCAL, secure["FAUNA_ENDPOINT"])
    settings = f'secret: "{SECRET}", queryTimeoutMs: {TIMEOUT_MS}'
    (project / "page.mts").write_text(code.replace('secret: "secret"', settings))
    (project / "component.tsx").write_text(blocks(page, "tsx"))
    comments = "".join(re.findall(r"console\.log\(.*; // (.*\n)", code))

    run(project, *TSC, "page.mts", "component.tsx")
    output = run(project, NODE, "page.mjs", environment={**secure, "FORCE_COLOR": "0"})

    assert (blocks(page, "output") or comments) == output


class User:
    """The example application in a browser profile of its own."""

    def __init__(self, browser: Browser, url: str) -> None:
        self.page: Page = browser.new_page()
        self.errors: list[str] = []
        self.live_url = ""  # of the latest request for live queries
        self.page.set_default_timeout(TIMEOUT_MS)
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("request", self._record)
        self.page.goto(url)

    def _record(self, request: Request) -> None:
        if request.url.endswith("/live/1"):
            self.live_url = request.url

    def click(self, name: str) -> None:
        self.page.get_by_role("button", name=name).first.click()

    def enter(self, action: str, email: str, password: str = PASSWORD) -> None:
        self.page.get_by_label("Email").fill(email)
        self.page.get_by_label("Password").fill(password)
        self.click(action)

    def add(self, title: str) -> None:
        self.page.get_by_label("New item").fill(title)
        self.click("Add")

    def expect_list(self, titles: list[str], open_count: int) -> None:
        expect(self.page.locator("li span")).to_have_text(titles)
        expect(self.page.get_by_role("status")).to_have_text(f"{open_count} open")


@pytest.fixture
def application(project: Path) -> Iterator[tuple[str, Cluster]]:
    """The URL of the built example, and three members that are set up as its README describes."""
    ignore = shutil.ignore_patterns("node_modules")
    folder = shutil.copytree(EXAMPLE, project / "todo", ignore=ignore)
    run(folder, *NPM, "run", "build")
    handler = partial(SimpleHTTPRequestHandler, directory=folder / "public")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        origin = f"http://127.0.0.1:{server.server_port}"
        with cluster(3, arguments=["--cors-origin", origin]) as members:
            endpoints = [member.address.endpoint for member in members.members]
            script = blocks(EXAMPLE / "README.md", "sh").replace(LOCAL, ",".join(endpoints))
            environment = {"FAUNA_ENDPOINT": endpoints[0], "FAUNA_SECRET": SECRET}
            run(folder, "bash", "-euc", script, environment=environment)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            yield origin, members
            server.shutdown()


@needs_browser
def test_example_stays_current_in_two_browsers_while_the_leader_is_killed(
    application: tuple[str, Cluster],
) -> None:
    url, members = application
    with chromium() as browser:
        laptop, phone = User(browser, url), User(browser, url)
        laptop.enter("Sign up", "ada@example.com")
        laptop.add("before")
        laptop.expect_list(["before"], 1)
        phone.enter("Log in", "ada@example.com", "a wrong password")
        expect(phone.page.get_by_role("alert")).to_contain_text("the password is wrong")
        phone.enter("Log in", "ada@example.com")
        phone.expect_list(["before"], 1)

        # The member that dies is both the leader and the source of one list.
        (victim,) = (m for m in members.alive if phone.live_url == f"{m.address.endpoint}/live/1")
        members.move_leadership(victim)
        victim.kill()
        laptop.add("during")
        for user in (laptop, phone):
            user.expect_list(["during", "before"], 2)
        phone.page.get_by_label("before").click()
        phone.click("Delete")
        for user in (laptop, phone):
            user.expect_list(["before"], 0)

        phone.click("Log out")
        phone.enter("Sign up", "grace@example.com")
        phone.add("private")
        phone.expect_list(["private"], 1)
        laptop.add("after")
        laptop.expect_list(["after", "before"], 1)
        phone.expect_list(["private"], 1)

        token = laptop.page.evaluate("sessionStorage.token")
        headers = {"authorization": f"Bearer {token}"}
        assert 2 == members.leader().query("Todo.all().count()", headers=headers).data
        assert 200 == members.leader().query("logOut()", headers=headers).status
        expect(laptop.page.get_by_label("Password")).to_be_visible()
        assert [] == laptop.errors + phone.errors
