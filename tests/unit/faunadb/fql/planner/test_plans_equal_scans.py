"""A query has the same result with the planner as with plain scans.

Schemas, documents, roles and queries are random. The only accepted difference is that an error of
the plain scan disappears. A write that changes the result of a planned query must conflict with it.
Asking for hints or plans changes neither the plan nor the reads.
"""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from math import inf
from random import Random
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from faunadb.fql import evaluate
from faunadb.fql.executor.search import SearchSet
from faunadb.fql.lookups import merging, racing, reading, skipping
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.catalog import definitions, index_backfill
from faunadb.store.keyspace.keys import SUFFIX_BYTES
from faunadb.store.writes.effects import conflicts
from support.effort import IS_SMALL, seeds
from support.fql import scan_data
from support.fql.column_cache import MODES, cached
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.skip_scans import counted_skip_scans
from support.fql.work import measure

pytestmark = pytest.mark.usefixtures("small_batches")

LONG = "m" * 300  # Index keys hold only the beginning of this string.
FAMILIES = [
    ["0", "0.0", "-0.0", "1", "1.0", "1.5", "-1", "2", "Math.NaN", "Math.Infinity"],
    ["9007199254740992", "9007199254740993", "9007199254740992.0", "1", "true"],
    ['"a"', '"B"', '"b"', '"ab"', '"é"', '"z"', '""', '"1"', f'"{LONG}a"', f'"{LONG}B"'],
    ['"a"', '"A"', '"aB"', '"Ab"', '"\uff21"', '"😀"', '"a😀"', '"01"', '"+1"', "null"],
    ['R.byId("1")', 'R.byId("3")', "C.byId(1)", '"1"', '"01"', "1", '{ id: "1" }', "null"],
    ['Time("2020-01-01T00:00:00Z")', 'Time("2999-01-01T00:00:00Z")', "TransactionTime()"],
    ['Time("2020-01-01T00:00:00Z")', 'Time("1960-01-01T00:00:00Z")', "TransactionTime()"],
    ['Date("2020-01-01")', 'Date("2021-01-01")', "true", "false", 'Bytes("AA==")'],
    ['R.byId("1")', 'R.byId("2")', 'R.byId("3")', "null"],  # The third one does not exist.
    ["null", "[]", "[1]", '["a", ["b"]]', "[1.0, 1, 2]", "{ x: 1 }", '{ x: "a" }'],
]
PATHS = [".a", ".a", ".a", ".b", ".b", ".b", ".c", ".tags", ".o.x", ".a.x", ".twice"]
ODD_TAGS = ["'ab'", "[['a', 1]]", "null", "1"]
ODD_OBJECTS = ["R.byId(1)", "R.byId(2)", "null", "'x'"]
READERS = ["admin", "admin", "server", "@role/Some", "@role/Every", "@doc/R/1", "@doc/R/1"]
OWN_VALUES = ["Query.identity()", "Query.identity()!.x", "Query.identity()!.id", "R(3)", "R(3)!.x"]
SETUP = """
  Collection.create({ name: "R", history_days: 1 })
  Collection.create({
    name: "C", history_days: 1,
    computed_fields: { twice: {
      body: "d => if (d.a isa String) d.a.x else if (d.a isa Number) d.a else d.b" } } })
  Role.create({ name: "Every", privileges: ["C", "R"].map(name =>
    { resource: name, actions: { read: true, history_read: true, create: true, write: true } }) })
  Role.create({ name: "Some", privileges: [
    { resource: "C", actions: { read: "d => d.shown", history_read: "d => d.c != 1" } },
    { resource: "R", actions: { read: "d => d.id == 1" } }] })
  null"""
MIGRATION = """C.definition.update({
  fields: { c: { signature: "Any" }, rest: { signature: "{ *: Any }?" } }, wildcard: "Any",
  migrations: [{ add: { field: ".c" } }, { add: { field: ".rest" } },
    { move_conflicts: { into: ".rest" } }, { backfill: { field: ".c", value: "1" } }] }).name"""
STAGED = "collection R {}\ncollection C { index i0 { terms [.b] }; index i9 { values [.a, .c] } }"


