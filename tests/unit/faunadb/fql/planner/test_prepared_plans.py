"""A prepared plan gives the response of a plan that is made with the values, and of a plain scan.

Each query first warms its plans as an admin. They then meet other callers, values and schemas.
"""

import gc
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import nullcontext
from enum import Enum
from itertools import product
from random import Random
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.cache import MEMO
from faunadb.fql import evaluate
from faunadb.fql.executor import hints
from faunadb.fql.optimizer import selection, totals
from faunadb.fql.optimizer.prepared import binding, plans
from faunadb.fql.optimizer.prepared.binding import Binding, Statements
from faunadb.fql.planner.choice import Chooser
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.runtime.values import Doc, LambdaCode
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.schema import CollectionDefinition, Schema
from faunadb.model.values import Ref
from faunadb.store.keyspace.keys import SUFFIX_BYTES
from faunadb.store.writes.effects import ReadSet, conflicts
from support.effort import IS_SMALL, sample, seeds
from support.fql import scan_data
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.work import measure

INDEXES = """
  index pair { terms [.a, .b] }
  index newest { terms [.a]; values [desc(.n)]; aggregates [count, sum(.n)] }
  index byB { terms [.b] }
  index byS { terms [.b]; values [.s] }"""
OTHER_INDEXES = """
  index pair { terms [.b, .a]; aggregates [count] }
  index newest { terms [.b]; values [.n] }
  index byB { terms [.a] }"""
PREDICATES = {
    "Owner": "d => d.a == Query.identity()!.own",
    "Member": "d => Seat.pair(Query.identity(), d.a).nonEmpty()",
    "Either": "d => d.n == 1 || d.b == Query.identity()!.own",
    "Listed": "d => Seat.pair(Query.identity(), d).nonEmpty()",
}
FREE = ["admin", "server", "@role/Every"]
RESTRICTED = [f"@doc/{name}/{number}" for name in PREDICATES for number in (1, 2)]
STORED = ["'p'", "U(1)", "1", "1.0", "U(9)", "null", "Time.epoch(5, 'seconds')"]  # U(9) is missing.
VALUES = [*STORED[:3] * 3, *STORED, "ID(1)", "[1]", "true", "Math.NaN", "Time.now()", "U(9)!.x"]
SETS = [
    "C.where(.a == x && .b == y)",
    "C.where(.b == y).where(.a == box.x)",
    "C.where(.a == x)",
    "C.where(.b == y)",
    "C.where(.b == y && .other != 1)",
    "C.where(.a == x && .other > 0)",
    "C.where(.a == x && .n >= 1 && .n < 3)",
    "C.where(.b == x && .s >= y)",
    "C.where(.a == x && .n == 1)",
    "C.where(.b == x || .b == y)",
    "C.where(d => [x, y].includes(d.a))",
    "C.all().reverse().where(.a == x)",
    "C.all({ from: 20 }).where(.b == y)",
    "C.newest(x)",
    "C.newest(x).where(.b == y)",
    "withA(x).where(.b == y)",
]
READS = [
    ".map(.id).toArray()",
    ".first()?.id",
    ".last()?.id",
    ".nonEmpty()",
    ".count()",
    ".sum(.n)",
    ".average(.n)",
    ".min(.n)",
    ".groupBy(.a).map(.count).toArray()",
    ".map(.id).paginate(2)",
    ".order(desc(.n)).map(.id).paginate(3)",
    ".order(.n).take(3).map(d => [d.id, d.a, d.n]).toArray()",
    ".order(desc(.s)).map(.id).toArray()",
]
OWN_WRITES = [
    "C.create({ id: 99, a: 'p', b: 'p', n: 0.5, s: 'a' })",
    "C.create({ id: 99, a: TransactionTime(), b: TransactionTime(), n: 1 })",
    "U(1)!.delete()",
    "Seat.all().forEach(.delete())",
    "[Owner, Either].forEach(.all().forEach(.update({ own: 1 })))",
]


