"""Differential tests of block scans: each query also runs with the general evaluator alone."""

import json
import random
import re
import sys
from collections import Counter
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import faunadb
from faunadb.fql.executor import blocks, scans, sets, sorting
from faunadb.fql.planner import candidates
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.runtime.state import FREE_READ_BYTES, Runtime
from faunadb.model.times import format_time
from faunadb.model.values import Time
from faunadb.node.query import metered_reader, sliced_reader
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.requests import Caller, Fql, Query
from faunadb.server.process.system import SystemClock
from faunadb.store import row_blocks
from faunadb.store.keyspace import blocks as pair_blocks
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import newest_blocks
from faunadb.store.writes.buffer import DEAD_RUN_KEYS_MIN, Buffer
from faunadb.store.writes.effects import conflicts
from support.effort import IS_SMALL, by_effort, seeds
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.scan_data import (
    CALLERS,
    MIGRATION,
    VALUES,
    empty_store,
    evaluate,
    evaluate_on_loop,
    merged,
    random_fields,
    random_write,
)
from support.store.memory import MemoryKeyValue

PRODUCT = Path(faunadb.__file__).parent
DOCUMENTS = 70
ODD_VALUES = [*VALUES, "0.0", "Math.NaN", "2147483647", '"\U0001f600"', '"\uffee"', "[null]"]
STRINGS = ['"a"', '"ab"', '"B"', '"é"', '"\U0001f600"', '"\uffee"', f'"{"compressible" * 100}"']
PATHS = [
    "d.n", "d.i", "d.i", "d.f", "d.s", "d.s", "d.x", "d.o?.a", "d.o.a", "d.tags", "d.list",
    "d.moved", "d.absent", 'd["i"]', "d.s.length", "d.list.length", "d.when", "d.twice", "d.id",
    "d.kind", "d.words",
]  # fmt: skip
OPERANDS = [
    "0", "1", "2", "7", "1.0", "-0.0", "2147483647", "null", "true", '"a"', '"é"', "v", "w",
    "box.v", "[1, v]", 'Time("2020-01-02T00:00:00Z")', "ref",
]  # fmt: skip
OTHER_SOURCES = [
    "T.all({from: 9, to: 50})", "T.all().reverse()", "T.byKind(1)", "T.byKind(2, {from: 2})",
    "T.byKind(0).reverse()", "T.byTag(1)", "T.byX(1)", "T.sorted()", 'T.sorted({to: "b"})',
]  # fmt: skip

PROJECTIONS = ["", " { id, n, kind }", " { x, list, moved }", " { s, twice }", ".map(.o)"]


def random_store(rng: random.Random) -> tuple[EngineStore, list[str]]:
    """Return a database and some of its past times. Fields of one type lie next to mixed ones."""
    store, times = empty_store(), []

    def fields() -> str:
        number = rng.choice(["0.0", "-0.0", "1.5", "Math.NaN", "1", "-3", "5000000000"])
        return (
            f"i: {rng.randrange(9)}, f: {number}, s: {rng.choice(STRINGS)}, "
            f"list: {rng.sample(range(4), rng.randrange(4))}, "
            f"words: [{', '.join(rng.sample(STRINGS, rng.randrange(4)))}], "
            f'when: Time("2020-01-0{rng.randrange(1, 4)}T00:00:00Z"), {random_fields(rng)}'
        )

    for step in range(6):
        writes = []
        for number in range(1, DOCUMENTS) if step == 0 else rng.sample(range(1, DOCUMENTS), 12):
            doc = f"T.byId({number})"
            change = rng.choice(["delete()", f"replace({{{fields()}}})", "update({i: 3})"])
            create = f"T.create({{id: {number}, {fields()}}})"
            writes.append(f"if ({doc}.exists()) {doc}!.{change} else {create}\n")
        store.data("".join(writes) + "null")
        times.append(f'Time("{format_time(Time.from_micros(store.now_us))}")')
        if step == 3 and rng.random() < 0.5:
            store.data(MIGRATION)
    return store, times


def random_value(rng: random.Random) -> str:
    path, other = rng.choice(PATHS), rng.choice(OPERANDS + PATHS)
    return rng.choice(
        [path] * 6
        + [f"({path} ?? {other})", f"(d.i {rng.choice('+-*/%')} {other})", f"[{path}, {other}]",
           f"({{k: {path}}})", "d.s.toLowerCase()", "(d.s + d.f)"]
    )  # fmt: skip


