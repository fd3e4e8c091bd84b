"""The fixtures of the tests that drive the web console in Chromium, against real members."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser

from support.browser import Tab, chromium, console_tab
from support.console_pages import Database, new_database
from support.process.cluster import ROOT, MemberProcess, cluster
from support.upgrade import released_version


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as started:
        yield started


@pytest.fixture(scope="module")
def member() -> Iterator[MemberProcess]:
    with cluster(1) as members:
        yield members[1]


@pytest.fixture(scope="module")
def old_member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[MemberProcess]:
    """A member of the last release, which serves the console of this version."""
    tree = released_version("0.6.0", tmp_path_factory.mktemp("old"))
    files = "database/faunadb/api/console_files"
    (ROOT / files).copy(tree.root / files)
    with cluster(1, environments={1: tree.environment}) as members:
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
