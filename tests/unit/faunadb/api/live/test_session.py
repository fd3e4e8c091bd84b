"""The behaviour of live queries, on in-memory members in virtual time."""

import json
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.api.auth.jwks import parse_keys
from faunadb.api.auth.jwt import JwtAuthenticator
from faunadb.api.live import session
from faunadb.api.live.messages import Opening, parse, parse_subscriptions
from faunadb.api.live.session import HEARTBEAT_S
from faunadb.errors import (
    DeadlineExceeded,
    FaunaError,
    InvalidRequest,
    Overloaded,
    QueryCancelled,
    TooManyPending,
    TooManyWrongPasswords,
)
from faunadb.model.codec import QueryResponse
from faunadb.node.query import live as live_responses
from faunadb.node.query import metered_reader
from faunadb.node.tenants.budget import MemoryBudget
from faunadb.node.workers.jobs import WorkerDied
from support.jwt import published, token
from support.node.cluster import Cluster, query
from support.node.live import Client, LiveCluster
from support.node.sites import Sites

SCHEMA = """
Collection.create({name: 'User'})
Collection.create({name: 'Todo', indexes: {byOwner: {terms: [{field: 'owner'}]}}})
"""
ROLE = """Role.create({name: 'user', membership: [{resource: 'User'}], privileges: [
  {resource: 'Todo', actions: {read: 't => t.owner == Query.identity() || t.level > 5'}}]})
"""
COUNT = "Todo.all().count()"
SLOW = "Set.sequence(0, 5000).count()"  # needs a worker
REFUSAL = TooManyWrongPasswords("Refused.", retry_after_s=60)
ANN = "secret:@doc/User/1"


class World(LiveCluster):
    def __init__(self, size: int = 1, **options: Any) -> None:
        super().__init__(Cluster(size, **options))
        self.leader = self.cluster.elect()
        for text in SCHEMA, ROLE, "['1', '2'].forEach(id => User.create({id: id}))":
            self.write(text)

    def write(self, text: str, secret: str = "secret") -> Any:
        """Run a query on the leader, and let the live queries react."""
        caller = self.authenticator.caller(f"Bearer {secret}")
        outcomes = self.leader.submit(query(text, caller=caller))
        self.run()
        (outcome,) = outcomes
        assert isinstance(outcome, QueryResponse)
        assert 200 == outcome.http_status, outcome
        return json.loads(outcome.data)

    def watch(self, secret: str = "secret", **queries: str) -> Client:
        return self.subscribe(self.leader, secret, **queries)

    @property
    def evaluations(self) -> int:
        return self.live[self.leader].statistics.evaluations_total


@pytest.fixture
def world() -> World:
    return World()


def types(client: Client) -> list[str]:
    return [message["type"] for message in client.messages]


def changed(client: Client) -> list[list[str]]:
    return [[entry["id"] for entry in update["results"]] for update in client.updates]


def test_update_has_all_results_that_a_transaction_has_changed(world: World) -> None:
    client = world.watch(todos=COUNT, users="User.all().count()", constant="1")

    world.write("Todo.create({}); User.create({})")
    world.write("Todo.create({})")

    assert [["todos", "users", "constant"], ["todos", "users"], ["todos"]] == changed(client)
    assert {"todos": 2, "users": 3, "constant": 1} == client.results
    assert {"type": "start", "heartbeat_ms": 5000} == client.messages[0]


def test_comparison_of_a_declared_field_with_another_kind_of_type_fails(world: World) -> None:
    world.write("Collection.create({name: 'Bill', fields: {due: {signature: 'Date'}}})")
    world.is_typechecked = True

    client = world.watch(
        wrong="Bill.where(.due < Time.now()).count()",
        right="Bill.where(.due < Date.today()).count()",
    )

    assert {"right": 0} == client.results
    assert "invalid_query" in str(client.errors["wrong"])