def schema(indexes: str = INDEXES, predicates: dict[str, str] = PREDICATES) -> SchemaRequest:
    common = """privileges U { read; history_read }; privileges withA { call }
      privileges write { call }; privileges asServer { call }"""
    writes = " else ".join(f"if (n == {n}) {one}" for n, one in enumerate(OWN_WRITES))
    text = f"""
      collection U {{ history_days 1; compute count = (u => C.where(.a == u).count()) }}
      collection C {{ history_days 1 {indexes} }}
      collection Seat {{ index pair {{ terms [.user, .key] }} }}
      @role(server) function withA(x) {{ C.where(.a == x) }}
      @role(server) function asServer(set, y) {{ set.where(.b == y).map(.id).toArray() }}
      @role(server) function write(n) {{ {writes}; null }}
      role Every {{ {common}; privileges C {{ read; history_read }} }}"""
    for name, predicate in predicates.items():
        text += f"""
          collection {name} {{}}
          role R{name} {{ membership {name}; {common}
            privileges C {{ read {{ predicate ({predicate}) }} }} }}"""
    return SchemaRequest("update", (("main.fsl", text),))


def push(store: EngineStore, request: SchemaRequest) -> None:
    response = store.schema(request)
    assert response["status"] == 200, response


def new_store(indexes: str = INDEXES) -> EngineStore:
    store = EngineStore(typechecked=False)
    push(store, schema(indexes))
    rng = Random(0)
    lines = ["U.create({ id: 1 })"]
    for name, (number, own) in product(PREDICATES, enumerate(STORED[:2], 1)):
        lines.append(f"let user = {name}.create({{ id: {number}, own: {own} }})")
        lines.append(f"[{own}, 1, C({number})].forEach(k => Seat.create({{ user: user, key: k }}))")
    for number, (a, b) in enumerate([*product(STORED, STORED), *product(STORED[:3], STORED[:3])]):
        s = rng.choice(["'a'", "'B'", "'q'", "2", "[1]", "null"])
        fields = f"a: {a}, b: {b}, n: {rng.randrange(4)}, s: {s}, other: {number % 3}"
        lines.append(f"C.create({{ id: {number}, {fields} }})")
    store.data(";\n".join([*lines, "null"]))
    return store


@pytest.fixture(name="store", scope="module")
def _store() -> EngineStore:
    return new_store()


def unprepared() -> Any:
    return patch.object(Statements, "bind", lambda *_: None)


def scanning() -> Any:
    return patch.multiple(evaluate, IndexPlanner=Planner, PredicateCache=lambda: None)


def outcome(store: EngineStore, text: str, who: str, *, is_worker: bool = False) -> tuple[int, Any]:
    """Return the status and the data of a query, without advancing the clock."""
    with store.as_worker() if is_worker else nullcontext():
        response = store.query(text, who, commit=False, hints=False)
    store.now_us -= SECOND_US
    return response["status"], response["data"]


def pages(store: EngineStore, text: str, who: str, *, is_worker: bool) -> list[tuple[int, Any]]:
    """Return the outcome of a query, and those of its further pages."""
    found = [outcome(store, text, who, is_worker=is_worker)]
    while isinstance(page := found[-1][1], dict) and "after" in page:
        store.now_us += SECOND_US
        found.append(
            outcome(store, f"Set.paginate('{page.pop('after')}')", who, is_worker=is_worker)
        )
        store.now_us -= SECOND_US
    return found


def with_values(text: str, x: str = "'p'", y: str = "'p'") -> str:
    return f"let x = {x}\nlet y = {y}\nlet box = {{ x: x }};\n{text}"


def assert_same_responses(
    store: EngineStore, text: str, who: str, *, is_worker: bool = False
) -> None:
    prepared = pages(store, text, who, is_worker=is_worker)
    assert "invalid_query" not in str(prepared), text
    with unprepared():
        assert pages(store, text, who, is_worker=is_worker) == prepared, (who, text)
    if "paginate" not in text:  # The last page of a scan can be empty.
        with scanning():
            plain = outcome(store, text, who)
        assert plain[0] != 200 or [plain] == prepared, (who, text)


@pytest.fixture(name="grants")
def _grants() -> Iterator[Counter[tuple[bool, bool]]]:
    """Count the bindings by whether their caller has an identity, and whether they are granted."""
    counts = Counter[tuple[bool, bool]]()
    granted_lookups = Binding.granted_lookups

    def counting(bound: Binding, rt: Any) -> Any:
        found = granted_lookups(bound, rt)
        counts[rt.caller.identity is not None, found is not None] += 1
        return found

    with patch.object(Binding, "granted_lookups", counting):
        yield counts


