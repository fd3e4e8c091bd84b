"""Routed streams and planned feeds: the same events as without a plan, at the caller's own cost."""

import asyncio
import json
from collections import Counter
from collections.abc import Callable, Sequence
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from faunadb.api.endpoints.streams import Streams
from faunadb.api.limits import Limits
from faunadb.fql.wire.event_cursors import decode_position
from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.query import feeds
from faunadb.node.query.routes import Route
from faunadb.node.query.source_plans import SourcePlanner
from faunadb.node.requests import Caller, FeedRequest, OpenedStream, Outcome, Query
from faunadb.node.state import subscriptions
from faunadb.store.history.changes import Change, KeyRange
from support.effort import seeds
from support.fql.engine_store import EngineStore
from support.http_server import FakeRequest
from support.node.cluster import Cluster, Host

INDEXES = """{
  byOwner: {terms: [{field: 'owner'}]}, byOrg: {terms: [{field: 'org'}, {field: 'done'}]},
  byTag: {terms: [{field: 'tags', mva: true}]}, byMeta: {terms: [{field: 'meta.org'}]}
}"""
SCHEMA = f"""
Collection.create({{name: 'User'}})
Collection.create({{name: 'Member', indexes: {{byUser: {{terms: [{{field: 'user'}}]}}}}}})
Collection.create({{name: 'Todo', indexes: {INDEXES}}})
"""
ME = "Query.identity()"
OWNER = f"t => t.owner == {ME}"
MEMBER = f"t => Member.byUser({ME}).map(.org).includes(t.org)"
PREDICATES = [
    OWNER,
    MEMBER,
    "t => true",
    f"t => t.org == {ME}.org",
    f"t => t.owner.id == {ME}.id",
    f"t => t.owner == {ME} || t.tags.includes({ME})",
    f"t => t.tags.includes({ME}.org) && t.done != true",
    f"t => t.meta?.org == {ME}.org",
    f"t => {ME}.org == 2 || t.owner == {ME}",
    f"t => if (Time.now().second % 2 == 0) t.org == 1 else t.owner == {ME}",
    "t => t.org == Time.now().second % 3",
]
CONDITIONS = [
    *(f"t.owner == {ME}", "t.owner == me", "t.org == me.org", "t.owner.id == me.id", "t.org == 1"),
    *(
        "t.owner! == me",
        "t.done == true",
        "t.org != 2",
        "t.org > 1",
        "t.org == null",
        "t.org == 'a'",
    ),
    *("[1, 'a'].includes(t.org)", f"[{ME}.org].includes(t.org)", "[].includes(t.meta.org)"),
    *("t.tags.includes('a')", "t.tags.includes(me)", "t.meta.org == 1", "t.meta?.org == me.org"),
    *("t.org + 1 == 2", "t.org == Time.now().second % 3", "me.org == 1", "t.id == '3'", "t.done"),
    *("t.org == ID(1)", "t.owner == User('2')", "t.owner.org == 1"),
]
INDEX_CALLS = "byOrg(1, true)", "byOrg(1, null)", "byOwner(me)", "byTag('a')", "byMeta(1)"
ORGS = ["1", "2", "1.0", "'a'", "'1'", "'+1'", "null", "0"]
FIELDS = {
    "owner": ["User('1')", "User('2')", "User('3')", "User('9')", "null", "{id: '1'}", "'1'"],
    "org": ORGS,
    "done": ["true", "false", "null"],
    "tags": ["['a']", "[User('1'), 1]", "[User('2'), 'b']", "[]", "null", "'ab'", "[['a']]"],
    "meta": ["{org: 1}", "{org: 2}", "{}", "null", "User('1')", "7"],
}


def role(predicate: str) -> str:
    return f"""{{name: 'R', membership: [{{resource: 'User'}}], privileges: [
      {{resource: 'Todo', actions: {{read: "{predicate}"}}}},
      {{resource: 'User', actions: {{read: "u => u.org != 0"}}}}]}}"""


