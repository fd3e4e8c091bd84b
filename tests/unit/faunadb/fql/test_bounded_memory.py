"""An evaluation on the event loop has bounded memory, whatever it does (safety rule 29).

The functions, operators, syntax nodes and formats come from the product's own tables. A new
function is therefore tested without any change here, unless it needs a new entry in `SAMPLES`.
Evaluations run with a clock that stands still, so the time limit cannot hide a missing charge.
"""

import contextlib
import gc
import json
import time
import tracemalloc
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import count, islice
from timeit import timeit
from typing import Any

import pytest

from faunadb.fql.compile import compile_query
from faunadb.fql.compiler import lower
from faunadb.fql.executor.hints import HINTED_METHODS
from faunadb.fql.runtime.budget import (
    SMALL_BUILT_INS,
    STEPS_IN_WORKER,
    STEPS_ON_LOOP,
    Budget,
    OverBudget,
)
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.operators import OPERATORS
from faunadb.fql.runtime.registry import DECLARATIONS
from faunadb.fql.syntax import nodes
from faunadb.fql.wire.tagged import Format
from faunadb.model.codec import QueryResponse
from faunadb.model.values import Uuid
from faunadb.node.overload.costs import CEILING_S
from faunadb.node.overload.pauses import TimeLimit
from faunadb.node.query.handlers import Evaluation, _run_prepared
from faunadb.node.query.metered_reader import MeteredReader
from faunadb.node.query.program_cache import PreparedQuery
from faunadb.node.requests import Caller, FeedRequest, Query
from faunadb.text import MESSAGE, SUMMARY
from support.fql import shapes
from support.fql.built_in_calls import combinations, member_uses
from support.fql.engine_store import EngineStore, caller_of
from support.fql.requests import fql_query
from support.node.evaluations import evaluation_reader

