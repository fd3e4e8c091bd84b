"""Index entries and totals that depend on the timestamp of their commit (safety rule 52).

Each write runs in one turn, with pauses or in a worker. In the last two places, time passes between
its snapshot and its commit.
"""

import json
import random
from collections import Counter
from collections.abc import Callable
from itertools import count
from typing import Any

import pytest

from faunadb.errors import DeadlineExceeded
from faunadb.fql.compile import compiler_of
from faunadb.fql.executor.computed_index import IndexFieldEvaluator
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.schema import ROOT, CollectionDefinition, IndexDefinition, IndexStatus
from faunadb.node.leader import final_entries, tip
from faunadb.node.query import metered_reader
from faunadb.node.requests import Caller, Query, SchemaCall
from faunadb.store.documents import decode_document
from faunadb.store.indexes.entries import IndexContext, compute_entries
from faunadb.store.indexes.totals import Increments, add_document, decode_total
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Version
from faunadb.store.keyspace.ports import Reader
from faunadb.store.schema import SchemaCache
from faunadb.store.writes import buffer
from support.effort import seeds
from support.node import Cluster
from support.node.cluster import query
from support.node.helpers import run_workers, value

PLACES = ("one turn", "paused", "worker")
LATE_PLACES = PLACES[1:]
DELAY_US = 2000  # between the snapshot and the commit
COUNT = 'aggregates: [{kind: "count"}]'
BY_C = 'indexes: {by: {terms: [{field: "c"}]}}'
COUNTED_BY_C = f'indexes: {{by: {{terms: [{{field: "c"}}], {COUNT}}}}}'


class World:
    """A single member with the collection `E`."""

    def __init__(self, definition: str, **computed: str) -> None:
        self.cluster = Cluster()
        self.leader = self.cluster.elect()
        self.evaluations = self.leader.state.run_queue.evaluations
        self.evaluations.memory_bytes = lambda: 0
        fields = json.dumps({name: {"body": body} for name, body in computed.items()})
        self.data(f'Collection.create({{name: "E", computed_fields: {fields}, {definition}}}).name')

    def data(self, text: str) -> Any:
        outcomes = self.leader.submit(query(text))
        self.cluster.pump()
        run_workers(self.leader)
        response: Any = outcomes[0]
        assert 200 == response.http_status, response.summary
        return value(response)

    def start(self, text: str, place: str) -> list[Any]:
        """Start a write, and let time pass unless it takes one turn. Return its future outcome."""
        leader = self.leader
        self.cluster.tick()
        if place == "paused":
            self.evaluations.now_s = count().__next__
        prefix = "'a'.matches('(a*)*')\n" if place == "worker" else ""
        outcomes = leader.submit(query(prefix + text))
        self.evaluations.now_s = leader.clock.monotonic_s
        assert (place == "paused") == bool(self.evaluations.paused)
        if place == "worker":
            self.cluster.pump()
            deliver = leader.workers.evaluate()
            self.cluster.now_s += DELAY_US / 1e6
            deliver()
        elif place == "paused":
            self.cluster.now_s += DELAY_US / 1e6
        return outcomes

    def write(self, text: str, place: str) -> Any:
        """Return the response to a write, which must not conflict."""
        outcomes = self.start(text, place)
        self.cluster.pump()
        if place == "one turn":
            run_workers(self.leader)  # It may need one for other reasons.
        (response,) = outcomes
        return response

    def check(self) -> int:
        """Compare the complete indexes of `E` with its documents, and return their number."""
        checked = 0
        self.leader.state.flush()
        ts = self.leader.state.last_ts
        with self.leader.kv.read() as reader:
            schema = SchemaCache().at(reader, ROOT, ts)
            (active,) = schema.collections.values()
            evaluator = IndexFieldEvaluator(schema, compiler_of(schema))
            for coll in filter(None, (active, active.staged)):
                context = IndexContext(ROOT, coll, evaluator.compute, ts)
                for index in coll.backing_indexes:
                    if index.status is IndexStatus.COMPLETE:
                        check_index(reader, context, index, active)
                        checked += 1
        return checked


