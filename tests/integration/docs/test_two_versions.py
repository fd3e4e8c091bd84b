"""The two versions of the guide to releases, which run at once while its schemas are pushed."""

import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import httpx
import pytest

from support.process.cluster import (
    ROOT,
    SECRET,
    TIMEOUT_S,
    MemberProcess,
    cluster,
    wait_until,
)

pytestmark = pytest.mark.process
PAGE = (ROOT / "docs/how-to/schema.md").read_text()
ROUNDS = 3  # That each caller completes before and after a push.


def files(name: str) -> list[str]:
    """Return each text that the page writes to the file `name`."""
    return re.findall(rf"(?s)cat > {name} <<'END'\n(.*?)END\n", PAGE)


FIRST, EXPANDED, CONTRACTED = files("schema/posts.fsl")
ROLLED_BACK = EXPANDED.replace(
    "(.hidden)\n", "(.hidden)\n  migrations { move .archived -> .hidden }\n"
)
(FILL,) = re.findall(r"faunadb shell '(Post.where\(.summary == null\).*)'", PAGE)
RENAMED_AT_ONCE = """collection Post {
  title: String
  archived: Boolean = false
  compute hidden: Boolean = (.archived)
  migrations { move .hidden -> .archived }
}"""
FIRST_ROLE = """collection User {}
role author {
  membership User
  privileges Post { read; create; write }
}"""
ROLE = FIRST_ROLE.replace("membership User", "membership User; privileges setArchived { call }")
V1, V2 = (files(name)[0].splitlines() for name in ("v1.fql", "v2.fql"))


@pytest.fixture(scope="module")
def member() -> Iterator[MemberProcess]:
    with cluster(1) as members:
        yield members.leader()


class Application:
    """A new database with the first schema, one visible post, a server key and a user's token."""

    def __init__(self, member: MemberProcess, name: str, posts: str, role: str) -> None:
        member.query(f'Database.create({{ name: "{name}" }})')
        self._member = member
        self._admin = {"authorization": f"Bearer {SECRET}:{name}:admin"}
        assert 200 == self.push(posts, role).status_code
        self.admin_query = partial(member.query, headers=self._admin)
        self.secrets = self.admin_query(
            '[Key.create({ role: "server" }), Token.create({ document: User.create({}) })]'
            ".map(.secret)"
        ).data

    def push(self, posts: str, role: str = ROLE) -> httpx.Response:
        return httpx.post(
            f"{self._member.address.endpoint}/schema/1/update",
            files={"posts.fsl": posts, "users.fsl": role},
            headers=self._admin,
            timeout=TIMEOUT_S,
        )

    def run(self, query: str, secret: str) -> object:
        """Return the result of a query, or the code of its error."""
        body = self._member.query(query, headers={"authorization": f"Bearer {secret}"}).body
        return body["error"]["code"] if "error" in body else body["data"]

    @contextmanager
    def running(self, version: list[str]) -> Iterator[None]:
        """Run a version with both secrets throughout the block, and require the right results."""
        stop = threading.Event()
        results: dict[str, list[object]] = {secret: [] for secret in self.secrets}

        def serve(secret: str) -> None:
            while not stop.wait(0.02):
                results[secret].append([self.run(query, secret) for query in version])

        def await_rounds() -> None:
            goal = ROUNDS + max(map(len, results.values()))
            wait_until(lambda: min(map(len, results.values())) >= goal, "further requests")

        with ThreadPoolExecutor() as pool:
            callers = [pool.submit(serve, secret) for secret in self.secrets]
            try:
                await_rounds()
                yield
                await_rounds()
            finally:
                stop.set()
        for caller in callers:
            caller.result()
        for rounds in results.values():
            assert [["Draft", ["Hello"]]] * len(rounds) == rounds


def test_no_request_fails_during_a_release_and_its_rollback(member: MemberProcess) -> None:
    app = Application(member, "release", FIRST, FIRST_ROLE)
    app.admin_query('Post.create({ title: "Hello" })')

    with app.running(V1):
        assert {"version"} == app.push(EXPANDED).json().keys()
        with app.running(V2):
            refusal = app.push(FIRST, FIRST_ROLE).json()["error"]["message"]
    assert "Field `.summary` is missing from the submitted schema" in refusal

    with app.running(V2):
        assert "Some documents do not fit" in app.push(CONTRACTED).json()["error"]["message"]
        assert 200 == app.admin_query(FILL).status
        assert "removes field `hidden`" in app.push(CONTRACTED).json()["warnings"][0]
        for secret in app.secrets:
            assert app.run(V1[0], secret) in ("invalid_query", "constraint_failure")
        assert 0 == app.admin_query("Post.where(.summary == null).count()").data
        assert "write access to field `archived`" in app.push(ROLLED_BACK).json()["warnings"][0]
        with app.running(V1):
            pass


def test_old_version_keeps_reading_after_a_rename_in_one_push(member: MemberProcess) -> None:
    app = Application(member, "rename", FIRST, FIRST_ROLE)
    app.admin_query('Post.create({ title: "Hello" })')
    app.admin_query(V1[0])

    warnings = app.push(RENAMED_AT_ONCE, FIRST_ROLE).json()["warnings"]

    assert "write access to field `hidden`" in warnings[0]
    for secret in app.secrets:
        assert ["Hello"] == app.run(V1[1], secret)
        assert app.run(V1[0], secret) in ("invalid_query", "constraint_failure")


def test_collection_is_renamed_through_an_alias(member: MemberProcess) -> None:
    app = Application(member, "alias", f"@alias(Article) {FIRST}", FIRST_ROLE)
    app.admin_query('Post.create({ title: "Hello" })')

    with app.running([query.replace("Post", "Article") for query in V1]):
        with app.running(V1):
            pass
        rename = 'Post.definition.update({ name: "Article", alias: null })'
        assert 200 == app.admin_query(rename).status


@pytest.mark.parametrize("number", range(4))
def test_each_schema_also_suits_a_new_database(member: MemberProcess, number: int) -> None:
    posts = (FIRST, EXPANDED, CONTRACTED, ROLLED_BACK)[number]

    Application(member, f"new{number}", posts, FIRST_ROLE)
