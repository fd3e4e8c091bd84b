"""Tests that the work in one iteration of the event loop is bounded (safety rule 29).

The store counts the keys that a member visits. It can also advance the member's virtual clock for
each key, as a read from the disk would.
"""

import math
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from faunadb.fql import compile as compile_module
from faunadb.fql.syntax.parser import parse_lambda
from faunadb.model.codec import QueryResponse, Transaction
from faunadb.node.call import Call
from faunadb.node.leader import leadership
from faunadb.node.member import FLUSH_AFTER_TICKS, TICK_S
from faunadb.node.overload.costs import CEILING_S
from faunadb.node.overload.pauses import SLICE_S
from faunadb.node.query import metered_reader
from faunadb.node.query.metered_reader import KEYS_ON_LOOP
from faunadb.node.requests import Outcome
from faunadb.node.routing.messages import ReadPointRequest
from faunadb.node.state.flush_queue import BACKLOG_ENTRIES_MAX
from faunadb.state_machine import STEP_PAIRS_MAX
from faunadb.store.catalog import duplicates, index_backfill
from faunadb.store.replicated.overlay import Overlay
from faunadb.store.row_blocks import FIRST_BLOCK_ROWS
from faunadb.store.writes import dead_ranges
from faunadb.store.writes.buffer import DEAD_RUN_KEYS_MIN
from faunadb.store.writes.effects import PART_PAIRS_MAX
from faunadb.text import SUMMARY
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, statuses, value
from support.store.memory import MemoryKeyValue, MemoryTransaction

DEAD = KEYS_ON_LOOP + 500
FIRST_DEAD = 1000
CONSUME = "let job = Job.all().first()\nlet n = job?.n\njob?.delete()\nn"
FAULT_S = 0.001


@pytest.fixture(autouse=True)
def low_key_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give evaluations the limit of other work, so that the tests need fewer documents."""
    monkeypatch.setattr(metered_reader, "EVALUATION_KEYS_MAX", KEYS_ON_LOOP)


class CountingStore(MemoryKeyValue):
    """A store that counts the keys read or written. Each takes `key_s` of the member's time."""

    def __init__(self) -> None:
        super().__init__()
        self.visited, self.key_s, self.waited_s = 0, 0.0, 0.0

    def visit(self) -> None:
        self.visited += 1
        self.waited_s += self.key_s

    @contextmanager
    def read(self) -> Iterator[MemoryTransaction]:
        yield CountingTransaction(self, MemoryTransaction(self.pairs))

    @contextmanager
    def write(self) -> Iterator[MemoryTransaction]:
        with super().write() as transaction:
            yield CountingTransaction(self, transaction)