def live(reader: Reader, head: bytes, ts: int) -> list[Version]:
    newest = mvcc.scan_newest(reader, head, keys.successor(head), ts)
    return [version for version in newest if version.live_at(ts)]


def check_index(
    reader: Reader, context: IndexContext, index: IndexDefinition, active: CollectionDefinition
) -> None:
    versions = live(reader, keys.collection_prefix(ROOT, active.id), context.now_us)
    documents = [decode_document(version, context.coll) for version in versions]
    stored = live(reader, keys.index_prefix(ROOT, index.id), context.now_us)
    if index.is_aggregate:
        totals: Increments = {}
        for document in documents:
            add_document(totals, context, index, document)
        expected = {prefix: (terms, numbers) for prefix, (_, terms, numbers) in totals.items()}
        assert expected == {each.prefix: decode_total(each.raw) for each in stored}, index.name
        return
    entries = {
        prefix: entry
        for document in documents
        for prefix, entry in compute_entries(context, index, document).items()
    }
    assert {
        prefix: (mvcc.decode_values(entry.raw, None), mvcc.expiry_us(entry.raw))
        for prefix, entry in entries.items()
    } == {
        each.prefix: (mvcc.decode_values(each.raw, each.ts), mvcc.expiry_us(each.raw))
        for each in stored
    }, index.name
    if index.unique and context.coll is active:
        terms = [key[: -keys.ID_BYTES] for key, entry in entries.items() if not entry.is_unlisted]
        assert len(set(terms)) == len(terms)


def code(response: Any) -> object:
    return 200 if response.http_status == 200 else json.loads(response.data)["code"]


# Each field gives another value at the commit, at least for some documents.
FIELDS = (
    "e => e.t.toMicros()",
    "e => e.t.toMillis() % 3",
    "e => e.t >= e.from && e.t < e.until",
    "e => if (e.t >= e.from) e.n else e.s",
    "e => if (e.t >= e.from) abort(0) else 1",
    "e => if (e.t >= e.from) [1, 2, e.n] else [e.n]",
    "e => e.t",
    '(.t.add(1, "days"))',
    'e => "w" + (e.t.toMillis() % 5).toString() + " " + e.s + " " + e.id.toString()',
    "e => e.o.t.toMillis() % 2",
    'e => e[["t"][0]].toMillis() % 4',
    "e => e.data.o.t.toMillis() % 2",
    "e => (e { t }).t >= e.from",
    "e => e.list.map(.toMillis() % 3)",
    "e => [e.ttl == null, e.t >= e.from]",
)
INDEXES = (
    'terms: [{field: "c"}]',
    f'terms: [{{field: "c"}}], {COUNT}',
    f'terms: [{{field: "c", mva: true}}, {{field: "n"}}], {COUNT}',
    'terms: [{field: "d"}], aggregates: [{kind: "sum", field: ".o.n"}]',
    'terms: [{field: "c"}], values: [{field: "ts", order: "desc"}, {field: "t"}]',
    'terms: [{field: "other"}], values: [{field: "s"}, {field: "d"}]',
    'terms: [{field: ".o.n"}], values: [{field: "c", mva: true}, {field: "ttl"}]',
    'terms: [{field: "d"}], text: [{field: "c"}, {field: "s"}]',
    'terms: [{field: "list", mva: true}]',
    'values: [{field: "list", mva: true}, {field: "ts"}]',
)
CONSTRAINTS = ('["c"]', '["d", "n"]', '["t", "n"]', '[{field: "c", mva: true}, {field: "n"}]')
TIMES = (*["TransactionTime()"] * 3, "Time.now()", 'Time("2020-01-01T00:00:00Z")', "null")