def test_skip_scan_is_evaluated_again_for_a_new_first_term(world: World) -> None:
    indexes = "{byTeamRoom: {terms: [{field: 'team'}, {field: 'room'}]}}"
    world.write(f"Collection.create({{name: 'Desk', indexes: {indexes}}})")
    world.write("[1, 2].forEach(team => Desk.create({team: team, room: 'a'}))")
    client = world.watch(count="Desk.where(.room == 'a').count()")

    world.write("Desk.create({team: 3, room: 'a'})")

    assert {"count": 3} == client.results


def test_write_is_evaluated_only_for_the_subscriptions_that_have_read_it(world: World) -> None:
    clients = [world.watch(mine=f"Todo.byOwner({owner}).count()") for owner in range(20)]
    before = world.evaluations

    world.write("Todo.create({owner: 7})")
    world.run(HEARTBEAT_S + 1)

    assert 1 == world.evaluations - before
    assert [int(owner == 7) for owner in range(20)] == [each.results["mine"] for each in clients]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "text",
    [
        "Todo.all()",
        "Todo.all().pageSize(1)",
        "Todo.all().order(.level).paginate(1).after!.toString().slice(0, 20)",
        "[Todo.all().count(), Time.now()]",
        "[Todo.all().count(), TransactionTime()]",
        "at (Time.now()) { Todo.all().count() }",
    ],
)
def test_hidden_write_causes_and_alters_no_message(text: str) -> None:
    def messages(write: str) -> list[dict[str, Any]]:
        world = World()
        world.write("['1', '2'].forEach(id => Todo.create({id: id, owner: User('1'), level: 1}))")
        world.write("Todo.create({id: '3', owner: User('2'), level: 1})")
        client = world.watch(ANN, text=text, clock="Time.now()", all="Todo.all().toArray()")
        before = world.evaluations
        world.write(write)
        assert (write != "User('2').update({})") == (world.evaluations > before)
        world.run(HEARTBEAT_S + 1)
        assert {} == client.errors
        return client.messages

    expected = messages("User('2').update({})")

    assert expected == messages("Todo('3').update({level: 2})")


def test_hidden_write_does_not_bring_forward_the_update_for_an_expiry() -> None:
    def messages(write: str) -> list[dict[str, Any]]:
        world = World()
        ttl = "Time.now().add(ms, 'milliseconds')"
        world.write(f"[200, 300, 2200].map(ms => Todo.create({{owner: User('1'), ttl: {ttl}}}))")
        client = world.watch(ANN, count=COUNT)
        for seconds in 0.2, 0.1, 2.0:
            world.run(seconds)
            world.write(write)
        world.run(1.1)
        assert {"count": 0} == client.results
        return client.messages

    assert messages("User('2').update({})") == messages("Todo.create({level: 1})")


def test_query_that_reads_the_clock_follows_writes_and_heartbeats(world: World) -> None:
    client = world.watch(now="Time.now().toMicros()", both=f"[{COUNT}, Time.now().toMicros()]")

    world.write("Todo.create({})")
    assert [1, client.updates[1]["txn_ts"]] == client.results["both"]
    world.run(HEARTBEAT_S + 1)

    assert ["start", "update", "update", "heartbeat", "update"] == types(client)
    assert client.updates[2]["txn_ts"] == client.results["now"] == client.results["both"][1]


def test_role_whose_membership_reads_the_clock_ends_without_a_commit(world: World) -> None:
    world.write("Todo.create({level: 9}); User('1').update({until: Time.now().add(2, 'seconds')})")
    membership = "{resource: 'User', predicate: 'u => u.until > Time.now()'}"
    world.write(f"Role.byName('user')!.update({{membership: [{membership}]}})")
    client = world.watch(ANN, count=COUNT)
    assert 1 == client.results["count"]

    world.run(HEARTBEAT_S + 1)

    assert 1 != client.results.get("count")


def test_cursor_of_a_result_reads_the_present(world: World) -> None:
    world.write("[1, 2].forEach(n => Todo.create({n: n}))")
    cursor = world.watch(page="Todo.all().order(.n).map(.n).pageSize(1)").results["page"]["after"]
    client = world.watch(rest=f"Set.paginate('{cursor}', 5).data")

    world.write("[0, 3].forEach(n => Todo.create({n: n}))")

    assert [2, 3] == client.results["rest"]


