"""The events that can happen while an evaluation is paused (safety rule 51).

Each test pauses a query at one of its checks of the time, and most repeat that for every check.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.errors import DeadlineExceeded, TooManyPending
from faunadb.fql.auth.credentials import decode_secret
from faunadb.model.codec import HashResult, PasswordCheck
from faunadb.node.leader.tip import LeaderTip
from faunadb.node.overload.pauses import WRITE_TURN_S, Evaluations
from faunadb.node.requests import Caller, Evaluated, Outcome
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader
from faunadb.store.schema import SchemaCache
from faunadb.store.writes.buffer import DEAD_RUN_KEYS_MIN
from faunadb.store.writes.effects import PART_PAIRS_MAX, Writes, changes_schema
from support.effort import by_effort
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, request, run_workers, statuses, value

SHOP = Caller(path=("shop",))
READ = """[
  Item.all().map(.n).toArray(),
  Item.all().reverse().fold(0, (sum, item) => 2 * sum + item.n),
  Item.byN().map(.n).toArray(),
  Item.byN().reverse().first()!.n,
  Item.all().count(),
  Item.where(.n > 1).paginate(3).data.map(.id),
]"""
COPY = "let sum = Item.all().fold(0, (sum, item) => sum + item.n)\nTotal.create({sum: sum}).sum"
IN_WORKER = "'a'.matches('(a*)*')\n"
ITERATIONS = 12  # enough for any query that does not wait
CHECKS_STEP = by_effort(3, 1)


class Store(LmdbEngine):
    """A store that counts its open readers. A closed reader raises an exception when it is used."""

    readers_count = 0

    @contextmanager
    def read(self) -> Iterator[Reader]:  # type: ignore[override]
        self.readers_count += 1
        try:
            with super().read() as reader:
                yield reader
        finally:
            self.readers_count -= 1


class World:
    """A cluster with the database `shop`, in which a key can pause its queries."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.leader = cluster.elect()
        self.evaluations = self.leader.state.run_queue.evaluations
        self.evaluations.memory_bytes = lambda: 0
        self.leader.data('Database.create({name: "shop"}).name')
        self.data('Collection.create({name: "Total"}).name')
        self.reset()

    def data(self, text: str) -> Any:
        return self.leader.data(text, caller=SHOP)

    def reset(self) -> None:
        self.leader.data('Database.byName("shop")!.update({mode: null}).name')
        self.data('Collection.byName("Item")?.delete()\nTotal.all().forEach(.delete())')
        self.data('Collection.create({name: "Item", indexes: {byN: {values: [{field: "n"}]}}})')
        self.data("[1, 2, 3].forEach(n => Item.create({id: n, n: n}))")
        self.leader.state.flush()
        self.data("[4, 5].forEach(n => Item.create({id: n, n: n}))")  # These are not stored yet.
        self.key = Caller("", claim=decode_secret(self.data('Key.create({role: "server"}).secret')))

    def iterate(self) -> None:
        for _ in range(ITERATIONS):
            for host in self.cluster.hosts:
                host.deliver()
                host.sync()
                host.member.end_batch()

    @contextmanager
    def paused(self, check: int, start: Callable[[], object]) -> Iterator[bool]:
        """Call `start`, and keep its evaluation paused in the block. Yield whether it paused."""
        calls = count()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self.evaluations, "now_s", lambda: float(next(calls) >= check))
            patch.setattr(self.evaluations, "take_turns", lambda _: None)
            patch.setattr(self.cluster, "pump", self.iterate)
            start()
            self.iterate()
            patch.setattr(self.evaluations, "now_s", self.leader.clock.monotonic_s)
            yield bool(self.evaluations.paused)
        self.cluster.pump()

    def pause(self, text: str, check: int, event: Callable[[], object], **options: Any) -> Any:
        """Return the outcome of a query with `event` in its pause, or None if it did not pause."""
        sent: list[list[Outcome]] = []
        options.setdefault("caller", self.key)
        submit = partial(self.leader.submit_all, [query(text, **options)])
        with self.paused(check, lambda: sent.extend(submit())) as has_paused:
            if has_paused:
                event()
        for _ in range(5 * SECONDS):
            if not sent[0]:
                self.cluster.tick()
        return sent[0][0] if has_paused else None

    def at_every_check(self, text: str, event: Callable[[], object]) -> Iterator[Any]:
        for check in count(1, CHECKS_STEP):
            if (outcome := self.pause(text, check, event)) is None:
                assert check > 8
                return
            yield outcome
            self.reset()

    def in_worker(self, text: str) -> None:
        """Commit a write that is evaluated in a worker."""
        outcomes = self.leader.submit(query(IN_WORKER + text, caller=SHOP))
        run_workers(self.leader)
        assert [200] == statuses([*outcomes])


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    store = Store(tmp_path, "state")
    yield World(Cluster(make_kv=lambda _: store))
    store.close()