def random_statement(rng: random.Random) -> str:
    fields = {
        "t": rng.choice(TIMES),
        "from": f'Time.now().add({rng.choice([-1, 1, 1, 1000])}, "milliseconds")',
        "until": 'Time.now().add(1, "hours")',
        "n": rng.choice(["1", "2", "3"]),
        "s": rng.choice(['"a"', '"b c"']),
        "o": rng.choice([f"{{t: {rng.choice(TIMES)}, n: 1}}", "7"]),
        "list": f"[{rng.choice(TIMES)}, {rng.choice(TIMES)}]",
        "ttl": rng.choice(["null", "null", 'Time.now().add(1, "days")']),
    }
    doc_id = rng.randrange(5)
    some = ", ".join(f"{name}: {fields[name]}" for name in rng.sample(sorted(fields), 3))
    every = ", ".join(f"{name}: {text}" for name, text in fields.items())
    document = f"E.byId({doc_id})"
    create = f"E.create({{id: {doc_id}, {every}}})"
    return rng.choice(
        [
            f"if ({document}.exists()) {document}!.update({{{some}}}) else {create}",
            f"if ({document}.exists()) {document}!.replace({{{every}}}) else {create}",
            f"if ({document}.exists()) {document}!.delete() else {create}",
        ]
    )


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", seeds(2, 30))
def test_stored_entries_equal_those_of_the_documents(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(tip, "STEP_DOCUMENTS_MAX", rng.choice([1, 100]))
    indexes = ", ".join(f"i{at}: {{{text}}}" for at, text in enumerate(rng.sample(INDEXES, 5)))
    constraints = rng.choice(["", f"{{unique: {rng.choice(CONSTRAINTS)}}}"])
    world = World(
        f"indexes: {{{indexes}}}, constraints: [{constraints}]",
        c=FIELDS[seed % len(FIELDS)],
        d=rng.choice(FIELDS),
        other="e => e.s.length",
    )
    codes = Counter[object]()
    for place in PLACES * 5:
        statements = [random_statement(rng) for _ in range(rng.randint(1, 4))]
        codes[code(world.write("\n".join([*statements, "null"]), place))] += 1
        world.check()
    world.data("E.all().forEach(.delete())")
    world.check()

    assert codes.keys() <= {200, "constraint_failure"}
    assert codes[200]


OPEN = "e => e.t >= e.from"
OPENING = 't: TransactionTime(), from: Time.now().add(1, "milliseconds")'


@pytest.mark.parametrize("place", PLACES)
def test_entry_has_the_value_at_the_commit_and_is_deleted_with_its_document(place: str) -> None:
    world = World(COUNTED_BY_C, c=OPEN)
    counts = "[true, false].map(c => [E.by(c).count(), E.by(c).toArray().length])"
    expected = [[1, 1], [0, 0]] if place in LATE_PLACES else [[0, 0], [1, 1]]

    response = world.write(f"E.create({{{OPENING}}}).id", place)

    assert 0 == json.loads(response.stats)["contention_retries"]
    assert response.txn_ts == world.data("E.all().first()!.t.toMicros()")
    assert expected == world.data(counts)
    world.data("E.all().forEach(.delete())")
    assert [[0, 0], [0, 0]] == world.data(counts)


@pytest.mark.parametrize("place", LATE_PLACES)
@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("TAKEN", "", "constraint_failure"),
        ("null", "TAKEN", "constraint_failure"),
        ("TAKEN", "E.byId(1)!.delete()", 200),
        ("TAKEN\nE.byId(1)!.delete()", "", 200),
    ],
    ids=["stored", "same transaction", "released", "deleted"],
)
def test_unique_value_is_checked_at_the_commit(
    place: str, before: str, after: str, expected: object
) -> None:
    world = World('constraints: [{unique: ["c"]}]', c=OPEN)
    taken = "E.create({id: 1, t: Time.now(), from: Time.now()})"
    world.data(before.replace("TAKEN", taken))

    response = world.write(f"E.create({{{OPENING}}})\n{after.replace('TAKEN', taken)}\n0", place)

    assert expected == code(response)
    world.check()