def random_predicate(rng: random.Random, depth: int = 2) -> str:
    if depth and rng.random() < 0.4:
        first, second = random_predicate(rng, depth - 1), random_predicate(rng, depth - 1)
        return rng.choice([f"({first} && {second})", f"({first} || {second})", f"!({first})"])
    value, other = random_value(rng), rng.choice(OPERANDS * 2 + PATHS)
    return rng.choice(
        [f"{value} {name} {other}" for name in ("==", "==", "!=", "!=", "<", "<=", ">", ">=")]
        + [f"d.list.includes({other})", f"d.tags?.includes({other})", f"[1, w].includes({value})",
           f"d.s.startsWith({other})", 'd.s.includes("a")', f"d.i == {rng.randrange(9)}",
           f"d.words.includes({rng.choice(STRINGS)})", f"d.list.includes({rng.randrange(4)})",
           'd.s.endsWith("b")', "d.words.includes(d.s)", "d.x != Query.identity()"]
    )  # fmt: skip


def random_query(rng: random.Random, times: list[str]) -> tuple[str, bool]:
    """Return a query, and whether it reads its set to the end."""
    found = rng.choice(["T.all()"] * 8 + OTHER_SOURCES)
    found += "".join(
        f".where(d => {random_predicate(rng)})" for _ in range(rng.choice([0, 1, 1, 2]))
    )
    first, second = f"d => {random_value(rng)}", f"d => {random_value(rng)}"
    whole = [
        f"{found}.count()",
        f"{found}.map({first}).toArray()",
        f"{found}.map(d => {{a: {random_value(rng)}}}).where(.a != v).count()",
        f"({found} {{ i, s, k: .o?.a }}).toArray()",
        f"{found}.order({rng.choice(['asc', 'desc'])}({first})).take(3).map(.id).toArray()",
        f"{found}.order(desc({first}), {second}).take(4).map(.id).toArray()",
        f"{found}.order({rng.choice(['.when', 'desc(.when)', '.i'])}, {second}).first()?.id",
        f"{found}.map({first}).order().first()",
        f"{found}.map({first}).distinct().toArray()",
        f"{found}.max({first})",
        f"{found}.take({rng.choice([2, 9, 40])}).toArray(){rng.choice(PROJECTIONS)}",
        f"({found}{rng.choice(PROJECTIONS)}).pageSize({rng.choice([2, 9, 40])})",
        f"{found}.groupBy({first}, {{total: Set.sum(.i), low: Set.min({second})}}).toArray()",
        f"let all = {found}.toArray()\n{random_write(rng)}all.map(d => d?.i)",
    ]
    partial = [
        f"{found}.first()",
        f"{found}.map({first}).take(5).toArray()",
        (
            f"let p = {found}.map(.id).paginate({rng.choice([1, 2, 5, 17])})\n"
            "[p.data, if (p.after != null) Set.paginate(p.after!).data]"
        ),
        f"{found}.map(d => [d.i, at ({rng.choice(times)}) {{ d?.i }}]).paginate(3).data",
    ]
    text = rng.choice(whole + partial)
    is_whole = text in whole and not re.search(r"where.*\.(take\(\d+\)\.toArray|pageSize)", text)
    if rng.random() < 0.25:
        text = f"at ({rng.choice(times)}) {{\n{text}\n}}"
    prefix = random_write(rng) if rng.random() < 0.1 else ""
    bindings = (
        f"let v = {rng.choice(ODD_VALUES)}\nlet w = {rng.choice(ODD_VALUES)}\n"
        "let box = {v: 2}\nlet ref = T.byId(2)\n"
    )
    return bindings + prefix + text, is_whole


def assert_same_as_general(store: EngineStore, text: str, who: str, *, is_whole: bool) -> int:
    """Compare both evaluations of a query, and return its HTTP status."""
    with pytest.MonkeyPatch.context() as patch:
        if who != "server":
            compare_evaluations(store, text, who)
            # Only the general evaluator reuses the decisions of predicates, which changes steps.
            patch.setattr("faunadb.fql.evaluate.PredicateCache", lambda: None)
        status, steps, expected_steps = compare_evaluations(store, text, who)
    if status == 200:  # The last bytes that were read are not charged.
        margin = FREE_READ_BYTES // 256 + (0 if is_whole else expected_steps // 4)
        assert abs(steps - expected_steps) <= margin, f"{who}: {text}"
    return status