ALLOCATED_BYTES_MAX = 6 * 1024 * 1024
REFILLED_BYTES_MAX = 32 * 1024 * 1024  # for a query that refills its steps
GARBAGE_BYTES_MAX = 32 * 1024  # A member collects reference cycles only after many requests.
# This limit detects exponential work. Tracing makes evaluation up to ten times slower.
CPU_S_MAX = 400 * timeit("sum(n * n for n in range(100_000))", timer=time.thread_time, number=5) / 5
TRACING_SLOWDOWN = 5
# A query that refills its steps runs until its time limit, which is the same on a fast machine.
REFILLED_CPU_S_MAX = max(CPU_S_MAX, 1.25 * CEILING_S * TRACING_SLOWDOWN)
REPEATS = 16
# The enumerations are faster with a part of the budget, and then get the same part of the memory.
with_steps = pytest.mark.parametrize(
    "steps", [STEPS_ON_LOOP // 4, pytest.param(STEPS_ON_LOOP, marks=pytest.mark.extended)]
)


def times(text: str, number: int) -> str:
    return ", ".join([text] * number)


def shared(leaf: str, levels: int) -> str:
    """Return the code of an array that refers to `leaf` 8 ** `levels` times."""
    return f"Array.sequence(0, {levels}).fold({leaf}, (x, _) => [{times('x', 8)}])"


def shared_set(leaf: str, levels: int = 19) -> str:
    return f"Array.sequence(0, {levels}).fold({leaf}, (x, _) => x.concat(x))"


# Values that a query could have read. `huge` shows whether one call charges before it allocates.
ARGUMENTS = {
    "text": "\U0001f600" + "ab\n" * 12_000,
    "huge": "A" * 8_000_000,
    "blob": bytes(40_000),
    "raw": bytes(8_000_000),
    "numbers": list(range(13_000)),
    "wide": dict.fromkeys(map(str, range(10_000)), 1),
    "named": {"n" * 40_000: 1},
    "branched": {"\U0001f600" + "n" * 10_000: dict.fromkeys(map(str, range(300)), 1)},
    "uuid": Uuid(bytes(16)),
}
DEEP = "Array.sequence(0, 100).fold([text.slice(1, 20000)], (x, _) => [x])"
ARRAYS = [
    "[1]", "numbers", shared("1", 7), shared("blob", 3), shared("named", 3), shared("text", 2),
    DEEP,
]  # fmt: skip
OBJECTS = ["({ a: 1 })", "wide", "branched", *[f"({{ a: {array} }})" for array in ARRAYS[2:5]]]
CLOSURE = f"{{ let v = {shared('text', 2)}; (...xs) => v }}"
SETS = [
    "C.all()", "numbers.toSet()", f"{shared('blob', 3)}.toSet()", f"{shared('1', 7)}.toSet()",
    f"Set.sequence(0, 99).map({CLOSURE})", shared_set("[].toSet()"), "Large.all()",
]  # fmt: skip
FUNCTIONS = ["((...xs) => true)", CLOSURE]
DOCUMENTS = ["C(1)", "Large(1)", "Large(2)", "Large(3)", "Role.byName(text.slice(9000))"]
# Code for the values of each parameter type and of each owner of methods. The first is harmless.
SAMPLES = {
    "Any": [*OBJECTS, *ARRAYS[1:4], "text", "huge", "raw", SETS[4], SETS[5], DOCUMENTS[1]],
    "String": ['"a"', "text", "huge", '""'],
    "Bytes": ['Bytes("AA")', "blob", "raw"],
    "Number": ["1", "100000", "2147483647", "-2147483647", "1e308"],
    "Array": ARRAYS,
    "Set": SETS,
    "Function": FUNCTIONS,
    "Document": DOCUMENTS,
    "Collection": ["C", "Large"],
    "ID": ["ID(1)"],
    "Boolean": ["true"],
    "Null": ["null"],
    "Time": ["Time.now()"],
    "Date": ["Date.today()"],
    "UUID": ["uuid"],
    "TransactionTime": ["TransactionTime()"],
    "SetCursor": ["Set.sequence(0, 2).paginate(1).after"],
    "EventSource": ["C.all().eventSource()", f"C.all().map({CLOSURE}).eventSource()"],
    "Definition": ["C.definition"],
    **{name: [f"{name}.all().first()"] for name in ("Credential", "Key", "Token")},
}
SCHEMA = """
Collection.create({ name: "C",
  indexes: { byA: { terms: [{ field: "a" }], values: [{ field: "b" }] } } })
Collection.create({ name: "Large" })
Collection.create({ name: "Typed", fields: { a: { signature: "{ *: Array<String> }" } } })
Collection.create({ name: "Tagged",
  indexes: { byTag: { terms: [{ field: "tags", mva: true }], values: [{ field: "s" }] } } })
Collection.create({ name: "Computed", computed_fields: { v: { body: body } } })
Collection.create({ name: "Checked", constraints: [{ check: { name: "c", body: body } }] })
Collection.create({ name: "Indexed", computed_fields: { v: { body: body } },
  indexes: { byV: { terms: [{ field: "v" }] } } })
Collection.create({ name: "Defaulted", fields: { a: { signature: "Any", default: default } } })
Function.create({ name: "typed", body: "x => 1", signature: "(x: Array<Array<Any>>) => Any" })
"""
DATA = """
Role.create({ name: "R", privileges: { resource: "Large", actions: { read: body } } })
Credential.create({ document: C.create({ id: 1 }) })
Key.create({ role: "server" })
Token.create({ document: C(1) })
Large.create({ id: 1, s: s })
Large.create({ id: 2, many: objects })
Large.create({ id: 3, named: Object.fromEntries([[s, 1]]) })
Computed.create({ id: 1, s: s }).id
Tagged.create({ id: 1, tags: Array.sequence(0, 150), s: s.slice(0, 50000) }).id
"""
COPIES = "d => { let s = d.s; Array.sequence(0, 200).map(i => s.slice(1)).length > 0 }"


@pytest.fixture(scope="module")
def store() -> EngineStore:
    store = EngineStore()
    store.data(SCHEMA, body=COPIES, default=shared("1", 7))
    store.data(DATA, body=COPIES, s="a" * 150_000, objects=[{}] * 100_000)
    return store


@pytest.fixture(scope="module")
def small_store() -> EngineStore:
    """A store whose schema is small enough to be changed on the event loop."""
    store = EngineStore()
    store.data(shapes.SCHEMA)
    store.data(shapes.DATA)
    return store


@contextlib.contextmanager
def on_loop(
    store: EngineStore, meter: Callable[[Any], MeteredReader] | None = None
) -> Iterator[tuple[Any, MeteredReader]]:
    """Yield a view of the root database and its reader, with the limits of the event loop."""
    with store.world.kv.read() as stored:
        reader, ts = meter(stored) if meter else MeteredReader(stored, float), store.now_us + 1
        schema_of = partial(store.world.schemas.at, stored, ts=ts)
        yield store.engine.view(reader, schema_of, ts, store.world.ids.generate), reader


def excess(
    action: Callable[[], object], steps: int = STEPS_ON_LOOP, cpu_s_max: float = CPU_S_MAX
) -> str:
    """Run `action`, which may move to a worker. Describe the limit that it exceeds, if any."""
    gc.collect(0)
    started_s = time.thread_time()
    gc.disable()  # A collection takes time in proportion to what other tests have left behind.
    tracemalloc.start()
    try:
        with contextlib.suppress(OverBudget):
            action()
        kept_bytes, peak_bytes = tracemalloc.get_traced_memory()
        gc.collect(0)
        garbage_bytes = kept_bytes - tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
        gc.enable()
    cpu_s = time.thread_time() - started_s
    if peak_bytes > ALLOCATED_BYTES_MAX * steps // STEPS_ON_LOOP:
        return f"{peak_bytes >> 10} KiB"
    if garbage_bytes > GARBAGE_BYTES_MAX:
        return f"{garbage_bytes >> 10} KiB in reference cycles"
    return f"{cpu_s:.1f} s" if cpu_s > cpu_s_max else ""


def request(text: str, form: str = "tagged", who: str = "admin", **options: Any) -> Query:
    return fql_query(
        json.dumps({"query": text}).encode(), format=form, caller=caller_of(who), **options
    )


def evaluation(
    store: EngineStore, text: str, form: str, view: Any, budget: Budget
) -> Callable[[], QueryResponse]:
    """Compile a query that may use `ARGUMENTS`, and return a function that responds to it."""
    arguments = {name: value for name, value in ARGUMENTS.items() if name in text}
    program = compile_query(text, view.schema, tuple(arguments))
    prepared = PreparedQuery(text, program, (), arguments, Format(form))
    query, programs = request(text, form), store.engine.programs
    state = Evaluation(
        query,
        view,
        Context(random_bytes=bytes),
        budget,
        programs,
        is_read=False,
        cached_changes=None,
    )
    return partial(_run_prepared, query.kind, prepared, state)


def excesses(
    store: EngineStore, texts: Iterable[str], steps: int = STEPS_ON_LOOP, form: str = "tagged"
) -> dict[str, str]:
    """Return the queries whose `evaluation` exceeds a limit."""
    found = {}
    for text in dict.fromkeys(texts):
        with on_loop(store) as (view, reader):
            reader.budget.steps_max = steps
            if problem := excess(evaluation(store, text, form, view, reader.budget), steps):
                found[text[:300]] = problem
    return found


def repeated(expression: str, *slots: list[str]) -> Iterator[str]:
    """Yield queries that keep many results of `expression`, with samples for `v0`, `v1`, ..."""
    for row in combinations(slots):
        bindings = "".join(f"let v{n} = {sample}\n" for n, sample in enumerate(row))
        yield f"{bindings}[{times('0', REPEATS)}].map(_ => {expression})"


def calls(owner: str) -> Iterator[str]:
    """Yield queries for every overload of every member of `owner`."""
    for expression, slots in member_uses(owner, SAMPLES):
        yield from repeated(expression, *slots)


@pytest.mark.sampled(1)
@with_steps
@pytest.mark.parametrize("owner", DECLARATIONS)
def test_every_built_in_is_bounded(store: EngineStore, owner: str, steps: int) -> None:
    assert {} == excesses(store, calls(owner), steps)


@pytest.mark.sampled(1)
@with_steps
@pytest.mark.parametrize("operator", OPERATORS)
def test_every_operator_is_bounded(store: EngineStore, operator: str, steps: int) -> None:
    values = [*SAMPLES["Any"], "2147483647"]
    texts = [
        f"let a = {left}\nlet b = {right}\n[{times('0', REPEATS)}].map(_ => a {operator} b)"
        for right in values
        for left in (right, '""')
    ]
    assert {} == excesses(store, texts, steps)


@pytest.mark.sampled(1)
@with_steps
@pytest.mark.parametrize("form", Format)
@pytest.mark.parametrize("use", ["v", "abort(v)"])
def test_every_output_is_bounded(store: EngineStore, form: str, use: str, steps: int) -> None:
    values = [
        *SAMPLES["Any"], *ARRAYS, *SETS, f"Set.single({DEEP})", *SAMPLES["EventSource"],
        *[shared(document, 3) for document in DOCUMENTS],
        *[shared(leaf, levels) for leaf in ("1", "Time.now()", "{}") for levels in (3, 4)],
    ]  # fmt: skip
    assert {} == excesses(store, [f"let v = {value}\n{use}" for value in values], steps, form)


# For each kind of node, code that uses it on the string `s`, the array `a` or the object `o`.
NODES = {
    nodes.Literal: "1",
    nodes.Template: '"#{s}#{s}"',
    nodes.Array: "[[[[a]]]]",
    nodes.Object: "{ a: { a: { a: a } } }",
    nodes.Tuple: "(a, a)",
    nodes.Variable: "a",
    nodes.Placeholder: "a",  # It is compiled as a variable.
    nodes.This: "(.a)",
    nodes.Block: "{ let b = [a]; b }",
    nodes.If: "if (true) [a] else a",
    nodes.At: "at (Time.now()) { [a] }",
    nodes.Lambda: "() => [s, a, o]",
    nodes.ShortLambda: "(.a == a)",
    nodes.Chain: "s.slice",
    nodes.Unary: "-a.length",
    nodes.Binary: "s + s",
    nodes.Logical: "null ?? [a]",
    nodes.Project: "o { a }",
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("node", lower._LOWER, ids=lambda node: node.__name__)
def test_long_function_of_every_kind_of_node_is_bounded(store: EngineStore, node: type) -> None:
    body = times(f"({NODES[node]})", 500)
    bindings = "let s = text\nlet a = [1]\nlet o = wide\n"
    in_batches = f"Set.sequence(0, 1900).map(_ => [{body}]).toArray().length"
    by_row = f"Set.sequence(0, 1900).fold([], (rest, _) => [rest, {body}]).length"
    assert {} == excesses(store, [bindings + in_batches, bindings + by_row])


@pytest.mark.slow
@with_steps
def test_other_consumers_of_values_are_bounded(store: EngineStore, steps: int) -> None:
    expressions = [
        '"' + "#{v0}" * 100 + '"', f"log({times('v0', 100)})", "C.byA(v0).first()",
        "C.byA(1, { from: v0 }).first()", "C.create({ a: v0, b: v0 })", "C(v0)", "C(1)[v0]",
        "Typed.create({ a: v0 })", "Tagged.create({ tags: v0 })", "typed(v0)", "v0 { a }",
        "[v0, v0].order()", "[v0, v0].distinct()", "[v0, v0].toSet().distinct().first()",
        "Set.sequence(0, 9).map(_ => v0).paginate(1)", "Key.create({ role: 'server', data: v0 })",
    ]  # fmt: skip
    texts = [text for expression in expressions for text in repeated(expression, SAMPLES["Any"])]
    assert {} == excesses(store, texts, steps)


@pytest.mark.sampled(5)
@pytest.mark.parametrize(
    "text",
    [
        "Typed.create({ a: Object.fromEntries([[huge.slice(0, 50000), numbers.take(100)]]) })",
        "Tagged.create({ tags: numbers.take(120), s: huge.slice(0, 50000) }).id",
        "Tagged(1).delete()",
        f"C.byA(1, {{ from: {shared('text.slice(0, 20)', 4)} }}).first()",
        "Tagged(1).update({ s: 1 })",
        "Array.sequence(0, 100).map(_ => Tagged.byTag(1).first())",
        (
            "let chain = Array.sequence(0, 90).fold({}, (x, _) => Object.fromEntries([['', x]]))\n"
            "C.create({ id: 2, c: Array.sequence(0, 15).map(_ => chain) })\n"
            "Array.sequence(0, 70).map(_ => C(2)!).length"
        ),
        "Large(2).exists()",
        "Computed(1).v",
        "Checked.create({ s: huge.slice(0, 100000) }).id",
        "Indexed.create({ s: huge.slice(0, 100000) }).id",
        "Defaulted.create({}).id",
        f"Set.sequence(0, 1).flatMap(_ => {shared_set('[].toSet()')}).last()",
        f"C.create({{}})\n[1, 2].toSet().concat({shared_set('[].toSet()')}).paginate(1)",
    ],
    ids=lambda text: text[:30],
)
def test_documents_and_stored_code_are_bounded(store: EngineStore, text: str) -> None:
    assert {} == excesses(store, [text])


def refilled_excesses(
    store: EngineStore, texts: Iterable[str], form: str = "tagged"
) -> dict[str, str]:
    """Like `excesses`, with the reserve of steps and the other limits of a request."""
    found = {}
    steps = STEPS_ON_LOOP * REFILLED_BYTES_MAX // ALLOCATED_BYTES_MAX
    meter = partial(
        evaluation_reader,
        cpu_s=lambda: time.thread_time() / TRACING_SLOWDOWN,
        memory_bytes=lambda: tracemalloc.get_traced_memory()[0],
    )
    for text in dict.fromkeys(texts):
        with on_loop(store, meter) as (view, reader):
            action = evaluation(store, text, form, view, reader.budget)
            if problem := excess(action, steps, REFILLED_CPU_S_MAX):
                found[text[:300]] = problem
    return found


def test_reversal_of_shared_arrays_is_bounded_with_the_reserve(store: EngineStore) -> None:
    assert {} == refilled_excesses(store, [f"{shared_set('numbers.toSet()', 10)}.reverse()"])


@pytest.mark.extended
@pytest.mark.parametrize("owner", DECLARATIONS)
def test_every_built_in_is_bounded_with_the_reserve(store: EngineStore, owner: str) -> None:
    assert {} == refilled_excesses(store, calls(owner))


@pytest.mark.slow
@pytest.mark.parametrize("form", Format)
def test_many_small_charges_cannot_add_up_to_much_memory(store: EngineStore, form: str) -> None:
    each = "Set.sequence(0, 1000).map(_ => %s).pageSize(1000)"
    texts = [
        each % "text.slice(0, 30000)", each % "text", each % "Set.single(text)", each % "Large(1)",
        each % "Set.single(blob)", each % "numbers.append(1)", each % "log(text)",
        each % "C.create({ c: text }).id", (each % "text") + ".toArray().join('')",
        (each % "text") + ".toArray().toString()", (each % "text") + ".order().first()",
        (each % "numbers") + ".toArray().flatten()", (each % "Large(1)") + ".toArray().toString()",
        "Array.sequence(0, 1000).flatMap(_ => numbers)",
        '"' + "#{text}" * 1000 + '"', "text.slice(0, 3000).replaceAll('a', text)",
    ]  # fmt: skip
    assert {} == refilled_excesses(store, texts, form)


def test_result_with_a_shared_part_moves_to_worker(store: EngineStore) -> None:
    assert {} == excesses(store, [shared("blob", 3), shared("named", 3)])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", sorted(HINTED_METHODS))
def test_performance_hint_is_bounded(store: EngineStore, name: str) -> None:
    query = request(f"{shared_set('[].toSet()', 23)}.{name}()", hints=True)
    with on_loop(store) as (view, reader):
        assert "" == excess(lambda: store.engine.execute(query, view, reader.budget))


def test_role_predicate_is_bounded(store: EngineStore) -> None:
    with on_loop(store) as (view, reader):
        query = request("Large(1).exists()", who="@role/R")
        assert "" == excess(lambda: store.engine.execute(query, view, reader.budget))


@pytest.mark.parametrize("function", [COPIES, f"d => {shared('Bytes(d.s)', 2)}"])
def test_event_source_is_bounded(store: EngineStore, function: str) -> None:
    token = store.data(f"Large.all().map({function}).eventSource()")
    store.data("Large(1).update({ n: 1 }).id")
    query = Query(FeedRequest(token, 16), caller=Caller("admin"))
    with on_loop(store) as (view, reader):
        feed = partial(store.engine.read, query, view, reader.budget)
        assert "" == excess(feed)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "stride"),
    [(0, 7), *[pytest.param(seed, 1, marks=pytest.mark.extended) for seed in range(1, 5)]],
)
def test_long_names_with_many_fields_and_deep_nesting_are_bounded(
    small_store: EngineStore, seed: int, stride: int
) -> None:
    store, found = small_store, {}
    for number, (code, body) in enumerate(islice(shapes.request_bodies(seed), 0, None, stride)):
        options = {"typecheck": (number + seed) % 2 == 0 or "let t" in code, "explain": True}
        query = fql_query(body, format="simple", caller=caller_of("admin"), **options)
        with on_loop(store) as (view, reader):
            if problem := excess(partial(store.engine.execute, query, view, reader.budget)):
                found[code] = problem

    assert {} == found