def stepping_clock(step_s: float) -> Callable[[], float]:
    return count(step=step_s).__next__


def store_of(host: Host) -> Store:
    assert isinstance(host.kv, Store)
    return host.kv


CHANGES = {
    "update": "Item.all().forEach(item => item.update({n: 10 - item.n}))",
    "insert": "[0, 9].forEach(id => Item.create({id: id, n: 3}))",
    "delete": "Item.all().forEach(.delete())",
    "drop the index": "Item.definition.update({indexes: {byN: null}}).name",
    "drop the collection": "Item.definition.delete()\nnull",
    "revoke": "Key.all().forEach(.delete())",
}


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.sampled(1)
def test_paused_read_keeps_its_snapshot(world: World, change: str, is_stored: bool) -> None:
    expected = world.data(READ)

    def event() -> None:
        world.data(CHANGES[change])
        if is_stored:
            world.leader.state.flush()

    for outcome in world.at_every_check(READ, event):
        assert expected == value(outcome)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ("Total.create({sum: 0}).sum", 15),
        (CHANGES["update"], 35),
        (CHANGES["insert"], 21),
        (CHANGES["delete"], 0),
        (CHANGES["drop the collection"], "unbound_variable"),
        (CHANGES["revoke"], "unauthorized"),
    ],
)
@pytest.mark.sampled(1)
def test_paused_write_commits_only_if_it_is_still_valid(
    world: World, change: str, expected: object
) -> None:
    for outcome in world.at_every_check(COPY, lambda: world.in_worker(change)):
        result = json.loads(outcome.data)

        assert expected == (result if outcome.http_status == 200 else result["code"])


def test_paused_write_conflicts_with_a_write_of_its_own_batch(world: World) -> None:
    world.leader.submit(query(IN_WORKER + CHANGES["update"], caller=SHOP))
    deliver = world.leader.workers.evaluate()
    world.leader.submit(query("Total.create({sum: 0}).sum", caller=SHOP))  # It opens a log entry.
    world.evaluations.now_s = stepping_clock(1)
    outcomes = world.leader.submit(query(COPY, caller=SHOP))
    deliver()
    world.cluster.pump()

    assert 35 == value(*outcomes)


def test_write_commits_after_the_reads_of_its_pause(world: World) -> None:
    reads: list[Any] = []
    written = world.pause(
        COPY, 4, lambda: reads.append(world.leader.execute("Total.all().count()", caller=SHOP))
    )

    assert 0 == value(reads[0])
    assert reads[0].txn_ts < written.txn_ts


@pytest.mark.parametrize(("text", "expected"), [("Item.all().count()", 6), (COPY, 15)])
def test_document_expires_during_a_pause(world: World, text: str, expected: int) -> None:
    world.data('Item.create({id: 0, n: 100, ttl: Time.now().add(1, "second")}).id')

    assert expected == value(world.pause(text, 4, lambda: world.cluster.tick(2 * SECONDS)))


def test_write_that_always_pauses_moves_to_a_worker_if_documents_keep_expiring(
    world: World,
) -> None:
    world.data("""Set.sequence(0, 300).forEach(i =>
        Item.create({n: 0, ttl: Time.now().add(i, "milliseconds")}))""")
    world.evaluations.now_s = stepping_clock(1)
    world.leader.clock.cpu_s = float  # type: ignore[method-assign]
    outcomes = world.leader.submit(query(COPY, caller=SHOP))
    while not (outcomes or world.leader.workers.jobs):
        world.cluster.now_s += 0.0003
        world.leader.sync()
        world.leader.member.end_batch()

    assert 1 == len(world.leader.workers.jobs)
    run_workers(world.leader)
    assert 15 == value(*outcomes)


