"""The memory of the column cache: its limit, the shares of tenants, and what gives way."""

import random
import tracemalloc

import pytest

from faunadb.store.columns import cache, reading, segments
from support.effort import by_effort, seeds
from support.fql.engine_store import EngineStore

DOCUMENTS = 128
SEGMENT_ROWS = 8


class Member:
    """A store whose databases have collections of equal size, and whose clock the test sets."""

    def __init__(self):
        self.store = EngineStore()
        self.cache = self.store.world.columns
        self.now_s = 0.0
        self.cache.now_s = lambda: self.now_s

    def add(self, path, name="T", documents=DOCUMENTS):
        parts = path.split(":")
        for depth, part in enumerate(parts):
            text = "(Database.byName(name) ?? Database.create({name: name})).name"
            self.store.data(text, ":".join([*parts[:depth], "admin"]), name=part)
        self.data(path, f'Collection.create({{name: "{name}"}}).name')
        fields = "{id: n, a: n, b: n, c: 3 * n}"
        self.data(path, f"Set.sequence(0, {documents}).forEach(n => {name}.create({fields}))")

    def data(self, path, text):
        return self.store.data(text, f"{path}:admin")

    def share(self, path, name="T", field="a"):
        """Repeat a report, and return the share of its documents that the cache then has."""
        for _ in range(3):
            before = self.cache.served_total, self.cache.size_bytes
            count = self.data(path, f"{name}.where(.{field} >= 0).count()")
            assert self.cache.size_bytes <= self.store.cache_bytes_max
        assert before[1] == self.cache.size_bytes, "the cache has not settled"
        return (self.cache.served_total - before[0]) / count

    def limit_to_its_size(self):
        self.store.cache_bytes_max = self.cache.size_bytes


@pytest.fixture
def member(monkeypatch):
    monkeypatch.setattr(EngineStore, "cache_mode", "warm")
    monkeypatch.setattr(segments, "ROWS_MAX", SEGMENT_ROWS)
    monkeypatch.setattr(reading, "FIRST_BLOCK_ROWS", 1)
    monkeypatch.setattr(reading, "LARGE_ROWS", 1)
    monkeypatch.setattr(cache, "WRITES_MIN", 8)
    return Member()


@pytest.fixture
def full(member):
    """A member whose cache is filled by the field `a` of the collection `T` of `first`."""
    member.add("first", "Other")
    member.add("first")
    assert 1 == member.share("first")
    member.limit_to_its_size()
    return member


# ---------------------------------------------------------------- the limit


def test_collection_that_does_not_fit_keeps_a_part_and_reads_only_the_rest(full):
    full.store.cache_bytes_max //= 2
    share = full.share("first")
    decoded = full.cache.decoded_total

    full.data("first", "T.where(.a >= 0).count()")

    assert 0.4 < share <= 0.5
    assert (1 - share) * DOCUMENTS == full.cache.decoded_total - decoded
    assert full.cache.refused_total


def test_no_limit_is_exceeded_by_a_single_byte(member):
    member.add("first", documents=SEGMENT_ROWS)
    report = "T.where(.a >= 0).count()"
    member.data("first", report)
    member.store.cache_bytes_max = member.cache.size_bytes - 1
    member.cache.clear()

    member.data("first", report)

    assert 0 < member.cache.size_bytes <= member.store.cache_bytes_max


def test_cache_without_memory_holds_nothing(full):
    full.store.cache_bytes_max = 0

    assert 0 == full.share("first")
    assert ({}, 0) == (full.cache.tables, full.cache.size_bytes)


def test_further_field_that_does_not_fit_costs_segments_only_once(full):
    assert 0.5 < full.share("first", field="b") < 1


