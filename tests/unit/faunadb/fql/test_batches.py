"""Tests of the batch executor. Most compare a query with the plain evaluator's result."""

import json
import random
import re
import sys
import tracemalloc
from collections import Counter
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import faunadb
from faunadb.fql.executor.batches import calls
from faunadb.fql.lookups import reading
from faunadb.fql.runtime import authorization, state
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.runtime.values import Doc
from faunadb.node.query import metered_reader, sliced_reader
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.requests import Caller, Fql, Query
from faunadb.server.process.system import SystemClock
from faunadb.store import field_decoder, row_blocks
from faunadb.store.keyspace import blocks as pair_blocks
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import newest_blocks
from faunadb.store.writes.buffer import DEAD_RUN_KEYS_MIN
from faunadb.store.writes.effects import Effects, conflicts
from support.effort import IS_SMALL, by_effort, seeds
from support.fql import batch_data
from support.fql.batch_data import (
    CALLERS,
    ODD_VALUES,
    STRINGS,
    random_query,
    random_store,
    random_write,
)
from support.fql.batch_modes import (
    assert_same_as_plain,
    begin_batches_at,
    counted_calls,
    may_write,
    plain_evaluator,
    random_sizes,
    without_proofs,
)
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.scan_data import empty_store, evaluate, evaluate_on_loop, merged
from support.fql.skip_scans import counted_skip_scans
from support.resources import leaves_nothing_behind
from support.store.memory import MemoryKeyValue

pytestmark = pytest.mark.usefixtures("small_batches")

PRODUCT = Path(faunadb.__file__).parent
AFTER = re.compile(rb',"after":"[^"]+"')
CURSOR = re.compile(rb'"after":("[^"]+")')


def commit(store: EngineStore, text: str) -> list[bytes]:
    """Run a query, and return the keys that it writes, without their timestamps."""
    known = set(store.world.kv.pairs)
    store.data(f"{text}\nnull")
    return [key[: -keys.SUFFIX_BYTES] for key in store.world.kv.pairs if key not in known]


def written_keys(store: EngineStore, text: str) -> list[bytes]:
    """Return the keys that a query would write."""
    found = [prefix for prefix, _ in evaluate(store, text)[1].writes]
    assert found, text
    return found