@pytest.mark.parametrize("place", LATE_PLACES)
@pytest.mark.parametrize(("number", "status"), [("1.0", 400), ("2.0", 200)])
def test_equal_number_is_refused_at_the_commit(place: str, number: str, status: int) -> None:
    world = World('constraints: [{unique: ["c", "n"]}]', c=OPEN)
    world.data("E.create({n: 1, t: 1, from: 0}).id")

    assert status == world.write(f"E.create({{n: {number}, {OPENING}}}).id", place).http_status


@pytest.mark.parametrize("place", PLACES)
def test_equal_numbers_beside_the_transaction_time_are_refused(place: str) -> None:
    world = World('constraints: [{unique: ["t", "n"]}]')

    text = "[1, 1.0].forEach(n => E.create({n: n, t: TransactionTime()}))"

    assert "constraint_failure" == code(world.write(text, place))


def test_concurrent_writes_of_equal_numbers_conflict() -> None:
    world = World('constraints: [{unique: ["m", "n"]}]')
    outcomes = world.start("E.create({m: 1.0, n: 2}).id", "paused")

    world.data("E.create({m: 1, n: 2.0}).id")
    world.cluster.pump()

    assert 1 == world.data("E.all().count()")
    assert 1 == len(outcomes)


@pytest.mark.parametrize("place", LATE_PLACES)
def test_entry_that_changes_only_at_the_commit_is_replaced(place: str) -> None:
    world = World(BY_C, c=OPEN)
    world.data("E.create({id: 1, t: 0, from: 1}).id")

    world.write(f"E.byId(1)!.update({{{OPENING}}}).id", place)

    assert [1, 0] == world.data("[true, false].map(c => E.by(c).count())")


@pytest.mark.parametrize("then", ["delete()", "replace({t: 0, from: 1})"])
def test_only_the_last_write_of_a_document_is_pending(then: str) -> None:
    world = World(BY_C, c=OPEN)

    assert 200 == code(world.write(f"E.create({{{OPENING}}}).{then}\nE.create({{}}).id", "worker"))
    world.check()