def setup(run: Callable[[str], Any], predicate: str, users_count: int = 3) -> None:
    run(SCHEMA)
    run(f"Role.create({role(predicate)})")
    run(f"Set.sequence(1, {users_count + 1}).forEach(i => User.create({{id: i, org: i}}))")
    run("User.all().forEach(u => Member.create({id: u.id, user: u, org: u.org}))")


def random_source(rng: Random, user: int) -> str:
    def condition(depth: int) -> str:
        if depth == 0 or rng.random() < 0.5:
            return rng.choice(CONDITIONS)
        return f"({condition(depth - 1)} {rng.choice(('&&', '&&', '||'))} {condition(depth - 1)})"

    base = rng.choice(("all()", "all()", rng.choice(INDEX_CALLS)))
    filters = "".join(f".where(t => {condition(2)})" for _ in range(rng.choice((0, 1, 1, 2))))
    return f"let me = User('{user}')\nTodo.{base}{filters}.map(.id).eventSource()"


def random_write(rng: Random) -> str:
    def write() -> str:
        user, org, todo = rng.randint(1, 3), rng.choice(ORGS), rng.randint(1, 6)
        if rng.random() < 0.15:
            ttl = rng.choice(("null", "Time.now().add(3, 'seconds')"))
            member = f"{{user: User('{user}'), org: {org}, ttl: {ttl}}}"
            return rng.choice(
                (f"User('{user}').update({{org: {org}}})", f"Member.create({member})")
            )
        if rng.random() < 0.15:
            return f"Todo('{todo}')?.delete()"
        names = rng.sample(list(FIELDS), rng.randint(1, 5))
        fields = ", ".join(f"{name}: {rng.choice(FIELDS[name])}" for name in names)
        return f"Todo('{todo}')?.update({{{fields}}}) ?? Todo.create({{id: '{todo}', {fields}}})"

    if rng.random() < 0.05:
        return f"Role.byName('R')!.replace({role(rng.choice(PREDICATES))}); null"
    return ";\n".join(write() for _ in range(rng.choice((1, 1, 3)))) + "; null"


def caller(user: int) -> Caller:
    return Caller(role=f"@doc/User/{user}" if user else "admin")


def finish(host: Host, outcomes: list[Outcome]) -> bytes:
    host.cluster.pump()
    while not outcomes:
        host.workers.evaluate()()
        host.cluster.pump()
    (response,) = outcomes
    assert isinstance(response, QueryResponse), response
    assert 200 == response.http_status, response
    return response.data


class Watcher:
    """A subscriber that evaluates its changes, and plans its route when it is asked to."""

    changes_max = 1000

    def __init__(self, host: Host, source: str, user: int) -> None:
        self.host, self.token, self.caller = host, host.data(source), caller(user)
        self.changes: list[Change] = []
        self.is_route_due = True
        outcomes = host.submit(Query(FeedRequest(self.token, 0, stream=True), self.caller))
        opened = msgspec.msgpack.decode(finish(host, outcomes), type=OpenedStream)
        self.key_range = KeyRange(opened.start, opened.end)
        host.state.subscriptions.add(self.key_range, self)

    def on_changes(self, changes: Sequence[Change]) -> None:
        self.changes += changes

    def on_state_replaced(self) -> None:
        raise AssertionError("no snapshot is installed")

    def read(self, size: int, **options: Any) -> bytes:
        outcomes: list[Outcome] = []
        request = FeedRequest(self.token, size, stream=True, **options)
        self.host.member.reads.read_here(Query(request, self.caller), outcomes.append)
        return finish(self.host, outcomes)

    def plan(self) -> Route:
        return msgspec.msgpack.decode(self.read(1, plans_route=True), type=Route)

    def follow(self, route: Route) -> None:
        self.is_route_due = False
        self.host.state.subscriptions.set_route(
            self.key_range, self, route, lambda: setattr(self, "is_route_due", True)
        )

    def take(self) -> list[Change]:
        changes, self.changes = self.changes, []
        return changes


def leader(predicate: str, users_count: int = 3) -> Host:
    host = Cluster().elect()
    setup(host.data, predicate, users_count)
    return host