class CountingTransaction(MemoryTransaction):
    def __init__(self, store: CountingStore, inner: MemoryTransaction) -> None:
        super().__init__(inner.pairs)
        self._store = store

    def scan(
        self, start: bytes, end: bytes | None, *, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        for pair in super().scan(start, end, reverse=reverse):
            self._store.visit()
            yield pair

    def put_many(self, pairs: Iterable[tuple[bytes, bytes]]) -> dict[bytes, bytes]:
        pairs = list(pairs)
        for _ in pairs:
            self._store.visit()
        return super().put_many(pairs)


def store(host: Host) -> CountingStore:
    assert isinstance(host.kv, CountingStore)
    return host.kv


def start(size: int = 1) -> Host:
    """Return the leader of a cluster with the collection `Job`."""
    cluster = Cluster(size, make_kv=lambda _: CountingStore())
    for host in cluster.hosts:
        host.clock._now_s = lambda host=host: cluster.now_s + store(host).waited_s  # type: ignore[misc]
    leader = cluster.elect()
    leader.data("""Collection.create({
        name: "Job", history_days: 1, constraints: [{unique: ["lock"]}],
        indexes: {byN: {values: [{field: "n"}]}}
    })""")
    return leader


def finish(host: Host, outcomes: list[Outcome]) -> Any:
    """Run the worker jobs of a submitted query and return its value."""
    host.cluster.pump()
    while not outcomes:
        worker = next(other for other in host.cluster.hosts if other.workers.jobs)
        worker.workers.evaluate()()
        host.cluster.pump()
    assert [200] == statuses([*outcomes]), outcomes
    return value(outcomes[0])


def run(host: Host, text: str) -> Any:
    return finish(host, host.submit(query(text)))


def submit_counted(host: Host, text: str) -> tuple[list[Outcome], int]:
    """Submit a query, and return its outcomes and the keys that the event loop visited for it."""
    host.state.flush()
    before = store(host).visited
    outcomes = host.submit(query(text))
    host.cluster.pump()
    return outcomes, store(host).visited - before


def for_each_id(body: str, count: int = DEAD) -> str:
    return f"Set.sequence({FIRST_DEAD}, {FIRST_DEAD + count}).forEach(i => {body})"


@pytest.fixture
def queue() -> Host:
    """A leader whose collection has only expired documents."""
    leader = start()
    run(leader, for_each_id('Job.create({id: i, n: i, ttl: Time.now().add(1, "seconds")})'))
    leader.cluster.now_s += 2
    leader.cluster.tick(SECONDS)
    return leader


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "text",
    [
        "Job.all().first()",
        "Job.all().last()",
        "Job.byN().first()",
        "Job.byN().reverse().first()",
        'at (Time.now().subtract(1, "milliseconds")) { Job.all().first() }',
        "Job.all().first()?.delete()",
        "Job.definition.update({history_days: 2})\nnull",
    ],
)
def test_scan_over_dead_keys_moves_to_worker(queue: Host, text: str) -> None:
    outcomes, visited = submit_counted(queue, text)

    assert visited <= KEYS_ON_LOOP + 20
    assert 1 == len(queue.workers.jobs)
    assert finish(queue, outcomes) is None


def test_unique_check_over_dead_entries_moves_to_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    leader = start()
    run(leader, for_each_id('Job.create({lock: 1, ttl: Time.now().add(-1, "seconds")})', 200))
    monkeypatch.setattr(metered_reader, "EVALUATION_KEYS_MAX", 100)

    outcomes, visited = submit_counted(leader, "Job.create({lock: 1}).lock")

    assert visited <= 120
    assert leader.workers.jobs
    assert 1 == finish(leader, outcomes)


@pytest.mark.slow
@pytest.mark.parametrize("order", ["", ".reverse()"])
def test_scan_seeks_past_superseded_versions(order: str) -> None:
    leader = start()
    leader.data("[1, 2, 3].forEach(i => Job.create({id: i, v: 0}))")
    times = [leader.data(f"Job.byId(2)!.update({{v: {v}}})\nTime.now()") for v in range(1, 201)]

    for v in (200, 100):
        text = f'at (Time("{times[v - 1]}")) {{ Job.all(){order}.map(.v).toArray() }}'
        outcomes, visited = submit_counted(leader, text)

        assert [0, v, 0] == value(outcomes[0])
        assert visited < 2 * FIRST_BLOCK_ROWS + 8  # A block is read before each of two seeks.


def test_reads_skip_dead_range_after_first_poll(queue: Host) -> None:
    poll = "Job.all().first()?.n"
    assert finish(queue, queue.submit(query(poll))) is None

    for number in (900, 500, 700):
        queue.data(f"Job.create({{id: {FIRST_DEAD + number}, n: {number}}})")
        outcomes, visited = submit_counted(queue, poll)

        assert number == value(outcomes[0])
        assert visited < 60
        queue.data(f"Job.byId({FIRST_DEAD + number})!.delete()")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("recent_keys_max", [0, 100])
def test_document_written_during_read_in_worker_is_found(
    queue: Host, monkeypatch: pytest.MonkeyPatch, recent_keys_max: int
) -> None:
    monkeypatch.setattr(dead_ranges, "RECENT_KEYS_MAX", recent_keys_max)
    poll = "Job.all().first()?.n"
    outcomes = queue.submit(query(poll))
    queue.cluster.pump()
    deliver = queue.workers.evaluate()
    queue.data(f"Job.create({{id: {FIRST_DEAD + 5}, n: 5}})")
    assert 5 == queue.data(poll)

    deliver()

    assert finish(queue, outcomes) is None
    assert 5 == queue.data(poll)


