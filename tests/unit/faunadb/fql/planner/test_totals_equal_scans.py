"""A report has the same result or the same error with totals as with a plain scan.

Aggregates, documents, writes and reports are random. A write that changes the result of a report
must conflict with it.
"""

import json
from collections import Counter
from contextlib import nullcontext
from itertools import product
from math import inf
from random import Random
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql import evaluate
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.catalog import definitions, index_backfill
from faunadb.store.keyspace.keys import SUFFIX_BYTES
from faunadb.store.writes.effects import conflicts
from support.effort import IS_SMALL, seeds
from support.fql import scan_data
from support.fql.column_cache import MODES, cached
from support.fql.engine_store import SECOND_US, EngineStore

pytestmark = pytest.mark.usefixtures("small_batches")

PLAIN_TERMS = ['"a"', '"B"', '"é"', '""', "0", "1", "1.5", "true", "null", 'Date("2020-01-01")']
PLAIN_TERMS += ["R.byId(1)", "R.byId(3)", 'Bytes("AA==")']
ODD_TERMS = ["1.0", "-0.0", "Math.NaN", "[1]", "[]", "{ x: 1 }", "'m'.padEnd(1100, 'm')"]
ODD_TERMS += ["TransactionTime()", 'Time("2020-01-01T00:00:00Z")']
INTEGERS = ["0", "1", "-1", "7", "2147483647", f"{2**63 - 1}", f"-{2**63 - 1}", "null"]
ODD_NUMBERS = ["0.1", "1.0", "1e308", "'1'", "false", "[1]", "R.byId(1)"]
EITHER = "compute either = (d => if (d.a isa String || d.a isa Number) d.a else d.b)"
TERMS = [".a", ".b", ".c", ".d", ".o.x", "mva(.tags)", ".either"]
SUMS = [".n", ".m", ".o.n"]
ELEMENTS = ["d.tags.distinct().toSet()", "(d.tags ?? []).toSet().distinct()", "d.tags.toSet()"]
READERS = ["admin", "admin", "server", "@role/Every", "@role/Some"]
OTHERS = """collection R { history_days 1 }
role Every { privileges C { read; history_read; create; write; delete }; privileges R { read } }
role Some { privileges C { read { predicate (d => d.n != 1) }; history_read } }"""
MIGRATION = """m: Any
  rest: { *: Any }?
  *: Any
  migrations { add .m; add .rest; move_conflicts .rest; backfill .m = 3 }"""