@pytest.mark.parametrize("seed", seeds(1, 3, 10))
def test_change_that_a_route_omits_has_no_event(seed: int) -> None:
    rng = Random(seed)
    host = leader(PREDICATES[seed % len(PREDICATES)])
    pairs = []
    for user in [0, 1, 2, 3] * 3:
        source = random_source(rng, user or 1)
        pairs.append((source, Watcher(host, source, user), Watcher(host, source, user)))
    late: dict[Watcher, Route] = {}
    omitted_count = 0
    for _ in range(30):
        for _, routed, _ in pairs:
            if routed.is_route_due:  # A worker's plan can arrive after further transactions.
                route = late.pop(routed, None)
                if route is None and rng.random() < 0.3:
                    late[routed] = routed.plan()
                else:
                    routed.follow(route or routed.plan())
        host.cluster.tick(rng.choice((0, 0, 30)))
        host.data(write := random_write(rng))
        for source, routed, plain in pairs:
            selected, everything = routed.take(), plain.take()
            assert selected == [change for change in everything if change in selected]
            for change in set(everything) - set(selected):
                omitted_count += 1
                assert [] == json.loads(plain.read(1, changes=(change,)))["events"], (source, write)

    assert omitted_count > 0


def all_events(store: EngineStore, token: str, who: str, size: int) -> list[Any]:
    found, start, has_next = [], None, True
    while has_next:
        page = store.feed(FeedRequest(token, size, start), who)
        found += [{**event, "stats": None} for event in page["events"]]
        start, has_next = decode_position(page["cursor"]), page["has_next"]
    return found


