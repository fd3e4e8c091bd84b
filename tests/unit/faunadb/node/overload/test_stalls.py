"""The callers that move to workers after a query has stalled the event loop (safety rule 29).

`'x'.trim()` is planted with a stall, which takes only virtual time.
"""

import gc
import json
import threading
import time
from collections.abc import Callable
from contextlib import closing
from itertools import count
from typing import Any

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.fql.runtime.budget import OverBudget
from faunadb.fql.runtime.registry import METHODS
from faunadb.node.leader.tip import COMMIT_CPU_S_MAX, LeaderTip
from faunadb.node.leader.write_errors import SLOW_COMMIT
from faunadb.node.overload.stalls import (
    MOVED_S,
    PRECISION_S,
    SINGLE_KEYS_MAX,
    STALL_S,
    Moved,
    Stall,
    Stalls,
)
from faunadb.node.query import program_cache
from faunadb.node.requests import Caller, FeedRequest, Query
from faunadb.node.tenants.tenant import UNVERIFIED, USERS, Tenant
from faunadb.server.process.memory import WorkClock
from support.node import Host
from support.node.cluster import query
from support.node.helpers import statuses, value
from support.node.live import LiveCluster
from support.node.logins import Site

STALL = "'x'.trim()"
WRITE = f"Note.create({{ text: {STALL} }}).text"
NOTES = """
Collection.create({ name: 'Note' })
Role.create({ name: 'writer', membership: { resource: 'Note' },
  privileges: { resource: 'Note', actions: { read: true, create: true } } })
null
"""
SECRETS = {
    "token": "Token.create({ document: Note.create({}) }).secret",
    "role key": "Key.create({ role: 'writer' }).secret",
    "server key": "Key.create({ role: 'server' }).secret",
    "admin key": "Key.create({ role: 'admin' }).secret",
}


def caller_of(secret: str) -> Caller:
    return Authenticator("secret").caller(f"Bearer {secret}")


