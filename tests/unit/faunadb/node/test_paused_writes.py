"""The writes that a paused query may delay, and the progress of contended ones (safety rule 51)."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from faunadb.fql.auth.credentials import decode_secret
from faunadb.node.overload.costs import ORDINARY_WRITE_S
from faunadb.node.overload.pauses import WRITE_TURN_S
from faunadb.node.overload.places import CALLER_PLACES, DATABASE_PLACES, GROUP_PLACES
from faunadb.node.requests import Caller, Outcome
from support.node.cluster import query
from support.node.helpers import run_workers, statuses, value
from support.node.timed_world import INVOICE, LINES, SUM, VISIT, World

# It is routed as a write, because it names a method that writes.
REPORT = """if (false) Line.create({})
Item.all().take(50).fold(Shop(1)!.next, (sum, item) => sum + item.n)"""
CLIENTS = 2 * CALLER_PLACES


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


def key(world: World, role: str) -> Caller:
    secret = world.leader.data(f"Key.create({{role: '{role}'}}).secret")
    return Caller("", claim=decode_secret(secret))


def child(world: World, name: str) -> Caller:
    """Return a caller of a new database below `tenants`."""
    world.leader.data("(Database.byName('tenants') ?? Database.create({name: 'tenants'})).name")
    world.leader.data(f"Database.create({{name: '{name}'}}).name", caller=Caller(path=("tenants",)))
    caller = Caller(path=("tenants", name))
    world.leader.data("Collection.create({name: 'Line'}).name", caller=caller)
    return caller


def caller_of(world: World, kind: str, number: int = 1) -> Caller:
    return world.user(number) if kind == "token" else key(world, kind)


def granted(world: World) -> int:
    return world.leader.member.leadership.reservation_counts.granted


@contextmanager
def frozen(world: World, sent: list[list[Outcome]]) -> Iterator[int]:
    """Keep the evaluations of `sent` paused in the block, and yield their number.

    A query that waits for one of them never ends.
    """
    evaluations = world.leader.state.run_queue.evaluations
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(evaluations, "take_turns", lambda _: None)
        for _ in range(len(sent) + 2):
            world.iterate()
    paused = list(evaluations.paused)
    with pytest.MonkeyPatch.context() as patch:
        for evaluation in paused:
            patch.setattr(evaluation, "switch", lambda same=evaluation: world.idle() or same)
        yield len(paused)
        assert not any(sent)


@pytest.mark.parametrize("text", [REPORT, INVOICE % 50], ids=["report", "write"])
@pytest.mark.parametrize("kind", ["server", "user", "token"])
@pytest.mark.sampled(1)
def test_first_attempts_delay_no_write_of_another_caller(
    world: World, kind: str, text: str
) -> None:
    busy = caller_of(world, kind)
    others = [key(world, "server"), key(world, "user"), world.user(2)]
    world.latency_s(text, caller=busy)

    with frozen(world, world.send(text, CLIENTS, caller=busy)) as paused_count:
        assert paused_count == CALLER_PLACES
        for other in others:
            for write in (VISIT, INVOICE % 2, *[INVOICE % 30] * 3):  # The last one is costly.
                world.latency_s(write, caller=other)


def test_paused_queries_delay_no_short_write_of_their_own_caller(world: World) -> None:
    world.latency_s(REPORT)

    with frozen(world, world.send(REPORT, CLIENTS)) as paused_count:
        assert paused_count == CALLER_PLACES
        for write in (VISIT, VISIT, INVOICE % 10, INVOICE % 10):
            world.latency_s(write)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [SUM % 50, LINES % 50], ids=["read", "write"])
def test_many_accounts_leave_places_for_the_keys_of_their_database(world: World, text: str) -> None:
    users = [world.user(number) for number in range(2 * DATABASE_PLACES)]
    backend = key(world, "server")
    sent = [world.leader.submit(query(text, caller=user)) for user in users]

    with frozen(world, sent) as paused_count:
        assert paused_count == 2 * GROUP_PLACES  # in the cheap and in the costly lane
        world.latency_s(text, caller=backend)
        world.latency_s(text, caller=backend)


def test_paused_writes_of_many_keys_delay_no_write_of_a_sibling(world: World) -> None:
    busy = child(world, "busy")
    sibling = child(world, "sibling")
    secrets = world.leader.data(
        "Array.sequence(0, 5).map(_ => Key.create({role: 'server'}).secret)", caller=busy
    )
    keys = [Caller("", claim=decode_secret(secret)) for secret in secrets]
    sent = [each for key in keys for each in world.send(LINES % 30, CLIENTS, caller=key)]

    with frozen(world, sent) as paused_count:
        assert paused_count > DATABASE_PLACES
        for lines in (1, 30, 30, 30):
            world.latency_s(LINES % lines, caller=sibling)


def test_query_that_has_written_nothing_is_answered_from_its_snapshot(world: World) -> None:
    before = world.evaluations("fold")
    sent = world.send(REPORT, 1)
    with frozen(world, sent) as paused_count:
        assert paused_count == 1
        (invoice,) = world.send(INVOICE % 0, 1)
        while not invoice:
            world.iterate()
    report: Any = world.finish(sent)[0]
    written: Any = invoice[0]

    assert 50 == value(report)
    assert report.txn_ts < written.txn_ts
    assert 1 == world.evaluations("fold") - before


def visit_until_done(world: World, sent: list[list[Outcome]]) -> list[float]:
    """Keep changing the shop until `sent` has ended or needs a worker. Return the latencies."""
    backend = Caller()
    latencies_s: list[float] = []
    while not (all(sent) or world.leader.workers.jobs):
        latencies_s.append(world.latency_s(VISIT, caller=backend))
    return latencies_s


@pytest.mark.parametrize("attempts_max", [1, 5])
def test_write_of_a_server_key_commits_at_its_second_attempt(
    world: World, attempts_max: int
) -> None:
    sent = world.send(INVOICE % 100, 1, caller=key(world, "server"), attempts_max=attempts_max)
    visit_until_done(world, sent)

    assert [200] == statuses([*sent[0]])
    assert 2 == world.pauses_total
    assert 1 == granted(world)


def test_reservation_of_a_paused_write_delays_only_conflicting_writes(world: World) -> None:
    sent = world.send(INVOICE % 100, 2, caller=key(world, "server"))
    while not any(sent):
        world.iterate()
    (second,) = [each for each in sent if not each]
    while not granted(world):
        world.iterate()

    with frozen(world, [second]) as paused_count:
        assert paused_count == 1
        (visit,) = world.send(VISIT, 1)
        world.latency_s(LINES % 1)
        world.latency_s(LINES % 20)
        assert not visit

    assert [200, 200] == statuses([*world.finish([second, visit])])


def test_reservation_ends_with_an_attempt_that_does_not_pause(world: World) -> None:
    sent = world.send(f"if (Shop(1)!.visited == true) abort(0)\n{INVOICE % 100}", 1)
    latencies_s = visit_until_done(world, sent)
    latencies_s.append(world.latency_s(VISIT))

    assert [400] == statuses([*sent[0]])
    assert 1 == granted(world)
    assert max(latencies_s) < 0.05


@pytest.mark.parametrize("kind", ["user", "token"])
def test_long_write_of_a_restricted_caller_reserves_nothing_on_the_event_loop(
    world: World, kind: str
) -> None:
    sent = world.send(INVOICE % 100, 1, caller=caller_of(world, kind))
    latencies_s = visit_until_done(world, sent)

    assert 1 == world.pauses_total
    assert max(latencies_s) < WRITE_TURN_S + 0.02
    assert 0 == granted(world)
    run_workers(world.leader)
    assert [200] == statuses([*sent[0]])


@pytest.mark.parametrize("share", [1, 0.25])
@pytest.mark.parametrize("kind", ["server", "user", "token"])
@pytest.mark.parametrize("is_expiring", [False, True])
@pytest.mark.parametrize(
    ("reads_ms", "writes_ms", "evaluations"), [(3, 16, 1), (12, 7, 2), (3, 55, 2), (50, 8, 2)]
)
@pytest.mark.sampled(1)
def test_ordinary_write_commits_however_busy_its_documents_are(
    world: World, *, kind, share, is_expiring, reads_ms, writes_ms, evaluations
) -> None:
    caller = caller_of(world, kind)
    world.leader.data("Collection.create({name: 'Hold'}).name")
    world.leader.data("""let role = Role.byName('user')!
        role.update({privileges: role.privileges.append({resource: 'Hold', actions: {read: true}})})
    """)
    if is_expiring:
        world.share = 1000
        world.leader.data("""Set.sequence(0, 100).forEach(id =>
            Hold.create({id: id, ttl: Time.now().add(id * 10, 'milliseconds')}))""")
    world.share = share
    text = f"""Array.sequence(0, 100).forEach(id => Hold(id).exists())
        {SUM % reads_ms}\n{INVOICE % writes_ms}"""

    sent = world.send(text, 1, caller=caller, attempts_max=1)
    visit_until_done(world, sent)

    assert [200] == statuses([*sent[0]])
    assert evaluations == world.evaluations("invoice")


def test_write_that_conflicts_despite_its_reservation_gets_one_long_turn(world: World) -> None:
    text = f"Shop(1)!.visited\nif (Shop(1)!.visited == true) Item(7)!.n\n{LINES % 40}"
    sent = world.send(text, 1, caller=world.user(1))
    while not sent[0]:
        assert world.evaluations("Line") <= 3
        world.latency_s("Item(7)!.update({n: Item(7)!.n + 1}).n" if granted(world) else VISIT)

    assert [200] == statuses([*sent[0]])
    assert (3, 2) == (world.evaluations("Line"), world.pauses_total)


def test_long_writes_of_a_server_key_do_not_starve_that_of_a_user(world: World) -> None:
    server, user = key(world, "server"), world.user(1)
    running = world.send(INVOICE % 150, 3, caller=server, timeout_ms=60_000)
    sent = world.send(INVOICE % 50, 1, caller=user, timeout_ms=5000)
    while not sent[0]:
        world.iterate()
        world.leader.member.tick()
        running = [each for each in running if not each]
        running += world.send(INVOICE % 150, 3 - len(running), caller=server, timeout_ms=60_000)

    assert [200] == statuses([*sent[0]])


def test_reservation_of_a_user_ends_when_its_attempt_becomes_long(world: World) -> None:
    text = f"if (Shop(1)!.visited == true) {LINES % 300}\n{INVOICE % 40}"
    sent = world.send(text, 1, caller=world.user(1))
    latencies_s = visit_until_done(world, sent)

    assert (1, 1) == (granted(world), len(world.leader.workers.jobs))
    assert max(latencies_s) < ORDINARY_WRITE_S + 0.02


@pytest.mark.slow
def test_writes_of_users_do_not_starve_that_of_a_server_key(world: World) -> None:
    users = [world.user(number) for number in range(8)]
    sent = world.send(INVOICE % 200, 1, caller=key(world, "server"))
    running = {user: world.send(INVOICE % 30, 1, caller=user)[0] for user in users}
    while not sent[0]:
        world.iterate()
        for user in [user for user, outcomes in running.items() if outcomes]:
            (running[user],) = world.send(INVOICE % 30, 1, caller=user)
        if world.leader.workers.jobs:
            world.leader.workers.evaluate()()

    assert [200] == statuses([*sent[0]])
    assert granted(world)


@pytest.mark.parametrize(("role", "waits"), [("visitor", True), ("admin", False)])
def test_sign_up_of_a_restricted_caller_waits_for_a_paused_write(
    world: World, role: str, *, waits: bool
) -> None:
    body = f"() => {{\n{VISIT}\nToken.create({{document: Shop(1)}}).id\n}}"
    world.leader.data(f"Function.create({{name: 'signUp', role: 'admin', body: {body!r}}}).name")
    privileges = "[{resource: 'signUp', actions: {call: true}}]"
    world.leader.data(f"Role.create({{name: 'visitor', privileges: {privileges}}}).name")
    caller = key(world, role)
    sent = world.send(INVOICE % 100, 1, caller=key(world, "server"))
    world.latency_s(VISIT)
    while not granted(world):
        world.iterate()

    with frozen(world, sent):
        (sign_up,) = world.send("signUp()", 1, caller=caller)
        world.latency_s(LINES % 20)
        assert waits == (not sign_up)

    assert [200] == statuses([*world.finish([sign_up])])
    assert waits == bool(sent[0])  # Otherwise it has conflicted again.