@pytest.mark.parametrize("seed", seeds(1, 2, 10))
def test_planned_feed_has_the_events_of_a_scan(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng, store = Random(seed), EngineStore(typechecked=False)
    setup(store.data, PREDICATES[seed % len(PREDICATES)])
    for _ in range(5):
        store.data(random_write(rng))
    sources = [(random_source(rng, user or 1), caller(user).role) for user in [0, 1, 2, 3] * 3]
    tokens = [store.data(source) for source, _ in sources]
    for _ in range(15):
        store.data(random_write(rng))

    for (source, who), token in zip(sources, tokens, strict=True):
        planned = all_events(store, token, who, rng.choice((2, 100)))
        with monkeypatch.context() as patch:
            patch.setattr(SourcePlanner, "index_ranges", lambda *_: None)
            assert all_events(store, token, who, 100) == planned, source


def test_feed_keeps_its_events_when_the_index_of_a_role_is_rebuilt() -> None:
    store = EngineStore(typechecked=False)
    setup(store.data, MEMBER)
    token = store.data("Todo.all().map(.org).eventSource()")
    create = "[1, 2, 3].forEach(org => Todo.create({org: org}))"
    for text in (create, "Member.create({user: User('1'), org: 2})", create):
        store.data(text)
    store.data("Member.definition.update({indexes: {byUser: {values: [{field: 'org'}]}}}).name")

    events = all_events(store, token, "@doc/User/1", 16)

    assert ["1", "1", "2"] == [event["data"]["@int"] for event in events]


CONFINED = [(OWNER, "Todo.all()"), (MEMBER, "Todo.all()"), ("t => true", f"Todo.where({OWNER})")]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("predicate", "source"), CONFINED)
def test_cost_of_a_feed_does_not_depend_on_other_users(
    predicate: str, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    spent: list[int] = []
    encoded = feeds._Page.encoded

    def record(page: Any) -> bytes:
        spent.append(page._feed.budget.spent)
        return encoded(page)

    monkeypatch.setattr(feeds._Page, "encoded", record)
    store = EngineStore(typechecked=False)
    setup(store.data, predicate)
    token = store.data(f"{source}.eventSource()")
    store.data("Todo.create({owner: User('1'), org: 1})")
    for count in (3, 300):
        store.data(
            f"Set.sequence(0, {count}).forEach(_ => Todo.create({{owner: User(2), org: 2}}))"
        )
        assert 1 == len(store.feed(FeedRequest(token, 16), "@doc/User/1")["events"])

    assert spent[0] == spent[1]


def test_transaction_that_is_too_large_to_route_reaches_every_subscriber(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    host = leader(OWNER)
    watcher = Watcher(host, "Todo.all().eventSource()", 1)
    watcher.follow(watcher.plan())
    limits = (
        "ROUTED_KEYS_MAX",
        "ROUTED_BYTES_MAX",
        "ROUTED_VERSION_BYTES_MAX",
        "ROUTING_TESTS_MAX",
    )
    for limit in (*limits, None):
        with monkeypatch.context() as patch:
            if limit:
                patch.setattr(subscriptions, limit, 0)
            host.data("[2, 3].forEach(i => Todo.create({owner: User(i)}))")
        assert (2 if limit else 0) == len(watcher.take()), limit


def test_captured_document_is_read_at_the_time_of_each_event() -> None:
    store = EngineStore(typechecked=False)
    setup(store.data, OWNER)
    token = store.data("let me = User('1'); Todo.where(.org == me.org).map(.org).eventSource()")
    for text in ("Todo.create({org: 1})", "User('1').update({org: 2})", "Todo.create({org: 2})"):
        store.data(text)

    events = all_events(store, token, "admin", 16)

    assert [{"@int": "1"}, {"@int": "2"}] == [event["data"] for event in events]


def test_roles_that_depend_on_the_time_give_no_route() -> None:
    host = leader(OWNER)
    membership = "{resource: 'User', predicate: 'u => Time.now().year > 0'}"
    watcher = Watcher(host, "Todo.all().eventSource()", 1)
    assert watcher.plan().clauses

    host.data(f"Role.byName('R')!.update({{membership: [{membership}]}})")

    assert not watcher.plan().clauses


class Client:
    """The sink of a stream."""

    full = False

    def __init__(self) -> None:
        self.types: list[str] = []

    def write(self, data: bytes) -> None:
        self.types.append(json.loads(data)["type"])


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("predicate", "source"), CONFINED)
def test_write_is_evaluated_only_for_the_stream_of_its_owner(predicate: str, source: str) -> None:
    users = range(1, 21)
    host, reads = leader(predicate, len(users)), Counter[str]()
    token, index = host.data(f"{source}.eventSource()"), host.state.subscriptions

    def read_here(query: Query, reply: Callable[[Outcome], None]) -> Any:
        reads[query.caller.role] += 1
        return host.member.reads.read_here(query, reply)

    def submit(call: Call) -> None:
        finish(host, outcomes := host.submit(call.query))
        call.done(outcomes[0])

    database: Any = SimpleNamespace(
        tenant=lambda _: (), submit=submit, read_here=read_here, subscriptions=index,
        applied_ts=lambda: host.state.notified_ts, read_watches=lambda: host.state.watches,
    )  # fmt: skip

    async def write(text: str) -> dict[str, int]:
        reads.clear()
        host.data(text)
        for _ in range(200):
            await asyncio.sleep(0)
            if host.workers.jobs:
                host.workers.evaluate()()
        return dict(reads)

    async def scenario() -> None:
        streams, clients = Streams(database, Limits()), {user: Client() for user in users}
        for user, client in clients.items():
            request = FakeRequest(on_response=lambda r, sink=client: r.stream.begin(sink))  # type: ignore[misc]
            request.body = msgspec.json.encode({"token": token})
            streams.handle(Mock(revocation_check=lambda *_: lambda: None), request, caller(user))
        await write("null")
        create = "Todo.create({owner: User('7'), org: 7})"

        assert {"@doc/User/7": 1} == await write(create)
        await write("User('8').update({seen: true})")
        assert {"@doc/User/7": 1, "@doc/User/8": 2} == await write(create)
        assert {"@doc/User/7": 1} == await write(create)
        assert ["status", "add", "add", "add"] == clients[7].types
        assert ["status"] == clients[8].types

    asyncio.run(scenario())
