"""Ordinary queries stay on the event loop, and costly regular expressions do not."""

import re
import time
from collections.abc import Iterator
from functools import partial
from itertools import product
from random import Random
from timeit import timeit
from unittest.mock import Mock, patch

import msgspec
import pytest

from faunadb.fql import evaluate
from faunadb.fql.planner.choice import Chooser
from faunadb.fql.runtime.budget import OverBudget
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.stdlib import regex
from faunadb.fql.stdlib.regex.cost import is_quick
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.requests import Caller, Fql, Query
from support.effort import FIRST_SEED, by_effort
from support.fql.engine_store import EngineStore

VALUES = [
    "1",
    "1.0",
    "0",
    "-0.0",
    "'1'",
    "true",
    "null",
    "[1]",
    "Time.epoch(1, 'seconds')",
    "U(1)",
    "U(2)",
]


@pytest.fixture(scope="module")
def store() -> EngineStore:
    store = EngineStore(typechecked=False)
    store.data("""
        Collection.create({ name: "U", constraints: [{ check: {
          name: "valid", body: "u => u.text.matches(u.pattern).length > 0" } }] })
        Collection.create({ name: "C", constraints: [{ unique: ["a", "b"] }],
          indexes: { byA: { terms: [{ field: "a" }] } } })""")
    store.data("U.create({ id: 1, text: 'a', pattern: 'a' })")
    store.data(
        f"[{', '.join(VALUES * 2)}].entries().forEach(e => C.create({{ a: e[1], b: e[0] }}))"
    )
    return store


def run_on_loop(store: EngineStore, query: str, now_s: object = float, **arguments: str) -> None:
    body = msgspec.json.encode({"query": query, "arguments": arguments})
    with store.world.kv.read() as stored:
        reader, ts = MeteredReader(stored, now_s), store.now_us + 1
        schema_of = partial(store.world.schemas.at, stored, ts=ts)
        view = store.engine.view(reader, schema_of, ts, store.world.ids.generate)
        response, _ = store.engine.execute(Query(Fql(body), Caller()), view, reader.budget)
    assert 200 == response.http_status, response


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        (r"^[^@\s]+@[^@\s]+\.[^@\s]+$", "firstname.lastname@department.example.com"),
        (r"^[\w.%+-]+@[\w.-]+\.[a-zA-Z]{2,}$", "firstname.lastname@department.example.com"),
        (r"[^@]+@[^@]+", "firstname.lastname@department.example.com"),
        (r".+@.+", "first.last@example.com"),
        (r"^[a-z0-9]+(-[a-z0-9]+)*$", "a-slug" * 30),
        (
            r"(?i)^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$",
            "123e4567-e89b-12d3-a456-426614174000",
        ),
        (r"^\+?\d{7,15}$", "+4912345678"),
        (r"^(draft|done|open)$", "done"),
        (r"^https?://\S+$", "https://example.com/" + "a" * 200),
        (r"^(?=.*\d)(?=.*\p{Upper}).{8,}$", "Correct horse 1"),
        (r"\bword\b", "a word " * 200),
    ],
    ids=lambda value: value[:20],
)
def test_ordinary_check_constraint_runs_on_loop(
    store: EngineStore, pattern: str, text: str
) -> None:
    run_on_loop(store, "U.create({ text: text, pattern: pattern })", text=text, pattern=pattern)


@pytest.mark.parametrize(
    "query",
    [
        "Time.now().startOf('week', 'Europe/Berlin').toDate().toTime()",
        "'Two printers jammed'.highlights('printer')",
        "'Hello, World'.replaceAllRegex('[^a-z]+', '-').splitRegex('-')",
    ],
)
def test_ordinary_built_in_runs_on_loop(store: EngineStore, query: str) -> None:
    run_on_loop(store, query)