@seeds_and_caches(seeds(1, 1, 4))
def test_warm_plan_serves_other_callers_values_and_times(
    seed: int, grants: Counter[tuple[bool, bool]]
) -> None:
    rng = Random(seed)
    store = new_store("")
    times = [store.now_us]  # No index existed then.
    push(store, schema())
    times.append(store.now_us)
    store.data("C.all().where(.other == 2).forEach(d => d.update({ a: d.b, b: d.a }))")
    for source, read in sample(product(SETS, READS), 37):
        outcome(store, with_values(source + read), "admin")
        # Random values seldom prove the predicate of a random caller.
        assert_same_responses(store, with_values(source + read), "@doc/Owner/1")
        for _ in range(4):
            past = f"at (Time.epoch({rng.choice(times)}, 'microseconds'))"
            write = f"write({rng.randrange(len(OWN_WRITES))})"
            forms = [source + read] * 5 + [f"{past} {{ {source}{read} }}"]
            forms += [f"let s = {source}\n{past} {{ s{read} }}", f"({past} {{ {source} }}){read}"]
            forms += [f"asServer({source}, y)"]
            if "paginate" not in read:
                forms += [f"let s = {source};\n[s{read}, {write}, s{read}]"] * 3
            text = with_values(rng.choice(forms), *rng.choices(VALUES, k=2))
            assert_same_responses(
                store, text, rng.choice(FREE * 2 + RESTRICTED), is_worker=rng.random() < 0.3
            )
    if not IS_SMALL:
        assert min(grants[key] for key in product((False, True), repeat=2)) > 10, grants


@pytest.mark.slow
@pytest.mark.sampled(1)
@pytest.mark.parametrize("write", range(len(OWN_WRITES)))
def test_one_place_follows_its_values_and_the_writes_of_its_query(
    store: EngineStore, write: int
) -> None:
    reads = "[C.where(.b == x).count(), C.where(.a == x).nonEmpty(), C.where(.a == x).sum(.n)]"
    text = f"""let read = () => [{", ".join(STORED)}, Time.now()].map(x => {reads});
      [read(), write({write}), read()]"""
    for who in ["admin", *RESTRICTED[::2]]:
        assert 200 == outcome(store, text, who)[0]
        assert_same_responses(store, text, who)


@pytest.mark.parametrize("read", ["toArray().length", "count()", "order(.n).toArray().length"])
def test_lookup_is_granted_only_for_the_values_of_each_caller(
    store: EngineStore, read: str
) -> None:
    for source in ("C.where(.a == x)", "C.where(.a == x && .b == 'p')"):
        text = f"['p', U(1), 'p'].map(x => {source}.{read} > 0)"

        assert (200, [True, True, True]) == outcome(store, text, "admin")
        assert (200, [True, False, True]) == outcome(store, text, "@doc/Owner/1")
        assert (200, [False, True, False]) == outcome(store, text, "@doc/Owner/2")


@pytest.mark.parametrize(
    "read",
    ["[1, 2, 1].map(n => C(n).exists())", "[C(1).exists(), C(2).exists(), C(1).exists()]"],
    ids=["in a batch", "by row"],
)
def test_result_for_a_version_ends_with_a_write(store: EngineStore, read: str) -> None:
    text = f"let read = () => {read};\n[read(), write(3), read()]"
    assert (200, [[True, False, True], None, [False] * 3]) == outcome(store, text, "@doc/Listed/1")


CHANGES = {
    "other indexes": schema(OTHER_INDEXES),
    "no indexes": schema(""),
    "computed field": schema(f"{INDEXES}\ncompute b = (d => d.other)"),
    "staged schema": SchemaRequest("update", schema(OTHER_INDEXES).files, staged=True),
    "revoked privilege": schema(INDEXES, dict.fromkeys(PREDICATES, "d => d.other == 1")),
    "revoked membership": "write(3); write(4)",
}


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
def test_warm_plan_follows_a_change_of_the_schema_or_the_privileges(change: str) -> None:
    store = new_store()
    reads = [".first()?.id", ".count()", ".order(desc(.n)).map(.id).toArray()"]
    text = with_values(f"[{', '.join(map(''.join, product(SETS[:4], reads)))}]")
    callers = ["admin", *RESTRICTED[::2]]
    for who in callers:
        assert 200 == outcome(store, text, who)[0]

    if isinstance(request := CHANGES[change], str):
        store.data(request)
    else:
        push(store, request)
    store.data("C.createData({ a: 'p', b: 'p', n: 9, other: 1 }).id")

    for who in callers:
        assert_same_responses(store, text, who)


def test_query_that_changes_the_schema_leaves_no_plan_behind(store: EngineStore) -> None:
    read = "C.where(.other == 1 && .b == 'p').count()"
    index = "{ byB: null, both: { terms: [{ field: '.other' }, { field: '.b' }] } }"
    text = f"[{read}, C.definition.update({{ indexes: {index} }}).name, {read}]"

    assert 200 == outcome(store, text, "admin")[0]
    assert_same_responses(store, text, "admin")
    assert_same_responses(store, read, "admin")