@pytest.mark.parametrize("seed", seeds(1, 3, 20))
def test_size_is_that_of_the_tables_and_within_a_changing_limit(member, seed):
    rng = random.Random(seed)
    paths = ["x", "y", "y:child"]
    for path in paths:
        member.add(path, documents=24)

    for step in range(by_effort(60, 300)):
        member.now_s += rng.choice([0, 0, 1, 40, 40, 4000 * (step % 50 == 0)])
        if rng.random() < 0.1:
            member.store.cache_bytes_max = rng.choice([0, 3000, 9000, 20_000, 10**6])
        write = f"T.all().take({rng.choice([1, 3, 20])}).forEach(.update({{b: {step}}}))"
        define = f"T.definition.update({{history_days: {step}}}).name"
        reports = [f"T.where(.{field} >= 0).count()" for field in "abc"]
        found = member.data(rng.choice(paths), text := rng.choice([write, define, *reports * 3]))

        assert text not in reports or found == 24
        tables = member.cache.tables.values()
        segment_bytes = sum(slot.segment.size_bytes for one in tables for slot in one.slots)
        assert segment_bytes <= member.cache.size_bytes <= member.store.cache_bytes_max
        assert sum(one.size_bytes for one in tables) == member.cache.size_bytes


@pytest.mark.slow
@pytest.mark.parametrize(
    "value",
    [
        "n", '"text #{n}"', "if (n % 2 == 0) n * 0.5", "{a: [n]}", "Time.epoch(n, 'seconds')",
        "Array.sequence(n, n + 32)", f'"{"long" * 100}"',
    ],
)  # fmt: skip
def test_size_covers_the_memory_that_the_cache_holds(value, monkeypatch):
    monkeypatch.setattr(EngineStore, "cache_mode", "warm")
    store = EngineStore()
    store.data('Collection.create({name: "T"}).name')
    store.data(f"Set.sequence(0, 2000).forEach(n => T.create({{id: n, v: {value}}}))")
    tracemalloc.start()
    try:
        for _ in range(2):
            store.data("T.where(.v == null).count()")
            store.data("T.all().take(100).forEach(d => d.update({v: T(1999).v}))")
        size_bytes, held_bytes = store.world.columns.size_bytes, tracemalloc.get_traced_memory()[0]
        store.world.columns.clear()
        held_bytes -= tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()

    assert 2000 * 8 < held_bytes <= size_bytes


# ---------------------------------------------------------------- tenants


def test_second_tenant_gets_half_of_a_full_cache_and_keeps_it(full):
    full.add("second")

    shares = [full.share(path) for path in ("second", "first", "second")]

    assert shares == pytest.approx([0.5] * 3, abs=0.1)