@pytest.mark.parametrize(
    "pattern",
    [
        "(a+)+b", "(a|aa)*b", "(a*)*b", "(?i)(ab|Ab)*c", "(?iu)(kb|\u212ab)*c", "(é|[^a]é)*b",
        "a*a*a*a*a*b", "a?" * 30 + "b", "(|)" * 30 + "b", "(?=(a+)+b)", r"(a*)\1b", "(){999999999}",
        r"\p{L}", r"[\x00-\uffff]" * 9, r"((?>[\x00-\uffff])){0}", "[ĀĂĄ]" * 50, "a" * 300, "(",
    ],
    ids=lambda pattern: pattern[:20],
)  # fmt: skip
def test_costly_pattern_is_not_even_compiled_on_loop(store: EngineStore, pattern: str) -> None:
    with patch.object(regex, "compile_pattern", None), pytest.raises(OverBudget):
        run_on_loop(store, "text.matches(pattern)", text="a" * 60, pattern=pattern)


@pytest.mark.parametrize(
    "call", ["splitRegex('a')", "replaceAllRegex('a', '')", "split('').map(.matches('a'))"]
)
def test_time_is_checked_before_each_search(store: EngineStore, call: str) -> None:
    search = Mock(wraps=re.compile("a").search)
    compiled = Mock(return_value=Mock(search=search))

    with patch.object(regex, "compile_pattern", compiled), pytest.raises(OverBudget, match="time"):
        run_on_loop(store, f"text.{call}", lambda: search.call_count, text="a" * 30)

    assert search.call_count <= 4


def pattern_parts(rng: Random, depth: int) -> Iterator[str]:
    for _ in range(rng.randint(1, 4)):
        if depth and rng.random() < 0.4:
            sides = ("".join(pattern_parts(rng, depth - 1)) for _ in range(rng.randint(1, 2)))
            yield f"({rng.choice(['', '', '?:', '?=', '?!', '?i:'])}{'|'.join(sides)})"
        else:
            yield rng.choice(["a", "a", "b", "A", ".", "[ab]", "[^b]", r"\B", "()"])
        yield rng.choice(["", "", "", "*", "+", "?", "*?", "{2}", "{0,9}"])


@pytest.mark.generated
def test_admitted_patterns_need_little_cpu_time() -> None:
    rng, cpu_s = Random(FIRST_SEED + 15), partial(timeit, timer=time.thread_time, number=1)
    limit_s = 5 * cpu_s("sum(n * n for n in range(100_000))")
    for _ in range(by_effort(5, 15, 1000)):
        pattern = "".join([rng.choice(["", "^"]), *pattern_parts(rng, 2), "c"])
        if chars := next((n for n in (3839, 255, 63, 31, 15) if is_quick(pattern, n)), 0):
            for unit in ("a", "b", "ab", "aab"):
                search = partial(regex.compile_pattern(pattern, "").search, (unit * chars)[:chars])
                assert cpu_s(search) < limit_s, (pattern, unit, chars)


@pytest.mark.sampled(3)
@pytest.mark.parametrize("value", VALUES)
def test_filter_on_the_terms_of_an_index_equals_a_scan(store: EngineStore, value: str) -> None:
    conditions = [".a == v", ".b == 1 && .a == o.v", ".a == v && .a == 1"]
    for condition, source in product(conditions, ["C", "C.all().reverse()"]):
        text = f"""let v = {value}; let o = {{ v: v }}; C.create({{ id: 5, a: v, b: 99 }})
            {source}.where({condition}).map(.b).toArray()"""
        planned = store.query(text, commit=False, hints=False)
        with patch.object(evaluate, "IndexPlanner", Planner):
            assert store.data(text, commit=False) == planned["data"]


def test_filter_on_the_terms_of_an_index_needs_no_choice(store: EngineStore) -> None:
    with patch.object(Chooser, "choose", None):
        assert 9 == store.data("let u = U(1); C.firstWhere(.b == 9 && .a == u).b", hints=False)