@pytest.mark.slow
def test_consumers_skip_dead_range_after_first_poll(queue: Host) -> None:
    """Two consumers start together. Both succeed, and no later poll needs a worker."""
    queue.data("Set.sequence(0, 100).forEach(n => Job.create({id: 100000 + n, n: n}))")
    first, second = (queue.submit(query(CONSUME)) for _ in range(2))
    for deliver in [queue.workers.evaluate(), queue.workers.evaluate()]:
        deliver()
    queue.cluster.pump()
    assert [0, 1] == [value(first[0]), value(second[0])]

    for expected in [*range(2, 100), None]:
        outcomes, visited = submit_counted(queue, CONSUME)

        assert expected == value(outcomes[0])
        assert visited < 3 * DEAD_RUN_KEYS_MIN


@pytest.mark.sampled(1)
@pytest.mark.parametrize("end", ["first", "last"])
def test_document_written_into_dead_range_is_found(queue: Host, end: str) -> None:
    consume = CONSUME.replace("first", end)
    assert run(queue, consume) is None

    for doc_id in (1, FIRST_DEAD, FIRST_DEAD + 77, FIRST_DEAD + DEAD - 1, 10**9):
        queue.data(f"Job.create({{id: {doc_id}, n: {doc_id}}})")

        assert [doc_id, None] == [queue.data(consume), queue.data(consume)]


@pytest.mark.slow
def test_document_written_during_worker_scan_is_found(queue: Host) -> None:
    outcomes = queue.submit(query(CONSUME))
    deliver = queue.workers.evaluate()
    queue.data(f"Job.create({{id: {FIRST_DEAD + 5}, n: 7}})")
    deliver()

    assert 7 == finish(queue, outcomes)


def test_failed_delete_does_not_create_dead_range() -> None:
    leader = start()
    leader.data("Set.sequence(0, 40).forEach(n => Job.create({n: n}))")

    aborted = leader.execute("Job.all().forEach(.delete())\nabort(Job.all().count())")

    assert [400] == statuses([aborted])
    assert 0 == leader.data(CONSUME)


def test_index_build_passes_dead_documents_in_bounded_steps(
    queue: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index_backfill, "STEP_VISITED_MAX", KEYS_ON_LOOP)
    monkeypatch.setattr(duplicates, "STEP_VISITED_MAX", KEYS_ON_LOOP)
    monkeypatch.setattr(duplicates, "STEP_DOCUMENTS_MAX", KEYS_ON_LOOP)
    run(queue, "Set.sequence(0, 200).forEach(n => Job.create({id: 100000 + n, m: n}))")
    run(queue, 'Job.definition.update({indexes: {byM: {values: [{field: "m"}]}}})')
    queue.state.flush()
    store(queue).key_s = 1e-9

    for _ in range(SECONDS):
        queue.cluster.now_s += TICK_S
        before = store(queue).visited
        queue.member.tick()
        assert store(queue).visited - before <= KEYS_ON_LOOP + 200
        assert max(batches(queue)) <= (KEYS_ON_LOOP + 200) * 1e-9

    assert 200 == run(queue, "Job.byM().count()")


@pytest.mark.parametrize(
    ("text", "keys_between_checks"),
    [("Job.all().count()", 64), ("if (Job.all().includes(0)) 0 else 150", 20)],
    ids=["in batches", "by row"],
)
def test_query_that_waits_for_disk_moves_to_worker(text: str, keys_between_checks: int) -> None:
    leader = start()
    for _ in range(2):
        leader.data("Set.sequence(0, 75).forEach(n => Job.create({n: n}))")
    assert 150 == leader.data(text)
    store(leader).key_s = 5 * FAULT_S

    outcomes, visited = submit_counted(leader, text)

    assert (visited - keys_between_checks) * 5 * FAULT_S <= CEILING_S
    assert leader.workers.jobs
    assert 150 == finish(leader, outcomes)


def test_one_preemption_does_not_move_query_to_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    leader = start()
    leader.data("Set.sequence(0, 100).forEach(n => Job.create({n: n}))")
    leader.state.flush()
    leader.data("Job.all().count()")
    counting, pauses_s = store(leader), [0.3, 0.0, 0.0]

    def visit() -> None:
        counting.waited_s += pauses_s.pop() if pauses_s else 0.0

    monkeypatch.setattr(counting, "visit", visit)
    monkeypatch.setattr(leader.clock, "cpu_s", float)

    assert 100 == leader.data("Job.all().count()")
    assert not pauses_s