class Scenario:
    def __init__(self, seed: int, outcomes: Counter[str]) -> None:
        self.outcomes = outcomes
        self.rng = rng = Random(seed)
        self.store = EngineStore(typechecked=False)
        self.terms = rng.sample(PLAIN_TERMS, 3)
        self.odd_terms = rng.sample(ODD_TERMS, 2)
        self.odd_share = rng.choice([0, 0.02, 0.1])
        self.indexes: list[tuple[list[str], list[str]]] = []
        self.members = ""
        self.push()
        self.store.data("R.create({ id: 1, x: 1, n: 1 }).id")
        self.times = [self.store.now_us]

    def term(self) -> str:
        is_odd = self.rng.random() < self.odd_share
        return self.rng.choice(self.odd_terms if is_odd else self.terms)

    def number(self) -> str:
        return self.rng.choice(ODD_NUMBERS if self.rng.random() < self.odd_share else INTEGERS)

    def writes(self, count: int) -> str:
        """Return statements, of which several can write the same document."""
        rng, statements = self.rng, []
        for doc_id in rng.choices(range(1, 20), k=count):
            fields = [f"{name}: {self.term()}" for name in "abcd"]
            fields += [f"{name}: {self.number()}" for name in "nm"]
            fields += [f"tags: [{', '.join(self.term() for _ in range(rng.randrange(3)))}]"]
            nested = f"{{ x: {self.term()}, n: {self.number()} }}"
            is_odd = rng.random() < self.odd_share
            fields += [f"o: {rng.choice(['null', 'R.byId(1)']) if is_odd else nested}"]
            if rng.random() < 0.3:
                expiry = self.store.now_us // SECOND_US // 10 * 10 + rng.choice([20, 40])
                fields += [f"ttl: Time.epoch({expiry}, 'seconds')"]
            data, doc = ", ".join(fields), f"C.byId({doc_id})"
            update = f"update({{ {rng.choice(fields)} }})"
            change = rng.choice(["delete()", f"replace({{ {data} }})", update, update])
            statements += [
                f"if ({doc}.exists()) {doc}!.{change} else C.create({{ id: {doc_id}, {data} }})"
            ]
        return "\n".join([*statements, "null"])

    def write(self, count: int) -> None:
        self.store.data(self.writes(count))
        self.times.append(self.store.now_us)

    def define(self, *, staged: bool) -> None:
        """Add two indexes and drop all but one of the others. Some share their totals."""
        rng = self.rng
        self.indexes = self.indexes[-1:]
        for _ in range(2):
            terms = rng.sample(TERMS, rng.choice([0, 1, 1, 2, 2, 5]))
            new = terms, rng.sample(SUMS, rng.randint(0, 3))
            self.indexes.append(self.indexes[0] if self.indexes and rng.random() < 0.2 else new)
        self.push(staged=staged)

    def push(self, *, staged: bool = False) -> None:
        lines = ["history_days 1", EITHER, self.members]
        for number, (terms, sums) in enumerate(self.indexes):
            values = self.rng.choice(["", "", "values [.n];", "values [mva(.tags)];"])
            aggregates = ", ".join(["count", *(f"sum({path})" for path in sums)])
            parts = f"terms [{', '.join(terms)}]; {values} aggregates [{aggregates}]"
            lines.append(f"index i{number} {{ {parts} }}")
        text = "\n".join([OTHERS, "collection C {", *lines, "}"])
        response = self.store.schema(SchemaRequest("update", (("main.fsl", text),), staged=staged))
        assert 200 == response["status"], response

    def selection(self, number: int, terms: list[str]) -> str:
        rng = self.rng
        if rng.random() < 0.3:
            return f"C.i{number}({', '.join(self.term() for _ in terms)})"
        source = rng.choice(["C.all()"] * 8 + ["C.all().reverse()", "C.all({ from: 5 })"])
        for path in rng.sample(terms, rng.randint(0, len(terms))):
            one, other, field = self.term(), self.term(), "d" + path.replace(".x", "?.x")
            forms = [f"{field} == {one}"] * 4 + [f"[{one}, {other}].includes({field})"]
            forms += [f"{field} == {one} || {field} == {other}", f"{field} != {one}"]
            if path.startswith("mva"):
                forms = [f"d.tags.includes({one})", f"d.tags.includes({one}) || d.tags.includes(0)"]
            source += f".where(d => {rng.choice(forms)})"
        return source

    def query(self) -> str:
        rng = self.rng
        number = rng.randrange(len(self.indexes))
        terms, sums = self.indexes[number]
        source, path = self.selection(number, terms), rng.choice(sums or SUMS)
        key = rng.choice(terms or [".a"]).replace("mva(.tags)", ".tags")
        fields = f"s: Set.sum({path}), c: Set.count({path}), a: Set.average({path})"
        reads = [".count()", f".sum({path})", f".average({path})", f".map({path}).sum()"]
        reads += [f".groupBy({key}).toArray()", f".groupBy({key}, {{ {fields} }}).toArray()"]
        reads += [f".flatMap(d => {rng.choice(ELEMENTS)}).groupBy(e => e).toArray()"]
        read, past = rng.choice(reads), f"at (Time.epoch({rng.choice(self.times)}, 'microseconds'))"
        forms = [source + read] * 3 + [
            f"{past} {{ {source}{read} }}",
            f"let s = {past} {{ {source} }}\ns{read}",
            f"let s = {source}\n{past} {{ s{read} }}",
            f"{self.writes(4)}\n{source}{read}",
        ]
        return rng.choice(forms)

    def check(self, count: int) -> None:
        for _ in range(count):
            self.compare(self.query(), self.rng.choice(READERS))

    def compare(self, text: str, who: str) -> None:
        store = self.store
        with store.as_worker() if self.rng.random() < 0.5 else nullcontext():
            planned = store.query(text, who, commit=False, form="tagged", explain=True)
        store.now_us -= SECOND_US
        with patch.object(evaluate, "IndexPlanner", Planner):
            plain = store.query(text, who, commit=False, form="tagged")
        assert "invalid_query" not in str(plain["data"]), plain
        assert _outcome(plain) == _outcome(planned), (who, text, self.indexes)
        operations = {plan["operation"] for plan in planned["stats"].get("plans", ())}
        if "aggregates" in operations:
            self.outcomes["totals" if len(operations) == 1 else "totals, then a scan"] += 1
        self.outcomes["all"] += 1

    def check_conflicts(self) -> None:
        """Commit a small write after some reports have been evaluated as long writes are."""
        store = self.store
        texts = [text for _ in range(6) if "create" not in (text := self.query())]
        before = [scan_data.evaluate(store, text) for text in texts]
        stored = set(store.world.kv.pairs)
        self.write(1)
        written = [key[:-SUFFIX_BYTES] for key in store.world.kv.pairs.keys() - stored]
        for text, (response, effects) in zip(texts, before, strict=True):
            has_expired = (effects.valid_before or inf) <= store.now_us + SECOND_US
            if response.http_status == 200 and not has_expired:
                is_valid = not conflicts(effects.reads, written)
                self.outcomes["valid" if is_valid else "conflict"] += 1
                assert not is_valid or response.data == scan_data.evaluate(store, text)[0].data


