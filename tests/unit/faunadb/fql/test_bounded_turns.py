"""No operation runs for long between two checks of the time, whatever its input (safety rule 29).

Every built-in, operator and kind of node gets the largest values that a query can build on the
event loop, by row and as columns. The values come in equal copies, because Python compares a value
with itself at once. Arrays have several lengths, because a longer one may go to a worker instead.
"""

import gc
import json
import re
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache, partial
from itertools import islice, product
from random import Random
from timeit import timeit
from typing import Any

import pytest

from faunadb.fql import evaluate
from faunadb.fql.compile import compile_query
from faunadb.fql.executor import column_expressions
from faunadb.fql.executor.batches.control import BATCH_ROWS
from faunadb.fql.runtime.budget import (
    COPIED_ELEMENTS_PER_STEP,
    OVERDRAFT_STEPS,
    STEP_BYTES,
    STEPS_ON_LOOP,
    OverBudget,
)
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.operators import OPERATORS
from faunadb.fql.runtime.registry import DECLARATIONS
from faunadb.fql.syntax import nodes
from faunadb.fql.wire.tagged import Format
from faunadb.model.values import Uuid
from faunadb.node.overload.costs import CEILING_S
from faunadb.node.overload.stalls import STALL_S
from faunadb.node.query.handlers import Evaluation, _run_prepared
from faunadb.node.query.program_cache import PreparedQuery
from support.effort import by_effort
from support.fql.built_in_calls import Slots, combinations, member_uses
from support.fql.engine_store import EngineStore
from support.fql.requests import fql_query
from support.node.evaluations import evaluation_reader

# On a slow machine, the limit grows with the time of a fixed computation.
_FIXED_S = timeit("sum(n * n for n in range(100_000))", timer=time.thread_time, number=5) / 5
TURN_S_MAX = max(0.6 * STALL_S, 8 * _FIXED_S)
RUN_S = 0.004  # of CPU time, after which a query ends at its next check
STRIDE = by_effort(41, 7, 1)  # of about 30,000 queries
WIDE = "\U00020000"  # a letter of four bytes
CHARS = OVERDRAFT_STEPS * STEP_BYTES - 1000