def test_only_declared_built_ins_are_listed_as_small() -> None:
    listed = {(owner, name) for owner, names in SMALL_BUILT_INS.items() for name in names.split()}

    assert set() == {(owner, name) for owner, name in listed if name not in DECLARATIONS[owner]}


@pytest.mark.parametrize(
    "text",
    [
        "Plain.upsert(v, {})",
        "Strict.create({ a: v })",
        "Array.sequence(0, 900).forEach(_ => log(Object.keys(v)))",
        "Plain.byId(1)![Object.keys(v).concat(Object.keys(v)).concat(Object.keys(v)).join('')]()",
        f"let a = ['{'x' * 20_000}']\n" + "Math.abs(a)\n" * 40,
    ],
    ids=lambda text: text[:30],
)
def test_errors_and_summaries_of_a_worker_are_limited(small_store: EngineStore, text: str) -> None:
    value = {"n" * 40_000: dict.fromkeys(map(str, range(300)), "")}

    response = small_store.query(text, typecheck=text.startswith("let"), v=value)

    assert len(json.dumps(response["data"])) < 3 * MESSAGE.characters_max
    assert 0 < len(response["summary"]) <= SUMMARY.characters_max


LETS = "".join(f"let a{n} = 1\n" for n in range(900))
WIDE_TYPE = "let t = { " + ", ".join(f"a{n}: [{n}]" for n in range(400)) + " }\n"
TEXTS = {
    "captures": LETS + "x => " * 90 + f"[{', '.join(f'a{n}' for n in range(900))}]",
    "scopes": LETS + f"[{times('{ a0; a1 }', 500)}]",
    "chain": "null" + "?.a!" * 1300,
    "optional chain": "null" + ("?.a" + ".b" * 30) * 120,
    "syntax errors": "{" + "a: 1,\n" * 1300 + " " * 40_000 + "\U0001f600: 1 }",
    "log": "dbg(1)\n" * 500 + "'\U0001f600" + " " * 50_000 + "'",
    "shared type": f"let a = '{'x' * 30_000}'\n" + f"let a = [{times('a', 8)}]\n" * 9 + "a",
    "type errors": f"let a = ['{'x' * 40_000}']\n" + "Math.abs(a)\n" * 900,
    "unions": WIDE_TYPE + f"[{times('if (true) t else [t]', 500)}].map(x => x)",
    "reducers": WIDE_TYPE + "[t].fold(t, (a, b) => " * 20 + "[a, b]" + ")" * 20,
}
QUICK_TEXTS = ("captures", "chain", "optional chain", "shared type")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "name",
    [
        *QUICK_TEXTS,
        *[
            pytest.param(name, marks=pytest.mark.extended)
            for name in TEXTS
            if name not in QUICK_TEXTS
        ],
    ],
)
def test_compiling_and_reporting_are_bounded(store: EngineStore, name: str) -> None:
    """Compiling and rendering are not charged in steps, so here the clock runs, in CPU time."""
    with on_loop(store) as (view, _):
        budget = Budget(check_time=TimeLimit(time.thread_time).check)
        query = request(TEXTS[name], typecheck=True)
        assert "" == excess(lambda: store.engine.execute(query, view, budget))