def test_unique_check_that_passes_many_dead_entries_is_a_conflict(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = World('constraints: [{unique: ["c"]}]', c=OPEN)
    for _ in range(3):
        world.data("E.create({t: 1, from: 0}).id")
        world.data("E.all().forEach(.delete())")
    monkeypatch.setattr(metered_reader, "KEYS_ON_LOOP", 3)

    assert 409 == world.write(f"E.create({{{OPENING}}}).id", "worker").http_status


def test_unique_checks_of_one_commit_share_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World('constraints: [{unique: ["c", "n"]}]', c=OPEN)
    monkeypatch.setattr(final_entries, "KEYS_MAX", 50)
    creation = "Array.sequence(0, {}).forEach(n => E.create({{n: n, {}}}))"
    for _ in range(5):
        world.data(creation.format(20, "t: 1, from: 0"))
        world.data("E.all().forEach(.delete())")

    assert 409 == world.write(creation.format(20, OPENING), "worker").http_status
    assert 200 == world.write(creation.format(2, OPENING), "worker").http_status


@pytest.mark.sampled(1)
@pytest.mark.parametrize("condition", ["true", "e.t >= e.from"], ids=["query", "only the commit"])
@pytest.mark.parametrize(("character", "is_refused"), [("a", False), ("\u00e9", True)])
def test_sort_keys_count_against_the_size_of_the_transaction(
    condition: str, character: str, *, is_refused: bool
) -> None:
    """No document exceeds a limit by itself."""
    body = f"e => if (e.t.year > 0 && {condition}) e.title else null"
    world = World('indexes: {by: {values: [{field: "c"}]}}', c=body)
    document = f'{{title: "{character * 256}", {OPENING}}}'

    response = world.write(f"Array.sequence(0, 130).forEach(_ => E.create({document}))", "worker")

    assert is_refused == ("Transaction exceeded limit" in response.summary)


def near(offset_us: int) -> str:
    """Return an array of all times around `offset_us` after the start of the next write."""
    times = f'Time.now().add({10_000 + offset_us} + i, "microseconds")'
    return f"Array.sequence(-20, 20).map(i => {times})"


@pytest.mark.parametrize("place", LATE_PLACES)
def test_transaction_time_cannot_duplicate_a_unique_time(place: str) -> None:
    world = World('constraints: [{unique: ["t"]}]')
    world.cluster.tick()
    world.data(f"{near(DELAY_US)}.forEach(t => E.create({{t: t}}))")

    assert "constraint_failure" == code(world.write("E.create({t: TransactionTime()}).id", place))


@pytest.mark.parametrize("place", LATE_PLACES)
def test_stored_entry_with_the_time_of_the_snapshot_is_removed(place: str) -> None:
    world = World('indexes: {by: {terms: [{field: "t", mva: true}]}}')
    world.cluster.tick()
    world.data(f"E.create({{id: 1, t: {near(0)}}}).id")
    text = """let collides = E.byId(1)!.t.includes(Time.now())
        E.byId(1)!.update({t: TransactionTime()})
        collides"""

    assert value(world.write(text, place)) is True
    world.check()


@pytest.mark.parametrize("place", LATE_PLACES)
def test_transaction_time_and_the_time_of_the_snapshot_get_an_entry_each(place: str) -> None:
    world = World('indexes: {by: {terms: [{field: "t", mva: true}]}}')

    world.write("E.create({t: [Time.now(), TransactionTime()]}).id", place)

    assert [1, 1] == world.data("E.all().first()!.t.map(t => E.by(t).count())")


@pytest.mark.sampled(2)
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("e => Array.sequence(0, 5000).fold(e.t.hour, (a, b) => a + b)", "during the commit"),
        ('e => e.t.toString().matches("2.*")', "during the commit"),
        ("e => Array.sequence(0, 5000).fold(e.o.n, (a, b) => a + b)", ""),
        ("e => e.t.hour + e.o.n", ""),
        ("e => e.t.hour + e.large.length", "during the commit"),
    ],
)
def test_limits_of_the_commit_are_the_same_in_every_place(
    place: str, body: str, expected: str
) -> None:
    world = World(BY_C, c=body)
    world.data('E.create({id: 1, large: "".padEnd(1000000, "x")}).id')
    text = "E.byId(1)!.update({t: TransactionTime(), o: {n: 1, t: TransactionTime()}}).id"
    outcomes = world.start(text, place)
    world.cluster.pump()
    run_workers(world.leader)

    assert (400 if expected else 200) == outcomes[0].http_status
    assert expected in outcomes[0].summary
    world.check()


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("use", "needs_time"),
    [
        ("c.text", False),
        ("c.at isa Time", False),
        ("c.at != null", False),
        ("Object.keys(c)", False),
        ("if (c.text == 'b') c.at.year", False),
        ("c.at", True),
        ("c.at > c.since", True),
        ("c['a' + 't'].second", True),
        ("[c.since].includes(c.at)", True),
        ("[c, { text: 'a', since: c.since, at: c.since }].distinct().length", True),
        ("[c.at, c.since].order().length", True),
        ("Object.values(c).map(value => value == c.since)", True),
        ("Object.toString(c)", True),
        ("[c.at, c.since].toSet().max()", True),
    ],
)
def test_limits_of_the_commit_apply_only_to_a_field_that_uses_the_time(
    use: str, *, needs_time: bool
) -> None:
    write = "E.create({all: [{text: 'a', since: Time.now(), at: TransactionTime()}]}).id"
    plain = World(BY_C, c=f"e => e.all.map(c => {use})")
    assert 200 == plain.write(write, "worker").http_status
    plain.check()

    costly = World(BY_C, c=f"e => e.all.map(c => [c.text.matches('(a*)*'), {use}])")
    response = costly.write(write, "worker")
    assert needs_time == ("during the commit" in response.summary)
    assert needs_time == (response.http_status == 400)


