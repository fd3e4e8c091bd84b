"""Random live queries, writes and faults, compared with ordinary queries at the same timestamps."""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any

import pytest

from faunadb.api.live.session import HEARTBEAT_S
from faunadb.model.codec import QueryResponse
from faunadb.node.query import live as live_responses
from faunadb.node.requests import Outcome
from support.effort import by_effort, seeds
from support.node.cluster import Cluster, Host, query
from support.node.live import Client, LiveCluster

INDEXES = [
    "byOwner: {terms: [{field: 'owner'}], values: [{field: 'n'}]}",
    "byN: {values: [{field: 'n', order: 'desc'}]}",
    "totals: {terms: [{field: 'tag'}], aggregates: [{kind: 'count'}, {kind: 'sum', field: '.n'}]}",
    "words: {text: [{field: '.title'}]}",
]
OPTIONAL_INDEXES = [
    "byTag: {terms: [{field: 'tag'}]}",
    "byTagN: {terms: [{field: 'tag'}, {field: 'n'}]}",
]
PREDICATES = [
    "t => t.owner == Query.identity()",
    "t => t.owner == Query.identity() || t.n > 6",
    "t => t.tag == Query.identity()!.tag",
    "t => t.owner!.tag != 1",
    "t => t.n < 5 || Time.now().second % 2 == 0",
]
QUERIES = [
    "Todo.all()",
    "Todo.all().count()",
    "Todo.all().pageSize(2).map(.id)",
    "Todo.byId('{id}')?.n",
    "Todo.byId('{id}')!.n",
    "Todo.byOwner(User('{user}')).take(2).toArray()",
    "Todo.byOwner(User('{user}')).reverse().first()?.id",
    "Todo.byN().take(3).map(.n).toArray()",
    "Todo.byN({{from: {n}, to: 2}}).count()",
    "Todo.where(.tag == {tag}).map(.id).toArray()",
    "Todo.where(.tag == {tag} && .n == {n}).isEmpty()",
    "Todo.where(.n >= {n}).order(.n, .id).take(2) {{ n, owner {{ tag }} }}",
    "Todo.all().fold(0, (sum, t) => sum + t.n)",
    "Todo.all().groupBy(.tag).toArray()",
    "Todo.words('{word}').map(.id).toArray()",
    "User.all().map(u => [u.tag, Todo.byOwner(u).count()]).toArray()",
    "Todo.where(t => t.ts > Time.now().subtract(1, 'second')).count()",
    "[Time.now(), Todo.byId('{id}')?.tag]",
    "[Todo.totals({tag}).count(), Todo.totals({tag}).sum(.n)]",
    "pick()",
]
TTL = "Time.now().add({n} * 200 + 100, 'milliseconds')"
FIELDS = "owner: User('{user}'), n: {n}, tag: {tag}, title: '{word}', ttl: {ttl}"
WRITES = [
    "Todo('{id}')?.update({{{fields}}}) ?? Todo.create({{id: '{id}', {fields}}})",
    "Todo('{id}')?.update({{n: {n}}})",
    "Todo('{id}')?.delete()",
    "User('{user}')!.update({{tag: {tag}}})",
]
SLOW = "Set.sequence(0, 4500).count()\n"  # moves a query to a worker
WORDS = ["red", "green", "blue"]
CURSOR = re.compile(rb'"after":"[^"]*"')


@dataclass
class Application:
    """A client that reconnects. `seen` has the timestamp and all results after each update."""

    secret: str
    queries: dict[str, str]
    client: Client = field(default_factory=Client)
    ts: int = 0
    seen: list[tuple[int, dict[str, str], dict[str, Any]]] = field(default_factory=list)
    changes: dict[int, dict[str, str]] = field(default_factory=dict)  # the queries, by revision

    def results(self) -> dict[str, Any]:
        """Return the present result or error code of each query."""
        errors = {name: entry["error"]["code"] for name, entry in self.client.errors.items()}
        return self.client.results | errors

    def on_update(self, ts: int) -> None:
        self.queries = self.changes.pop(self.client.revision, self.queries)
        assert ts >= self.ts
        self.ts, results = ts, self.results()
        self.seen.append((ts, self.queries, {name: results[name] for name in self.queries}))
        ended = {name for name, entry in self.client.errors.items() if "recovers" not in entry}
        self.queries = {name: text for name, text in self.queries.items() if name not in ended}