def long_text(middle: str = WIDE) -> str:
    return WIDE * (CHARS // 2) + middle + WIDE * (CHARS // 2)


def many(first: object, other: object, count: int) -> list[object]:
    return [first, *[other] * (count - 1)]


@cache
def values(_copy: int) -> dict[str, Any]:
    """Return the values that the samples refer to. Each `_copy` has its own objects."""
    long, twin, similar = long_text(), long_text(), long_text("a")
    keyed, twin_keyed = {long: 1}, {twin: 1}
    varied = "".join(map(chr, range(ord(WIDE), ord(WIDE) + CHARS // 2)))  # No character repeats.
    return {
        "long": long,
        "similar": similar,
        "shorter": long[: CHARS // 7],
        "ascii": "a" * CHARS,
        "words": "ab ba " * (CHARS // 6),
        "digits": "1" * CHARS,
        "spaces": " " * CHARS,
        "marks": "a" + "\u0301\u0323" * 30_000,
        "halves": "\ud840" * 8000,
        "fewHalves": "\ud840" * 500,
        "medium": "a" * 1000 + "b" + "a" * 1000,
        "blob": bytes(CHARS),
        "keyed": keyed,
        "varied": varied,
        "variedKey": {varied: 1},
        "variedKeys": {varied[start : start + 20]: 1 for start in range(0, len(varied), 20)},
        "wide": dict.fromkeys(map(str, range(OVERDRAFT_STEPS * 4)), 1),
        "halfWide": dict.fromkeys(map(str, range(OVERDRAFT_STEPS * 2)), 1),
        "fewTwins": many(long, twin, 7),
        "twins": many(long, twin, STEPS_ON_LOOP - 100),
        "manyTwins": many(long, twin, OVERDRAFT_STEPS * COPIED_ELEMENTS_PER_STEP - 100),
        "similars": many(long, similar, STEPS_ON_LOOP - 100),
        "objects": many(keyed, twin_keyed, STEPS_ON_LOOP - 100),
        "entries": many([long, 1], [twin, 1], STEPS_ON_LOOP - 100),
        "numbers": list(range(STEPS_ON_LOOP - 100)),
        "manyNumbers": list(range(OVERDRAFT_STEPS * COPIED_ELEMENTS_PER_STEP - 100)),
        "nested": [[]] * (OVERDRAFT_STEPS * COPIED_ELEMENTS_PER_STEP - 100),
        "uuid": Uuid(bytes(16)),
    }


# `$name` stands for one of `values`. Neighbouring slots get different copies.
STRINGS = [
    '"a"', "$long", "$similar", "$ascii", "$words", "$digits", "$spaces", "$marks", "$halves",
    "$medium", "$shorter", "$varied", '""',
]  # fmt: skip
ARRAYS = [
    "[1]", "$fewTwins", "$twins", "$manyTwins", "$similars", "$objects", "$entries", "$numbers",
    "$manyNumbers", "$nested",
]  # fmt: skip
DOCUMENTS = ["C(1)", "C(2)", "Role.byName($long)"]
ANY = [
    "1", "$long", "$similar", "$keyed", "$wide", "$blob", "$digits", "$twins", "$objects",
    "$manyNumbers", "$halves", "$fewHalves", "$shorter", "[$long]", "$long.at",
    "$twins.toSet()", *DOCUMENTS[1:],
]  # fmt: skip
SAMPLES = {
    "Any": ANY,
    "String": STRINGS,
    "Bytes": ['Bytes("AA")', "$blob"],
    "Number": ["1", "15000", "250000", str(CHARS), "-2147483647", "1e308"],
    "Array": ARRAYS,
    "Set": ["C.all()", *[f"{array}.toSet()" for array in ARRAYS[1:]], "C.byA($long)"],
    "Function": ["(x => x)", "((...xs) => true)", "((...xs) => false)", "(_ => $long)"],
    "Document": DOCUMENTS,
    "Collection": ["C"],
    "ID": ["ID(1)"],
    "Boolean": ["true"],
    "Null": ["null"],
    "Time": ["Time.now()"],
    "Date": ["Date.today()"],
    "UUID": ["$uuid"],
    "TransactionTime": ["TransactionTime()"],
    "SetCursor": ["Set.sequence(0, 2).paginate(1).after"],
    "EventSource": ["C.all().eventSource()"],
    "Definition": ["C.definition"],
    **{name: [f"{name}.all().first()"] for name in ("Credential", "Key", "Token")},
}
SCHEMA = """
Collection.create({ name: "C",
  indexes: { byA: { terms: [{ field: "a" }], values: [{ field: "b" }] } } })
Collection.create({ name: "Note",
  indexes: { search: { terms: [{ field: "n" }], text: [{ field: "body" }], language: "none" } } })
"""
DATA = """
Credential.create({ document: C.create({ id: 1 }) })
C.create({ id: 2, s: s, keyed: Object.fromEntries([[s, 1]]) })
Key.create({ role: "server" })
Token.create({ document: C(1) })
null
"""


@pytest.fixture(scope="module")
def store() -> EngineStore:
    store = EngineStore()
    store.data(SCHEMA)
    store.data(DATA, s=WIDE * 200_000)
    return store


class Watch:
    """A clock that finds the most CPU time between two readings, and runs out after `run_s`."""

    def __init__(self, run_s: float) -> None:
        self._speed = CEILING_S / run_s
        self._last_s = time.thread_time()
        self.longest_s = 0.0

    def now_s(self) -> float:
        now_s = time.thread_time()
        self.longest_s = max(self.longest_s, now_s - self._last_s)
        self._last_s = now_s
        return now_s * self._speed


def longest_turn_s(store: EngineStore, text: str, run_s: float, form: Format) -> float:
    """Evaluate a query with the limits of the event loop, and with `values` as its variables."""
    used = set(re.findall(r"\b([a-zA-Z]+)_([01])\b", text))
    arguments = {f"{name}_{copy}": values(int(copy))[name] for name, copy in used}
    ts = store.now_us + 1
    query = fql_query(json.dumps({"query": text}).encode())
    with store.world.kv.read() as stored, pytest.MonkeyPatch.context() as patch:
        # The values stand for those that a query builds. No request is large enough to send them.
        patch.setattr(evaluate, "_variables", lambda *_: [*arguments.values()])
        schema_of = partial(store.world.schemas.at, stored, ts=ts)
        program = compile_query(text, schema_of(0), tuple(arguments))
        prepared = PreparedQuery(text, program, (), arguments, form)
        gc.disable()
        watch = Watch(run_s)
        try:
            reader = evaluation_reader(stored, watch.now_s)
            view = store.engine.view(reader, schema_of, ts, store.world.ids.generate)
            programs = store.engine.programs
            state = Evaluation(
                query, view, Context(random_bytes=bytes), reader.budget, programs, False, None
            )
            with suppress(OverBudget):
                _run_prepared(query.kind, prepared, state)
            watch.now_s()
        finally:
            gc.enable()
    return watch.longest_s


def long_turns(
    store: EngineStore, texts: Iterable[str], run_s: float = RUN_S, form: Format = Format.TAGGED
) -> dict[str, str]:
    """Return the queries that exceed `TURN_S_MAX` three times, because a busy CPU is slower."""
    found = {}
    for text in texts:
        if all((turn_s := longest_turn_s(store, text, run_s, form)) > TURN_S_MAX for _ in range(3)):
            found[text] = f"{turn_s:.2f} s"
    return found


def in_every_form(expression: str, samples: Iterable[str]) -> Iterator[str]:
    """Yield queries that evaluate `expression` by row, and with each slot or all as a column."""
    codes = [re.sub(r"\$(\w+)", rf"\1_{n % 2}", sample) for n, sample in enumerate(samples)]
    lets = "".join(f"let v{n} = {code}\n" for n, code in enumerate(codes))
    rows = f"Array.sequence(0, {BATCH_ROWS})"
    yield f"{lets}{rows}.forEach(_ => {expression})"
    slots = range(len(codes))
    for varying in dict.fromkeys([*zip(slots), tuple(slots)]):
        columns = "".join(f"let v{n} = [v{n}].at(zero); " for n in varying)
        yield f"{lets}{rows}.map(_ => 0).map(zero => {{ {columns}{expression} }}).length"


def queries(uses: Iterable[tuple[str, Slots]]) -> Iterator[str]:
    texts = [
        text
        for expression, slots in uses
        for row in combinations(slots)
        for text in in_every_form(expression, row)
    ]
    return islice(dict.fromkeys(texts), 0, None, STRIDE)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("owner", DECLARATIONS)
def test_every_built_in_checks_the_time(store: EngineStore, owner: str) -> None:
    assert {} == long_turns(store, queries(member_uses(owner, SAMPLES)))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("operator", OPERATORS)
def test_every_operator_checks_the_time(store: EngineStore, operator: str) -> None:
    assert {} == long_turns(store, queries([(f"v0 {operator} v1", [ANY, ANY])]))


# The uses of each kind of node and link that has a form for columns.
FORMS = {
    nodes.Literal: ["1"],
    nodes.Template: ['"#{v0}#{v1}"'],
    nodes.Array: ["[v0, v1]"],
    nodes.Object: ["{ a: v0, b: v1 }"],
    nodes.Tuple: ["(v0, v1)"],
    nodes.Variable: ["v0"],
    nodes.Placeholder: [],  # It is a variable.
    nodes.This: ["[v0, v0, v0].where(.a == v1)"],
    nodes.Block: ["{ let a = v0; a }"],
    nodes.If: ["if (v0 == v1) v0 else v1"],
    nodes.At: ["at (v0) { v1 }"],
    nodes.Lambda: ["x => x[v0]", "C.where(doc => doc[v0] == v1).first()"],
    nodes.ShortLambda: [
        "C.where(.a == v0).first()", "C.where(.a == v0 && .b > v1).count()",
        "C.where(.s == v0).count()",
    ],
    nodes.Chain: ["v0?.a?.b"],
    nodes.Unary: ["-v0", "!v0"],
    nodes.Binary: ["[v0] == [v1]"],
    nodes.Logical: ["v0 ?? v1"],
    nodes.Project: ["v0 { a }", "v0 { a: v1 }"],
    nodes.Field: ["v0.a", "v0.s", "v0.data"],
    nodes.Method: ["C.byA(v0).first()", "C.byA(1, { from: v0, to: v1 }).count()"],
    nodes.Call: ["v0(v1)"],
    nodes.Index: ["v0[v1]", "v0?.[v1]"],
    nodes.Bang: ["v0!"],
}  # fmt: skip


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    "node", [*column_expressions._NODES, *column_expressions.LINKS], ids=lambda n: n.__name__
)
def test_every_column_form_checks_the_time(store: EngineStore, node: type) -> None:
    uses = [(form, [ANY, ANY] if "v1" in form else [ANY]) for form in FORMS[node]]
    assert {} == long_turns(store, queries(uses))


@pytest.mark.sampled(5)
@pytest.mark.parametrize(
    ("expression", "samples"),
    [
        ("v0.includes(v1)", ["$twins", "1"]),
        ("v0 == v1", ["$objects", "$objects"]),
        ("Object.fromEntries(v0)", ["$entries"]),
        ("Credential.all().first().verify(v0)", ["$long"]),
        ("v0 < v1", ["$fewHalves", "$fewHalves"]),
        ("v0 < v1", ["$wide", "$wide"]),
        ("dbg(v0)", ["$keyed"]),
        ("dbg(v0)", ["$wide"]),
        ("v0.toLowerCase()", ["$varied"]),
        ("v0.toUpperCase()", ["$varied"]),
        ("Role.firstWhere(v0)", ["(x => x)"]),
        ("v0.toString()", ["[$long]"]),
        ("C.where(.a == 1 && .b > v0).count()", ["$long"]),
        ("C.where(.a == 1 && .b > v0).count()", ["$shorter"]),
        ('"".padEnd(900000, v0)', ["$halves"]),
    ],
)
def test_operation_that_once_failed_checks_the_time(
    store: EngineStore, expression: str, samples: list[str]
) -> None:
    assert {} == long_turns(store, in_every_form(expression, samples))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("form", Format)
@pytest.mark.parametrize("name", ["keyed", "variedKey", "variedKeys", "wide", "halfWide"])
def test_encoding_of_keys_checks_the_time(store: EngineStore, name: str, form: Format) -> None:
    assert {} == long_turns(store, [f"{name}_0"], CEILING_S, form)


@pytest.mark.slow
def test_search_in_the_largest_texts_checks_the_time(store: EngineStore) -> None:
    rng = Random(1)
    words = ["".join(each) for length in (4, 5, 6) for each in product("ab", repeat=length)][:100]
    bodies = [
        ["".join(rng.choices("ab", k=rng.randint(1, 3))) for _ in range(600_000)],
        ["".join(each) for each in islice(product("ab", repeat=17), 40_000)],
    ]
    for n, body in enumerate(bodies):
        store.data("Note.create({ n: n, body: body }).id", n=n, body=" ".join(body + words))
    searches = [" ".join(words), " ".join(f'"{word}"' for word in words), "a"]
    texts = [
        f"Note.search({terms}'{search}', {{ anyWord: {is_any}, prefix: true }}).count()"
        for terms, search, is_any in product(["0, ", "1, ", ""], searches, ["true", "false"])
    ]

    assert {} == long_turns(store, texts, CEILING_S)