def test_expiry_updates_the_result_without_a_commit(world: World) -> None:
    world.write("Todo.create({ttl: Time.now().add(500, 'milliseconds')})")
    client = world.watch(count=COUNT)

    world.run(1.6)

    assert [1, 0] == [update["results"][0]["data"] for update in client.updates]


def test_schema_change_updates_the_result(world: World) -> None:
    world.write("Function.create({name: 'f', body: '() => 1'})")
    client = world.watch(call="f()")

    world.write("Function.byName('f')!.update({body: '() => 2'})")

    assert {"call": 2} == client.results


def test_change_of_a_role_updates_the_result(world: World) -> None:
    world.write("Todo.create({level: 1})")
    client = world.watch(ANN, count=COUNT)

    world.write(
        "Role.byName('user')!.update({privileges: [{resource: 'Todo', actions: {read: true}}]})"
    )

    assert [0, 1] == [update["results"][0]["data"] for update in client.updates]


@pytest.mark.parametrize(
    ("create", "revoke"),
    [
        ("Key.create({role: 'server'})", "Key.all().forEach(.delete())"),
        ("Token.create({document: User('1')})", "Token.all().forEach(.delete())"),
        ("Token.create({document: User('1')})", "User('1').delete()"),
        ("Key.create({role: 'server', ttl: Time.now().add(1, 'second')})", "null"),
        ("Token.create({document: User('1'), ttl: Time.now().add(1, 'second')})", "null"),
        (
            "Database.create({name: 'a'}); Key.create({role: 'server', database: 'a'})",
            "Database.byName('a')!.delete()",
        ),
    ],
)
def test_revoked_or_expired_secret_ends_the_response(
    world: World, create: str, revoke: str
) -> None:
    client = world.watch(world.write(f"{create}.secret"), one="1")

    world.write(revoke)
    world.run(2)

    assert ["start", "update", "error"] == types(client)
    assert (401, True) == (client.messages[-1]["status"], client.has_ended)