class Scenario:
    def __init__(self, seed: int, outcomes: Counter[str]) -> None:
        self.outcomes = outcomes
        self.rng = rng = Random(seed)
        self.store = EngineStore(typechecked=False)
        pool = [value for family in rng.sample(FAMILIES, rng.randint(1, 3)) for value in family]
        self.values = rng.sample(pool, min(len(pool), rng.randint(3, 7)))
        self.irregular_share = rng.choice([0, 0, 0.05])
        self.indexes: list[tuple[list[str], list[str]]] = []
        self.times: list[int] = []
        self.store.data(SETUP)
        self.store.data("R.create({ id: 1, x: 1 }); R.create({ id: 2, x: 'a' }); null")

    def value(self, path: str = "") -> str:
        if path == ".ts":
            return f"Time.epoch({self.rng.choice(self.times)}, 'microseconds')"
        return self.rng.choice(["1", "1.0", "2", "'a'", "'b'"] if path == ".tags" else self.values)

    def writes(self, count: int) -> str:
        rng, statements = self.rng, []
        for doc_id in rng.sample(range(1, 25), count):
            tags = ", ".join(self.value(".tags") for _ in range(rng.randrange(4)))
            fields = [f"{name}: {self.value()}" for name in "abc" if rng.random() < 0.9]
            odd = rng.random() < self.irregular_share
            fields += [f"tags: {rng.choice(ODD_TAGS) if odd else f'[{tags}]'}"]
            odd = rng.random() < self.irregular_share
            fields += [f"o: {rng.choice(ODD_OBJECTS) if odd else f'{{ x: {self.value()} }}'}"]
            fields += [f"words: '{' '.join(rng.choices(['red', 'read', 'blue'], k=3))}'"]
            fields += [f"shown: {json.dumps(rng.random() < 0.7)}"]
            if rng.random() < 0.15:
                fields += [f"ttl: Time.epoch({self.store.now_us + 40 * SECOND_US}, 'microseconds')"]
            data, doc = ", ".join(fields), f"C.byId({doc_id})"
            change = "delete()" if rng.random() < 0.2 else f"replace({{ {data} }})"
            create = f"C.create({{ id: {doc_id}, {data} }})"
            statements.append(f"if ({doc}.exists()) {doc}!.{change} else {create}")
        return "\n".join([*statements, "null"])

    def write(self, count: int) -> None:
        self.store.query(self.writes(count))  # It may violate a unique constraint.
        self.times.append(self.store.now_us)

    def define(self) -> None:
        """Replace the indexes. The previous ones still inspire queries."""
        rng, indexes = self.rng, {}
        for number in range(rng.randint(2, 4)):
            terms = rng.sample(PATHS, rng.choice([0, 0, 1, 1, 1, 1, 2, 2, 4]))
            values = rng.sample([*PATHS, ".ts"], rng.randint(not terms, 2))
            self.indexes.append((terms, values))
            indexes[f"i{number}"] = {
                "terms": [{"field": p, "mva": p == ".tags" or rng.random() < 0.2} for p in terms],
                "values": [
                    {"field": p, "order": rng.choice(["asc", "desc"]), "mva": rng.random() < 0.1}
                    for p in values
                ],
            }
        self.search_terms = rng.sample([".c", ".tags", ".o.x"], rng.randint(0, 1))
        text_index = {
            "terms": [{"field": p, "mva": p == ".tags"} for p in self.search_terms],
            "text": [{"field": ".words"}],
        }
        self.named = self.indexes[-len(indexes) :]
        self.store.data("C.definition.update({ indexes: null }).name")
        if "TransactionTime()" not in self.values:
            indexes["search"] = text_index
        self.store.data(f"C.definition.update({{ indexes: {json.dumps(indexes)} }}).name")
        self.define_roles()
        if rng.random() < 0.3:
            self.indexes.append(([".a", ".b", ".c"], []))
            self.store.query("C.definition.update({ constraints: [{ unique: ['a', 'b', 'c'] }] })")

    def define_roles(self) -> None:
        """Give the identity `R(1)` two roles, whose predicates the indexes inspire."""
        for name in ("First", "Second"):
            predicates = [self.predicate() for _ in range(2)]
            actions = dict(zip(("read", "history_read"), predicates, strict=True))
            is_idle = name == "Second" and self.rng.random() < 0.5
            privileges = [{"resource": "C", "actions": {} if is_idle else actions}]
            self.store.data(
                "Role.byName(name)?.delete()\n"
                "Role.create({ name: name, membership: { resource: 'R' }, privileges: all }).name",
                name=name,
                all=privileges,
            )

    def predicate(self) -> str:
        rng = self.rng

        def test() -> str:
            terms, values = rng.choice(self.named)
            path = (terms or values)[0]
            if rng.random() < 0.3:
                own = rng.choice(OWN_VALUES)
                return f"d.tags.includes({own})" if path == ".tags" else f"d{path} == {own}"
            return self.condition(path, is_term=bool(terms))

        one, other, guard = test(), test(), f"Query.identity()!.x == {rng.randint(1, 2)}"
        forms = [one] * 3 + [f"{one} && d.shown", f"{one} || {other}", f"{guard} || {one}"]
        forms += [f"if ({guard}) {one} else {other}", f"if (d.shown) {one} else {other}"]
        return f"d => {{ {self.variables()}{rng.choice(forms)} }}"

    def condition(self, path: str, *, is_term: bool) -> str:
        rng = self.rng
        one, other = self.value(path), rng.choice([self.value(path), "v", "box.v"])
        field = "d" + path.replace(".x", rng.choice([".x", "?.x", "?.x"]))
        forms = [f"{field} == {one}", f"{other} == {field}", f"[{one}, {other}].includes({field})"]
        forms += [f"({field} == {one} || {field} == {other})"]
        forms += [f"{field} == (box.none ?? {one})", f"(v == null || {field} == {one})"]
        if rng.random() < 0.3:
            forms += [f"{field} == null", f"{field}?.id == {rng.choice(['1', 'R(3).id', one])}"]
            forms += [f"{field} == R(1).id", f"{field}! == {one}"]
        if path == ".tags" or rng.random() < 0.1:
            forms = [f"{field}.includes({one})"]
        if not is_term:
            above, below = rng.choice([">", ">="]), rng.choice(["<", "<="])
            forms += [f"{field} {above} {one}", f"{one} {above} {field}", f"{field} != {one}"]
            forms += [f"{field} {above} {one} && {field} {below} {other}"]
            forms += [f"{field}?.startsWith({one})"]
        return rng.choice(forms)

    def indexed_condition(self) -> str:
        terms, values = self.rng.choice(self.named)
        return self.condition((terms or values)[0], is_term=bool(terms))

    def selection(self, number: int) -> str:
        rng = self.rng
        terms, values = self.indexes[number]
        given = terms if rng.random() < 0.7 else terms[: rng.randint(0, 3)]
        given = given[rng.random() < 0.25 :]  # A skip scan supplies the first term.
        parts = [self.condition(path, is_term=True) for path in given]
        others = [self.indexed_condition() for _ in range(2)]
        source = rng.choice(["C.all()"] * 6 + ["C.all().reverse()", "C.all({ from: 5 })"])
        named = number - len(self.indexes) + len(self.named)
        if rng.random() < 0.3 and (terms, values) in self.named[named : named + 1]:
            source = f"C.i{named}({', '.join(map(self.value, terms))})"
            source, parts = source + rng.choice(["", ".reverse()"]), []
        elif rng.random() < 0.15:
            arguments = [*map(self.value, self.search_terms)] if rng.random() < 0.5 else []
            arguments.append(rng.choice(["'red'", "'red blue'", "'re', { prefix: true }"]))
            source = f"C.search({', '.join(arguments)})"
            parts = [self.condition(path, is_term=True) for path in self.search_terms]
            parts = parts * rng.randint(0, 1)
        parts += rng.choice([[], [], [], others[:1], [f"({' || '.join(others)})"]])
        parts += [self.condition(path, is_term=False) for path in values if rng.random() < 0.5]
        extras = [
            "d.shown",
            "d.id == 7",
            "[3, '7', 11, 99].includes(d.id)",
            "d.c * 2 > 0",
            "d.c != d.b",
            self.condition(".c", is_term=False),
        ]
        parts += rng.sample(extras, rng.random() < 0.3)
        rng.shuffle(parts)
        joint = rng.choice([" && ", " && ", ").where(d => "])
        return f"{source}.where(d => {joint.join(parts)})" if parts else source

    def set(self) -> str:
        rng = self.rng
        number = rng.randrange(max(0, len(self.indexes) - 5), len(self.indexes))
        text, values = self.selection(number), self.indexes[number][1]
        if values and rng.random() < 0.6:
            other = self.selection(number)
            joined = [f"{text}.concat({other})", f"[{text}, {other}].toSet().flatMap(s => s)"]
            fields = rng.choice([values, values[:1], values[1:] or values])
            keys = [path + rng.choice(["", "", "", "?.collationKey()"]) for path in fields]
            orderings = [f"{rng.choice(['asc', 'desc'])}({key})" for key in keys]
            text = f"{rng.choice([text, text, *joined])}.order({', '.join(orderings)})"
        return text + rng.choice(["", "", "", ".reverse()", ".take(3)", ".drop(1)"])

    def variables(self) -> str:
        return f"let v = {self.value()}\nlet box = {{ v: {self.value()} }}\n"

    def query(self) -> str:
        rng, source = self.rng, self.set()
        past = f"at ({self.value('.ts')})"
        reads = [".map(.id).toArray()"] * 4 + [".count()", ".first()?.id", ".last()?.id"]
        reads += [".firstWhere(d => d.b == v)?.id", ".map(d => [d.a, d.b, d.tags]).toArray()"]
        reads += [f".map({rng.choice(PATHS)}).distinct().toArray()"] * 2
        reads += [".groupBy(.b, { low: Set.min(.c) }).toArray()", ".isEmpty()"]
        reads += [".take(2).map(.id).paginate().data"]
        field = rng.choice([path for _, values in self.named for path in values[:1]] or PATHS)
        reads += [f".max({field})", f".map({field}).min()", f".map({field}).order().toArray()"]
        late = f"d => {self.indexed_condition()}"
        reads += [f".any({late})", f".lastWhere({late})?.id", f".where({late}).map(.id).toArray()"]
        reads += [f".every({late})", f".toArray().where({late}).map(.id)"]
        update = "d => d.update({ a: v, b: box.v, visits: (d.visits ?? 0) + 1 })"
        read, test = rng.choice(reads), f"d => {self.condition('.a', is_term=True)}"
        forms = [source + read] * 6 + [
            f"{past} {{ {source}{read} }}",
            f"[v, box.v, v, {self.value()}].map(v => {source}{read})",
            f"let s = {past} {{ {source} }}\ns.where({test}){read}",
            f"let s = {source}\nlet t = {past} {{ s.where({test}) }}\nt{read}",
            f"{self.writes(3)}\n{source}{read}",
            f"{source}.forEach({update})\n[{source}{read}, C.all().map(.visits).toArray()]",
        ]
        return self.variables() + rng.choice(forms)

    def both(self, text: str, who: str) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the responses of the planner and of plain scans, at the same time."""
        store = self.store
        explain = self.rng.random() < 0.2
        with (
            store.as_worker() if self.rng.random() < 0.6 else nullcontext(),
            patch.object(evaluate, "plan_text", self._count_operations),
        ):
            planned = store.query(text, who, commit=False, hints=False, explain=explain)
        store.now_us -= SECOND_US
        with patch.object(evaluate, "IndexPlanner", Planner):
            return planned, store.query(text, who, commit=False)

    def _count_operations(self, reads: Iterable[tuple[str, str, str]]) -> str:
        self.outcomes.update(operation for operation, _, _ in reads)
        return ""

    def check(self, count: int) -> None:
        for _ in range(count):
            text, who = self.query(), self.rng.choice(READERS)
            planned, plain = self.both(text, who)
            assert plain["data"] is None or "invalid_query" not in str(plain["data"]), plain
            if plain["status"] == 200:
                assert plain["data"] == planned["data"], (who, text, self.named)
                if plain["data"] and planned["stats"]["read_ops"] < plain["stats"]["read_ops"]:
                    self.outcomes["found with fewer reads"] += 1
            assert planned["status"] < 500
            self.outcomes["all"] += 1

    def check_hints(self) -> None:
        """Run a query without hints, with them and with its plans. Some operands read documents."""
        rng, store = self.rng, self.store
        operand = rng.choice(["box.v", "R(1)?.x", "held?.x"])
        text = "let held = R(1)\n" + self.query().replace("box.v", operand)
        who = rng.choice(READERS)
        found = []
        with store.as_worker() if rng.random() < 0.6 else nullcontext():
            store.query("null", who, commit=False)  # The authentication is now cached.
            now_us = store.now_us
            for hints, explain in ((False, False), (True, False), (False, True)):
                store.now_us = now_us
                work = measure(store, text, who, hints=hints, explain=explain)
                found.append((work.plan, work.documents, work.response["data"]))
        assert [found[0]] * 3 == found, (who, text, self.named)

    def check_conflicts(self) -> None:
        """Commit a small write after some queries have been evaluated as long writes are."""
        store, rng = self.store, self.rng
        texts = [self.query() for _ in range(8)]
        before = [scan_data.evaluate(store, text) for text in texts]
        stored = set(store.world.kv.pairs)
        field = f"{rng.choice(['a', 'b', 'c'])}: {self.value()}"
        update = f"C.byId({rng.randrange(1, 25)})?.update({{ {field} }})\nnull"
        store.query(rng.choice([update, self.writes(1), "R.byId(2)?.delete()"]))
        written = [key[:-SUFFIX_BYTES] for key in store.world.kv.pairs.keys() - stored]
        for text, (response, effects) in zip(texts, before, strict=True):
            has_expired = (effects.valid_before or inf) <= store.now_us + SECOND_US
            if response.http_status == 200 and not has_expired:
                is_valid = not conflicts(effects.reads, written)
                self.outcomes["valid" if is_valid else "conflict"] += 1
                if is_valid:
                    again, _ = scan_data.evaluate(store, text)
                    assert response.data == again.data or again.http_status != 200, text

    def check_pages(self) -> None:
        """Replace the indexes between the pages of a set."""
        source, who = self.set(), self.rng.choice(READERS)
        start = f"{self.variables()}{source}.map(.id)"
        _, plain = self.both(f"{start}.toArray()", who)
        if plain["status"] != 200:
            return
        self.store.now_us -= SECOND_US  # A document could expire in between.
        text, found = f"{start}.paginate(2)", []
        while text:
            page, plain_page = self.both(text, who)
            if page["status"] != 200:  # A page may look at more documents than it returns.
                assert plain_page["status"] != 200, (who, start)
                return
            found += page["data"]["data"]
            text = page["data"].get("after") and f"Set.paginate('{page['data']['after']}')"
            if (
                self.rng.random() < 0.3
                and not re.search(r"C\.(i\d|search)", source)
                and "@doc" not in who
            ):
                self.define()
        assert plain["data"] == found, (who, start)


@pytest.fixture(autouse=True)
def small_batches() -> Iterator[None]:
    """Let a few documents reach the code for large lookups."""
    with (
        patch.multiple(reading, FIRST_ENTRIES=4, SORTED_IDS_MAX=6),
        patch.object(racing, "SORTED_MAX", 4),
        patch.object(merging, "RUN_MAX", 5),
        patch.multiple(skipping, TERMS_MAX=7, ENTRIES_PER_TERM_MIN=2),
    ):
        yield


@pytest.fixture(autouse=True)
def true_read_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Report the reads of every caller, so that those of plans and scans can be compared."""
    reported = evaluate.reported_stats

    def with_reads(rt: Any, steps: int) -> evaluate.Stats:
        return replace(reported(rt, steps), read_ops=rt.reads)

    monkeypatch.setattr(evaluate, "reported_stats", with_reads)


