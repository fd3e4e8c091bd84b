"""Reports from the column cache of a member, which can pause at any check of the time."""

import random
from itertools import count

import pytest

from faunadb.fql.executor.batches import control
from faunadb.node.overload.costs import CEILING_S
from faunadb.node.overload.pauses import EXTRA_S_MAX, FIRST_TURN_S, Evaluations
from faunadb.node.query import metered_reader
from faunadb.store.columns import segments
from faunadb.store.columns.segments import Rows
from faunadb.store.keyspace.blocks import BLOCK_PAIRS_MAX
from support.effort import by_effort, seeds
from support.fql.column_cache import TINY_BYTES, cache_small_collections
from support.node import Cluster
from support.node.cluster import query
from support.node.helpers import value
from support.node.loads import Site
from support.node.sites import Sites, served

DOCUMENTS = 30
SETUP = 'Collection.create({name: "T", indexes: {byKind: {terms: [{field: "kind"}]}}}).name'
FILL = "Set.sequence(0, %d).forEach(n => T.create({id: n, kind: n %% 2, a: n, b: n}))"
SUM = "T.all().sum(.a)"
# Each has a model, which gets the fields of the documents by their IDs.
REPORTS = {
    SUM: lambda rows: sum(row["a"] for row in rows.values()),
    "T.where(.a % 2 == 0).sum(.b)": lambda rows: sum(
        row["b"] for row in rows.values() if row["a"] % 2 == 0
    ),
    "T.byKind(1).sum(.b)": lambda rows: sum(row["b"] for row in rows.values() if row["kind"]),
    "T.all({from: 7, to: 21}).count()": lambda rows: sum(7 <= number <= 21 for number in rows),
}


@pytest.fixture
def small_cache(monkeypatch):
    cache_small_collections(monkeypatch, random.Random(0), "warm")


def leader_with(documents):
    leader = Cluster(1).elect()
    leader.state.run_queue.evaluations.memory_bytes = lambda: 0
    leader.data(SETUP)
    assert 200 == served(leader, query(FILL % documents)).http_status
    return leader


class Interleaving:
    """A member whose reports pause at each check of the time, until the test continues them."""

    def __init__(self, rng, monkeypatch):
        self.rng = rng
        self.leader = leader_with(DOCUMENTS)
        self.cache = self.leader.state.columns
        self.evaluations = self.leader.state.run_queue.evaluations
        self.rows = {n: {"kind": n % 2, "a": n, "b": n} for n in range(DOCUMENTS)}
        self.expiries = {}
        self.reports = []  # the text, the expected result and the outcomes of each
        monkeypatch.setattr(self.evaluations, "take_turns", lambda _: None)
        monkeypatch.setattr(self.leader.cluster, "pump", self.iterate)

    def iterate(self):
        for _ in range(6):
            self.leader.sync()
            self.leader.member.end_batch()

    def start_report(self):
        if len(self.evaluations.paused) < 3:
            text = self.rng.choice(list(REPORTS))
            self.evaluations.now_s = count().__next__
            self.reports.append((text, REPORTS[text](self.rows), self.leader.submit(query(text))))
            self.iterate()
            self.evaluations.now_s = self.leader.clock.monotonic_s

    def continue_report(self):
        if self.evaluations.paused:
            evaluation = self.rng.choice(self.evaluations.paused)
            for _ in range(self.rng.choice([1, 2, 5, 20])):
                if evaluation in self.evaluations.paused:
                    self.evaluations._take_turn(evaluation)

    def whole_report(self):
        text = self.rng.choice(list(REPORTS))
        outcomes = self.leader.submit(query(text))
        self.iterate()
        while not outcomes:  # It waits for the fill of a paused report.
            assert self.evaluations.paused
            self.continue_report()
            self.iterate()
        assert [REPORTS[text](self.rows)] == list(map(value, outcomes)), text

    def write(self, size=1):
        rng = self.rng
        lines = []
        for number in rng.sample(range(DOCUMENTS + 5), size):
            self.rows.pop(number, None)
            self.expiries.pop(number, None)
            lines.append(f"T({number})?.delete()")
            if rng.random() < 0.8:
                row = {"kind": rng.randrange(2), "a": rng.randrange(999), "b": rng.randrange(999)}
                ttl = {"ttl": "Time.now().add(50, 'milliseconds')"} if rng.random() < 0.2 else {}
                self.rows[number] = row
                self.expiries |= dict.fromkeys([number] * len(ttl))
                fields = ", ".join(f"{name}: {one}" for name, one in (row | ttl).items())
                lines.append(f"T.create({{id: {number}, {fields}}})")
        self.leader.data("\n".join([*lines, "null"]))

    def overflow_log(self):
        self.write(DOCUMENTS)

    def expire(self):
        self.leader.cluster.tick(10)
        self.rows = {n: row for n, row in self.rows.items() if n not in self.expiries}
        self.expiries.clear()

    def replace_table(self):
        self.leader.data(f"T.definition.update({{data: {{n: {self.rng.random()}}}}}).name")
        self.whole_report()

    def change_limit(self):
        size_bytes = self.rng.choice([0, TINY_BYTES, 10**9, 10**9])
        self.cache.bytes_max = lambda: size_bytes
        self.cache.trim()

    def check(self):
        while self.evaluations.paused:
            self.continue_report()
            self.iterate()
        for text, expected, outcomes in self.reports:
            assert [expected] == list(map(value, outcomes)), text