class World(Site):
    """Members whose loops take `turn_s`, and `turn_cpu_s` of CPU time, for each planted call."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        super().__init__(patch)
        self.turn_s = self.turn_cpu_s = 1.1 * STALL_S
        self.cpu_s = 0.0
        self.calls_on_loop = 0
        self.stalls: list[Stall] = []
        for host in self.cluster.hosts:
            stalls = host.state.run_queue.evaluations.stalls
            stalls.cpu_s = lambda: self.cpu_s
            stalls.on_stall = self.stalls.append
        patch.setattr(METHODS[str]["trim"], "implementation", self._trim)
        self.change(NOTES)

    def _trim(self, _rt: object, text: str) -> str:
        if self._working is None:
            self.hold_loop()
        return text

    def hold_loop(self) -> None:
        self.calls_on_loop += 1
        self.cluster.now_s += self.turn_s
        self.cpu_s += self.turn_cpu_s

    def data(self, host: Host, text: str, caller: Caller) -> Any:
        outcome = self.run(host, query(text, caller=caller))
        assert [200] == statuses([outcome]), outcome
        return value(outcome)

    def add_database(self, *path: str) -> None:
        parent = Caller(path=path[:-1])
        self.data(self.leader, f"Database.create({{ name: '{path[-1]}' }}).name", parent)
        self.data(self.leader, NOTES, Caller(path=path))

    def secret(self, kind: str, *path: str) -> str:
        return self.data(self.leader, SECRETS[kind], Caller(path=path))

    def caller(self, kind: str, *path: str) -> Caller:
        return caller_of(self.secret(kind, *path))

    def uses_worker(self, host: Host, caller: Caller) -> bool:
        """Return whether a trivial read of `caller` runs in a worker of `host`."""
        outcomes = host.submit(query("1", caller=caller))
        self.cluster.pump()
        has_job = bool(host.workers.jobs)
        self.finish()
        assert [1] == [*map(value, outcomes)]
        return has_job


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


def read(world: World, secret: str) -> Host:
    assert "x" == world.data(world.follower, STALL, caller_of(secret))
    return world.follower


def write(world: World, secret: str) -> Host:
    assert "x" == world.data(world.leader, WRITE, caller_of(secret))
    return world.leader


def forwarded_write(world: World, secret: str) -> Host:
    assert "x" == world.data(world.follower, WRITE, caller_of(secret))
    return world.leader


def later_turn(world: World, secret: str) -> Host:
    """Stall after a turn that was only slow."""
    evaluations = world.follower.state.run_queue.evaluations
    hold_loop, calls = world.hold_loop, count()

    def hold_second_turn() -> None:
        if next(calls) or world.stalls:
            hold_loop()
        else:
            world.cluster.now_s += STALL_S / 10

    text = f"[1, 2].map(_ => {{ {STALL}; Set.sequence(0, 300).forEach(n => n) }}).length"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(world, "hold_loop", hold_second_turn)
        assert 2 == world.data(world.follower, text, caller_of(secret))
    assert 1 == evaluations.pauses_total
    return world.follower


def live_query(world: World, secret: str) -> Host:
    live = LiveCluster(world.cluster)
    live.holds_jobs = True
    client = live.subscribe(world.follower, secret, text=STALL)
    while not client.results:
        assert world.follower.workers.jobs
        world.finish()
        live.run()
    assert {"text": "x"} == client.results
    client.disconnect()
    return world.follower


def feed(world: World, secret: str) -> Host:
    caller = caller_of(secret)
    token = world.data(world.leader, "Note.all().map(.text.trim()).eventSource()", caller)
    world.change("Note.create({ text: 'x' }).id")
    page = value(world.run(world.follower, Query(FeedRequest(token, 16), caller=caller)))
    assert 1 == len(page["events"]), page
    assert '"x"' in json.dumps(page)
    return world.follower


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", ["token", "role key", "server key"])
@pytest.mark.parametrize("work", [read, write, forwarded_write, later_turn, live_query, feed])
def test_work_of_any_kind_stalls_only_once(
    world: World, work: Callable[[World, str], Host], kind: str
) -> None:
    secret = world.secret(kind)

    (host,) = {work(world, secret) for _ in range(3)}

    assert 1 == world.calls_on_loop
    assert 1 == len(world.stalls)
    moved = [each for each in world.cluster.hosts if world.uses_worker(each, caller_of(secret))]
    assert [host] == moved


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", SECRETS)
def test_stall_moves_its_group_in_its_top_level_database(world: World, kind: str) -> None:
    paths = [("a",), ("a", "left"), ("a", "right"), ("b",)]
    for path in paths:
        world.add_database(*path)
    culprit = world.caller(kind, "a", "left")

    world.data(world.leader, STALL, culprit)

    later = {(each, path): world.caller(each, *path) for each in SECRETS for path in [(), *paths]}
    moved = {name for name, caller in later.items() if world.uses_worker(world.leader, caller)}
    assert (
        {(kind, path) for path in paths[:3]} if kind in ("token", "role key") else set()
    ) == moved
    assert world.uses_worker(world.leader, culprit)
    assert not world.uses_worker(world.leader, Caller(path=("a", "left")))


@pytest.mark.slow
def test_new_secrets_scopes_and_databases_allow_only_a_few_stalls(world: World) -> None:
    world.add_database("a")
    world.add_database("b")
    admin = world.secret("admin key", "a")
    for name in "c", "d", "e":
        world.add_database("a", name)
        world.data(world.leader, STALL, caller_of(f"{admin}:{name}:server"))
        for kind in SECRETS:
            world.data(world.leader, STALL, world.caller(kind, "a", name))

    expected = [Moved.KEY] * SINGLE_KEYS_MAX + [Moved.USERS, Moved.ROLE_KEYS, Moved.ALL_KEYS]
    assert sorted(expected) == sorted(stall.moved for stall in world.stalls)
    assert len(expected) == world.calls_on_loop
    assert not world.uses_worker(world.leader, world.caller("server key", "b"))


def test_paused_queries_of_the_group_get_no_further_turn(world: World) -> None:
    text = f"{STALL}; Set.sequence(0, 300).forEach(n => n); {STALL}"
    evaluations = world.leader.state.run_queue.evaluations
    callers = [world.caller("token") for _ in range(3)]
    world.turn_s, world.turn_cpu_s = STALL_S / 10, 0.0
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(evaluations, "take_turns", lambda _: None)
        outcomes = world.leader.submit_all([query(text, caller=each) for each in callers])
        for _ in range(10):
            for host in world.cluster.hosts:
                host.deliver()
                host.sync()
                host.member.end_batch()
        assert len(callers) == len(evaluations.paused)

    world.turn_s = world.turn_cpu_s = 1.1 * STALL_S
    world.finish()

    assert ["x"] * len(callers) == [value(outcome) for (outcome,) in outcomes]
    assert len(callers) + 1 == world.calls_on_loop


def test_compilation_stalls_a_member_only_once(world: World, monkeypatch: Any) -> None:
    caller = world.caller("token")
    compile_query = program_cache.compile_query

    def slow_compile(*arguments: Any) -> Any:
        if world._working is None:
            world.hold_loop()
        return compile_query(*arguments)

    monkeypatch.setattr(program_cache, "compile_query", slow_compile)

    assert [0, 1, 2] == [world.data(world.follower, str(n), caller) for n in range(3)]
    assert 2 == world.calls_on_loop  # on the follower and on the leader


EVENTS = """Collection.create({ name: 'Event', indexes: { byText: { terms: [{ field: '.text' }] } },
  computed_fields: { text: { body: 'event => event.at.toString().trim()' } } }).name"""
THREE_EVENTS = "[1, 2, 3].forEach(_ => Event.create({ at: TransactionTime() }))"


def test_commit_stalls_the_leader_only_once(world: World) -> None:
    world.change(EVENTS)
    caller, other = world.caller("server key"), world.caller("server key")
    world.data(world.leader, STALL, caller)  # Its provisional entries are now computed in workers.

    outcomes = [world.run(world.leader, query(THREE_EVENTS, caller=caller)) for _ in range(2)]

    assert [429, 429] == [outcome.http_status for outcome in outcomes]
    assert 2 == world.calls_on_loop
    assert "x" == world.data(world.leader, WRITE, caller)
    world.turn_s = world.turn_cpu_s = 0
    assert 3 == world.data(world.leader, f"{THREE_EVENTS}; Event.all().count()", other)


def test_commit_whose_short_steps_add_up_fails_alone(world: World) -> None:
    world.change(EVENTS)
    caller = world.caller("server key")
    world.data(world.leader, STALL, caller)  # Its provisional entries are now computed in workers.
    world.turn_s = world.turn_cpu_s = STALL_S / 2
    text = "Array.sequence(0, 40).forEach(_ => Event.create({ at: TransactionTime() }))"
    before_s = world.cpu_s

    outcome = world.run(world.leader, query(text, caller=caller))

    assert SLOW_COMMIT in str(outcome)
    assert pytest.approx(COMMIT_CPU_S_MAX, abs=STALL_S) == world.cpu_s - before_s
    assert 3 == world.data(world.leader, f"{THREE_EVENTS}; Event.all().count()", caller)


def test_commit_gives_up_on_a_schema_that_it_cannot_load(world: World, monkeypatch: Any) -> None:
    def over_budget(*_: object) -> None:
        raise OverBudget("keys")

    world.change(EVENTS)
    caller = world.caller("server key")
    world.data(world.leader, STALL, caller)  # A worker loads the schema for the evaluation.
    monkeypatch.setattr(LeaderTip, "_schema", over_budget)

    assert "large schema" in str(world.run(world.leader, query(THREE_EVENTS, caller=caller)))
    assert "x" == world.data(world.leader, WRITE, caller)


def test_logins_work_while_every_group_is_moved(world: World) -> None:
    world.add_functions({"slowLogIn": f"password => {{ {STALL}; logIn(password) }}"})
    slow_login = query("slowLogIn('sesame')", caller=world.visitor)
    callers = [world.visitor, world.caller("token")]
    for host in world.cluster.hosts:
        for caller in callers:
            world.data(host, STALL, caller)
    assert [200] == statuses([world.run(world.leader, slow_login)])
    assert Moved.KEY is world.stalls[-1].moved
    stalls_count = world.calls_on_loop

    for host in world.cluster.hosts:
        sent = [slow_login, world.login("sesame"), world.login("wrong")]
        assert [200, 200, 400] == statuses([world.run(host, each) for each in sent])
    assert stalls_count == world.calls_on_loop


def test_moved_caller_is_still_authenticated(world: World) -> None:
    caller = world.caller("token")
    world.data(world.follower, STALL, caller)
    world.change("Token.all().forEach(.delete())")

    assert [401] == statuses([world.run(world.follower, query("1", caller=caller))])


def test_move_ends(world: World) -> None:
    caller = world.caller("token")
    world.data(world.leader, STALL, caller)

    world.cluster.now_s += MOVED_S - 1
    assert world.uses_worker(world.leader, caller)
    world.cluster.now_s += 1
    assert not world.uses_worker(world.leader, caller)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("scope", ["", ":server", ":@role/writer", ":a:admin", ":a:@role/writer"])
def test_root_secret_is_never_moved(world: World, scope: str) -> None:
    world.add_database("a")
    caller = caller_of(f"secret{scope}")

    world.data(world.leader, STALL, caller)

    assert 1 == world.calls_on_loop
    assert [] == world.stalls
    assert not world.uses_worker(world.leader, caller)


def test_turn_that_waits_for_a_cpu_or_the_disk_is_no_stall(world: World) -> None:
    caller = world.caller("token")
    world.turn_s, world.turn_cpu_s = 5 * STALL_S, STALL_S / 5

    for _ in range(10):
        world.data(world.leader, STALL, caller)

    assert 10 == world.calls_on_loop
    assert [] == world.stalls


class Meter(Stalls):
    """`Stalls` on a CPU that never waits."""

    def __init__(self) -> None:
        self.time_s = 0.0
        super().__init__(lambda: self.time_s)
        self.cpu_s = lambda: self.time_s

    def turn(self, duration_s: float, tenant: Tenant) -> Query:
        sent = query("1", caller=caller_of("fnA" + "a" * 37), tenant=tenant)
        self.begin_turn()
        self.time_s += duration_s
        self.end_turn(sent)
        return sent


@pytest.mark.parametrize("between_s", [0.0, 0.9 * PRECISION_S, 10 * STALL_S])
@pytest.mark.parametrize("turn_s", [0.001, PRECISION_S, STALL_S - 1.1 * PRECISION_S])
def test_other_work_of_a_busy_member_is_no_stall(turn_s: float, between_s: float) -> None:
    meter = Meter()
    for _ in range(200):
        meter.turn(0.0, Tenant((2, -1)))
        meter.time_s += between_s
        meter.turn(turn_s, Tenant((1, -1)))

    assert 0 == meter.total


def test_secrets_that_are_not_verified_yet_move_together() -> None:
    meter = Meter()

    assert meter.is_moved(meter.turn(2 * STALL_S, UNVERIFIED))
    assert not meter.is_moved(meter.turn(0.0, Tenant((1, USERS, -1))))


def test_memory_is_bounded_by_the_time_that_stalls_take() -> None:
    meter = Meter()
    duration_s = 20 * STALL_S
    for database in range(1000):
        meter.turn(duration_s, Tenant((database, USERS, -1)))

    assert 1000 == meter.total
    assert MOVED_S / duration_s == len(meter._moves)
    meter.time_s += MOVED_S
    assert 0 == meter.moved_count


@pytest.mark.slow
@pytest.mark.parametrize("is_own_thread", [True, False])
def test_work_clock_leaves_out_garbage_collection(is_own_thread: bool) -> None:
    heap = [[n] for n in range(300_000)]
    with closing(WorkClock()) as clock:
        began_s, process_s = clock.cpu_s(), time.process_time()
        if is_own_thread:
            gc.collect()
        else:
            (thread := threading.Thread(target=gc.collect)).start()
            thread.join()

        assert 0 <= clock.cpu_s() - began_s < (time.process_time() - process_s) / 4
    del heap