def compare_evaluations(store: EngineStore, text: str, who: str) -> tuple[int, int, int]:
    """Compare results and effects. Return the status, and the steps with and without blocks."""
    budget, expected_budget = Budget(10**8, deep=True), Budget(10**8, deep=True)
    fast, effects = evaluate(store, text, who, budget)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sets.AllSet, "open_blocks", lambda *_, **__: None)
        patch.setattr(sets.IndexSet, "open_blocks", lambda *_, **__: None)
        patch.setattr(Buffer, "live_blocks", lambda *_: None)
        patch.setattr(scans, "BATCH_MIN", sys.maxsize)
        patch.setattr(sorting, "has_free_sort_keys", lambda _: False)
        plain, expected = evaluate(store, text, who, expected_budget)
    note = f"{who}: {text}"
    assert (plain.http_status, plain.data, plain.summary) == (
        fast.http_status, fast.data, fast.summary,
    ), note  # fmt: skip
    assert (expected.writes, expected.deferred) == (effects.writes, effects.deferred), note
    assert expected.valid_before == effects.valid_before, note
    assert merged(expected.reads.ranges) == merged(effects.reads.ranges), note
    assert expected.reads.points == effects.reads.points, note
    stats, expected_stats = json.loads(fast.stats), json.loads(plain.stats)
    assert expected_stats | {"compute_ops": 0} == stats | {"compute_ops": 0}, note
    return fast.http_status, budget.spent, expected_budget.spent