@pytest.mark.slow
def test_schemas_with_the_same_database_and_version_share_no_plan() -> None:
    stores = [new_store(INDEXES), new_store(OTHER_INDEXES)]  # As after a lost leadership.
    assert stores[0].now_us == stores[1].now_us
    for store in stores:
        assert_same_responses(store, "C.where(.a == 'p' && .b == U(1)).map(.id).toArray()", "admin")


def is_within(inner: ReadSet, outer: ReadSet) -> bool:
    ranges = scan_data.merged(outer.ranges)
    return all(conflicts(outer, [key]) for key in inner.points) and all(
        any(low <= start and end <= high for low, high in ranges) for start, end in inner.ranges
    )


@pytest.mark.slow
@pytest.mark.parametrize("who", ["@role/Every", *RESTRICTED[::2]])
def test_read_set_is_within_that_of_planning_with_the_values(store: EngineStore, who: str) -> None:
    rng = Random(0)
    for source, read in sample(product(SETS, READS), 61):
        text = with_values(source + read, *rng.choices(VALUES, k=2))
        reads = scan_data.evaluate(store, text, who)[1].reads
        with unprepared():
            assert is_within(reads, scan_data.evaluate(store, text, who)[1].reads), text


def test_proof_for_an_empty_lookup_reads_only_what_a_call_of_the_index_reads() -> None:
    store = new_store()
    unless_blocked = "d => Seat.pair(Query.identity(), d.b).isEmpty()"
    push(store, schema(INDEXES, dict.fromkeys(PREDICATES, unless_blocked)))

    filtered, called = (
        scan_data.evaluate(store, f"{source}.first()", "@doc/Member/1")[1].reads
        for source in ("C.where(.b == 'new')", "C.byB('new')")
    )

    assert called == filtered


@pytest.mark.slow
@pytest.mark.parametrize("write", [*(f"write({n})" for n in (0, 2, 3, 4)), "C(0)!.delete()"])
def test_write_that_changes_a_prepared_result_conflicts(write: str) -> None:
    store = new_store()
    sources = [*SETS[:4], "C.where(.a == U(1) && .b == y)"]
    reads = [read for read in READS if "paginate" not in read]
    texts = [with_values(source + read) for source, read in product(sources, reads)]
    queries = [*product(texts, ["admin", "@doc/Owner/1", "@doc/Member/1"])]
    before = [scan_data.evaluate(store, *query) for query in queries]
    stored = set(store.world.kv.pairs)

    store.data(write)

    written = [key[:-SUFFIX_BYTES] for key in store.world.kv.pairs.keys() - stored]
    changed = {
        query: conflicts(effects.reads, written)
        for query, (response, effects) in zip(queries, before, strict=True)
        if response.data != scan_data.evaluate(store, *query)[0].data
    }
    assert {True} == set(changed.values()), changed


@pytest.mark.parametrize("source", ["C.where(.a == 'new' && .b == 'new')", "C.newest('new')"])
def test_lookup_that_finds_nothing_conflicts_with_a_new_entry(source: str) -> None:
    store = new_store()
    _, effects = scan_data.evaluate(store, f"{source}.isEmpty()")
    _, created = scan_data.evaluate(store, "C.create({ a: 'new', b: 'new' })")

    assert conflicts(effects.reads, [prefix for prefix, _ in created.writes])


PLACES = [
    "C.where(.a == x && .b == y).nonEmpty()",
    "C.where(.a == x).order(desc(.n)).take(2).toArray()",
    "C.where(.a == x && .n > 1).count()",
    "C.where(.b == x || .b == 1).first()",
    "C.newest(x).sum(.n)",
    "{ let s = C.where(.a == x); s.where(.b == y).first() }",
    "withA(x).count()",
    "U(1)!.count",
]


@pytest.mark.parametrize("place", PLACES)
def test_later_rows_and_requests_choose_no_index(store: EngineStore, place: str) -> None:
    outcome(store, with_values(place), "admin")
    hits = plans.PLAN_LOOKUPS.hits
    text = with_values(f"['q', U(1), 1, true].map(x => {place})", y="1")

    with (
        patch.object(Chooser, "choose", side_effect=AssertionError),
        patch.object(totals, "_cheapest", side_effect=AssertionError),
    ):
        assert 200 == outcome(store, text, "@role/Every")[0]
    assert 1 <= plans.PLAN_LOOKUPS.hits - hits <= 2  # A count asks for totals first.