@pytest.mark.parametrize("place", LATE_PLACES)
@pytest.mark.parametrize(
    "late",
    [
        "Array.sequence(0, 5000).fold(0, (a, b) => a + b)",
        '"".padEnd(70000, "x")',
        "{ let f = g => g(g)\nf(f) }",
    ],
    ids=["steps", "size", "stack"],
)
def test_field_that_exceeds_a_limit_only_at_the_commit_fails_its_write(
    place: str, late: str
) -> None:
    world = World(BY_C, c=f"e => if (e.t < e.from) 0 else {late}")

    assert "invalid_request" == code(world.write(f"E.create({{{OPENING}}}).id", place))
    assert 0 == world.data("E.all().count()")


@pytest.mark.parametrize("place", ["query", "commit"])
def test_steps_at_the_commit_count_against_the_size_of_the_transaction(
    place: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    costly = "Array.sequence(0, 500).fold(0, (a, b) => a + b)"
    is_costly = "e.t >= e.from" if place == "commit" else "e.t < e.from"
    world = World(BY_C, c=f"e => if ({is_costly}) {costly} else 0")
    monkeypatch.setattr(buffer, "TRANSACTION_BYTES_MAX", 1_000_000)

    response = world.write(f"Set.sequence(0, 20).forEach(_ => E.create({{{OPENING}}}))", "worker")

    assert "Transaction exceeded limit" in response.summary


@pytest.mark.slow
@pytest.mark.parametrize("aggregates", ["", ', aggregates: [{kind: "count"}]'])
def test_entries_that_only_the_commit_finds_count_against_the_size(aggregates: str) -> None:
    terms = 'terms: [{field: "c", mva: true}, {field: "n", mva: true}]'
    world = World(
        f"indexes: {{by: {{{terms}{aggregates}}}}}", c="e => if (e.t < e.from) 0 else e.n"
    )
    create = f"E.create({{n: Array.sequence(0, 20), {OPENING}}})"

    assert 200 == world.write(f"{create}.id", "worker").http_status
    response = world.write(f"Set.sequence(0, 100).forEach(_ => {create})", "worker")

    assert "Transaction exceeded limit" in response.summary


@pytest.mark.slow
def test_each_computed_field_counts_against_the_size_of_the_transaction() -> None:
    names = [f"c{number}" for number in range(50)]
    terms = json.dumps([{"field": name} for name in names])
    world = World(f"indexes: {{by: {{terms: {terms}}}}}", **dict.fromkeys(names, "e => e.t"))

    response = world.write(f"Set.sequence(0, 50).forEach(_ => E.create({{{OPENING}}}))", "worker")

    assert "Transaction exceeded limit" in response.summary


@pytest.mark.parametrize(
    "tags",
    [
        "[Array.sequence(0, 3).map(_ => Array.sequence(0, 8_000).map(_ => 0))]",
        "Array.sequence(0, 9).map(n => n.toString().padEnd(256, '\ufdfa'))",
    ],
    ids=["many values", "slow to sort"],
)
def test_document_that_could_stall_the_commit_is_refused(tags: str) -> None:
    """A stall would make the leader refuse such writes from all users of the database."""
    world = World(
        'indexes: {by: {terms: [{field: "c"}], values: [{field: "tags", mva: true}]}}', c=OPEN
    )

    response = world.write(f"E.create({{tags: {tags}, {OPENING}}}).id", "worker")

    assert "invalid_request" == code(response)
    assert "The index `by` of `E` depends on" in response.summary
    assert "store `Time.now()`" in response.summary


def test_document_that_is_too_large_for_a_constraint_is_refused_with_its_terms() -> None:
    unique = 'constraints: [{unique: [{field: "c"}, {field: "tags", mva: true}]}]'
    world = World(f"{BY_C}, {unique}", c=OPEN)
    tags = "Array.sequence(0, 3000).map(n => n.toString().padEnd(250, 'x'))"

    response = world.write(f"E.create({{tags: {tags}, {OPENING}}}).id", "worker")

    assert "The constraint `unique [.c, mva(.tags)]` of `E` depends on" in response.summary


def test_value_is_sorted_once_for_all_tags_of_a_document() -> None:
    terms = 'terms: [{field: "c"}, {field: "tags", mva: true}]'
    world = World(f'indexes: {{by: {{{terms}, values: [{{field: "title"}}]}}}}', c=OPEN)
    fields = "tags: Array.sequence(0, 50), title: 'caf\u00e9'.padEnd(250, 'x')"

    assert 200 == world.write(f"E.create({{{fields}, {OPENING}}}).id", "worker").http_status
    assert 1 == world.check()


def start_large_write(world: World) -> list[Any]:
    """Return the future outcome of a write whose commit has computed only its first entries."""
    text = f"Set.sequence(0, {3 * tip.STEP_DOCUMENTS_MAX}).forEach(_ => E.create({{{OPENING}}}))"
    outcomes = world.start(text, "worker")
    leader = world.leader.member.leadership.leader
    assert leader is not None
    assert leader._is_staging
    return outcomes


@pytest.mark.slow
def test_commit_of_many_documents_takes_steps_and_holds_only_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = World(COUNTED_BY_C, c=OPEN)
    compute: Callable[..., Any] = IndexFieldEvaluator.compute_pending
    computed = []

    def slowly(*arguments: Any) -> Any:
        computed.append(None)
        world.cluster.now_s += 0.0005
        return compute(*arguments)

    outcomes = start_large_write(world)
    monkeypatch.setattr(IndexFieldEvaluator, "compute_pending", slowly)
    read: Any = world.leader.submit(query("E.all().count()"))
    other: Any = world.leader.submit(query("E.create({t: 0, from: 1}).id"))
    counts = []
    while not read:
        computed.clear()
        world.leader.sync()
        world.leader.member.end_batch()
        counts.append(len(computed))
    assert not outcomes
    assert not other
    world.cluster.pump()

    assert 0 < max(counts) <= 50
    assert 0 == value(read[0])
    assert read[0].txn_ts < outcomes[0].txn_ts < other[0].txn_ts
    assert 3 * tip.STEP_DOCUMENTS_MAX == world.data("E.by(true).count()")
    world.check()


@pytest.mark.slow
def test_write_overtakes_the_queued_commits_of_another_tenant() -> None:
    world = World(BY_C, c=OPEN)
    world.data('Database.create({name: "busy"}).name')
    busy = Caller(path=("busy",))
    schema = json.dumps({"c": {"body": OPEN}})
    create = f'Collection.create({{name: "E", computed_fields: {schema}, {BY_C}}}).name'
    world.leader.submit(query(create, caller=busy))
    world.cluster.pump()
    run_workers(world.leader)
    text = f"Set.sequence(0, {2 * tip.STEP_DOCUMENTS_MAX}).forEach(_ => E.create({{{OPENING}}}))"

    large: Any = [world.leader.submit(query(text, caller=busy)) for _ in range(12)]
    small: Any = world.leader.submit(query("E.create({t: 0, from: 1}).id"))
    world.cluster.pump()

    assert sum(each[0].txn_ts < small[0].txn_ts for each in large) <= len(large) // 4


def test_commit_stops_computing_entries_at_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World(COUNTED_BY_C, c=OPEN)
    compute: Callable[..., Any] = IndexFieldEvaluator.compute_pending
    computed = []

    def slowly(*arguments: Any) -> Any:
        computed.append(None)
        world.cluster.now_s += query("").timeout_ms / 1000 / 10
        return compute(*arguments)

    outcomes = start_large_write(world)
    monkeypatch.setattr(IndexFieldEvaluator, "compute_pending", slowly)
    world.cluster.pump()

    assert 0 < len(computed) <= 10
    assert isinstance(outcomes[0], DeadlineExceeded)
    assert 0 == world.data("E.all().count()")


@pytest.mark.parametrize("place", LATE_PLACES)
def test_index_that_is_being_built_gets_the_value_at_the_commit(place: str) -> None:
    world = World("", c=OPEN)
    world.data("Set.sequence(0, 200).forEach(id => E.create({id: id, t: 0, from: 1}))")
    world.leader.workers.holds_builds = True
    world.leader.data(f"E.definition.update({{{COUNTED_BY_C}}}).name")
    world.cluster.tick(20)
    steps = [world.leader.workers.evaluate() for _ in list(world.leader.workers.jobs)]
    assert steps

    assert 200 == code(world.write(f"E.byId(7)!.update({{{OPENING}}}).id", place))

    world.leader.workers.holds_builds = False
    for deliver in steps:
        deliver()
    world.cluster.tick(100)
    assert [1, 1] == world.data("[E.by(true).count(), E.by(true).toArray().length]")
    world.check()


@pytest.mark.parametrize("place", LATE_PLACES)
def test_staged_index_gets_the_value_at_the_commit(place: str) -> None:
    world = World("")
    staged = f"""collection E {{
        compute c = ({OPEN})
        index by {{ terms [.c]; aggregates [count] }}
        unique [.c]
    }}"""
    request = SchemaRequest("update", (("main.fsl", staged),), staged=True)
    outcomes: Any = world.leader.submit(Query(SchemaCall(request)))
    world.cluster.pump()
    run_workers(world.leader)
    assert 200 == outcomes[0].http_status, outcomes[0]

    for _ in range(2):  # The constraint is not enforced yet.
        assert 200 == code(world.write(f"E.create({{{OPENING}}}).id", place))

    assert 3 == world.check()


@pytest.mark.parametrize("place", PLACES)
def test_index_over_a_backfilled_transaction_time_has_the_time_of_the_commit(place: str) -> None:
    world = World('fields: {n: {signature: "Int"}}')
    world.data("E.create({n: 1}).id")
    text = """E.definition.update({
        fields: {t: {signature: "Time"}},
        migrations: [{add: {field: ".t"}}, {backfill: {field: ".t", value: "TransactionTime()"}}],
        computed_fields: {c: {body: "e => e.t.toMicros()"}},
        indexes: {by: {terms: [{field: "c"}]}}
    }).name"""
    outcomes = world.start(text, place)
    world.cluster.pump()
    run_workers(world.leader)
    world.cluster.tick(100)

    assert 1 == world.data(f"E.by({outcomes[0].txn_ts}).count()")
    world.check()


@pytest.mark.parametrize("body", ["e => e.r", "e => e.r.id.toString()", "e => [e.r]"])
def test_entry_does_not_depend_on_the_collection_of_a_reference(body: str) -> None:
    world = World('indexes: {by: {values: [{field: "c"}]}}', c=body)
    world.data('Collection.create({name: "Other"}).name')
    world.data("E.create({r: Other.create({})}).id")

    world.data("Other.definition.delete()\nnull")

    world.check()


def test_field_that_reads_a_reference_fails_even_if_its_collection_is_deleted() -> None:
    world = World(BY_C, c="e => e.r?.n")
    world.data('["Other", "Holder"].forEach(name => Collection.create({name: name}))')
    world.data("Holder.create({id: 1, r: Other.create({n: 1})}).id")

    for change in ("null", "Other.definition.delete()\nnull"):
        world.data(change)
        response = world.write("E.create(Holder(1)!.data).id", "one turn")

        assert b"computed field c reads another document" in response.data, change