@pytest.fixture
def block_rows(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """The rows that block scans have read: documents under "read", and index "entries"."""
    counts = Counter[str]()

    def count(kind: Any, key: str) -> None:
        read = kind.read

        def counted(block: Any, end: int) -> None:
            counts[key] += end - block.read_count
            read(block, end)

        monkeypatch.setattr(kind, "read", counted)

    count(row_blocks.DocumentBlock, "read")
    count(row_blocks.EntryBlock, "entries")
    return counts


@pytest.mark.parametrize("seed", seeds(1, 2, 8))
def test_block_scans_match_the_general_evaluator(
    seed: int, monkeypatch: pytest.MonkeyPatch, block_rows: Counter[str]
) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(row_blocks, "DECODER_FROM_ROWS", rng.choice([0, 0, 5]))
    monkeypatch.setattr(pair_blocks, "BLOCK_PAIRS_MAX", rng.choice([3, 16, 256]))
    monkeypatch.setattr(row_blocks, "NEARBY_IDS_MIN", 2)
    monkeypatch.setattr(blocks, "BATCH_ELEMENTS", rng.choice([4, 256]))
    monkeypatch.setattr(scans, "BATCH_MIN", 2)
    # A planned lookup reads its index ahead in blocks. `planner/` compares it with a plain scan.
    monkeypatch.setattr(candidates.Candidates, "block_scan", lambda *_: None)
    monkeypatch.setattr(candidates.Lookups, "block_scan", lambda *_: None)
    monkeypatch.setattr(candidates.Planned, "block_scan", lambda *_: None)
    store, times = random_store(rng)
    statuses = Counter[int]()

    for _ in range(by_effort(50, 200)):
        text, is_whole = random_query(rng, times)
        who = rng.choice(["server"] * 8 + ["@role/some", "@role/either"] * 2 + CALLERS)
        statuses[assert_same_as_general(store, text, who, is_whole=is_whole)] += 1

    if not IS_SMALL:
        assert statuses[200] > 80
        assert statuses[400] > 10
        assert block_rows["read"] > 1000
        assert block_rows["entries"] > 50


@pytest.fixture(scope="module")
def large() -> EngineStore:
    store = EngineStore()
    store.data('Collection.create({name: "T"})')
    store.data('Set.sequence(1, 1501).forEach(n => T.create({id: n, n: n, s: "s#{n % 7}"}))')
    store.data("""Collection.create({name: "I", indexes: {
      byS: {terms: [{field: "s"}], values: [{field: "n"}]}, byK: {terms: [{field: "k"}]}
    }})""")
    store.data(
        "Set.sequence(1, 501).forEach(n =>"
        ' I.create({id: n, n: n * 7 % 500, m: n % 9, k: n % 2, by: T(n % 4), s: "s#{n % 2}"}))'
    )
    for name, rule in (("high", "d.m > 5"), ("others", "d.m == 4 && d.by != Query.identity()")):
        privileges = f'{{resource: "I", actions: {{read: "d => {rule}"}}}}'
        membership = 'membership: {resource: "T"}'
        store.data(f'Role.create({{name: "{name}", {membership}, privileges: {privileges}}})')
    return store


def count_calls(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that grows with each call of a function by the general evaluator."""
    calls, call = [], Runtime.call

    def counted(*args: Any) -> Any:
        calls.append(1)
        return call(*args)

    monkeypatch.setattr(Runtime, "call", counted)
    return calls


@pytest.mark.parametrize(
    "text",
    [
        "T.all().count()",
        'let low = 5\nT.where(.n > low && .s == "s1").where(.s.length < 3).count()',
        'T.where(.n < Time("2020-01-01T00:00:00Z")).first()',
        "T.where(.n == 0)",
        "T.all().order(desc(.s), .n).take(10).map(.id).toArray()",
        "T.all().map(.n * 2).toArray()",
        "T.where(.n > 9).groupBy(.s, {total: Set.sum(.n)})",
        "T.all().map(.s).distinct()",
        'T.where(d => d.s.includes("s") && [d.s, "x"].includes("s3")).count()',
        "(T.all() { n, s }).toArray()",
    ],
)
def test_simple_functions_are_not_called_for_each_document(
    large: EngineStore, block_rows: Counter[str], text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert 200 == assert_same_as_general(large, text, "server", is_whole=True)
    assert 1500 == block_rows["read"]
    calls = count_calls(monkeypatch)
    evaluate(large, text)
    assert len(calls) <= 10


@pytest.mark.parametrize(
    "text",
    [
        'I.byS("s1").where(.m > 5).count()',
        'I.byS("s1").groupBy(.m, {total: Set.sum(.n)})',
        'I.byS("s1").where(.n > 5).where(.m < 0).first()',
        'I.where(.s == "s1" && .m < 0).order(.n).take(5)',
        'I.where(.s == "s1" && .m < 0)',
        'I.where(.s == "s1").groupBy(.m)',
        "I.where(.k == 1 && .m > 5).count()",
        "I.where(.k == 1).sum(.m)",
    ],
)
def test_simple_functions_are_not_called_for_each_index_entry(
    large: EngineStore, block_rows: Counter[str], text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = large.query(text, commit=False, form="tagged")["data"]
    calls = count_calls(monkeypatch)

    response, _ = evaluate(large, text)

    assert expected == json.loads(response.data)
    assert block_rows["entries"] > 240
    assert len(calls) <= 10


@pytest.mark.parametrize(
    "text",
    [
        "I.all().count()",
        'I.byS("s1").count()',
        "I.all().where(.n > 9).groupBy(.s)",
        "I.all().order(desc(.m)).take(3)",
        *(f"I.where(.m == 4).map(.n).paginate({size})" for size in (1, 2, 7, 8, 33)),
        *(f"I.where(.n == {n}).paginate(1).after == null" for n in range(147, 252, 21)),
    ],
)
def test_read_predicates_are_evaluated_in_blocks(
    large: EngineStore, block_rows: Counter[str], text: str
) -> None:
    assert 200 == assert_same_as_general(large, text, "@doc/T/1", is_whole=False)
    assert block_rows.total() > 0


def count_python_calls(store: EngineStore, text: str) -> int:
    """Return the calls of Python functions for a query that must finish on the event loop."""
    query = Query(Fql(json.dumps({"query": text}).encode(), "tagged"), caller=Caller("server"))
    ts, world, calls = store.now_us + SECOND_US, store.world, Counter[str]()
    for _ in range(2):  # The first run compiles the query.
        with world.kv.read() as stored:
            reader = MeteredReader(stored, float)
            root = store.engine.view(reader, partial(world.schemas.at, reader, ts=ts), ts, int)
            calls.clear()
            sys.setprofile(
                lambda frame, event, _: calls.update([frame.f_code.co_filename] * (event == "call"))
            )
            try:
                response = store.engine.read(query, root, reader.budget)
            finally:
                sys.setprofile(None)
    assert 200 == response.http_status
    return sum(count for name, count in calls.items() if Path(name).is_relative_to(PRODUCT))


@pytest.mark.parametrize(
    ("text", "calls_max"),
    [
        ('I.byS("s1", {to: 2 * COUNT}).count()', 0.5),
        ('I.byS("s1").take(COUNT).toArray().length', 0.5),
        ('(I.byS("s1").take(COUNT).toArray() { n, s }).length', 0.5),
        ('(I.byS("s1") { n, m }).paginate(COUNT).data.length', 5),  # Each document needs a seek.
    ],
)
def test_calls_for_each_entry_on_the_event_loop(
    large: EngineStore, text: str, calls_max: float
) -> None:
    few, many = (count_python_calls(large, text.replace("COUNT", n)) for n in ("20", "160"))
    assert (many - few) / 140 <= calls_max


def test_count_of_long_index_range_leaves_the_event_loop(
    large: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metered_reader, "KEYS_ON_LOOP", 200)
    with pytest.raises(OverBudget, match="keys"):
        count_python_calls(large, 'I.byS("s1").count()')


@pytest.mark.parametrize("seed", range(3))
def test_distinct_terms_equal_a_scan_and_conflict_with_every_change(seed: int) -> None:
    rng, store = random.Random(seed), empty_store()
    values = ["null", "0", "1", '"a"', '"1"', "true", "T.byId(2)", 'Date("2020-01-02")', "0.0"]
    text, scanned = (
        f"T.all(){where}.map(.x).distinct().map(x => [x].toString()).toArray()"
        for where in ("", ".drop(0)")
    )
    seeks = 0
    for _ in range(40):
        before, effects = evaluate(store, text)
        known, doc_id = set(store.world.kv.pairs), rng.randrange(3, 12)
        create = f"T.create({{id: {doc_id}, x: {rng.choice(values)}}})"
        store.data(f"if (T({doc_id}).exists()) T({doc_id})!.delete() else {create}")
        written = [key[: -keys.SUFFIX_BYTES] for key in store.world.kv.pairs if key not in known]

        after, _ = evaluate(store, text)
        assert 200 == after.http_status
        assert evaluate(store, scanned)[0].data == after.data
        assert after.data == before.data or conflicts(effects.reads, written)
        seeks += "scan" not in after.plan

    assert seeks


def test_distinct_terms_read_one_document_each(large: EngineStore) -> None:
    response = large.query("I.all().map(.k).distinct().toArray()", commit=False)

    assert [0, 1] == response["data"]
    assert 2 == response["stats"]["read_ops"]


def test_many_distinct_terms_are_counted_on_the_event_loop() -> None:
    store, calls = EngineStore(), []
    store.data('Collection.create({name: "T", indexes: {byK: {terms: [{field: "k"}]}}})')
    for start in (0, 100):
        store.data(f"Set.sequence({start}, {start + 100}).forEach(n => T.create({{k: n}}))")
        calls.append(count_python_calls(store, "T.all().map(.k).distinct().count()"))

    assert (calls[1] - calls[0]) / 100 <= 22


@pytest.mark.parametrize("seed", range(5))
def test_count_of_distinct_values_is_their_number(large: EngineStore, seed: int) -> None:
    values = ", ".join(random.Random(seed).choices([*ODD_VALUES, *STRINGS], k=40))
    found = f"let found = [{values}].toSet().distinct()"

    count, length = large.query(f"{found}\n[found.count(), found.toArray().length]")["data"]

    assert length == count


@pytest.mark.parametrize("field", ["ints", "words", "mixed", "long"])
def test_search_in_arrays_has_the_steps_of_the_general_evaluator(field: str) -> None:
    store = EngineStore()
    store.data('Collection.create({name: "T"})')
    store.data(f"""Set.sequence(0, 200).forEach(n => {{
      let ints = Array.sequence(0, n % 6).map(k => (n + k) % 5)
      let words = ints.map(k => "w#{{k}}")
      let mixed = if (n % 50 == 0) ["w3", 3.0, true] else ints
      let long = if (n % 50 == 0) words.prepend("{"x" * 2000}") else words
      T.create({{ints: ints, words: words, mixed: mixed, long: long}})
    }})""")
    for wanted in ("3", "1", '"w3"', '"none"'):
        text = f"T.where(.{field}.includes({wanted})).count()"
        assert 200 == assert_same_as_general(store, text, "server", is_whole=True)


@pytest.mark.parametrize("condition", ['.s == "s1"', ".k == 1"])
def test_planned_block_scan_depends_on_its_documents_and_on_new_entries(
    large: EngineStore, condition: str
) -> None:
    reads = evaluate(large, f"I.where({condition} && .m > 5).count()")[1].reads
    updates = [f"I.byId({n})!.update({{m: -1}})" for n in (1, 251, 499)]

    for write in [*updates, 'I.create({s: "s1", k: 1.0})', 'I.byId(498)!.update({s: "s1", k: 1})']:
        prefixes = [prefix for prefix, _ in evaluate(large, write)[1].writes]
        assert any(
            prefix in reads.points or any(low <= prefix < high for low, high in reads.ranges)
            for prefix in prefixes
        ), write


@pytest.mark.parametrize("size", [1, 3, 16, 20])
@pytest.mark.parametrize("first", [1, 14, 16, 17, 78, 80, 81, 330, 1490])
def test_page_of_a_filter_ends_where_the_general_evaluator_ends_it(
    large: EngineStore, size: int, first: int
) -> None:
    text = f"T.where(.n >= {first} && .n < {first + size}).paginate({size})"
    assert 200 == assert_same_as_general(large, text, "server", is_whole=True)


def test_block_scan_stops_at_the_step_budget(large: EngineStore, block_rows: Counter[str]) -> None:
    with pytest.raises(OverBudget):
        evaluate(large, "T.where(.n < 0).count()", budget=Budget(10_000, deep=True))
    assert block_rows["read"] < 10_000 // 20 + pair_blocks.BLOCK_PAIRS_MAX


def test_expensive_function_is_left_to_the_general_evaluator(
    large: EngineStore, block_rows: Counter[str]
) -> None:
    text = f'let long = "{"x" * 128 * blocks.ROW_STEPS_MAX}"\nT.where(.s + long == "").count()'
    assert 200 == assert_same_as_general(large, text, "server", is_whole=True)
    assert 0 == block_rows["read"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("source", ["T.byKind(1).isEmpty()", "T.where(.kind == 1).count() == 0"])
def test_scan_of_an_emptied_queue_reports_its_dead_range(source: str) -> None:
    store = empty_store()
    store.data("Set.sequence(1, 600).forEach(n => T.create({id: n, kind: 1}))")
    store.data("T.all().forEach(.delete())")

    response, effects = evaluate(store, source)

    assert b"true" == response.data
    ((start, end),) = effects.dead_ranges
    assert sum(start <= key < end for key in store.world.kv.pairs) == 2 * 599 > DEAD_RUN_KEYS_MIN


@pytest.mark.parametrize("seed", range(20))
def test_blocks_hold_the_newest_version_of_each_prefix(seed: int) -> None:
    rng, kv = random.Random(seed), MemoryKeyValue()
    with kv.write() as writer:
        writer.put_many(
            (bytes([1, number]) + keys.suffix(ts), bytes([1, ts]))
            for number in range(100)
            for ts in rng.sample(range(1, 60), rng.choice([0, 1, 1, 1, 2, 9, 50]))
        )
    ts = rng.randrange(1, 70)

    with closing(sliced_reader.SlicedReader(kv, SystemClock())) as reader:
        found = [pair for block in newest_blocks(reader, b"\1", b"\2", ts) for pair in block]
        assert list(mvcc.newest_pairs(reader, b"\1", b"\2", ts)) == found


@pytest.mark.parametrize("source", ["T.all()", "T.byKind(1)"])
def test_block_scan_on_the_event_loop_is_metered(source: str, block_rows: Counter[str]) -> None:
    store = empty_store()
    store.data("Set.sequence(0, 300).forEach(n => T.create({id: n, kind: 1, wide: 1}))")
    text = f"{source}.where(.wide != 0).count()"
    evaluate_on_loop(store, text)
    assert 300 == block_rows.total()

    store.data("T(299).update({wide: wide}).id", wide=[[{}] * 1000] * 200)
    with pytest.raises(OverBudget, match="memory"):
        evaluate_on_loop(store, text)


@pytest.mark.parametrize("seed", seeds(1, 2))
def test_event_loop_reads_what_a_worker_reads(seed: int) -> None:
    rng = random.Random(seed)
    store, times = random_store(rng)
    compared = 0
    for _ in range(by_effort(30, 150)):
        text, _ = random_query(rng, times)
        who = rng.choice(CALLERS)
        expected, expected_effects = evaluate(store, text, who)
        with suppress(OverBudget):
            found, effects = evaluate_on_loop(store, text, who)
            assert (expected.http_status, expected.data) == (found.http_status, found.data), text
            assert merged(expected_effects.reads.ranges) == merged(effects.reads.ranges), text
            assert expected_effects.reads.points == effects.reads.points, text
            compared += 1

    assert compared > by_effort(25, 140)