class Model(LiveCluster):
    def __init__(self, seed: int) -> None:
        super().__init__(Cluster(3))
        self.random, self.holds_jobs = Random(seed), True
        self.recovers = seed % 4 != 0
        self.results: list[Callable[[], None]] = []  # of workers, not delivered yet
        leader = self.cluster.elect()
        leader.data(f"""
            Collection.create({{name: 'User'}})
            Collection.create({{name: 'Todo', indexes: {{{", ".join(INDEXES)}}}}})
            Function.create({{name: 'pick', body: '() => 0'}}).name
        """)
        self.settle(0.1)
        self.send(leader, "['1', '2', '3'].forEach(id => User.create({id: id, tag: 0}))")
        self.send(leader, f"Role.create({{name: 'user', {self.role()}}})")
        for _ in range(6):
            self.send(leader, self.document_write())
        self.settle(0.1)
        secrets = "secret", "secret", "secret:@doc/User/1", "secret:@doc/User/2"
        self.applications = [Application(secret, {}) for secret in secrets]
        for application in self.applications:
            self.resubscribe(application)

    def values(self) -> dict[str, Any]:
        pick = self.random.randrange
        word = self.random.choice(WORDS)
        return {"id": pick(1, 13), "user": pick(1, 4), "n": pick(10), "tag": pick(3), "word": word}

    def role(self) -> str:
        return f"""membership: [{{resource: 'User', predicate: 'u => u.tag != 2'}}], privileges: [
            {{resource: 'Todo', actions: {{read: '{self.random.choice(PREDICATES)}'}}}},
            {{resource: 'User', actions: {{read: true}}}},
            {{resource: 'pick', actions: {{call: true}}}}]"""

    def document_write(self) -> str:
        values = self.values()
        values["ttl"] = self.random.choice(["null", "null", TTL.format(**values)])
        values["fields"] = FIELDS.format(**values)
        return self.random.choices(WRITES, weights=(4, 1, 1, 1))[0].format(**values)

    def schema_write(self) -> str:
        indexes = INDEXES + [each for each in OPTIONAL_INDEXES if self.random.random() < 0.5]
        nulls = [f"{each.split(':')[0]}: null" for each in OPTIONAL_INDEXES if each not in indexes]
        body = "() => Todo.where(.tag == {tag}).count()".format(**self.values())
        return self.random.choice(
            [
                f"Todo.definition.update({{indexes: {{{', '.join(indexes + nulls)}}}}})",
                f"Role.byName('user')!.update({{{self.role()}}})",
                f"Function.byName('pick')!.update({{body: '{body}'}})",
            ]
        )

    def send(self, host: Host, text: str) -> None:
        host.submit(query(f"{text}\nnull"))

    def resubscribe(self, application: Application) -> None:
        """Add a query, and move to any member."""
        while len(application.queries) < 4:
            text = self.random.choice(QUERIES).format(**self.values())
            text = (SLOW if self.random.random() < 0.15 else "") + text
            application.queries = application.queries | {f"q{self.random.getrandbits(32)}": text}
        self.reconnect(application)

    def replace_query(self, application: Application) -> None:
        client = application.client
        if client.updates and not client.has_ended and not application.changes:
            (removed, _), *kept = application.queries.items()
            text = self.random.choice(QUERIES).format(**self.values())
            added = {f"q{self.random.getrandbits(32)}": text}
            application.changes[client.revision + 1] = dict(kept) | added
            assert 200 == self.change(client, added, [removed], application.secret)

    def reconnect(self, application: Application) -> None:
        application.changes.clear()
        application.client.disconnect()
        if application.queries:
            host = self.random.choice(self.cluster.hosts)
            client = self.open(host, application.queries, application.secret, application.ts)
            application.client, client.on_update = client, application.on_update

    def act(self) -> None:
        """Take one random step."""
        random, cluster = self.random, self.cluster
        host, application = random.choice(cluster.hosts), random.choice(self.applications)
        roll = random.random()
        if roll < 0.2:
            self.send(host, "\n".join(self.document_write() for _ in range(random.randint(1, 3))))
        elif roll < 0.215:
            self.send(host, self.schema_write())
        elif roll < 0.235:
            application.queries = dict(list(application.queries.items())[1:])
            self.resubscribe(application)
        elif roll < 0.25:
            self.inject_fault(host, application.client)
        elif roll < 0.29:
            self.repair()
        elif roll < 0.45:
            self.work()
        elif roll < 0.47:
            self.run(random.random())
        elif roll < 0.7:
            self.tick()
        elif roll < 0.75 and self.recovers:
            self.replace_query(application)
        self.step()
        if application.client.has_ended:
            self.reconnect(application)

    def inject_fault(self, host: Host, client: Client) -> None:
        match self.random.randrange(4):
            case 0:
                self.cluster.heal()
                self.cluster.isolate(host)
                self.run(self.random.choice([0, 1.5]))
            case 1:
                host.log.stalled = True
            case 2:
                client.full = True
            case _ if host.member.leadership.leader is None:
                host.state.flush()
                host.state.reopen(host.kv)

    def repair(self) -> None:
        self.cluster.heal()
        for host in self.cluster.hosts:
            host.log.stalled = False
        for application in self.applications:
            application.client.resume()

    def work(self) -> None:
        """Deliver the results of workers, and evaluate their next jobs."""
        while self.results:
            self.results.pop()()
        for host in self.cluster.hosts:
            self.results += [host.workers.evaluate() for _ in range(len(host.workers.jobs))]

    def settle(self, seconds: float) -> None:
        self.holds_jobs = False
        while self.results:
            self.results.pop()()
        self.run(seconds)
        self.holds_jobs = True

    def expected(self, secret: str, text: str, ts: int) -> Any:
        """Return the result or the error code of an ordinary query at `ts`."""
        host, outcomes = self.cluster.leaders()[-1], list[Outcome]()
        request = query(
            text.removeprefix(SLOW), caller=self.authenticator.caller(f"Bearer {secret}")
        )
        host.workers.read(request, ts, 0.0, outcomes.append)
        host.workers.evaluate()()
        (response,) = outcomes
        assert isinstance(response, QueryResponse)
        data = without_cursors(response.data)
        return data if response.http_status == 200 else data["code"]


