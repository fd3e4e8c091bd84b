"""Folds that extend their accumulator: linear cost, and no change to any value still in use."""

import random
import tracemalloc
from typing import Any

import pytest

from faunadb.fql.compile import compile_query
from faunadb.fql.evaluate import run
from faunadb.fql.runtime.budget import Budget
from faunadb.fql.runtime.context import Context
from faunadb.fql.stdlib.spare_copies import SpareCopies
from support.fql.real_store import RealStore

PUT = "let put = (object, key, value) => Object.assign(object, Object.fromEntries([[key, value]]))"
GROUP = """{}, (all, n) => {
  let key = (KEY).toString()
  let members = all[key] ?? []
  let longer = members.append(n)
  put(all, key, longer)
}"""
FOLDS = [
    "[], (all, n) => all.append(n)",
    "[], (all, n) => all.concat([n, n])",
    "[], (all, n) => all.append(n).append(n).append(n)",
    "[], (all, n) => [n, n, n].fold(all, (inner, x) => inner.append(x))",
    "{ items: [], sum: 0 }, (all, n) => { items: all.items.append(n), sum: all.sum + n }",
    "{}, (all, n) => put(all, n.toString(), (all[n.toString()] ?? 0) + 1)",
    GROUP.replace("KEY", "n % 3"),
    GROUP.replace("KEY", "if (n < 300) n else 0"),
]


def steps_of(text: str) -> int:
    view = RealStore().view()
    budget = Budget(10_000_000)
    run(compile_query(text, view.schema), [], view, Context(), budget)
    return budget.spent


@pytest.mark.sampled(1)
@pytest.mark.parametrize("fold", FOLDS)
def test_fold_takes_linear_steps(fold: str) -> None:
    """Every copied element is charged, so the steps measure the copying."""
    small, large = (steps_of(f"{PUT}\nSet.sequence(0, {n}).fold({fold})\n0") for n in (1000, 4000))

    assert large < 4.5 * small


@pytest.mark.sampled(5)
@pytest.mark.parametrize("seed", range(20))
def test_values_in_use_never_change(seed: int) -> None:
    """Random values are extended, nested and dropped, beside a model that always copies."""
    rng, copies = random.Random(seed), SpareCopies()
    held: list[tuple[Any, Any]] = [([], []), ({}, {})]
    for step in range(300):
        number = rng.randrange(len(held))
        value, model = held[number]
        part, model_part = rng.choice(held)
        if rng.random() < 0.7 or len(repr(part)) > 200:
            part = model_part = step
        if type(value) is list:
            pair = copies.extended(value, [part], lambda _: None), [*model, model_part]
        else:
            key = str(rng.randrange(9))
            pair = copies.extended(value, {key: part}, lambda _: None), model | {key: model_part}
        held[number if rng.random() < 0.8 else rng.randrange(len(held))] = pair
        if len(held) < 6:
            held.append(rng.choice([(value, model), ([], []), ({}, {})]))
        assert [repr(model) for _, model in held] == [repr(value) for value, _ in held]


def test_dropped_values_are_freed() -> None:
    tracemalloc.start()
    try:
        steps_of("let a = Array.sequence(0, 10000)\nSet.sequence(0, 500).forEach(n => a.append(n))")
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()

    assert peak_bytes < 50 * 8 * 10_000
