"""The check and the repair of indexes that an earlier release has written (safety rule 13).

The earlier release is this one without `builder`, and with a fault that a test plants.
"""

import json
import random
from collections import Counter
from contextlib import contextmanager
from unittest.mock import Mock

import pytest

from faunadb.errors import InvalidRequest, QueryError
from faunadb.fql.executor import computed_index
from faunadb.model.schema import ROOT
from faunadb.node.leader import index_builder, index_watch, leadership
from faunadb.node.member import TICK_S
from faunadb.store.catalog import definitions, index_backfill, index_check, writer
from faunadb.store.history import mvcc_gc
from faunadb.store.indexes import entries
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.schema import SchemaCache
from support.effort import by_effort, seeds
from support.node import Cluster
from support.node.cluster import query
from support.node.helpers import run_workers, value

COLLECTION = """Collection.create({ name: "T",
  computed_fields: { key: { body: "t => t.org?.name ?? t.n" },
                     word: { body: "t => 'w' + t.n.toString()" } },
  constraints: [{ unique: [".code"] }],
  indexes: {
    byKey: { terms: [{ field: ".key" }], aggregates: [{ kind: "sum", field: ".n" }] },
    sorted: { values: [{ field: ".word" }, { field: ".at" }, { field: ".ts" }] },
    byTag: { terms: [{ field: ".tags", mva: true }] },
    search: { text: [{ field: ".word" }] } } }).name"""
FILL = """Set.sequence(0, 40).forEach(i => T.create({ id: i, n: i % 4, code: i, tags: [i, "a"],
  at: TransactionTime(), ttl: if (i % 5 == 0) Time("2999-01-01T00:00:00Z") else null }))"""
HALF_HOUR_US = 30 * 60 * 1_000_000


@pytest.fixture(autouse=True)
def _short_steps(monkeypatch):
    for module in (index_check, index_backfill):
        monkeypatch.setattr(module, "STEP_VISITED_MAX", 7)
    monkeypatch.setattr(index_watch, "SURVEY_PAUSE_S_MIN", 0.2)


@contextmanager
def earlier_release(fault=lambda value: value):
    """Write indexes without a builder. `fault` changes each computed value, or gives None."""
    compute = computed_index.IndexFieldEvaluator._evaluate

    def faulty(*args):
        try:
            value, steps = compute(*args)
        except QueryError:
            return None, 1
        return fault(value), steps

    with pytest.MonkeyPatch.context() as patch:
        for module in (writer, leadership):
            patch.setattr(module, "CHECKS_FEATURE_LEVEL", 99)
        patch.setattr(computed_index.IndexFieldEvaluator, "_evaluate", faulty)
        yield


def off_by_one(value):
    return {1: 2, "w1": "w2"}.get(value, value)


def filled(fault=lambda value: value, extra="null", size=1):
    leader = Cluster(size).elect()
    with earlier_release(fault):
        for text in (COLLECTION, 'Collection.create({ name: "Org" }).name', FILL, extra):
            leader.data(text)
        leader.cluster.tick(10)
    return leader


def survey(leader):
    """Return a survey that has begun after the last write."""
    leader.cluster.tick(round(0.35 / TICK_S))
    return leader.member.leadership.index_survey


def checked(leader):
    """Let all checks end, and the builds that follow them. Return the survey."""
    for _ in range(20):
        if not survey(leader).unchecked:
            return survey(leader)
    raise AssertionError("the checks have not ended")


def index_pairs(leader):
    leader.state.flush()
    with leader.kv.read() as reader:
        return list(reader.scan(keys.INDEXES, keys.successor(keys.INDEXES)))


def assert_answers(leader, numbers):
    """Compare every index with `numbers`, which has the field `n` of each document by ID."""
    counts = Counter(numbers.values())
    for n in range(4):
        ids = [str(one) for one in sorted(numbers) if numbers[one] == n]
        assert [ids, ids, counts[n], n * counts[n]] == leader.data(
            f"[T.byKey({n}).toArray().map(.id), T.search('w{n}').toArray().map(.id),"
            f" T.byKey({n}).count(), T.byKey({n}).sum(.n)]"
        )
    assert sorted(numbers.values()) == leader.data("T.sorted().toArray().map(.n)")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("visited_max", [7, 1000])
