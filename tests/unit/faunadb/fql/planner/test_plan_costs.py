"""Planned lookups and reports pay for the work that a query can multiply."""

import pytest

from faunadb.fql.runtime.budget import STEP_BYTES, Budget
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate

LONG = 50_000
STRINGS = f"let a = '{'a' * LONG}'\nlet b = a.toLowerCase()\n"  # Equal, but not the same object.
MANY = "Array.sequence(0, 1000).map(n => if (n == 0) a else b)"
LOOKUPS = "let xs = Array.sequence(0, 16).map(.toString())\n"
PAIRS = "T.where(d => xs.includes(d.a) && xs.includes(d.b))"


@pytest.mark.parametrize(
    ("prefix", "text", "steps_min"),
    [
        (STRINGS, f"{MANY}.toSet().groupBy(x => x).count()", 1000 * LONG // 1024),
        (STRINGS, f"{MANY}.toSet().distinct().count()", 1000 * LONG // 1024),
        (STRINGS, f"{MANY}.distinct().length", 1000 * LONG // 1024),
        (STRINGS + LOOKUPS, "T.where(d => d.a == a && xs.includes(d.b))", 16 * LONG // STEP_BYTES),
        (LOOKUPS, f"{PAIRS}.count()", 4 * 16 * 16),
        (LOOKUPS, f"{PAIRS}.order(.n)", 4 * 16 * 16),
    ],
    ids=range(6),
)
def test_steps_grow_with_the_work(prefix: str, text: str, steps_min: int) -> None:
    store = EngineStore()
    index = "{ terms: [{ field: 'a' }, { field: 'b' }], values: [{ field: 'n' }] }"
    store.data(f"Collection.create({{ name: 'T', indexes: {{ byAB: {index} }} }})")
    spent = []
    for query in (f"{prefix}null", prefix + text):
        budget = Budget(10**8, deep=True)
        assert 200 == evaluate(store, query, budget=budget)[0].http_status
        spent.append(budget.spent)

    assert spent[1] - spent[0] >= steps_min