@pytest.fixture
def block_rows(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """The rows that batches have read: documents under "read", and index "entries"."""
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


# ---------------------------------------------------------------- generated queries


@seeds_and_caches(seeds(1, 4, 10))
def test_batches_match_the_plain_evaluator(seed: int) -> None:
    rng = random.Random(seed)
    store, times = random_store(rng)
    statuses = Counter[int]()

    for _ in range(by_effort(80, 200)):
        with random_sizes(rng), leaves_nothing_behind():
            found, _ = assert_same_as_plain(store, random_query(rng, times), rng.choice(CALLERS))
        statuses[found.http_status] += 1

    assert statuses[200] > statuses.total() // 2
    assert IS_SMALL or statuses[400]


@seeds_and_caches(seeds(1, 4, 10))
def test_subqueries_match_the_plain_evaluator(seed: int) -> None:
    rng = random.Random(seed)
    store, times = random_store(rng)

    for _ in range(by_effort(25, 200)):
        text = random_query(rng, times, shape="T.all().take(<size>).map(d => <report>).toArray()")
        with random_sizes(rng):
            assert_same_as_plain(
                store, rng.choice([text, text, may_write(text)]), rng.choice(CALLERS)
            )


@seeds_and_caches(seeds(1, 4, 10))
def test_skip_scans_in_batches_match_the_plain_evaluator(seed: int) -> None:
    rng = random.Random(seed)
    store, times = random_store(rng)
    subquery = "C.where(.by == d.owner)"
    rests = ["", ".where(c => <test>)", ".order(<by>)", ".order(<by>).take(<limit>)"]
    ends = [".map(<of>).toArray()", ".first()?.id", ".count()", ".nonEmpty()", ".sum(.n)"]

    with counted_skip_scans() as counts:
        for _ in range(by_effort(8, 40)):
            report = subquery + rng.choice(rests) + rng.choice(ends)
            rows = f"<source>.where(.owner != null).map(d => {report}).toArray()"
            shape = rng.choice([rows, rows, f"at (<time>) {{ {rows} }}", f"<write>\n{rows}"])
            with random_sizes(rng):
                text = random_query(rng, times, shape=shape)
                assert_same_as_plain(store, text, rng.choice(CALLERS[:4]))

    assert counts["skipping batches"]


@pytest.mark.parametrize("seed", seeds(1, 2))
def test_generated_queries_run_in_batches(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    begin_batches_at(monkeypatch, 3)  # Most sets here are too small for the product's thresholds.
    rng = random.Random(seed)
    store, times = random_store(rng)
    batches, plain = Counter[str](), Counter[str]()

    for _ in range(by_effort(25, 100)):
        text = random_query(rng, times)
        with plain_evaluator(), counted_calls() as counts:
            response, _ = evaluate(store, text, "server")
        if response.http_status == 200 and not response.summary:
            plain += counts
            with counted_calls() as counts:
                evaluate(store, text, "server")
            batches += counts

    assert batches["calls"] < plain["calls"] // 3
    assert batches["repetitions"] <= 2  # The planner can avoid a row for which a batch fails.


@seeds_and_caches(seeds(1, 3, 12))
def test_later_pages_match_the_plain_evaluator_while_data_and_roles_change(seed: int) -> None:
    rng = random.Random(seed)
    store, times = random_store(rng)
    pages = 0

    for _ in range(by_effort(12, 40)):
        text = random_query(rng, times, shape="<shown>.pageSize(<page>)")
        who = rng.choice(CALLERS)
        for _ in range(4):
            with random_sizes(rng):
                found, _ = assert_same_as_plain(store, text, who)
            with without_proofs():
                expected, _ = evaluate(store, text, who)
            if 200 == found.http_status == expected.http_status:  # Their last pages may differ.
                assert AFTER.sub(b"", expected.data) == AFTER.sub(b"", found.data), (who, text)
            if not (cursors := CURSOR.findall(found.data)):
                break
            text = f"Set.paginate({cursors[-1].decode()})"
            pages += 1
            roles = json.dumps(rng.choice(batch_data.MEMBERS))
            fields = rng.choice([f"roles: {roles}", f'org: "{rng.choice("ab")}"'])
            change = f"U({rng.choice([1, 8])})!.update({{{fields}}})"
            commit(store, rng.choice([random_write(rng), change]))

    assert pages > 5


@seeds_and_caches(seeds(1, 3, 12))
def test_every_change_of_a_result_conflicts_with_its_read_set(seed: int) -> None:
    rng = random.Random(seed)
    store, times = random_store(rng)
    changes = 0

    for _ in range(by_effort(1, 5)):
        shapes = "<shown>.take(<size>).toArray()", "<set>.take(3).map(d => <report>).toArray()"
        queries = [
            (random_query(rng, times, shape=rng.choice(shapes)), rng.choice(CALLERS))
            for _ in range(8)
        ]
        known: dict[int, tuple[bytes, Effects]] = {}
        for _ in range(by_effort(6, 12)):
            written = commit(store, "\n".join(random_write(rng) for _ in range(2)))
            for number, (text, who) in enumerate(queries):
                with random_sizes(rng):
                    response, effects = evaluate(store, text, who)
                data = re.sub(rb'"after":"[^"]+"|"@set":"[^"]+"', b"", response.data)
                before, old = known.get(number, (data, effects))
                known[number] = data, effects
                if data != before:
                    changes += 1
                    has_expired = (old.valid_before or sys.maxsize) <= effects.snapshot_ts
                    assert has_expired or conflicts(old.reads, written), f"{who}: {text}"

    assert changes


@seeds_and_caches(seeds(1, 5, 20))
def test_response_does_not_depend_on_hidden_documents(seed: int) -> None:
    (full, times), (emptied, _) = (random_store(random.Random(seed)) for _ in range(2))
    user = [2, 5, 1, 3, 7][seed % 5]
    for store, deleted in ((full, "false"), (emptied, "true")):
        secret = store.data(f"Token.create({{id: 1, document: U({user})}}).secret")
        seen = store.data("[T, C].map(coll => coll.all().map(.id).toArray())", secret)
        store.data(
            f"""T.create({{id: 999}}).delete()
            [0, 1].forEach(n => [T, C][n].all().toArray().forEach(d =>
              if ({deleted} && !seen[n].includes(d.id.toString())) d.delete()))""",
            seen=seen,
        )
    with_role = "|".join(rf"{name}\(" for name, (_, role) in batch_data.FUNCTIONS.items() if role)
    rng = random.Random(seed)

    for number in range(by_effort(25, 150)):
        text = random_query(rng, times, shape=rng.choice(["<query>", "<shown>.first()"]))
        if not re.search(f"{with_role}|create", text):
            with random_sizes(rng):
                first, second = (
                    evaluate(store, text, secret, explain=number % 3 == 0)[0]
                    for store in (full, emptied)
                )
            assert (first.data, first.summary) == (second.data, second.summary), text
            assert json.loads(first.stats) == json.loads(second.stats), text


# ---------------------------------------------------------------- limits and branches


@pytest.fixture(scope="module")
def tickets() -> EngineStore:
    """The tickets 1 to 99. Each has its own `parent`, and the three comments from 10 * ID on."""
    store = batch_data.empty_store()
    store.data("""Set.sequence(1, 100).forEach(n => {
      let ttl = Time.now().add(2000 - n, "days")
      let org = "a"
      T.create({id: n, n: n, i: n % 30, kind: 1, org: org, owner: U(2), parent: U(100 + n)})
      U.create({id: 100 + n, name: "u#{n}", n: n, org: org, ttl: ttl})
      [0, 1, 2].forEach(k => C.create({id: 10 * n + k, t: T(n), n: k, k: n, org: org}))
    })""")
    return store


@pytest.mark.sampled(5)
@pytest.mark.parametrize("who", ["server", "@doc/U/1", "@doc/U/3"])
@pytest.mark.parametrize(
    ("text", "needed", "unneeded"),
    [
        ("T.all().take(5).map(.i).toArray()", "T(5)", "T(6)"),
        ("T.all().map(.parent.n).take(5).toArray()", "U(105)", "U(106)"),
        ("T.all().map(.parent.n).paginate(5).data", "U(105)", "U(106)"),
        ("T.all().where(.i % 30 == 0).first()!.id", "T(29)", "T(31)"),
        ("T.byKind(1).where(.i % 30 == 0).take(2).count()", "T(59)", "T(61)"),
        ("T.all().where(.parent.n % 30 == 0).take(2).count()", "U(160)", "U(161)"),
        ("T.all().where(d => d.n > 40 && d.parent.n > 0).first()!.id", "U(141)", "U(142)"),
        ("T.all().map(d => if (d.n < 9) d.parent.n).toArray()", "U(108)", "U(109)"),
        ("T.all().map(d => d.n > 8 || d.parent.n > 0).toArray()", "U(108)", "U(109)"),
        ("T.all().map(d => d.n ?? U(109)!.n + U(110)!.n).toArray()", "T(9)", "U(109)"),
        ("T.all().map(d => d.absent?.concat(d.parent.name)).toArray()", "T(9)", "U(109)"),
        ("T.all().take(9).map(d => C.byT(d).first()!.n).toArray()", "C(90)", "C(91)"),
        ("T.all().take(9).map(d => C.byT(d).take(2).sum(.n)).toArray()", "C(91)", "C(92)"),
        ("T.all().take(9).map(d => C.byT(d).firstWhere(.n == 1)!.n).toArray()", "C(91)", "C(92)"),
        ("T.all().map(.parent).toArray().any(.n == 40)", "U(140)", "U(141)"),
        (
            "[1, 4, 7].map(n => [U(100 + n), U(101 + n), U(102 + n)].any(.n > n))",
            "U(108)",
            "U(109)",
        ),
        ("T.all().map(d => if (d.n < 9) C.byT(d).count()).toArray()", "C(82)", "C(90)"),
    ],
)
def test_rows_beyond_a_limit_and_branches_not_taken_cause_no_conflict(
    tickets: EngineStore, text: str, needed: str, unneeded: str, who: str
) -> None:
    response, effects = assert_same_as_plain(tickets, may_write(text), who)

    assert 200 == response.http_status
    assert conflicts(effects.reads, written_keys(tickets, f"{needed}!.delete()"))
    assert not conflicts(effects.reads, written_keys(tickets, f"{unneeded}!.delete()"))


def test_tested_documents_are_read_with_their_entries(tickets: EngineStore) -> None:
    text = may_write("T.byKind(1).where(.i % 30 == 0 || .i > 20).take(10).count()")
    reads = evaluate(tickets, text)[1].reads

    conflicting = [
        number
        for number in range(1, 40)
        if conflicts(reads, written_keys(tickets, f"T({number})!.update({{i: 60}})"))
    ]

    assert list(range(1, 31)) == conflicting


@pytest.mark.parametrize(
    "text",
    [
        "T.all().map(.parent.n).take(5).toArray()",
        "T.all().where(.parent.n == 40).first()!.id",
        "U.all().where(.n == 40).first()!.id",
    ],
)
def test_result_is_valid_until_the_first_needed_document_expires(
    tickets: EngineStore, text: str
) -> None:
    with plain_evaluator():
        expected = evaluate(tickets, text)[1].valid_before

    assert expected is not None
    assert expected == evaluate(tickets, may_write(text))[1].valid_before
    assert expected >= (evaluate(tickets, text)[1].valid_before or sys.maxsize)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("who", ["server", "@doc/U/1", "@doc/U/2", "@doc/U/3", "@doc/U/8"])
@pytest.mark.parametrize(
    "text",
    [
        "T.all().map(d => 1 / (d.n - 21)).take(20).toArray()",
        "T.all().map(d => 1 / (d.n - 21)).paginate(20)",
        "(T.all() { n, who, owner { name }, parent { name } }).toArray()",
        'T.all().map(d => if (d.n > 0) "#{d.n}: #{d.parent?.name ?? 0}" else abort(0)).toArray()',
        "T.all().map(d => [plus(d.n, 1), peek(d), card(d)]).toArray()",
        "T.all().groupBy(.parent.n % 3, {total: Set.sum(.i)}).toArray()",
        "T.all().order(desc(.parent.name)).take(20).map(.id).toArray()",
        "T.all().map(d => C.where(.t == d).order(desc(.n)).take(2).map(.id).toArray()).toArray()",
    ],
)
def test_screen_is_neither_called_by_row_nor_repeated(
    tickets: EngineStore, text: str, who: str
) -> None:
    assert 200 == assert_same_as_plain(tickets, text, who)[0].http_status
    with counted_calls() as counts:
        evaluate(tickets, text, who)

    assert 0 == counts["repetitions"]
    assert counts["calls"] <= 20 or ("C.where" in text and who != "server")


# ---------------------------------------------------------------- privileges and effects


@pytest.mark.sampled(5)
@pytest.mark.parametrize("who", ["server", "@doc/U/6"])
@pytest.mark.parametrize("rows", ["T.all().map(.parent)", "U.all({from: 101})"])
@pytest.mark.parametrize("other", ["r.exists()", "r?.n", "[r].every(.exists())"])
def test_read_at_another_time_does_not_replace_the_current_version(
    who: str, rows: str, other: str
) -> None:
    store = batch_data.empty_store()
    store.data("""[1, 2, 3].forEach(n =>
      T.create({id: n, parent: U.create({id: 100 + n, n: n, name: "secret"})}))""")
    past = batch_data.time_of(store)
    store.data('[101, 102, 103].forEach(n => U(n)!.update({name: "public"}))')

    text = f"{rows}.map(r => [r.n, at ({past}) {{ {other} }}, r.name][2]).toArray()"

    assert ["public"] * 3 == store.data(text, who)


@pytest.mark.parametrize("last", ["log(n)", "abort(n)"])
def test_expensive_function_writes_once(last: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(calls, "BATCH_STEPS_MAX", 100)
    text = f"""let write = n => T.create({{id: n}})
    let long = "".padEnd(10000, "x")
    [1, 2, 3].map(n => ["#{{n}}#{{long}}".length, write(n).id, if (n == 3) {last}])"""

    response, _ = assert_same_as_plain(empty_store(), text)

    assert b"document_id_exists" not in response.data


def test_large_references_are_charged_for_before_all_are_decoded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(row_blocks, "DECODED_BLOCK_BYTES_MAX", 100_000)
    store = EngineStore()
    store.data('Collection.create({name: "T"})')
    store.data('Set.sequence(0, 40).forEach(n => T.create({id: n, s: "".padEnd(100000, "x")}))')
    decoded, decode = [], field_decoder.decode_row
    monkeypatch.setattr(
        field_decoder,
        "decode_row",
        lambda *args: decoded.append(1) or decode(*args),  # type: ignore[func-returns-value]
    )

    with pytest.raises(OverBudget):
        evaluate(store, "Array.sequence(0, 40).map(n => T(n)!.n)", budget=Budget(2000, deep=True))

    assert 0 < len(decoded) <= 6


@pytest.mark.parametrize(
    "text",
    [
        "ids.map(n => T(n)?.n)",
        "ids.map(n => {\nlet d = T(n)\n[peekAtT(d), d?.n][1]\n})",
        "ids.map(n => apply(d => d?.n, T(n)))",
        "ids.map(n => apply(id => T(id)?.n, n))",
        "ids.map(n => getter(n)(T(n))[1])",
        "hidden(1).map(d => d?.n)",
        "ids.map(n => C.byT(T(n)).first()?.n)",
        'ids.map(n => C.byOrgT(["b", "a"][n % 2], T(n)).first()?.n)',
        "ids.map(n => lazy(T(n)).first()?.n)",
    ],
)
def test_hidden_document_is_null_in_a_batch(text: str) -> None:
    store = batch_data.empty_store()
    store.data("""[1, 2, 3].forEach(n => {
      let org = ["b", "a"][n % 2]
      C.create({t: T.create({id: n, n: n, org: org, kind: 1}), n: n, org: org})
    })""")
    store.data("""Function.create({name: "peekAtT", role: "server", body: "d => d?.n",
      signature: "(d: Ref<T>) => Any"})
    Role.create({name: "peeker", membership: [{resource: "U"}],
      privileges: [{resource: "peekAtT", actions: {call: true}}]}).name""")

    response = store.query(f"let ids = [1, 2, 3]\n{text}", "@doc/U/1", hints=False)

    assert [1, None, 3] == response["data"]


LATER_PAGES = {
    "call": 'C.byOrgT("b", T(n)).first()?.n',
    "filter": 'C.where(.org == "b" && .t == T(n)).first()?.n',
    "reference": "C(n)?.n",
}


def second_page(
    value: str, org: str, change: str, store: EngineStore | None = None
) -> list[int | None]:
    """Return 9 values of comments of "b", for a user of `org` who gets a cursor before `change`."""
    store = store or batch_data.empty_store()
    store.data(f"""U(1)!.update({{org: "{org}"}})
    Set.sequence(0, 10).forEach(n => C.create({{id: n, t: T(n), n: 7, org: "b", next: "a"}}))
    Set.sequence(0, 10).forEach(n => T.create({{id: n, org: "b"}}))""")
    text = f"Set.sequence(0, 10).map(n => {value}).paginate(1).after"
    cursor = store.data(text, "@doc/U/1")
    store.data("C.all().forEach(.update({n: 8}))")
    store.data(f"{change}\nnull")
    found: list[int | None] = store.data("Set.paginate(c, 9).data", "@doc/U/1", c=cursor)
    return found


@pytest.mark.parametrize("form", LATER_PAGES)
def test_later_page_reads_its_snapshot_without_a_decision_for_each_document(
    form: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    decided = []
    was_readable = authorization._was_readable

    def recorded(rt: state.Runtime, doc: Doc, *args: Any) -> bool:
        decided.append(rt.schema.collections[doc.coll].name)
        return was_readable(rt, doc, *args)

    monkeypatch.setattr(authorization, "_was_readable", recorded)

    assert [7] * 9 == second_page(LATER_PAGES[form], "b", "null")
    assert "C" not in decided


@pytest.mark.sampled(2)
@pytest.mark.parametrize("form", LATER_PAGES)
@pytest.mark.parametrize(
    "change",
    [
        'U(1)!.update({org: "a"})',
        'U(1)!.update({roles: ["owner"]})',
        """Role.byName("tenant")!.update({privileges: [{resource: "T", actions: {read: true}},
          {resource: "C", actions: {read: "d => false"}}]})""",
    ],
    ids=["tenant", "membership", "predicate"],
)
def test_revocation_takes_effect_on_a_later_page(form: str, change: str) -> None:
    assert [None] * 9 == second_page(LATER_PAGES[form], "b", change)


@pytest.mark.parametrize("form", LATER_PAGES)
def test_new_tenant_does_not_reveal_its_replaced_versions_on_a_later_page(form: str) -> None:
    assert [None] * 9 == second_page(LATER_PAGES[form], "a", 'U(1)!.update({org: "b"})')


def test_migration_does_not_prove_an_earlier_privilege_on_a_later_page() -> None:
    store = batch_data.empty_store()
    store.data("""C.definition.update({wildcard: "Any",
      indexes: {byOrgT: null, byOrgBy: null, byOrgI: null},
      fields: {org: {signature: "Any"}, next: {signature: "Any"}}}).name""")
    change = """C.definition.update({fields: {next: null}, migrations: [
      {drop: {field: ".org"}}, {move: {field: ".next", to: ".org"}}]})"""

    assert [None] * 9 == second_page(LATER_PAGES["reference"], "a", change, store)


def test_unfinished_subqueries_test_no_surplus_in_a_query_that_may_write(
    tickets: EngineStore,
) -> None:
    subquery = "C.where(.k == d.n).firstWhere(c => T(50 + c.n)!.i == 21)!.id"
    _, effects = assert_same_as_plain(tickets, may_write(f"T.all().take(9).map(d => {subquery})"))

    assert conflicts(effects.reads, written_keys(tickets, "T(51)!.delete()"))
    assert not conflicts(effects.reads, written_keys(tickets, "T(52)!.delete()"))


@pytest.fixture(scope="module")
def heavy() -> EngineStore:
    """200 tickets of 50 kB, each with a comment."""
    store = batch_data.empty_store()
    store.data("""let x = "".padEnd(50000, "x")
    Set.sequence(0, 200).forEach(n => C.create({t: T.create({i: 1, f: n, kind: 1, text: x})}))""")
    return store


@pytest.mark.sampled(3)
@pytest.mark.parametrize("who", ["server", "@doc/U/5"])
@pytest.mark.parametrize(
    "text",
    [
        "T.byKind(1).count()",
        'T.where(.text == "").count()',
        "T.byKind(1).where(.f < 0).count()",
        "T.byKind(1).where(.data.f < 0).count()",
        "C.where(.t.f < 0).count()",
        "C.all().sum(.t.f)",
    ],
)
def test_batch_does_not_hold_many_large_documents(
    heavy: EngineStore, text: str, who: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(row_blocks, "DECODED_BLOCK_BYTES_MAX", 250_000)
    monkeypatch.setattr(state, "WINDOW_BYTES_MAX", 500_000)
    assert 200 == assert_same_as_plain(heavy, text, who)[0].http_status
    tracemalloc.start()
    try:
        evaluate(heavy, text, who)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak_bytes < 2_000_000


def test_time_of_a_caller_does_not_get_the_author_of_an_equal_time() -> None:
    store = batch_data.empty_store()
    store.data('[1, 2, 3].forEach(n => T.create({id: n, s: "s#{n}"}))')
    past = batch_data.time_of(store)
    body = f"docs => docs.prepend(at ({past}) {{ T(1) }}).map(d => d?.s)"
    signature = "(docs: Array<Ref<T>>) => Any"  # With it, only the time can hide a document.
    store.data('Function.byName("peek")!.update(new)', new={"body": body, "signature": signature})

    assert ["s1"] == store.data("peek([])", "@doc/U/6")
    assert "permission_denied" == store.error(f"peek(at ({past}) {{ [T(2), T(3)] }})", "@doc/U/6")


def test_batch_may_hold_several_collections_and_times() -> None:
    store = batch_data.empty_store()
    store.data("[1, 2].forEach(n => [T, C].forEach(c => c.create({n: n})))")
    secret = store.data("Token.create({document: U(7)}).secret")
    past = batch_data.time_of(store)
    store.data("T.all().forEach(.update({n: 3}))")
    text = "T.all().concat(%s).map(.twice?.first()).toArray()"

    assert [3, 3, None, None] == store.data(text % "C.all()", secret)
    assert [3, 3, 1, 2] == store.data(text % f"at ({past}) {{ T.all() }}", secret)


# ---------------------------------------------------------------- scans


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


@pytest.mark.sampled(3)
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
    large: EngineStore, block_rows: Counter[str], text: str
) -> None:
    assert 200 == assert_same_as_plain(large, text)[0].http_status
    block_rows.clear()
    with counted_calls() as counts:
        evaluate(large, text)
    assert 1500 == block_rows["read"]
    assert counts["calls"] <= 20


@pytest.mark.sampled(3)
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
    large: EngineStore, block_rows: Counter[str], text: str
) -> None:
    assert 200 == assert_same_as_plain(large, text)[0].http_status
    block_rows.clear()
    with counted_calls() as counts:
        evaluate(large, text)
    assert block_rows["entries"] > 240
    assert counts["calls"] <= 40  # Each filter starts by row.


@pytest.mark.sampled(4)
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
    assert 200 == assert_same_as_plain(large, text, "@doc/T/1")[0].http_status
    assert block_rows.total() > 0


def count_python_calls(store: EngineStore, text: str) -> int:
    """Return the calls of Python functions for a query that must finish on the event loop."""
    query = Query(Fql(json.dumps({"query": text}).encode(), "tagged"), caller=Caller("server"))
    ts, world, counts = store.now_us + SECOND_US, store.world, Counter[str]()
    for _ in range(2):  # The first run compiles the query.
        with world.kv.read() as stored:
            reader = MeteredReader(stored, float)
            root = store.engine.view(reader, partial(world.schemas.at, reader, ts=ts), ts, int)
            counts.clear()
            sys.setprofile(
                lambda frame, event, _: counts.update(
                    [frame.f_code.co_filename] * (event == "call")
                )
            )
            try:
                response = store.engine.read(query, root, reader.budget)
            finally:
                sys.setprofile(None)
    assert 200 == response.http_status
    return sum(count for name, count in counts.items() if Path(name).is_relative_to(PRODUCT))


@pytest.mark.parametrize(
    ("text", "calls_max"),
    [
        ('I.byS("s1", {to: 2 * COUNT}).count()', 0.5),
        ('I.byS("s1").take(COUNT).toArray().length', 0.8),
        ('(I.byS("s1").take(COUNT).toArray() { n, s }).length', 2),
        ('(I.byS("s1") { n, m }).paginate(COUNT).data.length', 5),  # Each document needs a seek.
    ],
)
def test_calls_for_each_entry_on_the_event_loop(
    large: EngineStore, text: str, calls_max: float
) -> None:
    few, many = (count_python_calls(large, text.replace("COUNT", n)) for n in ("20", "160"))
    assert (many - few) / 140 <= calls_max


def test_search_that_follows_references_costs_what_it_costs_by_row(large: EngineStore) -> None:
    by_row = count_python_calls(large, "I.all({to: 100}).map(.by?.n).includes(9)")

    assert count_python_calls(large, "I.all({to: 100}).firstWhere(.by?.n == 9)") < 1.5 * by_row


@pytest.mark.parametrize("end", [".includes(T(1400))", ".map(.n).includes(0)", ".map(.n).first()"])
def test_selective_filter_runs_in_batches_for_a_search(large: EngineStore, end: str) -> None:
    text = f"T.where(.n % 200 == 0){end}"
    assert 200 == assert_same_as_plain(large, text)[0].http_status
    with counted_calls() as counts:
        evaluate(large, text)

    assert counts["calls"] <= 50


def test_subqueries_with_many_entries_stay_on_the_event_loop(large: EngineStore) -> None:
    text = "Array.sequence(0, 20).map(n => I.byK(n % 2).take(60).sum(.k)).length"
    assert 200 == evaluate_on_loop(large, text)[0].http_status


def test_count_of_long_index_range_leaves_the_event_loop(
    large: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metered_reader, "KEYS_ON_LOOP", 200)
    with pytest.raises(OverBudget, match="keys"):
        count_python_calls(large, 'I.byS("s1").count()')


@pytest.mark.sampled(1)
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
    store, counts = EngineStore(), []
    store.data('Collection.create({name: "T", indexes: {byK: {terms: [{field: "k"}]}}})')
    for start in (0, 100):
        store.data(f"Set.sequence({start}, {start + 100}).forEach(n => T.create({{k: n}}))")
        counts.append(count_python_calls(store, "T.all().map(.k).distinct().count()"))

    assert (counts[1] - counts[0]) / 100 <= 22


@pytest.mark.parametrize("seed", range(5))
def test_count_of_distinct_values_is_their_number(large: EngineStore, seed: int) -> None:
    values = ", ".join(random.Random(seed).choices([*ODD_VALUES, *STRINGS], k=40))
    found = f"let found = [{values}].toSet().distinct()"

    count, length = large.query(f"{found}\n[found.count(), found.toArray().length]")["data"]

    assert length == count


@pytest.mark.sampled(1)
@pytest.mark.parametrize("field", ["ints", "words", "mixed", "long"])
def test_search_in_arrays_matches_the_plain_evaluator(field: str) -> None:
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
        assert 200 == assert_same_as_plain(store, text)[0].http_status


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


@pytest.mark.sampled(2)
@pytest.mark.parametrize("size", [1, 3, 16, 20])
@pytest.mark.parametrize("first", [1, 14, 16, 17, 78, 80, 81, 330, 1490])
def test_page_of_a_filter_ends_where_the_plain_evaluator_ends_it(
    large: EngineStore, size: int, first: int
) -> None:
    text = f"T.where(.n >= {first} && .n < {first + size}).paginate({size})"
    assert_same_as_plain(large, text)
    response, effects = assert_same_as_plain(large, may_write(text))
    with plain_evaluator():
        expected = evaluate(large, text, "server")[1]

    assert 200 == response.http_status
    assert merged(expected.reads.ranges) == merged(effects.reads.ranges)


def test_block_scan_stops_at_the_step_budget(large: EngineStore, block_rows: Counter[str]) -> None:
    with pytest.raises(OverBudget):
        evaluate(large, "T.where(.n < 0).count()", budget=Budget(10_000, deep=True))
    assert block_rows["read"] < 10_000 // 20 + pair_blocks.BLOCK_PAIRS_MAX


def test_expensive_function_is_left_to_the_plain_evaluator(large: EngineStore) -> None:
    text = 'let long = "".padEnd(100000, "x")\nT.all().take(600).where(.s + long == "").count()'
    assert 200 == assert_same_as_plain(large, text)[0].http_status
    with counted_calls() as counts:
        evaluate(large, text)
    assert counts["calls"] >= 256


@pytest.mark.slow
@pytest.mark.parametrize("source", ["T.byKind(1).isEmpty()", "T.where(.kind == 1).count() == 0"])
def test_scan_of_an_emptied_queue_reports_its_dead_range(source: str) -> None:
    store = empty_store()
    store.data("Set.sequence(1, 600).forEach(n => T.create({id: n, kind: 1}))")
    store.data("T.all().forEach(.delete())")

    response, effects = evaluate(store, source)

    assert b"true" == response.data
    ((start, end),) = effects.dead_ranges
    assert sum(start <= key < end for key in store.world.kv.pairs) == 2 * 599 > DEAD_RUN_KEYS_MIN


@pytest.mark.sampled(5)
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


@pytest.mark.slow
@pytest.mark.parametrize("source", ["T.all()", "T.byKind(1)"])
def test_block_scan_on_the_event_loop_is_metered(source: str, block_rows: Counter[str]) -> None:
    store = empty_store()
    store.data("Set.sequence(0, 300).forEach(n => T.create({id: n, kind: 1, wide: 1}))")
    text = f"{source}.where(.wide != 0).count()"
    evaluate_on_loop(store, text)
    assert 300 == block_rows["read"]

    store.data("T(299).update({wide: wide}).id", wide=[[{}] * 1000] * 200)
    with pytest.raises(OverBudget, match="memory"):
        evaluate_on_loop(store, text)


@pytest.mark.parametrize("seed", seeds(1, 2))
def test_event_loop_reads_what_a_worker_reads(seed: int) -> None:
    rng = random.Random(seed)
    store, times = random_store(rng)
    compared = 0
    for _ in range(by_effort(30, 150)):
        text = random_query(rng, times)
        who = rng.choice(CALLERS)
        expected, expected_effects = evaluate(store, text, who)
        with suppress(OverBudget):
            found, effects = evaluate_on_loop(store, text, who)
            assert (expected.http_status, expected.data) == (found.http_status, found.data), text
            assert merged(expected_effects.reads.ranges) == merged(effects.reads.ranges), text
            assert expected_effects.reads.points == effects.reads.points, text
            compared += 1

    assert compared > by_effort(20, 100)


@pytest.mark.parametrize("ids_max", [70, 150, 300])
def test_race_that_has_too_many_ids_continues_after_its_last_document(
    large: EngineStore, ids_max: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = 'I.where(d => ["s0", "s1"].includes(d.s) && d.n > 100).map(.id).toArray()'
    expected = large.query(text, commit=False)["data"]
    monkeypatch.setattr(reading, "SORTED_IDS_MAX", ids_max)

    assert expected == large.query(text, commit=False, hints=False)["data"]


def test_subquery_that_needs_any_element_fails_on_the_first_one_by_id() -> None:
    store = EngineStore()
    index = 'byK: {terms: [{field: "k"}], values: [{field: "n"}]}'
    store.data(f'Collection.create({{name: "T", indexes: {{{index}}}}})')
    store.data('T.create({id: 1, k: "a", n: 2})\nT.create({id: 2, k: "a", n: 1, o: {x: 1}})')
    text = '["a", "a", "a"].map(k => T.where(.k == k && .o.x + 0 == 1).nonEmpty())'

    assert "invalid_null_access" == store.error(text)


def test_text_of_a_document_shows_the_first_error_of_a_computed_field() -> None:
    store = EngineStore()
    body = "d => [1, 0].toSet().where(n => 1 / n > 0).map(n => abort(n)).toArray()"
    store.data('Collection.create({name: "T", computed_fields: {c: {body: body}}})', body=body)
    store.data("T.create({}).id")

    assert b"abort" in assert_same_as_plain(store, 'T.all().map(d => "#{d}")')[0].data


def test_predicate_that_mixes_its_document_with_others_gets_the_covered_fields() -> None:
    store = batch_data.empty_store()
    predicate = "d => (if (d.i == 0) T.byKind(7).first()! else d).n != 2"
    privilege = {"resource": "T", "actions": {"read": predicate}}
    store.data('Role.byName("odd")!.update({privileges: [privilege]})', privilege=privilege)
    store.data("""T.create({kind: 7, n: 0})
    [0, 1, 2, 3, 4].forEach(n => T.create({org: "a", i: n, n: n}))""")

    text = 'T.where(.org == "a").order(.n).map(.n).toArray()'

    assert [0, 1, 3, 4] == store.data(text, "@doc/U/5", hints=False)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("text", ["T.all()", "C.all().map(.t)", 'T.where(.org == "a").order(.n)'])
@pytest.mark.parametrize("has_existed", [True, False])
def test_predicate_never_judges_the_version_that_another_has_read(
    text: str, has_existed: bool
) -> None:
    store = batch_data.empty_store()
    before = batch_data.time_of(store)
    store.data('[1, 2, 3, 4].forEach(n => C.create({t: T.create({id: n, org: "a", n: n, i: 1})}))')
    past = f"d => at ({batch_data.time_of(store) if has_existed else before}) {{ d?.i }} == 7"
    store.data("T(2)!.update({i: 0}).id")
    for role, read in {"tenant": past, "owner": "d => plus(d.i, 0) == 1", "failing": past}.items():
        update = """Role.byName(role)!.update({privileges: [
            {resource: "C", actions: {read: true}}, {resource: "T", actions: {read: read}}]})"""
        store.data(update, role=role, read=read)

    found = store.data(f"{text}.map(d => d?.n).toArray()", "@doc/U/8", hints=False)

    assert [1, 3, 4] == list(filter(None, found))
