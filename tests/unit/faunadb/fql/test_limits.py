"""Resource limits: no query may block the event loop, exhaust memory or crash the process."""

from typing import Any

import pytest

from faunadb.errors import QueryError
from faunadb.fql.compile import compile_query
from faunadb.fql.evaluate import EvaluationResult, run
from faunadb.fql.runtime.budget import STEPS_ON_LOOP, Budget, OverBudget
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.summary import summarize_log
from faunadb.fql.syntax.error_summary import SourceText, summary
from support.fql.real_store import RealStore
from support.fql.schemas import EMPTY_SCHEMA


def evaluate(text: str, steps: int = STEPS_ON_LOOP) -> EvaluationResult:
    view = RealStore().view()
    return run(compile_query(text, view.schema), [], view, Context(), Budget(steps))


LONG_STRING = """let twice = (f, s, n) => if (n == 0) s else f(f, s + s, n - 1)
let long = twice(twice, "0123456789abcdef", 10)
"""
EXPENSIVE_QUERIES = [
    "Set.sequence(0, 2147483647).count()",
    "Set.sequence(0, 2147483647).fold(0, (a, b) => a + b)",
    "Set.sequence(0, 2147483647).where(x => x < 0).first()",
    "Set.sequence(0, 2147483647).drop(2000000000).first()",
    "Set.sequence(0, 2147483647).any(x => false)",
    "Set.sequence(0, 2147483647).includes(-1)",
    "Set.sequence(0, 16000).order(desc(x => x)).first()",
    "Set.sequence(0, 16000).distinct().first()",
    "Array.sequence(0, 16000).order()",
    "Array.sequence(0, 16000).map(x => x)",
    "Array.sequence(0, 16000).indexOf(-1)",
    'let f = (f, s, n) => if (n == 0) s else f(f, s + s, n - 1)\nf(f, "0123456789abcdef", 18)',
    "let f = (f, s, n) => if (n == 0) s else f(f, s.concat(s), n - 1)\nf(f, [1, 2], 19).length",
    (
        'let s = "0123456789abcdef"\nlet f = (f, s, n) => if (n == 0) s else f(f, s + s, n - 1)\n'
        'f(f, s, 12).replaceAll("0", s + s + s)'
    ),
    "let f = (f, n) => if (n > 0) { f(f, n - 1); f(f, n - 1) } else 0\nf(f, 40)",
    '"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaa!".matches("(a+)+$")',
    "Array.sequence(0, 15000).forEach(x => log(x))",
    f"{LONG_STRING}Array.sequence(0, 500).map(x => long)",
    f"{LONG_STRING}Array.sequence(0, 500).forEach(x => dbg(long))",
    "Array.sequence(0, 3000).distinct().toString()",
    "Object.fromEntries(Array.sequence(0, 15000).map(x => [x.toString(), x]))",
    "Array.sequence(0, 3000).flatMap(x => [x, [x]]) == Array.sequence(0, 3000)",
]


@pytest.mark.parametrize("text", EXPENSIVE_QUERIES)
def test_expensive_query_exceeds_the_event_loop_budget(text: str) -> None:
    with pytest.raises(OverBudget):
        evaluate(text)


def test_deep_recursion_exceeds_the_stack_budget() -> None:
    """It raises `OverBudget` rather than a query error, because a worker has a larger stack."""
    with pytest.raises(OverBudget) as caught:
        evaluate("let f = (f, n) => 1 + f(f, n + 1)\nf(f, 0)", 1_000_000)
    assert "stack" == caught.value.resource


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "text",
    [
        "[" * 5000 + "]" * 5000,
        "(" * 5000 + "1" + ")" * 5000,
        "1" + " + 1" * 5000,
        "!" * 5000 + "true",
        "{ a: " * 3000 + "1" + " }" * 3000,
        "x => " * 3000 + "1",
        "if (true) " * 3000 + "1",
        "a" + ".b" * 100_000,
        "a" + "?.b" * 5000,
        '"#{' * 2000 + "1" + '}"' * 2000,
    ],
    ids=lambda text: text[:12],
)
def test_deeply_nested_query_fails_cleanly(text: str) -> None:
    with pytest.raises((QueryError, OverBudget)):
        evaluate(text, 1_000_000)


def test_summary_size_is_bounded() -> None:
    """Otherwise each of thousands of excerpts would repeat a long line: gigabytes from 60 KB."""
    text = "{" + "a: 1, " * 2000 + "}"
    with pytest.raises(QueryError) as caught:
        evaluate(text)
    assert len(summary(caught.value, SourceText(text))) < 100_000

    text = "[" + "dbg(1), " * 1000 + "2]"
    rendered = summarize_log(evaluate(text, 100_000).log, text, EMPTY_SCHEMA)
    assert 1000 == rendered.count("info")
    assert len(rendered) < 150_000


def test_deeply_nested_value_exceeds_the_budget() -> None:
    """Every operation that traverses the value raises `OverBudget`, not `RecursionError`."""
    build = "let deep = Array.sequence(0, 5000).fold([], (a, x) => [a])\n"
    for use in ("deep == [deep]", "deep", '"" + deep', "deep.toString()", "[deep, deep].order()",
                "[deep, deep].distinct()", "[[deep]].includes(deep)"):  # fmt: skip
        with pytest.raises(OverBudget):
            evaluate(build + use, 1_000_000)


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "Array.sequence(0, 90).forEach(n => A(1)!.s)",
        "Array.sequence(0, 90).forEach(n => A(2)!.update({ n: n }))",
        "A(1)!.deep",
        "A(2)!",
        "B.create(A(2)!.many)",
        "C.create({ tags: Array.sequence(0, 900) })",
    ],
)
def test_large_document_is_charged_to_the_budget(text: str) -> None:
    """Reading, updating, validating and indexing a document all cost steps."""
    store = RealStore()
    store.data('Collection.create({ name: "A" })')
    store.data('Collection.create({ name: "B", fields: { b: { signature: "Int" } } })')
    tags = '{ terms: [{ field: "tags", mva: true }] }'
    store.data(f'Collection.create({{ name: "C", indexes: {{ byTag: {tags} }} }})')
    store.data(
        """let twice = (f, s, n) => if (n == 0) s else f(f, s + s, n - 1)
        let many = Array.sequence(0, 16000)
        A.create({ id: 1, s: twice(twice, "0123456789abcdef", 14), deep: many.map(n => [n]) })
        A.create({ id: 2, many: Object.fromEntries(many.map(n => [n.toString(), n])) })"""
    )
    view = store.view()
    with pytest.raises(OverBudget):
        run(compile_query(text, view.schema), [], view, Context(role="admin"), Budget())


def test_budget_records_the_steps_of_a_failed_query() -> None:
    view = RealStore().view()
    budget = Budget(1000)
    with pytest.raises(QueryError):
        run(compile_query("[1, 2].map(x => abort(x))", view.schema), [], view, Context(), budget)
    assert 0 < budget.spent < 100


@pytest.mark.slow
def test_schema_write_is_charged_by_schema_size() -> None:
    """Validating a change takes time in proportion to the entire schema."""
    database = RealStore()
    view = database.view()
    text = 'Array.sequence(0, 200).forEach(n => Function.create({ name: "F#{n}", body: "x => 1" }))'
    run(compile_query(text, view.schema), [], view, Context(role="admin"), Budget(1_000_000))
    database.commit(view)
    later: Any = database.view()
    program = compile_query('Collection.create({ name: "C" })', later.schema)
    with pytest.raises(OverBudget):
        run(program, [], later, Context(role="admin"), Budget())