@pytest.fixture(autouse=True)
def equal_word_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a search that omits its terms count its words among all documents, with any plan.

    It normally counts within the terms that `where` supplies, which only the planner knows.
    """
    weigh = SearchSet.weigh

    def weigh_equally(source: SearchSet, rt: Any, search: Any, after: Any, lookups: Any) -> Any:
        return weigh(source, rt, search, after, None if source.terms is None else lookups)

    monkeypatch.setattr(SearchSet, "weigh", weigh_equally)


def run_scenario(seed: int, outcomes: Counter[str]) -> None:
    scenario = Scenario(seed, outcomes)
    scenario.write(12)
    with (
        patch.object(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1 if seed % 3 == 0 else 100),
        patch.object(index_backfill, "STEP_VISITED_MAX", 8),
    ):
        scenario.define()
        while scenario.store.build_step():
            scenario.write(2)
            scenario.check(2)
    for round_number in range(2):
        scenario.write(8)
        if round_number and seed % 2:
            outcomes["migrated"] += scenario.store.query(MIGRATION)["status"] == 200
        scenario.check(15)
        scenario.check_conflicts()
    for _ in range(6):
        scenario.check_pages()
    if seed % 2 == 0:
        request = SchemaRequest("update", (("main.fsl", STAGED),), staged=True)
        response = scenario.store.schema(request)
        assert response["status"] == 200, response
        scenario.write(4)
        scenario.check(6)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(1, 12, 48))
def test_planned_queries_equal_plain_scans_with_a_column_cache(seed: int) -> None:
    with cached(Random(seed), MODES[seed % len(MODES)]):
        run_scenario(seed, Counter())


@pytest.mark.generated
def test_planned_queries_equal_plain_scans() -> None:
    outcomes = Counter[str]()
    with counted_skip_scans() as counts:
        for seed in seeds(4, 36, 150):
            run_scenario(seed, outcomes)
    assert counts["skip scans"] > outcomes["all"] / 50, (counts, outcomes)
    if not IS_SMALL:
        assert outcomes["found with fewer reads"] > outcomes["all"] / 12, outcomes
        expected = {
            "scan",
            "index",
            "merge",
            "text search",
            "id range",
            "valid",
            "conflict",
            "migrated",
        }
        assert expected <= set(+outcomes), outcomes


@pytest.mark.sampled(1)
@pytest.mark.generated
@pytest.mark.parametrize("seed", seeds(3, 12, 50))
def test_hints_and_plans_change_neither_the_plan_nor_the_reads(seed: int) -> None:
    scenario = Scenario(seed, Counter())
    scenario.write(20)
    scenario.define()
    for _ in range(25):
        scenario.check_hints()