def test_check_counts_the_equal_numbers_that_an_earlier_release_has_admitted(
    monkeypatch, visited_max
):
    monkeypatch.setattr(index_check, "STEP_VISITED_MAX", visited_max)
    with monkeypatch.context() as patch:
        patch.setattr(entries, "MAY_HOLD_NUMBERS", frozenset())
        leader = filled(extra="T.create({ n: 0, code: 1.0 }).id")

    checked(leader)

    leader.state.flush()
    with leader.kv.read() as reader:
        schema = SchemaCache().at(reader, ROOT, leader.state.last_ts)
    assert [1] == [index.duplicates for index in schema.names["T"].constraints]


@pytest.mark.slow
def test_index_that_is_right_keeps_its_entries_history_and_cursors():
    leader = filled()
    cursor = leader.data("T.byTag('a').map(.code).paginate(38).after")
    leader.data("Set.sequence(0, 30).forEach(_ => T(39).update({}))")
    before = index_pairs(leader)

    assert 0 == checked(leader).failed

    assert before == index_pairs(leader)
    assert [38, 39] == leader.data(f"Set.paginate('{cursor}').data")
    steps = leader.member.leadership.build_counts.steps
    assert steps > 6
    leader.data("T(1).update({}).id")
    survey(leader)
    assert steps == leader.member.leadership.build_counts.steps


def test_check_waits_for_the_feature_level(monkeypatch):
    leader = filled()
    monkeypatch.setattr(leadership, "CHECKS_FEATURE_LEVEL", 99)
    assert 6 == survey(leader).unchecked
    assert 0 == leader.member.leadership.build_counts.steps


@pytest.mark.parametrize("seed", seeds(1, 20, 50))
def test_wrong_entries_and_totals_are_repaired_while_clients_read_and_write(seed):
    rng = random.Random(seed)
    leader = filled(off_by_one)
    numbers = {one: one % 4 for one in range(40)}
    assert 0 == leader.data("T.byKey(1).count()")
    leader.workers.holds_builds = True

    def write():
        number = rng.randrange(50)
        if number in numbers and rng.random() < 0.3:
            leader.data(f"T({number}).delete().id")
            del numbers[number]
        else:
            n = rng.randrange(4)
            fields = f"n: {n}, at: TransactionTime()"
            create = f"T.create({{ id: {number}, {fields} }})"
            leader.data(f"(T({number})?.update({{ {fields} }}) ?? {create}).id")
            numbers[number] = n

    while survey(leader).unchecked or leader.workers.jobs:
        while leader.workers.jobs:
            deliver = leader.workers.evaluate()
            for _ in range(rng.randrange(3)):
                write()
            leader.data("[T.byKey(1).first()?.id, T.sorted().first()?.id]")
            deliver()
            leader.cluster.tick(2)

    assert_answers(leader, numbers)


@pytest.mark.parametrize(
    ("expression", "text", "earlier"),
    [
        (r"t.s.matches('(?iu)(.)\\1').length", "\u0264\ua7cb", 0),
        ("t.s.matches('(?iu)[\U00010400a]').length", "\U00010428", 0),
        (r"t.s.matches('\\N{EM}').length", "\x19", None),
        ("Math.hypot(t.s.parseDouble(), 0)", "1e-308", 1.0000000000000004e-308),
    ],
    ids=["backreference", "character class", "alias", "hypot"],
)
def test_entries_that_an_earlier_python_has_computed_are_repaired(expression, text, earlier):
    body, literal = (json.dumps(one, ensure_ascii=False) for one in (f"t => {expression}", text))
    leader = Cluster().elect()

    def data(query_text):
        outcomes = leader.submit(query(query_text))
        leader.cluster.pump()
        run_workers(leader)  # A regular expression needs one.
        return value(*outcomes)

    with earlier_release(lambda _: earlier):
        data(f"""Collection.create({{ name: "T",
          computed_fields: {{ c: {{ body: {body} }} }},
          indexes: {{ byC: {{ terms: [{{ field: ".c" }}] }},
            sorted: {{ values: [{{ field: ".c" }}] }} }}
        }}).name""")
        data(f"[1, 2].forEach(id => T.create({{ id: id, s: {literal} }}))")
    data("T(2).delete().id")
    counts = "[T.byC(T(1)!.c).count(), T.sorted().count()]"
    assert [0, 2] == data(counts), "a missing entry and a stale one"

    checked(leader)

    assert [1, 1] == data(counts)