def without_cursors(data: bytes) -> Any:
    return json.loads(CURSOR.sub(b'"after":""', data))


def normalized(result: Any) -> Any:
    return without_cursors(json.dumps(result, separators=(",", ":")).encode())


@pytest.mark.parametrize("seed", seeds(1, 2, 15))
def test_every_result_is_that_of_the_query_at_its_timestamp(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(live_responses, "EXACT_READS_MAX", 4 if seed % 3 == 1 else 256)
    model = Model(seed)

    for _ in range(by_effort(400, 600)):
        model.act()
    model.repair()
    model.settle(3)  # for an election, the last writes and their expiry
    for application in model.applications:
        if application.client.has_ended:
            model.reconnect(application)
    model.settle(HEARTBEAT_S + 1)

    leader = model.cluster.leaders()[-1]
    leader.state.flush()
    for application in model.applications:
        assert {} == application.changes
        for ts, queries, results in application.seen:
            for name, text in queries.items():
                expected = model.expected(application.secret, text, ts)
                assert expected == normalized(results[name]), (ts, application.secret, text)
        for name, text in application.queries.items():
            if "Time.now()" not in text and not has_timed_role(leader, application):
                final = model.expected(application.secret, text, leader.clock.wall_us())
                assert final == normalized(application.results()[name]), text
        application.client.disconnect()
    assert sum(len(application.seen) for application in model.applications) > 40
    assert [0, 0, 0] == [live.statistics.held_bytes for live in model.live.values()]


def has_timed_role(leader: Host, application: Application) -> bool:
    privileges = leader.data("Role.byName('user')!.privileges")
    return application.secret != "secret" and "Time.now()" in str(privileges)