def test_expired_jwt_ends_the_response(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    audience = world.write(
        "AccessProvider.create({name: 'p', issuer: 'i', jwks_uri: 'https://i/keys', roles: 'user'})"
    )["audience"]
    claims = {"iss": "i", "aud": audience, "exp": world.leader.clock.wall_us() // 10**6 + 2}
    keys: Any = SimpleNamespace(
        find=lambda _, kid, done, *__, **___: done(dict(parse_keys(published("k1")))[kid])
    )
    callers: list[Any] = []
    JwtAuthenticator(world.leader.member.router.submit, keys).authenticate(
        token(claims | {"sub": "s"}), callers.append
    )
    world.run()
    monkeypatch.setattr(world.authenticator, "caller", lambda _: callers[0].caller)
    client = world.watch(one="1")

    world.run(3)

    assert ["start", "update", "error"] == types(client)
    assert 401 == client.messages[-1]["status"]


def test_standby_follows_its_replay_and_expires_secrets_in_the_present(
    monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    sites = Sites(monkeypatch)
    request.addfinalizer(sites.loop.close)
    primary = sites.add()
    standby = sites.add(follows=primary)
    live = LiveCluster(standby.cluster)

    def replicate(text: str) -> Any:
        data = primary.leader.data(text)
        primary.archive()
        standby.replay()
        return data

    replicate(SCHEMA)
    key = replicate("Key.create({role: 'server', ttl: Time.now().add(9, 'seconds')})")
    client = live.subscribe(standby.leader, key["secret"], count=COUNT)
    replicate("Todo.create({ttl: Time.now().add(1, 'second')})")
    live.run(12)

    assert [0, 1] == [update["results"][0]["data"] for update in client.updates]
    assert 401 == client.messages[-1]["status"]
    assert live.live[standby.leader].statistics.evaluations_total < 15


def test_replaced_root_secret_ends_the_response(world: World) -> None:
    client = world.watch(one="1")

    world.authenticator.set_root_secrets(["other"])
    world.run()

    assert (401, True) == (client.messages[-1]["status"], client.has_ended)


@pytest.mark.parametrize("text", [f"'{'a' * 70_000}'.length", "70000" + " " * 70_000], ids=len)
def test_long_subscription_is_evaluated(world: World, text: str) -> None:
    assert {"long": 70_000} == world.watch(long=text).results


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("1 +", "invalid_query"),
        ("abort(1)", "abort"),
        ("Todo.create({})", "invalid_effect"),
        (f"{SLOW}; Todo.create({{}})", "invalid_effect"),
        ("newId()", "invalid_effect"),
        ("UUID.random()", "invalid_effect"),
        ("Todo.all().eventSource()", "invalid_effect"),
        ("Array.sequence(0, 1000)", "invalid_request"),
    ],
)
def test_failed_subscription_ends_alone(
    world: World, monkeypatch: pytest.MonkeyPatch, text: str, code: str
) -> None:
    monkeypatch.setattr(live_responses, "LIVE_RESULT_BYTES_MAX", 1000)
    client = world.watch(bad=text, count=COUNT)

    world.write("Todo.create({})")

    assert (400, code) == (client.errors["bad"]["status"], client.errors["bad"]["error"]["code"])
    assert [["bad", "count"], ["count"]] == changed(client)
    assert {"count": 1} == client.results


@pytest.mark.parametrize(
    ("secret", "text", "repair"),
    [
        ("secret", "Todo('1')!.n", "Todo.create({id: '1', n: 7})"),
        ("secret", f"{SLOW}; Time.now(); Todo('1')!.n", "Todo.create({id: '1', n: 7})"),
        ("secret", "f()", "Function.create({name: 'f', body: '() => 7'})"),
        ("secret", "Todo('1')?.n ?? Array.sequence(0, 1000)", "Todo.create({id: '1', n: 7})"),
        (ANN, "Todo('2')!.n", "Todo('2').update({level: 9})"),
        (
            ANN,
            "User('2')!.n ?? 7",
            "Role.byName('user')!.update({privileges: {resource: 'User', actions: {read: true}}})",
        ),
    ],
)
def test_error_is_a_result_until_its_cause_ends(
    world: World, monkeypatch: pytest.MonkeyPatch, secret: str, text: str, repair: str
) -> None:
    monkeypatch.setattr(live_responses, "LIVE_RESULT_BYTES_MAX", 1000)
    world.recovers = True
    world.write("Todo.create({id: '2', n: 7, level: 1})")
    client = world.watch(secret, a=text)
    assert client.errors["a"]["recovers"]

    world.write("Todo('2').update({level: 2})")
    world.write(repair)

    assert [["a"], ["a"]] == changed(client)
    assert {"a": 7} == client.results


@pytest.mark.parametrize("text", ["1 +", "abort(1)"])
def test_revocation_ends_a_response_that_has_only_errors(world: World, text: str) -> None:
    world.recovers = True
    client = world.watch(world.write("Key.create({role: 'server'}).secret"), a=text)

    world.write("Key.all().forEach(.delete())")

    assert (401, True) == (client.messages[-1]["status"], client.has_ended)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "failure", [WorkerDied("It died."), DeadlineExceeded("It is late."), REFUSAL]
)
def test_failed_evaluation_is_repeated_with_backoff(world: World, failure: FaunaError) -> None:
    world.recovers = True
    client = world.watch(slow=f"{SLOW}; {COUNT}; 1")
    world.holds_jobs, before = True, world.evaluations
    for _ in range(10):
        world.write("Todo.create({})")
        while world.leader.workers.jobs:
            world.leader.workers.jobs.popleft()[1](failure)
        world.run(0.15)
    assert 2 <= world.evaluations - before <= 3

    world.holds_jobs = False
    world.run(4.1)

    assert [None, failure.http_status, None] == [
        each["results"][0].get("status") for each in client.updates
    ]


@pytest.mark.parametrize("recovers", [False, True])
def test_refused_password_fails_only_its_subscription(world: World, recovers: bool) -> None:
    world.recovers = recovers
    world.holds_jobs = True
    client = world.watch(guess=SLOW, one="1")

    world.leader.workers.jobs.popleft()[1](REFUSAL)
    world.run(0.1)

    assert REFUSAL.code == client.errors["guess"]["error"]["code"]
    assert {"one": 1} == client.results
    assert not client.has_ended