@pytest.mark.slow
def test_new_leader_continues_a_check():
    leader = filled(off_by_one, size=3)
    leader.workers.holds_builds = True
    survey(leader)
    for _ in range(16):
        leader.workers.evaluate()()
        leader.cluster.tick(2)
    leader.cluster.isolate(leader)

    successor = leader.cluster.elect(after=leader)

    checked(successor)
    assert_answers(successor, {one: one % 4 for one in range(40)})


@pytest.mark.slow
def test_repaired_index_gives_no_wrong_answer_about_the_past():
    leader = filled(off_by_one)
    before = leader.data("Time.now()")
    checked(leader)
    assert 10 == leader.data(f"at (Time('{before}')) {{ T.byKey(1).count() }}")


def live_entries(leader):
    """Return the newest version of each entry of all indexes, if it is no deletion."""
    newest = {key[: -keys.SUFFIX_BYTES]: raw for key, raw in reversed(index_pairs(leader))}
    return {prefix: raw for prefix, raw in newest.items() if raw != mvcc.DELETED}


PLAIN = """Collection.create({ name: "T", computed_fields: { word: { body: "t => t.text" } },
  indexes: { byWord: { terms: [{ field: ".word" }] }, search: { text: [{ field: ".word" }] },
    sorted: { terms: [{ field: ".n" }], values: [{ field: ".word" }] } } }).name"""


@pytest.mark.parametrize("seed", seeds(1, 6, 60))
def test_repair_writes_exactly_the_entries_that_differ_from_a_right_index(monkeypatch, seed):
    rng = random.Random(seed)
    monkeypatch.setattr(index_check, "_GROUPS", rng.choice([2, 61]))
    texts = [f"common word{rng.randrange(12)}" for _ in range(25)]
    faults = {text: rng.choice([None, "common other"]) for text in rng.sample(texts, 2)}
    leaders = []
    for fault in (lambda text: text, lambda text: faults.get(text, text)):
        leaders.append(leader := Cluster().elect())
        with earlier_release(fault):
            leader.data(PLAIN)
            for number, text in enumerate(texts):
                leader.data(f"T.create({{ id: {number}, n: {number % 3}, text: '{text}' }}).id")
    right, wrong = map(live_entries, leaders)
    before = index_pairs(leader)

    checked(leader)

    assert right == live_entries(leader)
    written = [key[: -keys.SUFFIX_BYTES] for key, _ in {*index_pairs(leader)} - {*before}]
    assert sorted({prefix for prefix, _ in right.items() ^ wrong.items()}) == sorted(written)


def take_steps(leader, count):
    leader.workers.holds_builds = True
    survey(leader)
    for _ in range(count):
        while not leader.workers.jobs:
            leader.cluster.tick()
        leader.workers.evaluate()()
        leader.cluster.tick(2)


def removable_versions(leader, after_us):
    """Return the number of versions of documents that a sweep removes after that time."""
    leader.state.flush()
    planner = mvcc_gc.RemovalPlanner(SchemaCache().at)
    with leader.kv.read() as reader:
        commands = [planner.next(reader, leader.state.last_ts + after_us) for _ in range(60)]
    versions = [key for command in filter(None, commands) for key in command.versions]
    return sum(key[:1] == keys.DOCUMENTS and keys.key_owner(key)[1] > 999 for key in versions)


def pass_time(leader, minutes):
    leader.cluster.now_s += 60 * minutes
    leader.cluster.tick(5)


