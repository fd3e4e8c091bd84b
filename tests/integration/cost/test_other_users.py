"""A user's list, search, feed and stream cost the same among 1,000 and 100,000 documents."""

import http.client
import json
from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from faunadb.syscalls import cpu_time_s
from support.process.cluster import TIMEOUT_S, MemberProcess, cluster

pytestmark = [pytest.mark.process, pytest.mark.extended]

FEW, MANY, OWN = 1_000, 100_000, 10
BATCH = 1_000
ROUNDS, REQUESTS = 10, 20
SCHEMA = """
Collection.create({ name: "User" })
Collection.create({ name: "Note", history_days: 1, indexes: {
  byOwner: { terms: [{ field: ".owner" }] },
  search: { terms: [{ field: ".owner" }], text: [{ field: ".text" }] } } })
Role.create({ name: "owner", membership: { resource: "User" }, privileges: {
  resource: "Note", actions: { read: "note => note.owner == Query.identity()" } } }).name"""


def tree_cpu_time_s(pid: int) -> float:
    """Return the CPU time of a process and its descendants."""
    lists = Path(f"/proc/{pid}/task").glob("*/children")
    children = [int(child) for path in lists for child in path.read_text().split()]
    return cpu_time_s(pid) + sum(map(tree_cpu_time_s, children))


class User:
    """The owner of `OWN` notes among `others`. Its event source is older than all of them."""

    def __init__(self, member: MemberProcess, others: int) -> None:
        self._member = member
        assert member.query(SCHEMA).data
        self._secret = member.query(
            "Token.create({ document: User.create({ id: 0 }) }).secret"
        ).data
        self._source = self._query("Note.all().map(.text).eventSource()")
        for first in range(0, others, BATCH):
            self._create(BATCH, f"1 + ({first} + n) % 10007")
        self._create(OWN, "0")

    def all_notes(self) -> list[str]:
        return list(self._query("Note.all().map(.text).toArray()"))

    def search(self) -> list[str]:
        return list(self._query("Note.search('invoice').map(.text).toArray()"))

    def feed(self) -> list[str]:
        (page,) = self._lines("/feed/1", token=self._source)
        return [event["data"] for event in page["events"]]

    def stream(self) -> list[str]:
        with closing(self._lines("/stream/1", token=self._source)) as events:
            changes = (event for event in events if event["type"] != "status")
            return [event.get("data", event) for event in islice(changes, OWN)]

    def cpu_s(self, read: Callable[[User], list[str]]) -> float:
        """Return the CPU time that the member spends on `REQUESTS` reads."""
        before_s = tree_cpu_time_s(self._member.pid)
        for _ in range(REQUESTS):
            assert ["invoice"] * OWN == read(self)
        return tree_cpu_time_s(self._member.pid) - before_s

    def _create(self, count: int, owner: str) -> None:
        create = f"Note.create({{ owner: User({owner}), text: 'invoice' }})"
        text = f"Set.sequence(0, {count}).forEach(n => {create})"
        assert 200 == self._member.query(text, TIMEOUT_S, {"x-query-timeout-ms": "60000"}).status

    def _query(self, text: str) -> Any:
        (response,) = self._lines("/query/1", query=text)
        return response["data"]

    def _lines(self, path: str, **body: Any) -> Generator[Any]:
        address = self._member.address
        connection = http.client.HTTPConnection(address.host, address.client_port, TIMEOUT_S)
        headers = {"authorization": f"Bearer {self._secret}", "x-format": "simple"}
        with closing(connection):
            connection.request("POST", path, json.dumps(body), headers)
            yield from map(json.loads, connection.getresponse())


@pytest.fixture(name="users", scope="module")
def _users() -> Iterator[tuple[User, User]]:
    with cluster(1) as small, cluster(1) as large:
        among_many = User(large.leader(), MANY)
        yield User(small.leader(), FEW), among_many


@pytest.mark.parametrize("read", [User.all_notes, User.search, User.feed, User.stream])
def test_read_costs_at_most_twice_as_much_among_many_documents(
    users: tuple[User, User], read: Callable[[User], list[str]]
) -> None:
    rounds = [[user.cpu_s(read) for user in users] for _ in range(ROUNDS)]
    few_ms, many_ms = (1000 * min(times) / REQUESTS for times in zip(*rounds, strict=True))

    print(f"{read.__name__}: {few_ms:.2f} ms among {FEW}, {many_ms:.2f} ms among {MANY}")
    assert many_ms <= 2 * few_ms