@pytest.mark.parametrize("place", PLACES)
def test_work_and_response_do_not_depend_on_the_cache(store: EngineStore, place: str) -> None:
    MEMO.clear()
    cold, warm = (measure(store, with_values(place), hints=False) for _ in range(2))
    assert cold == warm


@pytest.mark.parametrize("place", PLACES)
def test_explained_query_uses_the_prepared_plan(store: EngineStore, place: str) -> None:
    outcome(store, with_values(place), "admin")

    with (
        patch.object(Chooser, "choose", side_effect=AssertionError),
        patch.object(totals, "_cheapest", side_effect=AssertionError),
    ):
        assert {None} == causes(store, with_values(place), "admin")


def causes(store: EngineStore, text: str, who: str) -> set[str | None]:
    response = store.query(text, who, commit=False, explain=True)
    return {plan.get("unprepared") for plan in response["stats"]["plans"] if "collection" in plan}


@pytest.mark.parametrize(
    ("text", "who", "cause"),
    [
        ("C.where(.b == null).first()", "admin", "value"),
        ("C.where(.a == null).order(desc(.n)).first()", "admin", "value"),
        ("C.where(.id == '1').first()", "admin", "condition"),
        ("C.where(.a == 1).map(.n).sum()", "admin", "method"),
        ("C.newest('p').where(.n > 1).first()", "admin", "method"),
        ("C.where(.a == 'p' && .b == 'p').first()", "@doc/Owner/1", None),
        ("C.where(.n == 1).first()", "@doc/Owner/1", "role"),
        ("C.all().first()", "@doc/Owner/1", "role"),
        ("asServer(C.all(), 'p')", "admin", "function"),
        ("let s = C.where(.a == 1); at (C(0)!.ts) { s.first() }", "admin", "time"),
    ],
)
def test_plan_names_the_cause_if_it_is_not_prepared(
    store: EngineStore, text: str, who: str, cause: str | None
) -> None:
    assert {cause} == causes(store, text, who)


@pytest.mark.slow
@pytest.mark.parametrize("who", ["admin", "@doc/Owner/1"])
def test_hints_are_those_of_planning_with_the_values(store: EngineStore, who: str) -> None:
    sources = [*SETS, "C.where(.other == 1)", "C.where(.a == x && .other == 1)", "C.all()"]
    differences = []
    with (
        patch.object(hints, "LARGE_SCAN_DOCUMENTS", 3),
        patch.object(selection, "LARGE_SCAN_DOCUMENTS", 3),
    ):
        for source, read in sample(product(sources, [*READS, ".sum(.other)"]), 31):
            text = with_values(source + read)
            prepared = store.query(text, who, commit=False, explain=True)
            with unprepared():
                expected = store.query(text, who, commit=False, explain=True)
            if expected["summary"] != prepared["summary"]:
                differences.append(text)
    assert [] == differences


def test_query_with_more_places_than_it_remembers_still_uses_cached_plans(
    store: EngineStore,
) -> None:
    text = with_values(f"[{', '.join(PLACES)}]")
    expected = outcome(store, text, "admin")
    misses = plans.PLAN_LOOKUPS.misses

    with patch.object(binding, "STATEMENTS_MAX", 1):
        assert expected == outcome(store, text, "admin")
    assert misses == plans.PLAN_LOOKUPS.misses


def test_cached_plan_has_no_value_caller_or_schema_and_is_counted(store: EngineStore) -> None:
    text = with_values(f"[{', '.join(PLACES)}, C.where(.b == 'secret').first()]", "'secret'")
    with patch.object(plans, "MEMO") as memo:
        memo.get.return_value = None
        assert 200 == outcome(store, text, "@doc/Owner/1")[0]

    assert memo.put.call_count >= len(PLACES)
    for (key, plan, size_bytes), _ in memo.put.call_args_list:
        parts = reachable(key, plan)
        private = Schema, CollectionDefinition, Context, Doc, Ref, LambdaCode
        assert [] == [one for one in parts if isinstance(one, private) or one == "secret"]
        assert sum(map(sys.getsizeof, parts)) <= size_bytes


def reachable(*roots: Any) -> list[Any]:
    found: dict[int, Any] = {}
    pending = [*roots]
    while pending:
        one = pending.pop()
        if id(one) not in found and not isinstance(one, type | Enum):
            found[id(one)] = one
            pending += gc.get_referents(one)
    return [*found.values()]
