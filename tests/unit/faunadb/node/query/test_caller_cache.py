"""Tests that a cached caller behaves like one that is authenticated for every request."""

import json
from functools import partial
from random import Random
from typing import Any

import pytest

from faunadb.fql.auth.access_providers import AUDIENCE, global_id, jwt_secret_claim
from faunadb.fql.auth.credentials import decode_secret, key_secret
from faunadb.fql.runtime.budget import Budget
from faunadb.model.codec import QueryResponse
from faunadb.node.query.caller_cache import CallerCache
from faunadb.node.requests import Caller, Fql, Query
from faunadb.store.transaction import QueryView
from faunadb.store.writes.saved_view import SavedView
from fuzz.fql_programs.database import Database
from fuzz.fql_programs.expressions import ProgramGenerator
from fuzz.fql_programs.literals import SETUP
from support.effort import seeds
from support.fql.deep_stack import on_deep_stack
from support.fql.engine_store import SECOND_US, EngineStore
from support.node import Cluster, Host
from support.node.cluster import query
from support.texts import incompressible_text

LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"
NEW_KEY = 'Key.create({role: "server"}).secret'
DELETE_KEY = "Key.all().first()!.delete()"


def caller_of(secret: str) -> Caller:
    return Caller("", claim=decode_secret(secret))


@pytest.fixture
def store() -> EngineStore:
    store = EngineStore()
    store.data('["A", "User", "Team"].forEach(name => Collection.create({name: name}))')
    store.data(
        "A.create({id: 1, n: 1}); User.create({id: 1, team: Team.create({id: 1, on: true})})"
    )
    return store


def member_token(store: EngineStore, predicate: str) -> str:
    """Return a token that may read `A` as long as the membership predicate holds."""
    store.data(
        """Role.create({name: "r", membership: {resource: "User", predicate: predicate},
             privileges: {resource: "A", actions: {read: true}}})""",
        predicate=predicate,
    )
    return str(store.data("Token.create({document: User(1)}).secret"))


def can_read(store: EngineStore, secret: str) -> bool:
    return bool(store.data("A(1).exists()", secret))