def _outcome(response: dict[str, Any]) -> str:
    return json.dumps(response["data"] if response["status"] == 200 else response["data"]["code"])


def run_scenario(seed: int, outcomes: Counter[str]) -> None:
    scenario = Scenario(seed, outcomes)
    scenario.write(14)
    for is_last in (False, True):
        is_staged = scenario.rng.random() < 0.4
        scenario.members = MIGRATION if is_last and seed % 2 else ""
        with (
            patch.object(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1 if seed % 3 else 100),
            patch.object(index_backfill, "STEP_VISITED_MAX", 8),
        ):
            scenario.define(staged=is_staged)
            scenario.write(3)
            while scenario.store.build_step():
                scenario.write(1)
        if is_staged:
            assert 200 == scenario.store.schema(SchemaRequest("commit"))["status"]
        for _ in range(2):
            scenario.write(5)
            scenario.check(10)
        scenario.check_conflicts()


@pytest.mark.generated
def test_reports_from_totals_equal_plain_scans() -> None:
    outcomes = Counter[str]()
    for seed in seeds(2, 10, 120):
        run_scenario(seed, outcomes)
    if not IS_SMALL:
        assert outcomes["totals"] > outcomes["all"] / 6, outcomes
        assert {"totals, then a scan", "valid", "conflict"} <= set(+outcomes), outcomes


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(1, 6, 15))
def test_reports_from_totals_equal_scans_of_a_column_cache(seed: int) -> None:
    with cached(Random(seed), MODES[seed % len(MODES)]):
        run_scenario(seed, Counter())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("terms", ["mva(.tags)", ".a, mva(.tags)", "mva(.tags), mva(.b)"])
def test_groups_of_elements_equal_plain_scans(terms: str) -> None:
    outcomes = Counter[str]()
    scenario = Scenario(0, outcomes)
    scenario.members = f"index i {{ terms [{terms}]; aggregates [count] }}"
    scenario.push()
    scenario.store.data("C.create({ a: 1, b: [1, 2], tags: ['a', 1, 0] }); C.create({ id: 1 }).id")
    arrays = [f"[{one}, {one}, 'a']" for one in PLAIN_TERMS + ODD_TERMS] + ["[0, -0.0]"]
    for tags, a in [*product(["[]", "null", "'a'"], ["1", "[1]"]), *product(arrays, ["1"])]:
        scenario.store.data(f"C(1)!.replace({{ a: {a}, tags: {tags} }}).id")
        for source in ("all()", "where(.a == 1)", "where(.tags?.includes('a'))"):
            for elements, key in [*product(ELEMENTS, ["e"]), (ELEMENTS[0], "e == 1")]:
                text = f"C.{source}.flatMap(d => {elements}).groupBy(e => {key}).toArray()"
                scenario.compare(text, "server")

    assert (outcomes["totals"] > 20) == ("mva(.b)" not in terms), outcomes