def test_cancelled_subscription_does_not_recover(world: World) -> None:
    world.recovers = world.holds_jobs = True
    client = world.watch(slow=SLOW)

    world.leader.workers.jobs.popleft()[1](QueryCancelled("Cancelled."))
    world.run(2.1)

    assert not world.leader.workers.jobs
    assert "recovers" not in client.updates[-1]["results"][0]


def test_round_that_makes_progress_outlasts_any_number_of_refusals(world: World) -> None:
    world.holds_jobs = True
    queries = {f"q{number}": SLOW for number in range(session.RETRIES_MAX + 1)}
    client = world.watch(**queries)

    for _ in queries:
        world.leader.workers.jobs.popleft()[1](TooManyPending("Busy.", retry_after_s=0.01))
        world.run(0.05)
        world.leader.workers.evaluate()()
        world.run()

    assert [list(queries)] == changed(client)


def test_change_evaluates_only_what_it_adds_and_is_always_confirmed(world: World) -> None:
    world.recovers = True
    client = world.watch(count=COUNT, a="1")
    statistics = world.live[world.leader].statistics
    before = statistics.held_bytes

    for add, remove in ({"b": "2"}, ["a"]), ({"b": "3"}, []), ({}, []):
        assert 200 == world.change(client, add, remove)
        world.run()

    assert [["count", "a"], ["b"], ["b"], []] == changed(client)
    assert (3, 4) == (client.revision, world.evaluations)
    assert (2, before) == (statistics.subscriptions, statistics.held_bytes)


def test_change_needs_the_same_secret_and_its_turn_and_keeps_the_limits(world: World) -> None:
    world.recovers = True
    client = world.watch(a="1")

    assert 404 == world.change(client, {"b": "2"}, [], ANN)
    with pytest.raises(InvalidRequest, match="1001 subscriptions"):
        world.change(client, {str(number): "1" for number in range(1000)}, [])
    assert 200 == world.change(client, {"b": "2"}, [])
    with pytest.raises(InvalidRequest, match="out of turn"):
        world.change(client, {"b": "2"}, [])
    client.disconnect()
    assert 404 == world.change(client, {}, [])
    assert 0 == world.leader.member.memory.clients.used


def test_query_that_only_looks_like_a_write_is_served(world: World) -> None:
    assert {"a": 1} == world.watch(a="let key = 'update'\n{update: 1}[key]").results


def test_response_ends_with_its_last_subscription(world: World) -> None:
    client = world.watch(user="User('2')!.id")

    world.write("User('2').delete()")

    assert "document_not_found" == client.errors["user"]["error"]["code"]
    assert client.has_ended


def test_subscription_that_kills_its_worker_ends_alone(world: World) -> None:
    world.holds_jobs = True
    client = world.watch(slow=SLOW, one="1")

    world.leader.workers.jobs.popleft()[1](WorkerDied("It died."))
    world.run()

    assert (429, {"one": 1}) == (client.errors["slow"]["status"], client.results)


@pytest.mark.parametrize("is_first", [True, False])
def test_write_during_an_evaluation_is_not_lost(world: World, *, is_first: bool) -> None:
    text = f"{SLOW}; {COUNT}"
    client = Client() if is_first else world.watch(count=text)
    world.holds_jobs = True
    if is_first:
        client = world.watch(count=text)
    else:
        world.write("Todo.create({})")
    deliver = world.leader.workers.evaluate()

    world.write("Todo.create({})")
    deliver()
    world.holds_jobs = False
    world.run(0.2)

    assert {"count": 2 - is_first} == client.results