def test_history_is_kept_for_a_check_that_advances():
    leader = filled()
    take_steps(leader, 1)
    leader.data("T(39).update({ other: 1 }).id")
    for _ in range(3):
        pass_time(leader, 10)
        take_steps(leader, 2)

    assert 0 == removable_versions(leader, 0)
    assert 1 == removable_versions(leader, HALF_HOUR_US)


@pytest.mark.slow
@pytest.mark.parametrize("steps", by_effort([1], [1, 4, 7, 18, 40, 54]))
def test_check_without_spare_space_writes_nothing_keeps_no_history_and_ends_later(
    monkeypatch, steps
):
    leader = filled(off_by_one)
    take_steps(leader, steps)
    running = len(leader.workers.jobs)
    check_step = Mock(wraps=writer.check_step)
    monkeypatch.setattr(writer, "check_step", check_step)
    leader.snapshots.has_spare = leader.workers.holds_builds = False
    run_workers(leader)
    survey(leader)  # A new build of the totals records that it waits.
    leader.data("T(39).update({ n: 1 }).id")
    last_ts = leader.state.last_ts

    assert survey(leader).unchecked

    assert check_step.call_count <= running
    assert last_ts == leader.state.last_ts
    assert survey(leader).unchecked <= leader.member.leadership.indexes_waiting_for_space
    assert 1 == removable_versions(leader, HALF_HOUR_US)
    pass_time(leader, 30)
    leader.cluster.tick(300)
    leader.snapshots.has_spare = True
    leader.cluster.tick(110)
    checked(leader)
    assert_answers(leader, {one: one % 4 for one in range(40)} | {39: 1})


def test_build_of_totals_that_waits_for_space_keeps_no_history_and_begins_again(monkeypatch):
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 2)
    leader = Cluster().elect()
    leader.data("Collection.create({ name: 'T' }).name")
    leader.data("Set.sequence(0, 10).forEach(id => T.create({ id: id, k: 0, n: 1 }))")
    leader.snapshots.has_spare = False
    index = "{ terms: [{ field: '.k' }], aggregates: [{ kind: 'sum', field: '.n' }] }"
    leader.data(f"T.definition.update({{ indexes: {{ byK: {index} }} }}).name")
    leader.cluster.tick(30)
    leader.data("T(9).update({ n: 5 }).id")

    assert 1 == removable_versions(leader, HALF_HOUR_US)

    pass_time(leader, 30)
    leader.cluster.tick(300)
    monkeypatch.setattr(leadership, "CHECKS_FEATURE_LEVEL", 99)
    leader.snapshots.has_spare = True
    leader.cluster.tick(150)
    assert (0, 1) == ((found := survey(leader)).waiting, found.unchecked)
    assert 14 == leader.data("T.byK(0).sum(.n)")


def test_check_that_has_lost_its_history_begins_again():
    """The only wrong document is invisible at the time of the check once its history is gone."""
    leader = Cluster().elect()
    with earlier_release(lambda text: None if text == "lost" else text):
        leader.data(PLAIN.replace('byWord: { terms: [{ field: ".word" }] }, ', ""))
        leader.data("Set.sequence(0, 20).forEach(id => T.create({ id: id, text: 'some' }))")
        leader.data("T.create({ id: 30, text: 'lost' }).id")
    take_steps(leader, 1)
    leader.snapshots.has_spare = False
    run_workers(leader)
    with earlier_release(lambda _: None):
        leader.data("T(30).update({ other: 1 }).id")
    pass_time(leader, 30)
    leader.cluster.tick(300)
    assert 0 == removable_versions(leader, 0), "the sweep has run"

    leader.snapshots.has_spare = True
    leader.workers.holds_builds = False
    checked(leader)

    assert 1 == leader.data("T.search('lost').count()")