def test_paused_read_does_not_skip_documents_that_were_deleted_later(world: World) -> None:
    total = 5 + 2 * DEAD_RUN_KEYS_MIN
    world.data(f"Set.sequence(100, {100 + total - 5}).forEach(id => Item.create({{id: id}}))")

    def event() -> None:
        world.data(CHANGES["delete"])
        assert world.data("Item.all().first()") is None

    assert total == value(world.pause("Item.all().toArray().length", 1, event))


def test_backward_scan_does_not_revive_a_document_whose_history_is_removed(world: World) -> None:
    def remove_history() -> None:
        with world.leader.kv.write() as store:
            pairs = list(store.scan(keys.DOCUMENTS, keys.successor(keys.DOCUMENTS)))
            dead = {key[: -keys.SUFFIX_BYTES] for key, raw in pairs if raw == mvcc.DELETED}
            store.delete_many([key for key, _ in pairs if key[: -keys.SUFFIX_BYTES] in dead])

    for check in count(1):
        world.data("[1, 3].forEach(id => Item.byId(id)!.delete())")
        world.leader.state.flush()
        outcome = world.pause("Item.all().reverse().map(.n).toArray()", check, remove_history)
        if outcome is None:
            break
        assert [5, 4, 2] == value(outcome)
        world.data("[1, 3].forEach(id => Item.create({id: id, n: id}))")

    assert check > 8


def test_second_attempt_that_needs_a_worker_gives_up_its_reservation(world: World) -> None:
    world.data("Item.create({id: 0}).id")
    text = (
        f"if (!Item.byId(0).exists()) {{ {IN_WORKER} }}\nItem.all().includes(0)\nTotal.create({{}})"
    )
    with world.paused(8, lambda: world.leader.submit(query(text, caller=SHOP))):
        world.data("Item.byId(0)!.delete()")
        world.evaluations.paused[0].cpu_s = lambda: 2 * WRITE_TURN_S

    assert 1 == len(world.leader.workers.jobs)
    assert 1 == world.leader.member.leadership.reservation_counts.granted
    assert 1 == world.data("Item.create({n: 1}).n")


def test_scan_that_times_out_in_any_pause_reads_no_further(world: World) -> None:
    world.data("Set.sequence(100, 300).forEach(id => Item.create({id: id, m: id}))")
    world.leader.state.flush()

    def time_out() -> None:
        world.cluster.now_s += 10

    for check in count(1):
        outcome = world.pause("Item.where(.m > 3).count()", check, time_out, timeout_ms=5000)
        if outcome is None:
            break
        assert isinstance(outcome, DeadlineExceeded)