def batches(host: Host) -> list[float]:
    """Run batches on one member until it is idle, and return the virtual time of each."""
    times_s = []
    while not times_s or host.is_busy:
        before_s = store(host).waited_s
        host.deliver()
        host.workers.run_builds()
        host.sync()
        host.member.end_batch()
        times_s.append(store(host).waited_s - before_s)
    return times_s


@pytest.mark.slow
@pytest.mark.parametrize("text", ["Job.byId(1)!.n", "Job.byId(1)!.update({})?.n"])
def test_simultaneous_queries_are_spread_over_batches(text: str) -> None:
    leader = start()
    leader.data("Job.create({id: 1, n: 5})")
    leader.state.flush()
    store(leader).key_s = FAULT_S

    outcomes = [leader.submit(query(text, timeout_ms=60_000)) for _ in range(500)]
    times_s = [store(leader).waited_s, *batches(leader)]

    assert sum(times_s) >= 500 * FAULT_S
    assert max(times_s) <= 3 * SLICE_S + 2 * STEP_PAIRS_MAX * FAULT_S
    assert [5] * 500 == [value(outcome) for (outcome,) in outcomes]


@pytest.mark.slow
def test_large_entry_is_stored_in_slices_and_reads_see_it() -> None:
    leader = start()
    written = leader.submit(query(for_each_id("Job.create({n: i})", 1000)))
    leader.workers.evaluate()()
    batches(leader)
    assert [200] == statuses([*written])
    store(leader).key_s = FAULT_S

    read = leader.submit(query("Job.byN().last()?.n", timeout_ms=60_000))
    times_s = batches(leader)

    assert sum(times_s) >= 1900 * FAULT_S
    assert max(times_s) <= 2 * (SLICE_S + STEP_PAIRS_MAX * FAULT_S)
    assert FIRST_DEAD + 999 == value(read[0])


def start_slow_flush(leader: Host, monkeypatch: pytest.MonkeyPatch, hosts: list[Host]) -> None:
    """Commit 100 documents, and keep `hosts` in the middle of storing them."""
    for host in hosts:
        host.state.flush()
        monkeypatch.setattr(host.state.unstored, "continue_flush", lambda: None)
        monkeypatch.setattr(type(host.member), "has_backlog", False)
    leader.data("Set.sequence(0, 100).forEach(n => Job.create({id: n + 1, n: n}))")
    for host in hosts:
        store(host).key_s = FAULT_S
    leader.cluster.tick(20 + FLUSH_AFTER_TICKS)
    for host in hosts:
        store(host).key_s = 0.0
        assert host.state.unstored.is_flushing