@pytest.mark.parametrize("seed", seeds(1, 12, 200))
def test_paused_reports_see_their_own_times_whatever_happens_to_their_table(seed, monkeypatch):
    rng = random.Random(seed)
    cache_small_collections(monkeypatch, rng, "warm")
    world = Interleaving(rng, monkeypatch)
    events = {
        world.continue_report: 30, world.start_report: 10, world.write: 10, world.whole_report: 3,
        world.expire: 1, world.overflow_log: 1, world.replace_table: 1, world.change_limit: 1,
        world.cache.clear: 1, world.leader.state.flush: 1,
    }  # fmt: skip

    for event in rng.choices(list(events), list(events.values()), k=by_effort(200, 400)):
        event()
        assert world.cache.size_bytes == sum(one.size_bytes for one in world.cache.tables.values())

    world.check()
    assert world.cache.served_total
    assert world.evaluations.pauses_total > 5


# ---------------------------------------------------------------- the event loop


@pytest.mark.slow
def test_filling_pauses_and_stays_on_the_event_loop_beyond_the_limits_of_a_query(monkeypatch):
    """Each document takes so long that the query would otherwise move to a worker."""
    documents = 4000
    leader = leader_with(documents)
    cluster, cache = leader.cluster, leader.state.columns
    add = Rows.add

    def slow_add(rows, block):
        cluster.now_s += 4 * CEILING_S * len(block) / documents
        add(rows, block)

    monkeypatch.setattr(Rows, "add", slow_add)
    monkeypatch.setattr(metered_reader, "EVALUATION_KEYS_MAX", documents // 2)
    outcomes = leader.submit(query(SUM))
    decoded = [0]
    while not outcomes:
        assert not leader.workers.jobs
        leader.member.end_batch()
        decoded.append(cache.decoded_total)

    assert [sum(range(documents))] == list(map(value, outcomes))
    assert decoded[-1] > documents // 2
    assert max(map(int.__sub__, decoded[1:], decoded)) <= BLOCK_PAIRS_MAX


@pytest.mark.slow
def test_report_that_moves_to_a_worker_leaves_its_segments(monkeypatch):
    leader = leader_with(2000)
    monkeypatch.setattr(segments, "ROWS_MAX", 256)
    text = "T.where(d => d.a < 1900 || 'a'.matches('(a*)*') != []).count()"

    outcomes = leader.submit(query(text))
    leader.cluster.pump()
    leader.workers.evaluate()()
    decoded = leader.state.columns.decoded_total

    assert [2000] == list(map(value, outcomes))
    assert sum(range(1200, 1800)) == leader.data("T.all({from: 1200, to: 1799}).sum(.a)")
    assert 0 < decoded == leader.state.columns.decoded_total


def cold_burst(monkeypatch, size):
    """Return a world whose reports wait for a fill by the one with the latest time."""
    cache_small_collections(monkeypatch, random.Random(0), "warm")
    monkeypatch.setattr(segments, "ROWS_MAX", 4)
    world = Interleaving(random.Random(0), monkeypatch)
    world.leader.data(SUM)
    (table,) = world.cache.tables.values()
    for slot in table.slots:
        world.cache.remove(table, slot)
    world.cache.decoded_total = 0
    world.evaluations.now_s = count().__next__
    with table.filling():
        for _ in range(size):
            world.leader.cluster.tick(1)
            world.reports.append((SUM, sum(range(DOCUMENTS)), world.leader.submit(query(SUM))))
            world.iterate()
    *others, latest = world.evaluations.paused
    for evaluation in (latest, *others):
        world.evaluations._take_turn(evaluation)
    assert 1 == table.fills_count
    return world


def test_concurrent_reports_fill_each_segment_once(monkeypatch):
    world = cold_burst(monkeypatch, 3)
    *waiting, filling = world.evaluations.paused
    served = []
    take_turn = world.evaluations._take_turn
    monkeypatch.setattr(
        world.evaluations, "_take_turn", lambda it: take_turn(served.append(it) or it)
    )

    while not any(one.is_ready() for one in waiting):
        Evaluations.take_turns(world.evaluations, lambda *_: None)

    assert {filling} == set(served)
    world.check()
    assert DOCUMENTS + segments.ROWS_MAX == world.cache.decoded_total  # The first gains a field.


def test_report_that_is_older_than_the_table_fills_it_for_its_own_time(monkeypatch):
    cache_small_collections(monkeypatch, random.Random(0), "warm")
    world = Interleaving(random.Random(0), monkeypatch)
    world.evaluations.now_s = count().__next__
    world.reports.append((SUM, sum(range(DOCUMENTS)), world.leader.submit(query(SUM))))
    world.iterate()
    world.evaluations.now_s = world.leader.clock.monotonic_s
    assert not world.cache.tables

    world.leader.data("T(20)!.update({a: 1020}).a")
    assert 1020 == world.leader.data("T(20)!.a")  # The cache learns of a write before a read.
    world.check()
    decoded = world.cache.decoded_total

    assert world.cache.served_total > DOCUMENTS // 2
    assert sum(range(DOCUMENTS)) + 1000 == world.leader.data(SUM)
    assert world.cache.decoded_total - decoded < DOCUMENTS // 2


def test_cancelled_fill_releases_those_that_wait_and_leaves_its_segments(monkeypatch):
    world = cold_burst(monkeypatch, 2)
    waiting, filling = world.evaluations.paused
    (table,) = world.cache.tables.values()
    while len(table.slots) < 3 or not table.fills_count:
        world.evaluations._take_turn(filling)
    while waiting.is_ready is None or waiting.is_ready():
        world.evaluations._take_turn(waiting)
    world.reports.pop()

    world.evaluations.cancel(filling.call.query)
    Evaluations.take_turns(world.evaluations, lambda *_: None)

    assert filling not in world.evaluations.paused
    assert waiting.is_ready is None or waiting.is_ready()
    world.check()
    assert DOCUMENTS <= world.cache.decoded_total <= DOCUMENTS + 2 * segments.ROWS_MAX


@pytest.mark.parametrize("text", [SUM, "T.byKind(1).sum(.b)"])
@pytest.mark.usefixtures("small_cache")
def test_report_without_room_stays_on_the_event_loop_however_long_it_waits_for_pages(
    monkeypatch, text
):
    monkeypatch.setattr(control, "BATCH_ROWS", control.BATCH_ROWS_MIN)
    leader = leader_with(100)
    leader.state.columns.bytes_max = lambda: 2000
    waits_s = [0.0]
    add = Rows.add

    def add_from_disk(rows, block):
        waits_s[0] += EXTRA_S_MAX
        leader.cluster.now_s += 2 * FIRST_TURN_S
        add(rows, block)

    monkeypatch.setattr(Rows, "add", add_from_disk)
    monkeypatch.setattr(type(leader.clock), "disk_wait_s", lambda _: waits_s[0])
    outcomes = leader.submit(query(text))
    while not outcomes:
        assert not leader.workers.jobs
        leader.member.end_batch()

    rows = {n: {"kind": n % 2, "a": n, "b": n} for n in range(100)}
    assert [REPORTS[text](rows)] == list(map(value, outcomes))
    assert waits_s[0] > EXTRA_S_MAX


def test_memory_that_other_work_releases_is_not_the_growth_of_a_report(monkeypatch):
    world = cold_burst(monkeypatch, 1)
    (filling,) = world.evaluations.paused
    (table,) = world.cache.tables.values()
    first_bytes = filling.memory_bytes()
    filling.extra_s = 0.01  # The clock of this test shows no CPU time.

    world.evaluations.memory_bytes = lambda: -4 * 1024 * 1024
    while not table.slots:
        world.evaluations._take_turn(filling)
    world.evaluations.memory_bytes = lambda: 0

    assert first_bytes == filling.memory_bytes()


@pytest.mark.usefixtures("small_cache")
def test_query_that_may_write_leaves_the_cache_alone():
    leader = leader_with(DOCUMENTS)

    assert sum(range(DOCUMENTS)) == leader.data(f"T.create({{a: {SUM}}}).a")
    assert not leader.state.columns.tables


@pytest.mark.usefixtures("small_cache")
@pytest.mark.parametrize(("attempt", "is_cached"), [(1, True), (2, False)])
def test_computed_subscript_is_a_read_unless_an_earlier_attempt_may_have_written(
    attempt, is_cached
):
    leader = leader_with(DOCUMENTS)
    text = "let name = 'a'\nT.all().sum(d => d[name])"

    assert sum(range(DOCUMENTS)) == leader.data(text, attempt=attempt)
    assert is_cached == bool(leader.state.columns.tables)


@pytest.mark.parametrize("start", ["", "'a'.matches('(a*)*')\n"], ids=["loop", "worker"])
def test_computed_subscript_that_selects_a_write_is_applied_once(start):
    leader = leader_with(DOCUMENTS)
    text = start + "let d = T(3)!\nd['up' + 'date']({a: d.a + 1}).a"

    assert [4, 5] == [value(served(leader, query(text))) for _ in range(2)]
    assert 5 == leader.data("T(3)!.a")


# ---------------------------------------------------------------- changes without a write


@pytest.mark.usefixtures("small_cache")
def test_snapshot_clears_the_cache():
    leader = leader_with(DOCUMENTS)
    for _ in range(2):
        leader.data(SUM)
    assert leader.state.columns.size_bytes
    leader.state.flush()

    leader.state.reopen(leader.kv)

    assert 0 == leader.state.columns.size_bytes
    assert sum(range(DOCUMENTS)) == leader.data(SUM)


@pytest.mark.slow
@pytest.mark.usefixtures("small_cache")
def test_standby_reports_show_what_it_has_replayed(monkeypatch):
    sites = Sites(monkeypatch)
    primary = sites.add()
    standby = sites.add(follows=primary)
    primary.leader.data(SETUP)
    primary.leader.data(FILL % DOCUMENTS)
    rng = random.Random(0)

    for step in range(8):
        ttl = "Time.now().add(1, 'seconds')" if step % 3 == 0 else "null"
        primary.leader.data(f"T({step})!.update({{a: {rng.randrange(999)}, ttl: {ttl}}}).id")
        sites.skip(0.6)
        primary.archive()
        standby.replay()
        for text in REPORTS:
            by_row = text.replace(".sum(", ".reverse().sum(").replace(".count", ".reverse().count")
            assert primary.leader.data(by_row) == standby.leader.data(text), (step, text)

    assert standby.leader.state.columns.served_total > 8 * DOCUMENTS
    sites.loop.close()


@pytest.mark.usefixtures("small_cache")
def test_loaded_database_does_not_inherit_the_cache_of_the_one_that_had_its_name():
    site = Site()
    site.run('Database.create({name: "shop"}).name')
    site.run(SETUP, "shop")
    site.run(FILL % DOCUMENTS, "shop")
    backup = site.backup()
    site.run("T(1)!.update({a: 1001}).id", "shop")
    assert [sum(range(DOCUMENTS)) + 1000] * 2 == [site.run(SUM, "shop") for _ in range(2)]

    site.run('Database.byName("shop")!.delete()\nnull')
    backup.to(site, "shop", "shop").run()

    assert [sum(range(DOCUMENTS))] * 2 == [site.run(SUM, "shop") for _ in range(2)]
    assert 2 == len(site.leader.state.columns.tables)