@pytest.mark.slow
@pytest.mark.parametrize("phase", ["documents", "entries", "rewrite", "sweep"])
def test_check_continues_from_a_position_with_a_single_sum(monkeypatch, phase):
    """Version 0.6.0 has stored such positions."""
    is_comparing = phase in {"documents", "entries"}
    position = index_check.CheckPosition(phase, digest=bytes(16 * is_comparing))
    leader = filled(lambda value: value if phase == "sweep" else off_by_one(value))
    with monkeypatch.context() as patch:
        patch.setattr(index_check._Check, "_continue", lambda *_: position)
        take_steps(leader, 2)
    leader.workers.holds_builds = False
    run_workers(leader)

    checked(leader)

    assert_answers(leader, {one: one % 4 for one in range(40)})


WITH_REFERENCE = "T.create({ id: 70, n: 1, org: Org.create({ name: 'acme' }) }).id"


@pytest.mark.slow
def test_index_with_an_entry_that_cannot_be_computed_stops_answering():
    leader = filled(extra=WITH_REFERENCE)
    cursor = leader.data("T.byKey(1).paginate(1).after")
    reported = []
    leader.member.leadership._watch._report = reported.append

    assert 2 == checked(leader).failed

    assert {("/", "T", "byKey")} == {one[:3] for one in reported}
    message = leader.execute("T.byKey('acme').count()").data
    assert b"document with id 70: its computed field key reads another document" in message
    assert b"remove and add the index" in message
    assert b"has failed" in leader.execute(f"Set.paginate('{cursor}')").data
    assert ["70"] == leader.data("T.where(.key == 'acme').toArray().map(.id)")
    leader.data("T(70).update({ n: 2 }); T(70).delete().id")


@pytest.mark.parametrize("write", ["update({ n: 2 })", "update({ org: null })", "delete()"])
def test_such_a_document_can_be_written_before_the_check(write):
    leader = filled(extra=WITH_REFERENCE)
    leader.data(f"T(70).{write}.id")
    assert "failed" == leader.data("T.definition.indexes.byKey.status")


def test_index_that_a_staged_collection_shares_is_separated(monkeypatch):
    leader = Cluster().elect()
    index = "indexes: { byUser: { terms: [{ field: '.user' }] } }"
    with earlier_release(), monkeypatch.context() as patch:
        patch.setattr(definitions, "free_index_id", lambda *_: 40_000)
        for name in ("Admin", "Like"):
            leader.data(f"Collection.create({{ name: '{name}', {index} }}).name")
        leader.data("Admin.create({ user: 'ada' }); Like.create({ user: 'bo' }).id")
    counts = "[Admin, Like].flatMap(c => ['ada', 'bo'].map(user => c.byUser(user).count()))"
    assert [1, 1, 1, 1] == leader.data(counts)

    checked(leader)

    assert [1, 0, 0, 1] == leader.data(counts)


@pytest.mark.slow
def test_check_gives_way_to_a_build():
    leader = filled(extra="Set.sequence(0, 70).forEach(n => Org.create({ n: n }))")
    leader.data("Set.sequence(0, 70).forEach(n => Org.create({ n: n }))")
    leader.workers.holds_builds = True
    survey(leader)
    leader.data("Org.definition.update({ indexes: { byN: { terms: [{ field: '.n' }] } } }).name")
    leader.cluster.tick(3)
    kinds = []
    while leader.data("Org.definition.indexes.byN.status") != "complete":
        kinds.append(leader.workers.jobs[0][0].query.kind.step.is_check)
        leader.workers.evaluate()()
        leader.cluster.tick(25)
    assert kinds.count(True) <= 2


@pytest.mark.slow
def test_check_whose_steps_fail_is_postponed_and_fails_no_index(monkeypatch):
    monkeypatch.setattr(index_builder, "CHECK_PAUSE_S", 2)
    leader = filled(off_by_one)
    leader.workers.holds_builds = True
    survey(leader)
    while leader.workers.jobs:
        leader.workers.jobs.popleft()[1](InvalidRequest("out of memory"))
        leader.cluster.tick(10)
    assert (6, 0) == ((found := survey(leader)).unchecked, found.failed)

    leader.workers.holds_builds = False
    checked(leader)

    assert_answers(leader, {one: one % 4 for one in range(40)})