def test_new_leader_sees_entries_that_it_has_not_stored_yet(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    old = start(3)
    cluster = old.cluster
    for host in cluster.others(old):  # each obtains its worker number
        cluster.leaders()[-1].member.transfer_leadership(host.id)
        cluster.tick(20)
    old = cluster.leaders()[-1]
    start_slow_flush(old, monkeypatch, cluster.others(old))

    old.member.transfer_leadership()
    new = cluster.elect(after=old, open_for_clients=False)

    assert new.state.unstored.is_flushing
    assert 99 == new.data("Job.byId(100)!.update({})!.n")


@pytest.mark.slow
def test_applying_pauses_while_store_is_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    leader = start(3)
    slow = leader.cluster.others(leader)[0]
    start_slow_flush(leader, monkeypatch, [slow])
    before = slow.state.applied

    for _ in range(BACKLOG_ENTRIES_MAX // 100 + 5):
        for _ in range(100):
            leader.submit(query("Job.create({})"))
        leader.cluster.pump()

    assert slow.state.applied - before <= BACKLOG_ENTRIES_MAX + 100
    monkeypatch.undo()
    leader.cluster.tick(20)
    assert leader.state.applied == slow.state.applied


@pytest.mark.slow
@pytest.mark.parametrize("keys_max", [30, KEYS_ON_LOOP])
def test_large_schema_is_loaded_in_bounded_steps(
    monkeypatch: pytest.MonkeyPatch, keys_max: int
) -> None:
    """A write pauses for the load, or is correct in a worker until the load has finished."""
    leader = start()
    run(leader, "Job.create({id: 1, n: 0})")
    define = 'Function.create({name: "f#{i}", body: "() => 1"})'
    run(leader, for_each_id(define, 120))
    leader.state.flush()
    store(leader).key_s = FAULT_S
    monkeypatch.setattr(metered_reader, "EVALUATION_KEYS_MAX", keys_max)
    increment = "Job.byId(1)!.update({n: Job.byId(1)!.n + 1})!.n"

    for expected in range(1, 11):
        before_s = store(leader).waited_s
        outcomes = leader.submit(query(increment))
        assert store(leader).waited_s - before_s <= 3 * SLICE_S
        assert expected == finish(leader, outcomes)

    assert 11 == leader.data(increment)


def begin_staging(leader: Host, text: str, monkeypatch: pytest.MonkeyPatch) -> list[Outcome]:
    """Evaluate a large write, and run the one batch in which the leader stages its first part."""
    stage = Overlay.stage

    def slow_stage(overlay: Overlay, writes: Any) -> None:
        assert len(writes) <= PART_PAIRS_MAX
        store(leader).waited_s += SLICE_S * len(writes) / (PART_PAIRS_MAX - 1)
        stage(overlay, writes)

    outcomes = leader.submit(query(text))
    leader.cluster.pump()
    monkeypatch.setattr(Overlay, "stage", slow_stage)
    last = leader.member.core.last
    leader.workers.jobs.rotate(1)
    leader.workers.evaluate()()
    leader.member.end_batch()
    assert (last, True) == (leader.member.core.last, leader.member.has_backlog)
    return outcomes


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "text",
    [
        "Job.byId(1000)?.update({seen: true})?.n",
        "Set.sequence(0, 5000).count()\nJob.byId(1000)?.update({seen: true})?.n",
    ],
    ids=["write", "long write"],
)
def test_writes_wait_while_large_transaction_is_staged(
    text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They get a later timestamp than the transaction, so they must see it."""
    leader = start()
    is_long = "sequence" in text
    later = leader.submit(query(text)) if is_long else []
    deliver = leader.workers.evaluate() if is_long else None
    large = begin_staging(leader, for_each_id("Job.create({id: i, n: 7})", 1100), monkeypatch)

    if deliver is not None:
        deliver()
    else:  # as if forwarded, because routing would outlast the staging
        leader.member.leadership.write(
            [Call(query(text), deadline_s=math.inf, on_done=lambda _, o: later.append(o))]
        )

    assert (7, None) == (finish(leader, later), finish(leader, large))
    assert isinstance(large[0], QueryResponse)
    assert isinstance(later[0], QueryResponse)
    assert large[0].txn_ts < later[0].txn_ts


def test_read_point_precedes_staged_transaction_or_includes_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The reads use up the timestamps that were left for them, and the later ones wait."""
    leader, points = start(), list[Any]()
    leader.cluster.now_s += 10  # The first read must raise the ceiling.
    earlier = leader.member.leadership.leader.timestamps.last_us  # type: ignore[union-attr]
    large = begin_staging(leader, for_each_id("Job.create({id: i})", 1100), monkeypatch)

    for _ in range(100):
        leader.member.leadership.read_point(ReadPointRequest(0, 10, 0), points.append)
    finish(leader, large)

    assert isinstance(large[0], QueryResponse)
    times = [point.ts + n for point in points for n in range(10)]
    assert 1002 == len({earlier, large[0].txn_ts, *times})
    assert earlier < min(times)
    index = leader.member.core.last.index
    assert {(False, False), (True, True)} == {
        (point.ts > large[0].txn_ts, point.index >= index) for point in points
    }


def test_timestamps_left_for_reads_end_with_the_next_write() -> None:
    timestamps = start().member.leadership.leader.timestamps  # type: ignore[union-attr]
    ts = timestamps.issue_after_gap(None, 5)
    assert [ts - 5, ts - 3, 0] == [timestamps.take_from_gap(2) for _ in range(3)]

    timestamps.issue(None)

    assert 0 == timestamps.take_from_gap(1)


@pytest.mark.slow
def test_dead_range_does_not_hide_staged_writes(
    queue: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    consumed = queue.submit(query(CONSUME))
    deliver = queue.workers.evaluate()
    begin_staging(queue, for_each_id("Job.create({id: i, n: i})", 1100), monkeypatch)
    deliver()

    assert FIRST_DEAD == finish(queue, consumed)


@pytest.mark.slow
def test_staged_transaction_is_resent_after_leadership_is_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    leader = start()
    large = begin_staging(leader, for_each_id("Job.create({n: i})", 1100), monkeypatch)
    read = leader.submit(query("1"))

    leader.member.leadership.resign()
    leader.cluster.tick(SECONDS)

    assert (1, None) == (finish(leader, read), finish(leader, large))
    assert 1100 == run(leader, "Job.all().count()")


def test_new_leader_does_not_load_large_inherited_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    """It serves queries once Raft has committed those entries and they are in the store."""
    old = start(3)
    cluster = old.cluster
    monkeypatch.setattr(leadership, "TAIL_BYTES_MAX", 1000)
    for host in cluster.hosts:
        host.log.stalled = True
    old.submit(query("Set.sequence(0, 50).forEach(n => Job.create({n: n}))"))
    cluster.pump()
    cluster.isolate(old)
    for host in cluster.others(old):
        host.log.stalled = False
    load, loaded = Overlay.load, list[Any]()

    def record_load(overlay: Overlay, tail: Any) -> None:
        loaded.extend(payload for _, payload in tail if isinstance(payload, Transaction))
        load(overlay, tail)

    monkeypatch.setattr(Overlay, "load", record_load)

    new = cluster.elect(after=old)

    assert not loaded
    assert 51 == run(new, "Job.create({})\nJob.all().count()")


@pytest.mark.slow
def test_large_stored_code_is_never_parsed_on_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    leader = start()
    body = "() => [" + "1," * 5000 + "2].length"
    run(leader, f'Function.create({{name: "big", body: "{body}"}})')
    run(leader, f'Job.definition.update({{computed_fields: {{size: {{body: "doc{body[2:]}"}}}}}})')
    leader.data("Job.create({id: 1}).id")
    parsed: list[str] = []

    def parse(text: str) -> Any:
        parsed.append(text)
        return parse_lambda(text)

    monkeypatch.setattr(compile_module, "parse_lambda", parse)
    for text in ("big()", "Job.byId(1)!.size"):
        parsed.clear()
        outcomes, _ = submit_counted(leader, text)

        assert not parsed
        assert 5001 == finish(leader, outcomes)


@pytest.mark.slow
def test_large_signature_is_never_parsed_on_event_loop() -> None:
    leader = start()
    union = "Int | [" + ", ".join(["Int"] * 4200) + "]"
    run(leader, f'Collection.create({{name: "T", fields: {{n: {{signature: "{union}"}}}}}})')
    run(leader, 'Collection.create({name: "Unrelated"})')

    for text, options in (
        ("T.create({id: 1, n: 1}).n", {}),
        ("T.byId(1)!.update({n: 2}).n", {}),
        ("T.byId(1)!.n", {"typecheck": True}),
        ("Unrelated.definition.delete()", {}),
        ('T.definition.replace({name: "T"})', {}),
    ):
        outcomes = leader.submit(query(text, **options))
        leader.cluster.pump()

        assert 1 == len(leader.workers.jobs), text
        leader.workers.evaluate()()
        leader.cluster.pump()
        assert outcomes


@pytest.mark.parametrize(("terms", "status"), [('"a"', 200), ('"a", "b"', 400)])
def test_total_length_of_indexed_computed_fields_is_limited(terms: str, status: int) -> None:
    """A write would compile them on the event loop. The limit is on their total length."""
    leader = start()
    field = '{body: "doc => [' + "1," * 2100 + '2].length"}'
    outcomes = leader.submit(
        query(f"""Collection.create({{
            name: "T", computed_fields: {{a: {field}, b: {field}}},
            indexes: {{byAll: {{terms: [{terms}].map(name => {{field: name}})}}}}
        }})""")
    )
    leader.cluster.pump()
    leader.workers.evaluate()()
    leader.cluster.pump()

    assert [status] == statuses([*outcomes])
    assert (status == 400) == ("fields (a, b) are too long" in repr(outcomes))


def test_call_graph_is_analysed_once_for_each_function(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each function calls the previous one twice, so there are 2^16 paths."""
    leader = start()
    leader.data('Function.create({name: "g0", body: "() => 1"})')
    for n in range(1, 17):
        body = f"() => if (true) 1 else g{n - 1}() + g{n - 1}()"
        leader.data(f'Function.create({{name: "g{n}", body: "{body}"}})')
    parsed: list[str] = []

    def parse(text: str) -> Any:
        parsed.append(text)
        return parse_lambda(text)

    monkeypatch.setattr(compile_module, "parse_lambda", parse)

    assert isinstance(leader.execute("g16()"), QueryResponse)
    assert isinstance(leader.execute("g16() + 1"), QueryResponse)
    assert len(parsed) <= 18


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "typecheck"),
    [
        ("Wide.create({n: 1}).n", False),
        ("if (false) Wide.byId(1)!.n else 1", True),
        ("Wide.definition.update({fields: {n: {signature: 'Any'}}})\n1", False),
        ("Collection.create({name: 'Other'})\n1", False),
    ],
)
def test_large_field_type_is_never_parsed_on_event_loop(text: str, *, typecheck: bool) -> None:
    leader = start()
    signature = "Int | {" + ",".join(f"a{n}: Int?" for n in range(2000)) + "}"
    run(leader, f"Collection.create({{name: 'Wide', fields: {{n: {{signature: '{signature}'}}}}}})")

    leader.submit(query(text, typecheck=typecheck))
    leader.cluster.pump()

    assert 1 == len(leader.workers.jobs)


def test_schema_of_a_child_database_is_type_checked_in_a_worker() -> None:
    leader = start()
    run(leader, "Database.create({name: 'child', typechecked: false}).name")

    outcomes = leader.submit(query("Database.byName('child')!.update({typechecked: true}).name"))
    leader.cluster.pump()

    assert 1 == len(leader.workers.jobs)
    assert "child" == finish(leader, outcomes)


def test_long_computed_field_cannot_be_indexed() -> None:
    """A write would compile it on the event loop."""
    leader = start()
    body = "doc => [" + "1," * 5000 + "2].length"
    fields = (
        f"computed_fields: {{n: {{body: '{body}'}}}}, indexes: {{i: {{terms: [{{field: 'n'}}]}}}}"
    )
    outcomes = leader.submit(query(f"Collection.create({{name: 'C', {fields}}})"))
    leader.cluster.pump()
    leader.workers.evaluate()()
    leader.cluster.pump()

    assert [400] == statuses(outcomes)
    assert "is limited to 65536 characters" in str(outcomes[0])


def test_schema_size_is_limited_and_can_always_shrink() -> None:
    leader = start()
    text = "Set.sequence(0, 20).fold('x', (s, n) => s + s)"  # 1 MiB

    def status(fql: str) -> object:
        outcomes = leader.submit(query(fql + "\n1"))
        leader.cluster.pump()
        while leader.workers.jobs:
            leader.workers.evaluate()()
            leader.cluster.pump()
        return statuses(outcomes)[0]

    create = "Function.create({{name: 'f{}', body: '() => 1', data: {{text: {}}}}})"
    assert [200, 200, 200, 400] == [status(create.format(n, text)) for n in range(4)]
    assert 200 == status("Function.byName('f0')!.delete()\n" + create.format(4, text))


def test_long_summary_is_cut_off_in_the_worker() -> None:
    leader = start()
    text = 'let s = Array.sequence(0, 20).fold("x", (s, _) => s + s)\n' + "log(s)\n" * 5

    outcomes, _ = submit_counted(leader, text)
    assert leader.workers.jobs
    finish(leader, outcomes)

    assert isinstance(outcomes[0], QueryResponse)
    assert SUMMARY.characters_max == len(outcomes[0].summary)