def test_schema_that_changes_during_its_lookup_is_not_cached(world: World) -> None:
    cache = SchemaCache()
    reads = count()
    state = world.leader.state
    state.flush()

    class PausingReader:
        def first(self, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
            found = stored.first(start, end)
            if not next(reads):
                cache.forget_latest()
            return found

        def __getattr__(self, name: str) -> Any:
            return getattr(stored, name)

    with state.read() as stored:
        cache.latest(PausingReader(), 0, state.last_ts)  # type: ignore[arg-type]

    assert cache.cached_latest(0) is None


@pytest.mark.slow
def test_paused_write_does_not_cache_the_schema_that_a_staged_one_replaces(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    stage = LeaderTip.stage
    resumed_count = 0

    def stage_with_turns(tip: LeaderTip, evaluated: Evaluated, ts: int) -> Iterator[Writes]:
        nonlocal resumed_count
        for part in stage(tip, evaluated, ts):
            yield part
            while changes_schema(part) and world.evaluations.paused:
                resumed_count += 1
                Evaluations.take_turns(world.evaluations, lambda *_: None)

    def add_collection(name: str) -> None:
        world.in_worker(f"""Set.sequence(0, {PART_PAIRS_MAX}).forEach(_ => Total.create({{}}))
            Collection.create({{name: "{name}"}}).name""")

    monkeypatch.setattr(LeaderTip, "stage", stage_with_turns)
    for check in range(1, 5):  # A write looks up its schema in its first reads.
        name = f"New{check}"
        assert 15 == value(world.pause(COPY, check, partial(add_collection, name)))
        assert 1 == world.data(f"{name}.create({{n: 1}}).n")

    assert resumed_count


def test_paused_query_keeps_its_password_checks(world: World) -> None:
    passwords = world.leader.engine.passwords
    check = PasswordCheck("/", 1, matched=False)
    start = world.evaluations.start

    def with_check(write: Any, *arguments: Any, **options: Any) -> Any:
        if not write.is_read_only and write.query.caller is world.key:
            write.hashed = HashResult(b"digest", matched=True)
            passwords.checks[1, b"digest"] = check
        return start(write, *arguments, **options)

    def event() -> None:
        assert passwords.supplied is None
        other: Any = world.leader.execute('Database.create({name: "other"}).name')
        assert () == other.password_checks

    vars(world.evaluations)["start"] = with_check

    assert (check,) == world.pause(COPY, 4, event).password_checks


@pytest.mark.parametrize("text", [READ, f"{READ}\n{COPY}"], ids=["read", "write"])
def test_paused_query_holds_no_reader(world: World, text: str) -> None:
    store = store_of(world.leader)
    world.evaluations.now_s = stepping_clock(1)
    outcomes = world.leader.submit(query(text, caller=SHOP))
    turns = 0
    while not outcomes:
        world.leader.sync()
        world.leader.member.end_batch()
        turns += 1
        assert 0 == store.readers_count

    assert turns > 8
    assert [200] == statuses([*outcomes])


def test_suspended_scans_keep_no_reader_slots(world: World) -> None:
    body = "n => if (n == 0) 0 else Item.all().take(1).fold(0, (_, item) => nested(n - 1))"
    world.data(f'Function.create({{name: "nested", body: "{body}"}}).name')
    world.leader.state.flush()
    environment = store_of(world.leader)._env
    world.evaluations.now_s = stepping_clock(1)
    outcomes = world.leader.submit(query("nested(30)", caller=SHOP))
    while not outcomes:
        world.leader.sync()
        world.leader.member.end_batch()

    assert 0 == value(outcomes[0])
    assert environment.info()["num_readers"] < 10


def test_deep_recursion_moves_to_a_worker_after_pauses(world: World) -> None:
    world.data('Function.create({name: "deep", body: "n => if (n == 0) 0 else deep(n - 1)"}).name')
    world.evaluations.now_s = stepping_clock(1)
    world.leader.submit(query("deep(1500)", caller=SHOP))
    world.cluster.pump()

    assert world.evaluations.pauses_total
    assert 1 == len(world.leader.workers.jobs)


def at_every_depth(world: World, text: str, caller: Caller = SHOP) -> Iterator[Any]:
    """Yield the results of a query with more and more stack left, until it needs no worker."""
    start = world.evaluations.start

    def frames_left() -> int:
        try:
            return frames_left() + 1
        except RecursionError:
            return 0

    def descend(depth: int, work: Callable[[], object]) -> object:
        return descend(depth - 1, work) if depth else work()

    def start_with(frames: int, call: Any, stored: Any, work: Any, *rest: Any, **named: Any) -> Any:
        def deep(*arguments: Any) -> object:
            return descend(frames_left() - frames, partial(work, *arguments))

        return start(call, stored, deep, *rest, **named)

    for frames in range(25, 115):
        vars(world.evaluations)["start"] = partial(start_with, frames)
        outcomes = world.leader.submit(query(text, caller=caller))
        world.cluster.pump()
        needs_worker = bool(world.leader.workers.jobs)
        run_workers(world.leader)
        yield value(*outcomes)

    assert not needs_worker


@pytest.mark.slow
@pytest.mark.parametrize("write", ["", "Total.create({})\n"], ids=["read", "write"])
def test_query_can_reach_a_pause_with_any_part_of_its_stack_left(world: World, write: str) -> None:
    text = f"{write}Item.all().reverse().map(.n).toArray()"
    world.data(text)
    world.evaluations.now_s = stepping_clock(1)

    for found in at_every_depth(world, text):
        assert [5, 4, 3, 2, 1] == found


DECODING = {
    "document": "Nested(1)!.x.length == 1",
    "predicate": "Item.all().count() == 5",
    "total": "Nested.create({k: Item(1)})\nNested.byK(Item(1)).count() > 0",
    "cursor": "Set.paginate(CURSOR).data == [1]",
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", DECODING)
def test_overflow_in_a_decoder_moves_the_query_to_a_worker(world: World, kind: str) -> None:
    nested = "[" * 25 + "]" * 25
    world.data("""Collection.create({name: "Nested",
        indexes: {byK: {terms: [{field: "k"}], aggregates: [{kind: "count"}]}}})
    Role.create({name: "reader", privileges: [
        {resource: "Item", actions: {read: "item => Nested(1)!.x != null"}}]}).name""")
    world.data(f"Nested.create({{id: 1, x: {nested}}}).id")
    cursor = world.data(f"let x = {nested}\nItem.all().map(_ => x.length).paginate(1).after")
    reader = Caller("", claim=decode_secret(world.data('Key.create({role: "reader"}).secret')))
    caller = reader if kind == "predicate" else SHOP
    text = DECODING[kind].replace("CURSOR", json.dumps(cursor))
    world.evaluations.now_s = stepping_clock(0)
    world.leader.data(text, caller=caller)

    assert {True} == set(at_every_depth(world, text, caller))


@pytest.mark.parametrize("event", ["install", "discard"])
def test_paused_read_fails_if_the_state_is_replaced(world: World, event: str) -> None:
    def replace() -> None:
        world.leader.state.flush()
        if event == "install":
            world.leader.state.reopen(world.leader.kv)
        else:
            world.leader.member.reads.suspend()

    assert isinstance(world.pause(READ, 4, replace), TooManyPending)


@pytest.mark.parametrize("text", [READ, COPY], ids=["read", "write"])
@pytest.mark.parametrize("event", ["cancel", "timeout"])
def test_paused_query_stops_without_effects(world: World, text: str, event: str) -> None:
    def stop() -> None:
        if event == "cancel":
            (call,) = world.leader.member.router.admitted()
            call.cancel()
        else:
            world.cluster.now_s += 10

    assert isinstance(world.pause(text, 4, stop, timeout_ms=5000), DeadlineExceeded)
    assert not world.leader.workers.jobs
    assert 0 == world.data("Total.all().count()")


def test_forwarded_write_is_cancelled_during_a_pause() -> None:
    world = World(Cluster(3))
    follower = world.cluster.others(world.leader)[0]
    sent: list[list[Outcome]] = []
    with world.paused(4, lambda: sent.append(follower.submit(query(COPY, caller=SHOP)))):
        (call,) = follower.member.router.admitted()
        call.cancel()
        world.cluster.tick(10)

    assert isinstance(sent[0][0], DeadlineExceeded)
    assert 0 == world.data("Total.all().count()")


def test_paused_write_is_evaluated_again_by_the_next_leader() -> None:
    world = World(Cluster(3))
    old = world.leader

    def event() -> None:
        old.member.transfer_leadership()
        world.cluster.elect(after=old).data(CHANGES["update"], caller=SHOP)

    assert 15 == value(world.pause(COPY, 4, event, timeout_ms=60_000))
    assert not world.evaluations.paused
    assert [15] == world.data("Total.all().map(.sum).toArray()")


def test_paused_write_is_not_applied_after_its_retry(world: World) -> None:
    request_id = request(world.leader)

    def retry() -> None:
        world.leader.data(COPY, caller=world.key, request=request_id, attempt=2)

    assert 15 == value(world.pause(COPY, 4, retry, request=request_id))
    assert 1 == world.data("Total.all().count()")


def test_shutdown_unwinds_paused_evaluations(world: World) -> None:
    with world.paused(4, lambda: world.leader.submit(query(COPY, caller=SHOP))) as has_paused:
        assert has_paused
        world.evaluations.close()

    assert not world.evaluations.paused
    assert 0 == world.data("Total.all().count()")