LONG_NAME = "n" * 40_000


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "text",
    [
        f"let v = {{ {LONG_NAME}: 1 }}\n"
        "let f: ({ *: String }) => Any = x => x\n" + "f(v)\n" * 500,
        f"let f = (.{LONG_NAME})\nC.all().changesOn({times('f', 500)})",
    ],
    ids=["hints", "accessors"],
)
def test_each_use_of_a_long_name_is_charged(store: EngineStore, text: str) -> None:
    with on_loop(store) as (view, reader):
        query = request(text, typecheck=True)
        assert "" == excess(lambda: store.engine.execute(query, view, reader.budget))


def test_evaluation_checks_the_time_without_reading(store: EngineStore) -> None:
    budget = Budget(check_time=TimeLimit(partial(next, count(step=0.002))).check)
    with on_loop(store) as (view, _), contextlib.suppress(OverBudget):
        store.engine.execute(request("Set.sequence(0, 1500).count()"), view, budget)
    assert 0 < budget.spent < 1500


@pytest.mark.parametrize("use", ["v", "abort(v)", "v.toString()", "C.create({ a: v })"])
def test_worker_refuses_a_huge_value_before_it_allocates(store: EngineStore, use: str) -> None:
    leaf = f"Bytes('{'A' * 60_000}')"
    query = request(f"let v = {shared(leaf, 5)}\n{use}")
    with on_loop(store) as (view, _):
        execute = partial(store.engine.execute, query, view, Budget(STEPS_IN_WORKER, deep=True))
        assert "" == excess(execute)
        assert "value_too_large" == json.loads(execute()[0].data)["code"]


def test_data_of_a_secret_is_limited(store: EngineStore) -> None:
    """Authentication decodes it on the event loop."""
    create = "Key.create({ role: 'server', data: { a: a } }).role"
    assert "server" == store.data(create, a="a" * 100_000)
    assert "invalid_request" == store.error(create, a=[{}] * 12_000)
    assert "invalid_request" == store.error(create, a="a" * 300_000)


@pytest.mark.parametrize(
    "text",
    [
        "Array.sequence(0, 200).map(n => huge.slice(n, n + 9) + huge.at(n))",
        "Array.sequence(0, 200).map(n => numbers.slice(n, n + 2).concat([numbers.at(n)]))",
        "Array.sequence(0, 50).map(n => C.create({ a: n, b: 'Zo\u00eb', c: huge.slice(0, 200) }))",
        "Large(1)",
    ],
)
def test_ordinary_query_stays_on_the_event_loop(store: EngineStore, text: str) -> None:
    with on_loop(store) as (view, reader):
        assert 200 == evaluation(store, text, "tagged", view, reader.budget)().http_status