@pytest.mark.parametrize("is_first", [True, False])
def test_lagging_member_uses_no_read_point_that_it_has_not_reached(
    monkeypatch: pytest.MonkeyPatch, *, is_first: bool
) -> None:
    """A member that needs a worker to load the schema forwards an ordinary read to the leader."""
    world = World(3)
    follower = world.cluster.others(world.leader)[0]
    client = Client() if is_first else world.subscribe(follower, count=COUNT)
    monkeypatch.setattr(metered_reader, "KEYS_ON_LOOP", 0)
    monkeypatch.setattr(metered_reader, "EVALUATION_KEYS_MAX", 0)
    send, forwarded = follower.send_node, list[tuple[Any, ...]]()

    def delay_forwarded_queries(*message: Any, is_bulk: bool = False) -> bool:
        if not is_bulk:
            return send(*message)
        forwarded.append(message)
        return True

    with monkeypatch.context() as patch:
        patch.setattr(follower, "send_node", delay_forwarded_queries)
        world.write("Function.create({name: 'f', body: '() => 1'})")
        client = world.subscribe(follower, count=COUNT) if is_first else client
    follower.log.stalled = True
    world.write("Todo.create({})")
    for message in forwarded:
        send(*message)
    world.run()
    follower.log.stalled = False
    world.run(0.5)

    assert {"count": 1} == client.results


def test_overloaded_member_ends_the_response_and_no_subscription(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "RETRIES_MAX", 1)
    world.holds_jobs = True
    client = world.watch(slow=SLOW, one="1")

    for _ in range(2):
        world.leader.workers.jobs.popleft()[1](TooManyPending("The queue is full."))
        world.run(1.1)

    assert {} == client.errors
    assert ["start", "error"] == types(client)
    assert 429 == client.messages[-1]["status"]


def test_evaluation_waits_for_an_overloaded_queue(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "RETRIES_MAX", 0)
    world.holds_jobs = True
    client = world.watch(slow=SLOW)

    world.leader.workers.jobs.popleft()[1](Overloaded("The wait is too long."))
    world.holds_jobs = False
    world.run(1.1)

    assert ["slow"] == list(client.results)


def test_heartbeats_continue_during_a_long_evaluation(world: World) -> None:
    world.holds_jobs = True
    client = world.watch(slow=SLOW)

    world.run(HEARTBEAT_S + 1)

    assert ["start", "heartbeat"] == types(client)


def test_slow_reader_gets_only_the_latest_result(world: World) -> None:
    client = world.watch(count=COUNT)
    client.full, before = True, world.evaluations

    for _ in range(5):
        world.write("Todo.create({})")
    assert before == world.evaluations
    client.resume()
    world.run()

    assert [0, 5] == [update["results"][0]["data"] for update in client.updates]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_leader", [True, False])
def test_partitioned_member_ends_the_response_instead_of_a_heartbeat(*, is_leader: bool) -> None:
    world = World(3)
    host = world.leader if is_leader else world.cluster.others(world.leader)[0]
    client = world.subscribe(host, count=COUNT)

    world.cluster.isolate(host)
    world.run(2 * HEARTBEAT_S + 2)

    assert ["start", "update", "error"] == types(client)
    assert 429 == client.messages[-1]["status"]


def test_heartbeats_add_no_log_entry(world: World) -> None:
    world.watch(count=COUNT)
    before = world.leader.member.core.last.index

    world.run(2 * HEARTBEAT_S + 1)

    assert before == world.leader.member.core.last.index


def test_cluster_that_is_behind_the_client_refuses_the_request(world: World) -> None:
    ahead_us = world.leader.clock.wall_us() + 10_000_000

    client = world.open(world.leader, {"one": "1"}, last_txn_ts=ahead_us)
    world.run()

    assert client.refusal is not None
    assert 429 == client.refusal.status


def test_replaced_state_and_shutdown_end_the_response(world: World) -> None:
    replaced = world.watch(count=COUNT)
    world.leader.upgrade()
    stopped = world.watch(count=COUNT)
    world.live[world.leader].close_all()
    refused = world.watch(count=COUNT)

    assert [429, 429] == [client.messages[-1]["status"] for client in (replaced, stopped)]
    assert refused.refusal is not None
    assert 429 == refused.refusal.status


def test_evaluations_wait_for_the_rate_limit_of_their_database(world: World) -> None:
    world.write("Database.create({name: 'a', limits: {requests_per_second: 5}})")
    queries = {f"q{number}": str(number) for number in range(9)}

    client = world.watch("secret:a:admin", **queries)
    assert [] == client.updates
    world.run(1.5)

    assert [list(queries)] == changed(client)
    assert {} == client.errors