def test_repeated_caller_is_authenticated_once(
    store: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    store.data('Database.create({name: "child"})')
    secrets = [
        store.data(NEW_KEY),
        store.data('Key.create({role: "server", database: "child"}).secret'),
        member_token(store, "user => user.team.on"),
    ]
    for secret in secrets:
        store.data("1", secret)
    store.data("A.create({})")
    monkeypatch.delattr("faunadb.node.query.engine.select_database")

    assert [1, 1, 1] == [store.data("1", secret) for secret in secrets]


def test_wrong_secret_with_id_of_cached_key_is_rejected(store: EngineStore) -> None:
    secret = store.data(NEW_KEY)
    store.data("1", secret)
    claim = decode_secret(secret)
    assert claim is not None

    assert "unauthorized" == store.error("1", key_secret(claim.id, b"w" * 20))


@pytest.mark.parametrize(
    "change",
    [
        "Team(1)!.update({on: false})",
        "Team(1)!.delete()",
        "Team.create({id: 2})",
        "User(1)!.update({team: null})",
        'Role.byName("r")!.update({privileges: []})',
        'Role.byName("r")!.update({membership: []})',
    ],
)
def test_privileges_end_with_change_to_what_predicate_read(store: EngineStore, change: str) -> None:
    secret = member_token(store, "user => user.team.on && !Team(2).exists()")
    assert can_read(store, secret)
    assert store.engine.callers.size_bytes > 0

    store.data(change)

    assert not can_read(store, secret)


@pytest.mark.parametrize("document", ["Team(1)", "User(1)", "Token.all().first()"])
def test_privileges_end_with_ttl(store: EngineStore, document: str) -> None:
    secret = member_token(store, "user => user.team.on")
    store.data(f'{document}!.update({{ttl: Time.now().add(3, "seconds")}})')

    responses = [store.query("A(1).exists()", secret)["data"] for _ in range(3)]

    assert [True, True, False] == [response is True for response in responses]


@pytest.mark.parametrize(
    ("predicate", "change"),
    [
        ("user => Time.now() < user.until", "null"),
        ("user => Team.all().count() == 1", "Team.create({})"),
    ],
)
def test_predicate_that_reads_time_or_set_runs_for_every_request(
    store: EngineStore, predicate: str, change: str
) -> None:
    secret = member_token(store, predicate)
    store.data('User(1)!.update({until: Time.now().add(3, "seconds")})')
    assert can_read(store, secret)

    store.data(change)

    assert not can_read(store, secret)


@pytest.mark.parametrize("change", ['update({name: "other"})', "delete()"])
def test_scoped_root_secret_ends_with_name_of_database(store: EngineStore, change: str) -> None:
    store.data('Database.create({name: "child"})')
    request = query("1", caller=Caller(path=("child",)))
    assert 200 == store._execute(request, commit=False)["status"]

    store.data(f'Database.byName("child")!.{change}')

    assert 401 == store._execute(request, commit=False)["status"]


def jwt_request(store: EngineStore, lifetime_s: int) -> Query:
    store.data('Role.create({name: "r"})')
    store.data(
        'AccessProvider.create({name: "p", issuer: "i", jwks_uri: "https://id/k", roles: "r"})'
    )
    expiry_s = store.now_us // SECOND_US + lifetime_s
    payload = json.dumps({"iss": "i", "aud": AUDIENCE + global_id(0, 0), "exp": expiry_s})
    return query(
        "1", caller=Caller("", claim=jwt_secret_claim(payload.encode(), "https://id/k", 0))
    )


def test_jwt_ends_with_its_expiry(store: EngineStore) -> None:
    request = jwt_request(store, 3)

    assert [200, 200, 401] == [store._execute(request, commit=False)["status"] for _ in range(3)]


def test_jwt_ends_with_its_provider(store: EngineStore) -> None:
    request = jwt_request(store, 100)
    assert 200 == store._execute(request, commit=False)["status"]
    assert store.engine.callers.size_bytes > 0

    store.data('AccessProvider.byName("p")!.update({jwks_uri: "https://id/other"})')

    assert 401 == store._execute(request, commit=False)["status"]


def test_earlier_snapshot_does_not_use_later_authentication(store: EngineStore) -> None:
    """The document that denies the role has expired only in the later snapshot."""
    secret = member_token(store, "user => !Team(2).exists()")
    store.data('Team.create({id: 2, ttl: Time.now().add(5, "seconds")})')
    store.now_us += 10 * SECOND_US
    assert can_read(store, secret)

    store.now_us -= 10 * SECOND_US

    assert not can_read(store, secret)


def test_authentication_in_the_past_is_not_cached_after_a_revocation(store: EngineStore) -> None:
    """Otherwise the later reads of the same revision would trust it."""
    request, valid_us = Query(Fql(b'{"query":"1"}'), caller_of(store.data(NEW_KEY))), store.now_us
    store.data(DELETE_KEY)
    revision, found = object(), []

    with store.world.kv.read() as reader:
        for ts in (valid_us, store.now_us):
            root = store.engine.view(
                reader, partial(store.world.schemas.at, reader, ts=ts), ts, int
            )
            found.append(store.engine.read(request, root, Budget(), None, revision).http_status)

    assert [200, 401] == found


def test_cache_is_bounded_in_bytes(store: EngineStore) -> None:
    """An entry keeps the identity document, whose size a client chooses."""
    store.engine.callers = callers = CallerCache(200_000)
    store.data("User(1)!.update({text: long})", long=incompressible_text(8000))
    secrets = store.data(
        "Set.sequence(0, 40).toArray().map(_ => Token.create({document: User(1)}).secret)"
    )
    for secret in secrets:
        store.data("1", secret)

    assert 100_000 < callers.size_bytes <= 200_000
    assert len(callers._entries) * 8000 < callers.size_bytes


# ---------------------------------------------------------------- members


@pytest.fixture
def leader() -> Host:
    leader = Cluster(3).elect()
    leader.data('Collection.create({name: "A"})')
    return leader


def statuses(outcomes: list[Any]) -> list[Any]:
    return [getattr(outcome, "http_status", None) for outcome in outcomes]


def test_key_is_revoked_at_tip_and_in_applied_state(leader: Host) -> None:
    caller = caller_of(leader.data(NEW_KEY))
    for host in leader.cluster.hosts:
        host.data("1", caller=caller)
        assert host.engine.callers.size_bytes > 0

    texts = [("A.create({})", caller), (DELETE_KEY, Caller()), ("A.create({})", caller)]
    writes = [leader.submit(query(text, caller=who)) for text, who in texts]
    leader.cluster.pump()

    assert [[200], [200], [401]] == [statuses(outcomes) for outcomes in writes]
    assert [401] * 3 == statuses([h.execute("1", caller=caller) for h in leader.cluster.hosts])


@pytest.mark.parametrize(
    "revocation", ["A(1)!.update({on: false})", "Token.all().first()!.delete()"]
)
def test_reads_repeat_the_lookups_only_after_a_write(
    leader: Host, monkeypatch: pytest.MonkeyPatch, revocation: str
) -> None:
    """Reads see the first revocation through the overlay, and the second one in the store."""
    leader.data(
        """Role.create({name: "r", membership: {resource: "A", predicate: "a => a.on"},
             privileges: {resource: "A", actions: {read: true}}})"""
    )
    caller = caller_of(leader.data("Token.create({document: A.create({id: 1, on: true})}).secret"))
    hosts = leader.cluster.hosts
    for host in hosts:
        host.data("A(1)!.on", caller=caller)
    with monkeypatch.context() as patch:
        patch.delattr(SavedView, "is_unchanged")
        assert [True] * 3 == [host.data("A(1)!.on", caller=caller) for host in hosts]

    leader.data(revocation)

    assert 200 not in statuses([host.execute("A(1)!.on", caller=caller) for host in hosts])


def test_replaced_state_is_another_revision(leader: Host) -> None:
    leader.state.flush()
    before = leader.state.revision

    leader.state.reopen(leader.kv)

    assert leader.state.revision is not before


def test_revoked_token_is_unauthorized_for_any_body(leader: Host) -> None:
    """Routing remembers the token's database, and decodes the body before it is authenticated."""
    caller = caller_of(leader.data("Token.create({document: A.create({})}).secret"))
    leader.data("1", caller=caller)
    leader.data("Token.all().first()!.delete()")

    requests = [Query(Fql(b"{"), caller=caller), query("let", caller=caller)]
    outcomes = [leader.submit(request) for request in requests]
    leader.cluster.pump()

    assert [[401], [401]] == [statuses(outcome) for outcome in outcomes]


def test_write_of_cached_caller_in_worker_conflicts_with_revocation(leader: Host) -> None:
    caller = caller_of(leader.data(NEW_KEY))
    leader.data("1", caller=caller)
    outcomes = leader.submit(query(f"{LONG}; A.create({{}})", caller=caller))
    leader.cluster.pump()
    deliver = leader.workers.evaluate()

    leader.data(DELETE_KEY)
    deliver()
    leader.cluster.tick(20)
    while leader.workers.jobs:
        leader.workers.evaluate()()
        leader.cluster.tick(20)

    assert [401] == statuses(outcomes)
    assert 0 == leader.data("A.all().count()")


def test_privilege_from_truncated_log_is_lost(leader: Host) -> None:
    """The isolated leader grants a privilege and caches its holder, but the entry never commits."""
    cluster = leader.cluster
    leader.data('Role.create({name: "r", privileges: {resource: "A", actions: {create: true}}})')
    caller = caller_of(leader.data("Token.create({document: A.create({})}).secret"))
    cluster.isolate(leader)
    leader.submit(query('Role.byName("r")!.update({membership: {resource: "A"}})', timeout_ms=1000))
    leader.submit(query("A.create({}); 1", caller=caller, timeout_ms=1000))
    cluster.pump()
    assert leader.engine.callers.size_bytes > 0

    cluster.elect(after=leader)
    cluster.tick(300)
    assert 0 == leader.engine.callers.size_bytes, "another schema can get the same version"
    cluster.heal()
    cluster.tick(100)

    assert 1 == leader.data("1", caller=caller)
    assert [400] == statuses([leader.execute("A.create({}); 1", caller=caller)])


def test_key_is_revoked_by_replaced_state() -> None:
    """A snapshot replaces the state without showing the deletion to the engine."""
    behind, ahead = EngineStore(), EngineStore()
    secret = behind.data(NEW_KEY)
    assert secret == ahead.data(NEW_KEY)
    behind.data("1", secret)
    ahead.data(DELETE_KEY)

    behind.world = ahead.world

    assert "unauthorized" == behind.error("1", secret)


# ---------------------------------------------------------------- random programs

SECRETS = (
    """
Role.create({ name: "team", privileges: { resource: "C", actions: { read: true, write: true } },
  membership: { resource: "B", predicate: "b => b.a.n == 1 && !A(404).exists()" } })
Database.create({ name: "child", typechecked: true })
""",
    """[Key.create({ role: "server" }), Key.create({ role: "some" }),
 Key.create({ role: "admin" }),
 Key.create({ role: "admin", database: "child" }),
 Token.create({ document: B(1) })].map(.secret)""",
)
CHANGES = (
    "A(1)?.update({ n: 1 })",
    "A(1)?.update({ n: 2 })",
    "A(404)?.delete() ?? A.create({ id: 404, ttl: Time.now().add(9, 'seconds') })",
    "Key.all().last()?.update({ ttl: Time.now().add(30, 'seconds') })",
    "Role.byName('some')?.update({ privileges: { resource: 'B', actions: { read: true } } })",
    "Database.byName('child')?.update({ typechecked: false })",
)


def transcript(seed: int, *, is_cached: bool) -> tuple[list[Any], int]:
    """Return the response and the reads of random queries, and the number of cache hits."""
    rng, database = Random(seed), Database()
    programs, engine = ProgramGenerator(rng, seed * 30), database._engine
    for text in (*SETUP, *SECRETS):
        secrets = database.run_query(text)["data"]
    callers = [*map(caller_of, secrets), Caller("@doc/B/1"), Caller("server", ("child",))]
    execute, find, log, hits = engine.execute, engine.callers.find, [], []

    def record(request: Query, root: QueryView, budget: Budget) -> tuple[QueryResponse, QueryView]:
        if not is_cached:
            engine.forget_uncommitted()
        response, view = execute(request, root, budget)
        log.append((request.kind.body, response, view.reads(), view.valid_before, budget.spent))
        return response, view

    def count_hit(request: Query, root: QueryView, revision: object) -> Any:
        found = find(request, root, revision)
        hits.append(found is not None)
        return found

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(engine, "execute", record)
        patch.setattr(engine.callers, "find", count_hit)
        for _ in range(30):
            text = programs.query()
            for caller in rng.sample(callers, 2):
                database.run_query(text, caller=caller)
                database.run_query("[A(1), C(1), Query.identity()]", caller=caller)
            if rng.random() < 0.3:
                database.run_query(rng.choice(CHANGES))
    return log, sum(hits)


@pytest.mark.parametrize("seed", seeds(1, 4))
def test_caches_change_no_response_and_no_read_set(seed: int) -> None:
    def compare(seed: int) -> None:
        expected, no_hits = transcript(seed, is_cached=False)
        actual, hits = transcript(seed, is_cached=True)

        assert expected == actual
        assert no_hits == 0
        assert hits > 40

    on_deep_stack(partial(compare, seed))