def test_small_tenant_gets_all_that_it_needs(full):
    full.add("second", documents=DOCUMENTS // 4)

    assert 1 == full.share("second")
    assert 0.6 < full.share("first") <= 0.75
    assert 1 == full.share("second")


@pytest.mark.slow
def test_tenant_gains_nothing_by_child_databases(full):
    children = [f"second:child{number}:own" for number in range(6)]
    for path in children:
        full.add(path, documents=DOCUMENTS // 2)

    shares = [full.share(path) for path in children]

    assert full.share("first") == pytest.approx(0.5, abs=0.1)
    assert sum(map(full.share, children)) / 2 <= 0.5
    assert all(shares), "the children divide their parent's share"


def test_tenant_cannot_take_every_table(member, monkeypatch):
    monkeypatch.setattr(cache, "TABLES_MAX", 4)
    paths = ["first", *[f"second:child{number}" for number in range(6)], "third"]
    for path in paths:
        member.add(path, documents=SEGMENT_ROWS)
        member.now_s += 1
        assert 1 == member.share(path)
    decoded = member.cache.decoded_total

    assert 1 == member.share("first")
    assert decoded == member.cache.decoded_total
    assert 4 == len(member.cache.tables)


# ---------------------------------------------------------------- idleness


def test_table_gives_way_to_another_of_its_database_only_once_it_is_idle(full):
    full.now_s += cache.IDLE_S - 1
    assert 0 == full.share("first", "Other")

    full.now_s += 2

    assert 0.9 < full.share("first", "Other")
    assert 0 == full.share("first")


def test_idle_field_gives_way_while_its_table_is_in_use(full):
    for _ in range(2):
        full.now_s += cache.IDLE_S * 0.6
        full.data("first", "T.all().count()")

    assert 0.9 < full.share("first", field="b")


@pytest.mark.parametrize("spare_bytes", range(0, 400, 50))
def test_segment_that_gains_a_field_does_not_bring_back_an_idle_one(member, spare_bytes):
    member.add("first", documents=SEGMENT_ROWS)
    assert 1 == member.share("first")
    member.store.cache_bytes_max = member.cache.size_bytes + spare_bytes
    for _ in range(2):
        member.now_s += cache.IDLE_S * 0.6
        member.data("first", "T.all().count()")

    assert 1 == member.share("first", field="b")


def test_idle_table_stays_while_there_is_room_until_it_expires(full):
    full.now_s += cache.EXPIRY_S - 1
    full.cache.trim()
    assert full.cache.size_bytes == full.store.cache_bytes_max

    full.now_s += 2
    full.cache.trim()

    assert 0 == full.cache.size_bytes


# ---------------------------------------------------------------- the log of writes


def test_writes_without_reports_cost_only_their_own_documents(full):
    (table,) = full.cache.tables.values()
    full.store.cache_bytes_max *= 2
    full.data("first", "T(50)!.update({a: 0}).a")
    count = table.writes_max + 1
    for _ in range(count):
        full.data("first", "[3, 100].forEach(n => T(n)!.update({a: T(n)!.a + 1}))")
        assert len(table.ids) <= table.writes_max
    decoded = full.cache.decoded_total

    assert sum(range(DOCUMENTS)) + 2 * count - 50 == full.data("first", "T.all().sum(.a)")
    assert 3 == full.cache.decoded_total - decoded


def test_writes_to_most_documents_without_reports_end_the_table(full, monkeypatch):
    monkeypatch.setattr(cache, "PATCHED_ROWS_MIN", 1)

    for first in 2 * [*range(0, DOCUMENTS, SEGMENT_ROWS)]:
        full.data("first", f"T.all({{from: {first}}}).take(8).forEach(.update({{a: 1}}))")

    assert ({}, 0) == (full.cache.tables, full.cache.size_bytes)


def test_only_a_migration_of_its_collection_drops_a_table(full):
    decoded = full.cache.decoded_total
    full.data("first", 'Function.create({name: "f", body: "x => x"}).name')
    full.data("first", 'Role.create({name: "r"}).name')
    full.data("first", 'T.definition.update({indexes: {byC: {terms: [{field: "c"}]}}}).name')

    assert sum(range(DOCUMENTS)) == full.data("first", "T.all().sum(.a)")
    assert decoded == full.cache.decoded_total

    drop = """T.definition.update({fields: {rest: {signature: "{*: Any}?"}}, indexes: null,
        migrations: [{add: {field: ".rest"}}, {move_conflicts: {into: ".rest"}},
        {move_wildcard: {into: ".rest"}}]}).name"""
    full.data("first", drop)

    assert 0 == full.data("first", "T.where(d => d['a'] != null).count()")


def test_transaction_that_overflows_the_log_is_not_missed(full):
    full.data("first", "T.all().forEach(.update({a: 1}))")

    assert DOCUMENTS == full.data("first", "T.all().sum(.a)")


def test_segment_does_not_serve_a_time_before_an_expiry_that_it_omits(member):
    member.add("first")
    member.data("first", "T.definition.update({history_days: 1}).name")
    member.data("first", 'T(100)!.update({ttl: Time.now().add(3, "seconds")}).id')
    before = member.data("first", "Time.now().toString()")
    for _ in range(3):
        member.data("first", "null")

    assert DOCUMENTS - 1 == member.data("first", "T.where(.a >= 0).count()")
    past = f'at (Time("{before}")) {{ T.where(.a >= 0).count() }}'
    assert DOCUMENTS == member.data("first", past)