def test_tenant_cannot_take_all_memory_and_returns_what_it_held() -> None:
    world = World(make_memory=lambda: MemoryBudget(large_bytes=200_000))
    world.write("Database.create({name: 'a'}); Database.create({name: 'b'})")
    live, memory = world.live[world.leader], world.leader.member.memory

    clients = [world.watch("secret:a:admin", one="1") for _ in range(30)]
    other = world.watch("secret:b:admin", one="1")

    assert {"one": 1} == clients[0].results == other.results
    assert {} == clients[-1].results
    assert 0 < live.statistics.held_bytes == memory.clients.used <= 100_000
    for client in *clients, other:
        client.disconnect()
    assert (0, 0, 0) == (
        live.statistics.sessions,
        live.statistics.subscriptions,
        memory.clients.used,
    )


def test_result_without_memory_ends_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "RETRIES_MAX", 1)
    world = World(make_memory=lambda: MemoryBudget(large_bytes=40_000))

    client = world.watch(large="Array.sequence(0, 8000)", one="1")
    world.run(1.1)

    assert (429, {"one": 1}) == (client.errors["large"]["status"], client.results)


def test_disconnect_cancels_the_evaluation(world: World) -> None:
    world.holds_jobs = True
    client = world.watch(slow=SLOW)

    client.disconnect()
    world.run(0.2)

    assert not world.leader.workers.jobs
    assert 0 == world.leader.member.memory.clients.used


def test_wrong_passwords_are_counted(world: World) -> None:
    world.write("Credential.create({document: User('1'), password: 'right'})")

    world.watch(guess="Credential.byDocument(User('1'))!.verify('wrong')")

    assert 1 == world.failures.totals["password"]


@pytest.mark.parametrize(
    "subscriptions",
    [
        [],
        {},
        [1],
        [{"id": "a"}],
        [{"id": "", "query": "1"}],
        [{"id": 1, "query": "1"}],
        [{"id": "a", "query": "1"}] * 2,
        [{"id": str(number), "query": "1"} for number in range(1001)],
        [{"id": str(number), "query": "1" * 60_000} for number in range(20)],
    ],
    ids=range(9),
)
def test_malformed_request_is_refused(subscriptions: object) -> None:
    body = json.dumps({"subscriptions": subscriptions}).encode()
    with pytest.raises(InvalidRequest):
        parse_subscriptions(parse(body, Opening).subscriptions)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b'{"subscriptions":[{"id":"\xff","query":"1"}]}',
        b'{"subscriptions":' + b"[" * 900_000,
    ],
    ids=range(4),
)
def test_invalid_json_is_refused(body: bytes) -> None:
    with pytest.raises(InvalidRequest):
        parse_subscriptions(parse(body, Opening).subscriptions)


@pytest.mark.injects("subscription")
@pytest.mark.parametrize(
    "step", ["_Subscription.on_written", "Session._begin_round", "Session._on_outcome"]
)
def test_failed_session_ends_alone(world: World, step: str) -> None:
    failing, other = world.watch(count=COUNT), world.watch(count="User.all().count()")
    with patch(f"{session.__name__}.{step}", side_effect=KeyError):
        world.write("Todo.create({})")

    assert (429, True) == (failing.messages[-1]["status"], failing.has_ended)
    assert not other.has_ended


@pytest.mark.injects("subscription")
def test_failed_search_for_watchers_ends_every_session(world: World) -> None:
    client = world.watch(count=COUNT)
    with patch.object(world.leader.state.watches._index, "affected_by", side_effect=KeyError):
        world.write("Todo.create({})")

    assert client.has_ended


@pytest.mark.injects("subscription")
def test_session_that_cannot_report_its_failure_is_aborted(world: World) -> None:
    client = world.watch(count=COUNT)
    with patch.object(session.Session, "advance", side_effect=[KeyError] * 9 + [None]) as advance:
        world.write("Todo.create({})")

    assert (2, True) == (advance.call_count, client.has_ended)
    assert not world.leader.state.watches.clients
